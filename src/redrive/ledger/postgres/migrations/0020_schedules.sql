-- Schedules, and what became of each of their due times. A ledger may stand beside an application's tables, and many
-- have one that is called schedule.

CREATE TABLE {schema}.job_schedule (
  name       text    NOT NULL PRIMARY KEY,
  timing     text    NOT NULL,       -- '30 2 * * MON-FRI Europe/Berlin', 'every 15m'
  handler    text    NOT NULL,
  worker     integer NOT NULL,       -- the youngest worker that says so
  decided_at bigint  NOT NULL,       -- due times up to here have their rows
  next_at    bigint  NOT NULL,       -- the first that has none
  run_seq    bigint,                 -- the delivery that it started last
  paused_at  bigint,
  paused_by  text,
  paused_why text,
  CHECK ((paused_at IS NULL) = (paused_by IS NULL))
);

CREATE TABLE {schema}.job_occurrence (
  schedule   text    NOT NULL,
  due_at     bigint  NOT NULL,       -- the nominal instant
  decision   text    NOT NULL CHECK (decision IN ('run', 'requested', 'superseded', 'outside_window',
                                                  'overlap_skipped', 'paused', 'edited')),
  decided_at bigint  NOT NULL,
  seq        bigint,                 -- its delivery
  actor      text,                   -- who asked for it, if somebody did
  PRIMARY KEY (schedule, due_at),
  CHECK ((decision = 'run') = (seq IS NOT NULL))
);
CREATE INDEX job_occurrence_requested ON {schema}.job_occurrence (schedule, due_at) WHERE decision = 'requested';
