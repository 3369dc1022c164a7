"""Refuse to move a tenant's archives to a key that no tenant has, or away from its live rows or an open legal hold."""

import shlex
from collections.abc import Callable, Collection, Iterator
from contextlib import suppress
from typing import Any
from uuid import UUID

import sqlalchemy as sa

from redrive.errors import Conflict, InvalidInput
from redrive.sweeps.archives.tenant_kinds import ColumnName, TenantSchema, column_at, fits_type
from redrive.sweeps.catalog.graph import Graph, Node, Protection
from redrive.sweeps.catalog.joins import join_condition
from redrive.sweeps.catalog.links import tenant_path
from redrive.sweeps.catalog.schema import build_graph, hold_declarations
from redrive.sweeps.database.columns import TEXT, any_row, parameter, read, table_clause
from redrive.sweeps.database.identifiers import normalized_id_sql, uuid_notations
from redrive.sweeps.legal_holds.holds import applies_to, has_hold_flag, open_holds
from redrive.sweeps.policies.policy import Holds, RetentionPolicy, RowHold, Via, as_tuple


def check_new_key(schema: TenantSchema, policy_name: str, key: str) -> None:
    """Raise :class:`InvalidInput` unless a key fits a policy's tenant column, and is in its table of tenants."""
    catalog = schema.catalog
    for policy, own in (entry for entry in schema.located if entry[0].name == policy_name):
        if not _is_stored_exactly(key, catalog.columns(own[0])[own[1]]):
            message = f"{key!r} is not a value of {'.'.join(own)}"
            raise InvalidInput(message, param="new", hint="write the key as that column stores it")
        is_referred = isinstance(policy.tenant, Via) and catalog.is_unique(own[0], [own[1]])
        for table, name in sorted(schema.referred_keys(own) | ({own} if is_referred else set())):
            if not _contains(schema, (table, name), key):
                hint = "check the key; if it is right, commit that row first"
                raise InvalidInput(f"{table} has no row whose {name} is {key!r}", param="new", hint=hint)


def refuse_live_rows(schema: TenantSchema, policy_name: str, old: str) -> None:
    """Raise :class:`Conflict` if a policy's table has rows of ``old``, which may then be another customer."""
    catalog = schema.catalog
    for policy in (policy for policy, _ in schema.located if policy.name == policy_name):
        if (path := tenant_path(catalog, policy)) is None:
            continue
        names = [policy.table, *(link.parent for link in path.links)]
        tables = [table_clause(name, catalog.columns(name)).alias() for name in names]
        joins = map(join_condition, path.links, tables, tables[1:])
        if catalog.db.scalar(sa.select(sa.exists().where(*joins, _equals_key(tables[-1].c[path.column], old)))):
            hint = "check the key; if it is right, first commit the change that gives those rows their new tenant"
            raise Conflict(f"{policy.table} still has rows of tenant {old!r}", param="old", hint=hint)


def is_in_use(schema: TenantSchema, policies: Collection[str], key: str) -> bool:
    """Return whether a key is in the tenant column of one of some policies, their tables of tenants or their holds."""
    columns: list[ColumnName] = []
    for policy, own in (entry for entry in schema.located if entry[0].name in policies):
        sources = (source.holds for source in hold_declarations(policy))
        columns += [own, *sorted(schema.referred_keys(own))]
        columns += [(holds.table, holds.tenant) for holds in sources if isinstance(holds, Holds) and holds.tenant]
    return any(_contains(schema, column, key) for column in dict.fromkeys(columns))


def _contains(schema: TenantSchema, column: ColumnName, key: str) -> bool:
    catalog, (table, name) = schema.catalog, column
    if not catalog.has_columns(table, [name]):  # a removed policy's hold table may have been dropped
        return False
    is_listed = sa.exists().where(_equals_key(table_clause(table, catalog.columns(table)).c[name], key))
    return bool(catalog.db.scalar(sa.select(is_listed)))


