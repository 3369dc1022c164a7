-- Dead-letter replays: planning, approval, release and results.

-- name: replay_insert
-- $1 redrive_id $2 now $3 expires_at $4 author $5 reason $6 selection $7 attempts $8 canary $9 halt_percent $10 rate
-- $11 interval_ns $12 second_person
INSERT INTO {schema}.redrive (redrive_id, state, created_at, expires_at, author, reason, selection, attempts, canary,
                              halt_percent, rate, interval_ns, second_person, pace, pace_ns)
VALUES ($1::text, 'freezing', $2::bigint, $3::bigint, $4::text, $5::text, $6::text, $7::integer, $8::integer,
        $9::integer, $10::text, $11::bigint, $12::bigint, $10::text, $11::bigint)
RETURNING redrive

-- name: replay_items_insert
-- $1 redrive $2 JSON array of [dead letter, seq, ambiguous]
INSERT INTO {schema}.redrive_item (redrive, dead_letter, seq, ambiguous)
SELECT $1::bigint, (e.value ->> 0)::bigint, (e.value ->> 1)::bigint, (e.value ->> 2)::integer
FROM json_array_elements($2::text::json) AS e (value)

-- name: replay_planned
-- Mark a plan as complete once all its items are inserted. $1 redrive $2 digest $3 selected $4 shown
UPDATE {schema}.redrive SET state = 'planned', digest = $2::text, selected = $3::bigint, shown = $4::text
WHERE redrive = $1::bigint AND state = 'freezing'

-- name: replay_list
-- Replays, newest first, excluding incomplete plans (no digest).
-- $1 redrive_id, or null for all $2 below this number $3 limit
SELECT {replay_columns} FROM {schema}.redrive
WHERE ($1::text IS NULL OR redrive_id = $1::text) AND redrive < $2::bigint AND digest <> ''
ORDER BY redrive DESC LIMIT $3::bigint

-- name: replay_lock
-- One replay, locked until the transaction ends. $1 redrive_id
SELECT {replay_columns} FROM {schema}.redrive
WHERE redrive_id = $1::text AND digest <> ''
FOR UPDATE

-- name: replay_live
-- Replays that are releasing or have items in flight.
SELECT redrive_id, state FROM {schema}.redrive
WHERE state = 'releasing' OR released > delivered + failed
ORDER BY redrive

-- name: replay_halted
-- The halted replays that have deliveries to send, in the order of their halts. $1 halted since
SELECT redrive_id FROM {schema}.redrive
WHERE state = 'halted' AND said_at >= $1::bigint AND selected > released + skipped ORDER BY said_at

-- name: replay_unstarted_plans
-- The plans that can still be started. No index finds them, but they expire soon, so they are among the newest.
-- $1 now $2 number of replays to read
SELECT redrive_id FROM (SELECT redrive, redrive_id, state, expires_at FROM {schema}.redrive
                        ORDER BY redrive DESC LIMIT $2::bigint) AS newest
WHERE state = 'planned' AND expires_at > $1::bigint ORDER BY redrive

-- name: replay_steppable
-- The live replays, and those that must still take or release reservations. $1 now
SELECT redrive_id, state FROM (
  SELECT redrive, redrive_id, state FROM {schema}.redrive WHERE state = 'releasing' OR released > delivered + failed
  UNION ALL
  SELECT redrive, redrive_id, state FROM {schema}.redrive
  WHERE reserved_to > 0 AND NOT (state = 'releasing' OR released > delivered + failed)
    AND (reserved_to < 9223372036854775807 OR state NOT IN ('planned', 'halted')
         OR (expires_at <= $1::bigint AND (state = 'planned' OR second_person <> 0)))
) AS replays ORDER BY redrive

-- name: replay_abandon
-- End plans left incomplete by a process that died. $1 created before
UPDATE {schema}.redrive SET state = 'ended', ended_at = created_at WHERE state = 'freezing' AND created_at < $1::bigint

-- name: replay_approve
-- $1 redrive $2 approver $3 now $4 reason $5 digest that the approver reviewed
UPDATE {schema}.redrive
SET approver = $2::text, approved_at = $3::bigint, approved_why = $4::text, approved_digest = $5::text
WHERE redrive = $1::bigint

