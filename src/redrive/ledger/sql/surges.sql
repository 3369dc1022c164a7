-- The reads from which alerts find surges. Failures are rows of CountedFailure.

-- name: surge_dead_letters
-- The newest dead letters of the team's own work. $1 dead letters to scan $2 ignored handler $3 earliest failure
SELECT failed_at, seq, handler, destination, tenant, category, state = 'redriven', 0,
       CASE WHEN cause = 'imported' THEN died_at ELSE 0 END, CASE WHEN cause = 'imported' THEN scope END
FROM (SELECT died_at, seq, handler, destination, tenant, category, state, cause, scope,
             coalesce(CASE WHEN cause = 'imported' THEN last_at END, died_at) AS failed_at
      FROM {schema}.dead_letter ORDER BY dead_letter DESC LIMIT $1::bigint) AS l
WHERE failed_at >= $3::bigint AND handler <> $2::text
  AND destination NOT IN (SELECT destination_id FROM {schema}.managed_endpoint)

-- name: surge_unscanned_death
-- The time of the newest dead letter that surge_dead_letters does not reach. $1 dead letters to scan
SELECT died_at FROM {schema}.dead_letter ORDER BY dead_letter DESC LIMIT 1 OFFSET $1::bigint

-- name: surge_marks
SELECT handler, task, category, min(marked_at) FROM {schema}.expected_cause GROUP BY handler, task, category

-- name: surge_retrying
-- Those of some deliveries that are unfinished although they first failed before a time. Flag 128 marks a snooze.
-- Each step is materialized, so that the attempts are read once, and not for customers' endpoints. $1 seqs $2 time
WITH own_work AS MATERIALIZED (
  SELECT d.seq, d.handler, d.destination, d.tenant FROM {schema}.delivery d
  WHERE d.seq = ANY (ARRAY(SELECT j.value FROM unnest($1::text::bigint[]) AS j (value)))
    AND NOT EXISTS (SELECT 1 FROM {schema}.managed_endpoint e WHERE e.destination_id = d.destination)
), retrying AS MATERIALIZED (
  SELECT (SELECT min(a.ended_at + 0) FROM {schema}.attempt a
          WHERE a.seq = s.seq AND a.generation = s.generation AND a.flags & 128 = 0) AS failed_at,
         d.seq, d.handler, d.destination, d.tenant, s.last_category
  FROM own_work d CROSS JOIN {schema}.delivery_state s
  WHERE s.seq = d.seq AND s.disposition + 0 <= 1 AND s.last_category IS NOT NULL
)
SELECT * FROM retrying WHERE failed_at <= $2::bigint

-- name: surge_handler_periods
-- $1 JSON object with handlers as keys $2 the hour from which to return minutes instead of hours
SELECT handler, start_at, succeeded, categories::text FROM {schema}.handler_period
WHERE minutes = 60 AND start_at < $2::bigint AND handler IN (SELECT key FROM json_each($1::text::json))
UNION ALL
SELECT handler, start_at, succeeded, categories::text FROM {schema}.handler_period
WHERE minutes = 1 AND start_at >= $2::bigint AND handler IN (SELECT key FROM json_each($1::text::json))

-- name: surge_tenant_successes (postgres)
-- For each tenant, its first success with a handler after a seq, or else its last before.
-- $1 JSON [[handler, tenant, seq], ...] $2 deliveries to search on each side
SELECT j.handler, j.tenant, coalesce(
  (SELECT seq FROM (SELECT seq, handler FROM {schema}.delivery
                    WHERE (tenant, seq) > (j.tenant, j.seq) AND (tenant, seq) < (j.tenant, 9223372036854775807)
                    ORDER BY tenant, seq LIMIT $2::bigint) AS d
   WHERE handler = j.handler AND (SELECT disposition FROM {schema}.delivery_state s
                                  WHERE s.seq = d.seq AND s.last_category <> 'expired') IN (2, 3) LIMIT 1),
  (SELECT seq FROM (SELECT seq, handler FROM {schema}.delivery
                    WHERE (tenant, seq) > (j.tenant, -1) AND (tenant, seq) < (j.tenant, j.seq)
                    ORDER BY tenant DESC, seq DESC LIMIT $2::bigint) AS d
   WHERE handler = j.handler AND (SELECT disposition FROM {schema}.delivery_state s
                                  WHERE s.seq = d.seq AND s.last_category <> 'expired') IN (2, 3) LIMIT 1))
