"""What a fault of our own or a pause keeps from beginning costs no attempt, and leaves nothing in doubt."""

from __future__ import annotations

import asyncio
import json
import threading
from pathlib import Path
from typing import Any

import pytest
from tests.acceptance.engine_support import (
    FAST,
    assert_verified,
    attempts,
    faulty,
    make,
    query,
    rig,
    seen,
    settings,
    tries,
    until,
    working,
)
from tests.services.threads import TOO_LARGE

from redrive import Context, Policy, Redrive, Unknown
from redrive.domain.gates import Gate, GateKind
from redrive.errors import LedgerUnavailable
from redrive.webhooks.catalog import STALE_S, DestinationCache
from redrive.worker import jobs
from redrive.worker.settings import WorkerSettings


def no_thread_for_a_moment() -> None:
    """No thread can be started until the event loop's next turn."""
    threading.stack_size(TOO_LARGE)
    asyncio.get_running_loop().call_soon(threading.stack_size, 0)


async def put_off(app: Redrive) -> None:
    """Wait until a delivery was given back, or charged instead."""
    await until(lambda: query(app, "SELECT 1 FROM delivery_state WHERE deferrals OR disposition = 4"))


@pytest.mark.promise("deferred-own-fault")
def test_a_webhook_whose_destination_cannot_be_read_was_not_attempted(tmp_path: Path) -> None:
    with rig(tmp_path) as (app, receiver):
        app.destinations.add("a", settings(receiver.url("/a"), secrets=(), policy=FAST))
        ledger = faulty(app)

        async def main() -> str:
            async with working(app):
                await until(lambda: "claim" in ledger.calls)
                ledger.refuse["read_sync"] = LedgerUnavailable("no connection to spare")
                it = (await app.publish_async("order.paid", {}, event_id=1)).deliveries[0]
                await put_off(app)
                ledger.refuse.clear()
                return it

        it = asyncio.run(main())
        assert (seen(app, it).disposition, seen(app, it).attempt, tries(app, it)) == ("waiting", 0, [])
        assert receiver.got == []
        assert_verified(app)


@pytest.mark.parametrize("silent_s", [0, 10])
def test_a_ledger_that_fails_is_asked_once_for_all_webhooks_that_are_about_to_start(
    tmp_path: Path, silent_s: int
) -> None:
    """One that is silent for long before it fails is left alone for as long."""
    now = [0.0]
    with make(tmp_path) as app:
        ledger = faulty(app)
        catalog = DestinationCache(
            app.ledger, app.address_policy, lambda: now[0] + silent_s * ledger.refused.get("read_sync", 0)
        )
        ledger.refuse["read_sync"] = LedgerUnavailable("the server does not answer")
        for name in "abc":
            with pytest.raises(LedgerUnavailable):
                catalog.destination(name)
            now[0] += silent_s / 3
        assert ledger.refused["read_sync"] == 1
        ledger.refuse.clear()
        now[0] += STALE_S
        assert catalog.destination("a") is None


@pytest.mark.promise("deferred-own-fault")
def test_a_job_for_which_no_thread_can_be_started_was_not_attempted(tmp_path: Path) -> None:
    ran: list[int] = []

    def decode(body: bytes) -> Any:
        no_thread_for_a_moment()
        return json.loads(body)

    with make(tmp_path) as app:

        @app.handler("job", policy=FAST, decoders={1: decode})
        def job(context: Context, payload: Any) -> None:
            ran.append(context.attempt)

        it = app.enqueue("job", key=1).delivery_id

        async def main() -> None:
            async with working(app):
                await put_off(app)

        asyncio.run(main())
        assert (seen(app, it).disposition, seen(app, it).attempt, tries(app, it), ran) == ("waiting", 0, [], [])
        assert_verified(app)


@pytest.mark.promise("no-thread-fails-alone")
def test_a_job_waits_for_a_thread_that_there_is_where_no_further_one_can_be_started(tmp_path: Path) -> None:
    begun, free = threading.Event(), threading.Event()

    def decode(body: bytes) -> Any:
        if begun.is_set():
            no_thread_for_a_moment()
            asyncio.get_running_loop().call_soon(free.set)
        return json.loads(body)

    with make(tmp_path) as app:

        @app.handler("job", policy=FAST, decoders={1: decode})
        def job(context: Context, payload: Any) -> None:
            begun.set()
            assert free.wait(10)

        async def main() -> str:
            async with working(app):
                await app.enqueue_async("job", key=1)
                await until(begun.is_set)
                it = (await app.enqueue_async("job", key=2)).delivery_id
                await until(lambda: len(tries(app, it)) == 1)
                return it

        it = asyncio.run(main())
        assert [(one.outcome, one.deferrals) for one in attempts(app, it)] == [("delivered", 0)]
        assert_verified(app)


