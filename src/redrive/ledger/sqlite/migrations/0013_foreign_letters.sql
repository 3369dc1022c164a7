-- Dead letters imported from message brokers.

-- One row per imported message. It is deleted together with the delivery's tombstone.
CREATE TABLE foreign_letter (
  seq        INTEGER NOT NULL PRIMARY KEY,
  queue      TEXT    NOT NULL,  -- the delivery's destination, a row of foreign_queue
  origin     TEXT    NOT NULL,  -- the broker's name of the queue in which the message failed
  foreign_id TEXT    NOT NULL,  -- the broker's message ID, or a hash of the message
  ordinal    INTEGER NOT NULL,  -- distinguishes identical messages
  job_id     TEXT,              -- the Celery task or BullMQ job, which stays the same across failures
  body_hash  TEXT    NOT NULL,
  reason     TEXT    NOT NULL,  -- a category, never an error message
  task       TEXT,
  expires_at INTEGER,
  parent     INTEGER,           -- the seq of the letter whose replay failed as this one
  replays    INTEGER NOT NULL   -- the number of ancestors
) STRICT;
CREATE UNIQUE INDEX foreign_letter_by_id ON foreign_letter (foreign_id, queue, ordinal);
CREATE INDEX foreign_letter_by_job ON foreign_letter (job_id, seq) WHERE job_id IS NOT NULL;
CREATE INDEX foreign_letter_by_body ON foreign_letter (body_hash, seq);
CREATE INDEX foreign_letter_by_parent ON foreign_letter (parent) WHERE parent IS NOT NULL;

-- The settings and import progress of each queue, so that any process can plan and advance a replay.
CREATE TABLE foreign_queue (
  queue      TEXT    NOT NULL PRIMARY KEY,
  source     TEXT    NOT NULL,            -- a hash of the dead-letter queue's address
  origin     TEXT    NOT NULL,
  idempotent INTEGER NOT NULL,
  watch_us   INTEGER NOT NULL,
  depth      INTEGER,                     -- messages waiting in the origin queue at checked_at
  checked_at INTEGER NOT NULL,
  drained_at INTEGER NOT NULL DEFAULT 0,  -- every message dead-lettered before this time has been imported
  stopped    TEXT                         -- why workers have stopped importing
) STRICT, WITHOUT ROWID;

CREATE TRIGGER foreign_letter_no_update BEFORE UPDATE ON foreign_letter
BEGIN SELECT RAISE(ABORT, 'redrive: foreign_letter is append-only'); END;
CREATE TRIGGER foreign_letter_no_delete BEFORE DELETE ON foreign_letter WHEN NOT EXISTS (SELECT 1 FROM purging)
BEGIN SELECT RAISE(ABORT, 'redrive: foreign_letter is append-only'); END;