FROM (SELECT value ->> 0 AS handler, value ->> 1 AS tenant, (value ->> 2)::bigint AS seq
      FROM json_array_elements($1::text::json) OFFSET 0) AS j

-- name: surge_tenant_successes (sqlite)
SELECT j.handler, j.tenant, coalesce(
  (SELECT seq FROM (SELECT seq, handler FROM delivery INDEXED BY delivery_by_tenant
                    WHERE tenant = j.tenant AND seq > j.seq ORDER BY seq LIMIT ?2) AS d
   WHERE handler = j.handler AND (SELECT disposition FROM delivery_state s
                                  WHERE s.seq = d.seq AND s.last_category <> 'expired') IN (2, 3) LIMIT 1),
  (SELECT seq FROM (SELECT seq, handler FROM delivery INDEXED BY delivery_by_tenant
                    WHERE tenant = j.tenant AND seq < j.seq ORDER BY seq DESC LIMIT ?2) AS d
   WHERE handler = j.handler AND (SELECT disposition FROM delivery_state s
                                  WHERE s.seq = d.seq AND s.last_category <> 'expired') IN (2, 3) LIMIT 1))
FROM (SELECT value ->> 0 AS handler, value ->> 1 AS tenant, value ->> 2 AS seq FROM json_each(?1)) AS j

-- name: surge_destination_results (postgres)
-- Rows of DeliveryResult, without a time if there is no result yet. Flag 128 marks a snooze.
-- $1 JSON object with a seq for each destination $2 deliveries to read on each side of that seq
SELECT (SELECT CASE WHEN s.disposition IN (2, 3) THEN max(a.ended_at + 0) ELSE min(a.ended_at + 0) END
        FROM {schema}.attempt a WHERE a.seq = d.seq AND a.generation = s.generation AND a.flags & 128 = 0),
       j.destination, (SELECT event_type FROM {schema}.event e WHERE e.event_seq = d.event_seq),
       CASE WHEN s.disposition IN (2, 3) THEN 0 ELSE greatest(s.attempt, 1) END
FROM (SELECT key AS destination, value::bigint AS seq FROM json_each_text($1::text::json) OFFSET 0) AS j
CROSS JOIN LATERAL (
  (SELECT seq, event_seq FROM {schema}.delivery
   WHERE (destination, seq) > (j.destination, -1) AND (destination, seq) <= (j.destination, j.seq)
   ORDER BY destination DESC, seq DESC LIMIT $2::bigint)
  UNION ALL
  (SELECT seq, event_seq FROM {schema}.delivery
   WHERE (destination, seq) > (j.destination, j.seq) AND (destination, seq) <= (j.destination, 9223372036854775807)
   ORDER BY destination, seq LIMIT $2::bigint)) AS d
CROSS JOIN LATERAL (SELECT disposition, generation, attempt FROM {schema}.delivery_state WHERE seq = d.seq OFFSET 0) AS s
WHERE s.disposition <> 5

-- name: surge_destination_results (sqlite)
SELECT (SELECT CASE WHEN s.disposition IN (2, 3) THEN max(a.ended_at + 0) ELSE min(a.ended_at + 0) END
        FROM attempt a WHERE a.seq = d.seq AND a.generation = s.generation AND a.flags & 128 = 0),
       j.key, (SELECT event_type FROM event e WHERE e.event_seq = d.event_seq),
       CASE WHEN s.disposition IN (2, 3) THEN 0 ELSE max(s.attempt, 1) END
FROM json_each(?1) j CROSS JOIN delivery d CROSS JOIN delivery_state s
WHERE s.seq = d.seq AND s.disposition + 0 <> 5 AND d.seq IN (
  SELECT * FROM (SELECT seq FROM delivery INDEXED BY delivery_by_destination WHERE destination = j.key AND seq <= j.value
                 ORDER BY seq DESC LIMIT ?2)
  UNION ALL
  SELECT * FROM (SELECT seq FROM delivery INDEXED BY delivery_by_destination WHERE destination = j.key AND seq > j.value
                 ORDER BY seq LIMIT ?2))

