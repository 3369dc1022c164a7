-- Finding work whose wake-up was lost, and waking it. See lifecycle/unreachable.py.
--
-- Each "unreachable" statement describes a state that no commit leaves behind, so one snapshot is enough to prove it.

-- name: repair_has_candidates (postgres)
-- A boolean for each WakeupKind, in order.
SELECT EXISTS (SELECT FROM {schema}.parked_heads(-1, 0, 0, 0, 1)),
       (SELECT min(seq) FROM {schema}.order_queue) IS NOT NULL,
       (SELECT min(batch) FROM {schema}.batch WHERE closed_at IS NULL) IS NOT NULL

-- name: repair_has_candidates (sqlite)
SELECT 0, (SELECT min(seq) FROM order_queue) IS NOT NULL,
       (SELECT min(batch) FROM batch INDEXED BY batch_open WHERE closed_at IS NULL) IS NOT NULL

-- name: repair_next_flows (postgres)
-- The first delivery and the position of the next parked flows. $1 to $4 a position $5 limit
SELECT seq, route, lane, share, flow
FROM {schema}.parked_heads($1::bigint, $2::int, $3::bigint, $4::bigint, $5::int)

-- name: repair_next_keys
-- The next locks and sequences that have a queue, with one index probe each. $1 after $2 limit
WITH RECURSIVE next (key_id, position) AS (
  SELECT $1::bigint, 0
  UNION ALL
  SELECT (SELECT q.key_id FROM {schema}.order_queue q WHERE q.key_id > n.key_id ORDER BY q.key_id LIMIT 1), n.position + 1
  FROM next n WHERE n.key_id IS NOT NULL AND n.position < $2::int
)
SELECT key_id FROM next WHERE position > 0 AND key_id IS NOT NULL

-- name: repair_next_batches
-- $1 after $2 limit
SELECT batch FROM {schema}.batch WHERE closed_at IS NULL AND batch > $1::bigint ORDER BY batch LIMIT $2::bigint

-- name: repair_keys_of
-- The locks and sequences for which these deliveries queue. $1 seqs
SELECT q.seq, q.key_id FROM {schema}.order_queue q
WHERE q.seq = ANY (ARRAY(SELECT k.value FROM unnest($1::text::bigint[]) AS k (value)))

-- name: unreachable_parked (postgres)
-- Those of the deliveries that are parked without a record of their flow, or with one that waits longer than its limit
-- requires. Claims check a draining flow every minute anyway. $1 seqs $2 now $3 the wait that is not worth reporting
SELECT s.seq FROM {schema}.delivery_state s
LEFT JOIN {schema}.parked_flow f ON f.flow = s.flow # s.route # s.share AND f.lane = s.lane
WHERE EXISTS (SELECT FROM {schema}.parked_heads(-1, 0, 0, 0, 1))   -- evaluated once, and usually false
  AND s.seq = ANY ($1::text::bigint[]) AND s.disposition + 0 = 0 AND s.parked
  AND CASE WHEN f.flow IS NULL THEN true
           WHEN f.awaits = 0 OR f.check_at <= $2::bigint + $3::bigint THEN false
           WHEN EXISTS (
             SELECT FROM {schema}.delivery d
             CROSS JOIN LATERAL {schema}.gates_of(d.seq, d.handler, d.destination, d.tenant) g
             CROSS JOIN LATERAL {schema}.gate_wait(g, $2::bigint, 0) wait
             WHERE d.seq = s.seq AND wait.check_at >= CASE f.awaits WHEN 1 THEN f.check_at ELSE 0 END) THEN false
           ELSE NOT EXISTS (SELECT FROM {schema}.parking_wakeup w WHERE w.target IN (f.flow, f.scope)) END

-- name: unreachable_keys
-- Those of the keys whose turn should pass but that nobody will review, each with a delivery of its queue. A lock's
-- lost wake-up concerns its latest jobs, because any later one would have caused a review.
-- $1 key IDs $2 now $3 duration of an offer
WITH heads AS MATERIALIZED (
  SELECT k.value AS key_id, t.review_at,
         (SELECT q.seq FROM {schema}.order_queue q
          WHERE q.seq BETWEEN t.seq AND t.seq AND q.key_id + 0 = k.value ORDER BY q.seq LIMIT 1) AS holder_seq,
         (SELECT q.seq FROM {schema}.order_queue q WHERE q.key_id = k.value ORDER BY q.place, q.seq LIMIT 1) AS head_seq
  FROM unnest($1::text::bigint[]) AS k (value) LEFT JOIN {schema}.order_turn t ON t.key_id = k.value
), stalled AS MATERIALIZED (
  SELECT k.key_id, CASE
    WHEN holder.disposition IN (2, 3, 5) THEN holder.seq
    WHEN head.disposition IN (2, 3, 5) THEN head.seq
    WHEN holder.disposition = 1 THEN NULL
    WHEN k.key_id & 1 = 1 THEN
      CASE WHEN head.disposition = 0 AND head.blocked_at IS NOT NULL   -- unless it awaits its lock
                AND (SELECT count(*) FROM {schema}.order_queue q WHERE q.seq = head.seq) = 1 THEN head.seq END
    WHEN k.review_at <= $2::bigint + $3::bigint THEN NULL
    ELSE (SELECT min(latest.seq) FROM (
            SELECT q.seq FROM {schema}.order_queue q
            WHERE q.key_id = k.key_id AND q.place <= $2::bigint + 1
              AND (SELECT s.hold FROM {schema}.delivery_state s WHERE s.seq = q.seq) = 3
            ORDER BY q.place DESC, q.seq DESC LIMIT 20) AS latest
          WHERE holder.seq IS NULL OR holder.hold <> 0 OR holder.available_at > $2::bigint + $3::bigint
             OR (k.review_at IS NULL AND (SELECT s.flow <> holder.flow OR s.route <> holder.route
                                          FROM {schema}.delivery_state s WHERE s.seq = latest.seq))) END AS seq
  FROM heads k
  LEFT JOIN {schema}.delivery_state holder ON holder.seq = k.holder_seq
  LEFT JOIN {schema}.delivery_state head ON head.seq = k.head_seq
)
SELECT key_id, seq FROM stalled WHERE seq IS NOT NULL

