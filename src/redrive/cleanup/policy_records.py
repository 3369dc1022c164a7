"""The record of each installed policy in its swept database: its tables, and the legal holds that protect them.

With this record, holds on archived rows can be evaluated after the policy was removed or its tables were dropped.
"""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field, fields, replace
from typing import Any, Final

import sqlalchemy as sa
from sqlalchemy import Connection

from redrive.cleanup.columns import quote_table
from redrive.cleanup.ddl import Ddl
from redrive.cleanup.graph import Graph, Node, Owner, OwnerStep, Protection, TableLink, TenantPath
from redrive.cleanup.policy import Child, Holds, RetentionPolicy, RowHold, Via
from redrive.cleanup.tables import POLICY, compose, dialect_of, statement

_CLASSES: Final[dict[str, type]] = {
    "policy": RetentionPolicy,
    "child": Child,
    "via": Via,
    "hold_table": Holds,
    "row_hold": RowHold,
    "node": Node,
    "link": TableLink,
    "owner": Owner,
    "step": OwnerStep,
    "protection": Protection,
    "tenant_path": TenantPath,
}
"""The classes in a stored definition, by tag. The tags and the classes' field names are a stored format."""
_TAGS: Final = {stored_class: tag for tag, stored_class in _CLASSES.items()}


@dataclass(frozen=True)
class PolicyRecord:
    """A policy as it was last installed. A policy that has named several tables has a record for each."""

    policy: RetentionPolicy
    """A disabled policy with the options that determine legal holds."""
    nodes: Sequence[Node] = ()
    """The tables that it deletes from, with their direct and inherited holds."""
    tables: Mapping[str, str] = field(default_factory=dict)
    """The qualified name that each table name resolved to. Empty on SQLite."""
    current_names: Mapping[str, str | None] = field(default_factory=dict)
    """The qualified name that each of those tables has now, or None if it was dropped."""

    def dumps(self) -> str:
        """Return the stored definition."""
        return json.dumps(
            {"policy": self.policy, "nodes": self.nodes, "tables": list(self.tables.items())}, default=_encode
        )


def blank_policy(name: str, table: str = "", database: str | None = None) -> RetentionPolicy:
    """Return a disabled policy without options."""
    return RetentionPolicy(name, table, tenant=None, age="", keep_us=0, holds=None, database=database, enabled=False)


def named_tables(owner: RetentionPolicy | Child) -> Iterator[str]:
    """Yield the table of a policy or child, its hold tables, and those of its children."""
    yield owner.table
    sources = owner.holds if isinstance(owner, Child) else owner.all_holds
    yield from (holds.table for holds in sources if isinstance(holds, Holds))
    for child in (*owner.children, *owner.set_null):
        yield from named_tables(child)


def build_record(graph: Graph) -> PolicyRecord:
    """Return the record of a resolved policy."""
    policy = graph.policy
    options = ("key", "tenant", "age", "unit", "holds", "extra_holds", "not_owned_by", "set_null", "archive_us")
    recorded_policy = replace(
        blank_policy(policy.name, policy.table),
        children=tuple(replace(child, sources=()) for child in policy.children),
        **{name: getattr(policy, name) for name in options},
    )
    nodes = [
        Node(node.table, node.path, node.declared, protections=node.protections, owners=node.owners)
        for node in graph.nodes
    ]
    names = {*named_tables(policy), *(node.table for node in nodes), *(guard.table for guard in graph.guards)}
    names |= {link.parent for link in graph.owner_links}
    tables = {name: graph.qualified_names[name] for name in sorted(names) if name in graph.qualified_names}
    return PolicyRecord(recorded_policy, nodes, tables, current_names=tables)


def read_records(db: Connection, *, all_installations: bool = False) -> dict[str, list[PolicyRecord]]:
    """Return the records by policy name. ``all_installations`` includes those for other PostgreSQL search paths."""
    if all_installations:
        tables = list(db.scalars(statement("policy_tables")))
    else:
        tables = [POLICY.name] if sa.inspect(db).has_table(POLICY.name) else []
    query = "\nUNION ALL\n".join(compose("policy_records", dialect_of(db), table=table) for table in tables)
    records: dict[str, list[PolicyRecord]] = {}
    for row in db.exec_driver_sql(query, execution_options={"no_parameters": True}) if tables else ():
        definition = json.loads(row.definition, object_hook=_decode)
        policy, names = definition["policy"], dict(definition["tables"])
        current_names = dict(zip(names, row.current_names or (), strict=True))
        records.setdefault(policy.name, []).append(PolicyRecord(policy, definition["nodes"], names, current_names))
    return records


def write_records(
    ddl: Ddl, records: Sequence[PolicyRecord], stored: Mapping[str, Sequence[PolicyRecord]]
) -> Iterator[str]:
    """Yield the statements that store the ``records`` that differ from the ``stored`` ones."""
    table = ddl.qualified(POLICY)
    for record in records:
        key, definition = {"policy": record.policy.name, "table_name": record.policy.table}, record.dumps()
        earlier = stored.get(record.policy.name, ())
        if not any(other.dumps() == definition and other.current_names == record.tables for other in earlier):
            relations = ",".join(json.dumps(quote_table(name), ensure_ascii=False) for name in record.tables.values())
            yield ddl.render(sa.delete(table).filter_by(**key))
            yield ddl.render(sa.insert(table).values(**key, definition=definition, relations=f"{{{relations}}}"))


def _encode(instance: Any) -> dict[str, Any]:
    values = ((option, getattr(instance, option.name)) for option in fields(instance))
    return {"type": _TAGS[type(instance)]} | {
        option.name: value for option, value in values if value not in (option.default, [])
    }


def _decode(document: dict[str, Any]) -> Any:
    values = {name: tuple(value) if isinstance(value, list) else value for name, value in document.items()}
    return _CLASSES[str(values.pop("type"))](**values) if "type" in values else values
