-- Batches, their members and their callbacks. $1 is the batch's number unless stated otherwise.
--
-- A member's state is read with a correlated subquery, which is a primary key lookup whatever the statistics say.

-- name: batch_insert
-- Parameters in column order. There is no row if the batch exists.
INSERT INTO {schema}.batch (batch_id, tenant, key, handler, digest, created_at)
VALUES ($1::bytea, $2::text, $3::text, $4::text, $5::bytea, $6::bigint)
ON CONFLICT (batch_id) DO NOTHING
RETURNING batch

-- name: batch_callback_of_tenant
-- A row if a batch of a tenant other than the default has a callback with handler $1. Two ranges, to use the index.
SELECT 1 FROM {schema}.batch AS b JOIN {schema}.batch_callback AS c ON c.batch = b.batch
WHERE (b.tenant < 'default' OR b.tenant > 'default') AND c.handler = $1::text LIMIT 1

-- name: batch_find
-- A BatchRow. $1 batch ID
SELECT batch, batch_id, tenant, key, handler, digest, created_at, completed_at, succeeded_at, cancelled_at, cancelled_by,
       cancel_reason, closed_at, counts, purged_at
FROM {schema}.batch WHERE batch_id = $1::bytea

-- name: batch_list
-- Batch IDs, newest first. $1 below this number $2 state $3 handler $4 key $5 limit. Null matches everything.
SELECT batch_id FROM {schema}.batch
WHERE batch < $1::bigint AND ($3::text IS NULL OR handler = $3::text) AND ($4::text IS NULL OR key = $4::text)
  AND ($2::text IS NULL OR $2::text = CASE WHEN succeeded_at IS NOT NULL THEN 'succeeded'
       WHEN cancelled_at IS NOT NULL THEN 'cancelled' WHEN completed_at IS NOT NULL THEN 'failed' ELSE 'running' END)
ORDER BY batch DESC LIMIT $5::bigint

-- name: batch_list_of_tenant
-- As batch_list. $6 tenant
SELECT batch_id FROM {schema}.batch
WHERE tenant = $6::text
  AND batch < $1::bigint AND ($3::text IS NULL OR handler = $3::text) AND ($4::text IS NULL OR key = $4::text)
  AND ($2::text IS NULL OR $2::text = CASE WHEN succeeded_at IS NOT NULL THEN 'succeeded'
       WHEN cancelled_at IS NOT NULL THEN 'cancelled' WHEN completed_at IS NOT NULL THEN 'failed' ELSE 'running' END)
ORDER BY batch DESC LIMIT $5::bigint

-- name: batch_of_delivery
-- The ID and tenant of a job's batches, and its role in each. First come those whose callback it is, then the open
-- ones, each oldest first. $1 delivery ID $2 limit
SELECT b.batch_id, b.tenant, r.role
FROM (SELECT batch, name AS role FROM {schema}.batch_callback
      WHERE seq = (SELECT seq FROM {schema}.identity WHERE delivery_id = $1::bytea)
      UNION ALL
      SELECT batch, 'member' FROM {schema}.batch_member
      WHERE seq = (SELECT seq FROM {schema}.identity WHERE delivery_id = $1::bytea)) r
JOIN {schema}.batch b ON b.batch = r.batch
ORDER BY r.role = 'member', b.closed_at IS NOT NULL OR b.cancelled_at IS NOT NULL, b.batch LIMIT $2::bigint

-- name: batch_share
-- Keep a batch open until the transaction ends. Other transactions can add members meanwhile. $1 batch ID
SELECT batch, closed_at, cancelled_at FROM {schema}.batch WHERE batch_id = $1::bytea FOR SHARE

-- name: batch_lock
-- Wait for the transactions that add members to a batch or settle it.
SELECT 1 FROM {schema}.batch WHERE batch = $1::bigint FOR UPDATE

-- name: batch_try_lock
-- There is no row if another transaction is adding members or settling the batch.
SELECT batch_id, completed_at, cancelled_at, closed_at FROM {schema}.batch WHERE batch = $1::bigint FOR UPDATE SKIP LOCKED

