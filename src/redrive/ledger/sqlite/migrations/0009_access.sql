-- Who may use the console and the API: bearer tokens, and the links and sessions that stand for them. Secrets are kept
-- as digests alone.

CREATE TABLE operator_token (
  operator_token INTEGER NOT NULL PRIMARY KEY,
  token_id   TEXT    NOT NULL UNIQUE,        -- tok_...
  kind       TEXT    NOT NULL CHECK (kind IN ('token', 'link', 'session')),
  digest     BLOB    NOT NULL UNIQUE,        -- SHA-256 of the secret
  actor      TEXT    NOT NULL,
  role       TEXT    NOT NULL CHECK (role IN ('viewer', 'operator', 'approver', 'admin')),
  tenants    TEXT,                           -- JSON; null: all
  created_at INTEGER NOT NULL,
  created_by TEXT    NOT NULL,
  expires_at INTEGER NOT NULL,
  parent     INTEGER,                        -- of a session: the token that it began with
  ended_at   INTEGER,                        -- revoked, used up, or signed out
  ended_by   TEXT
) STRICT;
