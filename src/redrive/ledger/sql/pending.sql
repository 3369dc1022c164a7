-- Keys that deduplicate a job only while it is pending.

-- name: pending_key_lock
-- Create or lock a key, and read it. Because this writes the row, a transaction with an outdated snapshot fails with a
-- serialization error instead of creating a second job. $1 key_id
INSERT INTO {schema}.pending_key (key_id, seq, earlier, first_at) VALUES ($1::bytea, 0, '[]', 0)
ON CONFLICT (key_id) DO UPDATE SET first_at = pending_key.first_at
RETURNING seq, earlier, first_at

-- name: pending_key_find
SELECT seq FROM {schema}.pending_key WHERE key_id = $1::bytea

-- name: pending_key_set
-- $1 key_id $2 seq $3 earlier $4 first_at
UPDATE {schema}.pending_key SET seq = $2::bigint, earlier = $3::text, first_at = $4::bigint WHERE key_id = $1::bytea

-- name: pending_job
-- An unfinished job as merge._PendingJob. Replayed jobs are excluded, because halting a replay withdraws them.
-- A job with a checkpoint counts as running (1), because it will not repeat its earlier steps for new work. $1 seq
SELECT s.seq, d.delivery_id, (SELECT i.payload_hash FROM {schema}.identity i WHERE i.delivery_id = d.delivery_id) AS payload_hash,
       d.envelope_version, d.scope, d.destination, s.priority, d.policy_version,
       coalesce((SELECT 1 FROM {schema}.job_checkpoint c WHERE c.seq = $1::bigint), s.disposition) AS disposition,
       s.hold, s.fence, s.max_attempts - s.attempt AS attempts_left, s.available_at AS due_at,
       s.deadline_at - CASE WHEN s.blocked_at IS NULL THEN 0 ELSE 30000000000000000 END AS deadline_at,
       s.fence > 0 OR EXISTS (SELECT 1 FROM {schema}.transition t
                              WHERE t.seq = $1::bigint AND t.kind = 'replaces' AND t.category = 'attempted') AS attempted,
       s.blocked_at IS NOT NULL AS is_blocked,
       (SELECT o.options FROM {schema}.job_options o WHERE o.seq = $1::bigint) AS options,
       s.blocked_us IS NOT NULL AS is_ordered,
       coalesce((SELECT max(t.at) FROM {schema}.transition t
                 WHERE t.seq = $1::bigint AND t.kind = 'age_extended' AND t.category IS NULL), d.first_queued_at) AS credited_at
FROM {schema}.delivery_state s
JOIN {schema}.delivery d ON d.seq = s.seq
WHERE s.seq = $1::bigint AND s.disposition + 0 <= 1 AND s.generation = 0

-- name: pending_clock (postgres)
-- Ledger time, and the pauses that may still extend the deadlines of jobs, as JSON [[destination, start, end], ...].
-- The destination is null unless the pause applies to only one. $1 handler $2 tenant
SELECT {schema}.clock_us(), {schema}.paused_spans($1::text, $2::text)

-- name: pending_clock (sqlite)
SELECT (SELECT now FROM ledger_time),
       json_group_array(json_array(CASE kind WHEN 2 THEN name END, paused_at, coalesce(ended_at, until_at)))
FROM pause
WHERE swept_at IS NULL AND stops_age = 1 AND (kind IN (0, 2) OR (kind = 1 AND name = ?1) OR (kind = 3 AND name = ?2))

-- name: pending_job_lock
-- Lock a job if it is still waiting. $1 seq
SELECT 1 FROM {schema}.delivery_state WHERE seq = $1::bigint AND disposition + 0 = 0 FOR UPDATE

-- name: pending_job_extend
-- $1 seq $2 deadline
UPDATE {schema}.delivery_state
SET deadline_at = $2::bigint + CASE WHEN blocked_at IS NULL THEN 0 ELSE 30000000000000000 END
WHERE seq = $1::bigint

-- name: pending_job_note
-- Add a history entry to a job that has not been replayed. $1 seq $2 now $3 kind $4 category $5 reason $6 amount $7 fence
INSERT INTO {schema}.transition (seq, at, kind, generation, fence, category, reason, amount)
VALUES ($1::bigint, $2::bigint, $3::text, 0, $7::bigint, $4::text, $5::text, $6::bigint)

-- name: purge_pending_key
-- Delete the keys whose newest job is being deleted. A locked key is in use again. $1 seqs
DELETE FROM {schema}.pending_key WHERE key_id = ANY (ARRAY(
  SELECT key_id FROM {schema}.pending_key WHERE seq = ANY ($1::text::bigint[]) FOR UPDATE SKIP LOCKED))
