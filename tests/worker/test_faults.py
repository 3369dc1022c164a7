"""Faults that must not stop a worker: rows that cannot be closed, and a ledger that refuses for a while."""

import asyncio
import contextlib
import sqlite3
import threading
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import psycopg
import pytest
from tests.support.engine_support import (
    FAST,
    ONCE,
    assert_verified,
    attempt_outcomes,
    enqueue_jobs,
    inject_faulty_ledger,
    make_app,
    query,
    rig,
    running_worker,
    settings,
    show_delivery,
    tamper,
)
from tests.support.fleet_support import execute, make_fleet_app, register_handler
from tests.support.waiting import until_async
from tests.support.worker_time import LeaseClock, record_calls

from redrive import Context, Policy, Redrive, Retry
from redrive.errors import LedgerBusy, LedgerError, LedgerFull, LedgerUnavailable
from redrive.ledger.sqlite import connect as connect
from redrive.runtime import periodic
from redrive.webhooks.destinations import Destinations
from redrive.worker.engine import Worker
from redrive.worker.settings import WorkerSettings


@pytest.mark.slow
@pytest.mark.promise("worker-raising-row")
def test_job_whose_retry_policy_row_is_missing_does_not_block_storing_other_outcomes(tmp_path: Path) -> None:
    """Its policy is gone, so that nothing can be decided about it: no outcome is invented, and the rest goes on."""
    with make_app(tmp_path) as app:

        @app.handler("bad")
        async def bad(context: Context, payload: Any) -> None:
            raise Retry

        @app.handler("good")
        async def good(context: Context, payload: Any) -> None:
            if context.attempt == 1:
                raise Retry(after=0)

        app.enqueue("bad", key=1, policy=Policy(max_attempts=9))  # a worker stores its handlers' policies again
        tamper(app, "DELETE FROM policy")
        good_ids = [app.enqueue("good", key=n).delivery_id for n in range(5)]

        async def main() -> None:
            async with running_worker(app):
                await until_async(
                    lambda: all(show_delivery(app, delivery_id).disposition == "delivered" for delivery_id in good_ids)
                )
                later_id = app.enqueue("good", key="more").delivery_id
                await until_async(lambda: show_delivery(app, later_id).disposition == "delivered")

        asyncio.run(main())
        assert query(app, "SELECT count(*) FROM attempt WHERE seq = 1") == [(0,)]


@pytest.mark.promise("worker-batched-closes", "worker-raising-row")
def test_outcome_that_violates_a_constraint_does_not_block_others(tmp_path: Path) -> None:
    with make_app(tmp_path) as app:

        @app.handler("job", policy=ONCE)
        async def job(context: Context, payload: Any) -> None:
            if payload == "bad":
                # Somebody has written this attempt's row already, as something else.
                tamper(
                    app,
                    "INSERT INTO attempt (seq, fence, generation, number, started_at, ended_at, duration, outcome,"
                    " category)"
                    " VALUES (1, 1, 0, 1, 1, 1, 1, 'permanent', 'policy')",
                )
            raise Retry

        bad = app.enqueue("job", "bad", key="bad")
        good_ids = enqueue_jobs(app, 5)

        async def main() -> None:
            async with running_worker(app):
                await until_async(lambda: all(attempt_outcomes(app, delivery_id) for delivery_id in good_ids))
                later_id = app.enqueue("job", key="more").delivery_id
                await until_async(lambda: show_delivery(app, later_id).disposition == "dead")

        asyncio.run(main())
        assert attempt_outcomes(app, bad.delivery_id) == [("permanent", "policy")]


