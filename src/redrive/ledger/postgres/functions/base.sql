-- Functions that migrations depend on. These are installed before the migrations, and all others after them.

-- Function bodies may refer to tables and functions that do not exist yet.
SET LOCAL check_function_bodies = off;

-- Return ledger time: the server's current time, not the transaction's start. Tests override it with redrive.now.
-- In comparisons, write (SELECT clock_us()), because a volatile call cannot bound an index scan.
CREATE OR REPLACE FUNCTION {schema}.clock_us() RETURNS bigint LANGUAGE sql VOLATILE PARALLEL SAFE AS $$
  SELECT coalesce(nullif(current_setting('redrive.now', true), '')::bigint,
                  (extract(epoch FROM clock_timestamp()) * 1e6)::bigint)
$$;

-- Reject a forbidden change. The trigger's argument is the error message.
CREATE OR REPLACE FUNCTION {schema}.refuse() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
  RAISE EXCEPTION 'redrive: %', TG_ARGV[0] USING ERRCODE = 'check_violation';
END
$$;

-- The rules for a row of delivery_state. They are functions because PostgreSQL parses the text of a CHECK constraint
-- or a WHEN clause again for every statement, whereas PL/pgSQL keeps its expressions for the session.
-- A disposition is waiting (0), leased (1), delivered (2), no_op (3), dead (4) or cancelled (5).

-- Return whether a row's values are in range and consistent with each other.
CREATE OR REPLACE FUNCTION {schema}.is_sound_state(disposition smallint, attempt int, max_attempts int, leased_by int,
                                                   leased_until bigint, started_at bigint, fence bigint, generation int,
                                                   lane smallint, priority smallint, ambiguous smallint,
                                                   cancel_requested smallint)
RETURNS boolean LANGUAGE plpgsql IMMUTABLE AS $$
BEGIN
  RETURN disposition BETWEEN 0 AND 5 AND attempt BETWEEN 0 AND max_attempts AND max_attempts BETWEEN 1 AND 1000
     AND (disposition <> 0 OR attempt < max_attempts)
     AND CASE WHEN disposition = 1 THEN attempt >= 1 AND num_nulls(leased_by, leased_until, started_at) = 0
              ELSE num_nonnulls(leased_by, leased_until, started_at) = 0 END
     AND fence >= 0 AND generation >= 0 AND lane BETWEEN 0 AND 2 AND priority BETWEEN 0 AND 3
     AND ambiguous BETWEEN 0 AND 1 AND cancel_requested BETWEEN 0 AND 1;
END
$$;

-- Return whether an update of a sound row to another sound row is a legal state transition. Passing the two
-- rows whole would double the cost per row.
CREATE OR REPLACE FUNCTION {schema}.is_legal_change(
  old_disposition smallint, new_disposition smallint, old_generation int, new_generation int,
  old_attempt int, new_attempt int, old_max_attempts int, new_max_attempts int, old_fence bigint, new_fence bigint,
  old_deadline_at bigint, new_deadline_at bigint, old_leased_by int, new_leased_by int, old_hold smallint, new_hold smallint,
  old_available_at bigint, old_blocked_at bigint, new_started_at bigint, new_last_category text)
RETURNS boolean LANGUAGE plpgsql IMMUTABLE AS $$
BEGIN
  IF old_disposition > 1 THEN
    -- Only a replay changes a finished delivery. It starts a generation, which may have a new budget.
    RETURN old_disposition = 4 AND new_disposition = 0 AND new_generation = old_generation + 1 AND new_attempt = 0
       AND new_fence = old_fence;
  ELSIF new_generation <> old_generation OR new_max_attempts <> old_max_attempts THEN
    RETURN false;
  ELSIF old_disposition = 1 THEN
    -- A lease is extended by its worker, or ends. An attempt that did not succeed may be refunded.
    RETURN new_fence = old_fence AND new_deadline_at = old_deadline_at
       AND (new_disposition <> 1 OR new_leased_by = old_leased_by)
       AND (new_attempt = old_attempt OR (new_attempt = old_attempt - 1 AND new_disposition NOT BETWEEN 1 AND 3));
  ELSIF new_disposition = 1 THEN
    -- A lease counts an attempt, and starts between the due time and the deadline.
    RETURN new_fence = old_fence + 1 AND new_attempt = old_attempt + 1 AND new_deadline_at = old_deadline_at
       AND old_hold = 0 AND new_hold = 0 AND new_started_at >= old_available_at AND new_started_at < old_deadline_at;
  ELSIF new_fence <> old_fence OR new_attempt <> old_attempt THEN
    RETURN false;
  ELSIF new_disposition = 0 THEN
    -- The deadline moves back only when a lock or a sequence stops blocking the delivery.
    RETURN new_deadline_at >= old_deadline_at OR old_blocked_at IS NOT NULL;
  END IF;
  -- A waiting delivery ends. If it was never leased, it can expire but not succeed.
  RETURN new_deadline_at = old_deadline_at
     AND (new_disposition > 3 OR old_fence <> 0
          OR (new_disposition = 3 AND new_last_category IS NOT DISTINCT FROM 'expired'));
