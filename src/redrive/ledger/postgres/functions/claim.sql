-- Claiming deliveries. reserve selects them in one of four ways, and then leases them:
--
--   select_all_due    steady traffic: every due delivery fits into the claim (claim_all.sql)
--   select_only_flow  a backlog: only one flow is ready, and no limit applies to it
--   select_fairly     round robin over lanes, tenants and flows (claim_fair.sql)
--   select_solo       deliveries that must run in an isolated process
--
-- A route is a handler version, a share is a tenant, and a flow is the queue for one route, destination and tenant. A
-- lane is first attempts (0), retries (1) or replays (2). A gate is a limit scope. The type claim is defined in
-- migrations. Throttled flows are parked, so that none of the four reads them (claim_parking.sql).
--
-- Query plans must not depend on statistics, or a table analyzed while empty would be fully scanned a minute later.
-- reserve therefore fixes the planner settings for every function that it calls. Queries force an index by ordering
-- on a column written as a single-value range, and rule one out by adding 0 to a column.
--
-- An old snapshot keeps the index entries of claimed deliveries, which lie at the front of each flow. A query that needs
-- any delivery of a route or flow therefore scans backwards.

-- Lease up to fresh + retries + redrives due deliveries and count an attempt for each.
--
--   since     the latest started_at that this worker has seen
--   lost      the last response may have been lost, so first return any leases started after since
--   solo      claim only deliveries that must run in an isolated process
--   due_from  the due time from which select_all_due searches (see resume.py), or null if there is a backlog
--   without   destinations to skip (see exclude), or null
--
-- The remaining parameters are the worker's round-robin positions: see select_fairly. The last row is not a delivery.
-- Its info column holds the new positions and the throttling status as JSON. In the other rows, info holds the job's
-- options, a webhook's options (see webhook_options), or null.
CREATE OR REPLACE FUNCTION {schema}.reserve(by_worker int, of_routes bigint[], fresh int, retries int, redrives int,
                                            lease_us bigint, since bigint, lost boolean, solo boolean,
                                            at_routes bigint[], at_lanes int[], at_shares bigint[], at_left int[],
                                            flow_lines bigint[], flow_shares bigint[], flow_flows bigint[],
                                            low_flows bigint[], low_ats bigint[], due_from bigint, without text)
RETURNS TABLE (seq bigint, delivery_id bytea, handler text, tenant text, scope text, destination text, generation int,
               attempt int, max_attempts int, deadline_at bigint, fence bigint, started_at bigint, leased_until bigint,
               deferrals int, ambiguous boolean, envelope_version int, content_type text, payload bytea,
               payload_hash bytea, policy_version bigint, event_id bytea, event_type text, occurred_at bigint,
               available_at bigint, info text)
LANGUAGE plpgsql
SET enable_seqscan = off SET enable_hashjoin = off SET enable_mergejoin = off SET enable_bitmapscan = off
SET enable_sort = off SET jit = off SET plan_cache_mode = force_generic_plan SET lock_timeout = '5s' AS $$
#variable_conflict use_column
DECLARE
  c         {schema}.claim;
  now_us    bigint;
  all_due   record;
  complete  boolean := false;              -- select_all_due left nothing to search for
  dead      bigint;                        -- dead index entries passed
  rival     bigint;                        -- see claimed_promptly
  wake_at   bigint;                        -- when the next scheduled delivery is due
  solo_due  boolean;
  selected  tid[];
  probes    bigint[] := '{}';
  full_up   boolean := false;              -- a scope with a concurrency limit throttled some work
  refill_at bigint;
  parking   record;                        -- see parking_summary
  unparking boolean;                       -- parked deliveries may be next, and only select_fairly unparks them
  throttled boolean;                       -- the search met throttled deliveries
  candidates  bigint[] := of_routes;       -- the routes that may have a ready delivery
  permit_seqs bigint[] := '{}';
