-- Inserting events and their webhook deliveries.

-- Insert events, with one delivery for each recipient, by the rules of tables/subscriptions.py. A duplicate
-- returns the deliveries of the first publish. heads is a JSON array of event attributes, in which target restricts an
-- event to one destination, and due or delay postpones it. A job can have a priority, and one that replaces another
-- inherits its deadline, max_attempts and hold. With explain, info is the withheld_as of explain_no_delivery
-- for an event that got no delivery. The other parameters are as in accept.
--
-- (x IN (SELECT ...)) IS TRUE forces a hash lookup. A join would use a nested loop, because the planner expects few
-- rows from a CTE even when the batch has hundreds of events.
CREATE OR REPLACE FUNCTION {schema}.publish_events(env text, heads text, ids bytea, hashes bytea, payloads bytea, ends int[],
                                                   calls int[], path text, producer text, mode int DEFAULT 0,
                                                   ceilings boolean DEFAULT true)
RETURNS TABLE (ord int, event_seq bigint, decided text, seqs bigint[], delivery_ids bytea[], info text) LANGUAGE plpgsql
SET enable_seqscan = off SET plan_cache_mode = force_generic_plan SET jit = off AS $$
#variable_conflict use_column
DECLARE
  now_us   bigint := {schema}.clock_us();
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
  unsent   record;
  of_type  record;
  has_new_job boolean;
  has_target boolean := false;
  private  text[];                         -- the types that tenants must not get by subscription
  private_addressed text[];                -- and those that they must not get even if an event names their destination
  unlisted text[];                         -- the types that customers' endpoints must not get
  withheld jsonb := '{}';                  -- with explain, the info of each withheld event, by its seq
  made_calls int[];
  made_events bigint[];                    -- event seqs, delivery seqs and IDs of the new deliveries
  made_seqs   bigint[];
  made_ids    bytea[];
