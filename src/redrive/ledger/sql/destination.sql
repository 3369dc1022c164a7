-- Webhook destinations, their held deliveries, and automatic disabling.

-- name: destination_find
SELECT {destination_columns}
FROM {schema}.destination
WHERE destination_id = $1::text

-- name: destination_find_many
-- $1 JSON array of destination IDs
SELECT {destination_columns}
FROM {schema}.destination WHERE destination_id = ANY (ARRAY(SELECT json_array_elements_text($1::text::json)))

-- name: destination_find_named
SELECT {destination_columns}
FROM {schema}.destination
WHERE tenant = $1::text AND name = $2::text

-- name: destination_list (sqlite)
-- SQLite cannot use the index for "?1 IS NULL OR tenant = ?1". Any blob sorts after any text.
SELECT {destination_columns}
FROM destination
WHERE tenant BETWEEN coalesce(?1, '') AND coalesce(?1, x'00')
ORDER BY tenant, name

-- name: destination_list (postgres)
SELECT {destination_columns}
FROM {schema}.destination
WHERE $1::text IS NULL OR tenant = $1::text
ORDER BY tenant COLLATE "C", name COLLATE "C"

-- name: destination_page
-- $1 after tenant $2 after name $3 last tenant or null $4 limit
SELECT {destination_columns}
FROM {schema}.destination
WHERE (tenant COLLATE "C", name COLLATE "C") > ($1::text, $2::text)
  AND tenant COLLATE "C" <= coalesce($3::text, (SELECT max(d.tenant COLLATE "C") FROM {schema}.destination d))
ORDER BY tenant COLLATE "C", name COLLATE "C" LIMIT $4::bigint

-- name: destination_namesakes
-- The IDs of the destinations with some IDs or names, and of enough others to show whether each of their names is
-- shared. One row may be null.
-- $1 JSON object whose keys are the IDs and names
WITH wanted AS (
  SELECT j.key, coalesce((SELECT d.name FROM {schema}.destination d WHERE d.destination_id = j.key), j.key) AS name
  FROM json_each($1::text::json) j
)
SELECT (SELECT d.destination_id FROM {schema}.destination d WHERE d.destination_id = w.key) FROM wanted w
UNION
SELECT (SELECT d.destination_id FROM {schema}.destination d WHERE d.name = w.name ORDER BY d.tenant LIMIT 1)
FROM wanted w
UNION
SELECT (SELECT d.destination_id FROM {schema}.destination d WHERE d.name = w.name ORDER BY d.tenant DESC LIMIT 1)
FROM wanted w

-- name: destination_names
SELECT destination_id, tenant, name FROM {schema}.destination ORDER BY tenant COLLATE "C", name COLLATE "C"

-- name: destination_insert
INSERT INTO {schema}.destination (destination_id, tenant, name, scope, url, enabled, settings, disabled_at,
                                  disabled_why, created_at, updated_at)
VALUES ($1::text, $2::text, $3::text, $4::text, $5::text, $6::smallint, $7::text, $8::bigint, $9::text, $10::bigint,
        $11::bigint)
ON CONFLICT (tenant, name) DO NOTHING

-- name: destination_update
UPDATE {schema}.destination SET scope = $2::text, url = $3::text, settings = $4::text, updated_at = $5::bigint
WHERE destination_id = $1::text

-- name: destination_credential
-- Destinations that share a credential scope are blocked together. $1 destination $2 credential
UPDATE {schema}.destination SET credential = $2::text WHERE destination_id = $1::text

-- name: destination_policy (postgres)
-- Store a destination's retry policy for fan-out in SQL. $1 destination_id $2 policy_version $3 max_attempts $4 max_age
UPDATE {schema}.destination SET policy_version = $2::bigint, max_attempts = $3::integer, max_age = $4::bigint
WHERE destination_id = $1::text

-- name: destination_enable
UPDATE {schema}.destination SET enabled = $2::smallint, disabled_at = $3::bigint, disabled_why = $4::text,
                                updated_at = $5::bigint, disabled_code = $6::text, coded_why = $4::text
