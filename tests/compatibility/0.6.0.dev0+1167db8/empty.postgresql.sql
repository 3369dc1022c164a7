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
	limited_limits text[]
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


CREATE FUNCTION redrive.accept_1(env text, kinds text, kind integer[], calls integer[], keys text, ids bytea, hashes bytea, payloads bytea, ends integer[], policies text, path text, producer text, mode integer) RETURNS TABLE(ord integer, seq bigint, decided text)
    LANGUAGE plpgsql
    AS $$
#variable_conflict use_column
BEGIN
  RETURN QUERY
  SELECT a.ord, a.seq, a.decided
  FROM redrive.accept_2(accept_1.env, accept_1.kinds, accept_1.kind, accept_1.calls, accept_1.keys, accept_1.ids,
                         accept_1.hashes, accept_1.payloads, accept_1.ends, accept_1.policies, accept_1.path,
                         accept_1.producer, accept_1.mode, false) a;
END
$$;


CREATE FUNCTION redrive.accept_2(env text, kinds text, kind integer[], calls integer[], keys text, ids bytea, hashes bytea, payloads bytea, ends integer[], policies text, path text, producer text, mode integer, ceilings boolean DEFAULT true) RETURNS TABLE(ord integer, seq bigint, decided text, info text)
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET plan_cache_mode TO 'force_generic_plan'
    SET jit TO 'off'
    AS $$
#variable_conflict use_column
DECLARE
  now_us   bigint := redrive.clock_us();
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
  limited  boolean := ceilings AND redrive.ceilings_1();
  assume_new boolean := n >= 50 AND NOT limited;   -- on the first pass only
BEGIN
  PERFORM redrive.check_environment(env);
  IF mode & 12 > 0 THEN
    PERFORM set_config('lock_timeout', CASE WHEN mode & 4 = 4 THEN '50ms' ELSE '1s' END, true);
  END IF;
  IF n = 1 AND policies = '{}' AND NOT limited THEN
    -- The short path for the most common call, a single new job. It needs no subtransaction.
    seq := nextval('redrive.delivery_seq');
    dealt := ARRAY[seq];
    INSERT INTO redrive.identity (seq, first_seen, delivery_id, payload_hash) VALUES (dealt[1], now_us, ids, hashes)
    ON CONFLICT (delivery_id) DO NOTHING;
    IF FOUND THEN
      PERFORM redrive.insert_alike_1(kinds::json -> (kind[1] - 1), dealt, keys::json, ids, hashes, payloads, ends, now_us);
      IF mode & 2 = 2 THEN
        PERFORM pg_notify('redrive', '');
      END IF;
      ord := 1;
      decided := 'created';
      RETURN NEXT;
      RETURN;
    END IF;
  END IF;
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
        PERFORM redrive.insert_alike_1(kinds::json -> (kind[1] - 1), dealt, keys::json, ids, hashes, payloads, ends,
                                        now_us);
      ELSIF fresh <> '{}' THEN
        PERFORM redrive.insert_deliveries_1(kinds::json, kind, dealt, fresh, keys::json, ids, hashes, payloads, ends,
                                             now_us);
      END IF;
      IF cardinality(fresh) < n THEN
        -- Some IDs already exist. A new statement sees the rows that were committed while the insert waited.
        SELECT array_agg(CASE WHEN x.purged_at IS NULL THEN x.seq END ORDER BY i.o),
               array_agg(CASE WHEN i.o = ANY (opposed) OR (x.payload_hash <> substr(hashes, wide * (i.o::int - 1) + 1, wide)
                                                           AND NOT i.seq = ANY (fresh)) THEN 'conflict'
                              WHEN i.seq = ANY (fresh) OR calls[i.o] = ANY (refused) AND x.seq IS NULL THEN 'created'
                              WHEN x.seq IS NULL THEN 'gone'
                              WHEN mode & 1 = 1 AND x.first_seen >= again_us THEN 'again'
                              ELSE 'duplicate' END ORDER BY i.o)
        INTO known, verdicts
        FROM unnest(dealt) WITH ORDINALITY i (seq, o)
        LEFT JOIN redrive.known_identities_1(ids) x ON x.o = i.o;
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
               array_agg(redrive.refusal_1(a.kind, a.name, a.ceiling, a.waiting, a.needed, a.room_us, a.called,
                                             a.opens_at, a.measured)
                         ORDER BY a.call) FILTER (WHERE a.call IS NOT NULL) AS whys,
               array_agg(a.seq ORDER BY a.seq, a.kind) FILTER (WHERE a.call IS NULL) AS seqs,
               array_agg(redrive.flag_reason_1(a.kind, a.called, a.ceiling, a.waiting)
                         ORDER BY a.seq, a.kind) FILTER (WHERE a.call IS NULL) AS texts
        INTO over
        FROM redrive.admit_1(dealt, calls, now_us) a;
        IF over.calls IS NOT NULL THEN
          turned := turned || over.calls;
          whys := whys || over.whys;
          -- Also reject later calls with the same IDs: after the rollback they would be new and exceed the same limit.
          FOR over IN SELECT * FROM redrive.alike_1(ids, dealt, fresh, calls, turned) LOOP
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
    PERFORM redrive.count_rejections_1('too_much_waiting', cardinality(turned));
  END IF;
  IF flagged > 0 THEN
    PERFORM redrive.count_rejections_1('over_ceiling', flagged);
  END IF;
  IF verdicts IS NULL THEN
    RETURN QUERY SELECT u.o::int, u.seq, 'created', NULL::text FROM unnest(dealt) WITH ORDINALITY u (seq, o);
    RETURN;
  END IF;
  PERFORM redrive.note_repeats_1(array_agg(u.seq ORDER BY u.o), array_agg(u.decided ORDER BY u.o), now_us,
                                  accept_2.path, accept_2.producer)
  FROM unnest(known, verdicts, calls) WITH ORDINALITY u (seq, decided, call, o)
  WHERE u.seq IS NOT NULL AND (u.decided = 'conflict' OR (u.decided = 'duplicate' AND u.call <> ALL (refused)))
  HAVING count(*) > 0;
  RETURN QUERY
  SELECT u.o::int, coalesce(x.seq, 0),
         CASE WHEN u.decided <> 'conflict' AND u.call = ANY (turned) THEN 'refused'
                WHEN u.decided = 'again' THEN 'created' ELSE u.decided END,
         whys[array_position(turned, u.call)]
  FROM unnest(verdicts, calls) WITH ORDINALITY u (decided, call, o)
  LEFT JOIN redrive.known_identities_1(ids) x ON x.o = u.o
  ORDER BY u.o;
END
$$;


CREATE FUNCTION redrive.add_selected_1(INOUT c redrive.claim, places tid[], seqs bigint[], limits text) RETURNS redrive.claim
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


