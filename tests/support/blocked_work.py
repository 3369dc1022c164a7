"""A ledger with a manual clock and a customer's endpoint, in which tests stage work that does not move."""

import contextlib
import sys
from types import ModuleType

from tests.support.cli_rig import receiver, run
from tests.support.console_rig import console_rig
from tests.support.endpoints_rig import KEY
from tests.support.failing_jobs import enqueue, wait
from tests.support.hangs import report_hang
from tests.support.reads_support import REFUSED

from redrive import Redrive
from redrive.domain.breaker import BreakerRules
from redrive.domain.limits import Rate
from redrive.domain.units import HOUR, MINUTE, SECOND
from redrive.ledger.lifecycle import turns
from redrive.ledger.lifecycle.worker_report import store_report
from redrive.operations.replays.pacing import Pacing
from redrive.operations.replays.preview import Selection
from redrive.webhooks.guard import AddressPolicy
from redrive.webhooks.settings import SigningSecret


class World:
    """Tenant acme's endpoint, and a registered worker with ten slots whose attempts the test decides."""

    options = ("--app", "blocked_shop:app")
    """The options with which a command finds the application."""

    def __init__(self, rig, app, url):
        self.rig, self.desk, self.app = rig, rig.desk, app
        self.endpoint = self.destination = app.endpoints("acme").create(url).id
        self.deliveries = []

    def wait(self, us):
        wait(self.rig, us)

    def publish(self, count, **options):
        for _ in range(count):
            event = self.app.publish("order.paid", {}, event_id=len(self.deliveries), tenant="acme", **options)
            self.deliveries += event.deliveries

    def advance_turns(self):
        self.app.ledger.transact_sync(turns.advance)

    def attempt(self, outcome, count):
        for _ in range(count):
            self.advance_turns()
            (lease,) = self.desk.reserve(1)
            self.wait(1_000)
            self.desk.end(lease, outcome)
        self.advance_turns()

    def start_replay(self, is_managed=True, **options):
        """Start a replay whose three webhooks are queued, and return its ID."""
        if not is_managed:
            self.app.endpoints("acme").update(self.endpoint, event_types=["other"])
            secrets = (SigningSecret("env:CRM_SECRET"),)
            self.destination = self.rig.destination("crm", secrets=secrets)
        self.publish(3, **options)
        self.desk.change("UPDATE @order_member SET blocks_when_dead = 0")  # so that all three can fail
        self.attempt(REFUSED, 3)
        self.desk.change("UPDATE @order_member SET blocks_when_dead = 1")
        rate = "30/s" if "sequence" in options else "4/s"  # a sequence is queued at once only within one burst
        plan = self.app.plans.create(
            Selection(deliveries=tuple(self.deliveries)),
            reason="fixed",
            pacing=Pacing(rate=Rate.parse(rate), canary=0),
        )
        self.app.releases.start(plan.id)
        self.step_replays()
        return plan.id

    def step_replays(self):
        for _ in range(3):
            self.wait(SECOND)
            for replay in self.app.releases.list_running():
                self.app.releases._step(replay.id)
        self.advance_turns()

    def hang(self, count, activity, **fields):
        """Start jobs, and report them with this activity a minute later."""
        enqueue(self.rig, count, **fields)
        leases = self.desk.reserve(count, lease_us=HOUR, routes=[("job", 1)])
        self.wait(MINUTE)
        report_hang(self.app, leases, activity)
        return leases

    def expire_secret(self, destination):
        statement = "UPDATE @destination SET settings = replace(settings, ?, ?) WHERE destination_id = ?"
        self.desk.change(statement, '"until":null', f'"until":{self.desk.now}', destination)

    def report(self, report):
        self.app.ledger.transact_sync(lambda tx, now: store_report(tx, now, self.desk.worker, report, BreakerRules()))

    def execute(self, arguments):
        """Run a printed command. The only additions make it end, and answer its question."""
        if "recover" in arguments and "--reason" in arguments:
            self.step_replays()
            self.rig.ids["fixed"] = self.destination
            self.rig.tested("fixed", "ada")  # without a terminal, a second replay needs evidence of a fix
            result = run(*arguments, "--yes")
            assert result.code == 0, result
            self.step_replays()
            return
        is_worker = "up" in arguments or ("worker" in arguments and {"interrupt", "list"}.isdisjoint(arguments))
        result = run(*arguments, *["--until-idle"] * is_worker)
        assert result.code == 0, result


@contextlib.contextmanager
def blocked_world(location, folder, monkeypatch):
    """Yield a :class:`World` whose endpoint is a local receiver. Commands run in ``folder``, on the same clock."""
    monkeypatch.chdir(folder)
    monkeypatch.setenv("REDRIVE_SECRET_KEY", KEY)
    monkeypatch.setenv("CRM_SECRET", "whsec_" + "Y3Jt" * 10)
    with console_rig(location) as rig, receiver() as hooks:
        policy = AddressPolicy.build(["127.0.0.0/8"], [443, hooks.port], allow_http=True)
        options = {"secret_keys": ["env:REDRIVE_SECRET_KEY"], "address_policy": policy, "clock": rig.desk.clock}
        with Redrive(rig.desk.url, environment="test", endpoint_address_policy=policy, **options) as app:
            app.handler("job")(lambda ctx, payload: None)
            monkeypatch.setitem(sys.modules, "blocked_shop", ModuleType("blocked_shop"))
            sys.modules["blocked_shop"].app = app
            yield World(rig, app, hooks.url("/hooks"))
