-- Connection and transaction settings, planner settings, the clock, and server checks.

-- name: environment
SELECT environment FROM {schema}.ledger

-- name: ledger_id
SELECT id FROM {schema}.ledger

-- name: ledger_id_set
UPDATE {schema}.ledger SET id = $1::text

-- name: clock_read
SELECT {schema}.clock_us()

-- name: clock_set (sqlite)
UPDATE ledger_time SET now = ?1

-- name: read_begin (postgres)
BEGIN TRANSACTION ISOLATION LEVEL REPEATABLE READ READ ONLY

-- name: caller_begin (postgres)
-- Identify the ledger that the connection points to, and read ledger time.
SELECT environment, {schema}.clock_us(), created_at FROM {schema}.ledger

-- name: session_settings (postgres)
-- Make commits durable even if synchronous_commit defaults to off. Any other value is kept. The remaining settings are
-- startup options, and two are returned to detect a pooler that dropped them. In that case the change is
-- transaction-local, because other clients share the session.
SELECT current_setting('lock_timeout'), current_setting('idle_in_transaction_session_timeout'), pg_backend_pid()
FROM (SELECT set_config('synchronous_commit', CASE current_setting('synchronous_commit') WHEN 'off' THEN 'on'
                        ELSE current_setting('synchronous_commit') END,
                        current_setting('lock_timeout') <> '10s')) AS durable

-- name: transaction_settings (postgres)
-- Apply the session settings to one transaction, for use behind a pooler. $1 clock override for tests, or ''
SELECT {schema}.set_local('synchronous_commit', CASE current_setting('synchronous_commit') WHEN 'off' THEN 'on'
                                                  ELSE current_setting('synchronous_commit') END),
       {schema}.set_local('statement_timeout', '60s'), {schema}.set_local('lock_timeout', '10s'),
       {schema}.set_local('idle_in_transaction_session_timeout', '60s'), {schema}.set_local('jit', 'off'),
       {schema}.set_local('plan_cache_mode', 'force_custom_plan'), {schema}.set_local('redrive.now', $1::text)

-- name: default_lock_timeout (postgres)
SELECT {schema}.set_local('lock_timeout', '10s')

-- name: transaction_id (postgres)
-- The transaction's ID, if it has written, with the server's start time and the current time in Unix seconds.
SELECT pg_current_xact_id_if_assigned()::text, extract(epoch FROM pg_postmaster_start_time())::text,
       extract(epoch FROM clock_timestamp())::text

-- name: transaction_status (postgres)
-- The status of a transaction whose COMMIT got no response. $1 $2 $3 the result of transaction_id
--
-- A server that has started or been promoted since may have given the ID to another transaction. It has not if it
-- replayed a commit made after this transaction's writes. Otherwise, a commit with this ID is 'unverified'.
SELECT CASE WHEN status IS DISTINCT FROM 'committed' THEN status
            WHEN extract(epoch FROM pg_postmaster_start_time())::text = $2::text THEN status
            WHEN extract(epoch FROM pg_last_xact_replay_timestamp()) >= $3::text::numeric THEN status
            ELSE 'unverified' END
FROM pg_xact_status($1::text::xid8) AS status

-- name: steady_plans (postgres)
-- Prefer index scans for the rest of the transaction, regardless of statistics. A table without a suitable index is
-- still scanned sequentially.
-- $1 enable_sort, on or off
SELECT {schema}.set_local('enable_seqscan', 'off'), {schema}.set_local('enable_bitmapscan', 'off'),
       {schema}.set_local('enable_hashjoin', 'off'), {schema}.set_local('enable_mergejoin', 'off'),
       {schema}.set_local('enable_hashagg', 'off'), {schema}.set_local('jit', 'off'),
       {schema}.set_local('enable_sort', $1::text)

