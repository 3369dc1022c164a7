-- Statistics and backlog by handler.

-- name: handler_period_add (postgres)
-- $1 JSON [[minutes, start, timed, then the fields of HandlerTally], ...] $2 shard
INSERT INTO {schema}.handler_period AS p (minutes, start_at, timed, handler, succeeded, failed, duration, histogram,
                                          categories, shard)
SELECT (e.row ->> 0)::integer, (e.row ->> 1)::bigint, (e.row ->> 2)::bigint, e.row ->> 3, (e.row ->> 4)::bigint,
       (e.row ->> 5)::bigint, (e.row ->> 6)::bigint, e.row -> 7, e.row -> 8, $2::smallint
FROM jsonb_array_elements($1::text::jsonb) AS e (row)
ON CONFLICT (minutes, start_at, handler, shard) DO UPDATE
SET succeeded = p.succeeded + excluded.succeeded, failed = p.failed + excluded.failed, timed = p.timed + excluded.timed,
    duration = p.duration + excluded.duration,
    histogram = p.histogram || (
      SELECT coalesce(jsonb_object_agg(key, value::bigint + coalesce((p.histogram -> key)::bigint, 0)), '{}')
      FROM jsonb_each(excluded.histogram)),
    categories = p.categories || (
      SELECT coalesce(jsonb_object_agg(key, value::bigint + coalesce((p.categories -> key)::bigint, 0)), '{}')
      FROM jsonb_each(excluded.categories))

-- name: handler_period_add (sqlite)
INSERT INTO handler_period (minutes, start_at, timed, handler, succeeded, failed, duration, histogram, categories, shard)
SELECT value ->> 0, value ->> 1, value ->> 2, value ->> 3, value ->> 4, value ->> 5, value ->> 6, value -> 7, value -> 8, ?2
FROM json_each(?1) WHERE true
ON CONFLICT (minutes, start_at, handler, shard) DO UPDATE
SET succeeded = succeeded + excluded.succeeded, failed = failed + excluded.failed, timed = timed + excluded.timed,
    duration = duration + excluded.duration,
    histogram = json_patch(histogram, (
      SELECT json_group_object(key, value + coalesce(histogram ->> fullkey, 0)) FROM json_each(excluded.histogram))),
    categories = json_patch(categories, (
      SELECT json_group_object(key, value + coalesce(categories ->> fullkey, 0)) FROM json_each(excluded.categories)))

-- name: handler_periods_prune (postgres)
-- Delete expired periods without waiting for another report. The ordered limits keep this on the primary key, whatever
-- the planner statistics. $1 cutoff of minutes $2 cutoff of hours
WITH minutes AS (
  SELECT ctid AS address FROM {schema}.handler_period WHERE minutes = 1 AND start_at < $1::bigint
  ORDER BY start_at LIMIT 2000 FOR UPDATE SKIP LOCKED
), hours AS (
  SELECT ctid AS address FROM {schema}.handler_period WHERE minutes = 60 AND start_at < $2::bigint
  ORDER BY start_at LIMIT 2000 FOR UPDATE SKIP LOCKED
)
DELETE FROM {schema}.handler_period WHERE ctid = ANY (ARRAY(SELECT address FROM minutes UNION ALL SELECT address FROM hours))

-- name: handler_periods_prune (sqlite)
DELETE FROM handler_period WHERE (minutes = 1 AND start_at < ?1) OR (minutes = 60 AND start_at < ?2)

-- name: handler_periods_total
-- The attempts of all handlers in each period. $1 minutes $2 first start $3 last start
SELECT start_at, sum(succeeded)::bigint, sum(failed)::bigint FROM {schema}.handler_period
WHERE minutes = $1::integer AND start_at BETWEEN $2::bigint AND $3::bigint
GROUP BY start_at

