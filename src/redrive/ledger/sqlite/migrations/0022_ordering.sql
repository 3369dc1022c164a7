-- Locks and sequences.
--
-- A blocked delivery has hold 3, unless it has another hold, and 30000000000000000 is added to its deadline.

-- Total microseconds for which the delivery has been blocked. Null unless it has a lock or a sequence.
ALTER TABLE delivery_state ADD COLUMN blocked_us INTEGER;
ALTER TABLE delivery_state ADD COLUMN blocked_at INTEGER;

-- Immutable: a delivery's lock, its sequence, or a row for each.
CREATE TABLE order_member (
  seq              INTEGER NOT NULL,
  key_id           INTEGER NOT NULL,  -- even for a lock, odd for a sequence
  place            INTEGER NOT NULL,  -- position in the sequence
  blocks_when_dead INTEGER NOT NULL,
  name             TEXT    NOT NULL,
  PRIMARY KEY (seq, key_id)
) STRICT, WITHOUT ROWID;
CREATE INDEX order_member_by_key ON order_member (key_id, seq);

-- The deliveries that have or await a key's turn. One with both keys joins its lock's queue when it leads its sequence.
CREATE TABLE order_queue (
  seq    INTEGER NOT NULL,
  key_id INTEGER NOT NULL,
  place  INTEGER NOT NULL,  -- position in the sequence or, for a lock, due time
  PRIMARY KEY (seq, key_id)
) STRICT, WITHOUT ROWID;
CREATE INDEX order_queue_by_key ON order_queue (key_id, place, seq);

-- The only delivery of each key that may be claimed. Producers never write this table.
CREATE TABLE order_turn (
  key_id    INTEGER NOT NULL PRIMARY KEY,
  seq       INTEGER NOT NULL,
  review_at INTEGER  -- when a lock is offered to another job if this one has not started
) STRICT;
CREATE INDEX order_turn_review ON order_turn (review_at) WHERE review_at IS NOT NULL;

-- Keys whose turn may have to change. Writers only append, so they never wait for each other.
CREATE TABLE order_wakeup (
  wakeup INTEGER NOT NULL PRIMARY KEY,
  key_id INTEGER NOT NULL
) STRICT;

-- As before, except that unblocking a delivery restores its deadline.
DROP TRIGGER delivery_state_legal;
CREATE TRIGGER delivery_state_legal BEFORE UPDATE ON delivery_state
WHEN (OLD.disposition > 1 AND NOT (OLD.disposition = 4 AND NEW.disposition = 0))
  OR NEW.share <> OLD.share
  OR NEW.fence <> OLD.fence + (OLD.disposition = 0 AND NEW.disposition = 1)
  OR NEW.generation <> OLD.generation + (OLD.disposition = 4)
  OR (OLD.disposition <> 4 AND NEW.attempt <> OLD.attempt + (OLD.disposition = 0 AND NEW.disposition = 1)
      AND NOT (OLD.disposition = 1 AND NEW.disposition IN (0, 4, 5) AND NEW.attempt = OLD.attempt - 1))
  OR (OLD.disposition = 4 AND NEW.attempt <> 0)
  OR (OLD.disposition <> 4 AND NEW.max_attempts <> OLD.max_attempts)
  OR (OLD.disposition <> 4 AND NEW.deadline_at <> OLD.deadline_at
      AND NOT (OLD.disposition = 0 AND NEW.disposition = 0
               AND (NEW.deadline_at > OLD.deadline_at OR OLD.blocked_at IS NOT NULL)))
  OR (OLD.disposition = 1 AND NEW.disposition = 1 AND NEW.leased_by <> OLD.leased_by)
  OR (OLD.disposition = 0 AND NEW.disposition = 1 AND (OLD.hold <> 0 OR NEW.hold <> 0
      OR NEW.started_at < OLD.available_at OR NEW.started_at >= OLD.deadline_at))
BEGIN
  SELECT RAISE(ABORT, 'redrive: illegal change of a delivery');
END;

-- See order_changed() in the PostgreSQL functions.
-- Blocking and unblocking change blocked_at, and so do not fire the trigger.
CREATE TRIGGER delivery_state_ordered AFTER UPDATE OF disposition, hold, available_at ON delivery_state
WHEN NEW.blocked_us IS NOT NULL AND NEW.disposition <> 1 AND NEW.blocked_at IS OLD.blocked_at
BEGIN
  INSERT INTO order_queue (seq, key_id, place)
  SELECT seq, key_id, place FROM order_member WHERE OLD.disposition = 4 AND seq = NEW.seq
  ORDER BY key_id & 1 DESC LIMIT 1
  ON CONFLICT DO NOTHING;
  INSERT INTO order_wakeup (key_id) SELECT key_id FROM order_queue WHERE seq = NEW.seq;
  DELETE FROM order_queue
  WHERE NEW.disposition > 1 AND seq = NEW.seq
    AND NOT (NEW.disposition = 4 AND EXISTS (
      SELECT 1 FROM order_member m WHERE m.seq = NEW.seq AND m.key_id = order_queue.key_id AND m.blocks_when_dead = 1));
  UPDATE order_queue SET place = NEW.available_at WHERE NEW.disposition = 0 AND seq = NEW.seq AND key_id & 1 = 0;
  UPDATE delivery_state
  SET hold = CASE WHEN hold = 0 THEN 3 ELSE hold END, deadline_at = deadline_at % 30000000000000000 + 30000000000000000,
      blocked_at = CASE WHEN deadline_at >= 30000000000000000 THEN blocked_at ELSE (SELECT now FROM clock) END
  WHERE NEW.disposition = 0 AND (OLD.disposition <> 0 OR (NEW.hold = 0 AND OLD.hold <> 0)) AND seq = NEW.seq;
END;

CREATE TRIGGER dead_letter_ordered AFTER UPDATE OF state ON dead_letter WHEN NEW.state = 'discarded'
BEGIN
  INSERT INTO order_wakeup (key_id) SELECT key_id FROM order_queue WHERE seq = OLD.seq;
  DELETE FROM order_queue WHERE seq = OLD.seq;
END;

CREATE TRIGGER delivery_state_order_deleted AFTER DELETE ON delivery_state WHEN OLD.blocked_us IS NOT NULL
BEGIN
  INSERT INTO order_wakeup (key_id) SELECT key_id FROM order_queue WHERE seq = OLD.seq;
  DELETE FROM order_queue WHERE seq = OLD.seq;
  DELETE FROM order_member WHERE seq = OLD.seq;
END;
