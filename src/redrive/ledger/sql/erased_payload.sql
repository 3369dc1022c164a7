-- Payloads that were erased on request.

-- name: payload_erased_at
-- When the payload of a delivery's event was erased. No row if it was not. $1 seq
SELECT e.purged_at FROM {schema}.delivery d CROSS JOIN {schema}.event e
WHERE d.seq = $1::bigint AND e.event_seq = d.event_seq AND e.purged_at IS NOT NULL
