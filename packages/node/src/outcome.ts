// The response that tells redrive how a job ended.

const MAX_NAME_BYTES = 200
const MAX_MESSAGE_BYTES = 2000
const MAX_STACK_BYTES = 8000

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

export class AlreadyRunningError extends DelayedError {}

interface ErrorReport {
  name: string
  message: string
  stack?: string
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
  if (thrown instanceof DelayedError) {
    const seconds = Math.max(1, Math.ceil(thrown.milliseconds / 1000))
    return { status: thrown instanceof AlreadyRunningError ? 409 : 429, body: { outcome: 'delay', seconds } }
  }
  const error = describe(thrown)
  return thrown instanceof PermanentError
    ? { status: 422, body: { outcome: 'permanent', error } }
    : { status: 500, body: { outcome: 'error', error } }
}

function describe(thrown: unknown): ErrorReport {
  try {
    const { name, message, stack } = Object(thrown) as Record<string, unknown>
    const fullMessage = String(message ?? thrown)
    const report: ErrorReport = {
      name: truncate(typeof name === 'string' && name ? name : 'Error', MAX_NAME_BYTES),
      message: truncate(fullMessage, MAX_MESSAGE_BYTES),
    }
    if (typeof stack === 'string') {
      // A stack starts with the message, which must not crowd out the frames.
      report.stack = truncate(stack.replace(fullMessage, () => report.message), MAX_STACK_BYTES)
    }
    return report
  } catch {
    return { name: 'Error', message: 'the job threw a value that cannot be converted to a string' }
  }
}

function truncate(text: string, bytes: number): string {
  return Buffer.from(text.slice(0, bytes)).toString('utf8', 0, bytes)
}
