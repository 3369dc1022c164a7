SET check_function_bodies = false;
SET search_path = '';
CREATE SCHEMA redrive_cleanup;


CREATE FUNCTION redrive_cleanup.redrive_convert_archive() RETURNS trigger
    LANGUAGE plpgsql
    AS $$
BEGIN
    IF TG_TABLE_NAME = 'redrive_archive' THEN
        NEW.erase_at := NEW.due_at;
        NEW.due_at := NULL;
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
BEGIN
    -- A batch can update released holds through ON DELETE SET NULL. That does not place a hold.
    IF TG_OP = 'UPDATE' AND current_setting('redrive.batch', true) = 'on' THEN
        RETURN NULL;
    END IF;
    -- Count the change with a new row. Updating a counter would make writers wait for each other.
    IF TG_NARGS = 0 THEN
        names := ARRAY[''];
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
        IF name <> '' THEN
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


CREATE TABLE redrive_cleanup.redrive_archive_part (
    archive text NOT NULL,
    "position" integer NOT NULL,
    layout text NOT NULL,
    data text NOT NULL,
    id bigint,
    table_name text,
    source regclass
);


CREATE TABLE redrive_cleanup.redrive_archive_row_data (
    part bigint NOT NULL,
    number integer NOT NULL,
    source regclass,
    deleted_from text COLLATE pg_catalog."C",
    columns text[] NOT NULL,
    cells text[] NOT NULL
);


CREATE VIEW redrive_cleanup.redrive_archive_row WITH (security_barrier='true') AS
 SELECT redrive_archive_row_data.part,
    redrive_archive_row_data.number,
    redrive_archive_row_data.source,
    redrive_archive_row_data.deleted_from,
    redrive_archive_row_data.columns,
    redrive_archive_row_data.cells,
    btrim((lower(substr(redrive_archive_row_data.cells[array_position(redrive_archive_row_data.columns, 'note'::text)], 1, 600)) COLLATE "C"), '0. '::text) AS redrive_archive_key_21cdc110591d6c63,
    btrim((lower(substr(redrive_archive_row_data.cells[array_position(redrive_archive_row_data.columns, 'id'::text)], 1, 600)) COLLATE "C"), '0. '::text) AS redrive_archive_key_fc949a4dac6b077d
   FROM redrive_cleanup.redrive_archive_row_data
  WHERE COALESCE(( SELECT (has_schema_privilege(pg_class.relnamespace, 'USAGE'::text) AND (NOT row_security_active(pg_class.oid)) AND (has_table_privilege(pg_class.oid, 'SELECT'::text) OR (has_any_column_privilege(pg_class.oid, 'SELECT'::text) AND (true = ALL ( SELECT has_column_privilege(pg_attribute.attrelid, pg_attribute.attnum, 'SELECT'::text) AS has_column_privilege
                   FROM (unnest(redrive_archive_row_data.columns) name(name)
                     LEFT JOIN pg_attribute ON (((pg_attribute.attrelid = pg_class.oid) AND (pg_attribute.attname = name.name)))))))))
           FROM pg_class
          WHERE (pg_class.oid = (redrive_archive_row_data.source)::oid)), has_table_privilege(('redrive_cleanup.redrive_archive'::regclass)::oid, 'DELETE'::text));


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


CREATE TABLE redrive_cleanup.redrive_hold_source (
    policy text NOT NULL,
    kind text NOT NULL,
    table_name text NOT NULL,
    definition text NOT NULL,
    detail text NOT NULL,
    parent text NOT NULL,
    retired_through bigint,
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
    source regclass,
    columns text[],
    payloads json NOT NULL
);


CREATE VIEW redrive_cleanup.redrive_outbox_payload WITH (security_barrier='true') AS
 SELECT redrive_outbox_payload_data.entry,
    redrive_outbox_payload_data.handler,
    redrive_outbox_payload_data.source,
    redrive_outbox_payload_data.columns,
    redrive_outbox_payload_data.payloads
   FROM redrive_cleanup.redrive_outbox_payload_data
  WHERE COALESCE(( SELECT (has_schema_privilege(pg_class.relnamespace, 'USAGE'::text) AND (NOT row_security_active(pg_class.oid)) AND (has_table_privilege(pg_class.oid, 'SELECT'::text) OR (has_any_column_privilege(pg_class.oid, 'SELECT'::text) AND (true = ALL ( SELECT has_column_privilege(pg_attribute.attrelid, pg_attribute.attnum, 'SELECT'::text) AS has_column_privilege
                   FROM (unnest(redrive_outbox_payload_data.columns) name(name)
                     LEFT JOIN pg_attribute ON (((pg_attribute.attrelid = pg_class.oid) AND (pg_attribute.attname = name.name)))))))))
           FROM pg_class
          WHERE (pg_class.oid = (redrive_outbox_payload_data.source)::oid)), has_table_privilege(('redrive_cleanup.redrive_archive'::regclass)::oid, 'DELETE'::text));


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
    relations regclass[] NOT NULL,
    id uuid DEFAULT gen_random_uuid() NOT NULL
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

