-- The counts that `redrive status` shows.

-- name: status_ledger
-- Ledger metadata, ledger time, a capped count of deliveries, and the number of deleted ones. $1 cap
SELECT l.environment, l.created_at, {schema}.clock_us(), (SELECT max(version) FROM {schema}.schema_migration),
       (SELECT count(*) FROM (SELECT 1 FROM {schema}.delivery_state LIMIT $1::bigint) AS stored), (SELECT purged FROM {schema}.retention)
FROM {schema}.ledger l

-- name: count_live
-- Waiting and leased deliveries, up to a cap. $1 cap
SELECT count(*) FROM (
  SELECT 1 FROM {schema}.delivery_state s /* INDEXED BY delivery_state_deadline */ WHERE disposition <= 1
  ORDER BY {ends_at} LIMIT $1::bigint
) AS counted

-- name: routes_unfinished
-- The routes of a handler's waiting and leased deliveries, with one lookup per route. $1 handler
WITH s AS MATERIALIZED (
  SELECT route, min(seq) AS seq FROM {schema}.delivery_state /* INDEXED BY delivery_state_deadline */
  WHERE disposition <= 1 GROUP BY route
)
SELECT s.route FROM s WHERE (SELECT d.handler FROM {schema}.delivery d WHERE d.seq = s.seq) = $1::text

-- name: count_ready
-- Waiting deliveries that are not held, up to a cap. $1 cap
SELECT count(*) FROM (
  SELECT 1 FROM {schema}.delivery_state /* INDEXED BY delivery_state_ready */ WHERE disposition = 0 AND hold = 0
  ORDER BY route, priority, available_at, seq LIMIT $1::bigint
) AS counted

-- name: count_newest
-- Count the newest deliveries by state and hold. $1 deliveries to scan
SELECT disposition, hold, count(*)
FROM (SELECT disposition, hold FROM {schema}.delivery_state ORDER BY seq DESC LIMIT $1::bigint) AS newest
GROUP BY 1, 2

-- name: count_dead_letters (postgres)
-- Capped counts of open, all and replayed dead letters. $1 cap
SELECT (SELECT count(*) FROM (SELECT 1 FROM {schema}.dead_letter WHERE state = 'open'
                              ORDER BY destination, cause, category, dead_letter LIMIT $1::bigint) AS counted),
       (SELECT count(*) FROM (SELECT 1 FROM {schema}.dead_letter ORDER BY dead_letter LIMIT $1::bigint) AS counted),
       (SELECT count(*) FROM (SELECT 1 FROM {schema}.dead_letter WHERE state = 'redriven'
                              ORDER BY dead_letter LIMIT $1::bigint) AS counted)

-- name: count_dead_letters (sqlite)
SELECT (SELECT count(*) FROM (SELECT 1 FROM dead_letter INDEXED BY dead_letter_open WHERE state = 'open' LIMIT ?1)),
       (SELECT count(*) FROM (SELECT 1 FROM dead_letter LIMIT ?1)),
       (SELECT count(*) FROM (SELECT 1 FROM dead_letter INDEXED BY dead_letter_redriven WHERE state = 'redriven' LIMIT ?1))

-- name: leases
-- Lease count, oldest start time and expired lease count. $1 now
SELECT count(*), min(started_at), coalesce(sum((leased_until <= $1::bigint)::integer), 0)
FROM {schema}.delivery_state s /* INDEXED BY delivery_state_leased */
WHERE {is_leased}

-- name: destinations_disabled
-- Disabled destinations and the reasons, without removed ones (see DestinationRow.removed). $1 limit
SELECT destination_id, tenant, name, disabled_at, disabled_why, {destination_code}
FROM {schema}.destination
WHERE enabled = 0 AND replace(name, '~', '') = name
ORDER BY name COLLATE "C", tenant COLLATE "C"
LIMIT $1::bigint

-- name: rejections
SELECT code, sum(count)::bigint FROM {schema}.rejection GROUP BY code ORDER BY code COLLATE "C"

-- name: repeats_total
-- Total duplicate and conflicting enqueues of the newest deliveries that have any. $1 delivery limit
SELECT coalesce(sum(duplicates), 0)::bigint, coalesce(sum(conflicts), 0)::bigint, count(*)
FROM (SELECT sum(duplicates) AS duplicates, sum(conflicts) AS conflicts FROM {schema}.repeat_count
      GROUP BY seq ORDER BY seq DESC LIMIT $1::bigint) AS newest

-- name: receiver_duplicates_total
SELECT coalesce(sum(count), 0)::bigint FROM {schema}.receiver_duplicate