CREATE FUNCTION redrive.admit_1(of_seqs bigint[], of_calls integer[], now_us bigint) RETURNS TABLE(call integer, seq bigint, kind integer, name text, ceiling bigint, waiting bigint, needed bigint, room_us bigint, called text, opens_at bigint, measured boolean)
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
      SELECT u.call, u.seq, u.o, s.route, s.flow, s.share, d.handler, d.destination, d.tenant, d.envelope_version
      FROM unnest(of_seqs, of_calls) WITH ORDINALITY u (seq, call, o)
      JOIN redrive.delivery_state s ON s.seq = u.seq JOIN redrive.delivery d ON d.seq = u.seq
    ), at AS (
      SELECT n.*, v.kind AS at_kind, v.name AS at_name
      FROM new n
      CROSS JOIN LATERAL (VALUES (1::smallint, n.handler), (2::smallint, n.destination), (3::smallint, n.tenant))
                         v (kind, name)
    )
    SELECT g.kind::int AS kind, g.name, g.max_waiting, g.when_full, count(*) AS own, max(a.envelope_version) AS version,
           min(a.handler) AS handler, min(a.destination) AS destination, min(a.tenant) AS tenant, min(a.share) AS share,
           array_agg(a.seq ORDER BY a.o) AS seqs, array_agg(a.call ORDER BY a.o) AS calls
    FROM at a JOIN redrive.gate g ON g.kind = a.at_kind AND g.name = a.at_name AND g.max_waiting IS NOT NULL
    GROUP BY g.kind, g.name, g.max_waiting, g.when_full,
             CASE WHEN g.kind <> 3 THEN a.handler END, CASE WHEN g.kind <> 1 THEN a.tenant END
    ORDER BY g.kind DESC, g.name, min(a.o)
  LOOP
    before := redrive.waiting_1(
      CASE WHEN line.kind <> 3 THEN ARRAY(SELECT redrive.route_of(line.handler, v)
                                          FROM generate_series(greatest(1, line.version - 7), line.version) v) END,
      CASE WHEN line.kind = 2 THEN ARRAY[line.share, 0] WHEN line.kind = 3 THEN ARRAY[line.share] END,
      CASE WHEN line.kind = 2 THEN ARRAY(SELECT redrive.flow_of(line.handler, v, line.destination, line.tenant)
                                         FROM generate_series(greatest(1, line.version - 7), line.version) v) END,
      line.max_waiting + line.own + 1) - line.own;
    CONTINUE WHEN before + line.own <= line.max_waiting;
    IF line.when_full = 1 THEN
      called := redrive.called_1(line.kind, line.name);
      RETURN QUERY
      SELECT NULL::int, u.seq, line.kind, line.name, line.max_waiting, before + u.o - 1, 1::bigint, NULL::bigint,
             admit_1.called, NULL::bigint, false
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
    called := redrive.called_1(kind, name);
    room_us := NULL;
    opens_at := NULL;
    measured := false;
    IF needed <= ceiling THEN
      closed := (SELECT max(greatest(CASE WHEN g.pause IS NOT NULL THEN g.paused_until END, g.blocked_until))
                 FROM redrive.gate g
                 WHERE (g.kind, g.name) IN ((0, ''),
                                            (1, CASE WHEN admit_1.kind <> 3 THEN lines[full_at] ->> 'handler' END),
                                            (2, CASE WHEN admit_1.kind = 2 THEN admit_1.name END),
                                            (3, CASE WHEN admit_1.kind <> 1 THEN lines[full_at] ->> 'tenant' END)));
      IF closed IS DISTINCT FROM forever THEN
        room_us := redrive.room_in_1(CASE WHEN kind <> 1 THEN lines[full_at] ->> 'tenant' END,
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


CREATE FUNCTION redrive.adopt_1(by_worker integer, lease_us bigint, since bigint) RETURNS TABLE(seq bigint, delivery_id bytea, handler text, tenant text, scope text, destination text, generation integer, attempt integer, max_attempts integer, deadline_at bigint, fence bigint, started_at bigint, leased_until bigint, deferrals integer, ambiguous boolean, envelope_version integer, content_type text, payload bytea, payload_hash bytea, policy_version bigint, event_id bytea, event_type text, occurred_at bigint, available_at bigint)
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
  RETURN QUERY SELECT l.* FROM redrive.leases_1(held) l WHERE l.leased_until > now_us;
END
$$;


CREATE FUNCTION redrive.alike_1(ids bytea, dealt bigint[], fresh bigint[], calls integer[], turned integer[]) RETURNS TABLE(call integer, like_at integer)
    LANGUAGE sql STABLE
    AS $$
  SELECT calls[b.o], min(array_position(turned, calls[a.o]))
  FROM unnest(dealt) WITH ORDINALITY a (seq, o)
  JOIN unnest(dealt) WITH ORDINALITY b (seq, o)
    ON substr(ids, 16 * b.o::int - 15, 16) = substr(ids, 16 * a.o::int - 15, 16)
  WHERE a.seq = ANY (fresh) AND calls[a.o] = ANY (turned) AND calls[b.o] <> ALL (turned)
  GROUP BY 1
$$;


CREATE FUNCTION redrive.asked_anew_1(k_done boolean[], k_route bigint[], k_lane integer[], of_route bigint, of_lane integer) RETURNS boolean[]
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
  safe   json;
  hidden text;
BEGIN
  SELECT w.safe, w.hidden INTO safe, hidden FROM redrive.without_nul(items, 'items') AS w;
  IF safe IS NULL OR json_typeof(safe) <> 'array' THEN
    PERFORM redrive.bad_input('items must be an array', 'pass an array of objects');
  END IF;
  FOR n, members, vals IN
    SELECT a.o, array_agg(e.key), array_agg(CASE hidden WHEN '' THEN e.value
                                            ELSE replace(e.value::text, hidden, chr(92) || 'u0000')::json END)
    FROM json_array_elements(safe) WITH ORDINALITY AS a(item, o)
    LEFT JOIN LATERAL json_each(CASE json_typeof(a.item) WHEN 'object' THEN a.item END) AS e ON true
    GROUP BY a.o ORDER BY a.o
  LOOP
    place := 'item ' || n || ': ';
    IF members = '{NULL}' THEN
      PERFORM redrive.bad_input(place || 'expected a non-empty object',
                                 'the fields are ' || array_to_string(known, ', '));
    ELSIF NOT members <@ known THEN
      PERFORM redrive.bad_input(place || 'unknown field', 'the fields are ' ||
                                 array_to_string(known, ', '));
    ELSIF (SELECT count(DISTINCT m) FROM unnest(members) AS m) < cardinality(members) THEN
      PERFORM redrive.bad_input(place || 'duplicate field');
    END IF;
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
    RETURN redrive.utf8(redrive.canonical_json(payload, place || 'the payload'));
  ELSIF is_json THEN
    BEGIN
      value := convert_from(body, 'UTF8')::json;
    EXCEPTION WHEN character_not_in_repertoire OR invalid_text_representation OR statement_too_complex THEN
      PERFORM redrive.bad_input(place || 'the body is not JSON in UTF-8', 'send JSON, or set another content_type');
    END;
    PERFORM redrive.canonical_json(value, place || 'the body', false);
  END IF;
  RETURN body;
END
$$;


CREATE FUNCTION redrive.bytes_of(member json, param text) RETURNS bytea
    LANGUAGE plpgsql IMMUTABLE
    AS $$
BEGIN
  IF member IS NULL OR json_typeof(member) = 'null' THEN
    RETURN NULL;
  ELSIF json_typeof(member) <> 'string' THEN
    PERFORM redrive.bad_input(param || ' must be a string', 'use payload to send a JSON value');
  END IF;
  RETURN redrive.json_string_bytes(redrive.bare(member), param);
END
$$;


CREATE FUNCTION redrive.called_1(of_kind integer, of_name text) RETURNS text
    LANGUAGE sql STABLE
    AS $$
  SELECT coalesce((SELECT d.name FROM redrive.destination d WHERE of_kind = 2 AND d.destination_id = of_name), of_name)
$$;


CREATE FUNCTION redrive.canonical_float(token text, what text) RETURNS text
    LANGUAGE plpgsql
    SET extra_float_digits TO '1'
    AS $_$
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
    SELECT ltrim(m[1], '0'), coalesce(m[2], ''), coalesce(m[3], '0')::numeric INTO shown, digits, power
    FROM regexp_match(token, '^-?([0-9]+)(?:[.]([0-9]+))?(?:[eE]([-+]?[0-9]+))?$') AS m;
    IF power + (CASE shown WHEN '' THEN length(ltrim(digits, '0')) - length(digits) ELSE length(shown) END) < 0 THEN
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
$_$;


CREATE FUNCTION redrive.canonical_json(value json, what text DEFAULT 'the payload'::text, unique_keys boolean DEFAULT true) RETURNS text
    LANGUAGE plpgsql
    AS $$
DECLARE
  safe   json;
  hidden text;
  result text;
BEGIN
  IF value IS NULL THEN
    RETURN 'null';
  END IF;
  SELECT w.safe, w.hidden INTO safe, hidden FROM redrive.without_nul(value, what) AS w;
  result := redrive.canonical_value(safe, 0, hidden, unique_keys, what);
  RETURN CASE hidden WHEN '' THEN result ELSE replace(result, hidden, chr(92) || 'u0000') END;
END
$$;


CREATE FUNCTION redrive.canonical_value(value json, depth integer, hidden text, unique_keys boolean, what text) RETURNS text
    LANGUAGE plpgsql
    AS $_$
DECLARE
  token  text := redrive.bare(value);
  slash  text := chr(92);
  result text;
  keys   bigint;
  names  bigint;
BEGIN
  CASE left(token, 1)
    WHEN '"' THEN
      RETURN CASE WHEN strpos(token, slash) = 0 THEN token ELSE to_json(token::json #>> '{}')::text END;
    WHEN 't', 'f', 'n' THEN
      RETURN token;
    WHEN '{', '[' THEN
      IF depth >= 64 THEN
        PERFORM redrive.bad_input(what || ' is nested deeper than 64 levels', 'flatten it, or send a reference to it');
      END IF;
      -- Handle simple scalars inline, because a function call for each would dominate the cost.
      IF left(token, 1) = '[' THEN
        SELECT string_agg(CASE WHEN strpos(v, slash) = 0 AND v ~ '^("|t|f|n|[1-9][0-9]{0,99}$)' THEN v
                               ELSE redrive.canonical_value(v::json, depth + 1, hidden, unique_keys, what) END,
                          ',' ORDER BY n)
        INTO result
        FROM json_array_elements(value) WITH ORDINALITY AS a(j, n), LATERAL (SELECT redrive.bare(j)) AS b(v);
        RETURN '[' || coalesce(result, '') || ']';
      END IF;
      SELECT string_agg(to_json(k)::text || ':' ||
                        CASE WHEN strpos(v, slash) = 0 AND v ~ '^("|t|f|n|[1-9][0-9]{0,99}$)' THEN v
                             ELSE redrive.canonical_value(v::json, depth + 1, hidden, unique_keys, what) END,
                        ',' ORDER BY decode(replace(replace(k, slash, slash || slash), hidden, slash || '000'),
                                            'escape')),
             count(*), count(DISTINCT k COLLATE "C")
      INTO result, keys, names
      FROM json_each(value) AS e(k, j), LATERAL (SELECT redrive.bare(j)) AS b(v);
      IF names < keys AND unique_keys THEN
        PERFORM redrive.bad_input(what || ' contains an object with a duplicate key',
                                   'remove the duplicate: JSON parsers disagree on which value to keep');
      END IF;
      RETURN '{' || coalesce(result, '') || '}';
    ELSE
      IF token ~ '[.eE]' THEN
        RETURN redrive.canonical_float(token, what);
      END IF;
      -- 8192 bits.
      IF length(token) > 2466 AND length(ltrim(token, '-')) > 2466 THEN
        PERFORM redrive.bad_input(what || ' contains an integer with too many digits', 'pass it as a string');
      END IF;
      RETURN CASE token WHEN '-0' THEN '0' ELSE token END;
  END CASE;
END
$_$;


CREATE FUNCTION redrive.ceilings_1() RETURNS boolean
    LANGUAGE plpgsql STABLE SECURITY DEFINER
    AS $$
BEGIN
  RETURN EXISTS (SELECT 1 FROM redrive.gate g WHERE g.max_waiting IS NOT NULL);
END
$$;


CREATE FUNCTION redrive.charge_1(now_us bigint, g_gates bigint[], g_used integer[], p_seq bigint[], p_limits text[], OUT probes bigint[]) RETURNS bigint[]
    LANGUAGE plpgsql
    AS $$
#variable_conflict use_column
BEGIN
  UPDATE redrive.gate x SET tat_ns = greatest(x.tat_ns, now_us * 1000) + u.used * x.interval_ns
  FROM unnest(g_gates, g_used) u (gate, used)
  WHERE x.gate = u.gate AND u.used > 0 AND x.interval_ns IS NOT NULL;
  INSERT INTO redrive.permit (gate, seq, fence)
  SELECT x.gate, s.seq, s.fence
  FROM unnest(p_seq, p_limits) r (seq, limits)
  CROSS JOIN LATERAL unnest(string_to_array(r.limits, ',')) l (gate)
  JOIN redrive.gate x ON x.gate = l.gate::bigint AND x.concurrency IS NOT NULL
  JOIN redrive.delivery_state s ON s.seq = r.seq AND s.disposition + 0 = 1
  ORDER BY x.gate, s.seq
  ON CONFLICT (gate, seq) DO UPDATE SET fence = excluded.fence, given_away = 0;
  WITH probe AS (
    UPDATE redrive.gate x
    SET breaker = 2, breaker_since = CASE WHEN x.breaker = 2 THEN x.breaker_since ELSE now_us END,
        breaker_until = s.leased_until, probe_seq = s.seq, probe_fence = s.fence
    FROM unnest(p_seq, p_limits) r (seq, limits)
    CROSS JOIN LATERAL unnest(string_to_array(r.limits, ',')) l (gate)
    JOIN redrive.delivery_state s ON s.seq = r.seq AND s.disposition + 0 = 1
    WHERE x.gate = l.gate::bigint AND x.breaker > 0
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
  known redrive.ledger;
BEGIN
  SELECT l.* INTO known FROM redrive.ledger l;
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


CREATE FUNCTION redrive.check_label(value text, param text) RETURNS void
    LANGUAGE plpgsql IMMUTABLE
    AS $_$
DECLARE
  spaces   text := '[ ' || chr(160) || chr(5760) || chr(8192) || '-' || chr(8202) || chr(8239) || chr(8287)
                        || chr(12288) || ']';
  controls text := '[' || chr(1) || '-' || chr(31) || chr(127) || '-' || chr(159) || chr(8232) || '-' || chr(8238)
                       || chr(8294) || '-' || chr(8297) || ']';
BEGIN
  IF value COLLATE "C" ~ '^[A-Za-z0-9_.:-]{1,200}$' THEN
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


CREATE FUNCTION redrive.check_size(bytes bigint, what text) RETURNS void
    LANGUAGE plpgsql STABLE
    AS $$
DECLARE
  most bigint := coalesce(nullif(current_setting('redrive.max_payload_bytes', true), '')::bigint, 1048576);
BEGIN
  IF bytes > most THEN
    PERFORM redrive.bad_input(what || ' is ' || bytes || ' bytes, the limit is ' || most,
      'send a reference to the data, or raise the setting redrive.max_payload_bytes');
  END IF;
END
$$;


CREATE FUNCTION redrive.check_slug(value text, param text) RETURNS void
    LANGUAGE plpgsql IMMUTABLE
    AS $_$
BEGIN
  IF value COLLATE "C" ~ '^[A-Za-z0-9_][A-Za-z0-9_.:-]{0,199}$' THEN
    RETURN;
  END IF;
  PERFORM redrive.check_label(value, param);
  PERFORM redrive.bad_input(param || ' is not a valid name',
    'use only ASCII letters, digits and _ . : -, starting with a letter, digit or _');
END
$_$;


CREATE FUNCTION redrive.clock_us() RETURNS bigint
    LANGUAGE sql PARALLEL SAFE
    AS $$
  SELECT coalesce(nullif(current_setting('redrive.now', true), '')::bigint,
                  (extract(epoch FROM clock_timestamp()) * 1000000)::bigint)
$$;


CREATE FUNCTION redrive.close_1(by_worker integer, of_seqs bigint[], fences bigint[], generations integer[], numbers integer[], starts bigint[], put_off integer[], durations bigint[], as_outcome text, as_category text, as_status integer, as_flags integer, as_disposition integer) RETURNS bigint[]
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
    WHERE s.seq = c.seq AND s.fence = c.fence AND s.disposition + 0 = 1 AND s.leased_until > now_us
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


CREATE FUNCTION redrive.close_failures_1(by_worker integer, of_seqs bigint[], fences bigint[], starts bigint[], put_off integer[], durations bigint[], delays bigint[], excerpts json, messages json, as_outcome text, as_category text, as_status integer, as_retry_after bigint, as_flags integer, as_location text, as_ambiguous integer, as_cause text, as_policy bigint, OUT done bigint[], OUT now_us bigint) RETURNS record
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
  PERFORM redrive.refresh_plans_1();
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
    WHERE s.seq = c.seq AND s.fence = c.fence AND s.disposition + 0 = 1 AND s.leased_until > now_us
      AND s.cancel_requested = 0 AND (NOT retry OR now_us + c.delay < s.deadline_at)
    RETURNING c.*, s.generation, s.attempt, greatest(now_us, c.started_at) AS ended_at
  ), attempts AS (
    INSERT INTO redrive.attempt (seq, fence, generation, number, worker, started_at, ended_at, duration, outcome,
                                  category, status, retry_after, next_at, deferrals, flags, excerpt, location, message)
    SELECT e.seq, e.fence, e.generation, e.attempt, by_worker, e.started_at, e.ended_at, e.duration, as_outcome,
           as_category, as_status, as_retry_after, CASE WHEN retry THEN now_us + e.delay END, e.deferrals, as_flags,
           e.excerpt, as_location, e.message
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
END
$$;


CREATE FUNCTION redrive.count_rejections_1(of_code text, many bigint) RETURNS void
    LANGUAGE sql
    AS $$
  INSERT INTO redrive.rejection AS r (code, session, count) VALUES (of_code, pg_backend_pid(), many)
  ON CONFLICT (code, session) DO UPDATE SET count = r.count + excluded.count
$$;


CREATE FUNCTION redrive.deal_1(f_share bigint[], f_weight integer[], f_state integer[], last_share bigint, left_over integer, amount integer, least_turn integer, whole boolean, plain boolean, OUT f_turn integer[], OUT f_quota integer[], OUT then_share bigint, OUT then_left integer) RETURNS record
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


CREATE FUNCTION redrive.deliveries_of_1(events bigint[]) RETURNS TABLE(event_seq bigint, seq bigint, delivery_id bytea)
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
  ten_years    CONSTANT bigint := 316224000000000;    -- 3660 days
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
  ELSIF delay IS NOT NULL AND at IS NOT NULL THEN
    PERFORM redrive.bad_input(place || 'delay and at cannot be used together', 'pass only one of them');
  END IF;
  SELECT h.envelope_version, h.policy_version, h.max_attempts, h.max_age
  INTO envelope, policy_version, max_attempts, max_age
  FROM redrive.handler AS h WHERE h.handler = delivery_of.handler;
  IF policy IS NOT NULL AND json_typeof(policy) <> 'null' THEN
    SELECT p.spec, p.version, p.max_attempts, p.max_age INTO spec, policy_version, max_attempts, max_age
    FROM redrive.policy_of(policy, place || 'policy') AS p;
  ELSIF policy_version IS NULL THEN
    PERFORM redrive.bad_input(place || 'no worker has registered a handler "' || handler || '"',
      'check the name, start a worker that has this handler, or pass a retry policy ({} for the default)');
  END IF;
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
  id := redrive.delivery_id(handler, tenant, redrive.key_of(key, place || 'key'));
  key_shown := redrive.key_text(key);
  body := redrive.utf8(redrive.canonical_json(payload, place || 'the payload'));
  PERFORM redrive.check_size(octet_length(body), place || 'the payload');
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


CREATE FUNCTION redrive.disposition_1(of_seq bigint) RETURNS smallint
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    AS $$
BEGIN
  RETURN (SELECT s.disposition FROM redrive.delivery_state s WHERE s.seq = of_seq);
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
  SELECT redrive.to_text('dlv', job.id), a.decided, redrive.room_of(a.info)
  FROM redrive.accept_2(environment, '[' || job.kind || ']', '{1}', '{1}', json_build_array(job.key_shown)::text,
    job.id, job.hash, job.body, ARRAY[octet_length(job.body)],
    CASE WHEN job.spec IS NULL THEN '{}' ELSE json_build_object(job.policy_version, job.spec)::text END,
    'sql', redrive.producer(),
    redrive.wake()) AS a;
END
$$;


CREATE FUNCTION redrive.enqueue_many(items json, environment text DEFAULT NULL::text) RETURNS TABLE(n integer, delivery_id text, decided text, room_in double precision)
    LANGUAGE plpgsql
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
           coalesce(redrive.text_of(redrive.member_of(b.members, b.vals, 'tenant'), b.place || 'tenant'), 'default'),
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
         json_agg(s.key_shown ORDER BY s.n)::text AS keys, array_agg(s.id ORDER BY s.n) AS ids,
         string_agg(s.id, decode('', 'hex') ORDER BY s.n) AS id_bytes,
         string_agg(s.hash, decode('', 'hex') ORDER BY s.n) AS hashes,
         string_agg(s.body, decode('', 'hex') ORDER BY s.n) AS bodies, array_agg(s.stop ORDER BY s.n) AS ends,
         coalesce((SELECT json_object_agg(p.policy_version, p.spec)
                   FROM (SELECT DISTINCT j.policy_version, j.spec FROM job AS j WHERE j.spec IS NOT NULL) AS p),
                  '{}')::text AS policies
  INTO batch FROM sized AS s;
  IF batch.calls IS NOT NULL THEN
    RETURN QUERY
    SELECT a.ord, redrive.to_text('dlv', batch.ids[a.ord]), a.decided, redrive.room_of(a.info)
    FROM redrive.accept_2(environment, batch.kinds, batch.kind, batch.calls, batch.keys, batch.id_bytes, batch.hashes,
                           batch.bodies, batch.ends, batch.policies, 'sql', redrive.producer(),
                           redrive.wake()) AS a
    ORDER BY a.ord;
  END IF;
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
  media text := lower(btrim(split_part(content_type, ';', 1)));
BEGIN
  PERFORM redrive.check_event_type(event_type, place || 'event_type');
  PERFORM redrive.check_label(tenant, place || 'tenant');
  IF scope IS NOT NULL THEN
    PERFORM redrive.check_label(scope, place || 'scope');
  END IF;
  IF content_type IS NULL OR length(content_type) > 200 OR content_type COLLATE "C" !~ '^[ -~]*/[ -~]*$' THEN
    PERFORM redrive.bad_input(place || 'the content type is invalid', 'for example application/json');
  END IF;
  bytes := redrive.body_of(payload, body, media = 'application/json' OR right(media, 5) = '+json', place);
  PERFORM redrive.check_size(octet_length(bytes), place || 'the payload');
  id := redrive.event_id(tenant, redrive.key_of(event_id, place || 'event_id'));
  hash := redrive.payload_hash(content_type, bytes);
  head := json_build_object('key', redrive.key_text(event_id), 'type', event_type, 'tenant', tenant, 'scope', scope,
    'content_type', content_type, 'envelope_version', 1,
    'occurred_at', redrive.instant_us(occurred_at, place || 'occurred_at'))::text;
END
$_$;


CREATE FUNCTION redrive.extend_1(by_worker integer, of_seqs bigint[], fences bigint[], lease_us bigint, OUT lost bigint[], OUT untouched bigint[]) RETURNS record
    LANGUAGE sql
    AS $$
  SELECT e.lost, e.untouched FROM redrive.extend_2(by_worker, of_seqs, fences, lease_us) e
$$;


CREATE FUNCTION redrive.extend_2(by_worker integer, of_seqs bigint[], fences bigint[], lease_us bigint, OUT lost bigint[], OUT untouched bigint[]) RETURNS record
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
  free := ARRAY(SELECT s.seq FROM unnest(of_seqs, fences) c (seq, fence) JOIN redrive.delivery_state s ON s.seq = c.seq
                WHERE s.fence = c.fence AND s.disposition + 0 = 1 AND s.leased_by = by_worker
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
  held := ARRAY(SELECT s.seq FROM unnest(of_seqs, fences) c (seq, fence) JOIN redrive.delivery_state s ON s.seq = c.seq
                WHERE cardinality(kept) < cardinality(of_seqs) AND s.fence = c.fence AND s.disposition + 0 = 1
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


CREATE FUNCTION redrive.flag_reason_1(kind integer, called text, ceiling bigint, waiting bigint) RETURNS text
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


CREATE FUNCTION redrive.gate_rooms_1(of_gates bigint[], now_us bigint, most integer) RETURNS TABLE(gate bigint, room integer)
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
  tight := ARRAY(SELECT g.gate FROM redrive.gate g
                 WHERE g.gate = ANY (of_gates) AND g.concurrency IS NOT NULL
                   AND g.concurrency < most + (SELECT count(*) FROM redrive.permit p
                                               WHERE p.gate = g.gate AND p.given_away = 0));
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
               CASE WHEN g.concurrency IS NULL THEN most
                    ELSE greatest(0, least(most, g.concurrency - (SELECT count(*) FROM redrive.permit p
                                                                  WHERE p.gate = g.gate AND p.given_away = 0))) END,
               CASE WHEN greatest(g.blocked_until, g.paused_until) > now_us THEN 0
                    WHEN g.breaker = 0 THEN most
                    WHEN g.breaker_until > now_us THEN 0
                    ELSE 1 END)::int
  FROM redrive.gate g WHERE g.gate = ANY (of_gates);
END
$$;


CREATE FUNCTION redrive.gates_key() RETURNS bigint
    LANGUAGE sql IMMUTABLE PARALLEL SAFE
    AS $$
  SELECT hashtextextended('redrive gates of redrive', 0)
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
    CONSTRAINT gate_breaker_check CHECK (((breaker >= 0) AND (breaker <= 2))),
    CONSTRAINT gate_kind_check CHECK (((kind >= 0) AND (kind <= 4))),
    CONSTRAINT gate_when_full_check CHECK ((when_full = ANY (ARRAY[0, 1])))
)
WITH (fillfactor='50', autovacuum_vacuum_threshold='50');


CREATE FUNCTION redrive.gates_of_1(of_handler text, of_destination text, of_tenant text) RETURNS SETOF redrive.gate
    LANGUAGE sql STABLE
    AS $$
  SELECT g.*
  FROM (VALUES (0::smallint, ''), (1::smallint, of_handler), (2::smallint, of_destination), (3::smallint, of_tenant),
               (4::smallint, (SELECT d.credential FROM redrive.destination d
                              WHERE d.destination_id = of_destination AND of_handler = 'webhook'))) v (kind, name)
  JOIN redrive.gate g ON g.kind = v.kind AND g.name = v.name
$$;


CREATE FUNCTION redrive.gates_over_1(of_route bigint, of_lane integer, f_share bigint[], f_flow bigint[], now_us bigint, solo boolean, OUT states integer[], OUT weights integer[], OUT limits text[], OUT opens bigint[]) RETURNS record
    LANGUAGE plpgsql
    AS $$
#variable_conflict use_column
DECLARE
  left_out jsonb[] := ARRAY(SELECT jsonb_array_elements(nullif(current_setting('redrive.without', true), '')::jsonb));
BEGIN
  SELECT array_agg(coalesce(x.state, 0) ORDER BY c.o), array_agg(coalesce(x.weight, 1) ORDER BY c.o),
         array_agg(x.limits ORDER BY c.o), array_agg(x.opens_at ORDER BY c.o)
  INTO states, weights, limits, opens
  FROM unnest(f_share, f_flow) WITH ORDINALITY c (share, flow, o)
  LEFT JOIN LATERAL (
    SELECT CASE WHEN count(d.handler) = 0 THEN 3
                WHEN bool_or(jsonb_build_array(d.handler, d.destination) = ANY (left_out)) THEN 2 ELSE
             max(CASE WHEN g.paused_until > now_us OR g.blocked_until > now_us
                        OR (g.breaker > 0 AND g.breaker_until > now_us)
                        OR (g.breaker = 2 AND (SELECT s.leased_until FROM redrive.delivery_state s
                                               WHERE s.seq = g.probe_seq AND s.fence = g.probe_fence
                                                 AND s.disposition + 0 = 1) > now_us) THEN 2
                      WHEN g.interval_ns IS NOT NULL OR g.concurrency IS NOT NULL OR g.breaker > 0 THEN 1
                      ELSE 0 END) END AS state,
           max(CASE WHEN g.kind = 3 THEN g.weight END) AS weight,
           string_agg(g.gate::text, ',' ORDER BY g.gate)
             FILTER (WHERE g.interval_ns IS NOT NULL OR g.concurrency IS NOT NULL OR g.breaker > 0) AS limits,
           max(greatest(CASE WHEN g.paused_until > now_us THEN g.paused_until ELSE 0 END,
                        CASE WHEN g.blocked_until > now_us THEN g.blocked_until ELSE 0 END,
                        CASE WHEN g.breaker > 0 AND g.breaker_until > now_us THEN g.breaker_until ELSE 0 END,
                            CASE WHEN g.breaker = 2 THEN (SELECT s.leased_until FROM redrive.delivery_state s
                                                          WHERE s.seq = g.probe_seq AND s.fence = g.probe_fence
                                                            AND s.disposition + 0 = 1) END))
             AS opens_at
    FROM (
      SELECT d.handler, d.destination, d.tenant
      FROM (SELECT s.seq FROM redrive.delivery_state s
            WHERE s.disposition = 0 AND s.hold = 0 AND s.stage = 0 AND s.route = of_route AND s.lane = of_lane
              AND s.share = c.share AND s.flow BETWEEN c.flow AND c.flow AND NOT solo
            ORDER BY s.flow, s.priority, s.available_at, s.seq LIMIT 1) s
      JOIN redrive.delivery d ON d.seq = s.seq
      UNION ALL
      SELECT d.handler, d.destination, d.tenant FROM redrive.delivery d WHERE d.seq = c.share AND solo
    ) d LEFT JOIN LATERAL redrive.gates_of_1(d.handler, d.destination, d.tenant) g ON true
  ) x ON true;
END
$$;


CREATE FUNCTION redrive.insert_alike_1(kind json, dealt bigint[], keys json, ids bytea, hashes bytea, payloads bytea, ends integer[], now_us bigint) RETURNS void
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
                                       max_attempts, lane, priority, disposition, hold, stage)
  SELECT unnest(dealt), k.route, k.flow, of_share, ends_at, due_at, 0, 0, 0, k.max_attempts, 0, k.priority, 0,
         coalesce(k.hold, 0), (due_at > now_us)::int;
END
$$;


CREATE FUNCTION redrive.insert_deliveries_1(kinds json, kind integer[], dealt bigint[], fresh bigint[], keys json, ids bytea, hashes bytea, payloads bytea, ends integer[], now_us bigint) RETURNS void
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
                                       max_attempts, lane, priority, disposition, hold, stage)
  SELECT dealt[o], k.route, k.flow, coalesce(k.share, redrive.share_of(k.tenant)), k.deadline_at, k.available_at,
         0, 0, 0, k.max_attempts, 0, k.priority, 0, coalesce(k.hold, 0), (k.available_at > now_us)::int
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


CREATE FUNCTION redrive.item(tag "char", content bytea) RETURNS bytea
    LANGUAGE sql IMMUTABLE PARALLEL SAFE
    AS $$
  SELECT decode(tag::text, 'escape') || int8send(octet_length(content)::bigint) || content
$$;


CREATE FUNCTION redrive.json_string_bytes(token text, what text DEFAULT 'the payload'::text) RETURNS bytea
    LANGUAGE plpgsql IMMUTABLE PARALLEL SAFE
    AS $$
DECLARE
  inner_text text := substr(token, 2, length(token) - 2);
  slash      text := chr(92);
BEGIN
  IF strpos(inner_text, slash) = 0 THEN
    RETURN redrive.utf8(inner_text);
  END IF;
  -- From here on every backslash begins an escape.
  inner_text := replace(inner_text, slash || slash, slash || 'u005c');
  IF inner_text ~* replace('@@ud[89ab]..(?!@@ud[c-f])|(?<!@@ud[89ab]..)@@ud[c-f]', '@', slash) THEN
    PERFORM redrive.bad_input(what || ' contains a lone surrogate, which is invalid Unicode');
  END IF;
  RETURN (SELECT string_agg(redrive.utf8(('"' || piece || '"')::json #>> '{}'), decode('00', 'hex') ORDER BY n)
          FROM unnest(string_to_array(inner_text, slash || 'u0000')) WITH ORDINALITY AS u(piece, n));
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
  token   text := redrive.bare(key);
  parts   text[];
  encoded bytea;
BEGIN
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
  token text := redrive.bare(value);
BEGIN
  CASE left(token, 1)
    WHEN '"' THEN
      RETURN redrive.item('s', redrive.json_string_bytes(token, 'a key part'));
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


CREATE FUNCTION redrive.known_events_1(ids bytea) RETURNS TABLE(o integer, event_seq bigint, accepted_at bigint, event_type text, payload_hash bytea)
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET plan_cache_mode TO 'force_custom_plan'
    SET jit TO 'off'
    AS $$
BEGIN
  RETURN QUERY
  SELECT k.o, x.event_seq, x.accepted_at, x.event_type, x.payload_hash
  FROM generate_series(1, length(ids) / 16) k (o)
  JOIN redrive.event x ON x.event_id = substr(ids, 16 * k.o - 15, 16);
END
$$;


CREATE FUNCTION redrive.known_identities_1(ids bytea) RETURNS TABLE(o integer, seq bigint, first_seen bigint, purged_at bigint, payload_hash bytea)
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


CREATE FUNCTION redrive.lease_1(by_worker integer, got tid[], now_us bigint, lease_us bigint) RETURNS bigint[]
    LANGUAGE plpgsql
    AS $$
DECLARE
  seqs bigint[];
BEGIN
  WITH s AS (
    UPDATE redrive.delivery_state s
    SET disposition = 1, attempt = s.attempt + 1, fence = s.fence + 1, leased_by = by_worker,
        leased_until = now_us + lease_us, started_at = now_us
    WHERE s.ctid = ANY (got) AND s.disposition + 0 = 0 AND s.attempt < s.max_attempts
    RETURNING s.seq
  )
  SELECT coalesce(array_agg(s.seq), '{}') INTO seqs FROM s;
  RETURN seqs;
END
$$;


CREATE FUNCTION redrive.lease_early_1(INOUT c redrive.claim, of_route bigint, of_lane integer) RETURNS redrive.claim
    LANGUAGE plpgsql
    AS $$
BEGIN
  IF c.busy_done <> '{}' THEN
    c.busy_done := redrive.asked_anew_1(c.busy_done, c.busy_routes, c.busy_lanes, of_route, of_lane);
  END IF;
  IF c.selected <> '{}' THEN
    c.leased := c.leased || redrive.lease_1(c.worker, c.selected, c.now_us, c.lease_us);
    c.selected := '{}';
  END IF;
END
$$;


CREATE FUNCTION redrive.leases_1(of_seqs bigint[]) RETURNS TABLE(seq bigint, delivery_id bytea, handler text, tenant text, scope text, destination text, generation integer, attempt integer, max_attempts integer, deadline_at bigint, fence bigint, started_at bigint, leased_until bigint, deferrals integer, ambiguous boolean, envelope_version integer, content_type text, payload bytea, payload_hash bytea, policy_version bigint, event_id bytea, event_type text, occurred_at bigint, available_at bigint)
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


CREATE FUNCTION redrive.lines_1(of_routes bigint[], OUT l_route bigint[], OUT l_lane integer[]) RETURNS record
    LANGUAGE plpgsql STABLE
    AS $$
BEGIN
  SELECT coalesce(array_agg(r.route ORDER BY l.lane = 0, r.o, l.lane DESC), '{}'),
         coalesce(array_agg(l.lane ORDER BY l.lane = 0, r.o, l.lane DESC), '{}')
  INTO l_route, l_lane
  FROM unnest(of_routes) WITH ORDINALITY r (route, o) CROSS JOIN generate_series(0, 2) l (lane)
  WHERE (SELECT s.share FROM redrive.delivery_state s
         WHERE s.disposition = 0 AND s.hold = 0 AND s.stage = 0 AND s.route = r.route AND s.lane = l.lane
         ORDER BY s.share LIMIT 1) IS NOT NULL;
END
$$;


CREATE FUNCTION redrive.lock_limits_1(INOUT c redrive.claim, states integer[], limits text[], opens bigint[]) RETURNS redrive.claim
    LANGUAGE plpgsql
    AS $$
DECLARE
  needed bigint[]; locked bigint[]; rooms int[]; began bigint;
BEGIN
  IF 2 = ANY (states) THEN
    c.closed := true;
    c.open_at := least(c.open_at, (SELECT min(f.at) FROM unnest(states, opens) f (state, at) WHERE f.state = 2));
  END IF;
  IF 1 = ANY (states) THEN
    needed := ARRAY(SELECT DISTINCT u.gate::bigint
                    FROM unnest(limits, states) f (limits, state), unnest(string_to_array(f.limits, ',')) u (gate)
                    WHERE f.state = 1 AND u.gate::bigint <> ALL (c.gates) ORDER BY 1);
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
    SELECT array_agg(n.gate), array_agg(coalesce(r.room, 0)) INTO needed, rooms
    FROM unnest(needed) n (gate) LEFT JOIN redrive.gate_rooms_1(locked, c.now_us, c.room) r ON r.gate = n.gate;
    c.gates := c.gates || needed;
    c.gate_rooms := c.gate_rooms || rooms;
    c.gate_used := c.gate_used || array_fill(0, ARRAY[cardinality(needed)]);
  END IF;
END
$$;


CREATE FUNCTION redrive.look_1(of_routes bigint[], after bigint, OUT now_us bigint, OUT due_at bigint, OUT ends_at bigint) RETURNS record
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET enable_hashjoin TO 'off'
    SET enable_mergejoin TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET plan_cache_mode TO 'force_generic_plan'
    SET lock_timeout TO '5s'
    AS $$
BEGIN
  PERFORM redrive.refresh_plans_1();
  now_us := redrive.clock_us();
  due_at := (
    SELECT min(first.at)
    FROM unnest(of_routes) AS r (route) CROSS JOIN generate_series(0, 3) AS p (priority)
    CROSS JOIN LATERAL (
      SELECT s.available_at AS at FROM redrive.delivery_state s
      WHERE s.disposition = 0 AND s.hold = 0 AND s.route = r.route AND s.priority = p.priority
        AND s.available_at > after
      ORDER BY s.available_at LIMIT 1
    ) AS first);
  ends_at := (
    SELECT CASE WHEN s.disposition = 1 THEN s.leased_until ELSE s.deadline_at END
    FROM redrive.delivery_state s WHERE s.disposition <= 1
    ORDER BY CASE WHEN s.disposition = 1 THEN s.leased_until ELSE s.deadline_at END LIMIT 1);
END
$$;


CREATE FUNCTION redrive.member_of(members text[], vals json[], name text) RETURNS json
    LANGUAGE sql IMMUTABLE
    AS $$
  SELECT vals[array_position(members, name)]
$$;


CREATE FUNCTION redrive.new_claim_1(by_worker integer, lease_us bigint, now_us bigint, want integer, gated boolean, OUT c redrive.claim) RETURNS redrive.claim
    LANGUAGE plpgsql
    AS $$
BEGIN
  c := ROW(by_worker, lease_us, now_us, gated, want, '{}', '{}', CASE WHEN gated THEN 512 ELSE 512 + want END,
           false, false, NULL, 0,
           '[]', '{}', '{}', '{}',
           '{}', '{}', '{}', '{}', '{}', '{}',
           '{}', '{}', '{}',
           '{}', '{}', '{}')::redrive.claim;
  IF gated THEN
    c.open_at := (SELECT greatest(g.paused_until, g.blocked_until) FROM redrive.gate g
                  WHERE g.kind = 0 AND g.name = '' AND greatest(g.paused_until, g.blocked_until) > now_us);
    c.closed := c.open_at IS NOT NULL;
    c.room := CASE WHEN c.closed THEN 0 ELSE want END;
  END IF;
END
$$;


CREATE FUNCTION redrive.next_wake_1() RETURNS bigint
    LANGUAGE plpgsql
    AS $$
BEGIN
  RETURN (SELECT s.available_at FROM redrive.delivery_state s
          WHERE s.disposition = 0 AND s.hold = 0 AND s.stage = 1 ORDER BY s.available_at, s.seq LIMIT 1);
END
$$;


CREATE FUNCTION redrive.note_flows_1(INOUT c redrive.claim, of_route bigint, of_lane integer, shares bigint[], flows bigint[], several boolean[], states integer[], limits text[], quotas integer[], counts integer[], is_filled boolean) RETURNS redrive.claim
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
    PERFORM redrive.put_to_sleep_1(of_route, of_lane, idle_shares, idle_flows, c.now_us);
  END IF;
END
$$;


CREATE FUNCTION redrive.note_repeats_1(of_seqs bigint[], how text[], now_us bigint, path text, producer text) RETURNS void
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET plan_cache_mode TO 'force_custom_plan'
    SET jit TO 'off'
    AS $$
BEGIN
  INSERT INTO redrive.repeat (seq, at, decided, path, producer)
  SELECT r.seq, now_us, r.decided, note_repeats_1.path, note_repeats_1.producer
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
  PERFORM redrive.count_rejections_1('repeat_' || u.decided, count(*))
  FROM unnest(how) u (decided) GROUP BY u.decided ORDER BY u.decided;
END
$$;


CREATE FUNCTION redrive.number_of(id bytea) RETURNS bigint
    LANGUAGE sql IMMUTABLE PARALLEL SAFE
    AS $$
  SELECT ('x' || encode(substr(id, 1, 8), 'hex'))::bit(64)::bigint >> 1 & 9223372036854775807
$$;


CREATE FUNCTION redrive.opens_1(of_gates bigint[], now_us bigint, OUT open_at bigint, OUT full_up boolean) RETURNS record
    LANGUAGE plpgsql STABLE
    AS $$
BEGIN
  SELECT min(CASE WHEN g.interval_ns IS NOT NULL AND g.tat_ns > now_us * 1000 + (g.burst - 1) * g.interval_ns
                  THEN (g.tat_ns - (g.burst - greatest(1, least(g.burst, 50000000 / g.interval_ns))) * g.interval_ns + 999) / 1000
                  ELSE now_us + 100000 END),
         coalesce(bool_or(g.concurrency IS NOT NULL), false)
  INTO open_at, full_up
  FROM redrive.gate g WHERE g.gate = ANY (of_gates);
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


CREATE FUNCTION redrive.passable_1(f_limits text[], f_state integer[], g_gates bigint[], g_rooms integer[], mine integer) RETURNS integer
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
    best := redrive.tightest_1(f_limits[i], g_gates, g_rooms);
    IF best <> ALL (tight) THEN
      tight := tight || best;
      total := total + g_rooms[best];
    END IF;
  END LOOP;
  RETURN greatest(1, least(mine, total));
END
$$;


CREATE FUNCTION redrive.payload_hash(content_type text, payload bytea) RETURNS bytea
    LANGUAGE sql IMMUTABLE PARALLEL SAFE
    AS $$
  SELECT sha256(redrive.utf8(content_type) || decode('00', 'hex') || payload)
$$;


CREATE FUNCTION redrive.policy_of(given json, param text, OUT spec text, OUT version bigint, OUT max_attempts integer, OUT max_age bigint) RETURNS record
    LANGUAGE plpgsql
    AS $_$
DECLARE
  values_of jsonb := '{"base": 1000000, "cap": 10800000000, "factor": 2.0, "floor": 0, "jitter": "equal",
    "max_age": 172800000000, "max_attempts": 24, "on_unknown": "retry", "retry_after_cap": 86400000000,
    "count_throttled": false}';
  name      text;
BEGIN
  IF json_typeof(given) <> 'object' THEN
    PERFORM redrive.bad_input(param || ' must be an object',
                               'pass retry policy fields, for example {"max_attempts": 5}');
  END IF;
  FOR name IN SELECT key FROM json_each(given) WHERE NOT values_of ? key LOOP
    PERFORM redrive.bad_input(param || ' has an unknown field', 'the fields are ' ||
      (SELECT string_agg(f, ', ' ORDER BY f COLLATE "C") FROM jsonb_object_keys(values_of) AS f));
  END LOOP;
  values_of := values_of || given::jsonb;
  FOR name IN SELECT key FROM json_each(given) WHERE key IN ('base', 'cap', 'floor', 'max_age', 'retry_after_cap') LOOP
    values_of := jsonb_set(values_of, ARRAY[name],
                           to_jsonb(redrive.policy_time(given -> name, param || ': ' || name)));
  END LOOP;
  IF jsonb_typeof(values_of -> 'max_attempts') <> 'number' OR values_of ->> 'max_attempts' !~ '^-?[0-9]+$' THEN
    PERFORM redrive.bad_input(param || ': max_attempts must be an integer');
  ELSIF (values_of ->> 'max_attempts')::numeric NOT BETWEEN 1 AND 1000 THEN
    PERFORM redrive.bad_input(param || ': max_attempts is out of range', 'use 1 to 1000');
  ELSIF (values_of ->> 'max_age')::bigint = 0 THEN
    PERFORM redrive.bad_input(param || ': max_age is out of range', 'use a positive duration');
  ELSIF (values_of ->> 'floor')::bigint > (values_of ->> 'cap')::bigint THEN
    PERFORM redrive.bad_input(param || ': floor must not be more than cap');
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
                 SELECT 'factor', redrive.canonical_float(coalesce(given ->> 'factor', '2'), param)) AS f);
  version := redrive.number_of(sha256(redrive.utf8(spec)));
  max_attempts := (values_of ->> 'max_attempts')::integer;
  max_age := (values_of ->> 'max_age')::bigint;
