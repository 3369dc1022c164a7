-- An encrypted payload can be erased or encrypted with another key. An erased one is empty, and stays so.
-- A sensitive delivery is erased when it succeeds or is cancelled, or when its dead letter is discarded.

CREATE TABLE pending_erasure (
  erasure   INTEGER NOT NULL PRIMARY KEY,
  due_at    INTEGER NOT NULL,
  seq       INTEGER,  -- a finished job, whose result is to be erased
  event_seq INTEGER   -- or an event, whose deliveries may all have finished
) STRICT;
CREATE INDEX pending_erasure_due ON pending_erasure (due_at);

ALTER TABLE delivery_state ADD COLUMN is_sensitive INTEGER;

DROP TRIGGER delivery_no_update;
CREATE TRIGGER delivery_no_update BEFORE UPDATE OF seq, delivery_id, handler, tenant, scope, destination, key, event_seq,
  content_type, envelope_version, policy_version, max_attempts, deadline_at, first_queued_at, first_due_at, first_hold,
  parent, if_pending ON delivery
BEGIN SELECT RAISE(ABORT, 'redrive: delivery is insert-only'); END;
CREATE TRIGGER delivery_payload_no_update BEFORE UPDATE ON delivery
WHEN OLD.content_type NOT GLOB 'application/vnd.redrive.encrypted*' OR coalesce(length(OLD.payload), 0) = 0
BEGIN SELECT RAISE(ABORT, 'redrive: delivery is insert-only'); END;

DROP TRIGGER event_no_update;
CREATE TRIGGER event_no_update BEFORE UPDATE OF event_seq, event_id, event_key, event_type, tenant, scope, content_type,
  payload_hash, envelope_version, occurred_at, accepted_at, fan_out, destination, payload_version, delayed_until, channels ON event
BEGIN SELECT RAISE(ABORT, 'redrive: event is append-only'); END;
CREATE TRIGGER event_payload_no_update BEFORE UPDATE ON event
WHEN OLD.purged_at IS NOT NULL OR CASE WHEN NEW.purged_at IS NULL
  THEN OLD.content_type NOT GLOB 'application/vnd.redrive.encrypted*' OR length(OLD.payload) = 0
  ELSE length(NEW.payload) > 0 OR NOT EXISTS (SELECT 1 FROM purging) END
BEGIN SELECT RAISE(ABORT, 'redrive: event is append-only'); END;

CREATE TRIGGER event_erasure AFTER INSERT ON event
WHEN NEW.fan_out = 0 AND NEW.content_type GLOB 'application/vnd.redrive.encrypted*'
BEGIN INSERT INTO pending_erasure (due_at, event_seq) VALUES (NEW.accepted_at, NEW.event_seq); END;

CREATE TRIGGER delivery_state_erasure AFTER UPDATE OF disposition ON delivery_state
WHEN NEW.is_sensitive = 1 AND NEW.disposition IN (2, 3, 5)
BEGIN INSERT INTO pending_erasure (due_at, seq) SELECT now + 3600000000, NEW.seq FROM "ledger_time"; END;

CREATE TRIGGER dead_letter_erasure AFTER UPDATE OF state ON dead_letter
WHEN NEW.state = 'discarded' AND (SELECT is_sensitive = 1 AND disposition > 1 FROM delivery_state WHERE seq = NEW.seq)
BEGIN INSERT INTO pending_erasure (due_at, seq) SELECT now + 3600000000, NEW.seq FROM "ledger_time"; END;

-- The part that the two triggers above share.
CREATE TRIGGER pending_erasure_added AFTER INSERT ON pending_erasure WHEN NEW.seq IS NOT NULL
BEGIN
  UPDATE delivery SET payload = x'' WHERE seq = NEW.seq AND length(payload) > 0;
  DELETE FROM job_checkpoint WHERE seq = NEW.seq;
  INSERT INTO pending_erasure (due_at, event_seq)
  SELECT now, event_seq FROM delivery, "ledger_time" WHERE seq = NEW.seq AND event_seq IS NOT NULL;
END;
