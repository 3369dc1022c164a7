"""Pausing all work or one handler, destination, tenant or credential scope, and holding individual deliveries."""

import time
from collections.abc import Callable, Iterable
from typing import Final

from redrive.access import lookup
from redrive.access.declaration import BY_TENANT, Operation
from redrive.access.destination_scopes import effective_scope
from redrive.domain.actor import Role, event_types_of, is_unrestricted_actor
from redrive.domain.delivery import Disposition, HoldReason
from redrive.domain.handlers import has_registered_destinations
from redrive.domain.identity import from_text, to_text
from redrive.domain.internal import destination_arguments
from redrive.domain.limits import Gate, GateKind
from redrive.domain.recovery import RecoveryOption
from redrive.errors import Conflict, Forbidden, NotFound
from redrive.health.outlook import BacklogOutlook, BacklogSample, assess, sample_scope
from redrive.ledger.base import Ledger
from redrive.ledger.lifecycle import deadlines
from redrive.ledger.lifecycle.close import StateRow, lock_state
from redrive.ledger.lifecycle.continuation import find_continuations, find_open_dead_letters
from redrive.ledger.lifecycle.holds import hold_waiting, set_hold
from redrive.ledger.lifecycle.transitions import record_transition
from redrive.ledger.limits import pauses
from redrive.ledger.limits.destination_state import end_cooldown
from redrive.ledger.limits.pauses import ActivePauses
from redrive.ledger.limits.scope_names import refuse_limit_only_scope
from redrive.ledger.queries import timeline as timelines
from redrive.ledger.queries.ambiguity import find_recovery_options
from redrive.ledger.queries.own_reasons import without_reasons
from redrive.ledger.records import Count, PauseView
from redrive.ledger.statements import ledger_now, prefer_index_scans, sql
from redrive.ledger.stats import backlog
from redrive.ledger.stats import in_doubt as doubts
from redrive.ledger.stats.failures import destination_names
from redrive.ledger.tables import destinations
from redrive.ledger.tables.audit import append_audit
from redrive.ledger.tables.history import BY_OPERATOR
from redrive.ledger.tx import Tx

_POLL_S: Final = 0.05
SCOPE_ACCESS: Final = Operation(Role.OPERATOR, "pause or resume a scope", BY_TENANT)
"""A pause covers all event types, so an actor who is restricted to some may only hold single deliveries."""


