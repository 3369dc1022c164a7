-- Lets workers find an open batch that has lost its watch or its signal.

CREATE INDEX batch_open ON {schema}.batch (batch) WHERE closed_at IS NULL;

-- "+ 0" makes this the only index that can serve the search.
CREATE INDEX delivery_state_watched ON {schema}.delivery_state ((seq + 0)) WHERE is_watched = 1 AND disposition + 0 <= 1;