WHERE destination_id = $1::text AND enabled <> $2::smallint

-- name: destination_taken_over
-- Convert an automatic disable to a manual one, or a customer's to an operator's.
-- $1 destination $2 reason $3 now $4 reason code
UPDATE {schema}.destination
SET disabled_why = $2::text, disabled_code = $4::text, coded_why = $2::text, updated_at = $3::bigint, probe_at = NULL,
    probe_seq = NULL
WHERE destination_id = $1::text AND enabled = 0
  AND (probe_at IS NOT NULL OR ({destination_code} = 'customer' AND $4::text <> 'customer'))

-- name: destination_gone
-- Whether the audit log shows that a 410 response disabled the destination in a period. $1 destination $2 start $3 end
SELECT EXISTS (
    SELECT 1 FROM {schema}.audit
    WHERE target = $1::text AND action = 'destination.disable' AND {audit_code} = 'gone'
      AND at + 0 BETWEEN $2::bigint AND $3::bigint
)

-- name: hold_pending
-- Whether a destination has a waiting delivery that is not held. OFFSET 0 prevents subquery flattening, so the
-- destination's deliveries drive the join regardless of statistics.
-- $1 destination
SELECT EXISTS (
  SELECT 1
  FROM (
    SELECT d.seq FROM {schema}.delivery d /* INDEXED BY delivery_by_destination */
    WHERE d.destination = $1::text AND (d.handler = 'webhook' OR d.event_seq + 0 IS NOT NULL) OFFSET 0
  ) AS d CROSS JOIN LATERAL (
    SELECT 1 FROM {schema}.delivery_state s /* NOT INDEXED */
    WHERE s.seq = d.seq AND s.disposition + 0 = 0 AND s.hold + 0 IN (0, 3) OFFSET 0
  ) AS s
)

-- name: hold_destination (postgres)
-- Add or remove the hold on a batch of a destination's waiting deliveries. Locks in seq order and waits for locks. The
-- plan is fixed regardless of statistics: the row comparison rules out a primary key scan of delivery, and a locking
-- subquery is never flattened into a join.
-- $1 destination $2 limit $3 new hold $4 old hold, where 0 also matches 3 (blocked) $5 after seq
UPDATE {schema}.delivery_state SET hold = $3::smallint
WHERE seq = ANY (ARRAY (
  SELECT s.seq
  FROM (
    SELECT d.seq FROM {schema}.delivery d
    WHERE (d.destination, d.seq) > ($1::text, $5::bigint) AND d.destination <= $1::text
      AND (d.handler = 'webhook' OR d.event_seq + 0 IS NOT NULL)
    ORDER BY d.destination, d.seq OFFSET 0
  ) AS d CROSS JOIN LATERAL (
    SELECT s.seq FROM {schema}.delivery_state s
    WHERE s.seq = d.seq AND s.disposition + 0 = 0 AND coalesce(nullif(s.hold, 3), 0) = $4::smallint
    FOR UPDATE
  ) AS s
  LIMIT $2::bigint
))
RETURNING seq, generation, fence

-- name: hold_destination (sqlite)
-- Add or remove the hold on a batch of a destination's waiting deliveries.
-- ?1 destination ?2 limit ?3 new hold ?4 old hold, where 0 also matches 3 (blocked) ?5 after seq
UPDATE delivery_state SET hold = ?3
WHERE seq IN (
  SELECT d.seq FROM delivery d INDEXED BY delivery_by_destination CROSS JOIN delivery_state s ON s.seq = d.seq
  WHERE d.destination = ?1 AND d.seq > ?5
    AND (d.handler = 'webhook' OR d.event_seq + 0 IS NOT NULL) AND s.disposition = 0
    AND coalesce(nullif(s.hold, 3), 0) = ?4
  ORDER BY d.seq LIMIT ?2
)
RETURNING seq, generation, fence

-- name: hold_requeued
-- Hold locked, waiting deliveries for their disabled destination. $1 seqs
UPDATE {schema}.delivery_state SET hold = 1 WHERE seq = ANY ($1::text::bigint[])

