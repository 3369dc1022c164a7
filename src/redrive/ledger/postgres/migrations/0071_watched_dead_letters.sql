-- A watched dead letter signals its batch when it is discarded or has a late success.

CREATE TRIGGER dead_letter_batch_signal AFTER UPDATE OF state ON {schema}.dead_letter
FOR EACH ROW WHEN (NEW.state = 'discarded') EXECUTE FUNCTION {schema}.signal_batches();

CREATE TRIGGER transition_batch_signal AFTER INSERT ON {schema}.transition
FOR EACH ROW WHEN (NEW.kind IN ('evidence_delivered', 'evidence_no_op')) EXECUTE FUNCTION {schema}.signal_batches();
