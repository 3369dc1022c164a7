-- Tables for the records that earlier releases packed into the keys of the maintenance table.

CREATE TABLE sweep_policy_time (
  policy TEXT    NOT NULL,
  event  TEXT    NOT NULL,  -- see ledger/tables/policy_times.py
  at     INTEGER NOT NULL,
  PRIMARY KEY (policy, event)
) STRICT, WITHOUT ROWID;

CREATE TABLE sweep_outcome (
  policy       TEXT    NOT NULL PRIMARY KEY,
  due_at       INTEGER,  -- null if only a check has failed
  first_due_at INTEGER,
  reviewed_at  INTEGER NOT NULL
) STRICT, WITHOUT ROWID;

CREATE TABLE sweep_problem (
  policy   TEXT    NOT NULL,
  cause    TEXT    NOT NULL,
  summary  TEXT    NOT NULL,
  since_at INTEGER NOT NULL,
  sweep    TEXT,
  delivery TEXT,
  PRIMARY KEY (policy, cause)
) STRICT, WITHOUT ROWID;

CREATE TABLE sweep_database (
  policy     TEXT    NOT NULL,
  location   TEXT    NOT NULL,  -- a URL, env:NAME, or empty for the ledger's own database
  address    TEXT    NOT NULL,  -- of the ledger, in a process that stored a URL; empty in the row that can be current
  is_current INTEGER NOT NULL,
  stored_at  INTEGER NOT NULL,
  PRIMARY KEY (policy, location, address)
) STRICT, WITHOUT ROWID;

CREATE TABLE overdue_erasure (
  tenant_digest TEXT    NOT NULL,
  policy        TEXT    NOT NULL,
  kind          TEXT    NOT NULL,  -- records or jobs
  pause         TEXT    NOT NULL,  -- the paused scope in words, or empty
  size          INTEGER NOT NULL,
  since_at      INTEGER NOT NULL,
  PRIMARY KEY (tenant_digest, policy, kind, pause)
) STRICT, WITHOUT ROWID;

CREATE TABLE reuse_check (
  policy    TEXT    NOT NULL,
  handler   TEXT    NOT NULL,
  first_seq INTEGER NOT NULL,
  event     TEXT    NOT NULL,  -- requested, started or done
  at        INTEGER NOT NULL,
  PRIMARY KEY (policy, handler, first_seq, event)
) STRICT, WITHOUT ROWID;

CREATE TABLE queue_stop (
  queue    TEXT    NOT NULL,  -- empty for a duty
  activity TEXT    NOT NULL,
  reason   TEXT    NOT NULL,
  since_at INTEGER NOT NULL,
  seen_at  INTEGER NOT NULL,
  PRIMARY KEY (queue, activity)
) STRICT, WITHOUT ROWID;

CREATE TABLE stream_start (
  ledger_id TEXT    NOT NULL,
  stream    TEXT    NOT NULL,
  handler   TEXT    NOT NULL,
  PRIMARY KEY (ledger_id, stream, handler)
) STRICT, WITHOUT ROWID;

CREATE TABLE dead_job_feed (
  destination     TEXT    NOT NULL PRIMARY KEY,
  subscribed_at   INTEGER NOT NULL,
  announced_until INTEGER NOT NULL
) STRICT, WITHOUT ROWID;

CREATE TABLE services_in_use (
  digest  TEXT    NOT NULL PRIMARY KEY,
  seen_at INTEGER NOT NULL
) STRICT, WITHOUT ROWID;

-- A key was a kind, followed by a name, a JSON array, or both. The shape of an array has a letter for each element: t for
-- text, i for an integer and n for null. A key with another shape is dropped, because no release could read it.
CREATE TEMP TABLE packed_record AS
WITH prefix (kind) AS (VALUES
  ('cleanup policy'), ('sweep stalled'), ('row rate'), ('overdue count of'), ('sweep outcome'), ('sweep problem'),
  ('archives of'), ('archives at'), ('overdue erasure'), ('reuse check'), ('queue stop'), ('stream start'),
  ('job deaths subscribed'), ('job deaths announced'), ('services in use'),
  ('refused sweep'), ('services applied'), ('worker in file')  -- no longer read
),
packed AS (
  SELECT job, kind, substr(job, length(kind) + 2) AS name, substr(job, instr(job, '[')) AS list, ran_at
  FROM maintenance JOIN prefix ON job GLOB kind || ' *'
),
parsed AS MATERIALIZED (SELECT job, kind, name, ran_at, CASE WHEN json_valid(list) THEN list END AS f FROM packed)
SELECT *, (SELECT group_concat(iif(type = typeof(atom), substr(type, 1, 1), '?'), '')
           FROM json_each(f)) AS shape
