-- Dead letters imported from message brokers: their identity, their lineage and the watch after a replay.

-- name: foreign_queues
-- Every queue whose dead letters have been imported, as foreign_letters.ForeignQueue.
SELECT queue, source, origin, idempotent, watch_us, depth, checked_at, stopped FROM {schema}.foreign_queue
WHERE source <> ''

-- name: foreign_topology
-- A dead-letter queue's origin.Topology as JSON. Its row has an empty source, so no release takes it for a queue, and a
-- name that no queue can have. $1 source
SELECT origin FROM {schema}.foreign_queue WHERE queue = 'topology of ' || $1::text

-- name: foreign_topology_save
-- $1 source $2 JSON
INSERT INTO {schema}.foreign_queue (queue, source, origin, idempotent, watch_us, checked_at)
VALUES ('topology of ' || $1::text, '', $2::text, 0, 0, 0)
ON CONFLICT (queue) DO UPDATE SET origin = excluded.origin

-- name: report_queue_save
-- Record the ID of a broker queue in which Celery's workers leave results, in a row like foreign_topology's. The row
-- has the environment, so that an adopted copy never reads the original's queue. $1 capture's name $2 ID $3 now
INSERT INTO {schema}.foreign_queue (queue, source, origin, idempotent, watch_us, checked_at)
VALUES ('reports of ' || $1::text || ' ' || $2::text, '', (SELECT environment FROM {schema}.ledger), 0, 0, $3::bigint)
ON CONFLICT (queue) DO UPDATE SET origin = excluded.origin, checked_at = excluded.checked_at

-- name: report_queues
-- The most recently used IDs. $1 capture's name
SELECT substr(queue, length($1::text) + 13) FROM {schema}.foreign_queue
WHERE substr(queue, 1, length($1::text) + 12) = 'reports of ' || $1::text || ' '
  AND origin = (SELECT environment FROM {schema}.ledger)
ORDER BY checked_at DESC LIMIT 10

-- name: report_queues_rename
-- $1 the previous environment $2 the new one
UPDATE {schema}.foreign_queue SET origin = $2::text WHERE queue LIKE 'reports of %' AND origin = $1::text

-- name: foreign_queue_save
-- Parameters in column order.
INSERT INTO {schema}.foreign_queue (queue, source, origin, idempotent, watch_us, depth, checked_at)
VALUES ($1::text, $2::text, $3::text, $4::bigint, $5::bigint, $6::bigint, $7::bigint)
ON CONFLICT (queue) DO UPDATE
SET source = excluded.source, origin = excluded.origin, idempotent = excluded.idempotent, watch_us = excluded.watch_us,
    depth = excluded.depth, checked_at = excluded.checked_at

-- name: foreign_queue_lock
-- Serialize the importers of a queue until the transaction ends. $1 queue
SELECT queue FROM {schema}.foreign_queue WHERE queue = $1::text FOR UPDATE

-- name: foreign_queue_drained
-- $1 queue $2 the publishing time up to which messages have been watched without failing, plus the watch period
UPDATE {schema}.foreign_queue SET drained_at = $2::bigint WHERE queue = $1::text AND stopped IS NULL

-- name: foreign_queue_stop
-- $1 queue $2 reason, or null to resume
UPDATE {schema}.foreign_queue SET stopped = $2::text WHERE queue = $1::text

-- name: foreign_queues_replaying
-- The queues that have imported messages in flight in a replay.
SELECT DISTINCT f.queue FROM {schema}.redrive_item i CROSS JOIN {schema}.foreign_letter f
WHERE i.state = 'under_way' AND f.seq = i.seq

-- name: foreign_small_cache (sqlite)
-- Limit this connection's page cache to 4 MiB.
PRAGMA cache_size = -4096

-- name: foreign_insert
-- Parameters in column order.
INSERT INTO {schema}.foreign_letter (seq, queue, origin, foreign_id, ordinal, job_id, body_hash, reason, task,
                                     expires_at, parent, replays, key, task_key)
VALUES ($1::bigint, $2::text, $3::text, $4::text, $5::bigint, $6::text, $7::text, $8::text, $9::text, $10::bigint,
        $11::bigint, $12::bigint, $13::text, $14::text)

-- name: foreign_failure_insert
-- Store the consumer's failure as an attempt. Its fence is 0, because it had no lease and uses no retry budget.
-- $1 seq $2 time $3 category $4 exception class $5 location $6 message $7 stack
INSERT INTO {schema}.attempt (seq, fence, generation, number, started_at, ended_at, duration, outcome, category, excerpt,
                              location, message, stack)
