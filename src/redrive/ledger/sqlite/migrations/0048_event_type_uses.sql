-- How each event type has been used, which keeps job types private. See ledger/tables/event_type_uses.py. Older
-- releases keep working, but are refused if they would deliver a private type to a tenant's destination.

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

-- Tenants no longer get a type to which an internal destination has subscribed. Filters match as in migration 47.
DELETE FROM event_type_use WHERE is_job = 0 AND event_type IN (
  WITH RECURSIVE unmatched (event_type, pattern, type) AS (
    SELECT u.event_type, s.filter || '.', u.event_type || '.'
    FROM destination d CROSS JOIN subscription s CROSS JOIN event_type_use u
    WHERE d.tenant = '' AND s.destination_id = d.destination_id
    UNION ALL
    SELECT event_type, substr(pattern, instr(pattern, '.') + 1), substr(type, instr(type, '.') + 1) FROM unmatched
    WHERE type <> '' AND substr(pattern, 1, instr(pattern, '.')) IN ('*.', substr(type, 1, instr(type, '.'))))
  SELECT event_type FROM unmatched WHERE pattern = CASE type WHEN '' THEN '' ELSE '**.' END);

CREATE TRIGGER delivery_records_type_use BEFORE INSERT ON delivery
WHEN new.event_seq IS NOT NULL AND NOT EXISTS (
  SELECT 1 FROM event e CROSS JOIN event_type_use u
  WHERE e.event_seq = new.event_seq AND u.event_type = e.event_type AND u.is_job = (new.handler <> 'webhook')
    AND u.is_addressed = (e.destination IS NOT NULL) AND (+u.tenant = '' OR +u.tenant = e.tenant))
BEGIN
  -- Older releases recognize the first five words as a version error.
  SELECT RAISE(ABORT, 'this worker is too old to keep jobs from tenants; upgrade every process that publishes to 0.9.0')
  FROM event e
  WHERE new.handler = 'webhook' AND e.event_seq = new.event_seq
    AND EXISTS (SELECT 1 FROM event_type_use u WHERE u.event_type = e.event_type AND u.is_job = 1)
    AND NOT EXISTS (SELECT 1 FROM event_type_use u
                    WHERE u.event_type = e.event_type AND u.is_job = 0 AND u.is_addressed <= (e.destination IS NOT NULL))
    AND NOT EXISTS (SELECT 1 FROM delivery x INDEXED BY delivery_by_event   -- a delivery from before the type was private
                    WHERE x.event_seq = new.event_seq AND x.destination = new.destination);
  -- Only the first delivery of a publish counts, and not a resend.
  INSERT INTO event_type_use
  SELECT e.event_type, new.handler <> 'webhook', e.destination IS NOT NULL,
         CASE WHEN new.handler = 'webhook' AND NOT EXISTS (
           SELECT 1 FROM event_type_use u WHERE u.event_type = e.event_type AND u.tenant <> e.tenant
         ) THEN e.tenant ELSE '' END, 0
  FROM event e
  WHERE e.event_seq = new.event_seq AND e.fan_out > 0
    AND e.event_type NOT GLOB 'redrive.*' AND e.event_key NOT GLOB 'redrive/example/*'
    AND NOT EXISTS (SELECT 1 FROM delivery x INDEXED BY delivery_by_event WHERE x.event_seq = new.event_seq);
END;

-- Producers cache each type's recipients until the registry's revision changes.
CREATE TRIGGER job_type_changes_registry AFTER INSERT ON event_type_use WHEN new.is_job = 1
BEGIN
  UPDATE ledger SET registry = random() & 0x3FFFFFFFFFFFFFFF;
END;

-- Events that named no destination and got no delivery.
CREATE INDEX event_unrouted ON event (event_type, accepted_at) WHERE fan_out = 0 AND destination IS NULL;
