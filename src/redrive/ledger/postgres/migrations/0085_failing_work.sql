-- The failure streak of each tenant's jobs of one type. See domain/blame.py.

CREATE TABLE {schema}.failing_work (
  destination text   NOT NULL,  -- empty for jobs without one
  tenant      text   NOT NULL,
  handler     text   NOT NULL,
  first_at    bigint NOT NULL,
  last_at     bigint NOT NULL,
  failures    bigint NOT NULL,
  busy_us     bigint NOT NULL,  -- the total duration of the failures
  slowed_at   bigint,
  last_due_at bigint NOT NULL,  -- the due time of the last postponed job
  queues      text,             -- JSON: the route, share and flow of the queues with postponed jobs
  PRIMARY KEY (destination, tenant, handler)
);
CREATE INDEX failing_work_newest ON {schema}.failing_work (destination, first_at);
CREATE INDEX failing_work_postponed ON {schema}.failing_work (destination) WHERE queues IS NOT NULL;

ALTER TABLE {schema}.breaker_window ADD COLUMN healthy_at bigint;  -- the latest success of work without a streak
ALTER TABLE {schema}.breaker_window ADD COLUMN overloaded_until bigint;  -- until then, a 429 blocks an internal destination
