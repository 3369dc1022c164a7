"""Periodic cleanup: end expired pauses, merge rejection counts, and delete unused limit scope rows and old history."""

import threading
from functools import partial
from itertools import batched
from typing import Final

from redrive.domain.units import DAY
from redrive.ledger.base import Ledger
from redrive.ledger.lifecycle import deadlines
from redrive.ledger.limits import limit_scopes
from redrive.ledger.statements import sql
from redrive.ledger.tx import Tx

HISTORY_US: Final = 90 * DAY
"""Retention period of limit scope history."""
CHUNK_SIZE: Final = 1000


def clean_up(ledger: Ledger, stop: threading.Event | None = None) -> bool:
    """Run all pending cleanup in short transactions. Return False if there was nothing to do.

    Blocks, and is safe to run concurrently. If ``stop`` is set, it returns after the current transaction and the next
    call continues the work.
    """
    now = ledger.estimate()
    had_idle_scopes = _delete_idle_scopes(ledger, now, stop)
    # An idle worker writes nothing.
    if not ledger.peek_sync(lambda tx: tx.rows(sql("cleanup_due"), (now, now - HISTORY_US)))[0][0]:
        return had_idle_scopes
    while ledger.transact_sync(_clean_up_step):
        if stop is not None and stop.is_set():
            break
    return True


def _delete_idle_scopes(ledger: Ledger, now: int, stop: threading.Event | None) -> bool:
    """Delete the permits and inherited rows of scopes that are now idle, and return whether there were any."""
    numbers = [number for (number,) in ledger.peek_sync(lambda tx: tx.rows(sql("limit_scopes_idle"), (now,)))]
    for chunk in batched(numbers, CHUNK_SIZE):
        if stop is None or not stop.is_set():
            ledger.transact_sync(partial(limit_scopes.delete_idle, numbers=chunk))
    return bool(numbers)


def _clean_up_step(tx: Tx, now: int) -> bool:
    """Run one cleanup step and return whether more work may remain."""
    if deadlines.run_maintenance(tx, now):
        return True
    limit_scopes.delete_unused(tx, now)
    tx.run(sql("rejections_fold"))
    return tx.run(sql("limit_scope_events_prune"), (now - HISTORY_US, CHUNK_SIZE)) == CHUNK_SIZE
