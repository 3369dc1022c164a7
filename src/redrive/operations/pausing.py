"""Pausing all work or one handler, destination, tenant or credential scope, and holding individual deliveries."""

from __future__ import annotations

import shlex
import time
from collections.abc import Callable
from typing import Final

from redrive.domain.actor import Actor, Role, permit, tenants_of
from redrive.domain.delivery import Disposition, Hold
from redrive.domain.gates import Gate, GateKind
from redrive.domain.handlers import has_registered_destinations
from redrive.domain.identity import from_text, to_text
from redrive.domain.values import check_label, check_reason
from redrive.errors import Conflict
from redrive.ledger.base import Ledger
from redrive.ledger.lifecycle.close import StateRow, note, state_of
from redrive.ledger.limits import pauses
from redrive.ledger.limits.pauses import Board
from redrive.ledger.queries import timeline as timelines
from redrive.ledger.records import Count, PauseView, iso
from redrive.ledger.statements import sql
from redrive.ledger.stats import in_doubt as doubts
from redrive.ledger.tables import destinations as registry
from redrive.ledger.tables.audit import append_audit
from redrive.ledger.tables.history import BY_OPERATOR
from redrive.ledger.tx import Tx

_POLL_S: Final = 0.05


class Pausing:
    """Pause and resume scopes, and hold individual deliveries.

    Methods block. In a coroutine, call them with ``asyncio.to_thread``.
    """

    def __init__(self, ledger: Ledger) -> None:
        self._ledger = ledger

    def pause(
        self,
        gate: Gate,
        *,
        reason: str,
        actor: str = "library",
        for_us: int | None = None,
        stop_age: bool = False,
        replace: bool = False,
    ) -> PauseView:
        """Pause a scope, so that no worker starts an attempt in it after this call returns.

        Running attempts finish. Paused deliveries do not use up attempts.

        Args:
            gate: Scope to pause.
            reason: Explanation for the audit log.
            actor: User to authorize and record in the audit log.
            for_us: Duration in microseconds. None pauses until :meth:`resume` is called.
            stop_age: Exclude the paused time from ``max_age``, so that deliveries do not expire while paused.
            replace: Replace an existing pause on this scope.

        Raises:
            Conflict: The scope is already paused and ``replace`` is false.
        """
        check_reason(reason)
        check_label(actor, "actor")

        def operation(tx: Tx, now: int) -> PauseView:
            _permit(tx, actor, gate, "pause work")
            return pauses.place(
                tx, now, gate, actor=actor, reason=reason, for_us=for_us, stop_age=stop_age, replace=replace
            )

        return self._ledger.transact_sync(operation, "operator")

    def resume(
        self, gate: Gate, *, reason: str, actor: str = "library", progress: Callable[[int], None] | None = None
    ) -> PauseView:
        """End a pause, so that the scope's deliveries can start immediately.

        After a pause with ``stop_age``, deadlines are extended in batches. Workers handle running deliveries, and
        finish the batches if this process crashes.

        Args:
            gate: Scope to resume.
            reason: Explanation for the audit log.
            actor: User to authorize and record in the audit log.
            progress: Called with the number of batches completed.

        Raises:
            NotFound: The scope is not paused.
        """
        check_reason(reason)
        check_label(actor, "actor")

        def operation(tx: Tx, now: int) -> PauseView:
            _permit(tx, actor, gate, "resume work")
            return pauses.resume(tx, now, gate, actor=actor, reason=reason)

        ended = self._ledger.transact_sync(operation, "operator")
        chunks = 0
        while ended.age == "stop":
            given = self._ledger.transact_sync(lambda tx, now: pauses.give_back(tx, now, ended.number), "reap")
            chunks += 1
            if progress is not None:
                progress(chunks)
            if given.done or not given.moved:
                break
        return ended

    def in_doubt(self, gate: Gate, *, actor: str = "library", paused: bool = False) -> Count | None:
        """Count a scope's waiting deliveries that may already have taken effect and will be retried.

        Deliveries held by an operator are not counted.

        Args:
            gate: Scope to check.
            actor: User whose permissions apply.
            paused: Raise :class:`NotFound` unless the scope is paused.

        Returns:
            The count, or None if it is unknown or the actor may not access the whole scope.
        """

        def query(tx: Tx) -> Count | None:
            if isinstance(actor, Actor) and not actor.sees_all:
                whose = gate.name if gate.kind is GateKind.TENANT else None
                if gate.kind is GateKind.DESTINATION and (found := registry.find(tx, gate.name)) is not None:
                    whose = found.tenant
                if whose is None or actor.event_types is not None or not actor.may_touch(whose):
                    return None
            if paused:
                pauses.find(tx, self._ledger.estimate(), gate)
            return doubts.behind(tx, gate)

        return self._ledger.read_sync(query)

    def board(self) -> Board:
        """Return the active pauses."""
        now = self._ledger.estimate()
        return self._ledger.read_sync(lambda tx: pauses.board(tx, now))

    def hold(self, delivery_id: str, *, reason: str, actor: str = "library", wait_s: float = 0.0) -> None:
        """Hold a waiting delivery until :meth:`release` is called. Time on hold counts toward ``max_age``.

        Args:
            delivery_id: Delivery ID.
            reason: Explanation for the audit log.
            actor: User to authorize and record in the audit log.
            wait_s: Seconds to wait for a running attempt to end.

        Raises:
            Conflict: The delivery is still running after ``wait_s``, is already held, or has ended.
            NotFound: The delivery does not exist.
        """
        check_reason(reason)
        check_label(actor, "actor")
        target = to_text("dlv", from_text("dlv", delivery_id))

        def operation(tx: Tx, now: int) -> bool:
            seq, row = _locked(tx, delivery_id)
            _permit_one(tx, actor, seq, "hold deliveries")
            if row.disposition == Disposition.LEASED:
                return False
            if row.disposition != Disposition.WAITING:
                raise _ended(delivery_id, row)
            if row.hold == Hold.OPERATOR:
                raise Conflict(f"delivery {delivery_id} is already held{_by(tx, seq, BY_OPERATOR)}", param="id")
            tx.run(sql("hold_one"), (seq, int(Hold.OPERATOR)))
            note(tx, now, seq, "held", row.generation, row.fence, BY_OPERATOR, actor, reason)
            append_audit(tx, now, actor, "delivery.held", target, reason, "waiting", "held")
            return True

        until = time.monotonic() + wait_s
        while not self._ledger.transact_sync(operation, "operator"):
            if time.monotonic() >= until:
                raise Conflict(
                    f"delivery {delivery_id} is being attempted",
                    param="id",
                    hint="pass --wait 1m to hold the delivery when the attempt ends, or cancel the delivery",
                )
            time.sleep(_POLL_S)

    def release(self, delivery_id: str, *, reason: str, actor: str = "library") -> bool:
        """Remove an operator's hold from a delivery.

        Args:
            delivery_id: Delivery ID.
            reason: Explanation for the audit log.
            actor: User to authorize and record in the audit log.

        Returns:
            True if the delivery can start, or False if it stays held because its destination is disabled.

        Raises:
            Conflict: The delivery is not held by an operator.
            NotFound: The delivery does not exist.
        """
        check_reason(reason)
        check_label(actor, "actor")
        target = to_text("dlv", from_text("dlv", delivery_id))

        def operation(tx: Tx, now: int) -> tuple[int, StateRow, bool]:
            seq, row = _locked(tx, delivery_id)
            _permit_one(tx, actor, seq, "release deliveries")
            if row.disposition > Disposition.LEASED:
                raise _ended(delivery_id, row)
            if row.hold == Hold.DESTINATION_DISABLED:
                found = registry.find(tx, row.destination)
                whose = row.destination if found is None else f"{found.name} --tenant {shlex.quote(found.tenant)}"
                raise Conflict(
                    f"delivery {delivery_id} is held because its destination is disabled",
                    param="id",
                    hint=f"enable the destination to remove the hold: redrive destination enable {whose}",
                )
            if row.hold != Hold.OPERATOR:
                raise Conflict(f"delivery {delivery_id} is not held", param="id")
            disabled = _disabled(tx, row)
            tx.run(sql("hold_one"), (seq, int(Hold.DESTINATION_DISABLED if disabled else Hold.NONE)))
            note(tx, now, seq, "released", row.generation, row.fence, BY_OPERATOR, actor, reason)
            if disabled:
                note(tx, now, seq, "held", row.generation, row.fence, None, "redrive", "its destination is disabled")
            after = "held: its destination is disabled" if disabled else "waiting"
            append_audit(tx, now, actor, "delivery.released", target, reason, "held", after)
            return seq, row, disabled

        seq, row, disabled = self._ledger.transact_sync(operation, "operator")
        if not disabled:
            return True

        def enabled(tx: Tx, now: int) -> bool:
            """Release the delivery if its destination has just been enabled, since enabling may have missed it."""
            if _disabled(tx, row):
                return False
            registry.hold_waiting(
                tx, now, row.destination, seq - 1, 1, hold=False, actor="redrive", reason="destination enabled"
            )
            return True

        return self._ledger.transact_sync(enabled, "operator")


