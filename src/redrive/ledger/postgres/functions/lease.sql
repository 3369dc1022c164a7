-- Granting, recovering, extending and completing leases.
--
-- A lease is identified by seq, fence and started_at, because a failover or a restore can reissue the first two.

-- Return whether a worker's number still belongs to the worker with this name. A null name is not checked.
CREATE OR REPLACE FUNCTION {schema}.is_registered(by_worker int, by_name text) RETURNS boolean
LANGUAGE plpgsql STABLE SET enable_seqscan = off SET plan_cache_mode = force_generic_plan AS $$
BEGIN
  RETURN by_name IS NULL OR (SELECT w.name FROM {schema}.worker w WHERE w.worker = by_worker) IS NOT DISTINCT FROM by_name;
END
$$;

-- Lease a claim's selected deliveries and count an attempt for each. They are locked, so their ctids are stable.
CREATE OR REPLACE FUNCTION {schema}.lease(c {schema}.claim) RETURNS bigint[]
LANGUAGE plpgsql AS $$
DECLARE
  seqs bigint[];
BEGIN
  WITH s AS (
    UPDATE {schema}.delivery_state s
    SET disposition = 1, attempt = s.attempt + 1, fence = s.fence + 1, leased_by = c.worker,
        leased_until = c.now_us + c.lease_us, started_at = c.now_us, parked = NULL, limited = s.seq = ANY (c.limited_seqs)
    WHERE s.ctid = ANY (c.selected) AND s.disposition + 0 = 0 AND s.attempt < s.max_attempts
    RETURNING s.seq
  )
  SELECT coalesce(array_agg(s.seq), '{}') INTO seqs FROM s;
  RETURN seqs;
END
$$;
GRANT EXECUTE ON FUNCTION {schema}.lease TO PUBLIC;   -- see claim_parking.sql

-- Return active leases in the format of a claim's result.
CREATE OR REPLACE FUNCTION {schema}.leases(of_seqs bigint[])
RETURNS TABLE (seq bigint, delivery_id bytea, handler text, tenant text, scope text, destination text, generation int,
               attempt int, max_attempts int, deadline_at bigint, fence bigint, started_at bigint, leased_until bigint,
               deferrals int, ambiguous boolean, envelope_version int, content_type text, payload bytea,
               payload_hash bytea, policy_version bigint, event_id bytea, event_type text, occurred_at bigint,
               available_at bigint)
LANGUAGE sql STABLE AS $$
  SELECT s.seq, d.delivery_id, d.handler, d.tenant, d.scope, d.destination, s.generation, s.attempt, s.max_attempts,
         s.deadline_at, s.fence, s.started_at, s.leased_until, s.deferrals, s.ambiguous = 1, d.envelope_version,
         d.content_type, coalesce(d.payload, e.payload), d.payload_hash,
         CASE WHEN s.generation = 0 THEN d.policy_version
              ELSE (SELECT h.policy_version FROM {schema}.generation h
                    WHERE h.seq = s.seq AND h.generation = s.generation) END,
         e.event_id, e.event_type, e.occurred_at, s.available_at
  FROM {schema}.delivery_state s JOIN {schema}.delivery d ON d.seq = s.seq
  LEFT JOIN {schema}.event e ON e.event_seq = d.event_seq
  WHERE s.seq = ANY (of_seqs) AND s.disposition + 0 = 1
  ORDER BY s.priority, s.available_at, s.seq
$$;

-- Recover the leases that this worker was granted after since, following a lost response. The clock is read after
-- locking, so a lease that another transaction saw as expired is also expired here.
CREATE OR REPLACE FUNCTION {schema}.adopt(by_worker int, lease_us bigint, since bigint)
RETURNS TABLE (seq bigint, delivery_id bytea, handler text, tenant text, scope text, destination text, generation int,
               attempt int, max_attempts int, deadline_at bigint, fence bigint, started_at bigint, leased_until bigint,
               deferrals int, ambiguous boolean, envelope_version int, content_type text, payload bytea,
               payload_hash bytea, policy_version bigint, event_id bytea, event_type text, occurred_at bigint,
               available_at bigint)
LANGUAGE plpgsql AS $$
#variable_conflict use_column
DECLARE
  now_us bigint := greatest({schema}.clock_us(), since + 1);
  held   bigint[];