INSERT INTO redrive_cleanup.redrive_archive VALUES (1, '2c8c1d2da09132e4d251ac16a670064f', 'notes', 'notes:2026-08-01T00:00Z', 'zenith', 'note', NULL, 1, 0, 0, 0, 2114769862994554, NULL, 2114769862994554, NULL);
INSERT INTO redrive_cleanup.redrive_archive VALUES (2, '63f286e160a65a2c0b723042381a4aaf', 'notes', 'notes:2026-08-01T00:00Z', 'acme', 'note', NULL, 1, 0, 0, 0, 2114769862893774, NULL, 2114769862893774, NULL);


--
-- Data for Name: redrive_archive_part; Type: TABLE DATA; Schema: redrive_cleanup; Owner: -
--

INSERT INTO redrive_cleanup.redrive_archive_part VALUES ('63f286e160a65a2c0b723042381a4aaf', 0, '{"table": "line", "columns": ["id", "note", "price", "total", "serial", "body", "image"], "types": ["integer", "integer", "double precision", "numeric", "bigint", "text", "bytea"], "record": [7], "link": ["note"], "row_key": null, "upgrade redrive to read this archive": true}', '', 1400722184873835283, 'line', 'public.line');
INSERT INTO redrive_cleanup.redrive_archive_part VALUES ('2c8c1d2da09132e4d251ac16a670064f', 0, '{"table": "line", "columns": ["id", "note", "price", "total", "serial", "body", "image"], "types": ["integer", "integer", "double precision", "numeric", "bigint", "text", "bytea"], "record": [7], "link": ["note"], "row_key": null, "upgrade redrive to read this archive": true}', '', 4261070744108624065, 'line', 'public.line');
INSERT INTO redrive_cleanup.redrive_archive_part VALUES ('63f286e160a65a2c0b723042381a4aaf', 1, '{"table": "note", "columns": ["id", "tenant", "at"], "types": ["integer", "character varying", "timestamp with time zone"], "record": [0], "link": [], "row_key": null, "upgrade redrive to read this archive": true}', '', 7784739544670599016, 'note', 'public.note');
INSERT INTO redrive_cleanup.redrive_archive_part VALUES ('2c8c1d2da09132e4d251ac16a670064f', 1, '{"table": "note", "columns": ["id", "tenant", "at"], "types": ["integer", "character varying", "timestamp with time zone"], "record": [0], "link": [], "row_key": null, "upgrade redrive to read this archive": true}', '', 7778435203096227774, 'note', 'public.note');


--
-- Data for Name: redrive_archive_row_data; Type: TABLE DATA; Schema: redrive_cleanup; Owner: -
--

INSERT INTO redrive_cleanup.redrive_archive_row_data VALUES (1400722184873835283, 1, 'public.line', 'line', '{id,note,price,total,serial,body,image}', '{20,2,0.30000000000000004,1.10,9007199254740993,"é''\"\\","\\x00ff",2}');
INSERT INTO redrive_cleanup.redrive_archive_row_data VALUES (4261070744108624065, 1, 'public.line', 'line', '{id,note,price,total,serial,body,image}', '{30,3,NULL,NULL,NULL,"",NULL,3}');
INSERT INTO redrive_cleanup.redrive_archive_row_data VALUES (4261070744108624065, 2, 'public.line', 'line', '{id,note,price,total,serial,body,image}', '{31,3,NULL,NULL,NULL,NULL,NULL,3}');
INSERT INTO redrive_cleanup.redrive_archive_row_data VALUES (7784739544670599016, 1, 'public.note', 'note', '{id,tenant,at}', '{2,acme,"2020-01-02 03:04:05.678901+00"}');
INSERT INTO redrive_cleanup.redrive_archive_row_data VALUES (7778435203096227774, 1, 'public.note', 'note', '{id,tenant,at}', '{3,zenith,"2020-01-03 00:00:00+00"}');


--
-- Data for Name: redrive_guard; Type: TABLE DATA; Schema: redrive_cleanup; Owner: -
--

