-- Queue depth limits and counts for SQLite. PostgreSQL implements these in its functions.

-- name: ceilings (sqlite)
-- Whether any queue depth limit is set. The range on kind makes this a single index seek.
SELECT EXISTS (SELECT 1 FROM gate INDEXED BY gate_ceiling WHERE max_waiting IS NOT NULL AND kind >= 0)

-- name: ceiling (sqlite)
-- A scope's own queue depth limit, or else its template's. ?1 kind ?2 name ?3 the template's name, or null
SELECT max_waiting, when_full FROM gate WHERE kind = ?1 AND name = ?2 AND max_waiting IS NOT NULL
UNION ALL
SELECT max_waiting, when_full FROM gate WHERE kind = ?1 AND name = ?3 AND max_waiting IS NOT NULL
  AND NOT EXISTS (SELECT 1 FROM gate WHERE kind = ?1 AND name = ?2 AND (max_waiting IS NOT NULL OR exempt = 1))

-- name: waiting_flow (sqlite)
-- Count a flow's waiting deliveries. ?1 route ?2 share ?3 flow ?4 cap
SELECT count(*) FROM (
  SELECT 1 FROM delivery_state INDEXED BY delivery_state_fair
  WHERE disposition = 0 AND hold = 0 AND stage = 0 AND route = ?1 AND lane IN (0, 1, 2) AND share = ?2 AND flow = ?3
  UNION ALL
  SELECT 1 FROM delivery_state INDEXED BY delivery_state_aside
  WHERE disposition = 0 AND (stage <> 0 OR hold <> 0) AND route = ?1 AND share = ?2 AND flow = ?3
  LIMIT ?4)

-- name: waiting_share (sqlite)
-- Count one tenant's waiting deliveries on a route, except webhooks that are set aside. ?1 route ?2 share ?3 cap
SELECT count(*) FROM (
  SELECT 1 FROM delivery_state INDEXED BY delivery_state_fair
  WHERE disposition = 0 AND hold = 0 AND stage = 0 AND route = ?1 AND lane IN (0, 1, 2) AND share = ?2
  UNION ALL
  SELECT 1 FROM delivery_state INDEXED BY delivery_state_aside
  WHERE disposition = 0 AND (stage <> 0 OR hold <> 0) AND route = nullif(?1, 6719790070643480654) AND share = ?2
  LIMIT ?3)

-- name: waiting_route (sqlite)
-- Count a route's waiting deliveries, except webhooks that are set aside. ?1 route ?2 cap
SELECT count(*) FROM (
  SELECT 1 FROM delivery_state INDEXED BY delivery_state_fair
  WHERE disposition = 0 AND hold = 0 AND stage = 0 AND route = ?1
  UNION ALL
  SELECT 1 FROM delivery_state INDEXED BY delivery_state_aside
  WHERE disposition = 0 AND (stage <> 0 OR hold <> 0) AND route = nullif(?1, 6719790070643480654)
  LIMIT ?2)

-- name: waiting_webhooks_aside (sqlite)
-- Count the webhooks that are set aside, but not for a disabled destination. ?1 first share ?2 last share ?3 cap
SELECT count(*) FROM (
  SELECT 1 FROM delivery_state INDEXED BY delivery_state_webhook_aside
  WHERE route + 0 = 6719790070643480654 AND disposition = 0 AND (stage <> 0 OR hold <> 0) AND hold <> 1
    AND share BETWEEN ?1 AND ?2
  LIMIT ?3)

-- name: waiting_disabled (sqlite)
-- Count a flow's deliveries that are held because its destination is disabled. ?1 flow ?2 cap
SELECT count(*) FROM (
  SELECT 1 FROM delivery_state INDEXED BY delivery_state_held WHERE hold <> 0 AND hold + 0 = 1 AND flow = ?1 LIMIT ?2)

-- name: staff_disabled (sqlite)
-- The disabled destinations that are not customers' endpoints. A blob sorts after all text. ?1 tenant, or null for all
SELECT destination_id, tenant FROM destination INDEXED BY destination_staff_disabled
WHERE enabled = 0 AND instr(name, '~') = 0 AND instr(settings, '"stored:secret-') = 0
  AND tenant BETWEEN ifnull(?1, '') AND ifnull(?1, x'')

-- name: is_customer_endpoint (sqlite)
-- ?1 destination
SELECT EXISTS (SELECT 1 FROM managed_endpoint WHERE destination_id = ?1)

-- name: waiting_routes (sqlite)
-- All routes with waiting deliveries, including held ones, found by a loose index scan.
WITH RECURSIVE r (route) AS (
  SELECT min(x.route) FROM (
    SELECT min(route) AS route FROM delivery_state INDEXED BY delivery_state_fair
    WHERE disposition = 0 AND hold = 0 AND stage = 0
    UNION ALL
    SELECT min(route) FROM delivery_state INDEXED BY delivery_state_aside
    WHERE disposition = 0 AND (stage <> 0 OR hold <> 0)) x
  UNION ALL
  SELECT min(ifnull((SELECT min(s.route) FROM delivery_state s INDEXED BY delivery_state_fair
                     WHERE s.disposition = 0 AND s.hold = 0 AND s.stage = 0 AND s.route > r.route), 9223372036854775807),
             ifnull((SELECT min(s.route) FROM delivery_state s INDEXED BY delivery_state_aside
                     WHERE s.disposition = 0 AND (s.stage <> 0 OR s.hold <> 0) AND s.route > r.route),
                    9223372036854775807))
  FROM r WHERE r.route < 9223372036854775807
)
SELECT route FROM r WHERE route < 9223372036854775807

-- name: room (sqlite)
-- Number of attempts in a period, for one tenant or (if null) for all. ?1 tenant ?2 from ?3 to
SELECT sum(CASE WHEN ?1 IS NULL THEN m.attempts ELSE t.served END), min(m.minute)
FROM worker_minute m
LEFT JOIN tenant_minute t ON t.minute = m.minute AND t.worker = m.worker AND t.tenant = ?1
WHERE m.minute > ?2 AND m.minute < ?3

-- name: closed_until (sqlite)
-- Time until which any of these scopes is paused or blocked, or null if none is. Empty names are ignored.
-- ?1 now ?2 handler ?3 destination ?4 tenant
SELECT max(max(CASE WHEN g.pause IS NULL THEN 0 ELSE g.paused_until END, g.blocked_until)) FROM gate g
WHERE (g.kind, g.name) IN (VALUES (0, ''), (1, ?2), (2, ?3), (3, ?4))
  AND max(CASE WHEN g.pause IS NULL THEN 0 ELSE g.paused_until END, g.blocked_until) > ?1
