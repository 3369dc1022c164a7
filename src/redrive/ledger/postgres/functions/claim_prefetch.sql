-- Prefetching claims, which lease deliveries before the worker has a slot for them.

-- Claim as reserve does, but only if every delivery may be prefetched. Otherwise roll the claim back, and return a
-- single row whose info is {"refused": true}. Leasing only the others would let them overtake the rest for ever.
--
-- webhook_room is the number of webhooks that can start at once in slots of their own. If it is null, webhooks share
-- the slots of jobs, and the same rules.
CREATE OR REPLACE FUNCTION {schema}.reserve_prefetch(by_worker int, of_routes bigint[], fresh int, retries int,
                                                     redrives int, lease_us bigint, since bigint, lost boolean,
                                                     solo boolean, at_routes bigint[], at_lanes int[],
                                                     at_shares bigint[], at_left int[], flow_lines bigint[],
                                                     flow_shares bigint[], flow_flows bigint[], low_flows bigint[],
                                                     low_ats bigint[], due_from bigint, without text, webhook_room int)
RETURNS TABLE (seq bigint, delivery_id bytea, handler text, tenant text, scope text, destination text, generation int,
               attempt int, max_attempts int, deadline_at bigint, fence bigint, started_at bigint, leased_until bigint,
               deferrals int, ambiguous boolean, envelope_version int, content_type text, payload bytea,
               payload_hash bytea, policy_version bigint, event_id bytea, event_type text, occurred_at bigint,
               available_at bigint, info text)
LANGUAGE plpgsql SET jit = off SET plan_cache_mode = force_generic_plan AS $$
#variable_conflict use_column
BEGIN
  -- The check runs once, before any row is returned. Leases recovered after a lost response come without a last row
  -- for info, and have passed it already.
  RETURN QUERY
  WITH claimed AS MATERIALIZED (
    SELECT * FROM {schema}.reserve(by_worker, of_routes, fresh, retries, redrives, lease_us, since, lost, solo,
                                   at_routes, at_lanes, at_shares, at_left, flow_lines, flow_shares, flow_flows,
                                   low_flows, low_ats, due_from, without)
  )
  SELECT c.* FROM claimed c
  WHERE (SELECT count(*) = count(x.seq) OR {schema}.require_prefetchable(
                  array_agg(x.seq) FILTER (WHERE x.handler <> 'webhook' OR (x.seq IS NOT NULL AND webhook_room IS NULL)),
                  count(*) FILTER (WHERE x.handler = 'webhook') > webhook_room)
         FROM claimed x);
EXCEPTION WHEN SQLSTATE 'RD030' THEN
  info := '{"refused": true}';
  RETURN NEXT;
END
$$;

-- Return true, or raise RD030 if the claim has too many webhooks or one of of_seqs may not be prefetched. This is a
-- volatile function of its own, so that it sees everything that the claim saw and wrote.
CREATE OR REPLACE FUNCTION {schema}.require_prefetchable(of_seqs bigint[], too_many_webhooks boolean) RETURNS boolean
LANGUAGE plpgsql
SET enable_seqscan = off SET enable_hashjoin = off SET enable_mergejoin = off SET enable_bitmapscan = off AS $$
BEGIN
  IF too_many_webhooks OR ({statement prefetchable_count(of_seqs)}) < cardinality(of_seqs) THEN
    RAISE EXCEPTION 'the claim includes a delivery that must not be prefetched' USING ERRCODE = 'RD030';
  END IF;
  RETURN true;
END
$$;
GRANT EXECUTE ON FUNCTION {schema}.reserve_prefetch, {schema}.require_prefetchable TO PUBLIC;   -- see claim_parking.sql
