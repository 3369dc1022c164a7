-- Lets workers find an open batch that has lost its watch. Older releases keep working.

CREATE INDEX batch_open ON {schema}.batch (batch) WHERE closed_at IS NULL;
