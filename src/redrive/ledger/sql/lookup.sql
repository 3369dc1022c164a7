-- The owners of objects, for lookups within an actor's scope.

-- name: delivery_owners (postgres)
-- The tenant and event type of each delivery. $1 seqs
SELECT d.seq, d.tenant, (SELECT e.event_type FROM {schema}.event e WHERE e.event_seq = d.event_seq)
FROM unnest($1::text::bigint[]) AS j (seq)
CROSS JOIN LATERAL (SELECT * FROM {schema}.delivery d WHERE d.seq = j.seq OFFSET 0) AS d

-- name: delivery_owners (sqlite)
SELECT d.seq, d.tenant, (SELECT e.event_type FROM event e WHERE e.event_seq = d.event_seq)
FROM json_each(?1) j CROSS JOIN delivery d ON d.seq = j.value

-- name: event_owner
SELECT tenant, event_type FROM {schema}.event WHERE event_id = $1::bytea

-- name: destinations_named
-- The destinations of all tenants with this name, as rows of destination_find.
SELECT destination_id, tenant, name, scope, url, enabled, settings, disabled_at, disabled_why, created_at, updated_at,
       probe_at, probe_seq, announced_at
FROM {schema}.destination
WHERE name = $1::text

-- name: registry_lock
-- Serialize changes to event schemas until the transaction ends.
SELECT 1 FROM {schema}.ledger FOR UPDATE
