// The response that tells redrive how a job ended.

const MAX_NAME_BYTES = 200
const MAX_MESSAGE_BYTES = 2000
const MAX_STACK_BYTES = 8000
const STORED_MESSAGE_BYTES = 500 // redrive stores no more.
const MAX_CAUSES = 5
const PLAIN_OBJECT = '[object Object]'
const DUPLICATE_DELAY_MS = 30_000

/** Throw this error to dead-letter a job without retries. */
export class PermanentError extends Error {
  override name = 'PermanentError'
}

/** Throw this error to run a job again later. */
export class DelayedError extends Error {
  override name = 'DelayedError'

  constructor(readonly milliseconds: number) {
    super(`the job is delayed by ${milliseconds} ms`)
    if (!Number.isFinite(milliseconds)) throw new RangeError(`a delay must be a finite number, not ${milliseconds}`)
  }
}

export class AlreadyRunningError extends DelayedError {
  constructor() {
    super(DUPLICATE_DELAY_MS)
  }
}

// A bundler can load several copies of this module, and instanceof would miss another copy's errors.
const STATUS = Symbol.for('@redrive/node.errorStatus')
Object.defineProperty(PermanentError.prototype, STATUS, { value: 422 })
Object.defineProperty(DelayedError.prototype, STATUS, { value: 429 })
Object.defineProperty(AlreadyRunningError.prototype, STATUS, { value: 409 })

function statusOf(thrown: unknown): number {
  return (Object(thrown) as Record<symbol, number | undefined>)[STATUS] ?? 500
}

export function isDelay(thrown: unknown): thrown is DelayedError {
  return [409, 429].includes(statusOf(thrown))
}

export class UnknownJobTypeError extends Error {
  override name = 'UnknownJobTypeError'
}

interface ErrorReport {
  name: string
  message: string
  stack?: string
}

/** The fields of a driver's error, of Prisma's, and of Sequelize's, which wraps the `original`. */
interface DatabaseError extends Record<'code' | 'errorCode' | 'severity' | 'clientVersion' | 'original', unknown> {
  meta?: { code?: unknown; driverAdapterError?: { cause?: { originalCode?: unknown } } }
}

export interface Reply {
  status: number
  body?: { outcome: 'error' | 'permanent'; error: ErrorReport } | { outcome: 'delay'; seconds: number }
}

/** Report a fault in the service's setup. The request may be unverified, so the reply has no stack. */
export function setupError(status: number, name: string, message: string): Reply {
  return { status, body: { outcome: 'error', error: { name, message } } }
}

export function replyToError(thrown: unknown): Reply {
  // If disposal fails after a job has thrown, `using` wraps the job's error.
  let error = thrown
  const disposalErrors = []
  for (; isSuppressedError(error); error = error.suppressed) disposalErrors.push(error.error)
  const status = statusOf(error)
  if (isDelay(error)) return { status, body: { outcome: 'delay', seconds: Math.max(1, Math.ceil(error.milliseconds / 1000)) } }
  return { status, body: { outcome: status === 422 ? 'permanent' : 'error', error: describe(error, disposalErrors) } }
}

// Compilers define their own class for it, which instanceof would miss.
function isSuppressedError(thrown: unknown): thrown is { error: unknown; suppressed: unknown } {
  return thrown instanceof Error && thrown.name === 'SuppressedError' && 'suppressed' in thrown
}

function describe(thrown: unknown, disposalErrors: unknown[]): ErrorReport {
  try {
    const { stack } = Object(thrown) as Record<string, unknown>
    const fullMessage = messageOf(thrown)
    const details = [
      ...causesOf(thrown).map((cause) => `caused by ${summarize(cause)}`),
      ...disposalErrors.slice(0, MAX_CAUSES).map((error) => `disposal failed with ${summarize(error)}`),
    ]
    // A long message, such as Drizzle's copy of the query, must not crowd out its causes.
    const share = details.length ? Math.floor(STORED_MESSAGE_BYTES / Math.min(details.length + 1, 4)) : MAX_MESSAGE_BYTES
    const message = truncate(fullMessage, share)
    const parts = details.map((detail) => truncate(detail, share))
    const report: ErrorReport = {
      name: truncate(errorName(thrown), MAX_NAME_BYTES),
      message: [message, ...parts].filter(Boolean).join('; '),
    }
    // A stack starts with the message, which must not crowd out the frames.
    if (typeof stack === 'string') report.stack = truncate(stack.replace(fullMessage, () => message), MAX_STACK_BYTES)
    return report
  } catch {
    return { name: 'Error', message: 'the job threw a value that cannot be converted to a string' }
  }
}

/** Return the chain of causes and the members of each `AggregateError` or `SuppressedError`, nearest first. */
function causesOf(thrown: unknown): unknown[] {
  const found = new Set([thrown])
  for (const error of found) {
    const members: unknown[] = error instanceof AggregateError ? error.errors : isSuppressedError(error) ? [error.suppressed, error.error] : []
    for (const inner of [(Object(error) as Error).cause, ...members]) {
      if (inner !== undefined && inner !== null && found.size <= MAX_CAUSES) found.add(inner)
    }
  }
  return [...found].slice(1)
}

/** Describe a cause on one line. */
function summarize(cause: unknown): string {
  const parts = [cause instanceof Error && errorName(cause), messageOf(cause)]
  return parts.filter(Boolean).join(': ').replace(/\s+/g, ' ')
}

/** Return an error's message, or the JSON of an object that has no other text. */
function messageOf(thrown: unknown): string {
  const { message } = Object(thrown) as Record<string, unknown>
  const value = message ?? thrown
  const text = Array.isArray(value) || !('toString' in (Object(value) as object)) ? PLAIN_OBJECT : String(value)
  if (text !== PLAIN_OBJECT || typeof value === 'string') return text
  const seen = new Set()
  return JSON.stringify(value, (_, member: unknown) => {
    if (typeof member === 'bigint') return String(member)
    if (typeof member !== 'object' || !member) return member
    return seen.has(member) ? '[repeated]' : (seen.add(member), member)
  })
}

/** Return the name by which redrive groups an error. A driver's stack may have none of the application's frames. */
function errorName(thrown: unknown): string {
  const { name } = Object(thrown) as Record<string, unknown>
  const ownName = typeof name === 'string' && name ? name : 'Error'
  // A subclass inherits the name 'Error', and pg names its errors 'error'.
  const className = thrown instanceof Error && /^error$/i.test(ownName) ? thrown.constructor.name || ownName : ownName
  const code = [thrown, ...causesOf(thrown)].map(databaseCode).find(Boolean)
  return code ? `${className}.${code}` : className
}

/** Return an error's SQLSTATE or Prisma code. The `code` of any other error could be a customer's value. */
function databaseCode(error: unknown): string | undefined {
  const { original } = Object(error) as DatabaseError
  const { code, errorCode, severity, clientVersion, meta } = Object(original ?? error) as DatabaseError
  // These two Prisma codes stand for any error of a raw query, and any that Prisma does not know.
  const sqlState = (code === 'P2010' || code === 'P2039') && (meta?.driverAdapterError?.cause?.originalCode ?? meta?.code)
  const candidates = clientVersion ? [sqlState, code, errorCode] : severity ? [code] : []
  return candidates.find((text): text is string => typeof text === 'string' && /^[0-9A-Z]{5}$/.test(text))
}

function truncate(text: string, bytes: number): string {
  return Buffer.from(text.slice(0, bytes)).toString('utf8', 0, bytes)
}
