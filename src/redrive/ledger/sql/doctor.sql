-- Queries for `redrive doctor`, which samples the newest deliveries and their outcomes.

-- name: doctor_deliveries (postgres)
-- The newest deliveries, with their idempotency keys. Resends are deliberate duplicates, so they are left out. $1 cap
SELECT d.seq, d.delivery_id, d.handler, d.tenant, d.destination, coalesce(e.event_key, d.key), d.payload_hash,
       d.max_attempts, d.deadline_at, d.first_queued_at
FROM {schema}.delivery d
LEFT JOIN LATERAL (SELECT e.event_key FROM {schema}.event e WHERE e.event_seq = d.event_seq OFFSET 0) AS e ON true
WHERE (SELECT count(*) FROM {schema}.transition t WHERE t.seq = d.seq AND t.kind = 'resend') = 0
ORDER BY d.seq DESC
LIMIT $1::bigint

-- name: doctor_deliveries (sqlite)
SELECT d.seq, d.delivery_id, d.handler, d.tenant, d.destination, coalesce(e.event_key, d.key), i.payload_hash,
       d.max_attempts, d.deadline_at, d.first_queued_at
FROM delivery d
CROSS JOIN identity i ON i.seq = d.seq
LEFT JOIN event e ON e.event_seq = d.event_seq
WHERE NOT EXISTS (SELECT 1 FROM transition t WHERE t.seq = d.seq AND t.kind = 'resend')
ORDER BY d.seq DESC
LIMIT ?1

-- name: doctor_attempts
-- The attempts of the sampled deliveries. $1 first seq $2 cap
SELECT seq, generation, number, ended_at, outcome, category, flags
FROM {schema}.attempt
WHERE seq >= $1::bigint AND fence > 0
ORDER BY seq DESC, fence DESC
LIMIT $2::bigint

-- name: doctor_generations
-- The replays of the sampled deliveries and their retry budgets, excluding withdrawn ones. $1 first seq $2 cap
SELECT g.seq, g.generation, g.max_attempts, g.deadline_at, g.opened_at
FROM {schema}.generation g
WHERE g.seq >= $1::bigint
  AND NOT EXISTS (SELECT 1 FROM {schema}.transition t
                  WHERE t.seq = g.seq AND (t.kind = 'resend' OR (t.generation = g.generation AND t.kind = 'withdrawn')))
ORDER BY g.seq DESC, g.generation DESC
LIMIT $2::bigint

-- name: doctor_left
-- Count a plan's unreleased items that are still open dead letters. Another plan may have replayed the rest. $1 redrive
SELECT count(*) FROM {schema}.redrive_item i
JOIN {schema}.dead_letter x ON x.dead_letter = i.dead_letter AND x.seq = i.seq
WHERE i.redrive = $1::bigint AND i.state = 'to_go' AND x.state = 'open'

-- name: doctor_repeats
-- The time and producer of repeated enqueues of the sampled deliveries. $1 first seq $2 cap
SELECT seq, at, producer FROM {schema}.repeat WHERE seq >= $1::bigint ORDER BY seq DESC LIMIT $2::bigint

-- name: doctor_schedules
-- $1 cap
SELECT name FROM {schema}.job_schedule ORDER BY name LIMIT $1::bigint

-- name: doctor_aged
-- Generations that were dead-lettered because the next retry would have exceeded the maximum age. $1 first seq $2 cap
SELECT seq, generation
FROM {schema}.dead_letter
WHERE seq >= $1::bigint AND cause = 'age_exhausted' AND attempts > 0
ORDER BY seq DESC
LIMIT $2::bigint
