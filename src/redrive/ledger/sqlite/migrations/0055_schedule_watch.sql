-- Record until when workers ran without reporting overdue schedules, so that the schedules that were removed long
-- before raise no alert: see insight/health/overdue_schedules.py.

INSERT INTO maintenance (job, ran_at)
SELECT 'unwatched schedules', seen_at FROM worker ORDER BY seen_at DESC LIMIT 1
ON CONFLICT (job) DO NOTHING;
