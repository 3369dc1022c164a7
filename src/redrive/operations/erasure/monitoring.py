"""The step that removes a tenant from statistics and alerts."""

import json
from typing import Any

from redrive.ledger.maintenance.overdue_erasures import erase_overdue
from redrive.ledger.statements import sql
from redrive.ledger.tx import Tx
from redrive.operations.erasure.state import ErasureState


def erase_monitoring(tx: Tx, now: int, erasure: ErasureState) -> bool:
    """Delete the tenant's statistics, expected causes and the cached summaries, and redact alerts."""
    tx.post(sql("erase_minutes"), (erasure.tenant,))
    tx.post(sql("failing_work_erase"), (erasure.tenant,))
    tx.post(sql("expected_erase"), (erasure.tenant,))
    tx.post(sql("erase_unused_counters"))
    tx.post(sql("erase_stalls"), (json.dumps(erasure.tenant),))
    tx.post(sql("failure_snapshot_delete"))
    erase_overdue(tx, erasure.tenant)
    for name, stored_notice in tx.rows(sql("erase_alerts_lock")):
        if stored_notice and _redact_notice(notice := json.loads(stored_notice), erasure.tenant):
            tx.post(sql("erase_alert_save"), (name, json.dumps(notice)))
    return False


def _redact_notice(notice: dict[str, Any], tenant: str) -> bool:
    """Remove a tenant's blockers from a notice, and return whether it had any."""
    blockers = notice["blockers"]
    notice["blockers"] = others = [blocker for blocker in blockers if blocker["tenant"] != tenant]
    if others[:1] != blockers[:1] and notice["code"] != "digest":  # other notices repeat their first blocker's texts
        first = others[0] if others else {"summary": "an incident of an erased tenant", "remedy": "none is needed"}
        notice.update(
            summary=first["summary"], remedy=first["remedy"], command=first.get("command") or "redrive status"
        )
    return len(others) < len(blockers)
