-- Keep remote posts for 30 days, unattached media for one day, and addresses for one year.
DELETE FROM statuses USING accounts
WHERE accounts.id = account_id AND domain IS NOT NULL AND deleted_at IS NULL AND created_at < now() - interval '30 days';
DELETE FROM media_attachments
WHERE status_id IS NULL AND scheduled_status_id IS NULL AND created_at < now() - interval '1 day';
DELETE FROM oauth_access_tokens WHERE revoked_at < now();
UPDATE oauth_access_tokens SET last_used_ip = NULL WHERE last_used_at < now() - interval '365 days';
UPDATE users SET sign_up_ip = NULL WHERE current_sign_in_at < now() - interval '365 days';
DELETE FROM login_activities WHERE created_at < now() - interval '365 days';
DELETE FROM ip_blocks WHERE expires_at < now();
