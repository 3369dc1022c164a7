-- Recent responses and backlogs by destination, for the overview.

-- name: overview_live
-- Waiting and running counts by destination, over a capped sample of unfinished deliveries. A flow has one
-- destination, so one lookup per flow is enough. $1 cap
WITH s AS MATERIALIZED (
  SELECT s.seq, s.flow, s.disposition FROM {schema}.delivery_state s /* INDEXED BY delivery_state_deadline */ WHERE disposition <= 1
  ORDER BY {ends_at} LIMIT $1::bigint
), f AS MATERIALIZED (
  SELECT min(seq) AS seq, count(*) FILTER (WHERE disposition = 0) AS waiting,
         count(*) FILTER (WHERE disposition = 1) AS running
  FROM s GROUP BY flow
)
SELECT d.destination, sum(f.waiting)::bigint, sum(f.running)::bigint
FROM f CROSS JOIN LATERAL (SELECT d.destination FROM {schema}.delivery d WHERE d.seq = f.seq OFFSET 0) d
GROUP BY d.destination

-- name: overview_attempts (postgres)
-- Attempts of the newest and the most recently replayed deliveries of a destination:
-- when each attempt ended, how, its category and status, and how long it took.
-- $1 destination $2 how many deliveries $3 ended since
SELECT a.ended_at, a.outcome, a.category, a.status, a.duration
FROM (
  (SELECT seq FROM {schema}.delivery
  WHERE (destination, seq) >= ($1::text, -1) AND (destination, seq) <= ($1::text, 9223372036854775807)
  ORDER BY destination DESC, seq DESC LIMIT $2::bigint)
  UNION
  SELECT seq FROM (
    SELECT item.seq
    FROM (SELECT redrive, reached FROM {schema}.redrive ORDER BY redrive DESC LIMIT $2::bigint) AS r
    CROSS JOIN LATERAL (
      SELECT seq FROM {schema}.redrive_item WHERE redrive = r.redrive AND dead_letter <= r.reached
      ORDER BY dead_letter DESC LIMIT $2::bigint
    ) AS item
    ORDER BY r.redrive DESC LIMIT $2::bigint
  ) AS i
  WHERE (SELECT destination FROM {schema}.delivery WHERE seq = i.seq) = $1::text
) AS d
CROSS JOIN LATERAL (SELECT * FROM {schema}.attempt a WHERE a.seq = d.seq OFFSET 0) AS a
WHERE a.ended_at >= $3::bigint AND a.flags & 128 = 0  -- a snooze is not a failure
  AND a.fence > 0  -- nor is an imported message's failure one of the destination

-- name: overview_attempts (sqlite)
SELECT a.ended_at, a.outcome, a.category, a.status, a.duration
FROM (
  SELECT seq FROM (
    SELECT seq FROM delivery INDEXED BY delivery_by_destination WHERE destination = ?1 ORDER BY seq DESC LIMIT ?2
  )
  UNION
  SELECT seq FROM (
    SELECT item.seq FROM redrive r
    CROSS JOIN redrive_item item ON item.redrive = r.redrive AND item.dead_letter <= r.reached
    WHERE r.redrive > (SELECT max(redrive) FROM redrive) - ?2
    ORDER BY r.redrive DESC, item.dead_letter DESC LIMIT ?2
  ) i
  WHERE (SELECT destination FROM delivery WHERE seq = i.seq) = ?1
) d
CROSS JOIN attempt a ON a.seq = d.seq
WHERE a.ended_at >= ?3 AND a.flags & 128 = 0 AND a.fence > 0

-- name: overview_blocked
-- Destinations that are rate limiting us or whose circuit breaker is not closed. $1 now
SELECT name, breaker, breaker_since, breaker_until, blocked_at, blocked_until, blocked_why FROM {schema}.gate
WHERE kind = 2 AND (breaker <> 0 OR blocked_until > $1::bigint)

-- name: overview_blocked_tenant
-- Like overview_blocked, for a tenant's registered destinations. $1 now $2 tenant
SELECT g.name, g.breaker, g.breaker_since, g.breaker_until, g.blocked_at, g.blocked_until, g.blocked_why
FROM {schema}.destination x CROSS JOIN {schema}.gate g
WHERE x.tenant = $2::text AND g.kind = 2 AND g.name = x.destination_id AND (g.breaker <> 0 OR g.blocked_until > $1::bigint)

-- name: overview_went_out
-- Release time and state of a replay's latest items. $1 redrive $2 the replay's cursor $3 limit
SELECT g.opened_at, i.state
FROM (
  SELECT seq, state FROM {schema}.redrive_item WHERE redrive = $1::bigint AND dead_letter <= $2::bigint
  ORDER BY redrive DESC, dead_letter DESC LIMIT $3::bigint
) i
JOIN {schema}.generation g ON g.seq = i.seq AND g.redrive_item = $1::bigint

-- name: overview_accepted
-- Enqueue time of the newest delivery.
SELECT first_queued_at FROM {schema}.delivery ORDER BY seq DESC LIMIT 1

-- name: overview_accepted_tenant
-- Enqueue time of a tenant's newest delivery. $1 tenant
SELECT first_queued_at FROM {schema}.delivery /* INDEXED BY delivery_by_tenant */
WHERE (tenant, seq) >= ($1::text, -1) AND (tenant, seq) <= ($1::text, 9223372036854775807)
ORDER BY tenant DESC, seq DESC LIMIT 1

-- name: overview_destinations
-- The columns of all registered destinations that their health depends on.
SELECT destination_id, tenant, name, enabled, updated_at, disabled_at, disabled_why, probe_at FROM {schema}.destination

-- name: overview_destinations_tenant
-- Like overview_destinations, for one tenant. $1 tenant
SELECT destination_id, tenant, name, enabled, updated_at, disabled_at, disabled_why, probe_at FROM {schema}.destination
WHERE tenant = $1::text

-- name: overview_destination
-- Like overview_destinations, for one destination. $1 destination
SELECT destination_id, tenant, name, enabled, updated_at, disabled_at, disabled_why, probe_at FROM {schema}.destination
WHERE destination_id = $1::text

-- name: overview_destinations_among
-- Like overview_destinations, for the disabled destinations and the given ones. $1 JSON array of IDs
SELECT destination_id, tenant, name, enabled, updated_at, disabled_at, disabled_why, probe_at FROM {schema}.destination
WHERE enabled = 0 OR destination_id IN (SELECT json_array_elements_text($1::text::json))
