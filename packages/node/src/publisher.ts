import { type Connection, queryRow, quoteIdentifier } from './database.js'
import { encodeJson } from './json.js'

/** An idempotency key, such as `['receipt', 1001]`. `1001` and `'1001'` are the same key. */
export type Key = string | number | bigint | boolean | readonly Key[]

// The Temporal types are structural, so that a project compiles without TypeScript's declarations for them.

/** Milliseconds, a PostgreSQL interval such as `'2 days'`, or a `Temporal.Duration`. */
type Interval = number | string | { readonly [Symbol.toStringTag]: 'Temporal.Duration'; toString(): string }

/** A `Date`, a `Temporal.Instant` or a `Temporal.ZonedDateTime`. */
type Instant = Date | { readonly epochMilliseconds: number }

export interface PublisherOptions {
  /** The service that runs the jobs. Omit it to send webhooks to each tenant's endpoints. */
  destination?: string | undefined
  /** The ledger's schema (default `redrive`). */
  schema?: string | undefined
  /** Fail unless the ledger belongs to this environment. */
  environment?: string | undefined
}

export interface PublishOptions {
  /** An application without tenants passes `'default'`. */
  tenant: string
  /** Unique among all of the tenant's events, whatever their type. */
  key: Key
  /** Milliseconds, a PostgreSQL interval such as `'2 days'`, or a `Temporal.Duration`. */
  delay?: Interval | undefined
  /** The earliest time of the first attempt. */
  at?: Instant | undefined
  /** Merge this call into the key's pending job, if there is one. The key matches no running or finished job. */
  ifPending?: 'keep' | 'replace' | 'reschedule' | undefined
  /** Merge calls, and run the job this long after the last one. Milliseconds or an interval. */
  debounce?: Interval | undefined
  /** The longest that `debounce` postpones a job (default ten periods). Milliseconds or an interval. */
  maxWait?: Interval | undefined
  /** From 0, the highest, to 3 (default 2). */
  priority?: number | undefined
  /** The payload's version. */
  version?: number | undefined
  /** Events with the same sequence are delivered one at a time, in order. */
  sequence?: string | undefined
  /** Whether a dead letter stops its sequence (default `'block'`). */
  onDead?: 'continue' | 'block' | undefined
  destination?: string | undefined
  channels?: readonly string[] | undefined
  scope?: string | undefined
  occurredAt?: Instant | undefined
  /** The payload's content type (default `application/json`). With a type other than JSON, a string is sent as UTF-8. */
  contentType?: string | undefined
}

/** An item of `publishMany`: an event's type and payload, and the options of `publish`. */
export type PublishItem<Events = Record<string, unknown>> = {
  [Type in keyof Events & string]: { type: Type; data: Events[Type] } & PublishOptions
}[keyof Events & string]

export interface Publication {
  eventId: string
  decided: 'created' | 'duplicate'
  deliveries: string[]
  /** Why the event reaches no destination, if that is probably a mistake. */
  warning: string | null
}

export interface CancelOptions {
  tenant: string
  key: Key
  reason?: string | undefined
}

/** Numbers of deliveries. A running delivery is cancelled unless its attempt succeeds. */
export interface Cancellation {
  cancelled: number
  running: number
  finished: number
}

/** The event was not published. The transaction is still usable. */
export class PublishError extends Error {
  override name = 'PublishError'

  constructor(
    type: string,
    readonly code: 'conflict' | 'refused',
    /** When a full queue is expected to have room. */
    readonly retryAfterSeconds: number | null,
    /** The indexes of the items that `publishMany` did not publish. It published the others. */
    readonly unpublished: readonly number[] = [0],
  ) {
    const reasons = {
      conflict: 'its key is in use with a different payload, type, destination, version or channels. Use a new key',
      refused: 'a queue depth limit was reached. Retry later, or raise the limit',
    }
    super(`${type} was not published: ${reasons[code]}`)
  }
}

type PublishRow = (Publication | { decided: PublishError['code'] }) & { roomIn: number | null }

/** The result of a ledger function, or its complaint about the input. `code` is an SQLSTATE. */
interface Reply<Result> {
  outcome: Result
  error: { code: string; message: string } | null
}

const JSON_TYPE = /^\s*(application\/json|[^;]*\+json)\s*(;|$)/i

/** Publishes jobs or webhooks in the caller's transaction. `Events` maps event types to payloads. */
export class Publisher<Events = Record<string, unknown>> {
  private readonly schema: string

  constructor(private readonly options: PublisherOptions = {}) {
    this.schema = quoteIdentifier(options.schema ?? 'redrive')
  }

  /** Publish an event, or throw a `PublishError`. A `Uint8Array` is sent unchanged, and other data as JSON. */
  async publish<Type extends keyof Events & string>(
    db: Connection,
    type: Type,
    data: Events[Type],
    options: PublishOptions,
  ): Promise<Publication> {
    const [publication] = await this.callPublish(db, `[${encodeJson(this.fields(type, data, options), 'event')}]`, [type])
    return publication
  }

  /** Publish events with one statement, and return their results in order. Throw a `PublishError` if any is not published. */
  async publishMany(db: Connection, events: readonly PublishItem<Events>[]): Promise<Publication[]> {
    const items = events.map(({ type, data, ...options }) => this.fields(type, data, options))
    return items.length ? this.callPublish(db, encodeJson(items, 'items'), events.map(({ type }) => type)) : []
  }

