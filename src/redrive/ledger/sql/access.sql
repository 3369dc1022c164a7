-- Tokens, sign-in links and sessions for the console and the API.

-- name: token_insert
-- $1 token_id $2 kind $3 digest $4 actor $5 role $6 tenants $7 now $8 created_by $9 expires_at $10 parent
-- $11 event_types
INSERT INTO {schema}.operator_token (token_id, kind, digest, actor, role, tenants, created_at, created_by, expires_at, parent,
                                     event_types)
VALUES ($1::text, $2::text, $3::bytea, $4::text, $5::text, $6::text, $7::bigint, $8::text, $9::bigint, $10::bigint, $11::text)

-- name: token_find
-- Look up a token by the digest of its secret. The last column is when it, or its parent token, was ended. $1 digest
SELECT t.operator_token, t.kind, t.actor, t.role, t.tenants, t.event_types, t.expires_at, coalesce(t.ended_at, p.ended_at)
FROM {schema}.operator_token t LEFT JOIN {schema}.operator_token p ON p.operator_token = t.parent
WHERE t.digest = $1::bytea

-- name: token_list
-- Tokens, newest first. $1 token_id, or null for all
SELECT token_id, actor, role, tenants, event_types, created_at, created_by, expires_at, ended_at, ended_by
FROM {schema}.operator_token
WHERE kind = 'token' AND ($1::text IS NULL OR token_id = $1::text)
ORDER BY operator_token DESC

-- name: token_revoke
-- $1 token_id $2 now $3 actor
UPDATE {schema}.operator_token SET ended_at = $2::bigint, ended_by = $3::text
WHERE token_id = $1::text AND kind = 'token' AND ended_at IS NULL

-- name: token_revoke_tenant
-- End a tenant's portal links or sessions.
-- $1 kind $2 now $3 actor $4 user, or null for all $5 JSON list of the one tenant
UPDATE {schema}.operator_token SET ended_at = $2::bigint, ended_by = $3::text
WHERE role = 'customer' AND tenants = $5::text AND ($4::text IS NULL OR actor = $4::text)
  AND kind = $1::text AND ended_at IS NULL AND expires_at > $2::bigint

-- name: token_revoke_user
-- End a user's links or sessions, of the portal and the console. $1 kind $2 now $3 actor $4 user
UPDATE {schema}.operator_token SET ended_at = $2::bigint, ended_by = $3::text
WHERE actor = $4::text AND kind = $1::text AND ended_at IS NULL AND expires_at > $2::bigint

-- name: token_use
-- Consume a single-use link, or end a session. $1 operator_token $2 now $3 actor
UPDATE {schema}.operator_token SET ended_at = $2::bigint, ended_by = $3::text
WHERE operator_token = $1::bigint AND ended_at IS NULL

-- name: token_prune
-- Delete expired links and sessions. $1 expired before
DELETE FROM {schema}.operator_token WHERE kind <> 'token' AND expires_at < $1::bigint
