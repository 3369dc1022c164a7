-- Alerts on dead letters.

-- Existing dead letters get the time 0, without a rewrite of the table, so that an upgrade raises no alert.
ALTER TABLE {schema}.dead_letter ADD COLUMN acknowledged_at bigint DEFAULT 0;
ALTER TABLE {schema}.dead_letter ALTER COLUMN acknowledged_at DROP DEFAULT;
CREATE INDEX dead_letter_unacknowledged ON {schema}.dead_letter (died_at) WHERE state = 'open' AND acknowledged_at IS NULL;

ALTER TABLE {schema}.alert_group ADD COLUMN tracker text;  -- JSON: see alerts/store.py
