-- Limit scopes (gates): their limits, blocks, names and history.

-- name: limit_scopes_lock (postgres)
-- Claims hold this lock in shared mode, so an exclusive holder changes limits only between claims.
SELECT pg_advisory_xact_lock({schema}.gates_key())

-- name: limit_scopes_lock (sqlite)
-- No-op: the transaction already holds SQLite's write lock.
SELECT 1

-- name: limit_scopes_lock_shared (postgres)
-- Keep limits from changing, as a claim does.
SELECT pg_advisory_xact_lock_shared({schema}.gates_key())

-- name: limit_scopes_lock_shared (sqlite)
SELECT 1

-- name: limit_scope_rows_lock (postgres)
-- Lock gate rows in primary key order, as claims do. $1 [{kind, name}]
SELECT g.gate FROM {schema}.gate g
WHERE (g.kind, g.name) IN (SELECT j.kind, j.name FROM json_to_recordset($1::text::json) j (kind smallint, name text))
ORDER BY g.gate FOR UPDATE

-- name: limit_scopes_make (postgres)
-- Insert any missing gate rows, in the given order. $1 [{kind, name}]
INSERT INTO {schema}.gate (kind, name)
SELECT j.kind, j.name
FROM ROWS FROM (json_to_recordset($1::text::json) AS (kind smallint, name text)) WITH ORDINALITY j (kind, name, o)
ORDER BY j.o
ON CONFLICT (kind, name) DO NOTHING

-- name: limit_scope_find
-- One gate, as StoredScope. $1 kind $2 name
SELECT {gate_columns}
FROM {schema}.gate g WHERE g.kind = $1::smallint AND g.name = $2::text

-- name: limit_scope_find_many
-- The gates of any kind with these names, as StoredScope. $1 JSON object whose keys are the names
SELECT {gate_columns}
FROM {schema}.gate g WHERE g.kind IN (0, 1, 2, 3, 4) AND g.name = ANY (ARRAY(SELECT key FROM json_each($1::text::json)))

-- name: limit_scope_list
-- The gates of one origin, or else all except the inherited ones, as StoredScope. $1 kind or null $2 origin or null
SELECT {gate_columns}
FROM {schema}.gate g
WHERE ($1::smallint IS NULL OR g.kind = $1::smallint)
  AND CASE WHEN $2::text IS NULL THEN coalesce(g.origin, '') <> 'inherited' ELSE g.origin = $2::text END
ORDER BY g.kind, g.name

-- name: limit_scope_page
-- The names of one kind's gates, except the inherited ones.
-- $1 kind $2 after name, or null $3 1 for tenants' gates for one handler, or 0 for the others $4 limit
-- $5 the separator of handler and tenant
SELECT g.name FROM {schema}.gate g
WHERE g.kind = $1::smallint AND g.name >= coalesce($2::text, '') AND ($2::text IS NULL OR g.name <> $2::text)
  AND coalesce(g.origin, '') <> 'inherited'
  AND CASE WHEN g.kind = 3 AND replace(g.name, $5::text, '') <> g.name THEN 1 ELSE 0 END = $3::integer
ORDER BY g.name LIMIT $4::bigint

-- name: limit_scope_list_blocked
-- The gates that are blocked or whose circuit breaker is not closed, as StoredScope. $1 now
SELECT {gate_columns}
FROM {schema}.gate g WHERE g.blocked_until > $1::bigint OR g.breaker <> 0 ORDER BY g.kind, g.name

-- name: limit_scope_capacities
-- The columns that decide how many attempts each gate allows, except for idle inherited ones. A busy rate limit's bucket
-- is also full until the next claim, so it counts as idle only after one more interval, or at most a second. $1 now
SELECT g.kind, g.name, g.origin, g.exempt, g.interval_ns, g.burst, g.tat_ns, g.breaker,
       greatest(g.paused_until, g.blocked_until, CASE WHEN g.breaker <> 0 THEN g.breaker_until ELSE 0 END),
       CASE WHEN g.concurrency IS NOT NULL THEN g.concurrency - (
         SELECT count(*) FROM {schema}.permit p JOIN {schema}.delivery_state s ON s.seq = p.seq
         WHERE p.gate = g.gate AND p.given_away = 0 AND s.fence = p.fence AND s.disposition + 0 = 1) END
