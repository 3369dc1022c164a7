-- Circuit breakers and their per-destination windows of successes and failures.

-- name: breaker_find
-- Lock and read a destination's circuit breaker. $1 destination
SELECT breaker, breaker_since, breaker_until, breaker_opens FROM {schema}.gate WHERE kind = 2 AND name = $1::text
FOR UPDATE

-- name: breaker_set
-- $1 destination $2 breaker $3 since $4 until $5 opens
INSERT INTO {schema}.gate AS g (kind, name, breaker, breaker_since, breaker_until, breaker_opens, breaker_opened)
VALUES (2, $1::text, $2::smallint, $3::bigint, $4::bigint, $5::integer, $3::bigint)
ON CONFLICT (kind, name) DO UPDATE
SET breaker = excluded.breaker, breaker_since = excluded.breaker_since, breaker_until = excluded.breaker_until,
    breaker_opens = excluded.breaker_opens,
    breaker_opened = CASE WHEN g.breaker > 0 AND excluded.breaker > 0 THEN g.breaker_opened ELSE excluded.breaker_opened END,
    probe_seq = NULL, probe_fence = NULL
RETURNING gate

-- name: breaker_window_add
-- Add results to a destination's window, restarting the window if it has expired.
-- $1 destination $2 now $3 earliest valid window start $4 succeeded $5 failed
INSERT INTO {schema}.breaker_window AS w (destination, from_at, succeeded, failed)
VALUES ($1::text, $2::bigint, $4::integer, $5::integer)
ON CONFLICT (destination) DO UPDATE
SET from_at = CASE WHEN w.from_at < $3::bigint THEN excluded.from_at ELSE w.from_at END,
    succeeded = excluded.succeeded + CASE WHEN w.from_at < $3::bigint THEN 0 ELSE w.succeeded END,
    failed = excluded.failed + CASE WHEN w.from_at < $3::bigint THEN 0 ELSE w.failed END
RETURNING from_at, succeeded, failed

-- name: breaker_window_drop
-- $1 destination
DELETE FROM {schema}.breaker_window WHERE destination = $1::text

-- name: breaker_windows_prune (postgres)
-- Delete expired windows. Locked windows are skipped because their writer restarts them. $1 started before
DELETE FROM {schema}.breaker_window
WHERE destination = ANY (ARRAY(
  SELECT w.destination FROM {schema}.breaker_window w WHERE w.from_at < $1::bigint FOR UPDATE SKIP LOCKED))

-- name: breaker_windows_prune (sqlite)
-- Delete expired windows. ?1 started before
DELETE FROM breaker_window WHERE from_at < ?1

-- name: breakers_doubted
-- Destinations whose results must be tracked: those with recent failures or a tripped breaker.
-- $1 earliest valid window start
SELECT destination FROM {schema}.breaker_window WHERE failed > 0 AND from_at >= $1::bigint
UNION ALL
SELECT name FROM {schema}.gate WHERE kind = 2 AND breaker > 0
