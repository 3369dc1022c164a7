"""Overdue archives and ``after_delete`` jobs, which workers count so that health reports need no swept database.

A tenant appears only as a digest.
"""

import hashlib
from collections import defaultdict
from collections.abc import Collection, Iterable
from typing import Final, Literal, NamedTuple

from redrive.domain.units import DAY, HOUR
from redrive.ledger.base import Ledger
from redrive.ledger.statements import sql
from redrive.ledger.tables import policy_times
from redrive.ledger.tx import Tx

_REFRESH_US: Final = HOUR
_EXPIRY_US: Final = 7 * DAY
"""A count that no worker has confirmed for this long is ignored, because its policy may have been forgotten."""


class OverdueErasure(NamedTuple):
    """Work of one policy that is late for the same reason."""

    policy: str
    kind: Literal["records", "jobs"]
    pause: str | None
    """The paused scope in words, if a pause is the reason."""
    size: int
    since_at: int


def list_overdue(tx: Tx, now: int, tenant: str | None) -> list[OverdueErasure]:
    """Return the overdue work of one tenant, or the totals of all."""
    if tenant is None:
        rows = tx.rows(sql("overdue_totals"), (now - _EXPIRY_US,))
    else:
        rows = tx.rows(sql("overdue_of_tenant"), (now - _EXPIRY_US, _digest(tenant)))
    return [OverdueErasure(*row) for row in rows]


def record_overdue(ledger: Ledger, policy: str, by_tenant: Collection[tuple[str, OverdueErasure]]) -> None:
    """Replace a policy's counts. While its totals are unchanged, this writes only once an hour. Blocks."""
    totals = {total for _, total in _add_up(("", overdue) for _, overdue in by_tenant)}

    def is_recorded(tx: Tx) -> bool:
        stored = {OverdueErasure(*row) for row in tx.rows(sql("overdue_totals"), (0,)) if row[0] == policy}
        if stored != totals:
            return False
        if not stored:
            return True
        counted_at = policy_times.read_time(tx, policy, "overdue_counted") or 0
        return ledger.estimate() - counted_at < _REFRESH_US

    def update(tx: Tx, now: int) -> None:
        policy_times.set_time(tx, policy, "overdue_counted", now)  # makes other workers wait
        stored = {(digest, OverdueErasure(*row)) for digest, *row in tx.rows(sql("overdue_of_policy"), (policy,))}
        counts = _add_up((_digest(tenant), overdue) for tenant, overdue in by_tenant)
        outdated = [(digest, policy, old.kind, old.pause or "") for digest, old in stored - counts]
        tx.many(sql("overdue_delete"), sorted(outdated))  # in the order in which an erasure locks them
        tx.many(sql("overdue_insert"), [(digest, *new) for digest, new in counts - stored])

    if not ledger.peek_sync(is_recorded):
        ledger.transact_sync(update, "maintenance")


def erase_overdue(tx: Tx, tenant: str) -> None:
    """Delete a tenant's counts. Workers count again any work that remains."""
    tx.post(sql("overdue_erase"), (_digest(tenant),))


def _add_up(counts: Iterable[tuple[str, OverdueErasure]]) -> set[tuple[str, OverdueErasure]]:
    """Combine the counts that have the same owner and reason."""
    groups = defaultdict(list)
    for owner, overdue in counts:
        groups[owner, overdue.kind, overdue.pause].append(overdue)
    sums = set()
    for (owner, _, _), group in groups.items():
        size, since_at = sum(overdue.size for overdue in group), min(overdue.since_at for overdue in group)
        sums.add((owner, group[0]._replace(size=size, since_at=since_at)))
    return sums


def _digest(tenant: str) -> str:
    return hashlib.sha256(tenant.encode()).hexdigest()[:32]
