"""Worker reports that drive a circuit breaker."""

import asyncio
from typing import Any

from tests.support.fair_support import QueueHarness
from tests.support.reads_support import SECOND

from redrive.domain.breaker import BreakerRules
from redrive.domain.outcome import Category, Outcome, OutcomeKind
from redrive.domain.worker_report import DestinationTally, WorkerReport

RULES = BreakerRules(volume=10, open_us=30 * SECOND, open_most_us=100 * SECOND)


def tally(ok: int = 0, failed: int = 0, *, at: int = 0, name: str = "d") -> DestinationTally:
    """Attempts that started at ``at``."""
    return DestinationTally(name, ok, failed, at if ok else None, at if failed else None)


def report(
    queue: QueueHarness, *tallies: DestinationTally, rules: BreakerRules = RULES, worker: int = 0
) -> frozenset[str]:
    open_destinations: frozenset[str] = asyncio.run(
        queue.desk.ledger.report(worker or queue.desk.worker, WorkerReport(destinations=tallies), rules)
    )
    return open_destinations


def retry_outcome(category: Category, status: int | None, wait: int | None, **fields: Any) -> Outcome:
    return Outcome(OutcomeKind.RETRYABLE, category, status, wait, **fields)


RETRY_AFTER = 20 * SECOND

TOO_MANY = retry_outcome(Category.HTTP_429, 429, RETRY_AFTER)
