-- Counts of waiting and due deliveries by route, flow and tenant. claim.sql defines these terms.

-- name: route_name
-- The handler and envelope version of a route that has waiting deliveries. $1 route
SELECT d.handler, d.envelope_version
FROM {schema}.delivery d
WHERE d.seq = (SELECT s.seq FROM {schema}.delivery_state s /* INDEXED BY delivery_state_ready */
               WHERE s.disposition = 0 AND s.hold = 0 AND s.route = $1::bigint
               ORDER BY s.route, s.priority LIMIT 1)

-- name: routes_waiting
-- All routes with waiting deliveries that are not held, by loose index scan. $1 cap
WITH RECURSIVE {waiting_routes}
SELECT route FROM route WHERE route IS NOT NULL LIMIT $1::bigint

-- name: route_waiting
-- Waiting deliveries of one route, up to a cap. $1 route $2 cap
SELECT count(*) FROM (
  SELECT 1 FROM {schema}.delivery_state /* INDEXED BY delivery_state_ready */
  WHERE disposition = 0 AND hold = 0 AND route = $1::bigint
  ORDER BY route, priority LIMIT $2::bigint
) AS waiting

-- name: route_blocked
-- Deliveries of one route that await their turn in a lock or sequence, up to a cap. $1 route $2 cap
SELECT count(*) FROM (
  SELECT 1 FROM {schema}.delivery_state /* INDEXED BY delivery_state_aside */
  WHERE disposition = 0 AND (stage <> 0 OR hold <> 0) AND hold + 0 = 3 AND route = $1::bigint
  ORDER BY route, share, flow LIMIT $2::bigint
) AS blocked

-- name: due (postgres)
-- Capped due count, oldest due time, next due time, lease count and expired lease count. Reads a few index entries per
-- route and priority, plus the due rows. Leases last at most an hour, so the index scan stops there.
-- $1 now $2 cap $3 route limit
WITH RECURSIVE
{waiting_routes},
place (route, priority) AS MATERIALIZED (
  SELECT r.route, p.priority
  FROM (SELECT route FROM route WHERE route IS NOT NULL LIMIT $3::bigint) r
  CROSS JOIN (VALUES (0::smallint), (1::smallint), (2::smallint), (3::smallint)) p (priority)
),
ends (oldest, next) AS MATERIALIZED (
  SELECT (SELECT s.available_at FROM {schema}.delivery_state s
          WHERE s.disposition = 0 AND s.hold = 0 AND s.route = p.route AND s.priority = p.priority
            AND s.available_at <= $1::bigint
          ORDER BY s.available_at LIMIT 1),
         (SELECT s.available_at FROM {schema}.delivery_state s
          WHERE s.disposition = 0 AND s.hold = 0 AND s.route = p.route AND s.priority = p.priority
            AND s.available_at > $1::bigint
          ORDER BY s.available_at LIMIT 1)
  FROM place p
)
SELECT (SELECT count(*) FROM (
          SELECT 1 FROM place p
          CROSS JOIN LATERAL (SELECT FROM {schema}.delivery_state s
                              WHERE s.disposition = 0 AND s.hold = 0 AND s.route = p.route
                                AND s.priority = p.priority AND s.available_at <= $1::bigint
                              ORDER BY s.available_at LIMIT $2::bigint) s
          LIMIT $2::bigint) AS counted),
       (SELECT min(oldest) FROM ends), (SELECT min(next) FROM ends),
       count(*), count(*) FILTER (WHERE leased_until <= $1::bigint)
FROM {schema}.delivery_state
WHERE disposition <= 1
  AND (CASE WHEN disposition = 1 THEN leased_until ELSE deadline_at END) <= $1::bigint + 3600000000
  AND disposition = 1

