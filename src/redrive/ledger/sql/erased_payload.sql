-- Payloads that were erased on request.

-- name: payload_erased_at
-- When the payload of a delivery's event was erased. No row if it was not. $1 seq
SELECT e.purged_at FROM {schema}.event e
WHERE e.event_seq = (SELECT d.event_seq FROM {schema}.delivery d WHERE d.seq = $1::bigint) AND e.purged_at IS NOT NULL
