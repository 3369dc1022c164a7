-- Claiming due deliveries fairly, and extending leases.
--
-- A route is a handler and envelope version, a share is a tenant, and a flow is one route, tenant and destination.
-- Lanes: 0 first attempts, 1 retries, 2 replays. Stages: 0 ready queue, 1 scheduled for later, 2 isolated process.

-- name: reserve (postgres)
-- See reserve. Columns are in Lease order, with available_at before the options (info). The last row is no delivery.
-- The condition is evaluated first: unless $21 is the worker's name, nothing is claimed and there are no rows.
SELECT seq, delivery_id, handler, tenant, scope, destination, generation, attempt, max_attempts, deadline_at, fence,
       started_at, leased_until, deferrals, ambiguous, envelope_version, content_type, payload, payload_hash,
       policy_version, event_id, event_type, occurred_at, available_at, info
FROM {schema}.reserve($1::int, $2::text::bigint[], $3::int, $4::int, $5::int, $6::bigint, $7::bigint, $8::boolean,
                      $9::boolean, $10::text::bigint[], $11::text::int[], $12::text::bigint[], $13::text::int[],
                      $14::text::bigint[], $15::text::bigint[], $16::text::bigint[], $17::text::bigint[],
                      $18::text::bigint[], $19::bigint, $20::text)
WHERE {schema}.is_registered($1::int, $21::text)

-- name: check_claim (postgres)
-- A claim for `redrive check`. Real routes are never negative, so it leases nothing.
SELECT info FROM {schema}.reserve(0, ARRAY[-1]::bigint[], 1, 0, 0, 1000000, 0, false, false,
                                  '{}', '{}', '{}', '{}', '{}', '{}', '{}', '{}', '{}', NULL, NULL)

-- name: fair_without (sqlite)
-- The given deliveries whose (handler, destination) or (handler/tenant, tenant) pair is excluded from this claim.
-- ?1 seqs (JSON array) ?2 [[handler, destination], ...] (JSON)
SELECT json_group_array(d.seq)
FROM json_each(?1) c CROSS JOIN delivery d ON d.seq = c.value
WHERE (d.handler, d.destination) IN (SELECT json_extract(value, '$[0]'), json_extract(value, '$[1]') FROM json_each(?2))
   OR (d.handler || '/tenant', d.tenant)
      IN (SELECT json_extract(value, '$[0]'), json_extract(value, '$[1]') FROM json_each(?2))

-- name: extend_leases (postgres)
-- See extend_leases. Unless $6 is the worker's name, nothing changes and there is no row.
SELECT lost, untouched
FROM {schema}.extend_leases($1::int, $2::text::bigint[], $3::text::bigint[], $4::text::bigint[], $5::bigint)
WHERE {schema}.is_registered($1::int, $6::text)

-- name: claim_running (postgres)
-- Whether the backend of a lost connection is still running any version of the claim function. $1 pid
SELECT EXISTS (
  SELECT 1 FROM pg_stat_activity
  WHERE pid = $1::int AND pid <> pg_backend_pid() AND usename = session_user AND state <> 'idle'
    AND query LIKE '%{schema}.reserve_%'
)

-- name: fair_look (sqlite)
-- Everything a claim needs up front, in one step: whether any gate row exists, the (route, lane) pairs with ready
-- deliveries, whether an isolated attempt is due, and when the next scheduled delivery is due. Newer SQLite versions
-- return a subquery's JSON as plain text, so a nested value needs json().
-- ?1 routes (JSON array) ?2 now
SELECT json_array(
  EXISTS (SELECT 1 FROM gate),
  json((SELECT json_group_array(json_array(r.value, l.value))
   FROM json_each(?1) r CROSS JOIN json_each('[0,1,2]') l
   WHERE EXISTS (SELECT 1 FROM delivery_state s INDEXED BY delivery_state_fair
                 WHERE s.disposition = 0 AND s.hold = 0 AND s.stage = 0 AND s.route = r.value AND s.lane = l.value))),
  EXISTS (SELECT 1 FROM json_each(?1) r
          WHERE EXISTS (SELECT 1 FROM delivery_state s INDEXED BY delivery_state_solo
                        WHERE s.disposition = 0 AND s.hold = 0 AND s.stage = 2 AND s.route = r.value
                          AND s.available_at <= ?2)),
  (SELECT min(available_at) FROM delivery_state INDEXED BY delivery_state_asleep
   WHERE disposition = 0 AND hold = 0 AND stage = 1))

