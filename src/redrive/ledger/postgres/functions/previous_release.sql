-- Compatibility wrappers for the workers and producers of earlier releases. A later breaking migration drops them.

-- 0.6.0 refuses a ledger without this function.
CREATE OR REPLACE FUNCTION {schema}.lease_1(by_worker int, got tid[], now_us bigint, lease_us bigint) RETURNS bigint[]
LANGUAGE sql AS $$
  SELECT {schema}.lease_2({schema}.add_selected_1({schema}.new_claim_1(by_worker, lease_us, now_us, 0, false), got, NULL, NULL))
$$;

-- 0.7.0 refuses a ledger without this function.
CREATE OR REPLACE FUNCTION {schema}.known_events_3(ids bytea)
RETURNS TABLE (o int, event_seq bigint, accepted_at bigint, event_type text, payload_hash bytea, destination text,
               payload_version int)
LANGUAGE plpgsql AS $$
BEGIN
  RETURN QUERY
  SELECT x.o, x.event_seq, x.accepted_at, x.event_type, x.payload_hash, x.destination, x.payload_version
  FROM {schema}.known_events_4(ids) x;
END
$$;
GRANT EXECUTE ON FUNCTION {schema}.known_events_3 TO PUBLIC;

-- 0.6.0 refuses a ledger without this function.
CREATE OR REPLACE FUNCTION {schema}.known_events_2(ids bytea)
RETURNS TABLE (o int, event_seq bigint, accepted_at bigint, event_type text, payload_hash bytea, destination text)
LANGUAGE plpgsql AS $$
BEGIN
  RETURN QUERY
  SELECT x.o, x.event_seq, x.accepted_at, x.event_type, x.payload_hash, x.destination FROM {schema}.known_events_3(ids) x;
END
$$;

-- The publish() of releases up to 0.9.0 has fewer parameters, so a call would match both it and the current one.
-- Renaming it keeps running calls and dependent objects working. The current function gets its privileges.
DO $$
DECLARE
  of_0_6       constant text := 'text, json, json, text, text, text, timestamptz, text, bytea';
  of_0_7       constant text := of_0_6 || ', interval, timestamptz, integer, text';
  old_function constant regprocedure := coalesce(
    to_regprocedure(format('{schema}.publish(%s)', of_0_6)), to_regprocedure(format('{schema}.publish(%s)', of_0_7)),
    to_regprocedure(format('{schema}.publish(%s, text, text, text[])', of_0_7)));
  old_acl      constant aclitem[] := (SELECT coalesce(proacl, acldefault('f', proowner)) FROM pg_proc WHERE oid = old_function);
  new_acl      aclitem[];
  command      text;
BEGIN
  IF old_function IS NULL THEN
    RETURN;
  END IF;
  EXECUTE format('ALTER FUNCTION %s RENAME TO %s', old_function,
                 (SELECT CASE pronargs WHEN 9 THEN 'publish_0' WHEN 13 THEN 'publish_0_7' ELSE 'publish_0_9' END
                  FROM pg_proc WHERE oid = old_function));
  SELECT coalesce(proacl, acldefault('f', proowner)) INTO new_acl FROM pg_proc WHERE oid = to_regproc('{schema}.publish');
  FOR command IN
    SELECT format(s.template, coalesce(nullif(a.grantee, 0)::regrole::text, 'PUBLIC'),
                  CASE WHEN a.is_grantable THEN 'WITH GRANT OPTION' END)
    FROM (VALUES (1, 'REVOKE ALL ON FUNCTION {schema}.publish FROM %s', new_acl),
                 (2, 'GRANT EXECUTE ON FUNCTION {schema}.publish TO %s %s', old_acl)) s (step, template, acl),
         unnest(s.acl) i (item), aclexplode(ARRAY[i.item]) a
    WHERE new_acl <> old_acl ORDER BY s.step
  LOOP
    EXECUTE command;
  END LOOP;
END
$$;

