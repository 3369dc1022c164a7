-- Notices of blocked endpoints.

ALTER TABLE {schema}.managed_endpoint ADD COLUMN notified_blocker bigint;  -- the dead letter of its last "blocked" notice
