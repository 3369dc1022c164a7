-- breaking
-- The cutover: no earlier release can use the ledger after it. Unlike later breaking migrations, it does not wait for
-- --finish. It drops the objects that let earlier releases run beside newer ones. Only their ledgers have all of these.
-- The functions that have a successor are dropped once that is installed: see migration_replace_old_functions.

DROP TRIGGER IF EXISTS ledger_feature_batches ON {schema}.batch;
DROP TRIGGER IF EXISTS ledger_feature_raw_bodies ON {schema}.delivery;
DROP TRIGGER IF EXISTS ledger_feature_routed_messages ON {schema}.delivery;
DROP TRIGGER IF EXISTS ledger_feature_type_tags ON {schema}.delivery;
DROP TRIGGER IF EXISTS ledger_feature_channels ON {schema}.destination;
DROP TRIGGER IF EXISTS ledger_feature_endpoints ON {schema}.destination;
DROP TRIGGER IF EXISTS ledger_feature_internal_destinations ON {schema}.destination;
DROP TRIGGER IF EXISTS ledger_feature_signatures ON {schema}.destination;
DROP TRIGGER IF EXISTS ledger_feature_addressed_events ON {schema}.event;
DROP TRIGGER IF EXISTS ledger_feature_delayed_events ON {schema}.event;
DROP TRIGGER IF EXISTS ledger_feature_versioned_events ON {schema}.event;
DROP TRIGGER IF EXISTS ledger_feature_imports ON {schema}.foreign_queue;
DROP TRIGGER IF EXISTS ledger_feature_checkpoints ON {schema}.job_checkpoint;
DROP TRIGGER IF EXISTS ledger_feature_job_options ON {schema}.job_options;
DROP TRIGGER IF EXISTS ledger_feature_pools ON {schema}.job_options;
DROP TRIGGER IF EXISTS ledger_feature_ordering ON {schema}.order_member;
DROP TRIGGER IF EXISTS ledger_feature_count_throttled ON {schema}.policy;
DROP TRIGGER IF EXISTS ledger_feature_message_copies ON {schema}.redrive;
DROP TRIGGER IF EXISTS ledger_feature_resends ON {schema}.redrive;
DROP TRIGGER IF EXISTS ledger_feature_event_schedules ON {schema}.tenant_schedule;
DROP TRIGGER IF EXISTS ledger_feature_tenant_schedules ON {schema}.tenant_schedule;
DROP TRIGGER IF EXISTS ledger_feature_version_schemas ON {schema}.version_schema;
DROP TRIGGER IF EXISTS worker_release_required ON {schema}.worker;
DROP TRIGGER IF EXISTS resend_refuses_private_type ON {schema}.transition;
DROP TABLE IF EXISTS {schema}.ledger_feature;

DROP FUNCTION IF EXISTS {schema}.record_feature, {schema}.insert_feature, {schema}.require_release, {schema}.release_rank,
  {schema}.refuse_private_backfill, {schema}.publish_0, {schema}.publish_0_7, {schema}.publish_0_9,
  {schema}.reserve_without_1, {schema}.ready_routes_1;

-- delivery_state_scheduled and delivery_state_claimable have replaced these indexes.
LOCK TABLE {schema}.delivery_state;
DROP INDEX {schema}.delivery_state_asleep, {schema}.delivery_state_due;
