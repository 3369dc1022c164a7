-- Queue depth limits. accept and publish_events check them after inserting.

-- Return whether any queue depth limit is set. This and admit are SECURITY DEFINER so that producers need no access
-- to the gate table, which contains no secrets. No name here depends on search_path, so it is not set: each SET clause
-- would add a fifth to the cost of the call.
CREATE OR REPLACE FUNCTION {schema}.has_ceilings() RETURNS boolean LANGUAGE plpgsql STABLE SECURITY DEFINER AS $$
BEGIN
  PERFORM FROM {schema}.gate g WHERE g.max_waiting IS NOT NULL LIMIT 1;  -- cheaper to plan than EXISTS
  RETURN FOUND;
END
$$;

-- Check newly inserted deliveries, given by seq and call number, against the queue depth limits. Return one row for
-- each call to reject and one for each delivery to flag. Calls are checked in order, and a rejected call uses no
-- capacity.
--
--   called    display name of the handler, destination or tenant
--   room_us   microseconds to wait before retrying, or null if the call can never fit
--   opens_at  end of a pause or block on the queue
--   measured  whether room_us is estimated from recent throughput
CREATE OR REPLACE FUNCTION {schema}.admit(of_seqs bigint[], of_calls int[], now_us bigint)
RETURNS TABLE (call int, seq bigint, kind int, name text, ceiling bigint, waiting bigint, needed bigint, room_us bigint,
               called text, opens_at bigint, measured boolean)
LANGUAGE plpgsql STABLE SECURITY DEFINER
SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off AS $$
#variable_conflict use_column
DECLARE
  line   record;                           -- the queue that a limit applies to: a handler, flow or tenant
  asks   record;
  before bigint;                           -- queue depth before this batch
  left_at bigint[] := '{}';                -- remaining capacity of each queue that rejects when full
  lines  jsonb[] := '{}';
  wants  jsonb := '[]';
  full_at int;
  closed bigint;
  forever constant bigint := 9223372036854775807;
