-- The unfinished work and its surroundings, for the health model. claim.sql defines routes, shares, flows, lanes and stages.
-- Statements that return "tallies" have the columns of backlog._GroupSize.

-- name: backlog_scan (postgres)
-- Tallies of the first waiting deliveries in index ranges, each followed by its range's position, its share and its flow.
-- Lane 3 stands for the deliveries outside the ready queue. $1 JSON array of backlog._Range $2 now $3 cap per range
WITH r AS MATERIALIZED (
  SELECT n - 1 AS position, (j ->> 0)::bigint AS route, (j ->> 1)::smallint AS lane, (j ->> 2)::bigint AS first_share,
         (j ->> 3)::bigint AS first_flow, (j ->> 4)::bigint AS last_share, (j ->> 5)::bigint AS last_flow
  FROM jsonb_array_elements($1::text::jsonb) WITH ORDINALITY AS e (j, n)
)
SELECT (min(ARRAY[s.available_at, s.seq]))[2], count(*), min(s.available_at), r.position, s.share, s.flow
FROM r CROSS JOIN LATERAL (
  (SELECT seq, share, flow, hold, stage, available_at FROM {schema}.delivery_state
   WHERE r.lane < 3 AND disposition = 0 AND hold = 0 AND stage = 0 AND route = r.route AND lane = r.lane
     AND (share, flow) >= (r.first_share, r.first_flow) AND (share, flow) <= (r.last_share, r.last_flow)
   ORDER BY share, flow, priority, available_at LIMIT $3::bigint)
  UNION ALL
  (SELECT seq, share, flow, hold, stage, available_at FROM {schema}.delivery_state
   WHERE r.lane = 3 AND disposition = 0 AND (stage <> 0 OR hold <> 0) AND route = r.route
     AND (share, flow) >= (r.first_share, r.first_flow) AND (share, flow) <= (r.last_share, r.last_flow)
   ORDER BY share, flow LIMIT $3::bigint)
) s
GROUP BY r.position, s.share, s.flow, s.hold, s.stage = 2, s.available_at > $2::bigint

-- name: backlog_scan (sqlite)
WITH r AS MATERIALIZED (
  SELECT key AS position, value ->> 0 AS route, value ->> 1 AS lane, value ->> 2 AS first_share,
         value ->> 3 AS first_flow, value ->> 4 AS last_share, value ->> 5 AS last_flow
  FROM json_each(?1)
)
SELECT s.seq, count(*), min(s.available_at), r.position, s.share, s.flow
FROM r CROSS JOIN json_each(CASE WHEN r.lane < 3 THEN (
  SELECT json_group_array(seq) FROM (
    SELECT seq FROM delivery_state INDEXED BY delivery_state_fair
    WHERE disposition = 0 AND hold = 0 AND stage = 0 AND route = r.route AND lane = r.lane
      AND (share, flow) >= (+r.first_share, +r.first_flow) AND (share, flow) <= (+r.last_share, +r.last_flow)
    ORDER BY share, flow LIMIT ?3)
) ELSE (
  SELECT json_group_array(seq) FROM (
    SELECT seq FROM delivery_state INDEXED BY delivery_state_aside
    WHERE disposition = 0 AND (stage <> 0 OR hold <> 0) AND route = r.route
      AND (share, flow) >= (+r.first_share, +r.first_flow) AND (share, flow) <= (+r.last_share, +r.last_flow)
    ORDER BY share, flow LIMIT ?3)
) END) j
CROSS JOIN delivery_state s NOT INDEXED ON s.seq = j.value
GROUP BY r.position, s.share, s.flow, s.hold, s.stage = 2, s.available_at > ?2

-- name: backlog_oldest_due (postgres)
-- Empty tallies for the oldest due delivery of each route and priority. $1 JSON array of routes $2 now
SELECT s.seq, 0, s.available_at
FROM json_array_elements_text($1::text::json) AS r (route) CROSS JOIN generate_series(0, 3) p (priority)
CROSS JOIN LATERAL (
  SELECT seq, available_at FROM {schema}.delivery_state
  WHERE disposition = 0 AND hold = 0 AND route = r.route::bigint AND priority = p.priority::smallint
    AND available_at <= $2::bigint
  ORDER BY available_at LIMIT 1) s

