-- Statements that identify the trigger that rejected a row.

-- name: application_triggers (postgres)
-- Each trigger with its table and the name of its function.
SELECT tgname AS name, relname AS table_name, proname AS source
FROM pg_trigger JOIN pg_class ON pg_class.oid = tgrelid JOIN pg_proc ON pg_proc.oid = tgfoid
WHERE NOT tgisinternal AND tgenabled <> 'D'
ORDER BY relname, tgname

-- name: application_triggers (sqlite)
-- Each trigger that can raise an error, with its table and definition.
SELECT name, tbl_name AS table_name, sql AS source FROM sqlite_master
WHERE type = 'trigger' AND sql LIKE '%raise%'
ORDER BY tbl_name, name