@pytest.mark.slow
@pytest.mark.critical
@pytest.mark.promise("worker-outcomes-kept")
@pytest.mark.parametrize("error", [LedgerFull("full"), LedgerBusy("busy"), LedgerError("I/O")], ids=lambda e: e.code)
def test_while_outcomes_cannot_be_stored_they_are_kept_and_nothing_is_claimed(
    tmp_path: Path, error: LedgerError, monkeypatch: pytest.MonkeyPatch
) -> None:
    payloads: list[int] = []
    pauses = record_calls(monkeypatch, Worker, "_stays_full")
    with make_app(tmp_path) as app:
        ledger = inject_faulty_ledger(app)

        @app.handler("job", policy=FAST)
        async def job(context: Context, payload: Any) -> None:
            payloads.append(payload)

        ledger.refuse["close_attempts"] = error
        first = app.enqueue("job", -1, key="first").delivery_id

        async def main() -> None:
            async with running_worker(app):
                await until_async(lambda: ledger.refused.get("close_attempts", 0) >= 2)
                claim_count = ledger.calls.count("claim")
                later = enqueue_jobs(app, 3)
                pauses.clear()
                await until_async(lambda: len(pauses) >= 2 or len(payloads) > 1)
                assert payloads == [-1]
                assert ledger.calls.count("claim") == claim_count
                assert ledger.refused["close_attempts"] < 10  # it backs off
                assert show_delivery(app, first).disposition == "leased"
                del ledger.refuse["close_attempts"]
                await until_async(
                    lambda: all(
                        show_delivery(app, delivery_id).disposition == "delivered" for delivery_id in [first, *later]
                    )
                )

        asyncio.run(main())
        assert sorted(payloads) == [-1, 0, 1, 2]
        assert attempt_outcomes(app, first) == [("delivered", "ok")]
        assert_verified(app)


