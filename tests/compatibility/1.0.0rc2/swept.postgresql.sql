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
    linked_tenants json,
    held_by_other_tenants integer,
    pending_erasure json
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

INSERT INTO redrive_cleanup.redrive_archive VALUES (1, 'aaf4c0c98fc2b41452d7b91f8868cfcf', 'notes', 'notes:2026-08-01T00:00Z', 'acme', 'note', NULL, 1, 0, 0, 0, 2114926719112376, NULL, 2114926719112376, '[]', NULL, NULL);
INSERT INTO redrive_cleanup.redrive_archive VALUES (2, '57f6b6bb057520473c100f634cc1dab4', 'notes', 'notes:2026-08-01T00:00Z', 'zenith', 'note', NULL, 1, 0, 0, 0, 2114926719267114, NULL, 2114926719267114, '[]', NULL, NULL);


--
-- Data for Name: redrive_archive_part_data; Type: TABLE DATA; Schema: redrive_cleanup; Owner: -
--

INSERT INTO redrive_cleanup.redrive_archive_part_data VALUES ('aaf4c0c98fc2b41452d7b91f8868cfcf', 0, '{"table": "line", "columns": ["id", "note", "price", "total", "serial", "body", "image"], "types": ["integer", "integer", "double precision", "numeric", "bigint", "text", "bytea"], "record": [7], "link": ["note"], "row_key": null}', '', 1726083471890742920, 'line', 'a8501c31-7727-443a-b74f-d6784105e4a5', '{id,note,price,total,serial,body,image}');
INSERT INTO redrive_cleanup.redrive_archive_part_data VALUES ('aaf4c0c98fc2b41452d7b91f8868cfcf', 1, '{"table": "note", "columns": ["id", "tenant", "at"], "types": ["integer", "character varying", "timestamp with time zone"], "record": [0], "link": [], "row_key": null}', '', 1726083473185467471, 'note', '224ff6fd-164d-4175-943b-27c484c31566', '{id,tenant,at}');
INSERT INTO redrive_cleanup.redrive_archive_part_data VALUES ('57f6b6bb057520473c100f634cc1dab4', 0, '{"table": "line", "columns": ["id", "note", "price", "total", "serial", "body", "image"], "types": ["integer", "integer", "double precision", "numeric", "bigint", "text", "bytea"], "record": [7], "link": ["note"], "row_key": null}', '', 1726083489831296640, 'line', 'a8501c31-7727-443a-b74f-d6784105e4a5', '{id,note,price,total,serial,body,image}');
INSERT INTO redrive_cleanup.redrive_archive_part_data VALUES ('57f6b6bb057520473c100f634cc1dab4', 1, '{"table": "note", "columns": ["id", "tenant", "at"], "types": ["integer", "character varying", "timestamp with time zone"], "record": [0], "link": [], "row_key": null}', '', 1726083490648874583, 'note', '224ff6fd-164d-4175-943b-27c484c31566', '{id,tenant,at}');


--
-- Data for Name: redrive_archive_row_data; Type: TABLE DATA; Schema: redrive_cleanup; Owner: -
--

INSERT INTO redrive_cleanup.redrive_archive_row_data VALUES (1726083471890742920, 1, 'line', '#pWFFJw7bRlYkaDtTH0ESOYctAUSx3vIw2DWNYQXWzH', '{20,2,0.30000000000000004,1.10,9007199254740993,"é''\"\\","\\x00ff",2}');
INSERT INTO redrive_cleanup.redrive_archive_row_data VALUES (1726083473185467471, 1, 'note', '#pWFFJw6dqG01sda5G2', '{2,acme,"2020-01-02 03:04:05.678901+00"}');
INSERT INTO redrive_cleanup.redrive_archive_row_data VALUES (1726083489831296640, 1, 'line', '#pWFFJw7bRlYkaDtTH0ESOYctAUSx3vIw2DWNYQXWzH', '{30,3,NULL,NULL,NULL,"",NULL,3}');
INSERT INTO redrive_cleanup.redrive_archive_row_data VALUES (1726083489831296640, 2, 'line', '#pWFFJw7bRlYkaDtTH0ESOYctAUSx3vIw2DWNYQXWzH', '{31,3,NULL,NULL,NULL,NULL,NULL,3}');
INSERT INTO redrive_cleanup.redrive_archive_row_data VALUES (1726083490648874583, 1, 'note', '#pWFFJw6dqG01sda5G2', '{3,zenith,"2020-01-03 00:00:00+00"}');


--
-- Data for Name: redrive_archive_source; Type: TABLE DATA; Schema: redrive_cleanup; Owner: -
--

INSERT INTO redrive_cleanup.redrive_archive_source VALUES ('224ff6fd-164d-4175-943b-27c484c31566', 17636, '17734/905', 'public', 'note', false, '{}');
INSERT INTO redrive_cleanup.redrive_archive_source VALUES ('a8501c31-7727-443a-b74f-d6784105e4a5', 17648, '17734/905', 'public', 'line', false, '{}');


--
-- Data for Name: redrive_guard; Type: TABLE DATA; Schema: redrive_cleanup; Owner: -
--

