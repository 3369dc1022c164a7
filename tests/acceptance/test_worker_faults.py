"""Faults that must not stop a worker: rows that cannot be closed, and a ledger that refuses for a while."""

from __future__ import annotations

import asyncio
import contextlib
import sqlite3
import threading
import time
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
from tests.acceptance.engine_support import (
    FAST,
    ONCE,
    assert_verified,
    faulty,
    filled,
    make,
    query,
    rig,
    seen,
    settings,
    tamper,
    tries,
    until,
    working,
)
from tests.acceptance.fleet_support import execute, made

from redrive import Context, Policy, Redrive, Retry
from redrive.errors import LedgerBusy, LedgerError, LedgerFull, LedgerUnavailable
from redrive.ledger.sqlite import connect as connecting
from redrive.runtime import periodic as background
from redrive.webhooks.destinations import Destinations
from redrive.worker.settings import WorkerSettings


@pytest.mark.promise("worker-raising-row")
def test_a_row_whose_close_is_refused_does_not_stop_others(tmp_path: Path) -> None:
    """Its policy is gone, so that nothing can be decided about it: no outcome is invented, and the rest goes on."""
    with make(tmp_path) as app:

        @app.handler("bad", policy=Policy(max_attempts=9))
        async def bad(context: Context, payload: Any) -> None:
            raise Retry

        @app.handler("good")
        async def good(context: Context, payload: Any) -> None:
            if context.attempt == 1:
                raise Retry(after=0)

        app.enqueue("bad", key=1)
        tamper(app, "DELETE FROM policy")
        done = [app.enqueue("good", key=n).delivery_id for n in range(5)]

        async def main() -> None:
            async with working(app):
                await until(lambda: all(seen(app, one).disposition == "delivered" for one in done))
                more = app.enqueue("good", key="more").delivery_id
                await until(lambda: seen(app, more).disposition == "delivered")

        asyncio.run(main())
        assert query(app, "SELECT count(*) FROM attempt WHERE seq = 1") == [(0,)]


@pytest.mark.promise("worker-batched-closes", "worker-raising-row")
def test_a_row_that_the_schema_refuses_to_close_does_not_stop_others(tmp_path: Path) -> None:
    with make(tmp_path) as app:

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
        done = filled(app, 5)

        async def main() -> None:
            async with working(app):
                await until(lambda: all(tries(app, one) for one in done))
                more = app.enqueue("job", key="more").delivery_id
                await until(lambda: seen(app, more).disposition == "dead")

        asyncio.run(main())
        assert tries(app, bad.delivery_id) == [("permanent", "policy")]


@pytest.mark.promise("worker-outcomes-kept")
@pytest.mark.parametrize("error", [LedgerFull("full"), LedgerBusy("busy"), LedgerError("I/O")], ids=lambda e: e.code)
def test_while_outcomes_cannot_be_stored_they_are_kept_and_nothing_is_claimed(
    tmp_path: Path, error: LedgerError
) -> None:
    ran: list[int] = []
    with make(tmp_path) as app:
        ledger = faulty(app)

        @app.handler("job", policy=FAST)
        async def job(context: Context, payload: Any) -> None:
            ran.append(payload)

        ledger.refuse["close_attempts"] = error
        first = app.enqueue("job", -1, key="first").delivery_id

        async def main() -> None:
            async with working(app):
                await until(lambda: ledger.refused.get("close_attempts", 0) >= 2)
                claimed = ledger.calls.count("claim")
                later = filled(app, 3)
                await asyncio.sleep(0.3)
                assert ran == [-1]
                assert ledger.calls.count("claim") == claimed
                assert ledger.refused["close_attempts"] < 10  # it backs off
                assert seen(app, first).disposition == "leased"
                del ledger.refuse["close_attempts"]
                await until(lambda: all(seen(app, one).disposition == "delivered" for one in [first, *later]))

        asyncio.run(main())
        assert sorted(ran) == [-1, 0, 1, 2]
        assert tries(app, first) == [("delivered", "ok")]
        assert_verified(app)


