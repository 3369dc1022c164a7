-- Job results and progress.

-- A successful job's return value. A job that returned None has no row.
CREATE TABLE job_result (
  seq     INTEGER NOT NULL PRIMARY KEY,
  value   TEXT,  -- JSON
  omitted TEXT,  -- why the value could not be stored
  CHECK ((value IS NULL) <> (omitted IS NULL))
) STRICT;

-- The latest progress that a job reported.
CREATE TABLE job_progress (
  seq      INTEGER NOT NULL PRIMARY KEY,
  fence    INTEGER NOT NULL,
  revision INTEGER NOT NULL,  -- orders the reports of one attempt
  done     INTEGER NOT NULL,
  total    INTEGER,
  message  TEXT    NOT NULL
) STRICT;
