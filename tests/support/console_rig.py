"""Console test fixtures: a ledger, destinations with simulated responses, and signed-in users."""

import contextlib
import json
import tomllib
from collections.abc import Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from ipaddress import ip_network
from pathlib import Path
from typing import Any
from unittest import mock

from starlette.testclient import TestClient
from tests.support.cleanup_rig import DUE, LINES, POLICY, Shop
from tests.support.cli_rig import Receiver
from tests.support.policies import full_policy
from tests.support.reads_support import BUSY, OK, REFUSED, UNSURE, LedgerHarness

from redrive import AddressPolicy, Redrive
from redrive.console import Console
from redrive.console.background_queries import BackgroundQueries, BackgroundQuery
from redrive.domain.actor import Role
from redrive.domain.histogram import build_histogram
from redrive.domain.outcome import Category, Outcome, OutcomeKind
from redrive.domain.selectors import without_none
from redrive.domain.units import HOUR, MINUTE, SECOND
from redrive.ledger.tables.audit import append_audit
from redrive.webhooks.settings import DestinationSettings

UNAUTHORISED = Outcome(OutcomeKind.RETRYABLE, Category.CREDENTIAL_REFUSED, status=401)
INVALID = Outcome(OutcomeKind.PERMANENT, Category.HTTP_4XX, status=422)
__all__ = ["BUSY", "HOUR", "INVALID", "OK", "REFUSED", "SECOND", "UNAUTHORISED", "UNSURE", "ConsoleRig", "console_rig"]
SAME_ORIGIN = {"sec-fetch-site": "same-origin"}


