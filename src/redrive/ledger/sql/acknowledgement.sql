-- Open dead letters are incidents until somebody acknowledges them.

-- name: letters_acknowledge
-- Dead letters from before the upgrade to 0.9.0 have the time 0.
-- $1 dead letters $2 now
UPDATE {schema}.dead_letter SET acknowledged_at = $2::bigint
WHERE dead_letter = ANY (ARRAY(SELECT j.value FROM unnest($1::text::bigint[]) AS j (value)))
  AND state || '' = 'open' AND coalesce(acknowledged_at, 0) = 0

-- name: letters_unacknowledged
-- The newest ones that are not expected, by cause and line, for dead_groups.DeadGroup. All customers' endpoints form one
-- group, without a handler.
-- $1 tenant, or null for all $2 the reason that an endpoint records when its customer disables it $3 cap $4 ignored handler
-- $5 1, or 0 to group each endpoint's dead letters by failure too $6 $7 the period of death, which applies only without a tenant
WITH letters AS MATERIALIZED (
  SELECT dead_letter, seq, handler, destination, category, died_at, CASE WHEN cause = 'imported' THEN scope END AS task,
         tenant, coalesce(CASE WHEN cause = 'imported' THEN last_at END, died_at) AS failed_at,
         $5::integer = 1 AND handler = 'webhook'
           AND destination IN (SELECT destination_id FROM {schema}.managed_endpoint) AS is_endpoint
  FROM (
    SELECT * FROM (SELECT * FROM {schema}.dead_letter l WHERE state = 'open' AND acknowledged_at IS NULL AND $1::text IS NULL
                     AND died_at >= $6::bigint AND died_at < $7::bigint AND {matching_mark} IS NULL
                   ORDER BY died_at DESC LIMIT $3::bigint) AS of_all
    UNION ALL
    SELECT * FROM (SELECT * FROM {schema}.dead_letter l WHERE state = 'open' AND acknowledged_at + 0 IS NULL AND tenant = $1::text
                     AND {matching_mark} IS NULL
                   ORDER BY dead_letter + 0 DESC LIMIT $3::bigint) AS of_tenant
  ) AS newest
  WHERE handler <> $4::text
    AND destination NOT IN (SELECT destination_id FROM {schema}.destination WHERE enabled = 0 AND {destination_code} = $2::text)
), grouped (handler, destination, task, category, status, error, location, size, since_at, newest, failed_at, tenant) AS (
  SELECT l.handler, CASE WHEN l.handler = 'webhook' THEN l.destination END, l.task, l.category, a.status,
         CASE WHEN a.status IS NULL THEN a.excerpt END, a.location, count(*), min(l.died_at), max(l.dead_letter),
         min(l.failed_at), CASE WHEN min(l.tenant) = max(l.tenant) THEN min(l.tenant) END
  FROM letters l LEFT JOIN {schema}.attempt a
    ON a.seq = l.seq AND a.fence = (SELECT max(n.fence) FROM {schema}.attempt n WHERE n.seq = l.seq)
  WHERE NOT l.is_endpoint GROUP BY 1, 2, 3, 4, 5, 6, 7
  UNION ALL
  SELECT '', NULL, NULL, '', NULL, NULL, NULL, count(*), min(died_at), max(dead_letter), min(failed_at), NULL
  FROM letters WHERE is_endpoint GROUP BY is_endpoint
)
SELECT g.handler, g.destination, g.task, g.category, g.status, g.error, g.location, g.size, g.since_at, t.name, t.tenant,
       g.failed_at, g.tenant, (SELECT x.seq FROM {schema}.dead_letter x WHERE x.dead_letter = g.newest), g.newest,
       (SELECT x.died_at FROM {schema}.dead_letter x WHERE x.dead_letter = g.newest),
       (SELECT d.delivery_id FROM {schema}.delivery d
        WHERE d.seq = (SELECT x.seq FROM {schema}.dead_letter x WHERE x.dead_letter = g.newest))
FROM grouped g LEFT JOIN {schema}.destination t ON t.destination_id = g.destination

-- name: letters_old (postgres)
-- Everything that can change letters_unacknowledged before a time: the marks, and the dead letters, negated at endpoints.
-- $1 time $2 the reason that an endpoint records when its customer disables it
SELECT (SELECT string_agg(mark, ',' ORDER BY mark) FROM {schema}.expected_cause),
       encode(sha256(string_agg(int8send(number), ''::bytea)), 'hex')
FROM (
  SELECT CASE WHEN destination IN (SELECT destination_id FROM {schema}.managed_endpoint) THEN -dead_letter ELSE dead_letter END AS number
  FROM {schema}.dead_letter WHERE state = 'open' AND acknowledged_at IS NULL AND died_at < $1::bigint
    AND destination NOT IN (SELECT destination_id FROM {schema}.destination WHERE enabled = 0 AND {destination_code} = $2::text)
  ORDER BY died_at
) AS letters

-- name: letters_old (sqlite)
SELECT (SELECT group_concat(mark) FROM expected_cause),
       group_concat(CASE WHEN destination IN (SELECT destination_id FROM managed_endpoint) THEN -dead_letter ELSE dead_letter END)
FROM dead_letter INDEXED BY dead_letter_unacknowledged WHERE state = 'open' AND acknowledged_at IS NULL AND died_at < ?1
  AND destination NOT IN (SELECT destination_id FROM destination WHERE enabled = 0 AND {destination_code} = ?2)

-- name: alert_dead_outcomes
-- The outcomes of a period's dead letters, whether each is an example, and the arguments of FailureCause.of.
-- $1 first death $2 last death $3 the examples' seqs
WITH letters AS MATERIALIZED (
  SELECT l.seq, l.handler, CASE WHEN l.handler = 'webhook' THEN l.destination END AS destination, l.category, a.status,
         CASE WHEN a.status IS NULL THEN a.excerpt END AS error, a.location,
         CASE WHEN l.cause = 'imported' THEN l.scope END AS task,
         (SELECT s.disposition FROM {schema}.delivery_state s WHERE s.seq = l.seq) AS disposition,
         (SELECT max(CASE WHEN x.state || '' = 'discarded' THEN 'cancelled'
                          WHEN x.state || '' = 'open' AND x.acknowledged_at IS NOT NULL THEN 'acknowledged' END)
          FROM {schema}.dead_letter x WHERE x.seq = l.seq) AS decision
  FROM {schema}.dead_letter l LEFT JOIN {schema}.attempt a
    ON a.seq = l.seq
   AND a.fence = (SELECT max(n.fence) FROM {schema}.attempt n WHERE n.seq = l.seq AND n.generation <= l.generation)
  WHERE l.died_at BETWEEN $1::bigint AND $2::bigint
)
SELECT DISTINCT CASE WHEN disposition IN (2, 3) THEN 'recovered' WHEN disposition = 5 THEN 'cancelled' ELSE decision END,
       seq = ANY (ARRAY(SELECT j.value FROM unnest($3::text::bigint[]) AS j (value))),
       handler, destination, task, category, status, error, location
FROM letters
