-- Named pools, and the options of individual jobs. Older releases keep working. Their workers never claim a job in a
-- named pool and ignore the other options, their ledger retention does not delete these rows, and their
-- `redrive ledger verify` reports the routes of jobs in named pools as wrong.

-- A job without options has no row.
CREATE TABLE {schema}.job_options (
  seq     bigint NOT NULL PRIMARY KEY,
  pool    text,           -- null for the default pool
  options text NOT NULL   -- JSON, see domain/job_options.py
);

-- A JSON array of the pools that the worker runs, or [] for all. Null for an older release, which runs the default pool.
ALTER TABLE {schema}.worker ADD COLUMN pools text;