-- name: backlog_oldest_due (sqlite)
SELECT s.seq, 0, s.available_at FROM json_each(?1) r CROSS JOIN (VALUES (0), (1), (2), (3)) p
CROSS JOIN delivery_state s NOT INDEXED ON s.seq = (
  SELECT seq FROM delivery_state INDEXED BY delivery_state_ready
  WHERE disposition = 0 AND hold = 0 AND route = r.value AND priority = p.column1 AND available_at <= ?2
  ORDER BY available_at LIMIT 1)

-- name: backlog_running (postgres)
-- Tallies of the running attempts, with their latest start. Leases last at most an hour. $1 now $2 rows to scan
SELECT min(seq), count(*), max(started_at) FROM (
  SELECT seq, route, flow, disposition, started_at, leased_until FROM {schema}.delivery_state
  WHERE disposition <= 1 AND (CASE WHEN disposition = 1 THEN leased_until ELSE deadline_at END) <= $1::bigint + 3600000000
  ORDER BY (CASE WHEN disposition = 1 THEN leased_until ELSE deadline_at END) LIMIT $2::bigint
) AS expiring WHERE disposition = 1
GROUP BY route, flow, leased_until > $1::bigint

-- name: backlog_running (sqlite)
SELECT min(seq), count(*), max(started_at) FROM (
  SELECT seq, route, flow, started_at, leased_until FROM delivery_state INDEXED BY delivery_state_leased
  WHERE disposition = 1 LIMIT ?2
) GROUP BY route, flow, leased_until > ?1

-- name: backlog_of_replay
-- Tallies of a replay's queued deliveries. $1 redrive $2 now
SELECT min(s.seq), count(*), min(s.available_at)
FROM {schema}.redrive_item i CROSS JOIN {schema}.delivery_state s
WHERE i.redrive = $1::bigint AND i.state = 'under_way' AND s.seq = i.seq AND s.disposition + 0 = 0
GROUP BY s.route, s.flow, s.hold, s.stage = 2, s.available_at > $2::bigint

-- name: backlog_held
-- Tallies of the deliveries that operators hold. $1 held deliveries to read
SELECT min(seq), count(*), 0 FROM (SELECT seq, flow, hold FROM {schema}.delivery_state WHERE hold <> 0
                                   ORDER BY flow LIMIT $1::bigint) AS held WHERE hold = 2 GROUP BY flow

-- name: backlog_half_aged
-- When each delivery has used half of its max_age. A retry can be that old, so it must also be due for a tenth. $1 seqs
SELECT s.seq, (SELECT greatest(s.deadline_at - max_age / 2, s.available_at + max_age / 10) FROM (
                 SELECT (p.spec::json ->> 'max_age')::bigint AS max_age FROM {schema}.policy p
                 WHERE p.version = (SELECT d.policy_version FROM {schema}.delivery d WHERE d.seq = s.seq)) AS spec)
FROM {schema}.delivery_state s WHERE s.seq = ANY (ARRAY(SELECT e.value FROM unnest($1::text::bigint[]) AS e (value)))

-- name: backlog_replay_keys
-- The locks and sequences of a replay's first unfinished items, as backlog.ReplayKey.
-- $1 redrive $2 its cursor $3 pending items to read
SELECT key_id, name, size, head,
       (SELECT max(i.state) FROM {schema}.redrive_item i
        WHERE i.seq = k.head AND i.redrive + 0 = $1::bigint AND i.state || '' IN ('to_go', 'under_way'))
