-- Ledger retention: deleting expired deliveries, event payloads and tombstones.

-- name: retention_state (postgres)
-- Retention progress, and the enqueue time of the oldest remaining delivery.
SELECT coalesce((SELECT ran_at FROM {schema}.maintenance WHERE job = 'retention'), r.ran_at), r.event_after, r.purged, r.forgotten_at,
       coalesce((SELECT max(last_seq) FROM {schema}.retention_span), 0),
       (SELECT d.first_queued_at FROM {schema}.delivery d ORDER BY d.seq LIMIT 1)
FROM {schema}.retention r

-- name: retention_state (sqlite)
SELECT coalesce((SELECT ran_at FROM maintenance WHERE job = 'retention'), r.ran_at), r.event_after, r.purged, r.forgotten_at,
       coalesce((SELECT max(last_seq) FROM retention_span), 0),
       (SELECT i.first_seen FROM identity i WHERE i.seq = (SELECT min(seq) FROM delivery_state))
FROM retention r

-- name: retention_due
-- Spans (ranges of seqs) that may contain expired deliveries. Finish time cutoffs: $1 delivered $2 no_op $3 dead $4
-- cancelled. $5 last-scan cutoff for spans with unfinished deliveries
SELECT after_seq, last_seq FROM {schema}.retention_span
WHERE delivered_at <= $1::bigint OR no_op_at <= $2::bigint OR dead_at <= $3::bigint OR cancelled_at <= $4::bigint
   OR (unfinished = 1 AND looked_at <= $5::bigint)
ORDER BY after_seq

-- name: retention_look (postgres)
-- Deliveries in seq order: state, enqueue time, whether a dead letter is open and, if finished, the time of the last
-- history entry.
-- $1 after $2 to $3 limit
-- With EXISTS, PostgreSQL may hash every open dead letter for each page.
SELECT s.seq, s.disposition, d.first_queued_at,
       (SELECT 1 FROM {schema}.dead_letter l WHERE l.seq = s.seq AND l.state || '' = 'open' LIMIT 1) IS NOT NULL,
       CASE WHEN s.disposition > 1
            THEN greatest(d.first_queued_at,
                          (SELECT max(a.ended_at) FROM {schema}.attempt a WHERE a.seq = s.seq),
                          (SELECT max(t.at) FROM {schema}.transition t WHERE t.seq = s.seq),
                          (SELECT max(l.died_at) FROM {schema}.dead_letter l WHERE l.seq = s.seq)) END
FROM {schema}.delivery_state s JOIN {schema}.delivery d ON d.seq = s.seq
WHERE s.seq > $1::bigint AND s.seq <= $2::bigint
ORDER BY s.seq LIMIT $3::bigint

-- name: retention_look (sqlite)
SELECT s.seq, s.disposition, i.first_seen,
       EXISTS (SELECT 1 FROM dead_letter l WHERE l.seq = s.seq AND l.state = 'open'),
       CASE WHEN s.disposition > 1
            THEN max(i.first_seen, coalesce((SELECT max(a.ended_at) FROM attempt a WHERE a.seq = s.seq), 0),
                     coalesce((SELECT max(t.at) FROM transition t WHERE t.seq = s.seq), 0),
                     coalesce((SELECT max(l.died_at) FROM dead_letter l WHERE l.seq = s.seq), 0)) END
FROM delivery_state s CROSS JOIN identity i ON i.seq = s.seq
WHERE s.seq > ?1 AND s.seq <= ?2
ORDER BY s.seq LIMIT ?3

-- name: retention_span_insert
-- Store a span's summary, unless another run has stored a span with the same start. Parameters in column order.
INSERT INTO {schema}.retention_span
  (after_seq, last_seq, looked_at, unfinished, delivered_at, no_op_at, dead_at, cancelled_at)
VALUES ($1::bigint, $2::bigint, $3::bigint, $4::smallint, $5::bigint, $6::bigint, $7::bigint, $8::bigint)
ON CONFLICT (after_seq) DO NOTHING

-- name: retention_span_update
-- Update a span's summary. Parameters in column order.
UPDATE {schema}.retention_span SET looked_at = $3::bigint, unfinished = $4::smallint, delivered_at = $5::bigint,
       no_op_at = $6::bigint, dead_at = $7::bigint, cancelled_at = $8::bigint
WHERE after_seq = $1::bigint AND last_seq = $2::bigint

