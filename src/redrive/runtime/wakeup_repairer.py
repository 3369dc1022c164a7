"""The duty that repairs lost wake-ups."""

import threading
import time
from collections.abc import Iterator
from typing import Final

from redrive.ledger.base import Ledger
from redrive.ledger.lifecycle.repair import repair_in_steps
from redrive.ledger.lifecycle.unreachable import kinds_in_use
from redrive.ledger.maintenance.election import try_win_election
from redrive.ledger.stats.duties import DutyKind
from redrive.worker.duties import IDLE, Duty
from redrive.worker.maintenance import DutyResult, in_thread

_JOB: Final = "repairs"
_POLL_S: Final = 20.0
_UNUSED_POLL_S: Final = 60.0
"""Seconds between polls while no work waits for a wake-up."""
_ELECTION_S: Final = 45.0
_REST_FACTOR: Final = 10
"""After each page, the duty rests this many times as long as the page took."""


class WakeupRepairer(Duty):
    """Searches the ledger about once a minute in one worker, and before an idle worker exits."""

    def __init__(self, ledger: Ledger) -> None:
        super().__init__(DutyKind.REPAIRS, _POLL_S)
        self._ledger = ledger
        self._pages: Iterator[int] | None = None
        """The remaining steps of the search in progress."""

    async def _run(self, final: bool) -> DutyResult:
        return await in_thread(self._repair_all if final else self._repair_page, reuse=True)()

    def _repair_all(self, stop: threading.Event) -> DutyResult:
        has_repaired = False
        for count in repair_in_steps(self._ledger):
            has_repaired |= count > 0
            if stop.is_set():
                break
        return DutyResult(has_repaired)

    def _repair_page(self, stop: threading.Event) -> DutyResult:
        ledger = self._ledger
        if self._pages is not None:
            try_win_election(ledger, _JOB, _ELECTION_S / 2)  # stays elected during a long search
        elif not ledger.peek_sync(kinds_in_use):
            return DutyResult(again_s=_UNUSED_POLL_S)
        elif try_win_election(ledger, _JOB, _ELECTION_S):
            self._pages = repair_in_steps(ledger)
        else:
            return IDLE
        started_at = time.monotonic()
        count = next(self._pages, None)
        if count is None:
            self._pages = None
            return IDLE
        return DutyResult(count > 0, again_s=min(_REST_FACTOR * (time.monotonic() - started_at), _POLL_S))