INSERT INTO redrive_cleanup.redrive_guard VALUES ('notes', 'public.hold', 'redrive_hold_changed_tenant', 'bd649029-985b-408e-8e83-d6d4c8979b00');
INSERT INTO redrive_cleanup.redrive_guard VALUES ('notes', 'public.hold', 'redrive_hold_placed_tenant', '83662146-9645-4f76-ad5b-7bbfa9f68e8b');


--
-- Data for Name: redrive_hold_change; Type: TABLE DATA; Schema: redrive_cleanup; Owner: -
--

INSERT INTO redrive_cleanup.redrive_hold_change VALUES ('acme', 1, 'e923e105-e343-4365-82c6-73bf919e1929');


--
-- Data for Name: redrive_hold_source; Type: TABLE DATA; Schema: redrive_cleanup; Owner: -
--

INSERT INTO redrive_cleanup.redrive_hold_source VALUES ('notes', 'holds', 'note', 'table=hold object=note tenant=tenant released=released', 'id, tenant', '', NULL, '60ad9efe-8308-44c9-82f2-de5fa538954f');


--
-- Data for Name: redrive_outbox; Type: TABLE DATA; Schema: redrive_cleanup; Owner: -
--



--
-- Data for Name: redrive_outbox_payload_data; Type: TABLE DATA; Schema: redrive_cleanup; Owner: -
--



--
-- Data for Name: redrive_partition; Type: TABLE DATA; Schema: redrive_cleanup; Owner: -
--

INSERT INTO redrive_cleanup.redrive_partition VALUES ('dlv_28xynhet72k9jjnrnctjtytnkv', 'notes:2026-08-01T00:00Z', 1, 0, 'acme', '{"tenant": "acme", "after": null, "upto": null, "as_of": 1785542400000000}', 1, NULL, 1, 1, 1, 1, 0, '716e175489c6751966a3a7ce26011a6963f897f84592a01c4039dc33507708e2', 'done', NULL, 1799409862912018, 1799409863772596, NULL, 860634, 'd6c9f22d8a2c', 1);
INSERT INTO redrive_cleanup.redrive_partition VALUES ('dlv_10zcxxkfef2fm7fy3fsfr0rvsh', 'notes:2026-08-01T00:00Z', 2, 0, 'zenith', '{"tenant": "zenith", "after": null, "upto": null, "as_of": 1785542400000000}', 1, NULL, 1, 1, 2, 0, 0, 'cf78ebda7318c2705d944a2599b10c082e6ae0bccbad01864f930f57ac85d241', 'done', NULL, 1799409863017855, 1799409863765767, NULL, 747974, 'd6c9f22d8a2c', 0);


--
-- Data for Name: redrive_policy; Type: TABLE DATA; Schema: redrive_cleanup; Owner: -
--

INSERT INTO redrive_cleanup.redrive_policy VALUES ('notes', 'note', '{"policy": {"type": "policy", "name": "notes", "table": "note", "tenant": "tenant", "age": "at", "keep_us": 0, "holds": {"type": "hold_table", "table": "hold", "object": "note", "tenant": "tenant", "released": "released"}, "enabled": false, "archive_us": 315360000000000}, "nodes": [{"type": "node", "table": "note", "path": [], "declared": true, "protections": [{"type": "protection", "holds": {"type": "hold_table", "table": "hold", "object": "note", "tenant": "tenant", "released": "released"}, "names": ["id"], "unit": null, "tenant": null}]}, {"type": "node", "table": "line", "path": [{"type": "link", "table": "line", "columns": ["note"], "parent": "note", "referred": ["id"]}], "declared": false}], "tables": [["hold", "public.hold"], ["line", "public.line"], ["note", "public.note"]]}', '{public.hold,public.line,public.note}', 'a28c87e3-ad43-409b-b859-44d23e339da7');


--
-- Data for Name: redrive_receipt; Type: TABLE DATA; Schema: redrive_cleanup; Owner: -
--

INSERT INTO redrive_cleanup.redrive_receipt VALUES ('notes:2026-08-01T00:00Z', 2, 1, 1799409863017855, 'd6c9f22d8a2c', 0, 1769990400000000, 1, 2, '8aa7ccf345989f19161dcdce74706814e87302bfb99b8cba21e9e8716efb244f', 'cf78ebda7318c2705d944a2599b10c082e6ae0bccbad01864f930f57ac85d241');
INSERT INTO redrive_cleanup.redrive_receipt VALUES ('notes:2026-08-01T00:00Z', 1, 1, 1799409862912018, 'd6c9f22d8a2c', 1, 1769990400000000, 1, 1, '361aee6fed6afa0f75fbca8fe446b4e8208e22f19d7f5ee8288380d60957188d', '716e175489c6751966a3a7ce26011a6963f897f84592a01c4039dc33507708e2');


