-- Job results and progress.

-- A successful job's return value. A job that returned None has no row.
CREATE TABLE {schema}.job_result (
  seq     bigint NOT NULL PRIMARY KEY,
  value   text,  -- JSON
  omitted text,  -- why the value could not be stored
  CHECK ((value IS NULL) <> (omitted IS NULL))
);

-- The latest progress that a job reported.
CREATE TABLE {schema}.job_progress (
  seq      bigint NOT NULL PRIMARY KEY,
  fence    bigint NOT NULL,
  revision bigint NOT NULL,  -- orders the reports of one attempt
  done     bigint NOT NULL,
  total    bigint,
  message  text   NOT NULL
);
