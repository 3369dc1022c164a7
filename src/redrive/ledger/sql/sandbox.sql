-- Statements with which test sandboxes reuse a ledger, instead of running the migrations for each test.

-- name: sandbox_set_created_at
UPDATE {schema}.ledger SET created_at = $1::bigint

-- name: sandbox_empty (postgres)
-- DELETE is much faster than TRUNCATE on small tables. The triggers that forbid it can be disabled by their owner.
DO $$
DECLARE
  relation record;
BEGIN
  SET LOCAL lock_timeout = '100ms';
  SET LOCAL synchronous_commit = off;
  FOR relation IN
    SELECT oid::regclass AS name, relkind FROM pg_class
    WHERE relnamespace = '{schema}'::regnamespace AND relkind IN ('r', 'S') AND relname <> 'schema_migration'
  LOOP
    IF relation.relkind = 'S' THEN
      PERFORM setval(seqrelid, seqstart, false) FROM pg_sequence WHERE seqrelid = relation.name;
    ELSIF pg_relation_size(relation.name) > 0 THEN
      EXECUTE format('ALTER TABLE %1$s DISABLE TRIGGER USER; DELETE FROM %1$s; ALTER TABLE %1$s ENABLE TRIGGER USER',
                     relation.name);
    END IF;
  END LOOP;
END $$

-- name: sandbox_seed_queries (postgres)
-- For each table that has rows, a query whose result is the statement that inserts them again.
SELECT format($$SELECT format('INSERT INTO %1$s OVERRIDING SYSTEM VALUE
                               SELECT * FROM jsonb_populate_recordset(NULL::%1$s, %%L)', jsonb_agg(t)) FROM %1$s t$$,
              oid::regclass)
FROM pg_class
WHERE relnamespace = '{schema}'::regnamespace AND relkind = 'r' AND relname <> 'schema_migration'
  AND pg_relation_size(oid) > 0
