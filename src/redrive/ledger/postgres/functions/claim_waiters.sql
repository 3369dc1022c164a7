-- Turns at a full concurrency limit, among workers that serve different routes. ledger/sqlite/waiters.py explains the
-- rules. gate.waiters is written under the limit's row lock, and maps each waiting route to:
--
--   since       when it joined
--   offered_at  when a claim first left a permit for it, or null
--   seq         one of its deliveries. A worker does not claim for a parked flow, and so cannot decline an offer.
--               Other claims check this delivery instead.

-- Add a route to the waiters of the full limits in a result of gates_over, whose arguments these are too.
CREATE OR REPLACE FUNCTION {schema}.join_waiters(c {schema}.claim, of_route bigint, of_lane int, shares bigint[],
                                                 flows bigint[], states int[], limits text[])
RETURNS void LANGUAGE plpgsql AS $$
DECLARE
  waiter  constant text := CASE WHEN c.is_solo THEN ~of_route ELSE of_route END;
  missing constant bigint[] := ARRAY(SELECT g.gate FROM {schema}.gate g
                                     WHERE g.gate = ANY (c.full_gates) AND (g.waiters::jsonb ? waiter) IS NOT TRUE);
BEGIN
  IF missing = '{}' THEN
    RETURN;
  END IF;
  -- The flow with the fewest exhausted limits is the likeliest to be able to use a permit.
  UPDATE {schema}.gate g
  SET waiters = coalesce(g.waiters, '{}')::jsonb
    || jsonb_build_object(waiter, jsonb_build_object('since', c.now_us, 'seq', CASE WHEN c.is_solo THEN best.share ELSE (
         SELECT s.seq FROM {schema}.delivery_state s
         WHERE s.disposition = 0 AND s.hold = 0 AND s.stage = 0 AND s.route = of_route AND s.lane = of_lane
           AND s.share = best.share AND s.flow BETWEEN best.flow AND best.flow AND s.available_at <= c.now_us
         ORDER BY s.flow DESC, s.priority DESC LIMIT 1) END))
  FROM (SELECT DISTINCT ON (x.gate) x.gate, x.share, x.flow
        FROM (SELECT u.gate, f.share, f.flow, count(*) OVER (PARTITION BY f.share, f.flow) AS exhausted_count
              FROM unnest(shares, flows, states, limits) f (share, flow, state, limits),
                   unnest(string_to_array(f.limits, ',')::bigint[]) u (gate)
              WHERE f.state = 1 AND c.gate_rooms[array_position(c.gates, u.gate)] <= 0) x
        WHERE x.gate = ANY (missing) ORDER BY x.gate, x.exhausted_count) best
  WHERE g.gate = ANY (missing) AND g.gate + 0 = best.gate;
END
$$;

-- Return whether a delivery is due, and has no limit that would keep it parked.
CREATE OR REPLACE FUNCTION {schema}.can_use_permit(of_seq bigint, now_us bigint) RETURNS boolean
LANGUAGE plpgsql AS $$
BEGIN
  RETURN EXISTS (SELECT FROM {schema}.delivery_state s
                 WHERE s.seq = of_seq AND s.disposition + 0 = 0 AND s.hold + 0 = 0 AND s.available_at + 0 <= now_us)
     AND NOT EXISTS (
       SELECT FROM {schema}.delivery d CROSS JOIN LATERAL {schema}.gates_of(d.seq, d.handler, d.destination, d.tenant) g
       WHERE d.seq = of_seq AND ({schema}.gate_wait(g, now_us, {schema}.min_parking_us())).awaits IS NOT NULL);
END
$$;

-- Reduce the claim's room at a locked limit by the free permits that it must offer to earlier routes.
CREATE OR REPLACE FUNCTION {schema}.take_permit_turn(INOUT c {schema}.claim, of_gate bigint, free_count int,
                                                     stored jsonb)
LANGUAGE plpgsql AS $$
DECLARE
  min_wait_us constant bigint := 1000000;
  offer_us    constant bigint := 1000000;
  at          constant int := array_position(c.gates, of_gate);
  own         text[] := c.routes;
  rooms       int[] := c.gate_rooms;
  own_since   bigint := 0;
  ahead_count int := 0;
  live        jsonb := '{}';
BEGIN
  IF c.is_solo THEN
    own := ARRAY(SELECT ~r.route FROM unnest(c.routes) r (route));
    IF NOT stored ?| own THEN
      RETURN;
    END IF;
  END IF;
  IF stored - own <> '{}' THEN
    IF NOT c.is_solo THEN
      SELECT least(min((e.value ->> 'since')::bigint), c.now_us) INTO own_since
      FROM jsonb_each(stored) e WHERE e.key = ANY (own);
    END IF;
    WITH waiter AS (
      SELECT e.key, w.*, t.is_ahead
      FROM jsonb_each(stored) e, jsonb_to_record(e.value) w (since bigint, offered_at bigint, seq bigint),
           LATERAL (SELECT w.since < own_since AND w.since <= c.now_us - min_wait_us) t (is_ahead)
      WHERE CASE WHEN e.key = ANY (own) THEN true
                 WHEN abs(c.now_us - w.offered_at) >= offer_us THEN false
                 WHEN t.is_ahead THEN {schema}.can_use_permit(w.seq, c.now_us) ELSE true END
    ), ahead AS (SELECT count(*) AS n FROM waiter w WHERE w.is_ahead)
    SELECT coalesce(max(a.n), 0), c.has_offered OR (max(a.n) > 0 AND count(w.offered_at) = 0) IS TRUE,
           coalesce(jsonb_strip_nulls(jsonb_object_agg(w.key, jsonb_build_object(
             'since', least(w.since, c.now_us), 'seq', w.seq,
             'offered_at', CASE WHEN a.n > 0 AND w.since < own_since THEN coalesce(w.offered_at, c.now_us) END))), '{}')
    INTO ahead_count, c.has_offered, live FROM waiter w, ahead a;
  END IF;
  IF ahead_count < free_count THEN
    live := live - own;
  ELSE
    c.full_gates := c.full_gates || of_gate;
  END IF;
  IF live <> stored THEN
    UPDATE {schema}.gate g SET waiters = nullif(live, '{}') WHERE g.gate = of_gate;
  END IF;
  rooms[at] := least(rooms[at], greatest(0, free_count - ahead_count));
  c.gate_rooms := rooms;
END
$$;

-- Return whether a delivery's route is among the waiters of the limit with this scope_key.
CREATE OR REPLACE FUNCTION {schema}.is_waiter(of_seq bigint, of_route bigint, of_scope bigint) RETURNS boolean
LANGUAGE plpgsql AS $$
BEGIN
  RETURN EXISTS (
    SELECT FROM {schema}.delivery d CROSS JOIN LATERAL {schema}.gates_of(d.seq, d.handler, d.destination, d.tenant) g
    WHERE d.seq = of_seq AND {schema}.scope_key(g.kind, g.name) = of_scope AND g.waiters::jsonb ? of_route::text);
END
$$;

GRANT EXECUTE ON FUNCTION {schema}.join_waiters, {schema}.can_use_permit, {schema}.take_permit_turn,
  {schema}.is_waiter TO PUBLIC;   -- see claim_parking.sql
