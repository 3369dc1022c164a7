SET check_function_bodies = false;
SET search_path = '';
CREATE SCHEMA redrive;


CREATE TYPE redrive.claim AS (
	worker integer,
	lease_us bigint,
	now_us bigint,
	gated boolean,
	room integer,
	selected tid[],
	leased bigint[],
	hops integer,
	cut boolean,
	closed boolean,
	open_at bigint,
	waited_us bigint,
	tenant_cursors jsonb,
	flow_cursors bigint[],
	low_flows bigint[],
	low_ats bigint[],
	busy_routes bigint[],
	busy_lanes integer[],
	busy_shares bigint[],
	busy_flows bigint[],
	busy_limits text[],
	busy_done boolean[],
	gates bigint[],
	gate_rooms integer[],
	gate_used integer[],
	exhausted bigint[],
	limited_seqs bigint[],
	limited_limits text[]
);


CREATE TYPE redrive.delivery_kind AS (
	handler text,
	tenant text,
	scope text,
	destination text,
	content_type text,
	envelope_version integer,
	route bigint,
	flow bigint,
	share bigint,
	priority integer,
	hold integer,
	policy_version bigint,
	max_attempts integer,
	max_age bigint,
	due bigint,
	delay bigint,
	deadline bigint,
	parent text,
	if_pending text
);


CREATE TYPE redrive.numbered_publication AS (
	n integer,
	event_id text,
	decided text,
	deliveries text[],
	room_in double precision
);


CREATE TYPE redrive.publication AS (
	event_id text,
	decided text,
	deliveries text[],
	room_in double precision
);


CREATE FUNCTION redrive.accept_1(env text, kinds text, kind integer[], calls integer[], keys text, ids bytea, hashes bytea, payloads bytea, ends integer[], policies text, path text, producer text, mode integer) RETURNS TABLE(ord integer, seq bigint, decided text)
    LANGUAGE plpgsql
    AS $$
#variable_conflict use_column
BEGIN
  RETURN QUERY
  SELECT a.ord, a.seq, a.decided
  FROM redrive.accept_2(accept_1.env, accept_1.kinds, accept_1.kind, accept_1.calls, accept_1.keys, accept_1.ids,
                         accept_1.hashes, accept_1.payloads, accept_1.ends, accept_1.policies, accept_1.path,
                         accept_1.producer, accept_1.mode, false) a;
END
$$;


CREATE FUNCTION redrive.accept_2(env text, kinds text, kind integer[], calls integer[], keys text, ids bytea, hashes bytea, payloads bytea, ends integer[], policies text, path text, producer text, mode integer, ceilings boolean DEFAULT true) RETURNS TABLE(ord integer, seq bigint, decided text, info text)
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET plan_cache_mode TO 'force_generic_plan'
    SET jit TO 'off'
    AS $$
#variable_conflict use_column
DECLARE
  now_us   bigint := redrive.clock_us();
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
  limited  boolean := ceilings AND redrive.ceilings_1();
  assume_new boolean := n >= 50 AND NOT limited;   -- on the first pass only
BEGIN
  PERFORM redrive.check_environment(env);
  IF mode & 12 > 0 THEN
    PERFORM set_config('lock_timeout', CASE WHEN mode & 4 = 4 THEN '50ms' ELSE '1s' END, true);
  END IF;
  IF n = 1 AND policies = '{}' AND NOT limited THEN
    -- The short path for the most common call, a single new job. It needs no subtransaction.
    seq := nextval('redrive.delivery_seq');
    dealt := ARRAY[seq];
    INSERT INTO redrive.identity (seq, first_seen, delivery_id, payload_hash) VALUES (dealt[1], now_us, ids, hashes)
    ON CONFLICT (delivery_id) DO NOTHING;
    IF FOUND THEN
      PERFORM redrive.insert_alike_1(kinds::json -> (kind[1] - 1), dealt, keys::json, ids, hashes, payloads, ends, now_us);
      IF mode & 2 = 2 THEN
        PERFORM pg_notify('redrive', '');
      END IF;
      ord := 1;
      decided := 'created';
      RETURN NEXT;
      RETURN;
    END IF;
  END IF;
  LOOP
    verdicts := NULL;
    BEGIN
      IF policies <> '{}' THEN
        INSERT INTO redrive.policy (version, spec)
        SELECT p.key::bigint, p.value FROM json_each_text(policies::json) p
        WHERE turned = '{}' OR p.key IN (
          SELECT kinds::json -> (u.kind - 1) ->> 'policy_version' FROM unnest(kind, calls) u (kind, call)
          WHERE u.call <> ALL (turned))
        ON CONFLICT (version) DO NOTHING;
      END IF;
      dealt := ARRAY(SELECT nextval('redrive.delivery_seq') FROM unnest(kind));
      -- IDs are inserted in order to avoid deadlocks. A plain insert is faster, because ON CONFLICT looks up each ID.
      IF assume_new THEN
        INSERT INTO redrive.identity (seq, first_seen, delivery_id, payload_hash)
        SELECT dealt[o], now_us, substr(ids, 16 * o - 15, 16), substr(hashes, wide * (o - 1) + 1, wide)
        FROM generate_series(1, n) o ORDER BY 3;
        fresh := dealt;
      ELSE
        WITH new AS (
          INSERT INTO redrive.identity (seq, first_seen, delivery_id, payload_hash)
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
        PERFORM redrive.insert_alike_1(kinds::json -> (kind[1] - 1), dealt, keys::json, ids, hashes, payloads, ends,
                                        now_us);
      ELSIF fresh <> '{}' THEN
        PERFORM redrive.insert_deliveries_1(kinds::json, kind, dealt, fresh, keys::json, ids, hashes, payloads, ends,
                                             now_us);
      END IF;
      IF cardinality(fresh) < n THEN
        -- Some IDs already exist. A new statement sees the rows that were committed while the insert waited.
        SELECT array_agg(CASE WHEN x.purged_at IS NULL THEN x.seq END ORDER BY i.o),
               array_agg(CASE WHEN i.o = ANY (opposed) OR (x.payload_hash <> substr(hashes, wide * (i.o::int - 1) + 1, wide)
                                                           AND NOT i.seq = ANY (fresh)) THEN 'conflict'
                              WHEN i.seq = ANY (fresh) OR calls[i.o] = ANY (refused) AND x.seq IS NULL THEN 'created'
                              WHEN x.seq IS NULL THEN 'gone'
                              WHEN mode & 1 = 1 AND x.first_seen >= again_us THEN 'again'
                              ELSE 'duplicate' END ORDER BY i.o)
        INTO known, verdicts
        FROM unnest(dealt) WITH ORDINALITY i (seq, o)
        LEFT JOIN redrive.known_identities_1(ids) x ON x.o = i.o;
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
               array_agg(redrive.refusal_1(a.kind, a.name, a.ceiling, a.waiting, a.needed, a.room_us, a.called,
                                             a.opens_at, a.measured)
                         ORDER BY a.call) FILTER (WHERE a.call IS NOT NULL) AS whys,
               array_agg(a.seq ORDER BY a.seq, a.kind) FILTER (WHERE a.call IS NULL) AS seqs,
               array_agg(redrive.flag_reason_1(a.kind, a.called, a.ceiling, a.waiting)
                         ORDER BY a.seq, a.kind) FILTER (WHERE a.call IS NULL) AS texts
        INTO over
        FROM redrive.admit_1(dealt, calls, now_us) a;
        IF over.calls IS NOT NULL THEN
          turned := turned || over.calls;
          whys := whys || over.whys;
          -- Also reject later calls with the same IDs: after the rollback they would be new and exceed the same limit.
          FOR over IN SELECT * FROM redrive.alike_1(ids, dealt, fresh, calls, turned) LOOP
            turned := turned || over.call;
            whys := whys || whys[over.like_at];
          END LOOP;
          refused := refused || turned;
          RAISE EXCEPTION USING ERRCODE = 'RD001';
        ELSIF over.seqs IS NOT NULL THEN
          flagged := cardinality(over.seqs);
          INSERT INTO redrive.transition (seq, at, kind, generation, fence, reason)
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
    PERFORM pg_notify('redrive', '');
  END IF;
  -- The application's transaction may roll back, so the Python library counts its rejections instead.
  IF turned <> '{}' AND path <> 'connection' THEN
    PERFORM redrive.count_rejections_1('too_much_waiting', cardinality(turned));
  END IF;
  IF flagged > 0 THEN
    PERFORM redrive.count_rejections_1('over_ceiling', flagged);
  END IF;
  IF verdicts IS NULL THEN
    RETURN QUERY SELECT u.o::int, u.seq, 'created', NULL::text FROM unnest(dealt) WITH ORDINALITY u (seq, o);
    RETURN;
  END IF;
  PERFORM redrive.note_repeats_1(array_agg(u.seq ORDER BY u.o), array_agg(u.decided ORDER BY u.o), now_us,
                                  accept_2.path, accept_2.producer)
  FROM unnest(known, verdicts, calls) WITH ORDINALITY u (seq, decided, call, o)
  WHERE u.seq IS NOT NULL AND (u.decided = 'conflict' OR (u.decided = 'duplicate' AND u.call <> ALL (refused)))
  HAVING count(*) > 0;
  RETURN QUERY
  SELECT u.o::int, coalesce(x.seq, 0),
         CASE WHEN u.decided <> 'conflict' AND u.call = ANY (turned) THEN 'refused'
                WHEN u.decided = 'again' THEN 'created' ELSE u.decided END,
         whys[array_position(turned, u.call)]
  FROM unnest(verdicts, calls) WITH ORDINALITY u (decided, call, o)
  LEFT JOIN redrive.known_identities_1(ids) x ON x.o = u.o
  ORDER BY u.o;
END
$$;


CREATE FUNCTION redrive.add_members_1(of_batch bigint, jobs jsonb, handlers jsonb) RETURNS bigint
    LANGUAGE plpgsql
    AS $$
DECLARE
  members     record;
  added_count bigint;
BEGIN
  SELECT array_agg(m.seq ORDER BY m.ord) AS seqs, string_agg(decode(m.id, 'hex'), '' ORDER BY m.ord) AS ids,
         json_agg(handlers -> (m.ord - 1) ORDER BY m.ord) AS handlers,
         array_agg((NOT m.is_new)::int ORDER BY m.ord) AS adopted, array_agg(m.seq) FILTER (WHERE m.is_dead) AS dead_seqs
  INTO members
  FROM (SELECT min(j.ord) AS ord, max(j.seq) AS seq, (array_agg(j.id ORDER BY j.seq DESC))[1] AS id,
               bool_or(j.decided = 'created' AND j.seq = j.origin) AS is_new, bool_or(j.state = '4') AS is_dead
        FROM (SELECT (r ->> 0)::int, (r ->> 1)::bigint, r ->> 2, r ->> 4, r ->> 5, (r ->> 7)::bigint
              FROM jsonb_array_elements(jobs) r) j (ord, seq, decided, state, id, origin)
        GROUP BY j.origin) m;
  IF 1 = ANY (members.adopted) THEN
    IF (SELECT count(*) FROM (SELECT seq FROM redrive.delivery WHERE seq = ANY ((members.seqs)::text::bigint[]) ORDER BY seq FOR KEY SHARE) d) < cardinality(members.seqs)
       OR EXISTS (SELECT FROM unnest(members.dead_seqs) dead_seq, LATERAL (SELECT category FROM redrive.transition WHERE seq = (dead_seq)::bigint AND kind = 'corrected' OFFSET 0) c)
    THEN
      PERFORM redrive.reject_call_1('needs_steps');  -- an existing job has been deleted or corrected
    END IF;
  END IF;
  INSERT INTO redrive.batch_member (batch, seq, delivery_id, handler, is_shared)
SELECT (of_batch)::bigint, u.seq, substr((members.ids)::bytea, 16 * u.o::int - 15, 16), u.handler,
       CASE WHEN u.is_adopted = 1
            THEN (SELECT CASE count(*) WHEN 0 THEN 1 ELSE max(m.is_shared) END FROM redrive.batch_member m WHERE m.seq = u.seq) END
FROM ROWS FROM (unnest((members.seqs)::text::bigint[]), json_array_elements_text((members.handlers)::text::json), unnest((members.adopted)::text::int[]))
     WITH ORDINALITY u (seq, handler, is_adopted, o)
ORDER BY u.o
ON CONFLICT (seq, batch) DO NOTHING;
  GET DIAGNOSTICS added_count = ROW_COUNT;
  RETURN added_count;
END
$$;


CREATE FUNCTION redrive.add_selected_1(INOUT c redrive.claim, places tid[], seqs bigint[], limits text) RETURNS redrive.claim
    LANGUAGE plpgsql
    AS $$
DECLARE
  n     constant int := cardinality(places);
  rooms int[] := c.gate_rooms;
  used  int[] := c.gate_used;
  gate  bigint;
  at    int;
BEGIN
  c.selected := c.selected || places;
  c.room := c.room - n;
  IF limits IS NOT NULL THEN
    c.limited_seqs := c.limited_seqs || seqs;
    c.limited_limits := c.limited_limits || array_fill(limits, ARRAY[n]);
    FOREACH gate IN ARRAY string_to_array(limits, ',')::bigint[] LOOP
      at := array_position(c.gates, gate);
      rooms[at] := rooms[at] - n;
      used[at] := used[at] + n;
    END LOOP;
    c.gate_rooms := rooms;
    c.gate_used := used;
  END IF;
END
$$;


CREATE FUNCTION redrive.admit_1(of_seqs bigint[], of_calls integer[], now_us bigint) RETURNS TABLE(call integer, seq bigint, kind integer, name text, ceiling bigint, waiting bigint, needed bigint, room_us bigint, called text, opens_at bigint, measured boolean)
    LANGUAGE plpgsql STABLE SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    AS $$
#variable_conflict use_column
DECLARE
  line   record;                           -- the queue that a limit applies to: a handler, flow or tenant
  asks   record;
  before bigint;                           -- queue depth before this batch
  left_at bigint[] := '{}';                -- remaining capacity of each queue that rejects when full
  lines  jsonb[] := '{}';
  wants  jsonb := '[]';
  full_at int;
  closed bigint;
  forever constant bigint := 9223372036854775807;
BEGIN
  FOR line IN
    WITH new AS MATERIALIZED (
      SELECT u.call, u.seq, u.o, s.route, s.flow, s.share, d.handler, d.destination, d.tenant, d.envelope_version,
             s.hold = 1 AND (SELECT true FROM redrive.managed_endpoint e
                             WHERE e.destination_id = d.destination) IS TRUE AS endpoint_disabled
      FROM unnest(of_seqs, of_calls) WITH ORDINALITY u (seq, call, o)
      JOIN redrive.delivery_state s ON s.seq = u.seq JOIN redrive.delivery d ON d.seq = u.seq
    ), at AS (
      SELECT n.*, v.kind AS at_kind, v.name AS at_name
      FROM new n
      CROSS JOIN LATERAL (VALUES (1::smallint, n.handler), (2::smallint, n.destination), (3::smallint, n.tenant))
                         v (kind, name)
      WHERE v.kind = 2 OR NOT n.endpoint_disabled
    )
    SELECT g.kind::int AS kind, g.name, g.max_waiting, g.when_full, count(*) AS own, max(a.envelope_version) AS version,
           min(a.handler) AS handler, min(a.destination) AS destination, min(a.tenant) AS tenant, min(a.share) AS share,
           array_agg(DISTINCT a.route) AS routes,
           array_agg(a.seq ORDER BY a.o) AS seqs, array_agg(a.call ORDER BY a.o) AS calls
    FROM at a JOIN redrive.gate g ON g.kind = a.at_kind AND g.name = a.at_name AND g.max_waiting IS NOT NULL
    GROUP BY g.kind, g.name, g.max_waiting, g.when_full,
             CASE WHEN g.kind <> 3 THEN a.handler END, CASE WHEN g.kind <> 1 THEN a.tenant END
    ORDER BY g.kind DESC, g.name, min(a.o)
  LOOP
    before := redrive.waiting_1(
      CASE WHEN line.kind <> 3 THEN ARRAY(SELECT redrive.route_of(line.handler, v)
                                          FROM generate_series(greatest(1, line.version - 7), line.version) v
                                          UNION SELECT unnest(line.routes || redrive.pool_routes_1(line.handler))) END,
      CASE WHEN line.kind = 2 THEN ARRAY[line.share, 0] WHEN line.kind = 3 THEN ARRAY[line.share] END,
      CASE WHEN line.kind = 2 THEN ARRAY(SELECT redrive.flow_of(line.handler, v, line.destination, line.tenant)
                                         FROM generate_series(greatest(1, line.version - 7), line.version) v) END,
      line.max_waiting + line.own + 1) - line.own;
    IF line.kind = 3 OR (line.kind = 1 AND line.name = 'webhook') THEN
      before := before + redrive.webhooks_aside_1(CASE WHEN line.kind = 3 THEN line.tenant END,
                                                   CASE WHEN line.kind = 3 THEN line.share END,
                                                   line.max_waiting + 1 - before);
    END IF;
    CONTINUE WHEN before + line.own <= line.max_waiting;
    IF line.when_full = 1 THEN
      called := redrive.called_1(line.kind, line.name);
      RETURN QUERY
      SELECT NULL::int, u.seq, line.kind, line.name, line.max_waiting, before + u.o - 1, 1::bigint, NULL::bigint,
             admit_1.called, NULL::bigint, false
      FROM unnest(line.seqs) WITH ORDINALITY u (seq, o) WHERE before + u.o > line.max_waiting;
    ELSE
      left_at := array_append(left_at, line.max_waiting - before);
      lines := array_append(lines, to_jsonb(line));
      wants := wants || (SELECT jsonb_agg(jsonb_build_object('call', w.call, 'at', cardinality(lines), 'n', w.n))
                         FROM (SELECT c AS call, count(*) AS n FROM unnest(line.calls) c GROUP BY c) w);
    END IF;
  END LOOP;
  FOR asks IN
    SELECT w.call, array_agg(w.at ORDER BY w.at) AS ats, array_agg(w.n ORDER BY w.at) AS ns
    FROM jsonb_to_recordset(wants) w (call int, at int, n bigint) GROUP BY w.call ORDER BY w.call
  LOOP
    SELECT min(w.at) INTO full_at FROM unnest(asks.ats, asks.ns) w (at, n) WHERE left_at[w.at] < w.n;
    IF full_at IS NULL THEN
      FOR i IN 1..cardinality(asks.ats) LOOP
        left_at[asks.ats[i]] := left_at[asks.ats[i]] - asks.ns[i];
      END LOOP;
      CONTINUE;
    END IF;
    call := asks.call;
    seq := NULL;
    kind := (lines[full_at] ->> 'kind')::int;
    name := lines[full_at] ->> 'name';
    ceiling := (lines[full_at] ->> 'max_waiting')::bigint;
    waiting := ceiling - left_at[full_at];
    needed := asks.ns[array_position(asks.ats, full_at)];
    called := redrive.called_1(kind, name);
    room_us := NULL;
    opens_at := NULL;
    measured := false;
    IF needed <= ceiling THEN
      closed := (SELECT max(greatest(CASE WHEN g.pause IS NOT NULL THEN g.paused_until END, g.blocked_until))
                 FROM redrive.gate g
                 WHERE (g.kind, g.name) IN ((0, ''),
                                            (1, CASE WHEN admit_1.kind <> 3 THEN lines[full_at] ->> 'handler' END),
                                            (2, CASE WHEN admit_1.kind = 2 THEN admit_1.name END),
                                            (3, CASE WHEN admit_1.kind <> 1 THEN lines[full_at] ->> 'tenant' END)));
      IF closed IS DISTINCT FROM forever THEN
        room_us := redrive.room_in_1(CASE WHEN kind <> 1 THEN lines[full_at] ->> 'tenant' END,
                                      needed - left_at[full_at], now_us);
        measured := room_us IS NOT NULL;
      END IF;
      -- Without an estimate, allow time for every worker to poll again.
      room_us := coalesce(room_us, 5000000);
      IF closed > now_us AND closed < forever THEN
        opens_at := closed;
        room_us := least(3600000000, greatest(room_us, closed - now_us));
        measured := false;
      END IF;
    END IF;
    RETURN NEXT;
  END LOOP;
END
$$;


CREATE FUNCTION redrive.adopt_1(by_worker integer, lease_us bigint, since bigint) RETURNS TABLE(seq bigint, delivery_id bytea, handler text, tenant text, scope text, destination text, generation integer, attempt integer, max_attempts integer, deadline_at bigint, fence bigint, started_at bigint, leased_until bigint, deferrals integer, ambiguous boolean, envelope_version integer, content_type text, payload bytea, payload_hash bytea, policy_version bigint, event_id bytea, event_type text, occurred_at bigint, available_at bigint)
    LANGUAGE plpgsql
    AS $$
#variable_conflict use_column
DECLARE
  now_us bigint := greatest(redrive.clock_us(), since + 1);
  held   bigint[];
BEGIN
  held := ARRAY(
    SELECT s.seq FROM redrive.delivery_state s
    WHERE s.disposition <= 1
      AND (CASE WHEN s.disposition = 1 THEN s.leased_until ELSE s.deadline_at END) > now_us
      AND (CASE WHEN s.disposition = 1 THEN s.leased_until ELSE s.deadline_at END) <= now_us + 3600000000
      AND s.disposition = 1 AND s.leased_by = by_worker AND s.started_at > since
    FOR UPDATE SKIP LOCKED);
  now_us := greatest(redrive.clock_us(), since + 1);
  UPDATE redrive.delivery_state s
  SET leased_until = greatest(s.leased_until, now_us + lease_us)   -- the worker times the lease from this response
  WHERE s.seq = ANY (held) AND s.disposition + 0 = 1 AND s.leased_until > now_us;
  RETURN QUERY SELECT l.* FROM redrive.leases_1(held) l WHERE l.leased_until > now_us;
END
$$;


CREATE FUNCTION redrive.advance_turns_1(batch_size integer, offer_us bigint, expedited bigint[], OUT reviewed integer, OUT unblocked_routes bigint[], OUT is_contended boolean) RETURNS record
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET enable_hashjoin TO 'off'
    SET enable_mergejoin TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_sort TO 'off'
    SET enable_material TO 'off'
    SET jit TO 'off'
    SET plan_cache_mode TO 'force_generic_plan'
    SET lock_timeout TO '5s'
    AS $$
DECLARE
  now_us       bigint := redrive.clock_us();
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
  unblocked_routes := '{}';
  is_contended := false;
  IF expedited = '{}' AND (redrive.next_turn_review_1() <= now_us) IS NOT TRUE THEN
    RETURN;
  END IF;
  -- Become the only transaction that changes turns. The timeout limits the delay if its worker freezes.
  is_contended := NOT pg_try_advisory_xact_lock('redrive.order_turn'::regclass::oid::int, 0);
  IF is_contended THEN
    RETURN;
  END IF;
  PERFORM set_config('idle_in_transaction_session_timeout', '10s', true), redrive.refresh_plans_1();

  WITH wakeups AS (
    DELETE FROM redrive.order_wakeup
    WHERE ctid = ANY (ARRAY(SELECT ctid FROM redrive.order_wakeup ORDER BY wakeup LIMIT batch_size))
    RETURNING key_id
  )
  SELECT ARRAY(SELECT key_id FROM wakeups UNION ALL SELECT key_id FROM (SELECT t.key_id, (SELECT s.flow FROM redrive.delivery_state s WHERE s.seq = t.seq),
       (SELECT s.route FROM redrive.delivery_state s WHERE s.seq = t.seq)
FROM redrive.order_turn t WHERE t.review_at IS NOT NULL AND t.review_at <= (now_us)::bigint
ORDER BY t.review_at LIMIT (batch_size)::bigint) AS timers)
  INTO woken;
  now_us := redrive.clock_us();   -- after the outcomes that caused the wake-ups
  sequence_ids := ARRAY(SELECT DISTINCT key_id FROM unnest(woken) AS key_id WHERE key_id & 1 = 1);
  lock_ids := expedited;

  -- Sequences come first, because their first deliveries join locks.
  FOREACH is_sequence IN ARRAY ARRAY[true, false] LOOP
    IF is_sequence THEN
      CONTINUE WHEN sequence_ids = '{}';
      OPEN changes FOR WITH heads AS MATERIALIZED (
  SELECT k.value AS key_id,
         (SELECT (SELECT q.seq FROM redrive.order_queue q
                  WHERE q.seq BETWEEN t.seq AND t.seq AND q.key_id + 0 = t.key_id ORDER BY q.seq LIMIT 1)
          FROM redrive.order_turn t WHERE t.key_id = k.value) AS holder_seq,
         (SELECT q.seq FROM redrive.order_queue q WHERE q.key_id = k.value ORDER BY q.place, q.seq LIMIT 1) AS head_seq
  FROM unnest((sequence_ids)::text::bigint[]) AS k (value)
)
SELECT k.key_id,
       CASE WHEN holder.disposition = 0 AND holder.seq <> head.seq THEN holder.seq END AS revoked,
       head.seq AS holder,
       head.disposition = 0 AND head.blocked_at IS NOT NULL AS is_blocked,
       (SELECT m.key_id FROM redrive.order_member m
        WHERE m.seq BETWEEN head.seq AND head.seq AND m.key_id & 1 = 0 ORDER BY m.seq LIMIT 1) AS lock_id,
       NULL::bigint AS review_at,
       false AS demotes
FROM heads k
LEFT JOIN redrive.delivery_state holder ON holder.seq = k.holder_seq
LEFT JOIN redrive.delivery_state head ON head.seq = k.head_seq
WHERE holder.seq IS NULL
   OR (holder.disposition <> 1 AND holder.seq <> head.seq)
   OR (holder.disposition = 0 AND holder.blocked_at IS NOT NULL);
    ELSE
      lock_ids := ARRAY(SELECT DISTINCT key_id FROM unnest(woken || lock_ids) AS key_id WHERE key_id & 1 = 0);
      CONTINUE WHEN lock_ids = '{}';
      OPEN changes FOR WITH heads AS MATERIALIZED (
  SELECT k.value AS key_id, t.review_at,
         (SELECT q.seq FROM redrive.order_queue q
          WHERE q.seq BETWEEN t.seq AND t.seq AND q.key_id + 0 = k.value ORDER BY q.seq LIMIT 1) AS holder_seq,
         (SELECT q.seq FROM redrive.order_queue q
          WHERE q.key_id = k.value AND (SELECT s.hold IN (0, 3) FROM redrive.delivery_state s WHERE s.seq = q.seq)
          ORDER BY q.place, q.seq LIMIT 1) AS head_seq,
         (SELECT q.seq FROM redrive.order_queue q
          WHERE q.key_id = k.value ORDER BY q.place, q.seq LIMIT 1 OFFSET 1) IS NOT NULL AS is_contested
  FROM unnest((lock_ids)::text::bigint[]) AS k (value) LEFT JOIN redrive.order_turn t ON t.key_id = k.value
), offers AS (
  SELECT k.key_id, k.review_at, k.head_seq, k.is_contested, holder.seq AS holder_seq, holder.flow, holder.route,
         holder.seq IS NULL
           OR (holder.disposition = 0 AND holder.available_at > (now_us)::bigint AND holder.seq <> k.head_seq) AS goes_to_head,
         CASE WHEN holder.disposition <> 0 OR NOT k.is_contested THEN NULL
              WHEN k.key_id IN (SELECT e.value FROM unnest((expedited)::text::bigint[]) AS e (value)) THEN (now_us)::bigint
              ELSE least(greatest((now_us)::bigint, holder.available_at) + (offer_us)::bigint,
                         coalesce(k.review_at, 9223372036854775807)) END AS ends_at
  FROM heads k LEFT JOIN redrive.delivery_state holder ON holder.seq = k.holder_seq AND holder.hold + 0 = 0
), candidates AS MATERIALIZED (
  SELECT k.*, CASE WHEN k.goes_to_head THEN k.head_seq WHEN k.ends_at <= (now_us)::bigint THEN (
           SELECT q.seq FROM redrive.order_queue q
           WHERE q.key_id = k.key_id AND (SELECT s.hold = 3 AND (s.flow <> k.flow OR s.route <> k.route)
                                          FROM redrive.delivery_state s WHERE s.seq = q.seq)
           ORDER BY q.place, q.seq LIMIT 1) END AS candidate_seq
  FROM offers k
), decisions AS (
  SELECT k.*, k.goes_to_head OR candidate.available_at <= (now_us)::bigint AS passes,
         CASE WHEN k.is_contested THEN greatest((now_us)::bigint, candidate.available_at) + (offer_us)::bigint END AS new_offer_ends_at,
         CASE WHEN k.ends_at <= (now_us)::bigint THEN candidate.available_at ELSE k.ends_at END AS next_review_at
  FROM candidates k LEFT JOIN redrive.delivery_state candidate ON candidate.seq = k.candidate_seq
)
SELECT k.key_id,
       CASE WHEN k.passes THEN k.holder_seq END AS revoked,
       CASE WHEN k.passes THEN k.candidate_seq ELSE k.holder_seq END AS holder,
       k.passes AS is_blocked,
       NULL::bigint AS lock_id,
       CASE WHEN k.passes THEN k.new_offer_ends_at ELSE k.next_review_at END AS review_at,
       k.passes AND NOT k.goes_to_head AS demotes
FROM decisions k WHERE k.passes OR coalesce(k.next_review_at, 0) <> coalesce(k.review_at, 0);
    END IF;
    LOOP
      FETCH changes INTO change;
      EXIT WHEN NOT FOUND;
      IF change.revoked IS NOT NULL THEN
        UPDATE redrive.delivery_state
SET hold = CASE WHEN hold = 0 THEN 3 ELSE hold END, blocked_at = coalesce(blocked_at, (now_us)::bigint),
    deadline_at = deadline_at + CASE WHEN blocked_at IS NULL THEN 30000000000000000 ELSE 0 END
WHERE seq = ANY (ARRAY(
  SELECT (SELECT s.seq FROM redrive.delivery_state s WHERE s.seq = k.value AND s.disposition + 0 = 0 FOR UPDATE SKIP LOCKED)
  FROM unnest((ARRAY[change.revoked])::text::bigint[]) AS k (value)))
RETURNING seq INTO blocked_seq;
        IF blocked_seq IS NULL THEN
          postponed := postponed || change.key_id;
          CONTINUE;
        ELSIF is_sequence THEN
          WITH vacated AS (DELETE FROM redrive.order_queue
WHERE seq = ANY (ARRAY(SELECT k.value FROM unnest((ARRAY[change.revoked])::text::bigint[]) AS k (value))) AND key_id & 1 = 0
RETURNING key_id)
          SELECT lock_ids || ARRAY(SELECT key_id FROM vacated) INTO lock_ids;
        ELSIF change.demotes THEN
          UPDATE redrive.order_queue SET place = (now_us)::bigint + 1
WHERE key_id + 0 = (change.key_id)::bigint AND seq = ANY (ARRAY(
  SELECT q.seq FROM redrive.order_queue q
  WHERE q.key_id = (change.key_id)::bigint AND q.place <= (now_us)::bigint
    AND (SELECT s.flow = holder.flow AND s.route = holder.route
         FROM redrive.delivery_state s, redrive.delivery_state holder WHERE s.seq = q.seq AND holder.seq = (change.revoked)::bigint)
  FOR UPDATE SKIP LOCKED));
        END IF;
      END IF;
      IF change.holder IS NULL THEN
        DELETE FROM redrive.order_turn WHERE key_id = (change.key_id)::bigint;
        CONTINUE;
      END IF;
      INSERT INTO redrive.order_turn (key_id, seq, review_at) VALUES ((change.key_id)::bigint, (change.holder)::bigint, (change.review_at)::bigint)
ON CONFLICT (key_id) DO UPDATE SET seq = excluded.seq, review_at = excluded.review_at;
      CONTINUE WHEN change.is_blocked IS NOT TRUE;
      PERFORM FROM redrive.delivery_state s
      WHERE s.seq = change.holder AND s.disposition + 0 = 0 AND s.blocked_at IS NOT NULL FOR UPDATE SKIP LOCKED;
      IF NOT FOUND THEN
        postponed := postponed || change.key_id;
      ELSIF change.lock_id IS NULL THEN
        ready := ready || change.holder;
      ELSE
        INSERT INTO redrive.order_queue (seq, key_id, place)
SELECT s.seq, (change.lock_id)::bigint, s.available_at FROM redrive.delivery_state s WHERE s.seq = (change.holder)::bigint
ON CONFLICT DO NOTHING;
        lock_ids := lock_ids || change.lock_id;
      END IF;
    END LOOP;
    CLOSE changes;
  END LOOP;

  IF ready <> '{}' THEN
    WITH unblocked AS (UPDATE redrive.delivery_state
SET hold = CASE WHEN hold = 3 THEN 0 ELSE hold END, blocked_at = NULL,
    blocked_us = blocked_us + greatest(0, (now_us)::bigint - greatest(blocked_at, available_at)),
    available_at = available_at + greatest(0, (now_us)::bigint - greatest(blocked_at, available_at)),
    deadline_at = deadline_at + greatest(0, (now_us)::bigint - greatest(blocked_at, available_at)) - 30000000000000000
WHERE seq = ANY (ARRAY(SELECT k.value FROM unnest((ready)::text::bigint[]) AS k (value)))
  AND disposition + 0 = 0 AND blocked_at IS NOT NULL
RETURNING route) SELECT ARRAY(SELECT route FROM unblocked) INTO unblocked_routes;
  END IF;
  IF postponed <> '{}' THEN
    INSERT INTO redrive.order_wakeup (key_id) SELECT unnest((postponed)::text::bigint[]);
  END IF;
  reviewed := greatest(0, cardinality(woken) - cardinality(postponed));
END
$$;


CREATE FUNCTION redrive.alike_1(ids bytea, dealt bigint[], fresh bigint[], calls integer[], turned integer[]) RETURNS TABLE(call integer, like_at integer)
    LANGUAGE sql STABLE
    AS $$
  SELECT calls[b.o], min(array_position(turned, calls[a.o]))
  FROM unnest(dealt) WITH ORDINALITY a (seq, o)
  JOIN unnest(dealt) WITH ORDINALITY b (seq, o)
    ON substr(ids, 16 * b.o::int - 15, 16) = substr(ids, 16 * a.o::int - 15, 16)
  WHERE a.seq = ANY (fresh) AND calls[a.o] = ANY (turned) AND calls[b.o] <> ALL (turned)
  GROUP BY 1
$$;


CREATE FUNCTION redrive.asked_anew_1(k_done boolean[], k_route bigint[], k_lane integer[], of_route bigint, of_lane integer) RETURNS boolean[]
    LANGUAGE plpgsql IMMUTABLE
    AS $$
BEGIN
  RETURN (SELECT coalesce(array_agg(k.done OR (k.route = of_route AND k.lane = of_lane) ORDER BY k.o), '{}')
          FROM unnest(k_done, k_route, k_lane) WITH ORDINALITY k (done, route, lane, o));
END
$$;


CREATE FUNCTION redrive.attempt_id(delivery_id bytea, fence bigint) RETURNS bytea
    LANGUAGE sql IMMUTABLE PARALLEL SAFE
    AS $$
  SELECT redrive.derive('attempt', redrive.item('b', delivery_id) ||
                                    redrive.item('i', decode(fence::text, 'escape')))
$$;


CREATE FUNCTION redrive.bad_input(what text, advice text DEFAULT NULL::text) RETURNS void
    LANGUAGE plpgsql
    AS $$
BEGIN
  IF advice IS NULL THEN
    RAISE EXCEPTION 'redrive: %', what USING ERRCODE = 'invalid_parameter_value';
  END IF;
  RAISE EXCEPTION 'redrive: %', what USING ERRCODE = 'invalid_parameter_value', HINT = advice;
END
$$;


CREATE FUNCTION redrive.bare(value json) RETURNS text
    LANGUAGE sql STABLE STRICT PARALLEL SAFE
    AS $$
  SELECT btrim(value::text, ' ' || chr(9) || chr(10) || chr(13))
$$;


CREATE FUNCTION redrive.batch_of(items json, known text[]) RETURNS TABLE(n integer, place text, members text[], vals json[])
    LANGUAGE plpgsql
    AS $$
DECLARE
  safe   json;
  hidden text;
BEGIN
  SELECT w.safe, w.hidden INTO safe, hidden FROM redrive.without_nul(items, 'items') AS w;
  IF safe IS NULL OR json_typeof(safe) <> 'array' THEN
    PERFORM redrive.bad_input('items must be an array', 'pass an array of objects');
  END IF;
  FOR n, members, vals IN
    SELECT a.o, array_agg(e.key), array_agg(CASE hidden WHEN '' THEN e.value
                                            ELSE replace(e.value::text, hidden, chr(92) || 'u0000')::json END)
    FROM json_array_elements(safe) WITH ORDINALITY AS a(item, o)
    LEFT JOIN LATERAL json_each(CASE json_typeof(a.item) WHEN 'object' THEN a.item END) AS e ON true
    GROUP BY a.o ORDER BY a.o
  LOOP
    place := 'item ' || n || ': ';
    IF members = '{NULL}' THEN
      PERFORM redrive.bad_input(place || 'expected a non-empty object',
                                 'the fields are ' || array_to_string(known, ', '));
    ELSIF NOT members <@ known THEN
      PERFORM redrive.bad_input(place || 'unknown field', 'the fields are ' ||
                                 array_to_string(known, ', '));
    ELSIF (SELECT count(DISTINCT m) FROM unnest(members) AS m) < cardinality(members) THEN
      PERFORM redrive.bad_input(place || 'duplicate field');
    END IF;
    RETURN NEXT;
  END LOOP;
END
$$;


CREATE FUNCTION redrive.body_of(payload json, body bytea, is_json boolean, place text) RETURNS bytea
    LANGUAGE plpgsql
    AS $$
DECLARE
  value json;
BEGIN
  IF (payload IS NULL) = (body IS NULL) THEN
    PERFORM redrive.bad_input(place || 'exactly one of payload and body is required',
                               'use payload for a JSON value, or body for raw bytes');
  ELSIF payload IS NOT NULL THEN
    RETURN redrive.utf8(redrive.canonical_json(payload, place || 'the payload'));
  ELSIF is_json THEN
    BEGIN
      value := convert_from(body, 'UTF8')::json;
    EXCEPTION WHEN character_not_in_repertoire OR invalid_text_representation OR statement_too_complex THEN
      PERFORM redrive.bad_input(place || 'the body is not JSON in UTF-8', 'send JSON, or set another content_type');
    END;
    PERFORM redrive.canonical_json(value, place || 'the body', false);
  END IF;
  RETURN body;
END
$$;


CREATE FUNCTION redrive.bytes_of(member json, param text) RETURNS bytea
    LANGUAGE plpgsql IMMUTABLE
    AS $$
BEGIN
  IF member IS NULL OR json_typeof(member) = 'null' THEN
    RETURN NULL;
  ELSIF json_typeof(member) <> 'string' THEN
    PERFORM redrive.bad_input(param || ' must be a string', 'use payload to send a JSON value');
  END IF;
  RETURN redrive.json_string_bytes(redrive.bare(member), param);
END
$$;


CREATE FUNCTION redrive.called_1(of_kind integer, of_name text) RETURNS text
    LANGUAGE sql STABLE
    AS $$
  SELECT coalesce((SELECT d.name FROM redrive.destination d WHERE of_kind = 2 AND d.destination_id = of_name), of_name)
$$;


CREATE FUNCTION redrive.canonical_float(token text, what text) RETURNS text
    LANGUAGE plpgsql
    SET extra_float_digits TO '1'
    AS $_$
DECLARE
  sign   text := CASE WHEN left(token, 1) = '-' THEN '-' ELSE '' END;
  number float8;
  shown  text;
  digits text;
  power  numeric;
  shift  integer;                          -- the number equals 0.digits * 10^shift
BEGIN
  BEGIN
    number := abs(token::float8);
  EXCEPTION WHEN numeric_value_out_of_range THEN
    -- Distinguish underflow from overflow by the position of the first significant digit.
    SELECT ltrim(m[1], '0'), coalesce(m[2], ''), coalesce(m[3], '0')::numeric INTO shown, digits, power
    FROM regexp_match(token, '^-?([0-9]+)(?:[.]([0-9]+))?(?:[eE]([-+]?[0-9]+))?$') AS m;
    IF power + (CASE shown WHEN '' THEN length(ltrim(digits, '0')) - length(digits) ELSE length(shown) END) < 0 THEN
      RETURN sign || '0.0';
    END IF;
    PERFORM redrive.bad_input(what || ' contains a number that is not finite as a double', 'pass it as a string');
  END;
  IF number = 0 THEN
    RETURN sign || '0.0';
  END IF;
  shown := number::text;
  -- From 1e40 up, no 17-digit decimal is exactly halfway: the required power of five does not fit in a double.
  IF number < 1e40 AND length(ltrim(translate(split_part(shown, 'e', 1), '.', ''), '0')) > 15 THEN
    IF number::numeric::float8 = number THEN    -- the cast to numeric keeps 15 digits
      shown := number::numeric::text;
    ELSE
      digits := rtrim(ltrim(translate(split_part(shown, 'e', 1), '.', ''), '0'), '0');
      IF length(digits) = 17 AND shown ~ 'e' THEN
        digits := (digits::numeric / 10)::numeric(17, 0)::text;
        digits := left(digits, 1) || '.' || substr(digits, 2) || 'e' || split_part(shown, 'e', 2);
        IF digits::float8 = number THEN
          shown := digits;
        END IF;
      END IF;
    END IF;
  END IF;
  digits := split_part(shown, 'e', 1);
  shift := length(split_part(digits, '.', 1)) + coalesce(nullif(split_part(shown, 'e', 2), '')::integer, 0);
  digits := translate(digits, '.', '');
  shift := shift - (length(digits) - length(ltrim(digits, '0')));
  digits := rtrim(ltrim(digits, '0'), '0');
  IF shift BETWEEN -3 AND 16 THEN
    RETURN sign || CASE
      WHEN shift <= 0 THEN '0.' || repeat('0', -shift) || digits
      WHEN shift >= length(digits) THEN rpad(digits, shift, '0') || '.0'
      ELSE left(digits, shift) || '.' || substr(digits, shift + 1) END;
  END IF;
  RETURN sign || left(digits, 1) || CASE WHEN length(digits) > 1 THEN '.' || substr(digits, 2) ELSE '' END
    || 'e' || CASE WHEN shift > 0 THEN '+' ELSE '-' END
    || lpad(abs(shift - 1)::text, greatest(2, length(abs(shift - 1)::text)), '0');
END
$_$;


CREATE FUNCTION redrive.canonical_json(value json, what text DEFAULT 'the payload'::text, unique_keys boolean DEFAULT true) RETURNS text
    LANGUAGE plpgsql
    AS $$
DECLARE
  safe   json;
  hidden text;
  result text;
BEGIN
  IF value IS NULL THEN
    RETURN 'null';
  END IF;
  SELECT w.safe, w.hidden INTO safe, hidden FROM redrive.without_nul(value, what) AS w;
  result := redrive.canonical_value(safe, 0, hidden, unique_keys, what);
  RETURN CASE hidden WHEN '' THEN result ELSE replace(result, hidden, chr(92) || 'u0000') END;
END
$$;


CREATE FUNCTION redrive.canonical_value(value json, depth integer, hidden text, unique_keys boolean, what text) RETURNS text
    LANGUAGE plpgsql
    AS $_$
DECLARE
  token  text := redrive.bare(value);
  slash  text := chr(92);
  result text;
  keys   bigint;
  names  bigint;
BEGIN
  CASE left(token, 1)
    WHEN '"' THEN
      RETURN CASE WHEN strpos(token, slash) = 0 THEN token ELSE to_json(token::json #>> '{}')::text END;
    WHEN 't', 'f', 'n' THEN
      RETURN token;
    WHEN '{', '[' THEN
      IF depth >= 64 THEN
        PERFORM redrive.bad_input(what || ' is nested deeper than 64 levels', 'flatten it, or send a reference to it');
      END IF;
      -- Handle simple scalars inline, because a function call for each would dominate the cost.
      IF left(token, 1) = '[' THEN
        SELECT string_agg(CASE WHEN strpos(v, slash) = 0 AND v ~ '^("|t|f|n|[1-9][0-9]{0,99}$)' THEN v
                               ELSE redrive.canonical_value(v::json, depth + 1, hidden, unique_keys, what) END,
                          ',' ORDER BY n)
        INTO result
        FROM json_array_elements(value) WITH ORDINALITY AS a(j, n), LATERAL (SELECT redrive.bare(j)) AS b(v);
        RETURN '[' || coalesce(result, '') || ']';
      END IF;
      SELECT string_agg(to_json(k)::text || ':' ||
                        CASE WHEN strpos(v, slash) = 0 AND v ~ '^("|t|f|n|[1-9][0-9]{0,99}$)' THEN v
                             ELSE redrive.canonical_value(v::json, depth + 1, hidden, unique_keys, what) END,
                        ',' ORDER BY decode(replace(replace(k, slash, slash || slash), hidden, slash || '000'),
                                            'escape')),
             count(*), count(DISTINCT k COLLATE "C")
      INTO result, keys, names
      FROM json_each(value) AS e(k, j), LATERAL (SELECT redrive.bare(j)) AS b(v);
      IF names < keys AND unique_keys THEN
        PERFORM redrive.bad_input(what || ' contains an object with a duplicate key',
                                   'remove the duplicate: JSON parsers disagree on which value to keep');
      END IF;
      RETURN '{' || coalesce(result, '') || '}';
    ELSE
      IF token ~ '[.eE]' THEN
        RETURN redrive.canonical_float(token, what);
      END IF;
      -- 8192 bits.
      IF length(token) > 2466 AND length(ltrim(token, '-')) > 2466 THEN
        PERFORM redrive.bad_input(what || ' contains an integer with too many digits', 'pass it as a string');
      END IF;
      RETURN CASE token WHEN '-0' THEN '0' ELSE token END;
  END CASE;
END
$_$;


CREATE FUNCTION redrive.ceilings_1() RETURNS boolean
    LANGUAGE plpgsql STABLE SECURITY DEFINER
    AS $$
BEGIN
  RETURN EXISTS (SELECT 1 FROM redrive.gate g WHERE g.max_waiting IS NOT NULL);
END
$$;


CREATE FUNCTION redrive.charge_1(now_us bigint, g_gates bigint[], g_used integer[], p_seq bigint[], p_limits text[], OUT probes bigint[]) RETURNS bigint[]
    LANGUAGE plpgsql
    AS $$
#variable_conflict use_column
BEGIN
  UPDATE redrive.gate x SET tat_ns = greatest(x.tat_ns, now_us * 1000) + u.used * x.interval_ns
  FROM unnest(g_gates, g_used) u (gate, used)
  WHERE x.gate = u.gate AND u.used > 0 AND x.interval_ns IS NOT NULL;
  INSERT INTO redrive.permit (gate, seq, fence)
  SELECT x.gate, s.seq, s.fence
  FROM unnest(p_seq, p_limits) r (seq, limits)
  CROSS JOIN LATERAL unnest(string_to_array(r.limits, ',')) l (gate)
  JOIN redrive.gate x ON x.gate = l.gate::bigint AND x.concurrency IS NOT NULL
  JOIN redrive.delivery_state s ON s.seq = r.seq AND s.disposition + 0 = 1
  ORDER BY x.gate, s.seq
  ON CONFLICT (gate, seq) DO UPDATE SET fence = excluded.fence, given_away = 0;
  WITH probe AS (
    UPDATE redrive.gate x
    SET breaker = 2, breaker_since = CASE WHEN x.breaker = 2 THEN x.breaker_since ELSE now_us END,
        breaker_until = s.leased_until, probe_seq = s.seq, probe_fence = s.fence
    FROM unnest(p_seq, p_limits) r (seq, limits)
    CROSS JOIN LATERAL unnest(string_to_array(r.limits, ',')) l (gate)
    JOIN redrive.delivery_state s ON s.seq = r.seq AND s.disposition + 0 = 1
    WHERE x.gate = l.gate::bigint AND x.breaker > 0
    RETURNING x.kind, x.name, s.seq, s.leased_until
  ), told AS (
    INSERT INTO redrive.gate_event (at, until_at, kind, name, what, why)
    SELECT now_us, p.leased_until, p.kind, p.name, 'half_open', 'cooldown ended: sending a trial delivery'
    FROM probe p
  )
  SELECT coalesce(array_agg(p.seq), '{}') INTO probes FROM probe p;
END
$$;


CREATE FUNCTION redrive.check_environment(env text) RETURNS void
    LANGUAGE plpgsql
    AS $$
DECLARE
  known redrive.ledger;
BEGIN
  SELECT l.* INTO known FROM redrive.ledger l;
  IF env = known.environment || '@' || known.created_at OR env = known.environment OR env IS NULL THEN
    RETURN;
  ELSIF split_part(env, '@', 1) = known.environment THEN
    RAISE EXCEPTION 'the connection is to another ledger of environment "%"', known.environment USING ERRCODE = 'RD003';
  END IF;
  RAISE EXCEPTION 'the ledger belongs to environment "%", not "%"', known.environment, split_part(env, '@', 1)
    USING ERRCODE = 'RD002';
END
$$;


CREATE FUNCTION redrive.check_event_type(value text, param text) RETURNS void
    LANGUAGE plpgsql IMMUTABLE
    AS $_$
BEGIN
  PERFORM redrive.check_label(value, param);
  IF value COLLATE "C" !~ '^[A-Za-z0-9_-]+([.][A-Za-z0-9_-]+)*$' THEN
    PERFORM redrive.bad_input(param || ' must be segments of ASCII letters, digits, _ and - joined by full stops',
                               'for example order.paid');
  END IF;
END
$_$;


CREATE FUNCTION redrive.check_label(value text, param text) RETURNS void
    LANGUAGE plpgsql IMMUTABLE
    AS $_$
DECLARE
  spaces   text := '[ ' || chr(160) || chr(5760) || chr(8192) || '-' || chr(8202) || chr(8239) || chr(8287)
                        || chr(12288) || ']';
  controls text := '[' || chr(1) || '-' || chr(31) || chr(127) || '-' || chr(159) || chr(8232) || '-' || chr(8238)
                       || chr(8294) || '-' || chr(8297) || ']';
BEGIN
  IF value COLLATE "C" ~ '^[A-Za-z0-9_.:-]{1,200}$' THEN
    RETURN;
  ELSIF value IS NULL OR value = '' THEN
    PERFORM redrive.bad_input(param || ' must not be empty', 'use 1 to 200 characters');
  ELSIF length(value) > 200 THEN
    PERFORM redrive.bad_input(param || ' is longer than 200 characters', 'use 1 to 200 characters');
  ELSIF value COLLATE "C" ~ controls THEN
    PERFORM redrive.bad_input(param || ' contains a control character', 'remove the control character');
  ELSIF value COLLATE "C" ~ ('^' || spaces || '|' || spaces || '$') THEN
    PERFORM redrive.bad_input(param || ' begins or ends with white space', 'trim it');
  END IF;
END
$_$;


CREATE FUNCTION redrive.check_parked_1(of_routes bigint[], now_us bigint) RETURNS void
    LANGUAGE plpgsql
    AS $$
DECLARE
  targets bigint[];
  f       record;
  head    bigint;
  wait    record;
BEGIN
  IF NOT redrive.try_parking_lock_1() THEN
    RETURN;
  END IF;
  WITH consumed AS (
    DELETE FROM redrive.parking_wakeup w
    WHERE w.ctid = ANY (ARRAY(SELECT x.ctid FROM redrive.parking_wakeup x ORDER BY x.target LIMIT 1000))
    RETURNING w.target)
  SELECT array_agg(w.target) INTO targets FROM consumed w;
  IF targets IS NOT NULL THEN
    UPDATE redrive.parked_flow x SET check_at = now_us WHERE x.scope = ANY (targets) AND x.check_at + 0 > now_us;
    UPDATE redrive.parked_flow x SET check_at = now_us WHERE x.flow = ANY (targets) AND x.check_at + 0 > now_us;
  END IF;

  FOR f IN SELECT x.* FROM unnest(of_routes) r (route) CROSS JOIN generate_series(0, 2) a (awaits) CROSS JOIN LATERAL (
             SELECT x.* FROM redrive.parked_flow x WHERE x.route = r.route AND x.awaits = a.awaits AND x.check_at <= now_us
             ORDER BY x.check_at LIMIT 256) x LOOP
    head := (SELECT s.seq FROM redrive.delivery_state s
             WHERE s.disposition = 0 AND s.parked AND s.route = f.route AND s.lane = f.lane AND s.share = f.share
               AND s.flow = f.flow
             ORDER BY s.priority, s.available_at, s.seq LIMIT 1);
    IF head IS NULL THEN
      DELETE FROM redrive.parked_flow x WHERE x.flow = f.flow AND x.lane = f.lane;
      CONTINUE;
    END IF;
    wait := redrive.longest_wait_1(head, now_us);
    IF wait.awaits IS NULL THEN
      -- Try again soon if the deliveries are locked. Otherwise, the next check is only a safeguard.
      wait.awaits := 0;
      wait.check_at := now_us + CASE WHEN redrive.unpark_1(f, 1, 0) = 0 THEN 100000 ELSE 60000000 END;
    END IF;
    UPDATE redrive.parked_flow x SET scope = wait.scope, awaits = wait.awaits, check_at = wait.check_at
    WHERE x.flow = f.flow AND x.lane = f.lane;
  END LOOP;
END
$$;


CREATE FUNCTION redrive.check_size(bytes bigint, what text) RETURNS void
    LANGUAGE plpgsql STABLE
    AS $$
DECLARE
  most bigint := coalesce(nullif(current_setting('redrive.max_payload_bytes', true), '')::bigint, 1048576);
BEGIN
  IF bytes > most THEN
    PERFORM redrive.bad_input(what || ' is ' || bytes || ' bytes, the limit is ' || most,
      'send a reference to the data, or raise the setting redrive.max_payload_bytes');
  END IF;
END
$$;


CREATE FUNCTION redrive.check_slug(value text, param text) RETURNS void
    LANGUAGE plpgsql IMMUTABLE
    AS $_$
BEGIN
  IF value COLLATE "C" ~ '^[A-Za-z0-9_][A-Za-z0-9_.:-]{0,199}$' THEN
    RETURN;
  END IF;
  PERFORM redrive.check_label(value, param);
  PERFORM redrive.bad_input(param || ' is not a valid name',
    'use only ASCII letters, digits and _ . : -, starting with a letter, digit or _');
END
$_$;


CREATE FUNCTION redrive.claimed_promptly_1(of_routes bigint[], contended boolean) RETURNS bigint
    LANGUAGE plpgsql STABLE
    AS $$
BEGIN
  RETURN (SELECT CASE WHEN n.routes[1] = ANY (of_routes) AND (n.dispositions[1] <> 0 OR contended)
                           AND n.dispositions[2] > 1 THEN n.seq END
          FROM (SELECT max(s.seq), array_agg(s.route), array_agg(s.disposition)
                FROM (SELECT s.seq, s.route, s.disposition FROM redrive.delivery_state s
                      ORDER BY s.seq DESC LIMIT 2) s) n (seq, routes, dispositions));
END
$$;


CREATE FUNCTION redrive.clock_us() RETURNS bigint
    LANGUAGE sql PARALLEL SAFE
    AS $$
  SELECT coalesce(nullif(current_setting('redrive.now', true), '')::bigint,
                  (extract(epoch FROM clock_timestamp()) * 1000000)::bigint)
$$;


CREATE FUNCTION redrive.close_1(by_worker integer, of_seqs bigint[], fences bigint[], generations integer[], numbers integer[], starts bigint[], put_off integer[], durations bigint[], as_outcome text, as_category text, as_status integer, as_flags integer, as_disposition integer) RETURNS bigint[]
    LANGUAGE sql
    AS $$
  SELECT redrive.close_2(by_worker, of_seqs, fences, generations, numbers, starts, put_off, durations, as_outcome,
                          as_category, as_status, as_flags, as_disposition)
$$;


CREATE FUNCTION redrive.close_2(by_worker integer, of_seqs bigint[], fences bigint[], generations integer[], numbers integer[], starts bigint[], put_off integer[], durations bigint[], as_outcome text, as_category text, as_status integer, as_flags integer, as_disposition integer) RETURNS bigint[]
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET enable_hashjoin TO 'off'
    SET enable_mergejoin TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '100ms'
    AS $$
DECLARE
  now_us bigint := redrive.clock_us();
  done   bigint[];
BEGIN
  WITH ended AS (
    UPDATE redrive.delivery_state s
    SET disposition = as_disposition, leased_by = NULL, leased_until = NULL, started_at = NULL, deferrals = 0,
        own_faults = 0, ambiguous = 0, last_category = as_category
    FROM unnest(of_seqs, fences, generations, numbers, starts, put_off, durations)
         c (seq, fence, generation, number, started_at, deferrals, duration)
    -- disposition + 0 stops the planner from preferring the index of live rows to the primary key.
    WHERE s.seq = c.seq AND s.fence = c.fence AND s.started_at = c.started_at AND s.disposition + 0 = 1
      AND s.leased_until > now_us
    RETURNING c.seq, c.fence, c.generation, c.number, c.started_at, c.deferrals, c.duration
  ), recorded AS (
    INSERT INTO redrive.attempt (seq, fence, started_at, ended_at, duration, generation, number, worker, status,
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


CREATE FUNCTION redrive.close_failures_1(by_worker integer, of_seqs bigint[], fences bigint[], starts bigint[], put_off integer[], durations bigint[], delays bigint[], excerpts json, messages json, as_outcome text, as_category text, as_status integer, as_retry_after bigint, as_flags integer, as_location text, as_ambiguous integer, as_cause text, as_policy bigint, OUT done bigint[], OUT now_us bigint) RETURNS record
    LANGUAGE sql
    AS $$
  SELECT f.done, f.now_us
  FROM redrive.close_failures_3(by_worker, of_seqs, fences, starts, put_off, durations, delays, excerpts, messages,
                                 as_outcome, as_category, as_status, as_retry_after, as_flags, as_location,
                                 as_ambiguous, as_cause, as_policy, NULL, NULL) f
$$;


CREATE FUNCTION redrive.close_failures_3(by_worker integer, of_seqs bigint[], fences bigint[], starts bigint[], put_off integer[], durations bigint[], delays bigint[], excerpts json, messages json, as_outcome text, as_category text, as_status integer, as_retry_after bigint, as_flags integer, as_location text, as_ambiguous integer, as_cause text, as_policy bigint, as_frames text, as_stack bigint, OUT done bigint[], OUT now_us bigint) RETURNS record
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET enable_hashjoin TO 'off'
    SET enable_mergejoin TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET plan_cache_mode TO 'force_generic_plan'
    SET lock_timeout TO '100ms'
    AS $$
DECLARE
  retry boolean := as_cause IS NULL;
BEGIN
  PERFORM redrive.refresh_plans_1();
  now_us := redrive.clock_us();
  WITH ended AS (
    UPDATE redrive.delivery_state s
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
    RETURNING c.*, s.generation, s.attempt, greatest(now_us, c.started_at) AS ended_at
  ), attempts AS (
    INSERT INTO redrive.attempt (seq, fence, generation, number, worker, started_at, ended_at, duration, outcome,
                                  category, status, retry_after, next_at, deferrals, flags, excerpt, location, message,
                                  stack)
    SELECT e.seq, e.fence, e.generation, e.attempt, by_worker, e.started_at, e.ended_at, e.duration, as_outcome,
           as_category, as_status, as_retry_after, CASE WHEN retry THEN now_us + e.delay END, e.deferrals, as_flags,
           e.excerpt, as_location, e.message, as_stack
    FROM ended e
  ), dead_letters AS (
    INSERT INTO redrive.dead_letter (seq, generation, handler, tenant, scope, destination, cause, category, attempts,
                                      first_at, last_at, ambiguous, policy_version, died_at)
    SELECT e.seq, e.generation, d.handler, d.tenant, d.scope, d.destination, as_cause, as_category, earlier.attempts + 1,
           least(earlier.first_at, e.started_at), greatest(earlier.last_at, e.ended_at), as_ambiguous, as_policy, now_us
    FROM ended e,
         LATERAL (SELECT d.handler, d.tenant, d.scope, d.destination FROM redrive.delivery d
                  WHERE d.seq = e.seq LIMIT 1) d,
         LATERAL (SELECT count(*), min(a.started_at), max(a.ended_at) FROM redrive.attempt a
                  WHERE e.fence > 1 AND a.seq = e.seq AND a.generation = e.generation) earlier (attempts, first_at, last_at)
    WHERE NOT retry
  )
  SELECT coalesce(array_agg(e.seq), '{}') INTO done FROM ended e;
  IF as_stack IS NOT NULL AND done <> '{}' THEN  -- see the statement stack_store
    INSERT INTO redrive.error_stack (stack, frames, seq, used_at)
    SELECT as_stack, as_frames, done[cardinality(done)], now_us
    WHERE NOT EXISTS (SELECT 1 FROM redrive.error_stack WHERE stack = as_stack AND used_at > now_us - 3600000000)
    ON CONFLICT (stack) DO UPDATE SET seq = excluded.seq, used_at = excluded.used_at;
  END IF;
END
$$;


CREATE FUNCTION redrive.count_rejections_1(of_code text, many bigint) RETURNS void
    LANGUAGE sql
    AS $$
  INSERT INTO redrive.rejection AS r (code, session, count) VALUES (of_code, pg_backend_pid(), many)
  ON CONFLICT (code, session) DO UPDATE SET count = r.count + excluded.count
$$;


CREATE FUNCTION redrive.credited_deadline_1(job record, max_age_us bigint, pauses json, now_us bigint) RETURNS bigint
    LANGUAGE plpgsql
    AS $$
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


CREATE FUNCTION redrive.dead_entries_1(of_index regclass) RETURNS bigint
    LANGUAGE sql
    AS $$
  SELECT pg_stat_get_xact_tuples_returned(of_index) - pg_stat_get_xact_tuples_fetched(of_index)
$$;


CREATE FUNCTION redrive.deal_1(f_share bigint[], f_weight integer[], f_state integer[], last_share bigint, left_over integer, amount integer, least_turn integer, whole boolean, plain boolean, OUT f_turn integer[], OUT f_quota integer[], OUT then_share bigint, OUT then_left integer) RETURNS record
    LANGUAGE plpgsql
    AS $$
DECLARE
  n int := cardinality(f_share);
  shares bigint[] := '{}'; weights int[] := '{}'; flows int[] := '{}'; turns int[] := '{}'; own int[]; nth int[] := '{}';
  total bigint := 0; rounds int; rest int; more int; k int; resumed boolean := left_over > 0 AND f_share[1] = last_share;
BEGIN
  IF plain AND NOT resumed THEN
    rounds := CASE WHEN whole THEN amount / n ELSE least_turn END;
    rest := CASE WHEN whole THEN amount % n ELSE 0 END;
    f_quota := array_fill(rounds + 1, ARRAY[rest]) || array_fill(rounds, ARRAY[n - rest]);
    f_turn := f_quota;
    then_share := CASE WHEN whole THEN f_share[CASE WHEN rest > 0 THEN rest ELSE n END] END;
    then_left := CASE WHEN whole THEN 0 END;
    RETURN;
  END IF;
  own := array_fill(0, ARRAY[n]);
  FOR i IN 1 .. n LOOP
    CONTINUE WHEN f_state[i] >= 2;
    k := cardinality(shares);
    IF k = 0 OR shares[k] <> f_share[i] THEN
      shares := shares || f_share[i];
      weights := weights || coalesce(f_weight[i], 1);
      flows := flows || 0;
      turns := turns || 0;
      k := k + 1;
      total := total + weights[k];
    END IF;
    flows[k] := flows[k] + 1;
    own[i] := k;
    nth[i] := flows[k];
  END LOOP;
  f_turn := array_fill(0, ARRAY[n]);
  f_quota := f_turn;
  IF shares = '{}' THEN
    RETURN;
  END IF;
  resumed := left_over > 0 AND shares[1] = last_share;
  IF NOT whole THEN
    FOR i IN 1 .. cardinality(shares) LOOP
      turns[i] := least_turn * weights[i];
    END LOOP;
    turns[1] := CASE WHEN resumed THEN left_over ELSE turns[1] END;
  ELSIF resumed AND amount <= left_over THEN
    turns[1] := amount;
    then_share := last_share;
    then_left := left_over - amount;
  ELSE
    turns[1] := CASE WHEN resumed THEN left_over ELSE 0 END;
    rounds := (amount - turns[1]) / total;
    rest := (amount - turns[1]) % total;
    then_share := shares[CASE WHEN resumed THEN 1 ELSE cardinality(shares) END];
    then_left := 0;
    FOR i IN 1 .. cardinality(shares) LOOP
      k := CASE WHEN NOT resumed THEN i WHEN i = cardinality(shares) THEN 1 ELSE i + 1 END;
      more := least(weights[k], rest);
      turns[k] := turns[k] + rounds * weights[k] + more;
      IF more > 0 THEN
        then_share := shares[k];
        then_left := weights[k] - more;
        rest := rest - more;
      END IF;
    END LOOP;
  END IF;
  FOR i IN 1 .. n LOOP
    k := own[i];
    IF k > 0 THEN
      f_turn[i] := turns[k];
      f_quota[i] := turns[k] / flows[k] + (nth[i] <= turns[k] % flows[k])::int;
    END IF;
  END LOOP;
END
$$;


CREATE FUNCTION redrive.deliveries_of_1(events bigint[]) RETURNS TABLE(event_seq bigint, seq bigint, delivery_id bytea)
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET plan_cache_mode TO 'force_custom_plan'
    SET jit TO 'off'
    AS $$
BEGIN
  RETURN QUERY
  SELECT d.event_seq, d.seq, d.delivery_id FROM redrive.delivery d
  WHERE d.event_seq = ANY (events)
    -- Leave out resends. Only they are queued after their event, and producers may lack the right to read transition.
    AND d.first_queued_at = (SELECT e.accepted_at FROM redrive.event e WHERE e.event_seq = d.event_seq);
END
$$;


CREATE FUNCTION redrive.delivery_id(handler text, tenant text, key bytea) RETURNS bytea
    LANGUAGE sql IMMUTABLE PARALLEL SAFE
    AS $$
  SELECT redrive.derive('delivery', redrive.item('s', redrive.utf8(handler)) ||
                                     redrive.item('s', redrive.utf8(tenant)) || key)
$$;


CREATE FUNCTION redrive.delivery_of(handler text, payload json, key json, tenant text, scope text, destination text, delay interval, at timestamp with time zone, priority integer, policy json, place text, OUT kind text, OUT key_shown text, OUT id bytea, OUT hash bytea, OUT body bytea, OUT policy_version bigint, OUT spec text) RETURNS record
    LANGUAGE plpgsql
    AS $$
#variable_conflict use_variable
DECLARE
  envelope     integer := 1;
  max_attempts integer;
  max_age      bigint;
  due          bigint;
  wait         bigint := 0;
BEGIN
  PERFORM redrive.check_slug(handler, place || 'handler');
  PERFORM redrive.check_label(tenant, place || 'tenant');
  IF scope IS NOT NULL THEN
    PERFORM redrive.check_label(scope, place || 'scope');
  END IF;
  destination := coalesce(destination, '');
  IF destination <> '' THEN
    PERFORM redrive.check_label(destination, place || 'destination');
  END IF;
  IF handler = 'webhook' THEN
    PERFORM redrive.bad_input(place || 'webhooks cannot be enqueued as jobs', 'use publish()');
  ELSIF priority IS NULL OR priority NOT BETWEEN 0 AND 3 THEN
    PERFORM redrive.bad_input(place || 'priority must be 0, 1, 2 or 3');
  END IF;
  SELECT h.envelope_version, h.policy_version, h.max_attempts, h.max_age
  INTO envelope, policy_version, max_attempts, max_age
  FROM redrive.handler AS h WHERE h.handler = delivery_of.handler;
  IF policy IS NOT NULL AND json_typeof(policy) <> 'null' THEN
    SELECT p.spec, p.version, p.max_attempts, p.max_age INTO spec, policy_version, max_attempts, max_age
    FROM redrive.policy_of(policy, place || 'policy') AS p;
  ELSIF policy_version IS NULL THEN
    PERFORM redrive.bad_input(place || 'no worker has registered a handler "' || handler || '"',
      'check the name, start a worker that has this handler, or pass a retry policy ({} for the default)');
  END IF;
  IF delay IS NOT NULL OR at IS NOT NULL THEN
    SELECT t.wait, t.due INTO wait, due FROM redrive.timing_of(delay, at, place) AS t;
  END IF;
  id := redrive.delivery_id(handler, tenant, redrive.key_of(key, place || 'key'));
  key_shown := redrive.key_text(key);
  body := redrive.utf8(redrive.canonical_json(payload, place || 'the payload'));
  PERFORM redrive.check_size(octet_length(body), place || 'the payload');
  hash := redrive.payload_hash('application/json', body);
  envelope := coalesce(envelope, 1);
  kind := json_build_object('handler', handler, 'tenant', tenant, 'scope', scope, 'destination', destination,
    'content_type', 'application/json', 'envelope_version', envelope,
    'route', redrive.route_of(handler, envelope), 'flow', redrive.flow_of(handler, envelope, destination, tenant),
    'priority', priority, 'hold', 0, 'policy_version', policy_version, 'max_attempts', max_attempts,
    'max_age', max_age, 'due', due, 'delay', wait)::text;
END
$$;


CREATE FUNCTION redrive.delivery_texts(ids bytea[]) RETURNS text[]
    LANGUAGE plpgsql IMMUTABLE
    AS $$
BEGIN
  RETURN ARRAY(SELECT redrive.to_text('dlv', u.id) FROM unnest(ids) WITH ORDINALITY AS u(id, o) ORDER BY u.o);
END
$$;


CREATE FUNCTION redrive.derive(kind text, parts bytea) RETURNS bytea
    LANGUAGE sql IMMUTABLE PARALLEL SAFE
    AS $$
  SELECT substr(sha256(decode('7265647269766501', 'hex') || redrive.item('s', redrive.utf8(kind)) || parts), 1, 16)
$$;


CREATE FUNCTION redrive.disposition_1(of_seq bigint) RETURNS smallint
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    AS $$
BEGIN
  RETURN (SELECT s.disposition FROM redrive.delivery_state s WHERE s.seq = of_seq);
END
$$;


CREATE FUNCTION redrive.enqueue(handler text, payload json DEFAULT NULL::json, key json DEFAULT NULL::json, tenant text DEFAULT 'default'::text, scope text DEFAULT NULL::text, destination text DEFAULT ''::text, delay interval DEFAULT NULL::interval, at timestamp with time zone DEFAULT NULL::timestamp with time zone, priority integer DEFAULT 2, policy json DEFAULT NULL::json, environment text DEFAULT NULL::text) RETURNS TABLE(delivery_id text, decided text, room_in double precision)
    LANGUAGE plpgsql ROWS 1
    AS $$
DECLARE
  job record;
BEGIN
  job := redrive.delivery_of(handler, payload, key, tenant, scope, destination, delay, at, priority, policy, '');
  RETURN QUERY
  SELECT redrive.to_text('dlv', job.id), a.decided, redrive.room_of(a.info)
  FROM redrive.accept_2(environment, '[' || job.kind || ']', '{1}', '{1}', json_build_array(job.key_shown)::text,
    job.id, job.hash, job.body, ARRAY[octet_length(job.body)],
    CASE WHEN job.spec IS NULL THEN '{}' ELSE json_build_object(job.policy_version, job.spec)::text END,
    'sql', redrive.producer(),
    redrive.wake()) AS a;
END
$$;


CREATE FUNCTION redrive.enqueue_many(items json, environment text DEFAULT NULL::text) RETURNS TABLE(n integer, delivery_id text, decided text, room_in double precision)
    LANGUAGE plpgsql
    AS $$
DECLARE
  batch record;
BEGIN
  WITH job AS MATERIALIZED (
    SELECT b.n, d.*
    FROM redrive.batch_of(items, '{handler, payload, key, tenant, scope, destination, delay, at, priority, policy}')
           AS b,
         LATERAL redrive.delivery_of(
           redrive.text_of(redrive.member_of(b.members, b.vals, 'handler'), b.place || 'handler'),
           redrive.member_of(b.members, b.vals, 'payload'),
           redrive.member_of(b.members, b.vals, 'key'),
           coalesce(redrive.text_of(redrive.member_of(b.members, b.vals, 'tenant'), b.place || 'tenant'), 'default'),
           redrive.text_of(redrive.member_of(b.members, b.vals, 'scope'), b.place || 'scope'),
           redrive.text_of(redrive.member_of(b.members, b.vals, 'destination'), b.place || 'destination'),
           redrive.interval_of(redrive.member_of(b.members, b.vals, 'delay'), b.place || 'delay'),
           redrive.instant_of(redrive.member_of(b.members, b.vals, 'at'), b.place || 'at'),
           redrive.priority_of(redrive.member_of(b.members, b.vals, 'priority'), b.place),
           redrive.member_of(b.members, b.vals, 'policy'), b.place) AS d
  ), kinds AS MATERIALIZED (
    SELECT j.kind, row_number() OVER (ORDER BY min(j.n))::integer AS k FROM job AS j GROUP BY j.kind
  ), sized AS (
    SELECT j.*, k.k, sum(octet_length(j.body)) OVER (ORDER BY j.n)::integer AS stop
    FROM job AS j JOIN kinds AS k USING (kind)
  )
  SELECT (SELECT '[' || string_agg(k.kind, ',' ORDER BY k.k) || ']' FROM kinds AS k) AS kinds,
         array_agg(s.k ORDER BY s.n) AS kind, array_agg(s.n ORDER BY s.n) AS calls,
         json_agg(s.key_shown ORDER BY s.n)::text AS keys, array_agg(s.id ORDER BY s.n) AS ids,
         string_agg(s.id, decode('', 'hex') ORDER BY s.n) AS id_bytes,
         string_agg(s.hash, decode('', 'hex') ORDER BY s.n) AS hashes,
         string_agg(s.body, decode('', 'hex') ORDER BY s.n) AS bodies, array_agg(s.stop ORDER BY s.n) AS ends,
         coalesce((SELECT json_object_agg(p.policy_version, p.spec)
                   FROM (SELECT DISTINCT j.policy_version, j.spec FROM job AS j WHERE j.spec IS NOT NULL) AS p),
                  '{}')::text AS policies
  INTO batch FROM sized AS s;
  IF batch.calls IS NOT NULL THEN
    RETURN QUERY
    SELECT a.ord, redrive.to_text('dlv', batch.ids[a.ord]), a.decided, redrive.room_of(a.info)
    FROM redrive.accept_2(environment, batch.kinds, batch.kind, batch.calls, batch.keys, batch.id_bytes, batch.hashes,
                           batch.bodies, batch.ends, batch.policies, 'sql', redrive.producer(),
                           redrive.wake()) AS a
    ORDER BY a.ord;
  END IF;
END
$$;


CREATE FUNCTION redrive.enrol_1(members jsonb, queued jsonb) RETURNS void
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    AS $$
DECLARE
  own_xid constant bigint := txid_current();
  now_us constant bigint := redrive.clock_us();
BEGIN
  WITH blocked AS (
    UPDATE redrive.delivery_state s
    SET hold = CASE WHEN s.hold = 0 THEN 3 ELSE s.hold END, deadline_at = s.deadline_at + 30000000000000000,
        blocked_at = now_us, blocked_us = 0
    WHERE s.seq = ANY (ARRAY(SELECT (j ->> 0)::bigint FROM jsonb_array_elements(queued) j))
      AND s.disposition + 0 = 0 AND s.blocked_us IS NULL
      -- A visible row whose writer is in progress is the caller's own. Savepoints have later IDs, and xmin has 32 bits.
      AND (SELECT CASE WHEN x.distance < 2147483648 THEN txid_status(own_xid + x.distance) = 'in progress' END
           FROM (SELECT (d.xmin::text::bigint - own_xid) & 4294967295 AS distance
                 FROM redrive.delivery d WHERE d.seq = s.seq) x)
    RETURNING s.seq
  ), joined AS (
    INSERT INTO redrive.order_member (seq, key_id, place, blocks_when_dead, name)
    SELECT (j ->> 0)::bigint, (j ->> 1)::bigint, (j ->> 2)::bigint, (j ->> 3)::smallint, j ->> 4
    FROM jsonb_array_elements(members) j WHERE ((j ->> 0)::bigint IN (SELECT seq FROM blocked)) IS TRUE
  ), waiting AS (
    INSERT INTO redrive.order_queue (seq, key_id, place)
    SELECT (j ->> 0)::bigint, (j ->> 1)::bigint, (j ->> 2)::bigint
    FROM jsonb_array_elements(queued) j WHERE ((j ->> 0)::bigint IN (SELECT seq FROM blocked)) IS TRUE
    ON CONFLICT DO NOTHING
    RETURNING key_id, seq
  )
  INSERT INTO redrive.order_wakeup (key_id) SELECT key_id FROM waiting GROUP BY key_id ORDER BY min(seq);
END
$$;


CREATE FUNCTION redrive.enrol_new_1(seqs bigint[], orderings jsonb[]) RETURNS void
    LANGUAGE plpgsql STRICT
    SET enable_seqscan TO 'off'
    SET plan_cache_mode TO 'force_generic_plan'
    SET jit TO 'off'
    AS $$
DECLARE
  members jsonb[] := '{}';
  queued  jsonb[] := '{}';
  job     record;
  key_id  bigint;
  place   bigint;
BEGIN
  FOR job IN
    -- Merging inserts jobs in key order. Dealing out the sorted seqs restores the order of the call.
    SELECT u.*, d.*, s.*
    FROM unnest(seqs, ARRAY(SELECT unnest(seqs) ORDER BY 1), orderings) u (seq, place, ordering),
         LATERAL (SELECT tenant, destination FROM redrive.delivery WHERE seq = u.seq OFFSET 0) d,
         LATERAL (SELECT available_at FROM redrive.delivery_state WHERE seq = u.seq OFFSET 0) s
  LOOP
    IF job.ordering ->> 'lock' IS NOT NULL THEN
      key_id := redrive.order_digest_1(job.tenant, job.ordering ->> 'lock') & -2;
      place := job.available_at;
      members := array_append(members, jsonb_build_array(job.seq, key_id, job.place, 0, job.ordering -> 'lock'));
    END IF;
    IF job.ordering ->> 'sequence' IS NOT NULL THEN
      key_id := redrive.order_digest_1(job.tenant, job.destination, job.ordering ->> 'sequence') | 1;
      place := coalesce((job.ordering ->> 'position')::bigint, job.place);
      members := array_append(members, jsonb_build_array(
        job.seq, key_id, place, (job.ordering -> 'blocks_when_dead')::boolean::int, job.ordering -> 'sequence'));
    END IF;
    queued := array_append(queued, jsonb_build_array(job.seq, key_id, place));
  END LOOP;
  PERFORM redrive.enrol_1(to_jsonb(members), to_jsonb(queued));
END
$$;


CREATE FUNCTION redrive.event_id(tenant text, key bytea) RETURNS bytea
    LANGUAGE sql IMMUTABLE PARALLEL SAFE
    AS $$
  SELECT redrive.derive('event', redrive.item('s', redrive.utf8(tenant)) || key)
$$;


CREATE FUNCTION redrive.event_of(event_type text, payload json, event_id json, tenant text, scope text, content_type text, occurred_at timestamp with time zone, body bytea, place text, OUT head text, OUT id bytea, OUT hash bytea, OUT bytes bytea) RETURNS record
    LANGUAGE plpgsql
    AS $_$
DECLARE
  media text := lower(btrim(split_part(content_type, ';', 1)));
BEGIN
  PERFORM redrive.check_event_type(event_type, place || 'event_type');
  PERFORM redrive.check_label(tenant, place || 'tenant');
  IF scope IS NOT NULL THEN
    PERFORM redrive.check_label(scope, place || 'scope');
  END IF;
  IF content_type IS NULL OR length(content_type) > 200 OR content_type COLLATE "C" !~ '^[ -~]*/[ -~]*$' THEN
    PERFORM redrive.bad_input(place || 'the content type is invalid', 'for example application/json');
  END IF;
  bytes := redrive.body_of(payload, body, media = 'application/json' OR right(media, 5) = '+json', place);
  PERFORM redrive.check_size(octet_length(bytes), place || 'the payload');
  id := redrive.event_id(tenant, redrive.key_of(event_id, place || 'event_id'));
  hash := redrive.payload_hash(content_type, bytes);
  head := json_build_object('key', redrive.key_text(event_id), 'type', event_type, 'tenant', tenant, 'scope', scope,
    'content_type', content_type, 'envelope_version', 1,
    'occurred_at', redrive.instant_us(occurred_at, place || 'occurred_at'))::text;
END
$_$;


CREATE FUNCTION redrive.event_options_1(payload_version integer) RETURNS text
    LANGUAGE sql IMMUTABLE
    AS $$
  SELECT '{"priority":2,"event_version":' || payload_version::text || '}'
$$;


CREATE FUNCTION redrive.exclude_1(without text) RETURNS void
    LANGUAGE plpgsql
    AS $$
BEGIN
  PERFORM set_config('redrive.without', coalesce(json_object_agg(x.handler, x.names)::text, ''), true)
  FROM (SELECT p.pair ->> 0, json_object_agg(p.pair ->> 1, 0) FROM jsonb_array_elements(without::jsonb) p (pair)
        GROUP BY 1) x (handler, names);
END
$$;


CREATE FUNCTION redrive.extend_1(by_worker integer, of_seqs bigint[], fences bigint[], lease_us bigint, OUT lost bigint[], OUT untouched bigint[]) RETURNS record
    LANGUAGE sql
    AS $$
  SELECT e.lost, e.untouched FROM redrive.extend_3(by_worker, of_seqs, fences, NULL, lease_us) e
$$;


CREATE FUNCTION redrive.extend_2(by_worker integer, of_seqs bigint[], fences bigint[], lease_us bigint, OUT lost bigint[], OUT untouched bigint[]) RETURNS record
    LANGUAGE sql
    AS $$
  SELECT e.lost, e.untouched FROM redrive.extend_3(by_worker, of_seqs, fences, NULL, lease_us) e
$$;


CREATE FUNCTION redrive.extend_3(by_worker integer, of_seqs bigint[], fences bigint[], starts bigint[], lease_us bigint, OUT lost bigint[], OUT untouched bigint[]) RETURNS record
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET enable_hashjoin TO 'off'
    SET enable_mergejoin TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET lock_timeout TO '5s'
    AS $$
DECLARE
  now_us bigint;
  free   bigint[];
  kept   bigint[];
  held   bigint[];
BEGIN
  free := ARRAY(SELECT s.seq FROM unnest(of_seqs, fences, starts) c (seq, fence, started_at)
                JOIN redrive.delivery_state s ON s.seq = c.seq
                WHERE s.fence = c.fence AND s.started_at = coalesce(c.started_at, s.started_at)
                  AND s.disposition + 0 = 1 AND s.leased_by = by_worker
                ORDER BY s.seq FOR UPDATE OF s SKIP LOCKED);
  now_us := redrive.clock_us();
  WITH longer AS (
    UPDATE redrive.delivery_state s SET leased_until = greatest(s.leased_until, now_us + lease_us)
    WHERE s.seq = ANY (free) AND s.disposition + 0 = 1
      AND (s.leased_until > now_us OR NOT EXISTS (SELECT 1 FROM redrive.permit p
                                                  WHERE p.seq = s.seq AND p.given_away = 1 AND p.fence = s.fence))
    RETURNING s.seq
  )
  SELECT coalesce(array_agg(l.seq), '{}') INTO kept FROM longer l;
  UPDATE redrive.worker w SET seen_at = now_us WHERE w.worker = by_worker;
  held := ARRAY(SELECT s.seq FROM unnest(of_seqs, fences, starts) c (seq, fence, started_at)
                JOIN redrive.delivery_state s ON s.seq = c.seq
                WHERE cardinality(kept) < cardinality(of_seqs) AND s.fence = c.fence
                  AND s.started_at = coalesce(c.started_at, s.started_at) AND s.disposition + 0 = 1
                  AND s.leased_by = by_worker AND s.seq <> ALL (free));
  lost := ARRAY(SELECT c.seq FROM unnest(of_seqs) c (seq) WHERE c.seq <> ALL (kept) AND c.seq <> ALL (held));
  untouched := ARRAY(SELECT c.seq FROM unnest(of_seqs) c (seq) WHERE c.seq <> ALL (kept) AND c.seq = ANY (held));
END
$$;


CREATE FUNCTION redrive.filter_matches(filter text, event_type text) RETURNS boolean
    LANGUAGE sql IMMUTABLE PARALLEL SAFE
    AS $$
  SELECT CASE
    WHEN strpos(filter COLLATE "C", '*') = 0 THEN filter COLLATE "C" = event_type COLLATE "C"
    WHEN filter COLLATE "C" IN ('*', '**') THEN true
    WHEN right(filter, 3) COLLATE "C" <> '.**' THEN
      length(replace(filter COLLATE "C", '.', '')) - length(filter)
        = length(replace(event_type COLLATE "C", '.', '')) - length(event_type)
      AND event_type COLLATE "C" LIKE replace(replace(filter COLLATE "C", '_', '!_'), '*', '%') ESCAPE '!'
    WHEN strpos(left(filter, -2) COLLATE "C", '*') = 0 THEN
      left(event_type, length(filter) - 2) COLLATE "C" = left(filter, -2) COLLATE "C"
    ELSE
      event_type COLLATE "C"
        ~ ('^' || replace(replace(left(filter, -2) COLLATE "C", '.', '[.]'), '*', '[^.]*'))
    END
$$;


CREATE FUNCTION redrive.flag_reason_1(kind integer, called text, ceiling bigint, waiting bigint) RETURNS text
    LANGUAGE sql IMMUTABLE
    AS $$
  SELECT CASE kind WHEN 1 THEN 'handler ' WHEN 2 THEN 'destination ' ELSE 'tenant ' END || called || ': ' ||
         CASE WHEN waiting > ceiling THEN 'more than ' || ceiling ELSE waiting::text END || ' waiting, limit ' ||
         ceiling
$$;


CREATE FUNCTION redrive.flow_of(handler text, envelope_version integer, destination text, tenant text) RETURNS bigint
    LANGUAGE sql IMMUTABLE PARALLEL SAFE
    AS $$
  SELECT redrive.number_of(redrive.derive('flow', redrive.item('s', redrive.utf8(handler)) ||
                                                    redrive.item('i', decode(envelope_version::text, 'escape')) ||
                                                    redrive.item('s', redrive.utf8(destination)) ||
                                                    redrive.item('s', redrive.utf8(tenant))))
$$;


CREATE FUNCTION redrive.flows_to_park_1(c redrive.claim, states integer[], limits text[], opens bigint[], OUT positions integer[]) RETURNS integer[]
    LANGUAGE plpgsql
    AS $$
DECLARE
  max_sharing constant int := 200;
  exhausted   bigint[] := array_fill(NULL::bigint, ARRAY[cardinality(states)]);   -- the limit that stops each flow
  tightest    int;
  sharing     int;
  g           redrive.gate;
BEGIN
  positions := '{}';
  FOR i IN 1 .. cardinality(states) LOOP
    IF states[i] = 2 AND opens[i] > c.now_us + redrive.min_parking_us_1() THEN
      positions := positions || i;
    ELSIF states[i] = 1 THEN
      tightest := redrive.tightest_1(limits[i], c.gates, c.gate_rooms);
      exhausted[i] := CASE WHEN c.gate_rooms[tightest] <= 0 AND c.gate_used[tightest] = 0 THEN c.gates[tightest] END;
    END IF;
  END LOOP;
  FOR g IN SELECT x.* FROM redrive.gate x WHERE x.gate = ANY (exhausted) LOOP
    SELECT count(*) + cardinality(array_positions(exhausted, g.gate)) INTO sharing
    FROM (SELECT FROM redrive.parked_flow f WHERE f.scope = redrive.scope_key(g.kind, g.name) LIMIT max_sharing) f;
    IF sharing <= max_sharing
       AND (redrive.gate_wait_1(g, c.now_us, sharing * redrive.min_parking_us_1())).awaits IS NOT NULL THEN
      positions := positions || array_positions(exhausted, g.gate);
    END IF;
  END LOOP;
END
$$;


CREATE FUNCTION redrive.from_text(prefix text, id text) RETURNS bytea
    LANGUAGE plpgsql IMMUTABLE STRICT PARALLEL SAFE
    AS $_$
DECLARE
  tail text := translate(lower(substr(id, length(prefix) + 2) COLLATE "C"), 'oil', '011');
  bits text;
BEGIN
  IF lower(left(id, length(prefix) + 1) COLLATE "C") <> prefix || '_' OR tail !~ '^[0-9a-hjkmnp-tv-z]{26}$'
     OR left(tail, 1) > '7' THEN
    PERFORM redrive.bad_input('invalid ' || prefix || '_ ID',
                               'expected ' || prefix || '_ followed by 26 base32 characters');
  END IF;
  SELECT string_agg((strpos('0123456789abcdefghjkmnpqrstvwxyz', substr(tail, n, 1)) - 1)::bit(5)::text, '' ORDER BY n)
    INTO bits FROM generate_series(1, 26) AS n;
  RETURN int8send(substr(bits, 3, 64)::bit(64)::bigint) || int8send(substr(bits, 67, 64)::bit(64)::bigint);
END
$_$;


CREATE FUNCTION redrive.gate_rooms_1(of_gates bigint[], now_us bigint, most integer) RETURNS TABLE(gate bigint, room integer)
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET enable_hashjoin TO 'off'
    SET enable_mergejoin TO 'off'
    SET enable_bitmapscan TO 'off'
    AS $$
#variable_conflict use_column
DECLARE
  tight bigint[];
BEGIN
  tight := ARRAY(SELECT g.gate FROM redrive.gate g
                 WHERE g.gate = ANY (of_gates) AND g.concurrency IS NOT NULL
                   AND g.concurrency < most + (SELECT count(*) FROM redrive.permit p
                                               WHERE p.gate = g.gate AND p.given_away = 0));
  IF tight <> '{}' THEN
    DELETE FROM redrive.permit p
    WHERE p.gate = ANY (tight)
      AND NOT EXISTS (SELECT 1 FROM redrive.delivery_state s
                      WHERE s.seq = p.seq AND s.fence = p.fence AND s.disposition + 0 = 1);
    UPDATE redrive.permit p SET given_away = 1
    WHERE p.gate = ANY (tight) AND p.given_away = 0 AND p.seq = ANY (ARRAY(
      SELECT s.seq FROM redrive.permit q CROSS JOIN LATERAL (
        SELECT s.seq FROM redrive.delivery_state s
        WHERE s.seq = q.seq AND s.fence = q.fence AND s.disposition + 0 = 1 AND s.leased_until <= now_us
        FOR UPDATE SKIP LOCKED) s
      WHERE q.gate = ANY (tight) AND q.given_away = 0));
  END IF;
  RETURN QUERY
  SELECT g.gate,
         least(CASE WHEN g.interval_ns IS NULL THEN most
                    ELSE greatest(0, least(most, (now_us * 1000 + g.burst * g.interval_ns - greatest(g.tat_ns, now_us * 1000))
                                                 / g.interval_ns)) END,
               CASE WHEN g.concurrency IS NULL THEN most
                    ELSE greatest(0, least(most, g.concurrency - (SELECT count(*) FROM redrive.permit p
                                                                  WHERE p.gate = g.gate AND p.given_away = 0))) END,
               CASE WHEN greatest(g.blocked_until, g.paused_until) > now_us THEN 0
                    WHEN g.breaker = 0 THEN most
                    WHEN g.breaker_until > now_us THEN 0
                    ELSE 1 END)::int
  FROM redrive.gate g WHERE g.gate = ANY (of_gates);
END
$$;


SET default_tablespace = '';

SET default_table_access_method = heap;

CREATE TABLE redrive.gate (
    gate bigint NOT NULL,
    interval_ns bigint,
    per_us bigint,
    tat_ns bigint DEFAULT 0 NOT NULL,
    max_waiting bigint,
    limited_at bigint,
    blocked_at bigint,
    blocked_until bigint DEFAULT 0 NOT NULL,
    pause bigint,
    paused_until bigint DEFAULT 0 NOT NULL,
    breaker_opened bigint,
    breaker_since bigint,
    breaker_until bigint DEFAULT 0 NOT NULL,
    probe_seq bigint,
    probe_fence bigint,
    tokens integer,
    burst integer,
    concurrency integer,
    weight integer DEFAULT 1 NOT NULL,
    breaker_opens integer DEFAULT 0 NOT NULL,
    kind smallint NOT NULL,
    when_full smallint DEFAULT 0 NOT NULL,
    breaker smallint DEFAULT 0 NOT NULL,
    name text NOT NULL,
    origin text,
    limited_by text,
    blocked_why text,
    CONSTRAINT gate_breaker_check CHECK (((breaker >= 0) AND (breaker <= 2))),
    CONSTRAINT gate_kind_check CHECK (((kind >= 0) AND (kind <= 4))),
    CONSTRAINT gate_when_full_check CHECK ((when_full = ANY (ARRAY[0, 1])))
)
WITH (fillfactor='50', autovacuum_vacuum_threshold='50');


CREATE FUNCTION redrive.gate_wait_1(g redrive.gate, now_us bigint, min_wait_us bigint, OUT awaits integer, OUT check_at bigint) RETURNS record
    LANGUAGE plpgsql
    AS $$
DECLARE
  opens_at constant bigint := greatest(g.paused_until, g.blocked_until, CASE WHEN g.breaker > 0 THEN g.breaker_until END,
                                       (g.tat_ns - (g.burst - 1) * g.interval_ns + 999) / 1000);
BEGIN
  IF opens_at > now_us + min_wait_us THEN
    awaits := 1;
    check_at := opens_at;
  ELSIF g.concurrency IS NOT NULL THEN
    SELECT 2, min(s.leased_until) INTO awaits, check_at
    FROM redrive.permit p CROSS JOIN LATERAL (
      SELECT s.started_at, s.leased_until FROM redrive.delivery_state s
      WHERE s.seq = p.seq AND s.fence = p.fence AND s.disposition + 0 = 1 AND s.leased_until > now_us OFFSET 0) s
    WHERE p.gate = g.gate AND p.given_away = 0
    HAVING count(*) >= g.concurrency AND max(s.started_at) <= now_us - min_wait_us;
  END IF;
END
$$;


CREATE FUNCTION redrive.gates_key() RETURNS bigint
    LANGUAGE sql IMMUTABLE PARALLEL SAFE
    AS $$
  SELECT hashtextextended('redrive gates of redrive', 0)
$$;


CREATE FUNCTION redrive.gates_of_1(of_handler text, of_destination text, of_tenant text) RETURNS SETOF redrive.gate
    LANGUAGE sql STABLE
    AS $$
  SELECT g.*
  FROM (VALUES (0::smallint, ''), (1::smallint, of_handler), (2::smallint, of_destination), (3::smallint, of_tenant),
               (4::smallint, (SELECT d.credential FROM redrive.destination d
                              WHERE d.destination_id = of_destination AND of_handler = 'webhook'
                                -- evaluated once, and usually null
                                AND (SELECT min(x.name) FROM redrive.gate x WHERE x.kind = 4) IS NOT NULL))) v (kind, name)
  JOIN redrive.gate g ON g.kind = v.kind AND g.name = v.name
$$;


CREATE FUNCTION redrive.gates_over_1(of_route bigint, of_lane integer, f_share bigint[], f_flow bigint[], now_us bigint, solo boolean, OUT states integer[], OUT weights integer[], OUT limits text[], OUT opens bigint[]) RETURNS record
    LANGUAGE plpgsql
    AS $$
#variable_conflict use_column
DECLARE
  left_out jsonb := nullif(current_setting('redrive.without', true), '');
BEGIN
  SELECT array_agg(coalesce(x.state, 0) ORDER BY c.o), array_agg(coalesce(x.weight, 1) ORDER BY c.o),
         array_agg(x.limits ORDER BY c.o), array_agg(x.opens_at ORDER BY c.o)
  INTO states, weights, limits, opens
  FROM unnest(f_share, f_flow) WITH ORDINALITY c (share, flow, o)
  LEFT JOIN LATERAL (
    SELECT CASE WHEN count(d.handler) = 0 THEN 3
                WHEN left_out IS NOT NULL AND bool_or(left_out -> d.handler ? d.destination
                                                      OR left_out -> (d.handler || '/tenant') ? d.tenant) THEN 2 ELSE
             max(CASE WHEN g.paused_until > now_us OR g.blocked_until > now_us
                        OR (g.breaker > 0 AND g.breaker_until > now_us)
                        OR (g.breaker = 2 AND (SELECT s.leased_until FROM redrive.delivery_state s
                                               WHERE s.seq = g.probe_seq AND s.fence = g.probe_fence
                                                 AND s.disposition + 0 = 1) > now_us) THEN 2
                      WHEN g.interval_ns IS NOT NULL OR g.concurrency IS NOT NULL OR g.breaker > 0 THEN 1
                      ELSE 0 END) END AS state,
           max(CASE WHEN g.kind = 3 THEN g.weight END) AS weight,
           string_agg(g.gate::text, ',' ORDER BY g.gate)
             FILTER (WHERE g.interval_ns IS NOT NULL OR g.concurrency IS NOT NULL OR g.breaker > 0) AS limits,
           max(greatest(CASE WHEN g.paused_until > now_us THEN g.paused_until ELSE 0 END,
                        CASE WHEN g.blocked_until > now_us THEN g.blocked_until ELSE 0 END,
                        CASE WHEN g.breaker > 0 AND g.breaker_until > now_us THEN g.breaker_until ELSE 0 END,
                            CASE WHEN g.breaker = 2 THEN (SELECT s.leased_until FROM redrive.delivery_state s
                                                          WHERE s.seq = g.probe_seq AND s.fence = g.probe_fence
                                                            AND s.disposition + 0 = 1) END))
             AS opens_at
    FROM (
      SELECT d.handler, d.destination, d.tenant
      FROM (SELECT s.seq FROM redrive.delivery_state s
            WHERE s.disposition = 0 AND s.hold = 0 AND s.stage = 0 AND s.route = of_route AND s.lane = of_lane
              AND s.share = c.share AND s.flow BETWEEN c.flow AND c.flow AND NOT solo
            ORDER BY s.flow, s.priority, s.available_at, s.seq LIMIT 1) s
      JOIN redrive.delivery d ON d.seq = s.seq
      UNION ALL
      SELECT d.handler, d.destination, d.tenant FROM redrive.delivery d WHERE d.seq = c.share AND solo
    ) d LEFT JOIN LATERAL redrive.gates_of_1(d.handler, d.destination, d.tenant) g ON true
  ) x ON true;
END
$$;


CREATE FUNCTION redrive.hand_over_1(batch_size integer, offer_us bigint) RETURNS integer
    LANGUAGE plpgsql
    AS $$
DECLARE
  closed_routes    constant bigint[] := string_to_array(ltrim(current_setting('redrive.closed_routes', true)), ' ');
  unblocked_routes bigint[];
BEGIN
  IF coalesce(cardinality(closed_routes), 0) = 0 THEN
    RETURN 0;
  END IF;
  unblocked_routes := (redrive.advance_turns_1(batch_size, offer_us, '{}')).unblocked_routes;
  RETURN CASE WHEN unblocked_routes = '{}' THEN 0
              WHEN unblocked_routes <@ closed_routes AND cardinality(unblocked_routes) <= cardinality(closed_routes) THEN 1
              ELSE 2 END
       + CASE WHEN redrive.next_turn_review_1() = 0 THEN 4 ELSE 0 END;
END
$$;


CREATE FUNCTION redrive.insert_alike_1(kind json, dealt bigint[], keys json, ids bytea, hashes bytea, payloads bytea, ends integer[], now_us bigint) RETURNS void
    LANGUAGE plpgsql
    AS $$
DECLARE
  k        constant redrive.delivery_kind := json_populate_record(NULL::redrive.delivery_kind, kind);
  wide     constant int := length(hashes) / cardinality(dealt);
  due_at   constant bigint := coalesce(k.due, now_us + coalesce(k.delay, 0));
  ends_at  constant bigint := coalesce(k.deadline, greatest(due_at, now_us) + k.max_age);
  of_share bigint := k.share;
BEGIN
  IF of_share IS NULL THEN
    of_share := redrive.share_of(k.tenant);
  END IF;
  INSERT INTO redrive.delivery (seq, policy_version, deadline_at, first_queued_at, first_due_at, max_attempts,
                                 envelope_version, first_hold, delivery_id, payload_hash, handler, tenant, scope,
                                 destination, key, content_type, payload, parent, if_pending)
  SELECT dealt[i.o], k.policy_version, ends_at, now_us, due_at, k.max_attempts, k.envelope_version, coalesce(k.hold, 0),
         substr(ids, 16 * i.o::int - 15, 16), substr(hashes, wide * (i.o::int - 1) + 1, wide), k.handler, k.tenant,
         k.scope, coalesce(k.destination, ''), i.key, k.content_type,
         substr(payloads, coalesce(ends[i.o - 1], 0) + 1, ends[i.o] - coalesce(ends[i.o - 1], 0)),
         decode(k.parent, 'hex'), k.if_pending
  FROM json_array_elements_text(keys) WITH ORDINALITY i (key, o);
  INSERT INTO redrive.delivery_state (seq, route, flow, share, deadline_at, available_at, fence, generation, attempt,
                                       max_attempts, lane, priority, disposition, hold, stage)
  SELECT unnest(dealt), k.route, k.flow, of_share, ends_at, due_at, 0, 0, 0, k.max_attempts, 0, k.priority, 0,
         coalesce(k.hold, 0), (due_at > now_us)::int;
END
$$;


CREATE FUNCTION redrive.insert_deliveries_1(kinds json, kind integer[], dealt bigint[], fresh bigint[], keys json, ids bytea, hashes bytea, payloads bytea, ends integer[], now_us bigint) RETURNS void
    LANGUAGE plpgsql
    SET enable_nestloop TO 'off'
    SET enable_mergejoin TO 'off'
    AS $$
#variable_conflict use_column
DECLARE
  wide    constant int := length(hashes) / cardinality(kind);
  all_new constant boolean := cardinality(fresh) = cardinality(kind);
BEGIN
  WITH k AS MATERIALIZED (
    -- max_age counts from the due time, so a scheduled delay does not use it up.
    SELECT k.*, t.available_at, coalesce(k.deadline, greatest(t.available_at, now_us) + k.max_age) AS deadline_at
    FROM json_populate_recordset(NULL::redrive.delivery_kind, kinds) WITH ORDINALITY k,
         LATERAL (SELECT coalesce(k.due, now_us + coalesce(k.delay, 0))) t (available_at)
  ), facts AS (
    INSERT INTO redrive.delivery (seq, policy_version, deadline_at, first_queued_at, first_due_at, max_attempts,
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
  INSERT INTO redrive.delivery_state (seq, route, flow, share, deadline_at, available_at, fence, generation, attempt,
                                       max_attempts, lane, priority, disposition, hold, stage)
  SELECT dealt[o], k.route, k.flow, coalesce(k.share, redrive.share_of(k.tenant)), k.deadline_at, k.available_at,
         0, 0, 0, k.max_attempts, 0, k.priority, 0, coalesce(k.hold, 0), (k.available_at > now_us)::int
  FROM generate_series(1, cardinality(kind)) o LEFT JOIN k ON k.ordinality = kind[o]
  WHERE all_new OR dealt[o] IN (SELECT unnest(fresh));
END
$$;


CREATE FUNCTION redrive.insert_feature(feature_name text, first_release text) RETURNS boolean
    LANGUAGE plpgsql
    SET lock_timeout TO '1ms'
    AS $$
BEGIN
  INSERT INTO redrive.ledger_feature VALUES (feature_name, 0, first_release, redrive.release_rank(first_release))
  ON CONFLICT DO NOTHING;
  RETURN FOUND;
EXCEPTION
  WHEN serialization_failure THEN RETURN false;  -- committed after this transaction's snapshot
  WHEN lock_not_available THEN RETURN NULL;
END
$$;


CREATE FUNCTION redrive.instant_of(member json, param text) RETURNS timestamp with time zone
    LANGUAGE plpgsql STABLE
    AS $_$
DECLARE
  shown text := redrive.text_of(member, param);
BEGIN
  IF shown !~* ('^[0-9]{4}-[0-9]{2}-[0-9]{2}[t ][0-9]{2}:[0-9]{2}(:[0-9]{2}([.][0-9]{1,6})?)?'
                || '(z|[+-][0-9]{2}(:?[0-9]{2})?)$') THEN
    PERFORM redrive.bad_input(param || ' must be a timestamp with a time zone', 'for example 2026-01-31T12:00:00Z');
  END IF;
  RETURN shown::timestamptz;
EXCEPTION WHEN datetime_field_overflow OR invalid_datetime_format THEN
  PERFORM redrive.bad_input(param || ' is not a valid timestamp', 'for example 2026-01-31T12:00:00Z');
END
$_$;


CREATE FUNCTION redrive.instant_us(value timestamp with time zone, param text) RETURNS bigint
    LANGUAGE plpgsql IMMUTABLE
    AS $$
BEGIN
  IF NOT isfinite(value) THEN
    PERFORM redrive.bad_input(param || ' must be a finite timestamp', 'for example 2026-01-31T12:00:00Z');
  END IF;
  RETURN (extract(epoch FROM date_trunc('second', value, 'UTC'))::bigint * 1000000
          + extract(microseconds FROM value)::bigint % 1000000);
END
$$;


CREATE FUNCTION redrive.interval_of(member json, param text) RETURNS interval
    LANGUAGE plpgsql STABLE
    AS $$
BEGIN
  IF json_typeof(member) = 'number' THEN
    RETURN make_interval(secs => (member #>> '{}')::float8);
  END IF;
  RETURN redrive.text_of(member, param)::interval;
EXCEPTION WHEN datetime_field_overflow OR invalid_datetime_format OR interval_field_overflow
               OR numeric_value_out_of_range THEN
  PERFORM redrive.bad_input(param || ' is not a valid duration', 'pass seconds, or a string such as "15 minutes"');
END
$$;


CREATE FUNCTION redrive.is_registered_1(by_worker integer, by_name text) RETURNS boolean
    LANGUAGE plpgsql STABLE
    SET enable_seqscan TO 'off'
    SET plan_cache_mode TO 'force_generic_plan'
    AS $$
BEGIN
  RETURN by_name IS NULL OR (SELECT w.name FROM redrive.worker w WHERE w.worker = by_worker) IS NOT DISTINCT FROM by_name;
END
$$;


CREATE FUNCTION redrive.item(tag "char", content bytea) RETURNS bytea
    LANGUAGE sql IMMUTABLE PARALLEL SAFE
    AS $$
  SELECT decode(tag::text, 'escape') || int8send(octet_length(content)::bigint) || content
$$;


CREATE FUNCTION redrive.json_string_bytes(token text, what text DEFAULT 'the payload'::text) RETURNS bytea
    LANGUAGE plpgsql IMMUTABLE PARALLEL SAFE
    AS $$
DECLARE
  inner_text text := substr(token, 2, length(token) - 2);
  slash      text := chr(92);
BEGIN
  IF strpos(inner_text, slash) = 0 THEN
    RETURN redrive.utf8(inner_text);
  END IF;
  -- From here on every backslash begins an escape.
  inner_text := replace(inner_text, slash || slash, slash || 'u005c');
  IF inner_text ~* replace('@@ud[89ab]..(?!@@ud[c-f])|(?<!@@ud[89ab]..)@@ud[c-f]', '@', slash) THEN
    PERFORM redrive.bad_input(what || ' contains a lone surrogate, which is invalid Unicode');
  END IF;
  RETURN (SELECT string_agg(redrive.utf8(('"' || piece || '"')::json #>> '{}'), decode('00', 'hex') ORDER BY n)
          FROM unnest(string_to_array(inner_text, slash || 'u0000')) WITH ORDINALITY AS u(piece, n));
END
$$;


CREATE FUNCTION redrive.keep_batch_outcomes() RETURNS trigger
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET enable_hashjoin TO 'off'
    SET enable_mergejoin TO 'off'
    SET jit TO 'off'
    AS $$
BEGIN
  IF TG_TABLE_NAME = 'job_result' THEN
    UPDATE redrive.batch_member m SET value = d.value, omitted = d.omitted FROM deleted d
    WHERE m.seq = d.seq AND m.seq = ANY (ARRAY(SELECT seq FROM deleted));
  ELSE
    UPDATE redrive.batch_member m SET disposition = coalesce(m.disposition, d.disposition) FROM deleted d
    WHERE m.seq = d.seq AND m.seq = ANY (ARRAY(SELECT seq FROM deleted));
  END IF;
  RETURN NULL;
END
$$;


CREATE FUNCTION redrive.keep_repeated() RETURNS trigger
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    AS $$
BEGIN
  PERFORM 1 FROM redrive.delivery d WHERE d.seq = NEW.seq FOR KEY SHARE SKIP LOCKED;
  IF NOT FOUND THEN
    RETURN NULL;
  END IF;
  RETURN NEW;
END
$$;


CREATE FUNCTION redrive.key_of(key json, param text DEFAULT 'key'::text) RETURNS bytea
    LANGUAGE plpgsql IMMUTABLE PARALLEL SAFE
    AS $_$
DECLARE
  token   text := redrive.bare(key);
  parts   text[];
  encoded bytea;
BEGIN
  IF left(token, 1) = '[' THEN
    parts := ARRAY(SELECT redrive.bare(p) FROM json_array_elements(key) AS p);
  ELSE
    parts := ARRAY[coalesce(token, 'null')];
  END IF;
  IF NOT EXISTS (SELECT FROM unnest(parts) AS p WHERE p NOT IN ('null', '""') AND NOT p ~ '^[[][[:space:]]*[]]$') THEN
    PERFORM redrive.bad_input(param || ' is missing',
      'pass an idempotency key such as an order ID, or a random UUID string to skip deduplication');
  END IF;
  encoded := CASE WHEN left(token, 1) = '[' THEN redrive.key_part(key, 1)
                  ELSE redrive.item('l', redrive.key_part(key, 1)) END;
  IF octet_length(encoded) > 4096 THEN
    PERFORM redrive.bad_input(param || ' is longer than 4096 encoded bytes', 'use a shorter ID or a hash');
  END IF;
  RETURN encoded;
END
$_$;


CREATE FUNCTION redrive.key_part(value json, depth integer) RETURNS bytea
    LANGUAGE plpgsql IMMUTABLE PARALLEL SAFE
    AS $_$
DECLARE
  token text := redrive.bare(value);
BEGIN
  CASE left(token, 1)
    WHEN '"' THEN
      RETURN redrive.item('s', redrive.json_string_bytes(token, 'a key part'));
    WHEN 'n' THEN
      RETURN redrive.item('n', decode('', 'hex'));
    WHEN 't', 'f' THEN
      RETURN redrive.part(token::boolean);
    WHEN '[' THEN
      IF depth > 100 THEN
        PERFORM redrive.bad_input('a key is nested too deeply');
      END IF;
      RETURN redrive.item('l', coalesce(
        (SELECT string_agg(redrive.key_part(p, depth + 1), decode('', 'hex') ORDER BY n)
         FROM json_array_elements(value) WITH ORDINALITY AS a(p, n)), decode('', 'hex')));
    WHEN '{' THEN
      PERFORM redrive.bad_input('a key part cannot be an object',
                                 'use strings, integers, booleans, null or arrays of these');
    ELSE
      IF token !~ '^-?[0-9]+$' THEN
        PERFORM redrive.bad_input('a number in a key must be an integer, without a fraction or an exponent',
                                   'pass other numbers as strings');
      END IF;
      IF length(token) > 79 THEN
        PERFORM redrive.bad_input('an integer key part is limited to 256 bits', 'pass it as a string');
      END IF;
      RETURN redrive.part(token::numeric);
  END CASE;
END
$_$;


CREATE FUNCTION redrive.key_text(key json) RETURNS text
    LANGUAGE plpgsql IMMUTABLE
    AS $$
DECLARE
  token text := replace(replace(redrive.bare(key), chr(92) || chr(92), chr(92) || 'u005c'),
                        chr(92) || 'u0000', chr(9216));
BEGIN
  IF left(token, 1) <> '[' THEN
    RETURN left(redrive.shown(token), 200);
  END IF;
  RETURN left((SELECT string_agg(redrive.shown(redrive.bare(p)), '/' ORDER BY n)
               FROM json_array_elements(token::json) WITH ORDINALITY AS a(p, n)), 200);
END
$$;


CREATE FUNCTION redrive.known_events_1(ids bytea) RETURNS TABLE(o integer, event_seq bigint, accepted_at bigint, event_type text, payload_hash bytea)
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET plan_cache_mode TO 'force_custom_plan'
    SET jit TO 'off'
    AS $$
BEGIN
  RETURN QUERY
  SELECT k.o, x.event_seq, x.accepted_at, x.event_type, x.payload_hash
  FROM generate_series(1, length(ids) / 16) k (o)
  JOIN redrive.event x ON x.event_id = substr(ids, 16 * k.o - 15, 16);
END
$$;


CREATE FUNCTION redrive.known_events_2(ids bytea) RETURNS TABLE(o integer, event_seq bigint, accepted_at bigint, event_type text, payload_hash bytea, destination text)
    LANGUAGE plpgsql
    AS $$
BEGIN
  RETURN QUERY
  SELECT x.o, x.event_seq, x.accepted_at, x.event_type, x.payload_hash, x.destination FROM redrive.known_events_3(ids) x;
END
$$;


CREATE FUNCTION redrive.known_events_3(ids bytea) RETURNS TABLE(o integer, event_seq bigint, accepted_at bigint, event_type text, payload_hash bytea, destination text, payload_version integer)
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET plan_cache_mode TO 'force_custom_plan'
    SET jit TO 'off'
    AS $$
BEGIN
  RETURN QUERY
  SELECT k.o, x.event_seq, x.accepted_at, x.event_type, x.payload_hash, x.destination, x.payload_version
  FROM generate_series(1, length(ids) / 16) k (o)
  JOIN redrive.event x ON x.event_id = substr(ids, 16 * k.o - 15, 16);
END
$$;


CREATE FUNCTION redrive.known_identities_1(ids bytea) RETURNS TABLE(o integer, seq bigint, first_seen bigint, purged_at bigint, payload_hash bytea)
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET plan_cache_mode TO 'force_custom_plan'
    SET jit TO 'off'
    AS $$
BEGIN
  RETURN QUERY
  SELECT k.o, x.seq, x.first_seen, x.purged_at, x.payload_hash
  FROM generate_series(1, length(ids) / 16) k (o)
  JOIN redrive.identity x ON x.delivery_id = substr(ids, 16 * k.o - 15, 16);
END
$$;


CREATE FUNCTION redrive.lease_1(by_worker integer, got tid[], now_us bigint, lease_us bigint) RETURNS bigint[]
    LANGUAGE sql
    AS $$
  SELECT redrive.lease_2(redrive.add_selected_1(redrive.new_claim_1(by_worker, lease_us, now_us, 0, false), got, NULL, NULL))
$$;


CREATE FUNCTION redrive.lease_2(c redrive.claim) RETURNS bigint[]
    LANGUAGE plpgsql
    AS $$
DECLARE
  seqs bigint[];
BEGIN
  WITH s AS (
    UPDATE redrive.delivery_state s
    SET disposition = 1, attempt = s.attempt + 1, fence = s.fence + 1, leased_by = c.worker,
        leased_until = c.now_us + c.lease_us, started_at = c.now_us, parked = NULL, limited = s.seq = ANY (c.limited_seqs)
    WHERE s.ctid = ANY (c.selected) AND s.disposition + 0 = 0 AND s.attempt < s.max_attempts
    RETURNING s.seq
  )
  SELECT coalesce(array_agg(s.seq), '{}') INTO seqs FROM s;
  RETURN seqs;
END
$$;


CREATE FUNCTION redrive.lease_early_1(INOUT c redrive.claim, of_route bigint, of_lane integer) RETURNS redrive.claim
    LANGUAGE plpgsql
    AS $$
BEGIN
  IF c.busy_done <> '{}' THEN
    c.busy_done := redrive.asked_anew_1(c.busy_done, c.busy_routes, c.busy_lanes, of_route, of_lane);
  END IF;
  IF c.selected <> '{}' THEN
    c.leased := c.leased || redrive.lease_2(c);
    c.selected := '{}';
  END IF;
END
$$;


CREATE FUNCTION redrive.leases_1(of_seqs bigint[]) RETURNS TABLE(seq bigint, delivery_id bytea, handler text, tenant text, scope text, destination text, generation integer, attempt integer, max_attempts integer, deadline_at bigint, fence bigint, started_at bigint, leased_until bigint, deferrals integer, ambiguous boolean, envelope_version integer, content_type text, payload bytea, payload_hash bytea, policy_version bigint, event_id bytea, event_type text, occurred_at bigint, available_at bigint)
    LANGUAGE sql STABLE
    AS $$
  SELECT s.seq, d.delivery_id, d.handler, d.tenant, d.scope, d.destination, s.generation, s.attempt, s.max_attempts,
         s.deadline_at, s.fence, s.started_at, s.leased_until, s.deferrals, s.ambiguous = 1, d.envelope_version,
         d.content_type, coalesce(d.payload, e.payload), d.payload_hash,
         CASE WHEN s.generation = 0 THEN d.policy_version
              ELSE (SELECT h.policy_version FROM redrive.generation h
                    WHERE h.seq = s.seq AND h.generation = s.generation) END,
         e.event_id, e.event_type, e.occurred_at, s.available_at
  FROM redrive.delivery_state s JOIN redrive.delivery d ON d.seq = s.seq
  LEFT JOIN redrive.event e ON e.event_seq = d.event_seq
  WHERE s.seq = ANY (of_seqs) AND s.disposition + 0 = 1
  ORDER BY s.priority, s.available_at, s.seq
$$;


CREATE FUNCTION redrive.lines_1(of_routes bigint[], OUT l_route bigint[], OUT l_lane integer[]) RETURNS record
    LANGUAGE plpgsql STABLE
    AS $$
BEGIN
  SELECT coalesce(array_agg(r.route ORDER BY l.lane = 0, r.o, l.lane DESC), '{}'),
         coalesce(array_agg(l.lane ORDER BY l.lane = 0, r.o, l.lane DESC), '{}')
  INTO l_route, l_lane
  FROM unnest(of_routes) WITH ORDINALITY r (route, o) CROSS JOIN generate_series(0, 2) l (lane)
  WHERE (SELECT s.share FROM redrive.delivery_state s
         WHERE s.disposition = 0 AND s.hold = 0 AND s.stage = 0 AND s.route = r.route AND s.lane = l.lane
         ORDER BY s.share LIMIT 1) IS NOT NULL;
END
$$;


CREATE FUNCTION redrive.lock_limits_1(INOUT c redrive.claim, states integer[], limits text[], opens bigint[]) RETURNS redrive.claim
    LANGUAGE plpgsql
    AS $$
DECLARE
  needed bigint[]; locked bigint[]; rooms int[]; began bigint;
BEGIN
  IF 2 = ANY (states) THEN
    c.closed := true;
    c.open_at := least(c.open_at, (SELECT min(f.at) FROM unnest(states, opens) f (state, at) WHERE f.state = 2));
  END IF;
  IF 1 = ANY (states) THEN
    needed := ARRAY(SELECT DISTINCT u.gate::bigint
                    FROM unnest(limits, states) f (limits, state), unnest(string_to_array(f.limits, ',')) u (gate)
                    WHERE f.state = 1 AND u.gate::bigint <> ALL (c.gates) ORDER BY 1);
  END IF;
  IF needed <> '{}' THEN
    began := redrive.clock_us();
    IF c.gates = '{}' THEN
      locked := ARRAY(SELECT g.gate FROM redrive.gate g WHERE g.gate = ANY (needed) ORDER BY g.gate FOR UPDATE);
    ELSE
      -- We already hold some of these locks, so waiting for more could deadlock.
      locked := ARRAY(SELECT g.gate FROM redrive.gate g WHERE g.gate = ANY (needed) ORDER BY g.gate
                      FOR UPDATE SKIP LOCKED);
    END IF;
    c.waited_us := c.waited_us + redrive.clock_us() - began;
    c.now_us := greatest(c.now_us, redrive.clock_us());
    SELECT array_agg(n.gate), array_agg(coalesce(r.room, 0)) INTO needed, rooms
    FROM unnest(needed) n (gate) LEFT JOIN redrive.gate_rooms_1(locked, c.now_us, c.room) r ON r.gate = n.gate;
    c.gates := c.gates || needed;
    c.gate_rooms := c.gate_rooms || rooms;
    c.gate_used := c.gate_used || array_fill(0, ARRAY[cardinality(needed)]);
  END IF;
END
$$;


CREATE FUNCTION redrive.longest_wait_1(of_seq bigint, now_us bigint, OUT scope bigint, OUT awaits integer, OUT check_at bigint) RETURNS record
    LANGUAGE plpgsql
    AS $$
DECLARE
  g    redrive.gate;
  wait record;
BEGIN
  FOR g IN SELECT x.* FROM redrive.delivery d CROSS JOIN LATERAL redrive.gates_of_1(d.handler, d.destination, d.tenant) x
           WHERE d.seq = of_seq LOOP
    wait := redrive.gate_wait_1(g, now_us, redrive.min_parking_us_1());
    CONTINUE WHEN wait.awaits IS NULL OR wait.check_at <= check_at;
    IF wait.awaits = 1 OR redrive.watch_permits_1(g) THEN
      scope := redrive.scope_key(g.kind, g.name);
      awaits := wait.awaits;
      check_at := wait.check_at;
    END IF;
  END LOOP;
END
$$;


CREATE FUNCTION redrive.look_1(of_routes bigint[], after bigint, OUT now_us bigint, OUT due_at bigint, OUT ends_at bigint) RETURNS record
    LANGUAGE sql
    AS $$
  SELECT l.now_us, l.due_at, l.ends_at FROM redrive.look_2(of_routes, after, 0) l
$$;


CREATE FUNCTION redrive.look_2(of_routes bigint[], after bigint, ends_from bigint, OUT now_us bigint, OUT due_at bigint, OUT ends_at bigint, OUT dead_entries bigint) RETURNS record
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET enable_hashjoin TO 'off'
    SET enable_mergejoin TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_sort TO 'off'
    SET jit TO 'off'
    SET plan_cache_mode TO 'force_generic_plan'
    SET lock_timeout TO '5s'
    AS $$
DECLARE
  next    record;
  parking record;
  scan_after bigint := after;
BEGIN
  PERFORM redrive.refresh_plans_1();
  now_us := redrive.clock_us();
  IF of_routes <> '{}' THEN
    parking := redrive.parking_summary_1(of_routes);
    next := redrive.next_due_1(of_routes, after, 32);
    due_at := next.due_at;
    IF next.is_bound THEN
      due_at := NULL;
      IF parking.check_at IS NOT NULL THEN
        -- The index by route includes parked deliveries. Read only its last second, and the heads of the other queues.
        scan_after := greatest(after, now_us - 1000000);
        SELECT min(head.at) INTO due_at FROM (
          SELECT (SELECT s.available_at FROM redrive.delivery_state s
                  WHERE s.disposition = 0 AND s.hold = 0 AND s.stage = 0 AND s.route = r.route
                  ORDER BY s.lane, s.share, s.flow LIMIT 1)
          FROM unnest(of_routes) AS r (route)
          UNION ALL
          SELECT redrive.next_wake_1() OFFSET 0) AS head (at)
        WHERE head.at > after AND head.at <= now_us;
      END IF;
      due_at := (
        SELECT least(due_at, min(first.at))
        FROM unnest(of_routes) AS r (route) CROSS JOIN generate_series(0, 3) AS p (priority)
        CROSS JOIN LATERAL (
          SELECT s.available_at AS at FROM redrive.delivery_state s
          WHERE s.disposition = 0 AND s.hold = 0 AND s.route = r.route AND s.priority = p.priority
            AND s.available_at > scan_after AND s.parked IS NOT TRUE
          ORDER BY s.available_at LIMIT 1
        ) AS first);
    END IF;
    IF parking.check_at IS NOT NULL THEN
      due_at := least(due_at, CASE WHEN parking.woken_at > after THEN least(parking.woken_at, now_us) END,
                      CASE WHEN parking.check_at > after THEN nullif(parking.check_at, 9223372036854775807) END);
    END IF;
  END IF;
  dead_entries := redrive.dead_entries_1('redrive.delivery_state_ends');
  ends_at := (
    SELECT CASE WHEN s.disposition = 1 THEN s.leased_until ELSE s.deadline_at END
    FROM redrive.delivery_state s
    WHERE s.disposition <= 1
      AND (CASE WHEN s.disposition = 1 THEN s.leased_until ELSE s.deadline_at END)
          BETWEEN least(ends_from, now_us) AND now_us + 1000000
    ORDER BY CASE WHEN s.disposition = 1 THEN s.leased_until ELSE s.deadline_at END LIMIT 1);
  dead_entries := redrive.dead_entries_1('redrive.delivery_state_ends') - dead_entries;
END
$$;


CREATE FUNCTION redrive.member_of(members text[], vals json[], name text) RETURNS json
    LANGUAGE sql IMMUTABLE
    AS $$
  SELECT vals[array_position(members, name)]
$$;


CREATE FUNCTION redrive.merge_job_1(part jsonb, payloads bytea, unenrolled jsonb) RETURNS record
    LANGUAGE plpgsql
    AS $$
#variable_conflict use_column
DECLARE
  draft        constant redrive.delivery_kind :=
                 json_populate_record(NULL::redrive.delivery_kind, (part ->> 'kinds')::json -> 0);
  of_key       constant bytea := decode(part #>> '{merge, key_id}', 'hex');
  merge_mode   constant text := part #>> '{merge, mode}';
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
  successor    jsonb;
BEGIN
  INSERT INTO redrive.pending_key (key_id, seq, earlier, first_at) VALUES ((of_key)::bytea, 0, '[]', 0)
ON CONFLICT (key_id) DO UPDATE SET first_at = pending_key.first_at
RETURNING seq, earlier, first_at INTO key_row;
  has_waited := clock_timestamp() - started_at > interval '2 ms';
  SELECT redrive.clock_us(), redrive.paused_spans_1((draft.handler)::text, (draft.tenant)::text) INTO now_us, pauses;
  FOREACH job_seq IN ARRAY key_row.seq || translate(key_row.earlier, '[]', '{}')::bigint[] LOOP
    CONTINUE WHEN job_seq = 0;
    SELECT s.seq, d.delivery_id, (SELECT i.payload_hash FROM redrive.identity i WHERE i.delivery_id = d.delivery_id) AS payload_hash,
       d.envelope_version, d.scope, d.destination, s.priority, d.policy_version,
       s.disposition, s.hold, s.fence, s.max_attempts - s.attempt AS attempts_left, s.available_at AS due_at,
       s.deadline_at - CASE WHEN s.blocked_at IS NULL THEN 0 ELSE 30000000000000000 END AS deadline_at,
       s.fence > 0 OR EXISTS (SELECT 1 FROM redrive.transition t
                              WHERE t.seq = (job_seq)::bigint AND t.kind = 'replaces' AND t.category = 'attempted') AS attempted,
       s.blocked_at IS NOT NULL AS is_blocked,
       (SELECT o.options FROM redrive.job_options o WHERE o.seq = (job_seq)::bigint) AS options,
       s.blocked_us IS NOT NULL AS is_ordered,
       coalesce((SELECT max(t.at) FROM redrive.transition t
                 WHERE t.seq = (job_seq)::bigint AND t.kind = 'age_extended' AND t.category IS NULL), d.first_queued_at) AS credited_at
FROM redrive.delivery_state s
JOIN redrive.delivery d ON d.seq = s.seq
WHERE s.seq = (job_seq)::bigint AND s.disposition + 0 <= 1 AND s.generation = 0 INTO job;
    CONTINUE WHEN NOT FOUND;
    unfinished := unfinished || job_seq;
    CONTINUE WHEN pending_seq IS NOT NULL OR job.disposition <> 0;
    max_age_us := draft.max_age;
    IF job.policy_version <> draft.policy_version THEN
      SELECT spec::json ->> 'max_age' INTO STRICT max_age_us FROM (SELECT spec FROM redrive.policy WHERE version = (job.policy_version)::bigint) p;
    END IF;
    CONTINUE WHEN NOT job.is_blocked AND job.due_at <= now_us
      AND redrive.credited_deadline_1(job, max_age_us, pauses::json, now_us) - now_us <= max_age_us / 4;  -- expiring
    IF has_waited AND job.due_at <= now_us THEN
      -- Claims skip locked rows. Leave a gap, or producers that queue for this key would keep its job from starting.
      PERFORM pg_sleep(0.01);
    END IF;
    PERFORM FROM (SELECT 1 FROM redrive.delivery_state WHERE seq = (job_seq)::bigint AND disposition + 0 = 0 FOR UPDATE) locked;
    CONTINUE WHEN NOT FOUND;
    IF job.is_blocked THEN
      UPDATE redrive.delivery_state
SET deadline_at = deadline_at + ((now_us)::bigint - greatest(blocked_at, available_at)),
    blocked_us = blocked_us + ((now_us)::bigint - greatest(blocked_at, available_at)), blocked_at = (now_us)::bigint
WHERE seq = (job_seq)::bigint AND blocked_at < (now_us)::bigint AND available_at + 0 < (now_us)::bigint;
    END IF;
    pending_seq := job_seq;
  END LOOP;
  IF pending_seq IS NOT NULL THEN
    SELECT s.seq, d.delivery_id, (SELECT i.payload_hash FROM redrive.identity i WHERE i.delivery_id = d.delivery_id) AS payload_hash,
       d.envelope_version, d.scope, d.destination, s.priority, d.policy_version,
       s.disposition, s.hold, s.fence, s.max_attempts - s.attempt AS attempts_left, s.available_at AS due_at,
       s.deadline_at - CASE WHEN s.blocked_at IS NULL THEN 0 ELSE 30000000000000000 END AS deadline_at,
       s.fence > 0 OR EXISTS (SELECT 1 FROM redrive.transition t
                              WHERE t.seq = (pending_seq)::bigint AND t.kind = 'replaces' AND t.category = 'attempted') AS attempted,
       s.blocked_at IS NOT NULL AS is_blocked,
       (SELECT o.options FROM redrive.job_options o WHERE o.seq = (pending_seq)::bigint) AS options,
       s.blocked_us IS NOT NULL AS is_ordered,
       coalesce((SELECT max(t.at) FROM redrive.transition t
                 WHERE t.seq = (pending_seq)::bigint AND t.kind = 'age_extended' AND t.category IS NULL), d.first_queued_at) AS credited_at
FROM redrive.delivery_state s
JOIN redrive.delivery d ON d.seq = s.seq
WHERE s.seq = (pending_seq)::bigint AND s.disposition + 0 <= 1 AND s.generation = 0 INTO job;
    pending_seq := job.seq;  -- null if it was dead-lettered and replayed before the lock
  END IF;
  IF pending_seq IS NULL THEN
    SELECT s.*, NULL::text AS replaced, s.seq AS matched_seq INTO stored FROM redrive.store_part_1(part, payloads) s;
    UPDATE redrive.pending_key SET seq = (stored.seq)::bigint, earlier = (to_jsonb(unfinished))::text, first_at = (now_us)::bigint WHERE key_id = (of_key)::bytea;
    RETURN stored;
  END IF;

  IF part #> '{merge, is_for_batch}' = 'false' THEN
    PERFORM FROM (SELECT 1 FROM redrive.share_member_1((job.seq)::bigint)) shared;
  END IF;
  credited_end := redrive.credited_deadline_1(job, max_age_us, pauses::json, now_us);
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
      PERFORM redrive.reject_call_1('past_deadline');
    END IF;
    new_due := greatest(job.due_at, requested_at);
  END IF;

  IF merge_mode <> 'keep' THEN
    successor := redrive.replacement_1(part, draft, job, unenrolled -> job.seq::text, new_due, new_end);
  END IF;
  IF successor IS NULL THEN
    IF (new_due, new_end) <> (job.due_at, credited_end) THEN
      PERFORM redrive.retime_pending_1(job, credited_end, new_due, new_end, merge_mode, part ->> 'producer', now_us);
    END IF;
    -- Record the duplicate.
    SELECT s.*, NULL::text AS replaced, job.seq AS matched_seq INTO stored
    FROM redrive.store_part_1(part || jsonb_build_object('ids', encode(job.delivery_id, 'hex')), payloads) s;
    RETURN stored;
  END IF;

  DECLARE
    new_id        constant bytea := decode(part ->> 'ids', 'hex');
    cancel_reason constant text := 'replaced by ' || redrive.to_text('dlv', new_id);
    old_id        constant text := redrive.to_text('dlv', job.delivery_id);
    replaced_at   bigint;
  BEGIN
    -- Cancel first, to make room under a queue depth limit.
    UPDATE redrive.delivery_state SET disposition = 5, hold = 0 WHERE seq = (job.seq)::bigint AND disposition + 0 = 0;
    INSERT INTO redrive.transition (seq, at, kind, generation, fence, category, actor, reason)
VALUES ((job.seq)::bigint, (now_us)::bigint, ('cancelled')::text, (0)::integer, (job.fence)::bigint, (NULL)::text, (part ->> 'producer')::text, (cancel_reason)::text);
    SELECT s.*, encode(job.delivery_id, 'hex') AS replaced, job.seq AS matched_seq INTO stored
    FROM redrive.store_part_1(successor, payloads) s;
    PERFORM FROM (SELECT 1 FROM redrive.pass_batch_roles_1((job.seq)::bigint, (stored.seq)::bigint, (new_id)::bytea)) passed;
    replaced_at := redrive.clock_us();
    INSERT INTO redrive.transition (seq, at, kind, generation, fence, category, reason, amount)
VALUES ((stored.seq)::bigint, (replaced_at)::bigint, ('replaces')::text, 0, (0)::bigint, (CASE WHEN job.attempted THEN 'attempted' END)::text, (old_id)::text, (new_end)::bigint);
  END;
  UPDATE redrive.pending_key SET seq = (stored.seq)::bigint, earlier = (to_jsonb(unfinished))::text, first_at = (key_row.first_at)::bigint WHERE key_id = (of_key)::bytea;
  RETURN stored;
END
$$;


CREATE FUNCTION redrive.min_parking_us_1() RETURNS bigint
    LANGUAGE sql IMMUTABLE
    AS $$
  SELECT 200000::bigint
$$;


CREATE FUNCTION redrive.new_claim_1(by_worker integer, lease_us bigint, now_us bigint, want integer, gated boolean, OUT c redrive.claim) RETURNS redrive.claim
    LANGUAGE plpgsql
    AS $$
BEGIN
  c := ROW(by_worker, lease_us, now_us, gated, want, '{}', '{}', CASE WHEN gated THEN 512 ELSE 512 + want END,
           false, false, NULL, 0,
           '[]', '{}', '{}', '{}',
           '{}', '{}', '{}', '{}', '{}', '{}',
           '{}', '{}', '{}',
           '{}', '{}', '{}')::redrive.claim;
  IF gated THEN
    c.open_at := (SELECT greatest(g.paused_until, g.blocked_until) FROM redrive.gate g
                  WHERE g.kind = 0 AND g.name = '' AND greatest(g.paused_until, g.blocked_until) > now_us);
    c.closed := c.open_at IS NOT NULL;
    c.room := CASE WHEN c.closed THEN 0 ELSE want END;
  END IF;
END
$$;


CREATE FUNCTION redrive.next_due_1(of_routes bigint[], after bigint, most integer, OUT due_at bigint, OUT is_bound boolean) RETURNS record
    LANGUAGE plpgsql STABLE
    AS $$
BEGIN
  SELECT s.available_at, s.route <> ALL (of_routes) INTO due_at, is_bound
  FROM (SELECT s.available_at, s.route, row_number() OVER (ORDER BY s.available_at ROWS CURRENT ROW) AS n
        FROM redrive.delivery_state s
        WHERE s.disposition = 0 AND s.hold = 0 AND s.attempt + 0 < s.max_attempts AND s.parked IS NOT TRUE
          AND s.available_at > after) s
  WHERE s.route = ANY (of_routes) OR s.n + 0 = most LIMIT 1;
END
$$;


CREATE FUNCTION redrive.next_turn_review_1() RETURNS bigint
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_sort TO 'off'
    SET jit TO 'off'
    AS $$
BEGIN
  RETURN (SELECT coalesce((SELECT 0 FROM redrive.order_wakeup w ORDER BY w.wakeup LIMIT 1),
                (SELECT t.review_at FROM redrive.order_turn t WHERE t.review_at IS NOT NULL ORDER BY t.review_at LIMIT 1)));
END
$$;


CREATE FUNCTION redrive.next_wake_1() RETURNS bigint
    LANGUAGE plpgsql
    AS $$
BEGIN
  RETURN (SELECT s.available_at FROM redrive.delivery_state s
          WHERE s.disposition = 0 AND s.hold = 0 AND s.stage + 0 = 1 AND s.parked IS NOT TRUE
          ORDER BY s.available_at, s.seq LIMIT 1);
END
$$;


CREATE FUNCTION redrive.note_flows_1(INOUT c redrive.claim, of_route bigint, of_lane integer, shares bigint[], flows bigint[], several boolean[], states integer[], limits text[], quotas integer[], counts integer[], is_filled boolean) RETURNS redrive.claim
    LANGUAGE plpgsql
    AS $$
DECLARE
  limited     constant boolean := coalesce(1 = ANY (states), false);
  unthrottled boolean;
  cursors     bigint[] := '{}';
  busy_shares bigint[] := '{}'; busy_flows bigint[] := '{}'; busy_limits text[] := '{}';
  idle_shares bigint[] := '{}'; idle_flows bigint[] := '{}';
BEGIN
  FOR i IN 1 .. cardinality(counts) LOOP
    unthrottled := NOT limited OR limits[i] IS NULL;
    -- Advance past a flow whose rows are locked or expired, so that it does not starve the next flow.
    IF several[i] AND (counts[i] > 0 OR states[i] = 2 OR (quotas[i] > 0 AND unthrottled)) THEN
      cursors := cursors || ARRAY[of_route # of_lane, shares[i], flows[i]];
    END IF;
    IF counts[i] >= quotas[i] AND c.room > 0 AND coalesce(states[i], 0) < 2 THEN
      busy_shares := busy_shares || shares[i];
      busy_flows := busy_flows || flows[i];
      busy_limits := busy_limits || limits[i];
    ELSIF counts[i] < quotas[i] AND (NOT is_filled OR counts[i] = 0) AND unthrottled THEN
      idle_shares := idle_shares || shares[i];
      idle_flows := idle_flows || flows[i];
    END IF;
  END LOOP;
  c.flow_cursors := c.flow_cursors || cursors;
  IF busy_flows <> '{}' THEN
    c.busy_routes := c.busy_routes || array_fill(of_route, ARRAY[cardinality(busy_flows)]);
    c.busy_lanes := c.busy_lanes || array_fill(of_lane, ARRAY[cardinality(busy_flows)]);
    c.busy_done := c.busy_done || array_fill(false, ARRAY[cardinality(busy_flows)]);
    c.busy_shares := c.busy_shares || busy_shares;
    c.busy_flows := c.busy_flows || busy_flows;
    c.busy_limits := c.busy_limits || busy_limits;
  END IF;
  IF idle_flows <> '{}' THEN
    PERFORM redrive.put_to_sleep_1(of_route, of_lane, idle_shares, idle_flows, c.now_us);
  END IF;
END
$$;


CREATE FUNCTION redrive.note_repeats_1(of_seqs bigint[], how text[], now_us bigint, path text, producer text) RETURNS void
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET plan_cache_mode TO 'force_custom_plan'
    SET jit TO 'off'
    AS $$
BEGIN
  INSERT INTO redrive.repeat (seq, at, decided, path, producer)
  SELECT r.seq, now_us, r.decided, note_repeats_1.path, note_repeats_1.producer
  FROM (SELECT u.seq, u.decided, u.o, row_number() OVER (PARTITION BY u.seq ORDER BY u.o) AS n
        FROM unnest(of_seqs, how) WITH ORDINALITY u (seq, decided, o)) r
  WHERE r.n + (SELECT count(*) FROM redrive.repeat k WHERE k.seq = r.seq) <= 8
  ORDER BY r.o;
  INSERT INTO redrive.repeat_count AS c (seq, session, duplicates, conflicts)
  SELECT u.seq, pg_backend_pid(), count(*) FILTER (WHERE u.decided = 'duplicate'),
         count(*) FILTER (WHERE u.decided = 'conflict')
  FROM unnest(of_seqs, how) u (seq, decided) GROUP BY u.seq ORDER BY u.seq
  ON CONFLICT (seq, session)
  DO UPDATE SET duplicates = c.duplicates + excluded.duplicates, conflicts = c.conflicts + excluded.conflicts;
  -- Keep totals too, because per-delivery counters are deleted with the delivery.
  PERFORM redrive.count_rejections_1('repeat_' || u.decided, count(*))
  FROM unnest(how) u (decided) GROUP BY u.decided ORDER BY u.decided;
END
$$;


CREATE FUNCTION redrive.number_of(id bytea) RETURNS bigint
    LANGUAGE sql IMMUTABLE PARALLEL SAFE
    AS $$
  SELECT ('x' || encode(substr(id, 1, 8), 'hex'))::bit(64)::bigint >> 1 & 9223372036854775807
$$;


CREATE FUNCTION redrive.opens_1(of_gates bigint[], now_us bigint, OUT open_at bigint, OUT full_up boolean) RETURNS record
    LANGUAGE plpgsql STABLE
    AS $$
BEGIN
  SELECT min(CASE WHEN g.interval_ns IS NOT NULL AND g.tat_ns > now_us * 1000 + (g.burst - 1) * g.interval_ns
                  THEN (g.tat_ns - (g.burst - greatest(1, least(g.burst, 50000000 / g.interval_ns))) * g.interval_ns + 999) / 1000
                  ELSE now_us + 100000 END),
         coalesce(bool_or(g.concurrency IS NOT NULL), false)
  INTO open_at, full_up
  FROM redrive.gate g WHERE g.gate = ANY (of_gates);
END
$$;


CREATE FUNCTION redrive.order_changed() RETURNS trigger
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    AS $$
DECLARE
  blocked_offset constant bigint := 30000000000000000;
BEGIN
  IF OLD.disposition = 1 THEN   -- for hand_over_1
    PERFORM set_config('redrive.closed_routes', concat(current_setting('redrive.closed_routes', true), ' ', NEW.route), true);
  END IF;
  IF NEW.disposition IN (2, 3, 5) THEN
    WITH gone AS (DELETE FROM redrive.order_queue q WHERE q.seq = NEW.seq RETURNING q.key_id)
    INSERT INTO redrive.order_wakeup (key_id) SELECT g.key_id FROM gone g;
    RETURN NULL;
  END IF;
  IF OLD.disposition = 4 THEN
    INSERT INTO redrive.order_queue (seq, key_id, place)
    SELECT m.seq, m.key_id, m.place FROM redrive.order_member m WHERE m.seq = NEW.seq
    ORDER BY m.key_id & 1 DESC LIMIT 1
    ON CONFLICT DO NOTHING;
  END IF;
  INSERT INTO redrive.order_wakeup (key_id) SELECT q.key_id FROM redrive.order_queue q WHERE q.seq = NEW.seq;
  IF NEW.disposition = 4 THEN
    DELETE FROM redrive.order_queue q
    WHERE q.seq = NEW.seq
      AND q.key_id NOT IN (SELECT m.key_id FROM redrive.order_member m WHERE m.seq = NEW.seq AND m.blocks_when_dead = 1);
    RETURN NULL;
  END IF;
  UPDATE redrive.order_queue q SET place = NEW.available_at WHERE q.seq = NEW.seq AND q.key_id & 1 = 0;
  IF OLD.disposition <> 0 OR (NEW.hold = 0 AND OLD.hold <> 0) THEN
    UPDATE redrive.delivery_state s
    SET hold = CASE WHEN s.hold = 0 THEN 3 ELSE s.hold END,
        deadline_at = mod(s.deadline_at, blocked_offset) + blocked_offset,
        blocked_at = CASE WHEN s.deadline_at >= blocked_offset THEN s.blocked_at ELSE redrive.clock_us() END
    WHERE s.seq = NEW.seq;
  END IF;
  RETURN NULL;
END
$$;


CREATE FUNCTION redrive.order_digest_1(VARIADIC parts text[]) RETURNS bigint
    LANGUAGE plpgsql STABLE
    AS $$
DECLARE
  prefix  constant text := chr(92) || 'u';
  encoded text := to_jsonb(parts)::text;
BEGIN
  IF encoded COLLATE "C" ~ '[^ -~]' THEN
    SELECT string_agg(CASE WHEN code < 127 THEN c.letter
                           WHEN code < 65536 THEN prefix || lpad(to_hex(code), 4, '0')
                           ELSE prefix || to_hex(55232 + code / 1024) || prefix || to_hex(56320 + mod(code, 1024)) END,
                      '' ORDER BY c.o)
    INTO encoded
    FROM unnest(string_to_array(encoded, NULL)) WITH ORDINALITY c (letter, o), ascii(c.letter) code;
  END IF;
  RETURN redrive.number_of(sha256(convert_to(encoded, 'UTF8')));
END
$$;


CREATE FUNCTION redrive.order_left() RETURNS trigger
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    AS $$
BEGIN
  WITH gone AS (DELETE FROM redrive.order_queue q WHERE q.seq = OLD.seq RETURNING q.key_id)
  INSERT INTO redrive.order_wakeup (key_id) SELECT g.key_id FROM gone g;
  IF TG_OP = 'DELETE' THEN
    DELETE FROM redrive.order_member m WHERE m.seq = OLD.seq;
  END IF;
  RETURN NULL;
END
$$;


CREATE FUNCTION redrive.park_1(c redrive.claim, of_route bigint, of_lane integer, shares bigint[], flows bigint[], positions integer[]) RETURNS void
    LANGUAGE plpgsql
    AS $$
DECLARE
  budget  int := 500;
  i       int;
  places  tid[];
  any_seq bigint;
  wait    record;
BEGIN
  IF positions = '{}' OR NOT redrive.try_parking_lock_1() THEN
    RETURN;
  END IF;
  FOREACH i IN ARRAY positions LOOP
    SELECT array_agg(s.ctid), min(s.seq) INTO places, any_seq FROM (
      SELECT s.ctid, s.seq FROM redrive.delivery_state s
      WHERE s.disposition = 0 AND s.hold = 0 AND s.stage = 0 AND s.route = of_route AND s.lane = of_lane
        AND s.share = shares[i] AND s.flow BETWEEN flows[i] AND flows[i] AND s.available_at <= c.now_us
        AND s.ctid <> ALL (c.selected)
      ORDER BY s.flow, s.priority, s.available_at, s.seq LIMIT budget FOR UPDATE SKIP LOCKED) s;
    IF places IS NULL THEN
      PERFORM redrive.put_to_sleep_1(of_route, of_lane, shares[i:i], flows[i:i], c.now_us);
      CONTINUE;
    END IF;
    wait := redrive.longest_wait_1(any_seq, c.now_us);
    CONTINUE WHEN wait.awaits IS NULL;
    UPDATE redrive.delivery_state s SET stage = 1, parked = true WHERE s.ctid = ANY (places);
    INSERT INTO redrive.parked_flow (flow, lane, route, share, scope, awaits, check_at)
    VALUES (flows[i], of_lane, of_route, shares[i], wait.scope, wait.awaits, wait.check_at)
    ON CONFLICT (flow, lane) DO UPDATE SET scope = excluded.scope, awaits = excluded.awaits, check_at = excluded.check_at;
    budget := budget - cardinality(places);
    EXIT WHEN budget = 0;
  END LOOP;
END
$$;


CREATE FUNCTION redrive.parking_summary_1(of_routes bigint[], OUT check_at bigint, OUT opens_at bigint, OUT is_draining boolean, OUT awaits_permit boolean, OUT woken_at bigint) RETURNS record
    LANGUAGE plpgsql STABLE
    AS $$
DECLARE
  earliest record;
BEGIN
  is_draining := false;
  awaits_permit := false;
  -- A table's size is known without a query, and is 0 unless it has had rows since it was last vacuumed.
  IF pg_relation_size('redrive.parking_wakeup') > 0 THEN
    woken_at := (SELECT w.written_at FROM redrive.parking_wakeup w ORDER BY w.target LIMIT 1);
  END IF;
  IF pg_relation_size('redrive.parked_flow') = 0 THEN
    RETURN;
  END IF;
  SELECT f.route, f.awaits, f.check_at INTO earliest FROM redrive.parked_flow f
  ORDER BY f.route, f.awaits, f.check_at LIMIT 1;
  WHILE FOUND LOOP
    IF earliest.route = ANY (of_routes) THEN
      check_at := least(check_at, earliest.check_at);
      opens_at := least(opens_at, CASE WHEN earliest.awaits > 0 THEN earliest.check_at END);
      is_draining := is_draining OR earliest.awaits = 0;
      awaits_permit := awaits_permit OR earliest.awaits = 2;
    END IF;
    SELECT f.route, f.awaits, f.check_at INTO earliest FROM redrive.parked_flow f
    WHERE (f.route, f.awaits) > (earliest.route, earliest.awaits) ORDER BY f.route, f.awaits, f.check_at LIMIT 1;
  END LOOP;
END
$$;


CREATE FUNCTION redrive.part(value boolean) RETURNS bytea
    LANGUAGE sql IMMUTABLE PARALLEL SAFE
    AS $$
  SELECT CASE WHEN value IS NULL THEN redrive.item('n', decode('', 'hex'))
              ELSE redrive.item('o', decode(CASE WHEN value THEN '01' ELSE '00' END, 'hex')) END
$$;


CREATE FUNCTION redrive.part(value bytea) RETURNS bytea
    LANGUAGE sql IMMUTABLE PARALLEL SAFE
    AS $$
  SELECT CASE WHEN value IS NULL THEN redrive.item('n', decode('', 'hex')) ELSE redrive.item('b', value) END
$$;


CREATE FUNCTION redrive.part(value numeric) RETURNS bytea
    LANGUAGE plpgsql IMMUTABLE PARALLEL SAFE
    AS $$
BEGIN
  IF value IS NULL THEN
    RETURN redrive.item('n', decode('', 'hex'));
  END IF;
  IF value = 'NaN' OR value <> trunc(value) THEN
    PERFORM redrive.bad_input('a number in a key must be an integer', 'pass fractional numbers as text');
  END IF;
  IF abs(value) >= 115792089237316195423570985008687907853269984665640564039457584007913129639936 THEN
    PERFORM redrive.bad_input('an integer key part is limited to 256 bits', 'pass it as text');
  END IF;
  RETURN redrive.item('i', redrive.utf8(trunc(value)::text));
END
$$;


CREATE FUNCTION redrive.part(value text) RETURNS bytea
    LANGUAGE sql IMMUTABLE PARALLEL SAFE
    AS $$
  SELECT CASE WHEN value IS NULL THEN redrive.item('n', decode('', 'hex'))
              ELSE redrive.item('s', redrive.utf8(value)) END
$$;


CREATE FUNCTION redrive.part(value uuid) RETURNS bytea
    LANGUAGE sql IMMUTABLE PARALLEL SAFE
    AS $$
  SELECT CASE WHEN value IS NULL THEN redrive.item('n', decode('', 'hex'))
              ELSE redrive.item('u', uuid_send(value)) END
$$;


CREATE FUNCTION redrive.pass_batch_roles_1(old_seq bigint, new_seq bigint, new_id bytea) RETURNS void
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    AS $$
BEGIN
  PERFORM redrive.require_merging_1();
  UPDATE redrive.batch_member SET seq = new_seq, delivery_id = new_id WHERE seq = old_seq;
  UPDATE redrive.batch_callback SET seq = new_seq, delivery_id = new_id WHERE seq = old_seq;
END
$$;


CREATE FUNCTION redrive.passable_1(f_limits text[], f_state integer[], g_gates bigint[], g_rooms integer[], mine integer) RETURNS integer
    LANGUAGE plpgsql
    AS $$
DECLARE
  tight int[] := '{}'; best int; total bigint := 0;
BEGIN
  FOR i IN 1 .. cardinality(f_state) LOOP
    CONTINUE WHEN f_state[i] >= 2;
    IF f_limits[i] IS NULL THEN
      RETURN mine;
    END IF;
    best := redrive.tightest_1(f_limits[i], g_gates, g_rooms);
    IF best <> ALL (tight) THEN
      tight := tight || best;
      total := total + g_rooms[best];
    END IF;
  END LOOP;
  RETURN greatest(1, least(mine, total));
END
$$;


CREATE FUNCTION redrive.paused_spans_1(of_handler text, of_tenant text) RETURNS text
    LANGUAGE plpgsql STABLE SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
BEGIN
  PERFORM redrive.require_merging_1();
  RETURN (SELECT coalesce(json_agg(json_build_array(CASE p.kind WHEN 2 THEN p.name END, p.paused_at,
                                                    coalesce(p.ended_at, p.until_at))), '[]')::text
          FROM redrive.pause p
          WHERE p.swept_at IS NULL AND p.stops_age = 1
            AND (p.kind IN (0, 2) OR (p.kind, p.name) IN ((1, of_handler), (3, of_tenant))));
END
$$;


CREATE FUNCTION redrive.payload_hash(content_type text, payload bytea) RETURNS bytea
    LANGUAGE sql IMMUTABLE PARALLEL SAFE
    AS $$
  SELECT sha256(redrive.utf8(content_type) || decode('00', 'hex') || payload)
$$;


CREATE FUNCTION redrive.policy_of(given json, param text, OUT spec text, OUT version bigint, OUT max_attempts integer, OUT max_age bigint) RETURNS record
    LANGUAGE plpgsql
    AS $_$
DECLARE
  values_of jsonb := '{"base": 1000000, "cap": 10800000000, "factor": 2.0, "floor": 0, "jitter": "equal",
    "max_age": 172800000000, "max_attempts": 24, "on_unknown": "retry", "retry_after_cap": 86400000000,
    "count_throttled": false}';
  name      text;
BEGIN
  IF json_typeof(given) <> 'object' THEN
    PERFORM redrive.bad_input(param || ' must be an object',
                               'pass retry policy fields, for example {"max_attempts": 5}');
  END IF;
  FOR name IN SELECT key FROM json_each(given) WHERE NOT values_of ? key LOOP
    PERFORM redrive.bad_input(param || ' has an unknown field', 'the fields are ' ||
      (SELECT string_agg(f, ', ' ORDER BY f COLLATE "C") FROM jsonb_object_keys(values_of) AS f));
  END LOOP;
  values_of := values_of || given::jsonb;
  FOR name IN SELECT key FROM json_each(given) WHERE key IN ('base', 'cap', 'floor', 'max_age', 'retry_after_cap') LOOP
    values_of := jsonb_set(values_of, ARRAY[name],
                           to_jsonb(redrive.policy_time(given -> name, param || ': ' || name)));
  END LOOP;
  IF jsonb_typeof(values_of -> 'max_attempts') <> 'number' OR values_of ->> 'max_attempts' !~ '^-?[0-9]+$' THEN
    PERFORM redrive.bad_input(param || ': max_attempts must be an integer');
  ELSIF (values_of ->> 'max_attempts')::numeric NOT BETWEEN 1 AND 1000 THEN
    PERFORM redrive.bad_input(param || ': max_attempts is out of range', 'use 1 to 1000');
  ELSIF (values_of ->> 'max_age')::bigint = 0 THEN
    PERFORM redrive.bad_input(param || ': max_age is out of range', 'use a positive duration');
  ELSIF (values_of ->> 'floor')::bigint > (values_of ->> 'cap')::bigint THEN
    PERFORM redrive.bad_input(param || ': floor must not be more than cap');
  ELSIF jsonb_typeof(values_of -> 'factor') <> 'number' OR (values_of ->> 'factor')::numeric NOT BETWEEN 1 AND 1000 THEN
    PERFORM redrive.bad_input(param || ': factor must be 1 to 1000');
  ELSIF coalesce(values_of ->> 'jitter', '') NOT IN ('full', 'equal', 'none') THEN
    PERFORM redrive.bad_input(param || ': jitter must be full, equal or none');
  ELSIF coalesce(values_of ->> 'on_unknown', '') NOT IN ('retry', 'hold', 'confirm') THEN
    PERFORM redrive.bad_input(param || ': on_unknown must be retry, hold or confirm');
  ELSIF jsonb_typeof(values_of -> 'count_throttled') <> 'boolean' THEN
    PERFORM redrive.bad_input(param || ': count_throttled must be true or false');
  END IF;
  IF values_of -> 'count_throttled' = 'false' THEN
    values_of := values_of - 'count_throttled';
  END IF;
  values_of := values_of - 'factor';
  spec := (SELECT '{' || string_agg('"' || f.key || '":' || f.value, ',' ORDER BY f.key COLLATE "C") || '}'
           FROM (SELECT n.key, n.value::text FROM jsonb_each(values_of) AS n UNION ALL
                 SELECT 'factor', redrive.canonical_float(coalesce(given ->> 'factor', '2'), param)) AS f);
  version := redrive.number_of(sha256(redrive.utf8(spec)));
  max_attempts := (values_of ->> 'max_attempts')::integer;
  max_age := (values_of ->> 'max_age')::bigint;
END
$_$;


CREATE FUNCTION redrive.policy_time(member json, param text) RETURNS bigint
    LANGUAGE plpgsql STABLE
    AS $_$
DECLARE
  is_text CONSTANT boolean := json_typeof(member) = 'string';
  us      numeric;
BEGIN
  IF is_text THEN
    us := round(extract(epoch FROM redrive.interval_of(member, param)) * 1000000);
  ELSIF json_typeof(member) = 'number' AND member #>> '{}' ~ '^-?[0-9]+$' THEN
    us := (member #>> '{}')::numeric;
  ELSE
    PERFORM redrive.bad_input(param || ' must be text or an integer', 'for example "15 minutes"');
  END IF;
  IF us NOT BETWEEN 0 AND 316224000000000 THEN    -- 3660 days
    PERFORM redrive.bad_input(param || ' is out of range', 'use a duration from zero to ten years');
  ELSIF NOT is_text AND us BETWEEN 1 AND 316224000 AND
        (us < 1000000 OR us % CASE WHEN us % 1000 > 0 THEN 60 ELSE 86400 END = 0) THEN
    RAISE WARNING 'redrive: %=% is % microseconds', param, us, us
      USING HINT = 'write "' || us || 's" if seconds are meant, or "' || us || 'us"';
  END IF;
  RETURN us;
END
$_$;


CREATE FUNCTION redrive.pool_routes_1(of_handler text) RETURNS bigint[]
    LANGUAGE plpgsql STABLE
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_sort TO 'off'
    SET jit TO 'off'
    AS $$
BEGIN
  IF (SELECT max(o.seq) FROM redrive.job_options o) IS NULL THEN
    RETURN '{}';
  END IF;
  RETURN ARRAY(
    WITH RECURSIVE ready (route, seq) AS (
      SELECT -1::bigint, NULL::bigint
      UNION ALL
      SELECT n.* FROM ready r CROSS JOIN LATERAL (
        SELECT s.route, s.seq FROM redrive.delivery_state s
        WHERE s.disposition = 0 AND s.hold = 0 AND s.stage = 0 AND s.route > r.route
        ORDER BY s.route, s.lane, s.share LIMIT 1) n
    ), aside (route, seq) AS (
      SELECT -1::bigint, NULL::bigint
      UNION ALL
      SELECT n.* FROM aside r CROSS JOIN LATERAL (
        SELECT s.route, s.seq FROM redrive.delivery_state s
        WHERE s.disposition = 0 AND (s.stage <> 0 OR s.hold <> 0) AND s.route > r.route
        ORDER BY s.route, s.share LIMIT 1) n
    )
    SELECT r.route FROM (SELECT * FROM ready UNION ALL SELECT * FROM aside) r
    WHERE (SELECT o.pool FROM redrive.job_options o WHERE o.seq = r.seq) IS NOT NULL
      AND (SELECT d.handler FROM redrive.delivery d WHERE d.seq = r.seq) = of_handler);
END
$$;


CREATE FUNCTION redrive.priority_of(member json, place text) RETURNS integer
    LANGUAGE plpgsql IMMUTABLE
    AS $_$
BEGIN
  IF member IS NULL OR json_typeof(member) = 'null' THEN
    RETURN 2;
  ELSIF redrive.bare(member) !~ '^[0-3]$' THEN
    PERFORM redrive.bad_input(place || 'priority must be 0, 1, 2 or 3');
  END IF;
  RETURN redrive.bare(member)::integer;
END
$_$;


CREATE FUNCTION redrive.producer() RETURNS text
    LANGUAGE sql STABLE
    AS $$
  SELECT coalesce(nullif(current_setting('application_name'), ''), host(inet_client_addr()), 'local')
$$;


CREATE FUNCTION redrive.publish(event_type text, payload json DEFAULT NULL::json, event_id json DEFAULT NULL::json, tenant text DEFAULT 'default'::text, scope text DEFAULT NULL::text, content_type text DEFAULT 'application/json'::text, occurred_at timestamp with time zone DEFAULT NULL::timestamp with time zone, environment text DEFAULT NULL::text, body bytea DEFAULT NULL::bytea, delay interval DEFAULT NULL::interval, at timestamp with time zone DEFAULT NULL::timestamp with time zone, version integer DEFAULT NULL::integer, destination text DEFAULT NULL::text) RETURNS SETOF redrive.publication
    LANGUAGE plpgsql ROWS 1
    AS $$
DECLARE
  event record;
BEGIN
  event := redrive.event_of(event_type, payload, event_id, tenant, scope, content_type, occurred_at, body, '');
  event.head := redrive.with_event_options(event.head, delay, at, to_json(version), destination, '');
  RETURN QUERY
  SELECT redrive.to_text('evt', event.id), p.decided,
         redrive.delivery_texts(p.delivery_ids), redrive.room_of(p.info)
  FROM redrive.publish_2(environment, '[' || event.head || ']', event.id, event.hash, event.bytes,
                          ARRAY[octet_length(event.bytes)], '{1}', 'sql', redrive.producer(),
                          redrive.wake()) AS p;
END
$$;


CREATE FUNCTION redrive.publish_0(event_type text, payload json DEFAULT NULL::json, event_id json DEFAULT NULL::json, tenant text DEFAULT 'default'::text, scope text DEFAULT NULL::text, content_type text DEFAULT 'application/json'::text, occurred_at timestamp with time zone DEFAULT NULL::timestamp with time zone, environment text DEFAULT NULL::text, body bytea DEFAULT NULL::bytea) RETURNS SETOF redrive.publication
    LANGUAGE plpgsql ROWS 1
    AS $$
BEGIN
  RETURN QUERY
  SELECT * FROM redrive.publish(event_type, payload, event_id, tenant, scope, content_type, occurred_at, environment, body);
END
$$;


CREATE FUNCTION redrive.publish_1(env text, heads text, ids bytea, hashes bytea, payloads bytea, ends integer[], calls integer[], path text, producer text, mode integer DEFAULT 0) RETURNS TABLE(ord integer, event_seq bigint, decided text, seqs bigint[], delivery_ids bytea[])
    LANGUAGE plpgsql
    AS $$
#variable_conflict use_column
BEGIN
  RETURN QUERY
  SELECT p.ord, p.event_seq, p.decided, p.seqs, p.delivery_ids
  FROM redrive.publish_2(publish_1.env, publish_1.heads, publish_1.ids, publish_1.hashes, publish_1.payloads,
                          publish_1.ends, publish_1.calls, publish_1.path, publish_1.producer, publish_1.mode, false) p;
END
$$;


CREATE FUNCTION redrive.publish_2(env text, heads text, ids bytea, hashes bytea, payloads bytea, ends integer[], calls integer[], path text, producer text, mode integer DEFAULT 0, ceilings boolean DEFAULT true) RETURNS TABLE(ord integer, event_seq bigint, decided text, seqs bigint[], delivery_ids bytea[], info text)
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET plan_cache_mode TO 'force_generic_plan'
    SET jit TO 'off'
    AS $$
#variable_conflict use_column
DECLARE
  now_us   bigint := redrive.clock_us();
  again_us bigint := now_us - 2000000 - (mode >> 4) * 1000::bigint;
  n        int := coalesce(cardinality(ends), 0);
  wide     int := length(hashes) / nullif(n, 0);
  dealt    bigint[];
  fresh    bigint[];
  known    bigint[];
  verdicts text[];
  refused  int[] := '{}';
  opposed  int[] := '{}';
  turned   int[] := '{}';
  whys     text[] := '{}';
  over     record;
  flagged  bigint := 0;
  made_calls int[];
  made_events bigint[];                    -- event seqs, delivery seqs and IDs of the new deliveries
  made_seqs   bigint[];
  made_ids    bytea[];
BEGIN
  PERFORM redrive.check_environment(env);
  IF mode & 12 > 0 THEN
    PERFORM set_config('lock_timeout', CASE WHEN mode & 4 = 4 THEN '50ms' ELSE '1s' END, true);
  END IF;
  LOOP
    verdicts := NULL;
    BEGIN
      WITH head AS MATERIALIZED (
        SELECT h.*, nextval('redrive.event_seq') AS event_seq, substr(ids, 16 * h.o::int - 15, 16) AS event_id,
               nullif(greatest(coalesce(h.due, now_us + h.delay), now_us), now_us) AS delayed_until,
               substr(hashes, wide * (h.o::int - 1) + 1, wide) AS payload_hash,
               substr(payloads, coalesce(ends[h.o - 1], 0) + 1, ends[h.o] - coalesce(ends[h.o - 1], 0)) AS payload
        FROM ROWS FROM (json_to_recordset(heads::json) AS (
               key text, type text, tenant text, scope text, content_type text, envelope_version int,
               occurred_at bigint, target text, payload_version int, delay bigint, due bigint)) WITH ORDINALITY
             h (key, type, tenant, scope, content_type, envelope_version, occurred_at, target, payload_version, delay, due, o)
      ), pair AS (
        SELECT DISTINCT h.tenant, h.type FROM head h
      ), subscriber AS MATERIALIZED (
        SELECT p.tenant, p.type, d.destination_id, d.scope, d.enabled, d.policy_version, d.max_attempts, d.max_age,
               v.version, redrive.route_of('webhook', v.version) AS route,
               redrive.flow_of('webhook', v.version, d.destination_id, p.tenant) AS flow,
               redrive.share_of(p.tenant) AS share
        FROM pair p JOIN redrive.destination d ON d.tenant = p.tenant
        CROSS JOIN (SELECT DISTINCT h.envelope_version AS version FROM head h) v
        WHERE EXISTS (SELECT 1 FROM redrive.subscription s
                      WHERE s.destination_id = d.destination_id AND redrive.filter_matches(s.filter, p.type))
           OR NOT EXISTS (SELECT 1 FROM redrive.subscription s WHERE s.destination_id = d.destination_id)
      ), fan AS (
        SELECT s.tenant, s.type, s.version, count(*)::int AS width FROM subscriber s GROUP BY 1, 2, 3
      ), new AS (
        INSERT INTO redrive.event (event_seq, accepted_at, occurred_at, envelope_version, fan_out, event_id, event_key,
                                    event_type, tenant, scope, content_type, payload_hash, payload, destination,
                                    payload_version, delayed_until)
        SELECT h.event_seq, now_us, h.occurred_at, h.envelope_version,
               CASE WHEN h.target IS NULL THEN coalesce(f.width, 0)
                    ELSE (SELECT count(*) FROM subscriber s
                          WHERE s.destination_id = h.target AND s.tenant = h.tenant AND s.type = h.type) END,
               h.event_id, h.key, h.type, h.tenant, h.scope, h.content_type, h.payload_hash, h.payload, h.target,
               h.payload_version, h.delayed_until
        FROM head h
        LEFT JOIN fan f ON f.tenant = h.tenant AND f.type = h.type AND f.version = h.envelope_version
        WHERE refused = '{}' OR calls[h.o] <> ALL (refused)
        ORDER BY h.event_id, h.o
        ON CONFLICT (event_id) DO NOTHING
        RETURNING event.event_seq
      ), item AS MATERIALIZED (
        SELECT nextval('redrive.delivery_seq') AS seq, w.*, w.due_at + w.max_age AS deadline_at,
               redrive.webhook_delivery_id(w.tenant, w.event_id, w.destination_id) AS delivery_id,
               CASE WHEN w.enabled = 1 THEN 0 ELSE 1 END AS hold
        FROM (SELECT h.event_seq, h.event_id, h.key, h.tenant, h.content_type, h.envelope_version, h.payload_hash,
                     coalesce(h.scope, s.scope) AS scope, s.destination_id, s.enabled, s.policy_version, s.max_attempts,
                     s.max_age, s.route, s.flow, s.share, coalesce(h.delayed_until, now_us) AS due_at
              FROM head h
              JOIN subscriber s ON s.tenant = h.tenant AND s.type = h.type AND s.version = h.envelope_version
                               AND s.destination_id = coalesce(h.target, s.destination_id)
              WHERE (h.event_seq IN (SELECT new.event_seq FROM new)) IS TRUE
              ORDER BY h.o, s.destination_id) w
      ), taken AS (
        INSERT INTO redrive.identity (seq, first_seen, delivery_id, payload_hash)
        SELECT i.seq, now_us, i.delivery_id, i.payload_hash FROM item i ORDER BY i.delivery_id
        ON CONFLICT (delivery_id) DO NOTHING
        RETURNING identity.seq
      ), made AS MATERIALIZED (
        SELECT i.* FROM item i WHERE (i.seq IN (SELECT taken.seq FROM taken)) IS TRUE
      ), fact AS (
        INSERT INTO redrive.delivery (seq, event_seq, policy_version, deadline_at, first_queued_at, first_due_at,
                                       max_attempts, envelope_version, first_hold, delivery_id, payload_hash, handler,
                                       tenant, scope, destination, key, content_type)
        SELECT i.seq, i.event_seq, i.policy_version, i.deadline_at, now_us, i.due_at, i.max_attempts, i.envelope_version,
               i.hold, i.delivery_id, i.payload_hash, 'webhook', i.tenant, i.scope, i.destination_id, i.key,
               i.content_type
        FROM made i ORDER BY i.seq
      ), state AS (
        INSERT INTO redrive.delivery_state (seq, route, flow, share, deadline_at, available_at, fence, generation,
                                             attempt, max_attempts, lane, priority, disposition, hold, stage)
        SELECT i.seq, i.route, i.flow, i.share, i.deadline_at, i.due_at, 0, 0, 0, i.max_attempts, 0, 2, 0, i.hold,
               (i.due_at > now_us)::int
        FROM made i ORDER BY i.seq
      )
      SELECT (SELECT array_agg(h.event_seq ORDER BY h.o) FROM head h), (SELECT array_agg(new.event_seq) FROM new),
             array_agg(i.event_seq), array_agg(i.seq), array_agg(i.delivery_id)
      INTO dealt, fresh, made_events, made_seqs, made_ids
      FROM made i;
      IF coalesce(cardinality(fresh), 0) < n THEN
        fresh := coalesce(fresh, '{}');
        SELECT array_agg(x.event_seq ORDER BY i.o),
               array_agg(CASE WHEN i.o = ANY (opposed)
                                OR ((x.payload_hash <> substr(hashes, wide * (i.o::int - 1) + 1, wide)
                                     OR x.event_type <> i.type OR x.destination IS DISTINCT FROM i.target
                                     OR x.payload_version IS DISTINCT FROM i.payload_version)
                                    AND NOT i.seq = ANY (fresh)) THEN 'conflict'
                              WHEN i.seq = ANY (fresh) OR calls[i.o] = ANY (refused) AND x.event_seq IS NULL THEN 'created'
                              WHEN x.event_seq IS NULL THEN 'gone'
                              WHEN mode & 1 = 1 AND x.accepted_at >= again_us THEN 'again'
                              ELSE 'duplicate' END ORDER BY i.o)
        INTO known, verdicts
        FROM ROWS FROM (unnest(dealt), json_to_recordset(heads::json) AS (type text, target text, payload_version int))
             WITH ORDINALITY i (seq, type, target, payload_version, o)
        LEFT JOIN redrive.known_events_3(ids) x ON x.o = i.o;
        -- gone: ledger retention has since deleted the existing row, so retry the insert.
        IF EXISTS (SELECT 1 FROM unnest(verdicts, calls) v (decided, call)
                   WHERE v.decided = 'gone' OR (v.decided = 'conflict' AND v.call <> ALL (refused))) THEN
          opposed := ARRAY(SELECT v.o FROM unnest(verdicts) WITH ORDINALITY v (decided, o) WHERE v.decided = 'conflict');
          refused := refused || ARRAY(SELECT DISTINCT v.call FROM unnest(verdicts, calls) v (decided, call)
                                      WHERE v.decided = 'conflict' AND v.call <> ALL (refused));
          RAISE EXCEPTION USING ERRCODE = 'RD001';
        END IF;
      END IF;
      IF ceilings AND redrive.ceilings_1() THEN
        made_calls := ARRAY(SELECT calls[u.o] FROM unnest(made_events) WITH ORDINALITY m (event_seq, n)
                            JOIN unnest(dealt) WITH ORDINALITY u (event_seq, o) ON u.event_seq = m.event_seq
                            ORDER BY m.n);
        SELECT array_agg(a.call ORDER BY a.call) FILTER (WHERE a.call IS NOT NULL) AS calls,
               array_agg(redrive.refusal_1(a.kind, a.name, a.ceiling, a.waiting, a.needed, a.room_us, a.called,
                                             a.opens_at, a.measured)
                         ORDER BY a.call) FILTER (WHERE a.call IS NOT NULL) AS whys,
               array_agg(a.seq ORDER BY a.seq, a.kind) FILTER (WHERE a.call IS NULL) AS seqs,
               array_agg(redrive.flag_reason_1(a.kind, a.called, a.ceiling, a.waiting)
                         ORDER BY a.seq, a.kind) FILTER (WHERE a.call IS NULL) AS texts
        INTO over
        FROM redrive.admit_1(made_seqs, made_calls, now_us) a;
        IF over.calls IS NOT NULL THEN
          turned := turned || over.calls;
          whys := whys || over.whys;
          refused := refused || turned;
          RAISE EXCEPTION USING ERRCODE = 'RD001';
        ELSIF over.seqs IS NOT NULL THEN
          flagged := cardinality(over.seqs);
          INSERT INTO redrive.transition (seq, at, kind, generation, fence, reason)
          SELECT u.seq, now_us, 'over_ceiling', 0, 0, u.reason FROM unnest(over.seqs, over.texts) u (seq, reason);
        END IF;
      END IF;
      EXIT;
    EXCEPTION WHEN SQLSTATE 'RD001' THEN
      NULL;
    END;
  END LOOP;
  IF mode & 2 = 2 THEN
    PERFORM pg_notify('redrive', '');
  END IF;
  -- The application's transaction may roll back, so the Python library counts its rejections instead.
  IF turned <> '{}' AND path <> 'connection' THEN
    PERFORM redrive.count_rejections_1('too_much_waiting', cardinality(turned));
  END IF;
  IF flagged > 0 THEN
    PERFORM redrive.count_rejections_1('over_ceiling', flagged);
  END IF;
  IF verdicts IS NULL THEN
    RETURN QUERY
    SELECT u.o::int, u.seq, 'created', coalesce(m.seqs, '{}'), coalesce(m.ids, '{}'), NULL::text
    FROM unnest(dealt) WITH ORDINALITY u (seq, o)
    LEFT JOIN (SELECT x.event_seq, array_agg(x.seq ORDER BY x.seq) AS seqs, array_agg(x.id ORDER BY x.seq) AS ids
               FROM unnest(made_events, made_seqs, made_ids) x (event_seq, seq, id) GROUP BY x.event_seq) m
      ON m.event_seq = u.seq
    ORDER BY u.o;
    RETURN;
  END IF;
  -- Record a duplicate or conflict against every delivery of the first publish.
  PERFORM redrive.note_repeats_1(array_agg(d.seq ORDER BY u.o, d.seq), array_agg(u.decided ORDER BY u.o, d.seq),
                                  now_us, publish_2.path, publish_2.producer)
  FROM unnest(known, verdicts, calls) WITH ORDINALITY u (seq, decided, call, o)
  JOIN redrive.deliveries_of_1(known) d ON d.event_seq = u.seq
  WHERE u.decided = 'conflict' OR (u.decided = 'duplicate' AND u.call <> ALL (refused))
  HAVING count(*) > 0;
  -- An event without deliveries has nothing to record a conflict against, so only count it.
  INSERT INTO redrive.rejection AS r (code, session, count)
  SELECT 'conflict', pg_backend_pid(), count(*)
  FROM unnest(known, verdicts) u (seq, decided)
  WHERE u.decided = 'conflict' AND u.seq NOT IN (SELECT d.event_seq FROM redrive.deliveries_of_1(known) d)
  HAVING count(*) > 0
  ON CONFLICT (code, session) DO UPDATE SET count = r.count + excluded.count;
  RETURN QUERY
  SELECT u.o::int, coalesce(u.seq, 0),
         CASE WHEN u.decided <> 'conflict' AND u.call = ANY (turned) THEN 'refused'
              WHEN u.decided = 'again' THEN 'created' ELSE u.decided END,
         coalesce(m.seqs, '{}'), coalesce(m.ids, '{}'), whys[array_position(turned, u.call)]
  FROM unnest(known, verdicts, calls) WITH ORDINALITY u (seq, decided, call, o)
  LEFT JOIN (SELECT d.event_seq, array_agg(d.seq ORDER BY d.seq) AS seqs, array_agg(d.delivery_id ORDER BY d.seq) AS ids
             FROM redrive.deliveries_of_1(known) d GROUP BY d.event_seq) m ON m.event_seq = u.seq
  ORDER BY u.o;
END
$$;


CREATE FUNCTION redrive.publish_many(items json, environment text DEFAULT NULL::text) RETURNS SETOF redrive.numbered_publication
    LANGUAGE plpgsql
    AS $$
DECLARE
  batch record;
BEGIN
  SELECT '[' || string_agg(s.head, ',' ORDER BY s.n) || ']' AS heads, array_agg(s.n ORDER BY s.n) AS calls,
         array_agg(s.id ORDER BY s.n) AS ids, string_agg(s.id, decode('', 'hex') ORDER BY s.n) AS id_bytes,
         string_agg(s.hash, decode('', 'hex') ORDER BY s.n) AS hashes,
         string_agg(s.bytes, decode('', 'hex') ORDER BY s.n) AS bodies, array_agg(s.stop ORDER BY s.n) AS ends
  INTO batch
  FROM (
    SELECT b.n, e.id, e.hash, e.bytes, sum(octet_length(e.bytes)) OVER (ORDER BY b.n)::integer AS stop,
           redrive.with_event_options(
             e.head, redrive.interval_of(redrive.member_of(b.members, b.vals, 'delay'), b.place || 'delay'),
             redrive.instant_of(redrive.member_of(b.members, b.vals, 'at'), b.place || 'at'),
             redrive.member_of(b.members, b.vals, 'version'),
             redrive.text_of(redrive.member_of(b.members, b.vals, 'destination'), b.place || 'destination'),
             b.place) AS head
    FROM redrive.batch_of(
           items,
           '{event_type, payload, event_id, tenant, scope, content_type, occurred_at, body, delay, at, version, destination}')
           AS b,
         LATERAL redrive.event_of(
           redrive.text_of(redrive.member_of(b.members, b.vals, 'event_type'), b.place || 'event_type'),
           redrive.member_of(b.members, b.vals, 'payload'),
           redrive.member_of(b.members, b.vals, 'event_id'),
           coalesce(redrive.text_of(redrive.member_of(b.members, b.vals, 'tenant'), b.place || 'tenant'), 'default'),
           redrive.text_of(redrive.member_of(b.members, b.vals, 'scope'), b.place || 'scope'),
           coalesce(redrive.text_of(redrive.member_of(b.members, b.vals, 'content_type'), b.place || 'content_type'),
                    'application/json'),
           redrive.instant_of(redrive.member_of(b.members, b.vals, 'occurred_at'), b.place || 'occurred_at'),
           redrive.bytes_of(redrive.member_of(b.members, b.vals, 'body'), b.place || 'body'), b.place) AS e
  ) AS s;
  IF batch.calls IS NOT NULL THEN
    RETURN QUERY
    SELECT p.ord, redrive.to_text('evt', batch.ids[p.ord]), p.decided,
           redrive.delivery_texts(p.delivery_ids), redrive.room_of(p.info)
    FROM redrive.publish_2(environment, batch.heads, batch.id_bytes, batch.hashes, batch.bodies, batch.ends,
                            batch.calls, 'sql', redrive.producer(), redrive.wake()) AS p
    ORDER BY p.ord;
  END IF;
END
$$;


CREATE FUNCTION redrive.put_to_sleep_1(of_route bigint, of_lane integer, shares bigint[], flows bigint[], now_us bigint) RETURNS void
    LANGUAGE plpgsql
    AS $$
BEGIN
  UPDATE redrive.delivery_state s SET stage = 1
  WHERE s.stage = 0 AND s.disposition + 0 = 0 AND s.ctid = ANY (ARRAY(
    SELECT early.ctid FROM unnest(shares, flows) c (share, flow) CROSS JOIN LATERAL (
      SELECT s.ctid FROM redrive.delivery_state s
      WHERE s.disposition = 0 AND s.hold = 0 AND s.stage = 0 AND s.route = of_route AND s.lane = of_lane
        AND s.share = c.share AND s.flow BETWEEN c.flow AND c.flow AND s.available_at > now_us
      ORDER BY s.flow, s.priority, s.available_at LIMIT 500 FOR UPDATE SKIP LOCKED) early));
END
$$;


CREATE FUNCTION redrive.ready_routes_1(of_routes bigint[]) RETURNS bigint[]
    LANGUAGE plpgsql STABLE
    AS $$
DECLARE
  ready constant bigint[] := ARRAY(
    WITH RECURSIVE r (route) AS (
      SELECT -1::bigint
      UNION ALL
      SELECT (SELECT s.route FROM redrive.delivery_state s
              WHERE s.disposition = 0 AND s.hold = 0 AND s.stage = 0 AND s.route > r.route
              ORDER BY s.route, s.lane LIMIT 1)
      FROM r WHERE r.route IS NOT NULL)
    SELECT r.route FROM r);
BEGIN
  RETURN ARRAY(SELECT r.route FROM unnest(of_routes) r (route) WHERE r.route = ANY (ready));
END
$$;


CREATE FUNCTION redrive.record_feature() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
DECLARE
  is_first boolean;
BEGIN
  IF TG_TABLE_SCHEMA <> 'redrive' THEN  -- any role can attach this function to a table of its own
    RETURN NULL;
  END IF;
  IF current_setting('transaction_isolation') <> 'serializable' THEN
    IF EXISTS (SELECT 1 FROM redrive.ledger_feature f WHERE f.feature = TG_ARGV[0]) THEN
      RETURN NULL;
    END IF;
  END IF;
  is_first := redrive.insert_feature(TG_ARGV[0], TG_ARGV[1]);
  IF is_first IS NULL THEN  -- the other transaction may roll back, so add a record instead of waiting for it
    INSERT INTO redrive.ledger_feature VALUES (TG_ARGV[0], txid_current(), TG_ARGV[1], redrive.release_rank(TG_ARGV[1]))
    ON CONFLICT DO NOTHING;
  END IF;
  IF is_first IS NOT FALSE AND TG_ARGV[2] <> '' THEN
    IF EXISTS (SELECT 1 FROM redrive.worker w
               WHERE w.stopped_at IS NULL AND w.seen_at >= (SELECT redrive.clock_us()) - TG_ARGV[3]::bigint
                 AND redrive.release_rank(w.version) < redrive.release_rank(TG_ARGV[1])) THEN
      RAISE EXCEPTION '%', TG_ARGV[2] USING ERRCODE = 'RD004';
    END IF;
  END IF;
  RETURN NULL;
END
$$;


CREATE FUNCTION redrive.redrive_is_frozen() RETURNS trigger
    LANGUAGE plpgsql
    AS $$
BEGIN
  IF EXISTS (SELECT 1 FROM added a JOIN redrive.redrive r ON r.redrive = a.redrive WHERE r.state <> 'freezing') THEN
    RAISE EXCEPTION 'redrive: what was planned does not change' USING ERRCODE = 'check_violation';
  END IF;
  RETURN NULL;
END
$$;


CREATE FUNCTION redrive.refresh_plans_1() RETURNS void
    LANGUAGE plpgsql
    AS $$
DECLARE
  size constant text := CASE WHEN pg_relation_size('redrive.delivery_state') < 131072
                               OR pg_relation_size('redrive.delivery') < 131072 THEN 'small' ELSE 'large' END;
  planned constant text := current_setting('redrive.plans_of_redrive', true);
BEGIN
  IF planned IS DISTINCT FROM size THEN
    IF planned IS NOT NULL THEN
      DISCARD PLANS;
    END IF;
    PERFORM set_config('redrive.plans_of_redrive', size, false);
  END IF;
END
$$;


CREATE FUNCTION redrive.refusal_1(kind integer, name text, ceiling bigint, waiting bigint, needed bigint, room_us bigint, called text, opens_at bigint, measured boolean) RETURNS text
    LANGUAGE sql IMMUTABLE
    AS $$
  SELECT json_build_object('kind', kind, 'name', name, 'ceiling', ceiling, 'waiting', waiting, 'needed', needed,
                           'room_us', room_us, 'called', called, 'opens_at', opens_at, 'measured', measured)::text
$$;


CREATE FUNCTION redrive.refuse() RETURNS trigger
    LANGUAGE plpgsql
    AS $$
BEGIN
  RAISE EXCEPTION 'redrive: %', TG_ARGV[0] USING ERRCODE = 'check_violation';
END
$$;


CREATE FUNCTION redrive.reject_call_1(reason text, details json DEFAULT NULL::json) RETURNS void
    LANGUAGE plpgsql
    AS $$
BEGIN
  RAISE EXCEPTION USING ERRCODE = 'RD010', MESSAGE = json_build_array(reason, details)::text;
END
$$;


CREATE FUNCTION redrive.release_rank(version text) RETURNS bigint
    LANGUAGE sql IMMUTABLE
    AS $$
  SELECT coalesce(((part[1]::bigint * 1000 + part[2]::bigint) * 1000 + part[3]::bigint) * 1000
                  + coalesce(part[4]::bigint, 999), 0)
  FROM regexp_match(version, '^([0-9]{1,6})[.]([0-9]{1,3})[.]([0-9]{1,3})(?:[.]dev([0-9]{1,3}))?') AS part
$$;


CREATE FUNCTION redrive.replacement_1(part jsonb, draft redrive.delivery_kind, job record, old_ordering jsonb, new_due bigint, new_end bigint) RETURNS jsonb
    LANGUAGE plpgsql
    AS $$
DECLARE
  old_options  constant jsonb := coalesce(job.options::jsonb, '{}') - 'priority';
  new_options  constant jsonb := old_options || coalesce((part ->> 'options')::json #>> '{0, 1}', '{}')::jsonb - 'priority';
  new_ordering constant jsonb := nullif(part #> '{orderings, 0}', 'null');
  named_pool   constant text := nullif(new_options ->> 'pool', 'default');
  is_unchanged constant boolean :=
    (job.payload_hash, job.envelope_version, job.scope, job.destination, job.priority, old_options) IS NOT DISTINCT FROM
    (decode(part ->> 'hashes', 'hex'), draft.envelope_version, draft.scope, draft.destination, draft.priority, new_options);
BEGIN
  IF is_unchanged AND new_ordering IS NULL THEN
    RETURN NULL;
  END IF;
  IF job.is_ordered THEN
    SELECT jsonb_build_object('lock', max(m.name) FILTER (WHERE m.key_id & 1 = 0),
                              'sequence', max(m.name) FILTER (WHERE m.key_id & 1 = 1),
                              'blocks_when_dead', max(m.blocks_when_dead) = 1, 'position', NULL)
    INTO old_ordering FROM (SELECT key_id, name, place, blocks_when_dead FROM redrive.order_member WHERE seq = (job.seq)::bigint ORDER BY key_id & 1 DESC) m HAVING count(*) > 0;
  END IF;
  IF is_unchanged AND new_ordering = old_ordering THEN
    RETURN NULL;
  END IF;
  draft.due := new_due;
  draft.deadline := new_end;
  draft.max_attempts := least(job.attempts_left, draft.max_attempts);
  draft.hold := CASE job.hold WHEN 3 THEN 0 ELSE job.hold END;
  IF named_pool IS NOT NULL THEN
    draft.route := redrive.route_of(draft.handler || '@' || named_pool || '/' || draft.priority, draft.envelope_version);
  END IF;
  RETURN part || jsonb_build_object(
    'kinds', json_build_array(draft)::text,
    'orderings', jsonb_build_array(coalesce(new_ordering, old_ordering)),
    'options', CASE WHEN new_options <> '{}' THEN json_build_array(json_build_array(
      named_pool, (new_options || jsonb_build_object('priority', draft.priority))::text))::text END);
END
$$;


CREATE FUNCTION redrive.replay_id(delivery_id bytea, generation bigint) RETURNS bytea
    LANGUAGE sql IMMUTABLE PARALLEL SAFE
    AS $$
  SELECT redrive.derive('generation', redrive.item('b', delivery_id) ||
                                       redrive.item('i', decode(generation::text, 'escape')))
$$;


CREATE FUNCTION redrive.require_merging_1() RETURNS void
    LANGUAGE plpgsql STABLE
    AS $$
BEGIN
  IF NOT has_column_privilege(coalesce(nullif(current_setting('role'), 'none'), session_user::text)::name,
                              'redrive.delivery_state', 'disposition', 'UPDATE') THEN
    RAISE EXCEPTION 'permission denied for table delivery_state' USING ERRCODE = 'insufficient_privilege';
  END IF;
END
$$;


CREATE FUNCTION redrive.require_release() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
DECLARE
  newest record;
BEGIN
  SELECT f.feature, f.release INTO newest FROM redrive.ledger_feature f
  WHERE f.release_rank > redrive.release_rank(NEW.version) ORDER BY f.release_rank DESC, f.feature LIMIT 1;
  IF FOUND AND NOT EXISTS (SELECT 1 FROM redrive.worker w
                           WHERE w.worker <> NEW.worker AND w.host = NEW.host AND w.version = NEW.version
                             AND w.stopped_at IS NULL AND w.seen_at >= NEW.seen_at - TG_ARGV[0]::bigint) THEN
    RAISE EXCEPTION 'this worker is too old: it runs redrive %, but the ledger uses the feature %; upgrade it to % or later',
      NEW.version, newest.feature, newest.release USING ERRCODE = 'RD005';
  END IF;
  RETURN NULL;
END
$$;


CREATE FUNCTION redrive.require_rescheduled() RETURNS trigger
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    AS $$
BEGIN
  PERFORM 1 FROM redrive.transition t
  WHERE t.seq = NEW.seq AND t.kind = 'rescheduled' AND t.fence = NEW.fence AND t.amount = NEW.available_at;
  IF NOT FOUND THEN
    RAISE EXCEPTION 'redrive: illegal change of a delivery' USING ERRCODE = 'check_violation';
  END IF;
  RETURN NULL;
END
$$;


CREATE FUNCTION redrive.reservation_lapsed() RETURNS trigger
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    AS $$
BEGIN
  PERFORM FROM redrive.delivery_state s WHERE s.seq = NEW.seq AND s.disposition + 0 = 4 AND s.blocked_us IS NOT NULL FOR UPDATE;
  IF NOT FOUND THEN
    RETURN NULL;  -- unordered work needs no privileges on the order_ tables
  END IF;
  IF (SELECT max(m.blocks_when_dead) FROM redrive.order_member m WHERE m.seq = NEW.seq) = 0
    AND (SELECT count(*) FROM redrive.redrive_item i
         WHERE i.seq = NEW.seq AND i.state || '' = 'to_go'
           AND i.dead_letter <= (SELECT r.reserved_to FROM redrive.redrive r WHERE r.redrive = i.redrive)
           AND (SELECT x.state FROM redrive.dead_letter x WHERE x.dead_letter = i.dead_letter) = 'open') = 0 THEN
    WITH gone AS (DELETE FROM redrive.order_queue q WHERE q.seq = NEW.seq RETURNING q.key_id)
    INSERT INTO redrive.order_wakeup (key_id) SELECT g.key_id FROM gone g;
  END IF;
  RETURN NULL;
END
$$;


CREATE FUNCTION redrive.reservation_restored() RETURNS trigger
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    AS $$
BEGIN
  IF (SELECT count(*) FROM redrive.redrive_item i
       WHERE i.seq = NEW.seq AND i.dead_letter + 0 = NEW.dead_letter AND i.state || '' = 'under_way'
         AND (SELECT r.state = 'halted' AND i.dead_letter <= r.reserved_to FROM redrive.redrive r WHERE r.redrive = i.redrive)) > 0 THEN
    INSERT INTO redrive.order_queue (seq, key_id, place)
    SELECT m.seq, m.key_id, m.place FROM redrive.order_member m WHERE m.seq = NEW.seq AND m.key_id & 1 = 1
    ON CONFLICT DO NOTHING;
  END IF;
  RETURN NULL;
END
$$;


CREATE FUNCTION redrive.reserve_1(by_worker integer, of_routes bigint[], lows bigint[], want integer, lease_us bigint, since bigint, lost boolean) RETURNS TABLE(seq bigint, delivery_id bytea, handler text, tenant text, scope text, destination text, generation integer, attempt integer, max_attempts integer, deadline_at bigint, fence bigint, started_at bigint, leased_until bigint, deferrals integer, ambiguous boolean, envelope_version integer, content_type text, payload bytea, payload_hash bytea, policy_version bigint, event_id bytea, event_type text, occurred_at bigint, available_at bigint)
    LANGUAGE plpgsql
    AS $$
#variable_conflict use_column
DECLARE
  -- These workers keep no round-robin cursor, so start at a random tenant.
  begin_at bigint := (random() * 9.2e18)::bigint;
  alone    boolean;
BEGIN
  FOREACH alone IN ARRAY '{false,true}'::boolean[] LOOP
    IF alone THEN
      of_routes := ARRAY(
        SELECT x FROM unnest(of_routes) x
        WHERE x NOT IN (SELECT redrive.route_of(r ->> 0, (r ->> 1)::int)
                        FROM redrive.worker w CROSS JOIN json_array_elements(w.routes::json) r
                        WHERE w.slots > 0 AND w.stopped_at IS NULL
                          AND w.seen_at > redrive.clock_us() - 120000000));
    END IF;
    RETURN QUERY
    SELECT r.seq, r.delivery_id, r.handler, r.tenant, r.scope, r.destination, r.generation, r.attempt, r.max_attempts,
           r.deadline_at, r.fence, r.started_at, r.leased_until, r.deferrals, r.ambiguous, r.envelope_version,
           r.content_type, r.payload, r.payload_hash, r.policy_version, r.event_id, r.event_type, r.occurred_at,
           r.available_at
    FROM redrive.reserve_2(by_worker, of_routes, CASE WHEN alone THEN 1 ELSE want - want / 4 END,
                            CASE WHEN alone THEN 0 ELSE want / 4 END, 0, lease_us, since, lost, alone,
                            ARRAY(SELECT x FROM unnest(of_routes) x CROSS JOIN generate_series(0, 2)),
                            ARRAY(SELECT l FROM unnest(of_routes) x CROSS JOIN generate_series(0, 2) l),
                            array_fill(begin_at, ARRAY[cardinality(of_routes) * 3]),
                            array_fill(0, ARRAY[cardinality(of_routes) * 3]), '{}', '{}', '{}', '{}', '{}') r
    WHERE r.seq IS NOT NULL;
    EXIT WHEN FOUND;
  END LOOP;
END
$$;


CREATE FUNCTION redrive.reserve_2(by_worker integer, of_routes bigint[], fresh integer, retries integer, redrives integer, lease_us bigint, since bigint, lost boolean, solo boolean, at_routes bigint[], at_lanes integer[], at_shares bigint[], at_left integer[], flow_lines bigint[], flow_shares bigint[], flow_flows bigint[], low_flows bigint[], low_ats bigint[]) RETURNS TABLE(seq bigint, delivery_id bytea, handler text, tenant text, scope text, destination text, generation integer, attempt integer, max_attempts integer, deadline_at bigint, fence bigint, started_at bigint, leased_until bigint, deferrals integer, ambiguous boolean, envelope_version integer, content_type text, payload bytea, payload_hash bytea, policy_version bigint, event_id bytea, event_type text, occurred_at bigint, available_at bigint, info text)
    LANGUAGE sql
    AS $$
  SELECT * FROM redrive.reserve_3(by_worker, of_routes, fresh, retries, redrives, lease_us, since, lost, solo,
                                   at_routes, at_lanes, at_shares, at_left, flow_lines, flow_shares, flow_flows,
                                   low_flows, low_ats, NULL, NULL)
$$;


CREATE FUNCTION redrive.reserve_3(by_worker integer, of_routes bigint[], fresh integer, retries integer, redrives integer, lease_us bigint, since bigint, lost boolean, solo boolean, at_routes bigint[], at_lanes integer[], at_shares bigint[], at_left integer[], flow_lines bigint[], flow_shares bigint[], flow_flows bigint[], low_flows bigint[], low_ats bigint[], due_from bigint, without text) RETURNS TABLE(seq bigint, delivery_id bytea, handler text, tenant text, scope text, destination text, generation integer, attempt integer, max_attempts integer, deadline_at bigint, fence bigint, started_at bigint, leased_until bigint, deferrals integer, ambiguous boolean, envelope_version integer, content_type text, payload bytea, payload_hash bytea, policy_version bigint, event_id bytea, event_type text, occurred_at bigint, available_at bigint, info text)
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET enable_hashjoin TO 'off'
    SET enable_mergejoin TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_sort TO 'off'
    SET jit TO 'off'
    SET plan_cache_mode TO 'force_generic_plan'
    SET lock_timeout TO '5s'
    AS $$
#variable_conflict use_column
DECLARE
  c         redrive.claim;
  now_us    bigint;
  all_due   record;
  complete  boolean := false;              -- select_all_due_1 left nothing to search for
  dead      bigint;                        -- dead index entries passed
  rival     bigint;                        -- see claimed_promptly_1
  wake_at   bigint;                        -- when the next scheduled delivery is due
  solo_due  boolean;
  selected  tid[];
  probes    bigint[] := '{}';
  full_up   boolean := false;              -- a scope with a concurrency limit throttled some work
  refill_at bigint;
  parking   record;                        -- see parking_summary_1
  unparking boolean;                       -- parked deliveries may be next, and only select_fairly_1 unparks them
  throttled boolean;                       -- the search met throttled deliveries
  ready_routes bigint[];
  permit_seqs  bigint[] := '{}';
BEGIN
  -- Changes to limits take this lock exclusively, so no claim can use the old limits after such a change commits.
  PERFORM pg_advisory_xact_lock_shared(redrive.gates_key()), redrive.refresh_plans_1();
  now_us := greatest(redrive.clock_us(), since + 1);
  IF lost THEN
    RETURN QUERY SELECT a.*, CASE WHEN a.event_id IS NULL
                   THEN (SELECT o.options FROM redrive.job_options o WHERE o.seq = a.seq)
                   ELSE (SELECT redrive.event_options_1(e.payload_version) FROM redrive.event e
                         WHERE e.event_id = a.event_id) END
                 FROM redrive.adopt_1(by_worker, lease_us, since) a;
    IF FOUND THEN
      RETURN;
    END IF;
  END IF;

  IF without IS NOT NULL THEN
    PERFORM redrive.exclude_1(without);
  END IF;
  parking := redrive.wake_parked_1(of_routes, now_us);
  unparking := parking.check_at IS NOT NULL
               AND (parking.is_draining OR parking.woken_at IS NOT NULL OR parking.check_at <= now_us);
  c := redrive.new_claim_1(by_worker, lease_us, now_us, fresh + retries + redrives,
                            without IS NOT NULL OR parking.check_at IS NOT NULL OR EXISTS (SELECT 1 FROM redrive.gate));
  dead := redrive.dead_entries_1('redrive.delivery_state_claimable')
          + redrive.dead_entries_1('redrive.delivery_state_fair');
  IF due_from IS NOT NULL AND c.room > 0 AND NOT solo AND NOT unparking THEN
    all_due := redrive.select_all_due_1(c, of_routes, due_from);
    complete := all_due.is_complete;
  END IF;

  IF complete THEN
    c := all_due.c;
    solo_due := all_due.solo_due;
    wake_at := (redrive.next_due_1(of_routes, now_us, 8)).due_at;
    IF c.selected = '{}' THEN
      rival := redrive.claimed_promptly_1(of_routes, all_due.contended);
    END IF;
  ELSE
    SELECT (SELECT s.available_at FROM redrive.delivery_state s
            WHERE s.disposition = 0 AND s.hold = 0 AND s.stage + 0 = 1 AND s.parked IS NOT TRUE
            ORDER BY s.available_at, s.seq LIMIT 1),
           NOT solo AND EXISTS (
             SELECT 1 FROM unnest(of_routes) r (route)
             WHERE (SELECT s.route FROM redrive.delivery_state s
                    WHERE s.disposition = 0 AND s.hold = 0 AND s.stage = 2
                    ORDER BY s.route, s.available_at LIMIT 1) IS NOT NULL   -- evaluated once, and usually false
               AND (SELECT s.available_at FROM redrive.delivery_state s
                    WHERE s.disposition = 0 AND s.hold = 0 AND s.stage = 2 AND s.route = r.route
                    ORDER BY s.available_at LIMIT 1) <= now_us)
    INTO wake_at, solo_due;
    IF wake_at <= now_us THEN
      wake_at := redrive.wake_1(now_us);
    END IF;
    IF solo THEN
      c := redrive.select_solo_1(c, of_routes);
    ELSE
      ready_routes := CASE WHEN cardinality(of_routes) > 4 THEN redrive.ready_routes_1(of_routes) ELSE of_routes END;
      c := CASE WHEN c.gated THEN c ELSE redrive.select_only_flow_1(c, ready_routes) END;
      IF c.room > 0 AND c.hops > 0 THEN
        c := redrive.select_fairly_1(c, ready_routes, retries, redrives, at_routes, at_lanes, at_shares, at_left,
                                      flow_lines, flow_shares, flow_flows, low_flows, low_ats);
        wake_at := redrive.next_wake_1();   -- the search puts deliveries that are not due to sleep
      END IF;
    END IF;
  END IF;
  dead := redrive.dead_entries_1('redrive.delivery_state_claimable')
          + redrive.dead_entries_1('redrive.delivery_state_fair') - dead;
  IF without IS NOT NULL THEN
    PERFORM redrive.exclude_1('[]');
  END IF;

  now_us := c.now_us;
  selected := c.selected;
  IF c.leased <> '{}' THEN
    c.leased := c.leased || redrive.lease_2(c);
    RETURN QUERY SELECT l.*, CASE WHEN l.event_id IS NULL
                   THEN (SELECT o.options FROM redrive.job_options o WHERE o.seq = l.seq)
                   ELSE (SELECT redrive.event_options_1(e.payload_version) FROM redrive.event e
                         WHERE e.event_id = l.event_id) END
                 FROM redrive.leases_1(c.leased) l;
  ELSIF selected <> '{}' THEN
    -- This is lease_2 and leases_1 in one statement. Updating by ctid is safe because the rows are locked.
    RETURN QUERY
    WITH leased AS (
      UPDATE redrive.delivery_state s
      SET disposition = 1, attempt = s.attempt + 1, fence = s.fence + 1, leased_by = by_worker,
          leased_until = now_us + lease_us, started_at = now_us, stage = CASE WHEN s.stage = 2 THEN 2 ELSE 0 END,
          parked = NULL, limited = s.seq = ANY (c.limited_seqs)
      WHERE s.ctid = ANY (selected) AND s.disposition + 0 = 0 AND s.attempt < s.max_attempts
      RETURNING s.seq, s.priority, s.available_at, s.generation, s.attempt, s.max_attempts, s.deadline_at, s.fence,
                s.deferrals, s.ambiguous
    )
    SELECT s.seq, d.delivery_id, d.handler, d.tenant, d.scope, d.destination, s.generation, s.attempt, s.max_attempts,
           s.deadline_at, s.fence, now_us, now_us + lease_us, s.deferrals, s.ambiguous = 1, d.envelope_version,
           d.content_type, coalesce(d.payload, e.payload), d.payload_hash,
           CASE WHEN s.generation = 0 THEN d.policy_version
                ELSE (SELECT h.policy_version FROM redrive.generation h
                      WHERE h.seq = s.seq AND h.generation = s.generation) END,
           e.event_id, e.event_type, e.occurred_at, s.available_at,
           CASE WHEN e.payload_version IS NOT NULL THEN redrive.event_options_1(e.payload_version)
                WHEN (SELECT max(o.seq) FROM redrive.job_options o) >= s.seq   -- evaluated once, and usually null
                THEN (SELECT o.options FROM redrive.job_options o WHERE o.seq = s.seq) END
    FROM (SELECT * FROM leased l ORDER BY l.priority, l.available_at, l.seq) s
    JOIN redrive.delivery d ON d.seq = s.seq LEFT JOIN redrive.event e ON e.event_seq = d.event_seq
    ORDER BY s.priority, s.available_at, s.seq;
  END IF;

  IF c.limited_seqs <> '{}' THEN
    probes := redrive.charge_1(now_us, c.gates, c.gate_used, c.limited_seqs, c.limited_limits);
    IF EXISTS (SELECT FROM redrive.gate g WHERE g.gate = ANY (c.gates) AND g.concurrency IS NOT NULL) THEN
      permit_seqs := c.limited_seqs;
    END IF;
  END IF;
  IF c.exhausted <> '{}' THEN
    SELECT o.open_at, o.full_up INTO refill_at, full_up FROM redrive.opens_1(c.exhausted, now_us) o;
  END IF;
  throttled := c.closed OR c.exhausted <> '{}';
  IF unparking OR throttled THEN
    parking := redrive.wake_parked_1(of_routes, now_us);
  END IF;
  IF NOT solo THEN
    c.cut := c.cut OR coalesce(parking.check_at <= now_us, false);
    c.closed := c.closed OR parking.opens_at IS NOT NULL;
    full_up := full_up OR parking.awaits_permit;
    c.open_at := least(c.open_at, CASE WHEN parking.opens_at <= now_us THEN now_us + 25000 ELSE parking.opens_at END,
                       CASE WHEN parking.awaits_permit THEN now_us + 100000 END);   -- as in opens_1
  END IF;
  info := json_build_object(
    'at', c.tenant_cursors, 'flows', c.flow_cursors, 'low_flows', c.low_flows, 'low_ats', c.low_ats,
    'probes', probes, 'solo', solo_due, 'more', c.cut AND c.room > 0, 'full', full_up,
    'closed', c.closed OR throttled, 'parked', c.closed AND NOT throttled, 'limited', permit_seqs,
    'unpark_at', parking.opens_at, 'waited', c.waited_us, 'now', now_us,
    'complete', complete, 'dead_entries', dead, 'rival', rival,
    'look_at', least(nullif(c.open_at, 9223372036854775807),   -- a pause without an end
                     refill_at, CASE WHEN c.room > 0 AND NOT solo THEN wake_at END));
  RETURN NEXT;
END
$$;


CREATE FUNCTION redrive.reserve_without_1(by_worker integer, of_routes bigint[], fresh integer, retries integer, redrives integer, lease_us bigint, since bigint, lost boolean, solo boolean, at_routes bigint[], at_lanes integer[], at_shares bigint[], at_left integer[], flow_lines bigint[], flow_shares bigint[], flow_flows bigint[], low_flows bigint[], low_ats bigint[], without text) RETURNS TABLE(seq bigint, delivery_id bytea, handler text, tenant text, scope text, destination text, generation integer, attempt integer, max_attempts integer, deadline_at bigint, fence bigint, started_at bigint, leased_until bigint, deferrals integer, ambiguous boolean, envelope_version integer, content_type text, payload bytea, payload_hash bytea, policy_version bigint, event_id bytea, event_type text, occurred_at bigint, available_at bigint, info text)
    LANGUAGE sql
    AS $$
  SELECT * FROM redrive.reserve_3(by_worker, of_routes, fresh, retries, redrives, lease_us, since, lost, solo,
                                   at_routes, at_lanes, at_shares, at_left, flow_lines, flow_shares, flow_flows,
                                   low_flows, low_ats, NULL, without)
$$;


CREATE FUNCTION redrive.retime_pending_1(job record, credited_end bigint, new_due bigint, new_end bigint, merge_mode text, producer text, now_us bigint) RETURNS void
    LANGUAGE plpgsql
    SET plan_cache_mode TO 'force_custom_plan'
    AS $$
DECLARE
  due_times constant json := json_build_object(job.seq, new_due);
BEGIN
  IF new_due <> job.due_at THEN
    WITH moved AS (
  UPDATE redrive.delivery_state s SET available_at = j.due_at, stage = greatest(s.stage, 1)
  FROM (SELECT key::bigint AS seq, value::bigint AS due_at FROM json_each_text((due_times)::text::json) OFFSET 0) AS j
  WHERE s.seq = j.seq AND s.disposition + 0 = 0
  RETURNING s.seq, s.generation, s.fence, s.available_at
)
INSERT INTO redrive.transition (seq, at, kind, generation, fence, actor, reason, amount)
SELECT seq, (now_us)::bigint, 'rescheduled', generation, fence, (producer)::text, (merge_mode)::text, available_at FROM moved;
  END IF;
  IF credited_end <> job.deadline_at THEN
    INSERT INTO redrive.transition (seq, at, kind, generation, fence, category, reason, amount)
VALUES ((job.seq)::bigint, (now_us)::bigint, ('age_extended')::text, 0, (job.fence)::bigint, (NULL)::text, (NULL)::text, (credited_end - job.deadline_at)::bigint);
  END IF;
  IF new_end <> credited_end THEN
    INSERT INTO redrive.transition (seq, at, kind, generation, fence, category, reason, amount)
VALUES ((job.seq)::bigint, (now_us)::bigint, ('age_extended')::text, 0, (job.fence)::bigint, (merge_mode)::text, (NULL)::text, (new_end - credited_end)::bigint);
  END IF;
  IF new_end <> job.deadline_at THEN
    UPDATE redrive.delivery_state
SET deadline_at = (new_end)::bigint + CASE WHEN blocked_at IS NULL THEN 0 ELSE 30000000000000000 END
WHERE seq = (job.seq)::bigint;
  END IF;
END
$$;


CREATE FUNCTION redrive.room_in_1(of_tenant text, leaving bigint, now_us bigint) RETURNS bigint
    LANGUAGE plpgsql STABLE
    SET enable_seqscan TO 'off'
    SET enable_hashjoin TO 'off'
    SET enable_mergejoin TO 'off'
    SET jit TO 'off'
    AS $$
DECLARE
  done  numeric;
  since bigint;
BEGIN
  SELECT sum(CASE WHEN of_tenant IS NULL THEN m.attempts ELSE t.served END), min(m.minute) INTO done, since
  FROM redrive.worker_minute m
  LEFT JOIN redrive.tenant_minute t ON t.minute = m.minute AND t.worker = m.worker AND t.tenant = of_tenant
  WHERE m.minute > now_us - 180000000 AND m.minute < now_us;
  IF coalesce(done, 0) <= 0 THEN
    RETURN NULL;
  END IF;
  RETURN least(3600000000, greatest(1000000, ceil(leaving * greatest(now_us - since, 1000000) / done)))::bigint;
END
$$;


CREATE FUNCTION redrive.room_of(info text) RETURNS double precision
    LANGUAGE sql IMMUTABLE STRICT
    AS $$
  SELECT (info::json ->> 'room_us')::double precision / 1000000
$$;


CREATE FUNCTION redrive.route_of(handler text, envelope_version integer) RETURNS bigint
    LANGUAGE sql IMMUTABLE PARALLEL SAFE
    AS $$
  SELECT redrive.number_of(redrive.derive('route', redrive.item('s', redrive.utf8(handler)) ||
                                                     redrive.item('i', decode(envelope_version::text, 'escape'))))
$$;


CREATE FUNCTION redrive.run_schedule(schedule text, at timestamp with time zone DEFAULT NULL::timestamp with time zone, environment text DEFAULT NULL::text) RETURNS TABLE(decision text, delivery_id text)
    LANGUAGE plpgsql ROWS 1
    AS $$
#variable_conflict use_column
DECLARE
  now_us bigint := redrive.clock_us();
  due_us bigint := floor(coalesce(extract(epoch FROM run_schedule.at), now_us / 1000000))::bigint * 1000000;
BEGIN
  PERFORM redrive.check_environment(run_schedule.environment);
  IF NOT EXISTS (SELECT 1 FROM redrive.job_schedule s WHERE s.name = run_schedule.schedule) THEN
    PERFORM redrive.bad_input('there is no such schedule', 'check the name, or start a worker that defines it');
  ELSIF due_us > now_us THEN
    PERFORM redrive.bad_input('at must not be in the future', 'pass a past time, or omit at to run now');
  END IF;
  INSERT INTO redrive.job_occurrence AS o (schedule, due_at, decision, decided_at, actor)
  VALUES (run_schedule.schedule, due_us, 'requested', now_us, redrive.producer())
  ON CONFLICT (schedule, due_at) DO UPDATE
  SET decision = excluded.decision, decided_at = excluded.decided_at, actor = excluded.actor
  WHERE o.decision NOT IN ('run', 'requested');
  RETURN QUERY
  SELECT o.decision, redrive.to_text('dlv', i.delivery_id)
  FROM redrive.job_occurrence o LEFT JOIN redrive.identity i ON i.seq = o.seq
  WHERE o.schedule = run_schedule.schedule AND o.due_at = due_us;
END
$$;


CREATE FUNCTION redrive.scope_key(kind integer, name text) RETURNS bigint
    LANGUAGE sql IMMUTABLE
    AS $$
  SELECT hashtextextended(name, kind)
$$;


CREATE FUNCTION redrive.select_all_due_1(INOUT c redrive.claim, of_routes bigint[], due_from bigint, OUT is_complete boolean, OUT solo_due boolean, OUT contended boolean) RETURNS record
    LANGUAGE plpgsql
    AS $$
DECLARE
  most     constant int := 64;             -- deliveries to examine, including those of other routes
  now_us   constant bigint := c.now_us;
  examined int;
  places   tid[];
  seqs     bigint[];
BEGIN
  SELECT count(*), array_agg(s.ctid) FILTER (WHERE s.is_ours AND s.is_claimable),
         array_agg(s.seq) FILTER (WHERE s.is_ours AND s.is_claimable),
         coalesce(bool_or(s.is_ours AND s.stage = 2), false)
  INTO examined, places, seqs, solo_due
  FROM (SELECT s.ctid, s.seq, s.stage, s.route = ANY (of_routes) AS is_ours,
               s.stage < 2 AND s.deadline_at > now_us AS is_claimable
        FROM redrive.delivery_state s
        WHERE s.disposition = 0 AND s.hold = 0 AND s.attempt + 0 < s.max_attempts AND s.parked IS NOT TRUE
          AND s.available_at BETWEEN due_from AND now_us
        ORDER BY s.available_at LIMIT most) s;
  contended := false;
  is_complete := examined < most AND coalesce(cardinality(seqs), 0) <= c.room;
  IF is_complete AND seqs IS NOT NULL AND c.gated THEN
    is_complete := 0 = ALL ((redrive.gates_over_1(0, 0, seqs, seqs, now_us, true)).states);
  END IF;
  IF is_complete AND seqs IS NOT NULL THEN
    c.selected := ARRAY(
      SELECT s.ctid FROM redrive.delivery_state s
      WHERE s.ctid = ANY (places) AND s.seq + 0 = ANY (seqs) AND s.disposition + 0 = 0 AND s.hold + 0 = 0
        AND s.stage + 0 < 2 AND s.parked IS NOT TRUE AND s.available_at <= now_us AND s.deadline_at > now_us
      FOR UPDATE SKIP LOCKED);
    c.room := c.room - cardinality(c.selected);
    contended := cardinality(c.selected) < cardinality(seqs);
  END IF;
END
$$;


CREATE FUNCTION redrive.select_fairly_1(INOUT c redrive.claim, of_routes bigint[], retries integer, redrives integer, at_routes bigint[], at_lanes integer[], at_shares bigint[], at_left integer[], flow_lines bigint[], flow_shares bigint[], flow_flows bigint[], low_flows bigint[], low_ats bigint[]) RETURNS redrive.claim
    LANGUAGE plpgsql
    AS $$
DECLARE
  routes   bigint[]; lanes int[];          -- the queues to serve
  known    int;                            -- initial number of queues; later entries are second passes
  nth      int := 0;
  repeats  int := retries + redrives;      -- the quota that retries and replays share
  quota    int; room int; at int;
  position jsonb;
BEGIN
  SELECT l.l_route, l.l_lane INTO routes, lanes FROM redrive.lines_1(of_routes) l;
  known := cardinality(routes);
  WHILE c.room > 0 AND nth < cardinality(routes) LOOP
    nth := nth + 1;
    quota := c.room;
    IF nth > known THEN
      -- Search this queue again from the updated cursors.
      c := redrive.lease_early_1(c, routes[nth], lanes[nth]);
      FOR i IN 1 .. cardinality(c.flow_cursors) BY 3 LOOP
        flow_lines := flow_lines || c.flow_cursors[i];
        flow_shares := flow_shares || c.flow_cursors[i + 1];
        flow_flows := flow_flows || c.flow_cursors[i + 2];
      END LOOP;
    ELSIF lanes[nth] > 0 AND (lanes[known] = 0 OR (lanes[nth] = 2 AND 1 = ANY (lanes))) THEN
      quota := least(quota, CASE WHEN lanes[nth] = 2 THEN redrives ELSE repeats END);
    END IF;

    room := c.room;
    IF quota > 0 THEN
      at := NULL;
      FOR i IN 1 .. coalesce(cardinality(at_routes), 0) LOOP
        IF at_routes[i] = routes[nth] AND at_lanes[i] = lanes[nth] THEN
          at := i;
        END IF;
      END LOOP;
      c := redrive.select_in_turn_1(c, routes[nth], lanes[nth], quota, coalesce(at_shares[at], -1),
                                     coalesce(at_left[at], 0), flow_lines, flow_shares, flow_flows, low_flows, low_ats);
    END IF;
    IF quota < room AND room - c.room >= quota THEN
      -- The lane filled its quota and may have more, so it gets a second pass after the others.
      routes := routes || routes[nth];
      lanes := lanes || lanes[nth];
      position := c.tenant_cursors -> -1;
      IF (position ->> 0)::bigint = routes[nth] AND (position ->> 1)::int = lanes[nth] THEN
        at_routes := at_routes || routes[nth];
        at_lanes := at_lanes || lanes[nth];
        at_shares := at_shares || (position ->> 2)::bigint;
        at_left := at_left || (position ->> 3)::int;
      END IF;
    END IF;
    repeats := CASE WHEN lanes[nth] > 0 THEN greatest(0, repeats - (room - c.room)) ELSE repeats END;
    redrives := CASE WHEN lanes[nth] = 2 THEN greatest(0, redrives - (room - c.room)) ELSE redrives END;
  END LOOP;
  IF c.room > 0 AND c.busy_flows <> '{}' THEN
    c := redrive.select_spare_1(c);
  END IF;
END
$$;


CREATE FUNCTION redrive.select_from_flow_1(INOUT c redrive.claim, of_route bigint, of_lane integer, of_share bigint, of_flow bigint, limits text, amount integer) RETURNS redrive.claim
    LANGUAGE plpgsql
    AS $$
DECLARE
  gate   bigint;
  places tid[];
  seqs   bigint[];
BEGIN
  FOREACH gate IN ARRAY coalesce(string_to_array(limits, ',')::bigint[], '{}') LOOP
    IF c.gate_rooms[array_position(c.gates, gate)] < amount THEN
      c.exhausted := c.exhausted || gate;
      amount := c.gate_rooms[array_position(c.gates, gate)];
    END IF;
  END LOOP;
  IF amount > 0 THEN
    IF c.gated THEN
      PERFORM redrive.unpark_quotas_1(of_lane, ARRAY[of_flow], ARRAY[amount], c.now_us);
    END IF;
    -- SKIP LOCKED does not skip our own locks, so exclude the rows already selected.
    SELECT array_agg(d.ctid), array_agg(d.seq) INTO places, seqs FROM (
      SELECT s.ctid, s.seq FROM redrive.delivery_state s
      WHERE s.disposition = 0 AND s.hold = 0 AND s.stage = 0 AND s.route = of_route AND s.lane = of_lane
        AND s.share = of_share AND s.flow BETWEEN of_flow AND of_flow AND s.available_at <= c.now_us
        AND s.deadline_at > c.now_us AND s.ctid <> ALL (c.selected)
      ORDER BY s.flow, s.priority, s.available_at, s.seq LIMIT amount FOR UPDATE SKIP LOCKED) d;
  END IF;
  IF places IS NOT NULL THEN
    c := redrive.add_selected_1(c, places, seqs, limits);
  END IF;
END
$$;


CREATE FUNCTION redrive.select_in_turn_1(INOUT c redrive.claim, of_route bigint, of_lane integer, quota integer, first_share bigint, left_over integer, flow_lines bigint[], flow_shares bigint[], flow_flows bigint[], low_flows bigint[], low_ats bigint[]) RETURNS redrive.claim
    LANGUAGE plpgsql
    AS $$
DECLARE
  origin     constant bigint := first_share - (left_over > 0)::int;   -- resume an unfinished turn
  from_share bigint := origin;
  around     boolean := false;
  is_first   boolean := true;
  rest       int := quota;
  spread     int;                          -- tenants, or flows of one tenant, examined per step
  step       record;                       -- the step's flows: see turns_1
  states int[]; weights int[]; limits text[]; opens bigint[];   -- their limits: see gates_over_1
  limited    boolean;
  amount     int;
  dealt      record;                       -- their quotas: see deal_1
  took       record;
  counts     int[];                        -- deliveries selected from each flow that was examined
  room       int; before int; tightest int;
  starved    int;                          -- the first flow that lost a shared limit to an earlier one
  served     int; last_share bigint; last_left int;
BEGIN
  LOOP
    spread := CASE WHEN c.gated THEN 80 ELSE least(512, rest) END;
    step := redrive.turns_1(of_route, of_lane, origin, from_share, around, spread, flow_lines, flow_shares, flow_flows);
    from_share := step.from_share;
    around := step.around;
    c.cut := c.cut OR step.some_left;
    EXIT WHEN step.f_share IS NULL;        -- other workers have claimed everything
    c.hops := c.hops - cardinality(step.f_share);

    IF c.gated THEN
      SELECT g.states, g.weights, g.limits, g.opens INTO states, weights, limits, opens
      FROM redrive.gates_over_1(of_route, of_lane, step.f_share, step.f_flow, c.now_us, false) g;
      c := redrive.lock_limits_1(c, states, limits, opens);
      IF 2 = ANY (states) OR 0 = ANY (c.gate_rooms) THEN
        PERFORM redrive.park_1(c, of_route, of_lane, step.f_share, step.f_flow,
                                redrive.flows_to_park_1(c, states, limits, opens));
      END IF;
    END IF;
    limited := c.gated AND 1 = ANY (states);

    -- Distribute only as much as the limits allow in total, or the first tenant would use all of it.
    amount := CASE WHEN limited THEN redrive.passable_1(limits, states, c.gates, c.gate_rooms, rest) ELSE rest END;
    dealt := redrive.deal_1(step.f_share, weights, states, first_share, left_over, amount,
                             greatest(1, CASE WHEN c.gated THEN quota ELSE rest END / spread),
                             step.circle AND is_first, step.f_head IS NOT NULL AND NOT c.gated);

    room := c.room;
    starved := NULL;
    IF limited THEN
      counts := '{}';
      FOR i IN 1 .. cardinality(step.f_share) LOOP
        before := c.room;
        IF dealt.f_quota[i] > 0 THEN
          tightest := redrive.tightest_1(limits[i], c.gates, c.gate_rooms);
          IF c.gate_rooms[tightest] <= 0 AND c.gate_used[tightest] > 0 THEN
            starved := coalesce(starved, i);
          END IF;
          c := redrive.select_from_flow_1(c, of_route, of_lane, step.f_share[i], step.f_flow[i], limits[i],
                                           least(dealt.f_quota[i], rest - (room - c.room)));
        END IF;
        counts := counts || (before - c.room);
        EXIT WHEN room - c.room >= rest;
      END LOOP;
    ELSE
      IF c.gated AND redrive.unpark_quotas_1(of_lane, step.f_flow, dealt.f_quota, c.now_us) THEN
        step.f_head := NULL;               -- an unparked delivery may now be first
      END IF;
      took := redrive.take_1(of_route, of_lane, step.f_share, step.f_flow, dealt.f_quota, step.f_head, rest, c.now_us,
                              low_flows, low_ats);
      counts := took.counts;
      c.selected := c.selected || took.got;
      c.room := c.room - cardinality(took.got);
      IF is_first AND step.circle AND c.room <= 0 THEN
        c.low_flows := took.low_flows;
        c.low_ats := took.low_ats;
      END IF;
    END IF;
    rest := rest - (room - c.room);
    is_first := false;

    -- Record the tenant served last and its unused quota. A starved flow is served first next time.
    served := least(cardinality(counts), starved - 1);
    IF dealt.then_share IS NOT NULL AND room - c.room = amount THEN
      last_share := dealt.then_share;
      last_left := dealt.then_left;
    ELSIF served > 0 THEN
      last_share := step.f_share[served];
      last_left := CASE WHEN rest > 0 THEN 0 ELSE greatest(0, dealt.f_turn[served] - (
        SELECT sum(t.n) FROM unnest(counts[1:served], step.f_share[1:served]) t (n, share) WHERE t.share = last_share))
      END;
    END IF;
    IF c.room > 0 OR c.gated OR step.f_head IS NULL THEN
      c := redrive.note_flows_1(c, of_route, of_lane, step.f_share, step.f_flow, step.f_several, states, limits,
                                 dealt.f_quota, counts, rest <= 0);
    END IF;

    IF rest > 0 AND step.circle AND step.some_left AND c.hops > 0 THEN
      -- Start another round with each tenant's next flows.
      c := redrive.lease_early_1(c, of_route, of_lane);
      SELECT array_agg(x.line), array_agg(x.share), array_agg(x.flow) INTO flow_lines, flow_shares, flow_flows
      FROM (SELECT x.* FROM unnest(flow_lines, flow_shares, flow_flows) x (line, share, flow)
            WHERE x.line <> of_route # of_lane OR x.share <> ALL (step.f_share)
            UNION ALL
            SELECT of_route # of_lane, f.share, (array_agg(f.flow ORDER BY f.o DESC))[1]
            FROM unnest(step.f_share, step.f_flow) WITH ORDINALITY f (share, flow, o) GROUP BY f.share) x;
      from_share := origin;
      around := false;
    ELSIF rest <= 0 OR step.circle THEN
      EXIT;
    ELSIF c.hops <= 0 THEN
      c.cut := true;
      EXIT;
    END IF;
  END LOOP;
  IF last_share IS NOT NULL THEN
    c.tenant_cursors := c.tenant_cursors || jsonb_build_array(jsonb_build_array(of_route, of_lane, last_share, last_left));
  END IF;
END
$$;


CREATE FUNCTION redrive.select_only_flow_1(INOUT c redrive.claim, of_routes bigint[]) RETURNS redrive.claim
    LANGUAGE plpgsql
    AS $$
DECLARE
  head record;
BEGIN
  -- Read the first ready delivery of each route, and whether the route has another flow or lane.
  SELECT h.*, count(*) OVER () > 1 OR (
           SELECT s.lane FROM redrive.delivery_state s
           WHERE s.disposition = 0 AND s.hold = 0 AND s.stage = 0 AND s.route = h.route
             AND (s.lane, s.share, s.flow) > (h.lane, h.share, h.flow)
           ORDER BY s.lane, s.share, s.flow LIMIT 1) IS NOT NULL AS has_rivals
  INTO head
  FROM (SELECT h.* FROM unnest(of_routes) r (route) CROSS JOIN LATERAL (
          SELECT s.route, s.lane, s.share, s.flow, s.priority, s.available_at, s.seq FROM redrive.delivery_state s
          WHERE s.disposition = 0 AND s.hold = 0 AND s.stage = 0 AND s.route = r.route
          ORDER BY s.lane, s.share, s.flow, s.priority, s.available_at, s.seq LIMIT 1) h
        LIMIT 2) h;
  IF NOT FOUND THEN
    c.hops := 0;
  ELSIF NOT head.has_rivals AND head.available_at <= c.now_us THEN
    -- Starting at the head skips the dead index entries that a long-running snapshot retains.
    c.selected := ARRAY(
      SELECT s.ctid FROM redrive.delivery_state s
      WHERE s.disposition = 0 AND s.hold = 0 AND s.stage = 0 AND s.route = head.route AND s.lane = head.lane
        AND s.share = head.share AND s.flow <= head.flow
        AND (s.flow, s.priority, s.available_at, s.seq) >= (head.flow, head.priority, head.available_at, head.seq)
        AND s.available_at <= c.now_us AND s.deadline_at > c.now_us
      ORDER BY s.flow, s.priority, s.available_at, s.seq LIMIT c.room FOR UPDATE SKIP LOCKED);
    c.room := c.room - cardinality(c.selected);
    c.hops := 0;
    c.tenant_cursors := jsonb_build_array(jsonb_build_array(head.route, head.lane, head.share, 0));
  END IF;
END
$$;


CREATE FUNCTION redrive.select_solo_1(INOUT c redrive.claim, of_routes bigint[]) RETURNS redrive.claim
    LANGUAGE plpgsql
    AS $$
DECLARE
  of_route bigint; seqs bigint[]; flows bigint[]; states int[]; limits text[]; opens bigint[];
  tightest int; place tid;
BEGIN
  FOREACH of_route IN ARRAY of_routes LOOP
    EXIT WHEN c.room <= 0;
    SELECT array_agg(s.seq), array_agg(s.flow) INTO seqs, flows FROM (
      SELECT s.seq, s.flow FROM redrive.delivery_state s
      WHERE s.disposition = 0 AND s.hold = 0 AND s.stage = 2 AND s.route = of_route AND s.available_at <= c.now_us
      ORDER BY s.available_at, s.seq LIMIT 256) s;
    CONTINUE WHEN seqs IS NULL;
    IF c.gated THEN
      SELECT g.states, g.limits, g.opens INTO states, limits, opens
      FROM redrive.gates_over_1(of_route, 0, seqs, flows, c.now_us, true) g;
      c := redrive.lock_limits_1(c, states, limits, opens);
    END IF;
    FOR i IN 1 .. cardinality(seqs) LOOP
      EXIT WHEN c.room <= 0;
      CONTINUE WHEN states[i] >= 2;
      tightest := redrive.tightest_1(limits[i], c.gates, c.gate_rooms);
      IF c.gate_rooms[tightest] <= 0 THEN
        c.exhausted := c.exhausted || c.gates[tightest];
        CONTINUE;
      END IF;
      SELECT s.ctid INTO place FROM redrive.delivery_state s
      WHERE s.seq = seqs[i] AND s.disposition + 0 = 0 AND s.hold + 0 = 0 AND s.stage + 0 = 2
        AND s.available_at <= c.now_us AND s.deadline_at > c.now_us
      FOR UPDATE SKIP LOCKED;
      IF FOUND THEN
        c := redrive.add_selected_1(c, ARRAY[place], seqs[i:i], limits[i]);
      END IF;
    END LOOP;
  END LOOP;
END
$$;


CREATE FUNCTION redrive.select_spare_1(INOUT c redrive.claim) RETURNS redrive.claim
    LANGUAGE plpgsql
    AS $$
DECLARE
  quantum int;
BEGIN
  FOR round IN 1 .. 3 LOOP
    quantum := CASE WHEN round = 3 THEN c.room ELSE ceil(c.room::numeric / cardinality(c.busy_flows)) END;
    FOR i IN 1 .. cardinality(c.busy_flows) LOOP
      CONTINUE WHEN c.busy_done[i];
      c := redrive.select_from_flow_1(c, c.busy_routes[i], c.busy_lanes[i], c.busy_shares[i], c.busy_flows[i],
                                       c.busy_limits[i], least(quantum, c.room));
      IF c.room <= 0 THEN
        -- Advance the cursor, so that the same tenant does not get the spare capacity first next time.
        c.tenant_cursors := c.tenant_cursors
          || jsonb_build_array(jsonb_build_array(c.busy_routes[i], c.busy_lanes[i], c.busy_shares[i], 0));
        RETURN;
      END IF;
    END LOOP;
  END LOOP;
END
$$;


CREATE FUNCTION redrive.set_local_1(setting text, value text) RETURNS text
    LANGUAGE plpgsql
    AS $$
BEGIN
  RETURN pg_catalog.set_config(setting, value, true);
END
$$;


CREATE FUNCTION redrive.settle_new_batch_1(of_batch bigint, callback_jobs jsonb, payloads bytea, now_us bigint) RETURNS void
    LANGUAGE plpgsql
    SET plan_cache_mode TO 'force_custom_plan'
    AS $$
DECLARE
  members       record;
  callback      jsonb;
  callback_name text;
  job           json;
  job_id        bytea;
BEGIN
  SELECT bool_or(c.state IN (0, 1)) AS are_unfinished, bool_or(c.state NOT IN (2, 3)) AS have_failed,
         json_build_array(0, 0, coalesce(sum(c.n), 0), 0, 0) AS counts
  INTO members FROM (SELECT coalesce(m.disposition, (SELECT s.disposition FROM redrive.delivery_state s WHERE s.seq = m.seq), -1), count(*)
FROM redrive.batch_member m WHERE m.batch = (of_batch)::bigint GROUP BY 1) c (state, n);
  IF members.are_unfinished THEN
    RETURN;
  ELSIF members.have_failed THEN
    PERFORM redrive.reject_call_1('needs_steps');
  END IF;
  FOR callback IN SELECT jsonb_array_elements(callback_jobs) LOOP
    job := redrive.write_jobs_1((callback -> 'parts')::json, payloads) -> 0;
    IF job ->> 2 <> 'created' THEN
      PERFORM redrive.reject_call_1('needs_steps');  -- the callback needs a new key
    END IF;
    job_id := decode(job ->> 5, 'hex');
    FOR callback_name IN SELECT jsonb_array_elements_text(callback -> 'names') LOOP
      UPDATE redrive.batch_callback SET request = NULL, enqueued_at = (now_us)::bigint, seq = (job ->> 1)::bigint, delivery_id = (job_id)::bytea
WHERE batch = (of_batch)::bigint AND name = (callback_name)::text;
    END LOOP;
  END LOOP;
  UPDATE redrive.batch
SET completed_at = coalesce(completed_at, (now_us)::bigint), succeeded_at = (now_us)::bigint, closed_at = (now_us)::bigint, counts = (members.counts)::text
WHERE batch = (of_batch)::bigint;
  DELETE FROM redrive.batch_watch WHERE batch = (of_batch)::bigint;
END
$$;


CREATE FUNCTION redrive.share_member_1(of_seq bigint) RETURNS void
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    AS $$
BEGIN
  PERFORM redrive.require_merging_1();
  UPDATE redrive.batch_member SET is_shared = 1 WHERE seq = of_seq AND is_shared IS NULL;
END
$$;


CREATE FUNCTION redrive.share_of(tenant text) RETURNS bigint
    LANGUAGE sql IMMUTABLE PARALLEL SAFE
    AS $$
  SELECT greatest(1, redrive.number_of(redrive.derive('share', redrive.item('s', redrive.utf8(tenant)))))
$$;


CREATE FUNCTION redrive.shown(token text) RETURNS text
    LANGUAGE plpgsql IMMUTABLE
    AS $$
BEGIN
  RETURN CASE
    WHEN left(token, 1) <> '"' THEN
      CASE token WHEN 'null' THEN 'None' WHEN 'true' THEN 'True' WHEN 'false' THEN 'False' WHEN '-0' THEN '0'
                 ELSE token END
    WHEN strpos(token, chr(92)) = 0 THEN substr(token, 2, length(token) - 2)
    ELSE token::json #>> '{}' END;
END
$$;


CREATE FUNCTION redrive.signal_batches() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    AS $$
BEGIN
  IF TG_TABLE_SCHEMA = 'redrive' THEN  -- any role can attach this function to a table of its own
    UPDATE redrive.batch_watch SET armed_seq = NULL WHERE armed_seq = NEW.seq;
  END IF;
  RETURN NULL;
END
$$;


CREATE FUNCTION redrive.store_part_1(part jsonb, payloads bytea) RETURNS TABLE(ord integer, seq bigint, decided text, info text, state smallint, id text, ordering jsonb)
    LANGUAGE plpgsql
    AS $$
#variable_conflict use_column
DECLARE
  ids       constant bytea := decode(part ->> 'ids', 'hex');
  hashes    constant bytea := decode(part ->> 'hashes', 'hex');
  bodies    constant bytea := substr(payloads, (part ->> 'payload_at')::int + 1, (part ->> 'payload_length')::int);
  ords      constant int[] := part ->> 'ords';
  orderings constant jsonb := part -> 'orderings';
  results   refcursor;
  n         int;
BEGIN
  IF part ->> 'options' IS NULL THEN  -- then no privilege on job_options is needed
    OPEN results FOR SELECT ord, seq, decided, info, CASE WHEN decided = 'duplicate' THEN redrive.disposition_1(seq) END
FROM redrive.accept_2((part ->> 'env')::text, (part ->> 'kinds')::text, (part ->> 'kind')::text::int[], (part ->> 'calls')::text::int[], (part ->> 'keys')::text, (ids)::bytea, (hashes)::bytea, (bodies)::bytea,
                       (part ->> 'ends')::text::int[], redrive.unstored_policies_1((part ->> 'policies')::text), (part ->> 'path')::text, (part ->> 'producer')::text, (part ->> 'mode')::int,
                       (part ->> 'ceilings')::boolean);
  ELSE
    OPEN results FOR WITH accepted AS MATERIALIZED (
  SELECT ord, seq, decided, info
  FROM redrive.accept_2((part ->> 'env')::text, (part ->> 'kinds')::text, (part ->> 'kind')::text::int[], (part ->> 'calls')::text::int[], (part ->> 'keys')::text, (ids)::bytea, (hashes)::bytea,
                         (bodies)::bytea, (part ->> 'ends')::text::int[], redrive.unstored_policies_1((part ->> 'policies')::text), (part ->> 'path')::text, (part ->> 'producer')::text,
                         (part ->> 'mode')::int, (part ->> 'ceilings')::boolean)
), stored AS (
  INSERT INTO redrive.job_options (seq, pool, options)
  SELECT a.seq, a.given ->> 0, a.given ->> 1
  FROM (SELECT seq, (SELECT (part ->> 'options')::text::jsonb) -> (ord - 1) AS given FROM accepted
        WHERE decided = 'created' AND seq > 0 OFFSET 0) a
  WHERE a.given <> 'null'
  ON CONFLICT (seq) DO NOTHING
)
SELECT ord, seq, decided, info, CASE WHEN decided = 'duplicate' THEN redrive.disposition_1(seq) END
FROM accepted ORDER BY ord;
  END IF;
  LOOP
    FETCH results INTO n, seq, decided, info, state;
    EXIT WHEN NOT FOUND;
    ord := ords[n];
    IF decided IN ('conflict', 'refused') AND part -> 'must_succeed' = 'true' THEN
      PERFORM redrive.reject_call_1(decided, json_build_object('position', ord, 'limit', info));
    END IF;
    id := encode(substr(ids, 16 * n - 15, 16), 'hex');
    ordering := orderings -> (n - 1);
    RETURN NEXT;
  END LOOP;
  CLOSE results;
END
$$;


CREATE FUNCTION redrive.store_results_1(done bigint[], results text) RETURNS bigint[]
    LANGUAGE plpgsql
    AS $$
BEGIN
  INSERT INTO redrive.job_result (seq, value, omitted)
  SELECT (j ->> 0)::bigint, j ->> 1, j ->> 2 FROM json_array_elements(results::json) j WHERE (j ->> 0)::bigint = ANY (done);
  RETURN done;
END
$$;


CREATE FUNCTION redrive.submit_batch_1(header jsonb, parts json, payloads bytea, OUT error_state text, OUT outcome text) RETURNS record
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET plan_cache_mode TO 'force_generic_plan'
    SET jit TO 'off'
    AS $$
DECLARE
  now_us      constant bigint := redrive.clock_us();
  raw_id      constant bytea := decode(header ->> 'id', 'hex');
  new_digest  constant bytea := decode(header ->> 'digest', 'hex');
  of_batch    bigint;
  callback    jsonb;
  jobs        json;
  is_rejected boolean;
  newest_seq  bigint;
  added_count bigint;
BEGIN
  PERFORM redrive.check_environment(header ->> 'env');
  IF new_digest IS NULL THEN
    SELECT b.batch INTO of_batch FROM (SELECT batch, closed_at, cancelled_at FROM redrive.batch WHERE batch_id = (raw_id)::bytea FOR SHARE) b WHERE coalesce(b.closed_at, b.cancelled_at) IS NULL;
  ELSE
    INSERT INTO redrive.batch (batch_id, tenant, key, handler, digest, created_at)
VALUES ((raw_id)::bytea, (header ->> 'tenant')::text, (header ->> 'key')::text, (header -> 'handlers' ->> 0)::text, (new_digest)::bytea, (now_us)::bigint)
ON CONFLICT (batch_id) DO NOTHING
RETURNING batch
    INTO of_batch;
  END IF;
  IF of_batch IS NULL THEN
    SELECT json_build_array(false, b.batch, 0, '[]'::json) INTO outcome FROM (SELECT batch, batch_id, tenant, key, handler, digest, created_at, completed_at, succeeded_at, cancelled_at, cancelled_by,
       cancel_reason, closed_at, counts, purged_at
FROM redrive.batch WHERE batch_id = (raw_id)::bytea) b
    WHERE b.digest = new_digest;
    IF NOT FOUND THEN
      PERFORM redrive.reject_call_1('needs_steps');  -- the batch has ended, or its key is in conflict
    END IF;
    RETURN;
  END IF;
  FOR callback IN SELECT jsonb_array_elements(header -> 'callbacks') LOOP
    INSERT INTO redrive.batch_callback (batch, name, handler, request) VALUES ((of_batch)::bigint, (callback ->> 'name')::text, (callback ->> 'handler')::text, (callback ->> 'request')::text);
  END LOOP;
  jobs := redrive.write_jobs_1(parts, payloads);
  SELECT bool_or(j ->> 2 IN ('conflict', 'refused')), coalesce(max((j ->> 1)::bigint) FILTER (WHERE j ->> 2 = 'created'), 0)
  INTO is_rejected, newest_seq FROM json_array_elements(jobs) j;
  IF is_rejected THEN
    PERFORM redrive.reject_call_1('members', jobs);
  END IF;
  added_count := redrive.add_members_1(of_batch, jobs::jsonb, header -> 'handlers');
  IF new_digest IS NOT NULL THEN
    INSERT INTO redrive.batch_watch (batch, awaits, seq) VALUES ((of_batch)::bigint, (0)::smallint, (newest_seq)::bigint)
ON CONFLICT (batch) DO UPDATE SET awaits = excluded.awaits, seq = excluded.seq;
    IF newest_seq = 0 THEN
      PERFORM redrive.settle_new_batch_1(of_batch, header -> 'callback_jobs', payloads, now_us);
    END IF;
  END IF;
  outcome := json_build_array(new_digest IS NOT NULL, of_batch, added_count, jobs);
EXCEPTION WHEN OTHERS OR query_canceled THEN
  error_state := SQLSTATE;
  outcome := SQLERRM;
END
$$;


CREATE FUNCTION redrive.submit_events_1(env text, heads jsonb, ids bytea, hashes bytea, payloads bytea, ends text, calls text, path text, producer text, mode integer, ceilings boolean, OUT error_state text, OUT outcome text) RETURNS record
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET plan_cache_mode TO 'force_generic_plan'
    SET jit TO 'off'
    AS $$
DECLARE
  resolved  jsonb[] := '{}';
  head      jsonb;
  target_id text;
  new_seqs  bigint[];
  orderings jsonb[];
BEGIN
  FOR head IN SELECT jsonb_array_elements(heads) LOOP
    IF head -> 'is_unresolved' = 'true' THEN
      SELECT coalesce(
  (SELECT destination_id FROM redrive.destination WHERE destination_id = (head ->> 'target')::text AND tenant || '' = (head ->> 'tenant')::text),
  (SELECT destination_id FROM redrive.destination WHERE tenant = (head ->> 'tenant')::text AND name = (head ->> 'target')::text)) INTO target_id;
      IF target_id IS NULL THEN
        PERFORM redrive.check_environment(env);
        PERFORM redrive.reject_call_1('unknown_destination', json_build_array(head -> 'tenant', head -> 'target'));
      END IF;
      head := head || jsonb_build_object('target', target_id);
    END IF;
    resolved := array_append(resolved, head);
  END LOOP;
  WITH published (ord, event_seq, decided, seqs, delivery_ids, info) AS MATERIALIZED (
    SELECT ord, event_seq, decided, array_to_string(seqs, ','),
       array_to_string(array(SELECT encode(d, 'hex') FROM unnest(delivery_ids) d), ''), info
FROM redrive.publish_2((env)::text, (to_json(resolved))::text, (ids)::bytea, (hashes)::bytea, (payloads)::bytea, (ends)::text::int[], (calls)::text::int[], (path)::text,
                        (producer)::text, (mode)::int, (ceilings)::boolean)
  )
  SELECT (SELECT json_agg(json_build_array(ord, event_seq, decided, seqs, delivery_ids, info) ORDER BY ord) FROM published),
         array_agg(d.seq ORDER BY d.seq), array_agg(heads -> (p.ord - 1) -> 'ordering' ORDER BY d.seq)
  INTO outcome, new_seqs, orderings
  FROM published p, unnest(string_to_array(p.seqs, ',')::bigint[]) d (seq)
  WHERE p.decided = 'created' AND heads -> (p.ord - 1) -> 'ordering' <> 'null';
  PERFORM redrive.enrol_new_1(new_seqs, orderings);
EXCEPTION WHEN OTHERS OR query_canceled THEN
  error_state := SQLSTATE;
  outcome := SQLERRM;
END
$$;


CREATE FUNCTION redrive.submit_jobs_1(parts json, payloads bytea, OUT error_state text, OUT outcome text) RETURNS record
    LANGUAGE plpgsql
    AS $$
BEGIN
  outcome := redrive.write_jobs_1(parts, payloads);
EXCEPTION WHEN OTHERS OR query_canceled THEN
  error_state := SQLSTATE;
  outcome := SQLERRM;
END
$$;


CREATE FUNCTION redrive.take_1(of_route bigint, of_lane integer, f_share bigint[], f_flow bigint[], f_quota integer[], f_head tid[], most integer, now_us bigint, INOUT low_flows bigint[], INOUT low_ats bigint[], OUT got tid[], OUT counts integer[]) RETURNS record
    LANGUAGE plpgsql
    AS $$
DECLARE
  n      int := cardinality(f_share);
  places int[]; ats bigint[]; more tid[]; i int; many int; dealt int;
BEGIN
  got := '{}';
  IF f_head IS NOT NULL AND n <= most AND 1 = ALL (f_quota) THEN
    SELECT coalesce(array_agg(h.ctid), '{}'), coalesce(array_agg(h.o::int), '{}') INTO got, places
    FROM (SELECT s.ctid, h.o
          FROM unnest(f_head, f_share, f_flow) WITH ORDINALITY h (head, share, flow, o)
          JOIN redrive.delivery_state s ON s.ctid = h.head
          WHERE s.disposition + 0 = 0 AND s.hold + 0 = 0 AND s.stage + 0 = 0 AND s.route + 0 = of_route
            AND s.lane + 0 = of_lane AND s.share + 0 = h.share AND s.flow + 0 = h.flow
            AND s.available_at <= now_us AND s.deadline_at > now_us
          FOR UPDATE OF s SKIP LOCKED) h;
    low_flows := '{}';
    low_ats := '{}';
    counts := f_quota;
    IF cardinality(got) = n THEN
      RETURN;
    END IF;
    FOREACH i IN ARRAY places LOOP
      f_quota[i] := 0;
    END LOOP;
    -- For flows whose first row is locked or not due, fall through to the index scan.
  ELSE
    counts := f_quota;
  END IF;
  dealt := (SELECT sum(q.quota) FROM unnest(f_quota) q (quota));
  LOOP
    SELECT array_agg(x.ctid), array_agg(x.o::int), array_agg(x.place) INTO more, places, ats
    FROM (SELECT due.ctid, c.o, due.place
          FROM (SELECT c.share, c.flow, c.quota, c.o,
                       CASE WHEN low_flows[width_bucket(c.flow # of_lane, low_flows)] = c.flow # of_lane
                            THEN low_ats[width_bucket(c.flow # of_lane, low_flows)] ELSE 0 END AS low
                FROM unnest(f_share, f_flow, f_quota) WITH ORDINALITY c (share, flow, quota, o)
                WHERE c.quota > 0 OFFSET 0) c
          CROSS JOIN LATERAL (
            SELECT s.ctid, s.priority::bigint << 56 | s.available_at AS place FROM redrive.delivery_state s
            WHERE s.disposition = 0 AND s.hold = 0 AND s.stage = 0 AND s.route = of_route AND s.lane = of_lane
              AND s.share = c.share AND s.flow <= c.flow
              AND (s.flow, s.priority, s.available_at) >= (c.flow, c.low >> 56, c.low & 72057594037927935)
              AND s.available_at <= now_us AND s.deadline_at > now_us
            ORDER BY s.flow, s.priority, s.available_at, s.seq
            LIMIT c.quota FOR UPDATE SKIP LOCKED) due
          LIMIT most - cardinality(got)) x;
    EXIT WHEN low_flows = '{}' OR cardinality(more) >= least(dealt, most - cardinality(got));
    -- Rows may have appeared before the resume positions, so rescan. Rows that we have locked are returned again.
    low_flows := '{}';
  END LOOP;
  IF n = 1 THEN
    low_flows := CASE WHEN more IS NULL THEN '{}' ELSE ARRAY[f_flow[1] # of_lane] END;
    low_ats := ats[cardinality(ats):];
  ELSE
    SELECT array_agg(f_flow[p.o] # of_lane), array_agg(p.at) INTO low_flows, low_ats
    FROM (SELECT p.o, max(p.at) AS at FROM unnest(places, ats) p (o, at) GROUP BY p.o) p;
  END IF;
  low_flows := coalesce(low_flows, '{}');
  low_ats := coalesce(low_ats, '{}');
  IF coalesce(cardinality(more), 0) < dealt THEN
    FOR i IN 1 .. n LOOP
      counts[i] := counts[i] - f_quota[i];
    END LOOP;
    FOR i, many IN SELECT p.o, count(*) FROM unnest(places) p (o) GROUP BY p.o LOOP
      counts[i] := counts[i] + many;
    END LOOP;
    IF got = '{}' AND cardinality(more) >= most THEN
      counts := counts[1:places[most]];    -- the remaining flows were not examined
    END IF;
  END IF;
  got := got || coalesce(more, '{}');
END
$$;


CREATE FUNCTION redrive.text_of(member json, param text) RETURNS text
    LANGUAGE plpgsql IMMUTABLE
    AS $$
BEGIN
  IF member IS NULL OR json_typeof(member) = 'null' THEN
    RETURN NULL;
  END IF;
  IF json_typeof(member) <> 'string' THEN
    PERFORM redrive.bad_input(param || ' must be a string');
  END IF;
  RETURN member #>> '{}';
END
$$;


CREATE FUNCTION redrive.tightest_1(limits text, gates bigint[], rooms integer[], OUT tightest integer) RETURNS integer
    LANGUAGE plpgsql IMMUTABLE STRICT
    AS $$
DECLARE
  gate bigint;
BEGIN
  FOREACH gate IN ARRAY string_to_array(limits, ',')::bigint[] LOOP
    IF tightest IS NULL OR rooms[array_position(gates, gate)] < rooms[tightest] THEN
      tightest := array_position(gates, gate);
    END IF;
  END LOOP;
END
$$;


CREATE FUNCTION redrive.timing_of(delay interval, at timestamp with time zone, place text, OUT wait bigint, OUT due bigint) RETURNS record
    LANGUAGE plpgsql
    AS $$
DECLARE
  ten_years CONSTANT bigint := 316224000000000;    -- 3660 days
BEGIN
  IF delay IS NOT NULL AND at IS NOT NULL THEN
    PERFORM redrive.bad_input(place || 'delay and at cannot be used together', 'pass only one of them');
  END IF;
  wait := 0;
  IF delay IS NOT NULL THEN
    wait := round(extract(epoch FROM delay) * 1000000)::bigint;
    IF wait < 0 OR wait > ten_years THEN
      PERFORM redrive.bad_input(place || 'delay must be zero to ten years');
    END IF;
  END IF;
  IF at IS NOT NULL THEN
    due := redrive.instant_us(at, place || 'at');
    IF due - redrive.clock_us() > ten_years THEN
      PERFORM redrive.bad_input(place || 'at is more than ten years in the future');
    END IF;
  END IF;
END
$$;


CREATE FUNCTION redrive.to_text(prefix text, id bytea) RETURNS text
    LANGUAGE plpgsql IMMUTABLE STRICT PARALLEL SAFE
    AS $$
DECLARE
  padded bytea := decode('00', 'hex') || id || decode('00', 'hex');
  result text := prefix || '_';
BEGIN
  FOR at IN 6..131 BY 5 LOOP
    result := result || substr('0123456789abcdefghjkmnpqrstvwxyz',
      ((get_byte(padded, at / 8) << 8 | get_byte(padded, at / 8 + 1)) >> 11 - at % 8 & 31) + 1, 1);
  END LOOP;
  RETURN result;
END
$$;


CREATE FUNCTION redrive.try_parking_lock_1() RETURNS boolean
    LANGUAGE sql
    AS $$
  SELECT pg_try_advisory_xact_lock(hashtextextended('redrive parking of redrive', 0))
$$;


CREATE FUNCTION redrive.tuple(VARIADIC parts bytea[]) RETURNS bytea
    LANGUAGE plpgsql IMMUTABLE PARALLEL SAFE
    AS $$
DECLARE
  content bytea := decode('', 'hex');
  part    bytea;
BEGIN
  FOREACH part IN ARRAY parts LOOP
    content := content || part;
  END LOOP;
  RETURN redrive.item('l', content);
END
$$;


CREATE FUNCTION redrive.turns_1(of_route bigint, of_lane integer, last_share bigint, INOUT from_share bigint, INOUT around boolean, spread integer, flow_lines bigint[], flow_shares bigint[], flow_flows bigint[], OUT f_share bigint[], OUT f_flow bigint[], OUT f_several boolean[], OUT f_head tid[], OUT circle boolean, OUT some_left boolean) RETURNS record
    LANGUAGE plpgsql
    AS $$
#variable_conflict use_variable
DECLARE
  shares bigint[] := '{}'; part bigint[]; heads bigint[]; places tid[]; n int; m int;
  most   bigint; two boolean; several boolean := false;
  served bigint[]; served_flow bigint[];   -- the flow served last for each tenant, sorted by share
BEGIN
  circle := false;
  some_left := false;
  f_flow := '{}';
  f_head := '{}';
  LOOP
    most := CASE WHEN around THEN last_share ELSE 9223372036854775807 END;
    -- Skip from flow to flow, moving to the next tenant after its second flow. Rows are emitted in scan order.
    SELECT array_agg(t.share) FILTER (WHERE NOT t.again), array_agg(t.flow) FILTER (WHERE NOT t.again),
           array_agg(t.place) FILTER (WHERE NOT t.again), bool_or(t.again)
    INTO part, heads, places, two
    FROM (
      WITH RECURSIVE t (share, flow, place, again, n) AS (
        (SELECT s.share, s.flow, s.ctid, false, cardinality(shares) + 1 FROM redrive.delivery_state s
         WHERE s.disposition = 0 AND s.hold = 0 AND s.stage = 0 AND s.route = of_route AND s.lane = of_lane
           AND s.share > from_share AND s.share <= most
         ORDER BY s.share, s.flow, s.priority, s.available_at, s.seq LIMIT 1)
        UNION ALL
        SELECT x.share, x.flow, x.ctid, x.share = t.share, t.n + (x.share <> t.share)::int
        FROM t CROSS JOIN LATERAL (
          SELECT s.share, s.flow, s.ctid FROM redrive.delivery_state s
          WHERE s.disposition = 0 AND s.hold = 0 AND s.stage = 0 AND s.route = of_route AND s.lane = of_lane
            AND (s.share, s.flow) > (t.share, CASE WHEN t.again THEN 9223372036854775807 ELSE t.flow END)
            AND s.share <= most
          ORDER BY s.share, s.flow, s.priority, s.available_at, s.seq LIMIT 1) x
        WHERE t.n < spread OR (t.n = spread AND NOT t.again))
      SELECT t.share, t.flow, t.place, t.again FROM t WHERE t.n <= spread) t;
    IF part IS NOT NULL THEN
      shares := shares || part;
      f_flow := f_flow || heads;
      f_head := f_head || places;
      several := several OR two;
    END IF;
    EXIT WHEN cardinality(shares) >= spread;
    circle := around OR last_share < 0;
    EXIT WHEN circle;
    around := true;
    from_share := -1;
  END LOOP;
  IF shares = '{}' THEN
    RETURN;
  END IF;
  from_share := shares[cardinality(shares)];
  IF NOT several THEN
    f_share := shares;
    f_several := array_fill(false, ARRAY[cardinality(shares)]);
    RETURN;
  END IF;
  f_head := NULL;
  n := cardinality(shares);
  m := greatest(1, spread / n);
  SELECT coalesce(array_agg(x.share ORDER BY x.share, x.o), '{}'), coalesce(array_agg(x.flow ORDER BY x.share, x.o), '{}')
  INTO served, served_flow
  FROM unnest(flow_lines, flow_shares, flow_flows) WITH ORDINALITY x (line, share, flow, o)
  WHERE x.line = of_route # of_lane;
  -- Find each tenant's flows, starting after the one served last.
  IF m = 1 THEN
    SELECT array_agg(c.share ORDER BY c.o), array_agg(c.flow ORDER BY c.o),
           array_agg(c.head < c.flow OR (
             SELECT s.flow FROM redrive.delivery_state s
             WHERE s.disposition = 0 AND s.hold = 0 AND s.stage = 0 AND s.route = of_route AND s.lane = of_lane
               AND s.share = c.share AND s.flow > c.flow
             ORDER BY s.flow LIMIT 1) IS NOT NULL ORDER BY c.o)
    INTO f_share, f_flow, f_several
    FROM (
      SELECT t.o, t.share, t.head, CASE WHEN t.after IS NULL THEN t.head ELSE coalesce(
               (SELECT s.flow FROM redrive.delivery_state s
                WHERE s.disposition = 0 AND s.hold = 0 AND s.stage = 0 AND s.route = of_route AND s.lane = of_lane
                  AND s.share = t.share AND s.flow > t.after
                ORDER BY s.flow LIMIT 1), t.head) END AS flow
      FROM (SELECT t.o, t.share, t.head, CASE WHEN served[width_bucket(t.share, served)] = t.share
                                              THEN served_flow[width_bucket(t.share, served)] END AS after
            FROM unnest(shares, f_flow) WITH ORDINALITY t (share, head, o) OFFSET 0) t) c;
    some_left := true = ANY (f_several);
  ELSE
    -- Fetch one extra flow to detect whether more remain.
    SELECT array_agg(c.share ORDER BY c.o, c.n), array_agg(c.flow ORDER BY c.o, c.n),
           array_agg(c.width > 1 ORDER BY c.o, c.n), bool_or(c.width > m)
    INTO f_share, f_flow, f_several, some_left
    FROM (
      SELECT t.o, t.share, f.flow, row_number() OVER (PARTITION BY t.o ORDER BY f.n) AS n,
             count(*) OVER (PARTITION BY t.o) AS width
      FROM (SELECT t.o, t.share, CASE WHEN served[width_bucket(t.share, served)] = t.share
                                      THEN served_flow[width_bucket(t.share, served)] END AS after
            FROM unnest(shares) WITH ORDINALITY t (share, o) OFFSET 0) t
      CROSS JOIN LATERAL (
        (WITH RECURSIVE f (flow, n) AS (
          (SELECT s.flow, 1 FROM redrive.delivery_state s
           WHERE s.disposition = 0 AND s.hold = 0 AND s.stage = 0 AND s.route = of_route AND s.lane = of_lane
             AND s.share = t.share AND s.flow > coalesce(t.after, -1)
           ORDER BY s.flow LIMIT 1)
          UNION ALL
          SELECT (SELECT s.flow FROM redrive.delivery_state s
                  WHERE s.disposition = 0 AND s.hold = 0 AND s.stage = 0 AND s.route = of_route AND s.lane = of_lane
                    AND s.share = t.share AND s.flow > f.flow
                  ORDER BY s.flow LIMIT 1), f.n + 1
          FROM f WHERE f.flow IS NOT NULL AND f.n <= m)
        SELECT f.flow, f.n FROM f WHERE f.flow IS NOT NULL)
        UNION ALL
        (WITH RECURSIVE f (flow, n) AS (
          (SELECT s.flow, 1000 FROM redrive.delivery_state s
           WHERE s.disposition = 0 AND s.hold = 0 AND s.stage = 0 AND s.route = of_route AND s.lane = of_lane
             AND s.share = t.share AND s.flow <= t.after
           ORDER BY s.flow LIMIT 1)
          UNION ALL
          SELECT (SELECT s.flow FROM redrive.delivery_state s
                  WHERE s.disposition = 0 AND s.hold = 0 AND s.stage = 0 AND s.route = of_route AND s.lane = of_lane
                    AND s.share = t.share AND s.flow > f.flow AND s.flow <= t.after
                  ORDER BY s.flow LIMIT 1), f.n + 1
          FROM f WHERE f.flow IS NOT NULL AND f.n <= 1000 + m)
        SELECT f.flow, f.n FROM f WHERE f.flow IS NOT NULL)
        LIMIT m + 1) f
    ) c
    WHERE c.n <= m;
  END IF;
END
$$;


CREATE FUNCTION redrive.unpark_1(f record, amount integer, expires_after bigint) RETURNS integer
    LANGUAGE plpgsql
    AS $$
DECLARE
  places constant tid[] := ARRAY(
    SELECT s.ctid FROM redrive.delivery_state s
    WHERE s.disposition = 0 AND s.parked AND s.route = f.route AND s.lane = f.lane AND s.share = f.share
      AND s.flow = f.flow AND s.deadline_at > expires_after
    ORDER BY s.priority, s.available_at, s.seq LIMIT amount FOR UPDATE SKIP LOCKED);
BEGIN
  UPDATE redrive.delivery_state s SET stage = 0, parked = false WHERE s.ctid = ANY (places);
  RETURN cardinality(places);
END
$$;


CREATE FUNCTION redrive.unpark_quotas_1(of_lane integer, flows bigint[], quotas integer[], now_us bigint) RETURNS boolean
    LANGUAGE plpgsql
    AS $$
DECLARE
  f     record;
  quota int;
BEGIN
  FOR f IN SELECT x.* FROM redrive.parked_flow x WHERE x.flow = ANY (flows) AND x.lane + 0 = of_lane LOOP
    quota := quotas[array_position(flows, f.flow)];
    IF quota > 0 AND redrive.unpark_1(f, quota, now_us) < quota THEN
      -- The flow may leave the ready queue: it is empty, or its other deliveries are locked or expired.
      INSERT INTO redrive.parking_wakeup (target) VALUES (f.flow) ON CONFLICT DO NOTHING;
    END IF;
  END LOOP;
  RETURN FOUND;
END
$$;


CREATE FUNCTION redrive.unstored_policies_1(policies text) RETURNS text
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET plan_cache_mode TO 'force_generic_plan'
    AS $$
DECLARE
  unstored json;
  policy   record;
BEGIN
  SELECT json_object_agg(p.key, p.value) INTO unstored FROM json_each_text(policies::json) p
  WHERE (SELECT s.version FROM redrive.policy s WHERE s.version = p.key::bigint) IS NULL;
  IF unstored IS NULL OR current_setting('transaction_isolation') = 'read committed' THEN
    RETURN coalesce(unstored::text, '{}');
  END IF;
  FOR policy IN SELECT p.key::bigint AS version, p.value AS spec FROM json_each_text(unstored) p ORDER BY 1 LOOP
    BEGIN
      INSERT INTO redrive.policy (version, spec) VALUES (policy.version, policy.spec) ON CONFLICT DO NOTHING;
    EXCEPTION WHEN serialization_failure THEN
      NULL;  -- it was stored after this transaction's snapshot
    END;
  END LOOP;
  RETURN '{}';
END
$$;


CREATE FUNCTION redrive.utf8(value text) RETURNS bytea
    LANGUAGE sql IMMUTABLE STRICT PARALLEL SAFE
    AS $$
  SELECT decode(replace(value COLLATE "C", chr(92), chr(92) || chr(92)), 'escape')
$$;


CREATE FUNCTION redrive.waiting_1(of_routes bigint[], of_shares bigint[], of_flows bigint[], most bigint) RETURNS bigint
    LANGUAGE plpgsql STABLE
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_sort TO 'off'
    SET enable_incremental_sort TO 'off'
    SET enable_hashjoin TO 'off'
    SET enable_mergejoin TO 'off'
    SET plan_cache_mode TO 'force_generic_plan'
    SET jit TO 'off'
    AS $$
DECLARE
  found bigint;
  webhook_route constant bigint := 6719790070643480654;
BEGIN
  IF of_routes IS NULL THEN
    of_routes := ARRAY(
      WITH RECURSIVE r (route) AS (
        SELECT least((SELECT s.route FROM redrive.delivery_state s
                      WHERE s.disposition = 0 AND s.hold = 0 AND s.stage = 0 ORDER BY s.route, s.lane, s.share LIMIT 1),
                     (SELECT s.route FROM redrive.delivery_state s
                      WHERE s.disposition = 0 AND (s.stage <> 0 OR s.hold <> 0) ORDER BY s.route, s.share LIMIT 1))
        UNION ALL
        SELECT least((SELECT s.route FROM redrive.delivery_state s
                      WHERE s.disposition = 0 AND s.hold = 0 AND s.stage = 0 AND s.route > r.route
                      ORDER BY s.route, s.lane, s.share LIMIT 1),
                     (SELECT s.route FROM redrive.delivery_state s
                      WHERE s.disposition = 0 AND (s.stage <> 0 OR s.hold <> 0) AND s.route > r.route
                      ORDER BY s.route, s.share LIMIT 1))
        FROM r WHERE r.route IS NOT NULL
      )
      SELECT r.route FROM r WHERE r.route IS NOT NULL);
  END IF;
  IF of_flows IS NOT NULL THEN
    SELECT count(*) INTO found FROM (
      SELECT x.one FROM unnest(of_routes) r CROSS JOIN unnest(of_shares) h CROSS JOIN unnest(of_flows) f
      CROSS JOIN generate_series(0, 2) l CROSS JOIN LATERAL (
        SELECT 1 AS one FROM redrive.delivery_state s
        WHERE s.disposition = 0 AND s.hold = 0 AND s.stage = 0 AND s.route = r AND s.lane = l::smallint AND s.share = h
          AND s.flow >= f AND s.flow <= f ORDER BY s.flow, s.priority LIMIT most) x
      UNION ALL
      SELECT x.one FROM unnest(of_routes) r CROSS JOIN unnest(of_shares) h CROSS JOIN unnest(of_flows) f
      CROSS JOIN LATERAL (
        SELECT 1 AS one FROM redrive.delivery_state s
        WHERE s.disposition = 0 AND (s.stage <> 0 OR s.hold <> 0) AND s.route = r AND s.share = h
          AND s.flow >= f AND s.flow <= f ORDER BY s.flow LIMIT most) x
      LIMIT most) w;
  ELSIF of_shares IS NOT NULL THEN
    SELECT count(*) INTO found FROM (
      SELECT x.one FROM unnest(of_routes) r CROSS JOIN unnest(of_shares) h
      CROSS JOIN generate_series(0, 2) l CROSS JOIN LATERAL (
        SELECT 1 AS one FROM redrive.delivery_state s
        WHERE s.disposition = 0 AND s.hold = 0 AND s.stage = 0 AND s.route = r AND s.lane = l::smallint
          AND s.share >= h AND s.share <= h ORDER BY s.share, s.flow LIMIT most) x
      UNION ALL
      SELECT x.one FROM unnest(array_remove(of_routes, webhook_route)) r
      CROSS JOIN unnest(of_shares) h CROSS JOIN LATERAL (
        SELECT 1 AS one FROM redrive.delivery_state s
        WHERE s.disposition = 0 AND (s.stage <> 0 OR s.hold <> 0) AND s.route = r
          AND s.share >= h AND s.share <= h ORDER BY s.share, s.flow LIMIT most) x
      LIMIT most) w;
  ELSE
    SELECT count(*) INTO found FROM (
      SELECT x.one FROM unnest(of_routes) r CROSS JOIN LATERAL (
        SELECT 1 AS one FROM redrive.delivery_state s
        WHERE s.disposition = 0 AND s.hold = 0 AND s.stage = 0 AND s.route >= r AND s.route <= r
        ORDER BY s.route, s.lane, s.share LIMIT most) x
      UNION ALL
      SELECT x.one FROM unnest(array_remove(of_routes, webhook_route)) r CROSS JOIN LATERAL (
        SELECT 1 AS one FROM redrive.delivery_state s
        WHERE s.disposition = 0 AND (s.stage <> 0 OR s.hold <> 0) AND s.route >= r AND s.route <= r
        ORDER BY s.route, s.share LIMIT most) x
      LIMIT most) w;
  END IF;
  RETURN found;
END
$$;


CREATE FUNCTION redrive.wake() RETURNS integer
    LANGUAGE sql STABLE
    AS $$
  SELECT CASE WHEN current_setting('redrive.notify', true) = 'on' THEN 2 ELSE 0 END
$$;


CREATE FUNCTION redrive.wake_1(now_us bigint) RETURNS bigint
    LANGUAGE plpgsql
    AS $$
DECLARE
  due tid[] := ARRAY(SELECT s.ctid FROM redrive.delivery_state s
                     WHERE s.disposition = 0 AND s.hold = 0 AND s.stage + 0 = 1 AND s.parked IS NOT TRUE
                       AND s.available_at <= now_us
                     ORDER BY s.available_at, s.seq LIMIT 1000 FOR UPDATE SKIP LOCKED);
BEGIN
  UPDATE redrive.delivery_state s SET stage = 0
  WHERE s.ctid = ANY (due) AND s.disposition + 0 = 0 AND s.hold = 0 AND s.stage = 1;
  RETURN redrive.next_wake_1();
END
$$;


CREATE FUNCTION redrive.wake_for_delivery() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET enable_seqscan TO 'off'
    SET enable_hashjoin TO 'off'
    SET enable_mergejoin TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET plan_cache_mode TO 'force_generic_plan'
    AS $$
BEGIN
  IF NEW.parked IS NOT NULL THEN
    UPDATE redrive.delivery_state s SET parked = NULL WHERE s.seq = NEW.seq AND NEW.disposition <= 1;
    INSERT INTO redrive.parking_wakeup (target) VALUES (NEW.flow) ON CONFLICT DO NOTHING;
  ELSIF current_setting('transaction_isolation') <> 'read committed'   -- an older snapshot may miss a parked flow
        OR (SELECT min(f.scope) FROM redrive.parked_flow f) IS NOT NULL THEN
    INSERT INTO redrive.parking_wakeup (target)
    SELECT redrive.scope_key(g.kind, g.name)
    FROM redrive.delivery d CROSS JOIN LATERAL redrive.gates_of_1(d.handler, d.destination, d.tenant) g
    WHERE d.seq = NEW.seq AND g.concurrency IS NOT NULL
      AND (current_setting('transaction_isolation') <> 'read committed'
           OR (SELECT true FROM redrive.parked_flow f WHERE f.scope = redrive.scope_key(g.kind, g.name) LIMIT 1))
    ON CONFLICT DO NOTHING;
  END IF;
  RETURN NULL;
END
$$;


CREATE FUNCTION redrive.wake_for_scope() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
BEGIN
  IF TG_TABLE_NAME = 'gate' THEN
    INSERT INTO redrive.parking_wakeup (target) VALUES (redrive.scope_key(OLD.kind, OLD.name)) ON CONFLICT DO NOTHING;
  ELSE
    INSERT INTO redrive.parking_wakeup (target) VALUES (redrive.scope_key(4, OLD.credential)) ON CONFLICT DO NOTHING;
  END IF;
  RETURN NULL;
END
$$;


CREATE FUNCTION redrive.wake_parked_1(of_routes bigint[], now_us bigint) RETURNS record
    LANGUAGE plpgsql
    AS $$
DECLARE
  parking record := redrive.parking_summary_1(of_routes);
BEGIN
  IF parking.woken_at IS NOT NULL OR parking.check_at <= now_us THEN
    PERFORM redrive.check_parked_1(of_routes, now_us);
    parking := redrive.parking_summary_1(of_routes);
  END IF;
  RETURN parking;
END
$$;


CREATE FUNCTION redrive.watch_permits_1(g redrive.gate) RETURNS boolean
    LANGUAGE plpgsql
    AS $$
DECLARE
  holders constant bigint[] := ARRAY(
    SELECT s.seq FROM redrive.permit p CROSS JOIN LATERAL (
      SELECT s.seq FROM redrive.delivery_state s WHERE s.seq = p.seq AND s.fence = p.fence AND s.disposition + 0 = 1
      FOR UPDATE SKIP LOCKED) s
    WHERE p.gate = g.gate AND p.given_away = 0);
BEGIN
  -- Most leases are marked when granted, because an update would fail a handler's REPEATABLE READ transaction.
  UPDATE redrive.delivery_state s SET limited = true WHERE s.seq = ANY (holders) AND s.limited IS NOT TRUE;
  RETURN cardinality(holders) >= g.concurrency;
END
$$;


CREATE FUNCTION redrive.webhook_delivery_id(tenant text, event_id bytea, destination text) RETURNS bytea
    LANGUAGE sql IMMUTABLE PARALLEL SAFE
    AS $$
  SELECT redrive.derive('delivery', redrive.item('s', decode('776562686f6f6b', 'hex')) ||
    redrive.item('s', redrive.utf8(tenant)) ||
    decode('6c', 'hex') || int8send(18 + octet_length(event_id)::bigint + octet_length(destination)) ||
    redrive.item('b', event_id) || redrive.item('s', redrive.utf8(destination)))
$$;


CREATE FUNCTION redrive.webhooks_aside_1(of_tenant text, of_share bigint, most bigint) RETURNS bigint
    LANGUAGE plpgsql STABLE
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_sort TO 'off'
    SET enable_incremental_sort TO 'off'
    SET enable_hashjoin TO 'off'
    SET enable_mergejoin TO 'off'
    SET plan_cache_mode TO 'force_generic_plan'
    SET jit TO 'off'
    AS $$
BEGIN
  RETURN (
    WITH staff_disabled AS NOT MATERIALIZED (
      SELECT destination_id, tenant FROM redrive.destination
      WHERE enabled = 0 AND strpos(name, '~') = 0 AND strpos(settings, '"stored:secret-') = 0
    )
    SELECT count(*) FROM (
      (SELECT 1 FROM redrive.delivery_state
       WHERE route + 0 = 6719790070643480654 AND disposition = 0 AND (stage <> 0 OR hold <> 0) AND hold <> 1
         AND share BETWEEN coalesce(of_share, 0) AND coalesce(of_share, 9223372036854775807)
       ORDER BY share LIMIT most)
      UNION ALL
      SELECT x.one
      FROM (SELECT redrive.flow_of('webhook', 1, d.destination_id, d.tenant) AS flow
            FROM (SELECT * FROM staff_disabled WHERE of_tenant IS NULL
                  UNION ALL
                  SELECT * FROM staff_disabled WHERE tenant = of_tenant) d OFFSET 0) f
      CROSS JOIN LATERAL (
        SELECT 1 AS one FROM redrive.delivery_state s
        WHERE s.hold <> 0 AND s.hold + 0 = 1 AND s.flow = f.flow LIMIT most) x
      LIMIT most) w);
END
$$;


CREATE FUNCTION redrive.with_event_options(head text, delay interval, at timestamp with time zone, version json, target text, place text) RETURNS text
    LANGUAGE plpgsql
    AS $_$
DECLARE
  digits    CONSTANT text := nullif(redrive.bare(version), 'null');
  target_id text;
BEGIN
  IF delay IS NULL AND at IS NULL AND digits IS NULL AND target IS NULL THEN
    RETURN head;
  ELSIF digits COLLATE "C" !~ '^[1-9][0-9]{0,4}$' OR lpad(digits, 5, '0') COLLATE "C" > '32767' THEN
    PERFORM redrive.bad_input(place || 'version must be an integer from 1 to 32767');
  END IF;
  IF target IS NOT NULL THEN
    PERFORM redrive.check_label(target, place || 'destination');
    SELECT coalesce(
  (SELECT destination_id FROM redrive.destination WHERE destination_id = (target)::text AND tenant || '' = (head::json ->> 'tenant')::text),
  (SELECT destination_id FROM redrive.destination WHERE tenant = (head::json ->> 'tenant')::text AND name = (target)::text)) INTO target_id;
    IF target_id IS NULL THEN
      PERFORM redrive.bad_input(format('%sdestination must be the name or ID of a destination of tenant %s, not %s',
                                        place, head::json -> 'tenant', to_json(target)));
    END IF;
  END IF;
  RETURN (SELECT head::jsonb || jsonb_build_object('payload_version', digits::integer, 'delay', t.wait, 'due', t.due,
                                                   'target', target_id)
          FROM redrive.timing_of(delay, at, place) AS t);
END
$_$;


CREATE FUNCTION redrive.without_nul(value json, what text, OUT safe json, OUT hidden text) RETURNS record
    LANGUAGE plpgsql IMMUTABLE
    AS $$
DECLARE
  slash text := chr(92);
  plain text := value::text;
BEGIN
  safe := value;
  hidden := '';
  IF strpos(plain, slash || 'u') = 0 THEN
    RETURN;
  END IF;
  -- From here on every backslash begins an escape.
  plain := replace(plain, slash || slash, slash || 'u005c');
  IF plain ~* replace('@@ud[89ab]..(?!@@ud[c-f])|(?<!@@ud[89ab]..)@@ud[c-f]', '@', slash) THEN
    PERFORM redrive.bad_input(what || ' contains a lone surrogate, which is invalid Unicode', 'send valid Unicode');
  END IF;
  IF strpos(plain, slash || 'u0000') > 0 THEN
    hidden := encode(sha256(redrive.utf8(plain)), 'hex');
    safe := replace(plain, slash || 'u0000', hidden)::json;
  END IF;
END
$$;


CREATE FUNCTION redrive.write_jobs_1(parts json, payloads bytea) RETURNS json
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET plan_cache_mode TO 'force_generic_plan'
    SET jit TO 'off'
    AS $$
DECLARE
  results   json;
  new_seqs  bigint[];
  orderings jsonb[];
BEGIN
  SELECT json_agg(json_build_array(ord, seq, decided, info, state, id, replaced, origin) ORDER BY ord),
         array_agg(seq ORDER BY ord) FILTER (WHERE decided = 'created' AND seq > 0 AND ordering <> 'null'),
         array_agg(ordering ORDER BY ord) FILTER (WHERE decided = 'created' AND seq > 0 AND ordering <> 'null')
  INTO results, new_seqs, orderings
  FROM redrive.write_parts_1(parts, payloads);
  PERFORM redrive.enrol_new_1(new_seqs, orderings);
  RETURN coalesce(results, '[]');
END
$$;


CREATE FUNCTION redrive.write_parts_1(parts json, payloads bytea) RETURNS TABLE(ord integer, seq bigint, decided text, info text, state smallint, id text, ordering jsonb, replaced text, origin bigint)
    LANGUAGE plpgsql
    AS $$
DECLARE
  part       jsonb;
  merged     record;
  key_id     text;
  unenrolled jsonb;  -- by seq, the ordering of each job of the current key that this call has created
  origins    jsonb;  -- by seq, the origin of each of those jobs
BEGIN
  FOR part IN SELECT json_array_elements(parts)::jsonb LOOP
    IF part -> 'merge' IS NULL THEN
      RETURN QUERY SELECT s.*, NULL::text, s.seq FROM redrive.store_part_1(part, payloads) s;
      CONTINUE;
    END IF;
    IF key_id IS DISTINCT FROM part #>> '{merge, key_id}' THEN
      key_id := part #>> '{merge, key_id}';
      unenrolled := '{}';
      origins := '{}';
    END IF;
    merged := redrive.merge_job_1(part, payloads, unenrolled);
    origin := coalesce((origins ->> merged.matched_seq::text)::bigint, merged.matched_seq);
    IF merged.decided = 'created' THEN
      unenrolled := unenrolled - merged.matched_seq::text || jsonb_build_object(merged.seq, merged.ordering);
      origins := origins - merged.matched_seq::text || jsonb_build_object(merged.seq, origin);
    END IF;
    RETURN QUERY SELECT merged.ord, merged.seq, merged.decided, merged.info, merged.state, merged.id, merged.ordering,
                        merged.replaced, origin;
  END LOOP;
END
$$;


CREATE TABLE redrive.alert_group (
    name text NOT NULL,
    state text NOT NULL,
    notice text,
    notice_seq bigint
);


CREATE TABLE redrive.attempt (
    seq bigint NOT NULL,
    fence bigint NOT NULL,
    started_at bigint NOT NULL,
    ended_at bigint NOT NULL,
    duration bigint NOT NULL,
    retry_after bigint,
    next_at bigint,
    generation integer NOT NULL,
    number integer NOT NULL,
    worker integer,
    status integer,
    deferrals integer DEFAULT 0 NOT NULL,
    flags integer DEFAULT 0 NOT NULL,
    outcome text NOT NULL,
    category text NOT NULL,
    excerpt text,
    location text,
    message text,
    stack bigint,
    CONSTRAINT attempt_number_check CHECK ((number >= 1))
);


CREATE TABLE redrive.audit (
    audit bigint NOT NULL,
    at bigint NOT NULL,
    actor text NOT NULL,
    action text NOT NULL,
    target text NOT NULL,
    reason text,
    before text,
    after text,
    digest bytea NOT NULL,
    role text,
    source text,
    tenant text
);


CREATE TABLE redrive.batch (
    batch bigint NOT NULL,
    batch_id bytea NOT NULL,
    tenant text NOT NULL,
    key text,
    handler text,
    digest bytea NOT NULL,
    created_at bigint NOT NULL,
    completed_at bigint,
    succeeded_at bigint,
    cancelled_at bigint,
    cancelled_by text,
    cancel_reason text,
    closed_at bigint,
    counts text,
    purged_at bigint,
    CONSTRAINT batch_batch_id_check CHECK ((length(batch_id) = 16))
);


ALTER TABLE redrive.batch ALTER COLUMN batch ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME redrive.batch_batch_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);


CREATE TABLE redrive.batch_callback (
    batch bigint NOT NULL,
    name text NOT NULL,
    handler text NOT NULL,
    request text,
    enqueued_at bigint,
    seq bigint,
    delivery_id bytea,
    CONSTRAINT batch_callback_name_check CHECK ((name = ANY (ARRAY['on_success'::text, 'on_complete'::text])))
);


CREATE TABLE redrive.batch_member (
    batch bigint NOT NULL,
    member bigint NOT NULL,
    seq bigint NOT NULL,
    delivery_id bytea NOT NULL,
    handler text NOT NULL,
    disposition smallint,
    value text,
    omitted text,
    is_shared smallint
);


ALTER TABLE redrive.batch_member ALTER COLUMN member ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME redrive.batch_member_member_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);


CREATE TABLE redrive.batch_watch (
    batch bigint NOT NULL,
    awaits smallint NOT NULL,
    seq bigint NOT NULL,
    armed_seq bigint
);


CREATE TABLE redrive.breaker_window (
    destination text NOT NULL,
    from_at bigint NOT NULL,
    succeeded integer NOT NULL,
    failed integer NOT NULL
)
WITH (fillfactor='50');


CREATE TABLE redrive.dead_letter (
    dead_letter bigint NOT NULL,
    seq bigint NOT NULL,
    generation integer NOT NULL,
    attempts integer NOT NULL,
    first_at bigint,
    last_at bigint,
    policy_version bigint NOT NULL,
    died_at bigint NOT NULL,
    ambiguous smallint NOT NULL,
    state text DEFAULT 'open'::text NOT NULL,
    handler text NOT NULL,
    tenant text NOT NULL,
    scope text,
    destination text NOT NULL,
    cause text NOT NULL,
    category text NOT NULL,
    CONSTRAINT dead_letter_state_check CHECK ((state = ANY (ARRAY['open'::text, 'redriven'::text, 'discarded'::text])))
);


ALTER TABLE redrive.dead_letter ALTER COLUMN dead_letter ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME redrive.dead_letter_dead_letter_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);


CREATE TABLE redrive.delivery (
    seq bigint NOT NULL,
    event_seq bigint,
    policy_version bigint NOT NULL,
    deadline_at bigint NOT NULL,
    first_queued_at bigint NOT NULL,
    first_due_at bigint NOT NULL,
    max_attempts integer NOT NULL,
    envelope_version integer NOT NULL,
    first_hold smallint DEFAULT 0 NOT NULL,
    delivery_id bytea NOT NULL,
    payload_hash bytea NOT NULL,
    handler text NOT NULL,
    tenant text NOT NULL,
    scope text,
    destination text NOT NULL,
    key text NOT NULL,
    content_type text NOT NULL,
    payload bytea,
    parent bytea,
    if_pending text,
    CONSTRAINT delivery_check CHECK (((event_seq IS NULL) <> (payload IS NULL)))
);


CREATE SEQUENCE redrive.delivery_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1;


CREATE TABLE redrive.delivery_state (
    seq bigint NOT NULL,
    route bigint NOT NULL,
    flow bigint NOT NULL,
    deadline_at bigint NOT NULL,
    available_at bigint NOT NULL,
    fence bigint NOT NULL,
    leased_until bigint,
    started_at bigint,
    leased_by integer,
    generation integer NOT NULL,
    attempt integer NOT NULL,
    max_attempts integer NOT NULL,
    deferrals integer DEFAULT 0 NOT NULL,
    own_faults integer DEFAULT 0 NOT NULL,
    lane smallint NOT NULL,
    priority smallint NOT NULL,
    disposition smallint NOT NULL,
    hold smallint DEFAULT 0 NOT NULL,
    ambiguous smallint DEFAULT 0 NOT NULL,
    cancel_requested smallint DEFAULT 0 NOT NULL,
    last_category text,
    share bigint DEFAULT 0 NOT NULL,
    stage smallint DEFAULT 0 NOT NULL,
    blocked_us bigint,
    blocked_at bigint,
    is_watched smallint,
    parked boolean,
    limited boolean,
    CONSTRAINT delivery_state_sound CHECK (((attempt >= 0) AND (attempt <= max_attempts) AND ((max_attempts >= 1) AND (max_attempts <= 1000)) AND ((disposition <> 0) OR (attempt < max_attempts)) AND
CASE
    WHEN (disposition = 1) THEN ((attempt >= 1) AND (leased_by IS NOT NULL) AND (leased_until IS NOT NULL) AND (started_at IS NOT NULL))
    ELSE ((leased_by IS NULL) AND (leased_until IS NULL) AND (started_at IS NULL))
END AND ((disposition >= 0) AND (disposition <= 5)) AND (fence >= 0) AND (generation >= 0) AND ((lane >= 0) AND (lane <= 2)) AND ((priority >= 0) AND (priority <= 3)) AND (ambiguous = ANY (ARRAY[0, 1])) AND (cancel_requested = ANY (ARRAY[0, 1]))))
)
WITH (fillfactor='60', autovacuum_vacuum_scale_factor='0.02', autovacuum_vacuum_threshold='1000', autovacuum_analyze_scale_factor='0.05', autovacuum_vacuum_cost_delay='1');


CREATE TABLE redrive.destination (
    destination_id text NOT NULL,
    tenant text NOT NULL,
    name text NOT NULL,
    scope text,
    url text NOT NULL,
    enabled smallint NOT NULL,
    settings text NOT NULL,
    disabled_at bigint,
    disabled_why text,
    created_at bigint NOT NULL,
    updated_at bigint NOT NULL,
    policy_version bigint,
    max_attempts integer,
    max_age bigint,
    credential text,
    announced_at bigint,
    probe_at bigint,
    probe_seq bigint,
    CONSTRAINT destination_enabled_check CHECK ((enabled = ANY (ARRAY[0, 1])))
);


CREATE TABLE redrive.endpoint_quota (
    tenant text NOT NULL,
    action text NOT NULL,
    full_at_ns bigint NOT NULL
);


CREATE TABLE redrive.endpoint_template (
    one smallint NOT NULL,
    spec text NOT NULL,
    CONSTRAINT endpoint_template_one_check CHECK ((one = 1))
);


CREATE TABLE redrive.error_stack (
    stack bigint NOT NULL,
    seq bigint NOT NULL,
    used_at bigint NOT NULL,
    frames text NOT NULL
);


CREATE TABLE redrive.event (
    event_seq bigint NOT NULL,
    accepted_at bigint NOT NULL,
    occurred_at bigint,
    purged_at bigint,
    envelope_version integer NOT NULL,
    fan_out integer NOT NULL,
    event_id bytea NOT NULL,
    event_key text NOT NULL,
    event_type text NOT NULL,
    tenant text NOT NULL,
    scope text,
    content_type text NOT NULL,
    payload_hash bytea NOT NULL,
    payload bytea NOT NULL,
    destination text,
    payload_version integer,
    delayed_until bigint,
    CONSTRAINT event_event_id_check CHECK ((length(event_id) = 16))
);


CREATE TABLE redrive.event_schema (
    event_type text NOT NULL,
    schema text NOT NULL,
    updated_at bigint NOT NULL
);


CREATE SEQUENCE redrive.event_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1;


CREATE TABLE redrive.failure_snapshot (
    part text NOT NULL,
    computed_at bigint NOT NULL,
    expires_at bigint NOT NULL,
    body text NOT NULL
);


CREATE TABLE redrive.failure_streak (
    destination_id text NOT NULL,
    first_at bigint NOT NULL,
    last_at bigint NOT NULL,
    failures bigint NOT NULL
);


CREATE TABLE redrive.foreign_letter (
    seq bigint NOT NULL,
    queue text NOT NULL,
    origin text NOT NULL,
    foreign_id text NOT NULL,
    ordinal bigint NOT NULL,
    job_id text,
    body_hash text NOT NULL,
    reason text NOT NULL,
    task text,
    expires_at bigint,
    parent bigint,
    replays bigint NOT NULL,
    key text,
    task_key text
);


CREATE TABLE redrive.foreign_queue (
    queue text NOT NULL,
    source text NOT NULL,
    origin text NOT NULL,
    idempotent bigint NOT NULL,
    watch_us bigint NOT NULL,
    depth bigint,
    checked_at bigint NOT NULL,
    drained_at bigint DEFAULT 0 NOT NULL,
    stopped text,
    watch_clocks text,
    stalls text,
    observed_at bigint
);


CREATE TABLE redrive.foreign_task (
    task_key text NOT NULL,
    failed_at bigint NOT NULL,
    owed_since bigint NOT NULL,
    succeeded_at bigint NOT NULL,
    started_at bigint NOT NULL,
    returns_by bigint NOT NULL,
    updated_at bigint NOT NULL
);


CREATE TABLE redrive.gate_event (
    gate_event bigint NOT NULL,
    at bigint NOT NULL,
    until_at bigint,
    kind smallint NOT NULL,
    name text NOT NULL,
    what text NOT NULL,
    why text NOT NULL
);


ALTER TABLE redrive.gate_event ALTER COLUMN gate_event ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME redrive.gate_event_gate_event_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);


ALTER TABLE redrive.gate ALTER COLUMN gate ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME redrive.gate_gate_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);


CREATE TABLE redrive.generation (
    seq bigint NOT NULL,
    generation integer NOT NULL,
    parent integer NOT NULL,
    max_attempts integer NOT NULL,
    deadline_at bigint NOT NULL,
    policy_version bigint NOT NULL,
    redrive_item bigint,
    opened_at bigint NOT NULL,
    replay_id bytea NOT NULL,
    CONSTRAINT generation_generation_check CHECK ((generation >= 1))
);


CREATE TABLE redrive.handler (
    handler text NOT NULL,
    envelope_version integer NOT NULL,
    policy_version bigint NOT NULL,
    max_attempts integer NOT NULL,
    max_age bigint NOT NULL,
    updated_at bigint NOT NULL
);


CREATE TABLE redrive.handler_period (
    minutes integer NOT NULL,
    start_at bigint NOT NULL,
    handler text NOT NULL,
    shard smallint NOT NULL,
    succeeded bigint NOT NULL,
    failed bigint NOT NULL,
    timed bigint NOT NULL,
    duration bigint NOT NULL,
    histogram jsonb NOT NULL,
    categories jsonb NOT NULL
)
WITH (fillfactor='70');


CREATE TABLE redrive.idempotent_handler (
    handler text NOT NULL,
    first_worker integer NOT NULL
);


CREATE TABLE redrive.identity (
    seq bigint NOT NULL,
    first_seen bigint NOT NULL,
    purged_at bigint,
    delivery_id bytea NOT NULL,
    payload_hash bytea NOT NULL,
    CONSTRAINT identity_delivery_id_check CHECK ((length(delivery_id) = 16))
);


CREATE TABLE redrive.job_occurrence (
    schedule text NOT NULL,
    due_at bigint NOT NULL,
    decision text NOT NULL,
    decided_at bigint NOT NULL,
    seq bigint,
    actor text,
    CONSTRAINT job_occurrence_check CHECK (((decision = 'run'::text) = (seq IS NOT NULL))),
    CONSTRAINT job_occurrence_decision_check CHECK ((decision = ANY (ARRAY['run'::text, 'requested'::text, 'superseded'::text, 'outside_window'::text, 'overlap_skipped'::text, 'paused'::text, 'edited'::text])))
);


CREATE TABLE redrive.job_options (
    seq bigint NOT NULL,
    pool text,
    options text NOT NULL
);


CREATE TABLE redrive.job_progress (
    seq bigint NOT NULL,
    fence bigint NOT NULL,
    revision bigint NOT NULL,
    done bigint NOT NULL,
    total bigint,
    message text NOT NULL
);


CREATE TABLE redrive.job_result (
    seq bigint NOT NULL,
    value text,
    omitted text,
    CONSTRAINT job_result_check CHECK (((value IS NULL) <> (omitted IS NULL)))
);


CREATE TABLE redrive.job_schedule (
    name text NOT NULL,
    timing text NOT NULL,
    handler text NOT NULL,
    worker integer NOT NULL,
    decided_at bigint NOT NULL,
    next_at bigint NOT NULL,
    run_seq bigint,
    paused_at bigint,
    paused_by text,
    paused_why text,
    CONSTRAINT job_schedule_check CHECK (((paused_at IS NULL) = (paused_by IS NULL)))
);


CREATE TABLE redrive.ledger (
    one smallint DEFAULT 1 NOT NULL,
    environment text NOT NULL,
    created_at bigint NOT NULL,
    registry bigint DEFAULT 0 NOT NULL,
    CONSTRAINT ledger_one_check CHECK ((one = 1))
);


CREATE TABLE redrive.ledger_feature (
    feature text NOT NULL,
    writer bigint NOT NULL,
    release text NOT NULL,
    release_rank bigint NOT NULL
);


CREATE TABLE redrive.maintenance (
    job text NOT NULL,
    ran_at bigint NOT NULL
);


CREATE TABLE redrive.managed_endpoint (
    destination_id text NOT NULL,
    description text NOT NULL,
    url_credentials smallint NOT NULL,
    own_signatures smallint NOT NULL,
    template text NOT NULL,
    last_notice text DEFAULT 'recovered'::text NOT NULL,
    notified_blocker bigint,
    CONSTRAINT managed_endpoint_last_notice_check CHECK ((last_notice = ANY (ARRAY['failing'::text, 'disabled'::text, 'recovered'::text]))),
    CONSTRAINT managed_endpoint_own_signatures_check CHECK ((own_signatures = ANY (ARRAY[0, 1]))),
    CONSTRAINT managed_endpoint_url_credentials_check CHECK ((url_credentials = ANY (ARRAY[0, 1])))
);


CREATE TABLE redrive.operator_token (
    operator_token bigint NOT NULL,
    token_id text NOT NULL,
    kind text NOT NULL,
    digest bytea NOT NULL,
    actor text NOT NULL,
    role text NOT NULL,
    tenants text,
    created_at bigint NOT NULL,
    created_by text NOT NULL,
    expires_at bigint NOT NULL,
    parent bigint,
    ended_at bigint,
    ended_by text,
    event_types text,
    CONSTRAINT operator_token_kind_check CHECK ((kind = ANY (ARRAY['token'::text, 'link'::text, 'session'::text]))),
    CONSTRAINT operator_token_role_check CHECK ((role = ANY (ARRAY['customer'::text, 'viewer'::text, 'operator'::text, 'approver'::text, 'admin'::text])))
);


ALTER TABLE redrive.operator_token ALTER COLUMN operator_token ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME redrive.operator_token_operator_token_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);


CREATE TABLE redrive.order_member (
    seq bigint NOT NULL,
    key_id bigint NOT NULL,
    place bigint NOT NULL,
    blocks_when_dead smallint NOT NULL,
    name text NOT NULL
);


CREATE TABLE redrive.order_queue (
    seq bigint NOT NULL,
    key_id bigint NOT NULL,
    place bigint NOT NULL
)
WITH (autovacuum_vacuum_scale_factor='0.02', autovacuum_vacuum_threshold='1000');


CREATE TABLE redrive.order_turn (
    key_id bigint NOT NULL,
    seq bigint NOT NULL,
    review_at bigint
)
WITH (fillfactor='70', autovacuum_vacuum_scale_factor='0.02', autovacuum_vacuum_threshold='1000');


CREATE TABLE redrive.order_wakeup (
    wakeup bigint NOT NULL,
    key_id bigint NOT NULL
)
WITH (autovacuum_vacuum_scale_factor='0.02', autovacuum_vacuum_threshold='1000');


ALTER TABLE redrive.order_wakeup ALTER COLUMN wakeup ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME redrive.order_wakeup_wakeup_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);


CREATE TABLE redrive.parked_flow (
    flow bigint NOT NULL,
    route bigint NOT NULL,
    share bigint NOT NULL,
    scope bigint,
    check_at bigint NOT NULL,
    lane smallint NOT NULL,
    awaits smallint NOT NULL
)
WITH (autovacuum_vacuum_threshold='50');


CREATE TABLE redrive.parking_wakeup (
    target bigint NOT NULL,
    written_by bigint DEFAULT txid_current() NOT NULL,
    written_at bigint DEFAULT redrive.clock_us() NOT NULL
)
WITH (autovacuum_vacuum_threshold='50');


CREATE TABLE redrive.pause (
    pause bigint NOT NULL,
    kind smallint NOT NULL,
    stops_age smallint NOT NULL,
    paused_at bigint NOT NULL,
    until_at bigint,
    ended_at bigint,
    swept_seq bigint DEFAULT 0 NOT NULL,
    swept_at bigint,
    name text NOT NULL,
    actor text NOT NULL,
    reason text NOT NULL,
    ended_by text,
    ended_why text,
    CONSTRAINT pause_kind_check CHECK (((kind >= 0) AND (kind <= 4))),
    CONSTRAINT pause_stops_age_check CHECK ((stops_age = ANY (ARRAY[0, 1])))
);


ALTER TABLE redrive.pause ALTER COLUMN pause ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME redrive.pause_pause_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);


CREATE TABLE redrive.pending_key (
    key_id bytea NOT NULL,
    seq bigint NOT NULL,
    earlier text NOT NULL,
    first_at bigint NOT NULL
);


CREATE TABLE redrive.permit (
    gate bigint NOT NULL,
    seq bigint NOT NULL,
    fence bigint NOT NULL,
    given_away smallint DEFAULT 0 NOT NULL,
    CONSTRAINT permit_given_away_check CHECK ((given_away = ANY (ARRAY[0, 1])))
);


CREATE TABLE redrive.policy (
    version bigint NOT NULL,
    spec text NOT NULL
);


CREATE TABLE redrive.receiver_duplicate (
    destination text NOT NULL,
    session integer NOT NULL,
    count bigint NOT NULL,
    CONSTRAINT receiver_duplicate_count_check CHECK ((count >= 1))
);


CREATE TABLE redrive.redrive (
    redrive bigint NOT NULL,
    redrive_id text NOT NULL,
    state text NOT NULL,
    created_at bigint NOT NULL,
    expires_at bigint NOT NULL,
    author text NOT NULL,
    reason text NOT NULL,
    selection text NOT NULL,
    shown text DEFAULT '{}'::text NOT NULL,
    digest text DEFAULT ''::text NOT NULL,
    selected bigint DEFAULT 0 NOT NULL,
    attempts integer NOT NULL,
    canary integer NOT NULL,
    halt_percent integer NOT NULL,
    rate text NOT NULL,
    interval_ns bigint NOT NULL,
    second_person bigint DEFAULT 0 NOT NULL,
    approver text,
    approved_at bigint,
    approved_why text,
    approved_digest text,
    started_at bigint,
    started_by text,
    pace text NOT NULL,
    pace_ns bigint NOT NULL,
    full_ns bigint DEFAULT 0 NOT NULL,
    reached bigint DEFAULT 0 NOT NULL,
    released bigint DEFAULT 0 NOT NULL,
    skipped bigint DEFAULT 0 NOT NULL,
    delivered bigint DEFAULT 0 NOT NULL,
    failed bigint DEFAULT 0 NOT NULL,
    from_released bigint DEFAULT 0 NOT NULL,
    from_delivered bigint DEFAULT 0 NOT NULL,
    from_failed bigint DEFAULT 0 NOT NULL,
    said_at bigint,
    said_by text,
    said_why text,
    ended_at bigint,
    reserved_to bigint,
    CONSTRAINT redrive_check CHECK (((approver IS NULL) OR ((lower(split_part(approver, '@'::text, 1)) <> lower(split_part(author, '@'::text, 1))) AND (approved_digest IS NOT NULL) AND (approved_digest = digest)))),
    CONSTRAINT redrive_check1 CHECK (((started_at IS NULL) OR (second_person = 0) OR (approver IS NOT NULL))),
    CONSTRAINT redrive_check2 CHECK (((started_at IS NOT NULL) OR ((state <> ALL (ARRAY['releasing'::text, 'halted'::text, 'done'::text])) AND (released = 0)))),
    CONSTRAINT redrive_check3 CHECK ((pace_ns >= interval_ns)),
    CONSTRAINT redrive_check4 CHECK ((((released + skipped) <= selected) AND ((delivered + failed) <= released))),
    CONSTRAINT redrive_state_check CHECK ((state = ANY (ARRAY['freezing'::text, 'planned'::text, 'rejected'::text, 'releasing'::text, 'halted'::text, 'done'::text, 'ended'::text, 'expired'::text])))
);


CREATE TABLE redrive.redrive_item (
    redrive bigint NOT NULL,
    dead_letter bigint NOT NULL,
    seq bigint NOT NULL,
    ambiguous integer NOT NULL,
    state text DEFAULT 'to_go'::text NOT NULL,
    why text,
    at bigint,
    event text,
    destination text,
    original text,
    CONSTRAINT redrive_item_state_check CHECK ((state = ANY (ARRAY['to_go'::text, 'under_way'::text, 'delivered'::text, 'failed'::text, 'skipped'::text])))
);


ALTER TABLE redrive.redrive ALTER COLUMN redrive ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME redrive.redrive_redrive_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);


CREATE TABLE redrive.rejection (
    code text NOT NULL,
    session integer NOT NULL,
    count bigint NOT NULL
);


CREATE TABLE redrive.repeat (
    repeat bigint NOT NULL,
    seq bigint NOT NULL,
    at bigint NOT NULL,
    decided text NOT NULL,
    path text NOT NULL,
    producer text NOT NULL,
    CONSTRAINT repeat_decided_check CHECK ((decided = ANY (ARRAY['duplicate'::text, 'conflict'::text])))
);


CREATE TABLE redrive.repeat_count (
    seq bigint NOT NULL,
    session integer NOT NULL,
    duplicates bigint DEFAULT 0 NOT NULL,
    conflicts bigint DEFAULT 0 NOT NULL
);


ALTER TABLE redrive.repeat ALTER COLUMN repeat ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME redrive.repeat_repeat_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);


CREATE TABLE redrive.retention (
    one smallint DEFAULT 1 NOT NULL,
    ran_at bigint DEFAULT 0 NOT NULL,
    event_after bigint DEFAULT 0 NOT NULL,
    purged bigint DEFAULT 0 NOT NULL,
    forgotten_at bigint DEFAULT 0 NOT NULL,
    default_rules text,
    CONSTRAINT retention_one_check CHECK ((one = 1))
);


CREATE TABLE redrive.retention_span (
    after_seq bigint NOT NULL,
    last_seq bigint NOT NULL,
    looked_at bigint NOT NULL,
    unfinished smallint NOT NULL,
    delivered_at bigint,
    no_op_at bigint,
    dead_at bigint,
    cancelled_at bigint,
    CONSTRAINT retention_span_unfinished_check CHECK ((unfinished = ANY (ARRAY[0, 1])))
);


CREATE TABLE redrive.schema_migration (
    version integer NOT NULL,
    name text NOT NULL,
    digest text NOT NULL,
    breaking boolean NOT NULL,
    applied_at bigint NOT NULL
);


CREATE TABLE redrive.stored_secret (
    destination_id text NOT NULL,
    number integer NOT NULL,
    ciphertext text NOT NULL
);


CREATE TABLE redrive.subscription (
    destination_id text NOT NULL,
    filter text NOT NULL
);


CREATE TABLE redrive.tenant_erasure (
    tenant text NOT NULL,
    due_at bigint,
    finished_at bigint,
    progress text NOT NULL
);


CREATE TABLE redrive.tenant_minute (
    minute bigint NOT NULL,
    worker integer NOT NULL,
    tenant text NOT NULL,
    served bigint NOT NULL,
    dwell bigint NOT NULL,
    dwell_max bigint NOT NULL
);


CREATE TABLE redrive.tenant_occurrence (
    tenant text NOT NULL COLLATE pg_catalog."C",
    schedule text NOT NULL COLLATE pg_catalog."C",
    due_at bigint NOT NULL,
    decision text NOT NULL,
    decided_at bigint NOT NULL,
    seq bigint
);


CREATE TABLE redrive.tenant_schedule (
    tenant text NOT NULL COLLATE pg_catalog."C",
    name text NOT NULL COLLATE pg_catalog."C",
    handler text NOT NULL COLLATE pg_catalog."C",
    timing text NOT NULL,
    payload text NOT NULL,
    catch_up text NOT NULL,
    window_us bigint NOT NULL,
    overlap text NOT NULL,
    jitter_us bigint NOT NULL,
    revision bigint NOT NULL,
    decided_at bigint NOT NULL,
    next_at bigint NOT NULL,
    check_at bigint,
    run_seq bigint,
    error text,
    paused_at bigint,
    paused_by text,
    paused_why text,
    event_type text,
    destination text,
    payload_version integer,
    CONSTRAINT tenant_schedule_check CHECK (((paused_at IS NULL) = (check_at IS NOT NULL)))
);


CREATE TABLE redrive.transition (
    transition bigint NOT NULL,
    seq bigint NOT NULL,
    at bigint NOT NULL,
    fence bigint NOT NULL,
    generation integer NOT NULL,
    kind text NOT NULL,
    category text,
    actor text,
    reason text,
    amount bigint
);


ALTER TABLE redrive.transition ALTER COLUMN transition ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME redrive.transition_transition_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);


CREATE TABLE redrive.work_counter (
    counter text NOT NULL,
    handler text NOT NULL,
    destination text NOT NULL,
    detail text NOT NULL,
    shard smallint NOT NULL,
    total bigint NOT NULL,
    counted_at bigint NOT NULL
)
WITH (fillfactor='50');


CREATE TABLE redrive.worker (
    worker integer NOT NULL,
    pid integer NOT NULL,
    started_at bigint NOT NULL,
    seen_at bigint NOT NULL,
    stopped_at bigint,
    name text NOT NULL,
    host text NOT NULL,
    version text NOT NULL,
    routes text NOT NULL,
    slots integer DEFAULT 0 NOT NULL,
    app_version text,
    webhook_slots integer DEFAULT 0 NOT NULL,
    pools text
);


CREATE TABLE redrive.worker_minute (
    minute bigint NOT NULL,
    worker integer NOT NULL,
    claims bigint NOT NULL,
    empty bigint NOT NULL,
    lock_wait bigint NOT NULL,
    attempts bigint NOT NULL,
    busy bigint NOT NULL
);


ALTER TABLE redrive.worker ALTER COLUMN worker ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME redrive.worker_worker_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);


--
-- Data for Name: alert_group; Type: TABLE DATA; Schema: redrive; Owner: -
--



--
-- Data for Name: attempt; Type: TABLE DATA; Schema: redrive; Owner: -
--

INSERT INTO redrive.attempt VALUES (4, 1, 1799410133305120, 1799410133444730, 1651, NULL, NULL, 0, 1, 2, NULL, 0, 0, 'delivered', 'ok', NULL, NULL, NULL, NULL);
INSERT INTO redrive.attempt VALUES (1, 1, 1799410133305120, 1799410133450773, 13777, NULL, NULL, 0, 1, 2, NULL, 0, 0, 'delivered', 'ok', NULL, NULL, NULL, NULL);
INSERT INTO redrive.attempt VALUES (7, 1, 1799410133305120, 1799410133450773, 8130, NULL, NULL, 0, 1, 2, NULL, 0, 0, 'delivered', 'ok', NULL, NULL, NULL, NULL);


--
-- Data for Name: audit; Type: TABLE DATA; Schema: redrive; Owner: -
--

INSERT INTO redrive.audit VALUES (1, 1799410115213499, 'ann@shop-host', 'gate.paused', 'tenant default', 'outage', NULL, '{"age": "run", "pause": 1, "until": null}', '\xb9552635356b21e44718ab6dd069f00026a59be1ddf38b333bf981e5ccf62cd2', 'admin', 'cli', 'default');
INSERT INTO redrive.audit VALUES (2, 1799410127489707, 'ann@shop-host', 'gate.resumed', 'tenant default', 'fixed', '{"age": "run", "pause": 1, "until": null, "placed_by": "ann@shop-host"}', NULL, '\x3c4cfc4d6b7bcc56e381d07de257b517267e9ef1427be3a2009a7d075fc0a241', 'admin', 'cli', 'default');


--
-- Data for Name: batch; Type: TABLE DATA; Schema: redrive; Owner: -
--



--
-- Data for Name: batch_callback; Type: TABLE DATA; Schema: redrive; Owner: -
--



--
-- Data for Name: batch_member; Type: TABLE DATA; Schema: redrive; Owner: -
--



--
-- Data for Name: batch_watch; Type: TABLE DATA; Schema: redrive; Owner: -
--



--
-- Data for Name: breaker_window; Type: TABLE DATA; Schema: redrive; Owner: -
--



--
-- Data for Name: dead_letter; Type: TABLE DATA; Schema: redrive; Owner: -
--



--
-- Data for Name: delivery; Type: TABLE DATA; Schema: redrive; Owner: -
--

INSERT INTO redrive.delivery VALUES (1, NULL, 7880047832668983803, 1799582919275267, 1799410119275267, 1799410119275267, 24, 1, 0, '\x01a2f533712208d44e06902408bb6e3f', '\x2f899668f4040d7b8822b5019944efd8e5de14a26495801223cd103135c2e9bc', 'report', 'default', NULL, '', '01a2f533712208d44e06902408bb6e3f', 'application/json', '\x7b7d', NULL, NULL);
INSERT INTO redrive.delivery VALUES (2, NULL, 7880047832668983803, 1799582919359193, 1799410119359193, 1799410119359193, 24, 1, 0, '\x01a2f53372bb31c49e2fc83a4ca0b349', '\x2f899668f4040d7b8822b5019944efd8e5de14a26495801223cd103135c2e9bc', 'report', 'default', NULL, '', '01a2f53372bb31c49e2fc83a4ca0b349', 'application/json', '\x7b7d', NULL, NULL);
INSERT INTO redrive.delivery VALUES (3, NULL, 7880047832668983803, 1799582919373073, 1799410119373073, 1799410119373073, 24, 1, 0, '\x01a2f53372cb905b2afc97e2cf8d3549', '\x2f899668f4040d7b8822b5019944efd8e5de14a26495801223cd103135c2e9bc', 'report', 'default', NULL, '', '01a2f53372cb905b2afc97e2cf8d3549', 'application/json', '\x7b7d', NULL, NULL);
INSERT INTO redrive.delivery VALUES (4, NULL, 7880047832668983803, 1799582919382678, 1799410119382678, 1799410119382678, 24, 1, 0, '\x01a2f53372d25448cb84e460ebba0f3b', '\x2f899668f4040d7b8822b5019944efd8e5de14a26495801223cd103135c2e9bc', 'report', 'default', NULL, '', '01a2f53372d25448cb84e460ebba0f3b', 'application/json', '\x7b7d', NULL, NULL);
INSERT INTO redrive.delivery VALUES (5, NULL, 7880047832668983803, 1799582919396583, 1799410119396583, 1799410119396583, 24, 1, 0, '\x01a2f53372e09beba075f2c13385029e', '\x2f899668f4040d7b8822b5019944efd8e5de14a26495801223cd103135c2e9bc', 'report', 'default', NULL, '', '01a2f53372e09beba075f2c13385029e', 'application/json', '\x7b7d', NULL, NULL);
INSERT INTO redrive.delivery VALUES (6, NULL, 7880047832668983803, 1799582919408521, 1799410119408521, 1799410119408521, 24, 1, 0, '\x01a2f53372ea9edc39e948d589187712', '\x2f899668f4040d7b8822b5019944efd8e5de14a26495801223cd103135c2e9bc', 'report', 'default', NULL, '', '01a2f53372ea9edc39e948d589187712', 'application/json', '\x7b7d', NULL, NULL);
INSERT INTO redrive.delivery VALUES (7, NULL, 7880047832668983803, 1799582919420394, 1799410119420394, 1799410119420394, 24, 1, 0, '\x01a2f53372f8c8af00b5482970e42186', '\x2f899668f4040d7b8822b5019944efd8e5de14a26495801223cd103135c2e9bc', 'report', 'default', NULL, '', '01a2f53372f8c8af00b5482970e42186', 'application/json', '\x7b7d', NULL, NULL);
INSERT INTO redrive.delivery VALUES (8, NULL, 7880047832668983803, 1799582919435088, 1799410119435088, 1799410119435088, 24, 1, 0, '\x01a2f53372fda21f59d6e58efb7a1b66', '\x2f899668f4040d7b8822b5019944efd8e5de14a26495801223cd103135c2e9bc', 'report', 'default', NULL, '', '01a2f53372fda21f59d6e58efb7a1b66', 'application/json', '\x7b7d', NULL, NULL);
INSERT INTO redrive.delivery VALUES (9, NULL, 7880047832668983803, 1799582919445254, 1799410119445254, 1799410119445254, 24, 1, 0, '\x01a2f533730fff7ff0d51e3a9c1917e6', '\x2f899668f4040d7b8822b5019944efd8e5de14a26495801223cd103135c2e9bc', 'report', 'default', NULL, '', '01a2f533730fff7ff0d51e3a9c1917e6', 'application/json', '\x7b7d', NULL, NULL);


--
-- Data for Name: delivery_state; Type: TABLE DATA; Schema: redrive; Owner: -
--

INSERT INTO redrive.delivery_state VALUES (2, 7759257582808000027, 3043496451091571730, 1799582919359193, 1799410119359193, 0, NULL, NULL, NULL, 0, 0, 24, 0, 0, 0, 2, 0, 0, 0, 0, NULL, 8299761310105762572, 1, NULL, NULL, NULL, true, NULL);
INSERT INTO redrive.delivery_state VALUES (5, 7759257582808000027, 3043496451091571730, 1799582919396583, 1799410119396583, 0, NULL, NULL, NULL, 0, 0, 24, 0, 0, 0, 2, 0, 0, 0, 0, NULL, 8299761310105762572, 1, NULL, NULL, NULL, true, NULL);
INSERT INTO redrive.delivery_state VALUES (8, 7759257582808000027, 3043496451091571730, 1799582919435088, 1799410119435088, 0, NULL, NULL, NULL, 0, 0, 24, 0, 0, 0, 2, 0, 0, 0, 0, NULL, 8299761310105762572, 1, NULL, NULL, NULL, true, NULL);
INSERT INTO redrive.delivery_state VALUES (3, 5162374529783398742, 3043496451091571730, 1799582919373073, 1799410119373073, 0, NULL, NULL, NULL, 0, 0, 24, 0, 0, 0, 2, 0, 0, 0, 0, NULL, 8299761310105762572, 1, NULL, NULL, NULL, true, NULL);
INSERT INTO redrive.delivery_state VALUES (6, 5162374529783398742, 3043496451091571730, 1799582919408521, 1799410119408521, 0, NULL, NULL, NULL, 0, 0, 24, 0, 0, 0, 2, 0, 0, 0, 0, NULL, 8299761310105762572, 1, NULL, NULL, NULL, true, NULL);
INSERT INTO redrive.delivery_state VALUES (9, 5162374529783398742, 3043496451091571730, 1799582919445254, 1799410119445254, 0, NULL, NULL, NULL, 0, 0, 24, 0, 0, 0, 2, 0, 0, 0, 0, NULL, 8299761310105762572, 1, NULL, NULL, NULL, true, NULL);
INSERT INTO redrive.delivery_state VALUES (4, 1822376403949887843, 3043496451091571730, 1799582919382678, 1799410119382678, 1, NULL, NULL, NULL, 0, 1, 24, 0, 0, 0, 0, 2, 0, 0, 0, 'ok', 8299761310105762572, 0, NULL, NULL, NULL, NULL, false);
INSERT INTO redrive.delivery_state VALUES (1, 1822376403949887843, 3043496451091571730, 1799582919275267, 1799410119275267, 1, NULL, NULL, NULL, 0, 1, 24, 0, 0, 0, 0, 2, 0, 0, 0, 'ok', 8299761310105762572, 0, NULL, NULL, NULL, NULL, false);
INSERT INTO redrive.delivery_state VALUES (7, 1822376403949887843, 3043496451091571730, 1799582919420394, 1799410119420394, 1, NULL, NULL, NULL, 0, 1, 24, 0, 0, 0, 0, 2, 0, 0, 0, 'ok', 8299761310105762572, 0, NULL, NULL, NULL, NULL, false);


--
-- Data for Name: destination; Type: TABLE DATA; Schema: redrive; Owner: -
--



--
-- Data for Name: endpoint_quota; Type: TABLE DATA; Schema: redrive; Owner: -
--



--
-- Data for Name: endpoint_template; Type: TABLE DATA; Schema: redrive; Owner: -
--



--
-- Data for Name: error_stack; Type: TABLE DATA; Schema: redrive; Owner: -
--



--
-- Data for Name: event; Type: TABLE DATA; Schema: redrive; Owner: -
--



--
-- Data for Name: event_schema; Type: TABLE DATA; Schema: redrive; Owner: -
--



--
-- Data for Name: failure_snapshot; Type: TABLE DATA; Schema: redrive; Owner: -
--



--
-- Data for Name: failure_streak; Type: TABLE DATA; Schema: redrive; Owner: -
--



--
-- Data for Name: foreign_letter; Type: TABLE DATA; Schema: redrive; Owner: -
--



--
-- Data for Name: foreign_queue; Type: TABLE DATA; Schema: redrive; Owner: -
--



--
-- Data for Name: foreign_task; Type: TABLE DATA; Schema: redrive; Owner: -
--



--
-- Data for Name: gate; Type: TABLE DATA; Schema: redrive; Owner: -
--



--
-- Data for Name: gate_event; Type: TABLE DATA; Schema: redrive; Owner: -
--



--
-- Data for Name: generation; Type: TABLE DATA; Schema: redrive; Owner: -
--



--
-- Data for Name: handler; Type: TABLE DATA; Schema: redrive; Owner: -
--

INSERT INTO redrive.handler VALUES ('report', 1, 7880047832668983803, 24, 172800000000, 1799410133189321);


--
-- Data for Name: handler_period; Type: TABLE DATA; Schema: redrive; Owner: -
--

INSERT INTO redrive.handler_period VALUES (1, 1799410080000000, 'report', 2, 3, 0, 3, 23558, '{"17": 1, "26": 1, "29": 1}', '{}');
INSERT INTO redrive.handler_period VALUES (60, 1799409600000000, 'report', 2, 3, 0, 3, 23558, '{"17": 1, "26": 1, "29": 1}', '{}');


--
-- Data for Name: idempotent_handler; Type: TABLE DATA; Schema: redrive; Owner: -
--



--
-- Data for Name: identity; Type: TABLE DATA; Schema: redrive; Owner: -
--

INSERT INTO redrive.identity VALUES (1, 1799410119275267, NULL, '\x01a2f533712208d44e06902408bb6e3f', '\x2f899668f4040d7b8822b5019944efd8e5de14a26495801223cd103135c2e9bc');
INSERT INTO redrive.identity VALUES (2, 1799410119359193, NULL, '\x01a2f53372bb31c49e2fc83a4ca0b349', '\x2f899668f4040d7b8822b5019944efd8e5de14a26495801223cd103135c2e9bc');
INSERT INTO redrive.identity VALUES (3, 1799410119373073, NULL, '\x01a2f53372cb905b2afc97e2cf8d3549', '\x2f899668f4040d7b8822b5019944efd8e5de14a26495801223cd103135c2e9bc');
INSERT INTO redrive.identity VALUES (4, 1799410119382678, NULL, '\x01a2f53372d25448cb84e460ebba0f3b', '\x2f899668f4040d7b8822b5019944efd8e5de14a26495801223cd103135c2e9bc');
INSERT INTO redrive.identity VALUES (5, 1799410119396583, NULL, '\x01a2f53372e09beba075f2c13385029e', '\x2f899668f4040d7b8822b5019944efd8e5de14a26495801223cd103135c2e9bc');
INSERT INTO redrive.identity VALUES (6, 1799410119408521, NULL, '\x01a2f53372ea9edc39e948d589187712', '\x2f899668f4040d7b8822b5019944efd8e5de14a26495801223cd103135c2e9bc');
INSERT INTO redrive.identity VALUES (7, 1799410119420394, NULL, '\x01a2f53372f8c8af00b5482970e42186', '\x2f899668f4040d7b8822b5019944efd8e5de14a26495801223cd103135c2e9bc');
INSERT INTO redrive.identity VALUES (8, 1799410119435088, NULL, '\x01a2f53372fda21f59d6e58efb7a1b66', '\x2f899668f4040d7b8822b5019944efd8e5de14a26495801223cd103135c2e9bc');
INSERT INTO redrive.identity VALUES (9, 1799410119445254, NULL, '\x01a2f533730fff7ff0d51e3a9c1917e6', '\x2f899668f4040d7b8822b5019944efd8e5de14a26495801223cd103135c2e9bc');


--
-- Data for Name: job_occurrence; Type: TABLE DATA; Schema: redrive; Owner: -
--



--
-- Data for Name: job_options; Type: TABLE DATA; Schema: redrive; Owner: -
--

INSERT INTO redrive.job_options VALUES (1, 'reports', '{"pool":"reports","priority":0}');
INSERT INTO redrive.job_options VALUES (2, 'reports', '{"pool":"reports","priority":2}');
INSERT INTO redrive.job_options VALUES (3, 'other', '{"pool":"other","priority":2}');
INSERT INTO redrive.job_options VALUES (4, 'reports', '{"pool":"reports","priority":0}');
INSERT INTO redrive.job_options VALUES (5, 'reports', '{"pool":"reports","priority":2}');
INSERT INTO redrive.job_options VALUES (6, 'other', '{"pool":"other","priority":2}');
INSERT INTO redrive.job_options VALUES (7, 'reports', '{"pool":"reports","priority":0}');
INSERT INTO redrive.job_options VALUES (8, 'reports', '{"pool":"reports","priority":2}');
INSERT INTO redrive.job_options VALUES (9, 'other', '{"pool":"other","priority":2}');


--
-- Data for Name: job_progress; Type: TABLE DATA; Schema: redrive; Owner: -
--



--
-- Data for Name: job_result; Type: TABLE DATA; Schema: redrive; Owner: -
--



--
-- Data for Name: job_schedule; Type: TABLE DATA; Schema: redrive; Owner: -
--



--
-- Data for Name: ledger; Type: TABLE DATA; Schema: redrive; Owner: -
--

INSERT INTO redrive.ledger VALUES (1, 'development', 1799410110819575, 0);


--
-- Data for Name: ledger_feature; Type: TABLE DATA; Schema: redrive; Owner: -
--

INSERT INTO redrive.ledger_feature VALUES ('pools', 0, '0.6.0', 6000999);


--
-- Data for Name: maintenance; Type: TABLE DATA; Schema: redrive; Owner: -
--

INSERT INTO redrive.maintenance VALUES ('retention', 1799410121517582);


--
-- Data for Name: managed_endpoint; Type: TABLE DATA; Schema: redrive; Owner: -
--



--
-- Data for Name: operator_token; Type: TABLE DATA; Schema: redrive; Owner: -
--



--
-- Data for Name: order_member; Type: TABLE DATA; Schema: redrive; Owner: -
--



--
-- Data for Name: order_queue; Type: TABLE DATA; Schema: redrive; Owner: -
--



--
-- Data for Name: order_turn; Type: TABLE DATA; Schema: redrive; Owner: -
--



--
-- Data for Name: order_wakeup; Type: TABLE DATA; Schema: redrive; Owner: -
--



--
-- Data for Name: parked_flow; Type: TABLE DATA; Schema: redrive; Owner: -
--



--
-- Data for Name: parking_wakeup; Type: TABLE DATA; Schema: redrive; Owner: -
--



--
-- Data for Name: pause; Type: TABLE DATA; Schema: redrive; Owner: -
--

INSERT INTO redrive.pause OVERRIDING SYSTEM VALUE VALUES (1, 3, 0, 1799410115213499, NULL, 1799410127489707, 0, 1799410127489707, 'default', 'ann@shop-host', 'outage', 'ann@shop-host', 'fixed');


--
-- Data for Name: pending_key; Type: TABLE DATA; Schema: redrive; Owner: -
--



--
-- Data for Name: permit; Type: TABLE DATA; Schema: redrive; Owner: -
--



--
-- Data for Name: policy; Type: TABLE DATA; Schema: redrive; Owner: -
--

INSERT INTO redrive.policy VALUES (7880047832668983803, '{"base":1000000,"cap":10800000000,"factor":2.0,"floor":0,"jitter":"equal","max_age":172800000000,"max_attempts":24,"on_unknown":"retry","retry_after_cap":86400000000}');


--
-- Data for Name: receiver_duplicate; Type: TABLE DATA; Schema: redrive; Owner: -
--



--
-- Data for Name: redrive; Type: TABLE DATA; Schema: redrive; Owner: -
--



--
-- Data for Name: redrive_item; Type: TABLE DATA; Schema: redrive; Owner: -
--



--
-- Data for Name: rejection; Type: TABLE DATA; Schema: redrive; Owner: -
--



--
-- Data for Name: repeat; Type: TABLE DATA; Schema: redrive; Owner: -
--



--
-- Data for Name: repeat_count; Type: TABLE DATA; Schema: redrive; Owner: -
--



--
-- Data for Name: retention; Type: TABLE DATA; Schema: redrive; Owner: -
--

INSERT INTO redrive.retention VALUES (1, 0, 0, 0, 0, 'delivered=30d, no_op=30d, dead=90d, cancelled=30d, identity=365d');


--
-- Data for Name: retention_span; Type: TABLE DATA; Schema: redrive; Owner: -
--



--
-- Data for Name: schema_migration; Type: TABLE DATA; Schema: redrive; Owner: -
--

INSERT INTO redrive.schema_migration VALUES (1, 'ledger', '37fb4e4eac82109b40ae3630624e4930769c48b021a5febb43034269bc674a50', false, 1799410110413502);
INSERT INTO redrive.schema_migration VALUES (5, 'enqueue', '9afaf94c0a3d453804968b08cdfdcd1fa9b31d3fb11b10d6ef6c6e14cc56e355', false, 1799410110414303);
INSERT INTO redrive.schema_migration VALUES (6, 'retention', '6cdfbe16bb832a9f3d13ecff444ea84689a650281ade6fafbe92708b077ff610', false, 1799410110425729);
INSERT INTO redrive.schema_migration VALUES (8, 'gates', 'a0b5f301b4e409f47c002ce6931649234da3d9888e9fb0410b48b54e389a5a81', false, 1799410110481464);
INSERT INTO redrive.schema_migration VALUES (13, 'admission', '94c2135d9f281c420649d32198b3196314dec25a6b23c95c0f173adee38cc3b7', false, 1799410110482925);
INSERT INTO redrive.schema_migration VALUES (16, 'enqueue', '0ac295165f2df3d032b24086165fd38a3d8dae9e500d778f44d04141ac295ca2', false, 1799410110483400);
INSERT INTO redrive.schema_migration VALUES (17, 'maintenance', '40dcdd5d3590d8e236fa48365a6deb630bc5d0a593a2f30b335d3ac1ab86f291', false, 1799410110493148);
INSERT INTO redrive.schema_migration VALUES (18, 'audit', '9f88a3aec7b0240a485ca6342f61343f5144424249c5788a89a421ee568398eb', false, 1799410110499031);
INSERT INTO redrive.schema_migration VALUES (19, 'redrives', '14b34daf42313330c840a27b5af85ffbece46e0ce8cc78caba4a51b2cd496301', false, 1799410110528954);
INSERT INTO redrive.schema_migration VALUES (20, 'schedules', '23b0a10b984ca6583633ce9b5c88542af336e58717bc7580bd4658f2856d9c14', false, 1799410110544599);
INSERT INTO redrive.schema_migration VALUES (21, 'counters', 'a66e593f6dfc727e3dfdfc0c83bab5d7189a4870bff87e2eb2a14243dacb626b', false, 1799410110546173);
INSERT INTO redrive.schema_migration VALUES (22, 'access', 'c12be3837f9ee6b57f66653d3c26c6f839c6e34058d615b8939a4a5a98bd778f', false, 1799410110554601);
INSERT INTO redrive.schema_migration VALUES (23, 'app_version', 'fca9213dfefb4114fd2594cdbee09ca451d1f96284e6f866196db7d13c288de4', false, 1799410110554825);
INSERT INTO redrive.schema_migration VALUES (24, 'event_types', 'ff74fdbb2e3a323e875426e006cfa12f0584f3d96f1e6c72a551b0d0adaad8ef', false, 1799410110554972);
INSERT INTO redrive.schema_migration VALUES (25, 'redrive_reasons', '8e28777f5bbb2bf3546d18e0be587e5d6840bf875f647f72515bd20142ed6d6d', false, 1799410110555564);
INSERT INTO redrive.schema_migration VALUES (26, 'foreign_letters', '1a718bbc2e0e7cdd7c4d6cd79cc526d1099688ce85e5224d72541ad441a028ac', false, 1799410110567409);
INSERT INTO redrive.schema_migration VALUES (27, 'error_details', '3d85601ea0a4b858cc3fc102d97aeae09d299eb97d7e8c3af6a5b29a8c9aa0fc', false, 1799410110575404);
INSERT INTO redrive.schema_migration VALUES (28, 'reschedule', '8f1a22553085d75d0b233456d7df5bd5058ec0a99847506ecd49dbf8093b3113', false, 1799410110580359);
INSERT INTO redrive.schema_migration VALUES (29, 'resends', '722239f7ba408c0b600f4df2a2c095c1afb7c2d833c2ccd39c148cb307c3d693', false, 1799410110581182);
INSERT INTO redrive.schema_migration VALUES (30, 'pending_keys', '2d099241b278606e02206c8096d995c769ad6b9c5c837eb0a7b174bdd22b37b1', false, 1799410110582984);
INSERT INTO redrive.schema_migration VALUES (31, 'job_results', '91e89ea43eb22677dc2fd354628f2bb31595782cffbdcd5ef916e9ed920eb9b9', false, 1799410110593037);
INSERT INTO redrive.schema_migration VALUES (32, 'hot_path', '025d79e525e3574bfb02061ed26e815fe67f88d9784174aaaaa6ab3559617e64', false, 1799410110600090);
INSERT INTO redrive.schema_migration VALUES (33, 'old_records', '5ade99234fdb32c4a2ebc96d2a9bc710e804aa373c5d39a657159d1d1dfb881d', false, 1799410110601104);
INSERT INTO redrive.schema_migration VALUES (34, 'due_index', 'c39f44e41b5fc1d4deaa6a1448e341f4e5aa322350d36b4a2f115e4fa3954195', false, 1799410110602179);
INSERT INTO redrive.schema_migration VALUES (35, 'endpoints', '1dafc81fc7b67800cad34dba41016c4da81dd52ecc45bb41e4c5e68879d16cfc', false, 1799410110622222);
INSERT INTO redrive.schema_migration VALUES (36, 'failures', 'd86b6b89d5310aff6aa4690ef0393035ef78d68ac7f09d68d49a6ac4c810f789', false, 1799410110627771);
INSERT INTO redrive.schema_migration VALUES (37, 'handlers', '9497e8c128886fef448f8b857d4cdf0535f3345c91af930fd1a16ccc08136e6f', false, 1799410110633033);
INSERT INTO redrive.schema_migration VALUES (38, 'ordering', '683dd40d5bec02bf697ae82338d67a575be2007913479cad0c3ea722ac594e3e', false, 1799410110647528);
INSERT INTO redrive.schema_migration VALUES (39, 'job_options', 'f68b5675520d33ea7f80ea79bc7cd3e3de1f0cab05609033e9792c54fb01fd30', false, 1799410110649874);
INSERT INTO redrive.schema_migration VALUES (40, 'batches', '5962056aaec913a3686a05a8407b2070ec933ca0ce4fff5b6b9aa69e7981f267', false, 1799410110669192);
INSERT INTO redrive.schema_migration VALUES (41, 'tenant_schedules', 'ee4597a244e77178784640921ca2ecfe699d5215eb8f77ecbce35ad1d7db4b1f', false, 1799410110676814);
INSERT INTO redrive.schema_migration VALUES (42, 'imported_keys', '9f75b4bdf0ab3d2fbb3b96d47a0d2ead9edc7661af49f9ff28b2b20755827a75', false, 1799410110677553);
INSERT INTO redrive.schema_migration VALUES (43, 'session_indexes', '157cbbe905ad01d7fd64fc5568645c3c3769603d7650ccdd0634f1670bb2934d', false, 1799410110678370);
INSERT INTO redrive.schema_migration VALUES (44, 'default_retention', '12f2d16862f959a0e2492a37cfdbaabe2d55bdaad74f6610b6cf82c1d4e7870a', false, 1799410110679079);
INSERT INTO redrive.schema_migration VALUES (45, 'features', '47c4c2c2bac0c0e14afccde51d68fd41945f34587ec1c47365bccd66780f2ebb', false, 1799410110694382);
INSERT INTO redrive.schema_migration VALUES (46, 'feature_workers', '3e723b07934a70bb28279f9c469aa7d36f6a2d2b079a6e5fbb3270406ab80382', false, 1799410110694781);
INSERT INTO redrive.schema_migration VALUES (47, 'feature_policies', 'ee2920a2701c163a8dcc0a85d3edf70b039a5727215774b4ca3ceae4b019bc20', false, 1799410110695028);
INSERT INTO redrive.schema_migration VALUES (48, 'feature_destinations', '88fe402ecf05749fe82069db92ac33ba276aebb0e2a6a8eb3e3ca2476fbd2a20', false, 1799410110695464);
INSERT INTO redrive.schema_migration VALUES (49, 'feature_events', 'eb44e3bf838386ca40b132063688338d4ccbb8195cbec489ae7106a1e0f56862', false, 1799410110698394);
INSERT INTO redrive.schema_migration VALUES (50, 'feature_deliveries', 'a67d0150246202c57702bfcd1ab0ccc2f542c88d124b0f2e858d810e88dedaa0', false, 1799410110699105);
INSERT INTO redrive.schema_migration VALUES (51, 'feature_job_options', 'ba3b957cd1ef9df60933aebc05b18cccee0d01b1a88526753a3581b0b4d73a52', false, 1799410110699413);
INSERT INTO redrive.schema_migration VALUES (52, 'feature_ordering', 'b13dfa559e3d3dfef739a2cc3be7c50b6fb73a20f1f06eef663ea4094d3d2dbf', false, 1799410110703745);
INSERT INTO redrive.schema_migration VALUES (53, 'feature_batches', 'a0ed2ecfd342d392ee02c3cb60559ffd29ff51a0266365c9aa5eaf51e688bed2', false, 1799410110704204);
INSERT INTO redrive.schema_migration VALUES (54, 'feature_schedules', '9fc3f27b14fb49f083b6f256e64c008885cd1a941fd9a244af82ef41acdc96c7', false, 1799410110704431);
INSERT INTO redrive.schema_migration VALUES (55, 'feature_recovery', '56ab5badf5a499992545b1438f233f4e0ee6794212f7ee2d6ecaee14fa59a41a', false, 1799410110705012);
INSERT INTO redrive.schema_migration VALUES (56, 'feature_backfill', 'd53e1bc52ac60025d435fbaa7fa8c94a9f2d023aecdeeab03fc484695b6d169a', false, 1799410110707194);
INSERT INTO redrive.schema_migration VALUES (57, 'order_names', '0355c4df9e82a67bc64c0680b8e0bd51a1edc7d56b7fb85502deb68fa197c386', false, 1799410110708916);
INSERT INTO redrive.schema_migration VALUES (58, 'alerts', '509cba451d41f140c5cc74dba4078dfbfc10802c2373df43d75854e8b3628da8', false, 1799410110711975);
INSERT INTO redrive.schema_migration VALUES (59, 'depth_indexes', '837dd8768a4cd1c06d2dd048e88b68c10bd31c2f3c51832f69d1c9dc046c2d41', false, 1799410110717014);
INSERT INTO redrive.schema_migration VALUES (60, 'shared_members', '2bc16bc58a8e6d4fa8c25407d270e7a13944873a483c8bbe3f613e54af2dcc45', false, 1799410110717239);
INSERT INTO redrive.schema_migration VALUES (61, 'reservations', '1f29aa1db9dc789bc1f1ab93688f2075d6933b4294d2a17fae6bcc34ea4e9789', false, 1799410110718428);
INSERT INTO redrive.schema_migration VALUES (62, 'endpoint_backlogs', 'bd0801221f20c645519334caea58bc920ac68471968761e55d38df5117f18d8e', false, 1799410110718601);
INSERT INTO redrive.schema_migration VALUES (63, 'foreign_tasks', '4cce65e1509a4679733a42bfb389d4ff1738d3d7ad6d8cd8fdc1aa75ed01f9b3', false, 1799410110725248);
INSERT INTO redrive.schema_migration VALUES (64, 'replay_watches', '33bc944d3fc44f24bb05086f11cbcd3154270230778a4385790842dbff2e2e55', false, 1799410110725590);
INSERT INTO redrive.schema_migration VALUES (65, 'tenant_erasure', '476da8ba1eaade613c70817d10e62c1dc5f8266aa1c79d0f1fd5d35ba6c75673', false, 1799410110738654);
INSERT INTO redrive.schema_migration VALUES (66, 'erased_excerpts', '116a2cdaacb131699c675b9d64d7b828f3509edf17e22d0f4a997af4b346d237', false, 1799410110739551);
INSERT INTO redrive.schema_migration VALUES (67, 'erased_previews', '34da81bb133a731f4b8db41f53c94fb4ebed3a9ed8b4ff557b02620fe2bcb44e', false, 1799410110744522);
INSERT INTO redrive.schema_migration VALUES (68, 'erasure_indexes', 'b74455caa13cc00ac93d8f900eafeacdaa26b60d4a1fa8a9bc58a4ec61289cd1', false, 1799410110752614);
INSERT INTO redrive.schema_migration VALUES (69, 'armed_watches', '0fa32890e9cd357bb9291711ab6bb43795b1f5dca73cc0d1b3d4f235c29c0738', false, 1799410110753831);
INSERT INTO redrive.schema_migration VALUES (70, 'watched_members', 'e4f32135c4b56134bd152d09d9c347f99bf96187d6e6cd68fd3d67bd3255a11d', false, 1799410110754400);
INSERT INTO redrive.schema_migration VALUES (71, 'watched_dead_letters', 'ab81bab1f23e6be086e9e65c8f986706d4bcb3b4da2adf04d8b4a4dd7d034738', false, 1799410110754764);
INSERT INTO redrive.schema_migration VALUES (72, 'parking', '4660d4aebddfd5f54b5a4fd93301cd326cdb5b3aa376f93d7adb4207984e1f07', false, 1799410110767304);
INSERT INTO redrive.schema_migration VALUES (73, 'parking_limits', 'c5bc64e8e026923fadebead749ceb6587e27bd4216a6d05ec84e859f742db1a0', false, 1799410110771999);
INSERT INTO redrive.schema_migration VALUES (74, 'event_options', 'b65a0f0629674402672fff3eb2807abffa9e79fb30484a6553dc1bec9c8a011a', false, 1799410110772537);
INSERT INTO redrive.schema_migration VALUES (75, 'event_schedules', '98493937bff3dcdc79de5ba0532e57f9ccdedb827b5d1f1970d776154e0e9822', false, 1799410110772969);
INSERT INTO redrive.schema_migration VALUES (0, '0.7.0', '742d6fef266ee400ef0a101eb42c2c576bf4c4395323eb8c2185050bbedf399b', false, 1799410110819439);


--
-- Data for Name: stored_secret; Type: TABLE DATA; Schema: redrive; Owner: -
--



--
-- Data for Name: subscription; Type: TABLE DATA; Schema: redrive; Owner: -
--



--
-- Data for Name: tenant_erasure; Type: TABLE DATA; Schema: redrive; Owner: -
--



--
-- Data for Name: tenant_minute; Type: TABLE DATA; Schema: redrive; Owner: -
--

INSERT INTO redrive.tenant_minute VALUES (1799410080000000, 2, 'default', 3, 41837021, 14029853);


--
-- Data for Name: tenant_occurrence; Type: TABLE DATA; Schema: redrive; Owner: -
--



--
-- Data for Name: tenant_schedule; Type: TABLE DATA; Schema: redrive; Owner: -
--



--
-- Data for Name: transition; Type: TABLE DATA; Schema: redrive; Owner: -
--



--
-- Data for Name: work_counter; Type: TABLE DATA; Schema: redrive; Owner: -
--

INSERT INTO redrive.work_counter VALUES ('attempts', 'report', '', 'delivered ok', 2, 3, 1799410133567774);
INSERT INTO redrive.work_counter VALUES ('completion', 'report', '', '15', 2, 3, 1799410133567774);
INSERT INTO redrive.work_counter VALUES ('completion', 'report', '', 'sum', 2, 41860579, 1799410133567774);
INSERT INTO redrive.work_counter VALUES ('duration', 'report', '', '0.05', 2, 3, 1799410133567774);
INSERT INTO redrive.work_counter VALUES ('duration', 'report', '', 'sum', 2, 23558, 1799410133567774);
INSERT INTO redrive.work_counter VALUES ('receiver_duplicates', 'report', '', '', 2, 0, 1799410133567774);


--
-- Data for Name: worker; Type: TABLE DATA; Schema: redrive; Owner: -
--

INSERT INTO redrive.worker OVERRIDING SYSTEM VALUE VALUES (1, 14131, 1799410120774745, 1799410121596434, 1799410121596434, 'wrk_dc60151d26e55b76', 'shop-host', '0.7.0', '[["report", 1], ["webhook", 1]]', 16, NULL, 2000, '[]');
INSERT INTO redrive.worker OVERRIDING SYSTEM VALUE VALUES (2, 15161, 1799410133189321, 1799410133848425, 1799410133848425, 'wrk_bb14dabc89bcb20d', 'shop-host', '0.7.0', '[["report", 1], ["webhook", 1]]', 16, NULL, 2000, '[]');


--
-- Data for Name: worker_minute; Type: TABLE DATA; Schema: redrive; Owner: -
--

INSERT INTO redrive.worker_minute VALUES (1799410080000000, 2, 5, 4, 0, 3, 23558);


SELECT pg_catalog.setval('redrive.batch_batch_seq', 1, false);


SELECT pg_catalog.setval('redrive.batch_member_member_seq', 1, false);


SELECT pg_catalog.setval('redrive.dead_letter_dead_letter_seq', 1, false);


SELECT pg_catalog.setval('redrive.delivery_seq', 9, true);


SELECT pg_catalog.setval('redrive.event_seq', 1, false);


SELECT pg_catalog.setval('redrive.gate_event_gate_event_seq', 1, false);


SELECT pg_catalog.setval('redrive.gate_gate_seq', 1, true);


SELECT pg_catalog.setval('redrive.operator_token_operator_token_seq', 1, false);


SELECT pg_catalog.setval('redrive.order_wakeup_wakeup_seq', 1, false);


SELECT pg_catalog.setval('redrive.pause_pause_seq', 1, true);


SELECT pg_catalog.setval('redrive.redrive_redrive_seq', 1, false);


SELECT pg_catalog.setval('redrive.repeat_repeat_seq', 1, false);


SELECT pg_catalog.setval('redrive.transition_transition_seq', 1, false);


SELECT pg_catalog.setval('redrive.worker_worker_seq', 2, true);


ALTER TABLE ONLY redrive.alert_group
    ADD CONSTRAINT alert_group_pkey PRIMARY KEY (name);


ALTER TABLE ONLY redrive.attempt
    ADD CONSTRAINT attempt_pkey PRIMARY KEY (seq, fence);


ALTER TABLE ONLY redrive.audit
    ADD CONSTRAINT audit_pkey PRIMARY KEY (audit);


ALTER TABLE ONLY redrive.batch
    ADD CONSTRAINT batch_batch_id_key UNIQUE (batch_id);


ALTER TABLE ONLY redrive.batch_callback
    ADD CONSTRAINT batch_callback_pkey PRIMARY KEY (batch, name);


ALTER TABLE ONLY redrive.batch_member
    ADD CONSTRAINT batch_member_pkey PRIMARY KEY (batch, member);


ALTER TABLE ONLY redrive.batch_member
    ADD CONSTRAINT batch_member_seq_batch_key UNIQUE (seq, batch);


ALTER TABLE ONLY redrive.batch
    ADD CONSTRAINT batch_pkey PRIMARY KEY (batch);


ALTER TABLE ONLY redrive.batch_watch
    ADD CONSTRAINT batch_watch_pkey PRIMARY KEY (batch);


ALTER TABLE ONLY redrive.breaker_window
    ADD CONSTRAINT breaker_window_pkey PRIMARY KEY (destination);


ALTER TABLE ONLY redrive.dead_letter
    ADD CONSTRAINT dead_letter_pkey PRIMARY KEY (dead_letter);


ALTER TABLE ONLY redrive.dead_letter
    ADD CONSTRAINT dead_letter_seq_generation_key UNIQUE (seq, generation);


ALTER TABLE ONLY redrive.delivery
    ADD CONSTRAINT delivery_pkey PRIMARY KEY (seq);


ALTER TABLE ONLY redrive.delivery_state
    ADD CONSTRAINT delivery_state_pkey PRIMARY KEY (seq) WITH (fillfactor='30');


ALTER TABLE ONLY redrive.destination
    ADD CONSTRAINT destination_pkey PRIMARY KEY (destination_id);


ALTER TABLE ONLY redrive.destination
    ADD CONSTRAINT destination_tenant_name_key UNIQUE (tenant, name);


ALTER TABLE ONLY redrive.endpoint_quota
    ADD CONSTRAINT endpoint_quota_pkey PRIMARY KEY (tenant, action);


ALTER TABLE ONLY redrive.endpoint_template
    ADD CONSTRAINT endpoint_template_pkey PRIMARY KEY (one);


ALTER TABLE ONLY redrive.error_stack
    ADD CONSTRAINT error_stack_pkey PRIMARY KEY (stack);


ALTER TABLE ONLY redrive.event
    ADD CONSTRAINT event_event_id_key UNIQUE (event_id);


ALTER TABLE ONLY redrive.event
    ADD CONSTRAINT event_pkey PRIMARY KEY (event_seq);


ALTER TABLE ONLY redrive.event_schema
    ADD CONSTRAINT event_schema_pkey PRIMARY KEY (event_type);


ALTER TABLE ONLY redrive.failure_snapshot
    ADD CONSTRAINT failure_snapshot_pkey PRIMARY KEY (part);


ALTER TABLE ONLY redrive.failure_streak
    ADD CONSTRAINT failure_streak_pkey PRIMARY KEY (destination_id);


ALTER TABLE ONLY redrive.foreign_letter
    ADD CONSTRAINT foreign_letter_pkey PRIMARY KEY (seq);


ALTER TABLE ONLY redrive.foreign_queue
    ADD CONSTRAINT foreign_queue_pkey PRIMARY KEY (queue);


ALTER TABLE ONLY redrive.foreign_task
    ADD CONSTRAINT foreign_task_pkey PRIMARY KEY (task_key);


ALTER TABLE ONLY redrive.gate_event
    ADD CONSTRAINT gate_event_pkey PRIMARY KEY (gate_event);


ALTER TABLE ONLY redrive.gate
    ADD CONSTRAINT gate_gate_key UNIQUE (gate);


ALTER TABLE ONLY redrive.gate
    ADD CONSTRAINT gate_pkey PRIMARY KEY (kind, name);


ALTER TABLE ONLY redrive.generation
    ADD CONSTRAINT generation_pkey PRIMARY KEY (seq, generation);


ALTER TABLE ONLY redrive.handler_period
    ADD CONSTRAINT handler_period_pkey PRIMARY KEY (minutes, start_at, handler, shard);


ALTER TABLE ONLY redrive.handler
    ADD CONSTRAINT handler_pkey PRIMARY KEY (handler);


ALTER TABLE ONLY redrive.idempotent_handler
    ADD CONSTRAINT idempotent_handler_pkey PRIMARY KEY (handler);


ALTER TABLE ONLY redrive.identity
    ADD CONSTRAINT identity_pkey PRIMARY KEY (delivery_id);


ALTER TABLE ONLY redrive.job_occurrence
    ADD CONSTRAINT job_occurrence_pkey PRIMARY KEY (schedule, due_at);


ALTER TABLE ONLY redrive.job_options
    ADD CONSTRAINT job_options_pkey PRIMARY KEY (seq);


ALTER TABLE ONLY redrive.job_progress
    ADD CONSTRAINT job_progress_pkey PRIMARY KEY (seq);


ALTER TABLE ONLY redrive.job_result
    ADD CONSTRAINT job_result_pkey PRIMARY KEY (seq);


ALTER TABLE ONLY redrive.job_schedule
    ADD CONSTRAINT job_schedule_pkey PRIMARY KEY (name);


ALTER TABLE ONLY redrive.ledger_feature
    ADD CONSTRAINT ledger_feature_pkey PRIMARY KEY (feature, writer);


ALTER TABLE ONLY redrive.ledger
    ADD CONSTRAINT ledger_pkey PRIMARY KEY (one);


ALTER TABLE ONLY redrive.maintenance
    ADD CONSTRAINT maintenance_pkey PRIMARY KEY (job);


ALTER TABLE ONLY redrive.managed_endpoint
    ADD CONSTRAINT managed_endpoint_pkey PRIMARY KEY (destination_id);


ALTER TABLE ONLY redrive.operator_token
    ADD CONSTRAINT operator_token_digest_key UNIQUE (digest);


ALTER TABLE ONLY redrive.operator_token
    ADD CONSTRAINT operator_token_pkey PRIMARY KEY (operator_token);


ALTER TABLE ONLY redrive.operator_token
    ADD CONSTRAINT operator_token_token_id_key UNIQUE (token_id);


ALTER TABLE ONLY redrive.order_member
    ADD CONSTRAINT order_member_pkey PRIMARY KEY (seq, key_id);


ALTER TABLE ONLY redrive.order_queue
    ADD CONSTRAINT order_queue_pkey PRIMARY KEY (seq, key_id);


ALTER TABLE ONLY redrive.order_turn
    ADD CONSTRAINT order_turn_pkey PRIMARY KEY (key_id);


ALTER TABLE ONLY redrive.order_wakeup
    ADD CONSTRAINT order_wakeup_pkey PRIMARY KEY (wakeup);


ALTER TABLE ONLY redrive.parked_flow
    ADD CONSTRAINT parked_flow_pkey PRIMARY KEY (flow, lane);


ALTER TABLE ONLY redrive.parking_wakeup
    ADD CONSTRAINT parking_wakeup_pkey PRIMARY KEY (target, written_by);


ALTER TABLE ONLY redrive.pause
    ADD CONSTRAINT pause_pkey PRIMARY KEY (pause);


ALTER TABLE ONLY redrive.pending_key
    ADD CONSTRAINT pending_key_pkey PRIMARY KEY (key_id);


ALTER TABLE ONLY redrive.permit
    ADD CONSTRAINT permit_pkey PRIMARY KEY (gate, seq);


ALTER TABLE ONLY redrive.policy
    ADD CONSTRAINT policy_pkey PRIMARY KEY (version);


ALTER TABLE ONLY redrive.receiver_duplicate
    ADD CONSTRAINT receiver_duplicate_pkey PRIMARY KEY (destination, session);


ALTER TABLE ONLY redrive.redrive_item
    ADD CONSTRAINT redrive_item_pkey PRIMARY KEY (redrive, dead_letter);


ALTER TABLE ONLY redrive.redrive
    ADD CONSTRAINT redrive_pkey PRIMARY KEY (redrive);


ALTER TABLE ONLY redrive.redrive
    ADD CONSTRAINT redrive_redrive_id_key UNIQUE (redrive_id);


ALTER TABLE ONLY redrive.rejection
    ADD CONSTRAINT rejection_pkey PRIMARY KEY (code, session);


ALTER TABLE ONLY redrive.repeat_count
    ADD CONSTRAINT repeat_count_pkey PRIMARY KEY (seq, session);


ALTER TABLE ONLY redrive.repeat
    ADD CONSTRAINT repeat_pkey PRIMARY KEY (repeat);


ALTER TABLE ONLY redrive.retention
    ADD CONSTRAINT retention_pkey PRIMARY KEY (one);


ALTER TABLE ONLY redrive.retention_span
    ADD CONSTRAINT retention_span_pkey PRIMARY KEY (after_seq);


ALTER TABLE ONLY redrive.schema_migration
    ADD CONSTRAINT schema_migration_pkey PRIMARY KEY (version);


ALTER TABLE ONLY redrive.stored_secret
    ADD CONSTRAINT stored_secret_pkey PRIMARY KEY (destination_id, number);


ALTER TABLE ONLY redrive.subscription
    ADD CONSTRAINT subscription_pkey PRIMARY KEY (destination_id, filter);


ALTER TABLE ONLY redrive.tenant_erasure
    ADD CONSTRAINT tenant_erasure_pkey PRIMARY KEY (tenant);


ALTER TABLE ONLY redrive.tenant_minute
    ADD CONSTRAINT tenant_minute_pkey PRIMARY KEY (minute, worker, tenant);


ALTER TABLE ONLY redrive.tenant_occurrence
    ADD CONSTRAINT tenant_occurrence_pkey PRIMARY KEY (tenant, schedule, due_at);


ALTER TABLE ONLY redrive.tenant_schedule
    ADD CONSTRAINT tenant_schedule_pkey PRIMARY KEY (tenant, name);


ALTER TABLE ONLY redrive.transition
    ADD CONSTRAINT transition_pkey PRIMARY KEY (transition);


ALTER TABLE ONLY redrive.work_counter
    ADD CONSTRAINT work_counter_pkey PRIMARY KEY (counter, handler, destination, detail, shard);


ALTER TABLE ONLY redrive.worker_minute
    ADD CONSTRAINT worker_minute_pkey PRIMARY KEY (minute, worker);


ALTER TABLE ONLY redrive.worker
    ADD CONSTRAINT worker_name_key UNIQUE (name);


ALTER TABLE ONLY redrive.worker
    ADD CONSTRAINT worker_pkey PRIMARY KEY (worker);


CREATE INDEX attempt_by_stack ON redrive.attempt USING btree (stack) WHERE (stack IS NOT NULL);


CREATE INDEX audit_by_target ON redrive.audit USING btree (target, audit);


CREATE INDEX audit_by_tenant ON redrive.audit USING btree (tenant, audit);


CREATE INDEX batch_by_tenant ON redrive.batch USING btree (tenant, batch);


CREATE INDEX batch_callback_by_delivery ON redrive.batch_callback USING btree (seq);


CREATE INDEX batch_callback_by_time ON redrive.batch_callback USING btree (enqueued_at);


CREATE INDEX batch_closed ON redrive.batch USING btree (closed_at) WHERE (closed_at IS NOT NULL);


CREATE INDEX batch_watch_armed ON redrive.batch_watch USING btree (armed_seq) WHERE (armed_seq IS NOT NULL);


CREATE INDEX batch_watch_by_kind ON redrive.batch_watch USING btree (awaits);


CREATE INDEX batch_watch_unarmed ON redrive.batch_watch USING btree (seq) WHERE (COALESCE(armed_seq, ('-1'::integer)::bigint) <> seq);


CREATE INDEX dead_letter_by_tenant ON redrive.dead_letter USING btree (tenant, dead_letter) WHERE (state = 'open'::text);


CREATE INDEX dead_letter_open ON redrive.dead_letter USING btree (destination, cause, category, dead_letter) WHERE (state = 'open'::text);


CREATE INDEX dead_letter_redriven ON redrive.dead_letter USING btree (dead_letter) WHERE (state = 'redriven'::text);


CREATE INDEX delivery_by_destination ON redrive.delivery USING btree (destination, seq);


CREATE INDEX delivery_by_event ON redrive.delivery USING btree (event_seq) WHERE (event_seq IS NOT NULL);


CREATE INDEX delivery_by_tenant ON redrive.delivery USING btree (tenant, seq);


CREATE INDEX delivery_state_aside ON redrive.delivery_state USING btree (route, share, flow) WHERE ((disposition = 0) AND ((stage <> 0) OR (hold <> 0)));


CREATE INDEX delivery_state_asleep ON redrive.delivery_state USING btree (available_at, seq) WHERE ((disposition = 0) AND (hold = 0) AND (stage = 1));


CREATE INDEX delivery_state_claimable ON redrive.delivery_state USING btree (available_at) WHERE ((disposition = 0) AND (hold = 0) AND ((attempt + 0) < max_attempts) AND (parked IS NOT TRUE));


CREATE INDEX delivery_state_due ON redrive.delivery_state USING btree (available_at) WHERE ((disposition = 0) AND (hold = 0) AND (attempt < max_attempts));


CREATE INDEX delivery_state_ends ON redrive.delivery_state USING btree ((
CASE
    WHEN (disposition = 1) THEN leased_until
    ELSE deadline_at
END)) WHERE (disposition <= 1);


CREATE INDEX delivery_state_fair ON redrive.delivery_state USING btree (route, lane, share, flow, priority, available_at, seq) WHERE ((disposition = 0) AND (hold = 0) AND (stage = 0));


CREATE INDEX delivery_state_held ON redrive.delivery_state USING btree (flow) WHERE (hold <> 0);


CREATE INDEX delivery_state_parked ON redrive.delivery_state USING btree (route, lane, share, flow, priority, available_at, seq) WHERE ((disposition = 0) AND parked);


CREATE INDEX delivery_state_ready ON redrive.delivery_state USING btree (route, priority, available_at, seq) WHERE ((disposition = 0) AND (hold = 0));


CREATE INDEX delivery_state_scheduled ON redrive.delivery_state USING btree (available_at, seq) WHERE ((disposition = 0) AND (hold = 0) AND ((stage + 0) = 1) AND (parked IS NOT TRUE));


CREATE INDEX delivery_state_solo ON redrive.delivery_state USING btree (route, available_at, seq) WHERE ((disposition = 0) AND (hold = 0) AND (stage = 2));


CREATE INDEX delivery_state_webhook_aside ON redrive.delivery_state USING btree (share) WHERE (((route + 0) = '6719790070643480654'::bigint) AND (disposition = 0) AND ((stage <> 0) OR (hold <> 0)) AND (hold <> 1));


CREATE INDEX destination_staff_disabled ON redrive.destination USING btree (tenant) WHERE ((enabled = 0) AND (strpos(name, '~'::text) = 0) AND (strpos(settings, '"stored:secret-'::text) = 0));


CREATE INDEX destination_unusable ON redrive.destination USING btree (tenant) WHERE ((enabled = 0) OR ((settings !~~ '%"until":null%'::text) AND (settings ~~ '%"until":%'::text)));


CREATE INDEX event_purged ON redrive.event USING btree (purged_at) WHERE (purged_at IS NOT NULL);


CREATE INDEX event_unreferenced ON redrive.event USING btree (tenant, event_seq) WHERE ((fan_out = 0) OR ((purged_at + 0) IS NOT NULL));


CREATE INDEX foreign_letter_by_body ON redrive.foreign_letter USING btree (body_hash, seq);


CREATE UNIQUE INDEX foreign_letter_by_id ON redrive.foreign_letter USING btree (foreign_id, queue, ordinal);


CREATE INDEX foreign_letter_by_job ON redrive.foreign_letter USING btree (job_id, seq) WHERE (job_id IS NOT NULL);


CREATE INDEX foreign_letter_by_key ON redrive.foreign_letter USING btree (key, seq) WHERE (key IS NOT NULL);


CREATE INDEX foreign_letter_by_parent ON redrive.foreign_letter USING btree (parent) WHERE (parent IS NOT NULL);


CREATE INDEX foreign_task_by_age ON redrive.foreign_task USING btree (updated_at);


CREATE INDEX gate_ceiling ON redrive.gate USING btree (kind, name) WHERE (max_waiting IS NOT NULL);


CREATE INDEX gate_event_of ON redrive.gate_event USING btree (kind, name, gate_event);


CREATE INDEX identity_purged ON redrive.identity USING btree (purged_at) WHERE (purged_at IS NOT NULL);


CREATE INDEX job_occurrence_requested ON redrive.job_occurrence USING btree (schedule, due_at) WHERE (decision = 'requested'::text);


CREATE INDEX operator_token_by_actor ON redrive.operator_token USING btree (actor);


CREATE INDEX operator_token_by_scope ON redrive.operator_token USING btree ((
CASE
    WHEN (tenants ~~ '%", "%'::text) THEN ''::text
    ELSE tenants
END));


CREATE INDEX operator_token_by_tenant ON redrive.operator_token USING btree (tenants) WHERE (role = 'customer'::text);


CREATE INDEX order_member_by_key ON redrive.order_member USING btree (key_id, seq);


CREATE INDEX order_member_by_name ON redrive.order_member USING btree (name, seq);


CREATE INDEX order_queue_by_key ON redrive.order_queue USING btree (key_id, place, seq);


CREATE INDEX order_turn_review ON redrive.order_turn USING btree (review_at) WHERE (review_at IS NOT NULL);


CREATE INDEX parked_flow_next ON redrive.parked_flow USING btree (route, awaits, check_at);


CREATE INDEX parked_flow_scope ON redrive.parked_flow USING btree (scope);


CREATE INDEX pause_by_scope ON redrive.pause USING btree (name, kind);


CREATE INDEX pause_open ON redrive.pause USING btree (kind, name) WHERE (swept_at IS NULL);


CREATE INDEX pending_key_by_delivery ON redrive.pending_key USING btree (seq);


CREATE INDEX permit_given_away ON redrive.permit USING btree (seq) WHERE (given_away = 1);


CREATE INDEX redrive_incomplete ON redrive.redrive USING btree (redrive) WHERE (digest = ''::text);


CREATE INDEX redrive_item_by_delivery ON redrive.redrive_item USING btree (seq);


CREATE INDEX redrive_item_reasons ON redrive.redrive_item USING btree (redrive, state, why, at) WHERE (state = ANY (ARRAY['failed'::text, 'skipped'::text]));


CREATE INDEX redrive_item_under_way ON redrive.redrive_item USING btree (redrive, dead_letter) WHERE (state = 'under_way'::text);


CREATE INDEX redrive_live ON redrive.redrive USING btree (redrive) WHERE ((state = 'releasing'::text) OR (released > (delivered + failed)));


CREATE INDEX redrive_reserving ON redrive.redrive USING btree (redrive) WHERE (reserved_to > 0);


CREATE INDEX repeat_by_delivery ON redrive.repeat USING btree (seq);


CREATE INDEX tenant_erasure_due ON redrive.tenant_erasure USING btree (due_at) WHERE (due_at IS NOT NULL);


CREATE INDEX tenant_occurrence_decided ON redrive.tenant_occurrence USING btree (decided_at);


CREATE INDEX tenant_schedule_due ON redrive.tenant_schedule USING btree (handler, check_at);


CREATE INDEX transition_by_delivery ON redrive.transition USING btree (seq);


CREATE TRIGGER attempt_no_delete BEFORE DELETE ON redrive.attempt FOR EACH ROW WHEN ((current_setting('redrive.purging'::text, true) IS DISTINCT FROM 'on'::text)) EXECUTE FUNCTION redrive.refuse('attempt is append-only');


CREATE TRIGGER attempt_no_truncate BEFORE TRUNCATE ON redrive.attempt FOR EACH STATEMENT EXECUTE FUNCTION redrive.refuse('attempt is never emptied');


CREATE TRIGGER attempt_no_update BEFORE UPDATE ON redrive.attempt FOR EACH ROW WHEN (((current_setting('redrive.purging'::text, true) IS DISTINCT FROM 'on'::text) OR (new.excerpt IS NOT NULL) OR ((new.message IS NOT NULL) AND (new.message IS DISTINCT FROM old.message)) OR (((to_jsonb(new.*) - 'excerpt'::text) - 'message'::text) <> ((to_jsonb(old.*) - 'excerpt'::text) - 'message'::text)))) EXECUTE FUNCTION redrive.refuse('attempt is append-only');


CREATE TRIGGER audit_no_delete BEFORE DELETE ON redrive.audit FOR EACH ROW EXECUTE FUNCTION redrive.refuse('audit is append-only');


CREATE TRIGGER audit_no_truncate BEFORE TRUNCATE ON redrive.audit FOR EACH STATEMENT EXECUTE FUNCTION redrive.refuse('audit is never emptied');


CREATE TRIGGER audit_no_update BEFORE UPDATE ON redrive.audit FOR EACH ROW WHEN (((current_setting('redrive.purging'::text, true) IS DISTINCT FROM 'on'::text) OR ((((((new.audit IS DISTINCT FROM old.audit) OR (new.at IS DISTINCT FROM old.at)) OR (new.action IS DISTINCT FROM old.action)) OR (new.role IS DISTINCT FROM old.role)) OR (new.source IS DISTINCT FROM old.source)) OR (new.digest IS DISTINCT FROM old.digest)) OR
        CASE
            WHEN (old.tenant IS NULL) THEN (((((new.actor IS DISTINCT FROM old.actor) OR (new.target IS DISTINCT FROM old.target)) OR (new.reason IS DISTINCT FROM old.reason)) OR (new.before IS DISTINCT FROM old.before)) OR (new.after IS DISTINCT FROM old.after))
            ELSE ((old.tenant = ''::text) OR (new.actor <> '[erased]'::text) OR (new.target <> '[erased]'::text) OR (COALESCE(new.reason, new.before, new.after) IS NOT NULL))
        END)) EXECUTE FUNCTION redrive.refuse('audit is append-only');


CREATE TRIGGER dead_letter_batch_signal AFTER UPDATE OF state ON redrive.dead_letter FOR EACH ROW WHEN ((new.state = 'discarded'::text)) EXECUTE FUNCTION redrive.signal_batches();


CREATE TRIGGER dead_letter_evidence BEFORE UPDATE ON redrive.dead_letter FOR EACH ROW WHEN ((((((((((((((((new.seq IS DISTINCT FROM old.seq) OR (new.generation IS DISTINCT FROM old.generation)) OR (new.cause IS DISTINCT FROM old.cause)) OR (new.category IS DISTINCT FROM old.category)) OR (new.attempts IS DISTINCT FROM old.attempts)) OR (new.died_at IS DISTINCT FROM old.died_at)) OR (new.first_at IS DISTINCT FROM old.first_at)) OR (new.last_at IS DISTINCT FROM old.last_at)) OR (new.tenant IS DISTINCT FROM old.tenant)) OR (new.destination IS DISTINCT FROM old.destination)) OR (new.handler IS DISTINCT FROM old.handler)) OR (new.scope IS DISTINCT FROM old.scope)) OR (new.ambiguous IS DISTINCT FROM old.ambiguous)) OR (new.policy_version IS DISTINCT FROM old.policy_version)) OR ((old.state <> 'open'::text) AND (NOT ((old.state = 'redriven'::text) AND (new.state = 'open'::text)))))) EXECUTE FUNCTION redrive.refuse('dead_letter is evidence; only its state changes, and closed is final');


CREATE TRIGGER dead_letter_no_delete BEFORE DELETE ON redrive.dead_letter FOR EACH ROW WHEN (((old.state = 'open'::text) OR (current_setting('redrive.purging'::text, true) IS DISTINCT FROM 'on'::text))) EXECUTE FUNCTION redrive.refuse('dead_letter is evidence');


CREATE TRIGGER dead_letter_no_truncate BEFORE TRUNCATE ON redrive.dead_letter FOR EACH STATEMENT EXECUTE FUNCTION redrive.refuse('dead_letter is never emptied');


CREATE TRIGGER dead_letter_ordered AFTER UPDATE OF state ON redrive.dead_letter FOR EACH ROW WHEN ((new.state = 'discarded'::text)) EXECUTE FUNCTION redrive.order_left();


CREATE TRIGGER dead_letter_reservation AFTER UPDATE OF state ON redrive.dead_letter FOR EACH ROW WHEN ((new.state = 'open'::text)) EXECUTE FUNCTION redrive.reservation_restored();


CREATE TRIGGER delivery_no_delete BEFORE DELETE ON redrive.delivery FOR EACH ROW WHEN ((current_setting('redrive.purging'::text, true) IS DISTINCT FROM 'on'::text)) EXECUTE FUNCTION redrive.refuse('delivery is insert-only');


CREATE TRIGGER delivery_no_truncate BEFORE TRUNCATE ON redrive.delivery FOR EACH STATEMENT EXECUTE FUNCTION redrive.refuse('delivery is never emptied');


CREATE TRIGGER delivery_no_update BEFORE UPDATE ON redrive.delivery FOR EACH ROW EXECUTE FUNCTION redrive.refuse('delivery is insert-only');


CREATE TRIGGER delivery_state_batch_outcome AFTER DELETE ON redrive.delivery_state REFERENCING OLD TABLE AS deleted FOR EACH STATEMENT EXECUTE FUNCTION redrive.keep_batch_outcomes();


CREATE TRIGGER delivery_state_batch_signal AFTER UPDATE OF disposition ON redrive.delivery_state FOR EACH ROW WHEN ((((new.is_watched IS NOT NULL) AND (new.disposition > 1)) OR (old.disposition = 4))) EXECUTE FUNCTION redrive.signal_batches();


CREATE TRIGGER delivery_state_born BEFORE INSERT ON redrive.delivery_state FOR EACH ROW WHEN (((new.disposition <> 0) OR (new.attempt <> 0) OR (new.fence <> 0) OR (new.generation <> 0))) EXECUTE FUNCTION redrive.refuse('a delivery is born waiting, with an untouched budget');


CREATE TRIGGER delivery_state_legal AFTER UPDATE ON redrive.delivery_state FOR EACH ROW WHEN ((((old.disposition > 1) AND (NOT ((old.disposition = 4) AND (new.disposition = 0)))) OR (new.seq <> old.seq) OR (new.route <> old.route) OR (new.flow <> old.flow) OR (new.priority <> old.priority) OR (new.share <> old.share) OR ((old.disposition = 0) AND (new.disposition = ANY (ARRAY[2, 3])) AND (old.fence = 0)) OR (new.fence <> (old.fence + (((old.disposition = 0) AND (new.disposition = 1)))::integer)) OR (new.generation <> (old.generation + ((old.disposition = 4))::integer)) OR ((old.disposition <> 4) AND (new.attempt <> (old.attempt + (((old.disposition = 0) AND (new.disposition = 1)))::integer)) AND (NOT ((old.disposition = 1) AND (new.disposition = ANY (ARRAY[0, 4, 5])) AND (new.attempt = (old.attempt - 1))))) OR ((old.disposition = 4) AND (new.attempt <> 0)) OR ((old.disposition <> 4) AND (new.max_attempts <> old.max_attempts)) OR ((old.disposition <> 4) AND (new.deadline_at <> old.deadline_at) AND (NOT ((old.disposition = 0) AND (new.disposition = 0) AND ((new.deadline_at > old.deadline_at) OR (old.blocked_at IS NOT NULL))))) OR ((old.disposition = 1) AND (new.disposition = 1) AND (new.leased_by <> old.leased_by)) OR ((old.disposition = 0) AND (new.disposition = 1) AND ((old.hold <> 0) OR (new.hold <> 0) OR (new.started_at < old.available_at) OR (new.started_at >= old.deadline_at))))) EXECUTE FUNCTION redrive.refuse('illegal change of a delivery');


CREATE TRIGGER delivery_state_no_delete BEFORE DELETE ON redrive.delivery_state FOR EACH ROW WHEN ((current_setting('redrive.purging'::text, true) IS DISTINCT FROM 'on'::text)) EXECUTE FUNCTION redrive.refuse('a delivery is always in exactly one disposition');


CREATE TRIGGER delivery_state_no_live_delete BEFORE DELETE ON redrive.delivery_state FOR EACH ROW WHEN ((old.disposition <= 1)) EXECUTE FUNCTION redrive.refuse('a delivery is always in exactly one disposition');


CREATE TRIGGER delivery_state_no_truncate BEFORE TRUNCATE ON redrive.delivery_state FOR EACH STATEMENT EXECUTE FUNCTION redrive.refuse('delivery_state is never emptied');


CREATE TRIGGER delivery_state_order_deleted AFTER DELETE ON redrive.delivery_state FOR EACH ROW WHEN ((old.blocked_us IS NOT NULL)) EXECUTE FUNCTION redrive.order_left();


CREATE TRIGGER delivery_state_ordered AFTER UPDATE OF disposition, hold, available_at ON redrive.delivery_state FOR EACH ROW WHEN (((new.blocked_us IS NOT NULL) AND (new.disposition <> 1) AND (NOT (new.blocked_at IS DISTINCT FROM old.blocked_at)))) EXECUTE FUNCTION redrive.order_changed();


CREATE TRIGGER delivery_state_parking AFTER UPDATE OF disposition, hold, available_at ON redrive.delivery_state FOR EACH ROW WHEN (((new.parked IS NOT NULL) OR (old.limited AND (old.disposition = 1)))) EXECUTE FUNCTION redrive.wake_for_delivery();


CREATE TRIGGER delivery_state_rescheduled AFTER UPDATE OF available_at ON redrive.delivery_state FOR EACH ROW WHEN (((old.disposition = 0) AND (new.disposition = 0) AND (new.available_at < old.available_at))) EXECUTE FUNCTION redrive.require_rescheduled();


CREATE TRIGGER destination_credential_changed AFTER DELETE OR UPDATE OF credential ON redrive.destination FOR EACH ROW WHEN ((old.credential IS NOT NULL)) EXECUTE FUNCTION redrive.wake_for_scope();


CREATE TRIGGER event_no_delete BEFORE DELETE ON redrive.event FOR EACH ROW WHEN ((current_setting('redrive.purging'::text, true) IS DISTINCT FROM 'on'::text)) EXECUTE FUNCTION redrive.refuse('event is append-only');


CREATE TRIGGER event_no_early_delete BEFORE DELETE ON redrive.event FOR EACH ROW WHEN ((old.purged_at IS NULL)) EXECUTE FUNCTION redrive.refuse('event is append-only');


CREATE TRIGGER event_no_truncate BEFORE TRUNCATE ON redrive.event FOR EACH STATEMENT EXECUTE FUNCTION redrive.refuse('event is never emptied');


CREATE TRIGGER event_no_update BEFORE UPDATE ON redrive.event FOR EACH ROW WHEN (((NOT ((old.purged_at IS NULL) AND (new.purged_at IS NOT NULL) AND (new.payload = '\x'::bytea) AND (new.event_seq = old.event_seq) AND (new.event_id = old.event_id) AND (new.event_type = old.event_type) AND (new.payload_hash = old.payload_hash) AND (new.fan_out = old.fan_out) AND (new.tenant = old.tenant))) OR (current_setting('redrive.purging'::text, true) IS DISTINCT FROM 'on'::text))) EXECUTE FUNCTION redrive.refuse('event is append-only');


CREATE TRIGGER foreign_letter_no_delete BEFORE DELETE ON redrive.foreign_letter FOR EACH ROW WHEN ((current_setting('redrive.purging'::text, true) IS DISTINCT FROM 'on'::text)) EXECUTE FUNCTION redrive.refuse('foreign_letter is append-only');


CREATE TRIGGER foreign_letter_no_truncate BEFORE TRUNCATE ON redrive.foreign_letter FOR EACH STATEMENT EXECUTE FUNCTION redrive.refuse('foreign_letter is never emptied');


CREATE TRIGGER foreign_letter_no_update BEFORE UPDATE ON redrive.foreign_letter FOR EACH ROW EXECUTE FUNCTION redrive.refuse('foreign_letter is append-only');


CREATE TRIGGER gate_deleted AFTER DELETE ON redrive.gate FOR EACH ROW EXECUTE FUNCTION redrive.wake_for_scope();


CREATE TRIGGER gate_event_no_update BEFORE UPDATE ON redrive.gate_event FOR EACH ROW EXECUTE FUNCTION redrive.refuse('gate_event is append-only');


CREATE TRIGGER gate_relaxed AFTER UPDATE OF paused_until, blocked_until, breaker, breaker_until, interval_ns, burst, concurrency ON redrive.gate FOR EACH ROW WHEN (((new.paused_until < old.paused_until) OR (new.blocked_until < old.blocked_until) OR (new.breaker < old.breaker) OR (new.breaker_until < old.breaker_until) OR (((new.interval_ns IS DISTINCT FROM old.interval_ns) OR (new.burst IS DISTINCT FROM old.burst)) OR (new.concurrency IS DISTINCT FROM old.concurrency)))) EXECUTE FUNCTION redrive.wake_for_scope();


CREATE TRIGGER generation_no_delete BEFORE DELETE ON redrive.generation FOR EACH ROW WHEN ((current_setting('redrive.purging'::text, true) IS DISTINCT FROM 'on'::text)) EXECUTE FUNCTION redrive.refuse('generation is append-only');


CREATE TRIGGER generation_no_truncate BEFORE TRUNCATE ON redrive.generation FOR EACH STATEMENT EXECUTE FUNCTION redrive.refuse('generation is never emptied');


CREATE TRIGGER generation_no_update BEFORE UPDATE ON redrive.generation FOR EACH ROW EXECUTE FUNCTION redrive.refuse('generation is append-only');


CREATE TRIGGER identity_no_delete BEFORE DELETE ON redrive.identity FOR EACH ROW WHEN ((current_setting('redrive.purging'::text, true) IS DISTINCT FROM 'on'::text)) EXECUTE FUNCTION redrive.refuse('identity is insert-only');


CREATE TRIGGER identity_no_early_delete BEFORE DELETE ON redrive.identity FOR EACH ROW WHEN ((old.purged_at IS NULL)) EXECUTE FUNCTION redrive.refuse('identity is insert-only');


CREATE TRIGGER identity_no_truncate BEFORE TRUNCATE ON redrive.identity FOR EACH STATEMENT EXECUTE FUNCTION redrive.refuse('identity is never emptied');


CREATE TRIGGER identity_no_update BEFORE UPDATE ON redrive.identity FOR EACH ROW WHEN (((NOT ((old.purged_at IS NULL) AND (new.purged_at IS NOT NULL) AND (new.seq = old.seq) AND (new.delivery_id = old.delivery_id) AND (new.payload_hash = old.payload_hash) AND (new.first_seen = old.first_seen))) OR (current_setting('redrive.purging'::text, true) IS DISTINCT FROM 'on'::text))) EXECUTE FUNCTION redrive.refuse('identity is insert-only');


CREATE TRIGGER job_result_batch_outcome AFTER DELETE ON redrive.job_result REFERENCING OLD TABLE AS deleted FOR EACH STATEMENT EXECUTE FUNCTION redrive.keep_batch_outcomes();


CREATE TRIGGER ledger_feature_addressed_events AFTER INSERT ON redrive.event FOR EACH ROW WHEN ((new.destination IS NOT NULL)) EXECUTE FUNCTION redrive.record_feature('addressed_events', '0.6.0', '', '120000000');


CREATE TRIGGER ledger_feature_batches AFTER INSERT ON redrive.batch FOR EACH ROW WHEN (true) EXECUTE FUNCTION redrive.record_feature('batches', '0.6.0', '', '120000000');


CREATE TRIGGER ledger_feature_count_throttled AFTER INSERT ON redrive.policy FOR EACH ROW WHEN ((new.spec ~~ '%"count_throttled":%'::text)) EXECUTE FUNCTION redrive.record_feature('count_throttled', '0.5.0', 'cannot start using retry policies with count_throttled while workers older than 0.5.0 are running', '120000000');


CREATE TRIGGER ledger_feature_delayed_events AFTER INSERT ON redrive.event FOR EACH ROW WHEN ((new.delayed_until IS NOT NULL)) EXECUTE FUNCTION redrive.record_feature('delayed_events', '0.7.0.dev1', '', '120000000');


CREATE TRIGGER ledger_feature_endpoints AFTER INSERT OR UPDATE OF settings ON redrive.destination FOR EACH ROW WHEN ((new.settings ~~ '%"stored:secret-%'::text)) EXECUTE FUNCTION redrive.record_feature('endpoints', '0.6.0', 'cannot start using customer endpoints while workers older than 0.6.0 are running', '120000000');


CREATE TRIGGER ledger_feature_event_schedules AFTER INSERT OR UPDATE OF event_type ON redrive.tenant_schedule FOR EACH ROW WHEN ((new.event_type IS NOT NULL)) EXECUTE FUNCTION redrive.record_feature('event_schedules', '0.7.0.dev1', '', '120000000');


CREATE TRIGGER ledger_feature_imports AFTER INSERT ON redrive.foreign_queue FOR EACH ROW WHEN (true) EXECUTE FUNCTION redrive.record_feature('imports', '0.5.0', 'cannot start using imported dead letters while workers older than 0.5.0 are running', '120000000');


CREATE TRIGGER ledger_feature_job_options AFTER INSERT ON redrive.job_options FOR EACH ROW WHEN (((new.options ~~ '%"timeout_us":%'::text) OR (new.options ~~ '%"retry_on":%'::text) OR (new.options ~~ '%"metadata":%'::text))) EXECUTE FUNCTION redrive.record_feature('job_options', '0.6.0', 'cannot start using jobs with their own timeout, retry_on or metadata while workers older than 0.6.0 are running', '120000000');


CREATE TRIGGER ledger_feature_message_copies AFTER INSERT ON redrive.redrive FOR EACH ROW WHEN ((new.selection ~~ '%"copies":%'::text)) EXECUTE FUNCTION redrive.record_feature('message_copies', '0.6.0', 'cannot start using resends and redirected replays of imported messages while workers older than 0.6.0 are running', '120000000');


CREATE TRIGGER ledger_feature_ordering AFTER INSERT ON redrive.order_member FOR EACH ROW WHEN (true) EXECUTE FUNCTION redrive.record_feature('ordering', '0.6.0', '', '120000000');


CREATE TRIGGER ledger_feature_pools AFTER INSERT ON redrive.job_options FOR EACH ROW WHEN ((new.pool IS NOT NULL)) EXECUTE FUNCTION redrive.record_feature('pools', '0.6.0', '', '120000000');


CREATE TRIGGER ledger_feature_raw_bodies AFTER INSERT ON redrive.delivery FOR EACH ROW WHEN (((new.content_type = 'application/octet-stream'::text) AND (new.event_seq IS NULL))) EXECUTE FUNCTION redrive.record_feature('raw_bodies', '0.6.0', 'cannot start using consumed messages with raw bodies while workers older than 0.6.0 are running', '120000000');


CREATE TRIGGER ledger_feature_resends AFTER INSERT ON redrive.redrive FOR EACH ROW WHEN ((new.selection ~~ '%"resend":%'::text)) EXECUTE FUNCTION redrive.record_feature('resends', '0.5.0', '', '120000000');


CREATE TRIGGER ledger_feature_routed_messages AFTER INSERT ON redrive.delivery FOR EACH ROW WHEN (((new.envelope_version = ANY (ARRAY[2, 3])) AND (new.handler ~~ 'queue.%'::text))) EXECUTE FUNCTION redrive.record_feature('routed_messages', '0.6.0', '', '120000000');


CREATE TRIGGER ledger_feature_signatures AFTER INSERT OR UPDATE OF settings ON redrive.destination FOR EACH ROW WHEN ((new.settings ~~ '%"signatures":%'::text)) EXECUTE FUNCTION redrive.record_feature('signatures', '0.6.0', 'cannot start using other signature formats while workers older than 0.6.0 are running', '120000000');


CREATE TRIGGER ledger_feature_tenant_schedules AFTER INSERT ON redrive.tenant_schedule FOR EACH ROW WHEN (true) EXECUTE FUNCTION redrive.record_feature('tenant_schedules', '0.6.0', '', '120000000');


CREATE TRIGGER ledger_feature_type_tags AFTER INSERT ON redrive.delivery FOR EACH ROW WHEN ((((substr(new.payload, 1, 3) >= '\x7b2220'::bytea) AND (substr(new.payload, 1, 3) <= '\x7b222a'::bytea)) AND (POSITION(('\x222a2a223a5b227479706573222c'::bytea) IN (new.payload)) > 0))) EXECUTE FUNCTION redrive.record_feature('type_tags', '0.6.0', 'cannot start using UUIDs, dates and similar values in unannotated task parameters while workers older than 0.6.0 are running', '120000000');


CREATE TRIGGER ledger_feature_versioned_events AFTER INSERT ON redrive.event FOR EACH ROW WHEN ((new.payload_version IS NOT NULL)) EXECUTE FUNCTION redrive.record_feature('versioned_events', '0.7.0.dev1', 'cannot start using versioned events while workers older than 0.7.0.dev1 are running', '120000000');


CREATE TRIGGER pause_no_delete BEFORE DELETE ON redrive.pause FOR EACH ROW WHEN (((old.swept_at IS NULL) OR (current_setting('redrive.purging'::text, true) IS DISTINCT FROM 'on'::text))) EXECUTE FUNCTION redrive.refuse('pause is append-only');


CREATE TRIGGER pause_once BEFORE UPDATE ON redrive.pause FOR EACH ROW WHEN (((old.swept_at IS NOT NULL) OR (new.kind <> old.kind) OR (new.name <> old.name) OR (new.paused_at <> old.paused_at) OR (new.stops_age <> old.stops_age) OR (new.actor <> old.actor) OR (new.reason <> old.reason) OR ((old.ended_at IS NOT NULL) AND (new.ended_at IS DISTINCT FROM old.ended_at)))) EXECUTE FUNCTION redrive.refuse('a pause is placed once and ended once');


CREATE TRIGGER policy_no_delete BEFORE DELETE ON redrive.policy FOR EACH ROW EXECUTE FUNCTION redrive.refuse('policy is insert-only');


CREATE TRIGGER policy_no_truncate BEFORE TRUNCATE ON redrive.policy FOR EACH STATEMENT EXECUTE FUNCTION redrive.refuse('policy is never emptied');


CREATE TRIGGER policy_no_update BEFORE UPDATE ON redrive.policy FOR EACH ROW EXECUTE FUNCTION redrive.refuse('policy is insert-only');


CREATE TRIGGER redrive_frozen BEFORE UPDATE ON redrive.redrive FOR EACH ROW WHEN (((old.state <> 'freezing'::text) AND ((((((((((((new.digest IS DISTINCT FROM old.digest) OR (new.selected IS DISTINCT FROM old.selected)) OR (new.author IS DISTINCT FROM old.author)) OR (new.reason IS DISTINCT FROM old.reason)) OR (new.selection IS DISTINCT FROM old.selection)) OR (new.attempts IS DISTINCT FROM old.attempts)) OR (new.canary IS DISTINCT FROM old.canary)) OR (new.halt_percent IS DISTINCT FROM old.halt_percent)) OR (new.interval_ns IS DISTINCT FROM old.interval_ns)) OR (new.expires_at IS DISTINCT FROM old.expires_at)) OR (new.second_person IS DISTINCT FROM old.second_person)) OR ((new.shown <> old.shown) AND (current_setting('redrive.purging'::text, true) IS DISTINCT FROM 'on'::text)) OR ((old.approver IS NOT NULL) AND (new.approver IS DISTINCT FROM old.approver)) OR ((old.state = ANY (ARRAY['rejected'::text, 'done'::text, 'ended'::text, 'expired'::text])) AND (new.state <> old.state))))) EXECUTE FUNCTION redrive.refuse('what was planned does not change');


CREATE TRIGGER redrive_item_frozen AFTER INSERT ON redrive.redrive_item REFERENCING NEW TABLE AS added FOR EACH STATEMENT EXECUTE FUNCTION redrive.redrive_is_frozen();


CREATE TRIGGER redrive_item_legal BEFORE UPDATE ON redrive.redrive_item FOR EACH ROW WHEN (((((((new.redrive IS DISTINCT FROM old.redrive) OR (new.dead_letter IS DISTINCT FROM old.dead_letter)) OR (new.event IS DISTINCT FROM old.event)) OR (new.destination IS DISTINCT FROM old.destination)) OR (new.original IS DISTINCT FROM old.original)) OR ((new.seq <> old.seq) AND ((old.event IS NULL) OR (('to_go'::text <> old.state) AND ('to_go'::text <> new.state)))) OR (NOT (((old.state = 'to_go'::text) AND (new.state = ANY (ARRAY['under_way'::text, 'skipped'::text]))) OR ((old.state = 'under_way'::text) AND (new.state = ANY (ARRAY['to_go'::text, 'delivered'::text, 'failed'::text, 'skipped'::text]))))) OR ((old.event IS NOT NULL) AND (old.state = 'to_go'::text) AND (new.why = 'purged'::text)) OR ((old.event IS NOT NULL) AND (new.state = 'to_go'::text) AND (new.seq <> 0)))) EXECUTE FUNCTION redrive.refuse('an item goes out once and ends once');


CREATE TRIGGER redrive_item_no_delete BEFORE DELETE ON redrive.redrive_item FOR EACH ROW WHEN (((old.state = 'under_way'::text) OR (current_setting('redrive.purging'::text, true) IS DISTINCT FROM 'on'::text))) EXECUTE FUNCTION redrive.refuse('an item is kept');


CREATE TRIGGER redrive_item_no_truncate BEFORE TRUNCATE ON redrive.redrive_item FOR EACH STATEMENT EXECUTE FUNCTION redrive.refuse('redrive_item is never emptied');


CREATE TRIGGER redrive_item_reservation AFTER UPDATE OF state ON redrive.redrive_item FOR EACH ROW WHEN ((new.state = ANY (ARRAY['skipped'::text, 'to_go'::text]))) EXECUTE FUNCTION redrive.reservation_lapsed();


CREATE TRIGGER redrive_no_delete BEFORE DELETE ON redrive.redrive FOR EACH ROW WHEN (((old.state = ANY (ARRAY['freezing'::text, 'releasing'::text, 'halted'::text])) OR (current_setting('redrive.purging'::text, true) IS DISTINCT FROM 'on'::text))) EXECUTE FUNCTION redrive.refuse('a redrive is kept');


CREATE TRIGGER redrive_no_truncate BEFORE TRUNCATE ON redrive.redrive FOR EACH STATEMENT EXECUTE FUNCTION redrive.refuse('redrive is never emptied');


CREATE TRIGGER repeat_count_of_tombstone BEFORE INSERT ON redrive.repeat_count FOR EACH ROW EXECUTE FUNCTION redrive.keep_repeated();


CREATE TRIGGER repeat_no_delete BEFORE DELETE ON redrive.repeat FOR EACH ROW WHEN ((current_setting('redrive.purging'::text, true) IS DISTINCT FROM 'on'::text)) EXECUTE FUNCTION redrive.refuse('repeat is append-only');


CREATE TRIGGER repeat_no_update BEFORE UPDATE ON redrive.repeat FOR EACH ROW EXECUTE FUNCTION redrive.refuse('repeat is append-only');


CREATE TRIGGER repeat_of_tombstone BEFORE INSERT ON redrive.repeat FOR EACH ROW EXECUTE FUNCTION redrive.keep_repeated();


CREATE TRIGGER transition_batch_signal AFTER INSERT ON redrive.transition FOR EACH ROW WHEN ((new.kind = ANY (ARRAY['evidence_delivered'::text, 'evidence_no_op'::text]))) EXECUTE FUNCTION redrive.signal_batches();


CREATE TRIGGER transition_no_delete BEFORE DELETE ON redrive.transition FOR EACH ROW WHEN ((current_setting('redrive.purging'::text, true) IS DISTINCT FROM 'on'::text)) EXECUTE FUNCTION redrive.refuse('transition is append-only');


CREATE TRIGGER transition_no_truncate BEFORE TRUNCATE ON redrive.transition FOR EACH STATEMENT EXECUTE FUNCTION redrive.refuse('transition is never emptied');


CREATE TRIGGER transition_no_update BEFORE UPDATE ON redrive.transition FOR EACH ROW EXECUTE FUNCTION redrive.refuse('transition is append-only');


CREATE TRIGGER worker_release_required AFTER INSERT ON redrive.worker FOR EACH ROW EXECUTE FUNCTION redrive.require_release('120000000');


--
-- PostgreSQL database dump complete
--