def _permit(tx: Tx, actor: str, gate: Gate, doing: str) -> None:
    """Authorize an action on a scope. A scope that spans tenants requires access to all tenants."""
    tenant = gate.name if gate.kind is GateKind.TENANT else None
    if tenants_of(actor) is not None and gate.kind is GateKind.DESTINATION:
        found = registry.find(tx, gate.name)
        tenant = None if found is None else found.tenant
    permit(actor, Role.OPERATOR, doing, tenant)


def _permit_one(tx: Tx, actor: str, seq: int, doing: str) -> None:
    view = timelines.show(tx, seq)
    permit(actor, Role.OPERATOR, doing, view.tenant, event_type=view.event_type)


def _locked(tx: Tx, delivery_id: str) -> tuple[int, StateRow]:
    seq = timelines.find(tx, delivery_id)
    row = state_of(tx, seq)
    if row is None:
        timelines.show(tx, seq)  # raises NotFound
        raise AssertionError("a delivery without a state")
    return seq, row


def _disabled(tx: Tx, row: StateRow) -> bool:
    found = registry.find(tx, row.destination) if has_registered_destinations(row.handler) else None
    return found is not None and not found.enabled


def _ended(delivery_id: str, row: StateRow) -> Conflict:
    return Conflict(
        f"delivery {delivery_id} has already ended as {Disposition(row.disposition).label}",
        param="id",
        hint="nothing was changed",
    )


def _by(tx: Tx, seq: int, category: str) -> str:
    entries = [row for row in tx.rows(sql("transitions"), (seq,)) if row[2] == "held" and row[5] == category]
    if not entries:
        return ""
    at, actor, reason = entries[-1][1], entries[-1][6], entries[-1][7]
    return f", by {actor} since {iso(at)}: {reason}"
