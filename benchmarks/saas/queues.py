"""One interface to redrive and its peers, so that each workload is written once. The workers are in ``workers/``."""

import asyncio
import json
import subprocess
import sys
from abc import ABC, abstractmethod
from collections.abc import Iterator, Sequence
from contextlib import AbstractContextManager, ExitStack, contextmanager
from functools import cached_property
from pathlib import Path
from typing import Any, Self

import psycopg
from tests.support.services.brokers import RabbitServer

from benchmarks.saas.application import application, sensitive_application
from benchmarks.saas.conditions import ASYNC_SLOTS, LOOKUP_S, SYNC_SLOTS
from benchmarks.saas.processes import TIMEOUT_S, Workers, run_workers
from benchmarks.saas.rig import Rig, batches
from benchmarks.saas.workers import WorkerOptions
from benchmarks.support.redis_server import VolatileRedis
from redrive import UNIQUE, JobSpec, Redrive
from redrive.domain.limits import Gate, GateKind
from redrive.domain.policy import JOBS

WORKERS = "benchmarks.saas.workers"
HISTORY = 2000
"""Finished jobs in each job ledger. redrive does not cache query plans while a ledger is nearly empty."""


class Queue(ABC):
    """An empty queue for one run. Producers and workers use ``url``; only setup and meters use ``local_url``."""

    concurrency = ASYNC_SLOTS
    sends_webhooks = False
    duration_factor = 0

    def __init__(self, rig: Rig, stack: ExitStack, handlers: int) -> None:
        self.rig, self.stack, self.handlers = rig, stack, handlers
        self.receiver_port = rig.receiver.port if self.sends_webhooks else 0
        self.local_url = self.create()
        self.url = rig.distant(self.local_url)

    @classmethod
    @contextmanager
    def open(cls, rig: Rig, handlers: int = 1) -> Iterator[Self]:
        with ExitStack() as stack:
            yield cls(rig, stack, handlers)

    @abstractmethod
    def create(self) -> str:
        """Create the queue's storage, and return its URL."""

    @abstractmethod
    def worker_command(self) -> Sequence[str]: ...

    @abstractmethod
    def enqueue(self, numbers: range, **options: Any) -> None:
        """Enqueue numbered jobs in one call, with options of the queue's own library."""

    def fill(self, numbers: range, **options: Any) -> None:
        """Enqueue a backlog."""
        for batch in batches(numbers):
            self.enqueue(batch, **options)

    def set_limit(self) -> None:  # noqa: B027
        """Limit the rate of a tenant without work, if the queue has tenants."""

    def handler(self, number: int) -> str:
        return f"job_{number % self.handlers}"

    def workers(self, *, processes: int = 1, jobs: int = 1, url: str = "") -> AbstractContextManager[Workers]:
        options = WorkerOptions(
            url=url or self.url,
            concurrency=self.concurrency,
            handlers=self.handlers,
            receiver_port=self.receiver_port,
            lookup_s=LOOKUP_S,
            duration_factor=self.duration_factor,
        )
        variables = {"SSL_CERT_FILE": str(self.rig.receiver.ca_file)} if self.sends_webhooks else {}
        return run_workers(self.worker_command(), options, processes=processes, jobs=jobs, **variables)

    def wait_for_jobs(self, workers: Workers, numbers: range) -> list[float]:
        """Wait until the jobs have run, and return their start times."""
        return workers.wait_for_jobs(numbers)


class PostgresQueue(Queue):
    """A queue in a database of its own."""

    template: str
    """The name of the database that ``install`` fills. A subclass that changes its contents needs another name."""
    unfinished_query: str

    @abstractmethod
    def install(self, url: str) -> None:
        """Fill the template from which each run's database is copied."""

    def create(self) -> str:
        template = self.rig.context.template(self.template, self.install)
        return self.stack.enter_context(self.rig.context.database(template))

    def connect(self) -> psycopg.Connection[Any]:
        """Open a connection for the application's transactions."""
        return self.stack.enter_context(psycopg.connect(self.url))

    @cached_property
    def admin(self) -> psycopg.Connection[Any]:
        return self.stack.enter_context(psycopg.connect(self.local_url, autocommit=True))

    def fill(self, numbers: range, **options: Any) -> None:
        super().fill(numbers, **options)
        self.admin.execute("ANALYZE")

    def wait_for_outcomes(self, workers: Workers) -> None:
        query = f"{self.unfinished_query} LIMIT 1".encode()
        workers.wait_for("every success to be recorded", lambda: not self.admin.execute(query).fetchone())

    def wait_for_jobs(self, workers: Workers, numbers: range) -> list[float]:
        starts = super().wait_for_jobs(workers, numbers)
        self.wait_for_outcomes(workers)
        return starts


