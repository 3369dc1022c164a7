"""Runs the Django project on each queue, against a server that requires TLS and a password."""

import json
import secrets
import subprocess
import sys
from contextlib import AbstractContextManager
from dataclasses import dataclass
from functools import cached_property, partial
from typing import Any
from urllib.parse import urlsplit

import psycopg
from psycopg import sql
from tests.support.services.brokers import RabbitServer
from tests.support.services.process import chown_to_service_user

from benchmarks.results import medians
from benchmarks.saas.certificates import write_certificates
from benchmarks.saas.conditions import ROUND_TRIP_S, SYNC_SLOTS
from benchmarks.saas.processes import TIMEOUT_S, Workers, run_workers
from benchmarks.saas.queues import CeleryQueue, ProcrastinateQueue, RedriveQueue
from benchmarks.saas.workers import WorkerOptions
from benchmarks.scenario import Context, Figures, RunFailed
from benchmarks.support.delay_proxy import delayed
from benchmarks.support.measure import Meter
from benchmarks.support.worker_command import environment
from benchmarks.tasks_backend.project import Deployment

PROJECT = "benchmarks.tasks_backend.project"
ROLE = "shop"
WARM_UP = 0.25
"""The share of a backlog that runs before the measurement begins."""
REQUESTS = 40


@dataclass(frozen=True, slots=True)
class DjangoQueue:
    """How a queue runs ``SYNC_SLOTS`` jobs at a time."""

    command: str
    processes: int = 1
    unfinished_query: str = ""
    """Empty if the jobs are in a broker."""


_REDRIVE = DjangoQueue("django redrive worker", unfinished_query=RedriveQueue.unfinished_query)
QUEUES = {
    "redrive": _REDRIVE,
    "native": _REDRIVE,
    "celery": DjangoQueue(
        f"celery --app {PROJECT}.tasks worker --concurrency {SYNC_SLOTS} {' '.join(CeleryQueue.options)}"
    ),
    # A worker fetches one job at a time, so several are faster than one.
    "procrastinate": DjangoQueue(
        f"django procrastinate worker --concurrency {SYNC_SLOTS // 4}",
        processes=4,
        unfinished_query=ProcrastinateQueue.unfinished_query,
    ),
    "tasks_db": DjangoQueue(
        "django db_worker --no-startup-delay --verbosity 0",
        processes=SYNC_SLOTS,
        unfinished_query="SELECT 1 FROM django_tasks_database_dbtaskresult WHERE status <> 'SUCCESSFUL'",
    ),
}


class DjangoRig:
    """The servers that the runs share. The project connects as a role that is not a superuser."""

    def __init__(self, context: Context) -> None:
        self.context, server = context, context.server
        identity_file = server.home / "identity.pem"
        write_certificates("localhost", ca_file=server.home / "ca.pem", identity_file=identity_file)
        identity_file.chmod(0o600)
        chown_to_service_user(identity_file)
        server.set("ssl_cert_file", str(identity_file))
        server.set("ssl_key_file", str(identity_file))
        server.set("ssl", "on")
        with server.connect() as admin:
            admin.execute(f"CREATE ROLE {ROLE} LOGIN")
        self._password = secrets.token_hex()
        server.require_password(ROLE, self._password)
        self._distant_port = context.stack.enter_context(delayed(server.port, ROUND_TRIP_S))

    @cached_property
    def _broker_url(self) -> str:
        broker = self.context.stack.enter_context(RabbitServer())
        return broker.url_format.format(self.context.stack.enter_context(delayed(broker.port, ROUND_TRIP_S)))

    def deployment(self, queue: str, url: str, *, is_persistent: bool = False, is_distant: bool = True) -> Deployment:
        """Configure the project for the database that the superuser reaches at ``url``."""
        address = f"127.0.0.1:{self._distant_port if is_distant else self.context.server.port}{urlsplit(url).path}"
        return Deployment(
            queue=queue,
            url=f"postgresql://{ROLE}:{self._password}@{address}?sslmode=require&channel_binding=require",  # SCRAM only
            is_persistent=is_persistent,
            broker_url=self._broker_url if queue == "celery" else "",
        )

    def template(self, queue: str) -> str:
        """Return the name of a database with the project's empty tables."""

        def migrate(url: str) -> None:
            with psycopg.connect(url, autocommit=True) as admin:
                names = map(sql.Identifier, (admin.info.dbname, ROLE))
                admin.execute(sql.SQL("ALTER DATABASE {} OWNER TO {}").format(*names))
            _run_producer(self.deployment(queue, url, is_distant=False), "migrate")

        return self.context.template(queue, migrate)

    def fill(self, queue: str, task: str, jobs: int, url: str) -> None:
        _run_producer(self.deployment(queue, url, is_distant=False), "fill", task, jobs)


