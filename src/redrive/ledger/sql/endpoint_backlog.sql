-- The failed and waiting events of endpoints. An event has at most one row in order_member, because it cannot have a lock.

-- name: endpoint_failed_events
-- The open dead letters of a tenant's destinations, as missed_events.FailedEvent. Those from before the latest dismissal are
-- omitted, unless they stop a sequence.
-- $1 tenant $2 destination, or null for all $3 the audit action of a dismissal $4 limit for each destination
WITH failing AS MATERIALIZED (
  SELECT d.destination_id,
         coalesce((SELECT a.at FROM {schema}.audit a WHERE a.target = d.destination_id AND a.action || '' = $3::text
                   ORDER BY a.audit DESC LIMIT 1), 0) AS dismissed_at
  FROM {schema}.destination d
  WHERE d.tenant = $1::text AND ($2::text IS NULL OR d.destination_id = $2::text)
    AND (SELECT 1 FROM {schema}.dead_letter y WHERE y.destination = d.destination_id AND y.state = 'open' LIMIT 1) = 1)
SELECT x.seq, x.dead_letter,
       (SELECT (SELECT e.event_type FROM {schema}.event e WHERE e.event_seq = d.event_seq)
        FROM {schema}.delivery d WHERE d.seq = x.seq),
       (SELECT m.key_id FROM {schema}.order_member m WHERE m.seq = x.seq),
       (SELECT m.place FROM {schema}.order_member m WHERE m.seq = x.seq),
       (SELECT count(*) FROM {schema}.order_queue q WHERE q.seq = x.seq) > 0,
       f.destination_id
FROM failing f CROSS JOIN {schema}.dead_letter x
WHERE x.dead_letter = ANY (ARRAY(
  SELECT y.dead_letter FROM {schema}.dead_letter y
  WHERE y.destination = f.destination_id AND y.state = 'open' AND y.handler = 'webhook'
    AND (y.died_at + 0 > f.dismissed_at OR (SELECT count(*) FROM {schema}.order_queue q WHERE q.seq = y.seq) > 0)
  LIMIT $4::bigint))

-- name: endpoint_retry_counts
-- The number of each flow's future retries that no recovery has scheduled.
-- $1 route $2 share $3 flows $4 now $5 the reason code that a recovery records $6 rows to examine for each flow
SELECT j.value,
       (SELECT count(*) FROM (
          SELECT seq, hold, lane, available_at, generation, fence FROM {schema}.delivery_state
          WHERE disposition = 0 AND (stage <> 0 OR hold <> 0) AND route = $1::bigint AND share = $2::bigint AND flow = j.value
          LIMIT $6::bigint) s
        WHERE s.hold = 0 AND s.lane > 0 AND s.available_at > $4::bigint
          AND (SELECT count(*) FROM {schema}.transition t
               WHERE t.seq = s.seq AND t.generation = s.generation AND t.fence = s.fence AND {transition_code} = $5::text) = 0)
FROM unnest($3::text::bigint[]) AS j (value)

-- name: endpoint_obstacle_facts
-- Each delivery's seq, ID, event type, state and hold, whether it has an open dead letter, and its correction's ID. $1 seqs
SELECT d.seq, d.delivery_id, (SELECT e.event_type FROM {schema}.event e WHERE e.event_seq = d.event_seq),
       (SELECT s.disposition FROM {schema}.delivery_state s WHERE s.seq = d.seq),
       (SELECT s.hold FROM {schema}.delivery_state s WHERE s.seq = d.seq),
       (SELECT count(*) FROM {schema}.dead_letter x WHERE x.seq = d.seq AND x.state || '' = 'open') > 0,
       (SELECT t.category FROM {schema}.transition t WHERE t.seq = d.seq AND t.kind = 'corrected' LIMIT 1)
FROM {schema}.delivery d WHERE d.seq = ANY (ARRAY(SELECT j.value FROM unnest($1::text::bigint[]) AS j (value)))

