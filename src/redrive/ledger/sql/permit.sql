-- Rate limit tokens, concurrency permits and circuit breaker trials. PostgreSQL acquires these in its claim function.

-- name: gates_over (sqlite)
-- The gate rows that apply to these deliveries. A circuit breaker trial lasts as long as its lease is extended.
-- ?1 seqs (JSON array) ?2 the kinds of the names below: the last three are needed only beside a template
SELECT json_group_array(json_array(o, gate, kind, weight, interval_ns, burst, tat_ns, concurrency, blocked_until,
                                   paused_until, breaker, max(breaker_until, coalesce(
                                     (SELECT s.leased_until FROM delivery_state s
                                      WHERE s.seq = probe_seq AND s.fence = probe_fence AND s.disposition = 1
                                        AND breaker = 2), 0)), waiters))
FROM (
  SELECT c.key AS o, g.*
  FROM json_each(?1) c CROSS JOIN delivery d ON d.seq = c.value CROSS JOIN json_each(?2) v
  CROSS JOIN gate g ON g.kind = v.value AND g.name = CASE v.key
    WHEN 0 THEN '' WHEN 1 THEN d.handler WHEN 2 THEN d.destination WHEN 3 THEN d.tenant
    WHEN 4 THEN (SELECT x.credential FROM destination x WHERE x.destination_id = d.destination AND d.handler = 'webhook')
    WHEN 5 THEN (SELECT j.pool FROM job_options j WHERE j.seq = d.seq AND j.pool GLOB 'django.*' AND j.pool <> d.handler)
    WHEN 6 THEN d.handler || char(31) || d.tenant
    WHEN 7 THEN char(30) || d.tenant WHEN 8 THEN char(30) || d.handler || char(31) || d.tenant
    ELSE CASE WHEN d.handler = 'webhook' THEN char(30) || d.destination END END
)

-- name: limit_scope_spend
-- Consume tokens of a locked rate limit. $1 gate $2 the time at which its bucket is full again, in nanoseconds
UPDATE {schema}.gate SET tat_ns = $2::bigint WHERE gate = $1::bigint

-- name: limit_scope_set_waiters (sqlite)
-- ?1 gate ?2 waiters
UPDATE gate SET waiters = ?2 WHERE gate = ?1

-- name: limit_scope_probe (sqlite)
-- Make a circuit breaker half-open and record its trial delivery. ?1 gate ?2 seq ?3 until ?4 now
UPDATE gate SET breaker_since = CASE WHEN breaker = 2 THEN breaker_since ELSE ?4 END, breaker = 2, breaker_until = ?3,
                probe_seq = ?2, probe_fence = (SELECT fence FROM delivery_state WHERE seq = ?2)
WHERE gate = ?1
RETURNING kind, name

-- name: permits_held (sqlite)
-- Count the permits held in each scope. ?1 gates (JSON array)
SELECT gate, count(*) FROM permit
WHERE gate IN (SELECT value FROM json_each(?1)) AND given_away = 0 GROUP BY gate

-- name: permits_take (sqlite)
-- Acquire permits for new leases. ?1 [[gate, seq], ...] (JSON)
INSERT OR REPLACE INTO permit (gate, seq, fence, given_away)
SELECT json_extract(c.value, '$[0]'), s.seq, s.fence, 0
FROM json_each(?1) c CROSS JOIN delivery_state s ON s.seq = json_extract(c.value, '$[1]')

-- name: permits_give_away (sqlite)
-- Revoke the permits of expired leases for reuse. These leases can no longer be extended. ?1 gates (JSON array) ?2 now
UPDATE permit SET given_away = 1
WHERE gate IN (SELECT value FROM json_each(?1)) AND given_away = 0
  AND EXISTS (SELECT 1 FROM delivery_state s
              WHERE s.seq = permit.seq AND s.fence = permit.fence AND s.disposition = 1 AND s.leased_until <= ?2)

-- name: permits_prune
-- Delete the permits of leases that have ended. The gates must be locked. $1 gates
DELETE FROM {schema}.permit AS p
WHERE p.gate = ANY (ARRAY(SELECT k.value FROM unnest($1::text::bigint[]) AS k (value)))
  AND (SELECT 1 FROM {schema}.delivery_state s WHERE s.seq = p.seq AND s.fence = p.fence AND s.disposition + 0 = 1) IS NULL

-- name: leases_with_names
-- Each lease's seq, fence, handler, destination and tenant, whether or not it has expired.
SELECT s.seq, s.fence, d.handler, d.destination, d.tenant
FROM {schema}.delivery_state s /* INDEXED BY delivery_state_leased */
CROSS JOIN LATERAL (SELECT d.handler, d.destination, d.tenant FROM {schema}.delivery d WHERE d.seq = s.seq OFFSET 0) d
WHERE {is_leased}

-- name: permit_grant
-- Give an existing lease a permit, unless it has or had one. $1 kind $2 name $3 seq $4 fence
INSERT INTO {schema}.permit AS p (gate, seq, fence)
SELECT g.gate, $3::bigint, $4::bigint FROM {schema}.gate g WHERE g.kind = $1::smallint AND g.name = $2::text
ON CONFLICT (gate, seq) DO UPDATE SET fence = excluded.fence, given_away = 0 WHERE p.fence <> excluded.fence

-- name: permits_of_leases
-- Create permits for existing leases when a concurrency limit is added. An expired lease counts until a claim revokes
-- its permit, because it can still be extended until then.
-- $1 gate $2 kind $3 name
INSERT INTO {schema}.permit (gate, seq, fence)
SELECT $1::bigint, s.seq, s.fence
FROM {schema}.delivery_state s /* INDEXED BY delivery_state_leased */
CROSS JOIN LATERAL (SELECT d.handler, d.destination, d.tenant FROM {schema}.delivery d WHERE d.seq = s.seq OFFSET 0) d
WHERE {is_leased}
  AND ($3::text = CASE $2::smallint WHEN 0 THEN '' WHEN 1 THEN d.handler WHEN 2 THEN d.destination WHEN 3 THEN d.tenant
                  ELSE (SELECT x.credential FROM {schema}.destination x
                        WHERE x.destination_id = d.destination AND d.handler = 'webhook') END
       OR ($2::smallint = 3 AND $3::text = d.handler || chr(31) || d.tenant)
       OR ($2::smallint = 1 AND substr($3::text, 1, 7) = 'django.'
           AND $3::text = (SELECT o.pool FROM {schema}.job_options o WHERE o.seq = s.seq)))
ORDER BY s.seq
ON CONFLICT (gate, seq) DO UPDATE SET fence = excluded.fence, given_away = 0

-- name: permits_drop
-- $1 gate
DELETE FROM {schema}.permit WHERE gate = $1::bigint
