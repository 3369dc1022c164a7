-- A watched member signals its batch when it finishes or is replayed.

-- 1 if a batch has armed a watch on this delivery. A dead delivery cannot be updated, so it always signals.
ALTER TABLE {schema}.delivery_state ADD COLUMN is_watched smallint;

CREATE TRIGGER delivery_state_batch_signal AFTER UPDATE OF disposition ON {schema}.delivery_state
FOR EACH ROW WHEN ((NEW.is_watched IS NOT NULL AND NEW.disposition > 1) OR OLD.disposition = 4)
EXECUTE FUNCTION {schema}.signal_batches();
