-- Circuit breakers and their per-destination windows of successes and failures.

-- name: breaker_find
-- Lock and read a destination's circuit breaker. $1 destination
SELECT breaker, breaker_since, breaker_until, breaker_opens FROM {schema}.gate WHERE kind = 2 AND name = $1::text
FOR UPDATE

-- name: breaker_set
-- $1 destination $2 breaker $3 since $4 until $5 opens
INSERT INTO {schema}.gate AS g (kind, name, breaker, breaker_since, breaker_until, breaker_opens, breaker_opened)
VALUES (2, $1::text, $2::smallint, $3::bigint, $4::bigint, $5::integer, $3::bigint)
ON CONFLICT (kind, name) DO UPDATE
SET breaker = excluded.breaker, breaker_since = excluded.breaker_since, breaker_until = excluded.breaker_until,
    breaker_opens = excluded.breaker_opens,
    breaker_opened = CASE WHEN g.breaker > 0 AND excluded.breaker > 0 THEN g.breaker_opened ELSE excluded.breaker_opened END,
    probe_seq = NULL, probe_fence = NULL, probe_deadline = NULL
RETURNING gate

-- name: breaker_window_add
-- Add results to a destination's window, restarting the window if it has expired or has no failure.
-- $1 destination $2 now $3 earliest valid window start $4 succeeded $5 failed
INSERT INTO {schema}.breaker_window AS w (destination, from_at, succeeded, failed)
VALUES ($1::text, $2::bigint, $4::integer, $5::integer)
ON CONFLICT (destination) DO UPDATE
SET from_at = CASE WHEN w.from_at < $3::bigint OR w.failed = 0 THEN excluded.from_at ELSE w.from_at END,
    succeeded = excluded.succeeded + CASE WHEN w.from_at < $3::bigint OR w.failed = 0 THEN 0 ELSE w.succeeded END,
    failed = excluded.failed + CASE WHEN w.from_at < $3::bigint OR w.failed = 0 THEN 0 ELSE w.failed END
RETURNING from_at, succeeded, failed, evidence

-- name: breaker_evidence_set
-- $1 destination $2 now $3 evidence
INSERT INTO {schema}.breaker_window (destination, from_at, succeeded, failed, evidence)
VALUES ($1::text, $2::bigint, 0, 0, $3::text)
ON CONFLICT (destination) DO UPDATE SET evidence = excluded.evidence

-- name: breaker_overloaded_set
-- $1 destination $2 until
UPDATE {schema}.breaker_window SET overloaded_until = $2::bigint WHERE destination = $1::text

-- name: breaker_overloaded
-- $1 destination $2 now
SELECT 1 FROM {schema}.breaker_window WHERE destination = $1::text AND overloaded_until > $2::bigint

-- name: breaker_window_drop
-- $1 destination
DELETE FROM {schema}.breaker_window WHERE destination = $1::text

-- name: breaker_windows_prune
-- Delete expired windows of closed breakers. Locked windows are skipped because their writer restarts them.
-- $1 started before
DELETE FROM {schema}.breaker_window
WHERE destination = ANY (ARRAY(
  SELECT w.destination FROM {schema}.breaker_window w
  WHERE w.from_at < $1::bigint AND w.destination NOT IN (SELECT name FROM {schema}.gate WHERE kind = 2 AND breaker > 0)
  FOR UPDATE SKIP LOCKED))

-- name: breakers_doubted
-- Destinations whose results must be tracked: those with recent or excused failures, or a tripped breaker.
-- $1 earliest valid window start $2 duration of an excuse
SELECT destination FROM {schema}.breaker_window
WHERE (failed > 0 AND from_at >= $1::bigint) OR (evidence IS NOT NULL AND from_at >= $1::bigint - $2::bigint)
UNION ALL
SELECT name FROM {schema}.gate WHERE kind = 2 AND breaker > 0

-- name: breaker_any_evidence
SELECT 1 FROM {schema}.breaker_window WHERE evidence IS NOT NULL UNION ALL SELECT 1 FROM {schema}.failing_work LIMIT 1

