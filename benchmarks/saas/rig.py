"""The equipment of the production traffic benchmark: databases, worker processes, the receiver and arrivals."""

from __future__ import annotations

import mmap
import random
import re
import subprocess
import sys
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field
from functools import cached_property
from ipaddress import IPv4Address
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple

import psycopg
from psycopg import sql

from benchmarks.support.common import SECRET, SECRET_NAME, Sink
from benchmarks.support.worker_command import environment, start_times

if TYPE_CHECKING:
    from tests.support.services.postgres import PostgresServer

    from redrive import Redrive

TENANTS = 10_000
RATE = 100
"""Single arrivals per second."""
FIRST_ADDRESS = IPv4Address("127.1.0.1")
START_LIMIT_S = 60
POLL_S = 0.02
DAY_US = 86_400_000_000
WORKER_STARTS = "worker-starts"
REDRIVE_WORKER = (sys.executable, "-m", "redrive", "worker", "--app", "benchmarks.saas.app:app")


class RunFailed(RuntimeError):
    """A run produced no figures."""


def application(url: str, port: int = 0, *, stored_secrets: bool = False) -> Redrive:
    """Return an application with default settings, except that it may send webhooks to ``port`` on loopback."""
    from redrive import Redrive
    from redrive.webhooks.guard import AddressPolicy

    app = Redrive(url, address_policy=AddressPolicy.build(["127.0.0.0/8"], [port], True) if port else None)
    if stored_secrets:
        app.configure_webhooks(secret_keys=[f"env:{SECRET_NAME}"])
    return app


def tenant_name(number: int) -> str:
    return f"tenant-{number}"


def announce_start() -> None:
    """Record, in a worker process, that the application is imported. Timing begins here."""
    with Path(WORKER_STARTS).open("a") as file:
        file.write(f"{time.monotonic()}\n")


def arrivals(count: int) -> Iterator[int]:
    """Yield ``count`` numbers at random (Poisson) times, ``RATE`` per second. A slow consumer does not shift them."""
    generator, due_at = random.Random(1), time.monotonic()
    for number in range(count):
        due_at += generator.expovariate(RATE)
        time.sleep(max(0.0, due_at - time.monotonic()))
        yield number


class Receiver(Sink):
    """The customers' endpoints. Each has its own loopback address, so no two can share a connection."""

    _HEADER, _FIELDS, _CAPACITY = 2, 3, 200_000  # as struct log in sink.c

    def __init__(self, folder: Path) -> None:
        path = folder / "arrivals"
        path.write_bytes(bytes(8 * (self._HEADER + self._FIELDS * self._CAPACITY)))
        with path.open("rb+") as file:
            self._log = memoryview(mmap.mmap(file.fileno(), 0)).cast("Q")
        self.reset()
        super().__init__(folder, path)

    def url(self, endpoint: int) -> str:
        return f"http://{FIRST_ADDRESS + endpoint}:{self.port}/hooks"

    def reset(self, hang_every: int = 0) -> None:
        """Forget all requests, and make one endpoint in ``hang_every`` hang. With 0, none hangs."""
        self._log[0], self._log[1] = 0, hang_every
        self._records_read = 0
        self._received_at: dict[tuple[int, int], float] = {}

    def hangs(self, endpoint: int) -> bool:
        return self._log[1] != 0 and int(FIRST_ADDRESS + endpoint) % self._log[1] == 0

    def received(self) -> list[float]:
        """Return when each distinct signed message first reached a healthy endpoint, in order."""
        count, hang_every = self._log[0], self._log[1]
        for record in range(self._records_read, count):
            offset = self._HEADER + self._FIELDS * record
            monotonic_ns, address, message = self._log[offset : offset + self._FIELDS]
            if not hang_every or address % hang_every:
                self._received_at.setdefault((address, message), monotonic_ns / 1e9)
        self._records_read = count
        return list(self._received_at.values())


@dataclass
class Workers:
    """Running worker processes."""

    processes: list[subprocess.Popen[bytes]]
    folder: Path
    job_starts: memoryview[float]
    """When job ``n`` started, as recorded by its handler, or 0."""

    @property
    def pids(self) -> list[int]:
        return [process.pid for process in self.processes]

    def start_times(self) -> list[float]:
        return [float(line) for line in (self.folder / WORKER_STARTS).read_text().split()]

    def peak_memory_mb(self) -> float:
        statuses = (Path(f"/proc/{pid}/status").read_text() for pid in self.pids)
        return sum(int(re.findall(r"VmHWM:\s*(\d+)", status)[0]) for status in statuses) * 1024 / 1e6

    def wait(self, condition: Callable[[], object], limit_s: float) -> bool:
        """Return whether ``condition`` became true within ``limit_s``. Raises ``RunFailed`` if a worker exits."""
        deadline = time.monotonic() + limit_s
        while not condition():
            if any(process.poll() is not None for process in self.processes):
                raise RunFailed(f"a worker exited: {(self.folder / 'worker.log').read_text()[-2000:]}")
            if time.monotonic() > deadline:
                return False
            time.sleep(POLL_S)
        return True

    def wait_for_jobs(self, numbers: range, limit_s: float) -> None:
        """Wait until the handler of each job has started. Raises ``RunFailed`` after ``limit_s``."""
        starts = self.job_starts[numbers.start : numbers.stop]
        if not self.wait(lambda: all(reversed(starts)), limit_s):
            raise RunFailed(f"cut off after {limit_s:g} s: {sum(map(bool, starts)):,} of {len(numbers):,} jobs ran")