END
$_$;


CREATE FUNCTION redrive.policy_time(member json, param text) RETURNS bigint
    LANGUAGE plpgsql STABLE
    AS $_$
DECLARE
  is_text CONSTANT boolean := json_typeof(member) = 'string';
  us      numeric;
BEGIN
  IF is_text THEN
    us := round(extract(epoch FROM redrive.interval_of(member, param)) * 1000000);
  ELSIF json_typeof(member) = 'number' AND member #>> '{}' ~ '^-?[0-9]+$' THEN
    us := (member #>> '{}')::numeric;
  ELSE
    PERFORM redrive.bad_input(param || ' must be text or an integer', 'for example "15 minutes"');
  END IF;
  IF us NOT BETWEEN 0 AND 316224000000000 THEN    -- 3660 days
    PERFORM redrive.bad_input(param || ' is out of range', 'use a duration from zero to ten years');
  ELSIF NOT is_text AND param LIKE '%max_age' AND us BETWEEN 1 AND 316224000 AND
        (us < 1000000 OR us % CASE WHEN us % 1000 > 0 THEN 60 ELSE 86400 END = 0) THEN
    RAISE WARNING 'redrive: %=% is % microseconds', param, us, us
      USING HINT = 'write "' || us || 's" if seconds are meant, or "' || us || 'us"';
  END IF;
  RETURN us;
END
$_$;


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


CREATE FUNCTION redrive.publish(event_type text, payload json DEFAULT NULL::json, event_id json DEFAULT NULL::json, tenant text DEFAULT 'default'::text, scope text DEFAULT NULL::text, content_type text DEFAULT 'application/json'::text, occurred_at timestamp with time zone DEFAULT NULL::timestamp with time zone, environment text DEFAULT NULL::text, body bytea DEFAULT NULL::bytea) RETURNS SETOF redrive.publication
    LANGUAGE plpgsql ROWS 1
    AS $$
DECLARE
  event record;
BEGIN
  event := redrive.event_of(event_type, payload, event_id, tenant, scope, content_type, occurred_at, body, '');
  RETURN QUERY
  SELECT redrive.to_text('evt', event.id), p.decided,
         redrive.delivery_texts(p.delivery_ids), redrive.room_of(p.info)
  FROM redrive.publish_2(environment, '[' || event.head || ']', event.id, event.hash, event.bytes,
                          ARRAY[octet_length(event.bytes)], '{1}', 'sql', redrive.producer(),
                          redrive.wake()) AS p;
END
$$;


CREATE FUNCTION redrive.publish_1(env text, heads text, ids bytea, hashes bytea, payloads bytea, ends integer[], calls integer[], path text, producer text, mode integer DEFAULT 0) RETURNS TABLE(ord integer, event_seq bigint, decided text, seqs bigint[], delivery_ids bytea[])
    LANGUAGE plpgsql
    AS $$
#variable_conflict use_column
BEGIN
  RETURN QUERY
  SELECT p.ord, p.event_seq, p.decided, p.seqs, p.delivery_ids
  FROM redrive.publish_2(publish_1.env, publish_1.heads, publish_1.ids, publish_1.hashes, publish_1.payloads,
                          publish_1.ends, publish_1.calls, publish_1.path, publish_1.producer, publish_1.mode, false) p;
END
$$;


CREATE FUNCTION redrive.publish_2(env text, heads text, ids bytea, hashes bytea, payloads bytea, ends integer[], calls integer[], path text, producer text, mode integer DEFAULT 0, ceilings boolean DEFAULT true) RETURNS TABLE(ord integer, event_seq bigint, decided text, seqs bigint[], delivery_ids bytea[], info text)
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
  made_calls int[];
  made_events bigint[];                    -- event seqs, delivery seqs and IDs of the new deliveries
  made_seqs   bigint[];
  made_ids    bytea[];
BEGIN
  PERFORM redrive.check_environment(env);
  IF mode & 12 > 0 THEN
    PERFORM set_config('lock_timeout', CASE WHEN mode & 4 = 4 THEN '50ms' ELSE '1s' END, true);
  END IF;
  LOOP
    verdicts := NULL;
    BEGIN
      WITH head AS MATERIALIZED (
        SELECT h.*, nextval('redrive.event_seq') AS event_seq, substr(ids, 16 * h.o::int - 15, 16) AS event_id,
               substr(hashes, wide * (h.o::int - 1) + 1, wide) AS payload_hash,
               substr(payloads, coalesce(ends[h.o - 1], 0) + 1, ends[h.o] - coalesce(ends[h.o - 1], 0)) AS payload
        FROM ROWS FROM (json_to_recordset(heads::json) AS (
               key text, type text, tenant text, scope text, content_type text, envelope_version int,
               occurred_at bigint, target text)) WITH ORDINALITY
             h (key, type, tenant, scope, content_type, envelope_version, occurred_at, target, o)
      ), pair AS (
        SELECT DISTINCT h.tenant, h.type FROM head h
      ), subscriber AS MATERIALIZED (
        SELECT p.tenant, p.type, d.destination_id, d.scope, d.enabled, d.policy_version, d.max_attempts, d.max_age,
               v.version, redrive.route_of('webhook', v.version) AS route,
               redrive.flow_of('webhook', v.version, d.destination_id, p.tenant) AS flow,
               redrive.share_of(p.tenant) AS share
        FROM pair p JOIN redrive.destination d ON d.tenant = p.tenant
        CROSS JOIN (SELECT DISTINCT h.envelope_version AS version FROM head h) v
        WHERE EXISTS (SELECT 1 FROM redrive.subscription s
                      WHERE s.destination_id = d.destination_id AND redrive.filter_matches(s.filter, p.type))
           OR NOT EXISTS (SELECT 1 FROM redrive.subscription s WHERE s.destination_id = d.destination_id)
      ), fan AS (
        SELECT s.tenant, s.type, s.version, count(*)::int AS width FROM subscriber s GROUP BY 1, 2, 3
      ), new AS (
        INSERT INTO redrive.event (event_seq, accepted_at, occurred_at, envelope_version, fan_out, event_id, event_key,
                                    event_type, tenant, scope, content_type, payload_hash, payload)
        SELECT h.event_seq, now_us, h.occurred_at, h.envelope_version,
               CASE WHEN h.target IS NULL THEN coalesce(f.width, 0)
                    ELSE (SELECT count(*) FROM subscriber s
                          WHERE s.destination_id = h.target AND s.tenant = h.tenant AND s.type = h.type) END,
               h.event_id, h.key, h.type, h.tenant, h.scope, h.content_type, h.payload_hash, h.payload
        FROM head h
        LEFT JOIN fan f ON f.tenant = h.tenant AND f.type = h.type AND f.version = h.envelope_version
        WHERE refused = '{}' OR calls[h.o] <> ALL (refused)
        ORDER BY h.event_id, h.o
        ON CONFLICT (event_id) DO NOTHING
        RETURNING event.event_seq
      ), item AS MATERIALIZED (
        SELECT nextval('redrive.delivery_seq') AS seq, w.*, now_us + w.max_age AS deadline_at,
               redrive.webhook_delivery_id(w.tenant, w.event_id, w.destination_id) AS delivery_id,
               CASE WHEN w.enabled = 1 THEN 0 ELSE 1 END AS hold
        FROM (SELECT h.event_seq, h.event_id, h.key, h.tenant, h.content_type, h.envelope_version, h.payload_hash,
                     coalesce(h.scope, s.scope) AS scope, s.destination_id, s.enabled, s.policy_version, s.max_attempts,
                     s.max_age, s.route, s.flow, s.share
              FROM head h
              JOIN subscriber s ON s.tenant = h.tenant AND s.type = h.type AND s.version = h.envelope_version
                               AND s.destination_id = coalesce(h.target, s.destination_id)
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
        SELECT i.seq, i.event_seq, i.policy_version, i.deadline_at, now_us, now_us, i.max_attempts, i.envelope_version,
               i.hold, i.delivery_id, i.payload_hash, 'webhook', i.tenant, i.scope, i.destination_id, i.key,
               i.content_type
        FROM made i ORDER BY i.seq
      ), state AS (
        INSERT INTO redrive.delivery_state (seq, route, flow, share, deadline_at, available_at, fence, generation,
                                             attempt, max_attempts, lane, priority, disposition, hold, stage)
        SELECT i.seq, i.route, i.flow, i.share, i.deadline_at, now_us, 0, 0, 0, i.max_attempts, 0, 2, 0, i.hold, 0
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
                                     OR x.event_type <> i.type) AND NOT i.seq = ANY (fresh)) THEN 'conflict'
                              WHEN i.seq = ANY (fresh) OR calls[i.o] = ANY (refused) AND x.event_seq IS NULL THEN 'created'
                              WHEN x.event_seq IS NULL THEN 'gone'
                              WHEN mode & 1 = 1 AND x.accepted_at >= again_us THEN 'again'
                              ELSE 'duplicate' END ORDER BY i.o)
        INTO known, verdicts
        FROM ROWS FROM (unnest(dealt), json_to_recordset(heads::json) AS (type text)) WITH ORDINALITY i (seq, type, o)
        LEFT JOIN redrive.known_events_1(ids) x ON x.o = i.o;
        -- gone: ledger retention has since deleted the existing row, so retry the insert.
        IF EXISTS (SELECT 1 FROM unnest(verdicts, calls) v (decided, call)
                   WHERE v.decided = 'gone' OR (v.decided = 'conflict' AND v.call <> ALL (refused))) THEN
          opposed := ARRAY(SELECT v.o FROM unnest(verdicts) WITH ORDINALITY v (decided, o) WHERE v.decided = 'conflict');
          refused := refused || ARRAY(SELECT DISTINCT v.call FROM unnest(verdicts, calls) v (decided, call)
                                      WHERE v.decided = 'conflict' AND v.call <> ALL (refused));
          RAISE EXCEPTION USING ERRCODE = 'RD001';
        END IF;
      END IF;
      IF ceilings AND redrive.ceilings_1() THEN
        made_calls := ARRAY(SELECT calls[u.o] FROM unnest(made_events) WITH ORDINALITY m (event_seq, n)
                            JOIN unnest(dealt) WITH ORDINALITY u (event_seq, o) ON u.event_seq = m.event_seq
                            ORDER BY m.n);
        SELECT array_agg(a.call ORDER BY a.call) FILTER (WHERE a.call IS NOT NULL) AS calls,
               array_agg(redrive.refusal_1(a.kind, a.name, a.ceiling, a.waiting, a.needed, a.room_us, a.called,
                                             a.opens_at, a.measured)
                         ORDER BY a.call) FILTER (WHERE a.call IS NOT NULL) AS whys,
               array_agg(a.seq ORDER BY a.seq, a.kind) FILTER (WHERE a.call IS NULL) AS seqs,
               array_agg(redrive.flag_reason_1(a.kind, a.called, a.ceiling, a.waiting)
                         ORDER BY a.seq, a.kind) FILTER (WHERE a.call IS NULL) AS texts
        INTO over
        FROM redrive.admit_1(made_seqs, made_calls, now_us) a;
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
    PERFORM redrive.count_rejections_1('too_much_waiting', cardinality(turned));
  END IF;
  IF flagged > 0 THEN
    PERFORM redrive.count_rejections_1('over_ceiling', flagged);
  END IF;
  IF verdicts IS NULL THEN
    RETURN QUERY
    SELECT u.o::int, u.seq, 'created', coalesce(m.seqs, '{}'), coalesce(m.ids, '{}'), NULL::text
    FROM unnest(dealt) WITH ORDINALITY u (seq, o)
    LEFT JOIN (SELECT x.event_seq, array_agg(x.seq ORDER BY x.seq) AS seqs, array_agg(x.id ORDER BY x.seq) AS ids
               FROM unnest(made_events, made_seqs, made_ids) x (event_seq, seq, id) GROUP BY x.event_seq) m
      ON m.event_seq = u.seq
    ORDER BY u.o;
    RETURN;
  END IF;
  -- Record a duplicate or conflict against every delivery of the first publish.
  PERFORM redrive.note_repeats_1(array_agg(d.seq ORDER BY u.o, d.seq), array_agg(u.decided ORDER BY u.o, d.seq),
                                  now_us, publish_2.path, publish_2.producer)
  FROM unnest(known, verdicts, calls) WITH ORDINALITY u (seq, decided, call, o)
  JOIN redrive.deliveries_of_1(known) d ON d.event_seq = u.seq
  WHERE u.decided = 'conflict' OR (u.decided = 'duplicate' AND u.call <> ALL (refused))
  HAVING count(*) > 0;
  -- An event without deliveries has nothing to record a conflict against, so only count it.
  INSERT INTO redrive.rejection AS r (code, session, count)
  SELECT 'conflict', pg_backend_pid(), count(*)
  FROM unnest(known, verdicts) u (seq, decided)
  WHERE u.decided = 'conflict' AND u.seq NOT IN (SELECT d.event_seq FROM redrive.deliveries_of_1(known) d)
  HAVING count(*) > 0
  ON CONFLICT (code, session) DO UPDATE SET count = r.count + excluded.count;
  RETURN QUERY
  SELECT u.o::int, coalesce(u.seq, 0),
         CASE WHEN u.decided <> 'conflict' AND u.call = ANY (turned) THEN 'refused'
              WHEN u.decided = 'again' THEN 'created' ELSE u.decided END,
         coalesce(m.seqs, '{}'), coalesce(m.ids, '{}'), whys[array_position(turned, u.call)]
  FROM unnest(known, verdicts, calls) WITH ORDINALITY u (seq, decided, call, o)
  LEFT JOIN (SELECT d.event_seq, array_agg(d.seq ORDER BY d.seq) AS seqs, array_agg(d.delivery_id ORDER BY d.seq) AS ids
             FROM redrive.deliveries_of_1(known) d GROUP BY d.event_seq) m ON m.event_seq = u.seq
  ORDER BY u.o;
