-- The dead letters and results that belong to one Celery task or BullMQ job.

-- name: task_ids
-- The task or job ID of each of these deliveries that has one. $1 seqs
SELECT job_id FROM {schema}.foreign_letter WHERE seq = ANY ($1::text::bigint[]) AND job_id IS NOT NULL

-- name: task_candidates
-- The letters with these task or job IDs, as foreign_tasks.TaskCandidate. $1 JSON array of IDs
SELECT f.seq, f.job_id, f.task, f.body_hash, f.task_key, f.queue, f.origin,
       (SELECT d.tenant FROM {schema}.delivery d WHERE d.seq = f.seq),
       (SELECT d.delivery_id FROM {schema}.delivery d WHERE d.seq = f.seq),
       (SELECT length(d.payload) FROM {schema}.delivery d WHERE d.seq = f.seq AND f.task_key IS NULL)
FROM {schema}.foreign_letter f WHERE f.job_id = ANY (ARRAY(SELECT json_array_elements_text($1::text::json)))

-- name: task_letters
-- As foreign_tasks.TaskLetter, oldest first. $1 seqs $2 the actor of automatic actions
SELECT f.seq, f.foreign_id, f.body_hash, f.parent, f.replays, f.task_key IS NOT NULL,
       (SELECT s.disposition FROM {schema}.delivery_state s WHERE s.seq = f.seq),
       (SELECT max(x.dead_letter) FROM {schema}.dead_letter x WHERE x.seq = f.seq AND x.state || '' = 'open'),
       coalesce((SELECT x.died_at FROM {schema}.dead_letter x WHERE x.seq = f.seq AND x.generation = 0),
                (SELECT d.first_queued_at FROM {schema}.delivery d WHERE d.seq = f.seq), 0),
       (SELECT coalesce(max(a.started_at), 0) FROM {schema}.attempt a WHERE a.seq = f.seq AND a.outcome = 'delivered'),
       (SELECT coalesce(max(t.at), 0) FROM {schema}.transition t WHERE t.seq = f.seq AND t.kind = 'task_succeeded'),
       (SELECT coalesce(max(t.at), 0) FROM {schema}.transition t
        WHERE t.seq = f.seq AND t.kind IN ('discarded', 'corrected', 'confirmed') AND t.actor <> $2::text),
       (SELECT count(*) FROM {schema}.redrive_item i WHERE i.seq = f.seq AND i.state || '' = 'under_way') > 0
       AND (SELECT count(*) FROM {schema}.foreign_letter c WHERE c.parent = f.seq) = 0
FROM {schema}.foreign_letter f WHERE f.seq = ANY ($1::text::bigint[]) ORDER BY f.seq

-- name: task_further_failures
-- The seq and report digest of each further failure. $1 seqs
SELECT seq, category FROM {schema}.transition WHERE seq = ANY ($1::text::bigint[]) AND kind = 'task_failed'

-- name: task_chord_members
-- The deliveries that were imported as members of a Celery chord. $1 seqs
SELECT seq FROM {schema}.transition WHERE seq = ANY ($1::text::bigint[]) AND {transition_code} = 'chord_member'

-- name: task_results
-- $1 JSON array of task keys
SELECT task_key, failed_at, owed_since, succeeded_at, started_at, returns_by FROM {schema}.foreign_task
WHERE task_key = ANY (ARRAY(SELECT json_array_elements_text($1::text::json)))

-- name: task_results_save
-- Parameters in column order.
INSERT INTO {schema}.foreign_task (task_key, failed_at, owed_since, succeeded_at, started_at, returns_by, updated_at)
VALUES ($1::text, $2::bigint, $3::bigint, $4::bigint, $5::bigint, $6::bigint, $7::bigint)
ON CONFLICT (task_key) DO UPDATE
SET failed_at = excluded.failed_at, owed_since = excluded.owed_since, succeeded_at = excluded.succeeded_at,
    started_at = excluded.started_at, returns_by = excluded.returns_by, updated_at = excluded.updated_at

-- name: task_awaiting_redelivery
-- $1 seqs $2 now
SELECT f.seq FROM {schema}.foreign_letter f WHERE f.seq = ANY ($1::text::bigint[])
  AND (SELECT t.returns_by FROM {schema}.foreign_task t WHERE t.task_key = f.task_key) > $2::bigint

-- name: task_results_oldest
SELECT min(updated_at) FROM {schema}.foreign_task

-- name: purge_task_results
-- $1 cutoff $2 limit
DELETE FROM {schema}.foreign_task WHERE updated_at + 0 <= $1::bigint AND task_key IN (
  SELECT task_key FROM {schema}.foreign_task WHERE updated_at <= $1::bigint ORDER BY updated_at LIMIT $2::bigint)

-- name: task_note
-- Add an entry to the history of a delivery, if it still exists. $1 seq $2 now $3 kind $4 category $5 reason
INSERT INTO {schema}.transition (seq, at, kind, generation, fence, category, reason)
SELECT s.seq, $2::bigint, $3::text, s.generation, s.fence, $4::text, $5::text
FROM {schema}.delivery_state s WHERE s.seq = $1::bigint

-- name: task_parent_in_flight
-- The seq and replays of a tenant's replayed letter that has a task ID and no result yet. $1 queue $2 task ID $3 tenant
SELECT f.seq, f.replays FROM {schema}.foreign_letter f
WHERE f.job_id = $2::text AND f.queue = $1::text
  AND (SELECT count(*) FROM {schema}.redrive_item i WHERE i.seq = f.seq AND i.state || '' = 'under_way') > 0
  AND (SELECT s.fence FROM {schema}.delivery_state s WHERE s.seq = f.seq) > 0
  AND (SELECT d.tenant FROM {schema}.delivery d WHERE d.seq = f.seq) = $3::text
ORDER BY f.seq DESC LIMIT 1
