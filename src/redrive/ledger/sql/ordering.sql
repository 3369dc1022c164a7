-- Locks and sequences. The migration "ordering" describes the tables, and turns.sql the rule for turns.
-- 30000000000000000 is domain.ordering.BLOCKED_OFFSET_US.

-- name: order_candidates (sqlite)
-- The due time, handler and destination of each new delivery that is still waiting. $1 seqs
SELECT s.seq, s.available_at, d.handler, d.destination
FROM delivery_state s CROSS JOIN delivery d ON d.seq = s.seq
WHERE s.seq IN (SELECT value FROM json_each(?1)) AND s.disposition + 0 = 0

-- name: order_enrol (postgres)
-- $1 seqs $2 JSON array of their orderings
SELECT 1 FROM {schema}.enrol_new($1::text::bigint[], ARRAY(SELECT jsonb_array_elements($2::text::jsonb)))

-- name: order_block_new (sqlite)
-- $1 seqs $2 now
UPDATE delivery_state
SET hold = CASE WHEN hold = 0 THEN 3 ELSE hold END, deadline_at = deadline_at + 30000000000000000,
    blocked_at = ?2, blocked_us = 0
WHERE seq IN (SELECT value FROM json_each(?1))

-- name: order_members_add (sqlite)
-- $1 JSON [[seq, key_id, place, blocks_when_dead, name], ...]
INSERT INTO order_member (seq, key_id, place, blocks_when_dead, name)
SELECT json_extract(value, '$[0]'), json_extract(value, '$[1]'), json_extract(value, '$[2]'),
       json_extract(value, '$[3]'), json_extract(value, '$[4]')
FROM json_each(?1)

-- name: order_queue_add (sqlite)
-- $1 JSON [[seq, key_id, place], ...]
INSERT INTO order_queue (seq, key_id, place)
SELECT json_extract(value, '$[0]'), json_extract(value, '$[1]'), json_extract(value, '$[2]') FROM json_each(?1)
WHERE true ON CONFLICT DO NOTHING

-- name: order_wake
-- $1 key IDs
INSERT INTO {schema}.order_wakeup (key_id) SELECT unnest($1::text::bigint[])

-- name: order_settle
-- Add the time for which a delivery has been blocked so far to its deadline. $1 seq $2 now
UPDATE {schema}.delivery_state
SET deadline_at = deadline_at + ($2::bigint - greatest(blocked_at, available_at)),
    blocked_us = blocked_us + ($2::bigint - greatest(blocked_at, available_at)), blocked_at = $2::bigint
WHERE seq = $1::bigint AND blocked_at < $2::bigint AND available_at + 0 < $2::bigint

-- name: order_pause (postgres)
-- Wait for the transaction that is changing turns, and keep the next one from starting.
SELECT 1 FROM pg_advisory_xact_lock_shared('{schema}.order_turn'::regclass::oid::int, 0),
              {schema}.set_local('idle_in_transaction_session_timeout', '10s')

-- name: order_pause (sqlite)
SELECT 1

-- name: order_wakeups_take (sqlite)
-- Delete the oldest wake-ups and return their keys. $1 limit
DELETE FROM order_wakeup WHERE wakeup IN (SELECT wakeup FROM order_wakeup ORDER BY wakeup LIMIT ?1) RETURNING key_id

-- name: order_reviews
-- Locks that are due for a review, and the flow and route of each one's holder. $1 due by $2 limit
SELECT t.key_id, (SELECT s.flow FROM {schema}.delivery_state s WHERE s.seq = t.seq),
       (SELECT s.route FROM {schema}.delivery_state s WHERE s.seq = t.seq)
FROM {schema}.order_turn t WHERE t.review_at IS NOT NULL AND t.review_at <= $1::bigint
ORDER BY t.review_at LIMIT $2::bigint

-- name: order_outstanding
-- Whether a route has an ordered delivery that will start without an operator, in one snapshot: one that has its turn,
-- may be about to get it, or is blocked by a delivery that is running or has a live worker.
-- $1 route $2 routes of live workers, each between commas
SELECT EXISTS (
  SELECT 1 FROM (
    SELECT t.key_id, t.review_at, s.route, s.disposition, s.hold
    FROM {schema}.order_turn t CROSS JOIN {schema}.delivery_state s WHERE s.seq = t.seq AND s.disposition + 0 <= 1
    UNION ALL
    SELECT w.key_id, 0, -1, 0, 0 FROM {schema}.order_wakeup w
  ) AS k
  WHERE k.hold IN (0, 3)
    AND (k.review_at IS NOT NULL OR k.disposition = 1 OR $2::text LIKE '%,' || CAST(k.route AS text) || ',%')
    AND EXISTS (SELECT 1 FROM {schema}.order_queue q WHERE q.key_id = k.key_id AND (
      SELECT s.route = $1::bigint AND s.disposition <= 1 AND s.hold IN (0, 3) AND (k.hold = 0 OR s.route <> k.route)
      FROM {schema}.delivery_state s WHERE s.seq = q.seq)))

-- name: order_next_due
-- The next due time of a job that awaits a lock whose holder has not started. $1 now
SELECT min((SELECT min(q.place) FROM {schema}.order_queue q WHERE q.key_id = t.key_id AND q.place > $1::bigint + 1))
FROM {schema}.order_turn t WHERE t.review_at IS NOT NULL