FROM (
  SELECT m.key_id, min(m.name) AS name, min(m.seq) AS example, count(*) AS size, coalesce(
    (SELECT t.seq FROM {schema}.order_turn t
     WHERE t.key_id = m.key_id AND (SELECT s.disposition FROM {schema}.delivery_state s WHERE s.seq = t.seq) = 1),
    (SELECT q.seq FROM {schema}.order_queue q WHERE q.key_id = m.key_id ORDER BY q.place, q.seq LIMIT 1)) AS head
  FROM (
    SELECT seq FROM (SELECT dead_letter, seq FROM {schema}.redrive_item
                     WHERE redrive = $1::bigint AND dead_letter > $2::bigint AND state = 'to_go'
                     ORDER BY dead_letter LIMIT $3::bigint) AS p
    WHERE (SELECT x.state FROM {schema}.dead_letter x WHERE x.dead_letter = p.dead_letter) = 'open'
    UNION ALL
    SELECT u.seq FROM {schema}.redrive_item u
    WHERE u.redrive = $1::bigint AND u.state = 'under_way'
      AND (SELECT s.hold FROM {schema}.delivery_state s WHERE s.seq = u.seq) = 3
  ) AS i CROSS JOIN {schema}.order_member m
  WHERE m.seq = i.seq GROUP BY m.key_id
) AS k WHERE head IS NOT NULL ORDER BY example

-- name: backlog_examples
-- Deliveries as backlog.BacklogGroup. The condition is numbered as in why_live, and is null for a dead letter.
-- $1 JSON array of seqs $2 now
SELECT s.seq, d.delivery_id, d.handler, d.envelope_version, (SELECT o.pool FROM {schema}.job_options o WHERE o.seq = s.seq),
       d.destination, d.tenant, x.name, x.credential,
       CASE WHEN s.disposition > 1 THEN NULL WHEN s.disposition = 1 THEN (s.leased_until <= $2::bigint)::integer
            WHEN s.hold = 3 THEN 7 WHEN s.hold <> 0 THEN least(s.hold, 2) + 1
            WHEN s.available_at > $2::bigint THEN 6 WHEN s.stage = 2 THEN 4 ELSE 5 END,
       CASE WHEN s.disposition = 4 THEN (SELECT max(l.died_at) FROM {schema}.dead_letter l WHERE l.seq = s.seq)
            WHEN s.hold = 2 THEN coalesce((SELECT max(t.at) FROM {schema}.transition t
                                           WHERE t.seq = s.seq AND t.kind = 'held'), d.first_queued_at)
            WHEN s.hold <> 3 AND s.available_at > $2::bigint THEN d.first_queued_at
            WHEN s.leased_until <= $2::bigint THEN s.leased_until ELSE coalesce(s.started_at, s.available_at) END
FROM json_array_elements_text($1::text::json) AS j (value)
CROSS JOIN LATERAL (SELECT * FROM {schema}.delivery_state s /* NOT INDEXED */ WHERE s.seq = j.value::bigint OFFSET 0) s
CROSS JOIN LATERAL (SELECT d.delivery_id, d.handler, d.envelope_version, d.destination, d.tenant, d.first_queued_at,
                           d.event_seq
                    FROM {schema}.delivery d WHERE d.seq = s.seq OFFSET 0) d
LEFT JOIN LATERAL (SELECT x.name, x.credential FROM {schema}.destination x
                   WHERE (d.handler = 'webhook' OR d.event_seq IS NOT NULL)
                     AND x.destination_id = d.destination OFFSET 0) x ON true

-- name: backlog_unusable_destinations
-- The destinations that are disabled, or whose secrets all have an expiry, as backlog.UnusableDestination with the settings.
-- $1 tenant, or null for all
SELECT x.destination_id, x.tenant, x.name, x.enabled, x.disabled_at, x.disabled_why, {destination_code}, x.probe_at,
       (SELECT count(*) FROM {schema}.managed_endpoint e WHERE e.destination_id = x.destination_id),
       CASE WHEN x.settings NOT LIKE '%"until":null%' THEN x.settings END
FROM {schema}.destination x
WHERE (enabled = 0 OR (settings NOT LIKE '%"until":null%' AND settings LIKE '%"until":%'))
  AND tenant >= coalesce($1::text, '') AND tenant = coalesce($1::text, tenant)

-- name: backlog_behind
-- The locks and sequences whose turn these deliveries have, as backlog.KeyQueue. $1 JSON array of seqs $2 cap per key
SELECT q.seq, q.key_id, (SELECT m.name FROM {schema}.order_member m WHERE m.seq = q.seq AND m.key_id = q.key_id),
       (SELECT count(*) FROM (SELECT 1 FROM {schema}.order_queue b WHERE b.key_id = q.key_id AND b.seq <> q.seq
                              LIMIT $2::bigint) AS behind)
