-- Pauses, and the deadline extensions that compensate for paused time.

-- name: pause_insert
-- $1 kind $2 name $3 stops age $4 now $5 until $6 actor $7 reason
INSERT INTO {schema}.pause (kind, name, stops_age, paused_at, until_at, actor, reason)
VALUES ($1::smallint, $2::text, $3::smallint, $4::bigint, $5::bigint, $6::text, $7::text)
RETURNING pause

-- name: pause_scope
-- Mark a scope as paused. $1 kind $2 name $3 pause $4 until
INSERT INTO {schema}.gate (kind, name, pause, paused_until)
VALUES ($1::smallint, $2::text, $3::bigint, $4::bigint)
ON CONFLICT (kind, name) DO UPDATE SET pause = excluded.pause, paused_until = excluded.paused_until

-- name: pause_scope_open
-- Clear a scope's pause, unless another pause has replaced it. $1 kind $2 name $3 pause
UPDATE {schema}.gate SET pause = NULL, paused_until = 0
WHERE kind = $1::smallint AND name = $2::text AND pause = $3::bigint

-- name: pause_at
-- A scope's current pause, as pauses.view. $1 kind $2 name
SELECT p.pause, p.kind, p.name, p.stops_age, p.paused_at, p.until_at,
       p.actor, p.reason, p.ended_at, p.ended_by, p.ended_why, p.swept_seq
FROM {schema}.gate g CROSS JOIN {schema}.pause p
WHERE g.kind = $1::smallint AND g.name = $2::text AND p.pause = g.pause

-- name: pause_of
-- A scope's pause history, newest first, as pauses.view. $1 kind $2 name $3 limit
SELECT {pause_columns}
FROM {schema}.pause WHERE kind = $1::smallint AND name = $2::text ORDER BY pause DESC LIMIT $3::bigint

-- name: pause_list
-- The pauses that have not been ended, as pauses.view. Some may have expired.
SELECT {pause_columns}
FROM {schema}.pause WHERE swept_at IS NULL AND ended_at IS NULL ORDER BY pause

-- name: pause_stops_age
-- Whether any pause stops aging, or did and still has deadlines to extend.
SELECT EXISTS (SELECT 1 FROM {schema}.pause WHERE swept_at IS NULL AND stops_age = 1)

-- name: pauses_stopping_age
-- The pauses of pause_stops_age, as pauses.view.
SELECT {pause_columns}
FROM {schema}.pause WHERE swept_at IS NULL AND stops_age = 1 ORDER BY pause

-- name: pauses_stopping_age_named
-- Like pauses_stopping_age, for the scopes of any kind with these names. $1 JSON object whose keys are the names
SELECT {pause_columns}
FROM {schema}.pause
WHERE swept_at IS NULL AND stops_age = 1 AND kind IN (0, 1, 2, 3, 4) AND name IN (SELECT key FROM json_each($1::text::json))

-- name: pause_next
-- Lock the first unlocked pause that is over but not fully processed, as pauses.view. $1 now
SELECT {pause_columns}
FROM {schema}.pause WHERE swept_at IS NULL AND coalesce(ended_at, until_at) <= $1::bigint
ORDER BY pause LIMIT 1
FOR UPDATE SKIP LOCKED

-- name: pause_lock
-- Lock an ended pause that still has deadlines to extend, as pauses.view. $1 pause
SELECT {pause_columns}
FROM {schema}.pause WHERE pause = $1::bigint AND swept_at IS NULL AND ended_at IS NOT NULL
FOR UPDATE

-- name: pause_end
-- End a pause. If it stopped aging, swept_at stays null until all deadlines are extended.
-- $1 pause $2 ended_at $3 actor $4 reason $5 now
UPDATE {schema}.pause
SET ended_at = $2::bigint, ended_by = $3::text, ended_why = $4::text,
    swept_at = CASE WHEN stops_age = 0 THEN $5::bigint END
WHERE pause = $1::bigint AND ended_at IS NULL

