-- Delayed events and payload versions. Older releases keep working until either is used. See ledger/features.py.

ALTER TABLE event ADD COLUMN payload_version INTEGER;
ALTER TABLE event ADD COLUMN delayed_until INTEGER;  -- null if the event was due when it was accepted

{record versioned_events}
{record delayed_events}
