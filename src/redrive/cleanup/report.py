"""What a sweep did, by what is on record in the swept database; and whether its receipts are whole."""

from __future__ import annotations

import hashlib
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass
from itertools import groupby
from operator import attrgetter
from typing import Any, Final, NamedTuple

import sqlalchemy as sa
from sqlalchemy import Connection

from redrive.cleanup.batch import Result, chained
from redrive.cleanup.policy import RetentionPolicy
from redrive.cleanup.rows import Rows, Scope
from redrive.cleanup.tables import PARTITION, RECEIPT, SWEEP
from redrive.errors import NotFound
from redrive.ledger.records import Record

PAGE: Final = 1000
_LOOKED: Final = 20
_WORST: Final = (
    "dead",
    "running",
    "waiting",
    "cancelled",
    "disabled",
    "blocked",
    "done",
    "narrowed",
    "held",
    "empty",
    "gone",
)
"""States of partitions, the worst first. A tenant has the worst that any of its partitions has."""
Standing = Callable[[str], str]
"""Says in one word where a delivery stands on the ledger."""
_UNFINISHED: Final = (None, Result.CANCELLED, Result.DISABLED)
"""Results of partitions that may have left rows which could go. None: it has not ended."""


@dataclass(frozen=True, slots=True)
class SweepView(Record):
    """One sweep as it stands."""

    id: str
    policy: str
    policy_version: str
    due_at: int
    cutoff_at: int
    """Only what is older goes."""
    began_at: int
    admitted_at: int | None
    """When the last of its partitions was on the ledger."""
    ended_at: int | None
    """When the last of them was done."""
    cancelled_at: int | None
    cancelled_by: str | None
    cancelled_why: str | None
    partitions: int
    done: int
    deleted: int
    children: int
    """Rows of other tables that referred to them, and went before."""
    held: int
    """Rows that were left because of a legal hold. Partitions that are not done count in :class:`TenantView` only."""
    narrowed: int
    """Rows that were left because the policy keeps them for longer than when the sweep began. Counted likewise."""
    duration_us: int | None = None
    """From its beginning to the end of its last partition."""
    disabled: int = 0
    """Partitions that ended because the policy had been switched off, or was about something else."""

    @property
    def is_whole(self) -> bool:
        """Whether every partition has dealt with its rows: ``held`` and ``narrowed`` then say all that was left."""
        return self.ended_at is not None and self.cancelled_at is None and not self.disabled

    @property
    def open(self) -> int:
        """Partitions that are not done."""
        return self.partitions - self.done


@dataclass(frozen=True, slots=True)
class TenantView(Record):
    """What a sweep did with one tenant's rows."""

    tenant: str
    state: str
    """``done``, or why there was nothing to do (``empty``, ``gone``, ``held``, ``narrowed``, ``disabled``,
    ``cancelled``); or, of what is not done, how it stands on the ledger: ``waiting``, ``running``, ``dead``."""
    eligible: int
    deleted: int
    held: int
    narrowed: int
    remaining: int
    """Rows that are old enough, and neither gone nor held."""
    problem: str | None
    """What the last attempt ran into."""
    delivery: str
    """The delivery that is in this state."""
    failed: int = 0
    """Of the remaining rows, those of dead letters: nothing tries them again by itself."""
    policy_version: str | None = None
    """The policy by which its last batch went."""
    hold_version: int | None = None
    """What that batch saw of holds: how often any on the tenant's rows had been placed or changed."""
    took_us: int | None = None
    """What its batches took, without the time between them."""


@dataclass(frozen=True, slots=True)
class Proof(Record):
    """Whether what is on record of a sweep agrees with itself."""

    sweep: str
    receipts: int
    deleted: int
    digest: str
    """Over all receipts. Kept elsewhere, it shows that none was changed since."""
    problems: tuple[str, ...]


