-- The progress of declared and tenants' schedules, for the health survey.

-- name: schedule_progress
-- The schedules that may be behind, as schedule_progress.ScheduleProgress.
-- $1 now $2 latest due time that is late $3 tenant, or null for all schedules
--
-- A tenant's schedule is examined only if it has an error, a due time is unprocessed, or its rules can skip a due time
-- before the next one and did not run the latest. A run that has never started (fence 0) is in the backlog, which has its
-- own rules. A decision from before the schedule's position (decided_at) belongs to an earlier definition.
-- The two kinds of name have separate columns, because their indexes have different collations.
WITH candidate AS (
  SELECT name AS declared, NULL::text AS tenant, NULL::text AS name, handler, decided_at, next_at, run_seq, NULL::text AS error, worker,
         paused_at, NULL::text AS catch_up, NULL::text AS event_type, NULL::text AS destination
  FROM {schema}.job_schedule WHERE $3::text IS NULL AND (paused_at IS NULL OR next_at <= $1::bigint OR decided_at > paused_at)
  UNION ALL
  SELECT NULL, s.tenant, s.name, s.handler, s.decided_at, s.next_at, s.run_seq, s.error, NULL, s.paused_at, s.catch_up, s.event_type, s.destination
  FROM {schema}.tenant_schedule s
  WHERE s.tenant BETWEEN coalesce($3::text, '') AND coalesce($3::text, (SELECT max(tenant) FROM {schema}.tenant_schedule))
    AND CASE WHEN s.paused_at IS NOT NULL THEN s.next_at <= $1::bigint
    WHEN s.error IS NOT NULL THEN true
    WHEN s.next_at > $1::bigint AND s.overlap <> 'skip' AND s.catch_up <> 'skip' AND s.window_us >= s.next_at - s.decided_at
      THEN false
    WHEN s.next_at <= $2::bigint OR 'run' <> (SELECT o.decision FROM {schema}.tenant_occurrence o
                                              WHERE o.tenant = s.tenant AND o.schedule = s.name ORDER BY o.due_at DESC LIMIT 1)
      THEN coalesce((SELECT d.fence > 0 FROM {schema}.delivery_state d WHERE d.seq = s.run_seq AND d.disposition <= 1), true) END
), progress AS MATERIALIZED (
  SELECT c.*, (SELECT CASE WHEN d.disposition <= 1 THEN 0 ELSE greatest(
                 coalesce((SELECT a.ended_at FROM {schema}.attempt a WHERE a.seq = d.seq ORDER BY a.fence DESC LIMIT 1), 0),
                 coalesce((SELECT max(t.at) FROM {schema}.transition t WHERE t.seq = d.seq), 0)) END
               FROM {schema}.delivery_state d WHERE d.seq = c.run_seq) AS ended_at,
         (SELECT r.first_queued_at FROM {schema}.delivery r WHERE r.seq = c.run_seq) AS queued_at,
         (SELECT o.due_at FROM (
            SELECT * FROM (SELECT due_at, decision, decided_at FROM {schema}.job_occurrence
                           WHERE schedule = c.declared ORDER BY due_at DESC LIMIT 1) AS of_declared
            UNION ALL
            SELECT * FROM (SELECT due_at, decision, decided_at FROM {schema}.tenant_occurrence
                           WHERE tenant = c.tenant AND schedule = c.name ORDER BY due_at DESC LIMIT 1) AS of_tenant
          ) o WHERE o.decision = 'outside_window' AND o.decided_at >= c.decided_at) AS dropped_at
  FROM candidate c
), skips AS MATERIALIZED (
  SELECT p.*, greatest(coalesce(p.ended_at, 0), coalesce(p.queued_at, 0)) AS ready_at, CASE WHEN p.tenant IS NULL
    THEN (SELECT o.due_at FROM {schema}.job_occurrence o
          WHERE o.schedule = p.declared AND o.due_at > greatest(coalesce(p.ended_at, 0), coalesce(p.queued_at, 0))
            AND o.decision IN ('superseded', 'outside_window', 'overlap_skipped') ORDER BY o.due_at LIMIT 1)
    ELSE (SELECT o.due_at FROM {schema}.tenant_occurrence o
          WHERE o.tenant = p.tenant AND o.schedule = p.name
            AND o.due_at > greatest(coalesce(p.ended_at, 0), coalesce(p.queued_at, 0))
            AND o.decision IN ('superseded', 'outside_window', 'overlap_skipped') ORDER BY o.due_at LIMIT 1) END AS skipped_at
  FROM progress p
)
SELECT s.tenant, coalesce(s.declared, s.name), s.handler, s.next_at, s.error, s.ready_at, s.skipped_at,
       coalesce(s.dropped_at > CASE WHEN s.tenant IS NULL
         THEN (SELECT o.decided_at FROM {schema}.job_occurrence o WHERE o.schedule = s.declared AND o.due_at = s.skipped_at)
         ELSE (SELECT o.decided_at FROM {schema}.tenant_occurrence o
               WHERE o.tenant = s.tenant AND o.schedule = s.name AND o.due_at = s.skipped_at) END, false),
       coalesce((SELECT w.seen_at FROM {schema}.worker w WHERE w.worker = s.worker), 0),
       s.run_seq, s.paused_at, s.dropped_at, s.catch_up, s.event_type,
       (SELECT coalesce((SELECT string_agg(u.filter, ' ') FROM {schema}.subscription u WHERE u.destination_id = x.destination_id), '*')
        FROM {schema}.destination x
        WHERE x.tenant = s.tenant AND s.destination IN (x.name, x.destination_id) AND x.name NOT LIKE '%~removed%' LIMIT 1)
FROM skips s

-- name: schedule_runs
-- The runs among some that are unfinished or start a sweep, as schedule_progress.PreviousRun.
-- Flag 128 marks a snooze. $1 seqs
SELECT d.seq, r.delivery_id, r.handler, r.tenant, r.destination, d.disposition > 1, d.hold <> 0, d.available_at, d.started_at,
       (SELECT a.started_at FROM {schema}.attempt a WHERE a.seq = d.seq ORDER BY a.fence LIMIT 1),
       coalesce((SELECT a.flags & 128 <> 0 AND a.status IS NULL FROM {schema}.attempt a
                 WHERE a.seq = d.seq ORDER BY a.fence DESC LIMIT 1), false)
FROM {schema}.delivery_state d JOIN {schema}.delivery r ON r.seq = d.seq
WHERE d.seq = ANY (ARRAY(SELECT e.value FROM unnest($1::text::bigint[]) AS e (value)))
  AND (d.disposition <= 1 OR r.handler = 'sweep')

-- name: schedule_pauses
-- The scopes that are paused or were so recently, with the end of their pause or else now. $1 now $2 ended since
SELECT kind, name, max(least(coalesce(ended_at, until_at, $1::bigint), $1::bigint)) FROM {schema}.pause
WHERE coalesce(ended_at, until_at, $1::bigint) >= $2::bigint GROUP BY kind, name

-- name: schedule_worked_long
-- The latest heartbeat of a worker that has stopped cleanly or has run for some time. $1 that time
SELECT max(seen_at) FROM {schema}.worker WHERE stopped_at IS NOT NULL OR seen_at - started_at >= $1::bigint
