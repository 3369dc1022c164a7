"""One query that replaces the separate polls of several maintenance tasks, which keeps an idle worker cheap."""

import enum

from redrive.ledger.base import Ledger
from redrive.ledger.statements import sql


class WorkSignal(enum.Enum):
    """A kind of work that a maintenance task waits for, in the order of the query's columns."""

    BATCHES = enum.auto()
    ORDERING = enum.auto()
    POOLS = enum.auto()
    REPLAYS = enum.auto()
    TENANT_SCHEDULES = enum.auto()
    ERASURES = enum.auto()
    SENSITIVE = enum.auto()


def read_signals(ledger: Ledger) -> set[WorkSignal]:
    """Return the kinds of work that a PostgreSQL ledger may have. Each task then checks for itself. Blocks."""
    (row,) = ledger.peek_sync(lambda tx: tx.rows(sql("maintenance_signals"), (ledger.estimate(),)))
    return {signal for signal, is_set in zip(WorkSignal, row, strict=True) if is_set}
