-- As before, except that a job can expire without ever being leased.
DROP TRIGGER delivery_state_legal ON {schema}.delivery_state;
CREATE TRIGGER delivery_state_legal AFTER UPDATE ON {schema}.delivery_state FOR EACH ROW
WHEN ((OLD.disposition > 1 AND NOT (OLD.disposition = 4 AND NEW.disposition = 0))
  OR NEW.seq <> OLD.seq OR NEW.route <> OLD.route OR NEW.flow <> OLD.flow OR NEW.priority <> OLD.priority
  OR NEW.share <> OLD.share
  OR (OLD.disposition = 0 AND NEW.disposition IN (2, 3) AND OLD.fence = 0
      AND NOT (NEW.disposition = 3 AND NEW.last_category IS NOT DISTINCT FROM 'expired'))
  OR NEW.fence <> OLD.fence + (OLD.disposition = 0 AND NEW.disposition = 1)::int
  OR NEW.generation <> OLD.generation + (OLD.disposition = 4)::int
  OR (OLD.disposition <> 4 AND NEW.attempt <> OLD.attempt + (OLD.disposition = 0 AND NEW.disposition = 1)::int
      AND NOT (OLD.disposition = 1 AND NEW.disposition IN (0, 4, 5) AND NEW.attempt = OLD.attempt - 1))
  OR (OLD.disposition = 4 AND NEW.attempt <> 0)
  OR (OLD.disposition <> 4 AND NEW.max_attempts <> OLD.max_attempts)
  OR (OLD.disposition <> 4 AND NEW.deadline_at <> OLD.deadline_at
      AND NOT (OLD.disposition = 0 AND NEW.disposition = 0
               AND (NEW.deadline_at > OLD.deadline_at OR OLD.blocked_at IS NOT NULL)))
  OR (OLD.disposition = 1 AND NEW.disposition = 1 AND NEW.leased_by <> OLD.leased_by)
  OR (OLD.disposition = 0 AND NEW.disposition = 1 AND (OLD.hold <> 0 OR NEW.hold <> 0
      OR NEW.started_at < OLD.available_at OR NEW.started_at >= OLD.deadline_at)))
EXECUTE FUNCTION {schema}.refuse('illegal change of a delivery');
