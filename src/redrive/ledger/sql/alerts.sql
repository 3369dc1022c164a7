-- Alerts: the state of each group of incidents, and the jobs that send their notices.

-- name: alert_groups
-- Each group, with the time at which its notice's job is due or loses its lease, unless that job has finished.
SELECT g.name, g.state,
       (SELECT coalesce(s.leased_until, s.available_at) FROM {schema}.delivery_state s
        WHERE s.seq = g.notice_seq AND s.disposition + 0 <= 1 AND s.hold + 0 = 0)
FROM {schema}.alert_group g

-- name: alert_group_save
-- Store a group's state, unless another worker has changed it. $1 name $2 state $3 previous state
INSERT INTO {schema}.alert_group AS g (name, state) VALUES ($1::text, $2::text)
ON CONFLICT (name) DO UPDATE SET state = excluded.state WHERE g.state = $3::text

-- name: alert_notice_save
-- $1 name $2 notice $3 seq
UPDATE {schema}.alert_group SET notice = $2::text, notice_seq = $3::bigint WHERE name = $1::text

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

-- name: alert_endpoints
-- The customers' endpoints among some destinations. $1 JSON object whose keys are the destination IDs
SELECT destination_id FROM {schema}.managed_endpoint WHERE destination_id IN (SELECT key FROM json_each($1::text::json))
