-- Erasure of tenants.

-- The latest erasure of each tenant.
CREATE TABLE tenant_erasure (
  tenant      TEXT NOT NULL PRIMARY KEY,
  due_at      INTEGER,                -- when a worker may continue it; null once it has finished
  finished_at INTEGER,
  progress    TEXT NOT NULL           -- JSON, see erasure/state.py
) STRICT;
CREATE INDEX tenant_erasure_due ON tenant_erasure (due_at) WHERE due_at IS NOT NULL;

-- See ledger/tables/audit_tenants.py. The digest does not cover this column. It is null in entries from before this migration.
ALTER TABLE audit ADD COLUMN tenant TEXT;
CREATE INDEX audit_by_tenant ON audit (tenant, audit);

-- An erasure may set a missing tenant, or redact all of an entry's texts.
DROP TRIGGER audit_no_update;
CREATE TRIGGER audit_no_update BEFORE UPDATE ON audit
WHEN NOT EXISTS (SELECT 1 FROM purging)
  OR (NEW.audit, NEW.at, NEW.action, NEW.role, NEW.source, NEW.digest)
     IS NOT (OLD.audit, OLD.at, OLD.action, OLD.role, OLD.source, OLD.digest)
  OR iif(OLD.tenant IS NULL,
         (NEW.actor, NEW.target, NEW.reason, NEW.before, NEW.after)
           IS NOT (OLD.actor, OLD.target, OLD.reason, OLD.before, OLD.after),
         OLD.tenant = '' OR NEW.actor <> '[erased]' OR NEW.target <> '[erased]'
           OR coalesce(NEW.reason, NEW.before, NEW.after) IS NOT NULL)
BEGIN SELECT RAISE(ABORT, 'redrive: audit is append-only'); END;

-- An erasure may clear an attempt's excerpt and message.
DROP TRIGGER attempt_no_update;
CREATE TRIGGER attempt_no_update BEFORE UPDATE ON attempt
WHEN NOT EXISTS (SELECT 1 FROM purging) OR NEW.excerpt IS NOT NULL
  OR (NEW.message IS NOT NULL AND NEW.message IS NOT OLD.message)
  OR (NEW.seq, NEW.fence, NEW.generation, NEW.number, NEW.worker, NEW.started_at, NEW.ended_at, NEW.duration, NEW.outcome,
      NEW.category, NEW.status, NEW.retry_after, NEW.next_at, NEW.deferrals, NEW.flags, NEW.location, NEW.stack)
     IS NOT
     (OLD.seq, OLD.fence, OLD.generation, OLD.number, OLD.worker, OLD.started_at, OLD.ended_at, OLD.duration, OLD.outcome,
      OLD.category, OLD.status, OLD.retry_after, OLD.next_at, OLD.deferrals, OLD.flags, OLD.location, OLD.stack)
BEGIN SELECT RAISE(ABORT, 'redrive: attempt is append-only'); END;

-- An erasure may remove a tenant from the stored preview of a shared replay.
DROP TRIGGER redrive_frozen;
CREATE TRIGGER redrive_frozen BEFORE UPDATE ON redrive
WHEN OLD.state <> 'freezing' AND (
  NEW.digest <> OLD.digest OR NEW.selected <> OLD.selected OR NEW.author <> OLD.author OR NEW.attempts <> OLD.attempts
  OR NEW.reason <> OLD.reason OR NEW.selection <> OLD.selection OR NEW.canary <> OLD.canary
  OR NEW.halt_percent <> OLD.halt_percent OR NEW.interval_ns <> OLD.interval_ns OR NEW.expires_at <> OLD.expires_at
  OR NEW.second_person <> OLD.second_person
  OR (NEW.shown <> OLD.shown AND NOT EXISTS (SELECT 1 FROM purging))
  OR (OLD.approver IS NOT NULL AND NEW.approver IS NOT OLD.approver)
  OR (OLD.state IN ('rejected', 'done', 'ended', 'expired') AND NEW.state <> OLD.state))
BEGIN SELECT RAISE(ABORT, 'redrive: what was planned does not change'); END;
