-- Current failures: the failed backlog, the successes that show a recovery, stuck tenants and the stored snapshot.
-- claim.sql defines routes, shares, flows, lanes and stages.

-- name: failures_waiting (postgres)
-- Scan the running deliveries, the retry and replay lanes, and the deliveries outside the ready queue. Returns the
-- number scanned, and the seqs of those with an earlier outcome. Leases last at most an hour.
-- $1 JSON array of routes $2 lowest share $3 highest share $4 cap $5 now
WITH r (route) AS MATERIALIZED (SELECT value::bigint FROM json_array_elements_text($1::text::json))
SELECT count(*), string_agg(seq::text, ',') FILTER (WHERE last_category IS NOT NULL) FROM (
  SELECT seq, last_category FROM (
    SELECT seq, last_category, disposition, share FROM {schema}.delivery_state
    WHERE disposition <= 1 AND (CASE WHEN disposition = 1 THEN leased_until ELSE deadline_at END) <= $5::bigint + 3600000000
    ORDER BY (CASE WHEN disposition = 1 THEN leased_until ELSE deadline_at END) LIMIT $4::bigint
  ) AS expiring WHERE disposition = 1 AND share BETWEEN $2::bigint AND $3::bigint
  UNION ALL
  SELECT s.* FROM r CROSS JOIN (VALUES (1::smallint), (2::smallint)) l (lane) CROSS JOIN LATERAL (
    SELECT seq, last_category FROM {schema}.delivery_state
    WHERE disposition = 0 AND hold = 0 AND stage = 0 AND route = r.route AND lane = l.lane
      AND share BETWEEN $2::bigint AND $3::bigint
    ORDER BY share, flow, priority LIMIT $4::bigint
  ) s
  UNION ALL
  SELECT s.* FROM r CROSS JOIN LATERAL (
    SELECT seq, last_category FROM {schema}.delivery_state
    WHERE disposition = 0 AND (stage <> 0 OR hold <> 0) AND route = r.route AND share BETWEEN $2::bigint AND $3::bigint
    ORDER BY share, flow LIMIT $4::bigint
  ) s
  LIMIT $4::bigint
) AS scanned

-- name: failures_waiting (sqlite)
SELECT count(*), group_concat(seq) FILTER (WHERE last_category IS NOT NULL) FROM (
  SELECT seq, last_category FROM delivery_state INDEXED BY delivery_state_leased
  WHERE disposition = 1 AND leased_until <= ?5 + 3600000000 AND share BETWEEN ?2 AND ?3
  UNION ALL
  SELECT s.seq, s.last_category FROM json_each(?1) r CROSS JOIN delivery_state s INDEXED BY delivery_state_fair
  WHERE s.disposition = 0 AND s.hold = 0 AND s.stage = 0 AND s.route = r.value AND s.lane IN (1, 2)
    AND s.share BETWEEN ?2 AND ?3
  UNION ALL
  SELECT s.seq, s.last_category FROM json_each(?1) r CROSS JOIN delivery_state s INDEXED BY delivery_state_aside
  WHERE s.disposition = 0 AND (s.stage <> 0 OR s.hold <> 0) AND s.route = r.value AND s.share BETWEEN ?2 AND ?3
  LIMIT ?4
)

-- name: failures_dead
-- The seqs of open dead letters, tenant by tenant. $1 cap
SELECT string_agg(seq::text, ',') FROM (
  SELECT seq FROM {schema}.dead_letter /* INDEXED BY dead_letter_by_tenant */ WHERE state = 'open'
  ORDER BY tenant, dead_letter LIMIT $1::bigint
) AS letters

-- name: failures_dead_tenant
-- The seqs of a tenant's newest open dead letters. $1 cap $2 tenant
SELECT string_agg(seq::text, ',') FROM (
  SELECT seq FROM {schema}.dead_letter /* INDEXED BY dead_letter_by_tenant */
  WHERE state = 'open' AND (tenant, dead_letter) >= ($2::text, -1)
    AND (tenant, dead_letter) <= ($2::text, 9223372036854775807)
  ORDER BY tenant DESC, dead_letter DESC LIMIT $1::bigint
) AS letters

