-- Statements for a swept database that SQLAlchemy cannot express. The first group implements the guard, which stops
-- PostgreSQL from deleting a row while a hold is being placed on it. The guard is an advisory lock on a tenant or sweep
-- name. Batches share it; placing a hold or cancelling a sweep takes it exclusively. Row locks would not work, because
-- overlapping batches that share a row lock can starve a hold.

-- name: guard_share (postgres)
SELECT set_config('redrive.batch', 'on', true), pg_advisory_xact_lock_shared(hashtextextended(lower(name), 0))
FROM unnest(CAST(:names AS text[])) AS name

-- name: guard_alone (postgres)
SELECT pg_advisory_xact_lock(hashtextextended(lower(:name), 0))

-- name: guard_function (postgres)
-- Tenant names that differ only in case share a lock, because a citext column treats them as equal.
CREATE OR REPLACE FUNCTION redrive_guard_tenants() RETURNS trigger
LANGUAGE plpgsql SECURITY DEFINER SET search_path FROM CURRENT AS $$
DECLARE
    names text[];
    locked text[];
BEGIN
    -- A batch can update released holds through ON DELETE SET NULL. That does not place a hold.
    IF TG_OP = 'UPDATE' AND current_setting('redrive.batch', true) = 'on' THEN
        RETURN NULL;
    END IF;
    names := ARRAY(SELECT DISTINCT lower(coalesce(to_jsonb(placed) ->> TG_ARGV[0], '')) FROM placed ORDER BY 1);
    -- Above 100 tenants in one transaction, take the all-tenants lock instead, so that the server's lock table cannot
    -- overflow. Remembering 101 names across statements is enough to detect this.
    locked := CAST(coalesce(nullif(current_setting('redrive.locked', true), ''), '{}') AS text[]);
    locked := ARRAY(SELECT DISTINCT unnest(locked || names) LIMIT 101);
    PERFORM set_config('redrive.locked', CAST(locked AS text), true);
    -- A batch may be waiting for a row that this transaction has locked. If PostgreSQL reports that deadlock here, wait
    -- again: the batch's lock timeout expires before the next check. A deadlock that persists is not with a batch.
    FOR tries_left IN REVERSE 4..0 LOOP
        BEGIN
            PERFORM pg_advisory_xact_lock(hashtextextended('redrive tenant ' || name, 0))
            FROM unnest(CASE WHEN cardinality(locked) > 100 THEN ARRAY[''] ELSE names END)
                WITH ORDINALITY AS one (name, place)
            ORDER BY place;
            EXIT;
        EXCEPTION WHEN deadlock_detected THEN
            IF tries_left = 0 THEN
                RAISE;
            END IF;
        END;
    END LOOP;
    INSERT INTO redrive_hold_change (tenant, changes) SELECT name, 1 FROM unnest(names) AS name;
    RETURN NULL;
END $$

-- name: lacking (postgres)
-- Prefix of the next two statements: the tables and events whose trigger is missing or disabled. Each partition and
-- inheritance child needs its own, because a parent's statement trigger does not fire for direct writes to them. Each
-- tenant column has separate triggers. DELETE needs none: keeping a row for too long is safe.
WITH RECURSIVE tree (part) AS (
    SELECT CAST(CAST(:holds AS regclass) AS oid)
    UNION
    SELECT inhrelid FROM pg_inherits JOIN tree ON inhparent = part
), lacking AS (
    SELECT part, event, name
    FROM tree,
        (VALUES ('redrive_hold_placed', 'INSERT', 4), ('redrive_hold_changed', 'UPDATE', 16)) AS wanted (name, event, bit)
    WHERE NOT EXISTS (
        SELECT FROM pg_trigger
        WHERE tgrelid = part AND tgfoid = to_regproc('redrive_guard_tenants') AND tgtype & bit > 0
            AND tgenabled IN ('O', 'A')
            AND tgargs = coalesce(convert_to(CAST(:column AS text), 'UTF8') || decode('00', 'hex'), ''))
)

