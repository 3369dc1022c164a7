// The differences between Express, Fastify and the Fetch API. The types are structural, so no framework is a dependency.

import type { IncomingMessage, ServerResponse } from 'node:http'
import { type Reply, setupError } from './outcome.js'

const WRONG_MOUNTING =
  'the redrive handler got arguments of the wrong kind. Use handler.express(request, response) in Express, NestJS and ' +
  'node:http, handler.fastify in Fastify, and handler.fetch(request) in Next.js'

export type Chunks = AsyncIterable<Uint8Array> | Iterable<Uint8Array>

/** A request from any server. */
export interface Incoming {
  /** Undefined if other code has read the body. */
  chunks: Chunks | undefined
  headers: Record<string, string>
  hasSenderLeft: () => boolean
}

export interface Handler {
  /** A route handler or middleware for Express, NestJS or `node:http`. */
  express: (request: IncomingMessage, response: ServerResponse) => void
  /** Route options for Fastify: `app.post('/jobs', handler.fastify)`. */
  fastify: { onRequest: (request: object, reply: object) => void; handler: () => void }
  /** A route handler for the Fetch API. */
  fetch: (request: Request) => Promise<Response>
}

/** Node's request or response, or Fastify's wrapper of it. A wrong mounting can pass anything else. */
type Argument<Raw> = Partial<Raw> & { raw?: Partial<Raw>; hijack?(): unknown; res?: unknown; body?: unknown; rawBody?: unknown }

/** Return the entry points through which each server calls `handle`. */
export function mount(handle: (request: Incoming) => Promise<Reply>): Handler {
  function express(request: unknown, reply?: unknown): void {
    const { raw = request, rawBody, body } = Object(request) as Argument<IncomingMessage>
    const response = takeResponse(reply)
    if (!response || !isNodeRequest(raw)) {
      if (refuseMounting(request, reply).isSent) return
      throw new TypeError(WRONG_MOUNTING) // The framework turns this into a response. Returning could look like a success.
    }
    const headers = raw.headers as Record<string, string>
    handle({ chunks: chunksOf(raw, rawBody ?? body), headers, hasSenderLeft: () => response.destroyed })
      .then((result) => {
        raw.resume() // Discard the rest of an oversized body, so that the sender gets to read the response.
        send(response, result)
      })
      .catch(() => response.destroy()) // The sender disconnected, or other middleware has responded.
  }

  async function fetch(request: Request, reply?: unknown): Promise<Response> {
    // A rejection would end a server that ignores the promise.
    if (!('bodyUsed' in (Object(request) as object))) return toResponse(refuseMounting(request, reply).result)
    const chunks = request.bodyUsed ? undefined : (request.body ?? [])
    return toResponse(await handle({ chunks, headers: Object.fromEntries(request.headers), hasSenderLeft: () => request.signal.aborted }))
  }

  // The hook responds before Fastify parses or limits the body, so the route's own handler never runs.
  return { express, fetch, fastify: { onRequest: express, handler: () => undefined } }
}

function isNodeRequest(request: unknown): request is IncomingMessage {
  return 'resume' in (Object(request) as object)
}

/** Return Node's response, and stop Fastify from sending its own. */
function takeResponse(reply: unknown): ServerResponse | undefined {
  const wrapper = Object(reply) as Argument<ServerResponse>
  const response = wrapper.raw ?? wrapper
  if (!response.writeHead) return undefined
  wrapper.hijack?.()
  return response as ServerResponse
}

/** Return the unread stream, or the bytes that a body parser has kept. */
function chunksOf(request: IncomingMessage, kept: unknown): Chunks | undefined {
  if (kept instanceof Uint8Array) return [kept]
  if (typeof kept === 'string') return [Buffer.from(kept)]
  return request.readableDidRead ? undefined : request.iterator({ destroyOnReturn: false })
}

/** Log a wrong mounting, and report it to the sender if the arguments lead to Node's response. */
function refuseMounting(request: unknown, reply: unknown): { result: Reply; isSent: boolean } {
  console.error('redrive:', WRONG_MOUNTING)
  const result = setupError(500, 'WrongMounting', WRONG_MOUNTING)
  const response = takeResponse(reply) ?? takeResponse((Object(request) as Argument<IncomingMessage>).res)
  if (response && !response.headersSent) send(response, result)
  return { result, isSent: Boolean(response) }
}

function send(response: ServerResponse, { status, body }: Reply): void {
  response.writeHead(status, body && { 'content-type': 'application/json' }).end(JSON.stringify(body))
}

function toResponse({ status, body }: Reply): Response {
  return body ? Response.json(body, { status }) : new Response(null, { status })
}
