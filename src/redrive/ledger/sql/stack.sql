-- The stacks of failed attempts, and their retention.

-- name: stack_store
-- Insert a stack, or renew its used_at once an hour. In between, this takes no lock. close_failures does the same.
-- $1 digest $2 encoded stack $3 seq $4 now
INSERT INTO {schema}.error_stack (stack, frames, seq, used_at)
SELECT $1::bigint, $2::text, $3::bigint, $4::bigint
WHERE NOT EXISTS (SELECT 1 FROM {schema}.error_stack WHERE stack = $1::bigint AND used_at > $4::bigint - 3600000000)
ON CONFLICT (stack) DO UPDATE SET seq = excluded.seq, used_at = excluded.used_at

-- name: old_stacks
-- Stacks that were last used by a cutoff, and that no attempt refers to. $1 cutoff
SELECT e.stack FROM {schema}.error_stack e
WHERE e.used_at <= $1::bigint AND NOT EXISTS (SELECT 1 FROM {schema}.attempt a WHERE a.stack = e.stack)

-- name: purge_stack
-- Delete a stack, unless it has been used again. $1 digest $2 cutoff
DELETE FROM {schema}.error_stack WHERE stack = $1::bigint AND used_at <= $2::bigint
