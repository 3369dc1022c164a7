-- Limits that tenants and webhook destinations inherit from the scopes named *. ledger/limits/inheritance.py explains
-- the rules, and applies them on SQLite. These functions rely on the planner settings of their caller, reserve.

-- Return the templates with a rate or concurrency that can cover these handlers' deliveries, each as its kind and name.
CREATE OR REPLACE FUNCTION {schema}.templates_of(handlers text[]) RETURNS text[] LANGUAGE plpgsql STABLE AS $$
BEGIN
  RETURN ARRAY(
    SELECT t.kind || t.name
    FROM (SELECT 3::smallint, '*' UNION ALL SELECT 2::smallint, '*'
          UNION ALL SELECT 3::smallint, h.name || chr(31) || '*' FROM unnest(handlers) h (name) GROUP BY h.name) t (kind, name)
    WHERE (SELECT g.interval_ns IS NOT NULL OR g.concurrency IS NOT NULL FROM {schema}.gate g
           WHERE g.kind = t.kind AND g.name = t.name));
END
$$;

-- Take the lock for inserting a tenant's inherited gates, unless another claim has it. Waiting for that claim's insert
-- could deadlock. Each of the 64 locks covers a range of shares, so a claim needs few, and workers rarely meet.
CREATE OR REPLACE FUNCTION {schema}.try_inheritance_lock(of_tenant text) RETURNS boolean LANGUAGE sql AS $$
  SELECT pg_try_advisory_xact_lock(hashtextextended('redrive inheritance of {schema}', {schema}.share_of(of_tenant) >> 57))
$$;

-- Add the inherited gates to a result of gates_over, and insert those that are missing. seqs has one delivery of each
-- flow. A flow is blocked for 20 ms if another claim is inserting its gate.
CREATE OR REPLACE FUNCTION {schema}.inherit_limits(templates text[], seqs bigint[], now_us bigint, INOUT states int[],
                                                   INOUT limits text[], INOUT opens bigint[])
LANGUAGE plpgsql AS $$
DECLARE
  inherited record;
BEGIN
  FOR inherited IN
    WITH scope AS MATERIALIZED (
      SELECT f.position, s.kind, s.name, chr(30) || s.name AS stored_name, s.template, g.gate, g.is_limited,
             -- A destination can receive several tenants' events, so its owner chooses the lock.
             CASE WHEN s.kind = 3 THEN d.tenant WHEN g.gate IS NULL THEN coalesce(
               (SELECT x.tenant FROM {schema}.destination x WHERE x.destination_id = s.name), s.name) END AS owner
      FROM unnest(seqs, states) WITH ORDINALITY f (seq, state, position)
      CROSS JOIN LATERAL (SELECT d.handler, d.destination, d.tenant FROM {schema}.delivery d WHERE d.seq = f.seq OFFSET 0) d
      CROSS JOIN LATERAL {schema}.inheriting_scopes(d.handler, d.destination, d.tenant) s
      LEFT JOIN LATERAL (SELECT g.gate, g.interval_ns IS NOT NULL OR g.concurrency IS NOT NULL AS is_limited
                         FROM {schema}.gate g WHERE g.kind = s.kind AND g.name = chr(30) || s.name OFFSET 0) g ON true
      WHERE f.state < 2 AND s.kind || s.template = ANY (templates)
    ), created AS (
      INSERT INTO {schema}.gate AS g (kind, name, origin, tokens, per_us, interval_ns, burst, concurrency)
      SELECT s.kind, s.stored_name, 'inherited', CASE WHEN i.takes_rate THEN t.tokens END,
             CASE WHEN i.takes_rate THEN t.per_us END, CASE WHEN i.takes_rate THEN t.interval_ns END,
             CASE WHEN i.takes_rate THEN t.burst END, CASE WHEN i.takes_concurrency THEN t.concurrency END
      FROM scope s
      CROSS JOIN LATERAL (SELECT t.* FROM {schema}.gate t WHERE t.kind = s.kind AND t.name = s.template OFFSET 0) t
      LEFT JOIN LATERAL (SELECT own.* FROM {schema}.gate own
                         WHERE own.kind = s.kind AND own.name = s.name AND own.origin IS DISTINCT FROM 'answers'
                         OFFSET 0) own ON true
      CROSS JOIN LATERAL (SELECT own.exempt IS NULL AND own.tokens IS NULL,
                                 own.exempt IS NULL AND own.concurrency IS NULL) i (takes_rate, takes_concurrency)
      WHERE CASE WHEN s.gate IS NULL THEN {schema}.try_inheritance_lock(s.owner) END
      ON CONFLICT (kind, name) DO NOTHING
      RETURNING g.kind, g.name, g.gate, g.interval_ns IS NOT NULL OR g.concurrency IS NOT NULL AS is_limited
    )
    -- A join with the created rows would compare every pair.
    SELECT s.position, coalesce(s.gate, n.gates[at.position]) AS gate,
           coalesce(s.is_limited, n.are_limited[at.position]) AS is_limited
    FROM (SELECT array_agg(c.kind || c.name), array_agg(c.gate), array_agg(c.is_limited) FROM created c)
         n (keys, gates, are_limited)
    CROSS JOIN scope s
    CROSS JOIN LATERAL (SELECT array_position(n.keys, s.kind || s.stored_name) OFFSET 0) at (position)
  LOOP
    IF inherited.gate IS NULL THEN
      states[inherited.position] := 2;
      opens[inherited.position] := now_us + 20000;
    ELSIF inherited.is_limited THEN
      states[inherited.position] := greatest(1, states[inherited.position]);
      limits[inherited.position] := concat_ws(',', limits[inherited.position], inherited.gate);
    END IF;
  END LOOP;
END
$$;
GRANT EXECUTE ON FUNCTION {schema}.templates_of, {schema}.try_inheritance_lock, {schema}.inherit_limits
TO PUBLIC;   -- see claim_parking.sql