-- name: replay_decide
-- $1 redrive $2 state $3 now $4 actor $5 reason
UPDATE {schema}.redrive SET state = $2::text, said_at = $3::bigint, said_by = $4::text, said_why = $5::text
WHERE redrive = $1::bigint

-- name: replay_start
-- $1 redrive $2 now $3 actor
UPDATE {schema}.redrive SET state = 'releasing', started_at = $2::bigint, started_by = $3::text
WHERE redrive = $1::bigint

-- name: replay_resumed
-- Store the counts at resume, so that only items released afterwards can halt the replay again. $1 redrive
UPDATE {schema}.redrive SET from_released = released, from_delivered = delivered, from_failed = failed
WHERE redrive = $1::bigint

-- name: replay_unstarted
-- Count released items awaiting their first attempt. Separately count recently released items held by an operator (hold
-- 2), which must not stall the replay.
-- $1 redrive $2 released since
SELECT count(CASE WHEN s.attempt = 0 AND s.hold <> 2 THEN 1 END),
       count(CASE WHEN s.hold = 2 AND i.at >= $2::bigint THEN 1 END)
FROM {schema}.redrive_item i JOIN {schema}.delivery_state s ON s.seq = i.seq
WHERE i.redrive = $1::bigint AND i.state = 'under_way' AND s.disposition + 0 = 0

-- name: replay_unbegun_lock
-- Lock, in seq order, the released deliveries that are awaiting or running their first attempt. Locked rows are
-- skipped, because a handler that records its outcome in its own transaction may hold the lock for minutes.
-- $1 redrive
SELECT s.seq
FROM (SELECT i.seq FROM {schema}.redrive_item i WHERE i.redrive = $1::bigint AND i.state = 'under_way'
      ORDER BY i.seq OFFSET 0) i
CROSS JOIN LATERAL (
  SELECT s.seq FROM {schema}.delivery_state s
  WHERE s.seq = i.seq AND s.disposition + 0 <= 1 AND s.attempt = s.disposition
  FOR UPDATE SKIP LOCKED
) s

-- name: replay_unbegun
-- Released deliveries without a completed attempt, as redrives.Unstarted. $1 redrive
SELECT i.dead_letter, s.seq, s.generation, s.fence, s.hold, s.disposition
FROM {schema}.redrive_item i CROSS JOIN {schema}.delivery_state s
WHERE i.redrive = $1::bigint AND i.state = 'under_way' AND s.seq = i.seq AND s.disposition + 0 <= 1
  AND s.attempt = s.disposition
  AND EXISTS (SELECT 1 FROM {schema}.generation g
              WHERE g.seq = s.seq AND g.generation = s.generation AND g.redrive_item = $1::bigint)
  AND NOT EXISTS (SELECT 1 FROM {schema}.attempt a WHERE a.seq = s.seq AND a.generation = s.generation)
ORDER BY i.dead_letter

-- name: replay_unattempted
-- The replay that started a generation without attempts, and the replayed dead letter, as halt.Opened.
-- $1 seq $2 generation
SELECT r.redrive_id, r.state, r.said_by, r.said_why,
       (SELECT max(x.dead_letter) FROM {schema}.dead_letter x WHERE x.seq = $1::bigint)
FROM {schema}.generation g JOIN {schema}.redrive r ON r.redrive = g.redrive_item
WHERE g.seq = $1::bigint AND g.generation = $2::integer
  AND NOT EXISTS (SELECT 1 FROM {schema}.attempt a WHERE a.seq = $1::bigint AND a.generation = $2::integer)

-- name: replay_withdraw
-- Return waiting deliveries to the dead state and clear their holds. $1 seqs
UPDATE {schema}.delivery_state SET disposition = 4, hold = 0
WHERE seq = ANY (ARRAY(SELECT e.value FROM unnest($1::text::bigint[]) AS e (value))) AND disposition + 0 = 0

