-- A single delivery: its details, its history and operator actions on it.

-- name: show
-- One delivery, with columns in DeliveryView.from_row order. $1 seq
SELECT d.delivery_id, d.handler, d.tenant, d.scope, d.destination, d.key, e.event_id, e.event_type, e.event_key,
       s.disposition, s.hold, s.generation, s.attempt, s.max_attempts, s.deadline_at, s.available_at, s.fence,
       s.lane, s.priority, s.last_category, s.ambiguous, s.cancel_requested, s.deferrals, d.first_queued_at,
       d.first_due_at, d.content_type, d.envelope_version,
       coalesce((SELECT g.policy_version FROM {schema}.generation g
                 WHERE g.seq = s.seq AND g.generation = s.generation),
                d.policy_version),
       (SELECT w.name FROM {schema}.worker w WHERE w.worker = s.leased_by), s.started_at, s.leased_until,
       (SELECT m.name FROM {schema}.order_member m WHERE m.seq = d.seq AND m.key_id & 1 = 0),
       (SELECT m.name FROM {schema}.order_member m WHERE m.seq = d.seq AND m.key_id & 1 = 1), e.payload_version
FROM {schema}.delivery d
JOIN {schema}.delivery_state s ON s.seq = d.seq
LEFT JOIN LATERAL (SELECT e.event_id, e.event_type, e.event_key, e.payload_version FROM {schema}.event e
                   WHERE e.event_seq = d.event_seq OFFSET 0) AS e ON true
WHERE d.seq = $1::bigint

-- name: delivery_named
SELECT delivery_id FROM {schema}.delivery WHERE seq = $1::bigint

-- name: payload
SELECT d.content_type, coalesce(d.payload, (SELECT e.payload FROM {schema}.event e WHERE e.event_seq = d.event_seq))
FROM {schema}.delivery d
WHERE d.seq = $1::bigint

-- name: payload_prefixes
-- The start of each job's JSON or encrypted payload. $1 seqs $2 bytes
SELECT d.delivery_id, d.content_type, substr(d.payload, 1, $2::integer) FROM unnest($1::text::bigint[]) AS j (value)
CROSS JOIN LATERAL (SELECT d.delivery_id, d.content_type, d.payload FROM {schema}.delivery d
                    WHERE d.seq = j.value AND d.event_seq IS NULL AND d.content_type LIKE '%application/json' OFFSET 0) AS d

-- name: searched_payloads (postgres)
-- The content type, size and start of each delivery's payload. A start that exceeds $2 is null, and is not read.
-- $1 seqs $2 most bytes to return $3 length of the start
SELECT j.seq, d.content_type, length(d.body),
       CASE WHEN least(length(d.body), $3::integer) <= $2::integer THEN substr(d.body, 1, $2::integer) END
FROM unnest($1::text::bigint[]) AS j (seq)
CROSS JOIN LATERAL (
  SELECT d.content_type,
         coalesce(d.payload, (SELECT e.payload FROM {schema}.event e WHERE e.event_seq = d.event_seq)) AS body
  FROM {schema}.delivery d WHERE d.seq = j.seq OFFSET 0) AS d

-- name: searched_payloads (sqlite)
SELECT d.seq, d.content_type, coalesce(length(d.payload), length(e.payload)),
       CASE WHEN min(coalesce(length(d.payload), length(e.payload)), ?3) <= ?2
            THEN substr(coalesce(d.payload, e.payload), 1, ?2) END
FROM json_each(?1) j CROSS JOIN delivery d ON d.seq = j.value LEFT JOIN event e ON e.event_seq = d.event_seq

-- name: payload_size
-- Payload size in bytes. $1 seq
SELECT length(coalesce(d.payload, (SELECT e.payload FROM {schema}.event e WHERE e.event_seq = d.event_seq)))
FROM {schema}.delivery d WHERE d.seq = $1::bigint

