// The differences between pg and postgres.js. The types are structural, so neither driver is a dependency.

/** A `pg` client or pool, or a postgres.js instance or transaction. */
export type Connection =
  | { query(text: string, values: string[]): PromiseLike<{ rows: object[] }> }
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

/** A `pg` pool or a postgres.js instance, whose transactions have the type `Db`. */
export type Pool<Db> = PgPool<Db> | PostgresPool<Db>

export function quoteIdentifier(name: string): string {
  return `"${name.replaceAll('"', '""')}"`
}

/**
 * Run a statement and return its first row, if any. Cast each parameter from `text`.
 *
 * Only text passes through the driver, because drivers encode JSON differently and can rename columns.
 */
export async function queryRow(db: Connection, statement: string, values: string[]): Promise<unknown> {
  const text = `WITH result AS (${statement}) SELECT to_json(result)::text FROM result`
  const [row] = 'unsafe' in db ? await db.unsafe(text, values) : (await db.query(text, values)).rows
  return row && JSON.parse(String(Object.values(row)[0]))
}

/** Commit if `run` succeeds, and otherwise roll back. */
export async function transaction<Db extends object>(pool: Pool<Db>, run: (db: Db) => Promise<void>): Promise<void> {
  await ('begin' in pool ? postgresTransaction(pool, run) : pgTransaction(pool, run))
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
    await run(client)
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
