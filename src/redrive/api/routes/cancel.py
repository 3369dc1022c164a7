"""The route that cancels one event or job by its key. Unlike a bulk filter, no field of it can mean "any"."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Annotated, Any, Final

from redrive.access import lookup
from redrive.api.authorization import NAME_SCHEMA, Caller
from redrive.api.requests import FieldFormat, field_doc
from redrive.api.route import ApiRoute
from redrive.api.routes.work import KEY_FORMAT
from redrive.domain import identity
from redrive.domain.actor import Role
from redrive.domain.delivery import Disposition
from redrive.domain.values import check_label, check_slug
from redrive.errors import InvalidInput
from redrive.ledger.statements import prefer_index_scans, sql
from redrive.ledger.tx import Tx
from redrive.recovery import bulk_selection

_TENANT: Final = FieldFormat(NAME_SCHEMA, lambda value, param, caller: check_label(value, param))


@dataclass(frozen=True, slots=True, kw_only=True)
class KeyCancellation:
    """The event or job to cancel."""

    tenant: Annotated[str, _TENANT, field_doc("Tenant that owns the event or job.")]
    key: Annotated[Any, KEY_FORMAT, field_doc("The `event_id` of the event, or the `key` of the job.")]
    handler: Annotated[str | None, field_doc("Handler of the job. Omit it to cancel an event.")] = None
    reason: Annotated[str | None, field_doc("Explanation for the audit log.")] = None


@dataclass(frozen=True, slots=True)
class KeyCancellationResult:
    """The key's deliveries by their state. All are 0 if the key is unknown."""

    cancelled: int
    running: int
    finished: int


def cancel_by_key(caller: Caller, given: KeyCancellation) -> KeyCancellationResult:
    """Cancel the deliveries of one event or job.

    `tenant` and `key` are required, and cannot be null. The key stays in use, so publish a replacement with a new one.
    """
    if given.key is None:
        raise InvalidInput("key cannot be null", param="key")
    lookup.resolve_tenants(caller.actor, given.tenant)
    if given.handler is None:
        key_id = identity.event_id(given.tenant, given.key)
    else:
        handler = check_slug(given.handler, "handler")
        key_id = identity.delivery_id(handler, given.tenant, given.key)

    def find_deliveries(tx: Tx) -> list[bulk_selection.BulkCandidate]:
        prefer_index_scans(tx)
        rows = [*tx.rows(sql("deliveries_of_event_key"), (key_id,)), *tx.rows(sql("deliveries_of_job_key"), (key_id,))]
        return bulk_selection.load(tx, [seq for (seq,) in rows], caller.actor)

    deliveries = caller.app.ledger.read_sync(find_deliveries)
    cancelled = 0
    if unfinished := [delivery.id for delivery in deliveries if delivery.disposition <= Disposition.LEASED]:
        reason = "cancelled by key" if given.reason is None else given.reason
        report = caller.app.bulk.cancel(unfinished, reason=reason, actor=caller.actor)
        cancelled = report.count - report.running
    return KeyCancellationResult(cancelled, len(unfinished) - cancelled, len(deliveries) - len(unfinished))


ROUTES: Final = (ApiRoute("POST", "/cancel", cancel_by_key, Role.OPERATOR, by_events=True),)
