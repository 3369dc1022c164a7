-- Turns at a full concurrency limit: see sqlite/waiters.py.

ALTER TABLE gate ADD COLUMN waiters TEXT;   -- JSON, or null if no route waits for a permit
