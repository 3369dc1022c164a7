"""One batch of a partition: a transaction on the swept database that checks holds and then deletes.

Safety depends on the order of statements: acquire the guard, lock the rows, evaluate the conditions, delete.
"""

from __future__ import annotations

import enum
import hashlib
import hmac
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from typing import Any, Final, NamedTuple

import sqlalchemy as sa
from sqlalchemy import Connection

from redrive.cleanup.identifiers import spellings
from redrive.cleanup.policy import RetentionPolicy
from redrive.cleanup.rows import Asked, Rows, key_of, key_text
from redrive.cleanup.scope import Counts, Key, Place, Scope
from redrive.cleanup.tables import PARTITION, RECEIPT, SWEEP, hold_version, keeping_locks, own_time, share_guard
from redrive.domain.payload import canonical_json
from redrive.domain.units import HOUR, MINUTE
from redrive.errors import ConfigError
from redrive.worker.context import LeaseLost

LEFT_US: Final = 4 * HOUR
"""How long a worker without the right policy leaves a delivery to other workers."""
DIFFERS: Final = "the worker's policy differs from the sweep's; another worker may have the right one"
BLOCKED: Final = sa.func.coalesce(PARTITION.c.bounds["blocked"].as_integer(), 0)
"""The blocked rows of a finished partition. Stored in ``bounds`` so that installed tables need no new column."""
_PARTITION: Final = sa.select(PARTITION).where(PARTITION.c.delivery == sa.bindparam("mine")).with_for_update()
_PROGRESS: Final = sa.update(PARTITION).where(PARTITION.c.delivery == sa.bindparam("mine"))
_SWEEP: Final = sa.select(SWEEP).where(SWEEP.c.sweep == sa.bindparam("mine"))
_RECEIPT: Final = sa.insert(RECEIPT)


class Result(enum.StrEnum):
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


class NoPartition(Exception):
    """The swept database has no partition for the delivery."""


class NotDone(Exception):
    """The policy's function did not remove all the rows that it was given."""


@dataclass(frozen=True, slots=True)
class Batch:
    """The outcome of one transaction."""

    deleted: int
    result: Result | None
    """Set once the partition is done."""
    chosen: int = 0
    """The number of candidate rows."""
    again: bool = False
    """Whether removable rows remain before the cursor, so that the next batch starts from the beginning."""
    wait_us: int = 0
    """How long to leave the partition to a worker that has the sweep's policy."""


def take(
    db: Connection,
    rows: Rows,
    policy: RetentionPolicy,
    delivery: str,
    fence: int,
    size: int,
    clock: Callable[[], int],
) -> Batch:
    """Remove up to ``size`` rows, and finish the partition if no removable row remains.

    Raises :class:`LeaseLost` if a later attempt has begun, :class:`NoPartition` and :class:`NotDone`.
    """
    now = clock()
    part = _mine(db, delivery, fence)
    if part.result is not None:
        return Batch(0, Result(part.result))
    by = {"policy_version": policy.version, "hold_version": _guard(db, rows, part)}
    sweep = db.execute(_SWEEP, {"mine": part.sweep}).one()
    if sweep.cancelled_at is not None:
        return _end(db, part, now, Result.CANCELLED, by)
    if not policy.enabled:
        return _end(db, part, now, Result.DISABLED, by)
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

    removed = _remove(db, rows, policy, whole.beyond(part.cursor), size, sweep.secret)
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
    result = None
    if removed.chosen < size:
        # The cursor has reached the end, but rows before it may have been freed since: count from the beginning.
        if part.cursor is None and removed.due is not None and removed.deleted == removed.chosen:
            left = Counts(0, removed.due - removed.deleted, {})  # this batch began there and has counted them
        else:
            left = rows.count(db, whole)
        changes["cursor"] = None
        if left.free == 0:
            narrowed = 0 if authorised == whole else db.execute(*rows.left(authorised)).one()[0] - left.due
            result = _result(part.deleted + removed.deleted, left, narrowed)
            if result is Result.EMPTY and policy.tenants is not None and not db.scalar(*rows.lives(whole)):
                result = Result.GONE
            changes |= {"held": left.held, "narrowed": narrowed, "result": result, "ended_at": clock()}
            changes |= _blocked(part, left)
    changes["took_us"] = (part.took_us or 0) + clock() - now
    db.execute(_PROGRESS, {"mine": delivery, **changes})
    return Batch(removed.deleted, result, removed.chosen, again=removed.chosen < size and result is None)


def _guard(db: Connection, rows: Rows, part: Any) -> int | None:
    """Lock the tenant's legal holds against changes during this batch, and return the counter of changes to them.

    Waits for uncommitted holds first. Returns None if the policy has no hold table. Raises :class:`ConfigError` if a
    table lacks its guard triggers.
    """
    for tenant in spellings(part.tenant):
        share_guard(db, part.sweep, tenant)
    versions = [hold_version(db, guard, part.tenant) for guard in rows.graph.guards]
    return None if rows.policy.holds is None else versions[0]


def _blocked(part: Any, left: Counts) -> dict[str, Any]:
    """Return the partition column updates that record how many expired rows must stay because of related rows."""
    if not left.blocked and "blocked" not in part.bounds:
        return {}
    problem = ", ".join(f"{count:,} blocked by {table}" for table, count in left.blocked_by.items())
    bounds = {**part.bounds, "blocked": left.blocked, "blocked_by": left.blocked_by}
    return {"bounds": bounds, "problem": problem or None}


class Removed(NamedTuple):
    """The rows removed by one batch."""

    chosen: int
    """The number of candidate rows."""
    last: Place | None
    """The position of the last candidate."""
    deleted: int
    ids: str
    """The HMAC of the removed keys."""
    children: int = 0
    """The number of descendant rows deleted."""
    due: int | None = None
    """The number of expired rows before the batch, including held ones, if known."""


