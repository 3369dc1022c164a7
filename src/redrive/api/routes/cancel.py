"""The route that cancels one event or job by its key. Unlike a bulk filter, no field of it can mean "any"."""

from dataclasses import dataclass
from typing import Final

from pydantic import BaseModel, Field

from redrive.access import lookup
from redrive.access.declaration import declaration_of
from redrive.api.route import ApiRoute
from redrive.errors import InvalidInput
from redrive.operations.cancel.entry import CancelMixin
from redrive.operations.cancel.keys import deliveries_of_key
from redrive.wire.caller import Caller
from redrive.wire.keys import JsonKey
from redrive.wire.parser import REQUEST_CONFIG
from redrive.wire.values import Label, Text


class KeyCancellation(BaseModel, defer_build=True):
    """The event or job to cancel."""

    model_config = REQUEST_CONFIG

    tenant: Label = Field(description="Tenant that owns the event or job.")
    key: JsonKey = Field(description="The `event_id` of the event, or the `key` of the job.")
    handler: Label = Field(default_factory=str, description="Handler of the job. Omit it to cancel an event.")
    reason: Text | None = Field(None, description="Explanation for the audit log.")


@dataclass(frozen=True, slots=True)
class KeyCancellationResult:
    """The key's deliveries by their state. All are 0 if the key is unknown."""

    cancelled: int
    running: int
    finished: int


def cancel_by_key(caller: Caller, given: KeyCancellation) -> KeyCancellationResult:
    """Cancel the deliveries of one event or job, including their dead letters and corrections.

    `tenant` and `key` are required, and cannot be null. The key stays in use, so publish a replacement with a new one.
    """
    if given.key is None:
        raise InvalidInput("key cannot be null", param="key")
    lookup.resolve_tenants(caller.actor, given.tenant)
    delivery_ids = caller.app.ledger.read_sync(
        lambda tx: deliveries_of_key(tx, given.tenant, given.key, given.handler, caller.actor)
    )
    if not delivery_ids:
        return KeyCancellationResult(0, 0, 0)
    reason = "cancelled by key" if given.reason is None else given.reason
    report = caller.app.cancel(delivery_ids, reason=reason, actor=caller.actor)
    cancelled, running = report.cancelled, report.running + report.skipped.get("cancelling", 0)
    return KeyCancellationResult(cancelled, running, max(0, len(delivery_ids) - cancelled - running))


ROUTES: Final = (ApiRoute("POST", "/cancel", cancel_by_key, declaration_of(CancelMixin.cancel)),)