-- name: fair_wake (sqlite)
-- Move scheduled deliveries that are now due to the ready queue. ?1 now ?2 limit
UPDATE delivery_state NOT INDEXED SET stage = 0
WHERE seq IN (SELECT seq FROM delivery_state INDEXED BY delivery_state_asleep
              WHERE disposition = 0 AND hold = 0 AND stage = 1 AND available_at <= ?1
              ORDER BY available_at, seq LIMIT ?2)

-- name: fair_sleep (sqlite)
-- Move deliveries that are not due yet out of the ready queue. ?1 [[route, lane, share, flow], ...] (JSON) ?2 now
UPDATE delivery_state NOT INDEXED SET stage = 1
WHERE seq IN (SELECT s.seq FROM json_each(?1) c CROSS JOIN delivery_state s INDEXED BY delivery_state_fair
              ON s.route = json_extract(c.value, '$[0]') AND s.lane = json_extract(c.value, '$[1]')
                AND s.share = json_extract(c.value, '$[2]') AND s.flow = json_extract(c.value, '$[3]')
              WHERE s.disposition = 0 AND s.hold = 0 AND s.stage = 0 AND s.priority IN (0, 1, 2, 3)
                AND s.available_at > ?2
              LIMIT 500)

-- name: fair_solo (sqlite)
-- Due deliveries that must run in an isolated process, oldest first. ?1 route ?2 now ?3 limit ?4 offset
SELECT json_group_array(seq) FROM (
  SELECT seq FROM delivery_state INDEXED BY delivery_state_solo
  WHERE disposition = 0 AND hold = 0 AND stage = 2 AND route = ?1 AND available_at <= ?2 AND deadline_at > ?2
  ORDER BY available_at, seq LIMIT ?3 OFFSET ?4
)

-- name: fair_shares (sqlite)
-- The next shares in round-robin order, by loose index scan. Returns each share's first and last flow and, if it has
-- only one flow, its due seqs.
-- ?1 route ?2 lane ?3 after share ?4 share limit ?5 now ?6 seqs per share
WITH RECURSIVE t (share, n) AS (
  SELECT (SELECT min(share) FROM delivery_state INDEXED BY delivery_state_fair
          WHERE disposition = 0 AND hold = 0 AND stage = 0 AND route = ?1 AND lane = ?2 AND share > ?3), 1
  UNION ALL
  SELECT (SELECT min(s.share) FROM delivery_state s INDEXED BY delivery_state_fair
          WHERE s.disposition = 0 AND s.hold = 0 AND s.stage = 0 AND s.route = ?1 AND s.lane = ?2 AND s.share > t.share),
         t.n + 1
  FROM t WHERE t.share IS NOT NULL AND t.n < ?4
),
x AS MATERIALIZED (
  SELECT t.share,
         (SELECT min(s.flow) FROM delivery_state s INDEXED BY delivery_state_fair
          WHERE s.disposition = 0 AND s.hold = 0 AND s.stage = 0 AND s.route = ?1 AND s.lane = ?2
            AND s.share = t.share) AS low,
         (SELECT max(s.flow) FROM delivery_state s INDEXED BY delivery_state_fair
          WHERE s.disposition = 0 AND s.hold = 0 AND s.stage = 0 AND s.route = ?1 AND s.lane = ?2
            AND s.share = t.share) AS high
  FROM t WHERE t.share IS NOT NULL
)
SELECT json_group_array(json_array(x.share, x.low, x.high, json(CASE WHEN x.low = x.high THEN (
         SELECT json_group_array(seq) FROM (
           SELECT s.seq FROM delivery_state s INDEXED BY delivery_state_fair
           WHERE s.disposition = 0 AND s.hold = 0 AND s.stage = 0 AND s.route = ?1 AND s.lane = ?2
             AND s.share = x.share AND s.flow = x.low AND s.available_at <= ?5 AND s.deadline_at > ?5
           ORDER BY s.priority, s.available_at, s.seq LIMIT ?6)) END)))
FROM x

