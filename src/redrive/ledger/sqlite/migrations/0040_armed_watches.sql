-- A watched member signals its batch when it changes.

-- A delivery that will signal its next change. The watch is armed while this equals seq.
ALTER TABLE batch_watch ADD COLUMN armed_seq INTEGER;
CREATE INDEX batch_watch_armed ON batch_watch (armed_seq) WHERE armed_seq IS NOT NULL;
CREATE INDEX batch_watch_unarmed ON batch_watch (seq) WHERE coalesce(armed_seq, -1) <> seq;

-- 1 if a batch has armed a watch on this delivery. A dead delivery cannot be updated, so it always signals.
ALTER TABLE delivery_state ADD COLUMN is_watched INTEGER;

CREATE TRIGGER delivery_state_batch_signal AFTER UPDATE OF disposition ON delivery_state
WHEN (NEW.is_watched IS NOT NULL AND NEW.disposition > 1) OR OLD.disposition = 4
BEGIN UPDATE batch_watch SET armed_seq = NULL WHERE armed_seq = NEW.seq; END;

CREATE TRIGGER dead_letter_batch_signal AFTER UPDATE OF state ON dead_letter WHEN NEW.state = 'discarded'
BEGIN UPDATE batch_watch SET armed_seq = NULL WHERE armed_seq = NEW.seq; END;

CREATE TRIGGER transition_batch_signal AFTER INSERT ON transition WHEN NEW.kind IN ('evidence_delivered', 'evidence_no_op')
BEGIN UPDATE batch_watch SET armed_seq = NULL WHERE armed_seq = NEW.seq; END;