--
-- Data for Name: redrive_sweep; Type: TABLE DATA; Schema: redrive_cleanup; Owner: -
--

INSERT INTO redrive_cleanup.redrive_sweep VALUES ('notes:2026-08-01T00:00Z', 'notes', 'd6c9f22d8a2c', 'note id tenant at - holds table=hold object=note tenant=tenant released=released archive 315360000000000', 1785542400000000, 1769990400000000, 1769990400000000, '93264f9099e1e84b4310a3281080bbee', 1799409860429641, '["zenith", null]', 2, 2, 1799409860620085, NULL, NULL, NULL);


SELECT pg_catalog.setval('redrive_cleanup.redrive_archive_number_seq', 2, true);


ALTER TABLE ONLY public.hold
    ADD CONSTRAINT hold_pkey PRIMARY KEY (id);


ALTER TABLE ONLY public.line
    ADD CONSTRAINT line_pkey PRIMARY KEY (id);


ALTER TABLE ONLY public.note
    ADD CONSTRAINT note_pkey PRIMARY KEY (id);


ALTER TABLE ONLY redrive_cleanup.redrive_archive
    ADD CONSTRAINT redrive_archive_id_key UNIQUE (id);


ALTER TABLE ONLY redrive_cleanup.redrive_archive_part
    ADD CONSTRAINT redrive_archive_part_pkey PRIMARY KEY (archive, "position");


ALTER TABLE ONLY redrive_cleanup.redrive_archive
    ADD CONSTRAINT redrive_archive_pkey PRIMARY KEY (number);


ALTER TABLE ONLY redrive_cleanup.redrive_archive_row_data
    ADD CONSTRAINT redrive_archive_row_data_pkey PRIMARY KEY (part, number);


ALTER TABLE ONLY redrive_cleanup.redrive_guard
    ADD CONSTRAINT redrive_guard_pkey PRIMARY KEY (id);


ALTER TABLE ONLY redrive_cleanup.redrive_hold_change
    ADD CONSTRAINT redrive_hold_change_pkey PRIMARY KEY (tenant, id);


ALTER TABLE ONLY redrive_cleanup.redrive_hold_source
    ADD CONSTRAINT redrive_hold_source_pkey PRIMARY KEY (id);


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


CREATE INDEX redrive_archive_key_21cdc110591d6c63 ON redrive_cleanup.redrive_archive_row_data USING btree (btrim((lower(substr(cells[array_position(columns, 'note'::text)], 1, 600)) COLLATE "C"), '0. '::text), deleted_from) WHERE (cells[array_position(columns, 'note'::text)] IS NOT NULL);


CREATE INDEX redrive_archive_key_fc949a4dac6b077d ON redrive_cleanup.redrive_archive_row_data USING btree (btrim((lower(substr(cells[array_position(columns, 'id'::text)], 1, 600)) COLLATE "C"), '0. '::text), deleted_from) WHERE (cells[array_position(columns, 'id'::text)] IS NOT NULL);


CREATE UNIQUE INDEX redrive_archive_part_id ON redrive_cleanup.redrive_archive_part USING btree (id);


CREATE INDEX redrive_archive_part_layout ON redrive_cleanup.redrive_archive_part USING btree (table_name, hashtextextended(layout, (0)::bigint));


CREATE INDEX redrive_archive_part_source ON redrive_cleanup.redrive_archive_part USING btree (source, table_name);


CREATE INDEX redrive_archive_sweep ON redrive_cleanup.redrive_archive USING btree (sweep, number);


CREATE INDEX redrive_archive_tenant ON redrive_cleanup.redrive_archive USING btree (tenant, sweep, number);


CREATE INDEX redrive_outbox_due ON redrive_cleanup.redrive_outbox USING btree (policy, due_at);


CREATE INDEX redrive_outbox_handler ON redrive_cleanup.redrive_outbox USING btree (handler);


CREATE INDEX redrive_outbox_tenant ON redrive_cleanup.redrive_outbox USING btree (tenant);


CREATE INDEX redrive_partition_tenant ON redrive_cleanup.redrive_partition USING btree (tenant);


CREATE TRIGGER redrive_hold_changed_tenant AFTER UPDATE ON public.hold REFERENCING NEW TABLE AS placed FOR EACH STATEMENT EXECUTE FUNCTION redrive_cleanup.redrive_guard_holds('tenant');