-- name: replay_withdrawn
-- Update a replay's counts after a withdrawal, and move its cursor back if needed.
-- $1 redrive $2 items to release again $3 items skipped $4 dead letter to continue after
UPDATE {schema}.redrive
SET released = released - $2::bigint - $3::bigint, skipped = skipped + $3::bigint,
    reached = CASE WHEN reached > $4::bigint THEN $4::bigint ELSE reached END
WHERE redrive = $1::bigint

-- name: replay_pace
-- $1 redrive $2 rate $3 interval_ns
UPDATE {schema}.redrive SET pace = $2::text, pace_ns = $3::bigint WHERE redrive = $1::bigint

-- name: replay_end
-- $1 redrive $2 state $3 now
UPDATE {schema}.redrive SET state = $2::text, ended_at = $3::bigint WHERE redrive = $1::bigint

-- name: replay_progress
-- $1 redrive $2 full_ns $3 reached. Totals: $4 released $5 skipped $6 delivered $7 failed. For items released before
-- the last resume: $8 released $9 delivered $10 failed
UPDATE {schema}.redrive
SET full_ns = $2::bigint, reached = $3::bigint, released = $4::bigint, skipped = $5::bigint, delivered = $6::bigint,
    failed = $7::bigint, from_released = $8::bigint, from_delivered = $9::bigint, from_failed = $10::bigint
WHERE redrive = $1::bigint

-- name: releases_set_back (sqlite)
-- After a clock repair, refill the replays' token buckets. ?1 now
UPDATE redrive SET full_ns = ?1 * 1000 WHERE full_ns > ?1 * 1000

-- name: replay_planned_items
-- A plan's items in order, as redrives.PlannedItem. The delivery ID and generation are null after a purge.
-- $1 redrive $2 after this dead letter $3 limit
SELECT i.dead_letter, i.seq, i.ambiguous, i.state, (SELECT d.delivery_id FROM {schema}.delivery d WHERE d.seq = i.seq),
       (SELECT x.generation FROM {schema}.dead_letter x WHERE x.dead_letter = i.dead_letter AND x.seq = i.seq)
FROM {schema}.redrive_item i
WHERE i.redrive = $1::bigint AND i.dead_letter > $2::bigint
ORDER BY i.dead_letter LIMIT $3::bigint

-- name: replay_next
-- The next items to release, as obstacles.Candidate. $1 redrive $2 after this dead letter $3 limit
SELECT i.dead_letter, i.seq, i.ambiguous,
       coalesce((SELECT d.handler FROM {schema}.delivery d WHERE d.seq = i.seq), ''),
       coalesce((SELECT d.destination FROM {schema}.delivery d WHERE d.seq = i.seq), ''),
       coalesce((SELECT d.tenant FROM {schema}.delivery d WHERE d.seq = i.seq), '')
FROM (SELECT dead_letter, seq, ambiguous FROM {schema}.redrive_item
      WHERE redrive = $1::bigint AND dead_letter > $2::bigint AND state = 'to_go'
      ORDER BY dead_letter LIMIT $3::bigint) i
ORDER BY i.dead_letter

-- name: replay_first_pending
-- $1 redrive $2 after this item
SELECT dead_letter FROM {schema}.redrive_item WHERE redrive = $1::bigint AND dead_letter > $2::bigint AND state || '' = 'to_go'
ORDER BY dead_letter LIMIT 1

-- name: replay_item_turns
-- Those of the items that are pending, as replay_scan._ItemTurn. A key is busy while an attempt runs. A lock that other
-- jobs await does not count, because it may never be free: the item must join its queue. $1 items $2 redrive
SELECT i.dead_letter, i.seq, i.ambiguous, coalesce(i.event, ''), i.original, s.route, m.key_id, coalesce(m.place, 0), l.key_id,
       (SELECT q.seq FROM {schema}.order_queue q WHERE q.key_id = m.key_id AND (q.place, q.seq) < (m.place, m.seq)
        ORDER BY q.place DESC, q.seq DESC LIMIT 1),
       (SELECT (SELECT h.disposition FROM {schema}.delivery_state h WHERE h.seq = t.seq) = 1
        FROM {schema}.order_turn t WHERE t.key_id = m.key_id)
       OR (SELECT count(*) = 1 AND max((SELECT h.disposition FROM {schema}.delivery_state h WHERE h.seq = q.seq)) = 1
           FROM (SELECT q.seq FROM {schema}.order_queue q WHERE q.key_id = l.key_id ORDER BY q.place LIMIT 2) AS q)
