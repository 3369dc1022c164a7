SET check_function_bodies = false;
SET search_path = '';
CREATE SCHEMA redrive;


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
  dealt    bigint[];                       -- a number for each item
  fresh    bigint[];                       -- those that were used
  known    bigint[];                       -- of items that were there: number, or null
  verdicts text[];
  refused  int[] := '{}';                  -- calls with a conflict, or over a ceiling
  opposed  int[] := '{}';                  -- items in conflict
  turned   int[] := '{}';                  -- calls over a ceiling ...
  whys     text[] := '{}';                 -- ... and over which
  over     record;
  flagged  bigint := 0;
BEGIN
  PERFORM redrive.check_environment(env);
  IF mode & 12 > 0 THEN
    PERFORM set_config('lock_timeout', CASE WHEN mode & 4 = 4 THEN '50ms' ELSE '1s' END, true);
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
      WITH k AS MATERIALIZED (
        SELECT * FROM ROWS FROM (json_to_recordset(kinds::json) AS (
          handler text, tenant text, scope text, destination text, content_type text, envelope_version int,
          route bigint, flow bigint, share bigint, priority int, hold int, policy_version bigint,
          max_attempts int, max_age bigint, due bigint, delay bigint)) WITH ORDINALITY
      ), item AS MATERIALIZED (
        SELECT nextval('redrive.delivery_seq') AS seq, i.kind, i.o, i.key,
               substr(ids, 16 * i.o::int - 15, 16) AS delivery_id,
               substr(hashes, wide * (i.o::int - 1) + 1, wide) AS payload_hash,
               substr(payloads, coalesce(ends[i.o - 1], 0) + 1, i.stop - coalesce(ends[i.o - 1], 0)) AS payload
        FROM ROWS FROM (unnest(kind), unnest(ends), json_array_elements_text(keys::json))
             WITH ORDINALITY i (kind, stop, key, o)
      ), new AS (
        INSERT INTO redrive.identity (seq, first_seen, delivery_id, payload_hash)
        SELECT i.seq, now_us, i.delivery_id, i.payload_hash FROM item i
        WHERE refused = '{}' OR calls[i.o] <> ALL (refused)
        ORDER BY i.delivery_id, i.o
        ON CONFLICT (delivery_id) DO NOTHING
        RETURNING identity.seq
      ), due AS MATERIALIZED (
        SELECT i.*, k.*, coalesce(k.due, now_us + coalesce(k.delay, 0)) AS available_at,
               -- Waiting for its hour is not ageing: the age budget runs from the moment the work is due.
               greatest(coalesce(k.due, now_us + coalesce(k.delay, 0)), now_us) + k.max_age AS deadline_at
        FROM new JOIN item i ON i.seq = new.seq JOIN k ON k.ordinality = i.kind
        ORDER BY i.seq
      ), fact AS (
        INSERT INTO redrive.delivery (seq, policy_version, deadline_at, first_queued_at, first_due_at, max_attempts,
                                       envelope_version, first_hold, delivery_id, payload_hash, handler, tenant, scope,
                                       destination, key, content_type, payload)
        SELECT d.seq, d.policy_version, d.deadline_at, now_us, d.available_at, d.max_attempts, d.envelope_version,
               coalesce(d.hold, 0), d.delivery_id, d.payload_hash, d.handler, d.tenant, d.scope,
               coalesce(d.destination, ''), d.key, d.content_type, d.payload
        FROM due d
      ), state AS (
        INSERT INTO redrive.delivery_state (seq, route, flow, share, deadline_at, available_at, fence, generation,
                                             attempt, max_attempts, lane, priority, disposition, hold, stage)
        SELECT d.seq, d.route, d.flow, coalesce(d.share, redrive.share_of(d.tenant)), d.deadline_at, d.available_at,
               0, 0, 0, d.max_attempts, 0, d.priority, 0, coalesce(d.hold, 0), (d.available_at > now_us)::int
        FROM due d
      )
      SELECT array_agg(i.seq ORDER BY i.o), (SELECT array_agg(new.seq) FROM new) INTO dealt, fresh FROM item i;
      IF coalesce(cardinality(fresh), 0) < n THEN
        -- Some were there. Another statement, so that it sees what was committed while the insert waited.
        fresh := coalesce(fresh, '{}');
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
        -- gone: retention took the row that was in the way.
        IF EXISTS (SELECT 1 FROM unnest(verdicts, calls) v (decided, call)
                   WHERE v.decided = 'gone' OR (v.decided = 'conflict' AND v.call <> ALL (refused))) THEN
          opposed := ARRAY(SELECT v.o FROM unnest(verdicts) WITH ORDINALITY v (decided, o) WHERE v.decided = 'conflict');
          refused := refused || ARRAY(SELECT DISTINCT v.call FROM unnest(verdicts, calls) v (decided, call)
                                      WHERE v.decided = 'conflict' AND v.call <> ALL (refused));
          RAISE EXCEPTION USING ERRCODE = 'RD001';
        END IF;
      END IF;
      IF ceilings AND redrive.ceilings_1() THEN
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
          -- The same work once more in a later call: it would be new without this one, and refused in its turn.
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
    EXCEPTION WHEN SQLSTATE 'RD001' THEN
      NULL;  -- undone; again, without the calls that are refused
    END;
  END LOOP;
  IF mode & 2 = 2 THEN
    PERFORM pg_notify('redrive', '');
  END IF;
  -- In a caller's transaction the library counts, since that may be rolled back.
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


CREATE FUNCTION redrive.admit_1(of_seqs bigint[], of_calls integer[], now_us bigint) RETURNS TABLE(call integer, seq bigint, kind integer, name text, ceiling bigint, waiting bigint, needed bigint, room_us bigint, called text, opens_at bigint, measured boolean)
    LANGUAGE plpgsql STABLE SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    AS $$
#variable_conflict use_column
DECLARE
  line   record;                           -- what one ceiling counts: of one handler, flow or tenant
  asks   record;
  before bigint;                           -- that waited there before these
  left_at bigint[] := '{}';                -- for each line that refuses: how much room is left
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
      -- Where nobody knows: once every worker has looked for work again.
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
  SET leased_until = greatest(s.leased_until, now_us + lease_us)   -- the worker counts from this answer on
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
    LANGUAGE sql IMMUTABLE
    AS $$
  SELECT coalesce(array_agg(k.done OR (k.route = of_route AND k.lane = of_lane) ORDER BY k.o), '{}')
  FROM unnest(k_done, k_route, k_lane) WITH ORDINALITY k (done, route, lane, o)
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
    PERFORM redrive.bad_input('items must be an array', 'give an array of objects');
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
      PERFORM redrive.bad_input(place || 'this is not an object',
                                 'give an object with ' || array_to_string(known, ', '));
    ELSIF NOT members <@ known THEN
      PERFORM redrive.bad_input(place || 'there is a member that is not known', 'known are ' ||
                                 array_to_string(known, ', '));
    ELSIF (SELECT count(DISTINCT m) FROM unnest(members) AS m) < cardinality(members) THEN
      PERFORM redrive.bad_input(place || 'there is a member twice');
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
    PERFORM redrive.bad_input(place || 'give payload or body, one of the two',
                               'payload is a JSON value; body is bytes, sent as they are');
  ELSIF payload IS NOT NULL THEN
    RETURN redrive.utf8(redrive.canonical_json(payload, place || 'the payload'));
  ELSIF is_json THEN
    BEGIN
      value := convert_from(body, 'UTF8')::json;
    EXCEPTION WHEN character_not_in_repertoire OR invalid_text_representation OR statement_too_complex THEN
      PERFORM redrive.bad_input(place || 'the body is not JSON in UTF-8', 'send JSON, or say another content_type');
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
    PERFORM redrive.bad_input(param || ' must be a string', 'give a JSON value as payload');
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
  shift  integer;                          -- the number is 0.digits times ten to this
BEGIN
  BEGIN
    number := abs(token::float8);
  EXCEPTION WHEN numeric_value_out_of_range THEN
    -- Zero or beyond all doubles, by the place of the first digit that counts.
    SELECT ltrim(m[1], '0'), coalesce(m[2], ''), coalesce(m[3], '0')::numeric INTO shown, digits, power
    FROM regexp_match(token, '^-?([0-9]+)(?:[.]([0-9]+))?(?:[eE]([-+]?[0-9]+))?$') AS m;
    IF power + (CASE shown WHEN '' THEN length(ltrim(digits, '0')) - length(digits) ELSE length(shown) END) < 0 THEN
      RETURN sign || '0.0';
    END IF;
    PERFORM redrive.bad_input(what || ' holds a number that is not finite as a double', 'give it as a string');
  END;
  IF number = 0 THEN
    RETURN sign || '0.0';
  END IF;
  shown := number::text;
  -- From 1e40 on, no 17 digits are half way: five to the power that they would need does not fit into a double.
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
      -- The plain values are written here: a call for each would be most of the work.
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
        PERFORM redrive.bad_input(what || ' has an object with a key twice',
                                   'two readers may disagree on which counts');
      END IF;
      RETURN '{' || coalesce(result, '') || '}';
    ELSE
      IF token ~ '[.eE]' THEN
        RETURN redrive.canonical_float(token, what);
      END IF;
      -- 8192 bits.
      IF length(token) > 2466 AND length(ltrim(token, '-')) > 2466 THEN
        PERFORM redrive.bad_input(what || ' holds an integer of too many digits', 'give it as a string');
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
    SELECT now_us, p.leased_until, p.kind, p.name, 'half_open', 'its time was over: one delivery tries it'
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
    PERFORM redrive.bad_input(param || ' must not be empty', 'give 1 to 200 characters');
  ELSIF length(value) > 200 THEN
    PERFORM redrive.bad_input(param || ' is longer than 200 characters', 'give 1 to 200 characters');
  ELSIF value COLLATE "C" ~ controls THEN
    PERFORM redrive.bad_input(param || ' contains a control character', 'remove it: names are shown to people');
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
  PERFORM redrive.bad_input(param || ' is not a name',
    'it may hold ASCII letters, digits and _ . : - only, and begins with a letter, digit or _');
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
    -- disposition + 0: else the planner may prefer the index on live rows to the key.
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
  SELECT d.event_seq, d.seq, d.delivery_id FROM redrive.delivery d WHERE d.event_seq = ANY (events);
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
  ten_years    CONSTANT bigint := 315360000000000;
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
    PERFORM redrive.bad_input(place || 'webhooks are published, not enqueued', 'use publish()');
  ELSIF priority IS NULL OR priority NOT BETWEEN 0 AND 3 THEN
    PERFORM redrive.bad_input(place || 'priority must be 0, 1, 2 or 3');
  ELSIF delay IS NOT NULL AND at IS NOT NULL THEN
    PERFORM redrive.bad_input(place || 'both delay and at are given', 'give one of the two');
  END IF;
  SELECT h.envelope_version, h.policy_version, h.max_attempts, h.max_age
  INTO envelope, policy_version, max_attempts, max_age
  FROM redrive.handler AS h WHERE h.handler = delivery_of.handler;
  IF policy IS NOT NULL AND json_typeof(policy) <> 'null' THEN
    SELECT p.spec, p.version, p.max_attempts, p.max_age INTO spec, policy_version, max_attempts, max_age
    FROM redrive.policy_of(policy, place || 'policy') AS p;
  ELSIF policy_version IS NULL THEN
    PERFORM redrive.bad_input(place || 'no worker has registered a handler "' || handler || '"',
      'check its name, start a worker that has it, or pass the policy that this job is to have; {} is the default one');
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
      PERFORM redrive.bad_input(place || 'at is longer than ten years from now');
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
    PERFORM redrive.bad_input(place || 'the content type is not one', 'for example application/json');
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
         CASE WHEN waiting > ceiling THEN 'more than ' || ceiling ELSE waiting::text END || ' waited, ' ||
         ceiling || ' may'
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
    PERFORM redrive.bad_input('this is not a ' || prefix || '_ ID',
                               'expected is ' || prefix || '_ and 26 characters of base32');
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
BEGIN
  SELECT array_agg(coalesce(x.state, 0) ORDER BY c.o), array_agg(coalesce(x.weight, 1) ORDER BY c.o),
         array_agg(x.limits ORDER BY c.o), array_agg(x.opens_at ORDER BY c.o)
  INTO states, weights, limits, opens
  FROM unnest(f_share, f_flow) WITH ORDINALITY c (share, flow, o)
  LEFT JOIN LATERAL (
    SELECT CASE WHEN count(d.handler) = 0 THEN 3 ELSE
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


CREATE FUNCTION redrive.instant_of(member json, param text) RETURNS timestamp with time zone
    LANGUAGE plpgsql STABLE
    AS $_$
DECLARE
  shown text := redrive.text_of(member, param);
BEGIN
  IF shown !~* ('^[0-9]{4}-[0-9]{2}-[0-9]{2}[t ][0-9]{2}:[0-9]{2}(:[0-9]{2}([.][0-9]{1,6})?)?'
                || '(z|[+-][0-9]{2}(:?[0-9]{2})?)$') THEN
    PERFORM redrive.bad_input(param || ' is not a time with a zone', 'for example 2026-01-31T12:00:00Z');
  END IF;
  RETURN shown::timestamptz;
EXCEPTION WHEN datetime_field_overflow OR invalid_datetime_format THEN
  PERFORM redrive.bad_input(param || ' is not a time', 'for example 2026-01-31T12:00:00Z');
END
$_$;


CREATE FUNCTION redrive.instant_us(value timestamp with time zone, param text) RETURNS bigint
    LANGUAGE plpgsql IMMUTABLE
    AS $$
BEGIN
  IF NOT isfinite(value) THEN
    PERFORM redrive.bad_input(param || ' is not a point in time', 'give a finite time');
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
  PERFORM redrive.bad_input(param || ' is not a length of time', 'give seconds, or text such as 15 minutes');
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
    PERFORM redrive.bad_input(what || ' holds a lone surrogate, which is not text');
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
      'give the work its natural identity; for work that has none, a random UUID as a string');
  END IF;
  encoded := CASE WHEN left(token, 1) = '[' THEN redrive.key_part(key, 1)
                  ELSE redrive.item('l', redrive.key_part(key, 1)) END;
  IF octet_length(encoded) > 4096 THEN
    PERFORM redrive.bad_input(param || ' is longer than 4096 encoded bytes', 'a longer one is a payload in disguise');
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
                                   'give other numbers as strings');
      END IF;
      IF length(token) > 79 THEN
        PERFORM redrive.bad_input('an integer key part is limited to 256 bits', 'give it as a string');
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
    LANGUAGE sql STABLE
    AS $$
  SELECT coalesce(array_agg(r.route ORDER BY l.lane = 0, r.o, l.lane DESC), '{}'),
         coalesce(array_agg(l.lane ORDER BY l.lane = 0, r.o, l.lane DESC), '{}')
  FROM unnest(of_routes) WITH ORDINALITY r (route, o) CROSS JOIN generate_series(0, 2) l (lane)
  WHERE (SELECT s.share FROM redrive.delivery_state s
         WHERE s.disposition = 0 AND s.hold = 0 AND s.stage = 0 AND s.route = r.route AND s.lane = l.lane
         ORDER BY s.share LIMIT 1) IS NOT NULL
