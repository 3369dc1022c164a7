"""Importing in workers: always for queues with ``import = true``, and for other queues during a replay."""

import contextlib
import time
from collections.abc import Iterator, Mapping
from functools import cached_property, partial
from typing import Final

from redrive.brokers.adapters import open_broker
from redrive.brokers.dead_letters.importer import Importer, import_stopped_error, register
from redrive.brokers.dead_letters.readers import has_reports_queue
from redrive.brokers.dead_letters.report_importer import ReportImporter
from redrive.brokers.dead_letters.silent_tasks import reopen_silent_tasks
from redrive.brokers.dead_letters.source import DeadLetterSource, is_importable
from redrive.brokers.dead_letters.watch import ReplayWatch
from redrive.brokers.settings import QueueSettings
from redrive.domain.units import SECOND
from redrive.errors import RedriveError
from redrive.ledger.base import Ledger
from redrive.ledger.maintenance.election import reopen_election, try_win_election
from redrive.ledger.maintenance.queue_stops import StopRecorder
from redrive.ledger.statements import prefer_index_scans, sql
from redrive.ledger.stats.duties import DutyKind
from redrive.ledger.tables import foreign_letters
from redrive.ledger.tx import Tx
from redrive.operations.replays.steps import POLL_INTERVAL_S, SYSTEM_ACTOR
from redrive.process.threads import to_daemon_thread
from redrive.worker.duties import IDLE, Duty
from redrive.worker.maintenance import DutyResult, in_thread

CHECK_INTERVAL_S: Final = 2.0
TAKEOVER_S: Final = 15.0
"""Seconds after which another worker replaces an importer that has stopped."""
_WATCH_INTERVAL_S: Final = 5.0
_RENEW_S: Final = 3.0
_REGISTER_S: Final = 30.0
_IDLE_WAIT_S: Final = 5.0
"""Duration of a read while no replay is waiting for its result. SQS bills every request."""
_BOUNDED_WAIT_S: Final = 1.0
"""The same in a worker that exits when idle, because it waits for the read to end."""


def import_duties(ledger: Ledger, queues: Mapping[str, QueueSettings], *, exits_when_idle: bool) -> Iterator[Duty]:
    """Yield a duty for each queue that has dead letters to import, or captured Celery tasks."""
    for name, queue in queues.items():
        if is_importable(queue):
            yield _Import(ledger, queues, name, _BOUNDED_WAIT_S if exits_when_idle else _IDLE_WAIT_S)
        elif queue.kind == foreign_letters.CAPTURED:
            yield _CapturedTasks(ledger, queue)


class _CapturedTasks(Duty):
    """Imports the results of Celery tasks. Only when none is left in the broker can a replayed task count as silent."""

    def __init__(self, ledger: Ledger, queue: QueueSettings) -> None:
        super().__init__(DutyKind.SILENT_TASKS, _WATCH_INTERVAL_S, subject=queue.name)
        self._importer = ReportImporter(ledger, queue) if has_reports_queue(queue) else None
        self._ledger, self._queue = ledger, queue
        source = DeadLetterSource(foreign_letters.CAPTURED, queue, (queue,))
        self._watch = ReplayWatch(ledger, source, queue, open_broker(queue))

    async def _run(self, final: bool) -> DutyResult:
        drained_at, importer = self._ledger.estimate(), self._importer
        if importer is not None:
            await self._ledger.read(importer.reader.load)
            if await importer.reader.has_reports():
                has_received = await importer.read_batch() is None
                return DutyResult(has_received, again_s=0.0 if has_received else importer.reader.poll_interval_s)
        if silent_seqs := set(await self._watch.review(drained_at)):
            await in_thread(partial(reopen_silent_tasks, self._ledger, self._queue, seqs=silent_seqs))()
        return IDLE if importer is None else DutyResult(again_s=importer.reader.poll_interval_s)

    async def _close(self) -> None:
        if self._importer is not None:
            await self._importer.aclose()


