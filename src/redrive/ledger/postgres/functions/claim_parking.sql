-- Parking keeps throttled deliveries out of the indexes that claims and polls read. See claim.sql for terminology.
--
-- 1. A claim that meets a throttled flow parks its due deliveries, and records the flow in parked_flow.
-- 2. At the flow's check_at, or after a trigger has written a parking_wakeup, a claim checks its limits again. If they
--    have opened, it returns only the first delivery to the ready queue. The flow is then draining.
-- 3. Before a claim selects n deliveries from a flow, it unparks the next n. The flow therefore keeps its order and its
--    place in the round robin, and the cost of a rate token does not depend on the backlog.
--
-- Steps 1 and 2 read the limits after taking one lock. A concurrent change is therefore either visible to step 1, or
-- its wake-up is consumed after the parked flow has committed. Parking never allows a lease: claims still check limits.
--
-- delivery_state.flow alone does not identify a flow: each pool and pooled priority has its own route, and deliveries
-- from before 0.3.0 have share 0. parked_flow.flow and a flow's wake-ups therefore hold flow # route # share, and the
-- same operation reverses that. A wider primary key would stop logical replication while only one side is migrated.

-- Take the lock for writing parked_flow, unless another claim has it.
CREATE OR REPLACE FUNCTION {schema}.try_parking_lock() RETURNS boolean LANGUAGE sql AS $$
  SELECT pg_try_advisory_xact_lock(hashtextextended('redrive parking of {schema}', 0))
$$;

-- Return the shortest wait, in microseconds, that is worth parking and waking one flow for.
CREATE OR REPLACE FUNCTION {schema}.min_parking_us() RETURNS bigint LANGUAGE sql IMMUTABLE AS $$
  SELECT 200000::bigint
$$;

-- Summarize these routes' parked flows, with one index probe for each route and value of awaits that has any.
--
--   check_at  the earliest check of any flow
--   opens_at  the earliest check of a flow that is still throttled
--   woken_at  the time of a pending wake-up, for any route
CREATE OR REPLACE FUNCTION {schema}.parking_summary(of_routes bigint[], OUT check_at bigint, OUT opens_at bigint,
                                                    OUT is_draining boolean, OUT awaits_permit boolean,
                                                    OUT woken_at bigint)
LANGUAGE plpgsql STABLE AS $$
DECLARE
  earliest record;
BEGIN
  is_draining := false;
  awaits_permit := false;
  -- A table's size is known without a query, and is 0 unless it has had rows since it was last vacuumed.
  IF pg_relation_size('{schema}.parking_wakeup') > 0 THEN
    woken_at := (SELECT w.written_at FROM {schema}.parking_wakeup w ORDER BY w.target LIMIT 1);
  END IF;
  IF pg_relation_size('{schema}.parked_flow') = 0 THEN
    RETURN;
  END IF;
  SELECT f.route, f.awaits, f.check_at INTO earliest FROM {schema}.parked_flow f
  ORDER BY f.route, f.awaits, f.check_at LIMIT 1;
  WHILE FOUND LOOP
    IF earliest.route = ANY (of_routes) THEN
      check_at := least(check_at, earliest.check_at);
      opens_at := least(opens_at, CASE WHEN earliest.awaits > 0 THEN earliest.check_at END);
      is_draining := is_draining OR earliest.awaits = 0;
      awaits_permit := awaits_permit OR earliest.awaits = 2;
    END IF;
    SELECT f.route, f.awaits, f.check_at INTO earliest FROM {schema}.parked_flow f
    WHERE (f.route, f.awaits) > (earliest.route, earliest.awaits) ORDER BY f.route, f.awaits, f.check_at LIMIT 1;
  END LOOP;
END
$$;

-- Return what a gate's flows await and when to check them again, or nulls if the wait may be less than min_wait_us.
-- A full concurrency limit qualifies once it has granted no permit for that long, and until a lease could expire.
CREATE OR REPLACE FUNCTION {schema}.gate_wait(g {schema}.gate, now_us bigint, min_wait_us bigint,
                                              OUT awaits int, OUT check_at bigint)
LANGUAGE plpgsql AS $$
DECLARE
  opens_at constant bigint := greatest(g.paused_until, g.blocked_until, CASE WHEN g.breaker > 0 THEN g.breaker_until END,
                                       (g.tat_ns - (g.burst - 1) * g.interval_ns + 999) / 1000);
