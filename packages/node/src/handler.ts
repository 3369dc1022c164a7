import { Webhook } from 'standardwebhooks'
import { awaitAll, type HealthEvents, type Job, type JobFunctions, type JobRequest, runningJobs } from './job.js'
import { parseJson } from './json.js'
import { AlreadyRunningError, isDelay, type Reply, replyToError, setupError, UnknownJobTypeError } from './outcome.js'
import { type Chunks, type Handler, type Incoming, mount } from './servers.js'

const DEFAULT_MAX_BODY_BYTES = 2 * 1024 * 1024 // Fits redrive's default payload limit, even in Base64.
const MAX_TIMER_MS = 2 ** 31 - 1 // Node runs a longer timer at once.
const ENDPOINT_NOTICES = ['redrive.endpoint.failing', 'redrive.endpoint.recovered', 'redrive.endpoint.disabled']
const NO_SECRET = "secret is not set. Pass the service's whsec_ secret to createHandler"
const BODY_TOO_LARGE = setupError(413, 'BodyTooLarge', "the request exceeds the handler's maxBodyBytes. Raise it")
const BODY_ALREADY_READ = setupError(
  500,
  'BodyAlreadyRead',
  'the signature needs the raw body. Mount handler.express before express.json() and other body parsers. ' +
    "In NestJS, use app.use('/jobs', handler.express). In Fastify, use app.post('/jobs', handler.fastify)",
)

export interface HandlerOptions<Jobs> {
  /** The service's `whsec_` secret, or several during a rotation. Without one, every request fails. */
  secret: string | undefined | readonly (string | undefined)[]
  /** A function for each job type and, optionally, for health events. */
  jobs: string extends keyof Jobs ? JobFunctions<Jobs> : JobFunctions<Jobs> & Partial<JobFunctions<HealthEvents>>
  /** The request size limit (default 2 MiB). */
  maxBodyBytes?: number | undefined
  /** Called when a job fails. By default, the error is logged. */
  onError?: ((error: unknown, job: Job) => unknown) | undefined
}

/** Create a handler that verifies each request, runs the function for its job type, and reports the outcome. */
export function createHandler<Jobs = Record<string, unknown>>(options: HandlerOptions<Jobs>): Handler {
  const { maxBodyBytes = DEFAULT_MAX_BODY_BYTES, onError = logError } = options
  const verifiers = [options.secret].flat().flatMap((secret) => (secret ? [new Webhook(secret)] : []))
  const functions = new Map(Object.entries({ ...options.jobs } as JobFunctions<Record<string, unknown>>))
  // An endpoint's notices arrive in order, so one without a function would block those that have one.
  const optionalTypes = ['redrive.test', ...(ENDPOINT_NOTICES.some((type) => functions.has(type)) ? ENDPOINT_NOTICES : [])]

  async function handle({ chunks, headers, hasSenderLeft }: Incoming): Promise<Reply> {
    // This is not checked earlier, because a build imports the handler without its secret.
    if (!verifiers.length) {
      console.error('redrive:', NO_SECRET)
      return setupError(500, 'SecretNotSet', NO_SECRET)
    }
    if (!chunks) return BODY_ALREADY_READ
    const body = await readBody(chunks, maxBodyBytes)
    if (!body) return BODY_TOO_LARGE
    const verified = verify(verifiers, body, headers)
    if (!verified) return { status: 401 }
    if (runningJobs.has(verified.id)) return replyToError(new AlreadyRunningError())
    const { signal, timer } = startDeadline(headers['redrive-timeout'])
    const { erasedAt, ...job } = { ...verified, signal }
    runningJobs.set(job.id, { hasSenderLeft, erasedAt, usedTables: new Set(), heldLocks: 0 })
    try {
      return await runJob(job)
    } finally {
      runningJobs.delete(job.id)
      clearTimeout(timer)
    }
  }

  async function runJob(job: Job): Promise<Reply> {
    try {
      const run = functions.get(job.type)
      if (!run && optionalTypes.includes(job.type)) return { status: 204 }
      // redrive recognises this name and message, and uses no attempt, because a newer instance may know the type.
      if (!run) throw new UnknownJobTypeError(`unknown job type ${job.type}. Add it to the jobs of createHandler`)
      await awaitAll([await run(job)])
      return { status: 204 }
    } catch (error) {
      try {
        if (!isDelay(error)) await onError(error, job)
      } catch (hookError) {
        logError(hookError, job)
      }
      return replyToError(error)
    }
  }

  return mount(handle)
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

type VerifiedJob = Omit<Job, 'signal'> & { erasedAt: string | undefined }

/** Return the job if any of the secrets has signed it. */
function verify(verifiers: Webhook[], body: Buffer, headers: Record<string, string>): VerifiedJob | undefined {
  const id = headers['webhook-id']
  if (!id) return undefined
  const attempt = Number(headers['redrive-attempt']?.split('.')[1]) || 1 // The header is `generation.number`.
  for (const verifier of verifiers) {
    try {
      verifier.verify(body, headers, { jsonParse: false })
      const request = parseJson(body.toString()) as JobRequest
      const data = 'data_base64' in request ? Buffer.from(request.data_base64, 'base64') : request.data
      return { id, type: request.type, version: request.version, tenant: request.tenant, data, attempt, erasedAt: request.tenant_erased_at }
    } catch {
      // Try the next secret.
    }
  }
  return undefined
}

/** Return a signal that aborts after the timeout, if there is one, and its timer. */
function startDeadline(seconds: string | undefined): { signal: AbortSignal; timer?: NodeJS.Timeout } {
  const controller = new AbortController()
  const { signal } = controller
  const milliseconds = Number(seconds) * 1000
  if (!(milliseconds > 0 && milliseconds <= MAX_TIMER_MS)) return { signal }
  function abort(): void {
    controller.abort(new DOMException(`the job exceeded its timeout of ${Number(seconds)} seconds`, 'TimeoutError'))
  }
  return { signal, timer: setTimeout(abort, milliseconds) }
}

function logError(error: unknown, job: Job): void {
  console.error('redrive: %s (%s) failed:', job.type, job.id, error)
}
