-- Copying a ledger. Placeholders in braces are replaced with quoted identifiers.

-- name: read (sqlite)
-- A statement called read_TABLE replaces this one for a table that has other columns on PostgreSQL.
SELECT * FROM {table}

-- name: read_delivery (sqlite)
SELECT d.*, (SELECT i.payload_hash FROM identity i WHERE i.seq = d.seq) AS payload_hash FROM delivery d

-- name: read_destination (sqlite)
-- The added columns are filled in afterwards, from destination_policies.
SELECT *, NULL AS policy_version, NULL AS max_attempts, NULL AS max_age FROM destination

-- name: read_repeat (sqlite)
SELECT *, row_number() OVER (ORDER BY seq, number) AS repeat FROM repeat

-- name: read_repeat_count (sqlite)
-- PostgreSQL splits this counter and the next two by session.
SELECT *, 0 AS session FROM repeat_count

-- name: read_rejection (sqlite)
SELECT *, 0 AS session FROM rejection

-- name: read_receiver_duplicate (sqlite)
SELECT *, 0 AS session FROM receiver_duplicate

-- name: destination_policies (sqlite)
SELECT destination_id, json_extract(settings, '$.policy') FROM destination

-- name: count (sqlite)
SELECT count(*) FROM {table}

-- name: retire (sqlite)
-- Each write transaction begins by updating ledger time.
CREATE TRIGGER redrive_retired BEFORE UPDATE ON ledger_time
BEGIN SELECT RAISE(ABORT, 'redrive: this ledger was copied to PostgreSQL'); END

-- name: reopen (sqlite)
DROP TRIGGER redrive_retired

-- name: retirement (sqlite)
-- The audit entry of the copy that made this ledger read-only, if any.
SELECT audit, digest, after FROM audit
WHERE target = 'ledger' AND action = 'ledger.copied'
  AND EXISTS (SELECT 1 FROM sqlite_schema WHERE name = 'redrive_retired')
ORDER BY audit DESC LIMIT 1

-- name: has_entry (postgres)
SELECT 1 FROM {schema}.audit WHERE audit = $1::bigint AND digest = $2::bytea

-- name: columns (postgres)
SELECT c.relname::text, array_agg(a.attname::text)
FROM pg_class c JOIN pg_attribute a ON a.attrelid = c.oid
WHERE c.relnamespace = '{schema}'::regnamespace AND c.relkind IN ('r', 'p') AND a.attnum > 0 AND NOT a.attisdropped
GROUP BY 1

-- name: sequences (postgres)
-- Each sequence, with the table and column that own it, if any.
SELECT s.oid::bigint, s.relname::text, t.relname::text, a.attname::text
FROM pg_class s
LEFT JOIN pg_depend d ON d.classid = 'pg_class'::regclass AND d.objid = s.oid AND d.deptype IN ('a', 'i')
LEFT JOIN pg_class t ON t.oid = d.refobjid
LEFT JOIN pg_attribute a ON a.attrelid = t.oid AND a.attnum = d.refobjsubid
WHERE s.relnamespace = '{schema}'::regnamespace AND s.relkind = 'S'

-- name: advance (postgres)
SELECT setval($1::bigint::regclass, max({columns})) FROM {schema}.{table}

-- name: lock (postgres)
LOCK TABLE {schema}.{table} IN EXCLUSIVE MODE

-- name: any_row (postgres)
SELECT 1 FROM {schema}.{table} LIMIT 1

-- name: disable_triggers (postgres)
-- The triggers reject inserts of finished work. Unlike session_replication_role, this needs no superuser.
ALTER TABLE {schema}.{table} DISABLE TRIGGER USER

-- name: enable_triggers (postgres)
ALTER TABLE {schema}.{table} ENABLE TRIGGER USER

-- name: clear (postgres)
DELETE FROM {schema}.{table}

-- name: write (postgres)
COPY {schema}.{table} ({columns}) FROM STDIN

-- name: analyze (postgres)
ANALYZE {schema}.{table}
