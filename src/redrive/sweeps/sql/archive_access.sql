-- The rules for reading archived rows and job payloads on PostgreSQL: see archive_access.py.
-- <name> is replaced with SQL, as in installation.sql.

-- name: create_archive_source (postgres)
-- The tables that rows are archived from. `table_id` only serves to notice a rename or a replacement, and is ignored
-- unless `scope` matches, as in a restored copy. It is NULL once the table is gone, and the other columns then keep
-- their last values. A table that was gone before it could be recorded has no name.
CREATE TABLE <schema>.redrive_archive_source (
    id uuid PRIMARY KEY DEFAULT gen_random_uuid(),
    table_id bigint,
    scope text,
    schema_name text,
    table_name text,
    has_row_security boolean NOT NULL DEFAULT false,
    unrestricted_roles text[] NOT NULL DEFAULT '{}'
);
GRANT SELECT ON <schema>.redrive_archive_source TO PUBLIC;

-- name: source_scope (postgres)
-- A value that changes when the tables are restored from a dump, and so get new OIDs.
(SELECT concat(oid, '/', xmin) FROM pg_type WHERE oid = CAST('redrive_archive_source' AS regtype))

-- name: redrive_archive_sources (postgres)
-- The OID of each source's table, by source ID. It is null if the table was dropped since the last protection.
CREATE OR REPLACE FUNCTION <schema>.redrive_archive_sources() RETURNS jsonb
LANGUAGE plpgsql STABLE SECURITY DEFINER SET search_path = <path> AS $$
BEGIN
    RETURN (
        SELECT jsonb_object_agg(id, CASE
            WHEN scope IS NULL OR scope = <source_scope> THEN (SELECT oid FROM pg_class WHERE oid = CAST(table_id AS oid))
            ELSE (
                SELECT class.oid FROM pg_class AS class JOIN pg_namespace AS space ON space.oid = relnamespace
                WHERE nspname = CAST(schema_name AS name) AND relname = CAST(table_name AS name))
        END)
        FROM redrive_archive_source WHERE table_id IS NOT NULL);
END $$

-- name: source_table (postgres)
-- The table of `source_id`, or NULL if it was dropped. The function runs once per query.
CAST(CAST((SELECT <schema>.redrive_archive_sources()) ->> CAST(source_id AS text) AS oid) AS regclass)

-- name: register_sources (postgres)
INSERT INTO <schema>.redrive_archive_source (table_id)
SELECT CAST(to_regclass(name) AS oid) FROM unnest(ARRAY[<tables>]) AS name WHERE to_regclass(name) IS NOT NULL

-- name: registered_sources (postgres)
SELECT name FROM unnest(CAST(:tables AS text[])) AS name
WHERE CAST(to_regclass(name) AS oid) IN (SELECT CAST(value AS oid) FROM jsonb_each_text(redrive_archive_sources()))

-- name: can_read_source (postgres)
-- Whether the current role can read `columns` in every row of the table of `source_id`. If the table or a column no
-- longer exists, only the roles that can erase archives qualify.
coalesce((
    SELECT has_schema_privilege(relnamespace, 'USAGE') AND NOT row_security_active(pg_class.oid) AND (
        has_table_privilege(pg_class.oid, 'SELECT')
        OR has_any_column_privilege(pg_class.oid, 'SELECT') AND true = ALL (
            SELECT has_column_privilege(attrelid, attnum, 'SELECT')
            FROM unnest(columns) AS name LEFT JOIN pg_attribute ON attrelid = pg_class.oid AND attname = name))
    FROM pg_class WHERE pg_class.oid = <source_table>
), has_table_privilege(CAST(<archive_name> AS regclass), 'DELETE'))

-- name: select_policies (postgres)
-- The row security policies for reading, once for each of their roles. Role 0 is PUBLIC.
(SELECT polrelid, polpermissive, role_id,
        CASE WHEN starts_with(CAST(polqual AS text), '{CONST') THEN pg_get_expr(polqual, 0) = 'true' ELSE false END
            AS is_unconditional
    FROM pg_policy, unnest(polroles) AS role_id WHERE polcmd IN ('r', '*') AND polqual IS NOT NULL) AS policy

