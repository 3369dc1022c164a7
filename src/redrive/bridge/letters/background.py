"""Importing in workers: always for queues with ``import = true``, and for other queues during a replay."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Mapping
from contextlib import aclosing
from functools import partial
from typing import Final

from redrive.bridge.letters.importer import Importer, import_stopped_error, register
from redrive.bridge.letters.silent_tasks import reopen_silent_tasks
from redrive.bridge.letters.source import DeadLetterSource, is_importable
from redrive.bridge.settings import QueueSettings
from redrive.ledger.base import Ledger
from redrive.ledger.maintenance.election import try_acquire_turn
from redrive.ledger.statements import prefer_index_scans, sql
from redrive.ledger.tables import foreign_letters
from redrive.ledger.tx import Tx
from redrive.recovery.steps import POLL_INTERVAL_S, SYSTEM_ACTOR
from redrive.worker.maintenance import MaintenanceTask, in_thread

CHECK_INTERVAL_S: Final = 2.0
TAKEOVER_S: Final = 15.0
"""Seconds after which another worker replaces an importer that has stopped."""
_WATCH_INTERVAL_S: Final = 5.0
_RENEW_S: Final = 3.0
_REGISTER_S: Final = 30.0
_IDLE_WAIT_S: Final = 5.0
"""Duration of a read while no replay is waiting for its result. SQS bills every request."""


def import_jobs(ledger: Ledger, queues: Mapping[str, QueueSettings]) -> list[MaintenanceTask]:
    """Return a maintenance task for each queue that has dead letters to import, or captured Celery tasks."""
    tasks = []
    for name, queue in queues.items():
        if is_importable(queue):
            run = _ImportTask(ledger, queues, name).run
            tasks.append(MaintenanceTask(f"importing dead letters of {name}", CHECK_INTERVAL_S, run))
        elif queue.kind == foreign_letters.CAPTURED:
            # Every worker does this, because a relay may not load the application that calls capture().
            reopen = in_thread(partial(reopen_silent_tasks, ledger, queue))
            tasks.append(MaintenanceTask(f"watching replays of {name}", _WATCH_INTERVAL_S, reopen, per_worker=True))
    return tasks


class _ImportTask:
    """Imports a queue's dead letters, in one worker of the fleet at a time."""

    def __init__(self, ledger: Ledger, queues: Mapping[str, QueueSettings], name: str) -> None:
        self._ledger, self._queues, self._name = ledger, queues, name
        self._register_at = 0.0
        """Monotonic time at which to record the dead-letter queue's settings in the ledger again."""

    async def run(self) -> None:
        """Import the queue's dead letters while auto-import or a replay needs them, unless another worker does."""
        if not self._queues[self._name].auto_import and not await self._is_registered():
            return
        source = DeadLetterSource.of(self._queues, self._name)
        if not await self._acquire_importer_role(source, TAKEOVER_S):
            return
        auto_import = any(queue.auto_import for queue in source.origins)
        async with aclosing(Importer(self._ledger, source, SYSTEM_ACTOR)) as importer:
            while True:
                if await self._renew_and_check_replay(source):
                    if (drained_at := await importer.read_batch()) is not None:
                        await importer.mark_drained(drained_at)
                        await asyncio.sleep(POLL_INTERVAL_S)
                elif auto_import:
                    await importer.read_batch(_IDLE_WAIT_S)
                else:
                    await asyncio.sleep(CHECK_INTERVAL_S)

    async def _is_registered(self) -> bool:
        return self._name in await self._ledger.read(foreign_letters.queues)

    async def _renew_and_check_replay(self, source: DeadLetterSource) -> bool:
        """Renew the importer role and the recorded settings, and return whether a replay is watching the source."""
        await self._acquire_importer_role(
            source, _RENEW_S
        )  # after a long stall there may be two importers, which is safe
        if time.monotonic() >= self._register_at:
            await register(self._ledger, source)
            self._register_at = time.monotonic() + _REGISTER_S

        def query(tx: Tx) -> bool:
            prefer_index_scans(tx)
            import_states = foreign_letters.queues(tx)
            for queue in source.origins:
                if reason := import_states[queue.name].stopped:
                    raise import_stopped_error(queue.name, reason)
            replaying_queues = {name for (name,) in tx.rows(sql("foreign_queues_replaying"))}
            return any(queue.name in replaying_queues for queue in source.origins)

        return await self._ledger.read(query)

    async def _acquire_importer_role(self, source: DeadLetterSource, seconds: float) -> bool:
        """Try to become the one worker that imports from ``source``. Succeeds if none has done so for ``seconds``."""
        return await in_thread(lambda stop: try_acquire_turn(self._ledger, f"import {source.key}", seconds))()
