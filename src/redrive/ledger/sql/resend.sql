-- Resends: replays whose items create new deliveries of stored events.

-- name: resend_items_insert
-- $1 redrive $2 JSON array of [position, event, destination, original]
INSERT INTO {schema}.redrive_item (redrive, dead_letter, seq, ambiguous, event, destination, original)
SELECT $1::bigint, (e.value ->> 0)::bigint, 0, 0, e.value ->> 1, e.value ->> 2, e.value ->> 3
FROM json_array_elements($2::text::json) AS e (value)

-- name: resend_items
-- A page of items. $1 redrive $2 after this position $3 limit
SELECT i.event, i.destination, i.original, (SELECT d.delivery_id FROM {schema}.delivery d WHERE d.seq = i.seq), i.state,
       i.why, i.at
FROM {schema}.redrive_item i
WHERE i.redrive = $1::bigint AND i.dead_letter > $2::bigint
ORDER BY i.dead_letter LIMIT $3::bigint

-- name: resend_origin
-- An item's tenant and the publisher's event ID. $1 event_id $2 destination
SELECT coalesce(nullif(x.tenant, ''), (SELECT e.tenant FROM {schema}.event e WHERE e.event_id = $1::bytea), ''),
       (SELECT e.event_key FROM {schema}.event e WHERE e.event_id = $1::bytea)
FROM {schema}.destination x WHERE x.destination_id = $2::text

-- name: resend_next
-- The next items to release, as obstacles.Candidate. $1 redrive $2 after this position $3 limit
SELECT i.dead_letter, i.seq, i.ambiguous, 'webhook', i.destination,
       (SELECT x.tenant FROM {schema}.destination x WHERE x.destination_id = i.destination), i.event, i.original
FROM {schema}.redrive_item i
WHERE i.redrive = $1::bigint AND i.dead_letter > $2::bigint AND i.state = 'to_go'
ORDER BY i.dead_letter LIMIT $3::bigint

-- name: resend_planned
-- The items of resends that can still run. They include those already resent, or repeating a paused resend would select
-- only those. A backfill's finished item was a first delivery, so it can be resent. $1 redrive to exclude $2 now
SELECT i.event, i.destination
FROM {schema}.redrive r CROSS JOIN {schema}.redrive_item i
WHERE i.redrive = r.redrive AND i.event IS NOT NULL AND r.redrive <> $1::bigint
  AND (i.state IN ('to_go', 'under_way') OR (i.original IS NOT NULL AND i.state <> 'skipped'))
  AND {replay_can_run}

-- name: resend_unsent
-- The items that resends have yet to send, with their destination's owner. $1 destination or NULL $2 now $3 tenant or NULL
SELECT r.redrive_id, i.event, coalesce(x.tenant, '')
FROM {schema}.redrive r CROSS JOIN {schema}.redrive_item i
LEFT JOIN {schema}.destination x ON x.destination_id = i.destination
WHERE r.selection LIKE '%"resend": true%' AND {replay_can_run} AND i.redrive = r.redrive AND i.state || '' = 'to_go'
  AND ($1::text IS NULL OR i.destination = $1::text)
  AND ($3::text IS NULL OR coalesce(x.tenant, '') IN ('', $3::text))

-- name: resend_dead_events
-- The event_id of each of a destination's open dead letters. $1 destination
SELECT (SELECT e.event_id FROM {schema}.event e
        WHERE e.event_seq = (SELECT d.event_seq FROM {schema}.delivery d WHERE d.seq = x.seq))
FROM {schema}.dead_letter x WHERE x.destination = $1::text AND x.state = 'open'

-- name: resend_item_set
-- $1 redrive $2 position $3 state $4 why $5 now $6 seq
UPDATE {schema}.redrive_item SET state = $3::text, why = $4::text, at = $5::bigint, seq = $6::bigint
WHERE redrive = $1::bigint AND dead_letter = $2::bigint

