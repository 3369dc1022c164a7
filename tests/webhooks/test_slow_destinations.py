"""A slow destination with more work than the worker has slots, and those that are beside it."""

import asyncio
import threading
from collections import Counter
from pathlib import Path

import pytest
from tests.support.engine_support import (
    ReceivedRequest,
    Receiver,
    Reply,
    assert_verified,
    loopback_policy,
    make_app,
    running_worker,
    settings,
)
from tests.support.waiting import DEADLINE_S, until_async

from redrive import Context, Redrive, Timeouts
from redrive.app import JobSpec
from redrive.worker.settings import WorkerSettings

SLOTS = 10
SLOW_S = 3 * DEADLINE_S
"""Longer than a test waits for anything, so a slow attempt ends only when the test releases it."""
PATIENT = Timeouts(first_byte=SLOW_S, total=SLOW_S)


def worker(**options: int) -> WorkerSettings:
    return WorkerSettings(slots=SLOTS, reap_s=0.2, drain_s=0, **options)


async def send_quick_webhooks(app: Redrive, receiver: Receiver, count: int) -> None:
    """Publish events for the tenant ``quick``, each after the previous one has arrived."""
    for number in range(count):
        await asyncio.to_thread(app.publish, "order.paid", number, event_id=number, tenant="quick")
        await until_async(lambda number=number: len(receiver.to("/quick")) > number)  # type: ignore[misc]


@pytest.mark.slow
@pytest.mark.promise("slow-destinations-leave-room")
def test_a_slow_receiver_keeps_neither_jobs_nor_other_tenants_webhooks_waiting(tmp_path: Path) -> None:
    release, job_ran = threading.Event(), asyncio.Event()

    def respond(request: ReceivedRequest, number: int) -> Reply:
        if request.path == "/slow":
            release.wait(SLOW_S)
        return 200

    with (
        Receiver(respond) as receiver,
        make_app(tmp_path, address_policy=loopback_policy(receiver.port), worker=worker()) as app,
    ):
        for tenant in ("slow", "quick"):
            app.destinations.add(
                "hooks", settings(receiver.url(f"/{tenant}"), secrets=(), timeouts=PATIENT), tenant=tenant
            )

        @app.handler("job")
        async def job(context: Context, payload: int) -> None:
            job_ran.set()

        for number in range(5 * SLOTS):
            app.publish("order.paid", number, event_id=number, tenant="slow")

        async def main() -> None:
            async with running_worker(app):
                await until_async(lambda: len(receiver.to("/slow")) == SLOTS)
                await asyncio.to_thread(app.enqueue, "job", 1, key=1)
                await until_async(job_ran.is_set)
                await send_quick_webhooks(app, receiver, 5)
                assert len(receiver.to("/slow")) == SLOTS, "no slow request has ended, and none took a spare slot"
                release.set()

        try:
            asyncio.run(main())
        finally:
            release.set()
        assert_verified(app)


@pytest.mark.slow
@pytest.mark.promise("slow-destinations-leave-room")
@pytest.mark.parametrize("kind", ["async", "sync"])
def test_slow_destination_does_not_block_the_handlers_other_destinations(tmp_path: Path, kind: str) -> None:
    running, peak = Counter[str](), Counter[str]()
    release, lock = threading.Event(), threading.Lock()

    def begin(context: Context) -> None:
        with lock:
            running[context.destination] += 1
            peak[context.destination] = max(peak[context.destination], running[context.destination])

    with make_app(tmp_path, worker=worker(spare_slots=2)) as app:

        @app.handler("job")
        async def job(context: Context, payload: int) -> None:
            begin(context)
            while context.destination == "slow" and not release.is_set():
                await asyncio.sleep(0.01)
            running[context.destination] -= 1

        @app.handler("threaded")
        def threaded(context: Context, payload: int) -> None:
            begin(context)
            if context.destination == "slow":
                release.wait(SLOW_S)
            with lock:
                running[context.destination] -= 1

        name = "job" if kind == "async" else "threaded"
        app.enqueue_many([JobSpec(name, n, key=n, destination="slow") for n in range(3 * SLOTS)])

        async def main() -> None:
            async with running_worker(app):
                await until_async(lambda: running["slow"] == SLOTS)
                await asyncio.to_thread(app.enqueue, name, 1, key="quick", destination="quick")
                await until_async(lambda: peak["quick"])
                release.set()

        try:
            asyncio.run(main())
        finally:
            release.set()
        assert peak["slow"] == SLOTS, "all slots, and none of the spare ones"


@pytest.mark.slow
@pytest.mark.promise("slow-destinations-leave-room")
def test_running_handlers_never_exceed_the_slot_count_while_webhooks_are_still_sent(tmp_path: Path) -> None:
    """Each may take a connection of a pool that has as many as there are slots. A slow webhook takes none."""
    release, running, peak = threading.Event(), 0, 0

    def respond(request: ReceivedRequest, number: int) -> Reply:
        if request.path == "/slow":
            release.wait(SLOW_S)
        return 200

    with (
        Receiver(respond) as receiver,
        make_app(tmp_path, address_policy=loopback_policy(receiver.port), worker=worker()) as app,
    ):
        for tenant in ("slow", "quick"):
            app.destinations.add(
                "hooks", settings(receiver.url(f"/{tenant}"), secrets=(), timeouts=PATIENT), tenant=tenant
            )

        @app.handler("job")
        async def job(context: Context, payload: int) -> None:
            nonlocal running, peak
            running += 1
            peak = max(peak, running)
            while not release.is_set():
                await asyncio.sleep(0.01)
            running -= 1

        app.publish("order.paid", 1, event_id=1, tenant="slow")

        async def main() -> None:
            async with running_worker(app):
                await until_async(lambda: receiver.to("/slow"))
                jobs = [JobSpec("job", n, key=n, destination=f"d{n}") for n in range(3 * SLOTS)]
                await asyncio.to_thread(app.enqueue_many, jobs)
                await until_async(lambda: running == SLOTS)
                await send_quick_webhooks(app, receiver, 3)  # each needs a claim for the spare slots
                assert peak == SLOTS
                release.set()

        try:
            asyncio.run(main())
        finally:
            release.set()
    assert WorkerSettings(slots=1).spare == 0
