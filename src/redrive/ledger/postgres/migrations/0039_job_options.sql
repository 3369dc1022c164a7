-- Named pools, and the options of individual jobs.

-- A job without options has no row.
CREATE TABLE {schema}.job_options (
  seq     bigint NOT NULL PRIMARY KEY,
  pool    text,           -- null for the default pool
  options text NOT NULL   -- JSON, see domain/job_options.py
);

-- A JSON array of the pools that the worker runs, or [] for all.
ALTER TABLE {schema}.worker ADD COLUMN pools text;

-- Claims and merges now use job_options. The roles that may change pending_key, which are workers and the producers
-- that use if_pending, get the privileges that they have there.
DO $$
DECLARE
  granted record;
BEGIN
  FOR granted IN
    SELECT CASE WHEN a.grantee = 0 THEN 'PUBLIC' ELSE a.grantee::regrole::text END AS grantee,
           string_agg(DISTINCT a.privilege_type, ', ') AS privileges
    FROM pg_class c CROSS JOIN aclexplode(c.relacl) a
    WHERE c.oid = '{schema}.pending_key'::regclass AND a.privilege_type IN ('SELECT', 'INSERT', 'UPDATE', 'DELETE')
    GROUP BY a.grantee HAVING bool_or(a.privilege_type = 'UPDATE')
  LOOP
    EXECUTE 'GRANT ' || granted.privileges || ' ON {schema}.job_options TO ' || granted.grantee;
  END LOOP;
END
$$;
