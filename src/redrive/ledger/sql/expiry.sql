-- Jobs that expire unless they start in time.

-- name: job_expiry
-- When a job expires, and the due time from which that counts. No row if it, or a job that it replaced, has started.
-- Only an enqueue or an operator moves the due time. A job without the option has its handler's. $1 seq
SELECT CASE WHEN own IS NULL THEN due_at + default_us ELSE coalesce((own ->> 1)::bigint, due_at + (own ->> 0)::bigint) END
         AS expires_at, due_at
FROM (
  SELECT (SELECT o.options::json -> 'expires' FROM {schema}.job_options o WHERE o.seq = s.seq) AS own,
         (SELECT h.expires_us FROM {schema}.handler h
          WHERE h.handler = d.handler AND h.expires_since <= d.first_queued_at) AS default_us,
         coalesce((SELECT greatest(t.amount, t.at) FROM {schema}.transition t
                   WHERE t.seq = s.seq AND t.kind = 'rescheduled' AND t.reason_code IN ('other', 'debounced')
                   ORDER BY t.transition + 0 DESC LIMIT 1), greatest(d.first_due_at, d.first_queued_at)) AS due_at
  FROM {schema}.delivery_state s JOIN {schema}.delivery d ON d.seq = s.seq
  WHERE s.seq = $1::bigint AND s.disposition + 0 <= 1 AND s.generation = 0 AND s.fence = s.deferrals + s.disposition
    AND NOT EXISTS (SELECT 1 FROM {schema}.transition t
                    WHERE t.seq = $1::bigint AND t.kind = 'replaces' AND t.category = 'attempted')
) AS job

-- name: expiry_set (postgres)
-- Postpone a job's expiry. Its earliest_expiry and its next check remain valid. $1 seq $2 time, or null for never
UPDATE {schema}.job_options SET options = jsonb_set(options::jsonb, ARRAY['expires'], jsonb_build_array(NULL, $2::bigint))::text
WHERE seq = $1::bigint

-- name: expiry_set (sqlite)
UPDATE job_options SET options = json_set(options, '$.expires', json_array(NULL, ?2)) WHERE seq = ?1

-- name: expiry_checks
-- The jobs whose check is due: seq, state, whether no attempt has ended, category and handler. $1 now $2 limit
SELECT s.seq, s.disposition, s.fence = s.deferrals + s.disposition, s.last_category,
       (SELECT d.handler FROM {schema}.delivery d WHERE d.seq = s.seq)
FROM {schema}.job_options o JOIN {schema}.delivery_state s ON s.seq = o.seq
WHERE o.expiry_check_at <= $1::bigint ORDER BY o.expiry_check_at LIMIT $2::bigint
FOR UPDATE SKIP LOCKED

-- name: expiry_check_set
-- $1 seq $2 time, or null for no further check
INSERT INTO {schema}.job_options (seq, options, expiry_check_at) VALUES ($1::bigint, '{"priority":2}', $2::bigint)
ON CONFLICT (seq) DO UPDATE SET expiry_check_at = excluded.expiry_check_at

-- name: expiry_finish
UPDATE {schema}.delivery_state SET disposition = 3, hold = 0, last_category = 'expired' WHERE seq = $1::bigint RETURNING fence

-- name: expiry_early_deadline
-- The fence and deadline of a job whose deadline is before a time. $1 seq $2 time
SELECT fence, deadline_at FROM {schema}.delivery_state WHERE seq = $1::bigint AND deadline_at + 0 < $2::bigint

-- name: expiry_streak_end
-- End a handler's streak if an attempt followed it, or may have before its counters were deleted. $1 handler $2 cutoff
UPDATE {schema}.handler_expiry SET streak = 0
WHERE handler = $1::text AND last_at <= coalesce(
  (SELECT max(c.counted_at) FROM {schema}.work_counter c WHERE c.counter = 'attempts' AND c.handler = $1::text), $2::bigint)

-- name: expiry_count
-- $1 handler $2 expired jobs $3 now
INSERT INTO {schema}.handler_expiry AS e (handler, total, streak, first_at, last_at, gap_us)
VALUES ($1::text, $2::bigint, $2::bigint, $3::bigint, $3::bigint, 0)
ON CONFLICT (handler) DO UPDATE
SET total = e.total + excluded.total, streak = e.streak + excluded.streak, last_at = excluded.last_at,
    first_at = CASE WHEN e.streak = 0 THEN excluded.first_at ELSE e.first_at END,
    gap_us = CASE WHEN e.streak = 0 THEN 0 ELSE greatest(e.gap_us, excluded.last_at - e.last_at) END

-- name: expiry_totals
SELECT handler, total FROM {schema}.handler_expiry ORDER BY handler

-- name: expiry_streaks
-- The streaks that no attempt has followed.
SELECT e.handler, e.streak, e.first_at, e.last_at, e.gap_us FROM {schema}.handler_expiry e
WHERE e.last_at > coalesce(
  (SELECT max(c.counted_at) FROM {schema}.work_counter c WHERE c.counter = 'attempts' AND c.handler = e.handler), 0)
