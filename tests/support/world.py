"""A ledger in which two tenants have an object of every kind, served by every interface."""

import contextlib
import dataclasses
import json
import tomllib
from collections.abc import Iterator, Mapping
from ipaddress import ip_network
from pathlib import Path

from tests.support.cleanup_rig import DUE, POLICY, Shop
from tests.support.cli_rig import receiver
from tests.support.console_rig import BUSY, OK, console_rig
from tests.support.policies import full_policy

from redrive import AddressPolicy, JobSpec
from redrive.api import Api
from redrive.client import Client
from redrive.console.server import AsgiServer
from redrive.domain.actor import Role
from redrive.domain.limits import Gate, GateKind
from redrive.domain.policy import JOBS
from redrive.ledger.queries.criteria import DeadLetterFilter, DeliveryFilter
from redrive.ledger.statements import sql
from redrive.operations.limits.scopes import scope_options
from redrive.operations.replays.pacing import Pacing
from redrive.operations.replays.preview import Selection
from redrive.webhooks.settings import DestinationSettings

_UNKNOWN = "0" * 25


@dataclasses.dataclass(frozen=True)
class Tenant:
    """The IDs and names of one tenant's objects."""

    name: str
    destination: str
    destination_name: str
    event: str
    event_key: str
    delivered: str
    waiting: str
    held: str
    dead: str
    planned: str
    running: str
    schedule: str
    failure: str
    batch: str
    member: str
    mark: str

    @property
    def identifiers(self):
        """Every ID and name, longest first."""
        return sorted(dataclasses.astuple(self), key=len, reverse=True)


NOBODY = Tenant(
    "zenyth",
    f"dst_{_UNKNOWN}0",
    "zenyth-hooks",
    f"evt_{_UNKNOWN}0",
    "zenyth-event",
    *(f"dlv_{_UNKNOWN}{digit}" for digit in range(4)),
    *(f"rdr_{_UNKNOWN}{digit}" for digit in range(2)),
    "zenyth-report",
    f"flr_{_UNKNOWN[:16]}",
    f"bch_{_UNKNOWN}0",
    f"dlv_{_UNKNOWN}4",
    f"exp_{b'zenyth'.hex():016}",
)
"""A tenant that does not exist. Its names get the same spelling suggestions as those of zenith."""


