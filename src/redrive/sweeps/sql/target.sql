-- Transaction settings, time and health of a swept database.

-- name: settings (postgres)
-- The lock timeout is below deadlock_timeout, so a batch gives up before PostgreSQL checks for a deadlock. Turning
-- row_security off makes a statement fail where row-level security would silently hide rows, including holds.
-- redrive's schema stays on the path after the application's is dropped, because it may still contain archives.
SELECT set_config('lock_timeout', :lock, true), set_config('statement_timeout', :statement, true),
    set_config('idle_in_transaction_session_timeout', :idle, true), set_config('jit', 'off', true),
    set_config('row_security', 'off', true), set_config('tcp_user_timeout', :idle, true),
    set_config('tcp_keepalives_idle', '4', true), set_config('tcp_keepalives_interval', '2', true),
    set_config('timezone', 'UTC', true), set_config('datestyle', 'ISO, YMD', true),
    set_config('search_path', concat_ws(', ', nullif(current_setting('search_path'), ''), (
        SELECT string_agg({own_schema}, ', ' ORDER BY place)
        FROM unnest(ARRAY({search_path})) WITH ORDINALITY AS path (name, place) WHERE name <> ''
    )), true)

-- name: await_turn (postgres)
-- PostgreSQL lets shared row locks overtake a waiting writer, so overlapping batches could keep a row locked forever.
-- Write transactions therefore queue here, before they lock anything, while another session waits for one of them.
-- The sessions that were waiting then have half a second to get their locks. So has one that has just been woken.
-- A transaction no longer counts after 30 seconds, so that a hung one does not stop every sweep.
SET LOCAL statement_timeout = 0; SET LOCAL lock_timeout = 0; SET LOCAL jit = off;
DO $$ DECLARE must_wait boolean; waiters text[]; deadline timestamptz := clock_timestamp() + '0.5s'; BEGIN
    PERFORM pg_advisory_lock(1919247456, 0);
    WHILE {alone} OR EXISTS (SELECT FROM pg_locks WHERE {is_waiting} OR classid = 1919247458) LOOP
        WITH locks AS MATERIALIZED (
            SELECT *, (locktype, relation, page, tuple, virtualxid, transactionid, classid, objid)::text AS target
            FROM pg_locks LEFT JOIN pg_database ON oid = database WHERE database IS NULL OR datname = current_database()
        ), running AS (
            SELECT held.*, marker.classid = 1919247458 AS is_alone FROM locks AS marker JOIN locks AS held USING (pid)
            WHERE marker.classid IN (1919247457, 1919247458) AND held.granted
                AND marker.objid::bigint > extract(epoch FROM clock_timestamp()) - 30
        ), waits AS (
            SELECT virtualtransaction AS id, bool_and(granted) AS is_woken,
                bool_or(bool_or(NOT granted AND target IN (SELECT target FROM running))) OVER () AS any_blocked
            FROM locks WHERE {is_waiting} AND pid NOT IN (SELECT pid FROM running) GROUP BY virtualtransaction
        ) SELECT bool_or(any_blocked) OR EXISTS (SELECT FROM running WHERE {alone} OR is_alone),
            coalesce(array_agg(id) FILTER (WHERE any_blocked OR coalesce(id = ANY (waiters), is_woken)), ARRAY[]::text[])
        INTO must_wait, waiters FROM waits;
        deadline := CASE WHEN must_wait THEN clock_timestamp() + '0.5s' ELSE deadline END;
        EXIT WHEN must_wait IS NOT TRUE AND (cardinality(waiters) = 0 OR clock_timestamp() > deadline);
        PERFORM pg_sleep(0.01);
    END LOOP;
    PERFORM {marker}, pg_advisory_unlock(1919247456, 0);
EXCEPTION WHEN query_canceled OR others THEN PERFORM pg_advisory_unlock(1919247456, 0); RAISE;
END $$

-- name: is_waiting (postgres)
-- A fragment: whether a row of pg_locks shows a wait, other than for a turn. The granted kinds last only during one.
(NOT granted AND classid IS DISTINCT FROM 1919247456 OR locktype = 'tuple' OR locktype = 'transactionid' AND mode = 'ShareLock')

-- name: write_marker (postgres)
-- A fragment: the lock whose key tells other sessions when a write transaction began, and whether it runs alone.
pg_advisory_xact_lock_shared((1919247457::bigint + {alone}::integer << 32) + extract(epoch FROM clock_timestamp())::bigint)

-- name: restart_write (postgres)
COMMIT AND CHAIN; SELECT {marker}

-- name: end_stalled_writes (postgres)
-- No timeout interrupts a server that is sending a result, or has received part of a statement.
SELECT pg_terminate_backend(pid) FROM pg_stat_activity
WHERE wait_event_type = 'Client' AND (state = 'active' OR wait_event = 'ClientWrite') AND pg_has_role(usesysid, 'USAGE')
    AND datname = current_database() AND query_start < now() - :limit_ms * interval '1 ms'
    AND pid IN (SELECT pid FROM pg_locks WHERE classid IN (1919247457, 1919247458))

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
