-- Keep 90 days, and each DAG's last scheduled run.
WITH last_run AS (
    SELECT dag_id, max(start_date) AS start_date FROM dag_run WHERE NOT external_trigger GROUP BY dag_id
)
DELETE FROM dag_run
WHERE start_date < now() - interval '90 days' AND (dag_id, start_date) NOT IN (SELECT * FROM last_run);
DELETE FROM task_instance WHERE start_date < now() - interval '90 days';
DELETE FROM xcom WHERE "timestamp" < now() - interval '90 days';
DELETE FROM task_fail WHERE start_date < now() - interval '90 days';
DELETE FROM log WHERE dttm < now() - interval '90 days';
DELETE FROM job WHERE latest_heartbeat < now() - interval '90 days';