BEGIN
  PERFORM {schema}.check_environment(env);
  IF mode & 12 > 0 THEN
    PERFORM set_config('lock_timeout', CASE WHEN mode & 4 = 4 THEN '50ms' ELSE '1s' END, true);
  END IF;
  FOR of_type IN
    SELECT h.type, array_remove(array_agg(h.target), NULL) AS targets, bool_and(h.is_listed) AS is_listed,
           bool_and(h.explain) AS explain
    FROM json_to_recordset(heads::json) AS h (type text, target text, is_listed boolean, explain boolean) GROUP BY h.type
  LOOP
    has_new_job := false;
    has_target := has_target OR of_type.targets <> '{}';
    IF of_type.targets <> '{}' THEN  -- a job protects the other events of its call
      has_new_job := EXISTS (SELECT FROM {schema}.destination d
                             WHERE d.tenant = '' AND d.destination_id = ANY (of_type.targets) AND strpos(d.name, '~') = 0);
    END IF;
    IF NOT coalesce(of_type.is_listed, {schema}.catalog_allows(of_type.type)) THEN
      unlisted := unlisted || of_type.type;
    ELSIF has_new_job THEN
      PERFORM {schema}.check_job_type(of_type.type, of_type.is_listed, of_type.explain);
    END IF;
    IF {schema}.is_private_type(of_type.type, false, has_new_job) THEN
      private := private || of_type.type;
      IF of_type.targets <> '{}' AND {schema}.is_private_type(of_type.type, true, has_new_job) THEN
        private_addressed := private_addressed || of_type.type;
      END IF;
    END IF;
  END LOOP;
  LOOP
    verdicts := NULL;
    BEGIN
      WITH head AS MATERIALIZED (
        SELECT h.*, nextval('{schema}.event_seq') AS event_seq, substr(ids, 16 * h.o::int - 15, 16) AS event_id,
               concat_ws(chr(10), h.tenant, h.type, h.envelope_version, coalesce(h.target, ''), h.channels) AS audience,
               nullif(greatest(coalesce(h.due, now_us + h.delay), now_us), now_us) AS delayed_until,
               substr(hashes, wide * (h.o::int - 1) + 1, wide) AS payload_hash,
               substr(payloads, coalesce(ends[h.o - 1], 0) + 1, ends[h.o] - coalesce(ends[h.o - 1], 0)) AS payload
        FROM ROWS FROM (json_to_recordset(heads::json) AS (
               key text, type text, tenant text, scope text, content_type text, envelope_version int,
               occurred_at bigint, target text, payload_version int, delay bigint, due bigint,
               channels text, priority int, deadline bigint, max_attempts int, hold int)) WITH ORDINALITY
             h (key, type, tenant, scope, content_type, envelope_version, occurred_at, target, payload_version, delay, due,
                channels, priority, deadline, max_attempts, hold, o)
      ), audience AS (
        SELECT DISTINCT h.audience, h.tenant, h.type, h.envelope_version AS version, h.target, h.channels FROM head h
      ), job_filter AS MATERIALIZED (
        SELECT s.filter FROM {schema}.destination d,
             LATERAL (SELECT filter FROM {schema}.subscription WHERE destination_id = d.destination_id OFFSET 0) s
        WHERE d.tenant = ''
      ), subscriber AS MATERIALIZED (
        SELECT a.audience, d.destination_id, d.scope, d.enabled, x.handler,
               coalesce((t.rule ->> 'policy_version')::bigint, d.policy_version) AS policy_version,
               coalesce((t.rule -> 'policy' ->> 'max_attempts')::int, d.max_attempts) AS max_attempts,
               coalesce((t.rule -> 'policy' ->> 'max_age')::bigint, d.max_age) AS max_age,
               {schema}.route_of(x.handler, a.version) AS route,
               {schema}.flow_of(x.handler, a.version, d.destination_id, a.tenant) AS flow,
               {schema}.share_of(a.tenant) AS share
        FROM audience a,
             LATERAL (SELECT * FROM {schema}.destination WHERE a.target IS NULL AND tenant IN (a.tenant, '')
                      UNION ALL
                      SELECT * FROM {schema}.destination WHERE destination_id = a.target AND tenant || '' IN (a.tenant, '')
                      OFFSET 0) d,
             LATERAL (SELECT CASE d.tenant WHEN '' THEN 'http/' || a.type ELSE 'webhook' END) x (handler),
             LATERAL (SELECT CASE d.tenant WHEN '' THEN (   -- ServiceRules.rule_for in domain/services.py
                        SELECT r.rule
                        FROM jsonb_array_elements(d.settings::jsonb -> 'service' -> 'types') WITH ORDINALITY r (rule, o)
                        WHERE {schema}.filter_matches(r.rule ->> 'pattern', a.type) ORDER BY r.o LIMIT 1) END
                      OFFSET 0) t (rule)
        WHERE CASE
          WHEN d.tenant = '' AND a.target IS NOT NULL THEN strpos(d.name, '~') = 0
          WHEN d.tenant <> '' AND NOT starts_with(a.type, 'redrive.')
               AND EXISTS (SELECT 1 FROM job_filter j WHERE {schema}.filter_matches(j.filter, a.type)) THEN false
          WHEN d.tenant <> '' AND a.type = ANY (CASE WHEN a.target IS NULL THEN private ELSE private_addressed END) THEN false
          WHEN a.type = ANY (unlisted) AND {schema}.is_endpoint(d.destination_id) THEN false
          WHEN a.target IS NULL AND strpos(d.settings, '"channels":') > 0
               AND (d.settings::jsonb -> 'channels' ?| coalesce(string_to_array(a.channels, ' '), '{}')) IS FALSE THEN false
          ELSE coalesce((SELECT bool_or({schema}.filter_matches(s.filter, a.type)) FROM {schema}.subscription s
                         WHERE s.destination_id = d.destination_id), d.tenant <> '')
          END
      ), fan AS (
        SELECT s.audience, count(*)::int AS width FROM subscriber s GROUP BY 1
      ), new AS (
        INSERT INTO {schema}.event (event_seq, accepted_at, occurred_at, envelope_version, fan_out, event_id, event_key,
                                    event_type, tenant, scope, content_type, payload_hash, payload, destination,
                                    payload_version, delayed_until, channels)
        SELECT h.event_seq, now_us, h.occurred_at, h.envelope_version, coalesce(f.width, 0),
               h.event_id, h.key, h.type, h.tenant, h.scope, h.content_type, h.payload_hash, h.payload, h.target,
               h.payload_version, h.delayed_until, h.channels
        FROM head h
        LEFT JOIN fan f ON f.audience = h.audience
        WHERE refused = '{}' OR calls[h.o] <> ALL (refused)
        ORDER BY h.event_id, h.o
        ON CONFLICT (event_id) DO NOTHING
        RETURNING event.event_seq
      ), item AS MATERIALIZED (
        SELECT nextval('{schema}.delivery_seq') AS seq, w.*, coalesce(w.deadline, w.due_at + w.max_age) AS deadline_at,
               {schema}.webhook_delivery_id(w.tenant, w.event_id, w.destination_id) AS delivery_id,
               CASE WHEN w.inherited_hold > 1 THEN w.inherited_hold WHEN w.enabled = 1 THEN 0 ELSE 1 END AS hold
        FROM (SELECT h.event_seq, h.event_id, h.key, h.tenant, h.content_type, h.envelope_version, h.payload_hash,
                     coalesce(h.scope, s.scope) AS scope, s.destination_id, s.enabled, s.policy_version,
                     least(h.max_attempts, s.max_attempts) AS max_attempts, s.max_age, s.handler, s.route, s.flow, s.share,
                     coalesce(h.delayed_until, now_us) AS due_at, coalesce(h.priority, 2) AS priority, h.deadline,
                     h.hold AS inherited_hold
              FROM head h
              JOIN subscriber s ON s.audience = h.audience
              WHERE (h.event_seq IN (SELECT new.event_seq FROM new)) IS TRUE
              ORDER BY h.o, s.destination_id) w
      ), taken AS (
        INSERT INTO {schema}.identity (seq, first_seen, delivery_id, payload_hash)
        SELECT i.seq, now_us, i.delivery_id, i.payload_hash FROM item i ORDER BY i.delivery_id
        ON CONFLICT (delivery_id) DO NOTHING
        RETURNING identity.seq
      ), made AS MATERIALIZED (
        SELECT i.* FROM item i WHERE (i.seq IN (SELECT taken.seq FROM taken)) IS TRUE
      ), fact AS (
        INSERT INTO {schema}.delivery (seq, event_seq, policy_version, deadline_at, first_queued_at, first_due_at,
                                       max_attempts, envelope_version, first_hold, delivery_id, payload_hash, handler,
                                       tenant, scope, destination, key, content_type)
        SELECT i.seq, i.event_seq, i.policy_version, i.deadline_at, now_us, i.due_at, i.max_attempts, i.envelope_version,
               i.hold, i.delivery_id, i.payload_hash, i.handler, i.tenant, i.scope, i.destination_id, i.key,
               i.content_type
        FROM made i ORDER BY i.seq
      ), state AS (
        INSERT INTO {schema}.delivery_state (seq, route, flow, share, deadline_at, available_at, fence, generation,
                                             attempt, max_attempts, lane, priority, disposition, hold, stage, is_sensitive)
        SELECT i.seq, i.route, i.flow, i.share, i.deadline_at, i.due_at, 0, 0, 0, i.max_attempts, 0, i.priority, 0, i.hold,
               (i.due_at > now_us)::int, nullif(i.content_type LIKE 'application/vnd.redrive.encrypted%', false)::int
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
                                     OR x.payload_version IS DISTINCT FROM i.payload_version
                                     OR x.channels IS DISTINCT FROM i.channels)
                                    AND x.event_seq IS NOT NULL AND NOT i.seq = ANY (fresh)) THEN 'conflict'
                              WHEN i.seq = ANY (fresh) OR calls[i.o] = ANY (refused) AND x.event_seq IS NULL THEN 'created'
                              WHEN x.event_seq IS NULL THEN 'gone'
                              WHEN mode & 1 = 1 AND x.accepted_at >= again_us THEN 'again'
                              ELSE 'duplicate' END ORDER BY i.o)
        INTO known, verdicts
        FROM ROWS FROM (unnest(dealt),
                        json_to_recordset(heads::json) AS (type text, target text, payload_version int, channels text))
             WITH ORDINALITY i (seq, type, target, payload_version, channels, o)
        LEFT JOIN {schema}.known_events(ids) x ON x.o = i.o;
        -- gone: ledger retention has since deleted the existing row, so retry the insert.
        IF EXISTS (SELECT 1 FROM unnest(verdicts, calls) v (decided, call)
                   WHERE v.decided = 'gone' OR (v.decided = 'conflict' AND v.call <> ALL (refused))) THEN
          opposed := ARRAY(SELECT v.o FROM unnest(verdicts) WITH ORDINALITY v (decided, o) WHERE v.decided = 'conflict');
          refused := refused || ARRAY(SELECT DISTINCT v.call FROM unnest(verdicts, calls) v (decided, call)
                                      WHERE v.decided = 'conflict' AND v.call <> ALL (refused));
          RAISE EXCEPTION USING ERRCODE = 'RD001';
        END IF;
      END IF;
      IF ceilings AND {schema}.has_ceilings() THEN
        made_calls := ARRAY(SELECT calls[u.o] FROM unnest(made_events) WITH ORDINALITY m (event_seq, n)
                            JOIN unnest(dealt) WITH ORDINALITY u (event_seq, o) ON u.event_seq = m.event_seq
                            ORDER BY m.n);
        SELECT array_agg(a.call ORDER BY a.call) FILTER (WHERE a.call IS NOT NULL) AS calls,
               array_agg({schema}.refusal(a.kind, a.name, a.ceiling, a.waiting, a.needed, a.room_us, a.called,
                                             a.opens_at, a.measured)
                         ORDER BY a.call) FILTER (WHERE a.call IS NOT NULL) AS whys,
               array_agg(a.seq ORDER BY a.seq, a.kind) FILTER (WHERE a.call IS NULL) AS seqs,
               array_agg({schema}.flag_reason(a.kind, a.called, a.ceiling, a.waiting)
                         ORDER BY a.seq, a.kind) FILTER (WHERE a.call IS NULL) AS texts
        INTO over
        FROM {schema}.admit(made_seqs, made_calls, now_us) a;
        IF over.calls IS NOT NULL THEN
          turned := turned || over.calls;
          whys := whys || over.whys;
          refused := refused || turned;
          RAISE EXCEPTION USING ERRCODE = 'RD001';
        ELSIF over.seqs IS NOT NULL THEN
          flagged := cardinality(over.seqs);
          INSERT INTO {schema}.transition (seq, at, kind, generation, fence, reason)
          SELECT u.seq, now_us, 'over_ceiling', 0, 0, u.reason FROM unnest(over.seqs, over.texts) u (seq, reason);
        END IF;
      END IF;
      EXIT;
    EXCEPTION WHEN SQLSTATE 'RD001' THEN
      NULL;
    END;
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
  IF (private IS NOT NULL OR unlisted IS NOT NULL OR has_target) AND fresh IS DISTINCT FROM made_events THEN
    FOR unsent IN
      SELECT array_agg(h.seq) AS seqs, x.withheld_as, x.message, x.hint
      FROM ROWS FROM (unnest(dealt), json_to_recordset(heads::json) AS (type text, tenant text, target text))
           h (seq, type, tenant, target),
           LATERAL {schema}.explain_no_delivery(h.type, h.tenant, h.target, h.type = ANY (unlisted)) x
      WHERE (h.seq IN (SELECT unnest(fresh) EXCEPT SELECT unnest(made_events))) IS TRUE AND x.message IS NOT NULL
      GROUP BY x.withheld_as, x.message, x.hint
    LOOP
      IF unsent.withheld_as IS NOT NULL AND heads::json -> 0 ->> 'explain' = 'true' THEN  -- the library logs its own warning
        withheld := withheld || (SELECT jsonb_object_agg(s, unsent.withheld_as) FROM unnest(unsent.seqs) s);
      ELSIF unsent.withheld_as IS NOT NULL OR path = 'sql' THEN
        RAISE WARNING 'redrive: %', unsent.message USING HINT = unsent.hint;
      END IF;
    END LOOP;
  END IF;
  IF verdicts IS NULL THEN
    RETURN QUERY
    SELECT u.o::int, u.seq, 'created', coalesce(m.seqs, '{}'), coalesce(m.ids, '{}'), withheld ->> u.seq::text
    FROM unnest(dealt) WITH ORDINALITY u (seq, o)
    LEFT JOIN (SELECT x.event_seq, array_agg(x.seq ORDER BY x.seq) AS seqs, array_agg(x.id ORDER BY x.seq) AS ids
               FROM unnest(made_events, made_seqs, made_ids) x (event_seq, seq, id) GROUP BY x.event_seq) m
      ON m.event_seq = u.seq
    ORDER BY u.o;
    RETURN;
  END IF;
  -- Record a duplicate or conflict against every delivery of the first publish.
  PERFORM {schema}.note_repeats(array_agg(d.seq ORDER BY u.o, d.seq), array_agg(u.decided ORDER BY u.o, d.seq),
                                now_us, publish_events.path, publish_events.producer)
  FROM unnest(known, verdicts, calls) WITH ORDINALITY u (seq, decided, call, o)
  JOIN {schema}.deliveries_of(known) d ON d.event_seq = u.seq
  WHERE u.decided = 'conflict' OR (u.decided = 'duplicate' AND u.call <> ALL (refused))
  HAVING count(*) > 0;
  -- An event without deliveries has nothing to record a conflict against, so only count it.
  INSERT INTO {schema}.rejection AS r (code, session, count)
  SELECT 'conflict', pg_backend_pid(), count(*)
  FROM unnest(known, verdicts) u (seq, decided)
  WHERE u.decided = 'conflict' AND u.seq NOT IN (SELECT d.event_seq FROM {schema}.deliveries_of(known) d)
  HAVING count(*) > 0
  ON CONFLICT (code, session) DO UPDATE SET count = r.count + excluded.count;
  RETURN QUERY
  SELECT u.o::int, coalesce(u.seq, 0),
         CASE WHEN u.decided <> 'conflict' AND u.call = ANY (turned) THEN 'refused'
              WHEN u.decided = 'again' THEN 'created' ELSE u.decided END,
         coalesce(m.seqs, '{}'), coalesce(m.ids, '{}'),
         coalesce(whys[array_position(turned, u.call)], withheld ->> u.seq::text)
  FROM unnest(known, verdicts, calls) WITH ORDINALITY u (seq, decided, call, o)
  LEFT JOIN (SELECT d.event_seq, array_agg(d.seq ORDER BY d.seq) AS seqs, array_agg(d.delivery_id ORDER BY d.seq) AS ids
             FROM {schema}.deliveries_of(known) d GROUP BY d.event_seq) m ON m.event_seq = u.seq
  ORDER BY u.o;