-- name: order_any
SELECT (SELECT min(seq) FROM {schema}.order_queue) IS NOT NULL

-- name: order_awaiting_turn
-- Count the keys whose next delivery is blocked only until a worker reviews the key, up to a cap. $1 cap
SELECT count(DISTINCT w.key_id) FROM (SELECT key_id FROM {schema}.order_wakeup ORDER BY wakeup LIMIT $1::bigint) AS w
WHERE (SELECT min(q.place) FROM {schema}.order_queue q WHERE q.key_id = w.key_id) IS NOT NULL

-- name: order_of
-- A delivery's sequence and lock, in that order. $1 seq
SELECT key_id, name, place, blocks_when_dead FROM {schema}.order_member WHERE seq = $1::bigint ORDER BY key_id & 1 DESC

-- name: order_is_blocked
-- $1 seq
SELECT disposition = 0 AND blocked_at IS NOT NULL FROM {schema}.delivery_state WHERE seq = $1::bigint

-- name: order_blocker
-- The delivery that has a key's turn or, if none has, the first in its queue. $1 key_id
SELECT coalesce(
  (SELECT t.seq FROM {schema}.order_turn t WHERE t.key_id = $1::bigint
     AND EXISTS (SELECT 1 FROM {schema}.order_queue q WHERE q.seq = t.seq AND q.key_id + 0 = t.key_id)),
  (SELECT q.seq FROM {schema}.order_queue q WHERE q.key_id = $1::bigint ORDER BY q.place, q.seq LIMIT 1))

-- name: order_replay_items
-- A replay's unreleased items in one sequence, in sequence order, as obstacles.ReleaseCandidate.
-- $1 redrive $2 key_id $3 limit
SELECT i.dead_letter, i.seq, i.ambiguous, d.handler, d.destination, d.tenant
FROM {schema}.order_member m
CROSS JOIN LATERAL (SELECT x.dead_letter FROM {schema}.dead_letter x WHERE x.seq = m.seq OFFSET 0) x
CROSS JOIN LATERAL (SELECT i.* FROM {schema}.redrive_item i
                    WHERE i.redrive = $1::bigint AND i.dead_letter = x.dead_letter OFFSET 0) i
CROSS JOIN LATERAL (SELECT d.handler, d.destination, d.tenant FROM {schema}.delivery d WHERE d.seq = m.seq OFFSET 0) d
WHERE m.key_id = $2::bigint AND i.seq = m.seq AND i.state = 'to_go'
ORDER BY m.place, m.seq LIMIT $3::bigint

-- name: order_job_sequences (sqlite)
-- For the migration "job_sequences": the deliveries that have a sequence and a destination.
SELECT m.seq, m.key_id, d.tenant, d.handler, d.destination, m.name
FROM order_member m CROSS JOIN delivery d ON d.seq = m.seq
WHERE m.key_id & 1 = 1 AND d.destination <> '' AND d.handler <> 'webhook'

-- name: order_member_move (sqlite)
-- $1 new key_id $2 seq $3 old key_id
UPDATE order_member SET key_id = ?1 WHERE seq = ?2 AND key_id = ?3

-- name: verify_order_keys
-- The next keys in ID order. $1 after $2 limit on members
SELECT DISTINCT key_id FROM (
  SELECT key_id FROM {schema}.order_member WHERE key_id > $1::bigint ORDER BY key_id LIMIT $2::bigint) AS m

-- name: verify_order_members
-- The deliveries of a range of keys, as integrity.ordering._Member. $1 after $2 to
SELECT m.key_id, m.seq, m.name, m.place, m.blocks_when_dead, d.delivery_id, d.first_queued_at, s.disposition, s.hold,
       s.generation, s.started_at,
       (SELECT count(*) FROM {schema}.order_queue q WHERE q.seq = m.seq AND q.key_id + 0 = m.key_id),
       (SELECT count(*) FROM {schema}.order_queue q WHERE q.seq = m.seq AND q.key_id + 0 <> m.key_id),
       (SELECT count(*) FROM {schema}.dead_letter x WHERE x.seq = m.seq AND x.state || '' = 'open'),
       (SELECT count(*) FROM {schema}.order_turn t WHERE t.key_id = m.key_id AND t.seq = m.seq),
       (SELECT g.redrive_item FROM {schema}.generation g WHERE g.seq = m.seq AND g.generation = s.generation),
       d.handler, d.destination,
       d.first_queued_at <= (SELECT ran_at FROM {schema}.maintenance WHERE job = 'sequences merged')
FROM {schema}.order_member m CROSS JOIN {schema}.delivery_state s CROSS JOIN {schema}.delivery d
WHERE m.key_id > $1::bigint AND m.key_id <= $2::bigint AND s.seq = m.seq AND d.seq = m.seq

-- name: verify_order_attempts
-- $1 after $2 to
SELECT m.key_id, a.started_at, a.ended_at, a.seq, a.generation,
       (SELECT g.redrive_item FROM {schema}.generation g WHERE g.seq = a.seq AND g.generation = a.generation)
FROM {schema}.order_member m CROSS JOIN {schema}.attempt a
WHERE m.key_id > $1::bigint AND m.key_id <= $2::bigint AND a.seq = m.seq AND a.fence > 0
