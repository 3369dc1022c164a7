-- The queries and quotas of round-robin selection (claim_fair.sql). See claim.sql for terminology and for how the
-- queries force an index. Functions are written in PL/pgSQL because it caches their plans.

-- List the non-empty routes and lanes: replays and retries by route, then first attempts by route.
CREATE OR REPLACE FUNCTION {schema}.lines(of_routes bigint[], OUT l_route bigint[], OUT l_lane int[])
LANGUAGE plpgsql STABLE AS $$
BEGIN
  SELECT coalesce(array_agg(r.route ORDER BY l.lane = 0, r.o, l.lane DESC), '{}'),
         coalesce(array_agg(l.lane ORDER BY l.lane = 0, r.o, l.lane DESC), '{}')
  INTO l_route, l_lane
  FROM unnest(of_routes) WITH ORDINALITY r (route, o) CROSS JOIN generate_series(0, 2) l (lane)
  WHERE (SELECT s.share FROM {schema}.delivery_state s
         WHERE s.disposition = 0 AND s.hold = 0 AND s.stage = 0 AND s.route = r.route AND s.lane = l.lane
         ORDER BY s.share DESC LIMIT 1) IS NOT NULL;
END
$$;

-- List only the replays and retries of lines. Routes that have none cost nothing.
CREATE OR REPLACE FUNCTION {schema}.repeat_lines(of_routes bigint[], OUT l_route bigint[], OUT l_lane int[])
LANGUAGE plpgsql STABLE AS $$
BEGIN
  WITH RECURSIVE line (route, lane) AS (
    SELECT 9223372036854775807, 3::smallint
    UNION ALL
    SELECT x.route, x.lane FROM line l CROSS JOIN LATERAL (
      SELECT s.route, s.lane FROM {schema}.delivery_state s
      WHERE s.lane + 0 > 0 AND s.disposition + 0 = 0 AND s.hold + 0 = 0 AND s.stage + 0 = 0
        AND (s.route, s.lane) < (l.route, l.lane)
      ORDER BY s.route DESC, s.lane DESC LIMIT 1) x)
  SELECT coalesce(array_agg(l.route ORDER BY array_position(of_routes, l.route), l.lane DESC), '{}'),
         coalesce(array_agg(l.lane ORDER BY array_position(of_routes, l.route), l.lane DESC), '{}')
  INTO l_route, l_lane
  FROM line l WHERE l.route = ANY (of_routes);
END
$$;

-- Return the share after which a worker starts a backlog. Workers that start together keep meeting each other's locked
-- rows. Steps of the golden ratio spread any run of worker numbers evenly over the 63 bits of a share.
CREATE OR REPLACE FUNCTION {schema}.starting_share(worker int) RETURNS bigint LANGUAGE sql IMMUTABLE AS $$
  SELECT ((((worker - 1) * 2654435769) & 4294967295) << 31) - 1
$$;
GRANT EXECUTE ON FUNCTION {schema}.repeat_lines, {schema}.starting_share TO PUBLIC;   -- see claim_parking.sql

-- Find up to spread tenants after from_share, wrapping around as far as last_share, where the claim started. Return
-- their next flows, about spread in total. If no tenant has several flows, f_head is each flow's first row.
CREATE OR REPLACE FUNCTION {schema}.turns(of_route bigint, of_lane int, last_share bigint, INOUT from_share bigint,
                                          INOUT around boolean, spread int, flow_lines bigint[], flow_shares bigint[],
                                          flow_flows bigint[], OUT f_share bigint[], OUT f_flow bigint[],
                                          OUT f_several boolean[], OUT f_head tid[], OUT circle boolean,
                                          OUT some_left boolean)
LANGUAGE plpgsql AS $$
#variable_conflict use_variable
DECLARE
  shares bigint[] := '{}'; part bigint[]; heads bigint[]; places tid[]; n int; m int;
  most   bigint; two boolean; several boolean := false;
  served bigint[]; served_flow bigint[];   -- the flow served last for each tenant, sorted by share