-- name: resend_event
-- An event that still has its payload, and whether the destination has a delivery of it that is not cancelled.
-- $1 event_id $2 destination
SELECT e.event_seq, e.event_type, e.envelope_version,
       (SELECT count(*) FROM {schema}.delivery d
        WHERE d.event_seq = e.event_seq AND d.destination || '' = $2::text
          AND (SELECT s.disposition FROM {schema}.delivery_state s WHERE s.seq = d.seq) <> 5) > 0,
       e.tenant, CASE WHEN e.destination IS NULL THEN coalesce(e.channels, '') END
FROM {schema}.event e WHERE e.event_id = $1::bytea AND e.purged_at IS NULL
  AND (length(e.payload) > 0 OR substr(e.content_type, 1, 33) <> 'application/vnd.redrive.encrypted')

-- name: resend_url_changes
-- The changes to a tenant's destinations that may include the URL, oldest first, with the old values. $1 tenant
SELECT a.target, a.at, a.before
FROM {schema}.destination x CROSS JOIN {schema}.audit a
WHERE x.tenant = $1::text AND a.target = x.destination_id AND a.action = 'destination.change'
  AND a.before LIKE '%"url"%'
ORDER BY a.audit

-- name: resend_receipts (postgres)
-- A destination's deliveries of some events: the event ID, the seq, the state and when the last attempt started. A
-- delivery counts as delivered if a corrected one replaced it, or if ledger retention has deleted it.
-- $1 each event_id followed by the delivery_id that publishing gives it, concatenated $2 destination
SELECT substr($1::bytea, part.at, 16), receipt.* FROM generate_series(1, length($1::bytea), 32) AS part (at)
CROSS JOIN LATERAL (
  SELECT d.seq,
         CASE WHEN (SELECT 1 FROM {schema}.transition t WHERE t.seq = d.seq AND t.kind = 'corrected' LIMIT 1) = 1 THEN 2
              ELSE s.disposition END,
         (SELECT max(a.started_at) FROM {schema}.attempt a WHERE a.seq = d.seq)
  FROM {schema}.delivery d
  CROSS JOIN LATERAL (SELECT disposition FROM {schema}.delivery_state WHERE seq = d.seq OFFSET 0) AS s
  WHERE d.event_seq = (SELECT e.event_seq FROM {schema}.event e WHERE e.event_id = substr($1::bytea, part.at, 16))
    AND d.destination || '' = $2::text
  UNION ALL
  SELECT i.seq, 2, i.first_seen FROM {schema}.identity i
  WHERE i.delivery_id = substr($1::bytea, part.at + 16, 16) AND i.purged_at + 0 IS NOT NULL
  OFFSET 0) AS receipt

-- name: resend_receipts (sqlite)
WITH RECURSIVE part (at) AS (SELECT 1 UNION ALL SELECT at + 32 FROM part WHERE at + 32 < length(?1))
SELECT e.event_id, s.seq,
       CASE WHEN EXISTS (SELECT 1 FROM transition t WHERE t.seq = s.seq AND t.kind = 'corrected') THEN 2
            ELSE s.disposition END,
       (SELECT max(a.started_at) FROM attempt a WHERE a.seq = s.seq)
FROM part CROSS JOIN event e CROSS JOIN delivery d CROSS JOIN delivery_state s
WHERE e.event_id = substr(?1, part.at, 16) AND d.event_seq = e.event_seq AND d.destination || '' = ?2 AND s.seq = d.seq
UNION ALL
SELECT substr(?1, part.at, 16), i.seq, 2, i.first_seen FROM part CROSS JOIN identity i
WHERE i.delivery_id = substr(?1, part.at + 16, 16) AND i.purged_at IS NOT NULL

-- name: resend_identity (postgres)
-- $1 delivery_id $2 event_seq $3 now
INSERT INTO {schema}.identity (seq, delivery_id, payload_hash, first_seen)
SELECT nextval('{schema}.delivery_seq'), $1::bytea, payload_hash, $3::bigint FROM {schema}.event
WHERE event_seq = $2::bigint
RETURNING seq

