SET check_function_bodies = false;
SET search_path = '';
CREATE SCHEMA redrive_cleanup;


CREATE FUNCTION redrive_cleanup.redrive_archive_sources() RETURNS jsonb
    LANGUAGE plpgsql STABLE SECURITY DEFINER
    SET search_path TO 'redrive_cleanup', 'pg_temp'
    AS $$
BEGIN
    RETURN (
        SELECT jsonb_object_agg(id, CASE
            WHEN scope IS NULL OR scope = (SELECT concat(oid, '/', xmin) FROM pg_type WHERE oid = CAST('redrive_archive_source' AS regtype)) THEN (SELECT oid FROM pg_class WHERE oid = CAST(table_id AS oid))
            ELSE (
                SELECT class.oid FROM pg_class AS class JOIN pg_namespace AS space ON space.oid = relnamespace
                WHERE nspname = CAST(schema_name AS name) AND relname = CAST(table_name AS name))
        END)
        FROM redrive_archive_source WHERE table_id IS NOT NULL);
END $$;


CREATE FUNCTION redrive_cleanup.redrive_column_tags(names text[]) RETURNS text
    LANGUAGE plpgsql IMMUTABLE STRICT
    AS $$
DECLARE
    name text;
    tags text COLLATE "C" := '#';
BEGIN
    FOREACH name IN ARRAY names LOOP
        tags := tags || left(encode(sha256(convert_to(name, 'UTF8')), 'base64'), 6);
        IF strpos(tags, right(tags, 6)) < length(tags) - 5 THEN
            RAISE 'the archive cannot tell the column % from another one of its table', name USING HINT = 'Rename it.';
        END IF;
    END LOOP;
    RETURN tags;
END $$;


CREATE FUNCTION redrive_cleanup.redrive_convert_archive() RETURNS trigger
    LANGUAGE plpgsql
    AS $$
BEGIN
    IF TG_TABLE_NAME = 'redrive_archive' THEN
        NEW.erase_at := NEW.due_at;
        NEW.due_at := NULL;
        RETURN NEW;
    ELSIF NEW.table_name IS NOT NULL THEN
        RETURN NEW;
    END IF;
    NEW.id := coalesce(NEW.id, hashtextextended(NEW.archive, NEW.position));
    NEW.table_name := CAST(NEW.layout AS json) ->> 'table';
    NEW.source := to_regclass('"' || replace(NEW.table_name, '.', '"."') || '"');
    INSERT INTO redrive_archive_row (part, number, source, deleted_from, columns, cells)
    SELECT
        NEW.id, number, NEW.source, (SELECT NEW.table_name WHERE CAST(NEW.layout AS json) ->> 'row_key' IS NULL),
        ARRAY(SELECT json_array_elements_text(CAST(NEW.layout AS json) -> 'columns')),
        ARRAY(SELECT json_array_elements_text(cells))
    FROM json_array_elements(CAST(NEW.data AS json)) WITH ORDINALITY AS archived (cells, number);
    NEW.layout := rtrim(NEW.layout, '}') || ', "upgrade redrive to read this archive": true}';
    NEW.data := '';
    RETURN NEW;
END $$;


CREATE FUNCTION redrive_cleanup.redrive_dumpable_sources() RETURNS SETOF uuid
    LANGUAGE plpgsql STABLE
    SET search_path TO 'redrive_cleanup', 'pg_temp'
    AS $$
DECLARE
    reader name := current_user;
    tables jsonb := redrive_archive_sources();
    item record;
BEGIN
    FOR item IN
        SELECT source.*, CASE
            WHEN class.oid IS NULL THEN CASE
                WHEN NOT has_row_security OR has_table_privilege('redrive_archive', 'DELETE')
                    OR 'public' = ANY (unrestricted_roles)
                    OR EXISTS (SELECT FROM pg_roles WHERE rolname = ANY (unrestricted_roles) AND pg_has_role(oid, 'USAGE'))
                THEN 'all' ELSE 'some' END
            WHEN NOT (has_schema_privilege(relnamespace, 'USAGE') AND has_table_privilege(class.oid, 'SELECT')) THEN 'none'
            WHEN NOT row_security_active(class.oid) THEN 'all'
            ELSE (SELECT CASE
        WHEN bool_or(polpermissive) IS NOT TRUE THEN 'none'
        WHEN bool_or(polpermissive AND is_unconditional) AND bool_and(polpermissive OR is_unconditional) THEN 'all'
        ELSE 'some'
    END
    FROM (SELECT polrelid, polpermissive, role_id,
        CASE WHEN starts_with(CAST(polqual AS text), '{CONST') THEN pg_get_expr(polqual, 0) = 'true' ELSE false END
            AS is_unconditional
    FROM pg_policy, unnest(polroles) AS role_id WHERE polcmd IN ('r', '*') AND polqual IS NOT NULL) AS policy
    WHERE polrelid = class.oid AND CASE WHEN role_id = 0 THEN true ELSE pg_has_role(reader, role_id, 'USAGE') END)
        END AS share
        FROM redrive_archive_source AS source
        LEFT JOIN pg_class AS class ON class.oid = CAST(tables ->> CAST(source.id AS text) AS oid)
    LOOP
        IF item.share = 'some' THEN
            RAISE insufficient_privilege USING
                MESSAGE = format(
                    'role %I cannot read the archived rows of %s, because row security restricts its access to that table',
                    reader, coalesce(item.schema_name || '.' || item.table_name, 'a dropped table')),
                HINT = 'Give the role a SELECT policy with USING (true) on that table, or dump as the owner of the archive.';
        ELSIF item.share = 'all' THEN
            RETURN NEXT item.id;
        END IF;
    END LOOP;
END $$;


CREATE FUNCTION redrive_cleanup.redrive_guard_holds() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'redrive_cleanup', 'pg_temp'
    AS $$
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
        SELECT -- A fragment: the only columns whose changes make a row of pg_trigger wait, or NULL if every update does.
(
    SELECT string_to_array(substring(description FROM '^Watches only (.+)'), ', ') FROM pg_description
    WHERE objoid = pg_trigger.oid AND classoid = CAST('pg_trigger' AS regclass) AND objsubid = 0)

 INTO watched FROM pg_trigger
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
    FOREACH name IN ARRAY names LOOP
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
$$;