BEGIN
  circle := false;
  some_left := false;
  f_flow := '{}';
  f_head := '{}';
  LOOP
    most := CASE WHEN around THEN last_share ELSE 9223372036854775807 END;
    -- Skip from flow to flow, moving to the next tenant after its second flow. Rows are emitted in scan order.
    SELECT array_agg(t.share) FILTER (WHERE NOT t.again), array_agg(t.flow) FILTER (WHERE NOT t.again),
           array_agg(t.place) FILTER (WHERE NOT t.again), bool_or(t.again)
    INTO part, heads, places, two
    FROM (
      WITH RECURSIVE t (share, flow, place, again, n) AS (
        (SELECT s.share, s.flow, s.ctid, false, cardinality(shares) + 1 FROM {schema}.delivery_state s
         WHERE s.disposition = 0 AND s.hold = 0 AND s.stage = 0 AND s.route = of_route AND s.lane = of_lane
           AND s.share > from_share AND s.share <= most
         ORDER BY s.share, s.flow, s.priority, s.available_at, s.seq LIMIT 1)
        UNION ALL
        SELECT x.share, x.flow, x.ctid, x.share = t.share, t.n + (x.share <> t.share)::int
        FROM t CROSS JOIN LATERAL (
          SELECT s.share, s.flow, s.ctid FROM {schema}.delivery_state s
          WHERE s.disposition = 0 AND s.hold = 0 AND s.stage = 0 AND s.route = of_route AND s.lane = of_lane
            AND (s.share, s.flow) > (t.share, CASE WHEN t.again THEN 9223372036854775807 ELSE t.flow END)
            AND s.share <= most
          ORDER BY s.share, s.flow, s.priority, s.available_at, s.seq LIMIT 1) x
        WHERE t.n < spread OR (t.n = spread AND NOT t.again))
      SELECT t.share, t.flow, t.place, t.again FROM t WHERE t.n <= spread) t;
    IF part IS NOT NULL THEN
      shares := shares || part;
      f_flow := f_flow || heads;
      f_head := f_head || places;
      several := several OR two;
    END IF;
    EXIT WHEN cardinality(shares) >= spread;
    circle := around OR last_share < 0;
    EXIT WHEN circle;
    around := true;
    from_share := -1;
  END LOOP;
  IF shares = '{}' THEN
    RETURN;
  END IF;
  from_share := shares[cardinality(shares)];
  IF NOT several THEN
    f_share := shares;
    f_several := array_fill(false, ARRAY[cardinality(shares)]);
    RETURN;
  END IF;
  f_head := NULL;
  n := cardinality(shares);
  m := greatest(1, spread / n);
  SELECT coalesce(array_agg(x.share ORDER BY x.share, x.o), '{}'), coalesce(array_agg(x.flow ORDER BY x.share, x.o), '{}')
  INTO served, served_flow
  FROM unnest(flow_lines, flow_shares, flow_flows) WITH ORDINALITY x (line, share, flow, o)
  WHERE x.line = of_route # of_lane;
  -- Find each tenant's flows, starting after the one served last.
  IF m = 1 THEN
    SELECT array_agg(c.share ORDER BY c.o), array_agg(c.flow ORDER BY c.o),
           array_agg(c.head < c.flow OR (
             SELECT s.flow FROM {schema}.delivery_state s
             WHERE s.disposition = 0 AND s.hold = 0 AND s.stage = 0 AND s.route = of_route AND s.lane = of_lane
               AND s.share = c.share AND s.flow > c.flow
             ORDER BY s.flow LIMIT 1) IS NOT NULL ORDER BY c.o)
    INTO f_share, f_flow, f_several
    FROM (
      SELECT t.o, t.share, t.head, CASE WHEN t.after IS NULL THEN t.head ELSE coalesce(
               (SELECT s.flow FROM {schema}.delivery_state s
                WHERE s.disposition = 0 AND s.hold = 0 AND s.stage = 0 AND s.route = of_route AND s.lane = of_lane
                  AND s.share = t.share AND s.flow > t.after
                ORDER BY s.flow LIMIT 1), t.head) END AS flow
      FROM (SELECT t.o, t.share, t.head, CASE WHEN served[width_bucket(t.share, served)] = t.share
                                              THEN served_flow[width_bucket(t.share, served)] END AS after
            FROM unnest(shares, f_flow) WITH ORDINALITY t (share, head, o) OFFSET 0) t) c;
    some_left := true = ANY (f_several);
  ELSE
    -- Fetch one extra flow to detect whether more remain.
    SELECT array_agg(c.share ORDER BY c.o, c.n), array_agg(c.flow ORDER BY c.o, c.n),
           array_agg(c.width > 1 ORDER BY c.o, c.n), bool_or(c.width > m)
    INTO f_share, f_flow, f_several, some_left
    FROM (
      SELECT t.o, t.share, f.flow, row_number() OVER (PARTITION BY t.o ORDER BY f.n) AS n,
             count(*) OVER (PARTITION BY t.o) AS width
      FROM (SELECT t.o, t.share, CASE WHEN served[width_bucket(t.share, served)] = t.share
                                      THEN served_flow[width_bucket(t.share, served)] END AS after
            FROM unnest(shares) WITH ORDINALITY t (share, o) OFFSET 0) t
      CROSS JOIN LATERAL (
        (WITH RECURSIVE f (flow, n) AS (
          (SELECT s.flow, 1 FROM {schema}.delivery_state s
           WHERE s.disposition = 0 AND s.hold = 0 AND s.stage = 0 AND s.route = of_route AND s.lane = of_lane
             AND s.share = t.share AND s.flow > coalesce(t.after, -1)
           ORDER BY s.flow LIMIT 1)
          UNION ALL
          SELECT (SELECT s.flow FROM {schema}.delivery_state s
                  WHERE s.disposition = 0 AND s.hold = 0 AND s.stage = 0 AND s.route = of_route AND s.lane = of_lane
                    AND s.share = t.share AND s.flow > f.flow
                  ORDER BY s.flow LIMIT 1), f.n + 1
          FROM f WHERE f.flow IS NOT NULL AND f.n <= m)
        SELECT f.flow, f.n FROM f WHERE f.flow IS NOT NULL)
        UNION ALL
        (WITH RECURSIVE f (flow, n) AS (
          (SELECT s.flow, 1000 FROM {schema}.delivery_state s
           WHERE s.disposition = 0 AND s.hold = 0 AND s.stage = 0 AND s.route = of_route AND s.lane = of_lane
             AND s.share = t.share AND s.flow <= t.after
           ORDER BY s.flow LIMIT 1)
          UNION ALL
          SELECT (SELECT s.flow FROM {schema}.delivery_state s
                  WHERE s.disposition = 0 AND s.hold = 0 AND s.stage = 0 AND s.route = of_route AND s.lane = of_lane
                    AND s.share = t.share AND s.flow > f.flow AND s.flow <= t.after
                  ORDER BY s.flow LIMIT 1), f.n + 1
          FROM f WHERE f.flow IS NOT NULL AND f.n <= 1000 + m)
        SELECT f.flow, f.n FROM f WHERE f.flow IS NOT NULL)
        LIMIT m + 1) f
    ) c
    WHERE c.n <= m;
  END IF;
