-- The public function that cancels work by its key, in the caller's transaction (docs/reference/sql.md).

-- Cancel the deliveries of a tenant's event or, with handler, of a job, as lifecycle/transitions.py does. Return the
-- numbers of deliveries that were waiting, that are running, and that had already finished.
CREATE OR REPLACE FUNCTION {schema}.cancel(tenant text, key json, handler text DEFAULT NULL, reason text DEFAULT NULL,
                                           environment text DEFAULT NULL)
RETURNS TABLE (cancelled integer, running integer, finished integer) LANGUAGE plpgsql ROWS 1
SET enable_seqscan = off SET jit = off AS $$
DECLARE
  actor  constant text := {schema}.producer();
  cause  constant text := coalesce(reason, 'cancelled by key');
  of_key bytea;
  seqs   bigint[];
  state  record;
  kind   text;
  now_us bigint;
BEGIN
  PERFORM {schema}.check_environment(environment);
  PERFORM {schema}.check_label(tenant, 'tenant');
  PERFORM {schema}.check_label(cause, 'reason');
  IF handler IS NULL THEN
    of_key := {schema}.event_id(tenant, {schema}.key_of(key, 'key'));
    seqs := ARRAY({statement deliveries_of_event_key(of_key)});
    IF has_table_privilege('{schema}.pending_key', 'SELECT') THEN  -- only roles that merge jobs need this privilege
      seqs := seqs || ARRAY({statement deliveries_of_job_key(of_key)});
    END IF;
  ELSE
    PERFORM {schema}.check_slug(handler, 'handler');
    of_key := {schema}.delivery_id(handler, tenant, {schema}.key_of(key, 'key'));
    seqs := ARRAY({statement deliveries_of_job_key(of_key)});
  END IF;
  SELECT 0, 0, 0 INTO cancelled, running, finished;
  FOR state IN
    SELECT s.seq, s.disposition, s.generation, s.fence FROM {schema}.delivery_state s
    WHERE s.seq = ANY (seqs) ORDER BY s.seq FOR UPDATE
  LOOP
    IF state.disposition = 0 THEN
      cancelled := cancelled + 1;
      kind := 'cancelled';
      {statement cancel_waiting(state.seq)};
    ELSIF state.disposition = 1 THEN
      running := running + 1;
      kind := 'cancel_requested';
      {statement cancel_request(state.seq)};
      CONTINUE WHEN NOT FOUND;
    ELSE
      finished := finished + 1;
      CONTINUE;
    END IF;
    now_us := {schema}.clock_us();
    {statement transition_insert(state.seq, now_us, kind, state.generation, state.fence, NULL, actor, cause, 'other')};
  END LOOP;
  RETURN NEXT;
END
$$;