-- name: failures_dead_by_age (postgres)
-- JSON arrays of the open dead letters' seqs, negated if expected: one for each tenant before a time, and one for the rest.
-- The order of death is nearly that of the table, so this reads few pages. $1 time $2 cap for each index
SELECT CASE WHEN died_at < $1::bigint THEN tenant END COLLATE "C", json_agg(CASE WHEN mark IS NULL THEN seq ELSE -seq END)::text FROM (
  (SELECT tenant, seq, died_at, mark FROM {schema}.dead_letter WHERE state = 'open' AND acknowledged_at IS NULL
   ORDER BY died_at LIMIT $2::bigint)
  UNION ALL
  (SELECT tenant, seq, died_at, mark FROM {schema}.dead_letter WHERE state = 'open' AND acknowledged_at IS NOT NULL
   ORDER BY mark, died_at LIMIT $2::bigint)
) AS letters GROUP BY 1

-- name: failures_dead_by_age (sqlite)
SELECT CASE WHEN died_at < ?1 THEN tenant END, json_group_array(CASE WHEN mark IS NULL THEN seq ELSE -seq END)
FROM (SELECT tenant, seq, died_at, mark FROM dead_letter INDEXED BY dead_letter_by_tenant WHERE state = 'open' LIMIT ?2)
GROUP BY 1

-- name: failures_ordered
-- $1 seqs
SELECT seq FROM {schema}.delivery_state
WHERE seq = ANY (ARRAY(SELECT j.value FROM unnest($1::text::bigint[]) AS j (value))) AND blocked_us IS NOT NULL

-- name: failures_newest
-- The seqs of the newest deliveries. $1 cap
SELECT seq FROM {schema}.delivery_state ORDER BY seq DESC LIMIT $1::bigint

-- name: failures_newest_tenant
-- The seqs of a tenant's newest deliveries. $1 cap $2 tenant
SELECT seq FROM {schema}.delivery /* INDEXED BY delivery_by_tenant */
WHERE (tenant, seq) >= ($2::text, -1) AND (tenant, seq) <= ($2::text, 9223372036854775807)
ORDER BY tenant DESC, seq DESC LIMIT $1::bigint

-- name: failures_tenant_samples (postgres)
-- Tenants' newest deliveries, and those on both sides of a seq. $1 JSON array of [tenant, seq] $2 cap per range
SELECT DISTINCT n.seq
FROM (SELECT j ->> 0, (j ->> 1)::bigint FROM jsonb_array_elements($1::text::jsonb) j OFFSET 0) AS t (name, failed)
CROSS JOIN LATERAL (
  (SELECT seq FROM {schema}.delivery WHERE (tenant, seq) > (t.name, -1) AND (tenant, seq) < (t.name, t.failed)
   ORDER BY tenant DESC, seq DESC LIMIT $2::bigint)
  UNION ALL
  (SELECT seq FROM {schema}.delivery WHERE (tenant, seq) > (t.name, t.failed) AND (tenant, seq) <= (t.name, 9223372036854775807)
   ORDER BY tenant, seq LIMIT $2::bigint)
  UNION ALL
  (SELECT seq FROM {schema}.delivery WHERE (tenant, seq) > (t.name, t.failed) AND (tenant, seq) <= (t.name, 9223372036854775807)
   ORDER BY tenant DESC, seq DESC LIMIT $2::bigint)
) AS n

-- name: failures_tenant_samples (sqlite)
SELECT DISTINCT n.value FROM json_each(?1) t CROSS JOIN json_each((
  SELECT json_group_array(seq) FROM (
    SELECT * FROM (SELECT seq FROM delivery INDEXED BY delivery_by_tenant
                   WHERE tenant = t.value ->> 0 AND seq < t.value ->> 1 ORDER BY seq DESC LIMIT ?2)
    UNION ALL
    SELECT * FROM (SELECT seq FROM delivery INDEXED BY delivery_by_tenant
                   WHERE tenant = t.value ->> 0 AND seq > t.value ->> 1 ORDER BY seq LIMIT ?2)
    UNION ALL
    SELECT * FROM (SELECT seq FROM delivery INDEXED BY delivery_by_tenant
                   WHERE tenant = t.value ->> 0 AND seq > t.value ->> 1 ORDER BY seq DESC LIMIT ?2))
)) AS n