@pytest.mark.promise("deferred-own-fault", "unknown-confirm")
def test_a_confirm_function_for_which_no_thread_can_be_started_was_not_asked(tmp_path: Path) -> None:
    asked: list[int] = []

    def decode(body: bytes) -> Any:
        no_thread_for_a_moment()
        return json.loads(body)

    def there(context: Context, payload: Any) -> bool:
        asked.append(context.attempt)
        return True

    with make(tmp_path) as app:

        @app.handler("job", policy=FAST, decoders={1: decode}, unknown="confirm", confirm=there)
        async def job(context: Context, payload: Any) -> None:
            raise Unknown

        it = app.enqueue("job", key=1).delivery_id

        async def main() -> None:
            async with working(app):
                await put_off(app)

        asyncio.run(main())
        assert (tries(app, it), seen(app, it).attempt, asked) == ([("unknown", "handler_error")], 1, [])
        assert_verified(app)


@pytest.mark.promise("unknown-ruled-out", "pause-in-force-at-once")
def test_a_pause_after_the_confirm_function_said_no_costs_no_attempt(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(jobs, "LATE_S", 0.0)  # every job looks, as one does that has waited long for a thread
    gate = Gate(GateKind.HANDLER, "job")
    ran: list[int] = []
    with make(tmp_path) as app:

        async def there(context: Context, payload: Any) -> bool:
            if len(attempts(app, context.delivery_id)) == 1:
                await asyncio.to_thread(app.operations.pausing.pause, gate, reason="something is wrong")
            return False

        @app.handler("job", policy=Policy(max_attempts=2, base="1ms", cap="1ms"), unknown="confirm", confirm=there)
        def job(context: Context, payload: Any) -> None:
            ran.append(context.attempt)
            if context.attempt == 1:
                raise Unknown

        it = app.enqueue("job", key=1).delivery_id

        async def main() -> None:
            async with working(app):
                await until(lambda: len(tries(app, it)) == 2)
                assert (seen(app, it).disposition, seen(app, it).attempt, ran) == ("waiting", 1, [1])
                assert not seen(app, it).ambiguous
                app.operations.pausing.resume(gate, reason="it is well")
                await until(lambda: seen(app, it).disposition != "waiting" and len(tries(app, it)) == 3)

        asyncio.run(main())
        assert tries(app, it) == [("unknown", "handler_error"), ("retryable", "throttled"), ("delivered", "ok")]
        assert attempts(app, it)[1].flags == ("ruled_out", "told_to_wait")
        assert ran == [1, 2]
        assert_verified(app)


@pytest.mark.promise("unknown-ruled-out")
def test_what_was_ruled_out_is_on_record_though_the_lease_ran_out_meanwhile(tmp_path: Path) -> None:
    """No heartbeat reaches the ledger while the confirm function is asked, and nobody else reaps."""
    with make(tmp_path, worker=WorkerSettings(slots=4, lease_s=0.4, reap_s=0.05, poll_s=0.05, drain_s=5)) as app:
        ledger = faulty(app)

        async def there(context: Context, payload: Any) -> bool:
            ledger.refuse["extend_sync"] = LedgerUnavailable("cut off")
            await until(lambda: not context.holds_lease())
            return False

        @app.handler("job", policy=Policy(max_attempts=2, base="1ms", cap="1ms"), unknown="confirm", confirm=there)
        async def job(context: Context, payload: Any) -> None:
            raise Unknown

        it = app.enqueue("job", key=1).delivery_id

        async def main() -> None:
            async with working(app):
                await until(lambda: seen(app, it).disposition == "dead")

        asyncio.run(main())
        assert tries(app, it) == [("unknown", "handler_error"), ("retryable", "own_fault")]
        assert query(app, "SELECT cause, ambiguous FROM dead_letter") == [("attempts_exhausted", 0)]
        assert_verified(app)
