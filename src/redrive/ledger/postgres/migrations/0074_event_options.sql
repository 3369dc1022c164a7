-- Delayed events and payload versions. Older releases keep working until either is used. See ledger/features.py.

ALTER TABLE {schema}.event ADD COLUMN payload_version integer;
ALTER TABLE {schema}.event ADD COLUMN delayed_until bigint;  -- null if the event was due when it was accepted

{record versioned_events}
{record delayed_events}
