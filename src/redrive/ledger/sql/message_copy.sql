-- Plans whose items publish copies of imported messages: replays to another queue, and resends.
--
-- The items are stored like those of resend.sql, with the tenant in the event column.

-- name: copy_next
-- The next items to release, as obstacles.ReleaseCandidate. $1 redrive $2 after this position $3 limit
SELECT i.dead_letter, i.seq, i.ambiguous, 'queue.' || i.destination, i.destination, i.event, '', i.original
FROM {schema}.redrive_item i
WHERE i.redrive = $1::bigint AND i.dead_letter > $2::bigint AND i.state = 'to_go'
ORDER BY i.dead_letter LIMIT $3::bigint

-- name: copy_ended
-- In-flight copies that ended without being published, with the columns of replay_ended. Published ones are left to
-- copy_settled. $1 redrive $2 limit
SELECT i.dead_letter, i.at, s.disposition,
       (SELECT x.category FROM {schema}.dead_letter x WHERE x.seq = i.seq AND x.generation = 0), NULL::text
FROM {schema}.redrive_item i CROSS JOIN {schema}.delivery_state s
WHERE i.redrive = $1::bigint AND i.state = 'under_way' AND s.seq = i.seq AND (s.disposition > 3 OR s.generation > 0)
ORDER BY i.dead_letter LIMIT $2::bigint

-- name: copy_settled
-- Published copies that have a result, with the columns of foreign_settled. $1 redrive $2 limit
SELECT dead_letter, at, reason FROM (
  SELECT i.dead_letter, i.seq, i.at,
         (SELECT min(c.reason) FROM {schema}.foreign_letter c WHERE c.parent = i.seq) AS reason,
         (SELECT max(a.ended_at) FROM {schema}.attempt a WHERE a.seq = i.seq) AS published_at,
         (SELECT q.drained_at - q.watch_us FROM {schema}.foreign_queue q WHERE q.queue = i.destination) AS watched_until
  FROM {schema}.redrive_item i
  WHERE i.redrive = $1::bigint AND i.state = 'under_way'
    AND (SELECT s.generation FROM {schema}.delivery_state s WHERE s.seq = i.seq AND s.disposition IN (2, 3)) = 0
) published
WHERE reason IS NOT NULL OR (published_at <= watched_until AND NOT EXISTS (
  SELECT 1 FROM {schema}.order_member m
  WHERE m.seq = published.seq
    AND (SELECT count(*) FROM {schema}.redrive_item f
         WHERE f.redrive = $1::bigint AND f.state IN ('failed', 'skipped') AND f.state = 'failed'
           AND f.why IN ('delivery_limit', 'unspecified') AND f.at > published.watched_until
           AND (SELECT count(*) FROM {schema}.order_member n WHERE n.seq = f.seq AND n.key_id = m.key_id) > 0) > 0))
ORDER BY dead_letter LIMIT $2::bigint

-- name: copy_pending
-- The originals of the plans that can still run, including those already copied, as in resend_planned.
-- $1 redrive to exclude $2 now
SELECT i.original FROM {schema}.redrive r CROSS JOIN {schema}.redrive_item i
WHERE r.selection LIKE '%"copies": true%' AND r.redrive <> $1::bigint AND i.redrive = r.redrive AND i.state <> 'skipped'
  AND {replay_can_run}

-- name: copy_in_flight
-- The originals whose copies have no result yet. $1 redrive to exclude
SELECT i.original FROM {schema}.redrive r CROSS JOIN {schema}.redrive_item i
WHERE (r.state = 'releasing' OR r.released > r.delivered + r.failed) AND r.selection LIKE '%"copies": true%'
  AND r.redrive <> $1::bigint AND i.redrive = r.redrive AND i.state = 'under_way'

-- name: copy_original
-- An imported delivery that still exists, as message_copies.Original. $1 delivery_id
SELECT d.seq, d.tenant, d.destination, d.scope, d.key, d.policy_version,
       (SELECT s.disposition FROM {schema}.delivery_state s WHERE s.seq = d.seq),
       (SELECT max(x.dead_letter) FROM {schema}.dead_letter x WHERE x.seq = d.seq AND x.state || '' = 'open')
FROM {schema}.identity n CROSS JOIN {schema}.delivery d CROSS JOIN {schema}.foreign_letter f
WHERE n.delivery_id = $1::bytea AND d.seq = n.seq AND f.seq = n.seq

-- name: copy_lineage
-- Record a copy as an imported message, so that its failure is recognised. It has no parent, because that would mean
-- that the original failed again.
-- $1 the original's seq $2 the copy's seq $3 queue $4 origin $5 the copy's ID $6 job ID, or null to keep it
-- $7 body hash $8 replays
INSERT INTO {schema}.foreign_letter (seq, queue, origin, foreign_id, ordinal, job_id, body_hash, reason, task,
                                     expires_at, parent, replays, key)
SELECT $2::bigint, $3::text, $4::text, $5::text, 1, coalesce($6::text, f.job_id), $7::text, f.reason, f.task,
       f.expires_at, NULL::bigint, $8::bigint, f.key
FROM {schema}.foreign_letter f WHERE f.seq = $1::bigint

-- name: copy_target_add
-- Make workers watch a queue that was never imported. They replace the source and watch period before their first read.
-- $1 queue $2 origin $3 idempotent $4 now
INSERT INTO {schema}.foreign_queue (queue, source, origin, idempotent, watch_us, checked_at)
VALUES ($1::text, 'unchecked ' || $1::text, $2::text, $3::bigint, 60000000, $4::bigint)
ON CONFLICT (queue) DO NOTHING

-- name: copy_sequence_places
-- The sequence and position of each delivery that has one. $1 seqs
SELECT seq, key_id, place FROM {schema}.order_member WHERE seq = ANY ($1::text::bigint[]) AND key_id & 1 = 1

-- name: copy_larger_than
-- The deliveries whose stored payloads exceed a size. $1 seqs $2 bytes
SELECT seq FROM {schema}.delivery WHERE seq = ANY ($1::text::bigint[]) AND length(payload) > $2::bigint
