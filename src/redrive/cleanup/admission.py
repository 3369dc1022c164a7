"""Admission: divide a sweep into partitions, and enqueue one delivery for each.

A partition is first listed in the swept database and then enqueued on the ledger. Both steps are idempotent, so a sweep
has one set of partitions even if several processes admit it or one of them crashes.
"""

from __future__ import annotations

import hashlib
import secrets
import time
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from functools import cached_property
from itertools import islice
from typing import Any, Final

import sqlalchemy as sa
from sqlalchemy import Connection

from redrive.cleanup.confirmation import supersede_earlier
from redrive.cleanup.custom_partitions import partitions
from redrive.cleanup.policy import RetentionPolicy
from redrive.cleanup.positions import erase_earlier
from redrive.cleanup.rows import Place, Rows, Scope, Value
from redrive.cleanup.tables import PARTITION, SWEEP, add_partitions, admit_alone, own_time
from redrive.cleanup.target import LONG_MS, PATIENT_MS, SweptDatabase, resized
from redrive.domain import identity
from redrive.domain.gates import FOREVER
from redrive.domain.handlers import CLEANUP
from redrive.domain.schedule import instant
from redrive.domain.units import MINUTE
from redrive.domain.values import check_label
from redrive.errors import ConfigError, InvalidInput
from redrive.ledger.times import span

HANDLER: Final = CLEANUP
FIRST: Final = 50
"""Tenants examined in the first transaction. Later transactions adapt to the measured time."""
LISTS_S: Final = 0.25
"""Target duration of a listing transaction, which blocks other writers on SQLite."""
CHUNK: Final = 1000
"""Maximum tenants examined, and partitions enqueued, per transaction."""
BORDERS: Final = 100
"""Maximum partitions of one tenant listed per transaction. Each requires a scan of its rows."""
AHEAD: Final = 5 * MINUTE
"""Tolerated clock skew between the ledger and the swept database."""
DIVIDED: Final = "divided"
"""``SWEEP.listed`` of a sweep that the application divides: all of its partitions are listed when it begins."""


@dataclass(frozen=True)
class SweepPartition:
    """A partition to enqueue."""

    policy: str
    sweep: str
    number: int
    round: int
    tenant: str
    name: str | None = None
    """The key that the policy's ``divide`` function gave it."""

    @cached_property
    def key(self) -> str:
        """The delivery's idempotency key."""
        return f"{self.sweep}/{self.name or self.number}" + (f"/{self.round}" if self.round else "")

    @cached_property
    def label(self) -> str:
        """The tenant's name on the ledger, hashed if it is not a valid label."""
        try:
            return check_label(self.tenant, "tenant")
        except InvalidInput:
            return f"tenant-{hashlib.sha256(self.tenant.encode()).hexdigest()[:12]}"

    @cached_property
    def id(self) -> bytes:
        """The delivery's ID."""
        return identity.delivery_id(HANDLER, self.label, self.key)

    @property
    def delivery(self) -> str:
        """The delivery's ID as text."""
        return identity.to_text("dlv", self.id)


Queue = Callable[[Sequence[SweepPartition]], object]
"""Enqueues partitions idempotently."""


def sweep_id(policy: str, due_at: int) -> str:
    """Return a sweep's ID, such as ``notes:2026-08-21T02:00Z``."""
    return f"{policy}:{instant(due_at)}"


def admit(
    target: SweptDatabase,
    policy: RetentionPolicy,
    due_at: int,
    now: Callable[[], int],
    queue: Queue,
    stop: str | None = None,
) -> str:
    """Start a sweep by splitting its expired rows into partitions and enqueuing a job for each. Return the sweep's ID.

    Continues where an interrupted call stopped. Blocks, and uses constant memory. If ``stop`` gives a reason, a new
    sweep is only recorded, and waits for confirmation.
    """
    sweep, rows = sweep_id(policy.name, due_at), target.rows(policy)
    before, found, many = 0, list[SweepPartition](), FIRST
    with target.writing(lock_ms=PATIENT_MS, statement_ms=LONG_MS, idle_ms=LONG_MS) as db:
        admit_alone(db, sweep)
        _begin(db, rows, sweep, policy, due_at, now(), stop)
    while True:
        with target.writing(lock_ms=PATIENT_MS, statement_ms=LONG_MS) as db:
            admit_alone(db, sweep)
            began = time.monotonic()
            if found:  # another process may have advanced the counter, or a resume may have reset it
                queued = sa.update(SWEEP).where(SWEEP.c.sweep == sweep, SWEEP.c.queued == before)
                db.execute(queued.values(queued=found[-1].number))
            row = db.execute(sa.select(SWEEP).where(SWEEP.c.sweep == sweep)).one()
            if row.admitted_at is not None or row.cancelled_at is not None:
                break
            before, found = row.queued, _waiting(db, row) or _list(db, rows, row, now(), many)
        many = resized(many, time.monotonic() - began, LISTS_S, 1, CHUNK)
        if found:
            queue(found)
    erase_earlier(target, policy.name, due_at)
    return sweep