-- name: unrestricted_roles (postgres)
-- The roles to which row security shows every row of the tables `secured`. Any restrictive policy disqualifies all.
ARRAY(
    SELECT CASE WHEN role_id = 0 THEN 'public' ELSE CAST(pg_get_userbyid(role_id) AS text) END FROM <select_policies>
    WHERE polrelid = ANY (secured) AND polpermissive AND is_unconditional AND NOT EXISTS (
        SELECT FROM pg_policy WHERE polrelid = ANY (secured) AND NOT polpermissive AND polcmd IN ('r', '*'))
    GROUP BY role_id HAVING count(DISTINCT polrelid) = cardinality(secured) ORDER BY 1)

-- name: visible_share (postgres)
-- The rows of the table `class` that its row security policies show to the role `reader`: all, some or none.
(SELECT CASE
        WHEN bool_or(polpermissive) IS NOT TRUE THEN 'none'
        WHEN bool_or(polpermissive AND is_unconditional) AND bool_and(polpermissive OR is_unconditional) THEN 'all'
        ELSE 'some'
    END
    FROM <select_policies>
    WHERE polrelid = class.oid AND CASE WHEN role_id = 0 THEN true ELSE pg_has_role(reader, role_id, 'USAGE') END)

-- name: redrive_dumpable_sources (postgres)
-- The sources whose rows the current role gets from the tables while they have row security. A source's policies cannot
-- be applied to archived rows, so a role that sees only some of its rows gets an error instead of an incomplete dump.
CREATE OR REPLACE FUNCTION <schema>.redrive_dumpable_sources() RETURNS SETOF uuid
LANGUAGE plpgsql STABLE SET search_path = <path> AS $$
DECLARE
    reader name := current_user;
    tables jsonb := redrive_archive_sources();
    item record;
BEGIN
    FOR item IN
        SELECT source.*, CASE
            WHEN class.oid IS NULL THEN CASE
                WHEN NOT has_row_security OR has_table_privilege('redrive_archive', 'DELETE')
                    OR 'public' = ANY (unrestricted_roles)
                    OR EXISTS (SELECT FROM pg_roles WHERE rolname = ANY (unrestricted_roles) AND pg_has_role(oid, 'USAGE'))
                THEN 'all' ELSE 'some' END
            WHEN NOT (has_schema_privilege(relnamespace, 'USAGE') AND has_table_privilege(class.oid, 'SELECT')) THEN 'none'
            WHEN NOT row_security_active(class.oid) THEN 'all'
            ELSE <visible_share>
        END AS share
        FROM redrive_archive_source AS source
        LEFT JOIN pg_class AS class ON class.oid = CAST(tables ->> CAST(source.id AS text) AS oid)
    LOOP
        IF item.share = 'some' THEN
            RAISE insufficient_privilege USING
                MESSAGE = format(
                    'role %I cannot read the archived rows of %s, because row security restricts its access to that table',
                    reader, coalesce(item.schema_name || '.' || item.table_name, 'a dropped table')),
                HINT = 'Give the role a SELECT policy with USING (true) on that table, or dump as the owner of the archive.';
        ELSIF item.share = 'all' THEN
            RETURN NEXT item.id;
        END IF;
    END LOOP;
END $$

-- name: create_dump_policies (postgres)
CREATE POLICY can_read_source ON <rows>_data FOR SELECT
USING ((SELECT source_id FROM <parts>_data WHERE id = part) IN (SELECT <schema>.redrive_dumpable_sources()));
CREATE POLICY can_read_source ON <payloads>_data FOR SELECT
USING (source_id IN (SELECT <schema>.redrive_dumpable_sources()));

