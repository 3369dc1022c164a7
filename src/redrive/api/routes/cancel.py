"""The route that cancels one event or job by its key. Unlike a bulk filter, no field of it can mean "any"."""

from dataclasses import dataclass, field
from typing import Annotated, Any, Final

from redrive.access import lookup
from redrive.api.authorization import NAME_SCHEMA, Caller
from redrive.api.requests import FieldFormat, field_doc
from redrive.api.route import ApiRoute
from redrive.api.routes.work import KEY_FORMAT
from redrive.domain import identity
from redrive.domain.actor import Role
from redrive.domain.values import check_label, check_slug
from redrive.errors import InvalidInput
from redrive.ledger.statements import prefer_index_scans, sql
from redrive.ledger.tx import Tx
from redrive.operations.bulk import candidates

_LABEL: Final = FieldFormat(NAME_SCHEMA, lambda value, param, caller: check_label(value, param))


@dataclass(frozen=True, slots=True, kw_only=True)
class KeyCancellation:
    """The event or job to cancel."""

    tenant: Annotated[str, _LABEL, field_doc("Tenant that owns the event or job.")]
    key: Annotated[Any, KEY_FORMAT, field_doc("The `event_id` of the event, or the `key` of the job.")]
    handler: Annotated[str, _LABEL, field_doc("Handler of the job. Omit it to cancel an event.")] = field(
        default_factory=str
    )
    reason: Annotated[str | None, field_doc("Explanation for the audit log.")] = None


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
    if not given.handler:
        key_ids = identity.possible_event_ids(given.tenant, given.key)
    else:
        handler = check_slug(given.handler, "handler")
        key_ids = identity.possible_delivery_ids(handler, given.tenant, given.key)

    def find_deliveries(tx: Tx) -> list[str]:
        prefer_index_scans(tx)
        statements = ("deliveries_of_event_key", "deliveries_of_job_key", "dead_letters_of_pending_key")
        seqs = {seq for key_id in key_ids for statement in statements for (seq,) in tx.rows(sql(statement), (key_id,))}
        return [delivery.id for delivery in candidates.load(tx, sorted(seqs), caller.actor)]

    if not (delivery_ids := caller.app.ledger.read_sync(find_deliveries)):
        return KeyCancellationResult(0, 0, 0)
    reason = "cancelled by key" if given.reason is None else given.reason
    report = caller.app.bulk.cancel(delivery_ids, reason=reason, actor=caller.actor)
    cancelled, running = report.count - report.running, report.running + report.skipped.get("cancelling", 0)
    return KeyCancellationResult(cancelled, running, max(0, len(delivery_ids) - cancelled - running))


ROUTES: Final = (ApiRoute("POST", "/cancel", cancel_by_key, Role.OPERATOR, by_events=True),)
