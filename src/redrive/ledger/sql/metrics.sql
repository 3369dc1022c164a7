-- Sources of metrics: counters updated by workers, and gauges of unfinished work.

-- name: work_counter_add (postgres)
-- $1 JSON [[counter, handler, destination, detail, increment], ...] $2 shard $3 now
INSERT INTO {schema}.work_counter AS c (counter, handler, destination, detail, shard, total, counted_at)
SELECT e.row ->> 0, e.row ->> 1, e.row ->> 2, e.row ->> 3, $2::smallint, (e.row ->> 4)::bigint, $3::bigint
FROM json_array_elements($1::text::json) AS e (row)
ON CONFLICT (counter, handler, destination, detail, shard)
DO UPDATE SET total = c.total + excluded.total, counted_at = excluded.counted_at

-- name: work_counter_add (sqlite)
INSERT INTO work_counter (counter, handler, destination, detail, shard, total, counted_at)
SELECT value ->> 0, value ->> 1, value ->> 2, value ->> 3, ?2, value ->> 4, ?3 FROM json_each(?1) WHERE true
ON CONFLICT (counter, handler, destination, detail, shard)
DO UPDATE SET total = total + excluded.total, counted_at = excluded.counted_at

-- name: work_counter_places
-- The (handler, destination) pairs that have their own counters.
SELECT DISTINCT handler, destination FROM {schema}.work_counter WHERE counter = 'receiver_duplicates'

-- name: work_counter_idle
-- The (handler, destination) pairs without a recent attempt. $1 since
SELECT handler, destination FROM {schema}.work_counter WHERE counter = 'attempts'
GROUP BY handler, destination HAVING max(counted_at) < $1::bigint

-- name: work_counter_drop
-- $1 handler $2 destination
DELETE FROM {schema}.work_counter WHERE handler = $1::text AND destination = $2::text

-- name: work_counters
-- Every counter as counters.Total, with the tenant and name of a destination that is registered.
SELECT c.counter, c.handler, coalesce(d.tenant, ''), coalesce(d.name, c.destination), c.detail, sum(c.total)::bigint
FROM {schema}.work_counter c
LEFT JOIN {schema}.destination d ON d.destination_id = c.destination AND (c.handler = 'webhook' OR d.tenant = '')
GROUP BY c.counter, c.handler, c.destination, d.tenant, d.name, c.detail
ORDER BY c.counter COLLATE "C", c.handler COLLATE "C", c.destination COLLATE "C", c.detail COLLATE "C"

-- name: metrics_live (postgres)
-- Count waiting and leased deliveries. Above the cap, use the server's estimate of the index size. The totals of
-- deliveries enqueued and dead letters created follow. They come from server statistics, so they include rolled-back
-- inserts, and reset after a server crash. $1 cap
SELECT CASE WHEN counted < $1::bigint THEN counted
            ELSE greatest(counted, (SELECT reltuples::bigint FROM pg_class
                                    WHERE oid = '{schema}.delivery_state_ends'::regclass)) END,
       pg_stat_get_tuples_inserted('{schema}.delivery'::regclass)::bigint,
       pg_stat_get_tuples_inserted('{schema}.dead_letter'::regclass)::bigint
FROM (
  SELECT count(*) AS counted FROM (
    SELECT 1 FROM {schema}.delivery_state WHERE disposition <= 1
    ORDER BY (CASE WHEN disposition = 1 THEN leased_until ELSE deadline_at END) LIMIT $1::bigint
  ) AS live
) AS n

-- name: metrics_live (sqlite)
-- Seqs have no gaps. Dead letters need a counter, because SQLite reuses the highest row numbers after a purge.
SELECT count(*), (SELECT coalesce(max(seq), 0) FROM identity),
       (SELECT coalesce(sum(total), 0) FROM work_counter WHERE counter = 'deaths')
FROM (
  SELECT 1 FROM delivery_state INDEXED BY delivery_state_deadline WHERE disposition <= 1 LIMIT ?1
)

-- name: metrics_held (postgres)
-- Count held deliveries, up to a cap. $1 cap
SELECT count(*) FROM (
  SELECT 1 FROM {schema}.delivery_state WHERE hold <> 0 ORDER BY flow LIMIT $1::bigint
) AS held

-- name: metrics_held (sqlite)
SELECT count(*) FROM (SELECT 1 FROM delivery_state INDEXED BY delivery_state_held WHERE hold <> 0 LIMIT ?1)

-- name: metrics_letters (postgres)
-- Count open dead letters (estimated above the cap), and find the oldest by a loose index scan over tenants.
-- $1 cap $2 tenant limit
WITH RECURSIVE t (tenant, dead_letter, n) AS (
  (SELECT tenant, dead_letter, 1::bigint FROM {schema}.dead_letter WHERE state = 'open'
   ORDER BY tenant, dead_letter LIMIT 1)
  UNION ALL
  SELECT f.tenant, f.dead_letter, t.n + 1
  FROM t CROSS JOIN LATERAL (
    SELECT d.tenant, d.dead_letter FROM {schema}.dead_letter d WHERE d.state = 'open' AND d.tenant > t.tenant
    ORDER BY d.tenant, d.dead_letter LIMIT 1) f
  WHERE t.n < $2::bigint
)
SELECT (SELECT CASE WHEN count(*) < $1::bigint THEN count(*)
                    ELSE greatest(count(*), (SELECT reltuples::bigint FROM pg_class
                                             WHERE oid = '{schema}.dead_letter_open'::regclass)) END
        FROM (SELECT 1 FROM {schema}.dead_letter WHERE state = 'open'
              ORDER BY destination, cause, category, dead_letter LIMIT $1::bigint) AS counted),
       (SELECT died_at FROM {schema}.dead_letter WHERE dead_letter = (SELECT min(dead_letter) FROM t))

-- name: metrics_letters (sqlite)
WITH RECURSIVE t (tenant, n) AS (
  SELECT (SELECT min(tenant) FROM dead_letter INDEXED BY dead_letter_by_tenant WHERE state = 'open'), 1
  UNION ALL
  SELECT (SELECT min(d.tenant) FROM dead_letter d INDEXED BY dead_letter_by_tenant
          WHERE d.state = 'open' AND d.tenant > t.tenant), t.n + 1
  FROM t WHERE t.tenant IS NOT NULL AND t.n < ?2
)
SELECT (SELECT count(*) FROM (SELECT 1 FROM dead_letter INDEXED BY dead_letter_open WHERE state = 'open' LIMIT ?1)),
       (SELECT died_at FROM dead_letter WHERE dead_letter = (
          SELECT min((SELECT min(d.dead_letter) FROM dead_letter d INDEXED BY dead_letter_by_tenant
                      WHERE d.state = 'open' AND d.tenant = t.tenant)) FROM t))

-- name: metrics_releases
-- Progress and nanoseconds per item of the newest replays that are running or can be resumed. $1 now $2 limit
SELECT state, selected, released, skipped, delivered, failed, pace_ns
FROM (SELECT state, selected, released, skipped, delivered, failed, pace_ns, expires_at, second_person
      FROM {schema}.redrive
      ORDER BY redrive DESC LIMIT $2::bigint) AS newest
WHERE state = 'releasing' OR released > delivered + failed
   OR (state = 'halted' AND (expires_at > $1::bigint OR second_person = 0))

-- name: metrics_weights
-- Tenants with a non-default weight. $1 GateKind.TENANT
SELECT name, weight FROM {schema}.gate WHERE kind = $1::smallint AND weight <> 1
