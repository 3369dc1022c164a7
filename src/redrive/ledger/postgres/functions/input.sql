-- Input parsing and validation for the public functions, mirroring domain/values.py and domain/policy.py. Invalid input
-- raises SQLSTATE 22023 (invalid_parameter_value).

-- Validate a tenant or scope: 1 to 200 characters, without control characters, line separators, bidirectional overrides
-- or surrounding whitespace.
CREATE OR REPLACE FUNCTION {schema}.check_label(value text, param text) RETURNS void LANGUAGE plpgsql IMMUTABLE AS $$
DECLARE
  spaces   text := '[ ' || chr(160) || chr(5760) || chr(8192) || '-' || chr(8202) || chr(8239) || chr(8287)
                        || chr(12288) || ']';
  controls text := '[' || chr(1) || '-' || chr(31) || chr(127) || '-' || chr(159) || chr(8232) || '-' || chr(8238)
                       || chr(8294) || '-' || chr(8297) || ']';
BEGIN
  IF octet_length(value) <= 200 AND value COLLATE "C" ~ '^[A-Za-z0-9_.:-]+$' THEN
    RETURN;
  ELSIF value IS NULL OR value = '' THEN
    PERFORM {schema}.bad_input(param || ' must not be empty', 'use 1 to 200 characters');
  ELSIF length(value) > 200 THEN
    PERFORM {schema}.bad_input(param || ' is longer than 200 characters', 'use 1 to 200 characters');
  ELSIF value COLLATE "C" ~ controls THEN
    PERFORM {schema}.bad_input(param || ' contains a control character', 'remove the control character');
  ELSIF value COLLATE "C" ~ ('^' || spaces || '|' || spaces || '$') THEN
    PERFORM {schema}.bad_input(param || ' begins or ends with white space', 'trim it');
  END IF;
END
$$;

-- Validate a handler name.
CREATE OR REPLACE FUNCTION {schema}.check_slug(value text, param text) RETURNS void LANGUAGE plpgsql IMMUTABLE AS $$
BEGIN
  IF octet_length(value) <= 200 AND value COLLATE "C" ~ '^[A-Za-z0-9_][A-Za-z0-9_.:-]*$' THEN
    RETURN;
  END IF;
  PERFORM {schema}.check_label(value, param);
  PERFORM {schema}.bad_input(param || ' is not a valid name',
    'use only ASCII letters, digits and _ . : -, starting with a letter, digit or _');
END
$$;

CREATE OR REPLACE FUNCTION {schema}.check_event_type(value text, param text) RETURNS void
LANGUAGE plpgsql IMMUTABLE AS $$
BEGIN
  PERFORM {schema}.check_label(value, param);
  IF value COLLATE "C" !~ '^[A-Za-z0-9_-]+([.][A-Za-z0-9_-]+)*$' THEN
    PERFORM {schema}.bad_input(param || ' must be segments of ASCII letters, digits, _ and - joined by full stops',
                               'for example order.paid');
  END IF;
END
$$;

CREATE OR REPLACE FUNCTION {schema}.max_payload_bytes() RETURNS bigint LANGUAGE sql STABLE AS $$
  SELECT coalesce(nullif(current_setting('redrive.max_payload_bytes', true), '')::bigint, 1048576)
$$;

-- Reject a payload that exceeds the limit. is_partial means that only a part of it has been counted.
CREATE OR REPLACE FUNCTION {schema}.refuse_payload_size(bytes bigint, what text, is_partial boolean) RETURNS void
LANGUAGE sql AS $$
  SELECT {schema}.bad_input(
    format('%s is %s%s bytes, the limit is %s', what, CASE WHEN is_partial THEN 'at least ' END, bytes,
           {schema}.max_payload_bytes()),
    'send a reference to the data, or raise the setting redrive.max_payload_bytes')
$$;

-- Return an argument other than a payload, unless it is too long to be worth parsing. The longest valid one is a key
-- of 4096 bytes, each written as an escape of six.
CREATE OR REPLACE FUNCTION {schema}.small_argument(value json, param text) RETURNS json
LANGUAGE plpgsql IMMUTABLE PARALLEL SAFE AS $$
BEGIN
  IF octet_length(value::text) > 32768 THEN
    PERFORM {schema}.bad_input(param || ' is longer than 32768 bytes of JSON', 'shorten it, and send data in the payload');
  END IF;
  RETURN value;
