-- Catalog queries for restoring archived rows.

-- name: restore_constraints (postgres)
-- A table's constraints that are NOT VALID, or whose ON DELETE action lists columns. confdelsetcols is read through
-- JSON because it was added in PostgreSQL 15.
SELECT CAST(conname AS text) AS name, contype = 'f' AS is_foreign_key, convalidated AS is_valid,
    ARRAY(SELECT CAST(attname AS text) FROM pg_attribute WHERE attrelid = conrelid AND attnum = ANY (conkey)) AS columns,
    ARRAY(
        SELECT CAST(attname AS text) FROM pg_attribute WHERE attrelid = conrelid AND listed @> to_jsonb(attnum)
    ) AS reset_columns
FROM pg_constraint, jsonb_extract_path(to_jsonb(pg_constraint), 'confdelsetcols') AS listed
WHERE conrelid = to_regclass(:name) AND (NOT convalidated OR listed <> 'null')

-- name: full_column_types (postgres)
-- Each column's type, with its length or precision.
SELECT attname, format_type(atttypid, atttypmod) FROM pg_attribute
WHERE attrelid = to_regclass(:name) AND attnum > 0 AND NOT attisdropped

-- name: partition_keys (postgres)
-- The partition key of a table, and of each partition that is partitioned in turn.
SELECT relname, pg_get_partkeydef(relid) FROM pg_partition_tree(to_regclass(:name)) JOIN pg_class ON oid = relid
WHERE NOT isleaf

-- name: convert_values (postgres)
-- A template. Unlike a cast, this rejects a value that is too long.
SELECT count(value) FROM json_to_recordset(CAST(:values AS json)) AS archived (value {type})

-- name: restore_triggers (postgres)
-- The application's triggers and rules that the writes would fire. Row triggers also fire on
-- partitions, and for an UPDATE on inheriting tables. The triggers that enforce constraints are left out.
WITH RECURSIVE written (table_name, event, columns, relation, is_target) AS (
    SELECT "table", event, columns, CAST(to_regclass(quoted) AS oid), true
    FROM json_to_recordset(CAST(:writes AS json)) AS writes ("table" text, quoted text, event text, columns text[])
    UNION
    SELECT table_name, event, columns, inhrelid, false
    FROM written JOIN pg_inherits ON inhparent = relation JOIN pg_class ON pg_class.oid = inhrelid
    WHERE relispartition OR event = 'UPDATE'
), fired (table_name, event, relation, kind, name, mode, sql) AS (
    SELECT table_name, event, relation, 'trigger', tgname, tgenabled, (SELECT prosrc FROM pg_proc WHERE oid = tgfoid)
    FROM written JOIN pg_trigger ON tgrelid = relation
    WHERE tgtype & CASE event WHEN 'INSERT' THEN 4 WHEN 'DELETE' THEN 8 ELSE 16 END > 0 AND (is_target OR tgtype & 1 = 1)
        AND tgname !~ '^redrive_'
        AND NOT EXISTS (SELECT FROM pg_constraint WHERE oid = tgconstraint AND contype <> 't')
        AND (event <> 'UPDATE' OR cardinality(tgattr) = 0 OR EXISTS (
            SELECT FROM pg_attribute
            WHERE attrelid = relation AND attnum = ANY (tgattr) AND (attname = ANY (columns) OR attgenerated <> '')))
    UNION
    SELECT table_name, event, relation, 'rule', rulename, ev_enabled, pg_get_ruledef(pg_rewrite.oid)
    FROM written JOIN pg_rewrite ON ev_class = relation
    WHERE is_target AND ev_type = CASE event WHEN 'INSERT' THEN '3' WHEN 'DELETE' THEN '4' ELSE '2' END
)
SELECT table_name, CAST(name AS text), kind, event, sql,
    format('ALTER TABLE ONLY %s DISABLE %s %I', CAST(relation AS regclass), kind, name) AS disable,
    format(
        'ALTER TABLE ONLY %s ENABLE %s %s %I', CAST(relation AS regclass), CASE mode WHEN 'A' THEN 'ALWAYS' END, kind, name
    ) AS enable,
    CASE WHEN NOT pg_has_role(relowner, 'USAGE') THEN CAST(CAST(relowner AS regrole) AS text) END AS missing_role
FROM fired JOIN pg_class ON pg_class.oid = relation
WHERE mode IN ('O', 'A')
ORDER BY relation, name

-- name: restore_triggers (sqlite)
-- Every trigger on the written tables, in the order of creation.
SELECT tbl_name AS table_name, name, sql, 'DROP TRIGGER IF EXISTS "' || replace(name, '"', '""') || '"' AS disable
FROM sqlite_master
WHERE type = 'trigger' AND tbl_name COLLATE NOCASE IN (SELECT json_extract(value, '$.table') FROM json_each(:writes))
ORDER BY rowid

-- name: select_restored
-- A template: the live rows that have the same key as an archived row.
SELECT {columns} FROM {table} WHERE ({key}) IN (SELECT {key} FROM ({rows}) AS archived)
