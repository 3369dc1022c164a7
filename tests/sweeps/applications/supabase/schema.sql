-- The keys, indexes and time columns of the tables that the cleanup of Supabase Auth covers.
CREATE TABLE users (id uuid PRIMARY KEY, is_anonymous boolean NOT NULL, created_at timestamptz);
CREATE INDEX ON users (is_anonymous);
CREATE TABLE sessions (
    id uuid PRIMARY KEY, user_id uuid NOT NULL REFERENCES users ON DELETE CASCADE, created_at timestamptz,
    refreshed_at timestamptz, not_after timestamptz
);
CREATE INDEX ON sessions (user_id, created_at);
CREATE INDEX ON sessions (not_after DESC);
CREATE TABLE refresh_tokens (
    id bigint PRIMARY KEY, session_id uuid REFERENCES sessions ON DELETE CASCADE, revoked boolean, updated_at timestamptz
);
CREATE INDEX ON refresh_tokens (session_id, revoked);
CREATE INDEX ON refresh_tokens (updated_at DESC);
CREATE TABLE mfa_factors (
    id uuid PRIMARY KEY, user_id uuid NOT NULL REFERENCES users ON DELETE CASCADE, status text NOT NULL,
    created_at timestamptz NOT NULL
);
CREATE INDEX ON mfa_factors (user_id, created_at);
CREATE TABLE mfa_challenges (
    id uuid PRIMARY KEY, factor_id uuid NOT NULL REFERENCES mfa_factors ON DELETE CASCADE, created_at timestamptz NOT NULL
);
CREATE INDEX ON mfa_challenges (created_at DESC);
CREATE TABLE flow_state (id uuid PRIMARY KEY, created_at timestamptz);
CREATE INDEX ON flow_state (created_at DESC);

-- Supabase has no index for these ages, or for this foreign key.
CREATE INDEX ON users (created_at) WHERE is_anonymous;
CREATE INDEX ON sessions ((coalesce(refreshed_at, created_at)));
CREATE INDEX ON mfa_factors (status, created_at);
CREATE INDEX ON mfa_challenges (factor_id);

-- Expired users and sessions have live tokens, recently revoked tokens, and sessions without an end.
INSERT INTO users SELECT md5('user' || n)::uuid, n % 2 = 0, ago(n % 61) FROM generate_series(0, 299) AS n;
INSERT INTO sessions
SELECT md5('session' || n)::uuid, md5('user' || n % 300)::uuid, ago(n % 47), CASE WHEN n % 3 > 0 THEN ago(n % 17) END,
    CASE WHEN n % 5 > 1 THEN ago(n % 13 - 5) END
FROM generate_series(0, 599) AS n;
INSERT INTO refresh_tokens
SELECT n, CASE WHEN n % 31 > 0 THEN md5('session' || n % 600)::uuid END, n % 7 < 4, ago(n % 4)
FROM generate_series(0, 1499) AS n;
INSERT INTO mfa_factors
SELECT md5('factor' || n)::uuid, md5('user' || n)::uuid, CASE WHEN n % 3 = 0 THEN 'unverified' ELSE 'verified' END, ago(n % 5)
FROM generate_series(0, 299) AS n;
INSERT INTO mfa_challenges
SELECT md5('challenge' || n)::uuid, md5('factor' || n % 300)::uuid, ago(n % 7 / 3) FROM generate_series(0, 599) AS n;
INSERT INTO flow_state SELECT md5('flow' || n)::uuid, ago(n % 3) FROM generate_series(0, 299) AS n;
