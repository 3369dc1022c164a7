-- The states of Celery's tasks and workflows that a job cannot hold.

CREATE TABLE {schema}.celery_state (
  state      bigint NOT NULL GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
  id         bytea  NOT NULL,  -- derived from the ID of a task or group
  kind       text   NOT NULL,
  part       text   NOT NULL,
  tenant     text   NOT NULL,
  seq        bigint,           -- the job with which the row is erased and deleted, or null if it expires by its age
  status     text   NOT NULL,
  value      text,
  updated_at bigint NOT NULL,
  UNIQUE (id, kind, part)
);
CREATE INDEX celery_state_by_job ON {schema}.celery_state (seq, updated_at);
CREATE INDEX celery_state_by_tenant ON {schema}.celery_state (tenant);