-- name: failures_replayed (postgres)
-- The seqs that the newest replays sent last. $1 replays $2 deliveries of each
SELECT i.seq FROM (SELECT redrive, reached FROM {schema}.redrive ORDER BY redrive DESC LIMIT $1::bigint) AS r
CROSS JOIN LATERAL (
  SELECT seq FROM {schema}.redrive_item WHERE redrive = r.redrive AND dead_letter <= r.reached
  ORDER BY dead_letter DESC LIMIT $2::bigint
) AS i

-- name: failures_replayed (sqlite)
SELECT i.value FROM (SELECT redrive, reached FROM redrive ORDER BY redrive DESC LIMIT ?1) AS r
CROSS JOIN json_each((
  SELECT json_group_array(seq) FROM (
    SELECT seq FROM redrive_item WHERE redrive = r.redrive AND dead_letter <= r.reached ORDER BY dead_letter DESC LIMIT ?2
  )
)) AS i

-- name: failures_count
-- Count the given deliveries that are waiting after a failure or are open dead letters, as failures.FailureCount.
-- Flag 128 marks a snooze. s.attempt includes a running attempt (disposition 1).
-- A snooze with a status is a running duplicate, which counts as a failure.
-- $1 JSON array of seqs $2 now $3 width of a time bucket $4 failures from which a delivery counts as repeated
WITH failed AS MATERIALIZED (
  SELECT s.seq, d.handler, d.destination, d.tenant, coalesce(l.category, s.last_category) AS category, a.status,
         CASE WHEN a.status IS NULL THEN a.excerpt END AS error, a.location, a.worker, l.died_at, l.mark,
         CASE WHEN l.cause = 'imported' THEN l.scope END AS task,
         (SELECT e.event_type FROM {schema}.event e WHERE e.event_seq = d.event_seq) AS event_type,
         coalesce((SELECT f.ended_at FROM {schema}.attempt f WHERE f.seq = s.seq AND f.category = a.category
                   ORDER BY f.fence LIMIT 1), l.died_at, d.first_due_at) AS first_at,
         CASE WHEN s.disposition <= 1 AND s.last_category = 'own_fault' THEN $2::bigint
              ELSE coalesce(a.ended_at, l.died_at, d.first_due_at) END AS last_at,
         s.disposition <= 1 AND ((a.flags & 128 <> 0 AND a.status IS NULL) OR (s.attempt <= s.disposition AND s.generation = 0
           AND s.last_category IN ('throttled', 'shutdown', 'destination_disabled'))) AS is_postponed,
         s.disposition <= 1 AND (s.attempt - s.disposition >= $4::integer OR s.own_faults >= $4::integer
                                 OR (s.fence - s.disposition >= $4::integer AND {is_unstarted})
                                 OR (s.generation > 0 AND s.attempt > s.disposition)) AS is_repeated,
         CASE WHEN s.blocked_us IS NULL OR s.blocked_at IS NOT NULL THEN 0
              -- A delivery that is being replayed keeps its sequence waiting, but not because it is failing.
              WHEN s.disposition <= 1 AND s.generation > 0 AND s.attempt = s.disposition THEN 0
              WHEN (SELECT count(*) FROM {schema}.redrive_item i
                    WHERE i.seq = s.seq AND i.state || '' = 'to_go'
                      AND i.dead_letter <= (SELECT r.reserved_to FROM {schema}.redrive r WHERE r.redrive = i.redrive)
                      AND (SELECT x.state FROM {schema}.dead_letter x WHERE x.dead_letter = i.dead_letter) = 'open') > 0 THEN 0
              ELSE (SELECT count(*) FROM (
           SELECT 1 FROM {schema}.order_queue b WHERE b.seq <> s.seq AND b.key_id = (
             SELECT q.key_id FROM {schema}.order_queue q WHERE q.seq = s.seq AND q.key_id & 1 = 1)
           LIMIT 10000) AS behind) END AS blocked
  FROM json_array_elements_text($1::text::json) AS j (value)
  CROSS JOIN LATERAL (SELECT * FROM {schema}.delivery_state s /* NOT INDEXED */ WHERE s.seq = j.value::bigint OFFSET 0) s
  LEFT JOIN LATERAL (SELECT l.category, l.died_at, l.cause, l.scope, l.mark FROM {schema}.dead_letter l
                     WHERE s.disposition = 4 AND l.seq = s.seq AND l.state || '' = 'open' OFFSET 0) l ON true
  CROSS JOIN LATERAL (SELECT d.handler, d.destination, d.tenant, d.first_due_at, d.event_seq FROM {schema}.delivery d
                      WHERE d.seq = s.seq OFFSET 0) d
  {last_attempt}
  WHERE (s.disposition <= 1 AND s.last_category IS NOT NULL)
     -- The reservations of a running replay need no action.
     OR (l.died_at IS NOT NULL AND (s.blocked_us IS NULL OR (
       SELECT count(*) FROM {schema}.redrive_item i
       WHERE i.seq = s.seq AND i.state || '' = 'to_go'
         AND (SELECT r.state = 'releasing' AND r.reserved_to > 0 FROM {schema}.redrive r WHERE r.redrive = i.redrive)) = 0))
)
SELECT handler, destination, tenant, category, status, error, location,
       count(*) - count(died_at), count(died_at), count(*) FILTER (WHERE is_postponed), min(first_at), max(last_at),
       count(*) FILTER (WHERE is_repeated), min(first_at) FILTER (WHERE is_repeated),
       min(CASE WHEN mark IS NULL THEN died_at ELSE $2::bigint END), max(seq), max(worker),
       count(*) FILTER (WHERE age = 11), count(*) FILTER (WHERE age = 10), count(*) FILTER (WHERE age = 9),
       count(*) FILTER (WHERE age = 8), count(*) FILTER (WHERE age = 7), count(*) FILTER (WHERE age = 6),
       count(*) FILTER (WHERE age = 5), count(*) FILTER (WHERE age = 4), count(*) FILTER (WHERE age = 3),
       count(*) FILTER (WHERE age = 2), count(*) FILTER (WHERE age = 1), count(*) FILTER (WHERE age = 0),
       sum(blocked)::bigint, task, event_type,
       min(seq) FILTER (WHERE died_at IS NOT NULL), max(seq) FILTER (WHERE died_at IS NOT NULL)