CREATE FUNCTION redrive_cleanup.redrive_merge_hold_changes() RETURNS void
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'redrive_cleanup', 'pg_temp'
    AS $$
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
$$;


CREATE FUNCTION redrive_cleanup.redrive_protect_archive() RETURNS void
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'redrive_cleanup', 'pg_temp'
    AS $$
DECLARE
    tables jsonb := redrive_archive_sources();
    storage record;
    role record;
    is_exposed boolean;
BEGIN
    UPDATE redrive_archive_source AS source
    SET table_id = latest.table_id, scope = latest.scope, schema_name = latest.schema_name, table_name = latest.table_name,
        has_row_security = latest.has_row_security, unrestricted_roles = latest.unrestricted_roles
    FROM (
        SELECT CAST(key AS uuid), CAST(class.oid AS bigint), (SELECT concat(oid, '/', xmin) FROM pg_type WHERE oid = CAST('redrive_archive_source' AS regtype)), CAST(nspname AS text) COLLATE "default",
            CAST(relname AS text) COLLATE "default", relrowsecurity,
            CASE WHEN relrowsecurity THEN ARRAY(
    SELECT CASE WHEN role_id = 0 THEN 'public' ELSE CAST(pg_get_userbyid(role_id) AS text) END FROM (SELECT polrelid, polpermissive, role_id,
        CASE WHEN starts_with(CAST(polqual AS text), '{CONST') THEN pg_get_expr(polqual, 0) = 'true' ELSE false END
            AS is_unconditional
    FROM pg_policy, unnest(polroles) AS role_id WHERE polcmd IN ('r', '*') AND polqual IS NOT NULL) AS policy
    WHERE polrelid = ANY (secured) AND polpermissive AND is_unconditional AND NOT EXISTS (
        SELECT FROM pg_policy WHERE polrelid = ANY (secured) AND NOT polpermissive AND polcmd IN ('r', '*'))
    GROUP BY role_id HAVING count(DISTINCT polrelid) = cardinality(secured) ORDER BY 1) ELSE '{}' END COLLATE "default"
        FROM jsonb_each_text(tables) JOIN pg_class AS class ON class.oid = CAST(value AS oid)
        JOIN pg_namespace AS space ON space.oid = relnamespace, LATERAL (SELECT ARRAY[class.oid] AS secured) AS own
    ) AS latest (id, table_id, scope, schema_name, table_name, has_row_security, unrestricted_roles)
    WHERE source.id = latest.id AND ROW(source.*) IS DISTINCT FROM ROW(latest.*);

    IF EXISTS (SELECT FROM redrive_archive_source WHERE table_id IS NULL OR tables -> CAST(id AS text) = 'null') THEN
        -- An unknown table is taken to have been as restricted as all the others together.
        UPDATE redrive_archive_source SET (has_row_security, unrestricted_roles) = (
            SELECT secured <> '{}', ARRAY(
    SELECT CASE WHEN role_id = 0 THEN 'public' ELSE CAST(pg_get_userbyid(role_id) AS text) END FROM (SELECT polrelid, polpermissive, role_id,
        CASE WHEN starts_with(CAST(polqual AS text), '{CONST') THEN pg_get_expr(polqual, 0) = 'true' ELSE false END
            AS is_unconditional
    FROM pg_policy, unnest(polroles) AS role_id WHERE polcmd IN ('r', '*') AND polqual IS NOT NULL) AS policy
    WHERE polrelid = ANY (secured) AND polpermissive AND is_unconditional AND NOT EXISTS (
        SELECT FROM pg_policy WHERE polrelid = ANY (secured) AND NOT polpermissive AND polcmd IN ('r', '*'))
    GROUP BY role_id HAVING count(DISTINCT polrelid) = cardinality(secured) ORDER BY 1)
            FROM (SELECT ARRAY(SELECT class.oid FROM pg_class AS class JOIN pg_namespace AS space ON space.oid = relnamespace
WHERE relkind IN ('r', 'p') AND nspname !~ '^pg_' AND nspname <> 'information_schema' AND relname !~ '^redrive_' AND relrowsecurity) AS secured) AS others)
        WHERE table_name IS NULL AND table_id IS NOT NULL;
        UPDATE redrive_archive_source SET table_id = NULL WHERE tables -> CAST(id AS text) = 'null';
        DELETE FROM redrive_archive_source AS source WHERE table_id IS NULL
            AND NOT EXISTS (SELECT FROM redrive_archive_part_data WHERE source_id = source.id)
            AND NOT EXISTS (SELECT FROM redrive_outbox_payload_data WHERE source_id = source.id);
    END IF;

    FOR storage IN
        SELECT oid, CAST(oid AS regclass) AS name, relowner, relacl, relrowsecurity, attname AS first_column,
            CASE WHEN relname = 'redrive_archive_row_data' THEN 'cells' ELSE 'payloads' END AS contents
        FROM pg_class JOIN pg_attribute ON attrelid = oid AND attnum = 1
        WHERE oid IN (CAST('redrive_archive_row_data' AS regclass), CAST('redrive_outbox_payload_data' AS regclass))
        ORDER BY relname
    LOOP
        is_exposed := false;
        FOR role IN
            SELECT reader, coalesce(CAST(CAST(nullif(reader, 0) AS regrole) AS text), 'PUBLIC') AS name
            FROM (SELECT grantee AS reader, bool_and(is_suspended) AS is_suspended
    FROM (
        SELECT storage.relacl, false
        UNION ALL
        SELECT attacl, attnum = 1 FROM pg_attribute WHERE attrelid = storage.oid AND NOT attisdropped
    ) AS grants (acl, is_suspended), aclexplode(acl)
    WHERE privilege_type = 'SELECT' AND grantee <> storage.relowner GROUP BY grantee) AS readers WHERE NOT is_suspended AND NOT (NOT EXISTS (
    SELECT FROM jsonb_each_text(tables) JOIN pg_class AS class ON class.oid = CAST(value AS oid)
    WHERE NOT (has_schema_privilege(reader, relnamespace, 'USAGE') AND has_table_privilege(reader, class.oid, 'SELECT'))
) AND (
    NOT EXISTS (SELECT FROM redrive_archive_source WHERE table_name IS NULL)
    OR has_table_privilege(reader, 'redrive_archive', 'DELETE')
    OR NOT EXISTS (
        SELECT FROM pg_class AS class JOIN pg_namespace AS space ON space.oid = relnamespace
WHERE relkind IN ('r', 'p') AND nspname !~ '^pg_' AND nspname <> 'information_schema' AND relname !~ '^redrive_'
            AND has_schema_privilege(reader, relnamespace, 'USAGE') AND NOT has_table_privilege(reader, class.oid, 'SELECT'))))
        LOOP
            PERFORM pg_advisory_xact_lock(CAST(storage.oid AS integer), 0);  -- concurrent grants on a table fail
            EXECUTE format('REVOKE SELECT ON %s FROM %s CASCADE', storage.name, role.name);
            EXECUTE format('GRANT SELECT (%I) ON %s TO %s', storage.first_column, storage.name, role.name);
            -- The owner cannot revoke another role's grant.
            is_exposed := is_exposed OR has_column_privilege(role.reader, storage.oid, storage.contents, 'SELECT');
        END LOOP;

        -- Whether a suspended role could read a dropped source is unknown.
        IF EXISTS (SELECT FROM (SELECT grantee AS reader, bool_and(is_suspended) AS is_suspended
    FROM (
        SELECT storage.relacl, false
        UNION ALL
        SELECT attacl, attnum = 1 FROM pg_attribute WHERE attrelid = storage.oid AND NOT attisdropped
    ) AS grants (acl, is_suspended), aclexplode(acl)
    WHERE privilege_type = 'SELECT' AND grantee <> storage.relowner GROUP BY grantee) AS readers WHERE is_suspended)
            AND NOT EXISTS (SELECT FROM redrive_archive_source WHERE table_id IS NULL)
        THEN
            FOR role IN
                SELECT reader, CAST(reader AS regrole) AS name
                FROM (SELECT oid AS reader, rolcanlogin FROM pg_roles) AS roles LEFT JOIN (SELECT grantee AS reader, bool_and(is_suspended) AS is_suspended
    FROM (
        SELECT storage.relacl, false
        UNION ALL
        SELECT attacl, attnum = 1 FROM pg_attribute WHERE attrelid = storage.oid AND NOT attisdropped
    ) AS grants (acl, is_suspended), aclexplode(acl)
    WHERE privilege_type = 'SELECT' AND grantee <> storage.relowner GROUP BY grantee) AS readers USING (reader)
                WHERE (rolcanlogin OR is_suspended) AND has_any_column_privilege(reader, storage.oid, 'SELECT')
                    AND NOT has_table_privilege(reader, storage.oid, 'SELECT') AND NOT EXISTS (
    SELECT FROM jsonb_each_text(tables) JOIN pg_class AS class ON class.oid = CAST(value AS oid)
    WHERE NOT (has_schema_privilege(reader, relnamespace, 'USAGE') AND has_table_privilege(reader, class.oid, 'SELECT'))
) AND (
    NOT EXISTS (SELECT FROM redrive_archive_source WHERE table_name IS NULL)
    OR has_table_privilege(reader, 'redrive_archive', 'DELETE')
    OR NOT EXISTS (
        SELECT FROM pg_class AS class JOIN pg_namespace AS space ON space.oid = relnamespace
WHERE relkind IN ('r', 'p') AND nspname !~ '^pg_' AND nspname <> 'information_schema' AND relname !~ '^redrive_'
            AND has_schema_privilege(reader, relnamespace, 'USAGE') AND NOT has_table_privilege(reader, class.oid, 'SELECT')))
                ORDER BY is_suspended
            LOOP
                CONTINUE WHEN has_table_privilege(role.reader, storage.oid, 'SELECT');  -- through a group, by now
                PERFORM pg_advisory_xact_lock(CAST(storage.oid AS integer), 0);
                EXECUTE format('GRANT SELECT ON %s TO %s', storage.name, role.name);
            END LOOP;
        END IF;

        IF is_exposed OR EXISTS (SELECT FROM redrive_archive_source WHERE has_row_security) THEN
            IF NOT storage.relrowsecurity THEN
                EXECUTE format('ALTER TABLE %s ENABLE ROW LEVEL SECURITY', storage.name);
            END IF;
        ELSIF storage.relrowsecurity THEN
            BEGIN
                EXECUTE format('LOCK TABLE %s NOWAIT', storage.name);
                IF NOT EXISTS (SELECT FROM redrive_archive_source WHERE has_row_security) THEN
                    EXECUTE format('ALTER TABLE %s DISABLE ROW LEVEL SECURITY', storage.name);
                END IF;
            EXCEPTION WHEN lock_not_available OR object_in_use THEN
                NULL;  -- the next call tries again
            END;
        END IF;
    END LOOP;
