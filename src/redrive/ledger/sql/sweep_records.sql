-- The ledger's records of cleanup policies, whose sweeps are stored in the swept databases.

-- name: policy_time
-- $1 policy $2 event
SELECT at FROM {schema}.sweep_policy_time WHERE policy = $1::text AND event = $2::text

-- name: policy_time_set
-- $1 policy $2 event $3 time
INSERT INTO {schema}.sweep_policy_time (policy, event, at) VALUES ($1::text, $2::text, $3::bigint)
ON CONFLICT (policy, event) DO UPDATE SET at = excluded.at

-- name: policy_time_lock
-- Lock a time and return it. A new one is zero. $1 policy $2 event
INSERT INTO {schema}.sweep_policy_time AS t (policy, event, at) VALUES ($1::text, $2::text, 0)
ON CONFLICT (policy, event) DO UPDATE SET at = t.at
RETURNING at

-- name: sweep_outcomes
-- A row for each problem, and for each outcome without one.
SELECT o.policy, o.due_at, o.first_due_at, o.reviewed_at, p.cause, p.summary, p.since_at, p.sweep, p.delivery
FROM {schema}.sweep_outcome o LEFT JOIN {schema}.sweep_problem p ON p.policy = o.policy
ORDER BY o.policy, p.cause

-- name: sweep_outcome_insert
-- $1 policy $2 due_at $3 first_due_at $4 now
INSERT INTO {schema}.sweep_outcome (policy, due_at, first_due_at, reviewed_at)
VALUES ($1::text, $2::bigint, $3::bigint, $4::bigint)

-- name: sweep_outcome_delete
DELETE FROM {schema}.sweep_outcome WHERE policy = $1::text

-- name: sweep_problem_insert
INSERT INTO {schema}.sweep_problem (policy, cause, summary, since_at, sweep, delivery)
VALUES ($1::text, $2::text, $3::text, $4::bigint, $5::text, $6::text)

-- name: sweep_problems_delete
DELETE FROM {schema}.sweep_problem WHERE policy = $1::text

-- name: sweep_databases
SELECT policy, nullif(location, ''), address, is_current FROM {schema}.sweep_database
ORDER BY policy, location

-- name: sweep_database_store
-- $1 policy $2 location $3 address $4 now
INSERT INTO {schema}.sweep_database (policy, location, address, is_current, stored_at)
VALUES ($1::text, coalesce($2::text, ''), $3::text, $3::text = '', $4::bigint)
ON CONFLICT (policy, location, address) DO UPDATE SET is_current = excluded.is_current, stored_at = excluded.stored_at

-- name: sweep_databases_retire
-- Make a policy's other databases former ones. $1 policy $2 location
UPDATE {schema}.sweep_database SET is_current = false
WHERE policy = $1::text AND location <> coalesce($2::text, '') AND is_current

-- name: sweep_database_trim
-- Delete all but the newest addresses. $1 policy $2 location $3 number to keep
DELETE FROM {schema}.sweep_database WHERE policy = $1::text AND location = $2::text AND address <> '' AND address NOT IN (
  SELECT address FROM {schema}.sweep_database WHERE policy = $1::text AND location = $2::text AND address <> ''
  ORDER BY stored_at DESC LIMIT $3::bigint)

-- name: sweep_database_delete
-- $1 policy $2 location
DELETE FROM {schema}.sweep_database WHERE policy = $1::text AND location = coalesce($2::text, '')

-- name: overdue_totals
-- The counts of all tenants, of the policies that were counted after a time. $1 time
SELECT o.policy, o.kind, nullif(o.pause, ''), sum(o.size)::bigint, min(o.since_at) FROM {schema}.overdue_erasure o
JOIN {schema}.sweep_policy_time t ON t.policy = o.policy AND t.event = 'overdue_counted' AND t.at > $1::bigint
GROUP BY 1, 2, 3 ORDER BY o.policy, o.kind, 4

-- name: overdue_of_tenant
-- $1 time, as in overdue_totals $2 tenant's digest
SELECT o.policy, o.kind, nullif(o.pause, ''), o.size, o.since_at FROM {schema}.overdue_erasure o
JOIN {schema}.sweep_policy_time t ON t.policy = o.policy AND t.event = 'overdue_counted' AND t.at > $1::bigint
WHERE o.tenant_digest = $2::text ORDER BY o.policy, o.kind, o.pause

-- name: overdue_of_policy
SELECT tenant_digest, policy, kind, nullif(pause, ''), size, since_at FROM {schema}.overdue_erasure WHERE policy = $1::text

-- name: overdue_insert
INSERT INTO {schema}.overdue_erasure (tenant_digest, policy, kind, pause, size, since_at)
VALUES ($1::text, $2::text, $3::text, coalesce($4::text, ''), $5::bigint, $6::bigint)

-- name: overdue_delete
DELETE FROM {schema}.overdue_erasure
WHERE tenant_digest = $1::text AND policy = $2::text AND kind = $3::text AND pause = $4::text

-- name: overdue_erase
-- $1 tenant's digest
DELETE FROM {schema}.overdue_erasure WHERE tenant_digest = $1::text

-- name: reuse_checks
SELECT policy, handler, first_seq, event, at FROM {schema}.reuse_check ORDER BY policy, handler, first_seq, event

-- name: reuse_check_time
-- $1 policy $2 handler $3 first seq $4 event
SELECT at FROM {schema}.reuse_check
WHERE policy = $1::text AND handler = $2::text AND first_seq = $3::bigint AND event = $4::text

-- name: reuse_check_set
-- $1 policy $2 handler $3 first seq $4 event $5 now
INSERT INTO {schema}.reuse_check (policy, handler, first_seq, event, at)
VALUES ($1::text, $2::text, $3::bigint, $4::text, $5::bigint)
ON CONFLICT (policy, handler, first_seq, event) DO UPDATE SET at = excluded.at

-- name: reuse_check_start
-- Claim a requested check, unless another worker has recently. $1 policy $2 handler $3 first seq $4 now $5 cutoff
INSERT INTO {schema}.reuse_check AS c (policy, handler, first_seq, event, at)
VALUES ($1::text, $2::text, $3::bigint, 'started', $4::bigint)
ON CONFLICT (policy, handler, first_seq, event) DO UPDATE SET at = excluded.at WHERE c.at <= $5::bigint

-- name: reuse_check_delete
-- $1 policy $2 handler $3 first seq $4 event
DELETE FROM {schema}.reuse_check
WHERE policy = $1::text AND handler = $2::text AND first_seq = $3::bigint AND event = $4::text
