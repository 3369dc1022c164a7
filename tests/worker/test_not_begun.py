"""What a fault of our own or a pause keeps from beginning costs no attempt, and leaves nothing in doubt."""

import asyncio
import json
import threading
from pathlib import Path
from typing import Any

import pytest
from tests.support.engine_support import (
    FAST,
    assert_verified,
    attempt_outcomes,
    attempts,
    inject_faulty_ledger,
    make_app,
    query,
    rig,
    running_worker,
    settings,
    show_delivery,
)
from tests.support.services.threads import TOO_LARGE
from tests.support.waiting import NEVER_S, until_async
from tests.support.worker_time import LeaseClock

from redrive import Context, Policy, Redrive, Unknown
from redrive.domain.limits import Gate, GateKind
from redrive.errors import LedgerUnavailable
from redrive.operations.limits.scopes import scope_options
from redrive.operations.pause.pausing import Pausing
from redrive.webhooks.catalog import DestinationCache
from redrive.webhooks.compiled import CACHE_TTL_S
from redrive.worker import jobs
from redrive.worker.settings import WorkerSettings


def block_thread_creation() -> None:
    """No thread can be started until the event loop's next turn."""
    threading.stack_size(TOO_LARGE)
    asyncio.get_running_loop().call_soon(threading.stack_size, 0)


async def wait_for_deferral(app: Redrive) -> None:
    """Wait until a delivery was given back, or charged instead."""
    await until_async(lambda: query(app, "SELECT 1 FROM delivery_state WHERE deferrals OR disposition = 4"))


@pytest.mark.promise("deferred-own-fault")
def test_webhook_uses_no_attempt_when_its_destination_cannot_be_loaded(tmp_path: Path) -> None:
    with rig(tmp_path) as (app, receiver):
        app.destinations.add("a", settings(receiver.url("/a"), secrets=(), policy=FAST))
        ledger = inject_faulty_ledger(app)

        async def main() -> str:
            async with running_worker(app):
                await until_async(lambda: "claim" in ledger.calls)
                ledger.refuse["read"] = LedgerUnavailable("no connection to spare")
                delivery_id = (await app.publish_async("order.paid", {}, event_id=1)).deliveries[0]
                await wait_for_deferral(app)
                ledger.refuse.clear()
                return delivery_id

        delivery_id = asyncio.run(main())
        assert (
            show_delivery(app, delivery_id).disposition,
            show_delivery(app, delivery_id).attempt,
            attempt_outcomes(app, delivery_id),
        ) == ("waiting", 0, [])
        assert receiver.got == []
        assert_verified(app)


@pytest.mark.parametrize("silent_s", [0, 10])
def test_destination_cache_does_not_query_an_unavailable_database_again_for_each_webhook(
    tmp_path: Path, silent_s: int
) -> None:
    """One that is silent for long before it fails is left alone for as long."""
    now = [0.0]
    with make_app(tmp_path) as app:
        ledger = inject_faulty_ledger(app)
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
        now[0] += CACHE_TTL_S
        assert catalog.destination("a") is None


@pytest.mark.promise("deferred-own-fault")
def test_job_uses_no_attempt_when_no_thread_can_be_started_for_it(tmp_path: Path) -> None:
    calls: list[int] = []

    def decode(body: bytes) -> Any:
        block_thread_creation()
        return json.loads(body)

    with make_app(tmp_path) as app:

        @app.handler("job", policy=FAST, decoders={1: decode})
        def job(context: Context, payload: Any) -> None:
            calls.append(context.attempt)

        delivery_id = app.enqueue("job", key=1).delivery_id

        async def main() -> None:
            async with running_worker(app):
                await wait_for_deferral(app)

        asyncio.run(main())
        assert (
            show_delivery(app, delivery_id).disposition,
            show_delivery(app, delivery_id).attempt,
            attempt_outcomes(app, delivery_id),
            calls,
        ) == ("waiting", 0, [], [])
        assert_verified(app)


@pytest.mark.promise("no-thread-fails-alone")
def test_job_waits_for_an_existing_thread_when_none_can_be_started(tmp_path: Path) -> None:
    started, release = threading.Event(), threading.Event()

    def decode(body: bytes) -> Any:
        if started.is_set():
            block_thread_creation()
            asyncio.get_running_loop().call_soon(release.set)
        return json.loads(body)

    with make_app(tmp_path) as app:

        @app.handler("job", policy=FAST, decoders={1: decode})
        def job(context: Context, payload: Any) -> None:
            started.set()
            assert release.wait(NEVER_S)

        async def main() -> str:
            async with running_worker(app):
                await app.enqueue_async("job", key=1)
                await until_async(started.is_set)
                delivery_id = (await app.enqueue_async("job", key=2)).delivery_id
                await until_async(lambda: len(attempt_outcomes(app, delivery_id)) == 1)
                return delivery_id

        delivery_id = asyncio.run(main())
        assert [(attempt.outcome, attempt.deferrals) for attempt in attempts(app, delivery_id)] == [("delivered", 0)]
        assert_verified(app)


