"""The pace of destinations that answer 429 without saying when to come back: a rate at their gate, learnt from what
gets through. One transaction's body.

It is of the whole fleet, as every rate is. Where an operator or the configuration has set a limit, that stands.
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
"""A pace changes about once a second, however many workers report."""
QUIET_US: Final = 60_000_000
"""A destination that nobody has called for so long is called as fast as work comes again."""


class Change(NamedTuple):
    """Another pace for a gate; None: none any more."""

    rate: Rate | None
    is_new: bool


def is_learnt(tx: Tx, gate: Gate) -> bool:
    """Whether a gate has a rate that answers have taught."""
    row = gates.stored(tx, gate)
    return row is not None and row.origin == gates.ANSWERS


def changes(tx: Tx, now: int, tallies: Sequence[DestinationTally]) -> dict[Gate, Change]:
    """What follows from a report for the pace of each destination."""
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
    found: dict[Gate, Change] = {}
    for gate, (succeeded, throttled) in seen.items():
        if gate in held:
            rate, at = held[gate]
            if now >= at + STEP_US and (succeeded or throttled):
                found[gate] = Change(paced(rate, succeeded, throttled), is_new=False)
        elif throttled and ((view := gates.find(tx, now, gate)) is None or view.origin is None):
            found[gate] = Change(paced(None, succeeded, throttled), is_new=True)
    return found | {gate: Change(None, is_new=False) for gate, (_, at) in held.items() if now >= at + QUIET_US}


def apply(tx: Tx, now: int, changed: Mapping[Gate, Change]) -> None:
    """Hold these paces from now on. The gates are locked, where there are several."""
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
            gates.event(tx, now, gate, "slowed", f"it answers 429: {rate}")
