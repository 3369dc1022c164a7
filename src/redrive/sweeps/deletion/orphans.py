"""Count the rows that late writers add under deleted rows, where no foreign key prevents that.

A batch leaves no child or reference of the rows that it deletes, so any that exists afterwards came late. The deleted
keys may be personal data, so they stay in the worker's memory.
"""

import json
import logging
import threading
from collections import Counter, defaultdict
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, Final

import sqlalchemy as sa
from sqlalchemy import Connection

from redrive.domain.units import MINUTE
from redrive.sweeps.catalog.graph import Graph, Node, TableLink
from redrive.sweeps.catalog.joins import join_condition
from redrive.sweeps.database.columns import TEXT, any_row, condition, filtered_alias, read, without_length
from redrive.sweeps.database.tables import PARTITION, ROWS_PER_FETCH
from redrive.sweeps.policies.scope import Key, Scope, Value
from redrive.sweeps.selection.rows import Asked, Rows
from redrive.sweeps.selection.target import SweptDatabase, error_summary

WATCH_US: Final = MINUTE
"""How long after a batch its orphans are counted for the second and last time."""
MAX_WATCHED_KEYS: Final = 200_000
"""The number of keys above which the oldest batches get their last count early."""
_KEYS_PER_STATEMENT: Final = 5000
_Referred = tuple[str, tuple[str, ...]]
"""A table, and the columns to which other rows refer."""
ParentKeys = Mapping[_Referred, Sequence[tuple[Value, ...]]]
"""The values that deleted rows had in those columns."""
_log = logging.getLogger("redrive.cleanup")


def read_parent_keys(db: Connection, rows: Rows, scope: Scope, keys: Sequence[Key]) -> ParentKeys:
    """Return the values by which late rows could refer to ``keys`` or their descendants. Call this before deleting."""
    parents = defaultdict[_Referred, list[tuple[Value, ...]]](list)
    for referred, query in _key_queries(rows):
        if query is None:
            parents[referred] += (key if isinstance(key, tuple) else (key,) for key in keys)
        else:
            parents[referred] += map(tuple, db.execute(query, rows.key_parameters(scope, keys)))
    return parents


def parent_key_statements(rows: Rows, scope: Scope) -> Iterator[Asked]:
    """Yield the statements of :func:`read_parent_keys`, with parameters that match no row."""
    return ((query, rows.key_parameters(scope, [])) for _, query in _key_queries(rows) if query is not None)


def _key_queries(rows: Rows) -> list[tuple[_Referred, Any]]:
    """Return the query for the values of each node's referred columns, or None if those are the batch's keys."""
    graph = rows.graph
    if (_key_queries,) not in rows.built:
        rows.built[(_key_queries,)] = [
            ((node.table, columns), _select_values(rows, node, columns) if node.path or columns != graph.key else None)
            for node in graph.nodes[0 if graph.policy.deletes else 1 :]
            for columns in dict.fromkeys(link.referred for link in _unenforced_links(node))
        ]
    return list(rows.built[(_key_queries,)])


def _select_values(rows: Rows, node: Node, columns: tuple[str, ...]) -> Any:
    table, tests = rows.conditions.table, [rows.matches_keys]
    if node.path:
        table = rows.graph.table(node.table)
        tests = [rows.conditions.descends_from(node, table, rows.matches_keys), condition(node.path[-1].where)]
    query = sa.select(*(read(table.c[name]) for name in columns)).where(*tests).limit(MAX_WATCHED_KEYS)
    return query.execution_options(yield_per=ROWS_PER_FETCH)


def _unenforced_links(node: Node) -> list[TableLink]:
    links = [child.path[-1] for child in (*node.children, *node.set_null)]
    return [link for link in (*links, *(reference.link for reference in node.references)) if not link.enforced]


@dataclass(eq=False)
class _DeletedBatch:
    target: SweptDatabase
    graph: Graph
    delivery: str
    parents: ParentKeys
    deleted_at: int
    recorded: Counter[str] | None = None
    """The orphans that its partition's report includes, by table. None before the first count."""
    size: int = field(init=False)

    def __post_init__(self) -> None:
        self.size = sum(map(len, self.parents.values()))


