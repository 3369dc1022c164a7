-- Counters that only grow, of what workers did.

CREATE TABLE work_counter (
  counter     TEXT    NOT NULL,      -- what is counted
  handler     TEXT    NOT NULL,
  destination TEXT    NOT NULL,
  detail      TEXT    NOT NULL,      -- outcome and category, or a bucket of durations
  shard       INTEGER NOT NULL,      -- workers that report at the same time have rows of their own
  total       INTEGER NOT NULL,
  counted_at  INTEGER NOT NULL,
  PRIMARY KEY (counter, handler, destination, detail, shard)
) STRICT, WITHOUT ROWID;
