SET check_function_bodies = false;
SET search_path = '';
CREATE SCHEMA redrive;


CREATE TYPE redrive.numbered_publication AS (
	n integer,
	event_id text,
	decided text,
	deliveries text[]
);


CREATE TYPE redrive.publication AS (
	event_id text,
	decided text,
	deliveries text[]
);


CREATE FUNCTION redrive.accept_1(env text, kinds text, kind integer[], calls integer[], keys text, ids bytea, hashes bytea, payloads bytea, ends integer[], policies text, path text, producer text, mode integer) RETURNS TABLE(ord integer, seq bigint, decided text)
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
  refused  int[] := '{}';                  -- calls with a conflict
  opposed  int[] := '{}';                  -- items that made them so
BEGIN
  PERFORM redrive.check_environment(env);
  IF mode & 12 > 0 THEN
    PERFORM set_config('lock_timeout', CASE WHEN mode & 4 = 4 THEN '50ms' ELSE '1s' END, true);
  END IF;
  INSERT INTO redrive.policy (version, spec)
  SELECT p.key::bigint, p.value FROM json_each_text(policies::json) p ON CONFLICT (version) DO NOTHING;
  LOOP
    verdicts := NULL;
    BEGIN
      WITH k AS MATERIALIZED (
        SELECT * FROM ROWS FROM (json_to_recordset(kinds::json) AS (
          handler text, tenant text, scope text, destination text, content_type text, envelope_version int,
          route bigint, flow bigint, priority int, hold int, policy_version bigint, max_attempts int, max_age bigint,
          due bigint, delay bigint)) WITH ORDINALITY
      ), item AS MATERIALIZED (
        SELECT nextval('redrive.delivery_seq') AS seq, i.kind, i.o, i.key,
               substr(ids, 16 * i.o::int - 15, 16) AS delivery_id, substr(hashes, wide * (i.o::int - 1) + 1, wide) AS payload_hash,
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
        INSERT INTO redrive.delivery_state (seq, route, flow, deadline_at, available_at, fence, generation, attempt,
                                             max_attempts, lane, priority, disposition, hold)
        SELECT d.seq, d.route, d.flow, d.deadline_at, d.available_at, 0, 0, 0, d.max_attempts, 0, d.priority, 0,
               coalesce(d.hold, 0)
        FROM due d
      )
      SELECT array_agg(i.seq ORDER BY i.o), (SELECT array_agg(new.seq) FROM new) INTO dealt, fresh FROM item i;
      IF coalesce(cardinality(fresh), 0) = n THEN
        EXIT;
      END IF;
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
      EXIT;
    EXCEPTION WHEN SQLSTATE 'RD001' THEN
      NULL;  -- undone; again, without the calls that conflict
    END;
  END LOOP;
  IF mode & 2 = 2 THEN
    PERFORM pg_notify('redrive', '');
  END IF;
  IF verdicts IS NULL THEN
    RETURN QUERY SELECT u.o::int, u.seq, 'created' FROM unnest(dealt) WITH ORDINALITY u (seq, o);
    RETURN;
  END IF;
  PERFORM redrive.note_repeats_1(array_agg(u.seq ORDER BY u.o), array_agg(u.decided ORDER BY u.o), now_us,
                                  accept_1.path, accept_1.producer)
  FROM unnest(known, verdicts, calls) WITH ORDINALITY u (seq, decided, call, o)
  WHERE u.seq IS NOT NULL AND (u.decided = 'conflict' OR (u.decided = 'duplicate' AND u.call <> ALL (refused)))
  HAVING count(*) > 0;
  RETURN QUERY
  SELECT u.o::int, coalesce(x.seq, 0), CASE u.decided WHEN 'again' THEN 'created' ELSE u.decided END
  FROM unnest(verdicts) WITH ORDINALITY u (decided, o)
  LEFT JOIN redrive.known_identities_1(ids) x ON x.o = u.o
  ORDER BY u.o;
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


CREATE FUNCTION redrive.enqueue(handler text, payload json DEFAULT NULL::json, key json DEFAULT NULL::json, tenant text DEFAULT 'default'::text, scope text DEFAULT NULL::text, destination text DEFAULT ''::text, delay interval DEFAULT NULL::interval, at timestamp with time zone DEFAULT NULL::timestamp with time zone, priority integer DEFAULT 2, policy json DEFAULT NULL::json, environment text DEFAULT NULL::text) RETURNS TABLE(delivery_id text, decided text)
    LANGUAGE plpgsql ROWS 1
    AS $$
DECLARE
  job record;
BEGIN
  job := redrive.delivery_of(handler, payload, key, tenant, scope, destination, delay, at, priority, policy, '');
  RETURN QUERY
  SELECT redrive.to_text('dlv', job.id), a.decided
  FROM redrive.accept_1(environment, '[' || job.kind || ']', '{1}', '{1}', json_build_array(job.key_shown)::text,
    job.id, job.hash, job.body, ARRAY[octet_length(job.body)],
    CASE WHEN job.spec IS NULL THEN '{}' ELSE json_build_object(job.policy_version, job.spec)::text END,
    'sql', redrive.producer(),
    redrive.wake()) AS a;
END
$$;


CREATE FUNCTION redrive.enqueue_many(items json, environment text DEFAULT NULL::text) RETURNS TABLE(n integer, delivery_id text, decided text)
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
    SELECT a.ord, redrive.to_text('dlv', batch.ids[a.ord]), a.decided
    FROM redrive.accept_1(environment, batch.kinds, batch.kind, batch.calls, batch.keys, batch.id_bytes, batch.hashes,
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
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET enable_hashjoin TO 'off'
    SET enable_mergejoin TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5s'
    AS $$
DECLARE
  now_us bigint := redrive.clock_us();
  free   tid[];
  kept   bigint[];
  held   bigint[];
BEGIN
  free := ARRAY(SELECT s.ctid FROM unnest(of_seqs, fences) c (seq, fence) JOIN redrive.delivery_state s ON s.seq = c.seq
                WHERE s.fence = c.fence AND s.disposition + 0 = 1 AND s.leased_by = by_worker
                ORDER BY s.seq FOR UPDATE OF s SKIP LOCKED);
  WITH longer AS (
    UPDATE redrive.delivery_state s SET leased_until = greatest(s.leased_until, now_us + lease_us)
    WHERE s.ctid = ANY (free) AND s.disposition + 0 = 1
    RETURNING s.seq
  )
  SELECT coalesce(array_agg(l.seq), '{}') INTO kept FROM longer l;
  UPDATE redrive.worker w SET seen_at = now_us WHERE w.worker = by_worker;
  held := ARRAY(SELECT s.seq FROM unnest(of_seqs, fences) c (seq, fence) JOIN redrive.delivery_state s ON s.seq = c.seq
                WHERE cardinality(kept) < cardinality(of_seqs) AND s.fence = c.fence AND s.disposition + 0 = 1
                  AND s.leased_by = by_worker);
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
         redrive.delivery_texts(p.delivery_ids)
  FROM redrive.publish_1(environment, '[' || event.head || ']', event.id, event.hash, event.bytes,
                          ARRAY[octet_length(event.bytes)], '{1}', 'sql', redrive.producer(),
                          redrive.wake()) AS p;
END
$$;


CREATE FUNCTION redrive.publish_1(env text, heads text, ids bytea, hashes bytea, payloads bytea, ends integer[], calls integer[], path text, producer text, mode integer DEFAULT 0) RETURNS TABLE(ord integer, event_seq bigint, decided text, seqs bigint[], delivery_ids bytea[])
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
               redrive.flow_of('webhook', v.version, d.destination_id, p.tenant) AS flow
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
                     s.max_age, s.route, s.flow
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
        INSERT INTO redrive.delivery_state (seq, route, flow, deadline_at, available_at, fence, generation, attempt,
                                             max_attempts, lane, priority, disposition, hold)
        SELECT i.seq, i.route, i.flow, i.deadline_at, now_us, 0, 0, 0, i.max_attempts, 0, 2, 0, i.hold
        FROM taken JOIN item i ON i.seq = taken.seq ORDER BY i.seq
      )
      SELECT array_agg(h.event_seq ORDER BY h.o), (SELECT array_agg(new.event_seq) FROM new), m.events, m.seqs, m.ids
      INTO dealt, fresh, made_events, made_seqs, made_ids
      FROM head h CROSS JOIN (
        SELECT array_agg(i.event_seq) AS events, array_agg(i.seq) AS seqs, array_agg(i.delivery_id) AS ids
        FROM taken JOIN item i ON i.seq = taken.seq) m
      GROUP BY m.events, m.seqs, m.ids;
      EXIT WHEN coalesce(cardinality(fresh), 0) = n;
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
      EXIT;
    EXCEPTION WHEN SQLSTATE 'RD001' THEN
      NULL;
    END;
  END LOOP;
  IF mode & 2 = 2 THEN
    PERFORM pg_notify('redrive', '');
  END IF;
  IF verdicts IS NULL THEN
    RETURN QUERY
    SELECT u.o::int, u.seq, 'created', coalesce(m.seqs, '{}'), coalesce(m.ids, '{}')
    FROM unnest(dealt) WITH ORDINALITY u (seq, o)
    LEFT JOIN (SELECT x.event_seq, array_agg(x.seq ORDER BY x.seq) AS seqs, array_agg(x.id ORDER BY x.seq) AS ids
               FROM unnest(made_events, made_seqs, made_ids) x (event_seq, seq, id) GROUP BY x.event_seq) m
      ON m.event_seq = u.seq
    ORDER BY u.o;
    RETURN;
  END IF;
  -- A repeat is noted with every delivery that the first publish made.
  PERFORM redrive.note_repeats_1(array_agg(d.seq ORDER BY u.o, d.seq), array_agg(u.decided ORDER BY u.o, d.seq),
                                  now_us, publish_1.path, publish_1.producer)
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
  SELECT u.o::int, coalesce(u.seq, 0), CASE u.decided WHEN 'again' THEN 'created' ELSE u.decided END,
         coalesce(m.seqs, '{}'), coalesce(m.ids, '{}')
  FROM unnest(known, verdicts) WITH ORDINALITY u (seq, decided, o)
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
           redrive.delivery_texts(p.delivery_ids)
    FROM redrive.publish_1(environment, batch.heads, batch.id_bytes, batch.hashes, batch.bodies, batch.ends,
                            batch.calls, 'sql', redrive.producer(), redrive.wake()) AS p
    ORDER BY p.ord;
  END IF;
