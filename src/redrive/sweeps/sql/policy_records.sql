-- The installed policies, and the tables that their names resolve to.

-- name: create_policy (postgres)
-- `relations` follow the tables through renames. A regclass would keep a dump that omits one of them from restoring.
-- Existing workers need no new grant.
CREATE TABLE <schema>.redrive_policy (
    policy text NOT NULL,
    table_name text NOT NULL,
    definition text NOT NULL,
    relations oid[] NOT NULL,
    id uuid PRIMARY KEY DEFAULT gen_random_uuid(),
    origin text
);
GRANT SELECT ON <schema>.redrive_policy TO PUBLIC;

-- name: create_policy (sqlite)
CREATE TABLE redrive_policy (
    policy TEXT NOT NULL,
    table_name TEXT NOT NULL,
    definition TEXT NOT NULL,
    relations TEXT NOT NULL,
    origin TEXT,
    PRIMARY KEY (policy, table_name)
);

-- name: upgrade_policy (postgres)
ALTER TABLE <table> ALTER relations TYPE oid[]

-- name: policy_relations (postgres)
-- The OID of each table in a JSON array of qualified names, or NULL if there is no such table.
ARRAY(
    SELECT (SELECT pg_class.oid FROM pg_class JOIN pg_namespace AS space ON space.oid = relnamespace
            WHERE nspname = split_part(name, '.', 1) AND relname = split_part(name, '.', 2))
    FROM json_array_elements_text(<names>) WITH ORDINALITY AS recorded (name, place) ORDER BY place)

-- name: policy_relations (sqlite)
'{}'

-- name: policy_origin (postgres)
-- The tableoid and xmin of the row that is being written. A physical copy keeps both, as it keeps the OIDs in
-- `relations`. Restoring a dump changes them.
concat(CAST(CAST(<table> AS regclass) AS oid), ':', CAST(pg_current_xact_id() AS xid))

-- name: policy_origin (sqlite)
''

-- name: policy_records (postgres)
-- A template. A current name is NULL if the table was dropped, and empty if the table is not tracked. A table that
-- 0.7.0 created has regclass values, and no column `origin`.
SELECT definition, is_original, ARRAY(
    SELECT CASE WHEN relation IS NULL OR NOT (is_original OR pg_typeof(relation) = CAST('regclass' AS regtype)) THEN ''
        ELSE (SELECT nspname || '.' || relname FROM pg_class JOIN pg_namespace AS space ON space.oid = relnamespace
              WHERE pg_class.oid = relation) END
    FROM unnest(relations) WITH ORDINALITY AS recorded (relation, place) ORDER BY place) AS current_names
FROM {table} AS stored, LATERAL (
    SELECT to_jsonb(stored) ->> 'origin' IS NOT DISTINCT FROM concat(stored.tableoid, ':', stored.xmin)
) AS checked (is_original)

-- name: policy_records (sqlite)
SELECT definition, true AS is_original, NULL AS current_names FROM {table}

-- name: policy_tables (postgres)
-- The readable redrive_policy tables of all installations in the database.
SELECT CAST(CAST(oid AS regclass) AS text) FROM pg_class
WHERE relname = 'redrive_policy' AND has_schema_privilege(relnamespace, 'USAGE') AND has_table_privilege(oid, 'SELECT')

-- name: relations (postgres)
SELECT nspname AS schema, relname AS name, pg_table_is_visible(pg_class.oid) AS is_visible, relkind = 'v' AS is_view,
    has_table_privilege(pg_class.oid, 'SELECT') AS can_read_all_columns, relpages AS pages
FROM pg_class JOIN pg_namespace AS space ON space.oid = relnamespace
WHERE relkind IN ('r', 'p', 'f', 'v', 'm') AND nspname NOT IN ('pg_catalog', 'information_schema')

-- name: search_path_schemas (postgres)
-- The default path begins with the role's name, which usually is no schema. Nor is a misquoted placeholder for that
-- name, such as Supabase's "\$user".
SELECT name, name <> current_user AND name !~ '^[^a-zA-Z0-9]*[$]user[^a-zA-Z0-9]*$'
        AND to_regnamespace(quote_ident(name)) IS NULL AS is_missing,
    to_regnamespace({own_schema}) IS NOT NULL AS has_installation
FROM ({search_path}) AS path (name) WHERE name NOT IN ('', 'pg_temp')