BEGIN
  PERFORM
    -- This worker's outcomes hold this lock if they are about to unblock deliveries for this claim (see handovers.py).
    pg_advisory_xact_lock_shared('{schema}.worker'::regclass::oid::int, by_worker),
    -- Changes to limits take this lock exclusively, so no claim can use the old limits after such a change commits.
    pg_advisory_xact_lock_shared({schema}.gates_key()), {schema}.refresh_plans();
  IF {schema}.is_copy() THEN
    RAISE EXCEPTION 'the ledger is a restored or copied one' USING ERRCODE = 'RD004';
  END IF;
  now_us := greatest({schema}.clock_us(), since + 1);
  IF lost THEN
    RETURN QUERY SELECT a.*, CASE WHEN a.event_id IS NULL
                   THEN (SELECT o.options FROM {schema}.job_options o WHERE o.seq = a.seq)
                   ELSE (SELECT {schema}.webhook_options(e.payload_version,
                                  EXISTS (SELECT FROM {schema}.order_member m WHERE m.seq = a.seq))
                         FROM {schema}.event e WHERE e.event_id = a.event_id) END
                 FROM {schema}.adopt(by_worker, lease_us, since) a;
    IF FOUND THEN
      RETURN;
    END IF;
  END IF;

  IF without IS NOT NULL THEN
    PERFORM {schema}.exclude(without);
  END IF;
  parking := {schema}.wake_parked(of_routes, now_us);
  unparking := parking.check_at IS NOT NULL
               AND (parking.is_draining OR parking.woken_at IS NOT NULL OR parking.check_at <= now_us);
  c := {schema}.new_claim(by_worker, lease_us, now_us, fresh + retries + redrives,
                          without IS NOT NULL OR parking.check_at IS NOT NULL OR EXISTS (SELECT 1 FROM {schema}.gate));
  c.routes := of_routes;
  c.is_solo := solo;
  dead := {schema}.dead_entries('{schema}.delivery_state_claimable')
          + {schema}.dead_entries('{schema}.delivery_state_fair');
  IF due_from IS NOT NULL AND c.room > 0 AND NOT solo AND NOT unparking THEN
    all_due := {schema}.select_all_due(c, of_routes, due_from);
    complete := all_due.is_complete;
  END IF;

  IF complete THEN
    c := all_due.c;
    solo_due := all_due.solo_due;
    wake_at := ({schema}.next_due(of_routes, now_us, 8)).due_at;
    IF c.selected = '{}' THEN
      rival := {schema}.claimed_promptly(of_routes, all_due.contended);
    END IF;
  ELSE
    SELECT (SELECT s.available_at FROM {schema}.delivery_state s
            WHERE s.disposition = 0 AND s.hold = 0 AND s.stage + 0 = 1 AND s.parked IS NOT TRUE
            ORDER BY s.available_at, s.seq LIMIT 1),
           NOT solo AND EXISTS (
             SELECT 1 FROM unnest(of_routes) r (route)
             WHERE (SELECT s.route FROM {schema}.delivery_state s
                    WHERE s.disposition = 0 AND s.hold = 0 AND s.stage = 2
                    ORDER BY s.route, s.available_at LIMIT 1) IS NOT NULL   -- evaluated once, and usually false
               AND (SELECT s.available_at FROM {schema}.delivery_state s
                    WHERE s.disposition = 0 AND s.hold = 0 AND s.stage = 2 AND s.route = r.route
                    ORDER BY s.available_at LIMIT 1) <= now_us)
    INTO wake_at, solo_due;
    IF wake_at <= now_us THEN
      wake_at := {schema}.wake_due(now_us);
    END IF;
    IF solo THEN
      c := {schema}.select_solo(c, of_routes);
    ELSE
      -- Beside limits, look for a single flow only if the worker's last claim found one.
      IF c.room > 0 AND (NOT c.gated OR (cardinality(low_flows) = 1 AND NOT unparking)) THEN
        c.low_flows := low_flows;
        c.low_ats := low_ats;
        IF cardinality(candidates) > 4 THEN
          candidates := {schema}.skip_idle_routes(candidates, 2, 2);
        END IF;
        c := {schema}.select_only_flow(c, candidates);
      END IF;
      IF c.room > 0 AND c.hops > 0 THEN
        c := {schema}.select_fairly(c, candidates, retries, redrives, at_routes, at_lanes, at_shares, at_left,
                                    flow_lines, flow_shares, flow_flows, low_flows, low_ats);
        wake_at := {schema}.next_wake();   -- the search puts deliveries that are not due to sleep
      END IF;
    END IF;
  END IF;
  dead := {schema}.dead_entries('{schema}.delivery_state_claimable')
          + {schema}.dead_entries('{schema}.delivery_state_fair') - dead;
  IF without IS NOT NULL THEN
    PERFORM {schema}.exclude('[]');
  END IF;

  now_us := c.now_us;
  selected := c.selected;
  IF c.leased <> '{}' THEN
    c.leased := c.leased || {schema}.lease(c);
    RETURN QUERY SELECT l.*, CASE WHEN l.event_id IS NULL
                   THEN (SELECT o.options FROM {schema}.job_options o WHERE o.seq = l.seq)
                   ELSE (SELECT {schema}.webhook_options(e.payload_version,
                                  EXISTS (SELECT FROM {schema}.order_member m WHERE m.seq = l.seq))
                         FROM {schema}.event e WHERE e.event_id = l.event_id) END
                 FROM {schema}.leases(c.leased) l;
  ELSIF selected <> '{}' THEN
    -- This is lease and leases in one statement. Updating by ctid is safe because the rows are locked.
    RETURN QUERY
    WITH leased AS (
      UPDATE {schema}.delivery_state s
      SET disposition = 1, attempt = s.attempt + 1, fence = s.fence + 1, leased_by = by_worker,
          leased_until = now_us + lease_us, started_at = now_us, stage = CASE WHEN s.stage = 2 THEN 2 ELSE 0 END,
          parked = NULL, limited = s.seq = ANY (c.limited_seqs)
      WHERE s.ctid = ANY (selected) AND s.disposition + 0 = 0 AND s.attempt < s.max_attempts
      RETURNING s.seq, s.priority, s.available_at, s.generation, s.attempt, s.max_attempts, s.deadline_at, s.fence,
                s.deferrals, s.ambiguous, s.blocked_us IS NOT NULL AS is_ordered
    )
    SELECT s.seq, d.delivery_id, d.handler, d.tenant, d.scope, d.destination, s.generation, s.attempt, s.max_attempts,
           s.deadline_at, s.fence, now_us, now_us + lease_us, s.deferrals, s.ambiguous = 1, d.envelope_version,
           d.content_type, coalesce(d.payload, e.payload), d.payload_hash,
           CASE WHEN s.generation = 0 THEN d.policy_version
                ELSE (SELECT h.policy_version FROM {schema}.generation h
                      WHERE h.seq = s.seq AND h.generation = s.generation) END,
           e.event_id, e.event_type, e.occurred_at, s.available_at,
           CASE WHEN e.payload_version IS NOT NULL OR (s.is_ordered AND e.event_id IS NOT NULL)
                THEN {schema}.webhook_options(e.payload_version, s.is_ordered)
                WHEN (SELECT max(o.seq) FROM {schema}.job_options o) >= s.seq   -- evaluated once, and usually null
                THEN (SELECT o.options FROM {schema}.job_options o WHERE o.seq = s.seq) END
    FROM (SELECT * FROM leased l ORDER BY l.priority, l.available_at, l.seq) s
    JOIN {schema}.delivery d ON d.seq = s.seq LEFT JOIN {schema}.event e ON e.event_seq = d.event_seq
    ORDER BY s.priority, s.available_at, s.seq;
  END IF;

  IF c.limited_seqs <> '{}' THEN
    probes := {schema}.charge(now_us, c.gates, c.gate_used, c.limited_seqs, c.limited_limits);
    IF EXISTS (SELECT FROM {schema}.gate g WHERE g.gate = ANY (c.gates) AND g.concurrency IS NOT NULL) THEN
      permit_seqs := c.limited_seqs;
    END IF;
  END IF;
  IF c.exhausted <> '{}' THEN
    SELECT o.open_at, o.full_up INTO refill_at, full_up FROM {schema}.opens(c.exhausted, now_us) o;
  END IF;
  throttled := c.closed OR c.exhausted <> '{}';
  IF unparking OR throttled THEN
    parking := {schema}.wake_parked(of_routes, now_us);
  END IF;
  IF NOT solo THEN
    c.cut := c.cut OR coalesce(parking.check_at <= now_us, false);
    c.closed := c.closed OR parking.opens_at IS NOT NULL;
    full_up := full_up OR parking.awaits_permit;
    c.open_at := least(c.open_at, CASE WHEN parking.opens_at <= now_us THEN now_us + 25000 ELSE parking.opens_at END,
                       CASE WHEN parking.awaits_permit THEN now_us + 100000 END);   -- as in opens
  END IF;
  info := json_build_object(
    'at', c.tenant_cursors, 'flows', c.flow_cursors, 'low_flows', c.low_flows, 'low_ats', c.low_ats,
    'probes', probes, 'solo', solo_due, 'more', c.cut AND c.room > 0, 'full', full_up,
    'closed', c.closed OR throttled, 'parked', c.closed AND NOT throttled, 'limited', permit_seqs,
    'unpark_at', parking.opens_at, 'waited', c.waited_us, 'now', now_us,
    'complete', complete, 'dead_entries', dead, 'rival', rival, 'offered', c.has_offered,
    'look_at', least(nullif(c.open_at, 9223372036854775807),   -- a pause without an end
                     refill_at, CASE WHEN c.room > 0 AND NOT solo THEN wake_at END));
  RETURN NEXT;
