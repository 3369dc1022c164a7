"""Console test fixtures: a ledger, destinations with simulated responses, and signed-in users."""

from __future__ import annotations

import contextlib
import json
import tomllib
from collections.abc import Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from ipaddress import ip_network
from pathlib import Path
from typing import Any

from starlette.testclient import TestClient
from tests.acceptance.cleanup_rig import DUE, POLICY, Shop
from tests.acceptance.cli_rig import Receiver
from tests.acceptance.test_cleanup_policies import LINES
from tests.contract.reads_support import BUSY, OK, REFUSED, UNSURE, Desk

from redrive import AddressPolicy, Policy, Redrive
from redrive.console import Console
from redrive.domain.actor import Role
from redrive.domain.outcome import Category, Outcome, OutcomeKind
from redrive.domain.units import HOUR, SECOND
from redrive.ledger.tables.audit import append_audit
from redrive.webhooks.settings import DestinationSettings

UNAUTHORISED = Outcome(OutcomeKind.RETRYABLE, Category.CREDENTIAL_REFUSED, status=401)
INVALID = Outcome(OutcomeKind.PERMANENT, Category.HTTP_4XX, status=422)
__all__ = ["BUSY", "HOUR", "INVALID", "OK", "REFUSED", "SECOND", "UNAUTHORISED", "UNSURE", "Night", "night"]
OWN = {"sec-fetch-site": "same-origin"}


class Night:
    """One ledger, its application, and a clock that only the test moves."""

    def __init__(self, place: Path | str, **recovery: Any) -> None:
        self.desk = Desk(place)
        self.app = Redrive(
            self.desk.url, environment="test", clock=self.desk.clock, recovery={"approve_over": 10, **recovery}
        )
        self.ids: dict[str, str] = {}
        self.events = 0

    def destination(self, name: str, tenant: str = "acme", **settings: Any) -> str:
        """Register a destination and return its ID."""
        chosen = {"policy": Policy(max_attempts=1, max_age=24 * HOUR), **settings}
        described = DestinationSettings("https://example.com/hooks", **chosen)
        made = self.app.destinations.add(name, described, tenant=tenant)
        self.ids[name] = made.destination_id
        return made.destination_id

    def reach(self, name: str, far: Receiver) -> None:
        """Point a destination at a local receiver, so that test events can reach it."""
        allowed = frozenset({443, far.port})
        self.app.address_policy = AddressPolicy((ip_network("127.0.0.0/8"),), allowed, allow_http=True)
        there = self.app.destinations.get(self.ids[name]).settings
        self.app.destinations.update(self.ids[name], replace(there, url=far.url(f"/{name}"), allow_http=True))

    def publish(self, count: int = 1, tenant: str = "acme", event_type: str = "lease.paid") -> list[str]:
        """Publish events to a tenant's destinations and return the delivery IDs."""
        found = []
        for _ in range(count):
            self.events += 1
            made = self.app.publish(event_type, {"n": self.events}, event_id=f"E-{self.events}", tenant=tenant)
            found += made.deliveries
        return found

    def to(self, *names: str) -> list[str]:
        """Publish one event and return the IDs of its deliveries to the named destinations."""
        found = {self.app.operations.show(one).destination: one for one in self.publish()}
        return [found[self.ids[name]] for name in names]

    def work(self, answers: Outcome | Mapping[str, Outcome] = OK, took: int = 40_000) -> int:
        """Attempt all due deliveries and return the count. ``answers`` is one outcome, or one per destination."""
        named = {one: name for name, one in self.ids.items()}
        desk, done = self.desk, 0
        desk.change("UPDATE @worker SET seen_at = ?", desk.now)
        while leases := desk.reserve(500):
            desk.pass_time(took)
            ends = [
                (lease, answers.get(named.get(lease.destination, ""), OK) if isinstance(answers, Mapping) else answers)
                for lease in leases
            ]
            closings = [desk.closing(lease, outcome) for lease, outcome in ends]
            with ThreadPoolExecutor(1) as aside:  # a test that drives a browser has an event loop in its own thread
                aside.submit(desk.end_all, closings).result()
            done += len(leases)
        return done

    def tested(self, name: str, actor: str) -> None:
        """Record a successful destination test without sending a request."""
        told = json.dumps({"ok": True, "status": 204, "duration_us": 96_000})
        self.app.ledger.transact_sync(
            lambda tx, now: append_audit(tx, now, actor, "destination.tested", self.ids[name], None, None, told),
            "operator",
        )

    def release(self, answers: Outcome | Mapping[str, Outcome] = OK) -> None:
        """Run every active replay until it stops, with the given outcomes."""
        for _ in range(500):
            live = self.app.releases.list_running()
            if not live:
                return
            for view in live:
                self.app.releases.step(view.id)
            self.work(answers)
            self.desk.pass_time(SECOND)

    def token(self, name: str, role: Role = Role.ADMIN, tenants: list[str] | None = None, **limits: list[str]) -> str:
        """Create a token and return its secret."""
        return self.app.tokens.create(name, role, tenants=tenants, **limits)[0]

    def browser(
        self, name: str = "ops", role: Role = Role.ADMIN, tenants: list[str] | None = None, **limits: list[str]
    ) -> TestClient:
        """Return a signed-in client that follows redirects."""
        client = TestClient(Console(self.app), headers=OWN)
        answer = client.post("/sign-in", data={"token": self.token(name, role, tenants, **limits)})
        assert answer.status_code == 200, answer.text
        return client


@contextlib.contextmanager
def night(place: Path | str, **recovery: Any) -> Iterator[Night]:
    """Yield a :class:`Night` and close it afterwards."""
    made = Night(place, **recovery)
    try:
        yield made
    finally:
        made.app.close()
        made.desk.close()


@contextlib.contextmanager
def swept(folder: Path) -> Iterator[Redrive]:
    """Yield an application after a sweep in which one tenant failed and another had a legal hold."""
    shop = Shop(f"sqlite:///{folder}/shop.db", folder)
    shop.do(*LINES)
    shop.refuse_notes_with_lines()
    stuck = shop.add("northgate", 200, 3)[0]
    shop.place("oakfield", shop.add("oakfield", 200, 3)[0])
    shop.do(f"INSERT INTO note_line (id, note_id) VALUES (1, {stuck})")
    daily = {"notes": {"cron": "0 2 * * *", "handler": "sweep", "payload": {"policy": "notes"}}}
    with Redrive(shop.url, environment="test", cleanup=tomllib.loads(POLICY)["cleanup"], schedules=daily) as app:
        app.init()
        app.sweeps.install()
        app.sweeps.run("notes", DUE)
        with ThreadPoolExecutor(1) as aside:  # a test that drives a browser has an event loop in its own thread
            aside.submit(app.run, burst=True).result()
        yield app
    shop.engine.dispose()