END $$;


CREATE FUNCTION redrive_cleanup.redrive_store_archive() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'redrive_cleanup', 'pg_temp'
    AS $$
DECLARE
    is_payload boolean := TG_RELID = CAST('redrive_outbox_payload' AS regclass);
    origin uuid;
    is_new_source boolean;
BEGIN
    IF NOT is_payload AND TG_RELID <> CAST('redrive_archive_part' AS regclass) THEN
        RAISE insufficient_privilege;  -- any role can attach the function to a view of its own
    END IF;
    SELECT key INTO origin FROM jsonb_each_text(redrive_archive_sources()) WHERE CAST(value AS oid) = NEW.source;
    IF is_payload AND NEW.source IS NULL THEN  -- the jobs of an archive whose table was dropped
        SELECT source.id INTO origin
        FROM redrive_outbox AS entry JOIN redrive_archive AS batch USING (sweep, tenant)
        JOIN redrive_archive_part_data AS part ON part.archive = batch.id
        JOIN redrive_archive_source AS source ON source.id = part.source_id
        WHERE entry.id = NEW.entry AND redrive_archive_sources() ->> CAST(source.id AS text) IS NULL
        ORDER BY has_row_security DESC LIMIT 1;
    END IF;
    IF origin IS NULL AND NEW.source IS NULL THEN
        SELECT id INTO origin FROM redrive_archive_source WHERE table_name IS NULL;
    END IF;
    is_new_source := origin IS NULL;
    IF is_new_source THEN
        INSERT INTO redrive_archive_source (table_id) VALUES (coalesce(CAST(NEW.source AS oid), 0)) RETURNING id INTO origin;
    END IF;

    IF is_payload THEN
        INSERT INTO redrive_outbox_payload_data (entry, handler, source_id, columns, payloads)
        VALUES (NEW.entry, NEW.handler, origin, NEW.columns, NEW.payloads);
    ELSE
        IF TG_OP = 'UPDATE' THEN
            DELETE FROM redrive_archive_part_data WHERE archive = OLD.archive AND position = OLD.position;
        END IF;
        INSERT INTO redrive_archive_part_data (archive, position, layout, data, id, table_name, source_id, columns)
        VALUES (
            NEW.archive, NEW.position, NEW.layout, NEW.data, NEW.id, NEW.table_name, origin,
            ARRAY(SELECT json_array_elements_text(CAST(NEW.layout AS json) -> 'columns')));
    END IF;

    -- Row security cannot be enabled during the statement that inserts the rows, which then fails.
    IF is_new_source OR (SELECT relrowsecurity FROM pg_class WHERE oid = NEW.source)
        > (SELECT relrowsecurity FROM pg_class WHERE oid = CAST('redrive_archive_row_data' AS regclass))
    THEN
        PERFORM redrive_protect_archive();
    END IF;
    RETURN NEW;
