-- Enqueues and publishes that have several steps, each in one statement. See postgres/submit.py.
--
-- A submit_ function undoes its changes after any error and returns the error, so that the caller's transaction stays
-- usable. Its outcome is then the error's message, and otherwise its result in JSON.
--
-- Jobs arrive in parts. A part is a JSON object with the parameters of accept, and:
--
--   ords                        each job's 1-based position in the call
--   payload_at, payload_length  the part's range of the call's payloads
--   options                     as in the statement accept_with_options, or null
--   orderings                   each job's lock and sequence as in enrol_new, or null
--   merge                       for a single job that may be merged, see merge_job
--   event                       for a single job of a service, its event's id and head. See http_jobs.sql
--   must_succeed                whether a conflict or a full queue rejects the other parts too

CREATE OR REPLACE FUNCTION {schema}.submit_jobs(parts json, payloads bytea, OUT error_state text, OUT outcome text)
LANGUAGE plpgsql AS $$
BEGIN
  outcome := {schema}.write_jobs(parts, payloads);
EXCEPTION WHEN OTHERS OR query_canceled THEN
  error_state := SQLSTATE;
  outcome := SQLERRM;
END
$$;

-- Publish events that have a sequence or name a destination, and return the rows of the statement publish.
-- A head may have an ordering, and is_unresolved if its target is a name or ID that has not been checked.
CREATE OR REPLACE FUNCTION {schema}.submit_events(env text, heads jsonb, ids bytea, hashes bytea, payloads bytea,
                                                  ends text, calls text, path text, producer text, mode int,
                                                  ceilings boolean, OUT error_state text, OUT outcome text)
LANGUAGE plpgsql SET enable_seqscan = off SET plan_cache_mode = force_generic_plan SET jit = off AS $$
DECLARE
  resolved  jsonb[] := '{}';
  head      jsonb;
  target_id text;
  new_seqs  bigint[];
  orderings jsonb[];
BEGIN
  FOR head IN SELECT jsonb_array_elements(heads) LOOP
    IF head -> 'is_unresolved' = 'true' THEN
      {statement destination_resolve(head ->> 'tenant', head ->> 'target')} INTO target_id;
      IF target_id IS NULL THEN
        PERFORM {schema}.check_environment(env);
        PERFORM {schema}.reject_call('unknown_destination', json_build_array(head -> 'tenant', head -> 'target'));
      END IF;
      head := head || jsonb_build_object('target', target_id);
    END IF;
    resolved := array_append(resolved, head);
  END LOOP;
  WITH published (ord, event_seq, decided, seqs, delivery_ids, info, event_id) AS MATERIALIZED (
    {statement publish(env, to_json(resolved), ids, hashes, payloads, ends, calls, path, producer, mode, ceilings)}
  )
  SELECT (SELECT json_agg(json_build_array(ord, event_seq, decided, seqs, delivery_ids, info, event_id) ORDER BY ord)
          FROM published),
         array_agg(d.seq ORDER BY d.seq), array_agg(heads -> (p.ord - 1) -> 'ordering' ORDER BY d.seq)
  INTO outcome, new_seqs, orderings
  FROM published p, unnest(string_to_array(p.seqs, ',')::bigint[]) d (seq)
  WHERE p.decided = 'created' AND heads -> (p.ord - 1) -> 'ordering' <> 'null';
  PERFORM {schema}.enrol_new(new_seqs, orderings);
EXCEPTION WHEN OTHERS OR query_canceled THEN
  error_state := SQLSTATE;
  outcome := SQLERRM;
END
$$;

-- Abort a submit_ function for a reason that the library turns into its own error.
CREATE OR REPLACE FUNCTION {schema}.reject_call(reason text, details json DEFAULT NULL) RETURNS void
LANGUAGE plpgsql AS $$
BEGIN
  RAISE EXCEPTION USING ERRCODE = 'RD010', MESSAGE = json_build_array(reason, details)::text;
END
$$;

-- Store a call's jobs and add the new ones to their locks and sequences. Return a submit.JobRow for each, in order.
CREATE OR REPLACE FUNCTION {schema}.write_jobs(parts json, payloads bytea) RETURNS json LANGUAGE plpgsql
SET enable_seqscan = off SET plan_cache_mode = force_generic_plan SET jit = off AS $$
DECLARE
  results   json;
  new_seqs  bigint[];
  orderings jsonb[];
