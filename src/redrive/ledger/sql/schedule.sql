-- Schedules and their due times.

-- name: schedule_list
-- Schedules by name, as schedules.Standing.
-- $1 heartbeat cutoff for live $2 heartbeat cutoff for counts $3 schedule name, or null for all
-- $4 partitions to examine, newest first $5 cutoff for counts after a clean stop
--
-- A schedule is busy while its last run is unfinished or, if that run started a sweep, while any later
-- partition is. Partitions are matched by destination and by handler, since other jobs can share the destination. A
-- partition that is held, hangs, is retried after a failure, or waits under a tenant pause (gate kind 3), does not count
-- because it would block the sweeps of all other tenants. Scalar subqueries force one lookup per row regardless of
-- planner statistics.
SELECT s.name, s.timing, s.handler, s.worker,
       EXISTS (SELECT 1 FROM {schema}.worker w
               WHERE w.worker = s.worker AND w.stopped_at IS NULL AND w.seen_at >= $1::bigint),
       EXISTS (SELECT 1 FROM {schema}.worker w WHERE w.worker = s.worker AND w.seen_at >= $2::bigint
                 AND (w.stopped_at IS NULL OR w.stopped_at >= $5::bigint)),
       s.decided_at, s.next_at, s.run_seq,
       coalesce((SELECT d.disposition FROM {schema}.delivery_state d WHERE d.seq = s.run_seq) <= 1, false)
         OR EXISTS (SELECT 1 FROM {schema}.delivery r WHERE r.seq = s.run_seq AND r.destination <> '' AND EXISTS (
           SELECT 1 FROM (
             SELECT d.seq, (SELECT CASE WHEN p.hold = 0 AND p.attempt <= p.disposition AND coalesce(p.started_at >= (
                              SELECT t.at FROM {schema}.sweep_policy_time t WHERE t.policy = r.destination AND t.event = 'stalled'
                            ), true) THEN p.disposition END
                            FROM {schema}.delivery_state p WHERE p.seq = d.seq) AS disposition
             FROM {schema}.delivery d
             WHERE (d.destination, d.seq) >= (r.destination, r.seq)
               AND (d.destination, d.seq) <= (r.destination, 9223372036854775807)
             ORDER BY d.destination DESC, d.seq DESC LIMIT $4::bigint
           ) AS newest WHERE newest.disposition <= 1
             AND (SELECT h.handler FROM {schema}.delivery h WHERE h.seq = newest.seq) IN ('cleanup', 'sweep')
             AND (newest.disposition = 1 OR NOT EXISTS (
               SELECT 1 FROM {schema}.gate g WHERE g.kind = 3 AND g.pause IS NOT NULL
                 AND g.name = (SELECT h.tenant FROM {schema}.delivery h WHERE h.seq = newest.seq))))),
       EXISTS (SELECT 1 FROM {schema}.job_occurrence o WHERE o.schedule = s.name AND o.decision = 'requested'),
       s.paused_at, s.paused_by, s.paused_why, s.application, s.definition, s.catch_up, s.window_us
FROM {schema}.job_schedule s
WHERE $3::text IS NULL OR s.name = $3::text
ORDER BY s.name COLLATE "C"

-- name: schedule_lock
-- Serialize the processing of a schedule's due times. $1 name
SELECT 1 FROM {schema}.job_schedule WHERE name = $1::text FOR UPDATE

-- name: schedules_release
-- Let any application claim an application's schedules. $1 application
UPDATE {schema}.job_schedule SET application = NULL WHERE application = $1::text RETURNING name

-- name: schedule_worked
-- The latest heartbeat of any worker.
SELECT max(seen_at) FROM {schema}.worker

-- name: schedule_insert
-- $1 name $2 timing $3 handler $4 worker $5 now $6 next due time
INSERT INTO {schema}.job_schedule (name, timing, handler, worker, decided_at, next_at)
VALUES ($1::text, $2::text, $3::text, $4::integer, $5::bigint, $6::bigint)
ON CONFLICT (name) DO NOTHING

-- name: schedule_decided
-- $1 name $2 timing $3 handler $4 worker $5 decided up to $6 next due time $7 last delivery
-- $8 application $9 definition $10 catch_up $11 window
UPDATE {schema}.job_schedule
SET timing = $2::text, handler = $3::text, worker = $4::integer, decided_at = $5::bigint, next_at = $6::bigint,
    run_seq = $7::bigint, application = $8::text, definition = $9::text, catch_up = $10::text, window_us = $11::bigint
