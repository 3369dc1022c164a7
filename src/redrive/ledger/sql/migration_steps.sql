-- The parts of a PostgreSQL migration step. Parameters are replaced with literals, so that `redrive ledger migrate` and
-- its printed script run the same text.

-- name: migration_settings (postgres)
-- Settings for a migration transaction. $1 lock timeout, in milliseconds unless it has a unit
SELECT set_config('lock_timeout', $1::text, true), set_config('statement_timeout', '0', true),
       set_config('search_path', 'pg_catalog', true), set_config('client_min_messages', 'warning', true),
       (SELECT set_config(name, '0', true) FROM pg_settings WHERE name = 'transaction_timeout')  -- PostgreSQL 17

-- name: migration_guard (postgres)
-- Wait for a concurrent migration, then require the state for which this step was planned. Every release uses this
-- lock key. $1 the last migration that has run, or 0 for a new ledger $2 the indexes built for it, as an array literal
DO $$
DECLARE
  reached integer := 0;
BEGIN
  PERFORM pg_advisory_xact_lock(hashtextextended('redrive.migrate.{schema}', 0));
  IF EXISTS (SELECT FROM pg_tables WHERE schemaname = '{schema}' AND tablename = 'schema_migration') THEN
    SELECT max(abs(version)) INTO reached FROM {schema}.schema_migration;
  END IF;
  IF reached <> $1 OR EXISTS (
    SELECT FROM unnest($2::text[]) AS name
    WHERE NOT EXISTS (SELECT FROM pg_index WHERE indexrelid = to_regclass('{schema}.' || name) AND indisvalid)
  ) THEN
    RAISE serialization_failure USING MESSAGE = 'the ledger is not in the state for which this step was planned',
      HINT = 'Print the script again. It will contain only the remaining steps.';
  END IF;
EXCEPTION WHEN lock_not_available THEN
  RAISE object_in_use USING MESSAGE = 'another migration of this ledger is running';
END
$$

-- name: migration_require_stopped_workers (postgres)
-- $1 now, or null $2 the microseconds for which a heartbeat counts as live
DO $$
DECLARE
  workers constant text := (
    SELECT string_agg(format('%s (pid %s, redrive %s)', host, pid, version), ', ') FROM {schema}.worker
    WHERE stopped_at IS NULL AND seen_at >= coalesce($1::bigint, {schema}.clock_us()) - $2);
BEGIN
  IF workers IS NOT NULL THEN
    RAISE serialization_failure USING MESSAGE = 'cannot migrate while workers of an earlier release are running: ' || workers,
      HINT = 'Stop every process that uses this ledger, then print the script again.';
  END IF;
END
$$

-- name: migration_replace_old_functions (postgres)
-- Before the cutover, function names ended in a version number, and publish() had fewer parameters. Give each current
-- function the grants of its newest predecessor, and drop the predecessors.
DO $$
DECLARE
  space constant oid := '{schema}'::regnamespace;
  renamed constant jsonb := '{
    "close_1": "close_attempts", "close_2": "close_attempts", "gates_of_1": "named_gates_of", "wake_1": "wake_due",
    "extend_1": "extend_leases", "extend_2": "extend_leases", "extend_3": "extend_leases",
    "publish_1": "publish_events", "publish_2": "publish_events", "ceilings_1": "has_ceilings",
    "hand_over_1": "hand_over_turns", "advance_turns_1": "review_turns", "event_options_1": "webhook_options"}';
  pair record;
  command text;