END
$$;

-- The rule of catalog_allows in tables/subscriptions.py. Publishers may not read the tables of this function and the next.
CREATE OR REPLACE FUNCTION {schema}.catalog_allows(type_name text) RETURNS boolean
LANGUAGE plpgsql STABLE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  -- PostgreSQL rejects some Unicode escapes, which only descriptions and examples can contain.
  listed json := (SELECT replace(spec, E'\\u', E'\\n')::json -> 'event_types' FROM {schema}.endpoint_template WHERE one = 1);
BEGIN
  RETURN listed IS NULL OR listed -> type_name IS NOT NULL OR NOT EXISTS (SELECT FROM json_object_keys(listed));
END
$$;

CREATE OR REPLACE FUNCTION {schema}.is_endpoint(id text) RETURNS boolean
LANGUAGE plpgsql STABLE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
BEGIN
  RETURN EXISTS (SELECT FROM {schema}.managed_endpoint WHERE destination_id = id);
END
$$;
GRANT EXECUTE ON FUNCTION {schema}.catalog_allows, {schema}.is_endpoint TO PUBLIC;   -- see submit.sql

-- The rule of Subscriptions.is_only_for_jobs in tables/subscriptions.py.
CREATE OR REPLACE FUNCTION {schema}.is_only_for_jobs(type_name text, addressed boolean) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
BEGIN
  RETURN {schema}.is_private_type(type_name, addressed, false) OR NOT starts_with(type_name, 'redrive.') AND EXISTS (
    SELECT FROM {schema}.destination d,
         LATERAL (SELECT filter FROM {schema}.subscription WHERE destination_id = d.destination_id OFFSET 0) s
    WHERE d.tenant = '' AND {schema}.filter_matches(s.filter, type_name));
