"""The operation ``correct``."""

from typing import Any, cast

from redrive.access.declaration import BY_EVENT_TYPE, operation, post
from redrive.domain.actor import Role, within_tenant
from redrive.domain.selectors import OMITTED
from redrive.operations.context import OperationHost
lazy from redrive.ledger.records import DeliveryView
lazy from redrive.operations.correct.correction import CorrectingApp, Correction


class CorrectMixin(OperationHost):
    """Adds ``correct`` to the application."""

    @operation(
        Role.OPERATOR,
        "correct dead letters",
        BY_EVENT_TYPE,
        post("/deliveries/{delivery}/correct", "correct_delivery", "CorrectionResponse.delivery", sends_id=True),
    )
    def correct(
        self,
        delivery_id: str,
        payload: bytes | Any,
        *,
        reason: str,
        allow_in_doubt: bool = False,
        tenant: str | int = OMITTED,
        actor: str = "library",
    ) -> DeliveryView:
        """Close a dead letter and enqueue a new delivery with a corrected payload.

        The new delivery has a new ID, so the receiver cannot deduplicate it. A corrected event is sent only to the
        original delivery's destination. The new delivery inherits the original's options, lock, position in its
        sequence and role in a batch. A correction with an unchanged payload counts as a replay. A job starts from the
        beginning, without its checkpoint.

        Args:
            delivery_id: ID of the dead-lettered delivery.
            payload: Corrected payload. For a task, its arguments by name, in their JSON form. For an imported message,
                the new body: bytes and strings are sent unchanged, and other values as JSON. For a Celery task that
                ``run_on`` sent, its whole payload with changed ``args`` or ``kwargs``.
            reason: Explanation for the audit log.
            allow_in_doubt: Proceed although the original delivery may have taken effect. Check with the receiver first.
            tenant: Tenant that must own the delivery.
            actor: User to authorize and record in the audit log.

        Returns:
            The new delivery.

        Raises:
            Conflict: An attempt took effect, or may have and ``allow_in_doubt`` is false. Also raised in a job or hook
                if the unchanged payload has failed in three replays, and there is no evidence of a fix, or if the
                delivery was on hold when it was dead-lettered.
            NotFound: The delivery is not an open dead letter.
            PayloadInvalid: The payload does not match the task's parameters. The dead letter stays open.
        """
        user = actor if tenant is OMITTED else within_tenant(actor, tenant)
        correction = Correction(cast("CorrectingApp", self), user, allow_in_doubt=allow_in_doubt)
        return correction.submit(delivery_id, payload, reason)