INSERT INTO redrive_cleanup.redrive_guard VALUES ('notes', 'public.hold', 'redrive_hold_changed_tenant', 'f876ced2-b379-42c1-a285-b65f8d516f76');
INSERT INTO redrive_cleanup.redrive_guard VALUES ('notes', 'public.hold', 'redrive_hold_placed_tenant', '74dfd3b6-53be-4bb5-a6eb-5eebbfe17235');


--
-- Data for Name: redrive_hold_change; Type: TABLE DATA; Schema: redrive_cleanup; Owner: -
--

INSERT INTO redrive_cleanup.redrive_hold_change VALUES ('acme', 1, 'aaf195af-d5c6-479f-ad55-fd04817760b0');


--
-- Data for Name: redrive_outbox; Type: TABLE DATA; Schema: redrive_cleanup; Owner: -
--



--
-- Data for Name: redrive_outbox_payload_data; Type: TABLE DATA; Schema: redrive_cleanup; Owner: -
--



--
-- Data for Name: redrive_partition; Type: TABLE DATA; Schema: redrive_cleanup; Owner: -
--

INSERT INTO redrive_cleanup.redrive_partition VALUES ('dlv_28xynhet72k9jjnrnctjtytnkv', 'notes:2026-08-01T00:00Z', 1, 0, 'acme', '{"tenant": "acme", "after": null, "upto": null, "as_of": 1785542400000000}', 1, NULL, 1, 1, 1, 1, 0, '897ebefd8335c6e573c4166c82ed4ec1af601d19ac8371fc87a7f9d2269962ff', 'done', NULL, 1799566719116390, 1799566719203389, NULL, 92726, 'd6c9f22d8a2c', 1);
INSERT INTO redrive_cleanup.redrive_partition VALUES ('dlv_10zcxxkfef2fm7fy3fsfr0rvsh', 'notes:2026-08-01T00:00Z', 2, 0, 'zenith', '{"tenant": "zenith", "after": null, "upto": null, "as_of": 1785542400000000}', 1, NULL, 1, 1, 2, 0, 0, 'e7112d1508e5e3b115b8837d841332c2246050a56d3cc14f9ba387c799781aac', 'done', NULL, 1799566719269760, 1799566719312964, NULL, 43246, 'd6c9f22d8a2c', 0);


--
-- Data for Name: redrive_policy; Type: TABLE DATA; Schema: redrive_cleanup; Owner: -
--

INSERT INTO redrive_cleanup.redrive_policy VALUES ('notes', 'note', '{"policy": {"type": "policy", "name": "notes", "table": "note", "tenant": "tenant", "age": "at", "keep_us": 0, "holds": {"type": "hold_table", "table": "hold", "object": "note", "tenant": "tenant", "released": "released"}, "enabled": false, "archive_us": 315360000000000}, "nodes": [{"type": "node", "table": "note", "path": [], "declared": true, "protections": [{"type": "protection", "holds": {"type": "hold_table", "table": "hold", "object": "note", "tenant": "tenant", "released": "released"}, "names": ["id"], "unit": null, "tenant": null}]}, {"type": "node", "table": "line", "path": [{"type": "link", "table": "line", "columns": ["note"], "parent": "note", "referred": ["id"]}], "declared": false}], "tables": [["hold", "public.hold"], ["line", "public.line"], ["note", "public.note"]], "current_names": [["hold", "public.hold"], ["line", "public.line"], ["note", "public.note"]], "hold_links": [["owner", "public.line", ["note"], "public.note", ["id"], false, "", "", ""], ["source", "public.note", ["id", "tenant"], "public.note", [], false, "notes", "table=hold object=note tenant=tenant released=released", ""]]}', '{17642,17648,17636}', 'e7cabb74-5e2f-4a7b-9c48-4f4fb4988674', '17701:905');


--
-- Data for Name: redrive_receipt; Type: TABLE DATA; Schema: redrive_cleanup; Owner: -
--

INSERT INTO redrive_cleanup.redrive_receipt VALUES ('notes:2026-08-01T00:00Z', 1, 1, 1799566719116390, 'd6c9f22d8a2c', 1, 1769990400000000, 1, 1, '1f050eef1e474e14db69a6d60b5af04fc2d56fcba0d0f019f8010e43877a4af0', '897ebefd8335c6e573c4166c82ed4ec1af601d19ac8371fc87a7f9d2269962ff');
INSERT INTO redrive_cleanup.redrive_receipt VALUES ('notes:2026-08-01T00:00Z', 2, 1, 1799566719269760, 'd6c9f22d8a2c', 0, 1769990400000000, 1, 2, '13851f92e8ec96c844ee1a74b8f07c3fbf9fb176e8309063e054f0500b5a1869', 'e7112d1508e5e3b115b8837d841332c2246050a56d3cc14f9ba387c799781aac');


--
-- Data for Name: redrive_sweep; Type: TABLE DATA; Schema: redrive_cleanup; Owner: -
--

INSERT INTO redrive_cleanup.redrive_sweep VALUES ('notes:2026-08-01T00:00Z', 'notes', 'd6c9f22d8a2c', 'note id tenant at - holds table=hold object=note tenant=tenant released=released archive 315360000000000', 1785542400000000, 1769990400000000, 1769990400000000, 'e7766fee9ad3f7f554971aae1f3279e8', 1799566717921560, '["zenith", null]', 2, 2, 1799566717974720, NULL, NULL, NULL);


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


