-- Schemas for single versions of an event type, and idempotency keys of endpoints.

CREATE TABLE version_schema (
  event_type TEXT    NOT NULL,
  version    INTEGER NOT NULL,
  schema     TEXT    NOT NULL,
  updated_at INTEGER NOT NULL,
  PRIMARY KEY (event_type, version)
) STRICT, WITHOUT ROWID;

ALTER TABLE managed_endpoint ADD COLUMN idempotency_key TEXT;
ALTER TABLE managed_endpoint ADD COLUMN request_digest TEXT;  -- of the arguments that the key was first used with
