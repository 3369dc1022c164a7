"""Work for each background duty, left in a ledger while no worker runs."""

import contextlib
import secrets
from collections.abc import Callable
from functools import partial
from typing import NamedTuple

from tests.support.cli_rig import receiver
from tests.support.fleet_support import claim_count, execute, register_worker
from tests.support.policies import full_policy
from tests.support.repairs import delete_wakeup_records
from tests.support.swept_support import HOLDS, POLICY, Swept

from redrive import AddressPolicy, JobSpec, Permanent, Redrive, WorkerSettings
from redrive.domain.breaker import BreakerRules
from redrive.domain.policy import JOBS
from redrive.domain.units import MINUTE
from redrive.domain.values import duration_us
from redrive.domain.worker_report import DestinationTally, WorkerReport
from redrive.health.failures import snapshot
from redrive.ledger.lifecycle.worker_report import store_report
from redrive.ledger.stats.duties import DutyKind
from redrive.operations.erasure.engine import TenantEraser
from redrive.operations.replays.preview import Selection
from redrive.testing import Clock, Sandbox
from redrive.webhooks.service_options import parse_services
from redrive.webhooks.settings import DestinationSettings
from redrive.worker.heartbeat import Heartbeat
from redrive.worker.pool_routes import PoolRoutes


class Scene:
    """An application on a manual clock. The test moves the clock one more second before its worker starts."""

    def __init__(self, url, request, *, is_sandboxed):
        self.url, self.request, self.is_sandboxed = url, request, is_sandboxed
        self.clock, self.stack = Clock(), contextlib.ExitStack()
        self.monkeypatch = request.getfixturevalue("monkeypatch")
        self.is_broken = False

    def open(self, configure=lambda app: None, **options):
        worker = WorkerSettings(slots=4, solo_children=0)
        self.app = app = self.stack.enter_context(Redrive(self.url, clock=self.clock, worker=worker, **options))

        @app.handler("job")
        async def job(context, payload):
            if self.is_broken:
                raise Permanent("broken")

        app.handler("next")(lambda context, payload: None)
        configure(app)
        if self.is_sandboxed:
            self.sandbox = self.stack.enter_context(Sandbox(app, clock=self.clock))
        else:
            app.init()
        return app

    def listen(self):
        hooks = self.stack.enter_context(receiver())
        self.app.address_policy = AddressPolicy.build(["127.0.0.0/8"], [hooks.port], allow_http=True)
        self.app.endpoint_address_policy = self.app.address_policy
        return hooks

    def pass_time(self, duration):
        """Let all but the last second of ``duration`` pass."""
        self.clock.advance_to(self.clock() + duration_us(duration) - 1_000_000)

    def count(self, rows):
        """Count ``rows``: a table name and an optional condition."""
        return execute(self.app.url, f"SELECT count(*) FROM {{s}}{rows}")[0][0]

    def has(self, rows):
        return lambda: self.count(rows) > 0

    def dead_letters(self, count):
        self.is_broken = True
        for key in range(count):
            self.app.enqueue("job", key=key)
        self.app.run(burst=True)
        self.is_broken = False


def pools(scene):
    scene.open().enqueue("job", key=1, pool="mail")
    learned, learn = [], PoolRoutes.learn

    def record(routes, waiting):
        has_changed = learn(routes, waiting)
        learned.extend(name for name, _ in routes.routes if "mail" in name)
        return has_changed

    scene.monkeypatch.setattr(PoolRoutes, "learn", record)
    return lambda: bool(learned)


def turns(scene):
    scene.open().enqueue("job", key=1, sequence="order")
    return scene.has("delivery_state WHERE hold = 0 OR fence > 0")  # returning it unstarted blocks it again


def repairs(scene):
    scene.request.applymarker("repairs")
    scene.open().enqueue("job", key=1, sequence="order")
    delete_wakeup_records(scene.app.ledger)
    return scene.has("delivery_state WHERE hold = 0 OR fence > 0")


def schedules(scene):
    app = scene.open(lambda app: app.schedule("hourly", every="1h")(lambda context, payload: None))
    app.run(burst=True)
    scene.clock.advance_to(app.schedules.list()[0].next_at - 1_000_000)
    return scene.has("delivery")


def tenant_schedules(scene):
    schedule = scene.open().tenant_schedules.set("hourly", tenant="acme", handler="job", every="1h")
    scene.clock.advance_to(schedule.next_at - 1_000_000)
    return scene.has("delivery")


def batches(scene):
    app = scene.open()
    app.batch([JobSpec("job", key=1)], on_complete=JobSpec("next"))
    app.cancel(app.operations.search().items[0].id, reason="unwanted")
    return scene.has("delivery WHERE handler = 'next'")