  /**
   * Cancel an event's deliveries or the key's jobs, including their dead letters and corrections. The key stays in use,
   * except with `ifPending` or `debounce`.
   */
  async cancel(db: Connection, { tenant, key, reason }: CancelOptions): Promise<Cancellation> {
    const values = [encodeJson(requireTenant(tenant), 'tenant'), encodeJson(requireKey(key), 'key'), encodeJson(reason ?? null, 'reason')]
    const { outcome, error } = await this.call<Cancellation>(db, 'node_cancel', values)
    if (error) throw invalidInput(error.message, error.code)
    return outcome
  }

  /** Return one event as an item of SQL's `publish_many`. The ledger checks the fields' types. */
  private fields(type: string, data: unknown, options: PublishOptions) {
    const {
      tenant, key, delay, at, ifPending, debounce, maxWait, priority, version, sequence, onDead, destination, channels, scope,
      occurredAt, contentType, ...others
    } = options
    const [unknownOption] = Object.keys(others)
    if (unknownOption) throw new TypeError(`publish has no option "${unknownOption}"`)
    if (channels != null && !Array.isArray(channels)) throw new TypeError("channels must be an array, such as ['project-1']")
    const content = typeof data === 'string' && contentType && !JSON_TYPE.test(contentType) ? Buffer.from(data) : data
    return {
      event_type: type,
      body: content instanceof Uint8Array ? Buffer.from(content).toString('base64') : undefined,
      payload: content instanceof Uint8Array ? undefined : (content ?? null),
      tenant: requireTenant(tenant),
      event_id: requireKey(key),
      delay: encodeInterval('delay', delay),
      at: encodeInstant('at', at),
      if_pending: ifPending,
      debounce: encodeInterval('debounce', debounce),
      max_wait: encodeInterval('maxWait', maxWait),
      priority,
      version,
      sequence,
      on_dead: onDead,
      destination: destination ?? this.options.destination,
      channels,
      scope,
      occurred_at: encodeInstant('occurredAt', occurredAt),
      content_type: contentType,
    }
  }

  private async callPublish(db: Connection, items: string, types: string[]): Promise<[Publication, ...Publication[]]> {
    const { outcome: rows, error } = await this.call<PublishRow[]>(db, 'node_publish', [items])
    if (error) throw invalidInput(types.length === 1 ? error.message.replace('item 1: ', '') : error.message, error.code)
    const unpublished = rows.flatMap(({ decided }, index) => (decided === 'created' || decided === 'duplicate' ? [] : [index]))
    const publications = rows.map(({ roomIn, ...result }, index) => {
      if (result.decided === 'created' || result.decided === 'duplicate') return result
      throw new PublishError(String(types[index]), result.decided, roomIn, unpublished)
    })
    for (const warning of new Set(publications.map(({ warning }) => warning))) {
      if (warning) process.emitWarning(warning, 'RedriveWarning')
    }
    return publications as [Publication, ...Publication[]]
  }

  /** Call a ledger function, whose last argument is the environment. */
  private async call<Result>(db: Connection, name: string, args: string[]): Promise<Reply<Result>> {
    const { environment = null } = this.options
    const values = environment === null ? args : [...args, environment]
    const parameters = values.map((_, index) => `$${index + 1}::text`)
    return (await queryRow(db, `SELECT * FROM ${this.schema}.${name}(${parameters.join(', ')})`, values)) as Reply<Result>
  }
}

function invalidInput(message: string, code: string): TypeError {
  return Object.assign(new TypeError(message), { code })
}

function requireTenant(tenant: unknown): string {
  if (typeof tenant === 'string' && tenant) return tenant
  throw new TypeError("tenant must be a non-empty string. Pass 'default' if your application has no tenants")
}

// Unlike instanceof, this also recognises a polyfill's objects.
function typeName(value: unknown): string {
  return Object.prototype.toString.call(value).slice('[object '.length, -1)
}

function encodeInstant(name: string, value: Instant | undefined): string | undefined {
  if (value == null) return undefined
  const milliseconds = typeof value === 'object' && 'getTime' in value ? value.getTime() : value.epochMilliseconds
  if (Number.isFinite(milliseconds)) return new Date(milliseconds).toISOString()
  throw new TypeError(`${name} must be a valid Date, Temporal.Instant or Temporal.ZonedDateTime. Got: ${typeName(value)}`)
}

function encodeInterval(name: string, value: Interval | undefined): string | undefined {
  if (value == null) return undefined
  if (typeof value === 'number' && Number.isFinite(value)) return `${Math.ceil(value) / 1000} seconds`
  if (typeName(value) === 'Temporal.Duration') return value.toString()
  if (typeof value !== 'string') {
    throw new TypeError(`${name} must be a finite number of milliseconds, a string such as '5 seconds' or a Temporal.Duration. Got: ${typeName(value)}`)
  }
  // PostgreSQL would read '5000' as seconds, and '5:00' as hours.
  if (/[a-z]|:.*:/i.test(value)) return value
  throw new TypeError(`${name} '${value}' has no unit. Pass a number of milliseconds, or a string such as '5 seconds'`)
}

// Encoding would turn undefined and NaN into null, and half of an emoji into U+FFFD, and so give different jobs the same key.
function requireKey(key: unknown): Key {
  if (Array.isArray(key)) return Array.from(key, requireKey)
  if (typeof key === 'string' && /\p{Surrogate}/u.test(key)) {
    throw new TypeError(`key ${JSON.stringify(key)} has half of a surrogate pair. Cut the string between characters`)
  }
  if (['string', 'boolean', 'bigint'].includes(typeof key) || Number.isSafeInteger(key)) return key as Key
  throw new TypeError(`key must consist of strings, safe integers, bigints and booleans, not ${String(key)} (${typeof key})`)
}