END
$$;
GRANT EXECUTE ON FUNCTION {schema}.is_sound_state, {schema}.is_legal_change TO PUBLIC;   -- every writer calls them

-- Record a duplicate enqueue only if its delivery still exists, and lock the delivery against deletion until commit. If
-- ledger retention has already locked the row, skip the record, so that neither transaction waits.
CREATE OR REPLACE FUNCTION {schema}.keep_repeated() RETURNS trigger LANGUAGE plpgsql
SET enable_seqscan = off SET enable_bitmapscan = off AS $$
BEGIN
  PERFORM 1 FROM {schema}.delivery d WHERE d.seq = NEW.seq FOR KEY SHARE SKIP LOCKED;
  IF NOT FOUND THEN
    RETURN NULL;
  END IF;
  RETURN NEW;
END
$$;

-- Copy the states or results that ledger retention deletes to the batches that contain those jobs.
CREATE OR REPLACE FUNCTION {schema}.keep_batch_outcomes() RETURNS trigger LANGUAGE plpgsql
SET enable_seqscan = off SET enable_hashjoin = off SET enable_mergejoin = off SET jit = off AS $$
BEGIN
  IF TG_TABLE_NAME = 'job_result' THEN
    UPDATE {schema}.batch_member m SET value = d.value, omitted = d.omitted FROM deleted d
    WHERE m.seq = d.seq AND m.seq = ANY (ARRAY(SELECT seq FROM deleted));
  ELSE
    UPDATE {schema}.batch_member m SET disposition = coalesce(  -- an expired member counts as cancelled
      m.disposition, CASE WHEN d.disposition = 3 AND d.last_category = 'expired' THEN 5 ELSE d.disposition END) FROM deleted d
    WHERE m.seq = d.seq AND m.seq = ANY (ARRAY(SELECT seq FROM deleted));
  END IF;
  RETURN NULL;
END
$$;

-- Disarm the watches on a delivery that has changed, so that a worker examines their batches. This is SECURITY DEFINER
-- so that a role which finishes or replaces jobs needs no privilege on batches.
CREATE OR REPLACE FUNCTION {schema}.signal_batches() RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER
SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET enable_bitmapscan = off SET jit = off AS $$
BEGIN
  IF TG_TABLE_SCHEMA = '{schema}' THEN  -- any role can attach this function to a table of its own
    UPDATE {schema}.batch_watch SET armed_seq = NULL WHERE armed_seq = NEW.seq;
  END IF;
  RETURN NULL;
END
$$;

-- Erase a finished sensitive job's payload and checkpoint, and queue its result or its event for a worker. This is
-- SECURITY DEFINER so that a role which finishes or replaces jobs needs no privilege to change payloads.
CREATE OR REPLACE FUNCTION {schema}.erase_sensitive() RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER
SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET enable_bitmapscan = off SET jit = off AS $$
BEGIN
  IF TG_TABLE_SCHEMA <> '{schema}' THEN  -- any role can attach this function to a table of its own
    RETURN NULL;
  ELSIF TG_TABLE_NAME = 'event' THEN
    INSERT INTO {schema}.pending_erasure (due_at, event_seq) VALUES (NEW.accepted_at, NEW.event_seq);
  ELSIF TG_TABLE_NAME = 'delivery_state'
    OR (SELECT s.is_sensitive = 1 AND s.disposition > 1 FROM {schema}.delivery_state s WHERE s.seq = NEW.seq) THEN
    UPDATE {schema}.delivery SET payload = '' WHERE seq = NEW.seq AND length(payload) > 0;
    INSERT INTO {schema}.pending_erasure (due_at, seq, event_seq)
    SELECT {schema}.clock_us() + 3600000000, NEW.seq, NULL
    UNION ALL
    SELECT {schema}.clock_us(), NULL, event_seq FROM {schema}.delivery WHERE seq = NEW.seq AND event_seq IS NOT NULL;
    -- A checkpoint that is locked, or newer than this transaction's snapshot, is erased later with the result.
    IF EXISTS (SELECT 1 FROM {schema}.job_checkpoint WHERE seq = NEW.seq) THEN
      BEGIN
        DELETE FROM {schema}.job_checkpoint
        WHERE seq = (SELECT c.seq FROM {schema}.job_checkpoint c WHERE c.seq = NEW.seq FOR UPDATE SKIP LOCKED);
      EXCEPTION WHEN serialization_failure THEN NULL;
      END;
    END IF;
  END IF;
  RETURN NULL;