-- name: handler_periods_by_handler
-- Each handler's attempts in numbered slices of a range. $1 minutes $2 first start $3 last start $4 slice length
SELECT handler, (start_at - $2::bigint) / $4::bigint, sum(succeeded)::bigint, sum(failed)::bigint, sum(timed)::bigint,
       sum(duration)::bigint
FROM {schema}.handler_period
WHERE minutes = $1::integer AND start_at BETWEEN $2::bigint AND $3::bigint
GROUP BY 1, 2

-- name: handler_periods_of
-- One handler's rows. $1 minutes $2 first start $3 last start $4 handler
SELECT start_at, succeeded, failed, histogram::text, categories::text FROM {schema}.handler_period
WHERE minutes = $1::integer AND start_at BETWEEN $2::bigint AND $3::bigint AND handler = $4::text

-- name: handler_routes
-- The handler of each route that has waiting deliveries. $1 routes
SELECT r.value, (
  SELECT d.handler FROM {schema}.delivery d
  WHERE d.seq = (SELECT s.seq FROM {schema}.delivery_state s /* INDEXED BY delivery_state_ready */
                 WHERE s.disposition = 0 AND s.hold = 0 AND s.route = r.value
                 ORDER BY s.priority, s.available_at LIMIT 1))
FROM unnest($1::text::bigint[]) AS r (value)

-- name: handler_waiting (postgres)
-- For each route and priority with waiting deliveries that are not held: their capped count, how many of those are due,
-- and the earliest due time. $1 routes $2 now $3 cap
SELECT r.route, w.waiting, w.due, w.first_at
FROM unnest($1::text::bigint[]) AS r (route)
CROSS JOIN unnest('{0,1,2,3}'::smallint[]) AS p (priority)
CROSS JOIN LATERAL (
  SELECT count(*), count(*) FILTER (WHERE available_at <= $2::bigint), min(available_at) FROM (
    SELECT available_at FROM {schema}.delivery_state
    WHERE disposition = 0 AND hold = 0 AND route = r.route AND priority = p.priority
    ORDER BY available_at LIMIT $3::bigint
  ) AS s
) AS w (waiting, due, first_at)
WHERE w.waiting > 0

-- name: handler_waiting (sqlite)
WITH w (route, counts) AS MATERIALIZED (
  SELECT r.value, (
    SELECT json_array(count(*), sum(available_at <= ?2), min(available_at)) FROM (
      SELECT available_at FROM delivery_state INDEXED BY delivery_state_ready
      WHERE disposition = 0 AND hold = 0 AND route = r.value AND priority = p.value
      ORDER BY available_at LIMIT ?3))
  FROM json_each(?1) r CROSS JOIN json_each('[0,1,2,3]') p
)
SELECT route, counts ->> 0, counts ->> 1, counts ->> 2 FROM w WHERE counts ->> 0 > 0

-- name: handler_held
-- The handler and count of each route among a capped number of held deliveries. $1 cap
SELECT (SELECT d.handler FROM {schema}.delivery d WHERE d.seq = g.seq), g.total FROM (
  SELECT min(seq) AS seq, count(*) AS total
  FROM (SELECT seq, route FROM {schema}.delivery_state /* INDEXED BY delivery_state_held */ WHERE hold <> 0
        ORDER BY flow LIMIT $1::bigint) AS s
  GROUP BY route
) AS g

-- name: handler_running
-- The handler and lease count of each route.
SELECT (SELECT d.handler FROM {schema}.delivery d WHERE d.seq = g.seq), g.total FROM (
  SELECT min(seq) AS seq, count(*) AS total FROM {schema}.delivery_state s /* INDEXED BY delivery_state_leased */
  WHERE {is_leased}
  GROUP BY route
) AS g

-- name: handler_dead
-- The count of each handler among a capped number of open dead letters. $1 cap
SELECT handler, count(*) FROM (
  SELECT handler FROM {schema}.dead_letter /* INDEXED BY dead_letter_open */ WHERE state = 'open'
  ORDER BY destination, cause, category, dead_letter LIMIT $1::bigint
) AS letters
GROUP BY handler
