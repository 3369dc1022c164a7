-- Rate limits, concurrency limits, pauses and circuit breakers in a claim. A gate is a limit scope, such as a handler
-- or tenant. These functions rely on the planner settings of their caller, reserve.

-- Return the key of the advisory lock that claims take in shared mode and limit changes take exclusively.
CREATE OR REPLACE FUNCTION {schema}.gates_key() RETURNS bigint LANGUAGE sql IMMUTABLE PARALLEL SAFE AS $$
  SELECT hashtextextended('redrive gates of {schema}', 0)
$$;

-- Return the limit scopes with a delivery's names. The function has no SET clause so that the planner can inline it.
CREATE OR REPLACE FUNCTION {schema}.named_gates_of(of_handler text, of_destination text, of_tenant text)
RETURNS SETOF {schema}.gate LANGUAGE sql STABLE AS $$
  SELECT g.*
  -- A VALUES list would compile its expressions again for every delivery.
  FROM (SELECT 0::smallint, ''
        UNION ALL SELECT 1::smallint, of_handler
        UNION ALL SELECT 2::smallint, of_destination
        UNION ALL SELECT 3::smallint, of_tenant
        UNION ALL SELECT 3::smallint, of_handler || chr(31) || of_tenant
        UNION ALL SELECT 4::smallint, d.credential FROM {schema}.destination d
                  WHERE d.destination_id = of_destination AND of_handler = 'webhook'
                    AND (SELECT max(x.kind) FROM {schema}.gate x) = 4) v (kind, name)
  -- Inherited gates come and go faster than statistics. With a join, a plan made for few gates would read them all.
  CROSS JOIN LATERAL (SELECT g.* FROM {schema}.gate g WHERE g.kind = v.kind AND g.name = v.name OFFSET 0) g
  WHERE v.kind >= (SELECT min(x.kind) FROM {schema}.gate x)   -- evaluated once, like the maximum
$$;

-- Return whether a tenant inherits limits from the scopes named *. See Gate.template in domain/limits.py.
CREATE OR REPLACE FUNCTION {schema}.inherits_limits(of_tenant text) RETURNS boolean LANGUAGE sql IMMUTABLE AS $$
  SELECT of_tenant NOT IN ('default', 'redrive.alerts', '*')
$$;

-- Return the scopes of a delivery that can inherit limits, and the names of their templates.
CREATE OR REPLACE FUNCTION {schema}.inheriting_scopes(of_handler text, of_destination text, of_tenant text)
RETURNS TABLE (kind smallint, name text, template text) LANGUAGE sql IMMUTABLE AS $$
  SELECT 3::smallint, of_tenant, '*' WHERE {schema}.inherits_limits(of_tenant)
  UNION ALL
  SELECT 3::smallint, of_handler || chr(31) || of_tenant, of_handler || chr(31) || '*'
  WHERE {schema}.inherits_limits(of_tenant)
  UNION ALL
  SELECT 2::smallint, of_destination, '*' WHERE of_handler = 'webhook'
$$;

-- Return a delivery's gates without the inherited ones. They include that of its Django queue: see domain/pools.py.
CREATE OR REPLACE FUNCTION {schema}.own_gates_of(of_seq bigint, of_handler text, of_destination text, of_tenant text)
RETURNS SETOF {schema}.gate LANGUAGE sql STABLE AS $$
  SELECT g.* FROM {schema}.named_gates_of(of_handler, of_destination, of_tenant) g
  UNION ALL
  SELECT g.* FROM {schema}.gate g
  WHERE (SELECT x.name FROM {schema}.gate x   -- evaluated once, and usually null
         WHERE x.kind = 1 AND starts_with(x.name, 'django.') LIMIT 1) IS NOT NULL
    AND g.kind = 1 AND g.name = (SELECT o.pool FROM {schema}.job_options o
                                 WHERE o.seq = of_seq AND starts_with(o.pool, 'django.') AND o.pool <> of_handler)
$$;

-- Return all gates of a delivery.
CREATE OR REPLACE FUNCTION {schema}.gates_of(of_seq bigint, of_handler text, of_destination text, of_tenant text)
RETURNS SETOF {schema}.gate LANGUAGE sql STABLE AS $$
  SELECT g.* FROM {schema}.own_gates_of(of_seq, of_handler, of_destination, of_tenant) g
  UNION ALL
  SELECT g.* FROM {schema}.inheriting_scopes(of_handler, of_destination, of_tenant) s
  CROSS JOIN LATERAL (SELECT g.* FROM {schema}.gate g WHERE g.kind = s.kind AND g.name = chr(30) || s.name OFFSET 0) g
