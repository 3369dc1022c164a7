"""An application with a failing task and its failure callback."""

import asyncio
from datetime import UTC, datetime

import pytest
from tests.support.endpoints_rig import KEY
from tests.support.reads_support import START, ledger_location

from redrive import (
    Context,
    Failure,
    Permanent,
    Redrive,
    WorkerSettings,
)
from redrive.domain.ports import LaneDemand
from redrive.testing import Clock
from redrive.types import DeliveryFilter


class Shop:
    """An application whose ``export`` task raises ``error``, and whose callback records its calls."""

    def __init__(self, url):
        self.url, self.clock = url, Clock(datetime.fromtimestamp(START / 1e6, UTC))
        self.app = self.another_app(secret_keys=["env:REDRIVE_SECRET_KEY"])
        self.app.init()
        self.error, self.calls, self.contexts = Permanent("rejected"), [], []

    def another_app(self, **settings):
        return Redrive(
            self.url, environment="test", clock=self.clock, worker=WorkerSettings(solo_children=0), **settings
        )

    def register(self, callback_options=frozendict(), **options):
        @self.app.task(name="failed", **callback_options)
        def failed(ctx: Context, failure: Failure) -> None:
            self.calls.append(failure)
            self.contexts.append(ctx)

        @self.app.task(name="export", **{"on_failure": failed, **options})
        async def export(report: int = 7) -> None:
            if self.error is None:
                await asyncio.Event().wait()
            raise self.error

        self.failed, self.export = failed, export
        return export

    def work(self):
        self.app.run(burst=True)

    def callbacks(self):
        return self.app.operations.search(DeliveryFilter(handler="failed")).items

    def history(self, delivery_id):
        return {entry.kind: entry for entry in self.app.operations.timeline(delivery_id)}

    def reap_elsewhere(self):
        """Reap from an application that has no handlers and no keys."""
        with self.another_app() as other:
            asyncio.run(other.ledger.reap(100, [0.5], ()))

    def claim_and_vanish(self):
        async def claim():
            worker = await self.app.ledger.register_worker("gone", [("export", 1)])
            assert (await self.app.ledger.claim(worker, [("export", 1)], LaneDemand(1), 1_000_000)).leases

        asyncio.run(claim())
        self.clock.advance("10m")


@pytest.fixture(params=["sqlite", "postgres"])
def shop(request, tmp_path, monkeypatch):
    monkeypatch.setenv("REDRIVE_SECRET_KEY", KEY)
    location = ledger_location(request, tmp_path)
    shop = Shop(location if isinstance(location, str) else f"sqlite:///{location}")
    with shop.app:
        yield shop
        shop.clock.advance("1s")
        problems = shop.app.operations.verify().problems
        assert not problems, problems