END
$$;

-- Queue a cancelled or discarded Celery task for the reaper. See lifecycle/celery_cancellations.py. This is
-- SECURITY DEFINER so that a role which cancels needs no further privilege.
CREATE OR REPLACE FUNCTION {schema}.queue_celery_cancellation() RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER
SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET enable_bitmapscan = off SET jit = off AS $$
BEGIN
  UPDATE {schema}.job_options SET expiry_check_at = {schema}.clock_us()
  WHERE TG_TABLE_SCHEMA = '{schema}'  -- any role can attach this function to a table of its own
    AND seq = NEW.seq AND strpos(options, '"on_failure":"redrive.celery.on_failure"') > 0;
  IF FOUND THEN
    INSERT INTO {schema}.celery_state (id, kind, part, tenant, seq, status, value, updated_at)
    SELECT delivery_id, 'cancelled', '', tenant, seq, content_type, convert_from(payload, 'UTF8'), first_queued_at
    FROM {schema}.delivery WHERE seq = NEW.seq AND length(payload) > 0 ON CONFLICT DO NOTHING;
  END IF;
  RETURN NULL;
END
$$;

-- Allow items to be added to a replay only while its plan is being created.
CREATE OR REPLACE FUNCTION {schema}.redrive_is_frozen() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
  IF EXISTS (SELECT 1 FROM added a JOIN {schema}.redrive r ON r.redrive = a.redrive WHERE r.state <> 'freezing') THEN
    RAISE EXCEPTION 'redrive: what was planned does not change' USING ERRCODE = 'check_violation';
  END IF;
  RETURN NULL;
END
$$;

-- Reject a change of a delivery's due time that its history does not record.
CREATE OR REPLACE FUNCTION {schema}.require_rescheduled() RETURNS trigger LANGUAGE plpgsql
SET enable_seqscan = off SET enable_bitmapscan = off AS $$
BEGIN
  PERFORM 1 FROM {schema}.transition t
  WHERE t.seq = NEW.seq AND t.kind = 'rescheduled' AND t.fence = NEW.fence AND t.amount = NEW.available_at;
  IF NOT FOUND THEN
    RAISE EXCEPTION 'redrive: illegal change of a delivery' USING ERRCODE = 'check_violation';
  END IF;
  RETURN NULL;
END
$$;

-- Keep the queues of a delivery's lock and sequence current, and ask workers to review their turns. A delivery that
-- would become claimable (after an attempt, a replay or a hold) is blocked instead.
CREATE OR REPLACE FUNCTION {schema}.order_changed() RETURNS trigger LANGUAGE plpgsql
SET enable_seqscan = off SET enable_bitmapscan = off SET jit = off AS $$
DECLARE
  blocked_offset constant bigint := 30000000000000000;
