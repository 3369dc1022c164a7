-- Expected causes. A mark covers its unacknowledged dead letters as soon as they exist. A background duty later
-- acknowledges them and stores the mark in their rows, so that surveys need not read them.

-- name: expected_examples
-- The arguments of FailureCause.of, and the tenant. $1 dead letters
SELECT DISTINCT l.handler, l.destination, CASE WHEN l.cause = 'imported' THEN l.scope END, l.category, a.status,
       CASE WHEN a.status IS NULL THEN a.excerpt END, a.location, l.tenant
FROM {schema}.dead_letter l LEFT JOIN {schema}.attempt a
  ON a.seq = l.seq AND a.fence = (SELECT max(n.fence) FROM {schema}.attempt n WHERE n.seq = l.seq)
WHERE l.dead_letter = ANY (ARRAY(SELECT j.value FROM unnest($1::text::bigint[]) AS j (value))) AND l.state || '' = 'open'

-- name: expected_insert
INSERT INTO {schema}.expected_cause (mark, tenant, handler, destination, task, category, status, error, location,
                                     file_length, marked_at, actor, reason)
VALUES ($1::text, $2::text, $3::text, $4::text, $5::text, $6::text, $7::integer, $8::text, $9::text, $10::integer,
        $11::bigint, $12::text, $13::text)
ON CONFLICT (mark) DO NOTHING

-- name: expected_list
-- The marks that apply to a tenant, or all marks with the number and age of their acknowledged dead letters.
-- $1 tenant, or null for all $2 cap
SELECT m.mark, m.tenant, m.handler, m.destination, m.task, m.category, m.status, m.error, m.location,
       (SELECT d.name FROM {schema}.destination d WHERE d.destination_id = m.destination), m.marked_at, m.actor, m.reason,
       m.surges,
       CASE WHEN $1::text IS NULL THEN (SELECT count(*) FROM (
         SELECT 1 FROM {schema}.dead_letter l WHERE l.state = 'open' AND l.acknowledged_at IS NOT NULL AND l.mark = m.mark
         ORDER BY l.died_at LIMIT $2::bigint) AS counted) ELSE 0 END,
       CASE WHEN $1::text IS NULL THEN (
         SELECT l.died_at FROM {schema}.dead_letter l WHERE l.state = 'open' AND l.acknowledged_at IS NOT NULL AND l.mark = m.mark
         ORDER BY l.died_at LIMIT 1) END
FROM {schema}.expected_cause m WHERE $1::text IS NULL OR m.tenant IS NULL OR m.tenant = $1::text
ORDER BY m.marked_at DESC, m.mark

-- name: expected_counts
-- The dead letters that expected_list does not count, by mark. $1 tenant, or null for all $2 cap
SELECT CASE WHEN l.acknowledged_at IS NULL THEN {matching_mark} ELSE l.mark END, count(*), min(l.died_at) FROM (
  SELECT * FROM (SELECT * FROM {schema}.dead_letter WHERE state = 'open' AND acknowledged_at IS NULL AND $1::text IS NULL
                 ORDER BY died_at DESC LIMIT $2::bigint) AS of_all
  UNION ALL
  SELECT * FROM (SELECT * FROM {schema}.dead_letter WHERE state = 'open' AND tenant = $1::text
                 ORDER BY dead_letter + 0 LIMIT $2::bigint) AS of_tenant
) AS l GROUP BY 1

-- name: expected_in_use
SELECT 1 FROM {schema}.expected_cause LIMIT 1

-- name: expected_unacknowledged
-- $1 mark, or null for any $2 cap
SELECT l.dead_letter FROM {schema}.dead_letter l
WHERE l.state = 'open' AND l.acknowledged_at IS NULL AND {matching_mark} LIKE coalesce($1::text, '%')
ORDER BY l.died_at DESC LIMIT $2::bigint

-- name: expected_acknowledge
-- $1 dead letters $2 now
UPDATE {schema}.dead_letter AS l SET mark = {matching_mark}, acknowledged_at = coalesce(nullif(acknowledged_at, 0), $2::bigint)
WHERE dead_letter = ANY (ARRAY(SELECT j.value FROM unnest($1::text::bigint[]) AS j (value)))
  AND state || '' = 'open' AND {matching_mark} IS NOT NULL

-- name: expected_acknowledged
-- $1 mark $2 cap
SELECT dead_letter FROM {schema}.dead_letter WHERE state = 'open' AND acknowledged_at IS NOT NULL AND mark = $1::text
ORDER BY died_at LIMIT $2::bigint

-- name: expected_newest
-- The delivery of a mark's newest acknowledged dead letter. $1 mark $2 tenant, or null for all
SELECT seq FROM {schema}.dead_letter
WHERE state = 'open' AND acknowledged_at IS NOT NULL AND mark = $1::text AND ($2::text IS NULL OR tenant = $2::text)
ORDER BY died_at DESC LIMIT 1

-- name: expected_release
-- $1 dead letters $2 now
UPDATE {schema}.dead_letter SET mark = NULL, acknowledged_at = coalesce(acknowledged_at, $2::bigint)
WHERE dead_letter = ANY (ARRAY(SELECT j.value FROM unnest($1::text::bigint[]) AS j (value)))

-- name: expected_store_surges
UPDATE {schema}.expected_cause SET surges = $2::text WHERE mark = $1::text

-- name: expected_delete
DELETE FROM {schema}.expected_cause WHERE mark = $1::text

-- name: expected_erase
DELETE FROM {schema}.expected_cause WHERE tenant = $1::text
