-- ID derivation, identical to domain/identity.py. Both are tested against tests/support/data/identity_vectors.json.
-- Backslashes are written as chr(92), so that the code does not depend on standard_conforming_strings.

-- Encoding.

-- Encode text as UTF-8. convert_to() is not immutable and would prevent inlining of the functions below.
CREATE OR REPLACE FUNCTION {schema}.utf8(value text) RETURNS bytea LANGUAGE sql IMMUTABLE STRICT PARALLEL SAFE AS $$
  SELECT decode(replace(value COLLATE "C", chr(92), chr(92) || chr(92)), 'escape')
$$;

-- Encode an item as its tag, length (8 bytes, big-endian) and content.
CREATE OR REPLACE FUNCTION {schema}.item(tag "char", content bytea) RETURNS bytea
LANGUAGE sql IMMUTABLE PARALLEL SAFE AS $$
  SELECT decode(tag::text, 'escape') || int8send(octet_length(content)::bigint) || content
$$;

CREATE OR REPLACE FUNCTION {schema}.part(value text) RETURNS bytea LANGUAGE sql IMMUTABLE PARALLEL SAFE AS $$
  SELECT CASE WHEN value IS NULL THEN {schema}.item('n', decode('', 'hex'))
              ELSE {schema}.item('s', {schema}.utf8(value)) END
$$;

CREATE OR REPLACE FUNCTION {schema}.part(value boolean) RETURNS bytea LANGUAGE sql IMMUTABLE PARALLEL SAFE AS $$
  SELECT CASE WHEN value IS NULL THEN {schema}.item('n', decode('', 'hex'))
              ELSE {schema}.item('o', decode(CASE WHEN value THEN '01' ELSE '00' END, 'hex')) END
$$;

CREATE OR REPLACE FUNCTION {schema}.part(value bytea) RETURNS bytea LANGUAGE sql IMMUTABLE PARALLEL SAFE AS $$
  SELECT CASE WHEN value IS NULL THEN {schema}.item('n', decode('', 'hex')) ELSE {schema}.item('b', value) END
$$;

CREATE OR REPLACE FUNCTION {schema}.part(value uuid) RETURNS bytea LANGUAGE sql IMMUTABLE PARALLEL SAFE AS $$
  SELECT CASE WHEN value IS NULL THEN {schema}.item('n', decode('', 'hex'))
              ELSE {schema}.item('u', uuid_send(value)) END
$$;

-- Encode an integer of any SQL type, up to 256 bits.
CREATE OR REPLACE FUNCTION {schema}.part(value numeric) RETURNS bytea LANGUAGE plpgsql IMMUTABLE PARALLEL SAFE AS $$
BEGIN
  IF value IS NULL THEN
    RETURN {schema}.item('n', decode('', 'hex'));
  END IF;
  IF value = 'NaN' OR value <> trunc(value) THEN
    PERFORM {schema}.bad_input('a number in a key must be an integer', 'pass fractional numbers as text');
  END IF;
  IF abs(value) >= 115792089237316195423570985008687907853269984665640564039457584007913129639936 THEN
    PERFORM {schema}.bad_input('an integer key part is limited to 256 bits', 'pass it as text');
  END IF;
  RETURN {schema}.item('i', {schema}.utf8(trunc(value)::text));
END
$$;

-- Raise an invalid input error with a message and an optional hint.
CREATE OR REPLACE FUNCTION {schema}.bad_input(what text, advice text DEFAULT NULL) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
  IF advice IS NULL THEN
    RAISE EXCEPTION 'redrive: %', what USING ERRCODE = 'invalid_parameter_value';
  END IF;
  RAISE EXCEPTION 'redrive: %', what USING ERRCODE = 'invalid_parameter_value', HINT = advice;
END
$$;

-- Encode a tuple of encoded parts: tuple(part('order'), part(1001)).
CREATE OR REPLACE FUNCTION {schema}.tuple(VARIADIC parts bytea[]) RETURNS bytea
LANGUAGE plpgsql IMMUTABLE PARALLEL SAFE AS $$
DECLARE
  content bytea := decode('', 'hex');
  part    bytea;
BEGIN
  FOREACH part IN ARRAY parts LOOP
    content := content || part;
  END LOOP;
  RETURN {schema}.item('l', content);
END
$$;

-- Derived IDs.

-- Derive a 16-byte ID from concatenated encoded parts. The preamble is 'redrive' followed by the byte 1.
CREATE OR REPLACE FUNCTION {schema}.derive(kind text, parts bytea) RETURNS bytea
LANGUAGE sql IMMUTABLE PARALLEL SAFE AS $$
  SELECT substr(sha256(decode('7265647269766501', 'hex') || {schema}.item('s', {schema}.utf8(kind)) || parts), 1, 16)
$$;

