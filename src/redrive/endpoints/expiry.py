"""Limits on an endpoint's backlog: held events fail at their maximum age, and old failed events are discarded."""

import json
import threading
from collections.abc import Mapping
from functools import partial
from typing import Final

from redrive.domain.delivery import HoldReason
from redrive.domain.outcome import Category
from redrive.endpoints.redelivery import lock_states
from redrive.endpoints.resuming import is_resuming
from redrive.endpoints.store import flow_of
from redrive.ledger.base import Ledger
from redrive.ledger.lifecycle.deadlines import owed_extensions
from redrive.ledger.lifecycle.reap import expire
from redrive.ledger.statements import prefer_index_scans, sql
from redrive.ledger.tables import destinations
from redrive.ledger.tables.audit import append_audit
from redrive.ledger.tx import Row, Tx
from redrive.operations.dead_letters.service import DISCARDED, close_dead_letters
from redrive.webhooks.switching import SYSTEM_ACTOR

_EXPIRY_BATCH_SIZE: Final = 100
_MAX_EXPIRED: Final = 2000
"""Number of events after which a run ends, so that a large backlog does not delay other tenants' notices."""
_DISCARD_BATCH_SIZE: Final = 1000
_TOO_OLD: Final = "older than endpoint_template.recover_window"


def expire_sequenced(ledger: Ledger, stop: threading.Event) -> bool:
    """Dead-letter the sequenced events that have waited for a disabled endpoint for their maximum age.

    The reaper does not see them, because blocked deliveries do not age. Return whether more may remain.
    """
    removed, count = f"%{destinations.REMOVED_SUFFIX}%", 0
    for endpoint_id, tenant, disabled_at in ledger.peek_sync(lambda tx: tx.rows(sql("endpoints_disabled"), (removed,))):
        if stop.is_set():
            break
        overdue = _find_overdue(ledger, tenant, endpoint_id, disabled_at)
        for first in range(0, len(overdue), _EXPIRY_BATCH_SIZE):
            batch: dict[int, int] = dict(overdue[first : first + _EXPIRY_BATCH_SIZE])
            write = partial(_expire_batch, endpoint_id=endpoint_id, disabled_at=disabled_at, expired_at=batch)
            count += ledger.transact_sync(write, "maintenance")
            if count >= _MAX_EXPIRED or stop.is_set():
                return True
    return stop.is_set()


def _find_overdue(ledger: Ledger, tenant: str, endpoint_id: str, disabled_at: int) -> list[Row]:
    params = (*flow_of(tenant, endpoint_id), ledger.estimate(), disabled_at)
    return sorted(ledger.peek_sync(lambda tx: tx.rows(sql("endpoint_overdue_events"), params)))


def _expire_batch(tx: Tx, now: int, endpoint_id: str, disabled_at: int, expired_at: Mapping[int, int]) -> int:
    tx.rows(sql("destination_lock"), (endpoint_id,))
    row = destinations.find(tx, endpoint_id)
    if row is None or row.disabled_at != disabled_at or is_resuming(tx, now, endpoint_id, disabled_at):
        return 0
    holds = (HoldReason.DESTINATION_DISABLED, HoldReason.BLOCKED)
    held = [state.seq for state in lock_states(tx, expired_at) if state.hold in holds]
    paused_us = owed_extensions(tx, now, held)
    seqs = [seq for seq in held if expired_at[seq] + paused_us.get(seq, 0) <= now]
    for seq in seqs:
        expire(tx, now, seq, lambda row: Category.DESTINATION_DISABLED)
    return len(seqs)


def close_old_dead_letters(ledger: Ledger, cutoff: int, stop: threading.Event) -> None:
    """Close the endpoints' dead letters from before ``cutoff``. Ledger retention never deletes an open one."""
    first_endpoint_id = ""

    def read_batch(tx: Tx) -> list[Row]:
        prefer_index_scans(tx, sort=False)
        return tx.rows(sql("endpoint_expired_dead_letters"), (cutoff, first_endpoint_id, _DISCARD_BATCH_SIZE))

    def close(tx: Tx, now: int, numbers: list[int]) -> None:
        if count := close_dead_letters(tx, numbers, (DISCARDED, now, None, SYSTEM_ACTOR, _TOO_OLD)):
            details = json.dumps({"dead_letters": count})
            append_audit(tx, now, SYSTEM_ACTOR, "dead.discarded", "dead letters", _TOO_OLD, None, details)

    while not stop.is_set() and (rows := ledger.read_sync(read_batch)):
        ledger.transact_sync(partial(close, numbers=[number for number, _ in rows]), "maintenance")
        first_endpoint_id = rows[-1][1]