-- name: guard_triggers (postgres)
-- Generate the DDL for the missing triggers.
{lacking}
SELECT format(
    command, name || coalesce('_' || CAST(:column AS text), ''), event, CAST(part AS regclass),
    coalesce(quote_literal(CAST(:column AS text)), '')
)
FROM lacking,
    (VALUES
        (1, 'DROP TRIGGER IF EXISTS %1$I ON %3$s'),
        (2, 'CREATE TRIGGER %1$I AFTER %2$s ON %3$s REFERENCING NEW TABLE AS placed '
            'FOR EACH STATEMENT EXECUTE FUNCTION redrive_guard_tenants(%4$s)')
    ) AS commands (turn, command)
ORDER BY turn

-- name: hold_version (postgres)
-- Count the missing triggers and the changes to the tenant's holds.
{lacking}
SELECT
    (SELECT count(*) FROM lacking),
    (SELECT coalesce(sum(changes), 0) FROM redrive_hold_change WHERE tenant IN ('', lower(:tenant)))

-- name: guard_triggers (sqlite)
-- SQLite has a single writer, so these triggers only count changes. Trigger names must be unique per database.
WITH wanted (name, event) AS (
    SELECT 'redrive_hold_' || event || '_' || :holds || coalesce('_' || :column, ''), verb
    FROM (SELECT 'placed' AS event, 'INSERT' AS verb UNION ALL SELECT 'changed', 'UPDATE')
)
SELECT printf('DROP TRIGGER IF EXISTS "%w"', name) FROM wanted
UNION ALL
SELECT printf(
    'CREATE TRIGGER "%w" AFTER %s ON "%w" BEGIN INSERT INTO redrive_hold_change VALUES (lower(%s), 1); END',
    name, event, :holds,
    CASE WHEN :column IS NULL THEN '''''' ELSE printf('coalesce(NEW."%w", '''')', :column) END
) FROM wanted

-- name: hold_version (sqlite)
SELECT
    (SELECT 2 - count(*) FROM sqlite_master
     WHERE type = 'trigger' AND name IN (
         'redrive_hold_placed_' || :holds || coalesce('_' || :column, ''),
         'redrive_hold_changed_' || :holds || coalesce('_' || :column, ''))),
    (SELECT coalesce(sum(changes), 0) FROM redrive_hold_change WHERE tenant IN ('', lower(:tenant)))

-- name: foreign_keys (postgres)
-- One row per column pair: table, constraint ID, column, referenced table and column, ON DELETE action, and whether the
-- key is checked at commit. Omits keys that a partition inherits from its parent, but keeps those that reference a
-- partition through its parent.
SELECT
    CAST(CAST(conrelid AS regclass) AS text), CAST(found.oid AS bigint), own.attname,
    CAST(CAST(confrelid AS regclass) AS text), other.attname,
    CASE confdeltype WHEN 'c' THEN 'CASCADE' WHEN 'n' THEN 'SET NULL' WHEN 'd' THEN 'SET DEFAULT' ELSE 'NO ACTION' END,
    condeferred AND confdeltype = 'a'
FROM pg_constraint AS found
CROSS JOIN unnest(conkey, confkey) WITH ORDINALITY AS pair (own, other, place)
JOIN pg_attribute AS own ON own.attrelid = conrelid AND own.attnum = pair.own
JOIN pg_attribute AS other ON other.attrelid = confrelid AND other.attnum = pair.other
WHERE contype = 'f' AND NOT EXISTS (
    SELECT FROM pg_constraint AS whole WHERE whole.oid = found.conparentid AND whole.conrelid <> found.conrelid)
ORDER BY 1, 2, place

-- name: foreign_keys (sqlite)
-- SQLite does not report which keys are deferred. They count as deferred if all of the table's keys are, as in Django.
SELECT
    one.name, found.id, found."from", found."table",
    coalesce(found."to", (SELECT name FROM pragma_table_info(found."table") WHERE pk = found.seq + 1)), found.on_delete,
    found.on_delete = 'NO ACTION'
        AND length(one.sql) - length(replace(upper(one.sql), 'INITIALLY DEFERRED', ''))
            = length('INITIALLY DEFERRED') * (SELECT count(DISTINCT id) FROM pragma_foreign_key_list(one.name))
FROM sqlite_master AS one, pragma_foreign_key_list(one.name) AS found
WHERE one.type = 'table'
ORDER BY one.name, found.id, found.seq

-- name: known_as (postgres)
SELECT coalesce(CAST(to_regclass(:name) AS text), :name)

-- name: loose_columns (postgres)
-- The table's columns with a nondeterministic collation, under which different strings can be equal.
SELECT attname FROM pg_attribute JOIN pg_collation ON pg_collation.oid = attcollation
WHERE attrelid = CAST(:name AS regclass) AND NOT collisdeterministic

-- name: heirs (postgres)
SELECT CAST(CAST(min(inhrelid) AS regclass) AS text) FROM pg_inherits JOIN pg_class ON pg_class.oid = inhparent
WHERE inhparent = CAST(:name AS regclass) AND relkind = 'r'

-- name: add_column (postgres)
SELECT format('ALTER TABLE %I ADD COLUMN %I %s', CAST(:table AS text), CAST(:column AS text), CAST(:type AS text))

-- name: add_column (sqlite)
SELECT printf('ALTER TABLE "%w" ADD COLUMN "%w" %s', :table, :column, :type)

-- name: add_partitions (postgres)
INSERT INTO redrive_partition
SELECT * FROM json_populate_recordset(CAST(NULL AS redrive_partition), CAST(:rows AS json))

-- name: settings (postgres)
-- The lock timeout is below deadlock_timeout, so a batch gives up before PostgreSQL checks for a deadlock. Turning
-- row_security off makes a statement fail where row-level security would silently hide rows, including holds.
SELECT set_config('lock_timeout', :lock, true), set_config('statement_timeout', :statement, true),
    set_config('idle_in_transaction_session_timeout', :idle, true), set_config('jit', 'off', true),
    set_config('row_security', 'off', true), set_config('timezone', 'UTC', true),
    set_config('datestyle', 'ISO, YMD', true),
    set_config('search_path', concat_ws(', ', nullif(current_setting('search_path'), ''), (
        SELECT string_agg({own_schema}, ', ' ORDER BY place)
        FROM unnest(current_schemas(false)) WITH ORDINALITY AS path (name, place)
    )), true)

-- name: own_schema (postgres)
-- A fragment: redrive's schema for the application schema `name`. Applications in different schemas of one database
-- must not share tables, because their sweep IDs can collide.
quote_ident('redrive_cleanup' || coalesce('_' || nullif(name, 'public'), ''))

-- name: install_schemas (postgres)
SELECT
    (SELECT CAST(CAST(relnamespace AS regnamespace) AS text) FROM pg_class WHERE oid = to_regclass('redrive_sweep'))
        AS installed,
    quote_ident(name) AS current, {own_schema} AS separate, to_regnamespace({own_schema}) IS NOT NULL AS present,
    has_database_privilege(current_database(), 'CREATE') AS may_create
FROM current_schema() AS name

-- name: function_schema (postgres)
SELECT CAST(CAST(pronamespace AS regnamespace) AS text) FROM pg_proc WHERE oid = to_regproc('redrive_guard_tenants')

-- name: denied_schema (postgres)
SELECT {own_schema} AS schema, quote_ident(current_user) AS role FROM unnest(current_schemas(false)) AS name
WHERE NOT has_schema_privilege(to_regnamespace({own_schema}), 'USAGE')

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
