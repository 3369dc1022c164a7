-- Delayed events and payload versions.

ALTER TABLE {schema}.event ADD COLUMN payload_version integer;
ALTER TABLE {schema}.event ADD COLUMN delayed_until bigint;  -- null if the event was due when it was accepted
