import { type Connection, queryRow, quoteIdentifier } from './database.js'

/** An idempotency key, such as `['receipt', 1001]`. `1001` and `'1001'` are different keys. */
export type Key = string | number | boolean | readonly Key[]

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
  /** Milliseconds, or a PostgreSQL interval such as `'2 days'`. */
  delay?: number | string | undefined
  /** The earliest time of the first attempt. */
  at?: Date | undefined
  /** The payload's version. */
  version?: number | undefined
  /** Events with the same sequence are delivered one at a time, in order. */
  sequence?: string | undefined
  /** Whether a dead letter stops its sequence. */
  onDead?: 'continue' | 'block' | undefined
  destination?: string | undefined
  channels?: readonly string[] | undefined
  scope?: string | undefined
  occurredAt?: Date | undefined
  /** The content type of a `Uint8Array` payload (default `application/json`). */
  contentType?: string | undefined
}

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
  ) {
    const reasons = {
      conflict: 'its key is in use with a different payload, type, destination, version or channels. Use a new key',
      refused: 'a queue depth limit was reached. Retry later, or raise the limit',
    }
    super(`${type} was not published: ${reasons[code]}`)
  }
}

type PublishRow = (Publication | { decided: PublishError['code'] }) & { roomIn: number | null }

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
    const {
      tenant, key, delay, at, version, sequence, onDead, destination, channels, scope, occurredAt, contentType, ...others
    } = options
    const [unknownOption] = Object.keys(others)
    if (unknownOption) throw new TypeError(`publish has no option "${unknownOption}"`)
    const { call, values } = this.functionCall('publish', [
      ['event_type => ?', type],
      data instanceof Uint8Array
        ? ["body => decode(?, 'base64')", Buffer.from(data).toString('base64')]
        : ['payload => ?::json', JSON.stringify(data ?? null)],
      ['tenant => ?', requireTenant(tenant)],
      ['event_id => ?::json', encodeKey(key)],
      ['delay => ?::interval', encodeDelay(delay)],
      ['at => ?::timestamptz', at?.toISOString()],
      ['version => ?::integer', version?.toString()],
      ['sequence => ?', sequence],
      ['on_dead => ?', onDead],
      ['destination => ?', destination ?? this.options.destination],
      ['channels => ARRAY(SELECT json_array_elements_text(?::json))', channels && JSON.stringify(channels)],
      ['scope => ?', scope],
      ['occurred_at => ?::timestamptz', occurredAt?.toISOString()],
      ['content_type => ?', contentType],
    ])
    const columns = `event_id AS "eventId", decided, deliveries, room_in AS "roomIn", ${this.schema}.warning(event_id)`
    const { roomIn, ...result } = (await queryRow(db, `SELECT ${columns} FROM ${call}`, values)) as PublishRow
    if (result.decided !== 'created' && result.decided !== 'duplicate') {
      throw new PublishError(type, result.decided, roomIn)
    }
    if (result.warning) process.emitWarning(result.warning, 'RedriveWarning')
    return result
  }

  /** Cancel an event's deliveries. Its key stays in use. */
  async cancel(db: Connection, { tenant, key, reason }: CancelOptions): Promise<Cancellation> {
    const { call, values } = this.functionCall('cancel', [
      ['tenant => ?', requireTenant(tenant)],
      ['key => ?::json', encodeKey(key)],
      ['reason => ?', reason],
    ])
    return (await queryRow(db, `SELECT * FROM ${call}`, values)) as Cancellation
  }

  /** Build a call of a ledger function. An undefined argument keeps its SQL default. */
  private functionCall(name: string, args: [sql: string, value: string | undefined][]) {
    const values: string[] = []
    const named: string[] = []
    for (const [sql, value] of [...args, ['environment => ?', this.options.environment] as const]) {
      if (value === undefined) continue
      values.push(value)
      named.push(sql.replace('?', () => `$${values.length}::text`))
    }
    return { call: `${this.schema}.${name}(${named.join(', ')})`, values }
  }
}

function requireTenant(tenant: unknown): string {
  if (typeof tenant === 'string' && tenant) return tenant
  throw new TypeError("tenant must be a non-empty string. Pass 'default' if your application has no tenants")
}

// PostgreSQL would read '5000' as seconds, and '5:00' as hours.
function encodeDelay(delay: PublishOptions['delay']): string | undefined {
  if (typeof delay === 'number') return `${Math.ceil(delay) / 1000} seconds`
  if (typeof delay !== 'string' || /[a-z]|:.*:/i.test(delay)) return delay
  throw new TypeError(`delay '${delay}' has no unit. Pass a number of milliseconds, or a string such as '5 seconds'`)
}

// JSON.stringify alone would turn undefined and NaN into null, and so give different jobs the same key.
function encodeKey(key: unknown): string {
  if (Array.isArray(key)) return `[${Array.from(key, encodeKey).join(',')}]`
  if (typeof key === 'string' || typeof key === 'boolean' || Number.isSafeInteger(key)) return JSON.stringify(key)
  throw new TypeError(`key must consist of strings, safe integers and booleans, not ${String(key)} (${typeof key})`)
}
