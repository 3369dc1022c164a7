-- The bounded reads from which alerts find surges. The first two return rows of surges._Failure.

-- name: surge_dead_letters
-- The newest dead letters. The handler is empty for those that do not count. $1 cap $2 ignored handler
SELECT died_at, seq,
       CASE WHEN state = 'redriven' OR cause = 'imported' OR handler = $2::text
              OR EXISTS (SELECT 1 FROM {schema}.managed_endpoint e WHERE e.destination_id = l.destination) THEN ''
            ELSE handler END,
       destination, tenant, category
FROM {schema}.dead_letter l ORDER BY dead_letter DESC LIMIT $1::bigint

-- name: surge_retrying
-- Those of some deliveries that are unfinished although they first failed before a time. Flag 128 marks a snooze.
-- $1 seqs $2 time
SELECT * FROM (
  SELECT (SELECT min(a.ended_at + 0) FROM {schema}.attempt a
          WHERE a.seq = s.seq AND a.generation = s.generation AND a.flags & 128 = 0) AS failed_at,
         s.seq, d.handler, d.destination, d.tenant, s.last_category
  FROM {schema}.delivery_state s CROSS JOIN {schema}.delivery d
  WHERE s.seq = ANY (ARRAY(SELECT j.value FROM unnest($1::text::bigint[]) AS j (value))) AND d.seq = s.seq
    AND s.disposition + 0 <= 1 AND s.last_category IS NOT NULL
    AND NOT EXISTS (SELECT 1 FROM {schema}.managed_endpoint e WHERE e.destination_id = d.destination)
) AS retrying WHERE failed_at <= $2::bigint

-- name: surge_handler_periods
-- $1 JSON object with handlers as keys $2 the hour from which to return minutes instead of hours
SELECT handler, start_at, succeeded, categories::text FROM {schema}.handler_period
WHERE minutes = 60 AND start_at < $2::bigint AND handler IN (SELECT key FROM json_each($1::text::json))
UNION ALL
SELECT handler, start_at, succeeded, categories::text FROM {schema}.handler_period
WHERE minutes = 1 AND start_at >= $2::bigint AND handler IN (SELECT key FROM json_each($1::text::json))

-- name: surge_tenant_success (postgres)
-- A tenant's first success with a handler after a seq, or else its last before, and whether older deliveries exist.
-- $1 tenant $2 handler $3 seq $4 deliveries to search on each side
SELECT seq, CASE WHEN seq IS NULL THEN
  (SELECT 1 FROM {schema}.delivery
   WHERE (tenant, seq) > ($1::text, -1) AND (tenant, seq) < ($1::text, $3::bigint)
   ORDER BY tenant DESC, seq DESC LIMIT 1 OFFSET $4::bigint) END
FROM (SELECT coalesce(
  (SELECT seq FROM (SELECT seq, handler FROM {schema}.delivery
                    WHERE (tenant, seq) > ($1::text, $3::bigint) AND (tenant, seq) <= ($1::text, 9223372036854775807)
                    ORDER BY tenant, seq LIMIT $4::bigint) AS d
   WHERE handler = $2::text AND (SELECT disposition FROM {schema}.delivery_state s WHERE s.seq = d.seq) IN (2, 3) LIMIT 1),
  (SELECT seq FROM (SELECT seq, handler FROM {schema}.delivery
                    WHERE (tenant, seq) > ($1::text, -1) AND (tenant, seq) < ($1::text, $3::bigint)
                    ORDER BY tenant DESC, seq DESC LIMIT $4::bigint) AS d
   WHERE handler = $2::text AND (SELECT disposition FROM {schema}.delivery_state s WHERE s.seq = d.seq) IN (2, 3) LIMIT 1)
) AS seq LIMIT 1) AS success

-- name: surge_tenant_success (sqlite)
SELECT seq, CASE WHEN seq IS NULL THEN
  (SELECT 1 FROM delivery INDEXED BY delivery_by_tenant WHERE tenant = ?1 AND seq < ?3
   ORDER BY seq DESC LIMIT 1 OFFSET ?4) END
FROM (SELECT coalesce(
  (SELECT seq FROM (SELECT seq, handler FROM delivery INDEXED BY delivery_by_tenant WHERE tenant = ?1 AND seq > ?3
                    ORDER BY seq LIMIT ?4) AS d
   WHERE handler = ?2 AND (SELECT disposition FROM delivery_state s WHERE s.seq = d.seq) IN (2, 3) LIMIT 1),
  (SELECT seq FROM (SELECT seq, handler FROM delivery INDEXED BY delivery_by_tenant WHERE tenant = ?1 AND seq < ?3
                    ORDER BY seq DESC LIMIT ?4) AS d
   WHERE handler = ?2 AND (SELECT disposition FROM delivery_state s WHERE s.seq = d.seq) IN (2, 3) LIMIT 1)
) AS seq LIMIT 1) AS success

