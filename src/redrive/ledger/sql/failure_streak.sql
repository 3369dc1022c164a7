-- The failures of webhook destinations since their last success.

-- name: failure_streaks_among
-- The given destinations that have a streak. $1 JSON array of destination IDs
SELECT f.destination_id FROM json_array_elements_text($1::text::json) AS j (value)
CROSS JOIN LATERAL (SELECT f.destination_id FROM {schema}.failure_streak f
                    WHERE f.destination_id = j.value OFFSET 0) AS f

-- name: failure_streak_add
-- Start or extend the streak of a destination, unless a person has disabled it. $1 destination $2 now $3 failures
INSERT INTO {schema}.failure_streak AS f (destination_id, first_at, last_at, failures)
SELECT d.destination_id, $2::bigint, $2::bigint, $3::bigint FROM {schema}.destination d
WHERE d.destination_id = $1::text AND (d.enabled = 1 OR d.probe_at IS NOT NULL)
ON CONFLICT (destination_id) DO UPDATE
SET first_at = CASE WHEN f.failures = 0 THEN excluded.first_at ELSE f.first_at END,
    last_at = greatest(f.last_at, excluded.last_at), failures = f.failures + excluded.failures

-- name: failure_streak_end
-- $1 destination
DELETE FROM {schema}.failure_streak WHERE destination_id = $1::text

-- name: failure_streak_restart
-- Forget a destination's failures without recording a success. $1 destination
UPDATE {schema}.failure_streak SET failures = 0 WHERE destination_id = $1::text

-- name: failure_streaks_overdue
-- Enabled destinations whose failures span too long a time. A null duration means no limit.
-- $1 duration for endpoints $2 duration for other destinations $3 minimum failures $4 limit $5 destination, or null for any
SELECT f.destination_id, f.first_at, f.last_at
FROM {schema}.failure_streak f
WHERE f.failures >= $3::bigint AND ($5::text IS NULL OR f.destination_id = $5::text)
  AND f.last_at - f.first_at >= CASE WHEN EXISTS (SELECT 1 FROM {schema}.managed_endpoint e WHERE e.destination_id = f.destination_id)
                                     THEN $1::bigint ELSE $2::bigint END
  AND (SELECT d.enabled FROM {schema}.destination d WHERE d.destination_id = f.destination_id) = 1
ORDER BY f.destination_id LIMIT $4::bigint