-- name: reads_sources (postgres)
-- Whether the role `reader` has the privileges to read every source. A dropped source keeps its last readers. If they
-- are unknown, the role must be able to erase archives, or to read every table of the application.
NOT EXISTS (
    SELECT FROM jsonb_each_text(tables) JOIN pg_class AS class ON class.oid = CAST(value AS oid)
    WHERE NOT (has_schema_privilege(reader, relnamespace, 'USAGE') AND has_table_privilege(reader, class.oid, 'SELECT'))
) AND (
    NOT EXISTS (SELECT FROM redrive_archive_source WHERE table_name IS NULL)
    OR has_table_privilege(reader, 'redrive_archive', 'DELETE')
    OR NOT EXISTS (
        SELECT FROM <application_tables>
            AND has_schema_privilege(reader, relnamespace, 'USAGE') AND NOT has_table_privilege(reader, class.oid, 'SELECT')))

-- name: application_tables (postgres)
pg_class AS class JOIN pg_namespace AS space ON space.oid = relnamespace
WHERE relkind IN ('r', 'p') AND nspname !~ '^pg_' AND nspname <> 'information_schema' AND relname !~ '^redrive_'

-- name: storage_readers (postgres)
-- The other roles than the owner that are granted the contents of the table `storage`, or only its first column.
(SELECT grantee AS reader, bool_and(is_suspended) AS is_suspended
    FROM (
        SELECT storage.relacl, false
        UNION ALL
        SELECT attacl, attnum = 1 FROM pg_attribute WHERE attrelid = storage.oid AND NOT attisdropped
    ) AS grants (acl, is_suspended), aclexplode(acl)
    WHERE privilege_type = 'SELECT' AND grantee <> storage.relowner GROUP BY grantee) AS readers

-- name: redrive_protect_archive (postgres)
-- Make the grants and the row security of the two tables with archived values follow their sources. Any role may call
-- this, because it takes no input. A suspended reader keeps a grant on the first column, which is only an ID.
CREATE OR REPLACE FUNCTION <schema>.redrive_protect_archive() RETURNS void
LANGUAGE plpgsql SECURITY DEFINER SET search_path = <path> AS $$
DECLARE
    tables jsonb := redrive_archive_sources();
    storage record;
    role record;
    is_exposed boolean;
