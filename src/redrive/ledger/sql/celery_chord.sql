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
DELETE FROM {schema}.celery_state WHERE id = $1::bytea AND kind IN ('header', 'part', 'failure')
