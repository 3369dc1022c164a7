SET check_function_bodies = false;
SET search_path = '';
CREATE FUNCTION public.redrive_guard_tenants() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO '$user', 'public'
    AS $$
DECLARE
    names text[];
    locked text[];
BEGIN
    -- A batch may have closed cases forget the rows that go, by ON DELETE SET NULL. It places no hold by that.
    IF TG_OP = 'UPDATE' AND current_setting('redrive.batch', true) = 'on' THEN
        RETURN NULL;
    END IF;
    names := ARRAY(SELECT DISTINCT lower(coalesce(to_jsonb(placed) ->> TG_ARGV[0], '')) FROM placed ORDER BY 1);
    -- The lock of every tenant is in place of very many, for which the server might have no room; also where this
    -- transaction places holds one by one. More than 101 names need not be remembered for that.
    locked := CAST(coalesce(nullif(current_setting('redrive.locked', true), ''), '{}') AS text[]);
    locked := ARRAY(SELECT DISTINCT unnest(locked || names) LIMIT 101);
    PERFORM set_config('redrive.locked', CAST(locked AS text), true);
    PERFORM pg_advisory_xact_lock(hashtextextended('redrive tenant ' || name, 0))
    FROM unnest(CASE WHEN cardinality(locked) > 100 THEN ARRAY[''] ELSE names END) WITH ORDINALITY AS one (name, place)
    ORDER BY place;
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


CREATE TABLE public.redrive_hold_change (
    tenant text NOT NULL,
    changes bigint NOT NULL
);


CREATE TABLE public.redrive_partition (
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


CREATE TABLE public.redrive_receipt (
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


CREATE TABLE public.redrive_sweep (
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
-- Data for Name: redrive_hold_change; Type: TABLE DATA; Schema: public; Owner: -
--

INSERT INTO public.redrive_hold_change VALUES ('acme', 1);


--
-- Data for Name: redrive_partition; Type: TABLE DATA; Schema: public; Owner: -
--

INSERT INTO public.redrive_partition VALUES ('dlv_10zcxxkfef2fm7fy3fsfr0rvsh', 'notes:2026-08-01T00:00Z', 2, 0, 'zenith', '{"tenant": "zenith", "after": null, "upto": null}', 1, NULL, 1, 1, 2, 0, 0, '52c35172b1e3c11fea0b45fd95b8ccaba3bfa6c3ec1a826a26e42e82c083d6e1', 'done', NULL, 1799409843554079, 1799409843674479, NULL, 120407, '097179ce4006', 0);
INSERT INTO public.redrive_partition VALUES ('dlv_28xynhet72k9jjnrnctjtytnkv', 'notes:2026-08-01T00:00Z', 1, 0, 'acme', '{"tenant": "acme", "after": null, "upto": null}', 1, NULL, 1, 1, 1, 1, 0, 'e8eb481602caab9edd9681e8af902a8166f78012940664a01f1732a34472284f', 'done', NULL, 1799409843519081, 1799409843688330, NULL, 169256, '097179ce4006', 1);


--
-- Data for Name: redrive_receipt; Type: TABLE DATA; Schema: public; Owner: -
--

INSERT INTO public.redrive_receipt VALUES ('notes:2026-08-01T00:00Z', 2, 1, 1799409843554079, '097179ce4006', 0, 1769990400000000, 1, 2, '424ae6668bc8250c581bd7b061a42bd20a5da148155b60053179c7879cec9d0d', '52c35172b1e3c11fea0b45fd95b8ccaba3bfa6c3ec1a826a26e42e82c083d6e1');
INSERT INTO public.redrive_receipt VALUES ('notes:2026-08-01T00:00Z', 1, 1, 1799409843519081, '097179ce4006', 1, 1769990400000000, 1, 1, '26b72f81e2078e184b29846bcef202e145919502d95c1223c4813b8e3e1f2d29', 'e8eb481602caab9edd9681e8af902a8166f78012940664a01f1732a34472284f');


--
-- Data for Name: redrive_sweep; Type: TABLE DATA; Schema: public; Owner: -
--

INSERT INTO public.redrive_sweep VALUES ('notes:2026-08-01T00:00Z', 'notes', '097179ce4006', 'note id tenant at - holds table=hold object=note tenant=tenant released=released', 1785542400000000, 1769990400000000, 1769990400000000, '297df1eae98ead52e9fa0c49e1c28dca', 1799409842615914, '["zenith", null]', 2, 2, 1799409842741162, NULL, NULL, NULL);


ALTER TABLE ONLY public.hold
    ADD CONSTRAINT hold_pkey PRIMARY KEY (id);


ALTER TABLE ONLY public.line
    ADD CONSTRAINT line_pkey PRIMARY KEY (id);


ALTER TABLE ONLY public.note
    ADD CONSTRAINT note_pkey PRIMARY KEY (id);


ALTER TABLE ONLY public.redrive_partition
    ADD CONSTRAINT redrive_partition_pkey PRIMARY KEY (delivery);


ALTER TABLE ONLY public.redrive_partition
    ADD CONSTRAINT redrive_partition_sweep_number_key UNIQUE (sweep, number);


ALTER TABLE ONLY public.redrive_receipt
    ADD CONSTRAINT redrive_receipt_pkey PRIMARY KEY (sweep, partition, number);


ALTER TABLE ONLY public.redrive_sweep
    ADD CONSTRAINT redrive_sweep_pkey PRIMARY KEY (sweep);


CREATE INDEX hold_note ON public.hold USING btree (note);


CREATE INDEX line_note ON public.line USING btree (note);


CREATE INDEX note_age ON public.note USING btree (tenant, at, id);


CREATE INDEX redrive_hold_change_tenant ON public.redrive_hold_change USING btree (tenant, changes);


CREATE TRIGGER redrive_hold_changed_tenant AFTER UPDATE ON public.hold REFERENCING NEW TABLE AS placed FOR EACH STATEMENT EXECUTE FUNCTION public.redrive_guard_tenants('tenant');


CREATE TRIGGER redrive_hold_placed_tenant AFTER INSERT ON public.hold REFERENCING NEW TABLE AS placed FOR EACH STATEMENT EXECUTE FUNCTION public.redrive_guard_tenants('tenant');


ALTER TABLE ONLY public.line
    ADD CONSTRAINT line_note_fkey FOREIGN KEY (note) REFERENCES public.note(id) ON DELETE CASCADE;


--
-- PostgreSQL database dump complete
--