def _begin(
    db: Connection, rows: Rows, sweep: str, policy: RetentionPolicy, due_at: int, now: int, stop: str | None
) -> None:
    """Record a new sweep with its table, holds, action and cutoff time, so that it cannot cover more rows later.

    Does nothing if the sweep is already recorded.
    """
    if db.execute(sa.select(SWEEP.c.sweep).where(SWEEP.c.sweep == sweep)).first() is not None:
        return
    ahead = due_at - own_time(db)
    if ahead > AHEAD:
        raise ConfigError(
            f"{sweep} is for a time that is {span(ahead)} ahead of the swept database's clock",
            param="at",
            hint="ledger time may have run ahead; if so, stop all workers and run: redrive verify --repair-clock",
        )
    cutoff_at = due_at - policy.keep_us
    frozen = {
        "sweep": sweep,
        "policy": policy.name,
        "policy_version": policy.version,
        "subject": rows.graph.subject,
        "due_at": due_at,
        "admitted_cutoff_at": cutoff_at,
        "cutoff_at": cutoff_at,
        "secret": secrets.token_hex(16),
        "cancelled_at": None if stop is None else now,
        "cancelled_why": stop,
    }
    db.execute(sa.insert(SWEEP).values(**frozen, began_at=now, partitions=0, queued=0))
    supersede_earlier(db, policy.name, sweep, due_at, now)
    if policy.divide is not None:
        count = _list_all(db, policy.name, sweep, partitions(db, rows, policy.divide, cutoff_at))
        db.execute(sa.update(SWEEP).where(SWEEP.c.sweep == sweep).values(listed=DIVIDED, partitions=count))


def _list_all(db: Connection, policy: str, sweep: str, divided: Iterable[dict[str, Any]]) -> int:
    """Store the sweep partitions that the policy's custom ``divide`` function yields, and return how many there are.

    This runs in the transaction that begins the sweep, so the function is called once and an error leaves no trace.
    """
    count, numbered = 0, enumerate(divided, 1)
    while chunk := list(islice(numbered, CHUNK)):
        made = [
            (SweepPartition(policy, sweep, number, 0, str(bounds["tenant"]), bounds["key"]), bounds)
            for number, bounds in chunk
        ]
        known = PARTITION.c.delivery.in_([one.delivery for one, _ in made])
        listed = set(db.scalars(sa.select(PARTITION.c.delivery).where(known)))
        for one, _ in made:
            if one.delivery in listed:
                hint = "give each of a tenant's partitions a different key"
                raise InvalidInput(f"divide yielded {one.name} of {one.tenant} twice", param="divide", hint=hint)
            listed.add(one.delivery)
        add_partitions(db, [_row(*each) for each in made])
        count += len(made)
    _put_in_order(db, sweep)
    _check_apart(db, sweep)
    return count


def _check_apart(db: Connection, sweep: str) -> None:
    """Raise :class:`InvalidInput` if a row is in two partitions: it would be counted twice."""
    part, bounds = PARTITION.c, PARTITION.c.bounds
    since, until = (
        sa.func.coalesce(sa.cast(bounds[name].as_string(), sa.BigInteger), where_none)
        for name, where_none in (("since_at", 0), ("until_at", FOREVER))
    )
    # Large partitions were split further. Compare only their first parts, which have no starting position.
    whole = part.sweep == sweep, bounds["after"].as_string().is_(None)
    before = sa.func.max(until).over(partition_by=part.tenant, order_by=(since, part.number), rows=(None, -1))
    told = sa.select(part.tenant, bounds["key"].as_string().label("key"), since.label("since"), before.label("before"))
    each = told.where(*whole).subquery()
    found = db.execute(sa.select(each).where(each.c.since < each.c.before).limit(1)).first()
    if found is not None:
        hint = "the since and until ranges of a tenant's partitions must not overlap"
        raise InvalidInput(
            f"divide yielded {found.key} of {found.tenant}, which overlaps another partition",
            param="divide",
            hint=hint,
        )


