"""How a worker without a broker learns of new work. :class:`TicketWorker` is its counterpart with one."""

import contextlib
from collections.abc import AsyncIterator, Callable, Sequence
from dataclasses import replace
from functools import partial
from typing import cast

from redrive.ledger.maintenance.signals import read_signals
from redrive.ledger.opening import is_postgres
from redrive.ledger.stats.duties import DutyKind
from redrive.worker.maintenance import MaintenanceTask, on_signals
from redrive.worker.queues.database import DatabaseMechanism
lazy from redrive.ledger.postgres.ledger import PostgresLedger
lazy from redrive.runtime.internals import AppInternals
lazy from redrive.worker.engine import Worker


class DatabaseWorker:
    """Connects a worker to the ledger's notifications."""

    uses_tickets = False

    def __init__(self, app: AppInternals) -> None:
        self._app = app
        self.mechanism = DatabaseMechanism(app.ledger, app.random)

    def is_dormant(self) -> bool:
        """Return False, because this worker always watches the ledger."""
        return False

    def jobs(self, jobs: Sequence[MaintenanceTask], number: Callable[[], int]) -> Sequence[MaintenanceTask]:
        """Return the worker's background tasks.

        On PostgreSQL, one query replaces several of their polls, and the listener's thread runs the frequent checks.
        """
        if not is_postgres(self._app.url):
            return jobs
        ledger = cast("PostgresLedger", self._app.ledger)
        checks = {DutyKind.REAPING.label: ledger.overdue_sync}
        return [
            replace(task, has_work=checks.get(task.name, task.has_work), watch=ledger.watch_work)
            for task in on_signals(jobs, partial(read_signals, ledger))
        ]

    @contextlib.asynccontextmanager
    async def listening(self, worker: Worker, wake: Callable[[], None]) -> AsyncIterator[None]:
        """Call the thread-safe function ``wake`` whenever the ledger announces new work during the block."""
        unsubscribe = self._app.ledger.subscribe(wake)
        try:
            yield
        finally:
            unsubscribe()
