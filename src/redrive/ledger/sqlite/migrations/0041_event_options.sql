-- Delayed events and payload versions.

ALTER TABLE event ADD COLUMN payload_version INTEGER;
ALTER TABLE event ADD COLUMN delayed_until INTEGER;  -- null if the event was due when it was accepted
