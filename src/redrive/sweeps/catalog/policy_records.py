"""The record of each installed policy in its swept database: its tables, and the legal holds that protect them.

With this record, holds on archived rows can be evaluated after the policy was removed or its tables were dropped.
It also shows when rows have been cut off from their holds: see :mod:`redrive.sweeps.legal_holds.hold_sources`.
"""

import json
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import astuple, dataclass, field, fields, replace
from typing import Any, Final, Literal, NamedTuple

import sqlalchemy as sa
from sqlalchemy import Connection

from redrive.sweeps.catalog.graph import (
    Graph,
    HoldTimezones,
    Node,
    Owner,
    OwnerStep,
    Protection,
    TableLink,
    TenantPath,
)
from redrive.sweeps.database.columns import split_name
from redrive.sweeps.database.ddl import Ddl
from redrive.sweeps.database.tables import (
    POLICY,
    compose,
    dialect_of,
    earlier_format_error,
    missing_columns,
    statement,
)
from redrive.sweeps.policies.policy import Child, DeclaredReference, Holds, RetentionPolicy, RowHold, Via, format_terms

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
LinkKind = Literal["owner", "child", "source", "guard"]
_DECLARED: Final = "declared "
"""The prefix of the columns of a declared reference, which is stored as a ``child`` link."""


class HoldLink(NamedTuple):
    """One step of a path from a row to a legal hold. Table names are qualified. The field order is a stored format.

    - ``owner``: rows of ``table`` inherit the holds of the ``parent`` row that they refer to.
    - ``child``: held rows of ``table`` keep the ``parent`` row that they refer to.
    - ``source``: the ``holds`` declared for ``parent`` apply to ``table``, which is that table or shares rows with it.
      They are matched by the key and tenant in ``columns``.
    - ``guard``: a release before 0.7.0 guarded the hold table ``parent``, which seems to refer to ``table``.

    An empty ``columns`` or ``referred`` is not compared.
    """

    kind: LinkKind
    table: str
    columns: tuple[str, ...]
    parent: str
    referred: tuple[str, ...] = ()
    allows_reset: bool = False
    """Whether a SET NULL or SET DEFAULT key gives the same protection."""
    declared_by: str = ""
    """The policy that declared the source or the child. Empty for a foreign key."""
    holds: str = ""
    where: str = ""
    """The condition of a declared child."""

    @property
    def identity(self) -> HoldLink:
        """The part that all records of this link have in common, whichever policy wrote them."""
        columns = () if self.holds else self.columns
        return HoldLink(self.kind, self.table, columns, self.parent, holds=self.holds)

    def __str__(self) -> str:
        rows = f"{self.table}({', '.join(self.columns)})" if self.columns else self.table
        parent = f"{self.parent}({', '.join(self.referred)})" if self.referred else self.parent
        if self.kind == "source":
            return f"{rows} has the holds that policy {self.declared_by} declared for {parent} ({self.holds})"
        if self.kind == "guard":
            return f"an earlier release guarded {parent} as a hold table"
        if self.kind == "child":
            return f"held rows of {rows} keep {parent}"
        return f"{rows} {'inherits' if self.referred or self.where else 'may inherit'} holds from {parent}"


