-- Named pools, and the options of individual jobs. claim.sql defines routes, shares and lanes.

-- name: accept_with_options (postgres)
-- As accept, and also stores the options of the new deliveries. A rejected call's deliveries have seq 0.
-- $15 a JSON array with [pool, options] or null for each delivery
WITH accepted AS MATERIALIZED (
  SELECT ord, seq, decided, info
  FROM {schema}.accept($1::text, $2::text, $3::text::int[], $4::text::int[], $5::text, $6::bytea, $7::bytea,
                       $8::bytea, $9::text::int[], {schema}.unstored_policies($10::text), $11::text, $12::text,
                       $13::int, $14::boolean)
), stored AS (
  INSERT INTO {schema}.job_options (seq, pool, options, expiry_check_at)
  SELECT seq, pool, CASE WHEN expires_at IS NULL THEN options ELSE {schema}.with_expiry(options, expires_at) END, expires_at
  FROM (SELECT seq, pool, options,
               CASE WHEN strpos(options, '"expires"') > 0 THEN {schema}.earliest_expiry(options) END AS expires_at
        FROM (SELECT seq, (SELECT $15::text::jsonb) -> (ord - 1) ->> 0 AS pool,
                     (SELECT $15::text::jsonb) -> (ord - 1) ->> 1 AS options
              FROM accepted WHERE decided = 'created' AND seq > 0 OFFSET 0) given
        WHERE options IS NOT NULL) job
  ON CONFLICT (seq) DO NOTHING
)
SELECT ord, seq, decided, info, CASE WHEN decided = 'duplicate' THEN {schema}.disposition(seq) END
FROM accepted

-- name: job_options_insert (sqlite)
INSERT INTO job_options (seq, pool, options, expiry_check_at)
SELECT ?1, ?2, iif(at IS NULL, ?3, json_set(?3, '$.earliest_expiry', at)), at
FROM (SELECT iif(instr(?3, '"expires"'), coalesce(?3 ->> '$.expires[1]', (?3 ->> '$.expires[0]') + now), NULL) AS at
      FROM ledger_time)

-- name: job_options_find
SELECT options FROM {schema}.job_options WHERE seq = $1::bigint

-- name: job_pool
SELECT pool FROM {schema}.job_options WHERE seq = $1::bigint

-- name: job_options_used
-- Whether any job has options.
SELECT max(seq) IS NOT NULL FROM {schema}.job_options

-- name: has_undeclared_routes
-- Whether deliveries may wait on routes that workers must discover: those of named pools and of HTTP jobs.
SELECT (SELECT max(seq) FROM {schema}.job_options) IS NOT NULL
       OR (SELECT min(tenant) FROM {schema}.destination) = ''

-- name: purge_job_options
-- $1 seqs
DELETE FROM {schema}.job_options WHERE seq = ANY ($1::text::bigint[])

-- name: worker_set_pools
UPDATE {schema}.worker SET pools = $2::text WHERE worker = $1::integer

-- name: pool_waiting_routes (postgres)
-- The routes with waiting deliveries that are not held, by loose index scan, as pools.WaitingRoute. $1 now $2 limit
WITH RECURSIVE r (route, seq, priority) AS (
  SELECT -1::bigint, NULL::bigint, NULL::smallint
  UNION ALL
  SELECT n.* FROM r CROSS JOIN LATERAL (
    SELECT s.route, s.seq, s.priority FROM {schema}.delivery_state s
    WHERE s.disposition = 0 AND s.hold = 0 AND s.route > r.route ORDER BY s.route, s.priority LIMIT 1) n
)
SELECT r.route, d.handler, d.envelope_version, (SELECT o.pool FROM {schema}.job_options o WHERE o.seq = r.seq),
       r.priority,
       EXISTS (SELECT 1 FROM generate_series(r.priority::int, 3) p (priority)
               WHERE (SELECT s.available_at FROM {schema}.delivery_state s
                      WHERE s.disposition = 0 AND s.hold = 0 AND s.route = r.route
                        AND s.priority = p.priority::smallint
                      ORDER BY s.available_at LIMIT 1) <= $1::bigint)
FROM r CROSS JOIN LATERAL (SELECT d.handler, d.envelope_version FROM {schema}.delivery d WHERE d.seq = r.seq OFFSET 0) d
LIMIT $2::bigint

