// Adapters for ORMs. The types are structural, so no ORM is a dependency.

import { guardOrmClient } from './pg-guard.js'
import { DEFAULT_POOL_SIZE } from './pool-share.js'

type Rows = readonly object[] | { rows: readonly object[] }
type Run<Tx> = (tx: Tx) => Promise<void>

export interface AdapterOptions {
  /** The maximum number of connections in the client's pool. `once` holds at most half of them. */
  poolSize?: number | undefined
  /** The client's pool. If it is a `pg` pool, `once` reads its size, and survives the loss of its connections. */
  pool?: object | undefined
}

/** How to use a database library, whose client is a `Db` and whose transactions are a `Tx`. */
export interface Library<Db, Tx = Db> extends AdapterOptions {
  /** Run a statement and return its rows. `$1`, `$2` and so on each occur once, in order. */
  query: (db: Db | Tx, text: string, values: string[]) => PromiseLike<Rows>
  /** For `once`: commit if `run` succeeds, and otherwise roll back and reject. */
  transaction?: ((run: Run<Tx>) => PromiseLike<unknown>) | undefined
}

/** A library's client or transaction, for `publish`, `publishMany`, `cancel` and `once`. */
export interface Adapter<Tx> {
  query(text: string, values: string[]): Promise<{ rows: object[] }>
  /** Used by `once`. */
  readonly adapted: {
    pool: object
    poolSize: number | undefined
    transaction: ((run: (tx: Tx, db: Adapter<Tx>) => Promise<void>) => PromiseLike<unknown>) | undefined
  }
}

/** Adapt the client or transaction of any library. */
export function adapt<Db extends object, Tx extends object = Db>(db: Db, library: Library<Db, Tx>): Adapter<Tx> {
  const { query, transaction, pool = db, poolSize = (library.pool as { options?: { max?: number } } | undefined)?.options?.max } = library
  const wrap = (target: Db | Tx): Adapter<Tx> => ({
    async query(text, values) {
      const result = await query(target, text, values)
      return { rows: [...('rows' in result ? result.rows : result)] }
    },
    adapted: { pool, poolSize, transaction: transaction && ((run) => transaction((tx) => run(tx, wrap(tx)))) },
  })
  return wrap(db)
}

/** Call a library's `sql` template tag, which binds the values as parameters. */
function callTag<Query>(sql: Tag<Query>, text: string, values: string[]): Query {
  const strings = text.split(/\$\d+(?=::text)/)
  return sql(Object.assign(strings, { raw: strings }), ...values)
}

type Tag<Query> = (strings: TemplateStringsArray, ...values: string[]) => Query

// Prisma's defaults would fail a job that runs for 5 seconds, or waits 2 seconds for a connection.
const PRISMA_LIMITS = { timeout: 24 * 86_400_000, maxWait: 60_000 } // Node's timers end at 24.8 days.

const PRISMA_8 = "fromPrisma8(db), the manual's recipe"

interface Prisma<Tx = never> {
  $queryRawUnsafe(text: string, ...values: string[]): PromiseLike<unknown>
  $transaction?(run: (tx: Tx) => Promise<unknown>, limits?: { timeout?: number; maxWait?: number }): PromiseLike<unknown>
}

/** Adapt a Prisma client or interactive transaction. `once` needs `poolSize`. */
export function fromPrisma<Tx extends Pick<Prisma, '$queryRawUnsafe'>>(prisma: Prisma<Tx>, options: AdapterOptions = {}): Adapter<Tx> {
  if (neededAdapter(prisma) === PRISMA_8) throw new TypeError(`For Prisma 8, use ${PRISMA_8}. See docs/reference/node.md#prisma-8`)
  const transaction = '$connect' in prisma ? prisma.$transaction?.bind(prisma) : undefined // A transaction has no $connect.
  return adapt<Prisma<Tx>, Tx>(prisma, {
    query: (db, text, values) => db.$queryRawUnsafe(text, ...values) as PromiseLike<Rows>,
    transaction: transaction && ((run) => transaction((tx) => run(guardPrisma(tx)), PRISMA_LIMITS)),
    ...options,
  })
}

// Prisma runs tx.$transaction([...]) on another connection, where it commits by itself or waits for the job's locks.
// The callback form is a savepoint, so the array's queries run in order inside one.
function guardPrisma<Tx extends Prisma<Tx>>(tx: Tx): Tx {
  function $transaction(work: ((nested: Tx) => unknown) | unknown[], limits?: object): unknown {
    return tx.$transaction?.(async (nested) => {
      if (typeof work === 'function') return await work(guardPrisma(nested))
      const results = []
      for (const query of work) results.push(await query)
      return results
    }, limits)
  }
  return new Proxy(tx, { get: (target, name): unknown => (name === '$transaction' && name in target ? $transaction : Reflect.get(target, name)) })
}

