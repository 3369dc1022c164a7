-- Ledger queries of the offline checker.

-- name: clock (postgres)
SELECT {schema}.clock_us() AS now

-- name: clock (sqlite)
SELECT now FROM ledger_time

-- name: identities
SELECT delivery_id FROM {schema}.identity

-- name: deliveries
-- Outer joins, so that a partly written delivery is still reported.
SELECT d.seq, d.delivery_id, d.handler, d.destination, d.policy_version, d.max_attempts, d.deadline_at,
       d.first_queued_at, d.first_due_at, coalesce(d.payload, e.payload) AS payload, e.event_id,
       s.disposition, s.hold, s.generation, s.attempt, s.max_attempts AS state_max, s.deadline_at AS state_deadline,
       s.available_at, s.fence, s.leased_by, s.leased_until, s.started_at, s.deferrals, s.blocked_us, s.blocked_at
FROM {schema}.delivery d
LEFT JOIN {schema}.delivery_state s ON s.seq = d.seq
LEFT JOIN {schema}.event e ON e.event_seq = d.event_seq
ORDER BY d.seq

-- name: generations
SELECT seq, generation, parent, max_attempts, deadline_at, policy_version, opened_at
FROM {schema}.generation ORDER BY seq, generation

-- name: attempts
SELECT seq, fence, generation, number, started_at, ended_at, outcome, category, status, retry_after, next_at, flags
FROM {schema}.attempt WHERE fence > 0 ORDER BY seq, generation, number, fence

-- name: transitions
SELECT seq, at, kind, generation, fence, amount FROM {schema}.transition ORDER BY transition

-- name: dead_letters
SELECT seq, generation, state, cause, category, attempts FROM {schema}.dead_letter ORDER BY dead_letter

-- name: policies
SELECT version, spec FROM {schema}.policy

-- name: destinations
SELECT destination_id, settings FROM {schema}.destination