class ConsoleRig:
    """One ledger, its application, and a clock that only the test moves."""

    def __init__(self, location: Path | str, **recovery: Any) -> None:
        self.desk = LedgerHarness(location)
        self.app = Redrive(
            self.desk.url, environment="test", clock=self.desk.clock, recovery={"approve_over": 10, **recovery}
        )
        self.ids: dict[str, str] = {}
        self.events = 0

    def destination(self, name: str, tenant: str = "acme", **settings: Any) -> str:
        """Register a destination and return its ID."""
        options = {"policy": full_policy(max_attempts=1, max_age=24 * HOUR), **settings}
        destination_settings = DestinationSettings("https://example.com/hooks", **options)
        destination = self.app.destinations.add(name, destination_settings, tenant=tenant)
        self.ids[name] = destination.destination_id
        return destination.destination_id

    def reach(self, name: str, receiver: Receiver) -> None:
        """Point a destination at a local receiver, so that test events can reach it."""
        ports = frozenset({443, receiver.port})
        self.app.address_policy = AddressPolicy((ip_network("127.0.0.0/8"),), ports, allow_http=True)
        settings = self.app.destinations.get(self.ids[name]).settings
        self.app.destinations.update(self.ids[name], replace(settings, url=receiver.url(f"/{name}"), allow_http=True))

    def publish(self, count: int = 1, tenant: str = "acme", event_type: str = "lease.paid") -> list[str]:
        """Publish events to a tenant's destinations and return the delivery IDs."""
        delivery_ids = []
        for _ in range(count):
            self.events += 1
            publication = self.app.publish(event_type, {"n": self.events}, event_id=f"E-{self.events}", tenant=tenant)
            delivery_ids += publication.deliveries
        return delivery_ids

    def to(self, *names: str) -> list[str]:
        """Publish one event and return the IDs of its deliveries to the named destinations."""
        by_destination = {
            self.app.operations.show(delivery_id).destination: delivery_id for delivery_id in self.publish()
        }
        return [by_destination[self.ids[name]] for name in names]

    def work(
        self,
        answers: Outcome | Mapping[str, Outcome] = OK,
        took: int = 40_000,
        handlers: Sequence[str] = ("job", "webhook"),
    ) -> int:
        """Attempt all due deliveries and return the count. ``answers`` is one outcome, or one per destination."""
        names = {destination_id: name for name, destination_id in self.ids.items()}
        desk, count = self.desk, 0
        desk.change("UPDATE @worker SET seen_at = ?", desk.now)
        while leases := desk.reserve(500, routes=[(handler, 1) for handler in handlers]):
            desk.pass_time(took)
            outcomes = [
                (lease, answers.get(names.get(lease.destination, ""), OK) if isinstance(answers, Mapping) else answers)
                for lease in leases
            ]
            closings = [desk.closing(lease, outcome) for lease, outcome in outcomes]
            with ThreadPoolExecutor(1) as executor:  # a test that drives a browser has an event loop in its own thread
                executor.submit(desk.end_all, closings).result()
            count += len(leases)
        return count

    def record_attempts(self, handler: str, minutes: Sequence[tuple[int, int]]) -> None:
        """Store a handler's statistics: the (succeeded, failed) attempts of each recent minute, oldest first."""
        start_at = self.desk.now - self.desk.now % MINUTE - (len(minutes) - 1) * MINUTE
        for index, (succeeded, failed) in enumerate(minutes):
            count = succeeded + failed
            histogram, categories = build_histogram([40_000] * count), {"handler_error": failed} if failed else {}
            self.desk.change(
                "INSERT INTO @handler_period VALUES (1, ?, ?, 0, ?, ?, ?, ?, ?, ?)",
                *(start_at + index * MINUTE, handler, succeeded, failed, count, 40_000 * count),
                *map(json.dumps, (histogram, categories)),
            )

    def tested(self, name: str, actor: str) -> None:
        """Record a successful destination test without sending a request."""
        details = json.dumps({"ok": True, "status": 204, "duration_us": 96_000})
        self.app.ledger.transact_sync(
            lambda tx, now: append_audit(tx, now, actor, "destination.tested", self.ids[name], None, None, details),
            "operator",
        )

    def release(self, answers: Outcome | Mapping[str, Outcome] = OK) -> None:
        """Run every active replay until it stops, with the given outcomes."""
        for _ in range(500):
            active_replays = self.app.releases.list_running()
            if not active_replays:
                return
            for replay in active_replays:
                self.app.releases._step(replay.id)
            self.work(answers)
            self.desk.pass_time(SECOND)

    def token(self, name: str, role: Role = Role.ADMIN, tenants: list[str] | None = None, **limits: list[str]) -> str:
        """Create a token and return its secret."""
        return self.app.tokens.create(name, role, **without_none(tenants=tenants, **limits))[0]

    def browser(
        self, name: str = "ops", role: Role = Role.ADMIN, tenants: list[str] | None = None, **limits: list[str]
    ) -> TestClient:
        """Return a signed-in client that follows redirects."""
        client = TestClient(Console(self.app), headers=SAME_ORIGIN)
        response = client.post("/sign-in", data={"token": self.token(name, role, tenants, **limits)})
        assert response.status_code == 200, response.text
        return client


@contextlib.contextmanager
def console_rig(location: Path | str, **recovery: Any) -> Iterator[ConsoleRig]:
    """Yield a :class:`ConsoleRig` and close it afterwards."""
    rig = ConsoleRig(location, **recovery)
    try:
        with _finishing_background_queries():
            yield rig
    finally:
        rig.app.close()
        rig.desk.close()


@contextlib.contextmanager
def _finishing_background_queries() -> Iterator[None]:
    """Wait for the console's background queries on exit. One that started later would reopen the closed ledger."""
    queries = []
    begin = BackgroundQueries.begin

    def begin_and_record(*args: Any, **kwargs: Any) -> BackgroundQuery:
        query = begin(*args, **kwargs)
        queries.append(query)
        return query

    with mock.patch.object(BackgroundQueries, "begin", begin_and_record):
        yield
    assert all(query.wait(until_age_s=120) for query in queries), "a background query is still running"


@contextlib.contextmanager
def swept_app(folder: Path) -> Iterator[Redrive]:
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
        with ThreadPoolExecutor(1) as executor:  # a test that drives a browser has an event loop in its own thread
            executor.submit(app.run, burst=True).result()
        yield app
    shop.engine.dispose()