-- name: hold_destinations
-- The destination of each flow with held deliveries, by loose index scan. This uses a scalar subquery because, for a
-- join, SQLite may first read all of delivery into a Bloom filter.
WITH RECURSIVE {held_flows}
SELECT (SELECT d.destination FROM {schema}.delivery d
        WHERE d.seq = (SELECT s.seq FROM {schema}.delivery_state s /* INDEXED BY delivery_state_held */
                       WHERE s.hold <> 0 AND s.hold <> 3 AND s.flow = f.flow LIMIT 1))
FROM flow f WHERE f.flow IS NOT NULL

-- name: destination_probe_times
-- The next trial delivery of each automatically disabled destination.
SELECT destination_id, probe_at FROM {schema}.destination WHERE enabled = 0 AND probe_at IS NOT NULL

-- name: destinations_to_tell
-- Automatically disabled destinations that are not announced yet or are due for a trial delivery.
-- The order keeps those that cannot be announced from hiding the others. $1 now $2 limit
SELECT destination_id, tenant, name, disabled_at, disabled_why, coalesce(announced_at, 0) = disabled_at, probe_at
FROM {schema}.destination
WHERE enabled = 0 AND probe_at IS NOT NULL
  AND (announced_at IS NULL OR announced_at <> disabled_at OR probe_at <= $1::bigint)
ORDER BY probe_at LIMIT $2::bigint

-- name: destination_announced
-- $1 destination $2 disabled_at
UPDATE {schema}.destination SET announced_at = $2::bigint WHERE destination_id = $1::text

-- name: destination_probe
-- Set the time and delivery of an automatically disabled destination's next trial.
-- $1 destination $2 probe_at $3 probe_seq
UPDATE {schema}.destination SET probe_at = $2::bigint, probe_seq = $3::bigint WHERE destination_id = $1::text

-- name: probe_pick (postgres)
-- The oldest due delivery that is held for a disabled destination. $1 destination $2 now $3 lowest seq
SELECT s.seq, s.generation, s.fence
FROM (SELECT d.seq FROM {schema}.delivery d
      WHERE d.destination = $1::text AND (d.handler = 'webhook' OR d.event_seq + 0 IS NOT NULL) AND d.seq >= $3::bigint
      ORDER BY d.destination, d.seq OFFSET 0) d
CROSS JOIN LATERAL (SELECT s.seq, s.generation, s.fence FROM {schema}.delivery_state s
                    WHERE s.seq = d.seq AND s.disposition + 0 = 0 AND s.hold + 0 = 1
                      AND s.available_at + 0 <= $2::bigint AND s.deadline_at + 0 > $2::bigint
                      AND s.blocked_at IS NULL FOR UPDATE SKIP LOCKED) s
LIMIT 1

-- name: probe_pick (sqlite)
SELECT s.seq, s.generation, s.fence
FROM delivery d INDEXED BY delivery_by_destination CROSS JOIN delivery_state s ON s.seq = d.seq
WHERE d.destination = ?1 AND (d.handler = 'webhook' OR d.event_seq + 0 IS NOT NULL)
  AND s.disposition = 0 AND s.hold = 1 AND s.available_at <= ?2
  AND s.deadline_at > ?2 AND s.blocked_at IS NULL AND d.seq >= ?3
ORDER BY d.seq LIMIT 1

