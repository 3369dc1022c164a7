"""Real incidents at default settings reach a receiver, and the notice's command clears them."""

import contextlib
import shlex
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
from tests.alerts.rig import SECRET_PATH, create_app, received, survey_after
from tests.support.cli_rig import command, environment, receiver
from tests.support.engine_support import loopback_policy
from tests.support.services import python
from tests.support.waiting import until

from redrive import DestinationSettings, JobSpec, Redrive, WorkerSettings
from redrive.domain.policy import JOBS
from redrive.health.failures import snapshot
from redrive.testing import Clock
from redrive.webhooks.settings import SigningSecret

pytestmark = pytest.mark.full
TIMEOUT_S = 120
APPLICATION = """
import pathlib, threading, time, redrive

app = redrive.Redrive({url!r}, address_policy=redrive.AddressPolicy.build(["127.0.0.0/8"], [{port}], True))

@app.handler("hang")
def hang(context, payload):
    if not pathlib.Path("fixed").exists():
        threading.Event().wait()

@app.handler("step")
def step(context, payload):
    if not pathlib.Path("fixed").exists():
        raise redrive.Permanent("broken")

@app.handler("work")
def work(context, seconds):
    time.sleep(seconds)
"""


class Project:
    """An application with its own ledger, receiver and worker process."""

    def __init__(self, folder, stack):
        folder.mkdir()
        self.folder, self.stack, self.hooks = folder, stack, stack.enter_context(receiver())
        url = f"sqlite:///{folder}/shop.db"
        (folder / "shop.py").write_text(APPLICATION.format(url=url, port=self.hooks.port))
        (folder / "redrive.toml").write_text(f'alerts = "{self.hooks.url(SECRET_PATH)}"\n')
        self.app = stack.enter_context(Redrive(url, address_policy=loopback_policy(self.hooks.port)))
        self.app.init()
        self.start("worker", "--app", "shop:app", "--pool", "default")

    def start(self, *arguments):
        with (self.folder / "output.log").open("a") as log:
            process = python.Popen(command(*arguments), cwd=self.folder, env=environment(), stdout=log, stderr=log)
        self.stack.enter_context(process)
        self.stack.callback(process.kill)

    def enqueue(self, handler, count, payload=0, **options):
        specs = [JobSpec(handler, payload, key, "acme", policy=JOBS, **options) for key in range(count)]
        self.app.enqueue_many(specs, allow_unknown=True)

    def expire_secret(self):
        secrets = (SigningSecret("env:OLD_SECRET", until=time.time_ns() // 1000),)
        self.app.destinations.add("crm", DestinationSettings(self.hooks.url("/crm"), secrets=secrets, allow_http=True))
        self.app.publish("order.paid", {}, event_id=1)

    def problems(self):
        return {blocker.code for blocker in self.app.insight.health().problems}

    def is_drained(self):
        return not self.app.ledger.peek_sync(
            lambda tx: tx.rows("SELECT 1 FROM delivery_state WHERE disposition <= 1 LIMIT 1")
        )


INCIDENTS = {
    "hanging": lambda project: project.enqueue("hang", 40),
    "sequence_stopped": lambda project: project.enqueue("step", 5, sequence="order", on_dead="block"),
    "unserved": lambda project: project.enqueue("work", 5, pool="reports"),
    "secrets_expired": Project.expire_secret,
}
HEALTHY = {
    "burst": lambda project: project.enqueue("work", 4000, 0.5),
    "long_job": lambda project: project.enqueue("work", 1, 130),
}


def run_scenario(name, project):
    until(lambda: project.app.operations.status().workers)
    started_at = time.monotonic()
    (INCIDENTS | HEALTHY)[name](project)
    if name in HEALTHY:
        until(project.is_drained, 2 * TIMEOUT_S)
        return f"{name}: finished after {time.monotonic() - started_at:.0f} s"
    [opened] = until(lambda: received(project.hooks), TIMEOUT_S)
    opened_at = time.monotonic()
    (project.folder / "fixed").touch()
    confirmation = ["--yes"] if name == "sequence_stopped" else []  # a terminal would prompt for it
    project.start(*shlex.split(opened["command"])[1:], *confirmation)
    if name == "hanging":  # the command also paused the tenant, which keeps the alert open
        until(lambda: project.problems() & {"hanging", "paused"} == {"paused"}, TIMEOUT_S)
        project.start("--app", "shop:app", "resume", "--tenant", "acme", "--reason", "fixed")
    until(lambda: received(project.hooks)[1:], TIMEOUT_S)
    times = f"opened after {opened_at - started_at:.0f} s, resolved {time.monotonic() - opened_at:.0f} s later"
    until(project.is_drained, TIMEOUT_S)
    return f"{name}: {times}, by {opened['command']}"


@pytest.mark.promise("alerts-delivered")
def test_incidents_are_reported_within_two_minutes_and_healthy_work_is_not(tmp_path):
    with contextlib.ExitStack() as stack:
        projects = {name: Project(tmp_path / name, stack) for name in INCIDENTS | HEALTHY}
        with ThreadPoolExecutor(len(projects)) as threads:
            results = [threads.submit(run_scenario, name, project) for name, project in projects.items()]
    print(*(result.exception() or result.result() for result in results), sep="\n")
    for result, (name, project) in zip(results, projects.items(), strict=True):
        notices = [(notice["code"], notice["status"]) for notice in received(project.hooks)]
        expected = [(name, "opened"), (name, "resolved")] if name in INCIDENTS else []
        assert notices == expected, (project.folder / "output.log").read_text()
        result.result()


@pytest.mark.promise("alerts-bounded")
@pytest.mark.parametrize("url", ["sqlite"], indirect=True)
def test_ten_thousand_failing_endpoints_give_one_alert(url, monkeypatch):
    monkeypatch.setattr(snapshot, "_DUTY_CYCLE", 1)  # otherwise, the machine's speed decides when failures are counted
    clock, tenants = Clock(), [f"customer-{number}" for number in range(10_000)]
    options = {"secret_keys": ["any text of 32 characters or more"], "worker": WorkerSettings(slots=20)}
    with receiver() as hooks, create_app(url, clock, alerts=hooks.url(SECRET_PATH), **options) as app:
        app.init()
        app.endpoint_address_policy, hooks.answers["/hook"] = loopback_policy(hooks.port), 500
        for tenant in tenants:
            app.endpoints(tenant).create(hooks.url("/hook"))
            app.publish("order.paid", {}, event_id=1, tenant=tenant)
        for _ in range(4):
            app.run(burst=True)
            clock.advance(40)
        clock.advance("2m")
        for _ in range(2):
            app.run(burst=True)
            clock.advance(40)
        [opened] = received(hooks)
        assert opened["code"] == "surge"
        hooks.answers.clear()
        clock.advance("1h")
        app.run(burst=True)
        survey_after(app, clock, *["5m"] * 8)
        assert [notice["status"] for notice in received(hooks)] == ["opened", "resolved"]