FROM {schema}.gate g
WHERE coalesce(g.origin, '') <> 'inherited' OR g.tat_ns > $1::bigint * 1000 - least(g.interval_ns, 1000000000)
   OR (SELECT 1 FROM {schema}.permit p JOIN {schema}.delivery_state s ON s.seq = p.seq
       WHERE p.gate = g.gate AND s.fence = p.fence AND s.disposition + 0 = 1 LIMIT 1) IS NOT NULL

-- name: limit_scope_seen
-- Whether a scope has a gate row, or its name appears in any worker, delivery or destination. $1 kind $2 name
SELECT EXISTS (SELECT 1 FROM {schema}.gate WHERE kind = $1::smallint AND name = $2::text) OR CASE $1::smallint
  WHEN 1 THEN EXISTS (SELECT 1 FROM {schema}.worker w, json_array_elements(w.routes::json) AS r (value)
                      WHERE r.value ->> 0 = $2::text)
              OR EXISTS (SELECT 1 FROM {schema}.work_counter WHERE handler = $2::text AND handler LIKE 'http/%')
  WHEN 2 THEN EXISTS (SELECT 1 FROM {schema}.delivery WHERE destination = $2::text)
  WHEN 3 THEN EXISTS (SELECT 1 FROM {schema}.delivery WHERE tenant = $2::text)
              OR EXISTS (SELECT 1 FROM {schema}.destination WHERE tenant = $2::text)
  ELSE EXISTS (SELECT 1 FROM {schema}.destination WHERE credential = $2::text)
END

-- name: limit_scope_name_in_use
-- Whether a delivery or destination has this job destination, tenant or credential scope. $1 kind $2 name
SELECT CASE $1::smallint
  WHEN 2 THEN EXISTS (SELECT 1 FROM {schema}.delivery WHERE destination = $2::text)
  WHEN 3 THEN EXISTS (SELECT 1 FROM {schema}.delivery WHERE tenant = $2::text)
              OR EXISTS (SELECT 1 FROM {schema}.destination WHERE tenant = $2::text)
  ELSE EXISTS (SELECT 1 FROM {schema}.destination WHERE credential = $2::text)
END

-- name: tenant_has_delivery
-- $1 tenant
SELECT 1 FROM {schema}.delivery WHERE tenant = $1::text LIMIT 1

-- name: limit_scope_names (postgres)
-- Known scope names of one kind, including at most 10,000 taken from deliveries. $1 kind
WITH RECURSIVE
d (name) AS (
  (SELECT destination FROM {schema}.delivery WHERE $1::smallint = 2 AND destination > '' ORDER BY destination LIMIT 1)
  UNION ALL
  SELECT (SELECT x.destination FROM {schema}.delivery x WHERE x.destination > d.name ORDER BY x.destination LIMIT 1)
  FROM d WHERE d.name IS NOT NULL
),
t (name) AS (
  (SELECT tenant FROM {schema}.delivery WHERE $1::smallint = 3 ORDER BY tenant LIMIT 1)
  UNION ALL
  SELECT (SELECT x.tenant FROM {schema}.delivery x WHERE x.tenant > t.name ORDER BY x.tenant LIMIT 1)
  FROM t WHERE t.name IS NOT NULL
)
(SELECT name FROM d WHERE name IS NOT NULL LIMIT 10000)
UNION (SELECT name FROM t WHERE name IS NOT NULL LIMIT 10000)
UNION SELECT name FROM {schema}.gate WHERE kind = $1::smallint AND name !~ '^[*]?$|[\x1e\x1f]'
UNION SELECT CASE $1::smallint WHEN 2 THEN name WHEN 3 THEN tenant ELSE credential END
      FROM {schema}.destination
      WHERE $1::smallint = 2 OR ($1::smallint = 3 AND tenant <> '') OR ($1::smallint = 4 AND credential IS NOT NULL)
