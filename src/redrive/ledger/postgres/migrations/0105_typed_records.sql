-- Tables for the records that earlier releases packed into the keys of the maintenance table.

CREATE TABLE {schema}.sweep_policy_time (
  policy text   NOT NULL,
  event  text   NOT NULL,  -- see ledger/tables/policy_times.py
  at     bigint NOT NULL,
  PRIMARY KEY (policy, event)
);

CREATE TABLE {schema}.sweep_outcome (
  policy       text   NOT NULL PRIMARY KEY,
  due_at       bigint,  -- null if only a check has failed
  first_due_at bigint,
  reviewed_at  bigint NOT NULL
);

CREATE TABLE {schema}.sweep_problem (
  policy   text   NOT NULL,
  cause    text   NOT NULL,
  summary  text   NOT NULL,
  since_at bigint NOT NULL,
  sweep    text,
  delivery text,
  PRIMARY KEY (policy, cause)
);

CREATE TABLE {schema}.sweep_database (
  policy     text    NOT NULL,
  location   text    NOT NULL,  -- a URL, env:NAME, or empty for the ledger's own database
  address    text    NOT NULL,  -- of the ledger, in a process that stored a URL; empty in the row that can be current
  is_current boolean NOT NULL,
  stored_at  bigint  NOT NULL,
  PRIMARY KEY (policy, location, address)
);

CREATE TABLE {schema}.overdue_erasure (
  tenant_digest text   NOT NULL,
  policy        text   NOT NULL,
  kind          text   NOT NULL,  -- records or jobs
  pause         text   NOT NULL,  -- the paused scope in words, or empty
  size          bigint NOT NULL,
  since_at      bigint NOT NULL,
  PRIMARY KEY (tenant_digest, policy, kind, pause)
);

CREATE TABLE {schema}.reuse_check (
  policy    text   NOT NULL,
  handler   text   NOT NULL,
  first_seq bigint NOT NULL,
  event     text   NOT NULL,  -- requested, started or done
  at        bigint NOT NULL,
  PRIMARY KEY (policy, handler, first_seq, event)
);

CREATE TABLE {schema}.queue_stop (
  queue    text   NOT NULL,  -- empty for a duty
  activity text   NOT NULL,
  reason   text   NOT NULL,
  since_at bigint NOT NULL,
  seen_at  bigint NOT NULL,
  PRIMARY KEY (queue, activity)
);

CREATE TABLE {schema}.stream_start (
  ledger_id text NOT NULL,
  stream    text NOT NULL,
  handler   text NOT NULL,
  PRIMARY KEY (ledger_id, stream, handler)
);

CREATE TABLE {schema}.dead_job_feed (
  destination     text   NOT NULL PRIMARY KEY,
  subscribed_at   bigint NOT NULL,
  announced_until bigint NOT NULL
);

CREATE TABLE {schema}.services_in_use (
  digest  text   NOT NULL PRIMARY KEY,
  seen_at bigint NOT NULL
);