END $$;


SET default_tablespace = '';

SET default_table_access_method = heap;

CREATE TABLE public.hold (
    id integer NOT NULL,
    tenant character varying(40),
    note integer,
    released timestamp without time zone
);


CREATE TABLE public.line (
    id integer NOT NULL,
    note integer,
    price double precision,
    total numeric(18,2),
    serial bigint,
    body text,
    image bytea
);


CREATE TABLE public.note (
    id integer NOT NULL,
    tenant character varying(40) NOT NULL,
    at timestamp with time zone NOT NULL
);


CREATE TABLE redrive_cleanup.redrive_archive (
    number bigint NOT NULL,
    id text NOT NULL,
    policy text NOT NULL,
    sweep text NOT NULL,
    tenant text NOT NULL,
    swept_table text NOT NULL,
    after_delete json,
    records integer NOT NULL,
    held integer NOT NULL,
    restored integer NOT NULL,
    erased integer NOT NULL,
    expires_at bigint NOT NULL,
    erased_at bigint,
    erase_at bigint,
    due_at bigint
);


ALTER TABLE redrive_cleanup.redrive_archive ALTER COLUMN number ADD GENERATED BY DEFAULT AS IDENTITY (
    SEQUENCE NAME redrive_cleanup.redrive_archive_number_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);


CREATE TABLE redrive_cleanup.redrive_archive_part_data (
    archive text NOT NULL,
    "position" integer NOT NULL,
    layout text NOT NULL,
    data text NOT NULL,
    id bigint,
    table_name text,
    source_id uuid,
    columns text[]
);


CREATE VIEW redrive_cleanup.redrive_archive_part AS
 SELECT redrive_archive_part_data.archive,
    redrive_archive_part_data."position",
    redrive_archive_part_data.layout,
    redrive_archive_part_data.data,
    redrive_archive_part_data.id,
    redrive_archive_part_data.table_name,
    (((( SELECT redrive_cleanup.redrive_archive_sources() AS redrive_archive_sources) ->> (redrive_archive_part_data.source_id)::text))::oid)::regclass AS source
   FROM redrive_cleanup.redrive_archive_part_data;


CREATE TABLE redrive_cleanup.redrive_archive_row_data (
    part bigint NOT NULL,
    number integer NOT NULL,
    deleted_from text COLLATE pg_catalog."C",
    tags text NOT NULL COLLATE pg_catalog."C",
    cells text[] NOT NULL
);


CREATE VIEW redrive_cleanup.redrive_archive_row WITH (security_barrier='true') AS
 SELECT redrive_archive_row_data.part,
    redrive_archive_row_data.number,
    ( SELECT (((( SELECT redrive_cleanup.redrive_archive_sources() AS redrive_archive_sources) ->> (redrive_archive_part_data.source_id)::text))::oid)::regclass AS regclass
           FROM redrive_cleanup.redrive_archive_part_data
          WHERE (redrive_archive_part_data.id = redrive_archive_row_data.part)) AS source,
    redrive_archive_row_data.deleted_from,
    ( SELECT redrive_archive_part_data.columns
           FROM redrive_cleanup.redrive_archive_part_data
          WHERE (redrive_archive_part_data.id = redrive_archive_row_data.part)) AS columns,
    redrive_archive_row_data.cells,
    btrim((lower(substr(redrive_archive_row_data.cells[((NULLIF(strpos(redrive_archive_row_data.tags, '7bRlYk'::text), 0) + 4) / 6)], 1, 600)) COLLATE "C"), '0. '::text) AS redrive_archive_key_21cdc110591d6c63,
    btrim((lower(substr(redrive_archive_row_data.cells[((NULLIF(strpos(redrive_archive_row_data.tags, 'pWFFJw'::text), 0) + 4) / 6)], 1, 600)) COLLATE "C"), '0. '::text) AS redrive_archive_key_fc949a4dac6b077d
   FROM redrive_cleanup.redrive_archive_row_data
  WHERE ( SELECT COALESCE(( SELECT (has_schema_privilege(pg_class.relnamespace, 'USAGE'::text) AND (NOT row_security_active(pg_class.oid)) AND (has_table_privilege(pg_class.oid, 'SELECT'::text) OR (has_any_column_privilege(pg_class.oid, 'SELECT'::text) AND (true = ALL ( SELECT has_column_privilege(pg_attribute.attrelid, pg_attribute.attnum, 'SELECT'::text) AS has_column_privilege
                           FROM (unnest(redrive_archive_part_data.columns) name(name)
                             LEFT JOIN pg_attribute ON (((pg_attribute.attrelid = pg_class.oid) AND (pg_attribute.attname = name.name)))))))))
                   FROM pg_class
                  WHERE (pg_class.oid = ((((( SELECT redrive_cleanup.redrive_archive_sources() AS redrive_archive_sources) ->> (redrive_archive_part_data.source_id)::text))::oid)::regclass)::oid)), has_table_privilege(('redrive_cleanup.redrive_archive'::regclass)::oid, 'DELETE'::text)) AS "coalesce"
           FROM redrive_cleanup.redrive_archive_part_data
          WHERE (redrive_archive_part_data.id = redrive_archive_row_data.part));


CREATE TABLE redrive_cleanup.redrive_archive_source (
    id uuid DEFAULT gen_random_uuid() NOT NULL,
    table_id bigint,
    scope text,
    schema_name text,
    table_name text,
    has_row_security boolean DEFAULT false NOT NULL,
    unrestricted_roles text[] DEFAULT '{}'::text[] NOT NULL
);