-- name: retention_span_delete
-- Delete the summary of an empty span. $1 after $2 to
DELETE FROM {schema}.retention_span WHERE after_seq = $1::bigint AND last_seq = $2::bigint

-- name: retention_count
-- $1 deliveries deleted $2 latest purged_at of the deleted tombstones, or 0
UPDATE {schema}.retention SET purged = purged + $1::bigint, forgotten_at = greatest(forgotten_at, $2::bigint)

-- name: retention_held
-- Count the expired deliveries that are kept because their dead letter is open. $1 dead-lettered by
SELECT count(*) FROM {schema}.dead_letter WHERE state = 'open' AND died_at <= $1::bigint

-- name: retention_events
-- Events in seq order, with their publish time and whether they still have a payload. $1 after $2 limit
SELECT event_seq, accepted_at, purged_at IS NULL FROM {schema}.event WHERE event_seq > $1::bigint
ORDER BY event_seq LIMIT $2::bigint

-- name: retention_events_passed
-- $1 from $2 to
UPDATE {schema}.retention SET event_after = $2::bigint WHERE event_after = $1::bigint

-- name: retention_tombstones (postgres)
-- Count expired delivery tombstones and event tombstones. $1 purged_at cutoff
SELECT (SELECT count(*) FROM {schema}.identity WHERE purged_at <= $1::bigint),
       (SELECT count(*) FROM {schema}.event WHERE purged_at <= $1::bigint)

-- name: retention_tombstones (sqlite)
SELECT (SELECT count(*) FROM identity WHERE purged_at <= ?1 AND seq < (SELECT max(seq) FROM identity)),
       (SELECT count(*) FROM event WHERE purged_at <= ?1 AND event_seq < (SELECT max(event_seq) FROM event))

-- name: forget_identities (postgres)
-- Delete expired delivery tombstones. $1 purged_at cutoff $2 limit
WITH past AS MATERIALIZED (
  SELECT i.delivery_id FROM {schema}.identity i WHERE i.purged_at <= $1::bigint
  ORDER BY i.purged_at LIMIT $2::bigint
  FOR UPDATE SKIP LOCKED
)
DELETE FROM {schema}.identity i USING past p WHERE i.delivery_id = p.delivery_id
RETURNING i.purged_at, i.seq

-- name: forget_identities (sqlite)
-- Delete expired delivery tombstones. The highest seq is kept because the next seq is derived from it.
-- ?1 purged_at cutoff ?2 limit
DELETE FROM identity
WHERE seq IN (SELECT seq FROM identity WHERE purged_at <= ?1 AND seq < (SELECT max(seq) FROM identity)
              ORDER BY purged_at LIMIT ?2)
RETURNING purged_at, seq

-- name: forget_events (postgres)
-- Delete expired event tombstones once no expired delivery tombstones remain. Otherwise an event could be republished
-- while its deliveries are dropped as duplicates.
-- $1 purged_at cutoff $2 limit
WITH past AS MATERIALIZED (
  SELECT e.event_seq FROM {schema}.event e
  WHERE e.purged_at <= $1::bigint
    AND NOT EXISTS (SELECT 1 FROM {schema}.identity i WHERE i.purged_at <= $1::bigint)
    AND NOT EXISTS (SELECT 1 FROM {schema}.delivery d WHERE d.event_seq = e.event_seq OFFSET 0)  -- an erased payload
  ORDER BY e.purged_at LIMIT $2::bigint
  FOR UPDATE OF e SKIP LOCKED
)
DELETE FROM {schema}.event e USING past p WHERE e.event_seq = p.event_seq
RETURNING e.event_seq

-- name: forget_events (sqlite)
-- Like the PostgreSQL version, but keeps the highest event_seq because the next one is derived from it.
-- ?1 purged_at cutoff ?2 limit
DELETE FROM event
WHERE event_seq IN (SELECT event_seq FROM event
                    WHERE purged_at <= ?1 AND event_seq < (SELECT max(event_seq) FROM event)
                      AND NOT EXISTS (SELECT 1 FROM delivery d WHERE d.event_seq = event.event_seq)
                    ORDER BY purged_at LIMIT ?2)
  AND NOT EXISTS (SELECT 1 FROM identity WHERE purged_at <= ?1 AND seq < (SELECT max(seq) FROM identity))
RETURNING event_seq

-- name: purge_begin (postgres)
-- Allow this transaction to delete ledger rows.
SELECT {schema}.set_local('redrive.purging', 'on')

