"""Background duties, and the loops, wake-ups and exit check that a process derives from its duties."""

import asyncio
import logging
import time
from collections.abc import Awaitable, Callable, Sequence
from typing import Any, Final

from redrive.errors import LedgerBusy, LedgerUnavailable, RedriveError
from redrive.ledger.base import Ledger
from redrive.ledger.maintenance.queue_stops import StopRecorder
from redrive.ledger.maintenance.signals import WorkSignal
from redrive.ledger.statements import ledger_now, prefer_index_scans
from redrive.ledger.stats.duties import DutyKind, DutyRole, Served
from redrive.ledger.tx import Tx
from redrive.worker.burst import Patience
from redrive.worker.maintenance import DutyResult, MaintenanceTask

IDLE: Final = DutyResult()
_log = logging.getLogger("redrive.worker")


class Duty:
    """One process's instance of a :class:`DutyKind`. Subclasses implement :meth:`_run`, which never sleeps.

    Args:
        every_s: Average seconds between two runs, unless a result asks for another time.
        subject: The duty's queue, for logs, if a process has several duties of this kind.
        signal: On PostgreSQL, the signal that triggers a run instead of ``every_s``.
        urgent: An event that triggers a run at once.
        has_work: A thread-safe check that returns False if a run would do nothing.
    """

    def __init__(
        self,
        kind: DutyKind,
        every_s: float,
        *,
        subject: str | None = None,
        signal: WorkSignal | None = None,
        urgent: asyncio.Event | None = None,
        has_work: Callable[[], bool] | None = None,
    ) -> None:
        self.kind = kind
        self.name = kind.label if subject is None else f"{kind.label} of {subject}"
        self.task = MaintenanceTask(
            self.name,
            every_s,
            self._run_and_report,
            urgent,
            DutyRole.WORKER in kind.roles,
            signal,
            self.close,
            has_work,
        )
        """The loop that repeats this duty."""
        self.has_worked = False
        """Whether a run has done work since an idle worker last checked."""
        self.failures: StopRecorder | None = None
        """Records in the ledger that the duty keeps failing, for the health survey."""
        self._running = asyncio.Lock()

    async def run_once(self, *, final: bool = False) -> DutyResult:
        """Do the work that is due. A ``final`` run, before an idle worker exits, ignores polling intervals."""
        async with self._running:
            result = await self._run(final)
            self.has_worked |= result.worked
            return result

    async def _run_and_report(self) -> DutyResult:
        try:
            result = await self.run_once()
        except Exception as exc:
            if self.failures is not None and not isinstance(exc, LedgerUnavailable):
                await self.failures.record("failing")
            raise
        if self.failures is not None and self.failures.is_stopped and not result.rest_s:  # a rest follows a partial run
            await self.failures.record(None)
        return result

    def next_due_at(self, tx: Tx, now: int) -> int | None:
        """Return the ledger time at which this duty next needs a worker, or None."""
        due = self.kind.due and self.kind.due(tx, now, Served())
        return due.at if due else None

    async def close(self) -> None:
        """Release the resources that runs left open. The duty can run again afterwards."""
        async with self._running:
            await self._close()

    def on_new_work(self) -> None:
        """React to an announcement of new deliveries. Called in the event loop."""

    def on_outcomes(self) -> None:
        """React to the outcomes that this worker has just recorded. Called in the event loop."""

    async def _run(self, final: bool) -> DutyResult:
        raise NotImplementedError

    async def _close(self) -> None:
        pass


class FunctionDuty(Duty):
    """A duty without state. Its function returns a true value if it did work, in the sense of ``DutyResult.worked``."""

    def __init__(
        self, kind: DutyKind, every_s: float, function: Callable[[], Awaitable[object]], **triggers: Any
    ) -> None:
        super().__init__(kind, every_s, **triggers)
        self._function = function

    async def _run(self, final: bool) -> DutyResult:
        return DutyResult(worked=bool(await self._function()))


class Duties:
    """The duties of one process. With ``until_idle``, an idle worker stays for unfinished ones however slow."""

    def __init__(self, ledger: Ledger, duties: Sequence[Duty], *, until_idle: bool = False) -> None:
        self._ledger = ledger
        self._duties = duties
        self._until_idle = until_idle
        self._patience = Patience(ledger.estimate)
        self._stay_until = 0.0
        """The monotonic time until which the last exit check holds."""

    @property
    def tasks(self) -> list[MaintenanceTask]:
        """The loops that repeat the duties."""
        return [duty.task for duty in self._duties]

    def on_new_work(self) -> None:
        """Tell the duties that new deliveries have been announced."""
        for duty in self._duties:
            duty.on_new_work()

    def on_outcomes(self) -> None:
        """Tell the duties that this worker has recorded outcomes."""
        for duty in self._duties:
            duty.on_outcomes()

    async def has_more(self) -> bool:
        """Run each duty for an idle worker, and return whether the worker should stay for the work of any."""
        if self._take_worked() or time.monotonic() < self._stay_until:
            return True
        for duty in self._duties:
            result = await _run_before_exit(duty)
            if self._take_worked():
                self._stay_until = time.monotonic() + result.rest_s
                return True
            if result.is_unfinished and (self._until_idle or await self._continues_soon(duty)):
                self._stay_until = time.monotonic() + (result.again_s or 0.0)
                return True
        return False

    def _take_worked(self) -> bool:
        has_worked = any(duty.has_worked for duty in self._duties)
        for duty in self._duties:
            duty.has_worked = False
        return has_worked

    async def _continues_soon(self, duty: Duty) -> bool:
        def query(tx: Tx) -> int:
            prefer_index_scans(tx)
            now = ledger_now(tx, self._ledger.estimate())
            return duty.next_due_at(tx, now) or now

        return self._patience.waits_for(await self._ledger.read(query))


async def _run_before_exit(duty: Duty) -> DutyResult:
    """Run a duty. A failure keeps the worker only if it is temporary, and may hide work that is due."""
    try:
        return await duty.run_once(final=True)
    except Exception as exc:
        if isinstance(exc, LedgerUnavailable) or (isinstance(exc, LedgerBusy) and duty.kind.due):
            raise
        _log.error("%s failed: %s", duty.name, exc, exc_info=None if isinstance(exc, RedriveError) else exc)
        return IDLE