def _put_in_order(db: Connection, sweep: str) -> None:
    """Number each tenant's partitions consecutively, as reports expect."""
    part = PARTITION.c
    first = sa.func.min(part.number).over(partition_by=part.tenant).label("first")
    listed = sa.select(part.delivery, part.number, first).where(part.sweep == sweep).subquery()
    place = sa.func.row_number().over(order_by=(listed.c.first, listed.c.number)).label("place")
    order = sa.select(listed.c.delivery, listed.c.number, place).subquery()
    moved = sa.update(PARTITION).where(part.delivery == order.c.delivery, order.c.number != order.c.place)
    db.execute(moved.values(number=-order.c.place))  # numbers are unique at every moment
    db.execute(sa.update(PARTITION).where(part.sweep == sweep, part.number < 0).values(number=-part.number))


def _waiting(db: Connection, sweep: Any) -> list[SweepPartition]:
    """Return the sweep's next stored partitions whose jobs may not have been enqueued yet."""
    if sweep.partitions == sweep.queued:
        return []
    part = PARTITION.c
    listed = sa.select(part.number, part.round, part.tenant, part.bounds).where(
        part.sweep == sweep.sweep, part.number > sweep.queued, part.result.is_(None)
    )
    return [
        SweepPartition(sweep.policy, sweep.sweep, number, round_, tenant, bounds.get("key"))
        for number, round_, tenant, bounds in db.execute(listed.order_by(part.number).limit(CHUNK))
    ]


def _list(db: Connection, rows: Rows, sweep: Any, now: int, many: int) -> list[SweepPartition]:
    """Store and return the partitions of up to ``many`` more tenants. If none remain, mark the sweep fully enqueued."""
    mine = sa.update(SWEEP).where(SWEEP.c.sweep == sweep.sweep)
    bounds, listed = list[Scope](), None
    if sweep.listed != DIVIDED:
        bounds, listed = _next(db, rows, sweep.cutoff_at, many, *(sweep.listed or (None, None)))
    if listed is None:
        db.execute(mine.values(admitted_at=now))
        return []
    numbered = enumerate(bounds, sweep.partitions + 1)
    made = [
        (
            SweepPartition(sweep.policy, sweep.sweep, number, 0, str(one.tenant)),
            {"tenant": one.tenant, "after": one.after, "upto": one.upto}
            | rows.period_bounds(db, one.tenant, sweep.cutoff_at),
        )
        for number, one in numbered
    ]
    if made:
        add_partitions(db, [_row(*each) for each in made])
    db.execute(mine.values(listed=listed, partitions=sweep.partitions + len(bounds)))
    return [partition for partition, _ in made]


def _next(
    db: Connection, rows: Rows, cutoff_at: int, many: int, tenant: Value | None, place: Place | None
) -> tuple[list[Scope], tuple[Value, Place | None] | None]:
    """Return the row ranges of a sweep's next partitions, and a cursor to continue from (None at the end).

    The cursor is a ``tenant`` and, if only some of its rows are covered so far, the ``place`` of the last such row.
    """
    if tenant is not None and place is not None:
        return _divide(db, rows, Scope(tenant, cutoff_at, place))
    found: list[Scope] = []
    tenants = db.execute(*rows.tenants(tenant, cutoff_at, many)).all()
    for name, has_old_rows, has_many in tenants:
        if has_many:
            divided, reached = _divide(db, rows, Scope(name, cutoff_at))
            return found + divided, reached
        if has_old_rows:
            found.append(Scope(name, cutoff_at))
    return found, (tenants[-1][0], None) if tenants else None


def _divide(db: Connection, rows: Rows, rest: Scope) -> tuple[list[Scope], tuple[Value, Place | None]]:
    """Split a tenant's remaining rows into partitions, up to count and time limits. Return them and a resume cursor."""
    found, until = list[Scope](), time.monotonic() + LISTS_S
    for piece in islice(rows.pieces(db, rest), BORDERS):
        found.append(piece)
        if time.monotonic() > until:
            break
    return found, (rest.tenant, found[-1].upto)


def _row(made: SweepPartition, bounds: dict[str, Any]) -> dict[str, Any]:
    """Build the row of a new partition."""
    counts = dict.fromkeys(("round", "fence", "batches", "deleted", "children", "held", "narrowed"), 0)
    told = {"sweep": made.sweep, "number": made.number, "tenant": made.tenant, "bounds": bounds, "digest": ""}
    return {"delivery": made.delivery, **told, **counts}
