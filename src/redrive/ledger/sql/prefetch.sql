-- The deliveries that may be leased before a slot is free for them (prefetched).
--
-- If the worker is killed, a prefetched delivery is recorded as lost although it never started. So it must have another
-- attempt, a policy that retries unknown outcomes, and time for that retry with a minute to spare. It must not keep
-- other work waiting, as a lock, sequence or limit would. Replays and sweeps are rationed too. A delivery that was
-- returned unstarted is not prefetched again, so it cannot be passed back and forth.

-- name: prefetchable_count (postgres)
-- How many of these deliveries, which this transaction has just leased, may be prefetched. $1 seqs
SELECT count(*)
FROM {schema}.delivery_state s
JOIN {schema}.delivery d ON d.seq = s.seq
CROSS JOIN LATERAL (
  SELECT x.spec ->> 'on_unknown' AS on_unknown, (x.spec ->> 'cap')::bigint AS cap,
         greatest((x.spec ->> 'base')::bigint, (x.spec ->> 'floor')::bigint) AS first_delay
  FROM (SELECT y.spec::jsonb AS spec FROM {schema}.policy y WHERE y.version = d.policy_version OFFSET 0) x OFFSET 0) p
WHERE s.seq = ANY ($1::text::bigint[]) AND s.attempt + 0 < s.max_attempts AND p.on_unknown = 'retry'
  AND s.deadline_at > s.leased_until + CASE WHEN s.attempt = 1 THEN p.first_delay ELSE p.cap END + 60000000
  AND s.limited IS NOT TRUE AND NOT EXISTS (SELECT 1 FROM {schema}.order_member m WHERE m.seq = s.seq)
  AND s.generation = 0 AND d.handler NOT IN ('sweep', 'cleanup') AND s.deferrals = 0

-- name: prefetchable_count (sqlite)
-- How many of these deliveries, which are about to be leased, may be prefetched. The caller checks their limits.
-- ?1 seqs (JSON array) ?2 leased_until
SELECT count(*)
FROM json_each(?1) c
CROSS JOIN delivery_state s ON s.seq = c.value
CROSS JOIN delivery d ON d.seq = s.seq
CROSS JOIN policy p ON p.version = d.policy_version
WHERE s.attempt + 1 < s.max_attempts AND json_extract(p.spec, '$.on_unknown') = 'retry'
  AND s.deadline_at > ?2 + 60000000
      + CASE WHEN s.attempt = 0 THEN max(json_extract(p.spec, '$.base'), json_extract(p.spec, '$.floor'))
             ELSE json_extract(p.spec, '$.cap') END
  AND NOT EXISTS (SELECT 1 FROM order_member m WHERE m.seq = s.seq)
  AND s.generation = 0 AND d.handler NOT IN ('sweep', 'cleanup') AND s.deferrals = 0

-- name: reserve_prefetch (postgres)
-- The statement reserve, for a prefetching claim: see reserve_prefetch. $22 the room for webhooks, or null
SELECT seq, delivery_id, handler, tenant, scope, destination, generation, attempt, max_attempts, deadline_at, fence,
       started_at, leased_until, deferrals, ambiguous, envelope_version, content_type, payload, payload_hash,
       policy_version, event_id, event_type, occurred_at, available_at, info
FROM {schema}.reserve_prefetch($1::int, $2::text::bigint[], $3::int, $4::int, $5::int, $6::bigint, $7::bigint,
                               $8::boolean, $9::boolean, $10::text::bigint[], $11::text::int[], $12::text::bigint[],
                               $13::text::int[], $14::text::bigint[], $15::text::bigint[], $16::text::bigint[],
                               $17::text::bigint[], $18::text::bigint[], $19::bigint, $20::text, $22::int)
WHERE {schema}.is_registered($1::int, $21::text)
