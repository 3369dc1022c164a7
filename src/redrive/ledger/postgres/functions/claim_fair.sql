-- The fair selection of deliveries from several flows. See claim.sql for terminology, and claim_turns.sql for the
-- queries.

-- Select deliveries from every lane and route. Retries and replays get their quotas first, and unused quota goes to the
-- other lanes. Routes are served in the given order.
--
--   at_*    per route and lane, the tenant served last and its unused quota
--   flow_*  per route # lane and tenant with several flows, the flow served last
--   low_*   per flow, the index position (priority << 56 | available_at) at which to resume;
--           this skips dead index entries retained by long-running snapshots
CREATE OR REPLACE FUNCTION {schema}.select_fairly(INOUT c {schema}.claim, of_routes bigint[], retries int,
                                                  redrives int, at_routes bigint[], at_lanes int[],
                                                  at_shares bigint[], at_left int[], flow_lines bigint[],
                                                  flow_shares bigint[], flow_flows bigint[], low_flows bigint[],
                                                  low_ats bigint[])
LANGUAGE plpgsql AS $$
DECLARE
  routes   bigint[]; lanes int[];          -- the queues to serve
  known    int;                            -- the number of first passes; later entries are second passes
  unseen   bigint[] := '{}';               -- routes that have not been examined for first attempts
  nth      int := 0;
  repeats  int := retries + redrives;      -- the quota that retries and replays share
  quota    int; room int; at int;
  position jsonb;
BEGIN
  IF cardinality(of_routes) <= 4 THEN
    SELECT l.l_route, l.l_lane INTO routes, lanes FROM {schema}.lines(of_routes) l;
  ELSE
    SELECT l.l_route, l.l_lane INTO routes, lanes FROM {schema}.repeat_lines(of_routes) l;
    unseen := of_routes;
  END IF;
  known := cardinality(routes);
  WHILE c.room > 0 LOOP
    -- One route usually fills the claim, so add them one at a time. The other lanes' quotas depend on the first one.
    IF nth IN (0, known) AND unseen <> '{}' THEN
      unseen := {schema}.skip_idle_routes(unseen, 0, 1);
      IF unseen <> '{}' THEN
        routes := routes[:known] || unseen[1] || routes[known + 1:];
        lanes := lanes[:known] || 0 || lanes[known + 1:];
        known := known + 1;
        unseen := unseen[2:];
      END IF;
    END IF;
    EXIT WHEN nth = cardinality(routes);
    nth := nth + 1;
    quota := c.room;
    IF nth > known THEN
      -- Search this queue again from the updated cursors.
      c := {schema}.lease_early(c, routes[nth], lanes[nth]);
      FOR i IN 1 .. cardinality(c.flow_cursors) BY 3 LOOP
        flow_lines := flow_lines || c.flow_cursors[i];
        flow_shares := flow_shares || c.flow_cursors[i + 1];
        flow_flows := flow_flows || c.flow_cursors[i + 2];
      END LOOP;
    ELSIF lanes[nth] > 0 AND (lanes[known] = 0 OR (lanes[nth] = 2 AND 1 = ANY (lanes))) THEN
      quota := least(quota, CASE WHEN lanes[nth] = 2 THEN redrives ELSE repeats END);
    END IF;

    room := c.room;
    IF quota > 0 THEN
      at := NULL;
      FOR i IN 1 .. coalesce(cardinality(at_routes), 0) LOOP
        IF at_routes[i] = routes[nth] AND at_lanes[i] = lanes[nth] THEN
          at := i;
        END IF;
      END LOOP;
      c := {schema}.select_in_turn(c, routes[nth], lanes[nth], quota,
                                   coalesce(at_shares[at], {schema}.starting_share(c.worker)),
                                   coalesce(at_left[at], 0), flow_lines, flow_shares, flow_flows, low_flows, low_ats);
    END IF;
    IF quota < room AND room - c.room >= quota THEN
      -- The lane filled its quota and may have more, so it gets a second pass after the others.
      routes := routes || routes[nth];
      lanes := lanes || lanes[nth];
      position := c.tenant_cursors -> -1;
      IF (position ->> 0)::bigint = routes[nth] AND (position ->> 1)::int = lanes[nth] THEN
        at_routes := at_routes || routes[nth];
        at_lanes := at_lanes || lanes[nth];
        at_shares := at_shares || (position ->> 2)::bigint;
        at_left := at_left || (position ->> 3)::int;
      END IF;
    END IF;
    repeats := CASE WHEN lanes[nth] > 0 THEN greatest(0, repeats - (room - c.room)) ELSE repeats END;
    redrives := CASE WHEN lanes[nth] = 2 THEN greatest(0, redrives - (room - c.room)) ELSE redrives END;
  END LOOP;
  IF c.room > 0 AND c.busy_flows <> '{}' THEN
    c := {schema}.select_spare(c);
  END IF;
