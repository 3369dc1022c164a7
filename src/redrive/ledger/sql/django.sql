-- Statements for the connections of a Django project. They do not use the ledger's tables.

-- name: django_reset_session (postgres)
-- DISCARD ALL, except for cached plans and the driver's prepared statements, which are why reuse is fast, and for the
-- time zone, which Django would need another round trip to restore.
DO $$
DECLARE
  prepared text;
  time_zone text := pg_catalog.current_setting('TimeZone');
BEGIN
  SET SESSION AUTHORIZATION DEFAULT;
  RESET ROLE;
  RESET ALL;
  PERFORM pg_catalog.set_config('TimeZone', time_zone, false);
  EXECUTE 'CLOSE ALL';
  UNLISTEN *;
  PERFORM pg_advisory_unlock_all();
  DISCARD TEMP;
  DISCARD SEQUENCES;
  FOR prepared IN SELECT name FROM pg_prepared_statements WHERE from_sql LOOP
    EXECUTE 'DEALLOCATE ' || quote_ident(prepared);
  END LOOP;
END
$$

-- name: django_reset_time_zone (postgres)
RESET TimeZone

-- name: django_selected_schema (postgres)
-- The schema of table $1, if the session has chosen it with SET search_path from several schemas that have such a table.
SELECT n.nspname::text
FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
WHERE c.oid = to_regclass($1::text)
  AND EXISTS (SELECT FROM pg_class other WHERE other.relname = c.relname AND other.oid <> c.oid AND other.relkind = c.relkind)
  AND EXISTS (SELECT FROM pg_settings WHERE name = 'search_path' AND setting <> reset_val)