-- name: fair_flows (sqlite)
-- Each share's flows in the range (after, until], in order. Reads one flow beyond the limit.
-- ?1 route ?2 lane ?3 [[number, share, after, until], ...] (JSON) ?4 limit for each
WITH RECURSIVE f (o, share, until, flow, n) AS (
  SELECT json_extract(c.value, '$[0]'), json_extract(c.value, '$[1]'), json_extract(c.value, '$[3]'),
         (SELECT min(s.flow) FROM delivery_state s INDEXED BY delivery_state_fair
          WHERE s.disposition = 0 AND s.hold = 0 AND s.stage = 0 AND s.route = ?1 AND s.lane = ?2
            AND s.share = json_extract(c.value, '$[1]') AND s.flow > json_extract(c.value, '$[2]')), 1
  FROM json_each(?3) c
  UNION ALL
  SELECT f.o, f.share, f.until,
         (SELECT min(s.flow) FROM delivery_state s INDEXED BY delivery_state_fair
          WHERE s.disposition = 0 AND s.hold = 0 AND s.stage = 0 AND s.route = ?1 AND s.lane = ?2
            AND s.share = f.share AND s.flow > f.flow), f.n + 1
  FROM f WHERE f.flow IS NOT NULL AND f.n <= ?4
)
SELECT json_group_array(json_array(o, flow)) FROM f WHERE flow IS NOT NULL AND flow <= until

-- name: fair_take (sqlite)
-- The due deliveries of these flows in claim order, as one array of seqs per flow.
-- ?1 route ?2 lane ?3 [[share, flow], ...] (JSON) ?4 now ?5 limit ?6 offset
SELECT json_group_array(json(seqs)) FROM (
  SELECT (SELECT json_group_array(seq) FROM (
            SELECT s.seq FROM delivery_state s INDEXED BY delivery_state_fair
            WHERE s.disposition = 0 AND s.hold = 0 AND s.stage = 0 AND s.route = ?1 AND s.lane = ?2
              AND s.share = json_extract(c.value, '$[0]') AND s.flow = json_extract(c.value, '$[1]')
              AND s.available_at <= ?4 AND s.deadline_at > ?4
            ORDER BY s.priority, s.available_at, s.seq LIMIT ?5 OFFSET ?6)) AS seqs
  FROM json_each(?3) c
)

-- name: fair_walk (sqlite)
-- The next flows after a (share, flow) position, by loose index scan. [null, -1] marks the end. Each step finds a flow,
-- the end of a share (flow is null) or the next share (flow is -1).
-- ?1 route ?2 lane ?3 share ?4 flow ?5 steps
WITH RECURSIVE t (share, flow, n) AS (
  SELECT ?3, ?4, 0
  UNION ALL
  SELECT CASE WHEN t.flow IS NULL
              THEN (SELECT min(s.share) FROM delivery_state s INDEXED BY delivery_state_fair
                    WHERE s.disposition = 0 AND s.hold = 0 AND s.stage = 0 AND s.route = ?1 AND s.lane = ?2
                      AND s.share > t.share)
              ELSE t.share END,
         CASE WHEN t.flow IS NULL THEN -1
              ELSE (SELECT min(s.flow) FROM delivery_state s INDEXED BY delivery_state_fair
                    WHERE s.disposition = 0 AND s.hold = 0 AND s.stage = 0 AND s.route = ?1 AND s.lane = ?2
                      AND s.share = t.share AND s.flow > t.flow) END,
         t.n + 1
  FROM t WHERE t.share IS NOT NULL AND t.n < ?5
)
SELECT json_group_array(json_array(share, flow)) FROM t WHERE n > 0 AND (flow >= 0 OR share IS NULL)

-- name: reserve_select (sqlite)
-- Read the deliveries to lease, in the given order, as one JSON array. A single result row avoids contending for the
-- GIL once per delivery. Short blobs are hex-encoded. Payloads are concatenated in the second column, with their
-- lengths in the first. SQLite passes that text through unvalidated, and the caller reads it as bytes.
-- ?1 seqs (JSON array)
SELECT json_group_array(json_array(seq, hex(delivery_id), handler, tenant, scope, destination, generation, attempt,
                                   max_attempts, deadline_at, fence, deferrals, ambiguous, envelope_version,
                                   content_type, coalesce(length(payload), 0), hex(payload_hash), policy_version,
                                   hex(event_id), event_type, occurred_at, options, available_at, priority)),
       group_concat(CAST(payload AS TEXT), '')
