-- name: missing_grants (postgres)
-- The privileges that the current role lacks to use a table, and the role's name. Without :columns, a privilege on any
-- column is enough. The table is looked up in pg_class because a cast to regclass fails without USAGE on its schema.
SELECT needed.privilege, quote_ident(current_user)
FROM pg_class AS class
JOIN pg_namespace AS space ON space.oid = relnamespace
CROSS JOIN LATERAL (VALUES
    (format('USAGE ON SCHEMA %I', nspname), has_schema_privilege(space.oid, 'USAGE')),
    (
        format('%s ON %I.%I', CAST(:privilege AS text), nspname, relname),
        CASE
            WHEN :privilege = 'DELETE' THEN has_table_privilege(class.oid, :privilege)
            ELSE has_any_column_privilege(class.oid, :privilege) AND NOT EXISTS (
                SELECT FROM pg_attribute
                WHERE attrelid = class.oid AND attname = ANY (CAST(:columns AS text[]))
                    AND NOT has_column_privilege(class.oid, attnum, :privilege))
        END
    )
) AS needed (privilege, granted)
WHERE relname = :table AND coalesce(nspname = :schema, pg_table_is_visible(class.oid)) AND NOT granted
