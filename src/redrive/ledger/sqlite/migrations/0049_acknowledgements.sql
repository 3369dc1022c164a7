-- Alerts on dead letters.

-- Existing dead letters get the time 0, so that an upgrade raises no alert.
ALTER TABLE dead_letter ADD COLUMN acknowledged_at INTEGER;
UPDATE dead_letter SET acknowledged_at = 0 WHERE state = 'open';
CREATE INDEX dead_letter_unacknowledged ON dead_letter (died_at) WHERE state = 'open' AND acknowledged_at IS NULL;

ALTER TABLE alert_group ADD COLUMN tracker TEXT;  -- JSON: see alerts/store.py
