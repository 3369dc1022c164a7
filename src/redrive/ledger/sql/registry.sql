-- Subscriptions, event schemas, retry policies and idempotent handlers.

-- name: registry_revision
SELECT registry FROM {schema}.ledger

-- name: registry_touch
UPDATE {schema}.ledger SET registry = $1::bigint

-- name: subscription_list
SELECT filter FROM {schema}.subscription WHERE destination_id = $1::text ORDER BY filter COLLATE "C"

-- name: subscriptions
-- $1 JSON object whose keys are destination IDs
SELECT s.destination_id, s.filter
FROM json_each($1::text::json) j CROSS JOIN {schema}.subscription s WHERE s.destination_id = j.key

-- name: job_filters
-- The subscriptions of internal destinations.
SELECT s.filter FROM {schema}.destination d CROSS JOIN {schema}.subscription s
WHERE d.tenant = '' AND s.destination_id = d.destination_id

-- name: subscription_insert
INSERT INTO {schema}.subscription (destination_id, filter) VALUES ($1::text, $2::text) ON CONFLICT DO NOTHING

-- name: subscription_clear
DELETE FROM {schema}.subscription WHERE destination_id = $1::text

-- name: event_schema_list
-- The schemas of event types, which have no version, and of single versions.
SELECT event_type, version, schema FROM (
  SELECT event_type, NULL AS version, schema FROM {schema}.event_schema
  UNION ALL
  SELECT event_type, version, schema FROM {schema}.version_schema) AS s
ORDER BY event_type COLLATE "C", coalesce(version, 0)

-- name: event_schema_set
INSERT INTO {schema}.event_schema (event_type, schema, updated_at) VALUES ($1::text, $2::text, $3::bigint)
ON CONFLICT (event_type) DO UPDATE SET schema = excluded.schema, updated_at = excluded.updated_at

-- name: event_schema_remove
DELETE FROM {schema}.event_schema WHERE event_type = $1::text

-- name: version_schema_set
INSERT INTO {schema}.version_schema (event_type, version, schema, updated_at)
VALUES ($1::text, $2::integer, $3::text, $4::bigint)
ON CONFLICT (event_type, version) DO UPDATE SET schema = excluded.schema, updated_at = excluded.updated_at

-- name: version_schema_remove
DELETE FROM {schema}.version_schema WHERE event_type = $1::text AND version = $2::integer

-- name: policy_find
SELECT spec FROM {schema}.policy WHERE version = $1::bigint

-- name: policy_insert
INSERT INTO {schema}.policy (version, spec) VALUES ($1::bigint, $2::text) ON CONFLICT (version) DO NOTHING

-- name: idempotent_handler_add
INSERT INTO {schema}.idempotent_handler (handler, first_worker) VALUES ($1::text, $2::integer)
ON CONFLICT (handler) DO NOTHING

-- name: idempotent_handler_remove
DELETE FROM {schema}.idempotent_handler WHERE handler = $1::text