@dataclass(frozen=True)
class PolicyRecord:
    """A policy as it was last installed. A policy that has named several tables has a record for each.

    A record without a table has only links, which the upgrade found in the traces of earlier releases.
    """

    policy: RetentionPolicy
    """A disabled policy with the options that determine legal holds.

    Its ``references`` are those that lead to its children and its tenant, which its archives need to be erased.
    """
    nodes: Sequence[Node] = ()
    """The tables that it deletes from, with their direct and inherited holds."""
    tables: Mapping[str, str] = field(default_factory=dict)
    """The qualified name that each table name resolved to. Empty on SQLite."""
    current_names: Mapping[str, str | None] = field(default_factory=dict)
    """The last known name of each of those tables, or None if it is known to have been dropped.

    In a restored dump, a table is not followed until the next installation, so it may have another name by now.
    """
    hold_links: Sequence[HoldLink] | None = None
    """The links through which holds reach its rows, including broken ones. None in a record that 0.7.0 wrote."""
    is_stale: bool = False
    """Whether the stored row must be written again, because its tables were renamed, dropped or restored."""
    hold_timezones: HoldTimezones = field(default_factory=dict)
    references: Sequence[DeclaredReference] = ()
    """The references that the policy has ever declared, with qualified tables. They apply until it is forgotten."""
    ignored_links: Sequence[str] | None = None
    """The ``set_null`` children that passed on no holds before the upgrade. None until this release installs one."""

    @property
    def key(self) -> tuple[str, str]:
        """The names of the policy and of its table."""
        return self.policy.name, self.policy.table

    @property
    def swept_table(self) -> str:
        """The policy's table, qualified as it was at installation."""
        return self.tables.get(self.policy.table, self.policy.table)

    def has_source(self, holds: Holds | RowHold) -> bool:
        """Return whether a hold source of the recorded policy or nodes has not been retired."""
        table, options = split_hold_terms(format_terms(holds))
        linked = (split_hold_terms(link.holds) for link in self.hold_links or ())
        # A link follows its policy when the hold table's name gains or loses its schema.
        return any(
            other_options == options and (table in (other, split_name(other)[1]) or other == split_name(table)[1])
            for other, other_options in linked
        )

    def dumps(self) -> str:
        """Return the stored definition."""
        # The time zone and the references have keys of their own in the stored format.
        policy = replace(self.policy, timezone=None, references=())
        links = [*(self.hold_links or ()), *map(_reference_link, self.references)] or self.hold_links
        definition = {"policy": policy, "nodes": self.nodes, "tables": list(self.tables.items())}
        definition |= {"current_names": list(self.current_names.items()), "hold_links": links}
        if self.policy.timezone or self.hold_timezones:
            definition |= {"timezone": self.policy.timezone, "hold_timezones": list(self.hold_timezones.items())}
        if self.policy.references:
            definition["path_references"] = list(map(astuple, self.policy.references))
        if self.ignored_links is not None:
            definition["ignored_links"] = self.ignored_links
        return json.dumps(definition, default=_encode)


def _reference_link(reference: DeclaredReference) -> HoldLink:
    columns = tuple(_DECLARED + name for name in reference.columns)
    return HoldLink("child", reference.table, columns, reference.to, reference.referred)


def _linked_reference(link: HoldLink) -> DeclaredReference | None:
    columns = tuple(name.removeprefix(_DECLARED) for name in link.columns)
    return None if columns == link.columns else DeclaredReference(link.table, columns, link.parent, link.referred)


def split_hold_terms(terms: str) -> tuple[str, str]:
    """Split a formatted hold source into its table, which is empty for a hold on the row, and its other options."""
    table, _, options = terms.removeprefix("table=").partition(" ")
    return (table, options) if terms.startswith("table=") else ("", terms)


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
        timezone=policy.timezone,
        not_holds=policy.not_holds,
        not_references=policy.not_references,
        permanent_tenants=policy.permanent_tenants,
        **{name: getattr(policy, name) for name in options},
    )
    nodes = [
        Node(node.table, node.path, node.declared, protections=node.protections, owners=node.owners)
        for node in graph.nodes
    ]
    names = {*named_tables(policy), *(node.table for node in nodes), *(guard.table for guard in graph.guards)}
    names |= {link.parent for link in graph.owner_links}
    tables = {name: graph.qualified_names[name] for name in sorted(names) if name in graph.qualified_names}
    return PolicyRecord(recorded_policy, nodes, tables, current_names=tables, hold_timezones=graph.hold_timezones)


def are_holds_recorded(db: Connection) -> bool:
    """Return whether ``sweep install`` has copied the hold sources of earlier releases into ``redrive_policy``.

    Until it has, old rows of ``redrive_sweep`` may be the only trace of a hold source, and must be kept.
    """
    return not missing_columns(db, [POLICY]) and not db.scalar(sa.select(sa.exists().where(POLICY.c.origin.is_(None))))


