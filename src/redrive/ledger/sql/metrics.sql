-- Sources of metrics: counters updated by workers, and gauges of unfinished work.

-- name: work_counter_add
-- $1 JSON [[counter, handler, destination, detail, increment], ...] $2 shard $3 now
INSERT INTO {schema}.work_counter AS c (counter, handler, destination, detail, shard, total, counted_at)
SELECT e.value ->> 0, e.value ->> 1, e.value ->> 2, e.value ->> 3, $2::smallint, (e.value ->> 4)::bigint, $3::bigint
FROM json_array_elements($1::text::json) AS e (value) WHERE true
ON CONFLICT (counter, handler, destination, detail, shard)
DO UPDATE SET total = c.total + excluded.total, counted_at = excluded.counted_at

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
-- inserts, and reset after a server crash. Last is the number of held deliveries, up to the cap. $1 cap
SELECT CASE WHEN counted < $1::bigint THEN counted
            ELSE greatest(counted, (SELECT reltuples::bigint FROM pg_class
                                    WHERE oid = '{schema}.delivery_state_ends'::regclass)) END,
       pg_stat_get_tuples_inserted('{schema}.delivery'::regclass)::bigint,
       pg_stat_get_tuples_inserted('{schema}.dead_letter'::regclass)::bigint,
       (SELECT count(*) FROM (SELECT 1 FROM {schema}.delivery_state WHERE hold <> 0 ORDER BY flow LIMIT $1::bigint) AS held)
FROM (
  SELECT count(*) AS counted FROM (
    SELECT 1 FROM {schema}.delivery_state WHERE disposition <= 1
    ORDER BY (CASE WHEN disposition = 1 THEN leased_until ELSE deadline_at END) LIMIT $1::bigint
  ) AS live
) AS n

-- name: metrics_live (sqlite)
-- Seqs have no gaps. Dead letters need a counter, because SQLite reuses the highest row numbers after a purge.
SELECT count(*), (SELECT coalesce(max(seq), 0) FROM identity),
       (SELECT coalesce(sum(total), 0) FROM work_counter WHERE counter = 'deaths'),
       (SELECT count(*) FROM (SELECT 1 FROM delivery_state INDEXED BY delivery_state_held WHERE hold <> 0 LIMIT ?1))
FROM (
  SELECT 1 FROM delivery_state INDEXED BY delivery_state_deadline WHERE disposition <= 1 LIMIT ?1
)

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

-- name: metrics_longest_waits (postgres)
-- The tenants with the oldest due deliveries, and their due times. A loose index scan reads one delivery for each ready or
-- parked flow and priority, so a large backlog hides nobody. Names and gates are read in due order, until enough tenants
-- are found. $1 now $2 routes $3 rows to read from each index $4 tenants
WITH RECURSIVE head (is_parked, route, lane, share, flow, priority, available_at, seq, n) AS (
  SELECT is_parked, (-9223372036854775808)::bigint, 0::smallint, 0::bigint, 0::bigint, 0::smallint, NULL::bigint, 0::bigint, 0
  FROM (VALUES (false), (true)) AS part (is_parked)
  UNION ALL
  SELECT h.is_parked, f.*, h.n + 1 FROM head h CROSS JOIN LATERAL (
    (SELECT route, lane, share, flow, priority, available_at, seq FROM {schema}.delivery_state
     WHERE NOT h.is_parked AND disposition = 0 AND hold = 0 AND stage = 0
       AND (route, lane, share, flow, priority) > (h.route, h.lane, h.share, h.flow, h.priority)
     ORDER BY route, lane, share, flow, priority, available_at LIMIT 1)
    UNION ALL
    (SELECT route, lane, share, flow, priority, available_at, seq FROM {schema}.delivery_state
     WHERE h.is_parked AND disposition = 0 AND parked
       AND (route, lane, share, flow, priority) > (h.route, h.lane, h.share, h.flow, h.priority)
     ORDER BY route, lane, share, flow, priority, available_at LIMIT 1)) f
  WHERE h.n < $3::bigint
), due AS MATERIALIZED (
  SELECT share, available_at, seq FROM (
    SELECT route, share, available_at, seq FROM head WHERE available_at <= $1::bigint
    UNION ALL
    SELECT route, share, min(available_at), min(seq) FROM (
      (SELECT route, share, flow, available_at, seq FROM {schema}.delivery_state
       WHERE disposition = 0 AND hold = 0 AND stage + 0 = 1 AND parked IS NOT TRUE AND available_at <= $1::bigint
       ORDER BY available_at, seq LIMIT $3::bigint)
      UNION ALL
      (SELECT route, share, flow, available_at, seq FROM {schema}.delivery_state
       WHERE disposition = 0 AND hold = 0 AND stage = 2 AND available_at <= $1::bigint
       ORDER BY route, available_at, seq LIMIT $3::bigint)
    ) AS aside GROUP BY route, share, flow
  ) AS candidate WHERE route = ANY ((SELECT $2::text::bigint[])::bigint[]) ORDER BY available_at, seq
), longest (available_at, seq, shares) AS (
  SELECT (-9223372036854775808)::bigint, 0::bigint, ARRAY[]::bigint[]
  UNION ALL
  SELECT c.available_at, c.seq, l.shares || c.share FROM longest l CROSS JOIN LATERAL (
    SELECT * FROM (SELECT * FROM due WHERE (available_at, seq) > (l.available_at, l.seq) AND share <> ALL (l.shares)
                   ORDER BY available_at, seq OFFSET 0) AS later
    WHERE NOT EXISTS (
      SELECT FROM {schema}.delivery d CROSS JOIN LATERAL (VALUES
        (2, d.destination), (3, d.tenant),
        (4, (SELECT x.credential FROM {schema}.destination x WHERE x.destination_id = d.destination AND d.handler = 'webhook'))
      ) AS scope (kind, name)
      WHERE d.seq = later.seq AND (
        SELECT g.paused_until > $1::bigint OR g.blocked_until > $1::bigint OR g.breaker <> 0 FROM {schema}.gate g
        WHERE g.kind = scope.kind::smallint AND g.name = scope.name) OFFSET 0)
    LIMIT 1) c
  WHERE cardinality(l.shares) < $4::bigint
)
SELECT (SELECT d.tenant FROM {schema}.delivery d WHERE d.seq = l.seq), available_at FROM longest l
WHERE cardinality(shares) > 0 ORDER BY available_at, seq

