-- The features in use that end rollback. Older releases keep working until the ledger uses a feature that they lack.
-- Each table gets its triggers in a migration of its own, so that none locks two busy tables. See ledger/features.py.

CREATE TABLE {schema}.ledger_feature (
  feature      text   NOT NULL,
  writer       bigint NOT NULL,  -- 0, or the ID of a transaction that did not wait for a concurrent first use
  release      text   NOT NULL,  -- the oldest that can handle the feature
  release_rank bigint NOT NULL,
  PRIMARY KEY (feature, writer)
);

-- `redrive check` expects a worker's role to have access to every table.
DO $$
DECLARE
  granted record;
BEGIN
  FOR granted IN
    SELECT CASE WHEN a.grantee = 0 THEN 'PUBLIC' ELSE a.grantee::regrole::text END AS grantee,
           string_agg(DISTINCT a.privilege_type, ', ') AS privileges
    FROM pg_class c CROSS JOIN aclexplode(c.relacl) a
    WHERE c.oid = '{schema}.worker'::regclass AND a.privilege_type IN ('SELECT', 'INSERT', 'UPDATE', 'DELETE')
    GROUP BY a.grantee
  LOOP
    EXECUTE 'GRANT ' || granted.privileges || ' ON {schema}.ledger_feature TO ' || granted.grantee;
  END LOOP;
END
$$;

-- Before the triggers exist, so that they do not refuse a feature that is already in use.
{backfill 0.5.0}
{backfill 0.6.0}
