-- Inserting deliveries. Every new delivery, from Python or SQL, goes through accept or publish_events (publish.sql).

-- Insert a batch of deliveries and return one row per item.
--
--   kinds        JSON array of the distinct attribute sets, with the fields of the type delivery_kind
--   kind         each item's 1-based index into kinds
--   calls        each item's call number; the items of one call are inserted atomically
--   ids, hashes  concatenated fixed-width values. Possible IDs may follow the IDs: see stored_ids
--   payloads     concatenated payloads, with their end offsets in ends
--   mode         bit flags: 1 = retry after a lost response, first sent mode / 16 milliseconds ago;
--                2 = notify workers; 4 = lock timeout of 50 ms; 8 = lock timeout of 1 s
--   ceilings     whether to enforce queue depth limits
--
-- decided is created, duplicate, conflict or refused, and none of these raises an error. A call with a conflict or a
-- refusal inserts nothing. For a refusal, info describes the queue depth limit in JSON. If an item has a legacy ID,
-- the info of every item that is not refused is its ID in hex.
CREATE OR REPLACE FUNCTION {schema}.accept(env text, kinds text, kind int[], calls int[], keys text, ids bytea,
                                           hashes bytea, payloads bytea, ends int[], policies text, path text,
                                           producer text, mode int, ceilings boolean DEFAULT true)
RETURNS TABLE (ord int, seq bigint, decided text, info text) LANGUAGE plpgsql
SET enable_seqscan = off SET plan_cache_mode = force_generic_plan SET jit = off AS $$
#variable_conflict use_column
DECLARE
  now_us   bigint := {schema}.clock_us();
  limited  boolean := ceilings AND {schema}.has_ceilings();
  own_ids  bytea;
BEGIN
  PERFORM {schema}.check_environment(env);
  IF mode & 12 > 0 THEN
    PERFORM set_config('lock_timeout', CASE WHEN mode & 4 = 4 THEN '50ms' ELSE '1s' END, true);
  END IF;
  IF length(ids) > 16 * cardinality(kind) THEN
    own_ids := substr(ids, 1, 16 * cardinality(kind));
    ids := {schema}.stored_ids(ids, cardinality(kind), false);
    IF ids <> own_ids THEN
      RETURN QUERY
      SELECT a.ord, a.seq, a.decided,
             CASE a.decided WHEN 'refused' THEN a.info ELSE encode(substr(ids, 16 * a.ord - 15, 16), 'hex') END
      FROM {schema}.accept_calls(kinds, kind, calls, keys, ids, hashes, payloads, ends, policies, path, producer, mode,
                                 limited, now_us) a;
      RETURN;
    END IF;
  END IF;
  IF cardinality(kind) = 1 AND policies = '{}' AND NOT limited THEN
    -- The short path for the most common call, a single new job. It needs no subtransaction.
    seq := nextval('{schema}.delivery_seq');
    INSERT INTO {schema}.identity (seq, first_seen, delivery_id, payload_hash) VALUES (seq, now_us, ids, hashes)
    ON CONFLICT (delivery_id) DO NOTHING;
    IF FOUND THEN
      PERFORM {schema}.insert_alike(kinds::json -> (kind[1] - 1), ARRAY[seq], keys::json, ids, hashes, payloads, ends,
                                    now_us);
      IF mode & 2 = 2 THEN
        PERFORM pg_notify('{schema}', '');
      END IF;
      ord := 1;
      decided := 'created';
      RETURN NEXT;
      RETURN;
    END IF;
  END IF;
  RETURN QUERY SELECT * FROM {schema}.accept_calls(kinds, kind, calls, keys, ids, hashes, payloads, ends, policies, path,
                                                   producer, mode, limited, now_us);
END
$$;

-- The general case of accept. It is a separate function so that a connection that enqueues one job does not compile it.
CREATE OR REPLACE FUNCTION {schema}.accept_calls(kinds text, kind int[], calls int[], keys text, ids bytea, hashes bytea,
                                                 payloads bytea, ends int[], policies text, path text, producer text,
                                                 mode int, limited boolean, now_us bigint)
