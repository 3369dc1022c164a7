"""Admission: a sweep becomes partitions, each a delivery of its own.

A partition is first listed in the swept database, and then put on the ledger. A sweep may be admitted many times, by
several processes, and through crashes: no partition is listed twice, and to put one on the ledger again changes
nothing, since it has the same key. So a sweep is one set of partitions.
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

from redrive.cleanup.custom_partitions import partitions
from redrive.cleanup.policy import RetentionPolicy
from redrive.cleanup.rows import Place, Rows, Scope, Value
from redrive.cleanup.tables import PARTITION, SWEEP, add_partitions, admit_alone, own_time
from redrive.cleanup.target import LONG_MS, PATIENT_MS, Target, resized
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
"""Tenants whose rows are looked at in the first transaction. If that is quick, the next ones look at more."""
LISTS_S: Final = 0.25
"""How long such a transaction is meant to take: on SQLite nobody else writes meanwhile."""
CHUNK: Final = 1000
"""Tenants that are looked at, and partitions that are put on the ledger, in one transaction."""
BORDERS: Final = 100
"""Partitions of one tenant that are listed in one transaction, at most: each is found by counting its rows."""
AHEAD: Final = 5 * MINUTE
"""How far two clocks that are right may be apart."""
DIVIDED: Final = "divided"
"""``SWEEP.listed`` of a sweep that the application divides: all of its partitions are listed when it begins."""


@dataclass(frozen=True)
class Partition:
    """One delivery to make."""

    policy: str
    sweep: str
    number: int
    round: int
    tenant: str
    name: str | None = None
    """What the application's own division calls it."""

    @cached_property
    def key(self) -> str:
        """What the delivery's ID is derived from."""
        return f"{self.sweep}/{self.name or self.number}" + (f"/{self.round}" if self.round else "")

    @cached_property
    def label(self) -> str:
        """The tenant's name on the ledger: its own, unless the ledger takes no such name."""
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
        """The same as text."""
        return identity.to_text("dlv", self.id)


Queue = Callable[[Sequence[Partition]], object]
"""Puts partitions on the ledger; the same ones again change nothing."""


def sweep_id(policy: str, due_at: int) -> str:
    """A sweep's name: ``notes:2026-08-21T02:00Z``."""
    return f"{policy}:{instant(due_at)}"


def admit(target: Target, policy: RetentionPolicy, due_at: int, now: Callable[[], int], queue: Queue) -> str:
    """Admit a sweep, or what is left of it; its ID. Blocks, in flat memory."""
    sweep, rows = sweep_id(policy.name, due_at), target.rows(policy)
    before, found, many = 0, list[Partition](), FIRST
    with target.writing(lock_ms=PATIENT_MS, statement_ms=LONG_MS, idle_ms=LONG_MS) as db:
        admit_alone(db, sweep)
        _begin(db, rows, sweep, policy, due_at, now())
    while True:
        with target.writing(lock_ms=PATIENT_MS, statement_ms=LONG_MS) as db:
            admit_alone(db, sweep)
            began = time.monotonic()
            if found:  # another process may be further, and who resumed the sweep may have gone back
                queued = sa.update(SWEEP).where(SWEEP.c.sweep == sweep, SWEEP.c.queued == before)
                db.execute(queued.values(queued=found[-1].number))
            row = db.execute(sa.select(SWEEP).where(SWEEP.c.sweep == sweep)).one()
            if row.admitted_at is not None or row.cancelled_at is not None:
                return sweep
            before, found = row.queued, _waiting(db, row) or _list(db, rows, row, now(), many)
        many = resized(many, time.monotonic() - began, LISTS_S, 1, CHUNK)
        if found:
            queue(found)


def _begin(db: Connection, rows: Rows, sweep: str, policy: RetentionPolicy, due_at: int, now: int) -> None:
    """Put on record what the sweep may delete, unless that was done before. It never widens afterwards."""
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
        "subject": policy.subject,
        "due_at": due_at,
        "admitted_cutoff_at": cutoff_at,
        "cutoff_at": cutoff_at,
        "secret": secrets.token_hex(16),
    }
    db.execute(sa.insert(SWEEP).values(**frozen, began_at=now, partitions=0, queued=0))
    if policy.divide is not None:
        count = _list_all(db, policy.name, sweep, partitions(db, rows, policy.divide, cutoff_at))
        db.execute(sa.update(SWEEP).where(SWEEP.c.sweep == sweep).values(listed=DIVIDED, partitions=count))


