-- Schedules that are created at run time, and their due times.

-- name: tenant_schedule_page
-- Schedules from a key onwards, as TenantScheduleRow. $1 tenant $2 name $3 limit
SELECT s.tenant, s.name, s.handler, s.timing, s.payload, s.catch_up, s.window_us, s.overlap, s.jitter_us, s.revision,
       s.decided_at, s.next_at, s.check_at, s.run_seq, s.error, s.paused_at, s.paused_by, s.paused_why,
       coalesce((SELECT d.disposition FROM {schema}.delivery_state d WHERE d.seq = s.run_seq) <= 1, false),
       s.event_type, s.destination, s.payload_version
FROM {schema}.tenant_schedule s
WHERE (s.tenant, s.name) >= ($1::text, $2::text)
ORDER BY s.tenant, s.name LIMIT $3::bigint

-- name: tenant_schedule_lock
-- $1 tenant $2 name
SELECT 1 FROM {schema}.tenant_schedule WHERE tenant = $1::text AND name = $2::text FOR UPDATE

-- name: tenant_schedule_insert
-- The parameters are the columns, in order.
INSERT INTO {schema}.tenant_schedule (tenant, name, handler, timing, payload, catch_up, window_us, overlap, jitter_us,
                                      revision, decided_at, next_at, check_at, event_type, destination, payload_version)
VALUES ($1::text, $2::text, $3::text, $4::text, $5::text, $6::text, $7::bigint, $8::text, $9::bigint, $10::bigint,
        $11::bigint, $12::bigint, $13::bigint, $14::text, $15::text, $16::integer)
ON CONFLICT (tenant, name) DO NOTHING

-- name: tenant_schedule_update
-- The parameters are the columns, in order.
UPDATE {schema}.tenant_schedule
SET handler = $3::text, timing = $4::text, payload = $5::text, catch_up = $6::text, window_us = $7::bigint,
    overlap = $8::text, jitter_us = $9::bigint, revision = $10::bigint, decided_at = $11::bigint, next_at = $12::bigint,
    check_at = $13::bigint, run_seq = $14::bigint, error = $15::text, paused_at = $16::bigint, paused_by = $17::text,
    paused_why = $18::text, event_type = $19::text, destination = $20::text, payload_version = $21::integer
WHERE tenant = $1::text AND name = $2::text

-- name: tenant_schedule_delete
-- $1 tenant $2 name
DELETE FROM {schema}.tenant_schedule WHERE tenant = $1::text AND name = $2::text

-- name: tenant_schedule_handlers
-- Each handler that has schedules, with their earliest check time. This takes two index lookups per handler.
WITH RECURSIVE handlers (handler) AS (
  SELECT (SELECT handler FROM {schema}.tenant_schedule ORDER BY handler LIMIT 1)
  UNION ALL
  SELECT (SELECT s.handler FROM {schema}.tenant_schedule s WHERE s.handler > h.handler ORDER BY s.handler LIMIT 1)
  FROM handlers h WHERE h.handler IS NOT NULL
)
SELECT h.handler, (SELECT s.check_at FROM {schema}.tenant_schedule s
                   WHERE s.handler = h.handler AND s.check_at IS NOT NULL ORDER BY s.check_at LIMIT 1)
FROM handlers h WHERE h.handler IS NOT NULL

-- name: tenant_schedule_unencrypted
-- Each sensitive handler that has schedules with a payload, and their number.
SELECT h.handler, count(*) FROM {schema}.handler h JOIN {schema}.tenant_schedule s ON s.handler = h.handler
WHERE h.is_sensitive = 1 AND s.payload <> '{}' GROUP BY h.handler ORDER BY h.handler

-- name: tenant_schedule_paused
-- Count a tenant's paused schedules. $1 tenant
SELECT count(*) FROM {schema}.tenant_schedule WHERE tenant = $1::text AND paused_at IS NOT NULL

-- name: tenant_schedule_paused_all
-- Count the paused schedules of all tenants.
SELECT count(*) FROM {schema}.tenant_schedule WHERE paused_at IS NOT NULL

-- name: tenant_schedule_due
-- Lock a handler's due schedules, as TenantScheduleRow. $1 handler $2 now $3 limit
-- The revision check omits a row that changes during the statement, whose latest run the snapshot would not show.
SELECT s.tenant, s.name, s.handler, s.timing, s.payload, s.catch_up, s.window_us, s.overlap, s.jitter_us, s.revision,
       s.decided_at, s.next_at, s.check_at, s.run_seq, s.error, s.paused_at, s.paused_by, s.paused_why,
       coalesce((SELECT d.disposition FROM {schema}.delivery_state d WHERE d.seq = s.run_seq) <= 1, false),
       s.event_type, s.destination, s.payload_version,
       (SELECT o.due_at FROM {schema}.tenant_occurrence o
        WHERE o.tenant = s.tenant AND o.schedule = s.name AND o.due_at >= s.next_at ORDER BY o.due_at LIMIT 1) IS NOT NULL
