-- The guard, which stops PostgreSQL from deleting a row while a hold is being placed on it. guard.py describes the
-- protocol. Tenant names that differ only in case share their locks, because a citext column treats them as equal.

-- name: await_writers (postgres)
-- Wait for the transactions that have written the tenants' holds so far, without blocking new ones.
WITH lock_keys AS (
    SELECT hashtextextended('redrive writers ' || lower(name), 0) AS writers FROM unnest(CAST(:tenants AS text[])) AS name
), locks AS MATERIALIZED (
    SELECT * FROM pg_locks WHERE granted
)
SELECT pg_advisory_xact_lock_shared(hashtextextended('redrive writer ' || own.transactionid, 0))
FROM locks AS writer JOIN locks AS own USING (virtualtransaction)
WHERE writer.locktype = 'advisory' AND writer.mode = 'ShareLock' AND writer.pid IS DISTINCT FROM pg_backend_pid()
    AND writer.database = (SELECT oid FROM pg_database WHERE datname = current_database())
    AND (CAST(writer.classid AS bigint) << 32 | CAST(writer.objid AS bigint)) IN (SELECT writers FROM lock_keys)
    AND own.locktype = 'transactionid'

-- name: guard_share (postgres)
-- The writers lock is taken at session level, because a transaction-level lock cannot be released early.
-- Unless :has_waited, it locks nothing and returns no rows if there are writers. A "try" lock cannot be interrupted
-- before it is released.
SELECT
    set_config('redrive.batch', 'on', true),
    pg_advisory_xact_lock_shared(hashtextextended(lower(:sweep), 0)),
    pg_advisory_lock(hashtextextended('redrive writers ' || lower(name), 0)),
    pg_advisory_xact_lock_shared(hashtextextended('redrive tenant ' || lower(name), 0)),
    pg_advisory_unlock(hashtextextended('redrive writers ' || lower(name), 0))
FROM unnest(CAST(:tenants AS text[])) AS name
WHERE :has_waited OR NOT EXISTS (
    SELECT FROM unnest(CAST(:tenants AS text[])) AS tenant, hashtextextended('redrive writers ' || lower(tenant), 0) AS writers
    WHERE CASE WHEN pg_try_advisory_lock(writers) THEN NOT pg_advisory_unlock(writers) ELSE true END)

-- name: mark_guard_widened (postgres)
-- Returns a row only the first time. Like the lock, the setting ends with the transaction or a savepoint's rollback.
SELECT set_config('redrive.widened', 'on', true) WHERE current_setting('redrive.widened', true) IS DISTINCT FROM 'on'

-- name: guard_alone (postgres)
SELECT pg_advisory_xact_lock(hashtextextended(lower(:name), 0))

-- name: redrive_guard_holds (postgres)
-- The body of the trigger function. It prefers IF and assignments to PERFORM, which would start the executor.
DECLARE
    names text[];
    name text;
    locked text[];
    writers bigint;
    batches bigint;
    ignored text;
    watched text[];
BEGIN
    -- A batch can update released holds through ON DELETE SET NULL. That does not place a hold.
    IF TG_OP = 'UPDATE' AND current_setting('redrive.batch', true) = 'on' THEN
        RETURN NULL;
    END IF;
    IF TG_OP = 'UPDATE' THEN
        -- An old snapshot can show a trigger that has been replaced since. Such a trigger has no definition.
        SELECT {watched_columns} INTO watched FROM pg_trigger
        WHERE tgrelid = TG_RELID AND tgname = TG_NAME AND tgoldtable = 'previous'
            AND pg_get_triggerdef(pg_trigger.oid) IS NOT NULL;
    END IF;
    -- Count the change with a new row. Updating a counter would make writers wait for each other.
    IF watched IS NOT NULL THEN
        -- Select the tenants whose watched values differ. If such a column was renamed, every update counts.
        names := ARRAY(
            SELECT DISTINCT lower(coalesce(fields ->> TG_ARGV[0], ''))
            FROM (
                SELECT to_jsonb(placed.*), 1 FROM placed UNION ALL SELECT to_jsonb(previous.*), -1 FROM previous
            ) AS versions (fields, weight)
            GROUP BY fields ->> TG_ARGV[0], ARRAY(SELECT fields ->> field FROM unnest(watched) AS field)
            HAVING sum(weight) <> 0 OR NOT bool_and(fields ?& watched)
            ORDER BY 1);
        INSERT INTO redrive_hold_change (tenant, changes) SELECT unnest(names), 1;
    ELSIF TG_NARGS = 0 OR TG_ARGV[0] = '~any' THEN
        names := ARRAY[coalesce(TG_ARGV[0], '')];
        INSERT INTO redrive_hold_change (tenant, changes) SELECT '', 1 FROM placed LIMIT 1;
    ELSE
        names := ARRAY(SELECT DISTINCT lower(coalesce(to_jsonb(placed) ->> TG_ARGV[0], '')) FROM placed ORDER BY 1);
        INSERT INTO redrive_hold_change (tenant, changes) SELECT unnest(names), 1;
    END IF;
    IF NOT FOUND THEN
        RETURN NULL;
    END IF;
    IF random() < 0.002 THEN
        PERFORM redrive_merge_hold_changes();
    END IF;

    ignored := pg_try_advisory_xact_lock(hashtextextended('redrive writer ' || xid(pg_current_xact_id()), 0));
    -- Above 100 tenants in one transaction, use the all-tenants lock, so that the server's lock table cannot overflow.
    IF cardinality(names) > 100 THEN
        names := ARRAY[''];
    END IF;
    FOREACH name IN ARRAY names || ARRAY['~any'] LOOP
        name := CASE WHEN ltrim(name, E'0- \t\r\n') = '' THEN '' ELSE name END;  -- a blank stands for every tenant
        IF name NOT IN ('', '~any') THEN
            locked := CAST(coalesce(nullif(current_setting('redrive.locked', true), ''), '{}') AS text[]);
            IF name <> ALL (locked) THEN
                IF cardinality(locked) < 100 THEN
                    ignored := set_config('redrive.locked', CAST(locked || name AS text), true);
                ELSE
                    name := '';
                END IF;
            END IF;
        END IF;
        writers := hashtextextended('redrive writers ' || name, 0);
        batches := hashtextextended('redrive tenant ' || name, 0);
        -- No batch is running. Nothing can interrupt this expression between the session lock and its release.
        CONTINUE WHEN CASE
            WHEN NOT pg_try_advisory_xact_lock_shared(writers) THEN false
            WHEN pg_try_advisory_lock(batches) THEN pg_advisory_unlock(batches)
        END;
        -- A batch may be waiting for this transaction. If PostgreSQL reports that deadlock here, wait again: the
        -- batch's lock timeout expires before the next check.
        FOR tries_left IN REVERSE 4..0 LOOP
            BEGIN
                PERFORM pg_advisory_xact_lock_shared(writers);
                BEGIN
                    PERFORM pg_advisory_xact_lock(batches);
                    RAISE SQLSTATE 'RD000';  -- rolling back this block releases the lock
                EXCEPTION WHEN SQLSTATE 'RD000' THEN
                    NULL;
                END;
                EXIT;
            EXCEPTION WHEN deadlock_detected THEN
                IF tries_left = 0 THEN
                    RAISE;
                END IF;
            END;
        END LOOP;
    END LOOP;
    RETURN NULL;