CREATE TABLE redrive_cleanup.redrive_guard (
    policy text NOT NULL,
    table_name text NOT NULL,
    trigger_name text NOT NULL,
    id uuid DEFAULT gen_random_uuid() NOT NULL
);


CREATE TABLE redrive_cleanup.redrive_hold_change (
    tenant text NOT NULL,
    changes bigint NOT NULL,
    id uuid DEFAULT gen_random_uuid() NOT NULL
);


CREATE TABLE redrive_cleanup.redrive_outbox (
    id text NOT NULL,
    policy text NOT NULL,
    sweep text NOT NULL,
    tenant text NOT NULL,
    handler text NOT NULL,
    jobs integer NOT NULL,
    payloads json NOT NULL,
    due_at bigint NOT NULL
);


CREATE TABLE redrive_cleanup.redrive_outbox_payload_data (
    entry text NOT NULL,
    handler text NOT NULL,
    columns text[],
    payloads json NOT NULL,
    source_id uuid
);


CREATE VIEW redrive_cleanup.redrive_outbox_payload WITH (security_barrier='true') AS
 SELECT redrive_outbox_payload_data.entry,
    redrive_outbox_payload_data.handler,
    (((( SELECT redrive_cleanup.redrive_archive_sources() AS redrive_archive_sources) ->> (redrive_outbox_payload_data.source_id)::text))::oid)::regclass AS source,
    redrive_outbox_payload_data.columns,
    redrive_outbox_payload_data.payloads
   FROM redrive_cleanup.redrive_outbox_payload_data
  WHERE COALESCE(( SELECT (has_schema_privilege(pg_class.relnamespace, 'USAGE'::text) AND (NOT row_security_active(pg_class.oid)) AND (has_table_privilege(pg_class.oid, 'SELECT'::text) OR (has_any_column_privilege(pg_class.oid, 'SELECT'::text) AND (true = ALL ( SELECT has_column_privilege(pg_attribute.attrelid, pg_attribute.attnum, 'SELECT'::text) AS has_column_privilege
                   FROM (unnest(redrive_outbox_payload_data.columns) name(name)
                     LEFT JOIN pg_attribute ON (((pg_attribute.attrelid = pg_class.oid) AND (pg_attribute.attname = name.name)))))))))
           FROM pg_class
          WHERE (pg_class.oid = ((((( SELECT redrive_cleanup.redrive_archive_sources() AS redrive_archive_sources) ->> (redrive_outbox_payload_data.source_id)::text))::oid)::regclass)::oid)), has_table_privilege(('redrive_cleanup.redrive_archive'::regclass)::oid, 'DELETE'::text));


CREATE TABLE redrive_cleanup.redrive_partition (
    delivery text NOT NULL,
    sweep text NOT NULL,
    number integer NOT NULL,
    round integer NOT NULL,
    tenant text NOT NULL,
    bounds json NOT NULL,
    fence bigint NOT NULL,
    cursor json,
    batches integer NOT NULL,
    deleted bigint NOT NULL,
    children bigint NOT NULL,
    held bigint NOT NULL,
    narrowed bigint NOT NULL,
    digest text NOT NULL,
    result text,
    problem text,
    began_at bigint,
    ended_at bigint,
    differs_at bigint,
    took_us bigint,
    policy_version text,
    hold_version bigint
);


CREATE TABLE redrive_cleanup.redrive_policy (
    policy text NOT NULL,
    table_name text NOT NULL,
    definition text NOT NULL,
    relations oid[] NOT NULL,
    id uuid DEFAULT gen_random_uuid() NOT NULL,
    origin text
);


CREATE TABLE redrive_cleanup.redrive_receipt (
    sweep text NOT NULL,
    partition integer NOT NULL,
    number integer NOT NULL,
    at bigint NOT NULL,
    policy_version text NOT NULL,
    hold_version bigint,
    cutoff_at bigint NOT NULL,
    deleted integer NOT NULL,
    children integer NOT NULL,
    ids text NOT NULL,
    digest text NOT NULL
);


CREATE TABLE redrive_cleanup.redrive_sweep (
    sweep text NOT NULL,
    policy text NOT NULL,
    policy_version text NOT NULL,
    subject text NOT NULL,
    due_at bigint NOT NULL,
    admitted_cutoff_at bigint NOT NULL,
    cutoff_at bigint NOT NULL,
    secret text NOT NULL,
    began_at bigint NOT NULL,
    listed json,
    partitions integer NOT NULL,
    queued integer NOT NULL,
    admitted_at bigint,
    cancelled_at bigint,
    cancelled_by text,
    cancelled_why text
);


--
-- Data for Name: hold; Type: TABLE DATA; Schema: public; Owner: -
--

INSERT INTO public.hold VALUES (1, 'acme', 1, NULL);


--
-- Data for Name: line; Type: TABLE DATA; Schema: public; Owner: -
--

INSERT INTO public.line VALUES (10, 1, NULL, NULL, NULL, 'held', NULL);


--
-- Data for Name: note; Type: TABLE DATA; Schema: public; Owner: -
--

INSERT INTO public.note VALUES (1, 'acme', '2020-01-01 00:00:00+00');
INSERT INTO public.note VALUES (4, 'acme', '2999-01-01 00:00:00+00');
INSERT INTO public.note VALUES (5, 'zenith', '2999-01-01 00:00:00+00');


--
-- Data for Name: redrive_archive; Type: TABLE DATA; Schema: redrive_cleanup; Owner: -
--

INSERT INTO redrive_cleanup.redrive_archive VALUES (1, '5e58e0d8d5f97dedcabdc3f8e6093377', 'notes', 'notes:2026-08-01T00:00Z', 'acme', 'note', NULL, 1, 0, 0, 0, 2114769834738117, NULL, 2114769834738117, NULL);
INSERT INTO redrive_cleanup.redrive_archive VALUES (2, '671af443ce3e457539a76d2f1df1a05a', 'notes', 'notes:2026-08-01T00:00Z', 'zenith', 'note', NULL, 1, 0, 0, 0, 2114769834962621, NULL, 2114769834962621, NULL);


--
-- Data for Name: redrive_archive_part_data; Type: TABLE DATA; Schema: redrive_cleanup; Owner: -
--