-- name: attempts
-- A delivery's completed attempts, with columns in AttemptView.from_row order. $1 seq
SELECT a.number, a.generation, a.fence, (SELECT w.name FROM {schema}.worker w WHERE w.worker = a.worker),
       a.started_at, a.ended_at, a.duration, a.outcome, a.category, a.status, a.retry_after, a.next_at, a.deferrals,
       a.flags, a.excerpt, a.location, a.message, (SELECT e.frames FROM {schema}.error_stack e WHERE e.stack = a.stack)
FROM {schema}.attempt a
WHERE a.seq = $1::bigint
ORDER BY a.fence

-- name: tried
-- The attempts of several deliveries: seq, the fields of domain.effect.Tried, the exception class and its location.
-- $1 JSON array of seqs
SELECT a.seq, a.generation, a.number, a.outcome, a.category, a.flags, a.status,
       EXISTS (SELECT 1 FROM {schema}.idempotent_handler h
               WHERE a.status IS NULL AND h.first_worker <= a.worker
                 AND h.handler = (SELECT d.handler FROM {schema}.delivery d WHERE d.seq = a.seq)),
       CASE WHEN a.status IS NULL THEN a.excerpt END, a.location
FROM json_array_elements_text($1::text::json) AS j (value)
CROSS JOIN LATERAL (SELECT * FROM {schema}.attempt a WHERE a.seq = j.value::bigint OFFSET 0) AS a
ORDER BY a.seq, a.fence

-- name: reported_late
-- Which of these deliveries were imported, or had a success reported after the lease ended. $1 JSON array of seqs
SELECT DISTINCT t.seq, t.kind
FROM json_array_elements_text($1::text::json) AS j (value)
CROSS JOIN LATERAL (SELECT t.seq, t.kind FROM {schema}.transition t WHERE t.seq = j.value::bigint OFFSET 0) AS t
WHERE t.kind IN ('late_delivered', 'late_no_op', 'evidence_delivered', 'evidence_no_op', 'confirmed', 'imported')

-- name: event_whole
-- $1 event_id $2 limit
SELECT d.seq, d.delivery_id, d.destination FROM {schema}.event e JOIN {schema}.delivery d ON d.event_seq = e.event_seq
WHERE e.event_id = $1::bytea ORDER BY d.seq LIMIT $2::bigint

-- name: events_among
-- The given events that exist. $1 concatenated event IDs
SELECT e.event_id FROM {id_offsets}
CROSS JOIN LATERAL (SELECT e.event_id FROM {schema}.event e WHERE e.event_id = substr($1::bytea, part.at, 16) OFFSET 0) e

-- name: tenants_with_deliveries
-- The first tenants that have a delivery, by loose index scan. $1 limit
WITH RECURSIVE t (name) AS (
  SELECT min(tenant) FROM {schema}.delivery
  UNION ALL
  SELECT (SELECT min(x.tenant) FROM {schema}.delivery x WHERE x.tenant > t.name) FROM t WHERE t.name IS NOT NULL
)
SELECT name FROM t WHERE name IS NOT NULL LIMIT $1::bigint

-- name: counted_handlers
-- The handlers that have ever run.
SELECT DISTINCT handler FROM {schema}.work_counter

-- name: jobs_with_keys
-- Scan all deliveries for jobs with some keys. $1 JSON object whose names are the keys
SELECT seq FROM {schema}.delivery WHERE key IN (SELECT j.key FROM json_each($1::text::json) j) AND event_seq IS NULL

-- name: tenant_jobs_with_keys
-- The same in one tenant. $1 keys $2 tenant
SELECT seq FROM {schema}.delivery
WHERE tenant = $2::text AND key IN (SELECT j.key FROM json_each($1::text::json) j) AND event_seq IS NULL

