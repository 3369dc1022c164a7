-- The keys, indexes and time columns of the tables that Mastodon 4's vacuum and IP cleanup schedulers cover.
CREATE TABLE accounts (id bigint PRIMARY KEY, domain text);
CREATE TABLE statuses (
    id bigint PRIMARY KEY, account_id bigint NOT NULL REFERENCES accounts ON DELETE CASCADE,
    in_reply_to_id bigint REFERENCES statuses ON DELETE SET NULL,
    reblog_of_id bigint REFERENCES statuses ON DELETE CASCADE,
    created_at timestamp NOT NULL, deleted_at timestamp
);
CREATE INDEX ON statuses (account_id);
CREATE INDEX ON statuses (in_reply_to_id) WHERE in_reply_to_id IS NOT NULL;
CREATE INDEX ON statuses (reblog_of_id, account_id);
CREATE TABLE favourites (
    id bigint PRIMARY KEY, account_id bigint NOT NULL REFERENCES accounts ON DELETE CASCADE,
    status_id bigint NOT NULL REFERENCES statuses ON DELETE CASCADE
);
CREATE INDEX ON favourites (status_id);
CREATE TABLE media_attachments (
    id bigint PRIMARY KEY, status_id bigint REFERENCES statuses ON DELETE SET NULL, scheduled_status_id bigint,
    file_file_name text, created_at timestamp NOT NULL
);
CREATE INDEX ON media_attachments (status_id);
CREATE TABLE users (id bigint PRIMARY KEY, sign_up_ip inet, current_sign_in_at timestamp);
CREATE TABLE login_activities (
    id bigint PRIMARY KEY, user_id bigint NOT NULL REFERENCES users ON DELETE CASCADE, ip inet, created_at timestamp
);
CREATE TABLE oauth_access_tokens (id bigint PRIMARY KEY, revoked_at timestamp, last_used_at timestamp, last_used_ip inet);
CREATE TABLE web_push_subscriptions (
    id bigint PRIMARY KEY, access_token_id bigint REFERENCES oauth_access_tokens ON DELETE CASCADE
);
CREATE INDEX ON web_push_subscriptions (access_token_id) WHERE access_token_id IS NOT NULL;
CREATE TABLE ip_blocks (id bigint PRIMARY KEY, ip inet NOT NULL, expires_at timestamp);

-- Mastodon has no index for these ages.
CREATE INDEX ON statuses (created_at) WHERE deleted_at IS NULL;
CREATE INDEX ON media_attachments (created_at) WHERE status_id IS NULL;
CREATE INDEX ON users (current_sign_in_at);
CREATE INDEX ON login_activities (created_at);
CREATE INDEX ON oauth_access_tokens (revoked_at) WHERE revoked_at IS NOT NULL;
CREATE INDEX ON oauth_access_tokens (last_used_at);
CREATE INDEX ON ip_blocks (expires_at);

-- Local and remote posts of every age have replies, boosts and favourites from both kinds of account.
INSERT INTO accounts SELECT n, CASE WHEN n % 3 > 0 THEN 'remote.example' END FROM generate_series(1, 31) AS n;
INSERT INTO statuses
SELECT n, 1 + n % 31, CASE WHEN n % 4 = 0 THEN n / 2 END, NULL, ago(n % 90), CASE WHEN n % 23 = 0 THEN ago(1) END
FROM generate_series(1, 600) AS n;
INSERT INTO statuses SELECT 1000 + n, 1 + n % 29, NULL, n * 2, ago(n % 40), NULL FROM generate_series(1, 300) AS n;
INSERT INTO favourites SELECT n, 1 + n % 31, 1 + n * 7 % 600 FROM generate_series(1, 400) AS n;
INSERT INTO media_attachments
SELECT n, CASE WHEN n % 5 > 0 THEN n END, CASE WHEN n % 15 = 0 THEN n END, n || '.png', ago(n % 7)
FROM generate_series(1, 400) AS n;
INSERT INTO users SELECT n, '192.0.2.1', CASE WHEN n % 9 > 0 THEN ago(n * 2) END FROM generate_series(1, 300) AS n;
INSERT INTO login_activities SELECT n, 1 + n % 300, '192.0.2.2', ago(n) FROM generate_series(1, 600) AS n;
INSERT INTO oauth_access_tokens
SELECT n, CASE WHEN n % 4 = 0 THEN ago(n % 30) END, ago(n), '192.0.2.3' FROM generate_series(1, 600) AS n;
INSERT INTO web_push_subscriptions SELECT n, CASE WHEN n % 3 > 0 THEN n END FROM generate_series(1, 400) AS n;
INSERT INTO ip_blocks SELECT n, '192.0.2.4', CASE WHEN n % 3 > 0 THEN ago(n % 20 - 10) END FROM generate_series(1, 300) AS n;