-- name: endpoint_behind_stopped
-- The deliveries whose sequence begins with one that has failed, or that an operator holds. $1 seqs
SELECT j.value FROM unnest($1::text::bigint[]) AS j (value)
WHERE (SELECT s.disposition = 4 OR s.hold = 2 FROM {schema}.delivery_state s WHERE s.seq = (
         SELECT q.seq FROM {schema}.order_queue q
         WHERE q.key_id = (SELECT m.key_id FROM {schema}.order_member m WHERE m.seq = j.value)
         ORDER BY q.place, q.seq LIMIT 1))

-- name: endpoint_undelivered
-- An endpoint's oldest failed and waiting deliveries in a period, and whether each is waiting. Delayed events are omitted.
-- $1 destination $2 after seq $3 since $4 until $5 now $6 limit
SELECT d.seq, (SELECT s.disposition = 0 FROM {schema}.delivery_state s WHERE s.seq = d.seq)
FROM {schema}.delivery d
WHERE d.destination = $1::text AND d.seq > $2::bigint AND d.handler = 'webhook'
  AND d.first_queued_at >= $3::bigint AND d.first_queued_at < $4::bigint
  AND d.first_due_at <= greatest(d.first_queued_at, $5::bigint)
  AND (SELECT s.disposition FROM {schema}.delivery_state s WHERE s.seq = d.seq) IN (0, 4)
ORDER BY d.destination, d.seq LIMIT $6::bigint

-- name: endpoint_delivered_places
-- The last delivered position of each sequence. $1 JSON object of the first seq to consider, by key ID
SELECT CAST(j.key AS bigint),
       (SELECT max(m.place) FROM {schema}.order_member m /* INDEXED BY order_member_by_key */
        WHERE m.key_id = CAST(j.key AS bigint) AND m.seq > j.value::bigint
          AND (SELECT s.disposition FROM {schema}.delivery_state s WHERE s.seq = m.seq) IN (2, 3))
FROM json_each_text($1::text::json) j

-- name: endpoint_would_reorder
-- Whether an endpoint has a pending event that would be the first to overtake a failed one of its sequence. $1 destination
SELECT 1 FROM {schema}.dead_letter x
WHERE (SELECT count(*) FROM {schema}.managed_endpoint e WHERE e.destination_id = $1::text) > 0
  AND x.destination = $1::text AND x.state = 'open' AND x.handler = 'webhook'
  AND (SELECT CASE WHEN (SELECT min(q.place) FROM {schema}.order_queue q WHERE q.key_id = m.key_id) > m.place THEN (
         SELECT 1 FROM {schema}.order_member later
         WHERE later.key_id = m.key_id AND later.seq > m.seq AND later.place > m.place
           AND (SELECT s.disposition FROM {schema}.delivery_state s WHERE s.seq = later.seq) IN (2, 3) LIMIT 1) IS NULL END
       FROM {schema}.order_member m WHERE m.seq = x.seq)
LIMIT 1

-- name: endpoint_waiting_events
-- An endpoint's waiting deliveries and their holds, unless their event's delay has not passed. Each branch has an index.
-- $1 route $2 share $3 flow $4 now
SELECT s.seq, s.hold FROM (
  SELECT seq, hold FROM {schema}.delivery_state
  WHERE disposition = 0 AND (stage <> 0 OR hold <> 0) AND route = $1::bigint AND share = $2::bigint AND flow = $3::bigint
  UNION ALL
  SELECT seq, hold FROM {schema}.delivery_state
  WHERE disposition = 0 AND hold = 0 AND stage = 0 AND route = $1::bigint AND lane IN (0, 1, 2) AND share = $2::bigint
    AND flow = $3::bigint
) s
WHERE (SELECT d.first_due_at <= greatest(d.first_queued_at, $4::bigint) FROM {schema}.delivery d WHERE d.seq = s.seq)

-- name: endpoints_disabled
-- The disabled endpoints. $1 LIKE pattern of a removed name
SELECT d.destination_id, d.tenant, d.disabled_at FROM {schema}.destination d
WHERE d.enabled = 0 AND d.name NOT LIKE $1::text
  AND (SELECT count(*) FROM {schema}.managed_endpoint e WHERE e.destination_id = d.destination_id) > 0