BEGIN
  SELECT json_agg(json_build_array(ord, seq, decided, info, state, id, replaced, origin) ORDER BY ord),
         array_agg(seq ORDER BY ord) FILTER (WHERE decided = 'created' AND seq > 0 AND ordering <> 'null'),
         array_agg(ordering ORDER BY ord) FILTER (WHERE decided = 'created' AND seq > 0 AND ordering <> 'null')
  INTO results, new_seqs, orderings
  FROM {schema}.write_parts(parts, payloads);
  PERFORM {schema}.enrol_new(new_seqs, orderings);
  RETURN coalesce(results, '[]');
END
$$;

-- Store or merge each part in turn. Parts with the same pending key are adjacent.
CREATE OR REPLACE FUNCTION {schema}.write_parts(parts json, payloads bytea)
RETURNS TABLE (ord int, seq bigint, decided text, info text, state smallint, id text, ordering jsonb, replaced text,
               origin bigint) LANGUAGE plpgsql AS $$
DECLARE
  part       jsonb;
  merged     record;
  key_id     text;
  unenrolled jsonb;  -- by seq, the ordering of each job of the current key that this call has created
  origins    jsonb;  -- by seq, the origin of each of those jobs
BEGIN
  FOR part IN SELECT json_array_elements(parts)::jsonb LOOP
    IF part -> 'merge' IS NULL THEN
      RETURN QUERY SELECT s.*, NULL::text, s.seq FROM {schema}.store_part(part, payloads) s;
      CONTINUE;
    END IF;
    IF key_id IS DISTINCT FROM part #>> '{merge, key_id}' THEN
      key_id := part #>> '{merge, key_id}';
      unenrolled := '{}';
      origins := '{}';
    END IF;
    merged := {schema}.merge_job(part, payloads, unenrolled);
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

-- Insert a part's jobs and their options, without merging.
CREATE OR REPLACE FUNCTION {schema}.store_part(part jsonb, payloads bytea)
RETURNS TABLE (ord int, seq bigint, decided text, info text, state smallint, id text, ordering jsonb)
LANGUAGE plpgsql AS $$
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
    RETURN QUERY SELECT * FROM {schema}.store_http_job(part, payloads);
    RETURN;
  ELSIF part ->> 'options' IS NULL THEN  -- then no privilege on job_options is needed
    OPEN results FOR {statement accept(
      part ->> 'env', part ->> 'kinds', part ->> 'kind', part ->> 'calls', part ->> 'keys', ids, hashes, bodies,
      part ->> 'ends', part ->> 'policies', part ->> 'path', part ->> 'producer', part ->> 'mode', part ->> 'ceilings')};
  ELSE
    OPEN results FOR {statement accept_with_options(
      part ->> 'env', part ->> 'kinds', part ->> 'kind', part ->> 'calls', part ->> 'keys', ids, hashes, bodies,
      part ->> 'ends', part ->> 'policies', part ->> 'path', part ->> 'producer', part ->> 'mode', part ->> 'ceilings',
      part ->> 'options')};
  END IF;
  LOOP
    FETCH results INTO n, seq, decided, info, state;
    EXIT WHEN NOT FOUND;
    ord := ords[n];
    IF decided IN ('conflict', 'refused') AND part -> 'must_succeed' = 'true' THEN
      PERFORM {schema}.reject_call(decided, json_build_object('position', ord, 'limit', info));
    END IF;
    id := CASE WHEN info COLLATE "C" ~ '^[0-9a-f]+$' THEN info ELSE encode(substr(ids, 16 * n - 15, 16), 'hex') END;
    ordering := orderings -> (n - 1);
    RETURN NEXT;
  END LOOP;
  CLOSE results;
END
$$;

-- These have only the caller's privileges. The grant keeps producers working where EXECUTE is withheld by default.
GRANT EXECUTE ON FUNCTION {schema}.submit_jobs, {schema}.submit_events, {schema}.reject_call, {schema}.write_jobs,
  {schema}.write_parts, {schema}.store_part TO PUBLIC;