-- name: breaker_searches_due
-- The open breakers whose search for a probe has deliveries to read, and its position. $1 now $2 limit
SELECT w.destination, coalesce(w.searched_seq, 0) FROM {schema}.breaker_window w
WHERE w.evidence IS NOT NULL AND (SELECT g.breaker FROM {schema}.gate g WHERE g.kind = 2 AND g.name = w.destination) = 1
  AND (coalesce(w.search_at, 0) <= $1::bigint
       OR (SELECT d.seq FROM {schema}.delivery d WHERE d.destination BETWEEN w.destination AND w.destination
           ORDER BY d.destination DESC, d.seq DESC LIMIT 1) > w.searched_seq)
ORDER BY 2 LIMIT $2::bigint

-- name: breaker_search_lock
-- Lock a search, unless another worker has moved it. $1 destination $2 searched_seq
SELECT evidence, search_cursor FROM {schema}.breaker_window
WHERE destination = $1::text AND coalesce(searched_seq, 0) = $2::bigint AND evidence IS NOT NULL FOR UPDATE SKIP LOCKED

-- name: breaker_search_set
-- $1 destination $2 evidence $3 search_cursor $4 searched_seq $5 search_at
UPDATE {schema}.breaker_window
SET evidence = $2::text, search_cursor = $3::text, searched_seq = $4::bigint, search_at = $5::bigint
WHERE destination = $1::text

-- name: breaker_search_page (postgres)
-- A destination's newest deliveries between two seqs, as probe_search._SearchedDelivery.
-- $1 destination $2 above $3 below $4 limit $5 now
SELECT s.seq, CASE WHEN s.disposition = 0 THEN coalesce(
         (SELECT e.event_type FROM {schema}.event e WHERE e.event_seq = d.event_seq), d.handler) END,
       s.attempt > 0, s.hold = 0 AND s.stage < 2 AND s.available_at <= $5::bigint AND s.deadline_at > $5::bigint,
       s.available_at, d.tenant
FROM (SELECT seq, tenant, handler, event_seq FROM {schema}.delivery
      WHERE destination = ANY (ARRAY[$1::text]) AND seq > $2::bigint AND seq < $3::bigint
      ORDER BY destination DESC, seq DESC LIMIT $4::bigint) d
CROSS JOIN LATERAL (SELECT * FROM {schema}.delivery_state s WHERE s.seq = d.seq OFFSET 0) s

-- name: breaker_search_page (sqlite)
SELECT s.seq, CASE WHEN s.disposition = 0 THEN coalesce(
         (SELECT e.event_type FROM event e WHERE e.event_seq = d.event_seq), d.handler) END,
       s.attempt > 0, s.hold = 0 AND s.stage < 2 AND s.available_at <= ?5 AND s.deadline_at > ?5, s.available_at, d.tenant
FROM delivery d INDEXED BY delivery_by_destination CROSS JOIN delivery_state s NOT INDEXED ON s.seq = d.seq
WHERE d.destination = ?1 AND d.seq > ?2 AND d.seq < ?3
ORDER BY d.seq DESC LIMIT ?4

-- name: breaker_probe_choose
-- $1 destination $2 seq $3 time of the probe
UPDATE {schema}.gate SET probe_seq = $2::bigint, breaker_until = $3::bigint WHERE kind = 2 AND name = $1::text

-- name: breaker_probe_chosen
-- The seq, route and flow of an open breaker's chosen probe, while it is worth waiting for. $1 gate $2 now
SELECT s.seq, s.route, s.flow FROM {schema}.delivery_state s
WHERE s.seq = (SELECT g.probe_seq FROM {schema}.gate g
               WHERE g.gate = $1::bigint AND g.breaker = 1 AND coalesce(g.probe_deadline > $2::bigint, true))
  AND s.disposition + 0 = 0 AND s.hold + 0 = 0 AND s.stage + 0 < 2 AND s.available_at <= $2::bigint
  AND s.deadline_at > $2::bigint

