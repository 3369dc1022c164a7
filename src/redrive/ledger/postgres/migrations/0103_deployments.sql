-- What each version of each application declares, and the application and definition of each schedule.

CREATE TABLE {schema}.worker_deployment (
  digest      text   NOT NULL PRIMARY KEY,
  application text   NOT NULL,
  handlers    text   NOT NULL,  -- JSON array
  schedules   text,             -- JSON object of definitions' digests by name; null if `redrive init` wrote the row
  retention   text,
  template    text,             -- as in endpoint_template
  number      bigint NOT NULL,  -- the order of first appearance
  since_at    bigint NOT NULL,
  seen_at     bigint NOT NULL,
  expires_at  bigint NOT NULL
);

ALTER TABLE {schema}.worker ADD COLUMN deployment text;
ALTER TABLE {schema}.job_schedule
  ADD COLUMN application text,  -- null until a worker claims the schedule
  ADD COLUMN definition  text,
  ADD COLUMN catch_up    text,
  ADD COLUMN window_us   bigint;

-- Periods that differ may be those of several applications. Without handlers, no later deployment replaces them.
WITH period AS (
  SELECT split_part(job, '|', 2) AS rules, json_agg(split_part(job, '|', 3))::text AS handlers, max(ran_at) AS seen_at
  FROM {schema}.maintenance WHERE job LIKE 'retention periods|%' GROUP BY 1
)
INSERT INTO {schema}.worker_deployment
SELECT rules, 'default', CASE WHEN count(*) OVER () = 1 THEN handlers ELSE '[]' END, '{}', rules, NULL, 0,
       seen_at, seen_at, seen_at + 900000000
FROM period;

WITH declared AS MATERIALIZED (
  SELECT substr(job, 21)::json AS fields, ran_at FROM {schema}.maintenance WHERE job LIKE 'schedule definition %'
)
UPDATE {schema}.job_schedule s SET (catch_up, window_us) = (
  SELECT fields ->> 3, (fields ->> 4)::bigint FROM declared WHERE fields ->> 0 = s.name ORDER BY ran_at DESC LIMIT 1);

DELETE FROM {schema}.maintenance
WHERE job LIKE 'retention periods|%' OR job LIKE 'schedule definition %' OR job LIKE 'declaring schedule %';
