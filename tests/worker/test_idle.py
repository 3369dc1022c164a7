"""What a worker that has nothing to do asks of its ledger, counted by the database."""

import asyncio
import contextlib
import sqlite3
import threading
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any
from unittest import mock

import psycopg
import pytest
from tests.support.engine_support import make_app, running_worker
from tests.support.services.proxy import Proxy
from tests.support.virtual_time import EPOCH_US, VirtualLoop, open_app, run, virtual_time
from tests.support.waiting import until, until_async

from redrive import Context, JobSpec, Permanent, Redrive
from redrive.ledger.maintenance.signals import WorkSignal, read_signals
from redrive.ledger.postgres.listen import Listener
from redrive.operations.erasure.engine import TenantEraser
from redrive.operations.replays.preview import Selection
from redrive.worker.heartbeat import Heartbeat

pytestmark = pytest.mark.slow

SETTLING_S = 2.0
"""Seconds for the last reports and plans after a job."""
COUNTED_S = 180.0
"""Long enough for the jitter of the intervals to average out."""
MAX_STATEMENTS_PER_S = 5
MAX_CLOCK_STEPS_PER_S = 15
"""The loop's clock steps to each timer, and to each call in another thread."""
MIN_COMMIT_INTERVAL_S = 15


@pytest.fixture
def loop(monkeypatch: pytest.MonkeyPatch) -> Iterator[VirtualLoop]:
    """An event loop in virtual time, which also drives ``time.monotonic()`` and the heartbeat."""

    async def send_heartbeats(heartbeat: Heartbeat) -> None:
        while True:
            await asyncio.sleep(heartbeat.next_delay())
            await asyncio.to_thread(heartbeat.run_once)

    tasks: list[asyncio.Task[None]] = []
    with virtual_time(monkeypatch, seed=1) as virtual_loop, monkeypatch.context() as patched:
        started_at = time.monotonic()
        patched.setattr(time, "monotonic", lambda: started_at + virtual_loop.time())
        patched.setattr(time, "monotonic_ns", lambda: round(time.monotonic() * 1e9))
        patched.setattr(Heartbeat, "start", lambda self: tasks.append(asyncio.create_task(send_heartbeats(self))))
        yield virtual_loop


def use_virtual_server_time(conn: psycopg.Connection[Any], loop: VirtualLoop, monkeypatch: pytest.MonkeyPatch) -> None:
    """Make ledger time on the server follow the loop. The ledger's ``clock`` option would add statements."""
    started_us = time.time_ns() // 1000
    conn.execute(f"CREATE SEQUENCE public.virtual_now START {started_us}")
    conn.execute(
        "CREATE OR REPLACE FUNCTION redrive.clock_us() RETURNS bigint LANGUAGE sql"
        " AS 'SELECT last_value FROM public.virtual_now'"
    )
    outside = loop.outside

    def at_virtual_time(work: Callable[[], Any]) -> Any:
        conn.execute("SELECT setval('public.virtual_now', %s)", (started_us + round(loop.time() * 1e6),))
        return work()

    monkeypatch.setattr(loop, "outside", lambda work: outside(lambda: at_virtual_time(work)))


async def poll_in_virtual_time(poller: Any) -> None:
    """Run the polls of the listener's thread, which does not follow the loop."""
    while True:
        await asyncio.sleep(poller.next_poll_s())
        await asyncio.to_thread(poller.poll_watches)