-- name: endpoint_overdue_events
-- A disabled endpoint's sequenced deliveries that have waited for it for their maximum age, and when each reached that age.
-- Time spent blocked is ignored. $1 route $2 share $3 flow $4 now $5 disabled_at
SELECT seq, expired_at FROM (
  SELECT s.seq,
         coalesce((SELECT g.deadline_at + greatest(0, $5::bigint - g.opened_at) FROM {schema}.generation g
                   WHERE g.seq = s.seq AND g.generation = s.generation),
                  (SELECT d.deadline_at + greatest(0, $5::bigint - d.first_due_at) FROM {schema}.delivery d
                   WHERE d.seq = s.seq))
         + (SELECT CAST(coalesce(sum(t.amount), 0) AS bigint) FROM {schema}.transition t
            WHERE t.seq = s.seq AND t.generation = s.generation AND t.kind = 'age_extended') AS expired_at
  FROM {schema}.delivery_state s
  WHERE disposition = 0 AND (stage <> 0 OR hold <> 0) AND route = $1::bigint AND share = $2::bigint AND flow = $3::bigint
    AND hold + 0 IN (1, 3)
    AND deadline_at - blocked_us - CASE WHEN blocked_at IS NULL THEN 0 ELSE 30000000000000000 END <= $4::bigint
) AS held WHERE expired_at <= $4::bigint

-- name: endpoint_blocking_event
-- A dead letter as store.BlockingEvent. $1 seq
SELECT x.dead_letter, (SELECT d.delivery_id FROM {schema}.delivery d WHERE d.seq = x.seq), x.died_at
FROM {schema}.dead_letter x WHERE x.seq = $1::bigint AND x.state || '' = 'open'

-- name: endpoint_failed_heads
-- The ID of each sequence's first delivery, if it has failed. $1 key IDs
SELECT k.value, (SELECT (SELECT d.delivery_id FROM {schema}.delivery d WHERE d.seq = s.seq) FROM {schema}.delivery_state s
                  WHERE s.disposition + 0 = 4 AND s.seq = (
                    SELECT q.seq FROM {schema}.order_queue q WHERE q.key_id = k.value ORDER BY q.place, q.seq LIMIT 1))
FROM unnest($1::text::bigint[]) AS k (value)

-- name: endpoint_blocker_changes
-- The enabled endpoints that have become blocked, or whose notified blocker has been resolved.
SELECT d.destination_id, d.tenant FROM {schema}.destination d
WHERE d.enabled = 1 AND d.destination_id IN (
  SELECT e.destination_id FROM {schema}.managed_endpoint e
  WHERE CASE WHEN e.notified_blocker IS NULL THEN e.destination_id IN (
               SELECT (SELECT x.destination FROM {schema}.dead_letter x
                       WHERE x.seq = t.seq AND x.state || '' = 'open' AND x.handler = 'webhook')
               FROM {schema}.order_turn t
               WHERE (SELECT max(m.blocks_when_dead) FROM {schema}.order_member m WHERE m.seq = t.seq) = 1)
             ELSE (SELECT count(*) FROM {schema}.dead_letter x
                   WHERE x.dead_letter = e.notified_blocker AND x.state || '' = 'open') = 0 END)

-- name: endpoint_blocker_notified
-- Record a new blocker's notice. $1 destination $2 dead letter
UPDATE {schema}.managed_endpoint SET notified_blocker = $2::bigint
WHERE destination_id = $1::text AND coalesce(notified_blocker, 0) <> $2::bigint

-- name: endpoint_blocker_resolved
-- Make the recovered notice due as soon as the endpoint has no failure streak. $1 destination
UPDATE {schema}.managed_endpoint SET notified_blocker = NULL, last_notice = 'failing'
WHERE destination_id = $1::text AND notified_blocker IS NOT NULL
