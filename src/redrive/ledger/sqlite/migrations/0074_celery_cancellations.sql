-- Cancelling or discarding a Celery task can end a chord. These triggers copy its payload before that is erased.

CREATE TRIGGER delivery_state_celery BEFORE UPDATE OF disposition ON delivery_state WHEN NEW.disposition = 5
BEGIN UPDATE job_options SET expiry_check_at = 0 WHERE seq = NEW.seq AND options ->> 'on_failure' = 'redrive.celery.on_failure'; END;

CREATE TRIGGER dead_letter_celery BEFORE UPDATE OF state ON dead_letter WHEN NEW.state = 'discarded'
BEGIN UPDATE job_options SET expiry_check_at = 0 WHERE seq = NEW.seq AND options ->> 'on_failure' = 'redrive.celery.on_failure'; END;

CREATE TRIGGER job_options_celery AFTER UPDATE OF expiry_check_at ON job_options WHEN NEW.expiry_check_at = 0
BEGIN
  INSERT OR IGNORE INTO celery_state (id, kind, part, tenant, seq, status, value, updated_at)
  SELECT delivery_id, 'cancelled', '', tenant, seq, content_type, CAST(payload AS TEXT), first_queued_at
  FROM delivery WHERE seq = NEW.seq AND length(payload) > 0;
END;
