-- Erasure of a tenant. $1 is the tenant unless noted. No statement reads the rows of every tenant.

-- name: tenant_erasure_begin
-- Changes no row if an erasure is running. $2 due_at $3 progress
INSERT INTO {schema}.tenant_erasure AS e (tenant, due_at, progress) VALUES ($1::text, $2::bigint, $3::text)
ON CONFLICT (tenant) DO UPDATE SET due_at = excluded.due_at, finished_at = NULL, progress = excluded.progress
WHERE e.due_at IS NULL

-- name: tenant_erasure_find
SELECT progress FROM {schema}.tenant_erasure WHERE tenant = $1::text

-- name: tenant_erasure_running
-- Without a parameter, all the pauses of a survey share one result.
SELECT tenant FROM {schema}.tenant_erasure WHERE due_at IS NOT NULL

-- name: tenant_erasure_lock
SELECT progress FROM {schema}.tenant_erasure WHERE tenant = $1::text FOR UPDATE

-- name: tenant_erasure_save
-- $2 due_at $3 finished_at $4 progress
UPDATE {schema}.tenant_erasure SET due_at = $2::bigint, finished_at = $3::bigint, progress = $4::text WHERE tenant = $1::text

-- name: tenant_erasures_unfinished
SELECT progress FROM {schema}.tenant_erasure WHERE due_at IS NOT NULL ORDER BY due_at

-- name: tenant_erasure_next
SELECT tenant, due_at FROM {schema}.tenant_erasure WHERE due_at IS NOT NULL ORDER BY due_at LIMIT 1

-- name: tenants_erased
-- $1 JSON array of tenants
SELECT tenant, finished_at FROM {schema}.tenant_erasure
WHERE tenant = ANY (ARRAY(SELECT json_array_elements_text($1::text::json)))

-- name: erase_counts
SELECT 'deliveries', count(*) FROM {schema}.delivery WHERE tenant = $1::text
UNION ALL
SELECT 'events', count(*) FROM (
  SELECT event_seq FROM {schema}.delivery WHERE tenant = $1::text AND event_seq + 0 IS NOT NULL
  UNION
  SELECT event_seq FROM {schema}.event WHERE tenant = $1::text AND (fan_out = 0 OR purged_at + 0 IS NOT NULL)) AS events
UNION ALL
SELECT 'destinations', count(*) FROM {schema}.destination WHERE tenant = $1::text
UNION ALL
SELECT 'schedules', count(*) FROM {schema}.tenant_schedule WHERE tenant = $1::text
UNION ALL
SELECT 'batches', count(*) FROM {schema}.batch WHERE tenant = $1::text
UNION ALL
SELECT 'audit_entries', count(*) FROM {schema}.audit WHERE tenant = $1::text

-- name: erase_tokens_find
-- The tokens, links and sessions of one tenant, and all that have several. $1 JSON list of the one tenant
SELECT operator_token, tenants, ended_at FROM {schema}.operator_token
WHERE (CASE WHEN tenants LIKE '%", "%' THEN '' ELSE tenants END) IN ('', $1::text)

-- name: erase_token
-- $1 operator_token
DELETE FROM {schema}.operator_token WHERE operator_token = $1::bigint

-- name: erase_token_revoke
-- $1 operator_token $2 now
UPDATE {schema}.operator_token SET ended_at = coalesce(ended_at, $2::bigint) WHERE operator_token = $1::bigint

-- name: erase_token_narrow
-- $1 operator_token $2 new tenants $3 old tenants
UPDATE {schema}.operator_token SET tenants = $2::text WHERE operator_token = $1::bigint AND tenants = $3::text

-- name: erase_schedules
-- $2 limit
DELETE FROM {schema}.tenant_schedule
WHERE tenant = $1::text AND name IN (SELECT name FROM {schema}.tenant_schedule WHERE tenant = $1::text LIMIT $2::bigint)

-- name: erase_occurrences
-- $2 limit
DELETE FROM {schema}.tenant_occurrence
WHERE (tenant, schedule, due_at) IN (
  SELECT tenant, schedule, due_at FROM {schema}.tenant_occurrence WHERE tenant = $1::text LIMIT $2::bigint)

-- name: erase_batches_next
-- $2 limit
SELECT batch FROM {schema}.batch WHERE tenant = $1::text LIMIT $2::bigint FOR UPDATE SKIP LOCKED