def _equals_key(column: sa.ColumnElement[Any], key: str) -> sa.ColumnElement[bool]:
    """Compare as text, because a rename may change only the case. Comparing by type as well lets an index serve."""
    is_equal = sa.cast(column, TEXT).in_([key, *uuid_notations(key)])
    with suppress(ValueError):
        if isinstance(column.type, sa.Integer) and abs(int(key)) < 2**63:
            return is_equal & (column == sa.literal(int(key), sa.BigInteger))
        if isinstance(column.type, sa.Uuid):
            return is_equal & (column == sa.literal(UUID(key), sa.Uuid))
    return is_equal


def _is_stored_exactly(key: str, column_type: object) -> bool:
    if not fits_type(key, column_type):
        return False
    if isinstance(column_type, sa.Integer):
        return key == str(int(key))
    if isinstance(column_type, sa.Enum):
        return key in column_type.enums
    length = getattr(column_type, "length", None)
    return length is None or any(len(notation) <= length for notation in uuid_notations(key))


def refuse_open_holds(
    schema: TenantSchema, policy: RetentionPolicy, moved: Collection[str], old: str, new: str
) -> None:
    """Raise :class:`Conflict` if one of a policy's hold sources has an open hold under ``old``.

    Such a hold no longer protects the tenant's live rows. ``moved`` names the policies whose tenant has moved.
    """

    def is_moved(column: ColumnName) -> bool:
        return any(schema.has_tenants_of(name, column) for name in moved)

    graph = build_graph(schema.catalog, policy)
    for node in graph.nodes:
        for protection in node.protections:
            for table, column, is_open in _holds_under_old_key(schema, graph, node, protection, is_moved):
                if schema.catalog.db.scalar(sa.select(is_open), {"old_key": old, "new_key": new}):
                    raise Conflict(
                        f"{table} has an open legal hold whose {column} is {old!r}, which would not protect the live"
                        f" rows of tenant {new!r}",
                        param="old",
                        hint=f"pause the tenant so that its archives do not expire: redrive pause --tenant"
                        f" {shlex.quote(old)} --reason merger; then transfer each such hold to {new!r}, keeping it"
                        " open, and repeat this command before you resume the tenant",
                    )


def _holds_under_old_key(
    schema: TenantSchema, graph: Graph, node: Node, protection: Protection, is_moved: Callable[[ColumnName], bool]
) -> Iterator[tuple[str, str, sa.ColumnElement[bool]]]:
    """Yield each table and column by which a source names moved tenants, with the test for an open hold."""
    source = protection.holds
    if isinstance(source, RowHold):  # only a flag on the tenant's own row stays behind
        rows = graph.table(node.table)
        for name, *others in schema.catalog.unique_keys(node.table):
            if not others and is_moved((node.table, name)):
                is_flagged = has_hold_flag(source, rows, protection.unit, graph)
                yield node.table, name, any_row(rows, is_flagged, _has_old_key(rows, name))
        return
    pairs = zip(as_tuple(source.object), protection.names, strict=False)
    columns = [column for column, name in pairs if is_moved((node.table, name))]
    if source.tenant:
        table, path = (node.table, protection.tenant) if protection.tenant else (graph.root.table, graph.tenant)
        if is_moved(column_at(table, path) if path else (source.table, source.tenant)):
            columns.append(source.tenant)
    holds = open_holds(graph, source, protection.unit)
    for column in columns:
        yield source.table, column, any_row(holds, _has_old_key(holds, column))


def _has_old_key(rows: sa.FromClause, column: str) -> sa.ColumnElement[bool]:
    """Test whether a hold names the old key. A blank, or a key that only changed its case, covers the new one too."""
    old, new = (normalized_id_sql(parameter(read(rows.c[column]), name)) for name in ("old_key", "new_key"))
    source = Holds("", tenant=column)
    return applies_to(source, rows, old) & ~applies_to(source, rows, new)
