-- Idempotency keys that were stored before the upgrade at ledger.legacy_seq. See domain/identity.py and
-- tables/legacy_keys.py. Legacy IDs are never added to a ledger, so looking them up needs no lock.

CREATE OR REPLACE FUNCTION {schema}.has_legacy_ids() RETURNS boolean LANGUAGE plpgsql STABLE AS $$
BEGIN
  RETURN (SELECT l.legacy_seq FROM {schema}.ledger l) IS NOT NULL;
END
$$;

-- Return whether a stored job may have this payload in an older encoding, so that its hash proves no conflict.
CREATE OR REPLACE FUNCTION {schema}.may_be_legacy_encoding(of_seq bigint, payload bytea) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
BEGIN
  RETURN position('"*unset":'::bytea IN coalesce(payload, '')) > 0
     AND of_seq <= coalesce((SELECT l.legacy_seq FROM {schema}.ledger l), 0);
END
$$;

-- Return the legacy encodings of a valid key part's spellings, as _encode_spellings in domain/identity.py does.
CREATE OR REPLACE FUNCTION {schema}.key_spellings(value json) RETURNS bytea[] LANGUAGE plpgsql IMMUTABLE AS $$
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
                             unnest({schema}.key_spellings(member)) WITH ORDINALITY s (tail, n)
                        ORDER BY c.n, s.n LIMIT 16);
    END LOOP;
    RETURN ARRAY(SELECT {schema}.item('l', unnest) FROM unnest(contents));
  END IF;
  canonical := {schema}.key_part(value, 1);
  content := encode(substr(canonical, 10), 'escape');
  IF json_typeof(value) = 'number' THEN
    RETURN ARRAY[canonical, {schema}.part(content)];
  ELSIF get_byte(canonical, 0) = ascii('i') THEN
    RETURN ARRAY[{schema}.part(content), canonical];
  ELSIF content COLLATE "C" ~ '^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$' THEN
    RETURN ARRAY[canonical, {schema}.part(content::uuid)];
  END IF;
  RETURN ARRAY[canonical];
END
$$;

-- Derive the current and legacy IDs of a job or, without a handler, of an event. The given spelling's ID is first.
CREATE OR REPLACE FUNCTION {schema}.possible_ids(handler text, tenant text, key json) RETURNS bytea[]
LANGUAGE plpgsql IMMUTABLE AS $$
DECLARE
  canonical constant bytea := {schema}.key_of(key);
  spelling  bytea;
  ids       bytea[];
  spellings bytea[] := {schema}.key_spellings(CASE json_typeof(key) WHEN 'array' THEN key ELSE json_build_array(key) END);
BEGIN
  IF canonical <> ALL (spellings) THEN
    spellings := spellings || canonical;
  END IF;
  FOREACH spelling IN ARRAY spellings LOOP
    ids := ids || CASE WHEN handler IS NULL THEN {schema}.event_id(tenant, spelling)
                       ELSE {schema}.delivery_id(handler, tenant, spelling) END;
  END LOOP;
  RETURN ids;
END
$$;

-- Return the concatenated IDs of n deliveries or events, each replaced by the first of its possible IDs that exists.
-- In ids, the n IDs are followed by the possible ones, each after the 0-based index of its item in 4 bytes.
CREATE OR REPLACE FUNCTION {schema}.stored_ids(ids bytea, n int, is_event boolean) RETURNS bytea LANGUAGE plpgsql
STABLE SET enable_seqscan = off SET plan_cache_mode = force_generic_plan SET jit = off AS $$
DECLARE
  stored bytea := substr(ids, 1, 16 * n);
  start  int;
BEGIN
  IF length(ids) = 16 * n THEN
    RETURN ids;
  END IF;
  FOR start IN
    SELECT s FROM generate_series(length(ids) - 19, 16 * n + 1, -20) s  -- backwards, so that the first is written last
    WHERE CASE WHEN is_event THEN (SELECT true FROM {schema}.event e WHERE e.event_id = substr(ids, s + 4, 16))
               ELSE (SELECT true FROM {schema}.identity i WHERE i.delivery_id = substr(ids, s + 4, 16)) END
  LOOP
    stored := overlay(stored PLACING substr(ids, start + 4, 16)
                      FROM 16 * ('x' || encode(substr(ids, start, 4), 'hex'))::bit(32)::int + 1);
  END LOOP;
  RETURN stored;
END
$$;

-- Return the first possible ID of one delivery or event that exists, or else own_id.
CREATE OR REPLACE FUNCTION {schema}.first_stored_id(possible_ids bytea[], own_id bytea, is_event boolean) RETURNS bytea
LANGUAGE plpgsql STABLE AS $$
BEGIN
  IF cardinality(possible_ids) = 1 THEN
    RETURN own_id;
  END IF;
  RETURN {schema}.stored_ids(own_id || (SELECT string_agg(int4send(0) || id, '') FROM unnest(possible_ids) id), 1, is_event);
END
$$;

-- Return the first of a merge's possible_ids that is a pending key, or else its key_id.
CREATE OR REPLACE FUNCTION {schema}.stored_pending_key(options jsonb) RETURNS bytea LANGUAGE plpgsql
STABLE SET enable_seqscan = off SET jit = off AS $$
DECLARE
  possible_id bytea;
BEGIN
  FOR possible_id IN SELECT decode(jsonb_array_elements_text(nullif(options -> 'possible_ids', 'null')), 'hex') LOOP
    IF EXISTS ({statement pending_key_find(possible_id)}) THEN
      RETURN possible_id;
    END IF;
  END LOOP;
  RETURN decode(options ->> 'key_id', 'hex');
END
$$;
GRANT EXECUTE ON FUNCTION {schema}.has_legacy_ids, {schema}.may_be_legacy_encoding, {schema}.key_spellings,
  {schema}.possible_ids, {schema}.stored_ids, {schema}.first_stored_id, {schema}.stored_pending_key
  TO PUBLIC;   -- see submit.sql
