"""Adaptive rate limits for destinations that return 429 without Retry-After.

The rate is derived from the requests that succeed and, like every rate limit, applies across all workers. A limit set
by an operator or the configuration takes precedence. All functions run in the caller's transaction.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Final, NamedTuple

from redrive.domain.gates import Gate, GateKind, Rate, paced
from redrive.domain.handlers import WEBHOOK
from redrive.domain.worker_report import DestinationTally
from redrive.ledger.limits import gates
from redrive.ledger.statements import sql
from redrive.ledger.tx import Tx

STEP_US: Final = 900_000
"""Minimum interval between changes to an adaptive rate, regardless of the number of workers."""
QUIET_US: Final = 60_000_000
"""Idle time after which a destination's adaptive rate limit is removed."""


class RateChange(NamedTuple):
    """A new adaptive rate for a limit scope. A ``rate`` of None removes the limit."""

    rate: Rate | None
    is_new: bool


def is_learnt(tx: Tx, gate: Gate) -> bool:
    """Return whether the scope has an adaptive rate limit."""
    row = gates.stored(tx, gate)
    return row is not None and row.origin == gates.ANSWERS


def changes(tx: Tx, now: int, tallies: Sequence[DestinationTally]) -> dict[Gate, RateChange]:
    """Compute the adaptive rate changes that follow from a worker's report."""
    held = {
        Gate(GateKind(kind), name): (Rate(tokens, per_us), at)
        for kind, name, tokens, per_us, at in tx.rows(sql("gates_paced"))
    }
    seen: dict[Gate, list[int]] = {}
    for one in tallies:
        if one.throttled or held:
            counts = seen.setdefault(gates.answering(tx, WEBHOOK, one.destination), [0, 0])
            counts[0] += one.succeeded
            counts[1] += one.throttled
    found: dict[Gate, RateChange] = {}
    for gate, (succeeded, throttled) in seen.items():
        if gate in held:
            rate, at = held[gate]
            if now >= at + STEP_US and (succeeded or throttled):
                found[gate] = RateChange(paced(rate, succeeded, throttled), is_new=False)
        elif throttled and ((view := gates.find(tx, now, gate)) is None or view.origin is None):
            found[gate] = RateChange(paced(None, succeeded, throttled), is_new=True)
    return found | {gate: RateChange(None, is_new=False) for gate, (_, at) in held.items() if now >= at + QUIET_US}


def apply(tx: Tx, now: int, changed: Mapping[Gate, RateChange]) -> None:
    """Store new adaptive rate limits. If there are several, the caller must have locked their limit scopes' rows."""
    for gate, (rate, is_new) in changed.items():
        origin = None if rate is None else gates.ANSWERS
        numbers = (
            (None, None, None, None)
            if rate is None
            else (rate.tokens, rate.per_us, rate.interval_ns, rate.default_burst)
        )
        row = (int(gate.kind), gate.name, *numbers, None, 1, None, 0, origin, None, None if rate is None else now)
        tx.rows(sql("gate_limit_set"), row)
        if is_new and rate is not None:
            gates.event(tx, now, gate, "slowed", f"rate limited (429): {rate}")
