-- The polling query of idle workers.

-- Return these routes' earliest due time later than after, and the earliest expiry of any lease or delivery between
-- ends_from and a second from now. dead_entries counts the dead index entries passed in search of that expiry.
CREATE OR REPLACE FUNCTION {schema}.look_2(of_routes bigint[], after bigint, ends_from bigint, OUT now_us bigint,
                                           OUT due_at bigint, OUT ends_at bigint, OUT dead_entries bigint)
LANGUAGE plpgsql
SET enable_seqscan = off SET enable_hashjoin = off SET enable_mergejoin = off SET enable_bitmapscan = off
SET enable_sort = off SET jit = off SET plan_cache_mode = force_generic_plan SET lock_timeout = '5s' AS $$
DECLARE
  next record;
BEGIN
  PERFORM {schema}.refresh_plans_1();
  now_us := {schema}.clock_us();
  IF of_routes <> '{}' THEN
    next := {schema}.next_due_1(of_routes, after, 32);
    due_at := next.due_at;
    IF next.is_bound THEN
      due_at := (
        SELECT min(first.at)
        FROM unnest(of_routes) AS r (route) CROSS JOIN generate_series(0, 3) AS p (priority)
        CROSS JOIN LATERAL (
          SELECT s.available_at AS at FROM {schema}.delivery_state s
          WHERE s.disposition = 0 AND s.hold = 0 AND s.route = r.route AND s.priority = p.priority
            AND s.available_at > after
          ORDER BY s.available_at LIMIT 1
        ) AS first);
    END IF;
  END IF;
  dead_entries := {schema}.dead_entries_1('{schema}.delivery_state_ends');
  ends_at := (
    SELECT CASE WHEN s.disposition = 1 THEN s.leased_until ELSE s.deadline_at END
    FROM {schema}.delivery_state s
    WHERE s.disposition <= 1
      AND (CASE WHEN s.disposition = 1 THEN s.leased_until ELSE s.deadline_at END)
          BETWEEN least(ends_from, now_us) AND now_us + 1000000
    ORDER BY CASE WHEN s.disposition = 1 THEN s.leased_until ELSE s.deadline_at END LIMIT 1);
  dead_entries := {schema}.dead_entries_1('{schema}.delivery_state_ends') - dead_entries;
END
$$;
