-- The claim of the release before fair claims, in the place of the fair one: first in, first out. For the benchmark's own
-- databases alone. Routes in the order given, then priority, then age; low_* says from which available_at on to look in
-- a route: where a backlog began there are only dead index entries. Before it runs, :arguments and :result are replaced
-- by those of the function that is there.
CREATE OR REPLACE FUNCTION redrive.reserve_3(:arguments) RETURNS :result
LANGUAGE plpgsql
SET enable_seqscan = off SET enable_hashjoin = off SET enable_mergejoin = off SET enable_bitmapscan = off
SET enable_sort = off SET jit = off SET lock_timeout = '5s' AS $$
#variable_conflict use_column
DECLARE
  now_us bigint := greatest(redrive.clock_us(), since + 1);
  got    tid[] := '{}';
  want   int := fresh + retries + redrives;
  lows   bigint[] := ARRAY(SELECT coalesce((SELECT l.low FROM unnest(low_flows, low_ats) l (flow, low)
                                            WHERE l.flow = r.route), 0)
                           FROM unnest(of_routes) WITH ORDINALITY r (route, o) ORDER BY r.o);
  last   jsonb := '[]'; last_at jsonb := '[]';
BEGIN  -- first in, first out
  IF lost THEN
    WITH adopted AS (
      UPDATE redrive.delivery_state s
      SET leased_until = greatest(s.leased_until, now_us + lease_us)   -- the worker counts from this answer on
      WHERE s.disposition + 0 = 1 AND s.ctid = ANY (ARRAY(
        SELECT s.ctid FROM redrive.delivery_state s
        WHERE s.disposition <= 1
          AND (CASE WHEN s.disposition = 1 THEN s.leased_until ELSE s.deadline_at END) > now_us
          AND (CASE WHEN s.disposition = 1 THEN s.leased_until ELSE s.deadline_at END) <= now_us + 3600000000
          AND s.disposition = 1 AND s.leased_by = by_worker AND s.started_at > since
        FOR UPDATE SKIP LOCKED))
      RETURNING s.ctid
    )
    SELECT coalesce(array_agg(a.ctid), '{}') INTO got FROM adopted a;
  END IF;
  IF got = '{}' THEN
    -- One statement, walked as far as it has to be: while plans are not kept, planning is what a claim costs.
    got := ARRAY(SELECT due.ctid
                 FROM unnest(of_routes, lows) WITH ORDINALITY r (route, low, o) CROSS JOIN generate_series(0, 3) p (priority)
                 CROSS JOIN LATERAL (
                   SELECT s.ctid FROM redrive.delivery_state s
                   WHERE s.disposition = 0 AND s.hold = 0 AND s.route = r.route AND s.priority = p.priority
                     AND s.available_at >= r.low AND s.available_at <= now_us AND s.deadline_at > now_us
                   ORDER BY s.available_at, s.seq
                   LIMIT want FOR UPDATE SKIP LOCKED) due
                 LIMIT want);
    IF cardinality(got) = want THEN
      SELECT jsonb_build_array(s.route), jsonb_build_array(s.available_at) INTO last, last_at FROM redrive.delivery_state s WHERE s.ctid = got[want];
    END IF;
    -- By place: the rows are locked, so that nobody moves them.
    RETURN QUERY
    WITH s AS (
      UPDATE redrive.delivery_state s
      SET disposition = 1, attempt = s.attempt + 1, fence = s.fence + 1, leased_by = by_worker,
          leased_until = now_us + lease_us, started_at = now_us
      WHERE s.ctid = ANY (got) AND s.disposition + 0 = 0 AND s.attempt < s.max_attempts
      RETURNING s.seq, s.priority, s.available_at, s.generation, s.attempt, s.max_attempts, s.deadline_at, s.fence,
                s.started_at, s.leased_until, s.deferrals, s.ambiguous
    )
    SELECT s.seq, d.delivery_id, d.handler, d.tenant, d.scope, d.destination, s.generation, s.attempt, s.max_attempts,
           s.deadline_at, s.fence, s.started_at, s.leased_until, s.deferrals, s.ambiguous = 1, d.envelope_version,
           d.content_type, coalesce(d.payload, e.payload), d.payload_hash,
           CASE WHEN s.generation = 0 THEN d.policy_version
                ELSE (SELECT g.policy_version FROM redrive.generation g
                      WHERE g.seq = s.seq AND g.generation = s.generation) END,
           e.event_id, e.event_type, e.occurred_at, s.available_at, NULL::text
    FROM s JOIN redrive.delivery d ON d.seq = s.seq LEFT JOIN redrive.event e ON e.event_seq = d.event_seq
    ORDER BY s.priority, s.available_at, s.seq;
    seq := NULL;
    info := jsonb_build_object('at', '[]'::jsonb, 'flows', '[]'::jsonb, 'low_flows', last, 'low_ats', last_at, 'probes', '[]'::jsonb,
                               'solo', false, 'more', false, 'full', false, 'closed', false, 'waited', 0,
                               'now', now_us, 'look_at', NULL, 'complete', false, 'dead_entries', 0, 'rival', NULL);
    RETURN NEXT;
    RETURN;
  END IF;
  RETURN QUERY
  SELECT s.seq, d.delivery_id, d.handler, d.tenant, d.scope, d.destination, s.generation, s.attempt, s.max_attempts,
         s.deadline_at, s.fence, s.started_at, s.leased_until, s.deferrals, s.ambiguous = 1, d.envelope_version,
         d.content_type, coalesce(d.payload, e.payload), d.payload_hash,
         CASE WHEN s.generation = 0 THEN d.policy_version
              ELSE (SELECT g.policy_version FROM redrive.generation g
                    WHERE g.seq = s.seq AND g.generation = s.generation) END,
         e.event_id, e.event_type, e.occurred_at, s.available_at, NULL::text
  FROM redrive.delivery_state s
  JOIN redrive.delivery d ON d.seq = s.seq
  LEFT JOIN redrive.event e ON e.event_seq = d.event_seq
  WHERE s.ctid = ANY (got) AND s.disposition + 0 = 1
  ORDER BY s.priority, s.available_at, s.seq;
END
$$;