-- name: batch_settle
-- $2 now $3 succeeded_at $4 closed_at $5 counts
UPDATE {schema}.batch
SET completed_at = coalesce(completed_at, $2::bigint), succeeded_at = $3::bigint, closed_at = $4::bigint, counts = $5::text
WHERE batch = $1::bigint

-- name: batch_cancel
-- $2 now $3 actor $4 reason
UPDATE {schema}.batch SET cancelled_at = $2::bigint, cancelled_by = $3::text, cancel_reason = $4::text
WHERE batch = $1::bigint

-- name: batch_cancellation
SELECT cancelled_by, cancel_reason FROM {schema}.batch WHERE batch = $1::bigint AND cancelled_at IS NOT NULL

-- name: batch_notify (postgres)
SELECT 1 FROM pg_notify('{schema}', '')

-- name: batch_members_insert (postgres)
-- An adopted job is shared, unless only batches have requested it.
-- $2 seqs $3 concatenated delivery IDs $4 JSON array of handlers $5 1 for each adopted job, and otherwise 0
INSERT INTO {schema}.batch_member (batch, seq, delivery_id, handler, is_shared)
SELECT $1::bigint, u.seq, substr($3::bytea, 16 * u.o::int - 15, 16), u.handler,
       CASE WHEN u.is_adopted = 1
            THEN (SELECT CASE count(*) WHEN 0 THEN 1 ELSE max(m.is_shared) END FROM {schema}.batch_member m WHERE m.seq = u.seq) END
FROM ROWS FROM (unnest($2::text::bigint[]), json_array_elements_text($4::text::json), unnest($5::text::int[]))
     WITH ORDINALITY u (seq, handler, is_adopted, o)
ORDER BY u.o
ON CONFLICT (seq, batch) DO NOTHING

-- name: batch_member_insert (sqlite)
INSERT INTO batch_member (batch, seq, delivery_id, handler, is_shared)
VALUES (?1, ?2, ?3, ?4,
        CASE WHEN ?5 THEN (SELECT CASE count(*) WHEN 0 THEN 1 ELSE max(is_shared) END FROM batch_member WHERE seq = ?2) END)
ON CONFLICT (seq, batch) DO NOTHING

-- name: batch_member_share (postgres)
-- Record that a job was also requested outside its batches. $1 seq
SELECT 1 FROM {schema}.share_member($1::bigint)

-- name: batch_member_share (sqlite)
UPDATE batch_member SET is_shared = 1 WHERE seq = ?1 AND is_shared IS NULL

-- name: batch_roles_pass (postgres)
-- Make a successor the member or callback that its predecessor was. $1 old seq $2 new seq $3 new delivery ID
SELECT 1 FROM {schema}.pass_batch_roles($1::bigint, $2::bigint, $3::bytea)

-- name: batch_member_pass (sqlite)
UPDATE batch_member SET seq = ?2, delivery_id = ?3 WHERE seq = ?1

-- name: batch_callback_pass (sqlite)
UPDATE batch_callback SET seq = ?2, delivery_id = ?3 WHERE seq = ?1

-- name: batch_deliveries_keep
-- Those of the deliveries that exist. Retention skips them until the transaction ends. $1 seqs
SELECT seq FROM {schema}.delivery WHERE seq = ANY ($1::text::bigint[]) ORDER BY seq FOR KEY SHARE

-- name: batch_member_find
-- A member's position. $2 delivery ID. The second branch finds a member whose identity row has been deleted.
SELECT coalesce(
  (SELECT member FROM {schema}.batch_member
   WHERE batch = $1::bigint AND seq = (SELECT seq FROM {schema}.identity WHERE delivery_id = $2::bytea)),
  (SELECT min(member) FROM {schema}.batch_member WHERE batch = $1::bigint AND delivery_id = $2::bytea))

-- name: batch_counts
-- The number of members in each state, from one snapshot. -1 means that a member's state is lost.
SELECT coalesce(m.disposition, (SELECT CASE WHEN s.disposition = 3 AND s.last_category = 'expired' THEN 5 ELSE s.disposition END
                                FROM {schema}.delivery_state s WHERE s.seq = m.seq), -1), count(*)
