-- The rule for which delivery has the turn of a lock or sequence, and the steps that apply it on both databases.
-- lifecycle/turns.py runs them on SQLite, and review_turns on PostgreSQL.
--
-- Both rules return a row for each key that must change, as turns._TurnChange. PostgreSQL caches their plans, so a
-- lookup by seq is written as an ordered range, which only the primary key can serve.

-- name: turn_sequence_changes
-- A sequence's turn belongs to its first delivery, unless a later one is running. A replay or a late commit can put a
-- delivery ahead of the holder. $1 key IDs
WITH heads AS MATERIALIZED (
  SELECT k.value AS key_id,
         (SELECT (SELECT q.seq FROM {schema}.order_queue q
                  WHERE q.seq BETWEEN t.seq AND t.seq AND q.key_id + 0 = t.key_id ORDER BY q.seq LIMIT 1)
          FROM {schema}.order_turn t WHERE t.key_id = k.value) AS holder_seq,
         (SELECT q.seq FROM {schema}.order_queue q WHERE q.key_id = k.value ORDER BY q.place, q.seq LIMIT 1) AS head_seq
  FROM unnest($1::text::bigint[]) AS k (value)
)
SELECT k.key_id,
       CASE WHEN holder.disposition = 0 AND holder.seq <> head.seq THEN holder.seq END AS revoked,
       head.seq AS holder,
       head.disposition = 0 AND head.blocked_at IS NOT NULL AS is_blocked,
       (SELECT m.key_id FROM {schema}.order_member m
        WHERE m.seq BETWEEN head.seq AND head.seq AND m.key_id & 1 = 0 ORDER BY m.seq LIMIT 1) AS lock_id,
       NULL::bigint AS review_at,
       false AS demotes
FROM heads k
LEFT JOIN {schema}.delivery_state holder ON holder.seq = k.holder_seq
LEFT JOIN {schema}.delivery_state head ON head.seq = k.head_seq
WHERE holder.seq IS NULL
   OR (holder.disposition <> 1 AND holder.seq <> head.seq)
   OR (holder.disposition = 0 AND holder.blocked_at IS NOT NULL)

-- name: turn_lock_changes
-- A free lock is offered to the job that is due first and has no other hold. Until that job starts, it loses the lock:
--   * to an earlier job, while it is not due;
--   * when the offer ends, to a rival: the first job of another flow or route. The holder may be paused, throttled or
--     without a worker, and so may the rest of its flow in its pool.
-- $1 key IDs $2 now $3 duration of an offer $4 the key IDs whose offers end now
WITH heads AS MATERIALIZED (
  SELECT k.value AS key_id, t.review_at,
         (SELECT q.seq FROM {schema}.order_queue q
          WHERE q.seq BETWEEN t.seq AND t.seq AND q.key_id + 0 = k.value ORDER BY q.seq LIMIT 1) AS holder_seq,
         (SELECT q.seq FROM {schema}.order_queue q
          WHERE q.key_id = k.value AND (SELECT s.hold IN (0, 3) FROM {schema}.delivery_state s WHERE s.seq = q.seq)
          ORDER BY q.place, q.seq LIMIT 1) AS head_seq,
         (SELECT q.seq FROM {schema}.order_queue q
          WHERE q.key_id = k.value ORDER BY q.place, q.seq LIMIT 1 OFFSET 1) IS NOT NULL AS is_contested
  FROM unnest($1::text::bigint[]) AS k (value) LEFT JOIN {schema}.order_turn t ON t.key_id = k.value
), offers AS (
  SELECT k.key_id, k.review_at, k.head_seq, k.is_contested, holder.seq AS holder_seq, holder.flow, holder.route,
         holder.seq IS NULL
           OR (holder.disposition = 0 AND holder.available_at > $2::bigint AND holder.seq <> k.head_seq) AS goes_to_head,
         CASE WHEN holder.disposition <> 0 OR NOT k.is_contested THEN NULL
              WHEN k.key_id IN (SELECT e.value FROM unnest($4::text::bigint[]) AS e (value)) THEN $2::bigint
              ELSE least(greatest($2::bigint, holder.available_at) + $3::bigint,
                         coalesce(k.review_at, 9223372036854775807)) END AS ends_at
  FROM heads k LEFT JOIN {schema}.delivery_state holder ON holder.seq = k.holder_seq AND holder.hold + 0 = 0
), candidates AS MATERIALIZED (
  SELECT k.*, CASE WHEN k.goes_to_head THEN k.head_seq WHEN k.ends_at <= $2::bigint THEN (
           SELECT q.seq FROM {schema}.order_queue q
           WHERE q.key_id = k.key_id AND (SELECT s.hold = 3 AND (s.flow <> k.flow OR s.route <> k.route)
                                          FROM {schema}.delivery_state s WHERE s.seq = q.seq)
           ORDER BY q.place, q.seq LIMIT 1) END AS candidate_seq
  FROM offers k
), decisions AS (
  SELECT k.*, k.goes_to_head OR candidate.available_at <= $2::bigint AS passes,
         CASE WHEN k.is_contested THEN greatest($2::bigint, candidate.available_at) + $3::bigint END AS new_offer_ends_at,
         CASE WHEN k.ends_at <= $2::bigint THEN candidate.available_at ELSE k.ends_at END AS next_review_at
  FROM candidates k LEFT JOIN {schema}.delivery_state candidate ON candidate.seq = k.candidate_seq
)
SELECT k.key_id,
       CASE WHEN k.passes THEN k.holder_seq END AS revoked,
       CASE WHEN k.passes THEN k.candidate_seq ELSE k.holder_seq END AS holder,
       k.passes AS is_blocked,
       NULL::bigint AS lock_id,
       CASE WHEN k.passes THEN k.new_offer_ends_at ELSE k.next_review_at END AS review_at,
       k.passes AND NOT k.goes_to_head AS demotes
