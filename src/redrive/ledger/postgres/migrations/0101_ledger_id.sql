-- The ledger's ID. An existing ledger keeps the name under which it has claimed Redis consumer groups.

ALTER TABLE {schema}.ledger ADD COLUMN id text;
ALTER TABLE {schema}.ledger ALTER COLUMN id SET DEFAULT replace(gen_random_uuid()::text, '-', '');
UPDATE {schema}.ledger SET id = environment || '@' || created_at;
