-- Catalog queries and DDL templates for installing redrive in a swept database. In a template, <name> is replaced with
-- SQL, and <schema> with the quoted schema of redrive's tables.

-- name: install_schemas (postgres)
SELECT
    (SELECT CAST(CAST(relnamespace AS regnamespace) AS text) FROM pg_class WHERE oid = to_regclass('redrive_sweep'))
        AS installed,
    quote_ident(name) AS current, {own_schema} AS separate, to_regnamespace({own_schema}) IS NOT NULL AS present,
    has_database_privilege(current_database(), 'CREATE') AS may_create
FROM current_schema() AS name

-- name: lift_transaction_timeout (postgres)
-- The setting exists since PostgreSQL 17. Each statement still has a timeout.
SELECT set_config(name, '0', true) FROM pg_settings WHERE name = 'transaction_timeout'

-- name: schema_name (postgres)
SELECT (parse_ident(:schema))[1]

-- name: installed_function (postgres)
SELECT
    format('%s.%I', CAST(pronamespace AS regnamespace), proname) AS name, prosrc AS body,
    array_to_string(proconfig, ' ') AS settings
FROM pg_proc WHERE oid = to_regproc(:name)

-- name: create_function (postgres)
CREATE OR REPLACE FUNCTION <name>() RETURNS <result>
LANGUAGE plpgsql SECURITY DEFINER SET search_path = <path> AS $$<body>$$

-- name: restrict_trigger_function (postgres)
-- The function runs as its owner, so roles that only read the schema must not attach it to tables of their own. A
-- trigger fires without this privilege.
REVOKE EXECUTE ON FUNCTION <name>() FROM PUBLIC

-- name: installed_triggers (postgres)
SELECT
    format('%s.%I', CAST(relnamespace AS regnamespace), relname), tgname,
    format('DROP TRIGGER %I ON %s.%I', tgname, CAST(relnamespace AS regnamespace), relname),
    tgfoid IS DISTINCT FROM to_regproc('redrive_guard_holds')
FROM pg_trigger JOIN pg_class ON pg_class.oid = tgrelid
WHERE tgfoid IN (to_regproc('redrive_guard_holds'), to_regproc('redrive_guard_tenants'))
ORDER BY 1, 2

-- name: installed_triggers (sqlite)
SELECT tbl_name, name, printf('DROP TRIGGER "%w"', name), false FROM sqlite_master
WHERE type = 'trigger' AND (name GLOB 'redrive_hold_placed_*' OR name GLOB 'redrive_hold_changed_*')
ORDER BY 1, 2

-- name: guard_triggers (postgres)
-- The triggers that a hold table needs: the table, the name, whether it is up to date, and the DDL to replace it.
-- The comment lists the :columns that an update trigger watches. Only the table's owner can write one.
{required_triggers}
SELECT
    qualified, name, function IS NOT NULL AND watched IS NOT DISTINCT FROM wanted,
    format('DROP TRIGGER IF EXISTS %I ON %s', name, qualified),
    format(
        'CREATE TRIGGER %I AFTER %s ON %s REFERENCING %sNEW TABLE AS placed FOR EACH STATEMENT EXECUTE FUNCTION %s(%s)',
        name, event, qualified, CASE WHEN wanted IS NOT NULL THEN 'OLD TABLE AS previous ' END,
        CAST(:function AS text), coalesce(quote_literal(CAST(:column AS text)), '')),
    format('COMMENT ON TRIGGER %I ON %s IS ', name, qualified)
        || quote_literal('Watches only ' || array_to_string(wanted, ', '))
FROM required JOIN pg_class ON pg_class.oid = part,
    format('%s.%I', CAST(relnamespace AS regnamespace), relname) AS qualified,
    LATERAL (
        SELECT CASE WHEN event = 'UPDATE' AND (watched IS NOT NULL OR pg_has_role(relowner, 'USAGE'))
            THEN CAST(:columns AS text[]) END
    ) AS choice (wanted)
ORDER BY part <> CAST(:holds AS regclass), 1, 2

