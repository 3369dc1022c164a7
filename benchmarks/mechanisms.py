"""Compare the database, Redis, RabbitMQ and SQS mechanisms on a PostgreSQL ledger, and print Markdown tables.

Every server is a private instance on this machine, and SQS is the moto emulator. Needs Linux.
"""

from __future__ import annotations

import argparse
import asyncio
import contextlib
import logging
import multiprocessing
import os
import statistics
import sys
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from postgres_server import benchmark_server
from tests.support.mechanism_rig import new_queue
from tests.support.services.brokers import AWS_ENVIRONMENT, BrokerServer, MotoServer, RabbitServer, RedisServer
from tests.support.services.postgres import PostgresServer

from redrive import UNIQUE, Context, JobSpec, Redrive, WorkerSettings
from redrive.runtime.ticket_worker import IDLE_S, STANDBY_S

SERVERS = {"database": contextlib.nullcontext, "redis": RedisServer, "rabbitmq": RabbitServer, "sqs": MotoServer}
FORKS = multiprocessing.get_context("forkserver")
DRAINED = 30_000
CLAIMS = "8 workers at 10 jobs/s: claims per delivery"
CONNECTIONS = "32 idle workers: database connections, mean"
DRAIN = f"2 workers drain {DRAINED:,} jobs: jobs/s"
RATIO = "Drain rate relative to the database mechanism"
TARGETS = {CLAIMS: "at most 1.2", CONNECTIONS: "at most 6", RATIO: "at least 0.9"}
Figures = dict[str, float]


def application(url: str, mechanism: str, slots: int = 100) -> Redrive:
    app = Redrive(url, mechanism=mechanism, worker=WorkerSettings(slots=slots, solo_children=0))

    @app.handler("job")
    async def job(ctx: Context, seconds: float) -> None:
        if seconds:
            await asyncio.sleep(seconds)

    return app


def work(url: str, mechanism: str, slots: int, claims: Any, cores: list[int] | None) -> None:
    """Run a worker that counts its claims and its empty claims in the shared array ``claims``."""
    logging.disable(logging.ERROR)  # the outage is intended
    if cores:
        os.sched_setaffinity(0, cores)
    with application(url, mechanism, slots) as app:
        claim = app.ledger.claim

        async def counted(*arguments: Any, **options: Any) -> Any:
            claimed = await claim(*arguments, **options)
            with claims.get_lock():
                claims[0] += 1
                claims[1] += not claimed.leases
            return claimed

        app.ledger.claim = counted
        app.run()


class Deployment(contextlib.ExitStack):
    """A new ledger and ticket queue, with worker processes that stop at the end of the ``with`` block."""

    def __init__(self, postgres: PostgresServer, kind: str, broker: BrokerServer | None) -> None:
        super().__init__()
        self.admin = self.enter_context(postgres.connect())
        self.callback(self.admin.execute, "DROP SCHEMA redrive CASCADE")
        self.broker = broker
        self.url = postgres.url(application_name="worker")
        self.mechanism = kind if broker is None else new_queue(kind, broker.url)
        self.producer = self.enter_context(application(postgres.url(), "database"))
        self.producer.init()
        self.claims = FORKS.Array("q", 2)
        self.workers: list[Any] = []

    def start(self, count: int, slots: int = 100, cores: list[int] | None = None) -> None:
        for _ in range(count):
            arguments = (self.url, self.mechanism, slots, self.claims, cores)
            worker = FORKS.Process(target=work, args=arguments, daemon=True)
            worker.start()
            self.workers.append(worker)
            self.callback(worker.join)
        for worker in self.workers:
            self.callback(worker.terminate)
        self.wait_for("SELECT count(*) = %s FROM redrive.worker", count)

    def value(self, query: str, *params: object) -> Any:
        return self.admin.execute(query, params).fetchone()[0]

    def wait_for(self, query: str, *params: object) -> None:
        for _ in ticks(1200, 0.25):
            if self.value(query, *params):
                return
        raise TimeoutError(query)

    def finish(self) -> None:
        self.wait_for("SELECT NOT EXISTS (SELECT FROM redrive.delivery_state WHERE disposition <= 1)")

    def trickle(self, tenant: str, count: int) -> None:
        """Enqueue ``count`` jobs at 10 a second and wait for them."""
        for _ in ticks(count, 0.1):
            self.producer.enqueue("job", 0, key=UNIQUE, tenant=tenant)
        self.finish()

    def wait_ms(self, tenant: str, quantile: float) -> float:
        """Return a quantile of the time from enqueue to lease."""
        return self.value(
            "SELECT percentile_cont(%s) WITHIN GROUP (ORDER BY a.started_at - d.first_queued_at) / 1000"
            " FROM redrive.delivery d JOIN redrive.attempt a USING (seq) WHERE d.tenant = %s",
            quantile,
            tenant,
        )

    def cpu_s(self) -> float:
        """Return the CPU time that the workers have used."""
        stats = [Path(f"/proc/{worker.pid}/stat").read_text().rpartition(")")[2].split() for worker in self.workers]
        return sum(int(fields[11]) + int(fields[12]) for fields in stats) / os.sysconf("SC_CLK_TCK")