$$;


CREATE FUNCTION redrive.member_of(members text[], vals json[], name text) RETURNS json
    LANGUAGE sql IMMUTABLE
    AS $$
  SELECT vals[array_position(members, name)]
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
END
$$;


CREATE FUNCTION redrive.number_of(id bytea) RETURNS bigint
    LANGUAGE sql IMMUTABLE PARALLEL SAFE
    AS $$
  SELECT ('x' || encode(substr(id, 1, 8), 'hex'))::bit(64)::bigint >> 1 & 9223372036854775807
$$;


CREATE FUNCTION redrive.opens_1(of_gates bigint[], now_us bigint, OUT open_at bigint, OUT full_up boolean) RETURNS record
    LANGUAGE sql STABLE
    AS $$
  SELECT min(CASE WHEN g.interval_ns IS NOT NULL AND g.tat_ns > now_us * 1000 + (g.burst - 1) * g.interval_ns
                  THEN (g.tat_ns - (g.burst - greatest(1, least(g.burst, 50000000 / g.interval_ns))) * g.interval_ns + 999) / 1000
                  ELSE now_us + 100000 END),
         coalesce(bool_or(g.concurrency IS NOT NULL), false)
  FROM redrive.gate g WHERE g.gate = ANY (of_gates)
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
    PERFORM redrive.bad_input('a number in a key must be an integer', 'give a fraction as text');
  END IF;
  IF abs(value) >= 115792089237316195423570985008687907853269984665640564039457584007913129639936 THEN
    PERFORM redrive.bad_input('an integer key part is limited to 256 bits', 'give it as text');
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
  tight bigint[] := '{}'; best bigint; g bigint; total bigint := 0;
BEGIN
  FOR i IN 1 .. cardinality(f_state) LOOP
    CONTINUE WHEN f_state[i] >= 2;
    IF f_limits[i] IS NULL THEN
      RETURN mine;
    END IF;
    best := NULL;
    FOREACH g IN ARRAY string_to_array(f_limits[i], ',')::bigint[] LOOP
      IF best IS NULL OR g_rooms[array_position(g_gates, g)] < g_rooms[array_position(g_gates, best)] THEN
        best := g;
      END IF;
    END LOOP;
    IF best <> ALL (tight) THEN
      tight := tight || best;
      total := total + g_rooms[array_position(g_gates, best)];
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
  values_of jsonb := '{"base": 1000000, "cap": 900000000, "factor": 2.0, "floor": 0, "jitter": "full",
    "max_age": 86400000000, "max_attempts": 7, "on_unknown": "retry", "retry_after_cap": 86400000000}';
  name      text;
  most      CONSTANT bigint := 316224000000000;    -- 3660 days
BEGIN
  IF json_typeof(given) <> 'object' THEN
    PERFORM redrive.bad_input(param || ' must be an object',
                               'give the fields of Policy, for example {"max_attempts": 5}');
  END IF;
  FOR name IN SELECT key FROM json_each(given) WHERE NOT values_of ? key LOOP
    PERFORM redrive.bad_input(param || ' has a field that no policy has', 'the fields are ' ||
      (SELECT string_agg(f, ', ' ORDER BY f COLLATE "C") FROM jsonb_object_keys(values_of) AS f));
  END LOOP;
  values_of := values_of || given::jsonb;
  FOREACH name IN ARRAY ARRAY['base', 'cap', 'floor', 'max_age', 'max_attempts', 'retry_after_cap'] LOOP
    IF jsonb_typeof(values_of -> name) <> 'number' OR values_of ->> name !~ '^-?[0-9]+$' THEN
      PERFORM redrive.bad_input(param || ': ' || name || ' must be an integer', 'times are microseconds');
    ELSIF (values_of ->> name)::numeric NOT BETWEEN
        (name IN ('max_age', 'max_attempts'))::integer AND
        (CASE name WHEN 'max_attempts' THEN 1000 ELSE most END) THEN
      PERFORM redrive.bad_input(param || ': ' || name || ' is out of range',
        CASE name WHEN 'max_attempts' THEN 'give 1 to 1000' ELSE 'give at most ten years, in microseconds' END);
    END IF;
  END LOOP;
  IF (values_of ->> 'floor')::bigint > (values_of ->> 'cap')::bigint THEN
    PERFORM redrive.bad_input(param || ': floor must not be more than cap');
  ELSIF jsonb_typeof(values_of -> 'factor') <> 'number' OR (values_of ->> 'factor')::numeric NOT BETWEEN 1 AND 1000 THEN
    PERFORM redrive.bad_input(param || ': factor must be 1 to 1000');
  ELSIF coalesce(values_of ->> 'jitter', '') NOT IN ('full', 'equal', 'none') THEN
    PERFORM redrive.bad_input(param || ': jitter must be full, equal or none');
  ELSIF coalesce(values_of ->> 'on_unknown', '') NOT IN ('retry', 'hold', 'confirm') THEN
    PERFORM redrive.bad_input(param || ': on_unknown must be retry, hold or confirm');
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
  made_events bigint[];                    -- the new deliveries: events, numbers, IDs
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
               occurred_at bigint)) WITH ORDINALITY
             h (key, type, tenant, scope, content_type, envelope_version, occurred_at, o)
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
        SELECT h.event_seq, now_us, h.occurred_at, h.envelope_version, coalesce(f.width, 0), h.event_id, h.key, h.type,
               h.tenant, h.scope, h.content_type, h.payload_hash, h.payload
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
              FROM new JOIN head h ON h.event_seq = new.event_seq
              JOIN subscriber s ON s.tenant = h.tenant AND s.type = h.type AND s.version = h.envelope_version
              ORDER BY h.o, s.destination_id) w
      ), taken AS (
        INSERT INTO redrive.identity (seq, first_seen, delivery_id, payload_hash)
        SELECT i.seq, now_us, i.delivery_id, i.payload_hash FROM item i ORDER BY i.delivery_id
        ON CONFLICT (delivery_id) DO NOTHING
        RETURNING identity.seq
      ), fact AS (
        INSERT INTO redrive.delivery (seq, event_seq, policy_version, deadline_at, first_queued_at, first_due_at,
                                       max_attempts, envelope_version, first_hold, delivery_id, payload_hash, handler,
                                       tenant, scope, destination, key, content_type)
        SELECT i.seq, i.event_seq, i.policy_version, i.deadline_at, now_us, now_us, i.max_attempts, i.envelope_version,
               i.hold, i.delivery_id, i.payload_hash, 'webhook', i.tenant, i.scope, i.destination_id, i.key,
               i.content_type
        FROM taken JOIN item i ON i.seq = taken.seq ORDER BY i.seq
      ), state AS (
        INSERT INTO redrive.delivery_state (seq, route, flow, share, deadline_at, available_at, fence, generation,
                                             attempt, max_attempts, lane, priority, disposition, hold, stage)
        SELECT i.seq, i.route, i.flow, i.share, i.deadline_at, now_us, 0, 0, 0, i.max_attempts, 0, 2, 0, i.hold, 0
        FROM taken JOIN item i ON i.seq = taken.seq ORDER BY i.seq
      )
      SELECT array_agg(h.event_seq ORDER BY h.o), (SELECT array_agg(new.event_seq) FROM new), m.events, m.seqs, m.ids
      INTO dealt, fresh, made_events, made_seqs, made_ids
      FROM head h CROSS JOIN (
        SELECT array_agg(i.event_seq) AS events, array_agg(i.seq) AS seqs, array_agg(i.delivery_id) AS ids
        FROM taken JOIN item i ON i.seq = taken.seq) m
      GROUP BY m.events, m.seqs, m.ids;
      IF coalesce(cardinality(fresh), 0) < n THEN
        fresh := coalesce(fresh, '{}');
        SELECT array_agg(x.event_seq ORDER BY i.o),
               array_agg(CASE WHEN i.o = ANY (opposed)
                                OR ((x.payload_hash <> substr(hashes, wide * (i.o::int - 1) + 1, wide)
                                     OR x.event_type <> heads::json -> (i.o::int - 1) ->> 'type')
                                    AND NOT i.seq = ANY (fresh)) THEN 'conflict'
                              WHEN i.seq = ANY (fresh) OR calls[i.o] = ANY (refused) AND x.event_seq IS NULL THEN 'created'
                              WHEN x.event_seq IS NULL THEN 'gone'
                              WHEN mode & 1 = 1 AND x.accepted_at >= again_us THEN 'again'
                              ELSE 'duplicate' END ORDER BY i.o)
        INTO known, verdicts
        FROM unnest(dealt) WITH ORDINALITY i (seq, o)
        LEFT JOIN redrive.known_events_1(ids) x ON x.o = i.o;
        -- gone: retention took the row that was in the way.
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
  -- In a caller's transaction the library counts, since that may be rolled back.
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
  -- A repeat is noted with every delivery that the first publish made.
  PERFORM redrive.note_repeats_1(array_agg(d.seq ORDER BY u.o, d.seq), array_agg(u.decided ORDER BY u.o, d.seq),
                                  now_us, publish_2.path, publish_2.producer)
  FROM unnest(known, verdicts, calls) WITH ORDINALITY u (seq, decided, call, o)
  JOIN redrive.deliveries_of_1(known) d ON d.event_seq = u.seq
  WHERE u.decided = 'conflict' OR (u.decided = 'duplicate' AND u.call <> ALL (refused))
  HAVING count(*) > 0;
  -- One that went to nobody has no delivery to be noted with.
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
    LANGUAGE sql
    AS $$
  UPDATE redrive.delivery_state s SET stage = 1
  WHERE s.stage = 0 AND s.disposition + 0 = 0 AND s.ctid = ANY (ARRAY(
    SELECT early.ctid FROM unnest(shares, flows) c (share, flow) CROSS JOIN LATERAL (
      SELECT s.ctid FROM redrive.delivery_state s
      WHERE s.disposition = 0 AND s.hold = 0 AND s.stage = 0 AND s.route = of_route AND s.lane = of_lane
        AND s.share = c.share AND s.flow BETWEEN c.flow AND c.flow AND s.available_at > now_us
      ORDER BY s.flow, s.priority, s.available_at LIMIT 500 FOR UPDATE SKIP LOCKED) early))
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


CREATE FUNCTION redrive.reserve_1(by_worker integer, of_routes bigint[], lows bigint[], want integer, lease_us bigint, since bigint, lost boolean) RETURNS TABLE(seq bigint, delivery_id bytea, handler text, tenant text, scope text, destination text, generation integer, attempt integer, max_attempts integer, deadline_at bigint, fence bigint, started_at bigint, leased_until bigint, deferrals integer, ambiguous boolean, envelope_version integer, content_type text, payload bytea, payload_hash bytea, policy_version bigint, event_id bytea, event_type text, occurred_at bigint, available_at bigint)
    LANGUAGE plpgsql
    AS $$
#variable_conflict use_column
DECLARE
  -- Anywhere: these workers keep no place in the turns.
  begin_at bigint := (random() * 9.2e18)::bigint;
  alone    boolean;
BEGIN
  FOREACH alone IN ARRAY '{false,true}'::boolean[] LOOP
    EXIT WHEN alone AND EXISTS (SELECT 1 FROM redrive.worker w
                                WHERE w.slots > 0 AND w.stopped_at IS NULL AND w.seen_at > redrive.clock_us() - 120000000);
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
    SET lock_timeout TO '5s'
    AS $$
#variable_conflict use_column
DECLARE
  spread  int;                             -- shares, or flows of one share, in one step
  now_us  bigint;
  began   bigint;
  waited  bigint := 0;
  got     tid[] := '{}';
  want    int := fresh + retries + redrives;
  total   int := 0;
  hops    int := 0;
  far     int;                             -- so many flows are looked at
  gated   boolean;
  limited boolean;
  cut     boolean := false;                -- the look ended before it came full circle
  open_at bigint := 9223372036854775807;   -- when what is closed now may open
  closed  boolean := false;                -- something was
  full_up boolean := false;                -- a limit on concurrency was in the way
  of_route bigint; of_lane int; mine int; left_over int; quantum int; turn int; n int;
  first_share bigint; from_share bigint; around boolean; circle boolean; step int; taken int; whole int; at bigint;
  shares  bigint[];
  -- the candidates of one step, flow by flow
  f_share bigint[]; f_flow bigint[]; f_several boolean[]; f_head tid[]; f_quota int[]; f_turn int[];
  f_state int[]; f_weight int[]; f_limits text[]; f_opens bigint[];
  r_ctid  tid[]; r_seq bigint[]; counts int[]; l_flows bigint[]; l_ats bigint[]; s_share bigint[]; s_flow bigint[];
  -- all candidates that gave what they were asked for, and may have more
  k_route bigint[] := '{}'; k_lane int[] := '{}'; k_share bigint[] := '{}'; k_flow bigint[] := '{}';
  k_done  boolean[] := '{}'; k_limits text[] := '{}';
  g_gates bigint[] := '{}'; g_rooms int[] := '{}'; g_used int[] := '{}';
  g_spent bigint[] := '{}';                -- gates in the way of what was found
  p_seq   bigint[] := '{}'; p_limits text[] := '{}';    -- reservations under gates
  s_at    jsonb := '[]'; s_flows bigint[] := '{}'; s_probes bigint[] := '{}';
  s_low_flows bigint[] := '{}'; s_low_ats bigint[] := '{}';
  asked   bigint[]; ids bigint[]; room int; i int; g bigint; p int; last_share bigint; in_share int;
  alone   boolean := false;
  l_route bigint[]; l_lane int[];          -- the lines to ask: a route and a lane each
  nth     int := 0;
  known   int;                             -- so many; what comes after them is asked again
  held_down boolean;                       -- to its number
  early   bigint[] := '{}';                -- leased before the end, since their lane was looked at again
  second  int := retries + redrives; some_left boolean; amount int; held int; before int; then_share bigint; then_left int;
