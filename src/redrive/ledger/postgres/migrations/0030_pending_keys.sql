-- Parent jobs, and keys that deduplicate only while a job is pending.

-- The ID of the job whose handler enqueued this one.
ALTER TABLE {schema}.delivery ADD COLUMN parent bytea;
-- keep, replace, reschedule or debounce. Null if the key deduplicates permanently.
ALTER TABLE {schema}.delivery ADD COLUMN if_pending text;

-- Workers never read this table: whether a job is still pending is decided by its delivery_state row.
CREATE TABLE {schema}.pending_key (
  key_id   bytea   NOT NULL PRIMARY KEY,    -- derived from the handler, tenant and key
  seq      bigint  NOT NULL,                -- the key's newest job
  earlier  text    NOT NULL,                -- JSON array of earlier seqs that may be unfinished, newest first
  first_at bigint  NOT NULL                 -- the enqueue from which a debounce's max_wait counts
);
CREATE INDEX pending_key_by_delivery ON {schema}.pending_key (seq);
