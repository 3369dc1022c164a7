"""The thread that samples long-running attempts, reports them to the ledger and notices their interruption.

It is a thread so that it also sees a handler that blocks the event loop. Short attempts are never sampled.
"""

import asyncio
import logging
import math
import threading
import time
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Final

from redrive.domain.actor import DEFAULT_TENANT
from redrive.domain.delivery import Lease, LeaseKey
from redrive.domain.handlers import SWEEPS
from redrive.domain.hangs import STALL_S, AttemptActivity, AttemptSample, assess
from redrive.domain.identity import to_text
from redrive.domain.job_options import options_of
from redrive.domain.pools import handler_names
from redrive.domain.stack import live_location
from redrive.domain.units import DAY
from redrive.hints import current_hints
from redrive.ledger.base import Ledger
from redrive.ledger.lifecycle.interrupt import find_interrupted
from redrive.ledger.stats.handler_history import PeriodRange, read_history
from redrive.ledger.stats.hangs import end_command
from redrive.ledger.tables.stuck import record_samples
from redrive.process.thread_handle import ThreadHandle
from redrive.process.threads import JobCall, start_thread
from redrive.worker.failures import FailureStreak
from redrive.worker.gil_watch import watch_gil
from redrive.worker.interruption import Interrupter
from redrive.worker.live_stack import StackSample, calls_by_guard, runs_on_loop, sample_attempt
from redrive.worker.slot import RunningAttempt
from redrive.worker.slots import Slots
from redrive.worker.stuck import running_s

TICK_S: Final = 1.0
_SAMPLE_S: Final = 2.0
"""Seconds before an attempt's first sample, and between its samples."""
_MAX_SAMPLES_PER_TICK: Final = 100
_MAX_REPORTED: Final = 1000
_MAX_KNOWN_LINES: Final = 100
_REPORT_TICKS: Final = 5
"""Ticks between reports while no attempt's assessment changes."""
_BLOCKED_TICKS: Final = 10
"""Ticks without a response after which the event loop explains the inactivity of the attempts that wait for it."""
_BLOCKING_TICKS: Final = 10
"""Ticks by which those in which an attempt held an unresponsive event loop must outnumber the others."""
_BUSY_CPU_SHARE: Final = 0.02
"""The share of a processor that counts as busy. Threads that compete for the GIL divide one between them."""
_IDLE_CPU_SHARE: Final = 0.005
_WAKE_UP_CPU_S: Final = 0.001
_HISTORY_CACHE_S: Final = 60.0
_log = logging.getLogger("redrive.worker")


@dataclass(slots=True)
class _Observation:
    """The samples of one attempt. The fields that end in ``_s`` count from its start."""

    sample: StackSample | None = None
    sampled_at: float = 0.0
    sampled_s: float = 0.0
    active_s: float = 0.0
    advanced_s: float = 0.0
    """When it last reached a new line, reported progress or left the processor idle."""
    blocking_ticks: int = 0
    known_lines: set[int] = field(default_factory=set)
    """A loop that only revisits these lines does not advance."""
    logged: bool = False

    def add(self, sample: StackSample | None, age_s: float) -> None:
        """Record a sample. None, from a child process that is too busy to respond, counts as activity."""
        previous, now = self.sample, time.monotonic()
        if sample is None or previous is None or sample.lines not in self.known_lines:
            self.active_s = self.advanced_s = age_s
        else:
            cpu_s, elapsed_s = sample.cpu_s - previous.cpu_s, now - self.sampled_at
            if sample.variables != previous.variables or cpu_s > _WAKE_UP_CPU_S + _IDLE_CPU_SHARE * elapsed_s:
                self.active_s = age_s
            if sample.progress_reports != previous.progress_reports or cpu_s < _BUSY_CPU_SHARE * elapsed_s:
                self.advanced_s = age_s
        if sample is not None:
            if len(self.known_lines) >= _MAX_KNOWN_LINES:
                self.known_lines.clear()
            self.known_lines.add(sample.lines)
        self.sample, self.sampled_at, self.sampled_s = sample or previous, now, age_s