END
$$;

-- The rule of Subscriptions.check_job_type in tables/subscriptions.py. With explain, the library raises its own error.
CREATE OR REPLACE FUNCTION {schema}.check_job_type(type_name text, is_listed boolean, explain boolean) RETURNS void
LANGUAGE plpgsql AS $$
BEGIN
  -- No catalog lists '', so it is allowed only if there is none.
  IF coalesce(is_listed, NOT {schema}.catalog_allows('')) AND NOT {schema}.is_only_for_jobs(type_name, false)
     AND {schema}.is_private_type(type_name, false, true) THEN
    IF explain THEN
      PERFORM {schema}.reject_call('listed_type', json_build_array(type_name));
    END IF;
    PERFORM {schema}.bad_input(
      type_name || ' is in the event catalog, and a job of this type would keep it from all customers',
      'omit destination to send it to customers, or give the job another type; to allow both, run: '
      || 'redrive destination release-type ' || type_name || ' --reason TEXT');
  END IF;
END
$$;

-- Explain why an event got no delivery, as jobs/producer/results.py does. Null if it merely has no subscriber.
-- withheld_as is the result of Subscriptions.withheld_as in tables/subscriptions.py.
CREATE OR REPLACE FUNCTION {schema}.explain_no_delivery(type_name text, of_tenant text, target text, is_unlisted boolean,
                                                        OUT withheld_as text, OUT message text, OUT hint text)
