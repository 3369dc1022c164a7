-- Lets the health survey find halted replays without reading the others.

CREATE INDEX redrive_halted ON {schema}.redrive (said_at) WHERE state = 'halted';
