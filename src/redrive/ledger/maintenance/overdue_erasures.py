"""Overdue archives and ``after_delete`` jobs, which workers count so that health reports need no swept database.

An entry is a maintenance job, whose name has the counts of all tenants or of one. A tenant appears only as a digest.
"""

import hashlib
import json
from collections import defaultdict
from collections.abc import Collection, Iterator
from typing import Final, Literal, NamedTuple

from redrive.domain.units import DAY, HOUR
from redrive.ledger.base import Ledger
from redrive.ledger.statements import sql
from redrive.ledger.tx import Tx

_PREFIX: Final = "overdue erasure "
_REFRESH_US: Final = HOUR
_EXPIRY_US: Final = 7 * DAY
"""A count that no worker has confirmed for this long is ignored, because its policy may have been forgotten."""


class OverdueErasure(NamedTuple):
    """Work of one policy that is late for the same reason. The order of the fields is a stored format."""

    policy: str
    kind: Literal["records", "jobs"]
    pause: str | None
    """The paused scope in words, if a pause is the reason."""
    size: int
    since_at: int


def list_overdue(tx: Tx, now: int, tenant: str | None) -> list[OverdueErasure]:
    """Return the overdue work of one tenant, or the totals of all."""
    entries = _entries(tx, _prefix(tenant))
    return [_parse(job) for job, counted_at in entries.items() if counted_at > now - _EXPIRY_US]


def record_overdue(ledger: Ledger, policy: str, by_tenant: Collection[tuple[str, OverdueErasure]]) -> None:
    """Replace a policy's counts. While its totals are unchanged, this writes only once an hour. Blocks."""
    totals = {_job(None, total) for total in _totals([overdue for _, overdue in by_tenant])}
    stale_at = ledger.estimate() - _REFRESH_US

    def read(tx: Tx, prefix: str) -> dict[str, int]:
        return {job: at for job, at in _entries(tx, prefix).items() if _parse(job).policy == policy}

    def update(tx: Tx, now: int) -> None:
        tx.run(sql("maintenance_set"), (f"overdue count of {policy}", now))  # makes other workers wait
        stored, jobs = read(tx, _PREFIX), totals | {_job(tenant, overdue) for tenant, overdue in by_tenant}
        tx.many(sql("maintenance_forget"), [(job,) for job in stored.keys() - jobs])
        tx.many(sql("maintenance_set"), [(job, now) for job in jobs if stored.get(job, stale_at) <= stale_at])

    stored_totals = ledger.peek_sync(lambda tx: read(tx, _prefix(None)))
    if stored_totals.keys() != totals or any(at <= stale_at for at in stored_totals.values()):
        ledger.transact_sync(update, "maintenance")


def _totals(counts: Collection[OverdueErasure]) -> Iterator[OverdueErasure]:
    groups = defaultdict(list)
    for overdue in counts:
        groups[overdue.kind, overdue.pause].append(overdue)
    for group in groups.values():
        size, since_at = sum(overdue.size for overdue in group), min(overdue.since_at for overdue in group)
        yield group[0]._replace(size=size, since_at=since_at)


def _prefix(tenant: str | None) -> str:
    return f"{_PREFIX}{'total' if tenant is None else hashlib.sha256(tenant.encode()).hexdigest()[:32]} "


def _job(tenant: str | None, overdue: OverdueErasure) -> str:
    return _prefix(tenant) + json.dumps(overdue)


def _parse(job: str) -> OverdueErasure:
    return OverdueErasure(*json.loads(job.removeprefix(_PREFIX).partition(" ")[2]))


def _entries(tx: Tx, prefix: str) -> dict[str, int]:
    if prefix == _prefix(None):
        return {job: at for job, at in tx.rows(sql("maintenance_health")) if job.startswith(prefix)}
    return dict(tx.rows(sql("maintenance_jobs"), (f"{prefix}%",)))
