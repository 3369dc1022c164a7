"""The state of configured queues, for ``check``, ``status``, ``why``, the console and the metrics."""

import asyncio
import contextlib
import math
from collections.abc import Collection, Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, replace
from functools import partial
from typing import Final, cast

from redrive.brokers.adapters import open_broker
from redrive.brokers.backpressure import backpressure, is_publishing_blocked
from redrive.brokers.broker import (
    BrokerError,
    DeadLettersClaimed,
    Hazard,
    QueueDepth,
    QueueMissing,
    StartUndecided,
    StreamBroker,
)
from redrive.brokers.dead_letters.readers import DestructiveReader, ReportReader, has_reports_queue, open_reader
from redrive.brokers.settings import QueueSettings
from redrive.errors import RedriveError
from redrive.ledger.base import Ledger
from redrive.ledger.checks import CheckResult, failed, ok, warning
from redrive.ledger.records import Record
from redrive.ledger.stats import fleet
from redrive.ledger.tables import foreign_letters
from redrive.ledger.tables.ledger_id import read_ledger_id
from redrive.ledger.tx import Tx
from redrive.process.event_loops import run_coroutine

_STATUS_TIMEOUT_S: Final = 5.0
"""Seconds that a status query waits for brokers. Prometheus abandons a scrape after 10."""


@dataclass(frozen=True, slots=True)
class QueueStatus(Record):
    """The depth and most serious problem of one queue.

    Attributes:
        consume: The handler that runs the queue's messages, if any.
        messages: Number of messages waiting in the broker, or None if unknown.
        dead_messages: Number of messages in the broker's dead-letter queue, or None if unknown.
        state: ``unavailable``, ``missing``, ``blocked``, ``no_worker``, ``paused``, ``backlog``,
            ``import_stopped``, ``dead_messages`` or ``ok``.
        problem: A description of any state other than ``ok``.
        advice: How to resolve the problem.
    """

    name: str
    kind: str
    consume: str | None
    messages: int | None = None
    dead_messages: int | None = None
    state: str = "ok"
    problem: str | None = None
    advice: str | None = None

    @property
    def is_up(self) -> bool:
        """Whether the broker responded and has the queue and its dead-letter queue."""
        return self.state not in ("unavailable", "missing")

    @property
    def depth(self) -> str:
        """The kind of broker and the known counts, as text."""
        counts = {"waiting": self.messages, "dead-lettered": self.dead_messages}
        return ", ".join([self.kind, *(f"{count:,} {label}" for label, count in counts.items() if count is not None)])

    @property
    def summary(self) -> str:
        """The name, depth, problem and advice in one line."""
        detail = "; ".join(filter(None, (self.problem, self.advice)))
        return f"{self.name} ({self.depth})" + (f": {detail}" if detail else "")


def statuses(ledger: Ledger, queues: Collection[QueueSettings]) -> list[QueueStatus]:
    """Query the brokers and the ledger. Blocks. A broker failure is a state, not an exception."""
    probes, now = list(zip(queues, _probe_all(queues, _STATUS_TIMEOUT_S, ledger), strict=True)), ledger.estimate()
    return ledger.read_sync(
        lambda tx: [
            _with_block(tx, now, _with_consumer(tx, now, queue, _with_import(tx, status))) for queue, status in probes
        ]
    )


def check(
    queues: Collection[QueueSettings], handlers: Collection[str] | None, *, ledger: Ledger | None = None
) -> Iterator[CheckResult]:
    """Check each queue's broker and settings. ``handlers`` is None if no application is configured.

    Only publishing reveals that a broker accepts no messages, so that is read from the workers' records in ``ledger``.
    """
    for queue, status in zip(queues, _probe_all(queues, ledger=ledger), strict=True):
        name = f"queue {queue.name}"
        current = status
        if ledger is not None:
            with contextlib.suppress(RedriveError):  # other checks report an unreadable ledger
                current = ledger.read_sync(partial(_with_block, now=ledger.estimate(), status=status))
        is_unused = queue.kind == "bullmq" and status.state == "missing"  # only a warning, because it may be new
        is_usable = is_unused or (current.is_up and current.state != "blocked")
        yield ok(name, current.depth) if is_usable else failed(name, current.problem, current.advice)
        if is_unused:
            yield warning(f"{name} durability", status.problem, str(status.advice))
        for hazard in _query_hazards(queue, ledger) if status.is_up or is_unused else ():
            yield warning(f"{name} durability", hazard.problem, hazard.advice)
        if queue.consume is None:
            continue
        if handlers is not None and queue.consume not in handlers:
            advice = "register the handler or correct consume, unless another application consumes this queue"
            yield warning(f"{name} handler", f"this application has no handler {queue.consume!r}", advice)
        if queue.kind == "rabbitmq" and queue.key is None:
            advice = "set key to a header or JSON field, or have every producer set a unique message_id"
            yield warning(f"{name} key", "not set: a crash can duplicate messages that have no message_id", advice)


