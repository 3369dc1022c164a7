-- Named pools, and the options of individual jobs. Older releases keep working. Their workers never claim a job in a
-- named pool and ignore the other options, their ledger retention does not delete these rows, and their
-- `redrive ledger verify` reports the routes of jobs in named pools as wrong.

-- A job without options has no row.
CREATE TABLE job_options (
  seq     INTEGER NOT NULL PRIMARY KEY,
  pool    TEXT,           -- null for the default pool
  options TEXT NOT NULL   -- JSON, see domain/job_options.py
) STRICT;

-- A JSON array of the pools that the worker runs, or [] for all. Null for an older release, which runs the default pool.
ALTER TABLE worker ADD COLUMN pools TEXT;
