-- Catalog queries that SQLAlchemy's reflection does not provide.

-- name: inheritance (postgres)
-- Each partition or inheriting table, its parent, and whether the parent is partitioned.
SELECT CAST(CAST(inhrelid AS regclass) AS text), CAST(CAST(inhparent AS regclass) AS text), relkind = 'p'
FROM pg_inherits JOIN pg_class ON pg_class.oid = inhparent
WHERE relkind IN ('r', 'p')

-- name: unique_keys (postgres)
-- Unique indexes on plain columns that cover every row.
SELECT array_agg(CAST(attname AS text) ORDER BY place)
FROM pg_index
CROSS JOIN unnest(indkey) WITH ORDINALITY AS part (number, place)
JOIN pg_attribute ON attrelid = indrelid AND attnum = number
WHERE indrelid = CAST(:name AS regclass) AND indisunique AND indisvalid AND indpred IS NULL AND indexprs IS NULL
    AND place <= indnkeyatts
GROUP BY indexrelid, indisprimary
ORDER BY indisprimary DESC, indexrelid

-- name: index_columns (sqlite)
-- Indexes that cover every row. The column is NULL for an expression, on which reflection would emit a warning.
SELECT list.name, list."unique", info.name
FROM pragma_index_list(:name) AS list, pragma_index_info(list.name) AS info
WHERE NOT list.partial
ORDER BY list.name, info.seqno

-- name: cascades (postgres)
-- The foreign keys that delete or reset rows when a row of the listed tables, or of any table, is deleted.
SELECT replace(CAST(CAST(conrelid AS regclass) AS text), '"', ''), CAST(oid AS text) FROM pg_constraint
WHERE contype = 'f' AND confdeltype IN ('c', 'n', 'd') AND conparentid = 0 AND (
    CAST(:tables AS json) IS NULL
    OR confrelid = ANY (ARRAY(SELECT to_regclass(name) FROM json_array_elements_text(CAST(:tables AS json)) AS name))
)

-- name: cascades (sqlite)
SELECT child.name, json_array(foreign_key."from", foreign_key."table", foreign_key.on_delete)
FROM sqlite_master AS child, pragma_foreign_key_list(child.name) AS foreign_key
WHERE child.type = 'table' AND foreign_key.on_delete IN ('CASCADE', 'SET NULL', 'SET DEFAULT')
    AND (:tables IS NULL OR foreign_key."table" COLLATE NOCASE IN (SELECT value FROM json_each(:tables)))