FROM {schema}.tenant_schedule s
WHERE s.handler = $1::text AND s.check_at <= $2::bigint
  AND s.revision = (SELECT v.revision FROM {schema}.tenant_schedule v WHERE v.tenant = s.tenant AND v.name = s.name)
ORDER BY s.check_at LIMIT $3::bigint FOR UPDATE OF s SKIP LOCKED

-- name: tenant_schedule_postpone
-- Set the next check time, unless the schedule has changed. $1 tenant $2 name $3 revision $4 check time $5 error
UPDATE {schema}.tenant_schedule SET check_at = $4::bigint, error = $5::text
WHERE tenant = $1::text AND name = $2::text AND revision = $3::bigint

-- name: tenant_schedule_advance
-- Store a worker's progress, unless the schedule has changed.
-- $1 tenant $2 name $3 revision $4 new revision $5 decided up to $6 next due time $7 check time $8 latest run
UPDATE {schema}.tenant_schedule
SET revision = $4::bigint, decided_at = $5::bigint, next_at = $6::bigint, check_at = $7::bigint, run_seq = $8::bigint,
    error = NULL
WHERE tenant = $1::text AND name = $2::text AND revision = $3::bigint

-- name: tenant_schedules_set_back
-- After a clock repair, make workers compute the next due times again. $1 now $2 new revision
UPDATE {schema}.tenant_schedule
SET revision = $2::bigint, run_seq = CASE WHEN decided_at <= $1::bigint THEN run_seq END,
    decided_at = least(decided_at, $1::bigint), check_at = CASE WHEN paused_at IS NULL THEN $1::bigint END

-- name: tenant_occurrences_set_back
-- Delete the decisions for future due times, except runs. $1 now
DELETE FROM {schema}.tenant_occurrence WHERE decided_at > $1::bigint AND due_at > $1::bigint AND decision <> 'run'

-- name: tenant_occurrence_insert
-- Only a run replaces a skipped time. $1 tenant $2 schedule $3 due time $4 decision $5 now $6 delivery
INSERT INTO {schema}.tenant_occurrence AS o (tenant, schedule, due_at, decision, decided_at, seq)
VALUES ($1::text, $2::text, $3::bigint, $4::text, $5::bigint, $6::bigint)
ON CONFLICT (tenant, schedule, due_at) DO UPDATE
SET decision = excluded.decision, decided_at = excluded.decided_at, seq = excluded.seq
WHERE o.decision = 'requested' OR (o.decision <> 'run' AND excluded.decision = 'run')

-- name: tenant_occurrence_since
-- Due times and their decisions, oldest first. $1 tenant $2 schedule $3 earliest
SELECT due_at, decision FROM {schema}.tenant_occurrence
WHERE tenant = $1::text AND schedule = $2::text AND due_at >= $3::bigint ORDER BY due_at

-- name: tenant_occurrence_list
-- A schedule's due times, latest first, as schedules.Occurrence.
-- $1 tenant $2 schedule $3 before $4 decision, or null for any $5 limit
SELECT o.due_at, o.decision, o.decided_at, NULL,
       (SELECT d.delivery_id FROM {schema}.delivery d WHERE d.seq = o.seq),
       (SELECT s.disposition FROM {schema}.delivery_state s WHERE s.seq = o.seq),
       (SELECT s.last_category FROM {schema}.delivery_state s WHERE s.seq = o.seq)
FROM {schema}.tenant_occurrence o
WHERE o.tenant = $1::text AND o.schedule = $2::text AND o.due_at < $3::bigint
  AND ($4::text IS NULL OR o.decision = $4::text)
ORDER BY o.due_at DESC LIMIT $5::bigint

-- name: tenant_occurrence_forget
-- Delete old occurrences. $1 cutoff $2 limit
DELETE FROM {schema}.tenant_occurrence
WHERE (tenant, schedule, due_at) IN (
  SELECT o.tenant, o.schedule, o.due_at FROM {schema}.tenant_occurrence o
  WHERE o.decided_at < $1::bigint ORDER BY o.decided_at LIMIT $2::bigint
)
