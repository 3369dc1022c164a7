-- DDL templates for the archive and the outbox. <name> is replaced with SQL, as in installation.sql.

-- name: create_archive_part (postgres)
CREATE TABLE <parts>_data (
    archive text NOT NULL,
    position integer NOT NULL,
    layout text NOT NULL,
    data text NOT NULL,
    id bigint,
    table_name text,
    source_id uuid,
    columns text[],
    CONSTRAINT redrive_archive_part_pkey PRIMARY KEY (archive, position)
);

-- name: create_row_tables (postgres)
CREATE TABLE <rows>_data (
    part bigint NOT NULL,
    number integer NOT NULL,
    deleted_from text COLLATE "C",
    tags text COLLATE "C" NOT NULL,
    cells text[] NOT NULL,
    PRIMARY KEY (part, number)
);
CREATE TABLE <payloads>_data (
    entry text PRIMARY KEY REFERENCES <outbox> ON DELETE CASCADE,
    handler text NOT NULL,
    columns text[],
    payloads json NOT NULL,
    source_id uuid
);

-- name: redrive_column_tags (postgres)
-- The same tags as column_tags in archive_keys.py.
CREATE OR REPLACE FUNCTION <schema>.redrive_column_tags(names text[]) RETURNS text
LANGUAGE plpgsql IMMUTABLE STRICT AS $$
DECLARE
    name text;
    tags text COLLATE "C" := '#';
BEGIN
    FOREACH name IN ARRAY names LOOP
        tags := tags || left(encode(sha256(convert_to(name, 'UTF8')), 'base64'), 6);
        IF strpos(tags, right(tags, 6)) < length(tags) - 5 THEN
            RAISE 'the archive cannot tell the column % from another one of its table', name USING HINT = 'Rename it.';
        END IF;
    END LOOP;
    RETURN tags;
END $$

-- name: detach_parts (postgres)
-- Make room for the view. The timeout would keep a large archive from ever being upgraded.
SET LOCAL statement_timeout = 0;
ALTER TABLE <parts> RENAME TO redrive_archive_part_data;
ALTER TABLE <parts>_data
ADD IF NOT EXISTS id bigint, ADD IF NOT EXISTS table_name text, ADD IF NOT EXISTS source regclass,
ADD source_id uuid, ADD columns text[];

-- name: detach_rows (postgres)
-- Free the columns of 0.7.0 from the objects that depend on them. The views keep their grants.
DROP POLICY can_read_source ON <rows>_data;
DROP POLICY can_read_source ON <payloads>_data;
DROP TRIGGER redrive_convert_part ON <parts>_data;
DROP TRIGGER redrive_convert_batch ON <archive>;
CREATE OR REPLACE VIEW <rows> AS
SELECT part, number, CAST(NULL AS regclass) AS source, deleted_from, CAST(NULL AS text[]) AS columns, cells<keys>
FROM <rows>_data;
ALTER TABLE <payloads>_data ADD source_id uuid;

-- name: upgrade_rows (postgres)
-- Changing the type rewrites the table, which releases the space of the names.
INSERT INTO <schema>.redrive_archive_source (table_id)
SELECT coalesce(CAST(source AS oid), 0) FROM <parts>_data WHERE id IS NOT NULL
UNION SELECT coalesce(CAST(source AS oid), 0) FROM <payloads>_data;
UPDATE <parts>_data AS part
SET source_id = origin.id, columns = ARRAY(SELECT json_array_elements_text(CAST(layout AS json) -> 'columns'))
FROM <schema>.redrive_archive_source AS origin WHERE part.id IS NOT NULL AND table_id = coalesce(CAST(source AS oid), 0);
UPDATE <payloads>_data SET source_id = origin.id
FROM <schema>.redrive_archive_source AS origin WHERE table_id = coalesce(CAST(source AS oid), 0);
ALTER TABLE <rows>_data
DROP source, ALTER columns TYPE text COLLATE "C" USING <schema>.redrive_column_tags(columns);
ALTER TABLE <rows>_data RENAME columns TO tags;

-- name: drop_source_column (postgres)
ALTER TABLE <view>_data DROP source

-- name: create_views (postgres)
CREATE VIEW <parts> AS
SELECT archive, position, layout, data, id, table_name, <source_table> AS source FROM <parts>_data;
CREATE OR REPLACE VIEW <payloads> WITH (security_barrier) AS
SELECT entry, handler, <source_table> AS source, columns, payloads FROM <payloads>_data WHERE <can_read_source>;

