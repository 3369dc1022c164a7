-- Notices of blocked endpoints. Older releases keep working.
-- endpoint_expired_dead_letters reads the time at which this migration was applied.

ALTER TABLE managed_endpoint ADD COLUMN notified_blocker INTEGER;  -- the dead letter of its last "blocked" notice
