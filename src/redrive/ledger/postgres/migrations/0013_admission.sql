-- Ceilings on what may wait.

CREATE INDEX gate_ceiling ON {schema}.gate (kind, name) WHERE max_waiting IS NOT NULL;
-- What waits and is not in line: asleep, held, or to be attempted alone. delivery_state_fair has the rest.
CREATE INDEX delivery_state_aside ON {schema}.delivery_state (route, share, flow)
  WHERE disposition = 0 AND (stage <> 0 OR hold <> 0);