-- name: pause_for_disabled_time
-- Record the time for which an operator has disabled a destination as an ended pause, so that deadlines are extended.
-- age_rows has the same conditions. $1 destination $2 now $3 system actor $4 actor who enables it
INSERT INTO {schema}.pause (kind, name, stops_age, paused_at, actor, reason, ended_at, ended_by, ended_why)
SELECT 2, x.destination_id, 1, x.disabled_at, $3::text, 'disabled', $2::bigint, $4::text, 'enabled'
FROM {schema}.destination x
WHERE x.destination_id = $1::text AND x.enabled = 0 AND x.probe_at IS NULL AND x.disabled_at < $2::bigint
  AND NOT EXISTS (SELECT 1 FROM {schema}.managed_endpoint e WHERE e.destination_id = x.destination_id)

-- name: pause_swept
-- Store the progress of extending deadlines. $1 pause $2 last seq processed $3 completion time, or null
UPDATE {schema}.pause SET swept_seq = $2::bigint, swept_at = $3::bigint WHERE pause = $1::bigint

-- name: age_seqs_all (postgres)
-- The next batch of deliveries: count, last seq, and the unfinished seqs as a JSON array. $1 after seq $2 limit
SELECT count(*), max(seq), coalesce(json_agg(seq ORDER BY seq) FILTER (WHERE live), '[]')::text
FROM (
  SELECT seq, disposition + 0 <= 1 AS live FROM {schema}.delivery_state
  WHERE seq > $1::bigint ORDER BY seq LIMIT $2::bigint
) AS part

-- name: age_seqs_all (sqlite)
SELECT count(*), max(seq), json_group_array(seq) FILTER (WHERE live)
FROM (SELECT seq, disposition <= 1 AS live FROM delivery_state WHERE seq > ?1 ORDER BY seq LIMIT ?2)

-- name: age_seqs_destination (postgres)
-- Like age_seqs_all, for one destination. $1 after seq $2 limit $3 destination
SELECT count(*), max(seq), coalesce(json_agg(seq ORDER BY seq) FILTER (WHERE live), '[]')::text
FROM (
  SELECT d.seq, (SELECT s.disposition + 0 <= 1 FROM {schema}.delivery_state s WHERE s.seq = d.seq) AS live
  FROM (
    SELECT d.seq FROM {schema}.delivery d
    WHERE (d.destination, d.seq) > ($3::text, $1::bigint) AND d.destination <= $3::text
    ORDER BY d.destination, d.seq LIMIT $2::bigint
  ) AS d
) AS part

-- name: age_seqs_destination (sqlite)
SELECT count(*), max(seq), json_group_array(seq) FILTER (WHERE live)
FROM (
  SELECT d.seq, (SELECT s.disposition <= 1 FROM delivery_state s WHERE s.seq = d.seq) AS live
  FROM delivery d INDEXED BY delivery_by_destination
  WHERE d.destination = ?3 AND d.seq > ?1 ORDER BY d.seq LIMIT ?2
)

-- name: age_seqs_tenant (postgres)
-- Like age_seqs_all, for one tenant. $1 after seq $2 limit $3 tenant
SELECT count(*), max(seq), coalesce(json_agg(seq ORDER BY seq) FILTER (WHERE live), '[]')::text
FROM (
  SELECT d.seq, (SELECT s.disposition + 0 <= 1 FROM {schema}.delivery_state s WHERE s.seq = d.seq) AS live
  FROM (
    SELECT d.seq FROM {schema}.delivery d
    WHERE (d.tenant, d.seq) > ($3::text, $1::bigint) AND d.tenant <= $3::text
    ORDER BY d.tenant, d.seq LIMIT $2::bigint
  ) AS d
) AS part

-- name: age_seqs_tenant (sqlite)
SELECT count(*), max(seq), json_group_array(seq) FILTER (WHERE live)
FROM (
  SELECT d.seq, (SELECT s.disposition <= 1 FROM delivery_state s WHERE s.seq = d.seq) AS live
  FROM delivery d INDEXED BY delivery_by_tenant
  WHERE d.tenant = ?3 AND d.seq > ?1 ORDER BY d.seq LIMIT ?2
)

