-- The columns that may be references, and the definitions through which a condition reads other tables.

-- name: neighbouring_columns (postgres)
-- The columns of the tables in the schema of :name, and on the search path if that schema is on it.
SELECT CAST(CAST(c.oid AS regclass) AS text) AS table_name, attname AS name,
    CASE WHEN typcategory = 'N' THEN 'number' WHEN typcategory = 'S' THEN 'text' ELSE CAST(typoutput AS text) END AS family
FROM pg_class own
JOIN pg_class c ON c.relnamespace = own.relnamespace OR (pg_table_is_visible(own.oid) AND c.relnamespace IN (
    SELECT oid FROM pg_namespace WHERE nspname = ANY(current_schemas(false))
))
JOIN pg_attribute ON attrelid = c.oid AND attnum > 0 AND NOT attisdropped
JOIN pg_type t ON t.oid = atttypid
WHERE own.oid = to_regclass(:name) AND c.relkind IN ('r', 'p') AND NOT c.relispartition
ORDER BY 1, attnum

-- name: neighbouring_columns (sqlite)
SELECT stored.name AS table_name, info.name,
    CASE WHEN info.type = '' THEN NULL
        WHEN info.type LIKE '%int%' OR info.type LIKE 'numeric%' OR info.type LIKE 'decimal%' OR info.type LIKE '%serial'
        THEN 'number' ELSE 'text' END AS family
FROM sqlite_master AS stored, pragma_table_info(stored.name) AS info
WHERE stored.type = 'table' AND stored.rootpage > 0
ORDER BY 1, info.cid

-- name: definitions (postgres)
-- The source of the application's functions and views whose names, in lower case, are among :names.
SELECT pg_get_functiondef(p.oid) FROM pg_proc p JOIN pg_language l ON l.oid = prolang
WHERE lower(proname) = ANY(CAST(:names AS text[])) AND prokind = 'f' AND lanname NOT IN ('c', 'internal')
    AND pronamespace <> CAST('pg_catalog' AS regnamespace)
UNION SELECT pg_get_viewdef(oid) FROM pg_class
WHERE lower(relname) = ANY(CAST(:names AS text[])) AND relkind IN ('v', 'm')
    AND relnamespace NOT IN (CAST('pg_catalog' AS regnamespace), CAST('information_schema' AS regnamespace))

-- name: root_pages (sqlite)
SELECT rootpage, tbl_name FROM sqlite_master WHERE rootpage > 0

-- name: expression_query
-- The line break ends a comment at the end of the expression.
SELECT ({expression}
) FROM {table}
