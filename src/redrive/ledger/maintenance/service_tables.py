"""When each ``[services]`` table was applied, and when a worker last ran with it. Tables are known by their digests."""

from __future__ import annotations

from typing import Final

from redrive.domain.units import MINUTE
from redrive.ledger.statements import sql
from redrive.ledger.tx import Tx

APPLIED: Final = "services applied "
IN_USE: Final = "services in use "
"""Each precedes a digest in the name of a maintenance job."""
_RECENT_US: Final = 5 * MINUTE
"""Time for which a table counts as in use. Workers report theirs about once a minute."""
_ROLLING_DEPLOY_US: Final = 10 * MINUTE


def mismatch_since(tx: Tx, now: int) -> int | None:
    """Return since when workers have had only tables that are not in effect, unless a deploy may explain that."""
    rows = tx.rows(sql("maintenance_health"))
    applied, in_use = (
        {job.removeprefix(prefix): at for job, at in rows if job.startswith(prefix)} for prefix in (APPLIED, IN_USE)
    )
    if not applied or all(now - at > _RECENT_US for at in in_use.values()):
        return None
    applied_at, digest = max((at, digest) for digest, at in applied.items())
    since_at: int = max(applied_at, in_use.get(digest, 0))
    return since_at if now - since_at >= _ROLLING_DEPLOY_US else None
