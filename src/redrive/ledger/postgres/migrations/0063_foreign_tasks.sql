-- One open dead letter per Celery task or BullMQ job.

ALTER TABLE {schema}.foreign_letter ADD COLUMN task_key text;  -- see domain/task_identity.py

-- The latest results of each task, by its workers' clocks, because reports arrive in any order.
CREATE TABLE {schema}.foreign_task (
  task_key     text NOT NULL PRIMARY KEY,
  failed_at    bigint NOT NULL,  -- 0 if unknown, like the next four columns
  owed_since   bigint NOT NULL,  -- a success at or after this time settles every reported failure
  succeeded_at bigint NOT NULL,
  started_at   bigint NOT NULL,  -- start of the latest run that failed
  returns_by   bigint NOT NULL,  -- until then, the broker may deliver the message of that run again
  updated_at   bigint NOT NULL
);
CREATE INDEX foreign_task_by_age ON {schema}.foreign_task (updated_at);
