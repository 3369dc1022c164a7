"""One batch of a partition: a transaction on the swept database that checks holds and then deletes.

Safety depends on the order of statements: acquire the guard, lock the rows, evaluate the conditions, delete.
"""

from __future__ import annotations

import enum
import hashlib
from collections.abc import Callable
from dataclasses import dataclass, replace
from typing import Any, Final

import sqlalchemy as sa
from sqlalchemy import Connection

from redrive._compat import lazy_names
from redrive.cleanup.guard import hold_version, share_guard
from redrive.cleanup.policy import RetentionPolicy
from redrive.cleanup.rejections import RejectedRows
from redrive.cleanup.removal import RemovedRows, remove
from redrive.cleanup.rows import Rows
from redrive.cleanup.scope import ExpiredRowCounts, Scope
from redrive.cleanup.tables import PARTITION, RECEIPT, SWEEP, own_time
from redrive.domain.payload import canonical_json
from redrive.domain.units import HOUR, MINUTE
from redrive.errors import ConfigError
from redrive.worker.context import LeaseLost

LEFT_US: Final = 4 * HOUR
"""How long a worker without the right policy leaves a delivery to other workers."""
DIFFERS: Final = "the worker's policy differs from the sweep's; another worker may have the right one"
BLOCKED: Final = sa.func.coalesce(PARTITION.c.bounds["blocked"].as_integer(), 0)
"""The blocked rows of a finished partition. Stored in ``bounds`` so that installed tables need no new column."""
FAILING: Final = PARTITION.c.problem.is_not(None) & PARTITION.c.bounds["failing"].as_string().is_not(None)
"""Whether a partition's problem makes its attempts fail until an operator fixes it, as a renamed column does."""
_PARTITION: Final = sa.select(PARTITION).where(PARTITION.c.delivery == sa.bindparam("mine")).with_for_update()
_PROGRESS: Final = sa.update(PARTITION).where(PARTITION.c.delivery == sa.bindparam("mine"))
_SWEEP: Final = sa.select(SWEEP).where(SWEEP.c.sweep == sa.bindparam("mine"))
_RECEIPT: Final = sa.insert(RECEIPT)


class PartitionResult(enum.StrEnum):
    """The outcome of one sweep partition. For every outcome except ``DONE``, the partition's job ends as ``no_op``."""

    DONE = "done"
    """Every removable row was removed."""
    EMPTY = "empty"
    """No row had expired."""
    GONE = "gone"
    """No row had expired, and the tenant no longer exists."""
    HELD = "held"
    """Every expired row is held."""
    BLOCKED = "blocked"
    """Nothing was deleted, and some expired rows are still referenced or have an unexpired child."""
    NARROWED = "narrowed"
    """The retention period was lengthened after the sweep began."""
    DISABLED = "disabled"
    """The policy is disabled, or has differed from the sweep's for hours."""
    CANCELLED = "cancelled"
    """The sweep was cancelled."""


RESUMABLE: Final = (PartitionResult.CANCELLED, PartitionResult.DISABLED)
"""The results of partitions that ``sweep resume`` runs again."""


class NoPartition(Exception):
    """The swept database has no partition for the delivery."""


@dataclass(frozen=True, slots=True)
class BatchResult:
    """The outcome of one transaction."""

    deleted: int
    result: PartitionResult | None
    """Set once the partition is done."""
    chosen: int = 0
    """The number of candidate rows."""
    again: bool = False
    """Whether removable rows remain before the cursor, so that the next batch starts from the beginning."""
    wait_us: int = 0
    """How long to leave the partition to a worker that has the sweep's policy."""
    rejected: str | None = None
    """Set if the partition cannot continue because the database rejects its remaining rows. Describes them."""


