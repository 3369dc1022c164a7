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


SET default_tablespace = '';

SET default_table_access_method = heap;

CREATE TABLE public.hold (
    id integer NOT NULL,
    tenant character varying(40),
    note integer,
    released timestamp without time zone
);


CREATE TABLE public.note (
    id integer NOT NULL,
    tenant character varying(40) NOT NULL,
    at timestamp with time zone NOT NULL,
    root integer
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



--
-- Data for Name: note; Type: TABLE DATA; Schema: public; Owner: -
--

INSERT INTO public.note VALUES (1, 'acme', '2020-01-01 00:00:00+00', NULL);
INSERT INTO public.note VALUES (3, 'acme', '2020-01-01 00:00:00+00', NULL);
INSERT INTO public.note VALUES (2, 'acme', '2020-01-01 00:00:00+00', 1);
INSERT INTO public.note VALUES (4, 'acme', '2020-01-01 00:00:00+00', 3);


--
-- Data for Name: redrive_guard; Type: TABLE DATA; Schema: redrive_cleanup; Owner: -
--



--
-- Data for Name: redrive_hold_change; Type: TABLE DATA; Schema: redrive_cleanup; Owner: -
--



--
-- Data for Name: redrive_partition; Type: TABLE DATA; Schema: redrive_cleanup; Owner: -
--



--
-- Data for Name: redrive_policy; Type: TABLE DATA; Schema: redrive_cleanup; Owner: -
--

INSERT INTO redrive_cleanup.redrive_policy VALUES ('notes', 'note', '{"policy": {"type": "policy", "name": "notes", "table": "note", "tenant": "tenant", "age": "at", "keep_us": 0, "holds": null, "enabled": false, "extra_holds": [{"type": "row_hold", "where": "id = 1"}], "set_null": [{"type": "child", "table": "note", "column": "root"}]}, "nodes": [{"type": "node", "table": "note", "path": [], "declared": true, "protections": [{"type": "protection", "holds": {"type": "row_hold", "where": "id = 1"}, "names": [], "unit": null, "tenant": null}]}], "tables": [["note", "public.note"]], "current_names": [["note", "public.note"]], "hold_links": [["source", "public.note", [], "public.note", [], false, "notes", "where=id = 1", ""], ["child", "public.note", ["declared root"], "public.note", ["id"], false, "", "", ""]]}', '{18546}', '3da3d2b0-f840-4b94-8676-6f8449bd86c9', '18598:978');


--
-- Data for Name: redrive_receipt; Type: TABLE DATA; Schema: redrive_cleanup; Owner: -
--



--
-- Data for Name: redrive_sweep; Type: TABLE DATA; Schema: redrive_cleanup; Owner: -
--



ALTER TABLE ONLY public.hold
    ADD CONSTRAINT hold_pkey PRIMARY KEY (id);


ALTER TABLE ONLY public.note
    ADD CONSTRAINT note_pkey PRIMARY KEY (id);


ALTER TABLE ONLY redrive_cleanup.redrive_guard
    ADD CONSTRAINT redrive_guard_pkey PRIMARY KEY (id);


ALTER TABLE ONLY redrive_cleanup.redrive_hold_change
    ADD CONSTRAINT redrive_hold_change_pkey PRIMARY KEY (tenant, id);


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


CREATE INDEX note_age ON public.note USING btree (tenant, at, id);


CREATE INDEX redrive_partition_tenant ON redrive_cleanup.redrive_partition USING btree (tenant);


REVOKE ALL ON FUNCTION redrive_cleanup.redrive_guard_holds() FROM PUBLIC;


GRANT SELECT ON TABLE redrive_cleanup.redrive_policy TO PUBLIC;


--
-- PostgreSQL database dump complete
--