UNION SELECT r ->> 0 FROM {schema}.worker w, json_array_elements(w.routes::json) r WHERE $1::smallint = 1

-- name: limit_scope_names (sqlite)
WITH RECURSIVE
d (name) AS (
  SELECT min(destination) FROM delivery WHERE ?1 = 2 AND destination > ''
  UNION ALL
  SELECT (SELECT min(x.destination) FROM delivery x WHERE x.destination > d.name) FROM d WHERE d.name IS NOT NULL
  LIMIT 10000
),
t (name) AS (
  SELECT min(tenant) FROM delivery WHERE ?1 = 3
  UNION ALL
  SELECT (SELECT min(x.tenant) FROM delivery x WHERE x.tenant > t.name) FROM t WHERE t.name IS NOT NULL
  LIMIT 10000
)
SELECT name FROM d WHERE name IS NOT NULL
UNION SELECT name FROM t WHERE name IS NOT NULL
UNION SELECT name FROM gate WHERE kind = ?1 AND name NOT IN ('', '*') AND instr(name, char(30)) + instr(name, char(31)) = 0
UNION SELECT CASE ?1 WHEN 2 THEN name WHEN 3 THEN tenant ELSE credential END
      FROM destination WHERE ?1 = 2 OR (?1 = 3 AND tenant <> '') OR (?1 = 4 AND credential IS NOT NULL)
UNION SELECT json_extract(r.value, '$[0]') FROM worker w, json_each(w.routes) r WHERE ?1 = 1

-- name: credential_of
-- The credential scope of a webhook destination. $1 destination
SELECT credential FROM {schema}.destination WHERE destination_id = $1::text

-- name: destinations_of_credentials
-- The webhook destinations of these credential scopes, each with its scope. $1 JSON object whose keys are the scopes
SELECT destination_id, credential FROM {schema}.destination
WHERE credential IN (SELECT key FROM json_each($1::text::json)) ORDER BY destination_id

-- name: limit_scope_set
-- Set a scope's limits. Changing the rate or burst resets the token bucket to full.
-- $1 kind $2 name $3 tokens $4 per_us $5 interval_ns $6 burst $7 concurrency $8 weight $9 max_waiting $10 when_full $11
-- origin $12 actor $13 now $14 exempt
INSERT INTO {schema}.gate AS g (kind, name, tokens, per_us, interval_ns, burst, concurrency, weight, max_waiting,
                                when_full, origin, limited_by, limited_at, exempt)
VALUES ($1::smallint, $2::text, $3::integer, $4::bigint, $5::bigint, $6::integer, $7::integer, $8::integer, $9::bigint,
        $10::smallint, $11::text, $12::text, $13::bigint, $14::smallint)
ON CONFLICT (kind, name) DO UPDATE
SET tokens = excluded.tokens, per_us = excluded.per_us, interval_ns = excluded.interval_ns, burst = excluded.burst,
    concurrency = excluded.concurrency, weight = excluded.weight, max_waiting = excluded.max_waiting,
    when_full = excluded.when_full, origin = excluded.origin, limited_by = excluded.limited_by,
    limited_at = excluded.limited_at, exempt = excluded.exempt,
    tat_ns = CASE WHEN g.interval_ns = excluded.interval_ns AND g.burst = excluded.burst THEN g.tat_ns ELSE 0 END
RETURNING gate

-- name: inherited_set
-- Set an inherited gate's limits, as limit_scope_set does.
-- $1 kind $2 name $3 tokens $4 per_us $5 interval_ns $6 burst $7 concurrency
INSERT INTO {schema}.gate AS g (kind, name, tokens, per_us, interval_ns, burst, concurrency, origin)
VALUES ($1::smallint, $2::text, $3::integer, $4::bigint, $5::bigint, $6::integer, $7::integer, 'inherited')
ON CONFLICT (kind, name) DO UPDATE
SET tokens = excluded.tokens, per_us = excluded.per_us, interval_ns = excluded.interval_ns, burst = excluded.burst,
    concurrency = excluded.concurrency,
    tat_ns = CASE WHEN g.interval_ns = excluded.interval_ns AND g.burst = excluded.burst THEN g.tat_ns ELSE 0 END

