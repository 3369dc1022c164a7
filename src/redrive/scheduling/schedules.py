"""What operators and external triggers ask of schedules, and do with them."""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import datetime
from itertools import islice
from typing import Final

from redrive.domain.actor import Role, permit, permit_work
from redrive.domain.delivery import Disposition
from redrive.domain.handlers import SWEEPS
from redrive.domain.identity import to_text
from redrive.domain.schedule import (
    LONGEST_WAIT,
    ON_TIME,
    DueDecision,
    Overlap,
    Schedule,
    come,
    decide_due_times,
    instant,
)
from redrive.domain.timing import Timing
from redrive.domain.units import SECOND
from redrive.domain.values import check_label, check_reason, utc_us
from redrive.errors import Conflict, InvalidInput, NotFound
from redrive.ledger.base import Ledger
from redrive.ledger.records import Record
from redrive.ledger.tables import schedules
from redrive.ledger.tables.audit import append_audit
from redrive.ledger.tables.schedule_timing import read_timing
from redrive.ledger.tables.schedules import Occurrence, Standing
from redrive.ledger.tx import Tx

MOST: Final = 1000
"""Due times that one call asks for, or lists."""
_END: Final = 2**62


@dataclass(frozen=True, slots=True)
class OccurrenceView(Record):
    """One due time of a schedule, and what became of it."""

    schedule: str
    due_at: int
    decision: str
    """``run``, ``requested``, ``superseded``, ``outside_window``, ``overlap_skipped``, ``paused`` or ``edited``."""
    decided_at: int
    actor: str | None
    """Who asked for it, if somebody did."""
    delivery: str | None
    disposition: str | None
    """Where its delivery stands. Both are None too where retention has taken it."""


@dataclass(frozen=True, slots=True)
class ScheduleView(Record):
    """One schedule as it stands."""

    name: str
    timing: str
    handler: str
    next_at: int
    """The first due time of which nothing is decided: in the past while it waits for the run before."""
    running: bool
    live: bool
    """Whether a live worker has it. Without one nothing runs."""
    last: OccurrenceView | None
    """The latest due time that ran."""
    paused_at: int | None
    paused_by: str | None
    paused_why: str | None

    def trouble(self, now: int) -> str | None:
        """What somebody should look at; None while all is well."""
        if self.paused_at is not None:
            return None
        if self.running:
            return "late: its last run has not ended" if self.next_at < now - LONGEST_WAIT else None
        if self.next_at < now - ON_TIME:
            return "late" if self.live else "late: no worker has it"
        return "its last run is dead" if self.last is not None and self.last.disposition == "dead" else None