FROM decisions k WHERE k.passes OR coalesce(k.next_review_at, 0) <> coalesce(k.review_at, 0)

-- name: turn_block
-- Block the deliveries that are still waiting and not locked, and return them. $1 seqs $2 now
UPDATE {schema}.delivery_state
SET hold = CASE WHEN hold = 0 THEN 3 ELSE hold END, blocked_at = coalesce(blocked_at, $2::bigint),
    deadline_at = deadline_at + CASE WHEN blocked_at IS NULL THEN 30000000000000000 ELSE 0 END
WHERE seq = ANY (ARRAY(
  SELECT (SELECT s.seq FROM {schema}.delivery_state s WHERE s.seq = k.value AND s.disposition + 0 = 0 FOR UPDATE SKIP LOCKED)
  FROM unnest($1::text::bigint[]) AS k (value)))
RETURNING seq

-- name: turn_leave_locks
-- Remove jobs, whose states are locked, from their locks' queues. $1 seqs
DELETE FROM {schema}.order_queue
WHERE seq = ANY (ARRAY(SELECT k.value FROM unnest($1::text::bigint[]) AS k (value))) AND key_id & 1 = 0
RETURNING key_id

-- name: turn_demote
-- Move the due jobs with one job's flow and route to the end of a lock's queue. $1 key_id $2 seq $3 now
UPDATE {schema}.order_queue SET place = $3::bigint + 1
WHERE key_id + 0 = $1::bigint AND seq = ANY (ARRAY(
  SELECT q.seq FROM {schema}.order_queue q
  WHERE q.key_id = $1::bigint AND q.place <= $3::bigint
    AND (SELECT s.flow = holder.flow AND s.route = holder.route
         FROM {schema}.delivery_state s, {schema}.delivery_state holder WHERE s.seq = q.seq AND holder.seq = $2::bigint)
  FOR UPDATE SKIP LOCKED))

-- name: turn_join_lock
-- Add a job, whose state is locked, to a lock's queue. $1 key_id $2 seq
INSERT INTO {schema}.order_queue (seq, key_id, place)
SELECT s.seq, $1::bigint, s.available_at FROM {schema}.delivery_state s WHERE s.seq = $2::bigint
ON CONFLICT DO NOTHING

-- name: turn_unblock
-- Unblock deliveries whose states are locked. The time for which each was due but blocked is added to its due time and
-- deadline. $1 seqs $2 now
UPDATE {schema}.delivery_state
SET hold = CASE WHEN hold = 3 THEN 0 ELSE hold END, blocked_at = NULL,
    blocked_us = blocked_us + greatest(0, $2::bigint - greatest(blocked_at, available_at)),
    available_at = available_at + greatest(0, $2::bigint - greatest(blocked_at, available_at)),
    deadline_at = deadline_at + greatest(0, $2::bigint - greatest(blocked_at, available_at)) - 30000000000000000
WHERE seq = ANY (ARRAY(SELECT k.value FROM unnest($1::text::bigint[]) AS k (value)))
  AND disposition + 0 = 0 AND blocked_at IS NOT NULL
RETURNING seq, route

-- name: turn_set
-- $1 key_id $2 seq $3 review_at
INSERT INTO {schema}.order_turn (key_id, seq, review_at) VALUES ($1::bigint, $2::bigint, $3::bigint)
ON CONFLICT (key_id) DO UPDATE SET seq = excluded.seq, review_at = excluded.review_at

-- name: turn_delete
-- $1 key_id
DELETE FROM {schema}.order_turn WHERE key_id = $1::bigint

-- name: turn_next_review
-- When a key next needs a review: 0 if any has a wake-up, and null if none will.
SELECT coalesce((SELECT 0 FROM {schema}.order_wakeup w ORDER BY w.wakeup LIMIT 1),
                (SELECT t.review_at FROM {schema}.order_turn t WHERE t.review_at IS NOT NULL ORDER BY t.review_at LIMIT 1))

-- name: turns_advance (postgres)
-- See review_turns. Columns are in AdvanceResult order.
SELECT reviewed, cardinality(unblocked_routes), is_contended, {schema}.next_turn_review()
FROM {schema}.review_turns($1::int, $2::bigint, $3::text::bigint[])

-- name: turns_hand_over (postgres)
-- See hand_over_turns.
SELECT {schema}.hand_over_turns($1::int, $2::bigint)