FROM {schema}.batch_member m WHERE m.batch = $1::bigint GROUP BY 1

-- name: batch_last_unfinished
SELECT m.seq FROM {schema}.batch_member m
WHERE m.batch = $1::bigint AND (SELECT s.disposition FROM {schema}.delivery_state s WHERE s.seq = m.seq) <= 1
ORDER BY m.member DESC LIMIT 1

-- name: batch_credit_late_successes
-- A dead letter whose success was reported late cannot be replayed, so it counts as succeeded.
UPDATE {schema}.batch_member
SET disposition = 2, omitted = 'its success was reported after it had been dead-lettered'
WHERE batch = $1::bigint AND disposition IS NULL
  AND CASE WHEN (SELECT s.disposition FROM {schema}.delivery_state s WHERE s.seq = batch_member.seq) = 4
           THEN (SELECT count(*) FROM {schema}.transition t
                 WHERE t.seq = batch_member.seq AND t.kind IN ('evidence_delivered', 'evidence_no_op')) > 0 END

-- name: batch_dead_member
-- A dead member, and whether it can never be replayed. Those that cannot come first.
SELECT m.seq, m.disposition IS NOT NULL
              OR EXISTS (SELECT 1 FROM {schema}.dead_letter l WHERE l.seq = m.seq AND l.state || '' = 'discarded')
FROM {schema}.batch_member m
WHERE m.batch = $1::bigint
  AND coalesce(m.disposition, (SELECT s.disposition FROM {schema}.delivery_state s WHERE s.seq = m.seq)) = 4
ORDER BY 2 DESC LIMIT 1

-- name: batch_members
-- Position, delivery ID, handler, state, and whether the delivery is deleted. $2 after $3 state or null $4 limit
SELECT m.member, m.delivery_id, m.handler,
       coalesce(m.disposition, (SELECT CASE WHEN s.disposition = 3 AND s.last_category = 'expired' THEN 5 ELSE s.disposition END
                                FROM {schema}.delivery_state s WHERE s.seq = m.seq), 5),
       (SELECT s.disposition FROM {schema}.delivery_state s WHERE s.seq = m.seq) IS NULL
FROM {schema}.batch_member m
WHERE m.batch = $1::bigint AND m.member > $2::bigint
  AND ($3::integer IS NULL OR $3::integer
       = coalesce(m.disposition, (SELECT CASE WHEN s.disposition = 3 AND s.last_category = 'expired' THEN 5 ELSE s.disposition END
                                FROM {schema}.delivery_state s WHERE s.seq = m.seq), 5))
ORDER BY m.member LIMIT $4::bigint

-- name: batch_results
-- Position, delivery ID, handler, state, result and the reason for omitting it. $2 after $3 limit
SELECT m.member, m.delivery_id, m.handler,
       coalesce(m.disposition, (SELECT CASE WHEN s.disposition = 3 AND s.last_category = 'expired' THEN 5 ELSE s.disposition END
                                FROM {schema}.delivery_state s WHERE s.seq = m.seq), 5),
       coalesce(m.value, (SELECT r.value FROM {schema}.job_result r WHERE r.seq = m.seq)),
       coalesce(m.omitted, (SELECT r.omitted FROM {schema}.job_result r WHERE r.seq = m.seq))
FROM {schema}.batch_member m WHERE m.batch = $1::bigint AND m.member > $2::bigint
ORDER BY m.member LIMIT $3::bigint

-- name: batch_cancellable
-- The position and seq of unfinished members that no other batch or caller needs. $2 first position $3 last
SELECT m.member, m.seq FROM {schema}.batch_member m
WHERE m.batch = $1::bigint AND m.member BETWEEN $2::bigint AND $3::bigint AND m.is_shared IS NULL
  AND (SELECT s.disposition = 0 OR (s.disposition = 1 AND s.cancel_requested = 0)
       FROM {schema}.delivery_state s WHERE s.seq = m.seq)
  AND (SELECT count(*) FROM {schema}.batch_member o
       WHERE o.seq = m.seq
         AND (SELECT b.cancelled_at IS NULL AND b.closed_at IS NULL FROM {schema}.batch b WHERE b.batch = o.batch)) = 0
