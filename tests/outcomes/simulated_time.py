"""Puts this whole process on simulated time. Only one thread runs at a time, so a run depends only on its seed.

Unlike ``tests/support/virtual_time.py``, it runs all of ``app.work()`` and lets sync jobs sleep. It cannot be undone.
"""

import asyncio
import contextlib
import math
import os
import random
import selectors
import threading
import time

from tests.outcomes.scenario import EPOCH_S

_TURN_US = 100
"""The duration of one iteration of the event loop."""
_MAX_BUSY_TURNS = 10_000
_REAL_TIMEOUT_S = 120
_POLL_S = 15
"""The shortest interval of the duties that only poll. At their real intervals, they would use most of the CPU time."""


class SimulatedTime(selectors.SelectSelector):
    """The clock, and a selector that advances it instead of waiting. Create it before importing redrive."""

    def __init__(self, seed):
        super().__init__()
        self._elapsed_us, self._busy_turns, self._heartbeats = 0, 0, []
        self._timers = {}
        self._job_paused = threading.Semaphore(0)
        time.monotonic = self.now
        time.clock_gettime = lambda clock: self.now() if clock >= 0 else 0.0  # a thread's CPU clock is negative
        time.time, time.time_ns = lambda: self.unix_us() / 1e6, lambda: self.unix_us() * 1000
        time.sleep = self._sleep
        random.seed(seed)
        os.urandom = random._urandom = random.Random(f"bytes {seed}").randbytes
        self.loop = asyncio.SelectorEventLoop(self)
        self.loop._write_to_self = lambda: None
        self._replace_pools()
        self._replace_monitors()
        if not os.environ.get("TEST_REAL_INTERVALS"):
            _poll_less_often()

    def now(self):
        return self._elapsed_us / 1e6

    def unix_us(self):
        return EPOCH_S * 10**6 + self._elapsed_us

    def select(self, timeout=None):
        self._busy_turns = 0 if timeout else self._busy_turns + 1
        assert self._busy_turns < _MAX_BUSY_TURNS, f"the worker is in a busy loop at {self.now():.0f} s"
        self._elapsed_us += max(_TURN_US, math.ceil(timeout * 1e6))
        return []

    def skip_to(self, at):
        """Jump ahead without losing the worker's leases or registration."""
        self._elapsed_us = round(at * 1e6)
        for heartbeat in self._heartbeats:
            heartbeat.run_once()

    def repeat(self, function, interval_s):
        def tick():
            function()
            self.repeat(function, interval_s)

        self._timers[function] = self.loop.call_later(interval_s, tick)

    def forget_worker(self):
        """End the heartbeat and the hang monitor of a worker that has stopped."""
        self._heartbeats.clear()
        while self._timers:
            self._timers.popitem()[1].cancel()

    def _sleep(self, seconds):
        if seconds > 0 and threading.current_thread() is not threading.main_thread():
            woken = threading.Event()
            self.loop.call_later(seconds, self._run_job, woken.set)
            self._job_paused.release()
            woken.wait()

    def _run_job(self, wake):
        wake()
        assert self._job_paused.acquire(timeout=_REAL_TIMEOUT_S), "a job waits for something other than the clock"

    def _replace_pools(self):
        """Run redrive's own calls in the caller's thread, and each job in a thread that the event loop waits for."""
        from redrive.ledger.sqlite import ledger as sqlite_ledger
        from redrive.ledger.sqlite.writer import SqliteWriter
        from redrive.process.threads import DaemonExecutor

        def put(pool, item):
            future, function, job = item

            def call():
                try:
                    return function()
                finally:
                    pool._queue.put(None)

            def run():
                pool._queue.put((future, call, job))
                pool._run_thread()

            def run_in_thread():
                run()
                self._job_paused.release()

            if pool.runs_application_code:
                self.loop.call_soon(self._run_job, threading.Thread(target=run_in_thread, daemon=True).start)
            else:
                run()

        def write(writer, job):
            writer._commit_group([job])
            writer._deliver_results([job])

        DaemonExecutor._put, SqliteWriter._enqueue = put, write
        sqlite_ledger.ThreadPoolExecutor = lambda count, thread_name_prefix: DaemonExecutor(count, thread_name_prefix)
        self.loop.set_default_executor(DaemonExecutor(1, "default"))

    def _replace_monitors(self):
        """Run the heartbeat and the hang monitor on timers instead of threads."""
        from redrive.worker import hang_monitor
        from redrive.worker.heartbeat import Heartbeat

        def start(heartbeat):
            self._heartbeats.append(heartbeat)
            self.repeat(heartbeat.run_once, heartbeat.next_delay())

        Heartbeat.start = start
        hang_monitor.start_thread = lambda run, name: self.repeat(run.__self__.run_once, hang_monitor.TICK_S)


class SteppedTime(SimulatedTime):
    """A clock that skips most of the time, even while work waits.

    After a skip, retries and schedules look overdue until the worker has caught up. The search for incidents therefore
    waits for :meth:`allow_survey`.
    """

    def __init__(self, seed):
        super().__init__(seed)
        from redrive.worker.duties import Duty

        is_allowed, run_once = asyncio.Event(), Duty.run_once
        self.allow_survey, self._forbid_survey = is_allowed.set, is_allowed.clear

        async def run_when_allowed(duty, **options):
            if duty.kind.name == "ALERTS":
                await is_allowed.wait()
            return await run_once(duty, **options)

        Duty.run_once = run_when_allowed

    def skip_to(self, at):
        self._forbid_survey()
        super().skip_to(at)


def ignore_other_processes(ledger):
    """Stop polling for other processes' commits, since there are none."""
    ledger.stamp, ledger.stamp_valid_s = lambda: 0, lambda: 60.0
    ledger.watch_due = lambda known, on_change: contextlib.nullcontext(False)


def _poll_less_often():
    from redrive.worker import duties, hang_monitor, maintenance
    from redrive.worker.queues import database

    housekeeping = "TURNS", "BATCHES", "REAPING", "ERASURES", "LIMITS", "TENANT_SCHEDULES", "DISABLING", "ENDPOINTS"
    shortest_s = dict.fromkeys(housekeeping, 60) | {"STATISTICS": 0, "BREAKERS": 0, "SCHEDULES": 0, "ALERTS": 7}
    shortest_s["SENSITIVE"] = 60
    create, wait = duties.Duty.__init__, database.DatabaseMechanism.wait

    def create_slower(duty, kind, every_s, **options):
        create(duty, kind, max(every_s, shortest_s.get(kind.name, _POLL_S)), **options)

    duties.Duty.__init__ = create_slower
    database.DatabaseMechanism.wait = lambda mechanism, routes, timeout_s: wait(mechanism, routes, _POLL_S)
    database._BLOCKED_POLL_S = maintenance.SIGNAL_INTERVAL_S = hang_monitor._SAMPLE_S = _POLL_S
