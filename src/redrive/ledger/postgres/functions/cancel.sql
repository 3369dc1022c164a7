-- The public function that cancels work by its key, in the caller's transaction (docs/reference/sql.md).

-- Close a locked delivery's dead letter, unless it has succeeded late. If it was corrected, return the correction's seq.
-- This and pending_dead_letters are SECURITY DEFINER so that a role which cancels needs no privilege on dead letters.
CREATE OR REPLACE FUNCTION {schema}.close_dead_letter(of_seq bigint, by_actor text, of_reason text,
                                                      OUT is_closed boolean, OUT correction bigint)
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off AS $$
DECLARE
  letter bigint;
  now_us constant bigint := {schema}.clock_us();
BEGIN
  PERFORM {schema}.require_merging();
  UPDATE {schema}.dead_letter x SET state = 'discarded'
  WHERE x.seq = of_seq AND x.state || '' = 'open' AND NOT EXISTS (
    SELECT FROM {schema}.transition t WHERE t.seq = of_seq AND t.kind IN ('evidence_delivered', 'evidence_no_op'))
  RETURNING x.dead_letter INTO letter;
  is_closed := FOUND;
  {statement letters_note(letter, 'discarded', now_us, NULL, by_actor, of_reason)};
  SELECT i.seq INTO correction FROM ({statement successor_correction(of_seq)}) c
  JOIN {schema}.identity i ON i.delivery_id = {schema}.from_text('dlv', c.category);
END
$$;

-- Return the jobs and dead letters of a key. Any role that can cancel finds those that another role merged.
CREATE OR REPLACE FUNCTION {schema}.pending_dead_letters(of_key bytea) RETURNS bigint[]
LANGUAGE plpgsql STABLE SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off AS $$
DECLARE
  seqs constant bigint[] := ARRAY({statement deliveries_of_job_key(of_key)})
                            || ARRAY({statement dead_letters_of_pending_key(of_key)});
BEGIN
  IF seqs <> '{}' THEN
    PERFORM {schema}.require_merging();
  END IF;
  RETURN seqs;
END
$$;
GRANT EXECUTE ON FUNCTION {schema}.close_dead_letter, {schema}.pending_dead_letters TO PUBLIC;

-- Cancel the deliveries of a tenant's event or, with handler, of a job, as lifecycle/continuation.py does. Return the
-- numbers of deliveries that were waiting or dead letters, that are running, and that had already finished.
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
  dead   record;
  kind   text;
  now_us bigint;
BEGIN
  PERFORM {schema}.check_environment(environment);
  PERFORM {schema}.check_label(tenant, 'tenant');
  PERFORM {schema}.check_label(cause, 'reason');
  IF handler IS NOT NULL THEN
    PERFORM {schema}.check_slug(handler, 'handler');
  END IF;
  FOREACH of_key IN ARRAY {schema}.possible_ids(handler, tenant, key) LOOP
    IF handler IS NULL THEN
      seqs := seqs || ARRAY({statement deliveries_of_event_key(of_key)});
    END IF;
    seqs := seqs || {schema}.pending_dead_letters(of_key);
  END LOOP;
  SELECT 0, 0, 0 INTO cancelled, running, finished;
  seqs := ARRAY(SELECT DISTINCT unnest(seqs) ORDER BY 1);
  WHILE seqs <> '{}' LOOP
    SELECT s.seq, s.disposition, s.generation, s.fence INTO state FROM {schema}.delivery_state s WHERE s.seq = seqs[1] FOR UPDATE;
    seqs := seqs[2:];
    CONTINUE WHEN NOT FOUND;
    IF state.disposition = 4 THEN
      SELECT * INTO dead FROM {schema}.close_dead_letter(state.seq, actor, cause);
      cancelled := cancelled + dead.is_closed::integer;
      finished := finished + (NOT dead.is_closed AND dead.correction IS NULL)::integer;
      seqs := array_remove(seqs || dead.correction, NULL);
      CONTINUE;
    ELSIF state.disposition = 0 THEN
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
