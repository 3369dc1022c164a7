-- Circuit breakers that probe with another type of work: see domain/breaker_evidence.py.

ALTER TABLE {schema}.breaker_window ADD COLUMN evidence text;        -- JSON
ALTER TABLE {schema}.breaker_window ADD COLUMN search_cursor text;   -- JSON: see maintenance/breaker_probes.py
ALTER TABLE {schema}.breaker_window ADD COLUMN searched_seq bigint;  -- search again after a newer delivery ...
ALTER TABLE {schema}.breaker_window ADD COLUMN search_at bigint;     -- ... or at this time

-- While a breaker is open, probe_seq is its chosen probe. From this time, claims no longer wait for that delivery.
ALTER TABLE {schema}.gate ADD COLUMN probe_deadline bigint;
