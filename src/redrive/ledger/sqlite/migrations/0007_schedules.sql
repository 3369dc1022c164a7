-- Schedules, and what became of each of their due times. A ledger may stand beside an application's tables, and many
-- have one that is called schedule.

CREATE TABLE job_schedule (
  name       TEXT    NOT NULL PRIMARY KEY,
  timing     TEXT    NOT NULL,       -- '30 2 * * MON-FRI Europe/Berlin', 'every 15m'
  handler    TEXT    NOT NULL,
  worker     INTEGER NOT NULL,       -- the youngest worker that says so
  decided_at INTEGER NOT NULL,       -- due times up to here have their rows
  next_at    INTEGER NOT NULL,       -- the first that has none
  run_seq    INTEGER,                -- the delivery that it started last
  paused_at  INTEGER,
  paused_by  TEXT,
  paused_why TEXT,
  CHECK ((paused_at IS NULL) = (paused_by IS NULL))
) STRICT, WITHOUT ROWID;

CREATE TABLE job_occurrence (
  schedule   TEXT    NOT NULL,
  due_at     INTEGER NOT NULL,       -- the nominal instant
  decision   TEXT    NOT NULL CHECK (decision IN ('run', 'requested', 'superseded', 'outside_window',
                                                  'overlap_skipped', 'paused', 'edited')),
  decided_at INTEGER NOT NULL,
  seq        INTEGER,                -- its delivery
  actor      TEXT,                   -- who asked for it, if somebody did
  PRIMARY KEY (schedule, due_at),
  CHECK ((decision = 'run') = (seq IS NOT NULL))
) STRICT, WITHOUT ROWID;
CREATE INDEX job_occurrence_requested ON job_occurrence (schedule, due_at) WHERE decision = 'requested';
