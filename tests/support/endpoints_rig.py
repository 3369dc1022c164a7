"""An application whose customers manage their endpoints, with a loopback receiver and a clock that tests move."""

import contextlib
import itertools
import threading
import time
from concurrent.futures import ThreadPoolExecutor

from tests.support.cli_rig import receiver

from redrive import AddressPolicy, DestinationSettings, Redrive, RedriveError, WorkerSettings
from redrive.domain.actor import Actor, Role
from redrive.testing import Clock

KEY = "any text of 32 characters or more"
CUSTOMER = Actor("customer", Role.CUSTOMER, tenants=frozenset({"acme"}))


class Saas:
    """``acme`` and ``zenith`` are two tenants' ``Endpoints``. ``hooks`` is the server that receives their webhooks."""

    def __init__(self, url, hooks):
        self.url, self.hooks, self.clock = url, hooks, Clock()
        self.app = self.application()
        self.app.init()
        self._numbers = itertools.count(1)

    def application(self, **options):
        """Return another process's view of the same ledger. Close it after use."""
        policy = AddressPolicy.build(["127.0.0.0/8"], [self.hooks.port], allow_http=True)
        defaults = {"secret_keys": ["env:REDRIVE_SECRET_KEY"], "address_policy": policy, "clock": self.clock}
        defaults["endpoint_address_policy"] = policy
        defaults["worker"] = WorkerSettings(solo_children=0)  # or each run searches every loaded module for the app
        return Redrive(self.url, **{**defaults, **options})

    @property
    def acme(self):
        return self.app.endpoints("acme")

    @property
    def zenith(self):
        return self.app.endpoints("zenith")

    def publish(self, event_type="order.paid", tenant="acme", **options):
        number = next(self._numbers)
        return self.app.publish(event_type, {"order": number}, event_id=number, tenant=tenant, **options)

    def work(self, after=0):
        """Move the clock, then run a worker until nothing is due."""
        self.clock.advance(after)
        self.app.run(burst=True)

    def configure(self, **template):
        self.app.configure_webhooks(endpoint_template=template)

    def received(self, path=None):
        """Return the ``webhook-id`` of each request, or of those to one path."""
        return [headers["webhook-id"] for seen_path, headers, _ in self.hooks.seen if path in (None, seen_path)]

    def audited(self, action):
        """Return the audit entries with this action, oldest first."""
        return [entry for entry in self.app.audit.export() if entry.action == action]


@contextlib.contextmanager
def saas_rig(url, monkeypatch):
    monkeypatch.setenv("REDRIVE_SECRET_KEY", KEY)
    with receiver() as hooks:
        started_at = time.monotonic()
        rig = Saas(url, hooks)
        with rig.app:
            yield rig
            # SQL calls and commands use the real clock, and PostgreSQL dates each claim after the previous one.
            rig.clock.advance(time.monotonic() - started_at + 1)
            problems = rig.app.operations.verify().problems
            assert not problems, problems


def concurrently(*calls):
    """Start the calls at the same moment, and return the result or error of each."""
    barrier = threading.Barrier(len(calls))

    def run(call):
        barrier.wait()
        try:
            return call()
        except RedriveError as error:
            return error

    with ThreadPoolExecutor(len(calls)) as pool:
        return list(pool.map(run, calls))


def add_internal(saas, name="jobs", path="/jobs", reason=None, **settings):
    """Register an internal destination for ``jobs.**`` at the rig's receiver, which endpoints may share."""
    saas.app.endpoint_address_policy = AddressPolicy.build(["127.0.0.1/32"], [saas.hooks.port], allow_http=True)
    defaults = {"event_types": ("jobs.**",), "allow_http": True}
    return saas.app.destinations.add(
        name, DestinationSettings(saas.hooks.url(path), **defaults | settings), internal=True, reason=reason
    )
