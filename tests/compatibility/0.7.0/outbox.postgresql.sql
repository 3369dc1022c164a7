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
    price double precision DEFAULT 0.1
);


CREATE TABLE public.note (
    id integer NOT NULL,
    tenant character varying(40) NOT NULL,
    at timestamp with time zone NOT NULL,
    body text DEFAULT 'diagnosis'::text,
    "upload's é" integer
);


CREATE TABLE public.upload (
    id integer NOT NULL,
    tenant text,
    at timestamp with time zone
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
    btrim((lower(substr(redrive_archive_row_data.cells[array_position(redrive_archive_row_data.columns, 'upload''s é'::text)], 1, 600)) COLLATE "C"), '0. '::text) AS redrive_archive_key_696718526d6f7f32,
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



--
-- Data for Name: line; Type: TABLE DATA; Schema: public; Owner: -
--



--
-- Data for Name: note; Type: TABLE DATA; Schema: public; Owner: -
--



--
-- Data for Name: upload; Type: TABLE DATA; Schema: public; Owner: -
--

INSERT INTO public.upload VALUES (1, 'acme', '2020-01-01 00:00:00+00');
INSERT INTO public.upload VALUES (2, 'acme', '2020-01-01 00:00:00+00');


--
-- Data for Name: redrive_archive; Type: TABLE DATA; Schema: redrive_cleanup; Owner: -
--

INSERT INTO redrive_cleanup.redrive_archive VALUES (1, '506f20507f171bed21e9ae91c8a8fd26', 'notes', 'notes:2026-08-01T00:00Z', 'acme', 'note', NULL, 2, 0, 0, 0, 2114770077367983, NULL, 2114770077367983, NULL);


--
-- Data for Name: redrive_archive_part; Type: TABLE DATA; Schema: redrive_cleanup; Owner: -
--

INSERT INTO redrive_cleanup.redrive_archive_part VALUES ('506f20507f171bed21e9ae91c8a8fd26', 0, '{"table": "line", "columns": ["id", "note", "price"], "types": ["integer", "integer", "double precision"], "record": [3], "link": ["note"], "row_key": null, "upgrade redrive to read this archive": true}', '', 1688219928032608849, 'line', 'public.line');
INSERT INTO redrive_cleanup.redrive_archive_part VALUES ('506f20507f171bed21e9ae91c8a8fd26', 1, '{"table": "note", "columns": ["id", "tenant", "at", "body", "upload''s \u00e9"], "types": ["integer", "character varying", "timestamp with time zone", "text", "integer"], "record": [0], "link": [], "row_key": null, "upgrade redrive to read this archive": true}', '', 2068917729801393920, 'note', 'public.note');


--
-- Data for Name: redrive_archive_row_data; Type: TABLE DATA; Schema: redrive_cleanup; Owner: -
--

INSERT INTO redrive_cleanup.redrive_archive_row_data VALUES (1688219928032608849, 1, 'public.line', 'line', '{id,note,price}', '{10,1,0.1,1}');
INSERT INTO redrive_cleanup.redrive_archive_row_data VALUES (1688219928032608849, 2, 'public.line', 'line', '{id,note,price}', '{20,2,0.1,2}');
INSERT INTO redrive_cleanup.redrive_archive_row_data VALUES (2068917729801393920, 1, 'public.note', 'note', '{id,tenant,at,body,"upload''s é"}', '{1,acme,"2020-01-01 00:00:00+00",diagnosis,1}');
INSERT INTO redrive_cleanup.redrive_archive_row_data VALUES (2068917729801393920, 2, 'public.note', 'note', '{id,tenant,at,body,"upload''s é"}', '{2,acme,"2020-01-01 00:00:00+00",diagnosis,2}');


--
-- Data for Name: redrive_guard; Type: TABLE DATA; Schema: redrive_cleanup; Owner: -
--

INSERT INTO redrive_cleanup.redrive_guard VALUES ('notes', 'public.hold', 'redrive_hold_changed_tenant', '908de7fb-dd93-4d12-960b-08cc341a7fdc');
INSERT INTO redrive_cleanup.redrive_guard VALUES ('notes', 'public.hold', 'redrive_hold_placed_tenant', '2732cf45-3f15-4af9-80b9-5117ccccfbc9');


--
-- Data for Name: redrive_hold_change; Type: TABLE DATA; Schema: redrive_cleanup; Owner: -
--



--
-- Data for Name: redrive_hold_source; Type: TABLE DATA; Schema: redrive_cleanup; Owner: -
--

INSERT INTO redrive_cleanup.redrive_hold_source VALUES ('notes', 'holds', 'note', 'table=hold object=note tenant=tenant released=released', 'id, tenant', '', NULL, '57e8d8fe-a8f0-4ddb-a0ff-febb1b7f6d33');


--
-- Data for Name: redrive_outbox; Type: TABLE DATA; Schema: redrive_cleanup; Owner: -
--

INSERT INTO redrive_cleanup.redrive_outbox VALUES ('6891dcf3b3f825a38bf56e02b655a6f0', 'uploads', 'uploads:2026-08-01T00:00Z', 'acme', '', 1, '{}', 1799410079463642);


--
-- Data for Name: redrive_outbox_payload_data; Type: TABLE DATA; Schema: redrive_cleanup; Owner: -
--

INSERT INTO redrive_cleanup.redrive_outbox_payload_data VALUES ('6891dcf3b3f825a38bf56e02b655a6f0', 'forget', 'public.upload', '{id}', '{"uploads:2026-08-01T00:00Z/6891dcf3b3f825a38bf56e02b655a6f0/1": {"id": 3}}');


--
-- Data for Name: redrive_partition; Type: TABLE DATA; Schema: redrive_cleanup; Owner: -
--

INSERT INTO redrive_cleanup.redrive_partition VALUES ('dlv_28xynhet72k9jjnrnctjtytnkv', 'notes:2026-08-01T00:00Z', 1, 0, 'acme', '{"tenant": "acme", "after": null, "upto": null, "as_of": 1785542400000000}', 1, NULL, 1, 2, 2, 0, 0, '5d6e1c3f6edad5d1127f22b9552f10efffd511a8effd8d2e8fb341becfe16c45', 'done', NULL, 1799410077369318, 1799410077767482, NULL, 398477, 'd6c9f22d8a2c', 0);
INSERT INTO redrive_cleanup.redrive_partition VALUES ('dlv_1svfxg2xmchzag1bpkynp3rbgh', 'uploads:2026-08-01T00:00Z', 1, 0, 'acme', '{"tenant": "acme", "after": null, "upto": null, "as_of": 1785542400000000, "blocked": 2, "blocked_by": {"archived note": 2}}', 1, NULL, 1, 1, 0, 0, 0, '193cf02e8a0507a941e20242bf38a7897b90ff8184752ff58d2975271bb2070e', 'done', '2 blocked by archived note', 1799410079465070, 1799410079660269, NULL, 195299, 'aa1cdc43e83c', NULL);


--
-- Data for Name: redrive_policy; Type: TABLE DATA; Schema: redrive_cleanup; Owner: -
--

INSERT INTO redrive_cleanup.redrive_policy VALUES ('notes', 'note', '{"policy": {"type": "policy", "name": "notes", "table": "note", "tenant": "tenant", "age": "at", "keep_us": 0, "holds": {"type": "hold_table", "table": "hold", "object": "note", "tenant": "tenant", "released": "released"}, "enabled": false, "archive_us": 315360000000000}, "nodes": [{"type": "node", "table": "note", "path": [], "declared": true, "protections": [{"type": "protection", "holds": {"type": "hold_table", "table": "hold", "object": "note", "tenant": "tenant", "released": "released"}, "names": ["id"], "unit": null, "tenant": null}]}, {"type": "node", "table": "line", "path": [{"type": "link", "table": "line", "columns": ["note"], "parent": "note", "referred": ["id"]}], "declared": false}], "tables": [["hold", "public.hold"], ["line", "public.line"], ["note", "public.note"]]}', '{public.hold,public.line,public.note}', '2301c3e6-010c-44bc-b0b8-9e0156f4dda7');
INSERT INTO redrive_cleanup.redrive_policy VALUES ('uploads', 'upload', '{"policy": {"type": "policy", "name": "uploads", "table": "upload", "tenant": "tenant", "age": "at", "keep_us": 0, "holds": null, "enabled": false}, "nodes": [{"type": "node", "table": "upload", "path": [], "declared": true}], "tables": [["upload", "public.upload"]]}', '{public.upload}', '5cb1191e-4a39-45d2-8c16-8dc597ac4e71');


--
-- Data for Name: redrive_receipt; Type: TABLE DATA; Schema: redrive_cleanup; Owner: -
--

INSERT INTO redrive_cleanup.redrive_receipt VALUES ('notes:2026-08-01T00:00Z', 1, 1, 1799410077369318, 'd6c9f22d8a2c', 0, 1769990400000000, 2, 2, '1173c078a529bdc88e8c4e53ca455eb22fb66806a0ef6e35cac3be3e76772aa2', '5d6e1c3f6edad5d1127f22b9552f10efffd511a8effd8d2e8fb341becfe16c45');
INSERT INTO redrive_cleanup.redrive_receipt VALUES ('uploads:2026-08-01T00:00Z', 1, 1, 1799410079465070, 'aa1cdc43e83c', NULL, 1769990400000000, 1, 0, 'c8c9116c6045eeb8c6f7eb3d56931e384363bf026b2aeb5a7a0b711a80fa70e9', '193cf02e8a0507a941e20242bf38a7897b90ff8184752ff58d2975271bb2070e');


--
-- Data for Name: redrive_sweep; Type: TABLE DATA; Schema: redrive_cleanup; Owner: -
--

INSERT INTO redrive_cleanup.redrive_sweep VALUES ('notes:2026-08-01T00:00Z', 'notes', 'd6c9f22d8a2c', 'note id tenant at - holds table=hold object=note tenant=tenant released=released archive 315360000000000', 1785542400000000, 1769990400000000, 1769990400000000, '98c96f5b99f73a9655fac04b1524eb91', 1799410076215726, '["acme", null]', 1, 1, 1799410076277248, NULL, NULL, NULL);
INSERT INTO redrive_cleanup.redrive_sweep VALUES ('uploads:2026-08-01T00:00Z', 'uploads', 'aa1cdc43e83c', 'upload id tenant at - after_delete forget -', 1785542400000000, 1769990400000000, 1769990400000000, '5a8c2b658e42111e9f240ed0378cfb57', 1799410078947281, '["acme", null]', 1, 1, 1799410079044203, NULL, NULL, NULL);


SELECT pg_catalog.setval('redrive_cleanup.redrive_archive_number_seq', 1, true);


ALTER TABLE ONLY public.hold
    ADD CONSTRAINT hold_pkey PRIMARY KEY (id);


ALTER TABLE ONLY public.line
    ADD CONSTRAINT line_pkey PRIMARY KEY (id);


ALTER TABLE ONLY public.note
    ADD CONSTRAINT note_pkey PRIMARY KEY (id);


ALTER TABLE ONLY public.upload
    ADD CONSTRAINT upload_pkey PRIMARY KEY (id);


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


CREATE INDEX redrive_archive_key_696718526d6f7f32 ON redrive_cleanup.redrive_archive_row_data USING btree (btrim((lower(substr(cells[array_position(columns, 'upload''s é'::text)], 1, 600)) COLLATE "C"), '0. '::text), deleted_from) WHERE (cells[array_position(columns, 'upload''s é'::text)] IS NOT NULL);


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


ALTER TABLE ONLY public.note
    ADD CONSTRAINT "note_upload's é_fkey" FOREIGN KEY ("upload's é") REFERENCES public.upload(id);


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


