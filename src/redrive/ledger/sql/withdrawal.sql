-- Work that must not run again. lifecycle/eligibility.py has the rules.

-- name: withdrawal_lock_batches (postgres)
-- $1 seqs of members
SELECT 1 FROM {schema}.batch
WHERE batch = ANY (ARRAY(SELECT m.batch FROM {schema}.batch_member m WHERE m.seq = ANY ($1::text::bigint[])))
ORDER BY batch FOR SHARE

-- name: withdrawal_facts
-- Jobs with neither a batch nor a destination may be omitted.
-- For each delivery: whether a batch's cancellation covers it (see batch_cancellable), its webhook destination's name,
-- the filters if that is a customer's endpoint, and its event type. $1 seqs
SELECT d.seq,
       (SELECT max(CASE WHEN m.is_shared IS NULL THEN b.cancelled_at END)
               >= max(coalesce(b.cancelled_at, b.closed_at, 9223372036854775807))
        FROM {schema}.batch_member m CROSS JOIN {schema}.batch b WHERE m.seq = d.seq AND b.batch = m.batch + 0),
       (SELECT x.name FROM {schema}.destination x WHERE d.destination <> '' AND x.destination_id = d.destination),
       (SELECT coalesce((SELECT string_agg(f.filter, ' ') FROM {schema}.subscription f WHERE f.destination_id = d.destination), '*')
        FROM {schema}.managed_endpoint e WHERE d.event_seq IS NOT NULL AND e.destination_id = d.destination),
       (SELECT e.event_type FROM {schema}.event e WHERE e.event_seq = d.event_seq)
FROM unnest($1::text::bigint[]) AS j (value)
CROSS JOIN LATERAL (SELECT d.seq, d.destination, d.event_seq FROM {schema}.delivery d WHERE d.seq = j.value OFFSET 0) d
WHERE d.destination <> '' OR (SELECT m.seq FROM {schema}.batch_member m WHERE m.seq = d.seq LIMIT 1) IS NOT NULL

-- name: withdrawal_unsent
-- The ID of each replay that can still run and has yet to send a dead letter, or a copy of it. $1 seqs $2 now
SELECT i.seq, NULL, r.redrive_id FROM {schema}.redrive_item i CROSS JOIN {schema}.redrive r
WHERE i.seq = ANY (ARRAY(SELECT j.value FROM unnest($1::text::bigint[]) AS j (value)))
  AND i.state || '' = 'to_go' AND r.redrive = i.redrive + 0
  AND {replay_can_run}
UNION ALL
SELECT NULL, i.original, r.redrive_id FROM {schema}.redrive r CROSS JOIN {schema}.redrive_item i
WHERE r.selection LIKE '%"copies": true%' AND i.redrive = r.redrive AND i.state || '' IN ('to_go', 'under_way')
  AND {replay_can_run}

-- name: withdrawal_held
-- The open dead letters whose last hold no operator released. A withdrawn delivery is in a later generation than its
-- dead letter. A replacement that inherits a hold has no entry for it, only first_hold. $1 seqs
SELECT j.value FROM unnest($1::text::bigint[]) AS j (value)
WHERE (SELECT coalesce(
         (SELECT t.kind = 'held' FROM {schema}.transition t
          WHERE t.seq = x.seq AND t.generation >= x.generation AND t.kind IN ('held', 'released') AND t.category = 'operator'
          ORDER BY t.transition + 0 DESC LIMIT 1),
         x.generation = 0 AND (SELECT d.first_hold FROM {schema}.delivery d WHERE d.seq = x.seq) = 2)
       FROM {schema}.dead_letter x WHERE x.seq = j.value AND x.state || '' = 'open' LIMIT 1)

-- name: withdrawal_cancelled_events
-- A worker that completes a requested cancellation records no actor.
-- $1 event seqs $2 destination $3 the time of its removal, or NULL
SELECT j.value FROM unnest($1::text::bigint[]) AS j (value)
WHERE (SELECT count(*) FROM {schema}.delivery d
       WHERE d.event_seq = j.value AND d.destination || '' = $2::text
         AND (SELECT count(*) FROM {schema}.transition t
              WHERE t.seq = d.seq AND t.kind IN ('cancelled', 'cancel_requested', 'discarded') AND t.actor IS NOT NULL
                AND (t.kind = 'discarded' OR $3::bigint IS NULL OR t.at < $3::bigint)
                AND {transition_code} NOT IN ('unsubscribed', 'replay_stopped')) > 0) > 0
