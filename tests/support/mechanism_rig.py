"""Ticket queues, and workers that run in threads of the test process."""

import asyncio
import contextlib
import secrets
import time
from collections.abc import Awaitable, Callable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from typing import Any, NamedTuple

import pytest
from tests.support.waiting import until

from redrive import Context, Policy, Redrive, Retry, WorkerSettings
from redrive.runtime.dedicated_relay import relay
from redrive.runtime.internals import AppInternals
from redrive.worker.queues.broker import TicketBroker

BROKERS = ("redis", "rabbitmq", "sqs")


def new_queue(kind: str, server_url: str, name: str | None = None) -> str:
    """Return the mechanism URL of an unused queue on a test server."""
    name = name or f"tickets-{secrets.token_hex(6)}"
    if kind != "sqs":
        return f"{server_url}?queue={name}"
    import boto3

    with contextlib.closing(boto3.client("sqs", endpoint_url=server_url)) as client:
        client.create_queue(QueueName=name)
    return f"{server_url}/123456789012/{name}"


def on_queue(mechanism: str, action: Callable[[TicketBroker], Awaitable[Any]]) -> Any:
    """Run ``action`` on a new connection to the ticket queue."""

    async def run() -> Any:
        async with contextlib.AsyncExitStack() as stack:
            broker = TicketBroker(mechanism, "development")
            stack.push_async_callback(broker.close)
            return await action(broker)

    return asyncio.run(run())


async def wipe(broker: TicketBroker) -> None:
    """Remove the waiting tickets."""
    for _ in range(await broker.depth()):
        await broker.take(0)


def rows(app: Redrive, query: str) -> list[Any]:
    """Run a query in which ``@`` precedes each table name."""
    if app.url.startswith("sqlite"):
        return app.ledger.read_sync(lambda tx: tx.rows(query.replace("@", "")))
    import psycopg

    with psycopg.connect(app.url) as connection:
        return connection.execute(query.replace("@", "redrive.")).fetchall()


class Attempt(NamedTuple):
    name: str
    worker: Redrive
    at: float


class Fleet:
    """Workers with separate ledger connections. Their handler records its attempts, and can fail or block."""

    def __init__(self, url: str, mechanism: str) -> None:
        self.url, self.mechanism = url, mechanism
        self.attempts: list[Attempt] = []
        self.is_blocking = True
        self.producer = self.app()
        self.producer.init()

    def app(self, mechanism: str | None = None, slots: int = 4, **options: Any) -> Redrive:
        settings = WorkerSettings(slots=slots, solo_children=0, spare_slots=0)
        app = Redrive(self.url, mechanism=mechanism or self.mechanism, worker=settings, **options)

        @app.handler("job", policy=Policy(max_attempts=3, base="1ms", cap="2ms"))
        async def job(ctx: Context, name: str) -> None:
            self.attempts.append(Attempt(name, app, time.time()))
            if name.startswith("fail"):
                raise Retry
            while name.startswith("block") and self.is_blocking:
                await asyncio.sleep(0.02)

        return app

    def enqueue(self, name: str, count: int = 1, **options: Any) -> None:
        for _ in range(count):
            self.producer.enqueue("job", name, key=secrets.token_hex(8), **options)

    def started(self, name: str) -> list[Attempt]:
        return [attempt for attempt in self.attempts if attempt.name == name]

    def finish(self) -> None:
        """Unblock the handlers, wait for every delivery to end, and verify the ledger."""
        self.is_blocking = False
        until(lambda: not asyncio.run(self.producer.ledger.outstanding([("job", 1)])))
        assert self.producer.operations.verify().ok

    def has_relay(self) -> bool:
        return bool(rows(self.producer, "SELECT job FROM @maintenance WHERE job LIKE 'relay %'"))

    @contextlib.contextmanager
    def running(self, app: Redrive | None = None, *, as_relay: bool = False) -> Iterator[Callable[[], object]]:
        """Run a worker or a dedicated relay. Yields a function that starts its shutdown early."""
        app = app or self.app()
        stopper: Future[Callable[[], object]] = Future()

        async def main() -> None:
            loop, stop = asyncio.get_running_loop(), asyncio.Event()
            stopper.set_result(lambda: stop.is_set() or loop.is_closed() or loop.call_soon_threadsafe(stop.set))
            await (relay(AppInternals(app), stop) if as_relay else app.work(stop=stop))

        before = rows(self.producer, "SELECT count(*) FROM @worker")
        with app, ThreadPoolExecutor(1) as thread:
            worker_future = thread.submit(asyncio.run, main())
            try:
                until(lambda: worker_future.done() or rows(self.producer, "SELECT count(*) FROM @worker") > before)
                yield stopper.result()
            finally:
                stopper.result()()
                worker_future.result()


@pytest.fixture(params=["database", *BROKERS])
def mechanism(request: pytest.FixtureRequest) -> str:
    kind: str = request.param
    return kind if kind == "database" else new_queue(kind, request.getfixturevalue(f"{kind}_url"))