BEGIN
  IF OLD.disposition = 1 THEN   -- for hand_over_turns
    PERFORM set_config('redrive.closed_routes', concat(current_setting('redrive.closed_routes', true), ' ', NEW.route), true);
  END IF;
  IF NEW.disposition IN (2, 3, 5) THEN
    WITH gone AS (DELETE FROM {schema}.order_queue q WHERE q.seq = NEW.seq RETURNING q.key_id)
    INSERT INTO {schema}.order_wakeup (key_id) SELECT g.key_id FROM gone g;
    RETURN NULL;
  END IF;
  IF OLD.disposition = 4 THEN
    INSERT INTO {schema}.order_queue (seq, key_id, place)
    SELECT m.seq, m.key_id, m.place FROM {schema}.order_member m WHERE m.seq = NEW.seq
    ORDER BY m.key_id & 1 DESC LIMIT 1
    ON CONFLICT DO NOTHING;
  END IF;
  INSERT INTO {schema}.order_wakeup (key_id) SELECT q.key_id FROM {schema}.order_queue q WHERE q.seq = NEW.seq;
  IF NEW.disposition = 4 THEN
    DELETE FROM {schema}.order_queue q
    WHERE q.seq = NEW.seq
      AND q.key_id NOT IN (SELECT m.key_id FROM {schema}.order_member m WHERE m.seq = NEW.seq AND m.blocks_when_dead = 1);
    RETURN NULL;
  END IF;
  UPDATE {schema}.order_queue q SET place = NEW.available_at WHERE q.seq = NEW.seq AND q.key_id & 1 = 0;
  IF OLD.disposition <> 0 OR (NEW.hold = 0 AND OLD.hold <> 0) THEN
    UPDATE {schema}.delivery_state s
    SET hold = CASE WHEN s.hold = 0 THEN 3 ELSE s.hold END,
        deadline_at = mod(s.deadline_at, blocked_offset) + blocked_offset,
        blocked_at = CASE WHEN s.deadline_at >= blocked_offset THEN s.blocked_at ELSE {schema}.clock_us() END
    WHERE s.seq = NEW.seq;
  END IF;
  RETURN NULL;
END
$$;

-- Remove a discarded dead letter or a deleted delivery from its lock and sequence.
CREATE OR REPLACE FUNCTION {schema}.order_left() RETURNS trigger LANGUAGE plpgsql
SET enable_seqscan = off SET enable_bitmapscan = off SET jit = off AS $$
BEGIN
  WITH gone AS (DELETE FROM {schema}.order_queue q WHERE q.seq = OLD.seq RETURNING q.key_id)
  INSERT INTO {schema}.order_wakeup (key_id) SELECT g.key_id FROM gone g;
  IF TG_OP = 'DELETE' THEN
    DELETE FROM {schema}.order_member m WHERE m.seq = OLD.seq;
  END IF;
  RETURN NULL;
END
$$;

-- Release the reservation of a replay's item that no replay will send.
CREATE OR REPLACE FUNCTION {schema}.reservation_lapsed() RETURNS trigger LANGUAGE plpgsql
SET enable_seqscan = off SET enable_bitmapscan = off SET jit = off AS $$
BEGIN
  PERFORM FROM {schema}.delivery_state s WHERE s.seq = NEW.seq AND s.disposition + 0 = 4 AND s.blocked_us IS NOT NULL FOR UPDATE;
  IF NOT FOUND THEN
    RETURN NULL;  -- unordered work needs no privileges on the order_ tables
  END IF;
  IF (SELECT max(m.blocks_when_dead) FROM {schema}.order_member m WHERE m.seq = NEW.seq) = 0
    AND (SELECT count(*) FROM {schema}.redrive_item i
         WHERE i.seq = NEW.seq AND i.state || '' = 'to_go'
           AND i.dead_letter <= (SELECT r.reserved_to FROM {schema}.redrive r WHERE r.redrive = i.redrive)
           AND (SELECT x.state FROM {schema}.dead_letter x WHERE x.dead_letter = i.dead_letter) = 'open') = 0 THEN
    WITH gone AS (DELETE FROM {schema}.order_queue q WHERE q.seq = NEW.seq RETURNING q.key_id)
    INSERT INTO {schema}.order_wakeup (key_id) SELECT g.key_id FROM gone g;
  END IF;
  RETURN NULL;
END
$$;

-- Reserve the place of a delivery that a halt has returned to its dead letter. order_changed() has woken its key.
CREATE OR REPLACE FUNCTION {schema}.reservation_restored() RETURNS trigger LANGUAGE plpgsql
SET enable_seqscan = off SET enable_bitmapscan = off SET jit = off AS $$
BEGIN
  IF (SELECT count(*) FROM {schema}.redrive_item i
       WHERE i.seq = NEW.seq AND i.dead_letter + 0 = NEW.dead_letter AND i.state || '' = 'under_way'
         AND (SELECT r.state = 'halted' AND i.dead_letter <= r.reserved_to FROM {schema}.redrive r WHERE r.redrive = i.redrive)) > 0 THEN
    INSERT INTO {schema}.order_queue (seq, key_id, place)
    SELECT m.seq, m.key_id, m.place FROM {schema}.order_member m WHERE m.seq = NEW.seq AND m.key_id & 1 = 1
    ON CONFLICT DO NOTHING;
  END IF;
  RETURN NULL;