LANGUAGE plpgsql STABLE AS $$
BEGIN
  IF target IS NULL AND {schema}.is_private_type(type_name, false, false) THEN
    withheld_as := 'private';
    message := 'the type has been used only for jobs';
    hint := 'publish it to an internal destination with a new event ID, or if it is for customers, run: '
            || 'redrive destination release-type ' || type_name || ' --reason TEXT';
  ELSIF target IS NOT NULL AND {schema}.is_only_for_jobs(type_name, true) THEN
    withheld_as := 'private';
    message := 'the type is only for jobs';
    hint := 'publish again with a new event ID, either to an internal destination or with another type';
  ELSIF is_unlisted AND EXISTS (
    SELECT FROM {schema}.destination d
    WHERE d.tenant = of_tenant AND d.destination_id = coalesce(target, d.destination_id) AND {schema}.is_endpoint(d.destination_id)
      AND (SELECT bool_or({schema}.filter_matches(s.filter, type_name)) FROM {schema}.subscription s
           WHERE s.destination_id = d.destination_id) IS NOT FALSE) THEN
    withheld_as := 'unlisted';
    message := 'the event catalog does not list it';
    hint := 'if it is for customers, add it to endpoint_template.event_types, and publish again with a new event ID';
  ELSIF target IS NOT NULL THEN
    message := 'destination ' || target || ' was removed or does not subscribe to it';
    hint := 'after you subscribe it, run: redrive resend --backfill --destination ' || target || ' --event-type ' || type_name;
  END IF;
  message := type_name || ' was not sent, because ' || message;
