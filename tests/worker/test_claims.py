"""A claim whose answer comes late: the worker lives and nothing has begun, so nothing is charged."""

import asyncio
import contextlib
import sqlite3
import threading
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import psycopg
import pytest
from tests.support.engine_support import (
    ONCE,
    assert_verified,
    attempt_outcomes,
    drain,
    inject_faulty_ledger,
    make_app,
    running_worker,
    show_delivery,
)
from tests.support.fleet_support import make_fleet_app, register_handler
from tests.support.waiting import DEADLINE_S, until_async
from tests.support.worker_time import LeaseClock

from redrive import Context, Redrive
from redrive.app import JobSpec
from redrive.domain.delivery import Lease
from redrive.domain.ports import ClaimResult
from redrive.errors import LedgerBusy
from redrive.worker.settings import WorkerSettings

SHORT = WorkerSettings(slots=4, lease_s=0.3, reap_s=0.05, poll_s=0.05, drain_s=5)
LONG_S = 3 * SHORT.lease_s
BLOCKED_SESSIONS = "SELECT 1 FROM pg_locks WHERE NOT granted AND pg_backend_pid() = ANY (pg_blocking_pids(pid))"


@contextlib.contextmanager
def reaping(url: str, clock: LeaseClock) -> Iterator[None]:
    """Another worker, in a thread, that ends whatever lease runs out."""
    started, stop = threading.Event(), threading.Event()

    async def main(app: Redrive) -> None:
        async with running_worker(app):
            await until_async(app.operations.workers)
            started.set()
            await until_async(stop.is_set)

    def work() -> None:
        with make_fleet_app(url, init=False, worker=SHORT, clock=clock) as app:
            register_handler(app, name="elsewhere")
            asyncio.run(main(app))

    thread = threading.Thread(target=work)
    thread.start()
    assert started.wait(DEADLINE_S)
    try:
        yield
    finally:
        stop.set()
        thread.join()


@contextlib.contextmanager
def locked(url: str) -> Iterator[Any]:
    """A connection with an open transaction, beside which nobody can claim."""
    if url.startswith("sqlite:"):
        with contextlib.closing(sqlite3.connect(url.removeprefix("sqlite:///"))) as conn:
            conn.execute("BEGIN IMMEDIATE")
            yield conn
            conn.commit()
        return
    with psycopg.connect(url) as conn:
        conn.execute("LOCK TABLE redrive.delivery_state IN EXCLUSIVE MODE")
        yield conn


@pytest.mark.slow
@pytest.mark.promise("claims-not-forgotten", "worker-held-loop")
def test_claimed_leases_survive_a_handler_that_blocks_the_event_loop(url: str, clock: LeaseClock) -> None:
    """The next claim is on its way when the first job begins, and that one holds the loop for three leases."""
    payloads: list[int] = []
    with make_fleet_app(url, worker=SHORT, clock=clock) as app, reaping(url, clock):

        @app.handler("job", policy=ONCE)
        async def handle(context: Context, payload: int) -> None:
            payloads.append(payload)
            if len(payloads) == 1:
                clock.block(LONG_S)

        jobs = app.enqueue_many([JobSpec("job", n, n) for n in range(SHORT.slots)])
        drain(app)
        assert sorted(payloads) == list(range(SHORT.slots))
        assert [attempt_outcomes(app, enqueued.delivery_id) for enqueued in jobs] == [
            [("delivered", "ok")]
        ] * SHORT.slots
        assert_verified(app)


@pytest.mark.promise("claims-not-forgotten", "worker-held-loop")
@pytest.mark.full
def test_heartbeat_extends_new_leases_while_the_event_loop_is_blocked_right_after_the_claim(
    url: str, monkeypatch: pytest.MonkeyPatch, clock: LeaseClock
) -> None:
    with make_fleet_app(url, worker=SHORT, clock=clock) as app, reaping(url, clock):
        claim = app.ledger.claim

        async def claim_and_block(*args: Any, **options: Any) -> ClaimResult:
            claimed = await claim(*args, **options)
            if claimed.leases:
                clock.block(LONG_S)
            return claimed

        monkeypatch.setattr(app.ledger, "claim", claim_and_block)
        app.handler("job", policy=ONCE)(lambda context, payload: None)
        delivery = app.enqueue("job", 1, key=1).delivery_id
        drain(app)
        assert attempt_outcomes(app, delivery) == [("delivered", "ok")]