VALUES ($1::bigint, 0, 0, 1, $2::bigint, $2::bigint, 0, 'permanent', $3::text, $4::text, $5::text, $6::text, $7::bigint)

-- name: foreign_any
SELECT max(seq) FROM {schema}.foreign_letter

-- name: foreign_with_key
-- The newest letters with a task, job or message ID. Earlier releases stored no key. $1 ID $2 limit
SELECT seq FROM (
  SELECT seq FROM {schema}.foreign_letter WHERE key = $1::text
  UNION SELECT seq FROM {schema}.foreign_letter WHERE job_id = $1::text
  UNION SELECT seq FROM {schema}.foreign_letter WHERE foreign_id = $1::text
) AS matches
ORDER BY seq DESC LIMIT $2::bigint

-- name: foreign_known
-- The newest letter with a foreign ID: its ordinal, parent and replays. $1 queue $2 foreign ID
SELECT ordinal, parent, replays FROM {schema}.foreign_letter WHERE foreign_id = $2::text AND queue = $1::text
ORDER BY ordinal DESC LIMIT 1

-- name: foreign_parent_by_id
-- The seq and replays of the letter that a redrive-id names, even if only its tombstone is left.
-- $1 delivery_id
SELECT f.seq, f.replays FROM {schema}.identity i CROSS JOIN {schema}.foreign_letter f
WHERE i.delivery_id = $1::bytea AND f.seq = i.seq

-- name: foreign_sender
-- The seq and tenant of the queue message that a redrive-id names. $1 delivery_id
SELECT d.seq, d.tenant FROM {schema}.identity i CROSS JOIN {schema}.delivery d
WHERE i.delivery_id = $1::bytea AND d.seq = i.seq AND substr(d.handler, 1, 6) = 'queue.'

-- name: foreign_parent_by_job
-- The newest replayed letter of a job. A purged letter counts as replayed. $1 queue $2 job ID
SELECT f.seq, f.replays FROM {schema}.foreign_letter f
WHERE f.job_id = $2::text AND f.queue = $1::text
  AND coalesce((SELECT s.fence FROM {schema}.delivery_state s WHERE s.seq = f.seq), 1) > 0
ORDER BY f.seq DESC LIMIT 1

-- name: foreign_parent_by_body
-- The newest replayed letter with this body that has no child yet. The bound on seq skips the letters of the current
-- import, which may all have the same body.
-- $1 queue $2 body hash
SELECT f.seq, f.replays FROM {schema}.foreign_letter f
WHERE f.body_hash = $2::text AND f.queue = $1::text AND f.seq <= (SELECT max(seq) FROM {schema}.redrive_item)
  AND (SELECT count(*) FROM {schema}.redrive_item i WHERE i.seq = f.seq AND i.state IN ('under_way', 'delivered')) > 0
  AND (SELECT count(*) FROM {schema}.foreign_letter c WHERE c.parent = f.seq) = 0
ORDER BY f.seq DESC LIMIT 1

-- name: foreign_find
-- The imported letters among these deliveries, as foreign_letters._Row. $1 seqs
SELECT f.seq, f.queue, f.origin, f.reason, f.expires_at, f.replays, f.foreign_id,
       (SELECT length(d.payload) FROM {schema}.delivery d WHERE d.seq = f.seq)
FROM {schema}.foreign_letter f WHERE f.seq = ANY ($1::text::bigint[])

-- name: foreign_payloads
-- $1 seqs
SELECT seq, payload FROM {schema}.delivery WHERE seq = ANY ($1::text::bigint[])

-- name: foreign_forget
-- $1 seqs of deleted tombstones $2 1 to keep BullMQ's failures, which stay in the broker and would be imported again
DELETE FROM {schema}.foreign_letter WHERE seq = ANY ($1::text::bigint[])
  AND ($2::bigint = 0 OR substr(foreign_id, 1, 65) <> coalesce(job_id, '') || ':')

