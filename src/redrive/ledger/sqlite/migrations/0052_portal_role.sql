-- Allow tokens with the portal role.

-- SQLite cannot alter a CHECK constraint, so the table is rebuilt to allow the portal role. It is copied aside instead
-- of renamed, because a rename fails if one of the application's own views is broken.
CREATE TEMP TABLE operator_token_copy AS SELECT * FROM operator_token;
DROP TABLE operator_token;
CREATE TABLE operator_token (
  operator_token INTEGER NOT NULL PRIMARY KEY,
  token_id    TEXT    NOT NULL UNIQUE,        -- tok_...
  kind        TEXT    NOT NULL CHECK (kind IN ('token', 'link', 'session')),
  digest      BLOB    NOT NULL UNIQUE,        -- SHA-256 of the secret
  actor       TEXT    NOT NULL,
  role        TEXT    NOT NULL CHECK (role IN ('portal', 'customer', 'viewer', 'operator', 'approver', 'admin')),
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

CREATE INDEX operator_token_by_tenant ON operator_token (tenants) WHERE role = 'customer';
CREATE INDEX operator_token_by_actor ON operator_token (actor);
CREATE INDEX operator_token_by_scope ON operator_token ((CASE WHEN tenants LIKE '%", "%' THEN '' ELSE tenants END));
