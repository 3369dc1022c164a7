-- Stacks of failed attempts, and statistics by handler.

-- The digest of the attempt's stack in error_stack.
ALTER TABLE attempt ADD COLUMN stack INTEGER;

CREATE TABLE error_stack (
  stack   INTEGER NOT NULL PRIMARY KEY,  -- digest of frames
  seq     INTEGER NOT NULL,              -- one delivery that refers to it, for retention
  used_at INTEGER NOT NULL,              -- when an attempt last referred to it, to within an hour
  frames  TEXT    NOT NULL               -- JSON, see domain/stack.py
) STRICT;

-- A handler's attempts in one minute or hour.
CREATE TABLE handler_period (
  minutes    INTEGER NOT NULL,  -- length of the period
  start_at   INTEGER NOT NULL,
  handler    TEXT    NOT NULL,
  shard      INTEGER NOT NULL,  -- always 0, because SQLite has one writer
  succeeded  INTEGER NOT NULL,
  failed     INTEGER NOT NULL,
  timed      INTEGER NOT NULL,  -- attempts with a known duration
  duration   INTEGER NOT NULL,  -- their total, in microseconds
  histogram  TEXT    NOT NULL,  -- JSON object: attempts by duration bucket
  categories TEXT    NOT NULL,  -- JSON object: failed attempts by category
  PRIMARY KEY (minutes, start_at, handler, shard)
) STRICT, WITHOUT ROWID;
