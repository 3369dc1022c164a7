-- Endpoints that customers manage.

-- The encrypted values that a destination's settings refer to as stored:secret-NUMBER. The key is never stored.
CREATE TABLE {schema}.stored_secret (
  destination_id text    NOT NULL,
  number         integer NOT NULL,
  ciphertext     text    NOT NULL,            -- the key's ID, a dot, then the nonce and the encrypted value in base64
  PRIMARY KEY (destination_id, number)
);

-- The destinations that belong to customers.
CREATE TABLE {schema}.managed_endpoint (
  destination_id  text     NOT NULL PRIMARY KEY,
  description     text     NOT NULL,
  url_credentials smallint NOT NULL CHECK (url_credentials IN (0, 1)),   -- the Authorization header came from the URL
  own_signatures  smallint NOT NULL CHECK (own_signatures IN (0, 1)),    -- its signatures override the template's
  template        text     NOT NULL,          -- digest of the template that its settings follow
  last_notice     text     NOT NULL DEFAULT 'recovered' CHECK (last_notice IN ('failing', 'disabled', 'recovered'))
);

-- The template that the workers last started with. At most one row.
CREATE TABLE {schema}.endpoint_template (
  one  smallint NOT NULL PRIMARY KEY CHECK (one = 1),
  spec text     NOT NULL                      -- JSON
);

-- A token bucket for each tenant and rate-limited action.
CREATE TABLE {schema}.endpoint_quota (
  tenant     text   NOT NULL,
  action     text   NOT NULL,
  full_at_ns bigint NOT NULL,
  PRIMARY KEY (tenant, action)
);

-- The failures of each webhook destination since its last success. A success deletes the row.
CREATE TABLE {schema}.failure_streak (
  destination_id text   NOT NULL PRIMARY KEY,
  first_at       bigint NOT NULL,
  last_at        bigint NOT NULL,
  failures       bigint NOT NULL
);

ALTER TABLE {schema}.event ADD COLUMN destination text;   -- its only destination; null: every subscriber

ALTER TABLE {schema}.operator_token DROP CONSTRAINT operator_token_role_check,
  ADD CONSTRAINT operator_token_role_check CHECK (role IN ('customer', 'viewer', 'operator', 'approver', 'admin'));
