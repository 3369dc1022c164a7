-- Queries for `redrive ledger verify`, which reads each table in ranges of seqs.

-- name: verify_top (postgres)
-- The highest seq in any table that indexes it, and the highest event_seq.
SELECT greatest(coalesce((SELECT max(seq) FROM {schema}.delivery), 0),
                coalesce((SELECT max(seq) FROM {schema}.delivery_state), 0),
                coalesce((SELECT max(seq) FROM {schema}.attempt), 0),
                coalesce((SELECT max(seq) FROM {schema}.generation), 0),
                coalesce((SELECT max(seq) FROM {schema}.dead_letter), 0),
                coalesce((SELECT max(seq) FROM {schema}.transition), 0),
                coalesce((SELECT max(seq) FROM {schema}.repeat), 0),
                coalesce((SELECT max(seq) FROM {schema}.repeat_count), 0)),
       coalesce((SELECT max(event_seq) FROM {schema}.event), 0)

-- name: verify_top (sqlite)
-- The highest seq in any table, and the highest event_seq.
SELECT max(coalesce((SELECT max(seq) FROM identity), 0), coalesce((SELECT max(seq) FROM delivery), 0),
           coalesce((SELECT max(seq) FROM delivery_state), 0), coalesce((SELECT max(seq) FROM attempt), 0),
           coalesce((SELECT max(seq) FROM generation), 0), coalesce((SELECT max(seq) FROM dead_letter), 0),
           coalesce((SELECT max(seq) FROM transition), 0), coalesce((SELECT max(seq) FROM repeat), 0),
           coalesce((SELECT max(seq) FROM repeat_count), 0)),
       coalesce((SELECT max(event_seq) FROM event), 0)

-- name: verify_window (postgres)
-- The last seq of the next chunk, which bounds the number of both deliveries and history rows.
-- $1 after $2 chunk size $3 highest seq
SELECT min(last) FROM (
  SELECT coalesce((SELECT seq FROM {schema}.delivery WHERE seq > $1::bigint ORDER BY seq
                   LIMIT 1 OFFSET $2::bigint - 1), $3::bigint) AS last
  UNION ALL
  SELECT coalesce((SELECT seq FROM {schema}.delivery_state WHERE seq > $1::bigint ORDER BY seq
                   LIMIT 1 OFFSET $2::bigint - 1), $3::bigint)
  UNION ALL
  SELECT coalesce((SELECT seq FROM {schema}.attempt WHERE seq > $1::bigint ORDER BY seq
                   LIMIT 1 OFFSET $2::bigint * 8), $3::bigint)
  UNION ALL
  SELECT coalesce((SELECT seq FROM {schema}.transition WHERE seq > $1::bigint ORDER BY seq
                   LIMIT 1 OFFSET $2::bigint * 8), $3::bigint)
) AS ends

-- name: verify_window (sqlite)
SELECT min(last) FROM (
  SELECT coalesce((SELECT seq FROM identity WHERE seq > ?1 ORDER BY seq LIMIT 1 OFFSET ?2 - 1), ?3) AS last
  UNION ALL
  SELECT coalesce((SELECT seq FROM delivery WHERE seq > ?1 ORDER BY seq LIMIT 1 OFFSET ?2 - 1), ?3)
  UNION ALL
  SELECT coalesce((SELECT seq FROM delivery_state WHERE seq > ?1 ORDER BY seq LIMIT 1 OFFSET ?2 - 1), ?3)
  UNION ALL
  SELECT coalesce((SELECT seq FROM attempt WHERE seq > ?1 ORDER BY seq LIMIT 1 OFFSET ?2 * 8), ?3)
  UNION ALL
  SELECT coalesce((SELECT seq FROM transition WHERE seq > ?1 ORDER BY seq LIMIT 1 OFFSET ?2 * 8), ?3)
)

-- name: verify_identity (postgres)
-- The identity rows of a range of deliveries. identity has no index on seq, so verify_orphans finds rows without a
-- delivery.
-- $1 after $2 to
SELECT i.seq, i.delivery_id, i.payload_hash, i.purged_at
FROM {schema}.delivery d
CROSS JOIN LATERAL (SELECT i.seq, i.delivery_id, i.payload_hash, i.purged_at FROM {schema}.identity i
                    WHERE i.delivery_id = d.delivery_id OFFSET 0) AS i
WHERE d.seq > $1::bigint AND d.seq <= $2::bigint AND i.seq = d.seq

-- name: verify_identity (sqlite)
-- The identity rows in a range of seqs. ?1 after ?2 to
SELECT seq, delivery_id, payload_hash, purged_at FROM identity WHERE seq > ?1 AND seq <= ?2

-- name: verify_delivery
-- Delivery rows without the payload, as history.Facts. $1 after $2 to
SELECT d.seq, d.delivery_id, d.handler, d.tenant, d.scope, d.destination, d.event_seq, coalesce(length(d.payload), length(e.payload), 0),
       d.content_type, d.envelope_version, d.policy_version, d.max_attempts, d.deadline_at, d.first_queued_at,
       d.first_due_at, d.first_hold, e.payload_hash, e.content_type
FROM {schema}.delivery d
LEFT JOIN LATERAL (SELECT e.payload_hash, e.content_type, e.payload FROM {schema}.event e
                   WHERE e.event_seq = d.event_seq OFFSET 0) AS e ON true