-- name: create_row_view (postgres)
-- Workers turn row_security off, under which only the owner could query the table. A view queries it as the owner.
CREATE OR REPLACE VIEW <rows> WITH (security_barrier) AS
SELECT part, number, (SELECT <source_table> FROM <parts>_data WHERE id = part) AS source, deleted_from,
    (SELECT columns FROM <parts>_data WHERE id = part) AS columns, cells<keys>
FROM <rows>_data WHERE (SELECT <can_read_source> FROM <parts>_data WHERE id = part)

-- name: create_write_paths (postgres)
-- Unlike a trigger, the rule inserts a batch in one statement.
CREATE RULE redrive_store_row AS ON INSERT TO <rows> DO INSTEAD
INSERT INTO <rows>_data (part, number, deleted_from, tags, cells)
VALUES (NEW.part, NEW.number, NEW.deleted_from, <schema>.redrive_column_tags(NEW.columns), NEW.cells);
CREATE TRIGGER redrive_store_part INSTEAD OF INSERT OR UPDATE ON <parts>
FOR EACH ROW EXECUTE FUNCTION <schema>.redrive_store_archive();
CREATE TRIGGER redrive_store_payload INSTEAD OF INSERT ON <payloads>
FOR EACH ROW EXECUTE FUNCTION <schema>.redrive_store_archive();

-- name: create_part_indexes (postgres)
CREATE UNIQUE INDEX IF NOT EXISTS redrive_archive_part_id ON <parts>_data (id);
CREATE INDEX redrive_archive_part_source ON <parts>_data (source_id);
CREATE INDEX IF NOT EXISTS redrive_archive_part_layout ON <parts>_data (table_name, hashtextextended(layout, 0));

-- name: create_part_indexes (sqlite)
CREATE INDEX redrive_archive_part_layout ON <parts> (table_name, layout);

-- name: create_untagged_index (sqlite)
-- Finds the rows that still have their column names. It also shows that the tables have been upgraded.
CREATE INDEX redrive_archive_row_untagged ON <rows> (part) WHERE columns NOT GLOB '#*'

-- name: copy_grants (postgres)
-- Give a view the grants of the table that contained its data in an earlier release.
DO $$
DECLARE
    item record;
BEGIN
    FOR item IN
        SELECT privilege_type, columns, coalesce(CAST(CAST(nullif(grantee, 0) AS regrole) AS text), 'PUBLIC') AS role
        FROM (
            SELECT relacl, '' FROM pg_class WHERE oid = CAST(<model> AS regclass)
            UNION ALL
            SELECT attacl, format('(%I)', attname) FROM pg_attribute
            WHERE attrelid = CAST(<model> AS regclass) AND <view> || '_data' = <model> AND NOT attisdropped
        ) AS grants (acl, columns), aclexplode(acl)
        WHERE privilege_type IN ('SELECT', 'INSERT', 'UPDATE', 'DELETE')
    LOOP
        EXECUTE format('GRANT %s %s ON %s TO %s', item.privilege_type, item.columns, <view>, item.role);
    END LOOP;
END $$

-- name: copy_owner (postgres)
-- Give the new objects the owner of the archive, in case an administrator installs them.
DO $$
DECLARE
    owner regrole := (SELECT relowner FROM pg_class WHERE oid = CAST(<archive_name> AS regclass));
    name text;
BEGIN
    FOREACH name IN ARRAY ARRAY[<relations>] LOOP
        EXECUTE format('ALTER TABLE %s OWNER TO %s', name, owner);
    END LOOP;
    FOREACH name IN ARRAY ARRAY[<functions>] LOOP
        EXECUTE format('ALTER FUNCTION %s OWNER TO %s', name, owner);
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
        WHERE oid = CAST(<receipts_name> AS regclass) AND privilege_type = 'INSERT'
    LOOP
        EXECUTE format('GRANT SELECT ON %s TO %s', <rows_name>, worker);
        EXECUTE format('GRANT SELECT (archive, position, layout, id, table_name, source) ON %s TO %s', <parts_name>, worker);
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

-- name: index_names (postgres)
SELECT relname FROM pg_index JOIN pg_class ON pg_class.oid = indexrelid WHERE indrelid = to_regclass(:name)

-- name: index_names (sqlite)
SELECT name FROM pragma_index_list(:name)

-- name: drop_view
DROP VIEW {view}

-- name: drop_index
DROP INDEX {index}

-- name: drop_named_function
DROP FUNCTION {function}