def _query_hazards(queue: QueueSettings, ledger: Ledger | None) -> list[Hazard]:
    async def query() -> list[Hazard]:
        broker, hazards = open_reader(queue) if queue.dead else open_broker(queue), []
        try:
            hazards += await broker.hazards()
            if ledger is not None and isinstance(broker, DestructiveReader):
                await broker.check_owner(ledger.read_sync(read_ledger_id), claim=False)
        except DeadLettersClaimed as error:
            hazards.append(Hazard(error.message.removeprefix(f"queue {queue.name}: "), str(error.hint)))
        except RedriveError as error:
            hazards.append(Hazard(f"not checked: {error.message}", "run redrive check again"))
        finally:
            await broker.close()
        return hazards

    with ThreadPoolExecutor(1, "redrive-queue-status") as thread:  # the caller may be running an event loop
        return thread.submit(run_coroutine, query()).result()


def _probe_all(
    queues: Collection[QueueSettings], timeout_s: float = math.inf, ledger: Ledger | None = None
) -> list[QueueStatus]:
    """Query the brokers concurrently, in threads because the caller may be running an event loop."""
    with ThreadPoolExecutor(max(1, len(queues)), "redrive-queue-status") as threads:
        return list(threads.map(lambda queue: _probe(queue, min(queue.timeout, timeout_s), ledger), queues))


def _probe(queue: QueueSettings, timeout_s: float, ledger: Ledger | None) -> QueueStatus:
    status = QueueStatus(queue.name, queue.kind, queue.consume)
    try:
        depth = run_coroutine(_query_depth(replace(queue, timeout=timeout_s), ledger))
    except RedriveError as error:
        state = "missing" if isinstance(error, QueueMissing | StartUndecided) else "unavailable"
        advice = error.hint or f"check the broker and the settings in [queues.{queue.name}]"
        return replace(status, state=state, problem=error.message.removeprefix(f"queue {queue.name}: "), advice=advice)
    status = replace(status, messages=depth.ready, dead_messages=depth.dead)
    if queue.kind == "bullmq" and depth.ready is None:
        problem = f"BullMQ has not used the queue {queue.prefix}:{queue.queue}"
        advice = "unless the queue is new, correct queue, prefix or the URL's database"
        return replace(status, state="missing", problem=problem, advice=advice)
    if queue.reader is not None:  # its messages are reports, not tasks
        status = replace(status, messages=None, dead_messages=depth.dead or None)
        if depth.dead:
            problem = "the broker keeps task results that could not be stored"
            advice = f"fix the cause in the workers' logs, then run: redrive dead import {queue.name}"
            return replace(status, state="dead_messages", problem=problem, advice=advice)
    # BullMQ keeps failed jobs after they are imported, so their number does not show a problem.
    if depth.dead and queue.kind != "bullmq":
        advice = f"run: redrive dead import {queue.name}"
        if queue.kind == "redis-stream":
            advice = "read them with XRANGE, and delete them with XDEL once they are resolved"
        return replace(status, state="dead_messages", problem=f"{queue.dead!r} contains dead letters", advice=advice)
    return status


async def _query_depth(queue: QueueSettings, ledger: Ledger | None) -> QueueDepth:
    broker = open_broker(queue) if queue.reader is None else open_reader(queue)
    with contextlib.suppress(RedriveError):  # the callers report an unreadable ledger
        if ledger is not None and has_reports_queue(queue):
            ledger.read_sync(cast("ReportReader", broker).load)
        elif ledger is not None and isinstance(broker, StreamBroker):
            broker.ledger_id = ledger.read_sync(read_ledger_id)
    try:
        return await asyncio.wait_for(broker.depth(), queue.timeout)
    except TimeoutError:
        raise BrokerError(f"the broker did not respond within {queue.timeout:g} s") from None
    finally:
        await broker.close()


def _with_block(tx: Tx, now: int, status: QueueStatus) -> QueueStatus:
    """Report a broker that has just refused the workers' messages for lack of memory or disk space."""
    if not status.is_up or not is_publishing_blocked(tx, now, status.name):
        return status
    problem = "the broker accepts no messages, because it is short of memory or disk space"
    advice = "free memory or disk space on the broker; messages wait without using attempts"
    return replace(status, state="blocked", problem=problem, advice=advice)


def _with_import(tx: Tx, status: QueueStatus) -> QueueStatus:
    """Add the reason that workers have stopped importing a queue's dead letters, if there is one."""
    import_state = foreign_letters.queues(tx).get(status.name)
    if import_state is None or import_state.stopped is None or not status.is_up:
        return status
    advice = f"fix the cause, then run: redrive dead import {status.name}"
    return replace(
        status, state="import_stopped", problem=f"importing has stopped: {import_state.stopped}", advice=advice
    )


def _with_consumer(tx: Tx, now: int, queue: QueueSettings, status: QueueStatus) -> QueueStatus:
    """Add the reason that a queue is not being consumed, if there is one."""
    handler = queue.consume
    if handler is None or not status.is_up:
        return status
    routes = {route for worker in fleet.list_workers(tx, now) for route in worker.routes}
    versions = [version for name, version in routes if name == handler]
    state: str | None = backpressure(tx, now, handler, versions, queue.max_backlog, ordered=queue.consumes_in_order)
    if state == "paused":
        problem, advice = f"handler {handler} is paused", "end the pause with redrive resume"
    elif state == "backlog":
        problem = f"handler {handler} has reached max_backlog ({queue.max_backlog:,} waiting jobs)"
        advice = "fix failing jobs, add workers or raise max_backlog"
    elif status.messages and not versions:
        state, problem = "no_worker", f"no running worker has handler {handler}"
        advice = "run: redrive worker --app MODULE:ATTR"
    else:
        return status
    return replace(status, state=state, problem=f"not consumed because {problem}", advice=advice)
