-- Queries for `redrive why`. claim.sql defines routes, shares, flows, lanes and stages.

-- name: why_known
-- Whether a name is known as a destination, and whether it is known as a tenant. $1 name
SELECT EXISTS (SELECT 1 FROM {schema}.delivery WHERE destination = $1::text)
         OR EXISTS (SELECT 1 FROM {schema}.gate WHERE kind = 2 AND name = $1::text),
       EXISTS (SELECT 1 FROM {schema}.delivery WHERE tenant = $1::text)
         OR EXISTS (SELECT 1 FROM {schema}.destination WHERE tenant = $1::text)
         OR EXISTS (SELECT 1 FROM {schema}.gate WHERE kind = 3 AND name = $1::text)

-- name: why_handlers
-- Handler names from the newest workers, gate rows and the newest deliveries. $1 workers to scan $2 deliveries to scan
SELECT r.value ->> 0
FROM (SELECT routes FROM {schema}.worker ORDER BY worker DESC LIMIT $1::bigint) w
CROSS JOIN jsonb_array_elements(w.routes::jsonb) AS r (value)
UNION ALL SELECT name FROM {schema}.gate WHERE kind = 1
UNION ALL SELECT handler FROM {schema}.delivery WHERE seq > (SELECT max(seq) FROM {schema}.delivery) - $2::bigint

-- name: why_destination
-- A destination's enabled state, and whether another tenant uses the same name. $1 destination ID
SELECT tenant, name, enabled, disabled_at, disabled_why, probe_at,
       EXISTS (SELECT 1 FROM {schema}.destination o WHERE o.name = d.name AND o.tenant <> d.tenant)
FROM {schema}.destination d
WHERE destination_id = $1::text

-- name: why_destinations
-- These destinations' IDs, tenants and names, whether another tenant uses the same name, and their credential scopes.
-- $1 JSON array of destination IDs
SELECT destination_id, tenant, name,
       EXISTS (SELECT 1 FROM {schema}.destination o WHERE o.name = d.name AND o.tenant <> d.tenant), credential
FROM {schema}.destination d WHERE destination_id = ANY (ARRAY(SELECT json_array_elements_text($1::text::json)))

-- name: why_state
-- A delivery's fair-queueing keys and stage. $1 seq
SELECT route, flow, share, stage FROM {schema}.delivery_state WHERE seq = $1::bigint

-- name: why_pause
-- A scope's active pause. $1 kind $2 name
SELECT p.paused_at, p.until_at, p.actor, p.reason, p.stops_age
FROM {schema}.gate g CROSS JOIN {schema}.pause p WHERE p.pause = g.pause AND g.kind = $1::smallint AND g.name = $2::text

-- name: why_places
-- Start time of the oldest attempt that holds a concurrency permit in a scope. $1 kind $2 name $3 now
SELECT min(s.started_at)
FROM {schema}.gate g CROSS JOIN {schema}.permit p
CROSS JOIN LATERAL (SELECT s.started_at FROM {schema}.delivery_state s
                    WHERE s.seq = p.seq AND s.fence = p.fence AND s.disposition + 0 = 1 AND s.leased_until > $3::bigint
                    OFFSET 0) s
WHERE p.gate = g.gate AND g.kind = $1::smallint AND g.name = $2::text AND p.given_away = 0

-- name: why_line (postgres)
-- A flow's due deliveries, ready or parked: capped count, and the due time and seq of the oldest.
-- $1 route $2 lane $3 share $4 flow $5 now $6 cap
SELECT count(*), (min(ARRAY[available_at, seq]))[1], (min(ARRAY[available_at, seq]))[2] FROM (
  (SELECT available_at, seq FROM {schema}.delivery_state
   WHERE disposition = 0 AND hold = 0 AND stage = 0 AND route = $1::bigint AND lane = $2::smallint AND share = $3::bigint
     AND flow >= $4::bigint AND flow <= $4::bigint AND available_at <= $5::bigint
   ORDER BY flow, priority LIMIT $6::bigint)
  UNION ALL
  (SELECT available_at, seq FROM {schema}.delivery_state
   WHERE disposition = 0 AND parked AND route = $1::bigint AND lane = $2::smallint AND share = $3::bigint
     AND flow >= $4::bigint AND flow <= $4::bigint AND available_at <= $5::bigint
   ORDER BY flow, priority LIMIT $6::bigint)
  LIMIT $6::bigint
) AS line

-- name: why_line (sqlite)
SELECT count(*), min(available_at), seq FROM (
  SELECT available_at, seq FROM delivery_state INDEXED BY delivery_state_fair
  WHERE disposition = 0 AND hold = 0 AND stage = 0 AND route = ?1 AND lane = ?2 AND share = ?3
    AND flow = ?4 AND available_at <= ?5
  LIMIT ?6
)