@pytest.mark.promise("worker-idle")
def test_idle_worker_sends_fewer_than_five_statements_a_second(
    database: str, loop: VirtualLoop, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(Listener, "_poll", lambda listener: time.monotonic() + 0.1)
    with Redrive(database) as app:
        app.init()
    with (
        Proxy.start(database) as proxy,
        Redrive(proxy.url_of(database), random=loop.random.random) as app,
        psycopg.connect(database, autocommit=True) as conn,
    ):
        use_virtual_server_time(conn, loop, monkeypatch)

        @app.handler("job")
        @app.schedule("yearly", cron="@yearly")
        async def job(context: Context, payload: Any) -> None:
            pass

        async def main() -> tuple[int, int, int]:
            polling = asyncio.create_task(poll_in_virtual_time(app.ledger._poller))
            async with running_worker(app):
                app.tenant_schedules.set("yearly", tenant="acme", handler="job", cron="@yearly")
                app.enqueue("job", key="later", delay="1d", pool="reports")
                delivery_id = app.enqueue("job", key=1, pool="mail").delivery_id
                await until_async(lambda: app.operations.show(delivery_id).disposition == "delivered")
                until(lambda: app.ledger._notifier.listening)  # its thread does not follow the loop
                await asyncio.sleep(SETTLING_S)
                before = proxy.executions()
                with (
                    mock.patch.object(loop._selector, "jump", wraps=loop._selector.jump) as step,
                    mock.patch.object(threading, "Thread", wraps=threading.Thread) as new_thread,
                ):
                    await asyncio.sleep(COUNTED_S)
                polling.cancel()
                return proxy.executions() - before, step.call_count, new_thread.call_count

        count, clock_steps, new_threads = run(loop, main())
    assert clock_steps < MAX_CLOCK_STEPS_PER_S * COUNTED_S
    assert new_threads < 0.75 * COUNTED_S, "only the scheduler, which may call hooks, needs new threads"
    assert COUNTED_S < count < MAX_STATEMENTS_PER_S * COUNTED_S, "it looks for work, and asks little else"


@pytest.mark.promise("worker-idle")
def test_idle_worker_writes_only_its_heartbeat_to_sqlite(tmp_path: Path, loop: VirtualLoop) -> None:
    make_app(tmp_path, clock=lambda: EPOCH_US).close()
    with open_app(loop, f"sqlite:///{tmp_path / 'ledger.db'}") as app:

        @app.handler("job")
        @app.schedule("yearly", cron="@yearly")
        async def job(context: Context, payload: Any) -> None:
            pass

        async def main() -> int:
            async with running_worker(app):
                delivery_id = app.enqueue("job", key=1).delivery_id
                await until_async(lambda: app.operations.show(delivery_id).disposition == "delivered")
                await asyncio.sleep(SETTLING_S)
                with contextlib.closing(sqlite3.connect(app.ledger.path)) as observer:
                    versions = set()
                    deadline = loop.time() + COUNTED_S
                    while loop.time() < deadline:
                        versions.add(observer.execute("PRAGMA data_version").fetchone()[0])
                        await asyncio.sleep(0.1)
                    return len(versions) - 1

        assert 1 <= run(loop, main()) <= COUNTED_S / MIN_COMMIT_INTERVAL_S


def test_each_kind_of_maintenance_work_sets_its_signal(database: str) -> None:
    with Redrive(database) as app:
        app.init()

        @app.handler("job")
        async def job(context: Context, payload: Any) -> None:
            raise Permanent("policy")

        app.enqueue("job", key="dead")
        app.run(until_idle=True)
        app.enqueue("job", key="later", delay="1d", pool="reports")
        app.tenant_schedules.set("yearly", tenant="acme", handler="job", cron="@yearly")
        TenantEraser(app.ledger).start("zenith", actor="ann", reason="account closed")
        expected: set[WorkSignal] = set()
        assert read_signals(app.ledger) == expected
        causes = {
            WorkSignal.ERASURES: lambda: TenantEraser(app.ledger).run_in_worker("zenith", 0),
            WorkSignal.REPLAYS: lambda: app.plans.create(Selection(), reason="fixed", start=True),
            WorkSignal.POOLS: lambda: app.enqueue("job", key="now", pool="mail"),
            WorkSignal.ORDERING: lambda: app.enqueue("job", key="first", sequence="order"),
            WorkSignal.BATCHES: lambda: app.batch([JobSpec("job", key="member")], key="batch"),
            WorkSignal.SENSITIVE: lambda: app.ledger.transact_sync(
                lambda tx, now: tx.run("INSERT INTO redrive.pending_erasure (due_at, seq) VALUES (0, 0)")
            ),
            WorkSignal.TENANT_SCHEDULES: lambda: app.ledger.transact_sync(
                lambda tx, now: tx.run("UPDATE redrive.tenant_schedule SET check_at = 0")
            ),
        }
        for signal, cause in causes.items():
            cause()
            expected.add(signal)
            until(lambda: read_signals(app.ledger) == expected)  # the ledger's time is an estimate
        assert expected == set(WorkSignal)
