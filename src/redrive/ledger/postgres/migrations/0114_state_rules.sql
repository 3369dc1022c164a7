-- The same rules as before, as functions. The old constraint has checked the existing rows, so they need no scan.
ALTER TABLE {schema}.delivery_state
  DROP CONSTRAINT delivery_state_sound,
  ADD CONSTRAINT delivery_state_sound CHECK ({schema}.is_sound_state(
    disposition, attempt, max_attempts, leased_by, leased_until, started_at, fence, generation, lane, priority,
    ambiguous, cancel_requested)) NOT VALID;

DROP TRIGGER delivery_state_legal ON {schema}.delivery_state;
CREATE TRIGGER delivery_state_legal AFTER UPDATE ON {schema}.delivery_state FOR EACH ROW
WHEN ((NEW.seq, NEW.route, NEW.flow, NEW.share, NEW.priority) <> (OLD.seq, OLD.route, OLD.flow, OLD.share, OLD.priority)
  OR {schema}.is_legal_change(
    OLD.disposition, NEW.disposition, OLD.generation, NEW.generation,
    OLD.attempt, NEW.attempt, OLD.max_attempts, NEW.max_attempts, OLD.fence, NEW.fence,
    OLD.deadline_at, NEW.deadline_at, OLD.leased_by, NEW.leased_by, OLD.hold, NEW.hold,
    OLD.available_at, OLD.blocked_at, NEW.started_at, NEW.last_category) IS NOT TRUE)
EXECUTE FUNCTION {schema}.refuse('illegal change of a delivery');