-- name: repair_woken_keys
-- Those of the keys that have a wake-up. $1 key IDs
SELECT DISTINCT key_id FROM {schema}.order_wakeup
WHERE key_id IN (SELECT k.value FROM unnest($1::text::bigint[]) AS k (value)) IS TRUE   -- hashed, instead of joined

-- name: unreachable_batches
-- The open batches in a range that have no watch, or an armed one that nothing will signal. Reading ranges instead of
-- rows keeps this to a few pages. $1 after $2 last
WITH watches AS MATERIALIZED (
  SELECT batch, awaits, seq, armed_seq FROM {schema}.batch_watch WHERE batch > $1::bigint AND batch <= $2::bigint
)
SELECT b.batch FROM {schema}.batch b
WHERE b.closed_at IS NULL AND b.batch > $1::bigint AND b.batch <= $2::bigint AND b.batch NOT IN (
  SELECT w.batch FROM watches w WHERE CASE
    WHEN coalesce(w.armed_seq, -1) <> w.seq THEN true
    WHEN w.awaits = 1 THEN (SELECT s.disposition FROM {schema}.delivery_state s WHERE s.seq = w.seq) = 4
      AND (SELECT count(*) FROM {schema}.dead_letter l WHERE l.seq = w.seq AND l.state || '' = 'discarded') = 0
      AND (SELECT count(*) FROM {schema}.transition t
           WHERE t.seq = w.seq AND t.kind IN ('evidence_delivered', 'evidence_no_op')) = 0
    ELSE w.seq IN (SELECT s.seq + 0 FROM {schema}.delivery_state s
                   WHERE s.is_watched = 1 AND s.disposition + 0 <= 1
                     AND s.seq + 0 BETWEEN (SELECT min(armed_seq) FROM watches) AND (SELECT max(armed_seq) FROM watches))
    END)

-- name: unreachable_batch_details
-- $1 batches
SELECT batch, batch_id, tenant, created_at FROM {schema}.batch
WHERE batch = ANY (ARRAY(SELECT k.value FROM unnest($1::text::bigint[]) AS k (value)))

-- name: unreachable_delivery_details
-- $1 seqs
SELECT seq, delivery_id, tenant, first_queued_at FROM {schema}.delivery
WHERE seq = ANY (ARRAY(SELECT k.value FROM unnest($1::text::bigint[]) AS k (value)))

-- name: repair_parked_flows (postgres)
-- Make the next claim check the flows of these deliveries. $1 seqs, one for each flow $2 now
INSERT INTO {schema}.parked_flow (flow, lane, route, share, awaits, check_at)
SELECT s.flow # s.route # s.share, s.lane, s.route, s.share, 1, $2::bigint FROM {schema}.delivery_state s
WHERE s.seq = ANY ($1::text::bigint[]) AND s.parked
ON CONFLICT (flow, lane) DO UPDATE SET check_at = excluded.check_at

-- name: repair_queues
-- Remove finished deliveries from the queues of these keys. $1 key IDs
DELETE FROM {schema}.order_queue
WHERE key_id = ANY (ARRAY(SELECT k.value FROM unnest($1::text::bigint[]) AS k (value)))
  AND (SELECT s.disposition FROM {schema}.delivery_state s WHERE s.seq = order_queue.seq) IN (2, 3, 5)

-- name: repair_turns
-- Record the turn of each delivery that is running or claimable, so that a review does not start a second one.
-- $1 key IDs
INSERT INTO {schema}.order_turn (key_id, seq)
SELECT q.key_id, q.seq FROM {schema}.order_queue q
WHERE q.key_id = ANY (ARRAY(SELECT k.value FROM unnest($1::text::bigint[]) AS k (value)))
  AND (SELECT s.disposition <= 1 AND s.hold = 0 FROM {schema}.delivery_state s WHERE s.seq = q.seq)
ON CONFLICT DO NOTHING
