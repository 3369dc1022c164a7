-- Ledger retention of keyless work, which leaves no tombstone.

-- name: keyless_deliveries
-- The ID and key of deliveries, and whether the key names a series of jobs with random IDs. $1 seqs
SELECT seq, delivery_id, handler, tenant, key, event_seq, if_pending IS NOT NULL FROM {schema}.delivery
WHERE seq = ANY ($1::text::bigint[])

-- name: keyless_events
-- The ID and key of the given events whose payload and deliveries have been deleted. $1 event_seqs
SELECT event_seq, event_id, tenant, event_key FROM {schema}.event
WHERE event_seq = ANY ($1::text::bigint[]) AND purged_at + 0 IS NOT NULL
  AND NOT EXISTS (SELECT 1 FROM {schema}.delivery d WHERE d.event_seq = event.event_seq OFFSET 0)

-- name: keyless_forget_identities (postgres)
-- $1 concatenated delivery IDs
DELETE FROM {schema}.identity
WHERE delivery_id = ANY (ARRAY(SELECT substr($1::bytea, start, 16) FROM generate_series(1, length($1::bytea), 16) start))

-- name: keyless_forget_identities (sqlite)
-- The highest seq is kept because the next seq is derived from it. ?1 seqs
DELETE FROM identity WHERE seq IN (SELECT value FROM json_each(?1)) AND seq < (SELECT max(seq) FROM identity)

-- name: keyless_forget_events (postgres)
-- $1 event_seqs
DELETE FROM {schema}.event WHERE event_seq = ANY ($1::text::bigint[])

-- name: keyless_forget_events (sqlite)
-- The highest event_seq is kept because the next one is derived from it.
DELETE FROM event
WHERE event_seq IN (SELECT value FROM json_each(?1)) AND event_seq < (SELECT max(event_seq) FROM event)
