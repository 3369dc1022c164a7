"""The scheduler: a background job of each worker, which makes deliveries of the due times that have come.

Any number of them may work on one ledger. What is decided of a due time is decided in one transaction, under a lock on
its schedule: its row, and its delivery if it runs.

During a deploy workers may disagree on when a schedule is due. The youngest live worker is right: the others leave the
schedule alone.
"""

from __future__ import annotations

import logging
import threading
from collections.abc import Callable, Iterable
from functools import partial
from typing import Final

from redrive.domain.delivery import NewDelivery
from redrive.domain.schedule import DueDecision, Overlap, Schedule, come, decide_due_times, starts_at
from redrive.errors import InvalidInput
from redrive.ledger.base import Ledger
from redrive.ledger.tables import schedules
from redrive.ledger.tables.schedule_timing import read_timing
from redrive.ledger.tables.schedules import Standing
from redrive.ledger.tx import Tx

_log = logging.getLogger("redrive.worker")
LOOK_US: Final = 2_000_000
"""The ledger is asked so often whether somebody wants a run, or a run has ended that was waited for."""
CHUNK: Final = 1000
"""Due times that are decided in one transaction."""


class Scheduler:
    """Decides the due times of an application's schedules.

    ``deliver`` makes the delivery of a due time; ``worker`` is this worker's number.
    """

    def __init__(
        self,
        ledger: Ledger,
        known: Iterable[Schedule],
        deliver: Callable[[Schedule, int], NewDelivery],
        worker: Callable[[], int],
    ) -> None:
        self._ledger = ledger
        self._known = tuple(known)
        self._deliver = deliver
        self._worker = worker
        self._look_at = 0

    def look(self) -> bool:
        """:meth:`tick` at once, for a worker that is about to end; whether there was anything to decide."""
        self._look_at = 0
        try:
            self.tick(threading.Event())
        except Exception as exc:
            _log.error("scheduling failed: %s", exc)
            return False  # it must not keep the worker
        return self._look_at == 0

    def tick(self, stop: threading.Event) -> None:
        """Decide what has come. Blocks. What is wrong with one schedule keeps no other, and is raised at the end."""
        now = self._ledger.estimate()
        if now < self._look_at:
            return
        found = {standing.name: standing for standing in self._ledger.peek_sync(lambda tx: schedules.every(tx, now))}
        acted, failures = False, list[Exception]()
        for schedule in self._known:
            if self._has_work(schedule, found.get(schedule.name), now):
                acted = True
                try:
                    while self._ledger.transact_sync(partial(self._admit, schedule), "enqueue") and not stop.is_set():
                        pass
                except Exception as exc:
                    failures.append(exc)
        coming = [found[one.name].next_at for one in self._known if one.name in found and found[one.name].next_at > now]
        self._look_at = 0 if acted else min([now + LOOK_US, *coming])
        if failures:
            raise failures[0]

    def _has_work(self, schedule: Schedule, standing: Standing | None, now: int) -> bool:
        """Whether a transaction would change anything: most looks end here."""
        if standing is None or standing.timing != str(schedule.timing):
            return standing is None or not self._is_overruled(standing)
        free = not standing.busy or schedule.overlap is Overlap.ALLOW
        if standing.next_at <= now and (free or schedule.overlap is Overlap.SKIP or standing.paused_at is not None):
            return True
        return (standing.requested and free) or self._stands_for(standing)

    def _stands_for(self, standing: Standing) -> bool:
        """Whether the schedule's timing is to be known as this worker's: the youngest that lives has it."""
        return standing.worker < self._worker() or not standing.live

    def _is_overruled(self, standing: Standing) -> bool:
        """Whether a younger worker says when the schedule is due."""
        return standing.counts and standing.worker > self._worker()

    def _admit(self, schedule: Schedule, tx: Tx, now: int) -> bool:
        """Decide the next due times that have come; whether there may be more of them."""
        standing = schedules.lock(tx, now, schedule.name)
        if standing is None:
            first = next(schedule.timing.after(now))
            schedules.begin(tx, now, schedule.name, str(schedule.timing), schedule.handler, self._worker(), first)
            return False
        if standing.timing != str(schedule.timing):
            return not self._is_overruled(standing) and self._edit(schedule, standing, tx, now)
        paused = standing.paused_at is not None
        if standing.next_at <= now and not standing.live:
            until = schedules.left_out_until(tx, standing, self._worker())
            if until is not None and until > standing.decided_at:
                self._pass_by(schedule, standing, until, tx, now)
                return True
        due, more = come(schedule.timing, standing.decided_at, now, CHUNK)
        decided = decide_due_times(schedule, due, now, more=more, paused=paused, busy=standing.busy)
        taken = schedules.taken(tx, schedule.name, due)
        runs = {at: starts_at(schedule, at) for at, how in decided if how is DueDecision.RUN and at not in taken}
        runs |= {at: at for at in self._asked_for(schedule, tx, busy=standing.busy or bool(runs))}
        items = [self._deliver(schedule, at)._replace(available_at=start) for at, start in runs.items()]
        made = self._ledger.accept_own(tx, now, items)
        skipped = [(at, decision, None) for at, decision in decided if decision is not DueDecision.RUN]
        started = [(at, DueDecision.RUN, delivery.seq) for at, delivery in zip(runs, made, strict=True)]
        schedules.record(tx, now, schedule.name, [*skipped, *started])
        reached = decided[-1][0] if decided else standing.decided_at
        standing = standing._replace(
            handler=schedule.handler,
            worker=self._worker() if self._stands_for(standing) else standing.worker,
            decided_at=reached,
            next_at=next(schedule.timing.after(reached)),
            run_seq=made[-1].seq if made else standing.run_seq,
        )
        schedules.move(tx, standing)
        return more and bool(decided)

    @staticmethod
    def _pass_by(schedule: Schedule, standing: Standing, until: int, tx: Tx, now: int) -> None:
        """Let nothing run that was due while the schedule was not in the application: it was taken out, and is back."""
        due, more = come(schedule.timing, standing.decided_at, until, CHUNK)
        schedules.record(tx, now, schedule.name, [(at, DueDecision.EDITED, None) for at in due])
        reached = due[-1] if more else until
        schedules.move(tx, standing._replace(decided_at=reached, next_at=next(schedule.timing.after(reached))))

    def _asked_for(self, schedule: Schedule, tx: Tx, *, busy: bool) -> list[int]:
        """What somebody asked for and may begin: all of it, or one run at a time."""
        if schedule.overlap is Overlap.ALLOW:
            return schedules.requested(tx, schedule.name, CHUNK)
        return [] if busy else schedules.requested(tx, schedule.name, 1)

    def _edit(self, schedule: Schedule, standing: Standing, tx: Tx, now: int) -> bool:
        """Put this worker's timing in force, from now on. What the old one leaves undecided does not run."""
        try:
            due, more = come(read_timing(standing.timing), standing.decided_at, now, CHUNK)
        except InvalidInput as exc:  # of another release, or a time zone that this host does not know
            due, more = [at for at in (standing.next_at,) if at <= now], False
            if due:
                _log.warning("%s: of its old times only the first is on record: %s", schedule.name, exc.message)
        schedules.record(tx, now, schedule.name, [(at, DueDecision.EDITED, None) for at in due])
        if more:
            standing = standing._replace(decided_at=due[-1])
        else:
            since = max(now, standing.decided_at)  # the lock may have been waited for
            standing = standing._replace(
                timing=str(schedule.timing),
                handler=schedule.handler,
                worker=self._worker(),
                decided_at=since,
                next_at=next(schedule.timing.after(since)),
            )
        schedules.move(tx, standing)
        return more