@dataclass
class Rig:
    """One PostgreSQL server and one receiver, shared by all runs. ``scale`` multiplies every count."""

    server: PostgresServer
    folder: Path
    stack: ExitStack
    scale: float
    limit_s: float
    templates: set[str] = field(default_factory=set)

    def scaled(self, count: int) -> int:
        return max(20, round(count * self.scale))

    @property
    def tenants(self) -> int:
        return self.scaled(TENANTS)

    def scattered_tenant(self, number: int) -> str:
        """Return the tenant of arrival ``number``. Consecutive arrivals are far apart in every index."""
        return tenant_name(number * 7919 % self.tenants)

    @cached_property
    def receiver(self) -> Receiver:
        receiver = Receiver(self.folder)
        self.stack.callback(receiver.stop)
        return receiver

    def template(self, name: str, fill: Callable[[str], None], parent: str | None = None) -> str:
        """Return ``name``. The first call creates that database as a copy of ``parent``, and fills it."""
        if name not in self.templates:
            self.server.drop_database(name)
            fill(self.server.url(self.server.create_database(name, parent)))
            with self.server.connect(name) as conn:
                conn.execute("VACUUM (ANALYZE)")
            self.templates.add(name)
        return name

    @contextmanager
    def database(self, template: str | None = None) -> Iterator[str]:
        """Yield the URL of a new database, which is dropped afterwards."""
        name = self.server.create_database(template=template)
        try:
            yield self.server.url(name)
        finally:
            self.server.drop_database(name)

    @contextmanager
    def workers(
        self, command: Sequence[str], url: str, *, processes: int = 1, jobs: int = 1, **variables: str
    ) -> Iterator[Workers]:
        """Start workers that can record ``jobs`` jobs, and kill them when the block ends."""
        (self.folder / WORKER_STARTS).write_text("")
        workers = Workers([], self.folder, start_times(self.folder, jobs))
        env = environment(BENCH_URL=url, **{SECRET_NAME: SECRET}, **variables)
        try:
            with (self.folder / "worker.log").open("wb") as log:
                for _ in range(processes):
                    workers.processes.append(
                        subprocess.Popen(command, cwd=self.folder, env=env, stdout=log, stderr=log)
                    )
            if not workers.wait(lambda: len(workers.start_times()) == processes, START_LIMIT_S):
                raise RunFailed(f"cut off: the workers did not start within {START_LIMIT_S} s")
            yield workers
        finally:
            for process in workers.processes:
                process.kill()
                process.wait()

    def ledger(self) -> str:
        """Return the name of the template that holds an empty ledger."""

        def create(url: str) -> None:
            with application(url) as app:
                app.init()

        return self.template("ledger", create)


class TableSize(NamedTuple):
    rows: int
    bytes: int
    """Including indexes."""


def table_sizes(url: str, vacuum: str = "VACUUM") -> dict[str, TableSize]:
    """Vacuum the database, and return the size of each of the ledger's tables."""
    with psycopg.connect(url, autocommit=True) as conn:
        conn.execute(vacuum.encode())
        tables = conn.execute(
            "SELECT relname, reltuples::bigint, pg_total_relation_size(oid) FROM pg_class"
            " WHERE relnamespace = 'redrive'::regnamespace AND relkind = 'r'"
        )
        return {name: TableSize(rows, size) for name, rows, size in tables}


def bytes_per_delivery(before: dict[str, TableSize], after: dict[str, TableSize], count: int) -> float:
    """Return the growth per delivery of the tables that gained at least one row per 100 deliveries.

    The other tables hold a few rows per worker or per run. Their first pages are a fixed cost.
    """
    grown = [name for name in after if after[name].rows - before[name].rows >= count / 100]
    return sum(after[name].bytes - before[name].bytes for name in grown) / count


def wait_for_outcomes(url: str, workers: Workers, limit_s: float) -> None:
    """Wait until the ledger has recorded every delivery as successful."""
    with psycopg.connect(url, autocommit=True) as conn:
        query = "SELECT 1 FROM redrive.delivery_state WHERE disposition <> 2 LIMIT 1"
        if not workers.wait(lambda: conn.execute(query).fetchone() is None, limit_s):
            raise RunFailed(f"cut off after {limit_s:g} s: the ledger has not recorded every success")


def purge(url: str, days_ahead: int) -> None:
    """Apply a retention period of one day, with the ledger's clock moved ahead."""
    from redrive import RetentionRules

    with psycopg.connect(url, autocommit=True) as conn:
        database, now_us = sql.Identifier(conn.info.dbname), time.time_ns() // 1000 + days_ahead * DAY_US
        conn.execute(sql.SQL("ALTER DATABASE {} SET redrive.now = {}").format(database, str(now_us)))
        with application(url) as app:
            app.operations.purge(RetentionRules(delivered=DAY_US), actor="benchmark")
        conn.execute(sql.SQL("ALTER DATABASE {} RESET redrive.now").format(database))
        # Workers delete old per-minute statistics themselves, but none runs while the clock is ahead.
        conn.execute("DELETE FROM redrive.tenant_minute")
        if conn.execute("SELECT 1 FROM redrive.delivery LIMIT 1").fetchone():
            raise RunFailed("the purge did not delete every finished delivery")
