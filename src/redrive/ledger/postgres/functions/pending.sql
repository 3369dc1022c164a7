-- Merging a job into the pending job of its key. lifecycle/merge.py and domain/pending.py explain the rules, and apply
-- them on SQLite with the same statements. tests/jobs/producer/test_backend_parity.py compares the two.

-- Merge or store the single job of a part (see submit.sql), whose merge is a domain.pending.Merge with is_for_batch.
-- unenrolled has, by seq, the orderings that the call has not stored yet.
--
-- Return the row of store_part, with the ID of the replaced job and the seq of the pending job, or else of the new one.
CREATE OR REPLACE FUNCTION {schema}.merge_job(part jsonb, payloads bytea, unenrolled jsonb) RETURNS record
LANGUAGE plpgsql AS $$
#variable_conflict use_column
DECLARE
  draft        constant {schema}.delivery_kind :=
                 json_populate_record(NULL::{schema}.delivery_kind, (part ->> 'kinds')::json -> 0);
  of_key       constant bytea := {schema}.stored_pending_key(part -> 'merge');
  merge_mode   constant text := part #>> '{merge, mode}';
  own_expiry   constant json := ((part ->> 'options')::json #>> '{0, 1}')::json -> 'expires';
  started_at   constant timestamptz := clock_timestamp();
  has_waited   boolean;
  key_row      record;
  job          record;
  stored       record;
  job_seq      bigint;
  unfinished   bigint[] := '{}';
  pending_seq  bigint;
  now_us       bigint;
  pauses       text;
  max_age_us   bigint;
  credited_end bigint;  -- the pending job's deadline, with its paused time so far
  requested_at bigint;
  new_due      bigint;
  new_end      bigint;
  expiry_at    bigint;
  successor    jsonb;
BEGIN
  {statement pending_key_lock(of_key)} INTO key_row;
  has_waited := clock_timestamp() - started_at > interval '2 ms';
  {statement pending_clock(draft.handler, draft.tenant)} INTO now_us, pauses;
  FOREACH job_seq IN ARRAY key_row.seq || translate(key_row.earlier, '[]', '{}')::bigint[] LOOP
    CONTINUE WHEN job_seq = 0;
    {statement pending_job(job_seq)} INTO job;
    CONTINUE WHEN NOT FOUND;
    unfinished := unfinished || job_seq;
    CONTINUE WHEN pending_seq IS NOT NULL OR job.disposition <> 0;
    CONTINUE WHEN merge_mode = 'keep' AND job.fence > 0 AND job.payload_hash <> decode(part ->> 'hashes', 'hex')
      AND NOT part ? 'event' AND {schema}.may_be_legacy_encoding(  -- see _is_incomparable_retry
        job_seq, substr(payloads, (part ->> 'payload_at')::int + 1, (part ->> 'payload_length')::int));
    max_age_us := draft.max_age;
    IF job.policy_version <> draft.policy_version THEN
      SELECT spec::json ->> 'max_age' INTO STRICT max_age_us FROM ({statement policy_find(job.policy_version)}) p;
    END IF;
    CONTINUE WHEN NOT job.is_blocked AND job.due_at <= now_us
      AND {schema}.credited_deadline(job, max_age_us, pauses::json, now_us) - now_us <= max_age_us / 4;  -- expiring
    IF strpos(job.options, '"expires"') > 0 THEN
      CONTINUE WHEN (SELECT e.expires_at <= now_us FROM ({statement job_expiry(job_seq)}) e);
    END IF;
    IF has_waited AND job.due_at <= now_us THEN
      -- Claims skip locked rows. Leave a gap, or producers that queue for this key would keep its job from starting.
      -- The gap delays all of them, so leave at most one per 100 ms.
      UPDATE {schema}.pending_key SET gap_at = now_us
      WHERE key_id = of_key AND (gap_at IS NULL OR abs(now_us - gap_at) >= 100000);
      IF FOUND THEN
        PERFORM pg_sleep(0.01);
      END IF;
    END IF;
    PERFORM FROM ({statement pending_job_lock(job_seq)}) locked;
    CONTINUE WHEN NOT FOUND;
    IF job.is_blocked THEN
      {statement order_settle(job_seq, now_us)};
    END IF;
    pending_seq := job_seq;
  END LOOP;
  IF pending_seq IS NOT NULL THEN
    {statement pending_job(pending_seq)} INTO job;
    pending_seq := job.seq;  -- null if it was dead-lettered and replayed before the lock
  END IF;
  IF pending_seq IS NULL THEN
    SELECT s.*, NULL::text AS replaced, s.seq AS matched_seq INTO stored FROM {schema}.store_part(part, payloads) s;
    {statement pending_key_set(of_key, stored.seq, to_jsonb(unfinished), now_us)};
    RETURN stored;
  END IF;

  IF part #> '{merge, is_for_batch}' = 'false' THEN
    PERFORM FROM ({statement batch_member_share(job.seq)}) shared;
  END IF;
  credited_end := {schema}.credited_deadline(job, max_age_us, pauses::json, now_us);
  requested_at := coalesce(draft.due, now_us + draft.delay);
  new_due := job.due_at;
  new_end := credited_end;
  IF merge_mode = 'debounce' AND NOT job.attempted THEN
    new_due := greatest(job.due_at, least(requested_at, key_row.first_at + (part #>> '{merge, max_wait}')::bigint,
                                          credited_end - max_age_us / 2));
  ELSIF merge_mode = 'reschedule' AND NOT job.attempted THEN
    new_due := requested_at;
    new_end := greatest(credited_end, requested_at + least(max_age_us, credited_end - greatest(job.due_at, now_us)));
  ELSIF merge_mode = 'reschedule' THEN
    IF requested_at >= credited_end THEN
      PERFORM {schema}.reject_call('past_deadline');
    END IF;
    new_due := greatest(job.due_at, requested_at);
  END IF;

  expiry_at := coalesce((own_expiry ->> 1)::bigint, (own_expiry ->> 0)::bigint
                        + greatest(CASE merge_mode WHEN 'keep' THEN requested_at ELSE new_due END, now_us));
  IF merge_mode <> 'keep' AND NOT job.attempted AND expiry_at <= new_due THEN
    PERFORM {schema}.reject_call('early_expiry');
  END IF;
  IF merge_mode <> 'keep' OR (job.fence > 0 AND job.payload_hash = decode(part ->> 'hashes', 'hex')) THEN
    successor := {schema}.replacement(part, draft, job, unenrolled -> job.seq::text, new_due, new_end);
  END IF;
  IF successor IS NULL THEN
    IF (new_due, new_end) <> (job.due_at, credited_end) THEN
      PERFORM {schema}.retime_pending(job, credited_end, new_due, new_end, merge_mode, part ->> 'producer', now_us);
    END IF;
    IF strpos(job.options, '"expires"') > 0 THEN
      PERFORM {schema}.extend_expiry(job.seq, expiry_at);
    END IF;
    -- Record the duplicate.
    SELECT s.*, NULL::text AS replaced, job.seq AS matched_seq INTO stored
    FROM {schema}.store_part(part || jsonb_build_object('ids', encode(job.delivery_id, 'hex')), payloads) s;
    RETURN stored;
  END IF;

  DECLARE
    new_id        constant bytea := decode(part ->> 'ids', 'hex');
    cancel_reason constant text := 'replaced by ' || {schema}.to_text('dlv', new_id);
    cancel_code   constant text := 'replaced:' || {schema}.to_text('dlv', new_id);
    old_id        constant text := {schema}.to_text('dlv', job.delivery_id);
    replaced_at   bigint;
  BEGIN
    -- Cancel first, to make room under a queue depth limit.
    {statement cancel_waiting(job.seq)};
    {statement transition_insert(job.seq, now_us, 'cancelled', 0, job.fence, NULL, part ->> 'producer', cancel_reason,
                                 cancel_code)};
    SELECT s.*, encode(job.delivery_id, 'hex') AS replaced, job.seq AS matched_seq INTO stored
    FROM {schema}.store_part(successor, payloads) s;
    PERFORM FROM ({statement batch_roles_pass(job.seq, stored.seq, new_id)}) passed;
    replaced_at := {schema}.clock_us();
    {statement pending_job_note(stored.seq, replaced_at, 'replaces', CASE WHEN job.attempted THEN 'attempted' END, old_id,
                                new_end, 0)};
    IF strpos(job.options, '"expires"') > 0 THEN
      PERFORM {schema}.extend_expiry(stored.seq, expiry_at);
    END IF;
    IF merge_mode = 'reschedule' AND job.attempted AND requested_at > now_us THEN
      {statement pending_job_note(stored.seq, replaced_at, 'rescheduled', NULL, merge_mode, new_due, 0)};
    END IF;
  END;
  {statement pending_key_set(of_key, stored.seq, to_jsonb(unfinished), key_row.first_at)};
  RETURN stored;
END
$$;

-- Give a job this expiry if it is later than its own. Null is the latest.
CREATE OR REPLACE FUNCTION {schema}.extend_expiry(job_seq bigint, expiry_at bigint) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
  IF (SELECT e.expires_at < coalesce(expiry_at, e.expires_at + 1) FROM ({statement job_expiry(job_seq)}) e) THEN
    {statement expiry_set(job_seq, expiry_at)};
  END IF;
END
$$;

-- Return the deadline of a row of the statement pending_job, plus the time that the pauses of pending_clock cover.
CREATE OR REPLACE FUNCTION {schema}.credited_deadline(job record, max_age_us bigint, pauses json, now_us bigint)
RETURNS bigint LANGUAGE plpgsql AS $$
DECLARE
  deadline_at   bigint := job.deadline_at;
  counted_until bigint := greatest(job.credited_at, job.deadline_at - max_age_us);
  span          record;
BEGIN
  FOR span IN
    SELECT (p ->> 1)::bigint AS starts_at, least((p ->> 2)::bigint, now_us) AS ends_at FROM json_array_elements(pauses) p
    WHERE p ->> 0 IS NULL OR p ->> 0 = job.destination ORDER BY 1, 2
  LOOP
    deadline_at := deadline_at + greatest(0, span.ends_at - greatest(span.starts_at, counted_until));
    counted_until := greatest(counted_until, span.ends_at);
  END LOOP;
  RETURN deadline_at;
END
$$;

-- Return a part with the properties that its job inherits from a pending job (see INHERITANCE in lifecycle/successor.py).
-- Return null if the part changes only that job's due time, and the job has not been attempted under its own ID.
CREATE OR REPLACE FUNCTION {schema}.replacement(part jsonb, draft {schema}.delivery_kind, job record,
                                                old_ordering jsonb, new_due bigint, new_end bigint)
RETURNS jsonb LANGUAGE plpgsql AS $$
DECLARE
  old_options  constant jsonb := coalesce(job.options::jsonb, '{}') - 'priority' - 'earliest_expiry';
  own_options  constant jsonb := coalesce((part ->> 'options')::json #>> '{0, 1}', '{}')::jsonb - 'priority';
  new_options  jsonb := old_options - 'callbacks' || own_options - 'expires';  -- callbacks describe where a call came from
  new_ordering jsonb := nullif(part #> '{orderings, 0}', 'null');
  old_place    bigint;
  keeps_order  boolean;
  named_pool   text;
  is_unchanged constant boolean :=
    (job.payload_hash, job.envelope_version, job.scope, job.destination, job.priority, old_options) IS NOT DISTINCT FROM
    (decode(part ->> 'hashes', 'hex'), draft.envelope_version, draft.scope, draft.destination, draft.priority, new_options);
BEGIN
  IF is_unchanged AND new_ordering IS NULL AND job.fence = 0 THEN
    RETURN NULL;
  END IF;
  IF own_options ? 'expires' THEN  -- the successor starts with the pending job's expiry
    new_options := '{"expires": [null, null]}' || new_options;
  END IF;
  IF job.is_ordered THEN
    SELECT jsonb_build_object('lock', max(m.name) FILTER (WHERE m.key_id & 1 = 0),
                              'sequence', max(m.name) FILTER (WHERE m.key_id & 1 = 1),
                              'blocks_when_dead', max(m.blocks_when_dead) = 1),
           max(m.place) FILTER (WHERE m.key_id & 1 = 1)
    INTO old_ordering, old_place FROM ({statement order_of(job.seq)}) m HAVING count(*) > 0;
  END IF;
  old_ordering := nullif(old_ordering, 'null') || '{"position": null}';
  -- A call that omits on_dead has a null blocks_when_dead, which matches either setting.
  keeps_order := new_ordering IS NULL OR (old_ordering @> jsonb_strip_nulls(new_ordering)
    AND (new_ordering ->> 'lock', new_ordering ->> 'sequence') IS NOT DISTINCT FROM
        (old_ordering ->> 'lock', old_ordering ->> 'sequence'));
  IF part #>> '{merge, mode}' = 'keep' OR (is_unchanged AND keeps_order) THEN
    IF job.fence = 0 THEN
      RETURN NULL;
    END IF;
    -- A renewal: only the ID changes.
    SELECT job.envelope_version, job.scope, job.destination, job.priority, s.route, s.flow
    INTO draft.envelope_version, draft.scope, draft.destination, draft.priority, draft.route, draft.flow
    FROM {schema}.delivery_state s WHERE s.seq = job.seq;
    new_options := old_options;
    new_ordering := old_ordering || jsonb_build_object('position', old_place);
  END IF;
  named_pool := nullif(new_options ->> 'pool', 'default');
  draft.due := new_due;
  draft.deadline := new_end;
  draft.max_attempts := least(job.attempts_left, draft.max_attempts);
  draft.hold := CASE job.hold WHEN 3 THEN 0 ELSE job.hold END;
  IF named_pool IS NOT NULL THEN
    draft.route := {schema}.route_of(draft.handler || '@' || named_pool || '/' || draft.priority, draft.envelope_version);
  END IF;
  RETURN part || jsonb_build_object(
    'kinds', json_build_array(draft)::text,
    'orderings', jsonb_build_array(coalesce(new_ordering, old_ordering)),
    'options', CASE WHEN new_options <> '{}' THEN json_build_array(json_build_array(
      named_pool, (new_options || jsonb_build_object('priority', draft.priority))::text))::text END);
END
$$;

-- Store a pending job's new due time and deadline, and record each change in its history. This is replanned on each
-- call, because a join that was planned while the table was small would later scan all of it.
CREATE OR REPLACE FUNCTION {schema}.retime_pending(job record, credited_end bigint, new_due bigint, new_end bigint,
                                                   merge_mode text, producer text, now_us bigint)
RETURNS void LANGUAGE plpgsql SET plan_cache_mode = force_custom_plan AS $$
DECLARE
  due_times constant json := json_build_object(job.seq, new_due);
  move_code constant text := CASE merge_mode WHEN 'debounce' THEN 'debounced' ELSE 'other' END;
BEGIN
  IF new_due <> job.due_at THEN
    {statement reschedule(due_times, now_us, producer, merge_mode, move_code)};
  END IF;
  IF credited_end <> job.deadline_at THEN
    {statement pending_job_note(job.seq, now_us, 'age_extended', NULL, NULL, credited_end - job.deadline_at, job.fence)};
  END IF;
  IF new_end <> credited_end THEN
    {statement pending_job_note(job.seq, now_us, 'age_extended', merge_mode, NULL, new_end - credited_end, job.fence)};
  END IF;
  IF new_end <> job.deadline_at THEN
    {statement pending_job_extend(job.seq, new_end)};
  END IF;
END
$$;
GRANT EXECUTE ON FUNCTION {schema}.merge_job, {schema}.credited_deadline, {schema}.replacement,
  {schema}.retime_pending, {schema}.extend_expiry TO PUBLIC;
