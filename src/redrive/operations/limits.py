"""Limits, set and cleared while workers run."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from typing import Any

from redrive.domain.actor import Role, permit
from redrive.domain.gates import Gate, GateKind, Limit, Rate, WhenFull
from redrive.domain.values import check_label, check_reason
from redrive.errors import Conflict, InvalidInput
from redrive.ledger.base import Ledger
from redrive.ledger.limits import destination_state as switched
from redrive.ledger.limits import gates
from redrive.ledger.limits.gates import GateView
from redrive.ledger.statements import sql
from redrive.ledger.tables import destinations as registry
from redrive.ledger.tx import Tx

__all__ = ["GateView", "Limits"]


class Limits:
    """What gates permit. Every change is on the audit trail, and holds for the whole fleet once the call returns.

    ``configured`` are the application's own limits; they hold again where an operator clears another. A destination is
    named there by its ID, by the name that webhook destinations have (all of that name, each by itself, in whatever
    tenant) or, where none has it, as handlers call their own. Methods block.
    """

    def __init__(self, ledger: Ledger, configured: Mapping[Gate, Limit] | None = None) -> None:
        self._ledger = ledger
        self._configured = dict(configured or {})

    def list(self) -> list[GateView]:
        """Every gate with something in force: a limit, a block, a pause, or a breaker that is not closed."""
        found = self._ledger.read_sync(lambda tx: gates.every(tx, self._ledger.estimate()))
        return [view for view in found if view.in_force]

    def set(
        self,
        gate: Gate,
        *,
        reason: str | None = None,
        actor: str = "library",
        seen: Limit | None = None,
        **changes: Any,
    ) -> GateView:
        """Change what a gate permits: the given fields of :class:`~redrive.domain.gates.Limit`, and no other.

        None takes one away, and the last one as :meth:`clear` does; a rate may be text, as ``10/s``, and without a
        burst it has its own default one. Another rate or burst begins with a full bucket.

        ``seen`` is the limit that the change was made for: :class:`~redrive.errors.Conflict` if it is another by now.
        Raises :class:`~redrive.errors.InvalidInput` for a limit that the gate cannot have, and where nothing is given.
        """
        _check(gate, actor)
        if reason is not None:
            check_reason(reason)
        if not changes:
            raise InvalidInput(
                "nothing to set", param="limit", hint="give a rate, a concurrency, a weight or max_waiting"
            )
        if isinstance(changes.get("rate"), str):
            changes["rate"] = Rate.parse(changes["rate"])

        def operation(tx: Tx, now: int) -> GateView:
            tx.rows(sql("gates_lock"))  # before it is read: what another operator sets meanwhile stays
            before = current = gates.limit_at(tx, gate)
            _check_seen(gate, seen, before)
            if "rate" in changes:
                current = replace(current, burst=None, rate=None)
            if "max_waiting" in changes and changes["max_waiting"] is None:
                current = replace(current, when_full=WhenFull.REFUSE)
            wanted = replace(current, **changes)
            if wanted.empty and not before.empty:
                return gates.clear_limit(tx, now, gate, actor=actor, reason=reason, configured=self._by_id(tx))
            return gates.set_limit(tx, now, gate, wanted, actor=actor, reason=reason)

        return self._ledger.transact_sync(operation)

    def clear(
        self, gate: Gate, *, reason: str | None = None, actor: str = "library", seen: Limit | None = None
    ) -> None:
        """Take an operator's limit away; what the application's configuration permits there holds again.

        ``seen`` is as for :meth:`set`.
        Raises :class:`~redrive.errors.NotFound` where there is none, and :class:`~redrive.errors.Conflict` for a limit
        that is the configuration's own.
        """
        _check(gate, actor)
        if reason is not None:
            check_reason(reason)

        def operation(tx: Tx, now: int) -> None:
            if seen is not None:
                tx.rows(sql("gates_lock"))
                _check_seen(gate, seen, gates.limit_at(tx, gate))
            gates.clear_limit(tx, now, gate, actor=actor, reason=reason, configured=self._by_id(tx))

        self._ledger.transact_sync(operation)

    def unblock(self, gate: Gate, *, reason: str, actor: str = "library") -> None:
        """Let a gate go that a destination's answers have blocked, or whose breaker they have opened.

        Raises :class:`~redrive.errors.NotFound` where neither is so.
        """
        _check(gate, actor)
        check_reason(reason)

        def operation(tx: Tx, now: int) -> None:
            closed = gate.kind is GateKind.DESTINATION and switched.close_breaker(tx, now, gate.name)
            gates.unblock(tx, now, gate, actor=actor, reason=reason, closed=closed)

        self._ledger.transact_sync(operation)

    def apply(self, *, actor: str = "configuration") -> None:
        """Make the configured limits hold where no operator has set others. Workers do it when they start."""
        self._ledger.transact_sync(lambda tx, now: gates.apply_configured(tx, now, self._by_id(tx), actor=actor))

    def _by_id(self, tx: Tx) -> dict[Gate, Limit]:
        """The configured limits, of webhook destinations by their IDs: what is said of an ID goes before a name."""
        if not any(gate.kind is GateKind.DESTINATION for gate in self._configured):
            return self._configured
        named: dict[str, list[str]] = {}
        for row in registry.listed(tx, None):
            named.setdefault(row.name, []).append(row.destination_id)
        found: dict[Gate, Limit] = {}
        for gate, limit in self._configured.items():
            if gate.kind is GateKind.DESTINATION and gate.name in named:
                found |= {Gate(gate.kind, one): limit for one in named[gate.name]}
        return found | {
            gate: limit
            for gate, limit in self._configured.items()
            if gate.kind is not GateKind.DESTINATION or gate.name not in named
        }


def _check_seen(gate: Gate, seen: Limit | None, now: Limit) -> None:
    if seen not in (None, now):
        raise Conflict(f"somebody has changed the limit on {gate} meanwhile", param="gate", hint="look at it again")


def _check(gate: Gate, actor: str) -> None:
    gates.check(gate, Limit())
    check_label(actor, "actor")
    permit(actor, Role.OPERATOR, "set limits", None)
