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

-- name: checkpoint_count (postgres)
-- $1 seqs
SELECT count(seq) FROM {schema}.job_checkpoint WHERE seq = ANY ($1::text::bigint[])

-- name: checkpoint_count (sqlite)
SELECT count(seq) FROM job_checkpoint WHERE seq IN (SELECT value FROM json_each(?1))

-- name: purge_checkpoint (postgres)
-- $1 seqs
DELETE FROM {schema}.job_checkpoint WHERE seq = ANY ($1::text::bigint[])

-- name: purge_checkpoint (sqlite)
DELETE FROM job_checkpoint WHERE seq IN (SELECT value FROM json_each(?1))