FROM unnest($1::text::bigint[]) AS j (value)
CROSS JOIN LATERAL (SELECT * FROM {schema}.redrive_item i WHERE i.redrive = $2::bigint AND i.dead_letter = j.value OFFSET 0) i
LEFT JOIN LATERAL (
  SELECT s.seq, s.route FROM {schema}.delivery_state s
  WHERE s.seq = i.seq AND (SELECT x.state = 'open' AND x.seq = i.seq FROM {schema}.dead_letter x WHERE x.dead_letter = i.dead_letter)
  OFFSET 0) s ON true
LEFT JOIN LATERAL (SELECT * FROM {schema}.order_member m WHERE m.seq = s.seq AND m.key_id & 1 = 1 OFFSET 0) m ON true
LEFT JOIN LATERAL (SELECT * FROM {schema}.order_member l WHERE l.seq = s.seq AND l.key_id & 1 = 0 OFFSET 0) l ON true
WHERE i.state = 'to_go'

-- name: replay_copy_sequences
-- The name of the sequence of each delivery or event, or null. $1 concatenated IDs
SELECT coalesce(
  (SELECT m.name FROM {schema}.order_member m WHERE m.key_id & 1 = 1
     AND m.seq = (SELECT n.seq FROM {schema}.identity n WHERE n.delivery_id = substr($1::bytea, part.at, 16))),
  (SELECT max((SELECT m.name FROM {schema}.order_member m WHERE m.seq = d.seq AND m.key_id & 1 = 1)) FROM {schema}.delivery d
   WHERE d.event_seq = (SELECT e.event_seq FROM {schema}.event e WHERE e.event_id = substr($1::bytea, part.at, 16))))
FROM {id_offsets} ORDER BY part.at

-- name: replay_awaited_keys
-- The locks and sequences in whose queues a released item awaits its first attempt. $1 redrive
SELECT (SELECT q.key_id FROM {schema}.order_queue q WHERE q.seq = i.seq ORDER BY q.key_id & 1 LIMIT 1)
FROM {schema}.redrive_item i
WHERE i.redrive = $1::bigint AND i.state = 'under_way'
  AND (SELECT s.disposition = 0 AND s.attempt = 0 AND s.hold <> 2 FROM {schema}.delivery_state s WHERE s.seq = i.seq)

-- name: replay_waiting
-- Count the queued deliveries that no operator holds, as replays.QueuedGroup. $1 redrive $2 released since
SELECT d.handler, d.destination, d.tenant, d.envelope_version, count(*), count(CASE WHEN s.attempt = 0 THEN 1 END),
       count(CASE WHEN i.at >= $2::bigint THEN 1 END), count(CASE WHEN s.hold = 1 THEN 1 END), s.route,
       (SELECT o.pool FROM {schema}.job_options o WHERE o.seq = s.seq),
       s.hold = 3 AND (
         SELECT count(*) FROM {schema}.order_queue q
         WHERE q.seq = s.seq
           AND ((SELECT (SELECT h.disposition FROM {schema}.delivery_state h WHERE h.seq = t.seq)
                 FROM {schema}.order_turn t WHERE t.key_id = q.key_id) = 1
                OR (q.key_id & 1 = 1 AND q.seq <> (SELECT f.seq FROM {schema}.order_queue f WHERE f.key_id = q.key_id
                                                   ORDER BY f.place, f.seq LIMIT 1)))) > 0,
       (SELECT a.retry_after FROM {schema}.attempt a
        WHERE a.seq = s.seq AND a.fence = s.fence AND a.generation = s.generation) IS NOT NULL
FROM {schema}.redrive_item i CROSS JOIN {schema}.delivery_state s CROSS JOIN {schema}.delivery d
WHERE i.redrive = $1::bigint AND i.state = 'under_way' AND s.seq = i.seq AND d.seq = i.seq AND s.disposition + 0 = 0
  AND s.hold <> 2
