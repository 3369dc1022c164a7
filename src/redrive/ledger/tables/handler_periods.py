"""Each handler's attempts per minute and per hour, written with the workers' reports."""

import json
from collections.abc import Sequence
from typing import Final

from redrive.domain.units import DAY, HOUR, MINUTE
from redrive.domain.worker_report import HandlerTally
from redrive.ledger.statements import sql
from redrive.ledger.tx import Tx

RETENTION_US: Final = {MINUTE: 3 * HOUR, HOUR: 7 * DAY}
"""How long the rows of each period length are kept."""
SHARDS: Final = 4
"""Rows per handler and period on PostgreSQL, to reduce lock contention between workers."""


def add(tx: Tx, now: int, worker: int, tallies: Sequence[HandlerTally]) -> None:
    """Add a worker's tallies to the current minute and hour, and delete expired periods."""
    if not tallies:
        return
    ordered = sorted(tallies, key=lambda tally: tally.handler)  # to avoid deadlocks between reports
    rows = [
        (period_us // MINUTE, now - now % period_us, sum(tally.histogram.values()), *tally)
        for period_us in RETENTION_US
        for tally in ordered
    ]
    tx.post(sql("handler_periods_prune"), (now - RETENTION_US[MINUTE], now - RETENTION_US[HOUR]))
    tx.post(sql("handler_period_add"), (json.dumps(rows), 0 if tx.dialect == "sqlite" else worker % SHARDS))
