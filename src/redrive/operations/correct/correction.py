"""Replacing a dead letter with a new delivery that has a corrected payload."""

import json
from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import Any, Final, Protocol

from redrive.access.messages import require_message_permission
from redrive.domain.actor import require_work_permission
from redrive.domain.delivery import AcceptResult, EnqueueResult, EventToInsert, NewDelivery
from redrive.domain.effect import Ambiguity, EffectVerdict
from redrive.domain.handlers import QUEUE_PREFIX
from redrive.domain.identity import to_text
from redrive.domain.message import decode
from redrive.domain.message_copy import ConfiguredQueue
from redrive.domain.policy import ResolvedPolicy
from redrive.domain.recovery import CHECKPOINT_DROPPED
from redrive.errors import Conflict
from redrive.ledger.base import EnqueueRequest, Ledger, PublishRequest
from redrive.ledger.lifecycle.dead_letters import discard
from redrive.ledger.lifecycle.eligibility import find_held, find_withdrawn
from redrive.ledger.lifecycle.successor import Succession, create_successor, load_predecessor, precede_newer
from redrive.ledger.lifecycle.task_letters import close_duplicates, lock_queues
from redrive.ledger.queries import timeline
from redrive.ledger.records import DeliveryView
from redrive.ledger.tables import message_copies
from redrive.ledger.tables.audit import append_audit
from redrive.ledger.tables.celery_states import add_job
from redrive.ledger.tables.policies import load_policy
from redrive.ledger.tx import Tx
from redrive.operations.correct.celery_tasks import check_celery_correction
from redrive.operations.correct.messages import enqueue_corrected_message
from redrive.operations.dead_letters.selected import preview_selected
from redrive.operations.replays.preview import Selection
from redrive.operations.replays.renewals import automatic_caller, count_correction

CORRECTED: Final = "corrected"


class CorrectingApp(Protocol):
    """The parts of an application that a correction needs."""

    ledger: Ledger

    def _correction(self, view: DeliveryView, payload: Any, policy: ResolvedPolicy) -> EnqueueRequest | PublishRequest:
        """Build a request to enqueue a delivery again with a new payload, for the same destination only."""

    def _describe_queues(self) -> Mapping[str, ConfiguredQueue]:
        """Return the configured queues, by name."""


class Correction:
    """One user's correction of a dead letter."""

    def __init__(self, app: CorrectingApp, actor: str, *, allow_in_doubt: bool) -> None:
        self._app = app
        self._actor = actor
        self._allow_in_doubt = allow_in_doubt
        self._automatic_caller = automatic_caller()

    def submit(self, delivery_id: str, payload: Any, reason: str) -> DeliveryView:
        """Close the dead letter and enqueue its successor in one transaction. Return the successor."""
        selection = Selection(deliveries=(delivery_id,))

        def write(tx: Tx, now: int) -> DeliveryView:
            (number,) = preview_selected(tx, selection, self._actor).numbers
            seq = timeline.resolve_seq(tx, delivery_id)
            view = timeline.load_delivery(tx, seq)
            celery_id = check_celery_correction(tx, seq, view, payload)
            self._check_correctable(tx, seq, view)
            new_id = self._enqueue(tx, now, view, payload)
            new_seq = timeline.resolve_seq(tx, new_id)
            if celery_id is not None:
                add_job(tx, now, celery_id, view.tenant, new_seq)
            count_correction(tx, now, seq, view.id, new_seq, self._automatic_caller)
            if not discard(tx, {number: (CORRECTED, now, new_id, str(self._actor), reason)}):
                raise Conflict(f"delivery {view.id} was replayed or closed by another request", param="id")
            precede_newer(tx, now, [new_seq])
            append_audit(
                tx, now, self._actor, "dead.corrected", view.id, reason, after=json.dumps({"delivery": new_id})
            )
            return timeline.load_delivery(tx, new_seq)

        return self._app.ledger.transact_sync(write, "enqueue")

    def _check_correctable(self, tx: Tx, seq: int, view: DeliveryView) -> None:
        require_work_permission(self._actor, view.handler)  # a new payload needs the same permission as a new job
        for withdrawal in find_withdrawn(tx, [seq], lock=True).values():
            raise Conflict(
                f"delivery {view.id} was withdrawn ({withdrawal.replace('_', ' ')}), and cannot be corrected",
                param="id",
                hint=f"close it: redrive cancel {view.id} --reason ...",
            )
        if self._automatic_caller is not None and find_held(tx, [seq]):
            hint = f"a person must decide; to see the hold, run: redrive show {view.id}"
            raise Conflict(
                f"{self._automatic_caller} cannot correct {view.id}, which died on hold", param="id", hint=hint
            )
        refuse_duplicate_effect(view, allow_in_doubt=self._allow_in_doubt)

    def _enqueue(self, tx: Tx, now: int, view: DeliveryView, payload: Any) -> str:
        actor = self._actor
        if original := message_copies.find_original(tx, view.id):
            lock_queues(tx, [original.destination])
            if close_duplicates(tx, now, [original.seq]):
                raise Conflict(
                    f"the task of {view.id} was already replayed through another delivery",
                    param="id",
                    hint=f"close it: redrive cancel {view.id} --reason duplicate",
                )
            return enqueue_corrected_message(
                tx, now, self._app.ledger, original, payload, self._app._describe_queues(), actor
            )
        request = self._app._correction(view, payload, load_policy(tx, int(view.policy_version)))
        predecessor = load_predecessor(tx, timeline.resolve_seq(tx, view.id))
        if isinstance(request, EnqueueRequest):
            (item,), name, queues = request.items, view.handler.removeprefix(QUEUE_PREFIX), self._app._describe_queues()
            if name != view.handler and (name in queues or name == view.destination):
                require_message_permission(actor, queues.get(name), decode(item.payload or b"", item.content_type))

            def enqueue(job: NewDelivery) -> EnqueueResult:
                corrected = replace(request, items=[job], is_ordered=job.ordering is not None)
                return _require_created(view, self._app.ledger.submit_own(tx, now, corrected))

            result = create_successor(tx, Succession.CORRECTION, predecessor, item, enqueue)
        else:

            def publish(event: EventToInsert) -> EnqueueResult:
                corrected = replace(request, events=[event], is_ordered=event.ordering is not None)
                return _require_created(view, self._app.ledger.submit_own(tx, now, corrected)[0].deliveries)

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


def refuse_duplicate_effect(view: DeliveryView, *, allow_in_doubt: bool) -> None:
    """Raise :class:`Conflict` if a delivery took effect, or may have and the user has not allowed that."""
    risk = "a corrected delivery gets a new ID, so the receiver cannot deduplicate it"
    if view.ambiguity == Ambiguity.CHECKPOINT:
        risk = CHECKPOINT_DROPPED
    if view.effect == EffectVerdict.APPLIED:
        hint = f"{risk}; close it: redrive cancel {view.id} --resolved applied --reason ..."
        raise Conflict(f"delivery {view.id} took effect", param="id", hint=hint)
    if view.effect == EffectVerdict.IN_DOUBT and not allow_in_doubt:
        hint = f"{risk}; check with the receiver first, then pass --allow-in-doubt (Python: allow_in_doubt=True)"
        raise Conflict(f"delivery {view.id} may have taken effect", param="id", hint=hint)
