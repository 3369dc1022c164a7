-- Dead letters imported from message brokers.

-- One row per imported message. It is deleted together with the delivery's tombstone.
CREATE TABLE {schema}.foreign_letter (
  seq        bigint NOT NULL PRIMARY KEY,
  queue      text   NOT NULL,  -- the delivery's destination, a row of foreign_queue
  origin     text   NOT NULL,  -- the broker's name of the queue in which the message failed
  foreign_id text   NOT NULL,  -- the broker's message ID, or a hash of the message
  ordinal    bigint NOT NULL,  -- distinguishes identical messages
  job_id     text,             -- the Celery task or BullMQ job, which stays the same across failures
  body_hash  text   NOT NULL,
  reason     text   NOT NULL,  -- a category, never an error message
  task       TEXT,
  expires_at bigint,
  parent     bigint,           -- the seq of the letter whose replay failed as this one
  replays    bigint NOT NULL   -- the number of ancestors
);
CREATE UNIQUE INDEX foreign_letter_by_id ON {schema}.foreign_letter (foreign_id, queue, ordinal);
CREATE INDEX foreign_letter_by_job ON {schema}.foreign_letter (job_id, seq) WHERE job_id IS NOT NULL;
CREATE INDEX foreign_letter_by_body ON {schema}.foreign_letter (body_hash, seq);
CREATE INDEX foreign_letter_by_parent ON {schema}.foreign_letter (parent) WHERE parent IS NOT NULL;

-- The settings and import progress of each queue, so that any process can plan and advance a replay.
CREATE TABLE {schema}.foreign_queue (
  queue      text   NOT NULL PRIMARY KEY,
  source     text   NOT NULL,            -- a hash of the dead-letter queue's address
  origin     text   NOT NULL,
  idempotent bigint NOT NULL,
  watch_us   bigint NOT NULL,
  depth      bigint,                     -- messages waiting in the origin queue at checked_at
  checked_at bigint NOT NULL,
  drained_at bigint NOT NULL DEFAULT 0,  -- every message dead-lettered before this time has been imported
  stopped    text                        -- why workers have stopped importing
);

CREATE TRIGGER foreign_letter_no_update BEFORE UPDATE ON {schema}.foreign_letter FOR EACH ROW
EXECUTE FUNCTION {schema}.refuse('foreign_letter is append-only');
CREATE TRIGGER foreign_letter_no_delete BEFORE DELETE ON {schema}.foreign_letter FOR EACH ROW
WHEN (current_setting('redrive.purging', true) IS DISTINCT FROM 'on')
EXECUTE FUNCTION {schema}.refuse('foreign_letter is append-only');
CREATE TRIGGER foreign_letter_no_truncate BEFORE TRUNCATE ON {schema}.foreign_letter
EXECUTE FUNCTION {schema}.refuse('foreign_letter is never emptied');
