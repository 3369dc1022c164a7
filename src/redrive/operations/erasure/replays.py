"""The steps that delete a tenant's replays, and remove it from the replays that it shares with other tenants.

A shared replay continues, and skips the tenant's items as it does after ledger retention.
"""

import json
from typing import Any, Final

from redrive.ledger.integrity.audit_redaction import ERASED
from redrive.ledger.statements import sql
from redrive.ledger.tables.audit_tenants import SEVERAL_TENANTS
from redrive.ledger.tables.destinations import REMOVED_SUFFIX
from redrive.ledger.tables.replay_plans import lock_replay
from redrive.ledger.tx import Tx
from redrive.operations.erasure.remainders import remainder
from redrive.operations.erasure.state import ErasureState

_PREVIEWS_PER_TRANSACTION: Final = 50


def find_replays(tx: Tx, tenant: str) -> list[str]:
    """Return the IDs of the replays of only this tenant, including plans that were never completed."""
    return _incomplete_plans(tx, tenant) + [replay_id for (replay_id,) in tx.rows(sql("erase_replays_find"), (tenant,))]


def _incomplete_plans(tx: Tx, tenant: str) -> list[str]:
    plans = tx.rows(sql("erase_incomplete_plans"))
    return [replay_id for replay_id, selection in plans if json.loads(selection).get("tenant") == tenant]


def erase_replays(tx: Tx, now: int, erasure: ErasureState) -> bool:
    """Delete part of one replay. Replays stay while the tenant has deliveries, which may refer to them."""
    if tx.rows(sql("erase_deliveries_next"), (erasure.tenant, 0, 1)):
        return False
    if rows := tx.rows(sql("erase_replay_next"), (erasure.tenant, erasure.cursor)):
        erasure.cursor, replay_id = rows[0]
    elif plans := _incomplete_plans(tx, erasure.tenant):
        replay_id = plans[0]
    else:
        return False
    for (number,) in tx.rows(sql("erase_replay_end"), (replay_id, now)):
        tx.post(sql("erase_replay_items_skip"), (number,))
        tx.post(sql("purge_replay_items"), (number, erasure.chunk))
        erasure.count("replays", tx.run(sql("purge_replay"), (number,)))
    return True


def redact_shared_replays(tx: Tx, now: int, erasure: ErasureState) -> bool:
    """Remove the tenant and its destinations from the stored previews of shared replays."""
    rows = tx.rows(sql("erase_shared_replays"), (SEVERAL_TENANTS, erasure.cursor, _PREVIEWS_PER_TRANSACTION))
    for entry, replay_id, stored_preview in rows:
        erasure.cursor, preview = entry, json.loads(stored_preview or "{}")
        if _redact_preview(tx, preview, erasure.tenant) != preview:
            replay = lock_replay(tx, replay_id)
            redacted = _redact_preview(tx, replay.shown, erasure.tenant)
            tx.post(sql("erase_replay_preview"), (replay.number, json.dumps(redacted)))
            erasure.leave(remainder("shared_replay", name=replay_id))
    return len(rows) == _PREVIEWS_PER_TRANSACTION


def _redact_preview(tx: Tx, preview: dict[str, Any], tenant: str) -> dict[str, Any]:
    planned_ids = list({group["destination"] for group in preview.get("groups", ())})
    rows = tx.rows(sql("erase_destination_names"), (tenant, json.dumps(planned_ids)))
    names = {name.partition(REMOVED_SUFFIX)[0] for (name,) in rows}
    labels = names | {f"{name} of tenant {tenant}" for name in names}
    redacted = {
        # The placeholder keeps the replay hidden from a user who is restricted to the remaining tenants.
        "tenants": [ERASED if name == tenant else name for name in preview.get("tenants", ())],
        "destinations": [label for label in preview.get("destinations", ()) if label not in labels],
        "evidence": [check for check in preview.get("evidence", ()) if check.get("destination") not in labels],
        "died": [[key, label, *rest] for key, label, *rest in preview.get("died", ()) if label not in labels],
    }
    return {name: redacted.get(name, value) for name, value in preview.items()}
