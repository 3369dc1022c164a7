-- Stacks of failed attempts, and statistics by handler.

CREATE TABLE {schema}.error_stack (
  stack   bigint NOT NULL PRIMARY KEY,  -- digest of frames
  seq     bigint NOT NULL,              -- one delivery that refers to it, for retention
  used_at bigint NOT NULL,              -- when an attempt last referred to it, to within an hour
  frames  text   NOT NULL               -- JSON, see domain/stack.py
);

-- A handler's attempts in one minute or hour.
CREATE TABLE {schema}.handler_period (
  minutes    integer  NOT NULL,  -- length of the period
  start_at   bigint   NOT NULL,
  handler    text     NOT NULL,
  shard      smallint NOT NULL,  -- spreads concurrent workers over several rows
  succeeded  bigint   NOT NULL,
  failed     bigint   NOT NULL,
  timed      bigint   NOT NULL,  -- attempts with a known duration
  duration   bigint   NOT NULL,  -- their total, in microseconds
  histogram  jsonb    NOT NULL,  -- attempts by duration bucket
  categories jsonb    NOT NULL,  -- failed attempts by category
  PRIMARY KEY (minutes, start_at, handler, shard)
) WITH (fillfactor = 70);

-- The digest of the attempt's stack in error_stack. Adding a nullable column does not rewrite the table.
ALTER TABLE {schema}.attempt ADD COLUMN stack bigint;