$$;
GRANT EXECUTE ON FUNCTION {schema}.inherits_limits, {schema}.inheriting_scopes, {schema}.own_gates_of,
  {schema}.gates_of TO PUBLIC;   -- see claim_parking.sql

-- Return each flow's limits, tenant weight and state, based on one of its deliveries. The states are:
--
--   0  unrestricted
--   1  limited by the gates listed in limits; a plus sign marks an open circuit breaker that has chosen its probe
--   2  blocked until opens, or excluded by exclude
--   3  empty; skipped, because a delivery arriving during the claim would bypass the limit check
--
-- With solo, f_share contains delivery seqs instead of tenants.
CREATE OR REPLACE FUNCTION {schema}.gates_over(of_route bigint, of_lane int, f_share bigint[], f_flow bigint[],
                                               now_us bigint, solo boolean, OUT states int[], OUT weights int[],
                                               OUT limits text[], OUT opens bigint[])
LANGUAGE plpgsql AS $$
#variable_conflict use_column
DECLARE
  left_out jsonb := nullif(current_setting('redrive.without', true), '');
  seqs     bigint[] := f_share;
  handlers text[]; destinations text[]; tenants text[]; templates text[];
  scope    record;
BEGIN
  IF NOT solo THEN
    seqs := ARRAY(
      SELECT (SELECT s.seq FROM {schema}.delivery_state s
              WHERE s.disposition = 0 AND s.hold = 0 AND s.stage = 0 AND s.route = of_route AND s.lane = of_lane
                AND s.share = f.share AND s.flow BETWEEN f.flow AND f.flow
              ORDER BY s.flow DESC, s.priority DESC LIMIT 1)
      FROM unnest(f_share, f_flow) f (share, flow));
  END IF;
  SELECT array_agg(d.handler), array_agg(d.destination), array_agg(d.tenant),
         array_agg(CASE WHEN d.handler IS NULL THEN 3
                        WHEN left_out IS NULL THEN 0
                        WHEN left_out -> d.handler ? d.destination OR left_out -> (d.handler || '/tenant') ? d.tenant THEN 2
                        ELSE 0 END)
  INTO handlers, destinations, tenants, states
  FROM unnest(seqs) f (seq)
  LEFT JOIN LATERAL (SELECT d.handler, d.destination, d.tenant FROM {schema}.delivery d WHERE d.seq = f.seq OFFSET 0) d ON true;
  weights := array_fill(1, ARRAY[cardinality(seqs)]);
  limits := array_fill(NULL::text, ARRAY[cardinality(seqs)]);
  opens := array_fill(0, ARRAY[cardinality(seqs)]);

  -- Most flows have no gate of their own, so this loop costs less than aggregating the gates of each flow.
  FOR scope IN
    SELECT f.position, g.kind, g.gate, g.weight,
           g.interval_ns IS NOT NULL OR g.concurrency IS NOT NULL OR g.breaker > 0 AS is_limited,
           CASE WHEN g.breaker = 1 AND g.probe_seq IS NOT NULL THEN '+' END AS probe_mark,
           greatest(g.paused_until, g.blocked_until, CASE WHEN g.breaker > 0 THEN g.breaker_until END,
                    CASE WHEN g.breaker = 2 THEN (SELECT s.leased_until FROM {schema}.delivery_state s
                                                  WHERE s.seq = g.probe_seq AND s.fence = g.probe_fence
                                                    AND s.disposition + 0 = 1) END) AS opens_at
    FROM unnest(seqs, handlers, destinations, tenants) WITH ORDINALITY f (seq, handler, destination, tenant, position)
    CROSS JOIN LATERAL {schema}.own_gates_of(f.seq, f.handler, f.destination, f.tenant) g
    WHERE f.handler IS NOT NULL
    ORDER BY g.gate
  LOOP
    IF scope.kind = 3 THEN
      weights[scope.position] := greatest(weights[scope.position], scope.weight);
    END IF;
    IF scope.is_limited THEN
      states[scope.position] := greatest(states[scope.position], 1);
      limits[scope.position] := concat_ws(',', limits[scope.position], concat(scope.probe_mark, scope.gate));
    END IF;
    IF scope.opens_at > now_us THEN
      states[scope.position] := 2;
      opens[scope.position] := greatest(opens[scope.position], scope.opens_at);
    END IF;
  END LOOP;

  templates := {schema}.templates_of(handlers);
  IF templates <> '{}' THEN
    SELECT i.* INTO states, limits, opens FROM {schema}.inherit_limits(templates, seqs, now_us, states, limits, opens) i;
  END IF;
