SET check_function_bodies = false;
SET search_path = '';
CREATE SCHEMA redrive_cleanup;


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
    price double precision DEFAULT 0.1,
    "it's" text DEFAULT 'é\"'::text,
    image bytea
);


CREATE TABLE public.note (
    id integer NOT NULL,
    tenant character varying(40) NOT NULL,
    at timestamp with time zone NOT NULL
);


CREATE TABLE public.pin (
    id integer NOT NULL,
    note integer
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
    data text NOT NULL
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
-- Data for Name: pin; Type: TABLE DATA; Schema: public; Owner: -
--

INSERT INTO public.pin VALUES (1, NULL);


--
-- Data for Name: redrive_archive; Type: TABLE DATA; Schema: redrive_cleanup; Owner: -
--

INSERT INTO redrive_cleanup.redrive_archive VALUES (1, '52a60d943f4f6d7c34b22fde59ee7ff9', 'notes', 'notes:2026-08-01T00:00Z', 'acme', 'note', NULL, 2, 0, 0, 0, 2114769904274554, NULL, 2114769904274554);
INSERT INTO redrive_cleanup.redrive_archive VALUES (2, '7bc9fdfd6505bebb3c7528ca8610a930', 'notes', 'notes:2026-08-01T00:00Z', 'zenith', 'note', NULL, 1, 0, 0, 0, 2114769904332036, NULL, 2114769904332036);


--
-- Data for Name: redrive_archive_part; Type: TABLE DATA; Schema: redrive_cleanup; Owner: -
--

INSERT INTO redrive_cleanup.redrive_archive_part VALUES ('52a60d943f4f6d7c34b22fde59ee7ff9', 0, '{"table": "line", "columns": ["id", "note", "price", "it''s", "image"], "types": ["integer", "integer", "double precision", "text", "bytea"], "record": [5], "link": ["note"], "row_key": null}', '[["10","1","0.1","é\\\"",null,"1"]]');
INSERT INTO redrive_cleanup.redrive_archive_part VALUES ('7bc9fdfd6505bebb3c7528ca8610a930', 0, '{"table": "line", "columns": ["id", "note", "price", "it''s", "image"], "types": ["integer", "integer", "double precision", "text", "bytea"], "record": [5], "link": ["note"], "row_key": null}', '[["30","3","0.1","é\\\"",null,"3"]]');
INSERT INTO redrive_cleanup.redrive_archive_part VALUES ('52a60d943f4f6d7c34b22fde59ee7ff9', 1, '{"table": "pin", "columns": ["id", "note"], "types": ["integer", "integer"], "record": [2], "link": ["note"], "row_key": ["id"]}', '[["1","2","2"]]');
INSERT INTO redrive_cleanup.redrive_archive_part VALUES ('52a60d943f4f6d7c34b22fde59ee7ff9', 2, '{"table": "note", "columns": ["id", "tenant", "at"], "types": ["integer", "character varying", "timestamp with time zone"], "record": [0], "link": [], "row_key": null}', '[["1","acme","2020-01-01 00:00:00+00"], 
 ["2","acme","2020-01-01 00:00:00+00"]]');
INSERT INTO redrive_cleanup.redrive_archive_part VALUES ('7bc9fdfd6505bebb3c7528ca8610a930', 1, '{"table": "note", "columns": ["id", "tenant", "at"], "types": ["integer", "character varying", "timestamp with time zone"], "record": [0], "link": [], "row_key": null}', '[["3","zenith","2020-01-01 00:00:00+00"]]');


--
-- Data for Name: redrive_guard; Type: TABLE DATA; Schema: redrive_cleanup; Owner: -
--

INSERT INTO redrive_cleanup.redrive_guard VALUES ('notes', 'public.hold', 'redrive_hold_changed_tenant', 'e0203f7d-1fce-4acd-a698-ef1a03fc6d81');
INSERT INTO redrive_cleanup.redrive_guard VALUES ('notes', 'public.hold', 'redrive_hold_placed_tenant', '20e8ec47-ea5a-4947-a74d-05bb4eaeba5c');


--
-- Data for Name: redrive_hold_change; Type: TABLE DATA; Schema: redrive_cleanup; Owner: -
--



--
-- Data for Name: redrive_outbox; Type: TABLE DATA; Schema: redrive_cleanup; Owner: -
--



--
-- Data for Name: redrive_partition; Type: TABLE DATA; Schema: redrive_cleanup; Owner: -
--

INSERT INTO redrive_cleanup.redrive_partition VALUES ('dlv_10zcxxkfef2fm7fy3fsfr0rvsh', 'notes:2026-08-01T00:00Z', 2, 0, 'zenith', '{"tenant": "zenith", "after": null, "upto": null, "as_of": 1785542400000000}', 1, NULL, 1, 1, 1, 0, 0, '2581b3f8d083c3ba87928490c4796c9effbc78697daa1723f231204ef22ccca1', 'done', NULL, 1799409904355098, 1799409905500219, NULL, 1145208, 'd6c9f22d8a2c', 0);
INSERT INTO redrive_cleanup.redrive_partition VALUES ('dlv_28xynhet72k9jjnrnctjtytnkv', 'notes:2026-08-01T00:00Z', 1, 0, 'acme', '{"tenant": "acme", "after": null, "upto": null, "as_of": 1785542400000000}', 1, NULL, 1, 2, 1, 0, 0, '84189fd21ae010725ee5b8f2657f31dadda3509ce081e074bb38ad4d0fb9caab', 'done', NULL, 1799409904313847, 1799409905492799, NULL, 1179012, 'd6c9f22d8a2c', 0);


--
-- Data for Name: redrive_receipt; Type: TABLE DATA; Schema: redrive_cleanup; Owner: -
--

INSERT INTO redrive_cleanup.redrive_receipt VALUES ('notes:2026-08-01T00:00Z', 2, 1, 1799409904355098, 'd6c9f22d8a2c', 0, 1769990400000000, 1, 1, '1b7048fca9a1c60f1083e0838e84f6262e9ba3d4ae85940bb040f202ff22d3b6', '2581b3f8d083c3ba87928490c4796c9effbc78697daa1723f231204ef22ccca1');
INSERT INTO redrive_cleanup.redrive_receipt VALUES ('notes:2026-08-01T00:00Z', 1, 1, 1799409904313847, 'd6c9f22d8a2c', 0, 1769990400000000, 2, 1, '1133204c55116776f954ada2f868cc2332141b20c801d446627fc631a2b9beab', '84189fd21ae010725ee5b8f2657f31dadda3509ce081e074bb38ad4d0fb9caab');


--
-- Data for Name: redrive_sweep; Type: TABLE DATA; Schema: redrive_cleanup; Owner: -
--

INSERT INTO redrive_cleanup.redrive_sweep VALUES ('notes:2026-08-01T00:00Z', 'notes', 'd6c9f22d8a2c', 'note id tenant at - holds table=hold object=note tenant=tenant released=released archive 315360000000000', 1785542400000000, 1769990400000000, 1769990400000000, '9ffbf6761915ccef30eb450631d17063', 1799409901419445, '["zenith", null]', 2, 2, 1799409901699257, NULL, NULL, NULL);


SELECT pg_catalog.setval('redrive_cleanup.redrive_archive_number_seq', 2, true);


ALTER TABLE ONLY public.hold
    ADD CONSTRAINT hold_pkey PRIMARY KEY (id);


ALTER TABLE ONLY public.line
    ADD CONSTRAINT line_pkey PRIMARY KEY (id);


ALTER TABLE ONLY public.note
    ADD CONSTRAINT note_pkey PRIMARY KEY (id);


ALTER TABLE ONLY public.pin
    ADD CONSTRAINT pin_pkey PRIMARY KEY (id);


ALTER TABLE ONLY redrive_cleanup.redrive_archive
    ADD CONSTRAINT redrive_archive_id_key UNIQUE (id);


ALTER TABLE ONLY redrive_cleanup.redrive_archive_part
    ADD CONSTRAINT redrive_archive_part_pkey PRIMARY KEY (archive, "position");


ALTER TABLE ONLY redrive_cleanup.redrive_archive
    ADD CONSTRAINT redrive_archive_pkey PRIMARY KEY (number);


ALTER TABLE ONLY redrive_cleanup.redrive_guard
    ADD CONSTRAINT redrive_guard_pkey PRIMARY KEY (id);


ALTER TABLE ONLY redrive_cleanup.redrive_hold_change
    ADD CONSTRAINT redrive_hold_change_pkey PRIMARY KEY (tenant, id);


ALTER TABLE ONLY redrive_cleanup.redrive_outbox
    ADD CONSTRAINT redrive_outbox_pkey PRIMARY KEY (id);


ALTER TABLE ONLY redrive_cleanup.redrive_partition
    ADD CONSTRAINT redrive_partition_pkey PRIMARY KEY (delivery);


ALTER TABLE ONLY redrive_cleanup.redrive_partition
    ADD CONSTRAINT redrive_partition_sweep_number_key UNIQUE (sweep, number);


ALTER TABLE ONLY redrive_cleanup.redrive_receipt
    ADD CONSTRAINT redrive_receipt_pkey PRIMARY KEY (sweep, partition, number);


ALTER TABLE ONLY redrive_cleanup.redrive_sweep
    ADD CONSTRAINT redrive_sweep_pkey PRIMARY KEY (sweep);


CREATE INDEX hold_note ON public.hold USING btree (note);


CREATE INDEX line_note ON public.line USING btree (note);


CREATE INDEX note_age ON public.note USING btree (tenant, at, id);


CREATE INDEX pin_note ON public.pin USING btree (note);


CREATE INDEX redrive_archive_due ON redrive_cleanup.redrive_archive USING btree (policy, due_at);


CREATE INDEX redrive_archive_sweep ON redrive_cleanup.redrive_archive USING btree (sweep, number);


CREATE INDEX redrive_outbox_due ON redrive_cleanup.redrive_outbox USING btree (policy, due_at);


CREATE TRIGGER redrive_hold_changed_tenant AFTER UPDATE ON public.hold REFERENCING NEW TABLE AS placed FOR EACH STATEMENT EXECUTE FUNCTION redrive_cleanup.redrive_guard_holds('tenant');


CREATE TRIGGER redrive_hold_placed_tenant AFTER INSERT ON public.hold REFERENCING NEW TABLE AS placed FOR EACH STATEMENT EXECUTE FUNCTION redrive_cleanup.redrive_guard_holds('tenant');


ALTER TABLE ONLY public.line
    ADD CONSTRAINT line_note_fkey FOREIGN KEY (note) REFERENCES public.note(id) ON DELETE CASCADE;


ALTER TABLE ONLY public.pin
    ADD CONSTRAINT pin_note_fkey FOREIGN KEY (note) REFERENCES public.note(id) ON DELETE SET NULL;


--
-- PostgreSQL database dump complete
--


