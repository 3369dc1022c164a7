"""Writing a destination's settings, with the audit entry, in the caller's transaction."""

import secrets

from redrive.domain.identity import to_text
from redrive.domain.payload_size import SizeLimit
from redrive.domain.services import ServiceRules, with_service
from redrive.errors import Conflict, InvalidInput
from redrive.ledger.tables import destinations, failure_streaks
from redrive.ledger.tables.audit import append_audit
from redrive.ledger.tables.destinations import DestinationRow
from redrive.ledger.tx import Tx
from redrive.webhooks.differences import describe_new_destination, differences
from redrive.webhooks.settings import DestinationSettings

_SETTINGS_LIMIT = SizeLimit(128 * 1024, "destination's configuration", "settings", "remove long or repeated values")
"""Several times the size of the largest headers, which are the only setting that is large in practice."""


def new_destination_id() -> str:
    """Return a random ``dst_`` ID."""
    return to_text("dst", secrets.token_bytes(16))


def insert_destination(
    tx: Tx,
    now: int,
    destination_id: str,
    settings: DestinationSettings,
    *,
    tenant: str,
    name: str,
    actor: str,
    reason: str | None,
    service: ServiceRules | None = None,
) -> DestinationRow:
    """Store a new destination. Raises :class:`Conflict` if the tenant already uses the name."""
    stored = with_service(settings._to_json(), service)
    _SETTINGS_LIMIT.check(len(stored))
    row = DestinationRow(destination_id, tenant, name, settings.scope, settings.url, 1, stored, None, None, now, now)
    _check_reported_outcomes(row, settings)
    if not destinations.insert(tx, row, settings.event_types, settings.policy):
        raise Conflict(
            f"there is already an internal destination {name!r}"
            if row.is_internal
            else f"tenant {tenant!r} already has a destination {name!r}",
            param="name",
            hint="choose another name, or change the existing one",
        )
    destinations.set_credential(tx, destination_id, settings.credential_scope)
    after = with_service(describe_new_destination(settings), service)
    append_audit(tx, now, actor, "destination.add", destination_id, reason, None, after)
    return row


def update_destination(
    tx: Tx,
    now: int,
    row: DestinationRow,
    previous: DestinationSettings | None,
    settings: DestinationSettings,
    *,
    actor: str,
    reason: str | None,
    service: ServiceRules | None = None,
) -> DestinationRow:
    """Replace the settings of a locked destination. ``previous`` is None if this version cannot read them."""
    _check_reported_outcomes(row, settings)
    before, after = (None, describe_new_destination(settings)) if previous is None else differences(previous, settings)
    if service != row.service:
        before, after = before and with_service(before, row.service), with_service(after, service)
    stored = with_service(settings._to_json(), service)
    if len(row.settings) <= _SETTINGS_LIMIT.max_bytes:  # larger settings from an earlier release stay editable
        _SETTINGS_LIMIT.check(len(stored))
    updated_row = row._replace(scope=settings.scope, url=settings.url, settings=stored, updated_at=now)
    destinations.update(tx, updated_row, settings.event_types, settings.policy)
    destinations.set_credential(tx, row.destination_id, settings.credential_scope)
    if settings.url != row.url:
        failure_streaks.restart(tx, row.destination_id)
    append_audit(tx, now, actor, "destination.change", row.destination_id, reason, before, after)
    return updated_row


def _check_reported_outcomes(row: DestinationRow, settings: DestinationSettings) -> None:
    """Refuse ``reports_outcomes`` for a tenant's destination."""
    if settings.reports_outcomes and not row.is_internal:
        raise InvalidInput(
            "reports_outcomes applies only to an internal destination",
            param="reports_outcomes",
            hint="omit it, or add your own service as an internal destination",
        )
