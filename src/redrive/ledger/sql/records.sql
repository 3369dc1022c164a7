-- Ledger retention of the records of workers, replays, pauses and removed destinations.

-- name: old_workers
-- Workers that were last seen by a cutoff, except those of schedules. The newest is kept because SQLite and `ledger
-- copy` derive the next number from it. $1 cutoff
SELECT w.worker FROM {schema}.worker w
WHERE w.seen_at <= $1::bigint AND w.worker < (SELECT max(worker) FROM {schema}.worker)
  AND w.worker NOT IN (SELECT worker FROM {schema}.job_schedule)

-- name: old_workers_page
-- Deliveries in seq order, with their enqueue time. $1 after $2 limit
SELECT seq, first_queued_at FROM {schema}.delivery WHERE seq > $1::bigint ORDER BY seq LIMIT $2::bigint

-- name: old_workers_used
-- The workers that attempted a range of deliveries, or have a lease on one. $1 after $2 to
SELECT worker FROM {schema}.attempt WHERE seq > $1::bigint AND seq <= $2::bigint
UNION
SELECT leased_by FROM {schema}.delivery_state WHERE seq > $1::bigint AND seq <= $2::bigint

-- name: purge_workers
-- Delete workers, unless they have sent a heartbeat since. $1 workers $2 cutoff
DELETE FROM {schema}.worker WHERE worker = ANY ($1::text::bigint[]) AND seen_at <= $2::bigint

-- name: old_replays
-- Replays that ended, or expired unreleased, by a cutoff. $1 cutoff
SELECT redrive FROM {schema}.redrive
WHERE state IN ('planned', 'rejected', 'done', 'ended', 'expired') AND released = delivered + failed
  AND coalesce(ended_at, expires_at) <= $1::bigint
ORDER BY redrive

-- name: old_replay_used
-- Whether one of a replay's deliveries still exists, or is remembered as an imported letter. $1 redrive
SELECT EXISTS (
  SELECT 1 FROM {schema}.redrive_item i
  WHERE i.redrive = $1::bigint
    AND coalesce((SELECT s.seq FROM {schema}.delivery_state s WHERE s.seq = i.seq),
                 (SELECT f.seq FROM {schema}.foreign_letter f WHERE f.seq = i.seq)) IS NOT NULL)

-- name: purge_replay_items
-- $1 redrive $2 limit
DELETE FROM {schema}.redrive_item
WHERE redrive = $1::bigint AND dead_letter <= (
  SELECT max(dead_letter) FROM (
    SELECT dead_letter FROM {schema}.redrive_item WHERE redrive = $1::bigint ORDER BY dead_letter LIMIT $2::bigint
  ) AS batch)

-- name: purge_replay
-- Delete a replay that has no items left. $1 redrive
DELETE FROM {schema}.redrive
WHERE redrive = $1::bigint AND NOT EXISTS (SELECT 1 FROM {schema}.redrive_item WHERE redrive = $1::bigint)

-- name: old_removed_destinations
-- Destinations that were removed by a cutoff and have no deliveries. $1 cutoff
SELECT t.destination_id FROM {schema}.destination t
WHERE t.enabled = 0 AND t.name LIKE '%~removed%' AND t.disabled_at <= $1::bigint
  AND (SELECT min(d.seq) FROM {schema}.delivery d WHERE d.destination = t.destination_id) IS NULL

-- name: old_pauses
-- Pauses that ended by a cutoff and have given their deliveries' ages back. $1 cutoff
SELECT pause FROM {schema}.pause
WHERE swept_at <= $1::bigint AND pause NOT IN (SELECT pause FROM {schema}.gate WHERE pause IS NOT NULL)

-- name: purge_pauses
-- $1 pauses $2 cutoff
DELETE FROM {schema}.pause WHERE pause = ANY ($1::text::bigint[]) AND swept_at <= $2::bigint