-- name: foreign_watch_ends
-- The earliest end of the watch period of a message that a replay has published. A copy's queue is its destination.
-- A message that had no result by then is due again one period after the latest observation.
SELECT min((SELECT q.watch_us + (SELECT max(CASE WHEN q.observed_at >= a.ended_at + q.watch_us THEN q.observed_at
                                                 ELSE a.ended_at END) FROM {schema}.attempt a WHERE a.seq = i.seq)
            FROM {schema}.foreign_queue q
            WHERE q.stopped IS NULL
              AND q.queue = coalesce((SELECT f.queue FROM {schema}.foreign_letter f WHERE f.seq = i.seq), i.destination)))
FROM {schema}.redrive_item i
WHERE EXISTS (SELECT 1 FROM {schema}.foreign_queue) AND i.state = 'under_way'
  AND (SELECT s.disposition FROM {schema}.delivery_state s WHERE s.seq = i.seq) IN (2, 3)

-- name: foreign_watch_messages
-- A queue's published messages that have no result, as watches.WatchedMessage. $1 queue
SELECT i.seq, i.redrive, (SELECT d.tenant FROM {schema}.delivery d WHERE d.seq = i.seq),
       (SELECT d.delivery_id FROM {schema}.delivery d WHERE d.seq = i.seq),
       coalesce((SELECT max(a.ended_at) FROM {schema}.attempt a WHERE a.seq = i.seq), i.at)
FROM {schema}.redrive_item i CROSS JOIN {schema}.foreign_letter f CROSS JOIN {schema}.delivery_state s
WHERE i.state = 'under_way' AND f.seq = i.seq AND f.queue = $1::text AND s.seq = i.seq AND s.disposition IN (2, 3)
  AND (SELECT count(*) FROM {schema}.transition t WHERE t.seq = i.seq AND t.kind = 'task_succeeded') = 0
  AND (SELECT min(c.seq) FROM {schema}.foreign_letter c WHERE c.parent = i.seq) IS NULL

-- name: foreign_watch_clocks
-- $1 queue
SELECT watch_clocks FROM {schema}.foreign_queue WHERE queue = $1::text

-- name: foreign_watch_save
-- Unchanged stalls keep their stored value, which PostgreSQL then does not write again.
-- $1 queue $2 clocks $3 stalls $4 now
UPDATE {schema}.foreign_queue
SET watch_clocks = $2::text, stalls = CASE WHEN stalls = $3::text THEN stalls ELSE $3::text END, observed_at = $4::bigint
WHERE queue = $1::text

-- name: foreign_watch_stalls
SELECT stalls FROM {schema}.foreign_queue WHERE stalls IS NOT NULL

-- name: foreign_watch_replays
SELECT redrive FROM {schema}.redrive WHERE state = 'releasing'

-- name: foreign_open_page
-- The number and seq of a queue's next open dead letters. $1 queue $2 after this dead letter $3 limit
SELECT x.dead_letter, x.seq FROM {schema}.dead_letter x
WHERE x.state = 'open' AND x.destination = $1::text AND x.dead_letter > $2::bigint
ORDER BY x.dead_letter LIMIT $3::bigint

-- name: foreign_job_id_reused
-- A row if the newest letter with this letter's BullMQ job ID is another job. $1 seq
SELECT 1 FROM {schema}.foreign_letter f
WHERE f.seq = $1::bigint AND f.job_id <> (SELECT n.job_id FROM {schema}.foreign_letter n
                                         WHERE n.key = f.key AND n.queue = f.queue ORDER BY n.seq DESC LIMIT 1)

-- name: foreign_watched
-- Count a replay's imported messages that are published and have no result yet. Captured Celery tasks are left
-- out, because they report successes as promptly as failures. $1 redrive $2 released since
SELECT count(*) FROM {schema}.redrive_item i
WHERE EXISTS (SELECT 1 FROM {schema}.foreign_queue)
  AND i.redrive = $1::bigint AND i.state = 'under_way' AND i.at >= $2::bigint
  AND (SELECT s.disposition FROM {schema}.foreign_letter f CROSS JOIN {schema}.delivery_state s
       WHERE f.seq = i.seq AND s.seq = i.seq
         AND f.queue NOT IN (SELECT queue FROM {schema}.foreign_queue WHERE source = 'celery')) IN (2, 3)

