-- The SQL of ledger/postgres/backups.py. A name in braces stands for the fragment of that name. Applications paste these
-- statements into their migration tools, so they contain no double colons, which SQLAlchemy can take for parameters.

-- name: relations (postgres)
-- A fragment: the tables and sequences that pg_dump reads, and whether redrive created them.
WITH ledgers AS MATERIALIZED (
  SELECT relnamespace FROM pg_class WHERE relname IN ('schema_migration', 'delivery_state') GROUP BY 1 HAVING count(*) = 2
), relations AS MATERIALIZED (
  SELECT c.oid, relnamespace, relkind, relowner, relacl, relrowsecurity, relforcerowsecurity,
         member.objid IS NOT NULL AS in_extension,
         relnamespace IN (TABLE ledgers) OR nspname ~ '^redrive_cleanup(_|$)'
           OR starts_with(relname, 'redrive_')
              AND relnamespace IN (SELECT relnamespace FROM pg_class WHERE relname = 'redrive_sweep') AS is_ours
  FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace
  LEFT JOIN pg_depend member ON member.classid = c.tableoid AND member.objid = c.oid AND member.deptype = 'e'
  WHERE relkind IN ('r', 'p', 'S') AND NOT starts_with(nspname, 'pg_') AND nspname <> 'information_schema'
    AND (member.objid IS NULL OR c.oid IN (SELECT unnest(extconfig) FROM pg_extension))
)

-- name: access (postgres)
-- A fragment: how much of `relation` the role `reader` can dump. A role with `policy` access needs --enable-row-security.
CASE
  WHEN NOT (has_table_privilege(reader.oid, relation.oid, 'SELECT')
            AND has_schema_privilege(reader.oid, relation.relnamespace, 'USAGE')) THEN 'denied'
  WHEN NOT relation.relrowsecurity OR reader.rolbypassrls
       OR pg_has_role(reader.oid, relation.relowner, 'USAGE') AND NOT relation.relforcerowsecurity THEN 'full'
  WHEN relation.is_ours THEN 'policy'  -- an archive follows the policies of its sources
  WHEN (SELECT bool_or(polpermissive AND is_open) AND bool_and(polpermissive OR is_open)
        FROM pg_policy, LATERAL (SELECT coalesce(pg_get_expr(polqual, polrelid) = 'true', false)) AS policy (is_open)
        WHERE polrelid = relation.oid AND polcmd IN ('r', '*')
          AND EXISTS (SELECT FROM unnest(polroles) AS subject
                      WHERE subject = 0 OR pg_has_role(reader.oid, subject, 'USAGE'))) THEN 'policy'
  ELSE 'filtered'
END

-- name: dumps_scope (postgres)
-- A fragment: whether `reader` can dump every row of the relations in `scope`. It must owe at least one table to its own
-- privileges, because every role can dump a database that is empty or that PUBLIC can read.
NOT reader.rolsuper AND NOT starts_with(reader.rolname, 'pg_')
AND NOT EXISTS (SELECT FROM scope AS relation WHERE {access} IN ('denied', 'filtered'))
AND EXISTS (
  SELECT FROM scope WHERE relkind <> 'S' AND NOT in_extension AND (
    NOT (has_table_privilege('public', scope.oid, 'SELECT') AND has_schema_privilege('public', relnamespace, 'USAGE'))
    OR EXISTS (SELECT FROM aclexplode(relacl) WHERE privilege_type = 'SELECT' AND pg_has_role(reader.oid, grantee, 'USAGE'))))

-- name: remember_backup_roles (postgres)
-- Store the roles that can dump the database, each with whether it needs --enable-row-security.
DO $$
DECLARE
  backup_roles jsonb;
  is_public boolean;
BEGIN
  {relations}, scope AS (TABLE relations)
  SELECT (SELECT jsonb_object_agg(reader.oid, EXISTS (
            SELECT FROM scope AS relation WHERE relrowsecurity AND {access} = 'policy'))
          FROM pg_roles AS reader WHERE {dumps_scope}),
         (SELECT bool_and(has_table_privilege('public', oid, 'SELECT') AND NOT relrowsecurity
                          AND has_schema_privilege('public', relnamespace, 'USAGE'))
          FROM scope WHERE NOT in_extension)
  INTO backup_roles, is_public;
  PERFORM set_config('redrive.backup_roles', CAST(coalesce(backup_roles, '{}') AS text), false);
  IF is_public THEN
    RAISE INFO 'every role can dump this database through grants to PUBLIC, which redrive''s tables do not get; '
      'if your backup role has no grants of its own, give it those in docs/operate/backups.md#roles';
  END IF;
