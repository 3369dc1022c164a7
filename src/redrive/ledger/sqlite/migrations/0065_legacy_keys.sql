-- The last seq of a delivery whose key or payload may have an older encoding. It stays null in a new ledger, whose row
-- is inserted after the migrations.

ALTER TABLE ledger ADD COLUMN legacy_seq INTEGER;
UPDATE ledger SET legacy_seq = (SELECT coalesce(max(seq), 0) FROM identity);
