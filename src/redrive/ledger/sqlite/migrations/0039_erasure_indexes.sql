-- Find a tenant's rows without reading those of other tenants.

-- Other events are found through their deliveries, so publishing to a subscriber does not write this index.
CREATE INDEX event_unreferenced ON event (tenant, event_seq) WHERE fan_out = 0 OR purged_at + 0 IS NOT NULL;
-- Only attempts that raised an exception write this index.
CREATE INDEX attempt_by_stack ON attempt (stack) WHERE stack IS NOT NULL;
-- A list of several tenants could exceed the size of an index entry, so all such lists share the key ''.
CREATE INDEX operator_token_by_scope ON operator_token ((CASE WHEN tenants LIKE '%", "%' THEN '' ELSE tenants END));
CREATE INDEX pause_by_scope ON pause (name, kind);
CREATE INDEX redrive_incomplete ON redrive (redrive) WHERE digest = '';
