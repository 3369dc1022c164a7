-- The return values and progress of jobs.

-- name: result_insert
-- $1 seq $2 JSON $3 the reason that there is no JSON
INSERT INTO {schema}.job_result (seq, value, omitted) VALUES ($1::bigint, $2::text, $3::text)

-- name: result_find
SELECT value, omitted FROM {schema}.job_result WHERE seq = $1::bigint

-- name: result_exists
SELECT 1 FROM {schema}.job_result WHERE seq = $1::bigint

-- name: result_replacement
-- The ID of the job that replaced a job. $1 seq
SELECT substr({transition_code}, length('replaced:') + 1) FROM {schema}.transition
WHERE seq = $1::bigint AND kind = 'cancelled' AND {transition_code} LIKE 'replaced:%'

-- name: result_equal_job
-- The seq of a job, if it has the same payload as another. $1 the other's seq $2 delivery ID
SELECT seq FROM {schema}.identity
WHERE delivery_id = $2::bytea AND payload_hash = (
  SELECT i.payload_hash FROM {schema}.identity i
  WHERE i.delivery_id = (SELECT d.delivery_id FROM {schema}.delivery d WHERE d.seq = $1::bigint))

-- name: lease_expiry
-- When a lease expires. There is no row if it has ended. $1 seq $2 fence $3 started_at
SELECT leased_until FROM {schema}.delivery_state
WHERE seq = $1::bigint AND fence = $2::bigint AND started_at = $3::bigint AND disposition + 0 = 1

-- name: job_cancelled
-- Whether a delivery is cancelled (5) or asked to cancel. There is no row if its seq was reissued. $1 seq $2 delivery ID
SELECT s.disposition = 5 OR s.cancel_requested = 1 FROM {schema}.delivery_state s
WHERE s.seq = $1::bigint AND (SELECT d.delivery_id FROM {schema}.delivery d WHERE d.seq = s.seq) = $2::bytea

-- name: progress_set
-- Store progress, unless the attempt has ended or a later report is already stored.
-- $1 seq $2 fence $3 started_at $4 revision $5 done $6 total $7 message
INSERT INTO {schema}.job_progress (seq, fence, revision, done, total, message)
SELECT seq, fence, $4::bigint, $5::bigint, $6::bigint, $7::text
FROM {schema}.delivery_state
WHERE seq = $1::bigint AND fence = $2::bigint AND started_at = $3::bigint AND disposition + 0 = 1
ON CONFLICT (seq) DO UPDATE
SET fence = excluded.fence, revision = excluded.revision, done = excluded.done, total = excluded.total,
    message = excluded.message
WHERE (excluded.fence, excluded.revision) > (job_progress.fence, job_progress.revision)

-- name: progress_find
-- The progress of a delivery's latest attempt. $1 seq
SELECT p.done, p.total, p.message
FROM {schema}.job_progress p JOIN {schema}.delivery_state s ON s.seq = p.seq AND s.fence = p.fence
WHERE p.seq = $1::bigint

-- name: purge_result
-- $1 seqs
DELETE FROM {schema}.job_result WHERE seq = ANY ($1::text::bigint[])

-- name: purge_progress
-- $1 seqs
DELETE FROM {schema}.job_progress WHERE seq = ANY ($1::text::bigint[])