def take(
    db: Connection,
    rows: Rows,
    policy: RetentionPolicy,
    delivery: str,
    fence: int,
    size: int,
    clock: Callable[[], int],
    *,
    skip: str | None = None,
) -> BatchResult:
    """Remove up to ``size`` rows, and finish the partition if no removable row remains.

    With ``skip``, the cause for which the database rejected the next row, count that row and move past it instead.

    Raises :class:`LeaseLost` if a later attempt has begun, :class:`NoPartition` and :class:`NotDone`.
    """
    now = clock()
    part = _mine(db, delivery, fence)
    if part.result is not None:
        return BatchResult(0, PartitionResult(part.result))
    by = {"policy_version": policy.version, "hold_version": _guard(db, rows, part)}
    sweep = db.execute(_SWEEP, {"mine": part.sweep}).one()
    if sweep.cancelled_at is not None:
        return _end(db, part, now, PartitionResult.CANCELLED, by)
    if not policy.enabled:
        return _end(db, part, now, PartitionResult.DISABLED, by)
    if not rows.graph.may_do(sweep.subject):
        return _leave(db, part, now, by)
    if not rows.graph.unique:
        raise ConfigError(f"the key of {policy.table} is not unique", param="key", hint="run: redrive retention check")
    # Ledger time may be ahead, so a row must also have expired by the clock of its own database.
    as_of = min(sweep.due_at, own_time(db))
    cutoff_at = min(sweep.cutoff_at, as_of - policy.keep_us)
    authorised = replace(Scope.of(part.bounds, sweep.admitted_cutoff_at), as_of=as_of)
    if policy.periods is not None:
        current = db.execute(*rows.tenant_cutoff(replace(authorised, cutoff_at=cutoff_at))).scalar_one()
        cutoff_at = min(current, authorised.cutoff_at)
    whole = replace(authorised, cutoff_at=min(cutoff_at, authorised.cutoff_at))

    rejections = RejectedRows.of(part.bounds)
    if skip is None:
        removed = remove(db, rows, policy, whole.beyond(part.cursor), size, sweep.secret, part.sweep)
        rejections = replace(rejections, consecutive=0) if removed.deleted else rejections
    else:
        removed = _pass_over(db, rows, whole.beyond(part.cursor))
        rejections = rejections.plus(skip) if removed.chosen else rejections
    changes: dict[str, Any] = {
        "fence": fence,
        "cursor": removed.last,
        "began_at": part.began_at or now,
        "problem": None,
        "differs_at": None,
        **by,
    }
    if removed.deleted or removed.children:
        changes |= _receipt(db, part, removed, {"at": now, **by, "cutoff_at": cutoff_at})
    result, rejected, bounds, deleted = None, None, part.bounds, part.deleted + removed.deleted
    pass_ended = removed.chosen < size or rejections.exhausted
    if pass_ended:
        # The cursor has reached the end, but rows before it may have been freed since: count from the beginning.
        if part.cursor is None and removed.due is not None and removed.deleted == removed.chosen:
            left = ExpiredRowCounts(0, removed.due - removed.deleted, {})  # this batch began there and has counted them
        else:
            left = rows.count(db, whole)
        changes["cursor"] = None
        if left.free == 0:
            narrowed = 0 if authorised == whole else db.execute(*rows.left(authorised)).one()[0] - left.due
            result = _result(deleted, left, narrowed)
            if result is PartitionResult.EMPTY and policy.tenants is not None and not db.scalar(*rows.lives(whole)):
                result = PartitionResult.GONE
            changes |= {"held": left.held, "narrowed": narrowed, "result": result, "ended_at": clock()}
            bounds, changes["problem"] = _blocked(without_positions(bounds), left)
            rejections = RejectedRows()
        elif rejections.exhausted or (rejections.count and not _has_untried_rows(rejections, left, deleted)):
            rejected = changes["problem"] = rejections.describe(policy)
            rejections = RejectedRows()  # a replay tries every row again
        elif rejections.count:
            rejections = RejectedRows(deleted_before=deleted)
    if (bounds := rejections.stored_in(bounds)) != part.bounds:
        changes["bounds"] = bounds
    changes["took_us"] = (part.took_us or 0) + clock() - now
    db.execute(_PROGRESS, {"mine": delivery, **changes})
    return BatchResult(removed.deleted, result, removed.chosen, again=pass_ended and result is None, rejected=rejected)


def count_pending(db: Connection, rows: Rows, delivery: str, limit: int) -> int:
    """Count, without locks, up to ``limit`` rows that a partition's next batch may remove."""
    part = db.execute(sa.select(PARTITION).where(PARTITION.c.delivery == delivery)).one_or_none()
    if part is None or part.result is not None or not rows.policy.enabled:
        return 0
    sweep = db.execute(_SWEEP, {"mine": part.sweep}).one()
    if sweep.cancelled_at is not None or not rows.graph.may_do(sweep.subject):
        return 0
    return len(db.execute(*rows.see(Scope.of(part.bounds, sweep.cutoff_at).beyond(part.cursor), limit=limit)).all())


def _pass_over(db: Connection, rows: Rows, scope: Scope) -> RemovedRows:
    """Return the position of the next removable row, without removing it."""
    place = db.execute(*rows.see(scope, limit=1)).first()
    return RemovedRows(0, None, 0, "") if place is None else RemovedRows(1, list(place), 0, "")


def _has_untried_rows(rejections: RejectedRows, left: ExpiredRowCounts, deleted: int) -> bool:
    """Return whether a pass that skipped rows has freed others, such as parents in a tree."""
    return left.free > rejections.count and deleted > rejections.deleted_before