-- name: plan_mode (postgres)
-- Cache generic plans only once the tables have 16 pages. On a smaller table, all indexes and a full scan cost about
-- the same, so the cached plan could be a bad one.
SELECT set_config('plan_cache_mode', CASE
         WHEN pg_relation_size('{schema}.delivery_state') >= 131072 AND pg_relation_size('{schema}.delivery') >= 131072
              AND pg_relation_size('{schema}.event') NOT BETWEEN 1 AND 131071
         THEN 'force_generic_plan' ELSE 'force_custom_plan' END, false)

-- name: discard_plans (postgres)
DISCARD PLANS

-- name: listen (postgres)
LISTEN {schema}

-- name: notify (postgres)
SELECT pg_notify('{schema}', '')

-- name: notify_ended (postgres)
-- Count the open transactions with an ID below a horizon, and notify unless that count is unchanged. A snapshot lists
-- only those below its xmax, and no later one has ended.
-- $1 horizon, or null for a new one $2 previous count, or null
SELECT h.horizon, o.remaining,
       CASE WHEN o.remaining IS DISTINCT FROM $2::bigint THEN pg_notify('{schema}', '')::text END
FROM coalesce($1::bigint, pg_current_xact_id()::text::bigint) AS h (horizon), pg_current_snapshot() AS s,
     LATERAL (SELECT count(*) + greatest(h.horizon - pg_snapshot_xmax(s)::text::bigint, 0) AS remaining
              FROM pg_snapshot_xip(s) AS x (id) WHERE x.id::text::bigint < h.horizon) AS o

-- name: ping (postgres)
SELECT 1

-- name: check_pid (postgres)
SELECT pg_backend_pid()

-- name: check_clock (postgres)
SELECT (extract(epoch FROM clock_timestamp()) * 1000000)::bigint

-- name: check_settings (postgres)
-- The settings that a new session of this user gets, ignoring changes made in this session, and a setting that only
-- Neon has.
SELECT name, reset_val FROM pg_settings
WHERE name IN ('fsync', 'full_page_writes', 'synchronous_commit', 'autovacuum', 'track_counts',
               'default_transaction_isolation', 'default_transaction_read_only')
UNION ALL
SELECT 'neon.timeline_id', current_setting('neon.timeline_id', true)

-- name: check_connections (postgres)
-- Connection limits and current counts for the server, this database and this user. -1 means unlimited.
SELECT current_setting('max_connections')::int - current_setting('superuser_reserved_connections')::int,
       (SELECT sum(s.numbackends)::int FROM pg_stat_database s),
       (SELECT d.datconnlimit FROM pg_database d WHERE d.datname = current_database()),
       (SELECT s.numbackends FROM pg_stat_database s WHERE s.datname = current_database()),
       (SELECT r.rolconnlimit FROM pg_roles r WHERE r.rolname = current_user),
       (SELECT count(*)::int FROM pg_stat_activity a WHERE a.usename = current_user)

-- name: check_standbys (postgres)
-- Physical standbys: name, and whether commits wait for it. A user without pg_monitor sees null unless none can.
SELECT r.application_name,
       CASE WHEN current_setting('synchronous_standby_names') = '' OR current_setting('synchronous_commit') = 'local'
            THEN false ELSE r.sync_state IN ('sync', 'quorum') END
FROM pg_stat_replication r JOIN pg_stat_activity a USING (pid)
WHERE a.datid IS NULL AND r.application_name NOT IN ('pg_basebackup', 'pg_receivewal')
ORDER BY 1

-- name: check_commits_blocked (postgres)
-- Whether commits wait for a synchronous standby although none is connected.
SELECT current_setting('synchronous_standby_names') <> '' AND current_setting('synchronous_commit') <> 'local'
       AND NOT EXISTS (SELECT FROM pg_stat_replication r WHERE coalesce(r.sync_state IN ('sync', 'quorum'), true))

-- name: check_sequences (postgres)
-- Each sequence, whether it is behind its table, and the statement that advances it. pg_sequences shows no value for a
-- sequence that is unused or was restarted, so nextval reads that one. The identity table includes deleted deliveries,
-- but has no index on seq.
SELECT s.sequencename::text,
       CASE WHEN t.highest IS NULL THEN false
            WHEN s.last_value IS NOT NULL THEN s.last_value < t.highest
            WHEN current_setting('transaction_read_only')::boolean THEN false
            ELSE nextval(s.schemaname || '.' || s.sequencename) < t.highest END,
       'SELECT setval(' || quote_literal(s.schemaname || '.' || s.sequencename) || ', max(' || t.column_name || ')) FROM '
         || s.schemaname || '.' || t.table_name || ';'