-- name: age_rows
-- The inputs for extending deadlines, as pauses.Aging. Locks in the given order and skips locked rows.
-- Merging moves a job's due time and passes its age on, so that age is counted back from the deadline.
-- $1 JSON array of seqs
SELECT s.seq, s.disposition, s.generation, s.fence, s.started_at, s.deadline_at, d.handler, d.destination, d.tenant,
       (SELECT x.credential FROM {schema}.destination x
        WHERE x.destination_id = d.destination AND d.handler = 'webhook'),
       CASE WHEN s.generation = 0 AND d.if_pending IS NOT NULL
            THEN greatest(d.first_queued_at, s.deadline_at % 30000000000000000 - (
              SELECT (p.spec::json ->> 'max_age')::bigint FROM {schema}.policy p WHERE p.version = d.policy_version))
            WHEN s.generation = 0 THEN greatest(d.first_due_at, d.first_queued_at)
            ELSE (SELECT g.opened_at FROM {schema}.generation g
                  WHERE g.seq = s.seq AND g.generation = s.generation) END,
       coalesce((SELECT max(t.at) FROM {schema}.transition t
                 WHERE t.seq = s.seq AND t.kind = 'age_extended' AND t.category IS NULL
                   AND t.generation = s.generation), 0),
       (SELECT o.pool FROM {schema}.job_options o WHERE o.seq = s.seq),
       CASE s.hold
         WHEN 2 THEN (SELECT coalesce(max(t.at), 0) FROM {schema}.transition t WHERE t.seq = s.seq AND t.kind = 'held')
         WHEN 1 THEN (SELECT x.disabled_at FROM {schema}.destination x
                      WHERE x.destination_id = d.destination AND x.enabled = 0 AND x.probe_at IS NULL
                        AND NOT EXISTS (SELECT 1 FROM {schema}.managed_endpoint e WHERE e.destination_id = x.destination_id))
       END
FROM json_array_elements_text($1::text::json) AS j (value)
CROSS JOIN LATERAL (
  SELECT s.seq, s.disposition, s.generation, s.fence, s.started_at, s.deadline_at, s.hold
  FROM {schema}.delivery_state s WHERE s.seq = j.value::bigint FOR UPDATE SKIP LOCKED
) AS s
CROSS JOIN LATERAL (
  SELECT d.handler, d.destination, d.tenant, d.first_due_at, d.first_queued_at, d.if_pending, d.policy_version
  FROM {schema}.delivery d WHERE d.seq = s.seq OFFSET 0
) AS d

-- name: age_extend (postgres)
-- Extend the deadlines of waiting deliveries. $1 JSON array of [seq, microseconds, generation, fence]
UPDATE {schema}.delivery_state s SET deadline_at = s.deadline_at + j.amount
FROM (SELECT (e.row ->> 0)::bigint AS seq, (e.row ->> 1)::bigint AS amount
      FROM json_array_elements($1::text::json) AS e (row) OFFSET 0) AS j
WHERE s.seq = j.seq AND s.disposition + 0 = 0
RETURNING s.seq

-- name: age_extend (sqlite)
UPDATE delivery_state SET deadline_at = deadline_at + j.amount
FROM (SELECT value ->> 0 AS seq, value ->> 1 AS amount FROM json_each(?1)) j
WHERE delivery_state.seq = j.seq AND disposition + 0 = 0
RETURNING delivery_state.seq

-- name: age_note
-- Record deadline extensions in the history. $1 the JSON passed to age_extend $2 now
INSERT INTO {schema}.transition (seq, at, kind, generation, fence, amount)
SELECT (e.value ->> 0)::bigint, $2::bigint, 'age_extended', (e.value ->> 2)::integer, (e.value ->> 3)::bigint,
       (e.value ->> 1)::bigint
FROM json_array_elements($1::text::json) AS e (value)
