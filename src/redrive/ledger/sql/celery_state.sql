-- The states of Celery's tasks and workflows.

-- name: celery_state_put
-- $1 id $2 now $3 kind $4 part $5 tenant $6 seq $7 status $8 value
INSERT INTO {schema}.celery_state (id, updated_at, kind, part, tenant, seq, status, value)
VALUES ($1::bytea, $2::bigint, $3::text, $4::text, $5::text, $6::bigint, $7::text, $8::text)
ON CONFLICT (id, kind, part) DO UPDATE SET tenant = excluded.tenant, seq = excluded.seq, status = excluded.status,
  value = excluded.value, updated_at = excluded.updated_at

-- name: celery_state_find
SELECT kind, part, tenant, seq, status, value FROM {schema}.celery_state
WHERE id = $1::bytea AND kind = $2::text AND part = $3::text

-- name: celery_state_delete
DELETE FROM {schema}.celery_state WHERE id = $1::bytea AND kind = $2::text

-- name: celery_task_find
-- A task's latest job, with its result and the task's state. Always one row. $1 id
SELECT s.seq, d.delivery_id, d.tenant, d.content_type, s.disposition, s.last_category, r.value, r.omitted,
       (SELECT a.ended_at FROM {schema}.attempt a WHERE a.seq = s.seq AND a.fence = s.fence),
       c.kind, c.part, c.tenant, c.seq, c.status, c.value
FROM (SELECT coalesce((SELECT p.seq FROM {schema}.celery_state p WHERE p.id = $1::bytea AND p.kind = 'job'),
                      (SELECT i.seq FROM {schema}.identity i WHERE i.delivery_id = $1::bytea)) AS seq) AS latest
LEFT JOIN {schema}.delivery_state s ON s.seq = latest.seq
LEFT JOIN {schema}.delivery d ON d.seq = latest.seq
LEFT JOIN {schema}.job_result r ON r.seq = latest.seq
LEFT JOIN {schema}.celery_state c ON c.id = $1::bytea AND c.kind = 'task'

-- name: celery_task_jobs
-- Every job of a task, newest first. $1 id
SELECT seq, tenant, handler FROM {schema}.delivery WHERE seq = ANY (ARRAY(
  SELECT seq FROM {schema}.identity WHERE delivery_id = $1::bytea
  UNION ALL SELECT seq FROM {schema}.celery_state WHERE id = $1::bytea AND kind = 'repeat')) ORDER BY seq DESC

-- name: celery_job_is_repeat
SELECT 1 FROM {schema}.celery_state WHERE seq = $1::bigint AND kind = 'repeat'

-- name: purge_celery_states
-- $1 seqs
DELETE FROM {schema}.celery_state WHERE seq = ANY (ARRAY(SELECT j.value FROM unnest($1::text::bigint[]) AS j (value)))

-- name: purge_jobless_celery_states
-- A chord's rows stay while it is joining or has a failed member's job. If it is open, they stay for another year,
-- after which its other members were never sent, or ended without a result. $1 cutoff $2 limit
DELETE FROM {schema}.celery_state WHERE updated_at <= $1::bigint AND state = ANY (ARRAY(
  SELECT s.state FROM {schema}.celery_state s WHERE s.seq IS NULL AND s.updated_at <= $1::bigint AND NOT EXISTS (
    SELECT 1 FROM {schema}.celery_state c WHERE c.id = s.id AND c.kind IN ('chord', 'failure')
      AND (c.seq IS NOT NULL OR (c.status = 'open' AND c.updated_at + 31536000000000 > $1::bigint)))
  LIMIT $2::bigint))

-- name: erase_celery_states
-- $1 tenant $2 limit
DELETE FROM {schema}.celery_state
WHERE state = ANY (ARRAY(SELECT state FROM {schema}.celery_state WHERE tenant = $1::text LIMIT $2::bigint))

-- name: sensitive_erase_celery_states
-- $1 seqs
UPDATE {schema}.celery_state SET value = NULL
WHERE seq = ANY (ARRAY(SELECT j.value FROM unnest($1::text::bigint[]) AS j (value))) AND substr(value, 1, 10) = 'encrypted:'

-- name: sensitive_erase_jobless_celery_states
UPDATE {schema}.celery_state SET value = NULL WHERE seq IS NULL AND substr(value, 1, 10) = 'encrypted:'

-- name: rekey_celery_state_page
SELECT state, tenant, CASE WHEN substr(value, 1, 10) = 'encrypted:' THEN value END
FROM {schema}.celery_state WHERE state > $1::bigint ORDER BY state LIMIT $2::bigint

-- name: rekey_celery_state_update
UPDATE {schema}.celery_state SET value = $3::text WHERE state = $1::bigint AND value = $2::text
