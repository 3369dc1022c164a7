-- Fragments of SQL. A named statement includes one by writing its name in braces.

-- name: is_unstarted
-- Whether the service never started the request of the attempt a.
(a.flags & 64 <> 0 AND a.category IN ('dns', 'connect', 'tls', 'proxy', 'timeout_unsent', 'credential_refused', 'unknown_handler'))

-- name: matching_mark
-- The mark that covers the dead letter l, or null. Attempts are read only if a mark has the handler and category.
(SELECT min(m.mark) FROM {schema}.expected_cause m LEFT JOIN {schema}.attempt t
   ON t.seq = l.seq AND t.fence = (SELECT max(n.fence) FROM {schema}.attempt n WHERE n.seq = l.seq)
 WHERE m.handler = l.handler AND m.category = l.category AND (m.tenant IS NULL OR m.tenant = l.tenant)
   AND coalesce(m.destination, l.destination) = l.destination
   AND coalesce(m.task, '') = coalesce(CASE WHEN l.cause = 'imported' THEN l.scope END, '')
   AND coalesce(m.status, -1) = coalesce(t.status, -1)
   AND (m.error IS NULL OR (m.error = coalesce(CASE WHEN t.status IS NULL THEN t.excerpt END, '-') AND m.location = coalesce(
     substr(t.location, 1, m.file_length) || ltrim(substr(t.location, m.file_length + 2), '0123456789'), '-'))))

-- name: ends_at (postgres)
-- The key of the index of unfinished deliveries, for the delivery_state row s.
(CASE WHEN s.disposition = 1 THEN s.leased_until ELSE s.deadline_at END)

-- name: ends_at (sqlite)
s.deadline_at

-- name: is_leased (postgres)
-- Whether the delivery_state row s is leased. Leases last at most an hour, so the index scan stops there.
s.disposition <= 1 AND s.disposition = 1
AND (CASE WHEN s.disposition = 1 THEN s.leased_until ELSE s.deadline_at END) <= (SELECT {schema}.clock_us()) + 3600000000

-- name: is_leased (sqlite)
s.disposition = 1

-- name: last_attempt (postgres)
-- Join the latest attempt a of the delivery_state row s, if it has one.
LEFT JOIN LATERAL (SELECT * FROM {schema}.attempt a WHERE a.seq = s.seq ORDER BY a.fence DESC LIMIT 1) a ON true

-- name: last_attempt (sqlite)
LEFT JOIN attempt a ON a.seq = s.seq AND a.fence = (SELECT max(fence) FROM attempt WHERE seq = s.seq)

-- name: waiting_routes
-- A recursive table of the routes with waiting deliveries that are not held, by loose index scan. It ends with a null.
route (route) AS (
  SELECT (SELECT route FROM {schema}.delivery_state /* INDEXED BY delivery_state_ready */
          WHERE disposition = 0 AND hold = 0 ORDER BY route LIMIT 1)
  UNION ALL
  SELECT (SELECT s.route FROM {schema}.delivery_state s /* INDEXED BY delivery_state_ready */
          WHERE s.disposition = 0 AND s.hold = 0 AND s.route > r.route ORDER BY s.route LIMIT 1)
  FROM route r WHERE r.route IS NOT NULL
)

-- name: held_flows
-- Likewise, the flows with held deliveries.
flow (flow) AS (
  SELECT (SELECT flow FROM {schema}.delivery_state /* INDEXED BY delivery_state_held */
          WHERE hold <> 0 AND flow >= 0 ORDER BY flow LIMIT 1)
  UNION ALL
  SELECT (SELECT s.flow FROM {schema}.delivery_state s /* INDEXED BY delivery_state_held */
          WHERE s.hold <> 0 AND s.flow > f.flow ORDER BY s.flow LIMIT 1)
  FROM flow f WHERE f.flow IS NOT NULL
)

-- name: id_offsets (postgres)
-- A table, part (at), of the position of each 16-byte ID in $1.
generate_series(1, length($1::bytea), 16) AS part (at)

-- name: id_offsets (sqlite)
(WITH RECURSIVE n (at) AS (SELECT 1 UNION ALL SELECT at + 16 FROM n WHERE at + 16 < length(?1)) SELECT at FROM n) AS part

-- name: earliest (postgres)
-- The columns "at" and "seq" of the earliest row in a group.
(min(ARRAY[at, seq]))[1], (min(ARRAY[at, seq]))[2]

-- name: earliest (sqlite)
min(at), seq

-- name: wait_condition
-- The load.WaitCondition of the unfinished delivery_state row s at the time $2.
CASE WHEN s.disposition = 1 THEN CASE WHEN s.leased_until > $2::bigint THEN 0 ELSE 1 END
     WHEN s.hold = 3 THEN 7 WHEN s.hold <> 0 THEN least(s.hold, 2) + 1
     WHEN s.available_at > $2::bigint THEN 6 WHEN s.stage = 2 THEN 4 ELSE 5 END

-- name: destination_columns
-- A destinations.DestinationRow.
destination_id, tenant, name, scope, url, enabled, settings, disabled_at, disabled_why, created_at, updated_at,
probe_at, probe_seq, announced_at, {destination_code}

-- name: gate_columns
-- The gate g as a StoredScope.
g.kind, g.name, g.gate, g.tokens, g.per_us, g.interval_ns, g.burst, g.tat_ns, g.concurrency, g.weight,
g.max_waiting, g.when_full, g.origin, g.limited_by, g.limited_at, g.blocked_at, g.blocked_until, g.blocked_why,
g.pause, g.paused_until, g.breaker, g.breaker_since, g.breaker_until, g.breaker_opens, g.probe_seq,
(SELECT count(*) FROM {schema}.permit p JOIN {schema}.delivery_state s ON s.seq = p.seq
 WHERE p.gate = g.gate AND p.given_away = 0 AND s.fence = p.fence AND s.disposition + 0 = 1), g.exempt

-- name: replay_columns
-- The fields of ReplayView.
redrive, redrive_id, state, created_at, expires_at, author, reason, selection, shown, digest, selected, attempts, canary,
halt_percent, rate, second_person, approver, approved_at, approved_why, started_at, pace, full_ns, reached, released,
skipped, delivered, failed, said_at, said_by, said_why, ended_at, from_released, from_delivered, from_failed

-- name: pause_columns
-- The argument of pauses.view.
pause, kind, name, stops_age, paused_at, until_at, actor, reason, ended_at, ended_by, ended_why, swept_seq

-- name: replay_can_run
-- Whether the replay r is running, or can still be started or resumed at the time $2. See ReplayView.may_resume.
r.state IN ('planned', 'releasing', 'halted')
AND (r.expires_at > $2::bigint OR r.state = 'releasing' OR (r.state = 'halted' AND r.second_person = 0))
