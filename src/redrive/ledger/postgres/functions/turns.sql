-- Passing the turns of locks and sequences in one statement. sql/turns.sql has the rule.
--
-- These functions never wait for a row or an advisory lock, and run after everything else in their transaction, so they
-- cannot be part of a deadlock.

-- Pass on the turns of deliveries whose outcomes this transaction has recorded. order_changed() has noted their
-- routes, so unordered work reads nothing here. The flags are those of postgres.close.Handover.
CREATE OR REPLACE FUNCTION {schema}.hand_over_turns(batch_size int, offer_us bigint, OUT flags int, OUT unblocked_seqs bigint[])
LANGUAGE plpgsql AS $$
DECLARE
  closed_routes constant bigint[] := string_to_array(ltrim(current_setting('redrive.closed_routes', true)), ' ');
  advanced      record;
BEGIN
  IF coalesce(cardinality(closed_routes), 0) = 0 THEN
    flags := 0;
    unblocked_seqs := '{}';
    RETURN;
  END IF;
  advanced := {schema}.review_turns(batch_size, offer_us, '{}');
  unblocked_seqs := advanced.unblocked_seqs;
  flags := CASE WHEN unblocked_seqs = '{}' THEN 0
                WHEN advanced.unblocked_routes <@ closed_routes AND cardinality(unblocked_seqs) <= cardinality(closed_routes) THEN 1
                ELSE 2 END
         + CASE WHEN {schema}.next_turn_review() = 0 THEN 4 ELSE 0 END;
END
$$;

-- Review a batch of keys, and unblock the next delivery of each. See lifecycle.turns.advance.
CREATE OR REPLACE FUNCTION {schema}.review_turns(batch_size int, offer_us bigint, expedited bigint[], OUT reviewed int,
                                                 OUT unblocked_seqs bigint[], OUT unblocked_routes bigint[],
                                                 OUT is_contended boolean)
LANGUAGE plpgsql
SET enable_seqscan = off SET enable_hashjoin = off SET enable_mergejoin = off SET enable_bitmapscan = off
SET enable_sort = off SET enable_material = off SET jit = off SET plan_cache_mode = force_generic_plan
SET lock_timeout = '5s' AS $$
DECLARE
  now_us       bigint := {schema}.clock_us();
  woken        bigint[];
  sequence_ids bigint[];
  lock_ids     bigint[];
  ready        bigint[] := '{}';   -- deliveries to unblock
  postponed    bigint[] := '{}';   -- keys with a delivery that another transaction has locked
  is_sequence  boolean;
  changes      refcursor;
  change       record;
  blocked_seq  bigint;
BEGIN
  reviewed := 0;
  unblocked_seqs := '{}';
  unblocked_routes := '{}';
  is_contended := false;
  IF expedited = '{}' AND ({schema}.next_turn_review() <= now_us) IS NOT TRUE THEN
    RETURN;
  END IF;
  -- Become the only transaction that changes turns. The timeout limits the delay if its worker freezes.
  is_contended := NOT pg_try_advisory_xact_lock('{schema}.order_turn'::regclass::oid::int, 0);
  IF is_contended THEN
    RETURN;
  END IF;
  PERFORM set_config('idle_in_transaction_session_timeout', '10s', true), {schema}.refresh_plans();

  WITH wakeups AS (
    DELETE FROM {schema}.order_wakeup
    WHERE ctid = ANY (ARRAY(SELECT ctid FROM {schema}.order_wakeup ORDER BY wakeup LIMIT batch_size))
    RETURNING key_id
  )
  SELECT ARRAY(SELECT key_id FROM wakeups UNION ALL SELECT key_id FROM ({statement order_reviews(now_us, batch_size)}) AS timers)
  INTO woken;
  now_us := {schema}.clock_us();   -- after the outcomes that caused the wake-ups
  sequence_ids := ARRAY(SELECT DISTINCT key_id FROM unnest(woken) AS key_id WHERE key_id & 1 = 1);
  lock_ids := expedited;

  -- Sequences come first, because their first deliveries join locks.
  FOREACH is_sequence IN ARRAY ARRAY[true, false] LOOP
    IF is_sequence THEN
      CONTINUE WHEN sequence_ids = '{}';
      OPEN changes FOR {statement turn_sequence_changes(sequence_ids)};
    ELSE
      lock_ids := ARRAY(SELECT DISTINCT key_id FROM unnest(woken || lock_ids) AS key_id WHERE key_id & 1 = 0);
      CONTINUE WHEN lock_ids = '{}';
      OPEN changes FOR {statement turn_lock_changes(lock_ids, now_us, offer_us, expedited)};
    END IF;
    LOOP
      FETCH changes INTO change;
      EXIT WHEN NOT FOUND;
      IF change.revoked IS NOT NULL THEN
        {statement turn_block(ARRAY[change.revoked], now_us)} INTO blocked_seq;
        IF blocked_seq IS NULL THEN
          postponed := postponed || change.key_id;
          CONTINUE;
        ELSIF is_sequence THEN
          WITH vacated AS ({statement turn_leave_locks(ARRAY[change.revoked])})
          SELECT lock_ids || ARRAY(SELECT key_id FROM vacated) INTO lock_ids;
        ELSIF change.demotes THEN
          {statement turn_demote(change.key_id, change.revoked, now_us)};
        END IF;
      END IF;
      IF change.holder IS NULL THEN
        {statement turn_delete(change.key_id)};
        CONTINUE;
      END IF;
      {statement turn_set(change.key_id, change.holder, change.review_at)};
      CONTINUE WHEN change.is_blocked IS NOT TRUE;
      PERFORM FROM {schema}.delivery_state s
      WHERE s.seq = change.holder AND s.disposition + 0 = 0 AND s.blocked_at IS NOT NULL FOR UPDATE SKIP LOCKED;
      IF NOT FOUND THEN
        postponed := postponed || change.key_id;
      ELSIF change.lock_id IS NULL THEN
        ready := ready || change.holder;
      ELSE
        {statement turn_join_lock(change.lock_id, change.holder)};
        lock_ids := lock_ids || change.lock_id;
      END IF;
    END LOOP;
    CLOSE changes;
  END LOOP;

  IF ready <> '{}' THEN
    WITH unblocked AS ({statement turn_unblock(ready, now_us)})
    SELECT ARRAY(SELECT seq FROM unblocked), ARRAY(SELECT route FROM unblocked) INTO unblocked_seqs, unblocked_routes;
  END IF;
  IF postponed <> '{}' THEN
    {statement order_wake(postponed)};
  END IF;
  reviewed := greatest(0, cardinality(woken) - cardinality(postponed));
END
$$;

-- Return when a key next needs a review.
CREATE OR REPLACE FUNCTION {schema}.next_turn_review() RETURNS bigint LANGUAGE plpgsql
SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off SET jit = off AS $$
BEGIN
  RETURN ({statement turn_next_review()});
END
$$;

-- Workers need these functions also where default privileges withhold EXECUTE. They have only the caller's privileges.
GRANT EXECUTE ON FUNCTION {schema}.hand_over_turns, {schema}.review_turns, {schema}.next_turn_review TO PUBLIC;
