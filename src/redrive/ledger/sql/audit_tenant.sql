-- The tenant of each audit entry, and the redaction of an erased tenant's entries.

-- name: tenant_of_destination
SELECT tenant FROM {schema}.destination WHERE destination_id = $1::text

-- name: tenant_of_delivery
SELECT tenant FROM {schema}.delivery WHERE seq = (SELECT seq FROM {schema}.identity WHERE delivery_id = $1::bytea)

-- name: tenants_of_deliveries
-- $1 seqs
SELECT DISTINCT (SELECT d.tenant FROM {schema}.delivery d WHERE d.seq = j.value) FROM unnest($1::text::bigint[]) AS j (value)

-- name: tenant_of_event
SELECT tenant FROM {schema}.event WHERE event_id = $1::bytea

-- name: tenant_of_batch
SELECT tenant FROM {schema}.batch WHERE batch_id = $1::bytea

-- name: tenants_of_replay (postgres)
SELECT json_array_elements_text(shown::json -> 'tenants') FROM {schema}.redrive WHERE redrive_id = $1::text

-- name: tenants_of_replay (sqlite)
SELECT j.value FROM redrive r CROSS JOIN json_each(r.shown, '$.tenants') j WHERE r.redrive_id = ?1

-- name: tenants_of_tokens
-- Up to two different restrictions of a user's tokens, links and sessions. $1 name $2 role, or null for any
SELECT DISTINCT tenants FROM {schema}.operator_token
WHERE actor = $1::text AND role = coalesce($2::text, role) LIMIT 2

-- name: audit_with_reason
-- A tenant's entries with a reason, except those that can be one step of an action on several tenants: a trial delivery
-- after a retry, and the console's holds and releases of up to 500 deliveries. $1 tenant $2 actor $3 reason
SELECT DISTINCT a.action, a.after FROM {schema}.audit a
WHERE a.tenant = $1::text AND a.actor || '' = $2::text AND a.reason = $3::text AND a.action <> 'gate.trial_requested'
  AND (a.action NOT IN ('delivery.held', 'delivery.released') OR coalesce(a.source, '') <> 'console' OR (
    SELECT count(*) FROM {schema}.audit b
    WHERE b.audit BETWEEN a.audit - 1000 AND a.audit + 1000 AND abs(b.at - a.at) < 60000000
      AND b.action || '' = a.action AND b.reason = a.reason AND b.tenant || '' <> a.tenant) = 0)
LIMIT 20

-- name: audit_unattributed
-- $1 limit
SELECT audit, actor, role, source, action, target, after FROM {schema}.audit WHERE tenant IS NULL
ORDER BY tenant, audit LIMIT $1::bigint

-- name: audit_attribute
-- $1 entry $2 tenant
UPDATE {schema}.audit SET tenant = $2::text WHERE audit = $1::bigint AND tenant || '' IS NULL

-- name: audit_attribute_destination
-- $1 destination
UPDATE {schema}.audit SET tenant = (SELECT x.tenant FROM {schema}.destination x WHERE x.destination_id = $1::text)
WHERE target IN ($1::text, 'destination ' || $1::text) AND tenant || '' IS NULL

-- name: audit_redactable
-- A tenant's entries, each with the previous entry's digest. An erasure finds replays by their redrive.plan entries, so
-- those stay for as long as their replays. $1 tenant $2 limit
SELECT (SELECT p.digest FROM {schema}.audit p WHERE p.audit = a.audit - 1),
       a.audit, a.at, a.actor, a.role, a.source, a.action, a.target, a.reason, a.before, a.after, a.digest
FROM {schema}.audit a
WHERE a.tenant = $1::text
  AND (a.action <> 'redrive.plan' OR (SELECT r.redrive FROM {schema}.redrive r WHERE r.redrive_id = a.target) IS NULL)
LIMIT $2::bigint

-- name: audit_redact
-- $1 entry $2 placeholder
UPDATE {schema}.audit SET actor = $2::text, target = $2::text, reason = NULL, before = NULL, after = NULL, tenant = ''
WHERE audit = $1::bigint

-- name: audit_redactions
-- $1 target $2 action $3 after this entry
SELECT audit, after FROM {schema}.audit WHERE target = $1::text AND action = $2::text AND audit > $3::bigint
ORDER BY target, audit

-- name: audit_count_containing
-- Count a tenant's entries, or those whose details contain a text. $1 tenant $2 text or null
SELECT count(*) FROM {schema}.audit
WHERE tenant = $1::text AND ($2::text IS NULL OR replace(after, $2::text, '') <> after)
