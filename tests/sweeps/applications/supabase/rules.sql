-- With anonymous users enabled. A session is inactive 14 days after its last refresh, or else after its creation.
DELETE FROM refresh_tokens WHERE revoked AND updated_at < now() - interval '1 day';
DELETE FROM sessions WHERE not_after < now() - interval '3 days';
DELETE FROM sessions
WHERE refreshed_at < now() - interval '14 days' OR (refreshed_at IS NULL AND created_at < now() - interval '14 days');
DELETE FROM flow_state WHERE created_at < now() - interval '1 day';
DELETE FROM mfa_challenges WHERE created_at < now() - interval '1 day';
DELETE FROM mfa_factors WHERE status = 'unverified' AND created_at < now() - interval '1 day';
DELETE FROM users WHERE is_anonymous AND created_at < now() - interval '30 days';