@pytest.mark.promise("deferred-own-fault", "unknown-confirm")
def test_side_effect_check_is_postponed_when_no_thread_can_be_started(tmp_path: Path) -> None:
    confirm_calls: list[int] = []

    def decode(body: bytes) -> Any:
        block_thread_creation()
        return json.loads(body)

    def confirm(context: Context, payload: Any) -> bool:
        confirm_calls.append(context.attempt)
        return True

    with make_app(tmp_path) as app:

        @app.handler("job", policy=FAST, decoders={1: decode}, unknown="confirm", confirm=confirm)
        async def job(context: Context, payload: Any) -> None:
            raise Unknown

        delivery_id = app.enqueue("job", key=1).delivery_id

        async def main() -> None:
            async with running_worker(app):
                await wait_for_deferral(app)

        asyncio.run(main())
        assert (attempt_outcomes(app, delivery_id), show_delivery(app, delivery_id).attempt, confirm_calls) == (
            [("unknown", "handler_error")],
            1,
            [],
        )
        assert_verified(app)


@pytest.mark.promise("unknown-ruled-out", "pause-in-force-at-once")
def test_job_paused_after_its_confirm_callback_but_before_its_handler_reruns_uses_no_attempt(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(jobs, "RECHECK_AFTER_S", 0.0)  # every job looks, as one does that has waited long for a thread
    gate = Gate(GateKind.HANDLER, "job")
    calls: list[int] = []
    with make_app(tmp_path) as app:

        async def confirm(context: Context, payload: Any) -> bool:
            if len(attempts(app, context.delivery_id)) == 1:
                await asyncio.to_thread(Pausing(app.ledger).pause, gate, reason="something is wrong")
            return False

        @app.handler("job", policy=Policy(max_attempts=2, base="1ms", cap="1ms"), unknown="confirm", confirm=confirm)
        def job(context: Context, payload: Any) -> None:
            calls.append(context.attempt)
            if context.attempt == 1:
                raise Unknown

        delivery_id = app.enqueue("job", key=1).delivery_id

        async def main() -> None:
            async with running_worker(app):
                await until_async(lambda: len(attempt_outcomes(app, delivery_id)) == 2)
                assert (
                    show_delivery(app, delivery_id).disposition,
                    show_delivery(app, delivery_id).attempt,
                    calls,
                ) == ("waiting", 1, [1])
                assert not show_delivery(app, delivery_id).ambiguous
                app.resume(**scope_options(gate), reason="it is well")
                await until_async(
                    lambda: (
                        show_delivery(app, delivery_id).disposition != "waiting"
                        and len(attempt_outcomes(app, delivery_id)) == 3
                    )
                )

        asyncio.run(main())
        assert attempt_outcomes(app, delivery_id) == [
            ("unknown", "handler_error"),
            ("retryable", "throttled"),
            ("delivered", "ok"),
        ]
        assert attempts(app, delivery_id)[1].flags == ("ruled_out", "told_to_wait")
        assert calls == [1, 2]
        assert_verified(app)


@pytest.mark.promise("unknown-ruled-out")
def test_confirm_callback_result_of_no_side_effect_is_recorded_even_if_the_lease_expired_meanwhile(
    tmp_path: Path, clock: LeaseClock
) -> None:
    """No heartbeat reaches the ledger while the confirm function is asked, and nobody else reaps."""
    worker_settings = WorkerSettings(slots=4, lease_s=0.2, reap_s=0.05, poll_s=0.05, drain_s=5)
    with make_app(tmp_path, worker=worker_settings, clock=clock) as app:
        ledger = inject_faulty_ledger(app)

        async def confirm(context: Context, payload: Any) -> bool:
            ledger.refuse["extend_sync"] = LedgerUnavailable("cut off")
            await until_async(lambda: not context.holds_lease())
            return False

        @app.handler("job", policy=Policy(max_attempts=2, base="1ms", cap="1ms"), unknown="confirm", confirm=confirm)
        async def job(context: Context, payload: Any) -> None:
            raise Unknown

        delivery_id = app.enqueue("job", key=1).delivery_id

        async def main() -> None:
            async with running_worker(app):
                await until_async(lambda: show_delivery(app, delivery_id).disposition == "dead")

        asyncio.run(main())
        assert attempt_outcomes(app, delivery_id) == [("unknown", "handler_error"), ("retryable", "own_fault")]
        assert query(app, "SELECT cause, ambiguous FROM dead_letter") == [("attempts_exhausted", 0)]
        assert_verified(app)
