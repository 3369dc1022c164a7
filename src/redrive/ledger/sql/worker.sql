-- Worker registration, heartbeats, maintenance election, and the envelope versions in use.

-- name: worker_insert
-- The name exists if an earlier try has committed without a response.
INSERT INTO {schema}.worker (name, host, pid, version, routes, started_at, seen_at, slots, app_version)
VALUES ($1::text, $2::text, $3::integer, $4::text, $5::text, $6::bigint, $6::bigint, $7::integer, $8::text)
ON CONFLICT (name) DO UPDATE SET seen_at = excluded.seen_at
RETURNING worker

-- name: worker_webhook_slots
UPDATE {schema}.worker SET webhook_slots = $2::integer WHERE worker = $1::integer

-- name: worker_set_handlers
UPDATE {schema}.worker SET handlers = $2::text WHERE worker = $1::integer

-- name: worker_handlers
-- The distinct declarations of live workers, newest first. $1 heartbeat cutoff
SELECT handlers FROM {schema}.worker WHERE stopped_at IS NULL AND seen_at >= $1::bigint AND handlers IS NOT NULL
GROUP BY handlers ORDER BY max(worker) DESC

-- name: worker_name
SELECT name FROM {schema}.worker WHERE worker = $1::integer

-- name: worker_seen
-- Record a heartbeat. $1 worker $2 now $3 skip if the last heartbeat is later than this
UPDATE {schema}.worker SET seen_at = $2::bigint WHERE worker = $1::integer AND seen_at <= $3::bigint

-- name: worker_there
-- The latest heartbeat or start of any worker, up to a cutoff. $1 cutoff
SELECT max(CASE WHEN w.seen_at <= $1::bigint THEN w.seen_at WHEN w.started_at <= $1::bigint THEN w.started_at END)
FROM {schema}.worker w

-- name: maintenance_ran
-- When a maintenance job last ran. $1 job
SELECT ran_at FROM {schema}.maintenance WHERE job = $1::text

-- name: maintenance_elect
-- Claim the next run of a maintenance job, unless another worker ran it recently. $1 job $2 now $3 last-run cutoff
INSERT INTO {schema}.maintenance AS m (job, ran_at) VALUES ($1::text, $2::bigint)
ON CONFLICT (job) DO UPDATE SET ran_at = excluded.ran_at WHERE m.ran_at <= $3::bigint

-- name: maintenance_set
-- $1 job $2 time
INSERT INTO {schema}.maintenance (job, ran_at) VALUES ($1::text, $2::bigint)
ON CONFLICT (job) DO UPDATE SET ran_at = excluded.ran_at

-- name: maintenance_forget
-- $1 job
DELETE FROM {schema}.maintenance WHERE job = $1::text

-- name: workers_set_back (sqlite)
-- After a clock repair, clamp heartbeat times to now. ?1 now
UPDATE worker SET seen_at = ?1 WHERE seen_at > ?1

-- name: worker_stopped
UPDATE {schema}.worker SET stopped_at = $2::bigint, seen_at = $2::bigint, handlers = NULL WHERE worker = $1::integer

-- name: worker_killed
-- Mark a worker that could not report its own shutdown as stopped. $1 name $2 now
UPDATE {schema}.worker SET stopped_at = $2::bigint WHERE name = $1::text AND stopped_at IS NULL

-- name: workers_versioned
-- Whether any worker has reported an application version.
SELECT EXISTS (SELECT 1 FROM {schema}.worker WHERE app_version IS NOT NULL)

-- name: workers_seen
-- Workers that have not stopped, newest first, as workers.StoredWorker. $1 earliest heartbeat
SELECT worker, name, host, pid, version, routes, started_at, seen_at, app_version, slots, webhook_slots, pools
FROM {schema}.worker WHERE stopped_at IS NULL AND seen_at >= $1::bigint
ORDER BY worker DESC

-- name: worker_leases
-- Each worker's number of leases.
SELECT leased_by, count(*) FROM {schema}.delivery_state s /* INDEXED BY delivery_state_leased */
WHERE {is_leased}
GROUP BY leased_by

-- name: envelopes
-- Unfinished deliveries by handler, envelope version and policy version: waiting, held and leased counts and the oldest
-- enqueue time, then the numbers of held rows, leased rows and held flows scanned. Loose index scans find every waiting
-- route and held flow. The cap applies to each route, to held rows and to leased rows.
-- $1 cap $2 limit on routes and on flows
WITH RECURSIVE
{waiting_routes},
{held_flows},
flows (flow) AS MATERIALIZED (SELECT flow FROM flow WHERE flow IS NOT NULL LIMIT $2::bigint),
held (seq) AS MATERIALIZED (
  SELECT (SELECT s.seq FROM {schema}.delivery_state s /* INDEXED BY delivery_state_held */
          WHERE s.hold <> 0 AND s.flow = f.flow ORDER BY s.flow LIMIT 1)
  FROM flows f
  UNION
  SELECT w.seq FROM (SELECT seq FROM {schema}.delivery_state /* INDEXED BY delivery_state_held */
                     WHERE hold <> 0 ORDER BY flow LIMIT $1::bigint) w
),
leased (seq) AS MATERIALIZED (
  SELECT seq FROM {schema}.delivery_state s /* INDEXED BY delivery_state_leased */
  WHERE {is_leased}
  LIMIT $1::bigint
),
live (seq, kind) AS (
  SELECT w.seq, 0
  FROM (SELECT route FROM route WHERE route IS NOT NULL LIMIT $2::bigint) r
  CROSS JOIN LATERAL (
    SELECT w.seq FROM {schema}.delivery_state w /* NOT INDEXED */
    WHERE w.seq = ANY (ARRAY(SELECT s.seq FROM {schema}.delivery_state s /* INDEXED BY delivery_state_ready */
                             WHERE s.disposition = 0 AND s.hold = 0 AND s.route = r.route
                             ORDER BY s.route, s.priority, s.available_at LIMIT $1::bigint)) OFFSET 0) w
  UNION ALL
  SELECT seq, 1 FROM held
  UNION ALL
  SELECT seq, 2 FROM leased
)
SELECT d.handler, d.envelope_version,
       CASE s.generation WHEN 0 THEN d.policy_version
            ELSE (SELECT g.policy_version FROM {schema}.generation g
                  WHERE g.seq = l.seq AND g.generation = s.generation) END AS policy,
       count(*) FILTER (WHERE l.kind = 0), count(*) FILTER (WHERE l.kind = 1 AND s.disposition = 0),
       count(*) FILTER (WHERE l.kind = 2), min(d.first_queued_at),
       (SELECT count(*) FROM held), (SELECT count(*) FROM leased), (SELECT count(*) FROM flows)
FROM live l
CROSS JOIN LATERAL (SELECT s.generation, s.disposition FROM {schema}.delivery_state s /* NOT INDEXED */
                    WHERE s.seq = l.seq OFFSET 0) s
CROSS JOIN LATERAL (SELECT d.handler, d.envelope_version, d.policy_version, d.first_queued_at
                    FROM {schema}.delivery d WHERE d.seq = l.seq OFFSET 0) d
WHERE s.disposition <= 1
GROUP BY d.handler, d.envelope_version, policy
ORDER BY d.handler COLLATE "C", d.envelope_version, policy
