-- Open dead letters are incidents until somebody acknowledges them.

-- name: letters_acknowledge
-- $1 dead letters $2 now
UPDATE {schema}.dead_letter SET acknowledged_at = $2::bigint
WHERE dead_letter = ANY (ARRAY(SELECT j.value FROM unnest($1::text::bigint[]) AS j (value)))
  AND state || '' = 'open' AND acknowledged_at IS NULL

-- name: letters_unacknowledged
-- The newest ones by failure, as dead_work.DeadGroup. All customers' endpoints form one group, without a handler.
-- $1 tenant, or null for all $2 the reason that an endpoint records when its customer disables it $3 cap $4 ignored handler
WITH letters AS MATERIALIZED (
  SELECT dead_letter, seq, handler, destination, category, died_at, CASE WHEN cause = 'imported' THEN scope END AS task,
         handler = 'webhook' AND destination IN (SELECT destination_id FROM {schema}.managed_endpoint) AS is_endpoint
  FROM (
    SELECT * FROM (SELECT * FROM {schema}.dead_letter WHERE state = 'open' AND acknowledged_at IS NULL AND $1::text IS NULL
                   ORDER BY died_at DESC LIMIT $3::bigint) AS of_all
    UNION ALL
    SELECT * FROM (SELECT * FROM {schema}.dead_letter WHERE state = 'open' AND acknowledged_at + 0 IS NULL AND tenant = $1::text
                   ORDER BY dead_letter + 0 DESC LIMIT $3::bigint) AS of_tenant
  ) AS newest
  WHERE handler <> $4::text
    AND destination NOT IN (SELECT destination_id FROM {schema}.destination WHERE enabled = 0 AND disabled_why = $2::text)
), grouped (handler, destination, task, category, status, error, location, size, since_at, newest) AS (
  SELECT l.handler, CASE WHEN l.handler = 'webhook' THEN l.destination END, l.task, l.category, a.status,
         CASE WHEN a.status IS NULL THEN a.excerpt END, a.location, count(*), min(l.died_at), max(l.dead_letter)
  FROM letters l LEFT JOIN {schema}.attempt a
    ON a.seq = l.seq AND a.fence = (SELECT max(n.fence) FROM {schema}.attempt n WHERE n.seq = l.seq)
  WHERE NOT l.is_endpoint GROUP BY 1, 2, 3, 4, 5, 6, 7
  UNION ALL
  SELECT '', NULL, NULL, '', NULL, NULL, NULL, count(*), min(died_at), max(dead_letter)
  FROM letters WHERE is_endpoint GROUP BY is_endpoint
)
SELECT g.handler, g.destination, g.task, g.category, g.status, g.error, g.location, g.size, g.since_at, t.name, t.tenant,
       (SELECT d.delivery_id FROM {schema}.delivery d
        WHERE d.seq = (SELECT x.seq FROM {schema}.dead_letter x WHERE x.dead_letter = g.newest))
FROM grouped g LEFT JOIN {schema}.destination t ON t.destination_id = g.destination
ORDER BY g.newest DESC
