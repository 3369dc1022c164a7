-- Who may use the console and the API: bearer tokens, and the links and sessions that stand for them. Secrets are kept
-- as digests alone.

CREATE TABLE {schema}.operator_token (
  operator_token bigint NOT NULL GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
  token_id   text    NOT NULL UNIQUE,        -- tok_...
  kind       text    NOT NULL CHECK (kind IN ('token', 'link', 'session')),
  digest     bytea    NOT NULL UNIQUE,        -- SHA-256 of the secret
  actor      text    NOT NULL,
  role       text    NOT NULL CHECK (role IN ('viewer', 'operator', 'approver', 'admin')),
  tenants    text,                           -- JSON; null: all
  created_at bigint  NOT NULL,
  created_by text    NOT NULL,
  expires_at bigint  NOT NULL,
  parent     bigint ,                        -- of a session: the token that it began with
  ended_at   bigint ,                        -- revoked, used up, or signed out
  ended_by   text
);
