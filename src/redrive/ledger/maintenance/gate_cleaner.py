"""What pauses, gates and counts leave behind: pauses whose time is over end, idle gates go, and so does old history."""

from __future__ import annotations

import threading
from typing import Final

from redrive.domain.units import DAY
from redrive.ledger.base import Ledger
from redrive.ledger.limits import gates, pauses
from redrive.ledger.statements import sql
from redrive.ledger.tx import Tx

HISTORY_US: Final = 90 * DAY
"""What happened to gates is kept for so long."""
CHUNK: Final = 1000


def clean_up(ledger: Ledger, stop: threading.Event | None = None) -> bool:
    """Do all there is to do, in short transactions; False: nothing was. Blocks; several at once are harmless.

    Once ``stop`` is set it ends after the transaction that it is in; the next call goes on from there.
    """
    now = ledger.estimate()
    # An idle worker writes nothing.
    if not ledger.peek_sync(lambda tx: tx.rows(sql("cleanup_due"), (now, now - HISTORY_US)))[0][0]:
        return False
    while ledger.transact_sync(_step):
        if stop is not None and stop.is_set():
            break
    return True


def _step(tx: Tx, now: int) -> bool:
    """True: there may be more to do."""
    if pauses.tick(tx, now):
        return True
    gates.tidy(tx, now)
    tx.run(sql("rejections_fold"))
    return tx.run(sql("gate_events_prune"), (now - HISTORY_US, CHUNK)) == CHUNK
