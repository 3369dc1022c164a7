"""The reasons that a tenant's user may read.

An operator's reason is free text, so one that was written for an action on several tenants may name any of them. A
delivery's history does not record the scope of an action, but the audit log does.
"""

from dataclasses import replace
from typing import Final

from redrive.ledger.limits.pauses import SYSTEM_ACTOR
from redrive.ledger.records import PauseView
from redrive.ledger.statements import sql
from redrive.ledger.tables.audit import AuditEntry
from redrive.ledger.tables.audit_tenants import infer_tenant, parse_details
from redrive.ledger.tx import Tx

WITHHELD_REASON: Final = "reason not shown"
_BULK_ACTIONS: Final = ("dead.", "deliveries.")
_REPEATED_ACTIONS: Final = (*_BULK_ACTIONS, "delivery.held", "delivery.released", "gate.trial_requested")
"""The actions of which one request can record several entries, each about another tenant."""
_MAX_IDS: Final = 1000
"""Number of deliveries per audit entry of a bulk action. Other entries may cover the rest of a longer list."""


def readable_reason(tx: Tx, tenant: str, actor: str | None, reason: str | None) -> str | None:
    """Return a reason if redrive wrote it, or if its author wrote it for an action on this tenant alone."""
    if reason is None or actor in (None, SYSTEM_ACTOR):
        return reason
    for action, details in tx.rows(sql("audit_with_reason"), (tenant, actor, reason)):
        if not action.startswith(_BULK_ACTIONS) or _selects_only(tx, tenant, details):
            return reason
    return WITHHELD_REASON


def _selects_only(tx: Tx, tenant: str, details: str | None) -> bool:
    """Return whether a bulk action, of which one batch was the tenant's, could select no other tenant."""
    values = parse_details(details)
    selection = values.get("selection") or values.get("asked")
    if not selection:
        return True
    if id_count := selection.get("ids") or selection.get("deliveries"):
        return bool(id_count <= _MAX_IDS)
    return infer_tenant(tx, "", details) == tenant


def readable_entry(tx: Tx, entry: AuditEntry) -> AuditEntry:
    """Return an audit entry about a tenant's object, without its reason if the action covered other tenants too."""
    if not entry.action.startswith(_REPEATED_ACTIONS):
        return entry
    return replace(entry, reason=readable_reason(tx, infer_tenant(tx, entry.target, None), entry.actor, entry.reason))


def readable_pause(tx: Tx, tenant: str, pause: PauseView) -> PauseView:
    """Return a pause without its reasons, unless it is of the tenant or of one of its destinations."""
    return pause if infer_tenant(tx, f"{pause.kind} {pause.name}", None) == tenant else without_reasons(pause)


def without_reasons(pause: PauseView) -> PauseView:
    """Return a pause that tenants share as one of their users may see it."""
    is_ended_by_user = pause.ended_by not in (None, SYSTEM_ACTOR)
    return replace(pause, reason=WITHHELD_REASON, ended_why=WITHHELD_REASON if is_ended_by_user else pause.ended_why)
