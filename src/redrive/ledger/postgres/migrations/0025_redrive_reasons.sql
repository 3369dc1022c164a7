-- Why deliveries of a redrive failed again or were skipped: who watches it asks every few seconds.

CREATE INDEX redrive_item_reasons ON {schema}.redrive_item (redrive, state, why, at) WHERE state IN ('failed', 'skipped');