RETURNS TABLE (ord int, seq bigint, decided text, info text) LANGUAGE plpgsql AS $$
#variable_conflict use_column
DECLARE
  again_us bigint := now_us - 2000000 - (mode >> 4) * 1000::bigint;
  n        int := coalesce(cardinality(kind), 0);
  wide     int := length(hashes) / nullif(n, 0);
  dealt    bigint[];                       -- the seq allocated to each item
  fresh    bigint[];                       -- the seqs that were inserted
  known    bigint[];                       -- each existing item's seq, or null
  verdicts text[];
  refused  int[] := '{}';                  -- calls with a conflict or over a queue depth limit
  opposed  int[] := '{}';                  -- items in conflict
  turned   int[] := '{}';                  -- calls over a queue depth limit
  whys     text[] := '{}';                 -- the limit that each of those calls exceeded
  over     record;
  flagged  bigint := 0;
  assume_new boolean := n >= 50 AND NOT limited;   -- on the first pass only
BEGIN
  LOOP
    verdicts := NULL;
    BEGIN
      IF policies <> '{}' THEN
        INSERT INTO {schema}.policy (version, spec)
        SELECT p.key::bigint, p.value FROM json_each_text(policies::json) p
        WHERE turned = '{}' OR p.key IN (
          SELECT kinds::json -> (u.kind - 1) ->> 'policy_version' FROM unnest(kind, calls) u (kind, call)
          WHERE u.call <> ALL (turned))
        ON CONFLICT (version) DO NOTHING;
      END IF;
      dealt := ARRAY(SELECT nextval('{schema}.delivery_seq') FROM unnest(kind));
      -- IDs are inserted in order to avoid deadlocks. A plain insert is faster, because ON CONFLICT looks up each ID.
      IF assume_new THEN
        INSERT INTO {schema}.identity (seq, first_seen, delivery_id, payload_hash)
        SELECT dealt[o], now_us, substr(ids, 16 * o - 15, 16), substr(hashes, wide * (o - 1) + 1, wide)
        FROM generate_series(1, n) o ORDER BY 3;
        fresh := dealt;
      ELSE
        WITH new AS (
          INSERT INTO {schema}.identity (seq, first_seen, delivery_id, payload_hash)
          SELECT dealt[i.o], now_us, i.delivery_id, substr(hashes, wide * (i.o - 1) + 1, wide)
          FROM (SELECT o, substr(ids, 16 * o - 15, 16) AS delivery_id FROM generate_series(1, n) o
                WHERE refused = '{}' OR calls[o] <> ALL (refused)) i
          ORDER BY i.delivery_id, i.o
          ON CONFLICT (delivery_id) DO NOTHING
          RETURNING identity.seq
        )
        SELECT coalesce(array_agg(new.seq), '{}') INTO fresh FROM new;
      END IF;
      IF cardinality(fresh) = n AND n > 0 AND kind[1] = ALL (kind) THEN
        PERFORM {schema}.insert_alike(kinds::json -> (kind[1] - 1), dealt, keys::json, ids, hashes, payloads, ends,
                                      now_us);
      ELSIF fresh <> '{}' THEN
        PERFORM {schema}.insert_deliveries(kinds::json, kind, dealt, fresh, keys::json, ids, hashes, payloads, ends,
                                           now_us);
      END IF;
      IF cardinality(fresh) < n THEN
        -- Some IDs already exist. A new statement sees the rows that were committed while the insert waited.
        SELECT array_agg(CASE WHEN x.purged_at IS NULL THEN x.seq END ORDER BY i.o),
               array_agg(CASE WHEN i.o = ANY (opposed) OR (x.payload_hash <> substr(hashes, wide * (i.o::int - 1) + 1, wide)
                                                           AND NOT i.seq = ANY (fresh)
                                                           AND NOT {schema}.may_be_legacy_encoding(x.seq, substr(
                                                             payloads, coalesce(ends[i.o - 1], 0) + 1,
                                                             ends[i.o] - coalesce(ends[i.o - 1], 0)))) THEN 'conflict'
                              WHEN i.seq = ANY (fresh) OR calls[i.o] = ANY (refused) AND x.seq IS NULL THEN 'created'
                              WHEN x.seq IS NULL THEN 'gone'
                              WHEN mode & 1 = 1 AND x.first_seen >= again_us THEN 'again'
                              ELSE 'duplicate' END ORDER BY i.o)
        INTO known, verdicts
        FROM unnest(dealt) WITH ORDINALITY i (seq, o)
        LEFT JOIN {schema}.known_identities(ids) x ON x.o = i.o;
        -- gone: ledger retention has since deleted the existing row, so retry the insert.
        IF EXISTS (SELECT 1 FROM unnest(verdicts, calls) v (decided, call)
                   WHERE v.decided = 'gone' OR (v.decided = 'conflict' AND v.call <> ALL (refused))) THEN
          opposed := ARRAY(SELECT v.o FROM unnest(verdicts) WITH ORDINALITY v (decided, o) WHERE v.decided = 'conflict');
          refused := refused || ARRAY(SELECT DISTINCT v.call FROM unnest(verdicts, calls) v (decided, call)
                                      WHERE v.decided = 'conflict' AND v.call <> ALL (refused));
          RAISE EXCEPTION USING ERRCODE = 'RD001';
        END IF;
      END IF;
      IF limited THEN
        SELECT array_agg(a.call ORDER BY a.call) FILTER (WHERE a.call IS NOT NULL) AS calls,
               array_agg({schema}.refusal(a.kind, a.name, a.ceiling, a.waiting, a.needed, a.room_us, a.called,
                                             a.opens_at, a.measured)
                         ORDER BY a.call) FILTER (WHERE a.call IS NOT NULL) AS whys,
               array_agg(a.seq ORDER BY a.seq, a.kind) FILTER (WHERE a.call IS NULL) AS seqs,
               array_agg({schema}.flag_reason(a.kind, a.called, a.ceiling, a.waiting)
                         ORDER BY a.seq, a.kind) FILTER (WHERE a.call IS NULL) AS texts
        INTO over
        FROM {schema}.admit(dealt, calls, now_us) a;
        IF over.calls IS NOT NULL THEN
          turned := turned || over.calls;
          whys := whys || over.whys;
          -- Also reject later calls with the same IDs: after the rollback they would be new and exceed the same limit.
          FOR over IN SELECT * FROM {schema}.alike(ids, dealt, fresh, calls, turned) LOOP
            turned := turned || over.call;
            whys := whys || whys[over.like_at];
          END LOOP;
          refused := refused || turned;
          RAISE EXCEPTION USING ERRCODE = 'RD001';
        ELSIF over.seqs IS NOT NULL THEN
          flagged := cardinality(over.seqs);
          INSERT INTO {schema}.transition (seq, at, kind, generation, fence, reason)
          SELECT u.seq, now_us, 'over_ceiling', 0, 0, u.reason FROM unnest(over.seqs, over.texts) u (seq, reason);
        END IF;
      END IF;
      EXIT;
    EXCEPTION
      WHEN SQLSTATE 'RD001' THEN
        NULL;  -- rolled back; retry without the rejected calls
      WHEN unique_violation THEN
        IF NOT assume_new THEN
          RAISE;
        END IF;
    END;
    assume_new := false;
  END LOOP;
  IF mode & 2 = 2 THEN
    PERFORM pg_notify('{schema}', '');
  END IF;
  -- The application's transaction may roll back, so the Python library counts its rejections instead.
  IF turned <> '{}' AND path <> 'connection' THEN
    PERFORM {schema}.count_rejections('too_much_waiting', cardinality(turned));
  END IF;
  IF flagged > 0 THEN
    PERFORM {schema}.count_rejections('over_ceiling', flagged);
  END IF;
  IF verdicts IS NULL THEN
    RETURN QUERY SELECT u.o::int, u.seq, 'created', NULL::text FROM unnest(dealt) WITH ORDINALITY u (seq, o);
    RETURN;
  END IF;
  PERFORM {schema}.note_repeats(array_agg(u.seq ORDER BY u.o), array_agg(u.decided ORDER BY u.o), now_us,
                                accept_calls.path, accept_calls.producer)
  FROM unnest(known, verdicts, calls) WITH ORDINALITY u (seq, decided, call, o)
  WHERE u.seq IS NOT NULL AND (u.decided = 'conflict' OR (u.decided = 'duplicate' AND u.call <> ALL (refused)))
  HAVING count(*) > 0;
  RETURN QUERY
  SELECT u.o::int, coalesce(x.seq, 0),
         CASE WHEN u.decided <> 'conflict' AND u.call = ANY (turned) THEN 'refused'
                WHEN u.decided = 'again' THEN 'created' ELSE u.decided END,
         whys[array_position(turned, u.call)]
  FROM unnest(verdicts, calls) WITH ORDINALITY u (decided, call, o)
  LEFT JOIN {schema}.known_identities(ids) x ON x.o = u.o
  ORDER BY u.o;
