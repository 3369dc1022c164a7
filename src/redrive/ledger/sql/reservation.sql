-- Reservations of dead letters in their sequences. lifecycle/reservations.py describes the rule.

-- name: reservations_lock
-- Lock, in seq order, the deliveries of the open dead letters that have a sequence. $1 dead letters
SELECT s.seq FROM (
  SELECT x.seq FROM {schema}.dead_letter x
  WHERE x.dead_letter = ANY ($1::text::bigint[]) AND x.state || '' = 'open'
    AND (SELECT true FROM {schema}.order_member m WHERE m.seq = x.seq AND m.key_id & 1 = 1)
  ORDER BY x.seq + 0 OFFSET 0) x
CROSS JOIN LATERAL (SELECT s.seq FROM {schema}.delivery_state s WHERE s.seq = x.seq AND s.disposition + 0 = 4 FOR UPDATE) s

-- name: reservations_add
-- A dead letter may have been discarded during the wait for its lock. $1 seqs
INSERT INTO {schema}.order_queue (seq, key_id, place)
SELECT m.seq, m.key_id, m.place FROM {schema}.order_member m
WHERE m.seq = ANY ($1::text::bigint[]) AND m.key_id & 1 = 1
  AND (SELECT count(*) FROM {schema}.dead_letter x WHERE x.seq = m.seq AND x.state || '' = 'open') > 0
ON CONFLICT DO NOTHING RETURNING seq, key_id

-- name: reservations_delete
-- $1 seqs of locked, dead deliveries
DELETE FROM {schema}.order_queue AS q
WHERE q.seq = ANY ($1::text::bigint[])
  AND (SELECT max(m.blocks_when_dead) FROM {schema}.order_member m WHERE m.seq = q.seq) = 0
  AND (SELECT count(*) FROM {schema}.redrive_item i
       WHERE i.seq = q.seq AND i.state || '' = 'to_go'
         AND i.dead_letter <= (SELECT r.reserved_to FROM {schema}.redrive r WHERE r.redrive = i.redrive)
         AND (SELECT x.state FROM {schema}.dead_letter x WHERE x.dead_letter = i.dead_letter) = 'open') = 0
RETURNING key_id

-- name: reservations_extent
-- $1 redrive
SELECT reserved_to FROM {schema}.redrive WHERE redrive = $1::bigint

-- name: reservations_extend
-- $1 redrive $2 reserved_to
UPDATE {schema}.redrive SET reserved_to = $2::bigint WHERE redrive = $1::bigint

-- name: reservations_needed
-- A row if any of a replay's items has a sequence. $1 redrive
SELECT 1 FROM {schema}.redrive_item i
WHERE (SELECT min(seq) FROM {schema}.order_member) IS NOT NULL AND i.redrive = $1::bigint
  AND (SELECT true FROM {schema}.order_member m WHERE m.seq = i.seq AND m.key_id & 1 = 1)
LIMIT 1

-- name: reservations_next
-- The next items, and whether each is pending. SQLite reuses the numbers of purged dead letters.
-- $1 redrive $2 after this dead letter $3 limit
SELECT i.dead_letter,
       i.state = 'to_go' AND i.seq = (SELECT x.seq FROM {schema}.dead_letter x WHERE x.dead_letter = i.dead_letter)
FROM {schema}.redrive_item i WHERE i.redrive = $1::bigint AND i.dead_letter > $2::bigint
ORDER BY i.dead_letter LIMIT $3::bigint

-- name: reservations_last
-- $1 redrive $2 up to this dead letter $3 limit
SELECT dead_letter FROM {schema}.redrive_item WHERE redrive = $1::bigint AND dead_letter <= $2::bigint
ORDER BY dead_letter DESC LIMIT $3::bigint

-- name: reservations_owners
-- The ID of the replay that reserves each delivery, or null. A running replay comes first. $1 seqs
SELECT j.value, (
  SELECT r.redrive_id FROM {schema}.redrive_item i CROSS JOIN {schema}.redrive r
  WHERE i.seq = j.value AND i.state || '' IN ('to_go', 'under_way') AND r.redrive = i.redrive + 0
    AND i.dead_letter + 0 <= r.reserved_to
    AND (SELECT x.state FROM {schema}.dead_letter x WHERE x.dead_letter = i.dead_letter) = 'open'
  ORDER BY r.state <> 'releasing' LIMIT 1)
FROM unnest($1::text::bigint[]) AS j (value) WHERE EXISTS (SELECT 1 FROM {schema}.redrive WHERE reserved_to > 0)

-- name: reservations_waiting
-- Count the deliveries that wait in each sequence, without its dead letters. $1 key IDs $2 cap per key
SELECT j.value, (SELECT count(*) FROM (
  SELECT 1 FROM (SELECT q.seq FROM {schema}.order_queue q WHERE q.key_id = j.value ORDER BY q.place DESC LIMIT $2::bigint) AS q
  WHERE (SELECT s.disposition FROM {schema}.delivery_state s WHERE s.seq = q.seq) = 0) AS waiting)
FROM unnest($1::text::bigint[]) AS j (value)

-- name: sequence_overtaken
-- Count the deliveries that precede the latest success of their sequence. $1 seqs $2 members to read per sequence
WITH chosen AS MATERIALIZED (
  SELECT key_id, place FROM {schema}.order_member WHERE seq = ANY ($1::text::bigint[]) AND key_id & 1 = 1
), latest AS MATERIALIZED (
  SELECT k.key_id, (
    SELECT max(n.place) FROM (
      SELECT m.seq, m.place FROM {schema}.order_member m WHERE m.key_id = k.key_id ORDER BY m.seq DESC LIMIT $2::bigint) n
    WHERE (SELECT s.disposition FROM {schema}.delivery_state s WHERE s.seq = n.seq AND s.last_category <> 'expired') IN (2, 3)) AS place
  FROM (SELECT DISTINCT key_id FROM chosen) k)
SELECT count(*) FROM chosen JOIN latest USING (key_id) WHERE chosen.place < latest.place
