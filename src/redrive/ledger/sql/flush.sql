-- Emptying the ledger together with the application's tables. These statements read every tenant's rows.

-- name: flush_unfinished
SELECT seq FROM {schema}.delivery_state WHERE disposition <= 1

-- name: flush_handlers
SELECT handler, destination FROM {schema}.delivery
UNION SELECT handler, '' FROM {schema}.tenant_schedule WHERE event_type IS NULL

-- name: flush_dead_letters
SELECT dead_letter FROM {schema}.dead_letter WHERE state = 'open'

-- name: flush_tenants
-- On SQLite, the placeholder for an erased event has an empty tenant.
SELECT tenant FROM {schema}.delivery
UNION SELECT tenant FROM {schema}.event WHERE tenant <> ''
UNION SELECT tenant FROM {schema}.message_tombstone WHERE purged_at IS NOT NULL
UNION SELECT tenant FROM {schema}.batch
UNION SELECT tenant FROM {schema}.celery_state
UNION SELECT tenant FROM {schema}.tenant_schedule
UNION SELECT tenant FROM {schema}.destination WHERE tenant <> ''

-- name: flush_token_tenants
SELECT DISTINCT tenants FROM {schema}.operator_token WHERE tenants IS NOT NULL
