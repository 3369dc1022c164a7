-- Releases up to 0.8.0 kept each group's unresolved alerts in its state. Move them to the tracker, and give each alert a
-- row with its latest notice. A group's own row stays until its notice has been sent.

ALTER TABLE {schema}.alert_group ALTER COLUMN state DROP NOT NULL;

INSERT INTO {schema}.alert_group AS t (name, tracker)
SELECT 'tracker', jsonb_build_object('conditions', coalesce(conditions, '{}'), 'alerts', alerts)::text
FROM (SELECT jsonb_object_agg(g.name || '/' || c.key, c.value || jsonb_build_object(
               'key', g.name || '/' || c.key, 'since_at', c.value -> 'first_seen_at')) AS conditions
      FROM {schema}.alert_group g, jsonb_each(g.state::jsonb -> 'conditions') c
      WHERE c.value ->> 'alert_id' IS NOT NULL) AS announced,
     (SELECT jsonb_object_agg(a.key, jsonb_build_object(
               'notified_at', extract(epoch FROM (a.value ->> 'at')::timestamptz)::bigint * 1000000)) AS alerts
      FROM {schema}.alert_group g, jsonb_each(g.state::jsonb -> 'alerts') a) AS unresolved
WHERE alerts IS NOT NULL
ON CONFLICT (name) DO UPDATE SET tracker = (t.tracker::jsonb || jsonb_build_object(
  'conditions', (excluded.tracker::jsonb -> 'conditions') || (t.tracker::jsonb -> 'conditions'),
  'alerts', (excluded.tracker::jsonb -> 'alerts') || (t.tracker::jsonb -> 'alerts')))::text;

INSERT INTO {schema}.alert_group (name, notice)
SELECT a.key, (a.value || '{"update": 0}')::text FROM {schema}.alert_group g, jsonb_each(g.state::jsonb -> 'alerts') a
ON CONFLICT (name) DO NOTHING;

ALTER TABLE {schema}.alert_group DROP COLUMN state;

-- Only stopped workers wrote these: a turn of the survey, and reports of long-running attempts in other formats.
DELETE FROM {schema}.maintenance WHERE job = 'alerts';
DELETE FROM {schema}.work_counter WHERE counter IN ('stuck', 'hogging');
