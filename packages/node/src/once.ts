import { neededAdapter } from './adapters.js'
import { type Connection, type Pool, queryRow, quoteIdentifier, transactionsOf } from './database.js'
import { awaitAll, type Job, ONCE_FUNCTION, runningJobs } from './job.js'
import { AlreadyRunningError, PermanentError } from './outcome.js'
import { STEPS_ADVICE, withinShare } from './pool-share.js'

// The lock and the setting end with the transaction, so both are safe behind a transaction pooler.
// The result identifies the table, whichever pool reaches it.
const LOCK = `SELECT set_config('redrive.job_id', $1::text, true),
    extract(epoch FROM pg_postmaster_start_time()), current_database(), $2::text::regclass::oid
  WHERE pg_try_advisory_xact_lock(hashtextextended($3::text, 0))`
const HAS_ENDED = `SELECT true WHERE current_setting('redrive.job_id', true) IS DISTINCT FROM $1::text`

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
  if ('adapted' in (Object(pool) as object) || neededAdapter(pool)) transactionsOf(pool)
  const table = (options.table ?? 'redrive_handled').split('.').map(quoteIdentifier).join('.')
  const find = `SELECT id FROM ${table} WHERE id = $1::text`
  const record = `INSERT INTO ${table} (id) SELECT $1::text
    WHERE current_setting('redrive.job_id', true) = $2::text RETURNING id`

  async function runAndRecord(job: Job<Data>, tx: Db, db: Connection): Promise<void> {
    const { id } = job
    // A step's ID contains its job's. Any other ID, such as an order's, is meant to deduplicate across jobs.
    const erasedAt = [...runningJobs].find(([jobId]) => id.includes(jobId))?.[1].erasedAt
    const storedId = erasedAt ? `${id}@${erasedAt}` : id
    const lock = await queryRow(db, LOCK, [id, table, id])
    const request = runningJobs.get(id)
    if (!lock) throw request?.heldLocks ? repeatedCallError(job) : new AlreadyRunningError()
    const tableId = JSON.stringify(lock)
    if (!(await queryRow(db, find, [storedId]))) {
      if (request) request.heldLocks += 1
      try {
        await awaitAll([await run(job, tx)])
      } catch (error) {
        throw (await hasEndedTransaction(job, db)) ? endedTransactionError(job, { cause: error }) : error
      } finally {
        if (request) request.heldLocks -= 1
      }
      // Record the ID last. If the job caught an SQL error, this fails, whereas COMMIT would silently roll back.
      if (!(await queryRow(db, record, [storedId, id]))) throw endedTransactionError(job)
    } else if (request?.usedTables.has(tableId)) {
      throw repeatedCallError(job)
    }
    request?.usedTables.add(tableId)
  }

  async function runOnce(job: Job<Data>): Promise<void> {
    const { transaction, ...sizedPool } = transactionsOf(pool)
    const hasSenderLeft = runningJobs.get(job.id)?.hasSenderLeft ?? (() => false)
    await withinShare(sizedPool, job.type, hasSenderLeft, async () => {
      let attempt: Promise<void> | undefined
      await transaction((tx, db) => (attempt = runAndRecord(job, tx, db)))
      // Knex reports success as soon as the job calls commit() or rollback().
      await attempt?.catch((cause: unknown) => Promise.reject(endedTransactionError(job, { cause })))
    })
  }

  return Object.assign(runOnce, { [ONCE_FUNCTION]: true })
}

/** Return whether a failed job ran COMMIT or ROLLBACK. The query fails in an aborted transaction, which commits nothing. */
async function hasEndedTransaction(job: Job, db: Connection): Promise<boolean> {
  await new Promise((resolve) => setImmediate(resolve)) // Let postgres.js 3 report a lost connection first.
  return queryRow(db, HAS_ENDED, [job.id]).then(Boolean, () => false)
}

function repeatedCallError({ type }: Job): PermanentError {
  return new PermanentError(`${type} called once() again with the same ID, so that call cannot run. ${STEPS_ADVICE}`)
}

function endedTransactionError({ type }: Job, options?: ErrorOptions): PermanentError {
  const problem = `${type} ended the transaction that once() began, so its changes may have committed`
  return new PermanentError(`${problem}. Replace its COMMIT or ROLLBACK with a savepoint`, options)
}