FROM (SELECT *, ($2::bigint - first_at) / $3::bigint AS age FROM failed) AS aged
GROUP BY handler, destination, tenant, category, status, error, location, task, event_type

-- name: failures_examples
-- The ID and last exception message of each delivery. $1 JSON array of seqs
SELECT d.seq, d.delivery_id, (SELECT a.message FROM {schema}.attempt a WHERE a.seq = d.seq ORDER BY a.fence DESC LIMIT 1)
FROM json_array_elements_text($1::text::json) AS j (value)
CROSS JOIN LATERAL (SELECT d.seq, d.delivery_id FROM {schema}.delivery d WHERE d.seq = j.value::bigint OFFSET 0) d

-- name: failures_destination_names
-- The tenant and name of each registered destination. $1 JSON array of destination IDs
SELECT x.destination_id, x.tenant, x.name FROM json_array_elements_text($1::text::json) AS j (value)
CROSS JOIN LATERAL (SELECT * FROM {schema}.destination x WHERE x.destination_id = j.value OFFSET 0) x

-- name: failures_successes
-- The last success among the given deliveries, by handler, destination, tenant and the failure that preceded it, if any.
-- Flag 128 marks a snooze. $1 JSON array of seqs
SELECT d.handler, d.destination, d.tenant, max(a.ended_at),
       f.category, f.status, CASE WHEN f.status IS NULL THEN f.excerpt END, f.location
FROM json_array_elements_text($1::text::json) AS j (value)
CROSS JOIN LATERAL (SELECT a.seq, a.fence, a.ended_at FROM {schema}.attempt a
                    WHERE a.seq = j.value::bigint AND a.outcome IN ('delivered', 'no_op') OFFSET 0) a
