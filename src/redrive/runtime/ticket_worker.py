"""The additional tasks of a worker whose mechanism is a broker."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Sequence
from functools import partial
from typing import TYPE_CHECKING, Final

from redrive.errors import RedriveError
from redrive.queues.broker import MAX_DEPTH, TicketBroker
from redrive.queues.tickets import TicketMechanism
from redrive.runtime.relay_role import EXPIRY_S, RelayRole
from redrive.worker.maintenance import MaintenanceTask, in_thread

if TYPE_CHECKING:
    from redrive.runtime.application import Application
    from redrive.scheduling.scheduler import Scheduler

IDLE_S: Final = 5.0
"""Seconds after which an unused ledger connection is closed."""
STANDBY_S: Final = 30.0
"""Maximum seconds between a worker's applications for the relay role."""
_EXPIRE_S: Final = 0.4
_NO_DELAY_S: Final = 0.001


class TicketWorker:
    """Connects a worker to the ticket queue. A ``temporary`` worker exits when idle, and never becomes the relay."""

    def __init__(self, app: Application, *, temporary: bool) -> None:
        self._ledger = app.ledger
        self._random = app.random
        self._broker = TicketBroker(app.mechanism, app.environment)
        self.temporary = temporary
        self.mechanism = TicketMechanism(app.ledger, self._broker, app.random, temporary=temporary)
        self._role = RelayRole(app, self._broker, self.mechanism.hint)
        self._undeclared_scheduler: Scheduler | None = None
        self._standby_s = 1.1 * EXPIRY_S
        """Short at first, because this worker may replace a killed relay whose role is about to expire."""

    def is_dormant(self) -> bool:
        """Return whether the worker is only waiting for a ticket. Thread-safe."""
        return not self._role.is_held and self.mechanism.idle_s >= IDLE_S

    def jobs(self, jobs: Sequence[MaintenanceTask], scheduler: Scheduler | None) -> list[MaintenanceTask]:
        """Add broker polling to ``jobs``. Unless the worker is temporary, leave shared tasks to the relay."""
        consume_job = MaintenanceTask("taking tickets", _NO_DELAY_S, self.mechanism.consume)
        if self.temporary:
            return [*jobs, consume_job]
        self._undeclared_scheduler = scheduler
        shared_jobs = [job for job in jobs if not job.per_worker]
        return [
            *(job for job in jobs if job.per_worker),
            consume_job,
            MaintenanceTask("electing a relay", _NO_DELAY_S, partial(self._stand_by, shared_jobs)),
            MaintenanceTask("closing idle connections", _EXPIRE_S, self._expire_connections),
        ]

    async def close(self, *, ran_out: bool) -> None:
        """Disconnect from the broker, first handing over the relay role unless this worker is temporary.

        A temporary worker that ``ran_out`` of work discards leftover wake-up messages, which would start more workers.
        """
        try:
            if not self.temporary:
                await self._role.hand_over()
            elif ran_out:
                with contextlib.suppress(RedriveError, TimeoutError):
                    async with asyncio.timeout(5.0):
                        for _ in range(MAX_DEPTH):
                            if not await self._broker.take(0):
                                break
        finally:
            await self._broker.close()

    async def _stand_by(self, shared_jobs: Sequence[MaintenanceTask]) -> None:
        """Act as the relay (the elected leader) if the role is free, then wait for the next election."""
        if self._undeclared_scheduler is not None:
            await in_thread(self._undeclared_scheduler.declare)()
            self._undeclared_scheduler = None
        self.mechanism.ticket_taken.clear()
        if await self._role.acquire(EXPIRY_S):
            await self._role.serve(shared_jobs)
        try:
            async with asyncio.timeout(self._standby_s):
                await asyncio.sleep(1.0)
                await self.mechanism.ticket_taken.wait()
        except TimeoutError:
            self._standby_s = STANDBY_S * (1 - self._random() / 4)
            # The relay may be alive but cut off from the broker.
            due_at = await self._ledger.next_due(self._role.routes)
            if due_at is not None and due_at <= self._ledger.estimate():
                self.mechanism.hint()

    async def _expire_connections(self) -> None:
        self._ledger.expire_connections(_EXPIRE_S / 2 if self.is_dormant() else IDLE_S)
