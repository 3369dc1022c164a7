"""An application whose customers manage their endpoints, with a loopback receiver and a clock that tests move."""

import contextlib
import itertools

from tests.acceptance.cli_rig import receiver

from redrive import AddressPolicy, Redrive
from redrive.testing import Clock

KEY = "any text of 32 characters or more"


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


@contextlib.contextmanager
def saas_rig(url, monkeypatch):
    monkeypatch.setenv("REDRIVE_SECRET_KEY", KEY)
    with receiver() as hooks:
        rig = Saas(url, hooks)
        with rig.app:
            yield rig
            assert list(rig.app.operations.verify().problems) == []
