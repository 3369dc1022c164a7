"""The progress of declared and tenants' schedules. These are the queries of the health model, which has the rules."""

from collections.abc import Collection
from typing import NamedTuple

from redrive.domain.identity import to_text
from redrive.domain.limits import GateKind
from redrive.domain.schedule import MAX_START_DELAY
from redrive.ledger.statements import sql
from redrive.ledger.tx import Tx, int_array


class ScheduleProgress(NamedTuple):
    """A schedule that may be behind."""

    tenant: str | None
    """None for a declared schedule, which stores neither its tenant, its error, its ``catch_up`` nor its event."""
    name: str
    handler: str
    next_at: int
    error: str | None
    ready_at: int
    """When the previous run ended or, if it is unfinished, was enqueued. 0 if there is none."""
    skipped_at: int | None
    """The first due time after ``ready_at`` that was skipped, except for a pause or an edit."""
    keeps_lapsing: bool
    """Whether the latest due time was too old to run, although workers had already recorded ``skipped_at``."""
    declared_at: int
    """The last heartbeat of a declared schedule's worker, or 0."""
    run_seq: int | None
    paused_at: int | None = None
    """The start of a pause in which a due time has passed."""
    dropped_at: int | None = None
    """The latest due time, if it was too old to run."""
    catch_up: str | None = None
    event_type: str | None = None
    filters: str | None = None
    """The subscriptions of a tenant's destination, separated by spaces, or None if it was removed."""


class PreviousRun(NamedTuple):
    """A schedule's previous run that is unfinished, or whose sweep may be."""

    seq: int
    raw_id: bytes
    handler: str
    tenant: str
    destination: str
    is_finished: bool
    is_held: bool
    available_at: int
    running_since: int | None
    first_attempt_at: int | None
    """The start of the first attempt that has ended."""
    is_snoozed: bool

    @property
    def delivery(self) -> str:
        """The run's ID."""
        return to_text("dlv", bytes(self.raw_id))


def list_progress(tx: Tx, now: int, tenant: str | None, late_at: int) -> list[ScheduleProgress]:
    """Return every schedule of one tenant, or of all, that may have missed a due time up to ``late_at``."""
    return list(map(ScheduleProgress._make, tx.rows(sql("schedule_progress"), (now, late_at, tenant))))


def previous_runs(tx: Tx, seqs: Collection[int]) -> dict[int, PreviousRun]:
    """Return the runs among ``seqs`` that are unfinished or start a sweep, by seq."""
    rows = tx.rows(sql("schedule_runs"), (int_array(tx, list(seqs)),)) if seqs else []
    return {run.seq: run for run in map(PreviousRun._make, rows)}


def paused_until(tx: Tx, now: int, since_at: int) -> dict[tuple[GateKind, str], int]:
    """Return the last time at which each scope was paused, if that is ``since_at`` or later."""
    return {(GateKind(kind), name): at for kind, name, at in tx.rows(sql("schedule_pauses"), (now, since_at))}


def last_worked_at(tx: Tx) -> int:
    """Return the last heartbeat of the workers that have had time to process their schedules, or 0."""
    return tx.rows(sql("schedule_worked_long"), (MAX_START_DELAY,))[0][0] or 0


def unwatched_until(tx: Tx) -> int:
    """Return until when the ledger had only workers that report no overdue schedules, or 0 if it never had."""
    rows = tx.rows(sql("maintenance_ran"), ("unwatched schedules",))
    return rows[0][0] if rows else 0