-- name: due (sqlite)
WITH RECURSIVE
{waiting_routes},
place (route, priority) AS MATERIALIZED (
  SELECT r.route, p.column1
  FROM (SELECT route FROM route WHERE route IS NOT NULL LIMIT ?3) r CROSS JOIN (VALUES (0), (1), (2), (3)) p
),
ends (oldest, next) AS (
  SELECT (SELECT s.available_at FROM delivery_state s INDEXED BY delivery_state_ready
          WHERE s.disposition = 0 AND s.hold = 0 AND s.route = p.route AND s.priority = p.priority
            AND s.available_at <= ?1
          ORDER BY s.available_at LIMIT 1),
         (SELECT s.available_at FROM delivery_state s INDEXED BY delivery_state_ready
          WHERE s.disposition = 0 AND s.hold = 0 AND s.route = p.route AND s.priority = p.priority
            AND s.available_at > ?1
          ORDER BY s.available_at LIMIT 1)
  FROM place p
)
SELECT (SELECT count(*) FROM (
          SELECT 1 FROM place p CROSS JOIN delivery_state s INDEXED BY delivery_state_ready
          WHERE s.disposition = 0 AND s.hold = 0 AND s.route = p.route AND s.priority = p.priority
            AND s.available_at <= ?1
          LIMIT ?2)),
       min(oldest), min(next),
       (SELECT count(*) FROM delivery_state INDEXED BY delivery_state_leased WHERE disposition = 1),
       (SELECT count(*) FROM delivery_state INDEXED BY delivery_state_leased
        WHERE disposition = 1 AND leased_until <= ?1)
FROM ends

-- name: due_scan (postgres)
-- Counts of the oldest due deliveries, and of the first parked ones, as throttled._ScanRow. Due order is close to the
-- order of the table, so a page is read once for all its rows, even before a vacuum. The listed shares are counted by
-- flow, with their names. All other shares of a route are counted together, which needs no lookup.
-- $1 now $2 deliveries to read from each index $3 shares (null: all) $4 maximum rows
-- $5 read only the deliveries outside the ready queue (scheduled or isolated)
-- $6 also count a share by flow if it has more due deliveries than this, or null
WITH due AS (
  (SELECT false AS is_parked, route, share, flow, available_at, seq FROM {schema}.delivery_state
   WHERE (SELECT NOT $5::boolean) AND disposition = 0 AND hold = 0 AND attempt + 0 < max_attempts AND parked IS NOT TRUE
     AND available_at <= $1::bigint
   ORDER BY available_at LIMIT $2::bigint)
  UNION ALL
  (SELECT true, route, share, flow, available_at, seq FROM {schema}.delivery_state
   WHERE (SELECT NOT $5::boolean) AND disposition = 0 AND parked AND available_at <= $1::bigint
   ORDER BY route, lane, share, flow LIMIT $2::bigint)
  UNION ALL
  (SELECT false, route, share, flow, available_at, seq FROM {schema}.delivery_state
   WHERE (SELECT $5::boolean) AND disposition = 0 AND hold = 0 AND stage + 0 = 1 AND parked IS NOT TRUE
     AND available_at <= $1::bigint
   ORDER BY available_at, seq LIMIT $2::bigint)
  UNION ALL
  (SELECT false, route, share, flow, available_at, seq FROM {schema}.delivery_state
   WHERE (SELECT $5::boolean) AND disposition = 0 AND hold = 0 AND stage = 2 AND available_at <= $1::bigint
   ORDER BY route, available_at, seq LIMIT $2::bigint)
), by_flow AS (
  SELECT is_parked, route, count(*) AS size, min(available_at) AS due_at, min(seq) AS seq,
         CASE WHEN $3::text IS NULL OR share IN (SELECT unnest($3::text::bigint[]))
                   OR sum(count(*)) OVER (PARTITION BY share) > $6::bigint THEN flow END AS named_flow
  FROM due GROUP BY share, flow, route, is_parked
)
SELECT g.is_parked, g.route, g.size, g.largest, g.due_at, d.tenant, d.destination, d.credential
FROM (SELECT is_parked, route, named_flow, sum(size)::bigint AS size, max(size) AS largest, min(due_at) AS due_at,
             min(seq) AS seq
      FROM by_flow GROUP BY named_flow, route, is_parked ORDER BY named_flow NULLS FIRST LIMIT $4::bigint) g