-- name: purge_begin (sqlite)
-- Allow deletes until purge_end. The transaction holds the write lock, so no other connection sees this row.
INSERT INTO purging (one) VALUES (1) ON CONFLICT (one) DO NOTHING

-- name: purge_end (postgres)
SELECT {schema}.set_local('redrive.purging', 'off')

-- name: purge_end (sqlite)
DELETE FROM purging

-- name: purge_lock
-- Lock, in seq order, the given deliveries that are finished and have no open dead letter. Skips locked rows.
-- disposition + 0 stops the planner from preferring a partial index to the primary key.
-- $1 seqs
SELECT s.seq, s.disposition, d.event_seq
FROM {schema}.delivery_state s CROSS JOIN {schema}.delivery d
WHERE d.seq = s.seq AND s.seq = ANY ($1::text::bigint[]) AND s.disposition + 0 > 1
  AND NOT EXISTS (SELECT 1 FROM {schema}.dead_letter l WHERE l.seq = s.seq AND l.state = 'open')
ORDER BY s.seq
FOR UPDATE OF s, d SKIP LOCKED

-- name: purge_event_lock
-- Lock events. Otherwise two runs that delete an event's last two deliveries would each see one remaining.
-- $1 event_seqs
SELECT event_seq FROM {schema}.event WHERE event_seq = ANY ($1::text::bigint[]) ORDER BY event_seq FOR UPDATE

-- name: purge_event (postgres)
-- Delete the payloads of events that have no deliveries left. $1 event_seqs $2 now
UPDATE {schema}.event e SET payload = '', purged_at = $2::bigint
WHERE e.event_seq = ANY ($1::text::bigint[]) AND e.purged_at IS NULL
  AND NOT EXISTS (SELECT 1 FROM {schema}.delivery d WHERE d.event_seq = e.event_seq)

-- name: purge_event (sqlite)
UPDATE event SET payload = x'', purged_at = ?2
WHERE event_seq IN (SELECT value FROM json_each(?1)) AND purged_at IS NULL
  AND NOT EXISTS (SELECT 1 FROM delivery d WHERE d.event_seq = event.event_seq)

-- name: purge_identity (postgres)
-- Turn identity rows into tombstones. This joins the delivery rows, so it must run before they are deleted.
-- $1 seqs $2 now
UPDATE {schema}.identity i SET purged_at = $2::bigint
FROM {schema}.delivery d
WHERE d.seq = ANY ($1::text::bigint[]) AND i.delivery_id = d.delivery_id AND i.seq = d.seq AND i.purged_at IS NULL

-- name: purge_identity (sqlite)
-- Turn identity rows into tombstones. ?1 seqs ?2 now
UPDATE identity SET purged_at = ?2 WHERE seq IN (SELECT value FROM json_each(?1)) AND purged_at IS NULL

-- name: purge_state
-- $1 seqs
DELETE FROM {schema}.delivery_state WHERE seq = ANY ($1::text::bigint[])

-- name: purge_delivery
-- $1 seqs
DELETE FROM {schema}.delivery WHERE seq = ANY ($1::text::bigint[])

-- name: purge_attempt
-- $1 seqs
DELETE FROM {schema}.attempt WHERE seq = ANY ($1::text::bigint[])

-- name: purge_transition
-- $1 seqs
DELETE FROM {schema}.transition WHERE seq = ANY ($1::text::bigint[])

-- name: purge_generation
-- $1 seqs
DELETE FROM {schema}.generation WHERE seq = ANY ($1::text::bigint[])

-- name: purge_dead_letter
-- $1 seqs
DELETE FROM {schema}.dead_letter WHERE seq = ANY ($1::text::bigint[])

-- name: purge_repeat
-- $1 seqs
DELETE FROM {schema}.repeat WHERE seq = ANY ($1::text::bigint[])

-- name: purge_repeat_count
-- $1 seqs
DELETE FROM {schema}.repeat_count WHERE seq = ANY ($1::text::bigint[])

-- name: retention_history_start
-- The ledger's creation time, or the enqueue time of its first delivery if that was copied from an older ledger.
SELECT least(l.created_at, coalesce((SELECT d.first_queued_at FROM {schema}.delivery d ORDER BY d.seq LIMIT 1), l.created_at))
FROM {schema}.ledger l

-- name: retention_default_rules
SELECT default_rules FROM {schema}.retention

-- name: retention_store_default_rules
-- $1 rules
UPDATE {schema}.retention SET default_rules = $1::text
