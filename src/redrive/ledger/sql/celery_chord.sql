-- Celery's chords. See lifecycle/chords.py.

-- name: celery_chord_lock
-- $1 id $2 now $3 tenant
INSERT INTO {schema}.celery_state (id, updated_at, tenant, kind, part, status)
VALUES ($1::bytea, $2::bigint, $3::text, 'chord', '', 'open')
ON CONFLICT (id, kind, part) DO UPDATE SET updated_at = excluded.updated_at
RETURNING kind, part, tenant, seq, status, value

-- name: celery_chord_read
SELECT kind, part, tenant, seq, status, value FROM {schema}.celery_state WHERE id = $1::bytea ORDER BY state + 0

-- name: celery_chord_recovered
DELETE FROM {schema}.celery_state WHERE id = $1::bytea AND kind = 'failure' AND part = $2::text

-- name: celery_chord_clear
DELETE FROM {schema}.celery_state WHERE id = $1::bytea AND kind IN ('chord', 'header', 'part', 'failure', 'errbacks')

-- name: celery_cancellation_take
-- $1 seq
DELETE FROM {schema}.celery_state WHERE seq = $1::bigint AND kind = 'cancelled'
RETURNING id, tenant, status, value, (SELECT i.payload_hash FROM {schema}.identity i WHERE i.delivery_id = celery_state.id)

-- name: celery_cancellations_drop
DELETE FROM {schema}.celery_state WHERE kind = 'cancelled'

-- name: celery_errbacks_count
-- The number of these jobs whose own errbacks, or whose chord's, have run. $1 seqs
SELECT count(DISTINCT s.seq) FROM {schema}.celery_state s
WHERE s.seq = ANY (ARRAY(SELECT j.value FROM unnest($1::text::bigint[]) AS j (value))) AND s.kind IN ('errbacks', 'failure')
  AND (SELECT count(*) FROM {schema}.celery_state e WHERE e.id = s.id AND e.kind = 'errbacks') > 0
