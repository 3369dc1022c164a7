"""Problems with broker queues. They leave no delivery in the ledger, so workers record them there for alerts."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from typing import Final, Literal

from redrive.domain.handlers import QUEUE_PREFIX
from redrive.domain.identity import derive_id
from redrive.domain.units import HOUR, MINUTE
from redrive.errors import LedgerError
from redrive.insight.health.records import BlockerCode, BlockerSeverity, WorkBlocker
from redrive.ledger.base import Ledger
from redrive.ledger.records import Count
from redrive.ledger.statements import sql
from redrive.ledger.tx import Tx

_PROBLEMS: Final = {
    "consume": ("workers cannot consume queue {}", 5 * MINUTE),
    "import": ("workers cannot import the dead letters of queue {}", 5 * MINUTE),
    "poison": ("messages of queue {} cannot become jobs, and go to the broker's dead-letter queue", HOUR),
}
"""Each problem's summary, and how long it remains an incident after it was last recorded."""


async def record_problem(ledger: Ledger, queue: str, problem: Literal["consume", "import", "poison"]) -> None:
    """Record that a queue has a problem now, unless the ledger is failing too."""
    job = f"queue problem {problem} {queue}"
    with contextlib.suppress(LedgerError):
        await ledger.transact(lambda tx, now: tx.run(sql("maintenance_set"), (job, now)), "maintenance")


def find_incidents(tx: Tx, now: int) -> Iterator[WorkBlocker]:
    """Yield an incident for each problem that a worker has recorded recently."""
    for problem, (summary, duration_us) in _PROBLEMS.items():
        for job, recorded_at in tx.rows(sql("maintenance_jobs"), (f"queue problem {problem} %",)):
            if now - recorded_at < duration_us:
                queue = job.rpartition(" ")[2]
                yield WorkBlocker(
                    id=f"blk_{derive_id('blocker', job)[:8].hex()}",
                    code=BlockerCode.NOT_CONSUMED,
                    severity=BlockerSeverity.INCIDENT,
                    scope="handler",
                    name=QUEUE_PREFIX + queue,
                    tenant=None,
                    since_at=recorded_at,
                    waiting=Count(0),
                    summary=summary.format(queue),
                    remedy="find the cause in the workers' logs, and check the queue",
                    command="redrive status",
                )
