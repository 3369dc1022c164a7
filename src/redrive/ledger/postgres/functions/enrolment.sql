-- Adding new deliveries to their locks and sequences, as lifecycle/enrolment.py does on SQLite.

-- Each of the orderings is a domain.ordering.Ordering as a JSON object. Both arrays are in the order of the call.
CREATE OR REPLACE FUNCTION {schema}.enrol_new(seqs bigint[], orderings jsonb[]) RETURNS void LANGUAGE plpgsql STRICT
SET enable_seqscan = off SET plan_cache_mode = force_generic_plan SET jit = off AS $$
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
                  FROM {schema}.delivery WHERE seq = u.seq OFFSET 0) d,
         LATERAL (SELECT available_at FROM {schema}.delivery_state WHERE seq = u.seq OFFSET 0) s
  LOOP
    IF job.ordering ->> 'lock' IS NOT NULL THEN
      key_id := {schema}.order_digest(job.tenant, job.ordering ->> 'lock') & -2;
      place := job.available_at;
      members := array_append(members, jsonb_build_array(job.seq, key_id, job.place, 0, job.ordering -> 'lock'));
    END IF;
    IF job.ordering ->> 'sequence' IS NOT NULL THEN
      key_id := {schema}.order_digest(job.tenant, job.receiver, job.ordering ->> 'sequence') | 1;
      place := coalesce((job.ordering ->> 'position')::bigint, job.place);
      members := array_append(members, jsonb_build_array(
        job.seq, key_id, place, coalesce((job.ordering ->> 'blocks_when_dead')::boolean, true)::int,
        job.ordering -> 'sequence'));
    END IF;
    queued := array_append(queued, jsonb_build_array(job.seq, key_id, place));
  END LOOP;
  PERFORM {schema}.enrol(to_jsonb(members), to_jsonb(queued));
END
$$;

-- Hash the parts of a key as domain/ordering.py does: as a JSON array in ASCII, with other characters in UTF-16 escapes.
CREATE OR REPLACE FUNCTION {schema}.order_digest(VARIADIC parts text[]) RETURNS bigint LANGUAGE plpgsql STABLE AS $$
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
  RETURN {schema}.number_of(sha256(convert_to(encoded, 'UTF8')));
END
$$;
GRANT EXECUTE ON FUNCTION {schema}.enrol_new, {schema}.order_digest TO PUBLIC;
