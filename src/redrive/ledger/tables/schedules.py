"""Storage of schedules and their occurrences (due times). All functions run in the caller's transaction."""

import hashlib
import json
from collections.abc import Container, Iterable, Sequence
from dataclasses import fields
from typing import Final, NamedTuple

from redrive.domain.cron_cycle import cycle_of
from redrive.domain.handlers import SWEEP
from redrive.domain.payload import canonical_json
from redrive.domain.ports import LIVE_US
from redrive.domain.schedule import MAX_START_DELAY, DueDecision, Schedule
from redrive.domain.units import HOUR
from redrive.errors import InvalidInput
from redrive.ledger.statements import ALL_ROWS, sql
from redrive.ledger.tables.deployments import list_deployments, unreplaced
from redrive.ledger.tables.schedule_timing import read_timing
from redrive.ledger.tx import Tx

_POLLED_PARTITIONS: Final = 1000


class ScheduleState(NamedTuple):
    """A schedule's stored state: a row of the ``schedule_list`` statement."""

    name: str
    timing: str
    handler: str
    worker: int
    """The newest worker that defines the schedule. Its definition applies."""
    live: bool
    """Whether ``worker`` is running."""
    counts: bool
    """Whether ``worker`` was seen recently. This grace period lets others with the same definition take over."""
    decided_at: int
    next_at: int
    """The first due time that the scheduler has not processed."""
    run_seq: int | None
    busy: bool
    """Whether the latest run, or a sweep that it started, is still unfinished."""
    requested: bool
    """Whether a manually requested run has not started yet."""
    paused_at: int | None
    paused_by: str | None
    paused_why: str | None
    application: str | None = None
    """The application that owns the schedule. With None, the next one to define the schedule claims it."""
    definition: str | None = None
    """The digest of the definition that applies."""
    catch_up: str | None = None
    window_us: int | None = None

    def defined_as(self, schedule: Schedule) -> ScheduleState:
        """Return the state with a new definition. The timing and handler change only with the position."""
        digest = definition_digest(schedule)
        return self._replace(definition=digest, catch_up=schedule.catch_up, window_us=schedule.window_us)


class Occurrence(NamedTuple):
    """A schedule's due time and its result: a row of the ``occurrence_list`` statement."""

    due_at: int
    decision: str
    decided_at: int
    actor: str | None
    """The operator who requested the run, if any."""
    delivery_id: bytes | None
    disposition: int | None
    category: str | None = None
    """State of the run's delivery. None, like ``delivery_id``, if there was no run or its delivery was purged."""


def definition_digest(schedule: Schedule) -> str:
    """Return a hash of the whole definition, which is the same in every process."""
    return _digest(schedule, str(schedule.timing))


def deployment_digest(schedule: Schedule) -> str:
    """Return a hash of the parts of the definition on which the workers of one deployment must agree."""
    cycle = cycle_of(schedule.timing) if schedule.keeps_cycle else None
    return _digest(schedule, str(cycle or schedule.timing))


def _digest(schedule: Schedule, timing: str) -> str:
    values = {option.name: getattr(schedule, option.name) for option in fields(schedule)}
    values |= {"timing": timing, "payload": canonical_json(dict(schedule.payload))}
    if schedule.expires_us is None:  # keeps the digests that are already stored
        del values["expires_us"]
    if not schedule.keeps_cycle:
        del values["keeps_cycle"]
    return hashlib.sha256(repr(values).encode()).hexdigest()[:16]


