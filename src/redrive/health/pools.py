"""Reports of pools that have waiting deliveries and no worker."""

from redrive.errors import RedriveError
from redrive.health.blockers.wording import worker_command
from redrive.ledger.base import Ledger
from redrive.ledger.checks import CheckResult, warning
from redrive.ledger.statements import ledger_now
from redrive.ledger.tables import pools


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
