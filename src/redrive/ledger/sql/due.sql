-- Counts of waiting and due deliveries by route, flow and tenant. claim.sql defines these terms.

-- name: route_name (postgres)
-- The handler and envelope version of a route that has waiting deliveries. $1 route
SELECT d.handler, d.envelope_version
FROM {schema}.delivery d
WHERE d.seq = (SELECT s.seq FROM {schema}.delivery_state s
               WHERE s.disposition = 0 AND s.hold = 0 AND s.route = $1::bigint
               ORDER BY s.route, s.priority LIMIT 1)

-- name: route_name (sqlite)
SELECT d.handler, d.envelope_version
FROM delivery_state s INDEXED BY delivery_state_ready CROSS JOIN delivery d ON d.seq = s.seq
WHERE s.disposition = 0 AND s.hold = 0 AND s.route = ?1
LIMIT 1

-- name: routes_waiting (postgres)
-- All routes with waiting deliveries that are not held, by loose index scan. $1 cap
WITH RECURSIVE r (route) AS (
  (SELECT route FROM {schema}.delivery_state WHERE disposition = 0 AND hold = 0 ORDER BY route LIMIT 1)
  UNION ALL
  SELECT (SELECT s.route FROM {schema}.delivery_state s
          WHERE s.disposition = 0 AND s.hold = 0 AND s.route > r.route ORDER BY s.route LIMIT 1)
  FROM r WHERE r.route IS NOT NULL
)
SELECT route FROM r WHERE route IS NOT NULL LIMIT $1::bigint

-- name: routes_waiting (sqlite)
WITH RECURSIVE r (route) AS (
  SELECT min(route) FROM delivery_state INDEXED BY delivery_state_ready WHERE disposition = 0 AND hold = 0
  UNION ALL
  SELECT (SELECT min(s.route) FROM delivery_state s INDEXED BY delivery_state_ready
          WHERE s.disposition = 0 AND s.hold = 0 AND s.route > r.route)
  FROM r WHERE r.route IS NOT NULL
  LIMIT ?1
)
SELECT route FROM r WHERE route IS NOT NULL

-- name: route_waiting (postgres)
-- Waiting deliveries of one route, up to a cap. $1 route $2 cap
SELECT count(*) FROM (
  SELECT 1 FROM {schema}.delivery_state
  WHERE disposition = 0 AND hold = 0 AND route = $1::bigint
  ORDER BY route, priority LIMIT $2::bigint
) AS waiting

-- name: route_waiting (sqlite)
SELECT count(*) FROM (
  SELECT 1 FROM delivery_state INDEXED BY delivery_state_ready
  WHERE disposition = 0 AND hold = 0 AND route = ?1 LIMIT ?2
)

-- name: route_blocked (postgres)
-- Deliveries of one route that await their turn in a lock or sequence, up to a cap. $1 route $2 cap
SELECT count(*) FROM (
  SELECT 1 FROM {schema}.delivery_state
  WHERE disposition = 0 AND (stage <> 0 OR hold <> 0) AND hold + 0 = 3 AND route = $1::bigint
  ORDER BY route, share, flow LIMIT $2::bigint
) AS blocked

-- name: route_blocked (sqlite)
SELECT count(*) FROM (
  SELECT 1 FROM delivery_state INDEXED BY delivery_state_aside
  WHERE disposition = 0 AND (stage <> 0 OR hold <> 0) AND hold + 0 = 3 AND route = ?1 LIMIT ?2
)

-- name: route_due (postgres)
-- Due deliveries of one route and priority, up to a cap, and when the oldest became due.
-- $1 route $2 priority $3 now $4 cap
SELECT count(*), min(available_at) FROM (
  SELECT available_at FROM {schema}.delivery_state
  WHERE disposition = 0 AND hold = 0 AND route = $1::bigint AND priority = $2::smallint AND available_at <= $3::bigint
  ORDER BY available_at LIMIT $4::bigint
) AS due

-- name: route_due (sqlite)
SELECT count(*), min(available_at) FROM (
  SELECT available_at FROM delivery_state INDEXED BY delivery_state_ready
  WHERE disposition = 0 AND hold = 0 AND route = ?1 AND priority = ?2 AND available_at <= ?3
  ORDER BY available_at LIMIT ?4
)

