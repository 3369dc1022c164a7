-- breaking
-- The cutover: no earlier release can use the ledger after it. Unlike later breaking migrations, it does not wait for
-- --finish. It drops the objects that let earlier releases run beside newer ones. Only their ledgers have all of these.

DROP TRIGGER IF EXISTS ledger_feature_addressed_events;
DROP TRIGGER IF EXISTS ledger_feature_batches;
DROP TRIGGER IF EXISTS ledger_feature_channels;
DROP TRIGGER IF EXISTS ledger_feature_channels_update;
DROP TRIGGER IF EXISTS ledger_feature_checkpoints;
DROP TRIGGER IF EXISTS ledger_feature_count_throttled;
DROP TRIGGER IF EXISTS ledger_feature_delayed_events;
DROP TRIGGER IF EXISTS ledger_feature_endpoints;
DROP TRIGGER IF EXISTS ledger_feature_endpoints_update;
DROP TRIGGER IF EXISTS ledger_feature_event_schedules;
DROP TRIGGER IF EXISTS ledger_feature_event_schedules_update;
DROP TRIGGER IF EXISTS ledger_feature_imports;
DROP TRIGGER IF EXISTS ledger_feature_internal_destinations;
DROP TRIGGER IF EXISTS ledger_feature_job_options;
DROP TRIGGER IF EXISTS ledger_feature_message_copies;
DROP TRIGGER IF EXISTS ledger_feature_ordering;
DROP TRIGGER IF EXISTS ledger_feature_pools;
DROP TRIGGER IF EXISTS ledger_feature_raw_bodies;
DROP TRIGGER IF EXISTS ledger_feature_resends;
DROP TRIGGER IF EXISTS ledger_feature_routed_messages;
DROP TRIGGER IF EXISTS ledger_feature_signatures;
DROP TRIGGER IF EXISTS ledger_feature_signatures_update;
DROP TRIGGER IF EXISTS ledger_feature_tenant_schedules;
DROP TRIGGER IF EXISTS ledger_feature_type_tags;
DROP TRIGGER IF EXISTS ledger_feature_version_schemas;
DROP TRIGGER IF EXISTS ledger_feature_versioned_events;
DROP TRIGGER IF EXISTS worker_release_required;
DROP TRIGGER IF EXISTS delivery_refuses_job_type;
DROP VIEW IF EXISTS ledger_worker_release;
DROP TABLE ledger_feature;

-- Record the first uses of event types. The trigger that this replaces also refused the deliveries of old producers.
DROP TRIGGER IF EXISTS delivery_records_type_use;
CREATE TRIGGER delivery_records_first_use BEFORE INSERT ON delivery
WHEN new.event_seq IS NOT NULL AND NOT EXISTS (
  SELECT 1 FROM event e CROSS JOIN event_type_use u
  WHERE e.event_seq = new.event_seq AND u.event_type = e.event_type AND u.is_job = (new.handler <> 'webhook')
    AND u.is_addressed = (e.destination IS NOT NULL) AND (+u.tenant = '' OR +u.tenant = e.tenant))
BEGIN
  -- Only the first delivery of a publish counts, and not a resend.
  INSERT INTO event_type_use
  SELECT e.event_type, new.handler <> 'webhook', e.destination IS NOT NULL,
         CASE WHEN new.handler = 'webhook' AND NOT EXISTS (
           SELECT 1 FROM event_type_use u WHERE u.event_type = e.event_type AND u.tenant <> e.tenant
         ) THEN e.tenant ELSE '' END, 0
  FROM event e
  WHERE e.event_seq = new.event_seq AND e.fan_out > 0
    AND e.event_type NOT GLOB 'redrive.*' AND e.event_key NOT GLOB 'redrive/example/*'
    AND NOT EXISTS (SELECT 1 FROM delivery x INDEXED BY delivery_by_event WHERE x.event_seq = new.event_seq);
END;

-- Every write of an earlier release begins by updating this table. A producer that was left running checks the version
-- only when it connects, so the new name is what stops it.
PRAGMA writable_schema = ON;  -- or a broken view of the application would make ALTER TABLE fail
ALTER TABLE clock RENAME TO ledger_time;
PRAGMA writable_schema = OFF;