END
$$;

-- Select up to quota deliveries from one route and lane: tenants by weighted round robin, a tenant's flows by round
-- robin, and a flow's deliveries by priority and age. first_share is the tenant served last, and left_over is its
-- unused quota.
CREATE OR REPLACE FUNCTION {schema}.select_in_turn(INOUT c {schema}.claim, of_route bigint, of_lane int, quota int,
                                                   first_share bigint, left_over int, flow_lines bigint[],
                                                   flow_shares bigint[], flow_flows bigint[], low_flows bigint[],
                                                   low_ats bigint[])
LANGUAGE plpgsql AS $$
DECLARE
  origin     constant bigint := first_share - (left_over > 0)::int;   -- resume an unfinished turn
  from_share bigint := origin;
  around     boolean := false;
  is_first   boolean := true;
  first_hops constant int := c.hops;
  rest       int := quota;
  is_narrow  boolean := c.gated AND quota < 80;   -- check the limits of only as many tenants as the claim needs
  gated_turn constant int := greatest(1, quota / 80);   -- deliveries per turn, if limits may apply
  width      constant int := greatest(80, (quota + gated_turn - 1) / gated_turn);   -- one step can fill the quota
  tops_up    boolean := false;             -- the first step served at least 80 deliveries, and reached no limit
  spread     int;                          -- tenants, or flows of one tenant, examined per step
  step       record;                       -- the step's flows: see turns
  states int[]; weights int[]; limits text[]; opens bigint[];   -- their limits: see gates_over
  seqs bigint[]; has_seqs boolean;
  limited    boolean;
  may_bind   boolean;                      -- a limit may stop a flow, so select from one flow at a time
  amount     int;
  dealt      record;                       -- their quotas: see deal
  took       record;
  counts     int[];                        -- deliveries selected from each flow that was examined
  room       int; before int; tightest int;
  starved    int;                          -- the first flow that lost a shared limit to an earlier one
  served     int; last_share bigint; last_left int;