GROUP BY 1, 2, 3, 4, 9, 10, 11, 12

-- name: letters_lock
-- Lock the deliveries of these dead letters in seq order. Read them in a separate statement, because this one's
-- snapshot predates the lock wait.
-- $1 dead letters
SELECT s.seq FROM {schema}.dead_letter x CROSS JOIN {schema}.delivery_state s
WHERE s.seq = x.seq AND x.dead_letter = ANY ($1::text::bigint[])
ORDER BY x.seq
FOR UPDATE OF s

-- name: replay_standing
-- The state of these dead letters and their deliveries in seq order, as redrives.LetterStanding. Callers must also
-- match plan items by seq, because SQLite reuses the highest dead letter numbers after a purge.
-- $1 dead letters
SELECT x.dead_letter, x.seq, x.state, x.generation, s.disposition, s.generation, s.ambiguous, d.delivery_id,
       x.policy_version, x.handler,
       EXISTS (SELECT 1 FROM {schema}.transition t
               WHERE t.seq = x.seq AND t.kind IN ('evidence_delivered', 'evidence_no_op'))
FROM {schema}.dead_letter x CROSS JOIN {schema}.delivery_state s CROSS JOIN {schema}.delivery d
WHERE s.seq = x.seq AND d.seq = x.seq AND x.dead_letter = ANY (ARRAY(SELECT e.value FROM unnest($1::text::bigint[]) AS e (value)))
ORDER BY x.seq

-- name: replay_letters
-- $1 dead letters $2 state
UPDATE {schema}.dead_letter SET state = $2::text WHERE dead_letter = ANY (ARRAY(SELECT e.value FROM unnest($1::text::bigint[]) AS e (value)))

-- name: replay_generation
-- $1 seq $2 generation $3 replay_id $4 parent $5 max_attempts $6 deadline_at $7 policy_version $8 now $9 redrive
INSERT INTO {schema}.generation (seq, generation, replay_id, parent, max_attempts, deadline_at, policy_version, opened_at,
                                 redrive_item)
VALUES ($1::bigint, $2::integer, $3::bytea, $4::integer, $5::integer, $6::bigint, $7::bigint, $8::bigint, $9::bigint)

-- name: replay_reopen (postgres)
-- Requeue dead deliveries in the replay lane with a new retry budget. Reserved ones are blocked and their keys woken here,
-- because order_changed() would take several statements for each.
-- $1 seqs $2 max_attempts $3 deadline_at $4 now $5 ambiguous
WITH reserved AS MATERIALIZED (SELECT seq, key_id FROM {schema}.order_queue WHERE seq = ANY ($1::text::bigint[])),
woken AS (INSERT INTO {schema}.order_wakeup (key_id) SELECT key_id FROM reserved)
UPDATE {schema}.delivery_state
SET disposition = 0, generation = generation + 1, attempt = 0, max_attempts = $2::integer,
    available_at = greatest(available_at, $4::bigint), lane = 2, stage = 0, ambiguous = $5::smallint,
    deadline_at = $3::bigint + CASE WHEN seq IN (SELECT seq FROM reserved) THEN 30000000000000000 ELSE 0 END,
    hold = CASE WHEN seq IN (SELECT seq FROM reserved) THEN 3 ELSE hold END,
    blocked_at = CASE WHEN seq IN (SELECT seq FROM reserved) THEN $4::bigint ELSE blocked_at END
WHERE seq = ANY ($1::text::bigint[])

-- name: replay_reopen (sqlite)
UPDATE delivery_state
SET disposition = 0, generation = generation + 1, attempt = 0, max_attempts = ?2, deadline_at = ?3, available_at = max(available_at, ?4),
    lane = 2, stage = 0, ambiguous = ?5
WHERE seq IN (SELECT value FROM json_each(?1))

-- name: replay_items_set
-- $1 redrive $2 dead letters $3 state $4 why $5 now
UPDATE {schema}.redrive_item SET state = $3::text, why = $4::text, at = $5::bigint
WHERE redrive = $1::bigint AND dead_letter = ANY (ARRAY(SELECT e.value FROM unnest($2::text::bigint[]) AS e (value)))