-- name: why_attempted (postgres)
-- Waiting deliveries in a range of flows, excluding first attempts in the ready queue. Returns each seq and whether it
-- is a retry or replay with a hold below $6.
-- $1 route $2 first share $3 first flow $4 last share $5 last flow $6 lowest excluded hold $7 cap
SELECT seq, CASE WHEN lane > 0 AND hold < $6::smallint THEN 1 ELSE 0 END FROM (
  (SELECT seq, lane, hold FROM {schema}.delivery_state
   WHERE disposition = 0 AND hold = 0 AND stage = 0 AND route = $1::bigint AND lane = 1
     AND (share, flow) >= ($2::bigint, $3::bigint) AND (share, flow) <= ($4::bigint, $5::bigint)
   ORDER BY share, flow, priority, available_at LIMIT $7::bigint)
  UNION ALL
  (SELECT seq, lane, hold FROM {schema}.delivery_state
   WHERE disposition = 0 AND hold = 0 AND stage = 0 AND route = $1::bigint AND lane = 2
     AND (share, flow) >= ($2::bigint, $3::bigint) AND (share, flow) <= ($4::bigint, $5::bigint)
   ORDER BY share, flow, priority, available_at LIMIT $7::bigint)
  UNION ALL
  (SELECT seq, lane, hold FROM {schema}.delivery_state
   WHERE disposition = 0 AND (stage <> 0 OR hold <> 0) AND route = $1::bigint
     AND (share, flow) >= ($2::bigint, $3::bigint) AND (share, flow) <= ($4::bigint, $5::bigint)
   ORDER BY share, flow LIMIT $7::bigint)
) AS waits LIMIT $7::bigint

-- name: why_attempted (sqlite)
SELECT seq, lane > 0 AND hold < ?6 FROM (
  SELECT seq, lane, hold FROM delivery_state INDEXED BY delivery_state_fair
  WHERE disposition = 0 AND hold = 0 AND stage = 0 AND route = ?1 AND lane IN (1, 2)
    AND (share, flow) >= (?2, ?3) AND (share, flow) <= (?4, ?5)
  UNION ALL
  SELECT seq, lane, hold FROM delivery_state INDEXED BY delivery_state_aside
  WHERE disposition = 0 AND (stage <> 0 OR hold <> 0) AND route = ?1
    AND (share, flow) >= (?2, ?3) AND (share, flow) <= (?4, ?5)
)
LIMIT ?7

-- name: why_marked (postgres)
-- Like why_attempted, but returns only seqs flagged as ambiguous, followed by those that failed with a 5xx status,
-- because a 500 is ambiguous without setting the flag. $7 rows to scan $8 cap
SELECT seq FROM (
  SELECT seq, hold, ambiguous, last_category FROM (
    (SELECT seq, hold, ambiguous, last_category FROM {schema}.delivery_state
     WHERE disposition = 0 AND hold = 0 AND stage = 0 AND route = $1::bigint AND lane = 1
       AND (share, flow) >= ($2::bigint, $3::bigint) AND (share, flow) <= ($4::bigint, $5::bigint)
     ORDER BY share, flow, priority, available_at LIMIT $7::bigint)
    UNION ALL
    (SELECT seq, hold, ambiguous, last_category FROM {schema}.delivery_state
     WHERE disposition = 0 AND hold = 0 AND stage = 0 AND route = $1::bigint AND lane = 2
       AND (share, flow) >= ($2::bigint, $3::bigint) AND (share, flow) <= ($4::bigint, $5::bigint)
     ORDER BY share, flow, priority, available_at LIMIT $7::bigint)
    UNION ALL
    (SELECT seq, hold, ambiguous, last_category FROM {schema}.delivery_state
     WHERE disposition = 0 AND (stage <> 0 OR hold <> 0) AND route = $1::bigint
       AND (share, flow) >= ($2::bigint, $3::bigint) AND (share, flow) <= ($4::bigint, $5::bigint)
     ORDER BY share, flow LIMIT $7::bigint)
  ) AS waits LIMIT $7::bigint
) AS looked WHERE hold < $6::smallint AND (ambiguous = 1 OR last_category = 'http_5xx')
ORDER BY ambiguous DESC LIMIT $8::bigint

-- name: why_marked (sqlite)
SELECT seq FROM (
  SELECT seq, hold, ambiguous, last_category FROM (
    SELECT seq, hold, ambiguous, last_category FROM delivery_state INDEXED BY delivery_state_fair
    WHERE disposition = 0 AND hold = 0 AND stage = 0 AND route = ?1 AND lane IN (1, 2)
      AND (share, flow) >= (?2, ?3) AND (share, flow) <= (?4, ?5)
    UNION ALL
    SELECT seq, hold, ambiguous, last_category FROM delivery_state INDEXED BY delivery_state_aside
    WHERE disposition = 0 AND (stage <> 0 OR hold <> 0) AND route = ?1
      AND (share, flow) >= (?2, ?3) AND (share, flow) <= (?4, ?5)
  ) LIMIT ?7
) WHERE hold < ?6 AND (ambiguous = 1 OR last_category = 'http_5xx') ORDER BY ambiguous DESC LIMIT ?8