END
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
  now_us bigint := greatest(redrive.clock_us(), since + 1);
  got    tid[] := '{}';
BEGIN
  IF lost THEN
    WITH adopted AS (
      UPDATE redrive.delivery_state s
      SET leased_until = greatest(s.leased_until, now_us + lease_us)   -- the worker counts from this answer on
      WHERE s.disposition + 0 = 1 AND s.ctid = ANY (ARRAY(
        SELECT s.ctid FROM redrive.delivery_state s
        WHERE s.disposition <= 1
          AND (CASE WHEN s.disposition = 1 THEN s.leased_until ELSE s.deadline_at END) > now_us
          AND (CASE WHEN s.disposition = 1 THEN s.leased_until ELSE s.deadline_at END) <= now_us + 3600000000
          AND s.disposition = 1 AND s.leased_by = by_worker AND s.started_at > since
        FOR UPDATE SKIP LOCKED))
      RETURNING s.ctid
    )
    SELECT coalesce(array_agg(a.ctid), '{}') INTO got FROM adopted a;
  END IF;
  IF got = '{}' THEN
    -- One statement, walked as far as it has to be: while plans are not kept, planning is what a claim costs.
    got := ARRAY(SELECT due.ctid
                 FROM unnest(of_routes, lows) WITH ORDINALITY r (route, low, o) CROSS JOIN generate_series(0, 3) p (priority)
                 CROSS JOIN LATERAL (
                   SELECT s.ctid FROM redrive.delivery_state s
                   WHERE s.disposition = 0 AND s.hold = 0 AND s.route = r.route AND s.priority = p.priority
                     AND s.available_at >= r.low AND s.available_at <= now_us AND s.deadline_at > now_us
                   ORDER BY s.available_at, s.seq
                   LIMIT want FOR UPDATE SKIP LOCKED) due
                 LIMIT want);
    IF got = '{}' THEN
      RETURN;
    END IF;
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
                ELSE (SELECT g.policy_version FROM redrive.generation g
                      WHERE g.seq = s.seq AND g.generation = s.generation) END,
           e.event_id, e.event_type, e.occurred_at, s.available_at
    FROM s JOIN redrive.delivery d ON d.seq = s.seq LEFT JOIN redrive.event e ON e.event_seq = d.event_seq
    ORDER BY s.priority, s.available_at, s.seq;
    RETURN;
  END IF;
  RETURN QUERY
  SELECT s.seq, d.delivery_id, d.handler, d.tenant, d.scope, d.destination, s.generation, s.attempt, s.max_attempts,
         s.deadline_at, s.fence, s.started_at, s.leased_until, s.deferrals, s.ambiguous = 1, d.envelope_version,
         d.content_type, coalesce(d.payload, e.payload), d.payload_hash,
         CASE WHEN s.generation = 0 THEN d.policy_version
              ELSE (SELECT g.policy_version FROM redrive.generation g
                    WHERE g.seq = s.seq AND g.generation = s.generation) END,
         e.event_id, e.event_type, e.occurred_at, s.available_at
  FROM redrive.delivery_state s
  JOIN redrive.delivery d ON d.seq = s.seq
  LEFT JOIN redrive.event e ON e.event_seq = d.event_seq
  WHERE s.ctid = ANY (got) AND s.disposition + 0 = 1
  ORDER BY s.priority, s.available_at, s.seq;
END
$$;


CREATE FUNCTION redrive.route_of(handler text, envelope_version integer) RETURNS bigint
    LANGUAGE sql IMMUTABLE PARALLEL SAFE
    AS $$
  SELECT redrive.number_of(redrive.derive('route', redrive.item('s', redrive.utf8(handler)) ||
                                                     redrive.item('i', decode(envelope_version::text, 'escape'))))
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


CREATE FUNCTION redrive.utf8(value text) RETURNS bytea
    LANGUAGE sql IMMUTABLE STRICT PARALLEL SAFE
    AS $$
  SELECT decode(replace(value COLLATE "C", chr(92), chr(92) || chr(92)), 'escape')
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


SET default_tablespace = '';

SET default_table_access_method = heap;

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