BEGIN
  FOR pair IN
    SELECT p.oid::regprocedure AS predecessor, s.oid::regprocedure AS successor, s.proowner AS new_owner,
           coalesce(p.proacl, acldefault('f', p.proowner)) AS old_acl,
           coalesce(s.proacl, acldefault('f', s.proowner)) AS new_acl,
           p.proname = max(p.proname::text) OVER (PARTITION BY s.oid) AS is_newest
    FROM pg_proc p JOIN pg_proc s
      ON s.proname = coalesce(renamed ->> p.proname::text, regexp_replace(p.proname, '_[1-4]$', ''))
    WHERE p.pronamespace = space AND s.pronamespace = space
      AND (p.proname <> s.proname OR (p.proname = 'publish' AND p.pronargs IN (9, 13, 16) AND s.pronargs > 16))
  LOOP
    FOR command IN
      SELECT format(change.template, pair.successor, coalesce(nullif(a.grantee, 0)::regrole::text, 'PUBLIC'),
                    CASE WHEN a.is_grantable THEN 'WITH GRANT OPTION' END)
      FROM (VALUES (1, 'REVOKE ALL ON FUNCTION %s FROM %s', pair.new_acl, pair.old_acl),
                   (2, 'GRANT EXECUTE ON FUNCTION %s TO %s %s', pair.old_acl, pair.new_acl)) change (step, template, acl, other),
           unnest(change.acl) entry (item), aclexplode(ARRAY[entry.item]) a
      WHERE pair.is_newest AND NOT entry.item = ANY (change.other) AND a.grantee <> pair.new_owner
      ORDER BY change.step
    LOOP
      EXECUTE command;
    END LOOP;
    EXECUTE format('DROP FUNCTION %s', pair.predecessor);
  END LOOP;
  -- These have no single successor. Only other functions called them.
  DROP FUNCTION IF EXISTS {schema}.canonical_value, {schema}.without_nul, {schema}.check_size,
    {schema}.explain_unsent;
END
$$

-- name: migration_assume_owner (postgres)
-- Create objects as the ledger's owner, so that they belong to that role and get its default privileges when an
-- administrator migrates. Keep the current role if the owner could not migrate, or if the application's roles depend on
-- the current role's default privileges.
DO $$
DECLARE
  space constant oid := '{schema}'::regnamespace;
  owners constant oid[] := ARRAY(SELECT relowner FROM pg_class WHERE relnamespace = space
                                 UNION SELECT proowner FROM pg_proc WHERE pronamespace = space);
  ledger_owner constant oid := coalesce(owners[1], (SELECT nspowner FROM pg_namespace WHERE oid = space));
  grantors constant name[] := ARRAY(SELECT pg_get_userbyid(defaclrole) FROM pg_default_acl
                                    WHERE defaclnamespace IN (0, space) AND defaclobjtype = 'r');
  owner_name constant name := pg_get_userbyid(ledger_owner);
BEGIN
  IF cardinality(owners) <= 1 AND NOT starts_with(owner_name, 'pg_') AND pg_has_role(ledger_owner, 'USAGE')
     AND has_schema_privilege(ledger_owner, space, 'CREATE')
     AND (owner_name = ANY (grantors) OR current_user <> ALL (grantors)) THEN
    PERFORM set_config('role', owner_name, true);
  END IF;
EXCEPTION WHEN insufficient_privilege THEN
  NULL;  -- Since PostgreSQL 16, a member of a role can be denied SET ROLE.
END
$$

-- name: migration_lock_tables (postgres)
-- Lock tables without ever being the cause of a deadlock: queue briefly for one table, and never queue while holding
-- a lock that the application needs. After a failure, release everything and try again.
-- $1 the tables, as an array literal $2 seconds after which to give up
DO $$
DECLARE
  tables regclass[] := $1;
  deadline constant timestamptz := clock_timestamp() + $2::interval;
  deadlock_ms constant integer := (SELECT setting FROM pg_settings WHERE name = 'deadlock_timeout');
  this_database constant oid := (SELECT oid FROM pg_database WHERE datname = current_database());
  report_at timestamptz := clock_timestamp();
  failures integer := 0;
  wait_ms integer;
  poll_until timestamptz;
  target regclass;
  holders text[];
  blockers text;
  reason text;
