"""The reaper, which processes expired leases and deliveries past their maximum age."""

import logging
from collections.abc import Callable, Sequence
from typing import Final

from redrive.domain.ports import ReapResult, WorkLedger
from redrive.worker.closer import OutcomeWriter
from redrive.worker.failure_log import log_reaped

REAP_BATCH: Final = 200
_log = logging.getLogger("redrive.worker")


async def reap(
    ledger: WorkLedger,
    routes: Sequence[tuple[str, int]],
    closer: OutcomeWriter,
    lost_by: Callable[[int], int],
    random: Callable[[], float],
    *,
    reaped: Callable[[ReapResult], None],
) -> None:
    """Process all expired leases and deliveries, calling ``reaped`` after each batch.

    ``lost_by`` protects expired leases whose workers may be alive (see :meth:`WorkLedger.reap`). ``random`` returns a
    float in [0, 1).
    """
    has_more = True
    while has_more and await ledger.overdue():
        # Record this worker's own outcomes first, so that a finished attempt is not reaped as lost.
        await closer.wait_for_queued()
        result = await ledger.reap(REAP_BATCH, [random() for _ in range(REAP_BATCH)], routes, lost_by)
        if lost_count := result.expired_leases - len(result.interrupted):
            _log.warning("%d leases had expired: their workers were lost", lost_count)
        if result.interrupted:
            _log.warning("%d attempts were interrupted by a deploy or worker shutdown", len(result.interrupted))
        log_reaped(result.attempts)
        reaped(result)
        has_more = result.more
