"""Blockers and failure groups are the same for every kind of job. To cover another kind, add it to ``KINDS``."""

import io
import json
import shlex
import threading
import uuid
from collections.abc import Callable
from functools import partial
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import NamedTuple

from asgiref.sync import async_to_sync
from django.core.management import call_command
from django.tasks import task
from django.test import TransactionTestCase
from tests.support.hangs import report_hang
from vendored import outages, purge

from redrive import AddressPolicy, DestinationSettings, Policy
from redrive.contrib.django import app
from redrive.contrib.django.testing import DjangoSandbox
from redrive.domain.handlers import executor_of
from redrive.domain.limits import Gate, GateKind, Rate
from redrive.domain.ports import LaneDemand
from redrive.domain.units import HOUR
from redrive.operations.limits.scopes import scope_options
from redrive.runtime.backlog import pool_routes, worker_routes
from redrive.runtime.internals import AppInternals

successes = []


def work(name):
    if name in outages:
        raise OSError("storage is unavailable")
    successes.append(name)


@app.task(policy=Policy(max_attempts=2))
def native_retried() -> None:
    work("native_retried")


@app.task(policy=Policy(max_attempts=1))
def native_once() -> None:
    work("native_once")


@app.task
def native_neighbour() -> None:
    work("neighbour")


@task
def django_sync():
    work("django_sync")


@task
async def django_async():
    work("django_async")


@task(backend="retrying")
def django_retried():
    work("django_retried")


@task
def django_neighbour():
    work("neighbour")


class JobService(BaseHTTPRequestHandler):
    def do_POST(self):
        job = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        try:
            work(job["type"])
        except OSError:
            self.send_error(500)
        else:
            self.send_response(204)
            self.end_headers()

    def log_message(self, *arguments):
        pass


def start_job_service(test):
    server = test.enterContext(ThreadingHTTPServer(("127.0.0.1", 0), JobService))
    threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
    test.addCleanup(server.shutdown)
    app.address_policy = AddressPolicy.build(["127.0.0.0/8"], [server.server_port], allow_http=True)
    url = f"http://127.0.0.1:{server.server_port}/"
    app.destinations.add(
        "jobs", DestinationSettings(url, allow_http=True, policy=Policy(max_attempts=2)), internal=True
    )


def publish(event_type):
    app.publish(event_type, {}, event_id=uuid.uuid4().hex, destination="jobs")


class Kind(NamedTuple):
    """A job that fails while ``outages`` has the kind's name, and a healthy one that takes the same path."""

    handler: str
    enqueue: Callable[[], object]
    enqueue_neighbour: Callable[[], object]
    cause: str = "OSError at suites/work_kinds.py:"
    set_up: Callable[[TransactionTestCase], None] = lambda test: None


KINDS = {
    "native_retried": Kind(native_retried.name, native_retried.enqueue, native_neighbour.enqueue),
    "native_once": Kind(native_once.name, native_once.enqueue, native_neighbour.enqueue),
    "django_sync": Kind(django_sync.module_path, django_sync.enqueue, django_neighbour.enqueue),
    "django_async": Kind(django_async.module_path, django_async.enqueue, django_neighbour.enqueue),
    "django_retried": Kind(f"{django_retried.module_path}:retrying", django_retried.enqueue, django_neighbour.enqueue),
    "purge": Kind(purge.module_path, purge.enqueue, django_neighbour.enqueue, "OSError at vendored/__init__.py:"),
    "http": Kind("http/http", partial(publish, "http"), partial(publish, "neighbour"), "500", start_job_service),
}


class KindTests:
    name: str
    kind: Kind

    def setUp(self):
        outages.clear()
        successes.clear()
        self.box = self.enterContext(DjangoSandbox())
        self.kind.set_up(self)
        self.gate = Gate(GateKind.HANDLER, self.kind.handler)

    def blockers(self):
        """Return the blockers of a fleet with one idle worker, by code."""
        async_to_sync(app.ledger.register_worker)("worker", worker_routes(AppInternals(app)), (), 4, None, 0, ())
        return {blocker.code: blocker for blocker in app.insight.health().blockers}

    def execute(self, command, *options):
        call_command(*shlex.split(command), *options, stdout=io.StringIO())

    def unfinished(self):
        return [work for work in self.box.deliveries() if work.view.disposition != "delivered"]

    def test_failure_is_an_incident_until_the_same_work_succeeds_and_its_command_recovers_it(self):
        outages.add(self.name)
        for _ in range(6):
            self.kind.enqueue()
        self.box.drain(may_die=True)
        self.box.clock.advance("1m")
        self.kind.enqueue_neighbour()
        self.box.drain()
        (group,) = app.failures.list().groups
        assert (group.name, group.state, group.dead) == (self.kind.handler, "failing", 6)
        assert self.kind.cause in group.cause
        blocker = self.blockers()["failing"]
        assert (blocker.severity, blocker.name) == ("incident", self.kind.handler)

        outages.clear()
        self.kind.enqueue()
        self.box.drain()
        assert [group.state for group in app.failures.list().groups] == ["recovered"]
        self.execute(blocker.command, "--reason", "fixed", "--yes")
        self.box.drain()
        assert (self.unfinished(), app.failures.list().groups) == ([], ())

    def test_pause_stops_only_this_work(self):
        app.pause(**scope_options(self.gate), reason="test")
        self.kind.enqueue()
        self.kind.enqueue_neighbour()
        app.run(burst=True)
        blocker = self.blockers()["paused"]
        assert (blocker.name, blocker.waiting.count, successes) == (self.kind.handler, 1, ["neighbour"])
        self.execute(blocker.command)
        self.box.drain()
        assert self.unfinished() == []

    def test_limit_slows_only_this_work(self):
        app.limits.set(self.gate, rate=Rate.parse("1/d"))
        for _ in range(3):
            self.kind.enqueue()
            self.kind.enqueue_neighbour()
        app.run(burst=True)
        self.box.clock.advance("6m")
        blocker = self.blockers()["rate"]
        assert (blocker.name, blocker.waiting.count, successes.count("neighbour")) == (self.kind.handler, 2, 3)

    def test_hang_is_named_and_its_command_stops_only_this_work(self):
        self.kind.enqueue()
        self.kind.enqueue()
        worker = async_to_sync(app.ledger.register_worker)("hung", worker_routes(AppInternals(app)), (), 4, None, 0, ())
        pools = pool_routes(AppInternals(app))
        pools.learn(pools.read_waiting())
        claimed = async_to_sync(app.ledger.claim)(worker, pools.routes, LaneDemand(2), HOUR)
        self.box.clock.advance("1m")
        report_hang(app, claimed.leases, worker=worker)
        blocker = self.blockers()["hanging"]
        assert (blocker.severity, blocker.name) == ("incident", self.kind.handler)
        self.execute(blocker.command)
        self.kind.enqueue_neighbour()
        app.run(burst=True)
        assert (successes, "hanging" in self.blockers()) == (["neighbour"], False)

    def test_work_that_no_worker_has_loaded_is_named(self):
        self.kind.enqueue()
        routes = [route for route in worker_routes(AppInternals(app)) if route[0] != executor_of(self.kind.handler)]
        async_to_sync(app.ledger.register_worker)("older", routes, (), 4, None, 0, ())
        (blocker,) = app.insight.health().blockers
        assert (blocker.code, blocker.scope, blocker.name) == ("unserved", "handler", self.kind.handler)


for name, kind in KINDS.items():
    globals()[f"Test_{name}"] = type(f"Test_{name}", (KindTests, TransactionTestCase), {"name": name, "kind": kind})
