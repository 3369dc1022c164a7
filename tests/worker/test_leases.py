"""Leases: kept while work runs, lost without harm, and given back or left to expire at the end."""

import asyncio
import contextlib
import logging
import sqlite3
import subprocess
import sys
import threading
import time
from dataclasses import replace
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import pytest
from tests.support.engine_support import (
    FAST,
    FaultyLedger,
    assert_verified,
    attempt_outcomes,
    drain,
    enqueue_jobs,
    environ,
    inject_faulty_ledger,
    make_app,
    query,
    rig,
    running_worker,
    settings,
    show_delivery,
)
from tests.support.services import python
from tests.support.waiting import DEADLINE_S, NEVER_S, until_async
from tests.support.worker_time import LeaseClock

from redrive import Context, Policy, Redrive
from redrive.domain.limits import Gate, GateKind
from redrive.domain.policy import JOBS
from redrive.domain.ports import RenewalResult, Withdrawn
from redrive.errors import LedgerUnavailable
from redrive.operations.limits.scopes import scope_options
from redrive.webhooks.sender.sender import Sender
from redrive.worker import jobs
from redrive.worker.heartbeat import Heartbeat, HeldLease
from redrive.worker.settings import WorkerSettings
from redrive.worker.slot import RunningAttempt

SHORT = WorkerSettings(slots=4, lease_s=0.2, reap_s=0.05, poll_s=0.05, drain_s=5)


def expire(app: Redrive) -> None:
    """Every lease is over, as after a long stop of its worker."""
    with contextlib.closing(sqlite3.connect(app.ledger.path)) as conn:
        conn.execute("UPDATE delivery_state SET leased_until = 1 WHERE disposition = 1")
        conn.commit()


def suspend(ledger: FaultyLedger, clock: LeaseClock) -> None:
    """Let two leases pass without a heartbeat, and refuse heartbeats until ``ledger.refuse`` is cleared."""
    ledger.refuse["extend_sync"] = LedgerUnavailable("cut off")
    clock.advance(2 * SHORT.lease_s)


# --- kept -----------------------------------------------------------------------------------------------


@pytest.mark.promise("worker-heartbeat")
def test_heartbeats_keep_the_lease_of_a_job_that_is_longer_than_it(tmp_path: Path, clock: LeaseClock) -> None:
    held: list[bool] = []
    with make_app(tmp_path, worker=SHORT, clock=clock) as app:

        @app.handler("job", policy=FAST)
        async def job(context: Context, payload: Any) -> None:
            await clock.wait(3 * SHORT.lease_s)
            held.append(context.holds_lease())

        enqueued = app.enqueue("job", key=1)
        drain(app)
        assert held == [True]
        assert attempt_outcomes(app, enqueued.delivery_id) == [("delivered", "ok")]
        assert show_delivery(app, enqueued.delivery_id).fence == 1
        assert query(app, "SELECT flags FROM attempt") == [(0,)]


@pytest.mark.slow
@pytest.mark.promise("worker-heartbeat")
def test_a_handler_that_blocks_the_event_loop_loses_no_lease(tmp_path: Path, clock: LeaseClock) -> None:
    """Heartbeats have a thread of their own: what blocks the loop for three leases does not cost the others theirs."""
    held: dict[str, bool] = {}
    polite_started = asyncio.Event()
    with (
        make_app(tmp_path, worker=SHORT, clock=clock) as app,
        make_app(tmp_path, init=False, worker=SHORT, clock=clock) as other_app,
    ):

        @app.handler("rude", policy=FAST)
        async def rude(context: Context, payload: Any) -> None:
            await polite_started.wait()
            clock.block(3 * SHORT.lease_s)
            held["rude"] = context.holds_lease()

        @app.handler("polite", policy=FAST)
        async def polite(context: Context, payload: Any) -> None:
            polite_started.set()
            await until_async(lambda: "rude" in held)
            held["polite"] = context.holds_lease()

        @other_app.handler("elsewhere")
        async def elsewhere(context: Context, payload: Any) -> None:
            pass

        jobs = [app.enqueue(name, key=1) for name in ("rude", "polite")]
        started, stop = threading.Event(), threading.Event()

        async def reap() -> None:
            async with running_worker(other_app):
                await until_async(other_app.operations.workers)
                started.set()
                await until_async(stop.is_set)

        thread = threading.Thread(target=asyncio.run, args=(reap(),))  # another worker would reap whatever expires
        thread.start()
        try:
            assert started.wait(DEADLINE_S)
            drain(app)
        finally:
            stop.set()
            thread.join()
        assert held == {"rude": True, "polite": True}
        for job in jobs:
            assert attempt_outcomes(app, job.delivery_id) == [("delivered", "ok")]
            assert show_delivery(app, job.delivery_id).fence == 1