@pytest.mark.promise("worker-outcomes-kept")
def test_a_refused_outcome_is_one_alarm_and_not_one_a_try(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    with make(tmp_path) as app:
        ledger = faulty(app)

        @app.handler("job")
        async def job(context: Context, payload: Any) -> None:
            pass

        ledger.refuse["close_attempts"] = LedgerFull("no space left")
        filled(app, 5)

        async def main() -> None:
            async with working(app):
                await until(lambda: ledger.refused.get("close_attempts", 0) >= 4)
                del ledger.refuse["close_attempts"]
                await until(lambda: query(app, "SELECT count(*) FROM attempt") == [(5,)])

        asyncio.run(main())
    alarms = [record for record in caplog.records if record.levelname == "ERROR"]
    assert len(alarms) == 1
    assert "no space left" in alarms[0].getMessage()


@pytest.mark.promise("worker-raising-row")
@pytest.mark.parametrize("call", ["claim", "next_due", "overdue", "extend_sync"])
@pytest.mark.full_except("overdue")
def test_a_ledger_that_fails_for_a_while_does_not_end_the_worker(tmp_path: Path, call: str) -> None:
    settings = WorkerSettings(slots=2, reap_s=0.02, poll_s=0.05, lease_s=0.3)
    with make(tmp_path, worker=settings) as app:
        ledger = faulty(app)

        @app.handler("job")
        async def job(context: Context, payload: Any) -> None:
            pass

        async def main() -> None:
            async with working(app):
                ledger.refuse[call] = LedgerBusy("busy")
                await until(lambda: ledger.refused.get(call, 0) >= 2)
                del ledger.refuse[call]
                done = app.enqueue("job", key=1).delivery_id
                await until(lambda: seen(app, done).disposition == "delivered")

        asyncio.run(main())


@pytest.mark.promise("worker-outage")
@pytest.mark.full
def test_after_an_outage_longer_than_a_lease_nothing_that_runs_is_charged(tmp_path: Path) -> None:
    """Two workers: neither may take the other's leases for lost, nor its own."""
    settings = WorkerSettings(slots=10, reap_s=0.02, poll_s=0.05, lease_s=1.5, drain_s=2)
    begun: list[str] = []
    with make(tmp_path, worker=settings) as one, make(tmp_path, init=False, worker=settings) as other:
        ledgers = [faulty(one), faulty(other)]
        over = asyncio.Event()

        async def job(context: Context, payload: Any) -> None:
            begun.append(context.delivery_id)
            await over.wait()

        for app in (one, other):
            app.handler("job", policy=FAST)(job)
        jobs = filled(one, 12)

        def held() -> int:
            ((count,),) = query(
                one,
                "SELECT count(*) FROM delivery_state WHERE disposition = 1 AND leased_until > ?",
                one.ledger.estimate(),
            )
            return int(count)

        async def main() -> None:
            async with working(one), working(other):
                await until(lambda: len(begun) == 12)
                for ledger in ledgers:
                    ledger.refuse["extend_sync"] = LedgerUnavailable("away")  # whoever reaps is back first
                await until(lambda: held() == 0)
                for ledger in ledgers:
                    ledger.refuse.clear()
                await until(lambda: held() == 12)
                looked = [ledger.calls.count("overdue") for ledger in ledgers]
                await until(
                    lambda: all(n.calls.count("overdue") > m + 20 for n, m in zip(ledgers, looked, strict=True))
                )
                over.set()

        asyncio.run(main())
        assert sorted(begun) == sorted(jobs)
        assert [tries(one, job) for job in jobs] == [[("delivered", "ok")]] * 12


@pytest.mark.promise("worker-outage")
def test_a_worker_that_starts_as_an_outage_ends_takes_nothing_from_those_that_live(url: str) -> None:
    """Every lease has run out, and whoever holds them all comes back some seconds after the new one has begun."""
    quick = WorkerSettings(slots=10, reap_s=0.02, poll_s=0.05)
    begun: list[str] = []
    with made(url, worker=replace(quick, reap_s=600)) as old, made(url, init=False, worker=quick) as new:
        ledger = faulty(new)
        over = asyncio.Event()

        async def job(context: Context, payload: Any) -> None:
            begun.append(context.delivery_id)
            await over.wait()

        for app in (old, new):
            app.handler("job", policy=FAST)(job)
        jobs = filled(old, 5)

        async def main() -> None:
            async with working(old):
                await until(lambda: len(begun) == 5)
                await asyncio.to_thread(
                    execute, url, "UPDATE {s}delivery_state SET leased_until = 1 WHERE disposition = 1"
                )
                async with working(new):
                    await until(lambda: ledger.calls.count("overdue") > 20)
                    over.set()
                    await until(lambda: all(seen(old, one).disposition == "delivered" for one in jobs))

        asyncio.run(main())
        assert sorted(begun) == sorted(jobs)
        assert [tries(old, one) for one in jobs] == [[("delivered", "ok")]] * 5


@pytest.mark.promise("worker-clock-forward")
def test_a_clock_that_is_set_forward_costs_no_live_worker_its_leases(url: str) -> None:
    ahead_us = 0
    begun: list[int] = []
    settings = WorkerSettings(slots=10, reap_s=0.02, poll_s=0.05, lease_s=0.9)
    with made(url, worker=settings, clock=lambda: time.time_ns() // 1000 + ahead_us) as app:
        ledger = faulty(app)
        over = asyncio.Event()

        @app.handler("job", policy=FAST)
        async def job(context: Context, payload: Any) -> None:
            begun.append(context.attempt)
            await over.wait()

        one = app.enqueue("job", key=1).delivery_id

        def leased_until() -> int:
            ((until_us,),) = execute(url, "SELECT leased_until FROM {s}delivery_state")
            return int(until_us)

        async def main() -> None:
            nonlocal ahead_us
            async with working(app):
                await until(lambda: begun)
                for _ in range(2):  # heartbeats: from then on it takes what has run out for lost
                    before = leased_until()
                    await until(lambda before=before: leased_until() > before)
                ahead_us = 60_000_000
                looked = ledger.calls.count("overdue")
                await until(lambda: ledger.calls.count("overdue") > looked + 20)
                over.set()

        asyncio.run(main())
        assert begun == [1]
        assert tries(app, one) == [("delivered", "ok")]


@pytest.mark.promise("worker-outage")
def test_while_leases_cannot_be_extended_nothing_is_claimed(tmp_path: Path) -> None:
    """After an outage a claim could give the places of what still runs to others, under a limit on concurrency."""
    with make(tmp_path, worker=WorkerSettings(slots=2, poll_s=0.02, lease_s=0.3)) as app:
        ledger = faulty(app)
        done: list[int] = []

        @app.handler("job")
        async def job(context: Context, payload: Any) -> None:
            done.append(payload)

        async def main() -> None:
            async with working(app):
                ledger.refuse["extend_sync"] = LedgerUnavailable("away")
                await until(lambda: ledger.refused.get("extend_sync", 0) >= 2)
                claims = ledger.calls.count("claim")
                app.enqueue("job", 1, key=1)
                await until(lambda: ledger.refused["extend_sync"] >= 6)
                assert (ledger.calls.count("claim"), done) == (claims, [])
                ledger.refuse.clear()
                await until(lambda: done)

        asyncio.run(main())


# --- a ledger that is busy when the worker starts ---------------------------------------------------------


@contextlib.contextmanager
def locked(app: Redrive) -> Iterator[None]:
    """Another process, stopped by somebody while it has the write lock."""
    with contextlib.closing(sqlite3.connect(app.ledger.path, isolation_level=None)) as other:
        other.execute("BEGIN IMMEDIATE")
        yield
        other.execute("ROLLBACK")


@pytest.mark.promise("worker-starts-on-a-busy-ledger")
def test_a_worker_waits_for_a_ledger_that_is_busy_when_it_starts(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setattr(connecting, "BUSY_TIMEOUT_S", 0.05)
    with make(tmp_path) as app:

        @app.handler("job")
        async def job(context: Context, payload: Any) -> None:
            pass

        one = app.enqueue("job", key=1).delivery_id

        async def main() -> None:
            async with working(app):
                with locked(app):
                    await until(lambda: "registration failed (2 in a row)" in caplog.text)
                await until(lambda: seen(app, one).disposition == "delivered")

        with locked(app):
            asyncio.run(stopped_at_once(app, caplog))
        caplog.clear()
        asyncio.run(main())
        assert query(app, "SELECT count(*), count(stopped_at) FROM worker") == [(1, 1)]
        assert_verified(app)


async def stopped_at_once(app: Redrive, caplog: pytest.LogCaptureFixture) -> None:
    """Told to stop before it could begin, a worker ends without having been one."""
    async with working(app):
        await until(lambda: "registration failed (1 in a row)" in caplog.text)


@pytest.mark.promise("worker-starts-on-a-busy-ledger")
def test_unfinished_holds_of_a_busy_start_are_finished_later_and_keep_no_work_waiting(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    tries_left = threading.Semaphore(0)
    reconcile = Destinations.reconcile

    def busy(self: Destinations, stop: threading.Event | None = None) -> int:
        if not tries_left.acquire(blocking=False):
            raise LedgerBusy("busy")
        return reconcile(self, stop)

    monkeypatch.setattr(Destinations, "reconcile", busy)
    monkeypatch.setattr(background, "RECONCILE_S", 0.05)
    with rig(tmp_path) as (app, receiver):

        @app.handler("job")
        async def job(context: Context, payload: Any) -> None:
            pass

        app.destinations.add("on", settings(receiver.url("/on"), secrets=()))
        app.destinations.disable("on", reason="test")
        held = app.publish("order.paid", 1, event_id=1).deliveries[0]
        # As after a death between the registry's change and the rows'.
        tamper(app, "UPDATE destination SET enabled = 1")
        one = app.enqueue("job", key=1).delivery_id

        async def main() -> None:
            async with working(app):
                await until(lambda: seen(app, one).disposition == "delivered")
                await until(lambda: "held deliveries failed (1 in a row): busy" in caplog.text)
                assert seen(app, held).hold == "destination_disabled"
                tries_left.release()
                await until(lambda: seen(app, held).disposition == "delivered")

        asyncio.run(main())
        assert [got.delivery for got in receiver.got] == [held]
        assert_verified(app)