def ticks(count: int, every_s: float) -> Iterator[None]:
    started_at = time.monotonic()
    for number in range(1, count + 1):
        yield
        time.sleep(max(0.0, started_at + number * every_s - time.monotonic()))


def idle(fleet: Deployment) -> Figures:
    """Measure idle workers. On a broker, cover a whole period of heartbeats and applications for the relay role."""
    fleet.start(32)
    time.sleep(IDLE_S + 1)
    seconds = 10 if fleet.broker is None else int(STANDBY_S)
    cpu_s = fleet.cpu_s()
    query = "SELECT count(*) FROM pg_stat_activity WHERE application_name = 'worker'"
    connections = [fleet.value(query) for _ in ticks(seconds * 10, 0.1)]
    return {
        CONNECTIONS: statistics.mean(connections),
        "32 idle workers: database connections, peak": max(connections),
        "32 idle workers: worker CPU, % of one core": 100 * (fleet.cpu_s() - cpu_s) / seconds,
    }


def drain(fleet: Deployment) -> Figures:
    for _ in range(DRAINED // 1000):
        fleet.producer.enqueue_many([JobSpec("job", 0, key=UNIQUE)] * 1000)
    fleet.admin.execute("ANALYZE")
    fleet.start(2)
    fleet.finish()
    return {DRAIN: DRAINED * 1e6 / fleet.value("SELECT max(ended_at) - min(started_at) FROM redrive.attempt")}


def traffic(fleet: Deployment) -> Figures:
    """Measure light traffic, a burst, and light traffic after killing the broker."""
    fleet.start(8, slots=16)
    fleet.trickle("warm-up", 16)
    count, cpu_s = 100, fleet.cpu_s()
    fleet.claims[:] = [0, 0]
    fleet.trickle("steady", count)
    figures = {
        CLAIMS: fleet.claims[0] / count,
        "Lease contention at 10 jobs/s: empty claims, %": 100 * fleet.claims[1] / fleet.claims[0],
        "Worker time at 10 jobs/s: CPU ms per delivery": 1000 * (fleet.cpu_s() - cpu_s) / count,
        "Pickup latency at 10 jobs/s: median, ms": fleet.wait_ms("steady", 0.5),
        "Pickup latency at 10 jobs/s: p95, ms": fleet.wait_ms("steady", 0.95),
    }
    fleet.producer.enqueue_many([JobSpec("job", 0.1, key=UNIQUE, tenant="burst")] * 1000)
    fleet.finish()
    figures["Queue age after a burst of 1,000 jobs of 100 ms: maximum, ms"] = fleet.wait_ms("burst", 1.0)
    if fleet.broker is not None:
        fleet.broker.kill()
        fleet.trickle("outage", 20)
        figures["Broker killed: median pickup latency, ms"] = fleet.wait_ms("outage", 0.5)
        figures["Broker killed: maximum pickup latency, ms"] = fleet.wait_ms("outage", 1.0)
    return figures


def print_tables(results: dict[str, Figures]) -> None:
    def cells(name: str) -> list[str]:
        values = [figures.get(name) for figures in results.values()]
        return ["-" if value is None else f"{value:,.0f}" if value >= 100 else f"{value:.3g}" for value in values]

    def table(head: list[str], lines: list[list[str]]) -> None:
        print(*(f"| {' | '.join(line)} |" for line in [head, ["---"] * len(head), *lines]), "", sep="\n")

    untargeted = dict.fromkeys(name for figures in results.values() for name in figures if name not in TARGETS)
    table(["Measure", *results, "Target on a broker"], [[name, *cells(name), goal] for name, goal in TARGETS.items()])
    table(["Measure", *results], [[name, *cells(name)] for name in untargeted])


def main() -> None:
    scenarios = {"idle": idle, "drain": drain, "traffic": traffic}  # traffic is last because it kills the broker
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--mechanisms", nargs="+", choices=SERVERS, default=list(SERVERS))
    parser.add_argument("--scenarios", nargs="+", choices=scenarios, default=list(scenarios))
    options = parser.parse_args()
    os.environ.update(AWS_ENVIRONMENT)
    adapters = [f"redrive.queues.{kind}" for kind in SERVERS]
    FORKS.set_forkserver_preload(
        [
            "tests.support.mechanism_rig",
            "tests.support.services.postgres",
            "redrive.ledger.postgres.ledger",
            "uvloop",
            *adapters,
        ]
    )
    results: dict[str, Figures] = {kind: {} for kind in options.mechanisms}
    with (
        tempfile.TemporaryDirectory(prefix="redrive-bench-") as folder,
        benchmark_server(Path(folder), {"max_connections": "300"}) as postgres,
    ):
        for kind, figures in results.items():
            with SERVERS[kind]() as broker:
                for name in filter(options.scenarios.__contains__, scenarios):
                    with Deployment(postgres, kind, broker) as fleet:
                        measured = scenarios[name](fleet)
                    figures.update(measured)
                    print(f"{kind}, {name}:", *(f"{value:.4g}" for value in measured.values()), file=sys.stderr)
    if baseline := results.get("database", {}).get(DRAIN):
        for figures in results.values():
            figures[RATIO] = figures[DRAIN] / baseline
    print_tables(results)


if __name__ == "__main__":
    main()
