-- Expressions and queries over archived rows. A row has its values in `cells`: see archive_keys.py for their order.
-- Installed indexes contain tagged_position, so it cannot change. On SQLite, it also reads a row that has no tags yet.

-- name: named_position (postgres)
array_position(columns, {name})

-- name: tagged_position (postgres)
(nullif(strpos(tags, {tag}), 0) + 4) / 6

-- name: tagged_position (sqlite)
iif(columns GLOB '#*', (nullif(instr(columns, {tag}), 0) - 2) / 6, json_extract(columns, '$.' || hex({name})))

-- name: stores_tags (postgres)
-- Returns no row if the archive is not installed.
SELECT relkind = 'v' FROM pg_class WHERE oid = to_regclass('redrive_archive_part')

-- name: stores_tags (sqlite)
SELECT EXISTS (SELECT 1 FROM sqlite_master WHERE name = 'redrive_archive_row_untagged')
FROM sqlite_master WHERE name = 'redrive_archive_part'

-- name: untagged_part (sqlite)
SELECT id, layout FROM redrive_archive_part
WHERE id = (SELECT part FROM redrive_archive_row INDEXED BY redrive_archive_row_untagged WHERE columns NOT GLOB '#*')

-- name: split_part (postgres)
-- Unlike jsonb, json can be as large as any text.
INSERT INTO redrive_archive_row (part, number, deleted_from, columns, cells)
SELECT :part, number, :deleted_from, CAST(:columns AS text[]), ARRAY(SELECT json_array_elements_text(cells))
FROM redrive_archive_part, json_array_elements(CAST(data AS json)) WITH ORDINALITY AS archived (cells, number)
WHERE archive = :archive AND position = :position

-- name: split_part (sqlite)
INSERT INTO redrive_archive_row (part, number, deleted_from, columns, cells)
SELECT :part, key + 1, :deleted_from, :columns, value FROM redrive_archive_part, json_each(data)
WHERE archive = :archive AND position = :position

-- name: cell_text (postgres)
cells[{position}]

-- name: cell_text (sqlite)
json_extract(cells, '$[' || {position} || ']')

-- name: cell_value (sqlite)
CASE WHEN json_type({row}, '$[' || {position} || '].text') IS NULL THEN redrive_archived({row}, {position})
ELSE CAST(redrive_archived({row}, {position}) AS TEXT) END

-- name: cells_size (postgres)
octet_length(array_to_string(cells, ''))

-- name: cells_size (sqlite)
length(cells)

-- name: current_table (postgres)
coalesce(
    (SELECT replace(CAST(CAST(oid AS regclass) AS text), '"', '') FROM pg_class WHERE oid = source),
    CASE WHEN to_regclass('"' || replace(table_name, '.', '"."') || '"') IS NOT NULL THEN table_name END)

-- name: current_table (sqlite)
(SELECT name FROM sqlite_master WHERE type = 'table' AND name = table_name COLLATE NOCASE)

-- name: can_read_table (postgres)
SELECT has_table_privilege(source, 'SELECT') AND NOT row_security_active(source) FROM to_regclass(:name) AS source

-- name: has_triggers (postgres)
-- Whether one of the tables has a trigger on DELETE (8) or UPDATE (16).
SELECT EXISTS (
    SELECT FROM pg_trigger WHERE NOT tgisinternal AND tgtype & 24 <> 0
        AND tgrelid IN (SELECT to_regclass(name) FROM json_array_elements_text(CAST(:tables AS json)) AS name))

-- name: has_triggers (sqlite)
SELECT EXISTS (
    SELECT 1 FROM sqlite_master
    WHERE type = 'trigger' AND '"' || tbl_name || '"' COLLATE NOCASE IN (SELECT value FROM json_each(:tables)))