BEGIN
  LOOP
    spread := CASE WHEN NOT c.gated OR is_narrow THEN least(512, rest) WHEN tops_up THEN least(80, rest) ELSE width END;
    step := {schema}.turns(of_route, of_lane, origin, from_share, around, spread, flow_lines, flow_shares, flow_flows);
    EXIT WHEN step.f_share IS NULL;        -- other workers have claimed everything

    IF c.gated THEN
      -- Reading the flows' first rows again by position is cheaper than searching the index.
      seqs := ARRAY(SELECT s.seq FROM unnest(step.f_head, step.f_flow) WITH ORDINALITY h (head, flow, o)
                    JOIN {schema}.delivery_state s ON s.ctid = h.head AND s.flow + 0 = h.flow ORDER BY h.o);
      has_seqs := cardinality(seqs) = cardinality(step.f_flow);
      SELECT g.states, g.weights, g.limits, g.opens INTO states, weights, limits, opens
      FROM {schema}.gates_over(of_route, of_lane, CASE WHEN has_seqs THEN seqs ELSE step.f_share END, step.f_flow,
                               c.now_us, has_seqs) g;
      c := {schema}.lock_limits(c, states, limits, opens);
      IF is_narrow AND 0 <> ANY (states)
         AND (step.some_left OR (NOT step.circle AND {schema}.limits_bind(c, states, limits, weights))) THEN
        -- Sharing a limit fairly, and passing over throttled flows, need a wider view. Repeat the step.
        is_narrow := false;
        CONTINUE;
      END IF;
      IF c.full_gates <> '{}' THEN
        PERFORM {schema}.join_waiters(c, of_route, of_lane, step.f_share, step.f_flow, states, limits);
      END IF;
      IF 2 = ANY (states) OR 0 = ANY (c.gate_rooms) THEN
        PERFORM {schema}.park(c, of_route, of_lane, step.f_share, step.f_flow,
                              {schema}.flows_to_park(c, states, limits, opens));
      END IF;
    END IF;
    from_share := step.from_share;
    around := step.around;
    c.cut := c.cut OR step.some_left;
    c.hops := c.hops - cardinality(step.f_share);
    limited := c.gated AND 1 = ANY (states);
    may_bind := limited AND (spread > rest OR rest > ANY (c.gate_rooms) OR array_to_string(limits, '') LIKE '%+%');

    -- Distribute only as much as the limits allow in total, or the first tenant would use all of it.
    amount := CASE WHEN may_bind THEN {schema}.passable(limits, states, c.gates, c.gate_rooms, rest) ELSE rest END;
    dealt := {schema}.deal(step.f_share, weights, states, first_share, left_over, amount,
                           CASE WHEN c.gated THEN gated_turn ELSE greatest(1, rest / spread) END, step.circle AND is_first,
                           step.f_head IS NOT NULL AND (NOT c.gated OR (1 >= ALL (states) AND 1 = ALL (weights))));

    -- Limits of single tenants are usually lower than the claim's size, but higher than each tenant's quota.
    IF may_bind AND amount = rest AND array_to_string(limits, '') NOT LIKE '%+%' THEN
      may_bind := NOT {schema}.quotas_fit(limits, dealt.f_quota, c.gates, c.gate_rooms);
    END IF;

    room := c.room;
    starved := NULL;
    IF may_bind THEN
      counts := '{}';
      FOR i IN 1 .. cardinality(step.f_share) LOOP
        before := c.room;
        IF dealt.f_quota[i] > 0 THEN
          tightest := {schema}.tightest(limits[i], c.gates, c.gate_rooms);
          IF c.gate_rooms[tightest] <= 0 AND c.gate_used[tightest] > 0 THEN
            starved := coalesce(starved, i);
          END IF;
          c := {schema}.select_from_flow(c, of_route, of_lane, step.f_share[i], step.f_flow[i], limits[i],
                                         least(dealt.f_quota[i], rest - (room - c.room)));
        END IF;
        counts := counts || (before - c.room);
        EXIT WHEN room - c.room >= rest;
      END LOOP;
    ELSE
      IF c.gated AND {schema}.unpark_quotas(of_route, of_lane, step.f_share, step.f_flow, dealt.f_quota, c.now_us) THEN
        step.f_head := NULL;               -- an unparked delivery may now be first
      END IF;
      took := {schema}.take(of_route, of_lane, step.f_share, step.f_flow, dealt.f_quota, step.f_head, rest, c.now_us,
                            low_flows, low_ats);
      counts := took.counts;
      IF limited THEN
        c := {schema}.add_limited(c, took.got, step.f_share, step.f_flow, limits);
      ELSE
        c.selected := c.selected || took.got;
        c.room := c.room - cardinality(took.got);
      END IF;
      IF is_first AND step.circle AND c.room <= 0 AND NOT limited THEN
        c.low_flows := took.low_flows;
        c.low_ats := took.low_ats;
      END IF;
    END IF;
    rest := rest - (room - c.room);
    tops_up := is_first AND room - c.room >= 80 AND 1 >= ALL (states) AND NOT may_bind;
    is_first := false;
    -- A narrow step usually falls short because another worker has locked its rows, which needs no wider view.
    is_narrow := is_narrow AND NOT step.circle AND first_hops - c.hops < 80;

    -- Record the tenant served last and its unused quota. A starved flow is served first next time.
    served := least(cardinality(counts), starved - 1);
    IF dealt.then_share IS NOT NULL AND room - c.room = amount THEN
      last_share := dealt.then_share;
      last_left := dealt.then_left;
    ELSIF served > 0 THEN
      last_share := step.f_share[served];
      last_left := CASE WHEN rest > 0 THEN 0 ELSE greatest(0, dealt.f_turn[served] - (
        SELECT sum(t.n) FROM unnest(counts[1:served], step.f_share[1:served]) t (n, share) WHERE t.share = last_share))
      END;
    END IF;
    IF c.room > 0 OR step.f_head IS NULL OR (c.gated AND counts <> dealt.f_quota) THEN
      c := {schema}.note_flows(c, of_route, of_lane, step.f_share, step.f_flow, step.f_several, states, limits,
                               dealt.f_quota, counts, rest <= 0);
    END IF;

    IF rest > 0 AND step.circle AND step.some_left AND c.hops > 0 THEN
      -- Start another round with each tenant's next flows.
      c := {schema}.lease_early(c, of_route, of_lane);
      SELECT array_agg(x.line), array_agg(x.share), array_agg(x.flow) INTO flow_lines, flow_shares, flow_flows
      FROM (SELECT x.* FROM unnest(flow_lines, flow_shares, flow_flows) x (line, share, flow)
            WHERE x.line <> of_route # of_lane OR x.share <> ALL (step.f_share)
            UNION ALL
            SELECT of_route # of_lane, f.share, (array_agg(f.flow ORDER BY f.o DESC))[1]
            FROM unnest(step.f_share, step.f_flow) WITH ORDINALITY f (share, flow, o) GROUP BY f.share) x;
      from_share := origin;
      around := false;
    ELSIF rest <= 0 OR step.circle THEN
      EXIT;
    ELSIF c.hops <= 0 THEN
      c.cut := true;
      EXIT;
    END IF;
  END LOOP;
  -- A full round that selected nothing, as at a full shared limit, keeps an unfinished turn. Its cursor would stop just
  -- before that tenant, and give it a whole new turn.
  IF left_over > 0 AND rest = quota AND step.circle THEN
    RETURN;
  END IF;
  IF last_share IS NOT NULL THEN
    c.tenant_cursors := c.tenant_cursors || jsonb_build_array(jsonb_build_array(of_route, of_lane, last_share, last_left));
  END IF;
