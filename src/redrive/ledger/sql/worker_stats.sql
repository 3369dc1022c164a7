-- Per-minute worker statistics and their aggregates.

-- name: worker_minute_add
-- $1 minute $2 worker $3 claims $4 empty $5 lock_wait $6 attempts $7 busy
INSERT INTO {schema}.worker_minute AS w (minute, worker, claims, empty, lock_wait, attempts, busy)
VALUES ($1::bigint, $2::integer, $3::bigint, $4::bigint, $5::bigint, $6::bigint, $7::bigint)
ON CONFLICT (minute, worker) DO UPDATE
SET claims = w.claims + excluded.claims, empty = w.empty + excluded.empty, lock_wait = w.lock_wait + excluded.lock_wait,
    attempts = w.attempts + excluded.attempts, busy = w.busy + excluded.busy

-- name: worker_minutes_prune
-- $1 before
DELETE FROM {schema}.worker_minute WHERE minute < $1::bigint

-- name: tenant_minute_add
-- $1 minute $2 worker $3 JSON [[tenant, served, dwell, dwell_max], ...]
INSERT INTO {schema}.tenant_minute AS t (minute, worker, tenant, served, dwell, dwell_max)
SELECT $1::bigint, $2::integer, e.value ->> 0, (e.value ->> 1)::bigint, (e.value ->> 2)::bigint, (e.value ->> 3)::bigint
FROM jsonb_array_elements($3::text::jsonb) AS e (value) WHERE true
ON CONFLICT (minute, worker, tenant) DO UPDATE
SET served = t.served + excluded.served, dwell = t.dwell + excluded.dwell,
    dwell_max = greatest(t.dwell_max, excluded.dwell_max)

-- name: tenant_minutes_prune
-- $1 before
DELETE FROM {schema}.tenant_minute WHERE minute < $1::bigint

-- name: stats_work
-- Totals of worker activity. $1 since
SELECT coalesce(sum(claims), 0)::bigint, coalesce(sum(empty), 0)::bigint, coalesce(sum(lock_wait), 0)::bigint,
       coalesce(sum(attempts), 0)::bigint, coalesce(sum(busy), 0)::bigint
FROM {schema}.worker_minute WHERE minute >= $1::bigint

-- name: stats_slots
-- Total worker capacity in a period, in slot-microseconds. $1 since $2 now $3 heartbeat cutoff for live workers
SELECT coalesce(sum(slots * greatest(0, least(ended, $2::bigint) - greatest(started_at, $1::bigint))), 0)::bigint FROM (
  SELECT slots, started_at,
         coalesce(stopped_at, CASE WHEN seen_at >= $3::bigint THEN $2::bigint ELSE seen_at END) AS ended
  FROM {schema}.worker WHERE seen_at >= $1::bigint
) AS w

-- name: stats_tenants
-- Each tenant's attempt count, and total and maximum queue wait time. $1 since
SELECT tenant, sum(served)::bigint, sum(dwell)::bigint, max(dwell_max) FROM {schema}.tenant_minute
WHERE minute >= $1::bigint GROUP BY tenant

-- name: stats_shares (postgres)
-- The shares (tenants) with ready or parked deliveries, by loose index scan, each with its first delivery and due time.
-- $1 route $2 lane $3 cap
WITH RECURSIVE t (share, seq, available_at, n) AS (
  SELECT -1::bigint, NULL::bigint, NULL::bigint, 0::bigint
  UNION ALL
  SELECT f.share, f.seq, f.available_at, t.n + 1
  FROM t CROSS JOIN LATERAL (
    (SELECT s.share, s.seq, s.available_at FROM {schema}.delivery_state s
     WHERE s.disposition = 0 AND s.hold = 0 AND s.stage = 0 AND s.route = $1::bigint AND s.lane = $2::smallint
       AND s.share > t.share
     ORDER BY s.route, s.lane, s.share, s.flow, s.priority, s.available_at LIMIT 1)
    UNION ALL
    (SELECT s.share, s.seq, s.available_at FROM {schema}.delivery_state s
     WHERE s.disposition = 0 AND s.parked AND s.route = $1::bigint AND s.lane = $2::smallint
       AND s.share > t.share
     ORDER BY s.route, s.lane, s.share, s.flow, s.priority, s.available_at LIMIT 1)
    ORDER BY share LIMIT 1) f
  WHERE t.n < $3::bigint
)
SELECT share, seq, available_at FROM t WHERE n > 0

-- name: stats_shares (sqlite)
WITH RECURSIVE t (share, n) AS (
  SELECT (SELECT min(share) FROM delivery_state INDEXED BY delivery_state_fair
          WHERE disposition = 0 AND hold = 0 AND stage = 0 AND route = ?1 AND lane = ?2), 1
  UNION ALL
  SELECT (SELECT min(s.share) FROM delivery_state s INDEXED BY delivery_state_fair
          WHERE s.disposition = 0 AND s.hold = 0 AND s.stage = 0 AND s.route = ?1 AND s.lane = ?2
            AND s.share > t.share), t.n + 1
  FROM t WHERE t.share IS NOT NULL AND t.n < ?3
)
SELECT t.share, s.seq, s.available_at
FROM t CROSS JOIN delivery_state s ON s.seq = (
  SELECT f.seq FROM delivery_state f INDEXED BY delivery_state_fair
  WHERE f.disposition = 0 AND f.hold = 0 AND f.stage = 0 AND f.route = ?1 AND f.lane = ?2 AND f.share = t.share
  ORDER BY f.flow, f.priority, f.available_at LIMIT 1)
WHERE t.share IS NOT NULL