-- name: foreign_tasks_succeeded
-- A replay's published tasks and jobs that have succeeded and not failed again: the dead letter and the release time.
-- $1 redrive $2 limit
SELECT i.dead_letter, i.at FROM {schema}.redrive_item i
WHERE EXISTS (SELECT 1 FROM {schema}.foreign_queue)
  AND i.redrive = $1::bigint AND i.state = 'under_way'
  AND (SELECT count(*) FROM {schema}.transition t WHERE t.seq = i.seq AND t.kind = 'task_succeeded') > 0
  AND (SELECT min(c.seq) FROM {schema}.foreign_letter c WHERE c.parent = i.seq) IS NULL
  AND (SELECT coalesce(g.redrive_item, i.redrive) FROM {schema}.delivery_state s  -- a new delivery has no generation
       LEFT JOIN {schema}.generation g ON g.seq = s.seq AND g.generation = s.generation
       WHERE s.seq = i.seq AND s.disposition IN (2, 3)) = i.redrive
ORDER BY i.dead_letter LIMIT $2::bigint

-- name: foreign_tasks_silent
-- The details of replayed Celery tasks that have reported no result. $1 seqs
SELECT f.seq, d.delivery_id, d.tenant, f.task, f.job_id, f.body_hash, f.expires_at
FROM {schema}.foreign_letter f CROSS JOIN {schema}.delivery d WHERE d.seq = f.seq AND f.seq = ANY ($1::text::bigint[])

-- name: foreign_open_letter
-- The open dead letter of the message with a foreign ID. $1 queue $2 foreign ID
SELECT x.dead_letter FROM {schema}.foreign_letter f CROSS JOIN {schema}.dead_letter x
WHERE f.foreign_id = $2::text AND f.queue = $1::text AND x.seq = f.seq AND x.state || '' = 'open'

-- name: foreign_settled
-- Published messages that have a result: the dead letter, release time and the reason of the new failure. The reason is
-- null if the dead-letter queue was read to its end after the watch period without finding the message.
-- An SQS FIFO message waits behind the failing messages of its group, so each of their failures restarts its watch.
-- The conditions on state and why (SQS's two reasons) let the index redrive_item_reasons skip earlier failures.
-- $1 redrive $2 limit
SELECT dead_letter, at, reason FROM (
  SELECT i.dead_letter, i.seq, i.at,
         (SELECT min(c.reason) FROM {schema}.foreign_letter c WHERE c.parent = i.seq) AS reason,
         (SELECT max(a.ended_at) FROM {schema}.attempt a WHERE a.seq = i.seq) AS published_at,
         (SELECT q.drained_at - q.watch_us FROM {schema}.foreign_letter f CROSS JOIN {schema}.foreign_queue q
          WHERE f.seq = i.seq AND q.queue = f.queue) AS watched_until
  FROM {schema}.redrive_item i
  WHERE EXISTS (SELECT 1 FROM {schema}.foreign_queue) AND i.redrive = $1::bigint AND i.state = 'under_way'
    AND (SELECT g.redrive_item FROM {schema}.delivery_state s CROSS JOIN {schema}.generation g
         WHERE s.seq = i.seq AND s.disposition IN (2, 3) AND g.seq = i.seq AND g.generation = s.generation) = i.redrive
) published
WHERE reason IS NOT NULL OR (published_at <= watched_until AND NOT EXISTS (
  SELECT 1 FROM {schema}.order_member m
  WHERE m.seq = published.seq
    AND (SELECT count(*) FROM {schema}.redrive_item f
         WHERE f.redrive = $1::bigint AND f.state IN ('failed', 'skipped') AND f.state = 'failed'
           AND f.why IN ('delivery_limit', 'unspecified') AND f.at > published.watched_until
           AND (SELECT count(*) FROM {schema}.order_member n WHERE n.seq = f.seq AND n.key_id = m.key_id) > 0) > 0))
ORDER BY dead_letter LIMIT $2::bigint

-- name: foreign_failed_groups
-- The FIFO groups with an open dead letter that a replay published and that failed again, then or in a later replay:
-- the key ID and name of each. $1 redrive
WITH RECURSIVE failure (seq) AS (
  SELECT c.seq FROM {schema}.redrive_item i CROSS JOIN {schema}.foreign_letter c
  WHERE i.redrive = $1::bigint AND i.state IN ('under_way', 'delivered', 'failed') AND c.parent = i.seq
  UNION SELECT c.seq FROM failure CROSS JOIN {schema}.foreign_letter c WHERE c.parent = failure.seq
)
SELECT DISTINCT m.key_id, m.name FROM failure CROSS JOIN {schema}.order_member m CROSS JOIN {schema}.dead_letter x
WHERE m.seq = failure.seq AND x.seq = failure.seq AND x.state || '' = 'open'
