"""Reference model of a cleanup sweep: the documented rules applied to lists of rows, without SQL or redrive's code."""

from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta
from typing import Any
from uuid import UUID

DUE = datetime(2025, 6, 1, tzinfo=UTC)

Row = dict[str, Any]
"""Column values. The column ``serial`` identifies a row across all tables."""
Predicate = Callable[[Row], bool | None]
"""A condition in three-valued logic, where None is SQL's NULL."""


def always(row: Row) -> bool:
    return True


def is_time(value: datetime | None) -> bool:
    """Return False for NULL and for zero values such as the epoch."""
    return value is not None and value.year >= 1971


@dataclass(frozen=True)
class Respelled:
    """A key that is stored as text, in another spelling than its row has."""

    key: Any
    spell: Callable[[str], str]


def is_blank(value: Any) -> bool:
    """Return whether a hold's object or tenant stands for every object or tenant."""
    return getattr(value, "key", value) in (None, 0, "", " ", UUID(int=0))


@dataclass
class Retention:
    """The rows that one policy covers, and how many days it keeps them."""

    days: int
    where: Predicate = always
    tenant_days: dict[Any, int] = field(default_factory=dict)

    def has_expired(self, row: Row) -> bool:
        if self.tenant_days.get(row["tenant"], 1) <= 0:
            return False
        days = self.tenant_days.get(row["tenant"], self.days)
        return is_time(row["at"]) and row["at"] < DUE - timedelta(days=days)


@dataclass
class Table:
    name: str
    key: tuple[str, ...]
    rows: list[Row] = field(default_factory=list)
    holds: list[Predicate] = field(default_factory=list)
    retentions: list[Retention] = field(default_factory=list)
    """The policies of this table."""
    links: list[Link] = field(default_factory=list)
    """References to this table."""
    outgoing: list[Link] = field(default_factory=list)
    """References from this table."""

    def key_of(self, row: Row) -> tuple[Any, ...]:
        return tuple(row[column] for column in self.key)


@dataclass(eq=False)
class Link:
    """Columns of ``table`` that refer to the key of ``parent``."""

    table: Table
    columns: tuple[str, ...]
    parent: Table
    on_delete: str | None
    """The action of the foreign key, if there is one."""
    declared: Predicate | None = None
    """The referring rows that the main policy declares as children."""

    @property
    def blocks(self) -> bool:
        """Whether a referring row that stays keeps its parent."""
        return self.on_delete not in (None, "SET NULL")

    def connects(self, child: Row, parent: Row) -> bool:
        """Return whether the child refers to the parent, in any spelling."""
        values = (child[column] for column in self.columns)
        return tuple(getattr(value, "key", value) for value in values) == self.parent.key_of(parent)

    def is_respelled(self, child: Row) -> bool:
        return any(isinstance(child[column], Respelled) for column in self.columns)


@dataclass
class Model:
    """A swept table and its policy. In each method, ``deleted`` has the serials of the rows deleted so far."""

    root: Table
    retention: Retention
    declares_children: bool = False
    not_owned_by: list[Link] = field(default_factory=list)
    delete_unexpired: list[str] = field(default_factory=list)

    def verdicts(self, deleted: set[int]) -> dict[str, list[Row]]:
        """Group the remaining expired rows into ``eligible``, ``held`` and ``blocked``."""
        groups: dict[str, list[Row]] = {"eligible": [], "held": [], "blocked": []}
        for row in self.root.rows:
            if row["serial"] not in deleted and self.retention.where(row) and self.retention.has_expired(row):
                groups[self._verdict(row, deleted)].append(row)
        return groups

    def step(self, deleted: set[int]) -> set[int]:
        """Add the rows that are eligible now, with their descendants."""
        eligible = self.verdicts(deleted)["eligible"]
        return deleted | {row["serial"] for root in eligible for _, row in self._family(self.root, root, deleted)}

    def outcome(self, deleted: set[int]) -> set[int]:
        """Add all rows that repeated sweeps delete. Deleting one row can unblock another."""
        while (next_deleted := self.step(deleted)) != deleted:
            deleted = next_deleted
        return deleted

    def _verdict(self, root: Row, deleted: set[int]) -> str:
        family = list(self._family(self.root, root, deleted))
        referrers = [pair for table, row in family for pair in _referrers(table, row, deleted)]
        altered = [(link.table, row) for link, row in referrers if link.on_delete == "SET NULL"]
        if any(self._is_held(table, row, deleted) for table, row in family + altered):
            return "held"
        serials = {row["serial"] for _, row in family}
        retained = any(self._is_retained(table, row) for table, row in family[1:])
        referenced = any(link.blocks and row["serial"] not in serials for link, row in referrers)
        respelled = any(
            link.is_respelled(row)
            and (link.blocks or (self.declares_children and link.declared and link.declared(row)))
            for link, row in referrers
        )
        return "blocked" if retained or referenced or respelled else "eligible"

    def _is_held(self, table: Table, row: Row, ignored: set[int]) -> bool:
        """Return whether the row, or any row that owns it, has a hold."""
        return any(hold(row) for hold in table.holds) or any(
            self._is_held(link.parent, owner, ignored | {owner["serial"]})
            for link in table.outgoing
            if link not in self.not_owned_by and (link.blocks or (link.declared and link.declared(row)))
            for owner in link.parent.rows
            if owner["serial"] not in ignored and link.connects(row, owner)
        )

    def _is_retained(self, table: Table, row: Row) -> bool:
        """Return whether the table's own policies forbid deleting the row as a child."""
        if table.name in self.delete_unexpired or not table.retentions:
            return False
        selecting = [retention for retention in table.retentions if retention.where(row)]
        return not selecting or not all(retention.has_expired(row) for retention in selecting)

    def _family(self, table: Table, row: Row, deleted: set[int]) -> Iterator[tuple[Table, Row]]:
        """Yield the row, then every row that would be deleted with it."""
        yield table, row
        for link, child in _referrers(table, row, deleted):
            if link.declared and self.declares_children:
                follows = link.declared(child) and not link.is_respelled(child)
            else:
                follows = link.on_delete == "CASCADE" and link.table is not table
            if follows:
                yield from self._family(link.table, child, deleted)


def _referrers(table: Table, row: Row, deleted: set[int]) -> Iterator[tuple[Link, Row]]:
    for link in table.links:
        for child in link.table.rows:
            if child["serial"] not in deleted and link.connects(child, row):
                yield link, child