END
$$;

-- After a step, advance the flow cursors, remember the flows that may have more, and put deliveries that are not due to
-- sleep. is_filled means that the step used up the quota of its route and lane.
CREATE OR REPLACE FUNCTION {schema}.note_flows(INOUT c {schema}.claim, of_route bigint, of_lane int, shares bigint[],
                                               flows bigint[], several boolean[], states int[], limits text[],
                                               quotas int[], counts int[], is_filled boolean)
LANGUAGE plpgsql AS $$
DECLARE
  limited     constant boolean := coalesce(1 = ANY (states), false);
  unthrottled boolean;
  cursors     bigint[] := '{}';
  busy_shares bigint[] := '{}'; busy_flows bigint[] := '{}'; busy_limits text[] := '{}';
  idle_shares bigint[] := '{}'; idle_flows bigint[] := '{}';
BEGIN
  FOR i IN 1 .. cardinality(counts) LOOP
    unthrottled := NOT limited OR limits[i] IS NULL;
    -- Advance past a flow whose rows are locked or expired, so that it does not starve the next flow.
    IF several[i] AND (counts[i] > 0 OR states[i] = 2 OR (quotas[i] > 0 AND unthrottled)) THEN
      cursors := cursors || ARRAY[of_route # of_lane, shares[i], flows[i]];
    END IF;
    IF counts[i] >= quotas[i] AND c.room > 0 AND coalesce(states[i], 0) < 2 THEN
      busy_shares := busy_shares || shares[i];
      busy_flows := busy_flows || flows[i];
      busy_limits := busy_limits || limits[i];
    ELSIF counts[i] < quotas[i] AND (NOT is_filled OR counts[i] = 0) AND unthrottled THEN
      idle_shares := idle_shares || shares[i];
      idle_flows := idle_flows || flows[i];
    END IF;
  END LOOP;
  c.flow_cursors := c.flow_cursors || cursors;
  IF busy_flows <> '{}' THEN
    c.busy_routes := c.busy_routes || array_fill(of_route, ARRAY[cardinality(busy_flows)]);
    c.busy_lanes := c.busy_lanes || array_fill(of_lane, ARRAY[cardinality(busy_flows)]);
    c.busy_done := c.busy_done || array_fill(false, ARRAY[cardinality(busy_flows)]);
    c.busy_shares := c.busy_shares || busy_shares;
    c.busy_flows := c.busy_flows || busy_flows;
    c.busy_limits := c.busy_limits || busy_limits;
  END IF;
  IF idle_flows <> '{}' THEN
    PERFORM {schema}.put_to_sleep(of_route, of_lane, idle_shares, idle_flows, c.now_us);
  END IF;
END
$$;

-- Distribute the claim's unused room among the flows that filled their quotas: evenly twice, then to any flow.
CREATE OR REPLACE FUNCTION {schema}.select_spare(INOUT c {schema}.claim) LANGUAGE plpgsql AS $$
DECLARE
  quantum int;
BEGIN
  FOR round IN 1 .. 3 LOOP
    quantum := CASE WHEN round = 3 THEN c.room ELSE ceil(c.room::numeric / cardinality(c.busy_flows)) END;
    FOR i IN 1 .. cardinality(c.busy_flows) LOOP
      CONTINUE WHEN c.busy_done[i];
      c := {schema}.select_from_flow(c, c.busy_routes[i], c.busy_lanes[i], c.busy_shares[i], c.busy_flows[i],
                                     c.busy_limits[i], least(quantum, c.room));
      IF c.room <= 0 THEN
        -- Advance the cursor, so that the same tenant does not get the spare capacity first next time.
        c.tenant_cursors := c.tenant_cursors
          || jsonb_build_array(jsonb_build_array(c.busy_routes[i], c.busy_lanes[i], c.busy_shares[i], 0));
        RETURN;
      END IF;
    END LOOP;
  END LOOP;
END
$$;

-- Select up to amount more deliveries from one flow, within its limits, which the claim must have locked.
CREATE OR REPLACE FUNCTION {schema}.select_from_flow(INOUT c {schema}.claim, of_route bigint, of_lane int,
                                                     of_share bigint, of_flow bigint, limits text, amount int)
LANGUAGE plpgsql AS $$
DECLARE
  gate   bigint;
  places tid[];
  seqs   bigint[];
  probe  record;
BEGIN
  FOREACH gate IN ARRAY coalesce(string_to_array(limits, ',')::bigint[], '{}') LOOP
    IF c.gate_rooms[array_position(c.gates, gate)] < amount THEN
      c.exhausted := c.exhausted || gate;
      amount := c.gate_rooms[array_position(c.gates, gate)];
    END IF;
  END LOOP;
  IF amount > 0 AND strpos(limits, '+') > 0 THEN
    probe := {schema}.select_probe(c, of_route, of_flow, limits);
    IF probe.is_chosen THEN
      c := probe.c;
      RETURN;
    END IF;
  END IF;
  IF amount > 0 THEN
    IF c.gated THEN
      PERFORM {schema}.unpark_quotas(of_route, of_lane, ARRAY[of_share], ARRAY[of_flow], ARRAY[amount], c.now_us);
    END IF;
    -- SKIP LOCKED does not skip our own locks, so exclude the rows already selected.
    SELECT array_agg(d.ctid), array_agg(d.seq) INTO places, seqs FROM (
      SELECT s.ctid, s.seq FROM {schema}.delivery_state s
      WHERE s.disposition = 0 AND s.hold = 0 AND s.stage = 0 AND s.route = of_route AND s.lane = of_lane
        AND s.share = of_share AND s.flow BETWEEN of_flow AND of_flow AND s.available_at <= c.now_us
        AND s.deadline_at > c.now_us AND s.ctid <> ALL (c.selected)
      ORDER BY s.flow, s.priority, s.available_at, s.seq LIMIT amount FOR UPDATE SKIP LOCKED) d;
  END IF;
  IF places IS NOT NULL THEN
    c := {schema}.add_selected(c, places, seqs, limits);
  END IF;
END
$$;

-- Select the probe that a flow's open circuit breaker has chosen, if it belongs to this flow. Otherwise the flow waits.
-- is_chosen is false if the choice no longer applies, so that any delivery can be the probe.
CREATE OR REPLACE FUNCTION {schema}.select_probe(INOUT c {schema}.claim, of_route bigint, of_flow bigint, limits text,
                                                 OUT is_chosen boolean)
LANGUAGE plpgsql AS $$
DECLARE
  of_gate constant bigint := substring(limits FROM '[+]([0-9]+)');
  now_us  constant bigint := c.now_us;
  probe   record;
  ready   record;
BEGIN
  SELECT * INTO probe FROM ({statement breaker_probe_chosen(of_gate, now_us)}) p;
  is_chosen := FOUND;
  IF probe.route = of_route AND probe.flow = of_flow THEN
    PERFORM FROM ({statement breaker_probe_chosen(of_gate, now_us)} FOR UPDATE OF s SKIP LOCKED) p;
    IF FOUND THEN
      UPDATE {schema}.delivery_state s SET stage = 0, parked = CASE WHEN s.parked IS NOT NULL THEN false END
      WHERE s.seq = probe.seq RETURNING s.ctid AS place, s.lane, s.share INTO ready;
      PERFORM {schema}.unpark_quotas(of_route, ready.lane, ARRAY[ready.share], ARRAY[of_flow], ARRAY[1], now_us);
      c := {schema}.add_selected(c, ARRAY[ready.place], ARRAY[probe.seq], limits);
      RETURN;
    END IF;
  END IF;
  IF is_chosen THEN
    {statement breaker_probe_await(of_gate, now_us)};
    c.exhausted := c.exhausted || of_gate;
  END IF;
END
$$;
GRANT EXECUTE ON FUNCTION {schema}.select_probe TO PUBLIC;   -- see claim_parking.sql

-- Lease the rows selected so far, because this route and lane will be searched again.
CREATE OR REPLACE FUNCTION {schema}.lease_early(INOUT c {schema}.claim, of_route bigint, of_lane int)
LANGUAGE plpgsql AS $$
BEGIN
  IF c.busy_done <> '{}' THEN
    c.busy_done := {schema}.asked_anew(c.busy_done, c.busy_routes, c.busy_lanes, of_route, of_lane);
  END IF;
  IF c.selected <> '{}' THEN
    c.leased := c.leased || {schema}.lease(c);
    c.selected := '{}';
  END IF;
END
$$;
