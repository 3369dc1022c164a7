-- Jobs that expire unless they start in time. See ledger/lifecycle/expiry.py.

ALTER TABLE job_options ADD COLUMN expiry_check_at INTEGER;
CREATE INDEX job_options_expiry ON job_options (expiry_check_at) WHERE expiry_check_at IS NOT NULL;
ALTER TABLE handler ADD COLUMN expires_us INTEGER;
ALTER TABLE handler ADD COLUMN expires_since INTEGER;

CREATE TABLE handler_expiry (
  handler  TEXT    NOT NULL PRIMARY KEY,
  total    INTEGER NOT NULL,
  streak   INTEGER NOT NULL,  -- jobs that expired since the handler's last attempt
  first_at INTEGER NOT NULL,
  last_at  INTEGER NOT NULL,
  gap_us   INTEGER NOT NULL   -- the streak's longest time without an expiry
) STRICT, WITHOUT ROWID;

-- As before, except that a batch counts an expired member as cancelled.
DROP TRIGGER delivery_state_batch_outcome;
CREATE TRIGGER delivery_state_batch_outcome AFTER DELETE ON delivery_state
BEGIN
  UPDATE batch_member
  SET disposition = coalesce(disposition, iif(OLD.disposition = 3 AND OLD.last_category = 'expired', 5, OLD.disposition))
  WHERE seq = OLD.seq;
END;