CREATE OR REPLACE FUNCTION {schema}.publish_0_9(event_type text, payload json DEFAULT NULL, event_id json DEFAULT NULL,
                                                tenant text DEFAULT 'default', scope text DEFAULT NULL,
                                                content_type text DEFAULT 'application/json',
                                                occurred_at timestamptz DEFAULT NULL, environment text DEFAULT NULL,
                                                body bytea DEFAULT NULL, delay interval DEFAULT NULL,
                                                at timestamptz DEFAULT NULL, version integer DEFAULT NULL,
                                                destination text DEFAULT NULL, sequence text DEFAULT NULL,
                                                on_dead text DEFAULT NULL, channels text[] DEFAULT NULL)
RETURNS SETOF {schema}.publication LANGUAGE plpgsql ROWS 1 AS $$
BEGIN
  RETURN QUERY
  SELECT * FROM {schema}.publish(event_type, payload, event_id, tenant, scope, content_type, occurred_at, environment, body,
                                 delay, at, version, destination, sequence, on_dead, channels);
END
$$;

CREATE OR REPLACE FUNCTION {schema}.publish_0_7(event_type text, payload json DEFAULT NULL, event_id json DEFAULT NULL,
                                                tenant text DEFAULT 'default', scope text DEFAULT NULL,
                                                content_type text DEFAULT 'application/json',
                                                occurred_at timestamptz DEFAULT NULL, environment text DEFAULT NULL,
                                                body bytea DEFAULT NULL, delay interval DEFAULT NULL,
                                                at timestamptz DEFAULT NULL, version integer DEFAULT NULL,
                                                destination text DEFAULT NULL)
RETURNS SETOF {schema}.publication LANGUAGE plpgsql ROWS 1 AS $$
BEGIN
  RETURN QUERY
  SELECT * FROM {schema}.publish(event_type, payload, event_id, tenant, scope, content_type, occurred_at, environment, body,
                                 delay, at, version, destination);
END
$$;

CREATE OR REPLACE FUNCTION {schema}.publish_0(event_type text, payload json DEFAULT NULL, event_id json DEFAULT NULL,
                                              tenant text DEFAULT 'default', scope text DEFAULT NULL,
                                              content_type text DEFAULT 'application/json',
                                              occurred_at timestamptz DEFAULT NULL, environment text DEFAULT NULL,
                                              body bytea DEFAULT NULL)
RETURNS SETOF {schema}.publication LANGUAGE plpgsql ROWS 1 AS $$
BEGIN
  RETURN QUERY
  SELECT * FROM {schema}.publish(event_type, payload, event_id, tenant, scope, content_type, occurred_at, environment, body);
END
$$;

-- 0.2.0 cannot handle a refused result, so queue depth limits are not enforced.
CREATE OR REPLACE FUNCTION {schema}.accept_1(env text, kinds text, kind int[], calls int[], keys text, ids bytea,
                                             hashes bytea, payloads bytea, ends int[], policies text, path text,
                                             producer text, mode int)
RETURNS TABLE (ord int, seq bigint, decided text) LANGUAGE plpgsql AS $$
#variable_conflict use_column
BEGIN
  RETURN QUERY
  SELECT a.ord, a.seq, a.decided
  FROM {schema}.accept_2(accept_1.env, accept_1.kinds, accept_1.kind, accept_1.calls, accept_1.keys, accept_1.ids,
                         accept_1.hashes, accept_1.payloads, accept_1.ends, accept_1.policies, accept_1.path,
                         accept_1.producer, accept_1.mode, false) a;
END
$$;

CREATE OR REPLACE FUNCTION {schema}.publish_1(env text, heads text, ids bytea, hashes bytea, payloads bytea, ends int[],
                                              calls int[], path text, producer text, mode int DEFAULT 0)
RETURNS TABLE (ord int, event_seq bigint, decided text, seqs bigint[], delivery_ids bytea[]) LANGUAGE plpgsql AS $$
#variable_conflict use_column
BEGIN
  RETURN QUERY
  SELECT p.ord, p.event_seq, p.decided, p.seqs, p.delivery_ids
  FROM {schema}.publish_2(publish_1.env, publish_1.heads, publish_1.ids, publish_1.hashes, publish_1.payloads,
                          publish_1.ends, publish_1.calls, publish_1.path, publish_1.producer, publish_1.mode, false) p;
END
$$;