-- name: route_most_due (postgres)
-- The route with the most due deliveries. $1 JSON array of routes $2 now $3 cap per route and priority
SELECT r.route::bigint FROM json_array_elements_text($1::text::json) AS r (route) CROSS JOIN generate_series(0, 3) p (priority)
GROUP BY 1 ORDER BY sum((SELECT count(*) FROM (
  SELECT 1 FROM {schema}.delivery_state
  WHERE disposition = 0 AND hold = 0 AND route = r.route::bigint AND priority = p.priority::smallint
    AND available_at <= $2::bigint
  ORDER BY available_at LIMIT $3::bigint) AS due)) DESC, 1
LIMIT 1

-- name: route_most_due (sqlite)
SELECT r.value FROM json_each(?1) r CROSS JOIN (VALUES (0), (1), (2), (3)) p
GROUP BY 1 ORDER BY sum((SELECT count(*) FROM (
  SELECT 1 FROM delivery_state INDEXED BY delivery_state_ready
  WHERE disposition = 0 AND hold = 0 AND route = r.value AND priority = p.column1 AND available_at <= ?2 LIMIT ?3))) DESC, 1
LIMIT 1

-- name: due (postgres)
-- Capped due count, oldest due time, next due time, lease count and expired lease count. Reads a few index entries per
-- route and priority, plus the due rows. Leases last at most an hour, so the index scan stops there.
-- $1 now $2 cap $3 route limit
WITH RECURSIVE
route (route) AS (
  (SELECT route FROM {schema}.delivery_state WHERE disposition = 0 AND hold = 0 ORDER BY route LIMIT 1)
  UNION ALL
  SELECT (SELECT s.route FROM {schema}.delivery_state s
          WHERE s.disposition = 0 AND s.hold = 0 AND s.route > r.route ORDER BY s.route LIMIT 1)
  FROM route r WHERE r.route IS NOT NULL
),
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
-- Capped due count, oldest due time, next due time, lease count and expired lease count. Reads a few index entries per
-- route and priority, plus the due rows.
-- ?1 now ?2 cap ?3 route limit
WITH RECURSIVE
route (route) AS (
  SELECT min(route) FROM delivery_state INDEXED BY delivery_state_ready WHERE disposition = 0 AND hold = 0
  UNION ALL
  SELECT (SELECT min(s.route) FROM delivery_state s INDEXED BY delivery_state_ready
          WHERE s.disposition = 0 AND s.hold = 0 AND s.route > r.route)
  FROM route r WHERE r.route IS NOT NULL
  LIMIT ?3
),
place (route, priority) AS MATERIALIZED (
  SELECT r.route, p.column1 FROM route r CROSS JOIN (VALUES (0), (1), (2), (3)) p WHERE r.route IS NOT NULL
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

-- name: due_in_line (postgres)
-- Capped count and oldest due time of these flows' due deliveries, ready or parked.
-- $1 [[route, lane, share, flow], ...] (JSON) $2 now $3 cap
SELECT count(*), min(available_at) FROM (
  SELECT s.available_at
  FROM jsonb_array_elements($1::text::jsonb) f CROSS JOIN generate_series(0, 3) p (priority)
  CROSS JOIN LATERAL (
    (SELECT s.available_at FROM {schema}.delivery_state s
     WHERE s.disposition = 0 AND s.hold = 0 AND s.stage = 0 AND s.route = (f.value ->> 0)::bigint
       AND s.lane = (f.value ->> 1)::smallint AND s.share = (f.value ->> 2)::bigint
       AND s.flow BETWEEN (f.value ->> 3)::bigint AND (f.value ->> 3)::bigint
       AND s.priority = p.priority::smallint AND s.available_at <= $2::bigint
     ORDER BY s.flow, s.available_at LIMIT $3::bigint)
    UNION ALL
    (SELECT s.available_at FROM {schema}.delivery_state s
     WHERE s.disposition = 0 AND s.parked AND s.route = (f.value ->> 0)::bigint
       AND s.lane = (f.value ->> 1)::smallint AND s.share = (f.value ->> 2)::bigint
       AND s.flow BETWEEN (f.value ->> 3)::bigint AND (f.value ->> 3)::bigint
       AND s.priority = p.priority::smallint AND s.available_at <= $2::bigint
     ORDER BY s.flow, s.available_at LIMIT $3::bigint)) s
  LIMIT $3::bigint
) AS due

-- name: due_in_line (sqlite)
SELECT count(*), min(available_at) FROM (
  SELECT s.available_at
  FROM json_each(?1) f CROSS JOIN (VALUES (0), (1), (2), (3)) p
  CROSS JOIN delivery_state s INDEXED BY delivery_state_fair
  WHERE s.disposition = 0 AND s.hold = 0 AND s.stage = 0 AND s.route = json_extract(f.value, '$[0]')
    AND s.lane = json_extract(f.value, '$[1]') AND s.share = json_extract(f.value, '$[2]')
    AND s.flow = json_extract(f.value, '$[3]') AND s.priority = p.column1 AND s.available_at <= ?2
  LIMIT ?3
)

-- name: due_flows (postgres)
-- The ready and parked flows, by loose index scan. Returns whether each has a due delivery, and the names of its
-- limit scopes, which all its deliveries share.
-- $1 now $2 cap
WITH RECURSIVE t (route, lane, share, flow, seq, n) AS (
  SELECT (-9223372036854775808)::bigint, 0::smallint, 0::bigint, 0::bigint, 0::bigint, 0::bigint
  UNION ALL
  SELECT f.route, f.lane, f.share, f.flow, f.seq, t.n + 1
  FROM t CROSS JOIN LATERAL (
    (SELECT s.route, s.lane, s.share, s.flow, s.seq FROM {schema}.delivery_state s
     WHERE s.disposition = 0 AND s.hold = 0 AND s.stage = 0
       AND (s.route, s.lane, s.share, s.flow) > (t.route, t.lane, t.share, t.flow)
     ORDER BY s.route, s.lane, s.share, s.flow, s.priority, s.available_at LIMIT 1)
    UNION ALL
    (SELECT s.route, s.lane, s.share, s.flow, s.seq FROM {schema}.delivery_state s
     WHERE s.disposition = 0 AND s.parked
       AND (s.route, s.lane, s.share, s.flow) > (t.route, t.lane, t.share, t.flow)
     ORDER BY s.route, s.lane, s.share, s.flow, s.priority, s.available_at LIMIT 1)
    ORDER BY route, lane, share, flow LIMIT 1) f
  WHERE t.n < $2::bigint
)
SELECT t.route, t.lane, t.share, t.flow, due.at IS NOT NULL, d.handler, d.destination, d.tenant, d.credential
FROM t CROSS JOIN LATERAL (
  SELECT d.handler, d.destination, d.tenant,
         (SELECT x.credential FROM {schema}.destination x
          WHERE x.destination_id = d.destination AND d.handler = 'webhook') AS credential
  FROM {schema}.delivery d WHERE d.seq = t.seq OFFSET 0) d
LEFT JOIN LATERAL (
  SELECT s.at FROM generate_series(0, 3) p (priority) CROSS JOIN LATERAL (
    (SELECT s.available_at AS at FROM {schema}.delivery_state s
     WHERE s.disposition = 0 AND s.hold = 0 AND s.stage = 0 AND s.route = t.route AND s.lane = t.lane
       AND s.share = t.share AND s.flow BETWEEN t.flow AND t.flow AND s.priority = p.priority::smallint
       AND s.available_at <= $1::bigint
     ORDER BY s.flow, s.available_at LIMIT 1)
    UNION ALL
    (SELECT s.available_at AS at FROM {schema}.delivery_state s
     WHERE s.disposition = 0 AND s.parked AND s.route = t.route AND s.lane = t.lane
       AND s.share = t.share AND s.flow BETWEEN t.flow AND t.flow AND s.priority = p.priority::smallint
       AND s.available_at <= $1::bigint
     ORDER BY s.flow, s.available_at LIMIT 1)) s
  LIMIT 1) due ON true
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
  WHERE t.n < ?2
)
SELECT t.route, t.lane, t.share, t.flow,
       EXISTS (SELECT 1 FROM (VALUES (0), (1), (2), (3)) p CROSS JOIN delivery_state s INDEXED BY delivery_state_fair
               WHERE s.disposition = 0 AND s.hold = 0 AND s.stage = 0 AND s.route = t.route AND s.lane = t.lane
                 AND s.share = t.share AND s.flow = t.flow AND s.priority = p.column1 AND s.available_at <= ?1),
       d.handler, d.destination, d.tenant, x.credential
