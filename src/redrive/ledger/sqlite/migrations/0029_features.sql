-- The features in use that end rollback. Older releases keep working until the ledger uses a feature that they lack.
-- See ledger/features.py.

CREATE TABLE ledger_feature (
  feature      TEXT    NOT NULL,
  writer       INTEGER NOT NULL,  -- always 0; PostgreSQL has concurrent writers
  release      TEXT    NOT NULL,  -- the oldest that can handle the feature
  release_rank INTEGER NOT NULL,
  PRIMARY KEY (feature, writer)
) STRICT, WITHOUT ROWID;

-- Workers with the rank of their version, as in features.release_rank. CAST reads a text's leading digits.
CREATE VIEW ledger_worker_release AS
SELECT worker, seen_at, stopped_at,
       ((CAST(version AS INTEGER) * 1000 + CAST(minor AS INTEGER)) * 1000
        + CAST(substr(minor, instr(minor, '.') + 1) AS INTEGER)) * 1000
       + CASE instr(version, '.dev') WHEN 0 THEN 999
              ELSE CAST(substr(version, instr(version, '.dev') + 4) AS INTEGER) END AS release_rank
FROM (SELECT worker, seen_at, stopped_at, version, substr(version, instr(version, '.') + 1) AS minor FROM worker);

CREATE TRIGGER worker_release_required AFTER INSERT ON worker
WHEN (SELECT release_rank FROM ledger_worker_release WHERE worker = NEW.worker)
     < (SELECT max(release_rank) FROM ledger_feature)
     -- It may be the child of a running worker.
     AND NOT EXISTS (SELECT 1 FROM worker w WHERE w.worker <> NEW.worker AND w.host = NEW.host
                     AND w.version = NEW.version AND w.stopped_at IS NULL AND w.seen_at >= NEW.seen_at - 120000000)
BEGIN
  SELECT RAISE(ABORT, 'this worker is too old: the ledger uses features that it lacks; upgrade it, or run redrive check with the newest release to list them');
END;

{backfill 0.5.0}
{backfill 0.6.0}

{record count_throttled}
{record imports}
{record resends}
{record message_copies}
{record endpoints}
{record signatures}
{record addressed_events}
{record ordering}
{record pools}
{record job_options}
{record batches}
{record tenant_schedules}
{record type_tags}
{record raw_bodies}
{record routed_messages}