-- name: probe_next_type
-- The oldest possible probe of the event type that has gone longest without an attempt, among a disabled destination's
-- first possible probe and its newest deliveries. $1 destination $2 now $3 seq of that probe $4 deliveries to read
WITH sample AS MATERIALIZED (
  SELECT (SELECT e.event_type FROM {schema}.event e WHERE e.event_seq = d.event_seq) AS event_type,
         (SELECT max(a.started_at) FROM {schema}.attempt a WHERE a.seq = d.seq) AS attempted_at,
         (SELECT s.seq FROM {schema}.delivery_state s
          WHERE s.seq = d.seq AND s.disposition + 0 = 0 AND s.hold + 0 = 1 AND s.available_at <= $2::bigint
            AND s.deadline_at > $2::bigint AND s.blocked_at IS NULL) AS seq
  FROM (SELECT * FROM (SELECT seq, event_seq FROM {schema}.delivery WHERE destination BETWEEN $1::text AND $1::text
                       ORDER BY destination DESC, seq DESC LIMIT $4::bigint) AS newest
        UNION ALL
        SELECT seq, event_seq FROM {schema}.delivery WHERE seq = $3::bigint) AS d
)
SELECT min(seq) FROM sample GROUP BY event_type HAVING count(seq) > 0 ORDER BY coalesce(max(attempted_at), 0), 1 LIMIT 1

-- name: destination_tried
-- Clear a finished trial delivery. Changes nothing unless it is the destination's current trial. $1 destination $2 seq
UPDATE {schema}.destination SET probe_seq = NULL WHERE destination_id = $1::text AND probe_seq = $2::bigint

-- name: receiver_duplicate_find
SELECT sum(count)::bigint FROM {schema}.receiver_duplicate WHERE destination = $1::text GROUP BY destination

-- name: destination_changes
-- The time and new values of each change to a destination's settings. $1 destination
SELECT at, after FROM {schema}.audit WHERE target = $1::text AND action = 'destination.change'

-- name: receiver_duplicate_since
-- Count receiver-reported duplicates (flag 2) among a destination's newest deliveries.
-- $1 destination $2 ended after $3 deliveries to scan
SELECT count(*)
FROM (SELECT seq FROM {schema}.delivery /* INDEXED BY delivery_by_destination */ WHERE destination = $1::text
      ORDER BY destination DESC, seq DESC LIMIT $3::bigint) d
CROSS JOIN LATERAL (SELECT a.flags, a.ended_at FROM {schema}.attempt a WHERE a.seq = d.seq OFFSET 0) a
WHERE a.flags & 2 <> 0 AND a.ended_at > $2::bigint

-- name: receiver_duplicates
SELECT destination, sum(count)::bigint FROM {schema}.receiver_duplicate GROUP BY destination

-- name: destination_lock
SELECT 1 FROM {schema}.destination WHERE destination_id = $1::text FOR UPDATE

-- name: destination_remove
-- $1 destination $2 new name $3 reason $4 now $5 updated_at
UPDATE {schema}.destination
SET name = $2::text, enabled = 0, disabled_at = $4::bigint, disabled_why = $3::text, updated_at = $5::bigint,
    disabled_code = 'other', coded_why = $3::text, probe_at = NULL, probe_seq = NULL
WHERE destination_id = $1::text

-- name: removal_counts
-- A destination's waiting and running deliveries, and its open dead letters. $1 destination
SELECT count(CASE WHEN s.disposition = 0 THEN 1 END), count(CASE WHEN s.disposition = 1 THEN 1 END),
       (SELECT count(*) FROM {schema}.dead_letter x WHERE x.destination = $1::text AND x.state = 'open')
FROM {schema}.delivery_state s CROSS JOIN {schema}.delivery d
WHERE s.disposition <= 1 AND d.seq = s.seq AND d.destination = $1::text
  AND (d.handler = 'webhook' OR d.event_seq + 0 IS NOT NULL)

-- name: removal_pending
-- A destination's unfinished deliveries. $1 destination $2 after seq $3 limit
SELECT d.seq FROM {schema}.delivery d
WHERE d.destination = $1::text AND d.seq > $2::bigint AND (d.handler = 'webhook' OR d.event_seq + 0 IS NOT NULL)
  AND (SELECT s.disposition FROM {schema}.delivery_state s WHERE s.seq = d.seq) <= 1
ORDER BY d.seq LIMIT $3::bigint

-- name: destination_settings_set
-- Store a change that neither producers nor senders need to reload. $1 destination $2 settings
UPDATE {schema}.destination SET settings = $2::text WHERE destination_id = $1::text
