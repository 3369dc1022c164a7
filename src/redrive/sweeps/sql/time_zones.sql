-- Whether a policy's SQL depends on the time zone. These statements need no privileges.

-- name: zone_dependencies (postgres)
-- What SQL on :table can reach by :names, directly or through views. The body of a function may read anything.
-- Each of :whole_rows may be read without naming its columns. Operators are found in the text of :sql.
-- Any cast may call any cast function, and an implicit one needs no syntax. Compiled functions are trusted if immutable.
WITH RECURSIVE used (catalog, object, part) AS (
    SELECT tableoid, oid, 0 FROM pg_proc WHERE proname = ANY(CAST(:names AS name[]))
    UNION SELECT tableoid, oid, 0 FROM pg_operator WHERE strpos(:sql, oprname) > 0
    UNION SELECT CAST('pg_proc' AS regclass), castfunc, 0 FROM pg_cast WHERE castcontext = 'i' OR :sql ~* '[:]{2}|cast'
    UNION SELECT c.tableoid, c.oid, attnum
    FROM pg_class c LEFT JOIN pg_attribute ON attrelid = c.oid AND attname = ANY(CAST(:names AS name[]))
    WHERE c.oid = to_regclass(:table) OR (:has_subquery AND relname = ANY(CAST(:names AS name[])))
    UNION SELECT refclassid, refobjid, refobjsubid
    FROM used JOIN pg_rewrite r ON catalog = 'pg_class'::regclass AND ev_class = object AND ev_type = '1'
    JOIN pg_depend ON classid = r.tableoid AND objid = r.oid
)
SELECT bool_or(lacks_zone AND attnum = part) AS reads_local_time, bool_or(lacks_zone) AS may_read_local_time,
    bool_or(typcategory IN ('S', 'U')) AS reads_text,
    bool_or(CASE WHEN pronamespace = 'pg_catalog'::regnamespace THEN proname ~ '_to_xml'
        ELSE lanname NOT IN ('c', 'internal') OR provolatile <> 'i' END) AS calls_function,
    bool_or(lacks_zone AND attnum = part AND object <> to_regclass(:table) AND attnum = ANY(partattrs))
        AS reads_partition_key,
    coalesce(string_agg(DISTINCT pg_get_viewdef(object), ' '), '') AS views
FROM used
LEFT JOIN pg_operator o ON (catalog, object) = (o.tableoid, o.oid)
LEFT JOIN (pg_proc p JOIN pg_language l ON l.oid = prolang)
    ON p.oid = CASE WHEN catalog = 'pg_proc'::regclass THEN object ELSE CAST(oprcode AS oid) END
LEFT JOIN pg_class c ON (catalog, object) = (c.tableoid, c.oid)
LEFT JOIN pg_attribute ON attrelid = c.oid
    AND (attnum = part OR (attnum > 0 AND relname = ANY(CAST(:whole_rows AS name[]))))
LEFT JOIN pg_partitioned_table ON partrelid = attrelid
LEFT JOIN pg_type t ON t.oid = atttypid,
LATERAL (SELECT typcategory = 'C' OR typoutput IN ('timestamp_out'::regproc, 'date_out'::regproc, 'time_out'::regproc)
    OR typname ~ '^_(timestamp|date)$|^(ts|date)(multi)?range$') AS kind (lacks_zone)

-- name: view_definitions (sqlite)
SELECT lower(name) AS name, sql FROM sqlite_master WHERE type = 'view'
