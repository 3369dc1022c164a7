-- Endpoints: the destinations that customers manage.

-- name: endpoint_list
-- A tenant's endpoints that are not removed, oldest first, as endpoints.EndpointRow.
-- $1 tenant $2 LIKE pattern of a removed name $3 destination, or null for all
SELECT d.destination_id, e.description, e.url_credentials, e.own_signatures,
       (SELECT f.first_at FROM {schema}.failure_streak f WHERE f.destination_id = d.destination_id AND f.failures > 0)
FROM {schema}.destination d CROSS JOIN {schema}.managed_endpoint e
WHERE d.tenant = $1::text AND d.name NOT LIKE $2::text AND ($3::text IS NULL OR d.destination_id = $3::text)
  AND e.destination_id = d.destination_id
ORDER BY d.created_at, d.destination_id

-- name: endpoint_exists
-- Whether a destination is or was an endpoint. $1 destination
SELECT 1 FROM {schema}.managed_endpoint WHERE destination_id = $1::text

-- name: endpoint_any
SELECT 1 FROM {schema}.managed_endpoint LIMIT 1

-- name: endpoint_save
-- $1 destination $2 description $3 url_credentials $4 own_signatures $5 template
INSERT INTO {schema}.managed_endpoint (destination_id, description, url_credentials, own_signatures, template)
VALUES ($1::text, $2::text, $3::smallint, $4::smallint, $5::text)
ON CONFLICT (destination_id) DO UPDATE
SET description = excluded.description, url_credentials = excluded.url_credentials,
    own_signatures = excluded.own_signatures, template = excluded.template

-- name: endpoint_template_find
SELECT spec FROM {schema}.endpoint_template

-- name: endpoint_template_save
-- $1 spec
INSERT INTO {schema}.endpoint_template (one, spec) VALUES (1, $1::text)
ON CONFLICT (one) DO UPDATE SET spec = excluded.spec

-- name: endpoints_outdated
-- A page of the endpoints that follow another template. $1 template $2 after destination $3 limit
SELECT destination_id FROM {schema}.managed_endpoint WHERE template <> $1::text AND destination_id > $2::text
ORDER BY destination_id LIMIT $3::bigint

-- name: endpoint_lock_settings
-- Lock an endpoint, and read the columns that a template changes. $1 destination
SELECT d.settings, d.url, (SELECT e.own_signatures FROM {schema}.managed_endpoint e WHERE e.destination_id = d.destination_id)
FROM {schema}.destination d WHERE d.destination_id = $1::text
FOR UPDATE OF d

-- name: endpoint_template_applied
-- $1 destination $2 template
UPDATE {schema}.managed_endpoint SET template = $2::text WHERE destination_id = $1::text

-- name: endpoint_quota_lock
-- Lock a token bucket, creating it if necessary, and return the time at which it is full. $1 tenant $2 action
INSERT INTO {schema}.endpoint_quota AS q (tenant, action, full_at_ns) VALUES ($1::text, $2::text, 0)
ON CONFLICT (tenant, action) DO UPDATE SET full_at_ns = q.full_at_ns
RETURNING full_at_ns

-- name: endpoint_quota_spend
-- $1 tenant $2 action $3 full_at_ns
UPDATE {schema}.endpoint_quota SET full_at_ns = $3::bigint WHERE tenant = $1::text AND action = $2::text

-- name: endpoint_notices_due
-- Endpoints whose health differs from their last notice. One that a person has disabled or removed gets no notice.
-- $1 minimum duration of a failure streak $2 minimum failures $3 limit
SELECT destination_id, tenant, last_notice, notice
FROM (
  SELECT e.destination_id, d.tenant, e.last_notice,
         CASE WHEN d.enabled = 0 THEN CASE WHEN d.probe_at IS NOT NULL THEN 'disabled' END
              WHEN f.destination_id IS NULL THEN 'recovered'
              WHEN f.failures >= $2::bigint AND f.last_at - f.first_at >= $1::bigint THEN 'failing' END AS notice
  FROM {schema}.managed_endpoint e JOIN {schema}.destination d ON d.destination_id = e.destination_id
  LEFT JOIN {schema}.failure_streak f ON f.destination_id = e.destination_id
) AS health
WHERE notice <> last_notice
ORDER BY destination_id LIMIT $3::bigint

-- name: endpoint_notice_sent
-- Changes nothing if another worker has sent the notice. $1 destination $2 previous notice $3 notice
UPDATE {schema}.managed_endpoint SET last_notice = $3::text WHERE destination_id = $1::text AND last_notice = $2::text

-- name: endpoint_open_dead_letter
-- A delivery's dead letter, if it is open. $1 seq
SELECT dead_letter FROM {schema}.dead_letter WHERE seq = $1::bigint AND state || '' = 'open'

-- name: endpoint_open_dead_letters
-- $1 destination $2 limit
SELECT dead_letter FROM {schema}.dead_letter WHERE destination = $1::text AND state = 'open' AND handler = 'webhook'
LIMIT $2::bigint

-- name: endpoint_payload
-- A delivery's payload, unless it was erased, and whether it was ever attempted. $1 seq
SELECT e.content_type, e.payload, EXISTS (SELECT 1 FROM {schema}.attempt a WHERE a.seq = d.seq)
FROM {schema}.delivery d CROSS JOIN {schema}.event e
WHERE d.seq = $1::bigint AND e.event_seq = d.event_seq AND e.purged_at IS NULL

-- name: erasure_event
-- Lock a tenant's event. $1 event_id $2 tenant
SELECT event_seq, purged_at FROM {schema}.event WHERE event_id = $1::bytea AND tenant || '' = $2::text FOR UPDATE

-- name: erasure_deliveries
-- An event's deliveries, and whether each is for an endpoint. $1 event_seq
SELECT d.seq, EXISTS (SELECT 1 FROM {schema}.managed_endpoint e WHERE e.destination_id = d.destination)
FROM {schema}.delivery d WHERE d.event_seq = $1::bigint
ORDER BY d.seq

-- name: erasure_payload
-- $1 event_seq $2 now $3 an empty payload
UPDATE {schema}.event SET payload = $3::bytea, purged_at = $2::bigint WHERE event_seq = $1::bigint

-- name: endpoint_lock_waiting
-- Lock a delivery that is waiting and not held, and read its due time and deadline. $1 seq
SELECT available_at, deadline_at FROM {schema}.delivery_state WHERE seq = $1::bigint AND disposition + 0 = 0 AND hold + 0 = 0
FOR UPDATE
