-- Transaction settings, time and health of a swept database.

-- name: settings (postgres)
-- The lock timeout is below deadlock_timeout, so a batch gives up before PostgreSQL checks for a deadlock. Turning
-- row_security off makes a statement fail where row-level security would silently hide rows, including holds.
-- redrive's schema stays on the path after the application's is dropped, because it may still contain archives.
-- The session's time zone is saved for zone_settings, which could not otherwise see one that a pooler has set.
SELECT set_config('lock_timeout', :lock, true), set_config('statement_timeout', :statement, true),
    set_config('idle_in_transaction_session_timeout', :idle, true), set_config('jit', 'off', true),
    set_config('row_security', 'off', true),
    set_config('redrive.session_timezone', current_setting('timezone'), true), set_config('timezone', 'UTC', true),
    set_config('datestyle', 'ISO, YMD', true),
    set_config('search_path', concat_ws(', ', nullif(current_setting('search_path'), ''), (
        SELECT string_agg({own_schema}, ', ' ORDER BY place)
        FROM unnest(ARRAY({search_path})) WITH ORDINALITY AS path (name, place) WHERE name <> ''
    )), true)

-- name: own_schema (postgres)
-- A fragment: redrive's schema for the application schema `name`. Applications in different schemas of one database
-- must not share tables, because their sweep IDs can collide.
quote_ident('redrive_cleanup' || coalesce('_' || nullif(name, 'public'), ''))

-- name: snapshot (postgres)
-- Use one snapshot for the whole transaction. This must be its first statement.
SET TRANSACTION ISOLATION LEVEL REPEATABLE READ

-- name: own_time (postgres)
SELECT CAST(extract(epoch FROM now()) * 1000000 AS bigint)

-- name: own_time (sqlite)
SELECT strftime('%s', 'now') * 1000000

-- name: deadlock_timeout (postgres)
-- In milliseconds.
SELECT CAST(setting AS integer) FROM pg_settings WHERE name = 'deadlock_timeout'

-- name: health (postgres)
-- The largest standby lag in microseconds, the WAL bytes retained by slots, and whether the table is being vacuumed.
SELECT
    (SELECT coalesce(extract(epoch FROM max(replay_lag)) * 1000000, 0)::bigint FROM pg_stat_replication),
    (SELECT coalesce(max(pg_wal_lsn_diff(pg_current_wal_lsn(), restart_lsn)), 0)::bigint FROM pg_replication_slots),
    EXISTS (SELECT FROM pg_stat_progress_vacuum WHERE relid = CAST(:table AS regclass))

-- name: add_partitions (postgres)
INSERT INTO redrive_partition
SELECT * FROM json_populate_recordset(CAST(NULL AS redrive_partition), CAST(:rows AS json))

-- name: database_path (sqlite)
SELECT file FROM pragma_database_list WHERE name = 'main'