LEFT JOIN LATERAL (
  SELECT d.tenant, d.destination, (SELECT x.credential FROM {schema}.destination x
                                   WHERE x.destination_id = d.destination AND d.handler = 'webhook') AS credential
  FROM {schema}.delivery d WHERE d.seq = g.seq AND g.named_flow IS NOT NULL OFFSET 0) d ON true

-- name: due_scan (sqlite)
WITH due AS (
  SELECT * FROM (SELECT route, share, flow, available_at, seq FROM delivery_state INDEXED BY delivery_state_fair
                 WHERE disposition = 0 AND hold = 0 AND stage = 0 AND available_at <= ?1 LIMIT ?2 * NOT ?5)
  UNION ALL
  SELECT * FROM (SELECT route, share, flow, available_at, seq FROM delivery_state INDEXED BY delivery_state_asleep
                 WHERE disposition = 0 AND hold = 0 AND stage = 1 AND available_at <= ?1 LIMIT ?2)
  UNION ALL
  SELECT * FROM (SELECT route, share, flow, available_at, seq FROM delivery_state INDEXED BY delivery_state_solo
                 WHERE disposition = 0 AND hold = 0 AND stage = 2 AND available_at <= ?1 LIMIT ?2)
), by_flow AS (
  SELECT route, count(*) AS size, min(available_at) AS due_at, seq,
         CASE WHEN ?3 IS NULL OR share IN (SELECT value FROM json_each(?3))
                   OR sum(count(*)) OVER (PARTITION BY share) > ?6 THEN flow END AS named_flow
  FROM due GROUP BY share, flow, route
)
SELECT 0, g.route, g.size, g.largest, g.due_at, d.tenant, d.destination, x.credential
FROM (SELECT route, named_flow, sum(size) AS size, max(size) AS largest, min(due_at) AS due_at, min(seq) AS seq
      FROM by_flow GROUP BY named_flow, route ORDER BY named_flow LIMIT ?4) g
LEFT JOIN delivery d ON d.seq = CASE WHEN g.named_flow IS NOT NULL THEN g.seq END
LEFT JOIN destination x ON x.destination_id = d.destination AND d.handler = 'webhook'

-- name: due_flows (postgres)
-- The ready or the parked flows, by loose index scan, with names as in due_scan. $1 parked $2 shares $3 cap
WITH RECURSIVE t (route, lane, share, flow, seq, n) AS (
  SELECT (-9223372036854775808)::bigint, 0::smallint, 0::bigint, 0::bigint, 0::bigint, 0::bigint
  UNION ALL
  SELECT f.*, t.n + 1 FROM t CROSS JOIN LATERAL (
    (SELECT route, lane, share, flow, seq FROM {schema}.delivery_state
     WHERE (SELECT NOT $1::boolean) AND disposition = 0 AND hold = 0 AND stage = 0
       AND (route, lane, share, flow) > (t.route, t.lane, t.share, t.flow)
     ORDER BY route, lane, share, flow LIMIT 1)
    UNION ALL
    (SELECT route, lane, share, flow, seq FROM {schema}.delivery_state
     WHERE (SELECT $1::boolean) AND disposition = 0 AND parked AND (route, lane, share, flow) > (t.route, t.lane, t.share, t.flow)
     ORDER BY route, lane, share, flow LIMIT 1)) f
  WHERE t.n < $3::bigint
)
SELECT t.route, t.lane, t.share, t.flow, d.tenant, d.destination, d.credential
FROM t LEFT JOIN LATERAL (
  SELECT d.tenant, d.destination, (SELECT x.credential FROM {schema}.destination x
                                   WHERE x.destination_id = d.destination AND d.handler = 'webhook') AS credential
  FROM {schema}.delivery d
  WHERE d.seq = t.seq AND ($2::text IS NULL OR t.share = ANY ((SELECT $2::text::bigint[])::bigint[])) OFFSET 0) d ON true
WHERE t.n > 0

