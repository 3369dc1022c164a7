-- Statements for archiving and restoring rows.

-- name: archive_columns (postgres)
-- Each column's name, type, whether it is generated, whether an INSERT must set it, and its default. The type has no
-- length, because a cast would truncate a value that no longer fits.
SELECT attname, format_type(atttypid, -1), attgenerated <> '',
    attnotnull AND NOT atthasdef AND attidentity = '', pg_get_expr(adbin, adrelid)
FROM pg_attribute LEFT JOIN pg_attrdef ON adrelid = attrelid AND adnum = attnum
WHERE attrelid = to_regclass(:name) AND attnum > 0 AND NOT attisdropped
ORDER BY attnum

-- name: archive_columns (sqlite)
SELECT name, '', hidden > 1, "notnull" AND dflt_value IS NULL AND hidden = 0, dflt_value
FROM pragma_table_xinfo(:name) WHERE hidden <> 1 ORDER BY cid

-- name: archive_column_types (postgres)
-- For each table, the names and types of archive_columns.
SELECT (
    SELECT json_object_agg(attname, format_type(atttypid, -1) ORDER BY attnum) FROM pg_attribute
    WHERE attrelid = to_regclass(name) AND attnum > 0 AND NOT attisdropped)
FROM unnest(CAST(:tables AS text[])) WITH ORDINALITY AS listed (name, place)
ORDER BY place

-- name: exact_text (postgres)
-- Make the text form of values exact, whatever the role's settings are.
SELECT set_config('extra_float_digits', '3', true), set_config('intervalstyle', 'postgres', true),
    set_config('bytea_output', 'hex', true), set_config('xmloption', 'content', true)

-- name: archived_rows
-- This statement and the following ones are templates.
SELECT {columns} FROM {source}

-- name: select_archived
SELECT {column} FROM ({rows}) AS archived WHERE {test}

-- name: live_row_exists
EXISTS (SELECT 1 FROM {table} AS live WHERE {test})

-- name: live_value
(SELECT {value} FROM {table} AS {alias} WHERE {test})

-- name: insert_archived (postgres)
INSERT INTO {table} ({columns}) OVERRIDING SYSTEM VALUE SELECT {columns} FROM ({rows}) AS archived

-- name: insert_archived (sqlite)
-- OR ABORT overrides a table's ON CONFLICT REPLACE, which would delete the live row.
INSERT OR ABORT INTO {table} ({columns}) SELECT {columns} FROM ({rows}) AS archived

-- name: relink_archived (postgres)
UPDATE {table} AS live SET {assignments} FROM ({rows}) AS archived WHERE {test}

-- name: relink_archived (sqlite)
UPDATE OR ABORT {table} AS live SET {assignments} FROM ({rows}) AS archived WHERE {test}
