-- A sensitive delivery is erased when it succeeds or is cancelled, or when its dead letter is discarded.

-- 1 if the payload is encrypted, so that other deliveries finish without calling the trigger's function.
ALTER TABLE {schema}.delivery_state ADD COLUMN is_sensitive smallint;

CREATE TRIGGER delivery_state_erasure AFTER UPDATE OF disposition ON {schema}.delivery_state FOR EACH ROW
WHEN (NEW.is_sensitive = 1 AND NEW.disposition IN (2, 3, 5)) EXECUTE FUNCTION {schema}.erase_sensitive();

CREATE TRIGGER dead_letter_erasure AFTER UPDATE OF state ON {schema}.dead_letter FOR EACH ROW
WHEN (NEW.state = 'discarded') EXECUTE FUNCTION {schema}.erase_sensitive();
