-- Claiming in steady traffic, when every due delivery fits into one claim and no round robin is needed. One scan of
-- delivery_state_claimable finds them, however many handlers and tenants there are. See claim.sql for terminology.

-- Select all of these routes' deliveries that became due at or after due_from. If there are too many, or a limit
-- applies to any of them, select nothing and leave is_complete false.
--
--   solo_due   a delivery that must run in an isolated process is due
--   contended  another transaction has locked or leased some of the deliveries
CREATE OR REPLACE FUNCTION {schema}.select_all_due(INOUT c {schema}.claim, of_routes bigint[], due_from bigint,
                                                   OUT is_complete boolean, OUT solo_due boolean,
                                                   OUT contended boolean)
LANGUAGE plpgsql AS $$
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
        FROM {schema}.delivery_state s
        WHERE s.disposition = 0 AND s.hold = 0 AND s.attempt + 0 < s.max_attempts AND s.parked IS NOT TRUE
          AND s.available_at BETWEEN due_from AND now_us
        ORDER BY s.available_at LIMIT most) s;
  contended := false;
  is_complete := examined < most AND coalesce(cardinality(seqs), 0) <= c.room;
  IF is_complete AND seqs IS NOT NULL AND c.gated THEN
    is_complete := 0 = ALL (({schema}.gates_over(0, 0, seqs, seqs, now_us, true)).states);
  END IF;
  IF is_complete AND seqs IS NOT NULL THEN
    c.selected := ARRAY(
      SELECT s.ctid FROM {schema}.delivery_state s
      WHERE s.ctid = ANY (places) AND s.seq + 0 = ANY (seqs) AND s.disposition + 0 = 0 AND s.hold + 0 = 0
        AND s.stage + 0 < 2 AND s.parked IS NOT TRUE AND s.available_at <= now_us AND s.deadline_at > now_us
      FOR UPDATE SKIP LOCKED);
    c.room := c.room - cardinality(c.selected);
    contended := cardinality(c.selected) < cardinality(seqs);
  END IF;
END
$$;

-- After an empty claim, return the newest delivery's seq if it belongs to these routes and a worker that keeps up with
-- the traffic has claimed it. A worker keeps up if the delivery before that one has already finished.
CREATE OR REPLACE FUNCTION {schema}.claimed_promptly(of_routes bigint[], contended boolean) RETURNS bigint
LANGUAGE plpgsql STABLE AS $$
BEGIN
  RETURN (SELECT CASE WHEN n.routes[1] = ANY (of_routes) AND (n.dispositions[1] <> 0 OR contended)
                           AND n.dispositions[2] > 1 THEN n.seq END
          FROM (SELECT max(s.seq), array_agg(s.route), array_agg(s.disposition)
                FROM (SELECT s.seq, s.route, s.disposition FROM {schema}.delivery_state s
                      ORDER BY s.seq DESC LIMIT 2) s) n (seq, routes, dispositions));
END
$$;

-- Return these routes' earliest due time later than after. If the first most deliveries all belong to other routes,
-- return the last one's due time as a lower bound, and set is_bound.
CREATE OR REPLACE FUNCTION {schema}.next_due(of_routes bigint[], after bigint, most int, OUT due_at bigint,
                                             OUT is_bound boolean)
LANGUAGE plpgsql STABLE AS $$
BEGIN
  SELECT s.available_at, s.route <> ALL (of_routes) INTO due_at, is_bound
  FROM (SELECT s.available_at, s.route, row_number() OVER (ORDER BY s.available_at ROWS CURRENT ROW) AS n
        FROM {schema}.delivery_state s
        WHERE s.disposition = 0 AND s.hold = 0 AND s.attempt + 0 < s.max_attempts AND s.parked IS NOT TRUE
          AND s.available_at > after) s
  WHERE s.route = ANY (of_routes) OR s.n + 0 = most LIMIT 1;
END
$$;

-- Return a counter of the dead entries that this session's scans of an index have had to check in the table. Scans
-- repeat that work only while an old snapshot keeps them from marking the entries as dead.
CREATE OR REPLACE FUNCTION {schema}.dead_entries(of_index regclass) RETURNS bigint LANGUAGE sql AS $$
  SELECT pg_stat_get_xact_tuples_returned(of_index) - pg_stat_get_xact_tuples_fetched(of_index)
$$;
