-- An erasure may remove a tenant from the stored preview of a shared replay.

DROP TRIGGER redrive_frozen ON {schema}.redrive;
CREATE TRIGGER redrive_frozen BEFORE UPDATE ON {schema}.redrive FOR EACH ROW
WHEN (OLD.state <> 'freezing' AND (
  (NEW.digest, NEW.selected, NEW.author, NEW.reason, NEW.selection, NEW.attempts, NEW.canary,
   NEW.halt_percent, NEW.interval_ns, NEW.expires_at, NEW.second_person)
  IS DISTINCT FROM
  (OLD.digest, OLD.selected, OLD.author, OLD.reason, OLD.selection, OLD.attempts, OLD.canary,
   OLD.halt_percent, OLD.interval_ns, OLD.expires_at, OLD.second_person)
  OR (NEW.shown <> OLD.shown AND current_setting('redrive.purging', true) IS DISTINCT FROM 'on')
  OR (OLD.approver IS NOT NULL AND NEW.approver IS DISTINCT FROM OLD.approver)
  OR (OLD.state IN ('rejected', 'done', 'ended', 'expired') AND NEW.state <> OLD.state)))
EXECUTE FUNCTION {schema}.refuse('what was planned does not change');
