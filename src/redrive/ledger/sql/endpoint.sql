-- Endpoints: the destinations that customers manage.

-- name: endpoint_list
-- A tenant's endpoints that are not removed, oldest first, with the time of their first failure and the seq of the oldest
-- dead letter that blocks a sequence.
-- $1 tenant $2 LIKE pattern of a removed name $3 destination, or null for all $4 1 to look for that dead letter
SELECT d.destination_id, e.description, e.url_credentials, e.own_signatures,
       (SELECT f.first_at FROM {schema}.failure_streak f WHERE f.destination_id = d.destination_id AND f.failures > 0),
       CASE WHEN $4::integer = 1 AND d.enabled = 1 THEN (
         SELECT min(x.seq + 0) FROM {schema}.dead_letter x
         WHERE x.destination = d.destination_id AND x.state = 'open' AND x.handler = 'webhook'
           AND (SELECT max(m.blocks_when_dead) FROM {schema}.order_member m WHERE m.seq = x.seq) = 1) END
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

-- name: endpoint_key_save
-- $1 destination $2 idempotency key $3 request digest
UPDATE {schema}.managed_endpoint SET idempotency_key = $2::text, request_digest = $3::text WHERE destination_id = $1::text

-- name: endpoint_key_find
-- The endpoint that a tenant created with an idempotency key, unless it was removed.
-- $1 tenant $2 LIKE pattern of a removed name $3 idempotency key
SELECT d.destination_id, e.request_digest FROM {schema}.destination d CROSS JOIN {schema}.managed_endpoint e
WHERE d.tenant = $1::text AND d.name NOT LIKE $2::text AND e.destination_id = d.destination_id
  AND e.idempotency_key = $3::text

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
-- $1 minimum duration of a failure streak $2 minimum failures $3 destination, or null for all
SELECT destination_id, (SELECT d.tenant FROM {schema}.destination d WHERE d.destination_id = health.destination_id), notice
FROM (
  SELECT e.destination_id, e.last_notice,
         (SELECT CASE WHEN d.enabled = 0 THEN CASE WHEN d.probe_at IS NOT NULL THEN 'disabled' END
                      WHEN f.destination_id IS NULL THEN CASE WHEN e.notified_blocker IS NULL THEN 'recovered' END
                      WHEN f.failures >= $2::bigint AND f.last_at - f.first_at >= $1::bigint THEN 'failing' END
          FROM {schema}.destination d WHERE d.destination_id = e.destination_id) AS notice
  FROM {schema}.managed_endpoint e LEFT JOIN {schema}.failure_streak f ON f.destination_id = e.destination_id
  WHERE e.destination_id BETWEEN coalesce($3::text, '') AND coalesce($3::text, 'e')  -- every ID starts with dst_
    AND (f.destination_id IS NOT NULL OR e.last_notice <> 'recovered')
) AS health
WHERE notice <> last_notice
ORDER BY destination_id

-- name: endpoint_notice_sent
-- $1 destination $2 notice
UPDATE {schema}.managed_endpoint SET last_notice = $2::text WHERE destination_id = $1::text

-- name: endpoint_notice_rearm
-- Make the disabled notice due again for an endpoint that has not recovered since its last one. $1 destination
UPDATE {schema}.managed_endpoint SET last_notice = 'failing' WHERE destination_id = $1::text AND last_notice = 'disabled'

-- name: endpoint_blocked_until
-- The end of a destination's Retry-After block or circuit breaker cooldown. $1 destination
SELECT greatest(blocked_until, CASE WHEN breaker = 1 THEN breaker_until ELSE 0 END) FROM {schema}.gate
WHERE kind = 2 AND name = $1::text

-- name: endpoint_lock_deliveries
-- Lock deliveries in seq order. $1 seqs
SELECT seq FROM {schema}.delivery_state WHERE seq = ANY ($1::text::bigint[]) ORDER BY seq FOR UPDATE

-- name: endpoint_delivery_states
-- Deliveries as redelivery.DeliveryState, in seq order. $1 seqs
SELECT s.seq, s.disposition, s.hold, s.generation, s.fence, s.available_at, s.deadline_at,
       (SELECT x.dead_letter FROM {schema}.dead_letter x WHERE x.seq = s.seq AND x.state || '' = 'open')
FROM {schema}.delivery_state s WHERE s.seq = ANY ($1::text::bigint[])
ORDER BY s.seq

-- name: endpoint_recoverable
-- A page of an endpoint's open dead letters and future retries, as redelivery.RecoveryCandidate.
-- $1 destination $2 after seq $3 since $4 until $5 now $6 the reason code that a recovery records $7 limit
SELECT d.seq, (SELECT e.event_type FROM {schema}.event e WHERE e.event_seq = d.event_seq),
       (SELECT s.available_at FROM {schema}.delivery_state s
        WHERE s.seq = d.seq AND s.disposition + 0 = 0
          AND (SELECT count(*) FROM {schema}.transition t
               WHERE t.seq = d.seq AND t.generation = s.generation AND t.fence = s.fence AND {transition_code} = $6::text) > 0)