BEGIN
    UPDATE redrive_archive_source AS source
    SET table_id = latest.table_id, scope = latest.scope, schema_name = latest.schema_name, table_name = latest.table_name,
        has_row_security = latest.has_row_security, unrestricted_roles = latest.unrestricted_roles
    FROM (
        SELECT CAST(key AS uuid), CAST(class.oid AS bigint), <source_scope>, CAST(nspname AS text) COLLATE "default",
            CAST(relname AS text) COLLATE "default", relrowsecurity,
            CASE WHEN relrowsecurity THEN <unrestricted_roles> ELSE '{}' END COLLATE "default"
        FROM jsonb_each_text(tables) JOIN pg_class AS class ON class.oid = CAST(value AS oid)
        JOIN pg_namespace AS space ON space.oid = relnamespace, LATERAL (SELECT ARRAY[class.oid] AS secured) AS own
    ) AS latest (id, table_id, scope, schema_name, table_name, has_row_security, unrestricted_roles)
    WHERE source.id = latest.id AND ROW(source.*) IS DISTINCT FROM ROW(latest.*);

    IF EXISTS (SELECT FROM redrive_archive_source WHERE table_id IS NULL OR tables -> CAST(id AS text) = 'null') THEN
        -- An unknown table is taken to have been as restricted as all the others together.
        UPDATE redrive_archive_source SET (has_row_security, unrestricted_roles) = (
            SELECT secured <> '{}', <unrestricted_roles>
            FROM (SELECT ARRAY(SELECT class.oid FROM <application_tables> AND relrowsecurity) AS secured) AS others)
        WHERE table_name IS NULL AND table_id IS NOT NULL;
        UPDATE redrive_archive_source SET table_id = NULL WHERE tables -> CAST(id AS text) = 'null';
        DELETE FROM redrive_archive_source AS source WHERE table_id IS NULL
            AND NOT EXISTS (SELECT FROM redrive_archive_part_data WHERE source_id = source.id)
            AND NOT EXISTS (SELECT FROM redrive_outbox_payload_data WHERE source_id = source.id);
    END IF;

    FOR storage IN
        SELECT oid, CAST(oid AS regclass) AS name, relowner, relacl, relrowsecurity, attname AS first_column,
            CASE WHEN relname = 'redrive_archive_row_data' THEN 'cells' ELSE 'payloads' END AS contents
        FROM pg_class JOIN pg_attribute ON attrelid = oid AND attnum = 1
        WHERE oid IN (CAST('redrive_archive_row_data' AS regclass), CAST('redrive_outbox_payload_data' AS regclass))
        ORDER BY relname
    LOOP
        is_exposed := false;
        FOR role IN
            SELECT reader, coalesce(CAST(CAST(nullif(reader, 0) AS regrole) AS text), 'PUBLIC') AS name
            FROM <storage_readers> WHERE NOT is_suspended AND NOT (<reads_sources>)
        LOOP
            PERFORM pg_advisory_xact_lock(CAST(storage.oid AS integer), 0);  -- concurrent grants on a table fail
            EXECUTE format('REVOKE SELECT ON %s FROM %s CASCADE', storage.name, role.name);
            EXECUTE format('GRANT SELECT (%I) ON %s TO %s', storage.first_column, storage.name, role.name);
            -- The owner cannot revoke another role's grant.
            is_exposed := is_exposed OR has_column_privilege(role.reader, storage.oid, storage.contents, 'SELECT');
        END LOOP;

        -- Whether a suspended role could read a dropped source is unknown.
        IF EXISTS (SELECT FROM <storage_readers> WHERE is_suspended)
            AND NOT EXISTS (SELECT FROM redrive_archive_source WHERE table_id IS NULL)
        THEN
            FOR role IN
                SELECT reader, CAST(reader AS regrole) AS name
                FROM (SELECT oid AS reader, rolcanlogin FROM pg_roles) AS roles LEFT JOIN <storage_readers> USING (reader)
                WHERE (rolcanlogin OR is_suspended) AND has_any_column_privilege(reader, storage.oid, 'SELECT')
                    AND NOT has_table_privilege(reader, storage.oid, 'SELECT') AND <reads_sources>
                ORDER BY is_suspended
            LOOP
                CONTINUE WHEN has_table_privilege(role.reader, storage.oid, 'SELECT');  -- through a group, by now
                PERFORM pg_advisory_xact_lock(CAST(storage.oid AS integer), 0);
                EXECUTE format('GRANT SELECT ON %s TO %s', storage.name, role.name);
            END LOOP;
        END IF;

        IF is_exposed OR EXISTS (SELECT FROM redrive_archive_source WHERE has_row_security) THEN
            IF NOT storage.relrowsecurity THEN
                EXECUTE format('ALTER TABLE %s ENABLE ROW LEVEL SECURITY', storage.name);
            END IF;
        ELSIF storage.relrowsecurity THEN
            BEGIN
                EXECUTE format('LOCK TABLE %s NOWAIT', storage.name);
                IF NOT EXISTS (SELECT FROM redrive_archive_source WHERE has_row_security) THEN
                    EXECUTE format('ALTER TABLE %s DISABLE ROW LEVEL SECURITY', storage.name);
                END IF;
            EXCEPTION WHEN lock_not_available OR object_in_use THEN
                NULL;  -- the next call tries again
            END;
        END IF;
    END LOOP;
END $$

-- name: redrive_store_archive (postgres)
-- Write a part or a payload to the table behind its view, with a source ID in place of the table's OID.
CREATE OR REPLACE FUNCTION <schema>.redrive_store_archive() RETURNS trigger
LANGUAGE plpgsql SECURITY DEFINER SET search_path = <path> AS $$
DECLARE
    is_payload boolean := TG_RELID = CAST('redrive_outbox_payload' AS regclass);
    origin uuid;
    is_new_source boolean;
