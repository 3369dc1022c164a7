"""The scheduler: a background task in every worker that enqueues a delivery for each due time.

Any number of schedulers can share a ledger. The decision for a due time and its delivery are written in one
transaction, under a lock on the schedule.

During a deployment, workers may disagree about a schedule's definition. The newest live worker's definition wins, and
workers with a different one ignore the schedule. No worker changes the definition of another application's schedule.
"""

import logging
import threading
from collections.abc import Callable, Container, Iterable, Sequence
from dataclasses import replace
from functools import partial
from typing import Final

from redrive.domain.cron_cycle import continues_in_cycle
from redrive.domain.delivery import NewDelivery
from redrive.domain.schedule import DueDecision, Overlap, Schedule, decide_due_times, elapsed_due_times, starts_at
from redrive.domain.timing import Timing, continues_after
from redrive.domain.values import DEFAULT_APPLICATION
from redrive.errors import Conflict, InvalidInput, LedgerError, RedriveError
from redrive.jobs.schedules.runs import InsertRuns, PrepareRuns, ScheduledRun
from redrive.ledger.base import EnqueueRequest, Ledger
from redrive.ledger.limits.admission import ENGINES_PATH
from redrive.ledger.maintenance.election import reopen_election, try_win_election
from redrive.ledger.tables import schedules
from redrive.ledger.tables.schedule_timing import read_timing
from redrive.ledger.tables.schedules import ScheduleState, definition_digest
from redrive.ledger.tx import Tx

_log = logging.getLogger("redrive.worker")
POLL_INTERVAL_US: Final = 2_000_000
"""Interval between polls for requested runs and for the end of a previous run."""
CHUNK_SIZE: Final = 1000
"""Maximum number of due times processed in one transaction."""
REJECTED_RETRY_US: Final = 10_000_000
"""Interval between attempts to enqueue a run that middleware has rejected, or whose destination is missing."""
_CLAIM_S: Final = 10.0
"""Seconds after which another worker takes over the runs of an exclusive schedule from one that may have died."""


class _UnpreparedRuns(Conflict):
    """Rolls back a transaction whose runs have not passed through the enqueue middleware."""

    def __init__(self, runs: list[ScheduledRun]) -> None:
        super().__init__("the schedule changed, or another worker enqueued this run first")
        self.runs = runs


