-- Erasure of tenants.

-- The latest erasure of each tenant.
CREATE TABLE {schema}.tenant_erasure (
  tenant      text NOT NULL PRIMARY KEY,
  due_at      bigint,                 -- when a worker may continue it; null once it has finished
  finished_at bigint,
  progress    text NOT NULL           -- JSON, see erasure/state.py
);
CREATE INDEX tenant_erasure_due ON {schema}.tenant_erasure (due_at) WHERE due_at IS NOT NULL;

-- Workers and importers read the new table.
DO $$
DECLARE
  granted record;
BEGIN
  FOR granted IN
    SELECT CASE WHEN a.grantee = 0 THEN 'PUBLIC' ELSE a.grantee::regrole::text END AS grantee,
           string_agg(DISTINCT a.privilege_type, ', ') AS privileges
    FROM pg_class c CROSS JOIN aclexplode(c.relacl) a
    WHERE (c.oid = '{schema}.worker'::regclass AND a.privilege_type IN ('SELECT', 'INSERT', 'UPDATE', 'DELETE'))
       OR (c.oid = '{schema}.foreign_letter'::regclass AND a.privilege_type = 'SELECT')
    GROUP BY a.grantee
  LOOP
    EXECUTE 'GRANT ' || granted.privileges || ' ON {schema}.tenant_erasure TO ' || granted.grantee;
  END LOOP;
END
$$;

-- See ledger/tables/audit_tenants.py. The digest does not cover this column. It is null in entries from before this migration.
ALTER TABLE {schema}.audit ADD COLUMN tenant text;
CREATE INDEX audit_by_tenant ON {schema}.audit (tenant, audit);

-- An erasure may set a missing tenant, or redact all of an entry's texts.
DROP TRIGGER audit_no_update ON {schema}.audit;
CREATE TRIGGER audit_no_update BEFORE UPDATE ON {schema}.audit FOR EACH ROW
WHEN (current_setting('redrive.purging', true) IS DISTINCT FROM 'on'
  OR (NEW.audit, NEW.at, NEW.action, NEW.role, NEW.source, NEW.digest)
     IS DISTINCT FROM (OLD.audit, OLD.at, OLD.action, OLD.role, OLD.source, OLD.digest)
  OR CASE WHEN OLD.tenant IS NULL
          THEN (NEW.actor, NEW.target, NEW.reason, NEW.before, NEW.after)
               IS DISTINCT FROM (OLD.actor, OLD.target, OLD.reason, OLD.before, OLD.after)
          ELSE OLD.tenant = '' OR NEW.actor <> '[erased]' OR NEW.target <> '[erased]'
               OR coalesce(NEW.reason, NEW.before, NEW.after) IS NOT NULL END)
EXECUTE FUNCTION {schema}.refuse('audit is append-only');
