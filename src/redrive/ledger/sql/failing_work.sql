-- Failure streaks by destination, tenant and handler, and the postponement of their jobs. See domain/blame.py.

-- name: failing_work_destinations
WITH RECURSIVE found (destination) AS (
  SELECT min(destination) FROM {schema}.failing_work
  UNION ALL
  SELECT (SELECT min(w.destination) FROM {schema}.failing_work w WHERE w.destination > f.destination)
  FROM found f WHERE f.destination IS NOT NULL
)
SELECT destination FROM found WHERE destination IS NOT NULL

-- name: failing_work_lock
-- Lock a destination's streaks by its breaker window. $1 destination $2 now
INSERT INTO {schema}.breaker_window AS w (destination, from_at, succeeded, failed) VALUES ($1::text, $2::bigint, 0, 0)
ON CONFLICT (destination) DO UPDATE SET healthy_at = w.healthy_at
RETURNING coalesce(healthy_at, 0)

-- name: failing_work_healthy
-- $1 destination $2 now
UPDATE {schema}.breaker_window SET healthy_at = $2::bigint WHERE destination = $1::text

-- name: failing_work_load
-- The streaks of some tenants, those with postponed jobs, and the newest. $1 destination $2 JSON array of tenants
SELECT * FROM {schema}.failing_work
WHERE destination = $1::text AND tenant = ANY (ARRAY(SELECT json_array_elements_text($2::text::json)))
UNION SELECT * FROM {schema}.failing_work /* INDEXED BY failing_work_postponed */
      WHERE destination = $1::text AND queues IS NOT NULL
UNION SELECT * FROM (SELECT * FROM {schema}.failing_work WHERE destination = $1::text ORDER BY first_at DESC LIMIT 100) AS newest

-- name: failing_work_slowed
-- $1 tenant, or null for all $2 limit
SELECT destination, tenant, handler, slowed_at FROM {schema}.failing_work
WHERE queues IS NOT NULL AND slowed_at IS NOT NULL AND tenant = coalesce($1::text, tenant) LIMIT $2::bigint

-- name: failing_work_save
INSERT INTO {schema}.failing_work (destination, tenant, handler, first_at, last_at, failures, busy_us, slowed_at, last_due_at, queues)
VALUES ($1::text, $2::text, $3::text, $4::bigint, $5::bigint, $6::bigint, $7::bigint, $8::bigint, $9::bigint, $10::text)
ON CONFLICT (destination, tenant, handler) DO UPDATE
SET first_at = excluded.first_at, last_at = excluded.last_at, failures = excluded.failures, busy_us = excluded.busy_us,
    slowed_at = excluded.slowed_at, last_due_at = excluded.last_due_at, queues = excluded.queues

-- name: failing_work_delete
-- $1 destination $2 tenant $3 handler
DELETE FROM {schema}.failing_work WHERE destination = $1::text AND tenant = $2::text AND handler = $3::text

-- name: failing_work_unattended
-- The destinations with old streaks, or with jobs that remain to be resumed. $1 last failure before
SELECT DISTINCT destination FROM {schema}.failing_work
WHERE last_at < $1::bigint OR (queues IS NOT NULL AND slowed_at IS NULL) LIMIT 500

-- name: failing_work_forget
-- $1 destination $2 last failure before
DELETE FROM {schema}.failing_work WHERE destination = $1::text AND last_at < $2::bigint AND queues IS NULL

-- name: failing_work_erase
-- $1 tenant
DELETE FROM {schema}.failing_work WHERE tenant = $1::text

-- name: failing_work_clear
DELETE FROM {schema}.failing_work

-- name: failing_work_tenant_handlers
-- The handlers with a backlog among a tenant's newest deliveries, and a seq of each.
-- $1 destination $2 tenant $3 deliveries to examine $4 smallest backlog
SELECT d.handler, max(d.seq)
FROM (SELECT seq, handler, destination FROM {schema}.delivery WHERE tenant BETWEEN $2::text AND $2::text
      ORDER BY tenant DESC, seq DESC LIMIT $3::bigint) AS d
WHERE d.destination = $1::text AND (SELECT s.disposition FROM {schema}.delivery_state s WHERE s.seq = d.seq) = 0
GROUP BY d.handler HAVING count(*) >= $4::bigint

-- name: slowing_queue
-- $1 seq
SELECT route, share, flow FROM {schema}.delivery_state WHERE seq = $1::bigint