END
$$;


CREATE FUNCTION redrive.publish_many(items json, environment text DEFAULT NULL::text) RETURNS SETOF redrive.numbered_publication
    LANGUAGE plpgsql
    AS $$
DECLARE
  batch record;
BEGIN
  SELECT '[' || string_agg(s.head, ',' ORDER BY s.n) || ']' AS heads, array_agg(s.n ORDER BY s.n) AS calls,
         array_agg(s.id ORDER BY s.n) AS ids, string_agg(s.id, decode('', 'hex') ORDER BY s.n) AS id_bytes,
         string_agg(s.hash, decode('', 'hex') ORDER BY s.n) AS hashes,
         string_agg(s.bytes, decode('', 'hex') ORDER BY s.n) AS bodies, array_agg(s.stop ORDER BY s.n) AS ends
  INTO batch
  FROM (
    SELECT b.n, e.*, sum(octet_length(e.bytes)) OVER (ORDER BY b.n)::integer AS stop
    FROM redrive.batch_of(items, '{event_type, payload, event_id, tenant, scope, content_type, occurred_at, body}')
           AS b,
         LATERAL redrive.event_of(
           redrive.text_of(redrive.member_of(b.members, b.vals, 'event_type'), b.place || 'event_type'),
           redrive.member_of(b.members, b.vals, 'payload'),
           redrive.member_of(b.members, b.vals, 'event_id'),
           coalesce(redrive.text_of(redrive.member_of(b.members, b.vals, 'tenant'), b.place || 'tenant'), 'default'),
           redrive.text_of(redrive.member_of(b.members, b.vals, 'scope'), b.place || 'scope'),
           coalesce(redrive.text_of(redrive.member_of(b.members, b.vals, 'content_type'), b.place || 'content_type'),
                    'application/json'),
           redrive.instant_of(redrive.member_of(b.members, b.vals, 'occurred_at'), b.place || 'occurred_at'),
           redrive.bytes_of(redrive.member_of(b.members, b.vals, 'body'), b.place || 'body'), b.place) AS e
  ) AS s;
  IF batch.calls IS NOT NULL THEN
    RETURN QUERY
    SELECT p.ord, redrive.to_text('evt', batch.ids[p.ord]), p.decided,
           redrive.delivery_texts(p.delivery_ids), redrive.room_of(p.info)
    FROM redrive.publish_2(environment, batch.heads, batch.id_bytes, batch.hashes, batch.bodies, batch.ends,
                            batch.calls, 'sql', redrive.producer(), redrive.wake()) AS p
    ORDER BY p.ord;
  END IF;