-- name: stats_span
-- The lowest and highest delivery seq.
SELECT (SELECT min(seq) FROM {schema}.delivery), (SELECT max(seq) FROM {schema}.delivery)

-- name: stats_arrivals (postgres)
-- Recent enqueues among the newest deliveries of the whole ledger (by handler), and of each given destination and tenant.
-- Returns the kind of scope, its name, and the counts since each of four times.
-- $1 first seq $2 JSON array of destinations $3 JSON array of tenants $4 cap for each scope $5 to $8 times
SELECT 1, handler, count(*) FILTER (WHERE at >= $5::bigint), count(*) FILTER (WHERE at >= $6::bigint),
       count(*) FILTER (WHERE at >= $7::bigint), count(*) FILTER (WHERE at >= $8::bigint)
FROM (SELECT handler, first_queued_at AS at FROM {schema}.delivery WHERE seq >= $1::bigint
      ORDER BY seq DESC LIMIT $4::bigint) AS newest
GROUP BY handler
UNION ALL
SELECT s.kind, s.name, c.* FROM (SELECT 2, json_array_elements_text($2::text::json)
                                 UNION ALL SELECT 3, json_array_elements_text($3::text::json)) AS s (kind, name)
CROSS JOIN LATERAL (
  SELECT count(*) FILTER (WHERE at >= $5::bigint), count(*) FILTER (WHERE at >= $6::bigint),
         count(*) FILTER (WHERE at >= $7::bigint), count(*) FILTER (WHERE at >= $8::bigint)
  FROM ((SELECT first_queued_at AS at FROM {schema}.delivery
         WHERE s.kind = 2 AND (destination, seq) >= (s.name, $1::bigint)
           AND (destination, seq) <= (s.name, 9223372036854775807)
         ORDER BY destination DESC, seq DESC LIMIT $4::bigint)
        UNION ALL
        (SELECT first_queued_at FROM {schema}.delivery
         WHERE s.kind = 3 AND (tenant, seq) >= (s.name, $1::bigint) AND (tenant, seq) <= (s.name, 9223372036854775807)
         ORDER BY tenant DESC, seq DESC LIMIT $4::bigint)) AS newest) c

-- name: stats_arrivals (sqlite)
SELECT kind, name, sum(at >= ?5), sum(at >= ?6), sum(at >= ?7), sum(at >= ?8) FROM (
  SELECT * FROM (SELECT 1 AS kind, handler AS name, first_queued_at AS at FROM delivery WHERE seq >= ?1
                 ORDER BY seq DESC LIMIT ?4)
  UNION ALL
  SELECT 2, s.value, d.value FROM json_each(?2) s CROSS JOIN json_each((
    SELECT json_group_array(first_queued_at) FROM (
      SELECT first_queued_at FROM delivery INDEXED BY delivery_by_destination
      WHERE destination = s.value AND seq >= ?1 ORDER BY seq DESC LIMIT ?4))) d
  UNION ALL
  SELECT 3, s.value, d.value FROM json_each(?3) s CROSS JOIN json_each((
    SELECT json_group_array(first_queued_at) FROM (
      SELECT first_queued_at FROM delivery INDEXED BY delivery_by_tenant
      WHERE tenant = s.value AND seq >= ?1 ORDER BY seq DESC LIMIT ?4))) d
) GROUP BY kind, name

-- name: stats_ended (postgres)
-- Total attempts and number of finished deliveries, in a sample that ends at the newest leased delivery. Leases last at
-- most an hour, so the index scan stops there.
-- $1 now $2 sample size
SELECT coalesce(sum(attempt), 0)::bigint, count(*) FROM (
  SELECT attempt, disposition FROM {schema}.delivery_state
  WHERE seq <= coalesce((SELECT max(l.seq + 0) FROM {schema}.delivery_state l
                         WHERE l.disposition <= 1
                           AND (CASE WHEN l.disposition = 1 THEN l.leased_until ELSE l.deadline_at END) > $1::bigint
                           AND (CASE WHEN l.disposition = 1 THEN l.leased_until ELSE l.deadline_at END)
                             <= $1::bigint + 3600000000
                           AND l.disposition = 1), 9223372036854775807)
  ORDER BY seq DESC LIMIT $2::bigint
) AS newest WHERE disposition IN (2, 3, 4)

-- name: stats_ended (sqlite)
-- Total attempts and number of finished deliveries, in a sample that ends at the newest leased delivery.
-- ?1 now ?2 sample size
SELECT coalesce(sum(attempt), 0), count(*) FROM (
  SELECT attempt, disposition FROM delivery_state
  WHERE seq <= coalesce((SELECT max(seq) FROM delivery_state INDEXED BY delivery_state_leased
                         WHERE disposition = 1 AND leased_until > ?1), 9223372036854775807)
  ORDER BY seq DESC LIMIT ?2
) WHERE disposition IN (2, 3, 4)

-- name: stats_first_since
-- Binary search for the lowest seq that was enqueued at or after a time. $1 time $2 lowest seq $3 highest seq + 1
WITH RECURSIVE search (low, high) AS (
  SELECT $2::bigint, $3::bigint
  UNION ALL
  SELECT CASE WHEN d.first_queued_at >= $1::bigint THEN low ELSE d.seq + 1 END,
         CASE WHEN d.first_queued_at >= $1::bigint THEN (low + high) / 2 ELSE high END
  FROM search CROSS JOIN {schema}.delivery d
  WHERE low < high AND d.seq = (SELECT min(m.seq) FROM {schema}.delivery m WHERE m.seq >= (low + high) / 2)
)
SELECT max(low) FROM search