END
$$

-- name: keep_backup_roles (postgres)
-- Grant the stored roles whatever they lack on redrive's relations. Groups come first, so that a member that leaves its
-- group keeps nothing.
DO $$
DECLARE
  backup_roles constant jsonb := current_setting('redrive.backup_roles');
  granted text[] := '{}';
  reader record;
  relation record;
  schema_name text;
BEGIN
  PERFORM set_config('redrive.backup_roles', '', false);
  FOR reader IN
    WITH readers AS (
      SELECT oid, quote_ident(rolname) AS name, rolbypassrls, CAST(value AS boolean) AS uses_policies
      FROM jsonb_each_text(backup_roles) JOIN pg_roles ON oid = CAST(key AS oid))
    SELECT * FROM readers
    ORDER BY (SELECT count(*) FROM readers AS parent WHERE pg_has_role(readers.oid, parent.oid, 'USAGE')), name
  LOOP
    FOR relation IN {relations} SELECT *, CAST(oid AS regclass) AS name FROM relations WHERE is_ours LOOP
      schema_name := CAST(relation.relnamespace AS regnamespace);
      IF NOT has_schema_privilege(reader.oid, relation.relnamespace, 'USAGE') THEN
        IF NOT has_schema_privilege(relation.relnamespace, 'USAGE WITH GRANT OPTION') THEN
          RAISE SQLSTATE 'RD021' USING
            MESSAGE = format('role %s could no longer dump the database, because %I may not grant it access to schema %s',
                             reader.name, current_user, schema_name),
            HINT = format('as the owner of the schema, run: GRANT USAGE ON SCHEMA %s TO %s', schema_name, reader.name);
        END IF;
        EXECUTE format('GRANT USAGE ON SCHEMA %s TO %s', schema_name, reader.name);
        granted := array_remove(granted, reader.name) || reader.name;
      END IF;
      IF NOT has_table_privilege(reader.oid, relation.oid, 'SELECT') THEN
        EXECUTE format('GRANT SELECT ON %s TO %s', relation.name, reader.name);
        granted := array_remove(granted, reader.name) || reader.name;
      END IF;
      IF NOT reader.uses_policies AND ({access}) <> 'full' THEN
        RAISE SQLSTATE 'RD021' USING
          MESSAGE = format('role %s could no longer dump the database, because %s needs row-level security',
                           reader.name, relation.name),
          HINT = format('install as %s if it owns your tables, or run: GRANT %s TO %1$s',
                        reader.name, CAST(relation.relowner AS regrole));
      END IF;
    END LOOP;
  END LOOP;
  IF granted <> '{}' THEN
    RAISE INFO 'granted read access to the new tables to the roles that can dump the whole database: %',
      array_to_string(granted, ', ');
  END IF;
END
$$

-- name: locked_out_roles (postgres)
-- The roles that can dump everything except redrive's relations, each with the schemas of those that it cannot read. A
-- role is omitted if it inherits from another in the result.
{relations}, scope AS (SELECT * FROM relations WHERE NOT is_ours),
ours AS MATERIALIZED (SELECT * FROM relations WHERE is_ours), locked_out AS MATERIALIZED (
  SELECT reader.oid, rolname, schemas
  FROM pg_roles AS reader, LATERAL (
    SELECT string_agg(DISTINCT CAST(CAST(relnamespace AS regnamespace) AS text), ', ')
    FROM ours AS relation WHERE {access} = 'denied') AS denied (schemas)
  WHERE CASE WHEN schemas IS NOT NULL THEN {dumps_scope} END
)
SELECT quote_ident(rolname), schemas FROM locked_out AS member
WHERE NOT EXISTS (SELECT FROM locked_out WHERE oid <> member.oid AND pg_has_role(member.oid, oid, 'USAGE'))
ORDER BY rolname

-- name: read_grants (postgres)
-- Printed as advice. {0} the schemas {1} the role
GRANT USAGE ON SCHEMA {0} TO {1};
GRANT SELECT ON ALL TABLES IN SCHEMA {0} TO {1};
GRANT SELECT ON ALL SEQUENCES IN SCHEMA {0} TO {1}

-- name: guard_schema (postgres)
-- The schema of a function that guards legal hold tables in another schema. There can be one for each tenant.
SELECT CAST(CAST(pronamespace AS regnamespace) AS text)
FROM pg_trigger JOIN pg_proc ON pg_proc.oid = tgfoid JOIN pg_class ON pg_class.oid = tgrelid
WHERE proname = 'redrive_guard_holds' AND pronamespace <> relnamespace
ORDER BY 1 LIMIT 1
