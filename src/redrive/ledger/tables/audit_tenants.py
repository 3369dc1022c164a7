"""Attribution of audit entries to tenants, so that an erasure finds its entries through an index.

``audit.tenant`` is a tenant's name or one of the constants below, which are not valid names. Earlier releases left it
null, and the next erasure fills it in.
"""

import json
from collections.abc import Collection, Iterable
from functools import cache, partial
from typing import Any, Final

from redrive.domain.actor import Role
from redrive.domain.identity import from_text, is_id
from redrive.errors import InvalidInput
from redrive.ledger.statements import sql
from redrive.ledger.tx import Tx, int_array

NO_TENANT: Final = ""
SEVERAL_TENANTS: Final = " several"
UNKNOWN_TENANT: Final = " unknown"
"""The entry has a tenant, but the records that would identify it were deleted first."""
_SCOPED: Final = ("access.", "dead.", "deliveries.", "delivery.", "recovery.started")
"""The actions that a restricted user can perform without naming its tenant."""
_OWNER_QUERIES: Final = {
    "bch": "tenant_of_batch",
    "dlv": "tenant_of_delivery",
    "dst": "tenant_of_destination",
    "evt": "tenant_of_event",
    "rdr": "tenants_of_replay",
}


def attribution(tenants: Collection[str] | None) -> str:
    """Return the value of ``audit.tenant`` for an entry about these tenants."""
    if not tenants:
        return NO_TENANT
    return next(iter(tenants)) if len(tenants) == 1 else SEVERAL_TENANTS


def tenant_of_deliveries(tx: Tx, seqs: Iterable[int]) -> str:
    """Return the value of ``audit.tenant`` for an entry about these deliveries."""
    return attribution([name for (name,) in tx.rows(sql("tenants_of_deliveries"), (int_array(tx, seqs),)) if name])


def infer_tenant(tx: Tx, target: str, details: str | None) -> str:
    """Return the tenant that owns an entry's target, or that its details select."""
    if target.startswith("tenant "):
        return target.removeprefix("tenant ")
    if is_id(object_id := target.removeprefix("destination ")):
        return _find_owner(tx, object_id)
    values = parse_details(details)
    for selection in (values, values.get("selection"), values.get("asked")):
        match selection:
            case {"tenant": str(tenant)}:
                return tenant
            case {"tenants": [str(), *_] as tenants}:
                return attribution(tenants)
            case {"destination": str(destination)} if is_id(destination):
                return _find_owner(tx, destination)
            case {"user": str(user)}:
                return _token_tenant(tx, user, None)
    return NO_TENANT


def parse_details(details: str | None) -> dict[str, Any]:
    """Decode an entry's ``after``. The result is empty unless that is a JSON object."""
    try:
        values = json.loads(details or "{}")
    except ValueError:
        return {}
    return values if isinstance(values, dict) else {}


def attribute_old_entries(tx: Tx, limit: int) -> int:
    """Set the tenant of up to ``limit`` entries of earlier releases, in a purge transaction. Return their number."""
    infer, token_tenant = cache(partial(infer_tenant, tx)), cache(partial(_token_tenant, tx))
    updates = []
    for entry, actor, role, source, action, target, details in tx.rows(sql("audit_unattributed"), (limit,)):
        if action == "token.revoked":
            tenant = token_tenant(target.removeprefix("token "), None)
        elif action.startswith("schedule.") and "/" in target:
            tenant = target.removeprefix("schedule ").partition("/")[0] if target.count("/") == 1 else UNKNOWN_TENANT
        else:
            tenant = infer(target, None) or infer(target, details)
        # A portal user's name proves nothing, because another tenant's expired session may have had the same one.
        if source in ("api", "console") and (tenant == UNKNOWN_TENANT or (not tenant and action.startswith(_SCOPED))):
            user_tenant = token_tenant(actor, role)
            tenant = tenant if user_tenant in (NO_TENANT, UNKNOWN_TENANT) else user_tenant
        updates.append((entry, tenant or (UNKNOWN_TENANT if role == Role.CUSTOMER.label else NO_TENANT)))
    tx.many(sql("audit_attribute"), updates)
    return len(updates)


def _find_owner(tx: Tx, object_id: str) -> str:
    prefix = object_id[:3]
    try:
        key = object_id if prefix in ("dst", "rdr") else from_text(prefix, object_id)
    except InvalidInput:  # a name that only resembles an ID
        return NO_TENANT
    return attribution([tenant for (tenant,) in tx.rows(sql(_OWNER_QUERIES[prefix]), (key,))]) or UNKNOWN_TENANT


def _token_tenant(tx: Tx, name: str, role: str | None) -> str:
    """Return the tenant to which every token, link and session with this name is restricted."""
    scopes = [json.loads(tenants or "null") for (tenants,) in tx.rows(sql("tenants_of_tokens"), (name, role))]
    return attribution(scopes[0]) if len(scopes) == 1 else UNKNOWN_TENANT