-- name: surge_endpoints
-- Rows of endpoints._Endpoint, for the endpoints that no person has disabled and that have a delivery since a time. $1 time
WITH endpoints AS MATERIALIZED (
  SELECT t.destination_id, t.tenant, t.name,
         (SELECT seq FROM {schema}.delivery
          WHERE (destination, seq) > (t.destination_id, -1) AND (destination, seq) <= (t.destination_id, 9223372036854775807)
          ORDER BY destination DESC, seq DESC LIMIT 1) AS seq
  FROM {schema}.managed_endpoint e CROSS JOIN {schema}.destination t
  WHERE t.destination_id = e.destination_id AND (t.enabled = 1 OR t.probe_at IS NOT NULL)
)
SELECT t.destination_id, t.tenant, t.name, t.seq, f.first_at, coalesce(f.failures, 0)
FROM endpoints t LEFT JOIN {schema}.failure_streak f ON f.destination_id = t.destination_id AND f.failures > 0
WHERE (SELECT first_due_at FROM {schema}.delivery d WHERE d.seq = t.seq) >= $1::bigint

-- name: surge_endpoint_failures
-- Rows of DeliveryResult for the endpoints' open dead letters and retrying deliveries, apart from those in a current
-- streak of failures. Most retrying deliveries are in a streak, so their state is read last.
-- Flag 128 marks a snooze. $1 seqs of the retrying deliveries $2 earliest failure $3 cap
WITH letters AS MATERIALIZED (
  SELECT seq, generation, attempts, destination, first_at FROM {schema}.dead_letter
  WHERE state = 'open' AND acknowledged_at IS NULL AND died_at >= $2::bigint AND handler = 'webhook'
  UNION ALL
  SELECT seq, generation, attempts, destination, first_at FROM {schema}.dead_letter
  WHERE state = 'open' AND acknowledged_at IS NOT NULL AND died_at >= $2::bigint AND handler = 'webhook'
  UNION ALL
  SELECT d.seq, NULL, NULL, d.destination, d.first_due_at FROM {schema}.delivery d
  WHERE d.seq = ANY (ARRAY(SELECT j.value FROM unnest($1::text::bigint[]) AS j (value))) AND d.handler = 'webhook'
), selected AS MATERIALIZED (
  SELECT seq, generation, attempts, destination FROM letters l
  WHERE destination IN (SELECT destination_id FROM {schema}.managed_endpoint)
    AND NOT EXISTS (SELECT 1 FROM {schema}.failure_streak f
                    WHERE f.destination_id = l.destination AND f.failures > 0 AND f.first_at <= l.first_at)
  ORDER BY seq DESC LIMIT $3::bigint
), failed AS MATERIALIZED (
  SELECT l.seq, l.destination, coalesce(l.attempts, s.attempt) AS attempts,
         (SELECT min(a.ended_at + 0) FROM {schema}.attempt a
          WHERE a.seq = l.seq AND a.generation = coalesce(l.generation, s.generation) AND a.flags & 128 = 0) AS failed_at
  FROM selected l LEFT JOIN {schema}.delivery_state s ON s.seq = l.seq
)
SELECT failed_at, destination,
       (SELECT event_type FROM {schema}.event e
        WHERE e.event_seq = (SELECT d.event_seq FROM {schema}.delivery d WHERE d.seq = failed.seq)),
       greatest(attempts, 1)
FROM failed WHERE failed_at >= $2::bigint

-- name: surge_type_successes
-- Rows of DeliveryResult for each destination's newest success with an event type. This scans the events since a time.
-- $1 event type $2 time $3 events to scan
SELECT (SELECT max(a.ended_at + 0) FROM {schema}.attempt a WHERE a.seq = newest.seq), destination, $1::text, 0
FROM (
  SELECT d.destination || '' AS destination, max(d.seq) AS seq FROM {schema}.event e CROSS JOIN {schema}.delivery d
  WHERE e.event_seq > coalesce(
      (SELECT event_seq FROM (SELECT event_seq, accepted_at FROM {schema}.event ORDER BY event_seq DESC LIMIT $3::bigint) AS scanned
       WHERE accepted_at < $2::bigint LIMIT 1),
      (SELECT event_seq FROM {schema}.event ORDER BY event_seq DESC LIMIT 1 OFFSET $3::bigint), 0)
    AND e.event_type = $1::text AND d.event_seq = e.event_seq
    AND (SELECT disposition FROM {schema}.delivery_state s WHERE s.seq = d.seq) IN (2, 3)
  GROUP BY 1
) AS newest
