"""A worker's webhook slots: receivers that never respond delay neither other webhooks nor jobs."""

import asyncio
import contextlib
import threading
from collections import Counter
from collections.abc import AsyncIterator, Iterator
from pathlib import Path
from typing import Any

import pytest
from tests.support.engine_support import loopback_policy, running_worker, settings
from tests.support.waiting import NEVER_S, until_async

from redrive import Context, Event, Redrive
from redrive.app import JobSpec
from redrive.worker.settings import SYNC_HANDLER_SLOTS, WorkerSettings
from redrive.worker.webhook_slots import SLOT_BYTES


class Customers:
    """An application and one receiver, which holds the requests for paths that start with ``hang`` until released."""

    def __init__(self, app: Redrive, port: int) -> None:
        self.app = app
        self.port = port
        self.held = Counter[str]()
        self.answered = Counter[str]()
        self.release = asyncio.Event()
        self._events = 0

    def add(self, name: str, tenant: str | None = None) -> None:
        url = f"http://127.0.0.1:{self.port}/{name}"
        self.app.destinations.add(name, settings(url, secrets=()), tenant=tenant or name)

    def publish(self, tenant: str, count: int = 1, body: object = 1) -> None:
        first, self._events = self._events, self._events + count
        self.app.publish_many([Event("order.paid", body, n, tenant=tenant) for n in range(first, self._events)])

    async def deliver_healthy(self, count: int = 3) -> None:
        """Deliver webhooks one by one, so that the worker claims several times."""
        for _ in range(count):
            expected = self.answered["healthy"] + 1
            await asyncio.to_thread(self.publish, "healthy")
            await until_async(lambda expected=expected: self.answered["healthy"] == expected)  # type: ignore[misc]

    async def serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.closing(writer), contextlib.suppress(asyncio.IncompleteReadError, ConnectionError):
            head = (await reader.readuntil(b"\r\n\r\n")).decode().lower()
            await reader.readexactly(int(head.partition("content-length:")[2].split()[0]))
            name = head.split()[1][1:]
            if name.startswith("hang"):
                self.held[name] += 1
                await self.release.wait()
            self.answered[name] += 1
            writer.write(b"HTTP/1.1 204 No Content\r\nconnection: close\r\n\r\n")


@pytest.fixture(params=["sqlite", "postgres"])
def url(request: pytest.FixtureRequest, tmp_path: Path) -> str:
    return f"sqlite:///{tmp_path / 'ledger.db'}" if request.param == "sqlite" else request.getfixturevalue("database")


@contextlib.asynccontextmanager
async def customers_of(url: str, **worker: Any) -> AsyncIterator[Customers]:
    """Yield an application with a sync handler and a healthy customer. The poll interval cannot hide a lost wake-up."""
    server = await asyncio.start_server(lambda *streams: customers.serve(*streams), "127.0.0.1", 0, backlog=1024)
    port = server.sockets[0].getsockname()[1]
    with (
        contextlib.closing(server),
        Redrive(url, address_policy=loopback_policy(port), worker=WorkerSettings(poll_s=600, **worker)) as app,
    ):
        app.init()
        app.handler("idle")(lambda context, payload: None)
        customers = Customers(app, port)
        customers.add("healthy")
        yield customers


@contextlib.asynccontextmanager
async def working(customers: Customers) -> AsyncIterator[None]:
    async with running_worker(customers.app):
        try:
            yield
        finally:
            customers.release.set()


@contextlib.contextmanager
def blocking_jobs(app: Redrive) -> Iterator[list[int]]:
    """Register the handler ``block``, and yield the payloads of the jobs that have started."""
    started: list[int] = []
    release = threading.Event()

    @app.handler("block")
    def block(context: Context, payload: int) -> None:
        started.append(payload)
        release.wait(NEVER_S)

    try:
        yield started
    finally:
        release.set()