END
$$;

-- Exclude the pairs in the JSON array without from gates_over, until the end of the transaction or the next call. A
-- pair is [handler, destination] or [handler/tenant, tenant]. They are stored as object keys, for binary search.
CREATE OR REPLACE FUNCTION {schema}.exclude(without text) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
  PERFORM set_config('redrive.without', coalesce(json_object_agg(x.handler, x.names)::text, ''), true)
  FROM (SELECT p.pair ->> 0, json_object_agg(p.pair ->> 1, 0) FROM jsonb_array_elements(without::jsonb) p (pair)
        GROUP BY 1) x (handler, names);
END
$$;

-- Record the blocked flows in a result of gates_over, and lock the limits of the others.
CREATE OR REPLACE FUNCTION {schema}.lock_limits(INOUT c {schema}.claim, states int[], limits text[], opens bigint[])
LANGUAGE plpgsql AS $$
DECLARE
  needed bigint[]; locked bigint[]; rooms int[]; began bigint;
  free_counts int[]; waiters text[];
BEGIN
  IF 2 = ANY (states) THEN
    c.closed := true;
    -- A flow that the worker itself has excluded has no time at which it opens.
    c.open_at := least(c.open_at, (SELECT min(nullif(f.at, 0)) FROM unnest(states, opens) f (state, at) WHERE f.state = 2));
  END IF;
  IF 1 = ANY (states) THEN
    needed := ARRAY(SELECT DISTINCT u.gate
                    FROM (SELECT unnest(string_to_array(f.limits, ',')::bigint[])
                          FROM unnest(limits, states) f (limits, state) WHERE f.state = 1) u (gate)
                    WHERE u.gate <> ALL (c.gates) ORDER BY 1);
  END IF;
  IF needed <> '{}' THEN
    began := {schema}.clock_us();
    IF c.gates = '{}' THEN
      locked := ARRAY(SELECT g.gate FROM {schema}.gate g WHERE g.gate = ANY (needed) ORDER BY g.gate FOR UPDATE);
    ELSE
      -- We already hold some of these locks, so waiting for more could deadlock.
      locked := ARRAY(SELECT g.gate FROM {schema}.gate g WHERE g.gate = ANY (needed) ORDER BY g.gate
                      FOR UPDATE SKIP LOCKED);
    END IF;
    c.waited_us := c.waited_us + {schema}.clock_us() - began;
    c.now_us := greatest(c.now_us, {schema}.clock_us());
    -- A gate that could not be locked has no room.
    SELECT array_agg(r.gate), array_agg(r.room), array_agg(r.free_count), array_agg(r.waiters)
    INTO needed, rooms, free_counts, waiters
    FROM (SELECT r.* FROM {schema}.gate_rooms(locked, c.now_us, c.room) r
          UNION ALL
          SELECT n.gate, 0, NULL, NULL FROM unnest(needed) n (gate) WHERE needed <> locked AND n.gate <> ALL (locked)) r;
    c.gates := c.gates || needed;
    c.gate_rooms := c.gate_rooms || rooms;
    c.gate_used := c.gate_used || array_fill(0, ARRAY[cardinality(needed)]);
    FOR i IN 1 .. cardinality(needed) LOOP
      IF free_counts[i] <= 0 THEN
        c.full_gates := c.full_gates || needed[i];
      ELSIF free_counts[i] > 0 AND waiters[i] IS NOT NULL THEN
        c := {schema}.take_permit_turn(c, needed[i], free_counts[i], waiters[i]::jsonb);
      END IF;
    END LOOP;
  END IF;
END
$$;

-- Return whether a flow in a result of gates_over is blocked, or a locked limit cannot give each of its flows a turn.
CREATE OR REPLACE FUNCTION {schema}.limits_bind(c {schema}.claim, states int[], limits text[], weights int[])
RETURNS boolean LANGUAGE plpgsql IMMUTABLE AS $$
BEGIN
  RETURN 2 = ANY (states) OR EXISTS (
    SELECT FROM unnest(limits, weights) f (limits, weight), unnest(string_to_array(f.limits, ',')::bigint[]) u (gate)
    GROUP BY u.gate HAVING sum(f.weight) > c.gate_rooms[array_position(c.gates, u.gate)]);