def imports(scene):
    import boto3

    endpoint, name = scene.request.getfixturevalue("sqs_url"), secrets.token_hex(6)
    with contextlib.closing(boto3.client("sqs", endpoint_url=endpoint)) as client:
        client.create_queue(QueueName=name)
        client.send_message(QueueUrl=client.create_queue(QueueName=f"{name}-dead")["QueueUrl"], MessageBody="order")
    scene.open(
        queues={"orders": {"kind": "sqs", "url": endpoint, "queue": name, "dead": f"{name}-dead", "import": True}}
    )
    return scene.has("dead_letter")


def silent_tasks(scene):
    from celery import Celery

    from redrive.brokers.dead_letters.results import store_results
    from redrive.contrib.celery import capture
    from redrive.contrib.celery.letters import to_dead_letter
    from redrive.contrib.celery.reports import TaskFailure, TaskRoute

    celery = scene.stack.enter_context(Celery(broker="memory://", set_as_current=False))
    app = scene.open(lambda app: capture(celery, app, name="tasks", idempotent=True, watch=600))
    headers, route = {"task": "charge", "id": "task-1"}, TaskRoute("celery", "", "celery")
    evidence = (route, "KeyError", None, "", None, "shop", scene.clock(), 0)
    failure = TaskFailure("charge", "task-1", headers, {}, "application/json", b"[[], {}, {}]", None, *evidence)
    queue = app.queues["tasks"]
    letter = to_dead_letter(failure, queue, None)
    app.ledger.transact_sync(partial(store_results, ledger=app.ledger, queue=queue, results=[letter]))
    app.plans.create(Selection(), reason="fixed", start=True, attended=True)
    app.run(burst=True)
    celery.control.purge()  # the broker loses the task
    app.run(burst=True)
    scene.pass_time("601s")
    return scene.has("dead_letter WHERE state = 'open'")


def archives(scene):
    folder = scene.request.getfixturevalue("tmp_path")
    swept = Swept.at(f"sqlite:///{folder}/shop.db", folder)
    scene.stack.callback(swept.engine.dispose)
    swept.make()
    swept.do("INSERT INTO note (id, tenant, at) VALUES (1, 'acme', '2020-01-01')")
    app = scene.open(cleanup={"notes": {"database": swept.url, **POLICY, "holds": HOLDS, "archive": "30d"}})
    app.sweeps.install()
    app.sweeps.run("notes")
    app.run(burst=True)
    swept.do("UPDATE redrive_archive SET expires_at = 1, erase_at = 1")
    return lambda: swept.count("redrive_archive_part") == 0


def replays(scene):
    app = scene.open()
    scene.dead_letters(1)
    app.plans.create(Selection(), reason="fixed", start=True)
    return scene.has("dead_letter WHERE state = 'redriven'")


def _lose_a_lease(scene):
    app, routes = scene.open(), [("job", 1)]
    app.enqueue("job", key=1, policy=full_policy(max_attempts=1))
    assert claim_count(app, register_worker(app, *routes), routes, 1) == 1
    scene.monkeypatch.setattr(Heartbeat, "loss_cutoff", lambda heartbeat, now: now)  # no grace period in real time
    scene.pass_time("1h")


def reaping(scene):
    _lose_a_lease(scene)
    return scene.has("dead_letter")


def statistics(scene):
    _lose_a_lease(scene)  # the only attempts that a relay counts
    return scene.has("work_counter")


def breakers(scene):
    app = scene.open()
    app.enqueue("unserved", key=1, destination="crm", policy=JOBS, allow_unknown=True)
    report = WorkerReport(destinations=[DestinationTally("crm", 0, 50, None, scene.clock(), failed_types=["job"])])
    for _ in range(2):
        scene.pass_time("5s")
        app.ledger.transact_sync(lambda tx, now: store_report(tx, now, 1, report, BreakerRules(open_us=10 * MINUTE)))
    return scene.has("gate WHERE breaker = 1 AND probe_seq IS NOT NULL")


def disabling(scene):
    app, hooks = scene.open(), scene.listen()
    app.destinations.add("crm", DestinationSettings(hooks.url("/crm"), ("order.*",), allow_http=True))
    hooks.answers["/crm"] = 410
    for event_id in range(2):
        app.publish("order.paid", {}, event_id=event_id)
        app.run(burst=True)
    scene.pass_time("61m")
    return scene.has("gate_event WHERE what = 'probed'")


