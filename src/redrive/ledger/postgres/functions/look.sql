-- The polling query of idle workers.

-- Return these routes' earliest due time later than after, and the earliest expiry of any lease or delivery.
CREATE OR REPLACE FUNCTION {schema}.look_1(of_routes bigint[], after bigint,
                                           OUT now_us bigint, OUT due_at bigint, OUT ends_at bigint)
LANGUAGE plpgsql
SET enable_seqscan = off SET enable_hashjoin = off SET enable_mergejoin = off SET enable_bitmapscan = off
SET jit = off SET plan_cache_mode = force_generic_plan SET lock_timeout = '5s' AS $$
BEGIN
  PERFORM {schema}.refresh_plans_1();
  now_us := {schema}.clock_us();
  due_at := (
    SELECT min(first.at)
    FROM unnest(of_routes) AS r (route) CROSS JOIN generate_series(0, 3) AS p (priority)
    CROSS JOIN LATERAL (
      SELECT s.available_at AS at FROM {schema}.delivery_state s
      WHERE s.disposition = 0 AND s.hold = 0 AND s.route = r.route AND s.priority = p.priority
        AND s.available_at > after
      ORDER BY s.available_at LIMIT 1
    ) AS first);
  ends_at := (
    SELECT CASE WHEN s.disposition = 1 THEN s.leased_until ELSE s.deadline_at END
    FROM {schema}.delivery_state s WHERE s.disposition <= 1
    ORDER BY CASE WHEN s.disposition = 1 THEN s.leased_until ELSE s.deadline_at END LIMIT 1);
END
$$;