-- name: routes_aside
-- All routes with waiting deliveries outside the ready queue, by loose index scan. $1 cap
WITH RECURSIVE r (route) AS (
  SELECT (SELECT route FROM {schema}.delivery_state /* INDEXED BY delivery_state_aside */
          WHERE disposition = 0 AND (stage <> 0 OR hold <> 0) ORDER BY route LIMIT 1)
  UNION ALL
  SELECT (SELECT s.route FROM {schema}.delivery_state s /* INDEXED BY delivery_state_aside */
          WHERE s.disposition = 0 AND (s.stage <> 0 OR s.hold <> 0) AND s.route > r.route ORDER BY s.route LIMIT 1)
  FROM r WHERE r.route IS NOT NULL
)
SELECT route FROM r WHERE route IS NOT NULL LIMIT $1::bigint

-- name: why_ahead (postgres)
-- Count the due deliveries ahead of a delivery in its flow.
-- $1 route $2 lane $3 share $4 flow $5 priority $6 available_at $7 seq $8 now $9 cap
SELECT count(*) FROM (
  (SELECT 1 FROM {schema}.delivery_state
   WHERE disposition = 0 AND hold = 0 AND stage = 0 AND route = $1::bigint AND lane = $2::smallint AND share = $3::bigint
     AND (flow, priority, available_at, seq) >= ($4::bigint, 0::smallint, 0::bigint, 0::bigint)
     AND (flow, priority, available_at, seq) < ($4::bigint, $5::smallint, $6::bigint, $7::bigint)
     AND available_at <= $8::bigint
   ORDER BY flow, priority, available_at LIMIT $9::bigint)
  UNION ALL
  (SELECT 1 FROM {schema}.delivery_state
   WHERE disposition = 0 AND parked AND route = $1::bigint AND lane = $2::smallint AND share = $3::bigint
     AND (flow, priority, available_at, seq) >= ($4::bigint, 0::smallint, 0::bigint, 0::bigint)
     AND (flow, priority, available_at, seq) < ($4::bigint, $5::smallint, $6::bigint, $7::bigint)
     AND available_at <= $8::bigint
   ORDER BY flow, priority, available_at LIMIT $9::bigint)
  LIMIT $9::bigint
) AS ahead

-- name: why_ahead (sqlite)
SELECT count(*) FROM (
  SELECT 1 FROM delivery_state INDEXED BY delivery_state_fair
  WHERE disposition = 0 AND hold = 0 AND stage = 0 AND route = ?1 AND lane = ?2 AND share = ?3 AND flow = ?4
    AND (priority, available_at, seq) < (?5, ?6, ?7) AND available_at <= ?8
  LIMIT ?9
)

-- name: why_live
-- Unfinished deliveries by condition: 0 running, 1 lease expired, 2 held for a disabled destination, 3 held by an
-- operator, 4 awaiting an isolated attempt, 5 due, 6 scheduled, 7 blocked by a lock or sequence.
-- Returns each group's count and the start or due time
-- and seq of its earliest delivery.
-- $1 handler $2 now $3 tenant $4 destination $5 cap. A null name matches everything.
WITH s AS MATERIALIZED (
  SELECT s.seq, s.disposition, s.hold, s.stage, s.available_at, s.started_at, s.leased_until
  FROM {schema}.delivery_state s /* INDEXED BY delivery_state_deadline */ WHERE disposition <= 1
  ORDER BY {ends_at} LIMIT $5::bigint
)
SELECT what, count(*), {earliest} FROM (
  SELECT {wait_condition} AS what,
         coalesce(s.started_at, s.available_at) AS at, s.seq
  FROM s CROSS JOIN LATERAL (SELECT d.handler, d.destination, d.tenant FROM {schema}.delivery d
                             WHERE d.seq = s.seq OFFSET 0) d
  WHERE ($1::text IS NULL OR d.handler = $1::text
         OR (substr($1::text, 1, 7) = 'django.' AND $1::text = (SELECT o.pool FROM {schema}.job_options o WHERE o.seq = s.seq)))
    AND ($4::text IS NULL OR d.destination = $4::text) AND ($3::text IS NULL OR d.tenant = $3::text)
) AS live GROUP BY what