END
$$;

-- Encode an event's payload version, and whether its delivery is in a sequence, in the format of a job's options.
-- Return null if it has neither.
CREATE OR REPLACE FUNCTION {schema}.webhook_options(payload_version int, is_ordered boolean) RETURNS text
LANGUAGE sql IMMUTABLE AS $$
  SELECT CASE WHEN payload_version IS NOT NULL OR is_ordered THEN
    '{"priority":2,"event_version":' || coalesce(payload_version::text, 'null')
      || CASE WHEN is_ordered THEN ',"is_ordered":true}' ELSE '}' END END
$$;
GRANT EXECUTE ON FUNCTION {schema}.webhook_options TO PUBLIC;   -- see claim_parking.sql

-- Start a claim for want deliveries. It has no room while all work is paused or blocked.
CREATE OR REPLACE FUNCTION {schema}.new_claim(by_worker int, lease_us bigint, now_us bigint, want int, gated boolean,
                                              OUT c {schema}.claim)
LANGUAGE plpgsql AS $$
BEGIN
  c := ROW(by_worker, lease_us, now_us, gated, want, '{}', '{}', CASE WHEN gated THEN 512 ELSE 512 + want END,
           false, false, NULL, 0,
           '[]', '{}', '{}', '{}',
           '{}', '{}', '{}', '{}', '{}', '{}',
           '{}', '{}', '{}',
           '{}', '{}', '{}',
           '{}', false, '{}', false)::{schema}.claim;
  IF gated THEN
    c.open_at := (SELECT greatest(g.paused_until, g.blocked_until) FROM {schema}.gate g
                  WHERE g.kind = 0 AND g.name = '' AND greatest(g.paused_until, g.blocked_until) > now_us);
    c.closed := c.open_at IS NOT NULL;
    c.room := CASE WHEN c.closed THEN 0 ELSE want END;
  END IF;