CROSS JOIN LATERAL (SELECT d.handler, d.destination, d.tenant FROM {schema}.delivery d WHERE d.seq = a.seq OFFSET 0) d
LEFT JOIN LATERAL (
  SELECT f.category, f.status, f.excerpt, f.location FROM {schema}.attempt f
  WHERE a.fence > 1 AND f.seq = a.seq AND f.fence = (
    SELECT max(n.fence) FROM {schema}.attempt n WHERE n.seq = a.seq AND n.fence < a.fence AND n.flags & 128 = 0)
  OFFSET 0) f ON true
GROUP BY 1, 2, 3, 5, 6, 7, 8

-- name: failures_reported_successes
-- When workers last reported a success, by handler and destination.
SELECT handler, destination, max(counted_at) FROM {schema}.work_counter
WHERE counter = 'attempts' AND (substr(detail, 1, 10) = 'delivered ' OR substr(detail, 1, 6) = 'no_op ')
GROUP BY handler, destination

-- name: failures_destination_successes (postgres)
-- Each destination's last success among its newest deliveries, and its last test unless it was changed afterwards.
-- $1 JSON array of destination IDs $2 deliveries of each
SELECT j.id,
       (SELECT max((SELECT a.ended_at FROM {schema}.delivery_state s JOIN {schema}.attempt a ON a.seq = s.seq AND a.fence = s.fence
                    WHERE s.seq = n.seq AND s.disposition IN (2, 3)))
        FROM (SELECT seq FROM {schema}.delivery
              WHERE (destination, seq) >= (j.id, -1) AND (destination, seq) <= (j.id, 9223372036854775807)
              ORDER BY destination DESC, seq DESC LIMIT $2::bigint) AS n),
       t.at, t.after
FROM json_array_elements_text($1::text::json) AS j (id)
LEFT JOIN LATERAL (
  SELECT at, after, action FROM {schema}.audit
  WHERE (target, audit) >= (j.id, -1) AND (target, audit) <= (j.id, 9223372036854775807)
    AND action IN ('destination.tested', 'destination.change')
  ORDER BY target DESC, audit DESC LIMIT 1
) t ON t.action = 'destination.tested'

-- name: failures_destination_successes (sqlite)
SELECT j.value,
       (SELECT max((SELECT a.ended_at FROM delivery_state s JOIN attempt a ON a.seq = s.seq AND a.fence = s.fence
                    WHERE s.seq = n.seq AND s.disposition IN (2, 3)))
        FROM (SELECT seq FROM delivery INDEXED BY delivery_by_destination WHERE destination = j.value
              ORDER BY seq DESC LIMIT ?2) AS n),
       t.at, t.after
FROM json_each(?1) j
LEFT JOIN audit t ON t.action = 'destination.tested' AND t.audit = (
  SELECT audit FROM audit INDEXED BY audit_by_target
  WHERE target = j.value AND action IN ('destination.tested', 'destination.change') ORDER BY audit DESC LIMIT 1
)

-- name: failures_nearby_handler
-- The handler, if it succeeded within a period among the deliveries on both sides of a seq.
-- $1 handler $2 seq $3 deliveries on each side $4 since $5 until
SELECT n.handler FROM {schema}.delivery n
WHERE n.seq BETWEEN $2::bigint - $3::bigint AND $2::bigint + $3::bigint AND n.handler = $1::text
  AND (SELECT a.ended_at FROM {schema}.delivery_state s JOIN {schema}.attempt a ON a.seq = s.seq AND a.fence = s.fence
       WHERE s.seq = n.seq AND s.disposition IN (2, 3)) BETWEEN $4::bigint AND $5::bigint
LIMIT 1

-- name: failures_nearby_destination (postgres)
-- The handlers that succeeded within a period, among a destination's deliveries on both sides of a seq.
-- $1 destination $2 seq $3 deliveries on each side $4 since $5 until
SELECT DISTINCT n.handler FROM (
  (SELECT seq, handler FROM {schema}.delivery
   WHERE (destination, seq) >= ($1::text, -1) AND (destination, seq) <= ($1::text, $2::bigint)
   ORDER BY destination DESC, seq DESC LIMIT $3::bigint)
  UNION ALL
  (SELECT seq, handler FROM {schema}.delivery
   WHERE (destination, seq) > ($1::text, $2::bigint) AND (destination, seq) <= ($1::text, 9223372036854775807)
   ORDER BY destination, seq LIMIT $3::bigint)
) AS n
WHERE (SELECT a.ended_at FROM {schema}.delivery_state s JOIN {schema}.attempt a ON a.seq = s.seq AND a.fence = s.fence
       WHERE s.seq = n.seq AND s.disposition IN (2, 3)) BETWEEN $4::bigint AND $5::bigint

