-- Parent jobs, and keys that deduplicate only while a job is pending.

-- The ID of the job whose handler enqueued this one.
ALTER TABLE delivery ADD COLUMN parent BLOB;
-- keep, replace, reschedule or debounce. Null if the key deduplicates permanently.
ALTER TABLE delivery ADD COLUMN if_pending TEXT;

-- Workers never read this table: whether a job is still pending is decided by its delivery_state row.
CREATE TABLE pending_key (
  key_id   BLOB    NOT NULL PRIMARY KEY,    -- derived from the handler, tenant and key
  seq      INTEGER NOT NULL,                -- the key's newest job
  earlier  TEXT    NOT NULL,                -- JSON array of earlier seqs that may be unfinished, newest first
  first_at INTEGER NOT NULL                 -- the enqueue from which a debounce's max_wait counts
) STRICT, WITHOUT ROWID;
CREATE INDEX pending_key_by_delivery ON pending_key (seq);
