-- Enqueueing deliveries, publishing events, and recording duplicate and rejected calls.

-- name: clock_tick (sqlite)
-- Advance and return ledger time, which never moves backwards. ?1 the process's estimate of the time
UPDATE ledger_time SET now = max(now, ?1) RETURNING now

-- name: accept (postgres)
-- See accept. Adds the state of each existing delivery.
SELECT ord, seq, decided, info, CASE WHEN decided = 'duplicate' THEN {schema}.disposition(seq) END
FROM {schema}.accept($1::text, $2::text, $3::text::int[], $4::text::int[], $5::text, $6::bytea, $7::bytea, $8::bytea,
                     $9::text::int[], {schema}.unstored_policies($10::text), $11::text, $12::text, $13::int,
                     $14::boolean)

-- name: accept_part (postgres)
-- As accept, but omits the deliveries that were created with their own IDs from the result.
SELECT ord, seq, decided, info, CASE WHEN decided = 'duplicate' THEN {schema}.disposition(seq) END
FROM {schema}.accept($1::text, $2::text, $3::text::int[], $4::text::int[], $5::text, $6::bytea, $7::bytea, $8::bytea,
                     $9::text::int[], $10::text, $11::text, $12::text, $13::int, $14::boolean)
WHERE decided <> 'created' OR info IS NOT NULL

-- name: publish (postgres)
-- See publish_events. Returns the seqs comma-separated and the delivery IDs concatenated, because array results cost some
-- drivers a catalog query. The last column is the event's ID. $3 the IDs, as for stored_ids
SELECT ord, event_seq, decided, array_to_string(seqs, ','),
       array_to_string(array(SELECT encode(d, 'hex') FROM unnest(delivery_ids) d), ''), info,
       encode(substr(stored.event_ids, 16 * ord - 15, 16), 'hex')
FROM {schema}.stored_ids($3::bytea, cardinality($6::text::int[]), true) AS stored (event_ids),
     {schema}.publish_events($1::text, $2::text, stored.event_ids, $4::bytea, $5::bytea, $6::text::int[], $7::text::int[],
                             $8::text, $9::text, $10::int, $11::boolean)

-- name: submit_jobs (postgres)
SELECT error_state, outcome FROM {schema}.submit_jobs($1::text::json, $2::bytea)

-- name: submit_events (postgres)
SELECT error_state, outcome
FROM {schema}.submit_events($1::text, $2::text::jsonb, $3::bytea, $4::bytea, $5::bytea, $6::text, $7::text, $8::text,
                            $9::text, $10::int, $11::boolean)

-- name: submit_batch (postgres)
SELECT error_state, outcome FROM {schema}.submit_batch($1::text::jsonb, $2::text::json, $3::bytea)

-- name: no_statement_timeout (postgres)
SELECT {schema}.set_local('statement_timeout', '0')

-- name: policies_insert (postgres)
-- $1 JSON object of specs by version
INSERT INTO {schema}.policy (version, spec) SELECT key::bigint, value FROM json_each_text($1::text::json) ORDER BY 1
ON CONFLICT (version) DO NOTHING

-- name: destination_resolve
-- The ID of the tenant's or internal destination that has this ID, or else this name. An internal destination's name
-- comes first, so that a tenant cannot divert jobs by using it. $1 tenant $2 ID or name
SELECT coalesce(
  (SELECT destination_id FROM {schema}.destination WHERE destination_id = $2::text AND tenant || '' IN ($1::text, '')),
  (SELECT destination_id FROM {schema}.destination WHERE tenant = '' AND name = $2::text),
  (SELECT destination_id FROM {schema}.destination WHERE tenant = $1::text AND name = $2::text))

-- name: destination_owners
-- Each destination ID and its tenant. $1 JSON array of IDs
SELECT j.value, (SELECT tenant FROM {schema}.destination WHERE destination_id = j.value)
FROM json_array_elements_text($1::text::json) AS j (value)