BEGIN
  FOR line IN
    WITH new AS MATERIALIZED (
      SELECT u.call, u.seq, u.o, s.route, s.flow, s.share, s.priority,
             d.handler, d.destination, d.tenant, d.envelope_version,
             s.hold = 1 AND (SELECT true FROM {schema}.managed_endpoint e
                             WHERE e.destination_id = d.destination) IS TRUE AS endpoint_disabled
      FROM unnest(of_seqs, of_calls) WITH ORDINALITY u (seq, call, o)
      JOIN {schema}.delivery_state s ON s.seq = u.seq JOIN {schema}.delivery d ON d.seq = u.seq
    ), at AS (
      SELECT n.*, v.kind AS at_kind, v.name AS at_name
      FROM new n
      CROSS JOIN LATERAL (VALUES (1::smallint, n.handler), (2::smallint, n.destination), (3::smallint, n.tenant))
                         v (kind, name)
      WHERE v.kind = 2 OR NOT n.endpoint_disabled
      UNION ALL   -- a job's Django queue, which only its route shows until its options are stored
      SELECT n.*, g.kind, g.name FROM {schema}.gate g
      JOIN new n ON n.route = {schema}.route_of(n.handler || '@' || g.name || '/' || n.priority, n.envelope_version)
      WHERE g.kind = 1 AND starts_with(g.name, 'django.') AND g.max_waiting IS NOT NULL AND g.name <> n.handler
    )
    SELECT g.kind::int AS kind, g.name, g.max_waiting, g.when_full, count(*) AS own, max(a.envelope_version) AS version,
           CASE WHEN g.kind = 1 THEN g.name ELSE min(a.handler) END AS handler,
           min(a.destination) AS destination, min(a.tenant) AS tenant, min(a.share) AS share,
           array_agg(DISTINCT a.route) AS routes,
           array_agg(a.seq ORDER BY a.o) AS seqs, array_agg(a.call ORDER BY a.o) AS calls
    FROM at a CROSS JOIN LATERAL (
      SELECT g.kind, g.name, g.max_waiting, g.when_full FROM {schema}.gate g
      WHERE g.kind = a.at_kind AND g.name = a.at_name AND g.max_waiting IS NOT NULL
      UNION ALL
      SELECT g.kind, a.at_name, g.max_waiting, g.when_full FROM {schema}.gate g
      WHERE g.kind = 3 AND g.name = '*' AND g.max_waiting IS NOT NULL
        AND a.at_kind = 3 AND {schema}.inherits_limits(a.at_name)
        AND NOT EXISTS (SELECT FROM {schema}.gate own
                        WHERE own.kind = 3 AND own.name = a.at_name AND (own.max_waiting IS NOT NULL OR own.exempt = 1))
    ) g
    GROUP BY g.kind, g.name, g.max_waiting, g.when_full,
             CASE WHEN g.kind = 2 THEN a.handler END, CASE WHEN g.kind <> 1 THEN a.tenant END
    ORDER BY g.kind DESC, g.name, min(a.o)
  LOOP
    before := {schema}.waiting(
      CASE WHEN line.kind <> 3 THEN ARRAY(SELECT {schema}.route_of(line.handler, v)
                                          FROM generate_series(greatest(1, line.version - 7), line.version) v
                                          UNION SELECT unnest(line.routes || {schema}.pool_routes(line.handler))) END,
      CASE WHEN line.kind = 2 THEN ARRAY[line.share, 0] WHEN line.kind = 3 THEN ARRAY[line.share] END,
      CASE WHEN line.kind = 2 THEN ARRAY(SELECT {schema}.flow_of(line.handler, v, line.destination, line.tenant)
                                         FROM generate_series(greatest(1, line.version - 7), line.version) v) END,
      line.max_waiting + line.own + 1) - line.own;
    IF line.kind = 3 OR (line.kind = 1 AND line.name = 'webhook') THEN
      before := before + {schema}.webhooks_aside(CASE WHEN line.kind = 3 THEN line.tenant END,
                                                 CASE WHEN line.kind = 3 THEN line.share END,
                                                 line.max_waiting + 1 - before);
    END IF;
    CONTINUE WHEN before + line.own <= line.max_waiting;
    IF line.when_full = 1 THEN
      called := {schema}.called(line.kind, line.name);
      RETURN QUERY
      SELECT NULL::int, u.seq, line.kind, line.name, line.max_waiting, before + u.o - 1, 1::bigint, NULL::bigint,
             admit.called, NULL::bigint, false
      FROM unnest(line.seqs) WITH ORDINALITY u (seq, o) WHERE before + u.o > line.max_waiting;
    ELSE
      left_at := array_append(left_at, line.max_waiting - before);
      lines := array_append(lines, to_jsonb(line));
      wants := wants || (SELECT jsonb_agg(jsonb_build_object('call', w.call, 'at', cardinality(lines), 'n', w.n))
                         FROM (SELECT c AS call, count(*) AS n FROM unnest(line.calls) c GROUP BY c) w);
    END IF;
  END LOOP;
  FOR asks IN
    SELECT w.call, array_agg(w.at ORDER BY w.at) AS ats, array_agg(w.n ORDER BY w.at) AS ns
    FROM jsonb_to_recordset(wants) w (call int, at int, n bigint) GROUP BY w.call ORDER BY w.call
  LOOP
    SELECT min(w.at) INTO full_at FROM unnest(asks.ats, asks.ns) w (at, n) WHERE left_at[w.at] < w.n;
    IF full_at IS NULL THEN
      FOR i IN 1..cardinality(asks.ats) LOOP
        left_at[asks.ats[i]] := left_at[asks.ats[i]] - asks.ns[i];
      END LOOP;
      CONTINUE;
    END IF;
    call := asks.call;
    seq := NULL;
    kind := (lines[full_at] ->> 'kind')::int;
    name := lines[full_at] ->> 'name';
    ceiling := (lines[full_at] ->> 'max_waiting')::bigint;
    waiting := ceiling - left_at[full_at];
    needed := asks.ns[array_position(asks.ats, full_at)];
    called := {schema}.called(kind, name);
    room_us := NULL;
    opens_at := NULL;
    measured := false;
    IF needed <= ceiling THEN
      closed := (SELECT max(greatest(CASE WHEN g.pause IS NOT NULL THEN g.paused_until END, g.blocked_until))
                 FROM {schema}.gate g
                 WHERE (g.kind, g.name) IN ((0, ''),
                                            (1, CASE WHEN admit.kind <> 3 THEN lines[full_at] ->> 'handler' END),
                                            (2, CASE WHEN admit.kind = 2 THEN admit.name END),
                                            (3, CASE WHEN admit.kind <> 1 THEN lines[full_at] ->> 'tenant' END)));
      IF closed IS DISTINCT FROM forever THEN
        room_us := {schema}.room_in(CASE WHEN kind <> 1 THEN lines[full_at] ->> 'tenant' END,
                                    needed - left_at[full_at], now_us);
        measured := room_us IS NOT NULL;
      END IF;
      -- Without an estimate, allow time for every worker to poll again.
      room_us := coalesce(room_us, 5000000);
      IF closed > now_us AND closed < forever THEN
        opens_at := closed;
        room_us := least(3600000000, greatest(room_us, closed - now_us));
        measured := false;
      END IF;
    END IF;
    RETURN NEXT;
  END LOOP;
