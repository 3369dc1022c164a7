-- The checkpoints of jobs.

-- name: checkpoint_save
-- Save a value if the lease is current. The delivery is not locked, because the heartbeat skips locked rows. So the
-- transaction of an earlier attempt can commit late, and a value replaces only the one from which its attempt continued.
-- $1 seq $2 fence $3 started_at $4 value $5 the value when the attempt started
INSERT INTO {schema}.job_checkpoint (seq, fence, value)
SELECT seq, fence, $4::text FROM {schema}.delivery_state
WHERE seq = $1::bigint AND fence = $2::bigint AND started_at = $3::bigint AND disposition + 0 = 1
ON CONFLICT (seq) DO UPDATE SET fence = excluded.fence, value = excluded.value
WHERE job_checkpoint.fence = excluded.fence OR (job_checkpoint.fence < excluded.fence AND job_checkpoint.value = $5::text)
RETURNING seq

-- name: checkpoint_find
-- $1 seq
SELECT value FROM {schema}.job_checkpoint WHERE seq = $1::bigint

-- name: checkpoint_count
-- $1 seqs
SELECT count(seq) FROM {schema}.job_checkpoint WHERE seq = ANY ($1::text::bigint[])

-- name: purge_checkpoint
-- $1 seqs
DELETE FROM {schema}.job_checkpoint WHERE seq = ANY ($1::text::bigint[])

-- name: next_in_queue
-- The due time of the first job that waits behind a stopped job for the same workers. $1 seq $2 its due time $3 now
SELECT available_at FROM {schema}.delivery_state
WHERE disposition = 0 AND hold = 0 AND route = (SELECT s.route FROM {schema}.delivery_state s WHERE s.seq = $1::bigint)
  AND priority = (SELECT s.priority FROM {schema}.delivery_state s WHERE s.seq = $1::bigint)
  AND available_at BETWEEN $2::bigint AND $3::bigint AND seq <> $1::bigint
ORDER BY route, priority, available_at LIMIT 1

-- name: state_make_ready
-- Put a due job in the ready queue at once, or a claim in progress could give its permit to the next job. $1 seq
UPDATE {schema}.delivery_state SET stage = 0 WHERE seq = $1::bigint AND stage + 0 = 1

-- name: lock_queue_lead
-- Move a job to the head of its lock's queue, if it is in one. $1 seq
UPDATE {schema}.order_queue SET place = 0 WHERE seq = $1::bigint AND key_id & 1 = 0