END
$$;

-- Remove idle routes until the first ready_count routes have a ready delivery in a lane up to max_lane. The order is
-- kept. A probe for an idle route lands on the nearest ready one below it, which rules out all routes between the two.
-- Probing in the given order is quickest if most routes are ready, and from the highest number down if most are idle,
-- so the search alternates.
CREATE OR REPLACE FUNCTION {schema}.skip_idle_routes(INOUT routes bigint[], max_lane int, ready_count int)
LANGUAGE plpgsql STABLE AS $$
DECLARE
  ready    bigint[] := '{}';
  from_top boolean := false;
  wanted   bigint;
  nearest  record;
BEGIN
  WHILE NOT routes[:ready_count] <@ ready LOOP
    IF from_top THEN
      wanted := (SELECT max(r.route) FROM unnest(routes) r (route) WHERE r.route <> ALL (ready));
    ELSE
      FOREACH wanted IN ARRAY routes LOOP
        EXIT WHEN wanted <> ALL (ready);
      END LOOP;
    END IF;
    SELECT s.route, s.lane INTO nearest FROM {schema}.delivery_state s
    WHERE s.disposition = 0 AND s.hold = 0 AND s.stage = 0 AND (s.route, s.lane) <= (wanted, max_lane)
    ORDER BY s.route DESC, s.lane DESC LIMIT 1;
    IF nearest.lane <= max_lane THEN
      ready := ready || nearest.route;
    END IF;
    IF wanted <> ALL (ready) THEN
      routes := ARRAY(SELECT r.route FROM unnest(routes) r (route) WHERE r.route > wanted OR r.route <= nearest.route);
    END IF;
    from_top := NOT from_top AND wanted <> ALL (ready);
  END LOOP;