BEGIN
  held := ARRAY(
    SELECT s.seq FROM {schema}.delivery_state s
    WHERE s.disposition <= 1
      AND (CASE WHEN s.disposition = 1 THEN s.leased_until ELSE s.deadline_at END) > now_us
      AND (CASE WHEN s.disposition = 1 THEN s.leased_until ELSE s.deadline_at END) <= now_us + 3600000000
      AND s.disposition = 1 AND s.leased_by = by_worker AND s.started_at > since
    FOR UPDATE SKIP LOCKED);
  now_us := greatest({schema}.clock_us(), since + 1);
  UPDATE {schema}.delivery_state s
  SET leased_until = greatest(s.leased_until, now_us + lease_us)   -- the worker times the lease from this response
  WHERE s.seq = ANY (held) AND s.disposition + 0 = 1 AND s.leased_until > now_us;
  RETURN QUERY SELECT l.* FROM {schema}.leases(held) l WHERE l.leased_until > now_us;
END
$$;

-- Extend the worker's leases and record its heartbeat. The clock is read after locking, so a lease that a claim saw as
-- expired is also expired here. A null in starts matches any start time.
--
--   lost       leases no longer held, or expired with their concurrency permit revoked
--   untouched  leases locked by another transaction, skipped so that they do not block the rest
CREATE OR REPLACE FUNCTION {schema}.extend_leases(by_worker int, of_seqs bigint[], fences bigint[], starts bigint[],
                                                  lease_us bigint, OUT lost bigint[], OUT untouched bigint[])
LANGUAGE plpgsql
SET enable_seqscan = off SET enable_hashjoin = off SET enable_mergejoin = off SET enable_bitmapscan = off
SET jit = off SET lock_timeout = '5s' AS $$
DECLARE
  now_us bigint;
  free   bigint[];
  kept   bigint[];
  held   bigint[];
BEGIN
  free := ARRAY(SELECT s.seq FROM unnest(of_seqs, fences, starts) c (seq, fence, started_at)
                JOIN {schema}.delivery_state s ON s.seq = c.seq
                WHERE s.fence = c.fence AND s.started_at = coalesce(c.started_at, s.started_at)
                  AND s.disposition + 0 = 1 AND s.leased_by = by_worker
                ORDER BY s.seq FOR UPDATE OF s SKIP LOCKED);
  now_us := {schema}.clock_us();
  WITH longer AS (
    UPDATE {schema}.delivery_state s SET leased_until = greatest(s.leased_until, now_us + lease_us)
    WHERE s.seq = ANY (free) AND s.disposition + 0 = 1
      AND (s.leased_until > now_us OR NOT EXISTS (SELECT 1 FROM {schema}.permit p
                                                  WHERE p.seq = s.seq AND p.given_away = 1 AND p.fence = s.fence))
    RETURNING s.seq
  )
  SELECT coalesce(array_agg(l.seq), '{}') INTO kept FROM longer l;
  UPDATE {schema}.worker w SET seen_at = now_us WHERE w.worker = by_worker;
  held := ARRAY(SELECT s.seq FROM unnest(of_seqs, fences, starts) c (seq, fence, started_at)
                JOIN {schema}.delivery_state s ON s.seq = c.seq
                WHERE cardinality(kept) < cardinality(of_seqs) AND s.fence = c.fence
                  AND s.started_at = coalesce(c.started_at, s.started_at) AND s.disposition + 0 = 1
                  AND s.leased_by = by_worker AND s.seq <> ALL (free));
  lost := ARRAY(SELECT c.seq FROM unnest(of_seqs) c (seq) WHERE c.seq <> ALL (kept) AND c.seq <> ALL (held));
  untouched := ARRAY(SELECT c.seq FROM unnest(of_seqs) c (seq) WHERE c.seq <> ALL (kept) AND c.seq = ANY (held));
END
$$;

-- Record successes whose leases are still valid: finish each delivery and insert its attempt. of_seqs must be sorted to
-- avoid deadlocks. Return the seqs recorded. The caller records the others one by one, and does so for the whole batch
-- after a lock timeout.
CREATE OR REPLACE FUNCTION {schema}.close_attempts(by_worker int, of_seqs bigint[], fences bigint[], generations int[],
                                                   numbers int[], starts bigint[], put_off int[], durations bigint[],
                                                   as_outcome text, as_category text, as_status int, as_flags int,
                                                   as_disposition int)
RETURNS bigint[] LANGUAGE plpgsql
SET enable_seqscan = off SET enable_hashjoin = off SET enable_mergejoin = off SET enable_bitmapscan = off
SET jit = off SET lock_timeout = '100ms' AS $$
DECLARE
  now_us bigint := {schema}.clock_us();
  done   bigint[];
