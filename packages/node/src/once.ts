import { neededAdapter } from './adapters.js'
import { type Connection, type Pool, queryRow, quoteIdentifier, transactionsOf } from './database.js'
import { type Job, senderChecks } from './job.js'
import { AlreadyRunningError, PermanentError } from './outcome.js'
import { withinShare } from './pool-share.js'

// The lock and the setting end with the transaction, so both are safe behind a transaction pooler.
const LOCK = `SELECT set_config('redrive.job_id', $1::text, true)
  WHERE pg_try_advisory_xact_lock(hashtextextended($2::text, 0))`

export interface OnceOptions {
  /** The table of finished jobs' IDs, as `table` or `schema.table` (default `redrive_handled`). */
  table?: string | undefined
}

/**
 * Run a job in a transaction that also stores its ID, so that its changes through `db` commit once.
 *
 * `run` may return a query or an array of queries. Jobs hold at most half of the pool's connections.
 *
 * Create the table in a migration:
 * `CREATE TABLE redrive_handled (id text PRIMARY KEY, handled_at timestamptz NOT NULL DEFAULT now())`
 */
export function once<Data, Db extends object>(
  pool: Pool<Db>,
  run: (job: Job<Data>, db: Db) => unknown,
  options: OnceOptions = {},
): (job: Job<Data>) => Promise<void> {
  // Fail at startup for an ORM. A driver's pool may be a placeholder until the first job.
  if ('adapted' in Object(pool) || neededAdapter(pool)) transactionsOf(pool)
  const table = (options.table ?? 'redrive_handled').split('.').map(quoteIdentifier).join('.')
  const find = `SELECT id FROM ${table} WHERE id = $1::text`
  const record = `INSERT INTO ${table} (id) SELECT $1::text
    WHERE current_setting('redrive.job_id', true) = $2::text RETURNING id`

  async function runAndRecord(job: Job<Data>, tx: Db, db: Connection): Promise<void> {
    const { id } = job
    if (!(await queryRow(db, LOCK, [id, id]))) throw new AlreadyRunningError()
    if (await queryRow(db, find, [id])) return
    await awaitAll([await run(job, tx)])
    // Record the ID last. If the job caught an SQL error, this fails, whereas COMMIT would silently roll back.
    if (!(await queryRow(db, record, [id, id]))) {
      throw new PermanentError(
        `${job.type} ended the transaction that once() began, so its changes may have committed. ` +
          'Replace its COMMIT or ROLLBACK with a savepoint',
      )
    }
  }

  return async (job) => {
    const { transaction, ...sizedPool } = transactionsOf(pool)
    const hasSenderLeft = senderChecks.get(job) ?? (() => false)
    await withinShare(sizedPool, job.type, hasSenderLeft, async () => {
      await transaction((tx, db) => runAndRecord(job, tx, db))
    })
  }
}

/** Await queries, which starts those of postgres.js, Prisma and Drizzle. Even if one fails, none may outlive the transaction. */
async function awaitAll(queries: unknown[]): Promise<void> {
  for (const result of await Promise.allSettled(queries.flat(Infinity))) {
    if (result.status === 'rejected') throw result.reason
    if (isQueryBuilder(result.value)) throw new TypeError('the job returned a query that has not run. Call its execute()')
  }
}

/** Recognize the queries of Kysely and TypeORM, which do not run when they are awaited. */
function isQueryBuilder(value: unknown): boolean {
  const members = Object(value) as Record<string, unknown>
  return typeof members.execute === 'function' && ('compile' in members || 'getQuery' in members)
}