class Pausing:
    """The ledger's side of ``pause`` and ``resume``. It confines an actor to its tenants, but checks no role."""

    def __init__(self, ledger: Ledger) -> None:
        self._ledger = ledger

    def pause(
        self,
        gate: Gate,
        *,
        reason: str,
        actor: str = "library",
        for_us: int | None = None,
        stop_age: bool = True,
        replace: bool = False,
    ) -> PauseView:
        """Pause a scope, so that no worker starts an attempt in it after this call returns.

        ``for_us`` of None pauses until :meth:`resume`. ``stop_age`` excludes the paused time from ``max_age``.
        """

        def write(tx: Tx, now: int) -> PauseView:
            scope = effective_scope(tx, actor, gate)
            refuse_limit_only_scope(tx, scope)
            return pauses.create_pause(
                tx, now, scope, actor=actor, reason=reason, for_us=for_us, stop_age=stop_age, replace=replace
            )

        return self._ledger.transact_sync(write, "operator")

    def resume(
        self, gate: Gate, *, reason: str, actor: str = "library", progress: Callable[[int], None] | None = None
    ) -> PauseView:
        """End a pause, so that the scope's deliveries can start immediately. Probe a destination whose breaker is open.

        After a pause with ``stop_age``, deadlines are extended in batches. Workers handle running deliveries, and
        finish the batches if this process crashes. ``progress`` gets the number of batches completed.
        """

        def write(tx: Tx, now: int) -> PauseView:
            scope = effective_scope(tx, actor, gate, is_stored=pauses.is_paused(tx, now, gate))
            pause = pauses.resume(tx, now, scope, actor=actor, reason=reason)
            if scope.kind is GateKind.DESTINATION:
                end_cooldown(tx, now, destination=scope.name, actor=actor, reason=reason)
            return pause

        ended_pause = self._ledger.transact_sync(write, "operator")
        chunks = 0
        while ended_pause.age == "stop":
            extension = self._ledger.transact_sync(
                lambda tx, now: deadlines.credit_ended_pause(tx, now, ended_pause.number), "reap"
            )
            chunks += 1
            if progress is not None:
                progress(chunks)
            if extension.done or not extension.moved:
                break
        return ended_pause

    def in_doubt(self, gate: Gate, *, actor: str = "library", paused: bool = False) -> Count | None:
        """Count a scope's waiting deliveries that may already have taken effect and will be retried.

        Returns None if the count is unknown or the actor may not access the whole scope. With ``paused``, raises
        :class:`NotFound` unless the scope is paused.
        """
        if event_types_of(actor) is not None:
            return None

        def query(tx: Tx) -> Count | None:
            try:
                scope = lookup.resolve_limit_scope(tx, actor, gate)
            except Forbidden, NotFound:
                return None
            if scope.handler is not None:
                refuse_limit_only_scope(tx, scope)
            now = self._ledger.estimate()
            scope = effective_scope(tx, actor, scope, is_stored=pauses.is_paused(tx, now, scope))
            if paused:
                pauses.find(tx, now, scope)
            return doubts.count_in_scope(tx, scope)

        return self._ledger.read_sync(query)

    def sample(self, scope: Gate, *, tenant: str | None = None) -> BacklogSample:
        """Read the waiting deliveries of a scope to which the caller has checked the actor's access."""

        def query(tx: Tx) -> BacklogSample:
            prefer_index_scans(tx)
            return sample_scope(tx, self._ledger.estimate(), scope, tenant)

        return self._ledger.read_sync(query)

    def sample_deliveries(self, delivery_ids: Iterable[str], *, actor: str) -> BacklogSample:
        """Read some deliveries for :meth:`outlook`."""

        def query(tx: Tx) -> BacklogSample:
            seqs = [lookup.resolve_delivery(tx, actor, delivery_id) for delivery_id in delivery_ids]
            return BacklogSample(backlog.load_deliveries(tx, self._ledger.estimate(), seqs))

        return self._ledger.read_sync(query)

    def outlook(self, sample: BacklogSample, *, actor: str) -> BacklogOutlook:
        """Report how many of the sampled deliveries can start now, and why the others cannot."""
        return self._ledger.read_sync(lambda tx: assess(tx, ledger_now(tx, self._ledger.estimate()), sample, actor))

    def active_pauses(self, *, tenant: str | None = None, actor: str = "library") -> ActivePauses:
        """Return the active pauses that the actor may see, optionally only those that can concern ``tenant``."""
        now = self._ledger.estimate()
        return self._ledger.read_sync(lambda tx: _filter_visible(tx, pauses.load_active(tx, now), actor, tenant))

    def hold(self, delivery_id: str, *, reason: str, actor: str = "library", wait_s: float = 0.0) -> None:
        """Hold a waiting delivery until :meth:`release`. Wait up to ``wait_s`` seconds for a running attempt to end."""
        target = to_text("dlv", from_text("dlv", delivery_id))

        def write(tx: Tx, now: int) -> bool:
            seq, row = _lock_delivery(tx, actor, delivery_id)
            if row.disposition == Disposition.LEASED:
                return False
            if row.disposition != Disposition.WAITING:
                raise _already_ended_error(tx, delivery_id, seq, row)
            if row.hold == HoldReason.OPERATOR:
                hint = f"to see who held it and why, run: redrive show {target}"
                raise Conflict(f"delivery {delivery_id} is already held", param="id", hint=hint)
            set_hold(tx, now, (seq, row.generation, row.fence), HoldReason.OPERATOR, BY_OPERATOR, actor, reason)
            append_audit(tx, now, actor, "delivery.held", target, reason, "waiting", "held")
            return True

        deadline = time.monotonic() + wait_s
        while not self._ledger.transact_sync(write, "operator"):
            if time.monotonic() >= deadline:
                raise Conflict(
                    f"delivery {delivery_id} is being attempted",
                    param="wait",
                    hint="set `wait` to a time such as 1m to hold the delivery when the attempt ends, or cancel it",
                )
            time.sleep(_POLL_S)

    def release(self, delivery_id: str, *, reason: str, actor: str = "library") -> bool:
        """Remove an operator's hold. Return False if the delivery stays held because its destination is disabled."""
        target = to_text("dlv", from_text("dlv", delivery_id))

        def write(tx: Tx, now: int) -> tuple[int, StateRow, bool]:
            seq, row = _lock_delivery(tx, actor, delivery_id)
            if row.disposition > Disposition.LEASED:
                raise _already_ended_error(tx, delivery_id, seq, row)
            if row.hold == HoldReason.DESTINATION_DISABLED:
                destination = destinations.find(tx, row.destination)
                cli_args = (
                    row.destination
                    if destination is None
                    else destination_arguments(destination.name, destination.tenant)
                )
                raise Conflict(
                    f"delivery {delivery_id} is held because its destination is disabled",
                    param="id",
                    hint=f"resume the destination: redrive resume --destination {cli_args} --reason fixed",
                )
            if row.hold != HoldReason.OPERATOR:
                raise Conflict(f"delivery {delivery_id} is not held", param="id")
            deadlines.credit_held_time(tx, now, seq)
            delivery = (seq, row.generation, row.fence)
            if disabled := _is_destination_disabled(tx, row):
                record_transition(tx, now, seq, "released", row.generation, row.fence, BY_OPERATOR, actor, reason)
                hold = HoldReason.DESTINATION_DISABLED
                set_hold(tx, now, delivery, hold, None, "redrive", "its destination is disabled")
            else:
                set_hold(tx, now, delivery, HoldReason.NONE, BY_OPERATOR, actor, reason)
            after = "held: its destination is disabled" if disabled else "waiting"
            append_audit(tx, now, actor, "delivery.released", target, reason, "held", after)
            return seq, row, disabled

        seq, row, disabled = self._ledger.transact_sync(write, "operator")
        if not disabled:
            return True

        def release_if_enabled(tx: Tx, now: int) -> bool:
            """Release the delivery if its destination has just been enabled, since enabling may have missed it."""
            if _is_destination_disabled(tx, row):
                return False
            hold_waiting(
                tx, now, row.destination, seq - 1, 1, hold=False, actor="redrive", reason="destination enabled"
            )
            return True

        return self._ledger.transact_sync(release_if_enabled, "operator")