END
$$;
GRANT EXECUTE ON FUNCTION {schema}.max_payload_bytes, {schema}.refuse_payload_size, {schema}.small_argument
  TO PUBLIC;   -- see submit.sql

-- Convert a timestamp to microseconds since the Unix epoch.
CREATE OR REPLACE FUNCTION {schema}.instant_us(value timestamptz, param text) RETURNS bigint
LANGUAGE plpgsql IMMUTABLE AS $$
BEGIN
  IF NOT isfinite(value) THEN
    PERFORM {schema}.bad_input(param || ' must be a finite timestamp', 'for example 2026-01-31T12:00:00Z');
  END IF;
  RETURN (extract(epoch FROM date_trunc('second', value, 'UTC'))::bigint * 1000000
          + extract(microseconds FROM value)::bigint % 1000000);
END
$$;

-- Read a JSON string. Return null for a missing or null value, and reject other types.
CREATE OR REPLACE FUNCTION {schema}.text_of(member json, param text) RETURNS text LANGUAGE plpgsql IMMUTABLE AS $$
BEGIN
  IF member IS NULL OR json_typeof(member) = 'null' THEN
    RETURN NULL;
  END IF;
  IF json_typeof(member) <> 'string' THEN
    PERFORM {schema}.bad_input(param || ' must be a string');
  END IF;
  RETURN member #>> '{}';
END
$$;

-- Parse a JSON timestamp. A time zone is required, so that the result does not depend on session settings.
CREATE OR REPLACE FUNCTION {schema}.instant_of(member json, param text) RETURNS timestamptz
LANGUAGE plpgsql STABLE AS $$
DECLARE
  shown text := {schema}.text_of(member, param);
BEGIN
  IF shown !~* ('^[0-9]{4}-[0-9]{2}-[0-9]{2}[t ][0-9]{2}:[0-9]{2}(:[0-9]{2}([.][0-9]{1,6})?)?'
                || '(z|[+-][0-9]{2}(:?[0-9]{2})?)$') THEN
    PERFORM {schema}.bad_input(param || ' must be a timestamp with a time zone', 'for example 2026-01-31T12:00:00Z');
  END IF;
  RETURN shown::timestamptz;
EXCEPTION WHEN datetime_field_overflow OR invalid_datetime_format THEN
  PERFORM {schema}.bad_input(param || ' is not a valid timestamp', 'for example 2026-01-31T12:00:00Z');
END
$$;

