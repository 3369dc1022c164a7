-- Recording an attempt's outcome: the attempt row, the delivery's new state and its history.

-- name: state_find
-- A delivery's current state, locked until the transaction ends. $1 seq
SELECT s.disposition, s.generation, s.attempt, s.max_attempts, s.deadline_at, s.fence, s.leased_by, s.leased_until,
       s.started_at, s.deferrals, s.own_faults, s.ambiguous, s.cancel_requested, s.hold, s.last_category,
       s.available_at, d.handler, d.tenant, d.scope, d.destination,
       coalesce((SELECT g.policy_version FROM {schema}.generation g
                 WHERE g.seq = s.seq AND g.generation = s.generation),
                d.policy_version)
FROM {schema}.delivery_state s JOIN {schema}.delivery d ON d.seq = s.seq
WHERE s.seq = $1::bigint
FOR UPDATE OF s

-- name: states_find (postgres)
-- Batch form of state_find, with seq as the first column. Locks in seq order and skips locked rows. $1 seqs
SELECT s.seq, s.disposition, s.generation, s.attempt, s.max_attempts, s.deadline_at, s.fence, s.leased_by,
       s.leased_until, s.started_at, s.deferrals, s.own_faults, s.ambiguous, s.cancel_requested, s.hold,
       s.last_category, s.available_at, d.handler, d.tenant, d.scope, d.destination,
       coalesce((SELECT g.policy_version FROM {schema}.generation g
                 WHERE g.seq = s.seq AND g.generation = s.generation), d.policy_version)
FROM {schema}.delivery_state s JOIN {schema}.delivery d ON d.seq = s.seq
WHERE s.seq = ANY ($1::text::bigint[])
ORDER BY s.seq
FOR UPDATE OF s SKIP LOCKED

-- name: states_there (postgres)
-- The given deliveries that exist, whether locked or not. $1 seqs
SELECT s.seq FROM {schema}.delivery_state s WHERE s.seq = ANY ($1::text::bigint[])

-- name: state_close
-- End a lease, or finish a waiting delivery. An outcome that does not count as an attempt keeps the delivery marked for
-- isolation (stage 2).
-- $1 seq $2 fence $3 disposition $4 attempt $5 available_at $6 lane $7 hold $8 deferrals $9 ambiguous $10 last_category
-- $11 own_faults
UPDATE {schema}.delivery_state
SET disposition = $3::smallint, attempt = $4::integer, available_at = $5::bigint, lane = coalesce($6::smallint, lane),
    stage = CASE WHEN $3::smallint <> 0 OR (stage = 2 AND $4::integer < attempt) THEN stage ELSE 1 END,
    hold = $7::smallint, deferrals = $8::integer, ambiguous = $9::smallint, own_faults = $11::integer,
    last_category = $10::text, leased_by = NULL, leased_until = NULL, started_at = NULL
WHERE seq = $1::bigint AND fence = $2::bigint

-- name: attempt_find
SELECT outcome, started_at FROM {schema}.attempt WHERE seq = $1::bigint AND fence = $2::bigint

-- name: attempt_is_ordered
-- Whether a recorded attempt's delivery has a lock or sequence. $1 seq $2 fence $3 started_at
SELECT (SELECT s.blocked_us IS NOT NULL FROM {schema}.delivery_state s WHERE s.seq = a.seq)
FROM {schema}.attempt a WHERE a.seq = $1::bigint AND a.fence = $2::bigint AND a.started_at + 0 = $3::bigint

-- name: attempt_span
-- A generation's attempt count, first start, last end, handler's failure callback, job options and delivery ID.
-- $1 seq $2 generation
SELECT count(*), min(started_at), max(ended_at),
       (SELECT h.on_failure FROM {schema}.handler h
        WHERE h.handler = (SELECT d.handler FROM {schema}.delivery d WHERE d.seq = $1::bigint)),
       (SELECT o.options FROM {schema}.job_options o WHERE o.seq = $1::bigint),
       (SELECT delivery_id FROM {schema}.delivery WHERE seq = $1::bigint)
FROM {schema}.attempt
WHERE seq = $1::bigint AND generation = $2::integer

-- name: attempts_unstarted
-- The requests with an attempt's number that their service never started. $1 seq $2 generation $3 number
SELECT count(*) FROM {schema}.attempt a
WHERE a.seq = $1::bigint AND a.generation = $2::integer AND a.number = $3::integer AND {is_unstarted}

-- name: attempt_insert
INSERT INTO {schema}.attempt (seq, fence, generation, number, worker, started_at, ended_at, duration, outcome, category,
                              status, retry_after, next_at, deferrals, flags, excerpt, location, message, stack)