END

-- name: redrive_merge_hold_changes (postgres)
-- The body of the function that replaces each tenant's rows with their sum. Only one transaction does so at a time,
-- and none at a stricter isolation level, where it could cause a serialization failure.
BEGIN
    IF current_setting('transaction_isolation') <> 'read committed' THEN
        RETURN;
    END IF;
    IF pg_try_advisory_xact_lock(hashtextextended('redrive merge ' || current_schema(), 0)) THEN
        WITH merged AS (
            DELETE FROM redrive_hold_change
            WHERE tenant = ANY (ARRAY(SELECT tenant FROM redrive_hold_change GROUP BY tenant HAVING count(*) > 1))
            RETURNING tenant, changes
        )
        INSERT INTO redrive_hold_change (tenant, changes) SELECT tenant, sum(changes) FROM merged GROUP BY tenant;
    END IF;
END

-- name: watched_columns (postgres)
-- A fragment: the only columns whose changes make a row of pg_trigger wait, or NULL if every update does.
(
    SELECT string_to_array(substring(description FROM '^Watches only (.+)'), ', ') FROM pg_description
    WHERE objoid = pg_trigger.oid AND classoid = CAST('pg_trigger' AS regclass) AND objsubid = 0)

-- name: required_triggers (postgres)
-- A fragment: the triggers that a hold table needs, and the function that each calls if it is installed and enabled.
-- Each partition and inheritance child needs its own, because a parent's statement trigger does not fire for direct
-- writes to them. Each tenant column has separate triggers. DELETE needs none: keeping a row for too long is safe.
WITH RECURSIVE tree (part) AS (
    SELECT CAST(CAST(:holds AS regclass) AS oid)
    UNION
    SELECT inhrelid FROM pg_inherits JOIN tree ON inhparent = part
), required AS (
    SELECT part, event, CAST(prefix || coalesce('_' || CAST(:column AS text), '') AS name) AS name, function, watched
    FROM tree CROSS JOIN
        (VALUES ('redrive_hold_placed', 'INSERT', 4), ('redrive_hold_changed', 'UPDATE', 16)) AS events (prefix, event, bit)
    LEFT JOIN LATERAL (
        SELECT tgfoid AS function, {watched_columns} AS watched FROM pg_trigger
        WHERE tgrelid = part AND tgtype & bit > 0 AND tgenabled IN ('O', 'A')
            AND tgfoid = to_regproc('redrive_guard_holds')
            AND tgargs = coalesce(convert_to(CAST(:column AS text), 'UTF8') || decode('00', 'hex'), '')
        LIMIT 1
    ) AS installed ON true
)

-- name: required_triggers (sqlite)
-- SQLite has a single writer, so these triggers only count changes. Trigger names must be unique per database.
WITH required (name, event) AS (
    SELECT 'redrive_hold_' || suffix || '_' || :holds || coalesce('_' || :column, ''), event
    FROM (SELECT 'placed' AS suffix, 'INSERT' AS event UNION ALL SELECT 'changed', 'UPDATE')
)

-- name: hold_version (postgres)
-- Count the missing triggers and the changes to the tenant's holds, and report whether the changes need merging.
{required_triggers}
SELECT
    (SELECT count(*) FROM required WHERE function IS NULL OR (
        watched IS NOT NULL AND (watched @> CAST(:columns AS text[])) IS NOT TRUE)),
    coalesce(sum(changes), 0),
    count(*) > 100 AND coalesce(has_function_privilege(to_regproc('redrive_merge_hold_changes'), 'EXECUTE'), false)
FROM redrive_hold_change WHERE tenant IN ('', lower(:tenant))

-- name: guards_every_update (postgres)
{required_triggers}
SELECT bool_or(event = 'UPDATE' AND watched IS NULL) FROM required

-- name: hold_version (sqlite)
{required_triggers}
SELECT
    (SELECT count(*) FROM required WHERE name NOT IN (SELECT name FROM sqlite_master WHERE type = 'trigger')),
    coalesce(sum(changes), 0),
    false
FROM redrive_hold_change WHERE tenant IN ('', lower(:tenant))
