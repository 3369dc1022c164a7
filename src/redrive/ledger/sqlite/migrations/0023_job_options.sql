-- Named pools, and the options of individual jobs.

-- A job without options has no row.
CREATE TABLE job_options (
  seq     INTEGER NOT NULL PRIMARY KEY,
  pool    TEXT,           -- null for the default pool
  options TEXT NOT NULL   -- JSON, see domain/job_options.py
) STRICT;

-- A JSON array of the pools that the worker runs, or [] for all.
ALTER TABLE worker ADD COLUMN pools TEXT;