FROM (
  SELECT s.seq, d.delivery_id, d.handler, d.tenant, d.scope, d.destination, s.generation, s.attempt + 1 AS attempt,
         s.max_attempts, s.deadline_at, s.fence + 1 AS fence, s.deferrals, s.ambiguous, d.envelope_version,
         d.content_type, coalesce(d.payload, e.payload) AS payload, i.payload_hash,
         CASE WHEN s.generation = 0 THEN d.policy_version
              ELSE (SELECT g.policy_version FROM generation g WHERE g.seq = s.seq AND g.generation = s.generation)
         END AS policy_version, e.event_id, e.event_type, e.occurred_at, s.available_at, s.priority,
         CASE WHEN e.payload_version IS NOT NULL OR (s.blocked_us IS NOT NULL AND e.event_id IS NOT NULL)
              THEN '{"priority":2,"event_version":' || coalesce(e.payload_version, 'null')
                   || CASE WHEN s.blocked_us IS NOT NULL THEN ',"is_ordered":true}' ELSE '}' END
              ELSE (SELECT o.options FROM job_options o WHERE o.seq = s.seq) END AS options
  FROM json_each(?1) c
  CROSS JOIN delivery_state s ON s.seq = c.value
  CROSS JOIN delivery d ON d.seq = s.seq
  CROSS JOIN identity i ON i.seq = s.seq
  LEFT JOIN event e ON e.event_seq = d.event_seq
)

-- name: reserve_update (sqlite)
-- Lease deliveries and count the attempt. NOT INDEXED forces primary key lookups, because statistics from an idle
-- ledger make the ready index look cheaper.
-- ?1 seqs (JSON array) ?2 now ?3 worker ?4 leased_until
UPDATE delivery_state NOT INDEXED
SET disposition = 1, attempt = attempt + 1, fence = fence + 1, leased_by = ?3, leased_until = ?4, started_at = ?2
WHERE seq IN (SELECT value FROM json_each(?1))
  AND disposition = 0 AND hold = 0 AND attempt < max_attempts AND available_at <= ?2 AND deadline_at > ?2

-- name: extend (sqlite)
-- Extend a lease that is still held, unless it expired and its concurrency permit was reassigned.
-- ?1 seq ?2 fence ?3 worker ?4 leased_until ?5 now ?6 started_at, or null for any
UPDATE delivery_state SET leased_until = max(leased_until, ?4)
WHERE seq = ?1 AND fence = ?2 AND started_at = coalesce(?6, started_at) AND disposition = 1 AND leased_by = ?3
  AND (leased_until > ?5 OR NOT EXISTS (SELECT 1 FROM permit p WHERE p.seq = ?1 AND p.fence = ?2 AND p.given_away = 1))
RETURNING seq

-- name: next_due (sqlite)
-- The earliest due time on a route after a given time. ?1 route ?2 after
SELECT min(at) FROM (
  SELECT min(available_at) AS at FROM delivery_state WHERE disposition = 0 AND hold = 0 AND route = ?1 AND priority = 0
    AND available_at > ?2
  UNION ALL
  SELECT min(available_at) FROM delivery_state WHERE disposition = 0 AND hold = 0 AND route = ?1 AND priority = 1
    AND available_at > ?2
  UNION ALL
  SELECT min(available_at) FROM delivery_state WHERE disposition = 0 AND hold = 0 AND route = ?1 AND priority = 2
    AND available_at > ?2
  UNION ALL
  SELECT min(available_at) FROM delivery_state WHERE disposition = 0 AND hold = 0 AND route = ?1 AND priority = 3
    AND available_at > ?2
)

-- name: look (postgres)
-- See look. $1 routes $2 after $3 ends from
SELECT now_us, due_at, ends_at, dead_entries, {schema}.next_turn_review()
FROM {schema}.look($1::text::bigint[], $2::bigint, $3::bigint)

-- name: outstanding (postgres)
-- Whether a route has deliveries that are leased, or waiting and not held. Leases last at most an hour, so the index
-- scan stops there.
-- $1 route
SELECT coalesce((SELECT true FROM {schema}.delivery_state
                 WHERE disposition = 0 AND hold = 0 AND route = $1::bigint
                 ORDER BY route, priority LIMIT 1),
                (SELECT true FROM {schema}.delivery_state
                 WHERE disposition <= 1
                   AND (CASE WHEN disposition = 1 THEN leased_until ELSE deadline_at END)
                       <= (SELECT {schema}.clock_us()) + 3600000000
                   AND disposition = 1 AND route + 0 = $1::bigint
                 LIMIT 1),
                false)

-- name: outstanding (sqlite)
-- Whether a route has anything leased, or waiting and not held. ?1 route
SELECT EXISTS (
         SELECT 1 FROM delivery_state INDEXED BY delivery_state_ready
         WHERE disposition = 0 AND hold = 0 AND route = ?1 AND priority IN (0, 1, 2, 3)
       )
    OR EXISTS (SELECT 1 FROM delivery_state INDEXED BY delivery_state_leased WHERE disposition = 1 AND route = ?1)