@pytest.mark.slow
@pytest.mark.promise("webhook-slots")
def test_healthy_webhooks_and_jobs_run_while_many_requests_hang(url: str) -> None:
    async def main() -> None:
        async with customers_of(url) as customers:
            for number in range(15):
                customers.add(f"hang{number}")
                customers.publish(f"hang{number}", 10)
            with blocking_jobs(customers.app) as started:
                customers.app.worker_settings = WorkerSettings(poll_s=600, drain_s=0)
                async with working(customers):
                    await until_async(lambda: customers.held.total() == 150)
                    await customers.deliver_healthy()
                    jobs = [JobSpec("block", n, key=n) for n in range(3 * SYNC_HANDLER_SLOTS)]
                    await asyncio.to_thread(customers.app.enqueue_many, jobs)
                    await until_async(lambda: len(started) == SYNC_HANDLER_SLOTS)
                    await customers.deliver_healthy()
                    assert (
                        customers.app.operations.status().dispositions["leased"].count <= 150 + SYNC_HANDLER_SLOTS + 3
                    )
                    assert len(started) == SYNC_HANDLER_SLOTS
                    assert customers.answered.keys() == {"healthy"}

    asyncio.run(main())


@pytest.mark.slow
@pytest.mark.critical
@pytest.mark.promise("webhook-slots")
def test_concurrent_requests_to_one_hanging_destination_are_capped_at_the_workers_job_concurrency(url: str) -> None:
    async def main() -> None:
        async with customers_of(url) as customers:
            customers.add("hang")
            customers.publish("hang", 100)
            async with working(customers):
                await until_async(lambda: customers.held["hang"] >= SYNC_HANDLER_SLOTS)
                await customers.deliver_healthy()
                assert customers.held["hang"] == SYNC_HANDLER_SLOTS
                customers.release.set()
                await until_async(lambda: customers.answered["hang"] == 100)

    asyncio.run(main())


@pytest.mark.slow
@pytest.mark.parametrize("body", [1, ["x" * SLOT_BYTES]], ids=["small", "large"])
def test_hanging_destinations_with_backlogs_leave_worker_capacity_for_a_healthy_destination(
    tmp_path: Path, body: object
) -> None:
    async def main() -> None:
        async with customers_of(f"sqlite:///{tmp_path / 'ledger.db'}", webhook_slots=128) as customers:
            for number in range(12):
                customers.add(f"hang{number}")
                customers.publish(f"hang{number}", 20, body)
            slots_each = 1 if body == 1 else 2
            async with working(customers):
                await until_async(lambda: customers.held.total() * slots_each >= 64)
                await customers.deliver_healthy(10)
                assert customers.held.total() * slots_each < 128

    asyncio.run(main())


@pytest.mark.slow
@pytest.mark.promise("webhook-slots")
def test_one_tenant_with_many_hanging_destinations_leaves_slots_for_others(url: str) -> None:
    async def main() -> None:
        async with customers_of(url, webhook_slots=60) as customers:
            for number in range(70):
                customers.add(f"hang{number}", tenant="large")
            customers.publish("large")
            async with working(customers):
                await until_async(lambda: customers.held.total() >= 40)
                await customers.deliver_healthy()
                assert customers.held.total() == 40
                customers.release.set()
                await until_async(lambda: customers.answered.total() == 70 + 3)

    asyncio.run(main())


@pytest.mark.slow
@pytest.mark.critical
def test_explicit_worker_concurrency_setting_also_limits_concurrent_requests_to_hanging_destinations(
    tmp_path: Path,
) -> None:
    async def main() -> None:
        async with customers_of(f"sqlite:///{tmp_path / 'ledger.db'}", slots=10) as customers:
            for number in range(4):
                customers.add(f"hang{number}")
                customers.publish(f"hang{number}", 10)
            async with working(customers):
                await until_async(lambda: customers.held.total() >= 10)
                await customers.deliver_healthy()  # in the spare slots
                assert customers.held.total() == 10

    asyncio.run(main())