FROM t CROSS JOIN delivery d ON d.seq = t.seq
LEFT JOIN destination x ON x.destination_id = d.destination AND d.handler = 'webhook'
WHERE t.n > 0

-- name: due_aside (postgres)
-- Due deliveries outside the ready queue (scheduled or isolated), by flow: count, oldest due time and the names of the
-- limit scopes.
-- $1 now $2 cap per stage
WITH due AS MATERIALIZED (
  (SELECT route, flow, available_at, seq FROM {schema}.delivery_state
   WHERE disposition = 0 AND hold = 0 AND stage + 0 = 1 AND parked IS NOT TRUE AND available_at <= $1::bigint
   ORDER BY available_at, seq LIMIT $2::bigint)
  UNION ALL
  (SELECT route, flow, available_at, seq FROM {schema}.delivery_state
   WHERE disposition = 0 AND hold = 0 AND stage = 2 AND available_at <= $1::bigint
   ORDER BY route, available_at, seq LIMIT $2::bigint)
),
flow AS MATERIALIZED (
  SELECT route, count(*) AS many, min(available_at) AS oldest, min(seq) AS seq FROM due GROUP BY route, flow
)
SELECT f.route, f.many, f.oldest, d.handler, d.destination, d.tenant, d.credential
FROM flow f CROSS JOIN LATERAL (
  SELECT d.handler, d.destination, d.tenant,
         (SELECT x.credential FROM {schema}.destination x
          WHERE x.destination_id = d.destination AND d.handler = 'webhook') AS credential
  FROM {schema}.delivery d WHERE d.seq = f.seq OFFSET 0) d

