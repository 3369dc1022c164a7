"""The background task that enqueues the runs of schedules created at run time.

A worker claims a batch of due schedules, prepares their jobs outside any transaction, and then commits the jobs with
the schedules' progress. That commit requires each schedule's revision to be unchanged, so a due time runs once even if
a claim expires. The claim only keeps workers from preparing the same batch.
"""

import logging
import threading
from collections.abc import Container, Mapping, Sequence
from dataclasses import replace
from functools import partial
from typing import Final, NamedTuple

from redrive.domain.schedule import DueDecision, decide_due_times, elapsed_due_times, starts_at
from redrive.domain.units import SECOND
from redrive.errors import Conflict, LedgerError, RedriveError
from redrive.jobs.schedules.runs import InsertRuns, PrepareRuns, ScheduledRun, with_tenant_keys
from redrive.ledger.base import Ledger
from redrive.ledger.tables import tenant_schedules
from redrive.ledger.tables.tenant_schedules import TenantScheduleRow
from redrive.ledger.tx import Tx

BATCH_SIZE: Final = 200
"""Maximum number of schedules in one transaction."""
CHUNK_SIZE: Final = 50
"""Maximum number of one schedule's due times in one transaction."""
CLAIM_US: Final = 15 * SECOND
"""Time after which another worker takes over a claimed batch. It is well below the delay that ``skip`` allows."""
_log = logging.getLogger("redrive.worker")


class _Plan(NamedTuple):
    """A schedule's next state, with the decisions and runs that lead to it."""

    row: TenantScheduleRow
    skipped: list[tuple[int, DueDecision]]
    runs: list[ScheduledRun]


class _ScheduleChanged(Conflict):
    """A schedule was changed, deleted or advanced after this worker claimed it."""


class TenantScheduler:
    """Runs the due schedules of ``handlers``. Other schedules are left to workers that have their handlers."""

    def __init__(self, ledger: Ledger, handlers: Container[str], prepare: PrepareRuns) -> None:
        self._ledger = ledger
        self._handlers = handlers
        self._prepare = prepare

    def tick(self, stop: threading.Event) -> bool:
        """Process the due schedules, one batch per handler in turn. Return whether there were any. Blocks."""
        had_work = False
        while not stop.is_set():
            check_times, now = self._ledger.peek_sync(tenant_schedules.check_times), self._ledger.estimate()
            due = [name for name, at in check_times.items() if at is not None and at <= now and name in self._handlers]
            if not sum(self._process_batch(handler) for handler in due if not stop.is_set()):
                break
            had_work = True
        return had_work

    def _process_batch(self, handler: str) -> int:
        """Claim and process a batch of one handler's schedules, and return its size."""
        rows, now = self._ledger.transact_sync(
            lambda tx, now: (tenant_schedules.claim(tx, now, handler, BATCH_SIZE, now + CLAIM_US), now), "maintenance"
        )
        if rows:
            self._process(rows, now)
        return len(rows)

    def _process(self, rows: Sequence[TenantScheduleRow], now: int) -> None:
        """Process claimed schedules together. After a failure, split them, so that one cannot block the others."""
        try:
            plans = [_plan(row, self._recorded_times(row), now) for row in rows]
            with self._prepare([run for plan in plans for run in plan.runs]) as insert:
                self._ledger.transact_sync(partial(_commit, plans, insert), "enqueue")
            return
        except LedgerError:
            raise
        except Exception as exc:
            if len(rows) == 1:
                if not isinstance(exc, _ScheduleChanged):
                    self._record_failure(rows[0], exc)
                return
        self._process(rows[: len(rows) // 2], now)
        self._process(rows[len(rows) // 2 :], now)

    def _recorded_times(self, row: TenantScheduleRow) -> dict[int, str]:
        """Return the decisions that a manual run, a resume or a change of timing recorded from ``next_at`` onwards."""
        read = partial(tenant_schedules.recorded_times, row=row)
        return self._ledger.read_sync(read) if row.has_recorded_times else {}

    def _record_failure(self, row: TenantScheduleRow, exc: Exception) -> None:
        """Keep the due time for a retry. The message of an application's exception may contain personal data."""
        error = exc.message if isinstance(exc, RedriveError) else f"enqueue middleware raised {type(exc).__name__}"
        if error != row.error:
            _log.error("schedule %s of tenant %s cannot enqueue its run: %s", row.name, row.tenant, error, exc_info=exc)
        self._ledger.transact_sync(
            lambda tx, now: tenant_schedules.postpone(tx, [row._replace(error=error)], _retry_at(row.next_at, now)),
            "maintenance",
        )


def _plan(row: TenantScheduleRow, recorded: Mapping[int, str], now: int) -> _Plan:
    """Decide a schedule's elapsed due times by the same rules as for declared schedules."""
    schedule = row.definition()
    requested = [at for at, decision in recorded.items() if decision == DueDecision.REQUESTED and at <= row.decided_at]
    pending = [*requested, *elapsed_due_times(schedule.timing, row.decided_at, now, CHUNK_SIZE + 1)[0]]
    due_times = pending[:CHUNK_SIZE]
    decisions = decide_due_times(schedule, due_times, now, more=len(pending) > CHUNK_SIZE, busy=row.busy)
    decided_at = max(row.decided_at, decisions[-1][0]) if decisions else row.decided_at
    next_at = pending[len(decisions)] if len(decisions) < len(pending) else next(schedule.timing.after(decided_at))
    check_at = next_at
    if len(decisions) < len(due_times):  # waiting for the previous run, which may have started just now
        has_started = any(decision is DueDecision.RUN for _, decision in decisions)
        check_at = _retry_at(now if has_started else due_times[-1], now)
    # A manual run's key does not deduplicate its due time once the handler or payload has changed.
    run_times = [at for at, decision in decisions if decision is DueDecision.RUN and recorded.get(at) != decision]
    keyed = with_tenant_keys(schedule)
    seeded = replace(schedule, name=f"{row.tenant}/{row.name}")  # jitter must differ between tenants
    return _Plan(
        row._replace(decided_at=decided_at, next_at=next_at, check_at=check_at),
        [(at, decision) for at, decision in decisions if decision is not DueDecision.RUN],
        [ScheduledRun(keyed, at, starts_at(seeded, at)) for at in run_times],
    )


def _retry_at(blocked_since: int, now: int) -> int:
    """Return when to check a blocked schedule again. The backoff keeps thousands of blocked schedules cheap."""
    return now + min(max((now - blocked_since) // 2, 2 * SECOND), tenant_schedules.MAX_RETRY_US)


def _commit(plans: Sequence[_Plan], insert: InsertRuns, tx: Tx, now: int) -> None:
    """Store the jobs, decisions and progress of a batch."""
    seqs = iter(insert(tx, now))
    rows, decided = [], list[tuple[TenantScheduleRow, int, DueDecision, int | None]]()
    for row, skipped, runs in plans:
        started = [(row, run.due_at, DueDecision.RUN, next(seqs)) for run in runs]
        decided += [*((row, at, decision, None) for at, decision in skipped), *started]
        rows.append(row._replace(run_seq=started[-1][3]) if started else row)
    if not tenant_schedules.advance(tx, rows):
        raise _ScheduleChanged("a schedule changed while its run was being enqueued")
    tenant_schedules.record(tx, now, decided)
