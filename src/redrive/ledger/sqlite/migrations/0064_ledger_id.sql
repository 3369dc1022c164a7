-- The ledger's ID. An existing ledger keeps the name under which it has claimed Redis consumer groups.

ALTER TABLE ledger ADD COLUMN id TEXT;
UPDATE ledger SET id = environment || '@' || created_at;
