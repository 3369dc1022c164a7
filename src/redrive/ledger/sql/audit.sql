-- The hash-chained audit log.

-- name: audit_lock (postgres)
-- Serialize audit writers until the transaction ends. This is a separate statement so that the next one takes its
-- snapshot after the lock is granted.
SELECT pg_advisory_xact_lock(hashtextextended('redrive audit of {schema}', 0))

-- name: audit_lock (sqlite)
-- No-op: the transaction already holds SQLite's write lock.
SELECT 1

-- name: audit_last
SELECT digest, audit FROM {schema}.audit ORDER BY audit DESC LIMIT 1

-- name: audit_insert (postgres)
-- Run audit_lock first, so that this statement sees the previous row and numbers entries without gaps.
INSERT INTO {schema}.audit (audit, at, actor, action, target, reason, before, after, digest, role, source, tenant,
                            reason_code)
SELECT coalesce(max(audit), 0) + 1, $1::bigint, $2::text, $3::text, $4::text, $5::text, $6::text, $7::text, $8::bytea,
       $9::text, $10::text, $11::text, $12::text
FROM {schema}.audit

-- name: audit_insert (sqlite)
INSERT INTO audit (at, actor, action, target, reason, before, after, digest, role, source, tenant, reason_code)
VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8, ?9, ?10, ?11, ?12)

-- name: audit_newest
-- Time and new value of the latest entry with this target and action. $1 target $2 action $3 after
SELECT at, after FROM {schema}.audit
WHERE target = $1::text AND action = $2::text AND at > $3::bigint
ORDER BY audit DESC LIMIT 1

-- name: audit_lately
-- Summarize the newest entries: number of recent changes, distinct operators, entries scanned and oldest time scanned.
-- $1 since $2 action of denied requests $3 redrive's own actor name $4 entries to scan
SELECT count(CASE WHEN at >= $1::bigint AND action <> $2::text THEN 1 END),
       count(DISTINCT CASE WHEN at >= $1::bigint AND action <> $2::text AND actor <> $3::text THEN actor END),
       count(*), min(at)
FROM (SELECT at, actor, action FROM {schema}.audit ORDER BY audit DESC LIMIT $4::bigint) AS newest

-- name: audit_after
-- The audit chain, in order. $1 after $2 limit
SELECT audit, at, actor, action, target, reason, before, after, role, source, digest FROM {schema}.audit
WHERE audit > $1::bigint
ORDER BY audit LIMIT $2::bigint

-- name: audit_repairs
-- Clock repairs as (old time, new time). $1 audit action
SELECT CAST(before AS bigint), CAST(after AS bigint) FROM {schema}.audit
WHERE target = 'clock' AND action = $1::text ORDER BY audit
