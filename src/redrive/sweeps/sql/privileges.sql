-- name: missing_grants (postgres)
-- The privileges that the current role lacks for :needs, a JSON array, and the role's name. Without columns, a privilege
-- on any column is enough. Tables are looked up in pg_class because a cast to regclass fails without USAGE on the schema.
SELECT needed.privilege, quote_ident(current_user), need.purpose
FROM json_to_recordset(CAST(:needs AS json))
    AS need (number integer, schema_name name, table_name name, privilege text, columns text[], purpose text)
JOIN pg_class AS class ON relname = need.table_name
JOIN pg_namespace AS space ON space.oid = relnamespace
CROSS JOIN LATERAL (VALUES
    (1, format('USAGE ON SCHEMA %I', nspname), has_schema_privilege(space.oid, 'USAGE')),
    (
        2,
        format('%s ON %I.%I', need.privilege, nspname, relname),
        CASE
            WHEN need.privilege = 'DELETE' THEN has_table_privilege(class.oid, need.privilege)
            ELSE has_any_column_privilege(class.oid, need.privilege) AND NOT EXISTS (
                SELECT FROM pg_attribute
                WHERE attrelid = class.oid AND attname = ANY (need.columns)
                    AND NOT has_column_privilege(class.oid, attnum, need.privilege))
        END
    )
) AS needed (number, privilege, granted)
WHERE NOT granted AND coalesce(
    nspname = need.schema_name,
    class.oid = to_regclass(quote_ident(relname)),
    nspname IN ({search_path}))
ORDER BY need.number, needed.number

-- name: can_lock_rows (postgres)
-- Whether the role can lock rows of each of the qualified :tables, and select them by the matching one of :columns.
SELECT bool_and(
    has_schema_privilege(space.oid, 'USAGE') AND has_any_column_privilege(class.oid, 'UPDATE')
    AND has_column_privilege(class.oid, column_name, 'SELECT') AND NOT row_security_active(class.oid))
FROM pg_class AS class
JOIN pg_namespace AS space ON space.oid = relnamespace
JOIN unnest(CAST(:tables AS text[]), CAST(:columns AS text[])) AS need (table_name, column_name)
    ON table_name = nspname || '.' || relname

-- name: search_path (postgres)
-- A fragment: the schemas in the search_path setting. Unlike current_schemas, it includes those without USAGE.
-- As in PostgreSQL's SplitIdentifierString, a quoted name may contain commas and doubled quotes, other names fold to
-- lower case in ASCII, and long names are truncated. Only a whole name can stand for the role.
SELECT CAST(CASE parsed WHEN '$user' THEN current_user ELSE CAST(parsed AS name) END AS text)
FROM regexp_matches(current_setting('search_path'), E'"((?:[^"]|"")*)"|([^", \t\n\r\f][^, \t\n\r\f]*)', 'g') AS entry,
    coalesce(replace(entry[1], '""', '"'), lower(entry[2] COLLATE "C")) AS parsed

-- name: denied_schema (postgres)
-- A schema without USAGE that hides redrive's tables from the role, or leaves it without any schema.
SELECT quote_ident(nspname) AS schema, quote_ident(current_user) AS role, nspname <> name AS is_ours
FROM ({search_path}) AS path (name)
JOIN pg_namespace AS space ON nspname = name OR quote_ident(nspname) = {own_schema}
WHERE NOT has_schema_privilege(space.oid, 'USAGE') AND (
    current_schema() IS NULL
    OR nspname <> name AND name = ANY (current_schemas(false))
    OR to_regclass('redrive_sweep') IS NULL AND nspname = name AND name = (
        SELECT first FROM ({search_path}) AS path (first) WHERE to_regnamespace(quote_ident(first)) IS NOT NULL LIMIT 1))
ORDER BY is_ours