FROM parsed;

CREATE TEMP TABLE packed_outcome AS
SELECT f, max(ran_at) AS ran_at FROM packed_record
WHERE kind = 'sweep outcome' AND (shape GLOB 't[in][tn][tn]i' OR shape GLOB 't[in][tn][tn]i[in]') GROUP BY f ->> 0;

INSERT INTO sweep_policy_time
SELECT name, CASE kind WHEN 'cleanup policy' THEN 'registered' WHEN 'sweep stalled' THEN 'stalled'
                       WHEN 'row rate' THEN 'rate_refilled' ELSE 'overdue_counted' END, ran_at
FROM packed_record WHERE kind IN ('cleanup policy', 'sweep stalled', 'row rate', 'overdue count of');

INSERT INTO sweep_outcome
SELECT f ->> 0, f ->> 1, f ->> 5, ran_at FROM packed_outcome;

-- Releases up to 0.9.0 stored only a summary, and left the problems of an outcome that they ended.
INSERT INTO sweep_problem
SELECT o.f ->> 0, coalesce(p.f ->> 2, ''), coalesce(p.f ->> 3, o.f ->> 3), coalesce(p.f ->> 4, o.f ->> 4),
       CASE WHEN p.f IS NULL THEN o.f ->> 2 ELSE p.f ->> 5 END, p.f ->> 6
FROM packed_outcome o LEFT JOIN packed_record p
  ON p.kind = 'sweep problem' AND p.shape GLOB 't[in]tti[tn][tn]'
 AND p.f ->> 0 = o.f ->> 0 AND p.f ->> 1 IS o.f ->> 5
WHERE o.f ->> 3 IS NOT NULL
ON CONFLICT DO NOTHING;

INSERT INTO sweep_database
SELECT f ->> 0, coalesce(f ->> 1, ''), coalesce(f ->> 2, ''), max(kind = 'archives of'), max(ran_at) FROM packed_record
WHERE (kind = 'archives of' AND shape GLOB 't[tn]') OR (kind = 'archives at' AND shape GLOB 't[tn]t') GROUP BY 1, 2, 3;

INSERT INTO overdue_erasure
SELECT substr(name, 1, 32), f ->> 0, f ->> 1, coalesce(f ->> 2, ''), sum(f ->> 3), min(f ->> 4) FROM packed_record
WHERE kind = 'overdue erasure' AND shape GLOB 'tt[tn]ii' AND f ->> 1 IN ('records', 'jobs') AND name NOT LIKE 'total %'
GROUP BY 1, 2, 3, 4;

INSERT INTO reuse_check
SELECT f ->> 1, f ->> 2, f ->> 3, f ->> 0, ran_at FROM packed_record WHERE kind = 'reuse check' AND shape GLOB 'ttti'
ON CONFLICT DO NOTHING;

INSERT INTO queue_stop
SELECT f ->> 0, f ->> 1, f ->> 2, f ->> 3, ran_at FROM packed_record
WHERE kind = 'queue stop' AND shape GLOB 'ttti' AND f ->> 2 IN ('failing', 'no_worker', 'paused', 'backlog', 'poison')
ORDER BY ran_at DESC
ON CONFLICT DO NOTHING;

INSERT INTO stream_start
SELECT f ->> 0, f ->> 1, coalesce(f ->> 2, '') FROM packed_record WHERE kind = 'stream start' AND shape GLOB 'tt[tn]'
ON CONFLICT DO NOTHING;

INSERT INTO dead_job_feed
SELECT s.name, s.ran_at, coalesce(a.ran_at, s.ran_at)
FROM packed_record s LEFT JOIN packed_record a ON a.kind = 'job deaths announced' AND a.name = s.name
WHERE s.kind = 'job deaths subscribed';

INSERT INTO services_in_use
SELECT name, ran_at FROM packed_record WHERE kind = 'services in use';

DELETE FROM maintenance WHERE job IN (SELECT job FROM packed_record);
DROP TABLE temp.packed_record;
DROP TABLE temp.packed_outcome;
