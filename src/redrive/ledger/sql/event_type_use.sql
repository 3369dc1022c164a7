-- The recorded uses of event types. See tables/event_type_uses.py.

-- name: type_uses
SELECT is_job, is_addressed FROM {schema}.event_type_use WHERE event_type = $1::text

-- name: type_use_list
-- $1 is_job $2 the highest is_addressed
SELECT DISTINCT event_type FROM {schema}.event_type_use WHERE is_job = $1::integer AND is_addressed <= $2::integer

-- name: type_use_forget_tenants
DELETE FROM {schema}.event_type_use WHERE event_type = $1::text AND is_job = 0

-- name: type_use_release
INSERT INTO {schema}.event_type_use (event_type, is_job, is_addressed, tenant, writer) VALUES ($1::text, 0, 0, '', 0)
ON CONFLICT DO NOTHING

-- name: type_use_share
-- Keep a tenant's uses of the types that jobs use too, without its name.
INSERT INTO {schema}.event_type_use (event_type, is_job, is_addressed, tenant, writer)
SELECT u.event_type, 0, u.is_addressed, '', 0 FROM {schema}.event_type_use u
WHERE u.tenant = $1::text
  AND EXISTS (SELECT 1 FROM {schema}.event_type_use j WHERE j.event_type = u.event_type AND j.is_job = 1)
ON CONFLICT DO NOTHING

-- name: type_use_erase
DELETE FROM {schema}.event_type_use WHERE tenant = $1::text
