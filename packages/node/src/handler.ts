import type { IncomingMessage, ServerResponse } from 'node:http'
import { Webhook } from 'standardwebhooks'
import { type HealthEvents, type Job, type JobFunctions, type JobRequest, senderChecks } from './job.js'
import { DelayedError, type Reply, replyToError, setupError, UnknownJobTypeError } from './outcome.js'

const DEFAULT_MAX_BODY_BYTES = 2 * 1024 * 1024 // Fits redrive's default payload limit, even in Base64.
const BODY_TOO_LARGE = setupError(413, 'BodyTooLarge', "the request exceeds the handler's maxBodyBytes. Raise it")
const BODY_ALREADY_READ = setupError(
  500,
  'BodyAlreadyRead',
  'the signature needs the raw body. Mount the redrive handler before express.json() and other body parsers',
)

export interface HandlerOptions<Jobs> {
  /** The service's `whsec_` secret, or several during a rotation. At least one must be defined. */
  secret: string | undefined | readonly (string | undefined)[]
  /** A function for each job type and, optionally, for health events. */
  jobs: string extends keyof Jobs ? JobFunctions<Jobs> : JobFunctions<Jobs> & Partial<JobFunctions<HealthEvents>>
  /** The request size limit (default 2 MiB). */
  maxBodyBytes?: number | undefined
  /** Called when a job fails. By default, the error is logged. */
  onError?: ((error: unknown, job: Job) => unknown) | undefined
}

export interface Handler {
  /** A route handler for Express or `node:http`. */
  express: (request: IncomingMessage, response: ServerResponse) => void
  /** A route handler for the Fetch API. */
  fetch: (request: Request) => Promise<Response>
}

type Chunks = AsyncIterable<Uint8Array> | Iterable<Uint8Array>

/** Create a handler that verifies each request, runs the function for its job type, and reports the outcome. */
export function createHandler<Jobs = Record<string, unknown>>(options: HandlerOptions<Jobs>): Handler {
  const { maxBodyBytes = DEFAULT_MAX_BODY_BYTES, onError = logError } = options
  const verifiers = [options.secret].flat().flatMap((secret) => (secret ? [new Webhook(secret)] : []))
  if (!verifiers.length) throw new TypeError("secret is not set. Pass the service's whsec_ secret to createHandler")
  const jobs = { 'redrive.test': () => undefined, ...options.jobs }
  const functions = new Map(Object.entries(jobs as JobFunctions<Record<string, unknown>>))

  async function handle(chunks: Chunks | undefined, headers: Record<string, string>, hasSenderLeft: () => boolean): Promise<Reply> {
    if (!chunks) return BODY_ALREADY_READ
    const body = await readBody(chunks, maxBodyBytes)
    if (!body) return BODY_TOO_LARGE
    const job = verify(verifiers, body, headers)
    if (!job) return { status: 401 }
    senderChecks.set(job, hasSenderLeft)
    try {
      const run = functions.get(job.type)
      // This error is retried, because a newer instance may know the type during a rolling deploy.
      if (!run) throw new UnknownJobTypeError(`unknown job type ${job.type}. Add it to the jobs of createHandler`)
      await run(job)
      return { status: 204 }
    } catch (error) {
      try {
        if (!(error instanceof DelayedError)) await onError(error, job)
      } catch (hookError) {
        logError(hookError, job)
      }
      return replyToError(error)
    }
  }

  return {
    express(request, response) {
      handle(rawBody(request), request.headers as Record<string, string>, () => response.destroyed)
        .then(({ status, body }) => {
          request.resume() // Discard the rest of an oversized body, so that the sender gets to read the response.
          response.writeHead(status, body && { 'content-type': 'application/json' }).end(JSON.stringify(body))
        })
        .catch(() => response.destroy()) // The sender disconnected, or other middleware has responded.
    },
    async fetch(request) {
      const chunks = request.bodyUsed ? undefined : (request.body ?? [])
      const { status, body } = await handle(chunks, Object.fromEntries(request.headers), () => request.signal.aborted)
      return body ? Response.json(body, { status }) : new Response(null, { status })
    },
  }
}

/** Return the unread stream, or the bytes that a body parser has kept. */
function rawBody(request: IncomingMessage & { body?: unknown; rawBody?: unknown }): Chunks | undefined {
  const kept = request.rawBody ?? request.body
  if (kept instanceof Uint8Array) return [kept]
  if (typeof kept === 'string') return [Buffer.from(kept)]
  return request.readableDidRead ? undefined : request.iterator({ destroyOnReturn: false })
}

/** Return the body, or undefined as soon as it exceeds the limit. */
async function readBody(chunks: Chunks, maxBytes: number): Promise<Buffer | undefined> {
  const parts = []
  let size = 0
  for await (const chunk of chunks) {
    size += chunk.length
    if (size > maxBytes) return undefined
    parts.push(chunk)
  }
  return Buffer.concat(parts)
}

/** Return the job if any of the secrets has signed it. */
function verify(verifiers: Webhook[], body: Buffer, headers: Record<string, string>): Job | undefined {
  const id = headers['webhook-id']
  if (!id) return undefined
  for (const verifier of verifiers) {
    try {
      const request = verifier.verify(body, headers) as JobRequest
      const data = 'data_base64' in request ? Buffer.from(request.data_base64, 'base64') : request.data
      return { id, type: request.type, version: request.version, tenant: request.tenant, data }
    } catch {
      // Try the next secret.
    }
  }
  return undefined
}

function logError(error: unknown, job: Job): void {
  console.error('redrive: %s (%s) failed:', job.type, job.id, error)
}
