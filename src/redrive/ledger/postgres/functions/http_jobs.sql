-- The job options of publish() and publish_many(), for jobs that an internal destination runs.
--
-- A job that may be merged goes through merge_job, as a job from Python does. Its event gets a random ID, and the ID
-- that its key derives names the pending key instead.

-- Validate a job's options as jobs/producer/job_spec.py does, and add them to a head from with_event_options.
CREATE OR REPLACE FUNCTION {schema}.with_job_options(head text, priority json, if_pending text, debounce interval,
                                                     max_wait interval, has_timing boolean, place text)
RETURNS text LANGUAGE plpgsql AS $$
DECLARE
  options     jsonb;
  period_us   bigint;
  max_wait_us bigint;
BEGIN
  IF num_nonnulls(nullif({schema}.bare(priority), 'null'), if_pending, debounce, max_wait) = 0 THEN
    RETURN head;
  ELSIF NOT EXISTS (SELECT FROM {schema}.destination d WHERE d.destination_id = head::json ->> 'target' AND d.tenant = '') THEN
    PERFORM {schema}.bad_input(place || 'priority, if_pending and debounce apply only to jobs that name their service as destination');
  END IF;
  options := jsonb_build_object('priority', {schema}.priority_of(priority, place));
  IF debounce IS NOT NULL THEN
    period_us := round(extract(epoch FROM debounce) * 1000000);
    max_wait_us := coalesce(round(extract(epoch FROM max_wait) * 1000000), 10 * period_us);
    IF if_pending IS NOT NULL OR has_timing THEN
      PERFORM {schema}.bad_input(place || 'debounce cannot be combined with if_pending, delay or at');
    ELSIF debounce NOT BETWEEN '0' AND '3660 days' THEN
      PERFORM {schema}.bad_input(place || 'debounce must be zero to ten years');
    ELSIF max_wait_us < period_us THEN
      PERFORM {schema}.bad_input(place || 'max_wait must be at least as long as debounce');
    END IF;
    options := options || jsonb_build_object('delay', period_us,
                                             'merge', jsonb_build_object('mode', 'debounce', 'max_wait', max_wait_us));
  ELSIF max_wait IS NOT NULL THEN
    PERFORM {schema}.bad_input(place || 'max_wait requires debounce');
  ELSIF if_pending NOT IN ('keep', 'replace', 'reschedule') THEN
    PERFORM {schema}.bad_input(place || 'if_pending must be keep, replace or reschedule');
  ELSIF if_pending IS NOT NULL THEN
    options := options || jsonb_build_object('merge', jsonb_build_object('mode', if_pending));
  END IF;
  RETURN head::jsonb || options;
END
$$;

-- Return the rows of publish_in_order, with each event's ID. A call that may merge publishes its events one by one.
CREATE OR REPLACE FUNCTION {schema}.publish_or_merge(env text, heads text, ids bytea, hashes bytea, payloads bytea,
                                                     ends int[], calls int[])
RETURNS TABLE (ord int, event_id bytea, decided text, delivery_ids bytea[], info text) LANGUAGE plpgsql AS $$
DECLARE
  hash_length constant int := length(hashes) / cardinality(ends);
  head        jsonb;
  hash        bytea;
  body        bytea;
BEGIN
  IF strpos(heads, '"merge": {') = 0 THEN
    RETURN QUERY
    SELECT p.ord, substr(ids, 16 * p.ord - 15, 16), p.decided, p.delivery_ids, p.info
    FROM {schema}.publish_in_order(env, heads, ids, hashes, payloads, ends, calls) p;
    RETURN;
  END IF;
  PERFORM {schema}.check_environment(env);
  FOR head, ord IN SELECT * FROM jsonb_array_elements(heads::jsonb) WITH ORDINALITY LOOP
    event_id := substr(ids, 16 * ord - 15, 16);
    hash := substr(hashes, hash_length * (ord - 1) + 1, hash_length);
    body := substr(payloads, coalesce(ends[ord - 1], 0) + 1, ends[ord] - coalesce(ends[ord - 1], 0));
    IF head ? 'merge' THEN
      SELECT * INTO event_id, decided, delivery_ids, info FROM {schema}.merge_http_job(head, event_id, hash, body);
    ELSE
      SELECT p.decided, p.delivery_ids, p.info INTO decided, delivery_ids, info
      FROM {schema}.publish_in_order(env, jsonb_build_array(head)::text, event_id, hash, body, ARRAY[length(body)], '{1}') p;
    END IF;
    RETURN NEXT;
  END LOOP;
END
$$;

-- Merge a job into the pending job of its key, or publish it. A conflict or a refusal leaves the pending job unchanged.
CREATE OR REPLACE FUNCTION {schema}.merge_http_job(head jsonb, of_key bytea, hash bytea, body bytea, OUT event_id bytea,
                                                   OUT decided text, OUT delivery_ids bytea[], OUT info text)