-- name: pool_waiting_routes (sqlite)
WITH RECURSIVE r (route) AS (
  SELECT min(route) FROM delivery_state INDEXED BY delivery_state_ready WHERE disposition = 0 AND hold = 0
  UNION ALL
  SELECT (SELECT min(s.route) FROM delivery_state s INDEXED BY delivery_state_ready
          WHERE s.disposition = 0 AND s.hold = 0 AND s.route > r.route)
  FROM r WHERE r.route IS NOT NULL
  LIMIT ?2
)
SELECT r.route, d.handler, d.envelope_version, (SELECT o.pool FROM job_options o WHERE o.seq = d.seq), head.priority,
       EXISTS (SELECT 1 FROM delivery_state s INDEXED BY delivery_state_ready
               WHERE s.disposition = 0 AND s.hold = 0 AND s.route = r.route AND s.priority IN (0, 1, 2, 3)
                 AND s.available_at <= ?1)
FROM r
CROSS JOIN delivery_state head NOT INDEXED
  ON head.seq = (SELECT s.seq FROM delivery_state s INDEXED BY delivery_state_ready
                 WHERE s.disposition = 0 AND s.hold = 0 AND s.route = r.route LIMIT 1)
CROSS JOIN delivery d ON d.seq = head.seq

-- name: pool_handler_routes (postgres)
-- $1 handler
SELECT unnest({schema}.pool_routes($1::text))

-- name: pool_route_handler (sqlite)
-- The handler and pool of a route with waiting or held deliveries. There is no row for the default pool. ?1 route
SELECT d.handler, o.pool FROM job_options o CROSS JOIN delivery d ON d.seq = o.seq
WHERE o.pool IS NOT NULL AND o.seq = coalesce(
  (SELECT seq FROM delivery_state INDEXED BY delivery_state_fair
   WHERE disposition = 0 AND hold = 0 AND stage = 0 AND route = ?1 LIMIT 1),
  (SELECT seq FROM delivery_state INDEXED BY delivery_state_aside
   WHERE disposition = 0 AND (stage <> 0 OR hold <> 0) AND route = ?1 LIMIT 1))

-- name: pool_tenants (postgres)
-- The tenants with ready deliveries on these routes, by loose index scan. $1 routes $2 limit for each route and lane
WITH RECURSIVE t (route, lane, share, seq, n) AS (
  SELECT r.route, l.lane::smallint, -1::bigint, NULL::bigint, 0
  FROM unnest($1::text::bigint[]) r (route) CROSS JOIN generate_series(0, 2) l (lane)
  UNION ALL
  SELECT t.route, t.lane, x.share, x.seq, t.n + 1 FROM t CROSS JOIN LATERAL (
    SELECT s.share, s.seq FROM {schema}.delivery_state s
    WHERE s.disposition = 0 AND s.hold = 0 AND s.stage = 0 AND s.route = t.route AND s.lane = t.lane
      AND s.share > t.share
    ORDER BY s.share, s.flow LIMIT 1) x
  WHERE t.n < $2::int
)
SELECT (SELECT d.tenant FROM {schema}.delivery d WHERE d.seq = t.seq) FROM t WHERE t.n > 0

-- name: pool_tenants (sqlite)
WITH RECURSIVE t (route, lane, share, n) AS (
  SELECT r.value, l.value, -1, 0 FROM json_each(?1) r CROSS JOIN json_each('[0,1,2]') l
  UNION ALL
  SELECT t.route, t.lane,
         (SELECT min(s.share) FROM delivery_state s INDEXED BY delivery_state_fair
          WHERE s.disposition = 0 AND s.hold = 0 AND s.stage = 0 AND s.route = t.route AND s.lane = t.lane
            AND s.share > t.share),
         t.n + 1
  FROM t WHERE t.share IS NOT NULL AND t.n < ?2
)
SELECT d.tenant FROM t CROSS JOIN delivery d
  ON d.seq = (SELECT s.seq FROM delivery_state s INDEXED BY delivery_state_fair
              WHERE s.disposition = 0 AND s.hold = 0 AND s.stage = 0 AND s.route = t.route AND s.lane = t.lane
                AND s.share = t.share LIMIT 1)
WHERE t.n > 0