CREATE TRIGGER redrive_hold_placed_tenant AFTER INSERT ON public.hold REFERENCING NEW TABLE AS placed FOR EACH STATEMENT EXECUTE FUNCTION redrive_cleanup.redrive_guard_holds('tenant');


CREATE TRIGGER redrive_convert_batch BEFORE INSERT OR UPDATE OF due_at ON redrive_cleanup.redrive_archive FOR EACH ROW WHEN (((new.due_at IS NOT NULL) OR (new.records = 0))) EXECUTE FUNCTION redrive_cleanup.redrive_convert_archive();


CREATE TRIGGER redrive_convert_part BEFORE INSERT OR UPDATE OF id ON redrive_cleanup.redrive_archive_part FOR EACH ROW WHEN ((new.table_name IS NULL)) EXECUTE FUNCTION redrive_cleanup.redrive_convert_archive();


ALTER TABLE ONLY public.line
    ADD CONSTRAINT line_note_fkey FOREIGN KEY (note) REFERENCES public.note(id) ON DELETE CASCADE;


ALTER TABLE ONLY redrive_cleanup.redrive_outbox_payload_data
    ADD CONSTRAINT redrive_outbox_payload_data_entry_fkey FOREIGN KEY (entry) REFERENCES redrive_cleanup.redrive_outbox(id) ON DELETE CASCADE;


CREATE POLICY can_read_source ON redrive_cleanup.redrive_archive_row_data FOR SELECT USING (COALESCE(( SELECT (has_schema_privilege(pg_class.relnamespace, 'USAGE'::text) AND (NOT row_security_active(pg_class.oid)) AND (has_table_privilege(pg_class.oid, 'SELECT'::text) OR (has_any_column_privilege(pg_class.oid, 'SELECT'::text) AND (true = ALL ( SELECT has_column_privilege(pg_attribute.attrelid, pg_attribute.attnum, 'SELECT'::text) AS has_column_privilege
           FROM (unnest(redrive_archive_row_data.columns) name(name)
             LEFT JOIN pg_attribute ON (((pg_attribute.attrelid = pg_class.oid) AND (pg_attribute.attname = name.name)))))))))
   FROM pg_class
  WHERE (pg_class.oid = (redrive_archive_row_data.source)::oid)), has_table_privilege(('redrive_cleanup.redrive_archive'::regclass)::oid, 'DELETE'::text)));


CREATE POLICY can_read_source ON redrive_cleanup.redrive_outbox_payload_data FOR SELECT USING (COALESCE(( SELECT (has_schema_privilege(pg_class.relnamespace, 'USAGE'::text) AND (NOT row_security_active(pg_class.oid)) AND (has_table_privilege(pg_class.oid, 'SELECT'::text) OR (has_any_column_privilege(pg_class.oid, 'SELECT'::text) AND (true = ALL ( SELECT has_column_privilege(pg_attribute.attrelid, pg_attribute.attnum, 'SELECT'::text) AS has_column_privilege
           FROM (unnest(redrive_outbox_payload_data.columns) name(name)
             LEFT JOIN pg_attribute ON (((pg_attribute.attrelid = pg_class.oid) AND (pg_attribute.attname = name.name)))))))))
   FROM pg_class
  WHERE (pg_class.oid = (redrive_outbox_payload_data.source)::oid)), has_table_privilege(('redrive_cleanup.redrive_archive'::regclass)::oid, 'DELETE'::text)));


ALTER TABLE redrive_cleanup.redrive_archive_row_data ENABLE ROW LEVEL SECURITY;

ALTER TABLE redrive_cleanup.redrive_outbox_payload_data ENABLE ROW LEVEL SECURITY;

GRANT SELECT(archive) ON TABLE redrive_cleanup.redrive_archive_part TO postgres;


GRANT SELECT("position") ON TABLE redrive_cleanup.redrive_archive_part TO postgres;


GRANT SELECT(layout) ON TABLE redrive_cleanup.redrive_archive_part TO postgres;


GRANT SELECT(id) ON TABLE redrive_cleanup.redrive_archive_part TO postgres;


GRANT SELECT(table_name) ON TABLE redrive_cleanup.redrive_archive_part TO postgres;


GRANT SELECT(source) ON TABLE redrive_cleanup.redrive_archive_part TO postgres;


GRANT SELECT ON TABLE redrive_cleanup.redrive_hold_source TO PUBLIC;


GRANT SELECT ON TABLE redrive_cleanup.redrive_policy TO PUBLIC;


--
-- PostgreSQL database dump complete
--


