"""Read access to dead letters imported from brokers. ``redrive.bridge.letters`` writes them."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import NamedTuple

from redrive.ledger.statements import sql
from redrive.ledger.tx import Tx, int_array


class ForeignQueue(NamedTuple):
    """A queue's settings and state, as last recorded by an importer."""

    name: str
    source: str
    """A hash of the dead-letter queue's address."""
    origin: str
    """The broker's name of the queue itself."""
    idempotent: int
    watch_us: int
    depth: int | None
    checked_at: int
    stopped: str | None
    """Why workers have stopped importing, or None."""


class ForeignLetter(NamedTuple):
    """The facts about an imported message that a replay plan needs."""

    origin: str
    expires_at: int | None
    replays: int
    """Number of times that the message was replayed and failed again before this import."""


def queues(tx: Tx) -> dict[str, ForeignQueue]:
    """Return the queues whose dead letters have been imported, by name."""
    return {row[0]: ForeignQueue._make(row) for row in tx.rows(sql("foreign_queues"))}


def find(tx: Tx, seqs: Collection[int]) -> dict[int, ForeignLetter]:
    """Return the imported letters among these deliveries, by seq."""
    rows = tx.rows(sql("foreign_find"), (int_array(tx, seqs),)) if seqs else []
    return {seq: ForeignLetter._make(rest) for seq, *rest in rows}


def origin_of(known: Mapping[str, ForeignQueue], name: str, origin: str) -> ForeignQueue | None:
    """Find ``origin`` among the queues that share a dead-letter queue with the queue ``name``."""
    own = known[name]
    return next((one for one in (own, *known.values()) if (one.source, one.origin) == (own.source, origin)), None)
