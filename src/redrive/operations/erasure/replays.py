"""The steps that delete a tenant's replays, and remove it from the replays that it shares with other tenants.

A shared replay continues, and skips the tenant's items as it does after ledger retention.
"""

import json
from collections.abc import Sequence
from typing import Any, Final

from redrive.ledger.integrity.audit_redaction import ERASED
from redrive.ledger.statements import sql
from redrive.ledger.tables.audit_tenants import SEVERAL_TENANTS
from redrive.ledger.tables.destinations import REMOVED_SUFFIX
from redrive.ledger.tables.replay_plans import lock_replay
from redrive.ledger.tx import Tx
from redrive.operations.erasure.configuration import TenantDestination, find_destinations
from redrive.operations.erasure.remainders import remainder
from redrive.operations.erasure.state import ErasureState

_PREVIEWS_PER_TRANSACTION: Final = 50


def find_replays(tx: Tx, tenant: str) -> list[str]:
    """Return the IDs of the replays of only this tenant, including plans that were never completed."""
    incomplete = tx.rows(sql("erase_incomplete_plans"))
    replay_ids = [replay_id for replay_id, selection in incomplete if json.loads(selection).get("tenant") == tenant]
    return sorted(replay_ids + [replay_id for (replay_id,) in tx.rows(sql("erase_replays_find"), (tenant,))])


def erase_replays(tx: Tx, now: int, erasure: ErasureState) -> bool:
    """Delete part of one replay. Replays stay while the tenant has deliveries, which may refer to them."""
    replay_ids = find_replays(tx, erasure.tenant)
    if not replay_ids or tx.rows(sql("erase_deliveries_next"), (erasure.tenant, 0, 1)):
        return False
    for (number,) in tx.rows(sql("erase_replay_end"), (replay_ids[0], now)):
        tx.post(sql("erase_replay_items_skip"), (number,))
        tx.post(sql("purge_replay_items"), (number, erasure.chunk))
        erasure.count("replays", tx.run(sql("purge_replay"), (number,)))
    return True


def redact_shared_replays(tx: Tx, now: int, erasure: ErasureState) -> bool:
    """Remove the tenant and its destinations from the stored previews of shared replays."""
    rows = tx.rows(sql("erase_shared_replays"), (SEVERAL_TENANTS, erasure.cursor, _PREVIEWS_PER_TRANSACTION))
    destinations = find_destinations(tx, erasure.tenant) if rows else []
    for entry, replay_id, stored_preview in rows:
        erasure.cursor, preview = entry, json.loads(stored_preview or "{}")
        if _redact_preview(preview, erasure.tenant, destinations) != preview:
            replay = lock_replay(tx, replay_id)
            redacted = _redact_preview(replay.shown, erasure.tenant, destinations)
            tx.post(sql("erase_replay_preview"), (replay.number, json.dumps(redacted)))
            erasure.leave(remainder("shared_replay", name=replay_id))
    return len(rows) == _PREVIEWS_PER_TRANSACTION


def _redact_preview(preview: dict[str, Any], tenant: str, destinations: Sequence[TenantDestination]) -> dict[str, Any]:
    planned_ids = {group["destination"] for group in preview.get("groups", ())}
    names = {row.name.partition(REMOVED_SUFFIX)[0] for row in destinations if row.id in planned_ids}
    labels = names | {f"{name} of tenant {tenant}" for name in names}
    redacted = {
        # The placeholder keeps the replay hidden from a user who is restricted to the remaining tenants.
        "tenants": [ERASED if name == tenant else name for name in preview.get("tenants", ())],
        "destinations": [label for label in preview.get("destinations", ()) if label not in labels],
        "evidence": [check for check in preview.get("evidence", ()) if check.get("destination") not in labels],
        "died": [[key, label, *rest] for key, label, *rest in preview.get("died", ()) if label not in labels],
    }
    return {name: redacted.get(name, value) for name, value in preview.items()}
