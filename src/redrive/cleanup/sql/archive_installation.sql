-- DDL templates for the archive and the outbox. <name> is replaced with SQL, as in installation.sql.

-- name: create_archive_row (postgres)
CREATE TABLE <schema>.redrive_archive_row_data (
    part bigint NOT NULL,
    number integer NOT NULL,
    source regclass,
    deleted_from text COLLATE "C",
    columns text[] NOT NULL,
    cells text[] NOT NULL,
    PRIMARY KEY (part, number)
)

-- name: create_outbox_payload (postgres)
CREATE TABLE <schema>.redrive_outbox_payload_data (
    entry text PRIMARY KEY REFERENCES <outbox> ON DELETE CASCADE,
    handler text NOT NULL,
    source regclass,
    columns text[],
    payloads json NOT NULL
)

-- name: can_read_source (postgres)
-- Whether the current role can read `columns` in every row of the table `source`. If the table or a column no longer
-- exists, only the roles that can erase archives qualify.
coalesce((
    SELECT has_schema_privilege(relnamespace, 'USAGE') AND NOT row_security_active(pg_class.oid) AND (
        has_table_privilege(pg_class.oid, 'SELECT')
        OR has_any_column_privilege(pg_class.oid, 'SELECT') AND true = ALL (
            SELECT has_column_privilege(attrelid, attnum, 'SELECT')
            FROM unnest(columns) AS name LEFT JOIN pg_attribute ON attrelid = pg_class.oid AND attname = name))
    FROM pg_class WHERE pg_class.oid = source
), has_table_privilege(CAST(<archive> AS regclass), 'DELETE'))

-- name: backup_roles (postgres)
-- The read-only roles that can dump every table now, and could not if one had row-level security.
SELECT quote_ident(rolname) FROM pg_roles AS role
WHERE rolcanlogin AND NOT (rolsuper OR rolbypassrls) AND has_database_privilege(role.oid, current_database(), 'CONNECT')
    AND (SELECT bool_and(has_table_privilege(role.oid, pg_class.oid, 'SELECT') AND NOT relrowsecurity
            AND NOT has_table_privilege(role.oid, pg_class.oid, 'INSERT'))
        FROM pg_class JOIN pg_namespace ON pg_namespace.oid = relnamespace
        WHERE relkind = 'r' AND nspname !~ '^pg_' AND nspname <> 'information_schema')
ORDER BY rolname

-- name: protect_table (postgres)
ALTER TABLE <table> ENABLE ROW LEVEL SECURITY;
CREATE POLICY can_read_source ON <table> FOR SELECT USING (<test>);

-- name: create_protected_view (postgres)
-- Workers turn row_security off, under which only the owner could query the table. A view queries it as the owner.
CREATE OR REPLACE VIEW <view> WITH (security_barrier) AS
SELECT <columns> FROM <table> WHERE <test>

-- name: copy_grants (postgres)
-- Give a view the owner and the grants of the table that contained its data in 0.6.0.
DO $$
DECLARE
    model pg_class := (SELECT pg_class FROM pg_class WHERE oid = CAST(<model> AS regclass));
    item record;
BEGIN
    EXECUTE format('ALTER TABLE %s OWNER TO %s', <table>, CAST(model.relowner AS regrole));
    EXECUTE format('ALTER VIEW %s OWNER TO %s', <view>, CAST(model.relowner AS regrole));
    FOR item IN SELECT *, coalesce(CAST(CAST(nullif(grantee, 0) AS regrole) AS text), 'PUBLIC') AS role
        FROM aclexplode(model.relacl) WHERE privilege_type IN ('SELECT', 'INSERT', 'UPDATE', 'DELETE')
    LOOP
        EXECUTE format('GRANT %s ON %s TO %s', item.privilege_type, <view>, item.role);
    END LOOP;
END $$

-- name: grant_reference_search (postgres)
-- Every worker searches the archive for references, even if its own policies do not archive.
DO $$
DECLARE
    worker text;
BEGIN
    FOR worker IN SELECT coalesce(CAST(CAST(nullif(grantee, 0) AS regrole) AS text), 'PUBLIC')
        FROM pg_class, aclexplode(coalesce(relacl, acldefault('r', relowner)))
        WHERE oid = CAST(<receipts> AS regclass) AND privilege_type = 'INSERT'
    LOOP
        EXECUTE format('GRANT SELECT ON %s TO %s', <rows>, worker);
        EXECUTE format('GRANT SELECT (archive, position, layout, id, table_name, source) ON %s TO %s', <parts>, worker);
    END LOOP;
END $$