def endpoints(scene):
    app = scene.open(secret_keys=["any text of 32 characters or more"], endpoint_template={"notify": "next"})
    hooks = scene.listen()
    app.endpoints("acme").create(hooks.url("/acme"))
    app.run(burst=True)
    execute(app.url, "UPDATE {s}managed_endpoint SET last_notice = 'failing'")  # it has just recovered
    return scene.has("delivery WHERE handler = 'next'")


def holds(scene):
    app, hooks = scene.open(), scene.listen()
    app.destinations.add("crm", DestinationSettings(hooks.url("/crm"), allow_http=True))
    app.destinations.disable("crm", reason="maintenance")
    app.publish("order.paid", {}, event_id=1)
    execute(app.url, "UPDATE {s}destination SET enabled = 1")  # as after a crash while it was being enabled
    return scene.has("delivery_state WHERE hold = 0")


def limits(scene):
    scene.open().pause(tenant="acme", as_is=True, reason="maintenance", duration="1h")
    scene.pass_time("1h")
    return scene.has("pause WHERE swept_at IS NOT NULL")


def failures(scene):
    scene.open()
    scene.dead_letters(3)
    scene.monkeypatch.setattr(snapshot, "LIVE_LIMITS", snapshot.LIVE_LIMITS._replace(failed=2))
    return scene.has("failure_snapshot")


def alerts(scene):
    notices = []
    app = scene.open(lambda app: app.handler("page")(lambda context, notice: notices.append(notice)), alerts="page")
    scene.is_broken = True
    for key in range(2):
        app.enqueue("job", key=key, sequence="order", on_dead="block")
    app.run(burst=True)
    scene.pass_time("30s")
    return lambda: bool(notices)


def retention(scene):
    app = scene.open(retention={"delivered": "1d"})
    app.enqueue("job", key=1)
    app.run(burst=True)
    scene.pass_time("2d")
    return lambda: scene.count("delivery") == 0


def deployment(scene):
    scene.open()
    return scene.has("worker WHERE deployment IS NOT NULL")


def erasures(scene):
    app = scene.open()
    app.enqueue("job", key=1, tenant="acme", delay="1d")
    TenantEraser(app.ledger).start("acme", actor="ann", reason="account closed")
    scene.pass_time("10s")
    return scene.has("tenant_erasure WHERE finished_at IS NOT NULL")


def sensitive(scene):
    app = scene.open(secret_keys="k" * 32)
    app.task(name="issue", sensitive=True)(lambda: "token").enqueue()
    app.run(burst=True)
    scene.pass_time("1h")
    return scene.has("job_result WHERE value IS NULL")


def services(scene):
    app = scene.open()
    app._services = parse_services(
        {"jobs": {"url": "http://127.0.0.1/", "secret": "env:SECRET", "job_types": "jobs.**"}}
    )
    scene.monkeypatch.setattr("redrive.runtime.runner._apply_services", lambda services: None)
    return scene.has("destination")


class Case(NamedTuple):
    arrange: Callable
    """Leaves work for the duty, and returns a function that tells whether it has been done."""
    starts_worker: bool
    """Whether an autoscaler must start a worker for that work."""
    not_in: tuple[str, ...] = ("child",)
    """The modes in which the duty does not run."""


CASES = {
    DutyKind.POOLS: Case(pools, True, ()),
    DutyKind.TURNS: Case(turns, True),
    DutyKind.SCHEDULES: Case(schedules, True),
    DutyKind.TENANT_SCHEDULES: Case(tenant_schedules, True),
    DutyKind.BATCHES: Case(batches, True),
    DutyKind.IMPORTS: Case(imports, False, ("child", "sandbox")),
    DutyKind.SILENT_TASKS: Case(silent_tasks, True),
    DutyKind.ARCHIVES: Case(archives, False, ("child", "relay")),
    DutyKind.REPLAYS: Case(replays, True),
    DutyKind.REAPING: Case(reaping, True, ()),
    DutyKind.STATISTICS: Case(statistics, True, ()),
    DutyKind.BREAKERS: Case(breakers, False),
    DutyKind.DISABLING: Case(disabling, True),
    DutyKind.ENDPOINTS: Case(endpoints, False),
    DutyKind.SERVICES: Case(services, False),
    DutyKind.HOLDS: Case(holds, False),
    DutyKind.LIMITS: Case(limits, False),
    DutyKind.FAILURES: Case(failures, False),
    DutyKind.ALERTS: Case(alerts, True, ("child", "sandbox")),
    DutyKind.ERASURES: Case(erasures, True, ("child", "relay")),
    DutyKind.SENSITIVE: Case(sensitive, True),
    DutyKind.DEPLOYMENT: Case(deployment, False),
    DutyKind.RETENTION: Case(retention, False, ("child", "sandbox")),
    DutyKind.REPAIRS: Case(repairs, False),
}