class OrphanWatch:
    """The batches that this process has recently committed. Thread-safe. Methods block."""

    def __init__(self) -> None:
        self._batches: list[_DeletedBatch] = []
        self._size = 0
        self._lock = threading.Lock()

    def add(self, target: SweptDatabase, graph: Graph, delivery: str, parents: ParentKeys, now: int) -> None:
        """Watch a committed batch of the partition that ``delivery`` processes."""
        oldest = []
        with self._lock:
            self._batches.append(_DeletedBatch(target, graph, delivery, parents, now))
            self._size += self._batches[-1].size
            is_full = self._size > MAX_WATCHED_KEYS
            while is_full and self._size > MAX_WATCHED_KEYS // 2:
                oldest.append(self._batches.pop(0))
                self._size -= oldest[-1].size
        _report_orphans(oldest)

    def count(self, now: int) -> None:
        """Count the orphans of new batches, in case the worker is about to exit, and of those whose time is up."""
        with self._lock:
            due = [batch for batch in self._batches if batch.recorded is None or now - batch.deleted_at >= WATCH_US]
            counted = set(due)
            self._batches = [batch for batch in self._batches if batch not in counted]
            self._size -= sum(batch.size for batch in due)
        _report_orphans(due)
        watched = [batch for batch in due if now - batch.deleted_at < WATCH_US]
        with self._lock:
            self._batches += watched
            self._size += sum(batch.size for batch in watched)


def _report_orphans(batches: Sequence[_DeletedBatch]) -> None:
    """Add the batches' new orphans to their partitions. Batches with the same graph share their statements."""
    groups = defaultdict[tuple[SweptDatabase, Graph], list[_DeletedBatch]](list)
    for batch in batches:
        batch.recorded = batch.recorded or Counter()
        groups[batch.target, batch.graph].append(batch)
    for (target, graph), members in groups.items():
        try:
            with target.read_transaction(statement_ms=graph.policy.statement_timeout) as db:
                counts = _count_orphans(db, graph, members)
            for batch, orphans in counts.items():
                if added := orphans - (recorded := batch.recorded or Counter()):
                    with target.write_transaction(lock_ms=graph.policy.statement_timeout) as db:
                        _add_to_partition(db, batch.delivery, added)
                    batch.recorded = recorded + added
        except sa.exc.DBAPIError as exc:
            _log.warning("cannot count the orphans of cleanup policy %s: %s", graph.policy.name, error_summary(exc))


def _count_orphans(db: Connection, graph: Graph, batches: Sequence[_DeletedBatch]) -> dict[_DeletedBatch, Counter[str]]:
    counts = defaultdict[_DeletedBatch, Counter[str]](Counter)
    for link in dict.fromkeys(link for node in graph.nodes for link in _unenforced_links(node)):
        owners = {key: batch for batch in batches for key in batch.parents.get((link.parent, link.referred), ())}
        keys, query = [key for key in owners if not any(isinstance(part, bytes) for part in key)], _query(graph, link)
        for first in range(0, len(keys), _KEYS_PER_STATEMENT):
            chunk = json.dumps(keys[first : first + _KEYS_PER_STATEMENT])
            for position, count in db.execute(query, {"1keys": chunk}):
                counts[owners[keys[first + position]]][link.table] += count
    return counts


def _query(graph: Graph, link: TableLink) -> Any:
    """Count the rows that refer to each of the ``keys``, a JSON array of arrays, unless a parent has the key again."""
    parent, keys = graph.table(link.parent).alias(), sa.bindparam("1keys", type_=TEXT)
    values: list[sa.ColumnElement[Any]]
    if graph.is_postgres:
        elements = sa.func.json_array_elements(sa.cast(keys, sa.JSON()))
        entries = elements.table_valued(sa.column("value", sa.JSON()), with_ordinality="key").render_derived()
        position: sa.ColumnElement[int] = entries.c.key - 1
        values = [
            sa.cast(entries.c.value[number].as_string(), without_length(parent.c[name].type))
            for number, name in enumerate(link.referred)
        ]
    else:
        entries = sa.func.json_each(keys).table_valued("key", "value")
        position = entries.c.key
        values = [sa.func.json_extract(entries.c.value, f"$[{number}]") for number in range(len(link.referred))]
    labelled = (value.label(name) for value, name in zip(values, link.referred, strict=True))
    deleted = sa.select(position.label("redrive_position"), *labelled).subquery()
    child = filtered_alias(graph.table(link.table), condition(link.where))
    has_parent = any_row(parent, *(parent.c[name] == deleted.c[name] for name in link.referred))
    query = sa.select(deleted.c.redrive_position, sa.func.count())
    query = query.select_from(deleted.join(child, join_condition(link, child, deleted))).where(~has_parent)
    return query.group_by(deleted.c.redrive_position)


def _add_to_partition(db: Connection, delivery: str, orphans: Counter[str]) -> None:
    is_own = PARTITION.c.delivery == delivery
    if (bounds := db.scalar(sa.select(PARTITION.c.bounds).where(is_own).with_for_update())) is not None:
        total = dict(orphans + Counter(bounds.get("orphans", {})))
        db.execute(sa.update(PARTITION).where(is_own).values(bounds={**bounds, "orphans": total}))