-- name: breaker_probe_await
-- Give workers ten seconds to claim the chosen probe. Its handler may be paused, or have no worker. $1 gate $2 now
UPDATE {schema}.gate AS g SET probe_deadline = $2::bigint + 10000000 WHERE g.gate = $1::bigint AND g.probe_deadline IS NULL

-- name: breaker_job_probes
-- The destination and handler of each HTTP job that is a probe. $1 latest time at which its breaker became half-open
SELECT name, handler FROM (
  SELECT g.name, (SELECT d.handler FROM {schema}.delivery d WHERE d.seq = g.probe_seq) AS handler
  FROM {schema}.gate g WHERE g.kind = 2 AND g.breaker > 0 AND g.breaker + 0 = 2 AND g.breaker_since <= $1::bigint
) AS probes WHERE handler LIKE 'http/%'

-- name: breakers_failing
-- Tenants' destinations with recent failures and a closed breaker, and their evidence. $1 earliest window start
SELECT w.destination, w.evidence FROM {schema}.breaker_window w
WHERE w.evidence IS NOT NULL AND w.from_at >= $1::bigint
  AND (SELECT d.tenant FROM {schema}.destination d WHERE d.destination_id = w.destination) <> ''
  AND coalesce((SELECT g.breaker FROM {schema}.gate g WHERE g.kind = 2 AND g.name = w.destination), 0) = 0

-- name: breaker_waiting_events
-- A destination's first attempts and retries that are due by a time, as failing_types._WaitingEvent: the first of each
-- queue, and the newest. $1 destination $2 due by $3 limit per queue $4 newest deliveries to examine
WITH newest AS MATERIALIZED (
  SELECT seq FROM {schema}.delivery WHERE destination BETWEEN $1::text AND $1::text
  ORDER BY destination DESC, seq DESC LIMIT $4::bigint
), f AS MATERIALIZED (
  SELECT route, share, flow FROM {schema}.delivery_state WHERE seq = (SELECT max(seq) FROM newest)
), candidates AS MATERIALIZED (
  SELECT seq FROM newest
  UNION SELECT seq FROM (
    SELECT seq FROM {schema}.delivery_state
    WHERE disposition = 0 AND hold = 0 AND stage = 0 AND route = (SELECT route FROM f) AND lane IN (0, 1)
      AND share = (SELECT share FROM f) AND flow = (SELECT flow FROM f) AND available_at + 0 <= $2::bigint
    LIMIT $3::bigint) AS ready
  UNION SELECT seq FROM (
    SELECT seq FROM {schema}.delivery_state
    WHERE disposition = 0 AND (stage <> 0 OR hold <> 0) AND route = (SELECT route FROM f) AND share = (SELECT share FROM f)
      AND flow = (SELECT flow FROM f) AND hold + 0 = 0 AND available_at + 0 <= $2::bigint
    LIMIT $3::bigint) AS aside
)
SELECT s.seq,
       (SELECT e.event_type FROM {schema}.event e
        WHERE e.event_seq = (SELECT d.event_seq FROM {schema}.delivery d WHERE d.seq = s.seq)),
       s.attempt, (SELECT d.first_queued_at FROM {schema}.delivery d WHERE d.seq = s.seq), s.deadline_at
FROM {schema}.delivery_state s
WHERE s.seq = ANY (ARRAY(SELECT seq FROM candidates))
  AND s.disposition + 0 = 0 AND s.hold + 0 = 0 AND s.lane + 0 < 2 AND s.available_at + 0 <= $2::bigint
ORDER BY s.seq

-- name: breaker_lock_due
-- Lock those of the deliveries that are still waiting and due by a time. $1 seqs $2 due by
SELECT seq FROM {schema}.delivery_state
WHERE seq = ANY (ARRAY(SELECT k.value FROM unnest($1::text::bigint[]) AS k (value)))
  AND disposition + 0 = 0 AND hold + 0 = 0 AND available_at + 0 <= $2::bigint
FOR UPDATE SKIP LOCKED