END
$$;

-- Count waiting deliveries (due, scheduled or held), stopping at most. Each null filter matches everything. The last
-- known column is written as a range and used in ORDER BY, which forces the right index regardless of statistics.
-- Without of_flows, webhooks that are set aside are left to webhooks_aside.
CREATE OR REPLACE FUNCTION {schema}.waiting(of_routes bigint[], of_shares bigint[], of_flows bigint[], most bigint)
RETURNS bigint LANGUAGE plpgsql STABLE
SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off SET enable_incremental_sort = off
SET enable_hashjoin = off SET enable_mergejoin = off SET plan_cache_mode = force_generic_plan SET jit = off AS $$
DECLARE
  found bigint;
  webhook_route constant bigint := 6719790070643480654;
BEGIN
  IF of_routes IS NULL THEN
    of_routes := ARRAY(
      WITH RECURSIVE r (route) AS (
        SELECT least((SELECT s.route FROM {schema}.delivery_state s
                      WHERE s.disposition = 0 AND s.hold = 0 AND s.stage = 0 ORDER BY s.route, s.lane, s.share LIMIT 1),
                     (SELECT s.route FROM {schema}.delivery_state s
                      WHERE s.disposition = 0 AND (s.stage <> 0 OR s.hold <> 0) ORDER BY s.route, s.share LIMIT 1))
        UNION ALL
        SELECT least((SELECT s.route FROM {schema}.delivery_state s
                      WHERE s.disposition = 0 AND s.hold = 0 AND s.stage = 0 AND s.route > r.route
                      ORDER BY s.route, s.lane, s.share LIMIT 1),
                     (SELECT s.route FROM {schema}.delivery_state s
                      WHERE s.disposition = 0 AND (s.stage <> 0 OR s.hold <> 0) AND s.route > r.route
                      ORDER BY s.route, s.share LIMIT 1))
        FROM r WHERE r.route IS NOT NULL
      )
      SELECT r.route FROM r WHERE r.route IS NOT NULL);
  END IF;
  IF of_flows IS NOT NULL THEN
    SELECT count(*) INTO found FROM (
      SELECT x.one FROM unnest(of_routes) r CROSS JOIN unnest(of_shares) h CROSS JOIN unnest(of_flows) f
      CROSS JOIN generate_series(0, 2) l CROSS JOIN LATERAL (
        SELECT 1 AS one FROM {schema}.delivery_state s
        WHERE s.disposition = 0 AND s.hold = 0 AND s.stage = 0 AND s.route = r AND s.lane = l::smallint AND s.share = h
          AND s.flow >= f AND s.flow <= f ORDER BY s.flow, s.priority LIMIT most) x
      UNION ALL
      SELECT x.one FROM unnest(of_routes) r CROSS JOIN unnest(of_shares) h CROSS JOIN unnest(of_flows) f
      CROSS JOIN LATERAL (
        SELECT 1 AS one FROM {schema}.delivery_state s
        WHERE s.disposition = 0 AND (s.stage <> 0 OR s.hold <> 0) AND s.route = r AND s.share = h
          AND s.flow >= f AND s.flow <= f ORDER BY s.flow LIMIT most) x
      LIMIT most) w;
  ELSIF of_shares IS NOT NULL THEN
    SELECT count(*) INTO found FROM (
      SELECT x.one FROM unnest(of_routes) r CROSS JOIN unnest(of_shares) h
      CROSS JOIN generate_series(0, 2) l CROSS JOIN LATERAL (
        SELECT 1 AS one FROM {schema}.delivery_state s
        WHERE s.disposition = 0 AND s.hold = 0 AND s.stage = 0 AND s.route = r AND s.lane = l::smallint
          AND s.share >= h AND s.share <= h ORDER BY s.share, s.flow LIMIT most) x
      UNION ALL
      SELECT x.one FROM unnest(array_remove(of_routes, webhook_route)) r
      CROSS JOIN unnest(of_shares) h CROSS JOIN LATERAL (
        SELECT 1 AS one FROM {schema}.delivery_state s
        WHERE s.disposition = 0 AND (s.stage <> 0 OR s.hold <> 0) AND s.route = r
          AND s.share >= h AND s.share <= h ORDER BY s.share, s.flow LIMIT most) x
      LIMIT most) w;
  ELSE
    SELECT count(*) INTO found FROM (
      SELECT x.one FROM unnest(of_routes) r CROSS JOIN LATERAL (
        SELECT 1 AS one FROM {schema}.delivery_state s
        WHERE s.disposition = 0 AND s.hold = 0 AND s.stage = 0 AND s.route >= r AND s.route <= r
        ORDER BY s.route, s.lane, s.share LIMIT most) x
      UNION ALL
      SELECT x.one FROM unnest(array_remove(of_routes, webhook_route)) r CROSS JOIN LATERAL (
        SELECT 1 AS one FROM {schema}.delivery_state s
        WHERE s.disposition = 0 AND (s.stage <> 0 OR s.hold <> 0) AND s.route >= r AND s.route <= r
        ORDER BY s.route, s.share LIMIT most) x
      LIMIT most) w;
  END IF;
  RETURN found;