-- key is an encoded tuple, as returned by key_of() or tuple().
CREATE OR REPLACE FUNCTION {schema}.delivery_id(handler text, tenant text, key bytea) RETURNS bytea
LANGUAGE sql IMMUTABLE PARALLEL SAFE AS $$
  SELECT {schema}.derive('delivery', {schema}.item('s', {schema}.utf8(handler)) ||
                                     {schema}.item('s', {schema}.utf8(tenant)) || key)
$$;

CREATE OR REPLACE FUNCTION {schema}.event_id(tenant text, key bytea) RETURNS bytea
LANGUAGE sql IMMUTABLE PARALLEL SAFE AS $$
  SELECT {schema}.derive('event', {schema}.item('s', {schema}.utf8(tenant)) || key)
$$;

-- Derive the ID of an event's delivery to one destination. This runs for every delivery, so the tuple length is
-- computed directly: nesting item() would build the inner bytes twice.
CREATE OR REPLACE FUNCTION {schema}.webhook_delivery_id(tenant text, event_id bytea, destination text) RETURNS bytea
LANGUAGE sql IMMUTABLE PARALLEL SAFE AS $$
  SELECT {schema}.derive('delivery', {schema}.item('s', decode('776562686f6f6b', 'hex')) ||
    {schema}.item('s', {schema}.utf8(tenant)) ||
    decode('6c', 'hex') || int8send(18 + octet_length(event_id)::bigint + octet_length(destination)) ||
    {schema}.item('b', event_id) || {schema}.item('s', {schema}.utf8(destination)))
$$;

-- Derive the ID of one replay (generation) of a delivery.
CREATE OR REPLACE FUNCTION {schema}.replay_id(delivery_id bytea, generation bigint) RETURNS bytea
LANGUAGE sql IMMUTABLE PARALLEL SAFE AS $$
  SELECT {schema}.derive('generation', {schema}.item('b', delivery_id) ||
                                       {schema}.item('i', decode(generation::text, 'escape')))
$$;

CREATE OR REPLACE FUNCTION {schema}.attempt_id(delivery_id bytea, fence bigint) RETURNS bytea
LANGUAGE sql IMMUTABLE PARALLEL SAFE AS $$
  SELECT {schema}.derive('attempt', {schema}.item('b', delivery_id) ||
                                    {schema}.item('i', decode(fence::text, 'escape')))
$$;

-- The first 63 bits of an ID.
CREATE OR REPLACE FUNCTION {schema}.number_of(id bytea) RETURNS bigint LANGUAGE sql IMMUTABLE PARALLEL SAFE AS $$
  SELECT ('x' || encode(substr(id, 1, 8), 'hex'))::bit(64)::bigint >> 1 & 9223372036854775807
$$;

CREATE OR REPLACE FUNCTION {schema}.route_of(handler text, envelope_version integer) RETURNS bigint
LANGUAGE sql IMMUTABLE PARALLEL SAFE AS $$
  SELECT {schema}.number_of({schema}.derive('route', {schema}.item('s', {schema}.utf8(handler)) ||
                                                     {schema}.item('i', decode(envelope_version::text, 'escape'))))
$$;

CREATE OR REPLACE FUNCTION {schema}.flow_of(handler text, envelope_version integer, destination text, tenant text)
RETURNS bigint
LANGUAGE sql IMMUTABLE PARALLEL SAFE AS $$
  SELECT {schema}.number_of({schema}.derive('flow', {schema}.item('s', {schema}.utf8(handler)) ||
                                                    {schema}.item('i', decode(envelope_version::text, 'escape')) ||
                                                    {schema}.item('s', {schema}.utf8(destination)) ||
                                                    {schema}.item('s', {schema}.utf8(tenant))))
$$;

-- Claims call this for each tenant, so it encodes the item itself: the planner cannot inline item() around utf8().
CREATE OR REPLACE FUNCTION {schema}.share_of(tenant text) RETURNS bigint LANGUAGE sql IMMUTABLE PARALLEL SAFE AS $$
  SELECT greatest(1, {schema}.number_of({schema}.derive('share',
    decode('73', 'hex') || int8send(octet_length(tenant)::bigint) || {schema}.utf8(tenant))))
$$;
GRANT EXECUTE ON FUNCTION {schema}.share_of, {schema}.number_of, {schema}.derive, {schema}.item, {schema}.utf8
TO PUBLIC;   -- claims call them: see claim_parking.sql

CREATE OR REPLACE FUNCTION {schema}.payload_hash(content_type text, payload bytea) RETURNS bytea
LANGUAGE sql IMMUTABLE PARALLEL SAFE AS $$
  SELECT sha256({schema}.utf8(content_type) || decode('00', 'hex') || payload)
$$;

-- IDs as text.

-- Format a 16-byte ID as prefix, _ and 26 lowercase Crockford base32 characters, with two leading zero bits. PL/pgSQL
-- caches the plan, whereas a SQL function that cannot be inlined is replanned by every statement.
CREATE OR REPLACE FUNCTION {schema}.to_text(prefix text, id bytea) RETURNS text
LANGUAGE plpgsql IMMUTABLE STRICT PARALLEL SAFE AS $$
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