INSERT INTO redrive_cleanup.redrive_archive_part_data VALUES ('5e58e0d8d5f97dedcabdc3f8e6093377', 0, '{"table": "line", "columns": ["id", "note", "price", "total", "serial", "body", "image"], "types": ["integer", "integer", "double precision", "numeric", "bigint", "text", "bytea"], "record": [7], "link": ["note"], "row_key": null, "upgrade redrive to read this archive": true}', '', 1705026818473962255, 'line', '2ec2d23a-a2ba-4db8-b2cd-aae24f0fabec', '{id,note,price,total,serial,body,image}');
INSERT INTO redrive_cleanup.redrive_archive_part_data VALUES ('5e58e0d8d5f97dedcabdc3f8e6093377', 1, '{"table": "note", "columns": ["id", "tenant", "at"], "types": ["integer", "character varying", "timestamp with time zone"], "record": [0], "link": [], "row_key": null, "upgrade redrive to read this archive": true}', '', 1705026822007038797, 'note', '5c84f17b-86dc-43c3-8c1d-f113d499a098', '{id,tenant,at}');
INSERT INTO redrive_cleanup.redrive_archive_part_data VALUES ('671af443ce3e457539a76d2f1df1a05a', 0, '{"table": "line", "columns": ["id", "note", "price", "total", "serial", "body", "image"], "types": ["integer", "integer", "double precision", "numeric", "bigint", "text", "bytea"], "record": [7], "link": ["note"], "row_key": null, "upgrade redrive to read this archive": true}', '', 1705026844941050498, 'line', '2ec2d23a-a2ba-4db8-b2cd-aae24f0fabec', '{id,note,price,total,serial,body,image}');
INSERT INTO redrive_cleanup.redrive_archive_part_data VALUES ('671af443ce3e457539a76d2f1df1a05a', 1, '{"table": "note", "columns": ["id", "tenant", "at"], "types": ["integer", "character varying", "timestamp with time zone"], "record": [0], "link": [], "row_key": null, "upgrade redrive to read this archive": true}', '', 1705026847282353372, 'note', '5c84f17b-86dc-43c3-8c1d-f113d499a098', '{id,tenant,at}');


--
-- Data for Name: redrive_archive_row_data; Type: TABLE DATA; Schema: redrive_cleanup; Owner: -
--

INSERT INTO redrive_cleanup.redrive_archive_row_data VALUES (1705026818473962255, 1, 'line', '#pWFFJw7bRlYkaDtTH0ESOYctAUSx3vIw2DWNYQXWzH', '{20,2,0.30000000000000004,1.10,9007199254740993,"é''\"\\","\\x00ff",2}');
INSERT INTO redrive_cleanup.redrive_archive_row_data VALUES (1705026822007038797, 1, 'note', '#pWFFJw6dqG01sda5G2', '{2,acme,"2020-01-02 03:04:05.678901+00"}');
INSERT INTO redrive_cleanup.redrive_archive_row_data VALUES (1705026844941050498, 1, 'line', '#pWFFJw7bRlYkaDtTH0ESOYctAUSx3vIw2DWNYQXWzH', '{30,3,NULL,NULL,NULL,"",NULL,3}');
INSERT INTO redrive_cleanup.redrive_archive_row_data VALUES (1705026844941050498, 2, 'line', '#pWFFJw7bRlYkaDtTH0ESOYctAUSx3vIw2DWNYQXWzH', '{31,3,NULL,NULL,NULL,NULL,NULL,3}');
INSERT INTO redrive_cleanup.redrive_archive_row_data VALUES (1705026847282353372, 1, 'note', '#pWFFJw6dqG01sda5G2', '{3,zenith,"2020-01-03 00:00:00+00"}');


--
-- Data for Name: redrive_archive_source; Type: TABLE DATA; Schema: redrive_cleanup; Owner: -
--

INSERT INTO redrive_cleanup.redrive_archive_source VALUES ('5c84f17b-86dc-43c3-8c1d-f113d499a098', 17283, '17382/827', 'public', 'note', false, '{}');
INSERT INTO redrive_cleanup.redrive_archive_source VALUES ('2ec2d23a-a2ba-4db8-b2cd-aae24f0fabec', 17295, '17382/827', 'public', 'line', false, '{}');


--
-- Data for Name: redrive_guard; Type: TABLE DATA; Schema: redrive_cleanup; Owner: -
--

INSERT INTO redrive_cleanup.redrive_guard VALUES ('notes', 'public.hold', 'redrive_hold_changed_tenant', '3d5789bc-b860-4146-a1d2-32aa940d9a0d');
INSERT INTO redrive_cleanup.redrive_guard VALUES ('notes', 'public.hold', 'redrive_hold_placed_tenant', '182e78ab-27a0-49eb-ac35-a072646ee7de');


--
-- Data for Name: redrive_hold_change; Type: TABLE DATA; Schema: redrive_cleanup; Owner: -
--

INSERT INTO redrive_cleanup.redrive_hold_change VALUES ('acme', 1, 'b0a90fcf-ce7c-41f9-ba31-3e3d0daf1fb9');


--
-- Data for Name: redrive_outbox; Type: TABLE DATA; Schema: redrive_cleanup; Owner: -
--



--
-- Data for Name: redrive_outbox_payload_data; Type: TABLE DATA; Schema: redrive_cleanup; Owner: -
--



--
-- Data for Name: redrive_partition; Type: TABLE DATA; Schema: redrive_cleanup; Owner: -
--

INSERT INTO redrive_cleanup.redrive_partition VALUES ('dlv_28xynhet72k9jjnrnctjtytnkv', 'notes:2026-08-01T00:00Z', 1, 0, 'acme', '{"tenant": "acme", "after": null, "upto": null, "as_of": 1785542400000000}', 1, NULL, 1, 1, 1, 1, 0, '408e6cf12f008968a1c799eb325880525d2c0ce1c7b33bc664c452bd1e343ac2', 'done', NULL, 1799409834751493, 1799409834996516, NULL, 254106, 'd6c9f22d8a2c', 1);
INSERT INTO redrive_cleanup.redrive_partition VALUES ('dlv_10zcxxkfef2fm7fy3fsfr0rvsh', 'notes:2026-08-01T00:00Z', 2, 0, 'zenith', '{"tenant": "zenith", "after": null, "upto": null, "as_of": 1785542400000000}', 1, NULL, 1, 1, 2, 0, 0, 'e15f5b5b7dd462eb061a4207f7d61880d01895b1d5415feb08341fc17115d2df', 'done', NULL, 1799409834977903, 1799409835113111, NULL, 135257, 'd6c9f22d8a2c', 0);


