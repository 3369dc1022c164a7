-- Derive the uses of event types from history. This blocks no reads or writes, and the previous migration's trigger
-- records the events that are published meanwhile.

INSERT INTO {schema}.event_type_use
WITH past AS MATERIALIZED (
  SELECT e.event_type, (d.handler <> 'webhook')::int AS is_job, (e.destination IS NOT NULL)::int AS is_addressed,
         CASE WHEN min(d.handler) = 'webhook' AND min(e.tenant) = max(e.tenant) THEN min(e.tenant) ELSE '' END AS tenant
  FROM {schema}.event e JOIN {schema}.delivery d ON d.event_seq = e.event_seq
  WHERE e.event_key NOT LIKE 'redrive/example/%'
  GROUP BY 1, 2, 3
  UNION  -- jobs that retention or an erasure has deleted
  SELECT substr(handler, 6), 1, 1, '' FROM {schema}.work_counter WHERE handler LIKE 'http/%'
)
SELECT p.event_type, p.is_job, p.is_addressed, p.tenant, 0 FROM past p
WHERE p.event_type NOT LIKE 'redrive.%' AND (p.is_job = 1 OR NOT EXISTS (
  -- Tenants no longer get a type to which an internal destination has subscribed.
  SELECT 1 FROM {schema}.destination d JOIN {schema}.subscription s ON s.destination_id = d.destination_id
  WHERE d.tenant = ''
    AND p.event_type ~ ('^' || replace(replace(replace(s.filter, '.', '[.]'), '**', '.+'), '*', '[^.]+') || '$')));
