-- Schemas for single versions of an event type, and idempotency keys of endpoints.

CREATE TABLE {schema}.version_schema (
  event_type text    NOT NULL,
  version    integer NOT NULL,
  schema     text    NOT NULL,
  updated_at bigint  NOT NULL,
  PRIMARY KEY (event_type, version)
);

ALTER TABLE {schema}.managed_endpoint ADD COLUMN idempotency_key text;
ALTER TABLE {schema}.managed_endpoint ADD COLUMN request_digest text;  -- of the arguments that the key was first used with