-- name: identities_among
-- The seqs of the given deliveries that exist. $1 concatenated delivery IDs
SELECT i.seq FROM {id_offsets}
CROSS JOIN LATERAL (SELECT i.seq FROM {schema}.identity i WHERE i.delivery_id = substr($1::bytea, part.at, 16) OFFSET 0) i

-- name: partition_jobs
-- The given deliveries that still exist, as stalls._PartitionJob. $1 seqs
SELECT d.handler, d.destination, d.tenant, s.disposition, s.hold, s.attempt, s.fence, s.available_at
FROM unnest($1::text::bigint[]) AS j (value)
CROSS JOIN LATERAL (SELECT * FROM {schema}.delivery d WHERE d.seq = j.value OFFSET 0) d
CROSS JOIN LATERAL (SELECT * FROM {schema}.delivery_state s WHERE s.seq = j.value OFFSET 0) s

-- name: generations
-- $1 seq
SELECT generation, replay_id, parent, max_attempts, deadline_at, opened_at, policy_version FROM {schema}.generation
WHERE seq = $1::bigint
ORDER BY generation

-- name: dead_letters
-- $1 seq
SELECT dead_letter, generation, state, cause, category, attempts, died_at, ambiguous FROM {schema}.dead_letter
WHERE seq = $1::bigint
ORDER BY generation

-- name: transitions
-- $1 seq
SELECT transition, at, kind, generation, fence, category, actor, reason, amount, {transition_code} FROM {schema}.transition
WHERE seq = $1::bigint
ORDER BY transition

-- name: repeats (postgres)
-- A delivery's individually recorded duplicate and conflicting enqueues. $1 seq
SELECT row_number() OVER (ORDER BY repeat), at, decided, path, producer FROM {schema}.repeat WHERE seq = $1::bigint
ORDER BY repeat

-- name: repeats (sqlite)
SELECT number, at, decided, path, producer FROM repeat WHERE seq = ?1 ORDER BY number

-- name: repeats_of
-- Total numbers of a delivery's duplicate and conflicting enqueues. $1 seq
SELECT sum(duplicates)::bigint, sum(conflicts)::bigint FROM {schema}.repeat_count WHERE seq = $1::bigint GROUP BY seq

-- name: first_budget
-- The retry budget of generation 0. $1 seq
SELECT max_attempts, deadline_at, first_hold, policy_version FROM {schema}.delivery WHERE seq = $1::bigint

-- name: standing
-- Lock and read a delivery's state before changing it. $1 seq
SELECT disposition, generation, fence FROM {schema}.delivery_state WHERE seq = $1::bigint FOR UPDATE

-- name: states_lock
-- Lock and read deliveries in the given order, as cancel.LockedDelivery. A locking subquery is never flattened into a
-- join, so each is a primary key lookup. $1 seqs
SELECT s.seq, s.disposition, s.generation, s.fence, s.cancel_requested
FROM unnest($1::text::bigint[]) AS j (value)
CROSS JOIN LATERAL (SELECT * FROM {schema}.delivery_state s WHERE s.seq = j.value FOR UPDATE) AS s

-- name: stands
-- Read a delivery's state without locking it. $1 seq
SELECT disposition, generation FROM {schema}.delivery_state WHERE seq = $1::bigint

-- name: cancel_waiting
-- disposition + 0 forces a primary key lookup, even if statistics favour a partial index.
UPDATE {schema}.delivery_state SET disposition = 5, hold = 0 WHERE seq = $1::bigint AND disposition + 0 = 0

-- name: cancel_request
-- disposition + 0 forces a primary key lookup, even if statistics favour a partial index.
UPDATE {schema}.delivery_state SET cancel_requested = 1
WHERE seq = $1::bigint AND disposition + 0 = 1 AND cancel_requested = 0

-- name: hold_one
-- Add or remove a hold on one waiting delivery. disposition + 0 forces a primary key lookup. $1 seq $2 hold
UPDATE {schema}.delivery_state SET hold = $2::smallint WHERE seq = $1::bigint AND disposition + 0 = 0
