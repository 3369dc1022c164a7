"""Reports of pools that have waiting deliveries and no worker."""

from __future__ import annotations

from redrive.errors import RedriveError
from redrive.insight.health.causes import CauseFinder
from redrive.insight.health.wording import worker_command as worker_command
from redrive.ledger.base import Ledger
from redrive.ledger.checks import CheckResult, warning
from redrive.ledger.queries import timeline
from redrive.ledger.records import DeliveryView
from redrive.ledger.statements import ledger_now
from redrive.ledger.stats import backlog
from redrive.ledger.tables import pools
from redrive.ledger.tx import Tx


def describe_unserved_pool(tx: Tx, now: int, view: DeliveryView) -> str | None:
    """Name a delivery's pool if no worker runs its handler in that pool. Otherwise, return None."""
    groups = backlog.load_deliveries(tx, now, [timeline.resolve_seq(tx, view.id)])
    causes = (cause for _, cause in CauseFinder(tx, now, view.tenant).examine(groups))
    return next((str(cause.describe()) for cause in causes if cause.scope.kind == "pool"), None)


def describe_unserved_pools(tx: Tx, now: int) -> list[str]:
    """Describe each pool that has waiting deliveries and no worker."""
    return [
        f"pool {name} has waiting deliveries that no worker runs; start one with {worker_command([name])}"
        for name in sorted({*pools.unserved_pools(tx, now).values()})
    ]


def check_pools(ledger: Ledger) -> list[CheckResult]:
    """Warn of pools whose waiting deliveries no worker runs."""
    estimate = ledger.estimate()
    try:
        names = sorted({*ledger.read_sync(lambda tx: pools.unserved_pools(tx, ledger_now(tx, estimate))).values()})
    except RedriveError:  # a role that only enqueues cannot read the workers
        return []
    return [
        warning(f"pool {name}", "has waiting deliveries that no worker runs", f"run: {worker_command([name])}")
        for name in names
    ]