END
$$;
GRANT EXECUTE ON FUNCTION {schema}.skip_idle_routes TO PUBLIC;   -- see claim_parking.sql

-- If at most one flow is ready and no limit applies to it, select its deliveries by priority and age, and set hops to 0
-- because there is nothing else to search. Otherwise, select nothing. The claim's low_* are as for take.
CREATE OR REPLACE FUNCTION {schema}.select_only_flow(INOUT c {schema}.claim, of_routes bigint[])
LANGUAGE plpgsql AS $$
DECLARE
  low_flows constant bigint[] := c.low_flows;
  low_ats   constant bigint[] := c.low_ats;
  min_dead  constant int := 2000;          -- more than one claim leaves behind, so a snapshot must be retaining them
  dead      bigint;
  tail      record;
  took      record;
BEGIN
  c.low_flows := '{}';
  c.low_ats := '{}';
  -- Read the last ready delivery of each route, and whether the route has another flow or lane.
  SELECT h.*, count(*) OVER () > 1 OR (
           SELECT s.lane FROM {schema}.delivery_state s
           WHERE s.disposition = 0 AND s.hold = 0 AND s.stage = 0 AND s.route = h.route
             AND (s.lane, s.share, s.flow) < (h.lane, h.share, h.flow)
           ORDER BY s.lane DESC, s.share DESC, s.flow DESC LIMIT 1) IS NOT NULL AS has_rivals
  INTO tail
  FROM (SELECT h.* FROM unnest(of_routes) r (route) CROSS JOIN LATERAL (
          SELECT s.route, s.lane, s.share, s.flow, s.seq FROM {schema}.delivery_state s
          WHERE s.disposition = 0 AND s.hold = 0 AND s.stage = 0 AND s.route = r.route
          ORDER BY s.lane DESC, s.share DESC, s.flow DESC LIMIT 1) h
        LIMIT 2) h;
  IF NOT FOUND THEN
    c.hops := 0;
  END IF;
  IF NOT FOUND OR tail.has_rivals THEN
    RETURN;
  ELSIF c.gated THEN
    IF 0 <> ANY (({schema}.gates_over(0, 0, ARRAY[tail.seq], ARRAY[tail.seq], c.now_us, true)).states) THEN
      RETURN;
    END IF;
  END IF;
  dead := {schema}.dead_entries('{schema}.delivery_state_fair');
  took := {schema}.take(tail.route, tail.lane, ARRAY[tail.share], ARRAY[tail.flow], ARRAY[c.room], NULL, c.room,
                        c.now_us, low_flows, low_ats);
  IF took.got <> '{}' THEN                 -- otherwise select_fairly puts the deliveries that are not due to sleep
    c.selected := took.got;
    c.room := c.room - cardinality(took.got);
    c.hops := 0;
    c.tenant_cursors := jsonb_build_array(jsonb_build_array(tail.route, tail.lane, tail.share, 0));
    IF c.room = 0 AND (took.low_flows = low_flows
                       OR {schema}.dead_entries('{schema}.delivery_state_fair') - dead >= min_dead) THEN
      c.low_flows := took.low_flows;
      c.low_ats := took.low_ats;
    END IF;
  END IF;
