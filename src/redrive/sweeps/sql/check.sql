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

-- name: publication_without_identity (postgres)
-- A publication that publishes the table's changes of kind :event, if the table has no replica identity.
SELECT min(CAST(publication.pubname AS text))
FROM pg_class AS class, pg_publication AS publication
WHERE class.oid = CAST(:name AS regclass) AND relreplident <> 'f'
    AND CASE :event WHEN 'DELETE' THEN pubdelete ELSE pubupdate END
    AND pg_get_replica_identity_index(class.oid) IS NULL
    AND EXISTS (
        SELECT FROM pg_get_publication_tables(CAST(publication.pubname AS text)) AS published
        WHERE published.relid = class.oid OR published.relid IN (SELECT pg_partition_ancestors(class.oid)))

-- name: replacing_rules (postgres)
-- The enabled rules that run instead of :event, and whether each one does so for every row.
SELECT CAST(rulename AS text), CAST(ev_qual AS text) = '<>'
FROM pg_rewrite
WHERE ev_class = CAST(:name AS regclass) AND is_instead AND ev_enabled IN ('O', 'A')
    AND ev_type = CASE :event WHEN 'DELETE' THEN '4' ELSE '2' END

-- name: rejecting_triggers (postgres)
-- The application's enabled triggers on :event that can raise an error or, as BEFORE ROW triggers, skip the row.
SELECT CAST(tgname AS text)
FROM pg_trigger JOIN pg_proc ON pg_proc.oid = tgfoid
WHERE tgrelid = CAST(:name AS regclass) AND NOT tgisinternal AND tgenabled IN ('O', 'A') AND tgname !~ '^redrive'
    AND tgtype & CASE :event WHEN 'DELETE' THEN 8 ELSE 16 END > 0
    AND (prosrc ~* '\mraise\M(?!\s+(debug|log|info|notice|warning))' OR tgtype & 3 = 3 AND prosrc ~* 'return\s+null')

-- name: rejecting_triggers (sqlite)
SELECT name
FROM sqlite_master
WHERE type = 'trigger' AND tbl_name = :name COLLATE NOCASE AND name NOT LIKE 'redrive%'
    AND replace(sql, ' ', '') LIKE '%RAISE(%' AND substr(sql, 1, instr(upper(sql), 'BEGIN')) LIKE '%' || :event || '%'

-- name: foreign_key_definitions (postgres)
SELECT pg_get_constraintdef(oid)
FROM pg_constraint
WHERE contype = 'f' AND conrelid = CAST(:name AS regclass) AND CAST(:columns AS text[]) = ARRAY(
    SELECT CAST(attname AS text)
    FROM unnest(conkey) WITH ORDINALITY AS part (number, place)
    JOIN pg_attribute ON attrelid = conrelid AND attnum = number
    ORDER BY place)

-- name: row_security (postgres)
-- The current role, if row-level security restricts its access to the table.
SELECT quote_ident(current_user) WHERE row_security_active(to_regclass(:name))

-- name: deleted_row_counts (postgres)
-- The rows that this session and its triggers have recently deleted from each application table outside :excluded.
SELECT CAST(coalesce(pg_partition_root(relid), CAST(relid AS regclass)) AS text) AS table_name, sum(n_tup_del) AS deleted
FROM pg_stat_xact_user_tables
WHERE n_tup_del > 0 AND relname !~ '^redrive_'
    AND replace(CAST(CAST(relid AS regclass) AS text), '"', '') <> ALL (CAST(:excluded AS text[]))
GROUP BY 1
