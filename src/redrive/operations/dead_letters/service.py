"""Handling dead letters without a replay: acknowledging, discarding, correcting and exporting them."""

import json
from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace
from functools import partial
from typing import Any, Final

from redrive.access import lookup
from redrive.access.declaration import BY_EVENT_TYPE, BY_TENANT, Operation, get, operation, post
from redrive.access.messages import require_message_permission
from redrive.domain.actor import Role, require_work_permission
from redrive.domain.delivery import AcceptResult, EnqueueResult, EventToInsert, NewDelivery
from redrive.domain.effect import Ambiguity, EffectVerdict
from redrive.domain.handlers import QUEUE_PREFIX
from redrive.domain.identity import to_text
from redrive.domain.message import decode
from redrive.domain.policy import ResolvedPolicy
from redrive.domain.recovery import CHECKPOINT_DROPPED, ExclusionReason
from redrive.domain.recovery_rules import RecoveryRules
from redrive.domain.text import plural
from redrive.domain.values import check_label, check_reason
from redrive.errors import Conflict, NotFound
from redrive.ledger.base import EnqueueRequest, Ledger, PublishRequest
from redrive.ledger.lifecycle.dead_letters import acknowledge, discard
from redrive.ledger.lifecycle.eligibility import find_held, find_withdrawn
from redrive.ledger.lifecycle.expected_causes import ExpectedCause, list_marks, mark_causes, remove_mark
from redrive.ledger.lifecycle.successor import Succession, create_successor, load_predecessor, precede_newer
from redrive.ledger.lifecycle.task_letters import close_duplicates, lock_queues
from redrive.ledger.queries import timeline
from redrive.ledger.queries.ambiguity import CONFIRMED
from redrive.ledger.queries.criteria import DeadLetterFilter
from redrive.ledger.records import DeliveryView
from redrive.ledger.statements import ledger_now
from redrive.ledger.tables import message_copies
from redrive.ledger.tables.audit import append_audit
from redrive.ledger.tables.policies import load_policy
from redrive.ledger.tx import Tx
from redrive.operations.correct.messages import enqueue_corrected_message
from redrive.operations.dead_letters import export
from redrive.operations.dead_letters.approval import APPROVED, require_approval, with_approval
from redrive.operations.dead_letters.export import ExportPage
from redrive.operations.dead_letters.selected import DiscardPreview, change_audited, preview_selected
from redrive.operations.replays.copy_plans import FindQueues
from redrive.operations.replays.preview import (
    Selection,
    non_dead_deliveries,
)
from redrive.operations.replays.renewals import automatic_caller, count_correction

DISCARDED: Final = "discarded"
CORRECTED: Final = "corrected"
_MARKING: Final = Operation(Role.OPERATOR, "mark causes as expected", BY_TENANT)
"""A mark covers every event type."""
WorkOf = Callable[[DeliveryView, Any, ResolvedPolicy], EnqueueRequest | PublishRequest]
"""Function that builds a request to enqueue a delivery again with a new payload, for the same destination only."""


