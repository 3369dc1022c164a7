-- Notices of blocked endpoints.

ALTER TABLE managed_endpoint ADD COLUMN notified_blocker INTEGER;  -- the dead letter of its last "blocked" notice
