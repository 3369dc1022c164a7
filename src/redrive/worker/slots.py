"""What runs in the slots of a worker: each lease from its start to its outcome."""

from __future__ import annotations

import asyncio
import logging
import time
from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from functools import partial
from typing import Final

from redrive import logs, tracing
from redrive.domain.delivery import Closing, Lease
from redrive.domain.handlers import runs_user_code
from redrive.domain.outcome import (
    INTERRUPTED,
    OWN_FAULT,
    SUCCESS,
    THROTTLED,
    UNCHARGED,
    Flag,
    Outcome,
    OutcomeKind,
)
from redrive.domain.ports import Handler, WorkLedger
from redrive.errors import RedriveError
from redrive.process.failpoint import hit
from redrive.process.threads import to_daemon_thread
from redrive.worker.blocks import Account, Blocks
from redrive.worker.outcomes import RAISED, error_name
from redrive.worker.slot import Running
from redrive.worker.stuck import StuckAttempts
from redrive.worker.tally import Tally

_CLOSED: Final = Flag.CLOSED_IN_HANDLER.value
_log = logging.getLogger("redrive.worker")


class Slots:
    """Runs up to ``count`` leases at once, and ``spare`` more, each in a task. However it ends, its slot is free again.

    ``close`` takes each outcome that is to be recorded, ``emptied`` is called when nothing runs any more. ``renew``
    extends all of :meth:`held`, and blocks. ``random`` returns a float in [0, 1) and spreads retries.
    """

    def __init__(
        self,
        count: int,
        ledger: WorkLedger,
        handlers: Mapping[str, Handler],
        *,
        close: Callable[[Closing], None],
        emptied: Callable[[], None],
        renew: Callable[[], None],
        random: Callable[[], float],
        account: Account | None,
        spare: int = 0,
    ) -> None:
        self._count = count
        self._spare = spare
        self._ledger = ledger
        self._handlers = dict(handlers)
        self._close = close
        self._emptied = emptied
        self._renew = renew
        self._renewal: asyncio.Task[None] | None = None
        self._random = random
        self._blocks = Blocks(account)
        self._granted: dict[tuple[int, int], Running] = {}
        """What claims have brought and the event loop has not taken yet."""
        self.running: dict[tuple[int, int], Running] = {}
        self.stuck = StuckAttempts(handlers, count)
        self.freed = asyncio.Event()
        self.tally = Tally()

    @property
    def free(self) -> int:
        """How many more may start."""
        return self._count - len(self.running) + len(self.stuck.entries)

    @property
    def handlers(self) -> int:
        """How many run their user's code, with what still has a thread after its time-out."""
        return sum(runs_user_code(one.lease.handler) for one in self.running.values())

    def for_others(self) -> tuple[int, list[tuple[str, str]]]:
        """How many spare slots to fill now, and which (handler, destination) pairs must not get them, because they hold
        as many slots as are left. Only half is offered, so that some remain for the next.
        """
        left = self.free + self._spare
        if left <= 0:
            return 0, []
        held = Counter((one.lease.handler, one.lease.destination) for one in self.running.values())
        return -(-left // 2), [whose for whose, count in held.items() if count >= left]

    @property
    def busy(self) -> bool:
        """Whether anything runs."""
        return bool(self.running)

    def all_stuck_since(self, since: float) -> bool:
        """Return whether every running attempt was already stuck at ``since``. True if none is running."""
        return sum(found <= since for found in self.stuck.entries.values()) == len(self.running)

    def held(self) -> list[Running]:
        """All that is to be extended. Safe to call from any thread."""
        return [*self._granted.copy().values(), *self.running.copy().values()]  # the way that an entry goes

    def grant(self, valid_until: float, leases: Sequence[Lease]) -> None:
        """Hold what a claim has just brought, certainly until then (by ``heartbeat.lease_clock``). Safe to
        call from any thread.
        """
        for lease in leases:
            self._granted[lease.seq, lease.fence] = Running(lease, valid_until)

    def forget(self) -> None:
        """What was granted since the last start does not count: the claim has failed."""
        self._granted.clear()

    def start(self, lease: Lease) -> None:
        """Execute what was granted. What runs already goes on, and does not begin again."""
        key = lease.seq, lease.fence
        entry = self._granted[key]
        if key in self.running:
            pass  # brought twice: by a claim that was to find what an answer that was lost may have held
        elif self._blocks.stands(lease):
            self._finish(entry, THROTTLED, 0)
        else:
            self.running[key] = entry
            entry.task = asyncio.get_running_loop().create_task(self._execute(entry))
            # A task that is cancelled before its first step runs no line of its own.
            entry.task.add_done_callback(partial(self._release, entry))
        del self._granted[key]

    def give_back(self, leases: Sequence[Lease]) -> None:
        """Return uncharged what was granted and will not start."""
        for lease in leases:
            key = lease.seq, lease.fence
            entry = self._granted.get(key)
            if entry is not None:
                if key not in self.running:
                    self._finish(entry, INTERRUPTED, 0)
                del self._granted[key]

    def withdraw(self) -> None:
        """Return everything that has not started, uncharged."""
        for entry in list(self.running.values()):
            if entry.withdraw():
                entry.drop()
                self._finish(entry, INTERRUPTED, 0)

    async def abandon(self, within_s: float) -> None:
        """Cancel everything, and record nothing of it: the leases expire. What takes longer to end is left alone."""
        entries = list(self.running.values())
        for entry in entries:
            entry.drop()
        if tasks := [entry.task for entry in entries if entry.task is not None]:
            await asyncio.wait(tasks, timeout=within_s)

    def _release(self, entry: Running, task: asyncio.Task[None]) -> None:
        if task.cancelled() and not entry.dropped and entry.occupied is None:
            # By whoever cancels every task of a loop, before the first step.
            self._finish(entry, INTERRUPTED, 0)
        self.running.pop((entry.seq, entry.fence), None)
        self.stuck.entries.pop(entry, None)
        self.freed.set()
        if not self.running:
            self._emptied()

    async def _execute(self, entry: Running) -> None:
        lease = entry.lease
        logs.begin(lease)
        begun = time.monotonic()
        try:
            hit("execute.before")
            work = self._outcome(entry)
            outcome = await (work if tracing.active is None else tracing.active.process(lease, work))
        except KeyboardInterrupt:
            raise
        except BaseException as exc:
            if entry.dropped:
                # Drained or abandoned. Whoever cancelled decides what, if anything, is recorded.
                raise
            if not entry.withdraw():
                # SystemExit, or a cancellation that is not ours: the handler's, and no reason to stop the others.
                _log.error("handler %s raised outside its own guard", lease.handler, exc_info=exc)
                outcome = replace(RAISED, error=error_name(exc))
            elif isinstance(exc, asyncio.CancelledError):
                outcome = INTERRUPTED
            else:
                # No attempt was made, whatever it was: the ledger does not answer, for example.
                known = isinstance(exc, RedriveError)
                _log.error("handler %s could not start: %s", lease.handler, exc, exc_info=None if known else exc)
                outcome = replace(OWN_FAULT, error=error_name(exc))
        if outcome is not None:
            # Withdrawn, it cannot begin now in a thread either.
            if outcome.kind in UNCHARGED and not entry.withdraw() and entry.started:
                _log.error("handler %s said %s of what it had started: charged", lease.handler, outcome.kind)
                outcome = RAISED
            self._finish(entry, outcome, int((time.monotonic() - begun) * 1e6))
        # After its outcome was taken: the heartbeat looks for a lease here first, and then among the outcomes.
        self.running.pop((lease.seq, lease.fence), None)
        self.stuck.entries.pop(entry, None)

    async def _outcome(self, entry: Running) -> Outcome | None:
        lease = entry.lease
        if lease.ambiguous:
            entry.on_unknown = (await self._ledger.policy(lease.policy_version)).on_unknown
        handler = self._handlers[lease.handler]
        outcome = await handler.execute(lease, entry)
        while outcome is None and await self._is_ours(entry):
            outcome = await handler.execute(lease, entry)
        if entry.occupied is not None:
            await entry.occupied
        if outcome is None and not entry.lost and entry.withdraw():
            return INTERRUPTED  # the ledger does not say whose it is; if it is ours, nothing has begun
        return outcome

    async def _is_ours(self, entry: Running) -> bool:
        """Whether a lease under which nothing has started is held after all, though its time seemed to be over.

        It may have been granted later than this worker counts: a claim can wait for a lock for long.
        """
        for _ in range(2):  # a renewal that is under way may not know of this lease
            if entry.started or entry.lost or entry.dropped:
                return False
            if entry.holds():
                return True
            if self._renewal is None:
                self._renewal = asyncio.create_task(to_daemon_thread(self._renew))
                self._renewal.add_done_callback(self._renewed)
            await asyncio.shield(self._renewal)
        return entry.holds()

    def _renewed(self, renewal: asyncio.Task[None]) -> None:
        self._renewal = None

    def _finish(self, entry: Running, outcome: Outcome, duration_us: int) -> None:
        lease = entry.lease
        self.tally.ended(lease, outcome, duration_us)
        if outcome.flags._value_ & _CLOSED:  # the plain value: members of a Flag are compared in Python
            return  # it is on the ledger
        if outcome.kind is OutcomeKind.RETRYABLE and self._blocks.learn(lease, outcome):
            self._throttle(entry)
        u = 0.0 if outcome.kind in SUCCESS else self._random()
        self._close(Closing.of(lease, outcome, u, duration_us))

    def _throttle(self, told: Running) -> None:
        """What has not started of a destination that has just asked everybody to wait goes back, uncharged."""
        for other in list(self.running.values()):
            if other is not told and self._blocks.together(told.lease, other.lease) and other.withdraw():
                other.drop()
                self._finish(other, THROTTLED, 0)
