-- Find a tenant's rows without reading those of other tenants.

-- Other events are found through their deliveries, so publishing to a subscriber does not write this index.
CREATE INDEX event_unreferenced ON {schema}.event (tenant, event_seq) WHERE fan_out = 0 OR purged_at + 0 IS NOT NULL;
-- Only attempts that raised an exception write this index.
CREATE INDEX attempt_by_stack ON {schema}.attempt (stack) WHERE stack IS NOT NULL;
-- A list of several tenants could exceed the size of an index entry, so all such lists share the key ''.
CREATE INDEX operator_token_by_scope ON {schema}.operator_token ((CASE WHEN tenants LIKE '%", "%' THEN '' ELSE tenants END));
CREATE INDEX pause_by_scope ON {schema}.pause (name, kind);
CREATE INDEX redrive_incomplete ON {schema}.redrive (redrive) WHERE digest = '';
