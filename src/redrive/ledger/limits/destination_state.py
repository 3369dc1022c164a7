"""What else changes when a destination is disabled or enabled: its breaker, its next trial delivery, its history.

Each function is a part of the transaction that disables or enables it.
"""

from __future__ import annotations

from typing import Final

from redrive.domain.breaker import BreakerRules
from redrive.domain.gates import Breaker, Gate, GateKind
from redrive.ledger.limits import gates
from redrive.ledger.statements import sql
from redrive.ledger.tx import Tx

FIRST_PROBE_US: Final = BreakerRules().probe_us
"""When redrive has disabled a destination, the first trial delivery goes to it after so long. The next ones go after as
long again as it has been disabled, and once a day at least.
"""


def disabled(tx: Tx, now: int, destination_id: str, why: str, probe_us: int = FIRST_PROBE_US) -> None:
    """Redrive itself disables a destination: plan a trial delivery in ``probe_us``, close the breaker, note it in the
    history.
    """
    tx.run(sql("destination_probe"), (destination_id, now + probe_us, None))
    # Before the note: this waits for a claim that tries the destination now, whose line then comes first.
    close_breaker(tx, now, destination_id)
    gates.event(tx, now, Gate(GateKind.DESTINATION, destination_id), "disabled", why)


def close_breaker(tx: Tx, now: int, destination_id: str) -> bool:
    """Close a destination's breaker and forget what attempts there have shown. False: it was closed already.

    Locks the breaker's window before the gate, as workers' reports do, so that neither waits for the other in a circle.
    """
    tx.run(sql("breaker_window_drop"), (destination_id,))
    found = tx.rows(sql("breaker_find"), (destination_id,))
    if not found or found[0][0] == Breaker.CLOSED:
        return False
    tx.rows(sql("breaker_set"), (destination_id, int(Breaker.CLOSED), None, 0, 0))
    gates.tidy(tx, now)
    return True


def taken_over(tx: Tx, now: int, destination_id: str, why: str) -> bool:
    """An operator disables a destination that redrive had already disabled: no trial delivery enables it again. False:
    redrive had not disabled it.
    """
    if not tx.run(sql("destination_taken_over"), (destination_id, why, now)):
        return False
    gates.event(tx, now, Gate(GateKind.DESTINATION, destination_id), "disabled", why)
    return True


def enabled(tx: Tx, now: int, destination_id: str, why: str) -> None:
    """A destination is enabled: cancel its trial delivery, and close its breaker, which may have been open for long."""
    tx.run(sql("destination_probe"), (destination_id, None, None))
    close_breaker(tx, now, destination_id)
    gates.event(tx, now, Gate(GateKind.DESTINATION, destination_id), "enabled", why)
