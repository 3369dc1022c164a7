"""Cancelling one delivery, with its dead letter and its continuations, in one transaction."""

from collections.abc import Sequence

from redrive.access import lookup
from redrive.domain.delivery import Disposition
from redrive.domain.identity import to_text
from redrive.domain.recovery_rules import RecoveryRules
from redrive.errors import Conflict, NotFound
from redrive.ledger.base import Ledger
from redrive.ledger.lifecycle.cancel import LockedDelivery, cancel
from redrive.ledger.lifecycle.continuation import close_audited, find_open_dead_letters, lock_with_continuations
from redrive.ledger.queries import timeline
from redrive.ledger.tables.audit import append_audit
from redrive.ledger.tx import Tx
lazy from redrive.operations.dead_letters.approval import require_approval, with_approval
lazy from redrive.operations.dead_letters.selected import preview_selected
lazy from redrive.operations.replays.preview import Selection


def cancel_delivery(ledger: Ledger, rules: RecoveryRules, delivery_id: str, reason: str, actor: str) -> bool:
    """Return True if the delivery is cancelled, or False if that depends on its running attempt.

    Raises:
        Conflict: The delivery has already succeeded or been cancelled, or closing its dead letter needs approval.
        NotFound: The delivery does not exist.
    """

    def write(tx: Tx, now: int) -> bool:
        states = lock_with_continuations(tx, lookup.resolve_delivery(tx, actor, delivery_id))
        if not states:
            raise NotFound(f"delivery {delivery_id} is no longer on the ledger", param="id", hint=timeline.PURGED_HINT)
        unfinished = [state for state in states if state.disposition <= Disposition.LEASED]
        statuses = find_open_dead_letters(tx, [state.seq for state in states]).values()
        dead_letters = [status for status in statuses if not status.succeeded_late]
        if not unfinished and not dead_letters:
            raise _finished_error(tx, delivery_id, states, succeeded_late=bool(statuses))
        if rules.discard_needs_approval(len(dead_letters)):
            ids = tuple(to_text("dlv", bytes(status.delivery_id)) for status in dead_letters)
            found = with_approval(tx, now, rules, preview_selected(tx, Selection(deliveries=ids), actor))
            require_approval(found, actor, ids)
        close_audited(tx, now, dead_letters, actor, reason, {"deliveries": 1})
        for state in unfinished:
            target = timeline.load_delivery(tx, state.seq).id
            cancelled, requested = cancel(tx, now, [state], actor, reason)
            if cancelled:
                append_audit(tx, now, actor, "delivery.cancelled", target, reason, "waiting", "cancelled")
            elif requested:
                append_audit(tx, now, actor, "delivery.cancel_requested", target, reason, "leased", None)
        return all(state.disposition == Disposition.WAITING for state in unfinished)

    return ledger.transact_sync(write, "operator")


def _finished_error(tx: Tx, delivery_id: str, states: Sequence[LockedDelivery], *, succeeded_late: bool) -> Conflict:
    last = timeline.load_delivery(tx, states[-1].seq)
    subject = f"delivery {delivery_id}" + (f" continued as {last.id}, which" if len(states) > 1 else "")
    if succeeded_late:
        hint = f"close its dead letter: redrive cancel {last.id} --resolved applied --reason ..."
        return Conflict(f"{subject} took effect: success was reported late", param="id", hint=hint)
    hint = f"nothing was changed; for its history, run: redrive show {last.id}"
    return Conflict(f"{subject} has already ended as {last.disposition}", param="id", hint=hint)
