-- Releases before 0.8.0 do not know job types, and would deliver them to tenants' destinations. They keep working for
-- every other event. On PostgreSQL, all releases publish through the ledger's functions, which have the rule.
--
-- GLOB lets a wildcard span segments, so the segments are then matched one at a time. JSON functions cannot split them:
-- older versions of SQLite refuse those functions in a trigger when trusted_schema is off, as it is in some releases.

CREATE TRIGGER delivery_refuses_job_type BEFORE INSERT ON delivery
WHEN new.handler = 'webhook' AND EXISTS (
  SELECT 1 FROM destination d CROSS JOIN subscription s CROSS JOIN event e
  WHERE d.tenant = '' AND s.destination_id = d.destination_id AND e.event_seq = new.event_seq
    AND e.event_type NOT GLOB 'redrive.*' AND e.event_type GLOB s.filter
    AND EXISTS (
      WITH RECURSIVE unmatched (pattern, type) AS (
        SELECT s.filter || '.', e.event_type || '.'
        UNION ALL
        SELECT substr(pattern, instr(pattern, '.') + 1), substr(type, instr(type, '.') + 1) FROM unmatched
        WHERE type <> '' AND substr(pattern, 1, instr(pattern, '.')) IN ('*.', substr(type, 1, instr(type, '.'))))
      SELECT 1 FROM unmatched WHERE pattern = CASE type WHEN '' THEN '' ELSE '**.' END)
    AND NOT EXISTS (SELECT 1 FROM delivery x INDEXED BY delivery_by_event   -- a delivery from before the subscription
                    WHERE x.event_seq = new.event_seq AND x.destination = new.destination))
BEGIN
  -- Older releases recognize the first five words as a version error.
  SELECT RAISE(ABORT, 'this worker is too old to keep jobs from tenants; upgrade every process that publishes to 0.8.0');
END;