LANGUAGE plpgsql SET enable_seqscan = off SET jit = off AS $$
#variable_conflict use_column
DECLARE
  new_event constant bytea := uuid_send(gen_random_uuid());
  draft     {schema}.delivery_kind;
  key_row   record;
  merged    record;
BEGIN
  draft.handler := 'http/' || (head ->> 'type');
  draft.tenant := head ->> 'tenant';
  draft.destination := head ->> 'target';
  draft.scope := coalesce(head ->> 'scope', (SELECT d.scope FROM {schema}.destination d WHERE d.destination_id = draft.destination));
  draft.envelope_version := head -> 'envelope_version';
  draft.priority := head -> 'priority';
  draft.due := head ->> 'due';
  draft.delay := head -> 'delay';
  draft.policy_version := 0;  -- publish_events chooses the policy, so the merge reads the pending job's
  of_key := {schema}.stored_pending_key(
    jsonb_build_object('key_id', encode(of_key, 'hex'), 'possible_ids', head -> 'possible_ids'));
  {statement pending_key_lock(of_key)} INTO key_row;
  -- A tenant's event types share their keys, and a job must never replace one of another type.
  IF EXISTS (SELECT FROM {schema}.delivery d, {schema}.delivery_state s
             WHERE d.seq = key_row.seq AND s.seq = key_row.seq AND s.disposition + 0 <= 1
               AND (d.handler, d.destination) <> (draft.handler, draft.destination)) THEN
    PERFORM {schema}.reject_call('conflict');
  END IF;
  merged := {schema}.merge_job(jsonb_build_object(
    'kinds', json_build_array(draft)::text,
    'ids', encode({schema}.webhook_delivery_id(draft.tenant, new_event, draft.destination), 'hex'),
    'hashes', encode(hash, 'hex'),
    'producer', {schema}.producer(),
    'orderings', jsonb_build_array(head -> 'ordering'),
    'merge', head -> 'merge' || jsonb_build_object('key_id', encode(of_key, 'hex')),
    'event', jsonb_build_object('id', encode(new_event, 'hex'), 'head', head)), body, '{}');
  IF merged.decided = 'created' AND merged.ordering <> 'null' THEN
    PERFORM {schema}.enrol_new(ARRAY[merged.seq], ARRAY[merged.ordering]);
  END IF;
  decided := merged.decided;
  delivery_ids := ARRAY[decode(merged.id, 'hex')];
  event_id := {schema}.event_of_delivery(delivery_ids[1]);
EXCEPTION WHEN SQLSTATE 'RD010' THEN
  SELECT of_key, CASE SQLERRM::json ->> 0 WHEN 'refused' THEN 'refused' ELSE 'conflict' END, '{}', SQLERRM::json #>> '{1, limit}'
  INTO event_id, decided, delivery_ids, info;
END
$$;

-- Do the work of store_part for a part with an event. If the part has an existing job's ID, record the duplicate.
CREATE OR REPLACE FUNCTION {schema}.store_http_job(part jsonb, body bytea)
RETURNS TABLE (ord int, seq bigint, decided text, info text, state smallint, id text, ordering jsonb)
LANGUAGE plpgsql AS $$
DECLARE
  draft    constant jsonb := (part ->> 'kinds')::jsonb -> 0;
  event_id constant bytea :=
    coalesce({schema}.event_of_delivery(decode(part ->> 'ids', 'hex')), decode(part #>> '{event, id}', 'hex'));
  head     constant jsonb := part #> '{event, head}' || jsonb_build_object(
    'due', draft -> 'due', 'deadline', draft -> 'deadline', 'max_attempts', draft -> 'max_attempts', 'hold', draft -> 'hold',
    'priority', draft -> 'priority', 'scope', draft -> 'scope');
BEGIN
  SELECT p.ord, p.seqs[1], p.decided, p.info INTO ord, seq, decided, info
  FROM {schema}.publish_events(NULL, jsonb_build_array(head)::text, event_id, decode(part ->> 'hashes', 'hex'), body,
                               ARRAY[length(body)], '{1}', 'sql', part ->> 'producer', {schema}.wake()) p;
  IF decided IN ('conflict', 'refused') THEN
    PERFORM {schema}.reject_call(decided, json_build_object('limit', info));
  END IF;
  id := part ->> 'ids';
  ordering := part #> '{orderings, 0}';
  RETURN NEXT;
END
$$;

CREATE OR REPLACE FUNCTION {schema}.event_of_delivery(of_delivery bytea) RETURNS bytea LANGUAGE plpgsql
SET enable_seqscan = off SET jit = off AS $$
BEGIN
  RETURN (SELECT e.event_id FROM {schema}.event e WHERE e.event_seq = (
    SELECT d.event_seq FROM {schema}.delivery d
    WHERE d.seq = (SELECT i.seq FROM {schema}.identity i WHERE i.delivery_id = of_delivery)));
END
$$;
GRANT EXECUTE ON FUNCTION {schema}.with_job_options, {schema}.publish_or_merge, {schema}.merge_http_job,
  {schema}.store_http_job, {schema}.event_of_delivery TO PUBLIC;   -- see submit.sql
