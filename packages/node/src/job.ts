import { PermanentError } from './outcome.js'

/** The JSON body of redrive's request to a service. */
export type JobRequest<Data = unknown> = { type: string; version: number | null; tenant: string; tenant_erased_at?: string } & (
  | { data: Data }
  | { content_type: string; data_base64: string }
)

/** A job whose signature has been verified. */
export interface Job<Data = unknown> {
  /** The delivery ID, which is the same on every retry. */
  id: string
  type: string
  version: number | null
  tenant: string
  /** The parsed payload, or its bytes if its content type is not JSON. */
  data: Data
  /** The attempt's number, from 1. A delay does not increase it, and a replay restarts it. */
  attempt: number
  /** Aborts when the job's timeout has passed. A closed connection does not abort it. */
  signal: AbortSignal
}

/** The request of a job that this process is running. */
interface RunningJob {
  hasSenderLeft: () => boolean
  /** When the job's tenant was last erased. A job from before that time may have had the same ID. */
  erasedAt: string | undefined
  /** The tables in which `once` has found or stored the job's ID during this request. */
  usedTables: Set<string>
  /** The number of `once` calls that hold the job's lock. */
  heldLocks: number
}

// A bundler can load several copies of this module.
const globals = globalThis as Record<symbol, Map<string, RunningJob> | undefined>
export const runningJobs = (globals[Symbol.for('@redrive/node.runningJobs')] ??= new Map<string, RunningJob>())

/** A function for each type in `Jobs`, which maps job types to payloads. */
export type JobFunctions<Jobs> = { [Type in keyof Jobs]: (job: Job<Jobs[Type]>) => unknown }

/** A change in the health of a customer's endpoint. */
export interface EndpointHealth<Status = 'failing' | 'recovered' | 'disabled'> {
  status: Status
  tenant: string
  endpoint_id: string
  url: string
  /** Why the endpoint gets no deliveries, such as `gone`, `failing` or `blocked`. After a recovery, `missed` if failed events remain. */
  reason: string | null
  /** An ISO 8601 timestamp. */
  failing_since: string | null
}

export interface DestinationDisabled {
  destination_id: string
  destination: string
  tenant: string
  /** An ISO 8601 timestamp. */
  disabled_at: string
  reason: string
}

/** One of the service's own jobs, which has been dead-lettered. */
export interface DeadJob<Data = unknown> {
  /** The job's delivery ID. */
  id: string
  type: string
  /** The job's key as text, such as `import/7` for `['import', 7]`. */
  key: string
  cause: string
  category: string
  /** The last attempt's outcome, or null if there was none. After `unknown`, the job may have succeeded. */
  outcome: 'retryable' | 'permanent' | 'unknown' | null
  /** The name of the last error. */
  error: string | null
  /** The message of the last error, if the server sets `store_error_message`. */
  message: string | null
  attempts: number
  /** An ISO 8601 timestamp. */
  died_at: string
  /** The job's payload, or null if it is not JSON or has been erased. */
  data: Data | null
}

/** The events that redrive itself publishes. */
export interface HealthEvents {
  'redrive.endpoint.failing': EndpointHealth<'failing'>
  'redrive.endpoint.recovered': EndpointHealth<'recovered'>
  'redrive.endpoint.disabled': EndpointHealth<'disabled'>
  'redrive.destination.disabled': DestinationDisabled
  'redrive.job.dead': DeadJob
}

/** Await queries, which starts those of postgres.js, Prisma and Drizzle. Even if one fails, none may outlive the job. */
export async function awaitAll(queries: unknown[]): Promise<void> {
  for (const result of await Promise.allSettled(queries.flat(Infinity).map(finishResult))) {
    if (result.status === 'rejected') throw result.reason
  }
}

/** Marks the functions that `once` returns. */
export const ONCE_FUNCTION = Symbol.for('@redrive/node.onceFunction')

/** Wait for a job's result, which may be an RxJS Observable. Throw if it is other work that `await` does not finish. */
async function finishResult(result: unknown): Promise<void> {
  const members = Object(await result) as Record<string | symbol, unknown>
  if (typeof members.subscribe === 'function' && typeof members.forEach === 'function' && 'pipe' in members) {
    await members.forEach.call(members, () => undefined)
  }
  // pipe() listens to its target until that finishes. Its work has started, so a retry would repeat it.
  if (typeof members.listenerCount === 'function' && members.listenerCount.call(members, 'unpipe')) {
    throw new PermanentError("the job returned a stream that has not finished. Replace pipe() with pipeline() from 'node:stream/promises'")
  }
  if (typeof members.execute === 'function' && ('compile' in members || 'getQuery' in members)) {
    throw new TypeError('the job returned a query that has not run. Call its execute()')
  }
  if (ONCE_FUNCTION in members) throw new TypeError('the job returned the function from once() without calling it. Use once(...)(job)')
  if (members[Symbol.toStringTag] === 'Generator' || members[Symbol.toStringTag] === 'AsyncGenerator') {
    throw new TypeError('the job returned a generator, which redrive does not run. Iterate over it in an async function')
  }
}
