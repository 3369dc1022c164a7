-- Failure callbacks. See lifecycle/failure_callbacks.py.

-- name: callback_source
-- A dead letter's job, its stored payload, and its last attempt if it has one. $1 seq $2 generation
SELECT d.delivery_id, d.tenant, d.scope, d.first_queued_at, d.payload, i.payload_hash, d.content_type, d.envelope_version,
       d.handler, l.cause, l.category, l.attempts, a.excerpt, a.location, a.message
FROM {schema}.delivery d
JOIN {schema}.identity i ON i.delivery_id = d.delivery_id
JOIN {schema}.dead_letter l ON l.seq = d.seq AND l.generation = $2::integer
LEFT JOIN {schema}.attempt a ON a.seq = d.seq AND a.fence = (
  SELECT max(b.fence) FROM {schema}.attempt b WHERE b.seq = $1::bigint AND b.generation = $2::integer)
WHERE d.seq = $1::bigint

-- name: callback_handler
-- The settings of a callback's new jobs. An earlier release registered no pool or priority. $1 handler
SELECT envelope_version, policy_version, pool, coalesce(priority, 2) FROM {schema}.handler WHERE handler = $1::text

-- name: callback_job_attempted
-- Whether a job has started an attempt in a later generation. $1 seq $2 generation
SELECT EXISTS (SELECT 1 FROM {schema}.attempt WHERE seq = $1::bigint AND generation > $2::integer)
    OR EXISTS (SELECT 1 FROM {schema}.delivery_state
               WHERE seq = $1::bigint AND disposition + 0 = 1 AND generation > $2::integer)