-- name: legacy_seq
SELECT legacy_seq FROM {schema}.ledger

-- name: identity_find
SELECT seq, payload_hash FROM {schema}.identity WHERE delivery_id = $1::bytea

-- name: identity_seen
-- A delivery's payload hash and enqueue time, both of which survive a purge. $1 delivery_id
SELECT payload_hash, first_seen FROM {schema}.identity WHERE delivery_id = $1::bytea

-- name: identities_known (sqlite)
-- Whether any of these deliveries exists. ?1 concatenated delivery IDs
WITH RECURSIVE part (at) AS (SELECT 1 UNION ALL SELECT at + 16 FROM part WHERE at + 16 < length(?1))
SELECT EXISTS (SELECT 1 FROM part CROSS JOIN identity i ON i.delivery_id = substr(?1, part.at, 16))

-- name: events_known (sqlite)
-- Whether any of these events exists. ?1 concatenated event IDs
WITH RECURSIVE part (at) AS (SELECT 1 UNION ALL SELECT at + 16 FROM part WHERE at + 16 < length(?1))
SELECT EXISTS (SELECT 1 FROM part CROSS JOIN event e ON e.event_id = substr(?1, part.at, 16))

-- name: identity_next (sqlite)
SELECT coalesce(max(seq), 0) + 1 FROM identity

-- name: identity_insert (sqlite)
-- Insert a deduplication record unless it exists. ?1 seq ?2 delivery_id ?3 payload_hash ?4 now
INSERT INTO identity (seq, delivery_id, payload_hash, first_seen) VALUES (?1, ?2, ?3, ?4)
ON CONFLICT (delivery_id) DO NOTHING

-- name: delivery_insert (sqlite)
INSERT INTO delivery (seq, delivery_id, handler, tenant, scope, destination, key, event_seq, payload, content_type,
                      envelope_version, policy_version, max_attempts, deadline_at, first_queued_at, first_due_at,
                      first_hold, parent, if_pending)
VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8, ?9, ?10, ?11, ?12, ?13, ?14, ?15, ?16, ?17, ?18, ?19)

-- name: state_insert (sqlite)
INSERT INTO delivery_state (seq, route, flow, lane, priority, disposition, hold, generation, attempt, max_attempts,
                            deadline_at, available_at, fence, share, stage, is_sensitive)
VALUES (?1, ?2, ?3, 0, ?4, 0, ?5, 0, 0, ?6, ?7, ?8, 0, ?9, ?10, nullif(?11 GLOB 'application/vnd.redrive.encrypted*', 0))

-- name: event_find
SELECT event_seq, event_type, payload_hash, destination, payload_version, channels FROM {schema}.event
WHERE event_id = $1::bytea

-- name: event_payload
SELECT content_type, payload FROM {schema}.event WHERE event_id = $1::bytea

-- name: event_next (sqlite)
SELECT coalesce(max(event_seq), 0) + 1 FROM event

-- name: event_insert (sqlite)
-- ?1 event_seq ?2 event_id ?3 event_key ?4 event_type ?5 tenant ?6 scope ?7 content_type ?8 payload ?9 payload_hash
-- ?10 envelope_version ?11 occurred_at ?12 now ?13 fan_out ?14 destination ?15 payload_version ?16 delayed_until
-- ?17 channels
INSERT INTO event (event_seq, event_id, event_key, event_type, tenant, scope, content_type, payload, payload_hash,
                   envelope_version, occurred_at, accepted_at, fan_out, destination, payload_version, delayed_until,
                   channels)
VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8, ?9, ?10, ?11, ?12, ?13, ?14, ?15, ?16, ?17)
ON CONFLICT (event_id) DO NOTHING

-- name: event_deliveries (sqlite)
-- The deliveries created by publishing an event, without those of resends. ?1 event_seq
SELECT seq, delivery_id FROM delivery d
WHERE event_seq = ?1 AND NOT EXISTS (SELECT 1 FROM transition t WHERE t.seq = d.seq AND t.kind = 'resend')
ORDER BY seq

