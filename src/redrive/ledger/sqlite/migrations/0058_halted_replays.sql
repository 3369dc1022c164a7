-- Lets the health survey find halted replays without reading the others.

CREATE INDEX redrive_halted ON redrive (said_at) WHERE state = 'halted';