END
$$;

-- Return the number by which parked flows refer to a limit scope, whether or not the scope has a gate row.
CREATE OR REPLACE FUNCTION {schema}.scope_key(kind int, name text) RETURNS bigint LANGUAGE sql IMMUTABLE AS $$
  SELECT hashtextextended(name, kind)
$$;

-- Wake the flows that are parked behind a changed gate, or behind a destination's former credential scope.
CREATE OR REPLACE FUNCTION {schema}.wake_for_scope() RETURNS trigger LANGUAGE plpgsql
SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  IF TG_TABLE_NAME = 'gate' THEN
    IF TG_OP <> 'DELETE' OR OLD.origin IS DISTINCT FROM 'inherited' THEN   -- such a gate is deleted only while it is open
      INSERT INTO {schema}.parking_wakeup (target) VALUES ({schema}.scope_key(OLD.kind, OLD.name)) ON CONFLICT DO NOTHING;
    END IF;
  ELSE
    INSERT INTO {schema}.parking_wakeup (target) VALUES ({schema}.scope_key(4, OLD.credential)) ON CONFLICT DO NOTHING;
  END IF;
  RETURN NULL;
END
$$;

-- Unpark a delivery that was changed outside a claim and wake its flow, or wake the flows that await a lease's permits.
CREATE OR REPLACE FUNCTION {schema}.wake_for_delivery() RETURNS trigger LANGUAGE plpgsql
SECURITY DEFINER SET search_path = pg_catalog, pg_temp
SET enable_seqscan = off SET enable_hashjoin = off SET enable_mergejoin = off SET enable_bitmapscan = off
SET jit = off SET plan_cache_mode = force_generic_plan AS $$
BEGIN
  IF NEW.parked IS NOT NULL THEN
    UPDATE {schema}.delivery_state s SET parked = NULL WHERE s.seq = NEW.seq AND NEW.disposition <= 1;
    INSERT INTO {schema}.parking_wakeup (target) VALUES (NEW.flow # NEW.route # NEW.share) ON CONFLICT DO NOTHING;
  ELSIF current_setting('transaction_isolation') <> 'read committed'   -- an older snapshot may miss a parked flow
        OR (SELECT min(f.scope) FROM {schema}.parked_flow f) IS NOT NULL THEN
    INSERT INTO {schema}.parking_wakeup (target)
    SELECT {schema}.scope_key(g.kind, g.name)
    FROM {schema}.delivery d CROSS JOIN LATERAL {schema}.gates_of(d.seq, d.handler, d.destination, d.tenant) g
    WHERE d.seq = NEW.seq AND g.concurrency IS NOT NULL
      AND (current_setting('transaction_isolation') <> 'read committed'
           OR (SELECT true FROM {schema}.parked_flow f WHERE f.scope = {schema}.scope_key(g.kind, g.name) LIMIT 1))
    ON CONFLICT DO NOTHING;
  END IF;
  RETURN NULL;
END
$$;

-- Record the first uses of event types. See tables/event_type_uses.py. This and is_private_type are SECURITY DEFINER
-- so that no role needs a new grant. They run with the planner settings of their callers.
CREATE OR REPLACE FUNCTION {schema}.record_type_use() RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER
SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  first_use record;
  for_jobs  boolean;
  now_us    constant bigint := extract(epoch FROM clock_timestamp()) * 1000000;
BEGIN
  IF TG_TABLE_SCHEMA <> '{schema}' THEN  -- any role can attach this function to a table of its own
    RETURN NULL;
  END IF;
  FOR first_use IN
    SELECT e.event_type, e.tenant, e.destination FROM published e
    WHERE e.fan_out > 0 AND e.event_type NOT LIKE 'redrive.%'
      AND e.event_key NOT LIKE 'redrive/example/%'  -- customers choose the types of their examples
      AND NOT EXISTS (
        SELECT FROM {schema}.event_type_use u
        WHERE u.event_type = e.event_type AND u.is_addressed = (e.destination IS NOT NULL)::int
          AND u.tenant || '' IN ('', e.tenant)
          -- Only an admin can change who gets an event without a destination, and that updates the record.
          AND (e.destination IS NULL OR u.is_job = (SELECT (d.tenant = '')::int FROM {schema}.destination d
                                                    WHERE d.destination_id = e.destination))
        OFFSET 0)
  LOOP
    -- Reading the event's deliveries instead would conflict with every other publish at SERIALIZABLE.
    for_jobs := EXISTS (
      SELECT FROM {schema}.destination d
      WHERE d.tenant = '' AND coalesce(d.destination_id = first_use.destination, EXISTS (
        SELECT FROM {schema}.subscription s
        WHERE s.destination_id = d.destination_id AND {schema}.filter_matches(s.filter, first_use.event_type))));
    INSERT INTO {schema}.event_type_use
    SELECT first_use.event_type, for_jobs::int, (first_use.destination IS NOT NULL)::int,
           CASE WHEN NOT for_jobs AND NOT EXISTS (
             SELECT FROM {schema}.event_type_use u WHERE u.event_type = first_use.event_type AND u.tenant <> first_use.tenant
           ) THEN first_use.tenant ELSE '' END, now_us
    ON CONFLICT DO NOTHING;
  END LOOP;
  RETURN NULL;
END
$$;

-- The rule of is_private in tables/event_type_uses.py.
CREATE OR REPLACE FUNCTION {schema}.is_private_type(type_name text, addressed boolean, has_new_job boolean)
RETURNS boolean LANGUAGE plpgsql STABLE SECURITY DEFINER
SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  first_job_at bigint := (SELECT min(u.used_at) FROM {schema}.event_type_use u WHERE u.event_type = type_name AND u.is_job = 1);
BEGIN
  IF first_job_at IS NULL AND NOT has_new_job THEN
    RETURN false;
  END IF;
  PERFORM FROM {schema}.event_type_use u
  WHERE u.event_type = type_name AND u.is_job = 0 AND u.is_addressed <= addressed::int
    AND (u.used_at > first_job_at) IS NOT TRUE;
  RETURN NOT FOUND AND NOT starts_with(type_name, 'redrive.');
END
$$;
GRANT EXECUTE ON FUNCTION {schema}.record_type_use, {schema}.is_private_type TO PUBLIC;

-- Return the OIDs of the database and of the ledger table. A physical standby has the same, and a restore creates a new
-- table. The database's OID is taken from the table's path, because some shared servers revoke access to pg_database.
CREATE OR REPLACE FUNCTION {schema}.current_location() RETURNS text LANGUAGE plpgsql STABLE AS $$
DECLARE
  ledger constant oid := '{schema}.ledger'::regclass;
BEGIN
  RETURN reverse(split_part(reverse(pg_relation_filepath(ledger)), '/', 2)) || '/' || ledger;
END
$$;

-- Return the server's system identifier, which its physical standbys share, or null if the host withholds it.
CREATE OR REPLACE FUNCTION {schema}.current_server() RETURNS text LANGUAGE plpgsql STABLE AS $$
BEGIN
  RETURN (pg_control_system()).system_identifier;
EXCEPTION WHEN insufficient_privilege OR feature_not_supported OR undefined_function THEN
  RETURN NULL;
END
$$;

-- Return whether the ledger is not where it has recorded, or a restore has yet to load that record.
CREATE OR REPLACE FUNCTION {schema}.is_copy() RETURNS boolean LANGUAGE plpgsql STABLE AS $$
BEGIN
  RETURN NOT EXISTS (SELECT FROM {schema}.ledger l WHERE l.location = {schema}.current_location()
                                                     AND (l.location_birth = {schema}.current_server()) IS NOT FALSE);
END
$$;
GRANT EXECUTE ON FUNCTION {schema}.current_location, {schema}.current_server, {schema}.is_copy TO PUBLIC;

-- A restore into an existing ledger skips the tables whose keys conflict, but loads others, such as the destinations.
-- Switch to the dump's environment, location and identity, so that nothing acts on those rows before they are adopted.
CREATE OR REPLACE FUNCTION {schema}.set_restored_environment() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
  IF NOT EXISTS (SELECT FROM {schema}.ledger) THEN
    RETURN NEW;
  END IF;
  UPDATE {schema}.ledger SET environment = NEW.environment, location = NEW.location, location_birth = NEW.location_birth,
                             id = NEW.id, legacy_seq = NEW.legacy_seq
  WHERE (environment, location, location_birth) IS DISTINCT FROM (NEW.environment, NEW.location, NEW.location_birth);
  RETURN CASE WHEN NOT FOUND THEN NEW END;
END
$$;
