-- Functions that migrations depend on. These are installed before the migrations, and all others after them.

-- Function bodies may refer to tables and functions that do not exist yet.
SET LOCAL check_function_bodies = off;

-- Return ledger time: the server's current time, not the transaction's start. Tests override it with redrive.now.
-- In comparisons, write (SELECT clock_us()), because a volatile call cannot bound an index scan.
CREATE OR REPLACE FUNCTION {schema}.clock_us() RETURNS bigint LANGUAGE sql VOLATILE PARALLEL SAFE AS $$
  SELECT coalesce(nullif(current_setting('redrive.now', true), '')::bigint,
                  (extract(epoch FROM clock_timestamp()) * 1000000)::bigint)
$$;

-- Reject a forbidden change. The trigger's argument is the error message.
CREATE OR REPLACE FUNCTION {schema}.refuse() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
  RAISE EXCEPTION 'redrive: %', TG_ARGV[0] USING ERRCODE = 'check_violation';
END
$$;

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
    UPDATE {schema}.batch_member m SET disposition = coalesce(m.disposition, d.disposition) FROM deleted d
    WHERE m.seq = d.seq AND m.seq = ANY (ARRAY(SELECT seq FROM deleted));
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
-- would become claimable (after an attempt, a replay or a hold) is blocked instead, whichever release changed it.
CREATE OR REPLACE FUNCTION {schema}.order_changed() RETURNS trigger LANGUAGE plpgsql
SET enable_seqscan = off SET enable_bitmapscan = off SET jit = off AS $$
DECLARE
  blocked_offset constant bigint := 30000000000000000;
BEGIN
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