--
-- Data for Name: redrive_policy; Type: TABLE DATA; Schema: redrive_cleanup; Owner: -
--

INSERT INTO redrive_cleanup.redrive_policy VALUES ('notes', 'note', '{"policy": {"type": "policy", "name": "notes", "table": "note", "tenant": "tenant", "age": "at", "keep_us": 0, "holds": {"type": "hold_table", "table": "hold", "object": "note", "tenant": "tenant", "released": "released"}, "enabled": false, "archive_us": 315360000000000}, "nodes": [{"type": "node", "table": "note", "path": [], "declared": true, "protections": [{"type": "protection", "holds": {"type": "hold_table", "table": "hold", "object": "note", "tenant": "tenant", "released": "released"}, "names": ["id"], "unit": null, "tenant": null}]}, {"type": "node", "table": "line", "path": [{"type": "link", "table": "line", "columns": ["note"], "parent": "note", "referred": ["id"]}], "declared": false}], "tables": [["hold", "public.hold"], ["line", "public.line"], ["note", "public.note"]], "current_names": [["hold", "public.hold"], ["line", "public.line"], ["note", "public.note"]], "hold_links": [["owner", "public.line", ["note"], "public.note", ["id"], false, "", "", ""], ["source", "public.note", ["id", "tenant"], "public.note", [], false, "notes", "table=hold object=note tenant=tenant released=released", ""]]}', '{17289,17295,17283}', '55a0f5d3-c4a4-4cdf-ac65-7c16ff757e5b', '17348:827');


--
-- Data for Name: redrive_receipt; Type: TABLE DATA; Schema: redrive_cleanup; Owner: -
--

INSERT INTO redrive_cleanup.redrive_receipt VALUES ('notes:2026-08-01T00:00Z', 1, 1, 1799409834751493, 'd6c9f22d8a2c', 1, 1769990400000000, 1, 1, '343f1d64acd3e59c52f1ce1b9155f9aa89743fe2bed8b3c54ca9bd1c805505a3', '408e6cf12f008968a1c799eb325880525d2c0ce1c7b33bc664c452bd1e343ac2');
INSERT INTO redrive_cleanup.redrive_receipt VALUES ('notes:2026-08-01T00:00Z', 2, 1, 1799409834977903, 'd6c9f22d8a2c', 0, 1769990400000000, 1, 2, 'ddefc2b91d0c6a188a4088e6e998528e584a758ee2095c7735c9e3829aab80c6', 'e15f5b5b7dd462eb061a4207f7d61880d01895b1d5415feb08341fc17115d2df');


--
-- Data for Name: redrive_sweep; Type: TABLE DATA; Schema: redrive_cleanup; Owner: -
--

INSERT INTO redrive_cleanup.redrive_sweep VALUES ('notes:2026-08-01T00:00Z', 'notes', 'd6c9f22d8a2c', 'note id tenant at - holds table=hold object=note tenant=tenant released=released archive 315360000000000', 1785542400000000, 1769990400000000, 1769990400000000, 'dc1ffabbabd94f5609675c6c1f267e18', 1799409833163999, '["zenith", null]', 2, 2, 1799409833261249, NULL, NULL, NULL);


SELECT pg_catalog.setval('redrive_cleanup.redrive_archive_number_seq', 2, true);


ALTER TABLE ONLY public.hold
    ADD CONSTRAINT hold_pkey PRIMARY KEY (id);


ALTER TABLE ONLY public.line
    ADD CONSTRAINT line_pkey PRIMARY KEY (id);


ALTER TABLE ONLY public.note
    ADD CONSTRAINT note_pkey PRIMARY KEY (id);


ALTER TABLE ONLY redrive_cleanup.redrive_archive
    ADD CONSTRAINT redrive_archive_id_key UNIQUE (id);


ALTER TABLE ONLY redrive_cleanup.redrive_archive_part_data
    ADD CONSTRAINT redrive_archive_part_pkey PRIMARY KEY (archive, "position");


ALTER TABLE ONLY redrive_cleanup.redrive_archive
    ADD CONSTRAINT redrive_archive_pkey PRIMARY KEY (number);


ALTER TABLE ONLY redrive_cleanup.redrive_archive_row_data
    ADD CONSTRAINT redrive_archive_row_data_pkey PRIMARY KEY (part, number);


ALTER TABLE ONLY redrive_cleanup.redrive_archive_source
    ADD CONSTRAINT redrive_archive_source_pkey PRIMARY KEY (id);


ALTER TABLE ONLY redrive_cleanup.redrive_guard
    ADD CONSTRAINT redrive_guard_pkey PRIMARY KEY (id);


ALTER TABLE ONLY redrive_cleanup.redrive_hold_change
    ADD CONSTRAINT redrive_hold_change_pkey PRIMARY KEY (tenant, id);


ALTER TABLE ONLY redrive_cleanup.redrive_outbox_payload_data
    ADD CONSTRAINT redrive_outbox_payload_data_pkey PRIMARY KEY (entry);


ALTER TABLE ONLY redrive_cleanup.redrive_outbox
    ADD CONSTRAINT redrive_outbox_pkey PRIMARY KEY (id);


ALTER TABLE ONLY redrive_cleanup.redrive_partition
    ADD CONSTRAINT redrive_partition_pkey PRIMARY KEY (delivery);


ALTER TABLE ONLY redrive_cleanup.redrive_partition
    ADD CONSTRAINT redrive_partition_sweep_number_key UNIQUE (sweep, number);


ALTER TABLE ONLY redrive_cleanup.redrive_policy
    ADD CONSTRAINT redrive_policy_pkey PRIMARY KEY (id);


ALTER TABLE ONLY redrive_cleanup.redrive_receipt
    ADD CONSTRAINT redrive_receipt_pkey PRIMARY KEY (sweep, partition, number);


ALTER TABLE ONLY redrive_cleanup.redrive_sweep
    ADD CONSTRAINT redrive_sweep_pkey PRIMARY KEY (sweep);


CREATE INDEX hold_note ON public.hold USING btree (note);


