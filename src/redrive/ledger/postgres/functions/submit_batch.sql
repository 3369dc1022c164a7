-- Creating or extending a batch in one statement. submit.sql describes the parts and the outcome.
--
-- Rare cases are rejected as needs_steps, so that their rules exist only in jobs/producer/batch_draft.py and
-- lifecycle/batches.py.

-- header has the batch's id, env and the handler of each job. For a new batch it also has tenant, key, digest, legacy_ids,
-- callbacks and callback_jobs. The outcome is [whether the batch is new, its number, members added, job rows].
CREATE OR REPLACE FUNCTION {schema}.submit_batch(header jsonb, parts json, payloads bytea, OUT error_state text,
                                                 OUT outcome text)
LANGUAGE plpgsql SET enable_seqscan = off SET plan_cache_mode = force_generic_plan SET jit = off AS $$
DECLARE
  now_us      constant bigint := {schema}.clock_us();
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
  PERFORM {schema}.check_environment(header ->> 'env');
  IF new_digest IS NULL THEN
    SELECT b.batch INTO of_batch FROM ({statement batch_share(raw_id)}) b WHERE coalesce(b.closed_at, b.cancelled_at) IS NULL;
  ELSE
    FOR legacy_id IN SELECT decode(jsonb_array_elements_text(header -> 'legacy_ids'), 'hex') LOOP
      PERFORM {schema}.reject_call('needs_steps') FROM ({statement batch_find(legacy_id)}) b;
    END LOOP;
    {statement batch_insert(raw_id, header ->> 'tenant', header ->> 'key', header -> 'handlers' ->> 0, new_digest, now_us)}
    INTO of_batch;
  END IF;
  IF of_batch IS NULL THEN
    SELECT json_build_array(false, b.batch, 0, '[]'::json) INTO outcome FROM ({statement batch_find(raw_id)}) b
    WHERE b.digest = new_digest;
    IF NOT FOUND THEN
      PERFORM {schema}.reject_call('needs_steps');  -- the batch has ended, or its key is in conflict
    END IF;
    RETURN;
  END IF;
  FOR callback IN SELECT jsonb_array_elements(header -> 'callbacks') LOOP
    {statement batch_callback_insert(of_batch, callback ->> 'name', callback ->> 'handler', callback ->> 'request')};
  END LOOP;
  jobs := {schema}.write_jobs(parts, payloads);
  SELECT bool_or(j ->> 2 IN ('conflict', 'refused')), coalesce(max((j ->> 1)::bigint) FILTER (WHERE j ->> 2 = 'created'), 0)
  INTO is_rejected, newest_seq FROM json_array_elements(jobs) j;
  IF is_rejected THEN
    PERFORM {schema}.reject_call('members', jobs);
  END IF;
  added_count := {schema}.add_members(of_batch, jobs::jsonb, header -> 'handlers');
  IF new_digest IS NOT NULL THEN
    {statement batch_watch_set(of_batch, 0, newest_seq)};
    IF newest_seq = 0 THEN
      PERFORM {schema}.settle_new_batch(of_batch, header -> 'callback_jobs', payloads, now_us);
    END IF;
  END IF;
  outcome := json_build_array(new_digest IS NOT NULL, of_batch, added_count, jobs);
EXCEPTION WHEN OTHERS OR query_canceled THEN
  error_state := SQLSTATE;
  outcome := SQLERRM;
END
$$;

-- Add the newest job of each key to a batch, in the order in which the keys first appear. Return the number added.
CREATE OR REPLACE FUNCTION {schema}.add_members(of_batch bigint, jobs jsonb, handlers jsonb) RETURNS bigint
LANGUAGE plpgsql AS $$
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
    IF (SELECT count(*) FROM ({statement batch_deliveries_keep(members.seqs)}) d) < cardinality(members.seqs)
       OR EXISTS (SELECT FROM unnest(members.dead_seqs) dead_seq, LATERAL ({statement successor_correction(dead_seq)} OFFSET 0) c)
    THEN
      PERFORM {schema}.reject_call('needs_steps');  -- an existing job has been deleted or corrected
    END IF;
  END IF;
  {statement batch_members_insert(of_batch, members.seqs, members.ids, members.handlers, members.adopted)};
  GET DIAGNOSTICS added_count = ROW_COUNT;
  RETURN added_count;
END
$$;

-- Close a new batch that is empty or whose members had all succeeded, and enqueue its callbacks.
-- Each of the callback_jobs has its parts, and the names of the callbacks that it stands for.
CREATE OR REPLACE FUNCTION {schema}.settle_new_batch(of_batch bigint, callback_jobs jsonb, payloads bytea, now_us bigint)
RETURNS void LANGUAGE plpgsql SET plan_cache_mode = force_custom_plan AS $$
DECLARE
  members       record;
  callback      jsonb;
  callback_name text;
  job           json;
  job_id        bytea;
BEGIN
  SELECT bool_or(c.state IN (0, 1)) AS are_unfinished, bool_or(c.state NOT IN (2, 3)) AS have_failed,
         json_build_array(0, 0, coalesce(sum(c.n), 0), 0, 0) AS counts
  INTO members FROM ({statement batch_counts(of_batch)}) c (state, n);
  IF members.are_unfinished THEN
    RETURN;
  ELSIF members.have_failed THEN
    PERFORM {schema}.reject_call('needs_steps');
  END IF;
  FOR callback IN SELECT jsonb_array_elements(callback_jobs) LOOP
    job := {schema}.write_jobs((callback -> 'parts')::json, payloads) -> 0;
    IF job ->> 2 <> 'created' THEN
      PERFORM {schema}.reject_call('needs_steps');  -- the callback's key is in use
    END IF;
    job_id := decode(job ->> 5, 'hex');
    FOR callback_name IN SELECT jsonb_array_elements_text(callback -> 'names') LOOP
      {statement batch_callback_enqueued(of_batch, callback_name, now_us, job ->> 1, job_id)};
    END LOOP;
  END LOOP;
  {statement batch_settle(of_batch, now_us, now_us, now_us, members.counts)};
  {statement batch_watch_delete(of_batch)};
END
$$;
GRANT EXECUTE ON FUNCTION {schema}.submit_batch, {schema}.add_members, {schema}.settle_new_batch TO PUBLIC;
