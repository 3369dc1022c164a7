-- The dead letters that declared services are told about. See webhooks/job_deaths.py.

-- name: job_deaths_feeds
-- For each subscribing service, the time from which dead letters may lack an event. $1 time that is examined again
SELECT destination, greatest(subscribed_at, announced_until - $1::bigint) FROM {schema}.dead_job_feed ORDER BY destination

-- name: job_deaths_subscribe
-- $1 destination $2 now
INSERT INTO {schema}.dead_job_feed (destination, subscribed_at, announced_until) VALUES ($1::text, $2::bigint, $2::bigint)
ON CONFLICT DO NOTHING

-- name: job_deaths_unsubscribe
DELETE FROM {schema}.dead_job_feed WHERE destination = $1::text

-- name: job_deaths_announced
-- $1 destination $2 time
UPDATE {schema}.dead_job_feed SET announced_until = $2::bigint WHERE destination = $1::text

-- name: job_deaths_start
-- The newest dead letter from before a time. This reads only the later ones. $1 time
SELECT dead_letter FROM {schema}.dead_letter WHERE died_at + 0 < $1::bigint ORDER BY dead_letter DESC LIMIT 1

-- name: job_deaths_page
-- A destination's open dead letters, as job_deaths._DeadJob. $1 destination $2 after this one $3 died from $4 limit
SELECT l.dead_letter, d.delivery_id, l.generation, l.tenant, e.event_type, e.event_key, l.cause, l.category, l.attempts,
       l.died_at,
       (SELECT CASE WHEN a.status IS NULL AND a.generation = l.generation THEN a.excerpt END FROM {schema}.attempt a
        WHERE a.seq = l.seq ORDER BY a.fence DESC LIMIT 1),
       (SELECT CASE WHEN a.generation = l.generation THEN a.outcome END FROM {schema}.attempt a
        WHERE a.seq = l.seq ORDER BY a.fence DESC LIMIT 1)
FROM (SELECT * FROM {schema}.dead_letter
      WHERE dead_letter > $2::bigint AND destination || '' = $1::text AND state || '' = 'open' AND died_at + 0 >= $3::bigint
      ORDER BY dead_letter LIMIT $4::bigint) l
JOIN {schema}.delivery d ON d.seq = l.seq
JOIN {schema}.event e ON e.event_seq = d.event_seq
ORDER BY l.dead_letter

-- name: job_deaths_details
-- The content type, payload and last error message of a tenant's job at a destination.
-- $1 delivery_id $2 tenant $3 destination
SELECT e.content_type, e.payload, (SELECT a.message FROM {schema}.attempt a WHERE a.seq = d.seq ORDER BY a.fence DESC LIMIT 1)
FROM {schema}.delivery d
JOIN {schema}.event e ON e.event_seq = d.event_seq
WHERE d.seq = (SELECT i.seq FROM {schema}.identity i WHERE i.delivery_id = $1::bytea)
  AND d.tenant || '' = $2::text AND d.destination || '' = $3::text