-- name: key_indexes (postgres)
-- The name and expression of each key index, in the order of the view's columns. Both have the same name.
SELECT attname AS name, pg_get_indexdef(to_regclass(attname), 1, false) AS expression FROM pg_attribute
WHERE attrelid = to_regclass('redrive_archive_row') AND starts_with(attname, 'redrive_archive_key_') ORDER BY attnum

-- name: key_indexes (sqlite)
SELECT name, sql AS expression FROM sqlite_master WHERE type = 'index' AND name GLOB 'redrive_archive_key_*'

-- name: create_key_index
CREATE INDEX <name> ON <table> ((<key>), deleted_from) WHERE <value> IS NOT NULL

-- name: create_layout_index (postgres)
CREATE INDEX redrive_archive_part_layout ON <parts> (table_name, hashtextextended(layout, 0))

-- name: create_layout_index (sqlite)
CREATE INDEX redrive_archive_part_layout ON <parts> (table_name, layout)

-- name: index_names (postgres)
SELECT relname FROM pg_index JOIN pg_class ON pg_class.oid = indexrelid WHERE indrelid = to_regclass(:name)

-- name: index_names (sqlite)
SELECT name FROM pragma_index_list(:name)

-- name: create_conversion_function (postgres)
-- Convert what 0.6.0 writes: see archive_migration.py. Unlike jsonb, json can be as large as any text.
CREATE OR REPLACE FUNCTION <schema>.redrive_convert_archive() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
    IF TG_TABLE_NAME = 'redrive_archive' THEN
        NEW.erase_at := NEW.due_at;
        NEW.due_at := NULL;
        RETURN NEW;
    END IF;
    NEW.id := coalesce(NEW.id, hashtextextended(NEW.archive, NEW.position));
    NEW.table_name := CAST(NEW.layout AS json) ->> 'table';
    NEW.source := to_regclass('"' || replace(NEW.table_name, '.', '"."') || '"');
    INSERT INTO redrive_archive_row (part, number, source, deleted_from, columns, cells)
    SELECT
        NEW.id, number, NEW.source, (SELECT NEW.table_name WHERE CAST(NEW.layout AS json) ->> 'row_key' IS NULL),
        ARRAY(SELECT json_array_elements_text(CAST(NEW.layout AS json) -> 'columns')),
        ARRAY(SELECT json_array_elements_text(cells))
    FROM json_array_elements(CAST(NEW.data AS json)) WITH ORDINALITY AS archived (cells, number);
    NEW.layout := rtrim(NEW.layout, '}') || ', "<marker>": true}';
    NEW.data := '';
    RETURN NEW;
END $$

-- name: create_conversion_triggers (postgres)
CREATE TRIGGER redrive_convert_batch BEFORE INSERT OR UPDATE OF due_at ON <archive> FOR EACH ROW
WHEN (NEW.due_at IS NOT NULL OR NEW.records = 0) EXECUTE FUNCTION <schema>.redrive_convert_archive();
CREATE TRIGGER redrive_convert_part BEFORE INSERT OR UPDATE OF id ON <parts> FOR EACH ROW
WHEN (NEW.table_name IS NULL) EXECUTE FUNCTION <schema>.redrive_convert_archive();

-- name: create_conversion_triggers (sqlite)
CREATE TRIGGER redrive_convert_batch AFTER UPDATE OF due_at ON <archive>
WHEN NEW.due_at IS NOT NULL OR NEW.records = 0 AND NEW.erase_at IS NOT NULL
BEGIN UPDATE <archive> SET erase_at = NEW.due_at, due_at = NULL WHERE number = NEW.number; END;
CREATE TRIGGER redrive_convert_new_batch AFTER INSERT ON <archive> WHEN NEW.due_at IS NOT NULL
BEGIN UPDATE <archive> SET due_at = due_at WHERE number = NEW.number; END;
CREATE TRIGGER redrive_convert_part AFTER UPDATE OF id ON <parts> WHEN NEW.table_name IS NULL
BEGIN
    INSERT INTO redrive_archive_row (part, number, deleted_from, columns, cells)
    SELECT
        NEW.id, key + 1,
        (SELECT json_extract(NEW.layout, '$.table') WHERE json_extract(NEW.layout, '$.row_key') IS NULL),
        (SELECT json_group_object(hex(value), key) FROM json_each(NEW.layout, '$.columns')), value
    FROM json_each(NEW.data); UPDATE <parts>
    SET table_name = json_extract(layout, '$.table'), layout = rtrim(layout, '}') || ', "<marker>": true}', data = ''
    WHERE id = NEW.id; END;
CREATE TRIGGER redrive_convert_new_part AFTER INSERT ON <parts> WHEN NEW.table_name IS NULL
BEGIN UPDATE <parts> SET id = random() WHERE archive = NEW.archive AND position = NEW.position; END;

-- name: drop_view
DROP VIEW {view}
