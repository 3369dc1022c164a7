-- Workers' reports about their queues, duties and declared services.

-- name: queue_stops
SELECT queue, activity, reason, since_at, seen_at FROM {schema}.queue_stop ORDER BY queue, activity

-- name: queue_stop_record
-- A stop continues while its reason stays the same. $1 queue $2 activity $3 reason $4 now
INSERT INTO {schema}.queue_stop AS s (queue, activity, reason, since_at, seen_at)
VALUES ($1::text, $2::text, $3::text, $4::bigint, $4::bigint)
ON CONFLICT (queue, activity) DO UPDATE SET reason = excluded.reason, seen_at = excluded.seen_at,
  since_at = CASE WHEN s.reason = excluded.reason THEN least(s.since_at, excluded.since_at) ELSE excluded.since_at END

-- name: queue_stop_end
-- $1 queue $2 activity
DELETE FROM {schema}.queue_stop WHERE queue = $1::text AND activity = $2::text

-- name: stream_started
-- $1 ledger ID $2 stream $3 handler
SELECT 1 FROM {schema}.stream_start WHERE ledger_id = $1::text AND stream = $2::text AND handler = $3::text

-- name: stream_start_record
-- $1 ledger ID $2 stream $3 handler
INSERT INTO {schema}.stream_start (ledger_id, stream, handler) VALUES ($1::text, $2::text, $3::text) ON CONFLICT DO NOTHING

-- name: services_in_use
SELECT digest, seen_at FROM {schema}.services_in_use ORDER BY digest

-- name: services_use_record
-- $1 digest $2 now
INSERT INTO {schema}.services_in_use (digest, seen_at) VALUES ($1::text, $2::bigint)
ON CONFLICT (digest) DO UPDATE SET seen_at = excluded.seen_at

-- name: services_use_delete
DELETE FROM {schema}.services_in_use WHERE digest = $1::text