-- name: due_aside (sqlite)
WITH due (route, flow, available_at, seq) AS MATERIALIZED (
  SELECT * FROM (SELECT route, flow, available_at, seq FROM delivery_state INDEXED BY delivery_state_asleep
                 WHERE disposition = 0 AND hold = 0 AND stage = 1 AND available_at <= ?1 LIMIT ?2)
  UNION ALL
  SELECT * FROM (SELECT route, flow, available_at, seq FROM delivery_state INDEXED BY delivery_state_solo
                 WHERE disposition = 0 AND hold = 0 AND stage = 2 AND available_at <= ?1 LIMIT ?2)
),
flow (route, many, oldest, seq) AS MATERIALIZED (
  SELECT route, count(*), min(available_at), min(seq) FROM due GROUP BY route, flow
)
SELECT f.route, f.many, f.oldest, d.handler, d.destination, d.tenant, x.credential
FROM flow f CROSS JOIN delivery d ON d.seq = f.seq
LEFT JOIN destination x ON x.destination_id = d.destination AND d.handler = 'webhook'

-- name: due_isolated (postgres)
-- The limit scopes and the pool of the due deliveries that need an isolated process. $1 now $2 cap
SELECT d.handler, d.destination, d.tenant, (SELECT o.pool FROM {schema}.job_options o WHERE o.seq = s.seq)
FROM (SELECT seq FROM {schema}.delivery_state
      WHERE disposition = 0 AND hold = 0 AND stage = 2 AND available_at <= $1::bigint
      ORDER BY route, available_at, seq LIMIT $2::bigint) s
CROSS JOIN LATERAL (SELECT handler, destination, tenant FROM {schema}.delivery WHERE seq = s.seq OFFSET 0) d

-- name: due_isolated (sqlite)
SELECT d.handler, d.destination, d.tenant, (SELECT o.pool FROM job_options o WHERE o.seq = s.seq)
FROM delivery_state s INDEXED BY delivery_state_solo CROSS JOIN delivery d ON d.seq = s.seq
WHERE s.disposition = 0 AND s.hold = 0 AND s.stage = 2 AND s.available_at <= ?1 LIMIT ?2
