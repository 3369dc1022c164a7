-- Cancelling or discarding a Celery task can end a chord. Triggers fire in name order, so these precede the erasure.

CREATE TRIGGER delivery_state_celery AFTER UPDATE OF disposition ON {schema}.delivery_state FOR EACH ROW
WHEN (NEW.disposition = 5) EXECUTE FUNCTION {schema}.queue_celery_cancellation();

CREATE TRIGGER dead_letter_celery AFTER UPDATE OF state ON {schema}.dead_letter FOR EACH ROW
WHEN (NEW.state = 'discarded') EXECUTE FUNCTION {schema}.queue_celery_cancellation();