def check_holds_recorded(db: Connection) -> None:
    """Raise :class:`ConfigError` unless :func:`are_holds_recorded`, because the records could otherwise lack a hold."""
    if not are_holds_recorded(db):
        raise earlier_format_error("the record of legal holds")


def read_records(db: Connection, *, all_installations: bool = False) -> list[PolicyRecord]:
    """Return the stored records. ``all_installations`` includes those for other PostgreSQL search paths."""
    if all_installations:
        tables = list(db.scalars(statement("policy_tables")))
    else:
        tables = [POLICY.name] if sa.inspect(db).has_table(POLICY.name) else []
    query = "\nUNION ALL\n".join(compose("policy_records", dialect_of(db), table=table) for table in tables)
    records = []
    for row in db.exec_driver_sql(query, execution_options={"no_parameters": True}) if tables else ():
        definition = json.loads(row.definition, object_hook=_decode)
        policy, names = replace(definition["policy"], timezone=definition.get("timezone")), dict(definition["tables"])
        path_references = (DeclaredReference(*map(_frozen, entry)) for entry in definition.get("path_references", ()))
        policy = replace(policy, references=tuple(path_references))
        stored_names = dict(definition.get("current_names", names))
        tracked_names = zip(names, row.current_names or (), strict=True)
        current_names = stored_names | {name: current for name, current in tracked_names if current != ""}
        links = definition.get("hold_links")
        links = links and [HoldLink(*map(_frozen, link)) for link in links]
        references = list(filter(None, map(_linked_reference, links or ())))
        links = links and [link for link in links if _linked_reference(link) is None]
        is_stale = not row.is_original or current_names != stored_names
        zones = {holds: tuple(declared) for holds, declared in definition.get("hold_timezones", ())}
        record = PolicyRecord(policy, definition["nodes"], names, current_names, links, is_stale, zones, references)
        records.append(replace(record, ignored_links=definition.get("ignored_links")))
    return sorted(records, key=lambda record: record.key)


def upgrade_records_table(db: Connection, ddl: Ddl) -> list[str]:
    """Return the statement that converts the ``regclass`` values of 0.7.0. Every record must then be written again."""
    is_outdated = ddl.schema and ddl.exists(POLICY) and missing_columns(db, [POLICY])
    return [ddl.render_template("upgrade_policy", table=ddl.name(POLICY))] if is_outdated else []


def write_record(ddl: Ddl, record: PolicyRecord | None, stored: PolicyRecord | None) -> list[str]:
    """Return the statement that replaces the ``stored`` record, unless it is up to date. None means no record."""
    table = ddl.qualified(POLICY)
    if record is None:
        return (
            [ddl.render(sa.delete(table).filter_by(policy=stored.key[0], table_name=stored.key[1]))] if stored else []
        )
    if stored and not stored.is_stale and stored.dumps() == record.dumps():
        return []
    key = {"policy": record.policy.name, "table_name": record.policy.table}
    names = ddl.render(sa.literal(json.dumps(list(record.current_names.values()))))
    write = sa.update(table).filter_by(**key) if stored else sa.insert(table).values(key)
    write = write.values(
        definition=record.dumps(),
        relations=sa.literal_column(ddl.render_template("policy_relations", names=names)),
        origin=sa.literal_column(ddl.render_template("policy_origin", table=ddl.render(sa.literal(ddl.name(POLICY))))),
    )
    return [ddl.render(write)]


def _encode(instance: Any) -> dict[str, Any]:
    # follows_row depends on the live schema, so readers derive it again.
    values = ((option, getattr(instance, option.name)) for option in fields(instance) if option.name != "follows_row")
    return {"type": _TAGS[type(instance)]} | {
        option.name: value for option, value in values if value not in (option.default, [])
    }


def _frozen(value: Any) -> Any:
    return tuple(value) if isinstance(value, list) else value


def _decode(document: dict[str, Any]) -> Any:
    values = {name: _frozen(value) for name, value in document.items()}
    return _CLASSES[str(values.pop("type"))](**values) if "type" in values else values