def first_statement(
    db: Connection, rows: Rows, policy: RetentionPolicy, scope: Scope, size: int, secret: str = ""
) -> Asked:
    """Return the statement that selects a batch. For a simple policy on PostgreSQL, it also deletes the rows."""
    if not rows.graph.single_statement:
        return rows.choose(scope, limit=size)
    inner, outer = hmac_keys(secret)
    return rows.remove_next(scope, limit=size, inner=inner, outer=outer)


def _remove(db: Connection, rows: Rows, policy: RetentionPolicy, scope: Scope, size: int, secret: str) -> Removed:
    """Apply the policy's action to the next removable rows."""
    asked = db.execute(*first_statement(db, rows, policy, scope, size, secret))
    if rows.graph.single_statement:
        chosen, last, count, ids, due = asked.one()
        return Removed(chosen, last, count, ids or "", due=due)
    found = asked.all()
    if not found:
        return Removed(0, None, 0, "")
    keys, children = [key_of(place[1:]) for place in found], 0
    if rows.graph.is_postgres:
        for lock in rows.locks:
            db.execute(lock, rows.parameters(scope, keys)).all()
        keys = _keys(db, rows.still(scope, keys=keys))
    if policy.function is not None and keys:
        with keeping_locks(db):
            policy.function(db, keys)
        if db.execute(*rows.there(scope, keys=keys)).first() is not None:
            raise NotDone
    elif keys:
        keys, children = _remove_with_children(db, rows, scope, keys)
        if not policy.deletes and keys:
            restored = set(_keys(db, rows.there(scope, keys=keys)))  # by one of the application's triggers
            keys = [key for key in keys if key not in restored]
    return Removed(len(found), list(found[-1]), len(keys), keyed_digest(secret, keys), children)


def _remove_with_children(db: Connection, rows: Rows, scope: Scope, keys: list[Key]) -> tuple[list[Key], int]:
    """Remove locked rows with their descendants. Returns the removed keys and the number of descendants.

    If a row survives, because of a trigger or a new protected child, start again without it so it keeps its children.
    """
    if not rows.child_deletions:
        return _keys(db, rows.remove(scope, keys=keys)), 0
    while keys:
        with db.begin_nested() as savepoint:
            parameters = rows.parameters(scope, keys)
            children = sum(_delete(db, deletion, parameters) for deletion in rows.child_deletions)
            removed = _keys(db, rows.remove(scope, keys=keys))
            if len(removed) >= len(keys):
                return removed, children
            savepoint.rollback()
        keys = removed
    return [], 0


def _delete(db: Connection, deletion: Any, parameters: dict[str, Any]) -> int:
    if db.dialect.name == "postgresql":
        return db.execute(deletion, parameters).rowcount
    # SQLite's row count omits the rows that a cascade within the table reaches first.
    count = sa.select(sa.func.count()).select_from(deletion.table).where(deletion.whereclause)
    found: int = db.execute(count, parameters).scalar_one()
    db.execute(deletion, parameters)
    return found


def _keys(db: Connection, query: Asked) -> list[Key]:
    return [key_of(row) for row in db.execute(*query).all()]


def _receipt(db: Connection, part: Any, removed: Removed, facts: dict[str, Any]) -> dict[str, Any]:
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


def _end(db: Connection, part: Any, now: int, result: Result, by: dict[str, Any]) -> Batch:
    ended = {"result": result, "began_at": part.began_at or now, "ended_at": now, **by}
    db.execute(_PROGRESS, {"mine": part.delivery, **ended})
    return Batch(0, result)


def _leave(db: Connection, part: Any, now: int, by: dict[str, Any]) -> Batch:
    """Postpone a partition because this worker's policy differs from the one that the sweep began with.

    During a rolling deployment, another worker may have a matching policy. If none appears for hours, end the
    partition. The next sweep covers its rows.
    """
    since = part.differs_at or now
    wait_us = left_to_others(since, now)
    if wait_us is None:
        return _end(db, part, now, Result.DISABLED, by)
    db.execute(_PROGRESS, {"mine": part.delivery, "differs_at": since, "problem": DIFFERS})
    return Batch(0, None, wait_us=wait_us)


def left_to_others(since: int, now: int) -> int | None:
    """Return the microseconds to postpone a delivery so that another worker can run it, or None to stop waiting.

    The delay grows with the time after ``since``, when the delivery was first postponed.
    """
    left = since + LEFT_US - now
    return max(MINUTE, min(now - since, left)) if left > 0 else None


def _result(deleted: int, left: Counts, narrowed: int) -> Result:
    if deleted:
        return Result.DONE
    if left.blocked:
        return Result.BLOCKED
    return Result.HELD if left.held else Result.NARROWED if narrowed else Result.EMPTY


def keyed_digest(secret: str, keys: Sequence[Key]) -> str:
    """Return the HMAC-SHA-256 of the removed keys. A plain hash would reveal keys that can be guessed."""
    return hmac.digest(secret.encode(), ",".join(sorted(map(key_text, keys))).encode(), "sha256").hex()


def hmac_keys(secret: str) -> tuple[bytes, bytes]:
    """Return the inner and outer padded keys of RFC 2104, because PostgreSQL has SHA-256 but no built-in HMAC."""
    block = secret.encode().ljust(64, b"\0")
    return bytes(one ^ 0x36 for one in block), bytes(one ^ 0x5C for one in block)


def chained(before: str, receipt: dict[str, Any]) -> str:
    """Return the digest of a receipt, chained to the digest of the previous one."""
    return hashlib.sha256(before.encode() + canonical_json(receipt)).hexdigest()
