"""Replayed messages that await their consumer's result, and the latest observations of their queues."""

import json
from collections.abc import Mapping, Sequence
from typing import NamedTuple

from redrive.domain.watch import WatchCheckpoint, WatchClock
from redrive.ledger.statements import prefer_index_scans, sql
from redrive.ledger.tx import Tx


class WatchedMessage(NamedTuple):
    """A published message without a result."""

    seq: int
    replay: int
    tenant: str
    delivery_id: bytes
    published_at: int


class QueueStall(NamedTuple):
    """The messages of one replay and tenant that wait in a broker's queue, for a ``StallReason``."""

    destination: str
    broker_queue: str
    reason: str
    replay: int
    tenant: str
    size: int
    since_at: int


def list_messages(tx: Tx, queue: str) -> list[WatchedMessage]:
    """List the watched messages of a configured queue."""
    prefer_index_scans(tx)
    return [WatchedMessage._make(row) for row in tx.rows(sql("foreign_watch_messages"), (queue,))]


def load_clocks(tx: Tx, queue: str) -> dict[str, WatchClock]:
    """Return the clock of each broker queue that has watched messages of a configured queue."""
    ((document,),) = tx.rows(sql("foreign_watch_clocks"), (queue,))
    return {
        name: WatchClock(**fields | {"checkpoints": tuple(map(WatchCheckpoint._make, fields["checkpoints"]))})
        for name, fields in json.loads(document or "{}").items()
    }


def save(tx: Tx, now: int, queue: str, clocks: Mapping[str, WatchClock], stalls: Sequence[QueueStall]) -> None:
    """Replace the observations of a configured queue."""
    document = json.dumps({name: clock._asdict() for name, clock in clocks.items()})
    tx.run(sql("foreign_watch_save"), (queue, document, json.dumps(sorted(stalls)) if stalls else None, now))


def list_stalls(tx: Tx) -> list[QueueStall]:
    """List the stalls of running replays."""
    documents = tx.rows(sql("foreign_watch_stalls"))
    stalls = [QueueStall._make(fields) for (document,) in documents for fields in json.loads(document)]
    running = {replay for (replay,) in tx.rows(sql("foreign_watch_replays"))} if stalls else set()
    return [stall for stall in stalls if stall.replay in running]
