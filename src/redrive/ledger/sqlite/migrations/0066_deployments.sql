-- What each version of each application declares, and the application and definition of each schedule.

CREATE TABLE worker_deployment (
  digest      TEXT    NOT NULL PRIMARY KEY,
  application TEXT    NOT NULL,
  handlers    TEXT    NOT NULL,  -- JSON array
  schedules   TEXT,              -- JSON object of definitions' digests by name; null if `redrive init` wrote the row
  retention   TEXT,
  template    TEXT,              -- as in endpoint_template
  number      INTEGER NOT NULL,  -- the order of first appearance
  since_at    INTEGER NOT NULL,
  seen_at     INTEGER NOT NULL,
  expires_at  INTEGER NOT NULL
) STRICT;

ALTER TABLE worker ADD COLUMN deployment TEXT;
-- Null until a worker claims the schedule.
ALTER TABLE job_schedule ADD COLUMN application TEXT;
ALTER TABLE job_schedule ADD COLUMN definition TEXT;
ALTER TABLE job_schedule ADD COLUMN catch_up TEXT;
ALTER TABLE job_schedule ADD COLUMN window_us INTEGER;

-- Periods that differ may be those of several applications. Without handlers, no later deployment replaces them.
WITH record AS (SELECT substr(job, 19) AS fields, ran_at FROM maintenance WHERE job LIKE 'retention periods|%'),
period AS (
  SELECT substr(fields, 1, instr(fields, '|') - 1) AS rules,
         json_group_array(substr(fields, instr(fields, '|') + 1)) AS handlers, max(ran_at) AS seen_at
  FROM record GROUP BY 1
)
INSERT INTO worker_deployment
SELECT rules, 'default', CASE WHEN count(*) OVER () = 1 THEN handlers ELSE '[]' END, '{}', rules, NULL, 0,
       seen_at, seen_at, seen_at + 900000000
FROM period;

WITH declared AS MATERIALIZED (
  SELECT substr(job, 21) AS fields, ran_at FROM maintenance WHERE job LIKE 'schedule definition %'
)
UPDATE job_schedule SET (catch_up, window_us) = (
  SELECT fields ->> 3, fields ->> 4 FROM declared WHERE fields ->> 0 = job_schedule.name ORDER BY ran_at DESC LIMIT 1);

DELETE FROM maintenance
WHERE job LIKE 'retention periods|%' OR job LIKE 'schedule definition %' OR job LIKE 'declaring schedule %';
