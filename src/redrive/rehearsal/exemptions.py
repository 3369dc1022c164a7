"""Exemption of the rehearsal's tenants and destinations from the limits named ``*``, which could stall its checks."""

from redrive.app import Redrive
from redrive.domain.handlers import WEBHOOK
from redrive.domain.limits import inheriting_scopes
from redrive.ledger.limits import limit_scopes
from redrive.rehearsal.names import administrator
from redrive.webhooks.model import Destination


def set_exemption(app: Redrive, destination: Destination, reason: str, *, exempt: bool) -> None:
    """Exempt a destination and its tenant from the limits that they inherit, or end that exemption."""
    scopes = inheriting_scopes(WEBHOOK, destination.destination_id, destination.tenant)
    for view in app.ledger.read_sync(lambda tx: limit_scopes.find_many(tx, app.ledger.estimate(), scopes)):
        if view.inherited if exempt else view.exempt:
            app.limits.set(view.gate, exempt=exempt, reason=reason, actor=administrator())
