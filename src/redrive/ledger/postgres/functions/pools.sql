-- Named pools. See domain/pools.py.

-- Return the routes through which a handler's jobs wait in named pools, including routes whose jobs are all held.
CREATE OR REPLACE FUNCTION {schema}.pool_routes(of_handler text) RETURNS bigint[] LANGUAGE plpgsql STABLE
SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off SET jit = off AS $$
BEGIN
  IF (SELECT max(o.seq) FROM {schema}.job_options o) IS NULL THEN
    RETURN '{}';
  END IF;
  RETURN ARRAY(
    WITH RECURSIVE ready (route, seq) AS (
      SELECT -1::bigint, NULL::bigint
      UNION ALL
      SELECT n.* FROM ready r CROSS JOIN LATERAL (
        SELECT s.route, s.seq FROM {schema}.delivery_state s
        WHERE s.disposition = 0 AND s.hold = 0 AND s.stage = 0 AND s.route > r.route
        ORDER BY s.route, s.lane, s.share LIMIT 1) n
    ), aside (route, seq) AS (
      SELECT -1::bigint, NULL::bigint
      UNION ALL
      SELECT n.* FROM aside r CROSS JOIN LATERAL (
        SELECT s.route, s.seq FROM {schema}.delivery_state s
        WHERE s.disposition = 0 AND (s.stage <> 0 OR s.hold <> 0) AND s.route > r.route
        ORDER BY s.route, s.share LIMIT 1) n
    )
    SELECT r.route FROM (SELECT * FROM ready UNION ALL SELECT * FROM aside) r
    CROSS JOIN LATERAL (SELECT o.pool FROM {schema}.job_options o WHERE o.seq = r.seq OFFSET 0) o
    WHERE o.pool IS NOT NULL
      AND ((SELECT d.handler FROM {schema}.delivery d WHERE d.seq = r.seq) = of_handler
           OR (o.pool = of_handler AND starts_with(of_handler, 'django.'))));
END
$$;
