-- Replays reserve the places of their dead letters in sequences.

-- The pending items up to this dead letter are reserved. Null until a replay first reserves, and 0 if it has nothing reserved.
ALTER TABLE {schema}.redrive ADD COLUMN reserved_to bigint;
CREATE INDEX redrive_reserving ON {schema}.redrive (redrive) WHERE reserved_to > 0;

CREATE TRIGGER redrive_item_reservation AFTER UPDATE OF state ON {schema}.redrive_item
FOR EACH ROW WHEN (NEW.state IN ('skipped', 'to_go')) EXECUTE FUNCTION {schema}.reservation_lapsed();

CREATE TRIGGER dead_letter_reservation AFTER UPDATE OF state ON {schema}.dead_letter
FOR EACH ROW WHEN (NEW.state = 'open') EXECUTE FUNCTION {schema}.reservation_restored();