CREATE OR REPLACE FUNCTION {schema}.reserve_2(by_worker int, of_routes bigint[], fresh int, retries int, redrives int,
                                              lease_us bigint, since bigint, lost boolean, solo boolean,
                                              at_routes bigint[], at_lanes int[], at_shares bigint[], at_left int[],
                                              flow_lines bigint[], flow_shares bigint[], flow_flows bigint[],
                                              low_flows bigint[], low_ats bigint[])
RETURNS TABLE (seq bigint, delivery_id bytea, handler text, tenant text, scope text, destination text, generation int,
               attempt int, max_attempts int, deadline_at bigint, fence bigint, started_at bigint, leased_until bigint,
               deferrals int, ambiguous boolean, envelope_version int, content_type text, payload bytea,
               payload_hash bytea, policy_version bigint, event_id bytea, event_type text, occurred_at bigint,
               available_at bigint, info text)
LANGUAGE sql AS $$
  SELECT * FROM {schema}.reserve_3(by_worker, of_routes, fresh, retries, redrives, lease_us, since, lost, solo,
                                   at_routes, at_lanes, at_shares, at_left, flow_lines, flow_shares, flow_flows,
                                   low_flows, low_ats, NULL, NULL)
$$;

CREATE OR REPLACE FUNCTION {schema}.reserve_without_1(by_worker int, of_routes bigint[], fresh int, retries int,
                                                      redrives int, lease_us bigint, since bigint, lost boolean,
                                                      solo boolean, at_routes bigint[], at_lanes int[],
                                                      at_shares bigint[], at_left int[], flow_lines bigint[],
                                                      flow_shares bigint[], flow_flows bigint[], low_flows bigint[],
                                                      low_ats bigint[], without text)
RETURNS TABLE (seq bigint, delivery_id bytea, handler text, tenant text, scope text, destination text, generation int,
               attempt int, max_attempts int, deadline_at bigint, fence bigint, started_at bigint, leased_until bigint,
               deferrals int, ambiguous boolean, envelope_version int, content_type text, payload bytea,
               payload_hash bytea, policy_version bigint, event_id bytea, event_type text, occurred_at bigint,
               available_at bigint, info text)
LANGUAGE sql AS $$
  SELECT * FROM {schema}.reserve_3(by_worker, of_routes, fresh, retries, redrives, lease_us, since, lost, solo,
                                   at_routes, at_lanes, at_shares, at_left, flow_lines, flow_shares, flow_flows,
                                   low_flows, low_ats, NULL, without)
$$;

CREATE OR REPLACE FUNCTION {schema}.look_1(of_routes bigint[], after bigint,
                                           OUT now_us bigint, OUT due_at bigint, OUT ends_at bigint)
LANGUAGE sql AS $$
  SELECT l.now_us, l.due_at, l.ends_at FROM {schema}.look_2(of_routes, after, 0) l
$$;

-- Claim without a saved cursor. Deliveries that need an isolated process are returned last, one at a time, and only if
-- no live worker that supports isolation has their handler.
CREATE OR REPLACE FUNCTION {schema}.reserve_1(by_worker int, of_routes bigint[], lows bigint[], want int,
                                              lease_us bigint, since bigint, lost boolean)
RETURNS TABLE (seq bigint, delivery_id bytea, handler text, tenant text, scope text, destination text, generation int,
               attempt int, max_attempts int, deadline_at bigint, fence bigint, started_at bigint, leased_until bigint,
               deferrals int, ambiguous boolean, envelope_version int, content_type text, payload bytea,
               payload_hash bytea, policy_version bigint, event_id bytea, event_type text, occurred_at bigint,
               available_at bigint)
