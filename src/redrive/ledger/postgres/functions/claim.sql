-- Claiming deliveries fairly and within all limits. Helpers are in claim_turns.sql, claim_gates.sql and lease.sql.
--
-- A route is a handler version, a share is a tenant, and a flow is the queue for one route, destination and tenant. A
-- lane is first attempts (0), retries (1) or replays (2). A gate is a limit scope.
--
-- Query plans must not depend on statistics, or a table analyzed while empty would be fully scanned a minute later. The
-- function therefore fixes the planner settings, and forces an index by ordering on a column written as a single-value
-- range.

-- Lease up to fresh + retries + redrives due deliveries and count an attempt for each.
--
-- Retries and replays get their quotas first, and unused quota goes to the other lanes. Routes are served in the given
-- order, tenants by weighted round robin (a loose scan of delivery_state_fair), a tenant's flows by round robin, and a
-- flow's deliveries by priority and age.
--
--   at_*    per route and lane, the tenant served last and its unused quota
--   flow_*  per route # lane and tenant with several flows, the flow served last
--   low_*   per flow, the index position (priority << 56 | available_at) at which to resume;
--           this skips dead index entries retained by long-running snapshots
--   since   the latest started_at that this worker has seen
--   lost    the last response may have been lost, so first return any leases started after since
--   solo    claim only deliveries that must run in an isolated process
--
-- The last row is not a delivery. Its info column holds the new cursors and throttling status as JSON.
CREATE OR REPLACE FUNCTION {schema}.reserve_2(by_worker int, of_routes bigint[], fresh int, retries int, redrives int,
                                              lease_us bigint, since bigint, lost boolean, solo boolean,
                                              at_routes bigint[], at_lanes int[], at_shares bigint[], at_left int[],
                                              flow_lines bigint[], flow_shares bigint[], flow_flows bigint[],
                                              low_flows bigint[], low_ats bigint[])
RETURNS TABLE (seq bigint, delivery_id bytea, handler text, tenant text, scope text, destination text, generation int,
               attempt int, max_attempts int, deadline_at bigint, fence bigint, started_at bigint, leased_until bigint,
               deferrals int, ambiguous boolean, envelope_version int, content_type text, payload bytea,
               payload_hash bytea, policy_version bigint, event_id bytea, event_type text, occurred_at bigint,
               available_at bigint, info text)
LANGUAGE plpgsql
SET enable_seqscan = off SET enable_hashjoin = off SET enable_mergejoin = off SET enable_bitmapscan = off
SET enable_sort = off SET jit = off SET lock_timeout = '5s' AS $$
#variable_conflict use_column
DECLARE
  spread  int;                             -- tenants, or flows of one tenant, examined per step
  now_us  bigint;
  began   bigint;
  waited  bigint := 0;
  got     tid[] := '{}';
  want    int := fresh + retries + redrives;
  total   int := 0;
  hops    int := 0;
  far     int;                             -- maximum number of flows to examine
  gated   boolean;
  limited boolean;
  cut     boolean := false;                -- the search stopped before visiting every flow
  open_at bigint := 9223372036854775807;   -- when blocked work may become available
  closed  boolean := false;                -- some work was blocked or throttled
  full_up boolean := false;                -- a scope with a concurrency limit throttled some work
  of_route bigint; of_lane int; mine int; left_over int; quantum int; turn int; n int;
  first_share bigint; from_share bigint; around boolean; circle boolean; step int; taken int; whole int; at bigint;
  shares  bigint[];
  -- The current step's candidate flows, as parallel arrays.
  f_share bigint[]; f_flow bigint[]; f_several boolean[]; f_head tid[]; f_quota int[]; f_turn int[];
  f_state int[]; f_weight int[]; f_limits text[]; f_opens bigint[];
  r_ctid  tid[]; r_seq bigint[]; counts int[]; l_flows bigint[]; l_ats bigint[]; s_share bigint[]; s_flow bigint[];
  -- Flows that filled their quota and may have more due deliveries.
  k_route bigint[] := '{}'; k_lane int[] := '{}'; k_share bigint[] := '{}'; k_flow bigint[] := '{}';
  k_done  boolean[] := '{}'; k_limits text[] := '{}';
  g_gates bigint[] := '{}'; g_rooms int[] := '{}'; g_used int[] := '{}';
  g_spent bigint[] := '{}';                -- limits that throttled a delivery
  p_seq   bigint[] := '{}'; p_limits text[] := '{}';    -- leases that count against limits
  s_at    jsonb := '[]'; s_flows bigint[] := '{}'; s_probes bigint[] := '{}';
  s_low_flows bigint[] := '{}'; s_low_ats bigint[] := '{}';
  asked   bigint[]; ids bigint[]; room int; i int; g bigint; p int; last_share bigint; in_share int;
  alone   boolean := false;
  l_route bigint[]; l_lane int[];          -- the queues to serve, by route and lane
  nth     int := 0;
  known   int;                             -- initial number of queues; later entries are second passes
  held_down boolean;                       -- the lane was capped at its quota
  early   bigint[] := '{}';                -- leased early, so that a second pass does not select them again
  second  int := retries + redrives; some_left boolean; amount int; held int; before int; then_share bigint; then_left int;