END
$$;

-- Compute each flow's quota. A tenant's quota is split evenly among its flows.
--
-- If whole is set, the flows cover all tenants, and exactly amount is distributed by weighted round robin. The tenant
-- served last gets its unused quota first and then moves to the back. then_* is the new cursor. Otherwise, each tenant
-- gets least_turn times its weight. plain enables a fast path: one unblocked flow per tenant, with equal weights.
CREATE OR REPLACE FUNCTION {schema}.deal(f_share bigint[], f_weight int[], f_state int[], last_share bigint,
                                         left_over int, amount int, least_turn int, whole boolean, plain boolean,
                                         OUT f_turn int[], OUT f_quota int[], OUT then_share bigint,
                                         OUT then_left int)
LANGUAGE plpgsql AS $$
DECLARE
  n int := cardinality(f_share);
  shares bigint[] := '{}'; weights int[] := '{}'; flows int[] := '{}'; turns int[] := '{}'; own int[]; nth int[] := '{}';
  total bigint := 0; rounds int; rest int; more int; k int; resumed boolean := left_over > 0 AND f_share[1] = last_share;
BEGIN
  IF plain AND NOT resumed THEN
    rounds := CASE WHEN whole THEN amount / n ELSE least_turn END;
    rest := CASE WHEN whole THEN amount % n ELSE 0 END;
    f_quota := array_fill(rounds + 1, ARRAY[rest]) || array_fill(rounds, ARRAY[n - rest]);
    f_turn := f_quota;
    then_share := CASE WHEN whole THEN f_share[CASE WHEN rest > 0 THEN rest ELSE n END] END;
    then_left := CASE WHEN whole THEN 0 END;
    RETURN;
  END IF;
  own := array_fill(0, ARRAY[n]);
  FOR i IN 1 .. n LOOP
    CONTINUE WHEN f_state[i] >= 2;
    k := cardinality(shares);
    IF k = 0 OR shares[k] <> f_share[i] THEN
      shares := shares || f_share[i];
      weights := weights || coalesce(f_weight[i], 1);
      flows := flows || 0;
      turns := turns || 0;
      k := k + 1;
      total := total + weights[k];
    END IF;
    flows[k] := flows[k] + 1;
    own[i] := k;
    nth[i] := flows[k];
  END LOOP;
  f_turn := array_fill(0, ARRAY[n]);
  f_quota := f_turn;
  IF shares = '{}' THEN
    RETURN;
  END IF;
  resumed := left_over > 0 AND shares[1] = last_share;
  IF NOT whole THEN
    FOR i IN 1 .. cardinality(shares) LOOP
      turns[i] := least_turn * weights[i];
    END LOOP;
    turns[1] := CASE WHEN resumed THEN left_over ELSE turns[1] END;
  ELSIF resumed AND amount <= left_over THEN
    turns[1] := amount;
    then_share := last_share;
    then_left := left_over - amount;
  ELSE
    turns[1] := CASE WHEN resumed THEN left_over ELSE 0 END;
    rounds := (amount - turns[1]) / total;
    rest := (amount - turns[1]) % total;
    then_share := shares[CASE WHEN resumed THEN 1 ELSE cardinality(shares) END];
    then_left := 0;
    FOR i IN 1 .. cardinality(shares) LOOP
      k := CASE WHEN NOT resumed THEN i WHEN i = cardinality(shares) THEN 1 ELSE i + 1 END;
      more := least(weights[k], rest);
      turns[k] := turns[k] + rounds * weights[k] + more;
      IF more > 0 THEN
        then_share := shares[k];
        then_left := weights[k] - more;
        rest := rest - more;
      END IF;
    END LOOP;
  END IF;
  FOR i IN 1 .. n LOOP
    k := own[i];
    IF k > 0 THEN
      f_turn[i] := turns[k];
      f_quota[i] := turns[k] / flows[k] + (nth[i] <= turns[k] % flows[k])::int;
    END IF;
  END LOOP;
