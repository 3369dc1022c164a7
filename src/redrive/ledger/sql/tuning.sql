-- Attempt history for retry tuning. No statement reads a payload, key or response.

-- name: tuning_page
-- The count, lowest and highest of the newest seqs in a range. $1 lowest seq $2 below this seq $3 limit
SELECT count(*), min(seq), max(seq) FROM (
  SELECT seq FROM {schema}.delivery WHERE seq >= $1::bigint AND seq < $2::bigint ORDER BY seq DESC LIMIT $3::bigint
) page

-- name: tuning_destination_page (postgres)
-- Like tuning_page, for one destination, with all the seqs in place of the highest. $4 destination
SELECT count(*), min(seq), array_agg(seq)::text FROM (
  SELECT seq FROM {schema}.delivery
  WHERE (destination, seq) >= ($4::text, $1::bigint) AND (destination, seq) < ($4::text, $2::bigint)
  ORDER BY destination DESC, seq DESC LIMIT $3::bigint
) page

-- name: tuning_destination_page (sqlite)
SELECT count(*), min(seq), json_group_array(seq) FROM (
  SELECT seq FROM delivery INDEXED BY delivery_by_destination
  WHERE destination = ?4 AND seq >= ?1 AND seq < ?2 ORDER BY seq DESC LIMIT ?3
)

-- name: tuning_groups
-- Most deliveries succeed at once, so they are returned in bulk, as JSON arrays of due times, start times and
-- durations. The last column has the seqs of the others, and of those that waited over a second and were paused.
-- $1 seqs $2 enqueued since $3 handler or null $4 tenant or null
SELECT d.handler, d.destination, d.policy_version, max(d.seq),
       json_agg(d.first_due_at) FILTER (WHERE a.seq IS NOT NULL)::text,
       json_agg(a.started_at) FILTER (WHERE a.seq IS NOT NULL)::text,
       json_agg(a.duration) FILTER (WHERE a.seq IS NOT NULL)::text,
       json_agg(d.seq) FILTER (WHERE a.seq IS NULL)::text
FROM (SELECT * FROM {schema}.delivery WHERE seq = ANY ($1::text::bigint[]) OFFSET 0) d
LEFT JOIN LATERAL (
  SELECT * FROM {schema}.attempt a
  WHERE a.seq = d.seq AND a.fence = 1 AND a.generation = 0 AND a.outcome IN ('delivered', 'no_op') AND (
    a.started_at < d.first_due_at + 1000000
    OR d.deadline_at = (SELECT s.deadline_at FROM {schema}.delivery_state s WHERE s.seq = d.seq)
  ) OFFSET 0) a ON true
WHERE d.first_queued_at >= $2::bigint
  AND d.handler = coalesce($3::text, d.handler) AND d.tenant = coalesce($4::text, d.tenant)
GROUP BY d.handler, d.destination, d.policy_version

-- name: tuning_range_groups (postgres)
-- Like tuning_groups, for all seqs from $1 to $5. FULL JOIN forces two range scans instead of a lookup per delivery.
SELECT d.handler, d.destination, d.policy_version, max(d.seq),
       json_agg(d.first_due_at) FILTER (WHERE a.seq IS NOT NULL)::text,
       json_agg(a.started_at) FILTER (WHERE a.seq IS NOT NULL)::text,
       json_agg(a.duration) FILTER (WHERE a.seq IS NOT NULL)::text,
       json_agg(d.seq) FILTER (WHERE a.seq IS NULL)::text
FROM (SELECT * FROM {schema}.delivery WHERE seq BETWEEN $1::bigint AND $5::bigint) d
FULL JOIN (
  SELECT * FROM {schema}.attempt
  WHERE seq BETWEEN $1::bigint AND $5::bigint AND fence = 1 AND generation = 0 AND outcome IN ('delivered', 'no_op')
) a ON a.seq = d.seq AND (
  a.started_at < d.first_due_at + 1000000
  OR d.deadline_at = (SELECT s.deadline_at FROM {schema}.delivery_state s WHERE s.seq = d.seq)
)
-- Without the outer coalesce, the planner would reduce the join to a left join.
WHERE coalesce(d.first_queued_at >= $2::bigint
               AND d.handler = coalesce($3::text, d.handler) AND d.tenant = coalesce($4::text, d.tenant), false)
GROUP BY d.handler, d.destination, d.policy_version

-- name: tuning_range_groups (sqlite)
SELECT d.handler, d.destination, d.policy_version, max(d.seq),
       json_group_array(d.first_due_at) FILTER (WHERE a.seq IS NOT NULL),
       json_group_array(a.started_at) FILTER (WHERE a.seq IS NOT NULL),
       json_group_array(a.duration) FILTER (WHERE a.seq IS NOT NULL),
       json_group_array(d.seq) FILTER (WHERE a.seq IS NULL)
FROM delivery d NOT INDEXED
LEFT JOIN attempt a ON a.seq = d.seq AND a.fence = 1 AND a.generation = 0 AND a.outcome IN ('delivered', 'no_op') AND (
  a.started_at < d.first_due_at + 1000000
  OR d.deadline_at = (SELECT s.deadline_at FROM delivery_state s WHERE s.seq = d.seq)
)
WHERE d.seq BETWEEN ?1 AND ?5
  AND d.first_queued_at >= ?2 AND d.handler = coalesce(?3, d.handler) AND d.tenant = coalesce(?4, d.tenant)
GROUP BY d.handler, d.destination, d.policy_version

-- name: tuning_deliveries
-- The columns of attempt_history.Delivery. $1 seqs
SELECT d.seq, d.handler, d.destination, d.policy_version, d.first_due_at, s.fence, s.disposition,
       CASE WHEN s.generation = 0 THEN s.deadline_at - d.deadline_at ELSE 0 END,
       CASE WHEN s.disposition = 4 OR s.generation > 0
            THEN (SELECT l.cause FROM {schema}.dead_letter l WHERE l.seq = d.seq AND l.generation = 0) END
FROM (SELECT * FROM {schema}.delivery WHERE seq = ANY ($1::text::bigint[]) OFFSET 0) d
CROSS JOIN LATERAL (SELECT * FROM {schema}.delivery_state s WHERE s.seq = d.seq OFFSET 0) s

-- name: tuning_attempts
-- The columns of attempt_history.Attempt, without the attempts of replays. $1 seqs
SELECT seq, number, started_at, duration, outcome, category, flags, next_at FROM {schema}.attempt
WHERE seq = ANY ($1::text::bigint[]) AND generation = 0 ORDER BY seq, fence

-- name: tuning_purges
-- The time and details of the latest purges. $1 limit
SELECT at, after FROM {schema}.audit WHERE target = 'ledger' AND action = 'retention.purged'
ORDER BY target DESC, audit DESC LIMIT $1::bigint
