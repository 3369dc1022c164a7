"""The ledger's part in a Redis stream's consumer group."""

from collections.abc import Callable
from functools import partial

from redrive.brokers.broker import Broker, StartUndecided, StreamBroker
from redrive.brokers.settings import QueueSettings
from redrive.ledger.base import Ledger
from redrive.ledger.statements import sql
from redrive.ledger.tables.ledger_id import read_ledger_id
from redrive.ledger.tx import Tx
from redrive.process.dry_run import current_dry_run


def record_start(queue: QueueSettings, tx: Tx, now: int) -> None:
    """Record that the queue's handler has a position in its stream. Unlike the group, this survives a loss of Redis."""
    tx.run(sql("stream_start_record"), _start_key(tx, queue))


async def set_up(queue: QueueSettings, broker: Broker, open_ledger: Callable[[], Ledger]) -> list[str]:
    """Run ``broker.setup``. ``start = "end"`` skips entries only once, because later ones have not been processed."""
    try:
        return await broker.setup()
    except StartUndecided:
        if queue.start != "end" or not isinstance(broker, StreamBroker):
            raise
        if open_ledger().read_sync(lambda tx: tx.rows(sql("stream_started"), _start_key(tx, queue))):
            raise
    created = await broker.setup(skip_entries=True)
    if current_dry_run() is None:
        open_ledger().transact_sync(partial(record_start, queue), "maintenance")
    return created


def _start_key(tx: Tx, queue: QueueSettings) -> tuple[str, str, str]:
    return read_ledger_id(tx), queue.queue, queue.consume or ""
