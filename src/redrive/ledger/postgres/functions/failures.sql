-- Record a batch of failures as retries or, if as_cause is set, as dead letters. See lifecycle/failure_batches.py.
--
-- Skip a delivery if its lease has ended, it was cancelled, its retry would pass the deadline, or its dead letter needs a
-- failure callback. of_seqs must be sorted to avoid deadlocks. excerpts and messages are JSON arrays. Return the seqs
-- recorded and the time.
CREATE OR REPLACE FUNCTION {schema}.close_failures(by_worker int, of_seqs bigint[], fences bigint[], starts bigint[],
                                                   put_off int[], durations bigint[], delays bigint[], excerpts json,
                                                   messages json, as_outcome text, as_category text, as_status int,
                                                   as_retry_after bigint, as_flags int, as_location text,
                                                   as_ambiguous int, as_cause text, as_policy bigint,
                                                   as_frames text, as_stack bigint,
                                                   OUT done bigint[], OUT now_us bigint)
LANGUAGE plpgsql
SET enable_seqscan = off SET enable_hashjoin = off SET enable_mergejoin = off SET enable_bitmapscan = off
SET jit = off SET plan_cache_mode = force_generic_plan SET lock_timeout = '100ms' AS $$
DECLARE
  retry boolean := as_cause IS NULL;
BEGIN
  PERFORM {schema}.refresh_plans();
  now_us := {schema}.clock_us();
  WITH ended AS (
    UPDATE {schema}.delivery_state s
    SET disposition = CASE WHEN retry THEN 0 ELSE 4 END,
        available_at = CASE WHEN retry THEN now_us + c.delay ELSE s.available_at END,
        lane = CASE WHEN retry THEN 1 ELSE s.lane END, stage = CASE WHEN retry THEN 1 ELSE s.stage END,
        hold = 0, leased_by = NULL, leased_until = NULL, started_at = NULL, deferrals = 0, own_faults = 0,
        ambiguous = as_ambiguous, last_category = as_category
    FROM ROWS FROM (unnest(of_seqs), unnest(fences), unnest(starts), unnest(put_off), unnest(durations), unnest(delays),
                    json_array_elements_text(excerpts), json_array_elements_text(messages))
         c (seq, fence, started_at, deferrals, duration, delay, excerpt, message)
    WHERE s.seq = c.seq AND s.fence = c.fence AND s.started_at = c.started_at AND s.disposition + 0 = 1
      AND s.leased_until > now_us AND s.cancel_requested = 0 AND (NOT retry OR now_us + c.delay < s.deadline_at)
      AND (retry OR coalesce(
        (SELECT h.on_failure FROM {schema}.handler h
         WHERE h.handler = (SELECT d.handler FROM {schema}.delivery d WHERE d.seq = c.seq)),
        (SELECT o.options FROM {schema}.job_options o
         WHERE o.seq = c.seq AND strpos(o.options, '"on_failure"') > 0)) IS NULL)
    RETURNING c.*, s.generation, s.attempt, greatest(now_us, c.started_at) AS ended_at
  ), attempts AS (
    INSERT INTO {schema}.attempt (seq, fence, generation, number, worker, started_at, ended_at, duration, outcome,
                                  category, status, retry_after, next_at, deferrals, flags, excerpt, location, message,
                                  stack)
    SELECT e.seq, e.fence, e.generation, e.attempt, by_worker, e.started_at, e.ended_at, e.duration, as_outcome,
           as_category, as_status, as_retry_after, CASE WHEN retry THEN now_us + e.delay END, e.deferrals, as_flags,
           e.excerpt, as_location, e.message, as_stack
    FROM ended e
  ), dead_letters AS (
    INSERT INTO {schema}.dead_letter (seq, generation, handler, tenant, scope, destination, cause, category, attempts,
                                      first_at, last_at, ambiguous, policy_version, died_at)
    SELECT e.seq, e.generation, d.handler, d.tenant, d.scope, d.destination, as_cause, as_category, earlier.attempts + 1,
           least(earlier.first_at, e.started_at), greatest(earlier.last_at, e.ended_at), as_ambiguous, as_policy, now_us
    FROM ended e,
         LATERAL (SELECT d.handler, d.tenant, d.scope, d.destination FROM {schema}.delivery d
                  WHERE d.seq = e.seq LIMIT 1) d,
         LATERAL (SELECT count(*), min(a.started_at), max(a.ended_at) FROM {schema}.attempt a
                  WHERE e.fence > 1 AND a.seq = e.seq AND a.generation = e.generation) earlier (attempts, first_at, last_at)
    WHERE NOT retry
  )
  SELECT coalesce(array_agg(e.seq), '{}') INTO done FROM ended e;
  IF as_stack IS NOT NULL AND done <> '{}' THEN  -- see the statement stack_store
    INSERT INTO {schema}.error_stack (stack, frames, seq, used_at)
    SELECT as_stack, as_frames, done[cardinality(done)], now_us
    WHERE NOT EXISTS (SELECT 1 FROM {schema}.error_stack WHERE stack = as_stack AND used_at > now_us - 3600000000)
    ON CONFLICT (stack) DO UPDATE SET seq = excluded.seq, used_at = excluded.used_at;
  END IF;
END
$$;