class World:
    """``own`` is the caller's tenant, and ``other`` is the tenant that the caller must not reach."""

    def __init__(self, ledger, folder, hooks, stack):
        self.night, self.app, self.url, self.folder = ledger, ledger.app, ledger.desk.url, folder
        self._stack, self._address = stack, None
        self.app.address_policy = AddressPolicy((ip_network("127.0.0.0/8"),), frozenset({hooks.port}), allow_http=True)
        self.settings = DestinationSettings(
            hooks.url("/hooks"), policy=full_policy(max_attempts=1, max_age="1d"), allow_http=True
        )
        self.own, self.other = self._populate("acme"), self._populate("zenith")
        self._add_shop(folder)

    def _populate(self, tenant):
        app, ledger = self.app, self.night
        app.schedule(f"{tenant}-report", cron="0 * * * *", tenant=tenant)(lambda context, payload: None)
        app.tenant_schedules.set(
            "daily digest", f"{tenant}-report", cron="@daily", payload={"to": tenant}, tenant=tenant
        )
        destination = app.destinations.add(f"{tenant}-hooks", self.settings, tenant=tenant).destination_id
        event = app.publish("order.paid", {"customer": tenant}, event_id=f"{tenant}-event", tenant=tenant)
        ledger.work(OK)
        dead, planned, running = ledger.publish(3, tenant, "order.paid")
        ledger.work(BUSY)
        plans = [
            app.plans.create(Selection(deliveries=(letter,)), reason=f"{tenant} is fixed", pacing=Pacing(canary=0)).id
            for letter in (planned, running)
        ]
        app.releases.start(plans[1])
        for gate in (Gate(GateKind.TENANT, tenant), Gate(GateKind.DESTINATION, destination)):
            app.pause(**scope_options(gate), reason=f"{tenant} is moving")
            ledger.desk.pass_time(1)
        app.limits.set(Gate(GateKind.DESTINATION, destination), rate="500/s")
        waiting, held = ledger.publish(2, tenant, "order.paid")
        app.pause(held, reason=f"{tenant} asked")
        names = (tenant, destination, f"{tenant}-hooks", event.event_id, f"{tenant}-event")
        failure = app.failures.list(tenant=tenant).groups[0].id
        job = JobSpec("parse", key=f"{tenant}-file", delay="1d", policy=JOBS)
        batch = app.batch([job], key=f"{tenant}-import", tenant=tenant, allow_unknown=True)
        mark = f"exp_{tenant.encode().hex():016}"  # of a cause that has no dead letters
        row = (mark, tenant, "parse", None, None, "rejected", None, "-", "-", 0, ledger.desk.now, "ann", "routine")
        app.ledger.transact_sync(lambda tx, now: tx.run(sql("expected_insert"), row))
        others = (f"{tenant}-report", failure, batch.id, next(batch.members()).delivery, mark)
        return Tenant(*names, event.deliveries[0], waiting, held, dead, *plans, *others)

    def _add_shop(self, folder):
        self.shop = Shop(f"sqlite:///{folder}/shop.db", folder)
        self._stack.callback(self.shop.engine.dispose)
        (folder / "redrive.toml").unlink()
        for tenant in ("acme", "zenith"):
            self.shop.add(tenant, 200, 2)

    def add_sweep(self):
        """Install a cleanup policy, and start the sweep of both tenants whose ID is ``sweep``."""
        policy = tomllib.loads(POLICY)["cleanup"]["notes"]
        self.app.cleanup_policies.add({"notes": {**policy, "database": self.shop.url}})
        self.app.sweeps.install()
        self.sweep = self.app.sweeps.run("notes", DUE.replace(year=2026, month=8, day=1)).id

    @property
    def now(self):
        return self.night.desk.now

    @property
    def address(self):
        """The URL of the API, which starts on first use."""
        if self._address is None:
            server = AsgiServer(Api(self.app, rate="1000000/s"), "127.0.0.1", 0, only=True)
            self._stack.callback(server.close)
            self._address = server.address
        return self._address

    def client(self, role=Role.ADMIN, **limits):
        """Return a client with a new token for the user ``ada``."""
        return self.client_with(self.night.token("ada", role, **limits))

    def client_with(self, token):
        return self._stack.enter_context(Client(self.address, token))

    def snapshot(self, tenant):
        """Return everything that the ledger stores about a tenant."""
        app, operations = self.app, self.app.operations
        deliveries = operations.search(DeliveryFilter(tenant=tenant.name), limit=1000).items
        return dump(
            [
                [(view, operations.timeline(view.id)) for view in deliveries],
                operations.dead_letters(DeadLetterFilter(tenant=tenant.name, state=None)).items,
                app.destinations.list(tenant=tenant.name),
                app.history.destination(tenant.destination),
                [pause for pause in app.list_pauses(tenant=tenant.name) if pause.kind != "all"],
                [view for view in app.limits.list() if view.name in (tenant.name, tenant.destination)],
                [(app.plans.show(plan), app.history.redrive(plan)) for plan in (tenant.planned, tenant.running)],
                [view for view in app.schedules.list() if view.name == tenant.schedule],
                app.schedules.history(tenant.schedule),
                app.batches.list(tenant=tenant.name),
                app.dead_letters.list_expected(tenant=tenant.name),
                app.tenant_schedules.list(tenant=tenant.name),
            ]
        )


@contextlib.contextmanager
def world(place: Path | str, folder: Path, *, sweep: bool = True) -> Iterator[World]:
    """Yield a populated ledger, and close everything that was started for it. The sweep is half of the cost."""
    with contextlib.ExitStack() as stack:
        ledger = stack.enter_context(console_rig(place))
        populated = World(ledger, folder, stack.enter_context(receiver()), stack)
        if sweep:
            populated.add_sweep()
        yield populated


def plain(value):
    """Convert any result to JSON data."""
    if hasattr(value, "as_dict"):
        return plain(value.as_dict())
    if dataclasses.is_dataclass(value):
        return {field.name: plain(getattr(value, field.name)) for field in dataclasses.fields(value)}
    if isinstance(value, Mapping):
        return {str(key): plain(item) for key, item in value.items()}
    if isinstance(value, list | tuple | Iterator):
        return [plain(item) for item in value]
    return value if value is None or isinstance(value, str | int | float) else str(value)


def dump(value):
    """Serialize any result."""
    return json.dumps(plain(value), sort_keys=True)


def leaks(output, tenant, request):
    """Return the tenant's identifiers in ``output``, except those that were part of the request."""
    for identifier in tenant.identifiers:
        if identifier in request:
            output, request = output.replace(identifier, ""), request.replace(identifier, "")
    return [identifier for identifier in tenant.identifiers if identifier in output]


def anonymous(output, tenant):
    """Replace a tenant's identifiers with their roles, so that responses about two tenants can be compared."""
    roles = {identifier: role for role, identifier in dataclasses.asdict(tenant).items()}
    for identifier in tenant.identifiers:
        output = output.replace(identifier, f"<{roles[identifier]}>")
    return output