-- name: failures_nearby_destination (sqlite)
SELECT DISTINCT n.handler FROM (
  SELECT * FROM (SELECT seq, handler FROM delivery INDEXED BY delivery_by_destination
                 WHERE destination = ?1 AND seq <= ?2 ORDER BY seq DESC LIMIT ?3)
  UNION ALL
  SELECT * FROM (SELECT seq, handler FROM delivery INDEXED BY delivery_by_destination
                 WHERE destination = ?1 AND seq > ?2 ORDER BY seq LIMIT ?3)
) AS n
WHERE (SELECT a.ended_at FROM delivery_state s JOIN attempt a ON a.seq = s.seq AND a.fence = s.fence
       WHERE s.seq = n.seq AND s.disposition IN (2, 3)) BETWEEN ?4 AND ?5

-- name: failures_succeeding_types (postgres)
-- The event types that succeeded after a time, among a destination's last deliveries up to a seq.
-- $1 destination $2 seq $3 deliveries $4 after
SELECT DISTINCT (SELECT e.event_type FROM {schema}.event e WHERE e.event_seq = n.event_seq)
FROM (SELECT seq, event_seq FROM {schema}.delivery
      WHERE (destination, seq) >= ($1::text, -1) AND (destination, seq) <= ($1::text, $2::bigint)
      ORDER BY destination DESC, seq DESC LIMIT $3::bigint) AS n
WHERE (SELECT a.ended_at FROM {schema}.delivery_state s JOIN {schema}.attempt a ON a.seq = s.seq AND a.fence = s.fence
       WHERE s.seq = n.seq AND s.disposition IN (2, 3)) > $4::bigint

-- name: failures_succeeding_types (sqlite)
SELECT DISTINCT (SELECT e.event_type FROM event e WHERE e.event_seq = n.event_seq)
FROM (SELECT seq, event_seq FROM delivery INDEXED BY delivery_by_destination
      WHERE destination = ?1 AND seq <= ?2 ORDER BY seq DESC LIMIT ?3) AS n
WHERE (SELECT a.ended_at FROM delivery_state s JOIN attempt a ON a.seq = s.seq AND a.fence = s.fence
       WHERE s.seq = n.seq AND s.disposition IN (2, 3)) > ?4

-- name: failures_nearby_tenant (postgres)
-- The handlers that succeeded within a period, among a tenant's deliveries on both sides of a seq.
-- $1 tenant $2 seq $3 deliveries on each side $4 since $5 until
SELECT DISTINCT n.handler FROM (
  (SELECT seq, handler FROM {schema}.delivery
   WHERE (tenant, seq) >= ($1::text, -1) AND (tenant, seq) <= ($1::text, $2::bigint)
   ORDER BY tenant DESC, seq DESC LIMIT $3::bigint)
  UNION ALL
  (SELECT seq, handler FROM {schema}.delivery
   WHERE (tenant, seq) > ($1::text, $2::bigint) AND (tenant, seq) <= ($1::text, 9223372036854775807)
   ORDER BY tenant, seq LIMIT $3::bigint)
) AS n
WHERE (SELECT a.ended_at FROM {schema}.delivery_state s JOIN {schema}.attempt a ON a.seq = s.seq AND a.fence = s.fence
       WHERE s.seq = n.seq AND s.disposition IN (2, 3)) BETWEEN $4::bigint AND $5::bigint

