"""The background duty that stores the current failures of a large backlog for readers."""

import threading
from functools import partial
from typing import Final

from redrive.domain.units import SECOND
from redrive.ledger.base import Ledger
from redrive.ledger.maintenance.election import try_win_election
from redrive.ledger.statements import sql
from redrive.ledger.stats.duties import DutyKind
from redrive.worker.duties import IDLE, Duty
from redrive.worker.maintenance import DutyResult, in_thread
lazy from redrive.health.failures.snapshot import refresh_snapshot
lazy from redrive.runtime.expected_causes import review_expected_causes

IDLE_RECHECK_US: Final = 300 * SECOND
"""Time after which an idle worker measures a small backlog again, in case it has missed a change."""
_EXPECTED_ELECTION_S: Final = 60.0


class FailureCounter(Duty):
    """Refreshes the failure snapshot, and reviews the expected causes.

    While neither is needed, it waits for new work or outcomes.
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
            if await in_thread(partial(self._refresh, final), reuse=True)():
                self._recheck_at = now + IDLE_RECHECK_US
        return IDLE

    def _refresh(self, final: bool, stop: threading.Event) -> bool:
        is_small = refresh_snapshot(self._ledger, stop)
        return self._review_expected(final, stop) and is_small

    def _review_expected(self, final: bool, stop: threading.Event) -> bool:
        """Review the expected causes in one worker at a time, and return whether no further review is needed."""
        if not self._ledger.peek_sync(lambda tx: tx.rows(sql("expected_in_use"))):
            return True
        is_elected = final or try_win_election(self._ledger, "expected causes", _EXPECTED_ELECTION_S)
        return is_elected and not review_expected_causes(self._ledger, stop)
