-- The tenants of queue messages whose deliveries are deleted.

CREATE TABLE message_tombstone (
  id_hash   INTEGER NOT NULL,
  body_hash INTEGER NOT NULL,
  tenant    TEXT    NOT NULL,  -- empty once the tenant is erased
  purged_at INTEGER,           -- null once the tenant is erased, so that the row never expires
  PRIMARY KEY (id_hash, body_hash)
) STRICT, WITHOUT ROWID;
CREATE INDEX message_tombstone_by_tenant ON message_tombstone (tenant) WHERE purged_at IS NOT NULL;
CREATE INDEX message_tombstone_by_age ON message_tombstone (purged_at) WHERE purged_at IS NOT NULL;
