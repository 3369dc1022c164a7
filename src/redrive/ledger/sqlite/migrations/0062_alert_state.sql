-- Releases up to 0.8.0 kept each group's unresolved alerts in its state. Move them to the tracker, and give each alert a
-- row with its latest notice. A group's own row stays until its notice has been sent.

-- The table is rebuilt, because DROP COLUMN fails if the application has an invalid view in the same file.
CREATE TEMP TABLE old_alert_group AS SELECT * FROM alert_group;
DROP TABLE alert_group;
CREATE TABLE alert_group (
  name       TEXT NOT NULL PRIMARY KEY,
  notice     TEXT,                            -- JSON: the alert's latest notice
  notice_seq INTEGER,                         -- the job that sends it
  tracker    TEXT                             -- JSON: see alerts/store.py
) STRICT;
INSERT INTO alert_group SELECT name, notice, notice_seq, tracker FROM old_alert_group;

INSERT INTO alert_group (name, tracker)
SELECT 'tracker', json_object('conditions', json(conditions), 'alerts', json(alerts))
FROM (SELECT json_group_object(g.name || '/' || c.key, json_set(c.value,
               '$.key', g.name || '/' || c.key, '$.since_at', c.value ->> 'first_seen_at')) AS conditions
      FROM old_alert_group g, json_each(g.state, '$.conditions') c
      WHERE c.value ->> 'alert_id' IS NOT NULL),
     (SELECT json_group_object(a.key, json_object('notified_at', unixepoch(a.value ->> 'at') * 1000000)) AS alerts
      FROM old_alert_group g, json_each(g.state, '$.alerts') a)
WHERE alerts <> '{}'
ON CONFLICT (name) DO UPDATE SET tracker = json_patch(excluded.tracker, tracker);

INSERT OR IGNORE INTO alert_group (name, notice)
SELECT a.key, json_set(a.value, '$.update', 0) FROM old_alert_group g, json_each(g.state, '$.alerts') a;

DROP TABLE old_alert_group;

-- Only stopped workers wrote these: a turn of the survey, and reports of long-running attempts in other formats.
DELETE FROM maintenance WHERE job = 'alerts';
DELETE FROM work_counter WHERE counter IN ('stuck', 'hogging');