BEGIN
  IF opens_at > now_us + min_wait_us THEN
    awaits := 1;
    check_at := opens_at;
  ELSIF g.concurrency IS NOT NULL THEN
    SELECT 2, min(s.leased_until) INTO awaits, check_at
    FROM {schema}.permit p CROSS JOIN LATERAL (
      SELECT s.started_at, s.leased_until FROM {schema}.delivery_state s
      WHERE s.seq = p.seq AND s.fence = p.fence AND s.disposition + 0 = 1 AND s.leased_until > now_us OFFSET 0) s
    WHERE p.gate = g.gate AND p.given_away = 0
    HAVING count(*) >= g.concurrency AND max(s.started_at) <= now_us - min_wait_us;
  END IF;
END
$$;

-- Make sure that the end of any lease that fills a concurrency limit writes a wake-up. Locking the leases makes their
-- trigger run after this claim has committed. Return false if one of them may be ending already.
CREATE OR REPLACE FUNCTION {schema}.watch_permits(g {schema}.gate) RETURNS boolean LANGUAGE plpgsql AS $$
DECLARE
  holders constant bigint[] := ARRAY(
    SELECT s.seq FROM {schema}.permit p CROSS JOIN LATERAL (
      SELECT s.seq FROM {schema}.delivery_state s WHERE s.seq = p.seq AND s.fence = p.fence AND s.disposition + 0 = 1
      FOR UPDATE SKIP LOCKED) s
    WHERE p.gate = g.gate AND p.given_away = 0);
BEGIN
  -- Most leases are marked when granted, because an update would fail a handler's REPEATABLE READ transaction.
  UPDATE {schema}.delivery_state s SET limited = true WHERE s.seq = ANY (holders) AND s.limited IS NOT TRUE;
  RETURN cardinality(holders) >= g.concurrency;
END
$$;

-- Return the longest wait among a delivery's limits as columns of parked_flow, or nulls if none is worth parking for.
CREATE OR REPLACE FUNCTION {schema}.longest_wait(of_seq bigint, now_us bigint, OUT scope bigint, OUT awaits int,
                                                 OUT check_at bigint)
LANGUAGE plpgsql AS $$
DECLARE
  g    {schema}.gate;
  wait record;
BEGIN
  FOR g IN SELECT x.* FROM {schema}.delivery d
           CROSS JOIN LATERAL {schema}.gates_of(d.seq, d.handler, d.destination, d.tenant) x
           WHERE d.seq = of_seq LOOP
    wait := {schema}.gate_wait(g, now_us, {schema}.min_parking_us());
    CONTINUE WHEN wait.awaits IS NULL OR wait.check_at <= check_at;
    IF wait.awaits = 1 OR {schema}.watch_permits(g) THEN
      scope := {schema}.scope_key(g.kind, g.name);
      awaits := wait.awaits;
      check_at := wait.check_at;
    END IF;
  END LOOP;
END
$$;

-- Return the positions of the flows in a result of gates_over that are worth parking. Each token or permit wakes all
-- the flows of its limit, so the more flows share a limit, the longer their wait must be.
CREATE OR REPLACE FUNCTION {schema}.flows_to_park(c {schema}.claim, states int[], limits text[], opens bigint[],
                                                  OUT positions int[])
LANGUAGE plpgsql AS $$
DECLARE
  max_sharing constant int := 200;
  exhausted   bigint[] := array_fill(NULL::bigint, ARRAY[cardinality(states)]);   -- the limit that stops each flow
  tightest    int;
  sharing     int;
  g           {schema}.gate;
BEGIN
  positions := '{}';
  FOR i IN 1 .. cardinality(states) LOOP
    IF states[i] = 2 AND opens[i] > c.now_us + {schema}.min_parking_us() THEN
      positions := positions || i;
    ELSIF states[i] = 1 THEN
      tightest := {schema}.tightest(limits[i], c.gates, c.gate_rooms);
      exhausted[i] := CASE WHEN c.gate_rooms[tightest] <= 0 AND c.gate_used[tightest] = 0 THEN c.gates[tightest] END;
    END IF;
  END LOOP;
  FOR g IN SELECT x.* FROM {schema}.gate x WHERE x.gate = ANY (exhausted) LOOP
    SELECT count(*) + cardinality(array_positions(exhausted, g.gate)) INTO sharing
    FROM (SELECT FROM {schema}.parked_flow f WHERE f.scope = {schema}.scope_key(g.kind, g.name) LIMIT max_sharing) f;
    IF sharing <= max_sharing
       AND ({schema}.gate_wait(g, c.now_us, sharing * {schema}.min_parking_us())).awaits IS NOT NULL THEN
      positions := positions || array_positions(exhausted, g.gate);
    END IF;
  END LOOP;
END
$$;

-- Park up to 500 due deliveries of the flows at these positions. Later claims park the rest.
CREATE OR REPLACE FUNCTION {schema}.park(c {schema}.claim, of_route bigint, of_lane int, shares bigint[],
                                         flows bigint[], positions int[])
