-- The installed policies, and the tables that their names resolve to.

-- name: create_policy (postgres)
-- A regclass follows its table through renames, dumps and upgrades. Existing workers need no new grant.
CREATE TABLE <schema>.redrive_policy (
    policy text NOT NULL,
    table_name text NOT NULL,
    definition text NOT NULL,
    relations regclass[] NOT NULL,
    id uuid PRIMARY KEY DEFAULT gen_random_uuid()
);
GRANT SELECT ON <schema>.redrive_policy TO PUBLIC;

-- name: create_policy (sqlite)
CREATE TABLE redrive_policy (
    policy TEXT NOT NULL,
    table_name TEXT NOT NULL,
    definition TEXT NOT NULL,
    relations TEXT NOT NULL,
    PRIMARY KEY (policy, table_name)
);

-- name: policy_records (postgres)
-- A template. The current name of a dropped table is NULL.
SELECT definition, ARRAY(
    SELECT (SELECT nspname || '.' || relname FROM pg_class JOIN pg_namespace AS space ON space.oid = relnamespace
            WHERE pg_class.oid = relation)
    FROM unnest(relations) WITH ORDINALITY AS recorded (relation, place) ORDER BY place) AS current_names
FROM {table}

-- name: policy_records (sqlite)
SELECT definition, NULL AS current_names FROM {table}

-- name: policy_tables (postgres)
-- The readable redrive_policy tables of all installations in the database.
SELECT CAST(CAST(oid AS regclass) AS text) FROM pg_class
WHERE relname = 'redrive_policy' AND has_schema_privilege(relnamespace, 'USAGE') AND has_table_privilege(oid, 'SELECT')

-- name: relations (postgres)
SELECT nspname AS schema, relname AS name, pg_table_is_visible(pg_class.oid) AS is_visible, relkind = 'v' AS is_view
FROM pg_class JOIN pg_namespace AS space ON space.oid = relnamespace
WHERE relkind IN ('r', 'p', 'f', 'v', 'm') AND nspname NOT IN ('pg_catalog', 'information_schema')

-- name: search_path_schemas (postgres)
-- The default path begins with the role's name, which usually is no schema.
SELECT name, name <> current_user AND to_regnamespace(quote_ident(name)) IS NULL AS is_missing,
    to_regnamespace({own_schema}) IS NOT NULL AS has_installation
FROM ({search_path}) AS path (name) WHERE name NOT IN ('', 'pg_temp')
