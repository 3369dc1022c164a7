-- Releases before 0.8.0 do not know job types, and would deliver them to tenants' destinations. They keep working for
-- every other event. On PostgreSQL, all releases publish through the ledger's functions, which have the rule.
--
-- GLOB lets a wildcard span segments, so the number of segments and each fixed segment are compared too.

CREATE TRIGGER delivery_refuses_job_type BEFORE INSERT ON delivery
WHEN new.handler = 'webhook' AND EXISTS (
  SELECT 1 FROM destination d CROSS JOIN subscription s CROSS JOIN event e
  WHERE d.tenant = '' AND s.destination_id = d.destination_id AND e.event_seq = new.event_seq
    AND e.event_type NOT GLOB 'redrive.*' AND e.event_type GLOB s.filter
    AND (length(e.event_type) - length(replace(e.event_type, '.', '')) = length(s.filter) - length(replace(s.filter, '.', ''))
         OR s.filter GLOB '*[*][*]')
    AND NOT EXISTS (
      SELECT 1 FROM json_each('[' || replace(json_quote(s.filter), '.', '","') || ']') segment
      WHERE segment.value NOT IN ('*', '**') AND segment.value IS NOT
            json_extract('[' || replace(json_quote(e.event_type), '.', '","') || ']', '$[' || segment.key || ']'))
    AND NOT EXISTS (SELECT 1 FROM delivery x INDEXED BY delivery_by_event   -- a delivery from before the subscription
                    WHERE x.event_seq = new.event_seq AND x.destination = new.destination))
BEGIN
  -- Older releases recognize the first five words as a version error.
  SELECT RAISE(ABORT, 'this worker is too old to keep jobs from tenants; upgrade every process that publishes to 0.8.0');
END;