RETURNS void LANGUAGE plpgsql AS $$
DECLARE
  budget  int := 500;
  i       int;
  places  tid[];
  any_seq bigint;
  wait    record;
BEGIN
  IF positions = '{}' OR NOT {schema}.try_parking_lock() THEN
    RETURN;
  END IF;
  FOREACH i IN ARRAY positions LOOP
    SELECT array_agg(s.ctid), min(s.seq) INTO places, any_seq FROM (
      SELECT s.ctid, s.seq FROM {schema}.delivery_state s
      WHERE s.disposition = 0 AND s.hold = 0 AND s.stage = 0 AND s.route = of_route AND s.lane = of_lane
        AND s.share = shares[i] AND s.flow BETWEEN flows[i] AND flows[i] AND s.available_at <= c.now_us
        AND s.ctid <> ALL (c.selected)
      ORDER BY s.flow, s.priority, s.available_at, s.seq LIMIT budget FOR UPDATE SKIP LOCKED) s;
    IF places IS NULL THEN
      PERFORM {schema}.put_to_sleep(of_route, of_lane, shares[i:i], flows[i:i], c.now_us);
      CONTINUE;
    END IF;
    wait := {schema}.longest_wait(any_seq, c.now_us);
    CONTINUE WHEN wait.awaits IS NULL;
    UPDATE {schema}.delivery_state s SET stage = 1, parked = true WHERE s.ctid = ANY (places);
    INSERT INTO {schema}.parked_flow (flow, lane, route, share, scope, awaits, check_at)
    VALUES (flows[i] # of_route # shares[i], of_lane, of_route, shares[i], wait.scope, wait.awaits, wait.check_at)
    ON CONFLICT (flow, lane) DO UPDATE SET scope = excluded.scope, awaits = excluded.awaits, check_at = excluded.check_at;
    budget := budget - cardinality(places);
    EXIT WHEN budget = 0;
  END LOOP;
END
$$;

-- Move a flow's first parked deliveries that expire after expires_after to the ready queue, and return their number.
CREATE OR REPLACE FUNCTION {schema}.unpark(f record, amount int, expires_after bigint) RETURNS int
LANGUAGE plpgsql AS $$
DECLARE
  places constant tid[] := ARRAY(
    SELECT s.ctid FROM {schema}.delivery_state s
    WHERE s.disposition = 0 AND s.parked AND s.route = f.route AND s.lane = f.lane AND s.share = f.share
      AND s.flow = f.flow # f.route # f.share AND s.deadline_at > expires_after
    ORDER BY s.priority, s.available_at, s.seq LIMIT amount FOR UPDATE SKIP LOCKED);
BEGIN
  UPDATE {schema}.delivery_state s SET stage = 0, parked = false WHERE s.ctid = ANY (places);
  RETURN cardinality(places);
END
$$;

-- Unpark as many deliveries as the claim is about to select from each flow. Return whether any flow was parked.
CREATE OR REPLACE FUNCTION {schema}.unpark_quotas(of_route bigint, of_lane int, shares bigint[], flows bigint[],
                                                  quotas int[], now_us bigint)
RETURNS boolean LANGUAGE plpgsql AS $$
DECLARE
  f     record;
  quota int;
BEGIN
  IF pg_relation_size('{schema}.parked_flow') = 0 THEN   -- as in parking_summary
    RETURN false;
  END IF;
  FOR i IN 1 .. cardinality(flows) LOOP
    flows[i] := flows[i] # of_route # shares[i];
  END LOOP;
  FOR f IN SELECT x.* FROM {schema}.parked_flow x WHERE x.flow = ANY (flows) AND x.lane + 0 = of_lane LOOP
    quota := quotas[array_position(flows, f.flow)];
    IF quota > 0 AND {schema}.unpark(f, quota, now_us) < quota THEN
      -- The flow may leave the ready queue: it is empty, or its other deliveries are locked or expired.
      INSERT INTO {schema}.parking_wakeup (target) VALUES (f.flow) ON CONFLICT DO NOTHING;
    END IF;
  END LOOP;
  RETURN FOUND;
END
$$;

-- Consume the wake-ups, and check a batch of these routes' parked flows whose time has come.
CREATE OR REPLACE FUNCTION {schema}.check_parked(of_routes bigint[], now_us bigint) RETURNS void
LANGUAGE plpgsql AS $$
DECLARE
  targets bigint[];
  f       record;
  head    bigint;
  wait    record;
BEGIN
  IF NOT {schema}.try_parking_lock() THEN
    RETURN;
  END IF;
  WITH consumed AS (
    DELETE FROM {schema}.parking_wakeup w
    WHERE w.ctid = ANY (ARRAY(SELECT x.ctid FROM {schema}.parking_wakeup x ORDER BY x.target LIMIT 1000))
    RETURNING w.target)
  SELECT array_agg(w.target) INTO targets FROM consumed w;
  IF targets IS NOT NULL THEN
    UPDATE {schema}.parked_flow x SET check_at = now_us WHERE x.scope = ANY (targets) AND x.check_at + 0 > now_us;
    UPDATE {schema}.parked_flow x SET check_at = now_us WHERE x.flow = ANY (targets) AND x.check_at + 0 > now_us;
  END IF;

  FOR f IN SELECT x.* FROM unnest(of_routes) r (route) CROSS JOIN generate_series(0, 2) a (awaits) CROSS JOIN LATERAL (
             SELECT x.* FROM {schema}.parked_flow x WHERE x.route = r.route AND x.awaits = a.awaits AND x.check_at <= now_us
             ORDER BY x.check_at LIMIT 256) x LOOP
    head := (SELECT s.seq FROM {schema}.delivery_state s
             WHERE s.disposition = 0 AND s.parked AND s.route = f.route AND s.lane = f.lane AND s.share = f.share
               AND s.flow = f.flow # f.route # f.share
             ORDER BY s.priority, s.available_at, s.seq LIMIT 1);
    IF head IS NULL THEN
      DELETE FROM {schema}.parked_flow x WHERE x.flow = f.flow AND x.lane = f.lane;
      CONTINUE;
    END IF;
    wait := {schema}.longest_wait(head, now_us);
    IF wait.awaits = 2 AND NOT {schema}.is_waiter(head, f.route, wait.scope) THEN
      -- Only a claim that meets the flow can add its route to the limit's waiters. That claim parks it again.
      wait.awaits := NULL;
      wait.scope := NULL;
    END IF;
    IF wait.awaits IS NULL THEN
      -- Try again soon if the deliveries are locked. Otherwise, the next check is only a safeguard.
      wait.awaits := 0;
      wait.check_at := now_us + CASE WHEN {schema}.unpark(f, 1, 0) = 0 THEN 100000 ELSE 60000000 END;
    END IF;
    UPDATE {schema}.parked_flow x SET scope = wait.scope, awaits = wait.awaits, check_at = wait.check_at
    WHERE x.flow = f.flow AND x.lane = f.lane;
  END LOOP;
END
$$;

-- Wake these routes' parked flows whose limits have opened, and return the resulting parking_summary.
CREATE OR REPLACE FUNCTION {schema}.wake_parked(of_routes bigint[], now_us bigint) RETURNS record
LANGUAGE plpgsql AS $$
DECLARE
  parking record := {schema}.parking_summary(of_routes);
BEGIN
  IF parking.woken_at IS NOT NULL OR parking.check_at <= now_us THEN
    PERFORM {schema}.check_parked(of_routes, now_us);
    parking := {schema}.parking_summary(of_routes);
  END IF;
  RETURN parking;
END
$$;

-- Return the first parked delivery of each flow after a position, with one index probe per flow.
CREATE OR REPLACE FUNCTION {schema}.parked_heads(after_route bigint, after_lane int, after_share bigint,
                                                 after_flow bigint, max_flows int)
RETURNS TABLE (route bigint, lane smallint, share bigint, flow bigint, seq bigint) LANGUAGE sql STABLE
SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off SET jit = off AS $$
  WITH RECURSIVE head (route, lane, share, flow, seq) AS (
    SELECT after_route, after_lane::smallint, after_share, after_flow, NULL::bigint
    UNION ALL
    SELECT next.* FROM head h CROSS JOIN LATERAL (
      SELECT s.route, s.lane, s.share, s.flow, s.seq FROM {schema}.delivery_state s
      WHERE s.disposition = 0 AND s.parked AND (s.route, s.lane, s.share, s.flow) > (h.route, h.lane, h.share, h.flow)
      ORDER BY s.route, s.lane, s.share, s.flow, s.priority, s.available_at, s.seq LIMIT 1) next)
  SELECT * FROM head h WHERE h.seq IS NOT NULL LIMIT max_flows
$$;

-- These have only the caller's privileges. The grant keeps workers working where EXECUTE is withheld by default.
GRANT EXECUTE ON FUNCTION {schema}.scope_key, {schema}.try_parking_lock, {schema}.min_parking_us,
  {schema}.parking_summary, {schema}.gate_wait, {schema}.watch_permits, {schema}.longest_wait,
  {schema}.flows_to_park, {schema}.park, {schema}.unpark, {schema}.unpark_quotas, {schema}.check_parked,
  {schema}.wake_parked, {schema}.parked_heads TO PUBLIC;
