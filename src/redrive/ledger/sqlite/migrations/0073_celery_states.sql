-- The states of Celery's tasks and workflows that a job cannot hold.

CREATE TABLE celery_state (
  state      INTEGER NOT NULL PRIMARY KEY,
  id         BLOB    NOT NULL,  -- derived from the ID of a task or group
  kind       TEXT    NOT NULL,
  part       TEXT    NOT NULL,
  tenant     TEXT    NOT NULL,
  seq        INTEGER,           -- the job with which the row is erased and deleted, or null if it expires by its age
  status     TEXT    NOT NULL,
  value      TEXT,
  updated_at INTEGER NOT NULL,
  UNIQUE (id, kind, part)
) STRICT;
CREATE INDEX celery_state_by_job ON celery_state (seq, updated_at);
CREATE INDEX celery_state_by_tenant ON celery_state (tenant);
