-- The last seq of a delivery whose key or payload may have an older encoding. It stays null in a new ledger, whose row
-- is inserted after the migrations.

ALTER TABLE {schema}.ledger ADD COLUMN legacy_seq bigint;
UPDATE {schema}.ledger SET legacy_seq = (SELECT CASE WHEN is_called THEN last_value ELSE last_value - 1 END
                                         FROM {schema}.delivery_seq);