BEGIN
  LOOP
    -- Queries wait behind a queued request, so start at 100 ms and double only if transactions keep outlasting it.
    wait_ms := least(100 << least(failures / 3, 3), ceil(0.8 * deadlock_ms));
    BEGIN
      -- This mode does not conflict with reads or writes. Autovacuum gives way to it after deadlock_timeout.
      PERFORM set_config('lock_timeout', (deadlock_ms + 1000)::text, true);
      FOREACH target IN ARRAY tables LOOP
        EXECUTE format('LOCK TABLE %s IN SHARE UPDATE EXCLUSIVE MODE', target);
      END LOOP;
      PERFORM set_config('lock_timeout', wait_ms::text, true);
      target := tables[1];
      EXECUTE format('LOCK TABLE %s', target);
      poll_until := clock_timestamp() + interval '50 ms';
      FOREACH target IN ARRAY tables[2:] LOOP
        LOOP
          BEGIN
            EXECUTE format('LOCK TABLE %s NOWAIT', target);
            EXIT;
          EXCEPTION WHEN lock_not_available THEN
            IF clock_timestamp() > poll_until THEN
              RAISE;
            END IF;
            PERFORM pg_sleep(0.002);
          END;
        END LOOP;
      END LOOP;
      RETURN;
    EXCEPTION WHEN lock_not_available OR deadlock_detected THEN
      failures := failures + 1;
      tables := target || array_remove(tables, target);
    END;
    -- Let the application catch up, and do not queue again behind a transaction that is known to be long.
    holders := ARRAY(SELECT virtualtransaction FROM pg_locks
                     WHERE database = this_database AND relation = target AND granted);
    LOOP
      PERFORM pg_sleep(0.005 * wait_ms), pg_stat_clear_snapshot();
      SELECT string_agg(DISTINCT CASE WHEN l.pid IS NULL THEN 'a prepared transaction'
                        ELSE format('process %s (user %L, application %L)', l.pid, a.usename, a.application_name) END, ', ')
      INTO blockers FROM pg_locks l LEFT JOIN pg_stat_activity a ON a.pid = l.pid
      WHERE l.database = this_database AND l.relation = target AND l.virtualtransaction = ANY (holders);
      reason := format('waiting for a lock on %s; it is held by %s', target, coalesce(blockers, 'overlapping transactions'));
      IF clock_timestamp() > deadline THEN
        RAISE SQLSTATE 'RD020' USING MESSAGE = reason;
      ELSIF clock_timestamp() > report_at THEN
        RAISE INFO '%', reason;
        report_at := clock_timestamp() + interval '5 s';
      END IF;
      EXIT WHEN blockers IS NULL;
    END LOOP;
  END LOOP;
END
$$

-- name: migration_remember_relations (postgres)
-- Store the tables and sequences whose grants migration_copy_grants copies. $1 tables to omit, as an array literal
SELECT set_config('redrive.relations', coalesce(array_agg(oid), '{}')::text, true) IS NULL FROM pg_class
WHERE relnamespace = '{schema}'::regnamespace AND relkind IN ('r', 'S') AND relname <> ALL ($1::text::name[])

-- name: migration_copy_grants (postgres)
-- Grant each role the privileges on the new tables that it has on all the stored ones, and likewise for sequences.
-- Workers only read schema_migration. A role that inherits a privilege from a group or PUBLIC gets no grant of its own.
DO $$
DECLARE
  stored constant oid[] := current_setting('redrive.relations');
  granted text[] := '{}';
  new_relation record;
  holder record;
BEGIN
  FOR new_relation IN
    SELECT oid, relkind FROM pg_class
    WHERE relnamespace = '{schema}'::regnamespace AND relkind IN ('r', 'S') AND oid <> ALL (stored)
      AND pg_has_role(relowner, 'USAGE')
  LOOP
    FOR holder IN
      WITH models AS MATERIALIZED (
        SELECT oid, relname FROM pg_class WHERE oid = ANY (stored) AND relkind = new_relation.relkind
      ), holders AS MATERIALIZED (
        SELECT role.*, privilege
        FROM (SELECT oid, quote_ident(rolname) FROM pg_roles UNION ALL VALUES (0, 'PUBLIC')) AS role (oid, name),
             unnest(CASE new_relation.relkind WHEN 'S' THEN ARRAY['SELECT', 'USAGE', 'UPDATE']
                    ELSE ARRAY['SELECT', 'INSERT', 'UPDATE', 'DELETE'] END) AS privilege
        WHERE EXISTS (TABLE models) AND NOT EXISTS (
          SELECT FROM models WHERE (privilege = 'SELECT' OR relname <> 'schema_migration')
            AND NOT CASE new_relation.relkind WHEN 'S' THEN has_sequence_privilege(role.oid, models.oid, privilege)
                    ELSE has_table_privilege(role.oid, models.oid, privilege) END)
      )
      SELECT * FROM holders AS member
      WHERE NOT CASE new_relation.relkind WHEN 'S' THEN has_sequence_privilege(oid, new_relation.oid, privilege)
                ELSE has_table_privilege(oid, new_relation.oid, privilege) END
        AND NOT EXISTS (SELECT FROM holders WHERE privilege = member.privilege AND oid <> member.oid
                          AND (oid = 0 OR pg_has_role(member.oid, oid, 'USAGE')))
      ORDER BY name
    LOOP
      EXECUTE format('GRANT %s ON %s TO %s', holder.privilege, new_relation.oid::regclass, holder.name);
      granted := array_remove(granted, holder.name) || holder.name;
    END LOOP;
  END LOOP;
  IF granted <> '{}' THEN
    RAISE INFO 'granted these roles the privileges on the new tables that they have on all others: %',
      array_to_string(granted, ', ');
  END IF;
