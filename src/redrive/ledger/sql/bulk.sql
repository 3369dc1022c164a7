-- Rescheduling, and actions on many unfinished deliveries at once.

-- name: bulk_lock
-- Lock deliveries, skipping those that another transaction has locked. $1 seqs
SELECT seq FROM {schema}.delivery_state WHERE seq = ANY ($1::text::bigint[]) FOR UPDATE SKIP LOCKED

-- name: bulk_rows
-- Deliveries as bulk_selection.Candidate, in the given order. $1 seqs
SELECT s.seq, d.delivery_id, d.handler, d.destination, d.tenant,
       (SELECT e.event_type FROM {schema}.event e WHERE e.event_seq = d.event_seq),
       s.disposition, s.hold, s.generation, s.fence, s.available_at, s.max_attempts - s.attempt,
       s.cancel_requested,
       s.lane = 1 OR s.deferrals > 0 OR (
         SELECT count(*) FROM {schema}.transition t WHERE t.seq = s.seq
           AND ((t.kind = 'rescheduled' AND t.actor = 'redrive') OR (t.kind = 'replaces' AND t.category = 'attempted'
             AND (SELECT count(*) FROM {schema}.transition r WHERE r.seq = s.seq AND r.kind = 'rescheduled' AND r.reason = 'reschedule') = 0))) > 0,
       coalesce((SELECT a.ended_at + a.retry_after FROM {schema}.attempt a WHERE a.seq = s.seq AND a.fence = s.fence), 0),
       d.first_queued_at, (SELECT o.pool FROM {schema}.job_options o WHERE o.seq = s.seq)
FROM unnest($1::text::bigint[]) AS j (value)
CROSS JOIN LATERAL (SELECT * FROM {schema}.delivery_state s WHERE s.seq = j.value OFFSET 0) AS s
CROSS JOIN LATERAL (SELECT * FROM {schema}.delivery d WHERE d.seq = j.value OFFSET 0) AS d

-- name: reschedule_note (sqlite)
-- Record the new due times of waiting deliveries. ?1 JSON object of times by seq ?2 now ?3 actor ?4 reason ?5 code
INSERT INTO transition (seq, at, kind, generation, fence, actor, reason, reason_code, amount)
SELECT s.seq, ?2, 'rescheduled', s.generation, s.fence, ?3, ?4, ?5, j.value
FROM json_each(?1) j CROSS JOIN delivery_state s ON s.seq = CAST(j.key AS INTEGER)
WHERE s.disposition + 0 = 0

-- name: reschedule (postgres)
-- Set and record the due times of waiting deliveries. Stage 1 keeps a delivery out of the ready queue until a claim finds
-- it due. Stage 2 (isolated) is preserved. $1 JSON object of times by seq $2 now $3 actor $4 reason $5 code
WITH moved AS (
  UPDATE {schema}.delivery_state s SET available_at = j.due_at, stage = greatest(s.stage, 1)
  FROM (SELECT key::bigint AS seq, value::bigint AS due_at FROM json_each_text($1::text::json) OFFSET 0) AS j
  WHERE s.seq = j.seq AND s.disposition + 0 = 0
  RETURNING s.seq, s.generation, s.fence, s.available_at
)
INSERT INTO {schema}.transition (seq, at, kind, generation, fence, actor, reason, reason_code, amount)
SELECT seq, $2::bigint, 'rescheduled', generation, fence, $3::text, $4::text, $5::text, available_at FROM moved

-- name: reschedule (sqlite)
UPDATE delivery_state SET available_at = j.due_at, stage = max(stage, 1)
FROM (SELECT CAST(key AS INTEGER) AS seq, value AS due_at FROM json_each(?1)) j
WHERE delivery_state.seq = j.seq AND disposition + 0 = 0

-- name: breaker_end_cooldown
-- Allow an open circuit breaker's next trial delivery now. $1 destination $2 now
UPDATE {schema}.gate SET breaker_until = $2::bigint
WHERE kind = 2 AND name = $1::text AND breaker = 1 AND breaker_until > $2::bigint
