-- One open dead letter per Celery task or BullMQ job.

ALTER TABLE foreign_letter ADD COLUMN task_key TEXT;  -- see domain/task_identity.py

-- The latest results of each task, by its workers' clocks, because reports arrive in any order.
CREATE TABLE foreign_task (
  task_key     TEXT NOT NULL PRIMARY KEY,
  failed_at    INTEGER NOT NULL,  -- 0 if unknown, like the next four columns
  owed_since   INTEGER NOT NULL,  -- a success at or after this time settles every reported failure
  succeeded_at INTEGER NOT NULL,
  started_at   INTEGER NOT NULL,  -- start of the latest run that failed
  returns_by   INTEGER NOT NULL,  -- until then, the broker may deliver the message of that run again
  updated_at   INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
CREATE INDEX foreign_task_by_age ON foreign_task (updated_at);
