-- Wake parked flows when their limit is relaxed, or no longer applies to them.

CREATE TRIGGER gate_relaxed
AFTER UPDATE OF paused_until, blocked_until, breaker, breaker_until, interval_ns, burst, concurrency ON {schema}.gate
FOR EACH ROW
WHEN (NEW.paused_until < OLD.paused_until OR NEW.blocked_until < OLD.blocked_until OR NEW.breaker < OLD.breaker
  OR NEW.breaker_until < OLD.breaker_until
  OR (NEW.interval_ns, NEW.burst, NEW.concurrency) IS DISTINCT FROM (OLD.interval_ns, OLD.burst, OLD.concurrency))
EXECUTE FUNCTION {schema}.wake_for_scope();
CREATE TRIGGER gate_deleted AFTER DELETE ON {schema}.gate FOR EACH ROW EXECUTE FUNCTION {schema}.wake_for_scope();

CREATE TRIGGER destination_credential_changed AFTER UPDATE OF credential OR DELETE ON {schema}.destination
FOR EACH ROW WHEN (OLD.credential IS NOT NULL) EXECUTE FUNCTION {schema}.wake_for_scope();