class RedriveQueue(PostgresQueue):
    template = "redrive"
    unfinished_query = "SELECT 1 FROM redrive.delivery_state WHERE disposition <> 2"
    app_name = "app"

    @cached_property
    def app(self) -> Redrive:
        return self.stack.enter_context(application(self.url, self.receiver_port))

    def install(self, url: str) -> None:
        with application(url) as app, psycopg.connect(url, autocommit=True) as connection:
            app.init()
            self.enqueue_history(app)
            with self.workers(jobs=HISTORY, url=url) as workers:
                workers.wait_for("the history", lambda: not connection.execute(self.unfinished_query.encode()).rowcount)
                (process,) = workers.processes
                process.terminate()  # a killed worker would stay registered in every copy
                process.wait(TIMEOUT_S)

    def enqueue_history(self, app: Redrive) -> None:
        for batch in batches(range(HISTORY)):
            app.enqueue_many([self.spec(n) for n in batch], allow_unknown=True)

    def worker_command(self) -> Sequence[str]:
        return sys.executable, "-m", "redrive", "worker", "--app", f"{WORKERS}.redrive_app:{self.app_name}"

    def set_limit(self) -> None:
        self.app.limits.set(Gate(GateKind.TENANT, "idle"), rate="100/s")

    def spec(self, number: int, **options: Any) -> JobSpec:
        options = {"key": UNIQUE, "tenant": self.rig.scattered_tenant(number), "policy": JOBS, **options}
        return JobSpec(self.handler(number), {"n": number}, **options)

    def enqueue(self, numbers: range, connection: Any = None, **options: Any) -> None:
        self.app.enqueue_many([self.spec(n, **options) for n in numbers], connection=connection, allow_unknown=True)


class RedriveSyncQueue(RedriveQueue):
    app_name = "sync_app"


class RedriveSensitiveQueue(RedriveQueue):
    template = "redrive_sensitive"
    app_name = "sensitive_app"

    @cached_property
    def app(self) -> Redrive:
        return self.stack.enter_context(sensitive_application(self.url))

    def enqueue(self, numbers: range, connection: Any = None, **options: Any) -> None:
        super().enqueue(numbers, connection, sensitive=True, **options)


class RedrivePrefetchQueue(RedriveSyncQueue):
    def worker_command(self) -> Sequence[str]:
        return *super().worker_command(), "--prefetch"


class ProcrastinateQueue(PostgresQueue):
    template = "procrastinate"
    unfinished_query = "SELECT 1 FROM procrastinate_jobs WHERE status <> 'succeeded'"

    def _open_app(self, url: str) -> Any:
        from procrastinate import App, SyncPsycopgConnector

        return App(connector=SyncPsycopgConnector(conninfo=url)).open()

    @cached_property
    def app(self) -> Any:
        return self.stack.enter_context(self._open_app(self.url))

    def install(self, url: str) -> None:
        with self._open_app(url) as app:
            app.schema_manager.apply_schema()

    def worker_command(self) -> Sequence[str]:
        return sys.executable, "-m", f"{WORKERS}.procrastinate_worker"

    def enqueue(self, numbers: range, **options: Any) -> None:
        self.app.configure_task(self.handler(numbers[0]), **options).batch_defer(*({"n": n} for n in numbers))


class SerialProcrastinateQueue(ProcrastinateQueue):
    """For jobs that share a lock. With a free slot, the worker would wait for its next poll after each job."""

    concurrency = 1


class PollingProcrastinateQueue(ProcrastinateQueue):
    """Polls every 0.5 s instead of every 5 s, so that a missed notification does not prolong the run."""

    def worker_command(self) -> Sequence[str]:
        return *super().worker_command(), "0.5"