def _run_producer(deployment: Deployment, *arguments: object) -> Any:
    command = [sys.executable, "-m", f"{PROJECT}.producer", *map(str, arguments)]
    return json.loads(subprocess.check_output(command, env=environment(**deployment.variables()), timeout=TIMEOUT_S))


def _run_workers(deployment: Deployment, jobs: int) -> AbstractContextManager[Workers]:
    queue = QUEUES[deployment.queue]
    command = [sys.executable, "-m", f"{PROJECT}.worker", str(queue.processes), *queue.command.split()]
    options = WorkerOptions(deployment.url, SYNC_SLOTS, handlers=1, receiver_port=0, lookup_s=0, duration_factor=0)
    return run_workers(command, options, processes=queue.processes, jobs=jobs, **deployment.variables())


def _wait_for_no_rows(workers: Workers, admin: psycopg.Connection[Any], description: str, query: str) -> None:
    workers.wait_for(description, lambda: not admin.execute(f"{query} LIMIT 1".encode()).rowcount)


def drain(rig: DjangoRig, queue: str, task: str, count: int, *, is_persistent: bool = False) -> Figures:
    """Run a backlog, and check that every job succeeded. Unlike the rate, the costs include the workers' startup."""
    jobs, unfinished_query = rig.context.scaled(count), QUEUES[queue].unfinished_query
    template, fill = rig.template(queue), partial(rig.fill, queue, task, jobs)
    if unfinished_query:
        template = rig.context.template(f"{queue}_{task}_{jobs}", fill, parent=template)
    with rig.context.database(template) as url, psycopg.connect(url, autocommit=True) as admin, Meter(url) as meter:
        if not unfinished_query:
            fill(url)
        meter.start()
        with _run_workers(rig.deployment(queue, url, is_persistent=is_persistent), jobs) as workers:
            starts = sorted(workers.wait_for_jobs(range(jobs)))[round(jobs * WARM_UP) :]
            if unfinished_query:
                _wait_for_no_rows(workers, admin, "every success to be recorded", unfinished_query)
            if task == "charge":
                query = "SELECT 1 FROM project_order WHERE charges <> 1"
                _wait_for_no_rows(workers, admin, "every order to be charged once", query)
            costs = meter.stop().per_item(jobs)
        ((sessions,),) = admin.execute("SELECT sessions FROM pg_stat_database WHERE datname = current_database()")
    return {
        "rate": (len(starts) - 1) / (starts[-1] - starts[0]),
        "statements": costs["statements"],
        "server_cpu_us": costs["server_cpu_us"],
        "connections": sessions / jobs,
    }


def noop_tasks(rig: DjangoRig, count: int) -> Figures:
    """Drain no-op jobs of both of redrive's APIs, so that a run has the difference in their statements."""
    django, native = (drain(rig, queue, "noop", count) for queue in ("redrive", "native"))
    return {**django, "native_rate": native["rate"], "extra_statements": django["statements"] - native["statements"]}


def enqueue_on_new_connections(rig: DjangoRig, queue: str) -> Figures:
    """Return the median server CPU of a request that connects, saves a row and enqueues, and of its enqueue alone."""
    jobs = rig.context.scaled(REQUESTS)
    with rig.context.database(rig.template(queue)) as url, psycopg.connect(url, autocommit=True) as admin:
        costs = _run_producer(rig.deployment(queue, url), "serve_requests", "noop", jobs)
        if (stored := admin.execute(QUEUES[queue].unfinished_query.encode()).rowcount) != jobs:
            raise RunFailed(f"{jobs} requests stored {stored} jobs")
    return medians(costs)
