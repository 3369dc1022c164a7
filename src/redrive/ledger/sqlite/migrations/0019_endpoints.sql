-- Endpoints that customers manage.

-- The encrypted values that a destination's settings refer to as stored:secret-NUMBER. The key is never stored.
CREATE TABLE stored_secret (
  destination_id TEXT    NOT NULL,
  number         INTEGER NOT NULL,
  ciphertext     TEXT    NOT NULL,            -- the key's ID, a dot, then the nonce and the encrypted value in base64
  PRIMARY KEY (destination_id, number)
) STRICT, WITHOUT ROWID;

-- The destinations that belong to customers.
CREATE TABLE managed_endpoint (
  destination_id  TEXT    NOT NULL PRIMARY KEY,
  description     TEXT    NOT NULL,
  url_credentials INTEGER NOT NULL CHECK (url_credentials IN (0, 1)),   -- the Authorization header came from the URL
  own_signatures  INTEGER NOT NULL CHECK (own_signatures IN (0, 1)),    -- its signatures override the template's
  template        TEXT    NOT NULL,           -- digest of the template that its settings follow
  last_notice     TEXT    NOT NULL DEFAULT 'recovered' CHECK (last_notice IN ('failing', 'disabled', 'recovered'))
) STRICT, WITHOUT ROWID;

-- The template that the workers last started with. At most one row.
CREATE TABLE endpoint_template (
  one  INTEGER NOT NULL PRIMARY KEY CHECK (one = 1),
  spec TEXT    NOT NULL                       -- JSON
) STRICT;

-- A token bucket for each tenant and rate-limited action.
CREATE TABLE endpoint_quota (
  tenant     TEXT    NOT NULL,
  action     TEXT    NOT NULL,
  full_at_ns INTEGER NOT NULL,
  PRIMARY KEY (tenant, action)
) STRICT, WITHOUT ROWID;

-- The failures of each webhook destination since its last success. A success deletes the row.
CREATE TABLE failure_streak (
  destination_id TEXT    NOT NULL PRIMARY KEY,
  first_at       INTEGER NOT NULL,
  last_at        INTEGER NOT NULL,
  failures       INTEGER NOT NULL
) STRICT, WITHOUT ROWID;

ALTER TABLE event ADD COLUMN destination TEXT;    -- its only destination; null: every subscriber

-- SQLite cannot alter a CHECK constraint, so the table is rebuilt to allow the customer role. It is copied aside instead
-- of renamed, because a rename fails if one of the application's own views is broken.
CREATE TEMP TABLE operator_token_copy AS SELECT * FROM operator_token;
DROP TABLE operator_token;
CREATE TABLE operator_token (
  operator_token INTEGER NOT NULL PRIMARY KEY,
  token_id    TEXT    NOT NULL UNIQUE,        -- tok_...
  kind        TEXT    NOT NULL CHECK (kind IN ('token', 'link', 'session')),
  digest      BLOB    NOT NULL UNIQUE,        -- SHA-256 of the secret
  actor       TEXT    NOT NULL,
  role        TEXT    NOT NULL CHECK (role IN ('customer', 'viewer', 'operator', 'approver', 'admin')),
  tenants     TEXT,                           -- JSON; null: all
  created_at  INTEGER NOT NULL,
  created_by  TEXT    NOT NULL,
  expires_at  INTEGER NOT NULL,
  parent      INTEGER,                        -- of a session: the token that it began with
  ended_at    INTEGER,                        -- revoked, used up, or signed out
  ended_by    TEXT,
  event_types TEXT                            -- JSON; null: all
) STRICT;
INSERT INTO operator_token SELECT * FROM temp.operator_token_copy;
DROP TABLE temp.operator_token_copy;