-- name: replay_ended
-- In-flight items whose latest generation from this replay has ended. Returns the dead letter, release time, state,
-- category of the new dead letter and category of the withdrawal. Later generations belong to other replays.
-- Imported messages that were published are left to foreign_settled.
-- $1 redrive $2 limit
SELECT i.dead_letter, i.at, CASE WHEN s.generation = i.generation THEN s.disposition ELSE 4 END,
       (SELECT n.category FROM {schema}.dead_letter n WHERE n.seq = i.seq AND n.generation = i.generation),
       (SELECT t.category FROM {schema}.transition t
        WHERE t.seq = i.seq AND t.generation = i.generation AND t.kind = 'withdrawn')
FROM (SELECT u.dead_letter, u.seq, u.at,
             (SELECT max(g.generation) FROM {schema}.generation g WHERE g.seq = u.seq AND g.redrive_item = u.redrive)
             AS generation
      FROM {schema}.redrive_item u WHERE u.redrive = $1::bigint AND u.state = 'under_way') i
JOIN {schema}.delivery_state s ON s.seq = i.seq
WHERE s.disposition > 3 OR s.generation > i.generation
   OR (s.disposition > 1 AND (SELECT f.seq FROM {schema}.foreign_letter f WHERE f.seq = i.seq) IS NULL)
ORDER BY i.dead_letter LIMIT $2::bigint

-- name: replay_taken
-- In-flight items whose deliveries were purged, with their release times. $1 redrive $2 limit
SELECT i.dead_letter, i.at FROM {schema}.redrive_item i
WHERE i.redrive = $1::bigint AND i.state = 'under_way'
  AND NOT EXISTS (SELECT 1 FROM {schema}.delivery_state s WHERE s.seq = i.seq)
ORDER BY i.dead_letter LIMIT $2::bigint

-- name: replay_canary
-- Count the canary items by state. $1 redrive $2 canary size
SELECT state, count(*) FROM (
  SELECT state FROM {schema}.redrive_item WHERE redrive = $1::bigint ORDER BY redrive, dead_letter LIMIT $2::bigint
) AS first GROUP BY state

-- name: replay_reasons
-- Count and latest time of failed and skipped items, by reason. $1 redrive
SELECT i.state, i.why, count(*), max(i.at) FROM {schema}.redrive_item i
WHERE i.redrive = $1::bigint AND i.state IN ('failed', 'skipped')
GROUP BY i.state, i.why ORDER BY count(*) DESC, i.why

-- name: replay_expected
-- Count the last items that failed again, and those of them whose new cause is expected. An imported message fails
-- again as a new delivery. $1 redrive $2 failed since $3 limit
SELECT count(*), count((SELECT {matching_mark} FROM {schema}.dead_letter l WHERE l.seq = i.seq ORDER BY l.generation DESC LIMIT 1))
FROM (SELECT coalesce((SELECT min(c.seq) FROM {schema}.foreign_letter c WHERE c.parent = u.seq), u.seq) AS seq
      FROM {schema}.redrive_item u WHERE u.redrive = $1::bigint AND u.state = 'failed' AND u.at >= $2::bigint
      ORDER BY u.dead_letter DESC LIMIT $3::bigint) i

-- name: replay_first_failed
-- The delivery of the first item that failed again. $1 redrive
SELECT seq FROM {schema}.redrive_item WHERE redrive = $1::bigint AND state = 'failed' ORDER BY dead_letter LIMIT 1

-- name: replay_still_dead
-- An item that failed again and is still a dead letter, with the replay in which it failed last. $1 redrive
-- An imported message fails again as a new delivery. SQLite uses the partial index only if its condition is repeated.
SELECT l.seq, (SELECT d.delivery_id FROM {schema}.delivery d WHERE d.seq = l.seq), l.handler,
       (SELECT r.redrive_id FROM {schema}.generation g JOIN {schema}.redrive r ON r.redrive = g.redrive_item
        WHERE g.seq = i.seq AND (g.generation = l.generation OR l.seq <> i.seq) ORDER BY g.generation DESC LIMIT 1)