BEGIN
  -- Changes to limits take this lock exclusively, so no claim can use the old limits after such a change commits.
  PERFORM pg_advisory_xact_lock_shared({schema}.gates_key());
  now_us := greatest({schema}.clock_us(), since + 1);
  IF lost THEN
    RETURN QUERY SELECT a.*, NULL::text FROM {schema}.adopt_1(by_worker, lease_us, since) a;
    IF FOUND THEN
      RETURN;
    END IF;
  END IF;
  gated := EXISTS (SELECT 1 FROM {schema}.gate) OR current_setting('redrive.without', true) <> '';
  far := CASE WHEN gated THEN 512 ELSE 512 + want END;
  IF gated THEN
    SELECT greatest(x.paused_until, x.blocked_until) INTO at FROM {schema}.gate x WHERE x.kind = 0 AND x.name = '';
    IF at > now_us THEN
      want := 0;                           -- globally paused or blocked
      closed := true;
      open_at := at;
    END IF;
  END IF;

  -- Activate scheduled deliveries that are now due.
  r_ctid := ARRAY(SELECT s.ctid FROM {schema}.delivery_state s
                  WHERE s.disposition = 0 AND s.hold = 0 AND s.stage = 1 AND s.available_at <= now_us
                  ORDER BY s.available_at, s.seq LIMIT 1000 FOR UPDATE SKIP LOCKED);
  IF r_ctid <> '{}' THEN
    UPDATE {schema}.delivery_state s SET stage = 0
    WHERE s.ctid = ANY (r_ctid) AND s.disposition + 0 = 0 AND s.hold = 0 AND s.stage = 1;
  END IF;

  -- Serve replays and retries up to their quotas, then first attempts, then the capped lanes again.
  IF solo THEN
    l_route := of_routes;
    l_lane := array_fill(0, ARRAY[cardinality(of_routes)]);
  ELSE
    SELECT l.l_route, l.l_lane INTO l_route, l_lane FROM {schema}.lines_1(of_routes) l;
  END IF;
  known := cardinality(l_route);
  LOOP
    nth := nth + 1;
    EXIT WHEN total >= want OR nth > cardinality(l_route);
    of_route := l_route[nth];
    of_lane := l_lane[nth];
    mine := want - total;
    held_down := false;
    IF nth <= known AND of_lane > 0 AND (l_lane[known] = 0 OR (of_lane = 2 AND 1 = ANY (l_lane))) THEN
      mine := least(mine, CASE WHEN of_lane = 2 THEN redrives ELSE second END);
      held_down := mine < want - total;
      IF mine <= 0 THEN
        l_route := l_route || of_route;
        l_lane := l_lane || of_lane;
        CONTINUE;
      END IF;
    ELSIF nth > known THEN
      -- Second pass: lease the rows selected so far, then search this lane again from the updated cursors.
      flow_lines := flow_lines || ARRAY(SELECT s_flows[3 * x + 1] FROM generate_series(0, cardinality(s_flows) / 3 - 1) x);
      flow_shares := flow_shares || ARRAY(SELECT s_flows[3 * x + 2] FROM generate_series(0, cardinality(s_flows) / 3 - 1) x);
      flow_flows := flow_flows || ARRAY(SELECT s_flows[3 * x + 3] FROM generate_series(0, cardinality(s_flows) / 3 - 1) x);
      k_done := {schema}.asked_anew_1(k_done, k_route, k_lane, of_route, of_lane);
      early := early || {schema}.lease_1(by_worker, got, now_us, lease_us);
      got := '{}';
    END IF;
    before := total;
    p := NULL;
    FOR i IN 1 .. coalesce(cardinality(at_routes), 0) LOOP
      IF at_routes[i] = of_route AND at_lanes[i] = of_lane THEN
        p := i;
      END IF;
    END LOOP;
    first_share := coalesce(at_shares[p], -1);
    left_over := coalesce(at_left[p], 0);
    from_share := first_share - (left_over > 0)::int;    -- resume an unfinished turn
    around := false;
    circle := false;
    step := 0;
    whole := mine;
    last_share := NULL;
    turn := 0;
    LOOP
      step := step + 1;
      spread := CASE WHEN gated THEN 80 ELSE least(512, mine) END;
      -- Find the next tenants in round-robin order.
      IF solo THEN
        SELECT array_agg(s.seq), array_agg(s.flow) INTO shares, f_flow FROM (
          SELECT s.seq, s.flow FROM {schema}.delivery_state s
          WHERE s.disposition = 0 AND s.hold = 0 AND s.stage = 2 AND s.route = of_route AND s.available_at <= now_us
          ORDER BY s.available_at, s.seq LIMIT 256) s;
        circle := true;
        f_share := shares;
        f_several := array_fill(false, ARRAY[coalesce(cardinality(shares), 0)]);
        EXIT WHEN shares IS NULL;
      ELSE
        SELECT t.f_share, t.f_flow, t.f_several, t.f_head, t.from_share, t.around, t.circle, t.some_left
        INTO f_share, f_flow, f_several, f_head, from_share, around, circle, some_left
        FROM {schema}.turns_1(of_route, of_lane, first_share - (left_over > 0)::int, from_share, around, spread,
                              flow_lines, flow_shares, flow_flows) t;
        cut := cut OR some_left;
        EXIT WHEN f_share IS NULL;    -- other workers have claimed everything
      END IF;
      hops := hops + cardinality(f_share);

      -- Load the limits that apply to these flows.
      limited := false;
      f_weight := NULL;
      IF gated THEN
        SELECT g.states, g.weights, g.limits, g.opens INTO f_state, f_weight, f_limits, f_opens
        FROM {schema}.gates_over_1(of_route, of_lane, f_share, f_flow, now_us, solo) g;
        FOR i IN 1 .. cardinality(f_share) LOOP
          IF f_state[i] = 2 THEN
            closed := true;
            open_at := least(open_at, f_opens[i]);
          ELSIF f_state[i] = 1 THEN
            limited := true;
          END IF;
        END LOOP;
      END IF;
      IF limited THEN
        asked := ARRAY(SELECT DISTINCT u.gate::bigint
                       FROM unnest(f_limits, f_state) l (limits, state), unnest(string_to_array(l.limits, ',')) u (gate)
                       WHERE l.state = 1 AND u.gate::bigint <> ALL (g_gates) ORDER BY 1);
        IF asked <> '{}' THEN
          began := {schema}.clock_us();
          IF g_gates = '{}' THEN
            ids := ARRAY(SELECT x.gate FROM {schema}.gate x WHERE x.gate = ANY (asked) ORDER BY x.gate FOR UPDATE);
          ELSE
            -- We already hold some of these locks, so waiting for more could deadlock.
            ids := ARRAY(SELECT x.gate FROM {schema}.gate x WHERE x.gate = ANY (asked) ORDER BY x.gate
                         FOR UPDATE SKIP LOCKED);
          END IF;
          waited := waited + {schema}.clock_us() - began;
          now_us := greatest(now_us, {schema}.clock_us());
          FOR g, room IN
            SELECT a.gate, coalesce(r.room, 0)
            FROM unnest(asked) a (gate) LEFT JOIN {schema}.gate_rooms_1(ids, now_us, want) r ON r.gate = a.gate
          LOOP
            g_gates := g_gates || g;
            g_rooms := g_rooms || room;
            g_used := g_used || 0;
          END LOOP;
        END IF;
      END IF;

      -- Compute each flow's quota.
      amount := mine;
      IF limited THEN
        -- Distribute only as much as the limits allow in total, or the first tenant would use all of it.
        amount := {schema}.passable_1(f_limits, f_state, g_gates, g_rooms, mine);
      END IF;
      SELECT t.f_turn, t.f_quota, t.then_share, t.then_left INTO f_turn, f_quota, then_share, then_left
      FROM {schema}.deal_1(f_share, f_weight, f_state, first_share, CASE WHEN solo THEN 0 ELSE left_over END, amount,
                           CASE WHEN solo THEN 1 ELSE greatest(1, CASE WHEN gated THEN whole ELSE mine END / spread) END,
                           circle AND step = 1 AND NOT solo, f_head IS NOT NULL AND NOT gated) t;

      -- Select and lock the deliveries.
      taken := 0;
      held := NULL;
      IF solo OR limited THEN
        counts := '{}';
        FOR i IN 1 .. cardinality(f_share) LOOP
          turn := least(f_quota[i], mine - taken);
          IF turn > 0 AND gated AND f_limits[i] IS NOT NULL THEN
            ids := string_to_array(f_limits[i], ',')::bigint[];
            FOREACH g IN ARRAY ids LOOP
              p := array_position(g_gates, g);
              IF g_rooms[p] < turn THEN
                g_spent := g_spent || g;
                turn := g_rooms[p];
                -- Throttled only because others just used up a shared limit, so serve this flow first next time.
                held := CASE WHEN g_rooms[p] <= 0 AND g_used[p] > 0 THEN coalesce(held, i) ELSE held END;
              END IF;
            END LOOP;
          END IF;
          r_ctid := NULL;
          IF turn > 0 THEN
            IF solo THEN
              SELECT array_agg(d.ctid), array_agg(d.seq) INTO r_ctid, r_seq FROM (
                SELECT s.ctid, s.seq FROM {schema}.delivery_state s
                WHERE s.seq = f_share[i] AND s.disposition + 0 = 0 AND s.hold + 0 = 0 AND s.stage + 0 = 2
                  AND s.available_at <= now_us AND s.deadline_at > now_us
                FOR UPDATE SKIP LOCKED) d;
            ELSE
              SELECT array_agg(d.ctid), array_agg(d.seq) INTO r_ctid, r_seq FROM (
                SELECT s.ctid, s.seq FROM {schema}.delivery_state s
                WHERE s.disposition = 0 AND s.hold = 0 AND s.stage = 0 AND s.route = of_route AND s.lane = of_lane
                  AND s.share = f_share[i] AND s.flow BETWEEN f_flow[i] AND f_flow[i] AND s.available_at <= now_us
                  AND s.deadline_at > now_us
                ORDER BY s.flow, s.priority, s.available_at, s.seq LIMIT turn FOR UPDATE SKIP LOCKED) d;
            END IF;
          END IF;
          n := coalesce(cardinality(r_ctid), 0);
          counts := counts || n;
          IF n > 0 THEN
            got := got || r_ctid;
            taken := taken + n;
            IF gated AND f_limits[i] IS NOT NULL THEN
              p_seq := p_seq || r_seq;
              p_limits := p_limits || array_fill(f_limits[i], ARRAY[n]);
              FOREACH g IN ARRAY ids LOOP
                p := array_position(g_gates, g);
                g_rooms[p] := g_rooms[p] - n;
                g_used[p] := g_used[p] + n;
              END LOOP;
            END IF;
          END IF;
          EXIT WHEN taken >= mine;
        END LOOP;
      ELSE
        SELECT t.got, t.counts, t.low_flows, t.low_ats INTO r_ctid, counts, l_flows, l_ats
        FROM {schema}.take_1(of_route, of_lane, f_share, f_flow, f_quota, f_head, mine, now_us, low_flows, low_ats) t;
        got := got || r_ctid;
        taken := cardinality(r_ctid);
        IF step = 1 AND circle AND total + taken >= want THEN
          s_low_flows := s_low_flows || l_flows;
          s_low_ats := s_low_ats || l_ats;
        END IF;
      END IF;
      total := total + taken;
      mine := mine - taken;

      IF NOT solo THEN
        -- Record the tenant served last and its unused quota.
        p := least(cardinality(counts), held - 1);
        IF then_share IS NOT NULL AND taken = amount THEN
          last_share := then_share;
          turn := then_left;
        ELSIF p > 0 THEN
          last_share := f_share[p];
          in_share := (SELECT sum(t.c) FROM unnest(counts[1:p], f_share[1:p]) t (c, share) WHERE t.share = last_share);
          turn := CASE WHEN mine <= 0 THEN greatest(0, f_turn[p] - in_share) ELSE 0 END;
        END IF;
        IF total < want OR gated OR f_head IS NULL THEN
          s_share := '{}';
          s_flow := '{}';
          FOR i IN 1 .. cardinality(counts) LOOP
            -- Advance past a flow whose rows are locked or expired, so that it does not starve the next flow.
            IF f_several[i] AND (counts[i] > 0 OR f_state[i] = 2
                                 OR (f_quota[i] > 0 AND (NOT limited OR f_limits[i] IS NULL))) THEN
              s_flows := s_flows || (of_route # of_lane) || f_share[i] || f_flow[i];
            END IF;
            IF counts[i] >= f_quota[i] AND total < want AND coalesce(f_state[i], 0) < 2 THEN
              k_route := k_route || of_route; k_lane := k_lane || of_lane; k_share := k_share || f_share[i];
              k_flow := k_flow || f_flow[i]; k_done := k_done || false;
              k_limits := k_limits || coalesce(f_limits[i], '');
            ELSIF counts[i] < f_quota[i] AND (mine > 0 OR counts[i] = 0) AND (NOT limited OR f_limits[i] IS NULL) THEN
              s_share := s_share || f_share[i];
              s_flow := s_flow || f_flow[i];
            END IF;
          END LOOP;
          IF s_flow <> '{}' THEN
            PERFORM {schema}.put_to_sleep_1(of_route, of_lane, s_share, s_flow, now_us);
          END IF;
        END IF;
      END IF;
      IF mine > 0 AND circle AND NOT solo AND some_left AND hops < far THEN
        -- Lease the rows selected so far, then start another round with each tenant's next flows.
        k_done := {schema}.asked_anew_1(k_done, k_route, k_lane, of_route, of_lane);
        early := early || {schema}.lease_1(by_worker, got, now_us, lease_us);
        got := '{}';
        SELECT array_agg(x.line), array_agg(x.share), array_agg(x.flow) INTO flow_lines, flow_shares, flow_flows
        FROM (SELECT x.* FROM unnest(flow_lines, flow_shares, flow_flows) x (line, share, flow)
              WHERE x.line <> of_route # of_lane OR x.share <> ALL (f_share)
              UNION ALL
              SELECT of_route # of_lane, c.share, (array_agg(c.flow ORDER BY c.o DESC))[1]
              FROM unnest(f_share, f_flow) WITH ORDINALITY c (share, flow, o) GROUP BY c.share) x;
        from_share := first_share - (left_over > 0)::int;
        around := false;
        CONTINUE;
      END IF;
      EXIT WHEN mine <= 0 OR circle;
      IF hops >= far THEN
        cut := true;
        EXIT;
      END IF;
    END LOOP;
    IF held_down AND mine <= 0 THEN    -- the lane filled its quota and may have more
      l_route := l_route || of_route;
      l_lane := l_lane || of_lane;
    END IF;
    second := CASE WHEN of_lane > 0 THEN greatest(0, second - (total - before)) ELSE second END;
    redrives := CASE WHEN of_lane = 2 THEN greatest(0, redrives - (total - before)) ELSE redrives END;
    IF last_share IS NOT NULL THEN
      s_at := s_at || jsonb_build_array(jsonb_build_array(of_route, of_lane, last_share, turn));
      at_routes := at_routes || of_route; at_lanes := at_lanes || of_lane;
      at_shares := at_shares || last_share; at_left := at_left || turn;
    END IF;
  END LOOP;

  -- Distribute unused capacity among flows that have more due deliveries.
  FOR round IN 1 .. 3 LOOP
    EXIT WHEN total >= want OR solo OR k_flow = '{}';
    quantum := CASE WHEN round = 3 THEN want - total ELSE ceil((want - total)::numeric / cardinality(k_flow)) END;
    FOR i IN 1 .. cardinality(k_flow) LOOP
      CONTINUE WHEN k_done[i];
      turn := least(quantum, want - total);
      ids := CASE WHEN k_limits[i] = '' THEN '{}' ELSE string_to_array(k_limits[i], ',')::bigint[] END;
      FOREACH g IN ARRAY ids LOOP
        p := array_position(g_gates, g);
        IF g_rooms[p] < turn THEN
          g_spent := g_spent || g;
          turn := g_rooms[p];
        END IF;
      END LOOP;
      CONTINUE WHEN turn <= 0;
      -- SKIP LOCKED does not skip our own locks, so exclude the rows already selected.
      SELECT array_agg(d.ctid), array_agg(d.seq) INTO r_ctid, r_seq FROM (
        SELECT s.ctid, s.seq FROM {schema}.delivery_state s
        WHERE s.disposition = 0 AND s.hold = 0 AND s.stage = 0 AND s.route = k_route[i] AND s.lane = k_lane[i]
          AND s.share = k_share[i] AND s.flow BETWEEN k_flow[i] AND k_flow[i] AND s.available_at <= now_us
          AND s.deadline_at > now_us AND s.ctid <> ALL (got)
        ORDER BY s.flow, s.priority, s.available_at, s.seq LIMIT turn FOR UPDATE SKIP LOCKED) d;
      n := coalesce(cardinality(r_ctid), 0);
      CONTINUE WHEN n = 0;
      got := got || r_ctid;
      total := total + n;
      IF total >= want THEN
        -- Advance the cursor, so that the same tenant does not get the spare capacity first next time.
        s_at := s_at || jsonb_build_array(jsonb_build_array(k_route[i], k_lane[i], k_share[i], 0));
      END IF;
      IF ids <> '{}' THEN
        p_seq := p_seq || r_seq;
        p_limits := p_limits || array_fill(k_limits[i], ARRAY[n]);
        FOREACH g IN ARRAY ids LOOP
          p := array_position(g_gates, g);
          g_rooms[p] := g_rooms[p] - n;
          g_used[p] := g_used[p] + n;
        END LOOP;
      END IF;
    END LOOP;
  END LOOP;

  IF early <> '{}' THEN
    early := early || {schema}.lease_1(by_worker, got, now_us, lease_us);
    RETURN QUERY SELECT l.*, NULL::text FROM {schema}.leases_1(early) l;
  ELSIF got <> '{}' THEN
    -- Updating by ctid is safe because the rows are locked.
    RETURN QUERY
    WITH s AS (
      UPDATE {schema}.delivery_state s
      SET disposition = 1, attempt = s.attempt + 1, fence = s.fence + 1, leased_by = by_worker,
          leased_until = now_us + lease_us, started_at = now_us
      WHERE s.ctid = ANY (got) AND s.disposition + 0 = 0 AND s.attempt < s.max_attempts
      RETURNING s.seq, s.priority, s.available_at, s.generation, s.attempt, s.max_attempts, s.deadline_at, s.fence,
                s.started_at, s.leased_until, s.deferrals, s.ambiguous
    )
    SELECT s.seq, d.delivery_id, d.handler, d.tenant, d.scope, d.destination, s.generation, s.attempt, s.max_attempts,
           s.deadline_at, s.fence, s.started_at, s.leased_until, s.deferrals, s.ambiguous = 1, d.envelope_version,
           d.content_type, coalesce(d.payload, e.payload), d.payload_hash,
           CASE WHEN s.generation = 0 THEN d.policy_version
                ELSE (SELECT h.policy_version FROM {schema}.generation h
                      WHERE h.seq = s.seq AND h.generation = s.generation) END,
           e.event_id, e.event_type, e.occurred_at, s.available_at, NULL::text
    FROM s JOIN {schema}.delivery d ON d.seq = s.seq LEFT JOIN {schema}.event e ON e.event_seq = d.event_seq
    ORDER BY s.priority, s.available_at, s.seq;
  END IF;
  IF p_seq <> '{}' THEN
    s_probes := {schema}.charge_1(now_us, g_gates, g_used, p_seq, p_limits);
  END IF;
  IF g_spent <> '{}' THEN
    closed := true;
    SELECT least(open_at, o.open_at), o.full_up INTO open_at, full_up FROM {schema}.opens_1(g_spent, now_us) o;
  END IF;
  IF total < want AND NOT solo THEN
    open_at := least(open_at, (SELECT s.available_at FROM {schema}.delivery_state s
                               WHERE s.disposition = 0 AND s.hold = 0 AND s.stage = 1
                               ORDER BY s.available_at, s.seq LIMIT 1));
  END IF;
  IF NOT solo THEN
    FOREACH of_route IN ARRAY of_routes LOOP
      alone := alone OR (SELECT s.available_at FROM {schema}.delivery_state s
                         WHERE s.disposition = 0 AND s.hold = 0 AND s.stage = 2 AND s.route = of_route
                           AND s.available_at <= now_us
                         ORDER BY s.available_at LIMIT 1) IS NOT NULL;
    END LOOP;
  END IF;
  info := jsonb_build_object('at', s_at, 'flows', to_jsonb(s_flows), 'low_flows', to_jsonb(s_low_flows), 'low_ats', to_jsonb(s_low_ats),
                             'probes', to_jsonb(s_probes), 'solo', alone,
                             'more', cut AND total < want, 'full', full_up, 'closed', closed, 'waited', waited, 'now', now_us,
                             'look_at', nullif(open_at, 9223372036854775807));
  seq := NULL;
  RETURN NEXT;
END
$$;