WHERE d.seq > $1::bigint AND d.seq <= $2::bigint

-- name: verify_state
-- Columns in history.State order. $1 after $2 to
SELECT seq, route, flow, lane, disposition, hold, generation, attempt, max_attempts, deadline_at, available_at, fence,
       leased_by, leased_until, started_at, deferrals, own_faults, ambiguous, cancel_requested, last_category, share,
       blocked_us, blocked_at,
       priority, (SELECT o.pool FROM {schema}.job_options o WHERE o.seq = delivery_state.seq)
FROM {schema}.delivery_state WHERE seq > $1::bigint AND seq <= $2::bigint

-- name: verify_generation
-- Columns in history.Generation order. $1 after $2 to
SELECT seq, generation, replay_id, parent, max_attempts, deadline_at, policy_version, opened_at
FROM {schema}.generation WHERE seq > $1::bigint AND seq <= $2::bigint
ORDER BY seq, generation

-- name: verify_attempt
-- Columns in history.Attempt order. $1 after $2 to
SELECT seq, fence, generation, number, started_at, ended_at, outcome, category, next_at, deferrals, flags, status
FROM {schema}.attempt WHERE seq > $1::bigint AND seq <= $2::bigint
ORDER BY seq, fence

-- name: verify_transition
-- Columns in history.Transition order. $1 after $2 to
SELECT seq, transition, at, kind, generation, fence, category, amount FROM {schema}.transition
WHERE seq > $1::bigint AND seq <= $2::bigint
ORDER BY seq, transition

-- name: verify_dead_letter
-- Columns in history.DeadLetter order. $1 after $2 to
SELECT seq, generation, state, handler, tenant, scope, destination, cause, category, attempts, first_at, last_at,
       ambiguous, policy_version, died_at
FROM {schema}.dead_letter WHERE seq > $1::bigint AND seq <= $2::bigint
ORDER BY seq, generation

-- name: verify_repeat (postgres)
-- $1 after $2 to
SELECT seq, row_number() OVER (PARTITION BY seq ORDER BY repeat), at, decided FROM {schema}.repeat
WHERE seq > $1::bigint AND seq <= $2::bigint
ORDER BY seq, repeat

-- name: verify_repeat (sqlite)
SELECT seq, number, at, decided FROM repeat WHERE seq > ?1 AND seq <= ?2 ORDER BY seq, number

-- name: verify_repeat_count
-- $1 after $2 to
SELECT seq, sum(duplicates)::bigint, sum(conflicts)::bigint FROM {schema}.repeat_count
WHERE seq > $1::bigint AND seq <= $2::bigint
GROUP BY seq
ORDER BY seq

-- name: verify_payload
-- Each delivery's own payload, or its event's payload if the content types differ. $1 from $2 to
SELECT d.seq, d.content_type, coalesce(d.payload, e.payload)
FROM {schema}.delivery d
LEFT JOIN LATERAL (SELECT e.payload, e.content_type FROM {schema}.event e
                   WHERE e.event_seq = d.event_seq OFFSET 0) AS e ON true
WHERE d.seq >= $1::bigint AND d.seq <= $2::bigint AND (d.payload IS NOT NULL OR d.content_type <> e.content_type)

-- name: verify_orphans (postgres)
-- Identity rows in ID order, each with the ID of the delivery row that has the same seq. $1 after $2 limit
SELECT i.delivery_id, i.seq, i.purged_at, (SELECT d.delivery_id FROM {schema}.delivery d WHERE d.seq = i.seq)
FROM {schema}.identity i WHERE i.delivery_id > $1::bytea
ORDER BY i.delivery_id LIMIT $2::bigint

-- name: verify_event
-- Events without the payload. The last column is whether any delivery was purged since the event was published.
-- $1 after $2 limit
SELECT e.event_seq, e.event_id, e.payload_hash, length(e.payload), e.accepted_at, e.fan_out,
       (SELECT count(*) FROM {schema}.delivery d WHERE d.event_seq = e.event_seq
          AND (SELECT count(*) FROM {schema}.transition t WHERE t.seq = d.seq AND t.kind = 'resend') = 0), e.purged_at,
       EXISTS (SELECT 1 FROM {schema}.identity i WHERE i.purged_at >= e.accepted_at)
         OR (SELECT r.forgotten_at FROM {schema}.retention r) >= e.accepted_at
FROM {schema}.event e WHERE e.event_seq > $1::bigint
ORDER BY e.event_seq LIMIT $2::bigint

-- name: verify_event_erased
-- Count an event's deliveries whose history does not record the erasure of its payload. $1 event_seq
SELECT count(*) FROM {schema}.delivery d
WHERE d.event_seq = $1::bigint
  AND (SELECT count(*) FROM {schema}.transition t WHERE t.seq = d.seq AND t.kind = 'payload_erased') = 0

-- name: verify_event_payload
-- $1 from $2 to
SELECT event_seq, content_type, payload FROM {schema}.event
WHERE event_seq >= $1::bigint AND event_seq <= $2::bigint

-- name: verify_policies
SELECT version, spec FROM {schema}.policy

-- name: verify_latest
-- The latest timestamp in the worker and audit tables.
SELECT greatest(coalesce((SELECT max(seen_at) FROM {schema}.worker), 0),
                coalesce((SELECT max(stopped_at) FROM {schema}.worker), 0),
                coalesce((SELECT max(at) FROM {schema}.audit), 0))