-- name: surge_destination_successes (postgres)
-- A destination's successes by minute. $1 destination $2 seq $3 deliveries to read on each side of that seq $4 since
SELECT ended_at - ended_at % 60000000, count(*) FROM (
  SELECT (SELECT a.ended_at FROM {schema}.delivery_state s JOIN {schema}.attempt a ON a.seq = s.seq AND a.fence = s.fence
          WHERE s.seq = d.seq AND s.disposition + 0 IN (2, 3)) AS ended_at
  FROM (SELECT * FROM (SELECT seq FROM {schema}.delivery
                       WHERE (destination, seq) > ($1::text, -1) AND (destination, seq) < ($1::text, $2::bigint)
                       ORDER BY destination DESC, seq DESC LIMIT $3::bigint) AS earlier
        UNION ALL
        SELECT * FROM (SELECT seq FROM {schema}.delivery
                       WHERE (destination, seq) > ($1::text, $2::bigint) AND (destination, seq) <= ($1::text, 9223372036854775807)
                       ORDER BY destination, seq LIMIT $3::bigint) AS later) AS d
  LIMIT 2 * $3::bigint
) AS sample WHERE ended_at >= $4::bigint GROUP BY 1

-- name: surge_destination_successes (sqlite)
SELECT ended_at - ended_at % 60000000, count(*) FROM (
  SELECT (SELECT a.ended_at FROM delivery_state s JOIN attempt a ON a.seq = s.seq AND a.fence = s.fence
          WHERE s.seq = d.seq AND s.disposition + 0 IN (2, 3)) AS ended_at
  FROM (SELECT * FROM (SELECT seq FROM delivery INDEXED BY delivery_by_destination WHERE destination = ?1 AND seq < ?2
                       ORDER BY seq DESC LIMIT ?3) AS earlier
        UNION ALL
        SELECT * FROM (SELECT seq FROM delivery INDEXED BY delivery_by_destination WHERE destination = ?1 AND seq > ?2
                       ORDER BY seq LIMIT ?3) AS later) AS d
  LIMIT 2 * ?3
) AS sample WHERE ended_at >= ?4 GROUP BY 1

-- name: surge_any_streak
-- Whether a destination has begun to fail since a time. $1 time
SELECT 1 FROM {schema}.failure_streak WHERE first_at > $1::bigint AND failures > 0 LIMIT 1

-- name: surge_endpoints (postgres)
-- A sample of the endpoints that no person has disabled, as surges._Endpoint.
-- $1 endpoints $2 deliveries of each to search for a success
SELECT t.destination_id, t.tenant, t.name, f.first_at, coalesce(f.failures, 0), coalesce((
  SELECT a.ended_at
  FROM (SELECT seq FROM (SELECT seq FROM {schema}.delivery
                         WHERE (destination, seq) > (t.destination_id, -1)
                           AND (destination, seq) <= (t.destination_id, 9223372036854775807)
                         ORDER BY destination DESC, seq DESC LIMIT $2::bigint) AS d
        WHERE (SELECT disposition FROM {schema}.delivery_state s WHERE s.seq = d.seq) IN (2, 3) LIMIT 1) AS success
  CROSS JOIN {schema}.attempt a WHERE a.seq = success.seq ORDER BY a.fence DESC LIMIT 1), 0)
FROM (SELECT destination_id FROM {schema}.managed_endpoint ORDER BY destination_id DESC LIMIT $1::bigint) AS e
CROSS JOIN {schema}.destination t
LEFT JOIN {schema}.failure_streak f ON f.destination_id = t.destination_id AND f.failures > 0
WHERE t.destination_id = e.destination_id AND (t.enabled = 1 OR t.probe_at IS NOT NULL)

-- name: surge_endpoints (sqlite)
SELECT t.destination_id, t.tenant, t.name, f.first_at, coalesce(f.failures, 0), coalesce((
  SELECT a.ended_at
  FROM (SELECT seq FROM (SELECT seq FROM delivery INDEXED BY delivery_by_destination WHERE destination = t.destination_id
                         ORDER BY seq DESC LIMIT ?2) AS d
        WHERE (SELECT disposition FROM delivery_state s WHERE s.seq = d.seq) IN (2, 3) LIMIT 1) AS success
  CROSS JOIN attempt a WHERE a.seq = success.seq ORDER BY a.fence DESC LIMIT 1), 0)
FROM (SELECT destination_id FROM managed_endpoint ORDER BY destination_id DESC LIMIT ?1) AS e
CROSS JOIN destination t
LEFT JOIN failure_streak f ON f.destination_id = t.destination_id AND f.failures > 0
WHERE t.destination_id = e.destination_id AND (t.enabled = 1 OR t.probe_at IS NOT NULL)
