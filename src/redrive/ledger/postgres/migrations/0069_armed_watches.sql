-- Workers poll only the batches whose watch is not armed.

-- A delivery that will signal its next change. The watch is armed while this equals seq.
ALTER TABLE {schema}.batch_watch ADD COLUMN armed_seq bigint;
CREATE INDEX batch_watch_armed ON {schema}.batch_watch (armed_seq) WHERE armed_seq IS NOT NULL;
CREATE INDEX batch_watch_unarmed ON {schema}.batch_watch (seq) WHERE coalesce(armed_seq, -1) <> seq;