ORDER BY m.member

-- name: batch_states_lock
-- Skipping locked rows avoids a deadlock with a worker that records several outcomes. $1 seqs
SELECT seq, disposition, generation, fence, cancel_requested FROM {schema}.delivery_state
WHERE seq = ANY ($1::text::bigint[]) FOR UPDATE SKIP LOCKED

-- name: batch_callback_insert
INSERT INTO {schema}.batch_callback (batch, name, handler, request) VALUES ($1::bigint, $2::text, $3::text, $4::text)

-- name: batch_callback_request
-- $2 name
SELECT request FROM {schema}.batch_callback WHERE batch = $1::bigint AND name = $2::text AND request IS NOT NULL

-- name: batch_callback_enqueued
-- $2 name $3 now $4 seq $5 delivery ID
UPDATE {schema}.batch_callback SET request = NULL, enqueued_at = $3::bigint, seq = $4::bigint, delivery_id = $5::bytea
WHERE batch = $1::bigint AND name = $2::text

-- name: batch_callbacks_drop
-- Delete the payloads of callbacks that will never be enqueued.
UPDATE {schema}.batch_callback SET request = NULL WHERE batch = $1::bigint AND request IS NOT NULL

-- name: batch_callbacks
-- Name, handler, delivery ID, enqueue time and the job's state.
SELECT c.name, c.handler, c.delivery_id, c.enqueued_at,
       (SELECT s.disposition FROM {schema}.delivery_state s WHERE s.seq = c.seq)
FROM {schema}.batch_callback c WHERE c.batch = $1::bigint ORDER BY c.name DESC

-- name: batch_watch_set
-- $2 awaits $3 seq
INSERT INTO {schema}.batch_watch (batch, awaits, seq) VALUES ($1::bigint, $2::smallint, $3::bigint)
ON CONFLICT (batch) DO UPDATE SET awaits = excluded.awaits, seq = excluded.seq

-- name: batch_watch_move
-- Watch another member, without the batch's lock. After a failover, the seq can belong to another job. $2 seq
UPDATE {schema}.batch_watch SET awaits = 0, seq = $2::bigint
WHERE batch = $1::bigint AND awaits <> 2
  AND EXISTS (SELECT 1 FROM {schema}.batch_member m WHERE m.seq = $2::bigint AND m.batch = $1::bigint)

-- name: batch_watch_cancelled
UPDATE {schema}.batch_watch SET awaits = 0, seq = 0 WHERE batch = $1::bigint AND awaits = 2

-- name: batch_watch_delete
DELETE FROM {schema}.batch_watch WHERE batch = $1::bigint

-- name: batch_watch_summary
-- A WatchSummary.
SELECT (SELECT min(seq) FROM {schema}.batch_watch WHERE coalesce(armed_seq, -1) <> seq) IS NOT NULL,
       (SELECT min(awaits) FROM {schema}.batch_watch) = 0

-- name: batch_watch_unarmed
-- UnarmedWatch rows. A dead letter has changed once it is replayed, discarded or deleted, or has had a late success. A
-- batch that is being cancelled watches no delivery, and so has always changed. $1 first seq $2 last seq
SELECT w.batch, w.awaits, w.seq,
       CASE WHEN w.awaits = 1
            THEN coalesce((SELECT s.disposition FROM {schema}.delivery_state s WHERE s.seq = w.seq), 5) <> 4
                 OR (SELECT count(*) FROM {schema}.dead_letter l WHERE l.seq = w.seq AND l.state || '' = 'discarded') > 0
                 OR (SELECT count(*) FROM {schema}.transition t
                     WHERE t.seq = w.seq AND t.kind IN ('evidence_delivered', 'evidence_no_op')) > 0
            ELSE coalesce((SELECT s.disposition FROM {schema}.delivery_state s WHERE s.seq = w.seq), 5) > 1 END,
       (SELECT CASE s.disposition WHEN 1 THEN s.started_at END FROM {schema}.delivery_state s WHERE s.seq = w.seq)
