"""The steps that delete a tenant's tokens, destinations and limits."""

import json
from typing import NamedTuple

from redrive.domain.limits import Gate, GateKind
from redrive.ledger.maintenance.destinations import delete_destination, delete_scope
from redrive.ledger.statements import sql
from redrive.ledger.tables import destinations
from redrive.ledger.tx import Tx
from redrive.operations.erasure.remainders import remainder
from redrive.operations.erasure.state import ErasureState


class _TenantDestination(NamedTuple):
    """A row of the ``erase_destination_next`` statement."""

    id: str
    name: str
    credential_scope: str | None


def _next_destination(tx: Tx, erasure: ErasureState) -> _TenantDestination | None:
    """Advance to the tenant's next destination, which may be a removed one."""
    rows = tx.rows(sql("erase_destination_next"), (erasure.tenant, erasure.name_cursor))
    if not rows:
        return None
    destination = _TenantDestination._make(rows[0])
    erasure.name_cursor = destination.name
    return destination


class TenantToken(NamedTuple):
    """A token, link or session: a row of the ``erase_tokens_find`` statement."""

    number: int
    tenants_json: str
    ended_at: int | None


def find_tokens(tx: Tx, tenant: str) -> list[TenantToken]:
    """Return the tokens, links and sessions that name a tenant."""
    tokens = map(TenantToken._make, tx.rows(sql("erase_tokens_find"), (json.dumps([tenant]),)))
    return sorted(token for token in tokens if tenant in json.loads(token.tenants_json))


def revoke_access(tx: Tx, now: int, erasure: ErasureState) -> list[TenantToken]:
    """Revoke and return the tenant's own tokens, links and sessions. Those of several tenants keep the others."""
    # Read again, because a concurrent sign-in can add a session, and another erasure can narrow the same token.
    while True:
        tokens, active, shared = find_tokens(tx, erasure.tenant), [], []
        for token in tokens:
            if others := [name for name in json.loads(token.tenants_json) if name != erasure.tenant]:
                shared.append((token.number, json.dumps(others), token.tenants_json))
            elif token.ended_at is None:
                active.append((token.number, now))
        if not (active or shared):
            return tokens
        tx.many(sql("erase_token_revoke"), active)
        erasure.count("tokens", tx.many(sql("erase_token_narrow"), shared))


def erase_tokens(tx: Tx, now: int, erasure: ErasureState) -> bool:
    """Delete the tenant's tokens, links and sessions, including any created since the erasure started."""
    tokens = revoke_access(tx, now, erasure)
    erasure.count("tokens", tx.many(sql("erase_token"), [(token.number,) for token in tokens]))
    return False


def stop_destinations(tx: Tx, now: int, erasure: ErasureState) -> bool:
    """Remove one destination, which stops its fan-out and deletes its secrets."""
    while destination := _next_destination(tx, erasure):
        if destinations.REMOVED_SUFFIX not in destination.name and (row := destinations.find(tx, destination.id)):
            destinations.remove(tx, now, row, "tenant erased")
            return True
    return False


def erase_destinations(tx: Tx, now: int, erasure: ErasureState) -> bool:
    """Delete one destination, unless it still has deliveries."""
    destination = _next_destination(tx, erasure)
    if destination is None:
        return False
    if destination.credential_scope:
        _report_limit(tx, erasure, Gate(GateKind.CREDENTIAL, destination.credential_scope))
    if delete_destination(tx, now, destination.id):
        erasure.count("destinations", 1)
    return True


def erase_limits(tx: Tx, now: int, erasure: ErasureState) -> bool:
    """Delete the tenant's quotas, limits and pauses, which lets its ``after_delete`` jobs run."""
    tx.post(sql("erase_quotas"), (erasure.tenant,))
    delete_scope(tx, now, Gate(GateKind.TENANT, erasure.tenant))
    return False


def erase_unused_scope(tx: Tx, now: int, erasure: ErasureState, scope: Gate) -> None:
    """Delete the history of a scope that only the tenant has used, unless it has a limit that could apply to others."""
    if not _report_limit(tx, erasure, scope):
        delete_scope(tx, now, scope)


def _report_limit(tx: Tx, erasure: ErasureState, scope: Gate) -> bool:
    has_limit = bool(tx.rows(sql("scope_has_limits"), (int(scope.kind), scope.name)))
    if has_limit:
        erasure.leave(remainder("shared_limit", name=str(scope)))
    return has_limit
