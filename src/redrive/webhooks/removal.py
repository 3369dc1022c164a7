"""Removing a destination. Its row stays, so that its history remains readable."""

import contextlib
import json
import threading
from collections.abc import Iterable
from dataclasses import dataclass
from functools import partial
from typing import Final

from redrive.domain.delivery import ReasonCode
from redrive.domain.limits import Gate, GateKind
from redrive.domain.units import DAY
from redrive.errors import NotFound
from redrive.ledger.base import Ledger
from redrive.ledger.lifecycle.cancel import cancel, lock_deliveries
from redrive.ledger.limits import destination_state, pauses
from redrive.ledger.records import Record
from redrive.ledger.statements import prefer_index_scans, sql
from redrive.ledger.tables import destinations
from redrive.ledger.tables.audit import append_audit
from redrive.ledger.tables.destinations import DestinationRow
from redrive.ledger.tx import Tx
from redrive.webhooks.model import disabled_rows

_BATCH: Final = 1000
"""Number of deliveries cancelled per transaction."""


@dataclass(frozen=True, slots=True)
class RemovalImpact(Record):
    """The deliveries that are affected by removing a destination."""

    destination_id: str
    waiting: int
    """Waiting deliveries, including held ones. They are cancelled."""
    running: int
    """Deliveries with a request in flight. They are cancelled unless the request succeeds."""
    dead_letters: int
    """Open dead letters. They stay open until discarded, but cannot be replayed."""


def preview(tx: Tx, destination_id: str) -> RemovalImpact:
    """Count a destination's unfinished deliveries and open dead letters."""
    prefer_index_scans(tx)
    return RemovalImpact(destination_id, *tx.rows(sql("removal_counts"), (destination_id,))[0])


def mark_removed(tx: Tx, now: int, row: DestinationRow, actor: str, reason: str) -> None:
    """Stop fan-out to a locked destination, and free its name."""
    new_name = destinations.remove(tx, now, row, reason)
    destination_state.close_breaker(tx, now, row.destination_id)
    tx.run(sql("failure_streak_end"), (row.destination_id,))
    before, after = (json.dumps({"name": audited_name}) for audited_name in (row.name, new_name))
    append_audit(tx, now, actor, "destination.remove", row.destination_id, reason, before, after)


def cancel_deliveries(
    tx: Tx, now: int, seqs: Iterable[int], actor: str, reason: str, code: ReasonCode = ReasonCode.OTHER
) -> tuple[int, int]:
    """Cancel those deliveries that are waiting, and request it of the running ones. Return both counts."""
    return cancel(tx, now, lock_deliveries(tx, seqs), actor, reason, code=code)


def cancel_pending(
    ledger: Ledger, destination_id: str, actor: str, reason: str, stop: threading.Event | None = None
) -> tuple[int, int]:
    """Cancel a removed destination's deliveries in batches, then end its pause. Return (waiting, running) counts."""
    last_seq = waiting = running = 0

    def read_pending_batch(tx: Tx) -> list[int]:
        prefer_index_scans(tx, sort=False)
        return [row[0] for row in tx.rows(sql("removal_pending"), (destination_id, last_seq, _BATCH))]

    while seqs := ledger.read_sync(read_pending_batch):
        cancel_batch = partial(cancel_deliveries, seqs=seqs, actor=actor, reason=f"destination removed: {reason}")
        cancelled, requested = ledger.transact_sync(cancel_batch, "operator")
        last_seq, waiting, running = seqs[-1], waiting + cancelled, running + requested
        if stop is not None and stop.is_set():
            return waiting, running
    scope = Gate(GateKind.DESTINATION, destination_id)
    with contextlib.suppress(NotFound):
        ledger.transact_sync(lambda tx, now: pauses.resume(tx, now, scope, actor=actor, reason=reason), "operator")
    return waiting, running


def finish(ledger: Ledger, actor: str, stop: threading.Event | None) -> int:
    """Cancel the deliveries left by an interrupted removal or a concurrent publish, and return the count."""
    recent_since = ledger.estimate() - DAY

    def unfinished(tx: Tx) -> list[DestinationRow]:
        # Workers hold such deliveries instead of sending them, so older removals need no scan of their history.
        removed = [row for row in disabled_rows(tx) if row.removed]
        held = destinations.held_destinations(tx) if removed else set()
        return [
            row
            for row in removed
            if row.destination_id in held
            or (row.updated_at > recent_since and destinations.has_waiting(tx, row.destination_id))
        ]

    rows = ledger.read_sync(unfinished)
    return sum(cancel_pending(ledger, row.destination_id, actor, row.disabled_why or "", stop)[0] for row in rows)