END
$$;

-- Count the delayed and held webhooks of one tenant (or of all if of_tenant and of_share are null), stopping at most.
-- Events held for a customer's disabled endpoint are neither counted nor read.
CREATE OR REPLACE FUNCTION {schema}.webhooks_aside(of_tenant text, of_share bigint, most bigint)
RETURNS bigint LANGUAGE plpgsql STABLE
SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off SET enable_incremental_sort = off
SET enable_hashjoin = off SET enable_mergejoin = off SET plan_cache_mode = force_generic_plan SET jit = off AS $$
BEGIN
  RETURN (
    WITH staff_disabled AS NOT MATERIALIZED (
      SELECT destination_id, tenant FROM {schema}.destination
      WHERE enabled = 0 AND strpos(name, '~') = 0 AND strpos(settings, '"stored:secret-') = 0
    )
    SELECT count(*) FROM (
      (SELECT 1 FROM {schema}.delivery_state
       WHERE route + 0 = 6719790070643480654 AND disposition = 0 AND (stage <> 0 OR hold <> 0) AND hold <> 1
         AND share BETWEEN coalesce(of_share, 0) AND coalesce(of_share, 9223372036854775807)
       ORDER BY share LIMIT most)
      UNION ALL
      SELECT x.one
      FROM (SELECT {schema}.flow_of('webhook', 1, d.destination_id, d.tenant) AS flow
            FROM (SELECT * FROM staff_disabled WHERE of_tenant IS NULL
                  UNION ALL
                  SELECT * FROM staff_disabled WHERE tenant = of_tenant) d OFFSET 0) f
      CROSS JOIN LATERAL (
        SELECT 1 AS one FROM {schema}.delivery_state s
        WHERE s.hold <> 0 AND s.hold + 0 = 1 AND s.flow = f.flow LIMIT most) x
      LIMIT most) w);
