"""Each worker's current number of stuck attempts by handler, stored beside the work counters."""

from __future__ import annotations

import json
from collections.abc import Sequence
from typing import Final

from redrive.domain.units import SECOND
from redrive.ledger.statements import sql
from redrive.ledger.tx import Tx

EXPIRY_US: Final = 15 * SECOND
"""Workers repeat their counts every second, so older counts belong to a worker that has stopped."""


def record(tx: Tx, now: int, worker: int, counts: Sequence[tuple[str, int]]) -> None:
    """Replace a worker's counts of attempts still running past their timeout, given as (handler, count) pairs."""
    tx.post(sql("stuck_clear"), (str(worker), now - EXPIRY_US))
    rows = [("stuck", handler, "", str(worker), count) for handler, count in counts]
    tx.post(sql("work_counter_add"), (json.dumps(rows), 0, now))


def by_handler(tx: Tx, now: int) -> dict[str, int]:
    """Return the number of stuck attempts per handler, summed over all running workers."""
    return dict(tx.rows(sql("stuck_handlers"), (now - EXPIRY_US,)))