class Schedules:
    """The schedules of a ledger. ``known`` are those that this application has, begun by a worker or not.

    Methods block. They raise :class:`~redrive.errors.NotFound` for a schedule that nobody knows, and
    :class:`~redrive.errors.Forbidden` for an actor who may not do it.
    """

    def __init__(self, ledger: Ledger, known: Mapping[str, Schedule]) -> None:
        self._ledger = ledger
        self._known = known

    # Looking.

    def list(self) -> Sequence[ScheduleView]:
        """Every schedule, by name."""
        now = self._ledger.estimate()

        def query(tx: Tx) -> list[ScheduleView]:
            found = {one.name: _view(tx, one) for one in schedules.every(tx, now)}
            for one in self._known.values():
                found.setdefault(one.name, _view(tx, _begun(one, now)))
            return [found[name] for name in sorted(found)]

        return self._ledger.read_sync(query)

    def rules(self, name: str) -> Schedule | None:
        """What this application says of a schedule; None where it has none of that name."""
        return self._known.get(name)

    def next(self, name: str, count: int = 10) -> Sequence[int]:
        """The coming due times, in microseconds UTC."""
        return list(islice(self.timing(name).after(self._ledger.estimate()), min(count, MOST)))

    def timing(self, name: str) -> Timing:
        """When a schedule is due: as this application says, else as the ledger knows it."""
        if name in self._known:
            return self._known[name].timing
        return read_timing(self._on_ledger(name).timing)

    def _on_ledger(self, name: str) -> Standing:
        """A schedule as the ledger knows it."""
        found = self._ledger.read_sync(lambda tx: schedules.every(tx, 0, name))
        if not found:
            raise _unknown(name)
        return found[0]

    def history(
        self, name: str, *, decision: str | None = None, limit: int = 100, before: int | None = None
    ) -> Sequence[OccurrenceView]:
        """What became of due times, the latest first; of those alone that were decided so, if ``decision`` says one,
        and that were due ``before`` a time.
        """
        if decision is not None and decision not in list(DueDecision):
            raise InvalidInput(f"a decision is one of: {', '.join(DueDecision)}", param="decision")
        self.timing(name)
        only, end = None if decision is None else DueDecision(decision), _END if before is None else before
        found = self._ledger.read_sync(lambda tx: schedules.history(tx, name, end, only, min(limit, MOST)))
        return [_occurrence(name, one) for one in found]

    # Doing.

    def run(
        self, name: str, at: datetime | None = None, *, reason: str | None = None, actor: str = "library"
    ) -> OccurrenceView:
        """Ask for one run, whatever the schedule's times are, and though it is paused; a worker starts it soon.

        ``at`` is the due time that the run is for, to the second: however often it is asked for, and whether or not it
        is one of the schedule's own, it runs once. Without ``at`` it is now.
        """
        self._permit(name, actor)
        given = None if at is None else utc_us(at)

        def operation(tx: Tx, now: int) -> OccurrenceView:
            due = (now if given is None else given) // SECOND * SECOND
            if due > now:
                raise InvalidInput(
                    f"{instant(due)} has not come yet", param="at", hint="a run is for a time that has come"
                )
            self._ask(tx, now, name, [due], reason, actor)
            (found,) = schedules.history(tx, name, due + 1, None, 1)
            return _occurrence(name, found)

        return self._ledger.transact_sync(operation)

    def backfill(
        self, name: str, since: datetime, until: datetime, *, reason: str | None = None, actor: str = "library"
    ) -> int:
        """Ask for a run of each due time from ``since`` to before ``until`` that has none; how many those are.

        They run one after the other, the oldest first, or at once if the schedule's runs may overlap.
        """
        self._permit(name, actor)
        begin, end, timing = utc_us(since, "since"), utc_us(until, "until"), self.timing(name)

        def operation(tx: Tx, now: int) -> int:
            due, more = come(timing, begin - 1, min(end - 1, now), MOST)
            if more:
                raise InvalidInput(
                    f"there are more than {MOST:,} due times in between", param="until", hint="ask in parts"
                )
            return self._ask(tx, now, name, due, reason, actor)

        return self._ledger.transact_sync(operation)

    def pause(self, name: str, *, reason: str, actor: str = "library") -> ScheduleView:
        """Let no due time run until somebody resumes. What is asked for with :meth:`run` runs all the same."""
        self._permit(name, actor, runs=False)
        check_reason(reason)

        def operation(tx: Tx, now: int) -> ScheduleView:
            standing = self._lock(tx, now, name)
            if standing.paused_at is not None:
                raise Conflict(
                    f"{name} is paused already, by {standing.paused_by}: {standing.paused_why}", param="name"
                )
            schedules.pause(tx, name, now, check_label(actor, "actor"), reason)
            append_audit(tx, now, actor, "schedule.paused", f"schedule {name}", reason)
            return _view(tx, self._lock(tx, now, name))

        return self._ledger.transact_sync(operation)

    def resume(self, name: str, *, reason: str | None = None, actor: str = "library") -> ScheduleView:
        """Let due times run again, from now on: those that came meanwhile do not, unless :meth:`backfill` asks.

        What had come before the pause, and waited for the run before or for a worker, runs as ``catch_up`` says.
        """
        self._permit(name, actor)

        def operation(tx: Tx, now: int) -> ScheduleView:
            standing = self._lock(tx, now, name)
            if standing.paused_at is None:
                raise NotFound(f"{name} is not paused", param="name")
            _pass_by(tx, now, standing)
            schedules.request(tx, now, name, self._waited(tx, now, standing), check_label(actor, "actor"))
            schedules.pause(tx, name, None, None, None)
            append_audit(tx, now, actor, "schedule.resumed", f"schedule {name}", reason)
            return _view(tx, self._lock(tx, now, name))

        return self._ledger.transact_sync(operation)

    def _waited(self, tx: Tx, now: int, standing: Standing) -> Sequence[int]:
        """The due times that are to run after a pause, since they had come before it and were not decided by then. What
        was due while the application worked without the schedule is not.
        """
        since = standing.paused_at or 0
        without = None if standing.live else schedules.left_out_until(tx, standing)
        found = reversed(schedules.history(tx, standing.name, since, DueDecision.PAUSED, MOST))
        due = [one.due_at for one in found if one.decided_at >= since and one.due_at > (without or 0)]
        rules = self._known.get(standing.name) or Schedule(
            standing.name, read_timing(standing.timing), standing.handler
        )
        # Who waits for whom, the scheduler sees to.
        decided = decide_due_times(replace(rules, overlap=Overlap.ALLOW), due, now)
        return [at for at, how in decided if how is DueDecision.RUN]

    def _permit(self, name: str, actor: str, *, runs: bool = True) -> None:
        """A tenant's schedule is for who may touch that tenant's work; another is for who may touch everybody's, and so
        is one of cleanup sweeps, whichever tenant it says. What makes these run is for who may begin a sweep.
        """
        known = self._known.get(name)
        tenant = None if known is None or known.handler in SWEEPS else known.tenant
        permit(actor, Role.OPERATOR, "run and pause schedules", tenant)
        if runs:
            permit_work(actor, (known or self._on_ledger(name)).handler)

    def _ask(self, tx: Tx, now: int, name: str, due: Sequence[int], reason: str | None, actor: str) -> int:
        self._lock(tx, now, name)
        asked = schedules.request(tx, now, name, due, check_label(actor, "actor"))
        if asked:
            told = json.dumps({"runs": asked, "first": instant(due[0]), "last": instant(due[-1])}, sort_keys=True)
            append_audit(tx, now, actor, "schedule.triggered", f"schedule {name}", reason, None, told)
        return asked

    def _lock(self, tx: Tx, now: int, name: str) -> Standing:
        """The schedule's row, which it is given if no worker has done that yet."""
        standing = schedules.lock(tx, now, name)
        if standing is None:
            if name not in self._known:
                raise _unknown(name)
            standing = _begun(self._known[name], now)
            schedules.begin(tx, now, name, standing.timing, standing.handler, 0, standing.next_at)
        return standing