-- name: repeat_insert (postgres)
-- Record a repeated enqueue. Rows are numbered on read, so that producers do not contend for a counter.
-- $1 seq $2 number $3 at $4 decided $5 path $6 producer
INSERT INTO {schema}.repeat (seq, at, decided, path, producer)
SELECT $1::bigint, $3::bigint, $4::text, $5::text, $6::text WHERE $2::bigint >= 1

-- name: repeat_insert (sqlite)
INSERT INTO repeat (seq, number, at, decided, path, producer) VALUES (?1, ?2, ?3, ?4, ?5, ?6)

-- name: repeat_count (postgres)
-- Count a repeated enqueue in a per-session row, to avoid lock contention. Returns the total, including other sessions'
-- committed counts.
-- $1 seq $2 duplicates $3 conflicts
WITH mine AS (
  INSERT INTO {schema}.repeat_count (seq, session, duplicates, conflicts)
  VALUES ($1::bigint, pg_backend_pid(), $2::bigint, $3::bigint)
  ON CONFLICT (seq, session) DO UPDATE SET duplicates = repeat_count.duplicates + excluded.duplicates,
                                           conflicts = repeat_count.conflicts + excluded.conflicts
  RETURNING duplicates + conflicts AS total
)
SELECT mine.total + coalesce((SELECT sum(o.duplicates + o.conflicts) FROM {schema}.repeat_count o
                              WHERE o.seq = $1::bigint AND o.session <> pg_backend_pid()), 0)::bigint
FROM mine

-- name: repeat_count (sqlite)
-- Count a repeated enqueue and return the total. ?1 seq ?2 duplicates ?3 conflicts
INSERT INTO repeat_count (seq, duplicates, conflicts) VALUES (?1, ?2, ?3)
ON CONFLICT (seq) DO UPDATE SET duplicates = duplicates + ?2, conflicts = conflicts + ?3
RETURNING duplicates + conflicts

-- name: rejection_count (postgres)
-- Count rejected calls in a per-session row, to avoid lock contention. $1 error code $2 count
INSERT INTO {schema}.rejection (code, session, count) VALUES ($1::text, pg_backend_pid(), $2::bigint)
ON CONFLICT (code, session) DO UPDATE SET count = rejection.count + excluded.count

-- name: rejection_count (sqlite)
INSERT INTO rejection (code, count) VALUES (?1, ?2) ON CONFLICT (code) DO UPDATE SET count = count + ?2

-- name: handler_policy
SELECT p.spec, h.is_sensitive, h.expires_us FROM {schema}.handler h JOIN {schema}.policy p ON p.version = h.policy_version
WHERE h.handler = $1::text

-- name: handler_list
SELECT handler, envelope_version, policy_version, max_attempts, max_age, on_failure, pool, priority, is_sensitive, expires_us
FROM {schema}.handler

-- name: handler_set
-- Store the handler settings needed to enqueue from plain SQL or another application.
-- $1 to $10 the columns of handler_list $11 now
INSERT INTO {schema}.handler AS h (handler, envelope_version, policy_version, max_attempts, max_age, on_failure, pool,
                                   priority, is_sensitive, expires_us, updated_at, expires_since)
VALUES ($1::text, $2::integer, $3::bigint, $4::integer, $5::bigint, $6::text, $7::text, $8::smallint, $9::smallint,
        $10::bigint, $11::bigint, $11::bigint)
ON CONFLICT (handler) DO UPDATE
SET envelope_version = excluded.envelope_version, policy_version = excluded.policy_version,
    max_attempts = excluded.max_attempts, max_age = excluded.max_age, updated_at = excluded.updated_at,
    on_failure = excluded.on_failure, pool = excluded.pool, priority = excluded.priority,
    is_sensitive = excluded.is_sensitive, expires_us = excluded.expires_us,
    expires_since = CASE WHEN h.expires_us IS NULL THEN excluded.expires_since ELSE h.expires_since END
