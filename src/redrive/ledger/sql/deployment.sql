-- What each version of each application declares.

-- name: deployment_list
-- As deployments.Deployment, the most recently seen first. $1 heartbeat cutoff for a running worker
SELECT application, handlers, schedules, retention, template, names, digest, number, since_at, seen_at, expires_at,
       digest IN (SELECT w.deployment FROM {schema}.worker w WHERE w.stopped_at IS NULL AND w.seen_at >= $1::bigint)
FROM {schema}.worker_deployment ORDER BY seen_at DESC, number DESC

-- name: deployment_save
-- $1 digest $2 application $3 handlers $4 schedules $5 retention $6 template $7 names $8 now $9 expires_at
INSERT INTO {schema}.worker_deployment AS d
  (digest, application, handlers, schedules, retention, template, names, number, since_at, seen_at, expires_at)
VALUES ($1::text, $2::text, $3::text, $4::text, $5::text, $6::text, $7::text,
        (SELECT coalesce(max(number), 0) + 1 FROM {schema}.worker_deployment), $8::bigint, $8::bigint, $9::bigint)
ON CONFLICT (digest) DO UPDATE
SET since_at = CASE WHEN d.expires_at > excluded.seen_at THEN d.since_at ELSE excluded.since_at END,
    seen_at = excluded.seen_at, expires_at = greatest(d.expires_at, excluded.expires_at)

-- name: deployment_set_worker
-- $1 worker $2 digest
UPDATE {schema}.worker SET deployment = $2::text WHERE worker = $1::integer AND deployment IS NULL

-- name: deployment_template
-- The endpoint template of the newest live worker that has one. $1 heartbeat cutoff
SELECT d.template FROM {schema}.worker w JOIN {schema}.worker_deployment d ON d.digest = w.deployment
WHERE w.stopped_at IS NULL AND w.seen_at >= $1::bigint AND d.template IS NOT NULL ORDER BY w.worker DESC LIMIT 1

-- name: deployment_delete
-- $1 digest
DELETE FROM {schema}.worker_deployment WHERE digest = $1::text

-- name: deployments_clear
DELETE FROM {schema}.worker_deployment

-- name: deployments_set_back (sqlite)
-- After a clock repair, clamp the times to now. ?1 now
UPDATE worker_deployment SET since_at = min(since_at, ?1), seen_at = ?1, expires_at = expires_at - seen_at + ?1
WHERE seen_at > ?1
