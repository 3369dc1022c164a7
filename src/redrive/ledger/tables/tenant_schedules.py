"""Storage of the schedules that are created at run time. All functions run in the caller's transaction."""

import json
import secrets
from collections.abc import Container, Iterable, Sequence
from typing import Any, Final, NamedTuple

from redrive.domain.handlers import WEBHOOK
from redrive.domain.schedule import CatchUp, DueDecision, Overlap, Schedule
from redrive.domain.units import HOUR, MINUTE
from redrive.ledger.statements import prefer_index_scans, sql
from redrive.ledger.tables.schedule_timing import read_timing
from redrive.ledger.tx import Row, Tx

MAX_RETRY_US: Final = MINUTE
"""Longest interval between two checks of a schedule that is blocked."""


class TenantScheduleRow(NamedTuple):
    """A row of the ``tenant_schedule`` table, whose migration describes the columns."""

    tenant: str
    name: str
    handler: str
    timing: str
    payload: str
    catch_up: str
    window_us: int
    overlap: str
    jitter_us: int
    revision: int
    decided_at: int
    next_at: int
    check_at: int | None
    run_seq: int | None = None
    error: str | None = None
    paused_at: int | None = None
    paused_by: str | None = None
    paused_why: str | None = None
    busy: bool = False
    """Whether the latest run is unfinished. This is computed, not stored."""
    event_type: str | None = None
    destination: str | None = None
    version: int | None = None
    has_recorded_times: bool = False
    """Whether the history has a due time from ``next_at`` onwards. Only :func:`claim` computes this."""

    def event_fields(self) -> dict[str, Any]:
        """Return the event's options, or nothing for a job. Earlier releases left them set on a change to a job."""
        if self.handler != WEBHOOK:
            return {}
        return {"event_type": self.event_type, "destination": self.destination, "version": self.version}

    def definition(self) -> Schedule:
        """Parse the stored definition. Raises :class:`InvalidInput` if this host lacks its time zone."""
        return Schedule(
            self.name,
            read_timing(self.timing),
            self.handler,
            json.loads(self.payload),
            self.tenant,
            CatchUp(self.catch_up),
            self.window_us,
            Overlap(self.overlap),
            self.jitter_us,
            **self.event_fields(),
        )


def _new_revision() -> int:
    """Return a random revision. A counter would repeat when a schedule is deleted and created again."""
    return secrets.randbits(62)


def page(tx: Tx, tenant: str, name: str, limit: int) -> list[TenantScheduleRow]:
    """Return up to ``limit`` schedules in order of tenant and name, starting at this key."""
    return [TenantScheduleRow(*row) for row in tx.rows(sql("tenant_schedule_page"), (tenant, name, limit))]


def find(tx: Tx, tenant: str, name: str, *, lock: bool = False) -> TenantScheduleRow | None:
    """Return a schedule, or None. With ``lock``, lock it until the transaction ends."""
    if lock and not tx.rows(sql("tenant_schedule_lock"), (tenant, name)):
        return None
    return next((row for row in page(tx, tenant, name, 1) if (row.tenant, row.name) == (tenant, name)), None)


def insert(tx: Tx, row: TenantScheduleRow) -> bool:
    """Insert a schedule, and return False if it already exists."""
    columns = row._replace(revision=_new_revision())[:13]
    return tx.run(sql("tenant_schedule_insert"), (*columns, row.event_type, row.destination, row.version)) > 0


def update(tx: Tx, row: TenantScheduleRow) -> None:
    """Store a locked schedule. A worker that has claimed the previous revision can no longer advance it."""
    columns = row._replace(revision=_new_revision())[:18]
    tx.run(sql("tenant_schedule_update"), (*columns, row.event_type, row.destination, row.version))


def delete(tx: Tx, row: TenantScheduleRow) -> None:
    """Delete a schedule, but keep its history."""
    tx.run(sql("tenant_schedule_delete"), (row.tenant, row.name))


def check_times(tx: Tx) -> dict[str, int | None]:
    """Map each handler that has schedules to when a worker must next check them, or to None if all are paused."""
    return dict(tx.rows(sql("tenant_schedule_handlers")))