END
$$;

-- Select the oldest due deliveries that must run in an isolated process, within their limits.
CREATE OR REPLACE FUNCTION {schema}.select_solo(INOUT c {schema}.claim, of_routes bigint[])
LANGUAGE plpgsql AS $$
DECLARE
  of_route bigint; seqs bigint[]; flows bigint[]; states int[]; limits text[]; opens bigint[];
  tightest int; place tid; after_at bigint; after_seq bigint;
BEGIN
  FOREACH of_route IN ARRAY of_routes LOOP
    after_at := -1;
    after_seq := 0;
    WHILE c.room > 0 LOOP   -- by pages, because the oldest may all be blocked
      SELECT array_agg(s.seq), array_agg(s.flow), max(s.available_at) INTO seqs, flows, after_at FROM (
        SELECT s.seq, s.flow, s.available_at FROM {schema}.delivery_state s
        WHERE s.disposition = 0 AND s.hold = 0 AND s.stage = 2 AND s.route = of_route AND s.available_at <= c.now_us
          AND (s.available_at, s.seq) > (after_at, after_seq)
        ORDER BY s.available_at, s.seq LIMIT 256) s;
      EXIT WHEN seqs IS NULL;
      after_seq := seqs[cardinality(seqs)];
      IF c.gated THEN
        SELECT g.states, g.limits, g.opens INTO states, limits, opens
        FROM {schema}.gates_over(of_route, 0, seqs, flows, c.now_us, true) g;
        c := {schema}.lock_limits(c, states, limits, opens);
        PERFORM {schema}.join_waiters(c, of_route, 0, seqs, flows, states, limits);
      END IF;
      FOR i IN 1 .. cardinality(seqs) LOOP
        EXIT WHEN c.room <= 0;
        CONTINUE WHEN states[i] >= 2;
        tightest := {schema}.tightest(limits[i], c.gates, c.gate_rooms);
        IF c.gate_rooms[tightest] <= 0 THEN
          c.exhausted := c.exhausted || c.gates[tightest];
          CONTINUE;
        END IF;
        SELECT s.ctid INTO place FROM {schema}.delivery_state s
        WHERE s.seq = seqs[i] AND s.disposition + 0 = 0 AND s.hold + 0 = 0 AND s.stage + 0 = 2
          AND s.available_at <= c.now_us AND s.deadline_at > c.now_us
        FOR UPDATE SKIP LOCKED;
        IF FOUND THEN
          c := {schema}.add_selected(c, ARRAY[place], seqs[i:i], limits[i]);
        END IF;
      END LOOP;
      EXIT WHEN cardinality(seqs) < 256;
    END LOOP;
  END LOOP;
END
$$;

-- Move up to 1,000 scheduled deliveries that are now due to the ready queue. Return when the next one is due.
CREATE OR REPLACE FUNCTION {schema}.wake_due(now_us bigint) RETURNS bigint LANGUAGE plpgsql AS $$
DECLARE
  due tid[] := ARRAY(SELECT s.ctid FROM {schema}.delivery_state s
                     WHERE s.disposition = 0 AND s.hold = 0 AND s.stage + 0 = 1 AND s.parked IS NOT TRUE
                       AND s.available_at <= now_us
                     ORDER BY s.available_at, s.seq LIMIT 1000 FOR UPDATE SKIP LOCKED);
BEGIN
  UPDATE {schema}.delivery_state s SET stage = 0
  WHERE s.ctid = ANY (due) AND s.disposition + 0 = 0 AND s.hold = 0 AND s.stage = 1;
  RETURN {schema}.next_wake();
END
$$;

-- Return when the next scheduled delivery is due.
CREATE OR REPLACE FUNCTION {schema}.next_wake() RETURNS bigint LANGUAGE plpgsql AS $$
BEGIN
  RETURN (SELECT s.available_at FROM {schema}.delivery_state s
          WHERE s.disposition = 0 AND s.hold = 0 AND s.stage + 0 = 1 AND s.parked IS NOT TRUE
          ORDER BY s.available_at, s.seq LIMIT 1);
END
$$;
