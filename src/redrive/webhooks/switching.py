"""Enabling and disabling a destination, and holding or releasing its pending deliveries to match."""

import logging
import threading
from collections.abc import Callable
from typing import Final

from redrive.domain.delivery import ReasonCode
from redrive.domain.units import DAY
from redrive.ledger.base import Ledger
from redrive.ledger.lifecycle.holds import hold_waiting
from redrive.ledger.limits import destination_state
from redrive.ledger.statements import sql
from redrive.ledger.tables import destinations
from redrive.ledger.tables.audit import append_audit
from redrive.ledger.tables.destinations import DestinationRow
from redrive.ledger.tx import Tx
from redrive.webhooks.model import disabled_rows, read_records

CHUNK_SIZE: Final = 1000
GONE: Final = "410 Gone"
SYSTEM_ACTOR: Final = "redrive"
"""The actor recorded for automatic changes."""
_STATES: Final = ("enabled", "disabled")
_log = logging.getLogger("redrive.webhooks")


def set_enabled(
    tx: Tx,
    now: int,
    row: DestinationRow,
    enabled: bool,
    actor: str,
    reason: str | None,
    code: ReasonCode = ReasonCode.OTHER,
) -> None:
    """Enable or disable a destination for an operator, with its row locked. Call :func:`set_holds` after the commit.

    Disabling a destination that was disabled automatically makes that manual, so no trial delivery re-enables it.
    Enabling closes the circuit breaker, or probes the destination at once if it was already enabled.
    """
    if enabled:
        tx.run(sql("pause_for_disabled_time"), (row.destination_id, now, SYSTEM_ACTOR, actor))
    if destinations.set_enabled(tx, row.destination_id, enabled, now, None if enabled else reason, code):
        if enabled:
            destination_state.record_enabled(tx, now, row.destination_id, f"by {actor}")
        action, states = ("enable", _STATES[::-1]) if enabled else ("disable", _STATES)
        append_audit(
            tx, now, actor, f"destination.{action}", row.destination_id, reason, *states, code=None if enabled else code
        )
    elif not enabled and destination_state.taken_over(tx, now, row.destination_id, reason or "", code):
        destinations.bump_revision(tx)
        previous_state = row.disabled_why if row.probe_at is None else f"disabled automatically: {row.disabled_why}"
        append_audit(
            tx, now, actor, "destination.disable", row.destination_id, reason, previous_state, "disabled", code=code
        )
    elif enabled:
        destination_state.end_cooldown(tx, now, destination=row.destination_id, actor=actor, reason=reason)


def disable_automatically(
    ledger: Ledger,
    destination_id: str,
    why: str,
    probe_us: int = destination_state.FIRST_PROBE_US,
    still: Callable[[Tx], object] | None = None,
    stop: threading.Event | None = None,
    code: ReasonCode = ReasonCode.OTHER,
) -> None:
    """Disable a destination, hold its pending deliveries, and schedule a notification event.

    ``still`` checks in the transaction that the reason still applies. After ``probe_us``, a trial delivery tests
    whether the destination has recovered. Once ``stop`` is set, the remaining deliveries are left for :func:`finish`.
    """

    def operation(tx: Tx, now: int) -> str | None:
        row = destinations.find(tx, destination_id)
        if (
            row is None
            or (still is not None and not still(tx))
            or not destinations.set_enabled(tx, destination_id, False, now, why, code)
        ):
            return None
        destination_state.record_disabled(tx, now, destination_id, why, probe_us)
        append_audit(tx, now, SYSTEM_ACTOR, "destination.disable", destination_id, why, *_STATES, code=code)
        return row.name

    name = ledger.transact_sync(operation, "operator")
    if name is not None:
        held = set_holds(ledger, destination_id, True, SYSTEM_ACTOR, why, None, stop)
        _log.warning(
            "destination %s (%s) %s; disabled; %d %s held",
            destination_id,
            name,
            f"returned {why}" if code is ReasonCode.GONE else why,
            held,
            "delivery" if held == 1 else "deliveries",
        )


def disable_gone(ledger: Ledger, destination_id: str, probe_us: int = destination_state.FIRST_PROBE_US) -> None:
    """Disable a destination that returned 410 Gone, and hold its pending deliveries."""
    disable_automatically(ledger, destination_id, GONE, probe_us, code=ReasonCode.GONE)


def record_probe(ledger: Ledger, destination_id: str, seq: int, *, delivered: bool) -> None:
    """Record the result of a trial delivery (probe) to an automatically disabled destination.

    A success re-enables the destination and releases its held deliveries.
    """

    def operation(tx: Tx, now: int) -> bool:
        if not tx.run(sql("destination_tried"), (destination_id, seq)):
            return False  # this delivery is no longer the probe
        destinations.bump_revision(tx)
        if not delivered or not destinations.set_enabled(tx, destination_id, True, now, None):
            return False
        destination_state.record_enabled(tx, now, destination_id, f"by {SYSTEM_ACTOR}")
        append_audit(tx, now, SYSTEM_ACTOR, "destination.enable", destination_id, None, *_STATES[::-1])
        return True

    if ledger.transact_sync(operation, "operator"):
        released = set_holds(ledger, destination_id, False, SYSTEM_ACTOR, "enabled", None)
        _log.warning("destination %s has recovered and is enabled; deliveries released: %d", destination_id, released)


def finish(ledger: Ledger, stop: threading.Event | None) -> int:
    """Complete interrupted calls of :func:`set_holds`, and return the number of deliveries changed."""
    recent_since = ledger.estimate() - DAY

    def query(tx: Tx) -> list[tuple[str, bool]]:
        # Runs without the write lock. Held deliveries are indexed, but finding those that should be held scans a
        # destination's history. Only recent changes get that scan: workers hold any other delivery when it is due.
        disabled = {row.destination_id: row.updated_at for row in disabled_rows(tx) if not row.removed}
        recently_disabled = [
            destination_id for destination_id, updated_at in disabled.items() if updated_at > recent_since
        ]
        records = read_records(tx, list(destinations.held_destinations(tx).difference(disabled)))
        to_release = sorted(destination_id for destination_id, record in records.items() if record.row.enabled)
        return [(destination_id, False) for destination_id in to_release] + [
            (destination_id, True)
            for destination_id in recently_disabled
            if destinations.has_waiting(tx, destination_id)
        ]

    unfinished = ledger.read_sync(query)
    return sum(
        set_holds(ledger, destination_id, disabled, SYSTEM_ACTOR, "reconcile", None, stop)
        for destination_id, disabled in unfinished
    )


def set_holds(
    ledger: Ledger,
    destination_id: str,
    hold: bool,
    actor: str,
    reason: str,
    progress: Callable[[int], None] | None,
    stop: threading.Event | None = None,
) -> int:
    """Hold or release a destination's deliveries in batches, so that a large backlog does not block other writers.

    Each batch rechecks the destination's state and stops if a concurrent call has reversed it.
    """
    total, last_seq = 0, 0

    def process_chunk(tx: Tx, now: int) -> tuple[int, int]:
        row = destinations.find(tx, destination_id)
        if row is None or bool(row.enabled) is hold:
            return 0, last_seq
        return hold_waiting(tx, now, destination_id, last_seq, CHUNK_SIZE, hold=hold, actor=actor, reason=reason)

    while True:
        changed, last_seq = ledger.transact_sync(process_chunk, "operator")
        total += changed
        if progress is not None:
            progress(total)
        if changed < CHUNK_SIZE or (stop is not None and stop.is_set()):
            return total
