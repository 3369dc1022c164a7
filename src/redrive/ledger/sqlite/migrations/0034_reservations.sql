-- Replays reserve the places of their dead letters in sequences.

-- The pending items up to this dead letter are reserved. Null until a replay first reserves, and 0 if it has nothing reserved.
ALTER TABLE redrive ADD COLUMN reserved_to INTEGER;
CREATE INDEX redrive_reserving ON redrive (redrive) WHERE reserved_to > 0;

-- See reservation_lapsed() and reservation_restored() in the PostgreSQL functions.
CREATE TRIGGER redrive_item_reservation AFTER UPDATE OF state ON redrive_item
WHEN NEW.state IN ('skipped', 'to_go')
  AND (SELECT s.disposition = 4 AND s.blocked_us IS NOT NULL FROM delivery_state s WHERE s.seq = NEW.seq)
  AND (SELECT max(m.blocks_when_dead) FROM order_member m WHERE m.seq = NEW.seq) = 0
  AND (SELECT count(*) FROM redrive_item i
       WHERE i.seq = NEW.seq AND i.state || '' = 'to_go'
         AND i.dead_letter <= (SELECT r.reserved_to FROM redrive r WHERE r.redrive = i.redrive)
         AND (SELECT x.state FROM dead_letter x WHERE x.dead_letter = i.dead_letter) = 'open') = 0
BEGIN
  INSERT INTO order_wakeup (key_id) SELECT key_id FROM order_queue WHERE seq = NEW.seq;
  DELETE FROM order_queue WHERE seq = NEW.seq;
END;

CREATE TRIGGER dead_letter_reservation AFTER UPDATE OF state ON dead_letter
WHEN NEW.state = 'open'
  AND (SELECT count(*) FROM redrive_item i
       WHERE i.seq = NEW.seq AND i.dead_letter + 0 = NEW.dead_letter AND i.state || '' = 'under_way'
         AND (SELECT r.state = 'halted' AND i.dead_letter <= r.reserved_to FROM redrive r WHERE r.redrive = i.redrive)) > 0
BEGIN
  INSERT INTO order_queue (seq, key_id, place)
  SELECT m.seq, m.key_id, m.place FROM order_member m WHERE m.seq = NEW.seq AND m.key_id & 1 = 1
  ON CONFLICT DO NOTHING;
END;
