"""The rows of schedules and of their due times. Each function is a part of one transaction."""

from __future__ import annotations

import json
from collections.abc import Container, Iterable, Sequence
from typing import NamedTuple

from redrive.domain.handlers import CLEANUP, SWEEP, WEBHOOK
from redrive.domain.ports import LIVE_US
from redrive.domain.schedule import DueDecision
from redrive.domain.units import HOUR
from redrive.errors import InvalidInput
from redrive.ledger.statements import sql
from redrive.ledger.tables.schedule_timing import read_timing
from redrive.ledger.tx import Tx


class Standing(NamedTuple):
    """A schedule as the ledger knows it: ``schedule_list``, in its order."""

    name: str
    timing: str
    handler: str
    worker: int
    """The youngest worker that has it, with this timing."""
    live: bool
    """Whether that worker lives."""
    counts: bool
    """Whether it lived a moment ago: others with this timing have time to take its place."""
    decided_at: int
    next_at: int
    """The first due time of which nothing is decided."""
    run_seq: int | None
    busy: bool
    """Whether the run that it started last has not ended, or the sweep that this began."""
    requested: bool
    """Whether somebody asked for a run that has not begun."""
    paused_at: int | None
    paused_by: str | None
    paused_why: str | None


class Occurrence(NamedTuple):
    """A due time, and what became of it: ``occurrence_list``, in its order."""

    due_at: int
    decision: str
    decided_at: int
    actor: str | None
    """Who asked for it, if somebody did."""
    delivery_id: bytes | None
    disposition: int | None
    """Both None too where retention has taken the delivery."""


def every(tx: Tx, now: int, name: str | None = None) -> list[Standing]:
    """All schedules, or the one of that name."""
    return [Standing(*row) for row in tx.rows(sql("schedule_list"), (now - LIVE_US, now - 2 * LIVE_US, name))]


def next_at(tx: Tx, now: int, names: Container[str] | None = None) -> int | None:
    """When a worker is needed next, for these schedules or for all: for whoever starts workers only then."""
    coming = list[int]()
    for one in every(tx, now):
        if one.busy or not (names is None or one.name in names):
            continue
        if one.requested:
            coming.append(now)
        elif one.paused_at is None and (needed_at := _needed_at(tx, now, one)) is not None:
            coming.append(needed_at)
    return min(coming, default=None)


def _needed_at(tx: Tx, now: int, one: Standing) -> int | None:
    """When a worker is needed that decides a schedule's next due time; None if no application has the schedule.

    A due time that was missed counts until somebody has worked since, and for an hour at least. Whoever worked may have
    been of another application: so the later ones count in their turn, each for an hour.
    """
    if one.next_at > now - HOUR:
        return one.next_at
    if left_out_until(tx, one) is not None:
        return None
    worked_at = tx.rows(sql("schedule_worked"))[0][0] or 0
    try:
        coming = read_timing(one.timing).after(min(worked_at, now - HOUR))
    except InvalidInput:  # of another release, or a time zone that this host does not know
        return None
    return max(one.next_at, next(coming))


def lock(tx: Tx, now: int, name: str) -> Standing | None:
    """One schedule, for whoever decides of its due times: there is one at a time."""
    tx.rows(sql("schedule_lock"), (name,))
    # Another statement, so that it sees what was decided while the lock was waited for.
    return next(iter(every(tx, now, name)), None)


def left_out_until(tx: Tx, standing: Standing, worker: int = 0) -> int | None:
    """Until when its application worked without the schedule, after the last worker that had it; None: it did not.

    ``worker``, who asks, has it again. Other applications on the ledger say nothing: it is the same one if it has a
    handler of its own in common, or the schedule's. Those that every application may have tell nothing, so that one
    with no others is never known to have worked without.
    """
    had = {name for (routes,) in tx.rows(sql("schedule_worker"), (standing.worker,)) for name in _handlers(routes)}
    known = (had | {standing.handler}) - {WEBHOOK, SWEEP, CLEANUP}
    found = [
        (count, life, until)
        for routes, count, life, until in tx.rows(sql("schedule_left_out"), (standing.worker, worker, LIVE_US))
        if known & _handlers(routes)
    ]
    # A short life may have ended before its look at schedules, or that may have failed: one alone is no proof.
    proved = sum(count for count, _, _ in found) > 1 or any(life >= LIVE_US for _, life, _ in found)
    return max(until for _, _, until in found) if proved else None


def _handlers(routes: str) -> set[str]:
    return {handler for handler, _ in json.loads(routes)}


def begin(tx: Tx, now: int, name: str, timing: str, handler: str, worker: int, next_at: int) -> None:
    """A schedule that is new. Nothing is due that came before it."""
    tx.run(sql("schedule_insert"), (name, timing, handler, worker, now, next_at))


def move(tx: Tx, standing: Standing) -> None:
    """Store how far due times are decided, and by whose timing."""
    row = (standing.decided_at, standing.next_at, standing.run_seq)
    tx.run(sql("schedule_decided"), (*standing[:4], *row))


def set_back(tx: Tx, now: int) -> None:
    """Let what is due after ``now`` be decided when it comes, where ledger time had run ahead. What ran keeps its row,
    and so does not run again. The last run is not waited for: its next attempt may be as far ahead as the clock was.
    """
    for one in every(tx, now):
        if one.decided_at > now:
            tx.run(sql("occurrence_undecide"), (one.name, now))
            try:
                coming = next(read_timing(one.timing).after(now))
            except InvalidInput:  # of another release, or a time zone that this host does not know: a worker finds it
                coming = now
            move(tx, one._replace(decided_at=now, next_at=coming, run_seq=None))


def taken(tx: Tx, name: str, due: Sequence[int]) -> set[int]:
    """Those of these due times that have a delivery, or will get it, since somebody asked for them."""
    return {at for (at,) in tx.rows(sql("occurrence_run"), (name, due[0], due[-1]))} if due else set()


def requested(tx: Tx, name: str, limit: int) -> list[int]:
    """Due times that somebody asked for and that have not begun, the oldest first."""
    return [at for (at,) in tx.rows(sql("occurrence_requested"), (name, limit))]


def record(tx: Tx, now: int, name: str, decided: Iterable[tuple[int, DueDecision, int | None]]) -> None:
    """Store what was decided of due times, each with its delivery if it has one."""
    if rows := list(decided):
        tx.run(sql("occurrence_decide"), (name, now, json.dumps(rows)))


def pause(tx: Tx, name: str, since: int | None, actor: str | None, why: str | None) -> None:
    """Let no due time run from now on; with None for all three, let them run again."""
    tx.run(sql("schedule_pause"), (name, since, actor, why))


def request(tx: Tx, now: int, name: str, due: Sequence[int], actor: str) -> int:
    """Ask for the runs of due times that have none; how many those are."""
    return tx.run(sql("occurrence_request"), (name, now, json.dumps(list(due)), actor))


def history(tx: Tx, name: str, before: int, decision: DueDecision | None, limit: int) -> list[Occurrence]:
    """Due times of a schedule, the latest first."""
    return [Occurrence(*row) for row in tx.rows(sql("occurrence_list"), (name, before, decision, limit))]


def forget(tx: Tx, name: str, before: int, limit: int) -> int:
    """Delete the oldest due times that were decided so long ago; how many those were."""
    return tx.run(sql("occurrence_forget"), (name, before, limit))