-- Parse an ID into 16 bytes, ignoring case and accepting Crockford's aliases: o for 0, and i and l for 1.
CREATE OR REPLACE FUNCTION {schema}.from_text(prefix text, id text) RETURNS bytea
LANGUAGE plpgsql IMMUTABLE STRICT PARALLEL SAFE AS $$
DECLARE
  tail text := translate(lower(substr(id, length(prefix) + 2) COLLATE "C"), 'oil', '011');
  bits text;
BEGIN
  IF lower(left(id, length(prefix) + 1) COLLATE "C") <> prefix || '_' OR tail !~ '^[0-9a-hjkmnp-tv-z]{26}$'
     OR left(tail, 1) > '7' THEN
    PERFORM {schema}.bad_input('invalid ' || prefix || '_ ID',
                               'expected ' || prefix || '_ followed by 26 base32 characters');
  END IF;
  SELECT string_agg((strpos('0123456789abcdefghjkmnpqrstvwxyz', substr(tail, n, 1)) - 1)::bit(5)::text, '' ORDER BY n)
    INTO bits FROM generate_series(1, 26) AS n;
  RETURN int8send(substr(bits, 3, 64)::bit(64)::bigint) || int8send(substr(bits, 67, 64)::bit(64)::bigint);
END
$$;

-- Keys as JSON.

-- Strip the surrounding whitespace that the json type preserves.
CREATE OR REPLACE FUNCTION {schema}.bare(value json) RETURNS text LANGUAGE sql STABLE STRICT PARALLEL SAFE AS $$
  SELECT btrim(value::text, ' ' || chr(9) || chr(10) || chr(13))
$$;

-- Encode a part of an idempotency key. A string that spells an integer is that integer.
CREATE OR REPLACE FUNCTION {schema}.key_part(value json, depth integer) RETURNS bytea
LANGUAGE plpgsql IMMUTABLE PARALLEL SAFE AS $$
DECLARE
  token   text := {schema}.bare(value);
  content bytea;
BEGIN
  CASE left(token, 1)
    WHEN '"' THEN
      content := {schema}.json_string_bytes(token, 'a key part');
      IF encode(content, 'escape') COLLATE "C" ~ '^(0|-?[1-9][0-9]{0,77})$' THEN
        RETURN {schema}.item('i', content);
      END IF;
      RETURN {schema}.item('s', content);
    WHEN 'n' THEN
      RETURN {schema}.item('n', decode('', 'hex'));
    WHEN 't', 'f' THEN
      RETURN {schema}.part(token::boolean);
    WHEN '[' THEN
      IF depth > 100 THEN
        PERFORM {schema}.bad_input('a key is nested too deeply');
      END IF;
      RETURN {schema}.item('l', coalesce(
        (SELECT string_agg({schema}.key_part(p, depth + 1), decode('', 'hex') ORDER BY n)
         FROM json_array_elements(value) WITH ORDINALITY AS a(p, n)), decode('', 'hex')));
    WHEN '{' THEN
      PERFORM {schema}.bad_input('a key part cannot be an object',
                                 'use strings, integers, booleans, null or arrays of these');
    ELSE
      IF token !~ '^-?[0-9]+$' THEN
        PERFORM {schema}.bad_input('a number in a key must be an integer, without a fraction or an exponent',
                                   'pass other numbers as strings');
      END IF;
      IF length(token) > 79 THEN
        PERFORM {schema}.bad_input('an integer key part is limited to 256 bits', 'pass it as a string');
      END IF;
      RETURN {schema}.part(token::numeric);
  END CASE;
END
$$;

-- Encode a JSON idempotency key: a string, integer, boolean, or an array of these, nulls and nested arrays.
CREATE OR REPLACE FUNCTION {schema}.key_of(key json, param text DEFAULT 'key') RETURNS bytea
LANGUAGE plpgsql IMMUTABLE PARALLEL SAFE AS $$
DECLARE
  token   text;
  parts   text[];
  encoded bytea;
BEGIN
  token := {schema}.bare({schema}.small_argument(key, param));
  IF left(token, 1) = '[' THEN
    parts := ARRAY(SELECT {schema}.bare(p) FROM json_array_elements(key) AS p);
  ELSE
    parts := ARRAY[coalesce(token, 'null')];
  END IF;
  IF NOT EXISTS (SELECT FROM unnest(parts) AS p WHERE p NOT IN ('null', '""') AND NOT p ~ '^[[][[:space:]]*[]]$') THEN
    PERFORM {schema}.bad_input(param || ' is missing',
      'pass an idempotency key such as an order ID, or a random UUID string to skip deduplication');
  END IF;
  encoded := CASE WHEN left(token, 1) = '[' THEN {schema}.key_part(key, 1)
                  ELSE {schema}.item('l', {schema}.key_part(key, 1)) END;
  IF octet_length(encoded) > 4096 THEN
    PERFORM {schema}.bad_input(param || ' is longer than 4096 encoded bytes', 'use a shorter ID or a hash');
  END IF;
  RETURN encoded;
END
$$;