END
$$;
GRANT EXECUTE ON FUNCTION {schema}.accept_calls TO PUBLIC;   -- see submit.sql

-- Insert deliveries that are all new and of one kind, which needs no join. See insert_deliveries.
CREATE OR REPLACE FUNCTION {schema}.insert_alike(kind json, dealt bigint[], keys json, ids bytea, hashes bytea,
                                                 payloads bytea, ends int[], now_us bigint)
RETURNS void LANGUAGE plpgsql AS $$
DECLARE
  k        constant {schema}.delivery_kind := json_populate_record(NULL::{schema}.delivery_kind, kind);
  wide     constant int := length(hashes) / cardinality(dealt);
  due_at   constant bigint := coalesce(k.due, now_us + coalesce(k.delay, 0));
  ends_at  constant bigint := coalesce(k.deadline, greatest(due_at, now_us) + k.max_age);
  of_share bigint := k.share;
BEGIN
  IF of_share IS NULL THEN
    of_share := {schema}.share_of(k.tenant);
  END IF;
  INSERT INTO {schema}.delivery (seq, policy_version, deadline_at, first_queued_at, first_due_at, max_attempts,
                                 envelope_version, first_hold, delivery_id, payload_hash, handler, tenant, scope,
                                 destination, key, content_type, payload, parent, if_pending)
  SELECT dealt[i.o], k.policy_version, ends_at, now_us, due_at, k.max_attempts, k.envelope_version, coalesce(k.hold, 0),
         substr(ids, 16 * i.o::int - 15, 16), substr(hashes, wide * (i.o::int - 1) + 1, wide), k.handler, k.tenant,
         k.scope, coalesce(k.destination, ''), i.key, k.content_type,
         substr(payloads, coalesce(ends[i.o - 1], 0) + 1, ends[i.o] - coalesce(ends[i.o - 1], 0)),
         decode(k.parent, 'hex'), k.if_pending
  FROM json_array_elements_text(keys) WITH ORDINALITY i (key, o);
  INSERT INTO {schema}.delivery_state (seq, route, flow, share, deadline_at, available_at, fence, generation, attempt,
                                       max_attempts, lane, priority, disposition, hold, stage, is_sensitive)
  SELECT unnest(dealt), k.route, k.flow, of_share, ends_at, due_at, 0, 0, 0, k.max_attempts, 0, k.priority, 0,
         coalesce(k.hold, 0), (due_at > now_us)::int, nullif(k.content_type LIKE 'application/vnd.redrive.encrypted%', false)::int;