@pytest.mark.slow
@pytest.mark.promise("worker-outcomes-kept")
def test_repeated_failure_to_store_outcomes_logs_one_error(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    with make_app(tmp_path) as app:
        ledger = inject_faulty_ledger(app)

        @app.handler("job")
        async def job(context: Context, payload: Any) -> None:
            pass

        ledger.refuse["close_attempts"] = LedgerFull("no space left")
        enqueue_jobs(app, 5)

        async def main() -> None:
            async with running_worker(app):
                await until_async(lambda: ledger.refused.get("close_attempts", 0) >= 4)
                del ledger.refuse["close_attempts"]
                await until_async(lambda: query(app, "SELECT count(*) FROM attempt") == [(5,)])

        asyncio.run(main())
    error_records = [record for record in caplog.records if record.levelname == "ERROR"]
    assert len(error_records) == 1
    assert "no space left" in error_records[0].getMessage()


@pytest.mark.promise("worker-raising-row")
@pytest.mark.parametrize("call", ["claim", "next_due", "overdue", "extend_sync"])
@pytest.mark.full_except("overdue")
def test_a_ledger_that_fails_for_a_while_does_not_end_the_worker(tmp_path: Path, call: str) -> None:
    poll_s = 0.5 if call == "next_due" else 0.05  # a worker that is about to claim anyway skips that query
    settings = WorkerSettings(slots=2, reap_s=0.02, poll_s=poll_s, lease_s=0.3)
    with make_app(tmp_path, worker=settings) as app:
        ledger = inject_faulty_ledger(app)

        @app.handler("job")
        async def job(context: Context, payload: Any) -> None:
            pass

        async def main() -> None:
            async with running_worker(app):
                ledger.refuse[call] = LedgerBusy("busy")
                await until_async(lambda: ledger.refused.get(call, 0) >= 2)
                del ledger.refuse[call]
                delivery_id = app.enqueue("job", key=1).delivery_id
                await until_async(lambda: show_delivery(app, delivery_id).disposition == "delivered")

        asyncio.run(main())


@pytest.mark.promise("worker-outage")
@pytest.mark.full
def test_outage_longer_than_a_lease_costs_running_jobs_no_attempt(tmp_path: Path, clock: LeaseClock) -> None:
    """Two workers: neither may take the other's leases for lost, nor its own."""
    settings = WorkerSettings(slots=10, reap_s=0.02, poll_s=0.05, lease_s=1.5, drain_s=2)
    started_ids: list[str] = []
    with (
        make_app(tmp_path, worker=settings, clock=clock) as first_app,
        make_app(tmp_path, init=False, worker=settings, clock=clock) as second_app,
    ):
        ledgers = [inject_faulty_ledger(first_app), inject_faulty_ledger(second_app)]
        release = asyncio.Event()

        async def job(context: Context, payload: Any) -> None:
            started_ids.append(context.delivery_id)
            await release.wait()

        for app in (first_app, second_app):
            app.handler("job", policy=FAST)(job)
        jobs = enqueue_jobs(first_app, 12)

        def live_lease_count() -> int:
            ((count,),) = query(
                first_app,
                "SELECT count(*) FROM delivery_state WHERE disposition = 1 AND leased_until > ?",
                first_app.ledger.estimate(),
            )
            return int(count)

        async def main() -> None:
            async with running_worker(first_app), running_worker(second_app):
                await until_async(lambda: len(started_ids) == 12)
                for ledger in ledgers:
                    ledger.refuse["extend_sync"] = LedgerUnavailable("away")  # whoever reaps is back first
                await until_async(lambda: live_lease_count() == 0)
                for ledger in ledgers:
                    ledger.refuse.clear()
                await until_async(lambda: live_lease_count() == 12)
                reap_counts = [ledger.calls.count("overdue") for ledger in ledgers]
                await until_async(
                    lambda: all(
                        ledger.calls.count("overdue") > reap_count + 20
                        for ledger, reap_count in zip(ledgers, reap_counts, strict=True)
                    )
                )
                release.set()

        asyncio.run(main())
        assert sorted(started_ids) == sorted(jobs)
        assert [attempt_outcomes(first_app, job) for job in jobs] == [[("delivered", "ok")]] * 12


@pytest.mark.slow
@pytest.mark.promise("worker-outage")
def test_worker_started_after_an_outage_does_not_expire_live_workers_leases(url: str) -> None:
    """Every lease has run out, and whoever holds them all comes back some seconds after the new one has begun."""
    worker_settings = WorkerSettings(slots=10, reap_s=0.02, poll_s=0.05)
    started_ids: list[str] = []
    with (
        make_fleet_app(url, worker=replace(worker_settings, reap_s=600)) as old,
        make_fleet_app(url, init=False, worker=worker_settings) as new,
    ):
        ledger = inject_faulty_ledger(new)
        release = asyncio.Event()

        async def job(context: Context, payload: Any) -> None:
            started_ids.append(context.delivery_id)
            await release.wait()

        for app in (old, new):
            app.handler("job", policy=FAST)(job)
        jobs = enqueue_jobs(old, 5)

        async def main() -> None:
            async with running_worker(old):
                await until_async(lambda: len(started_ids) == 5)
                await asyncio.to_thread(
                    execute, url, "UPDATE {s}delivery_state SET leased_until = 1 WHERE disposition = 1"
                )
                async with running_worker(new):
                    await until_async(lambda: ledger.calls.count("overdue") > 20)
                    release.set()
                    await until_async(
                        lambda: all(show_delivery(old, delivery_id).disposition == "delivered" for delivery_id in jobs)
                    )

        asyncio.run(main())
        assert sorted(started_ids) == sorted(jobs)
        assert [attempt_outcomes(old, delivery_id) for delivery_id in jobs] == [[("delivered", "ok")]] * 5


@pytest.mark.slow
@pytest.mark.promise("worker-clock-forward")
def test_forward_clock_jump_does_not_expire_live_leases(url: str, clock: LeaseClock) -> None:
    ahead_us = 0
    started_attempts: list[int] = []
    settings = WorkerSettings(slots=10, reap_s=0.02, poll_s=0.05, lease_s=0.3)
    with make_fleet_app(url, worker=settings, clock=lambda: clock() + ahead_us) as app:
        ledger = inject_faulty_ledger(app)
        release = asyncio.Event()

        @app.handler("job", policy=FAST)
        async def job(context: Context, payload: Any) -> None:
            started_attempts.append(context.attempt)
            await release.wait()

        delivery_id = app.enqueue("job", key=1).delivery_id

        def leased_until() -> int:
            ((until_us,),) = execute(url, "SELECT leased_until FROM {s}delivery_state")
            return int(until_us)

        async def main() -> None:
            nonlocal ahead_us
            async with running_worker(app):
                await until_async(lambda: started_attempts)
                for _ in range(2):  # heartbeats: from then on it takes what has run out for lost
                    before = leased_until()
                    await until_async(lambda before=before: leased_until() > before)
                ahead_us = 60_000_000
                reap_count = ledger.calls.count("overdue")
                await until_async(lambda: ledger.calls.count("overdue") > reap_count + 20)
                release.set()

        asyncio.run(main())
        assert started_attempts == [1]
        assert attempt_outcomes(app, delivery_id) == [("delivered", "ok")]


@pytest.mark.promise("worker-outage")
def test_worker_claims_nothing_while_its_heartbeats_fail(tmp_path: Path) -> None:
    """After an outage a claim could give the places of what still runs to others, under a limit on concurrency."""
    with make_app(tmp_path, worker=WorkerSettings(slots=2, poll_s=0.02, lease_s=0.3)) as app:
        ledger = inject_faulty_ledger(app)
        payloads: list[int] = []

        @app.handler("job")
        async def job(context: Context, payload: Any) -> None:
            payloads.append(payload)

        async def main() -> None:
            async with running_worker(app):
                ledger.refuse["extend_sync"] = LedgerUnavailable("away")
                await until_async(lambda: ledger.refused.get("extend_sync", 0) >= 2)
                claims = ledger.calls.count("claim")
                app.enqueue("job", 1, key=1)
                await until_async(lambda: ledger.refused["extend_sync"] >= 6)
                assert (ledger.calls.count("claim"), payloads) == (claims, [])
                ledger.refuse.clear()
                await until_async(lambda: payloads)

        asyncio.run(main())


# --- a ledger that is busy when the worker starts ---------------------------------------------------------


@contextlib.contextmanager
def locked(app: Redrive) -> Iterator[None]:
    """Another process, stopped by somebody while it has the write lock."""
    with contextlib.closing(sqlite3.connect(app.ledger.path, isolation_level=None)) as conn:
        conn.execute("BEGIN IMMEDIATE")
        yield
        conn.execute("ROLLBACK")


@pytest.mark.promise("worker-starts-on-a-busy-ledger")
def test_a_worker_waits_for_a_ledger_that_is_busy_when_it_starts(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setattr(connect, "BUSY_TIMEOUT_S", 0.05)
    with make_app(tmp_path) as app:

        @app.handler("job")
        async def job(context: Context, payload: Any) -> None:
            pass

        delivery_id = app.enqueue("job", key=1).delivery_id

        async def main() -> None:
            async with running_worker(app):
                with locked(app):
                    await until_async(lambda: "registration failed (2 in a row)" in caplog.text)
                await until_async(lambda: show_delivery(app, delivery_id).disposition == "delivered")

        with locked(app):
            asyncio.run(stop_during_registration(app, caplog))
            app.close()  # waits for a registration that was still in flight, which must meet the lock too
        caplog.clear()
        asyncio.run(main())
        assert query(app, "SELECT count(*), count(stopped_at) FROM worker") == [(1, 1)]
        assert_verified(app)


async def stop_during_registration(app: Redrive, caplog: pytest.LogCaptureFixture) -> None:
    """Told to stop before it could begin, a worker ends without having been one."""
    async with running_worker(app):
        await until_async(lambda: "registration failed (1 in a row)" in caplog.text)


@pytest.mark.slow
@pytest.mark.critical
@pytest.mark.promise("worker-starts-on-a-busy-ledger")
def test_worker_starts_after_a_postgres_lock_outlasts_its_lock_timeout(
    database: str, caplog: pytest.LogCaptureFixture
) -> None:
    payloads: list[int] = []
    with make_fleet_app(database) as app, psycopg.connect(database) as holder:
        register_handler(app, payloads)
        app.enqueue("job", 1)
        holder.execute("LOCK TABLE redrive.worker IN EXCLUSIVE MODE")

        async def main() -> None:
            async with running_worker(app):
                await until_async(lambda: "registration failed" in caplog.text)
                holder.rollback()
                await until_async(lambda: payloads == [1])

        asyncio.run(main())
        assert_verified(app)


@pytest.mark.promise("worker-starts-on-a-busy-ledger")
def test_failed_release_of_held_deliveries_is_retried_without_blocking_other_work(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    tries_left = threading.Semaphore(0)
    reconcile = Destinations._reconcile

    def busy(self: Destinations, stop: threading.Event | None = None) -> int:
        if not tries_left.acquire(blocking=False):
            raise LedgerBusy("busy")
        return reconcile(self, stop)

    monkeypatch.setattr(Destinations, "_reconcile", busy)
    monkeypatch.setattr(periodic, "RECONCILE_INTERVAL_S", 0.05)
    with rig(tmp_path) as (app, receiver):

        @app.handler("job")
        async def job(context: Context, payload: Any) -> None:
            pass

        app.destinations.add("on", settings(receiver.url("/on"), secrets=()))
        app.destinations.disable("on", reason="test")
        held = app.publish("order.paid", 1, event_id=1).deliveries[0]
        # As after a death between the registry's change and the rows'.
        tamper(app, "UPDATE destination SET enabled = 1")
        job_id = app.enqueue("job", key=1).delivery_id

        async def main() -> None:
            async with running_worker(app):
                await until_async(lambda: show_delivery(app, job_id).disposition == "delivered")
                await until_async(lambda: "held deliveries failed (1 in a row): busy" in caplog.text)
                assert show_delivery(app, held).hold == "destination_disabled"
                tries_left.release()
                await until_async(lambda: show_delivery(app, held).disposition == "delivered")

        asyncio.run(main())
        assert [request.delivery for request in receiver.got] == [held]
        assert_verified(app)
