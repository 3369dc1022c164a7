-- Circuit breakers that probe with another type of work: see domain/breaker_evidence.py.

ALTER TABLE breaker_window ADD COLUMN evidence TEXT;         -- JSON
ALTER TABLE breaker_window ADD COLUMN search_cursor TEXT;    -- JSON: see maintenance/breaker_probes.py
ALTER TABLE breaker_window ADD COLUMN searched_seq INTEGER;  -- search again after a newer delivery ...
ALTER TABLE breaker_window ADD COLUMN search_at INTEGER;     -- ... or at this time

-- While a breaker is open, probe_seq is its chosen probe. From this time, claims no longer wait for that delivery.
ALTER TABLE gate ADD COLUMN probe_deadline INTEGER;
