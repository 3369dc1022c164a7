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

-- name: reuse_job_key
-- $1 seq
SELECT key FROM {schema}.delivery WHERE seq = $1::bigint