END
$$;


CREATE FUNCTION redrive.put_to_sleep_1(of_route bigint, of_lane integer, shares bigint[], flows bigint[], now_us bigint) RETURNS void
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


CREATE FUNCTION redrive.refresh_plans_1() RETURNS void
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


CREATE FUNCTION redrive.refusal_1(kind integer, name text, ceiling bigint, waiting bigint, needed bigint, room_us bigint, called text, opens_at bigint, measured boolean) RETURNS text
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


CREATE FUNCTION redrive.replay_id(delivery_id bytea, generation bigint) RETURNS bytea
    LANGUAGE sql IMMUTABLE PARALLEL SAFE
    AS $$
  SELECT redrive.derive('generation', redrive.item('b', delivery_id) ||
                                       redrive.item('i', decode(generation::text, 'escape')))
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


CREATE FUNCTION redrive.reserve_1(by_worker integer, of_routes bigint[], lows bigint[], want integer, lease_us bigint, since bigint, lost boolean) RETURNS TABLE(seq bigint, delivery_id bytea, handler text, tenant text, scope text, destination text, generation integer, attempt integer, max_attempts integer, deadline_at bigint, fence bigint, started_at bigint, leased_until bigint, deferrals integer, ambiguous boolean, envelope_version integer, content_type text, payload bytea, payload_hash bytea, policy_version bigint, event_id bytea, event_type text, occurred_at bigint, available_at bigint)
    LANGUAGE plpgsql
    AS $$
#variable_conflict use_column
DECLARE
  -- These workers keep no round-robin cursor, so start at a random tenant.
  begin_at bigint := (random() * 9.2e18)::bigint;
  alone    boolean;
BEGIN
  FOREACH alone IN ARRAY '{false,true}'::boolean[] LOOP
    IF alone THEN
      of_routes := ARRAY(
        SELECT x FROM unnest(of_routes) x
        WHERE x NOT IN (SELECT redrive.route_of(r ->> 0, (r ->> 1)::int)
                        FROM redrive.worker w CROSS JOIN json_array_elements(w.routes::json) r
                        WHERE w.slots > 0 AND w.stopped_at IS NULL
                          AND w.seen_at > redrive.clock_us() - 120000000));
    END IF;
    RETURN QUERY
    SELECT r.seq, r.delivery_id, r.handler, r.tenant, r.scope, r.destination, r.generation, r.attempt, r.max_attempts,
           r.deadline_at, r.fence, r.started_at, r.leased_until, r.deferrals, r.ambiguous, r.envelope_version,
           r.content_type, r.payload, r.payload_hash, r.policy_version, r.event_id, r.event_type, r.occurred_at,
           r.available_at
    FROM redrive.reserve_2(by_worker, of_routes, CASE WHEN alone THEN 1 ELSE want - want / 4 END,
                            CASE WHEN alone THEN 0 ELSE want / 4 END, 0, lease_us, since, lost, alone,
                            ARRAY(SELECT x FROM unnest(of_routes) x CROSS JOIN generate_series(0, 2)),
                            ARRAY(SELECT l FROM unnest(of_routes) x CROSS JOIN generate_series(0, 2) l),
                            array_fill(begin_at, ARRAY[cardinality(of_routes) * 3]),
                            array_fill(0, ARRAY[cardinality(of_routes) * 3]), '{}', '{}', '{}', '{}', '{}') r
    WHERE r.seq IS NOT NULL;
    EXIT WHEN FOUND;
  END LOOP;
END
$$;


CREATE FUNCTION redrive.reserve_2(by_worker integer, of_routes bigint[], fresh integer, retries integer, redrives integer, lease_us bigint, since bigint, lost boolean, solo boolean, at_routes bigint[], at_lanes integer[], at_shares bigint[], at_left integer[], flow_lines bigint[], flow_shares bigint[], flow_flows bigint[], low_flows bigint[], low_ats bigint[]) RETURNS TABLE(seq bigint, delivery_id bytea, handler text, tenant text, scope text, destination text, generation integer, attempt integer, max_attempts integer, deadline_at bigint, fence bigint, started_at bigint, leased_until bigint, deferrals integer, ambiguous boolean, envelope_version integer, content_type text, payload bytea, payload_hash bytea, policy_version bigint, event_id bytea, event_type text, occurred_at bigint, available_at bigint, info text)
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
  gated     boolean;
  wake_at   bigint;                        -- when the next scheduled delivery is due
  solo_due  boolean;
  selected  tid[];
  probes    bigint[] := '{}';
  full_up   boolean := false;              -- a scope with a concurrency limit throttled some work
  refill_at bigint;
BEGIN
  -- Changes to limits take this lock exclusively, so no claim can use the old limits after such a change commits.
  PERFORM pg_advisory_xact_lock_shared(redrive.gates_key()), redrive.refresh_plans_1();
  now_us := greatest(redrive.clock_us(), since + 1);
  IF lost THEN
    RETURN QUERY SELECT a.*, NULL::text FROM redrive.adopt_1(by_worker, lease_us, since) a;
    IF FOUND THEN
      RETURN;
    END IF;
  END IF;

  SELECT EXISTS (SELECT 1 FROM redrive.gate) OR coalesce(current_setting('redrive.without', true), '') <> '',
         (SELECT s.available_at FROM redrive.delivery_state s
          WHERE s.disposition = 0 AND s.hold = 0 AND s.stage = 1 ORDER BY s.available_at, s.seq LIMIT 1),
         NOT solo AND EXISTS (
           SELECT 1 FROM unnest(of_routes) r (route)
           WHERE (SELECT s.available_at FROM redrive.delivery_state s
                  WHERE s.disposition = 0 AND s.hold = 0 AND s.stage = 2 AND s.route = r.route
                  ORDER BY s.available_at LIMIT 1) <= now_us)
  INTO gated, wake_at, solo_due;
  IF wake_at <= now_us THEN
    wake_at := redrive.wake_1(now_us);
  END IF;

  c := redrive.new_claim_1(by_worker, lease_us, now_us, fresh + retries + redrives, gated);
  IF solo THEN
    c := redrive.select_solo_1(c, of_routes);
  ELSE
    c := CASE WHEN gated THEN c ELSE redrive.select_only_flow_1(c, of_routes) END;
    IF c.room > 0 AND c.hops > 0 THEN
      c := redrive.select_fairly_1(c, of_routes, retries, redrives, at_routes, at_lanes, at_shares, at_left,
                                    flow_lines, flow_shares, flow_flows, low_flows, low_ats);
      wake_at := redrive.next_wake_1();   -- the search puts deliveries that are not due to sleep
    END IF;
  END IF;

  now_us := c.now_us;
  selected := c.selected;
  IF c.leased <> '{}' THEN
    c.leased := c.leased || redrive.lease_1(by_worker, selected, now_us, lease_us);
    RETURN QUERY SELECT l.*, NULL::text FROM redrive.leases_1(c.leased) l;
  ELSIF selected <> '{}' THEN
    -- This is lease_1 and leases_1 in one statement. Updating by ctid is safe because the rows are locked.
    RETURN QUERY
    WITH leased AS (
      UPDATE redrive.delivery_state s
      SET disposition = 1, attempt = s.attempt + 1, fence = s.fence + 1, leased_by = by_worker,
          leased_until = now_us + lease_us, started_at = now_us
      WHERE s.ctid = ANY (selected) AND s.disposition + 0 = 0 AND s.attempt < s.max_attempts
      RETURNING s.seq, s.priority, s.available_at, s.generation, s.attempt, s.max_attempts, s.deadline_at, s.fence,
                s.deferrals, s.ambiguous
    )
    SELECT s.seq, d.delivery_id, d.handler, d.tenant, d.scope, d.destination, s.generation, s.attempt, s.max_attempts,
           s.deadline_at, s.fence, now_us, now_us + lease_us, s.deferrals, s.ambiguous = 1, d.envelope_version,
           d.content_type, coalesce(d.payload, e.payload), d.payload_hash,
           CASE WHEN s.generation = 0 THEN d.policy_version
                ELSE (SELECT h.policy_version FROM redrive.generation h
                      WHERE h.seq = s.seq AND h.generation = s.generation) END,
           e.event_id, e.event_type, e.occurred_at, s.available_at, NULL::text
    FROM (SELECT * FROM leased l ORDER BY l.priority, l.available_at, l.seq) s
    JOIN redrive.delivery d ON d.seq = s.seq LEFT JOIN redrive.event e ON e.event_seq = d.event_seq
    ORDER BY s.priority, s.available_at, s.seq;
  END IF;

  IF c.limited_seqs <> '{}' THEN
    probes := redrive.charge_1(now_us, c.gates, c.gate_used, c.limited_seqs, c.limited_limits);
  END IF;
  IF c.exhausted <> '{}' THEN
    SELECT o.open_at, o.full_up INTO refill_at, full_up FROM redrive.opens_1(c.exhausted, now_us) o;
  END IF;
  info := json_build_object(
    'at', c.tenant_cursors, 'flows', c.flow_cursors, 'low_flows', c.low_flows, 'low_ats', c.low_ats,
    'probes', probes, 'solo', solo_due, 'more', c.cut AND c.room > 0, 'full', full_up,
    'closed', c.closed OR c.exhausted <> '{}', 'waited', c.waited_us, 'now', now_us,
    'look_at', least(nullif(c.open_at, 9223372036854775807),   -- a pause without an end
                     refill_at, CASE WHEN c.room > 0 AND NOT solo THEN wake_at END));
  RETURN NEXT;
END
$$;


CREATE FUNCTION redrive.reserve_without_1(by_worker integer, of_routes bigint[], fresh integer, retries integer, redrives integer, lease_us bigint, since bigint, lost boolean, solo boolean, at_routes bigint[], at_lanes integer[], at_shares bigint[], at_left integer[], flow_lines bigint[], flow_shares bigint[], flow_flows bigint[], low_flows bigint[], low_ats bigint[], without text) RETURNS TABLE(seq bigint, delivery_id bytea, handler text, tenant text, scope text, destination text, generation integer, attempt integer, max_attempts integer, deadline_at bigint, fence bigint, started_at bigint, leased_until bigint, deferrals integer, ambiguous boolean, envelope_version integer, content_type text, payload bytea, payload_hash bytea, policy_version bigint, event_id bytea, event_type text, occurred_at bigint, available_at bigint, info text)
    LANGUAGE plpgsql
    AS $$
#variable_conflict use_column
BEGIN
  PERFORM set_config('redrive.without', without, true);
  RETURN QUERY
  SELECT * FROM redrive.reserve_2(by_worker, of_routes, fresh, retries, redrives, lease_us, since, lost, solo,
                                   at_routes, at_lanes, at_shares, at_left, flow_lines, flow_shares, flow_flows,
                                   low_flows, low_ats);
  PERFORM set_config('redrive.without', '', true);
END
$$;


CREATE FUNCTION redrive.room_in_1(of_tenant text, leaving bigint, now_us bigint) RETURNS bigint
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


CREATE FUNCTION redrive.select_fairly_1(INOUT c redrive.claim, of_routes bigint[], retries integer, redrives integer, at_routes bigint[], at_lanes integer[], at_shares bigint[], at_left integer[], flow_lines bigint[], flow_shares bigint[], flow_flows bigint[], low_flows bigint[], low_ats bigint[]) RETURNS redrive.claim
    LANGUAGE plpgsql
    AS $$
DECLARE
  routes   bigint[]; lanes int[];          -- the queues to serve
  known    int;                            -- initial number of queues; later entries are second passes
  nth      int := 0;
  repeats  int := retries + redrives;      -- the quota that retries and replays share
  quota    int; room int; at int;
  position jsonb;