FROM {schema}.redrive_item i JOIN {schema}.dead_letter l ON l.dead_letter = (
  SELECT max(n.dead_letter + 0) FROM {schema}.dead_letter n
  WHERE n.seq = coalesce((SELECT min(c.seq) FROM {schema}.foreign_letter c WHERE c.parent = i.seq), i.seq))
WHERE i.redrive = $1::bigint AND i.state IN ('failed', 'skipped') AND i.state = 'failed' AND l.state = 'open'
ORDER BY i.why, i.at, i.dead_letter LIMIT 1

-- name: replay_errors
-- The last exception, within this replay, of each item that failed again. An imported message fails again as a new
-- delivery, whose failure has fence 0. $1 redrive $2 limit
SELECT d.handler, a.excerpt, a.location, a.ended_at, d.delivery_id, a.message, CASE WHEN a.fence = 0 THEN d.scope END,
       a.category
FROM (SELECT coalesce((SELECT min(c.seq) FROM {schema}.foreign_letter c WHERE c.parent = u.seq), u.seq) AS seq, u.seq AS item
      FROM {schema}.redrive_item u WHERE u.redrive = $1::bigint AND u.state = 'failed' LIMIT $2::bigint) i
CROSS JOIN {schema}.delivery d CROSS JOIN {schema}.attempt a
WHERE d.seq = i.seq AND a.seq = i.seq AND a.status IS NULL AND (a.excerpt IS NOT NULL OR a.location IS NOT NULL)
  AND a.fence = CASE WHEN i.seq <> i.item THEN 0 ELSE (
    SELECT max(b.fence) FROM {schema}.attempt b
    JOIN {schema}.generation g ON g.seq = b.seq AND g.generation = b.generation
    WHERE b.seq = i.seq AND g.redrive_item = $1::bigint) END
ORDER BY a.ended_at, i.seq

-- name: replay_items
-- A page of items with their delivery IDs (null after a purge). $1 redrive $2 after this dead letter $3 offset $4 limit
SELECT n.delivery_id, i.state, i.why, i.at, i.ambiguous, e.event_id, n.tenant, e.event_key
FROM (SELECT * FROM {schema}.redrive_item WHERE redrive = $1::bigint AND dead_letter > $2::bigint
      ORDER BY dead_letter LIMIT $4::bigint OFFSET $3::bigint) i
LEFT JOIN {schema}.delivery n ON n.seq = i.seq
LEFT JOIN {schema}.event e ON e.event_seq = n.event_seq
ORDER BY i.dead_letter

-- name: replay_item_of
-- The dead letter number of a delivery's item in a plan. $1 redrive $2 seq
SELECT dead_letter FROM {schema}.redrive_item WHERE redrive = $1::bigint AND seq = $2::bigint

-- name: replay_others
-- The given deliveries that are pending in another replay that can still run. The lateral
-- lookup stops PostgreSQL from scanning a whole replay when its statistics predate the new items.
-- $1 seqs $2 now $3 redrive to exclude
SELECT i.seq, r.redrive, r.state
FROM unnest($1::text::bigint[]) AS s (value)
CROSS JOIN LATERAL (SELECT i.seq, i.redrive FROM {schema}.redrive_item i
                    WHERE i.seq = s.value AND i.state = 'to_go' OFFSET 0) i
CROSS JOIN {schema}.redrive r
WHERE r.redrive = i.redrive AND r.redrive <> $3::bigint
  AND {replay_can_run}

-- name: replay_returns
-- Count each delivery's replays that made at least one attempt. $1 seqs
SELECT a.seq, count(DISTINCT a.generation) FROM {schema}.attempt a
WHERE a.seq = ANY (ARRAY(SELECT e.value FROM unnest($1::text::bigint[]) AS e (value))) AND a.generation > 0
GROUP BY a.seq

-- name: replay_inherited (postgres)
-- The replays that each of these corrections has inherited, if its payload is unchanged. $1 seqs
SELECT j.seq, t.amount FROM unnest($1::text::bigint[]) AS j (seq)
CROSS JOIN LATERAL (SELECT t.amount FROM {schema}.transition t WHERE t.seq = j.seq AND t.kind = 'repeats' LIMIT 1) AS t