def _guard(db: Connection, rows: Rows, part: Any) -> int | None:
    """Lock the tenant's legal holds against changes during this batch, and return the counter of changes to them.

    Waits for uncommitted holds first. Returns None if the policy has no hold table. Raises :class:`ConfigError` if a
    table lacks its guard triggers.
    """
    share_guard(db, part.sweep, part.tenant)
    versions = [hold_version(db, guard, part.tenant) for guard in rows.graph.guards]
    return None if rows.policy.holds is None else versions[0]


def without_positions(bounds: dict[str, Any]) -> dict[str, Any]:
    """Return a partition's bounds without its first and last positions, whose keys may be personal data."""
    return {**bounds, "after": None, "upto": None}


def _blocked(bounds: dict[str, Any], left: ExpiredRowCounts) -> tuple[dict[str, Any], str | None]:
    """Return the bounds and the problem that record how many expired rows must stay because of related rows."""
    if not left.blocked and "blocked" not in bounds:
        return bounds, None
    problem = ", ".join(f"{count:,} blocked by {table}" for table, count in left.blocked_by.items())
    return {**bounds, "blocked": left.blocked, "blocked_by": left.blocked_by}, problem or None


def _receipt(db: Connection, part: Any, removed: RemovedRows, facts: dict[str, Any]) -> dict[str, Any]:
    """Write the batch's receipt, and return the resulting changes to the partition."""
    number = part.batches + 1
    facts |= {"deleted": removed.deleted, "children": removed.children, "ids": removed.ids}
    receipt = {"sweep": part.sweep, "partition": part.number, "number": number, **facts}
    digest = chained(part.digest, receipt)
    db.execute(_RECEIPT, {**receipt, "digest": digest})
    sums = {"deleted": part.deleted + removed.deleted, "children": part.children + removed.children}
    return {"batches": number, "digest": digest, **sums}


def _mine(db: Connection, delivery: str, fence: int) -> Any:
    """Lock and return a delivery's sweep partition. Raises :class:`LeaseLost` if a later attempt has taken it over."""
    found = db.execute(_PARTITION, {"mine": delivery}).one_or_none()
    if found is None:
        raise NoPartition
    if found.fence > fence:
        raise LeaseLost(f"a later attempt of {delivery} has begun", hint="nothing was deleted")
    return found


def _end(db: Connection, part: Any, now: int, result: PartitionResult, by: dict[str, Any]) -> BatchResult:
    ended = {"result": result, "began_at": part.began_at or now, "ended_at": now, "cursor": None, **by}
    db.execute(_PROGRESS, {"mine": part.delivery, **ended})
    return BatchResult(0, result)


def _leave(db: Connection, part: Any, now: int, by: dict[str, Any]) -> BatchResult:
    """Postpone a partition because this worker's policy differs from the one that the sweep began with.

    During a rolling deployment, another worker may have a matching policy. If none appears for hours, end the
    partition. The next sweep covers its rows.
    """
    since = part.differs_at or now
    wait_us = left_to_others(since, now)
    if wait_us is None:
        return _end(db, part, now, PartitionResult.DISABLED, by)
    db.execute(_PROGRESS, {"mine": part.delivery, "differs_at": since, "problem": DIFFERS})
    return BatchResult(0, None, wait_us=wait_us)


def note_problem(db: Connection, delivery: str, problem: str, *, failing: bool) -> None:
    """Record a partition's problem for the sweep report. See :data:`FAILING`."""
    part = db.execute(_PARTITION, {"mine": delivery}).one_or_none()
    if part is not None and part.result is None:
        bounds = {name: value for name, value in part.bounds.items() if name != "failing"}
        bounds |= {"failing": True} if failing else {}
        db.execute(_PROGRESS, {"mine": delivery, "problem": problem, "bounds": bounds})


def left_to_others(since: int, now: int) -> int | None:
    """Return the microseconds to postpone a delivery so that another worker can run it, or None to stop waiting.

    The delay grows with the time after ``since``, when the delivery was first postponed.
    """
    left = since + LEFT_US - now
    return max(MINUTE, min(now - since, left)) if left > 0 else None


def _result(deleted: int, left: ExpiredRowCounts, narrowed: int) -> PartitionResult:
    if deleted:
        return PartitionResult.DONE
    if left.blocked:
        return PartitionResult.BLOCKED
    return PartitionResult.HELD if left.held else PartitionResult.NARROWED if narrowed else PartitionResult.EMPTY


def chained(before: str, receipt: dict[str, Any]) -> str:
    """Return the digest of a receipt, chained to the digest of the previous one."""
    return hashlib.sha256(before.encode() + canonical_json(receipt)).hexdigest()


__getattr__ = lazy_names(__name__, "redrive.cleanup.removal", "NotDone", "first_statement", "hmac_keys", "keyed_digest")
