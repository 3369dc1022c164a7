-- Links from jobs to the jobs whose handlers enqueued them.

-- name: ancestors
-- A job and its ancestors, nearest first, up to the first one that retention has deleted. $1 seq $2 most ancestors
WITH RECURSIVE chain (depth, parent, handler, tenant) AS (
  SELECT 0, parent, handler, tenant FROM {schema}.delivery WHERE seq = $1::bigint
  UNION ALL
  SELECT c.depth + 1, d.parent, d.handler, d.tenant
  FROM chain c JOIN {schema}.identity i ON i.delivery_id = c.parent JOIN {schema}.delivery d ON d.seq = i.seq
  WHERE c.depth < $2::integer
)
SELECT parent, handler, tenant FROM chain ORDER BY depth

-- name: doctor_origins
-- The parents and uniqueness options of the sampled deliveries that have either. $1 first seq
SELECT seq, parent, if_pending FROM {schema}.delivery
WHERE seq >= $1::bigint AND (parent IS NOT NULL OR if_pending IS NOT NULL)
