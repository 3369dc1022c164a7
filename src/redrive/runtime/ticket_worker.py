"""The additional tasks of a worker whose mechanism is a broker."""

import asyncio
import contextlib
from collections.abc import AsyncIterator, Callable, Sequence
from functools import partial
from typing import Final

from redrive.errors import RedriveError
from redrive.jobs.schedules.scheduler import Scheduler
from redrive.process.threads import to_daemon_thread
from redrive.runtime.periodic import create_scheduler
from redrive.runtime.relay_role import EXPIRY_S, RelayRole
from redrive.worker.maintenance import MaintenanceTask
from redrive.worker.queues.broker import MAX_DEPTH, TicketBroker
from redrive.worker.queues.tickets import TicketMechanism
lazy from redrive.runtime.internals import AppInternals
lazy from redrive.worker.engine import Worker

IDLE_S: Final = 5.0
"""Seconds after which an unused ledger connection is closed."""
STANDBY_S: Final = 30.0
"""Maximum seconds between a worker's applications for the relay role."""
_EXPIRE_S: Final = 0.4
_NO_DELAY_S: Final = 0.001


class TicketWorker:
    """Connects a worker to the ticket queue. A ``temporary`` worker exits when idle, and never becomes the relay."""

    def __init__(self, app: AppInternals, *, temporary: bool) -> None:
        """Set up the broker queue of tickets, which are messages that each wake one idle worker.

        One elected worker, the relay, watches the ledger and sends the tickets. A ``temporary`` worker exits when idle
        and is never elected.
        """
        self._app = app
        self._ledger = app.ledger
        self._random = app.random
        self._broker = TicketBroker(app.mechanism, app.environment)
        self.temporary = temporary
        self.uses_tickets = not temporary
        self.mechanism = TicketMechanism(app.ledger, self._broker, app.random, temporary=temporary)
        self._role = RelayRole(app, self._broker, self.mechanism.hint)
        self._undeclared_scheduler: Scheduler | None = None
        """The scheduler, until its schedules have been declared in the ledger."""
        self._standby_s = 1.1 * EXPIRY_S
        """Seconds between bids for the relay role. Short at first, in case a killed relay's role is about to expire."""

    def is_dormant(self) -> bool:
        """Return whether the worker only waits for a broker's wake-up message and needs no ledger. Thread-safe."""
        return not self._role.is_held and self.mechanism.idle_s >= IDLE_S

    def jobs(self, jobs: Sequence[MaintenanceTask], number: Callable[[], int]) -> list[MaintenanceTask]:
        """Return the worker's background tasks, adding one that receives wake-up messages (tickets) from the broker.

        Tasks that only one worker needs to run are left to the elected leader (the relay). A temporary worker, which
        exits when idle, takes no part in the election and keeps all its tasks. ``number`` returns its ID.
        """
        consume_job = MaintenanceTask("taking tickets", _NO_DELAY_S, self.mechanism.consume)
        if self.temporary:
            return [*jobs, consume_job]
        self._undeclared_scheduler = create_scheduler(self._app, number) if self._app.known_schedules else None
        shared_jobs = [job for job in jobs if not job.per_worker]
        return [
            *(job for job in jobs if job.per_worker),
            consume_job,
            MaintenanceTask("electing a relay", _NO_DELAY_S, partial(self._stand_by, shared_jobs)),
            MaintenanceTask("closing idle connections", _EXPIRE_S, self._expire_connections),
        ]

    @contextlib.asynccontextmanager
    async def listening(self, worker: Worker, wake: Callable[[], None]) -> AsyncIterator[None]:
        """Disconnect after the block. During it, the ledger's announcements ``wake`` only a temporary worker."""
        unsubscribe = self._ledger.subscribe(wake) if self.temporary else lambda: None
        try:
            yield
        finally:
            unsubscribe()
            await self.close(ran_out=worker.burst.is_finished)

    async def close(self, *, ran_out: bool) -> None:
        """Disconnect from the broker. A long-running worker first hands over the leader (relay) role.

        A temporary worker (one that exits when idle) that ``ran_out`` of work discards leftover wake-up messages, which
        would start more workers.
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
        """Act as the relay (the elected leader) if the role is free, then wait for the next election.

        The wait ends when a wake-up message (ticket) arrives. If none does, check the ledger and wake this worker if a
        delivery is due.
        """
        if self._undeclared_scheduler is not None:
            await to_daemon_thread(self._undeclared_scheduler.tick_now)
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
            due_at = await self._ledger.next_due(self._role.pools.routes)
            if due_at is not None and due_at <= self._ledger.estimate():
                self.mechanism.hint()

    async def _expire_connections(self) -> None:
        """Close unused ledger connections, and do so sooner while the worker only waits for the broker."""
        self._ledger.expire_connections(_EXPIRE_S / 2 if self.is_dormant() else IDLE_S)
