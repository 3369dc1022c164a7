-- An erasure may clear an attempt's excerpt and message.

DROP TRIGGER attempt_no_update ON {schema}.attempt;
CREATE TRIGGER attempt_no_update BEFORE UPDATE ON {schema}.attempt FOR EACH ROW
WHEN (current_setting('redrive.purging', true) IS DISTINCT FROM 'on' OR NEW.excerpt IS NOT NULL
  OR (NEW.message IS NOT NULL AND NEW.message IS DISTINCT FROM OLD.message)
  OR to_jsonb(NEW) - 'excerpt' - 'message' <> to_jsonb(OLD) - 'excerpt' - 'message')
EXECUTE FUNCTION {schema}.refuse('attempt is append-only');