-- name: why_newest_destination
-- Like why_live, for a destination's newest deliveries. $1 destination $2 now $3 deliveries to scan
WITH d AS MATERIALIZED (
  SELECT seq FROM {schema}.delivery /* INDEXED BY delivery_by_destination */
  WHERE (destination, seq) >= ($1::text, -1) AND (destination, seq) <= ($1::text, 9223372036854775807)
  ORDER BY destination DESC, seq DESC LIMIT $3::bigint
)
SELECT what, count(*), {earliest} FROM (
  SELECT {wait_condition} AS what,
         coalesce(s.started_at, s.available_at) AS at, s.seq
  FROM d CROSS JOIN LATERAL (SELECT * FROM {schema}.delivery_state s /* NOT INDEXED */ WHERE s.seq = d.seq OFFSET 0) s
  WHERE s.disposition <= 1
) AS newest GROUP BY what

-- name: why_live_tenant (postgres)
-- Like why_live, for one tenant and grouped by destination. The last column is the number of rows scanned.
--
-- Running deliveries are read first, so a backlog cannot crowd them out. They are found in a capped scan of all
-- tenants' rows that expire soonest: leases last at most an hour and usually a minute, but any number of deadlines can
-- fall within that hour. Waiting deliveries come from the tenant's own index ranges.
-- $1 share $2 now $3 handler (null: any) $4 cap $5 JSON array of routes with waiting deliveries
WITH r (route) AS MATERIALIZED (SELECT value::bigint FROM json_array_elements_text($5::text::json)),
s AS MATERIALIZED (
  SELECT s.* FROM (
    SELECT seq, disposition, hold, stage, available_at, started_at, leased_until
    FROM (SELECT * FROM {schema}.delivery_state
          WHERE disposition <= 1
            AND (CASE WHEN disposition = 1 THEN leased_until ELSE deadline_at END) <= $2::bigint + 3600000000
          ORDER BY (CASE WHEN disposition = 1 THEN leased_until ELSE deadline_at END) LIMIT $4::bigint) e
    WHERE disposition = 1 AND share = $1::bigint
    UNION ALL
    SELECT s.* FROM r CROSS JOIN (VALUES (0::smallint), (1::smallint), (2::smallint)) l (lane)
    CROSS JOIN LATERAL (
      SELECT seq, disposition, hold, stage, available_at, started_at, leased_until FROM {schema}.delivery_state
      WHERE disposition = 0 AND hold = 0 AND stage = 0 AND route = r.route AND lane = l.lane AND share = $1::bigint
      ORDER BY flow, priority LIMIT $4::bigint
    ) s
    UNION ALL
    SELECT s.* FROM r CROSS JOIN LATERAL (
      SELECT seq, disposition, hold, stage, available_at, started_at, leased_until FROM {schema}.delivery_state
      WHERE disposition = 0 AND (stage <> 0 OR hold <> 0) AND route = r.route AND share = $1::bigint
      ORDER BY flow LIMIT $4::bigint
    ) s
  ) s LIMIT $4::bigint
)
SELECT destination, what, count(*), (min(ARRAY[at, seq]))[1], (min(ARRAY[at, seq]))[2], (SELECT count(*) FROM s) FROM (
  SELECT d.destination,
         {wait_condition} AS what,
         coalesce(s.started_at, s.available_at) AS at, s.seq
  FROM s CROSS JOIN LATERAL (SELECT d.handler, d.destination FROM {schema}.delivery d WHERE d.seq = s.seq OFFSET 0) d
  WHERE $3::text IS NULL OR d.handler = $3::text
) AS live GROUP BY destination, what

-- name: why_live_tenant (sqlite)
WITH s AS MATERIALIZED (
  SELECT s.* FROM delivery_state s INDEXED BY delivery_state_leased WHERE s.disposition = 1 AND s.share = ?1
  UNION ALL
  SELECT s.* FROM json_each(?5) r CROSS JOIN delivery_state s INDEXED BY delivery_state_fair
  WHERE s.disposition = 0 AND s.hold = 0 AND s.stage = 0 AND s.route = r.value AND s.lane IN (0, 1, 2) AND s.share = ?1
  UNION ALL
  SELECT s.* FROM json_each(?5) r CROSS JOIN delivery_state s INDEXED BY delivery_state_aside
  WHERE s.disposition = 0 AND (s.stage <> 0 OR s.hold <> 0) AND s.route = r.value AND s.share = ?1
  LIMIT ?4
)
SELECT destination, what, count(*), min(at), seq, (SELECT count(*) FROM s) FROM (
  SELECT d.destination,
         {wait_condition} AS what,
         coalesce(s.started_at, s.available_at) AS at, s.seq
  FROM s CROSS JOIN delivery d ON d.seq = s.seq
  WHERE ?3 IS NULL OR d.handler = ?3
) GROUP BY destination, what
