-- Recording failures in bulk. See lifecycle/failure_batches.py.

-- name: close_failures (postgres)
SELECT done, now_us, {schema}.hand_over_turns($21::int, $22::bigint)
FROM {schema}.close_failures($1::int, $2::text::bigint[], $3::text::bigint[], $4::text::bigint[], $5::text::int[],
                             $6::text::bigint[], $7::text::bigint[], $8::text::json, $9::text::json, $10::text,
                             $11::text, $12::int, $13::bigint, $14::int, $15::text, $16::int, $17::text, $18::bigint,
                             $19::text, $20::bigint)

-- name: failure_attempts (sqlite)
-- Insert the attempts. Skip a delivery if its lease has ended, it was cancelled, its retry would pass the deadline,
-- or its dead letter needs a failure callback.
-- ?1 JSON object {seq: [fence, duration, retry time or null, excerpt, message, started_at]} ?2 now ?3 outcome
-- ?4 category ?5 status ?6 retry_after ?7 flags ?8 location ?9 stack digest
INSERT INTO attempt (seq, fence, generation, number, worker, started_at, ended_at, duration, outcome, category, status,
                     retry_after, next_at, deferrals, flags, excerpt, location, message, stack)
SELECT s.seq, s.fence, s.generation, s.attempt, s.leased_by, s.started_at, max(?2, s.started_at), j.value ->> '$[1]', ?3,
       ?4, ?5, ?6, j.value ->> '$[2]', s.deferrals, ?7, j.value ->> '$[3]', ?8, j.value ->> '$[4]', ?9
FROM json_each(?1) j CROSS JOIN delivery_state s NOT INDEXED ON s.seq = CAST(j.key AS INTEGER)
WHERE s.fence = j.value ->> '$[0]' AND s.started_at = j.value ->> '$[5]' AND s.disposition = 1 AND s.leased_until > ?2
  AND s.cancel_requested = 0 AND coalesce(j.value ->> '$[2]' < s.deadline_at, coalesce(
    (SELECT h.on_failure FROM delivery d CROSS JOIN handler h ON h.handler = d.handler WHERE d.seq = s.seq),
    (SELECT o.options ->> 'on_failure' FROM job_options o WHERE o.seq = s.seq)) IS NULL)

-- name: failure_states (sqlite)
-- Runs after failure_attempts. ?1 JSON array of seqs ?2 whether to retry ?3 category ?4 ambiguous
UPDATE delivery_state AS s
SET disposition = iif(?2, 0, 4), lane = iif(?2, 1, lane), stage = iif(?2, 1, stage),
    available_at = iif(?2, (SELECT a.next_at FROM attempt a WHERE a.seq = s.seq AND a.fence = s.fence), available_at),
    hold = 0, leased_by = NULL, leased_until = NULL, started_at = NULL, deferrals = 0, own_faults = 0, ambiguous = ?4,
    last_category = ?3
WHERE seq IN (SELECT value FROM json_each(?1))

-- name: failure_dead_letters (sqlite)
-- Runs after failure_states. ?1 JSON array of seqs ?2 now ?3 cause ?4 policy version
INSERT INTO dead_letter (seq, generation, handler, tenant, scope, destination, cause, category, attempts, first_at,
                         last_at, ambiguous, policy_version, died_at)
SELECT s.seq, s.generation, d.handler, d.tenant, d.scope, d.destination, ?3, s.last_category, count(*), min(a.started_at),
       max(a.ended_at), s.ambiguous, ?4, ?2
FROM delivery_state s NOT INDEXED CROSS JOIN delivery d NOT INDEXED ON d.seq = s.seq
     CROSS JOIN attempt a ON a.seq = s.seq AND a.generation = s.generation
WHERE s.seq IN (SELECT value FROM json_each(?1))
GROUP BY s.seq