-- name: limit_scopes_paced
-- Scopes with an adaptive rate limit.
SELECT kind, name, tokens, per_us, limited_at FROM {schema}.gate WHERE origin = 'answers'

-- name: limit_scope_block
-- Block a scope until a given time, keeping any longer block. $1 kind $2 name $3 now $4 until $5 why
INSERT INTO {schema}.gate AS g (kind, name, blocked_at, blocked_until, blocked_why)
VALUES ($1::smallint, $2::text, $3::bigint, $4::bigint, $5::text)
ON CONFLICT (kind, name) DO UPDATE
SET blocked_at = CASE WHEN g.blocked_until > $3::bigint THEN g.blocked_at ELSE $3::bigint END,
    blocked_why = CASE WHEN g.blocked_until > $4::bigint THEN g.blocked_why ELSE $5::text END,
    blocked_until = greatest(g.blocked_until, $4::bigint)

-- name: limit_scope_unblock
-- $1 kind $2 name $3 now
UPDATE {schema}.gate SET blocked_until = 0, blocked_at = NULL, blocked_why = NULL
WHERE kind = $1::smallint AND name = $2::text AND blocked_until > $3::bigint

-- name: limit_scopes_set_back (sqlite)
-- After a clock repair, refill token buckets and end block and circuit breaker waits. ?1 now
UPDATE gate SET tat_ns = min(tat_ns, ?1 * 1000), blocked_until = min(blocked_until, ?1), breaker_until = min(breaker_until, ?1),
                probe_deadline = NULL

-- name: cleanup_due (postgres)
-- Whether cleanup has work: an ended pause to process, an unused gate row, expired history, or many per-session
-- rejection counters.
-- $1 now $2 history cutoff
SELECT EXISTS (SELECT 1 FROM {schema}.pause WHERE swept_at IS NULL AND coalesce(ended_at, until_at) <= $1::bigint)
  OR EXISTS (SELECT 1 FROM {schema}.gate
             WHERE origin IS NULL AND blocked_until <= $1::bigint AND pause IS NULL AND breaker = 0)
  OR coalesce((SELECT at < $2::bigint FROM {schema}.gate_event ORDER BY gate_event LIMIT 1), false)
  OR (SELECT count(*) FROM {schema}.rejection WHERE session <> 0) > 1000

-- name: cleanup_due (sqlite)
SELECT EXISTS (SELECT 1 FROM pause WHERE swept_at IS NULL AND coalesce(ended_at, until_at) <= ?1)
  OR EXISTS (SELECT 1 FROM gate
             WHERE origin IS NULL AND blocked_until <= ?1 AND pause IS NULL AND breaker = 0)
  OR coalesce((SELECT at < ?2 FROM gate_event ORDER BY gate_event LIMIT 1), false)

-- name: rejections_fold (postgres)
-- Merge the rejection counters of closed sessions. Each session has its own rows to avoid lock contention.
WITH gone AS (
  DELETE FROM {schema}.rejection r
  WHERE r.session <> 0 AND NOT EXISTS (SELECT 1 FROM pg_stat_activity a WHERE a.pid = r.session)
  RETURNING r.code, r.count
)
INSERT INTO {schema}.rejection AS r (code, session, count)
SELECT g.code, 0, sum(g.count) FROM gone g GROUP BY g.code ORDER BY g.code
ON CONFLICT (code, session) DO UPDATE SET count = r.count + excluded.count

-- name: rejections_fold (sqlite)
-- No-op: SQLite keeps a single row per error code.
DELETE FROM rejection WHERE 0