-- A key was a kind, followed by a name, a JSON array, or both. The shape of an array has a letter for each element: t for
-- text, i for an integer and n for null. A key with another shape is dropped, because no release could read it.
WITH prefix (kind) AS (VALUES
  ('cleanup policy'), ('sweep stalled'), ('row rate'), ('overdue count of'), ('sweep outcome'), ('sweep problem'),
  ('archives of'), ('archives at'), ('overdue erasure'), ('reuse check'), ('queue stop'), ('stream start'),
  ('job deaths subscribed'), ('job deaths announced'), ('services in use'),
  ('refused sweep'), ('services applied'), ('worker in file')  -- no longer read
),
packed AS (
  DELETE FROM {schema}.maintenance USING prefix WHERE job LIKE kind || ' %'
  RETURNING kind, substr(job, length(kind) + 2) AS name, substring(job FROM '[[].*') AS list, ran_at
),
-- Before PostgreSQL 16, nothing but a pattern can test whether a text is JSON. This one matches what json.dumps wrote.
parsed AS MATERIALIZED (
  SELECT kind, name, ran_at, CASE WHEN list ~ $pattern$(?x)
    ^\[ (
      ( null | 0 | -?[1-9][0-9]{0,16}
        | " ( [^"\\\u0001-\u001f] | \\["\\bfnrt] | \\u(?!0000|d[89a-f])[0-9a-f]{4}
              | \\ud[89ab][0-9a-f]{2}\\ud[c-f][0-9a-f]{2} )* " )
      ( ,\ (?=.) | \]$ )
    )+ $ $pattern$ THEN list::jsonb END AS f
  FROM packed
),
record AS MATERIALIZED (
  SELECT *, (SELECT string_agg(CASE jsonb_typeof(value) WHEN 'string' THEN 't' WHEN 'number' THEN 'i' ELSE 'n' END, ''
                               ORDER BY ordinality) FROM jsonb_array_elements(f) WITH ORDINALITY) AS shape
  FROM parsed
),
outcome AS MATERIALIZED (
  SELECT DISTINCT ON (f ->> 0) f, ran_at FROM record
  WHERE kind = 'sweep outcome' AND shape SIMILAR TO 't[in][tn][tn]i[in]?' ORDER BY f ->> 0, ran_at DESC
),
policy_times AS (
  INSERT INTO {schema}.sweep_policy_time
  SELECT name, CASE kind WHEN 'cleanup policy' THEN 'registered' WHEN 'sweep stalled' THEN 'stalled'
                         WHEN 'row rate' THEN 'rate_refilled' ELSE 'overdue_counted' END, ran_at
  FROM record WHERE kind IN ('cleanup policy', 'sweep stalled', 'row rate', 'overdue count of')
),
outcomes AS (
  INSERT INTO {schema}.sweep_outcome
  SELECT f ->> 0, (f ->> 1)::bigint, (f ->> 5)::bigint, ran_at FROM outcome
),
problems AS (
  -- Releases up to 0.9.0 stored only a summary, and left the problems of an outcome that they ended.
  INSERT INTO {schema}.sweep_problem
  SELECT o.f ->> 0, coalesce(p.f ->> 2, ''), coalesce(p.f ->> 3, o.f ->> 3), coalesce((p.f ->> 4)::bigint, (o.f ->> 4)::bigint),
         CASE WHEN p.f IS NULL THEN o.f ->> 2 ELSE p.f ->> 5 END, p.f ->> 6
  FROM outcome o LEFT JOIN record p
    ON p.kind = 'sweep problem' AND p.shape SIMILAR TO 't[in]tti[tn][tn]'
   AND p.f ->> 0 = o.f ->> 0 AND p.f ->> 1 IS NOT DISTINCT FROM o.f ->> 5
  WHERE o.f ->> 3 IS NOT NULL
  ON CONFLICT DO NOTHING
),
databases AS (
  INSERT INTO {schema}.sweep_database
  SELECT f ->> 0, coalesce(f ->> 1, ''), coalesce(f ->> 2, ''), bool_or(kind = 'archives of'), max(ran_at) FROM record
  WHERE (kind = 'archives of' AND shape SIMILAR TO 't[tn]') OR (kind = 'archives at' AND shape SIMILAR TO 't[tn]t') GROUP BY 1, 2, 3
),
overdue AS (
  INSERT INTO {schema}.overdue_erasure
  SELECT substr(name, 1, 32), f ->> 0, f ->> 1, coalesce(f ->> 2, ''), sum((f ->> 3)::bigint), min((f ->> 4)::bigint) FROM record
  WHERE kind = 'overdue erasure' AND shape SIMILAR TO 'tt[tn]ii' AND f ->> 1 IN ('records', 'jobs') AND name NOT LIKE 'total %'
  GROUP BY 1, 2, 3, 4
),
reuse_checks AS (
  INSERT INTO {schema}.reuse_check
  SELECT f ->> 1, f ->> 2, (f ->> 3)::bigint, f ->> 0, ran_at FROM record WHERE kind = 'reuse check' AND shape SIMILAR TO 'ttti'
  ON CONFLICT DO NOTHING
),
queue_stops AS (
  INSERT INTO {schema}.queue_stop
  SELECT f ->> 0, f ->> 1, f ->> 2, (f ->> 3)::bigint, ran_at FROM record
  WHERE kind = 'queue stop' AND shape SIMILAR TO 'ttti' AND f ->> 2 IN ('failing', 'no_worker', 'paused', 'backlog', 'poison')
  ORDER BY ran_at DESC
  ON CONFLICT DO NOTHING
),
stream_starts AS (
  INSERT INTO {schema}.stream_start
  SELECT f ->> 0, f ->> 1, coalesce(f ->> 2, '') FROM record WHERE kind = 'stream start' AND shape SIMILAR TO 'tt[tn]'
  ON CONFLICT DO NOTHING
),
feeds AS (
  INSERT INTO {schema}.dead_job_feed
  SELECT s.name, s.ran_at, coalesce(a.ran_at, s.ran_at)
  FROM record s LEFT JOIN record a ON a.kind = 'job deaths announced' AND a.name = s.name
  WHERE s.kind = 'job deaths subscribed'
)
INSERT INTO {schema}.services_in_use
SELECT name, ran_at FROM record WHERE kind = 'services in use';