@pytest.mark.slow
@pytest.mark.critical
@pytest.mark.promise("claims-not-forgotten")
@pytest.mark.parametrize("kind", ["async", "sync"])
@pytest.mark.full_except("sqlite-async", "postgres-sync")
def test_job_runs_once_even_if_claiming_it_waited_on_a_database_lock_for_longer_than_the_lease(
    url: str, kind: str, clock: LeaseClock, monkeypatch: pytest.MonkeyPatch
) -> None:
    payloads: list[int] = []
    late_leases: list[Lease] = []
    with make_fleet_app(url, worker=SHORT, clock=clock) as app:

        def sync(context: Context, payload: int) -> None:
            payloads.append(payload)

        async def asynchronous(context: Context, payload: int) -> None:
            payloads.append(payload)

        app.handler("job", policy=ONCE)(sync if kind == "sync" else asynchronous)

        enqueued = app.enqueue("job", 1, key=1)
        claim = app.ledger.claim

        async def first_claim(*arguments: Any, **options: Any) -> ClaimResult:
            monkeypatch.setattr(app.ledger, "claim", claim)
            with locked(url) as conn:
                waiting = asyncio.create_task(claim(*arguments, **options))
                await asyncio.sleep(0)
                if not url.startswith("sqlite:"):
                    await until_async(lambda: conn.execute(BLOCKED_SESSIONS).fetchall())
                clock.advance(LONG_S)
            claimed = await waiting
            late_leases.extend(claimed.leases)
            return claimed

        monkeypatch.setattr(app.ledger, "claim", first_claim)
        drain(app)
        assert len(late_leases) == 1
        assert attempt_outcomes(app, enqueued.delivery_id) == [("delivered", "ok")]
        assert show_delivery(app, enqueued.delivery_id).fence == 1, "it was claimed once"
        assert payloads == [1]
        assert_verified(app)


@pytest.mark.promise("deferred-nothing-started")
@pytest.mark.full
def test_job_uses_no_attempt_if_its_lease_cannot_be_extended_before_the_handler_starts(
    tmp_path: Path, clock: LeaseClock
) -> None:
    """The claim's answer comes late, and the ledger is busy when the worker asks whether the lease is still its own."""
    payloads: list[int] = []
    with make_app(tmp_path, worker=SHORT, clock=clock) as app:
        ledger = inject_faulty_ledger(app)
        claim = ledger.claim

        async def delayed_claim(*arguments: Any, **options: Any) -> ClaimResult:
            claimed = await claim(*arguments, **options)
            if claimed.leases and claimed.leases[0].fence == 1:
                ledger.refuse["extend_sync"] = LedgerBusy("busy")
                clock.advance(LONG_S)
            return claimed

        ledger.claim = delayed_claim  # type: ignore[method-assign]

        @app.handler("job", policy=ONCE)
        async def handle(context: Context, payload: int) -> None:
            payloads.append(payload)

        enqueued = app.enqueue("job", 1, key=1)

        async def main() -> None:
            async with running_worker(app):
                await until_async(lambda: show_delivery(app, enqueued.delivery_id).deferrals)
                ledger.refuse.clear()
                await until_async(lambda: attempt_outcomes(app, enqueued.delivery_id))

        asyncio.run(main())
        assert payloads == [1]
        assert attempt_outcomes(app, enqueued.delivery_id) == [("delivered", "ok")]
        assert show_delivery(app, enqueued.delivery_id).fence == 2, "it was claimed twice, and ran once"
        assert_verified(app)