@dataclass(eq=False, repr=False)
class HangMonitor:
    """Watches the attempts in ``slots`` until :meth:`stop`. Create and stop it in the event loop's thread.

    ``worker`` returns the worker's ID. ``on_interrupted`` is called in the event loop once slots have been freed.
    ``on_blocked`` is called in the monitor's thread at each tick while an attempt blocks the loop. Without it, the loop
    serves only one attempt, which may block it. ``lease_s`` decides how long a call may hold the GIL before it is
    logged.
    """

    ledger: Ledger
    slots: Slots
    worker: Callable[[], int]
    on_interrupted: Callable[[], None]
    on_blocked: Callable[[], None] | None = None
    lease_s: float = math.inf

    def __post_init__(self) -> None:
        self._jobs = self.slots.stuck.jobs
        self._loop, self._loop_thread = asyncio.get_running_loop(), ThreadHandle()
        self._unanswered_pings = 0
        self._observations: dict[RunningAttempt, _Observation] = {}
        self._histories: dict[str, tuple[float, Mapping[int, int]]] = {}
        """When each handler's histogram of durations was read, and the histogram."""
        self._reported: dict[LeaseKey, AttemptActivity] = {}
        self._ticks_since_report = 0
        self._stopping = threading.Event()
        self._interrupter = Interrupter(self._loop_thread)
        start_thread(self._run, "redrive-hangs")

    def stop(self) -> None:
        """Stop without waiting for the thread. The last report expires by itself."""
        self._stopping.set()
        self._interrupter.close()

    def _run(self) -> None:
        failures = FailureStreak("checking for hung handlers", lambda: 0.5, logging.WARNING)
        while True:
            with watch_gil(self.slots, TICK_S, self.lease_s):
                self._stopping.wait(TICK_S)
            if self._stopping.is_set():
                return
            try:
                self.run_once()
            except Exception as exc:
                if not self._stopping.is_set():
                    failures.record_failure(exc)
            else:
                failures.record_success()

    def run_once(self) -> None:
        """Stop the attempts that an operator has interrupted, then sample and report the others."""
        self._observations = {
            entry: self._observations.get(entry) or _Observation()
            for entry in self.slots.running.copy().values()
            if entry.started and not entry.interrupted and entry.lease.handler in self._jobs
        }
        if self._reported:
            keys = self.ledger.peek_sync(lambda tx: find_interrupted(tx, self._reported.keys()))
            if interrupted := [entry for entry in self._observations if entry.key in keys]:
                self._interrupt(interrupted)
        self._interrupter.run_once(is_loop_blocked=self._unanswered_pings > 0)
        self.slots.stuck.set_abandoned(self._interrupter.counts())
        if self._observations:
            self._count_blocking_ticks()
            self._unanswered_pings += 1
            self._loop.call_soon_threadsafe(self._on_ping)
            self._sample_due()
        self._report([sample for item in self._observations.items() if (sample := self._assess(*item))])
        if self.on_blocked is not None and AttemptActivity.BLOCKING in self._reported.values():
            self.on_blocked()

    def _count_blocking_ticks(self) -> None:
        """Find the attempt that holds the event loop. One that yields only every few seconds blocks it too."""
        is_late = self._unanswered_pings > 0 and self.on_blocked is not None
        for entry, observation in self._observations.items():
            is_blocking = is_late and entry.task is not None and runs_on_loop(entry.task)
            ticks = observation.blocking_ticks + (1 if is_blocking else -1)
            observation.blocking_ticks = min(max(ticks, 0), _BLOCKING_TICKS * 3 // 2)

    def _on_ping(self) -> None:
        self._unanswered_pings = 0

    def _sample_due(self) -> None:
        due = [
            entry
            for entry, observation in self._observations.items()
            if running_s(entry) >= observation.sampled_s + _SAMPLE_S
            or (observation.sample is None and self.slots.stuck.is_past_timeout(entry))
        ]
        calls = calls_by_guard() if due else {}
        for entry in sorted(due, key=lambda entry: self._observations[entry].sampled_at)[:_MAX_SAMPLES_PER_TICK]:
            self._observations[entry].add(self._sample(entry, calls.get(entry, ())), running_s(entry))

    def _sample(self, entry: RunningAttempt, calls: Sequence[JobCall]) -> StackSample | None:
        if entry.sample_child is not None:
            return entry.sample_child()
        if (task := entry.task) is None:
            return None
        package = self._jobs[entry.lease.handler].package
        return sample_attempt(task, calls, self._loop_thread, package, entry.progress_reports)

    def _assess(self, entry: RunningAttempt, observation: _Observation) -> AttemptSample | None:
        """Return the report of an attempt, or None if it is too young for one. Log it when it first stalls."""
        handler, sample, age_s = entry.lease.handler, observation.sample, observation.sampled_s
        activity, idle_s = AttemptActivity.ACTIVE, age_s - observation.active_s
        awaits_loop, looping_s = sample is None or sample.awaits_loop, age_s - observation.advanced_s
        has_timeout = self._jobs[handler].timeout_of(entry.lease) is not None
        if observation.blocking_ticks >= _BLOCKING_TICKS:
            activity = AttemptActivity.BLOCKING
        elif entry in self.slots.stuck.entries or (not awaits_loop and self.slots.stuck.is_past_timeout(entry)):
            activity = AttemptActivity.PAST_TIMEOUT
        elif awaits_loop and self._unanswered_pings > _BLOCKED_TICKS and not entry.is_stalled:
            observation.active_s = age_s
        elif max(idle_s, looping_s) >= STALL_S and handler not in SWEEPS and not has_timeout:
            # A throttled sweep is mostly idle, and has no application frames that could show its progress.
            activity = assess(age_s, idle_s, self._history_of(entry.lease), looping_s)
        entry.is_stalled = activity.is_stalled
        if not entry.is_stalled and age_s < STALL_S:
            return None
        stack = None if sample is None else sample.stack if entry.is_stalled else sample.application_stack
        if entry.is_stalled and not observation.logged:
            observation.logged = True
            _log.warning(
                "%s: handler %s %s at %s; if it is hung, end it with: %s",
                to_text("dlv", entry.lease.delivery_id),
                handler,
                "blocks the event loop" if activity is AttemptActivity.BLOCKING else "is stalled",
                live_location(stack) or "an unknown line",
                current_hints().apply(
                    end_command(handler, None if entry.lease.tenant == DEFAULT_TENANT else entry.lease.tenant)
                ),
            )
        is_idle = activity in (AttemptActivity.STALLED, AttemptActivity.HUNG)
        active_us = int(observation.active_s * 1e6) if is_idle else 0
        return AttemptSample(key=entry.key, handler=handler, activity=activity, active_us=active_us, stack=stack)

    def _history_of(self, lease: Lease) -> Mapping[int, int]:
        """Return the durations of a handler's attempts. A Django task without any has those of its queue's handler."""
        names = handler_names(lease.handler, options_of(lease.options).pool)
        return next((histogram for histogram in map(self._history, names) if any(histogram.values())), {})

    def _history(self, handler: str) -> Mapping[int, int]:
        read_at, histogram = self._histories.get(handler, (-math.inf, {}))
        if time.monotonic() > read_at + _HISTORY_CACHE_S:
            span = PeriodRange.ending_at(self.ledger.estimate(), 7 * DAY)
            histogram = self.ledger.peek_sync(lambda tx: read_history(tx, span, handler))[0].histogram
            self._histories[handler] = time.monotonic(), histogram
        return histogram

    def _report(self, samples: list[AttemptSample]) -> None:
        samples = sorted(samples, key=lambda sample: sample.activity is AttemptActivity.ACTIVE)[:_MAX_REPORTED]
        activities = {sample.key: sample.activity for sample in samples}
        self._ticks_since_report += 1
        if activities != self._reported or (samples and self._ticks_since_report >= _REPORT_TICKS):
            self.ledger.transact_sync(lambda tx, now: record_samples(tx, now, self.worker(), samples), "report")
            self._reported, self._ticks_since_report = activities, 0

    def _interrupt(self, entries: Sequence[RunningAttempt]) -> None:
        calls, handlers = calls_by_guard(), {entry.lease.handler for entry in entries}
        # Jobs that were claimed behind the hang would otherwise start, and hang, although their handler is now paused.
        unstarted = [
            entry for entry in self.slots.held_leases() if entry.lease.handler in handlers and entry.withdraw()
        ]
        for entry in unstarted:
            entry.lost = True
        for entry in entries:
            del self._observations[entry]
            entry.interrupted = entry.dropped = entry.lost = True
            handler = entry.lease.handler
            _log.warning("%s: an operator interrupted handler %s", to_text("dlv", entry.lease.delivery_id), handler)
            if (task := entry.task) is not None:
                self._interrupter.add(handler, self._jobs[handler].package, task, calls.get(entry, ()))
        self.slots.stuck.set_abandoned(self._interrupter.counts())  # before the freed slots are filled
        self._loop.call_soon_threadsafe(self.slots.release_interrupted, entries, unstarted)
        self._loop.call_soon_threadsafe(self.on_interrupted)
