-- Queries that check a policy against its tables.

-- name: index_keys (postgres)
-- Each index's name, its key columns with NULL for an expression, whether it is partial, and whether it is valid.
SELECT
    CAST(relname AS text),
    ARRAY(
        SELECT CAST(attname AS text)
        FROM unnest(indkey) WITH ORDINALITY AS part (number, place)
        LEFT JOIN pg_attribute ON attrelid = indrelid AND attnum = number
        WHERE place <= indnkeyatts
        ORDER BY place),
    indpred IS NOT NULL, indisvalid
FROM pg_index JOIN pg_class ON pg_class.oid = indexrelid
WHERE indrelid = CAST(:name AS regclass)

-- name: partial_indexes (sqlite)
SELECT name FROM pragma_index_list(:name) WHERE partial

-- name: prefer_indexes (postgres)
-- Make the planner use an index wherever it can, and plan every partition.
SELECT set_config(name, 'off', true)
FROM unnest(ARRAY['enable_seqscan', 'enable_sort', 'enable_partition_pruning', 'constraint_exclusion']) AS name
