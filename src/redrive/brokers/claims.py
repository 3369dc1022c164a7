"""Claims a worker's Redis consumer groups and Celery result queues for its ledger, before the worker starts."""

import asyncio
import contextlib
from collections.abc import Iterable
from typing import Final, cast

from redrive.brokers.broker import BrokerError, StreamBroker
from redrive.brokers.dead_letters.readers import ReportReader, has_reports_queue, open_reader
from redrive.brokers.settings import QueueSettings
from redrive.errors import LedgerError
from redrive.ledger.base import Ledger
from redrive.ledger.tables.ledger_id import read_ledger_id
from redrive.ledger.tables.location import check_location

CLAIM_TIMEOUT_S: Final = 3.0
"""Seconds for which an unresponsive broker delays a worker's start."""


async def claim_queues(ledger: Ledger, queues: Iterable[QueueSettings]) -> None:
    """Raise :class:`ClaimRefused` if any of the queues has another owner.

    An outage must not stop a worker, so it is ignored here. Each reader claims again before it reads.
    """
    claimable = [queue for queue in queues if queue.kind == "redis-stream" or has_reports_queue(queue)]
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(CLAIM_TIMEOUT_S):
            await asyncio.gather(*(_claim(ledger, queue) for queue in claimable))


async def _claim(ledger: Ledger, queue: QueueSettings) -> None:
    broker = open_reader(queue)
    try:
        await ledger.read(lambda tx: check_location(tx, ledger.where))  # a copy must not claim with the original's ID
        if isinstance(broker, StreamBroker):
            broker.ledger_id = await ledger.read(read_ledger_id)
            await broker.claim()
        elif has_reports_queue(queue):
            reader = cast("ReportReader", broker)
            await ledger.read(reader.load)
            await reader.claim()
    except BrokerError, LedgerError:
        pass
    finally:
        await broker.close()
