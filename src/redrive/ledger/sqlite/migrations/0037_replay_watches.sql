-- Observations of the queues in which replayed messages wait.

ALTER TABLE foreign_queue ADD COLUMN watch_clocks TEXT;  -- JSON: a WatchClock per broker queue
ALTER TABLE foreign_queue ADD COLUMN stalls TEXT;        -- JSON: a list of QueueStall
ALTER TABLE foreign_queue ADD COLUMN observed_at INTEGER;