BEGIN
  SELECT l.l_route, l.l_lane INTO routes, lanes FROM redrive.lines_1(of_routes) l;
  known := cardinality(routes);
  WHILE c.room > 0 AND nth < cardinality(routes) LOOP
    nth := nth + 1;
    quota := c.room;
    IF nth > known THEN
      -- Search this queue again from the updated cursors.
      c := redrive.lease_early_1(c, routes[nth], lanes[nth]);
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
      c := redrive.select_in_turn_1(c, routes[nth], lanes[nth], quota, coalesce(at_shares[at], -1),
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
    c := redrive.select_spare_1(c);
  END IF;
END
$$;


CREATE FUNCTION redrive.select_from_flow_1(INOUT c redrive.claim, of_route bigint, of_lane integer, of_share bigint, of_flow bigint, limits text, amount integer) RETURNS redrive.claim
    LANGUAGE plpgsql
    AS $$
DECLARE
  gate   bigint;
  places tid[];
  seqs   bigint[];
BEGIN
  FOREACH gate IN ARRAY coalesce(string_to_array(limits, ',')::bigint[], '{}') LOOP
    IF c.gate_rooms[array_position(c.gates, gate)] < amount THEN
      c.exhausted := c.exhausted || gate;
      amount := c.gate_rooms[array_position(c.gates, gate)];
    END IF;
  END LOOP;
  IF amount > 0 THEN
    -- SKIP LOCKED does not skip our own locks, so exclude the rows already selected.
    SELECT array_agg(d.ctid), array_agg(d.seq) INTO places, seqs FROM (
      SELECT s.ctid, s.seq FROM redrive.delivery_state s
      WHERE s.disposition = 0 AND s.hold = 0 AND s.stage = 0 AND s.route = of_route AND s.lane = of_lane
        AND s.share = of_share AND s.flow BETWEEN of_flow AND of_flow AND s.available_at <= c.now_us
        AND s.deadline_at > c.now_us AND s.ctid <> ALL (c.selected)
      ORDER BY s.flow, s.priority, s.available_at, s.seq LIMIT amount FOR UPDATE SKIP LOCKED) d;
  END IF;
  IF places IS NOT NULL THEN
    c := redrive.add_selected_1(c, places, seqs, limits);
  END IF;
END
$$;


CREATE FUNCTION redrive.select_in_turn_1(INOUT c redrive.claim, of_route bigint, of_lane integer, quota integer, first_share bigint, left_over integer, flow_lines bigint[], flow_shares bigint[], flow_flows bigint[], low_flows bigint[], low_ats bigint[]) RETURNS redrive.claim
    LANGUAGE plpgsql
    AS $$
DECLARE
  origin     constant bigint := first_share - (left_over > 0)::int;   -- resume an unfinished turn
  from_share bigint := origin;
  around     boolean := false;
  is_first   boolean := true;
  rest       int := quota;
  spread     int;                          -- tenants, or flows of one tenant, examined per step
  step       record;                       -- the step's flows: see turns_1
  states int[]; weights int[]; limits text[]; opens bigint[];   -- their limits: see gates_over_1
  limited    boolean;
  amount     int;
  dealt      record;                       -- their quotas: see deal_1
  took       record;
  counts     int[];                        -- deliveries selected from each flow that was examined
  room       int; before int; tightest int;
  starved    int;                          -- the first flow that lost a shared limit to an earlier one
  served     int; last_share bigint; last_left int;
BEGIN
  LOOP
    spread := CASE WHEN c.gated THEN 80 ELSE least(512, rest) END;
    step := redrive.turns_1(of_route, of_lane, origin, from_share, around, spread, flow_lines, flow_shares, flow_flows);
    from_share := step.from_share;
    around := step.around;
    c.cut := c.cut OR step.some_left;
    EXIT WHEN step.f_share IS NULL;        -- other workers have claimed everything
    c.hops := c.hops - cardinality(step.f_share);

    IF c.gated THEN
      SELECT g.states, g.weights, g.limits, g.opens INTO states, weights, limits, opens
      FROM redrive.gates_over_1(of_route, of_lane, step.f_share, step.f_flow, c.now_us, false) g;
      c := redrive.lock_limits_1(c, states, limits, opens);
    END IF;
    limited := c.gated AND 1 = ANY (states);

    -- Distribute only as much as the limits allow in total, or the first tenant would use all of it.
    amount := CASE WHEN limited THEN redrive.passable_1(limits, states, c.gates, c.gate_rooms, rest) ELSE rest END;
    dealt := redrive.deal_1(step.f_share, weights, states, first_share, left_over, amount,
                             greatest(1, CASE WHEN c.gated THEN quota ELSE rest END / spread),
                             step.circle AND is_first, step.f_head IS NOT NULL AND NOT c.gated);

    room := c.room;
    starved := NULL;
    IF limited THEN
      counts := '{}';
      FOR i IN 1 .. cardinality(step.f_share) LOOP
        before := c.room;
        IF dealt.f_quota[i] > 0 THEN
          tightest := redrive.tightest_1(limits[i], c.gates, c.gate_rooms);
          IF c.gate_rooms[tightest] <= 0 AND c.gate_used[tightest] > 0 THEN
            starved := coalesce(starved, i);
          END IF;
          c := redrive.select_from_flow_1(c, of_route, of_lane, step.f_share[i], step.f_flow[i], limits[i],
                                           least(dealt.f_quota[i], rest - (room - c.room)));
        END IF;
        counts := counts || (before - c.room);
        EXIT WHEN room - c.room >= rest;
      END LOOP;
    ELSE
      took := redrive.take_1(of_route, of_lane, step.f_share, step.f_flow, dealt.f_quota, step.f_head, rest, c.now_us,
                              low_flows, low_ats);
      counts := took.counts;
      c.selected := c.selected || took.got;
      c.room := c.room - cardinality(took.got);
      IF is_first AND step.circle AND c.room <= 0 THEN
        c.low_flows := took.low_flows;
        c.low_ats := took.low_ats;
      END IF;
    END IF;
    rest := rest - (room - c.room);
    is_first := false;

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
    IF c.room > 0 OR c.gated OR step.f_head IS NULL THEN
      c := redrive.note_flows_1(c, of_route, of_lane, step.f_share, step.f_flow, step.f_several, states, limits,
                                 dealt.f_quota, counts, rest <= 0);
    END IF;

    IF rest > 0 AND step.circle AND step.some_left AND c.hops > 0 THEN
      -- Start another round with each tenant's next flows.
      c := redrive.lease_early_1(c, of_route, of_lane);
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
  IF last_share IS NOT NULL THEN
    c.tenant_cursors := c.tenant_cursors || jsonb_build_array(jsonb_build_array(of_route, of_lane, last_share, last_left));
  END IF;
END
$$;


CREATE FUNCTION redrive.select_only_flow_1(INOUT c redrive.claim, of_routes bigint[]) RETURNS redrive.claim
    LANGUAGE plpgsql
    AS $$
DECLARE
  head record;
BEGIN
  -- Read the first ready delivery of each route, and whether the route has another flow or lane.
  SELECT h.*, count(*) OVER () > 1 OR (
           SELECT s.lane FROM redrive.delivery_state s
           WHERE s.disposition = 0 AND s.hold = 0 AND s.stage = 0 AND s.route = h.route
             AND (s.lane, s.share, s.flow) > (h.lane, h.share, h.flow)
           ORDER BY s.lane, s.share, s.flow LIMIT 1) IS NOT NULL AS has_rivals
  INTO head
  FROM (SELECT h.* FROM unnest(of_routes) r (route) CROSS JOIN LATERAL (
          SELECT s.route, s.lane, s.share, s.flow, s.priority, s.available_at, s.seq FROM redrive.delivery_state s
          WHERE s.disposition = 0 AND s.hold = 0 AND s.stage = 0 AND s.route = r.route
          ORDER BY s.lane, s.share, s.flow, s.priority, s.available_at, s.seq LIMIT 1) h
        LIMIT 2) h;
  IF NOT FOUND THEN
    c.hops := 0;
  ELSIF NOT head.has_rivals AND head.available_at <= c.now_us THEN
    -- Starting at the head skips the dead index entries that a long-running snapshot retains.
    c.selected := ARRAY(
      SELECT s.ctid FROM redrive.delivery_state s
      WHERE s.disposition = 0 AND s.hold = 0 AND s.stage = 0 AND s.route = head.route AND s.lane = head.lane
        AND s.share = head.share AND s.flow <= head.flow
        AND (s.flow, s.priority, s.available_at, s.seq) >= (head.flow, head.priority, head.available_at, head.seq)
        AND s.available_at <= c.now_us AND s.deadline_at > c.now_us
      ORDER BY s.flow, s.priority, s.available_at, s.seq LIMIT c.room FOR UPDATE SKIP LOCKED);
    c.room := c.room - cardinality(c.selected);
    c.hops := 0;
    c.tenant_cursors := jsonb_build_array(jsonb_build_array(head.route, head.lane, head.share, 0));
  END IF;
END
$$;


CREATE FUNCTION redrive.select_solo_1(INOUT c redrive.claim, of_routes bigint[]) RETURNS redrive.claim
    LANGUAGE plpgsql
    AS $$
DECLARE
  of_route bigint; seqs bigint[]; flows bigint[]; states int[]; limits text[]; opens bigint[];
  tightest int; place tid;
BEGIN
  FOREACH of_route IN ARRAY of_routes LOOP
    EXIT WHEN c.room <= 0;
    SELECT array_agg(s.seq), array_agg(s.flow) INTO seqs, flows FROM (
      SELECT s.seq, s.flow FROM redrive.delivery_state s
      WHERE s.disposition = 0 AND s.hold = 0 AND s.stage = 2 AND s.route = of_route AND s.available_at <= c.now_us
      ORDER BY s.available_at, s.seq LIMIT 256) s;
    CONTINUE WHEN seqs IS NULL;
    IF c.gated THEN
      SELECT g.states, g.limits, g.opens INTO states, limits, opens
      FROM redrive.gates_over_1(of_route, 0, seqs, flows, c.now_us, true) g;
      c := redrive.lock_limits_1(c, states, limits, opens);
    END IF;
    FOR i IN 1 .. cardinality(seqs) LOOP
      EXIT WHEN c.room <= 0;
      CONTINUE WHEN states[i] >= 2;
      tightest := redrive.tightest_1(limits[i], c.gates, c.gate_rooms);
      IF c.gate_rooms[tightest] <= 0 THEN
        c.exhausted := c.exhausted || c.gates[tightest];
        CONTINUE;
      END IF;
      SELECT s.ctid INTO place FROM redrive.delivery_state s
      WHERE s.seq = seqs[i] AND s.disposition + 0 = 0 AND s.hold + 0 = 0 AND s.stage + 0 = 2
        AND s.available_at <= c.now_us AND s.deadline_at > c.now_us
      FOR UPDATE SKIP LOCKED;
      IF FOUND THEN
        c := redrive.add_selected_1(c, ARRAY[place], seqs[i:i], limits[i]);
      END IF;
    END LOOP;
  END LOOP;
END
$$;


CREATE FUNCTION redrive.select_spare_1(INOUT c redrive.claim) RETURNS redrive.claim
    LANGUAGE plpgsql
    AS $$
DECLARE
  quantum int;
BEGIN
  FOR round IN 1 .. 3 LOOP
    quantum := CASE WHEN round = 3 THEN c.room ELSE ceil(c.room::numeric / cardinality(c.busy_flows)) END;
    FOR i IN 1 .. cardinality(c.busy_flows) LOOP
      CONTINUE WHEN c.busy_done[i];
      c := redrive.select_from_flow_1(c, c.busy_routes[i], c.busy_lanes[i], c.busy_shares[i], c.busy_flows[i],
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


CREATE FUNCTION redrive.share_of(tenant text) RETURNS bigint
    LANGUAGE sql IMMUTABLE PARALLEL SAFE
    AS $$
  SELECT greatest(1, redrive.number_of(redrive.derive('share', redrive.item('s', redrive.utf8(tenant)))))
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


CREATE FUNCTION redrive.take_1(of_route bigint, of_lane integer, f_share bigint[], f_flow bigint[], f_quota integer[], f_head tid[], most integer, now_us bigint, INOUT low_flows bigint[], INOUT low_ats bigint[], OUT got tid[], OUT counts integer[]) RETURNS record
    LANGUAGE plpgsql
    AS $$
DECLARE
  n      int := cardinality(f_share);
  places int[]; ats bigint[]; more tid[]; i int; many int; dealt int;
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
  dealt := (SELECT sum(q.quota) FROM unnest(f_quota) q (quota));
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


CREATE FUNCTION redrive.tightest_1(limits text, gates bigint[], rooms integer[], OUT tightest integer) RETURNS integer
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


CREATE FUNCTION redrive.turns_1(of_route bigint, of_lane integer, last_share bigint, INOUT from_share bigint, INOUT around boolean, spread integer, flow_lines bigint[], flow_shares bigint[], flow_flows bigint[], OUT f_share bigint[], OUT f_flow bigint[], OUT f_several boolean[], OUT f_head tid[], OUT circle boolean, OUT some_left boolean) RETURNS record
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


CREATE FUNCTION redrive.utf8(value text) RETURNS bytea
    LANGUAGE sql IMMUTABLE STRICT PARALLEL SAFE
    AS $$
  SELECT decode(replace(value COLLATE "C", chr(92), chr(92) || chr(92)), 'escape')
$$;


CREATE FUNCTION redrive.waiting_1(of_routes bigint[], of_shares bigint[], of_flows bigint[], most bigint) RETURNS bigint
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
      SELECT x.one FROM unnest(of_routes) r CROSS JOIN unnest(of_shares) h CROSS JOIN LATERAL (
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
      SELECT x.one FROM unnest(of_routes) r CROSS JOIN LATERAL (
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


CREATE FUNCTION redrive.wake_1(now_us bigint) RETURNS bigint
    LANGUAGE plpgsql
    AS $$
DECLARE
  due tid[] := ARRAY(SELECT s.ctid FROM redrive.delivery_state s
                     WHERE s.disposition = 0 AND s.hold = 0 AND s.stage = 1 AND s.available_at <= now_us
                     ORDER BY s.available_at, s.seq LIMIT 1000 FOR UPDATE SKIP LOCKED);
BEGIN
  UPDATE redrive.delivery_state s SET stage = 0
  WHERE s.ctid = ANY (due) AND s.disposition + 0 = 0 AND s.hold = 0 AND s.stage = 1;
  RETURN redrive.next_wake_1();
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


CREATE FUNCTION redrive.without_nul(value json, what text, OUT safe json, OUT hidden text) RETURNS record
    LANGUAGE plpgsql IMMUTABLE
    AS $$
DECLARE
  slash text := chr(92);
  plain text := value::text;
BEGIN
  safe := value;
  hidden := '';
  IF strpos(plain, slash || 'u') = 0 THEN
    RETURN;
  END IF;
  -- From here on every backslash begins an escape.
  plain := replace(plain, slash || slash, slash || 'u005c');
  IF plain ~* replace('@@ud[89ab]..(?!@@ud[c-f])|(?<!@@ud[89ab]..)@@ud[c-f]', '@', slash) THEN
    PERFORM redrive.bad_input(what || ' contains a lone surrogate, which is invalid Unicode', 'send valid Unicode');
  END IF;
  IF strpos(plain, slash || 'u0000') > 0 THEN
    hidden := encode(sha256(redrive.utf8(plain)), 'hex');
    safe := replace(plain, slash || 'u0000', hidden)::json;
  END IF;
END
$$;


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
    source text
);


CREATE TABLE redrive.breaker_window (
    destination text NOT NULL,
    from_at bigint NOT NULL,
    succeeded integer NOT NULL,
    failed integer NOT NULL
)
WITH (fillfactor='50');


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
    CONSTRAINT delivery_state_sound CHECK (((attempt >= 0) AND (attempt <= max_attempts) AND ((max_attempts >= 1) AND (max_attempts <= 1000)) AND ((disposition <> 0) OR (attempt < max_attempts)) AND
CASE
    WHEN (disposition = 1) THEN ((attempt >= 1) AND (leased_by IS NOT NULL) AND (leased_until IS NOT NULL) AND (started_at IS NOT NULL))
    ELSE ((leased_by IS NULL) AND (leased_until IS NULL) AND (started_at IS NULL))
END AND ((disposition >= 0) AND (disposition <= 5)) AND (fence >= 0) AND (generation >= 0) AND ((lane >= 0) AND (lane <= 2)) AND ((priority >= 0) AND (priority <= 3)) AND (ambiguous = ANY (ARRAY[0, 1])) AND (cancel_requested = ANY (ARRAY[0, 1]))))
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
    CONSTRAINT destination_enabled_check CHECK ((enabled = ANY (ARRAY[0, 1])))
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
    replays bigint NOT NULL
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
    stopped text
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
    updated_at bigint NOT NULL
);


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
    CONSTRAINT job_schedule_check CHECK (((paused_at IS NULL) = (paused_by IS NULL)))
);


CREATE TABLE redrive.ledger (
    one smallint DEFAULT 1 NOT NULL,
    environment text NOT NULL,
    created_at bigint NOT NULL,
    registry bigint DEFAULT 0 NOT NULL,
    CONSTRAINT ledger_one_check CHECK ((one = 1))
);


CREATE TABLE redrive.maintenance (
    job text NOT NULL,
    ran_at bigint NOT NULL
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
    CONSTRAINT operator_token_kind_check CHECK ((kind = ANY (ARRAY['token'::text, 'link'::text, 'session'::text]))),
    CONSTRAINT operator_token_role_check CHECK ((role = ANY (ARRAY['viewer'::text, 'operator'::text, 'approver'::text, 'admin'::text])))
);


ALTER TABLE redrive.operator_token ALTER COLUMN operator_token ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME redrive.operator_token_operator_token_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);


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