def _pass_by(tx: Tx, now: int, standing: Standing) -> None:
    """Decide what came under a pause, as far as no worker has."""
    timing, more = read_timing(standing.timing), True
    while more:
        due, more = come(timing, standing.decided_at, now, MOST)
        schedules.record(tx, now, standing.name, [(at, DueDecision.PAUSED, None) for at in due])
        reached = due[-1] if due else standing.decided_at
        standing = standing._replace(decided_at=reached, next_at=next(timing.after(reached)))
    schedules.move(tx, standing)


def _begun(schedule: Schedule, now: int) -> Standing:
    """What a schedule is that nothing has come of yet."""
    first = next(schedule.timing.after(now))
    row = (schedule.name, str(schedule.timing), schedule.handler, 0, False, False, now, first)
    return Standing(*row, run_seq=None, busy=False, requested=False, paused_at=None, paused_by=None, paused_why=None)


def _unknown(name: str) -> NotFound:
    return NotFound(
        f"there is no schedule {name!r}",
        param="name",
        hint="a worker brings its schedules along; --app names the application that has it",
    )


def _view(tx: Tx, one: Standing) -> ScheduleView:
    ran = schedules.history(tx, one.name, _END, DueDecision.RUN, 1)
    return ScheduleView(
        name=one.name,
        timing=one.timing,
        handler=one.handler,
        next_at=one.next_at,
        running=bool(one.busy),
        live=bool(one.live),
        last=_occurrence(one.name, ran[0]) if ran else None,
        paused_at=one.paused_at,
        paused_by=one.paused_by,
        paused_why=one.paused_why,
    )


def _occurrence(name: str, one: Occurrence) -> OccurrenceView:
    return OccurrenceView(
        schedule=name,
        due_at=one.due_at,
        decision=one.decision,
        decided_at=one.decided_at,
        actor=one.actor,
        delivery=None if one.delivery_id is None else to_text("dlv", one.delivery_id),
        disposition=None if one.disposition is None else Disposition(one.disposition).label,
    )