END
$$;

-- Insert the deliveries whose seqs are in fresh. The parameters are those of accept, and dealt has each item's seq.
CREATE OR REPLACE FUNCTION {schema}.insert_deliveries(kinds json, kind int[], dealt bigint[], fresh bigint[],
                                                      keys json, ids bytea, hashes bytea, payloads bytea, ends int[],
                                                      now_us bigint)
RETURNS void LANGUAGE plpgsql SET enable_nestloop = off SET enable_mergejoin = off AS $$
#variable_conflict use_column
DECLARE
  wide    constant int := length(hashes) / cardinality(kind);
  all_new constant boolean := cardinality(fresh) = cardinality(kind);
BEGIN
  WITH k AS MATERIALIZED (
    -- max_age counts from the due time, so a scheduled delay does not use it up.
    SELECT k.*, t.available_at, coalesce(k.deadline, greatest(t.available_at, now_us) + k.max_age) AS deadline_at
    FROM json_populate_recordset(NULL::{schema}.delivery_kind, kinds) WITH ORDINALITY k,
         LATERAL (SELECT coalesce(k.due, now_us + coalesce(k.delay, 0))) t (available_at)
  ), facts AS (
    INSERT INTO {schema}.delivery (seq, policy_version, deadline_at, first_queued_at, first_due_at, max_attempts,
                                   envelope_version, first_hold, delivery_id, payload_hash, handler, tenant, scope,
                                   destination, key, content_type, payload, parent, if_pending)
    SELECT dealt[i.o], k.policy_version, k.deadline_at, now_us, k.available_at, k.max_attempts, k.envelope_version,
           coalesce(k.hold, 0), substr(ids, 16 * i.o::int - 15, 16), substr(hashes, wide * (i.o::int - 1) + 1, wide),
           k.handler, k.tenant, k.scope, coalesce(k.destination, ''), i.key, k.content_type,
           substr(payloads, coalesce(ends[i.o - 1], 0) + 1, ends[i.o] - coalesce(ends[i.o - 1], 0)),
           decode(k.parent, 'hex'), k.if_pending
    FROM json_array_elements_text(keys) WITH ORDINALITY i (key, o) LEFT JOIN k ON k.ordinality = kind[i.o]
    WHERE all_new OR dealt[i.o] IN (SELECT unnest(fresh))
  )
  INSERT INTO {schema}.delivery_state (seq, route, flow, share, deadline_at, available_at, fence, generation, attempt,
                                       max_attempts, lane, priority, disposition, hold, stage, is_sensitive)
  SELECT dealt[o], k.route, k.flow, coalesce(k.share, {schema}.share_of(k.tenant)), k.deadline_at, k.available_at,
         0, 0, 0, k.max_attempts, 0, k.priority, 0, coalesce(k.hold, 0), (k.available_at > now_us)::int,
         nullif(k.content_type LIKE 'application/vnd.redrive.encrypted%', false)::int
  FROM generate_series(1, cardinality(kind)) o LEFT JOIN k ON k.ordinality = kind[o]
  WHERE all_new OR dealt[o] IN (SELECT unnest(fresh));