def _filter_visible(tx: Tx, active: ActivePauses, actor: str, tenant: str | None) -> ActivePauses:
    """Remove the pauses that belong to other tenants. Only unrestricted actors see those of shared scopes."""
    allowed_tenants = lookup.resolve_tenants(actor, tenant)
    if not active.pauses or (allowed_tenants is None and is_unrestricted_actor(actor)):
        return active
    owners = {row.destination_id: row.tenant for row in lookup.visible_destinations(tx, actor, tenant)}
    tenants = set(owners.values()) if allowed_tenants is None else allowed_tenants
    shows_shared = tenant is None and is_unrestricted_actor(actor)
    registered = destination_names(tx, [pause.name for pause in active.pauses if pause.kind == "destination"])

    def is_visible(limit_scope: Gate) -> bool:
        if limit_scope.kind is GateKind.TENANT:
            return limit_scope.name in tenants
        if limit_scope.kind is GateKind.DESTINATION and limit_scope.name in registered:
            return limit_scope.name in owners
        return limit_scope.kind is GateKind.ALL or shows_shared

    credentials = {key: scope for key, scope in active.credentials.items() if shows_shared and key in owners}
    visible = tuple(
        without_reasons(pause) if pause.kind == GateKind.ALL.label and not is_unrestricted_actor(actor) else pause
        for pause in active.pauses
        if is_visible(pauses.limit_scope_of(pause))
    )
    return ActivePauses(visible, credentials, active.django_queues if shows_shared else {})


def _lock_delivery(tx: Tx, actor: str, delivery_id: str) -> tuple[int, StateRow]:
    seq = lookup.resolve_delivery(tx, actor, delivery_id)
    row = lock_state(tx, seq)
    if row is None:
        timelines.load_delivery(tx, seq)  # raises NotFound
        raise AssertionError("a delivery without a state")
    return seq, row


def _is_destination_disabled(tx: Tx, row: StateRow) -> bool:
    destination = destinations.find(tx, row.destination) if has_registered_destinations(row.handler) else None
    return destination is not None and not destination.enabled


def _already_ended_error(tx: Tx, delivery_id: str, seq: int, row: StateRow) -> Conflict:
    next_step = ""
    if replays := tx.rows(sql("replay_has"), (seq, ledger_now(tx, 0))) if find_open_dead_letters(tx, [seq]) else []:
        replay_id, state, _ = replays[0]
        pause_hint = f"to pause the replay, run: redrive pause {replay_id} --reason ...; " * (state == "releasing")
        return Conflict(
            f"delivery {delivery_id} is a dead letter that replay {replay_id} has yet to send",
            param="id",
            hint=f"{pause_hint}to withdraw the delivery permanently, run: redrive cancel {delivery_id} --reason ...",
        )
    if successors := find_continuations(tx, [seq]).get(seq):
        next_step = f"; its work continues as {timelines.load_delivery(tx, successors[-1]).id}"
    elif find_open_dead_letters(tx, [seq]):
        option = find_recovery_options(tx, [seq])[seq]
        check = "check that a second run is safe, then " if option is RecoveryOption.ALLOW_IN_DOUBT else ""
        next_step = f"; to send it again, {check}run: redrive recover {delivery_id}{option}"
    return Conflict(
        f"delivery {delivery_id} has already ended as {Disposition(row.disposition).label}",
        param="id",
        hint=f"nothing was changed{next_step}",
    )
