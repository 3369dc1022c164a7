-- Deletion of destinations, and of the records of limit scopes. $1 is a destination's ID or name unless noted.

-- name: destination_has_delivery
SELECT 1 FROM {schema}.delivery WHERE destination = $1::text LIMIT 1

-- name: purge_destination
DELETE FROM {schema}.destination WHERE destination_id = $1::text

-- name: purge_endpoint
DELETE FROM {schema}.managed_endpoint WHERE destination_id = $1::text

-- name: purge_receiver_duplicates
DELETE FROM {schema}.receiver_duplicate WHERE destination = $1::text

-- name: purge_work_counters
-- The table has rows for at most 100 destinations.
DELETE FROM {schema}.work_counter WHERE destination = $1::text

-- name: scope_has_limits
-- Here and below: $1 kind $2 name
SELECT 1 FROM {schema}.gate WHERE kind = $1::smallint AND name = $2::text

-- name: purge_scope_events
DELETE FROM {schema}.gate_event WHERE kind = $1::smallint AND name = $2::text

-- name: purge_scope_permits
DELETE FROM {schema}.permit WHERE gate = (SELECT g.gate FROM {schema}.gate g WHERE g.kind = $1::smallint AND g.name = $2::text)

-- name: purge_scope_limits
DELETE FROM {schema}.gate WHERE kind = $1::smallint AND name = $2::text

-- name: scope_unpause
UPDATE {schema}.gate SET pause = NULL, paused_until = 0 WHERE kind = $1::smallint AND name = $2::text

-- name: scope_pauses_end
-- $3 now
UPDATE {schema}.pause SET ended_at = coalesce(ended_at, $3::bigint), swept_at = $3::bigint
WHERE kind = $1::smallint AND name = $2::text AND swept_at IS NULL

-- name: purge_scope_pauses
DELETE FROM {schema}.pause WHERE kind = $1::smallint AND name = $2::text