CREATE INDEX line_note ON public.line USING btree (note);


CREATE INDEX note_age ON public.note USING btree (tenant, at, id);


CREATE INDEX redrive_archive_erase ON redrive_cleanup.redrive_archive USING btree (policy, erase_at);


CREATE INDEX redrive_archive_key_21cdc110591d6c63 ON redrive_cleanup.redrive_archive_row_data USING btree (btrim((lower(substr(cells[((NULLIF(strpos(tags, '7bRlYk'::text), 0) + 4) / 6)], 1, 600)) COLLATE "C"), '0. '::text), deleted_from) WHERE (cells[((NULLIF(strpos(tags, '7bRlYk'::text), 0) + 4) / 6)] IS NOT NULL);


CREATE INDEX redrive_archive_key_fc949a4dac6b077d ON redrive_cleanup.redrive_archive_row_data USING btree (btrim((lower(substr(cells[((NULLIF(strpos(tags, 'pWFFJw'::text), 0) + 4) / 6)], 1, 600)) COLLATE "C"), '0. '::text), deleted_from) WHERE (cells[((NULLIF(strpos(tags, 'pWFFJw'::text), 0) + 4) / 6)] IS NOT NULL);


CREATE UNIQUE INDEX redrive_archive_part_id ON redrive_cleanup.redrive_archive_part_data USING btree (id);


CREATE INDEX redrive_archive_part_layout ON redrive_cleanup.redrive_archive_part_data USING btree (table_name, hashtextextended(layout, (0)::bigint));


CREATE INDEX redrive_archive_part_source ON redrive_cleanup.redrive_archive_part_data USING btree (source_id);


CREATE INDEX redrive_archive_sweep ON redrive_cleanup.redrive_archive USING btree (sweep, number);


CREATE INDEX redrive_archive_tenant ON redrive_cleanup.redrive_archive USING btree (tenant, sweep, number);


CREATE INDEX redrive_outbox_due ON redrive_cleanup.redrive_outbox USING btree (policy, due_at);


CREATE INDEX redrive_outbox_handler ON redrive_cleanup.redrive_outbox USING btree (handler);


CREATE INDEX redrive_outbox_tenant ON redrive_cleanup.redrive_outbox USING btree (tenant);


CREATE INDEX redrive_partition_tenant ON redrive_cleanup.redrive_partition USING btree (tenant);


CREATE RULE redrive_store_row AS
    ON INSERT TO redrive_cleanup.redrive_archive_row DO INSTEAD  INSERT INTO redrive_cleanup.redrive_archive_row_data (part, number, deleted_from, tags, cells)
  VALUES (new.part, new.number, new.deleted_from, redrive_cleanup.redrive_column_tags(new.columns), new.cells);


CREATE TRIGGER redrive_hold_changed_tenant AFTER UPDATE ON public.hold REFERENCING NEW TABLE AS placed FOR EACH STATEMENT EXECUTE FUNCTION redrive_cleanup.redrive_guard_holds('tenant');


CREATE TRIGGER redrive_hold_placed_tenant AFTER INSERT ON public.hold REFERENCING NEW TABLE AS placed FOR EACH STATEMENT EXECUTE FUNCTION redrive_cleanup.redrive_guard_holds('tenant');


CREATE TRIGGER redrive_convert_batch BEFORE INSERT OR UPDATE OF due_at ON redrive_cleanup.redrive_archive FOR EACH ROW WHEN (((new.due_at IS NOT NULL) OR (new.records = 0))) EXECUTE FUNCTION redrive_cleanup.redrive_convert_archive();


CREATE TRIGGER redrive_convert_part INSTEAD OF INSERT OR UPDATE ON redrive_cleanup.redrive_archive_part FOR EACH ROW EXECUTE FUNCTION redrive_cleanup.redrive_convert_archive();


CREATE TRIGGER redrive_store_part INSTEAD OF INSERT OR UPDATE ON redrive_cleanup.redrive_archive_part FOR EACH ROW EXECUTE FUNCTION redrive_cleanup.redrive_store_archive();


CREATE TRIGGER redrive_store_payload INSTEAD OF INSERT ON redrive_cleanup.redrive_outbox_payload FOR EACH ROW EXECUTE FUNCTION redrive_cleanup.redrive_store_archive();


ALTER TABLE ONLY public.line
    ADD CONSTRAINT line_note_fkey FOREIGN KEY (note) REFERENCES public.note(id) ON DELETE CASCADE;


ALTER TABLE ONLY redrive_cleanup.redrive_outbox_payload_data
    ADD CONSTRAINT redrive_outbox_payload_data_entry_fkey FOREIGN KEY (entry) REFERENCES redrive_cleanup.redrive_outbox(id) ON DELETE CASCADE;


CREATE POLICY can_read_source ON redrive_cleanup.redrive_archive_row_data FOR SELECT USING ((( SELECT redrive_archive_part_data.source_id
   FROM redrive_cleanup.redrive_archive_part_data
  WHERE (redrive_archive_part_data.id = redrive_archive_row_data.part)) IN ( SELECT redrive_cleanup.redrive_dumpable_sources() AS redrive_dumpable_sources)));


CREATE POLICY can_read_source ON redrive_cleanup.redrive_outbox_payload_data FOR SELECT USING ((source_id IN ( SELECT redrive_cleanup.redrive_dumpable_sources() AS redrive_dumpable_sources)));


REVOKE ALL ON FUNCTION redrive_cleanup.redrive_guard_holds() FROM PUBLIC;


GRANT SELECT(archive) ON TABLE redrive_cleanup.redrive_archive_part TO postgres;


GRANT SELECT("position") ON TABLE redrive_cleanup.redrive_archive_part TO postgres;


GRANT SELECT(layout) ON TABLE redrive_cleanup.redrive_archive_part TO postgres;


GRANT SELECT(id) ON TABLE redrive_cleanup.redrive_archive_part TO postgres;


GRANT SELECT(table_name) ON TABLE redrive_cleanup.redrive_archive_part TO postgres;


GRANT SELECT(source) ON TABLE redrive_cleanup.redrive_archive_part TO postgres;


GRANT SELECT ON TABLE redrive_cleanup.redrive_archive_source TO PUBLIC;


GRANT SELECT ON TABLE redrive_cleanup.redrive_policy TO PUBLIC;


--
-- PostgreSQL database dump complete
--


