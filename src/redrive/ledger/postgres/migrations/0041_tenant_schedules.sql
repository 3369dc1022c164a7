-- Schedules that are created at run time.

CREATE TABLE {schema}.tenant_schedule (
  tenant     text COLLATE "C" NOT NULL,
  name       text COLLATE "C" NOT NULL,
  handler    text COLLATE "C" NOT NULL,
  timing     text   NOT NULL,  -- as in job_schedule
  payload    text   NOT NULL,  -- a JSON object
  catch_up   text   NOT NULL,
  window_us  bigint NOT NULL,
  overlap    text   NOT NULL,
  jitter_us  bigint NOT NULL,
  revision   bigint NOT NULL,  -- random, and replaced by every change except a worker's claim
  decided_at bigint NOT NULL,  -- due times up to here are processed
  next_at    bigint NOT NULL,  -- the first unprocessed due time
  check_at   bigint,           -- when a worker may next claim the schedule; null while it is paused
  run_seq    bigint,           -- the delivery of the latest run
  error      text,             -- why the run for next_at could not be enqueued
  paused_at  bigint,
  paused_by  text,
  paused_why text,
  PRIMARY KEY (tenant, name),
  CHECK ((paused_at IS NULL) = (check_at IS NOT NULL))
);
CREATE INDEX tenant_schedule_due ON {schema}.tenant_schedule (handler, check_at);

CREATE TABLE {schema}.tenant_occurrence (
  tenant     text COLLATE "C" NOT NULL,
  schedule   text COLLATE "C" NOT NULL,
  due_at     bigint NOT NULL,
  decision   text   NOT NULL,  -- as in job_occurrence
  decided_at bigint NOT NULL,
  seq        bigint,           -- its delivery
  PRIMARY KEY (tenant, schedule, due_at)
);
CREATE INDEX tenant_occurrence_decided ON {schema}.tenant_occurrence (decided_at);
