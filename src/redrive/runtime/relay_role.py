"""The relay role: one process watches the ledger and runs maintenance for all workers with the same configuration."""

import asyncio
import contextlib
import hashlib
import logging
from collections.abc import Callable, Sequence
from functools import partial
from typing import Final

from redrive.errors import RedriveError
from redrive.ledger.maintenance.election import reopen_election, try_win_election
from redrive.ledger.tables.schedules import definition_digest
from redrive.process.threads import to_daemon_thread
from redrive.runtime.backlog import pool_routes, worker_routes
from redrive.runtime.periodic import pool_discovery
from redrive.worker.maintenance import Maintenance, MaintenanceTask
from redrive.worker.queues.broker import TicketBroker
from redrive.worker.queues.relay import Relay
from redrive.worker.queues.tickets import subscribe
lazy from redrive.runtime.internals import AppInternals

RENEW_S: Final = 3.0
EXPIRY_S: Final = 10.0
"""Seconds without a renewal after which another worker may take the role."""
_STEP_S: Final = 0.005
_log = logging.getLogger("redrive.worker")


class RelayRole:
    """One process's part in the election of a relay. Two holders at once are harmless, and one soon steps down."""

    def __init__(
        self, app: AppInternals, broker: TicketBroker, claim_locally: Callable[[], None] = lambda: None
    ) -> None:
        """Prepare to compete for the relay role, whose holder sends wake-up messages to workers through ``broker``."""
        self._ledger = app.ledger
        self._random = app.random
        self._broker = broker
        self.routes = sorted(worker_routes(app))
        self.pools = pool_routes(app)
        schedules = sorted(map(definition_digest, app.known_schedules.values()))
        # Processes with the same broker, handlers, schedules, retention and use of alerts elect one relay between them.
        fingerprint = (
            broker.where,
            [*sorted(self.pools.routes), *app.worker_settings.pools],
            schedules,
            str(app.retention),
            *(() if app.alerts is None else ("alerts",)),
        )
        self._name = f"relay {hashlib.sha256(repr(fingerprint).encode()).hexdigest()[:16]}"
        self._relay = Relay(app.ledger, broker, self.pools.routes, app.worker_settings.slots, claim_locally)
        self.is_held = False
        """Whether this process held the role at its last attempt to take or renew it."""

    async def acquire(self, unless_renewed_s: float) -> bool:
        """Take or renew the role, unless it was renewed in the last ``unless_renewed_s`` seconds."""
        self.is_held = await to_daemon_thread(try_win_election, self._ledger, self._name, unless_renewed_s)
        return self.is_held

    async def serve(self, jobs: Sequence[MaintenanceTask], *, dedicated: bool = False) -> None:
        """Send wake-up messages to workers and run ``jobs`` until another process renews the relay role.

        A ``dedicated`` relay never yields the role.
        """
        _log.debug("this process is now the relay for %s", self._broker.where)
        jobs = [*jobs, MaintenanceTask("sending tickets", _STEP_S, self._relay.step)]
        jobs.append(pool_discovery(partial(self.pools.discover, self._relay.hint)).task)
        unsubscribe = subscribe(self._ledger, self._relay.hint)
        serve_task = asyncio.create_task(Maintenance(jobs, self._random).run())
        try:
            while self.is_held or dedicated:
                await asyncio.sleep(RENEW_S / 2 if dedicated else RENEW_S)
                with contextlib.suppress(RedriveError):  # keep the role during a ledger outage, which the jobs report
                    await self.acquire(0 if dedicated else 0.8 * RENEW_S)
        finally:
            unsubscribe()
            serve_task.cancel()
            await asyncio.wait({serve_task})

    async def hand_over(self) -> None:
        """On shutdown, release the relay role and send a wake-up message, so that the worker that gets it takes over.

        If either step fails, the role expires. A worker without the role sends a message if the broker's queue is
        empty, because it may just have consumed the previous relay's hand-over message.
        """
        with contextlib.suppress(RedriveError, TimeoutError):
            async with asyncio.timeout(1.0):
                if self.is_held:
                    await to_daemon_thread(reopen_election, self._ledger, self._name)
                if self.is_held or not await self._broker.depth():
                    await self._broker.send(1)