class DeadLetters:
    """Acknowledge, discard, correct or export dead letters. Available as ``app.dead_letters``.

    Methods block. In a coroutine, call them with ``asyncio.to_thread``.
    """

    def __init__(
        self, ledger: Ledger, work_of: WorkOf, rules: RecoveryRules | None = None, *, queues: FindQueues = dict
    ) -> None:
        self._queues = queues
        self._rules = rules or RecoveryRules()
        self._ledger = ledger
        self._build_correction = work_of

    @operation(Role.OPERATOR, "close dead letters", BY_EVENT_TYPE, changes=False)
    def preview(self, selection: Selection, *, actor: str = "library") -> DiscardPreview:
        """Preview a discard without changing anything.

        Args:
            selection: Dead letters to match.
            actor: User whose permissions apply. Requires the operator role.

        Raises:
            NotFound: None of the listed deliveries is a dead letter, or a filter contains an unknown name.
        """

        def query(tx: Tx) -> DiscardPreview:
            now = ledger_now(tx, self._ledger.estimate())
            return with_approval(tx, now, self._rules, preview_selected(tx, selection, actor))

        return self._ledger.read_sync(query)

    @operation(Role.APPROVER, "approve a discard", BY_EVENT_TYPE)
    def approve_discard(
        self, selection: Selection, *, reason: str, actor: str, seen: DiscardPreview | None = None
    ) -> DiscardPreview:
        """Allow a different user to discard exactly these dead letters, for as long as a replay plan is valid.

        Args:
            selection: Dead letters to approve.
            reason: Explanation for the audit log.
            actor: The approver. Requires the approver role.
            seen: Result of :meth:`preview`.

        Raises:
            Conflict: The selection has changed since ``seen``.
        """
        check_reason(reason)
        preview = self.preview(selection, actor=actor)
        if seen is not None and seen.digest != preview.digest:
            raise Conflict("the selection has changed since the preview", param="digest", hint="review it again")
        after = json.dumps({"dead_letters": preview.count, "approver": actor, "asked": selection.as_dict()})
        self._ledger.transact_sync(
            lambda tx, now: append_audit(tx, now, actor, APPROVED, preview.digest, reason, None, after)
        )
        return replace(preview, approver=str(actor))

    @operation(Role.OPERATOR, "close dead letters", BY_EVENT_TYPE)
    def discard(
        self,
        selection: Selection,
        *,
        reason: str,
        actor: str = "library",
        applied: bool = False,
        seen: DiscardPreview | None = None,
    ) -> int:
        """Close dead letters permanently, so that they cannot be replayed.

        Dead letters are closed in batches. If the call is interrupted, repeat it to close the rest.

        Args:
            selection: Dead letters to close.
            reason: Explanation for the audit log.
            actor: User to authorize and record in the audit log.
            applied: Record that the receiver confirmed that the deliveries took effect.
            seen: Result of :meth:`preview`. Dead letters created after that preview stay open.

        Returns:
            The number of dead letters closed.

        Raises:
            Conflict: The discard needs approval, and no other user has called :meth:`approve_discard`. With
                ``applied``, also raised after closing the dead letters if a listed delivery is still pending.
        """
        check_reason(reason)
        check_label(actor, "actor")
        kind = CONFIRMED if applied else DISCARDED
        current = self.preview(selection, actor=actor)
        require_approval(
            self._ledger.read_sync(
                lambda tx: with_approval(tx, ledger_now(tx, self._ledger.estimate()), self._rules, seen or current)
            ),
            actor,
        )

        def close(tx: Tx, now: int, numbers: Sequence[int]) -> int:
            return close_dead_letters(tx, numbers, (kind, now, None, str(actor), reason))

        count = change_audited(
            self._ledger, f"dead.{kind}", close, selection, current, seen, actor=actor, reason=reason
        )
        if applied and self._ledger.read_sync(
            lambda tx: ExclusionReason.UNDER_WAY in dict(non_dead_deliveries(tx, selection, ()))
        ):
            raise Conflict(
                f"resolving closed {plural(count, 'dead letter')}, but other listed deliveries are still pending",
                param="deliveries",
                hint="to stop them, cancel the same IDs without --resolved",
            )
        return count

    @operation(Role.OPERATOR, "acknowledge dead letters", BY_EVENT_TYPE)
    def acknowledge(
        self,
        selection: Selection,
        *,
        reason: str,
        actor: str = "library",
        seen: DiscardPreview | None = None,
        expected: bool = False,
    ) -> int:
        """Mark dead letters as known, so that their alert resolves. They stay open, and can still be replayed.

        Args:
            selection: Dead letters to acknowledge.
            reason: Explanation for the audit log.
            actor: User to authorize and record in the audit log.
            seen: Result of :meth:`preview`. Dead letters created after that preview stay unacknowledged.
            expected: Also mark their causes as expected, so that further dead letters raise no alert unless they surge.
                The marks cover all tenants, unless the selection names a tenant or the actor is limited to some.

        Returns:
            The number of dead letters that were not acknowledged before.

        Raises:
            Forbidden: ``expected`` is set, and the actor is limited to some event types.
        """
        check_reason(reason)
        check_label(actor, "actor")
        if expected:
            _MARKING.authorize(actor)
        current = self.preview(selection, actor=actor)
        all_tenants = lookup.resolve_tenants(actor, selection.filter.tenant) is None

        def change(tx: Tx, now: int, numbers: Sequence[int]) -> int:
            count = acknowledge(tx, now, numbers)
            if expected:
                mark_causes(tx, now, numbers, all_tenants=all_tenants, actor=actor, reason=reason)
            return count

        return change_audited(
            self._ledger, "dead.acknowledged", change, selection, current, seen, actor=actor, reason=reason
        )

    @operation(Role.VIEWER, "view expected causes", BY_TENANT, get("/expected-causes", "list_expected_causes"))
    def list_expected(self, *, tenant: str | None = None, actor: str = "library") -> Sequence[ExpectedCause]:
        """List the causes that are marked as expected, newest first.

        Args:
            tenant: List only the marks that were made for this tenant.
            actor: User whose permissions apply. Marks for all tenants are listed only with access to all tenants.
        """
        tenants = lookup.resolve_tenants(actor, tenant and check_label(tenant, "tenant"))
        marks = self._ledger.read_sync(lambda tx: list_marks(tx, None))
        return [mark for mark in marks if tenants is None or mark.tenant in tenants]

    @operation(
        Role.OPERATOR, "unmark expected causes", BY_TENANT, post("/expected-causes/{cause}/unmark", "unmark_cause")
    )
    def unmark(self, cause_id: str, *, reason: str, actor: str = "library") -> ExpectedCause:
        """Stop expecting a cause, so that its next dead letter raises an alert. Earlier ones stay acknowledged.

        Args:
            cause_id: ID of the expected cause (``exp_...``).
            reason: Explanation for the audit log.
            actor: User to authorize and record in the audit log.

        Returns:
            The mark as it was before its removal.

        Raises:
            NotFound: There is no such mark, or it covers a tenant to which the actor has no access.
        """
        check_reason(reason)
        check_label(actor, "actor")
        mark = next((mark for mark in self.list_expected(actor=actor) if mark.id == cause_id), None)
        if mark is None:
            hint = "to list them, run: redrive dead expected"
            if lookup.resolve_tenants(actor) is not None:
                hint = f"removing a mark for all tenants requires access to all tenants; {hint}"
            raise NotFound(f"there is no expected cause {cause_id!r}", param="id", hint=hint)
        while self._ledger.transact_sync(partial(remove_mark, mark=mark, actor=actor, reason=reason), "operator"):
            pass
        return mark

    @operation(Role.OPERATOR, "close dead letters", BY_EVENT_TYPE)
    def correct(
        self, delivery_id: str, payload: Any, *, reason: str, actor: str = "library", allow_in_doubt: bool = False
    ) -> str:
        """Close a dead letter and enqueue a new delivery with a corrected payload.

        The new delivery has a new ID, so the receiver cannot deduplicate it. A corrected event is sent only to the
        original delivery's destination. The new delivery inherits the original's options, lock, position in its
        sequence and role in a batch. A correction with an unchanged payload counts as a replay. A job starts from the
        beginning, without its checkpoint.

        Args:
            delivery_id: ID of the dead-lettered delivery.
            payload: Corrected payload. For an imported message, the new body: bytes and strings are sent unchanged, and
                other values as JSON.
            reason: Explanation for the audit log.
            actor: User to authorize and record in the audit log.
            allow_in_doubt: Proceed even if an attempt may have taken effect. Check with the receiver first.

        Returns:
            The new delivery's ID.

        Raises:
            Conflict: An attempt took effect, or may have and ``allow_in_doubt`` is false. Also raised in a job or hook
                if the unchanged payload has failed in three replays, and there is no evidence of a fix, or if the
                delivery was on hold when it died.
            NotFound: The delivery is not an open dead letter.
            PayloadInvalid: The delivery is a job of one of the application's tasks, and these are not its arguments.
        """
        check_reason(reason)
        check_label(actor, "actor")
        selection, caller = Selection(deliveries=(delivery_id,)), automatic_caller()

        def write(tx: Tx, now: int) -> str:
            (number,) = preview_selected(tx, selection, actor).numbers
            seq = timeline.resolve_seq(tx, delivery_id)
            view = timeline.load_delivery(tx, seq)
            require_work_permission(actor, view.handler)  # a new payload needs the same permission as a new job
            for withdrawal in find_withdrawn(tx, [seq], lock=True).values():
                raise Conflict(
                    f"delivery {view.id} was withdrawn ({withdrawal.replace('_', ' ')}), and cannot be corrected",
                    param="id",
                    hint=f"close it: redrive cancel {view.id} --reason ...",
                )
            if caller is not None and find_held(tx, [seq]):
                hint = f"a person must decide; to see the hold, run: redrive show {view.id}"
                raise Conflict(f"{caller} cannot correct {view.id}, which died on hold", param="id", hint=hint)
            applied = view.effect == EffectVerdict.APPLIED
            if applied or (view.effect == EffectVerdict.IN_DOUBT and not allow_in_doubt):
                allow_hint = "check with the receiver first, then pass --allow-in-doubt (Python: allow_in_doubt=True)"
                close_hint = f"close it: redrive cancel {view.id} --resolved applied --reason ..."
                risk = "a corrected delivery gets a new ID, so the receiver cannot deduplicate it"
                if view.ambiguity == Ambiguity.CHECKPOINT:
                    risk = CHECKPOINT_DROPPED
                raise Conflict(
                    f"delivery {view.id} {'took effect' if applied else 'may have taken effect'}",
                    param="id",
                    hint=f"{risk}; {close_hint if applied else allow_hint}",
                )
            new_delivery_id = self._enqueue_correction(tx, now, view, payload, actor)
            new_seq = timeline.resolve_seq(tx, new_delivery_id)
            count_correction(tx, now, seq, view.id, new_seq, caller)
            if not close_dead_letters(tx, [number], (CORRECTED, now, new_delivery_id, str(actor), reason)):
                raise Conflict(f"delivery {view.id} was replayed or closed by another request", param="id")
            precede_newer(tx, now, [new_seq])
            append_audit(
                tx, now, actor, "dead.corrected", view.id, reason, None, json.dumps({"delivery": new_delivery_id})
            )
            return new_delivery_id

        return self._ledger.transact_sync(write, "enqueue")

    @operation(Role.OPERATOR, "view payloads", BY_EVENT_TYPE, changes=False, composed=True)
    def export(self, filters: DeadLetterFilter | None = None, *, actor: str = "library") -> Iterator[dict[str, Any]]:
        """Yield dead letters with their payloads as JSON objects, newest first, holding one page in memory.

        Args:
            filters: Conditions to match. None matches all open dead letters.
            actor: User to authorize and record in the audit log. Requires the operator role.
        """
        page = self.export_page(filters, actor=actor)
        yield from page.items
        while page.next is not None:
            page = self.export_page(filters, after=page.next, actor=actor)
            yield from page.items

    @operation(
        Role.OPERATOR,
        "view payloads",
        BY_EVENT_TYPE,
        post("/dead-letters/export", "export_dead_letters"),
        changes=False,
    )
    def export_page(
        self, filters: DeadLetterFilter | None = None, *, after: str | None = None, actor: str = "library"
    ) -> ExportPage:
        """Return a page of dead letters with their payloads, newest first, after recording it in the audit log.

        Args:
            filters: Conditions to match. None matches all open dead letters.
            after: ``next`` of the previous page.
            actor: User to authorize and record in the audit log. Requires the operator role.
        """
        check_label(actor, "actor")
        filters = filters or DeadLetterFilter()
        page = self._ledger.read_sync(lambda tx: export.read_page(tx, filters, after, actor))
        if page.items:
            facts = json.dumps(export.audit_facts(filters, page))
            self._ledger.transact_sync(
                lambda tx, now: append_audit(tx, now, actor, "dead.exported", "dead letters", None, None, facts)
            )
        return page

    def _enqueue_correction(self, tx: Tx, now: int, view: DeliveryView, payload: Any, actor: str) -> str:
        if original := message_copies.find_original(tx, view.id):
            lock_queues(tx, [original.destination])
            if close_duplicates(tx, now, [original.seq]):
                raise Conflict(
                    f"the task of {view.id} was already replayed through another delivery",
                    param="id",
                    hint=f"close it: redrive cancel {view.id} --reason duplicate",
                )
            return enqueue_corrected_message(tx, now, self._ledger, original, payload, self._queues(), actor)
        request = self._build_correction(view, payload, load_policy(tx, int(view.policy_version)))
        predecessor = load_predecessor(tx, timeline.resolve_seq(tx, view.id))
        if isinstance(request, EnqueueRequest):
            (item,), name, queues = request.items, view.handler.removeprefix(QUEUE_PREFIX), self._queues()
            if name != view.handler and (name in queues or name == view.destination):
                require_message_permission(actor, queues.get(name), decode(item.payload or b"", item.content_type))

            def enqueue(job: NewDelivery) -> EnqueueResult:
                corrected = replace(request, items=[job], is_ordered=job.ordering is not None)
                return _require_created(view, self._ledger.submit_own(tx, now, corrected))

            result = create_successor(tx, Succession.CORRECTION, predecessor, item, enqueue)
        else:

            def publish(event: EventToInsert) -> EnqueueResult:
                corrected = replace(request, events=[event], is_ordered=event.ordering is not None)
                return _require_created(view, self._ledger.submit_own(tx, now, corrected)[0].deliveries)

            result = create_successor(tx, Succession.CORRECTION, predecessor, request.events[0], publish)
        return to_text("dlv", result.delivery_id)


def _require_created(view: DeliveryView, results: Sequence[EnqueueResult]) -> EnqueueResult:
    """Return the one delivery that correcting ``view`` created, or raise :class:`Conflict`."""
    if len(results) != 1 or results[0].decided is not AcceptResult.CREATED:
        raise Conflict(
            f"the destination no longer accepts {view.event_type or view.handler}",
            param="id",
            hint=f"nothing was changed; see: redrive show {view.destination}",
        )
    return results[0]


def close_dead_letters(tx: Tx, letters: Sequence[int], entry: tuple[object, ...]) -> int:
    """Close the dead letters that are still open, add ``entry`` to their timelines, and return the count."""
    return discard(tx, dict.fromkeys(letters, entry))
