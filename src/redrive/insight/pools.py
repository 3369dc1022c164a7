"""Reports of pools that have waiting deliveries and no worker."""

from __future__ import annotations

from collections.abc import Iterable

from redrive.domain.job_options import options_of
from redrive.errors import RedriveError
from redrive.ledger.base import Ledger
from redrive.ledger.checks import CheckResult, warning
from redrive.ledger.queries import timeline
from redrive.ledger.records import DeliveryView
from redrive.ledger.statements import ledger_now
from redrive.ledger.tables import pools
from redrive.ledger.tx import Tx


def worker_command(names: Iterable[str]) -> str:
    """Return the command that starts a worker for these pools."""
    return " ".join(["redrive worker", *(f"--pool {name}" for name in sorted(set(names)))])


def describe_unserved_pool(tx: Tx, now: int, view: DeliveryView) -> str | None:
    """Name a delivery's pool if no worker runs its handler in that pool. Otherwise, return None."""
    options = options_of(pools.stored_options(tx, timeline.resolve_seq(tx, view.id)))
    pool = pools.Coverage(tx, now).unserved_pool(view.handler, view.envelope_version, options.named_pool)
    return pool and (
        f"no running worker executes handler {view.handler} with envelope version {view.envelope_version} "
        f"in pool {pool}; start one with {worker_command([pool])}"
    )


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