-- name: metrics_longest_waits (sqlite)
-- With a strict comparison of row values, SQLite would read every delivery of the previous flow.
WITH RECURSIVE head (route, lane, share, flow, priority, available_at, seq, n) AS (
  VALUES (-9223372036854775808, 0, 0, 0, 0, NULL, 0, 0)
  UNION ALL
  SELECT s.route, s.lane, s.share, s.flow, s.priority, s.available_at, s.seq, h.n + 1
  FROM head h CROSS JOIN delivery_state s ON s.seq = (
    SELECT f.seq FROM delivery_state f INDEXED BY delivery_state_fair
    WHERE f.disposition = 0 AND f.hold = 0 AND f.stage = 0
      AND (f.route, f.lane, f.share, f.flow, f.priority) >= (+h.route, +h.lane, +h.share, +h.flow, h.priority + 1)
    ORDER BY f.route, f.lane, f.share, f.flow, f.priority, f.available_at LIMIT 1)
  WHERE h.n < ?3
), due AS (
  SELECT route, available_at, seq FROM head WHERE available_at <= ?1
  UNION ALL
  SELECT route, min(available_at), seq FROM (
    SELECT * FROM (SELECT route, share, flow, available_at, seq FROM delivery_state INDEXED BY delivery_state_asleep
                   WHERE disposition = 0 AND hold = 0 AND stage = 1 AND available_at <= ?1 ORDER BY available_at LIMIT ?3)
    UNION ALL
    SELECT * FROM (SELECT route, share, flow, available_at, seq FROM delivery_state INDEXED BY delivery_state_solo
                   WHERE disposition = 0 AND hold = 0 AND stage = 2 AND available_at <= ?1 LIMIT ?3)
  ) GROUP BY route, share, flow
)
SELECT d.tenant, min(due.available_at) FROM due CROSS JOIN delivery d ON d.seq = due.seq
LEFT JOIN destination x ON x.destination_id = d.destination AND d.handler = 'webhook'
WHERE +due.route IN (SELECT value FROM json_each(?2)) AND NOT EXISTS (
  SELECT 1 FROM gate g
  WHERE ((g.kind = 2 AND g.name = d.destination) OR (g.kind = 3 AND g.name = d.tenant) OR (g.kind = 4 AND g.name = x.credential))
    AND (g.paused_until > ?1 OR g.blocked_until > ?1 OR g.breaker <> 0))
GROUP BY +d.tenant ORDER BY 2, min(due.seq) LIMIT ?4