class _Import(Duty):
    """Imports a queue's dead letters while auto-import or a replay needs them, in one worker of the fleet at a time."""

    def __init__(self, ledger: Ledger, queues: Mapping[str, QueueSettings], name: str, idle_wait_s: float) -> None:
        super().__init__(DutyKind.IMPORTS, CHECK_INTERVAL_S, subject=name)
        self._ledger, self._queues, self._name, self._idle_wait_s = ledger, queues, name, idle_wait_s
        self._importer: Importer | None = None
        """The connection to the broker, while this worker has the importer role."""
        self._stops = StopRecorder(ledger, name, "importing the dead letters of")
        self._register_at = 0.0
        """Monotonic time at which to record the dead-letter queue's settings in the ledger again."""

    @cached_property
    def _source(self) -> DeadLetterSource:
        return DeadLetterSource.of(self._queues, self._name)

    async def _run(self, final: bool) -> DutyResult:
        if self._importer is None:
            is_needed = self._queues[self._name].auto_import or await self._ledger.read(self._is_replaying_or_outdated)
            if not (is_needed and await self._acquire_importer_role(TAKEOVER_S)):
                return IDLE
            self._importer = Importer(self._ledger, self._source, SYSTEM_ACTOR)
        try:
            result = await self._import(self._importer, final)
        except Exception:
            await self._stops.record("failing")
            await self._disconnect()  # the role expires, which spaces out the attempts
            raise
        if result is not IDLE or self._stops.is_stopped:  # a worker that imports nothing ends only its own stop
            await self._stops.record(None)
        return result

    async def _import(self, importer: Importer, final: bool) -> DutyResult:
        """Import a batch. BullMQ returns imported jobs again, so a ``final`` run reads on to a new one or the end."""
        is_watched = await self._renew_and_check_replay()
        if not (is_watched or any(queue.auto_import for queue in self._source.origins)):
            await self._close()  # another worker's settings may have auto-import
            return IDLE
        imported_count = importer.counts["imported"]
        while (drained_at := await importer.read_batch(0.0 if is_watched or final else self._idle_wait_s)) is None:
            if (has_imported := importer.counts["imported"] > imported_count) or not final:
                return DutyResult(has_imported, again_s=0.0)
        if is_watched:
            await importer.mark_drained(drained_at)
        else:
            await importer.close_completed(to_end=final)
        return DutyResult(again_s=POLL_INTERVAL_S if is_watched else 0.0)

    async def _close(self) -> None:
        """Disconnect, and give up the role, so that the next worker can import at once."""
        if self._importer is not None:
            await self._disconnect()
            with contextlib.suppress(RedriveError):
                await to_daemon_thread(reopen_election, self._ledger, f"import {self._source.key}")

    async def _disconnect(self) -> None:
        importer, self._importer = self._importer, None
        if importer is not None:
            await importer.aclose()

    def _is_replaying_or_outdated(self, tx: Tx) -> bool:
        """Return whether an imported queue has a replay to watch, or its recorded settings are due for renewal."""
        prefer_index_scans(tx)
        if (state := foreign_letters.queues(tx).get(self._name)) is None:
            return False
        is_outdated = self._ledger.estimate() - state.checked_at > _REGISTER_S * SECOND
        return is_outdated or any(name == self._name for (name,) in tx.rows(sql("foreign_queues_replaying")))

    async def _renew_and_check_replay(self) -> bool:
        """Renew the importer role and the recorded settings, and return whether a replay is watching the source."""
        source = self._source
        await self._acquire_importer_role(_RENEW_S)  # after a long stall there may be two importers, which is safe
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

    async def _acquire_importer_role(self, seconds: float) -> bool:
        """Try to become the one worker that imports from the source. Succeeds if none has done so for ``seconds``."""
        return await in_thread(lambda stop: try_win_election(self._ledger, f"import {self._source.key}", seconds))()