class PgQueuerQueue(PostgresQueue):
    template = "pgqueuer"
    unfinished_query = "SELECT 1 FROM pgqueuer"

    @cached_property
    def producer_connection(self) -> psycopg.Connection[Any]:
        return self.stack.enter_context(psycopg.connect(self.url, autocommit=True))

    def install(self, url: str) -> None:
        from pgqueuer.db import PsycopgDriver
        from pgqueuer.queries import Queries

        async def create_schema() -> None:
            async with await psycopg.AsyncConnection.connect(url, autocommit=True) as connection:
                await Queries(PsycopgDriver(connection)).install()

        asyncio.run(create_schema())

    def worker_command(self) -> Sequence[str]:
        return sys.executable, "-m", f"{WORKERS}.pgqueuer_worker"

    def enqueue(self, numbers: range, **options: Any) -> None:
        from pgqueuer.db import SyncPsycopgDriver
        from pgqueuer.queries import SyncQueries

        handlers, payloads = [self.handler(n) for n in numbers], [b"%d" % n for n in numbers]
        queries = SyncQueries(SyncPsycopgDriver(self.producer_connection))
        queries.enqueue(handlers, payloads, [0] * len(numbers), **options)


class DbosQueue(PostgresQueue):
    template = "dbos"
    unfinished_query = "SELECT 1 FROM dbos.workflow_status WHERE status <> 'SUCCESS'"
    concurrency = SYNC_SLOTS

    def install(self, url: str) -> None:
        subprocess.run([*self.worker_command(), url], check=True, timeout=TIMEOUT_S)

    def worker_command(self) -> Sequence[str]:
        return sys.executable, "-m", f"{WORKERS}.dbos_worker"

    def enqueue(self, numbers: range, **options: Any) -> None:
        from dbos import DBOSClient

        client = DBOSClient(system_database_url=self.local_url)
        try:
            for number in numbers:
                job = {"workflow_name": self.handler(number), "queue_partition_key": self.rig.scattered_tenant(number)}
                client.enqueue({"queue_name": "jobs", "app_version": "1", **job, **options}, number)
        finally:
            client.destroy()


class GraphileQueue(PostgresQueue):
    template = "graphile"
    unfinished_query = "SELECT 1 FROM graphile_worker.jobs"

    def install(self, url: str) -> None:
        subprocess.run([*self.worker_command(), url], check=True, timeout=TIMEOUT_S)

    def worker_command(self) -> Sequence[str]:
        script = Path(__file__).parent / "workers" / "graphile.mjs"
        return str(self.rig.node.program), str(script), str(self.rig.node.folder)

    def add_jobs(self, connection: psycopg.Connection[Any], jobs: list[dict[str, Any]]) -> None:
        connection.execute(
            "SELECT count(*) FROM graphile_worker.add_jobs("
            "ARRAY(SELECT json_populate_recordset(NULL::graphile_worker.job_spec, %s::json)))",
            [json.dumps(jobs)],
        )

    def enqueue(self, numbers: range, **options: Any) -> None:
        self.add_jobs(self.admin, [{"identifier": self.handler(n), "payload": {"n": n}, **options} for n in numbers])


class SerialGraphileQueue(GraphileQueue):
    """For jobs in one named queue. Has no local queue and polls every millisecond, because it waits for a poll."""

    concurrency = 1


class CeleryQueue(Queue):
    concurrency = SYNC_SLOTS
    options = ("--without-mingle", "--without-gossip")

    def create(self) -> str:
        return self.stack.enter_context(VolatileRedis()).url

    def worker_command(self) -> Sequence[str]:
        return sys.executable, "-m", "celery", "--app", f"{WORKERS}.celery_app", "worker", *self.options

    def enqueue(self, numbers: range, **options: Any) -> None:
        from celery import Celery

        with Celery(broker=self.local_url) as app:
            for number in numbers:
                app.send_task(self.handler(number), (number,), **options)


class CeleryRabbitQueue(CeleryQueue):
    """Celery on its default broker. On Redis, its one consumer makes three serial round trips for each task."""

    def create(self) -> str:
        return self.stack.enter_context(RabbitServer()).url


class DramatiqQueue(Queue):
    concurrency = SYNC_SLOTS
    threads = 8
    """Per process, which is its default."""

    def create(self) -> str:
        return self.stack.enter_context(VolatileRedis()).url

    def worker_command(self) -> Sequence[str]:
        processes = self.concurrency // self.threads
        options = f"--processes {processes} --threads {self.threads}".split()
        return sys.executable, "-m", "dramatiq", f"{WORKERS}.dramatiq_app", *options

    def enqueue(self, numbers: range, **options: Any) -> None:
        from dramatiq import Message
        from dramatiq.brokers.redis import RedisBroker

        broker = RedisBroker(url=self.local_url)
        for number in numbers:
            broker.enqueue(Message("default", self.handler(number), (number,), {}, options))