FROM {schema}.delivery d
WHERE d.destination = $1::text AND d.seq > $2::bigint AND d.handler = 'webhook'
  AND d.first_queued_at >= $3::bigint AND d.first_queued_at < $4::bigint
  AND (SELECT CASE s.disposition
                WHEN 0 THEN s.hold IN (0, 3) AND s.lane > 0 AND s.available_at > $5::bigint
                WHEN 4 THEN (SELECT count(*) FROM {schema}.dead_letter x WHERE x.seq = d.seq AND x.state || '' = 'open') > 0
              END
       FROM {schema}.delivery_state s WHERE s.seq = d.seq)
ORDER BY d.destination, d.seq LIMIT $7::bigint

-- name: endpoint_unfinished
-- A page of an endpoint's unfinished deliveries, with their event types. $1 destination $2 after seq $3 limit
SELECT d.seq, (SELECT e.event_type FROM {schema}.event e WHERE e.event_seq = d.event_seq)
FROM {schema}.delivery d
WHERE d.destination = $1::text AND d.seq > $2::bigint AND d.handler = 'webhook'
  AND (SELECT s.disposition FROM {schema}.delivery_state s WHERE s.seq = d.seq) <= 1
ORDER BY d.destination, d.seq LIMIT $3::bigint

-- name: endpoint_open_dead_letters
-- $1 destination $2 limit
SELECT dead_letter FROM {schema}.dead_letter WHERE destination = $1::text AND state = 'open' AND handler = 'webhook'
LIMIT $2::bigint

-- name: endpoint_expired_dead_letters
-- A page of the endpoints' old open dead letters, except those that stop a sequence. Sequenced events from before the
-- upgrade that let them expire are also kept, because an upgrade must not delete more.
-- $1 dead-lettered by $2 first destination $3 limit
SELECT x.dead_letter, x.destination FROM {schema}.dead_letter x
WHERE x.state = 'open' AND x.destination >= $2::text AND x.handler = 'webhook' AND x.died_at <= $1::bigint
  AND (SELECT count(*) FROM {schema}.managed_endpoint e WHERE e.destination_id = x.destination) > 0
  AND (SELECT count(*) FROM {schema}.order_queue q WHERE q.seq = x.seq) = 0
  AND NOT (x.category = 'destination_disabled' AND (SELECT count(*) FROM {schema}.order_member m WHERE m.seq = x.seq) > 0
           AND (SELECT d.first_queued_at FROM {schema}.delivery d WHERE d.seq = x.seq)
               < (SELECT applied_at FROM {schema}.schema_migration WHERE name = 'endpoint_backlogs'))
ORDER BY x.destination LIMIT $3::bigint

-- name: endpoint_payload
-- A delivery's payload, unless it was erased, and whether it was ever attempted. $1 seq
SELECT e.content_type, e.payload, EXISTS (SELECT 1 FROM {schema}.attempt a WHERE a.seq = d.seq)
FROM {schema}.delivery d CROSS JOIN {schema}.event e
WHERE d.seq = $1::bigint AND e.event_seq = d.event_seq AND e.purged_at IS NULL

-- name: erasure_event
-- A tenant's event. $1 event_id $2 tenant
SELECT event_seq, purged_at FROM {schema}.event WHERE event_id = $1::bytea AND tenant || '' = $2::text

-- name: erasure_deliveries
-- An event's deliveries, and whether each is for an endpoint. $1 event_seq
SELECT d.seq, EXISTS (SELECT 1 FROM {schema}.managed_endpoint e WHERE e.destination_id = d.destination)
FROM {schema}.delivery d WHERE d.event_seq = $1::bigint
ORDER BY d.seq

-- name: erasure_excerpts
-- Clear the responses to an event, which may quote it. Without a status, the column has an error class. $1 event_seq
UPDATE {schema}.attempt SET excerpt = NULL
WHERE seq IN (SELECT d.seq FROM {schema}.delivery d WHERE d.event_seq = $1::bigint)
  AND status IS NOT NULL AND excerpt IS NOT NULL

-- name: erasure_payload
-- $1 event_seq $2 now $3 an empty payload
UPDATE {schema}.event SET payload = $3::bytea, purged_at = $2::bigint WHERE event_seq = $1::bigint

-- name: endpoint_event_deliveries
-- An event's newest deliveries to an endpoint. The expressions force the index on event_seq.
-- $1 event_id $2 destination $3 limit
SELECT d.seq FROM {schema}.delivery d
WHERE d.event_seq = (SELECT e.event_seq FROM {schema}.event e WHERE e.event_id = $1::bytea)
  AND d.destination || '' = $2::text
ORDER BY d.seq + 0 DESC LIMIT $3::bigint