FROM json_array_elements_text($1::text::json) AS j (value)
CROSS JOIN LATERAL (SELECT q.seq, q.key_id FROM {schema}.order_queue q WHERE q.seq = j.value::bigint OFFSET 0) q
WHERE (SELECT t.seq FROM {schema}.order_turn t WHERE t.key_id = q.key_id) = q.seq

-- name: backlog_dead_holders
-- The dead letters that have a sequence's turn. $1 lowest share $2 highest share
SELECT t.seq FROM {schema}.order_turn t
WHERE t.key_id & 1 = 1 AND (SELECT s.disposition = 4 AND s.share BETWEEN $1::bigint AND $2::bigint
                            FROM {schema}.delivery_state s WHERE s.seq = t.seq)

-- name: backlog_awaiting_turn
-- The first deliveries of keys that have no holder, and wait for a worker to review them. $1 wake-ups to scan
SELECT (SELECT q.seq FROM {schema}.order_queue q WHERE q.key_id = w.key_id ORDER BY q.place, q.seq LIMIT 1)
FROM (SELECT key_id FROM {schema}.order_wakeup ORDER BY wakeup LIMIT $1::bigint) AS w
WHERE (SELECT (SELECT q.seq FROM {schema}.order_queue q WHERE q.seq = t.seq AND q.key_id + 0 = t.key_id)
       FROM {schema}.order_turn t WHERE t.key_id = w.key_id) IS NULL

-- name: backlog_longest_waits
-- The longest queue wait of each tenant that has started an attempt. $1 first minute
SELECT tenant, max(dwell_max) FROM {schema}.tenant_minute WHERE minute >= $1::bigint GROUP BY tenant

-- name: backlog_attempt_counts
-- $1 first minute
SELECT handler, sum(succeeded + failed)::bigint FROM {schema}.handler_period WHERE minutes = 1 AND start_at >= $1::bigint
GROUP BY handler

-- name: backlog_last_finishes
-- When workers last reported a finished attempt of each handler. Not every handler has a counter, so the others get the
-- end of the minute. $1 first minute
SELECT handler, min(at) FROM (
  SELECT handler, max(counted_at) AS at FROM {schema}.work_counter WHERE counter = 'attempts' GROUP BY handler
  UNION ALL
  SELECT handler, max(start_at) + 60000000 FROM {schema}.handler_period WHERE minutes = 1 AND start_at >= $1::bigint
  GROUP BY handler
) AS finishes GROUP BY handler

-- name: backlog_dead_letters
-- A capped count of the open dead letters and the earliest of those counted, without expected causes and the endpoints
-- that their customers have disabled. $1 tenant, or null for all $2 the reason code that such an endpoint records $3 cap
-- The last column counts those that a user has acknowledged. A migration acknowledges with the time 0.
SELECT count(*), min(died_at), count(nullif(acknowledged_at, 0)) FROM (
  SELECT died_at, acknowledged_at FROM (
    SELECT destination, died_at, acknowledged_at FROM {schema}.dead_letter
    WHERE state = 'open' AND acknowledged_at IS NOT NULL AND mark IS NULL AND $1::text IS NULL
    UNION ALL
    SELECT destination, died_at, acknowledged_at FROM {schema}.dead_letter l
    WHERE state = 'open' AND acknowledged_at IS NULL AND $1::text IS NULL
      AND CASE WHEN handler IN (SELECT handler FROM {schema}.expected_cause) THEN {matching_mark} END IS NULL
    UNION ALL
    SELECT destination, died_at, acknowledged_at FROM {schema}.dead_letter l
    WHERE state = 'open' AND tenant = $1::text AND CASE WHEN acknowledged_at IS NULL THEN {matching_mark} ELSE mark END IS NULL
  ) AS letters
  WHERE destination NOT IN (SELECT destination_id FROM {schema}.destination WHERE enabled = 0 AND {destination_code} = $2::text)
  LIMIT $3::bigint
) AS counted
