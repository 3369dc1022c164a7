-- Locks and sequences.

-- Block new deliveries, add them to their locks and sequences, and ask workers to review those keys.
--
--   members  JSON [[seq, key_id, place, blocks_when_dead, name], ...]
--   queued   JSON [[seq, key_id, place], ...]
--
-- This is SECURITY DEFINER so that a producer needs no privilege to update deliveries or to use the order_ tables. It
-- ignores every delivery that the calling transaction did not insert, so any role may call it.
CREATE OR REPLACE FUNCTION {schema}.enrol(members jsonb, queued jsonb) RETURNS void LANGUAGE plpgsql SECURITY DEFINER
SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET enable_bitmapscan = off SET jit = off AS $$
DECLARE
  own_xid constant bigint := txid_current();
  now_us constant bigint := {schema}.clock_us();
BEGIN
  WITH blocked AS (
    UPDATE {schema}.delivery_state s
    SET hold = CASE WHEN s.hold = 0 THEN 3 ELSE s.hold END, deadline_at = s.deadline_at + 30000000000000000,
        blocked_at = now_us, blocked_us = 0
    WHERE s.seq = ANY (ARRAY(SELECT (j ->> 0)::bigint FROM jsonb_array_elements(queued) j))
      AND s.disposition + 0 = 0 AND s.blocked_us IS NULL
      -- A visible row whose writer is in progress is the caller's own. Savepoints have later IDs, and xmin has 32 bits.
      AND (SELECT CASE WHEN x.distance < 2147483648 THEN txid_status(own_xid + x.distance) = 'in progress' END
           FROM (SELECT (d.xmin::text::bigint - own_xid) & 4294967295 AS distance
                 FROM {schema}.delivery d WHERE d.seq = s.seq) x)
    RETURNING s.seq
  ), joined AS (
    INSERT INTO {schema}.order_member (seq, key_id, place, blocks_when_dead, name)
    SELECT (j ->> 0)::bigint, (j ->> 1)::bigint, (j ->> 2)::bigint, (j ->> 3)::smallint, j ->> 4
    FROM jsonb_array_elements(members) j WHERE ((j ->> 0)::bigint IN (SELECT seq FROM blocked)) IS TRUE
  ), waiting AS (
    INSERT INTO {schema}.order_queue (seq, key_id, place)
    SELECT (j ->> 0)::bigint, (j ->> 1)::bigint, (j ->> 2)::bigint
    FROM jsonb_array_elements(queued) j WHERE ((j ->> 0)::bigint IN (SELECT seq FROM blocked)) IS TRUE
    ON CONFLICT DO NOTHING
    RETURNING key_id, seq
  )
  INSERT INTO {schema}.order_wakeup (key_id) SELECT key_id FROM waiting GROUP BY key_id ORDER BY min(seq);
END
$$;
GRANT EXECUTE ON FUNCTION {schema}.enrol TO PUBLIC;