-- name: limit_scope_tidy
-- Delete gate rows without restrictions. A locked row is either about to get one or is deleted next time. $1 now
DELETE FROM {schema}.gate
WHERE gate = ANY (ARRAY(
  SELECT g.gate FROM {schema}.gate g
  WHERE g.origin IS NULL AND g.blocked_until <= $1::bigint AND g.pause IS NULL AND g.breaker = 0
  FOR UPDATE SKIP LOCKED))
RETURNING gate

-- name: limit_scopes_idle
-- The gates without a running attempt that have permits left over, or that are inherited and have a full bucket.
-- $1 now
SELECT g.gate FROM {schema}.gate g
WHERE coalesce((SELECT max(coalesce((SELECT 1 FROM {schema}.delivery_state s
                                     WHERE s.seq = p.seq AND s.fence = p.fence AND s.disposition + 0 = 1), 0)) = 0
                FROM {schema}.permit p WHERE p.gate = g.gate),
               g.origin = 'inherited' AND g.tat_ns <= $1::bigint * 1000)
ORDER BY g.gate

-- name: limit_scopes_try_lock
-- Lock those of the gates that no claim is using. $1 gates
SELECT g.gate FROM {schema}.gate g WHERE g.gate = ANY (ARRAY(SELECT k.value FROM unnest($1::text::bigint[]) AS k (value)))
FOR UPDATE SKIP LOCKED

-- name: inherited_delete
-- Delete those of the locked gates that are inherited, and have no permit and a full bucket. $1 gates $2 now
DELETE FROM {schema}.gate AS g
WHERE g.gate = ANY (ARRAY(SELECT k.value FROM unnest($1::text::bigint[]) AS k (value)))
  AND g.origin = 'inherited' AND g.tat_ns <= $2::bigint * 1000
  AND (SELECT p.seq FROM {schema}.permit p WHERE p.gate = g.gate LIMIT 1) IS NULL

-- name: limit_scope_templates (postgres)
-- The scopes named *, with or without a handler.
SELECT kind, name FROM {schema}.gate WHERE name = '*' OR right(name, 2) = chr(31) || '*'

-- name: limit_scope_templates (sqlite)
SELECT kind, name FROM gate INDEXED BY gate_template WHERE name = '*' OR substr(name, -2) = char(31, 42)

-- name: limit_scopes_of_handlers (postgres)
-- The stored names of a tenant's scopes for single handlers. $1 tenant
SELECT name FROM {schema}.gate WHERE kind = 3 AND strpos(name, chr(31)) > 0 AND split_part(name, chr(31), 2) = $1::text

-- name: limit_scopes_of_handlers (sqlite)
SELECT name FROM gate INDEXED BY gate_by_tenant
WHERE kind = 3 AND instr(name, char(31)) > 0 AND substr(name, instr(name, char(31)) + 1) = ?1

-- name: delivery_names (sqlite)
-- The handler, destination and tenant of these deliveries. ?1 seqs (JSON array)
SELECT d.handler, d.destination, d.tenant FROM json_each(?1) c CROSS JOIN delivery d ON d.seq = c.value

-- name: limit_scope_events
-- A scope's history, newest first. $1 kind $2 name $3 limit
SELECT at, until_at, what, why FROM {schema}.gate_event WHERE kind = $1::smallint AND name = $2::text
ORDER BY gate_event DESC LIMIT $3::bigint

-- name: limit_scope_event_insert
-- $1 at $2 until_at $3 kind $4 name $5 what $6 why
INSERT INTO {schema}.gate_event (at, until_at, kind, name, what, why)
VALUES ($1::bigint, $2::bigint, $3::smallint, $4::text, $5::text, $6::text)

-- name: limit_scope_events_prune
-- Delete a batch of expired scope history. $1 before $2 limit
DELETE FROM {schema}.gate_event
WHERE gate_event = ANY (ARRAY(SELECT gate_event FROM {schema}.gate_event ORDER BY gate_event LIMIT $2::bigint))
  AND at < $1::bigint