-- name: erase_batch_close
-- $1 batch $2 now
UPDATE {schema}.batch
SET closed_at = coalesce(closed_at, $2::bigint), counts = coalesce(counts, '[0, 0, 0, 0, 0]'), purged_at = $2::bigint
WHERE batch = $1::bigint

-- name: erase_batch_if_empty
-- $1 batch
DELETE FROM {schema}.batch
WHERE batch = $1::bigint AND NOT EXISTS (SELECT 1 FROM {schema}.batch_member WHERE batch = $1::bigint)

-- name: erase_destination_next
-- $2 after this name
SELECT destination_id, name, credential FROM {schema}.destination
WHERE (tenant, name) > ($1::text, $2::text) AND tenant <= $1::text
ORDER BY tenant, name LIMIT 1

-- name: erase_destination_names
-- The concatenation keeps both databases from reading all of the tenant's destinations. $2 JSON array of IDs
SELECT name FROM {schema}.destination
WHERE destination_id = ANY (ARRAY(SELECT json_array_elements_text($2::text::json))) AND tenant || '' = $1::text

-- name: erase_deliveries_next
-- The row comparison keeps PostgreSQL from walking the primary key. $2 after this seq $3 limit
SELECT d.seq, d.key, d.handler, d.destination,
       (SELECT max(x.dead_letter) FROM {schema}.dead_letter x WHERE x.seq = d.seq AND x.state || '' = 'open')
FROM {schema}.delivery d
WHERE (d.tenant, d.seq) > ($1::text, $2::bigint) AND d.tenant <= $1::text
ORDER BY d.tenant, d.seq LIMIT $3::bigint

-- name: erase_stacks_find
-- $1 seqs
SELECT DISTINCT stack FROM {schema}.attempt WHERE seq = ANY ($1::text::bigint[]) AND stack + 0 IS NOT NULL

-- name: erase_stack_if_unused
-- $1 digest
DELETE FROM {schema}.error_stack
WHERE stack = $1::bigint AND NOT EXISTS (SELECT 1 FROM {schema}.attempt WHERE stack = $1::bigint)

-- name: erase_newest_identity (sqlite)
-- The next seq is derived from the newest row, so it is replaced instead of deleted. ?1 seq
INSERT OR REPLACE INTO identity (seq, delivery_id, payload_hash, first_seen, purged_at)
SELECT seq, randomblob(16), x'', first_seen, purged_at FROM identity WHERE seq = ?1

-- name: erase_events_next
-- Events without deliveries. $2 limit
SELECT e.event_seq FROM {schema}.event e
WHERE e.tenant = $1::text AND (e.fan_out = 0 OR e.purged_at + 0 IS NOT NULL)
  AND (SELECT count(*) FROM {schema}.delivery d WHERE d.event_seq = e.event_seq) = 0
LIMIT $2::bigint

-- name: erase_newest_event (sqlite)
-- As in erase_newest_identity. ?1 event_seq
INSERT OR REPLACE INTO event (event_seq, event_id, event_key, event_type, tenant, content_type, payload, payload_hash,
                              envelope_version, accepted_at, fan_out, purged_at)
SELECT event_seq, randomblob(16), '', '', '', '', x'', x'', envelope_version, accepted_at, 0, purged_at
FROM event WHERE event_seq = ?1

-- name: erase_replays_find
-- The replays of a value of audit.tenant.
SELECT a.target FROM {schema}.audit a
WHERE a.tenant = $1::text AND a.action = 'redrive.plan'
  AND (SELECT r.redrive FROM {schema}.redrive r WHERE r.redrive_id = a.target) IS NOT NULL

-- name: erase_replay_next
-- As erase_replays_find. $2 from this entry
SELECT a.audit, a.target FROM {schema}.audit a
WHERE (a.tenant, a.audit) >= ($1::text, $2::bigint) AND a.tenant <= $1::text AND a.action = 'redrive.plan'
  AND (SELECT r.redrive FROM {schema}.redrive r WHERE r.redrive_id = a.target) IS NOT NULL
ORDER BY a.tenant, a.audit LIMIT 1

-- name: erase_shared_replays
-- $1 value of audit.tenant $2 after this entry $3 limit
SELECT a.audit, a.target, (SELECT r.shown FROM {schema}.redrive r WHERE r.redrive_id = a.target) FROM {schema}.audit a
WHERE (a.tenant, a.audit) > ($1::text, $2::bigint) AND a.tenant <= $1::text AND a.action = 'redrive.plan'
ORDER BY a.tenant, a.audit LIMIT $3::bigint

