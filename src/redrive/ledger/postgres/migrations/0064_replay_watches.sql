-- Observations of the queues in which replayed messages wait.

ALTER TABLE {schema}.foreign_queue ADD COLUMN watch_clocks text;  -- JSON: a WatchClock per broker queue
ALTER TABLE {schema}.foreign_queue ADD COLUMN stalls text;        -- JSON: a list of QueueStall
ALTER TABLE {schema}.foreign_queue ADD COLUMN observed_at bigint;
