SET check_function_bodies = false;
SET search_path = '';
CREATE SCHEMA redrive_cleanup;


CREATE FUNCTION redrive_cleanup.redrive_guard_tenants() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'redrive_cleanup', '$user', 'public', 'redrive_cleanup'
    AS $$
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


CREATE TABLE redrive_cleanup.redrive_hold_change (
    tenant text NOT NULL,
    changes bigint NOT NULL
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
-- Data for Name: redrive_hold_change; Type: TABLE DATA; Schema: redrive_cleanup; Owner: -
--

INSERT INTO redrive_cleanup.redrive_hold_change VALUES ('acme', 1);


--
-- Data for Name: redrive_partition; Type: TABLE DATA; Schema: redrive_cleanup; Owner: -
--

INSERT INTO redrive_cleanup.redrive_partition VALUES ('dlv_28xynhet72k9jjnrnctjtytnkv', 'notes:2026-08-01T00:00Z', 1, 0, 'acme', '{"tenant": "acme", "after": null, "upto": null, "as_of": 1785542400000000}', 1, NULL, 1, 1, 1, 1, 0, '0d73526d2ff53ef82810947ca03b80d72ad3c85a1ab25e0783004119c157b6fa', 'done', NULL, 1799409791277861, 1799409791475867, NULL, 198028, '097179ce4006', 1);
INSERT INTO redrive_cleanup.redrive_partition VALUES ('dlv_10zcxxkfef2fm7fy3fsfr0rvsh', 'notes:2026-08-01T00:00Z', 2, 0, 'zenith', '{"tenant": "zenith", "after": null, "upto": null, "as_of": 1785542400000000}', 1, NULL, 1, 1, 2, 0, 0, '5a55799592dfb590f0d33c07420523a8bbe7f94b0a35e67ed62fe45ee5d47c37', 'done', NULL, 1799409791294168, 1799409791483947, NULL, 189797, '097179ce4006', 0);


--
-- Data for Name: redrive_receipt; Type: TABLE DATA; Schema: redrive_cleanup; Owner: -
--

INSERT INTO redrive_cleanup.redrive_receipt VALUES ('notes:2026-08-01T00:00Z', 2, 1, 1799409791294168, '097179ce4006', 0, 1769990400000000, 1, 2, '19301abb289e8a41f16067f452bf9cdfdd9bd8bd011a878e2537f3524a113286', '5a55799592dfb590f0d33c07420523a8bbe7f94b0a35e67ed62fe45ee5d47c37');
INSERT INTO redrive_cleanup.redrive_receipt VALUES ('notes:2026-08-01T00:00Z', 1, 1, 1799409791277861, '097179ce4006', 1, 1769990400000000, 1, 1, '622f8ded362bd9936310175c39d17763dfe29a497c78a75570a750b5bec33df4', '0d73526d2ff53ef82810947ca03b80d72ad3c85a1ab25e0783004119c157b6fa');


--
-- Data for Name: redrive_sweep; Type: TABLE DATA; Schema: redrive_cleanup; Owner: -
--

INSERT INTO redrive_cleanup.redrive_sweep VALUES ('notes:2026-08-01T00:00Z', 'notes', '097179ce4006', 'note id tenant at - holds table=hold object=note tenant=tenant released=released', 1785542400000000, 1769990400000000, 1769990400000000, '1f6b4d626b6d85120283da575b369ea2', 1799409790540843, '["zenith", null]', 2, 2, 1799409790620085, NULL, NULL, NULL);


ALTER TABLE ONLY public.hold
    ADD CONSTRAINT hold_pkey PRIMARY KEY (id);


ALTER TABLE ONLY public.line
    ADD CONSTRAINT line_pkey PRIMARY KEY (id);


ALTER TABLE ONLY public.note
    ADD CONSTRAINT note_pkey PRIMARY KEY (id);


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


CREATE INDEX redrive_hold_change_tenant ON redrive_cleanup.redrive_hold_change USING btree (tenant, changes);


CREATE TRIGGER redrive_hold_changed_tenant AFTER UPDATE ON public.hold REFERENCING NEW TABLE AS placed FOR EACH STATEMENT EXECUTE FUNCTION redrive_cleanup.redrive_guard_tenants('tenant');


CREATE TRIGGER redrive_hold_placed_tenant AFTER INSERT ON public.hold REFERENCING NEW TABLE AS placed FOR EACH STATEMENT EXECUTE FUNCTION redrive_cleanup.redrive_guard_tenants('tenant');


ALTER TABLE ONLY public.line
    ADD CONSTRAINT line_note_fkey FOREIGN KEY (note) REFERENCES public.note(id) ON DELETE CASCADE;


--
-- PostgreSQL database dump complete
--