@pytest.mark.promise("worker-held-loop")
@pytest.mark.full
def test_permanently_blocked_event_loop_lets_other_workers_take_its_leases(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    """A second worker waits for the leases of the first, whose heartbeats go on without its loop."""
    worker_settings = replace(SHORT, lease_s=0.4, solo_children=0, drain_s=0.5)
    with (
        make_app(tmp_path, worker=worker_settings) as app,
        make_app(tmp_path, init=False, worker=worker_settings) as other_app,
    ):
        held, release = threading.Event(), threading.Event()

        @app.handler("job", timeout="0.3s")
        async def holds_it(context: Context, payload: Any) -> None:
            if payload == 3:
                held.set()
                release.wait(NEVER_S)
            await asyncio.sleep(NEVER_S)

        @other_app.handler("job")
        async def job(context: Context, payload: Any) -> None:
            pass

        jobs = enqueue_jobs(app, 4)
        stuck = threading.Thread(target=app.run, kwargs={"until_idle": True})
        stuck.start()
        try:
            assert held.wait(DEADLINE_S)
            drain(other_app)
            outcomes = [attempt_outcomes(app, delivery_id) for delivery_id in jobs]
        finally:
            release.set()
            stuck.join()
        assert outcomes == [[("unknown", "worker_lost"), ("delivered", "ok")]] * 4
        critical_messages = [record.getMessage() for record in caplog.records if record.levelno == logging.CRITICAL]
        assert len(critical_messages) == 1
        assert "event loop" in critical_messages[0]


# --- lost -----------------------------------------------------------------------------------------------


@pytest.mark.promise("worker-heartbeat")
def test_handler_can_detect_that_it_lost_its_lease(tmp_path: Path, clock: LeaseClock) -> None:
    observations: list[tuple[int, bool, bool]] = []
    with make_app(tmp_path, worker=SHORT, clock=clock) as app:

        @app.handler("job", policy=FAST)
        async def job(context: Context, payload: Any) -> None:
            before = context.holds_lease()
            if context.fence == 1:
                while context.holds_lease():  # a heartbeat may come before the reaper does
                    await asyncio.to_thread(expire, app)
                    await asyncio.sleep(0.02)
            observations.append((context.fence, before, context.holds_lease()))

        enqueued = app.enqueue("job", key=1)
        drain(app)
        # What it says late is taken, if it says it before the next attempt has begun, which waits until it is alone.
        first, *second = sorted(observations)
        assert first == (1, True, False)
        assert second in ([], [(2, True, True)])
        assert attempt_outcomes(app, enqueued.delivery_id)[0] == ("unknown", "worker_lost")
        assert show_delivery(app, enqueued.delivery_id).disposition == "delivered"
        assert_verified(app)


@pytest.mark.promise("stopped-worker-sends-nothing")
def test_handler_sees_its_lease_expire_by_the_local_clock_when_heartbeats_stop(
    tmp_path: Path, clock: LeaseClock
) -> None:
    observations: list[bool] = []
    with make_app(tmp_path, worker=SHORT, clock=clock) as app:
        ledger = inject_faulty_ledger(app)

        @app.handler("job", policy=FAST)
        async def job(context: Context, payload: Any) -> None:
            observations.append(context.holds_lease())
            suspend(ledger, clock)
            observations.append(context.holds_lease())
            ledger.refuse.clear()

        enqueued = app.enqueue("job", key=1)
        drain(app)
        assert observations == [True, False]
        assert show_delivery(app, enqueued.delivery_id).disposition == "delivered"


@pytest.mark.slow
@pytest.mark.critical
@pytest.mark.promise("stopped-worker-sends-nothing")
def test_nothing_is_sent_under_an_expired_lease(
    tmp_path: Path, clock: LeaseClock, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The worker is suspended after it has prepared the request, and cannot renew its lease when it resumes."""
    send = Sender.send
    received_counts: list[int] = []

    async def send_after_suspension(sender: Sender, request: Any) -> Any:
        if not received_counts:
            suspend(ledger, clock)
        try:
            return await send(sender, request)
        finally:
            received_counts.append(len(receiver.got))

    monkeypatch.setattr(Sender, "send", send_after_suspension)
    with rig(tmp_path, worker=SHORT, clock=clock) as (app, receiver):
        app.destinations.add("a", settings(receiver.url("/a"), secrets=()))
        (delivery_id,) = app.publish("order.paid", {}, event_id=1).deliveries
        ledger = inject_faulty_ledger(app)

        async def main() -> None:
            async with running_worker(app):
                await until_async(lambda: show_delivery(app, delivery_id).deferrals or receiver.got)
                ledger.refuse.clear()
                await until_async(lambda: attempt_outcomes(app, delivery_id))

        asyncio.run(main())
        assert received_counts == [0, 1]
        assert attempt_outcomes(app, delivery_id) == [("delivered", "ok")]
        assert show_delivery(app, delivery_id).fence == 2, "it was sent under a new lease"


@pytest.mark.promise("extend-fenced")
def test_heartbeat_extends_only_the_newest_fencing_token_of_a_delivery() -> None:
    class Lease:
        def __init__(self, seq: int, fence: int) -> None:
            self.key, self.valid_until, self.lost = (seq, fence, 0), 0.0, False

    old, new, lost_lease = Lease(1, 1), Lease(1, 2), Lease(2, 1)
    extend_calls: list[list[tuple[int, int, int]]] = []

    def extend(leases: list[tuple[int, int, int]]) -> RenewalResult:
        extend_calls.append(sorted(leases))
        return RenewalResult({2})

    held: list[HeldLease] = [new, old, lost_lease]
    before = time.monotonic()
    Heartbeat(extend, lambda: held, 30.0).beat()
    assert extend_calls == [[(1, 2, 0), (2, 1, 0)]]
    assert (old.lost, new.lost, lost_lease.lost) == (True, False, True)
    assert new.valid_until >= before + 30.0


# --- drain ----------------------------------------------------------------------------------------------


@pytest.mark.promise("deferred-nothing-started", "worker-drain")
def test_stop_finishes_running_attempts_and_claims_no_more(tmp_path: Path, drains: list[Any]) -> None:
    started_payloads: list[int] = []
    with make_app(tmp_path, worker=WorkerSettings(slots=2)) as app:

        @app.handler("job")
        async def job(context: Context, payload: Any) -> None:
            started_payloads.append(payload)
            await until_async(lambda: drains)

        enqueue_jobs(app, 10)

        async def main() -> None:
            async with running_worker(app) as stop:
                await until_async(lambda: len(started_payloads) == 2)
                stop.set()

        asyncio.run(main())
        assert len(started_payloads) == 2
        assert query(app, "SELECT outcome, count(*) FROM attempt GROUP BY 1") == [("delivered", 2)]
        assert query(app, "SELECT sum(fence) FROM delivery_state") == [(2,)]
        assert app.operations.status().workers == ()
        assert_verified(app)


@pytest.mark.slow
@pytest.mark.promise("worker-claims-free-slots", "worker-drain")
def test_unstarted_sync_jobs_are_released_without_using_an_attempt(tmp_path: Path) -> None:
    started_payloads: list[int] = []
    release = threading.Event()
    with make_app(tmp_path, worker=WorkerSettings(slots=5, threads=1)) as app:

        @app.handler("job")
        def job(context: Context, payload: Any) -> None:
            started_payloads.append(payload)
            release.wait(NEVER_S)

        enqueue_jobs(app, 5)

        async def main() -> None:
            async with running_worker(app) as stop:
                await until_async(
                    lambda: query(app, "SELECT sum(fence) FROM delivery_state") == [(5,)] and started_payloads
                )
                stop.set()
                await until_async(
                    lambda: query(app, "SELECT count(*) FROM delivery_state WHERE disposition = 0") == [(4,)]
                )
                release.set()

        asyncio.run(main())
        assert len(started_payloads) == 1
        assert query(app, "SELECT kind, category, count(*) FROM transition GROUP BY 1, 2") == [
            ("interrupted", "shutdown", 4)
        ]
        waiting = query(app, "SELECT attempt, fence, deferrals FROM delivery_state WHERE disposition = 0")
        assert waiting == [(0, 1, 1)] * 4
        assert_verified(app)
        drain(app)
        assert sorted(started_payloads) == [0, 1, 2, 3, 4]
        assert query(app, "SELECT count(*), max(number) FROM attempt") == [(5, 1)]
        assert_verified(app)


@pytest.mark.slow
@pytest.mark.critical
@pytest.mark.promise("pause-in-force-at-once")
def test_pause_requeues_sync_jobs_that_were_claimed_but_are_still_waiting_for_a_thread(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(jobs, "RECHECK_AFTER_S", 0.0)
    started_payloads: list[int] = []
    release = threading.Event()
    tenant = Gate(GateKind.TENANT, "default")
    with make_app(tmp_path, worker=WorkerSettings(slots=5, threads=1, drain_s=5)) as app:

        @app.handler("job")
        def job(context: Context, payload: Any) -> None:
            started_payloads.append(payload)
            release.wait(NEVER_S)

        enqueue_jobs(app, 5)

        async def main() -> None:
            async with running_worker(app):
                await until_async(
                    lambda: query(app, "SELECT sum(fence) FROM delivery_state") == [(5,)] and started_payloads
                )
                app.pause(**scope_options(tenant), reason="they asked")
                release.set()
                await until_async(
                    lambda: query(app, "SELECT count(*) FROM delivery_state WHERE disposition = 1") == [(0,)]
                )
                assert len(started_payloads) == 1
                assert query(app, "SELECT attempt FROM delivery_state WHERE disposition = 0") == [(0,)] * 4
                app.resume(**scope_options(tenant), reason="they are back")

        asyncio.run(main())
        drain(app)
        assert sorted(started_payloads) == [0, 1, 2, 3, 4]
        assert query(app, "SELECT count(*), max(number) FROM attempt") == [(5, 1)]
        assert_verified(app)


@pytest.mark.promise("worker-claims-free-slots")
def test_every_sync_job_that_is_leased_has_a_thread_of_its_own_by_default(tmp_path: Path) -> None:
    slots = 40
    together = threading.Barrier(slots)
    with make_app(tmp_path, worker=WorkerSettings(slots=slots, drain_s=5)) as app:

        @app.handler("job", policy=Policy(max_attempts=1))
        def job(context: Context, payload: Any) -> None:
            together.wait(DEADLINE_S)  # passes only if all of them run at once

        enqueue_jobs(app, slots)
        drain(app)
        assert query(app, "SELECT outcome, count(*) FROM attempt GROUP BY 1") == [("delivered", slots)]
    assert (WorkerSettings(slots=7)._thread_limit, WorkerSettings(slots=7, threads=3)._thread_limit) == (7, 3)


@pytest.mark.promise("deferred-nothing-started")
def test_starting_and_withdrawing_a_claimed_job_are_mutually_exclusive() -> None:
    started, withdrawn = RunningAttempt(Mock(), 0.0), RunningAttempt(Mock(), 0.0)
    started.start()
    assert (started.withdraw(), withdrawn.withdraw()) == (False, True)
    with pytest.raises(Withdrawn):
        withdrawn.start()
    assert (started.started, withdrawn.started) == (True, False)


@pytest.mark.promise("deferred-nothing-started")
@pytest.mark.full
def test_job_racing_with_shutdown_is_either_run_or_requeued(tmp_path: Path) -> None:
    for turn in range(15):
        payloads: list[int] = []
        with make_app(tmp_path, name=f"{turn}.db", worker=WorkerSettings(slots=30, threads=2, drain_s=5)) as app:

            @app.handler("job")
            def job(context: Context, payload: Any, ran: list[int] = payloads) -> None:
                ran.append(payload)

            enqueue_jobs(app, 30)

            async def main(app: Redrive = app, payloads: list[int] = payloads) -> None:
                async with running_worker(app):
                    while not payloads:
                        await asyncio.sleep(0)

            asyncio.run(main())
            recorded = [
                row[0]
                for row in query(app, "SELECT key FROM delivery JOIN attempt USING (seq) WHERE outcome = 'delivered'")
            ]
            assert sorted(recorded) == sorted(f"n/{n}" for n in payloads)
            assert query(app, "SELECT count(*) FROM delivery_state WHERE disposition = 1") == [(0,)]


@pytest.mark.promise("budget-survives-restart", "reaper-records-worker-lost", "worker-drain")
def test_job_still_running_at_the_shutdown_timeout_is_retried_after_its_lease_expires(
    tmp_path: Path, clock: LeaseClock
) -> None:
    worker_settings = WorkerSettings(slots=2, lease_s=0.2, reap_s=0.05, drain_s=0.2)
    started_attempts: list[int] = []
    cancelled: list[int] = []
    with make_app(tmp_path, worker=worker_settings, clock=clock) as app:

        @app.handler("job", policy=FAST)
        async def job(context: Context, payload: Any) -> None:
            started_attempts.append(context.attempt)
            if context.attempt > 1:
                return
            try:
                await asyncio.sleep(NEVER_S)
            except asyncio.CancelledError:
                cancelled.append(context.attempt)
                raise

        enqueued = app.enqueue("job", key=1)

        async def main() -> None:
            async with running_worker(app) as stop:
                # Of what is leased and has not begun, a drain says that nothing started, and gives it back.
                await until_async(lambda: started_attempts)
                stop.set()

        asyncio.run(main())
        assert (started_attempts, cancelled) == ([1], [1])
        assert show_delivery(app, enqueued.delivery_id).disposition == "leased"
        assert attempt_outcomes(app, enqueued.delivery_id) == []
        drain(app)
        assert [kind for kind, _ in attempt_outcomes(app, enqueued.delivery_id)] == ["unknown", "delivered"]
        assert_verified(app)


STUCK = """
import sys, time
from redrive import Redrive
from redrive.worker.settings import WorkerSettings
app = Redrive(sys.argv[1], worker=WorkerSettings(slots=2, drain_s=0.2))
@app.handler("job")
def job(context, payload):
    print("stuck", flush=True)
    time.sleep(600)
app.run()
app.close()
print("done", flush=True)
"""


@pytest.mark.slow
@pytest.mark.promise("worker-sync-in-threads")
def test_stuck_thread_does_not_keep_the_process_alive_after_shutdown(tmp_path: Path) -> None:
    with make_app(tmp_path) as app:
        app.enqueue("job", key=1, policy=JOBS, allow_unknown=True)
        command = [sys.executable, "-c", STUCK, app.url]
        child = python.Popen(command, env=environ(), stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True)
        try:
            assert child.stdout is not None
            assert child.stdout.readline() == "stuck\n"
            child.terminate()
            assert child.communicate(timeout=DEADLINE_S)[0] == "done\n"
            assert child.returncode == 0
        finally:
            if child.poll() is None:
                child.kill()
                child.communicate()
        assert query(app, "SELECT disposition, attempt FROM delivery_state") == [(1, 1)]


@pytest.mark.slow
@pytest.mark.promise("deferred-nothing-started")
@pytest.mark.parametrize("kind", ["async", "sync"])
def test_cancelling_the_worker_task_records_no_outcome_for_running_jobs(tmp_path: Path, kind: str) -> None:
    """Somebody's ``task.cancel()`` instead of a stop: leases are left to expire, no outcome is invented."""
    started = threading.Event()
    release = threading.Event()
    with make_app(tmp_path, worker=WorkerSettings(slots=2, drain_s=0.2)) as app:

        def sync(context: Context, payload: Any) -> None:
            started.set()
            release.wait(NEVER_S)

        async def asynchronous(context: Context, payload: Any) -> None:
            started.set()
            await asyncio.sleep(NEVER_S)

        app.handler("job", policy=FAST)(sync if kind == "sync" else asynchronous)
        enqueued = app.enqueue("job", key=1)

        async def main() -> None:
            task = asyncio.create_task(app.work())
            await until_async(started.is_set)
            task.cancel()
            with pytest.raises(asyncio.CancelledError):
                await task

        asyncio.run(main())
        release.set()
        assert attempt_outcomes(app, enqueued.delivery_id) == []
        assert show_delivery(app, enqueued.delivery_id).disposition == "leased"


def test_long_drain_logs_the_attempts_that_it_waits_for(tmp_path: Path, monkeypatch, caplog) -> None:
    monkeypatch.setattr("redrive.worker.drain._QUIET_WAIT_S", 0)
    started: list[int] = []
    with make_app(tmp_path) as app:

        @app.handler("job")
        async def job(context: Context, payload: Any) -> None:
            started.append(payload)
            await until_async(lambda: "waiting up to" in caplog.text)

        async def main() -> None:
            async with running_worker(app) as stop:
                await until_async(lambda: len(started) == 2)
                stop.set()

        enqueue_jobs(app, 2)
        asyncio.run(main())
    (record,) = [record for record in caplog.records if "waiting up to" in record.message]
    assert (record.levelname, "2 running" in record.message) == ("WARNING", True)