-- name: due_flows (sqlite)
-- Unary plus removes column affinity, which makes newer SQLite versions seek by route only.
WITH RECURSIVE t (route, lane, share, flow, seq, n) AS (
  VALUES (-9223372036854775808, 0, 0, 0, 0, 0)
  UNION ALL
  SELECT s.route, s.lane, s.share, s.flow, s.seq, t.n + 1
  FROM t CROSS JOIN delivery_state s ON s.seq = (
    SELECT f.seq FROM delivery_state f INDEXED BY delivery_state_fair
    WHERE f.disposition = 0 AND f.hold = 0 AND f.stage = 0
      AND (f.route, f.lane, f.share, f.flow) > (+t.route, +t.lane, +t.share, +t.flow)
    ORDER BY f.route, f.lane, f.share, f.flow LIMIT 1)
  WHERE t.n < ?3
)
SELECT t.route, t.lane, t.share, t.flow, d.tenant, d.destination, x.credential
FROM t LEFT JOIN delivery d ON d.seq = CASE WHEN ?2 IS NULL OR t.share IN (SELECT value FROM json_each(?2)) THEN t.seq END
LEFT JOIN destination x ON x.destination_id = d.destination AND d.handler = 'webhook'
WHERE t.n > 0

-- name: due_in_flows (postgres)
-- The position, due count and oldest due time of these ready or parked flows.
-- $1 parked $2 [[route, lane, share, flow], ...] (JSON) $3 now $4 cap for each flow $5 cap for all flows together
WITH f AS MATERIALIZED (
  SELECT n - 1 AS position, (j ->> 0)::bigint AS route, (j ->> 1)::smallint AS lane, (j ->> 2)::bigint AS share,
         (j ->> 3)::bigint AS flow
  FROM jsonb_array_elements($2::text::jsonb) WITH ORDINALITY AS e (j, n)
)
SELECT position, count(*), min(available_at) FROM (
  SELECT f.position, s.available_at FROM f CROSS JOIN LATERAL (
    (SELECT available_at FROM {schema}.delivery_state
     WHERE (SELECT NOT $1::boolean) AND disposition = 0 AND hold = 0 AND stage = 0 AND route = f.route AND lane = f.lane
       AND share = f.share AND flow BETWEEN f.flow AND f.flow AND available_at <= $3::bigint
     ORDER BY flow, priority, available_at LIMIT $4::bigint)
    UNION ALL
    (SELECT available_at FROM {schema}.delivery_state
     WHERE (SELECT $1::boolean) AND disposition = 0 AND parked AND route = f.route AND lane = f.lane
       AND share = f.share AND flow BETWEEN f.flow AND f.flow AND available_at <= $3::bigint
     ORDER BY flow, priority, available_at LIMIT $4::bigint)) s
  LIMIT $5::bigint
) AS due GROUP BY position

-- name: due_in_flows (sqlite)
SELECT position, count(*), min(available_at) FROM (
  SELECT f.key AS position, s.value AS available_at FROM json_each(?2) f CROSS JOIN json_each((
    SELECT json_group_array(available_at) FROM (
      SELECT available_at FROM delivery_state INDEXED BY delivery_state_fair
      WHERE disposition = 0 AND hold = 0 AND stage = 0 AND route = f.value ->> 0 AND lane = f.value ->> 1
        AND share = f.value ->> 2 AND flow = f.value ->> 3 AND available_at <= ?3 LIMIT ?4))) s
  LIMIT ?5
) GROUP BY position

-- name: due_isolated
-- The limit scopes and the pool of the due deliveries that need an isolated process. $1 now $2 cap
SELECT d.handler, d.destination, d.tenant, (SELECT o.pool FROM {schema}.job_options o WHERE o.seq = s.seq)
FROM (SELECT seq FROM {schema}.delivery_state /* INDEXED BY delivery_state_solo */
      WHERE disposition = 0 AND hold = 0 AND stage = 2 AND available_at <= $1::bigint
      ORDER BY route, available_at, seq LIMIT $2::bigint) s
CROSS JOIN LATERAL (SELECT d.handler, d.destination, d.tenant FROM {schema}.delivery d WHERE d.seq = s.seq OFFSET 0) d