WHERE name = $1::text

-- name: occurrence_run
-- Due times in a range that have a delivery or a requested run. $1 schedule $2 from $3 to
SELECT due_at FROM {schema}.job_occurrence
WHERE schedule = $1::text AND due_at BETWEEN $2::bigint AND $3::bigint AND decision IN ('run', 'requested')

-- name: occurrence_requested
-- Due times of requested runs, oldest first. $1 schedule $2 limit
SELECT due_at FROM {schema}.job_occurrence WHERE schedule = $1::text AND decision = 'requested'
ORDER BY due_at LIMIT $2::bigint

-- name: occurrence_decide
-- Store the scheduler's decisions. An existing row changes only from 'requested' to 'run'.
-- $1 schedule $2 now $3 JSON [[due, decision, seq], ...]
INSERT INTO {schema}.job_occurrence AS o (schedule, due_at, decision, decided_at, seq)
SELECT $1::text, (e.value ->> 0)::bigint, e.value ->> 1, $2::bigint, (e.value ->> 2)::bigint
FROM json_array_elements($3::text::json) AS e (value) WHERE true
ON CONFLICT (schedule, due_at) DO UPDATE
SET decision = excluded.decision, decided_at = excluded.decided_at, seq = excluded.seq
WHERE o.decision = 'requested' AND excluded.decision = 'run'

-- name: occurrence_undecide
-- Delete the decisions for future due times, except started and requested runs. $1 schedule $2 now
DELETE FROM {schema}.job_occurrence
WHERE schedule = $1::text AND due_at > $2::bigint AND decision NOT IN ('run', 'requested')

-- name: schedule_pause
-- Pause a schedule, or resume it by passing nulls. $1 name $2 paused_at $3 actor $4 reason
UPDATE {schema}.job_schedule SET paused_at = $2::bigint, paused_by = $3::text, paused_why = $4::text WHERE name = $1::text

-- name: occurrence_list
-- Due times of a schedule, the latest first, as schedules.Occurrence. $1 schedule $2 before $3 decision, or null: any
-- $4 limit
SELECT o.due_at, o.decision, o.decided_at, o.actor,
       (SELECT d.delivery_id FROM {schema}.delivery d WHERE d.seq = o.seq),
       (SELECT s.disposition FROM {schema}.delivery_state s WHERE s.seq = o.seq),
       (SELECT s.last_category FROM {schema}.delivery_state s WHERE s.seq = o.seq)
FROM {schema}.job_occurrence o
WHERE o.schedule = $1::text AND o.due_at < $2::bigint AND ($3::text IS NULL OR o.decision = $3::text)
ORDER BY o.due_at DESC LIMIT $4::bigint

-- name: occurrence_request
-- Request runs, skipping due times that already ran or were requested. $1 schedule $2 now $3 JSON [due, ...] $4 actor
INSERT INTO {schema}.job_occurrence AS o (schedule, due_at, decision, decided_at, actor)
SELECT $1::text, e.value::bigint, 'requested', $2::bigint, $4::text
FROM json_array_elements_text($3::text::json) AS e (value) WHERE true
ON CONFLICT (schedule, due_at) DO UPDATE
SET decision = excluded.decision, decided_at = excluded.decided_at, actor = excluded.actor
WHERE o.decision NOT IN ('run', 'requested')

-- name: occurrence_forget
-- Delete old occurrences. $1 schedule $2 cutoff for both due_at and decided_at $3 limit
DELETE FROM {schema}.job_occurrence
WHERE schedule = $1::text AND due_at IN (
  SELECT o.due_at FROM {schema}.job_occurrence o
  WHERE o.schedule = $1::text AND o.due_at < $2::bigint AND o.decided_at < $2::bigint AND o.decision <> 'requested'
  ORDER BY o.due_at LIMIT $3::bigint
)

-- name: schedule_remove
-- $1 name
DELETE FROM {schema}.job_schedule WHERE name = $1::text

-- name: occurrence_withdraw
-- Skip the requested runs that have not started. $1 schedule $2 now
UPDATE {schema}.job_occurrence SET decision = 'edited', decided_at = $2::bigint
WHERE schedule = $1::text AND decision = 'requested'

-- name: occurrence_next_schedule
-- The next schedule name that has history. $1 the previous name
SELECT min(schedule) FROM {schema}.job_occurrence WHERE schedule > $1::text