END
$$;

-- Estimate the microseconds needed to process `leaving` deliveries, capped at an hour, from the recent throughput of
-- the tenant (or of all tenants if of_tenant is null). Return null if there is no recent throughput.
CREATE OR REPLACE FUNCTION {schema}.room_in(of_tenant text, leaving bigint, now_us bigint)
RETURNS bigint LANGUAGE plpgsql STABLE
SET enable_seqscan = off SET enable_hashjoin = off SET enable_mergejoin = off SET jit = off AS $$
DECLARE
  done  numeric;
  since bigint;
BEGIN
  SELECT sum(CASE WHEN of_tenant IS NULL THEN m.attempts ELSE t.served END), min(m.minute) INTO done, since
  FROM {schema}.worker_minute m
  LEFT JOIN {schema}.tenant_minute t ON t.minute = m.minute AND t.worker = m.worker AND t.tenant = of_tenant
  WHERE m.minute > now_us - 180000000 AND m.minute < now_us;
  IF coalesce(done, 0) <= 0 THEN
    RETURN NULL;
  END IF;
  RETURN least(3600000000, greatest(1000000, ceil(leaving * greatest(now_us - since, 1000000) / done)))::bigint;
END
$$;

-- Return the display name of a handler, destination or tenant.
CREATE OR REPLACE FUNCTION {schema}.called(of_kind int, of_name text) RETURNS text LANGUAGE sql STABLE AS $$
  SELECT coalesce((SELECT d.name FROM {schema}.destination d WHERE of_kind = 2 AND d.destination_id = of_name), of_name)
$$;

-- Describe a rejection to the producer, as JSON.
CREATE OR REPLACE FUNCTION {schema}.refusal(kind int, name text, ceiling bigint, waiting bigint, needed bigint,
                                            room_us bigint, called text, opens_at bigint, measured boolean)
RETURNS text LANGUAGE sql IMMUTABLE AS $$
  SELECT json_build_object('kind', kind, 'name', name, 'ceiling', ceiling, 'waiting', waiting, 'needed', needed,
                           'room_us', room_us, 'called', called, 'opens_at', opens_at, 'measured', measured)::text
$$;

-- Build the timeline entry for a delivery accepted over a queue depth limit.
CREATE OR REPLACE FUNCTION {schema}.flag_reason(kind int, called text, ceiling bigint, waiting bigint)
RETURNS text LANGUAGE sql IMMUTABLE AS $$
  SELECT CASE kind WHEN 1 THEN 'handler ' WHEN 2 THEN 'destination ' ELSE 'tenant ' END || called || ': ' ||
         CASE WHEN waiting > ceiling THEN 'more than ' || ceiling ELSE waiting::text END || ' waiting, limit ' ||
         ceiling
$$;

-- Find calls that share a new delivery ID with a rejected call. like_at is the rejected call's index in turned.
CREATE OR REPLACE FUNCTION {schema}.alike(ids bytea, dealt bigint[], fresh bigint[], calls int[], turned int[])
RETURNS TABLE (call int, like_at int) LANGUAGE sql STABLE AS $$
  SELECT calls[b.o], min(array_position(turned, calls[a.o]))
  FROM unnest(dealt) WITH ORDINALITY a (seq, o)
  JOIN unnest(dealt) WITH ORDINALITY b (seq, o)
    ON substr(ids, 16 * b.o::int - 15, 16) = substr(ids, 16 * a.o::int - 15, 16)
  WHERE a.seq = ANY (fresh) AND calls[a.o] = ANY (turned) AND calls[b.o] <> ALL (turned)
  GROUP BY 1
$$;

CREATE OR REPLACE FUNCTION {schema}.count_rejections(of_code text, many bigint) RETURNS void LANGUAGE sql AS $$
  INSERT INTO {schema}.rejection AS r (code, session, count) VALUES (of_code, pg_backend_pid(), many)
  ON CONFLICT (code, session) DO UPDATE SET count = r.count + excluded.count
$$;