-- name: replay_inherited (sqlite)
SELECT t.seq, t.amount FROM json_each(?1) j CROSS JOIN transition t ON t.seq = j.value WHERE t.kind = 'repeats'

-- name: replay_inherit
-- Record that a correction has the payload of the dead letter that it replaces.
-- $1 the correction's seq $2 now $3 the dead letter's delivery ID $4 replays so far, including the correction
INSERT INTO {schema}.transition (seq, at, kind, generation, fence, category, amount)
VALUES ($1::bigint, $2::bigint, 'repeats', 0, 0, $3::text, $4::bigint)

-- name: replay_open_letters
-- The seq, destination, time and number of these deliveries' open dead letters. $1 seqs
SELECT j.value, x.destination, x.died_at, x.dead_letter FROM unnest($1::text::bigint[]) AS j (value)
CROSS JOIN LATERAL (
  SELECT x.destination, x.died_at, x.dead_letter FROM {schema}.dead_letter x
  WHERE x.seq = j.value AND x.state || '' = 'open' OFFSET 0) AS x

-- name: replay_policies
-- The seq, handler and policy version of each delivery. $1 seqs
SELECT j.value, d.handler, d.policy_version FROM unnest($1::text::bigint[]) AS j (value)
CROSS JOIN LATERAL (SELECT d.handler, d.policy_version FROM {schema}.delivery d WHERE d.seq = j.value OFFSET 0) AS d

-- name: replay_has
-- The replay in which a delivery is pending: its ID, its state and the reason for that state. $1 seq $2 now
SELECT r.redrive_id, r.state, r.said_why
FROM {schema}.redrive_item i JOIN {schema}.redrive r ON r.redrive = i.redrive
WHERE i.seq = $1::bigint AND i.state = 'to_go'
  AND {replay_can_run}
ORDER BY r.redrive DESC LIMIT 1

-- name: replay_versions (postgres)
-- The distinct (handler, application version) pairs of these deliveries' last attempts. $1 seqs
SELECT DISTINCT d.handler, w.app_version
FROM {schema}.delivery d
CROSS JOIN LATERAL (SELECT a.worker FROM {schema}.attempt a WHERE a.seq = d.seq ORDER BY a.fence DESC LIMIT 1) a
LEFT JOIN {schema}.worker w ON w.worker = a.worker
WHERE d.seq = ANY ($1::text::bigint[])

-- name: replay_versions (sqlite)
SELECT DISTINCT d.handler, w.app_version
FROM json_each(?1) j
CROSS JOIN delivery d ON d.seq = j.value
CROSS JOIN attempt a ON a.seq = d.seq AND a.fence = (SELECT max(b.fence) FROM attempt b WHERE b.seq = d.seq)
LEFT JOIN worker w ON w.worker = a.worker

-- name: replay_of
-- Each replay of a delivery: the generation it started, and the details of its planning, approval and release. $1 seq
SELECT g.generation, r.redrive_id, r.created_at, r.author, r.reason, r.approved_at, r.approver, r.approved_why,
       r.started_at, r.started_by
FROM {schema}.generation g JOIN {schema}.redrive r ON r.redrive = g.redrive_item
WHERE g.seq = $1::bigint
ORDER BY g.generation

-- name: letters_close
-- Discard an open dead letter. $1 dead_letter
UPDATE {schema}.dead_letter SET state = 'discarded' WHERE dead_letter = $1::bigint AND state = 'open'

-- name: letters_note
-- Record in the delivery's history why a dead letter was closed.
-- $1 dead_letter $2 kind $3 now $4 category $5 actor $6 reason
INSERT INTO {schema}.transition (seq, at, kind, generation, fence, category, actor, reason)
SELECT x.seq, $3::bigint, $2::text, x.generation, s.fence, $4::text, $5::text, $6::text
FROM {schema}.dead_letter x JOIN {schema}.delivery_state s ON s.seq = x.seq
WHERE x.dead_letter = $1::bigint
