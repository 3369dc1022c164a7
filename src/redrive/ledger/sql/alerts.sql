-- Alerts: their state, the work that keeps them open, and the jobs that send their notices.

-- name: alert_groups
-- Each row, with the time at which its notice's job is due or loses its lease, unless that job has finished,
-- and the time at which the job was enqueued, unless it has succeeded.
SELECT g.name, g.notice, g.tracker,
       (SELECT coalesce(s.leased_until, s.available_at) FROM {schema}.delivery_state s
        WHERE s.seq = g.notice_seq AND s.disposition + 0 <= 1 AND s.hold + 0 = 0),
       (SELECT d.first_due_at FROM {schema}.delivery d JOIN {schema}.delivery_state s ON s.seq = d.seq
        WHERE d.seq = g.notice_seq AND s.disposition + 0 NOT IN (2, 3))
FROM {schema}.alert_group g

-- name: alert_times
-- The times of three maintenance jobs, and of the newest dead letter. $1 $2 $3 jobs
SELECT (SELECT ran_at FROM {schema}.maintenance WHERE job = $1::text),
       (SELECT ran_at FROM {schema}.maintenance WHERE job = $2::text),
       (SELECT ran_at FROM {schema}.maintenance WHERE job = $3::text),
       (SELECT died_at FROM {schema}.dead_letter ORDER BY dead_letter DESC LIMIT 1)

-- name: alert_tracker_save
-- Store the tracker, unless another worker has changed it. $1 name $2 tracker $3 previous tracker
INSERT INTO {schema}.alert_group AS g (name, tracker) VALUES ($1::text, $2::text)
ON CONFLICT (name) DO UPDATE SET tracker = excluded.tracker WHERE g.tracker = $3::text

-- name: alert_notice_save
-- $1 name $2 notice $3 seq
INSERT INTO {schema}.alert_group (name, notice, notice_seq) VALUES ($1::text, $2::text, $3::bigint)
ON CONFLICT (name) DO UPDATE SET notice = excluded.notice, notice_seq = excluded.notice_seq

-- name: alert_group_delete
DELETE FROM {schema}.alert_group WHERE name = $1::text

-- name: alert_notices
SELECT notice_seq, notice FROM {schema}.alert_group WHERE notice_seq IS NOT NULL

-- name: alert_jobs_due
-- $1 route $2 now $3 limit
SELECT seq FROM {schema}.delivery_state
WHERE disposition = 0 AND hold = 0 AND route = $1::bigint AND priority IN (0, 1, 2, 3)
  AND available_at + 0 <= $2::bigint AND deadline_at + 0 > $2::bigint
ORDER BY route, priority, available_at, seq LIMIT $3::integer

-- name: alert_job_lease
-- Lease a job if it is still due, and count the attempt. $1 seq $2 now $3 worker $4 leased_until
UPDATE {schema}.delivery_state
SET disposition = 1, attempt = attempt + 1, fence = fence + 1, leased_by = $3::integer, leased_until = $4::bigint,
    started_at = $2::bigint, stage = 0
WHERE seq = $1::bigint AND disposition + 0 = 0 AND hold + 0 = 0 AND available_at <= $2::bigint AND deadline_at > $2::bigint
RETURNING (SELECT d.delivery_id FROM {schema}.delivery d WHERE d.seq = $1::bigint)

-- name: alert_destinations
-- Those of some destinations that belong to a tenant, and whether they are endpoints. $1 JSON object with IDs as keys
SELECT destination_id, destination_id IN (SELECT destination_id FROM {schema}.managed_endpoint)
FROM {schema}.destination WHERE tenant <> '' AND destination_id IN (SELECT key FROM json_each($1::text::json))

-- name: alert_examples
-- $1 seqs
SELECT d.delivery_id, d.handler, d.destination, d.tenant,
       EXISTS (SELECT 1 FROM {schema}.managed_endpoint e WHERE e.destination_id = d.destination),
       s.disposition <= 1, s.last_category,
       (SELECT l.died_at FROM {schema}.dead_letter l
        WHERE l.seq = s.seq AND l.state || '' = 'open' AND l.acknowledged_at IS NULL LIMIT 1),
       a.status, CASE WHEN a.status IS NULL THEN a.excerpt END, a.location
FROM {schema}.delivery_state s JOIN {schema}.delivery d ON d.seq = s.seq
LEFT JOIN {schema}.attempt a ON a.seq = s.seq AND a.fence = (SELECT max(n.fence) FROM {schema}.attempt n WHERE n.seq = s.seq)
WHERE s.seq = ANY (ARRAY(SELECT j.value FROM unnest($1::text::bigint[]) AS j (value)))

-- name: alert_failed_work
-- The unacknowledged dead letters, and the unfinished deliveries that have failed or been dead. Flag 128 marks a snooze.
-- $1 earliest failure $2 the reason that an endpoint records when its customer disables it $3 ignored handler
WITH unfinished AS MATERIALIZED (
  SELECT seq, generation FROM {schema}.delivery_state
  WHERE disposition <= 1 AND (last_category IS NOT NULL OR generation > 0)
), failed (handler, destination, tenant, generation, due_at, failed_at) AS MATERIALIZED (
  SELECT d.handler, d.destination, d.tenant, s.generation, d.first_due_at,
         CASE WHEN s.generation > 0 THEN (SELECT max(l.died_at + 0) FROM {schema}.dead_letter l WHERE l.seq = s.seq)
              ELSE (SELECT max(a.ended_at + 0) FROM {schema}.attempt a WHERE a.seq = s.seq AND a.flags & 128 = 0) END
  FROM unfinished s CROSS JOIN {schema}.delivery d WHERE d.seq = s.seq
  UNION ALL
  SELECT handler, destination, tenant, generation, CASE WHEN generation = 0 THEN coalesce(first_at, 0) ELSE 0 END, died_at
  FROM {schema}.dead_letter WHERE state = 'open' AND acknowledged_at IS NULL AND died_at >= $1::bigint
)
SELECT handler, destination, tenant, destination IN (SELECT destination_id FROM {schema}.managed_endpoint),
       generation > 0, min(due_at), max(failed_at)
FROM failed
WHERE failed_at >= $1::bigint AND handler <> $3::text
  AND destination NOT IN (SELECT destination_id FROM {schema}.destination WHERE enabled = 0 AND {destination_code} = $2::text)
GROUP BY handler, destination, tenant, generation > 0