END
$$;

-- The warning of a published event, for the SQL API. A new column in the result of publish() would break prepared
-- statements that select *. The function is volatile, so that it sees an event that the calling statement inserted.
CREATE OR REPLACE FUNCTION {schema}.warning(event_id text) RETURNS text LANGUAGE plpgsql STRICT
SET enable_seqscan = off SET jit = off AS $$
DECLARE
  id constant bytea := {schema}.from_text('evt', event_id);
BEGIN
  RETURN (SELECT x.message || '; ' || x.hint
          FROM {schema}.event e,
               LATERAL {schema}.explain_no_delivery(e.event_type, e.tenant, e.destination, NOT {schema}.catalog_allows(e.event_type)) x
          WHERE e.event_id = id AND e.fan_out + 0 = 0
            AND (SELECT count(*) FROM {schema}.delivery d WHERE d.event_seq = e.event_seq) = 0);
END
$$;
GRANT EXECUTE ON FUNCTION {schema}.is_only_for_jobs, {schema}.check_job_type, {schema}.explain_no_delivery, {schema}.warning
  TO PUBLIC;   -- see submit.sql

CREATE OR REPLACE FUNCTION {schema}.known_events(ids bytea)
RETURNS TABLE (o int, event_seq bigint, accepted_at bigint, event_type text, payload_hash bytea, destination text,
               payload_version int, channels text)
