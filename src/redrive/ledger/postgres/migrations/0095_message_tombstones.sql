-- The tenants of queue messages whose deliveries are deleted.

CREATE TABLE {schema}.message_tombstone (
  id_hash   bigint NOT NULL,
  body_hash bigint NOT NULL,
  tenant    text   NOT NULL,  -- empty once the tenant is erased
  purged_at bigint,           -- null once the tenant is erased, so that the row never expires
  PRIMARY KEY (id_hash, body_hash)
);
CREATE INDEX message_tombstone_by_tenant ON {schema}.message_tombstone (tenant) WHERE purged_at IS NOT NULL;
CREATE INDEX message_tombstone_by_age ON {schema}.message_tombstone (purged_at) WHERE purged_at IS NOT NULL;