CREATE TABLE redrive.pending_key (
    key_id bytea NOT NULL,
    seq bigint NOT NULL,
    earlier text NOT NULL,
    first_at bigint NOT NULL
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


CREATE TABLE redrive.schema_migration (
    version integer NOT NULL,
    name text NOT NULL,
    digest text NOT NULL,
    breaking boolean NOT NULL,
    applied_at bigint NOT NULL
);


CREATE TABLE redrive.subscription (
    destination_id text NOT NULL,
    filter text NOT NULL
);


CREATE TABLE redrive.tenant_minute (
    minute bigint NOT NULL,
    worker integer NOT NULL,
    tenant text NOT NULL,
    served bigint NOT NULL,
    dwell bigint NOT NULL,
    dwell_max bigint NOT NULL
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
    amount bigint
);


ALTER TABLE redrive.transition ALTER COLUMN transition ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME redrive.transition_transition_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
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
    app_version text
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
-- Data for Name: attempt; Type: TABLE DATA; Schema: redrive; Owner: -
--



--
-- Data for Name: audit; Type: TABLE DATA; Schema: redrive; Owner: -
--



--
-- Data for Name: breaker_window; Type: TABLE DATA; Schema: redrive; Owner: -
--



--
-- Data for Name: dead_letter; Type: TABLE DATA; Schema: redrive; Owner: -
--



--
-- Data for Name: delivery; Type: TABLE DATA; Schema: redrive; Owner: -
--



--
-- Data for Name: delivery_state; Type: TABLE DATA; Schema: redrive; Owner: -
--



--
-- Data for Name: destination; Type: TABLE DATA; Schema: redrive; Owner: -
--



--
-- Data for Name: event; Type: TABLE DATA; Schema: redrive; Owner: -
--



--
-- Data for Name: event_schema; Type: TABLE DATA; Schema: redrive; Owner: -
--



--
-- Data for Name: foreign_letter; Type: TABLE DATA; Schema: redrive; Owner: -
--



--
-- Data for Name: foreign_queue; Type: TABLE DATA; Schema: redrive; Owner: -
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



--
-- Data for Name: idempotent_handler; Type: TABLE DATA; Schema: redrive; Owner: -
--



--
-- Data for Name: identity; Type: TABLE DATA; Schema: redrive; Owner: -
--



--
-- Data for Name: job_occurrence; Type: TABLE DATA; Schema: redrive; Owner: -
--



--
-- Data for Name: job_progress; Type: TABLE DATA; Schema: redrive; Owner: -
--



--
-- Data for Name: job_result; Type: TABLE DATA; Schema: redrive; Owner: -
--



--
-- Data for Name: job_schedule; Type: TABLE DATA; Schema: redrive; Owner: -
--



--
-- Data for Name: ledger; Type: TABLE DATA; Schema: redrive; Owner: -
--

INSERT INTO redrive.ledger VALUES (1, 'development', 1799409679967135, 0);


--
-- Data for Name: maintenance; Type: TABLE DATA; Schema: redrive; Owner: -
--



--
-- Data for Name: operator_token; Type: TABLE DATA; Schema: redrive; Owner: -
--



--
-- Data for Name: pause; Type: TABLE DATA; Schema: redrive; Owner: -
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

INSERT INTO redrive.retention VALUES (1, 0, 0, 0, 0);


--
-- Data for Name: retention_span; Type: TABLE DATA; Schema: redrive; Owner: -
--



--
-- Data for Name: schema_migration; Type: TABLE DATA; Schema: redrive; Owner: -
--

INSERT INTO redrive.schema_migration VALUES (1, 'ledger', '37fb4e4eac82109b40ae3630624e4930769c48b021a5febb43034269bc674a50', false, 1799409679604903);
INSERT INTO redrive.schema_migration VALUES (5, 'enqueue', '9afaf94c0a3d453804968b08cdfdcd1fa9b31d3fb11b10d6ef6c6e14cc56e355', false, 1799409679611824);
INSERT INTO redrive.schema_migration VALUES (6, 'retention', '6cdfbe16bb832a9f3d13ecff444ea84689a650281ade6fafbe92708b077ff610', false, 1799409679634371);
INSERT INTO redrive.schema_migration VALUES (8, 'gates', 'a0b5f301b4e409f47c002ce6931649234da3d9888e9fb0410b48b54e389a5a81', false, 1799409679701761);
INSERT INTO redrive.schema_migration VALUES (13, 'admission', '94c2135d9f281c420649d32198b3196314dec25a6b23c95c0f173adee38cc3b7', false, 1799409679707811);
INSERT INTO redrive.schema_migration VALUES (16, 'enqueue', '0ac295165f2df3d032b24086165fd38a3d8dae9e500d778f44d04141ac295ca2', false, 1799409679712359);
INSERT INTO redrive.schema_migration VALUES (17, 'maintenance', '40dcdd5d3590d8e236fa48365a6deb630bc5d0a593a2f30b335d3ac1ab86f291', false, 1799409679724184);
INSERT INTO redrive.schema_migration VALUES (18, 'audit', '9f88a3aec7b0240a485ca6342f61343f5144424249c5788a89a421ee568398eb', false, 1799409679727321);
INSERT INTO redrive.schema_migration VALUES (19, 'redrives', '14b34daf42313330c840a27b5af85ffbece46e0ce8cc78caba4a51b2cd496301', false, 1799409679757408);
INSERT INTO redrive.schema_migration VALUES (20, 'schedules', '23b0a10b984ca6583633ce9b5c88542af336e58717bc7580bd4658f2856d9c14', false, 1799409679780075);
INSERT INTO redrive.schema_migration VALUES (21, 'counters', 'a66e593f6dfc727e3dfdfc0c83bab5d7189a4870bff87e2eb2a14243dacb626b', false, 1799409679789828);
INSERT INTO redrive.schema_migration VALUES (22, 'access', 'c12be3837f9ee6b57f66653d3c26c6f839c6e34058d615b8939a4a5a98bd778f', false, 1799409679808283);
INSERT INTO redrive.schema_migration VALUES (23, 'app_version', 'fca9213dfefb4114fd2594cdbee09ca451d1f96284e6f866196db7d13c288de4', false, 1799409679823675);
INSERT INTO redrive.schema_migration VALUES (24, 'event_types', 'ff74fdbb2e3a323e875426e006cfa12f0584f3d96f1e6c72a551b0d0adaad8ef', false, 1799409679835020);
INSERT INTO redrive.schema_migration VALUES (25, 'redrive_reasons', '8e28777f5bbb2bf3546d18e0be587e5d6840bf875f647f72515bd20142ed6d6d', false, 1799409679838045);
INSERT INTO redrive.schema_migration VALUES (26, 'foreign_letters', '1a718bbc2e0e7cdd7c4d6cd79cc526d1099688ce85e5224d72541ad441a028ac', false, 1799409679863913);
INSERT INTO redrive.schema_migration VALUES (27, 'error_details', '3d85601ea0a4b858cc3fc102d97aeae09d299eb97d7e8c3af6a5b29a8c9aa0fc', false, 1799409679871857);
INSERT INTO redrive.schema_migration VALUES (28, 'reschedule', '8f1a22553085d75d0b233456d7df5bd5058ec0a99847506ecd49dbf8093b3113', false, 1799409679875799);
INSERT INTO redrive.schema_migration VALUES (29, 'resends', '722239f7ba408c0b600f4df2a2c095c1afb7c2d833c2ccd39c148cb307c3d693', false, 1799409679889285);
INSERT INTO redrive.schema_migration VALUES (30, 'pending_keys', '2d099241b278606e02206c8096d995c769ad6b9c5c837eb0a7b174bdd22b37b1', false, 1799409679896162);
INSERT INTO redrive.schema_migration VALUES (31, 'job_results', '91e89ea43eb22677dc2fd354628f2bb31595782cffbdcd5ef916e9ed920eb9b9', false, 1799409679912051);
INSERT INTO redrive.schema_migration VALUES (32, 'hot_path', '025d79e525e3574bfb02061ed26e815fe67f88d9784174aaaaa6ab3559617e64', false, 1799409679913999);
INSERT INTO redrive.schema_migration VALUES (0, '0.6.0.dev0', 'dc5f7e4d83009931a9d18f8eb606297be05ddec46e7425530442d264ccb0788e', false, 1799409679958027);


--
-- Data for Name: subscription; Type: TABLE DATA; Schema: redrive; Owner: -
--



--
-- Data for Name: tenant_minute; Type: TABLE DATA; Schema: redrive; Owner: -
--



--
-- Data for Name: transition; Type: TABLE DATA; Schema: redrive; Owner: -
--



--
-- Data for Name: work_counter; Type: TABLE DATA; Schema: redrive; Owner: -
--



--
-- Data for Name: worker; Type: TABLE DATA; Schema: redrive; Owner: -
--



--
-- Data for Name: worker_minute; Type: TABLE DATA; Schema: redrive; Owner: -
--



SELECT pg_catalog.setval('redrive.dead_letter_dead_letter_seq', 1, false);


SELECT pg_catalog.setval('redrive.delivery_seq', 1, false);


SELECT pg_catalog.setval('redrive.event_seq', 1, false);


SELECT pg_catalog.setval('redrive.gate_event_gate_event_seq', 1, false);


SELECT pg_catalog.setval('redrive.gate_gate_seq', 1, false);


SELECT pg_catalog.setval('redrive.operator_token_operator_token_seq', 1, false);


SELECT pg_catalog.setval('redrive.pause_pause_seq', 1, false);


SELECT pg_catalog.setval('redrive.redrive_redrive_seq', 1, false);


SELECT pg_catalog.setval('redrive.repeat_repeat_seq', 1, false);


SELECT pg_catalog.setval('redrive.transition_transition_seq', 1, false);


SELECT pg_catalog.setval('redrive.worker_worker_seq', 1, false);


ALTER TABLE ONLY redrive.attempt
    ADD CONSTRAINT attempt_pkey PRIMARY KEY (seq, fence);


ALTER TABLE ONLY redrive.audit
    ADD CONSTRAINT audit_pkey PRIMARY KEY (audit);


ALTER TABLE ONLY redrive.breaker_window
    ADD CONSTRAINT breaker_window_pkey PRIMARY KEY (destination);


ALTER TABLE ONLY redrive.dead_letter
    ADD CONSTRAINT dead_letter_pkey PRIMARY KEY (dead_letter);


ALTER TABLE ONLY redrive.dead_letter
    ADD CONSTRAINT dead_letter_seq_generation_key UNIQUE (seq, generation);


ALTER TABLE ONLY redrive.delivery
    ADD CONSTRAINT delivery_pkey PRIMARY KEY (seq);


ALTER TABLE ONLY redrive.delivery_state
    ADD CONSTRAINT delivery_state_pkey PRIMARY KEY (seq) WITH (fillfactor='30');


ALTER TABLE ONLY redrive.destination
    ADD CONSTRAINT destination_pkey PRIMARY KEY (destination_id);


ALTER TABLE ONLY redrive.destination
    ADD CONSTRAINT destination_tenant_name_key UNIQUE (tenant, name);


ALTER TABLE ONLY redrive.event
    ADD CONSTRAINT event_event_id_key UNIQUE (event_id);


ALTER TABLE ONLY redrive.event
    ADD CONSTRAINT event_pkey PRIMARY KEY (event_seq);


ALTER TABLE ONLY redrive.event_schema
    ADD CONSTRAINT event_schema_pkey PRIMARY KEY (event_type);


ALTER TABLE ONLY redrive.foreign_letter
    ADD CONSTRAINT foreign_letter_pkey PRIMARY KEY (seq);


ALTER TABLE ONLY redrive.foreign_queue
    ADD CONSTRAINT foreign_queue_pkey PRIMARY KEY (queue);


ALTER TABLE ONLY redrive.gate_event
    ADD CONSTRAINT gate_event_pkey PRIMARY KEY (gate_event);


ALTER TABLE ONLY redrive.gate
    ADD CONSTRAINT gate_gate_key UNIQUE (gate);


ALTER TABLE ONLY redrive.gate
    ADD CONSTRAINT gate_pkey PRIMARY KEY (kind, name);


ALTER TABLE ONLY redrive.generation
    ADD CONSTRAINT generation_pkey PRIMARY KEY (seq, generation);


ALTER TABLE ONLY redrive.handler
    ADD CONSTRAINT handler_pkey PRIMARY KEY (handler);


ALTER TABLE ONLY redrive.idempotent_handler
    ADD CONSTRAINT idempotent_handler_pkey PRIMARY KEY (handler);


ALTER TABLE ONLY redrive.identity
    ADD CONSTRAINT identity_pkey PRIMARY KEY (delivery_id);


ALTER TABLE ONLY redrive.job_occurrence
    ADD CONSTRAINT job_occurrence_pkey PRIMARY KEY (schedule, due_at);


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


ALTER TABLE ONLY redrive.operator_token
    ADD CONSTRAINT operator_token_digest_key UNIQUE (digest);


ALTER TABLE ONLY redrive.operator_token
    ADD CONSTRAINT operator_token_pkey PRIMARY KEY (operator_token);


ALTER TABLE ONLY redrive.operator_token
    ADD CONSTRAINT operator_token_token_id_key UNIQUE (token_id);


ALTER TABLE ONLY redrive.pause
    ADD CONSTRAINT pause_pkey PRIMARY KEY (pause);


ALTER TABLE ONLY redrive.pending_key
    ADD CONSTRAINT pending_key_pkey PRIMARY KEY (key_id);


ALTER TABLE ONLY redrive.permit
    ADD CONSTRAINT permit_pkey PRIMARY KEY (gate, seq);


ALTER TABLE ONLY redrive.policy
    ADD CONSTRAINT policy_pkey PRIMARY KEY (version);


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


ALTER TABLE ONLY redrive.schema_migration
    ADD CONSTRAINT schema_migration_pkey PRIMARY KEY (version);


ALTER TABLE ONLY redrive.subscription
    ADD CONSTRAINT subscription_pkey PRIMARY KEY (destination_id, filter);


ALTER TABLE ONLY redrive.tenant_minute
    ADD CONSTRAINT tenant_minute_pkey PRIMARY KEY (minute, worker, tenant);


ALTER TABLE ONLY redrive.transition
    ADD CONSTRAINT transition_pkey PRIMARY KEY (transition);


ALTER TABLE ONLY redrive.work_counter
    ADD CONSTRAINT work_counter_pkey PRIMARY KEY (counter, handler, destination, detail, shard);


ALTER TABLE ONLY redrive.worker_minute
    ADD CONSTRAINT worker_minute_pkey PRIMARY KEY (minute, worker);


ALTER TABLE ONLY redrive.worker
    ADD CONSTRAINT worker_name_key UNIQUE (name);


ALTER TABLE ONLY redrive.worker
    ADD CONSTRAINT worker_pkey PRIMARY KEY (worker);


CREATE INDEX audit_by_target ON redrive.audit USING btree (target, audit);


CREATE INDEX dead_letter_by_tenant ON redrive.dead_letter USING btree (tenant, dead_letter) WHERE (state = 'open'::text);


CREATE INDEX dead_letter_open ON redrive.dead_letter USING btree (destination, cause, category, dead_letter) WHERE (state = 'open'::text);


CREATE INDEX dead_letter_redriven ON redrive.dead_letter USING btree (dead_letter) WHERE (state = 'redriven'::text);


CREATE INDEX delivery_by_destination ON redrive.delivery USING btree (destination, seq);


CREATE INDEX delivery_by_event ON redrive.delivery USING btree (event_seq) WHERE (event_seq IS NOT NULL);


CREATE INDEX delivery_by_tenant ON redrive.delivery USING btree (tenant, seq);


CREATE INDEX delivery_state_aside ON redrive.delivery_state USING btree (route, share, flow) WHERE ((disposition = 0) AND ((stage <> 0) OR (hold <> 0)));


CREATE INDEX delivery_state_asleep ON redrive.delivery_state USING btree (available_at, seq) WHERE ((disposition = 0) AND (hold = 0) AND (stage = 1));


CREATE INDEX delivery_state_ends ON redrive.delivery_state USING btree ((
CASE
    WHEN (disposition = 1) THEN leased_until
    ELSE deadline_at
END)) WHERE (disposition <= 1);


CREATE INDEX delivery_state_fair ON redrive.delivery_state USING btree (route, lane, share, flow, priority, available_at, seq) WHERE ((disposition = 0) AND (hold = 0) AND (stage = 0));


CREATE INDEX delivery_state_held ON redrive.delivery_state USING btree (flow) WHERE (hold <> 0);


CREATE INDEX delivery_state_ready ON redrive.delivery_state USING btree (route, priority, available_at, seq) WHERE ((disposition = 0) AND (hold = 0));


CREATE INDEX delivery_state_solo ON redrive.delivery_state USING btree (route, available_at, seq) WHERE ((disposition = 0) AND (hold = 0) AND (stage = 2));


CREATE INDEX event_purged ON redrive.event USING btree (purged_at) WHERE (purged_at IS NOT NULL);


CREATE INDEX foreign_letter_by_body ON redrive.foreign_letter USING btree (body_hash, seq);


CREATE UNIQUE INDEX foreign_letter_by_id ON redrive.foreign_letter USING btree (foreign_id, queue, ordinal);


CREATE INDEX foreign_letter_by_job ON redrive.foreign_letter USING btree (job_id, seq) WHERE (job_id IS NOT NULL);


CREATE INDEX foreign_letter_by_parent ON redrive.foreign_letter USING btree (parent) WHERE (parent IS NOT NULL);


CREATE INDEX gate_ceiling ON redrive.gate USING btree (kind, name) WHERE (max_waiting IS NOT NULL);


CREATE INDEX gate_event_of ON redrive.gate_event USING btree (kind, name, gate_event);


CREATE INDEX identity_purged ON redrive.identity USING btree (purged_at) WHERE (purged_at IS NOT NULL);


CREATE INDEX job_occurrence_requested ON redrive.job_occurrence USING btree (schedule, due_at) WHERE (decision = 'requested'::text);


CREATE INDEX pause_open ON redrive.pause USING btree (kind, name) WHERE (swept_at IS NULL);


CREATE INDEX pending_key_by_delivery ON redrive.pending_key USING btree (seq);


CREATE INDEX permit_given_away ON redrive.permit USING btree (seq) WHERE (given_away = 1);


CREATE INDEX redrive_item_by_delivery ON redrive.redrive_item USING btree (seq);


CREATE INDEX redrive_item_reasons ON redrive.redrive_item USING btree (redrive, state, why, at) WHERE (state = ANY (ARRAY['failed'::text, 'skipped'::text]));


CREATE INDEX redrive_item_under_way ON redrive.redrive_item USING btree (redrive, dead_letter) WHERE (state = 'under_way'::text);


CREATE INDEX redrive_live ON redrive.redrive USING btree (redrive) WHERE ((state = 'releasing'::text) OR (released > (delivered + failed)));


CREATE INDEX repeat_by_delivery ON redrive.repeat USING btree (seq);


CREATE INDEX transition_by_delivery ON redrive.transition USING btree (seq);


CREATE TRIGGER attempt_no_delete BEFORE DELETE ON redrive.attempt FOR EACH ROW WHEN ((current_setting('redrive.purging'::text, true) IS DISTINCT FROM 'on'::text)) EXECUTE FUNCTION redrive.refuse('attempt is append-only');


CREATE TRIGGER attempt_no_truncate BEFORE TRUNCATE ON redrive.attempt FOR EACH STATEMENT EXECUTE FUNCTION redrive.refuse('attempt is never emptied');


CREATE TRIGGER attempt_no_update BEFORE UPDATE ON redrive.attempt FOR EACH ROW EXECUTE FUNCTION redrive.refuse('attempt is append-only');


CREATE TRIGGER audit_no_delete BEFORE DELETE ON redrive.audit FOR EACH ROW EXECUTE FUNCTION redrive.refuse('audit is append-only');


CREATE TRIGGER audit_no_truncate BEFORE TRUNCATE ON redrive.audit FOR EACH STATEMENT EXECUTE FUNCTION redrive.refuse('audit is never emptied');


CREATE TRIGGER audit_no_update BEFORE UPDATE ON redrive.audit FOR EACH ROW EXECUTE FUNCTION redrive.refuse('audit is append-only');


CREATE TRIGGER dead_letter_evidence BEFORE UPDATE ON redrive.dead_letter FOR EACH ROW WHEN ((((((((((((((((new.seq IS DISTINCT FROM old.seq) OR (new.generation IS DISTINCT FROM old.generation)) OR (new.cause IS DISTINCT FROM old.cause)) OR (new.category IS DISTINCT FROM old.category)) OR (new.attempts IS DISTINCT FROM old.attempts)) OR (new.died_at IS DISTINCT FROM old.died_at)) OR (new.first_at IS DISTINCT FROM old.first_at)) OR (new.last_at IS DISTINCT FROM old.last_at)) OR (new.tenant IS DISTINCT FROM old.tenant)) OR (new.destination IS DISTINCT FROM old.destination)) OR (new.handler IS DISTINCT FROM old.handler)) OR (new.scope IS DISTINCT FROM old.scope)) OR (new.ambiguous IS DISTINCT FROM old.ambiguous)) OR (new.policy_version IS DISTINCT FROM old.policy_version)) OR ((old.state <> 'open'::text) AND (NOT ((old.state = 'redriven'::text) AND (new.state = 'open'::text)))))) EXECUTE FUNCTION redrive.refuse('dead_letter is evidence; only its state changes, and closed is final');


CREATE TRIGGER dead_letter_no_delete BEFORE DELETE ON redrive.dead_letter FOR EACH ROW WHEN (((old.state = 'open'::text) OR (current_setting('redrive.purging'::text, true) IS DISTINCT FROM 'on'::text))) EXECUTE FUNCTION redrive.refuse('dead_letter is evidence');


CREATE TRIGGER dead_letter_no_truncate BEFORE TRUNCATE ON redrive.dead_letter FOR EACH STATEMENT EXECUTE FUNCTION redrive.refuse('dead_letter is never emptied');


CREATE TRIGGER delivery_no_delete BEFORE DELETE ON redrive.delivery FOR EACH ROW WHEN ((current_setting('redrive.purging'::text, true) IS DISTINCT FROM 'on'::text)) EXECUTE FUNCTION redrive.refuse('delivery is insert-only');


CREATE TRIGGER delivery_no_truncate BEFORE TRUNCATE ON redrive.delivery FOR EACH STATEMENT EXECUTE FUNCTION redrive.refuse('delivery is never emptied');


CREATE TRIGGER delivery_no_update BEFORE UPDATE ON redrive.delivery FOR EACH ROW EXECUTE FUNCTION redrive.refuse('delivery is insert-only');


CREATE TRIGGER delivery_state_born BEFORE INSERT ON redrive.delivery_state FOR EACH ROW WHEN (((new.disposition <> 0) OR (new.attempt <> 0) OR (new.fence <> 0) OR (new.generation <> 0))) EXECUTE FUNCTION redrive.refuse('a delivery is born waiting, with an untouched budget');


CREATE TRIGGER delivery_state_legal AFTER UPDATE ON redrive.delivery_state FOR EACH ROW WHEN ((((old.disposition > 1) AND (NOT ((old.disposition = 4) AND (new.disposition = 0)))) OR (new.seq <> old.seq) OR (new.route <> old.route) OR (new.flow <> old.flow) OR (new.priority <> old.priority) OR (new.share <> old.share) OR ((old.disposition = 0) AND (new.disposition = ANY (ARRAY[2, 3])) AND (old.fence = 0)) OR (new.fence <> (old.fence + (((old.disposition = 0) AND (new.disposition = 1)))::integer)) OR (new.generation <> (old.generation + ((old.disposition = 4))::integer)) OR ((old.disposition <> 4) AND (new.attempt <> (old.attempt + (((old.disposition = 0) AND (new.disposition = 1)))::integer)) AND (NOT ((old.disposition = 1) AND (new.disposition = ANY (ARRAY[0, 4, 5])) AND (new.attempt = (old.attempt - 1))))) OR ((old.disposition = 4) AND (new.attempt <> 0)) OR ((old.disposition <> 4) AND (new.max_attempts <> old.max_attempts)) OR ((old.disposition <> 4) AND (new.deadline_at <> old.deadline_at) AND (NOT ((old.disposition = 0) AND (new.disposition = 0) AND (new.deadline_at > old.deadline_at)))) OR ((old.disposition = 1) AND (new.disposition = 1) AND (new.leased_by <> old.leased_by)) OR ((old.disposition = 0) AND (new.disposition = 1) AND ((old.hold <> 0) OR (new.hold <> 0) OR (new.started_at < old.available_at) OR (new.started_at >= old.deadline_at))))) EXECUTE FUNCTION redrive.refuse('illegal change of a delivery');


CREATE TRIGGER delivery_state_no_delete BEFORE DELETE ON redrive.delivery_state FOR EACH ROW WHEN ((current_setting('redrive.purging'::text, true) IS DISTINCT FROM 'on'::text)) EXECUTE FUNCTION redrive.refuse('a delivery is always in exactly one disposition');


CREATE TRIGGER delivery_state_no_live_delete BEFORE DELETE ON redrive.delivery_state FOR EACH ROW WHEN ((old.disposition <= 1)) EXECUTE FUNCTION redrive.refuse('a delivery is always in exactly one disposition');


CREATE TRIGGER delivery_state_no_truncate BEFORE TRUNCATE ON redrive.delivery_state FOR EACH STATEMENT EXECUTE FUNCTION redrive.refuse('delivery_state is never emptied');


CREATE TRIGGER delivery_state_rescheduled AFTER UPDATE OF available_at ON redrive.delivery_state FOR EACH ROW WHEN (((old.disposition = 0) AND (new.disposition = 0) AND (new.available_at < old.available_at))) EXECUTE FUNCTION redrive.require_rescheduled();


CREATE TRIGGER event_no_delete BEFORE DELETE ON redrive.event FOR EACH ROW WHEN ((current_setting('redrive.purging'::text, true) IS DISTINCT FROM 'on'::text)) EXECUTE FUNCTION redrive.refuse('event is append-only');


CREATE TRIGGER event_no_early_delete BEFORE DELETE ON redrive.event FOR EACH ROW WHEN ((old.purged_at IS NULL)) EXECUTE FUNCTION redrive.refuse('event is append-only');


CREATE TRIGGER event_no_truncate BEFORE TRUNCATE ON redrive.event FOR EACH STATEMENT EXECUTE FUNCTION redrive.refuse('event is never emptied');


CREATE TRIGGER event_no_update BEFORE UPDATE ON redrive.event FOR EACH ROW WHEN (((NOT ((old.purged_at IS NULL) AND (new.purged_at IS NOT NULL) AND (new.payload = '\x'::bytea) AND (new.event_seq = old.event_seq) AND (new.event_id = old.event_id) AND (new.event_type = old.event_type) AND (new.payload_hash = old.payload_hash) AND (new.fan_out = old.fan_out) AND (new.tenant = old.tenant))) OR (current_setting('redrive.purging'::text, true) IS DISTINCT FROM 'on'::text))) EXECUTE FUNCTION redrive.refuse('event is append-only');


CREATE TRIGGER foreign_letter_no_delete BEFORE DELETE ON redrive.foreign_letter FOR EACH ROW WHEN ((current_setting('redrive.purging'::text, true) IS DISTINCT FROM 'on'::text)) EXECUTE FUNCTION redrive.refuse('foreign_letter is append-only');


CREATE TRIGGER foreign_letter_no_truncate BEFORE TRUNCATE ON redrive.foreign_letter FOR EACH STATEMENT EXECUTE FUNCTION redrive.refuse('foreign_letter is never emptied');


CREATE TRIGGER foreign_letter_no_update BEFORE UPDATE ON redrive.foreign_letter FOR EACH ROW EXECUTE FUNCTION redrive.refuse('foreign_letter is append-only');


CREATE TRIGGER gate_event_no_update BEFORE UPDATE ON redrive.gate_event FOR EACH ROW EXECUTE FUNCTION redrive.refuse('gate_event is append-only');


CREATE TRIGGER generation_no_delete BEFORE DELETE ON redrive.generation FOR EACH ROW WHEN ((current_setting('redrive.purging'::text, true) IS DISTINCT FROM 'on'::text)) EXECUTE FUNCTION redrive.refuse('generation is append-only');


CREATE TRIGGER generation_no_truncate BEFORE TRUNCATE ON redrive.generation FOR EACH STATEMENT EXECUTE FUNCTION redrive.refuse('generation is never emptied');


CREATE TRIGGER generation_no_update BEFORE UPDATE ON redrive.generation FOR EACH ROW EXECUTE FUNCTION redrive.refuse('generation is append-only');


CREATE TRIGGER identity_no_delete BEFORE DELETE ON redrive.identity FOR EACH ROW WHEN ((current_setting('redrive.purging'::text, true) IS DISTINCT FROM 'on'::text)) EXECUTE FUNCTION redrive.refuse('identity is insert-only');


CREATE TRIGGER identity_no_early_delete BEFORE DELETE ON redrive.identity FOR EACH ROW WHEN ((old.purged_at IS NULL)) EXECUTE FUNCTION redrive.refuse('identity is insert-only');


CREATE TRIGGER identity_no_truncate BEFORE TRUNCATE ON redrive.identity FOR EACH STATEMENT EXECUTE FUNCTION redrive.refuse('identity is never emptied');


CREATE TRIGGER identity_no_update BEFORE UPDATE ON redrive.identity FOR EACH ROW WHEN (((NOT ((old.purged_at IS NULL) AND (new.purged_at IS NOT NULL) AND (new.seq = old.seq) AND (new.delivery_id = old.delivery_id) AND (new.payload_hash = old.payload_hash) AND (new.first_seen = old.first_seen))) OR (current_setting('redrive.purging'::text, true) IS DISTINCT FROM 'on'::text))) EXECUTE FUNCTION redrive.refuse('identity is insert-only');


CREATE TRIGGER pause_no_delete BEFORE DELETE ON redrive.pause FOR EACH ROW EXECUTE FUNCTION redrive.refuse('pause is append-only');


CREATE TRIGGER pause_once BEFORE UPDATE ON redrive.pause FOR EACH ROW WHEN (((old.swept_at IS NOT NULL) OR (new.kind <> old.kind) OR (new.name <> old.name) OR (new.paused_at <> old.paused_at) OR (new.stops_age <> old.stops_age) OR (new.actor <> old.actor) OR (new.reason <> old.reason) OR ((old.ended_at IS NOT NULL) AND (new.ended_at IS DISTINCT FROM old.ended_at)))) EXECUTE FUNCTION redrive.refuse('a pause is placed once and ended once');


CREATE TRIGGER policy_no_delete BEFORE DELETE ON redrive.policy FOR EACH ROW EXECUTE FUNCTION redrive.refuse('policy is insert-only');


CREATE TRIGGER policy_no_truncate BEFORE TRUNCATE ON redrive.policy FOR EACH STATEMENT EXECUTE FUNCTION redrive.refuse('policy is never emptied');


CREATE TRIGGER policy_no_update BEFORE UPDATE ON redrive.policy FOR EACH ROW EXECUTE FUNCTION redrive.refuse('policy is insert-only');


CREATE TRIGGER redrive_frozen BEFORE UPDATE ON redrive.redrive FOR EACH ROW WHEN (((old.state <> 'freezing'::text) AND (((((((((((((new.digest IS DISTINCT FROM old.digest) OR (new.selected IS DISTINCT FROM old.selected)) OR (new.author IS DISTINCT FROM old.author)) OR (new.reason IS DISTINCT FROM old.reason)) OR (new.selection IS DISTINCT FROM old.selection)) OR (new.shown IS DISTINCT FROM old.shown)) OR (new.attempts IS DISTINCT FROM old.attempts)) OR (new.canary IS DISTINCT FROM old.canary)) OR (new.halt_percent IS DISTINCT FROM old.halt_percent)) OR (new.interval_ns IS DISTINCT FROM old.interval_ns)) OR (new.expires_at IS DISTINCT FROM old.expires_at)) OR (new.second_person IS DISTINCT FROM old.second_person)) OR ((old.approver IS NOT NULL) AND (new.approver IS DISTINCT FROM old.approver)) OR ((old.state = ANY (ARRAY['rejected'::text, 'done'::text, 'ended'::text, 'expired'::text])) AND (new.state <> old.state))))) EXECUTE FUNCTION redrive.refuse('what was planned does not change');


CREATE TRIGGER redrive_item_frozen AFTER INSERT ON redrive.redrive_item REFERENCING NEW TABLE AS added FOR EACH STATEMENT EXECUTE FUNCTION redrive.redrive_is_frozen();


CREATE TRIGGER redrive_item_legal BEFORE UPDATE ON redrive.redrive_item FOR EACH ROW WHEN (((((((new.redrive IS DISTINCT FROM old.redrive) OR (new.dead_letter IS DISTINCT FROM old.dead_letter)) OR (new.event IS DISTINCT FROM old.event)) OR (new.destination IS DISTINCT FROM old.destination)) OR (new.original IS DISTINCT FROM old.original)) OR ((new.seq <> old.seq) AND ((old.event IS NULL) OR (('to_go'::text <> old.state) AND ('to_go'::text <> new.state)))) OR (NOT (((old.state = 'to_go'::text) AND (new.state = ANY (ARRAY['under_way'::text, 'skipped'::text]))) OR ((old.state = 'under_way'::text) AND (new.state = ANY (ARRAY['to_go'::text, 'delivered'::text, 'failed'::text, 'skipped'::text]))))) OR ((old.event IS NOT NULL) AND (old.state = 'to_go'::text) AND (new.why = 'purged'::text)) OR ((old.event IS NOT NULL) AND (new.state = 'to_go'::text) AND (new.seq <> 0)))) EXECUTE FUNCTION redrive.refuse('an item goes out once and ends once');


CREATE TRIGGER redrive_item_no_delete BEFORE DELETE ON redrive.redrive_item FOR EACH ROW EXECUTE FUNCTION redrive.refuse('an item is kept');


CREATE TRIGGER redrive_item_no_truncate BEFORE TRUNCATE ON redrive.redrive_item FOR EACH STATEMENT EXECUTE FUNCTION redrive.refuse('redrive_item is never emptied');


CREATE TRIGGER redrive_no_delete BEFORE DELETE ON redrive.redrive FOR EACH ROW EXECUTE FUNCTION redrive.refuse('a redrive is kept');


CREATE TRIGGER redrive_no_truncate BEFORE TRUNCATE ON redrive.redrive FOR EACH STATEMENT EXECUTE FUNCTION redrive.refuse('redrive is never emptied');


CREATE TRIGGER repeat_count_of_tombstone BEFORE INSERT ON redrive.repeat_count FOR EACH ROW EXECUTE FUNCTION redrive.keep_repeated();


CREATE TRIGGER repeat_no_delete BEFORE DELETE ON redrive.repeat FOR EACH ROW WHEN ((current_setting('redrive.purging'::text, true) IS DISTINCT FROM 'on'::text)) EXECUTE FUNCTION redrive.refuse('repeat is append-only');


CREATE TRIGGER repeat_no_update BEFORE UPDATE ON redrive.repeat FOR EACH ROW EXECUTE FUNCTION redrive.refuse('repeat is append-only');


CREATE TRIGGER repeat_of_tombstone BEFORE INSERT ON redrive.repeat FOR EACH ROW EXECUTE FUNCTION redrive.keep_repeated();


CREATE TRIGGER transition_no_delete BEFORE DELETE ON redrive.transition FOR EACH ROW WHEN ((current_setting('redrive.purging'::text, true) IS DISTINCT FROM 'on'::text)) EXECUTE FUNCTION redrive.refuse('transition is append-only');


CREATE TRIGGER transition_no_truncate BEFORE TRUNCATE ON redrive.transition FOR EACH STATEMENT EXECUTE FUNCTION redrive.refuse('transition is never emptied');


CREATE TRIGGER transition_no_update BEFORE UPDATE ON redrive.transition FOR EACH ROW EXECUTE FUNCTION redrive.refuse('transition is append-only');


--
-- PostgreSQL database dump complete
--