LANGUAGE plpgsql AS $$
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
        WHERE x NOT IN (SELECT {schema}.route_of(r ->> 0, (r ->> 1)::int)
                        FROM {schema}.worker w CROSS JOIN json_array_elements(w.routes::json) r
                        WHERE w.slots > 0 AND w.stopped_at IS NULL
                          AND w.seen_at > {schema}.clock_us() - 120000000));
    END IF;
    RETURN QUERY
    SELECT r.seq, r.delivery_id, r.handler, r.tenant, r.scope, r.destination, r.generation, r.attempt, r.max_attempts,
           r.deadline_at, r.fence, r.started_at, r.leased_until, r.deferrals, r.ambiguous, r.envelope_version,
           r.content_type, r.payload, r.payload_hash, r.policy_version, r.event_id, r.event_type, r.occurred_at,
           r.available_at
    FROM {schema}.reserve_2(by_worker, of_routes, CASE WHEN alone THEN 1 ELSE want - want / 4 END,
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

CREATE OR REPLACE FUNCTION {schema}.extend_1(by_worker int, of_seqs bigint[], fences bigint[], lease_us bigint,
                                             OUT lost bigint[], OUT untouched bigint[])
LANGUAGE sql AS $$
  SELECT e.lost, e.untouched FROM {schema}.extend_3(by_worker, of_seqs, fences, NULL, lease_us) e
$$;

CREATE OR REPLACE FUNCTION {schema}.extend_2(by_worker int, of_seqs bigint[], fences bigint[], lease_us bigint,
                                             OUT lost bigint[], OUT untouched bigint[])
LANGUAGE sql AS $$
  SELECT e.lost, e.untouched FROM {schema}.extend_3(by_worker, of_seqs, fences, NULL, lease_us) e
$$;

CREATE OR REPLACE FUNCTION {schema}.close_1(by_worker int, of_seqs bigint[], fences bigint[], generations int[],
                                            numbers int[], starts bigint[], put_off int[], durations bigint[],
                                            as_outcome text, as_category text, as_status int, as_flags int,
                                            as_disposition int)
RETURNS bigint[] LANGUAGE sql AS $$
  SELECT {schema}.close_2(by_worker, of_seqs, fences, generations, numbers, starts, put_off, durations, as_outcome,
                          as_category, as_status, as_flags, as_disposition)
$$;

CREATE OR REPLACE FUNCTION {schema}.close_failures_1(by_worker int, of_seqs bigint[], fences bigint[], starts bigint[],
                                                     put_off int[], durations bigint[], delays bigint[], excerpts json,
                                                     messages json, as_outcome text, as_category text, as_status int,
                                                     as_retry_after bigint, as_flags int, as_location text,
                                                     as_ambiguous int, as_cause text, as_policy bigint,
                                                     OUT done bigint[], OUT now_us bigint)
LANGUAGE sql AS $$
  SELECT f.done, f.now_us
  FROM {schema}.close_failures_3(by_worker, of_seqs, fences, starts, put_off, durations, delays, excerpts, messages,
                                 as_outcome, as_category, as_status, as_retry_after, as_flags, as_location,
                                 as_ambiguous, as_cause, as_policy, NULL, NULL) f
$$;

-- A call of the previous publish_2 that waits for the migration's lock continues with its old body, which calls this.
CREATE OR REPLACE FUNCTION {schema}.known_events_1(ids bytea)
RETURNS TABLE (o int, event_seq bigint, accepted_at bigint, event_type text, payload_hash bytea) LANGUAGE plpgsql
SET enable_seqscan = off SET plan_cache_mode = force_custom_plan SET jit = off AS $$
BEGIN
  RETURN QUERY
  SELECT k.o, x.event_seq, x.accepted_at, x.event_type, x.payload_hash
  FROM generate_series(1, length(ids) / 16) k (o)
  JOIN {schema}.event x ON x.event_id = substr(ids, 16 * k.o - 15, 16);
END
$$;

-- Only the functions of 0.7.0 called this, and they have been replaced.
CREATE OR REPLACE FUNCTION {schema}.unpark_quotas_1(of_lane int, flows bigint[], quotas int[], now_us bigint)
RETURNS boolean LANGUAGE sql AS $$
  SELECT false
$$;
GRANT EXECUTE ON FUNCTION {schema}.unpark_quotas_1 TO PUBLIC;

-- 0.8.0 refuses a ledger without this function.
CREATE OR REPLACE FUNCTION {schema}.gate_rooms_1(of_gates bigint[], now_us bigint, most int)
RETURNS TABLE (gate bigint, room int) LANGUAGE sql AS $$
  SELECT r.gate, r.room FROM {schema}.gate_rooms_2(of_gates, now_us, most) r
$$;

-- 0.8.0 refuses a ledger without this function.
CREATE OR REPLACE FUNCTION {schema}.ready_routes_1(of_routes bigint[]) RETURNS bigint[] LANGUAGE sql STABLE AS $$
  SELECT {schema}.skip_idle_routes_1(of_routes, 2, cardinality(of_routes))
$$;
