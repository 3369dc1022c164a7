"""Reference model of a cleanup sweep: the documented rules applied to lists of rows, without SQL or redrive's code."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta
from typing import Any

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
    links: list[Link] = field(default_factory=list)
    """References to this table."""

    def key_of(self, row: Row) -> tuple[Any, ...]:
        return tuple(row[column] for column in self.key)

    def retains(self, row: Row) -> bool:
        """Return whether the table's own policies forbid deleting the row as a child."""
        matching = [one for one in self.retentions if one.where(row)]
        return bool(self.retentions) and not (matching and all(one.has_expired(row) for one in matching))


@dataclass
class Link:
    """Columns of ``table`` that refer to the key of a parent table."""

    table: Table
    columns: tuple[str, ...]
    blocks: bool
    """Whether a referring row that stays keeps its parent."""
    deletes: Predicate | None = None
    """The referring rows that are deleted with their parent."""


@dataclass
class Model:
    """A swept table and its policy. In each method, ``deleted`` has the serials of the rows deleted so far."""

    root: Table
    retention: Retention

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
        return deleted | {row["serial"] for root in eligible for _, row in _family(self.root, root, deleted)}

    def outcome(self) -> set[int]:
        """Return all rows that repeated sweeps delete. Deleting one row can unblock another."""
        deleted: set[int] = set()
        while (more := self.step(deleted)) != deleted:
            deleted = more
        return deleted

    def _verdict(self, root: Row, deleted: set[int]) -> str:
        family = list(_family(self.root, root, deleted))
        if any(hold(row) for table, row in family for hold in table.holds):
            return "held"
        afterwards = deleted | {row["serial"] for _, row in family}
        retained = any(table.retains(row) for table, row in family[1:])
        referenced = any(link.blocks for table, row in family for link, _ in _referrers(table, row, afterwards))
        return "blocked" if retained or referenced else "eligible"


def _family(table: Table, row: Row, deleted: set[int]) -> Iterator[tuple[Table, Row]]:
    """Yield the row, then every row that would be deleted with it."""
    yield table, row
    for link, child in _referrers(table, row, deleted):
        if link.deletes and link.deletes(child):
            yield from _family(link.table, child, deleted)


def _referrers(table: Table, row: Row, deleted: set[int]) -> Iterator[tuple[Link, Row]]:
    key = table.key_of(row)
    for link in table.links:
        for other in link.table.rows:
            if other["serial"] not in deleted and tuple(other[column] for column in link.columns) == key:
                yield link, other