interface DrizzleQueries<Query> {
  execute(query: Query): PromiseLike<unknown>
  _?: { session?: unknown }
}

interface Drizzle<Query, Tx> extends DrizzleQueries<Query> {
  transaction(run: Run<Tx>): PromiseLike<unknown>
  $client?: object
}

/** Adapt a Drizzle database or transaction. `sql` is the export of `drizzle-orm`. */
export function fromDrizzle<Query, Tx extends DrizzleQueries<Query>>(
  drizzle: Drizzle<Query, Tx>,
  sql: Tag<Query>,
  options: AdapterOptions = {},
): Adapter<Tx> {
  const { client } = Object(drizzle._?.session) as { client?: unknown }
  const isOneConnection = 'rollback' in drizzle || 'escapeLiteral' in (Object(client) as object) // a transaction, or a pg client
  return adapt<Drizzle<Query, Tx>, Tx>(drizzle, {
    query: (db, text, values) => db.execute(callTag(sql, text, values)) as PromiseLike<Rows>,
    transaction: isOneConnection ? undefined : (run) => drizzle.transaction((tx) => guardOrmClient(tx._?.session, 'client', () => run(tx))),
    pool: options.pool ?? drizzle.$client,
    poolSize: options.poolSize,
  })
}

interface KyselyQueries {
  withoutPlugins(): object
}

interface Kysely<Tx> extends KyselyQueries {
  transaction(): { execute(run: Run<Tx>): PromiseLike<unknown> }
}

/** Adapt a Kysely instance or transaction. `sql` is the export of `kysely`. `once` needs `pool`. */
export function fromKysely<Tx extends KyselyQueries>(
  kysely: Kysely<Tx>,
  sql: Tag<{ execute(db: object): PromiseLike<unknown> }>,
  options: AdapterOptions = {},
): Adapter<Tx> {
  return adapt<Kysely<Tx>, Tx>(kysely, {
    // A plugin could parse or rename the result.
    query: (db, text, values) => callTag(sql, text, values).execute(db.withoutPlugins()) as PromiseLike<Rows>,
    transaction: (run) => kysely.transaction().execute(run),
    ...options,
  })
}

interface TypeOrmQueries {
  query(text: string, values: string[]): PromiseLike<unknown>
  queryRunner?: unknown
}

// TypeScript infers `Tx` only if this interface lists the same overloads as TypeORM.
interface TypeOrm<Tx> extends TypeOrmQueries {
  transaction?: {
    (run: Run<Tx>): PromiseLike<unknown>
    (isolation: never, run: Run<Tx>): PromiseLike<unknown>
  }
  options?: object
}

/** Adapt a TypeORM data source, entity manager or query runner. `once` needs the data source. */
export function fromTypeOrm<Tx extends TypeOrmQueries>(source: TypeOrm<Tx>, options: AdapterOptions = {}): Adapter<Tx> {
  const settings: { poolSize?: number; extra?: { max?: number } } | undefined = source.options
  const transaction = source.queryRunner ? undefined : source.transaction?.bind(source) // A query runner is one connection.
  return adapt<TypeOrm<Tx>, Tx>(source, {
    query: (db, text, values) => db.query(text, values) as PromiseLike<Rows>,
    transaction: transaction && ((run) => transaction((tx) => runInTypeOrm(tx, run))),
    pool: options.pool,
    poolSize: options.poolSize ?? (settings && (settings.extra?.max ?? settings.poolSize ?? DEFAULT_POOL_SIZE)),
  })
}

// While a nested transaction is open, TypeORM's commit only releases a savepoint, and the connection is pooled uncommitted.
function runInTypeOrm<Tx extends TypeOrmQueries>(tx: Tx, run: Run<Tx>): Promise<void> {
  return guardOrmClient(tx.queryRunner, 'databaseConnection', async () => {
    await run(tx)
    const { transactionDepth = 1 } = Object(tx.queryRunner) as { transactionDepth?: number }
    if (transactionDepth > 1) throw new Error('the job returned with a nested transaction open. Await its commit or rollback')
  })
}

const ADAPTER_BY_MEMBER = {
  $queryRawUnsafe: 'fromPrisma(db)',
  nativeEnums: PRISMA_8,
  selectDistinctOn: 'fromDrizzle(db, sql)',
  selectFrom: 'fromKysely(db, sql)',
  createQueryBuilder: 'fromTypeOrm(db)',
  hasTable: 'fromTypeOrm(db)', // a query runner
}

/** Return the call that adapts an ORM's object, or undefined for any other object. */
export function neededAdapter(db: unknown): string | undefined {
  return Object.entries(ADAPTER_BY_MEMBER).find(([member]) => member in (Object(db) as object))?.[1]
}