BEGIN
  WITH ended AS (
    UPDATE {schema}.delivery_state s
    SET disposition = as_disposition, leased_by = NULL, leased_until = NULL, started_at = NULL, deferrals = 0,
        own_faults = 0, ambiguous = 0, last_category = as_category
    FROM unnest(of_seqs, fences, generations, numbers, starts, put_off, durations)
         c (seq, fence, generation, number, started_at, deferrals, duration)
    -- disposition + 0 stops the planner from preferring the index of live rows to the primary key.
    WHERE s.seq = c.seq AND s.fence = c.fence AND s.started_at = c.started_at AND s.disposition + 0 = 1
      AND s.leased_until > now_us
    RETURNING c.seq, c.fence, c.generation, c.number, c.started_at, c.deferrals, c.duration
  ), recorded AS (
    INSERT INTO {schema}.attempt (seq, fence, started_at, ended_at, duration, generation, number, worker, status,
                                  deferrals, flags, outcome, category)
    SELECT e.seq, e.fence, e.started_at, greatest(now_us, e.started_at), e.duration, e.generation, e.number, by_worker,
           as_status, e.deferrals, as_flags, as_outcome, as_category
    FROM ended e
    RETURNING seq
  )
  SELECT array_agg(r.seq) INTO done FROM recorded r;
  RETURN coalesce(done, '{}');
END
$$;

-- Record a success in its handler's own transaction, as lifecycle/close.py does on SQLite. Return false if the lease was
-- lost. The settings keep a SERIALIZABLE transaction from scanning a small table, which would conflict with every other job.
CREATE OR REPLACE FUNCTION {schema}.complete(of_seq bigint, of_fence bigint, start_us bigint, duration_us bigint,
                                             as_outcome text, as_category text, as_flags int, late_flag int,
                                             as_disposition int, heartbeat_us bigint)
RETURNS boolean LANGUAGE plpgsql
SET enable_seqscan = off SET enable_hashjoin = off SET enable_mergejoin = off SET enable_bitmapscan = off
SET jit = off AS $$
DECLARE
  isolation constant text := upper(current_setting('transaction_isolation'));
  open_us   constant bigint := extract(epoch FROM statement_timestamp() - transaction_timestamp()) * 1000000;
  lease     record;
  now_us    bigint;
BEGIN
  -- Each heartbeat updates the row, which an older snapshot then cannot change. A short transaction can be retried, but
  -- one that outlasts the heartbeat interval would fail every time.
  IF isolation IN ('REPEATABLE READ', 'SERIALIZABLE') AND open_us > heartbeat_us THEN
    BEGIN
      PERFORM FROM {schema}.delivery_state s WHERE s.seq = of_seq FOR UPDATE;
    EXCEPTION WHEN serialization_failure THEN
      RAISE EXCEPTION 'the % transaction has been open for % s, and its snapshot is older than the last renewal of the lease',
        isolation, round(open_us / 1e6, 1) USING ERRCODE = 'RD011';
    END;
  END IF;
  SELECT s.* INTO lease FROM {schema}.delivery_state s
  WHERE s.seq = of_seq AND s.fence = of_fence AND s.started_at = start_us AND s.disposition + 0 = 1 FOR UPDATE;
  IF NOT FOUND THEN
    RETURN false;
  END IF;
  now_us := {schema}.clock_us();
  {statement state_close(of_seq, of_fence, as_disposition, lease.attempt, lease.available_at, NULL, 0, 0, 0, as_category, 0)};
  INSERT INTO {schema}.attempt (seq, fence, started_at, ended_at, duration, generation, number, worker, deferrals, flags,
                                outcome, category)
  VALUES (of_seq, of_fence, start_us, greatest(now_us, start_us), duration_us, lease.generation, lease.attempt,
          lease.leased_by, lease.deferrals, as_flags | CASE WHEN now_us >= lease.leased_until THEN late_flag ELSE 0 END,
          as_outcome, as_category);
  RETURN true;
END
$$;
GRANT EXECUTE ON FUNCTION {schema}.complete TO PUBLIC;

-- Store the return values of the successes in done, and return done. results is JSON [[seq, value, omitted], ...].
CREATE OR REPLACE FUNCTION {schema}.store_results(done bigint[], results text) RETURNS bigint[] LANGUAGE plpgsql AS $$
BEGIN
  INSERT INTO {schema}.job_result (seq, value, omitted)
  SELECT (j ->> 0)::bigint, j ->> 1, j ->> 2 FROM json_array_elements(results::json) j WHERE (j ->> 0)::bigint = ANY (done);
  RETURN done;
END
$$;
GRANT EXECUTE ON FUNCTION {schema}.store_results TO PUBLIC;