-- name: resend_identity (sqlite)
INSERT INTO identity (delivery_id, payload_hash, first_seen) SELECT ?1, payload_hash, ?3 FROM event WHERE event_seq = ?2
RETURNING seq

-- name: resend_delivery (postgres)
-- $1 seq $2 delivery_id $3 event_seq $4 destination $5 its scope $6 policy_version $7 max_attempts $8 deadline_at $9 now
-- $10 handler
INSERT INTO {schema}.delivery (seq, delivery_id, handler, tenant, scope, destination, key, event_seq, content_type,
                               envelope_version, policy_version, max_attempts, deadline_at, first_queued_at,
                               first_due_at, first_hold, payload_hash)
SELECT $1::bigint, $2::bytea, $10::text, tenant, coalesce(scope, $5::text), $4::text, event_key, event_seq, content_type,
       envelope_version, $6::bigint, $7::integer, $8::bigint, $9::bigint, $9::bigint, 0, payload_hash
FROM {schema}.event WHERE event_seq = $3::bigint

-- name: resend_delivery (sqlite)
INSERT INTO delivery (seq, delivery_id, handler, tenant, scope, destination, key, event_seq, content_type,
                      envelope_version, policy_version, max_attempts, deadline_at, first_queued_at, first_due_at)
SELECT ?1, ?2, ?10, tenant, coalesce(scope, ?5), ?4, event_key, event_seq, content_type, envelope_version, ?6, ?7,
       ?8, ?9, ?9
FROM event WHERE event_seq = ?3

-- name: resend_state
-- The lowest priority keeps new events ahead of resent ones. $1 seq $2 route $3 flow $4 share
INSERT INTO {schema}.delivery_state (seq, route, flow, share, deadline_at, available_at, fence, generation, attempt,
                                     max_attempts, lane, priority, disposition, hold, stage, is_sensitive)
SELECT seq, $2::bigint, $3::bigint, $4::bigint, deadline_at, first_due_at, 0, 0, 0, max_attempts, 0, 3, 0, 0, 0,
       CASE WHEN substr(content_type, 1, 33) = 'application/vnd.redrive.encrypted' THEN 1 END
FROM {schema}.delivery WHERE seq = $1::bigint

-- name: resend_note
-- Link the original to its copy, unless it has been purged. $1 delivery_id $2 now $3 the copy's ID $4 actor $5 reason
INSERT INTO {schema}.transition (seq, at, kind, generation, fence, category, actor, reason)
SELECT s.seq, $2::bigint, 'resent', s.generation, s.fence, $3::text, $4::text, $5::text
FROM {schema}.delivery_state s WHERE s.seq = (SELECT i.seq FROM {schema}.identity i WHERE i.delivery_id = $1::bytea)

-- name: resend_ended
-- In-flight items whose deliveries have ended, with the columns of replay_ended. $1 redrive $2 limit
SELECT i.dead_letter, i.at, s.disposition,
       (SELECT x.category FROM {schema}.dead_letter x WHERE x.seq = i.seq AND x.generation = 0), NULL::text
FROM {schema}.redrive_item i CROSS JOIN {schema}.delivery_state s
WHERE i.redrive = $1::bigint AND i.state = 'under_way' AND s.seq = i.seq AND (s.disposition > 1 OR s.generation > 0)
ORDER BY i.dead_letter LIMIT $2::bigint

-- name: resend_unbegun
-- Released deliveries without a completed attempt, as redrives.Unstarted. $1 redrive
SELECT i.dead_letter, s.seq, s.generation, s.fence, s.hold, s.disposition
FROM {schema}.redrive_item i CROSS JOIN {schema}.delivery_state s
WHERE i.redrive = $1::bigint AND i.state = 'under_way' AND s.seq = i.seq AND s.disposition + 0 <= 1
  AND s.attempt = s.disposition AND s.generation = 0
  AND NOT EXISTS (SELECT 1 FROM {schema}.attempt a WHERE a.seq = s.seq)
ORDER BY i.dead_letter
