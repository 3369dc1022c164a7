-- The polling query of idle workers.

-- Return these routes' earliest due time later than after, and the earliest expiry of any lease or delivery between
-- ends_from and a second from now. dead_entries counts the dead index entries passed in search of that expiry.
-- Parked deliveries count as due when a claim must check their flow.
CREATE OR REPLACE FUNCTION {schema}.look(of_routes bigint[], after bigint, ends_from bigint, OUT now_us bigint,
                                         OUT due_at bigint, OUT ends_at bigint, OUT dead_entries bigint)
LANGUAGE plpgsql
SET enable_seqscan = off SET enable_hashjoin = off SET enable_mergejoin = off SET enable_bitmapscan = off
SET enable_sort = off SET jit = off SET plan_cache_mode = force_generic_plan SET lock_timeout = '5s' AS $$
DECLARE
  next    record;
  parking record;
  scan_after bigint := after;
BEGIN
  PERFORM {schema}.refresh_plans();
  now_us := {schema}.clock_us();
  IF of_routes <> '{}' THEN
    parking := {schema}.parking_summary(of_routes);
    next := {schema}.next_due(of_routes, after, 32);
    due_at := next.due_at;
    IF next.is_bound THEN
      due_at := NULL;
      IF parking.check_at IS NOT NULL THEN
        -- The index by route includes parked deliveries. Read only its last second, and the heads of the other queues.
        scan_after := greatest(after, now_us - 1000000);
        SELECT min(head.at) INTO due_at FROM (
          SELECT (SELECT s.available_at FROM {schema}.delivery_state s
                  WHERE s.disposition = 0 AND s.hold = 0 AND s.stage = 0 AND s.route = r.route
                  ORDER BY s.lane, s.share, s.flow LIMIT 1)
          FROM unnest(of_routes) AS r (route)
          UNION ALL
          SELECT {schema}.next_wake() OFFSET 0) AS head (at)
        WHERE head.at > after AND head.at <= now_us;
      END IF;
      due_at := (
        SELECT least(due_at, min(first.at))
        FROM unnest(of_routes) AS r (route) CROSS JOIN generate_series(0, 3) AS p (priority)
        CROSS JOIN LATERAL (
          SELECT s.available_at AS at FROM {schema}.delivery_state s
          WHERE s.disposition = 0 AND s.hold = 0 AND s.route = r.route AND s.priority = p.priority
            AND s.available_at > scan_after AND s.parked IS NOT TRUE
          ORDER BY s.available_at LIMIT 1
        ) AS first);
    END IF;
    IF parking.check_at IS NOT NULL THEN
      due_at := least(due_at, CASE WHEN parking.woken_at > after THEN least(parking.woken_at, now_us) END,
                      CASE WHEN parking.check_at > after THEN nullif(parking.check_at, 9223372036854775807) END);
    END IF;
  END IF;
  dead_entries := {schema}.dead_entries('{schema}.delivery_state_ends');
  ends_at := (
    SELECT CASE WHEN s.disposition = 1 THEN s.leased_until ELSE s.deadline_at END
    FROM {schema}.delivery_state s
    WHERE s.disposition <= 1
      AND (CASE WHEN s.disposition = 1 THEN s.leased_until ELSE s.deadline_at END)
          BETWEEN least(ends_from, now_us) AND now_us + 1000000
    ORDER BY CASE WHEN s.disposition = 1 THEN s.leased_until ELSE s.deadline_at END LIMIT 1);
  -- The index has only its metadata page until a job uses expires, so other ledgers run no query for it.
  IF pg_relation_size('{schema}.job_options_expiry') > current_setting('block_size')::integer THEN
    ends_at := least(ends_at, (SELECT o.expiry_check_at FROM {schema}.job_options o
                               WHERE o.expiry_check_at <= now_us + 1000000 ORDER BY o.expiry_check_at LIMIT 1));
  END IF;
  dead_entries := {schema}.dead_entries('{schema}.delivery_state_ends') - dead_entries;
END
$$;