END
$$;
GRANT EXECUTE ON FUNCTION {schema}.limits_bind TO PUBLIC;   -- see claim_parking.sql

-- Return whether every limit has room for the quotas of all its flows together.
CREATE OR REPLACE FUNCTION {schema}.quotas_fit(limits text[], quotas int[], gates bigint[], rooms int[])
RETURNS boolean LANGUAGE plpgsql IMMUTABLE AS $$
DECLARE
  gate bigint; at int;
BEGIN
  FOR i IN 1 .. cardinality(limits) LOOP
    CONTINUE WHEN limits[i] IS NULL OR quotas[i] = 0;
    FOREACH gate IN ARRAY string_to_array(limits[i], ',')::bigint[] LOOP
      at := array_position(gates, gate);
      rooms[at] := rooms[at] - quotas[i];
    END LOOP;
  END LOOP;
  RETURN 0 <= ALL (rooms);
END
$$;
GRANT EXECUTE ON FUNCTION {schema}.quotas_fit TO PUBLIC;   -- see claim_parking.sql

-- Return the position in gates of the limit that allows the fewest leases, or null if limits is null.
CREATE OR REPLACE FUNCTION {schema}.tightest(limits text, gates bigint[], rooms int[], OUT tightest int)
LANGUAGE plpgsql IMMUTABLE STRICT AS $$
DECLARE
  gate bigint;
BEGIN
  FOREACH gate IN ARRAY string_to_array(limits, ',')::bigint[] LOOP
    IF tightest IS NULL OR rooms[array_position(gates, gate)] < rooms[tightest] THEN
      tightest := array_position(gates, gate);
    END IF;
  END LOOP;
END
$$;

-- Add locked rows to a claim, and count them against their limits.
CREATE OR REPLACE FUNCTION {schema}.add_selected(INOUT c {schema}.claim, places tid[], seqs bigint[], limits text)
LANGUAGE plpgsql AS $$
DECLARE
  n     constant int := cardinality(places);
  rooms int[] := c.gate_rooms;
  used  int[] := c.gate_used;
  gate  bigint;
  at    int;
BEGIN
  c.selected := c.selected || places;
  c.room := c.room - n;
  IF limits IS NOT NULL THEN
    c.limited_seqs := c.limited_seqs || seqs;
    c.limited_limits := c.limited_limits || array_fill(limits, ARRAY[n]);
    FOREACH gate IN ARRAY string_to_array(limits, ',')::bigint[] LOOP
      at := array_position(c.gates, gate);
      rooms[at] := rooms[at] - n;
      used[at] := used[at] + n;
    END LOOP;
    c.gate_rooms := rooms;
    c.gate_used := used;
  END IF;
END
$$;

-- Do what add_selected does, for locked rows of several flows. shares, flows and limits are parallel arrays.
CREATE OR REPLACE FUNCTION {schema}.add_limited(INOUT c {schema}.claim, places tid[], shares bigint[], flows bigint[],
                                                limits text[])
LANGUAGE plpgsql AS $$
DECLARE
  rooms int[] := c.gate_rooms;
  used  int[] := c.gate_used;
  seqs  bigint[]; own_limits text[]; gate bigint; at int;
