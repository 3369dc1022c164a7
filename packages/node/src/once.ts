import { type Connection, type Pool, queryRow, quoteIdentifier, transaction } from './database.js'
import { type Job, senderChecks } from './job.js'
import { AlreadyRunningError, PermanentError } from './outcome.js'
import { withinShare } from './pool-share.js'

const DUPLICATE_DELAY_MS = 30_000

// The lock and the setting end with the transaction, so both are safe behind a transaction pooler.
const LOCK = `SELECT set_config('redrive.job_id', $1::text, true)
  WHERE pg_try_advisory_xact_lock(hashtextextended($1::text, 0))`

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
export function once<Data, Db extends Connection>(
  pool: Pool<Db>,
  run: (job: Job<Data>, db: Db) => unknown,
  options: OnceOptions = {},
): (job: Job<Data>) => Promise<void> {
  const table = (options.table ?? 'redrive_handled').split('.').map(quoteIdentifier).join('.')
  const find = `SELECT id FROM ${table} WHERE id = $1::text`
  const record = `INSERT INTO ${table} (id) SELECT $1::text
    WHERE current_setting('redrive.job_id', true) = $1::text RETURNING id`
  const running = new Set<string>() // Refuses a duplicate even if the pool has no free connection.

  async function runAndRecord(job: Job<Data>, db: Db): Promise<void> {
    const { id } = job
    if (!(await queryRow(db, LOCK, [id]))) throw new AlreadyRunningError(DUPLICATE_DELAY_MS)
    if (await queryRow(db, find, [id])) return
    const result = await run(job, db)
    if (Array.isArray(result)) await awaitAll(result)
    // Record the ID last. If the job caught an SQL error, this fails, whereas COMMIT would silently roll back.
    if (!(await queryRow(db, record, [id]))) {
      throw new PermanentError(
        `${job.type} ended the transaction that once() began, so its changes may have committed. ` +
          'Replace its COMMIT or ROLLBACK with a savepoint',
      )
    }
  }

  return async (job) => {
    const { id } = job
    if (running.has(id)) throw new AlreadyRunningError(DUPLICATE_DELAY_MS)
    running.add(id)
    try {
      const hasSenderLeft = senderChecks.get(job) ?? (() => false)
      await withinShare(pool, job.type, hasSenderLeft, () => transaction(pool, (db) => runAndRecord(job, db)))
    } finally {
      running.delete(id)
    }
  }
}

/** Await queries, which starts those of postgres.js. Even if one fails, none may outlive the transaction. */
async function awaitAll(queries: unknown[]): Promise<void> {
  for (const result of await Promise.allSettled(queries.flat(Infinity))) {
    if (result.status === 'rejected') throw result.reason
  }
}
