-- The keys, indexes and time columns of the tables that `airflow db clean` covers in Apache Airflow 2.
CREATE TABLE dag_run (
    id integer PRIMARY KEY, dag_id text NOT NULL, run_id text NOT NULL, external_trigger boolean NOT NULL,
    queued_at timestamptz, start_date timestamptz, UNIQUE (dag_id, run_id)
);
CREATE TABLE task_instance (
    dag_id text, task_id text, run_id text, map_index integer, start_date timestamptz,
    PRIMARY KEY (dag_id, task_id, run_id, map_index),
    FOREIGN KEY (dag_id, run_id) REFERENCES dag_run (dag_id, run_id) ON DELETE CASCADE
);
CREATE INDEX ON task_instance (dag_id, run_id);
CREATE TABLE xcom (
    dag_run_id integer, task_id text, map_index integer, key text, dag_id text NOT NULL, run_id text NOT NULL,
    value bytea, "timestamp" timestamptz NOT NULL,
    PRIMARY KEY (dag_run_id, task_id, map_index, key),
    FOREIGN KEY (dag_id, task_id, run_id, map_index) REFERENCES task_instance ON DELETE CASCADE
);
CREATE INDEX ON xcom (dag_id, task_id, run_id, map_index);
CREATE TABLE task_fail (
    id integer PRIMARY KEY, dag_id text NOT NULL, task_id text NOT NULL, run_id text NOT NULL,
    map_index integer NOT NULL, start_date timestamptz,
    FOREIGN KEY (dag_id, task_id, run_id, map_index) REFERENCES task_instance ON DELETE CASCADE
);
CREATE INDEX ON task_fail (dag_id, task_id, run_id, map_index);
CREATE TABLE log (id integer PRIMARY KEY, dag_id text, dttm timestamptz);
CREATE INDEX ON log (dttm);
CREATE TABLE job (id integer PRIMARY KEY, job_type text, latest_heartbeat timestamptz);

-- Airflow has no index for these ages.
CREATE INDEX ON dag_run (start_date);
CREATE INDEX ON task_instance (start_date);
CREATE INDEX ON xcom ("timestamp");
CREATE INDEX ON task_fail (start_date);
CREATE INDEX ON job (latest_heartbeat);

-- Some DAGs stopped long ago, some runs and tasks never started, and some tasks were rerun recently.
INSERT INTO dag_run
SELECT n, 'dag' || n % 12, 'run' || n, n % 7 = 0, ago(n % 200),
    CASE WHEN n % 19 > 0 THEN ago(n % 200 + CASE WHEN n % 12 < 3 THEN 100 ELSE 0 END) END
FROM generate_series(1, 600) AS n;
INSERT INTO task_instance
SELECT dag_id, 'task' || n, run_id, -1,
    CASE WHEN (id + n) % 5 = 0 THEN NULL WHEN (id + n) % 11 = 0 THEN ago(2) ELSE start_date END
FROM dag_run, generate_series(1, 3) AS n;
INSERT INTO xcom
SELECT id, task_id, map_index, 'result', dag_id, run_id, '\x00ff', coalesce(task_instance.start_date, ago(id % 150))
FROM task_instance JOIN dag_run USING (dag_id, run_id) WHERE id % 2 = 0;
INSERT INTO task_fail
SELECT row_number() OVER (), dag_id, task_id, run_id, map_index, start_date FROM task_instance WHERE task_id = 'task2';
INSERT INTO log SELECT n, 'dag' || n % 12, ago(n % 200) FROM generate_series(1, 600) AS n;
INSERT INTO job SELECT n, 'LocalTaskJob', CASE WHEN n % 9 > 0 THEN ago(n % 200) END FROM generate_series(1, 600) AS n;