-- name: erase_incomplete_plans
SELECT redrive_id, selection FROM {schema}.redrive WHERE digest = ''

-- name: erase_replay_end
-- $1 redrive_id $2 now
UPDATE {schema}.redrive
SET state = CASE WHEN state IN ('rejected', 'done', 'expired') THEN state ELSE 'ended' END,
    ended_at = coalesce(ended_at, $2::bigint)
WHERE redrive_id = $1::text
RETURNING redrive

-- name: erase_replay_items_skip
-- $1 redrive
UPDATE {schema}.redrive_item SET state = 'skipped', why = 'purged' WHERE redrive = $1::bigint AND state = 'under_way'

-- name: erase_replay_preview
-- $1 redrive $2 preview
UPDATE {schema}.redrive SET shown = $2::text WHERE redrive = $1::bigint

-- name: erase_alerts_lock
SELECT name, notice FROM {schema}.alert_group ORDER BY name FOR UPDATE

-- name: erase_alert_save
-- $1 name $2 notice
UPDATE {schema}.alert_group SET notice = $2::text WHERE name = $1::text

-- name: erase_quotas
DELETE FROM {schema}.endpoint_quota WHERE tenant = $1::text

-- name: erase_minutes (postgres)
-- A report writes both tables, so worker_minute supplies the leading columns of the primary key.
DELETE FROM {schema}.tenant_minute WHERE ctid = ANY (ARRAY(
  SELECT (SELECT t.ctid FROM {schema}.tenant_minute t WHERE (t.minute, t.worker, t.tenant) = (m.minute, m.worker, $1::text))
  FROM {schema}.worker_minute m))

-- name: erase_minutes (sqlite)
DELETE FROM tenant_minute WHERE (minute, worker) IN (SELECT minute, worker FROM worker_minute) AND tenant = ?1

-- name: erase_unused_counters
-- A job destination is free text. Once it has no deliveries, nothing shows which tenant chose it.
DELETE FROM {schema}.work_counter WHERE destination IN (
  SELECT c.destination FROM (
    SELECT DISTINCT destination FROM {schema}.work_counter
    WHERE handler NOT IN ('webhook', 'cleanup', 'queue.' || destination) AND handler NOT LIKE 'http/%'
      AND destination NOT IN ('', 'other')) AS c
  WHERE (SELECT 1 FROM {schema}.delivery d WHERE d.destination = c.destination LIMIT 1) IS NULL)

-- name: erase_stalls
-- The next observation of the queue restores other tenants' stalls. $1 the tenant as JSON
UPDATE {schema}.foreign_queue SET stalls = NULL WHERE replace(stalls, $1::text, '') <> stalls

-- name: erase_any_tombstone
SELECT 1 FROM {schema}.identity WHERE purged_at IS NOT NULL AND length(payload_hash) > 0 LIMIT 1

-- name: erase_late_tenants
-- Recently erased tenants that have deliveries. Erasures from before the upgrade that added this check are left out,
-- because an upgrade must not delete more. $1 finished after
SELECT e.tenant FROM {schema}.tenant_erasure e
WHERE e.finished_at > $1::bigint
  AND e.finished_at >= (SELECT applied_at FROM {schema}.schema_migration WHERE name = 'version_schemas')
  AND (SELECT 1 FROM {schema}.delivery d WHERE d.tenant = e.tenant LIMIT 1) IS NOT NULL

-- name: erase_late_deliveries
-- Among the tenant's oldest deliveries, the webhooks whose destination no longer exists. The columns are the event and
-- those of erase_deliveries_next. $2 limit
SELECT d.event_seq, d.seq, d.key, d.handler, d.destination,
       (SELECT max(x.dead_letter) FROM {schema}.dead_letter x WHERE x.seq = d.seq AND x.state || '' = 'open')
FROM (SELECT event_seq, seq, key, handler, destination FROM {schema}.delivery
      WHERE (tenant, seq) > ($1::text, 0) AND tenant <= $1::text ORDER BY tenant, seq LIMIT $2::bigint) AS d
WHERE d.handler = 'webhook' AND d.event_seq IS NOT NULL
  AND (SELECT count(*) FROM {schema}.destination t WHERE t.destination_id = d.destination) = 0