-- name: failures_nearby_tenant (sqlite)
SELECT DISTINCT n.handler FROM (
  SELECT * FROM (SELECT seq, handler FROM delivery INDEXED BY delivery_by_tenant
                 WHERE tenant = ?1 AND seq <= ?2 ORDER BY seq DESC LIMIT ?3)
  UNION ALL
  SELECT * FROM (SELECT seq, handler FROM delivery INDEXED BY delivery_by_tenant
                 WHERE tenant = ?1 AND seq > ?2 ORDER BY seq LIMIT ?3)
) AS n
WHERE (SELECT a.ended_at FROM delivery_state s JOIN attempt a ON a.seq = s.seq AND a.fence = s.fence
       WHERE s.seq = n.seq AND s.disposition IN (2, 3)) BETWEEN ?4 AND ?5

-- name: failures_worker_version
-- $1 worker
SELECT app_version FROM {schema}.worker WHERE worker = $1::integer

-- name: failures_closed_tenants
-- Tenants that are paused until resumed, or whose slow rate limit has no token, and the nanoseconds per token.
-- $1 now $2 shortest interval in nanoseconds $3 tenant, or null for all $4 cap
SELECT name, pause IS NOT NULL AND paused_until = 9223372036854775807, interval_ns FROM {schema}.gate
WHERE kind = 3 AND ($3::text IS NULL OR name = $3::text) AND coalesce(origin, '') <> 'inherited'
  AND ((pause IS NOT NULL AND paused_until = 9223372036854775807)
       OR (interval_ns >= $2::bigint AND (tat_ns - $1::bigint * 1000 - 1) / interval_ns + 1 >= burst
           AND tat_ns > $1::bigint * 1000))
ORDER BY name LIMIT $4::bigint

-- name: failures_busy_tenants (postgres)
-- Tenants whose running attempts all started before a time, with the last start, the lowest seq and their number.
-- $1 now $2 started before $3 lowest share $4 highest share $5 rows to scan
SELECT (SELECT d.tenant FROM {schema}.delivery d WHERE d.seq = busy.seq), started_at, seq, running FROM (
  SELECT max(started_at) AS started_at, min(seq) AS seq, count(*) AS running FROM (
    SELECT seq, share, disposition, started_at FROM {schema}.delivery_state
    WHERE disposition <= 1 AND (CASE WHEN disposition = 1 THEN leased_until ELSE deadline_at END)
      BETWEEN $1::bigint AND $1::bigint + 3600000000
    ORDER BY (CASE WHEN disposition = 1 THEN leased_until ELSE deadline_at END) LIMIT $5::bigint
  ) AS expiring WHERE disposition = 1 AND share BETWEEN $3::bigint AND $4::bigint
  GROUP BY share HAVING max(started_at) <= $2::bigint
) AS busy ORDER BY started_at

-- name: failures_busy_tenants (sqlite)
SELECT (SELECT d.tenant FROM delivery d WHERE d.seq = busy.seq), started_at, seq, running FROM (
  SELECT max(started_at) AS started_at, min(seq) AS seq, count(*) AS running FROM (
    SELECT seq, share, started_at FROM delivery_state INDEXED BY delivery_state_leased
    WHERE disposition = 1 AND leased_until >= ?1 AND share BETWEEN ?3 AND ?4 LIMIT ?5
  ) GROUP BY share HAVING max(started_at) <= ?2
) AS busy ORDER BY started_at

-- name: failures_usual_durations (postgres)
-- Each tenant's longest successful attempt among its deliveries before a seq. $1 JSON object of seqs by tenant $2 deliveries
SELECT j.key, (
  SELECT max((SELECT max(a.duration) FROM {schema}.attempt a WHERE a.seq = n.seq AND a.outcome IN ('delivered', 'no_op')))
  FROM (SELECT seq FROM {schema}.delivery WHERE (tenant, seq) >= (j.key, -1) AND (tenant, seq) < (j.key, j.value::bigint)
        ORDER BY tenant DESC, seq DESC LIMIT $2::bigint) AS n)
FROM json_each_text($1::text::json) j

-- name: failures_usual_durations (sqlite)
SELECT j.key, (
  SELECT max((SELECT max(a.duration) FROM attempt a WHERE a.seq = n.seq AND a.outcome IN ('delivered', 'no_op')))
  FROM (SELECT seq FROM delivery INDEXED BY delivery_by_tenant WHERE tenant = j.key AND seq < j.value
        ORDER BY seq DESC LIMIT ?2) AS n)
FROM json_each(?1) j

