-- Events that have no delivery, and that therefore no scan of the backlog finds.

-- name: unsent_possible
-- Whether there is any schedule, whether any event since a time named a destination in vain, whether any of a type
-- that jobs use had no recipient, whether any replay is halted, or running, and whether workers have recorded any queue
-- stop, sweep problem, overdue erasure or streak of expired jobs. $1 that time
SELECT (SELECT min(handler) FROM {schema}.tenant_schedule) IS NOT NULL OR EXISTS (SELECT 1 FROM {schema}.job_schedule),
       coalesce((SELECT max(accepted_at) FROM {schema}.event WHERE fan_out = 0 AND destination IS NOT NULL), 0) >= $1::bigint,
       EXISTS (SELECT 1 FROM {schema}.event_type_use u
               WHERE u.is_job = 1 AND (SELECT max(e.accepted_at) FROM {schema}.event e
                                       WHERE e.event_type = u.event_type AND e.fan_out = 0 AND e.destination IS NULL) >= $1::bigint),
       (SELECT max(said_at) FROM {schema}.redrive WHERE state = 'halted') IS NOT NULL,
       EXISTS (SELECT 1 FROM {schema}.redrive WHERE state = 'releasing'),
       EXISTS (SELECT 1 FROM {schema}.queue_stop),
       EXISTS (SELECT 1 FROM {schema}.sweep_problem),
       EXISTS (SELECT 1 FROM {schema}.overdue_erasure),
       EXISTS (SELECT 1 FROM {schema}.handler_expiry WHERE last_at > first_at)

-- name: unsent_events
-- The newest events that named a destination and still have no delivery, as unsent.UnsentEvents.
-- $1 accepted since $2 tenant, or null for all $3 events to read
SELECT x.destination_id, x.tenant, x.name,
       (SELECT count(*) FROM {schema}.managed_endpoint m WHERE m.destination_id = x.destination_id),
       u.event_type, u.size, u.since_at
FROM (
  SELECT destination, event_type, count(*) AS size, min(accepted_at) AS since_at
  FROM (SELECT e.destination, e.event_type, e.accepted_at FROM {schema}.event e
        WHERE e.fan_out = 0 AND e.destination IS NOT NULL AND e.accepted_at >= $1::bigint AND e.purged_at + 0 IS NULL
          AND e.tenant || '' = coalesce($2::text, e.tenant)
          AND (SELECT count(*) FROM {schema}.delivery d WHERE d.event_seq = e.event_seq) = 0
        ORDER BY e.accepted_at DESC LIMIT $3::bigint) AS newest
  GROUP BY destination, event_type
) AS u CROSS JOIN {schema}.destination x
WHERE x.destination_id = u.destination

-- name: unsent_job_types
-- The types that jobs use, and of which an event named no destination and got no delivery. $1 accepted since
SELECT DISTINCT u.event_type FROM {schema}.event_type_use u
WHERE u.is_job = 1 AND (SELECT max(e.accepted_at) FROM {schema}.event e
                        WHERE e.event_type = u.event_type AND e.fan_out = 0 AND e.destination IS NULL) >= $1::bigint

-- name: unsent_jobs
-- The number of the newest such events of one type, and the times of the first and the last.
-- $1 event type $2 accepted since $3 tenant, or null for all $4 events to read
SELECT count(*), min(accepted_at), max(accepted_at)
FROM (SELECT e.accepted_at FROM {schema}.event e
      WHERE e.event_type = $1::text AND e.fan_out = 0 AND e.destination IS NULL AND e.accepted_at >= $2::bigint
        AND e.purged_at + 0 IS NULL AND e.tenant || '' = coalesce($3::text, e.tenant)
      ORDER BY e.accepted_at DESC LIMIT $4::bigint) AS newest