class Scheduler:
    """Runs or skips the due times of an application's schedules.

    ``deliver`` builds the delivery for a due time. ``worker`` returns this worker's number. If the application has
    enqueue middleware or scheduled events, ``prepare`` is used instead of ``deliver``. Only one worker at a time
    prepares the runs of the ``exclusive`` schedules, whose sending code cannot learn that another worker was first.
    """

    def __init__(
        self,
        ledger: Ledger,
        known: Iterable[Schedule],
        deliver: Callable[[Schedule, int], NewDelivery],
        worker: Callable[[], int],
        *,
        prepare: PrepareRuns | None = None,
        exclusive: Container[str] = (),
        application: str = DEFAULT_APPLICATION,
    ) -> None:
        self._prepare, self._exclusive, self._application = prepare, exclusive, application
        self._rejected_until: dict[str, int] = {}
        self._ledger = ledger
        self._schedules = tuple(known)
        self._digests = {schedule.name: definition_digest(schedule) for schedule in self._schedules}
        self._build_delivery = deliver
        self._worker_number = worker
        self._next_poll_at = 0

    @property
    def is_due(self) -> bool:
        """Whether :meth:`tick` would read the ledger. Does not block."""
        return self._ledger.estimate() >= self._next_poll_at

    def tick_now(self) -> bool:
        """Run :meth:`tick` immediately, before a worker exits. Returns whether any schedule had work."""
        self._next_poll_at = 0
        try:
            return self.tick(threading.Event())
        except Exception as exc:
            _log.error("scheduling failed: %s", exc)
            return False  # a scheduling failure must not prevent the worker from exiting

    def tick(self, stop: threading.Event) -> bool:
        """Process all schedules that are due, and return whether any had work. Blocks.

        A failure in one schedule does not affect the others. The first error is raised at the end.
        """
        if not self.is_due:
            return False
        now = self._ledger.estimate()
        states = {state.name: state for state in self._ledger.peek_sync(lambda tx: schedules.list_schedules(tx, now))}
        had_work, failures = False, list[Exception]()
        for schedule in self._schedules:
            state = states.get(schedule.name)
            applies = state is None or not self._is_overruled(schedule, state)
            is_rejected = now < self._rejected_until.get(schedule.name, 0)
            try:
                if state is None or (applies and self._should_register(schedule, state)):
                    self._ledger.transact_sync(partial(self._register, schedule), "maintenance")
                if applies and not is_rejected and self._has_work(schedule, state, now):
                    had_work = True
                    while self._advance(schedule) and not stop.is_set():
                        pass
            except Exception as exc:
                failures.append(exc)
        next_due_times = [
            states[definition.name].next_at
            for definition in self._schedules
            if definition.name in states and states[definition.name].next_at > now
        ]
        self._next_poll_at = 0 if had_work else min([now + POLL_INTERVAL_US, *next_due_times])
        if failures:
            raise failures[0]
        return had_work

    def _advance(self, schedule: Schedule) -> bool:
        """Process one chunk of due times, unless another worker has claimed them. Return whether more may remain."""
        if schedule.name not in self._exclusive:
            return self._advance_chunk(schedule)
        claim = f"runs of schedule {schedule.name}"
        if not try_win_election(self._ledger, claim, _CLAIM_S):
            self._rejected_until[schedule.name] = self._ledger.estimate() + POLL_INTERVAL_US
            return False
        try:
            return self._advance_chunk(schedule)
        finally:
            reopen_election(self._ledger, claim)

    def _advance_chunk(self, schedule: Schedule) -> bool:
        """Process one chunk of due times, and return whether more may remain.

        With middleware, a first transaction only finds the runs. A second one enqueues them if they are still the same.
        """
        try:
            return self._ledger.transact_sync(partial(self._process_chunk, schedule), "enqueue")
        except _UnpreparedRuns as unprepared:
            runs = unprepared.runs
        assert self._prepare is not None
        try:
            with self._prepare(runs) as insert:
                return self._ledger.transact_sync(partial(self._process_prepared, schedule, runs, insert), "enqueue")
        except _UnpreparedRuns:
            return True
        except LedgerError:
            raise
        except Exception as exc:  # raising it would make the worker back off from all schedules
            message = f"schedule {schedule.name} cannot enqueue its run, and will try again"
            if isinstance(exc, RedriveError):
                _log.error("%s: %s", message, "; ".join(filter(None, (exc.message, exc.hint))))
            else:
                _log.error("%s", message, exc_info=exc)
            self._rejected_until[schedule.name] = self._ledger.estimate() + REJECTED_RETRY_US
            return False

    def _register(self, schedule: Schedule, tx: Tx, now: int) -> None:
        """Take over the schedule with this worker's definition, unless a newer worker has it."""
        state = schedules.lock_or_insert(tx, now, schedule)
        applies = not self._is_overruled(schedule, state) and self._should_register(schedule, state)
        if applies and state.timing == str(schedule.timing):  # otherwise, _switch_timing takes over
            schedules.save_progress(tx, self._taken_over(schedule, state))

    def _should_register(self, schedule: Schedule, state: ScheduleState) -> bool:
        """Return whether the stored owner or definition is out of date."""
        is_outdated = state.application is None or state.definition != self._digests[schedule.name]
        return is_outdated or self._should_take_over(state)

    def _taken_over(self, schedule: Schedule, state: ScheduleState) -> ScheduleState:
        """Return the state with this worker and its definition."""
        return state.defined_as(schedule)._replace(
            timing=str(schedule.timing),
            handler=schedule.handler,
            worker=self._worker_number(),
            application=state.application or self._application,
        )

    def _process_prepared(
        self, schedule: Schedule, runs: list[ScheduledRun], insert: InsertRuns, tx: Tx, now: int
    ) -> bool:
        """Process a chunk whose runs must be ``runs``. Otherwise raise, so that middleware sees them fail."""
        is_inserted = False

        def enqueue(due_runs: list[ScheduledRun]) -> Sequence[int]:
            nonlocal is_inserted
            is_inserted = due_runs == runs
            if not is_inserted:
                raise _UnpreparedRuns(due_runs)
            return insert(tx, now)

        has_more = self._process_chunk(schedule, tx, now, enqueue)
        if not is_inserted:
            raise _UnpreparedRuns([])
        return has_more

    def _enqueue(self, tx: Tx, now: int, runs: list[ScheduledRun]) -> Sequence[int]:
        """Enqueue runs that need no middleware, and return their seqs."""
        if runs and self._prepare is not None:
            raise _UnpreparedRuns(runs)
        items = [self._build_delivery(run.schedule, run.due_at)._replace(available_at=run.starts_at) for run in runs]
        requests = (  # one for each run, so that a key that is in use affects no other run
            EnqueueRequest(ENGINES_PATH, ENGINES_PATH, [item], is_ordered=item.ordering is not None) for item in items
        )
        return [self._ledger.submit_own(tx, now, request)[0].seq for request in requests]

    def _has_work(self, schedule: Schedule, state: ScheduleState | None, now: int) -> bool:
        """Return whether the schedule is new or changed, has a run to start or skip, or needs a new owner.

        Only then does it need a write transaction. Most polls do not.
        """
        if state is None or state.timing != str(schedule.timing):
            return True
        # A schedule is busy while its previous run is unfinished.
        can_start = not state.busy or schedule.overlap is Overlap.ALLOW
        if state.next_at <= now and (can_start or schedule.overlap is Overlap.SKIP or state.paused_at is not None):
            return True
        return (state.requested and can_start) or self._should_take_over(state)

    def _should_take_over(self, state: ScheduleState) -> bool:
        """Return whether this worker should take over the schedule from an older or stopped worker."""
        return state.worker < self._worker_number() or not state.live

    def _is_overruled(self, schedule: Schedule, state: ScheduleState) -> bool:
        """Return whether another application, or a newer and recently seen worker, has another definition."""
        is_newer = state.counts and state.worker > self._worker_number()
        is_foreign = state.application not in (None, self._application)
        return (is_newer or is_foreign) and state.definition != self._digests[schedule.name]

    def _process_chunk(
        self, schedule: Schedule, tx: Tx, now: int, enqueue: Callable[[list[ScheduledRun]], Sequence[int]] | None = None
    ) -> bool:
        """Enqueue or skip one chunk of the schedule's elapsed due times, and return whether more may remain.

        In the stored ``state``, due times up to ``decided_at`` are already processed, and ``busy`` means that the
        previous run is unfinished.
        """
        state = schedules.lock(tx, now, schedule.name)
        if state is None or self._is_overruled(schedule, state):
            return False
        if state.timing != str(schedule.timing):
            return self._switch_timing(schedule, state, tx, now)
        paused = state.paused_at is not None
        due_times, has_more = elapsed_due_times(schedule.timing, state.decided_at, now, CHUNK_SIZE)
        decisions = decide_due_times(schedule, due_times, now, more=has_more, paused=paused, busy=state.busy)
        existing_runs = schedules.handled_due_times(tx, schedule.name, due_times)
        runs = {
            at: starts_at(schedule, at)
            for at, decision in decisions
            if decision is DueDecision.RUN and at not in existing_runs
        }
        runs |= {at: at for at in self._startable_requests(schedule, tx, busy=state.busy or bool(runs))}
        enqueue = enqueue or partial(self._enqueue, tx, now)
        seqs = enqueue([ScheduledRun(schedule, at, start) for at, start in runs.items()])
        skipped = [(at, decision, None) for at, decision in decisions if decision is not DueDecision.RUN]
        started = [(at, DueDecision.RUN, seq) for at, seq in zip(runs, seqs, strict=True)]
        schedules.record(tx, now, schedule.name, [*skipped, *started])
        last_decided_at = decisions[-1][0] if decisions else state.decided_at
        state = state._replace(
            handler=schedule.handler,
            decided_at=last_decided_at,
            next_at=next(schedule.timing.after(last_decided_at)),
            run_seq=seqs[-1] if seqs else state.run_seq,
        )
        schedules.save_progress(tx, state)
        return has_more and bool(decisions)

    def _startable_requests(self, schedule: Schedule, tx: Tx, *, busy: bool) -> list[int]:
        """Return the requested runs that can start now: all if overlap is allowed, otherwise at most one."""
        if schedule.overlap is Overlap.ALLOW:
            return schedules.requested_due_times(tx, schedule.name, CHUNK_SIZE)
        return [] if busy else schedules.requested_due_times(tx, schedule.name, 1)

    def _switch_timing(self, schedule: Schedule, state: ScheduleState, tx: Tx, now: int) -> bool:
        """Switch to this worker's timing, and request the old timing's missed runs that ``catch_up`` allows."""
        since = max(now, state.decided_at)  # another worker may have advanced it during the lock wait
        try:
            old_timing = read_timing(state.timing)
            due_times, has_more = elapsed_due_times(old_timing, state.decided_at, now, CHUNK_SIZE)
            if state.handler == schedule.handler:
                since = _switch_time(schedule, old_timing, since, now)
        except InvalidInput as exc:  # written by another release, or in a time zone unknown to this host
            due_times, has_more = [at for at in (state.next_at,) if at <= now], False
            if due_times:
                _log.warning(
                    "schedule %s: cannot parse the previous timing, so only its first missed run is recorded: %s",
                    schedule.name,
                    exc.message,
                )
        rules = replace(schedule, overlap=Overlap.ALLOW)  # the overlap rule applies when a requested run starts
        decisions = decide_due_times(rules, due_times, now, more=has_more, paused=state.paused_at is not None)
        if state.handler != schedule.handler:  # the missed times were due for another handler
            decisions = [(at, DueDecision.EDITED) for at in due_times]
        rows = [(at, DueDecision.REQUESTED if choice is DueDecision.RUN else choice, None) for at, choice in decisions]
        schedules.record(tx, now, schedule.name, rows)
        if has_more:
            state = state._replace(decided_at=due_times[-1])
        else:
            passed, _ = elapsed_due_times(schedule.timing, since, now, CHUNK_SIZE)  # the new time has already passed
            decision = DueDecision.REQUESTED if state.paused_at is None else DueDecision.PAUSED
            schedules.record(tx, now, schedule.name, [(at, decision, None) for at in passed])
            since = max(since, now)
            state = self._taken_over(schedule, state)._replace(
                decided_at=since, next_at=next(schedule.timing.after(since))
            )
        schedules.save_progress(tx, state)
        return has_more


def _switch_time(schedule: Schedule, old_timing: Timing, processed_until: int, now: int) -> int:
    """Return the time after which the runs of a schedule's new timing are due."""
    since = continues_in_cycle(old_timing, schedule.timing, processed_until) if schedule.keeps_cycle else None
    if since is None:
        return continues_after(old_timing, schedule.timing, processed_until)
    return max(since, now - schedule.window_us)
