"""Background duties without their waiting times."""

import asyncio

from redrive.ledger.stats.duties import DutyRole
from redrive.runtime.internals import AppInternals
from redrive.runtime.periodic import DutyHost, create_duties
from redrive.worker import maintenance


def hurry_duties(monkeypatch, longest_wait_s=0.02):
    """Make every background loop in this process wait at most ``longest_wait_s`` between two runs."""
    wait = maintenance._wait
    monkeypatch.setattr(maintenance, "_wait", lambda seconds, urgent: wait(min(seconds, longest_wait_s), urgent))


def run_duties(app, *kinds):
    """Run the duties of these kinds once, without a worker, and return whether any did work.

    Without ``kinds``, run all of them. Reaping, statistics and pools need a worker, and do nothing.
    """

    async def nothing():
        pass

    async def main():
        host = DutyHost(DutyRole.WORKER | DutyRole.RELAY, lambda: 0, nothing, nothing, exits_when_idle=True)
        worked = False
        for duty in create_duties(AppInternals(app), host):
            if not kinds or duty.kind in kinds:
                try:
                    worked |= (await duty.run_once(final=True)).worked
                finally:
                    await duty.close()
        return worked

    return asyncio.run(main())
