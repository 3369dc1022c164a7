-- The token bucket of a cleanup policy's row rate: a maintenance row whose time is when the bucket is full again.

-- name: row_rate_lock
-- Lock a bucket, creating it full, and return its time. $1 bucket
INSERT INTO {schema}.maintenance AS m (job, ran_at) VALUES ($1::text, 0)
ON CONFLICT (job) DO UPDATE SET ran_at = m.ran_at
RETURNING ran_at

-- name: row_rate_spend
-- $1 bucket $2 the time at which it is full again
UPDATE {schema}.maintenance SET ran_at = $2::bigint WHERE job = $1::text

-- name: batch_rate_spend
-- Charge a batch to a locked limit. $1 gate $2 the time at which its bucket is full again, in nanoseconds
UPDATE {schema}.gate SET tat_ns = $2::bigint WHERE gate = $1::bigint
