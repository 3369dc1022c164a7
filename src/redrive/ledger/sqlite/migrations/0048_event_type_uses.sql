-- How each event type has been used, which keeps job types private. See ledger/tables/event_type_uses.py.

CREATE TABLE event_type_use (
  event_type   TEXT    NOT NULL,
  is_job       INTEGER NOT NULL,  -- 1 if an internal destination got the event, 0 if a tenant's destination did
  is_addressed INTEGER NOT NULL,  -- 1 if the event named its destination
  tenant       TEXT    NOT NULL,  -- the first tenant that got the type; empty for all later ones, jobs and releases
  used_at      INTEGER NOT NULL,  -- always 0; only PostgreSQL has concurrent uses to order
  PRIMARY KEY (event_type, is_job, is_addressed, tenant, used_at)
) STRICT, WITHOUT ROWID;

-- Customers choose the types of their examples, so those do not count.
INSERT INTO event_type_use
SELECT * FROM (
  SELECT e.event_type, d.handler <> 'webhook', e.destination IS NOT NULL,
         CASE WHEN d.handler = 'webhook' AND min(e.tenant) = max(e.tenant) THEN min(e.tenant) ELSE '' END, 0
  FROM delivery d CROSS JOIN event e
  WHERE d.event_seq IS NOT NULL AND e.event_seq = d.event_seq AND e.event_key NOT GLOB 'redrive/example/*'
  GROUP BY 1, 2, 3
  UNION  -- jobs that retention or an erasure has deleted
  SELECT substr(handler, 6), 1, 1, '', 0 FROM work_counter WHERE handler GLOB 'http/*')
WHERE event_type NOT GLOB 'redrive.*';

-- Tenants no longer get a type to which an internal destination has subscribed.
-- GLOB would let a wildcard span segments, so the segments of a filter are matched one at a time.
DELETE FROM event_type_use WHERE is_job = 0 AND event_type IN (
  WITH RECURSIVE unmatched (event_type, pattern, type) AS (
    SELECT u.event_type, s.filter || '.', u.event_type || '.'
    FROM destination d CROSS JOIN subscription s CROSS JOIN event_type_use u
    WHERE d.tenant = '' AND s.destination_id = d.destination_id
    UNION ALL
    SELECT event_type, substr(pattern, instr(pattern, '.') + 1), substr(type, instr(type, '.') + 1) FROM unmatched
    WHERE type <> '' AND substr(pattern, 1, instr(pattern, '.')) IN ('*.', substr(type, 1, instr(type, '.'))))
  SELECT event_type FROM unmatched WHERE pattern = CASE type WHEN '' THEN '' ELSE '**.' END);

-- Producers cache each type's recipients until the registry's revision changes.
CREATE TRIGGER job_type_changes_registry AFTER INSERT ON event_type_use WHEN new.is_job = 1
BEGIN
  UPDATE ledger SET registry = random() & 0x3FFFFFFFFFFFFFFF;
END;

-- Events that named no destination and got no delivery.
CREATE INDEX event_unrouted ON event (event_type, accepted_at) WHERE fan_out = 0 AND destination IS NULL;
