-- Cleanup after `redrive ledger rehearse`.

-- name: rehearsal_minutes_delete
-- Delete the recent statistics of one of the rehearsal's tenants. $1 tenant
DELETE FROM {schema}.tenant_minute WHERE tenant = $1::text