def row_of(db: Connection, sweep: str) -> Any:
    """A sweep's row. Raises :class:`NotFound`."""
    row = db.execute(sa.select(SWEEP).where(SWEEP.c.sweep == sweep)).one_or_none()
    if row is None:
        raise NotFound(f"there is no sweep {sweep!r}", param="sweep", hint="see: redrive sweep list")
    return row


def view(db: Connection, row: Any) -> SweepView:
    """A sweep with what its partitions add up to."""
    part = PARTITION.c
    sums = [sa.func.coalesce(sa.func.sum(part[name]), 0) for name in ("deleted", "children", "held", "narrowed")]
    off = sa.func.count().filter(part.result == Result.DISABLED)
    counts = sa.select(sa.func.max(part.ended_at), sa.func.count(part.result), off, *sums)
    last, done, disabled, deleted, children, held, narrowed = db.execute(counts.where(part.sweep == row.sweep)).one()
    ended_at = last if row.admitted_at is not None and done == row.partitions else None
    ended_at = ended_at or (row.admitted_at if not row.partitions else None)
    took = None if ended_at is None else max(0, ended_at - row.began_at)
    told = (row.sweep, row.policy, row.policy_version, row.due_at, row.cutoff_at, row.began_at, row.admitted_at)
    why = (row.cancelled_at, row.cancelled_by, row.cancelled_why)
    rows = (int(deleted), int(children), int(held), int(narrowed))
    return SweepView(*told, ended_at, *why, row.partitions, done, *rows, took, disabled)


def broken(db: Connection, sweep: str, standing: Standing) -> str | None:
    """A tenant whose partition is a dead letter, and what that ran into. Looks at the first few with a problem."""
    part = PARTITION.c
    failed = sa.select(part.delivery, part.tenant, part.problem).where(
        part.sweep == sweep, part.result.is_(None), part.problem.is_not(None)
    )
    found = db.execute(failed.order_by(part.number).limit(_LOOKED)).all()
    return next((f"{one.tenant}: {one.problem}" for one in found if standing(one.delivery) == "dead"), None)


def receipts(db: Connection, sweep: str) -> int:
    """How many batches a sweep has had: each has left a receipt."""
    batches = sa.select(sa.func.coalesce(sa.func.sum(PARTITION.c.batches), 0)).where(PARTITION.c.sweep == sweep)
    return int(db.execute(batches).scalar_one())


def tenants(
    db: Connection, policy: RetentionPolicy, rows: Rows, sweep: str, standing: Standing, after: str | None = None
) -> Iterator[TenantView]:
    """What became of each tenant's rows, in the order in which tenants were admitted; of those ``after`` one."""
    row, last = row_of(db, sweep), 0
    # A policy that is about something else by now cannot tell what is left of this.
    counted = rows if policy.may_do(row.subject) else None
    if after is not None:
        own = sa.select(sa.func.max(PARTITION.c.number)).where(PARTITION.c.sweep == sweep, PARTITION.c.tenant == after)
        last = db.scalar(own)
        if last is None:
            raise NotFound(f"{sweep} has no tenant of that name", param="after", hint="begin with the first page")
    for tenant, parts in groupby(_partitions(db, sweep, last), attrgetter("tenant")):
        seen = [_stands(db, counted, row.cutoff_at, part, standing) for part in parts]
        worst = min(seen, key=lambda one: _WORST.index(one.state) if one.state in _WORST else 0)
        deleted, narrowed = sum(one.part.deleted for one in seen), sum(one.part.narrowed for one in seen)
        held, left = sum(one.held for one in seen), sum(one.left for one in seen)
        failed = sum(one.left for one in seen if one.state == "dead")
        counts = (deleted + held + narrowed + left, deleted, held, narrowed, left)
        newest = max((one.part for one in seen), key=lambda part: part.ended_at or part.began_at or 0)
        by = (newest.policy_version, newest.hold_version, sum(one.part.took_us or 0 for one in seen) or None)
        problem = worst.part.problem
        if counted is None and any(one.part.result in _UNFINISHED for one in seen):
            problem = problem or "what remains is not counted: the policy is about something else by now"
        yield TenantView(tenant, worst.state, *counts, problem, worst.part.delivery, failed, *by)