-- name: failures_due (postgres)
-- Tallies of the due deliveries of some tenants, ready or parked, by flow. $1 routes $2 shares $3 now $4 cap per share
SELECT f.* FROM unnest($2::text::bigint[]) AS t (share) CROSS JOIN LATERAL (
  SELECT min(seq), count(*), min(available_at) FROM (
    SELECT s.* FROM unnest($1::text::bigint[]) AS r (route)
    CROSS JOIN (VALUES (0::smallint), (1::smallint), (2::smallint)) l (lane) CROSS JOIN LATERAL (
      (SELECT route, flow, available_at, seq FROM {schema}.delivery_state
       WHERE disposition = 0 AND hold = 0 AND stage = 0 AND route = r.route AND lane = l.lane AND share = t.share
       ORDER BY flow, priority LIMIT $4::bigint)
      UNION ALL
      (SELECT route, flow, available_at, seq FROM {schema}.delivery_state
       WHERE disposition = 0 AND parked AND route = r.route AND lane = l.lane AND share = t.share
       ORDER BY flow, priority LIMIT $4::bigint)
    ) s LIMIT $4::bigint
  ) AS ready WHERE available_at <= $3::bigint GROUP BY route, flow
) f

-- name: failures_due (sqlite)
SELECT min(s.seq), count(*), min(s.available_at) FROM json_each(?2) t CROSS JOIN json_each((
  SELECT json_group_array(seq) FROM (
    SELECT f.seq FROM json_each(?1) r CROSS JOIN delivery_state f INDEXED BY delivery_state_fair
    WHERE f.disposition = 0 AND f.hold = 0 AND f.stage = 0 AND f.route = r.value AND f.lane IN (0, 1, 2)
      AND f.share = t.value LIMIT ?4))) j
CROSS JOIN delivery_state s NOT INDEXED ON s.seq = j.value
WHERE s.available_at <= ?3 GROUP BY s.route, s.flow

-- name: failure_snapshot_needed
-- Whether a snapshot exists, or the ledger has enough unfinished deliveries, dead letters or tenant limits to need one.
-- $1 threshold
SELECT EXISTS (SELECT 1 FROM {schema}.failure_snapshot)
    OR (SELECT count(*) FROM (SELECT 1 FROM {schema}.delivery_state s /* INDEXED BY delivery_state_deadline */ WHERE disposition <= 1
                              ORDER BY {ends_at} LIMIT $1::bigint) AS s)
     + (SELECT count(*) FROM (SELECT 1 FROM {schema}.dead_letter /* INDEXED BY dead_letter_by_tenant */ WHERE state = 'open'
                              ORDER BY tenant, dead_letter LIMIT $1::bigint) AS l)
     + (SELECT count(*) FROM (SELECT 1 FROM {schema}.gate
                              WHERE kind = 3 AND coalesce(origin, '') <> 'inherited' LIMIT $1::bigint) AS g) >= $1::bigint

-- name: failure_snapshot_read
-- $1 part $2 now
SELECT body FROM {schema}.failure_snapshot WHERE part = $1::text AND computed_at <= $2::bigint AND expires_at > $2::bigint

-- name: failure_snapshot_write
-- $1 part $2 computed at $3 expires at $4 body
INSERT INTO {schema}.failure_snapshot (part, computed_at, expires_at, body) VALUES ($1::text, $2::bigint, $3::bigint, $4::text)
ON CONFLICT (part) DO UPDATE SET computed_at = excluded.computed_at, expires_at = excluded.expires_at, body = excluded.body

-- name: failure_snapshot_amend
-- Replace a part, unless a newer snapshot has been stored. $1 part $2 body $3 computed at
UPDATE {schema}.failure_snapshot SET body = $2::text WHERE part = $1::text AND computed_at = $3::bigint

-- name: failure_snapshot_any
SELECT 1 FROM {schema}.failure_snapshot LIMIT 1

-- name: failure_snapshot_delete
DELETE FROM {schema}.failure_snapshot

-- name: failure_snapshot_postpone
-- Move the start of a maintenance job's turn, so that its next turn begins later. $1 job $2 time
UPDATE {schema}.maintenance SET ran_at = $2::bigint WHERE job = $1::text