def list_schedules(tx: Tx, now: int, name: str | None = None) -> list[ScheduleState]:
    """Return all schedules, or only the one called ``name``.

    Workers poll the whole list, so there ``busy`` covers only a sweep's newest partitions until its next run is due.
    """
    partitions = _POLLED_PARTITIONS if name is None else ALL_ROWS
    params = (now - LIVE_US, now - 2 * LIVE_US, name, partitions, now - MAX_START_DELAY // 2)
    states = [ScheduleState(*row) for row in tx.rows(sql("schedule_list"), params)]
    for index, state in enumerate(states if name is None else ()):
        if state.handler == SWEEP and state.live and not state.busy and (state.requested or state.next_at <= now):
            states[index] = next(iter(list_schedules(tx, now, state.name)), state)
    return states


def next_wakeup_at(tx: Tx, now: int, names: Container[str] | None = None) -> int | None:
    """Return when a worker is next needed for the named schedules (default: all), for starting workers on demand."""
    wake_times = list[int]()
    for schedule in list_schedules(tx, now):
        if schedule.busy or not (names is None or schedule.name in names):
            continue
        if schedule.requested:
            wake_times.append(now)
        elif schedule.paused_at is None and (needed_at := _needed_at(tx, now, schedule)) is not None:
            wake_times.append(needed_at)
    return min(wake_times, default=None)


def _needed_at(tx: Tx, now: int, schedule: ScheduleState) -> int | None:
    """Return when a worker is needed for a schedule's next due time, or None if the schedule was removed.

    A missed due time keeps asking for a worker for at least an hour, and until some worker has run. If the schedule has
    still not advanced, that worker may belong to another application, so later due times ask in the same way.
    """
    if schedule.next_at > now - HOUR:
        return schedule.next_at
    if is_removed(tx, now, schedule):
        return None
    worked_at = tx.rows(sql("schedule_worked"))[0][0] or 0
    try:
        due_times = read_timing(schedule.timing).after(min(worked_at, now - HOUR))
    except InvalidInput:  # another release's syntax, or a time zone that this host lacks
        return None
    return max(schedule.next_at, next(due_times))


def lock(tx: Tx, now: int, name: str) -> ScheduleState | None:
    """Lock and return a schedule, so that only one transaction processes its due times."""
    tx.rows(sql("schedule_lock"), (name,))
    # A separate statement sees the changes committed while this one waited for the lock.
    return next(iter(list_schedules(tx, now, name)), None)


def lock_or_insert(tx: Tx, now: int, schedule: Schedule) -> ScheduleState:
    """Lock and return a schedule. If it is new, insert it without an owner."""
    name, timing = schedule.name, schedule.timing
    while (state := lock(tx, now, name)) is None:
        insert_schedule(tx, now, name, str(timing), schedule.handler, 0, next(timing.after(now)))
    return state


def is_removed(tx: Tx, now: int, state: ScheduleState) -> bool:
    """Return whether the schedule's application has been deployed without it, and no other one defines it."""
    current = [entry for entry in unreplaced(list_deployments(tx, now), now) if entry.schedules is not None]
    is_defined = any(state.name in (entry.schedules or ()) for entry in current)
    return not is_defined and any(entry.application == state.application for entry in current)


def insert_schedule(tx: Tx, now: int, name: str, timing: str, handler: str, worker: int, next_at: int) -> None:
    """Insert a new schedule. Due times before ``now`` are not run."""
    tx.run(sql("schedule_insert"), (name, timing, handler, worker, now, next_at))


def save_progress(tx: Tx, standing: ScheduleState) -> None:
    """Store a schedule's progress, definition and owners."""
    row = (standing.decided_at, standing.next_at, standing.run_seq)
    owner = (standing.application, standing.definition, standing.catch_up, standing.window_us)
    # The first four fields are the name, timing, handler and worker.
    tx.run(sql("schedule_decided"), (*standing[:4], *row, *owner))


def set_back(tx: Tx, now: int) -> None:
    """Rewind schedules after a clock repair, so that due times after ``now`` are processed again.

    Occurrences that already ran keep their rows and do not run twice. The next run does not wait for the previous one,
    whose retry may be scheduled as far ahead as the clock was.
    """
    for schedule in list_schedules(tx, now):
        if schedule.decided_at > now:
            tx.run(sql("occurrence_undecide"), (schedule.name, now))
            try:
                next_due_at = next(read_timing(schedule.timing).after(now))
            except InvalidInput:  # this host cannot parse the timing, so leave it to a worker
                next_due_at = now
            save_progress(tx, schedule._replace(decided_at=now, next_at=next_due_at, run_seq=None))


def handled_due_times(tx: Tx, name: str, due: Sequence[int]) -> set[int]:
    """Return the due times in the range of ``due`` that already have a delivery or a requested run."""
    return {at for (at,) in tx.rows(sql("occurrence_run"), (name, due[0], due[-1]))} if due else set()


def requested_due_times(tx: Tx, name: str, limit: int) -> list[int]:
    """Return the due times of requested runs that have not started, oldest first."""
    return [at for (at,) in tx.rows(sql("occurrence_requested"), (name, limit))]


def record(tx: Tx, now: int, name: str, decided: Iterable[tuple[int, DueDecision, int | None]]) -> None:
    """Store the scheduler's decisions as (due time, decision, delivery seq or None)."""
    if rows := list(decided):
        tx.run(sql("occurrence_decide"), (name, now, json.dumps(rows)))


def pause(tx: Tx, name: str, since: int | None, actor: str | None, why: str | None) -> None:
    """Pause a schedule, or resume it if ``since``, ``actor`` and ``why`` are all None."""
    tx.run(sql("schedule_pause"), (name, since, actor, why))


def request(tx: Tx, now: int, name: str, due: Sequence[int], actor: str) -> int:
    """Request runs for the due times that have none, and return the number requested."""
    return tx.run(sql("occurrence_request"), (name, now, json.dumps(list(due)), actor))


def history(tx: Tx, name: str, before: int, decision: DueDecision | None, limit: int) -> list[Occurrence]:
    """Return a schedule's occurrences, latest first."""
    return [Occurrence(*row) for row in tx.rows(sql("occurrence_list"), (name, before, decision, limit))]


def delete_history(tx: Tx, name: str, before: int, limit: int) -> int:
    """Delete up to ``limit`` occurrences that were due and processed before ``before``. Return the number deleted."""
    return tx.run(sql("occurrence_forget"), (name, before, limit))


def remove(tx: Tx, now: int, name: str) -> int:
    """Delete a schedule but keep its history. Returns the number of requested runs that are skipped."""
    tx.run(sql("schedule_remove"), (name,))
    return tx.run(sql("occurrence_withdraw"), (name, now))


def names_with_history(tx: Tx) -> list[str]:
    """Return the names of the schedules that have history, including removed ones."""
    names, name = [], ""
    while name := tx.rows(sql("occurrence_next_schedule"), (name,))[0][0]:
        names.append(name)
    return names
