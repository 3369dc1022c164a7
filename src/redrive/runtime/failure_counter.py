"""The background duty that stores the current failures of a large backlog for readers."""

from __future__ import annotations

import threading
from typing import Final

from redrive.domain.units import SECOND
from redrive.ledger.base import Ledger
from redrive.ledger.stats.duties import DutyKind
from redrive.worker.duties import IDLE, Duty
from redrive.worker.maintenance import DutyResult, in_thread

IDLE_RECHECK_US: Final = 300 * SECOND
"""Time after which an idle worker measures a small backlog again, in case it has missed a change."""


class FailureCounter(Duty):
    """Acknowledges expected dead letters, and refreshes the failure snapshot.

    While no snapshot is needed, it waits for new work or outcomes.
    """

    def __init__(self, ledger: Ledger, every_s: float) -> None:
        super().__init__(DutyKind.FAILURES, every_s)
        self._ledger = ledger
        self._has_activity = False
        self._recheck_at = 0

    def on_new_work(self) -> None:
        """Remember that the backlog may have grown."""
        self._has_activity = True

    on_outcomes = on_new_work

    async def _run(self, final: bool) -> DutyResult:
        now = self._ledger.estimate()
        if final or self._has_activity or now >= self._recheck_at:
            self._has_activity, self._recheck_at = False, 0
            if await in_thread(self._refresh, reuse=True)():
                self._recheck_at = now + IDLE_RECHECK_US
        return IDLE

    def _refresh(self, stop: threading.Event) -> bool:
        from redrive.insight.failures.snapshot import refresh_snapshot
        from redrive.ledger.tables.expected_causes import acknowledge_expected

        acknowledge_expected(self._ledger, stop)
        return refresh_snapshot(self._ledger, stop)