BEGIN
  FOR i IN 1 .. cardinality(flows) LOOP
    flows[i] := flows[i] # shares[i];      -- see claim_parking.sql
  END LOOP;
  SELECT array_agg(x.seq), array_agg(x.limits) INTO seqs, own_limits
  FROM (SELECT s.seq, limits[array_position(flows, s.flow # s.share)] FROM {schema}.delivery_state s
        WHERE s.ctid = ANY (places) OFFSET 0) x (seq, limits)
  WHERE x.limits IS NOT NULL;
  FOREACH gate IN ARRAY coalesce(string_to_array(array_to_string(own_limits, ','), ',')::bigint[], '{}') LOOP
    at := array_position(c.gates, gate);
    rooms[at] := rooms[at] - 1;
    used[at] := used[at] + 1;
  END LOOP;
  c.selected := c.selected || places;
  c.room := c.room - cardinality(places);
  c.limited_seqs := c.limited_seqs || seqs;
  c.limited_limits := c.limited_limits || own_limits;
  c.gate_rooms := rooms;
  c.gate_used := used;
END
$$;
GRANT EXECUTE ON FUNCTION {schema}.add_limited TO PUBLIC;   -- see claim_parking.sql

-- Return how many more leases each limit scope allows. The caller must have locked their rows.
--
-- The result is the smaller of the remaining rate tokens and concurrency permits, or 0 if the scope was blocked while
-- the claim waited for the lock. Each unexpired lease holds a permit. An expired lease loses its permit permanently,
-- unless another transaction currently has the delivery locked. free_count is the number of unused permits.
CREATE OR REPLACE FUNCTION {schema}.gate_rooms(of_gates bigint[], now_us bigint, most int)
RETURNS TABLE (gate bigint, room int, free_count int, waiters text) LANGUAGE plpgsql
SET enable_seqscan = off SET enable_hashjoin = off SET enable_mergejoin = off SET enable_bitmapscan = off AS $$
#variable_conflict use_column
DECLARE
  tight bigint[];
BEGIN
  tight := ARRAY(SELECT p.gate FROM {schema}.permit p WHERE p.gate = ANY (of_gates) AND p.given_away = 0
                 GROUP BY p.gate
                 HAVING (SELECT g.concurrency IS NOT NULL AND (g.waiters IS NOT NULL OR g.concurrency < most + count(p.seq))
                         FROM {schema}.gate g WHERE g.gate = p.gate));
  IF tight <> '{}' THEN
    DELETE FROM {schema}.permit p
    WHERE p.gate = ANY (tight)
      AND NOT EXISTS (SELECT 1 FROM {schema}.delivery_state s
                      WHERE s.seq = p.seq AND s.fence = p.fence AND s.disposition + 0 = 1);
    UPDATE {schema}.permit p SET given_away = 1
    WHERE p.gate = ANY (tight) AND p.given_away = 0 AND p.seq = ANY (ARRAY(
      SELECT s.seq FROM {schema}.permit q CROSS JOIN LATERAL (
        SELECT s.seq FROM {schema}.delivery_state s
        WHERE s.seq = q.seq AND s.fence = q.fence AND s.disposition + 0 = 1 AND s.leased_until <= now_us
        FOR UPDATE SKIP LOCKED) s
      WHERE q.gate = ANY (tight) AND q.given_away = 0));
  END IF;
  RETURN QUERY
  SELECT g.gate,
         least(CASE WHEN g.interval_ns IS NULL THEN most
                    ELSE greatest(0, least(most, (now_us * 1000 + g.burst * g.interval_ns - greatest(g.tat_ns, now_us * 1000))
                                                 / g.interval_ns)) END,
               greatest(0, least(most, g.free_count)),
               CASE WHEN greatest(g.blocked_until, g.paused_until) > now_us THEN 0
                    WHEN g.breaker = 0 THEN most
                    WHEN g.breaker_until > now_us THEN 0
                    ELSE 1 END)::int,
         g.free_count, g.waiters
  FROM (SELECT g.*, CASE WHEN g.concurrency IS NOT NULL THEN g.concurrency - (
                 SELECT count(*)::int FROM {schema}.permit p WHERE p.gate = g.gate AND p.given_away = 0) END AS free_count
        FROM {schema}.gate g WHERE g.gate = ANY (of_gates) OFFSET 0) g;
END
$$;
GRANT EXECUTE ON FUNCTION {schema}.gate_rooms TO PUBLIC;   -- see claim_parking.sql

-- Estimate how many deliveries, up to mine, the limits allow in total, using each unblocked flow's tightest limit.
CREATE OR REPLACE FUNCTION {schema}.passable(f_limits text[], f_state int[], g_gates bigint[], g_rooms int[],
                                             mine int)
RETURNS int LANGUAGE plpgsql AS $$
DECLARE
  tight int[] := '{}'; best int; total bigint := 0;
BEGIN
  FOR i IN 1 .. cardinality(f_state) LOOP
    CONTINUE WHEN f_state[i] >= 2;
    IF f_limits[i] IS NULL THEN
      RETURN mine;
    END IF;
    best := {schema}.tightest(f_limits[i], g_gates, g_rooms);
    IF best <> ALL (tight) THEN
      tight := tight || best;
      total := total + g_rooms[best];
      EXIT WHEN total >= mine;
    END IF;
  END LOOP;
  RETURN greatest(1, least(mine, total));
END
$$;

-- Consume rate tokens and concurrency permits in the same transaction as the leases. A lease granted through an open
-- circuit breaker becomes its probe.
CREATE OR REPLACE FUNCTION {schema}.charge(now_us bigint, g_gates bigint[], g_used int[], p_seq bigint[],
                                           p_limits text[], OUT probes bigint[])
LANGUAGE plpgsql AS $$
#variable_conflict use_column
DECLARE
  rate_gates bigint[]; permit_gates bigint[]; has_open_breaker boolean;
BEGIN
  SELECT array_agg(x.gate) FILTER (WHERE x.interval_ns IS NOT NULL),
         array_agg(x.gate) FILTER (WHERE x.concurrency IS NOT NULL), bool_or(x.breaker > 0)
  INTO rate_gates, permit_gates, has_open_breaker
  FROM {schema}.gate x WHERE x.gate = ANY (g_gates);
  IF rate_gates IS NOT NULL THEN
    UPDATE {schema}.gate x
    SET tat_ns = greatest(x.tat_ns, now_us * 1000) + g_used[array_position(g_gates, x.gate)] * x.interval_ns
    WHERE x.gate = ANY (rate_gates) AND g_used[array_position(g_gates, x.gate)] > 0;
  END IF;
  IF permit_gates IS NOT NULL THEN
    INSERT INTO {schema}.permit (gate, seq, fence)
    SELECT l.gate, s.seq, s.fence
    FROM (SELECT r.seq, unnest(string_to_array(r.limits, ',')::bigint[])
          FROM unnest(p_seq, p_limits) r (seq, limits)) l (seq, gate)
    -- OFFSET 0 forces one index probe per lease, as in named_gates_of.
    CROSS JOIN LATERAL (SELECT s.seq, s.fence FROM {schema}.delivery_state s
                        WHERE s.seq = l.seq AND s.disposition + 0 = 1 OFFSET 0) s
    WHERE l.gate = ANY (permit_gates)
    ORDER BY l.gate, s.seq
    ON CONFLICT (gate, seq) DO UPDATE SET fence = excluded.fence, given_away = 0;
  END IF;
  IF has_open_breaker IS NOT TRUE THEN
    probes := '{}';
    RETURN;
  END IF;
  WITH probe AS (
    UPDATE {schema}.gate x
    SET breaker = 2, breaker_since = CASE WHEN x.breaker = 2 THEN x.breaker_since ELSE now_us END,
        breaker_until = s.leased_until, probe_seq = s.seq, probe_fence = s.fence
    FROM unnest(p_seq, p_limits) r (seq, limits)
    CROSS JOIN LATERAL unnest(string_to_array(r.limits, ',')) l (gate)
    JOIN {schema}.delivery_state s ON s.seq = r.seq AND s.disposition + 0 = 1
    WHERE x.gate = ANY (g_gates) AND x.gate + 0 = l.gate::bigint AND x.breaker > 0
    RETURNING x.kind, x.name, s.seq, s.leased_until
  ), told AS (
    INSERT INTO {schema}.gate_event (at, until_at, kind, name, what, why)
    SELECT now_us, p.leased_until, p.kind, p.name, 'half_open', 'cooldown ended: sending a trial delivery'
    FROM probe p
  )
  SELECT coalesce(array_agg(p.seq), '{}') INTO probes FROM probe p;
END
$$;

-- Return when to retry exhausted limits: once 50 ms worth of rate tokens has accumulated, or after 100 ms for a
-- concurrency permit or an inherited gate that was deleted during the claim. full_up is true if any of the scopes has
-- a concurrency limit.
CREATE OR REPLACE FUNCTION {schema}.opens(of_gates bigint[], now_us bigint, OUT open_at bigint, OUT full_up boolean)
LANGUAGE plpgsql STABLE AS $$
BEGIN
  SELECT min(CASE WHEN g.interval_ns IS NOT NULL AND g.tat_ns > now_us * 1000 + (g.burst - 1) * g.interval_ns
                  THEN (g.tat_ns - (g.burst - greatest(1, least(g.burst, 50000000 / g.interval_ns))) * g.interval_ns + 999) / 1000
                  ELSE now_us + 100000 END),
         coalesce(bool_or(g.concurrency IS NOT NULL), false)
  INTO open_at, full_up
  FROM unnest(of_gates) n (gate) LEFT JOIN LATERAL (SELECT g.* FROM {schema}.gate g WHERE g.gate = n.gate OFFSET 0) g ON true;
END
$$;
