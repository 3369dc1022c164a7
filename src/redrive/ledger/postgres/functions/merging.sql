-- The access to pauses and batches that merging into a pending job needs. These functions are SECURITY DEFINER so that
-- a producer needs no privilege on those tables.

-- Refuse a session that could not cancel the job itself. current_user would name the calling function's owner.
CREATE OR REPLACE FUNCTION {schema}.require_merging() RETURNS void LANGUAGE plpgsql STABLE AS $$
BEGIN
  IF NOT has_column_privilege(coalesce(nullif(current_setting('role'), 'none'), session_user::text)::name,
                              '{schema}.delivery_state', 'disposition', 'UPDATE') THEN
    RAISE EXCEPTION 'permission denied for table delivery_state' USING ERRCODE = 'insufficient_privilege';
  END IF;
END
$$;

-- Return the pauses that may still extend the deadlines of jobs. See the statement pending_clock.
CREATE OR REPLACE FUNCTION {schema}.paused_spans(of_handler text, of_tenant text) RETURNS text
LANGUAGE plpgsql STABLE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  PERFORM {schema}.require_merging();
  RETURN (SELECT coalesce(json_agg(json_build_array(CASE p.kind WHEN 2 THEN p.name END, p.paused_at,
                                                    coalesce(p.ended_at, p.until_at))), '[]')::text
          FROM {schema}.pause p
          WHERE p.swept_at IS NULL AND p.stops_age = 1
            AND (p.kind IN (0, 2) OR (p.kind, p.name) IN ((1, of_handler), (3, of_tenant))));
END
$$;

-- Make a successor the member or callback that its predecessor was.
CREATE OR REPLACE FUNCTION {schema}.pass_batch_roles(old_seq bigint, new_seq bigint, new_id bytea) RETURNS void
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off AS $$
BEGIN
  PERFORM {schema}.require_merging();
  UPDATE {schema}.batch_member SET seq = new_seq, delivery_id = new_id WHERE seq = old_seq;
  UPDATE {schema}.batch_callback SET seq = new_seq, delivery_id = new_id WHERE seq = old_seq;
END
$$;

-- Record that a job was also requested outside its batches.
CREATE OR REPLACE FUNCTION {schema}.share_member(of_seq bigint) RETURNS void
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off AS $$
BEGIN
  PERFORM {schema}.require_merging();
  UPDATE {schema}.batch_member SET is_shared = 1 WHERE seq = of_seq AND is_shared IS NULL;
END
$$;
GRANT EXECUTE ON FUNCTION {schema}.paused_spans, {schema}.pass_batch_roles, {schema}.share_member TO PUBLIC;