END
$$

-- name: migration_confirm (postgres)
-- Turn the provisional records of migrations up to $1 into final ones.
UPDATE {schema}.schema_migration SET version = -version WHERE version BETWEEN -$1::integer AND -1

-- name: migration_label (postgres)
-- Repeat the schema version in a comment, which a dump without rows keeps.
DO $$
BEGIN
  EXECUTE format('COMMENT ON TABLE {schema}.schema_migration IS %L',
                 'redrive schema ' || (SELECT max(version) FROM {schema}.schema_migration));
EXCEPTION WHEN insufficient_privilege THEN
  NULL;  -- Migrating does not otherwise require owning this table.
END
$$

-- name: migration_dumped_version (postgres)
-- The version in migration_label's comment, or null. Returns a row only for a ledger that is empty and expects no rows
-- from a subscription or from a running restore, which adds the primary keys after the rows.
SELECT substring(obj_description(conrelid, 'pg_class') FROM '^redrive schema ([0-9]+)$')::integer
FROM pg_constraint
WHERE conrelid = '{schema}.schema_migration'::regclass AND contype = 'p'
  AND NOT EXISTS (SELECT FROM pg_subscription_rel WHERE srrelid = conrelid)
  AND NOT EXISTS (SELECT FROM {schema}.ledger) AND NOT EXISTS (SELECT FROM {schema}.delivery)

-- name: migration_initial_rows (postgres)
-- The rows that migrations insert into a new ledger.
INSERT INTO {schema}.retention DEFAULT VALUES ON CONFLICT DO NOTHING

-- name: migration_index_settings (postgres)
-- A concurrent build cannot run in a transaction, so these apply to the session. $1 lock timeout in milliseconds
SET statement_timeout = 0; SET lock_timeout = $1;
SELECT set_config(name, '0', false) FROM pg_settings WHERE name = 'transaction_timeout'

-- name: migration_index_settings_reset (postgres)
RESET statement_timeout; RESET lock_timeout;
SELECT set_config(name, reset_val, false) FROM pg_settings WHERE name = 'transaction_timeout'

-- name: migration_index_drop (postgres)
DROP INDEX CONCURRENTLY IF EXISTS {schema}.{index}

-- name: migration_exclusive (postgres)
-- Try to become the only process that runs the steps of an upgrade, until this transaction ends.
SELECT pg_try_advisory_xact_lock(hashtextextended('redrive.upgrade.{schema}', 0)),
       set_config('idle_in_transaction_session_timeout', '0', true),
       (SELECT set_config(name, '0', true) FROM pg_settings WHERE name = 'transaction_timeout')

-- name: migration_forget_parked_flows (postgres)
DELETE FROM {schema}.parked_flow

-- name: migration_record_parked_flows (postgres)
-- Record every flow that has parked deliveries, so that the next claims check its limits. $1 now, or null
INSERT INTO {schema}.parked_flow (flow, lane, route, share, awaits, check_at)
SELECT h.flow # h.route # h.share, h.lane, h.route, h.share, 1, coalesce($1::bigint, {schema}.clock_us())
FROM {schema}.parked_heads(-1, 0, 0, 0, NULL) h
