-- Adoption of a copied ledger, and changes of the environment. Nothing else uses the ledger, so no lock is kept short.

-- name: environment_set
-- $1 the current name $2 the new name
UPDATE {schema}.ledger SET environment = $2::text WHERE environment = $1::text

-- name: environment_changes
-- The entry number and previous value of each change of the environment.
SELECT audit, before FROM {schema}.audit WHERE target = 'ledger' AND action IN ('ledger.adopted', 'ledger.renamed')

-- name: adoption_heartbeats
-- Rows of guards.WorkerHeartbeat. The ledger may not be migrated yet, so every release has these columns. $1 since
SELECT seen_at, name, host, pid FROM {schema}.worker WHERE stopped_at IS NULL AND seen_at >= $1::bigint

-- name: adoption_counts
-- The records that can still act. $1 LIKE pattern of a removed destination's name
SELECT 'deliveries', count(*) FROM {schema}.delivery_state WHERE disposition <= 1
UNION ALL
SELECT 'batches', count(*) FROM {schema}.batch WHERE closed_at IS NULL
UNION ALL
SELECT 'replays', count(*) FROM {schema}.redrive
WHERE state IN ('freezing', 'planned', 'releasing', 'halted') OR released > delivered + failed
UNION ALL
SELECT 'schedules', count(*) FROM {schema}.tenant_schedule WHERE paused_at IS NULL
UNION ALL
SELECT 'destinations', count(*) FROM {schema}.destination WHERE name NOT LIKE $1::text
UNION ALL
SELECT 'tokens', count(*) FROM {schema}.operator_token WHERE ended_at IS NULL

-- name: adoption_revoke_tokens
-- $1 now $2 actor
UPDATE {schema}.operator_token SET ended_at = $1::bigint, ended_by = $2::text WHERE ended_at IS NULL

-- name: adoption_pause_schedules
-- Also advance the schedules, so that a resume starts no inherited run. $1 now $2 actor $3 reason $4 new revision
UPDATE {schema}.tenant_schedule
SET paused_at = coalesce(paused_at, $1::bigint), paused_by = coalesce(paused_by, $2::text), paused_why = coalesce(paused_why, $3::text),
    decided_at = greatest(decided_at, $1::bigint), next_at = greatest(next_at, $1::bigint + 1),
    revision = $4::bigint, check_at = NULL, error = NULL

-- name: adoption_withdraw_runs
-- As occurrence_withdraw, for every schedule. $1 now
UPDATE {schema}.job_occurrence SET decision = 'edited', decided_at = $1::bigint WHERE decision = 'requested'

-- name: adoption_forget_schedules
DELETE FROM {schema}.job_schedule WHERE paused_at IS NULL

-- name: adoption_open_breakers
SELECT name FROM {schema}.gate WHERE kind = 2 AND breaker <> 0

-- name: adoption_clear_breaker_windows
DELETE FROM {schema}.breaker_window

-- name: adoption_clear_failure_streaks
DELETE FROM {schema}.failure_streak

-- name: adoption_open_replays
SELECT redrive_id FROM {schema}.redrive WHERE state IN ('planned', 'releasing', 'halted') ORDER BY redrive

-- name: adoption_skip_watched_items
-- $1 now
UPDATE {schema}.redrive_item SET state = 'skipped', why = 'cancelled', at = $1::bigint WHERE state = 'under_way'

-- name: adoption_count_watched_items
-- Count every item in flight as skipped.
UPDATE {schema}.redrive
SET skipped = skipped + released - delivered - failed, released = delivered + failed,
    from_released = from_delivered + from_failed
WHERE released > delivered + failed

-- name: adoption_clear_watches
UPDATE {schema}.foreign_queue SET depth = NULL, watch_clocks = NULL, stalls = NULL, observed_at = NULL

-- name: adoption_unfinished_deliveries
-- disposition + 0 makes all pages together one scan of the primary key. $1 after this seq $2 limit
SELECT seq FROM {schema}.delivery_state WHERE seq > $1::bigint AND disposition + 0 <= 1 ORDER BY seq LIMIT $2::bigint

-- name: adoption_open_batches
-- $1 after this batch $2 limit
SELECT batch FROM {schema}.batch WHERE batch > $1::bigint AND closed_at IS NULL ORDER BY batch LIMIT $2::bigint

-- name: adoption_close_batch
-- $1 batch $2 now $3 actor $4 reason $5 counts
UPDATE {schema}.batch
SET closed_at = $2::bigint, counts = $5::text, cancelled_at = coalesce(cancelled_at, $2::bigint),
    cancelled_by = coalesce(cancelled_by, $3::text), cancel_reason = coalesce(cancel_reason, $4::text)
WHERE batch = $1::bigint

-- name: adoption_clear_alerts
DELETE FROM {schema}.alert_group

-- name: adoption_stop_workers
-- $1 now
UPDATE {schema}.worker SET stopped_at = $1::bigint WHERE stopped_at IS NULL

-- name: adoption_clear_queue_stops
DELETE FROM {schema}.queue_stop

-- name: adoption_clear_overdue_erasures
DELETE FROM {schema}.overdue_erasure

-- name: adoption_clear_reuse_checks
DELETE FROM {schema}.reuse_check

-- name: adoption_clear_services_in_use
DELETE FROM {schema}.services_in_use

-- name: adoption_sensitive_dead_letters
-- $1 after this dead letter $2 limit
SELECT l.dead_letter FROM {schema}.dead_letter l
WHERE l.dead_letter > $1::bigint AND l.state || '' = 'open'
  AND (SELECT s.is_sensitive FROM {schema}.delivery_state s WHERE s.seq = l.seq) = 1
ORDER BY l.dead_letter LIMIT $2::bigint
