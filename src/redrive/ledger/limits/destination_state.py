"""Update a destination's circuit breaker, trial delivery and history when it is disabled, enabled or resumed.

These functions run in the transaction that makes the change.
"""

from typing import Final

from redrive.domain.breaker import BreakerRules
from redrive.domain.delivery import ReasonCode
from redrive.domain.limits import Breaker, Gate, GateKind
from redrive.ledger.limits import limit_scopes
from redrive.ledger.statements import sql
from redrive.ledger.tables import failure_streaks
from redrive.ledger.tables.audit import append_audit
from redrive.ledger.tx import Tx

FIRST_PROBE_US: Final = BreakerRules().probe_us
"""Delay before the first trial delivery to an automatically disabled destination.

Each later delay equals the time that the destination has been disabled so far, up to one day.
"""
DISABLED_MANUALLY: Final = "disabled through the endpoints API"
"""The reason that ``Endpoints.disable`` records."""


def record_disabled(tx: Tx, now: int, destination_id: str, why: str, probe_us: int = FIRST_PROBE_US) -> None:
    """Record an automatic disable, close the circuit breaker and schedule a trial delivery in ``probe_us``."""
    tx.run(sql("destination_probe"), (destination_id, now + probe_us, None))
    # This waits for any claim that is probing the destination, so that its history entry precedes the one below.
    close_breaker(tx, now, destination_id)
    failure_streaks.record_disabled(tx, now, destination_id)
    limit_scopes.record_event(tx, now, Gate(GateKind.DESTINATION, destination_id), "disabled", why)


def close_breaker(tx: Tx, now: int, destination_id: str) -> bool:
    """Close a destination's circuit breaker and reset its counts. Return False if it was already closed.

    Locks the breaker window before the limit scope row, in the same order as worker reports, to avoid deadlocks.
    """
    tx.run(sql("breaker_window_drop"), (destination_id,))
    rows = tx.rows(sql("breaker_find"), (destination_id,))
    if not rows or rows[0][0] == Breaker.CLOSED:
        return False
    tx.rows(sql("breaker_set"), (destination_id, int(Breaker.CLOSED), None, 0, 0))
    limit_scopes.delete_unused(tx, now)
    return True


def end_cooldown(tx: Tx, now: int, *, destination: str, actor: str, reason: str | None) -> None:
    """Allow an open circuit breaker's next trial delivery now. A receiver's Retry-After still applies.

    Closing the breaker would waste the backlog's attempts if the fix did not work.
    """
    if tx.run(sql("breaker_end_cooldown"), (destination, now)):
        target = str(Gate(GateKind.DESTINATION, destination))
        append_audit(tx, now, actor, "gate.trial_requested", target, reason)


def taken_over(tx: Tx, now: int, destination_id: str, why: str, code: ReasonCode = ReasonCode.OTHER) -> bool:
    """Convert an automatic disable to a manual one, so that no trial delivery re-enables the destination.

    An operator's disable also replaces a customer's, so that the customer cannot reverse it. Returns False if the
    destination was disabled in neither way.
    """
    if not tx.run(sql("destination_taken_over"), (destination_id, why, now, code.value)):
        return False
    limit_scopes.record_event(tx, now, Gate(GateKind.DESTINATION, destination_id), "disabled", why)
    return True


def record_enabled(tx: Tx, now: int, destination_id: str, why: str) -> None:
    """Record that a destination was enabled, cancel its trial delivery and close its circuit breaker."""
    tx.run(sql("destination_probe"), (destination_id, None, None))
    close_breaker(tx, now, destination_id)
    failure_streaks.restart(tx, destination_id)
    limit_scopes.record_event(tx, now, Gate(GateKind.DESTINATION, destination_id), "enabled", why)
