-- The repeated reuse check of after_delete jobs. See sweeps/runs/late_jobs.py.

-- name: reuse_runnable_jobs
-- A handler's jobs that are unfinished or can be replayed. $1 handler $2 first seq $3 end of the range
SELECT d.seq, d.key, d.tenant, d.destination, d.payload,
       (SELECT o.options FROM {schema}.job_options o WHERE o.seq = d.seq)
FROM {schema}.delivery d
WHERE d.seq >= $2::bigint AND d.seq < $3::bigint AND d.handler || '' = $1::text
  AND (SELECT s.disposition <= 1 OR (s.disposition = 4 AND (
         SELECT count(*) FROM {schema}.dead_letter l WHERE l.seq = s.seq AND l.state || '' = 'open') > 0)
       FROM {schema}.delivery_state s WHERE s.seq = d.seq)

-- name: reuse_job_source
-- A job's open dead letter, and the values for its withheld replacement. Those from the hash on are in the order of
-- NewDelivery. $1 seq
SELECT (SELECT max(l.dead_letter) FROM {schema}.dead_letter l WHERE l.seq = d.seq AND l.state || '' = 'open'),
       d.handler, d.tenant, d.key, d.policy_version,
       i.payload_hash, d.payload, d.content_type, d.scope, d.envelope_version,
       (SELECT s.priority FROM {schema}.delivery_state s WHERE s.seq = d.seq)
FROM {schema}.delivery d
JOIN {schema}.identity i ON i.delivery_id = d.delivery_id
WHERE d.seq = $1::bigint

-- name: reuse_job_key
-- $1 seq
SELECT key FROM {schema}.delivery WHERE seq = $1::bigint