END
$$;

-- Look up existing delivery IDs. This is off the hot path and is replanned on each call, because a plan cached while
-- the table was small would later scan all of it.
CREATE OR REPLACE FUNCTION {schema}.known_identities(ids bytea)
RETURNS TABLE (o int, seq bigint, first_seen bigint, purged_at bigint, payload_hash bytea) LANGUAGE plpgsql
SET enable_seqscan = off SET plan_cache_mode = force_custom_plan SET jit = off AS $$
BEGIN
  RETURN QUERY
  SELECT k.o, x.seq, x.first_seen, x.purged_at, x.payload_hash
  FROM generate_series(1, length(ids) / 16) k (o)
  JOIN {schema}.identity x ON x.delivery_id = substr(ids, 16 * k.o - 15, 16);
END
$$;

-- A delivery's state, or null if retention has deleted it. Unlike a subquery, a volatile function sees rows that were
-- written after the calling statement began.
CREATE OR REPLACE FUNCTION {schema}.disposition(of_seq bigint) RETURNS smallint LANGUAGE plpgsql
SET enable_seqscan = off SET jit = off AS $$
BEGIN
  RETURN (SELECT s.disposition FROM {schema}.delivery_state s WHERE s.seq = of_seq);
END
$$;

-- Record duplicate and conflicting enqueues: the first 8 per delivery individually, and all in per-session counters.
CREATE OR REPLACE FUNCTION {schema}.note_repeats(of_seqs bigint[], how text[], now_us bigint, path text,
                                                 producer text)
