-- Expired leases, expired deliveries, and deliveries that may have crashed their worker.

-- name: reap_due (sqlite)
-- Whether any lease or waiting delivery has expired. ?1 now
SELECT EXISTS (SELECT 1 FROM delivery_state WHERE disposition = 1 AND leased_until <= ?1)
    OR EXISTS (SELECT 1 FROM delivery_state WHERE disposition <= 1 AND deadline_at <= ?1 AND disposition = 0)
    OR EXISTS (SELECT 1 FROM job_options WHERE expiry_check_at <= ?1)

-- name: reap_leases (postgres)
-- Expired leases. $1 expired by $2 limit $3 offset
SELECT s.seq, s.fence, s.generation, s.attempt, s.started_at, s.deferrals, s.leased_by
FROM {schema}.delivery_state s
WHERE s.disposition <= 1 AND (CASE WHEN s.disposition = 1 THEN s.leased_until ELSE s.deadline_at END) <= $1::bigint
  AND s.disposition = 1
ORDER BY (CASE WHEN s.disposition = 1 THEN s.leased_until ELSE s.deadline_at END)
LIMIT $2::bigint OFFSET $3::bigint
FOR UPDATE OF s SKIP LOCKED

-- name: reap_leases (sqlite)
SELECT seq, fence, generation, attempt, started_at, deferrals, leased_by
FROM delivery_state INDEXED BY delivery_state_leased
WHERE disposition = 1 AND leased_until <= ?1
ORDER BY leased_until
LIMIT ?2 OFFSET ?3

-- name: reap_lease
-- One delivery's lease, as in reap_leases. $1 seq $2 expired by
SELECT seq, fence, generation, attempt, started_at, deferrals, leased_by FROM {schema}.delivery_state
WHERE seq = $1::bigint AND disposition + 0 = 1 AND leased_until <= $2::bigint

-- name: reap_was_shut_down
-- A row if a lease's worker reported its own shutdown, which also sets seen_at, while the lease was valid. $1 seq
SELECT 1 FROM {schema}.delivery_state s JOIN {schema}.worker w ON w.worker = s.leased_by
WHERE s.seq = $1::bigint AND w.stopped_at <= w.seen_at AND w.stopped_at < s.leased_until

-- name: reap_ages
-- Waiting deliveries past their maximum age, and whether each can have an expiry instead. $1 now $2 limit $3 offset
SELECT s.seq, d.envelope_version, s.hold,
       coalesce((SELECT o.expiry_check_at FROM {schema}.job_options o WHERE o.seq = s.seq),
                (SELECT h.expires_us FROM {schema}.handler h WHERE h.handler = d.handler)) IS NOT NULL
FROM {schema}.delivery_state s /* INDEXED BY delivery_state_deadline */
CROSS JOIN LATERAL (SELECT d.envelope_version, d.handler FROM {schema}.delivery d WHERE d.seq = s.seq OFFSET 0) AS d
WHERE s.disposition <= 1 AND {ends_at} <= $1::bigint
  AND s.disposition = 0
ORDER BY {ends_at}
LIMIT $2::bigint OFFSET $3::bigint
FOR UPDATE OF s SKIP LOCKED

-- name: solo_losses
-- Count a generation's attempts that ended with a lost worker. $1 seq $2 generation
SELECT count(*) FROM {schema}.attempt
WHERE seq = $1::bigint AND generation = $2::integer AND category = 'worker_lost'

-- name: solo_mark
-- Mark a delivery to run in an isolated process on its next attempt. $1 seq
UPDATE {schema}.delivery_state SET stage = 2 WHERE seq = $1::bigint AND disposition + 0 = 0