CREATE TABLE redrive.transition (
    transition bigint NOT NULL,
    seq bigint NOT NULL,
    at bigint NOT NULL,
    fence bigint NOT NULL,
    generation integer NOT NULL,
    kind text NOT NULL,
    category text,
    actor text,
    reason text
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
    routes text NOT NULL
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

INSERT INTO redrive.attempt VALUES (2, 1, 1797895347237134, 1797895347281027, 41358, NULL, NULL, 0, 1, 2, NULL, 0, 16, 'delivered', 'ok', NULL);
INSERT INTO redrive.attempt VALUES (4, 1, 1797895347237134, 1797895347316265, 72508, NULL, NULL, 0, 1, 2, NULL, 0, 16, 'delivered', 'ok', NULL);
INSERT INTO redrive.attempt VALUES (6, 1, 1797895347237134, 1797895347357249, 204, NULL, NULL, 0, 1, 2, NULL, 0, 0, 'delivered', 'ok', NULL);
INSERT INTO redrive.attempt VALUES (5, 1, 1797895347261464, 1797895347332093, 65449, NULL, NULL, 0, 1, 2, NULL, 0, 16, 'delivered', 'ok', NULL);
INSERT INTO redrive.attempt VALUES (9, 1, 1797895347237134, 1797895347379343, 13537, NULL, NULL, 0, 1, 2, NULL, 0, 0, 'retryable', 'handler_error', NULL);
INSERT INTO redrive.attempt VALUES (10, 1, 1797895347237134, 1797895347379343, 39, NULL, NULL, 0, 1, 2, NULL, 0, 0, 'unknown', 'handler_error', NULL);
INSERT INTO redrive.attempt VALUES (8, 1, 1797895347261464, 1797895347483752, 132582, NULL, NULL, 0, 1, 2, 204, 0, 0, 'delivered', 'ok', NULL);
INSERT INTO redrive.attempt VALUES (15, 1, 1797895347261464, 1797895347507490, 12917, 10000, 1797895347517549, 0, 1, 2, NULL, 0, 0, 'retryable', 'retry_requested', NULL);
INSERT INTO redrive.attempt VALUES (15, 2, 1797895347535298, 1797895347547984, 3474, NULL, NULL, 0, 2, 2, NULL, 0, 0, 'delivered', 'ok', NULL);
INSERT INTO redrive.attempt VALUES (18, 1, 1797895349618056, 1797895349817268, 113966, NULL, NULL, 0, 1, 3, 204, 0, 0, 'delivered', 'ok', NULL);
INSERT INTO redrive.attempt VALUES (19, 1, 1797895351970689, 1797895352164554, 143154, NULL, NULL, 0, 1, 4, 404, 0, 0, 'permanent', 'http_4xx', NULL);
INSERT INTO redrive.attempt VALUES (20, 1, 1797895351970689, 1797895352194875, 94772, NULL, NULL, 0, 1, 4, 410, 0, 0, 'permanent', 'gone', NULL);


--
-- Data for Name: audit; Type: TABLE DATA; Schema: redrive; Owner: -
--

INSERT INTO redrive.audit VALUES (1, 1797895345094194, 'ann', 'retention.purged', 'ledger', NULL, NULL, '{"delivered":1,"no_op":0,"dead":0,"cancelled":0,"events":0,"identities_forgotten":0,"events_forgotten":0}', '\x9131c341f138cdb6c9faa1e4c7f2fe53abb8c4f89b31f480a9aa9b430ed079bd');
INSERT INTO redrive.audit VALUES (2, 1797895345448389, 'ann', 'destination.add', 'dst_43dg6xhx7matrydzv5b2qxd3bd', NULL, NULL, '{"acknowledge":"2xx","allow_http":true,"ca_file":null,"certificate":"permanent","client_cert_file":null,"client_key_file":null,"confirm":null,"duplicate_header":"webhook-duplicate","duplicate_status":null,"excerpt":0,"headers":[],"max_response_body":65536,"overrides":[],"policy":{"base":5000000,"cap":28800000000,"factor":4.0,"floor":1000000,"jitter":"equal","max_age":259200000000,"max_attempts":8,"on_unknown":"retry","retry_after_cap":86400000000},"proxy":null,"proxy_authorization":null,"secrets":[{"ref":"file:/tmp/tmp9hljaysp/hello.secret","until":null}],"timeouts":{"connect":5.0,"dns":5.0,"first_byte":15.0,"tls":5.0,"total":30.0}}', '\x60ff779c2c770be51e6ae8e31cc61dd705246a8a2b9f35f5151af0bc876a05f9');
INSERT INTO redrive.audit VALUES (3, 1797895346967427, 'library', 'destination.add', 'dst_1t18c6nvhwqc50p975agza51yd', NULL, NULL, '{"acknowledge":"2xx","allow_http":true,"ca_file":null,"certificate":"permanent","client_cert_file":null,"client_key_file":null,"confirm":null,"duplicate_header":"webhook-duplicate","duplicate_status":null,"excerpt":0,"headers":[],"max_response_body":65536,"overrides":[],"policy":{"base":5000000,"cap":28800000000,"factor":4.0,"floor":1000000,"jitter":"equal","max_age":259200000000,"max_attempts":8,"on_unknown":"retry","retry_after_cap":86400000000},"proxy":null,"proxy_authorization":null,"secrets":[{"ref":"file:/tmp/tmp9hljaysp/hello.secret","until":null}],"timeouts":{"connect":5.0,"dns":5.0,"first_byte":15.0,"tls":5.0,"total":30.0}}', '\x50dc402cdd7fc6ea948cffd0bde889c9e8c0136133e7e31cae64affd54796934');
INSERT INTO redrive.audit VALUES (4, 1797895350619321, 'ann', 'destination.add', 'dst_5kp5zj54vagmgwr7cc4qqw1qvy', NULL, NULL, '{"acknowledge":"2xx","allow_http":true,"ca_file":null,"certificate":"permanent","client_cert_file":null,"client_key_file":null,"confirm":null,"duplicate_header":"webhook-duplicate","duplicate_status":null,"excerpt":0,"headers":[],"max_response_body":65536,"overrides":[],"policy":{"base":5000000,"cap":28800000000,"factor":4.0,"floor":1000000,"jitter":"equal","max_age":259200000000,"max_attempts":8,"on_unknown":"retry","retry_after_cap":86400000000},"proxy":null,"proxy_authorization":null,"secrets":[{"ref":"file:/tmp/tmp9hljaysp/hello.secret","until":null}],"timeouts":{"connect":5.0,"dns":5.0,"first_byte":15.0,"tls":5.0,"total":30.0}}', '\x28a819b99504a220ae68257b48e9ca92457f7328d093955727487c955985883b');
INSERT INTO redrive.audit VALUES (5, 1797895350996090, 'ann', 'destination.add', 'dst_726e4za496ntwdea24dmvy54dp', NULL, NULL, '{"acknowledge":"2xx","allow_http":true,"ca_file":null,"certificate":"permanent","client_cert_file":null,"client_key_file":null,"confirm":null,"duplicate_header":"webhook-duplicate","duplicate_status":null,"excerpt":0,"headers":[],"max_response_body":65536,"overrides":[],"policy":{"base":5000000,"cap":28800000000,"factor":4.0,"floor":1000000,"jitter":"equal","max_age":259200000000,"max_attempts":8,"on_unknown":"retry","retry_after_cap":86400000000},"proxy":null,"proxy_authorization":null,"secrets":[{"ref":"file:/tmp/tmp9hljaysp/hello.secret","until":null}],"timeouts":{"connect":5.0,"dns":5.0,"first_byte":15.0,"tls":5.0,"total":30.0}}', '\x01875cb347a7f90a85549274e61f84d38239d5b3e0fef20a5e07d98951cf4af7');
INSERT INTO redrive.audit VALUES (6, 1797895352147807, 'redrive', 'destination.disable', 'dst_726e4za496ntwdea24dmvy54dp', '410 Gone', NULL, NULL, '\x2ee2f024aadcc85c8c4d1333af5176ca497e1f4a45d158a79c15fe3ebd2f38ec');


--
-- Data for Name: dead_letter; Type: TABLE DATA; Schema: redrive; Owner: -
--

INSERT INTO redrive.dead_letter OVERRIDING SYSTEM VALUE VALUES (1, 9, 0, 1, 1797895347237134, 1797895347379343, 3370956041510018965, 1797895347379343, 0, 'open', 'invoice', 'default', NULL, '', 'attempts_exhausted', 'handler_error');
INSERT INTO redrive.dead_letter OVERRIDING SYSTEM VALUE VALUES (2, 10, 0, 1, 1797895347237134, 1797895347379343, 1643379656769829506, 1797895347379343, 1, 'open', 'call', 'default', NULL, '', 'ambiguous', 'handler_error');
INSERT INTO redrive.dead_letter OVERRIDING SYSTEM VALUE VALUES (3, 19, 0, 1, 1797895351970689, 1797895352164554, 2574771323966617761, 1797895352164554, 0, 'open', 'webhook', 'default', NULL, 'dst_5kp5zj54vagmgwr7cc4qqw1qvy', 'permanent', 'http_4xx');
INSERT INTO redrive.dead_letter OVERRIDING SYSTEM VALUE VALUES (4, 20, 0, 1, 1797895351970689, 1797895352194875, 2574771323966617761, 1797895352194875, 0, 'open', 'webhook', 'default', NULL, 'dst_726e4za496ntwdea24dmvy54dp', 'permanent', 'gone');


--
-- Data for Name: delivery; Type: TABLE DATA; Schema: redrive; Owner: -
--

INSERT INTO redrive.delivery VALUES (2, NULL, 6929616854522908126, 1797981746476627, 1797895346476627, 1797895346476627, 3, 2, 0, '\xd827964068e8f18f3330d0eb7a2f8f1d', '\x0304a8fca210594c58cb575e2d5507a7849b285ea00522893465dea1f4069e36', 'import', 'default', NULL, '', 'kept', 'application/json', '\x226b65707422');
INSERT INTO redrive.delivery VALUES (4, NULL, 6929616854522908126, 1797981746602421, 1797895346602421, 1797895346602421, 3, 2, 0, '\x48dd6ac75a5a80479720fb3626d71ac1', '\x5135a89a27e73a7e8767122e54a371ebc53cc5febfdac255e81c898de8c7d3ed', 'import', 'default', NULL, '', 'undone', 'application/json', '\x22756e646f6e6522');
INSERT INTO redrive.delivery VALUES (5, NULL, 6929616854522908126, 1797981746736203, 1797895346736203, 1797895346736203, 3, 2, 0, '\x24f91b5e48487339fae63511b2110f06', '\x0668894df25dd8e12a99c8702a0e73dbd1e8fbebf1d0afb0ce62ebb148c48fab', 'import', 'default', NULL, '', 'async', 'application/json', '\x226173796e6322');
INSERT INTO redrive.delivery VALUES (6, NULL, 2839974666849960895, 1797981746902053, 1797895346902053, 1797895346902053, 7, 1, 0, '\x0f08e00b3995a7b806b261ba5f915e87', '\x58dfaa11448a48258abc35959ad7d086c0dcaea9b74afdc7efe683e8baffb3c0', 'invoice', 'acme', NULL, '', 'order/1001', 'application/json', '\x7b22616d6f756e74223a337d');
INSERT INTO redrive.delivery VALUES (8, 1, 2574771323966617761, 1798154547022273, 1797895347022273, 1797895347022273, 8, 1, 0, '\x4d3861ebbfd6013827b2deb0544b2957', '\x8f820913db545973630dcfface5742e98141ef90ecbe91b39c1cb9c962c2feba', 'webhook', 'acme', NULL, 'dst_1t18c6nvhwqc50p975agza51yd', 'A-1', 'application/json', NULL);
INSERT INTO redrive.delivery VALUES (9, NULL, 3370956041510018965, 1797981747087446, 1797895347087446, 1797895347087446, 1, 1, 0, '\x66b551e841629507c092e585281c62d3', '\x0073f6f0d525e12c574b3f1fd05ec56a0e53f77e095d2e4fe855bb9f7273f824', 'invoice', 'default', NULL, '', 'large', 'application/json', '\x7b22616d6f756e74223a323030307d');
INSERT INTO redrive.delivery VALUES (10, NULL, 1643379656769829506, 1797981747087446, 1797895347087446, 1797895347087446, 3, 1, 0, '\x9096d204363af06269b72caeb8060c5a', '\x6e01fc96e9457cb239382421242165ef8d7aec40c5ad3474aef92e59969b6c03', 'call', 'default', NULL, '', 'unsure', 'application/json', '\x6e756c6c');
INSERT INTO redrive.delivery VALUES (15, NULL, 6929616854522908126, 1797981747107392, 1797895347107392, 1797895347107392, 3, 1, 0, '\xec46822d6b13f7d46953707a443b39e5', '\xe26d1aeb4ac9d0c443564c4212ec9b0fbbed508825e0a99cd337e25a02ab7384', 'welcome', 'default', NULL, '', 'user-7', 'application/json', '\x7b226e616d65223a22416461227d');
INSERT INTO redrive.delivery VALUES (16, NULL, 6929616854522908126, 1797985347115335, 1797895347115335, 1797898947115335, 3, 1, 0, '\x1be3dea4dcf22deeb3b8c1e86097d923', '\x0327c9bc6737ff234efff00c8191d0eec9251a44359f5d803408b99fb041e1a3', 'welcome', 'default', NULL, '', 'user-8', 'application/json', '\x7b226e616d65223a22457665227d');
INSERT INTO redrive.delivery VALUES (18, 2, 2574771323966617761, 1798154549096266, 1797895349096266, 1797895349096266, 8, 1, 0, '\x92a55efe69065691d3a2fc2b37fcebab', '\x37a3fd74292dcc93108d55e1c53032051924a42898ec99ec3f13db91711dd440', 'webhook', 'default', NULL, 'dst_43dg6xhx7matrydzv5b2qxd3bd', 'A-1', 'application/json', NULL);
INSERT INTO redrive.delivery VALUES (19, 3, 2574771323966617761, 1798154551286056, 1797895351286056, 1797895351286056, 8, 1, 0, '\x1beec551b0a9509d2d9de4d1ac16dcb7', '\x2f899668f4040d7b8822b5019944efd8e5de14a26495801223cd103135c2e9bc', 'webhook', 'default', NULL, 'dst_5kp5zj54vagmgwr7cc4qqw1qvy', '2', 'application/json', NULL);
INSERT INTO redrive.delivery VALUES (20, 4, 2574771323966617761, 1798154551517219, 1797895351517219, 1797895351517219, 8, 1, 0, '\x9e33014f731247455eb8beac39a13d02', '\x2f899668f4040d7b8822b5019944efd8e5de14a26495801223cd103135c2e9bc', 'webhook', 'default', NULL, 'dst_726e4za496ntwdea24dmvy54dp', '3', 'application/json', NULL);
INSERT INTO redrive.delivery VALUES (21, 5, 2574771323966617761, 1798154552861440, 1797895352861440, 1797895352861440, 8, 1, 1, '\x9fd83b8c5c5308eec5f870374dc09e29', '\x2f899668f4040d7b8822b5019944efd8e5de14a26495801223cd103135c2e9bc', 'webhook', 'default', NULL, 'dst_726e4za496ntwdea24dmvy54dp', '4', 'application/json', NULL);
INSERT INTO redrive.delivery VALUES (22, NULL, 6929616854522908126, 1797985353754545, 1797895353754545, 1797898953754545, 3, 1, 0, '\xd46eea25c17af9d1c31730dda78be04b', '\xce3ddbdc58274d6e261e74277358b229e27850116a5307b241fcbc841b7057fc', 'invoice', 'default', NULL, '', 'later', 'application/json', '\x7b22616d6f756e74223a397d');
INSERT INTO redrive.delivery VALUES (23, NULL, 6929616854522908126, 1797981754275325, 1797895354275325, 1797895354275325, 3, 1, 0, '\x16445bc172ee89ceb2016872de00ad6b', '\x6e01fc96e9457cb239382421242165ef8d7aec40c5ad3474aef92e59969b6c03', 'die', 'default', NULL, '', 'fatal', 'application/json', '\x6e756c6c');


--
-- Data for Name: delivery_state; Type: TABLE DATA; Schema: redrive; Owner: -
--

INSERT INTO redrive.delivery_state VALUES (16, 4342430186995794832, 4287870043866955614, 1797985347115335, 1797898947115335, 0, NULL, NULL, NULL, 0, 0, 3, 0, 0, 0, 2, 0, 0, 0, 0, NULL);
INSERT INTO redrive.delivery_state VALUES (2, 2234500543952006892, 4533887250923919922, 1797981746476627, 1797895346476627, 1, NULL, NULL, NULL, 0, 1, 3, 0, 0, 0, 2, 2, 0, 0, 0, 'ok');
INSERT INTO redrive.delivery_state VALUES (6, 6477367297005620466, 4752527234558892925, 1797981746902053, 1797895346902053, 1, NULL, NULL, NULL, 0, 1, 7, 0, 0, 0, 2, 2, 0, 0, 0, 'ok');
INSERT INTO redrive.delivery_state VALUES (4, 2234500543952006892, 4533887250923919922, 1797981746602421, 1797895346602421, 1, NULL, NULL, NULL, 0, 1, 3, 0, 0, 0, 2, 2, 0, 0, 0, 'ok');
INSERT INTO redrive.delivery_state VALUES (5, 2234500543952006892, 4533887250923919922, 1797981746736203, 1797895346736203, 1, NULL, NULL, NULL, 0, 1, 3, 0, 0, 0, 2, 2, 0, 0, 0, 'ok');
INSERT INTO redrive.delivery_state VALUES (9, 6477367297005620466, 5418456861730662408, 1797981747087446, 1797895347087446, 1, NULL, NULL, NULL, 0, 1, 1, 0, 0, 0, 2, 4, 0, 0, 0, 'handler_error');
INSERT INTO redrive.delivery_state VALUES (10, 7795130780499800496, 8575715809218839958, 1797981747087446, 1797895347087446, 1, NULL, NULL, NULL, 0, 1, 3, 0, 0, 0, 2, 4, 0, 1, 0, 'handler_error');
INSERT INTO redrive.delivery_state VALUES (8, 6719790070643480654, 6624559409262069767, 1798154547022273, 1797895347022273, 1, NULL, NULL, NULL, 0, 1, 8, 0, 0, 0, 2, 2, 0, 0, 0, 'ok');
INSERT INTO redrive.delivery_state VALUES (15, 4342430186995794832, 4287870043866955614, 1797981747107392, 1797895347517549, 2, NULL, NULL, NULL, 0, 2, 3, 0, 0, 1, 2, 2, 0, 0, 0, 'ok');
INSERT INTO redrive.delivery_state VALUES (18, 6719790070643480654, 4607890288321454739, 1798154549096266, 1797895349096266, 1, NULL, NULL, NULL, 0, 1, 8, 0, 0, 0, 2, 2, 0, 0, 0, 'ok');
INSERT INTO redrive.delivery_state VALUES (19, 6719790070643480654, 6149011498512241377, 1798154551286056, 1797895351286056, 1, NULL, NULL, NULL, 0, 1, 8, 0, 0, 0, 2, 4, 0, 0, 0, 'http_4xx');
INSERT INTO redrive.delivery_state VALUES (20, 6719790070643480654, 6921164704561966341, 1798154551517219, 1797895351517219, 1, NULL, NULL, NULL, 0, 1, 8, 0, 0, 0, 2, 4, 0, 0, 0, 'gone');
INSERT INTO redrive.delivery_state VALUES (21, 6719790070643480654, 6921164704561966341, 1798154552861440, 1797895352861440, 0, NULL, NULL, NULL, 0, 0, 8, 0, 0, 0, 2, 0, 1, 0, 0, NULL);
INSERT INTO redrive.delivery_state VALUES (22, 6477367297005620466, 5418456861730662408, 1797985353754545, 1797898953754545, 0, NULL, NULL, NULL, 0, 0, 3, 0, 0, 0, 2, 5, 0, 0, 0, NULL);
INSERT INTO redrive.delivery_state VALUES (23, 4763294889409010859, 4739331720644178593, 1797981754275325, 1797895354275325, 1, 1797895384623051, 1797895354623051, 5, 0, 1, 3, 0, 0, 0, 2, 1, 0, 0, 0, NULL);


--
-- Data for Name: destination; Type: TABLE DATA; Schema: redrive; Owner: -
--

INSERT INTO redrive.destination VALUES ('dst_43dg6xhx7matrydzv5b2qxd3bd', 'default', 'hello', NULL, 'http://127.0.0.1:25549/204', 1, '{"acknowledge":"2xx","allow_http":true,"ca_file":null,"certificate":"permanent","client_cert_file":null,"client_key_file":null,"confirm":null,"duplicate_header":"webhook-duplicate","duplicate_status":null,"excerpt":0,"headers":[],"max_response_body":65536,"overrides":[],"policy":{"base":5000000,"cap":28800000000,"factor":4.0,"floor":1000000,"jitter":"equal","max_age":259200000000,"max_attempts":8,"on_unknown":"retry","retry_after_cap":86400000000},"proxy":null,"proxy_authorization":null,"secrets":[{"ref":"file:/tmp/tmp9hljaysp/hello.secret","until":null}],"timeouts":{"connect":5.0,"dns":5.0,"first_byte":15.0,"tls":5.0,"total":30.0}}', NULL, NULL, 1797895345448389, 1797895345448389, 2574771323966617761, 8, 259200000000);
INSERT INTO redrive.destination VALUES ('dst_1t18c6nvhwqc50p975agza51yd', 'acme', 'crm', NULL, 'http://127.0.0.1:25549/204', 1, '{"acknowledge":"2xx","allow_http":true,"ca_file":null,"certificate":"permanent","client_cert_file":null,"client_key_file":null,"confirm":null,"duplicate_header":"webhook-duplicate","duplicate_status":null,"excerpt":0,"headers":[],"max_response_body":65536,"overrides":[],"policy":{"base":5000000,"cap":28800000000,"factor":4.0,"floor":1000000,"jitter":"equal","max_age":259200000000,"max_attempts":8,"on_unknown":"retry","retry_after_cap":86400000000},"proxy":null,"proxy_authorization":null,"secrets":[{"ref":"file:/tmp/tmp9hljaysp/hello.secret","until":null}],"timeouts":{"connect":5.0,"dns":5.0,"first_byte":15.0,"tls":5.0,"total":30.0}}', NULL, NULL, 1797895346967427, 1797895346967427, 2574771323966617761, 8, 259200000000);
INSERT INTO redrive.destination VALUES ('dst_5kp5zj54vagmgwr7cc4qqw1qvy', 'default', 'strict', NULL, 'http://127.0.0.1:25549/404', 1, '{"acknowledge":"2xx","allow_http":true,"ca_file":null,"certificate":"permanent","client_cert_file":null,"client_key_file":null,"confirm":null,"duplicate_header":"webhook-duplicate","duplicate_status":null,"excerpt":0,"headers":[],"max_response_body":65536,"overrides":[],"policy":{"base":5000000,"cap":28800000000,"factor":4.0,"floor":1000000,"jitter":"equal","max_age":259200000000,"max_attempts":8,"on_unknown":"retry","retry_after_cap":86400000000},"proxy":null,"proxy_authorization":null,"secrets":[{"ref":"file:/tmp/tmp9hljaysp/hello.secret","until":null}],"timeouts":{"connect":5.0,"dns":5.0,"first_byte":15.0,"tls":5.0,"total":30.0}}', NULL, NULL, 1797895350619321, 1797895350619321, 2574771323966617761, 8, 259200000000);
INSERT INTO redrive.destination VALUES ('dst_726e4za496ntwdea24dmvy54dp', 'default', 'gone', NULL, 'http://127.0.0.1:25549/410', 0, '{"acknowledge":"2xx","allow_http":true,"ca_file":null,"certificate":"permanent","client_cert_file":null,"client_key_file":null,"confirm":null,"duplicate_header":"webhook-duplicate","duplicate_status":null,"excerpt":0,"headers":[],"max_response_body":65536,"overrides":[],"policy":{"base":5000000,"cap":28800000000,"factor":4.0,"floor":1000000,"jitter":"equal","max_age":259200000000,"max_attempts":8,"on_unknown":"retry","retry_after_cap":86400000000},"proxy":null,"proxy_authorization":null,"secrets":[{"ref":"file:/tmp/tmp9hljaysp/hello.secret","until":null}],"timeouts":{"connect":5.0,"dns":5.0,"first_byte":15.0,"tls":5.0,"total":30.0}}', 1797895352147807, '410 Gone', 1797895350996090, 1797895352147807, 2574771323966617761, 8, 259200000000);


--
-- Data for Name: event; Type: TABLE DATA; Schema: redrive; Owner: -
--

INSERT INTO redrive.event VALUES (1, 1797895347022273, NULL, NULL, 1, 1, '\x3941376278ea61ca06b0568b40630dfc', 'A-1', 'order.paid', 'acme', NULL, 'application/json', '\x8f820913db545973630dcfface5742e98141ef90ecbe91b39c1cb9c962c2feba', '\x7b226f72646572223a22412d31227d');
INSERT INTO redrive.event VALUES (2, 1797895349096266, NULL, NULL, 1, 1, '\xa2c0e5330b7a1609ba44102aba9edbde', 'A-1', 'order.paid', 'default', NULL, 'application/json', '\x37a3fd74292dcc93108d55e1c53032051924a42898ec99ec3f13db91711dd440', '\x7b226f72646572223a2022412d31222c2022746f74616c5f63656e7473223a20343230307d');
INSERT INTO redrive.event VALUES (3, 1797895351286056, NULL, NULL, 1, 1, '\x4d8a02ccc4f3c859040010ed6b973671', '2', 'strict.now', 'default', NULL, 'application/json', '\x2f899668f4040d7b8822b5019944efd8e5de14a26495801223cd103135c2e9bc', '\x7b7d');
INSERT INTO redrive.event VALUES (4, 1797895351517219, NULL, NULL, 1, 1, '\x9c2969b24f27c6e55b68a7fceee44249', '3', 'gone.now', 'default', NULL, 'application/json', '\x2f899668f4040d7b8822b5019944efd8e5de14a26495801223cd103135c2e9bc', '\x7b7d');
INSERT INTO redrive.event VALUES (5, 1797895352861440, NULL, NULL, 1, 1, '\x87eb070b9a4675bbbae1790b96e6702c', '4', 'gone.later', 'default', NULL, 'application/json', '\x2f899668f4040d7b8822b5019944efd8e5de14a26495801223cd103135c2e9bc', '\x7b7d');


--
-- Data for Name: event_schema; Type: TABLE DATA; Schema: redrive; Owner: -
--



--
-- Data for Name: generation; Type: TABLE DATA; Schema: redrive; Owner: -
--



--
-- Data for Name: handler; Type: TABLE DATA; Schema: redrive; Owner: -
--

INSERT INTO redrive.handler VALUES ('report', 1, 2839974666849960895, 7, 86400000000, 1766272942909271);
INSERT INTO redrive.handler VALUES ('call', 1, 1643379656769829506, 3, 86400000000, 1797895354574590);
INSERT INTO redrive.handler VALUES ('die', 1, 6929616854522908126, 3, 86400000000, 1797895354574590);
INSERT INTO redrive.handler VALUES ('import', 2, 6929616854522908126, 3, 86400000000, 1797895354574590);
INSERT INTO redrive.handler VALUES ('invoice', 1, 6929616854522908126, 3, 86400000000, 1797895354574590);
INSERT INTO redrive.handler VALUES ('welcome', 1, 6929616854522908126, 3, 86400000000, 1797895354574590);


--
-- Data for Name: identity; Type: TABLE DATA; Schema: redrive; Owner: -
--

INSERT INTO redrive.identity VALUES (1, 1766272942743249, 1797895344955249, '\xd89abf8249a02bdcdc54c1e9a76f37b2', '\xc1d24aac69998d5a688a2bdd3b869da3efb2bf388d7c955ab9b0971b1e6acc8b');
INSERT INTO redrive.identity VALUES (2, 1797895346476627, NULL, '\xd827964068e8f18f3330d0eb7a2f8f1d', '\x0304a8fca210594c58cb575e2d5507a7849b285ea00522893465dea1f4069e36');
INSERT INTO redrive.identity VALUES (4, 1797895346602421, NULL, '\x48dd6ac75a5a80479720fb3626d71ac1', '\x5135a89a27e73a7e8767122e54a371ebc53cc5febfdac255e81c898de8c7d3ed');
INSERT INTO redrive.identity VALUES (5, 1797895346736203, NULL, '\x24f91b5e48487339fae63511b2110f06', '\x0668894df25dd8e12a99c8702a0e73dbd1e8fbebf1d0afb0ce62ebb148c48fab');
INSERT INTO redrive.identity VALUES (6, 1797895346902053, NULL, '\x0f08e00b3995a7b806b261ba5f915e87', '\x58dfaa11448a48258abc35959ad7d086c0dcaea9b74afdc7efe683e8baffb3c0');
INSERT INTO redrive.identity VALUES (8, 1797895347022273, NULL, '\x4d3861ebbfd6013827b2deb0544b2957', '\x8f820913db545973630dcfface5742e98141ef90ecbe91b39c1cb9c962c2feba');
INSERT INTO redrive.identity VALUES (9, 1797895347087446, NULL, '\x66b551e841629507c092e585281c62d3', '\x0073f6f0d525e12c574b3f1fd05ec56a0e53f77e095d2e4fe855bb9f7273f824');
INSERT INTO redrive.identity VALUES (10, 1797895347087446, NULL, '\x9096d204363af06269b72caeb8060c5a', '\x6e01fc96e9457cb239382421242165ef8d7aec40c5ad3474aef92e59969b6c03');
INSERT INTO redrive.identity VALUES (15, 1797895347107392, NULL, '\xec46822d6b13f7d46953707a443b39e5', '\xe26d1aeb4ac9d0c443564c4212ec9b0fbbed508825e0a99cd337e25a02ab7384');
INSERT INTO redrive.identity VALUES (16, 1797895347115335, NULL, '\x1be3dea4dcf22deeb3b8c1e86097d923', '\x0327c9bc6737ff234efff00c8191d0eec9251a44359f5d803408b99fb041e1a3');
INSERT INTO redrive.identity VALUES (18, 1797895349096266, NULL, '\x92a55efe69065691d3a2fc2b37fcebab', '\x37a3fd74292dcc93108d55e1c53032051924a42898ec99ec3f13db91711dd440');
INSERT INTO redrive.identity VALUES (19, 1797895351286056, NULL, '\x1beec551b0a9509d2d9de4d1ac16dcb7', '\x2f899668f4040d7b8822b5019944efd8e5de14a26495801223cd103135c2e9bc');
INSERT INTO redrive.identity VALUES (20, 1797895351517219, NULL, '\x9e33014f731247455eb8beac39a13d02', '\x2f899668f4040d7b8822b5019944efd8e5de14a26495801223cd103135c2e9bc');
INSERT INTO redrive.identity VALUES (21, 1797895352861440, NULL, '\x9fd83b8c5c5308eec5f870374dc09e29', '\x2f899668f4040d7b8822b5019944efd8e5de14a26495801223cd103135c2e9bc');
INSERT INTO redrive.identity VALUES (22, 1797895353754545, NULL, '\xd46eea25c17af9d1c31730dda78be04b', '\xce3ddbdc58274d6e261e74277358b229e27850116a5307b241fcbc841b7057fc');
INSERT INTO redrive.identity VALUES (23, 1797895354275325, NULL, '\x16445bc172ee89ceb2016872de00ad6b', '\x6e01fc96e9457cb239382421242165ef8d7aec40c5ad3474aef92e59969b6c03');


--
-- Data for Name: ledger; Type: TABLE DATA; Schema: redrive; Owner: -
--

INSERT INTO redrive.ledger VALUES (1, 'development', 1766272942225755, 3396660012546044808);


--
-- Data for Name: policy; Type: TABLE DATA; Schema: redrive; Owner: -
--

INSERT INTO redrive.policy VALUES (2839974666849960895, '{"base":1000000,"cap":900000000,"factor":2.0,"floor":0,"jitter":"full","max_age":86400000000,"max_attempts":7,"on_unknown":"retry","retry_after_cap":86400000000}');
INSERT INTO redrive.policy VALUES (2574771323966617761, '{"base":5000000,"cap":28800000000,"factor":4.0,"floor":1000000,"jitter":"equal","max_age":259200000000,"max_attempts":8,"on_unknown":"retry","retry_after_cap":86400000000}');
INSERT INTO redrive.policy VALUES (6929616854522908126, '{"base":1000,"cap":10000,"factor":2.0,"floor":0,"jitter":"full","max_age":86400000000,"max_attempts":3,"on_unknown":"retry","retry_after_cap":86400000000}');
INSERT INTO redrive.policy VALUES (3370956041510018965, '{"base":1000000,"cap":900000000,"factor":2.0,"floor":0,"jitter":"full","max_age":86400000000,"max_attempts":1,"on_unknown":"retry","retry_after_cap":86400000000}');
INSERT INTO redrive.policy VALUES (1643379656769829506, '{"base":1000,"cap":10000,"factor":2.0,"floor":0,"jitter":"full","max_age":86400000000,"max_attempts":3,"on_unknown":"hold","retry_after_cap":86400000000}');


--
-- Data for Name: receiver_duplicate; Type: TABLE DATA; Schema: redrive; Owner: -
--



--
-- Data for Name: rejection; Type: TABLE DATA; Schema: redrive; Owner: -
--



--
-- Data for Name: repeat; Type: TABLE DATA; Schema: redrive; Owner: -
--

INSERT INTO redrive.repeat OVERRIDING SYSTEM VALUE VALUES (1, 6, 1797895346946160, 'duplicate', 'library', 'shop-host:30689');
INSERT INTO redrive.repeat OVERRIDING SYSTEM VALUE VALUES (2, 9, 1797895347095394, 'conflict', 'library', 'shop-host:30689');


--
-- Data for Name: repeat_count; Type: TABLE DATA; Schema: redrive; Owner: -
--

INSERT INTO redrive.repeat_count VALUES (6, 30701, 1, 0);
INSERT INTO redrive.repeat_count VALUES (9, 30701, 0, 1);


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

INSERT INTO redrive.schema_migration VALUES (1, 'ledger', '37fb4e4eac82109b40ae3630624e4930769c48b021a5febb43034269bc674a50', false, 1766272942225755);
INSERT INTO redrive.schema_migration VALUES (2, 'identity', '6989fc9126d2ab8ed3915259afe00fbeb63d020515cfd4795d84d02061b70236', false, 1766272942225755);
INSERT INTO redrive.schema_migration VALUES (3, 'work', 'b339f84f190c05cc1173834f2fc88d72cc41c12ab7cd94f3fb057e2e27a449d2', false, 1766272942225755);
INSERT INTO redrive.schema_migration VALUES (4, 'checks', '7d963da2b3fff56ab1f777271b97a3c3b7b5b74e246c3477fc88635921b7e563', false, 1766272942225755);
INSERT INTO redrive.schema_migration VALUES (5, 'enqueue', '9afaf94c0a3d453804968b08cdfdcd1fa9b31d3fb11b10d6ef6c6e14cc56e355', false, 1766272942225755);
INSERT INTO redrive.schema_migration VALUES (6, 'retention', '6cdfbe16bb832a9f3d13ecff444ea84689a650281ade6fafbe92708b077ff610', false, 1766272942225755);
INSERT INTO redrive.schema_migration VALUES (7, 'claims', '6254f9aa2e2c21cdd8e62bf49dea3e893da7a165a8a0c0e7df6aee857bd2d541', false, 1766272942225755);


--
-- Data for Name: subscription; Type: TABLE DATA; Schema: redrive; Owner: -
--

INSERT INTO redrive.subscription VALUES ('dst_43dg6xhx7matrydzv5b2qxd3bd', 'order.*');
INSERT INTO redrive.subscription VALUES ('dst_1t18c6nvhwqc50p975agza51yd', 'order.*');
INSERT INTO redrive.subscription VALUES ('dst_5kp5zj54vagmgwr7cc4qqw1qvy', 'strict.*');
INSERT INTO redrive.subscription VALUES ('dst_726e4za496ntwdea24dmvy54dp', 'gone.*');


--
-- Data for Name: transition; Type: TABLE DATA; Schema: redrive; Owner: -
--

INSERT INTO redrive.transition OVERRIDING SYSTEM VALUE VALUES (1, 22, 1797895354031873, 0, 0, 'cancelled', NULL, 'ann', 'no longer wanted');


--
-- Data for Name: worker; Type: TABLE DATA; Schema: redrive; Owner: -
--

INSERT INTO redrive.worker OVERRIDING SYSTEM VALUE VALUES (1, 30601, 1766272942909271, 1766272943092189, 1766272943092189, 'wrk_a11884e33a98770b', 'shop-host', '0.2.0', '[["report", 1], ["webhook", 1]]');
INSERT INTO redrive.worker OVERRIDING SYSTEM VALUE VALUES (2, 30689, 1797895347160017, 1797895347666814, 1797895347666814, 'wrk_0001c04f32bc50ea', 'shop-host', '0.2.0', '[["call", 1], ["die", 1], ["import", 1], ["import", 2], ["invoice", 1], ["webhook", 1], ["welcome", 1]]');
INSERT INTO redrive.worker OVERRIDING SYSTEM VALUE VALUES (3, 30849, 1797895349522851, 1797895349951305, 1797895349951305, 'wrk_0423622c5506489a', 'shop-host', '0.2.0', '[["call", 1], ["die", 1], ["import", 1], ["import", 2], ["invoice", 1], ["webhook", 1], ["welcome", 1]]');
INSERT INTO redrive.worker OVERRIDING SYSTEM VALUE VALUES (4, 31005, 1797895351875911, 1797895352224782, 1797895352224782, 'wrk_bb4ded655da2fd56', 'shop-host', '0.2.0', '[["call", 1], ["die", 1], ["import", 1], ["import", 2], ["invoice", 1], ["webhook", 1], ["welcome", 1]]');
INSERT INTO redrive.worker OVERRIDING SYSTEM VALUE VALUES (5, 31159, 1797895354574590, 1797895354574590, NULL, 'wrk_7fb9a387fdb0dcde', 'shop-host', '0.2.0', '[["call", 1], ["die", 1], ["import", 1], ["import", 2], ["invoice", 1], ["webhook", 1], ["welcome", 1]]');


SELECT pg_catalog.setval('redrive.dead_letter_dead_letter_seq', 4, true);


SELECT pg_catalog.setval('redrive.delivery_seq', 23, true);


SELECT pg_catalog.setval('redrive.event_seq', 5, true);


SELECT pg_catalog.setval('redrive.repeat_repeat_seq', 2, true);


SELECT pg_catalog.setval('redrive.transition_transition_seq', 1, true);


SELECT pg_catalog.setval('redrive.worker_worker_seq', 5, true);


ALTER TABLE ONLY redrive.attempt
    ADD CONSTRAINT attempt_pkey PRIMARY KEY (seq, fence);


ALTER TABLE ONLY redrive.audit
    ADD CONSTRAINT audit_pkey PRIMARY KEY (audit);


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


ALTER TABLE ONLY redrive.generation
    ADD CONSTRAINT generation_pkey PRIMARY KEY (seq, generation);


ALTER TABLE ONLY redrive.handler
    ADD CONSTRAINT handler_pkey PRIMARY KEY (handler);


ALTER TABLE ONLY redrive.identity
    ADD CONSTRAINT identity_pkey PRIMARY KEY (delivery_id);


ALTER TABLE ONLY redrive.ledger
    ADD CONSTRAINT ledger_pkey PRIMARY KEY (one);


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


ALTER TABLE ONLY redrive.transition
    ADD CONSTRAINT transition_pkey PRIMARY KEY (transition);


ALTER TABLE ONLY redrive.worker
    ADD CONSTRAINT worker_name_key UNIQUE (name);


ALTER TABLE ONLY redrive.worker
    ADD CONSTRAINT worker_pkey PRIMARY KEY (worker);


CREATE INDEX dead_letter_by_tenant ON redrive.dead_letter USING btree (tenant, dead_letter) WHERE (state = 'open'::text);


CREATE INDEX dead_letter_open ON redrive.dead_letter USING btree (destination, cause, category, dead_letter) WHERE (state = 'open'::text);


CREATE INDEX delivery_by_destination ON redrive.delivery USING btree (destination, seq);


CREATE INDEX delivery_by_event ON redrive.delivery USING btree (event_seq) WHERE (event_seq IS NOT NULL);


CREATE INDEX delivery_by_tenant ON redrive.delivery USING btree (tenant, seq);


CREATE INDEX delivery_state_ends ON redrive.delivery_state USING btree ((
CASE
    WHEN (disposition = 1) THEN leased_until
    ELSE deadline_at
END)) WHERE (disposition <= 1);


CREATE INDEX delivery_state_held ON redrive.delivery_state USING btree (flow) WHERE (hold <> 0);


CREATE INDEX delivery_state_ready ON redrive.delivery_state USING btree (route, priority, available_at, seq) WHERE ((disposition = 0) AND (hold = 0));


CREATE INDEX event_purged ON redrive.event USING btree (purged_at) WHERE (purged_at IS NOT NULL);


CREATE INDEX identity_purged ON redrive.identity USING btree (purged_at) WHERE (purged_at IS NOT NULL);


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


CREATE TRIGGER delivery_state_legal AFTER UPDATE ON redrive.delivery_state FOR EACH ROW WHEN ((((old.disposition > 1) AND (NOT ((old.disposition = 4) AND (new.disposition = 0)))) OR (new.seq <> old.seq) OR (new.route <> old.route) OR (new.flow <> old.flow) OR (new.priority <> old.priority) OR ((old.disposition = 0) AND (new.disposition = ANY (ARRAY[2, 3])) AND (old.fence = 0)) OR ((old.disposition = 0) AND (new.disposition = 0) AND (new.available_at < old.available_at)) OR (new.fence <> (old.fence + (((old.disposition = 0) AND (new.disposition = 1)))::integer)) OR (new.generation <> (old.generation + ((old.disposition = 4))::integer)) OR ((old.disposition <> 4) AND (new.attempt <> (old.attempt + (((old.disposition = 0) AND (new.disposition = 1)))::integer)) AND (NOT ((old.disposition = 1) AND (new.disposition = ANY (ARRAY[0, 4, 5])) AND (new.attempt = (old.attempt - 1))))) OR ((old.disposition = 4) AND (new.attempt <> 0)) OR ((old.disposition <> 4) AND ((new.max_attempts <> old.max_attempts) OR (new.deadline_at <> old.deadline_at))) OR ((old.disposition = 1) AND (new.disposition = 1) AND (new.leased_by <> old.leased_by)) OR ((old.disposition = 0) AND (new.disposition = 1) AND ((old.hold <> 0) OR (new.hold <> 0) OR (new.started_at < old.available_at) OR (new.started_at >= old.deadline_at))))) EXECUTE FUNCTION redrive.refuse('illegal change of a delivery');


CREATE TRIGGER delivery_state_no_delete BEFORE DELETE ON redrive.delivery_state FOR EACH ROW WHEN ((current_setting('redrive.purging'::text, true) IS DISTINCT FROM 'on'::text)) EXECUTE FUNCTION redrive.refuse('a delivery is always in exactly one disposition');


CREATE TRIGGER delivery_state_no_live_delete BEFORE DELETE ON redrive.delivery_state FOR EACH ROW WHEN ((old.disposition <= 1)) EXECUTE FUNCTION redrive.refuse('a delivery is always in exactly one disposition');


CREATE TRIGGER delivery_state_no_truncate BEFORE TRUNCATE ON redrive.delivery_state FOR EACH STATEMENT EXECUTE FUNCTION redrive.refuse('delivery_state is never emptied');


CREATE TRIGGER event_no_delete BEFORE DELETE ON redrive.event FOR EACH ROW WHEN ((current_setting('redrive.purging'::text, true) IS DISTINCT FROM 'on'::text)) EXECUTE FUNCTION redrive.refuse('event is append-only');


CREATE TRIGGER event_no_early_delete BEFORE DELETE ON redrive.event FOR EACH ROW WHEN ((old.purged_at IS NULL)) EXECUTE FUNCTION redrive.refuse('event is append-only');


CREATE TRIGGER event_no_truncate BEFORE TRUNCATE ON redrive.event FOR EACH STATEMENT EXECUTE FUNCTION redrive.refuse('event is never emptied');


CREATE TRIGGER event_no_update BEFORE UPDATE ON redrive.event FOR EACH ROW WHEN (((NOT ((old.purged_at IS NULL) AND (new.purged_at IS NOT NULL) AND (new.payload = '\x'::bytea) AND (new.event_seq = old.event_seq) AND (new.event_id = old.event_id) AND (new.event_type = old.event_type) AND (new.payload_hash = old.payload_hash) AND (new.fan_out = old.fan_out) AND (new.tenant = old.tenant))) OR (current_setting('redrive.purging'::text, true) IS DISTINCT FROM 'on'::text))) EXECUTE FUNCTION redrive.refuse('event is append-only');


CREATE TRIGGER generation_no_delete BEFORE DELETE ON redrive.generation FOR EACH ROW WHEN ((current_setting('redrive.purging'::text, true) IS DISTINCT FROM 'on'::text)) EXECUTE FUNCTION redrive.refuse('generation is append-only');


CREATE TRIGGER generation_no_truncate BEFORE TRUNCATE ON redrive.generation FOR EACH STATEMENT EXECUTE FUNCTION redrive.refuse('generation is never emptied');


CREATE TRIGGER generation_no_update BEFORE UPDATE ON redrive.generation FOR EACH ROW EXECUTE FUNCTION redrive.refuse('generation is append-only');


CREATE TRIGGER identity_no_delete BEFORE DELETE ON redrive.identity FOR EACH ROW WHEN ((current_setting('redrive.purging'::text, true) IS DISTINCT FROM 'on'::text)) EXECUTE FUNCTION redrive.refuse('identity is insert-only');


CREATE TRIGGER identity_no_early_delete BEFORE DELETE ON redrive.identity FOR EACH ROW WHEN ((old.purged_at IS NULL)) EXECUTE FUNCTION redrive.refuse('identity is insert-only');


CREATE TRIGGER identity_no_truncate BEFORE TRUNCATE ON redrive.identity FOR EACH STATEMENT EXECUTE FUNCTION redrive.refuse('identity is never emptied');


CREATE TRIGGER identity_no_update BEFORE UPDATE ON redrive.identity FOR EACH ROW WHEN (((NOT ((old.purged_at IS NULL) AND (new.purged_at IS NOT NULL) AND (new.seq = old.seq) AND (new.delivery_id = old.delivery_id) AND (new.payload_hash = old.payload_hash) AND (new.first_seen = old.first_seen))) OR (current_setting('redrive.purging'::text, true) IS DISTINCT FROM 'on'::text))) EXECUTE FUNCTION redrive.refuse('identity is insert-only');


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


