-- Schedules that are created at run time.

CREATE TABLE tenant_schedule (
  tenant     TEXT    NOT NULL,
  name       TEXT    NOT NULL,
  handler    TEXT    NOT NULL,
  timing     TEXT    NOT NULL,  -- as in job_schedule
  payload    TEXT    NOT NULL,  -- a JSON object
  catch_up   TEXT    NOT NULL,
  window_us  INTEGER NOT NULL,
  overlap    TEXT    NOT NULL,
  jitter_us  INTEGER NOT NULL,
  revision   INTEGER NOT NULL,  -- random, and replaced by every change except a worker's claim
  decided_at INTEGER NOT NULL,  -- due times up to here are processed
  next_at    INTEGER NOT NULL,  -- the first unprocessed due time
  check_at   INTEGER,           -- when a worker may next claim the schedule; null while it is paused
  run_seq    INTEGER,           -- the delivery of the latest run
  error      TEXT,              -- why the run for next_at could not be enqueued
  paused_at  INTEGER,
  paused_by  TEXT,
  paused_why TEXT,
  PRIMARY KEY (tenant, name),
  CHECK ((paused_at IS NULL) = (check_at IS NOT NULL))
) STRICT;
CREATE INDEX tenant_schedule_due ON tenant_schedule (handler, check_at);

CREATE TABLE tenant_occurrence (
  tenant     TEXT    NOT NULL,
  schedule   TEXT    NOT NULL,
  due_at     INTEGER NOT NULL,
  decision   TEXT    NOT NULL,  -- as in job_occurrence
  decided_at INTEGER NOT NULL,
  seq        INTEGER,           -- its delivery
  PRIMARY KEY (tenant, schedule, due_at)
) STRICT, WITHOUT ROWID;
CREATE INDEX tenant_occurrence_decided ON tenant_occurrence (decided_at);
