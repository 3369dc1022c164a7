-- The ledger's size and growth, and the old snapshots that keep deleted rows on disk.

-- name: storage_size (postgres)
-- The size of the ledger's tables and indexes. Tables that stay small are omitted, and so are the application's, if it
-- shares the schema.
SELECT coalesce(sum(pg_total_relation_size(oid)), 0)::bigint FROM pg_class
WHERE relnamespace = (SELECT relnamespace FROM pg_class WHERE oid = '{schema}.ledger'::regclass)
  AND relname IN ('identity', 'event', 'delivery', 'delivery_state', 'attempt', 'transition', 'generation', 'dead_letter',
                  'repeat', 'repeat_count', 'pending_key', 'job_result', 'job_progress', 'job_occurrence', 'redrive',
                  'order_member', 'order_queue', 'order_turn', 'order_wakeup', 'tenant_schedule', 'tenant_occurrence',
                  'batch', 'batch_member', 'batch_callback', 'batch_watch',
                  'redrive_item', 'foreign_letter', 'audit', 'worker', 'policy', 'pause', 'gate_event', 'destination',
                  'tenant_minute', 'work_counter', 'handler_period', 'error_stack', 'job_options', 'job_checkpoint',
                  'foreign_task', 'message_tombstone', 'pending_erasure', 'celery_state')

-- name: storage_size (sqlite)
SELECT page_count * page_size FROM pragma_page_count, pragma_page_size

-- name: storage_seqs
-- Find the deliveries enqueued after a time by binary search: the seq before the first, and the last seq. $1 time
WITH RECURSIVE search (low, high) AS (
  SELECT coalesce((SELECT min(seq) FROM {schema}.delivery), 1), coalesce((SELECT max(seq) FROM {schema}.delivery), 0) + 1
  UNION ALL
  SELECT CASE WHEN d.first_queued_at > $1::bigint THEN s.low ELSE least(d.seq + 1, s.high) END,
         CASE WHEN d.first_queued_at > $1::bigint THEN (s.low + s.high) / 2 ELSE s.high END
  FROM search s CROSS JOIN {schema}.delivery d
  WHERE s.low < s.high AND d.seq = (SELECT min(seq) FROM {schema}.delivery WHERE seq >= (s.low + s.high) / 2)
)
SELECT max(low) - 1, max(high) - 1 FROM search

-- name: storage_sample (postgres)
-- The measurements of deliveries, as storage._Sample. This reads no payload. $1 seqs
SELECT (SELECT s.disposition FROM {schema}.delivery_state s WHERE s.seq = d.seq),
       (SELECT count(*) FROM {schema}.attempt a WHERE a.seq = d.seq),
       coalesce(pg_column_size(d.payload), e.payload_bytes), e.fan_out,
       d.delivery_id, e.event_id, d.handler, d.tenant, d.destination, d.key, d.if_pending IS NOT NULL
FROM unnest($1::text::bigint[]) AS j (seq)
CROSS JOIN LATERAL (SELECT * FROM {schema}.delivery d WHERE d.seq = j.seq OFFSET 0) AS d
LEFT JOIN LATERAL (SELECT pg_column_size(e.payload) AS payload_bytes, e.fan_out, e.event_id FROM {schema}.event e
                   WHERE e.event_seq = d.event_seq OFFSET 0) AS e ON true

-- name: storage_sample (sqlite)
SELECT (SELECT s.disposition FROM delivery_state s WHERE s.seq = d.seq),
       (SELECT count(*) FROM attempt a WHERE a.seq = d.seq),
       coalesce(length(d.payload), length(e.payload)), e.fan_out,
       d.delivery_id, e.event_id, d.handler, d.tenant, d.destination, d.key, d.if_pending IS NOT NULL
FROM json_each(?1) j CROSS JOIN delivery d ON d.seq = j.value LEFT JOIN event e ON e.event_seq = d.event_seq

-- name: snapshot_holders (postgres)
-- Everything that stops VACUUM in this database, oldest first, as snapshots.SnapshotHolder. Without pg_monitor, the start
-- of another user's transaction is null. Autovacuum workers have no user, and VACUUM ignores other VACUUMs.
-- Every snapshot is as old as the server's oldest open write, so writes in other databases count too. A session of unknown
-- age is not blamed for a snapshot that is old only for that reason.
WITH writer (xid) AS (SELECT backend_xid FROM pg_stat_activity UNION ALL SELECT transaction FROM pg_prepared_xacts),
holder (kind, name, pid, username, transactions, since, database) AS (
  SELECT CASE WHEN a.datid IS NULL THEN 'standby' ELSE 'session' END, a.application_name, a.pid, a.usename::text,
         CASE WHEN a.datname <> current_database()
                OR (a.datid IS NOT NULL AND a.xact_start IS NULL AND a.backend_xmin IN (SELECT xid FROM writer))
              THEN age(a.backend_xid) ELSE greatest(age(a.backend_xmin), age(a.backend_xid)) END,
         CASE WHEN a.datid IS NOT NULL THEN a.xact_start END, a.datname::text
  FROM pg_stat_activity a
  WHERE a.usesysid IS NOT NULL AND a.pid <> pg_backend_pid()
    AND a.pid NOT IN (SELECT pid FROM pg_stat_progress_vacuum)
  UNION ALL
  SELECT 'replication_slot', slot_name::text, active_pid, NULL, age(xmin), NULL, NULL FROM pg_replication_slots
  UNION ALL
  SELECT 'prepared_transaction', gid, NULL, owner::text, age(transaction), prepared, database::text FROM pg_prepared_xacts
)
SELECT kind, name, pid, username, transactions, floor(extract(epoch FROM clock_timestamp() - since))::bigint,
       nullif(database, current_database())
FROM holder WHERE transactions IS NOT NULL
ORDER BY transactions DESC, since
