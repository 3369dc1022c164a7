"""Refuse a policy whose triggers could delete held rows, or rows that its archive would lack.

A sweep checks holds only in the tables that it deletes from itself. A trigger's source cannot show all that it deletes,
so the policy's ``triggers`` option must list those tables.
"""

import json
from collections.abc import Iterable, Iterator
from typing import NamedTuple

from redrive.errors import ConfigError
from redrive.sweeps.catalog.graph import Graph
from redrive.sweeps.catalog.ownership import Ownership
from redrive.sweeps.catalog.references import SchemaCatalog
from redrive.sweeps.catalog.schema import applicable_holds, applicable_peers, hold_declarations
from redrive.sweeps.catalog.triggers import ApplicationTriggers, RestoreTrigger, TableWrite
from redrive.sweeps.checks.hold_advice import undeclared_holds_on
from redrive.sweeps.checks.hold_check import Problem
from redrive.sweeps.database.columns import split_name
from redrive.sweeps.policies.policy import Holds, RetentionPolicy, as_tuple
from redrive.sweeps.selection.rows import Rows


class _TriggerEffect(NamedTuple):
    trigger: RestoreTrigger
    is_listed: bool
    """Whether the policy's ``triggers`` option has an entry for the trigger."""
    tables: list[str]
    """The tables that it is known to delete from, except for children, whose rows the sweep has deleted already."""


def trigger_problems(catalog: SchemaCatalog, rows: Rows) -> Iterator[Problem]:
    """Report the triggers that the policy must list, and the held tables that they delete from."""
    policy = rows.policy
    if not (effects := list(_find_effects(catalog, rows.graph))):
        return
    peers = applicable_peers(catalog, policy)
    protected, hold_tables = _tables_with_holds(catalog, policy, peers)
    ownership = Ownership(catalog, policy, peers, has_holds=lambda _: False)

    def can_affect_holds(table: str) -> bool:
        deleted = _with_cascades(catalog, [table])
        reset = [key.table for name in deleted for key in catalog.to(name) if catalog.resets(key)]
        holders = ownership.with_owners([*deleted, *reset])
        return _overlap(catalog, holders, protected) or _overlap(catalog, [*deleted, *reset], hold_tables)

    for trigger, is_listed, tables in effects:
        if held_tables := list(filter(can_affect_holds, tables)):
            message = f"{trigger} deletes rows of {', '.join(held_tables)} without checking legal holds"
            yield True, message, f"declare those rows as children of {trigger.table}, or change the {trigger.kind}"
        may_delete = bool(tables) or trigger.event == "DELETE"
        if may_delete and not is_listed and (protected or policy.archive_us is not None):
            risk = "under a legal hold" if protected else "that the archive would lack"
            entry = f"triggers = {{ {json.dumps(trigger.name)} = [...] }}"
            hint = f"add {entry} with every table whose rows it or its functions delete, or [] if there is none"
            hint += f"; its source names {', '.join(tables)}" if tables else ""
            yield True, f"{trigger} could delete rows {risk}", hint
        yield from undeclared_holds_on(catalog, rows, _with_cascades(catalog, tables))


def _find_effects(catalog: SchemaCatalog, graph: Graph) -> Iterator[_TriggerEffect]:
    """Yield the triggers that a sweep fires, followed by those that they fire in turn."""
    children, visited = _children_by_write(graph), set[str]()
    while children:
        triggers, reached = ApplicationTriggers(catalog.db, list(children)), list[str]()
        for trigger in triggers.fired:
            listed = _listed_tables(catalog, graph.policy, trigger)
            named = _existing_tables(catalog, triggers.deleted_tables(trigger.name), near=trigger.table)
            own_children = [children[write] for write in children if write[:2] == (trigger.table, trigger.event)]
            tables = sorted({*(listed or ()), *named} - set.intersection(*own_children))
            reached += tables
            yield _TriggerEffect(trigger, listed is not None, tables)
        children = {
            TableWrite(table, "DELETE", ()): set() for table in _with_cascades(catalog, reached) if table not in visited
        }
        visited.update(write.table for write in children)


def _children_by_write(graph: Graph) -> dict[TableWrite, set[str]]:
    """Return each of a sweep's writes, with the child tables whose rows are always deleted before it."""
    policy = graph.policy
    children = {TableWrite(link.table, "UPDATE", link.columns): set[str]() for link in graph.nullified}
    for node in graph.nodes:
        write = TableWrite(node.table, "DELETE", ())
        if not (node.path or policy.deletes):
            write = TableWrite(node.table, "UPDATE", (*dict(policy.anonymise), *as_tuple(policy.soft_delete)))
        tables = {part for child in node.children for part in child.parts}
        children[write] = children.get(write, tables) & tables
    return children


def _listed_tables(catalog: SchemaCatalog, policy: RetentionPolicy, trigger: RestoreTrigger) -> list[str] | None:
    """Return a trigger's entry in ``triggers``. Raises :class:`ConfigError` if it names an unknown table."""
    entries = dict(policy.triggers)
    tables = entries.get(f"{trigger.table}.{trigger.name}", entries.get(trigger.name))
    for table in tables or ():
        if not catalog.has_table(table):
            message = f"triggers lists {table} for {trigger.name}, but there is no such table"
            raise ConfigError(message, param="triggers", hint="correct the name, or add its schema")
    return None if tables is None else list(map(catalog.canonical_name, tables))


def _existing_tables(catalog: SchemaCatalog, names: Iterable[str], near: str) -> Iterator[str]:
    """Resolve unqualified names, preferably in the schema of the table ``near``."""
    schema = split_name(near)[0]
    for name in names:
        if table := next(filter(catalog.has_table, [f"{schema}.{name}", name] if schema else [name]), None):
            yield catalog.canonical_name(table)


def _with_cascades(catalog: SchemaCatalog, tables: Iterable[str]) -> list[str]:
    reached = list(dict.fromkeys(tables))
    for table in reached:
        reached += sorted({key.table for key in catalog.to(table) if key.action == "CASCADE"}.difference(reached))
    return reached


def _tables_with_holds(
    catalog: SchemaCatalog, policy: RetentionPolicy, peers: list[RetentionPolicy]
) -> tuple[set[str], set[str]]:
    """Return the tables that configured or installed hold sources protect, and the tables that store those holds."""
    sources = applicable_holds(catalog, policy, peers)
    for record in catalog.stored_records:
        sources += (source for source in hold_declarations(record.policy) if record.has_source(source.holds))
    hold_tables = {source.holds.table for source in sources if isinstance(source.holds, Holds)}
    return {source.table for source in sources}, hold_tables


def _overlap(catalog: SchemaCatalog, tables: list[str], others: set[str]) -> bool:
    return any(catalog.overlap(table, other) for table in tables for other in others)