-- Parse a JSON duration: a number of seconds or an interval string.
CREATE OR REPLACE FUNCTION {schema}.interval_of(member json, param text) RETURNS interval LANGUAGE plpgsql STABLE AS $$
BEGIN
  IF json_typeof(member) = 'number' THEN
    RETURN make_interval(secs => (member #>> '{}')::float8);
  END IF;
  RETURN {schema}.text_of(member, param)::interval;
EXCEPTION WHEN datetime_field_overflow OR invalid_datetime_format OR interval_field_overflow
               OR numeric_value_out_of_range THEN
  PERFORM {schema}.bad_input(param || ' is not a valid duration', 'pass seconds, or a string such as "15 minutes"');
END
$$;

CREATE OR REPLACE FUNCTION {schema}.priority_of(member json, place text) RETURNS integer
LANGUAGE plpgsql IMMUTABLE AS $$
BEGIN
  IF member IS NULL OR json_typeof(member) = 'null' THEN
    RETURN 2;
  ELSIF {schema}.bare(member) !~ '^[0-3]$' THEN
    PERFORM {schema}.bad_input(place || 'priority must be 0, 1, 2 or 3');
  END IF;
  RETURN {schema}.bare(member)::integer;
END
$$;

CREATE OR REPLACE FUNCTION {schema}.bytes_of(member json, param text) RETURNS bytea LANGUAGE plpgsql STABLE AS $$
DECLARE
  least_bytes CONSTANT bigint := (octet_length(member::text) - 2) / 6;    -- if every byte is written as an escape
BEGIN
  IF member IS NULL OR json_typeof(member) = 'null' THEN
    RETURN NULL;
  ELSIF json_typeof(member) <> 'string' THEN
    PERFORM {schema}.bad_input(param || ' must be a string', 'use payload to send a JSON value');
  ELSIF least_bytes > {schema}.max_payload_bytes() THEN
    PERFORM {schema}.refuse_payload_size(least_bytes, param, true);
  END IF;
  RETURN {schema}.json_string_bytes(member::text, param);
END
$$;

-- Parse a policy duration into microseconds. As in domain/policy.py, the only number that needs no unit is 0.
CREATE OR REPLACE FUNCTION {schema}.policy_time(member json, param text) RETURNS bigint LANGUAGE plpgsql STABLE AS $$
DECLARE
  us numeric;
BEGIN
  IF json_typeof(member) <> 'string' AND member::jsonb <> '0' THEN
    PERFORM {schema}.bad_input(param || ' must be text with a unit', 'for example "90 seconds" or "15 minutes"');
  END IF;
  us := round(extract(epoch FROM {schema}.interval_of(member, param)) * 1000000);
  IF us NOT BETWEEN 0 AND 316224000000000 THEN    -- 3660 days
    PERFORM {schema}.bad_input(param || ' is out of range', 'use a duration from zero to ten years');
  END IF;
  RETURN us;
END
$$;

-- Overlay a handler's policy spec, which is null if no worker has registered it, with the fields that a job sets.
-- The result has the format of ResolvedPolicy.spec(), and its version is a content hash.
CREATE OR REPLACE FUNCTION {schema}.policy_of(given json, inherited text, handler text, place text, OUT spec text,
                                              OUT version bigint, OUT max_attempts integer, OUT max_age bigint)
LANGUAGE plpgsql AS $$
DECLARE
  fields CONSTANT text[] := '{base,cap,count_throttled,factor,floor,jitter,max_age,max_attempts,on_unknown,retry_after_cap}';
  param  CONSTANT text := place || 'policy';
  values_of jsonb := coalesce('{"count_throttled": false}' || inherited::jsonb, '{}');
  name      text;
  member    json;
  omitted   text;
BEGIN
  IF json_typeof({schema}.small_argument(given, param)) <> 'object' THEN
    PERFORM {schema}.bad_input(param || ' must be an object',
                               'pass retry policy fields, for example {"max_attempts": 5}');
  END IF;
  FOR name, member IN SELECT key, value FROM json_each(given) LOOP
    IF name <> ALL (fields) THEN
      PERFORM {schema}.bad_input(param || ' has an unknown field', 'the fields are ' || array_to_string(fields, ', '));
    ELSIF json_typeof(member) = 'null' THEN
      CONTINUE;
    ELSIF name IN ('base', 'cap', 'floor', 'max_age', 'retry_after_cap') THEN
      member := to_json({schema}.policy_time(member, param || ': ' || name));
    END IF;
    values_of := values_of || jsonb_build_object(name, member);
  END LOOP;
  IF NOT values_of ?& fields THEN
    omitted := (SELECT string_agg(f, ', ') FROM unnest(fields) AS f WHERE NOT values_of ? f);
    PERFORM {schema}.bad_input(place || 'no worker has registered a handler "' || handler || '"',
      'check the name, start a worker that has this handler, or add to the policy: ' || omitted);
  END IF;
  IF jsonb_typeof(values_of -> 'max_attempts') <> 'number' OR values_of ->> 'max_attempts' !~ '^-?[0-9]+$' THEN
    PERFORM {schema}.bad_input(param || ': max_attempts must be an integer');
  ELSIF (values_of ->> 'max_attempts')::numeric NOT BETWEEN 1 AND 1000 THEN
    PERFORM {schema}.bad_input(param || ': max_attempts is out of range', 'use 1 to 1000');
  ELSIF (values_of ->> 'max_age')::bigint = 0 THEN
    PERFORM {schema}.bad_input(param || ': max_age is out of range', 'use a positive duration');
  ELSIF (values_of ->> 'floor')::bigint > (values_of ->> 'cap')::bigint THEN
    PERFORM {schema}.bad_input(param || ': floor must not be more than cap',
                               'set both floor and cap, because an omitted field is inherited');
  ELSIF jsonb_typeof(values_of -> 'factor') <> 'number' OR (values_of ->> 'factor')::numeric NOT BETWEEN 1 AND 1000 THEN
    PERFORM {schema}.bad_input(param || ': factor must be 1 to 1000');
  ELSIF coalesce(values_of ->> 'jitter', '') NOT IN ('full', 'equal', 'none') THEN
    PERFORM {schema}.bad_input(param || ': jitter must be full, equal or none');
  ELSIF coalesce(values_of ->> 'on_unknown', '') NOT IN ('retry', 'hold', 'confirm') THEN
    PERFORM {schema}.bad_input(param || ': on_unknown must be retry, hold or confirm');
  ELSIF jsonb_typeof(values_of -> 'count_throttled') <> 'boolean' THEN
    PERFORM {schema}.bad_input(param || ': count_throttled must be true or false');
  END IF;
  IF values_of -> 'count_throttled' = 'false' THEN
    values_of := values_of - 'count_throttled';
  END IF;
  values_of := values_of - 'factor';
  spec := (SELECT '{' || string_agg('"' || f.key || '":' || f.value, ',' ORDER BY f.key COLLATE "C") || '}'
           FROM (SELECT n.key, n.value::text FROM jsonb_each(values_of) AS n UNION ALL
                 SELECT 'factor', {schema}.canonical_float(coalesce(given ->> 'factor', inherited::json ->> 'factor'), param)) AS f);
  version := {schema}.number_of(sha256({schema}.utf8(spec)));
  max_attempts := (values_of ->> 'max_attempts')::integer;
  max_age := (values_of ->> 'max_age')::bigint;
END
$$;
GRANT EXECUTE ON FUNCTION {schema}.policy_of TO PUBLIC;   -- see submit.sql

-- Format a key part as Python does, or as JSON if it is nested.
CREATE OR REPLACE FUNCTION {schema}.shown(token text) RETURNS text LANGUAGE plpgsql IMMUTABLE AS $$
BEGIN
  RETURN CASE
    WHEN left(token, 1) <> '"' THEN
      CASE token WHEN 'null' THEN 'None' WHEN 'true' THEN 'True' WHEN 'false' THEN 'False' WHEN '-0' THEN '0'
                 ELSE token END
    WHEN strpos(token, chr(92)) = 0 THEN substr(token, 2, length(token) - 2)
    ELSE token::json #>> '{}' END;
END
$$;

-- Format a key for display in at most 200 characters. U+0000, which text cannot store, is shown as U+2400.
CREATE OR REPLACE FUNCTION {schema}.key_text(key json) RETURNS text LANGUAGE plpgsql IMMUTABLE AS $$
DECLARE
  token text := replace(replace({schema}.bare(key), chr(92) || chr(92), chr(92) || 'u005c'),
                        chr(92) || 'u0000', chr(9216));
BEGIN
  IF left(token, 1) <> '[' THEN
    RETURN left({schema}.shown(token), 200);
  END IF;
  RETURN left((SELECT string_agg({schema}.shown({schema}.bare(p)), '/' ORDER BY n)
               FROM json_array_elements(token::json) WITH ORDINALITY AS a(p, n)), 200);
END
$$;

-- Split a batch into items with their field names and values. Reject unknown, duplicate and oversized fields.
CREATE OR REPLACE FUNCTION {schema}.batch_of(items json, known text[])
RETURNS TABLE (n integer, place text, members text[], vals json[]) LANGUAGE plpgsql AS $$
DECLARE
  has_nul boolean := false;
  objects json[];
  checked json;    -- an assignment is faster than PERFORM
BEGIN
  IF items IS NULL OR json_typeof(items) <> 'array' THEN
    PERFORM {schema}.bad_input('items must be an array', 'pass an array of objects');
  ELSIF strpos(items::text, chr(92) || 'u') > 0 THEN
    items := {schema}.hide_nul(items::text, 'items');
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
      PERFORM {schema}.bad_input(place || 'expected a non-empty object',
                                 'the fields are ' || array_to_string(known, ', '));
    ELSIF NOT members <@ known THEN
      PERFORM {schema}.bad_input(place || 'unknown field', 'the fields are ' || array_to_string(known, ', '));
    END IF;
    FOR field IN 1 .. cardinality(members) LOOP
      IF array_position(members, members[field]) < field THEN
        PERFORM {schema}.bad_input(place || 'duplicate field');
      ELSIF has_nul THEN
        vals[field] := {schema}.restore_nul(vals[field]::text);
      END IF;
      IF members[field] NOT IN ('payload', 'body') THEN
        checked := {schema}.small_argument(vals[field], place || members[field]);
      END IF;
    END LOOP;
    RETURN NEXT;
  END LOOP;
END
$$;

CREATE OR REPLACE FUNCTION {schema}.member_of(members text[], vals json[], name text) RETURNS json
LANGUAGE sql IMMUTABLE AS $$
  SELECT vals[array_position(members, name)]
$$;

-- Validate a job and derive its ID and hash. kind holds its attributes for accept. place prefixes error messages.
CREATE OR REPLACE FUNCTION {schema}.delivery_of(handler text, payload json, key json, tenant text, scope text,
                                                destination text, delay interval, at timestamptz, priority integer,
                                                policy json, place text, OUT kind text, OUT key_shown text,
                                                OUT id bytea, OUT hash bytea, OUT body bytea, OUT policy_version bigint,
                                                OUT spec text)
LANGUAGE plpgsql AS $$
#variable_conflict use_variable
DECLARE
  envelope     integer := 1;
  max_attempts integer;
  max_age      bigint;
  due          bigint;
  wait         bigint := 0;
  is_sensitive smallint;
BEGIN
  PERFORM {schema}.check_slug(handler, place || 'handler');
  PERFORM {schema}.check_label(tenant, place || 'tenant');
  IF scope IS NOT NULL THEN
    PERFORM {schema}.check_label(scope, place || 'scope');
  END IF;
  destination := coalesce(destination, '');
  IF destination <> '' THEN
    PERFORM {schema}.check_label(destination, place || 'destination');
  END IF;
  IF handler = 'webhook' THEN
    PERFORM {schema}.bad_input(place || 'webhooks cannot be enqueued as jobs', 'use publish()');
  ELSIF priority IS NULL OR priority NOT BETWEEN 0 AND 3 THEN
    PERFORM {schema}.bad_input(place || 'priority must be 0, 1, 2 or 3');
  END IF;
  SELECT h.envelope_version, h.policy_version, h.max_attempts, h.max_age, h.is_sensitive
  INTO envelope, policy_version, max_attempts, max_age, is_sensitive
  FROM {schema}.handler AS h WHERE h.handler = delivery_of.handler;
  IF is_sensitive = 1 THEN
    PERFORM {schema}.bad_input(format('%shandler %s is sensitive, and SQL cannot encrypt its payload', place, handler),
                               'enqueue it from Python or through the REST API, with secret_keys configured');
  END IF;
  IF json_typeof(policy) = 'null' THEN
    policy := NULL;
  END IF;
  IF policy IS NOT NULL OR policy_version IS NULL THEN
    SELECT p.spec INTO spec FROM {schema}.policy AS p WHERE p.version = policy_version;
    SELECT p.spec, p.version, p.max_attempts, p.max_age INTO spec, policy_version, max_attempts, max_age
    FROM {schema}.policy_of(coalesce(policy, '{}'), spec, handler, place) AS p;
  END IF;
  IF delay IS NOT NULL OR at IS NOT NULL THEN
    SELECT t.wait, t.due INTO wait, due FROM {schema}.timing_of(delay, at, place) AS t;
  END IF;
  id := {schema}.delivery_id(handler, tenant, {schema}.key_of(key, place || 'key'));
  IF {schema}.has_legacy_ids() THEN
    id := {schema}.first_stored_id({schema}.possible_ids(handler, tenant, key), id, false);
  END IF;
  key_shown := {schema}.key_text(key);
  body := {schema}.utf8({schema}.canonical_text(payload, place || 'the payload', true, {schema}.max_payload_bytes()));
  hash := {schema}.payload_hash('application/json', body);
  envelope := coalesce(envelope, 1);
  kind := json_build_object('handler', handler, 'tenant', tenant, 'scope', scope, 'destination', destination,
    'content_type', 'application/json', 'envelope_version', envelope,
    'route', {schema}.route_of(handler, envelope), 'flow', {schema}.flow_of(handler, envelope, destination, tenant),
    'priority', priority, 'hold', 0, 'policy_version', policy_version, 'max_attempts', max_attempts,
    'max_age', max_age, 'due', due, 'delay', wait)::text;
END
$$;

-- Return an event's body: payload as canonical JSON, or body unchanged. If is_json is set, body must be valid JSON.
CREATE OR REPLACE FUNCTION {schema}.body_of(payload json, body bytea, is_json boolean, place text) RETURNS bytea
LANGUAGE plpgsql AS $$
DECLARE
  value json;
BEGIN
  IF (payload IS NULL) = (body IS NULL) THEN
    PERFORM {schema}.bad_input(place || 'exactly one of payload and body is required',
                               'use payload for a JSON value, or body for raw bytes');
  ELSIF payload IS NOT NULL THEN
    RETURN {schema}.utf8({schema}.canonical_text(payload, place || 'the payload', true, {schema}.max_payload_bytes()));
  ELSIF octet_length(body) > {schema}.max_payload_bytes() THEN
    PERFORM {schema}.refuse_payload_size(octet_length(body), place || 'the payload', false);
  ELSIF is_json THEN
    BEGIN
      value := convert_from(body, 'UTF8')::json;
    EXCEPTION WHEN character_not_in_repertoire OR invalid_text_representation OR statement_too_complex THEN
      PERFORM {schema}.bad_input(place || 'the body is not JSON in UTF-8', 'send JSON, or set another content_type');
    END;
    PERFORM {schema}.canonical_text(value, place || 'the body', false, NULL);
  END IF;
  RETURN body;
END
$$;

CREATE OR REPLACE FUNCTION {schema}.event_of(event_type text, payload json, event_id json, tenant text, scope text,
                                             content_type text, occurred_at timestamptz, body bytea, place text,
                                             OUT head text, OUT id bytea, OUT hash bytea, OUT bytes bytea)
LANGUAGE plpgsql AS $$
DECLARE
  media        text := lower(btrim(split_part(left(content_type, 200), ';', 1)));
  possible_ids bytea[];
  hex_ids      text[];  -- for merge_http_job
BEGIN
  PERFORM {schema}.check_event_type(event_type, place || 'event_type');
  PERFORM {schema}.check_label(tenant, place || 'tenant');
  IF scope IS NOT NULL THEN
    PERFORM {schema}.check_label(scope, place || 'scope');
  END IF;
  IF content_type IS NULL OR length(content_type) > 200 OR content_type COLLATE "C" !~ '^[ -~]*/[ -~]*$'
     OR media = 'application/vnd.redrive.encrypted' THEN
    PERFORM {schema}.bad_input(place || 'the content type is invalid', 'for example application/json');
  END IF;
  bytes := {schema}.body_of(payload, body, media = 'application/json' OR right(media, 5) = '+json', place);
  id := {schema}.event_id(tenant, {schema}.key_of(event_id, place || 'event_id'));
  IF {schema}.has_legacy_ids() THEN
    possible_ids := {schema}.possible_ids(NULL, tenant, event_id);
    id := {schema}.first_stored_id(possible_ids, id, true);
    hex_ids := ARRAY(SELECT encode(unnest, 'hex') FROM unnest(possible_ids));
  END IF;
  hash := {schema}.payload_hash(content_type, bytes);
  head := json_build_object('key', {schema}.key_text(event_id), 'type', event_type, 'tenant', tenant, 'scope', scope,
    'content_type', content_type, 'envelope_version', 1, 'possible_ids', hex_ids,
    'occurred_at', {schema}.instant_us(occurred_at, place || 'occurred_at'))::text;
END
$$;

-- Validate the delay or due time of a job or event, and convert it to microseconds.
CREATE OR REPLACE FUNCTION {schema}.timing_of(delay interval, at timestamptz, place text, OUT wait bigint, OUT due bigint)
LANGUAGE plpgsql AS $$
DECLARE
  ten_years CONSTANT bigint := 316224000000000;    -- 3660 days
BEGIN
  IF delay IS NOT NULL AND at IS NOT NULL THEN
    PERFORM {schema}.bad_input(place || 'delay and at cannot be used together', 'pass only one of them');
  END IF;
  wait := 0;
  IF delay IS NOT NULL THEN
    wait := round(extract(epoch FROM delay) * 1000000)::bigint;
    IF wait < 0 OR wait > ten_years THEN
      PERFORM {schema}.bad_input(place || 'delay must be zero to ten years');
    END IF;
  END IF;
  IF at IS NOT NULL THEN
    due := {schema}.instant_us(at, place || 'at');
    IF due - {schema}.clock_us() > ten_years THEN
      PERFORM {schema}.bad_input(place || 'at is more than ten years in the future');
    END IF;
  END IF;
END
$$;

-- Validate an event's timing, payload version and destination, and add them to a head from event_of.
CREATE OR REPLACE FUNCTION {schema}.with_event_options(head text, delay interval, at timestamptz, version json,
                                                       target text, place text)
RETURNS text LANGUAGE plpgsql AS $$
DECLARE
  digits    CONSTANT text := nullif({schema}.bare(version), 'null');
  target_id text;
BEGIN
  IF delay IS NULL AND at IS NULL AND digits IS NULL AND target IS NULL THEN
    RETURN head;
  ELSIF digits COLLATE "C" !~ '^[1-9][0-9]{0,4}$' OR lpad(digits, 5, '0') COLLATE "C" > '32767' THEN
    PERFORM {schema}.bad_input(place || 'version must be an integer from 1 to 32767');
  END IF;
  IF target IS NOT NULL THEN
    PERFORM {schema}.check_label(target, place || 'destination');
    {statement destination_resolve(head::json ->> 'tenant', target)} INTO target_id;
    IF target_id IS NULL THEN
      PERFORM {schema}.bad_input(format('%sdestination must be the name or ID of a destination of tenant %s, not %s',
                                        place, head::json -> 'tenant', to_json(target)),
                                 'an internal destination is accepted for every tenant');
    END IF;
  END IF;
  RETURN (SELECT head::jsonb || jsonb_build_object('payload_version', digits::integer, 'delay', t.wait, 'due', t.due,
                                                   'target', target_id)
          FROM {schema}.timing_of(delay, at, place) AS t);
END
$$;

-- Validate an event's sequence, and add it to a head as a domain.ordering.Ordering. An integer means its decimal text.
CREATE OR REPLACE FUNCTION {schema}.with_sequence(head text, sequence json, on_dead text, place text) RETURNS text
LANGUAGE plpgsql AS $$
DECLARE
  token CONSTANT text := {schema}.bare({schema}.small_argument(sequence, place || 'sequence'));
  name  CONSTANT text := CASE WHEN token COLLATE "C" ~ '^(0|-?[1-9][0-9]*)$' THEN token
                              ELSE {schema}.text_of(sequence, place || 'sequence') END;
BEGIN
  IF on_dead NOT IN ('continue', 'block') THEN
    PERFORM {schema}.bad_input(place || 'on_dead must be continue or block');
  ELSIF name IS NULL AND on_dead = 'block' THEN
    PERFORM {schema}.bad_input(place || 'on_dead = block requires a sequence', 'pass sequence, or omit on_dead');
  ELSIF name IS NULL THEN
    RETURN head;
  END IF;
  PERFORM {schema}.check_label(name, place || 'sequence');
  RETURN head::jsonb || jsonb_build_object(
    'ordering', jsonb_build_object('sequence', name, 'blocks_when_dead', on_dead = 'block'));
END
$$;

-- Validate a JSON array of channels as domain/channels.py does, and add them to a head.
CREATE OR REPLACE FUNCTION {schema}.with_channels(head text, channels json, place text) RETURNS text
LANGUAGE plpgsql AS $$
DECLARE
  names text[];
BEGIN
  IF channels IS NULL OR json_typeof(channels) = 'null' THEN
    RETURN head;
  ELSIF json_typeof({schema}.small_argument(channels, place || 'channels')) <> 'array' THEN
    PERFORM {schema}.bad_input(place || 'channels must be an array of names', 'for example ["project-42"]');
  END IF;
  names := ARRAY(SELECT DISTINCT {schema}.text_of(c, place || 'channels') COLLATE "C" FROM json_array_elements(channels) c
                 ORDER BY 1);
  PERFORM {schema}.check_slug(name, place || 'channels') FROM unnest(names) name;
  IF cardinality(names) > 10 THEN
    PERFORM {schema}.bad_input(place || 'there can be at most 10 channels');
  END IF;
  RETURN head::jsonb || jsonb_build_object('channels', nullif(array_to_string(names, ' '), ''));
END
$$;
-- See submit.sql.
GRANT EXECUTE ON FUNCTION {schema}.timing_of, {schema}.with_event_options, {schema}.with_sequence, {schema}.with_channels
  TO PUBLIC;