class _Stands(NamedTuple):
    """How a partition stands, and how many of its rows are held, and not dealt with."""

    state: str
    part: Any
    held: int
    left: int


def _stands(db: Connection, rows: Rows | None, cutoff_at: int, part: Any, standing: Standing) -> _Stands:
    """Of a partition that is not done, its rows are counted as they are now."""
    state = part.result or standing(part.delivery)
    if part.result not in _UNFINISHED or rows is None:
        return _Stands(state, part, part.held, 0)
    due, free = db.execute(*rows.left(Scope.of(part.bounds, cutoff_at))).one()
    return _Stands(state, part, due - free, free)


def prove(db: Connection, sweep: str) -> Proof:
    """Recompute the chain of each partition's receipts, and add them up."""
    listed = row_of(db, sweep).partitions
    receipts, deleted, problems, whole = 0, 0, list[str](), hashlib.sha256(sweep.encode())
    expected = 1
    for part in _partitions(db, sweep):
        problems += _missing(expected, part.number)
        expected = part.number + 1
        mine = db.execute(
            sa.select(RECEIPT)
            .where(RECEIPT.c.sweep == sweep, RECEIPT.c.partition == part.number)
            .order_by(RECEIPT.c.number)
        ).all()
        problems += [f"partition {part.number} ({part.tenant}): {problem}" for problem in _wrong(part, mine)]
        receipts, deleted = receipts + len(mine), deleted + sum(one.deleted for one in mine)
        whole.update(part.digest.encode())
    problems += [*_missing(expected, listed + 1), *_orphaned(db, sweep)]
    return Proof(sweep, receipts, deleted, whole.hexdigest(), tuple(problems))


def _missing(expected: int, found: int) -> Iterable[str]:
    """Partitions are numbered from 1 on, without a gap."""
    if found == expected + 1:
        yield f"partition {expected} is missing"
    elif found > expected:
        yield f"partitions {expected} to {found - 1} are missing"


def _orphaned(db: Connection, sweep: str) -> Iterable[str]:
    """Receipts whose partition is missing tell what it did."""
    mine = PARTITION.c.sweep == RECEIPT.c.sweep, PARTITION.c.number == RECEIPT.c.partition
    sums = sa.select(sa.func.count(), sa.func.coalesce(sa.func.sum(RECEIPT.c.deleted), 0))
    count, deleted = db.execute(sums.where(RECEIPT.c.sweep == sweep, ~sa.exists().where(*mine))).one()
    if count:
        yield f"receipts of missing partitions: {count:,}, for {deleted:,} deleted rows"


def _wrong(part: Any, receipts: Sequence[Any]) -> Iterable[str]:
    before = ""
    for number, one in enumerate(receipts, 1):
        told = {name: value for name, value in one._mapping.items() if name != "digest"}
        before = chained(before, told)
        if one.number != number:
            yield f"receipt {number} is missing"
            return
        if one.digest != before:
            yield f"receipt {number} was changed"
            return
    if part.digest != before:
        yield f"receipts after the {len(receipts)}. are missing"
    elif part.deleted != sum(one.deleted for one in receipts):
        yield "its count is not what the receipts add up to"


def _partitions(db: Connection, sweep: str, last: int = 0) -> Iterator[Any]:
    """Those after number ``last``, in flat memory."""
    while True:
        more = sa.select(PARTITION).where(PARTITION.c.sweep == sweep, PARTITION.c.number > last)
        page = db.execute(more.order_by(PARTITION.c.number).limit(PAGE)).all()
        if not page:
            return
        yield from page
        last = page[-1].number