FROM {schema}.batch_watch w
WHERE coalesce(w.armed_seq, -1) <> w.seq AND w.seq BETWEEN $1::bigint AND $2::bigint
ORDER BY w.seq

-- name: batch_member_mark
-- A marked row is written again, so that a transaction whose snapshot lacks the armed watch cannot finish it. $1 seq
UPDATE {schema}.delivery_state SET is_watched = 1 WHERE seq = $1::bigint AND disposition + 0 <= 1

-- name: batch_watch_arm
-- Skipping a locked watch avoids waiting while members are locked. $2 awaits $3 seq
UPDATE {schema}.batch_watch SET armed_seq = seq
WHERE batch = (SELECT w.batch FROM {schema}.batch_watch w
               WHERE w.batch = $1::bigint AND w.awaits + 0 = $2::smallint AND w.seq = $3::bigint FOR UPDATE SKIP LOCKED)

-- name: batch_expired
-- Closed batches whose callbacks cannot run again, and whether each can be forgotten. A batch with a key outlives its
-- members by the deduplication window. $1 closed_at cutoff $2 purged_at cutoff $3 limit
SELECT b.batch, b.key IS NULL OR coalesce(b.purged_at <= $2::bigint, false) FROM {schema}.batch b
WHERE b.closed_at <= $1::bigint
  AND (b.purged_at IS NULL OR b.key IS NULL OR b.purged_at <= $2::bigint
       OR (SELECT min(m.member) FROM {schema}.batch_member m WHERE m.batch = b.batch) IS NOT NULL)
  AND (SELECT count(*) FROM {schema}.batch_callback c
       WHERE c.batch = b.batch
         AND ((SELECT s.disposition FROM {schema}.delivery_state s WHERE s.seq = c.seq) <= 1
              OR EXISTS (SELECT 1 FROM {schema}.dead_letter l WHERE l.seq = c.seq AND l.state || '' = 'open'))) = 0
  -- Membership of a cancelled batch keeps a dead letter from being replayed.
  AND (b.cancelled_at IS NULL OR (
    SELECT m.seq FROM {schema}.batch_member m
    WHERE m.batch = b.batch AND (SELECT count(*) FROM {schema}.dead_letter l WHERE l.seq = m.seq AND l.state || '' = 'open') > 0
    LIMIT 1) IS NULL)
ORDER BY b.closed_at LIMIT $3::bigint

-- name: batch_purge_begin
-- $2 now $3 closed_at cutoff
UPDATE {schema}.batch SET purged_at = coalesce(purged_at, $2::bigint) WHERE batch = $1::bigint AND closed_at <= $3::bigint

-- name: batch_purge_members
-- $2 limit
DELETE FROM {schema}.batch_member
WHERE batch = $1::bigint
  AND member IN (SELECT member FROM {schema}.batch_member WHERE batch = $1::bigint ORDER BY member LIMIT $2::bigint)

-- name: batch_purge_callbacks
DELETE FROM {schema}.batch_callback WHERE batch = $1::bigint

-- name: batch_purge
DELETE FROM {schema}.batch WHERE batch = $1::bigint

-- name: batch_verify
-- For the next batches: number, ID, whether it is watched, whether the watched delivery is a member or has ended (a
-- successor takes its place), and the number of members that belong to another tenant. $1 after $2 limit
SELECT b.batch, b.batch_id, w.batch IS NOT NULL,
       coalesce((SELECT s.disposition FROM {schema}.delivery_state s WHERE s.seq = w.seq), 5) > 1
       OR EXISTS (SELECT 1 FROM {schema}.batch_member m WHERE m.seq = w.seq AND m.batch = b.batch),
       (SELECT count(*) FROM {schema}.batch_member m
        WHERE m.batch = b.batch AND (SELECT d.tenant FROM {schema}.delivery d WHERE d.seq = m.seq) <> b.tenant)
FROM {schema}.batch b LEFT JOIN {schema}.batch_watch w ON w.batch = b.batch
WHERE b.batch > $1::bigint ORDER BY b.batch LIMIT $2::bigint
