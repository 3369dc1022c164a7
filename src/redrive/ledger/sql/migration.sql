-- Creating and migrating a ledger.

-- name: migration_state (postgres)
-- Whether the schema exists, this user's privileges, whether it contains objects, and whether it is a ledger.
-- $1 the schema
SELECT n.oid IS NOT NULL,
       has_database_privilege(current_database(), 'CREATE'),
       coalesce(has_schema_privilege(n.oid, 'USAGE'), false),
       coalesce(has_schema_privilege(n.oid, 'CREATE'), false),
       EXISTS (SELECT FROM pg_class c WHERE c.relnamespace = n.oid)
         OR EXISTS (SELECT FROM pg_proc p WHERE p.pronamespace = n.oid)
         OR EXISTS (SELECT FROM pg_type t WHERE t.typnamespace = n.oid),
       (SELECT count(*) = 7 FROM pg_class c JOIN pg_attribute a ON a.attrelid = c.oid
        WHERE c.relnamespace = n.oid AND c.relkind = 'r' AND NOT a.attisdropped
          AND (c.relname = 'schema_migration' AND a.attname IN ('version', 'name', 'digest', 'breaking', 'applied_at')
               OR c.relname = 'ledger' AND a.attname IN ('environment', 'created_at')))
FROM (SELECT $1::text AS name) wanted LEFT JOIN pg_namespace n ON n.nspname = wanted.name

-- name: migration_server (postgres)
-- Server and session properties checked before migrating.
SELECT current_setting('server_version_num')::int, current_setting('server_version'), pg_backend_pid(),
       current_setting('server_encoding'), pg_is_in_recovery(), current_database()::text, current_user::text

-- name: migration_indexes (postgres)
-- The ledger's indexes. An index is invalid while it is built concurrently, and after that build was interrupted.
SELECT c.relname::text, i.indisvalid FROM pg_index i JOIN pg_class c ON c.oid = i.indexrelid
WHERE c.relnamespace = to_regnamespace('{schema}')

-- name: migration_publications (postgres)
-- The publications that include a ledger table, or every table of the database.
SELECT pubname::text FROM pg_publication WHERE puballtables
UNION SELECT pubname::text FROM pg_publication_tables WHERE schemaname = '{schema}'

-- name: migration_schema_publications (postgres)
-- The publications that include every table of the schema. Requires PostgreSQL 15.
SELECT pubname::text FROM pg_publication p JOIN pg_publication_namespace n ON n.pnpubid = p.oid
WHERE n.pnnspid = to_regnamespace('{schema}')

-- name: migration_blockers (postgres)
-- The sessions that block a session. A null PID is a prepared transaction. $1 PID of the blocked session
SELECT nullif(b.pid, 0), a.usename::text, a.application_name, a.state,
       extract(epoch FROM clock_timestamp() - a.xact_start)::bigint
FROM unnest(pg_blocking_pids($1)) AS b (pid) LEFT JOIN pg_stat_activity a ON a.pid = b.pid

-- name: migration_schema (postgres)
CREATE SCHEMA {schema}

-- name: migration_table (postgres)
CREATE TABLE {schema}.schema_migration (
  version    integer NOT NULL PRIMARY KEY,
  name       text    NOT NULL,
  digest     text    NOT NULL,
  breaking   boolean NOT NULL,
  applied_at bigint  NOT NULL
)

-- name: migration_table (sqlite)
CREATE TABLE IF NOT EXISTS schema_migration (
  version    INTEGER NOT NULL PRIMARY KEY,
  name       TEXT    NOT NULL,
  digest     TEXT    NOT NULL,
  breaking   INTEGER NOT NULL,
  applied_at INTEGER NOT NULL
) STRICT

-- name: migration_digests
SELECT version, name, digest FROM {schema}.schema_migration

-- name: migration_version
SELECT coalesce(max(version), 0) FROM {schema}.schema_migration

-- name: migration_breaking
-- The first applied breaking migration after version $1.
SELECT min(version) FROM {schema}.schema_migration WHERE version > $1 AND breaking

-- name: migration_running
-- The ledger's environment, and the first applied breaking migration after version $1.
SELECT (SELECT environment FROM {schema}.ledger), min(version)
FROM {schema}.schema_migration WHERE version > $1 AND breaking

-- name: migration_workers
-- Workers with a recent heartbeat that have not stopped. $1 since
SELECT host, pid, version FROM {schema}.worker WHERE stopped_at IS NULL AND seen_at >= $1 ORDER BY host, pid

-- name: migration_insert (postgres)
-- $5 applied_at, or null for now
INSERT INTO {schema}.schema_migration (version, name, digest, breaking, applied_at)
VALUES ($1, $2, $3, $4, coalesce($5, (SELECT {schema}.clock_us())))

-- name: migration_insert (sqlite)
INSERT INTO schema_migration (version, name, digest, breaking, applied_at) VALUES (?1, ?2, ?3, ?4, ?5)

-- name: functions_there (postgres)
SELECT DISTINCT proname::text FROM pg_proc WHERE pronamespace = '{schema}'::regnamespace

-- name: migration_functions (postgres)
-- Record the installed functions in row 0. $1 release $2 digest $3 applied_at, or null for now
INSERT INTO {schema}.schema_migration (version, name, digest, breaking, applied_at)
VALUES (0, $1, $2, false, coalesce($3, (SELECT {schema}.clock_us())))
ON CONFLICT (version) DO UPDATE
SET name = excluded.name, digest = excluded.digest, applied_at = excluded.applied_at

-- name: migration_functions_claim (postgres)
-- Change the release in row 0 from $2 to $1. $3 applied_at, or null for now
UPDATE {schema}.schema_migration SET name = $1, applied_at = coalesce($3, (SELECT {schema}.clock_us()))
WHERE version = 0 AND name = $2

-- name: ledger_insert (postgres)
-- $1 environment $2 created_at, or null for now
INSERT INTO {schema}.ledger (environment, created_at) VALUES ($1, coalesce($2, (SELECT {schema}.clock_us())))

-- name: ledger_insert (sqlite)
INSERT INTO ledger (one, environment, created_at, id) VALUES (1, ?1, ?2, lower(hex(randomblob(16))))

-- name: clock_insert (sqlite)
INSERT INTO ledger_time (one, now) VALUES (1, ?1)

-- name: schema_names (sqlite)
SELECT type, name FROM sqlite_schema WHERE name NOT LIKE 'sqlite\_%' ESCAPE '\'

-- name: table_check (sqlite)
-- $1 the table
SELECT quick_check FROM pragma_quick_check(?1)

-- name: migration_columns (sqlite)
-- The columns of schema_migration, to distinguish it from an application's table of the same name.
SELECT name FROM pragma_table_info('schema_migration')

-- name: table_drop (sqlite)
DROP TABLE {table}

-- name: schema_drop (postgres)
DROP SCHEMA {schema} CASCADE

-- name: migration_django_tables (postgres)
-- Django's record of its migrations, in any schema, because each tenant can have its own.
SELECT 1 FROM pg_tables WHERE tablename = 'django_migrations' LIMIT 1
