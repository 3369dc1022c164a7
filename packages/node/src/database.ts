// The differences between pg and postgres.js. The types are structural, so neither driver is a dependency.

import type { EventEmitter } from 'node:events'
import { type Adapter, neededAdapter } from './adapters.js'
import { withGuardedClient } from './pg-guard.js'
import { DEFAULT_POOL_SIZE, type SizedPool } from './pool-share.js'

/** A `pg` client or pool, a postgres.js instance or transaction, or an adapter. */
export type Connection =
  | { query(text: string, values: string[]): PromiseLike<{ rows: object[] }>; createQueryBuilder?: never } // not TypeORM
  | { unsafe(text: string, values: string[]): PromiseLike<readonly object[]> }

interface PgClient {
  query(text: string): Promise<unknown>
  on(event: 'error', listener: (error: Error) => void): unknown
  off(event: 'error', listener: (error: Error) => void): unknown
  release(destroy: boolean): void
}

// TypeScript infers `Db` only if these two interfaces list the same overloads as the drivers.
interface PgPool<Db> {
  connect(): Promise<Db & PgClient>
  connect(callback: never): void
}

interface PostgresPool<Db> {
  begin(run: (db: Db) => Promise<void>): Promise<unknown>
  begin(mode: string, run: (db: Db) => Promise<void>): Promise<unknown>
}

/** A `pg` pool, a postgres.js instance or an adapter, whose transactions have the type `Db`. */
export type Pool<Db> = PgPool<Db> | PostgresPool<Db> | Adapter<Db>

/** A pool with a function that commits if `run` succeeds, and otherwise rolls back. */
interface Transactions<Db> extends SizedPool {
  transaction: (run: (tx: Db, db: Connection) => Promise<void>) => PromiseLike<unknown>
}

const NO_TRANSACTION =
  'once() cannot begin a transaction of its own for each job. Adapt an ORM client that uses a pool, not a single connection ' +
  'or a transaction. If you call adapt(), give it a transaction function'

const checked = new WeakSet()

export function quoteIdentifier(name: string): string {
  return `"${name.replaceAll('"', '""')}"`
}

/**
 * Run a statement and return its first row, if any. Use each parameter once, in order, as in `$1::text`.
 *
 * Only text passes through the driver, because drivers encode JSON differently and can rename columns.
 */
export async function queryRow(db: Connection, statement: string, values: string[]): Promise<unknown> {
  await checkConnection(db)
  const text = `WITH result AS (${statement}) SELECT to_json(result)::text FROM result`
  const [row] = 'unsafe' in db ? await db.unsafe(text, values) : (await db.query(text, values)).rows
  return row && JSON.parse(String(Object.values(row)[0]))
}

/** Refuse an unsuitable object before it writes. An unknown `query` method must first return `{ rows }` for a read. */
async function checkConnection(db: Connection): Promise<void> {
  const members = Object(db) as Record<string, unknown>
  const isKnown = ['adapted', 'unsafe', 'escapeLiteral', 'totalCount'].some((name) => name in members) // The last two are pg's.
  if (isKnown || checked.has(db)) return
  const result: unknown = !neededAdapter(db) && typeof members.query === 'function' && (await members.query.call(db, 'SELECT 1', []))
  if (!Array.isArray((Object(result) as { rows?: unknown }).rows)) throw unsuitable(db, 'a pg client or a postgres.js transaction')
  checked.add(db)
}

function unsuitable(db: unknown, drivers: string): TypeError {
  const fix = neededAdapter(db) ?? `${drivers}, or adapt(db, { ... }) for another library`
  return new TypeError(`redrive cannot use this database object directly. Pass ${fix}. See docs/reference/node.md#orms`)
}

/** Return the pool's size and transactions, or throw if `once` cannot use the pool. */
export function transactionsOf<Db extends object>(pool: Pool<Db>): Transactions<Db> {
  if (neededAdapter(pool) || Object(pool) !== pool || 'escapeLiteral' in pool) throw unsuitable(pool, 'a pg pool or a postgres.js instance')
  if ('adapted' in pool) {
    const { transaction, poolSize } = pool.adapted
    if (!transaction) throw new TypeError(NO_TRANSACTION)
    if (!poolSize) throw new TypeError("once() needs the size of the client's pool. Pass { pool } or { poolSize: 10 } to the adapter")
    listenForErrors(pool.adapted.pool)
    return { pool: pool.adapted.pool, poolSize, transaction }
  }
  const poolSize = Number((pool as { options?: { max?: unknown } }).options?.max) || DEFAULT_POOL_SIZE
  if (!('begin' in pool) && typeof pool.connect !== 'function') throw unsuitable(pool, 'a pg pool or a postgres.js instance')
  return {
    pool,
    poolSize,
    transaction(run) {
      const runWithDriver = (db: Db) => run(db, db as Connection)
      return 'begin' in pool ? postgresTransaction(pool, runWithDriver) : pgTransaction(pool, runWithDriver)
    },
  }
}

// Drizzle and Kysely add no listener to a pg client that they use, so losing its connection would end the process.
// If that happens during BEGIN, Drizzle also never releases the client, so the pool would run out.
function listenForErrors(pool: object): void {
  if (!('totalCount' in pool)) return
  const pgPool = pool as unknown as EventEmitter
  if (!pgPool.listeners('acquire').includes(addErrorListener)) pgPool.on('acquire', addErrorListener)
}

function addErrorListener(client: EventEmitter): void {
  if (!client.listeners('error').includes(releaseBroken)) client.on('error', releaseBroken)
}

/** Remove a client that has lost its connection from its pool. Its user's queries fail, and so does the attempt. */
function releaseBroken(this: { release: PgClient['release'] }): void {
  const { release } = this
  this.release = () => undefined // Its user may still release it.
  try {
    release(true)
  } catch {
    // It was idle, so the pool removes it.
  }
}

// After losing a connection, postgres.js 3 rejects begin() but keeps sending the transaction's statements. They would
// end the process or, after a reconnect, run in another job's transaction.
async function postgresTransaction<Db extends object>(pool: PostgresPool<Db>, run: (db: Db) => Promise<void>): Promise<void> {
  let hasEnded = false
  function whileOpen(action: () => unknown): unknown {
    if (hasEnded) throw new Error("the job's transaction has ended")
    return action()
  }
  const guard: ProxyHandler<Db> = {
    apply: (db, self, args) => whileOpen(() => Reflect.apply(db as () => unknown, self, args)),
    get: (db, name) => whileOpen(() => Reflect.get(db, name)),
  }
  try {
    await pool.begin(async (db) => {
      try {
        await run(new Proxy(db, guard))
      } finally {
        await new Promise((resolve) => setImmediate(resolve)) // Let begin() reject first.
        if (hasEnded) await new Promise(() => undefined) // Returning would send COMMIT or ROLLBACK.
      }
    })
  } finally {
    hasEnded = true
  }
}

async function pgTransaction<Db>(pool: PgPool<Db>, run: (db: Db) => Promise<void>): Promise<void> {
  const client = await pool.connect()
  let isBroken = false
  const markBroken = () => (isBroken = true)
  client.on('error', markBroken) // Without a listener, a lost connection ends the process.
  try {
    await client.query('BEGIN')
    await withGuardedClient(client, run)
    const { command } = (await client.query('COMMIT')) as { command?: string }
    if (command === 'ROLLBACK') throw new Error('a query failed after the job had returned. Await every query')
  } catch (error) {
    await client.query('ROLLBACK').catch(markBroken)
    throw error
  } finally {
    client.release(isBroken)
    client.off('error', markBroken)
  }
}