-- name: guard_triggers (sqlite)
{required_triggers}
SELECT
    :holds, name,
    name IN (SELECT name FROM sqlite_master WHERE type = 'trigger' AND tbl_name = :holds COLLATE NOCASE),
    printf('DROP TRIGGER IF EXISTS "%w"', name),
    printf(
        'CREATE TRIGGER "%w" AFTER %s ON "%w" BEGIN INSERT INTO redrive_hold_change VALUES (lower(%s), 1); END',
        name, event, :holds,
        CASE WHEN :column IS NULL THEN '''''' ELSE printf('coalesce(NEW."%w", '''')', :column) END)
FROM required

-- name: create_hold_change (postgres)
-- A random ID needs no sequence, which would fall behind on a logical replica.
CREATE TABLE <schema>.redrive_hold_change (
    tenant text NOT NULL,
    changes bigint NOT NULL,
    id uuid NOT NULL DEFAULT gen_random_uuid(),
    PRIMARY KEY (tenant, id)
);

-- name: create_hold_change (sqlite)
-- The trigger turns an insert into an increment, so the hold triggers only need to insert.
CREATE TABLE redrive_hold_change (tenant TEXT NOT NULL PRIMARY KEY, changes BIGINT NOT NULL);
CREATE TRIGGER redrive_hold_change_add BEFORE INSERT ON redrive_hold_change
WHEN EXISTS (SELECT 1 FROM redrive_hold_change WHERE tenant = NEW.tenant)
BEGIN UPDATE redrive_hold_change SET changes = changes + NEW.changes WHERE tenant = NEW.tenant; SELECT RAISE(IGNORE); END;

-- name: create_guard (postgres)
-- With a random key, the rows that the installation script inserts on a subscriber do not conflict with replicated ones.
CREATE TABLE <schema>.redrive_guard (
    policy text NOT NULL,
    table_name text NOT NULL,
    trigger_name text NOT NULL,
    id uuid PRIMARY KEY DEFAULT gen_random_uuid()
);

-- name: create_guard (sqlite)
CREATE TABLE redrive_guard (
    policy TEXT NOT NULL,
    table_name TEXT NOT NULL,
    trigger_name TEXT NOT NULL,
    PRIMARY KEY (policy, table_name, trigger_name)
);

-- name: upgrade_hold_change (postgres)
-- Altering the table keeps its grants. The temporary copy is unlogged, so that no publication includes it.
LOCK TABLE <schema>.redrive_hold_change;
CREATE UNLOGGED TABLE <schema>.redrive_hold_total AS
SELECT tenant, sum(changes) AS changes FROM <schema>.redrive_hold_change GROUP BY tenant;
TRUNCATE <schema>.redrive_hold_change;
DROP INDEX IF EXISTS <schema>.redrive_hold_change_tenant;
ALTER TABLE <schema>.redrive_hold_change
ADD COLUMN IF NOT EXISTS id uuid NOT NULL DEFAULT gen_random_uuid(), ADD PRIMARY KEY (tenant, id);
INSERT INTO <schema>.redrive_hold_change (tenant, changes) SELECT * FROM <schema>.redrive_hold_total;
DROP TABLE <schema>.redrive_hold_total;

-- name: upgrade_hold_change (sqlite)
CREATE TABLE redrive_hold_total AS SELECT tenant, sum(changes) AS changes FROM redrive_hold_change GROUP BY tenant;
DROP TABLE redrive_hold_change;
<create>
INSERT INTO redrive_hold_change SELECT * FROM redrive_hold_total;
DROP TABLE redrive_hold_total;

-- name: hold_change_is_current (postgres)
SELECT EXISTS (SELECT FROM pg_attribute WHERE attrelid = to_regclass('redrive_hold_change') AND attname = 'id')

-- name: hold_change_is_current (sqlite)
SELECT EXISTS (SELECT 1 FROM pragma_table_info('redrive_hold_change') WHERE pk)

-- name: drop_obsolete_objects (postgres)
-- The statements that drop what earlier releases installed. These objects are harmless, so one stays if the role does
-- not own it, a view depends on it, or a subscriber may still be sent it.
WITH obsolete (place, template, owner, namespace, relation, attribute) AS (
    SELECT 1, 'DROP FUNCTION %s.redrive_convert_archive CASCADE', proowner, pronamespace, CAST(0 AS oid), 0
    FROM pg_proc WHERE oid = to_regproc('redrive_convert_archive')
    UNION ALL
    SELECT 2, 'ALTER TABLE %s.redrive_archive DROP due_at CASCADE', relowner, relnamespace, oid, attnum
    FROM pg_class JOIN pg_attribute ON attrelid = oid WHERE oid = to_regclass('redrive_archive') AND attname = 'due_at'
    UNION ALL
    SELECT 3, 'DROP TABLE %s.redrive_hold_source', relowner, relnamespace, oid, NULL
    FROM pg_class WHERE oid = to_regclass('redrive_hold_source')
)
SELECT format(template, CAST(namespace AS regnamespace)) FROM obsolete
WHERE pg_has_role(owner, 'USAGE')
    AND NOT EXISTS (
        SELECT FROM pg_depend WHERE classid = CAST('pg_rewrite' AS regclass)
            AND refobjid = relation AND refobjsubid = coalesce(attribute, refobjsubid))
    AND NOT EXISTS (SELECT FROM pg_publication_tables JOIN pg_class ON relname = tablename WHERE oid = relation)
ORDER BY place

-- name: drop_obsolete_objects (sqlite)
SELECT printf('DROP %s "%w"', upper(type), name) FROM sqlite_master
WHERE name = 'redrive_hold_source' OR type = 'trigger' AND name GLOB 'redrive_convert_*' ORDER BY name

-- name: rebuild_archive (sqlite)
-- DROP COLUMN would fail if one of the application's views or triggers is invalid, or calls a custom function.
CREATE TABLE redrive_archive_copy AS SELECT <columns> FROM redrive_archive;
DROP TABLE redrive_archive;
<create>;
INSERT INTO redrive_archive (<columns>) SELECT * FROM redrive_archive_copy;
DROP TABLE redrive_archive_copy;

-- name: table_schema (postgres)
SELECT CAST(CAST(relnamespace AS regnamespace) AS text) FROM pg_class WHERE oid = to_regclass(:name)

-- name: schema_is_removable (postgres)
-- Whether the role owns the schema, and it contains nothing except the given tables and functions.
SELECT pg_has_role(nspowner, 'USAGE') AND NOT EXISTS (
    SELECT FROM pg_depend
    WHERE refclassid = CAST('pg_namespace' AS regclass) AND refobjid = space.oid AND deptype = 'n'
        AND objid NOT IN (
            SELECT oid FROM pg_class WHERE relname = ANY (CAST(:names AS text[]))
            UNION ALL
            SELECT oid FROM pg_proc WHERE proname = ANY (CAST(:names AS text[]))
            UNION ALL
            SELECT objid FROM pg_depend JOIN pg_class ON pg_class.oid = refobjid
            WHERE deptype IN ('a', 'i') AND relname = ANY (CAST(:names AS text[]))))
FROM pg_namespace AS space WHERE space.oid = to_regnamespace(:schema)

-- name: publications (postgres)
-- The publications that include every table of a schema. Before PostgreSQL 15, only FOR ALL TABLES does.
SELECT pubname FROM pg_publication WHERE puballtables

-- name: schema_publications (postgres)
SELECT pubname FROM pg_publication JOIN pg_publication_namespace ON pnpubid = pg_publication.oid
WHERE pnnspid = to_regnamespace(:schema)

-- name: create_schema
CREATE SCHEMA {schema}

-- name: add_column
ALTER TABLE {table} ADD COLUMN {column}

-- name: drop_function
DROP FUNCTION {function}()

-- name: drop_table
DROP TABLE {table}

-- name: drop_schema
DROP SCHEMA {schema}