RETURNS void LANGUAGE plpgsql
SET enable_seqscan = off SET plan_cache_mode = force_custom_plan SET jit = off AS $$
BEGIN
  INSERT INTO {schema}.repeat (seq, at, decided, path, producer)
  SELECT r.seq, now_us, r.decided, note_repeats.path, note_repeats.producer
  FROM (SELECT u.seq, u.decided, u.o, row_number() OVER (PARTITION BY u.seq ORDER BY u.o) AS n
        FROM unnest(of_seqs, how) WITH ORDINALITY u (seq, decided, o)) r
  WHERE r.n + (SELECT count(*) FROM {schema}.repeat k WHERE k.seq = r.seq) <= 8
  ORDER BY r.o;
  INSERT INTO {schema}.repeat_count AS c (seq, session, duplicates, conflicts)
  SELECT u.seq, pg_backend_pid(), count(*) FILTER (WHERE u.decided = 'duplicate'),
         count(*) FILTER (WHERE u.decided = 'conflict')
  FROM unnest(of_seqs, how) u (seq, decided) GROUP BY u.seq ORDER BY u.seq
  ON CONFLICT (seq, session)
  DO UPDATE SET duplicates = c.duplicates + excluded.duplicates, conflicts = c.conflicts + excluded.conflicts;
  -- Keep totals too, because per-delivery counters are deleted with the delivery.
  PERFORM {schema}.count_rejections('repeat_' || u.decided, count(*))
  FROM unnest(how) u (decided) GROUP BY u.decided ORDER BY u.decided;
END
$$;

-- Raise unless the ledger matches env: an environment name, or name@creation_time to identify one specific ledger.
CREATE OR REPLACE FUNCTION {schema}.check_environment(env text) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
  known record;
BEGIN
  SELECT l.environment, l.created_at::text INTO known FROM {schema}.ledger l;  -- || is cheapest to plan on text
  IF env = known.environment || '@' || known.created_at OR env = known.environment OR env IS NULL THEN
    RETURN;
  ELSIF split_part(env, '@', 1) = known.environment THEN
    RAISE EXCEPTION 'the connection is to another ledger of environment "%"', known.environment USING ERRCODE = 'RD003';
  END IF;
  RAISE EXCEPTION 'the ledger belongs to environment "%", not "%"', known.environment, split_part(env, '@', 1)
    USING ERRCODE = 'RD002';
END
$$;

-- Take a JSON object of policy specs by version, and return it if accept must insert any of them, or else {}. A producer
-- cannot remember which policies are stored, because a failover or a restore can lose them.
CREATE OR REPLACE FUNCTION {schema}.unstored_policies(policies text) RETURNS text LANGUAGE plpgsql
SET enable_seqscan = off SET plan_cache_mode = force_generic_plan AS $$
DECLARE
  policy record;
BEGIN
  PERFORM FROM json_object_keys(policies::json) p (version)
  WHERE (SELECT true FROM {schema}.policy s WHERE s.version = p.version::bigint) IS NULL;
  IF NOT FOUND THEN
    RETURN '{}';
  ELSIF current_setting('transaction_isolation') = 'read committed' THEN
    RETURN policies;
  END IF;
  FOR policy IN SELECT p.key::bigint AS version, p.value AS spec FROM json_each_text(policies::json) p ORDER BY 1 LOOP
    BEGIN
      INSERT INTO {schema}.policy (version, spec) VALUES (policy.version, policy.spec) ON CONFLICT DO NOTHING;
    EXCEPTION WHEN serialization_failure THEN
      NULL;  -- it was stored after this transaction's snapshot
    END;
  END LOOP;
  RETURN '{}';
END
$$;

-- Return the earliest time at which a new job with these options can expire. This and with_expiry are functions so that
-- a connection does not plan them until it enqueues such a job.
CREATE OR REPLACE FUNCTION {schema}.earliest_expiry(options text) RETURNS bigint LANGUAGE plpgsql AS $$
BEGIN
  RETURN coalesce((options::json #>> '{expires,1}')::bigint,
                  (options::json #>> '{expires,0}')::bigint + {schema}.clock_us());
END
$$;

CREATE OR REPLACE FUNCTION {schema}.with_expiry(options text, expires_at bigint) RETURNS text LANGUAGE plpgsql AS $$
BEGIN
  RETURN (options::jsonb || jsonb_build_object('earliest_expiry', expires_at))::text;
END
$$;
GRANT EXECUTE ON FUNCTION {schema}.earliest_expiry, {schema}.with_expiry TO PUBLIC;   -- see submit.sql
