-- Work that must not run again. lifecycle/eligibility.py has the rules.

-- name: withdrawal_lock_batches (postgres)
-- $1 seqs of members
SELECT 1 FROM {schema}.batch
WHERE batch = ANY (ARRAY(SELECT m.batch FROM {schema}.batch_member m WHERE m.seq = ANY ($1::text::bigint[])))
ORDER BY batch FOR SHARE

-- name: withdrawal_facts (postgres)
-- Jobs with neither a batch nor a destination may be omitted.
-- For each delivery: whether a batch's cancellation covers it (see batch_cancellable), its webhook destination's name,
-- the filters if that is a customer's endpoint, and its event type. $1 seqs
SELECT d.seq,
       (SELECT max(CASE WHEN m.is_shared IS NULL THEN b.cancelled_at END)
               >= max(coalesce(b.cancelled_at, b.closed_at, 9223372036854775807))
        FROM {schema}.batch_member m CROSS JOIN {schema}.batch b WHERE m.seq = d.seq AND b.batch = m.batch + 0),
       (SELECT x.name FROM {schema}.destination x WHERE d.destination <> '' AND x.destination_id = d.destination),
       (SELECT string_agg(f.filter, ' ') FROM {schema}.managed_endpoint e CROSS JOIN {schema}.subscription f
        WHERE d.event_seq IS NOT NULL AND e.destination_id = d.destination AND f.destination_id = d.destination),
       (SELECT e.event_type FROM {schema}.event e WHERE e.event_seq = d.event_seq)
FROM unnest($1::text::bigint[]) AS j (value)
CROSS JOIN LATERAL (SELECT d.seq, d.destination, d.event_seq FROM {schema}.delivery d WHERE d.seq = j.value OFFSET 0) d
WHERE d.destination <> '' OR (SELECT m.seq FROM {schema}.batch_member m WHERE m.seq = d.seq LIMIT 1) IS NOT NULL

-- name: withdrawal_facts (sqlite)
SELECT d.seq,
       (SELECT max(CASE WHEN m.is_shared IS NULL THEN b.cancelled_at END)
               >= max(coalesce(b.cancelled_at, b.closed_at, 9223372036854775807))
        FROM batch_member m CROSS JOIN batch b WHERE m.seq = d.seq AND b.batch = m.batch + 0),
       (SELECT x.name FROM destination x WHERE d.destination <> '' AND x.destination_id = d.destination),
       (SELECT group_concat(f.filter, ' ') FROM managed_endpoint e CROSS JOIN subscription f
        WHERE d.event_seq IS NOT NULL AND e.destination_id = d.destination AND f.destination_id = d.destination),
       (SELECT e.event_type FROM event e WHERE e.event_seq = d.event_seq)
FROM json_each(?1) j CROSS JOIN delivery d WHERE d.seq = j.value

-- name: withdrawal_cancelled_events (postgres)
-- A worker that completes a requested cancellation records no actor.
-- $1 event seqs $2 destination
SELECT j.value FROM unnest($1::text::bigint[]) AS j (value)
WHERE (SELECT count(*) FROM {schema}.delivery d
       WHERE d.event_seq = j.value AND d.destination || '' = $2::text
         AND (SELECT count(*) FROM {schema}.transition t
              WHERE t.seq = d.seq AND t.kind IN ('cancelled', 'cancel_requested') AND t.actor IS NOT NULL
                AND {transition_code} NOT IN ('unsubscribed', 'replay_stopped')) > 0) > 0

-- name: withdrawal_cancelled_events (sqlite)
SELECT j.value FROM json_each(?1) j
WHERE (SELECT count(*) FROM delivery d
       WHERE d.event_seq = j.value AND d.destination || '' = ?2
         AND (SELECT count(*) FROM transition t
              WHERE t.seq = d.seq AND t.kind IN ('cancelled', 'cancel_requested') AND t.actor IS NOT NULL
                AND {transition_code} NOT IN ('unsubscribed', 'replay_stopped')) > 0) > 0
