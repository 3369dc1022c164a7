-- The tenants of queue messages whose deliveries are deleted.

-- name: message_deliveries
-- $1 seqs
SELECT seq, delivery_id, tenant, content_type, length(payload) FROM {schema}.delivery
WHERE seq = ANY ($1::text::bigint[]) AND payload IS NOT NULL

-- name: message_tombstone_save
INSERT INTO {schema}.message_tombstone (id_hash, body_hash, tenant, purged_at)
VALUES ($1::bigint, $2::bigint, $3::text, $4::bigint)
ON CONFLICT (id_hash, body_hash) DO UPDATE SET tenant = excluded.tenant, purged_at = excluded.purged_at

-- name: message_tombstones
-- $1 ID hashes
SELECT id_hash, body_hash, tenant FROM {schema}.message_tombstone WHERE id_hash = ANY ($1::text::bigint[])

-- name: message_tombstones_count
SELECT count(*) FROM {schema}.message_tombstone WHERE tenant = $1::text AND purged_at IS NOT NULL

-- name: erase_message_tombstones
-- $1 tenant $2 limit
UPDATE {schema}.message_tombstone SET tenant = '', purged_at = NULL WHERE (id_hash, body_hash) IN (
  SELECT id_hash, body_hash FROM {schema}.message_tombstone
  WHERE tenant = $1::text AND purged_at IS NOT NULL LIMIT $2::bigint)

-- name: purge_message_tombstones
-- $1 cutoff $2 limit
DELETE FROM {schema}.message_tombstone WHERE purged_at + 0 <= $1::bigint AND (id_hash, body_hash) IN (
  SELECT id_hash, body_hash FROM {schema}.message_tombstone WHERE purged_at <= $1::bigint ORDER BY purged_at LIMIT $2::bigint)