BEGIN
    IF NOT is_payload AND TG_RELID <> CAST('redrive_archive_part' AS regclass) THEN
        RAISE insufficient_privilege;  -- any role can attach the function to a view of its own
    END IF;
    SELECT key INTO origin FROM jsonb_each_text(redrive_archive_sources()) WHERE CAST(value AS oid) = NEW.source;
    IF is_payload AND NEW.source IS NULL THEN  -- the jobs of an archive whose table was dropped
        SELECT source.id INTO origin
        FROM redrive_outbox AS entry JOIN redrive_archive AS batch USING (sweep, tenant)
        JOIN redrive_archive_part_data AS part ON part.archive = batch.id
        JOIN redrive_archive_source AS source ON source.id = part.source_id
        WHERE entry.id = NEW.entry AND redrive_archive_sources() ->> CAST(source.id AS text) IS NULL
        ORDER BY has_row_security DESC LIMIT 1;
    END IF;
    IF origin IS NULL AND NEW.source IS NULL THEN
        SELECT id INTO origin FROM redrive_archive_source WHERE table_name IS NULL;
    END IF;
    is_new_source := origin IS NULL;
    IF is_new_source THEN
        INSERT INTO redrive_archive_source (table_id) VALUES (coalesce(CAST(NEW.source AS oid), 0)) RETURNING id INTO origin;
    END IF;

    IF is_payload THEN
        INSERT INTO redrive_outbox_payload_data (entry, handler, source_id, columns, payloads)
        VALUES (NEW.entry, NEW.handler, origin, NEW.columns, NEW.payloads);
    ELSE
        IF TG_OP = 'UPDATE' THEN
            DELETE FROM redrive_archive_part_data WHERE archive = OLD.archive AND position = OLD.position;
        END IF;
        INSERT INTO redrive_archive_part_data (archive, position, layout, data, id, table_name, source_id, columns)
        VALUES (
            NEW.archive, NEW.position, NEW.layout, NEW.data, NEW.id, NEW.table_name, origin,
            ARRAY(SELECT json_array_elements_text(CAST(NEW.layout AS json) -> 'columns')));
    END IF;

    -- Row security cannot be enabled during the statement that inserts the rows, which then fails.
    IF is_new_source OR (SELECT relrowsecurity FROM pg_class WHERE oid = NEW.source)
        > (SELECT relrowsecurity FROM pg_class WHERE oid = CAST('redrive_archive_row_data' AS regclass))
    THEN
        PERFORM redrive_protect_archive();
    END IF;
    RETURN NEW;
END $$

-- name: grant_functions (postgres)
-- Every user of the views needs these, whatever the default privileges are.
GRANT EXECUTE ON FUNCTION <schema>.redrive_archive_sources, <schema>.redrive_column_tags,
<schema>.redrive_dumpable_sources, <schema>.redrive_protect_archive TO PUBLIC

-- name: protect_archive (postgres)
SELECT <schema>.redrive_protect_archive()

-- name: secured_sources (postgres)
-- The `tables` that have row security, each with whether it is a source, and the login roles that are granted the
-- archive's tables but see only some of its rows.
SELECT CAST(CAST(class.oid AS regclass) AS text) AS name,
    class.oid IN (SELECT CAST(value AS oid) FROM jsonb_each_text(redrive_archive_sources())) AS is_registered,
    ARRAY(
        SELECT quote_ident(rolname)
        FROM (SELECT oid AS reader, rolname FROM pg_roles WHERE rolcanlogin AND NOT (rolsuper OR rolbypassrls)) AS roles,
            pg_class AS storage
        WHERE storage.oid = to_regclass('redrive_archive_row_data') AND has_table_privilege(reader, storage.oid, 'SELECT')
            AND NOT pg_has_role(reader, storage.relowner, 'USAGE')
            AND (class.relforcerowsecurity OR NOT pg_has_role(reader, class.relowner, 'USAGE'))
            AND <visible_share> = 'some'
        ORDER BY rolname) AS partial_readers
FROM unnest(CAST(:tables AS text[])) AS name JOIN pg_class AS class ON class.oid = to_regclass(name)
WHERE relrowsecurity ORDER BY 1

-- name: dropped_secured_sources (postgres)
SELECT DISTINCT coalesce(schema_name || '.' || table_name, 'an unknown table') FROM redrive_archive_source
WHERE has_row_security AND redrive_archive_sources() ->> CAST(id AS text) IS NULL ORDER BY 1