def count_unencrypted(tx: Tx) -> dict[str, int]:
    """Map each sensitive handler to the number of its schedules that store a payload, if there are any."""
    return dict(tx.rows(sql("tenant_schedule_unencrypted")))


def next_wakeup_at(tx: Tx, handlers: Container[str] | None = None) -> int | None:
    """Return when a worker is next needed for the schedules of ``handlers``, for starting workers on demand.

    Without ``handlers``, all count except those whose schedules running workers have ignored for an hour.
    """
    times = [at for name, at in check_times(tx).items() if at is not None and (handlers is None or name in handlers)]
    if times and handlers is None:
        worked_at = tx.rows(sql("schedule_worked"))[0][0] or 0
        times = [at for at in times if at > worked_at - HOUR]
    return min(times, default=None)


def claim(tx: Tx, now: int, handler: str, limit: int, until: int) -> list[TenantScheduleRow]:
    """Return up to ``limit`` of a handler's due schedules, and hide them from other workers ``until`` a time."""
    prefer_index_scans(tx, sort=False)
    rows = [TenantScheduleRow(*row) for row in tx.rows(sql("tenant_schedule_due"), (handler, now, limit))]
    postpone(tx, rows, until)
    return rows


def postpone(tx: Tx, rows: Sequence[TenantScheduleRow], until: int) -> None:
    """Store the next check time and the ``error`` of each schedule that has not changed since it was read."""
    if rows:
        tx.many(
            sql("tenant_schedule_postpone"), [(row.tenant, row.name, row.revision, until, row.error) for row in rows]
        )


def advance(tx: Tx, rows: Sequence[TenantScheduleRow]) -> bool:
    """Store the schedules' progress. Return False if one has changed since it was read; the caller must roll back."""
    revision = _new_revision()
    params = [
        (row.tenant, row.name, row.revision, revision, row.decided_at, row.next_at, row.check_at, row.run_seq)
        for row in rows
    ]
    return tx.many(sql("tenant_schedule_advance"), sorted(params)) == len(rows)  # sorted to prevent deadlocks


def record(tx: Tx, now: int, decided: Iterable[tuple[TenantScheduleRow, int, DueDecision, int | None]]) -> None:
    """Store decisions as (schedule, due time, decision, delivery seq or None)."""
    if params := [(row.tenant, row.name, at, decision.value, now, seq) for row, at, decision, seq in decided]:
        tx.many(sql("tenant_occurrence_insert"), params)


def recorded_times(tx: Tx, row: TenantScheduleRow) -> dict[int, str]:
    """Map the due times in a schedule's history to their decisions, from ``next_at`` onwards and oldest first."""
    return dict(tx.rows(sql("tenant_occurrence_since"), (row.tenant, row.name, row.next_at)))


def history(tx: Tx, tenant: str, name: str, before: int, decision: str | None, limit: int) -> list[Row]:
    """Return a schedule's occurrences, latest first, with the columns of ``schedules.Occurrence``."""
    return tx.rows(sql("tenant_occurrence_list"), (tenant, name, before, decision, limit))


def delete_history(tx: Tx, before: int, limit: int) -> int:
    """Delete up to ``limit`` occurrences that were processed before ``before``. Return the number deleted."""
    prefer_index_scans(tx)
    return tx.run(sql("tenant_occurrence_forget"), (before, limit))


def set_back(tx: Tx, now: int) -> None:
    """Rewind the schedules after a clock repair. The idempotency keys of earlier runs prevent duplicates."""
    tx.run(sql("tenant_schedules_set_back"), (now, _new_revision()))
    tx.run(sql("tenant_occurrences_set_back"), (now,))


def count_paused(tx: Tx, tenants: Iterable[str] | None) -> int:
    """Count the paused schedules of some tenants, or of all if ``tenants`` is None."""
    if tenants is None:
        return int(tx.rows(sql("tenant_schedule_paused_all"))[0][0])
    return sum(tx.rows(sql("tenant_schedule_paused"), (tenant,))[0][0] for tenant in tenants)