BEGIN
  -- Whoever changes gates takes it exclusively: nothing starts against what was decided before it commits.
  PERFORM pg_advisory_xact_lock_shared(redrive.gates_key());
  now_us := greatest(redrive.clock_us(), since + 1);
  IF lost THEN
    RETURN QUERY SELECT a.*, NULL::text FROM redrive.adopt_1(by_worker, lease_us, since) a;
    IF FOUND THEN
      RETURN;
    END IF;
  END IF;
  gated := EXISTS (SELECT 1 FROM redrive.gate);
  far := CASE WHEN gated THEN 512 ELSE 512 + want END;
  IF gated THEN
    SELECT greatest(x.paused_until, x.blocked_until) INTO at FROM redrive.gate x WHERE x.kind = 0 AND x.name = '';
    IF at > now_us THEN
      want := 0;                           -- nothing is had, whatever there is
      closed := true;
      open_at := at;
    END IF;
  END IF;

  -- What has slept long enough gets in line.
  r_ctid := ARRAY(SELECT s.ctid FROM redrive.delivery_state s
                  WHERE s.disposition = 0 AND s.hold = 0 AND s.stage = 1 AND s.available_at <= now_us
                  ORDER BY s.available_at, s.seq LIMIT 1000 FOR UPDATE SKIP LOCKED);
  IF r_ctid <> '{}' THEN
    UPDATE redrive.delivery_state s SET stage = 0
    WHERE s.ctid = ANY (r_ctid) AND s.disposition + 0 = 0 AND s.hold = 0 AND s.stage = 1;
  END IF;

  -- Redrives and retries of every route, by their numbers; fresh work; and again what was held down to its number.
  IF solo THEN
    l_route := of_routes;
    l_lane := array_fill(0, ARRAY[cardinality(of_routes)]);
  ELSE
    SELECT l.l_route, l.l_lane INTO l_route, l_lane FROM redrive.lines_1(of_routes) l;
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
      -- What is ours leaves the line; and of this lane all is asked anew, from where it has come to by now.
      flow_lines := flow_lines || ARRAY(SELECT s_flows[3 * x + 1] FROM generate_series(0, cardinality(s_flows) / 3 - 1) x);
      flow_shares := flow_shares || ARRAY(SELECT s_flows[3 * x + 2] FROM generate_series(0, cardinality(s_flows) / 3 - 1) x);
      flow_flows := flow_flows || ARRAY(SELECT s_flows[3 * x + 3] FROM generate_series(0, cardinality(s_flows) / 3 - 1) x);
      k_done := redrive.asked_anew_1(k_done, k_route, k_lane, of_route, of_lane);
      early := early || redrive.lease_1(by_worker, got, now_us, lease_us);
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
    from_share := first_share - (left_over > 0)::int;    -- its turn is not over
    around := false;
    circle := false;
    step := 0;
    whole := mine;
    last_share := NULL;
    turn := 0;
    LOOP
      step := step + 1;
      spread := CASE WHEN gated THEN 80 ELSE least(512, mine) END;
      -- The next shares in turn.
      IF solo THEN
        SELECT array_agg(s.seq), array_agg(s.flow) INTO shares, f_flow FROM (
          SELECT s.seq, s.flow FROM redrive.delivery_state s
          WHERE s.disposition = 0 AND s.hold = 0 AND s.stage = 2 AND s.route = of_route AND s.available_at <= now_us
          ORDER BY s.available_at, s.seq LIMIT 256) s;
        circle := true;
        f_share := shares;
        f_several := array_fill(false, ARRAY[coalesce(cardinality(shares), 0)]);
        EXIT WHEN shares IS NULL;
      ELSE
        SELECT t.f_share, t.f_flow, t.f_several, t.f_head, t.from_share, t.around, t.circle, t.some_left
        INTO f_share, f_flow, f_several, f_head, from_share, around, circle, some_left
        FROM redrive.turns_1(of_route, of_lane, first_share - (left_over > 0)::int, from_share, around, spread,
                              flow_lines, flow_shares, flow_flows) t;
        cut := cut OR some_left;
        EXIT WHEN f_share IS NULL;    -- somebody else took it all meanwhile
      END IF;
      hops := hops + cardinality(f_share);

      -- What stands over them.
      limited := false;
      f_weight := NULL;
      IF gated THEN
        SELECT g.states, g.weights, g.limits, g.opens INTO f_state, f_weight, f_limits, f_opens
        FROM redrive.gates_over_1(of_route, of_lane, f_share, f_flow, now_us, solo) g;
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
          began := redrive.clock_us();
          IF g_gates = '{}' THEN
            ids := ARRAY(SELECT x.gate FROM redrive.gate x WHERE x.gate = ANY (asked) ORDER BY x.gate FOR UPDATE);
          ELSE
            -- Holding some already, waiting for more could wait in a circle.
            ids := ARRAY(SELECT x.gate FROM redrive.gate x WHERE x.gate = ANY (asked) ORDER BY x.gate
                         FOR UPDATE SKIP LOCKED);
          END IF;
          waited := waited + redrive.clock_us() - began;
          now_us := greatest(now_us, redrive.clock_us());
          FOR g, room IN
            SELECT a.gate, coalesce(r.room, 0)
            FROM unnest(asked) a (gate) LEFT JOIN redrive.gate_rooms_1(ids, now_us, want) r ON r.gate = a.gate
          LOOP
            g_gates := g_gates || g;
            g_rooms := g_rooms || room;
            g_used := g_used || 0;
          END LOOP;
        END IF;
      END IF;

      -- How much each may have.
      amount := mine;
      IF limited THEN
        -- No more is dealt out than the gates let through together: else the first in turn would have all of it.
        amount := redrive.passable_1(f_limits, f_state, g_gates, g_rooms, mine);
      END IF;
      SELECT t.f_turn, t.f_quota, t.then_share, t.then_left INTO f_turn, f_quota, then_share, then_left
      FROM redrive.deal_1(f_share, f_weight, f_state, first_share, CASE WHEN solo THEN 0 ELSE left_over END, amount,
                           CASE WHEN solo THEN 1 ELSE greatest(1, CASE WHEN gated THEN whole ELSE mine END / spread) END,
                           circle AND step = 1 AND NOT solo, f_head IS NOT NULL AND NOT gated) t;

      -- Take it.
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
                -- Kept back only because others have just used it up: it is next.
                held := CASE WHEN g_rooms[p] <= 0 AND g_used[p] > 0 THEN coalesce(held, i) ELSE held END;
              END IF;
            END LOOP;
          END IF;
          r_ctid := NULL;
          IF turn > 0 THEN
            IF solo THEN
              SELECT array_agg(d.ctid), array_agg(d.seq) INTO r_ctid, r_seq FROM (
                SELECT s.ctid, s.seq FROM redrive.delivery_state s
                WHERE s.seq = f_share[i] AND s.disposition + 0 = 0 AND s.hold + 0 = 0 AND s.stage + 0 = 2
                  AND s.available_at <= now_us AND s.deadline_at > now_us
                FOR UPDATE SKIP LOCKED) d;
            ELSE
              SELECT array_agg(d.ctid), array_agg(d.seq) INTO r_ctid, r_seq FROM (
                SELECT s.ctid, s.seq FROM redrive.delivery_state s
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
        FROM redrive.take_1(of_route, of_lane, f_share, f_flow, f_quota, f_head, mine, now_us, low_flows, low_ats) t;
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
        -- Whose turn it was last, and what is left of it.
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
            -- A flow that gives nothing (others hold it, or it is too old) must not hide the next one.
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
            PERFORM redrive.put_to_sleep_1(of_route, of_lane, s_share, s_flow, now_us);
          END IF;
        END IF;
      END IF;
      IF mine > 0 AND circle AND NOT solo AND some_left AND hops < far THEN
        -- Another round, of the flows after those. What is ours leaves the line before.
        k_done := redrive.asked_anew_1(k_done, k_route, k_lane, of_route, of_lane);
        early := early || redrive.lease_1(by_worker, got, now_us, lease_us);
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
    IF held_down AND mine <= 0 THEN    -- else it had no more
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

  -- What nobody else wants goes to whoever has more.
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
      -- Those that are ours already stand in line, locked by us.
      SELECT array_agg(d.ctid), array_agg(d.seq) INTO r_ctid, r_seq FROM (
        SELECT s.ctid, s.seq FROM redrive.delivery_state s
        WHERE s.disposition = 0 AND s.hold = 0 AND s.stage = 0 AND s.route = k_route[i] AND s.lane = k_lane[i]
          AND s.share = k_share[i] AND s.flow BETWEEN k_flow[i] AND k_flow[i] AND s.available_at <= now_us
          AND s.deadline_at > now_us AND s.ctid <> ALL (got)
        ORDER BY s.flow, s.priority, s.available_at, s.seq LIMIT turn FOR UPDATE SKIP LOCKED) d;
      n := coalesce(cardinality(r_ctid), 0);
      CONTINUE WHEN n = 0;
      got := got || r_ctid;
      total := total + n;
      IF total >= want THEN
        -- Whoever had the last of it is not the first to have more the next time.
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
    early := early || redrive.lease_1(by_worker, got, now_us, lease_us);
    RETURN QUERY SELECT l.*, NULL::text FROM redrive.leases_1(early) l;
  ELSIF got <> '{}' THEN
    -- By place: the rows are locked, so that nobody moves them.
    RETURN QUERY
    WITH s AS (
      UPDATE redrive.delivery_state s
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
                ELSE (SELECT h.policy_version FROM redrive.generation h
                      WHERE h.seq = s.seq AND h.generation = s.generation) END,
           e.event_id, e.event_type, e.occurred_at, s.available_at, NULL::text
    FROM s JOIN redrive.delivery d ON d.seq = s.seq LEFT JOIN redrive.event e ON e.event_seq = d.event_seq
    ORDER BY s.priority, s.available_at, s.seq;
  END IF;
  IF p_seq <> '{}' THEN
    s_probes := redrive.charge_1(now_us, g_gates, g_used, p_seq, p_limits);
  END IF;
  IF g_spent <> '{}' THEN
    closed := true;
    SELECT least(open_at, o.open_at), o.full_up INTO open_at, full_up FROM redrive.opens_1(g_spent, now_us) o;
  END IF;
  IF total < want AND NOT solo THEN
    open_at := least(open_at, (SELECT s.available_at FROM redrive.delivery_state s
                               WHERE s.disposition = 0 AND s.hold = 0 AND s.stage = 1
                               ORDER BY s.available_at, s.seq LIMIT 1));
  END IF;
  IF NOT solo THEN
    FOREACH of_route IN ARRAY of_routes LOOP
      alone := alone OR (SELECT s.available_at FROM redrive.delivery_state s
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
    -- In the places of those that others hold, or that are not due, what comes after them.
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
    -- Before those places there may be something by now. What is locked already comes again.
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
      counts := counts[1:places[most]];    -- the others were not looked at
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
  served bigint[]; served_flow bigint[];   -- in the order of the shares: the last flow of each that had its turn
BEGIN
  circle := false;
  some_left := false;
  f_flow := '{}';
  f_head := '{}';
  LOOP
    most := CASE WHEN around THEN last_share ELSE 9223372036854775807 END;
    -- From one flow to the next, but after the second of a tenant to the next tenant. The steps come out as they are made.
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
  -- Their flows, from the one after the last that was served.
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
    -- One more is looked for than is used, to know of it.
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
    PERFORM redrive.bad_input(what || ' holds a lone surrogate, which is not text', 'send valid Unicode');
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
    digest bytea NOT NULL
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


CREATE TABLE redrive.identity (
    seq bigint NOT NULL,
    first_seen bigint NOT NULL,
    purged_at bigint,
    delivery_id bytea NOT NULL,
    payload_hash bytea NOT NULL,
    CONSTRAINT identity_delivery_id_check CHECK ((length(delivery_id) = 16))
);


CREATE TABLE redrive.ledger (
    one smallint DEFAULT 1 NOT NULL,
    environment text NOT NULL,
    created_at bigint NOT NULL,
    registry bigint DEFAULT 0 NOT NULL,
    CONSTRAINT ledger_one_check CHECK ((one = 1))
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
    slots integer DEFAULT 0 NOT NULL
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

INSERT INTO redrive.attempt VALUES (2, 1, 1797895699069171, 1797895699188765, 29143, NULL, NULL, 0, 1, 2, NULL, 0, 16, 'delivered', 'ok', NULL);
INSERT INTO redrive.attempt VALUES (3, 1, 1797895699069171, 1797895699231270, 10946, 10000, 1797895699241392, 0, 1, 2, NULL, 0, 0, 'retryable', 'retry_requested', NULL);
INSERT INTO redrive.attempt VALUES (3, 2, 1797895699254533, 1797895699305002, 2338, NULL, NULL, 0, 2, 2, NULL, 0, 0, 'delivered', 'ok', NULL);
INSERT INTO redrive.attempt VALUES (5, 1, 1797895699556753, 1797895699658583, 157, NULL, NULL, 0, 1, 3, NULL, 0, 0, 'delivered', 'ok', NULL);
INSERT INTO redrive.attempt VALUES (6, 1, 1797895699556753, 1797895699665994, 43, NULL, NULL, 0, 1, 3, NULL, 0, 0, 'no_op', 'nothing_to_do', NULL);
INSERT INTO redrive.attempt VALUES (7, 1, 1797895699556753, 1797895699676014, 24, NULL, NULL, 0, 1, 3, NULL, 0, 0, 'unknown', 'handler_error', NULL);
INSERT INTO redrive.attempt VALUES (15, 1, 1797895699556753, 1797895699699417, 84363, NULL, NULL, 0, 1, 3, 204, 0, 0, 'delivered', 'ok', NULL);
INSERT INTO redrive.attempt VALUES (18, 1, 1797895699556753, 1797895699706286, 1513, 10000, 1797895699716568, 0, 1, 3, NULL, 0, 0, 'retryable', 'retry_requested', NULL);
INSERT INTO redrive.attempt VALUES (16, 1, 1797895699624920, 1797895699729757, 37359, NULL, NULL, 0, 1, 3, 204, 0, 0, 'delivered', 'ok', NULL);
INSERT INTO redrive.attempt VALUES (8, 1, 1797895699721882, 1797895699764689, 14967, NULL, 1797895699765267, 0, 1, 3, NULL, 0, 0, 'retryable', 'handler_error', NULL);
INSERT INTO redrive.attempt VALUES (9, 1, 1797895699721882, 1797895699764689, 99, NULL, NULL, 0, 1, 3, NULL, 0, 0, 'permanent', 'payload_invalid', NULL);
INSERT INTO redrive.attempt VALUES (18, 2, 1797895699775201, 1797895699803729, 395, NULL, NULL, 0, 2, 3, NULL, 0, 0, 'delivered', 'ok', NULL);
INSERT INTO redrive.attempt VALUES (8, 2, 1797895699829338, 1797895699863457, 782, NULL, 1797895699865084, 0, 2, 3, NULL, 0, 0, 'retryable', 'handler_error', NULL);
INSERT INTO redrive.attempt VALUES (8, 3, 1797895699892810, 1797895699927612, 731, NULL, NULL, 0, 3, 3, NULL, 0, 0, 'retryable', 'handler_error', NULL);
INSERT INTO redrive.attempt VALUES (19, 1, 1797895701623713, 1797895701953944, 143818, NULL, NULL, 0, 1, 4, 204, 0, 0, 'delivered', 'ok', NULL);
INSERT INTO redrive.attempt VALUES (20, 1, 1797895705001307, 1797895705231346, 225, 3600000000, 1797899305231422, 0, 1, 5, NULL, 0, 0, 'retryable', 'retry_requested', NULL);
INSERT INTO redrive.attempt VALUES (21, 1, 1797895708886830, 1797895709030880, 295, NULL, NULL, 0, 1, 6, NULL, 0, 0, 'delivered', 'ok', NULL);
INSERT INTO redrive.attempt VALUES (24, 1, 1797895714024585, 1797895714348628, 147152, NULL, NULL, 0, 1, 7, 404, 0, 0, 'permanent', 'http_4xx', NULL);
INSERT INTO redrive.attempt VALUES (25, 1, 1797895714024585, 1797895714440626, 186975, NULL, NULL, 0, 1, 7, 410, 0, 0, 'permanent', 'gone', NULL);


--
-- Data for Name: audit; Type: TABLE DATA; Schema: redrive; Owner: -
--

INSERT INTO redrive.audit VALUES (1, 1797895697491841, 'ann', 'retention.purged', 'ledger', NULL, NULL, '{"delivered":1,"no_op":0,"dead":0,"cancelled":0,"events":0,"identities_forgotten":0,"events_forgotten":0}', '\x8de65e9582c240a88bdf41c13d82dd68ac083ad51ab5b412e5a22989aab2d530');
INSERT INTO redrive.audit VALUES (2, 1797895697780161, 'ann', 'destination.add', 'dst_3b29dm4bmj1efsv7ed05aq7vm1', NULL, NULL, '{"acknowledge":"2xx","allow_http":true,"ca_file":null,"certificate":"permanent","client_cert_file":null,"client_key_file":null,"confirm":null,"duplicate_header":"webhook-duplicate","duplicate_status":null,"excerpt":0,"headers":[],"max_response_body":65536,"overrides":[],"policy":{"base":5000000,"cap":28800000000,"factor":4.0,"floor":1000000,"jitter":"equal","max_age":259200000000,"max_attempts":8,"on_unknown":"retry","retry_after_cap":86400000000},"proxy":null,"proxy_authorization":null,"secrets":[{"ref":"file:/tmp/tmpn1s4xiki/hello.secret","until":null}],"timeouts":{"connect":5.0,"dns":5.0,"first_byte":15.0,"tls":5.0,"total":30.0}}', '\x62d4f453fd6292af94f6d66ff099fcbbe8b909c23036b4a7ff191e3bf73986b2');
INSERT INTO redrive.audit VALUES (3, 1797895698518366, 'ann', 'limit.set', 'tenant trial', 'what the plan includes', NULL, '{"max_waiting": 1, "weight": 1, "when_full": "refuse"}', '\x55529df217a3d7d1f92a137e84a295966ea1a250c51fda49a2513a66b17312f1');
INSERT INTO redrive.audit VALUES (4, 1797895698616018, 'library', 'limit.set', 'handler sync', NULL, NULL, '{"burst": 10, "concurrency": 3, "rate": "100/s", "weight": 1, "when_full": "refuse"}', '\x21ba59aea96d9c9d388679e61af34e1cfe7e8c7fc92058bf68d128d49a7b5959');
INSERT INTO redrive.audit VALUES (5, 1797895698680908, 'library', 'destination.add', 'dst_7mnr89kmpmnqjh1rn2ep9rendx', NULL, NULL, '{"acknowledge":"2xx","allow_http":true,"ca_file":null,"certificate":"permanent","client_cert_file":null,"client_key_file":null,"confirm":null,"credential_scope":"crm-api","duplicate_header":"webhook-duplicate","duplicate_status":null,"excerpt":0,"headers":[],"max_response_body":65536,"overrides":[],"policy":{"base":5000000,"cap":28800000000,"factor":4.0,"floor":1000000,"jitter":"equal","max_age":259200000000,"max_attempts":8,"on_unknown":"retry","retry_after_cap":86400000000},"proxy":null,"proxy_authorization":null,"secrets":[{"ref":"file:/tmp/tmpn1s4xiki/hello.secret","until":null}],"timeouts":{"connect":5.0,"dns":5.0,"first_byte":15.0,"tls":5.0,"total":30.0}}', '\x5080ed50622d499134989a5561388573b042cf062275774762d8c86aa32e702e');
INSERT INTO redrive.audit VALUES (6, 1797895698788223, 'ann', 'gate.paused', 'tenant acme', 'maintenance', NULL, '{"age": "stop", "pause": 1, "until": "2026-12-22T02:14:58.788223Z"}', '\xfa3dc51ec718eaf7e4c52796d372d99136831878fee47dc176ebf99aa48421f4');
INSERT INTO redrive.audit VALUES (7, 1797895698871849, 'configuration', 'limit.set', 'handler mail', NULL, NULL, '{"concurrency": 5, "weight": 1, "when_full": "refuse"}', '\x50d988b00637b961fc8ce0db2d4e194e9bdbfcc0584b8310dc9a710197caf31a');
INSERT INTO redrive.audit VALUES (8, 1797895698871849, 'configuration', 'limit.set', 'tenant gold', NULL, NULL, '{"weight": 3, "when_full": "refuse"}', '\x7c0ec7554be121df42f53305d28aaf49f3b5853d37adae4cc73fd2b25dd8e6ae');
INSERT INTO redrive.audit VALUES (9, 1797895699427905, 'ann', 'gate.resumed', 'tenant acme', 'done', '{"pause": 1, "placed_by": "ann"}', NULL, '\xbd2303fe497058b1fb33791c376d21b66b0bcfc00307f717de5fa0ac7bb44614');
INSERT INTO redrive.audit VALUES (10, 1797895703163238, 'ann', 'limit.set', 'destination dst_3b29dm4bmj1efsv7ed05aq7vm1', NULL, NULL, '{"burst": 5, "rate": "10/s", "weight": 1, "when_full": "refuse"}', '\xe85b14f8e4171789cf4581e78f183231fe5c1bc65172b26c4e6a6ea02f6c4c7e');
INSERT INTO redrive.audit VALUES (11, 1797895703477047, 'ann', 'limit.set', 'handler sync', 'a small machine', '{"burst": 10, "concurrency": 3, "rate": "100/s", "weight": 1, "when_full": "refuse"}', '{"burst": 10, "concurrency": 2, "rate": "100/s", "weight": 1, "when_full": "refuse"}', '\x256053382cc4eb89983bbb5f2820045778ce3056b8659b9da4cfed28ade8f65f');
INSERT INTO redrive.audit VALUES (12, 1797895703952541, 'ann', 'limit.cleared', 'handler sync', 'the new one takes it', '{"burst": 10, "concurrency": 2, "rate": "100/s", "weight": 1, "when_full": "refuse"}', NULL, '\xc7797b8344eb57be67ba71393b6211e43d2de68fdef422f2c29188808c00c71b');
INSERT INTO redrive.audit VALUES (13, 1797895706702485, 'ann', 'gate.unblocked', 'destination bank', 'they are back', NULL, NULL, '\xe24242114a3032bf01758ed9603ba1b67ab20eba103a4ed8ac2e4f1402f21b6a');
INSERT INTO redrive.audit VALUES (14, 1797895706993571, 'ann', 'gate.paused', 'tenant acme', 'maintenance', NULL, '{"age": "stop", "pause": 2, "until": "2026-12-22T01:28:26.993571Z"}', '\x84d11eefeaa8135a49cffef0fb78a513fe520845c9d336cd9d42d6f45e8c3d31');
INSERT INTO redrive.audit VALUES (15, 1797895711551773, 'ann', 'gate.paused', 'handler book', 'for ever', NULL, '{"age": "run", "pause": 3, "until": null}', '\xb0912d18677ccb6116e1a253f36acbad9c102a93d481c802c5566160610d0161');
INSERT INTO redrive.audit VALUES (16, 1797895711891677, 'ann', 'gate.resumed', 'handler book', 'or not', '{"pause": 3, "placed_by": "ann"}', NULL, '\x745f5d13d022d64a8a59c6fec67dd2ca1b70bc28165917d2cc3921c81f813189');
INSERT INTO redrive.audit VALUES (17, 1797895712215280, 'ann', 'destination.add', 'dst_5skmj2nhbxhwenbn90t3ch6wya', NULL, NULL, '{"acknowledge":"2xx","allow_http":true,"ca_file":null,"certificate":"permanent","client_cert_file":null,"client_key_file":null,"confirm":null,"duplicate_header":"webhook-duplicate","duplicate_status":null,"excerpt":0,"headers":[],"max_response_body":65536,"overrides":[],"policy":{"base":5000000,"cap":28800000000,"factor":4.0,"floor":1000000,"jitter":"equal","max_age":259200000000,"max_attempts":8,"on_unknown":"retry","retry_after_cap":86400000000},"proxy":null,"proxy_authorization":null,"secrets":[{"ref":"file:/tmp/tmpn1s4xiki/hello.secret","until":null}],"timeouts":{"connect":5.0,"dns":5.0,"first_byte":15.0,"tls":5.0,"total":30.0}}', '\xc9a0b3300b7107315682b5e60a7461629873922499528812324262ba5002f1d4');
INSERT INTO redrive.audit VALUES (18, 1797895712541163, 'ann', 'destination.add', 'dst_7j4058btdc037fx5edvh1ppakh', NULL, NULL, '{"acknowledge":"2xx","allow_http":true,"ca_file":null,"certificate":"permanent","client_cert_file":null,"client_key_file":null,"confirm":null,"duplicate_header":"webhook-duplicate","duplicate_status":null,"excerpt":0,"headers":[],"max_response_body":65536,"overrides":[],"policy":{"base":5000000,"cap":28800000000,"factor":4.0,"floor":1000000,"jitter":"equal","max_age":259200000000,"max_attempts":8,"on_unknown":"retry","retry_after_cap":86400000000},"proxy":null,"proxy_authorization":null,"secrets":[{"ref":"file:/tmp/tmpn1s4xiki/hello.secret","until":null}],"timeouts":{"connect":5.0,"dns":5.0,"first_byte":15.0,"tls":5.0,"total":30.0}}', '\x2786e8f29053ce856aea78124b8c6b6c57397225b29235bb1e799f4bf7b762eb');
INSERT INTO redrive.audit VALUES (19, 1797895714341649, 'redrive', 'destination.disable', 'dst_7j4058btdc037fx5edvh1ppakh', '410 Gone', NULL, NULL, '\xf7791e73a7547693614fca493b968cb20074688a96de33f184d61cd2529bee8b');
INSERT INTO redrive.audit VALUES (20, 1797895717075600, 'ann', 'event_type.schema', 'order.paid', NULL, NULL, '{"type": "object"}', '\x9f2da0e125ab0bdf5f212af7475c5d24f570e2690df60e6397a338dbe125f285');
INSERT INTO redrive.audit VALUES (21, 1797895717376158, 'ann', 'event_type.schema', 'order.paid', NULL, NULL, NULL, '\xf5cceead79b1ca53f6733ab2b3d786ad7f835e32b3a95ec428ed0a564a8f131e');


--
-- Data for Name: breaker_window; Type: TABLE DATA; Schema: redrive; Owner: -
--



--
-- Data for Name: dead_letter; Type: TABLE DATA; Schema: redrive; Owner: -
--

INSERT INTO redrive.dead_letter OVERRIDING SYSTEM VALUE VALUES (1, 7, 0, 1, 1797895699556753, 1797895699676014, 1643379656769829506, 1797895699676014, 1, 'open', 'sync', 'acme', NULL, '', 'ambiguous', 'handler_error');
INSERT INTO redrive.dead_letter OVERRIDING SYSTEM VALUE VALUES (2, 9, 0, 1, 1797895699721882, 1797895699764689, 1643379656769829506, 1797895699764689, 0, 'open', 'sync', 'acme', NULL, '', 'permanent', 'payload_invalid');
INSERT INTO redrive.dead_letter OVERRIDING SYSTEM VALUE VALUES (3, 8, 0, 3, 1797895699721882, 1797895699927612, 1643379656769829506, 1797895699927612, 0, 'open', 'sync', 'acme', NULL, '', 'attempts_exhausted', 'handler_error');
INSERT INTO redrive.dead_letter OVERRIDING SYSTEM VALUE VALUES (4, 24, 0, 1, 1797895714024585, 1797895714348628, 2574771323966617761, 1797895714348628, 0, 'open', 'webhook', 'default', NULL, 'dst_5skmj2nhbxhwenbn90t3ch6wya', 'permanent', 'http_4xx');
INSERT INTO redrive.dead_letter OVERRIDING SYSTEM VALUE VALUES (5, 25, 0, 1, 1797895714024585, 1797895714440626, 2574771323966617761, 1797895714440626, 0, 'open', 'webhook', 'default', NULL, 'dst_7j4058btdc037fx5edvh1ppakh', 'permanent', 'gone');


--
-- Data for Name: delivery; Type: TABLE DATA; Schema: redrive; Owner: -
--

INSERT INTO redrive.delivery VALUES (2, NULL, 6929616854522908126, 1797982098346560, 1797895698346560, 1797895698346560, 3, 1, 0, '\x2540535c129f0b9807e6452a282a7a0d', '\x0304a8fca210594c58cb575e2d5507a7849b285ea00522893465dea1f4069e36', 'book', 'default', NULL, '', 'kept', 'application/json', '\x226b65707422');
INSERT INTO redrive.delivery VALUES (3, NULL, 6929616854522908126, 1797982098414654, 1797895698414654, 1797895698414654, 3, 1, 0, '\x41f7bc59d8d7ef6f381e9baf9fd947e2', '\xe26d1aeb4ac9d0c443564c4212ec9b0fbbed508825e0a99cd337e25a02ab7384', 'mail', 'gold', NULL, '', 'user/7', 'application/json', '\x7b226e616d65223a22416461227d');
INSERT INTO redrive.delivery VALUES (5, NULL, 1643379656769829506, 1797982098485712, 1797895698485712, 1797895698485712, 3, 1, 0, '\x6fe284ac89ae6adca11c9541f91e2a69', '\x18f87d40008e900d05b83ff502e10aa1e079183d9bf69d7e7c0ef96d4737dc9b', 'sync', 'acme', NULL, '', 'yes', 'application/json', '\x7b22736179223a22796573227d');
INSERT INTO redrive.delivery VALUES (6, NULL, 1643379656769829506, 1797982098485712, 1797895698485712, 1797895698485712, 3, 1, 0, '\x476b44332547ce77d26b0f0fcab04755', '\x7c501faea4dc28905a42f481e29881481d5dcc0122487bc0a47227841b4dca0d', 'sync', 'acme', NULL, '', 'nothing', 'application/json', '\x7b22736179223a226e6f7468696e67227d');
INSERT INTO redrive.delivery VALUES (7, NULL, 1643379656769829506, 1797982098485712, 1797895698485712, 1797895698485712, 3, 1, 0, '\x6e93481d6054c8122c0711c8922e1195', '\xc4cd9e355c7dc352419ed18a0a1fe94fbc09ae44a44c5c46ae7c21e0f1d4708b', 'sync', 'acme', NULL, '', 'perhaps', 'application/json', '\x7b22736179223a2270657268617073227d');
INSERT INTO redrive.delivery VALUES (8, NULL, 1643379656769829506, 1797982098485712, 1797895698485712, 1797895698485712, 3, 1, 0, '\x8b84fdc9ee80421aee27744ad1828470', '\xe72448922599a63695acc70ed9daf89707a5f85d25492caa867fac17978a4232', 'sync', 'acme', NULL, '', 'bug', 'application/json', '\x7b22736179223a22627567227d');
INSERT INTO redrive.delivery VALUES (9, NULL, 1643379656769829506, 1797982098493019, 1797895698493019, 1797895698493019, 3, 1, 0, '\x55a4ffe3501cddf9487d7ee27cf35094', '\x2f899668f4040d7b8822b5019944efd8e5de14a26495801223cd103135c2e9bc', 'sync', 'acme', NULL, '', 'payload without a word', 'application/json', '\x7b7d');
INSERT INTO redrive.delivery VALUES (12, NULL, 6929616854522908126, 1797985698563549, 1797895698563549, 1797899298563549, 3, 1, 0, '\x8340934ab9a04914cb587adc7f91ee53', '\xb7e625f24b1c5d0262ff4ff6bc3116f98d4f3c67183cb49ade93b5dfefd3aa8e', 'mail', 'trial', NULL, '', '1', 'application/json', '\x7b226e616d65223a226f6e65227d');
INSERT INTO redrive.delivery VALUES (15, 1, 2574771323966617761, 1798154898727382, 1797895698727382, 1797895698727382, 8, 1, 0, '\x0bd7f79ce359c18caa4e85e8360733de', '\xb595d0061b1fe3703724e3437bf19b641d728faf842daed212d8eaee82b34968', 'webhook', 'acme', NULL, 'dst_7mnr89kmpmnqjh1rn2ep9rendx', '1', 'application/json', NULL);
INSERT INTO redrive.delivery VALUES (16, 2, 2574771323966617761, 1798154898727382, 1797895698727382, 1797895698727382, 8, 1, 0, '\x8abcc2ba908c8eafe6719dc64f0b3396', '\x3cc9373a707c624a68c857f2223e53485d46be4c6e9e3ab45c5c3694174302a3', 'webhook', 'acme', NULL, 'dst_7mnr89kmpmnqjh1rn2ep9rendx', '2', 'application/json', NULL);
INSERT INTO redrive.delivery VALUES (17, NULL, 722534602910574887, 1797982099475325, 1797895699475325, 1797895699475325, 2, 1, 0, '\x1d7f0e5dc42b0348f49a6254db82e400', '\x51262d2ab92c16a1924004035ce30560436373c32e5e2502e211a1f0e185664d', 'mail', 'default', NULL, '', 'held', 'application/json', '\x7b226e616d65223a224379227d');
INSERT INTO redrive.delivery VALUES (18, NULL, 6929616854522908126, 1797982099490178, 1797895699490178, 1797895699490178, 3, 1, 0, '\xcda363318b9e8b2a59964b4440f9b3c0', '\xb9a8421d3e04f2de3d97adb9bdc93e9d671fca6e36787aa9b490b95358727144', 'mail', 'nobody', NULL, '', 'd51448e943f1987bca0580bfc0921ffe', 'application/json', '\x7b226e616d65223a22616e79626f6479227d');
INSERT INTO redrive.delivery VALUES (19, 3, 2574771323966617761, 1798154900797487, 1797895700797487, 1797895700797487, 8, 1, 0, '\xc8f599de8147f0b99f0aa93601077142', '\x37a3fd74292dcc93108d55e1c53032051924a42898ec99ec3f13db91711dd440', 'webhook', 'default', NULL, 'dst_3b29dm4bmj1efsv7ed05aq7vm1', 'A-1', 'application/json', NULL);
INSERT INTO redrive.delivery VALUES (20, NULL, 1643379656769829506, 1797982104462731, 1797895704462731, 1797895704462731, 3, 1, 0, '\x75a91d631c39867272e14495882a89fb', '\x4dd67b765fdb27f59f4ae06fd224dc3c1978cdac1e2009e25093476e3e284fa9', 'sync', 'default', NULL, 'bank', 'busy', 'application/json', '\x7b22736179223a2262757379227d');
INSERT INTO redrive.delivery VALUES (21, NULL, 1643379656769829506, 1797982105714415, 1797895705714415, 1797895705714415, 3, 1, 0, '\xe976a3351f2286bc5e8d206134156529', '\x18f87d40008e900d05b83ff502e10aa1e079183d9bf69d7e7c0ef96d4737dc9b', 'sync', 'default', NULL, 'bank', 'after', 'application/json', '\x7b22736179223a22796573227d');
INSERT INTO redrive.delivery VALUES (22, NULL, 1643379656769829506, 1797982107600375, 1797895707600375, 1797895707600375, 3, 1, 0, '\x21b0c9454f0784b291c220e5d7fe0670', '\x18f87d40008e900d05b83ff502e10aa1e079183d9bf69d7e7c0ef96d4737dc9b', 'sync', 'acme', NULL, '', 'paused', 'application/json', '\x7b22736179223a22796573227d');
INSERT INTO redrive.delivery VALUES (23, NULL, 6929616854522908126, 1797985709606475, 1797895709606475, 1797899309606475, 3, 1, 0, '\xa516da45a7415e2b0eede5530f553edc', '\x576084b7d7b0658be78c1dba9f5d04dd1bd9633eec485433a08f35ce6305fdd7', 'mail', 'default', NULL, '', 'asked', 'application/json', '\x7b226e616d65223a22446f74227d');
INSERT INTO redrive.delivery VALUES (24, 4, 2574771323966617761, 1798154912842380, 1797895712842380, 1797895712842380, 8, 1, 0, '\x70685743ac33277120249e3916246c1d', '\x2f899668f4040d7b8822b5019944efd8e5de14a26495801223cd103135c2e9bc', 'webhook', 'default', NULL, 'dst_5skmj2nhbxhwenbn90t3ch6wya', '2', 'application/json', NULL);
INSERT INTO redrive.delivery VALUES (25, 5, 2574771323966617761, 1798154913195813, 1797895713195813, 1797895713195813, 8, 1, 0, '\x9097b0c660aa86022bb709b276bcee8d', '\x2f899668f4040d7b8822b5019944efd8e5de14a26495801223cd103135c2e9bc', 'webhook', 'default', NULL, 'dst_7j4058btdc037fx5edvh1ppakh', '3', 'application/json', NULL);
INSERT INTO redrive.delivery VALUES (26, 6, 2574771323966617761, 1798154915248722, 1797895715248722, 1797895715248722, 8, 1, 1, '\xba403bc643ddefab9e4c8a8fd34aa4eb', '\x2f899668f4040d7b8822b5019944efd8e5de14a26495801223cd103135c2e9bc', 'webhook', 'default', NULL, 'dst_7j4058btdc037fx5edvh1ppakh', '4', 'application/json', NULL);
INSERT INTO redrive.delivery VALUES (27, NULL, 6929616854522908126, 1797985718072053, 1797895718072053, 1797899318072053, 3, 1, 0, '\x0d1f8cfb75e1196b9bd81b310d358b18', '\x0327c9bc6737ff234efff00c8191d0eec9251a44359f5d803408b99fb041e1a3', 'mail', 'default', NULL, '', 'cancelled', 'application/json', '\x7b226e616d65223a22457665227d');
INSERT INTO redrive.delivery VALUES (30, NULL, 6929616854522908126, 1797982119210202, 1797895719210202, 1797895719210202, 3, 1, 0, '\x16445bc172ee89ceb2016872de00ad6b', '\x6e01fc96e9457cb239382421242165ef8d7aec40c5ad3474aef92e59969b6c03', 'die', 'default', NULL, '', 'fatal', 'application/json', '\x6e756c6c');


--
-- Data for Name: delivery_state; Type: TABLE DATA; Schema: redrive; Owner: -
--

INSERT INTO redrive.delivery_state VALUES (12, 8769557094559502265, 488247538794101603, 1797985698563549, 1797899298563549, 0, NULL, NULL, NULL, 0, 0, 3, 0, 0, 0, 2, 0, 0, 0, 0, NULL, 2041837581684202942, 1);
INSERT INTO redrive.delivery_state VALUES (2, 3770164952969889, 7838953008865676912, 1797982098346560, 1797895698346560, 1, NULL, NULL, NULL, 0, 1, 3, 0, 0, 0, 2, 2, 0, 0, 0, 'ok', 8299761310105762572, 0);
INSERT INTO redrive.delivery_state VALUES (3, 8769557094559502265, 3908134622613704257, 1797982098414654, 1797895699241392, 2, NULL, NULL, NULL, 0, 2, 3, 0, 0, 1, 2, 2, 0, 0, 0, 'ok', 5656427398336483224, 0);
INSERT INTO redrive.delivery_state VALUES (17, 8769557094559502265, 1993379564262948195, 1797982099475325, 1797895699475325, 0, NULL, NULL, NULL, 0, 0, 2, 0, 0, 0, 2, 0, 2, 0, 0, NULL, 8299761310105762572, 0);
INSERT INTO redrive.delivery_state VALUES (5, 8530803558831969686, 6351874618560120182, 1797982099125394, 1797895698485712, 1, NULL, NULL, NULL, 0, 1, 3, 0, 0, 0, 2, 2, 0, 0, 0, 'ok', 7319285871356808177, 0);
INSERT INTO redrive.delivery_state VALUES (6, 8530803558831969686, 6351874618560120182, 1797982099125394, 1797895698485712, 1, NULL, NULL, NULL, 0, 1, 3, 0, 0, 0, 2, 3, 0, 0, 0, 'nothing_to_do', 7319285871356808177, 0);
INSERT INTO redrive.delivery_state VALUES (7, 8530803558831969686, 6351874618560120182, 1797982099125394, 1797895698485712, 1, NULL, NULL, NULL, 0, 1, 3, 0, 0, 0, 2, 4, 0, 1, 0, 'handler_error', 7319285871356808177, 0);
INSERT INTO redrive.delivery_state VALUES (15, 6719790070643480654, 1693000214587425295, 1798154899367064, 1797895698727382, 1, NULL, NULL, NULL, 0, 1, 8, 0, 0, 0, 2, 2, 0, 0, 0, 'ok', 7319285871356808177, 0);
INSERT INTO redrive.delivery_state VALUES (16, 6719790070643480654, 1693000214587425295, 1798154899367064, 1797895698727382, 1, NULL, NULL, NULL, 0, 1, 8, 0, 0, 0, 2, 2, 0, 0, 0, 'ok', 7319285871356808177, 0);
INSERT INTO redrive.delivery_state VALUES (9, 8530803558831969686, 6351874618560120182, 1797982099132701, 1797895698493019, 1, NULL, NULL, NULL, 0, 1, 3, 0, 0, 0, 2, 4, 0, 0, 0, 'payload_invalid', 7319285871356808177, 0);
INSERT INTO redrive.delivery_state VALUES (18, 8769557094559502265, 7196519215974500856, 1797982099490178, 1797895699716568, 2, NULL, NULL, NULL, 0, 2, 3, 0, 0, 1, 2, 2, 0, 0, 0, 'ok', 8026567450983492719, 0);
INSERT INTO redrive.delivery_state VALUES (8, 8530803558831969686, 6351874618560120182, 1797982099125394, 1797895699865084, 3, NULL, NULL, NULL, 0, 3, 3, 0, 0, 1, 2, 4, 0, 0, 0, 'handler_error', 7319285871356808177, 0);
INSERT INTO redrive.delivery_state VALUES (19, 6719790070643480654, 3476851427852639818, 1798154900797487, 1797895700797487, 1, NULL, NULL, NULL, 0, 1, 8, 0, 0, 0, 2, 2, 0, 0, 0, 'ok', 8299761310105762572, 0);
INSERT INTO redrive.delivery_state VALUES (20, 8530803558831969686, 3968767029107994120, 1797982104462731, 1797899305231422, 1, NULL, NULL, NULL, 0, 1, 3, 0, 0, 1, 2, 0, 0, 0, 0, 'retry_requested', 8299761310105762572, 1);
INSERT INTO redrive.delivery_state VALUES (22, 8530803558831969686, 6351874618560120182, 1797982107600375, 1797895707600375, 0, NULL, NULL, NULL, 0, 0, 3, 0, 0, 0, 2, 0, 0, 0, 0, NULL, 7319285871356808177, 0);
INSERT INTO redrive.delivery_state VALUES (21, 8530803558831969686, 3968767029107994120, 1797982105714415, 1797895705714415, 1, NULL, NULL, NULL, 0, 1, 3, 0, 0, 0, 2, 2, 0, 0, 0, 'ok', 8299761310105762572, 0);
INSERT INTO redrive.delivery_state VALUES (23, 8769557094559502265, 1993379564262948195, 1797985709606475, 1797899309606475, 0, NULL, NULL, NULL, 0, 0, 3, 0, 0, 0, 2, 0, 2, 0, 0, NULL, 8299761310105762572, 1);
INSERT INTO redrive.delivery_state VALUES (24, 6719790070643480654, 4019363094338085803, 1798154912842380, 1797895712842380, 1, NULL, NULL, NULL, 0, 1, 8, 0, 0, 0, 2, 4, 0, 0, 0, 'http_4xx', 8299761310105762572, 0);
INSERT INTO redrive.delivery_state VALUES (25, 6719790070643480654, 4173642323374618146, 1798154913195813, 1797895713195813, 1, NULL, NULL, NULL, 0, 1, 8, 0, 0, 0, 2, 4, 0, 0, 0, 'gone', 8299761310105762572, 0);
INSERT INTO redrive.delivery_state VALUES (26, 6719790070643480654, 4173642323374618146, 1798154915248722, 1797895715248722, 0, NULL, NULL, NULL, 0, 0, 8, 0, 0, 0, 2, 0, 1, 0, 0, NULL, 8299761310105762572, 0);
INSERT INTO redrive.delivery_state VALUES (27, 8769557094559502265, 1993379564262948195, 1797985718072053, 1797899318072053, 0, NULL, NULL, NULL, 0, 0, 3, 0, 0, 0, 2, 5, 0, 0, 0, NULL, 8299761310105762572, 1);
INSERT INTO redrive.delivery_state VALUES (30, 4763294889409010859, 4739331720644178593, 1797982119210202, 1797895719210202, 1, 1797895749871834, 1797895719871834, 8, 0, 1, 3, 0, 0, 0, 2, 1, 0, 0, 0, NULL, 8299761310105762572, 0);


--
-- Data for Name: destination; Type: TABLE DATA; Schema: redrive; Owner: -
--

INSERT INTO redrive.destination VALUES ('dst_3b29dm4bmj1efsv7ed05aq7vm1', 'default', 'hello', NULL, 'http://127.0.0.1:21704/204', 1, '{"acknowledge":"2xx","allow_http":true,"ca_file":null,"certificate":"permanent","client_cert_file":null,"client_key_file":null,"confirm":null,"duplicate_header":"webhook-duplicate","duplicate_status":null,"excerpt":0,"headers":[],"max_response_body":65536,"overrides":[],"policy":{"base":5000000,"cap":28800000000,"factor":4.0,"floor":1000000,"jitter":"equal","max_age":259200000000,"max_attempts":8,"on_unknown":"retry","retry_after_cap":86400000000},"proxy":null,"proxy_authorization":null,"secrets":[{"ref":"file:/tmp/tmpn1s4xiki/hello.secret","until":null}],"timeouts":{"connect":5.0,"dns":5.0,"first_byte":15.0,"tls":5.0,"total":30.0}}', NULL, NULL, 1797895697780161, 1797895697780161, 2574771323966617761, 8, 259200000000, NULL, NULL, NULL, NULL);
INSERT INTO redrive.destination VALUES ('dst_7mnr89kmpmnqjh1rn2ep9rendx', 'acme', 'crm', NULL, 'http://127.0.0.1:21704/204', 1, '{"acknowledge":"2xx","allow_http":true,"ca_file":null,"certificate":"permanent","client_cert_file":null,"client_key_file":null,"confirm":null,"credential_scope":"crm-api","duplicate_header":"webhook-duplicate","duplicate_status":null,"excerpt":0,"headers":[],"max_response_body":65536,"overrides":[],"policy":{"base":5000000,"cap":28800000000,"factor":4.0,"floor":1000000,"jitter":"equal","max_age":259200000000,"max_attempts":8,"on_unknown":"retry","retry_after_cap":86400000000},"proxy":null,"proxy_authorization":null,"secrets":[{"ref":"file:/tmp/tmpn1s4xiki/hello.secret","until":null}],"timeouts":{"connect":5.0,"dns":5.0,"first_byte":15.0,"tls":5.0,"total":30.0}}', NULL, NULL, 1797895698680908, 1797895698680908, 2574771323966617761, 8, 259200000000, 'crm-api', NULL, NULL, NULL);
INSERT INTO redrive.destination VALUES ('dst_5skmj2nhbxhwenbn90t3ch6wya', 'default', 'strict', NULL, 'http://127.0.0.1:21704/404', 1, '{"acknowledge":"2xx","allow_http":true,"ca_file":null,"certificate":"permanent","client_cert_file":null,"client_key_file":null,"confirm":null,"duplicate_header":"webhook-duplicate","duplicate_status":null,"excerpt":0,"headers":[],"max_response_body":65536,"overrides":[],"policy":{"base":5000000,"cap":28800000000,"factor":4.0,"floor":1000000,"jitter":"equal","max_age":259200000000,"max_attempts":8,"on_unknown":"retry","retry_after_cap":86400000000},"proxy":null,"proxy_authorization":null,"secrets":[{"ref":"file:/tmp/tmpn1s4xiki/hello.secret","until":null}],"timeouts":{"connect":5.0,"dns":5.0,"first_byte":15.0,"tls":5.0,"total":30.0}}', NULL, NULL, 1797895712215280, 1797895712215280, 2574771323966617761, 8, 259200000000, NULL, NULL, NULL, NULL);
INSERT INTO redrive.destination VALUES ('dst_7j4058btdc037fx5edvh1ppakh', 'default', 'gone', NULL, 'http://127.0.0.1:21704/410', 0, '{"acknowledge":"2xx","allow_http":true,"ca_file":null,"certificate":"permanent","client_cert_file":null,"client_key_file":null,"confirm":null,"duplicate_header":"webhook-duplicate","duplicate_status":null,"excerpt":0,"headers":[],"max_response_body":65536,"overrides":[],"policy":{"base":5000000,"cap":28800000000,"factor":4.0,"floor":1000000,"jitter":"equal","max_age":259200000000,"max_attempts":8,"on_unknown":"retry","retry_after_cap":86400000000},"proxy":null,"proxy_authorization":null,"secrets":[{"ref":"file:/tmp/tmpn1s4xiki/hello.secret","until":null}],"timeouts":{"connect":5.0,"dns":5.0,"first_byte":15.0,"tls":5.0,"total":30.0}}', 1797895714341649, '410 Gone', 1797895712541163, 1797895714341649, 2574771323966617761, 8, 259200000000, NULL, NULL, 1797899314341649, NULL);


--
-- Data for Name: event; Type: TABLE DATA; Schema: redrive; Owner: -
--

INSERT INTO redrive.event VALUES (2, 1797895698727382, NULL, NULL, 1, 1, '\x4cef01c229238ab301bf43e634ca8347', '2', 'order.paid', 'acme', NULL, 'application/json', '\x3cc9373a707c624a68c857f2223e53485d46be4c6e9e3ab45c5c3694174302a3', '\x7b226f72646572223a327d');
INSERT INTO redrive.event VALUES (1, 1797895698727382, NULL, NULL, 1, 1, '\x831b37048e5cf43b5fa8014957b3ff33', '1', 'order.paid', 'acme', NULL, 'application/json', '\xb595d0061b1fe3703724e3437bf19b641d728faf842daed212d8eaee82b34968', '\x7b226f72646572223a317d');
INSERT INTO redrive.event VALUES (3, 1797895700797487, NULL, NULL, 1, 1, '\xa2c0e5330b7a1609ba44102aba9edbde', 'A-1', 'order.paid', 'default', NULL, 'application/json', '\x37a3fd74292dcc93108d55e1c53032051924a42898ec99ec3f13db91711dd440', '\x7b226f72646572223a2022412d31222c2022746f74616c5f63656e7473223a20343230307d');
INSERT INTO redrive.event VALUES (4, 1797895712842380, NULL, NULL, 1, 1, '\x4d8a02ccc4f3c859040010ed6b973671', '2', 'strict.now', 'default', NULL, 'application/json', '\x2f899668f4040d7b8822b5019944efd8e5de14a26495801223cd103135c2e9bc', '\x7b7d');
INSERT INTO redrive.event VALUES (5, 1797895713195813, NULL, NULL, 1, 1, '\x9c2969b24f27c6e55b68a7fceee44249', '3', 'gone.now', 'default', NULL, 'application/json', '\x2f899668f4040d7b8822b5019944efd8e5de14a26495801223cd103135c2e9bc', '\x7b7d');
INSERT INTO redrive.event VALUES (6, 1797895715248722, NULL, NULL, 1, 1, '\x87eb070b9a4675bbbae1790b96e6702c', '4', 'gone.later', 'default', NULL, 'application/json', '\x2f899668f4040d7b8822b5019944efd8e5de14a26495801223cd103135c2e9bc', '\x7b7d');


--
-- Data for Name: event_schema; Type: TABLE DATA; Schema: redrive; Owner: -
--



--
-- Data for Name: gate; Type: TABLE DATA; Schema: redrive; Owner: -
--

INSERT INTO redrive.gate OVERRIDING SYSTEM VALUE VALUES (1, NULL, NULL, 0, 1, 1797895698518366, NULL, 0, NULL, 0, NULL, NULL, 0, NULL, NULL, NULL, NULL, NULL, 1, 0, 3, 0, 0, 'trial', 'operator', 'ann', NULL);
INSERT INTO redrive.gate OVERRIDING SYSTEM VALUE VALUES (4, NULL, NULL, 0, NULL, 1797895698871849, NULL, 0, NULL, 0, NULL, NULL, 0, NULL, NULL, NULL, NULL, 5, 1, 0, 1, 0, 0, 'mail', 'configuration', 'configuration', NULL);
INSERT INTO redrive.gate OVERRIDING SYSTEM VALUE VALUES (5, NULL, NULL, 0, NULL, 1797895698871849, NULL, 0, NULL, 0, NULL, NULL, 0, NULL, NULL, NULL, NULL, NULL, 3, 0, 3, 0, 0, 'gold', 'configuration', 'configuration', NULL);
INSERT INTO redrive.gate OVERRIDING SYSTEM VALUE VALUES (6, 100000000, 1000000, 0, NULL, 1797895703163238, NULL, 0, NULL, 0, NULL, NULL, 0, NULL, NULL, 10, 5, NULL, 1, 0, 2, 0, 0, 'dst_3b29dm4bmj1efsv7ed05aq7vm1', 'operator', 'ann', NULL);
INSERT INTO redrive.gate OVERRIDING SYSTEM VALUE VALUES (10, NULL, NULL, 0, NULL, NULL, NULL, 0, 2, 1797902906993571, NULL, NULL, 0, NULL, NULL, NULL, NULL, NULL, 1, 0, 3, 0, 0, 'acme', NULL, NULL, NULL);


--
-- Data for Name: gate_event; Type: TABLE DATA; Schema: redrive; Owner: -
--

INSERT INTO redrive.gate_event OVERRIDING SYSTEM VALUE VALUES (1, 1797895705231346, 1797899305612923, 2, 'bank', 'blocked', 'retry_requested');
INSERT INTO redrive.gate_event OVERRIDING SYSTEM VALUE VALUES (2, 1797895706702485, NULL, 2, 'bank', 'unblocked', 'they are back');
INSERT INTO redrive.gate_event OVERRIDING SYSTEM VALUE VALUES (3, 1797895714341649, NULL, 2, 'dst_7j4058btdc037fx5edvh1ppakh', 'disabled', '410 Gone');


--
-- Data for Name: generation; Type: TABLE DATA; Schema: redrive; Owner: -
--



--
-- Data for Name: handler; Type: TABLE DATA; Schema: redrive; Owner: -
--

INSERT INTO redrive.handler VALUES ('report', 1, 2839974666849960895, 7, 86400000000, 1766273295790660);
INSERT INTO redrive.handler VALUES ('book', 1, 6929616854522908126, 3, 86400000000, 1797895719767718);
INSERT INTO redrive.handler VALUES ('die', 1, 6929616854522908126, 3, 86400000000, 1797895719767718);
INSERT INTO redrive.handler VALUES ('mail', 1, 6929616854522908126, 3, 86400000000, 1797895719767718);
INSERT INTO redrive.handler VALUES ('sync', 1, 1643379656769829506, 3, 86400000000, 1797895719767718);


--
-- Data for Name: identity; Type: TABLE DATA; Schema: redrive; Owner: -
--

INSERT INTO redrive.identity VALUES (1, 1766273295644910, 1797895697446608, '\xd89abf8249a02bdcdc54c1e9a76f37b2', '\xc1d24aac69998d5a688a2bdd3b869da3efb2bf388d7c955ab9b0971b1e6acc8b');
INSERT INTO redrive.identity VALUES (2, 1797895698346560, NULL, '\x2540535c129f0b9807e6452a282a7a0d', '\x0304a8fca210594c58cb575e2d5507a7849b285ea00522893465dea1f4069e36');
INSERT INTO redrive.identity VALUES (3, 1797895698414654, NULL, '\x41f7bc59d8d7ef6f381e9baf9fd947e2', '\xe26d1aeb4ac9d0c443564c4212ec9b0fbbed508825e0a99cd337e25a02ab7384');
INSERT INTO redrive.identity VALUES (6, 1797895698485712, NULL, '\x476b44332547ce77d26b0f0fcab04755', '\x7c501faea4dc28905a42f481e29881481d5dcc0122487bc0a47227841b4dca0d');
INSERT INTO redrive.identity VALUES (7, 1797895698485712, NULL, '\x6e93481d6054c8122c0711c8922e1195', '\xc4cd9e355c7dc352419ed18a0a1fe94fbc09ae44a44c5c46ae7c21e0f1d4708b');
INSERT INTO redrive.identity VALUES (5, 1797895698485712, NULL, '\x6fe284ac89ae6adca11c9541f91e2a69', '\x18f87d40008e900d05b83ff502e10aa1e079183d9bf69d7e7c0ef96d4737dc9b');
INSERT INTO redrive.identity VALUES (8, 1797895698485712, NULL, '\x8b84fdc9ee80421aee27744ad1828470', '\xe72448922599a63695acc70ed9daf89707a5f85d25492caa867fac17978a4232');
INSERT INTO redrive.identity VALUES (9, 1797895698493019, NULL, '\x55a4ffe3501cddf9487d7ee27cf35094', '\x2f899668f4040d7b8822b5019944efd8e5de14a26495801223cd103135c2e9bc');
INSERT INTO redrive.identity VALUES (12, 1797895698563549, NULL, '\x8340934ab9a04914cb587adc7f91ee53', '\xb7e625f24b1c5d0262ff4ff6bc3116f98d4f3c67183cb49ade93b5dfefd3aa8e');
INSERT INTO redrive.identity VALUES (15, 1797895698727382, NULL, '\x0bd7f79ce359c18caa4e85e8360733de', '\xb595d0061b1fe3703724e3437bf19b641d728faf842daed212d8eaee82b34968');
INSERT INTO redrive.identity VALUES (16, 1797895698727382, NULL, '\x8abcc2ba908c8eafe6719dc64f0b3396', '\x3cc9373a707c624a68c857f2223e53485d46be4c6e9e3ab45c5c3694174302a3');
INSERT INTO redrive.identity VALUES (17, 1797895699475325, NULL, '\x1d7f0e5dc42b0348f49a6254db82e400', '\x51262d2ab92c16a1924004035ce30560436373c32e5e2502e211a1f0e185664d');
INSERT INTO redrive.identity VALUES (18, 1797895699490178, NULL, '\xcda363318b9e8b2a59964b4440f9b3c0', '\xb9a8421d3e04f2de3d97adb9bdc93e9d671fca6e36787aa9b490b95358727144');
INSERT INTO redrive.identity VALUES (19, 1797895700797487, NULL, '\xc8f599de8147f0b99f0aa93601077142', '\x37a3fd74292dcc93108d55e1c53032051924a42898ec99ec3f13db91711dd440');
INSERT INTO redrive.identity VALUES (20, 1797895704462731, NULL, '\x75a91d631c39867272e14495882a89fb', '\x4dd67b765fdb27f59f4ae06fd224dc3c1978cdac1e2009e25093476e3e284fa9');
INSERT INTO redrive.identity VALUES (21, 1797895705714415, NULL, '\xe976a3351f2286bc5e8d206134156529', '\x18f87d40008e900d05b83ff502e10aa1e079183d9bf69d7e7c0ef96d4737dc9b');
INSERT INTO redrive.identity VALUES (22, 1797895707600375, NULL, '\x21b0c9454f0784b291c220e5d7fe0670', '\x18f87d40008e900d05b83ff502e10aa1e079183d9bf69d7e7c0ef96d4737dc9b');
INSERT INTO redrive.identity VALUES (23, 1797895709606475, NULL, '\xa516da45a7415e2b0eede5530f553edc', '\x576084b7d7b0658be78c1dba9f5d04dd1bd9633eec485433a08f35ce6305fdd7');
INSERT INTO redrive.identity VALUES (24, 1797895712842380, NULL, '\x70685743ac33277120249e3916246c1d', '\x2f899668f4040d7b8822b5019944efd8e5de14a26495801223cd103135c2e9bc');
INSERT INTO redrive.identity VALUES (25, 1797895713195813, NULL, '\x9097b0c660aa86022bb709b276bcee8d', '\x2f899668f4040d7b8822b5019944efd8e5de14a26495801223cd103135c2e9bc');
INSERT INTO redrive.identity VALUES (26, 1797895715248722, NULL, '\xba403bc643ddefab9e4c8a8fd34aa4eb', '\x2f899668f4040d7b8822b5019944efd8e5de14a26495801223cd103135c2e9bc');
INSERT INTO redrive.identity VALUES (27, 1797895718072053, NULL, '\x0d1f8cfb75e1196b9bd81b310d358b18', '\x0327c9bc6737ff234efff00c8191d0eec9251a44359f5d803408b99fb041e1a3');
INSERT INTO redrive.identity VALUES (30, 1797895719210202, NULL, '\x16445bc172ee89ceb2016872de00ad6b', '\x6e01fc96e9457cb239382421242165ef8d7aec40c5ad3474aef92e59969b6c03');


--
-- Data for Name: ledger; Type: TABLE DATA; Schema: redrive; Owner: -
--

INSERT INTO redrive.ledger VALUES (1, 'development', 1766273295181094, 3864413759582445058);


--
-- Data for Name: pause; Type: TABLE DATA; Schema: redrive; Owner: -
--

INSERT INTO redrive.pause OVERRIDING SYSTEM VALUE VALUES (1, 3, 1, 1797895698788223, 1797905698788223, 1797895699427905, 16, 1797895699459411, 'acme', 'ann', 'maintenance', 'ann', 'done');
INSERT INTO redrive.pause OVERRIDING SYSTEM VALUE VALUES (2, 3, 1, 1797895706993571, 1797902906993571, NULL, 0, NULL, 'acme', 'ann', 'maintenance', NULL, NULL);
INSERT INTO redrive.pause OVERRIDING SYSTEM VALUE VALUES (3, 1, 0, 1797895711551773, NULL, 1797895711891677, 0, 1797895711891677, 'book', 'ann', 'for ever', 'ann', 'or not');


--
-- Data for Name: permit; Type: TABLE DATA; Schema: redrive; Owner: -
--

INSERT INTO redrive.permit VALUES (4, 18, 2, 0);


--
-- Data for Name: policy; Type: TABLE DATA; Schema: redrive; Owner: -
--

INSERT INTO redrive.policy VALUES (2839974666849960895, '{"base":1000000,"cap":900000000,"factor":2.0,"floor":0,"jitter":"full","max_age":86400000000,"max_attempts":7,"on_unknown":"retry","retry_after_cap":86400000000}');
INSERT INTO redrive.policy VALUES (2574771323966617761, '{"base":5000000,"cap":28800000000,"factor":4.0,"floor":1000000,"jitter":"equal","max_age":259200000000,"max_attempts":8,"on_unknown":"retry","retry_after_cap":86400000000}');
INSERT INTO redrive.policy VALUES (6929616854522908126, '{"base":1000,"cap":10000,"factor":2.0,"floor":0,"jitter":"full","max_age":86400000000,"max_attempts":3,"on_unknown":"retry","retry_after_cap":86400000000}');
INSERT INTO redrive.policy VALUES (1643379656769829506, '{"base":1000,"cap":10000,"factor":2.0,"floor":0,"jitter":"full","max_age":86400000000,"max_attempts":3,"on_unknown":"hold","retry_after_cap":86400000000}');
INSERT INTO redrive.policy VALUES (722534602910574887, '{"base":1000000,"cap":900000000,"factor":2.0,"floor":0,"jitter":"full","max_age":86400000000,"max_attempts":2,"on_unknown":"retry","retry_after_cap":86400000000}');


--
-- Data for Name: receiver_duplicate; Type: TABLE DATA; Schema: redrive; Owner: -
--



--
-- Data for Name: rejection; Type: TABLE DATA; Schema: redrive; Owner: -
--

INSERT INTO redrive.rejection VALUES ('too_much_waiting', 13449, 1);
INSERT INTO redrive.rejection VALUES ('too_much_waiting', 14487, 1);


--
-- Data for Name: repeat; Type: TABLE DATA; Schema: redrive; Owner: -
--

INSERT INTO redrive.repeat OVERRIDING SYSTEM VALUE VALUES (1, 3, 1797895698468016, 'duplicate', 'library', 'shop-host:13428');
INSERT INTO redrive.repeat OVERRIDING SYSTEM VALUE VALUES (2, 3, 1797895698507403, 'conflict', 'library', 'shop-host:13428');


--
-- Data for Name: repeat_count; Type: TABLE DATA; Schema: redrive; Owner: -
--

INSERT INTO redrive.repeat_count VALUES (3, 13449, 1, 1);


--
-- Data for Name: retention; Type: TABLE DATA; Schema: redrive; Owner: -
--

INSERT INTO redrive.retention VALUES (1, 0, 0, 1, 0);


--
-- Data for Name: retention_span; Type: TABLE DATA; Schema: redrive; Owner: -
--



--
-- Data for Name: schema_migration; Type: TABLE DATA; Schema: redrive; Owner: -
--

INSERT INTO redrive.schema_migration VALUES (1, 'ledger', '37fb4e4eac82109b40ae3630624e4930769c48b021a5febb43034269bc674a50', false, 1766273295181094);
INSERT INTO redrive.schema_migration VALUES (2, 'identity', '6989fc9126d2ab8ed3915259afe00fbeb63d020515cfd4795d84d02061b70236', false, 1766273295181094);
INSERT INTO redrive.schema_migration VALUES (3, 'work', 'b339f84f190c05cc1173834f2fc88d72cc41c12ab7cd94f3fb057e2e27a449d2', false, 1766273295181094);
INSERT INTO redrive.schema_migration VALUES (4, 'checks', '7d963da2b3fff56ab1f777271b97a3c3b7b5b74e246c3477fc88635921b7e563', false, 1766273295181094);
INSERT INTO redrive.schema_migration VALUES (5, 'enqueue', '9afaf94c0a3d453804968b08cdfdcd1fa9b31d3fb11b10d6ef6c6e14cc56e355', false, 1766273295181094);
INSERT INTO redrive.schema_migration VALUES (6, 'retention', '6cdfbe16bb832a9f3d13ecff444ea84689a650281ade6fafbe92708b077ff610', false, 1766273295181094);
INSERT INTO redrive.schema_migration VALUES (7, 'claims', '6254f9aa2e2c21cdd8e62bf49dea3e893da7a165a8a0c0e7df6aee857bd2d541', false, 1766273295181094);
INSERT INTO redrive.schema_migration VALUES (8, 'gates', 'a0b5f301b4e409f47c002ce6931649234da3d9888e9fb0410b48b54e389a5a81', false, 1766273295181094);
INSERT INTO redrive.schema_migration VALUES (9, 'turns', 'dba8fdf274c7f1df97473088bd571f8750e096ba720572fa13057dbf5c76305e', false, 1766273295181094);
INSERT INTO redrive.schema_migration VALUES (10, 'shares', '1a23b884099bb966f3f2c60296e611d874de30b651c877ddedd46bad3ce7cea2', false, 1766273295181094);
INSERT INTO redrive.schema_migration VALUES (11, 'claims', '343d40a0cfd31b672947385caece17be1b06cbf936854661b5737bc317ed6c2d', false, 1766273295181094);
INSERT INTO redrive.schema_migration VALUES (12, 'leases', '7996347cf2e3527bc663497eb83f4cf259404c7adf4f94dc7e1bfc1ba37d70f6', false, 1766273295181094);
INSERT INTO redrive.schema_migration VALUES (13, 'admission', '94c2135d9f281c420649d32198b3196314dec25a6b23c95c0f173adee38cc3b7', false, 1766273295181094);
INSERT INTO redrive.schema_migration VALUES (14, 'accept', '6fed43d8048e44db33996f68247c44f690f1d87476f89a693db325b611bacf35', false, 1766273295181094);
INSERT INTO redrive.schema_migration VALUES (15, 'publish', 'fadd90edb5720a4af8f99e208b5b5c8ebf32bf6ce9498c3433226066386c1673', false, 1766273295181094);
INSERT INTO redrive.schema_migration VALUES (16, 'enqueue', '0ac295165f2df3d032b24086165fd38a3d8dae9e500d778f44d04141ac295ca2', false, 1766273295181094);


--
-- Data for Name: subscription; Type: TABLE DATA; Schema: redrive; Owner: -
--

INSERT INTO redrive.subscription VALUES ('dst_3b29dm4bmj1efsv7ed05aq7vm1', 'order.*');
INSERT INTO redrive.subscription VALUES ('dst_7mnr89kmpmnqjh1rn2ep9rendx', 'order.*');
INSERT INTO redrive.subscription VALUES ('dst_5skmj2nhbxhwenbn90t3ch6wya', 'strict.*');
INSERT INTO redrive.subscription VALUES ('dst_7j4058btdc037fx5edvh1ppakh', 'gone.*');


--
-- Data for Name: tenant_minute; Type: TABLE DATA; Schema: redrive; Owner: -
--

INSERT INTO redrive.tenant_minute VALUES (1766273280000000, 1, 'default', 1, 172587, 172587);
INSERT INTO redrive.tenant_minute VALUES (1797895680000000, 2, 'default', 1, 722611, 722611);
INSERT INTO redrive.tenant_minute VALUES (1797895680000000, 2, 'gold', 2, 667658, 654517);
INSERT INTO redrive.tenant_minute VALUES (1797895680000000, 3, 'acme', 9, 7496862, 1236170);
INSERT INTO redrive.tenant_minute VALUES (1797895680000000, 3, 'nobody', 2, 125208, 66575);
INSERT INTO redrive.tenant_minute VALUES (1797895680000000, 4, 'default', 1, 826226, 826226);
INSERT INTO redrive.tenant_minute VALUES (1797895680000000, 5, 'default', 1, 538576, 538576);
INSERT INTO redrive.tenant_minute VALUES (1797895680000000, 6, 'default', 1, 3172415, 3172415);
INSERT INTO redrive.tenant_minute VALUES (1797895680000000, 7, 'default', 2, 2010977, 1182205);


--
-- Data for Name: transition; Type: TABLE DATA; Schema: redrive; Owner: -
--

INSERT INTO redrive.transition OVERRIDING SYSTEM VALUE VALUES (1, 5, 1797895699459411, 0, 0, 'age_extended', NULL, NULL, NULL, 639682);
INSERT INTO redrive.transition OVERRIDING SYSTEM VALUE VALUES (2, 6, 1797895699459411, 0, 0, 'age_extended', NULL, NULL, NULL, 639682);
INSERT INTO redrive.transition OVERRIDING SYSTEM VALUE VALUES (3, 7, 1797895699459411, 0, 0, 'age_extended', NULL, NULL, NULL, 639682);
INSERT INTO redrive.transition OVERRIDING SYSTEM VALUE VALUES (4, 8, 1797895699459411, 0, 0, 'age_extended', NULL, NULL, NULL, 639682);
INSERT INTO redrive.transition OVERRIDING SYSTEM VALUE VALUES (5, 9, 1797895699459411, 0, 0, 'age_extended', NULL, NULL, NULL, 639682);
INSERT INTO redrive.transition OVERRIDING SYSTEM VALUE VALUES (6, 15, 1797895699459411, 0, 0, 'age_extended', NULL, NULL, NULL, 639682);
INSERT INTO redrive.transition OVERRIDING SYSTEM VALUE VALUES (7, 16, 1797895699459411, 0, 0, 'age_extended', NULL, NULL, NULL, 639682);
INSERT INTO redrive.transition OVERRIDING SYSTEM VALUE VALUES (8, 17, 1797895699480762, 0, 0, 'held', 'operator', 'library', 'ask first', NULL);
INSERT INTO redrive.transition OVERRIDING SYSTEM VALUE VALUES (9, 23, 1797895709990800, 0, 0, 'held', 'operator', 'ann', 'ask first', NULL);
INSERT INTO redrive.transition OVERRIDING SYSTEM VALUE VALUES (10, 23, 1797895710844185, 0, 0, 'released', 'operator', 'ann', 'they said yes', NULL);
INSERT INTO redrive.transition OVERRIDING SYSTEM VALUE VALUES (11, 23, 1797895711203733, 0, 0, 'held', 'operator', 'ann', 'ask again', NULL);
INSERT INTO redrive.transition OVERRIDING SYSTEM VALUE VALUES (12, 27, 1797895718510369, 0, 0, 'cancelled', NULL, 'ann', 'no longer wanted', NULL);


--
-- Data for Name: worker; Type: TABLE DATA; Schema: redrive; Owner: -
--

INSERT INTO redrive.worker OVERRIDING SYSTEM VALUE VALUES (1, 13229, 1766273295790660, 1766273295998834, 1766273295998834, 'wrk_9b55622e03dd83cd', 'shop-host', '0.3.0', '[["report", 1], ["webhook", 1]]', 100);
INSERT INTO redrive.worker OVERRIDING SYSTEM VALUE VALUES (2, 13428, 1797895698954842, 1797895699371633, 1797895699371633, 'wrk_690fe5874d678047', 'shop-host', '0.3.0', '[["book", 1], ["die", 1], ["mail", 1], ["sync", 1], ["webhook", 1]]', 10);
INSERT INTO redrive.worker OVERRIDING SYSTEM VALUE VALUES (3, 13428, 1797895699507728, 1797895700076110, 1797895700076110, 'wrk_be7f197bdf04c247', 'shop-host', '0.3.0', '[["book", 1], ["die", 1], ["mail", 1], ["sync", 1], ["webhook", 1]]', 10);
INSERT INTO redrive.worker OVERRIDING SYSTEM VALUE VALUES (4, 13611, 1797895701525692, 1797895702060227, 1797895702060227, 'wrk_6b90cca28f34bc7d', 'shop-host', '0.3.0', '[["book", 1], ["die", 1], ["mail", 1], ["sync", 1], ["webhook", 1]]', 10);
INSERT INTO redrive.worker OVERRIDING SYSTEM VALUE VALUES (5, 13854, 1797895704904629, 1797895705331745, 1797895705331745, 'wrk_a8398b774f59cd19', 'shop-host', '0.3.0', '[["book", 1], ["die", 1], ["mail", 1], ["sync", 1], ["webhook", 1]]', 10);
INSERT INTO redrive.worker OVERRIDING SYSTEM VALUE VALUES (6, 14035, 1797895708731336, 1797895709107278, 1797895709107278, 'wrk_eab2c1d8b1ac27d8', 'shop-host', '0.3.0', '[["book", 1], ["die", 1], ["mail", 1], ["sync", 1], ["webhook", 1]]', 10);
INSERT INTO redrive.worker OVERRIDING SYSTEM VALUE VALUES (7, 14218, 1797895713907383, 1797895714548554, 1797895714548554, 'wrk_12a0bbb98d285250', 'shop-host', '0.3.0', '[["book", 1], ["die", 1], ["mail", 1], ["sync", 1], ["webhook", 1]]', 10);
INSERT INTO redrive.worker OVERRIDING SYSTEM VALUE VALUES (8, 14517, 1797895719767718, 1797895719767718, NULL, 'wrk_99d6d45c7f4cd6d8', 'shop-host', '0.3.0', '[["book", 1], ["die", 1], ["mail", 1], ["sync", 1], ["webhook", 1]]', 10);


--
-- Data for Name: worker_minute; Type: TABLE DATA; Schema: redrive; Owner: -
--

INSERT INTO redrive.worker_minute VALUES (1766273280000000, 1, 3, 2, 0, 1, 2688);
INSERT INTO redrive.worker_minute VALUES (1797895680000000, 2, 3, 1, 409, 3, 98311);
INSERT INTO redrive.worker_minute VALUES (1797895680000000, 3, 10, 4, 9436, 11, 140433);
INSERT INTO redrive.worker_minute VALUES (1797895680000000, 4, 5, 4, 0, 1, 143818);
INSERT INTO redrive.worker_minute VALUES (1797895680000000, 5, 5, 4, 0, 1, 225);
INSERT INTO redrive.worker_minute VALUES (1797895680000000, 6, 3, 2, 0, 1, 295);
INSERT INTO redrive.worker_minute VALUES (1797895680000000, 7, 3, 2, 0, 2, 334127);


SELECT pg_catalog.setval('redrive.dead_letter_dead_letter_seq', 5, true);


SELECT pg_catalog.setval('redrive.delivery_seq', 30, true);


SELECT pg_catalog.setval('redrive.event_seq', 6, true);


SELECT pg_catalog.setval('redrive.gate_event_gate_event_seq', 3, true);


SELECT pg_catalog.setval('redrive.gate_gate_seq', 11, true);


SELECT pg_catalog.setval('redrive.pause_pause_seq', 3, true);


SELECT pg_catalog.setval('redrive.repeat_repeat_seq', 2, true);


SELECT pg_catalog.setval('redrive.transition_transition_seq', 12, true);


SELECT pg_catalog.setval('redrive.worker_worker_seq', 8, true);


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
    ADD CONSTRAINT delivery_state_pkey PRIMARY KEY (seq);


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


ALTER TABLE ONLY redrive.identity
    ADD CONSTRAINT identity_pkey PRIMARY KEY (delivery_id);


ALTER TABLE ONLY redrive.ledger
    ADD CONSTRAINT ledger_pkey PRIMARY KEY (one);


ALTER TABLE ONLY redrive.pause
    ADD CONSTRAINT pause_pkey PRIMARY KEY (pause);


ALTER TABLE ONLY redrive.permit
    ADD CONSTRAINT permit_pkey PRIMARY KEY (gate, seq);


ALTER TABLE ONLY redrive.policy
    ADD CONSTRAINT policy_pkey PRIMARY KEY (version);


ALTER TABLE ONLY redrive.receiver_duplicate
    ADD CONSTRAINT receiver_duplicate_pkey PRIMARY KEY (destination, session);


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


ALTER TABLE ONLY redrive.worker_minute
    ADD CONSTRAINT worker_minute_pkey PRIMARY KEY (minute, worker);


ALTER TABLE ONLY redrive.worker
    ADD CONSTRAINT worker_name_key UNIQUE (name);


ALTER TABLE ONLY redrive.worker
    ADD CONSTRAINT worker_pkey PRIMARY KEY (worker);


CREATE INDEX dead_letter_by_tenant ON redrive.dead_letter USING btree (tenant, dead_letter) WHERE (state = 'open'::text);


CREATE INDEX dead_letter_open ON redrive.dead_letter USING btree (destination, cause, category, dead_letter) WHERE (state = 'open'::text);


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


CREATE INDEX gate_ceiling ON redrive.gate USING btree (kind, name) WHERE (max_waiting IS NOT NULL);


CREATE INDEX gate_event_of ON redrive.gate_event USING btree (kind, name, gate_event);


CREATE INDEX identity_purged ON redrive.identity USING btree (purged_at) WHERE (purged_at IS NOT NULL);


CREATE INDEX pause_open ON redrive.pause USING btree (kind, name) WHERE (swept_at IS NULL);


CREATE INDEX permit_given_away ON redrive.permit USING btree (seq) WHERE (given_away = 1);


CREATE INDEX repeat_by_delivery ON redrive.repeat USING btree (seq);


CREATE INDEX transition_by_delivery ON redrive.transition USING btree (seq);


CREATE TRIGGER attempt_no_delete BEFORE DELETE ON redrive.attempt FOR EACH ROW WHEN ((current_setting('redrive.purging'::text, true) IS DISTINCT FROM 'on'::text)) EXECUTE FUNCTION redrive.refuse('attempt is append-only');


CREATE TRIGGER attempt_no_truncate BEFORE TRUNCATE ON redrive.attempt FOR EACH STATEMENT EXECUTE FUNCTION redrive.refuse('attempt is never emptied');


CREATE TRIGGER attempt_no_update BEFORE UPDATE ON redrive.attempt FOR EACH ROW EXECUTE FUNCTION redrive.refuse('attempt is append-only');


CREATE TRIGGER audit_no_delete BEFORE DELETE ON redrive.audit FOR EACH ROW EXECUTE FUNCTION redrive.refuse('audit is append-only');


CREATE TRIGGER audit_no_truncate BEFORE TRUNCATE ON redrive.audit FOR EACH STATEMENT EXECUTE FUNCTION redrive.refuse('audit is never emptied');


CREATE TRIGGER audit_no_update BEFORE UPDATE ON redrive.audit FOR EACH ROW EXECUTE FUNCTION redrive.refuse('audit is append-only');


CREATE TRIGGER dead_letter_evidence BEFORE UPDATE ON redrive.dead_letter FOR EACH ROW WHEN ((((((((((((((((new.seq IS DISTINCT FROM old.seq) OR (new.generation IS DISTINCT FROM old.generation)) OR (new.cause IS DISTINCT FROM old.cause)) OR (new.category IS DISTINCT FROM old.category)) OR (new.attempts IS DISTINCT FROM old.attempts)) OR (new.died_at IS DISTINCT FROM old.died_at)) OR (new.first_at IS DISTINCT FROM old.first_at)) OR (new.last_at IS DISTINCT FROM old.last_at)) OR (new.tenant IS DISTINCT FROM old.tenant)) OR (new.destination IS DISTINCT FROM old.destination)) OR (new.handler IS DISTINCT FROM old.handler)) OR (new.scope IS DISTINCT FROM old.scope)) OR (new.ambiguous IS DISTINCT FROM old.ambiguous)) OR (new.policy_version IS DISTINCT FROM old.policy_version)) OR (old.state <> 'open'::text))) EXECUTE FUNCTION redrive.refuse('dead_letter is evidence; only its state changes, once');


CREATE TRIGGER dead_letter_no_delete BEFORE DELETE ON redrive.dead_letter FOR EACH ROW WHEN (((old.state = 'open'::text) OR (current_setting('redrive.purging'::text, true) IS DISTINCT FROM 'on'::text))) EXECUTE FUNCTION redrive.refuse('dead_letter is evidence');


CREATE TRIGGER dead_letter_no_truncate BEFORE TRUNCATE ON redrive.dead_letter FOR EACH STATEMENT EXECUTE FUNCTION redrive.refuse('dead_letter is never emptied');


CREATE TRIGGER delivery_no_delete BEFORE DELETE ON redrive.delivery FOR EACH ROW WHEN ((current_setting('redrive.purging'::text, true) IS DISTINCT FROM 'on'::text)) EXECUTE FUNCTION redrive.refuse('delivery is insert-only');


CREATE TRIGGER delivery_no_truncate BEFORE TRUNCATE ON redrive.delivery FOR EACH STATEMENT EXECUTE FUNCTION redrive.refuse('delivery is never emptied');


CREATE TRIGGER delivery_no_update BEFORE UPDATE ON redrive.delivery FOR EACH ROW EXECUTE FUNCTION redrive.refuse('delivery is insert-only');


CREATE TRIGGER delivery_state_born BEFORE INSERT ON redrive.delivery_state FOR EACH ROW WHEN (((new.disposition <> 0) OR (new.attempt <> 0) OR (new.fence <> 0) OR (new.generation <> 0))) EXECUTE FUNCTION redrive.refuse('a delivery is born waiting, with an untouched budget');


CREATE TRIGGER delivery_state_legal AFTER UPDATE ON redrive.delivery_state FOR EACH ROW WHEN ((((old.disposition > 1) AND (NOT ((old.disposition = 4) AND (new.disposition = 0)))) OR (new.seq <> old.seq) OR (new.route <> old.route) OR (new.flow <> old.flow) OR (new.priority <> old.priority) OR (new.share <> old.share) OR ((old.disposition = 0) AND (new.disposition = ANY (ARRAY[2, 3])) AND (old.fence = 0)) OR ((old.disposition = 0) AND (new.disposition = 0) AND (new.available_at < old.available_at)) OR (new.fence <> (old.fence + (((old.disposition = 0) AND (new.disposition = 1)))::integer)) OR (new.generation <> (old.generation + ((old.disposition = 4))::integer)) OR ((old.disposition <> 4) AND (new.attempt <> (old.attempt + (((old.disposition = 0) AND (new.disposition = 1)))::integer)) AND (NOT ((old.disposition = 1) AND (new.disposition = ANY (ARRAY[0, 4, 5])) AND (new.attempt = (old.attempt - 1))))) OR ((old.disposition = 4) AND (new.attempt <> 0)) OR ((old.disposition <> 4) AND (new.max_attempts <> old.max_attempts)) OR ((old.disposition <> 4) AND (new.deadline_at <> old.deadline_at) AND (NOT ((old.disposition = 0) AND (new.disposition = 0) AND (new.deadline_at > old.deadline_at)))) OR ((old.disposition = 1) AND (new.disposition = 1) AND (new.leased_by <> old.leased_by)) OR ((old.disposition = 0) AND (new.disposition = 1) AND ((old.hold <> 0) OR (new.hold <> 0) OR (new.started_at < old.available_at) OR (new.started_at >= old.deadline_at))))) EXECUTE FUNCTION redrive.refuse('illegal change of a delivery');


CREATE TRIGGER delivery_state_no_delete BEFORE DELETE ON redrive.delivery_state FOR EACH ROW WHEN ((current_setting('redrive.purging'::text, true) IS DISTINCT FROM 'on'::text)) EXECUTE FUNCTION redrive.refuse('a delivery is always in exactly one disposition');


CREATE TRIGGER delivery_state_no_live_delete BEFORE DELETE ON redrive.delivery_state FOR EACH ROW WHEN ((old.disposition <= 1)) EXECUTE FUNCTION redrive.refuse('a delivery is always in exactly one disposition');


CREATE TRIGGER delivery_state_no_truncate BEFORE TRUNCATE ON redrive.delivery_state FOR EACH STATEMENT EXECUTE FUNCTION redrive.refuse('delivery_state is never emptied');


CREATE TRIGGER event_no_delete BEFORE DELETE ON redrive.event FOR EACH ROW WHEN ((current_setting('redrive.purging'::text, true) IS DISTINCT FROM 'on'::text)) EXECUTE FUNCTION redrive.refuse('event is append-only');


CREATE TRIGGER event_no_early_delete BEFORE DELETE ON redrive.event FOR EACH ROW WHEN ((old.purged_at IS NULL)) EXECUTE FUNCTION redrive.refuse('event is append-only');


CREATE TRIGGER event_no_truncate BEFORE TRUNCATE ON redrive.event FOR EACH STATEMENT EXECUTE FUNCTION redrive.refuse('event is never emptied');


CREATE TRIGGER event_no_update BEFORE UPDATE ON redrive.event FOR EACH ROW WHEN (((NOT ((old.purged_at IS NULL) AND (new.purged_at IS NOT NULL) AND (new.payload = '\x'::bytea) AND (new.event_seq = old.event_seq) AND (new.event_id = old.event_id) AND (new.event_type = old.event_type) AND (new.payload_hash = old.payload_hash) AND (new.fan_out = old.fan_out) AND (new.tenant = old.tenant))) OR (current_setting('redrive.purging'::text, true) IS DISTINCT FROM 'on'::text))) EXECUTE FUNCTION redrive.refuse('event is append-only');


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


