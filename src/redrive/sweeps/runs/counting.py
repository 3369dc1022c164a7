"""Read-only counts of a policy's expired rows, for previews and metrics."""

from collections import Counter, defaultdict
from collections.abc import Iterator
from dataclasses import dataclass, replace

from redrive.domain.metrics import SweepBacklog
from redrive.errors import ConfigError
from redrive.ledger.records import Record
from redrive.sweeps.checks import privileges
from redrive.sweeps.policies.policy import RetentionPolicy
from redrive.sweeps.policies.scope import Scope, Value
from redrive.sweeps.reports import report
from redrive.sweeps.runs.admission import CHUNK_SIZE
from redrive.sweeps.selection.impact import Impact, has_first_sweep_limit, measure_impact
from redrive.sweeps.selection.rows import Rows
from redrive.sweeps.selection.survey import scopes
from redrive.sweeps.selection.target import LONG_TIMEOUT_MS, SweptDatabase, translate_errors
from redrive.sweeps.selection.tenant_counts import count_each


@dataclass(frozen=True, slots=True)
class TenantBacklog(Record):
    """One tenant's expired rows."""

    tenant: str
    eligible: int
    """All expired rows, including held and blocked ones."""
    held: int
    """Expired rows under a legal hold."""
    blocked: int = 0
    """Expired rows that another row refers to, or that have an unexpired child."""

    @property
    def removable(self) -> int:
        """Expired rows that are neither held nor blocked."""
        return self.eligible - self.held - self.blocked


def count_by_tenant(target: SweptDatabase, rows: Rows, cutoff_at: int, after: str | None) -> Iterator[TenantBacklog]:
    """Yield each tenant's expired rows, optionally starting ``after`` a tenant."""
    if rows.policy.divide is not None:
        totals = defaultdict[str, Counter[str]](Counter)
        with translate_errors(), target.read_transaction() as db:
            for scope in scopes(db, rows, cutoff_at):
                if str(scope.tenant) > (after or "") and (counts := rows.count(db, scope)).due:
                    totals[str(scope.tenant)].update(eligible=counts.due, held=counts.held, blocked=counts.blocked)
        yield from (TenantBacklog(name, **totals[name]) for name in sorted(totals))
        return
    last_tenant: Value | None = after
    while not rows.is_without_tenant(last_tenant):
        with translate_errors(), target.read_transaction() as db:
            tenants = db.execute(*rows.tenants(last_tenant, cutoff_at, CHUNK_SIZE)).all()
            expired = (Scope(tenant, cutoff_at) for tenant, has_old_rows, _ in tenants if has_old_rows)
            for scope, counts in count_each(
                db, rows, expired if tenants else rows.scopes_without_tenant(db, cutoff_at)
            ):
                yield TenantBacklog(str(scope.tenant), counts.due, counts.held, counts.blocked)
        if not tenants:
            return
        last_tenant = tenants[-1][0]


def count_by_table(target: SweptDatabase, policy: RetentionPolicy, due_at: int) -> Impact:
    """Return the effect on each table of a sweep that is due at ``due_at``."""
    rows, divided_rows = target.rows(_without_partitioner(policy)), target.rows(policy)
    with target.read_transaction(snapshot=True) as db:
        for _, message, hint in privileges.find_missing_privileges(db, privileges.count_privileges(rows.graph)):
            raise ConfigError(message, param="cleanup", hint=hint)
        return replace(
            measure_impact(db, rows, due_at - policy.keep_us, is_first_sweep=has_first_sweep_limit(db, divided_rows)),
            upper_bound=policy.divide is not None,
            archive_us=policy.archive_us,
        )


def count_overdue(target: SweptDatabase, policy: RetentionPolicy, due_at: int) -> SweepBacklog:
    """Count a policy's expired rows that are under no legal hold, and look up its last complete sweep."""
    rows, cutoff_at = target.rows(_without_partitioner(policy)), due_at - policy.keep_us
    with target.read_transaction(statement_ms=LONG_TIMEOUT_MS) as db:
        overdue = sum(counts.due - counts.held for _, counts in count_each(db, rows, scopes(db, rows, cutoff_at)))
        overdue += 0 if policy.without_tenant else rows.count_without_tenant(db, cutoff_at)
        return SweepBacklog(overdue, report.last_complete(db, policy.name))


def _without_partitioner(policy: RetentionPolicy) -> RetentionPolicy:
    """Return the policy without its custom partitioning function (``divide``), so that counting rows does not call it.

    Applications can rely on one call of that function per sweep.
    """
    return replace(policy, divide=None)
