-- The owners of objects, for lookups within an actor's scope.

-- name: delivery_owners
-- The tenant and event type of each delivery. $1 seqs
SELECT d.seq, d.tenant, (SELECT e.event_type FROM {schema}.event e WHERE e.event_seq = d.event_seq)
FROM unnest($1::text::bigint[]) AS j (value)
CROSS JOIN LATERAL (SELECT * FROM {schema}.delivery d WHERE d.seq = j.value OFFSET 0) AS d

-- name: event_owner
SELECT tenant, event_type FROM {schema}.event WHERE event_id = $1::bytea

-- name: destinations_named
-- The destinations of all tenants with this name, as rows of destination_find.
SELECT {destination_columns}
FROM {schema}.destination
WHERE name = $1::text

-- name: registry_lock
-- Serialize changes to event schemas until the transaction ends.
SELECT 1 FROM {schema}.ledger FOR UPDATE

-- name: deliveries_of_event_key
-- The seqs of an event's deliveries. $1 event_id
SELECT d.seq FROM {schema}.delivery d
WHERE d.event_seq = (SELECT e.event_seq FROM {schema}.event e WHERE e.event_id = $1::bytea)

-- name: dead_letters_of_pending_key
-- The open dead letters of a key with if_pending or debounce, which forgets the jobs that have ended. $1 key_id
SELECT x.seq FROM {schema}.pending_key k CROSS JOIN {schema}.delivery n CROSS JOIN {schema}.dead_letter x
WHERE k.key_id = $1::bytea AND n.seq = k.seq AND x.tenant = n.tenant AND x.state = 'open' AND x.handler || '' = n.handler
  AND (SELECT coalesce((SELECT e.event_key FROM {schema}.event e WHERE e.event_seq = d.event_seq), d.key)
       FROM {schema}.delivery d WHERE d.seq = x.seq)
    = coalesce((SELECT e.event_key FROM {schema}.event e WHERE e.event_seq = n.event_seq), n.key)

-- name: deliveries_of_job_key (postgres)
-- The seqs of the job with a key, and of the latest jobs that were enqueued under it with if_pending or debounce.
-- $1 the delivery_id that the key derives or, for a service's merged jobs, the event_id
SELECT i.seq FROM {schema}.identity i WHERE i.delivery_id = $1::bytea
UNION SELECT unnest(k.seq || translate(k.earlier, '[]', '{}')::bigint[]) FROM {schema}.pending_key k WHERE k.key_id = $1::bytea

-- name: deliveries_of_job_key (sqlite)
SELECT seq FROM identity WHERE delivery_id = ?1
UNION SELECT seq FROM pending_key WHERE key_id = ?1
UNION SELECT e.value FROM pending_key k, json_each(k.earlier) e WHERE k.key_id = ?1