def _list_all(db: Connection, policy: str, sweep: str, divided: Iterable[dict[str, Any]]) -> int:
    """List what the application divided itself, and say how many there are.

    This belongs to the transaction that begins the sweep. So the function is called once for each sweep, and need not
    yield the same another time; and if it makes a mistake, nothing is left behind.
    """
    count, numbered = 0, enumerate(divided, 1)
    while chunk := list(islice(numbered, CHUNK)):
        made = [
            (Partition(policy, sweep, number, 0, str(bounds["tenant"]), bounds["key"]), bounds)
            for number, bounds in chunk
        ]
        known = PARTITION.c.delivery.in_([one.delivery for one, _ in made])
        listed = set(db.scalars(sa.select(PARTITION.c.delivery).where(known)))
        for one, _ in made:
            if one.delivery in listed:
                hint = "a key is unique among its tenant's partitions"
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
    # A large one was divided further, by counting its rows: what follows its first part begins after a place.
    whole = part.sweep == sweep, bounds["after"].as_string().is_(None)
    before = sa.func.max(until).over(partition_by=part.tenant, order_by=(since, part.number), rows=(None, -1))
    told = sa.select(part.tenant, bounds["key"].as_string().label("key"), since.label("since"), before.label("before"))
    each = told.where(*whole).subquery()
    found = db.execute(sa.select(each).where(each.c.since < each.c.before).limit(1)).first()
    if found is not None:
        hint = "the since and until of a tenant's partitions lie one behind the other"
        raise InvalidInput(
            f"divide yielded {found.key} of {found.tenant}, and another partition with rows of it",
            param="divide",
            hint=hint,
        )


def _put_in_order(db: Connection, sweep: str) -> None:
    """Number each tenant's partitions one after another: reports read them in this order."""
    part = PARTITION.c
    first = sa.func.min(part.number).over(partition_by=part.tenant).label("first")
    listed = sa.select(part.delivery, part.number, first).where(part.sweep == sweep).subquery()
    place = sa.func.row_number().over(order_by=(listed.c.first, listed.c.number)).label("place")
    order = sa.select(listed.c.delivery, listed.c.number, place).subquery()
    moved = sa.update(PARTITION).where(part.delivery == order.c.delivery, order.c.number != order.c.place)
    db.execute(moved.values(number=-order.c.place))  # numbers are unique at every moment
    db.execute(sa.update(PARTITION).where(part.sweep == sweep, part.number < 0).values(number=-part.number))


def _waiting(db: Connection, sweep: Any) -> list[Partition]:
    """Partitions that are listed and may not be on the ledger yet."""
    if sweep.partitions == sweep.queued:
        return []
    part = PARTITION.c
    listed = sa.select(part.number, part.round, part.tenant, part.bounds).where(
        part.sweep == sweep.sweep, part.number > sweep.queued, part.result.is_(None)
    )
    return [
        Partition(sweep.policy, sweep.sweep, number, round_, tenant, bounds.get("key"))
        for number, round_, tenant, bounds in db.execute(listed.order_by(part.number).limit(CHUNK))
    ]


def _list(db: Connection, rows: Rows, sweep: Any, now: int, many: int) -> list[Partition]:
    """List the next partitions, of so many tenants at most; if there are none, the sweep is admitted."""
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
            Partition(sweep.policy, sweep.sweep, number, 0, str(one.tenant)),
            {"tenant": one.tenant, "after": one.after, "upto": one.upto},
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
    """The next partitions, after a tenant or after a place among its rows, and how far they reach; None at the end."""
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
    """A tenant's rows in partitions of a bounded size, as many as one transaction lists."""
    found, until = list[Scope](), time.monotonic() + LISTS_S
    for piece in islice(rows.pieces(db, rest), BORDERS):
        found.append(piece)
        if time.monotonic() > until:
            break
    return found, (rest.tenant, found[-1].upto)


def _row(made: Partition, bounds: dict[str, Any]) -> dict[str, Any]:
    """A partition that nobody has begun."""
    counts = dict.fromkeys(("round", "fence", "batches", "deleted", "children", "held", "narrowed"), 0)
    told = {"sweep": made.sweep, "number": made.number, "tenant": made.tenant, "bounds": bounds, "digest": ""}
    return {"delivery": made.delivery, **told, **counts}