LANGUAGE plpgsql
SET enable_seqscan = off SET plan_cache_mode = force_custom_plan SET jit = off AS $$
BEGIN
  RETURN QUERY
  SELECT k.o, x.event_seq, x.accepted_at, x.event_type, x.payload_hash, x.destination, x.payload_version, x.channels
  FROM generate_series(1, length(ids) / 16) k (o)
  JOIN {schema}.event x ON x.event_id = substr(ids, 16 * k.o - 15, 16);
END
$$;
GRANT EXECUTE ON FUNCTION {schema}.known_events TO PUBLIC;   -- see submit.sql

CREATE OR REPLACE FUNCTION {schema}.deliveries_of(events bigint[])
RETURNS TABLE (event_seq bigint, seq bigint, delivery_id bytea) LANGUAGE plpgsql
SET enable_seqscan = off SET plan_cache_mode = force_custom_plan SET jit = off AS $$
BEGIN
  RETURN QUERY
  SELECT d.event_seq, d.seq, d.delivery_id FROM {schema}.delivery d
  WHERE d.event_seq = ANY (events)
    -- Leave out resends. Only they are queued after their event, and producers may lack the right to read transition.
    AND d.first_queued_at = (SELECT e.accepted_at FROM {schema}.event e WHERE e.event_seq = d.event_seq);
END
$$;

-- Return whether an event type matches a filter (domain/event_filter.py). If both have the same number of dots, %
-- cannot match a dot, so LIKE compares segment by segment. A filter ending in .** with no other * is a prefix match.
CREATE OR REPLACE FUNCTION {schema}.filter_matches(filter text, event_type text) RETURNS boolean
LANGUAGE sql IMMUTABLE PARALLEL SAFE AS $$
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
