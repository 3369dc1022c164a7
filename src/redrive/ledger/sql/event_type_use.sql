-- The recorded uses of event types. See tables/event_type_uses.py.

-- name: type_uses
-- A tenant's use after the first job does not count. Its transaction could not see that job, and must not release the type.
SELECT u.is_job, u.is_addressed FROM {schema}.event_type_use u
WHERE u.event_type = $1::text
  AND NOT EXISTS (SELECT 1 FROM {schema}.event_type_use j WHERE j.event_type = $1::text AND j.is_job = 1 AND j.used_at < u.used_at)

-- name: type_use_list
-- $1 is_job $2 the highest is_addressed
SELECT DISTINCT event_type FROM {schema}.event_type_use WHERE is_job = $1::integer AND is_addressed <= $2::integer

-- name: type_use_forget_tenants
DELETE FROM {schema}.event_type_use WHERE event_type = $1::text AND is_job = 0

-- name: type_use_release
INSERT INTO {schema}.event_type_use (event_type, is_job, is_addressed, tenant, used_at) VALUES ($1::text, 0, 0, '', 0)
ON CONFLICT DO NOTHING

-- name: type_use_share
-- Keep a tenant's uses of the types that jobs use too, without its name.
INSERT INTO {schema}.event_type_use (event_type, is_job, is_addressed, tenant, used_at)
SELECT u.event_type, 0, u.is_addressed, '', u.used_at FROM {schema}.event_type_use u
WHERE u.tenant = $1::text
  AND EXISTS (SELECT 1 FROM {schema}.event_type_use j WHERE j.event_type = u.event_type AND j.is_job = 1)
ON CONFLICT DO NOTHING

-- name: type_use_erase
DELETE FROM {schema}.event_type_use WHERE tenant = $1::text
