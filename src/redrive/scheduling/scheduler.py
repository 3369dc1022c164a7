"""The scheduler: a background task in every worker that enqueues a delivery for each due time.

Any number of schedulers can share a ledger. The decision for a due time and its delivery are written in one
transaction, under a lock on the schedule.

During a deployment, workers may disagree about a schedule's timing. The newest live worker's definition wins, and
workers with a different one ignore the schedule.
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
from redrive.ledger.tables.schedules import ScheduleState
from redrive.ledger.tx import Tx

_log = logging.getLogger("redrive.worker")
LOOK_US: Final = 2_000_000
"""Interval between polls for requested runs and for the end of a previous run."""
CHUNK: Final = 1000
"""Maximum number of due times processed in one transaction."""


class Scheduler:
    """Runs or skips the due times of an application's schedules.

    ``deliver`` builds the delivery for a due time. ``worker`` returns this worker's number.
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
        """Run :meth:`tick` immediately, before a worker exits. Returns whether any schedule had work."""
        self._look_at = 0
        try:
            self.tick(threading.Event())
        except Exception as exc:
            _log.error("scheduling failed: %s", exc)
            return False  # a scheduling failure must not prevent the worker from exiting
        return self._look_at == 0

    def declare(self, stop: threading.Event) -> None:
        """Record this worker's schedules, so that leaving them to a relay is not mistaken for removing them. Blocks."""
        self.look()  # first skip the due times of any period in which they really were removed
        names = [schedule.name for schedule in self._known]
        self._ledger.transact_sync(lambda tx, now: schedules.declare(tx, now, names), "maintenance")

    def tick(self, stop: threading.Event) -> None:
        """Process all schedules that are due. Blocks.

        A failure in one schedule does not affect the others. The first error is raised at the end.
        """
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

    def _has_work(self, schedule: Schedule, standing: ScheduleState | None, now: int) -> bool:
        """Return whether the schedule needs a write transaction. Most polls do not."""
        if standing is None or standing.timing != str(schedule.timing):
            return standing is None or not self._is_overruled(standing)
        free = not standing.busy or schedule.overlap is Overlap.ALLOW
        if standing.next_at <= now and (free or schedule.overlap is Overlap.SKIP or standing.paused_at is not None):
            return True
        return (standing.requested and free) or self._stands_for(standing)

    def _stands_for(self, standing: ScheduleState) -> bool:
        """Return whether this worker should take over the schedule from an older or stopped worker."""
        return standing.worker < self._worker() or not standing.live

    def _is_overruled(self, standing: ScheduleState) -> bool:
        """Return whether a newer worker defines the schedule's timing."""
        return standing.counts and standing.worker > self._worker()

    def _admit(self, schedule: Schedule, tx: Tx, now: int) -> bool:
        """Process one chunk of due times, and return whether more may remain."""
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
    def _pass_by(schedule: Schedule, standing: ScheduleState, until: int, tx: Tx, now: int) -> None:
        """Skip the due times from a period in which the application ran without this schedule."""
        due, more = come(schedule.timing, standing.decided_at, until, CHUNK)
        schedules.record(tx, now, schedule.name, [(at, DueDecision.EDITED, None) for at in due])
        reached = due[-1] if more else until
        schedules.move(tx, standing._replace(decided_at=reached, next_at=next(schedule.timing.after(reached))))

    def _asked_for(self, schedule: Schedule, tx: Tx, *, busy: bool) -> list[int]:
        """Return the requested runs that can start now: all if overlap is allowed, otherwise at most one."""
        if schedule.overlap is Overlap.ALLOW:
            return schedules.requested(tx, schedule.name, CHUNK)
        return [] if busy else schedules.requested(tx, schedule.name, 1)

    def _edit(self, schedule: Schedule, standing: ScheduleState, tx: Tx, now: int) -> bool:
        """Switch to this worker's timing, and skip the unprocessed due times of the old timing."""
        try:
            due, more = come(read_timing(standing.timing), standing.decided_at, now, CHUNK)
        except InvalidInput as exc:  # written by another release, or in a time zone unknown to this host
            due, more = [at for at in (standing.next_at,) if at <= now], False
            if due:
                _log.warning(
                    "schedule %s: cannot parse the previous timing, so only its first missed run is recorded: %s",
                    schedule.name,
                    exc.message,
                )
        schedules.record(tx, now, schedule.name, [(at, DueDecision.EDITED, None) for at in due])
        if more:
            standing = standing._replace(decided_at=due[-1])
        else:
            since = max(now, standing.decided_at)  # another worker may have advanced it during the lock wait
            standing = standing._replace(
                timing=str(schedule.timing),
                handler=schedule.handler,
                worker=self._worker(),
                decided_at=since,
                next_at=next(schedule.timing.after(since)),
            )
        schedules.move(tx, standing)
        return more
