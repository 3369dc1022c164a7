-- The failure streak of each tenant's jobs of one type. See domain/blame.py.

CREATE TABLE failing_work (
  destination TEXT    NOT NULL,  -- empty for jobs without one
  tenant      TEXT    NOT NULL,
  handler     TEXT    NOT NULL,
  first_at    INTEGER NOT NULL,
  last_at     INTEGER NOT NULL,
  failures    INTEGER NOT NULL,
  busy_us     INTEGER NOT NULL,  -- the total duration of the failures
  slowed_at   INTEGER,
  last_due_at INTEGER NOT NULL,  -- the due time of the last postponed job
  queues      TEXT,              -- JSON: the route, share and flow of the queues with postponed jobs
  PRIMARY KEY (destination, tenant, handler)
) STRICT, WITHOUT ROWID;
CREATE INDEX failing_work_newest ON failing_work (destination, first_at);
CREATE INDEX failing_work_postponed ON failing_work (destination) WHERE queues IS NOT NULL;

ALTER TABLE breaker_window ADD COLUMN healthy_at INTEGER;  -- the latest success of work without a streak
ALTER TABLE breaker_window ADD COLUMN overloaded_until INTEGER;  -- until then, a 429 blocks an internal destination
