-- Counters that only grow, of what workers did.

CREATE TABLE {schema}.work_counter (
  counter     text     NOT NULL,     -- what is counted
  handler     text     NOT NULL,
  destination text     NOT NULL,
  detail      text     NOT NULL,     -- outcome and category, or a bucket of durations
  shard       smallint NOT NULL,     -- workers that report at the same time have rows of their own
  total       bigint   NOT NULL,
  counted_at  bigint   NOT NULL,
  PRIMARY KEY (counter, handler, destination, detail, shard)
) WITH (fillfactor = 50);
