-- Foreign keys and other properties of the application's tables.

-- name: foreign_keys (postgres)
-- One row per column pair: table, constraint ID, column, referenced table and column, ON DELETE action, and whether the
-- key is checked at commit, enforced (since version 18) and validated. Omits keys that a partition inherits
-- from its parent, but keeps those that reference a partition through its parent.
SELECT
    CAST(CAST(conrelid AS regclass) AS text), CAST(found.oid AS bigint), own.attname,
    CAST(CAST(confrelid AS regclass) AS text), other.attname,
    CASE WHEN NOT is_enforced THEN 'NO ACTION' WHEN confdeltype = 'c' THEN 'CASCADE' WHEN confdeltype = 'n' THEN 'SET NULL'
        WHEN confdeltype = 'd' THEN 'SET DEFAULT' ELSE 'NO ACTION' END,
    is_enforced AND condeferred AND confdeltype = 'a', is_enforced, convalidated
FROM pg_constraint AS found
CROSS JOIN coalesce(convalidated OR CAST(to_jsonb(found) ->> 'conenforced' AS boolean), true) AS is_enforced
CROSS JOIN unnest(conkey, confkey) WITH ORDINALITY AS pair (own, other, place)
JOIN pg_attribute AS own ON own.attrelid = conrelid AND own.attnum = pair.own
JOIN pg_attribute AS other ON other.attrelid = confrelid AND other.attnum = pair.other
WHERE contype = 'f' AND NOT EXISTS (
    SELECT FROM pg_constraint AS whole WHERE whole.oid = found.conparentid AND whole.conrelid <> found.conrelid)
ORDER BY 1, 2, place

-- name: foreign_keys (sqlite)
-- SQLite does not report which keys are deferred. They count as deferred if all of the table's keys are, as in Django.
SELECT
    one.name, found.id, found."from", found."table",
    coalesce(found."to", (SELECT name FROM pragma_table_info(found."table") WHERE pk = found.seq + 1)), found.on_delete,
    found.on_delete = 'NO ACTION'
        AND length(one.sql) - length(replace(upper(one.sql), 'INITIALLY DEFERRED', ''))
            = length('INITIALLY DEFERRED') * (SELECT count(DISTINCT id) FROM pragma_foreign_key_list(one.name)), 1, 0
FROM sqlite_master AS one, pragma_foreign_key_list(one.name) AS found
WHERE one.type = 'table'
ORDER BY one.name, found.id, found.seq

-- name: loose_columns (postgres)
-- The table's columns with a nondeterministic collation, under which different strings can be equal.
SELECT attname FROM pg_attribute JOIN pg_collation ON pg_collation.oid = attcollation
WHERE attrelid = CAST(:name AS regclass) AND NOT collisdeterministic

-- name: heirs (postgres)
SELECT CAST(CAST(min(inhrelid) AS regclass) AS text) FROM pg_inherits JOIN pg_class ON pg_class.oid = inhparent
WHERE inhparent = CAST(:name AS regclass) AND relkind = 'r'
