SET check_function_bodies = false;
SET search_path = '';
CREATE SCHEMA redrive;


CREATE TYPE redrive.claim AS (
	worker integer,
	lease_us bigint,
	now_us bigint,
	gated boolean,
	room integer,
	selected tid[],
	leased bigint[],
	hops integer,
	cut boolean,
	closed boolean,
	open_at bigint,
	waited_us bigint,
	tenant_cursors jsonb,
	flow_cursors bigint[],
	low_flows bigint[],
	low_ats bigint[],
	busy_routes bigint[],
	busy_lanes integer[],
	busy_shares bigint[],
	busy_flows bigint[],
	busy_limits text[],
	busy_done boolean[],
	gates bigint[],
	gate_rooms integer[],
	gate_used integer[],
	exhausted bigint[],
	limited_seqs bigint[],
	limited_limits text[],
	routes bigint[],
	is_solo boolean,
	full_gates bigint[],
	has_offered boolean
);


CREATE TYPE redrive.delivery_kind AS (
	handler text,
	tenant text,
	scope text,
	destination text,
	content_type text,
	envelope_version integer,
	route bigint,
	flow bigint,
	share bigint,
	priority integer,
	hold integer,
	policy_version bigint,
	max_attempts integer,
	max_age bigint,
	due bigint,
	delay bigint,
	deadline bigint,
	parent text,
	if_pending text
);


CREATE TYPE redrive.numbered_publication AS (
	n integer,
	event_id text,
	decided text,
	deliveries text[],
	room_in double precision
);


CREATE TYPE redrive.publication AS (
	event_id text,
	decided text,
	deliveries text[],
	room_in double precision
);


CREATE FUNCTION redrive.accept(env text, kinds text, kind integer[], calls integer[], keys text, ids bytea, hashes bytea, payloads bytea, ends integer[], policies text, path text, producer text, mode integer, ceilings boolean DEFAULT true) RETURNS TABLE(ord integer, seq bigint, decided text, info text)
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET plan_cache_mode TO 'force_generic_plan'
    SET jit TO 'off'
    AS $$
#variable_conflict use_column
DECLARE
  now_us   bigint := redrive.clock_us();
  limited  boolean := ceilings AND redrive.has_ceilings();
  own_ids  bytea;
BEGIN
  PERFORM redrive.check_environment(env);
  IF mode & 12 > 0 THEN
    PERFORM set_config('lock_timeout', CASE WHEN mode & 4 = 4 THEN '50ms' ELSE '1s' END, true);
  END IF;
  IF length(ids) > 16 * cardinality(kind) THEN
    own_ids := substr(ids, 1, 16 * cardinality(kind));
    ids := redrive.stored_ids(ids, cardinality(kind), false);
    IF ids <> own_ids THEN
      RETURN QUERY
      SELECT a.ord, a.seq, a.decided,
             CASE a.decided WHEN 'refused' THEN a.info ELSE encode(substr(ids, 16 * a.ord - 15, 16), 'hex') END
      FROM redrive.accept_calls(kinds, kind, calls, keys, ids, hashes, payloads, ends, policies, path, producer, mode,
                                 limited, now_us) a;
      RETURN;
    END IF;
  END IF;
  IF cardinality(kind) = 1 AND policies = '{}' AND NOT limited THEN
    -- The short path for the most common call, a single new job. It needs no subtransaction.
    seq := nextval('redrive.delivery_seq');
    INSERT INTO redrive.identity (seq, first_seen, delivery_id, payload_hash) VALUES (seq, now_us, ids, hashes)
    ON CONFLICT (delivery_id) DO NOTHING;
    IF FOUND THEN
      PERFORM redrive.insert_alike(kinds::json -> (kind[1] - 1), ARRAY[seq], keys::json, ids, hashes, payloads, ends,
                                    now_us);
      IF mode & 2 = 2 THEN
        PERFORM pg_notify('redrive', '');
      END IF;
      ord := 1;
      decided := 'created';
      RETURN NEXT;
      RETURN;
    END IF;
  END IF;
  RETURN QUERY SELECT * FROM redrive.accept_calls(kinds, kind, calls, keys, ids, hashes, payloads, ends, policies, path,
                                                   producer, mode, limited, now_us);
END
$$;


CREATE FUNCTION redrive.accept_calls(kinds text, kind integer[], calls integer[], keys text, ids bytea, hashes bytea, payloads bytea, ends integer[], policies text, path text, producer text, mode integer, limited boolean, now_us bigint) RETURNS TABLE(ord integer, seq bigint, decided text, info text)
    LANGUAGE plpgsql
    AS $$
#variable_conflict use_column
DECLARE
  again_us bigint := now_us - 2000000 - (mode >> 4) * 1000::bigint;
  n        int := coalesce(cardinality(kind), 0);
  wide     int := length(hashes) / nullif(n, 0);
  dealt    bigint[];                       -- the seq allocated to each item
  fresh    bigint[];                       -- the seqs that were inserted
  known    bigint[];                       -- each existing item's seq, or null
  verdicts text[];
  refused  int[] := '{}';                  -- calls with a conflict or over a queue depth limit
  opposed  int[] := '{}';                  -- items in conflict
  turned   int[] := '{}';                  -- calls over a queue depth limit
  whys     text[] := '{}';                 -- the limit that each of those calls exceeded
  over     record;
  flagged  bigint := 0;
  assume_new boolean := n >= 50 AND NOT limited;   -- on the first pass only
BEGIN
  LOOP
    verdicts := NULL;
    BEGIN
      IF policies <> '{}' THEN
        INSERT INTO redrive.policy (version, spec)
        SELECT p.key::bigint, p.value FROM json_each_text(policies::json) p
        WHERE turned = '{}' OR p.key IN (
          SELECT kinds::json -> (u.kind - 1) ->> 'policy_version' FROM unnest(kind, calls) u (kind, call)
          WHERE u.call <> ALL (turned))
        ON CONFLICT (version) DO NOTHING;
      END IF;
      dealt := ARRAY(SELECT nextval('redrive.delivery_seq') FROM unnest(kind));
      -- IDs are inserted in order to avoid deadlocks. A plain insert is faster, because ON CONFLICT looks up each ID.
      IF assume_new THEN
        INSERT INTO redrive.identity (seq, first_seen, delivery_id, payload_hash)
        SELECT dealt[o], now_us, substr(ids, 16 * o - 15, 16), substr(hashes, wide * (o - 1) + 1, wide)
        FROM generate_series(1, n) o ORDER BY 3;
        fresh := dealt;
      ELSE
        WITH new AS (
          INSERT INTO redrive.identity (seq, first_seen, delivery_id, payload_hash)
          SELECT dealt[i.o], now_us, i.delivery_id, substr(hashes, wide * (i.o - 1) + 1, wide)
          FROM (SELECT o, substr(ids, 16 * o - 15, 16) AS delivery_id FROM generate_series(1, n) o
                WHERE refused = '{}' OR calls[o] <> ALL (refused)) i
          ORDER BY i.delivery_id, i.o
          ON CONFLICT (delivery_id) DO NOTHING
          RETURNING identity.seq
        )
        SELECT coalesce(array_agg(new.seq), '{}') INTO fresh FROM new;
      END IF;
      IF cardinality(fresh) = n AND n > 0 AND kind[1] = ALL (kind) THEN
        PERFORM redrive.insert_alike(kinds::json -> (kind[1] - 1), dealt, keys::json, ids, hashes, payloads, ends,
                                      now_us);
      ELSIF fresh <> '{}' THEN
        PERFORM redrive.insert_deliveries(kinds::json, kind, dealt, fresh, keys::json, ids, hashes, payloads, ends,
                                           now_us);
      END IF;
      IF cardinality(fresh) < n THEN
        -- Some IDs already exist. A new statement sees the rows that were committed while the insert waited.
        SELECT array_agg(CASE WHEN x.purged_at IS NULL THEN x.seq END ORDER BY i.o),
               array_agg(CASE WHEN i.o = ANY (opposed) OR (x.payload_hash <> substr(hashes, wide * (i.o::int - 1) + 1, wide)
                                                           AND NOT i.seq = ANY (fresh)
                                                           AND NOT redrive.may_be_legacy_encoding(x.seq, substr(
                                                             payloads, coalesce(ends[i.o - 1], 0) + 1,
                                                             ends[i.o] - coalesce(ends[i.o - 1], 0)))) THEN 'conflict'
                              WHEN i.seq = ANY (fresh) OR calls[i.o] = ANY (refused) AND x.seq IS NULL THEN 'created'
                              WHEN x.seq IS NULL THEN 'gone'
                              WHEN mode & 1 = 1 AND x.first_seen >= again_us THEN 'again'
                              ELSE 'duplicate' END ORDER BY i.o)
        INTO known, verdicts
        FROM unnest(dealt) WITH ORDINALITY i (seq, o)
        LEFT JOIN redrive.known_identities(ids) x ON x.o = i.o;
        -- gone: ledger retention has since deleted the existing row, so retry the insert.
        IF EXISTS (SELECT 1 FROM unnest(verdicts, calls) v (decided, call)
                   WHERE v.decided = 'gone' OR (v.decided = 'conflict' AND v.call <> ALL (refused))) THEN
          opposed := ARRAY(SELECT v.o FROM unnest(verdicts) WITH ORDINALITY v (decided, o) WHERE v.decided = 'conflict');
          refused := refused || ARRAY(SELECT DISTINCT v.call FROM unnest(verdicts, calls) v (decided, call)
                                      WHERE v.decided = 'conflict' AND v.call <> ALL (refused));
          RAISE EXCEPTION USING ERRCODE = 'RD001';
        END IF;
      END IF;
      IF limited THEN
        SELECT array_agg(a.call ORDER BY a.call) FILTER (WHERE a.call IS NOT NULL) AS calls,
               array_agg(redrive.refusal(a.kind, a.name, a.ceiling, a.waiting, a.needed, a.room_us, a.called,
                                             a.opens_at, a.measured)
                         ORDER BY a.call) FILTER (WHERE a.call IS NOT NULL) AS whys,
               array_agg(a.seq ORDER BY a.seq, a.kind) FILTER (WHERE a.call IS NULL) AS seqs,
               array_agg(redrive.flag_reason(a.kind, a.called, a.ceiling, a.waiting)
                         ORDER BY a.seq, a.kind) FILTER (WHERE a.call IS NULL) AS texts
        INTO over
        FROM redrive.admit(dealt, calls, now_us) a;
        IF over.calls IS NOT NULL THEN
          turned := turned || over.calls;
          whys := whys || over.whys;
          -- Also reject later calls with the same IDs: after the rollback they would be new and exceed the same limit.
          FOR over IN SELECT * FROM redrive.alike(ids, dealt, fresh, calls, turned) LOOP
            turned := turned || over.call;
            whys := whys || whys[over.like_at];
          END LOOP;
          refused := refused || turned;
          RAISE EXCEPTION USING ERRCODE = 'RD001';
        ELSIF over.seqs IS NOT NULL THEN
          flagged := cardinality(over.seqs);
          INSERT INTO redrive.transition (seq, at, kind, generation, fence, reason)
          SELECT u.seq, now_us, 'over_ceiling', 0, 0, u.reason FROM unnest(over.seqs, over.texts) u (seq, reason);
        END IF;
      END IF;
      EXIT;
    EXCEPTION
      WHEN SQLSTATE 'RD001' THEN
        NULL;  -- rolled back; retry without the rejected calls
      WHEN unique_violation THEN
        IF NOT assume_new THEN
          RAISE;
        END IF;
    END;
    assume_new := false;
  END LOOP;
  IF mode & 2 = 2 THEN
    PERFORM pg_notify('redrive', '');
  END IF;
  -- The application's transaction may roll back, so the Python library counts its rejections instead.
  IF turned <> '{}' AND path <> 'connection' THEN
    PERFORM redrive.count_rejections('too_much_waiting', cardinality(turned));
  END IF;
  IF flagged > 0 THEN
    PERFORM redrive.count_rejections('over_ceiling', flagged);
  END IF;
  IF verdicts IS NULL THEN
    RETURN QUERY SELECT u.o::int, u.seq, 'created', NULL::text FROM unnest(dealt) WITH ORDINALITY u (seq, o);
    RETURN;
  END IF;
  PERFORM redrive.note_repeats(array_agg(u.seq ORDER BY u.o), array_agg(u.decided ORDER BY u.o), now_us,
                                accept_calls.path, accept_calls.producer)
  FROM unnest(known, verdicts, calls) WITH ORDINALITY u (seq, decided, call, o)
  WHERE u.seq IS NOT NULL AND (u.decided = 'conflict' OR (u.decided = 'duplicate' AND u.call <> ALL (refused)))
  HAVING count(*) > 0;
  RETURN QUERY
  SELECT u.o::int, coalesce(x.seq, 0),
         CASE WHEN u.decided <> 'conflict' AND u.call = ANY (turned) THEN 'refused'
                WHEN u.decided = 'again' THEN 'created' ELSE u.decided END,
         whys[array_position(turned, u.call)]
  FROM unnest(verdicts, calls) WITH ORDINALITY u (decided, call, o)
  LEFT JOIN redrive.known_identities(ids) x ON x.o = u.o
  ORDER BY u.o;
END
$$;


CREATE FUNCTION redrive.add_limited(INOUT c redrive.claim, places tid[], shares bigint[], flows bigint[], limits text[]) RETURNS redrive.claim
    LANGUAGE plpgsql
    AS $$
DECLARE
  rooms int[] := c.gate_rooms;
  used  int[] := c.gate_used;
  seqs  bigint[]; own_limits text[]; gate bigint; at int;
BEGIN
  FOR i IN 1 .. cardinality(flows) LOOP
    flows[i] := flows[i] # shares[i];      -- see claim_parking.sql
  END LOOP;
  SELECT array_agg(x.seq), array_agg(x.limits) INTO seqs, own_limits
  FROM (SELECT s.seq, limits[array_position(flows, s.flow # s.share)] FROM redrive.delivery_state s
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


CREATE FUNCTION redrive.add_members(of_batch bigint, jobs jsonb, handlers jsonb) RETURNS bigint
    LANGUAGE plpgsql
    AS $$
DECLARE
  members     record;
  added_count bigint;
BEGIN
  SELECT array_agg(m.seq ORDER BY m.ord) AS seqs, string_agg(decode(m.id, 'hex'), '' ORDER BY m.ord) AS ids,
         json_agg(handlers -> (m.ord - 1) ORDER BY m.ord) AS handlers,
         array_agg((NOT m.is_new)::int ORDER BY m.ord) AS adopted, array_agg(m.seq) FILTER (WHERE m.is_dead) AS dead_seqs
  INTO members
  FROM (SELECT min(j.ord) AS ord, max(j.seq) AS seq, (array_agg(j.id ORDER BY j.seq DESC))[1] AS id,
               bool_or(j.decided = 'created' AND j.seq = j.origin) AS is_new, bool_or(j.state = '4') AS is_dead
        FROM (SELECT (r ->> 0)::int, (r ->> 1)::bigint, r ->> 2, r ->> 4, r ->> 5, (r ->> 7)::bigint
              FROM jsonb_array_elements(jobs) r) j (ord, seq, decided, state, id, origin)
        GROUP BY j.origin) m;
  IF 1 = ANY (members.adopted) THEN
    IF (SELECT count(*) FROM (SELECT seq FROM redrive.delivery WHERE seq = ANY ((members.seqs)::text::bigint[]) ORDER BY seq FOR KEY SHARE) d) < cardinality(members.seqs)
       OR EXISTS (SELECT FROM unnest(members.dead_seqs) dead_seq, LATERAL (SELECT category FROM redrive.transition WHERE seq = (dead_seq)::bigint AND kind = 'corrected' OFFSET 0) c)
    THEN
      PERFORM redrive.reject_call('needs_steps');  -- an existing job has been deleted or corrected
    END IF;
  END IF;
  INSERT INTO redrive.batch_member (batch, seq, delivery_id, handler, is_shared)
SELECT (of_batch)::bigint, u.seq, substr((members.ids)::bytea, 16 * u.o::int - 15, 16), u.handler,
       CASE WHEN u.is_adopted = 1
            THEN (SELECT CASE count(*) WHEN 0 THEN 1 ELSE max(m.is_shared) END FROM redrive.batch_member m WHERE m.seq = u.seq) END
FROM ROWS FROM (unnest((members.seqs)::text::bigint[]), json_array_elements_text((members.handlers)::text::json), unnest((members.adopted)::text::int[]))
     WITH ORDINALITY u (seq, handler, is_adopted, o)
ORDER BY u.o
ON CONFLICT (seq, batch) DO NOTHING;
  GET DIAGNOSTICS added_count = ROW_COUNT;
  RETURN added_count;
END
$$;


CREATE FUNCTION redrive.add_selected(INOUT c redrive.claim, places tid[], seqs bigint[], limits text) RETURNS redrive.claim
    LANGUAGE plpgsql
    AS $$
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


CREATE FUNCTION redrive.admit(of_seqs bigint[], of_calls integer[], now_us bigint) RETURNS TABLE(call integer, seq bigint, kind integer, name text, ceiling bigint, waiting bigint, needed bigint, room_us bigint, called text, opens_at bigint, measured boolean)
    LANGUAGE plpgsql STABLE SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    AS $$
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
             s.hold = 1 AND (SELECT true FROM redrive.managed_endpoint e
                             WHERE e.destination_id = d.destination) IS TRUE AS endpoint_disabled
      FROM unnest(of_seqs, of_calls) WITH ORDINALITY u (seq, call, o)
      JOIN redrive.delivery_state s ON s.seq = u.seq JOIN redrive.delivery d ON d.seq = u.seq
    ), at AS (
      SELECT n.*, v.kind AS at_kind, v.name AS at_name
      FROM new n
      CROSS JOIN LATERAL (VALUES (1::smallint, n.handler), (2::smallint, n.destination), (3::smallint, n.tenant))
                         v (kind, name)
      WHERE v.kind = 2 OR NOT n.endpoint_disabled
      UNION ALL   -- a job's Django queue, which only its route shows until its options are stored
      SELECT n.*, g.kind, g.name FROM redrive.gate g
      JOIN new n ON n.route = redrive.route_of(n.handler || '@' || g.name || '/' || n.priority, n.envelope_version)
      WHERE g.kind = 1 AND starts_with(g.name, 'django.') AND g.max_waiting IS NOT NULL AND g.name <> n.handler
    )
    SELECT g.kind::int AS kind, g.name, g.max_waiting, g.when_full, count(*) AS own, max(a.envelope_version) AS version,
           CASE WHEN g.kind = 1 THEN g.name ELSE min(a.handler) END AS handler,
           min(a.destination) AS destination, min(a.tenant) AS tenant, min(a.share) AS share,
           array_agg(DISTINCT a.route) AS routes,
           array_agg(a.seq ORDER BY a.o) AS seqs, array_agg(a.call ORDER BY a.o) AS calls
    FROM at a CROSS JOIN LATERAL (
      SELECT g.kind, g.name, g.max_waiting, g.when_full FROM redrive.gate g
      WHERE g.kind = a.at_kind AND g.name = a.at_name AND g.max_waiting IS NOT NULL
      UNION ALL
      SELECT g.kind, a.at_name, g.max_waiting, g.when_full FROM redrive.gate g
      WHERE g.kind = 3 AND g.name = '*' AND g.max_waiting IS NOT NULL
        AND a.at_kind = 3 AND redrive.inherits_limits(a.at_name)
        AND NOT EXISTS (SELECT FROM redrive.gate own
                        WHERE own.kind = 3 AND own.name = a.at_name AND (own.max_waiting IS NOT NULL OR own.exempt = 1))
    ) g
    GROUP BY g.kind, g.name, g.max_waiting, g.when_full,
             CASE WHEN g.kind = 2 THEN a.handler END, CASE WHEN g.kind <> 1 THEN a.tenant END
    ORDER BY g.kind DESC, g.name, min(a.o)
  LOOP
    before := redrive.waiting(
      CASE WHEN line.kind <> 3 THEN ARRAY(SELECT redrive.route_of(line.handler, v)
                                          FROM generate_series(greatest(1, line.version - 7), line.version) v
                                          UNION SELECT unnest(line.routes || redrive.pool_routes(line.handler))) END,
      CASE WHEN line.kind = 2 THEN ARRAY[line.share, 0] WHEN line.kind = 3 THEN ARRAY[line.share] END,
      CASE WHEN line.kind = 2 THEN ARRAY(SELECT redrive.flow_of(line.handler, v, line.destination, line.tenant)
                                         FROM generate_series(greatest(1, line.version - 7), line.version) v) END,
      line.max_waiting + line.own + 1) - line.own;
    IF line.kind = 3 OR (line.kind = 1 AND line.name = 'webhook') THEN
      before := before + redrive.webhooks_aside(CASE WHEN line.kind = 3 THEN line.tenant END,
                                                 CASE WHEN line.kind = 3 THEN line.share END,
                                                 line.max_waiting + 1 - before);
    END IF;
    CONTINUE WHEN before + line.own <= line.max_waiting;
    IF line.when_full = 1 THEN
      called := redrive.called(line.kind, line.name);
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
    called := redrive.called(kind, name);
    room_us := NULL;
    opens_at := NULL;
    measured := false;
    IF needed <= ceiling THEN
      closed := (SELECT max(greatest(CASE WHEN g.pause IS NOT NULL THEN g.paused_until END, g.blocked_until))
                 FROM redrive.gate g
                 WHERE (g.kind, g.name) IN ((0, ''),
                                            (1, CASE WHEN admit.kind <> 3 THEN lines[full_at] ->> 'handler' END),
                                            (2, CASE WHEN admit.kind = 2 THEN admit.name END),
                                            (3, CASE WHEN admit.kind <> 1 THEN lines[full_at] ->> 'tenant' END)));
      IF closed IS DISTINCT FROM forever THEN
        room_us := redrive.room_in(CASE WHEN kind <> 1 THEN lines[full_at] ->> 'tenant' END,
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


CREATE FUNCTION redrive.adopt(by_worker integer, lease_us bigint, since bigint) RETURNS TABLE(seq bigint, delivery_id bytea, handler text, tenant text, scope text, destination text, generation integer, attempt integer, max_attempts integer, deadline_at bigint, fence bigint, started_at bigint, leased_until bigint, deferrals integer, ambiguous boolean, envelope_version integer, content_type text, payload bytea, payload_hash bytea, policy_version bigint, event_id bytea, event_type text, occurred_at bigint, available_at bigint)
    LANGUAGE plpgsql
    AS $$
#variable_conflict use_column
DECLARE
  now_us bigint := greatest(redrive.clock_us(), since + 1);
  held   bigint[];
BEGIN
  held := ARRAY(
    SELECT s.seq FROM redrive.delivery_state s
    WHERE s.disposition <= 1
      AND (CASE WHEN s.disposition = 1 THEN s.leased_until ELSE s.deadline_at END) > now_us
      AND (CASE WHEN s.disposition = 1 THEN s.leased_until ELSE s.deadline_at END) <= now_us + 3600000000
      AND s.disposition = 1 AND s.leased_by = by_worker AND s.started_at > since
    FOR UPDATE SKIP LOCKED);
  now_us := greatest(redrive.clock_us(), since + 1);
  UPDATE redrive.delivery_state s
  SET leased_until = greatest(s.leased_until, now_us + lease_us)   -- the worker times the lease from this response
  WHERE s.seq = ANY (held) AND s.disposition + 0 = 1 AND s.leased_until > now_us;
  RETURN QUERY SELECT l.* FROM redrive.leases(held) l WHERE l.leased_until > now_us;
END
$$;


CREATE FUNCTION redrive.alike(ids bytea, dealt bigint[], fresh bigint[], calls integer[], turned integer[]) RETURNS TABLE(call integer, like_at integer)
    LANGUAGE sql STABLE
    AS $$
  SELECT calls[b.o], min(array_position(turned, calls[a.o]))
  FROM unnest(dealt) WITH ORDINALITY a (seq, o)
  JOIN unnest(dealt) WITH ORDINALITY b (seq, o)
    ON substr(ids, 16 * b.o::int - 15, 16) = substr(ids, 16 * a.o::int - 15, 16)
  WHERE a.seq = ANY (fresh) AND calls[a.o] = ANY (turned) AND calls[b.o] <> ALL (turned)
  GROUP BY 1
$$;


CREATE FUNCTION redrive.asked_anew(k_done boolean[], k_route bigint[], k_lane integer[], of_route bigint, of_lane integer) RETURNS boolean[]
    LANGUAGE plpgsql IMMUTABLE
    AS $$
BEGIN
  RETURN (SELECT coalesce(array_agg(k.done OR (k.route = of_route AND k.lane = of_lane) ORDER BY k.o), '{}')
          FROM unnest(k_done, k_route, k_lane) WITH ORDINALITY k (done, route, lane, o));
END
$$;


CREATE FUNCTION redrive.attempt_id(delivery_id bytea, fence bigint) RETURNS bytea
    LANGUAGE sql IMMUTABLE PARALLEL SAFE
    AS $$
  SELECT redrive.derive('attempt', redrive.item('b', delivery_id) ||
                                    redrive.item('i', decode(fence::text, 'escape')))
$$;


CREATE FUNCTION redrive.bad_input(what text, advice text DEFAULT NULL::text) RETURNS void
    LANGUAGE plpgsql
    AS $$
BEGIN
  IF advice IS NULL THEN
    RAISE EXCEPTION 'redrive: %', what USING ERRCODE = 'invalid_parameter_value';
  END IF;
  RAISE EXCEPTION 'redrive: %', what USING ERRCODE = 'invalid_parameter_value', HINT = advice;
END
$$;


CREATE FUNCTION redrive.bare(value json) RETURNS text
    LANGUAGE sql STABLE STRICT PARALLEL SAFE
    AS $$
  SELECT btrim(value::text, ' ' || chr(9) || chr(10) || chr(13))
$$;


CREATE FUNCTION redrive.batch_of(items json, known text[]) RETURNS TABLE(n integer, place text, members text[], vals json[])
    LANGUAGE plpgsql
    AS $$
DECLARE
  has_nul boolean := false;
  objects json[];
  checked json;    -- an assignment is faster than PERFORM
BEGIN
  IF items IS NULL OR json_typeof(items) <> 'array' THEN
    PERFORM redrive.bad_input('items must be an array', 'pass an array of objects');
  ELSIF strpos(items::text, chr(92) || 'u') > 0 THEN
    items := redrive.hide_nul(items::text, 'items');
    has_nul := strpos(items::text, chr(92) || 'u0001') > 0;
  END IF;
  -- The json functions allocate memory for every nested value. In one query, they would both hold it at once.
  objects := ARRAY(SELECT json_array_elements(items));
  items := NULL;    -- frees the copy that hide_nul made
  FOR i IN 1 .. cardinality(objects) LOOP
    n := i;
    SELECT array_agg(e.key), array_agg(e.value) INTO members, vals
    FROM json_each(CASE json_typeof(objects[n]) WHEN 'object' THEN objects[n] END) AS e;
    place := 'item ' || n || ': ';
    IF members IS NULL THEN
      PERFORM redrive.bad_input(place || 'expected a non-empty object',
                                 'the fields are ' || array_to_string(known, ', '));
    ELSIF NOT members <@ known THEN
      PERFORM redrive.bad_input(place || 'unknown field', 'the fields are ' || array_to_string(known, ', '));
    END IF;
    FOR field IN 1 .. cardinality(members) LOOP
      IF array_position(members, members[field]) < field THEN
        PERFORM redrive.bad_input(place || 'duplicate field');
      ELSIF has_nul THEN
        vals[field] := redrive.restore_nul(vals[field]::text);
      END IF;
      IF members[field] NOT IN ('payload', 'body') THEN
        checked := redrive.small_argument(vals[field], place || members[field]);
      END IF;
    END LOOP;
    RETURN NEXT;
  END LOOP;
END
$$;


CREATE FUNCTION redrive.body_of(payload json, body bytea, is_json boolean, place text) RETURNS bytea
    LANGUAGE plpgsql
    AS $$
DECLARE
  value json;
BEGIN
  IF (payload IS NULL) = (body IS NULL) THEN
    PERFORM redrive.bad_input(place || 'exactly one of payload and body is required',
                               'use payload for a JSON value, or body for raw bytes');
  ELSIF payload IS NOT NULL THEN
    RETURN redrive.utf8(redrive.canonical_text(payload, place || 'the payload', true, redrive.max_payload_bytes()));
  ELSIF octet_length(body) > redrive.max_payload_bytes() THEN
    PERFORM redrive.refuse_payload_size(octet_length(body), place || 'the payload', false);
  ELSIF is_json THEN
    BEGIN
      value := convert_from(body, 'UTF8')::json;
    EXCEPTION WHEN character_not_in_repertoire OR invalid_text_representation OR statement_too_complex THEN
      PERFORM redrive.bad_input(place || 'the body is not JSON in UTF-8', 'send JSON, or set another content_type');
    END;
    PERFORM redrive.canonical_text(value, place || 'the body', false, NULL);
  END IF;
  RETURN body;
END
$$;


CREATE FUNCTION redrive.bytes_of(member json, param text) RETURNS bytea
    LANGUAGE plpgsql STABLE
    AS $$
DECLARE
  least_bytes CONSTANT bigint := (octet_length(member::text) - 2) / 6;    -- if every byte is written as an escape
BEGIN
  IF member IS NULL OR json_typeof(member) = 'null' THEN
    RETURN NULL;
  ELSIF json_typeof(member) <> 'string' THEN
    PERFORM redrive.bad_input(param || ' must be a string', 'use payload to send a JSON value');
  ELSIF least_bytes > redrive.max_payload_bytes() THEN
    PERFORM redrive.refuse_payload_size(least_bytes, param, true);
  END IF;
  RETURN redrive.json_string_bytes(member::text, param);
END
$$;


CREATE FUNCTION redrive.called(of_kind integer, of_name text) RETURNS text
    LANGUAGE sql STABLE
    AS $$
  SELECT coalesce((SELECT d.name FROM redrive.destination d WHERE of_kind = 2 AND d.destination_id = of_name), of_name)
$$;


CREATE FUNCTION redrive.can_use_permit(of_seq bigint, now_us bigint) RETURNS boolean
    LANGUAGE plpgsql
    AS $$
BEGIN
  RETURN EXISTS (SELECT FROM redrive.delivery_state s
                 WHERE s.seq = of_seq AND s.disposition + 0 = 0 AND s.hold + 0 = 0 AND s.available_at + 0 <= now_us)
     AND NOT EXISTS (
       SELECT FROM redrive.delivery d CROSS JOIN LATERAL redrive.gates_of(d.seq, d.handler, d.destination, d.tenant) g
       WHERE d.seq = of_seq AND (redrive.gate_wait(g, now_us, redrive.min_parking_us())).awaits IS NOT NULL);
END
$$;


CREATE FUNCTION redrive.cancel(tenant text, key json, handler text DEFAULT NULL::text, reason text DEFAULT NULL::text, environment text DEFAULT NULL::text) RETURNS TABLE(cancelled integer, running integer, finished integer)
    LANGUAGE plpgsql ROWS 1
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    AS $$
DECLARE
  actor  constant text := redrive.producer();
  cause  constant text := coalesce(reason, 'cancelled by key');
  of_key bytea;
  seqs   bigint[];
  state  record;
  dead   record;
  kind   text;
  now_us bigint;
BEGIN
  PERFORM redrive.check_environment(environment);
  PERFORM redrive.check_label(tenant, 'tenant');
  PERFORM redrive.check_label(cause, 'reason');
  IF handler IS NOT NULL THEN
    PERFORM redrive.check_slug(handler, 'handler');
  END IF;
  FOREACH of_key IN ARRAY redrive.possible_ids(handler, tenant, key) LOOP
    IF handler IS NULL THEN
      seqs := seqs || ARRAY(SELECT d.seq FROM redrive.delivery d
WHERE d.event_seq = (SELECT e.event_seq FROM redrive.event e WHERE e.event_id = (of_key)::bytea));
    END IF;
    seqs := seqs || redrive.pending_dead_letters(of_key);
  END LOOP;
  SELECT 0, 0, 0 INTO cancelled, running, finished;
  seqs := ARRAY(SELECT DISTINCT unnest(seqs) ORDER BY 1);
  WHILE seqs <> '{}' LOOP
    SELECT s.seq, s.disposition, s.generation, s.fence INTO state FROM redrive.delivery_state s WHERE s.seq = seqs[1] FOR UPDATE;
    seqs := seqs[2:];
    CONTINUE WHEN NOT FOUND;
    IF state.disposition = 4 THEN
      SELECT * INTO dead FROM redrive.close_dead_letter(state.seq, actor, cause);
      cancelled := cancelled + dead.is_closed::integer;
      finished := finished + (NOT dead.is_closed AND dead.correction IS NULL)::integer;
      seqs := array_remove(seqs || dead.correction, NULL);
      CONTINUE;
    ELSIF state.disposition = 0 THEN
      cancelled := cancelled + 1;
      kind := 'cancelled';
      UPDATE redrive.delivery_state SET disposition = 5, hold = 0 WHERE seq = (state.seq)::bigint AND disposition + 0 = 0;
    ELSIF state.disposition = 1 THEN
      running := running + 1;
      kind := 'cancel_requested';
      UPDATE redrive.delivery_state SET cancel_requested = 1
WHERE seq = (state.seq)::bigint AND disposition + 0 = 1 AND cancel_requested = 0;
      CONTINUE WHEN NOT FOUND;
    ELSE
      finished := finished + 1;
      CONTINUE;
    END IF;
    now_us := redrive.clock_us();
    INSERT INTO redrive.transition (seq, at, kind, generation, fence, category, actor, reason, reason_code)
VALUES ((state.seq)::bigint, (now_us)::bigint, (kind)::text, (state.generation)::integer, (state.fence)::bigint, (NULL)::text, (actor)::text, (cause)::text, ('other')::text);
  END LOOP;
  RETURN NEXT;
END
$$;


CREATE FUNCTION redrive.canonical_block(pieces text[], in_string boolean, what text) RETURNS text
    LANGUAGE plpgsql
    AS $$
DECLARE
  piece   text;
  results text[];
BEGIN
  FOREACH piece IN ARRAY pieces LOOP
    IF NOT in_string THEN
      piece := translate(piece, ',[]{} ' || chr(9) || chr(10) || chr(13), chr(3) || chr(4) || chr(5) || chr(6) || chr(7));
      IF octet_length(piece) > 2466 OR octet_length(piece) > 1 AND piece COLLATE "C" ~ '[0-9][.eE]|-0' THEN
        piece := redrive.canonical_numbers(piece, what);
      END IF;
    ELSIF strpos(piece, chr(92)) > 0 THEN
      piece := redrive.restore_nul(to_json(redrive.decode_masked(piece, what))::text);
      piece := redrive.mask_escapes(substr(piece, 2, length(piece) - 2));
    END IF;
    results := results || piece;
    in_string := NOT in_string;
  END LOOP;
  RETURN array_to_string(results, '"');
END
$$;


CREATE FUNCTION redrive.canonical_float(token text, what text) RETURNS text
    LANGUAGE plpgsql
    SET extra_float_digits TO '1'
    AS $$
DECLARE
  sign   text := CASE WHEN left(token, 1) = '-' THEN '-' ELSE '' END;
  number float8;
  shown  text;
  digits text;
  power  numeric;
  shift  integer;                          -- the number equals 0.digits * 10^shift
BEGIN
  BEGIN
    number := abs(token::float8);
  EXCEPTION WHEN numeric_value_out_of_range THEN
    -- Distinguish underflow from overflow by the position of the first significant digit.
    digits := split_part(translate(token, 'E', 'e'), 'e', 1);
    power := coalesce(nullif(substr(token, length(digits) + 2), ''), '0')::numeric;
    shift := length(split_part(digits, '.', 2));
    digits := digits || '1';    -- so that trailing zeros count
    IF power - shift + octet_length(redrive.significant_digits(digits)) <= 0 THEN
      RETURN sign || '0.0';
    END IF;
    PERFORM redrive.bad_input(what || ' contains a number that is not finite as a double', 'pass it as a string');
  END;
  IF number = 0 THEN
    RETURN sign || '0.0';
  END IF;
  shown := number::text;
  -- From 1e40 up, no 17-digit decimal is exactly halfway: the required power of five does not fit in a double.
  IF number < 1e40 AND length(ltrim(translate(split_part(shown, 'e', 1), '.', ''), '0')) > 15 THEN
    IF number::numeric::float8 = number THEN    -- the cast to numeric keeps 15 digits
      shown := number::numeric::text;
    ELSE
      digits := rtrim(ltrim(translate(split_part(shown, 'e', 1), '.', ''), '0'), '0');
      IF length(digits) = 17 AND shown ~ 'e' THEN
        digits := (digits::numeric / 10)::numeric(17, 0)::text;
        digits := left(digits, 1) || '.' || substr(digits, 2) || 'e' || split_part(shown, 'e', 2);
        IF digits::float8 = number THEN
          shown := digits;
        END IF;
      END IF;
    END IF;
  END IF;
  digits := split_part(shown, 'e', 1);
  shift := length(split_part(digits, '.', 1)) + coalesce(nullif(split_part(shown, 'e', 2), '')::integer, 0);
  digits := translate(digits, '.', '');
  shift := shift - (length(digits) - length(ltrim(digits, '0')));
  digits := rtrim(ltrim(digits, '0'), '0');
  IF shift BETWEEN -3 AND 16 THEN
    RETURN sign || CASE
      WHEN shift <= 0 THEN '0.' || repeat('0', -shift) || digits
      WHEN shift >= length(digits) THEN rpad(digits, shift, '0') || '.0'
      ELSE left(digits, shift) || '.' || substr(digits, shift + 1) END;
  END IF;
  RETURN sign || left(digits, 1) || CASE WHEN length(digits) > 1 THEN '.' || substr(digits, 2) ELSE '' END
    || 'e' || CASE WHEN shift > 0 THEN '+' ELSE '-' END
    || lpad(abs(shift - 1)::text, greatest(2, length(abs(shift - 1)::text)), '0');
END
$$;


CREATE FUNCTION redrive.canonical_json(value json, what text DEFAULT 'the payload'::text, unique_keys boolean DEFAULT true) RETURNS text
    LANGUAGE sql
    AS $$
  SELECT redrive.canonical_text(value, what, unique_keys, NULL)
$$;


CREATE FUNCTION redrive.canonical_number(token text, what text) RETURNS text
    LANGUAGE plpgsql
    AS $$
DECLARE
  result text;
BEGIN
  IF translate(token, '.eE', '') <> token THEN
    result := redrive.canonical_float(token, what);
    -- Keep the text of a number whose digits a double would change.
    IF result = token OR redrive.significant_digits(result) = redrive.significant_digits(token) THEN
      RETURN result;
    END IF;
  ELSIF length(replace(token, '-', '')) > 2466 THEN    -- 8192 bits
    PERFORM redrive.bad_input(what || ' contains an integer with too many digits', 'pass it as a string');
  END IF;
  RETURN CASE token WHEN '-0' THEN '0' ELSE token END;
END
$$;


CREATE FUNCTION redrive.canonical_numbers(piece text, what text) RETURNS text
    LANGUAGE plpgsql
    AS $$
DECLARE
  items  text[];
  item   text;
  scalar text;
BEGIN
  FOREACH item IN ARRAY string_to_array(piece, chr(3)) LOOP
    scalar := translate(item, ':' || chr(4) || chr(5) || chr(6) || chr(7), '');
    IF scalar NOT IN ('', 'true', 'false', 'null') THEN
      item := replace(item, scalar, redrive.canonical_number(scalar, what));
    END IF;
    items := items || item;
  END LOOP;
  RETURN array_to_string(items, chr(3));
END
$$;


CREATE FUNCTION redrive.canonical_text(value json, what text, unique_keys boolean, max_bytes bigint) RETURNS text
    LANGUAGE plpgsql
    AS $$
DECLARE
  source       CONSTANT bytea := convert_to(coalesce(value::text, 'null'), 'UTF8');
  start        integer := 0;
  stop         integer;
  block        text;
  pieces       text[];
  in_string    boolean := false;  -- at the start of the block
  ends_inside  boolean;
  carried      text[] := '{}';    -- the start of a token that earlier blocks left unfinished
  size         bigint := 0;
  run          text;              -- a bracket, and the text up to the next one
  depth        integer := 0;
  is_object    boolean[];         -- by depth
  -- The output is chunks followed by buffer, because appending to a long text would copy all of it each time.
  buffer       text := '';
  chunks       text[] := '{}';
  chunk_count  integer := 0;
  outer_buffer text[];            -- by depth: buffer and chunk_count when the object began
  outer_count  integer[];
  members      text[];
BEGIN
  WHILE start < octet_length(source) LOOP
    stop := least(start + 8192, octet_length(source));
    WHILE stop < octet_length(source) AND get_byte(source, stop) BETWEEN 128 AND 191 LOOP    -- inside a character
      stop := stop + 1;
    END LOOP;
    block := convert_from(substr(source, start + 1, stop - start), 'UTF8');
    start := stop;
    carried := carried || block;
    CONTINUE WHEN stop < octet_length(source) AND NOT in_string AND redrive.unfinished_token(block, false) = block;
    pieces := string_to_array(redrive.mask_escapes(array_to_string(carried, '')), '"');
    IF stop < octet_length(source) THEN
      ends_inside := in_string <> (cardinality(pieces) % 2 = 0);
      block := pieces[cardinality(pieces)];
      carried := ARRAY[redrive.unfinished_token(block, ends_inside)];
      pieces[cardinality(pieces)] := left(block, length(block) - length(carried[1]));
    END IF;
    block := redrive.canonical_block(pieces, in_string, what);
    in_string := ends_inside;
    size := size + octet_length(redrive.unmask_escapes(block));
    IF size > max_bytes THEN
      PERFORM redrive.refuse_payload_size(size, what, stop < octet_length(source));
    END IF;

    -- Split before each bracket. The block no longer contains tabs.
    FOREACH run IN ARRAY string_to_array(replace(replace(replace(replace(block,
      chr(4), chr(9) || chr(4)), chr(5), chr(9) || chr(5)), chr(6), chr(9) || chr(6)), chr(7), chr(9) || chr(7)), chr(9))
    LOOP
      CONTINUE WHEN run = '';
      IF ascii(run) IN (4, 6) THEN
        depth := depth + 1;
        IF depth > 64 THEN
          PERFORM redrive.bad_input(what || ' is nested deeper than 64 levels', 'flatten it, or send a reference to it');
        END IF;
        is_object[depth] := ascii(run) = 6;
        IF is_object[depth] THEN
          outer_buffer[depth] := buffer || '{';
          outer_count[depth] := chunk_count;
          buffer := '';
        ELSE
          buffer := buffer || '[';
        END IF;
        run := substr(run, 2);
      ELSIF ascii(run) = 5 THEN
        depth := depth - 1;
        run := ']' || substr(run, 2);
      ELSIF ascii(run) = 7 THEN
        IF chunk_count > outer_count[depth] THEN
          -- A slice would copy the whole array.
          FOR n IN outer_count[depth] + 1 .. chunk_count LOOP
            members := members || chunks[n];
            chunks[n] := NULL;
          END LOOP;
          buffer := array_to_string(members, '') || buffer;
          members := NULL;
          chunk_count := outer_count[depth];
        END IF;
        IF strpos(buffer, chr(3)) > 0 THEN
          buffer := redrive.sort_members(buffer, unique_keys, what);
        END IF;
        buffer := outer_buffer[depth] || buffer;
        depth := depth - 1;
        run := '}' || substr(run, 2);
      END IF;
      -- An object's commas stay marked until its members are sorted.
      buffer := buffer || CASE WHEN is_object[depth] THEN run ELSE replace(run, chr(3), ',') END;
      IF octet_length(buffer) > 1000 THEN
        chunk_count := chunk_count + 1;
        chunks[chunk_count] := buffer;
        buffer := '';
      END IF;
    END LOOP;
  END LOOP;
  RETURN redrive.unmask_escapes(array_to_string(chunks, '') || buffer);
END
$$;


CREATE FUNCTION redrive.catalog_allows(type_name text) RETURNS boolean
    LANGUAGE plpgsql STABLE SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
DECLARE
  -- PostgreSQL rejects some Unicode escapes, which only descriptions and examples can contain.
  listed json := (SELECT replace(spec, E'\\u', E'\\n')::json -> 'event_types' FROM redrive.endpoint_template WHERE one = 1);
BEGIN
  RETURN listed IS NULL OR listed -> type_name IS NOT NULL OR NOT EXISTS (SELECT FROM json_object_keys(listed));
END
$$;


CREATE FUNCTION redrive.charge(now_us bigint, g_gates bigint[], g_used integer[], p_seq bigint[], p_limits text[], OUT probes bigint[]) RETURNS bigint[]
    LANGUAGE plpgsql
    AS $$
#variable_conflict use_column
DECLARE
  rate_gates bigint[]; permit_gates bigint[]; has_open_breaker boolean;
BEGIN
  SELECT array_agg(x.gate) FILTER (WHERE x.interval_ns IS NOT NULL),
         array_agg(x.gate) FILTER (WHERE x.concurrency IS NOT NULL), bool_or(x.breaker > 0)
  INTO rate_gates, permit_gates, has_open_breaker
  FROM redrive.gate x WHERE x.gate = ANY (g_gates);
  IF rate_gates IS NOT NULL THEN
    UPDATE redrive.gate x
    SET tat_ns = greatest(x.tat_ns, now_us * 1000) + g_used[array_position(g_gates, x.gate)] * x.interval_ns
    WHERE x.gate = ANY (rate_gates) AND g_used[array_position(g_gates, x.gate)] > 0;
  END IF;
  IF permit_gates IS NOT NULL THEN
    INSERT INTO redrive.permit (gate, seq, fence)
    SELECT l.gate, s.seq, s.fence
    FROM (SELECT r.seq, unnest(string_to_array(r.limits, ',')::bigint[])
          FROM unnest(p_seq, p_limits) r (seq, limits)) l (seq, gate)
    -- OFFSET 0 forces one index probe per lease, as in named_gates_of.
    CROSS JOIN LATERAL (SELECT s.seq, s.fence FROM redrive.delivery_state s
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
    UPDATE redrive.gate x
    SET breaker = 2, breaker_since = CASE WHEN x.breaker = 2 THEN x.breaker_since ELSE now_us END,
        breaker_until = s.leased_until, probe_seq = s.seq, probe_fence = s.fence
    FROM unnest(p_seq, p_limits) r (seq, limits)
    CROSS JOIN LATERAL unnest(string_to_array(r.limits, ',')) l (gate)
    JOIN redrive.delivery_state s ON s.seq = r.seq AND s.disposition + 0 = 1
    WHERE x.gate = ANY (g_gates) AND x.gate + 0 = l.gate::bigint AND x.breaker > 0
    RETURNING x.kind, x.name, s.seq, s.leased_until
  ), told AS (
    INSERT INTO redrive.gate_event (at, until_at, kind, name, what, why)
    SELECT now_us, p.leased_until, p.kind, p.name, 'half_open', 'cooldown ended: sending a trial delivery'
    FROM probe p
  )
  SELECT coalesce(array_agg(p.seq), '{}') INTO probes FROM probe p;
END
$$;


CREATE FUNCTION redrive.check_environment(env text) RETURNS void
    LANGUAGE plpgsql
    AS $$
DECLARE
  known record;
BEGIN
  SELECT l.environment, l.created_at::text INTO known FROM redrive.ledger l;  -- || is cheapest to plan on text
  IF env = known.environment || '@' || known.created_at OR env = known.environment OR env IS NULL THEN
    RETURN;
  ELSIF split_part(env, '@', 1) = known.environment THEN
    RAISE EXCEPTION 'the connection is to another ledger of environment "%"', known.environment USING ERRCODE = 'RD003';
  END IF;
  RAISE EXCEPTION 'the ledger belongs to environment "%", not "%"', known.environment, split_part(env, '@', 1)
    USING ERRCODE = 'RD002';
END
$$;


CREATE FUNCTION redrive.check_event_type(value text, param text) RETURNS void
    LANGUAGE plpgsql IMMUTABLE
    AS $_$
BEGIN
  PERFORM redrive.check_label(value, param);
  IF value COLLATE "C" !~ '^[A-Za-z0-9_-]+([.][A-Za-z0-9_-]+)*$' THEN
    PERFORM redrive.bad_input(param || ' must be segments of ASCII letters, digits, _ and - joined by full stops',
                               'for example order.paid');
  END IF;
END
$_$;


CREATE FUNCTION redrive.check_job_type(type_name text, is_listed boolean, explain boolean) RETURNS void
    LANGUAGE plpgsql
    AS $$
BEGIN
  -- No catalog lists '', so it is allowed only if there is none.
  IF coalesce(is_listed, NOT redrive.catalog_allows('')) AND NOT redrive.is_only_for_jobs(type_name, false)
     AND redrive.is_private_type(type_name, false, true) THEN
    IF explain THEN
      PERFORM redrive.reject_call('listed_type', json_build_array(type_name));
    END IF;
    PERFORM redrive.bad_input(
      type_name || ' is in the event catalog, and a job of this type would keep it from all customers',
      'omit destination to send it to customers, or give the job another type; to allow both, run: '
      || 'redrive destination release-type ' || type_name || ' --reason TEXT');
  END IF;
END
$$;


CREATE FUNCTION redrive.check_label(value text, param text) RETURNS void
    LANGUAGE plpgsql IMMUTABLE
    AS $_$
DECLARE
  spaces   text := '[ ' || chr(160) || chr(5760) || chr(8192) || '-' || chr(8202) || chr(8239) || chr(8287)
                        || chr(12288) || ']';
  controls text := '[' || chr(1) || '-' || chr(31) || chr(127) || '-' || chr(159) || chr(8232) || '-' || chr(8238)
                       || chr(8294) || '-' || chr(8297) || ']';
BEGIN
  IF octet_length(value) <= 200 AND value COLLATE "C" ~ '^[A-Za-z0-9_.:-]+$' THEN
    RETURN;
  ELSIF value IS NULL OR value = '' THEN
    PERFORM redrive.bad_input(param || ' must not be empty', 'use 1 to 200 characters');
  ELSIF length(value) > 200 THEN
    PERFORM redrive.bad_input(param || ' is longer than 200 characters', 'use 1 to 200 characters');
  ELSIF value COLLATE "C" ~ controls THEN
    PERFORM redrive.bad_input(param || ' contains a control character', 'remove the control character');
  ELSIF value COLLATE "C" ~ ('^' || spaces || '|' || spaces || '$') THEN
    PERFORM redrive.bad_input(param || ' begins or ends with white space', 'trim it');
  END IF;
END
$_$;


CREATE FUNCTION redrive.check_parked(of_routes bigint[], now_us bigint) RETURNS void
    LANGUAGE plpgsql
    AS $$
DECLARE
  targets bigint[];
  f       record;
  head    bigint;
  wait    record;
BEGIN
  IF NOT redrive.try_parking_lock() THEN
    RETURN;
  END IF;
  WITH consumed AS (
    DELETE FROM redrive.parking_wakeup w
    WHERE w.ctid = ANY (ARRAY(SELECT x.ctid FROM redrive.parking_wakeup x ORDER BY x.target LIMIT 1000))
    RETURNING w.target)
  SELECT array_agg(w.target) INTO targets FROM consumed w;
  IF targets IS NOT NULL THEN
    UPDATE redrive.parked_flow x SET check_at = now_us WHERE x.scope = ANY (targets) AND x.check_at + 0 > now_us;
    UPDATE redrive.parked_flow x SET check_at = now_us WHERE x.flow = ANY (targets) AND x.check_at + 0 > now_us;
  END IF;

  FOR f IN SELECT x.* FROM unnest(of_routes) r (route) CROSS JOIN generate_series(0, 2) a (awaits) CROSS JOIN LATERAL (
             SELECT x.* FROM redrive.parked_flow x WHERE x.route = r.route AND x.awaits = a.awaits AND x.check_at <= now_us
             ORDER BY x.check_at LIMIT 256) x LOOP
    head := (SELECT s.seq FROM redrive.delivery_state s
             WHERE s.disposition = 0 AND s.parked AND s.route = f.route AND s.lane = f.lane AND s.share = f.share
               AND s.flow = f.flow # f.route # f.share
             ORDER BY s.priority, s.available_at, s.seq LIMIT 1);
    IF head IS NULL THEN
      DELETE FROM redrive.parked_flow x WHERE x.flow = f.flow AND x.lane = f.lane;
      CONTINUE;
    END IF;
    wait := redrive.longest_wait(head, now_us);
    IF wait.awaits = 2 AND NOT redrive.is_waiter(head, f.route, wait.scope) THEN
      -- Only a claim that meets the flow can add its route to the limit's waiters. That claim parks it again.
      wait.awaits := NULL;
      wait.scope := NULL;
    END IF;
    IF wait.awaits IS NULL THEN
      -- Try again soon if the deliveries are locked. Otherwise, the next check is only a safeguard.
      wait.awaits := 0;
      wait.check_at := now_us + CASE WHEN redrive.unpark(f, 1, 0) = 0 THEN 100000 ELSE 60000000 END;
    END IF;
    UPDATE redrive.parked_flow x SET scope = wait.scope, awaits = wait.awaits, check_at = wait.check_at
    WHERE x.flow = f.flow AND x.lane = f.lane;
  END LOOP;
END
$$;


CREATE FUNCTION redrive.check_slug(value text, param text) RETURNS void
    LANGUAGE plpgsql IMMUTABLE
    AS $_$
BEGIN
  IF octet_length(value) <= 200 AND value COLLATE "C" ~ '^[A-Za-z0-9_][A-Za-z0-9_.:-]*$' THEN
    RETURN;
  END IF;
  PERFORM redrive.check_label(value, param);
  PERFORM redrive.bad_input(param || ' is not a valid name',
    'use only ASCII letters, digits and _ . : -, starting with a letter, digit or _');
END
$_$;


CREATE FUNCTION redrive.claimed_promptly(of_routes bigint[], contended boolean) RETURNS bigint
    LANGUAGE plpgsql STABLE
    AS $$
BEGIN
  RETURN (SELECT CASE WHEN n.routes[1] = ANY (of_routes) AND (n.dispositions[1] <> 0 OR contended)
                           AND n.dispositions[2] > 1 THEN n.seq END
          FROM (SELECT max(s.seq), array_agg(s.route), array_agg(s.disposition)
                FROM (SELECT s.seq, s.route, s.disposition FROM redrive.delivery_state s
                      ORDER BY s.seq DESC LIMIT 2) s) n (seq, routes, dispositions));
END
$$;


CREATE FUNCTION redrive.clock_us() RETURNS bigint
    LANGUAGE sql PARALLEL SAFE
    AS $$
  SELECT coalesce(nullif(current_setting('redrive.now', true), '')::bigint,
                  (extract(epoch FROM clock_timestamp()) * 1e6)::bigint)
$$;


CREATE FUNCTION redrive.close_attempts(by_worker integer, of_seqs bigint[], fences bigint[], generations integer[], numbers integer[], starts bigint[], put_off integer[], durations bigint[], as_outcome text, as_category text, as_status integer, as_flags integer, as_disposition integer) RETURNS bigint[]
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET enable_hashjoin TO 'off'
    SET enable_mergejoin TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '100ms'
    AS $$
DECLARE
  now_us bigint := redrive.clock_us();
  done   bigint[];
BEGIN
  WITH ended AS (
    UPDATE redrive.delivery_state s
    SET disposition = as_disposition, leased_by = NULL, leased_until = NULL, started_at = NULL, deferrals = 0,
        own_faults = 0, ambiguous = 0, last_category = as_category
    FROM unnest(of_seqs, fences, generations, numbers, starts, put_off, durations)
         c (seq, fence, generation, number, started_at, deferrals, duration)
    -- disposition + 0 stops the planner from preferring the index of live rows to the primary key.
    WHERE s.seq = c.seq AND s.fence = c.fence AND s.started_at = c.started_at AND s.disposition + 0 = 1
      AND s.leased_until > now_us
    RETURNING c.seq, c.fence, c.generation, c.number, c.started_at, c.deferrals, c.duration
  ), recorded AS (
    INSERT INTO redrive.attempt (seq, fence, started_at, ended_at, duration, generation, number, worker, status,
                                  deferrals, flags, outcome, category)
    SELECT e.seq, e.fence, e.started_at, greatest(now_us, e.started_at), e.duration, e.generation, e.number, by_worker,
           as_status, e.deferrals, as_flags, as_outcome, as_category
    FROM ended e
    RETURNING seq
  )
  SELECT array_agg(r.seq) INTO done FROM recorded r;
  RETURN coalesce(done, '{}');
END
$$;


CREATE FUNCTION redrive.close_dead_letter(of_seq bigint, by_actor text, of_reason text, OUT is_closed boolean, OUT correction bigint) RETURNS record
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    AS $$
DECLARE
  letter bigint;
  now_us constant bigint := redrive.clock_us();
BEGIN
  PERFORM redrive.require_merging();
  UPDATE redrive.dead_letter x SET state = 'discarded'
  WHERE x.seq = of_seq AND x.state || '' = 'open' AND NOT EXISTS (
    SELECT FROM redrive.transition t WHERE t.seq = of_seq AND t.kind IN ('evidence_delivered', 'evidence_no_op'))
  RETURNING x.dead_letter INTO letter;
  is_closed := FOUND;
  INSERT INTO redrive.transition (seq, at, kind, generation, fence, category, actor, reason)
SELECT x.seq, (now_us)::bigint, ('discarded')::text, x.generation, s.fence, (NULL)::text, (by_actor)::text, (of_reason)::text
FROM redrive.dead_letter x JOIN redrive.delivery_state s ON s.seq = x.seq
WHERE x.dead_letter = (letter)::bigint;
  SELECT i.seq INTO correction FROM (SELECT category FROM redrive.transition WHERE seq = (of_seq)::bigint AND kind = 'corrected') c
  JOIN redrive.identity i ON i.delivery_id = redrive.from_text('dlv', c.category);
END
$$;


CREATE FUNCTION redrive.close_failures(by_worker integer, of_seqs bigint[], fences bigint[], starts bigint[], put_off integer[], durations bigint[], delays bigint[], excerpts json, messages json, as_outcome text, as_category text, as_status integer, as_retry_after bigint, as_flags integer, as_location text, as_ambiguous integer, as_cause text, as_policy bigint, as_frames text, as_stack bigint, OUT done bigint[], OUT now_us bigint) RETURNS record
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET enable_hashjoin TO 'off'
    SET enable_mergejoin TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET plan_cache_mode TO 'force_generic_plan'
    SET lock_timeout TO '100ms'
    AS $$
DECLARE
  retry boolean := as_cause IS NULL;
BEGIN
  PERFORM redrive.refresh_plans();
  now_us := redrive.clock_us();
  WITH ended AS (
    UPDATE redrive.delivery_state s
    SET disposition = CASE WHEN retry THEN 0 ELSE 4 END,
        available_at = CASE WHEN retry THEN now_us + c.delay ELSE s.available_at END,
        lane = CASE WHEN retry THEN 1 ELSE s.lane END, stage = CASE WHEN retry THEN 1 ELSE s.stage END,
        hold = 0, leased_by = NULL, leased_until = NULL, started_at = NULL, deferrals = 0, own_faults = 0,
        ambiguous = as_ambiguous, last_category = as_category
    FROM ROWS FROM (unnest(of_seqs), unnest(fences), unnest(starts), unnest(put_off), unnest(durations), unnest(delays),
                    json_array_elements_text(excerpts), json_array_elements_text(messages))
         c (seq, fence, started_at, deferrals, duration, delay, excerpt, message)
    WHERE s.seq = c.seq AND s.fence = c.fence AND s.started_at = c.started_at AND s.disposition + 0 = 1
      AND s.leased_until > now_us AND s.cancel_requested = 0 AND (NOT retry OR now_us + c.delay < s.deadline_at)
      AND (retry OR coalesce(
        (SELECT h.on_failure FROM redrive.handler h
         WHERE h.handler = (SELECT d.handler FROM redrive.delivery d WHERE d.seq = c.seq)),
        (SELECT o.options FROM redrive.job_options o
         WHERE o.seq = c.seq AND strpos(o.options, '"on_failure"') > 0)) IS NULL)
    RETURNING c.*, s.generation, s.attempt, greatest(now_us, c.started_at) AS ended_at
  ), attempts AS (
    INSERT INTO redrive.attempt (seq, fence, generation, number, worker, started_at, ended_at, duration, outcome,
                                  category, status, retry_after, next_at, deferrals, flags, excerpt, location, message,
                                  stack)
    SELECT e.seq, e.fence, e.generation, e.attempt, by_worker, e.started_at, e.ended_at, e.duration, as_outcome,
           as_category, as_status, as_retry_after, CASE WHEN retry THEN now_us + e.delay END, e.deferrals, as_flags,
           e.excerpt, as_location, e.message, as_stack
    FROM ended e
  ), dead_letters AS (
    INSERT INTO redrive.dead_letter (seq, generation, handler, tenant, scope, destination, cause, category, attempts,
                                      first_at, last_at, ambiguous, policy_version, died_at)
    SELECT e.seq, e.generation, d.handler, d.tenant, d.scope, d.destination, as_cause, as_category, earlier.attempts + 1,
           least(earlier.first_at, e.started_at), greatest(earlier.last_at, e.ended_at), as_ambiguous, as_policy, now_us
    FROM ended e,
         LATERAL (SELECT d.handler, d.tenant, d.scope, d.destination FROM redrive.delivery d
                  WHERE d.seq = e.seq LIMIT 1) d,
         LATERAL (SELECT count(*), min(a.started_at), max(a.ended_at) FROM redrive.attempt a
                  WHERE e.fence > 1 AND a.seq = e.seq AND a.generation = e.generation) earlier (attempts, first_at, last_at)
    WHERE NOT retry
  )
  SELECT coalesce(array_agg(e.seq), '{}') INTO done FROM ended e;
  IF as_stack IS NOT NULL AND done <> '{}' THEN  -- see the statement stack_store
    INSERT INTO redrive.error_stack (stack, frames, seq, used_at)
    SELECT as_stack, as_frames, done[cardinality(done)], now_us
    WHERE NOT EXISTS (SELECT 1 FROM redrive.error_stack WHERE stack = as_stack AND used_at > now_us - 3600000000)
    ON CONFLICT (stack) DO UPDATE SET seq = excluded.seq, used_at = excluded.used_at;
  END IF;
END
$$;


CREATE FUNCTION redrive.complete(of_seq bigint, of_fence bigint, start_us bigint, duration_us bigint, as_outcome text, as_category text, as_flags integer, late_flag integer, as_disposition integer, heartbeat_us bigint) RETURNS boolean
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET enable_hashjoin TO 'off'
    SET enable_mergejoin TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    AS $$
DECLARE
  isolation constant text := upper(current_setting('transaction_isolation'));
  open_us   constant bigint := extract(epoch FROM statement_timestamp() - transaction_timestamp()) * 1000000;
  lease     record;
  now_us    bigint;
BEGIN
  -- Each heartbeat updates the row, which an older snapshot then cannot change. A short transaction can be retried, but
  -- one that outlasts the heartbeat interval would fail every time.
  IF isolation IN ('REPEATABLE READ', 'SERIALIZABLE') AND open_us > heartbeat_us THEN
    BEGIN
      PERFORM FROM redrive.delivery_state s WHERE s.seq = of_seq FOR UPDATE;
    EXCEPTION WHEN serialization_failure THEN
      RAISE EXCEPTION 'the % transaction has been open for % s, and its snapshot is older than the last renewal of the lease',
        isolation, round(open_us / 1e6, 1) USING ERRCODE = 'RD011';
    END;
  END IF;
  SELECT s.* INTO lease FROM redrive.delivery_state s
  WHERE s.seq = of_seq AND s.fence = of_fence AND s.started_at = start_us AND s.disposition + 0 = 1 FOR UPDATE;
  IF NOT FOUND THEN
    RETURN false;
  END IF;
  now_us := redrive.clock_us();
  UPDATE redrive.delivery_state
SET disposition = (as_disposition)::smallint, attempt = (lease.attempt)::integer, available_at = (lease.available_at)::bigint, lane = coalesce((NULL)::smallint, lane),
    stage = CASE WHEN (as_disposition)::smallint <> 0 OR (stage = 2 AND (lease.attempt)::integer < attempt) THEN stage ELSE 1 END,
    hold = (0)::smallint, deferrals = (0)::integer, ambiguous = (0)::smallint, own_faults = (0)::integer,
    last_category = (as_category)::text, leased_by = NULL, leased_until = NULL, started_at = NULL
WHERE seq = (of_seq)::bigint AND fence = (of_fence)::bigint;
  INSERT INTO redrive.attempt (seq, fence, started_at, ended_at, duration, generation, number, worker, deferrals, flags,
                                outcome, category)
  VALUES (of_seq, of_fence, start_us, greatest(now_us, start_us), duration_us, lease.generation, lease.attempt,
          lease.leased_by, lease.deferrals, as_flags | CASE WHEN now_us >= lease.leased_until THEN late_flag ELSE 0 END,
          as_outcome, as_category);
  RETURN true;
END
$$;


CREATE FUNCTION redrive.count_rejections(of_code text, many bigint) RETURNS void
    LANGUAGE sql
    AS $$
  INSERT INTO redrive.rejection AS r (code, session, count) VALUES (of_code, pg_backend_pid(), many)
  ON CONFLICT (code, session) DO UPDATE SET count = r.count + excluded.count
$$;


CREATE FUNCTION redrive.credited_deadline(job record, max_age_us bigint, pauses json, now_us bigint) RETURNS bigint
    LANGUAGE plpgsql
    AS $$
DECLARE
  deadline_at   bigint := job.deadline_at;
  counted_until bigint := greatest(job.credited_at, job.deadline_at - max_age_us);
  span          record;
BEGIN
  FOR span IN
    SELECT (p ->> 1)::bigint AS starts_at, least((p ->> 2)::bigint, now_us) AS ends_at FROM json_array_elements(pauses) p
    WHERE p ->> 0 IS NULL OR p ->> 0 = job.destination ORDER BY 1, 2
  LOOP
    deadline_at := deadline_at + greatest(0, span.ends_at - greatest(span.starts_at, counted_until));
    counted_until := greatest(counted_until, span.ends_at);
  END LOOP;
  RETURN deadline_at;
END
$$;


CREATE FUNCTION redrive.current_location() RETURNS text
    LANGUAGE plpgsql STABLE
    AS $$
DECLARE
  ledger constant oid := 'redrive.ledger'::regclass;
BEGIN
  RETURN reverse(split_part(reverse(pg_relation_filepath(ledger)), '/', 2)) || '/' || ledger;
END
$$;


CREATE FUNCTION redrive.current_server() RETURNS text
    LANGUAGE plpgsql STABLE
    AS $$
BEGIN
  RETURN (pg_control_system()).system_identifier;
EXCEPTION WHEN insufficient_privilege OR feature_not_supported OR undefined_function THEN
  RETURN NULL;
END
$$;


CREATE FUNCTION redrive.dead_entries(of_index regclass) RETURNS bigint
    LANGUAGE sql
    AS $$
  SELECT pg_stat_get_xact_tuples_returned(of_index) - pg_stat_get_xact_tuples_fetched(of_index)
$$;


CREATE FUNCTION redrive.deal(f_share bigint[], f_weight integer[], f_state integer[], last_share bigint, left_over integer, amount integer, least_turn integer, whole boolean, plain boolean, OUT f_turn integer[], OUT f_quota integer[], OUT then_share bigint, OUT then_left integer) RETURNS record
    LANGUAGE plpgsql
    AS $$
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


CREATE FUNCTION redrive.decode_masked(content text, what text) RETURNS text
    LANGUAGE plpgsql IMMUTABLE
    AS $$
BEGIN
  IF strpos(content, chr(92)) + strpos(content, chr(1)) + strpos(content, chr(2)) = 0 THEN
    RETURN content;
  END IF;
  content := redrive.hide_nul('"' || redrive.unmask_escapes(content) || '"', what);
  RETURN content::json #>> '{}';
END
$$;


CREATE FUNCTION redrive.deliveries_of(events bigint[]) RETURNS TABLE(event_seq bigint, seq bigint, delivery_id bytea)
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET plan_cache_mode TO 'force_custom_plan'
    SET jit TO 'off'
    AS $$
BEGIN
  RETURN QUERY
  SELECT d.event_seq, d.seq, d.delivery_id FROM redrive.delivery d
  WHERE d.event_seq = ANY (events)
    -- Leave out resends. Only they are queued after their event, and producers may lack the right to read transition.
    AND d.first_queued_at = (SELECT e.accepted_at FROM redrive.event e WHERE e.event_seq = d.event_seq);
END
$$;


CREATE FUNCTION redrive.delivery_id(handler text, tenant text, key bytea) RETURNS bytea
    LANGUAGE sql IMMUTABLE PARALLEL SAFE
    AS $$
  SELECT redrive.derive('delivery', redrive.item('s', redrive.utf8(handler)) ||
                                     redrive.item('s', redrive.utf8(tenant)) || key)
$$;


CREATE FUNCTION redrive.delivery_of(handler text, payload json, key json, tenant text, scope text, destination text, delay interval, at timestamp with time zone, priority integer, policy json, place text, OUT kind text, OUT key_shown text, OUT id bytea, OUT hash bytea, OUT body bytea, OUT policy_version bigint, OUT spec text) RETURNS record
    LANGUAGE plpgsql
    AS $$
#variable_conflict use_variable
DECLARE
  envelope     integer := 1;
  max_attempts integer;
  max_age      bigint;
  due          bigint;
  wait         bigint := 0;
  is_sensitive smallint;
BEGIN
  PERFORM redrive.check_slug(handler, place || 'handler');
  PERFORM redrive.check_label(tenant, place || 'tenant');
  IF scope IS NOT NULL THEN
    PERFORM redrive.check_label(scope, place || 'scope');
  END IF;
  destination := coalesce(destination, '');
  IF destination <> '' THEN
    PERFORM redrive.check_label(destination, place || 'destination');
  END IF;
  IF handler = 'webhook' THEN
    PERFORM redrive.bad_input(place || 'webhooks cannot be enqueued as jobs', 'use publish()');
  ELSIF priority IS NULL OR priority NOT BETWEEN 0 AND 3 THEN
    PERFORM redrive.bad_input(place || 'priority must be 0, 1, 2 or 3');
  END IF;
  SELECT h.envelope_version, h.policy_version, h.max_attempts, h.max_age, h.is_sensitive
  INTO envelope, policy_version, max_attempts, max_age, is_sensitive
  FROM redrive.handler AS h WHERE h.handler = delivery_of.handler;
  IF is_sensitive = 1 THEN
    PERFORM redrive.bad_input(format('%shandler %s is sensitive, and SQL cannot encrypt its payload', place, handler),
                               'enqueue it from Python or through the REST API, with secret_keys configured');
  END IF;
  IF json_typeof(policy) = 'null' THEN
    policy := NULL;
  END IF;
  IF policy IS NOT NULL OR policy_version IS NULL THEN
    SELECT p.spec INTO spec FROM redrive.policy AS p WHERE p.version = policy_version;
    SELECT p.spec, p.version, p.max_attempts, p.max_age INTO spec, policy_version, max_attempts, max_age
    FROM redrive.policy_of(coalesce(policy, '{}'), spec, handler, place) AS p;
  END IF;
  IF delay IS NOT NULL OR at IS NOT NULL THEN
    SELECT t.wait, t.due INTO wait, due FROM redrive.timing_of(delay, at, place) AS t;
  END IF;
  id := redrive.delivery_id(handler, tenant, redrive.key_of(key, place || 'key'));
  IF redrive.has_legacy_ids() THEN
    id := redrive.first_stored_id(redrive.possible_ids(handler, tenant, key), id, false);
  END IF;
  key_shown := redrive.key_text(key);
  body := redrive.utf8(redrive.canonical_text(payload, place || 'the payload', true, redrive.max_payload_bytes()));
  hash := redrive.payload_hash('application/json', body);
  envelope := coalesce(envelope, 1);
  kind := json_build_object('handler', handler, 'tenant', tenant, 'scope', scope, 'destination', destination,
    'content_type', 'application/json', 'envelope_version', envelope,
    'route', redrive.route_of(handler, envelope), 'flow', redrive.flow_of(handler, envelope, destination, tenant),
    'priority', priority, 'hold', 0, 'policy_version', policy_version, 'max_attempts', max_attempts,
    'max_age', max_age, 'due', due, 'delay', wait)::text;
END
$$;


CREATE FUNCTION redrive.delivery_texts(ids bytea[]) RETURNS text[]
    LANGUAGE plpgsql IMMUTABLE
    AS $$
BEGIN
  RETURN ARRAY(SELECT redrive.to_text('dlv', u.id) FROM unnest(ids) WITH ORDINALITY AS u(id, o) ORDER BY u.o);
END
$$;


CREATE FUNCTION redrive.derive(kind text, parts bytea) RETURNS bytea
    LANGUAGE sql IMMUTABLE PARALLEL SAFE
    AS $$
  SELECT substr(sha256(decode('7265647269766501', 'hex') || redrive.item('s', redrive.utf8(kind)) || parts), 1, 16)
$$;


CREATE FUNCTION redrive.disposition(of_seq bigint) RETURNS smallint
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    AS $$
BEGIN
  RETURN (SELECT s.disposition FROM redrive.delivery_state s WHERE s.seq = of_seq);
END
$$;


CREATE FUNCTION redrive.earliest_expiry(options text) RETURNS bigint
    LANGUAGE plpgsql
    AS $$
BEGIN
  RETURN coalesce((options::json #>> '{expires,1}')::bigint,
                  (options::json #>> '{expires,0}')::bigint + redrive.clock_us());
END
$$;


CREATE FUNCTION redrive.enqueue(handler text, payload json DEFAULT NULL::json, key json DEFAULT NULL::json, tenant text DEFAULT 'default'::text, scope text DEFAULT NULL::text, destination text DEFAULT ''::text, delay interval DEFAULT NULL::interval, at timestamp with time zone DEFAULT NULL::timestamp with time zone, priority integer DEFAULT 2, policy json DEFAULT NULL::json, environment text DEFAULT NULL::text) RETURNS TABLE(delivery_id text, decided text, room_in double precision)
    LANGUAGE plpgsql ROWS 1
    AS $$
DECLARE
  job record;
BEGIN
  job := redrive.delivery_of(handler, payload, key, tenant, scope, destination, delay, at, priority, policy, '');
  RETURN QUERY
  SELECT redrive.to_text('dlv', job.id),
         redrive.require_accepted(a.decided, redrive.room_of(a.info), 1, format('job %s with key %s', handler, key)),
         NULL::double precision
  FROM redrive.accept(environment, '[' || job.kind || ']', '{1}', '{1}', json_build_array(job.key_shown)::text,
    job.id, job.hash, job.body, ARRAY[octet_length(job.body)],
    CASE WHEN job.spec IS NULL THEN '{}' ELSE json_build_object(job.policy_version, job.spec)::text END,
    'sql', redrive.producer(),
    redrive.wake()) AS a;
END
$$;


CREATE FUNCTION redrive.enqueue_many(items json, environment text DEFAULT NULL::text) RETURNS TABLE(n integer, delivery_id text, decided text, room_in double precision)
    LANGUAGE plpgsql
    SET plan_cache_mode TO 'force_generic_plan'
    AS $$
DECLARE
  batch record;
BEGIN
  WITH job AS MATERIALIZED (
    SELECT b.n, d.*
    FROM redrive.batch_of(items, '{handler, payload, key, tenant, scope, destination, delay, at, priority, policy}')
           AS b,
         LATERAL redrive.delivery_of(
           redrive.text_of(redrive.member_of(b.members, b.vals, 'handler'), b.place || 'handler'),
           redrive.member_of(b.members, b.vals, 'payload'),
           redrive.member_of(b.members, b.vals, 'key'),
           redrive.text_of(coalesce(redrive.member_of(b.members, b.vals, 'tenant'), '"default"'), b.place || 'tenant'),
           redrive.text_of(redrive.member_of(b.members, b.vals, 'scope'), b.place || 'scope'),
           redrive.text_of(redrive.member_of(b.members, b.vals, 'destination'), b.place || 'destination'),
           redrive.interval_of(redrive.member_of(b.members, b.vals, 'delay'), b.place || 'delay'),
           redrive.instant_of(redrive.member_of(b.members, b.vals, 'at'), b.place || 'at'),
           redrive.priority_of(redrive.member_of(b.members, b.vals, 'priority'), b.place),
           redrive.member_of(b.members, b.vals, 'policy'), b.place) AS d
  ), kinds AS MATERIALIZED (
    SELECT j.kind, row_number() OVER (ORDER BY min(j.n))::integer AS k FROM job AS j GROUP BY j.kind
  ), sized AS (
    SELECT j.*, k.k, sum(octet_length(j.body)) OVER (ORDER BY j.n)::integer AS stop
    FROM job AS j JOIN kinds AS k USING (kind)
  )
  SELECT (SELECT '[' || string_agg(k.kind, ',' ORDER BY k.k) || ']' FROM kinds AS k) AS kinds,
         array_agg(s.k ORDER BY s.n) AS kind, array_agg(s.n ORDER BY s.n) AS calls,
         json_agg(s.key_shown ORDER BY s.n)::text AS keys,
         string_agg(s.id, decode('', 'hex') ORDER BY s.n) AS id_bytes,
         string_agg(s.hash, decode('', 'hex') ORDER BY s.n) AS hashes,
         string_agg(s.body, decode('', 'hex') ORDER BY s.n) AS bodies, array_agg(s.stop ORDER BY s.n) AS ends,
         coalesce((SELECT json_object_agg(p.policy_version, p.spec)
                   FROM (SELECT DISTINCT j.policy_version, j.spec FROM job AS j WHERE j.spec IS NOT NULL) AS p),
                  '{}')::text AS policies
  INTO batch FROM sized AS s;
  IF batch.calls IS NOT NULL THEN
    RETURN QUERY
    SELECT a.ord, redrive.to_text('dlv', substr(batch.id_bytes, 16 * a.ord - 15, 16)),
           redrive.require_accepted(a.decided, redrive.room_of(a.info), a.ord, 'item ' || a.ord), NULL::double precision
    FROM redrive.accept(environment, batch.kinds, batch.kind, batch.calls, batch.keys, batch.id_bytes, batch.hashes,
                         batch.bodies, batch.ends, batch.policies, 'sql', redrive.producer(),
                         redrive.wake()) AS a
    ORDER BY a.ord;
  END IF;
END
$$;


CREATE FUNCTION redrive.enrol(members jsonb, queued jsonb) RETURNS void
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    AS $$
DECLARE
  own_xid constant bigint := txid_current();
  now_us constant bigint := redrive.clock_us();
BEGIN
  WITH blocked AS (
    UPDATE redrive.delivery_state s
    SET hold = CASE WHEN s.hold = 0 THEN 3 ELSE s.hold END, deadline_at = s.deadline_at + 30000000000000000,
        blocked_at = now_us, blocked_us = 0
    WHERE s.seq = ANY (ARRAY(SELECT (j ->> 0)::bigint FROM jsonb_array_elements(queued) j))
      AND s.disposition + 0 = 0 AND s.blocked_us IS NULL
      -- A visible row whose writer is in progress is the caller's own. Savepoints have later IDs, and xmin has 32 bits.
      AND (SELECT CASE WHEN x.distance < 2147483648 THEN txid_status(own_xid + x.distance) = 'in progress' END
           FROM (SELECT (d.xmin::text::bigint - own_xid) & 4294967295 AS distance
                 FROM redrive.delivery d WHERE d.seq = s.seq) x)
    RETURNING s.seq
  ), joined AS (
    INSERT INTO redrive.order_member (seq, key_id, place, blocks_when_dead, name)
    SELECT (j ->> 0)::bigint, (j ->> 1)::bigint, (j ->> 2)::bigint, (j ->> 3)::smallint, j ->> 4
    FROM jsonb_array_elements(members) j WHERE ((j ->> 0)::bigint IN (SELECT seq FROM blocked)) IS TRUE
  ), waiting AS (
    INSERT INTO redrive.order_queue (seq, key_id, place)
    SELECT (j ->> 0)::bigint, (j ->> 1)::bigint, (j ->> 2)::bigint
    FROM jsonb_array_elements(queued) j WHERE ((j ->> 0)::bigint IN (SELECT seq FROM blocked)) IS TRUE
    ON CONFLICT DO NOTHING
    RETURNING key_id, seq
  )
  INSERT INTO redrive.order_wakeup (key_id) SELECT key_id FROM waiting GROUP BY key_id ORDER BY min(seq);
END
$$;


CREATE FUNCTION redrive.enrol_new(seqs bigint[], orderings jsonb[]) RETURNS void
    LANGUAGE plpgsql STRICT
    SET enable_seqscan TO 'off'
    SET plan_cache_mode TO 'force_generic_plan'
    SET jit TO 'off'
    AS $$
DECLARE
  members jsonb[] := '{}';
  queued  jsonb[] := '{}';
  job     record;
  key_id  bigint;
  place   bigint;
BEGIN
  FOR job IN
    -- Merging inserts jobs in key order. Dealing out the sorted seqs restores the order of the call.
    SELECT u.*, d.*, s.*
    FROM unnest(seqs, ARRAY(SELECT unnest(seqs) ORDER BY 1), orderings) u (seq, place, ordering),
         -- See sequence_receiver in domain/ordering.py.
         LATERAL (SELECT tenant, CASE WHEN handler IN ('webhook', 'queue.' || destination) THEN destination ELSE '' END AS receiver
                  FROM redrive.delivery WHERE seq = u.seq OFFSET 0) d,
         LATERAL (SELECT available_at FROM redrive.delivery_state WHERE seq = u.seq OFFSET 0) s
  LOOP
    IF job.ordering ->> 'lock' IS NOT NULL THEN
      key_id := redrive.order_digest(job.tenant, job.ordering ->> 'lock') & -2;
      place := job.available_at;
      members := array_append(members, jsonb_build_array(job.seq, key_id, job.place, 0, job.ordering -> 'lock'));
    END IF;
    IF job.ordering ->> 'sequence' IS NOT NULL THEN
      key_id := redrive.order_digest(job.tenant, job.receiver, job.ordering ->> 'sequence') | 1;
      place := coalesce((job.ordering ->> 'position')::bigint, job.place);
      members := array_append(members, jsonb_build_array(
        job.seq, key_id, place, coalesce((job.ordering ->> 'blocks_when_dead')::boolean, true)::int,
        job.ordering -> 'sequence'));
    END IF;
    queued := array_append(queued, jsonb_build_array(job.seq, key_id, place));
  END LOOP;
  PERFORM redrive.enrol(to_jsonb(members), to_jsonb(queued));
END
$$;


CREATE FUNCTION redrive.erase_sensitive() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    AS $$
BEGIN
  IF TG_TABLE_SCHEMA <> 'redrive' THEN  -- any role can attach this function to a table of its own
    RETURN NULL;
  ELSIF TG_TABLE_NAME = 'event' THEN
    INSERT INTO redrive.pending_erasure (due_at, event_seq) VALUES (NEW.accepted_at, NEW.event_seq);
  ELSIF TG_TABLE_NAME = 'delivery_state'
    OR (SELECT s.is_sensitive = 1 AND s.disposition > 1 FROM redrive.delivery_state s WHERE s.seq = NEW.seq) THEN
    UPDATE redrive.delivery SET payload = '' WHERE seq = NEW.seq AND length(payload) > 0;
    INSERT INTO redrive.pending_erasure (due_at, seq, event_seq)
    SELECT redrive.clock_us() + 3600000000, NEW.seq, NULL
    UNION ALL
    SELECT redrive.clock_us(), NULL, event_seq FROM redrive.delivery WHERE seq = NEW.seq AND event_seq IS NOT NULL;
    -- A checkpoint that is locked, or newer than this transaction's snapshot, is erased later with the result.
    IF EXISTS (SELECT 1 FROM redrive.job_checkpoint WHERE seq = NEW.seq) THEN
      BEGIN
        DELETE FROM redrive.job_checkpoint
        WHERE seq = (SELECT c.seq FROM redrive.job_checkpoint c WHERE c.seq = NEW.seq FOR UPDATE SKIP LOCKED);
      EXCEPTION WHEN serialization_failure THEN NULL;
      END;
    END IF;
  END IF;
  RETURN NULL;
END
$$;


CREATE FUNCTION redrive.event_id(tenant text, key bytea) RETURNS bytea
    LANGUAGE sql IMMUTABLE PARALLEL SAFE
    AS $$
  SELECT redrive.derive('event', redrive.item('s', redrive.utf8(tenant)) || key)
$$;


CREATE FUNCTION redrive.event_of(event_type text, payload json, event_id json, tenant text, scope text, content_type text, occurred_at timestamp with time zone, body bytea, place text, OUT head text, OUT id bytea, OUT hash bytea, OUT bytes bytea) RETURNS record
    LANGUAGE plpgsql
    AS $_$
DECLARE
  media        text := lower(btrim(split_part(left(content_type, 200), ';', 1)));
  possible_ids bytea[];
  hex_ids      text[];  -- for merge_http_job
BEGIN
  PERFORM redrive.check_event_type(event_type, place || 'event_type');
  PERFORM redrive.check_label(tenant, place || 'tenant');
  IF scope IS NOT NULL THEN
    PERFORM redrive.check_label(scope, place || 'scope');
  END IF;
  IF content_type IS NULL OR length(content_type) > 200 OR content_type COLLATE "C" !~ '^[ -~]*/[ -~]*$'
     OR media = 'application/vnd.redrive.encrypted' THEN
    PERFORM redrive.bad_input(place || 'the content type is invalid', 'for example application/json');
  END IF;
  bytes := redrive.body_of(payload, body, media = 'application/json' OR right(media, 5) = '+json', place);
  id := redrive.event_id(tenant, redrive.key_of(event_id, place || 'event_id'));
  IF redrive.has_legacy_ids() THEN
    possible_ids := redrive.possible_ids(NULL, tenant, event_id);
    id := redrive.first_stored_id(possible_ids, id, true);
    hex_ids := ARRAY(SELECT encode(unnest, 'hex') FROM unnest(possible_ids));
  END IF;
  hash := redrive.payload_hash(content_type, bytes);
  head := json_build_object('key', redrive.key_text(event_id), 'type', event_type, 'tenant', tenant, 'scope', scope,
    'content_type', content_type, 'envelope_version', 1, 'possible_ids', hex_ids,
    'occurred_at', redrive.instant_us(occurred_at, place || 'occurred_at'))::text;
END
$_$;


CREATE FUNCTION redrive.event_of_delivery(of_delivery bytea) RETURNS bytea
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    AS $$
BEGIN
  RETURN (SELECT e.event_id FROM redrive.event e WHERE e.event_seq = (
    SELECT d.event_seq FROM redrive.delivery d
    WHERE d.seq = (SELECT i.seq FROM redrive.identity i WHERE i.delivery_id = of_delivery)));
END
$$;


CREATE FUNCTION redrive.exclude(without text) RETURNS void
    LANGUAGE plpgsql
    AS $$
BEGIN
  PERFORM set_config('redrive.without', coalesce(json_object_agg(x.handler, x.names)::text, ''), true)
  FROM (SELECT p.pair ->> 0, json_object_agg(p.pair ->> 1, 0) FROM jsonb_array_elements(without::jsonb) p (pair)
        GROUP BY 1) x (handler, names);
END
$$;


CREATE FUNCTION redrive.explain_no_delivery(type_name text, of_tenant text, target text, is_unlisted boolean, OUT withheld_as text, OUT message text, OUT hint text) RETURNS record
    LANGUAGE plpgsql STABLE
    AS $$
BEGIN
  IF target IS NULL AND redrive.is_private_type(type_name, false, false) THEN
    withheld_as := 'private';
    message := 'the type has been used only for jobs';
    hint := 'publish it to an internal destination with a new event ID, or if it is for customers, run: '
            || 'redrive destination release-type ' || type_name || ' --reason TEXT';
  ELSIF target IS NOT NULL AND redrive.is_only_for_jobs(type_name, true) THEN
    withheld_as := 'private';
    message := 'the type is only for jobs';
    hint := 'publish again with a new event ID, either to an internal destination or with another type';
  ELSIF is_unlisted AND EXISTS (
    SELECT FROM redrive.destination d
    WHERE d.tenant = of_tenant AND d.destination_id = coalesce(target, d.destination_id) AND redrive.is_endpoint(d.destination_id)
      AND (SELECT bool_or(redrive.filter_matches(s.filter, type_name)) FROM redrive.subscription s
           WHERE s.destination_id = d.destination_id) IS NOT FALSE) THEN
    withheld_as := 'unlisted';
    message := 'the event catalog does not list it';
    hint := 'if it is for customers, add it to endpoint_template.event_types, and publish again with a new event ID';
  ELSIF target IS NOT NULL THEN
    message := 'destination ' || target || ' was removed or does not subscribe to it';
    hint := 'after you subscribe it, run: redrive resend --backfill --destination ' || target || ' --event-type ' || type_name;
  END IF;
  message := type_name || ' was not sent, because ' || message;
END
$$;


CREATE FUNCTION redrive.extend_expiry(job_seq bigint, expiry_at bigint) RETURNS void
    LANGUAGE plpgsql
    AS $$
BEGIN
  IF (SELECT e.expires_at < coalesce(expiry_at, e.expires_at + 1) FROM (SELECT CASE WHEN own IS NULL THEN due_at + default_us ELSE coalesce((own ->> 1)::bigint, due_at + (own ->> 0)::bigint) END
         AS expires_at, due_at
FROM (
  SELECT (SELECT o.options::json -> 'expires' FROM redrive.job_options o WHERE o.seq = s.seq) AS own,
         (SELECT h.expires_us FROM redrive.handler h
          WHERE h.handler = d.handler AND h.expires_since <= d.first_queued_at) AS default_us,
         coalesce((SELECT greatest(t.amount, t.at) FROM redrive.transition t
                   WHERE t.seq = s.seq AND t.kind = 'rescheduled' AND t.reason_code IN ('other', 'debounced')
                   ORDER BY t.transition + 0 DESC LIMIT 1), greatest(d.first_due_at, d.first_queued_at)) AS due_at
  FROM redrive.delivery_state s JOIN redrive.delivery d ON d.seq = s.seq
  WHERE s.seq = (job_seq)::bigint AND s.disposition + 0 <= 1 AND s.generation = 0 AND s.fence = s.deferrals + s.disposition
    AND NOT EXISTS (SELECT 1 FROM redrive.transition t
                    WHERE t.seq = (job_seq)::bigint AND t.kind = 'replaces' AND t.category = 'attempted')
) AS job) e) THEN
    UPDATE redrive.job_options SET options = jsonb_set(options::jsonb, ARRAY['expires'], jsonb_build_array(NULL, (expiry_at)::bigint))::text
WHERE seq = (job_seq)::bigint;
  END IF;
END
$$;


CREATE FUNCTION redrive.extend_leases(by_worker integer, of_seqs bigint[], fences bigint[], starts bigint[], lease_us bigint, OUT lost bigint[], OUT untouched bigint[]) RETURNS record
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET enable_hashjoin TO 'off'
    SET enable_mergejoin TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5s'
    AS $$
DECLARE
  now_us bigint;
  free   bigint[];
  kept   bigint[];
  held   bigint[];
BEGIN
  free := ARRAY(SELECT s.seq FROM unnest(of_seqs, fences, starts) c (seq, fence, started_at)
                JOIN redrive.delivery_state s ON s.seq = c.seq
                WHERE s.fence = c.fence AND s.started_at = coalesce(c.started_at, s.started_at)
                  AND s.disposition + 0 = 1 AND s.leased_by = by_worker
                ORDER BY s.seq FOR UPDATE OF s SKIP LOCKED);
  now_us := redrive.clock_us();
  WITH longer AS (
    UPDATE redrive.delivery_state s SET leased_until = greatest(s.leased_until, now_us + lease_us)
    WHERE s.seq = ANY (free) AND s.disposition + 0 = 1
      AND (s.leased_until > now_us OR NOT EXISTS (SELECT 1 FROM redrive.permit p
                                                  WHERE p.seq = s.seq AND p.given_away = 1 AND p.fence = s.fence))
    RETURNING s.seq
  )
  SELECT coalesce(array_agg(l.seq), '{}') INTO kept FROM longer l;
  UPDATE redrive.worker w SET seen_at = now_us WHERE w.worker = by_worker;
  held := ARRAY(SELECT s.seq FROM unnest(of_seqs, fences, starts) c (seq, fence, started_at)
                JOIN redrive.delivery_state s ON s.seq = c.seq
                WHERE cardinality(kept) < cardinality(of_seqs) AND s.fence = c.fence
                  AND s.started_at = coalesce(c.started_at, s.started_at) AND s.disposition + 0 = 1
                  AND s.leased_by = by_worker AND s.seq <> ALL (free));
  lost := ARRAY(SELECT c.seq FROM unnest(of_seqs) c (seq) WHERE c.seq <> ALL (kept) AND c.seq <> ALL (held));
  untouched := ARRAY(SELECT c.seq FROM unnest(of_seqs) c (seq) WHERE c.seq <> ALL (kept) AND c.seq = ANY (held));
END
$$;


CREATE FUNCTION redrive.filter_matches(filter text, event_type text) RETURNS boolean
    LANGUAGE sql IMMUTABLE PARALLEL SAFE
    AS $$
  SELECT CASE
    WHEN strpos(filter COLLATE "C", '*') = 0 THEN filter COLLATE "C" = event_type COLLATE "C"
    WHEN filter COLLATE "C" IN ('*', '**') THEN true
    WHEN right(filter, 3) COLLATE "C" <> '.**' THEN
      length(replace(filter COLLATE "C", '.', '')) - length(filter)
        = length(replace(event_type COLLATE "C", '.', '')) - length(event_type)
      AND event_type COLLATE "C" LIKE replace(replace(filter COLLATE "C", '_', '!_'), '*', '%') ESCAPE '!'
    WHEN strpos(left(filter, -2) COLLATE "C", '*') = 0 THEN
      left(event_type, length(filter) - 2) COLLATE "C" = left(filter, -2) COLLATE "C"
    ELSE
      event_type COLLATE "C"
        ~ ('^' || replace(replace(left(filter, -2) COLLATE "C", '.', '[.]'), '*', '[^.]*'))
    END
$$;


CREATE FUNCTION redrive.first_stored_id(possible_ids bytea[], own_id bytea, is_event boolean) RETURNS bytea
    LANGUAGE plpgsql STABLE
    AS $$
BEGIN
  IF cardinality(possible_ids) = 1 THEN
    RETURN own_id;
  END IF;
  RETURN redrive.stored_ids(own_id || (SELECT string_agg(int4send(0) || id, '') FROM unnest(possible_ids) id), 1, is_event);
END
$$;


CREATE FUNCTION redrive.flag_reason(kind integer, called text, ceiling bigint, waiting bigint) RETURNS text
    LANGUAGE sql IMMUTABLE
    AS $$
  SELECT CASE kind WHEN 1 THEN 'handler ' WHEN 2 THEN 'destination ' ELSE 'tenant ' END || called || ': ' ||
         CASE WHEN waiting > ceiling THEN 'more than ' || ceiling ELSE waiting::text END || ' waiting, limit ' ||
         ceiling
$$;


CREATE FUNCTION redrive.flow_of(handler text, envelope_version integer, destination text, tenant text) RETURNS bigint
    LANGUAGE sql IMMUTABLE PARALLEL SAFE
    AS $$
  SELECT redrive.number_of(redrive.derive('flow', redrive.item('s', redrive.utf8(handler)) ||
                                                    redrive.item('i', decode(envelope_version::text, 'escape')) ||
                                                    redrive.item('s', redrive.utf8(destination)) ||
                                                    redrive.item('s', redrive.utf8(tenant))))
$$;


CREATE FUNCTION redrive.flows_to_park(c redrive.claim, states integer[], limits text[], opens bigint[], OUT positions integer[]) RETURNS integer[]
    LANGUAGE plpgsql
    AS $$
DECLARE
  max_sharing constant int := 200;
  exhausted   bigint[] := array_fill(NULL::bigint, ARRAY[cardinality(states)]);   -- the limit that stops each flow
  tightest    int;
  sharing     int;
  g           redrive.gate;
BEGIN
  positions := '{}';
  FOR i IN 1 .. cardinality(states) LOOP
    IF states[i] = 2 AND opens[i] > c.now_us + redrive.min_parking_us() THEN
      positions := positions || i;
    ELSIF states[i] = 1 THEN
      tightest := redrive.tightest(limits[i], c.gates, c.gate_rooms);
      exhausted[i] := CASE WHEN c.gate_rooms[tightest] <= 0 AND c.gate_used[tightest] = 0 THEN c.gates[tightest] END;
    END IF;
  END LOOP;
  FOR g IN SELECT x.* FROM redrive.gate x WHERE x.gate = ANY (exhausted) LOOP
    SELECT count(*) + cardinality(array_positions(exhausted, g.gate)) INTO sharing
    FROM (SELECT FROM redrive.parked_flow f WHERE f.scope = redrive.scope_key(g.kind, g.name) LIMIT max_sharing) f;
    IF sharing <= max_sharing
       AND (redrive.gate_wait(g, c.now_us, sharing * redrive.min_parking_us())).awaits IS NOT NULL THEN
      positions := positions || array_positions(exhausted, g.gate);
    END IF;
  END LOOP;
END
$$;


CREATE FUNCTION redrive.from_text(prefix text, id text) RETURNS bytea
    LANGUAGE plpgsql IMMUTABLE STRICT PARALLEL SAFE
    AS $_$
DECLARE
  tail text := translate(lower(substr(id, length(prefix) + 2) COLLATE "C"), 'oil', '011');
  bits text;
BEGIN
  IF lower(left(id, length(prefix) + 1) COLLATE "C") <> prefix || '_' OR tail !~ '^[0-9a-hjkmnp-tv-z]{26}$'
     OR left(tail, 1) > '7' THEN
    PERFORM redrive.bad_input('invalid ' || prefix || '_ ID',
                               'expected ' || prefix || '_ followed by 26 base32 characters');
  END IF;
  SELECT string_agg((strpos('0123456789abcdefghjkmnpqrstvwxyz', substr(tail, n, 1)) - 1)::bit(5)::text, '' ORDER BY n)
    INTO bits FROM generate_series(1, 26) AS n;
  RETURN int8send(substr(bits, 3, 64)::bit(64)::bigint) || int8send(substr(bits, 67, 64)::bit(64)::bigint);
END
$_$;


CREATE FUNCTION redrive.gate_rooms(of_gates bigint[], now_us bigint, most integer) RETURNS TABLE(gate bigint, room integer, free_count integer, waiters text)
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET enable_hashjoin TO 'off'
    SET enable_mergejoin TO 'off'
    SET enable_bitmapscan TO 'off'
    AS $$
#variable_conflict use_column
DECLARE
  tight bigint[];
BEGIN
  tight := ARRAY(SELECT p.gate FROM redrive.permit p WHERE p.gate = ANY (of_gates) AND p.given_away = 0
                 GROUP BY p.gate
                 HAVING (SELECT g.concurrency IS NOT NULL AND (g.waiters IS NOT NULL OR g.concurrency < most + count(p.seq))
                         FROM redrive.gate g WHERE g.gate = p.gate));
  IF tight <> '{}' THEN
    DELETE FROM redrive.permit p
    WHERE p.gate = ANY (tight)
      AND NOT EXISTS (SELECT 1 FROM redrive.delivery_state s
                      WHERE s.seq = p.seq AND s.fence = p.fence AND s.disposition + 0 = 1);
    UPDATE redrive.permit p SET given_away = 1
    WHERE p.gate = ANY (tight) AND p.given_away = 0 AND p.seq = ANY (ARRAY(
      SELECT s.seq FROM redrive.permit q CROSS JOIN LATERAL (
        SELECT s.seq FROM redrive.delivery_state s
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
                 SELECT count(*)::int FROM redrive.permit p WHERE p.gate = g.gate AND p.given_away = 0) END AS free_count
        FROM redrive.gate g WHERE g.gate = ANY (of_gates) OFFSET 0) g;
END
$$;


SET default_tablespace = '';

SET default_table_access_method = heap;

CREATE TABLE redrive.gate (
    gate bigint NOT NULL,
    interval_ns bigint,
    per_us bigint,
    tat_ns bigint DEFAULT 0 NOT NULL,
    max_waiting bigint,
    limited_at bigint,
    blocked_at bigint,
    blocked_until bigint DEFAULT 0 NOT NULL,
    pause bigint,
    paused_until bigint DEFAULT 0 NOT NULL,
    breaker_opened bigint,
    breaker_since bigint,
    breaker_until bigint DEFAULT 0 NOT NULL,
    probe_seq bigint,
    probe_fence bigint,
    tokens integer,
    burst integer,
    concurrency integer,
    weight integer DEFAULT 1 NOT NULL,
    breaker_opens integer DEFAULT 0 NOT NULL,
    kind smallint NOT NULL,
    when_full smallint DEFAULT 0 NOT NULL,
    breaker smallint DEFAULT 0 NOT NULL,
    name text NOT NULL,
    origin text,
    limited_by text,
    blocked_why text,
    probe_deadline bigint,
    waiters text,
    exempt smallint,
    CONSTRAINT gate_breaker_check CHECK (((breaker >= 0) AND (breaker <= 2))),
    CONSTRAINT gate_kind_check CHECK (((kind >= 0) AND (kind <= 4))),
    CONSTRAINT gate_when_full_check CHECK ((when_full = ANY (ARRAY[0, 1])))
)
WITH (fillfactor='50', autovacuum_vacuum_threshold='50');


CREATE FUNCTION redrive.gate_wait(g redrive.gate, now_us bigint, min_wait_us bigint, OUT awaits integer, OUT check_at bigint) RETURNS record
    LANGUAGE plpgsql
    AS $$
DECLARE
  opens_at constant bigint := greatest(g.paused_until, g.blocked_until, CASE WHEN g.breaker > 0 THEN g.breaker_until END,
                                       (g.tat_ns - (g.burst - 1) * g.interval_ns + 999) / 1000);
BEGIN
  IF opens_at > now_us + min_wait_us THEN
    awaits := 1;
    check_at := opens_at;
  ELSIF g.concurrency IS NOT NULL THEN
    SELECT 2, min(s.leased_until) INTO awaits, check_at
    FROM redrive.permit p CROSS JOIN LATERAL (
      SELECT s.started_at, s.leased_until FROM redrive.delivery_state s
      WHERE s.seq = p.seq AND s.fence = p.fence AND s.disposition + 0 = 1 AND s.leased_until > now_us OFFSET 0) s
    WHERE p.gate = g.gate AND p.given_away = 0
    HAVING count(*) >= g.concurrency AND max(s.started_at) <= now_us - min_wait_us;
  END IF;
END
$$;


CREATE FUNCTION redrive.gates_key() RETURNS bigint
    LANGUAGE sql IMMUTABLE PARALLEL SAFE
    AS $$
  SELECT hashtextextended('redrive gates of redrive', 0)
$$;


CREATE FUNCTION redrive.gates_of(of_seq bigint, of_handler text, of_destination text, of_tenant text) RETURNS SETOF redrive.gate
    LANGUAGE sql STABLE
    AS $$
  SELECT g.* FROM redrive.own_gates_of(of_seq, of_handler, of_destination, of_tenant) g
  UNION ALL
  SELECT g.* FROM redrive.inheriting_scopes(of_handler, of_destination, of_tenant) s
  CROSS JOIN LATERAL (SELECT g.* FROM redrive.gate g WHERE g.kind = s.kind AND g.name = chr(30) || s.name OFFSET 0) g
$$;


CREATE FUNCTION redrive.gates_over(of_route bigint, of_lane integer, f_share bigint[], f_flow bigint[], now_us bigint, solo boolean, OUT states integer[], OUT weights integer[], OUT limits text[], OUT opens bigint[]) RETURNS record
    LANGUAGE plpgsql
    AS $$
#variable_conflict use_column
DECLARE
  left_out jsonb := nullif(current_setting('redrive.without', true), '');
  seqs     bigint[] := f_share;
  handlers text[]; destinations text[]; tenants text[]; templates text[];
  scope    record;
BEGIN
  IF NOT solo THEN
    seqs := ARRAY(
      SELECT (SELECT s.seq FROM redrive.delivery_state s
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
  LEFT JOIN LATERAL (SELECT d.handler, d.destination, d.tenant FROM redrive.delivery d WHERE d.seq = f.seq OFFSET 0) d ON true;
  weights := array_fill(1, ARRAY[cardinality(seqs)]);
  limits := array_fill(NULL::text, ARRAY[cardinality(seqs)]);
  opens := array_fill(0, ARRAY[cardinality(seqs)]);

  -- Most flows have no gate of their own, so this loop costs less than aggregating the gates of each flow.
  FOR scope IN
    SELECT f.position, g.kind, g.gate, g.weight,
           g.interval_ns IS NOT NULL OR g.concurrency IS NOT NULL OR g.breaker > 0 AS is_limited,
           CASE WHEN g.breaker = 1 AND g.probe_seq IS NOT NULL THEN '+' END AS probe_mark,
           greatest(g.paused_until, g.blocked_until, CASE WHEN g.breaker > 0 THEN g.breaker_until END,
                    CASE WHEN g.breaker = 2 THEN (SELECT s.leased_until FROM redrive.delivery_state s
                                                  WHERE s.seq = g.probe_seq AND s.fence = g.probe_fence
                                                    AND s.disposition + 0 = 1) END) AS opens_at
    FROM unnest(seqs, handlers, destinations, tenants) WITH ORDINALITY f (seq, handler, destination, tenant, position)
    CROSS JOIN LATERAL redrive.own_gates_of(f.seq, f.handler, f.destination, f.tenant) g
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

  templates := redrive.templates_of(handlers);
  IF templates <> '{}' THEN
    SELECT i.* INTO states, limits, opens FROM redrive.inherit_limits(templates, seqs, now_us, states, limits, opens) i;
  END IF;
END
$$;


CREATE FUNCTION redrive.hand_over_turns(batch_size integer, offer_us bigint, OUT flags integer, OUT unblocked_seqs bigint[]) RETURNS record
    LANGUAGE plpgsql
    AS $$
DECLARE
  closed_routes constant bigint[] := string_to_array(ltrim(current_setting('redrive.closed_routes', true)), ' ');
  advanced      record;
BEGIN
  IF coalesce(cardinality(closed_routes), 0) = 0 THEN
    flags := 0;
    unblocked_seqs := '{}';
    RETURN;
  END IF;
  advanced := redrive.review_turns(batch_size, offer_us, '{}');
  unblocked_seqs := advanced.unblocked_seqs;
  flags := CASE WHEN unblocked_seqs = '{}' THEN 0
                WHEN advanced.unblocked_routes <@ closed_routes AND cardinality(unblocked_seqs) <= cardinality(closed_routes) THEN 1
                ELSE 2 END
         + CASE WHEN redrive.next_turn_review() = 0 THEN 4 ELSE 0 END;
END
$$;


CREATE FUNCTION redrive.has_ceilings() RETURNS boolean
    LANGUAGE plpgsql STABLE SECURITY DEFINER
    AS $$
BEGIN
  PERFORM FROM redrive.gate g WHERE g.max_waiting IS NOT NULL LIMIT 1;  -- cheaper to plan than EXISTS
  RETURN FOUND;
END
$$;


CREATE FUNCTION redrive.has_legacy_ids() RETURNS boolean
    LANGUAGE plpgsql STABLE
    AS $$
BEGIN
  RETURN (SELECT l.legacy_seq FROM redrive.ledger l) IS NOT NULL;
END
$$;


CREATE FUNCTION redrive.hide_nul(source text, what text) RETURNS text
    LANGUAGE plpgsql IMMUTABLE PARALLEL SAFE
    AS $$
BEGIN
  IF strpos(source, chr(92) || 'u') = 0 THEN
    RETURN source;
  END IF;
  source := redrive.mask_escapes(source);
  IF strpos(source, chr(92) || 'ud') + strpos(source, chr(92) || 'uD') > 0
     AND source COLLATE "C" ~* replace('@@ud[89ab]..(?!@@ud[c-f])|(?<!@@ud[89ab]..)@@ud[c-f]', '@', chr(92)) THEN
    PERFORM redrive.bad_input(what || ' contains a lone surrogate, which is invalid Unicode', 'send valid Unicode');
  END IF;
  source := replace(replace(source, chr(92) || 'u0001', chr(92) || 'u00011'), chr(92) || 'u0000', chr(92) || 'u00010');
  RETURN redrive.unmask_escapes(source);
END
$$;


CREATE FUNCTION redrive.inherit_limits(templates text[], seqs bigint[], now_us bigint, INOUT states integer[], INOUT limits text[], INOUT opens bigint[]) RETURNS record
    LANGUAGE plpgsql
    AS $$
DECLARE
  inherited record;
BEGIN
  FOR inherited IN
    WITH scope AS MATERIALIZED (
      SELECT f.position, s.kind, s.name, chr(30) || s.name AS stored_name, s.template, g.gate, g.is_limited,
             -- A destination can receive several tenants' events, so its owner chooses the lock.
             CASE WHEN s.kind = 3 THEN d.tenant WHEN g.gate IS NULL THEN coalesce(
               (SELECT x.tenant FROM redrive.destination x WHERE x.destination_id = s.name), s.name) END AS owner
      FROM unnest(seqs, states) WITH ORDINALITY f (seq, state, position)
      CROSS JOIN LATERAL (SELECT d.handler, d.destination, d.tenant FROM redrive.delivery d WHERE d.seq = f.seq OFFSET 0) d
      CROSS JOIN LATERAL redrive.inheriting_scopes(d.handler, d.destination, d.tenant) s
      LEFT JOIN LATERAL (SELECT g.gate, g.interval_ns IS NOT NULL OR g.concurrency IS NOT NULL AS is_limited
                         FROM redrive.gate g WHERE g.kind = s.kind AND g.name = chr(30) || s.name OFFSET 0) g ON true
      WHERE f.state < 2 AND s.kind || s.template = ANY (templates)
    ), created AS (
      INSERT INTO redrive.gate AS g (kind, name, origin, tokens, per_us, interval_ns, burst, concurrency)
      SELECT s.kind, s.stored_name, 'inherited', CASE WHEN i.takes_rate THEN t.tokens END,
             CASE WHEN i.takes_rate THEN t.per_us END, CASE WHEN i.takes_rate THEN t.interval_ns END,
             CASE WHEN i.takes_rate THEN t.burst END, CASE WHEN i.takes_concurrency THEN t.concurrency END
      FROM scope s
      CROSS JOIN LATERAL (SELECT t.* FROM redrive.gate t WHERE t.kind = s.kind AND t.name = s.template OFFSET 0) t
      LEFT JOIN LATERAL (SELECT own.* FROM redrive.gate own
                         WHERE own.kind = s.kind AND own.name = s.name AND own.origin IS DISTINCT FROM 'answers'
                         OFFSET 0) own ON true
      CROSS JOIN LATERAL (SELECT own.exempt IS NULL AND own.tokens IS NULL,
                                 own.exempt IS NULL AND own.concurrency IS NULL) i (takes_rate, takes_concurrency)
      WHERE CASE WHEN s.gate IS NULL THEN redrive.try_inheritance_lock(s.owner) END
      ON CONFLICT (kind, name) DO NOTHING
      RETURNING g.kind, g.name, g.gate, g.interval_ns IS NOT NULL OR g.concurrency IS NOT NULL AS is_limited
    )
    -- A join with the created rows would compare every pair.
    SELECT s.position, coalesce(s.gate, n.gates[at.position]) AS gate,
           coalesce(s.is_limited, n.are_limited[at.position]) AS is_limited
    FROM (SELECT array_agg(c.kind || c.name), array_agg(c.gate), array_agg(c.is_limited) FROM created c)
         n (keys, gates, are_limited)
    CROSS JOIN scope s
    CROSS JOIN LATERAL (SELECT array_position(n.keys, s.kind || s.stored_name) OFFSET 0) at (position)
  LOOP
    IF inherited.gate IS NULL THEN
      states[inherited.position] := 2;
      opens[inherited.position] := now_us + 20000;
    ELSIF inherited.is_limited THEN
      states[inherited.position] := greatest(1, states[inherited.position]);
      limits[inherited.position] := concat_ws(',', limits[inherited.position], inherited.gate);
    END IF;
  END LOOP;
END
$$;


CREATE FUNCTION redrive.inheriting_scopes(of_handler text, of_destination text, of_tenant text) RETURNS TABLE(kind smallint, name text, template text)
    LANGUAGE sql IMMUTABLE
    AS $$
  SELECT 3::smallint, of_tenant, '*' WHERE redrive.inherits_limits(of_tenant)
  UNION ALL
  SELECT 3::smallint, of_handler || chr(31) || of_tenant, of_handler || chr(31) || '*'
  WHERE redrive.inherits_limits(of_tenant)
  UNION ALL
  SELECT 2::smallint, of_destination, '*' WHERE of_handler = 'webhook'
$$;


CREATE FUNCTION redrive.inherits_limits(of_tenant text) RETURNS boolean
    LANGUAGE sql IMMUTABLE
    AS $$
  SELECT of_tenant NOT IN ('default', 'redrive.alerts', '*')
$$;


CREATE FUNCTION redrive.insert_alike(kind json, dealt bigint[], keys json, ids bytea, hashes bytea, payloads bytea, ends integer[], now_us bigint) RETURNS void
    LANGUAGE plpgsql
    AS $$
DECLARE
  k        constant redrive.delivery_kind := json_populate_record(NULL::redrive.delivery_kind, kind);
  wide     constant int := length(hashes) / cardinality(dealt);
  due_at   constant bigint := coalesce(k.due, now_us + coalesce(k.delay, 0));
  ends_at  constant bigint := coalesce(k.deadline, greatest(due_at, now_us) + k.max_age);
  of_share bigint := k.share;
BEGIN
  IF of_share IS NULL THEN
    of_share := redrive.share_of(k.tenant);
  END IF;
  INSERT INTO redrive.delivery (seq, policy_version, deadline_at, first_queued_at, first_due_at, max_attempts,
                                 envelope_version, first_hold, delivery_id, payload_hash, handler, tenant, scope,
                                 destination, key, content_type, payload, parent, if_pending)
  SELECT dealt[i.o], k.policy_version, ends_at, now_us, due_at, k.max_attempts, k.envelope_version, coalesce(k.hold, 0),
         substr(ids, 16 * i.o::int - 15, 16), substr(hashes, wide * (i.o::int - 1) + 1, wide), k.handler, k.tenant,
         k.scope, coalesce(k.destination, ''), i.key, k.content_type,
         substr(payloads, coalesce(ends[i.o - 1], 0) + 1, ends[i.o] - coalesce(ends[i.o - 1], 0)),
         decode(k.parent, 'hex'), k.if_pending
  FROM json_array_elements_text(keys) WITH ORDINALITY i (key, o);
  INSERT INTO redrive.delivery_state (seq, route, flow, share, deadline_at, available_at, fence, generation, attempt,
                                       max_attempts, lane, priority, disposition, hold, stage, is_sensitive)
  SELECT unnest(dealt), k.route, k.flow, of_share, ends_at, due_at, 0, 0, 0, k.max_attempts, 0, k.priority, 0,
         coalesce(k.hold, 0), (due_at > now_us)::int, nullif(k.content_type LIKE 'application/vnd.redrive.encrypted%', false)::int;
END
$$;


CREATE FUNCTION redrive.insert_deliveries(kinds json, kind integer[], dealt bigint[], fresh bigint[], keys json, ids bytea, hashes bytea, payloads bytea, ends integer[], now_us bigint) RETURNS void
    LANGUAGE plpgsql
    SET enable_nestloop TO 'off'
    SET enable_mergejoin TO 'off'
    AS $$
#variable_conflict use_column
DECLARE
  wide    constant int := length(hashes) / cardinality(kind);
  all_new constant boolean := cardinality(fresh) = cardinality(kind);
BEGIN
  WITH k AS MATERIALIZED (
    -- max_age counts from the due time, so a scheduled delay does not use it up.
    SELECT k.*, t.available_at, coalesce(k.deadline, greatest(t.available_at, now_us) + k.max_age) AS deadline_at
    FROM json_populate_recordset(NULL::redrive.delivery_kind, kinds) WITH ORDINALITY k,
         LATERAL (SELECT coalesce(k.due, now_us + coalesce(k.delay, 0))) t (available_at)
  ), facts AS (
    INSERT INTO redrive.delivery (seq, policy_version, deadline_at, first_queued_at, first_due_at, max_attempts,
                                   envelope_version, first_hold, delivery_id, payload_hash, handler, tenant, scope,
                                   destination, key, content_type, payload, parent, if_pending)
    SELECT dealt[i.o], k.policy_version, k.deadline_at, now_us, k.available_at, k.max_attempts, k.envelope_version,
           coalesce(k.hold, 0), substr(ids, 16 * i.o::int - 15, 16), substr(hashes, wide * (i.o::int - 1) + 1, wide),
           k.handler, k.tenant, k.scope, coalesce(k.destination, ''), i.key, k.content_type,
           substr(payloads, coalesce(ends[i.o - 1], 0) + 1, ends[i.o] - coalesce(ends[i.o - 1], 0)),
           decode(k.parent, 'hex'), k.if_pending
    FROM json_array_elements_text(keys) WITH ORDINALITY i (key, o) LEFT JOIN k ON k.ordinality = kind[i.o]
    WHERE all_new OR dealt[i.o] IN (SELECT unnest(fresh))
  )
  INSERT INTO redrive.delivery_state (seq, route, flow, share, deadline_at, available_at, fence, generation, attempt,
                                       max_attempts, lane, priority, disposition, hold, stage, is_sensitive)
  SELECT dealt[o], k.route, k.flow, coalesce(k.share, redrive.share_of(k.tenant)), k.deadline_at, k.available_at,
         0, 0, 0, k.max_attempts, 0, k.priority, 0, coalesce(k.hold, 0), (k.available_at > now_us)::int,
         nullif(k.content_type LIKE 'application/vnd.redrive.encrypted%', false)::int
  FROM generate_series(1, cardinality(kind)) o LEFT JOIN k ON k.ordinality = kind[o]
  WHERE all_new OR dealt[o] IN (SELECT unnest(fresh));
END
$$;


CREATE FUNCTION redrive.instant_of(member json, param text) RETURNS timestamp with time zone
    LANGUAGE plpgsql STABLE
    AS $_$
DECLARE
  shown text := redrive.text_of(member, param);
BEGIN
  IF shown !~* ('^[0-9]{4}-[0-9]{2}-[0-9]{2}[t ][0-9]{2}:[0-9]{2}(:[0-9]{2}([.][0-9]{1,6})?)?'
                || '(z|[+-][0-9]{2}(:?[0-9]{2})?)$') THEN
    PERFORM redrive.bad_input(param || ' must be a timestamp with a time zone', 'for example 2026-01-31T12:00:00Z');
  END IF;
  RETURN shown::timestamptz;
EXCEPTION WHEN datetime_field_overflow OR invalid_datetime_format THEN
  PERFORM redrive.bad_input(param || ' is not a valid timestamp', 'for example 2026-01-31T12:00:00Z');
END
$_$;


CREATE FUNCTION redrive.instant_us(value timestamp with time zone, param text) RETURNS bigint
    LANGUAGE plpgsql IMMUTABLE
    AS $$
BEGIN
  IF NOT isfinite(value) THEN
    PERFORM redrive.bad_input(param || ' must be a finite timestamp', 'for example 2026-01-31T12:00:00Z');
  END IF;
  RETURN (extract(epoch FROM date_trunc('second', value, 'UTC'))::bigint * 1000000
          + extract(microseconds FROM value)::bigint % 1000000);
END
$$;


CREATE FUNCTION redrive.interval_of(member json, param text) RETURNS interval
    LANGUAGE plpgsql STABLE
    AS $$
BEGIN
  IF json_typeof(member) = 'number' THEN
    RETURN make_interval(secs => (member #>> '{}')::float8);
  END IF;
  RETURN redrive.text_of(member, param)::interval;
EXCEPTION WHEN datetime_field_overflow OR invalid_datetime_format OR interval_field_overflow
               OR numeric_value_out_of_range THEN
  PERFORM redrive.bad_input(param || ' is not a valid duration', 'pass seconds, or a string such as "15 minutes"');
END
$$;


CREATE FUNCTION redrive.is_copy() RETURNS boolean
    LANGUAGE plpgsql STABLE
    AS $$
BEGIN
  RETURN NOT EXISTS (SELECT FROM redrive.ledger l WHERE l.location = redrive.current_location()
                                                     AND (l.location_birth = redrive.current_server()) IS NOT FALSE);
END
$$;


CREATE FUNCTION redrive.is_endpoint(id text) RETURNS boolean
    LANGUAGE plpgsql STABLE SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
BEGIN
  RETURN EXISTS (SELECT FROM redrive.managed_endpoint WHERE destination_id = id);
END
$$;


CREATE FUNCTION redrive.is_legal_change(old_disposition smallint, new_disposition smallint, old_generation integer, new_generation integer, old_attempt integer, new_attempt integer, old_max_attempts integer, new_max_attempts integer, old_fence bigint, new_fence bigint, old_deadline_at bigint, new_deadline_at bigint, old_leased_by integer, new_leased_by integer, old_hold smallint, new_hold smallint, old_available_at bigint, old_blocked_at bigint, new_started_at bigint, new_last_category text) RETURNS boolean
    LANGUAGE plpgsql IMMUTABLE
    AS $$
BEGIN
  IF old_disposition > 1 THEN
    -- Only a replay changes a finished delivery. It starts a generation, which may have a new budget.
    RETURN old_disposition = 4 AND new_disposition = 0 AND new_generation = old_generation + 1 AND new_attempt = 0
       AND new_fence = old_fence;
  ELSIF new_generation <> old_generation OR new_max_attempts <> old_max_attempts THEN
    RETURN false;
  ELSIF old_disposition = 1 THEN
    -- A lease is extended by its worker, or ends. An attempt that did not succeed may be refunded.
    RETURN new_fence = old_fence AND new_deadline_at = old_deadline_at
       AND (new_disposition <> 1 OR new_leased_by = old_leased_by)
       AND (new_attempt = old_attempt OR (new_attempt = old_attempt - 1 AND new_disposition NOT BETWEEN 1 AND 3));
  ELSIF new_disposition = 1 THEN
    -- A lease counts an attempt, and starts between the due time and the deadline.
    RETURN new_fence = old_fence + 1 AND new_attempt = old_attempt + 1 AND new_deadline_at = old_deadline_at
       AND old_hold = 0 AND new_hold = 0 AND new_started_at >= old_available_at AND new_started_at < old_deadline_at;
  ELSIF new_fence <> old_fence OR new_attempt <> old_attempt THEN
    RETURN false;
  ELSIF new_disposition = 0 THEN
    -- The deadline moves back only when a lock or a sequence stops blocking the delivery.
    RETURN new_deadline_at >= old_deadline_at OR old_blocked_at IS NOT NULL;
  END IF;
  -- A waiting delivery ends. If it was never leased, it can expire but not succeed.
  RETURN new_deadline_at = old_deadline_at
     AND (new_disposition > 3 OR old_fence <> 0
          OR (new_disposition = 3 AND new_last_category IS NOT DISTINCT FROM 'expired'));
END
$$;


CREATE FUNCTION redrive.is_only_for_jobs(type_name text, addressed boolean) RETURNS boolean
    LANGUAGE plpgsql STABLE
    AS $$
BEGIN
  RETURN redrive.is_private_type(type_name, addressed, false) OR NOT starts_with(type_name, 'redrive.') AND EXISTS (
    SELECT FROM redrive.destination d,
         LATERAL (SELECT filter FROM redrive.subscription WHERE destination_id = d.destination_id OFFSET 0) s
    WHERE d.tenant = '' AND redrive.filter_matches(s.filter, type_name));
END
$$;


CREATE FUNCTION redrive.is_private_type(type_name text, addressed boolean, has_new_job boolean) RETURNS boolean
    LANGUAGE plpgsql STABLE SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
DECLARE
  first_job_at bigint := (SELECT min(u.used_at) FROM redrive.event_type_use u WHERE u.event_type = type_name AND u.is_job = 1);
BEGIN
  IF first_job_at IS NULL AND NOT has_new_job THEN
    RETURN false;
  END IF;
  PERFORM FROM redrive.event_type_use u
  WHERE u.event_type = type_name AND u.is_job = 0 AND u.is_addressed <= addressed::int
    AND (u.used_at > first_job_at) IS NOT TRUE;
  RETURN NOT FOUND AND NOT starts_with(type_name, 'redrive.');
END
$$;


CREATE FUNCTION redrive.is_registered(by_worker integer, by_name text) RETURNS boolean
    LANGUAGE plpgsql STABLE
    SET enable_seqscan TO 'off'
    SET plan_cache_mode TO 'force_generic_plan'
    AS $$
BEGIN
  RETURN by_name IS NULL OR (SELECT w.name FROM redrive.worker w WHERE w.worker = by_worker) IS NOT DISTINCT FROM by_name;
END
$$;


CREATE FUNCTION redrive.is_sound_state(disposition smallint, attempt integer, max_attempts integer, leased_by integer, leased_until bigint, started_at bigint, fence bigint, generation integer, lane smallint, priority smallint, ambiguous smallint, cancel_requested smallint) RETURNS boolean
    LANGUAGE plpgsql IMMUTABLE
    AS $$
BEGIN
  RETURN disposition BETWEEN 0 AND 5 AND attempt BETWEEN 0 AND max_attempts AND max_attempts BETWEEN 1 AND 1000
     AND (disposition <> 0 OR attempt < max_attempts)
     AND CASE WHEN disposition = 1 THEN attempt >= 1 AND num_nulls(leased_by, leased_until, started_at) = 0
              ELSE num_nonnulls(leased_by, leased_until, started_at) = 0 END
     AND fence >= 0 AND generation >= 0 AND lane BETWEEN 0 AND 2 AND priority BETWEEN 0 AND 3
     AND ambiguous BETWEEN 0 AND 1 AND cancel_requested BETWEEN 0 AND 1;
END
$$;


CREATE FUNCTION redrive.is_waiter(of_seq bigint, of_route bigint, of_scope bigint) RETURNS boolean
    LANGUAGE plpgsql
    AS $$
BEGIN
  RETURN EXISTS (
    SELECT FROM redrive.delivery d CROSS JOIN LATERAL redrive.gates_of(d.seq, d.handler, d.destination, d.tenant) g
    WHERE d.seq = of_seq AND redrive.scope_key(g.kind, g.name) = of_scope AND g.waiters::jsonb ? of_route::text);
END
$$;


CREATE FUNCTION redrive.item(tag "char", content bytea) RETURNS bytea
    LANGUAGE sql IMMUTABLE PARALLEL SAFE
    AS $$
  SELECT decode(tag::text, 'escape') || int8send(octet_length(content)::bigint) || content
$$;


CREATE FUNCTION redrive.join_waiters(c redrive.claim, of_route bigint, of_lane integer, shares bigint[], flows bigint[], states integer[], limits text[]) RETURNS void
    LANGUAGE plpgsql
    AS $$
DECLARE
  waiter  constant text := CASE WHEN c.is_solo THEN ~of_route ELSE of_route END;
  missing constant bigint[] := ARRAY(SELECT g.gate FROM redrive.gate g
                                     WHERE g.gate = ANY (c.full_gates) AND (g.waiters::jsonb ? waiter) IS NOT TRUE);
BEGIN
  IF missing = '{}' THEN
    RETURN;
  END IF;
  -- The flow with the fewest exhausted limits is the likeliest to be able to use a permit.
  UPDATE redrive.gate g
  SET waiters = coalesce(g.waiters, '{}')::jsonb
    || jsonb_build_object(waiter, jsonb_build_object('since', c.now_us, 'seq', CASE WHEN c.is_solo THEN best.share ELSE (
         SELECT s.seq FROM redrive.delivery_state s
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


CREATE FUNCTION redrive.json_string_bytes(token text, what text DEFAULT 'the payload'::text) RETURNS bytea
    LANGUAGE plpgsql IMMUTABLE PARALLEL SAFE
    AS $$
BEGIN
  token := redrive.hide_nul(token, what);
  token := token::json #>> '{}';
  token := replace(token, chr(92), chr(92) || chr(92));
  RETURN decode(replace(replace(token, chr(1) || '0', chr(92) || '000'), chr(1) || '1', chr(1)), 'escape');
END
$$;


CREATE FUNCTION redrive.keep_batch_outcomes() RETURNS trigger
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET enable_hashjoin TO 'off'
    SET enable_mergejoin TO 'off'
    SET jit TO 'off'
    AS $$
BEGIN
  IF TG_TABLE_NAME = 'job_result' THEN
    UPDATE redrive.batch_member m SET value = d.value, omitted = d.omitted FROM deleted d
    WHERE m.seq = d.seq AND m.seq = ANY (ARRAY(SELECT seq FROM deleted));
  ELSE
    UPDATE redrive.batch_member m SET disposition = coalesce(  -- an expired member counts as cancelled
      m.disposition, CASE WHEN d.disposition = 3 AND d.last_category = 'expired' THEN 5 ELSE d.disposition END) FROM deleted d
    WHERE m.seq = d.seq AND m.seq = ANY (ARRAY(SELECT seq FROM deleted));
  END IF;
  RETURN NULL;
END
$$;


CREATE FUNCTION redrive.keep_repeated() RETURNS trigger
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    AS $$
BEGIN
  PERFORM 1 FROM redrive.delivery d WHERE d.seq = NEW.seq FOR KEY SHARE SKIP LOCKED;
  IF NOT FOUND THEN
    RETURN NULL;
  END IF;
  RETURN NEW;
END
$$;


CREATE FUNCTION redrive.key_of(key json, param text DEFAULT 'key'::text) RETURNS bytea
    LANGUAGE plpgsql IMMUTABLE PARALLEL SAFE
    AS $_$
DECLARE
  token   text;
  parts   text[];
  encoded bytea;
BEGIN
  token := redrive.bare(redrive.small_argument(key, param));
  IF left(token, 1) = '[' THEN
    parts := ARRAY(SELECT redrive.bare(p) FROM json_array_elements(key) AS p);
  ELSE
    parts := ARRAY[coalesce(token, 'null')];
  END IF;
  IF NOT EXISTS (SELECT FROM unnest(parts) AS p WHERE p NOT IN ('null', '""') AND NOT p ~ '^[[][[:space:]]*[]]$') THEN
    PERFORM redrive.bad_input(param || ' is missing',
      'pass an idempotency key such as an order ID, or a random UUID string to skip deduplication');
  END IF;
  encoded := CASE WHEN left(token, 1) = '[' THEN redrive.key_part(key, 1)
                  ELSE redrive.item('l', redrive.key_part(key, 1)) END;
  IF octet_length(encoded) > 4096 THEN
    PERFORM redrive.bad_input(param || ' is longer than 4096 encoded bytes', 'use a shorter ID or a hash');
  END IF;
  RETURN encoded;
END
$_$;


CREATE FUNCTION redrive.key_part(value json, depth integer) RETURNS bytea
    LANGUAGE plpgsql IMMUTABLE PARALLEL SAFE
    AS $_$
DECLARE
  token   text := redrive.bare(value);
  content bytea;
BEGIN
  CASE left(token, 1)
    WHEN '"' THEN
      content := redrive.json_string_bytes(token, 'a key part');
      IF encode(content, 'escape') COLLATE "C" ~ '^(0|-?[1-9][0-9]{0,77})$' THEN
        RETURN redrive.item('i', content);
      END IF;
      RETURN redrive.item('s', content);
    WHEN 'n' THEN
      RETURN redrive.item('n', decode('', 'hex'));
    WHEN 't', 'f' THEN
      RETURN redrive.part(token::boolean);
    WHEN '[' THEN
      IF depth > 100 THEN
        PERFORM redrive.bad_input('a key is nested too deeply');
      END IF;
      RETURN redrive.item('l', coalesce(
        (SELECT string_agg(redrive.key_part(p, depth + 1), decode('', 'hex') ORDER BY n)
         FROM json_array_elements(value) WITH ORDINALITY AS a(p, n)), decode('', 'hex')));
    WHEN '{' THEN
      PERFORM redrive.bad_input('a key part cannot be an object',
                                 'use strings, integers, booleans, null or arrays of these');
    ELSE
      IF token !~ '^-?[0-9]+$' THEN
        PERFORM redrive.bad_input('a number in a key must be an integer, without a fraction or an exponent',
                                   'pass other numbers as strings');
      END IF;
      IF length(token) > 79 THEN
        PERFORM redrive.bad_input('an integer key part is limited to 256 bits', 'pass it as a string');
      END IF;
      RETURN redrive.part(token::numeric);
  END CASE;
END
$_$;


CREATE FUNCTION redrive.key_spellings(value json) RETURNS bytea[]
    LANGUAGE plpgsql IMMUTABLE
    AS $_$
DECLARE
  contents  bytea[] := ARRAY[decode('', 'hex')];
  member    json;
  canonical bytea;
  content   text;
BEGIN
  IF json_typeof(value) = 'array' THEN
    FOR member IN SELECT json_array_elements(value) LOOP
      contents := ARRAY(SELECT c.head || s.tail
                        FROM unnest(contents) WITH ORDINALITY c (head, n),
                             unnest(redrive.key_spellings(member)) WITH ORDINALITY s (tail, n)
                        ORDER BY c.n, s.n LIMIT 16);
    END LOOP;
    RETURN ARRAY(SELECT redrive.item('l', unnest) FROM unnest(contents));
  END IF;
  canonical := redrive.key_part(value, 1);
  content := encode(substr(canonical, 10), 'escape');
  IF json_typeof(value) = 'number' THEN
    RETURN ARRAY[canonical, redrive.part(content)];
  ELSIF get_byte(canonical, 0) = ascii('i') THEN
    RETURN ARRAY[redrive.part(content), canonical];
  ELSIF content COLLATE "C" ~ '^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$' THEN
    RETURN ARRAY[canonical, redrive.part(content::uuid)];
  END IF;
  RETURN ARRAY[canonical];
END
$_$;


CREATE FUNCTION redrive.key_text(key json) RETURNS text
    LANGUAGE plpgsql IMMUTABLE
    AS $$
DECLARE
  token text := replace(replace(redrive.bare(key), chr(92) || chr(92), chr(92) || 'u005c'),
                        chr(92) || 'u0000', chr(9216));
BEGIN
  IF left(token, 1) <> '[' THEN
    RETURN left(redrive.shown(token), 200);
  END IF;
  RETURN left((SELECT string_agg(redrive.shown(redrive.bare(p)), '/' ORDER BY n)
               FROM json_array_elements(token::json) WITH ORDINALITY AS a(p, n)), 200);
END
$$;


CREATE FUNCTION redrive.known_events(ids bytea) RETURNS TABLE(o integer, event_seq bigint, accepted_at bigint, event_type text, payload_hash bytea, destination text, payload_version integer, channels text)
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET plan_cache_mode TO 'force_custom_plan'
    SET jit TO 'off'
    AS $$
BEGIN
  RETURN QUERY
  SELECT k.o, x.event_seq, x.accepted_at, x.event_type, x.payload_hash, x.destination, x.payload_version, x.channels
  FROM generate_series(1, length(ids) / 16) k (o)
  JOIN redrive.event x ON x.event_id = substr(ids, 16 * k.o - 15, 16);
END
$$;


CREATE FUNCTION redrive.known_identities(ids bytea) RETURNS TABLE(o integer, seq bigint, first_seen bigint, purged_at bigint, payload_hash bytea)
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET plan_cache_mode TO 'force_custom_plan'
    SET jit TO 'off'
    AS $$
BEGIN
  RETURN QUERY
  SELECT k.o, x.seq, x.first_seen, x.purged_at, x.payload_hash
  FROM generate_series(1, length(ids) / 16) k (o)
  JOIN redrive.identity x ON x.delivery_id = substr(ids, 16 * k.o - 15, 16);
END
$$;


CREATE FUNCTION redrive.lease(c redrive.claim) RETURNS bigint[]
    LANGUAGE plpgsql
    AS $$
DECLARE
  seqs bigint[];
BEGIN
  WITH s AS (
    UPDATE redrive.delivery_state s
    SET disposition = 1, attempt = s.attempt + 1, fence = s.fence + 1, leased_by = c.worker,
        leased_until = c.now_us + c.lease_us, started_at = c.now_us, parked = NULL, limited = s.seq = ANY (c.limited_seqs)
    WHERE s.ctid = ANY (c.selected) AND s.disposition + 0 = 0 AND s.attempt < s.max_attempts
    RETURNING s.seq
  )
  SELECT coalesce(array_agg(s.seq), '{}') INTO seqs FROM s;
  RETURN seqs;
END
$$;


CREATE FUNCTION redrive.lease_early(INOUT c redrive.claim, of_route bigint, of_lane integer) RETURNS redrive.claim
    LANGUAGE plpgsql
    AS $$
BEGIN
  IF c.busy_done <> '{}' THEN
    c.busy_done := redrive.asked_anew(c.busy_done, c.busy_routes, c.busy_lanes, of_route, of_lane);
  END IF;
  IF c.selected <> '{}' THEN
    c.leased := c.leased || redrive.lease(c);
    c.selected := '{}';
  END IF;
END
$$;


CREATE FUNCTION redrive.leases(of_seqs bigint[]) RETURNS TABLE(seq bigint, delivery_id bytea, handler text, tenant text, scope text, destination text, generation integer, attempt integer, max_attempts integer, deadline_at bigint, fence bigint, started_at bigint, leased_until bigint, deferrals integer, ambiguous boolean, envelope_version integer, content_type text, payload bytea, payload_hash bytea, policy_version bigint, event_id bytea, event_type text, occurred_at bigint, available_at bigint)
    LANGUAGE sql STABLE
    AS $$
  SELECT s.seq, d.delivery_id, d.handler, d.tenant, d.scope, d.destination, s.generation, s.attempt, s.max_attempts,
         s.deadline_at, s.fence, s.started_at, s.leased_until, s.deferrals, s.ambiguous = 1, d.envelope_version,
         d.content_type, coalesce(d.payload, e.payload), d.payload_hash,
         CASE WHEN s.generation = 0 THEN d.policy_version
              ELSE (SELECT h.policy_version FROM redrive.generation h
                    WHERE h.seq = s.seq AND h.generation = s.generation) END,
         e.event_id, e.event_type, e.occurred_at, s.available_at
  FROM redrive.delivery_state s JOIN redrive.delivery d ON d.seq = s.seq
  LEFT JOIN redrive.event e ON e.event_seq = d.event_seq
  WHERE s.seq = ANY (of_seqs) AND s.disposition + 0 = 1
  ORDER BY s.priority, s.available_at, s.seq
$$;


CREATE FUNCTION redrive.limits_bind(c redrive.claim, states integer[], limits text[], weights integer[]) RETURNS boolean
    LANGUAGE plpgsql IMMUTABLE
    AS $$
BEGIN
  RETURN 2 = ANY (states) OR EXISTS (
    SELECT FROM unnest(limits, weights) f (limits, weight), unnest(string_to_array(f.limits, ',')::bigint[]) u (gate)
    GROUP BY u.gate HAVING sum(f.weight) > c.gate_rooms[array_position(c.gates, u.gate)]);
END
$$;


CREATE FUNCTION redrive.lines(of_routes bigint[], OUT l_route bigint[], OUT l_lane integer[]) RETURNS record
    LANGUAGE plpgsql STABLE
    AS $$
BEGIN
  SELECT coalesce(array_agg(r.route ORDER BY l.lane = 0, r.o, l.lane DESC), '{}'),
         coalesce(array_agg(l.lane ORDER BY l.lane = 0, r.o, l.lane DESC), '{}')
  INTO l_route, l_lane
  FROM unnest(of_routes) WITH ORDINALITY r (route, o) CROSS JOIN generate_series(0, 2) l (lane)
  WHERE (SELECT s.share FROM redrive.delivery_state s
         WHERE s.disposition = 0 AND s.hold = 0 AND s.stage = 0 AND s.route = r.route AND s.lane = l.lane
         ORDER BY s.share DESC LIMIT 1) IS NOT NULL;
END
$$;


CREATE FUNCTION redrive.lock_limits(INOUT c redrive.claim, states integer[], limits text[], opens bigint[]) RETURNS redrive.claim
    LANGUAGE plpgsql
    AS $$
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
    began := redrive.clock_us();
    IF c.gates = '{}' THEN
      locked := ARRAY(SELECT g.gate FROM redrive.gate g WHERE g.gate = ANY (needed) ORDER BY g.gate FOR UPDATE);
    ELSE
      -- We already hold some of these locks, so waiting for more could deadlock.
      locked := ARRAY(SELECT g.gate FROM redrive.gate g WHERE g.gate = ANY (needed) ORDER BY g.gate
                      FOR UPDATE SKIP LOCKED);
    END IF;
    c.waited_us := c.waited_us + redrive.clock_us() - began;
    c.now_us := greatest(c.now_us, redrive.clock_us());
    -- A gate that could not be locked has no room.
    SELECT array_agg(r.gate), array_agg(r.room), array_agg(r.free_count), array_agg(r.waiters)
    INTO needed, rooms, free_counts, waiters
    FROM (SELECT r.* FROM redrive.gate_rooms(locked, c.now_us, c.room) r
          UNION ALL
          SELECT n.gate, 0, NULL, NULL FROM unnest(needed) n (gate) WHERE needed <> locked AND n.gate <> ALL (locked)) r;
    c.gates := c.gates || needed;
    c.gate_rooms := c.gate_rooms || rooms;
    c.gate_used := c.gate_used || array_fill(0, ARRAY[cardinality(needed)]);
    FOR i IN 1 .. cardinality(needed) LOOP
      IF free_counts[i] <= 0 THEN
        c.full_gates := c.full_gates || needed[i];
      ELSIF free_counts[i] > 0 AND waiters[i] IS NOT NULL THEN
        c := redrive.take_permit_turn(c, needed[i], free_counts[i], waiters[i]::jsonb);
      END IF;
    END LOOP;
  END IF;
END
$$;


CREATE FUNCTION redrive.longest_wait(of_seq bigint, now_us bigint, OUT scope bigint, OUT awaits integer, OUT check_at bigint) RETURNS record
    LANGUAGE plpgsql
    AS $$
DECLARE
  g    redrive.gate;
  wait record;
BEGIN
  FOR g IN SELECT x.* FROM redrive.delivery d
           CROSS JOIN LATERAL redrive.gates_of(d.seq, d.handler, d.destination, d.tenant) x
           WHERE d.seq = of_seq LOOP
    wait := redrive.gate_wait(g, now_us, redrive.min_parking_us());
    CONTINUE WHEN wait.awaits IS NULL OR wait.check_at <= check_at;
    IF wait.awaits = 1 OR redrive.watch_permits(g) THEN
      scope := redrive.scope_key(g.kind, g.name);
      awaits := wait.awaits;
      check_at := wait.check_at;
    END IF;
  END LOOP;
END
$$;


CREATE FUNCTION redrive.look(of_routes bigint[], after bigint, ends_from bigint, OUT now_us bigint, OUT due_at bigint, OUT ends_at bigint, OUT dead_entries bigint) RETURNS record
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET enable_hashjoin TO 'off'
    SET enable_mergejoin TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_sort TO 'off'
    SET jit TO 'off'
    SET plan_cache_mode TO 'force_generic_plan'
    SET lock_timeout TO '5s'
    AS $$
DECLARE
  next    record;
  parking record;
  scan_after bigint := after;
BEGIN
  PERFORM redrive.refresh_plans();
  now_us := redrive.clock_us();
  IF of_routes <> '{}' THEN
    parking := redrive.parking_summary(of_routes);
    next := redrive.next_due(of_routes, after, 32);
    due_at := next.due_at;
    IF next.is_bound THEN
      due_at := NULL;
      IF parking.check_at IS NOT NULL THEN
        -- The index by route includes parked deliveries. Read only its last second, and the heads of the other queues.
        scan_after := greatest(after, now_us - 1000000);
        SELECT min(head.at) INTO due_at FROM (
          SELECT (SELECT s.available_at FROM redrive.delivery_state s
                  WHERE s.disposition = 0 AND s.hold = 0 AND s.stage = 0 AND s.route = r.route
                  ORDER BY s.lane, s.share, s.flow LIMIT 1)
          FROM unnest(of_routes) AS r (route)
          UNION ALL
          SELECT redrive.next_wake() OFFSET 0) AS head (at)
        WHERE head.at > after AND head.at <= now_us;
      END IF;
      due_at := (
        SELECT least(due_at, min(first.at))
        FROM unnest(of_routes) AS r (route) CROSS JOIN generate_series(0, 3) AS p (priority)
        CROSS JOIN LATERAL (
          SELECT s.available_at AS at FROM redrive.delivery_state s
          WHERE s.disposition = 0 AND s.hold = 0 AND s.route = r.route AND s.priority = p.priority
            AND s.available_at > scan_after AND s.parked IS NOT TRUE
          ORDER BY s.available_at LIMIT 1
        ) AS first);
    END IF;
    IF parking.check_at IS NOT NULL THEN
      due_at := least(due_at, CASE WHEN parking.woken_at > after THEN least(parking.woken_at, now_us) END,
                      CASE WHEN parking.check_at > after THEN nullif(parking.check_at, 9223372036854775807) END);
    END IF;
  END IF;
  dead_entries := redrive.dead_entries('redrive.delivery_state_ends');
  ends_at := (
    SELECT CASE WHEN s.disposition = 1 THEN s.leased_until ELSE s.deadline_at END
    FROM redrive.delivery_state s
    WHERE s.disposition <= 1
      AND (CASE WHEN s.disposition = 1 THEN s.leased_until ELSE s.deadline_at END)
          BETWEEN least(ends_from, now_us) AND now_us + 1000000
    ORDER BY CASE WHEN s.disposition = 1 THEN s.leased_until ELSE s.deadline_at END LIMIT 1);
  -- The index has only its metadata page until a job uses expires, so other ledgers run no query for it.
  IF pg_relation_size('redrive.job_options_expiry') > current_setting('block_size')::integer THEN
    ends_at := least(ends_at, (SELECT o.expiry_check_at FROM redrive.job_options o
                               WHERE o.expiry_check_at <= now_us + 1000000 ORDER BY o.expiry_check_at LIMIT 1));
  END IF;
  dead_entries := redrive.dead_entries('redrive.delivery_state_ends') - dead_entries;
END
$$;


CREATE FUNCTION redrive.mask_escapes(source text) RETURNS text
    LANGUAGE sql IMMUTABLE PARALLEL SAFE
    AS $$
  SELECT replace(replace(source, chr(92) || chr(92), chr(1)), chr(92) || '"', chr(2))
$$;


CREATE FUNCTION redrive.max_payload_bytes() RETURNS bigint
    LANGUAGE sql STABLE
    AS $$
  SELECT coalesce(nullif(current_setting('redrive.max_payload_bytes', true), '')::bigint, 1048576)
$$;


CREATE FUNCTION redrive.may_be_legacy_encoding(of_seq bigint, payload bytea) RETURNS boolean
    LANGUAGE plpgsql STABLE
    AS $$
BEGIN
  RETURN position('"*unset":'::bytea IN coalesce(payload, '')) > 0
     AND of_seq <= coalesce((SELECT l.legacy_seq FROM redrive.ledger l), 0);
END
$$;


CREATE FUNCTION redrive.member_of(members text[], vals json[], name text) RETURNS json
    LANGUAGE sql IMMUTABLE
    AS $$
  SELECT vals[array_position(members, name)]
$$;


CREATE FUNCTION redrive.merge_http_job(head jsonb, of_key bytea, hash bytea, body bytea, OUT event_id bytea, OUT decided text, OUT delivery_ids bytea[], OUT info text) RETURNS record
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    AS $$
#variable_conflict use_column
DECLARE
  new_event constant bytea := uuid_send(gen_random_uuid());
  draft     redrive.delivery_kind;
  key_row   record;
  merged    record;
BEGIN
  draft.handler := 'http/' || (head ->> 'type');
  draft.tenant := head ->> 'tenant';
  draft.destination := head ->> 'target';
  draft.scope := coalesce(head ->> 'scope', (SELECT d.scope FROM redrive.destination d WHERE d.destination_id = draft.destination));
  draft.envelope_version := head -> 'envelope_version';
  draft.priority := head -> 'priority';
  draft.due := head ->> 'due';
  draft.delay := head -> 'delay';
  draft.policy_version := 0;  -- publish_events chooses the policy, so the merge reads the pending job's
  of_key := redrive.stored_pending_key(
    jsonb_build_object('key_id', encode(of_key, 'hex'), 'possible_ids', head -> 'possible_ids'));
  INSERT INTO redrive.pending_key (key_id, seq, earlier, first_at) VALUES ((of_key)::bytea, 0, '[]', 0)
ON CONFLICT (key_id) DO UPDATE SET first_at = pending_key.first_at
RETURNING seq, earlier, first_at INTO key_row;
  -- A tenant's event types share their keys, and a job must never replace one of another type.
  IF EXISTS (SELECT FROM redrive.delivery d, redrive.delivery_state s
             WHERE d.seq = key_row.seq AND s.seq = key_row.seq AND s.disposition + 0 <= 1
               AND (d.handler, d.destination) <> (draft.handler, draft.destination)) THEN
    PERFORM redrive.reject_call('conflict');
  END IF;
  merged := redrive.merge_job(jsonb_build_object(
    'kinds', json_build_array(draft)::text,
    'ids', encode(redrive.webhook_delivery_id(draft.tenant, new_event, draft.destination), 'hex'),
    'hashes', encode(hash, 'hex'),
    'producer', redrive.producer(),
    'orderings', jsonb_build_array(head -> 'ordering'),
    'merge', head -> 'merge' || jsonb_build_object('key_id', encode(of_key, 'hex')),
    'event', jsonb_build_object('id', encode(new_event, 'hex'), 'head', head)), body, '{}');
  IF merged.decided = 'created' AND merged.ordering <> 'null' THEN
    PERFORM redrive.enrol_new(ARRAY[merged.seq], ARRAY[merged.ordering]);
  END IF;
  decided := merged.decided;
  delivery_ids := ARRAY[decode(merged.id, 'hex')];
  event_id := redrive.event_of_delivery(delivery_ids[1]);
EXCEPTION WHEN SQLSTATE 'RD010' THEN
  SELECT of_key, CASE SQLERRM::json ->> 0 WHEN 'refused' THEN 'refused' ELSE 'conflict' END, '{}', SQLERRM::json #>> '{1, limit}'
  INTO event_id, decided, delivery_ids, info;
END
$$;


CREATE FUNCTION redrive.merge_job(part jsonb, payloads bytea, unenrolled jsonb) RETURNS record
    LANGUAGE plpgsql
    AS $$
#variable_conflict use_column
DECLARE
  draft        constant redrive.delivery_kind :=
                 json_populate_record(NULL::redrive.delivery_kind, (part ->> 'kinds')::json -> 0);
  of_key       constant bytea := redrive.stored_pending_key(part -> 'merge');
  merge_mode   constant text := part #>> '{merge, mode}';
  own_expiry   constant json := ((part ->> 'options')::json #>> '{0, 1}')::json -> 'expires';
  started_at   constant timestamptz := clock_timestamp();
  has_waited   boolean;
  key_row      record;
  job          record;
  stored       record;
  job_seq      bigint;
  unfinished   bigint[] := '{}';
  pending_seq  bigint;
  now_us       bigint;
  pauses       text;
  max_age_us   bigint;
  credited_end bigint;  -- the pending job's deadline, with its paused time so far
  requested_at bigint;
  new_due      bigint;
  new_end      bigint;
  expiry_at    bigint;
  successor    jsonb;
BEGIN
  INSERT INTO redrive.pending_key (key_id, seq, earlier, first_at) VALUES ((of_key)::bytea, 0, '[]', 0)
ON CONFLICT (key_id) DO UPDATE SET first_at = pending_key.first_at
RETURNING seq, earlier, first_at INTO key_row;
  has_waited := clock_timestamp() - started_at > interval '2 ms';
  SELECT redrive.clock_us(), redrive.paused_spans((draft.handler)::text, (draft.tenant)::text) INTO now_us, pauses;
  FOREACH job_seq IN ARRAY key_row.seq || translate(key_row.earlier, '[]', '{}')::bigint[] LOOP
    CONTINUE WHEN job_seq = 0;
    SELECT s.seq, d.delivery_id, (SELECT i.payload_hash FROM redrive.identity i WHERE i.delivery_id = d.delivery_id) AS payload_hash,
       d.envelope_version, d.scope, d.destination, s.priority, d.policy_version,
       coalesce((SELECT 1 FROM redrive.job_checkpoint c WHERE c.seq = (job_seq)::bigint), s.disposition) AS disposition,
       s.hold, s.fence, s.max_attempts - s.attempt AS attempts_left, s.available_at AS due_at,
       s.deadline_at - CASE WHEN s.blocked_at IS NULL THEN 0 ELSE 30000000000000000 END AS deadline_at,
       s.fence > 0 OR EXISTS (SELECT 1 FROM redrive.transition t
                              WHERE t.seq = (job_seq)::bigint AND t.kind = 'replaces' AND t.category = 'attempted') AS attempted,
       s.blocked_at IS NOT NULL AS is_blocked,
       (SELECT o.options FROM redrive.job_options o WHERE o.seq = (job_seq)::bigint) AS options,
       s.blocked_us IS NOT NULL AS is_ordered,
       coalesce((SELECT max(t.at) FROM redrive.transition t
                 WHERE t.seq = (job_seq)::bigint AND t.kind = 'age_extended' AND t.category IS NULL), d.first_queued_at) AS credited_at
FROM redrive.delivery_state s
JOIN redrive.delivery d ON d.seq = s.seq
WHERE s.seq = (job_seq)::bigint AND s.disposition + 0 <= 1 AND s.generation = 0 INTO job;
    CONTINUE WHEN NOT FOUND;
    unfinished := unfinished || job_seq;
    CONTINUE WHEN pending_seq IS NOT NULL OR job.disposition <> 0;
    CONTINUE WHEN merge_mode = 'keep' AND job.fence > 0 AND job.payload_hash <> decode(part ->> 'hashes', 'hex')
      AND NOT part ? 'event' AND redrive.may_be_legacy_encoding(  -- see _is_incomparable_retry
        job_seq, substr(payloads, (part ->> 'payload_at')::int + 1, (part ->> 'payload_length')::int));
    max_age_us := draft.max_age;
    IF job.policy_version <> draft.policy_version THEN
      SELECT spec::json ->> 'max_age' INTO STRICT max_age_us FROM (SELECT spec FROM redrive.policy WHERE version = (job.policy_version)::bigint) p;
    END IF;
    CONTINUE WHEN NOT job.is_blocked AND job.due_at <= now_us
      AND redrive.credited_deadline(job, max_age_us, pauses::json, now_us) - now_us <= max_age_us / 4;  -- expiring
    IF strpos(job.options, '"expires"') > 0 THEN
      CONTINUE WHEN (SELECT e.expires_at <= now_us FROM (SELECT CASE WHEN own IS NULL THEN due_at + default_us ELSE coalesce((own ->> 1)::bigint, due_at + (own ->> 0)::bigint) END
         AS expires_at, due_at
FROM (
  SELECT (SELECT o.options::json -> 'expires' FROM redrive.job_options o WHERE o.seq = s.seq) AS own,
         (SELECT h.expires_us FROM redrive.handler h
          WHERE h.handler = d.handler AND h.expires_since <= d.first_queued_at) AS default_us,
         coalesce((SELECT greatest(t.amount, t.at) FROM redrive.transition t
                   WHERE t.seq = s.seq AND t.kind = 'rescheduled' AND t.reason_code IN ('other', 'debounced')
                   ORDER BY t.transition + 0 DESC LIMIT 1), greatest(d.first_due_at, d.first_queued_at)) AS due_at
  FROM redrive.delivery_state s JOIN redrive.delivery d ON d.seq = s.seq
  WHERE s.seq = (job_seq)::bigint AND s.disposition + 0 <= 1 AND s.generation = 0 AND s.fence = s.deferrals + s.disposition
    AND NOT EXISTS (SELECT 1 FROM redrive.transition t
                    WHERE t.seq = (job_seq)::bigint AND t.kind = 'replaces' AND t.category = 'attempted')
) AS job) e);
    END IF;
    IF has_waited AND job.due_at <= now_us THEN
      -- Claims skip locked rows. Leave a gap, or producers that queue for this key would keep its job from starting.
      -- The gap delays all of them, so leave at most one per 100 ms.
      UPDATE redrive.pending_key SET gap_at = now_us
      WHERE key_id = of_key AND (gap_at IS NULL OR abs(now_us - gap_at) >= 100000);
      IF FOUND THEN
        PERFORM pg_sleep(0.01);
      END IF;
    END IF;
    PERFORM FROM (SELECT 1 FROM redrive.delivery_state WHERE seq = (job_seq)::bigint AND disposition + 0 = 0 FOR UPDATE) locked;
    CONTINUE WHEN NOT FOUND;
    IF job.is_blocked THEN
      UPDATE redrive.delivery_state
SET deadline_at = deadline_at + ((now_us)::bigint - greatest(blocked_at, available_at)),
    blocked_us = blocked_us + ((now_us)::bigint - greatest(blocked_at, available_at)), blocked_at = (now_us)::bigint
WHERE seq = (job_seq)::bigint AND blocked_at < (now_us)::bigint AND available_at + 0 < (now_us)::bigint;
    END IF;
    pending_seq := job_seq;
  END LOOP;
  IF pending_seq IS NOT NULL THEN
    SELECT s.seq, d.delivery_id, (SELECT i.payload_hash FROM redrive.identity i WHERE i.delivery_id = d.delivery_id) AS payload_hash,
       d.envelope_version, d.scope, d.destination, s.priority, d.policy_version,
       coalesce((SELECT 1 FROM redrive.job_checkpoint c WHERE c.seq = (pending_seq)::bigint), s.disposition) AS disposition,
       s.hold, s.fence, s.max_attempts - s.attempt AS attempts_left, s.available_at AS due_at,
       s.deadline_at - CASE WHEN s.blocked_at IS NULL THEN 0 ELSE 30000000000000000 END AS deadline_at,
       s.fence > 0 OR EXISTS (SELECT 1 FROM redrive.transition t
                              WHERE t.seq = (pending_seq)::bigint AND t.kind = 'replaces' AND t.category = 'attempted') AS attempted,
       s.blocked_at IS NOT NULL AS is_blocked,
       (SELECT o.options FROM redrive.job_options o WHERE o.seq = (pending_seq)::bigint) AS options,
       s.blocked_us IS NOT NULL AS is_ordered,
       coalesce((SELECT max(t.at) FROM redrive.transition t
                 WHERE t.seq = (pending_seq)::bigint AND t.kind = 'age_extended' AND t.category IS NULL), d.first_queued_at) AS credited_at
FROM redrive.delivery_state s
JOIN redrive.delivery d ON d.seq = s.seq
WHERE s.seq = (pending_seq)::bigint AND s.disposition + 0 <= 1 AND s.generation = 0 INTO job;
    pending_seq := job.seq;  -- null if it was dead-lettered and replayed before the lock
  END IF;
  IF pending_seq IS NULL THEN
    SELECT s.*, NULL::text AS replaced, s.seq AS matched_seq INTO stored FROM redrive.store_part(part, payloads) s;
    UPDATE redrive.pending_key SET seq = (stored.seq)::bigint, earlier = (to_jsonb(unfinished))::text, first_at = (now_us)::bigint WHERE key_id = (of_key)::bytea;
    RETURN stored;
  END IF;

  IF part #> '{merge, is_for_batch}' = 'false' THEN
    PERFORM FROM (SELECT 1 FROM redrive.share_member((job.seq)::bigint)) shared;
  END IF;
  credited_end := redrive.credited_deadline(job, max_age_us, pauses::json, now_us);
  requested_at := coalesce(draft.due, now_us + draft.delay);
  new_due := job.due_at;
  new_end := credited_end;
  IF merge_mode = 'debounce' AND NOT job.attempted THEN
    new_due := greatest(job.due_at, least(requested_at, key_row.first_at + (part #>> '{merge, max_wait}')::bigint,
                                          credited_end - max_age_us / 2));
  ELSIF merge_mode = 'reschedule' AND NOT job.attempted THEN
    new_due := requested_at;
    new_end := greatest(credited_end, requested_at + least(max_age_us, credited_end - greatest(job.due_at, now_us)));
  ELSIF merge_mode = 'reschedule' THEN
    IF requested_at >= credited_end THEN
      PERFORM redrive.reject_call('past_deadline');
    END IF;
    new_due := greatest(job.due_at, requested_at);
  END IF;

  expiry_at := coalesce((own_expiry ->> 1)::bigint, (own_expiry ->> 0)::bigint
                        + greatest(CASE merge_mode WHEN 'keep' THEN requested_at ELSE new_due END, now_us));
  IF merge_mode <> 'keep' AND NOT job.attempted AND expiry_at <= new_due THEN
    PERFORM redrive.reject_call('early_expiry');
  END IF;
  IF merge_mode <> 'keep' OR (job.fence > 0 AND job.payload_hash = decode(part ->> 'hashes', 'hex')) THEN
    successor := redrive.replacement(part, draft, job, unenrolled -> job.seq::text, new_due, new_end);
  END IF;
  IF successor IS NULL THEN
    IF (new_due, new_end) <> (job.due_at, credited_end) THEN
      PERFORM redrive.retime_pending(job, credited_end, new_due, new_end, merge_mode, part ->> 'producer', now_us);
    END IF;
    IF strpos(job.options, '"expires"') > 0 THEN
      PERFORM redrive.extend_expiry(job.seq, expiry_at);
    END IF;
    -- Record the duplicate.
    SELECT s.*, NULL::text AS replaced, job.seq AS matched_seq INTO stored
    FROM redrive.store_part(part || jsonb_build_object('ids', encode(job.delivery_id, 'hex')), payloads) s;
    RETURN stored;
  END IF;

  DECLARE
    new_id        constant bytea := decode(part ->> 'ids', 'hex');
    cancel_reason constant text := 'replaced by ' || redrive.to_text('dlv', new_id);
    cancel_code   constant text := 'replaced:' || redrive.to_text('dlv', new_id);
    old_id        constant text := redrive.to_text('dlv', job.delivery_id);
    replaced_at   bigint;
  BEGIN
    -- Cancel first, to make room under a queue depth limit.
    UPDATE redrive.delivery_state SET disposition = 5, hold = 0 WHERE seq = (job.seq)::bigint AND disposition + 0 = 0;
    INSERT INTO redrive.transition (seq, at, kind, generation, fence, category, actor, reason, reason_code)
VALUES ((job.seq)::bigint, (now_us)::bigint, ('cancelled')::text, (0)::integer, (job.fence)::bigint, (NULL)::text, (part ->> 'producer')::text, (cancel_reason)::text, (cancel_code)::text);
    SELECT s.*, encode(job.delivery_id, 'hex') AS replaced, job.seq AS matched_seq INTO stored
    FROM redrive.store_part(successor, payloads) s;
    PERFORM FROM (SELECT 1 FROM redrive.pass_batch_roles((job.seq)::bigint, (stored.seq)::bigint, (new_id)::bytea)) passed;
    replaced_at := redrive.clock_us();
    INSERT INTO redrive.transition (seq, at, kind, generation, fence, category, reason, amount)
VALUES ((stored.seq)::bigint, (replaced_at)::bigint, ('replaces')::text, 0, (0)::bigint, (CASE WHEN job.attempted THEN 'attempted' END)::text, (old_id)::text, (new_end)::bigint);
    IF strpos(job.options, '"expires"') > 0 THEN
      PERFORM redrive.extend_expiry(stored.seq, expiry_at);
    END IF;
    IF merge_mode = 'reschedule' AND job.attempted AND requested_at > now_us THEN
      INSERT INTO redrive.transition (seq, at, kind, generation, fence, category, reason, amount)
VALUES ((stored.seq)::bigint, (replaced_at)::bigint, ('rescheduled')::text, 0, (0)::bigint, (NULL)::text, (merge_mode)::text, (new_due)::bigint);
    END IF;
  END;
  UPDATE redrive.pending_key SET seq = (stored.seq)::bigint, earlier = (to_jsonb(unfinished))::text, first_at = (key_row.first_at)::bigint WHERE key_id = (of_key)::bytea;
  RETURN stored;
END
$$;


CREATE FUNCTION redrive.min_parking_us() RETURNS bigint
    LANGUAGE sql IMMUTABLE
    AS $$
  SELECT 200000::bigint
$$;


CREATE FUNCTION redrive.named_gates_of(of_handler text, of_destination text, of_tenant text) RETURNS SETOF redrive.gate
    LANGUAGE sql STABLE
    AS $$
  SELECT g.*
  -- A VALUES list would compile its expressions again for every delivery.
  FROM (SELECT 0::smallint, ''
        UNION ALL SELECT 1::smallint, of_handler
        UNION ALL SELECT 2::smallint, of_destination
        UNION ALL SELECT 3::smallint, of_tenant
        UNION ALL SELECT 3::smallint, of_handler || chr(31) || of_tenant
        UNION ALL SELECT 4::smallint, d.credential FROM redrive.destination d
                  WHERE d.destination_id = of_destination AND of_handler = 'webhook'
                    AND (SELECT max(x.kind) FROM redrive.gate x) = 4) v (kind, name)
  -- Inherited gates come and go faster than statistics. With a join, a plan made for few gates would read them all.
  CROSS JOIN LATERAL (SELECT g.* FROM redrive.gate g WHERE g.kind = v.kind AND g.name = v.name OFFSET 0) g
  WHERE v.kind >= (SELECT min(x.kind) FROM redrive.gate x)   -- evaluated once, like the maximum
$$;


CREATE FUNCTION redrive.new_claim(by_worker integer, lease_us bigint, now_us bigint, want integer, gated boolean, OUT c redrive.claim) RETURNS redrive.claim
    LANGUAGE plpgsql
    AS $$
BEGIN
  c := ROW(by_worker, lease_us, now_us, gated, want, '{}', '{}', CASE WHEN gated THEN 512 ELSE 512 + want END,
           false, false, NULL, 0,
           '[]', '{}', '{}', '{}',
           '{}', '{}', '{}', '{}', '{}', '{}',
           '{}', '{}', '{}',
           '{}', '{}', '{}',
           '{}', false, '{}', false)::redrive.claim;
  IF gated THEN
    c.open_at := (SELECT greatest(g.paused_until, g.blocked_until) FROM redrive.gate g
                  WHERE g.kind = 0 AND g.name = '' AND greatest(g.paused_until, g.blocked_until) > now_us);
    c.closed := c.open_at IS NOT NULL;
    c.room := CASE WHEN c.closed THEN 0 ELSE want END;
  END IF;
END
$$;


CREATE FUNCTION redrive.next_due(of_routes bigint[], after bigint, most integer, OUT due_at bigint, OUT is_bound boolean) RETURNS record
    LANGUAGE plpgsql STABLE
    AS $$
BEGIN
  SELECT s.available_at, s.route <> ALL (of_routes) INTO due_at, is_bound
  FROM (SELECT s.available_at, s.route, row_number() OVER (ORDER BY s.available_at ROWS CURRENT ROW) AS n
        FROM redrive.delivery_state s
        WHERE s.disposition = 0 AND s.hold = 0 AND s.attempt + 0 < s.max_attempts AND s.parked IS NOT TRUE
          AND s.available_at > after) s
  WHERE s.route = ANY (of_routes) OR s.n + 0 = most LIMIT 1;
END
$$;


CREATE FUNCTION redrive.next_turn_review() RETURNS bigint
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_sort TO 'off'
    SET jit TO 'off'
    AS $$
BEGIN
  RETURN (SELECT coalesce((SELECT 0 FROM redrive.order_wakeup w ORDER BY w.wakeup LIMIT 1),
                (SELECT t.review_at FROM redrive.order_turn t WHERE t.review_at IS NOT NULL ORDER BY t.review_at LIMIT 1)));
END
$$;


CREATE FUNCTION redrive.next_wake() RETURNS bigint
    LANGUAGE plpgsql
    AS $$
BEGIN
  RETURN (SELECT s.available_at FROM redrive.delivery_state s
          WHERE s.disposition = 0 AND s.hold = 0 AND s.stage + 0 = 1 AND s.parked IS NOT TRUE
          ORDER BY s.available_at, s.seq LIMIT 1);
END
$$;


CREATE FUNCTION redrive.node_cancel(tenant text, key text, reason text, environment text DEFAULT NULL::text, OUT outcome json, OUT error json) RETURNS record
    LANGUAGE plpgsql
    AS $$
DECLARE
  hint text;
BEGIN
  SELECT to_json(c) INTO outcome
  FROM redrive.cancel(redrive.text_of(tenant::json, 'tenant'), key::json, NULL,
                       redrive.text_of(reason::json, 'reason'), environment) AS c;
EXCEPTION WHEN data_exception OR statement_too_complex THEN
  GET STACKED DIAGNOSTICS hint = PG_EXCEPTION_HINT;
  error := json_build_object('code', SQLSTATE, 'message', concat_ws('; ', SQLERRM, nullif(hint, '')));
END
$$;


CREATE FUNCTION redrive.node_publish(items text, environment text DEFAULT NULL::text, OUT outcome json, OUT error json) RETURNS record
    LANGUAGE plpgsql
    AS $$
DECLARE
  hint text;
BEGIN
  -- warning() reads the events, which conflicts with other publishes at SERIALIZABLE.
  SELECT json_agg(json_build_object(
           'eventId', p.event_id, 'decided', p.decided, 'deliveries', p.deliveries, 'roomIn', p.room_in,
           'warning', CASE WHEN cardinality(p.deliveries) = 0 THEN redrive.warning(p.event_id) END) ORDER BY p.n)
  INTO outcome FROM redrive.publish_items(items::json, environment, bodies_in_base64 => true) AS p;
EXCEPTION WHEN data_exception OR statement_too_complex THEN
  GET STACKED DIAGNOSTICS hint = PG_EXCEPTION_HINT;
  error := json_build_object('code', SQLSTATE, 'message', concat_ws('; ', SQLERRM, nullif(hint, '')));
END
$$;


CREATE FUNCTION redrive.note_flows(INOUT c redrive.claim, of_route bigint, of_lane integer, shares bigint[], flows bigint[], several boolean[], states integer[], limits text[], quotas integer[], counts integer[], is_filled boolean) RETURNS redrive.claim
    LANGUAGE plpgsql
    AS $$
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
    PERFORM redrive.put_to_sleep(of_route, of_lane, idle_shares, idle_flows, c.now_us);
  END IF;
END
$$;


CREATE FUNCTION redrive.note_repeats(of_seqs bigint[], how text[], now_us bigint, path text, producer text) RETURNS void
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET plan_cache_mode TO 'force_custom_plan'
    SET jit TO 'off'
    AS $$
BEGIN
  INSERT INTO redrive.repeat (seq, at, decided, path, producer)
  SELECT r.seq, now_us, r.decided, note_repeats.path, note_repeats.producer
  FROM (SELECT u.seq, u.decided, u.o, row_number() OVER (PARTITION BY u.seq ORDER BY u.o) AS n
        FROM unnest(of_seqs, how) WITH ORDINALITY u (seq, decided, o)) r
  WHERE r.n + (SELECT count(*) FROM redrive.repeat k WHERE k.seq = r.seq) <= 8
  ORDER BY r.o;
  INSERT INTO redrive.repeat_count AS c (seq, session, duplicates, conflicts)
  SELECT u.seq, pg_backend_pid(), count(*) FILTER (WHERE u.decided = 'duplicate'),
         count(*) FILTER (WHERE u.decided = 'conflict')
  FROM unnest(of_seqs, how) u (seq, decided) GROUP BY u.seq ORDER BY u.seq
  ON CONFLICT (seq, session)
  DO UPDATE SET duplicates = c.duplicates + excluded.duplicates, conflicts = c.conflicts + excluded.conflicts;
  -- Keep totals too, because per-delivery counters are deleted with the delivery.
  PERFORM redrive.count_rejections('repeat_' || u.decided, count(*))
  FROM unnest(how) u (decided) GROUP BY u.decided ORDER BY u.decided;
END
$$;


CREATE FUNCTION redrive.number_of(id bytea) RETURNS bigint
    LANGUAGE sql IMMUTABLE PARALLEL SAFE
    AS $$
  SELECT ('x' || encode(substr(id, 1, 8), 'hex'))::bit(64)::bigint >> 1 & 9223372036854775807
$$;


CREATE FUNCTION redrive.opens(of_gates bigint[], now_us bigint, OUT open_at bigint, OUT full_up boolean) RETURNS record
    LANGUAGE plpgsql STABLE
    AS $$
BEGIN
  SELECT min(CASE WHEN g.interval_ns IS NOT NULL AND g.tat_ns > now_us * 1000 + (g.burst - 1) * g.interval_ns
                  THEN (g.tat_ns - (g.burst - greatest(1, least(g.burst, 50000000 / g.interval_ns))) * g.interval_ns + 999) / 1000
                  ELSE now_us + 100000 END),
         coalesce(bool_or(g.concurrency IS NOT NULL), false)
  INTO open_at, full_up
  FROM unnest(of_gates) n (gate) LEFT JOIN LATERAL (SELECT g.* FROM redrive.gate g WHERE g.gate = n.gate OFFSET 0) g ON true;
END
$$;


CREATE FUNCTION redrive.order_changed() RETURNS trigger
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    AS $$
DECLARE
  blocked_offset constant bigint := 30000000000000000;
BEGIN
  IF OLD.disposition = 1 THEN   -- for hand_over_turns
    PERFORM set_config('redrive.closed_routes', concat(current_setting('redrive.closed_routes', true), ' ', NEW.route), true);
  END IF;
  IF NEW.disposition IN (2, 3, 5) THEN
    WITH gone AS (DELETE FROM redrive.order_queue q WHERE q.seq = NEW.seq RETURNING q.key_id)
    INSERT INTO redrive.order_wakeup (key_id) SELECT g.key_id FROM gone g;
    RETURN NULL;
  END IF;
  IF OLD.disposition = 4 THEN
    INSERT INTO redrive.order_queue (seq, key_id, place)
    SELECT m.seq, m.key_id, m.place FROM redrive.order_member m WHERE m.seq = NEW.seq
    ORDER BY m.key_id & 1 DESC LIMIT 1
    ON CONFLICT DO NOTHING;
  END IF;
  INSERT INTO redrive.order_wakeup (key_id) SELECT q.key_id FROM redrive.order_queue q WHERE q.seq = NEW.seq;
  IF NEW.disposition = 4 THEN
    DELETE FROM redrive.order_queue q
    WHERE q.seq = NEW.seq
      AND q.key_id NOT IN (SELECT m.key_id FROM redrive.order_member m WHERE m.seq = NEW.seq AND m.blocks_when_dead = 1);
    RETURN NULL;
  END IF;
  UPDATE redrive.order_queue q SET place = NEW.available_at WHERE q.seq = NEW.seq AND q.key_id & 1 = 0;
  IF OLD.disposition <> 0 OR (NEW.hold = 0 AND OLD.hold <> 0) THEN
    UPDATE redrive.delivery_state s
    SET hold = CASE WHEN s.hold = 0 THEN 3 ELSE s.hold END,
        deadline_at = mod(s.deadline_at, blocked_offset) + blocked_offset,
        blocked_at = CASE WHEN s.deadline_at >= blocked_offset THEN s.blocked_at ELSE redrive.clock_us() END
    WHERE s.seq = NEW.seq;
  END IF;
  RETURN NULL;
END
$$;


CREATE FUNCTION redrive.order_digest(VARIADIC parts text[]) RETURNS bigint
    LANGUAGE plpgsql STABLE
    AS $$
DECLARE
  prefix  constant text := chr(92) || 'u';
  encoded text := to_jsonb(parts)::text;
BEGIN
  IF encoded COLLATE "C" ~ '[^ -~]' THEN
    SELECT string_agg(CASE WHEN code < 127 THEN c.letter
                           WHEN code < 65536 THEN prefix || lpad(to_hex(code), 4, '0')
                           ELSE prefix || to_hex(55232 + code / 1024) || prefix || to_hex(56320 + mod(code, 1024)) END,
                      '' ORDER BY c.o)
    INTO encoded
    FROM unnest(string_to_array(encoded, NULL)) WITH ORDINALITY c (letter, o), ascii(c.letter) code;
  END IF;
  RETURN redrive.number_of(sha256(convert_to(encoded, 'UTF8')));
END
$$;


CREATE FUNCTION redrive.order_left() RETURNS trigger
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    AS $$
BEGIN
  WITH gone AS (DELETE FROM redrive.order_queue q WHERE q.seq = OLD.seq RETURNING q.key_id)
  INSERT INTO redrive.order_wakeup (key_id) SELECT g.key_id FROM gone g;
  IF TG_OP = 'DELETE' THEN
    DELETE FROM redrive.order_member m WHERE m.seq = OLD.seq;
  END IF;
  RETURN NULL;
END
$$;


CREATE FUNCTION redrive.own_gates_of(of_seq bigint, of_handler text, of_destination text, of_tenant text) RETURNS SETOF redrive.gate
    LANGUAGE sql STABLE
    AS $$
  SELECT g.* FROM redrive.named_gates_of(of_handler, of_destination, of_tenant) g
  UNION ALL
  SELECT g.* FROM redrive.gate g
  WHERE (SELECT x.name FROM redrive.gate x   -- evaluated once, and usually null
         WHERE x.kind = 1 AND starts_with(x.name, 'django.') LIMIT 1) IS NOT NULL
    AND g.kind = 1 AND g.name = (SELECT o.pool FROM redrive.job_options o
                                 WHERE o.seq = of_seq AND starts_with(o.pool, 'django.') AND o.pool <> of_handler)
$$;


CREATE FUNCTION redrive.park(c redrive.claim, of_route bigint, of_lane integer, shares bigint[], flows bigint[], positions integer[]) RETURNS void
    LANGUAGE plpgsql
    AS $$
DECLARE
  budget  int := 500;
  i       int;
  places  tid[];
  any_seq bigint;
  wait    record;
BEGIN
  IF positions = '{}' OR NOT redrive.try_parking_lock() THEN
    RETURN;
  END IF;
  FOREACH i IN ARRAY positions LOOP
    SELECT array_agg(s.ctid), min(s.seq) INTO places, any_seq FROM (
      SELECT s.ctid, s.seq FROM redrive.delivery_state s
      WHERE s.disposition = 0 AND s.hold = 0 AND s.stage = 0 AND s.route = of_route AND s.lane = of_lane
        AND s.share = shares[i] AND s.flow BETWEEN flows[i] AND flows[i] AND s.available_at <= c.now_us
        AND s.ctid <> ALL (c.selected)
      ORDER BY s.flow, s.priority, s.available_at, s.seq LIMIT budget FOR UPDATE SKIP LOCKED) s;
    IF places IS NULL THEN
      PERFORM redrive.put_to_sleep(of_route, of_lane, shares[i:i], flows[i:i], c.now_us);
      CONTINUE;
    END IF;
    wait := redrive.longest_wait(any_seq, c.now_us);
    CONTINUE WHEN wait.awaits IS NULL;
    UPDATE redrive.delivery_state s SET stage = 1, parked = true WHERE s.ctid = ANY (places);
    INSERT INTO redrive.parked_flow (flow, lane, route, share, scope, awaits, check_at)
    VALUES (flows[i] # of_route # shares[i], of_lane, of_route, shares[i], wait.scope, wait.awaits, wait.check_at)
    ON CONFLICT (flow, lane) DO UPDATE SET scope = excluded.scope, awaits = excluded.awaits, check_at = excluded.check_at;
    budget := budget - cardinality(places);
    EXIT WHEN budget = 0;
  END LOOP;
END
$$;


CREATE FUNCTION redrive.parked_heads(after_route bigint, after_lane integer, after_share bigint, after_flow bigint, max_flows integer) RETURNS TABLE(route bigint, lane smallint, share bigint, flow bigint, seq bigint)
    LANGUAGE sql STABLE
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_sort TO 'off'
    SET jit TO 'off'
    AS $$
  WITH RECURSIVE head (route, lane, share, flow, seq) AS (
    SELECT after_route, after_lane::smallint, after_share, after_flow, NULL::bigint
    UNION ALL
    SELECT next.* FROM head h CROSS JOIN LATERAL (
      SELECT s.route, s.lane, s.share, s.flow, s.seq FROM redrive.delivery_state s
      WHERE s.disposition = 0 AND s.parked AND (s.route, s.lane, s.share, s.flow) > (h.route, h.lane, h.share, h.flow)
      ORDER BY s.route, s.lane, s.share, s.flow, s.priority, s.available_at, s.seq LIMIT 1) next)
  SELECT * FROM head h WHERE h.seq IS NOT NULL LIMIT max_flows
$$;


CREATE FUNCTION redrive.parking_summary(of_routes bigint[], OUT check_at bigint, OUT opens_at bigint, OUT is_draining boolean, OUT awaits_permit boolean, OUT woken_at bigint) RETURNS record
    LANGUAGE plpgsql STABLE
    AS $$
DECLARE
  earliest record;
BEGIN
  is_draining := false;
  awaits_permit := false;
  -- A table's size is known without a query, and is 0 unless it has had rows since it was last vacuumed.
  IF pg_relation_size('redrive.parking_wakeup') > 0 THEN
    woken_at := (SELECT w.written_at FROM redrive.parking_wakeup w ORDER BY w.target LIMIT 1);
  END IF;
  IF pg_relation_size('redrive.parked_flow') = 0 THEN
    RETURN;
  END IF;
  SELECT f.route, f.awaits, f.check_at INTO earliest FROM redrive.parked_flow f
  ORDER BY f.route, f.awaits, f.check_at LIMIT 1;
  WHILE FOUND LOOP
    IF earliest.route = ANY (of_routes) THEN
      check_at := least(check_at, earliest.check_at);
      opens_at := least(opens_at, CASE WHEN earliest.awaits > 0 THEN earliest.check_at END);
      is_draining := is_draining OR earliest.awaits = 0;
      awaits_permit := awaits_permit OR earliest.awaits = 2;
    END IF;
    SELECT f.route, f.awaits, f.check_at INTO earliest FROM redrive.parked_flow f
    WHERE (f.route, f.awaits) > (earliest.route, earliest.awaits) ORDER BY f.route, f.awaits, f.check_at LIMIT 1;
  END LOOP;
END
$$;


CREATE FUNCTION redrive.part(value boolean) RETURNS bytea
    LANGUAGE sql IMMUTABLE PARALLEL SAFE
    AS $$
  SELECT CASE WHEN value IS NULL THEN redrive.item('n', decode('', 'hex'))
              ELSE redrive.item('o', decode(CASE WHEN value THEN '01' ELSE '00' END, 'hex')) END
$$;


CREATE FUNCTION redrive.part(value bytea) RETURNS bytea
    LANGUAGE sql IMMUTABLE PARALLEL SAFE
    AS $$
  SELECT CASE WHEN value IS NULL THEN redrive.item('n', decode('', 'hex')) ELSE redrive.item('b', value) END
$$;


CREATE FUNCTION redrive.part(value numeric) RETURNS bytea
    LANGUAGE plpgsql IMMUTABLE PARALLEL SAFE
    AS $$
BEGIN
  IF value IS NULL THEN
    RETURN redrive.item('n', decode('', 'hex'));
  END IF;
  IF value = 'NaN' OR value <> trunc(value) THEN
    PERFORM redrive.bad_input('a number in a key must be an integer', 'pass fractional numbers as text');
  END IF;
  IF abs(value) >= 115792089237316195423570985008687907853269984665640564039457584007913129639936 THEN
    PERFORM redrive.bad_input('an integer key part is limited to 256 bits', 'pass it as text');
  END IF;
  RETURN redrive.item('i', redrive.utf8(trunc(value)::text));
END
$$;


CREATE FUNCTION redrive.part(value text) RETURNS bytea
    LANGUAGE sql IMMUTABLE PARALLEL SAFE
    AS $$
  SELECT CASE WHEN value IS NULL THEN redrive.item('n', decode('', 'hex'))
              ELSE redrive.item('s', redrive.utf8(value)) END
$$;


CREATE FUNCTION redrive.part(value uuid) RETURNS bytea
    LANGUAGE sql IMMUTABLE PARALLEL SAFE
    AS $$
  SELECT CASE WHEN value IS NULL THEN redrive.item('n', decode('', 'hex'))
              ELSE redrive.item('u', uuid_send(value)) END
$$;


CREATE FUNCTION redrive.pass_batch_roles(old_seq bigint, new_seq bigint, new_id bytea) RETURNS void
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    AS $$
BEGIN
  PERFORM redrive.require_merging();
  UPDATE redrive.batch_member SET seq = new_seq, delivery_id = new_id WHERE seq = old_seq;
  UPDATE redrive.batch_callback SET seq = new_seq, delivery_id = new_id WHERE seq = old_seq;
END
$$;


CREATE FUNCTION redrive.passable(f_limits text[], f_state integer[], g_gates bigint[], g_rooms integer[], mine integer) RETURNS integer
    LANGUAGE plpgsql
    AS $$
DECLARE
  tight int[] := '{}'; best int; total bigint := 0;
BEGIN
  FOR i IN 1 .. cardinality(f_state) LOOP
    CONTINUE WHEN f_state[i] >= 2;
    IF f_limits[i] IS NULL THEN
      RETURN mine;
    END IF;
    best := redrive.tightest(f_limits[i], g_gates, g_rooms);
    IF best <> ALL (tight) THEN
      tight := tight || best;
      total := total + g_rooms[best];
      EXIT WHEN total >= mine;
    END IF;
  END LOOP;
  RETURN greatest(1, least(mine, total));
END
$$;


CREATE FUNCTION redrive.paused_spans(of_handler text, of_tenant text) RETURNS text
    LANGUAGE plpgsql STABLE SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
BEGIN
  PERFORM redrive.require_merging();
  RETURN (SELECT coalesce(json_agg(json_build_array(CASE p.kind WHEN 2 THEN p.name END, p.paused_at,
                                                    coalesce(p.ended_at, p.until_at))), '[]')::text
          FROM redrive.pause p
          WHERE p.swept_at IS NULL AND p.stops_age = 1
            AND (p.kind IN (0, 2) OR (p.kind, p.name) IN ((1, of_handler), (3, of_tenant))));
END
$$;


CREATE FUNCTION redrive.payload_hash(content_type text, payload bytea) RETURNS bytea
    LANGUAGE sql IMMUTABLE PARALLEL SAFE
    AS $$
  SELECT sha256(redrive.utf8(content_type) || decode('00', 'hex') || payload)
$$;


CREATE FUNCTION redrive.pending_dead_letters(of_key bytea) RETURNS bigint[]
    LANGUAGE plpgsql STABLE SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    AS $$
DECLARE
  seqs constant bigint[] := ARRAY(SELECT i.seq FROM redrive.identity i WHERE i.delivery_id = (of_key)::bytea
UNION SELECT unnest(k.seq || translate(k.earlier, '[]', '{}')::bigint[]) FROM redrive.pending_key k WHERE k.key_id = (of_key)::bytea)
                            || ARRAY(SELECT x.seq FROM redrive.pending_key k CROSS JOIN redrive.delivery n CROSS JOIN redrive.dead_letter x
WHERE k.key_id = (of_key)::bytea AND n.seq = k.seq AND x.tenant = n.tenant AND x.state = 'open' AND x.handler || '' = n.handler
  AND (SELECT coalesce((SELECT e.event_key FROM redrive.event e WHERE e.event_seq = d.event_seq), d.key)
       FROM redrive.delivery d WHERE d.seq = x.seq)
    = coalesce((SELECT e.event_key FROM redrive.event e WHERE e.event_seq = n.event_seq), n.key));
BEGIN
  IF seqs <> '{}' THEN
    PERFORM redrive.require_merging();
  END IF;
  RETURN seqs;
END
$$;


CREATE FUNCTION redrive.policy_of(given json, inherited text, handler text, place text, OUT spec text, OUT version bigint, OUT max_attempts integer, OUT max_age bigint) RETURNS record
    LANGUAGE plpgsql
    AS $_$
DECLARE
  fields CONSTANT text[] := '{base,cap,count_throttled,factor,floor,jitter,max_age,max_attempts,on_unknown,retry_after_cap}';
  param  CONSTANT text := place || 'policy';
  values_of jsonb := coalesce('{"count_throttled": false}' || inherited::jsonb, '{}');
  name      text;
  member    json;
  omitted   text;
BEGIN
  IF json_typeof(redrive.small_argument(given, param)) <> 'object' THEN
    PERFORM redrive.bad_input(param || ' must be an object',
                               'pass retry policy fields, for example {"max_attempts": 5}');
  END IF;
  FOR name, member IN SELECT key, value FROM json_each(given) LOOP
    IF name <> ALL (fields) THEN
      PERFORM redrive.bad_input(param || ' has an unknown field', 'the fields are ' || array_to_string(fields, ', '));
    ELSIF json_typeof(member) = 'null' THEN
      CONTINUE;
    ELSIF name IN ('base', 'cap', 'floor', 'max_age', 'retry_after_cap') THEN
      member := to_json(redrive.policy_time(member, param || ': ' || name));
    END IF;
    values_of := values_of || jsonb_build_object(name, member);
  END LOOP;
  IF NOT values_of ?& fields THEN
    omitted := (SELECT string_agg(f, ', ') FROM unnest(fields) AS f WHERE NOT values_of ? f);
    PERFORM redrive.bad_input(place || 'no worker has registered a handler "' || handler || '"',
      'check the name, start a worker that has this handler, or add to the policy: ' || omitted);
  END IF;
  IF jsonb_typeof(values_of -> 'max_attempts') <> 'number' OR values_of ->> 'max_attempts' !~ '^-?[0-9]+$' THEN
    PERFORM redrive.bad_input(param || ': max_attempts must be an integer');
  ELSIF (values_of ->> 'max_attempts')::numeric NOT BETWEEN 1 AND 1000 THEN
    PERFORM redrive.bad_input(param || ': max_attempts is out of range', 'use 1 to 1000');
  ELSIF (values_of ->> 'max_age')::bigint = 0 THEN
    PERFORM redrive.bad_input(param || ': max_age is out of range', 'use a positive duration');
  ELSIF (values_of ->> 'floor')::bigint > (values_of ->> 'cap')::bigint THEN
    PERFORM redrive.bad_input(param || ': floor must not be more than cap',
                               'set both floor and cap, because an omitted field is inherited');
  ELSIF jsonb_typeof(values_of -> 'factor') <> 'number' OR (values_of ->> 'factor')::numeric NOT BETWEEN 1 AND 1000 THEN
    PERFORM redrive.bad_input(param || ': factor must be 1 to 1000');
  ELSIF coalesce(values_of ->> 'jitter', '') NOT IN ('full', 'equal', 'none') THEN
    PERFORM redrive.bad_input(param || ': jitter must be full, equal or none');
  ELSIF coalesce(values_of ->> 'on_unknown', '') NOT IN ('retry', 'hold', 'confirm') THEN
    PERFORM redrive.bad_input(param || ': on_unknown must be retry, hold or confirm');
  ELSIF jsonb_typeof(values_of -> 'count_throttled') <> 'boolean' THEN
    PERFORM redrive.bad_input(param || ': count_throttled must be true or false');
  END IF;
  IF values_of -> 'count_throttled' = 'false' THEN
    values_of := values_of - 'count_throttled';
  END IF;
  values_of := values_of - 'factor';
  spec := (SELECT '{' || string_agg('"' || f.key || '":' || f.value, ',' ORDER BY f.key COLLATE "C") || '}'
           FROM (SELECT n.key, n.value::text FROM jsonb_each(values_of) AS n UNION ALL
                 SELECT 'factor', redrive.canonical_float(coalesce(given ->> 'factor', inherited::json ->> 'factor'), param)) AS f);
  version := redrive.number_of(sha256(redrive.utf8(spec)));
  max_attempts := (values_of ->> 'max_attempts')::integer;
  max_age := (values_of ->> 'max_age')::bigint;
END
$_$;


CREATE FUNCTION redrive.policy_time(member json, param text) RETURNS bigint
    LANGUAGE plpgsql STABLE
    AS $$
DECLARE
  us numeric;
BEGIN
  IF json_typeof(member) <> 'string' AND member::jsonb <> '0' THEN
    PERFORM redrive.bad_input(param || ' must be text with a unit', 'for example "90 seconds" or "15 minutes"');
  END IF;
  us := round(extract(epoch FROM redrive.interval_of(member, param)) * 1000000);
  IF us NOT BETWEEN 0 AND 316224000000000 THEN    -- 3660 days
    PERFORM redrive.bad_input(param || ' is out of range', 'use a duration from zero to ten years');
  END IF;
  RETURN us;
END
$$;


CREATE FUNCTION redrive.pool_routes(of_handler text) RETURNS bigint[]
    LANGUAGE plpgsql STABLE
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_sort TO 'off'
    SET jit TO 'off'
    AS $$
BEGIN
  IF (SELECT max(o.seq) FROM redrive.job_options o) IS NULL THEN
    RETURN '{}';
  END IF;
  RETURN ARRAY(
    WITH RECURSIVE ready (route, seq) AS (
      SELECT -1::bigint, NULL::bigint
      UNION ALL
      SELECT n.* FROM ready r CROSS JOIN LATERAL (
        SELECT s.route, s.seq FROM redrive.delivery_state s
        WHERE s.disposition = 0 AND s.hold = 0 AND s.stage = 0 AND s.route > r.route
        ORDER BY s.route, s.lane, s.share LIMIT 1) n
    ), aside (route, seq) AS (
      SELECT -1::bigint, NULL::bigint
      UNION ALL
      SELECT n.* FROM aside r CROSS JOIN LATERAL (
        SELECT s.route, s.seq FROM redrive.delivery_state s
        WHERE s.disposition = 0 AND (s.stage <> 0 OR s.hold <> 0) AND s.route > r.route
        ORDER BY s.route, s.share LIMIT 1) n
    )
    SELECT r.route FROM (SELECT * FROM ready UNION ALL SELECT * FROM aside) r
    CROSS JOIN LATERAL (SELECT o.pool FROM redrive.job_options o WHERE o.seq = r.seq OFFSET 0) o
    WHERE o.pool IS NOT NULL
      AND ((SELECT d.handler FROM redrive.delivery d WHERE d.seq = r.seq) = of_handler
           OR (o.pool = of_handler AND starts_with(of_handler, 'django.'))));
END
$$;


CREATE FUNCTION redrive.possible_ids(handler text, tenant text, key json) RETURNS bytea[]
    LANGUAGE plpgsql IMMUTABLE
    AS $$
DECLARE
  canonical constant bytea := redrive.key_of(key);
  spelling  bytea;
  ids       bytea[];
  spellings bytea[] := redrive.key_spellings(CASE json_typeof(key) WHEN 'array' THEN key ELSE json_build_array(key) END);
BEGIN
  IF canonical <> ALL (spellings) THEN
    spellings := spellings || canonical;
  END IF;
  FOREACH spelling IN ARRAY spellings LOOP
    ids := ids || CASE WHEN handler IS NULL THEN redrive.event_id(tenant, spelling)
                       ELSE redrive.delivery_id(handler, tenant, spelling) END;
  END LOOP;
  RETURN ids;
END
$$;


CREATE FUNCTION redrive.priority_of(member json, place text) RETURNS integer
    LANGUAGE plpgsql IMMUTABLE
    AS $_$
BEGIN
  IF member IS NULL OR json_typeof(member) = 'null' THEN
    RETURN 2;
  ELSIF redrive.bare(member) !~ '^[0-3]$' THEN
    PERFORM redrive.bad_input(place || 'priority must be 0, 1, 2 or 3');
  END IF;
  RETURN redrive.bare(member)::integer;
END
$_$;


CREATE FUNCTION redrive.producer() RETURNS text
    LANGUAGE sql STABLE
    AS $$
  SELECT coalesce(nullif(current_setting('application_name'), ''), host(inet_client_addr()), 'local')
$$;


CREATE FUNCTION redrive.publish(event_type text, payload json DEFAULT NULL::json, event_id json DEFAULT NULL::json, tenant text DEFAULT 'default'::text, scope text DEFAULT NULL::text, content_type text DEFAULT 'application/json'::text, occurred_at timestamp with time zone DEFAULT NULL::timestamp with time zone, environment text DEFAULT NULL::text, body bytea DEFAULT NULL::bytea, delay interval DEFAULT NULL::interval, at timestamp with time zone DEFAULT NULL::timestamp with time zone, version integer DEFAULT NULL::integer, destination text DEFAULT NULL::text, sequence text DEFAULT NULL::text, on_dead text DEFAULT NULL::text, channels text[] DEFAULT NULL::text[], priority integer DEFAULT NULL::integer, if_pending text DEFAULT NULL::text, debounce interval DEFAULT NULL::interval, max_wait interval DEFAULT NULL::interval) RETURNS SETOF redrive.publication
    LANGUAGE plpgsql ROWS 1
    SET plan_cache_mode TO 'force_generic_plan'
    AS $$
DECLARE
  event record;
BEGIN
  event := redrive.event_of(event_type, payload, event_id, tenant, scope, content_type, occurred_at, body, '');
  event.head := redrive.with_event_options(event.head, delay, at, to_json(version), destination, '');
  event.head := redrive.with_sequence(event.head, to_json(sequence), on_dead, '');
  event.head := redrive.with_channels(event.head, to_json(channels), '');
  event.head := redrive.with_job_options(event.head, to_json(priority), if_pending, debounce, max_wait,
                                          num_nonnulls(delay, at) > 0, '');
  RETURN QUERY
  SELECT redrive.to_text('evt', p.event_id),
         redrive.require_accepted(p.decided, redrive.room_of(p.info), 1,
                                   format('event %s with ID %s', event_type, publish.event_id)),
         redrive.delivery_texts(p.delivery_ids), redrive.room_of(p.info)
  FROM redrive.publish_or_merge(environment, '[' || event.head || ']', event.id, event.hash, event.bytes,
                                 ARRAY[octet_length(event.bytes)], '{1}') AS p;
END
$$;


CREATE FUNCTION redrive.publish_events(env text, heads text, ids bytea, hashes bytea, payloads bytea, ends integer[], calls integer[], path text, producer text, mode integer DEFAULT 0, ceilings boolean DEFAULT true) RETURNS TABLE(ord integer, event_seq bigint, decided text, seqs bigint[], delivery_ids bytea[], info text)
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET plan_cache_mode TO 'force_generic_plan'
    SET jit TO 'off'
    AS $$
#variable_conflict use_column
DECLARE
  now_us   bigint := redrive.clock_us();
  again_us bigint := now_us - 2000000 - (mode >> 4) * 1000::bigint;
  n        int := coalesce(cardinality(ends), 0);
  wide     int := length(hashes) / nullif(n, 0);
  dealt    bigint[];
  fresh    bigint[];
  known    bigint[];
  verdicts text[];
  refused  int[] := '{}';
  opposed  int[] := '{}';
  turned   int[] := '{}';
  whys     text[] := '{}';
  over     record;
  flagged  bigint := 0;
  unsent   record;
  of_type  record;
  has_new_job boolean;
  has_target boolean := false;
  private  text[];                         -- the types that tenants must not get by subscription
  private_addressed text[];                -- and those that they must not get even if an event names their destination
  unlisted text[];                         -- the types that customers' endpoints must not get
  withheld jsonb := '{}';                  -- with explain, the info of each withheld event, by its seq
  made_calls int[];
  made_events bigint[];                    -- event seqs, delivery seqs and IDs of the new deliveries
  made_seqs   bigint[];
  made_ids    bytea[];
BEGIN
  PERFORM redrive.check_environment(env);
  IF mode & 12 > 0 THEN
    PERFORM set_config('lock_timeout', CASE WHEN mode & 4 = 4 THEN '50ms' ELSE '1s' END, true);
  END IF;
  FOR of_type IN
    SELECT h.type, array_remove(array_agg(h.target), NULL) AS targets, bool_and(h.is_listed) AS is_listed,
           bool_and(h.explain) AS explain
    FROM json_to_recordset(heads::json) AS h (type text, target text, is_listed boolean, explain boolean) GROUP BY h.type
  LOOP
    has_new_job := false;
    has_target := has_target OR of_type.targets <> '{}';
    IF of_type.targets <> '{}' THEN  -- a job protects the other events of its call
      has_new_job := EXISTS (SELECT FROM redrive.destination d
                             WHERE d.tenant = '' AND d.destination_id = ANY (of_type.targets) AND strpos(d.name, '~') = 0);
    END IF;
    IF NOT coalesce(of_type.is_listed, redrive.catalog_allows(of_type.type)) THEN
      unlisted := unlisted || of_type.type;
    ELSIF has_new_job THEN
      PERFORM redrive.check_job_type(of_type.type, of_type.is_listed, of_type.explain);
    END IF;
    IF redrive.is_private_type(of_type.type, false, has_new_job) THEN
      private := private || of_type.type;
      IF of_type.targets <> '{}' AND redrive.is_private_type(of_type.type, true, has_new_job) THEN
        private_addressed := private_addressed || of_type.type;
      END IF;
    END IF;
  END LOOP;
  LOOP
    verdicts := NULL;
    BEGIN
      WITH head AS MATERIALIZED (
        SELECT h.*, nextval('redrive.event_seq') AS event_seq, substr(ids, 16 * h.o::int - 15, 16) AS event_id,
               concat_ws(chr(10), h.tenant, h.type, h.envelope_version, coalesce(h.target, ''), h.channels) AS audience,
               nullif(greatest(coalesce(h.due, now_us + h.delay), now_us), now_us) AS delayed_until,
               substr(hashes, wide * (h.o::int - 1) + 1, wide) AS payload_hash,
               substr(payloads, coalesce(ends[h.o - 1], 0) + 1, ends[h.o] - coalesce(ends[h.o - 1], 0)) AS payload
        FROM ROWS FROM (json_to_recordset(heads::json) AS (
               key text, type text, tenant text, scope text, content_type text, envelope_version int,
               occurred_at bigint, target text, payload_version int, delay bigint, due bigint,
               channels text, priority int, deadline bigint, max_attempts int, hold int)) WITH ORDINALITY
             h (key, type, tenant, scope, content_type, envelope_version, occurred_at, target, payload_version, delay, due,
                channels, priority, deadline, max_attempts, hold, o)
      ), audience AS (
        SELECT DISTINCT h.audience, h.tenant, h.type, h.envelope_version AS version, h.target, h.channels FROM head h
      ), job_filter AS MATERIALIZED (
        SELECT s.filter FROM redrive.destination d,
             LATERAL (SELECT filter FROM redrive.subscription WHERE destination_id = d.destination_id OFFSET 0) s
        WHERE d.tenant = ''
      ), subscriber AS MATERIALIZED (
        SELECT a.audience, d.destination_id, d.scope, d.enabled, x.handler,
               coalesce((t.rule ->> 'policy_version')::bigint, d.policy_version) AS policy_version,
               coalesce((t.rule -> 'policy' ->> 'max_attempts')::int, d.max_attempts) AS max_attempts,
               coalesce((t.rule -> 'policy' ->> 'max_age')::bigint, d.max_age) AS max_age,
               redrive.route_of(x.handler, a.version) AS route,
               redrive.flow_of(x.handler, a.version, d.destination_id, a.tenant) AS flow,
               redrive.share_of(a.tenant) AS share
        FROM audience a,
             LATERAL (SELECT * FROM redrive.destination WHERE a.target IS NULL AND tenant IN (a.tenant, '')
                      UNION ALL
                      SELECT * FROM redrive.destination WHERE destination_id = a.target AND tenant || '' IN (a.tenant, '')
                      OFFSET 0) d,
             LATERAL (SELECT CASE d.tenant WHEN '' THEN 'http/' || a.type ELSE 'webhook' END) x (handler),
             LATERAL (SELECT CASE d.tenant WHEN '' THEN (   -- ServiceRules.rule_for in domain/services.py
                        SELECT r.rule
                        FROM jsonb_array_elements(d.settings::jsonb -> 'service' -> 'types') WITH ORDINALITY r (rule, o)
                        WHERE redrive.filter_matches(r.rule ->> 'pattern', a.type) ORDER BY r.o LIMIT 1) END
                      OFFSET 0) t (rule)
        WHERE CASE
          WHEN d.tenant = '' AND a.target IS NOT NULL THEN strpos(d.name, '~') = 0
          WHEN d.tenant <> '' AND NOT starts_with(a.type, 'redrive.')
               AND EXISTS (SELECT 1 FROM job_filter j WHERE redrive.filter_matches(j.filter, a.type)) THEN false
          WHEN d.tenant <> '' AND a.type = ANY (CASE WHEN a.target IS NULL THEN private ELSE private_addressed END) THEN false
          WHEN a.type = ANY (unlisted) AND redrive.is_endpoint(d.destination_id) THEN false
          WHEN a.target IS NULL AND strpos(d.settings, '"channels":') > 0
               AND (d.settings::jsonb -> 'channels' ?| coalesce(string_to_array(a.channels, ' '), '{}')) IS FALSE THEN false
          ELSE coalesce((SELECT bool_or(redrive.filter_matches(s.filter, a.type)) FROM redrive.subscription s
                         WHERE s.destination_id = d.destination_id), d.tenant <> '')
          END
      ), fan AS (
        SELECT s.audience, count(*)::int AS width FROM subscriber s GROUP BY 1
      ), new AS (
        INSERT INTO redrive.event (event_seq, accepted_at, occurred_at, envelope_version, fan_out, event_id, event_key,
                                    event_type, tenant, scope, content_type, payload_hash, payload, destination,
                                    payload_version, delayed_until, channels)
        SELECT h.event_seq, now_us, h.occurred_at, h.envelope_version, coalesce(f.width, 0),
               h.event_id, h.key, h.type, h.tenant, h.scope, h.content_type, h.payload_hash, h.payload, h.target,
               h.payload_version, h.delayed_until, h.channels
        FROM head h
        LEFT JOIN fan f ON f.audience = h.audience
        WHERE refused = '{}' OR calls[h.o] <> ALL (refused)
        ORDER BY h.event_id, h.o
        ON CONFLICT (event_id) DO NOTHING
        RETURNING event.event_seq
      ), item AS MATERIALIZED (
        SELECT nextval('redrive.delivery_seq') AS seq, w.*, coalesce(w.deadline, w.due_at + w.max_age) AS deadline_at,
               redrive.webhook_delivery_id(w.tenant, w.event_id, w.destination_id) AS delivery_id,
               CASE WHEN w.inherited_hold > 1 THEN w.inherited_hold WHEN w.enabled = 1 THEN 0 ELSE 1 END AS hold
        FROM (SELECT h.event_seq, h.event_id, h.key, h.tenant, h.content_type, h.envelope_version, h.payload_hash,
                     coalesce(h.scope, s.scope) AS scope, s.destination_id, s.enabled, s.policy_version,
                     least(h.max_attempts, s.max_attempts) AS max_attempts, s.max_age, s.handler, s.route, s.flow, s.share,
                     coalesce(h.delayed_until, now_us) AS due_at, coalesce(h.priority, 2) AS priority, h.deadline,
                     h.hold AS inherited_hold
              FROM head h
              JOIN subscriber s ON s.audience = h.audience
              WHERE (h.event_seq IN (SELECT new.event_seq FROM new)) IS TRUE
              ORDER BY h.o, s.destination_id) w
      ), taken AS (
        INSERT INTO redrive.identity (seq, first_seen, delivery_id, payload_hash)
        SELECT i.seq, now_us, i.delivery_id, i.payload_hash FROM item i ORDER BY i.delivery_id
        ON CONFLICT (delivery_id) DO NOTHING
        RETURNING identity.seq
      ), made AS MATERIALIZED (
        SELECT i.* FROM item i WHERE (i.seq IN (SELECT taken.seq FROM taken)) IS TRUE
      ), fact AS (
        INSERT INTO redrive.delivery (seq, event_seq, policy_version, deadline_at, first_queued_at, first_due_at,
                                       max_attempts, envelope_version, first_hold, delivery_id, payload_hash, handler,
                                       tenant, scope, destination, key, content_type)
        SELECT i.seq, i.event_seq, i.policy_version, i.deadline_at, now_us, i.due_at, i.max_attempts, i.envelope_version,
               i.hold, i.delivery_id, i.payload_hash, i.handler, i.tenant, i.scope, i.destination_id, i.key,
               i.content_type
        FROM made i ORDER BY i.seq
      ), state AS (
        INSERT INTO redrive.delivery_state (seq, route, flow, share, deadline_at, available_at, fence, generation,
                                             attempt, max_attempts, lane, priority, disposition, hold, stage, is_sensitive)
        SELECT i.seq, i.route, i.flow, i.share, i.deadline_at, i.due_at, 0, 0, 0, i.max_attempts, 0, i.priority, 0, i.hold,
               (i.due_at > now_us)::int, nullif(i.content_type LIKE 'application/vnd.redrive.encrypted%', false)::int
        FROM made i ORDER BY i.seq
      )
      SELECT (SELECT array_agg(h.event_seq ORDER BY h.o) FROM head h), (SELECT array_agg(new.event_seq) FROM new),
             array_agg(i.event_seq), array_agg(i.seq), array_agg(i.delivery_id)
      INTO dealt, fresh, made_events, made_seqs, made_ids
      FROM made i;
      IF coalesce(cardinality(fresh), 0) < n THEN
        fresh := coalesce(fresh, '{}');
        SELECT array_agg(x.event_seq ORDER BY i.o),
               array_agg(CASE WHEN i.o = ANY (opposed)
                                OR ((x.payload_hash <> substr(hashes, wide * (i.o::int - 1) + 1, wide)
                                     OR x.event_type <> i.type OR x.destination IS DISTINCT FROM i.target
                                     OR x.payload_version IS DISTINCT FROM i.payload_version
                                     OR x.channels IS DISTINCT FROM i.channels)
                                    AND x.event_seq IS NOT NULL AND NOT i.seq = ANY (fresh)) THEN 'conflict'
                              WHEN i.seq = ANY (fresh) OR calls[i.o] = ANY (refused) AND x.event_seq IS NULL THEN 'created'
                              WHEN x.event_seq IS NULL THEN 'gone'
                              WHEN mode & 1 = 1 AND x.accepted_at >= again_us THEN 'again'
                              ELSE 'duplicate' END ORDER BY i.o)
        INTO known, verdicts
        FROM ROWS FROM (unnest(dealt),
                        json_to_recordset(heads::json) AS (type text, target text, payload_version int, channels text))
             WITH ORDINALITY i (seq, type, target, payload_version, channels, o)
        LEFT JOIN redrive.known_events(ids) x ON x.o = i.o;
        -- gone: ledger retention has since deleted the existing row, so retry the insert.
        IF EXISTS (SELECT 1 FROM unnest(verdicts, calls) v (decided, call)
                   WHERE v.decided = 'gone' OR (v.decided = 'conflict' AND v.call <> ALL (refused))) THEN
          opposed := ARRAY(SELECT v.o FROM unnest(verdicts) WITH ORDINALITY v (decided, o) WHERE v.decided = 'conflict');
          refused := refused || ARRAY(SELECT DISTINCT v.call FROM unnest(verdicts, calls) v (decided, call)
                                      WHERE v.decided = 'conflict' AND v.call <> ALL (refused));
          RAISE EXCEPTION USING ERRCODE = 'RD001';
        END IF;
      END IF;
      IF ceilings AND redrive.has_ceilings() THEN
        made_calls := ARRAY(SELECT calls[u.o] FROM unnest(made_events) WITH ORDINALITY m (event_seq, n)
                            JOIN unnest(dealt) WITH ORDINALITY u (event_seq, o) ON u.event_seq = m.event_seq
                            ORDER BY m.n);
        SELECT array_agg(a.call ORDER BY a.call) FILTER (WHERE a.call IS NOT NULL) AS calls,
               array_agg(redrive.refusal(a.kind, a.name, a.ceiling, a.waiting, a.needed, a.room_us, a.called,
                                             a.opens_at, a.measured)
                         ORDER BY a.call) FILTER (WHERE a.call IS NOT NULL) AS whys,
               array_agg(a.seq ORDER BY a.seq, a.kind) FILTER (WHERE a.call IS NULL) AS seqs,
               array_agg(redrive.flag_reason(a.kind, a.called, a.ceiling, a.waiting)
                         ORDER BY a.seq, a.kind) FILTER (WHERE a.call IS NULL) AS texts
        INTO over
        FROM redrive.admit(made_seqs, made_calls, now_us) a;
        IF over.calls IS NOT NULL THEN
          turned := turned || over.calls;
          whys := whys || over.whys;
          refused := refused || turned;
          RAISE EXCEPTION USING ERRCODE = 'RD001';
        ELSIF over.seqs IS NOT NULL THEN
          flagged := cardinality(over.seqs);
          INSERT INTO redrive.transition (seq, at, kind, generation, fence, reason)
          SELECT u.seq, now_us, 'over_ceiling', 0, 0, u.reason FROM unnest(over.seqs, over.texts) u (seq, reason);
        END IF;
      END IF;
      EXIT;
    EXCEPTION WHEN SQLSTATE 'RD001' THEN
      NULL;
    END;
  END LOOP;
  IF mode & 2 = 2 THEN
    PERFORM pg_notify('redrive', '');
  END IF;
  -- The application's transaction may roll back, so the Python library counts its rejections instead.
  IF turned <> '{}' AND path <> 'connection' THEN
    PERFORM redrive.count_rejections('too_much_waiting', cardinality(turned));
  END IF;
  IF flagged > 0 THEN
    PERFORM redrive.count_rejections('over_ceiling', flagged);
  END IF;
  IF (private IS NOT NULL OR unlisted IS NOT NULL OR has_target) AND fresh IS DISTINCT FROM made_events THEN
    FOR unsent IN
      SELECT array_agg(h.seq) AS seqs, x.withheld_as, x.message, x.hint
      FROM ROWS FROM (unnest(dealt), json_to_recordset(heads::json) AS (type text, tenant text, target text))
           h (seq, type, tenant, target),
           LATERAL redrive.explain_no_delivery(h.type, h.tenant, h.target, h.type = ANY (unlisted)) x
      WHERE (h.seq IN (SELECT unnest(fresh) EXCEPT SELECT unnest(made_events))) IS TRUE AND x.message IS NOT NULL
      GROUP BY x.withheld_as, x.message, x.hint
    LOOP
      IF unsent.withheld_as IS NOT NULL AND heads::json -> 0 ->> 'explain' = 'true' THEN  -- the library logs its own warning
        withheld := withheld || (SELECT jsonb_object_agg(s, unsent.withheld_as) FROM unnest(unsent.seqs) s);
      ELSIF unsent.withheld_as IS NOT NULL OR path = 'sql' THEN
        RAISE WARNING 'redrive: %', unsent.message USING HINT = unsent.hint;
      END IF;
    END LOOP;
  END IF;
  IF verdicts IS NULL THEN
    RETURN QUERY
    SELECT u.o::int, u.seq, 'created', coalesce(m.seqs, '{}'), coalesce(m.ids, '{}'), withheld ->> u.seq::text
    FROM unnest(dealt) WITH ORDINALITY u (seq, o)
    LEFT JOIN (SELECT x.event_seq, array_agg(x.seq ORDER BY x.seq) AS seqs, array_agg(x.id ORDER BY x.seq) AS ids
               FROM unnest(made_events, made_seqs, made_ids) x (event_seq, seq, id) GROUP BY x.event_seq) m
      ON m.event_seq = u.seq
    ORDER BY u.o;
    RETURN;
  END IF;
  -- Record a duplicate or conflict against every delivery of the first publish.
  PERFORM redrive.note_repeats(array_agg(d.seq ORDER BY u.o, d.seq), array_agg(u.decided ORDER BY u.o, d.seq),
                                now_us, publish_events.path, publish_events.producer)
  FROM unnest(known, verdicts, calls) WITH ORDINALITY u (seq, decided, call, o)
  JOIN redrive.deliveries_of(known) d ON d.event_seq = u.seq
  WHERE u.decided = 'conflict' OR (u.decided = 'duplicate' AND u.call <> ALL (refused))
  HAVING count(*) > 0;
  -- An event without deliveries has nothing to record a conflict against, so only count it.
  INSERT INTO redrive.rejection AS r (code, session, count)
  SELECT 'conflict', pg_backend_pid(), count(*)
  FROM unnest(known, verdicts) u (seq, decided)
  WHERE u.decided = 'conflict' AND u.seq NOT IN (SELECT d.event_seq FROM redrive.deliveries_of(known) d)
  HAVING count(*) > 0
  ON CONFLICT (code, session) DO UPDATE SET count = r.count + excluded.count;
  RETURN QUERY
  SELECT u.o::int, coalesce(u.seq, 0),
         CASE WHEN u.decided <> 'conflict' AND u.call = ANY (turned) THEN 'refused'
              WHEN u.decided = 'again' THEN 'created' ELSE u.decided END,
         coalesce(m.seqs, '{}'), coalesce(m.ids, '{}'),
         coalesce(whys[array_position(turned, u.call)], withheld ->> u.seq::text)
  FROM unnest(known, verdicts, calls) WITH ORDINALITY u (seq, decided, call, o)
  LEFT JOIN (SELECT d.event_seq, array_agg(d.seq ORDER BY d.seq) AS seqs, array_agg(d.delivery_id ORDER BY d.seq) AS ids
             FROM redrive.deliveries_of(known) d GROUP BY d.event_seq) m ON m.event_seq = u.seq
  ORDER BY u.o;
END
$$;


CREATE FUNCTION redrive.publish_in_order(env text, heads text, ids bytea, hashes bytea, payloads bytea, ends integer[], calls integer[]) RETURNS TABLE(ord integer, decided text, delivery_ids bytea[], info text)
    LANGUAGE plpgsql
    AS $$
DECLARE
  parsed    constant jsonb := CASE WHEN strpos(heads, '"ordering"') > 0 THEN heads END;
  seqs      bigint[];
  new_seqs  bigint[];
  orderings jsonb[];
BEGIN
  FOR ord, decided, delivery_ids, info, seqs IN
    SELECT p.ord, p.decided, p.delivery_ids, p.info, p.seqs
    FROM redrive.publish_events(env, heads, ids, hashes, payloads, ends, calls, 'sql', redrive.producer(), redrive.wake()) p
  LOOP
    IF decided = 'created' AND seqs <> '{}' AND parsed -> (ord - 1) ? 'ordering' THEN
      new_seqs := new_seqs || seqs;
      orderings := orderings || array_fill(parsed -> (ord - 1) -> 'ordering', ARRAY[cardinality(seqs)]);
    END IF;
    RETURN NEXT;
  END LOOP;
  PERFORM redrive.enrol_new(new_seqs, orderings);
END
$$;


CREATE FUNCTION redrive.publish_items(items json, environment text, bodies_in_base64 boolean) RETURNS SETOF redrive.numbered_publication
    LANGUAGE plpgsql
    SET plan_cache_mode TO 'force_generic_plan'
    AS $$
DECLARE
  batch record;
BEGIN
  SELECT '[' || string_agg(s.head, ',' ORDER BY s.n) || ']' AS heads, array_agg(s.n ORDER BY s.n) AS calls,
         string_agg(s.id, decode('', 'hex') ORDER BY s.n) AS id_bytes,
         string_agg(s.hash, decode('', 'hex') ORDER BY s.n) AS hashes,
         string_agg(s.bytes, decode('', 'hex') ORDER BY s.n) AS bodies, array_agg(s.stop ORDER BY s.n) AS ends
  INTO batch
  FROM (
    SELECT b.n, e.id, e.hash, e.bytes, sum(octet_length(e.bytes)) OVER (ORDER BY b.n)::integer AS stop,
           redrive.with_job_options(
             redrive.with_sequence(
               redrive.with_event_options(
                 redrive.with_channels(e.head, redrive.member_of(b.members, b.vals, 'channels'), b.place),
                 t.delay, t.at, redrive.member_of(b.members, b.vals, 'version'),
                 redrive.text_of(redrive.member_of(b.members, b.vals, 'destination'), b.place || 'destination'),
                 b.place),
               redrive.member_of(b.members, b.vals, 'sequence'),
               redrive.text_of(redrive.member_of(b.members, b.vals, 'on_dead'), b.place || 'on_dead'), b.place),
             redrive.member_of(b.members, b.vals, 'priority'),
             redrive.text_of(redrive.member_of(b.members, b.vals, 'if_pending'), b.place || 'if_pending'),
             redrive.interval_of(redrive.member_of(b.members, b.vals, 'debounce'), b.place || 'debounce'),
             redrive.interval_of(redrive.member_of(b.members, b.vals, 'max_wait'), b.place || 'max_wait'),
             num_nonnulls(t.delay, t.at) > 0, b.place) AS head
    FROM redrive.batch_of(
           items,
           '{event_type, payload, event_id, tenant, scope, content_type, occurred_at, body, delay, at, version, destination,
             sequence, on_dead, channels, priority, if_pending, debounce, max_wait}')
           AS b,
         LATERAL (SELECT redrive.interval_of(redrive.member_of(b.members, b.vals, 'delay'), b.place || 'delay'),
                         redrive.instant_of(redrive.member_of(b.members, b.vals, 'at'), b.place || 'at')
                  OFFSET 0) AS t (delay, at),
         LATERAL redrive.event_of(
           redrive.text_of(redrive.member_of(b.members, b.vals, 'event_type'), b.place || 'event_type'),
           redrive.member_of(b.members, b.vals, 'payload'),
           redrive.member_of(b.members, b.vals, 'event_id'),
           redrive.text_of(coalesce(redrive.member_of(b.members, b.vals, 'tenant'), '"default"'), b.place || 'tenant'),
           redrive.text_of(redrive.member_of(b.members, b.vals, 'scope'), b.place || 'scope'),
           coalesce(redrive.text_of(redrive.member_of(b.members, b.vals, 'content_type'), b.place || 'content_type'),
                    'application/json'),
           redrive.instant_of(redrive.member_of(b.members, b.vals, 'occurred_at'), b.place || 'occurred_at'),
           CASE WHEN bodies_in_base64 THEN decode(redrive.member_of(b.members, b.vals, 'body') #>> '{}', 'base64')
                ELSE redrive.bytes_of(redrive.member_of(b.members, b.vals, 'body'), b.place || 'body') END,
           b.place) AS e
  ) AS s;
  IF batch.calls IS NOT NULL THEN
    RETURN QUERY
    SELECT p.ord, redrive.to_text('evt', p.event_id), p.decided,
           redrive.delivery_texts(p.delivery_ids), redrive.room_of(p.info)
    FROM redrive.publish_or_merge(environment, batch.heads, batch.id_bytes, batch.hashes, batch.bodies, batch.ends,
                                   batch.calls) AS p
    ORDER BY p.ord;
  END IF;
END
$$;


CREATE FUNCTION redrive.publish_many(items json, environment text DEFAULT NULL::text) RETURNS SETOF redrive.numbered_publication
    LANGUAGE plpgsql
    SET plan_cache_mode TO 'force_generic_plan'
    AS $$
BEGIN
  RETURN QUERY
  SELECT p.n, p.event_id, redrive.require_accepted(p.decided, p.room_in, p.n, 'item ' || p.n), p.deliveries, p.room_in
  FROM redrive.publish_items(items, environment, bodies_in_base64 => false) AS p;
END
$$;


CREATE FUNCTION redrive.publish_or_merge(env text, heads text, ids bytea, hashes bytea, payloads bytea, ends integer[], calls integer[]) RETURNS TABLE(ord integer, event_id bytea, decided text, delivery_ids bytea[], info text)
    LANGUAGE plpgsql
    AS $$
DECLARE
  hash_length constant int := length(hashes) / cardinality(ends);
  head        jsonb;
  hash        bytea;
  body        bytea;
BEGIN
  IF strpos(heads, '"merge": {') = 0 THEN
    RETURN QUERY
    SELECT p.ord, substr(ids, 16 * p.ord - 15, 16), p.decided, p.delivery_ids, p.info
    FROM redrive.publish_in_order(env, heads, ids, hashes, payloads, ends, calls) p;
    RETURN;
  END IF;
  PERFORM redrive.check_environment(env);
  FOR head, ord IN SELECT * FROM jsonb_array_elements(heads::jsonb) WITH ORDINALITY LOOP
    event_id := substr(ids, 16 * ord - 15, 16);
    hash := substr(hashes, hash_length * (ord - 1) + 1, hash_length);
    body := substr(payloads, coalesce(ends[ord - 1], 0) + 1, ends[ord] - coalesce(ends[ord - 1], 0));
    IF head ? 'merge' THEN
      SELECT * INTO event_id, decided, delivery_ids, info FROM redrive.merge_http_job(head, event_id, hash, body);
    ELSE
      SELECT p.decided, p.delivery_ids, p.info INTO decided, delivery_ids, info
      FROM redrive.publish_in_order(env, jsonb_build_array(head)::text, event_id, hash, body, ARRAY[length(body)], '{1}') p;
    END IF;
    RETURN NEXT;
  END LOOP;
END
$$;


CREATE FUNCTION redrive.put_to_sleep(of_route bigint, of_lane integer, shares bigint[], flows bigint[], now_us bigint) RETURNS void
    LANGUAGE plpgsql
    AS $$
BEGIN
  UPDATE redrive.delivery_state s SET stage = 1
  WHERE s.stage = 0 AND s.disposition + 0 = 0 AND s.ctid = ANY (ARRAY(
    SELECT early.ctid FROM unnest(shares, flows) c (share, flow) CROSS JOIN LATERAL (
      SELECT s.ctid FROM redrive.delivery_state s
      WHERE s.disposition = 0 AND s.hold = 0 AND s.stage = 0 AND s.route = of_route AND s.lane = of_lane
        AND s.share = c.share AND s.flow BETWEEN c.flow AND c.flow AND s.available_at > now_us
      ORDER BY s.flow, s.priority, s.available_at LIMIT 500 FOR UPDATE SKIP LOCKED) early));
END
$$;


CREATE FUNCTION redrive.queue_celery_cancellation() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    AS $$
BEGIN
  UPDATE redrive.job_options SET expiry_check_at = redrive.clock_us()
  WHERE TG_TABLE_SCHEMA = 'redrive'  -- any role can attach this function to a table of its own
    AND seq = NEW.seq AND strpos(options, '"on_failure":"redrive.celery.on_failure"') > 0;
  IF FOUND THEN
    INSERT INTO redrive.celery_state (id, kind, part, tenant, seq, status, value, updated_at)
    SELECT delivery_id, 'cancelled', '', tenant, seq, content_type, convert_from(payload, 'UTF8'), first_queued_at
    FROM redrive.delivery WHERE seq = NEW.seq AND length(payload) > 0 ON CONFLICT DO NOTHING;
  END IF;
  RETURN NULL;
END
$$;


CREATE FUNCTION redrive.quotas_fit(limits text[], quotas integer[], gates bigint[], rooms integer[]) RETURNS boolean
    LANGUAGE plpgsql IMMUTABLE
    AS $$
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


CREATE FUNCTION redrive.record_type_use() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
DECLARE
  first_use record;
  for_jobs  boolean;
  now_us    constant bigint := extract(epoch FROM clock_timestamp()) * 1000000;
BEGIN
  IF TG_TABLE_SCHEMA <> 'redrive' THEN  -- any role can attach this function to a table of its own
    RETURN NULL;
  END IF;
  FOR first_use IN
    SELECT e.event_type, e.tenant, e.destination FROM published e
    WHERE e.fan_out > 0 AND e.event_type NOT LIKE 'redrive.%'
      AND e.event_key NOT LIKE 'redrive/example/%'  -- customers choose the types of their examples
      AND NOT EXISTS (
        SELECT FROM redrive.event_type_use u
        WHERE u.event_type = e.event_type AND u.is_addressed = (e.destination IS NOT NULL)::int
          AND u.tenant || '' IN ('', e.tenant)
          -- Only an admin can change who gets an event without a destination, and that updates the record.
          AND (e.destination IS NULL OR u.is_job = (SELECT (d.tenant = '')::int FROM redrive.destination d
                                                    WHERE d.destination_id = e.destination))
        OFFSET 0)
  LOOP
    -- Reading the event's deliveries instead would conflict with every other publish at SERIALIZABLE.
    for_jobs := EXISTS (
      SELECT FROM redrive.destination d
      WHERE d.tenant = '' AND coalesce(d.destination_id = first_use.destination, EXISTS (
        SELECT FROM redrive.subscription s
        WHERE s.destination_id = d.destination_id AND redrive.filter_matches(s.filter, first_use.event_type))));
    INSERT INTO redrive.event_type_use
    SELECT first_use.event_type, for_jobs::int, (first_use.destination IS NOT NULL)::int,
           CASE WHEN NOT for_jobs AND NOT EXISTS (
             SELECT FROM redrive.event_type_use u WHERE u.event_type = first_use.event_type AND u.tenant <> first_use.tenant
           ) THEN first_use.tenant ELSE '' END, now_us
    ON CONFLICT DO NOTHING;
  END LOOP;
  RETURN NULL;
END
$$;


CREATE FUNCTION redrive.redrive_is_frozen() RETURNS trigger
    LANGUAGE plpgsql
    AS $$
BEGIN
  IF EXISTS (SELECT 1 FROM added a JOIN redrive.redrive r ON r.redrive = a.redrive WHERE r.state <> 'freezing') THEN
    RAISE EXCEPTION 'redrive: what was planned does not change' USING ERRCODE = 'check_violation';
  END IF;
  RETURN NULL;
END
$$;


CREATE FUNCTION redrive.refresh_plans() RETURNS void
    LANGUAGE plpgsql
    AS $$
DECLARE
  size constant text := CASE WHEN pg_relation_size('redrive.delivery_state') < 131072
                               OR pg_relation_size('redrive.delivery') < 131072 THEN 'small' ELSE 'large' END;
  planned constant text := current_setting('redrive.plans_of_redrive', true);
BEGIN
  IF planned IS DISTINCT FROM size THEN
    IF planned IS NOT NULL THEN
      DISCARD PLANS;
    END IF;
    PERFORM set_config('redrive.plans_of_redrive', size, false);
  END IF;
END
$$;


CREATE FUNCTION redrive.refusal(kind integer, name text, ceiling bigint, waiting bigint, needed bigint, room_us bigint, called text, opens_at bigint, measured boolean) RETURNS text
    LANGUAGE sql IMMUTABLE
    AS $$
  SELECT json_build_object('kind', kind, 'name', name, 'ceiling', ceiling, 'waiting', waiting, 'needed', needed,
                           'room_us', room_us, 'called', called, 'opens_at', opens_at, 'measured', measured)::text
$$;


CREATE FUNCTION redrive.refuse() RETURNS trigger
    LANGUAGE plpgsql
    AS $$
BEGIN
  RAISE EXCEPTION 'redrive: %', TG_ARGV[0] USING ERRCODE = 'check_violation';
END
$$;


CREATE FUNCTION redrive.refuse_payload_size(bytes bigint, what text, is_partial boolean) RETURNS void
    LANGUAGE sql
    AS $$
  SELECT redrive.bad_input(
    format('%s is %s%s bytes, the limit is %s', what, CASE WHEN is_partial THEN 'at least ' END, bytes,
           redrive.max_payload_bytes()),
    'send a reference to the data, or raise the setting redrive.max_payload_bytes')
$$;


CREATE FUNCTION redrive.reject_call(reason text, details json DEFAULT NULL::json) RETURNS void
    LANGUAGE plpgsql
    AS $$
BEGIN
  RAISE EXCEPTION USING ERRCODE = 'RD010', MESSAGE = json_build_array(reason, details)::text;
END
$$;


CREATE FUNCTION redrive.repeat_lines(of_routes bigint[], OUT l_route bigint[], OUT l_lane integer[]) RETURNS record
    LANGUAGE plpgsql STABLE
    AS $$
BEGIN
  WITH RECURSIVE line (route, lane) AS (
    SELECT 9223372036854775807, 3::smallint
    UNION ALL
    SELECT x.route, x.lane FROM line l CROSS JOIN LATERAL (
      SELECT s.route, s.lane FROM redrive.delivery_state s
      WHERE s.lane + 0 > 0 AND s.disposition + 0 = 0 AND s.hold + 0 = 0 AND s.stage + 0 = 0
        AND (s.route, s.lane) < (l.route, l.lane)
      ORDER BY s.route DESC, s.lane DESC LIMIT 1) x)
  SELECT coalesce(array_agg(l.route ORDER BY array_position(of_routes, l.route), l.lane DESC), '{}'),
         coalesce(array_agg(l.lane ORDER BY array_position(of_routes, l.route), l.lane DESC), '{}')
  INTO l_route, l_lane
  FROM line l WHERE l.route = ANY (of_routes);
END
$$;


CREATE FUNCTION redrive.replacement(part jsonb, draft redrive.delivery_kind, job record, old_ordering jsonb, new_due bigint, new_end bigint) RETURNS jsonb
    LANGUAGE plpgsql
    AS $$
DECLARE
  old_options  constant jsonb := coalesce(job.options::jsonb, '{}') - 'priority' - 'earliest_expiry';
  own_options  constant jsonb := coalesce((part ->> 'options')::json #>> '{0, 1}', '{}')::jsonb - 'priority';
  new_options  jsonb := old_options - 'callbacks' || own_options - 'expires';  -- callbacks describe where a call came from
  new_ordering jsonb := nullif(part #> '{orderings, 0}', 'null');
  old_place    bigint;
  keeps_order  boolean;
  named_pool   text;
  is_unchanged constant boolean :=
    (job.payload_hash, job.envelope_version, job.scope, job.destination, job.priority, old_options) IS NOT DISTINCT FROM
    (decode(part ->> 'hashes', 'hex'), draft.envelope_version, draft.scope, draft.destination, draft.priority, new_options);
BEGIN
  IF is_unchanged AND new_ordering IS NULL AND job.fence = 0 THEN
    RETURN NULL;
  END IF;
  IF own_options ? 'expires' THEN  -- the successor starts with the pending job's expiry
    new_options := '{"expires": [null, null]}' || new_options;
  END IF;
  IF job.is_ordered THEN
    SELECT jsonb_build_object('lock', max(m.name) FILTER (WHERE m.key_id & 1 = 0),
                              'sequence', max(m.name) FILTER (WHERE m.key_id & 1 = 1),
                              'blocks_when_dead', max(m.blocks_when_dead) = 1),
           max(m.place) FILTER (WHERE m.key_id & 1 = 1)
    INTO old_ordering, old_place FROM (SELECT key_id, name, place, blocks_when_dead FROM redrive.order_member WHERE seq = (job.seq)::bigint ORDER BY key_id & 1 DESC) m HAVING count(*) > 0;
  END IF;
  old_ordering := nullif(old_ordering, 'null') || '{"position": null}';
  -- A call that omits on_dead has a null blocks_when_dead, which matches either setting.
  keeps_order := new_ordering IS NULL OR (old_ordering @> jsonb_strip_nulls(new_ordering)
    AND (new_ordering ->> 'lock', new_ordering ->> 'sequence') IS NOT DISTINCT FROM
        (old_ordering ->> 'lock', old_ordering ->> 'sequence'));
  IF part #>> '{merge, mode}' = 'keep' OR (is_unchanged AND keeps_order) THEN
    IF job.fence = 0 THEN
      RETURN NULL;
    END IF;
    -- A renewal: only the ID changes.
    SELECT job.envelope_version, job.scope, job.destination, job.priority, s.route, s.flow
    INTO draft.envelope_version, draft.scope, draft.destination, draft.priority, draft.route, draft.flow
    FROM redrive.delivery_state s WHERE s.seq = job.seq;
    new_options := old_options;
    new_ordering := old_ordering || jsonb_build_object('position', old_place);
  END IF;
  named_pool := nullif(new_options ->> 'pool', 'default');
  draft.due := new_due;
  draft.deadline := new_end;
  draft.max_attempts := least(job.attempts_left, draft.max_attempts);
  draft.hold := CASE job.hold WHEN 3 THEN 0 ELSE job.hold END;
  IF named_pool IS NOT NULL THEN
    draft.route := redrive.route_of(draft.handler || '@' || named_pool || '/' || draft.priority, draft.envelope_version);
  END IF;
  RETURN part || jsonb_build_object(
    'kinds', json_build_array(draft)::text,
    'orderings', jsonb_build_array(coalesce(new_ordering, old_ordering)),
    'options', CASE WHEN new_options <> '{}' THEN json_build_array(json_build_array(
      named_pool, (new_options || jsonb_build_object('priority', draft.priority))::text))::text END);
END
$$;


CREATE FUNCTION redrive.replay_id(delivery_id bytea, generation bigint) RETURNS bytea
    LANGUAGE sql IMMUTABLE PARALLEL SAFE
    AS $$
  SELECT redrive.derive('generation', redrive.item('b', delivery_id) ||
                                       redrive.item('i', decode(generation::text, 'escape')))
$$;


CREATE FUNCTION redrive.require_accepted(decided text, room_in double precision, n integer, subject text) RETURNS text
    LANGUAGE plpgsql
    AS $$
BEGIN
  IF decided = 'conflict' THEN
    RAISE EXCEPTION 'redrive: % conflicts with earlier work that has the same key', subject
    USING ERRCODE = 'RD100', DETAIL = json_build_object('n', n), HINT = 'nothing was added; use a new key for changed work';
  ELSIF decided = 'refused' THEN
    RAISE EXCEPTION 'redrive: % exceeds a queue depth limit', subject
    USING ERRCODE = 'RD101', DETAIL = json_build_object('n', n, 'retry_after', room_in),
          HINT = 'nothing was added; retry later, add fewer items at once, or raise the limit';
  END IF;
  RETURN decided;
END
$$;


CREATE FUNCTION redrive.require_merging() RETURNS void
    LANGUAGE plpgsql STABLE
    AS $$
BEGIN
  IF NOT has_column_privilege(coalesce(nullif(current_setting('role'), 'none'), session_user::text)::name,
                              'redrive.delivery_state', 'disposition', 'UPDATE') THEN
    RAISE EXCEPTION 'permission denied for table delivery_state' USING ERRCODE = 'insufficient_privilege';
  END IF;
END
$$;


CREATE FUNCTION redrive.require_prefetchable(of_seqs bigint[], too_many_webhooks boolean) RETURNS boolean
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET enable_hashjoin TO 'off'
    SET enable_mergejoin TO 'off'
    SET enable_bitmapscan TO 'off'
    AS $$
BEGIN
  IF too_many_webhooks OR (SELECT count(*)
FROM redrive.delivery_state s
JOIN redrive.delivery d ON d.seq = s.seq
CROSS JOIN LATERAL (
  SELECT x.spec ->> 'on_unknown' AS on_unknown, (x.spec ->> 'cap')::bigint AS cap,
         greatest((x.spec ->> 'base')::bigint, (x.spec ->> 'floor')::bigint) AS first_delay
  FROM (SELECT y.spec::jsonb AS spec FROM redrive.policy y WHERE y.version = d.policy_version OFFSET 0) x OFFSET 0) p
WHERE s.seq = ANY ((of_seqs)::text::bigint[]) AND s.attempt + 0 < s.max_attempts AND p.on_unknown = 'retry'
  AND s.deadline_at > s.leased_until + CASE WHEN s.attempt = 1 THEN p.first_delay ELSE p.cap END + 60000000
  AND s.limited IS NOT TRUE AND NOT EXISTS (SELECT 1 FROM redrive.order_member m WHERE m.seq = s.seq)
  AND s.generation = 0 AND d.handler NOT IN ('sweep', 'cleanup') AND s.deferrals = 0) < cardinality(of_seqs) THEN
    RAISE EXCEPTION 'the claim includes a delivery that must not be prefetched' USING ERRCODE = 'RD030';
  END IF;
  RETURN true;
END
$$;


CREATE FUNCTION redrive.require_rescheduled() RETURNS trigger
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    AS $$
BEGIN
  PERFORM 1 FROM redrive.transition t
  WHERE t.seq = NEW.seq AND t.kind = 'rescheduled' AND t.fence = NEW.fence AND t.amount = NEW.available_at;
  IF NOT FOUND THEN
    RAISE EXCEPTION 'redrive: illegal change of a delivery' USING ERRCODE = 'check_violation';
  END IF;
  RETURN NULL;
END
$$;


CREATE FUNCTION redrive.reservation_lapsed() RETURNS trigger
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    AS $$
BEGIN
  PERFORM FROM redrive.delivery_state s WHERE s.seq = NEW.seq AND s.disposition + 0 = 4 AND s.blocked_us IS NOT NULL FOR UPDATE;
  IF NOT FOUND THEN
    RETURN NULL;  -- unordered work needs no privileges on the order_ tables
  END IF;
  IF (SELECT max(m.blocks_when_dead) FROM redrive.order_member m WHERE m.seq = NEW.seq) = 0
    AND (SELECT count(*) FROM redrive.redrive_item i
         WHERE i.seq = NEW.seq AND i.state || '' = 'to_go'
           AND i.dead_letter <= (SELECT r.reserved_to FROM redrive.redrive r WHERE r.redrive = i.redrive)
           AND (SELECT x.state FROM redrive.dead_letter x WHERE x.dead_letter = i.dead_letter) = 'open') = 0 THEN
    WITH gone AS (DELETE FROM redrive.order_queue q WHERE q.seq = NEW.seq RETURNING q.key_id)
    INSERT INTO redrive.order_wakeup (key_id) SELECT g.key_id FROM gone g;
  END IF;
  RETURN NULL;
END
$$;


CREATE FUNCTION redrive.reservation_restored() RETURNS trigger
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    AS $$
BEGIN
  IF (SELECT count(*) FROM redrive.redrive_item i
       WHERE i.seq = NEW.seq AND i.dead_letter + 0 = NEW.dead_letter AND i.state || '' = 'under_way'
         AND (SELECT r.state = 'halted' AND i.dead_letter <= r.reserved_to FROM redrive.redrive r WHERE r.redrive = i.redrive)) > 0 THEN
    INSERT INTO redrive.order_queue (seq, key_id, place)
    SELECT m.seq, m.key_id, m.place FROM redrive.order_member m WHERE m.seq = NEW.seq AND m.key_id & 1 = 1
    ON CONFLICT DO NOTHING;
  END IF;
  RETURN NULL;
END
$$;


CREATE FUNCTION redrive.reserve(by_worker integer, of_routes bigint[], fresh integer, retries integer, redrives integer, lease_us bigint, since bigint, lost boolean, solo boolean, at_routes bigint[], at_lanes integer[], at_shares bigint[], at_left integer[], flow_lines bigint[], flow_shares bigint[], flow_flows bigint[], low_flows bigint[], low_ats bigint[], due_from bigint, without text) RETURNS TABLE(seq bigint, delivery_id bytea, handler text, tenant text, scope text, destination text, generation integer, attempt integer, max_attempts integer, deadline_at bigint, fence bigint, started_at bigint, leased_until bigint, deferrals integer, ambiguous boolean, envelope_version integer, content_type text, payload bytea, payload_hash bytea, policy_version bigint, event_id bytea, event_type text, occurred_at bigint, available_at bigint, info text)
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET enable_hashjoin TO 'off'
    SET enable_mergejoin TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_sort TO 'off'
    SET jit TO 'off'
    SET plan_cache_mode TO 'force_generic_plan'
    SET lock_timeout TO '5s'
    AS $$
#variable_conflict use_column
DECLARE
  c         redrive.claim;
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
    pg_advisory_xact_lock_shared('redrive.worker'::regclass::oid::int, by_worker),
    -- Changes to limits take this lock exclusively, so no claim can use the old limits after such a change commits.
    pg_advisory_xact_lock_shared(redrive.gates_key()), redrive.refresh_plans();
  IF redrive.is_copy() THEN
    RAISE EXCEPTION 'the ledger is a restored or copied one' USING ERRCODE = 'RD004';
  END IF;
  now_us := greatest(redrive.clock_us(), since + 1);
  IF lost THEN
    RETURN QUERY SELECT a.*, CASE WHEN a.event_id IS NULL
                   THEN (SELECT o.options FROM redrive.job_options o WHERE o.seq = a.seq)
                   ELSE (SELECT redrive.webhook_options(e.payload_version,
                                  EXISTS (SELECT FROM redrive.order_member m WHERE m.seq = a.seq))
                         FROM redrive.event e WHERE e.event_id = a.event_id) END
                 FROM redrive.adopt(by_worker, lease_us, since) a;
    IF FOUND THEN
      RETURN;
    END IF;
  END IF;

  IF without IS NOT NULL THEN
    PERFORM redrive.exclude(without);
  END IF;
  parking := redrive.wake_parked(of_routes, now_us);
  unparking := parking.check_at IS NOT NULL
               AND (parking.is_draining OR parking.woken_at IS NOT NULL OR parking.check_at <= now_us);
  c := redrive.new_claim(by_worker, lease_us, now_us, fresh + retries + redrives,
                          without IS NOT NULL OR parking.check_at IS NOT NULL OR EXISTS (SELECT 1 FROM redrive.gate));
  c.routes := of_routes;
  c.is_solo := solo;
  dead := redrive.dead_entries('redrive.delivery_state_claimable')
          + redrive.dead_entries('redrive.delivery_state_fair');
  IF due_from IS NOT NULL AND c.room > 0 AND NOT solo AND NOT unparking THEN
    all_due := redrive.select_all_due(c, of_routes, due_from);
    complete := all_due.is_complete;
  END IF;

  IF complete THEN
    c := all_due.c;
    solo_due := all_due.solo_due;
    wake_at := (redrive.next_due(of_routes, now_us, 8)).due_at;
    IF c.selected = '{}' THEN
      rival := redrive.claimed_promptly(of_routes, all_due.contended);
    END IF;
  ELSE
    SELECT (SELECT s.available_at FROM redrive.delivery_state s
            WHERE s.disposition = 0 AND s.hold = 0 AND s.stage + 0 = 1 AND s.parked IS NOT TRUE
            ORDER BY s.available_at, s.seq LIMIT 1),
           NOT solo AND EXISTS (
             SELECT 1 FROM unnest(of_routes) r (route)
             WHERE (SELECT s.route FROM redrive.delivery_state s
                    WHERE s.disposition = 0 AND s.hold = 0 AND s.stage = 2
                    ORDER BY s.route, s.available_at LIMIT 1) IS NOT NULL   -- evaluated once, and usually false
               AND (SELECT s.available_at FROM redrive.delivery_state s
                    WHERE s.disposition = 0 AND s.hold = 0 AND s.stage = 2 AND s.route = r.route
                    ORDER BY s.available_at LIMIT 1) <= now_us)
    INTO wake_at, solo_due;
    IF wake_at <= now_us THEN
      wake_at := redrive.wake_due(now_us);
    END IF;
    IF solo THEN
      c := redrive.select_solo(c, of_routes);
    ELSE
      -- Beside limits, look for a single flow only if the worker's last claim found one.
      IF c.room > 0 AND (NOT c.gated OR (cardinality(low_flows) = 1 AND NOT unparking)) THEN
        c.low_flows := low_flows;
        c.low_ats := low_ats;
        IF cardinality(candidates) > 4 THEN
          candidates := redrive.skip_idle_routes(candidates, 2, 2);
        END IF;
        c := redrive.select_only_flow(c, candidates);
      END IF;
      IF c.room > 0 AND c.hops > 0 THEN
        c := redrive.select_fairly(c, candidates, retries, redrives, at_routes, at_lanes, at_shares, at_left,
                                    flow_lines, flow_shares, flow_flows, low_flows, low_ats);
        wake_at := redrive.next_wake();   -- the search puts deliveries that are not due to sleep
      END IF;
    END IF;
  END IF;
  dead := redrive.dead_entries('redrive.delivery_state_claimable')
          + redrive.dead_entries('redrive.delivery_state_fair') - dead;
  IF without IS NOT NULL THEN
    PERFORM redrive.exclude('[]');
  END IF;

  now_us := c.now_us;
  selected := c.selected;
  IF c.leased <> '{}' THEN
    c.leased := c.leased || redrive.lease(c);
    RETURN QUERY SELECT l.*, CASE WHEN l.event_id IS NULL
                   THEN (SELECT o.options FROM redrive.job_options o WHERE o.seq = l.seq)
                   ELSE (SELECT redrive.webhook_options(e.payload_version,
                                  EXISTS (SELECT FROM redrive.order_member m WHERE m.seq = l.seq))
                         FROM redrive.event e WHERE e.event_id = l.event_id) END
                 FROM redrive.leases(c.leased) l;
  ELSIF selected <> '{}' THEN
    -- This is lease and leases in one statement. Updating by ctid is safe because the rows are locked.
    RETURN QUERY
    WITH leased AS (
      UPDATE redrive.delivery_state s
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
                ELSE (SELECT h.policy_version FROM redrive.generation h
                      WHERE h.seq = s.seq AND h.generation = s.generation) END,
           e.event_id, e.event_type, e.occurred_at, s.available_at,
           CASE WHEN e.payload_version IS NOT NULL OR (s.is_ordered AND e.event_id IS NOT NULL)
                THEN redrive.webhook_options(e.payload_version, s.is_ordered)
                WHEN (SELECT max(o.seq) FROM redrive.job_options o) >= s.seq   -- evaluated once, and usually null
                THEN (SELECT o.options FROM redrive.job_options o WHERE o.seq = s.seq) END
    FROM (SELECT * FROM leased l ORDER BY l.priority, l.available_at, l.seq) s
    JOIN redrive.delivery d ON d.seq = s.seq LEFT JOIN redrive.event e ON e.event_seq = d.event_seq
    ORDER BY s.priority, s.available_at, s.seq;
  END IF;

  IF c.limited_seqs <> '{}' THEN
    probes := redrive.charge(now_us, c.gates, c.gate_used, c.limited_seqs, c.limited_limits);
    IF EXISTS (SELECT FROM redrive.gate g WHERE g.gate = ANY (c.gates) AND g.concurrency IS NOT NULL) THEN
      permit_seqs := c.limited_seqs;
    END IF;
  END IF;
  IF c.exhausted <> '{}' THEN
    SELECT o.open_at, o.full_up INTO refill_at, full_up FROM redrive.opens(c.exhausted, now_us) o;
  END IF;
  throttled := c.closed OR c.exhausted <> '{}';
  IF unparking OR throttled THEN
    parking := redrive.wake_parked(of_routes, now_us);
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


CREATE FUNCTION redrive.reserve_prefetch(by_worker integer, of_routes bigint[], fresh integer, retries integer, redrives integer, lease_us bigint, since bigint, lost boolean, solo boolean, at_routes bigint[], at_lanes integer[], at_shares bigint[], at_left integer[], flow_lines bigint[], flow_shares bigint[], flow_flows bigint[], low_flows bigint[], low_ats bigint[], due_from bigint, without text, webhook_room integer) RETURNS TABLE(seq bigint, delivery_id bytea, handler text, tenant text, scope text, destination text, generation integer, attempt integer, max_attempts integer, deadline_at bigint, fence bigint, started_at bigint, leased_until bigint, deferrals integer, ambiguous boolean, envelope_version integer, content_type text, payload bytea, payload_hash bytea, policy_version bigint, event_id bytea, event_type text, occurred_at bigint, available_at bigint, info text)
    LANGUAGE plpgsql
    SET jit TO 'off'
    SET plan_cache_mode TO 'force_generic_plan'
    AS $$
#variable_conflict use_column
BEGIN
  -- The check runs once, before any row is returned. Leases recovered after a lost response come without a last row
  -- for info, and have passed it already.
  RETURN QUERY
  WITH claimed AS MATERIALIZED (
    SELECT * FROM redrive.reserve(by_worker, of_routes, fresh, retries, redrives, lease_us, since, lost, solo,
                                   at_routes, at_lanes, at_shares, at_left, flow_lines, flow_shares, flow_flows,
                                   low_flows, low_ats, due_from, without)
  )
  SELECT c.* FROM claimed c
  WHERE (SELECT count(*) = count(x.seq) OR redrive.require_prefetchable(
                  array_agg(x.seq) FILTER (WHERE x.handler <> 'webhook' OR (x.seq IS NOT NULL AND webhook_room IS NULL)),
                  count(*) FILTER (WHERE x.handler = 'webhook') > webhook_room)
         FROM claimed x);
EXCEPTION WHEN SQLSTATE 'RD030' THEN
  info := '{"refused": true}';
  RETURN NEXT;
END
$$;


CREATE FUNCTION redrive.restore_nul(source text) RETURNS text
    LANGUAGE plpgsql IMMUTABLE PARALLEL SAFE
    AS $$
BEGIN
  IF strpos(source, chr(92) || 'u0001') = 0 THEN
    RETURN source;
  END IF;
  source := redrive.mask_escapes(source);
  source := replace(replace(source, chr(92) || 'u00010', chr(92) || 'u0000'), chr(92) || 'u00011', chr(92) || 'u0001');
  RETURN redrive.unmask_escapes(source);
END
$$;


CREATE FUNCTION redrive.retime_pending(job record, credited_end bigint, new_due bigint, new_end bigint, merge_mode text, producer text, now_us bigint) RETURNS void
    LANGUAGE plpgsql
    SET plan_cache_mode TO 'force_custom_plan'
    AS $$
DECLARE
  due_times constant json := json_build_object(job.seq, new_due);
  move_code constant text := CASE merge_mode WHEN 'debounce' THEN 'debounced' ELSE 'other' END;
BEGIN
  IF new_due <> job.due_at THEN
    WITH moved AS (
  UPDATE redrive.delivery_state s SET available_at = j.due_at, stage = greatest(s.stage, 1)
  FROM (SELECT key::bigint AS seq, value::bigint AS due_at FROM json_each_text((due_times)::text::json) OFFSET 0) AS j
  WHERE s.seq = j.seq AND s.disposition + 0 = 0
  RETURNING s.seq, s.generation, s.fence, s.available_at
)
INSERT INTO redrive.transition (seq, at, kind, generation, fence, actor, reason, reason_code, amount)
SELECT seq, (now_us)::bigint, 'rescheduled', generation, fence, (producer)::text, (merge_mode)::text, (move_code)::text, available_at FROM moved;
  END IF;
  IF credited_end <> job.deadline_at THEN
    INSERT INTO redrive.transition (seq, at, kind, generation, fence, category, reason, amount)
VALUES ((job.seq)::bigint, (now_us)::bigint, ('age_extended')::text, 0, (job.fence)::bigint, (NULL)::text, (NULL)::text, (credited_end - job.deadline_at)::bigint);
  END IF;
  IF new_end <> credited_end THEN
    INSERT INTO redrive.transition (seq, at, kind, generation, fence, category, reason, amount)
VALUES ((job.seq)::bigint, (now_us)::bigint, ('age_extended')::text, 0, (job.fence)::bigint, (merge_mode)::text, (NULL)::text, (new_end - credited_end)::bigint);
  END IF;
  IF new_end <> job.deadline_at THEN
    UPDATE redrive.delivery_state
SET deadline_at = (new_end)::bigint + CASE WHEN blocked_at IS NULL THEN 0 ELSE 30000000000000000 END
WHERE seq = (job.seq)::bigint;
  END IF;
END
$$;


CREATE FUNCTION redrive.review_turns(batch_size integer, offer_us bigint, expedited bigint[], OUT reviewed integer, OUT unblocked_seqs bigint[], OUT unblocked_routes bigint[], OUT is_contended boolean) RETURNS record
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET enable_hashjoin TO 'off'
    SET enable_mergejoin TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_sort TO 'off'
    SET enable_material TO 'off'
    SET jit TO 'off'
    SET plan_cache_mode TO 'force_generic_plan'
    SET lock_timeout TO '5s'
    AS $$
DECLARE
  now_us       bigint := redrive.clock_us();
  woken        bigint[];
  sequence_ids bigint[];
  lock_ids     bigint[];
  ready        bigint[] := '{}';   -- deliveries to unblock
  postponed    bigint[] := '{}';   -- keys with a delivery that another transaction has locked
  is_sequence  boolean;
  changes      refcursor;
  change       record;
  blocked_seq  bigint;
BEGIN
  reviewed := 0;
  unblocked_seqs := '{}';
  unblocked_routes := '{}';
  is_contended := false;
  IF expedited = '{}' AND (redrive.next_turn_review() <= now_us) IS NOT TRUE THEN
    RETURN;
  END IF;
  -- Become the only transaction that changes turns. The timeout limits the delay if its worker freezes.
  is_contended := NOT pg_try_advisory_xact_lock('redrive.order_turn'::regclass::oid::int, 0);
  IF is_contended THEN
    RETURN;
  END IF;
  PERFORM set_config('idle_in_transaction_session_timeout', '10s', true), redrive.refresh_plans();

  WITH wakeups AS (
    DELETE FROM redrive.order_wakeup
    WHERE ctid = ANY (ARRAY(SELECT ctid FROM redrive.order_wakeup ORDER BY wakeup LIMIT batch_size))
    RETURNING key_id
  )
  SELECT ARRAY(SELECT key_id FROM wakeups UNION ALL SELECT key_id FROM (SELECT t.key_id, (SELECT s.flow FROM redrive.delivery_state s WHERE s.seq = t.seq),
       (SELECT s.route FROM redrive.delivery_state s WHERE s.seq = t.seq)
FROM redrive.order_turn t WHERE t.review_at IS NOT NULL AND t.review_at <= (now_us)::bigint
ORDER BY t.review_at LIMIT (batch_size)::bigint) AS timers)
  INTO woken;
  now_us := redrive.clock_us();   -- after the outcomes that caused the wake-ups
  sequence_ids := ARRAY(SELECT DISTINCT key_id FROM unnest(woken) AS key_id WHERE key_id & 1 = 1);
  lock_ids := expedited;

  -- Sequences come first, because their first deliveries join locks.
  FOREACH is_sequence IN ARRAY ARRAY[true, false] LOOP
    IF is_sequence THEN
      CONTINUE WHEN sequence_ids = '{}';
      OPEN changes FOR WITH heads AS MATERIALIZED (
  SELECT k.value AS key_id,
         (SELECT (SELECT q.seq FROM redrive.order_queue q
                  WHERE q.seq BETWEEN t.seq AND t.seq AND q.key_id + 0 = t.key_id ORDER BY q.seq LIMIT 1)
          FROM redrive.order_turn t WHERE t.key_id = k.value) AS holder_seq,
         (SELECT q.seq FROM redrive.order_queue q WHERE q.key_id = k.value ORDER BY q.place, q.seq LIMIT 1) AS head_seq
  FROM unnest((sequence_ids)::text::bigint[]) AS k (value)
)
SELECT k.key_id,
       CASE WHEN holder.disposition = 0 AND holder.seq <> head.seq THEN holder.seq END AS revoked,
       head.seq AS holder,
       head.disposition = 0 AND head.blocked_at IS NOT NULL AS is_blocked,
       (SELECT m.key_id FROM redrive.order_member m
        WHERE m.seq BETWEEN head.seq AND head.seq AND m.key_id & 1 = 0 ORDER BY m.seq LIMIT 1) AS lock_id,
       NULL::bigint AS review_at,
       false AS demotes
FROM heads k
LEFT JOIN redrive.delivery_state holder ON holder.seq = k.holder_seq
LEFT JOIN redrive.delivery_state head ON head.seq = k.head_seq
WHERE holder.seq IS NULL
   OR (holder.disposition <> 1 AND holder.seq <> head.seq)
   OR (holder.disposition = 0 AND holder.blocked_at IS NOT NULL);
    ELSE
      lock_ids := ARRAY(SELECT DISTINCT key_id FROM unnest(woken || lock_ids) AS key_id WHERE key_id & 1 = 0);
      CONTINUE WHEN lock_ids = '{}';
      OPEN changes FOR WITH heads AS MATERIALIZED (
  SELECT k.value AS key_id, t.review_at,
         (SELECT q.seq FROM redrive.order_queue q
          WHERE q.seq BETWEEN t.seq AND t.seq AND q.key_id + 0 = k.value ORDER BY q.seq LIMIT 1) AS holder_seq,
         (SELECT q.seq FROM redrive.order_queue q
          WHERE q.key_id = k.value AND (SELECT s.hold IN (0, 3) FROM redrive.delivery_state s WHERE s.seq = q.seq)
          ORDER BY q.place, q.seq LIMIT 1) AS head_seq,
         (SELECT q.seq FROM redrive.order_queue q
          WHERE q.key_id = k.value ORDER BY q.place, q.seq LIMIT 1 OFFSET 1) IS NOT NULL AS is_contested
  FROM unnest((lock_ids)::text::bigint[]) AS k (value) LEFT JOIN redrive.order_turn t ON t.key_id = k.value
), offers AS (
  SELECT k.key_id, k.review_at, k.head_seq, k.is_contested, holder.seq AS holder_seq, holder.flow, holder.route,
         holder.seq IS NULL
           OR (holder.disposition = 0 AND holder.available_at > (now_us)::bigint AND holder.seq <> k.head_seq) AS goes_to_head,
         CASE WHEN holder.disposition <> 0 OR NOT k.is_contested THEN NULL
              WHEN k.key_id IN (SELECT e.value FROM unnest((expedited)::text::bigint[]) AS e (value)) THEN (now_us)::bigint
              ELSE least(greatest((now_us)::bigint, holder.available_at) + (offer_us)::bigint,
                         coalesce(k.review_at, 9223372036854775807)) END AS ends_at
  FROM heads k LEFT JOIN redrive.delivery_state holder ON holder.seq = k.holder_seq AND holder.hold + 0 = 0
), candidates AS MATERIALIZED (
  SELECT k.*, CASE WHEN k.goes_to_head THEN k.head_seq WHEN k.ends_at <= (now_us)::bigint THEN (
           SELECT q.seq FROM redrive.order_queue q
           WHERE q.key_id = k.key_id AND (SELECT s.hold = 3 AND (s.flow <> k.flow OR s.route <> k.route)
                                          FROM redrive.delivery_state s WHERE s.seq = q.seq)
           ORDER BY q.place, q.seq LIMIT 1) END AS candidate_seq
  FROM offers k
), decisions AS (
  SELECT k.*, k.goes_to_head OR candidate.available_at <= (now_us)::bigint AS passes,
         CASE WHEN k.is_contested THEN greatest((now_us)::bigint, candidate.available_at) + (offer_us)::bigint END AS new_offer_ends_at,
         CASE WHEN k.ends_at <= (now_us)::bigint THEN candidate.available_at ELSE k.ends_at END AS next_review_at
  FROM candidates k LEFT JOIN redrive.delivery_state candidate ON candidate.seq = k.candidate_seq
)
SELECT k.key_id,
       CASE WHEN k.passes THEN k.holder_seq END AS revoked,
       CASE WHEN k.passes THEN k.candidate_seq ELSE k.holder_seq END AS holder,
       k.passes AS is_blocked,
       NULL::bigint AS lock_id,
       CASE WHEN k.passes THEN k.new_offer_ends_at ELSE k.next_review_at END AS review_at,
       k.passes AND NOT k.goes_to_head AS demotes
FROM decisions k WHERE k.passes OR coalesce(k.next_review_at, 0) <> coalesce(k.review_at, 0);
    END IF;
    LOOP
      FETCH changes INTO change;
      EXIT WHEN NOT FOUND;
      IF change.revoked IS NOT NULL THEN
        UPDATE redrive.delivery_state
SET hold = CASE WHEN hold = 0 THEN 3 ELSE hold END, blocked_at = coalesce(blocked_at, (now_us)::bigint),
    deadline_at = deadline_at + CASE WHEN blocked_at IS NULL THEN 30000000000000000 ELSE 0 END
WHERE seq = ANY (ARRAY(
  SELECT (SELECT s.seq FROM redrive.delivery_state s WHERE s.seq = k.value AND s.disposition + 0 = 0 FOR UPDATE SKIP LOCKED)
  FROM unnest((ARRAY[change.revoked])::text::bigint[]) AS k (value)))
RETURNING seq INTO blocked_seq;
        IF blocked_seq IS NULL THEN
          postponed := postponed || change.key_id;
          CONTINUE;
        ELSIF is_sequence THEN
          WITH vacated AS (DELETE FROM redrive.order_queue
WHERE seq = ANY (ARRAY(SELECT k.value FROM unnest((ARRAY[change.revoked])::text::bigint[]) AS k (value))) AND key_id & 1 = 0
RETURNING key_id)
          SELECT lock_ids || ARRAY(SELECT key_id FROM vacated) INTO lock_ids;
        ELSIF change.demotes THEN
          UPDATE redrive.order_queue SET place = (now_us)::bigint + 1
WHERE key_id + 0 = (change.key_id)::bigint AND seq = ANY (ARRAY(
  SELECT q.seq FROM redrive.order_queue q
  WHERE q.key_id = (change.key_id)::bigint AND q.place <= (now_us)::bigint
    AND (SELECT s.flow = holder.flow AND s.route = holder.route
         FROM redrive.delivery_state s, redrive.delivery_state holder WHERE s.seq = q.seq AND holder.seq = (change.revoked)::bigint)
  FOR UPDATE SKIP LOCKED));
        END IF;
      END IF;
      IF change.holder IS NULL THEN
        DELETE FROM redrive.order_turn WHERE key_id = (change.key_id)::bigint;
        CONTINUE;
      END IF;
      INSERT INTO redrive.order_turn (key_id, seq, review_at) VALUES ((change.key_id)::bigint, (change.holder)::bigint, (change.review_at)::bigint)
ON CONFLICT (key_id) DO UPDATE SET seq = excluded.seq, review_at = excluded.review_at;
      CONTINUE WHEN change.is_blocked IS NOT TRUE;
      PERFORM FROM redrive.delivery_state s
      WHERE s.seq = change.holder AND s.disposition + 0 = 0 AND s.blocked_at IS NOT NULL FOR UPDATE SKIP LOCKED;
      IF NOT FOUND THEN
        postponed := postponed || change.key_id;
      ELSIF change.lock_id IS NULL THEN
        ready := ready || change.holder;
      ELSE
        INSERT INTO redrive.order_queue (seq, key_id, place)
SELECT s.seq, (change.lock_id)::bigint, s.available_at FROM redrive.delivery_state s WHERE s.seq = (change.holder)::bigint
ON CONFLICT DO NOTHING;
        lock_ids := lock_ids || change.lock_id;
      END IF;
    END LOOP;
    CLOSE changes;
  END LOOP;

  IF ready <> '{}' THEN
    WITH unblocked AS (UPDATE redrive.delivery_state
SET hold = CASE WHEN hold = 3 THEN 0 ELSE hold END, blocked_at = NULL,
    blocked_us = blocked_us + greatest(0, (now_us)::bigint - greatest(blocked_at, available_at)),
    available_at = available_at + greatest(0, (now_us)::bigint - greatest(blocked_at, available_at)),
    deadline_at = deadline_at + greatest(0, (now_us)::bigint - greatest(blocked_at, available_at)) - 30000000000000000
WHERE seq = ANY (ARRAY(SELECT k.value FROM unnest((ready)::text::bigint[]) AS k (value)))
  AND disposition + 0 = 0 AND blocked_at IS NOT NULL
RETURNING seq, route)
    SELECT ARRAY(SELECT seq FROM unblocked), ARRAY(SELECT route FROM unblocked) INTO unblocked_seqs, unblocked_routes;
  END IF;
  IF postponed <> '{}' THEN
    INSERT INTO redrive.order_wakeup (key_id) SELECT unnest((postponed)::text::bigint[]);
  END IF;
  reviewed := greatest(0, cardinality(woken) - cardinality(postponed));
END
$$;


CREATE FUNCTION redrive.room_in(of_tenant text, leaving bigint, now_us bigint) RETURNS bigint
    LANGUAGE plpgsql STABLE
    SET enable_seqscan TO 'off'
    SET enable_hashjoin TO 'off'
    SET enable_mergejoin TO 'off'
    SET jit TO 'off'
    AS $$
DECLARE
  done  numeric;
  since bigint;
BEGIN
  SELECT sum(CASE WHEN of_tenant IS NULL THEN m.attempts ELSE t.served END), min(m.minute) INTO done, since
  FROM redrive.worker_minute m
  LEFT JOIN redrive.tenant_minute t ON t.minute = m.minute AND t.worker = m.worker AND t.tenant = of_tenant
  WHERE m.minute > now_us - 180000000 AND m.minute < now_us;
  IF coalesce(done, 0) <= 0 THEN
    RETURN NULL;
  END IF;
  RETURN least(3600000000, greatest(1000000, ceil(leaving * greatest(now_us - since, 1000000) / done)))::bigint;
END
$$;


CREATE FUNCTION redrive.room_of(info text) RETURNS double precision
    LANGUAGE sql IMMUTABLE STRICT
    AS $$
  SELECT (info::json ->> 'room_us')::double precision / 1000000
$$;


CREATE FUNCTION redrive.route_of(handler text, envelope_version integer) RETURNS bigint
    LANGUAGE sql IMMUTABLE PARALLEL SAFE
    AS $$
  SELECT redrive.number_of(redrive.derive('route', redrive.item('s', redrive.utf8(handler)) ||
                                                     redrive.item('i', decode(envelope_version::text, 'escape'))))
$$;


CREATE FUNCTION redrive.run_schedule(schedule text, at timestamp with time zone DEFAULT NULL::timestamp with time zone, environment text DEFAULT NULL::text) RETURNS TABLE(decision text, delivery_id text)
    LANGUAGE plpgsql ROWS 1
    AS $$
#variable_conflict use_column
DECLARE
  now_us bigint := redrive.clock_us();
  due_us bigint := floor(coalesce(extract(epoch FROM run_schedule.at), now_us / 1000000))::bigint * 1000000;
BEGIN
  PERFORM redrive.check_environment(run_schedule.environment);
  IF NOT EXISTS (SELECT 1 FROM redrive.job_schedule s WHERE s.name = run_schedule.schedule) THEN
    PERFORM redrive.bad_input('there is no such schedule', 'check the name, or start a worker that defines it');
  ELSIF due_us > now_us THEN
    PERFORM redrive.bad_input('at must not be in the future', 'pass a past time, or omit at to run now');
  END IF;
  INSERT INTO redrive.job_occurrence AS o (schedule, due_at, decision, decided_at, actor)
  VALUES (run_schedule.schedule, due_us, 'requested', now_us, redrive.producer())
  ON CONFLICT (schedule, due_at) DO UPDATE
  SET decision = excluded.decision, decided_at = excluded.decided_at, actor = excluded.actor
  WHERE o.decision NOT IN ('run', 'requested');
  RETURN QUERY
  SELECT o.decision, redrive.to_text('dlv', i.delivery_id)
  FROM redrive.job_occurrence o LEFT JOIN redrive.identity i ON i.seq = o.seq
  WHERE o.schedule = run_schedule.schedule AND o.due_at = due_us;
END
$$;


CREATE FUNCTION redrive.scope_key(kind integer, name text) RETURNS bigint
    LANGUAGE sql IMMUTABLE
    AS $$
  SELECT hashtextextended(name, kind)
$$;


CREATE FUNCTION redrive.select_all_due(INOUT c redrive.claim, of_routes bigint[], due_from bigint, OUT is_complete boolean, OUT solo_due boolean, OUT contended boolean) RETURNS record
    LANGUAGE plpgsql
    AS $$
DECLARE
  most     constant int := 64;             -- deliveries to examine, including those of other routes
  now_us   constant bigint := c.now_us;
  examined int;
  places   tid[];
  seqs     bigint[];
BEGIN
  SELECT count(*), array_agg(s.ctid) FILTER (WHERE s.is_ours AND s.is_claimable),
         array_agg(s.seq) FILTER (WHERE s.is_ours AND s.is_claimable),
         coalesce(bool_or(s.is_ours AND s.stage = 2), false)
  INTO examined, places, seqs, solo_due
  FROM (SELECT s.ctid, s.seq, s.stage, s.route = ANY (of_routes) AS is_ours,
               s.stage < 2 AND s.deadline_at > now_us AS is_claimable
        FROM redrive.delivery_state s
        WHERE s.disposition = 0 AND s.hold = 0 AND s.attempt + 0 < s.max_attempts AND s.parked IS NOT TRUE
          AND s.available_at BETWEEN due_from AND now_us
        ORDER BY s.available_at LIMIT most) s;
  contended := false;
  is_complete := examined < most AND coalesce(cardinality(seqs), 0) <= c.room;
  IF is_complete AND seqs IS NOT NULL AND c.gated THEN
    is_complete := 0 = ALL ((redrive.gates_over(0, 0, seqs, seqs, now_us, true)).states);
  END IF;
  IF is_complete AND seqs IS NOT NULL THEN
    c.selected := ARRAY(
      SELECT s.ctid FROM redrive.delivery_state s
      WHERE s.ctid = ANY (places) AND s.seq + 0 = ANY (seqs) AND s.disposition + 0 = 0 AND s.hold + 0 = 0
        AND s.stage + 0 < 2 AND s.parked IS NOT TRUE AND s.available_at <= now_us AND s.deadline_at > now_us
      FOR UPDATE SKIP LOCKED);
    c.room := c.room - cardinality(c.selected);
    contended := cardinality(c.selected) < cardinality(seqs);
  END IF;
END
$$;


CREATE FUNCTION redrive.select_fairly(INOUT c redrive.claim, of_routes bigint[], retries integer, redrives integer, at_routes bigint[], at_lanes integer[], at_shares bigint[], at_left integer[], flow_lines bigint[], flow_shares bigint[], flow_flows bigint[], low_flows bigint[], low_ats bigint[]) RETURNS redrive.claim
    LANGUAGE plpgsql
    AS $$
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
    SELECT l.l_route, l.l_lane INTO routes, lanes FROM redrive.lines(of_routes) l;
  ELSE
    SELECT l.l_route, l.l_lane INTO routes, lanes FROM redrive.repeat_lines(of_routes) l;
    unseen := of_routes;
  END IF;
  known := cardinality(routes);
  WHILE c.room > 0 LOOP
    -- One route usually fills the claim, so add them one at a time. The other lanes' quotas depend on the first one.
    IF nth IN (0, known) AND unseen <> '{}' THEN
      unseen := redrive.skip_idle_routes(unseen, 0, 1);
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
      c := redrive.lease_early(c, routes[nth], lanes[nth]);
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
      c := redrive.select_in_turn(c, routes[nth], lanes[nth], quota,
                                   coalesce(at_shares[at], redrive.starting_share(c.worker)),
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
    c := redrive.select_spare(c);
  END IF;
END
$$;


CREATE FUNCTION redrive.select_from_flow(INOUT c redrive.claim, of_route bigint, of_lane integer, of_share bigint, of_flow bigint, limits text, amount integer) RETURNS redrive.claim
    LANGUAGE plpgsql
    AS $$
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
    probe := redrive.select_probe(c, of_route, of_flow, limits);
    IF probe.is_chosen THEN
      c := probe.c;
      RETURN;
    END IF;
  END IF;
  IF amount > 0 THEN
    IF c.gated THEN
      PERFORM redrive.unpark_quotas(of_route, of_lane, ARRAY[of_share], ARRAY[of_flow], ARRAY[amount], c.now_us);
    END IF;
    -- SKIP LOCKED does not skip our own locks, so exclude the rows already selected.
    SELECT array_agg(d.ctid), array_agg(d.seq) INTO places, seqs FROM (
      SELECT s.ctid, s.seq FROM redrive.delivery_state s
      WHERE s.disposition = 0 AND s.hold = 0 AND s.stage = 0 AND s.route = of_route AND s.lane = of_lane
        AND s.share = of_share AND s.flow BETWEEN of_flow AND of_flow AND s.available_at <= c.now_us
        AND s.deadline_at > c.now_us AND s.ctid <> ALL (c.selected)
      ORDER BY s.flow, s.priority, s.available_at, s.seq LIMIT amount FOR UPDATE SKIP LOCKED) d;
  END IF;
  IF places IS NOT NULL THEN
    c := redrive.add_selected(c, places, seqs, limits);
  END IF;
END
$$;


CREATE FUNCTION redrive.select_in_turn(INOUT c redrive.claim, of_route bigint, of_lane integer, quota integer, first_share bigint, left_over integer, flow_lines bigint[], flow_shares bigint[], flow_flows bigint[], low_flows bigint[], low_ats bigint[]) RETURNS redrive.claim
    LANGUAGE plpgsql
    AS $$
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
    step := redrive.turns(of_route, of_lane, origin, from_share, around, spread, flow_lines, flow_shares, flow_flows);
    EXIT WHEN step.f_share IS NULL;        -- other workers have claimed everything

    IF c.gated THEN
      -- Reading the flows' first rows again by position is cheaper than searching the index.
      seqs := ARRAY(SELECT s.seq FROM unnest(step.f_head, step.f_flow) WITH ORDINALITY h (head, flow, o)
                    JOIN redrive.delivery_state s ON s.ctid = h.head AND s.flow + 0 = h.flow ORDER BY h.o);
      has_seqs := cardinality(seqs) = cardinality(step.f_flow);
      SELECT g.states, g.weights, g.limits, g.opens INTO states, weights, limits, opens
      FROM redrive.gates_over(of_route, of_lane, CASE WHEN has_seqs THEN seqs ELSE step.f_share END, step.f_flow,
                               c.now_us, has_seqs) g;
      c := redrive.lock_limits(c, states, limits, opens);
      IF is_narrow AND 0 <> ANY (states)
         AND (step.some_left OR (NOT step.circle AND redrive.limits_bind(c, states, limits, weights))) THEN
        -- Sharing a limit fairly, and passing over throttled flows, need a wider view. Repeat the step.
        is_narrow := false;
        CONTINUE;
      END IF;
      IF c.full_gates <> '{}' THEN
        PERFORM redrive.join_waiters(c, of_route, of_lane, step.f_share, step.f_flow, states, limits);
      END IF;
      IF 2 = ANY (states) OR 0 = ANY (c.gate_rooms) THEN
        PERFORM redrive.park(c, of_route, of_lane, step.f_share, step.f_flow,
                              redrive.flows_to_park(c, states, limits, opens));
      END IF;
    END IF;
    from_share := step.from_share;
    around := step.around;
    c.cut := c.cut OR step.some_left;
    c.hops := c.hops - cardinality(step.f_share);
    limited := c.gated AND 1 = ANY (states);
    may_bind := limited AND (spread > rest OR rest > ANY (c.gate_rooms) OR array_to_string(limits, '') LIKE '%+%');

    -- Distribute only as much as the limits allow in total, or the first tenant would use all of it.
    amount := CASE WHEN may_bind THEN redrive.passable(limits, states, c.gates, c.gate_rooms, rest) ELSE rest END;
    dealt := redrive.deal(step.f_share, weights, states, first_share, left_over, amount,
                           CASE WHEN c.gated THEN gated_turn ELSE greatest(1, rest / spread) END, step.circle AND is_first,
                           step.f_head IS NOT NULL AND (NOT c.gated OR (1 >= ALL (states) AND 1 = ALL (weights))));

    -- Limits of single tenants are usually lower than the claim's size, but higher than each tenant's quota.
    IF may_bind AND amount = rest AND array_to_string(limits, '') NOT LIKE '%+%' THEN
      may_bind := NOT redrive.quotas_fit(limits, dealt.f_quota, c.gates, c.gate_rooms);
    END IF;

    room := c.room;
    starved := NULL;
    IF may_bind THEN
      counts := '{}';
      FOR i IN 1 .. cardinality(step.f_share) LOOP
        before := c.room;
        IF dealt.f_quota[i] > 0 THEN
          tightest := redrive.tightest(limits[i], c.gates, c.gate_rooms);
          IF c.gate_rooms[tightest] <= 0 AND c.gate_used[tightest] > 0 THEN
            starved := coalesce(starved, i);
          END IF;
          c := redrive.select_from_flow(c, of_route, of_lane, step.f_share[i], step.f_flow[i], limits[i],
                                         least(dealt.f_quota[i], rest - (room - c.room)));
        END IF;
        counts := counts || (before - c.room);
        EXIT WHEN room - c.room >= rest;
      END LOOP;
    ELSE
      IF c.gated AND redrive.unpark_quotas(of_route, of_lane, step.f_share, step.f_flow, dealt.f_quota, c.now_us) THEN
        step.f_head := NULL;               -- an unparked delivery may now be first
      END IF;
      took := redrive.take(of_route, of_lane, step.f_share, step.f_flow, dealt.f_quota, step.f_head, rest, c.now_us,
                            low_flows, low_ats);
      counts := took.counts;
      IF limited THEN
        c := redrive.add_limited(c, took.got, step.f_share, step.f_flow, limits);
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
      c := redrive.note_flows(c, of_route, of_lane, step.f_share, step.f_flow, step.f_several, states, limits,
                               dealt.f_quota, counts, rest <= 0);
    END IF;

    IF rest > 0 AND step.circle AND step.some_left AND c.hops > 0 THEN
      -- Start another round with each tenant's next flows.
      c := redrive.lease_early(c, of_route, of_lane);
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


CREATE FUNCTION redrive.select_only_flow(INOUT c redrive.claim, of_routes bigint[]) RETURNS redrive.claim
    LANGUAGE plpgsql
    AS $$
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
           SELECT s.lane FROM redrive.delivery_state s
           WHERE s.disposition = 0 AND s.hold = 0 AND s.stage = 0 AND s.route = h.route
             AND (s.lane, s.share, s.flow) < (h.lane, h.share, h.flow)
           ORDER BY s.lane DESC, s.share DESC, s.flow DESC LIMIT 1) IS NOT NULL AS has_rivals
  INTO tail
  FROM (SELECT h.* FROM unnest(of_routes) r (route) CROSS JOIN LATERAL (
          SELECT s.route, s.lane, s.share, s.flow, s.seq FROM redrive.delivery_state s
          WHERE s.disposition = 0 AND s.hold = 0 AND s.stage = 0 AND s.route = r.route
          ORDER BY s.lane DESC, s.share DESC, s.flow DESC LIMIT 1) h
        LIMIT 2) h;
  IF NOT FOUND THEN
    c.hops := 0;
  END IF;
  IF NOT FOUND OR tail.has_rivals THEN
    RETURN;
  ELSIF c.gated THEN
    IF 0 <> ANY ((redrive.gates_over(0, 0, ARRAY[tail.seq], ARRAY[tail.seq], c.now_us, true)).states) THEN
      RETURN;
    END IF;
  END IF;
  dead := redrive.dead_entries('redrive.delivery_state_fair');
  took := redrive.take(tail.route, tail.lane, ARRAY[tail.share], ARRAY[tail.flow], ARRAY[c.room], NULL, c.room,
                        c.now_us, low_flows, low_ats);
  IF took.got <> '{}' THEN                 -- otherwise select_fairly puts the deliveries that are not due to sleep
    c.selected := took.got;
    c.room := c.room - cardinality(took.got);
    c.hops := 0;
    c.tenant_cursors := jsonb_build_array(jsonb_build_array(tail.route, tail.lane, tail.share, 0));
    IF c.room = 0 AND (took.low_flows = low_flows
                       OR redrive.dead_entries('redrive.delivery_state_fair') - dead >= min_dead) THEN
      c.low_flows := took.low_flows;
      c.low_ats := took.low_ats;
    END IF;
  END IF;
END
$$;


CREATE FUNCTION redrive.select_probe(INOUT c redrive.claim, of_route bigint, of_flow bigint, limits text, OUT is_chosen boolean) RETURNS record
    LANGUAGE plpgsql
    AS $$
DECLARE
  of_gate constant bigint := substring(limits FROM '[+]([0-9]+)');
  now_us  constant bigint := c.now_us;
  probe   record;
  ready   record;
BEGIN
  SELECT * INTO probe FROM (SELECT s.seq, s.route, s.flow FROM redrive.delivery_state s
WHERE s.seq = (SELECT g.probe_seq FROM redrive.gate g
               WHERE g.gate = (of_gate)::bigint AND g.breaker = 1 AND coalesce(g.probe_deadline > (now_us)::bigint, true))
  AND s.disposition + 0 = 0 AND s.hold + 0 = 0 AND s.stage + 0 < 2 AND s.available_at <= (now_us)::bigint
  AND s.deadline_at > (now_us)::bigint) p;
  is_chosen := FOUND;
  IF probe.route = of_route AND probe.flow = of_flow THEN
    PERFORM FROM (SELECT s.seq, s.route, s.flow FROM redrive.delivery_state s
WHERE s.seq = (SELECT g.probe_seq FROM redrive.gate g
               WHERE g.gate = (of_gate)::bigint AND g.breaker = 1 AND coalesce(g.probe_deadline > (now_us)::bigint, true))
  AND s.disposition + 0 = 0 AND s.hold + 0 = 0 AND s.stage + 0 < 2 AND s.available_at <= (now_us)::bigint
  AND s.deadline_at > (now_us)::bigint FOR UPDATE OF s SKIP LOCKED) p;
    IF FOUND THEN
      UPDATE redrive.delivery_state s SET stage = 0, parked = CASE WHEN s.parked IS NOT NULL THEN false END
      WHERE s.seq = probe.seq RETURNING s.ctid AS place, s.lane, s.share INTO ready;
      PERFORM redrive.unpark_quotas(of_route, ready.lane, ARRAY[ready.share], ARRAY[of_flow], ARRAY[1], now_us);
      c := redrive.add_selected(c, ARRAY[ready.place], ARRAY[probe.seq], limits);
      RETURN;
    END IF;
  END IF;
  IF is_chosen THEN
    UPDATE redrive.gate AS g SET probe_deadline = (now_us)::bigint + 10000000 WHERE g.gate = (of_gate)::bigint AND g.probe_deadline IS NULL;
    c.exhausted := c.exhausted || of_gate;
  END IF;
END
$$;


CREATE FUNCTION redrive.select_solo(INOUT c redrive.claim, of_routes bigint[]) RETURNS redrive.claim
    LANGUAGE plpgsql
    AS $$
DECLARE
  of_route bigint; seqs bigint[]; flows bigint[]; states int[]; limits text[]; opens bigint[];
  tightest int; place tid; after_at bigint; after_seq bigint;
BEGIN
  FOREACH of_route IN ARRAY of_routes LOOP
    after_at := -1;
    after_seq := 0;
    WHILE c.room > 0 LOOP   -- by pages, because the oldest may all be blocked
      SELECT array_agg(s.seq), array_agg(s.flow), max(s.available_at) INTO seqs, flows, after_at FROM (
        SELECT s.seq, s.flow, s.available_at FROM redrive.delivery_state s
        WHERE s.disposition = 0 AND s.hold = 0 AND s.stage = 2 AND s.route = of_route AND s.available_at <= c.now_us
          AND (s.available_at, s.seq) > (after_at, after_seq)
        ORDER BY s.available_at, s.seq LIMIT 256) s;
      EXIT WHEN seqs IS NULL;
      after_seq := seqs[cardinality(seqs)];
      IF c.gated THEN
        SELECT g.states, g.limits, g.opens INTO states, limits, opens
        FROM redrive.gates_over(of_route, 0, seqs, flows, c.now_us, true) g;
        c := redrive.lock_limits(c, states, limits, opens);
        PERFORM redrive.join_waiters(c, of_route, 0, seqs, flows, states, limits);
      END IF;
      FOR i IN 1 .. cardinality(seqs) LOOP
        EXIT WHEN c.room <= 0;
        CONTINUE WHEN states[i] >= 2;
        tightest := redrive.tightest(limits[i], c.gates, c.gate_rooms);
        IF c.gate_rooms[tightest] <= 0 THEN
          c.exhausted := c.exhausted || c.gates[tightest];
          CONTINUE;
        END IF;
        SELECT s.ctid INTO place FROM redrive.delivery_state s
        WHERE s.seq = seqs[i] AND s.disposition + 0 = 0 AND s.hold + 0 = 0 AND s.stage + 0 = 2
          AND s.available_at <= c.now_us AND s.deadline_at > c.now_us
        FOR UPDATE SKIP LOCKED;
        IF FOUND THEN
          c := redrive.add_selected(c, ARRAY[place], seqs[i:i], limits[i]);
        END IF;
      END LOOP;
      EXIT WHEN cardinality(seqs) < 256;
    END LOOP;
  END LOOP;
END
$$;


CREATE FUNCTION redrive.select_spare(INOUT c redrive.claim) RETURNS redrive.claim
    LANGUAGE plpgsql
    AS $$
DECLARE
  quantum int;
BEGIN
  FOR round IN 1 .. 3 LOOP
    quantum := CASE WHEN round = 3 THEN c.room ELSE ceil(c.room::numeric / cardinality(c.busy_flows)) END;
    FOR i IN 1 .. cardinality(c.busy_flows) LOOP
      CONTINUE WHEN c.busy_done[i];
      c := redrive.select_from_flow(c, c.busy_routes[i], c.busy_lanes[i], c.busy_shares[i], c.busy_flows[i],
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


CREATE FUNCTION redrive.set_local(setting text, value text) RETURNS text
    LANGUAGE plpgsql
    AS $$
BEGIN
  RETURN pg_catalog.set_config(setting, value, true);
END
$$;


CREATE FUNCTION redrive.set_restored_environment() RETURNS trigger
    LANGUAGE plpgsql
    AS $$
BEGIN
  IF NOT EXISTS (SELECT FROM redrive.ledger) THEN
    RETURN NEW;
  END IF;
  UPDATE redrive.ledger SET environment = NEW.environment, location = NEW.location, location_birth = NEW.location_birth,
                             id = NEW.id, legacy_seq = NEW.legacy_seq
  WHERE (environment, location, location_birth) IS DISTINCT FROM (NEW.environment, NEW.location, NEW.location_birth);
  RETURN CASE WHEN NOT FOUND THEN NEW END;
END
$$;


CREATE FUNCTION redrive.settle_new_batch(of_batch bigint, callback_jobs jsonb, payloads bytea, now_us bigint) RETURNS void
    LANGUAGE plpgsql
    SET plan_cache_mode TO 'force_custom_plan'
    AS $$
DECLARE
  members       record;
  callback      jsonb;
  callback_name text;
  job           json;
  job_id        bytea;
BEGIN
  SELECT bool_or(c.state IN (0, 1)) AS are_unfinished, bool_or(c.state NOT IN (2, 3)) AS have_failed,
         json_build_array(0, 0, coalesce(sum(c.n), 0), 0, 0) AS counts
  INTO members FROM (SELECT coalesce(m.disposition, (SELECT CASE WHEN s.disposition = 3 AND s.last_category = 'expired' THEN 5 ELSE s.disposition END
                                FROM redrive.delivery_state s WHERE s.seq = m.seq), -1), count(*)
FROM redrive.batch_member m WHERE m.batch = (of_batch)::bigint GROUP BY 1) c (state, n);
  IF members.are_unfinished THEN
    RETURN;
  ELSIF members.have_failed THEN
    PERFORM redrive.reject_call('needs_steps');
  END IF;
  FOR callback IN SELECT jsonb_array_elements(callback_jobs) LOOP
    job := redrive.write_jobs((callback -> 'parts')::json, payloads) -> 0;
    IF job ->> 2 <> 'created' THEN
      PERFORM redrive.reject_call('needs_steps');  -- the callback's key is in use
    END IF;
    job_id := decode(job ->> 5, 'hex');
    FOR callback_name IN SELECT jsonb_array_elements_text(callback -> 'names') LOOP
      UPDATE redrive.batch_callback SET request = NULL, enqueued_at = (now_us)::bigint, seq = (job ->> 1)::bigint, delivery_id = (job_id)::bytea
WHERE batch = (of_batch)::bigint AND name = (callback_name)::text;
    END LOOP;
  END LOOP;
  UPDATE redrive.batch
SET completed_at = coalesce(completed_at, (now_us)::bigint), succeeded_at = (now_us)::bigint, closed_at = (now_us)::bigint, counts = (members.counts)::text
WHERE batch = (of_batch)::bigint;
  DELETE FROM redrive.batch_watch WHERE batch = (of_batch)::bigint;
END
$$;


CREATE FUNCTION redrive.share_member(of_seq bigint) RETURNS void
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    AS $$
BEGIN
  PERFORM redrive.require_merging();
  UPDATE redrive.batch_member SET is_shared = 1 WHERE seq = of_seq AND is_shared IS NULL;
END
$$;


CREATE FUNCTION redrive.share_of(tenant text) RETURNS bigint
    LANGUAGE sql IMMUTABLE PARALLEL SAFE
    AS $$
  SELECT greatest(1, redrive.number_of(redrive.derive('share',
    decode('73', 'hex') || int8send(octet_length(tenant)::bigint) || redrive.utf8(tenant))))
$$;


CREATE FUNCTION redrive.shown(token text) RETURNS text
    LANGUAGE plpgsql IMMUTABLE
    AS $$
BEGIN
  RETURN CASE
    WHEN left(token, 1) <> '"' THEN
      CASE token WHEN 'null' THEN 'None' WHEN 'true' THEN 'True' WHEN 'false' THEN 'False' WHEN '-0' THEN '0'
                 ELSE token END
    WHEN strpos(token, chr(92)) = 0 THEN substr(token, 2, length(token) - 2)
    ELSE token::json #>> '{}' END;
END
$$;


CREATE FUNCTION redrive.signal_batches() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    AS $$
BEGIN
  IF TG_TABLE_SCHEMA = 'redrive' THEN  -- any role can attach this function to a table of its own
    UPDATE redrive.batch_watch SET armed_seq = NULL WHERE armed_seq = NEW.seq;
  END IF;
  RETURN NULL;
END
$$;


CREATE FUNCTION redrive.significant_digits(number text) RETURNS bytea
    LANGUAGE sql IMMUTABLE
    AS $$
  SELECT btrim(decode(split_part(translate(number, 'E.', 'e'), 'e', 1), 'escape'), '-0')
$$;


CREATE FUNCTION redrive.skip_idle_routes(INOUT routes bigint[], max_lane integer, ready_count integer) RETURNS bigint[]
    LANGUAGE plpgsql STABLE
    AS $$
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
    SELECT s.route, s.lane INTO nearest FROM redrive.delivery_state s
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


CREATE FUNCTION redrive.small_argument(value json, param text) RETURNS json
    LANGUAGE plpgsql IMMUTABLE PARALLEL SAFE
    AS $$
BEGIN
  IF octet_length(value::text) > 32768 THEN
    PERFORM redrive.bad_input(param || ' is longer than 32768 bytes of JSON', 'shorten it, and send data in the payload');
  END IF;
  RETURN value;
END
$$;


CREATE FUNCTION redrive.sort_members(members text, unique_keys boolean, what text) RETURNS text
    LANGUAGE plpgsql
    SET work_mem TO '1MB'
    SET plan_cache_mode TO 'force_generic_plan'
    AS $$
DECLARE
  has_duplicates boolean;
BEGIN
  SELECT string_agg(member, ',' ORDER BY redrive.decode_masked(split_part(member, '"', 2), what) COLLATE "C"),
         count(DISTINCT split_part(member, '"', 2) COLLATE "C") < count(*)
  INTO members, has_duplicates
  FROM (SELECT unnest(string_to_array(members, chr(3)))) AS m (member);
  IF has_duplicates AND unique_keys THEN
    PERFORM redrive.bad_input(what || ' contains an object with a duplicate key',
                               'remove the duplicate: JSON parsers disagree on which value to keep');
  END IF;
  RETURN members;
END
$$;


CREATE FUNCTION redrive.starting_share(worker integer) RETURNS bigint
    LANGUAGE sql IMMUTABLE
    AS $$
  SELECT ((((worker - 1) * 2654435769) & 4294967295) << 31) - 1
$$;


CREATE FUNCTION redrive.store_http_job(part jsonb, body bytea) RETURNS TABLE(ord integer, seq bigint, decided text, info text, state smallint, id text, ordering jsonb)
    LANGUAGE plpgsql
    AS $$
DECLARE
  draft    constant jsonb := (part ->> 'kinds')::jsonb -> 0;
  event_id constant bytea :=
    coalesce(redrive.event_of_delivery(decode(part ->> 'ids', 'hex')), decode(part #>> '{event, id}', 'hex'));
  head     constant jsonb := part #> '{event, head}' || jsonb_build_object(
    'due', draft -> 'due', 'deadline', draft -> 'deadline', 'max_attempts', draft -> 'max_attempts', 'hold', draft -> 'hold',
    'priority', draft -> 'priority', 'scope', draft -> 'scope');
BEGIN
  SELECT p.ord, p.seqs[1], p.decided, p.info INTO ord, seq, decided, info
  FROM redrive.publish_events(NULL, jsonb_build_array(head)::text, event_id, decode(part ->> 'hashes', 'hex'), body,
                               ARRAY[length(body)], '{1}', 'sql', part ->> 'producer', redrive.wake()) p;
  IF decided IN ('conflict', 'refused') THEN
    PERFORM redrive.reject_call(decided, json_build_object('limit', info));
  END IF;
  id := part ->> 'ids';
  ordering := part #> '{orderings, 0}';
  RETURN NEXT;
END
$$;


CREATE FUNCTION redrive.store_part(part jsonb, payloads bytea) RETURNS TABLE(ord integer, seq bigint, decided text, info text, state smallint, id text, ordering jsonb)
    LANGUAGE plpgsql
    AS $_$
#variable_conflict use_column
DECLARE
  ids       constant bytea := decode(part ->> 'ids', 'hex');
  hashes    constant bytea := decode(part ->> 'hashes', 'hex');
  bodies    constant bytea := substr(payloads, (part ->> 'payload_at')::int + 1, (part ->> 'payload_length')::int);
  ords      constant int[] := part ->> 'ords';
  orderings constant jsonb := part -> 'orderings';
  results   refcursor;
  n         int;
BEGIN
  IF part ? 'event' THEN
    RETURN QUERY SELECT * FROM redrive.store_http_job(part, payloads);
    RETURN;
  ELSIF part ->> 'options' IS NULL THEN  -- then no privilege on job_options is needed
    OPEN results FOR SELECT ord, seq, decided, info, CASE WHEN decided = 'duplicate' THEN redrive.disposition(seq) END
FROM redrive.accept((part ->> 'env')::text, (part ->> 'kinds')::text, (part ->> 'kind')::text::int[], (part ->> 'calls')::text::int[], (part ->> 'keys')::text, (ids)::bytea, (hashes)::bytea, (bodies)::bytea,
                     (part ->> 'ends')::text::int[], redrive.unstored_policies((part ->> 'policies')::text), (part ->> 'path')::text, (part ->> 'producer')::text, (part ->> 'mode')::int,
                     (part ->> 'ceilings')::boolean);
  ELSE
    OPEN results FOR WITH accepted AS MATERIALIZED (
  SELECT ord, seq, decided, info
  FROM redrive.accept((part ->> 'env')::text, (part ->> 'kinds')::text, (part ->> 'kind')::text::int[], (part ->> 'calls')::text::int[], (part ->> 'keys')::text, (ids)::bytea, (hashes)::bytea,
                       (bodies)::bytea, (part ->> 'ends')::text::int[], redrive.unstored_policies((part ->> 'policies')::text), (part ->> 'path')::text, (part ->> 'producer')::text,
                       (part ->> 'mode')::int, (part ->> 'ceilings')::boolean)
), stored AS (
  INSERT INTO redrive.job_options (seq, pool, options, expiry_check_at)
  SELECT seq, pool, CASE WHEN expires_at IS NULL THEN options ELSE redrive.with_expiry(options, expires_at) END, expires_at
  FROM (SELECT seq, pool, options,
               CASE WHEN strpos(options, '"expires"') > 0 THEN redrive.earliest_expiry(options) END AS expires_at
        FROM (SELECT seq, (SELECT (part ->> 'options')::text::jsonb) -> (ord - 1) ->> 0 AS pool,
                     (SELECT (part ->> 'options')::text::jsonb) -> (ord - 1) ->> 1 AS options
              FROM accepted WHERE decided = 'created' AND seq > 0 OFFSET 0) given
        WHERE options IS NOT NULL) job
  ON CONFLICT (seq) DO NOTHING
)
SELECT ord, seq, decided, info, CASE WHEN decided = 'duplicate' THEN redrive.disposition(seq) END
FROM accepted;
  END IF;
  LOOP
    FETCH results INTO n, seq, decided, info, state;
    EXIT WHEN NOT FOUND;
    ord := ords[n];
    IF decided IN ('conflict', 'refused') AND part -> 'must_succeed' = 'true' THEN
      PERFORM redrive.reject_call(decided, json_build_object('position', ord, 'limit', info));
    END IF;
    id := CASE WHEN info COLLATE "C" ~ '^[0-9a-f]+$' THEN info ELSE encode(substr(ids, 16 * n - 15, 16), 'hex') END;
    ordering := orderings -> (n - 1);
    RETURN NEXT;
  END LOOP;
  CLOSE results;
END
$_$;


CREATE FUNCTION redrive.store_results(done bigint[], results text) RETURNS bigint[]
    LANGUAGE plpgsql
    AS $$
BEGIN
  INSERT INTO redrive.job_result (seq, value, omitted)
  SELECT (j ->> 0)::bigint, j ->> 1, j ->> 2 FROM json_array_elements(results::json) j WHERE (j ->> 0)::bigint = ANY (done);
  RETURN done;
END
$$;


CREATE FUNCTION redrive.stored_ids(ids bytea, n integer, is_event boolean) RETURNS bytea
    LANGUAGE plpgsql STABLE
    SET enable_seqscan TO 'off'
    SET plan_cache_mode TO 'force_generic_plan'
    SET jit TO 'off'
    AS $$
DECLARE
  stored bytea := substr(ids, 1, 16 * n);
  start  int;
BEGIN
  IF length(ids) = 16 * n THEN
    RETURN ids;
  END IF;
  FOR start IN
    SELECT s FROM generate_series(length(ids) - 19, 16 * n + 1, -20) s  -- backwards, so that the first is written last
    WHERE CASE WHEN is_event THEN (SELECT true FROM redrive.event e WHERE e.event_id = substr(ids, s + 4, 16))
               ELSE (SELECT true FROM redrive.identity i WHERE i.delivery_id = substr(ids, s + 4, 16)) END
  LOOP
    stored := overlay(stored PLACING substr(ids, start + 4, 16)
                      FROM 16 * ('x' || encode(substr(ids, start, 4), 'hex'))::bit(32)::int + 1);
  END LOOP;
  RETURN stored;
END
$$;


CREATE FUNCTION redrive.stored_pending_key(options jsonb) RETURNS bytea
    LANGUAGE plpgsql STABLE
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    AS $$
DECLARE
  possible_id bytea;
BEGIN
  FOR possible_id IN SELECT decode(jsonb_array_elements_text(nullif(options -> 'possible_ids', 'null')), 'hex') LOOP
    IF EXISTS (SELECT seq FROM redrive.pending_key WHERE key_id = (possible_id)::bytea) THEN
      RETURN possible_id;
    END IF;
  END LOOP;
  RETURN decode(options ->> 'key_id', 'hex');
END
$$;


CREATE FUNCTION redrive.submit_batch(header jsonb, parts json, payloads bytea, OUT error_state text, OUT outcome text) RETURNS record
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET plan_cache_mode TO 'force_generic_plan'
    SET jit TO 'off'
    AS $$
DECLARE
  now_us      constant bigint := redrive.clock_us();
  raw_id      constant bytea := decode(header ->> 'id', 'hex');
  new_digest  constant bytea := decode(header ->> 'digest', 'hex');
  of_batch    bigint;
  legacy_id   bytea;
  callback    jsonb;
  jobs        json;
  is_rejected boolean;
  newest_seq  bigint;
  added_count bigint;
BEGIN
  PERFORM redrive.check_environment(header ->> 'env');
  IF new_digest IS NULL THEN
    SELECT b.batch INTO of_batch FROM (SELECT batch, closed_at, cancelled_at FROM redrive.batch WHERE batch_id = (raw_id)::bytea FOR SHARE) b WHERE coalesce(b.closed_at, b.cancelled_at) IS NULL;
  ELSE
    FOR legacy_id IN SELECT decode(jsonb_array_elements_text(header -> 'legacy_ids'), 'hex') LOOP
      PERFORM redrive.reject_call('needs_steps') FROM (SELECT batch, batch_id, tenant, key, handler, digest, created_at, completed_at, succeeded_at, cancelled_at, cancelled_by,
       cancel_reason, closed_at, counts, purged_at
FROM redrive.batch WHERE batch_id = (legacy_id)::bytea) b;
    END LOOP;
    INSERT INTO redrive.batch (batch_id, tenant, key, handler, digest, created_at)
VALUES ((raw_id)::bytea, (header ->> 'tenant')::text, (header ->> 'key')::text, (header -> 'handlers' ->> 0)::text, (new_digest)::bytea, (now_us)::bigint)
ON CONFLICT (batch_id) DO NOTHING
RETURNING batch
    INTO of_batch;
  END IF;
  IF of_batch IS NULL THEN
    SELECT json_build_array(false, b.batch, 0, '[]'::json) INTO outcome FROM (SELECT batch, batch_id, tenant, key, handler, digest, created_at, completed_at, succeeded_at, cancelled_at, cancelled_by,
       cancel_reason, closed_at, counts, purged_at
FROM redrive.batch WHERE batch_id = (raw_id)::bytea) b
    WHERE b.digest = new_digest;
    IF NOT FOUND THEN
      PERFORM redrive.reject_call('needs_steps');  -- the batch has ended, or its key is in conflict
    END IF;
    RETURN;
  END IF;
  FOR callback IN SELECT jsonb_array_elements(header -> 'callbacks') LOOP
    INSERT INTO redrive.batch_callback (batch, name, handler, request) VALUES ((of_batch)::bigint, (callback ->> 'name')::text, (callback ->> 'handler')::text, (callback ->> 'request')::text);
  END LOOP;
  jobs := redrive.write_jobs(parts, payloads);
  SELECT bool_or(j ->> 2 IN ('conflict', 'refused')), coalesce(max((j ->> 1)::bigint) FILTER (WHERE j ->> 2 = 'created'), 0)
  INTO is_rejected, newest_seq FROM json_array_elements(jobs) j;
  IF is_rejected THEN
    PERFORM redrive.reject_call('members', jobs);
  END IF;
  added_count := redrive.add_members(of_batch, jobs::jsonb, header -> 'handlers');
  IF new_digest IS NOT NULL THEN
    INSERT INTO redrive.batch_watch (batch, awaits, seq) VALUES ((of_batch)::bigint, (0)::smallint, (newest_seq)::bigint)
ON CONFLICT (batch) DO UPDATE SET awaits = excluded.awaits, seq = excluded.seq;
    IF newest_seq = 0 THEN
      PERFORM redrive.settle_new_batch(of_batch, header -> 'callback_jobs', payloads, now_us);
    END IF;
  END IF;
  outcome := json_build_array(new_digest IS NOT NULL, of_batch, added_count, jobs);
EXCEPTION WHEN OTHERS OR query_canceled THEN
  error_state := SQLSTATE;
  outcome := SQLERRM;
END
$$;


CREATE FUNCTION redrive.submit_events(env text, heads jsonb, ids bytea, hashes bytea, payloads bytea, ends text, calls text, path text, producer text, mode integer, ceilings boolean, OUT error_state text, OUT outcome text) RETURNS record
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET plan_cache_mode TO 'force_generic_plan'
    SET jit TO 'off'
    AS $$
DECLARE
  resolved  jsonb[] := '{}';
  head      jsonb;
  target_id text;
  new_seqs  bigint[];
  orderings jsonb[];
BEGIN
  FOR head IN SELECT jsonb_array_elements(heads) LOOP
    IF head -> 'is_unresolved' = 'true' THEN
      SELECT coalesce(
  (SELECT destination_id FROM redrive.destination WHERE destination_id = (head ->> 'target')::text AND tenant || '' IN ((head ->> 'tenant')::text, '')),
  (SELECT destination_id FROM redrive.destination WHERE tenant = '' AND name = (head ->> 'target')::text),
  (SELECT destination_id FROM redrive.destination WHERE tenant = (head ->> 'tenant')::text AND name = (head ->> 'target')::text)) INTO target_id;
      IF target_id IS NULL THEN
        PERFORM redrive.check_environment(env);
        PERFORM redrive.reject_call('unknown_destination', json_build_array(head -> 'tenant', head -> 'target'));
      END IF;
      head := head || jsonb_build_object('target', target_id);
    END IF;
    resolved := array_append(resolved, head);
  END LOOP;
  WITH published (ord, event_seq, decided, seqs, delivery_ids, info, event_id) AS MATERIALIZED (
    SELECT ord, event_seq, decided, array_to_string(seqs, ','),
       array_to_string(array(SELECT encode(d, 'hex') FROM unnest(delivery_ids) d), ''), info,
       encode(substr(stored.event_ids, 16 * ord - 15, 16), 'hex')
FROM redrive.stored_ids((ids)::bytea, cardinality((ends)::text::int[]), true) AS stored (event_ids),
     redrive.publish_events((env)::text, (to_json(resolved))::text, stored.event_ids, (hashes)::bytea, (payloads)::bytea, (ends)::text::int[], (calls)::text::int[],
                             (path)::text, (producer)::text, (mode)::int, (ceilings)::boolean)
  )
  SELECT (SELECT json_agg(json_build_array(ord, event_seq, decided, seqs, delivery_ids, info, event_id) ORDER BY ord)
          FROM published),
         array_agg(d.seq ORDER BY d.seq), array_agg(heads -> (p.ord - 1) -> 'ordering' ORDER BY d.seq)
  INTO outcome, new_seqs, orderings
  FROM published p, unnest(string_to_array(p.seqs, ',')::bigint[]) d (seq)
  WHERE p.decided = 'created' AND heads -> (p.ord - 1) -> 'ordering' <> 'null';
  PERFORM redrive.enrol_new(new_seqs, orderings);
EXCEPTION WHEN OTHERS OR query_canceled THEN
  error_state := SQLSTATE;
  outcome := SQLERRM;
END
$$;


CREATE FUNCTION redrive.submit_jobs(parts json, payloads bytea, OUT error_state text, OUT outcome text) RETURNS record
    LANGUAGE plpgsql
    AS $$
BEGIN
  outcome := redrive.write_jobs(parts, payloads);
EXCEPTION WHEN OTHERS OR query_canceled THEN
  error_state := SQLSTATE;
  outcome := SQLERRM;
END
$$;


CREATE FUNCTION redrive.take(of_route bigint, of_lane integer, f_share bigint[], f_flow bigint[], f_quota integer[], f_head tid[], most integer, now_us bigint, INOUT low_flows bigint[], INOUT low_ats bigint[], OUT got tid[], OUT counts integer[]) RETURNS record
    LANGUAGE plpgsql
    AS $$
DECLARE
  n      int := cardinality(f_share);
  places int[]; ats bigint[]; more tid[]; i int; many int; dealt int := 0;
BEGIN
  got := '{}';
  IF f_head IS NOT NULL AND n <= most AND 1 = ALL (f_quota) THEN
    SELECT coalesce(array_agg(h.ctid), '{}'), coalesce(array_agg(h.o::int), '{}') INTO got, places
    FROM (SELECT s.ctid, h.o
          FROM unnest(f_head, f_share, f_flow) WITH ORDINALITY h (head, share, flow, o)
          JOIN redrive.delivery_state s ON s.ctid = h.head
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
            SELECT s.ctid, s.priority::bigint << 56 | s.available_at AS place FROM redrive.delivery_state s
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


CREATE FUNCTION redrive.take_permit_turn(INOUT c redrive.claim, of_gate bigint, free_count integer, stored jsonb) RETURNS redrive.claim
    LANGUAGE plpgsql
    AS $$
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
                 WHEN t.is_ahead THEN redrive.can_use_permit(w.seq, c.now_us) ELSE true END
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
    UPDATE redrive.gate g SET waiters = nullif(live, '{}') WHERE g.gate = of_gate;
  END IF;
  rooms[at] := least(rooms[at], greatest(0, free_count - ahead_count));
  c.gate_rooms := rooms;
END
$$;


CREATE FUNCTION redrive.templates_of(handlers text[]) RETURNS text[]
    LANGUAGE plpgsql STABLE
    AS $$
BEGIN
  RETURN ARRAY(
    SELECT t.kind || t.name
    FROM (SELECT 3::smallint, '*' UNION ALL SELECT 2::smallint, '*'
          UNION ALL SELECT 3::smallint, h.name || chr(31) || '*' FROM unnest(handlers) h (name) GROUP BY h.name) t (kind, name)
    WHERE (SELECT g.interval_ns IS NOT NULL OR g.concurrency IS NOT NULL FROM redrive.gate g
           WHERE g.kind = t.kind AND g.name = t.name));
END
$$;


CREATE FUNCTION redrive.text_of(member json, param text) RETURNS text
    LANGUAGE plpgsql IMMUTABLE
    AS $$
BEGIN
  IF member IS NULL OR json_typeof(member) = 'null' THEN
    RETURN NULL;
  END IF;
  IF json_typeof(member) <> 'string' THEN
    PERFORM redrive.bad_input(param || ' must be a string');
  END IF;
  RETURN member #>> '{}';
END
$$;


CREATE FUNCTION redrive.tightest(limits text, gates bigint[], rooms integer[], OUT tightest integer) RETURNS integer
    LANGUAGE plpgsql IMMUTABLE STRICT
    AS $$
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


CREATE FUNCTION redrive.timing_of(delay interval, at timestamp with time zone, place text, OUT wait bigint, OUT due bigint) RETURNS record
    LANGUAGE plpgsql
    AS $$
DECLARE
  ten_years CONSTANT bigint := 316224000000000;    -- 3660 days
BEGIN
  IF delay IS NOT NULL AND at IS NOT NULL THEN
    PERFORM redrive.bad_input(place || 'delay and at cannot be used together', 'pass only one of them');
  END IF;
  wait := 0;
  IF delay IS NOT NULL THEN
    wait := round(extract(epoch FROM delay) * 1000000)::bigint;
    IF wait < 0 OR wait > ten_years THEN
      PERFORM redrive.bad_input(place || 'delay must be zero to ten years');
    END IF;
  END IF;
  IF at IS NOT NULL THEN
    due := redrive.instant_us(at, place || 'at');
    IF due - redrive.clock_us() > ten_years THEN
      PERFORM redrive.bad_input(place || 'at is more than ten years in the future');
    END IF;
  END IF;
END
$$;


CREATE FUNCTION redrive.to_text(prefix text, id bytea) RETURNS text
    LANGUAGE plpgsql IMMUTABLE STRICT PARALLEL SAFE
    AS $$
DECLARE
  padded bytea := decode('00', 'hex') || id || decode('00', 'hex');
  result text := prefix || '_';
BEGIN
  FOR at IN 6..131 BY 5 LOOP
    result := result || substr('0123456789abcdefghjkmnpqrstvwxyz',
      ((get_byte(padded, at / 8) << 8 | get_byte(padded, at / 8 + 1)) >> 11 - at % 8 & 31) + 1, 1);
  END LOOP;
  RETURN result;
END
$$;


CREATE FUNCTION redrive.try_inheritance_lock(of_tenant text) RETURNS boolean
    LANGUAGE sql
    AS $$
  SELECT pg_try_advisory_xact_lock(hashtextextended('redrive inheritance of redrive', redrive.share_of(of_tenant) >> 57))
$$;


CREATE FUNCTION redrive.try_parking_lock() RETURNS boolean
    LANGUAGE sql
    AS $$
  SELECT pg_try_advisory_xact_lock(hashtextextended('redrive parking of redrive', 0))
$$;


CREATE FUNCTION redrive.tuple(VARIADIC parts bytea[]) RETURNS bytea
    LANGUAGE plpgsql IMMUTABLE PARALLEL SAFE
    AS $$
DECLARE
  content bytea := decode('', 'hex');
  part    bytea;
BEGIN
  FOREACH part IN ARRAY parts LOOP
    content := content || part;
  END LOOP;
  RETURN redrive.item('l', content);
END
$$;


CREATE FUNCTION redrive.turns(of_route bigint, of_lane integer, last_share bigint, INOUT from_share bigint, INOUT around boolean, spread integer, flow_lines bigint[], flow_shares bigint[], flow_flows bigint[], OUT f_share bigint[], OUT f_flow bigint[], OUT f_several boolean[], OUT f_head tid[], OUT circle boolean, OUT some_left boolean) RETURNS record
    LANGUAGE plpgsql
    AS $$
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
        (SELECT s.share, s.flow, s.ctid, false, cardinality(shares) + 1 FROM redrive.delivery_state s
         WHERE s.disposition = 0 AND s.hold = 0 AND s.stage = 0 AND s.route = of_route AND s.lane = of_lane
           AND s.share > from_share AND s.share <= most
         ORDER BY s.share, s.flow, s.priority, s.available_at, s.seq LIMIT 1)
        UNION ALL
        SELECT x.share, x.flow, x.ctid, x.share = t.share, t.n + (x.share <> t.share)::int
        FROM t CROSS JOIN LATERAL (
          SELECT s.share, s.flow, s.ctid FROM redrive.delivery_state s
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
             SELECT s.flow FROM redrive.delivery_state s
             WHERE s.disposition = 0 AND s.hold = 0 AND s.stage = 0 AND s.route = of_route AND s.lane = of_lane
               AND s.share = c.share AND s.flow > c.flow
             ORDER BY s.flow LIMIT 1) IS NOT NULL ORDER BY c.o)
    INTO f_share, f_flow, f_several
    FROM (
      SELECT t.o, t.share, t.head, CASE WHEN t.after IS NULL THEN t.head ELSE coalesce(
               (SELECT s.flow FROM redrive.delivery_state s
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
          (SELECT s.flow, 1 FROM redrive.delivery_state s
           WHERE s.disposition = 0 AND s.hold = 0 AND s.stage = 0 AND s.route = of_route AND s.lane = of_lane
             AND s.share = t.share AND s.flow > coalesce(t.after, -1)
           ORDER BY s.flow LIMIT 1)
          UNION ALL
          SELECT (SELECT s.flow FROM redrive.delivery_state s
                  WHERE s.disposition = 0 AND s.hold = 0 AND s.stage = 0 AND s.route = of_route AND s.lane = of_lane
                    AND s.share = t.share AND s.flow > f.flow
                  ORDER BY s.flow LIMIT 1), f.n + 1
          FROM f WHERE f.flow IS NOT NULL AND f.n <= m)
        SELECT f.flow, f.n FROM f WHERE f.flow IS NOT NULL)
        UNION ALL
        (WITH RECURSIVE f (flow, n) AS (
          (SELECT s.flow, 1000 FROM redrive.delivery_state s
           WHERE s.disposition = 0 AND s.hold = 0 AND s.stage = 0 AND s.route = of_route AND s.lane = of_lane
             AND s.share = t.share AND s.flow <= t.after
           ORDER BY s.flow LIMIT 1)
          UNION ALL
          SELECT (SELECT s.flow FROM redrive.delivery_state s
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


CREATE FUNCTION redrive.unfinished_token(piece text, in_string boolean) RETURNS text
    LANGUAGE plpgsql IMMUTABLE
    AS $_$
BEGIN
  IF in_string THEN
    RETURN substring(right(piece, 11) FROM replace('(?:@@u[dD][89abAB]..)?(?:@@(?:u.{0,3})?)?$', '@', chr(92)));
  END IF;
  RETURN right(piece, length(substring(reverse(right(piece, 16384)) COLLATE "C" FROM '^[-+.0-9Ea-z]*')));
END
$_$;


CREATE FUNCTION redrive.unmask_escapes(masked text) RETURNS text
    LANGUAGE sql IMMUTABLE PARALLEL SAFE
    AS $$
  SELECT replace(replace(masked, chr(1), chr(92) || chr(92)), chr(2), chr(92) || '"')
$$;


CREATE FUNCTION redrive.unpark(f record, amount integer, expires_after bigint) RETURNS integer
    LANGUAGE plpgsql
    AS $$
DECLARE
  places constant tid[] := ARRAY(
    SELECT s.ctid FROM redrive.delivery_state s
    WHERE s.disposition = 0 AND s.parked AND s.route = f.route AND s.lane = f.lane AND s.share = f.share
      AND s.flow = f.flow # f.route # f.share AND s.deadline_at > expires_after
    ORDER BY s.priority, s.available_at, s.seq LIMIT amount FOR UPDATE SKIP LOCKED);
BEGIN
  UPDATE redrive.delivery_state s SET stage = 0, parked = false WHERE s.ctid = ANY (places);
  RETURN cardinality(places);
END
$$;


CREATE FUNCTION redrive.unpark_quotas(of_route bigint, of_lane integer, shares bigint[], flows bigint[], quotas integer[], now_us bigint) RETURNS boolean
    LANGUAGE plpgsql
    AS $$
DECLARE
  f     record;
  quota int;
BEGIN
  IF pg_relation_size('redrive.parked_flow') = 0 THEN   -- as in parking_summary
    RETURN false;
  END IF;
  FOR i IN 1 .. cardinality(flows) LOOP
    flows[i] := flows[i] # of_route # shares[i];
  END LOOP;
  FOR f IN SELECT x.* FROM redrive.parked_flow x WHERE x.flow = ANY (flows) AND x.lane + 0 = of_lane LOOP
    quota := quotas[array_position(flows, f.flow)];
    IF quota > 0 AND redrive.unpark(f, quota, now_us) < quota THEN
      -- The flow may leave the ready queue: it is empty, or its other deliveries are locked or expired.
      INSERT INTO redrive.parking_wakeup (target) VALUES (f.flow) ON CONFLICT DO NOTHING;
    END IF;
  END LOOP;
  RETURN FOUND;
END
$$;


CREATE FUNCTION redrive.unstored_policies(policies text) RETURNS text
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET plan_cache_mode TO 'force_generic_plan'
    AS $$
DECLARE
  policy record;
BEGIN
  PERFORM FROM json_object_keys(policies::json) p (version)
  WHERE (SELECT true FROM redrive.policy s WHERE s.version = p.version::bigint) IS NULL;
  IF NOT FOUND THEN
    RETURN '{}';
  ELSIF current_setting('transaction_isolation') = 'read committed' THEN
    RETURN policies;
  END IF;
  FOR policy IN SELECT p.key::bigint AS version, p.value AS spec FROM json_each_text(policies::json) p ORDER BY 1 LOOP
    BEGIN
      INSERT INTO redrive.policy (version, spec) VALUES (policy.version, policy.spec) ON CONFLICT DO NOTHING;
    EXCEPTION WHEN serialization_failure THEN
      NULL;  -- it was stored after this transaction's snapshot
    END;
  END LOOP;
  RETURN '{}';
END
$$;


CREATE FUNCTION redrive.utf8(value text) RETURNS bytea
    LANGUAGE sql IMMUTABLE STRICT PARALLEL SAFE
    AS $$
  SELECT decode(replace(value COLLATE "C", chr(92), chr(92) || chr(92)), 'escape')
$$;


CREATE FUNCTION redrive.waiting(of_routes bigint[], of_shares bigint[], of_flows bigint[], most bigint) RETURNS bigint
    LANGUAGE plpgsql STABLE
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_sort TO 'off'
    SET enable_incremental_sort TO 'off'
    SET enable_hashjoin TO 'off'
    SET enable_mergejoin TO 'off'
    SET plan_cache_mode TO 'force_generic_plan'
    SET jit TO 'off'
    AS $$
DECLARE
  found bigint;
  webhook_route constant bigint := 6719790070643480654;
BEGIN
  IF of_routes IS NULL THEN
    of_routes := ARRAY(
      WITH RECURSIVE r (route) AS (
        SELECT least((SELECT s.route FROM redrive.delivery_state s
                      WHERE s.disposition = 0 AND s.hold = 0 AND s.stage = 0 ORDER BY s.route, s.lane, s.share LIMIT 1),
                     (SELECT s.route FROM redrive.delivery_state s
                      WHERE s.disposition = 0 AND (s.stage <> 0 OR s.hold <> 0) ORDER BY s.route, s.share LIMIT 1))
        UNION ALL
        SELECT least((SELECT s.route FROM redrive.delivery_state s
                      WHERE s.disposition = 0 AND s.hold = 0 AND s.stage = 0 AND s.route > r.route
                      ORDER BY s.route, s.lane, s.share LIMIT 1),
                     (SELECT s.route FROM redrive.delivery_state s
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
        SELECT 1 AS one FROM redrive.delivery_state s
        WHERE s.disposition = 0 AND s.hold = 0 AND s.stage = 0 AND s.route = r AND s.lane = l::smallint AND s.share = h
          AND s.flow >= f AND s.flow <= f ORDER BY s.flow, s.priority LIMIT most) x
      UNION ALL
      SELECT x.one FROM unnest(of_routes) r CROSS JOIN unnest(of_shares) h CROSS JOIN unnest(of_flows) f
      CROSS JOIN LATERAL (
        SELECT 1 AS one FROM redrive.delivery_state s
        WHERE s.disposition = 0 AND (s.stage <> 0 OR s.hold <> 0) AND s.route = r AND s.share = h
          AND s.flow >= f AND s.flow <= f ORDER BY s.flow LIMIT most) x
      LIMIT most) w;
  ELSIF of_shares IS NOT NULL THEN
    SELECT count(*) INTO found FROM (
      SELECT x.one FROM unnest(of_routes) r CROSS JOIN unnest(of_shares) h
      CROSS JOIN generate_series(0, 2) l CROSS JOIN LATERAL (
        SELECT 1 AS one FROM redrive.delivery_state s
        WHERE s.disposition = 0 AND s.hold = 0 AND s.stage = 0 AND s.route = r AND s.lane = l::smallint
          AND s.share >= h AND s.share <= h ORDER BY s.share, s.flow LIMIT most) x
      UNION ALL
      SELECT x.one FROM unnest(array_remove(of_routes, webhook_route)) r
      CROSS JOIN unnest(of_shares) h CROSS JOIN LATERAL (
        SELECT 1 AS one FROM redrive.delivery_state s
        WHERE s.disposition = 0 AND (s.stage <> 0 OR s.hold <> 0) AND s.route = r
          AND s.share >= h AND s.share <= h ORDER BY s.share, s.flow LIMIT most) x
      LIMIT most) w;
  ELSE
    SELECT count(*) INTO found FROM (
      SELECT x.one FROM unnest(of_routes) r CROSS JOIN LATERAL (
        SELECT 1 AS one FROM redrive.delivery_state s
        WHERE s.disposition = 0 AND s.hold = 0 AND s.stage = 0 AND s.route >= r AND s.route <= r
        ORDER BY s.route, s.lane, s.share LIMIT most) x
      UNION ALL
      SELECT x.one FROM unnest(array_remove(of_routes, webhook_route)) r CROSS JOIN LATERAL (
        SELECT 1 AS one FROM redrive.delivery_state s
        WHERE s.disposition = 0 AND (s.stage <> 0 OR s.hold <> 0) AND s.route >= r AND s.route <= r
        ORDER BY s.route, s.share LIMIT most) x
      LIMIT most) w;
  END IF;
  RETURN found;
END
$$;


CREATE FUNCTION redrive.wake() RETURNS integer
    LANGUAGE sql STABLE
    AS $$
  SELECT CASE WHEN current_setting('redrive.notify', true) = 'on' THEN 2 ELSE 0 END
$$;


CREATE FUNCTION redrive.wake_due(now_us bigint) RETURNS bigint
    LANGUAGE plpgsql
    AS $$
DECLARE
  due tid[] := ARRAY(SELECT s.ctid FROM redrive.delivery_state s
                     WHERE s.disposition = 0 AND s.hold = 0 AND s.stage + 0 = 1 AND s.parked IS NOT TRUE
                       AND s.available_at <= now_us
                     ORDER BY s.available_at, s.seq LIMIT 1000 FOR UPDATE SKIP LOCKED);
BEGIN
  UPDATE redrive.delivery_state s SET stage = 0
  WHERE s.ctid = ANY (due) AND s.disposition + 0 = 0 AND s.hold = 0 AND s.stage = 1;
  RETURN redrive.next_wake();
END
$$;


CREATE FUNCTION redrive.wake_for_delivery() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET enable_seqscan TO 'off'
    SET enable_hashjoin TO 'off'
    SET enable_mergejoin TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET plan_cache_mode TO 'force_generic_plan'
    AS $$
BEGIN
  IF NEW.parked IS NOT NULL THEN
    UPDATE redrive.delivery_state s SET parked = NULL WHERE s.seq = NEW.seq AND NEW.disposition <= 1;
    INSERT INTO redrive.parking_wakeup (target) VALUES (NEW.flow # NEW.route # NEW.share) ON CONFLICT DO NOTHING;
  ELSIF current_setting('transaction_isolation') <> 'read committed'   -- an older snapshot may miss a parked flow
        OR (SELECT min(f.scope) FROM redrive.parked_flow f) IS NOT NULL THEN
    INSERT INTO redrive.parking_wakeup (target)
    SELECT redrive.scope_key(g.kind, g.name)
    FROM redrive.delivery d CROSS JOIN LATERAL redrive.gates_of(d.seq, d.handler, d.destination, d.tenant) g
    WHERE d.seq = NEW.seq AND g.concurrency IS NOT NULL
      AND (current_setting('transaction_isolation') <> 'read committed'
           OR (SELECT true FROM redrive.parked_flow f WHERE f.scope = redrive.scope_key(g.kind, g.name) LIMIT 1))
    ON CONFLICT DO NOTHING;
  END IF;
  RETURN NULL;
END
$$;


CREATE FUNCTION redrive.wake_for_scope() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
BEGIN
  IF TG_TABLE_NAME = 'gate' THEN
    IF TG_OP <> 'DELETE' OR OLD.origin IS DISTINCT FROM 'inherited' THEN   -- such a gate is deleted only while it is open
      INSERT INTO redrive.parking_wakeup (target) VALUES (redrive.scope_key(OLD.kind, OLD.name)) ON CONFLICT DO NOTHING;
    END IF;
  ELSE
    INSERT INTO redrive.parking_wakeup (target) VALUES (redrive.scope_key(4, OLD.credential)) ON CONFLICT DO NOTHING;
  END IF;
  RETURN NULL;
END
$$;


CREATE FUNCTION redrive.wake_parked(of_routes bigint[], now_us bigint) RETURNS record
    LANGUAGE plpgsql
    AS $$
DECLARE
  parking record := redrive.parking_summary(of_routes);
BEGIN
  IF parking.woken_at IS NOT NULL OR parking.check_at <= now_us THEN
    PERFORM redrive.check_parked(of_routes, now_us);
    parking := redrive.parking_summary(of_routes);
  END IF;
  RETURN parking;
END
$$;


CREATE FUNCTION redrive.warning(event_id text) RETURNS text
    LANGUAGE plpgsql STRICT
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    AS $$
DECLARE
  id constant bytea := redrive.from_text('evt', event_id);
BEGIN
  RETURN (SELECT x.message || '; ' || x.hint
          FROM redrive.event e,
               LATERAL redrive.explain_no_delivery(e.event_type, e.tenant, e.destination, NOT redrive.catalog_allows(e.event_type)) x
          WHERE e.event_id = id AND e.fan_out + 0 = 0
            AND (SELECT count(*) FROM redrive.delivery d WHERE d.event_seq = e.event_seq) = 0);
END
$$;


CREATE FUNCTION redrive.watch_permits(g redrive.gate) RETURNS boolean
    LANGUAGE plpgsql
    AS $$
DECLARE
  holders constant bigint[] := ARRAY(
    SELECT s.seq FROM redrive.permit p CROSS JOIN LATERAL (
      SELECT s.seq FROM redrive.delivery_state s WHERE s.seq = p.seq AND s.fence = p.fence AND s.disposition + 0 = 1
      FOR UPDATE SKIP LOCKED) s
    WHERE p.gate = g.gate AND p.given_away = 0);
BEGIN
  -- Most leases are marked when granted, because an update would fail a handler's REPEATABLE READ transaction.
  UPDATE redrive.delivery_state s SET limited = true WHERE s.seq = ANY (holders) AND s.limited IS NOT TRUE;
  RETURN cardinality(holders) >= g.concurrency;
END
$$;


CREATE FUNCTION redrive.webhook_delivery_id(tenant text, event_id bytea, destination text) RETURNS bytea
    LANGUAGE sql IMMUTABLE PARALLEL SAFE
    AS $$
  SELECT redrive.derive('delivery', redrive.item('s', decode('776562686f6f6b', 'hex')) ||
    redrive.item('s', redrive.utf8(tenant)) ||
    decode('6c', 'hex') || int8send(18 + octet_length(event_id)::bigint + octet_length(destination)) ||
    redrive.item('b', event_id) || redrive.item('s', redrive.utf8(destination)))
$$;


CREATE FUNCTION redrive.webhook_options(payload_version integer, is_ordered boolean) RETURNS text
    LANGUAGE sql IMMUTABLE
    AS $$
  SELECT CASE WHEN payload_version IS NOT NULL OR is_ordered THEN
    '{"priority":2,"event_version":' || coalesce(payload_version::text, 'null')
      || CASE WHEN is_ordered THEN ',"is_ordered":true}' ELSE '}' END END
$$;


CREATE FUNCTION redrive.webhooks_aside(of_tenant text, of_share bigint, most bigint) RETURNS bigint
    LANGUAGE plpgsql STABLE
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_sort TO 'off'
    SET enable_incremental_sort TO 'off'
    SET enable_hashjoin TO 'off'
    SET enable_mergejoin TO 'off'
    SET plan_cache_mode TO 'force_generic_plan'
    SET jit TO 'off'
    AS $$
BEGIN
  RETURN (
    WITH staff_disabled AS NOT MATERIALIZED (
      SELECT destination_id, tenant FROM redrive.destination
      WHERE enabled = 0 AND strpos(name, '~') = 0 AND strpos(settings, '"stored:secret-') = 0
    )
    SELECT count(*) FROM (
      (SELECT 1 FROM redrive.delivery_state
       WHERE route + 0 = 6719790070643480654 AND disposition = 0 AND (stage <> 0 OR hold <> 0) AND hold <> 1
         AND share BETWEEN coalesce(of_share, 0) AND coalesce(of_share, 9223372036854775807)
       ORDER BY share LIMIT most)
      UNION ALL
      SELECT x.one
      FROM (SELECT redrive.flow_of('webhook', 1, d.destination_id, d.tenant) AS flow
            FROM (SELECT * FROM staff_disabled WHERE of_tenant IS NULL
                  UNION ALL
                  SELECT * FROM staff_disabled WHERE tenant = of_tenant) d OFFSET 0) f
      CROSS JOIN LATERAL (
        SELECT 1 AS one FROM redrive.delivery_state s
        WHERE s.hold <> 0 AND s.hold + 0 = 1 AND s.flow = f.flow LIMIT most) x
      LIMIT most) w);
END
$$;


CREATE FUNCTION redrive.with_channels(head text, channels json, place text) RETURNS text
    LANGUAGE plpgsql
    AS $$
DECLARE
  names text[];
BEGIN
  IF channels IS NULL OR json_typeof(channels) = 'null' THEN
    RETURN head;
  ELSIF json_typeof(redrive.small_argument(channels, place || 'channels')) <> 'array' THEN
    PERFORM redrive.bad_input(place || 'channels must be an array of names', 'for example ["project-42"]');
  END IF;
  names := ARRAY(SELECT DISTINCT redrive.text_of(c, place || 'channels') COLLATE "C" FROM json_array_elements(channels) c
                 ORDER BY 1);
  PERFORM redrive.check_slug(name, place || 'channels') FROM unnest(names) name;
  IF cardinality(names) > 10 THEN
    PERFORM redrive.bad_input(place || 'there can be at most 10 channels');
  END IF;
  RETURN head::jsonb || jsonb_build_object('channels', nullif(array_to_string(names, ' '), ''));
END
$$;


CREATE FUNCTION redrive.with_event_options(head text, delay interval, at timestamp with time zone, version json, target text, place text) RETURNS text
    LANGUAGE plpgsql
    AS $_$
DECLARE
  digits    CONSTANT text := nullif(redrive.bare(version), 'null');
  target_id text;
BEGIN
  IF delay IS NULL AND at IS NULL AND digits IS NULL AND target IS NULL THEN
    RETURN head;
  ELSIF digits COLLATE "C" !~ '^[1-9][0-9]{0,4}$' OR lpad(digits, 5, '0') COLLATE "C" > '32767' THEN
    PERFORM redrive.bad_input(place || 'version must be an integer from 1 to 32767');
  END IF;
  IF target IS NOT NULL THEN
    PERFORM redrive.check_label(target, place || 'destination');
    SELECT coalesce(
  (SELECT destination_id FROM redrive.destination WHERE destination_id = (target)::text AND tenant || '' IN ((head::json ->> 'tenant')::text, '')),
  (SELECT destination_id FROM redrive.destination WHERE tenant = '' AND name = (target)::text),
  (SELECT destination_id FROM redrive.destination WHERE tenant = (head::json ->> 'tenant')::text AND name = (target)::text)) INTO target_id;
    IF target_id IS NULL THEN
      PERFORM redrive.bad_input(format('%sdestination must be the name or ID of a destination of tenant %s, not %s',
                                        place, head::json -> 'tenant', to_json(target)),
                                 'an internal destination is accepted for every tenant');
    END IF;
  END IF;
  RETURN (SELECT head::jsonb || jsonb_build_object('payload_version', digits::integer, 'delay', t.wait, 'due', t.due,
                                                   'target', target_id)
          FROM redrive.timing_of(delay, at, place) AS t);
END
$_$;


CREATE FUNCTION redrive.with_expiry(options text, expires_at bigint) RETURNS text
    LANGUAGE plpgsql
    AS $$
BEGIN
  RETURN (options::jsonb || jsonb_build_object('earliest_expiry', expires_at))::text;
END
$$;


CREATE FUNCTION redrive.with_job_options(head text, priority json, if_pending text, debounce interval, max_wait interval, has_timing boolean, place text) RETURNS text
    LANGUAGE plpgsql
    AS $$
DECLARE
  options     jsonb;
  period_us   bigint;
  max_wait_us bigint;
BEGIN
  IF num_nonnulls(nullif(redrive.bare(priority), 'null'), if_pending, debounce, max_wait) = 0 THEN
    RETURN head;
  ELSIF NOT EXISTS (SELECT FROM redrive.destination d WHERE d.destination_id = head::json ->> 'target' AND d.tenant = '') THEN
    PERFORM redrive.bad_input(place || 'priority, if_pending and debounce apply only to jobs that name their service as destination');
  END IF;
  options := jsonb_build_object('priority', redrive.priority_of(priority, place));
  IF debounce IS NOT NULL THEN
    period_us := round(extract(epoch FROM debounce) * 1000000);
    max_wait_us := coalesce(round(extract(epoch FROM max_wait) * 1000000), 10 * period_us);
    IF if_pending IS NOT NULL OR has_timing THEN
      PERFORM redrive.bad_input(place || 'debounce cannot be combined with if_pending, delay or at');
    ELSIF debounce NOT BETWEEN '0' AND '3660 days' THEN
      PERFORM redrive.bad_input(place || 'debounce must be zero to ten years');
    ELSIF max_wait_us < period_us THEN
      PERFORM redrive.bad_input(place || 'max_wait must be at least as long as debounce');
    END IF;
    options := options || jsonb_build_object('delay', period_us,
                                             'merge', jsonb_build_object('mode', 'debounce', 'max_wait', max_wait_us));
  ELSIF max_wait IS NOT NULL THEN
    PERFORM redrive.bad_input(place || 'max_wait requires debounce');
  ELSIF if_pending NOT IN ('keep', 'replace', 'reschedule') THEN
    PERFORM redrive.bad_input(place || 'if_pending must be keep, replace or reschedule');
  ELSIF if_pending IS NOT NULL THEN
    options := options || jsonb_build_object('merge', jsonb_build_object('mode', if_pending));
  END IF;
  RETURN head::jsonb || options;
END
$$;


CREATE FUNCTION redrive.with_sequence(head text, sequence json, on_dead text, place text) RETURNS text
    LANGUAGE plpgsql
    AS $_$
DECLARE
  token CONSTANT text := redrive.bare(redrive.small_argument(sequence, place || 'sequence'));
  name  CONSTANT text := CASE WHEN token COLLATE "C" ~ '^(0|-?[1-9][0-9]*)$' THEN token
                              ELSE redrive.text_of(sequence, place || 'sequence') END;
BEGIN
  IF on_dead NOT IN ('continue', 'block') THEN
    PERFORM redrive.bad_input(place || 'on_dead must be continue or block');
  ELSIF name IS NULL AND on_dead = 'block' THEN
    PERFORM redrive.bad_input(place || 'on_dead = block requires a sequence', 'pass sequence, or omit on_dead');
  ELSIF name IS NULL THEN
    RETURN head;
  END IF;
  PERFORM redrive.check_label(name, place || 'sequence');
  RETURN head::jsonb || jsonb_build_object(
    'ordering', jsonb_build_object('sequence', name, 'blocks_when_dead', on_dead = 'block'));
END
$_$;


CREATE FUNCTION redrive.write_jobs(parts json, payloads bytea) RETURNS json
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET plan_cache_mode TO 'force_generic_plan'
    SET jit TO 'off'
    AS $$
DECLARE
  results   json;
  new_seqs  bigint[];
  orderings jsonb[];
BEGIN
  SELECT json_agg(json_build_array(ord, seq, decided, info, state, id, replaced, origin) ORDER BY ord),
         array_agg(seq ORDER BY ord) FILTER (WHERE decided = 'created' AND seq > 0 AND ordering <> 'null'),
         array_agg(ordering ORDER BY ord) FILTER (WHERE decided = 'created' AND seq > 0 AND ordering <> 'null')
  INTO results, new_seqs, orderings
  FROM redrive.write_parts(parts, payloads);
  PERFORM redrive.enrol_new(new_seqs, orderings);
  RETURN coalesce(results, '[]');
END
$$;


CREATE FUNCTION redrive.write_parts(parts json, payloads bytea) RETURNS TABLE(ord integer, seq bigint, decided text, info text, state smallint, id text, ordering jsonb, replaced text, origin bigint)
    LANGUAGE plpgsql
    AS $$
DECLARE
  part       jsonb;
  merged     record;
  key_id     text;
  unenrolled jsonb;  -- by seq, the ordering of each job of the current key that this call has created
  origins    jsonb;  -- by seq, the origin of each of those jobs
BEGIN
  FOR part IN SELECT json_array_elements(parts)::jsonb LOOP
    IF part -> 'merge' IS NULL THEN
      RETURN QUERY SELECT s.*, NULL::text, s.seq FROM redrive.store_part(part, payloads) s;
      CONTINUE;
    END IF;
    IF key_id IS DISTINCT FROM part #>> '{merge, key_id}' THEN
      key_id := part #>> '{merge, key_id}';
      unenrolled := '{}';
      origins := '{}';
    END IF;
    merged := redrive.merge_job(part, payloads, unenrolled);
    origin := coalesce((origins ->> merged.matched_seq::text)::bigint, merged.matched_seq);
    IF merged.decided = 'created' THEN
      unenrolled := unenrolled - merged.matched_seq::text || jsonb_build_object(merged.seq, merged.ordering);
      origins := origins - merged.matched_seq::text || jsonb_build_object(merged.seq, origin);
    END IF;
    RETURN QUERY SELECT merged.ord, merged.seq, merged.decided, merged.info, merged.state, merged.id, merged.ordering,
                        merged.replaced, origin;
  END LOOP;
END
$$;


CREATE TABLE redrive.alert_group (
    name text NOT NULL,
    notice text,
    notice_seq bigint,
    tracker text
);


CREATE TABLE redrive.attempt (
    seq bigint NOT NULL,
    fence bigint NOT NULL,
    started_at bigint NOT NULL,
    ended_at bigint NOT NULL,
    duration bigint NOT NULL,
    retry_after bigint,
    next_at bigint,
    generation integer NOT NULL,
    number integer NOT NULL,
    worker integer,
    status integer,
    deferrals integer DEFAULT 0 NOT NULL,
    flags integer DEFAULT 0 NOT NULL,
    outcome text NOT NULL,
    category text NOT NULL,
    excerpt text,
    location text,
    message text,
    stack bigint,
    CONSTRAINT attempt_number_check CHECK ((number >= 1))
);


CREATE TABLE redrive.audit (
    audit bigint NOT NULL,
    at bigint NOT NULL,
    actor text NOT NULL,
    action text NOT NULL,
    target text NOT NULL,
    reason text,
    before text,
    after text,
    digest bytea NOT NULL,
    role text,
    source text,
    tenant text,
    reason_code text
);


CREATE TABLE redrive.batch (
    batch bigint NOT NULL,
    batch_id bytea NOT NULL,
    tenant text NOT NULL,
    key text,
    handler text,
    digest bytea NOT NULL,
    created_at bigint NOT NULL,
    completed_at bigint,
    succeeded_at bigint,
    cancelled_at bigint,
    cancelled_by text,
    cancel_reason text,
    closed_at bigint,
    counts text,
    purged_at bigint,
    CONSTRAINT batch_batch_id_check CHECK ((length(batch_id) = 16))
);


ALTER TABLE redrive.batch ALTER COLUMN batch ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME redrive.batch_batch_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);


CREATE TABLE redrive.batch_callback (
    batch bigint NOT NULL,
    name text NOT NULL,
    handler text NOT NULL,
    request text,
    enqueued_at bigint,
    seq bigint,
    delivery_id bytea,
    CONSTRAINT batch_callback_name_check CHECK ((name = ANY (ARRAY['on_success'::text, 'on_complete'::text])))
);


CREATE TABLE redrive.batch_member (
    batch bigint NOT NULL,
    member bigint NOT NULL,
    seq bigint NOT NULL,
    delivery_id bytea NOT NULL,
    handler text NOT NULL,
    disposition smallint,
    value text,
    omitted text,
    is_shared smallint
);


ALTER TABLE redrive.batch_member ALTER COLUMN member ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME redrive.batch_member_member_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);


CREATE TABLE redrive.batch_watch (
    batch bigint NOT NULL,
    awaits smallint NOT NULL,
    seq bigint NOT NULL,
    armed_seq bigint
);


CREATE TABLE redrive.breaker_window (
    destination text NOT NULL,
    from_at bigint NOT NULL,
    succeeded integer NOT NULL,
    failed integer NOT NULL,
    evidence text,
    search_cursor text,
    searched_seq bigint,
    search_at bigint,
    healthy_at bigint,
    overloaded_until bigint
)
WITH (fillfactor='50');


CREATE TABLE redrive.celery_state (
    state bigint NOT NULL,
    id bytea NOT NULL,
    kind text NOT NULL,
    part text NOT NULL,
    tenant text NOT NULL,
    seq bigint,
    status text NOT NULL,
    value text,
    updated_at bigint NOT NULL
);


ALTER TABLE redrive.celery_state ALTER COLUMN state ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME redrive.celery_state_state_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);


CREATE TABLE redrive.dead_job_feed (
    destination text NOT NULL,
    subscribed_at bigint NOT NULL,
    announced_until bigint NOT NULL
);


CREATE TABLE redrive.dead_letter (
    dead_letter bigint NOT NULL,
    seq bigint NOT NULL,
    generation integer NOT NULL,
    attempts integer NOT NULL,
    first_at bigint,
    last_at bigint,
    policy_version bigint NOT NULL,
    died_at bigint NOT NULL,
    ambiguous smallint NOT NULL,
    state text DEFAULT 'open'::text NOT NULL,
    handler text NOT NULL,
    tenant text NOT NULL,
    scope text,
    destination text NOT NULL,
    cause text NOT NULL,
    category text NOT NULL,
    acknowledged_at bigint,
    mark text,
    CONSTRAINT dead_letter_state_check CHECK ((state = ANY (ARRAY['open'::text, 'redriven'::text, 'discarded'::text])))
);


ALTER TABLE redrive.dead_letter ALTER COLUMN dead_letter ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME redrive.dead_letter_dead_letter_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);


CREATE TABLE redrive.delivery (
    seq bigint NOT NULL,
    event_seq bigint,
    policy_version bigint NOT NULL,
    deadline_at bigint NOT NULL,
    first_queued_at bigint NOT NULL,
    first_due_at bigint NOT NULL,
    max_attempts integer NOT NULL,
    envelope_version integer NOT NULL,
    first_hold smallint DEFAULT 0 NOT NULL,
    delivery_id bytea NOT NULL,
    payload_hash bytea NOT NULL,
    handler text NOT NULL,
    tenant text NOT NULL,
    scope text,
    destination text NOT NULL,
    key text NOT NULL,
    content_type text NOT NULL,
    payload bytea,
    parent bytea,
    if_pending text,
    CONSTRAINT delivery_check CHECK (((event_seq IS NULL) <> (payload IS NULL)))
);


CREATE SEQUENCE redrive.delivery_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1;


CREATE TABLE redrive.delivery_state (
    seq bigint NOT NULL,
    route bigint NOT NULL,
    flow bigint NOT NULL,
    deadline_at bigint NOT NULL,
    available_at bigint NOT NULL,
    fence bigint NOT NULL,
    leased_until bigint,
    started_at bigint,
    leased_by integer,
    generation integer NOT NULL,
    attempt integer NOT NULL,
    max_attempts integer NOT NULL,
    deferrals integer DEFAULT 0 NOT NULL,
    own_faults integer DEFAULT 0 NOT NULL,
    lane smallint NOT NULL,
    priority smallint NOT NULL,
    disposition smallint NOT NULL,
    hold smallint DEFAULT 0 NOT NULL,
    ambiguous smallint DEFAULT 0 NOT NULL,
    cancel_requested smallint DEFAULT 0 NOT NULL,
    last_category text,
    share bigint DEFAULT 0 NOT NULL,
    stage smallint DEFAULT 0 NOT NULL,
    blocked_us bigint,
    blocked_at bigint,
    is_watched smallint,
    parked boolean,
    limited boolean,
    is_sensitive smallint
)
WITH (fillfactor='60', autovacuum_vacuum_scale_factor='0.02', autovacuum_vacuum_threshold='1000', autovacuum_analyze_scale_factor='0.05', autovacuum_vacuum_cost_delay='1');


CREATE TABLE redrive.destination (
    destination_id text NOT NULL,
    tenant text NOT NULL,
    name text NOT NULL,
    scope text,
    url text NOT NULL,
    enabled smallint NOT NULL,
    settings text NOT NULL,
    disabled_at bigint,
    disabled_why text,
    created_at bigint NOT NULL,
    updated_at bigint NOT NULL,
    policy_version bigint,
    max_attempts integer,
    max_age bigint,
    credential text,
    announced_at bigint,
    probe_at bigint,
    probe_seq bigint,
    disabled_code text,
    coded_why text,
    CONSTRAINT destination_enabled_check CHECK ((enabled = ANY (ARRAY[0, 1])))
);


CREATE TABLE redrive.endpoint_quota (
    tenant text NOT NULL,
    action text NOT NULL,
    full_at_ns bigint NOT NULL
);


CREATE TABLE redrive.endpoint_template (
    one smallint NOT NULL,
    spec text NOT NULL,
    CONSTRAINT endpoint_template_one_check CHECK ((one = 1))
);


CREATE TABLE redrive.error_stack (
    stack bigint NOT NULL,
    seq bigint NOT NULL,
    used_at bigint NOT NULL,
    frames text NOT NULL
);


CREATE TABLE redrive.event (
    event_seq bigint NOT NULL,
    accepted_at bigint NOT NULL,
    occurred_at bigint,
    purged_at bigint,
    envelope_version integer NOT NULL,
    fan_out integer NOT NULL,
    event_id bytea NOT NULL,
    event_key text NOT NULL,
    event_type text NOT NULL,
    tenant text NOT NULL,
    scope text,
    content_type text NOT NULL,
    payload_hash bytea NOT NULL,
    payload bytea NOT NULL,
    destination text,
    payload_version integer,
    delayed_until bigint,
    channels text,
    CONSTRAINT event_event_id_check CHECK ((length(event_id) = 16))
);


CREATE TABLE redrive.event_schema (
    event_type text NOT NULL,
    schema text NOT NULL,
    updated_at bigint NOT NULL
);


CREATE SEQUENCE redrive.event_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1;


CREATE TABLE redrive.event_type_use (
    event_type text NOT NULL,
    is_job smallint NOT NULL,
    is_addressed smallint NOT NULL,
    tenant text NOT NULL,
    used_at bigint NOT NULL
);


CREATE TABLE redrive.expected_cause (
    mark text NOT NULL,
    tenant text,
    handler text NOT NULL,
    destination text,
    task text,
    category text NOT NULL,
    status integer,
    error text,
    location text,
    file_length integer NOT NULL,
    marked_at bigint NOT NULL,
    actor text NOT NULL,
    reason text NOT NULL,
    surges text DEFAULT '{}'::text NOT NULL
);


CREATE TABLE redrive.failing_work (
    destination text NOT NULL,
    tenant text NOT NULL,
    handler text NOT NULL,
    first_at bigint NOT NULL,
    last_at bigint NOT NULL,
    failures bigint NOT NULL,
    busy_us bigint NOT NULL,
    slowed_at bigint,
    last_due_at bigint NOT NULL,
    queues text
);


CREATE TABLE redrive.failure_snapshot (
    part text NOT NULL,
    computed_at bigint NOT NULL,
    expires_at bigint NOT NULL,
    body text NOT NULL
);


CREATE TABLE redrive.failure_streak (
    destination_id text NOT NULL,
    first_at bigint NOT NULL,
    last_at bigint NOT NULL,
    failures bigint NOT NULL
);


CREATE TABLE redrive.foreign_letter (
    seq bigint NOT NULL,
    queue text NOT NULL,
    origin text NOT NULL,
    foreign_id text NOT NULL,
    ordinal bigint NOT NULL,
    job_id text,
    body_hash text NOT NULL,
    reason text NOT NULL,
    task text,
    expires_at bigint,
    parent bigint,
    replays bigint NOT NULL,
    key text,
    task_key text
);


CREATE TABLE redrive.foreign_queue (
    queue text NOT NULL,
    source text NOT NULL,
    origin text NOT NULL,
    idempotent bigint NOT NULL,
    watch_us bigint NOT NULL,
    depth bigint,
    checked_at bigint NOT NULL,
    drained_at bigint DEFAULT 0 NOT NULL,
    stopped text,
    watch_clocks text,
    stalls text,
    observed_at bigint
);


CREATE TABLE redrive.foreign_task (
    task_key text NOT NULL,
    failed_at bigint NOT NULL,
    owed_since bigint NOT NULL,
    succeeded_at bigint NOT NULL,
    started_at bigint NOT NULL,
    returns_by bigint NOT NULL,
    updated_at bigint NOT NULL
);


CREATE TABLE redrive.gate_event (
    gate_event bigint NOT NULL,
    at bigint NOT NULL,
    until_at bigint,
    kind smallint NOT NULL,
    name text NOT NULL,
    what text NOT NULL,
    why text NOT NULL
);


ALTER TABLE redrive.gate_event ALTER COLUMN gate_event ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME redrive.gate_event_gate_event_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);


ALTER TABLE redrive.gate ALTER COLUMN gate ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME redrive.gate_gate_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);


CREATE TABLE redrive.generation (
    seq bigint NOT NULL,
    generation integer NOT NULL,
    parent integer NOT NULL,
    max_attempts integer NOT NULL,
    deadline_at bigint NOT NULL,
    policy_version bigint NOT NULL,
    redrive_item bigint,
    opened_at bigint NOT NULL,
    replay_id bytea NOT NULL,
    CONSTRAINT generation_generation_check CHECK ((generation >= 1))
);


CREATE TABLE redrive.handler (
    handler text NOT NULL,
    envelope_version integer NOT NULL,
    policy_version bigint NOT NULL,
    max_attempts integer NOT NULL,
    max_age bigint NOT NULL,
    updated_at bigint NOT NULL,
    on_failure text,
    pool text,
    priority smallint,
    is_sensitive smallint DEFAULT 0 NOT NULL,
    expires_us bigint,
    expires_since bigint
);


CREATE TABLE redrive.handler_expiry (
    handler text NOT NULL,
    total bigint NOT NULL,
    streak bigint NOT NULL,
    first_at bigint NOT NULL,
    last_at bigint NOT NULL,
    gap_us bigint NOT NULL
);


CREATE TABLE redrive.handler_period (
    minutes integer NOT NULL,
    start_at bigint NOT NULL,
    handler text NOT NULL,
    shard smallint NOT NULL,
    succeeded bigint NOT NULL,
    failed bigint NOT NULL,
    timed bigint NOT NULL,
    duration bigint NOT NULL,
    histogram jsonb NOT NULL,
    categories jsonb NOT NULL
)
WITH (fillfactor='70');


CREATE TABLE redrive.idempotent_handler (
    handler text NOT NULL,
    first_worker integer NOT NULL
);


CREATE TABLE redrive.identity (
    seq bigint NOT NULL,
    first_seen bigint NOT NULL,
    purged_at bigint,
    delivery_id bytea NOT NULL,
    payload_hash bytea NOT NULL,
    CONSTRAINT identity_delivery_id_check CHECK ((length(delivery_id) = 16))
);


CREATE TABLE redrive.job_checkpoint (
    seq bigint NOT NULL,
    fence bigint NOT NULL,
    value text NOT NULL
);


CREATE TABLE redrive.job_occurrence (
    schedule text NOT NULL,
    due_at bigint NOT NULL,
    decision text NOT NULL,
    decided_at bigint NOT NULL,
    seq bigint,
    actor text,
    CONSTRAINT job_occurrence_check CHECK (((decision = 'run'::text) = (seq IS NOT NULL))),
    CONSTRAINT job_occurrence_decision_check CHECK ((decision = ANY (ARRAY['run'::text, 'requested'::text, 'superseded'::text, 'outside_window'::text, 'overlap_skipped'::text, 'paused'::text, 'edited'::text])))
);


CREATE TABLE redrive.job_options (
    seq bigint NOT NULL,
    pool text,
    options text NOT NULL,
    expiry_check_at bigint
);


CREATE TABLE redrive.job_progress (
    seq bigint NOT NULL,
    fence bigint NOT NULL,
    revision bigint NOT NULL,
    done bigint NOT NULL,
    total bigint,
    message text NOT NULL
);


CREATE TABLE redrive.job_result (
    seq bigint NOT NULL,
    value text,
    omitted text,
    CONSTRAINT job_result_check CHECK (((value IS NULL) <> (omitted IS NULL)))
);


CREATE TABLE redrive.job_schedule (
    name text NOT NULL,
    timing text NOT NULL,
    handler text NOT NULL,
    worker integer NOT NULL,
    decided_at bigint NOT NULL,
    next_at bigint NOT NULL,
    run_seq bigint,
    paused_at bigint,
    paused_by text,
    paused_why text,
    application text,
    definition text,
    catch_up text,
    window_us bigint,
    CONSTRAINT job_schedule_check CHECK (((paused_at IS NULL) = (paused_by IS NULL)))
);


CREATE TABLE redrive.ledger (
    one smallint DEFAULT 1 NOT NULL,
    environment text NOT NULL,
    created_at bigint NOT NULL,
    registry bigint DEFAULT 0 NOT NULL,
    id text DEFAULT replace((gen_random_uuid())::text, '-'::text, ''::text),
    legacy_seq bigint,
    location text DEFAULT redrive.current_location(),
    location_birth text DEFAULT redrive.current_server(),
    CONSTRAINT ledger_one_check CHECK ((one = 1))
);


CREATE TABLE redrive.maintenance (
    job text NOT NULL,
    ran_at bigint NOT NULL
);


CREATE TABLE redrive.managed_endpoint (
    destination_id text NOT NULL,
    description text NOT NULL,
    url_credentials smallint NOT NULL,
    own_signatures smallint NOT NULL,
    template text NOT NULL,
    last_notice text DEFAULT 'recovered'::text NOT NULL,
    notified_blocker bigint,
    idempotency_key text,
    request_digest text,
    CONSTRAINT managed_endpoint_last_notice_check CHECK ((last_notice = ANY (ARRAY['failing'::text, 'disabled'::text, 'recovered'::text]))),
    CONSTRAINT managed_endpoint_own_signatures_check CHECK ((own_signatures = ANY (ARRAY[0, 1]))),
    CONSTRAINT managed_endpoint_url_credentials_check CHECK ((url_credentials = ANY (ARRAY[0, 1])))
);


CREATE TABLE redrive.message_tombstone (
    id_hash bigint NOT NULL,
    body_hash bigint NOT NULL,
    tenant text NOT NULL,
    purged_at bigint
);


CREATE TABLE redrive.operator_token (
    operator_token bigint NOT NULL,
    token_id text NOT NULL,
    kind text NOT NULL,
    digest bytea NOT NULL,
    actor text NOT NULL,
    role text NOT NULL,
    tenants text,
    created_at bigint NOT NULL,
    created_by text NOT NULL,
    expires_at bigint NOT NULL,
    parent bigint,
    ended_at bigint,
    ended_by text,
    event_types text,
    CONSTRAINT operator_token_kind_check CHECK ((kind = ANY (ARRAY['token'::text, 'link'::text, 'session'::text])))
);


ALTER TABLE redrive.operator_token ALTER COLUMN operator_token ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME redrive.operator_token_operator_token_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);


CREATE TABLE redrive.order_member (
    seq bigint NOT NULL,
    key_id bigint NOT NULL,
    place bigint NOT NULL,
    blocks_when_dead smallint NOT NULL,
    name text NOT NULL
);


CREATE TABLE redrive.order_queue (
    seq bigint NOT NULL,
    key_id bigint NOT NULL,
    place bigint NOT NULL
)
WITH (autovacuum_vacuum_scale_factor='0.02', autovacuum_vacuum_threshold='1000');


CREATE TABLE redrive.order_turn (
    key_id bigint NOT NULL,
    seq bigint NOT NULL,
    review_at bigint
)
WITH (fillfactor='70', autovacuum_vacuum_scale_factor='0.02', autovacuum_vacuum_threshold='1000');


CREATE TABLE redrive.order_wakeup (
    wakeup bigint NOT NULL,
    key_id bigint NOT NULL
)
WITH (autovacuum_vacuum_scale_factor='0.02', autovacuum_vacuum_threshold='1000');


ALTER TABLE redrive.order_wakeup ALTER COLUMN wakeup ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME redrive.order_wakeup_wakeup_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);


CREATE TABLE redrive.overdue_erasure (
    tenant_digest text NOT NULL,
    policy text NOT NULL,
    kind text NOT NULL,
    pause text NOT NULL,
    size bigint NOT NULL,
    since_at bigint NOT NULL
);


CREATE TABLE redrive.parked_flow (
    flow bigint NOT NULL,
    route bigint NOT NULL,
    share bigint NOT NULL,
    scope bigint,
    check_at bigint NOT NULL,
    lane smallint NOT NULL,
    awaits smallint NOT NULL
)
WITH (autovacuum_vacuum_threshold='50');


CREATE TABLE redrive.parking_wakeup (
    target bigint NOT NULL,
    written_by bigint DEFAULT txid_current() NOT NULL,
    written_at bigint DEFAULT redrive.clock_us() NOT NULL
)
WITH (autovacuum_vacuum_threshold='50');


CREATE TABLE redrive.pause (
    pause bigint NOT NULL,
    kind smallint NOT NULL,
    stops_age smallint NOT NULL,
    paused_at bigint NOT NULL,
    until_at bigint,
    ended_at bigint,
    swept_seq bigint DEFAULT 0 NOT NULL,
    swept_at bigint,
    name text NOT NULL,
    actor text NOT NULL,
    reason text NOT NULL,
    ended_by text,
    ended_why text,
    CONSTRAINT pause_kind_check CHECK (((kind >= 0) AND (kind <= 4))),
    CONSTRAINT pause_stops_age_check CHECK ((stops_age = ANY (ARRAY[0, 1])))
);


ALTER TABLE redrive.pause ALTER COLUMN pause ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME redrive.pause_pause_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);


CREATE TABLE redrive.pending_erasure (
    erasure bigint NOT NULL,
    due_at bigint NOT NULL,
    seq bigint,
    event_seq bigint
);


ALTER TABLE redrive.pending_erasure ALTER COLUMN erasure ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME redrive.pending_erasure_erasure_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);


CREATE TABLE redrive.pending_key (
    key_id bytea NOT NULL,
    seq bigint NOT NULL,
    earlier text NOT NULL,
    first_at bigint NOT NULL,
    gap_at bigint
);


CREATE TABLE redrive.permit (
    gate bigint NOT NULL,
    seq bigint NOT NULL,
    fence bigint NOT NULL,
    given_away smallint DEFAULT 0 NOT NULL,
    CONSTRAINT permit_given_away_check CHECK ((given_away = ANY (ARRAY[0, 1])))
);


CREATE TABLE redrive.policy (
    version bigint NOT NULL,
    spec text NOT NULL
);


CREATE TABLE redrive.queue_stop (
    queue text NOT NULL,
    activity text NOT NULL,
    reason text NOT NULL,
    since_at bigint NOT NULL,
    seen_at bigint NOT NULL
);


CREATE TABLE redrive.receiver_duplicate (
    destination text NOT NULL,
    session integer NOT NULL,
    count bigint NOT NULL,
    CONSTRAINT receiver_duplicate_count_check CHECK ((count >= 1))
);


CREATE TABLE redrive.redrive (
    redrive bigint NOT NULL,
    redrive_id text NOT NULL,
    state text NOT NULL,
    created_at bigint NOT NULL,
    expires_at bigint NOT NULL,
    author text NOT NULL,
    reason text NOT NULL,
    selection text NOT NULL,
    shown text DEFAULT '{}'::text NOT NULL,
    digest text DEFAULT ''::text NOT NULL,
    selected bigint DEFAULT 0 NOT NULL,
    attempts integer NOT NULL,
    canary integer NOT NULL,
    halt_percent integer NOT NULL,
    rate text NOT NULL,
    interval_ns bigint NOT NULL,
    second_person bigint DEFAULT 0 NOT NULL,
    approver text,
    approved_at bigint,
    approved_why text,
    approved_digest text,
    started_at bigint,
    started_by text,
    pace text NOT NULL,
    pace_ns bigint NOT NULL,
    full_ns bigint DEFAULT 0 NOT NULL,
    reached bigint DEFAULT 0 NOT NULL,
    released bigint DEFAULT 0 NOT NULL,
    skipped bigint DEFAULT 0 NOT NULL,
    delivered bigint DEFAULT 0 NOT NULL,
    failed bigint DEFAULT 0 NOT NULL,
    from_released bigint DEFAULT 0 NOT NULL,
    from_delivered bigint DEFAULT 0 NOT NULL,
    from_failed bigint DEFAULT 0 NOT NULL,
    said_at bigint,
    said_by text,
    said_why text,
    ended_at bigint,
    reserved_to bigint,
    CONSTRAINT redrive_check CHECK (((approver IS NULL) OR ((lower(split_part(approver, '@'::text, 1)) <> lower(split_part(author, '@'::text, 1))) AND (approved_digest IS NOT NULL) AND (approved_digest = digest)))),
    CONSTRAINT redrive_check1 CHECK (((started_at IS NULL) OR (second_person = 0) OR (approver IS NOT NULL))),
    CONSTRAINT redrive_check2 CHECK (((started_at IS NOT NULL) OR ((state <> ALL (ARRAY['releasing'::text, 'halted'::text, 'done'::text])) AND (released = 0)))),
    CONSTRAINT redrive_check3 CHECK ((pace_ns >= interval_ns)),
    CONSTRAINT redrive_check4 CHECK ((((released + skipped) <= selected) AND ((delivered + failed) <= released))),
    CONSTRAINT redrive_state_check CHECK ((state = ANY (ARRAY['freezing'::text, 'planned'::text, 'rejected'::text, 'releasing'::text, 'halted'::text, 'done'::text, 'ended'::text, 'expired'::text])))
);


CREATE TABLE redrive.redrive_item (
    redrive bigint NOT NULL,
    dead_letter bigint NOT NULL,
    seq bigint NOT NULL,
    ambiguous integer NOT NULL,
    state text DEFAULT 'to_go'::text NOT NULL,
    why text,
    at bigint,
    event text,
    destination text,
    original text,
    CONSTRAINT redrive_item_state_check CHECK ((state = ANY (ARRAY['to_go'::text, 'under_way'::text, 'delivered'::text, 'failed'::text, 'skipped'::text])))
);


ALTER TABLE redrive.redrive ALTER COLUMN redrive ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME redrive.redrive_redrive_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);


CREATE TABLE redrive.rejection (
    code text NOT NULL,
    session integer NOT NULL,
    count bigint NOT NULL
);


CREATE TABLE redrive.repeat (
    repeat bigint NOT NULL,
    seq bigint NOT NULL,
    at bigint NOT NULL,
    decided text NOT NULL,
    path text NOT NULL,
    producer text NOT NULL,
    CONSTRAINT repeat_decided_check CHECK ((decided = ANY (ARRAY['duplicate'::text, 'conflict'::text])))
);


CREATE TABLE redrive.repeat_count (
    seq bigint NOT NULL,
    session integer NOT NULL,
    duplicates bigint DEFAULT 0 NOT NULL,
    conflicts bigint DEFAULT 0 NOT NULL
);


ALTER TABLE redrive.repeat ALTER COLUMN repeat ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME redrive.repeat_repeat_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);


CREATE TABLE redrive.retention (
    one smallint DEFAULT 1 NOT NULL,
    ran_at bigint DEFAULT 0 NOT NULL,
    event_after bigint DEFAULT 0 NOT NULL,
    purged bigint DEFAULT 0 NOT NULL,
    forgotten_at bigint DEFAULT 0 NOT NULL,
    default_rules text,
    CONSTRAINT retention_one_check CHECK ((one = 1))
);


CREATE TABLE redrive.retention_span (
    after_seq bigint NOT NULL,
    last_seq bigint NOT NULL,
    looked_at bigint NOT NULL,
    unfinished smallint NOT NULL,
    delivered_at bigint,
    no_op_at bigint,
    dead_at bigint,
    cancelled_at bigint,
    CONSTRAINT retention_span_unfinished_check CHECK ((unfinished = ANY (ARRAY[0, 1])))
);


CREATE TABLE redrive.reuse_check (
    policy text NOT NULL,
    handler text NOT NULL,
    first_seq bigint NOT NULL,
    event text NOT NULL,
    at bigint NOT NULL
);


CREATE TABLE redrive.schema_migration (
    version integer NOT NULL,
    name text NOT NULL,
    digest text NOT NULL,
    breaking boolean NOT NULL,
    applied_at bigint NOT NULL
);


COMMENT ON TABLE redrive.schema_migration IS 'redrive schema 118';


CREATE TABLE redrive.services_in_use (
    digest text NOT NULL,
    seen_at bigint NOT NULL
);


CREATE TABLE redrive.stored_secret (
    destination_id text NOT NULL,
    number integer NOT NULL,
    ciphertext text NOT NULL
);


CREATE TABLE redrive.stream_start (
    ledger_id text NOT NULL,
    stream text NOT NULL,
    handler text NOT NULL
);


CREATE TABLE redrive.subscription (
    destination_id text NOT NULL,
    filter text NOT NULL
);


CREATE TABLE redrive.sweep_database (
    policy text NOT NULL,
    location text NOT NULL,
    address text NOT NULL,
    is_current boolean NOT NULL,
    stored_at bigint NOT NULL
);


CREATE TABLE redrive.sweep_outcome (
    policy text NOT NULL,
    due_at bigint,
    first_due_at bigint,
    reviewed_at bigint NOT NULL
);


CREATE TABLE redrive.sweep_policy_time (
    policy text NOT NULL,
    event text NOT NULL,
    at bigint NOT NULL
);


CREATE TABLE redrive.sweep_problem (
    policy text NOT NULL,
    cause text NOT NULL,
    summary text NOT NULL,
    since_at bigint NOT NULL,
    sweep text,
    delivery text
);


CREATE TABLE redrive.tenant_erasure (
    tenant text NOT NULL,
    due_at bigint,
    finished_at bigint,
    progress text NOT NULL
);


CREATE TABLE redrive.tenant_minute (
    minute bigint NOT NULL,
    worker integer NOT NULL,
    tenant text NOT NULL,
    served bigint NOT NULL,
    dwell bigint NOT NULL,
    dwell_max bigint NOT NULL
);


CREATE TABLE redrive.tenant_occurrence (
    tenant text NOT NULL COLLATE pg_catalog."C",
    schedule text NOT NULL COLLATE pg_catalog."C",
    due_at bigint NOT NULL,
    decision text NOT NULL,
    decided_at bigint NOT NULL,
    seq bigint
);


CREATE TABLE redrive.tenant_schedule (
    tenant text NOT NULL COLLATE pg_catalog."C",
    name text NOT NULL COLLATE pg_catalog."C",
    handler text NOT NULL COLLATE pg_catalog."C",
    timing text NOT NULL,
    payload text NOT NULL,
    catch_up text NOT NULL,
    window_us bigint NOT NULL,
    overlap text NOT NULL,
    jitter_us bigint NOT NULL,
    revision bigint NOT NULL,
    decided_at bigint NOT NULL,
    next_at bigint NOT NULL,
    check_at bigint,
    run_seq bigint,
    error text,
    paused_at bigint,
    paused_by text,
    paused_why text,
    event_type text,
    destination text,
    payload_version integer,
    CONSTRAINT tenant_schedule_check CHECK (((paused_at IS NULL) = (check_at IS NOT NULL)))
);


CREATE TABLE redrive.transition (
    transition bigint NOT NULL,
    seq bigint NOT NULL,
    at bigint NOT NULL,
    fence bigint NOT NULL,
    generation integer NOT NULL,
    kind text NOT NULL,
    category text,
    actor text,
    reason text,
    amount bigint,
    reason_code text
);


ALTER TABLE redrive.transition ALTER COLUMN transition ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME redrive.transition_transition_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);


CREATE TABLE redrive.version_schema (
    event_type text NOT NULL,
    version integer NOT NULL,
    schema text NOT NULL,
    updated_at bigint NOT NULL
);


CREATE TABLE redrive.work_counter (
    counter text NOT NULL,
    handler text NOT NULL,
    destination text NOT NULL,
    detail text NOT NULL,
    shard smallint NOT NULL,
    total bigint NOT NULL,
    counted_at bigint NOT NULL
)
WITH (fillfactor='50');


CREATE TABLE redrive.worker (
    worker integer NOT NULL,
    pid integer NOT NULL,
    started_at bigint NOT NULL,
    seen_at bigint NOT NULL,
    stopped_at bigint,
    name text NOT NULL,
    host text NOT NULL,
    version text NOT NULL,
    routes text NOT NULL,
    slots integer DEFAULT 0 NOT NULL,
    app_version text,
    webhook_slots integer DEFAULT 0 NOT NULL,
    pools text,
    deployment text,
    handlers text
);


CREATE TABLE redrive.worker_deployment (
    digest text NOT NULL,
    application text NOT NULL,
    handlers text NOT NULL,
    schedules text,
    retention text,
    template text,
    number bigint NOT NULL,
    since_at bigint NOT NULL,
    seen_at bigint NOT NULL,
    expires_at bigint NOT NULL,
    names text
);


CREATE TABLE redrive.worker_minute (
    minute bigint NOT NULL,
    worker integer NOT NULL,
    claims bigint NOT NULL,
    empty bigint NOT NULL,
    lock_wait bigint NOT NULL,
    attempts bigint NOT NULL,
    busy bigint NOT NULL
);


ALTER TABLE redrive.worker ALTER COLUMN worker ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME redrive.worker_worker_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);


--
-- Data for Name: alert_group; Type: TABLE DATA; Schema: redrive; Owner: -
--



--
-- Data for Name: attempt; Type: TABLE DATA; Schema: redrive; Owner: -
--

INSERT INTO redrive.attempt VALUES (1, 1, 1798761600000000, 1798761600000000, 28303, NULL, NULL, 0, 1, 1, NULL, 0, 0, 'delivered', 'ok', NULL, NULL, NULL, NULL);


--
-- Data for Name: audit; Type: TABLE DATA; Schema: redrive; Owner: -
--



--
-- Data for Name: batch; Type: TABLE DATA; Schema: redrive; Owner: -
--



--
-- Data for Name: batch_callback; Type: TABLE DATA; Schema: redrive; Owner: -
--



--
-- Data for Name: batch_member; Type: TABLE DATA; Schema: redrive; Owner: -
--



--
-- Data for Name: batch_watch; Type: TABLE DATA; Schema: redrive; Owner: -
--



--
-- Data for Name: breaker_window; Type: TABLE DATA; Schema: redrive; Owner: -
--



--
-- Data for Name: celery_state; Type: TABLE DATA; Schema: redrive; Owner: -
--

INSERT INTO redrive.celery_state OVERRIDING SYSTEM VALUE VALUES (5, '\x4804c5ae233782e19fa3c39a535da271', 'part', '815787ff-bfb4-4eae-8dc6-0f1a4340b21a', 'default', NULL, 'SUCCESS', '[0, 20]', 1798761600000000);
INSERT INTO redrive.celery_state OVERRIDING SYSTEM VALUE VALUES (1, '\x4804c5ae233782e19fa3c39a535da271', 'chord', '', 'default', NULL, 'open', '{"size": 2, "added": 0, "returned": 1, "failed": 0, "revoked": 0}', 1798761600000000);


--
-- Data for Name: dead_job_feed; Type: TABLE DATA; Schema: redrive; Owner: -
--



--
-- Data for Name: dead_letter; Type: TABLE DATA; Schema: redrive; Owner: -
--



--
-- Data for Name: delivery; Type: TABLE DATA; Schema: redrive; Owner: -
--

INSERT INTO redrive.delivery VALUES (1, NULL, 5535122646471318045, 1801353600000000, 1798761600000000, 1798761600000000, 100, 1, 0, '\xaee04d2f3cd2942ba7523e0c73cf1086', '\x61aa58d4b5845bb8527e1555b473542db4490729af3f99796ebeb95c864022b8', 'price', 'default', NULL, '', '815787ff-bfb4-4eae-8dc6-0f1a4340b21a', 'application/json', '\x7b2261726773223a5b32305d2c226b7761726773223a7b7d2c22776f726b666c6f77223a7b2263686f7264223a7b227461736b223a2263656c6572792e636861696e222c2261726773223a5b5d2c226b7761726773223a7b227461736b73223a5b7b227461736b223a22746f74616c222c2261726773223a5b5d2c226b7761726773223a7b7d2c226f7074696f6e73223a7b227461736b5f6964223a2234346531663061332d323635352d346536632d616464622d363066353861356631653738222c227265706c795f746f223a2234303361633035622d623935642d333835372d393837392d653530663536313465313931227d2c227375627461736b5f74797065223a6e756c6c2c22696d6d757461626c65223a66616c73657d2c7b227461736b223a226c6162656c222c2261726773223a5b5d2c226b7761726773223a7b7d2c226f7074696f6e73223a7b227461736b5f6964223a226f726465722d37222c227265706c795f746f223a2234303361633035622d623935642d333835372d393837392d653530663536313465313931222c2267726f75705f6964223a2232353236323637662d383838332d343462392d626261312d626339616136623031313630227d2c227375627461736b5f74797065223a6e756c6c2c22696d6d757461626c65223a66616c73657d5d7d2c226f7074696f6e73223a7b227461736b5f6964223a226f726465722d37227d2c227375627461736b5f74797065223a22636861696e222c22696d6d757461626c65223a66616c73657d7d2c2268656164657273223a7b226c616e67223a227079222c227461736b223a227072696365222c226964223a2238313537383766662d626662342d346561652d386463362d306631613433343062323161222c22736861646f77223a6e756c6c2c22657461223a6e756c6c2c2265787069726573223a6e756c6c2c2267726f7570223a2232353236323637662d383838332d343462392d626261312d626339616136623031313630222c2267726f75705f696e646578223a302c2272657472696573223a302c2274696d656c696d6974223a5b6e756c6c2c6e756c6c5d2c22726f6f745f6964223a2238313537383766662d626662342d346561652d386463362d306631613433343062323161222c22706172656e745f6964223a6e756c6c2c226172677372657072223a222832302c29222c226b776172677372657072223a227b7d222c226f726967696e223a2267656e323032394073686f702d686f7374222c2269676e6f72655f726573756c74223a66616c73652c227265706c616365645f7461736b5f6e657374696e67223a302c227374616d7065645f68656164657273223a6e756c6c2c227374616d7073223a7b7d7d2c2270726f70657274696573223a7b22636f7272656c6174696f6e5f6964223a2238313537383766662d626662342d346561652d386463362d306631613433343062323161222c227265706c795f746f223a2234303361633035622d623935642d333835372d393837392d653530663536313465313931222c2264656c69766572795f6d6f6465223a322c2264656c69766572795f696e666f223a7b2265786368616e6765223a22222c22726f7574696e675f6b6579223a2263656c657279227d2c227072696f72697479223a307d2c2273656e745f6174223a313739393536363732323334343739397d', NULL, NULL);
INSERT INTO redrive.delivery VALUES (2, NULL, 5535122646471318045, 1801357200000000, 1798761600000000, 1798765200000000, 100, 1, 0, '\x79f42d855dc6835850ff091906e5b600', '\x94f411126f0f79b429140f3475c1d98a10d70dcd0122f2fe5e4fa6ab9489b760', 'price', 'default', NULL, '', 'a8b9dc86-f94a-453f-9c37-28f9f86a93d1', 'application/json', '\x7b2261726773223a5b32325d2c226b7761726773223a7b7d2c22776f726b666c6f77223a7b2263686f7264223a7b227461736b223a2263656c6572792e636861696e222c2261726773223a5b5d2c226b7761726773223a7b227461736b73223a5b7b227461736b223a22746f74616c222c2261726773223a5b5d2c226b7761726773223a7b7d2c226f7074696f6e73223a7b227461736b5f6964223a2234346531663061332d323635352d346536632d616464622d363066353861356631653738222c227265706c795f746f223a2234303361633035622d623935642d333835372d393837392d653530663536313465313931227d2c227375627461736b5f74797065223a6e756c6c2c22696d6d757461626c65223a66616c73657d2c7b227461736b223a226c6162656c222c2261726773223a5b5d2c226b7761726773223a7b7d2c226f7074696f6e73223a7b227461736b5f6964223a226f726465722d37222c227265706c795f746f223a2234303361633035622d623935642d333835372d393837392d653530663536313465313931222c2267726f75705f6964223a2232353236323637662d383838332d343462392d626261312d626339616136623031313630227d2c227375627461736b5f74797065223a6e756c6c2c22696d6d757461626c65223a66616c73657d5d7d2c226f7074696f6e73223a7b227461736b5f6964223a226f726465722d37227d2c227375627461736b5f74797065223a22636861696e222c22696d6d757461626c65223a66616c73657d7d2c2268656164657273223a7b226c616e67223a227079222c227461736b223a227072696365222c226964223a2261386239646338362d663934612d343533662d396333372d323866396638366139336431222c22736861646f77223a6e756c6c2c22657461223a22323032372d30312d30315430313a30303a30302b30303a3030222c2265787069726573223a6e756c6c2c2267726f7570223a2232353236323637662d383838332d343462392d626261312d626339616136623031313630222c2267726f75705f696e646578223a312c2272657472696573223a302c2274696d656c696d6974223a5b6e756c6c2c6e756c6c5d2c22726f6f745f6964223a2261386239646338362d663934612d343533662d396333372d323866396638366139336431222c22706172656e745f6964223a6e756c6c2c226172677372657072223a222832322c29222c226b776172677372657072223a227b7d222c226f726967696e223a2267656e323032394073686f702d686f7374222c2269676e6f72655f726573756c74223a66616c73652c227265706c616365645f7461736b5f6e657374696e67223a302c227374616d7065645f68656164657273223a6e756c6c2c227374616d7073223a7b7d7d2c2270726f70657274696573223a7b22636f7272656c6174696f6e5f6964223a2261386239646338362d663934612d343533662d396333372d323866396638366139336431222c227265706c795f746f223a2234303361633035622d623935642d333835372d393837392d653530663536313465313931222c2264656c69766572795f6d6f6465223a322c2264656c69766572795f696e666f223a7b2265786368616e6765223a22222c22726f7574696e675f6b6579223a2263656c657279227d2c227072696f72697479223a307d2c2273656e745f6174223a313739393536363732323337373834377d', NULL, NULL);


--
-- Data for Name: delivery_state; Type: TABLE DATA; Schema: redrive; Owner: -
--

INSERT INTO redrive.delivery_state VALUES (2, 8151745779697769817, 6869483977758375569, 1801357200000000, 1798765200000000, 0, NULL, NULL, NULL, 0, 0, 100, 0, 0, 0, 2, 0, 0, 0, 0, NULL, 8299761310105762572, 1, NULL, NULL, NULL, NULL, NULL, NULL);
INSERT INTO redrive.delivery_state VALUES (1, 8151745779697769817, 6869483977758375569, 1801353600000000, 1798761600000000, 1, NULL, NULL, NULL, 0, 1, 100, 0, 0, 0, 2, 2, 0, 0, 0, 'ok', 8299761310105762572, 0, NULL, NULL, NULL, NULL, false, NULL);


--
-- Data for Name: destination; Type: TABLE DATA; Schema: redrive; Owner: -
--



--
-- Data for Name: endpoint_quota; Type: TABLE DATA; Schema: redrive; Owner: -
--



--
-- Data for Name: endpoint_template; Type: TABLE DATA; Schema: redrive; Owner: -
--



--
-- Data for Name: error_stack; Type: TABLE DATA; Schema: redrive; Owner: -
--



--
-- Data for Name: event; Type: TABLE DATA; Schema: redrive; Owner: -
--



--
-- Data for Name: event_schema; Type: TABLE DATA; Schema: redrive; Owner: -
--



--
-- Data for Name: event_type_use; Type: TABLE DATA; Schema: redrive; Owner: -
--



--
-- Data for Name: expected_cause; Type: TABLE DATA; Schema: redrive; Owner: -
--



--
-- Data for Name: failing_work; Type: TABLE DATA; Schema: redrive; Owner: -
--



--
-- Data for Name: failure_snapshot; Type: TABLE DATA; Schema: redrive; Owner: -
--



--
-- Data for Name: failure_streak; Type: TABLE DATA; Schema: redrive; Owner: -
--



--
-- Data for Name: foreign_letter; Type: TABLE DATA; Schema: redrive; Owner: -
--



--
-- Data for Name: foreign_queue; Type: TABLE DATA; Schema: redrive; Owner: -
--



--
-- Data for Name: foreign_task; Type: TABLE DATA; Schema: redrive; Owner: -
--



--
-- Data for Name: gate; Type: TABLE DATA; Schema: redrive; Owner: -
--



--
-- Data for Name: gate_event; Type: TABLE DATA; Schema: redrive; Owner: -
--



--
-- Data for Name: generation; Type: TABLE DATA; Schema: redrive; Owner: -
--



--
-- Data for Name: handler; Type: TABLE DATA; Schema: redrive; Owner: -
--

INSERT INTO redrive.handler VALUES ('celery.accumulate', 1, 5535122646471318045, 100, 2592000000000, 1798761600000000, 'redrive.celery.on_failure', NULL, 2, 0, NULL, 1798761600000000);
INSERT INTO redrive.handler VALUES ('celery.backend_cleanup', 1, 5535122646471318045, 100, 2592000000000, 1798761600000000, 'redrive.celery.on_failure', NULL, 2, 0, NULL, 1798761600000000);
INSERT INTO redrive.handler VALUES ('celery.chain', 1, 5535122646471318045, 100, 2592000000000, 1798761600000000, 'redrive.celery.on_failure', NULL, 2, 0, NULL, 1798761600000000);
INSERT INTO redrive.handler VALUES ('celery.chord', 1, 5535122646471318045, 100, 2592000000000, 1798761600000000, 'redrive.celery.on_failure', NULL, 2, 0, NULL, 1798761600000000);
INSERT INTO redrive.handler VALUES ('celery.chord_unlock', 1, 5535122646471318045, 100, 2592000000000, 1798761600000000, 'redrive.celery.on_failure', NULL, 2, 0, NULL, 1798761600000000);
INSERT INTO redrive.handler VALUES ('celery.chunks', 1, 5535122646471318045, 100, 2592000000000, 1798761600000000, 'redrive.celery.on_failure', NULL, 2, 0, NULL, 1798761600000000);
INSERT INTO redrive.handler VALUES ('celery.group', 1, 5535122646471318045, 100, 2592000000000, 1798761600000000, 'redrive.celery.on_failure', NULL, 2, 0, NULL, 1798761600000000);
INSERT INTO redrive.handler VALUES ('celery.map', 1, 5535122646471318045, 100, 2592000000000, 1798761600000000, 'redrive.celery.on_failure', NULL, 2, 0, NULL, 1798761600000000);
INSERT INTO redrive.handler VALUES ('celery.starmap', 1, 5535122646471318045, 100, 2592000000000, 1798761600000000, 'redrive.celery.on_failure', NULL, 2, 0, NULL, 1798761600000000);
INSERT INTO redrive.handler VALUES ('label', 1, 5535122646471318045, 100, 2592000000000, 1798761600000000, 'redrive.celery.on_failure', NULL, 2, 0, NULL, 1798761600000000);
INSERT INTO redrive.handler VALUES ('price', 1, 5535122646471318045, 100, 2592000000000, 1798761600000000, 'redrive.celery.on_failure', NULL, 2, 0, NULL, 1798761600000000);
INSERT INTO redrive.handler VALUES ('redrive.celery.chord', 1, 1412373280154793488, 24, 2592000000000, 1798761600000000, NULL, NULL, 2, 0, NULL, 1798761600000000);
INSERT INTO redrive.handler VALUES ('redrive.celery.on_failure', 1, 7880047832668983803, 24, 172800000000, 1798761600000000, NULL, NULL, 2, 0, NULL, 1798761600000000);
INSERT INTO redrive.handler VALUES ('redrive.celery.revoked', 1, 1412373280154793488, 24, 2592000000000, 1798761600000000, NULL, NULL, 2, 0, NULL, 1798761600000000);
INSERT INTO redrive.handler VALUES ('total', 1, 5535122646471318045, 100, 2592000000000, 1798761600000000, 'redrive.celery.on_failure', NULL, 2, 0, NULL, 1798761600000000);


--
-- Data for Name: handler_expiry; Type: TABLE DATA; Schema: redrive; Owner: -
--



--
-- Data for Name: handler_period; Type: TABLE DATA; Schema: redrive; Owner: -
--

INSERT INTO redrive.handler_period VALUES (1, 1798761600000000, 'price', 1, 1, 0, 1, 28303, '{"33": 1}', '{}');
INSERT INTO redrive.handler_period VALUES (60, 1798761600000000, 'price', 1, 1, 0, 1, 28303, '{"33": 1}', '{}');


--
-- Data for Name: idempotent_handler; Type: TABLE DATA; Schema: redrive; Owner: -
--



--
-- Data for Name: identity; Type: TABLE DATA; Schema: redrive; Owner: -
--

INSERT INTO redrive.identity VALUES (1, 1798761600000000, NULL, '\xaee04d2f3cd2942ba7523e0c73cf1086', '\x61aa58d4b5845bb8527e1555b473542db4490729af3f99796ebeb95c864022b8');
INSERT INTO redrive.identity VALUES (2, 1798761600000000, NULL, '\x79f42d855dc6835850ff091906e5b600', '\x94f411126f0f79b429140f3475c1d98a10d70dcd0122f2fe5e4fa6ab9489b760');


--
-- Data for Name: job_checkpoint; Type: TABLE DATA; Schema: redrive; Owner: -
--



--
-- Data for Name: job_occurrence; Type: TABLE DATA; Schema: redrive; Owner: -
--



--
-- Data for Name: job_options; Type: TABLE DATA; Schema: redrive; Owner: -
--

INSERT INTO redrive.job_options VALUES (1, NULL, '{"on_failure":"redrive.celery.on_failure","priority":2}', NULL);
INSERT INTO redrive.job_options VALUES (2, NULL, '{"on_failure":"redrive.celery.on_failure","priority":2}', NULL);


--
-- Data for Name: job_progress; Type: TABLE DATA; Schema: redrive; Owner: -
--



--
-- Data for Name: job_result; Type: TABLE DATA; Schema: redrive; Owner: -
--

INSERT INTO redrive.job_result VALUES (1, '20', NULL);


--
-- Data for Name: job_schedule; Type: TABLE DATA; Schema: redrive; Owner: -
--



--
-- Data for Name: ledger; Type: TABLE DATA; Schema: redrive; Owner: -
--

INSERT INTO redrive.ledger VALUES (1, 'development', 1798761600000000, 0, '5c929add47fe40ae9e83965b47c470d0', NULL, '16386/17839', '7729080062275678968');


--
-- Data for Name: maintenance; Type: TABLE DATA; Schema: redrive; Owner: -
--

INSERT INTO redrive.maintenance VALUES ('deployments', 1798761600000000);


--
-- Data for Name: managed_endpoint; Type: TABLE DATA; Schema: redrive; Owner: -
--



--
-- Data for Name: message_tombstone; Type: TABLE DATA; Schema: redrive; Owner: -
--



--
-- Data for Name: operator_token; Type: TABLE DATA; Schema: redrive; Owner: -
--



--
-- Data for Name: order_member; Type: TABLE DATA; Schema: redrive; Owner: -
--



--
-- Data for Name: order_queue; Type: TABLE DATA; Schema: redrive; Owner: -
--



--
-- Data for Name: order_turn; Type: TABLE DATA; Schema: redrive; Owner: -
--



--
-- Data for Name: order_wakeup; Type: TABLE DATA; Schema: redrive; Owner: -
--



--
-- Data for Name: overdue_erasure; Type: TABLE DATA; Schema: redrive; Owner: -
--



--
-- Data for Name: parked_flow; Type: TABLE DATA; Schema: redrive; Owner: -
--



--
-- Data for Name: parking_wakeup; Type: TABLE DATA; Schema: redrive; Owner: -
--



--
-- Data for Name: pause; Type: TABLE DATA; Schema: redrive; Owner: -
--



--
-- Data for Name: pending_erasure; Type: TABLE DATA; Schema: redrive; Owner: -
--



--
-- Data for Name: pending_key; Type: TABLE DATA; Schema: redrive; Owner: -
--



--
-- Data for Name: permit; Type: TABLE DATA; Schema: redrive; Owner: -
--



--
-- Data for Name: policy; Type: TABLE DATA; Schema: redrive; Owner: -
--

INSERT INTO redrive.policy VALUES (5535122646471318045, '{"base":0,"cap":10800000000,"factor":2.0,"floor":0,"jitter":"none","max_age":2592000000000,"max_attempts":100,"on_unknown":"hold","retry_after_cap":2592000000000}');
INSERT INTO redrive.policy VALUES (1412373280154793488, '{"base":1000000,"cap":10800000000,"factor":2.0,"floor":0,"jitter":"equal","max_age":2592000000000,"max_attempts":24,"on_unknown":"retry","retry_after_cap":86400000000}');
INSERT INTO redrive.policy VALUES (7880047832668983803, '{"base":1000000,"cap":10800000000,"factor":2.0,"floor":0,"jitter":"equal","max_age":172800000000,"max_attempts":24,"on_unknown":"retry","retry_after_cap":86400000000}');


--
-- Data for Name: queue_stop; Type: TABLE DATA; Schema: redrive; Owner: -
--



--
-- Data for Name: receiver_duplicate; Type: TABLE DATA; Schema: redrive; Owner: -
--



--
-- Data for Name: redrive; Type: TABLE DATA; Schema: redrive; Owner: -
--



--
-- Data for Name: redrive_item; Type: TABLE DATA; Schema: redrive; Owner: -
--



--
-- Data for Name: rejection; Type: TABLE DATA; Schema: redrive; Owner: -
--



--
-- Data for Name: repeat; Type: TABLE DATA; Schema: redrive; Owner: -
--



--
-- Data for Name: repeat_count; Type: TABLE DATA; Schema: redrive; Owner: -
--



--
-- Data for Name: retention; Type: TABLE DATA; Schema: redrive; Owner: -
--

INSERT INTO redrive.retention VALUES (1, 0, 0, 0, 0, NULL);


--
-- Data for Name: retention_span; Type: TABLE DATA; Schema: redrive; Owner: -
--



--
-- Data for Name: reuse_check; Type: TABLE DATA; Schema: redrive; Owner: -
--



--
-- Data for Name: schema_migration; Type: TABLE DATA; Schema: redrive; Owner: -
--

INSERT INTO redrive.schema_migration VALUES (1, 'ledger', 'b83bcf9a3fcd8a1e82a7e0035ba3bae2dafc6fa5ea4c29ee3470b0d78c0ead42', false, 1798761600000000);
INSERT INTO redrive.schema_migration VALUES (5, 'enqueue', '135edb4fa50fc07bdf69f09836dddc39a419ecfdf52ffe585994dd61184c162a', false, 1798761600000000);
INSERT INTO redrive.schema_migration VALUES (6, 'retention', 'd1b6bb7fcb086eab3554fd2eae7466493c4fd21d57045f3338cb1729721df5a5', false, 1798761600000000);
INSERT INTO redrive.schema_migration VALUES (8, 'gates', '324f62c51d919d62becbff817b8a234ea139065ad8ccb20610d9dd84af00a747', false, 1798761600000000);
INSERT INTO redrive.schema_migration VALUES (13, 'admission', 'ed0e80e0727e1ec9d806a30136967566f2c56d6c5eba8489b67b4542fcad36f2', false, 1798761600000000);
INSERT INTO redrive.schema_migration VALUES (16, 'enqueue', '6d25442be8c5b150d4df2810fba305514b943eb4bb6b1e874fe8c8cf6792dd44', false, 1798761600000000);
INSERT INTO redrive.schema_migration VALUES (17, 'maintenance', '6886624c3d5a56a590564d7ef6481fe3d7009f4263aa63920f18bf586d58647d', false, 1798761600000000);
INSERT INTO redrive.schema_migration VALUES (18, 'audit', '3f26914427698ddc1efe6e405d3fef2186af356b632005763f5d2396158771a7', false, 1798761600000000);
INSERT INTO redrive.schema_migration VALUES (19, 'redrives', '60de4c4f98c0645a3bf825d1d7b3b2b018176dc91df101c5d5961cd28408e6c7', false, 1798761600000000);
INSERT INTO redrive.schema_migration VALUES (20, 'schedules', '0a193308ee5bf1f3bb6a111a60d1c5a8a4702044de8a7dd6dfb08e5e2f561ba8', false, 1798761600000000);
INSERT INTO redrive.schema_migration VALUES (21, 'counters', '96e18190a4b5582fd4bc374e6f54eb4702e6446ca83bef6a864254f7d2aee131', false, 1798761600000000);
INSERT INTO redrive.schema_migration VALUES (22, 'access', 'f03d7647481dc115efdc0f249dc81279128da281f51b3f5032a2fd27f12f589c', false, 1798761600000000);
INSERT INTO redrive.schema_migration VALUES (23, 'app_version', '6e1c5d4d0f69c957b11f87c4a091684a8719bad19ea09119f1ebddf21796abd0', false, 1798761600000000);
INSERT INTO redrive.schema_migration VALUES (24, 'event_types', 'a417941bbd619ada6fa6fb030d3d7a86184d97dbc7238b5b516978ed018b7d41', false, 1798761600000000);
INSERT INTO redrive.schema_migration VALUES (25, 'redrive_reasons', 'cf234657245f57000d8e515dd292e28b997b4747a281a72e0b4d4b0dc8e19a8d', false, 1798761600000000);
INSERT INTO redrive.schema_migration VALUES (26, 'foreign_letters', '9fa01e82059e87336d41b5e91411b39017e7467c6243e9beeaab9fd3ed90a5d1', false, 1798761600000000);
INSERT INTO redrive.schema_migration VALUES (27, 'error_details', '97eaad67b39a63e4da6ca798a8d31f2fcf4c1e7180d6499322d3900f5416dffb', false, 1798761600000000);
INSERT INTO redrive.schema_migration VALUES (28, 'reschedule', '3888bef424d2cb37e2bd027a5c761ae5909525282c5224c68458f18f04688171', false, 1798761600000000);
INSERT INTO redrive.schema_migration VALUES (29, 'resends', 'eabb0a7e3daa973fd0b83beeef72ba9c1ae724a2640b3f63610f8ebdedc63c16', false, 1798761600000000);
INSERT INTO redrive.schema_migration VALUES (30, 'pending_keys', 'd9eac55a4f69942c47b57d3d725dea8864b3cff8111a0d2f67d483a10f2c9c94', false, 1798761600000000);
INSERT INTO redrive.schema_migration VALUES (31, 'job_results', '3ff7c41998c80ee27dfa83fe4d590cd331a44946af3812420aa07c149c5c1333', false, 1798761600000000);
INSERT INTO redrive.schema_migration VALUES (32, 'hot_path', '2948096cda1b9ce62c89de28f96cd10257beabc7ff93c2a318f36c2d6446cfab', false, 1798761600000000);
INSERT INTO redrive.schema_migration VALUES (33, 'old_records', '9c594b57b78d0f68e870bfbdf81145d6fa7eb2933613aa73e9700472cefc2018', false, 1798761600000000);
INSERT INTO redrive.schema_migration VALUES (34, 'due_index', '3f7455e0154874c751c4dd0fa7f8a4ed167e1094ef2e97aa1615ffd5fad75b2e', false, 1798761600000000);
INSERT INTO redrive.schema_migration VALUES (35, 'endpoints', 'a6d8e5a4f3f97935b6055c567f1aa4227851d1d7f6b8a5f392c8ee771fcf490d', false, 1798761600000000);
INSERT INTO redrive.schema_migration VALUES (36, 'failures', 'a4fe6b9b0f6d08f8be4f4ad2be7d479b8696666b558c41b704642de69fee5a60', false, 1798761600000000);
INSERT INTO redrive.schema_migration VALUES (37, 'handlers', 'e00fcfc5efbb00dacb4967776e29b65fe7080814d520d4b5fd6a918309ec0693', false, 1798761600000000);
INSERT INTO redrive.schema_migration VALUES (38, 'ordering', '19b0ffe057c0b13d8fe239f0db3d25fd44464199f8d1823dea9e93f74e3b0e50', false, 1798761600000000);
INSERT INTO redrive.schema_migration VALUES (39, 'job_options', 'd2c4dd929b9109527df36c0662e58ba8a2dab463d14f8f26d0d5beeaf506cad8', false, 1798761600000000);
INSERT INTO redrive.schema_migration VALUES (40, 'batches', 'd4b96cb4d47d7a1559ea48be9a2112156535147a6f3d875f1d0d1fd2fa4320ae', false, 1798761600000000);
INSERT INTO redrive.schema_migration VALUES (41, 'tenant_schedules', 'cde9acbdc6d6cb9dc66dadd59ea022da84186320b9d9f4b8ac7d108a6aac0202', false, 1798761600000000);
INSERT INTO redrive.schema_migration VALUES (42, 'imported_keys', '930457ffac7c4cda3bbb3b48b0eb96b767147cfd56c0cb37ff74af24e5aa7d89', false, 1798761600000000);
INSERT INTO redrive.schema_migration VALUES (43, 'session_indexes', '33e70030fe87715e3c782881c2147e4f2e67d163c729c66f9a69517eef7d1441', false, 1798761600000000);
INSERT INTO redrive.schema_migration VALUES (44, 'default_retention', '1349430cf5ed45debb2c36baa47b38380c81466f9367d42d59fafc62b67487de', false, 1798761600000000);
INSERT INTO redrive.schema_migration VALUES (57, 'order_names', 'fff29369a924a1635a43085c447de6cdf91913bacd8f8eb85b6916cc7c3d10d4', false, 1798761600000000);
INSERT INTO redrive.schema_migration VALUES (58, 'alerts', '15bd661d11e0307ee993df9870747c62404556386b1863a498982cb8ad2e48cf', false, 1798761600000000);
INSERT INTO redrive.schema_migration VALUES (59, 'depth_indexes', '43b1d5b1f33a3e3f519a84a71600e44d27209f4678ddbe29bae45cf9a904cfe1', false, 1798761600000000);
INSERT INTO redrive.schema_migration VALUES (60, 'shared_members', '0fd42f70a84c7f297403a1c97c4b8a25e632a42c55b029038a64e7fc5bbca3f2', false, 1798761600000000);
INSERT INTO redrive.schema_migration VALUES (61, 'reservations', '27b1f5bbed1ddf632e3fa904c58045b33ded50c9309c5140b8e2cd8fd323016c', false, 1798761600000000);
INSERT INTO redrive.schema_migration VALUES (62, 'endpoint_backlogs', '32886a95692014da74df8c42b06492dc9a93267188cddfbcb3529feb33cde2ce', false, 1798761600000000);
INSERT INTO redrive.schema_migration VALUES (63, 'foreign_tasks', 'ca64f46c658b5501c0c49b13e69b6d3f044358ae64af1cdf0a67ec3d59a37dc9', false, 1798761600000000);
INSERT INTO redrive.schema_migration VALUES (64, 'replay_watches', '3f12001c46546a4acd56854d8ddbe86f56b3dfb5c9b3bea55c18e9317295eff7', false, 1798761600000000);
INSERT INTO redrive.schema_migration VALUES (65, 'tenant_erasure', '1ddc666844829a2d0f0ce272b18dbd4c7a5f31741b5b5d7f42a94fc40c2a895d', false, 1798761600000000);
INSERT INTO redrive.schema_migration VALUES (66, 'erased_excerpts', '112a908125644385fa96970c5b4467b9bbbea6be978ae1c23c5067fbb1c813d5', false, 1798761600000000);
INSERT INTO redrive.schema_migration VALUES (67, 'erased_previews', '097910949bed36668bb2db39a627f98cea8d7dbdc5234236a056a644b92487b0', false, 1798761600000000);
INSERT INTO redrive.schema_migration VALUES (68, 'erasure_indexes', 'ee7a75c7edc4b6718dc686f8901a4ae4b54c12a4c01d2bc0c06548928637e1f0', false, 1798761600000000);
INSERT INTO redrive.schema_migration VALUES (69, 'armed_watches', '75d0d32622db49be477ad87f7f148f2f384d39f8333cf261e19382b117ff4a38', false, 1798761600000000);
INSERT INTO redrive.schema_migration VALUES (70, 'watched_members', '0d21ec5e25255b2f62eee12c619a2e83669accddd2ced7339c7e71b179a244c7', false, 1798761600000000);
INSERT INTO redrive.schema_migration VALUES (71, 'watched_dead_letters', 'e4d9ebd28d3b99aca907ad02978a7ecb5a77015717e012f29cee8c07601da699', false, 1798761600000000);
INSERT INTO redrive.schema_migration VALUES (72, 'parking', 'fd66923723ee3fa0d3c43e251a7fde080f0b60fc9272ec38796fde9210fa30d4', false, 1798761600000000);
INSERT INTO redrive.schema_migration VALUES (73, 'parking_limits', '70428cecbb758e8359173da8a24ec8741fe63dc8d8e7eb0c2b13ca888ec41e45', false, 1798761600000000);
INSERT INTO redrive.schema_migration VALUES (74, 'event_options', '4289a5e2ca0ec69735f2ad6c0f6cff9c7882c1dff439abe0a7c72b0aad8296fb', false, 1798761600000000);
INSERT INTO redrive.schema_migration VALUES (75, 'event_schedules', '549076be9313ab6bd840c237d1998b17b68d71c6f816868237246ababa755317', false, 1798761600000000);
INSERT INTO redrive.schema_migration VALUES (76, 'open_batches', '636d2bd72985d9d3a9dc0148520fe7ed246639ac70972956dfab92560503d94d', false, 1798761600000000);
INSERT INTO redrive.schema_migration VALUES (77, 'breaker_evidence', '2382d42f75927ad61f1658faea56de9623a5ebb2edee17af981ead7e00b75ac1', false, 1798761600000000);
INSERT INTO redrive.schema_migration VALUES (78, 'pending_gaps', 'bdcdb099031ddeeb9639dbf868c669524c132a61c5ca513965cbb3a908ac8a26', false, 1798761600000000);
INSERT INTO redrive.schema_migration VALUES (79, 'internal_destinations', 'e77deab39380b885e70003712154012993f43002fb9925fd453a9ab1a48e3130', false, 1798761600000000);
INSERT INTO redrive.schema_migration VALUES (80, 'version_schemas', '868ad052894b8b644496a83ec09807c3334f6dd79ee5eda7dad1ae54b8f31b3f', false, 1798761600000000);
INSERT INTO redrive.schema_migration VALUES (81, 'event_type_uses', '40774be8e2524f1329de1c4795c252fa52c7bf107da75f6667ef80003f80abee', false, 1798761600000000);
INSERT INTO redrive.schema_migration VALUES (82, 'past_event_type_uses', '367ca1bd12c391cf00942da5f75688dfb7f93af95e3aadd59b9bd2b6cf0c8bb3', false, 1798761600000000);
INSERT INTO redrive.schema_migration VALUES (84, 'acknowledgements', 'b2af0f4d85fa1d9811a1b5b2728f127b5fe0508f311f219e77c22b5c002006b6', false, 1798761600000000);
INSERT INTO redrive.schema_migration VALUES (85, 'failing_work', '5d733e9cc20bcf94d36750c312e21ecf2440b968a8d5e523fcc35a3f46733ad3', false, 1798761600000000);
INSERT INTO redrive.schema_migration VALUES (86, 'permit_waiters', 'eff08b8eec2632c5168e379eba3c7e8c047e8b0604dfb8681cca05aaf630849b', false, 1798761600000000);
INSERT INTO redrive.schema_migration VALUES (87, 'portal_role', '5da2dc4779e66a1f4962294e9020267cf0ef5b713a998f39c30db07d4a47d6a3', false, 1798761600000000);
INSERT INTO redrive.schema_migration VALUES (88, 'repeat_index', 'b0fad5446b8dc563980d79fb5fbe5eddfcc34dfedccd1c4220218eccb4c4578c', false, 1798761600000000);
INSERT INTO redrive.schema_migration VALUES (89, 'reason_codes', '553e035009bf85886d3b3a2d1667ba458966a241d1564db5fce513d2ea9cee2e', false, 1798761600000000);
INSERT INTO redrive.schema_migration VALUES (90, 'inherited_limits', '733e3fdfa22d894399a7eb88c917ded320e15d9de410b88de38812723e3e0d31', false, 1798761600000000);
INSERT INTO redrive.schema_migration VALUES (91, 'schedule_watch', '95cda40e3518a2d82ff1f3110c229444ff4ac076624047766bce16a64369b0a5', false, 1798761600000000);
INSERT INTO redrive.schema_migration VALUES (92, 'expected_causes', '3ba6164c0300c07189e5928b3996719d245de8eb0d5eef1138512a7e4ccacdf5', false, 1798761600000000);
INSERT INTO redrive.schema_migration VALUES (93, 'checkpoints', '607b5bb008a1fd14ac497577f0bdda815c67a538821ab5a3fec5da5b99327907', false, 1798761600000000);
INSERT INTO redrive.schema_migration VALUES (94, 'halted_replays', '9a89fb448b572fddd9f70333bb4718bbf339b6568f76626dfab592b92a82ef62', false, 1798761600000000);
INSERT INTO redrive.schema_migration VALUES (95, 'message_tombstones', '8537daa4cf875b91875c9ab0fbf334a208b3ef94e6f59e69d1eeef62600314b6', false, 1798761600000000);
INSERT INTO redrive.schema_migration VALUES (96, 'restored_environment', '1575517c5794a17457948816be1af23d8f59f1b02b672e0827b883f2bdfa3616', false, 1798761600000000);
INSERT INTO redrive.schema_migration VALUES (97, 'job_sequences', 'c0ebd0748098b83e4a73cb99474699f8d7bca67ac09ee8b7173d0549f68ded78', false, 1798761600000000);
INSERT INTO redrive.schema_migration VALUES (98, 'policy_overlay', '3be49b57dd7aa5abb49d3f46e331d083ccde29fc1dc305333422234aad22f494', false, 1798761600000000);
INSERT INTO redrive.schema_migration VALUES (99, 'alert_state', '2ed0ef0902091c22ab1b725cfa5040aadaa92e983f871d0a8c19e7be63d35df7', false, 1798761600000000);
INSERT INTO redrive.schema_migration VALUES (100, 'cutover', '349b9fcac6e397a3a728305b319737300589dd29364271cefd29135657fc4a52', true, 1798761600000000);
INSERT INTO redrive.schema_migration VALUES (101, 'ledger_id', '70c3c7477c13929e939634d9f1cbd37539d9d05189fe95f25a137db0db7c3abf', false, 1798761600000000);
INSERT INTO redrive.schema_migration VALUES (102, 'legacy_keys', '3604514c4bc28acc19a772dd5b936abfb641240a7ec3b943d06b5898bd8b427f', false, 1798761600000000);
INSERT INTO redrive.schema_migration VALUES (103, 'deployments', '687c866d2d814e0c2585cd1eba0ab01c93df3f4da9a9fb10ea828c172ec9552d', false, 1798761600000000);
INSERT INTO redrive.schema_migration VALUES (104, 'ledger_location', 'bbaacd18e73ae5abba188fad8543fc13b8bf4554587748c82473867dbde5dd2a', false, 1798761600000000);
INSERT INTO redrive.schema_migration VALUES (105, 'typed_records', '15ea39424ebf4bcd0108a40d4a85f994d4537127c82f2c6a38b9931bff8cf07c', false, 1798761600000000);
INSERT INTO redrive.schema_migration VALUES (106, 'encrypted_payloads', '3753a56a5ff2b67dbf674478c19168f3fd18f239642890171a501c4f41363bb4', false, 1798761600000000);
INSERT INTO redrive.schema_migration VALUES (107, 'sensitive_erasure', 'dc26aaffc12e0bcf343a0bb9415e4d32f567be656e4fa9cf47d4bef96c42f295', false, 1798761600000000);
INSERT INTO redrive.schema_migration VALUES (108, 'failure_callbacks', 'ee4d37ec883c29a6e6c545c9f818efab37ff27ff095c6aa02f6b774ec5e94d7d', false, 1798761600000000);
INSERT INTO redrive.schema_migration VALUES (109, 'sensitive_handlers', '3c0709915e157d1bbce899171f71311c27817294daf6e8800ea514390647a8a7', false, 1798761600000000);
INSERT INTO redrive.schema_migration VALUES (110, 'job_expiry', '54a1154a815fcf5d546074aa6c1c672423cf5bc14929c0112d6bdab46383fc9f', false, 1798761600000000);
INSERT INTO redrive.schema_migration VALUES (111, 'expired_state', 'e65e32a2b60395b9ed8cb75b755784b0e8454b173f9a42a053ec6abb86292c93', false, 1798761600000000);
INSERT INTO redrive.schema_migration VALUES (112, 'celery_states', 'dbd7f565982f369268e934e10970030d67b08867f7421263a3fe03af16985cea', false, 1798761600000000);
INSERT INTO redrive.schema_migration VALUES (113, 'celery_cancellations', '45e95d34fa9a31ca8b7fe22a6863019a757dc11daa84096176fab5844ed6ad3e', false, 1798761600000000);
INSERT INTO redrive.schema_migration VALUES (114, 'state_rules', '56aeb265479bef7e70e810c41c8a527d03e4853a01c762b23a62aa6796eaee65', false, 1798761600000000);
INSERT INTO redrive.schema_migration VALUES (115, 'destination_names', '4a5c18e737a08ef815c6cc3b697b02468888203a8b20134c39bfa2acfb7ed0b4', false, 1798761600000000);
INSERT INTO redrive.schema_migration VALUES (116, 'destination_order', '0684f89dca98c439c1602c1e4cbd03a960bcee9973c2d62a5ddd0ce8b4e59423', false, 1798761600000000);
INSERT INTO redrive.schema_migration VALUES (117, 'worker_handlers', 'a3906bec167b48ff1530d48bc50d14799dd1d86b035558ad6b2d39c8cfa9c59d', false, 1798761600000000);
INSERT INTO redrive.schema_migration VALUES (118, 'deployment_names', 'd0c442603d580a0eebd49c6a80b4bb149197528d10478207594083e263731e06', false, 1798761600000000);
INSERT INTO redrive.schema_migration VALUES (0, '1.0.0rc2', '9188efa091d486ba4b96a528034dd946d03c67385eae83c03176eeaad6b56cca', false, 1798761600000000);


--
-- Data for Name: services_in_use; Type: TABLE DATA; Schema: redrive; Owner: -
--



--
-- Data for Name: stored_secret; Type: TABLE DATA; Schema: redrive; Owner: -
--



--
-- Data for Name: stream_start; Type: TABLE DATA; Schema: redrive; Owner: -
--



--
-- Data for Name: subscription; Type: TABLE DATA; Schema: redrive; Owner: -
--



--
-- Data for Name: sweep_database; Type: TABLE DATA; Schema: redrive; Owner: -
--



--
-- Data for Name: sweep_outcome; Type: TABLE DATA; Schema: redrive; Owner: -
--



--
-- Data for Name: sweep_policy_time; Type: TABLE DATA; Schema: redrive; Owner: -
--



--
-- Data for Name: sweep_problem; Type: TABLE DATA; Schema: redrive; Owner: -
--



--
-- Data for Name: tenant_erasure; Type: TABLE DATA; Schema: redrive; Owner: -
--



--
-- Data for Name: tenant_minute; Type: TABLE DATA; Schema: redrive; Owner: -
--

INSERT INTO redrive.tenant_minute VALUES (1798761600000000, 1, 'default', 1, 0, 0);


--
-- Data for Name: tenant_occurrence; Type: TABLE DATA; Schema: redrive; Owner: -
--



--
-- Data for Name: tenant_schedule; Type: TABLE DATA; Schema: redrive; Owner: -
--



--
-- Data for Name: transition; Type: TABLE DATA; Schema: redrive; Owner: -
--



--
-- Data for Name: version_schema; Type: TABLE DATA; Schema: redrive; Owner: -
--



--
-- Data for Name: work_counter; Type: TABLE DATA; Schema: redrive; Owner: -
--

INSERT INTO redrive.work_counter VALUES ('attempts', 'price', '', 'delivered ok', 1, 1, 1798761600000000);
INSERT INTO redrive.work_counter VALUES ('completion', 'price', '', '1', 1, 1, 1798761600000000);
INSERT INTO redrive.work_counter VALUES ('completion', 'price', '', 'sum', 1, 28303, 1798761600000000);
INSERT INTO redrive.work_counter VALUES ('duration', 'price', '', '0.05', 1, 1, 1798761600000000);
INSERT INTO redrive.work_counter VALUES ('duration', 'price', '', 'sum', 1, 28303, 1798761600000000);
INSERT INTO redrive.work_counter VALUES ('queue_wait', '', '', '0.01', 1, 1, 1798761600000000);
INSERT INTO redrive.work_counter VALUES ('receiver_duplicates', 'price', '', '', 1, 0, 1798761600000000);


--
-- Data for Name: worker; Type: TABLE DATA; Schema: redrive; Owner: -
--

INSERT INTO redrive.worker OVERRIDING SYSTEM VALUE VALUES (1, 2029, 1798761600000000, 1798761600000000, 1798761600000000, 'wrk_0ea36b00717e4563', 'shop-host', '1.0.0rc2', '[["celery.accumulate", 1], ["celery.backend_cleanup", 1], ["celery.chain", 1], ["celery.chord", 1], ["celery.chord_unlock", 1], ["celery.chunks", 1], ["celery.group", 1], ["celery.map", 1], ["celery.starmap", 1], ["label", 1], ["price", 1], ["redrive.celery.chord", 1], ["redrive.celery.on_failure", 1], ["redrive.celery.revoked", 1], ["total", 1], ["webhook", 1]]', 16, NULL, 2000, '["default"]', 'ace366f96d0193e1', NULL);


--
-- Data for Name: worker_deployment; Type: TABLE DATA; Schema: redrive; Owner: -
--

INSERT INTO redrive.worker_deployment VALUES ('46df402a231fa4c9', 'shop', '["webhook"]', NULL, NULL, NULL, 1, 1798761600000000, 1798761600000000, 1798848000000000, '{}');
INSERT INTO redrive.worker_deployment VALUES ('ace366f96d0193e1', 'shop', '["celery.accumulate", "celery.backend_cleanup", "celery.chain", "celery.chord", "celery.chord_unlock", "celery.chunks", "celery.group", "celery.map", "celery.starmap", "label", "price", "redrive.celery.chord", "redrive.celery.on_failure", "redrive.celery.revoked", "total"]', '{}', NULL, NULL, 2, 1798761600000000, 1798761600000000, 1798765200000000, '{"handler": {"label": "shop", "price": "shop", "total": "shop"}}');


--
-- Data for Name: worker_minute; Type: TABLE DATA; Schema: redrive; Owner: -
--

INSERT INTO redrive.worker_minute VALUES (1798761600000000, 1, 3, 2, 0, 1, 28303);


SELECT pg_catalog.setval('redrive.batch_batch_seq', 1, false);


SELECT pg_catalog.setval('redrive.batch_member_member_seq', 1, false);


SELECT pg_catalog.setval('redrive.celery_state_state_seq', 6, true);


SELECT pg_catalog.setval('redrive.dead_letter_dead_letter_seq', 1, false);


SELECT pg_catalog.setval('redrive.delivery_seq', 2, true);


SELECT pg_catalog.setval('redrive.event_seq', 1, false);


SELECT pg_catalog.setval('redrive.gate_event_gate_event_seq', 1, false);


SELECT pg_catalog.setval('redrive.gate_gate_seq', 1, false);


SELECT pg_catalog.setval('redrive.operator_token_operator_token_seq', 1, false);


SELECT pg_catalog.setval('redrive.order_wakeup_wakeup_seq', 1, false);


SELECT pg_catalog.setval('redrive.pause_pause_seq', 1, false);


SELECT pg_catalog.setval('redrive.pending_erasure_erasure_seq', 1, false);


SELECT pg_catalog.setval('redrive.redrive_redrive_seq', 1, false);


SELECT pg_catalog.setval('redrive.repeat_repeat_seq', 1, false);


SELECT pg_catalog.setval('redrive.transition_transition_seq', 1, false);


SELECT pg_catalog.setval('redrive.worker_worker_seq', 1, true);


ALTER TABLE ONLY redrive.alert_group
    ADD CONSTRAINT alert_group_pkey PRIMARY KEY (name);


ALTER TABLE ONLY redrive.attempt
    ADD CONSTRAINT attempt_pkey PRIMARY KEY (seq, fence);


ALTER TABLE ONLY redrive.audit
    ADD CONSTRAINT audit_pkey PRIMARY KEY (audit);


ALTER TABLE ONLY redrive.batch
    ADD CONSTRAINT batch_batch_id_key UNIQUE (batch_id);


ALTER TABLE ONLY redrive.batch_callback
    ADD CONSTRAINT batch_callback_pkey PRIMARY KEY (batch, name);


ALTER TABLE ONLY redrive.batch_member
    ADD CONSTRAINT batch_member_pkey PRIMARY KEY (batch, member);


ALTER TABLE ONLY redrive.batch_member
    ADD CONSTRAINT batch_member_seq_batch_key UNIQUE (seq, batch);


ALTER TABLE ONLY redrive.batch
    ADD CONSTRAINT batch_pkey PRIMARY KEY (batch);


ALTER TABLE ONLY redrive.batch_watch
    ADD CONSTRAINT batch_watch_pkey PRIMARY KEY (batch);


ALTER TABLE ONLY redrive.breaker_window
    ADD CONSTRAINT breaker_window_pkey PRIMARY KEY (destination);


ALTER TABLE ONLY redrive.celery_state
    ADD CONSTRAINT celery_state_id_kind_part_key UNIQUE (id, kind, part);


ALTER TABLE ONLY redrive.celery_state
    ADD CONSTRAINT celery_state_pkey PRIMARY KEY (state);


ALTER TABLE ONLY redrive.dead_job_feed
    ADD CONSTRAINT dead_job_feed_pkey PRIMARY KEY (destination);


ALTER TABLE ONLY redrive.dead_letter
    ADD CONSTRAINT dead_letter_pkey PRIMARY KEY (dead_letter);


ALTER TABLE ONLY redrive.dead_letter
    ADD CONSTRAINT dead_letter_seq_generation_key UNIQUE (seq, generation);


ALTER TABLE ONLY redrive.delivery
    ADD CONSTRAINT delivery_pkey PRIMARY KEY (seq);


ALTER TABLE ONLY redrive.delivery_state
    ADD CONSTRAINT delivery_state_pkey PRIMARY KEY (seq) WITH (fillfactor='30');


ALTER TABLE redrive.delivery_state
    ADD CONSTRAINT delivery_state_sound CHECK (redrive.is_sound_state(disposition, attempt, max_attempts, leased_by, leased_until, started_at, fence, generation, lane, priority, ambiguous, cancel_requested)) NOT VALID;


ALTER TABLE ONLY redrive.destination
    ADD CONSTRAINT destination_pkey PRIMARY KEY (destination_id);


ALTER TABLE ONLY redrive.destination
    ADD CONSTRAINT destination_tenant_name_key UNIQUE (tenant, name);


ALTER TABLE ONLY redrive.endpoint_quota
    ADD CONSTRAINT endpoint_quota_pkey PRIMARY KEY (tenant, action);


ALTER TABLE ONLY redrive.endpoint_template
    ADD CONSTRAINT endpoint_template_pkey PRIMARY KEY (one);


ALTER TABLE ONLY redrive.error_stack
    ADD CONSTRAINT error_stack_pkey PRIMARY KEY (stack);


ALTER TABLE ONLY redrive.event
    ADD CONSTRAINT event_event_id_key UNIQUE (event_id);


ALTER TABLE ONLY redrive.event
    ADD CONSTRAINT event_pkey PRIMARY KEY (event_seq);


ALTER TABLE ONLY redrive.event_schema
    ADD CONSTRAINT event_schema_pkey PRIMARY KEY (event_type);


ALTER TABLE ONLY redrive.event_type_use
    ADD CONSTRAINT event_type_use_pkey PRIMARY KEY (event_type, is_job, is_addressed, tenant, used_at);


ALTER TABLE ONLY redrive.expected_cause
    ADD CONSTRAINT expected_cause_pkey PRIMARY KEY (mark);


ALTER TABLE ONLY redrive.failing_work
    ADD CONSTRAINT failing_work_pkey PRIMARY KEY (destination, tenant, handler);


ALTER TABLE ONLY redrive.failure_snapshot
    ADD CONSTRAINT failure_snapshot_pkey PRIMARY KEY (part);


ALTER TABLE ONLY redrive.failure_streak
    ADD CONSTRAINT failure_streak_pkey PRIMARY KEY (destination_id);


ALTER TABLE ONLY redrive.foreign_letter
    ADD CONSTRAINT foreign_letter_pkey PRIMARY KEY (seq);


ALTER TABLE ONLY redrive.foreign_queue
    ADD CONSTRAINT foreign_queue_pkey PRIMARY KEY (queue);


ALTER TABLE ONLY redrive.foreign_task
    ADD CONSTRAINT foreign_task_pkey PRIMARY KEY (task_key);


ALTER TABLE ONLY redrive.gate_event
    ADD CONSTRAINT gate_event_pkey PRIMARY KEY (gate_event);


ALTER TABLE ONLY redrive.gate
    ADD CONSTRAINT gate_gate_key UNIQUE (gate);


ALTER TABLE ONLY redrive.gate
    ADD CONSTRAINT gate_pkey PRIMARY KEY (kind, name);


ALTER TABLE ONLY redrive.generation
    ADD CONSTRAINT generation_pkey PRIMARY KEY (seq, generation);


ALTER TABLE ONLY redrive.handler_expiry
    ADD CONSTRAINT handler_expiry_pkey PRIMARY KEY (handler);


ALTER TABLE ONLY redrive.handler_period
    ADD CONSTRAINT handler_period_pkey PRIMARY KEY (minutes, start_at, handler, shard);


ALTER TABLE ONLY redrive.handler
    ADD CONSTRAINT handler_pkey PRIMARY KEY (handler);


ALTER TABLE ONLY redrive.idempotent_handler
    ADD CONSTRAINT idempotent_handler_pkey PRIMARY KEY (handler);


ALTER TABLE ONLY redrive.identity
    ADD CONSTRAINT identity_pkey PRIMARY KEY (delivery_id);


ALTER TABLE ONLY redrive.job_checkpoint
    ADD CONSTRAINT job_checkpoint_pkey PRIMARY KEY (seq);


ALTER TABLE ONLY redrive.job_occurrence
    ADD CONSTRAINT job_occurrence_pkey PRIMARY KEY (schedule, due_at);


ALTER TABLE ONLY redrive.job_options
    ADD CONSTRAINT job_options_pkey PRIMARY KEY (seq);


ALTER TABLE ONLY redrive.job_progress
    ADD CONSTRAINT job_progress_pkey PRIMARY KEY (seq);


ALTER TABLE ONLY redrive.job_result
    ADD CONSTRAINT job_result_pkey PRIMARY KEY (seq);


ALTER TABLE ONLY redrive.job_schedule
    ADD CONSTRAINT job_schedule_pkey PRIMARY KEY (name);


ALTER TABLE ONLY redrive.ledger
    ADD CONSTRAINT ledger_pkey PRIMARY KEY (one);


ALTER TABLE ONLY redrive.maintenance
    ADD CONSTRAINT maintenance_pkey PRIMARY KEY (job);


ALTER TABLE ONLY redrive.managed_endpoint
    ADD CONSTRAINT managed_endpoint_pkey PRIMARY KEY (destination_id);


ALTER TABLE ONLY redrive.message_tombstone
    ADD CONSTRAINT message_tombstone_pkey PRIMARY KEY (id_hash, body_hash);


ALTER TABLE ONLY redrive.operator_token
    ADD CONSTRAINT operator_token_digest_key UNIQUE (digest);


ALTER TABLE ONLY redrive.operator_token
    ADD CONSTRAINT operator_token_pkey PRIMARY KEY (operator_token);


ALTER TABLE redrive.operator_token
    ADD CONSTRAINT operator_token_role_check CHECK ((role = ANY (ARRAY['portal'::text, 'customer'::text, 'viewer'::text, 'operator'::text, 'approver'::text, 'admin'::text]))) NOT VALID;


ALTER TABLE ONLY redrive.operator_token
    ADD CONSTRAINT operator_token_token_id_key UNIQUE (token_id);


ALTER TABLE ONLY redrive.order_member
    ADD CONSTRAINT order_member_pkey PRIMARY KEY (seq, key_id);


ALTER TABLE ONLY redrive.order_queue
    ADD CONSTRAINT order_queue_pkey PRIMARY KEY (seq, key_id);


ALTER TABLE ONLY redrive.order_turn
    ADD CONSTRAINT order_turn_pkey PRIMARY KEY (key_id);


ALTER TABLE ONLY redrive.order_wakeup
    ADD CONSTRAINT order_wakeup_pkey PRIMARY KEY (wakeup);


ALTER TABLE ONLY redrive.overdue_erasure
    ADD CONSTRAINT overdue_erasure_pkey PRIMARY KEY (tenant_digest, policy, kind, pause);


ALTER TABLE ONLY redrive.parked_flow
    ADD CONSTRAINT parked_flow_pkey PRIMARY KEY (flow, lane);


ALTER TABLE ONLY redrive.parking_wakeup
    ADD CONSTRAINT parking_wakeup_pkey PRIMARY KEY (target, written_by);


ALTER TABLE ONLY redrive.pause
    ADD CONSTRAINT pause_pkey PRIMARY KEY (pause);


ALTER TABLE ONLY redrive.pending_erasure
    ADD CONSTRAINT pending_erasure_pkey PRIMARY KEY (erasure);


ALTER TABLE ONLY redrive.pending_key
    ADD CONSTRAINT pending_key_pkey PRIMARY KEY (key_id);


ALTER TABLE ONLY redrive.permit
    ADD CONSTRAINT permit_pkey PRIMARY KEY (gate, seq);


ALTER TABLE ONLY redrive.policy
    ADD CONSTRAINT policy_pkey PRIMARY KEY (version);


ALTER TABLE ONLY redrive.queue_stop
    ADD CONSTRAINT queue_stop_pkey PRIMARY KEY (queue, activity);


ALTER TABLE ONLY redrive.receiver_duplicate
    ADD CONSTRAINT receiver_duplicate_pkey PRIMARY KEY (destination, session);


ALTER TABLE ONLY redrive.redrive_item
    ADD CONSTRAINT redrive_item_pkey PRIMARY KEY (redrive, dead_letter);


ALTER TABLE ONLY redrive.redrive
    ADD CONSTRAINT redrive_pkey PRIMARY KEY (redrive);


ALTER TABLE ONLY redrive.redrive
    ADD CONSTRAINT redrive_redrive_id_key UNIQUE (redrive_id);


ALTER TABLE ONLY redrive.rejection
    ADD CONSTRAINT rejection_pkey PRIMARY KEY (code, session);


ALTER TABLE ONLY redrive.repeat_count
    ADD CONSTRAINT repeat_count_pkey PRIMARY KEY (seq, session);


ALTER TABLE ONLY redrive.repeat
    ADD CONSTRAINT repeat_pkey PRIMARY KEY (repeat);


ALTER TABLE ONLY redrive.retention
    ADD CONSTRAINT retention_pkey PRIMARY KEY (one);


ALTER TABLE ONLY redrive.retention_span
    ADD CONSTRAINT retention_span_pkey PRIMARY KEY (after_seq);


ALTER TABLE ONLY redrive.reuse_check
    ADD CONSTRAINT reuse_check_pkey PRIMARY KEY (policy, handler, first_seq, event);


ALTER TABLE ONLY redrive.schema_migration
    ADD CONSTRAINT schema_migration_pkey PRIMARY KEY (version);


ALTER TABLE ONLY redrive.services_in_use
    ADD CONSTRAINT services_in_use_pkey PRIMARY KEY (digest);


ALTER TABLE ONLY redrive.stored_secret
    ADD CONSTRAINT stored_secret_pkey PRIMARY KEY (destination_id, number);


ALTER TABLE ONLY redrive.stream_start
    ADD CONSTRAINT stream_start_pkey PRIMARY KEY (ledger_id, stream, handler);


ALTER TABLE ONLY redrive.subscription
    ADD CONSTRAINT subscription_pkey PRIMARY KEY (destination_id, filter);


ALTER TABLE ONLY redrive.sweep_database
    ADD CONSTRAINT sweep_database_pkey PRIMARY KEY (policy, location, address);


ALTER TABLE ONLY redrive.sweep_outcome
    ADD CONSTRAINT sweep_outcome_pkey PRIMARY KEY (policy);


ALTER TABLE ONLY redrive.sweep_policy_time
    ADD CONSTRAINT sweep_policy_time_pkey PRIMARY KEY (policy, event);


ALTER TABLE ONLY redrive.sweep_problem
    ADD CONSTRAINT sweep_problem_pkey PRIMARY KEY (policy, cause);


ALTER TABLE ONLY redrive.tenant_erasure
    ADD CONSTRAINT tenant_erasure_pkey PRIMARY KEY (tenant);


ALTER TABLE ONLY redrive.tenant_minute
    ADD CONSTRAINT tenant_minute_pkey PRIMARY KEY (minute, worker, tenant);


ALTER TABLE ONLY redrive.tenant_occurrence
    ADD CONSTRAINT tenant_occurrence_pkey PRIMARY KEY (tenant, schedule, due_at);


ALTER TABLE ONLY redrive.tenant_schedule
    ADD CONSTRAINT tenant_schedule_pkey PRIMARY KEY (tenant, name);


ALTER TABLE ONLY redrive.transition
    ADD CONSTRAINT transition_pkey PRIMARY KEY (transition);


ALTER TABLE ONLY redrive.version_schema
    ADD CONSTRAINT version_schema_pkey PRIMARY KEY (event_type, version);


ALTER TABLE ONLY redrive.work_counter
    ADD CONSTRAINT work_counter_pkey PRIMARY KEY (counter, handler, destination, detail, shard);


ALTER TABLE ONLY redrive.worker_deployment
    ADD CONSTRAINT worker_deployment_pkey PRIMARY KEY (digest);


ALTER TABLE ONLY redrive.worker_minute
    ADD CONSTRAINT worker_minute_pkey PRIMARY KEY (minute, worker);


ALTER TABLE ONLY redrive.worker
    ADD CONSTRAINT worker_name_key UNIQUE (name);


ALTER TABLE ONLY redrive.worker
    ADD CONSTRAINT worker_pkey PRIMARY KEY (worker);


CREATE INDEX attempt_by_stack ON redrive.attempt USING btree (stack) WHERE (stack IS NOT NULL);


CREATE INDEX audit_by_target ON redrive.audit USING btree (target, audit);


CREATE INDEX audit_by_tenant ON redrive.audit USING btree (tenant, audit);


CREATE INDEX batch_by_tenant ON redrive.batch USING btree (tenant, batch);


CREATE INDEX batch_callback_by_delivery ON redrive.batch_callback USING btree (seq);


CREATE INDEX batch_callback_by_time ON redrive.batch_callback USING btree (enqueued_at);


CREATE INDEX batch_closed ON redrive.batch USING btree (closed_at) WHERE (closed_at IS NOT NULL);


CREATE INDEX batch_open ON redrive.batch USING btree (batch) WHERE (closed_at IS NULL);


CREATE INDEX batch_watch_armed ON redrive.batch_watch USING btree (armed_seq) WHERE (armed_seq IS NOT NULL);


CREATE INDEX batch_watch_by_kind ON redrive.batch_watch USING btree (awaits);


CREATE INDEX batch_watch_unarmed ON redrive.batch_watch USING btree (seq) WHERE (COALESCE(armed_seq, ('-1'::integer)::bigint) <> seq);


CREATE INDEX celery_state_by_job ON redrive.celery_state USING btree (seq, updated_at);


CREATE INDEX celery_state_by_tenant ON redrive.celery_state USING btree (tenant);


CREATE INDEX dead_letter_acknowledged ON redrive.dead_letter USING btree (mark, died_at) WHERE ((state = 'open'::text) AND (acknowledged_at IS NOT NULL));


CREATE INDEX dead_letter_by_tenant ON redrive.dead_letter USING btree (tenant, dead_letter) WHERE (state = 'open'::text);


CREATE INDEX dead_letter_open ON redrive.dead_letter USING btree (destination, cause, category, dead_letter) WHERE (state = 'open'::text);


CREATE INDEX dead_letter_redriven ON redrive.dead_letter USING btree (dead_letter) WHERE (state = 'redriven'::text);


CREATE INDEX dead_letter_unacknowledged ON redrive.dead_letter USING btree (died_at) WHERE ((state = 'open'::text) AND (acknowledged_at IS NULL));


CREATE INDEX delivery_by_destination ON redrive.delivery USING btree (destination, seq);


CREATE INDEX delivery_by_event ON redrive.delivery USING btree (event_seq) WHERE (event_seq IS NOT NULL);


CREATE INDEX delivery_by_tenant ON redrive.delivery USING btree (tenant, seq);


CREATE INDEX delivery_state_aside ON redrive.delivery_state USING btree (route, share, flow) WHERE ((disposition = 0) AND ((stage <> 0) OR (hold <> 0)));


CREATE INDEX delivery_state_claimable ON redrive.delivery_state USING btree (available_at) WHERE ((disposition = 0) AND (hold = 0) AND ((attempt + 0) < max_attempts) AND (parked IS NOT TRUE));


CREATE INDEX delivery_state_ends ON redrive.delivery_state USING btree ((
CASE
    WHEN (disposition = 1) THEN leased_until
    ELSE deadline_at
END)) WHERE (disposition <= 1);


CREATE INDEX delivery_state_fair ON redrive.delivery_state USING btree (route, lane, share, flow, priority, available_at, seq) WHERE ((disposition = 0) AND (hold = 0) AND (stage = 0));


CREATE INDEX delivery_state_held ON redrive.delivery_state USING btree (flow) WHERE (hold <> 0);


CREATE INDEX delivery_state_parked ON redrive.delivery_state USING btree (route, lane, share, flow, priority, available_at, seq) WHERE ((disposition = 0) AND parked);


CREATE INDEX delivery_state_ready ON redrive.delivery_state USING btree (route, priority, available_at, seq) WHERE ((disposition = 0) AND (hold = 0));


CREATE INDEX delivery_state_repeats ON redrive.delivery_state USING btree (route, lane, available_at, seq) WHERE (((lane + 0) > 0) AND ((disposition + 0) = 0) AND ((hold + 0) = 0) AND ((stage + 0) = 0));


CREATE INDEX delivery_state_scheduled ON redrive.delivery_state USING btree (available_at, seq) WHERE ((disposition = 0) AND (hold = 0) AND ((stage + 0) = 1) AND (parked IS NOT TRUE));


CREATE INDEX delivery_state_solo ON redrive.delivery_state USING btree (route, available_at, seq) WHERE ((disposition = 0) AND (hold = 0) AND (stage = 2));


CREATE INDEX delivery_state_watched ON redrive.delivery_state USING btree (((seq + 0))) WHERE ((is_watched = 1) AND ((disposition + 0) <= 1));


CREATE INDEX delivery_state_webhook_aside ON redrive.delivery_state USING btree (share) WHERE (((route + 0) = '6719790070643480654'::bigint) AND (disposition = 0) AND ((stage <> 0) OR (hold <> 0)) AND (hold <> 1));


CREATE INDEX destination_by_name ON redrive.destination USING btree (name, tenant);


CREATE INDEX destination_in_order ON redrive.destination USING btree (tenant COLLATE "C", name COLLATE "C");


CREATE INDEX destination_staff_disabled ON redrive.destination USING btree (tenant) WHERE ((enabled = 0) AND (strpos(name, '~'::text) = 0) AND (strpos(settings, '"stored:secret-'::text) = 0));


CREATE INDEX destination_unusable ON redrive.destination USING btree (tenant) WHERE ((enabled = 0) OR ((settings !~~ '%"until":null%'::text) AND (settings ~~ '%"until":%'::text)));


CREATE INDEX event_purged ON redrive.event USING btree (purged_at) WHERE (purged_at IS NOT NULL);


CREATE INDEX event_unreferenced ON redrive.event USING btree (tenant, event_seq) WHERE ((fan_out = 0) OR ((purged_at + 0) IS NOT NULL));


CREATE INDEX event_unrouted ON redrive.event USING btree (event_type, accepted_at) WHERE ((fan_out = 0) AND (destination IS NULL));


CREATE INDEX event_unsent ON redrive.event USING btree (accepted_at) WHERE ((fan_out = 0) AND (destination IS NOT NULL));


CREATE INDEX expected_cause_by_handler ON redrive.expected_cause USING btree (handler, category, tenant);


CREATE INDEX failing_work_newest ON redrive.failing_work USING btree (destination, first_at);


CREATE INDEX failing_work_postponed ON redrive.failing_work USING btree (destination) WHERE (queues IS NOT NULL);


CREATE INDEX foreign_letter_by_body ON redrive.foreign_letter USING btree (body_hash, seq);


CREATE UNIQUE INDEX foreign_letter_by_id ON redrive.foreign_letter USING btree (foreign_id, queue, ordinal);


CREATE INDEX foreign_letter_by_job ON redrive.foreign_letter USING btree (job_id, seq) WHERE (job_id IS NOT NULL);


CREATE INDEX foreign_letter_by_key ON redrive.foreign_letter USING btree (key, seq) WHERE (key IS NOT NULL);


CREATE INDEX foreign_letter_by_parent ON redrive.foreign_letter USING btree (parent) WHERE (parent IS NOT NULL);


CREATE INDEX foreign_task_by_age ON redrive.foreign_task USING btree (updated_at);


CREATE INDEX gate_by_tenant ON redrive.gate USING btree (kind, split_part(name, chr(31), 2)) WHERE (strpos(name, chr(31)) > 0);


CREATE INDEX gate_ceiling ON redrive.gate USING btree (kind, name) WHERE (max_waiting IS NOT NULL);


CREATE INDEX gate_event_of ON redrive.gate_event USING btree (kind, name, gate_event);


CREATE INDEX identity_purged ON redrive.identity USING btree (purged_at) WHERE (purged_at IS NOT NULL);


CREATE INDEX job_occurrence_requested ON redrive.job_occurrence USING btree (schedule, due_at) WHERE (decision = 'requested'::text);


CREATE INDEX job_options_expiry ON redrive.job_options USING btree (expiry_check_at) WHERE (expiry_check_at IS NOT NULL);


CREATE INDEX message_tombstone_by_age ON redrive.message_tombstone USING btree (purged_at) WHERE (purged_at IS NOT NULL);


CREATE INDEX message_tombstone_by_tenant ON redrive.message_tombstone USING btree (tenant) WHERE (purged_at IS NOT NULL);


CREATE INDEX operator_token_by_actor ON redrive.operator_token USING btree (actor);


CREATE INDEX operator_token_by_scope ON redrive.operator_token USING btree ((
CASE
    WHEN (tenants ~~ '%", "%'::text) THEN ''::text
    ELSE tenants
END));


CREATE INDEX operator_token_by_tenant ON redrive.operator_token USING btree (tenants) WHERE (role = 'customer'::text);


CREATE INDEX order_member_by_key ON redrive.order_member USING btree (key_id, seq);


CREATE INDEX order_member_by_name ON redrive.order_member USING btree (name, seq);


CREATE INDEX order_queue_by_key ON redrive.order_queue USING btree (key_id, place, seq);


CREATE INDEX order_turn_review ON redrive.order_turn USING btree (review_at) WHERE (review_at IS NOT NULL);


CREATE INDEX parked_flow_next ON redrive.parked_flow USING btree (route, awaits, check_at);


CREATE INDEX parked_flow_scope ON redrive.parked_flow USING btree (scope);


CREATE INDEX pause_by_scope ON redrive.pause USING btree (name, kind);


CREATE INDEX pause_open ON redrive.pause USING btree (kind, name) WHERE (swept_at IS NULL);


CREATE INDEX pending_erasure_due ON redrive.pending_erasure USING btree (due_at);


CREATE INDEX pending_key_by_delivery ON redrive.pending_key USING btree (seq);


CREATE INDEX permit_given_away ON redrive.permit USING btree (seq) WHERE (given_away = 1);


CREATE INDEX redrive_halted ON redrive.redrive USING btree (said_at) WHERE (state = 'halted'::text);


CREATE INDEX redrive_incomplete ON redrive.redrive USING btree (redrive) WHERE (digest = ''::text);


CREATE INDEX redrive_item_by_delivery ON redrive.redrive_item USING btree (seq);


CREATE INDEX redrive_item_reasons ON redrive.redrive_item USING btree (redrive, state, why, at) WHERE (state = ANY (ARRAY['failed'::text, 'skipped'::text]));


CREATE INDEX redrive_item_under_way ON redrive.redrive_item USING btree (redrive, dead_letter) WHERE (state = 'under_way'::text);


CREATE INDEX redrive_live ON redrive.redrive USING btree (redrive) WHERE ((state = 'releasing'::text) OR (released > (delivered + failed)));


CREATE INDEX redrive_reserving ON redrive.redrive USING btree (redrive) WHERE (reserved_to > 0);


CREATE INDEX repeat_by_delivery ON redrive.repeat USING btree (seq);


CREATE INDEX tenant_erasure_due ON redrive.tenant_erasure USING btree (due_at) WHERE (due_at IS NOT NULL);


CREATE INDEX tenant_occurrence_decided ON redrive.tenant_occurrence USING btree (decided_at);


CREATE INDEX tenant_schedule_due ON redrive.tenant_schedule USING btree (handler, check_at);


CREATE INDEX transition_by_delivery ON redrive.transition USING btree (seq);


CREATE TRIGGER attempt_no_delete BEFORE DELETE ON redrive.attempt FOR EACH ROW WHEN ((current_setting('redrive.purging'::text, true) IS DISTINCT FROM 'on'::text)) EXECUTE FUNCTION redrive.refuse('attempt is append-only');


CREATE TRIGGER attempt_no_truncate BEFORE TRUNCATE ON redrive.attempt FOR EACH STATEMENT EXECUTE FUNCTION redrive.refuse('attempt is never emptied');


CREATE TRIGGER attempt_no_update BEFORE UPDATE ON redrive.attempt FOR EACH ROW WHEN (((current_setting('redrive.purging'::text, true) IS DISTINCT FROM 'on'::text) OR (new.excerpt IS NOT NULL) OR ((new.message IS NOT NULL) AND (new.message IS DISTINCT FROM old.message)) OR (((to_jsonb(new.*) - 'excerpt'::text) - 'message'::text) <> ((to_jsonb(old.*) - 'excerpt'::text) - 'message'::text)))) EXECUTE FUNCTION redrive.refuse('attempt is append-only');


CREATE TRIGGER audit_no_delete BEFORE DELETE ON redrive.audit FOR EACH ROW EXECUTE FUNCTION redrive.refuse('audit is append-only');


CREATE TRIGGER audit_no_truncate BEFORE TRUNCATE ON redrive.audit FOR EACH STATEMENT EXECUTE FUNCTION redrive.refuse('audit is never emptied');


CREATE TRIGGER audit_no_update BEFORE UPDATE ON redrive.audit FOR EACH ROW WHEN (((current_setting('redrive.purging'::text, true) IS DISTINCT FROM 'on'::text) OR ((((((new.audit IS DISTINCT FROM old.audit) OR (new.at IS DISTINCT FROM old.at)) OR (new.action IS DISTINCT FROM old.action)) OR (new.role IS DISTINCT FROM old.role)) OR (new.source IS DISTINCT FROM old.source)) OR (new.digest IS DISTINCT FROM old.digest)) OR
        CASE
            WHEN (old.tenant IS NULL) THEN (((((new.actor IS DISTINCT FROM old.actor) OR (new.target IS DISTINCT FROM old.target)) OR (new.reason IS DISTINCT FROM old.reason)) OR (new.before IS DISTINCT FROM old.before)) OR (new.after IS DISTINCT FROM old.after))
            ELSE ((old.tenant = ''::text) OR (new.actor <> '[erased]'::text) OR (new.target <> '[erased]'::text) OR (COALESCE(new.reason, new.before, new.after) IS NOT NULL))
        END)) EXECUTE FUNCTION redrive.refuse('audit is append-only');


CREATE TRIGGER dead_letter_batch_signal AFTER UPDATE OF state ON redrive.dead_letter FOR EACH ROW WHEN ((new.state = 'discarded'::text)) EXECUTE FUNCTION redrive.signal_batches();


CREATE TRIGGER dead_letter_celery AFTER UPDATE OF state ON redrive.dead_letter FOR EACH ROW WHEN ((new.state = 'discarded'::text)) EXECUTE FUNCTION redrive.queue_celery_cancellation();


CREATE TRIGGER dead_letter_erasure AFTER UPDATE OF state ON redrive.dead_letter FOR EACH ROW WHEN ((new.state = 'discarded'::text)) EXECUTE FUNCTION redrive.erase_sensitive();


CREATE TRIGGER dead_letter_evidence BEFORE UPDATE ON redrive.dead_letter FOR EACH ROW WHEN ((((((((((((((((new.seq IS DISTINCT FROM old.seq) OR (new.generation IS DISTINCT FROM old.generation)) OR (new.cause IS DISTINCT FROM old.cause)) OR (new.category IS DISTINCT FROM old.category)) OR (new.attempts IS DISTINCT FROM old.attempts)) OR (new.died_at IS DISTINCT FROM old.died_at)) OR (new.first_at IS DISTINCT FROM old.first_at)) OR (new.last_at IS DISTINCT FROM old.last_at)) OR (new.tenant IS DISTINCT FROM old.tenant)) OR (new.destination IS DISTINCT FROM old.destination)) OR (new.handler IS DISTINCT FROM old.handler)) OR (new.scope IS DISTINCT FROM old.scope)) OR (new.ambiguous IS DISTINCT FROM old.ambiguous)) OR (new.policy_version IS DISTINCT FROM old.policy_version)) OR ((old.state <> 'open'::text) AND (NOT ((old.state = 'redriven'::text) AND (new.state = 'open'::text)))))) EXECUTE FUNCTION redrive.refuse('dead_letter is evidence; only its state changes, and closed is final');


CREATE TRIGGER dead_letter_no_delete BEFORE DELETE ON redrive.dead_letter FOR EACH ROW WHEN (((old.state = 'open'::text) OR (current_setting('redrive.purging'::text, true) IS DISTINCT FROM 'on'::text))) EXECUTE FUNCTION redrive.refuse('dead_letter is evidence');


CREATE TRIGGER dead_letter_no_truncate BEFORE TRUNCATE ON redrive.dead_letter FOR EACH STATEMENT EXECUTE FUNCTION redrive.refuse('dead_letter is never emptied');


CREATE TRIGGER dead_letter_ordered AFTER UPDATE OF state ON redrive.dead_letter FOR EACH ROW WHEN ((new.state = 'discarded'::text)) EXECUTE FUNCTION redrive.order_left();


CREATE TRIGGER dead_letter_reservation AFTER UPDATE OF state ON redrive.dead_letter FOR EACH ROW WHEN ((new.state = 'open'::text)) EXECUTE FUNCTION redrive.reservation_restored();


CREATE TRIGGER delivery_no_delete BEFORE DELETE ON redrive.delivery FOR EACH ROW WHEN ((current_setting('redrive.purging'::text, true) IS DISTINCT FROM 'on'::text)) EXECUTE FUNCTION redrive.refuse('delivery is insert-only');


CREATE TRIGGER delivery_no_truncate BEFORE TRUNCATE ON redrive.delivery FOR EACH STATEMENT EXECUTE FUNCTION redrive.refuse('delivery is never emptied');


CREATE TRIGGER delivery_no_update BEFORE UPDATE ON redrive.delivery FOR EACH ROW WHEN (((old.content_type !~~ 'application/vnd.redrive.encrypted%'::text) OR (COALESCE(length(old.payload), 0) = 0) OR ((to_jsonb(new.*) - 'payload'::text) <> (to_jsonb(old.*) - 'payload'::text)))) EXECUTE FUNCTION redrive.refuse('delivery is insert-only');


CREATE TRIGGER delivery_state_batch_outcome AFTER DELETE ON redrive.delivery_state REFERENCING OLD TABLE AS deleted FOR EACH STATEMENT EXECUTE FUNCTION redrive.keep_batch_outcomes();


CREATE TRIGGER delivery_state_batch_signal AFTER UPDATE OF disposition ON redrive.delivery_state FOR EACH ROW WHEN ((((new.is_watched IS NOT NULL) AND (new.disposition > 1)) OR (old.disposition = 4))) EXECUTE FUNCTION redrive.signal_batches();


CREATE TRIGGER delivery_state_born BEFORE INSERT ON redrive.delivery_state FOR EACH ROW WHEN (((new.disposition <> 0) OR (new.attempt <> 0) OR (new.fence <> 0) OR (new.generation <> 0))) EXECUTE FUNCTION redrive.refuse('a delivery is born waiting, with an untouched budget');


CREATE TRIGGER delivery_state_celery AFTER UPDATE OF disposition ON redrive.delivery_state FOR EACH ROW WHEN ((new.disposition = 5)) EXECUTE FUNCTION redrive.queue_celery_cancellation();


CREATE TRIGGER delivery_state_erasure AFTER UPDATE OF disposition ON redrive.delivery_state FOR EACH ROW WHEN (((new.is_sensitive = 1) AND (new.disposition = ANY (ARRAY[2, 3, 5])))) EXECUTE FUNCTION redrive.erase_sensitive();


CREATE TRIGGER delivery_state_legal AFTER UPDATE ON redrive.delivery_state FOR EACH ROW WHEN ((((new.seq <> old.seq) OR (new.route <> old.route) OR (new.flow <> old.flow) OR (new.share <> old.share) OR (new.priority <> old.priority)) OR (redrive.is_legal_change(old.disposition, new.disposition, old.generation, new.generation, old.attempt, new.attempt, old.max_attempts, new.max_attempts, old.fence, new.fence, old.deadline_at, new.deadline_at, old.leased_by, new.leased_by, old.hold, new.hold, old.available_at, old.blocked_at, new.started_at, new.last_category) IS NOT TRUE))) EXECUTE FUNCTION redrive.refuse('illegal change of a delivery');


CREATE TRIGGER delivery_state_no_delete BEFORE DELETE ON redrive.delivery_state FOR EACH ROW WHEN ((current_setting('redrive.purging'::text, true) IS DISTINCT FROM 'on'::text)) EXECUTE FUNCTION redrive.refuse('a delivery is always in exactly one disposition');


CREATE TRIGGER delivery_state_no_live_delete BEFORE DELETE ON redrive.delivery_state FOR EACH ROW WHEN ((old.disposition <= 1)) EXECUTE FUNCTION redrive.refuse('a delivery is always in exactly one disposition');


CREATE TRIGGER delivery_state_no_truncate BEFORE TRUNCATE ON redrive.delivery_state FOR EACH STATEMENT EXECUTE FUNCTION redrive.refuse('delivery_state is never emptied');


CREATE TRIGGER delivery_state_order_deleted AFTER DELETE ON redrive.delivery_state FOR EACH ROW WHEN ((old.blocked_us IS NOT NULL)) EXECUTE FUNCTION redrive.order_left();


CREATE TRIGGER delivery_state_ordered AFTER UPDATE OF disposition, hold, available_at ON redrive.delivery_state FOR EACH ROW WHEN (((new.blocked_us IS NOT NULL) AND (new.disposition <> 1) AND (NOT (new.blocked_at IS DISTINCT FROM old.blocked_at)))) EXECUTE FUNCTION redrive.order_changed();


CREATE TRIGGER delivery_state_parking AFTER UPDATE OF disposition, hold, available_at ON redrive.delivery_state FOR EACH ROW WHEN (((new.parked IS NOT NULL) OR (old.limited AND (old.disposition = 1)))) EXECUTE FUNCTION redrive.wake_for_delivery();


CREATE TRIGGER delivery_state_rescheduled AFTER UPDATE OF available_at ON redrive.delivery_state FOR EACH ROW WHEN (((old.disposition = 0) AND (new.disposition = 0) AND (new.available_at < old.available_at))) EXECUTE FUNCTION redrive.require_rescheduled();


CREATE TRIGGER destination_credential_changed AFTER DELETE OR UPDATE OF credential ON redrive.destination FOR EACH ROW WHEN ((old.credential IS NOT NULL)) EXECUTE FUNCTION redrive.wake_for_scope();


CREATE TRIGGER event_erasure AFTER INSERT ON redrive.event FOR EACH ROW WHEN (((new.fan_out = 0) AND (new.content_type ~~ 'application/vnd.redrive.encrypted%'::text))) EXECUTE FUNCTION redrive.erase_sensitive();


CREATE TRIGGER event_no_delete BEFORE DELETE ON redrive.event FOR EACH ROW WHEN ((current_setting('redrive.purging'::text, true) IS DISTINCT FROM 'on'::text)) EXECUTE FUNCTION redrive.refuse('event is append-only');


CREATE TRIGGER event_no_early_delete BEFORE DELETE ON redrive.event FOR EACH ROW WHEN ((old.purged_at IS NULL)) EXECUTE FUNCTION redrive.refuse('event is append-only');


CREATE TRIGGER event_no_truncate BEFORE TRUNCATE ON redrive.event FOR EACH STATEMENT EXECUTE FUNCTION redrive.refuse('event is never emptied');


CREATE TRIGGER event_no_update BEFORE UPDATE ON redrive.event FOR EACH ROW WHEN (((NOT ((old.purged_at IS NULL) AND (new.purged_at IS NOT NULL) AND (new.payload = '\x'::bytea) AND (new.event_seq = old.event_seq) AND (new.event_id = old.event_id) AND (new.event_type = old.event_type) AND (new.payload_hash = old.payload_hash) AND (new.fan_out = old.fan_out) AND (new.tenant = old.tenant) AND (NOT (current_setting('redrive.purging'::text, true) IS DISTINCT FROM 'on'::text)))) AND (NOT ((old.content_type ~~ 'application/vnd.redrive.encrypted%'::text) AND (length(old.payload) > 0) AND ((to_jsonb(new.*) - 'payload'::text) = (to_jsonb(old.*) - 'payload'::text)))))) EXECUTE FUNCTION redrive.refuse('event is append-only');


CREATE TRIGGER event_records_type_use AFTER INSERT ON redrive.event REFERENCING NEW TABLE AS published FOR EACH STATEMENT EXECUTE FUNCTION redrive.record_type_use();


CREATE TRIGGER foreign_letter_no_delete BEFORE DELETE ON redrive.foreign_letter FOR EACH ROW WHEN ((current_setting('redrive.purging'::text, true) IS DISTINCT FROM 'on'::text)) EXECUTE FUNCTION redrive.refuse('foreign_letter is append-only');


CREATE TRIGGER foreign_letter_no_truncate BEFORE TRUNCATE ON redrive.foreign_letter FOR EACH STATEMENT EXECUTE FUNCTION redrive.refuse('foreign_letter is never emptied');


CREATE TRIGGER foreign_letter_no_update BEFORE UPDATE ON redrive.foreign_letter FOR EACH ROW EXECUTE FUNCTION redrive.refuse('foreign_letter is append-only');


CREATE TRIGGER gate_deleted AFTER DELETE ON redrive.gate FOR EACH ROW EXECUTE FUNCTION redrive.wake_for_scope();


CREATE TRIGGER gate_event_no_update BEFORE UPDATE ON redrive.gate_event FOR EACH ROW EXECUTE FUNCTION redrive.refuse('gate_event is append-only');


CREATE TRIGGER gate_relaxed AFTER UPDATE OF paused_until, blocked_until, breaker, breaker_until, interval_ns, burst, concurrency ON redrive.gate FOR EACH ROW WHEN (((new.paused_until < old.paused_until) OR (new.blocked_until < old.blocked_until) OR (new.breaker < old.breaker) OR (new.breaker_until < old.breaker_until) OR (((new.interval_ns IS DISTINCT FROM old.interval_ns) OR (new.burst IS DISTINCT FROM old.burst)) OR (new.concurrency IS DISTINCT FROM old.concurrency)))) EXECUTE FUNCTION redrive.wake_for_scope();


CREATE TRIGGER generation_no_delete BEFORE DELETE ON redrive.generation FOR EACH ROW WHEN ((current_setting('redrive.purging'::text, true) IS DISTINCT FROM 'on'::text)) EXECUTE FUNCTION redrive.refuse('generation is append-only');


CREATE TRIGGER generation_no_truncate BEFORE TRUNCATE ON redrive.generation FOR EACH STATEMENT EXECUTE FUNCTION redrive.refuse('generation is never emptied');


CREATE TRIGGER generation_no_update BEFORE UPDATE ON redrive.generation FOR EACH ROW EXECUTE FUNCTION redrive.refuse('generation is append-only');


CREATE TRIGGER identity_no_delete BEFORE DELETE ON redrive.identity FOR EACH ROW WHEN ((current_setting('redrive.purging'::text, true) IS DISTINCT FROM 'on'::text)) EXECUTE FUNCTION redrive.refuse('identity is insert-only');


CREATE TRIGGER identity_no_early_delete BEFORE DELETE ON redrive.identity FOR EACH ROW WHEN ((old.purged_at IS NULL)) EXECUTE FUNCTION redrive.refuse('identity is insert-only');


CREATE TRIGGER identity_no_truncate BEFORE TRUNCATE ON redrive.identity FOR EACH STATEMENT EXECUTE FUNCTION redrive.refuse('identity is never emptied');


CREATE TRIGGER identity_no_update BEFORE UPDATE ON redrive.identity FOR EACH ROW WHEN (((NOT ((old.purged_at IS NULL) AND (new.purged_at IS NOT NULL) AND (new.seq = old.seq) AND (new.delivery_id = old.delivery_id) AND (new.payload_hash = old.payload_hash) AND (new.first_seen = old.first_seen))) OR (current_setting('redrive.purging'::text, true) IS DISTINCT FROM 'on'::text))) EXECUTE FUNCTION redrive.refuse('identity is insert-only');


CREATE TRIGGER job_result_batch_outcome AFTER DELETE ON redrive.job_result REFERENCING OLD TABLE AS deleted FOR EACH STATEMENT EXECUTE FUNCTION redrive.keep_batch_outcomes();


CREATE TRIGGER pause_no_delete BEFORE DELETE ON redrive.pause FOR EACH ROW WHEN (((old.swept_at IS NULL) OR (current_setting('redrive.purging'::text, true) IS DISTINCT FROM 'on'::text))) EXECUTE FUNCTION redrive.refuse('pause is append-only');


CREATE TRIGGER pause_once BEFORE UPDATE ON redrive.pause FOR EACH ROW WHEN (((old.swept_at IS NOT NULL) OR (new.kind <> old.kind) OR (new.name <> old.name) OR (new.paused_at <> old.paused_at) OR (new.stops_age <> old.stops_age) OR (new.actor <> old.actor) OR (new.reason <> old.reason) OR ((old.ended_at IS NOT NULL) AND (new.ended_at IS DISTINCT FROM old.ended_at)))) EXECUTE FUNCTION redrive.refuse('a pause is placed once and ended once');


CREATE TRIGGER policy_no_delete BEFORE DELETE ON redrive.policy FOR EACH ROW EXECUTE FUNCTION redrive.refuse('policy is insert-only');


CREATE TRIGGER policy_no_truncate BEFORE TRUNCATE ON redrive.policy FOR EACH STATEMENT EXECUTE FUNCTION redrive.refuse('policy is never emptied');


CREATE TRIGGER policy_no_update BEFORE UPDATE ON redrive.policy FOR EACH ROW EXECUTE FUNCTION redrive.refuse('policy is insert-only');


CREATE TRIGGER redrive_frozen BEFORE UPDATE ON redrive.redrive FOR EACH ROW WHEN (((old.state <> 'freezing'::text) AND ((((((((((((new.digest IS DISTINCT FROM old.digest) OR (new.selected IS DISTINCT FROM old.selected)) OR (new.author IS DISTINCT FROM old.author)) OR (new.reason IS DISTINCT FROM old.reason)) OR (new.selection IS DISTINCT FROM old.selection)) OR (new.attempts IS DISTINCT FROM old.attempts)) OR (new.canary IS DISTINCT FROM old.canary)) OR (new.halt_percent IS DISTINCT FROM old.halt_percent)) OR (new.interval_ns IS DISTINCT FROM old.interval_ns)) OR (new.expires_at IS DISTINCT FROM old.expires_at)) OR (new.second_person IS DISTINCT FROM old.second_person)) OR ((new.shown <> old.shown) AND (current_setting('redrive.purging'::text, true) IS DISTINCT FROM 'on'::text)) OR ((old.approver IS NOT NULL) AND (new.approver IS DISTINCT FROM old.approver)) OR ((old.state = ANY (ARRAY['rejected'::text, 'done'::text, 'ended'::text, 'expired'::text])) AND (new.state <> old.state))))) EXECUTE FUNCTION redrive.refuse('what was planned does not change');


CREATE TRIGGER redrive_item_frozen AFTER INSERT ON redrive.redrive_item REFERENCING NEW TABLE AS added FOR EACH STATEMENT EXECUTE FUNCTION redrive.redrive_is_frozen();


CREATE TRIGGER redrive_item_legal BEFORE UPDATE ON redrive.redrive_item FOR EACH ROW WHEN (((((((new.redrive IS DISTINCT FROM old.redrive) OR (new.dead_letter IS DISTINCT FROM old.dead_letter)) OR (new.event IS DISTINCT FROM old.event)) OR (new.destination IS DISTINCT FROM old.destination)) OR (new.original IS DISTINCT FROM old.original)) OR ((new.seq <> old.seq) AND ((old.event IS NULL) OR (('to_go'::text <> old.state) AND ('to_go'::text <> new.state)))) OR (NOT (((old.state = 'to_go'::text) AND (new.state = ANY (ARRAY['under_way'::text, 'skipped'::text]))) OR ((old.state = 'under_way'::text) AND (new.state = ANY (ARRAY['to_go'::text, 'delivered'::text, 'failed'::text, 'skipped'::text]))))) OR ((old.event IS NOT NULL) AND (old.state = 'to_go'::text) AND (new.why = 'purged'::text)) OR ((old.event IS NOT NULL) AND (new.state = 'to_go'::text) AND (new.seq <> 0)))) EXECUTE FUNCTION redrive.refuse('an item goes out once and ends once');


CREATE TRIGGER redrive_item_no_delete BEFORE DELETE ON redrive.redrive_item FOR EACH ROW WHEN (((old.state = 'under_way'::text) OR (current_setting('redrive.purging'::text, true) IS DISTINCT FROM 'on'::text))) EXECUTE FUNCTION redrive.refuse('an item is kept');


CREATE TRIGGER redrive_item_no_truncate BEFORE TRUNCATE ON redrive.redrive_item FOR EACH STATEMENT EXECUTE FUNCTION redrive.refuse('redrive_item is never emptied');


CREATE TRIGGER redrive_item_reservation AFTER UPDATE OF state ON redrive.redrive_item FOR EACH ROW WHEN ((new.state = ANY (ARRAY['skipped'::text, 'to_go'::text]))) EXECUTE FUNCTION redrive.reservation_lapsed();


CREATE TRIGGER redrive_no_delete BEFORE DELETE ON redrive.redrive FOR EACH ROW WHEN (((old.state = ANY (ARRAY['freezing'::text, 'releasing'::text, 'halted'::text])) OR (current_setting('redrive.purging'::text, true) IS DISTINCT FROM 'on'::text))) EXECUTE FUNCTION redrive.refuse('a redrive is kept');


CREATE TRIGGER redrive_no_truncate BEFORE TRUNCATE ON redrive.redrive FOR EACH STATEMENT EXECUTE FUNCTION redrive.refuse('redrive is never emptied');


CREATE TRIGGER repeat_count_of_tombstone BEFORE INSERT ON redrive.repeat_count FOR EACH ROW EXECUTE FUNCTION redrive.keep_repeated();


CREATE TRIGGER repeat_no_delete BEFORE DELETE ON redrive.repeat FOR EACH ROW WHEN ((current_setting('redrive.purging'::text, true) IS DISTINCT FROM 'on'::text)) EXECUTE FUNCTION redrive.refuse('repeat is append-only');


CREATE TRIGGER repeat_no_update BEFORE UPDATE ON redrive.repeat FOR EACH ROW EXECUTE FUNCTION redrive.refuse('repeat is append-only');


CREATE TRIGGER repeat_of_tombstone BEFORE INSERT ON redrive.repeat FOR EACH ROW EXECUTE FUNCTION redrive.keep_repeated();


CREATE TRIGGER restore_sets_environment BEFORE INSERT ON redrive.ledger FOR EACH ROW EXECUTE FUNCTION redrive.set_restored_environment();


CREATE TRIGGER transition_batch_signal AFTER INSERT ON redrive.transition FOR EACH ROW WHEN ((new.kind = ANY (ARRAY['evidence_delivered'::text, 'evidence_no_op'::text]))) EXECUTE FUNCTION redrive.signal_batches();


CREATE TRIGGER transition_no_delete BEFORE DELETE ON redrive.transition FOR EACH ROW WHEN ((current_setting('redrive.purging'::text, true) IS DISTINCT FROM 'on'::text)) EXECUTE FUNCTION redrive.refuse('transition is append-only');


CREATE TRIGGER transition_no_truncate BEFORE TRUNCATE ON redrive.transition FOR EACH STATEMENT EXECUTE FUNCTION redrive.refuse('transition is never emptied');


CREATE TRIGGER transition_no_update BEFORE UPDATE ON redrive.transition FOR EACH ROW EXECUTE FUNCTION redrive.refuse('transition is append-only');


GRANT SELECT(seq) ON TABLE redrive.job_checkpoint TO PUBLIC;


--
-- PostgreSQL database dump complete
--