-- name: slowing_lock_due
-- Lock a queue's due first attempts and upcoming retries, as slowing._Job, least attempted and newest first. Postponed
-- ones are included only if they are overdue. Deferrals count as failures, or a snoozing job would take every turn.
-- $1 route $2 share $3 flow $4 reason code $5 limit $6 now $7 margin
SELECT seq, available_at, deadline_at, deferrals + (SELECT count(*) FROM {schema}.attempt a WHERE a.seq = q.seq)
FROM {schema}.delivery_state q
WHERE seq = ANY (ARRAY(
  SELECT s.seq FROM (
    SELECT seq, fence, available_at, deadline_at FROM {schema}.delivery_state
    WHERE disposition = 0 AND hold = 0 AND stage = 0 AND route = $1::bigint AND lane IN (0, 1) AND share = $2::bigint
      AND flow = $3::bigint
    UNION ALL
    SELECT seq, fence, available_at, deadline_at FROM {schema}.delivery_state
    WHERE disposition = 0 AND (stage <> 0 OR hold <> 0) AND route = $1::bigint AND share = $2::bigint AND flow = $3::bigint
      AND hold + 0 = 0 AND lane + 0 < 2) AS s
  WHERE s.available_at + 0 <= $6::bigint + CASE WHEN s.fence > 0 THEN $7::bigint ELSE 0 END
    AND s.deadline_at + 0 > $6::bigint + 2 * $7::bigint
    AND (s.available_at + 0 < $6::bigint - $7::bigint
         OR (SELECT count(*) FROM {schema}.transition t
             WHERE t.seq = s.seq AND t.amount = s.available_at AND {transition_code} = $4::text) = 0)
  LIMIT $5::bigint))
  AND disposition + 0 = 0 AND hold + 0 = 0
ORDER BY fence, seq DESC
FOR UPDATE SKIP LOCKED

-- name: slowing_lock_next
-- Lock a queue's next postponed jobs, as slowing._Job. The inner LIMIT only makes the database sort before it reads
-- any history. $1 route $2 share $3 flow $4 reason code $5 limit $6 due after $7 least number of failures
SELECT seq, available_at, deadline_at, deferrals + (SELECT count(*) FROM {schema}.attempt a WHERE a.seq = q.seq)
FROM {schema}.delivery_state q
WHERE seq = ANY (ARRAY(
  SELECT s.seq FROM (
    SELECT seq, deferrals, available_at FROM {schema}.delivery_state
    WHERE disposition = 0 AND (stage <> 0 OR hold <> 0) AND route = $1::bigint AND share = $2::bigint AND flow = $3::bigint
      AND hold + 0 = 0 AND available_at + 0 > $6::bigint AND fence + 0 >= $7::bigint
    ORDER BY available_at + 0 LIMIT 2147483647) AS s
  WHERE s.deferrals + (SELECT count(*) FROM {schema}.attempt a WHERE a.seq = s.seq) >= $7::bigint
    AND (SELECT count(*) FROM {schema}.transition t
         WHERE t.seq = s.seq AND t.amount = s.available_at AND {transition_code} = $4::text) > 0
  LIMIT $5::bigint))
  AND disposition + 0 = 0 AND hold + 0 = 0
FOR UPDATE SKIP LOCKED

-- name: slowing_postponed
-- A queue's postponed deliveries, and the time that their retry policy chose.
-- $1 route $2 share $3 flow $4 reason code $5 limit $6 now
SELECT s.seq, coalesce((SELECT a.next_at FROM {schema}.attempt a WHERE a.seq = s.seq AND a.fence = s.fence), 0)
FROM {schema}.delivery_state s
WHERE s.disposition = 0 AND (s.stage <> 0 OR s.hold <> 0) AND s.route = $1::bigint AND s.share = $2::bigint
  AND s.flow = $3::bigint AND s.available_at + 0 > $6::bigint
  AND (SELECT count(*) FROM {schema}.transition t
       WHERE t.seq = s.seq AND t.amount = s.available_at AND {transition_code} = $4::text) > 0
LIMIT $5::bigint

-- name: failing_work_since
-- $1 destination $2 last failure from $3 limit
SELECT tenant, handler FROM {schema}.failing_work WHERE destination = $1::text AND last_at >= $2::bigint LIMIT $3::bigint

-- name: outage_lock_retries
-- Lock the jobs in backoff whose last attempt found their service unavailable. See lifecycle/outage_retries.py.
-- $1 route $2 shares $3 destination $4 reason code $5 limit $6 now $7 1 if the service reports outcomes, which have no status
SELECT s.seq FROM {schema}.delivery_state s
WHERE s.disposition = 0 AND (s.stage <> 0 OR s.hold <> 0) AND s.route = $1::bigint
  AND s.share = ANY (ARRAY(SELECT j.value FROM unnest($2::text::bigint[]) AS j (value)))
  AND s.hold + 0 = 0 AND s.available_at + 0 > $6::bigint
  AND (SELECT d.destination FROM {schema}.delivery d WHERE d.seq = s.seq) = $3::text
  AND (SELECT a.next_at = s.available_at AND a.retry_after IS NULL AND (a.status = 503 OR a.category IN
              ('dns', 'connect', 'tls', 'proxy', 'timeout_unsent', 'connection_lost', 'http_gateway')
              OR ($7::bigint = 1 AND (a.status <> 429 OR a.category = 'bad_response')))
              AND (s.attempt BETWEEN 1 AND s.max_attempts - 2 OR {is_unstarted})
       FROM {schema}.attempt a WHERE a.seq = s.seq AND a.fence = s.fence)
  AND (SELECT count(*) FROM {schema}.transition t WHERE t.seq = s.seq AND {transition_code} = $4::text) = 0
LIMIT $5::bigint
FOR UPDATE SKIP LOCKED