FROM (VALUES ('delivery_seq', 'identity', 'seq', (SELECT max(seq) FROM {schema}.delivery)),
             ('event_seq', 'event', 'event_seq', (SELECT max(event_seq) FROM {schema}.event)),
             (NULL, 'batch', 'batch', (SELECT max(batch) FROM {schema}.batch)),
             (NULL, 'batch_member', 'member',
              (SELECT max((SELECT max(m.member) FROM {schema}.batch_member m WHERE m.batch = b.batch)) FROM {schema}.batch b)),
             (NULL, 'celery_state', 'state', (SELECT max(state) FROM {schema}.celery_state)),
             (NULL, 'dead_letter', 'dead_letter', (SELECT max(dead_letter) FROM {schema}.dead_letter)),
             (NULL, 'gate', 'gate', (SELECT max(gate) FROM {schema}.gate)),
             (NULL, 'gate_event', 'gate_event', (SELECT max(gate_event) FROM {schema}.gate_event)),
             (NULL, 'operator_token', 'operator_token', (SELECT max(operator_token) FROM {schema}.operator_token)),
             (NULL, 'order_wakeup', 'wakeup', (SELECT max(wakeup) FROM {schema}.order_wakeup)),
             (NULL, 'pause', 'pause', (SELECT max(pause) FROM {schema}.pause)),
             (NULL, 'pending_erasure', 'erasure', (SELECT max(erasure) FROM {schema}.pending_erasure)),
             (NULL, 'redrive', 'redrive', (SELECT max(redrive) FROM {schema}.redrive)),
             (NULL, 'repeat', 'repeat', (SELECT max(repeat) FROM {schema}.repeat)),
             (NULL, 'transition', 'transition', (SELECT max(transition) FROM {schema}.transition)),
             (NULL, 'worker', 'worker', (SELECT max(worker) FROM {schema}.worker))
     ) AS t (name, table_name, column_name, highest)
JOIN pg_sequences s
  ON s.schemaname = '{schema}' AND s.sequencename = coalesce(t.name, t.table_name || '_' || t.column_name || '_seq')
ORDER BY 1

-- name: check_privileges (postgres)
-- Privileges that a worker needs and this user lacks: object kind, name, privilege. $1 the schema
WITH n AS (SELECT oid FROM pg_namespace WHERE nspname = $1::text)
SELECT 'SCHEMA', $1::text, 'USAGE' FROM n WHERE NOT has_schema_privilege(n.oid, 'USAGE')
UNION ALL
SELECT 'TABLE', c.relname::text, p.privilege
FROM n JOIN pg_class c ON c.relnamespace = n.oid AND c.relkind IN ('r', 'p')
  CROSS JOIN unnest(ARRAY['SELECT', 'INSERT', 'UPDATE', 'DELETE']) AS p (privilege)
WHERE NOT has_table_privilege(c.oid, p.privilege) AND (p.privilege = 'SELECT' OR c.relname <> 'schema_migration')
UNION ALL
SELECT 'SEQUENCE', c.relname::text, 'USAGE'
FROM n JOIN pg_class c ON c.relnamespace = n.oid
WHERE CASE c.relkind WHEN 'S' THEN NOT has_sequence_privilege(c.oid, 'USAGE') END   -- raises for a non-sequence
UNION ALL
SELECT 'FUNCTION', f.proname::text, 'EXECUTE'
FROM n JOIN pg_proc f ON f.pronamespace = n.oid WHERE NOT has_function_privilege(f.oid, 'EXECUTE')

-- name: ledger_open (postgres)
-- The facts that a process reads when it opens the ledger.
SELECT environment, {schema}.clock_us(), created_at, legacy_seq FROM {schema}.ledger