END
$$;

-- Select and lock each flow's quota of deliveries, up to most in total, without checking limits.
--
--   f_head  each flow's first row, which may have changed since it was read
--   low_*   in: the position at which to resume each flow, sorted by flow # lane; out: the positions reached
--   counts  the number selected from each flow that was examined
CREATE OR REPLACE FUNCTION {schema}.take(of_route bigint, of_lane int, f_share bigint[], f_flow bigint[],
                                         f_quota int[], f_head tid[], most int, now_us bigint,
                                         INOUT low_flows bigint[], INOUT low_ats bigint[], OUT got tid[],
                                         OUT counts int[])
LANGUAGE plpgsql AS $$
DECLARE
  n      int := cardinality(f_share);
  places int[]; ats bigint[]; more tid[]; i int; many int; dealt int := 0;
BEGIN
  got := '{}';
  IF f_head IS NOT NULL AND n <= most AND 1 = ALL (f_quota) THEN
    SELECT coalesce(array_agg(h.ctid), '{}'), coalesce(array_agg(h.o::int), '{}') INTO got, places
    FROM (SELECT s.ctid, h.o
          FROM unnest(f_head, f_share, f_flow) WITH ORDINALITY h (head, share, flow, o)
          JOIN {schema}.delivery_state s ON s.ctid = h.head
          WHERE s.disposition + 0 = 0 AND s.hold + 0 = 0 AND s.stage + 0 = 0 AND s.route + 0 = of_route
            AND s.lane + 0 = of_lane AND s.share + 0 = h.share AND s.flow + 0 = h.flow
            AND s.available_at <= now_us AND s.deadline_at > now_us
          FOR UPDATE OF s SKIP LOCKED) h;
    low_flows := '{}';
    low_ats := '{}';
    counts := f_quota;
    IF cardinality(got) = n THEN
      RETURN;
    END IF;
    FOREACH i IN ARRAY places LOOP
      f_quota[i] := 0;
    END LOOP;
    -- For flows whose first row is locked or not due, fall through to the index scan.
  ELSE
    counts := f_quota;
  END IF;
  FOREACH many IN ARRAY f_quota LOOP
    dealt := dealt + many;
  END LOOP;
  LOOP
    SELECT array_agg(x.ctid), array_agg(x.o::int), array_agg(x.place) INTO more, places, ats
    FROM (SELECT due.ctid, c.o, due.place
          FROM (SELECT c.share, c.flow, c.quota, c.o,
                       CASE WHEN low_flows[width_bucket(c.flow # of_lane, low_flows)] = c.flow # of_lane
                            THEN low_ats[width_bucket(c.flow # of_lane, low_flows)] ELSE 0 END AS low
                FROM unnest(f_share, f_flow, f_quota) WITH ORDINALITY c (share, flow, quota, o)
                WHERE c.quota > 0 OFFSET 0) c
          CROSS JOIN LATERAL (
            SELECT s.ctid, s.priority::bigint << 56 | s.available_at AS place FROM {schema}.delivery_state s
            WHERE s.disposition = 0 AND s.hold = 0 AND s.stage = 0 AND s.route = of_route AND s.lane = of_lane
              AND s.share = c.share AND s.flow <= c.flow
              AND (s.flow, s.priority, s.available_at) >= (c.flow, c.low >> 56, c.low & 72057594037927935)
              AND s.available_at <= now_us AND s.deadline_at > now_us
            ORDER BY s.flow, s.priority, s.available_at, s.seq
            LIMIT c.quota FOR UPDATE SKIP LOCKED) due
          LIMIT most - cardinality(got)) x;
    EXIT WHEN low_flows = '{}' OR cardinality(more) >= least(dealt, most - cardinality(got));
    -- Rows may have appeared before the resume positions, so rescan. Rows that we have locked are returned again.
    low_flows := '{}';
  END LOOP;
  IF n = 1 THEN
    low_flows := CASE WHEN more IS NULL THEN '{}' ELSE ARRAY[f_flow[1] # of_lane] END;
    low_ats := ats[cardinality(ats):];
  ELSE
    SELECT array_agg(f_flow[p.o] # of_lane), array_agg(p.at) INTO low_flows, low_ats
    FROM (SELECT p.o, max(p.at) AS at FROM unnest(places, ats) p (o, at) GROUP BY p.o) p;
  END IF;
  low_flows := coalesce(low_flows, '{}');
  low_ats := coalesce(low_ats, '{}');
  IF coalesce(cardinality(more), 0) < dealt THEN
    FOR i IN 1 .. n LOOP
      counts[i] := counts[i] - f_quota[i];
    END LOOP;
    FOR i, many IN SELECT p.o, count(*) FROM unnest(places) p (o) GROUP BY p.o LOOP
      counts[i] := counts[i] + many;
    END LOOP;
    IF got = '{}' AND cardinality(more) >= most THEN
      counts := counts[1:places[most]];    -- the remaining flows were not examined
    END IF;
  END IF;
  got := got || coalesce(more, '{}');
END
$$;

-- Move deliveries that are not yet due out of the active queue until their due time.
CREATE OR REPLACE FUNCTION {schema}.put_to_sleep(of_route bigint, of_lane int, shares bigint[], flows bigint[],
                                                 now_us bigint)
RETURNS void LANGUAGE plpgsql AS $$
BEGIN
  UPDATE {schema}.delivery_state s SET stage = 1
  WHERE s.stage = 0 AND s.disposition + 0 = 0 AND s.ctid = ANY (ARRAY(
    SELECT early.ctid FROM unnest(shares, flows) c (share, flow) CROSS JOIN LATERAL (
      SELECT s.ctid FROM {schema}.delivery_state s
      WHERE s.disposition = 0 AND s.hold = 0 AND s.stage = 0 AND s.route = of_route AND s.lane = of_lane
        AND s.share = c.share AND s.flow BETWEEN c.flow AND c.flow AND s.available_at > now_us
      ORDER BY s.flow, s.priority, s.available_at LIMIT 500 FOR UPDATE SKIP LOCKED) early));
END
$$;

-- Exclude a route and lane's candidate flows from receiving spare capacity, because they will be searched again.
CREATE OR REPLACE FUNCTION {schema}.asked_anew(k_done boolean[], k_route bigint[], k_lane int[], of_route bigint,
                                               of_lane int)
RETURNS boolean[] LANGUAGE plpgsql IMMUTABLE AS $$
BEGIN
  RETURN (SELECT coalesce(array_agg(k.done OR (k.route = of_route AND k.lane = of_lane) ORDER BY k.o), '{}')
          FROM unnest(k_done, k_route, k_lane) WITH ORDINALITY k (done, route, lane, o));
END
$$;