VALUES ($1::bigint, $2::bigint, $3::integer, $4::integer, $5::integer, $6::bigint, $7::bigint, $8::bigint, $9::text,
        $10::text, $11::integer, $12::bigint, $13::bigint, $14::integer, $15::integer, $16::text, $17::text, $18::text,
        $19::bigint)

-- name: dead_letter_insert
INSERT INTO {schema}.dead_letter (seq, generation, handler, tenant, scope, destination, cause, category, attempts,
                                  first_at, last_at, ambiguous, policy_version, died_at)
VALUES ($1::bigint, $2::integer, $3::text, $4::text, $5::text, $6::text, $7::text, $8::text, $9::integer, $10::bigint,
        $11::bigint, $12::smallint, $13::bigint, $14::bigint)

-- name: transition_insert
INSERT INTO {schema}.transition (seq, at, kind, generation, fence, category, actor, reason, reason_code)
VALUES ($1::bigint, $2::bigint, $3::text, $4::integer, $5::bigint, $6::text, $7::text, $8::text, $9::text)

-- name: transition_known
SELECT 1 FROM {schema}.transition
WHERE seq = $1::bigint AND kind = $2::text AND fence = $3::bigint AND coalesce(category, '') = coalesce($4::text, '')
LIMIT 1

-- name: close_successes (postgres)
-- See close_attempts and hand_over_turns. $16 null, or the return values as JSON [[seq, value, omitted], ...]
-- $17 whether the worker's claims must wait for this transaction (see reserve). The WHERE clause is always true, and
-- takes that lock before anything else runs.
SELECT CASE WHEN $16::text IS NULL THEN done ELSE {schema}.store_results(done, $16::text) END,
       {schema}.hand_over_turns($14::int, $15::bigint)
FROM {schema}.close_attempts($1::int, $2::text::bigint[], $3::text::bigint[], $4::text::int[], $5::text::int[],
                             $6::text::bigint[], $7::text::int[], $8::text::bigint[], $9::text, $10::text, $11::int,
                             $12::int, $13::int) AS done
WHERE (SELECT NOT $17::boolean OR pg_try_advisory_xact_lock('{schema}.worker'::regclass::oid::int, $1::int) IS NOT NULL)

-- name: complete_in_handler (postgres)
-- See complete.
SELECT {schema}.complete($1::bigint, $2::bigint, $3::bigint, $4::bigint, $5::text, $6::text, $7::int, $8::int, $9::int,
                         $10::bigint)

-- name: success_attempts (sqlite)
-- Insert attempt rows for successes whose leases are current and unexpired. Must run before success_states.
-- ?1 JSON object {started_at: {seq: fence * 2^40 + duration}} ?2 now ?3 outcome ?4 category ?5 status ?6 flags
INSERT INTO attempt (seq, fence, generation, number, worker, started_at, ended_at, duration, outcome, category, status,
                     deferrals, flags)
SELECT s.seq, s.fence, s.generation, s.attempt, s.leased_by, s.started_at, max(?2, s.started_at),
       j.value & 1099511627775, ?3, ?4, ?5, s.deferrals, ?6
FROM json_each(?1) claim CROSS JOIN json_each(claim.value) j
     CROSS JOIN delivery_state s NOT INDEXED ON s.seq = CAST(j.key AS INTEGER)
WHERE s.fence = j.value >> 40 AND s.started_at = CAST(claim.key AS INTEGER) AND s.disposition = 1 AND s.leased_until > ?2

-- name: success_states (sqlite)
-- ?1 JSON array of seqs ?2 disposition ?3 category
UPDATE delivery_state
SET disposition = ?2, leased_by = NULL, leased_until = NULL, started_at = NULL, deferrals = 0, own_faults = 0,
    ambiguous = 0, last_category = ?3
WHERE seq IN (SELECT value FROM json_each(?1))

-- name: receiver_duplicate_add (postgres)
-- Count receiver-reported duplicates by destination, in per-session rows to avoid lock contention.
-- $1 JSON object whose keys are seqs
INSERT INTO {schema}.receiver_duplicate (destination, session, count)
SELECT d.destination, pg_backend_pid(), count(*)
FROM json_object_keys($1::text::json) AS j (key)
CROSS JOIN LATERAL (SELECT d.destination FROM {schema}.delivery d WHERE d.seq = j.key::bigint OFFSET 0) AS d
GROUP BY d.destination
ORDER BY d.destination
ON CONFLICT (destination, session) DO UPDATE SET count = receiver_duplicate.count + excluded.count

-- name: receiver_duplicate_add (sqlite)
-- Count receiver-reported duplicates by destination. ?1 JSON object whose keys are seqs
INSERT INTO receiver_duplicate (destination, count)
SELECT d.destination, 1 FROM json_each(?1) j CROSS JOIN delivery d ON d.seq = CAST(j.key AS INTEGER)
WHERE true
ON CONFLICT (destination) DO UPDATE SET count = count + 1
