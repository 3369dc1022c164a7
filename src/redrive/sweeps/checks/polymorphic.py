"""Recognise references that can point to other tables, from a table's columns and a sample of its rows."""

import re
from collections.abc import Iterator
from typing import Final, NamedTuple

import sqlalchemy as sa

from redrive.sweeps.catalog.graph import TableLink
from redrive.sweeps.catalog.joins import join_condition
from redrive.sweeps.catalog.references import SchemaCatalog
from redrive.sweeps.checks.hold_check import Problem
from redrive.sweeps.database.columns import split_name, table_clause
from redrive.sweeps.database.identifiers import normalized_id_sql
from redrive.sweeps.policies.naming import TENANTS, matching_names, singular_stem, to_snake_case
from redrive.sweeps.selection.rows import Rows
from redrive.sweeps.selection.target import is_transient_error

SAMPLE_SIZE: Final = 1000
"""The number of rows whose values are compared with table names."""
_TYPE_NAME: Final = (
    r"(.*_)?(model|table)(_?(name|id))?"
    r"|(.*_)?(entity|object|resource|record|target|owner|parent|ref)_?(type|kind|class)"
)
_TYPE_VALUE: Final = re.compile(r"[A-Za-z_][\w.:\\]{0,99}")
_ID_SUFFIX: Final = r"_?(id|uuid|pk|key)$"


class TypeColumn(NamedTuple):
    """The column that records which table a polymorphic reference points to."""

    name: str
    value: str | None
    """The sampled value that names the parent table, if there is one."""


def polymorphic_problems(catalog: SchemaCatalog, rows: Rows) -> Iterator[Problem]:
    """Report child tables in which a cleanup could delete rows that belong to a different parent table.

    This happens with a polymorphic reference, such as ``object_id`` with ``object_type``, if the policy matches the ID
    but does not filter by the type column.
    """
    for link in dict.fromkeys((*(node.path[-1] for node in rows.graph.nodes[1:]), *rows.graph.nullified)):
        where = (link.where or "").lower()
        if link.enforced or where == "true":
            continue
        # A column such as tenant_id, which both tables have, only qualifies a composite reference.
        identifying_columns = [child_column for child_column, referred in link.pairs if child_column != referred]
        for column in _unconstrained_columns(catalog, link.table, link.parent):
            candidates = type_columns(catalog, link.table, link.parent) if column in identifying_columns else []
            if all(_belongs_to_other_reference(catalog, link, column, candidate) for candidate in candidates):
                continue
            if not any(candidate.name.lower() in where or candidate.name in link.columns for candidate in candidates):
                name, value = candidates[0]
                message = f"{link.table}.{column} looks polymorphic: rows with any {name} would be deleted"
                hint = f"""add where = "{name} = '{value or "..."}'" to the child"""
                yield True, message, f'{hint}, or where = "true" if all rows refer to {link.parent}'


def cross_tenant_problems(catalog: SchemaCatalog, rows: Rows) -> Iterator[Problem]:
    """Report children without a foreign key or ``where`` whose sampled rows have other tenants than their parents."""
    graph, path = rows.graph, rows.graph.tenant
    for node in (child for parent in graph.nodes for child in (*parent.children, *parent.set_null)):
        if (link := node.path[-1]).enforced or link.where or any(source.same_tenant for source in node.protections):
            continue
        child, parent = graph.table(link.table), graph.table(link.parent).alias()
        tenants = {path.column: rows.conditions.tenant_of(parent, path)} if path and not node.path[1:] else {}
        for name in matching_names(child.c.keys(), *([to_snake_case(path.column)] if path else []), *TENANTS):
            is_parent = singular_stem(re.sub(_ID_SUFFIX, "", to_snake_case(name))) in _stems(link.parent)
            if is_parent or name in parent.c:
                tenants.setdefault(name, parent.c[name if name in parent.c else link.referred[0]])
        for name in [name for name in tenants if name in child.c and name not in ("id", *link.columns)][:1]:
            sample = sa.select(normalized_id_sql(child.c[name]) != normalized_id_sql(tenants[name])).limit(SAMPLE_SIZE)
            results = catalog.db.scalars(sample.join_from(child, parent, join_condition(link, child, parent))).all()
            if count := results.count(True):  # a few rows that have moved between tenants must not stop every sweep
                message = f"{link.table}.{name} differs from its parent's in {count} of {len(results)} sampled children"
                hint = f'remove the child or, if {link.columns[-1]} refers to {link.parent}, add where = "true"'
                yield not link.cleared and count * 20 > len(results), message, hint


def _belongs_to_other_reference(catalog: SchemaCatalog, link: TableLink, column: str, candidate: TypeColumn) -> bool:
    """Return whether a type column has its own ID column, and ``column`` is partly named after the parent.

    For example, ``owner_type`` beside ``owner_id`` does not qualify a ``last_entry_id`` of ``storage_entries``.
    """
    ids = [name for name in catalog.columns(link.table) if catalog.type_column(link.table, name) == candidate.name]
    names = re.sub(_ID_SUFFIX, "", to_snake_case(column)), to_snake_case(split_name(link.parent)[1])
    column_noun, parent_noun = (singular_stem(name.rpartition("_")[2]) for name in names)
    return bool(ids) and column not in ids and candidate.value is None and column_noun == parent_noun


def polymorphic_references(catalog: SchemaCatalog, table: str, parent: str) -> Iterator[tuple[str, TypeColumn]]:
    """Yield each ID column of a table that may refer to ``parent``, with the type column that names ``parent``."""
    ids = matching_names(_unconstrained_columns(catalog, table, parent), rf".+{_ID_SUFFIX}")
    for type_column in type_columns(catalog, table, parent) if ids else ():
        if type_column.value is not None:
            paired_ids = [name for name in ids if catalog.type_column(table, name) == type_column.name]
            yield from ((name, type_column) for name in paired_ids or ids)


def type_columns(catalog: SchemaCatalog, table: str, parent: str) -> list[TypeColumn]:
    """Return the columns of ``table`` that may say which table a polymorphic reference points to.

    Columns whose sampled values are table names come first, then those that only have a name like ``object_type``.
    """
    tables = {singular_stem(name) for name in sa.inspect(catalog.db).get_table_names(split_name(parent)[0])}
    parent_stem, columns = singular_stem(split_name(parent)[1]), {}
    for name, values in _sample_text_columns(catalog, table).items():
        value = next((value for value in values if parent_stem in _stems(value)), None)
        table_name_count = sum(not tables.isdisjoint(_stems(value)) for value in values)
        # At least half of the values must name tables, and they must include the parent or two such values.
        if (value or table_name_count > 1) and 2 * table_name_count >= len(values):
            columns[name] = TypeColumn(name, value)
    for name in matching_names(catalog.columns(table), _TYPE_NAME):
        columns.setdefault(name, TypeColumn(name, None))
    return list(columns.values())


def _unconstrained_columns(catalog: SchemaCatalog, table: str, parent: str) -> list[str]:
    """Return the columns that have no foreign key, and that are not named after ``parent`` as ``note_id`` is."""
    constrained = {name for key in catalog.of(table) if key.enforced for name in key.columns}
    parent_stem = singular_stem(split_name(parent)[1])
    stems = {name: singular_stem(re.sub(_ID_SUFFIX, "", to_snake_case(name))) for name in catalog.columns(table)}
    return [
        name
        for name, stem in stems.items()
        if name not in constrained and not (stem and (parent_stem.endswith(stem) or stem.endswith(parent_stem)))
    ]


def _stems(value: str) -> set[str]:
    """Return the tables that a value such as ``Post``, ``res.partner`` or ``App\\Models\\Post`` could name."""
    return {singular_stem(value), singular_stem(re.split(r"[.:\\]", value)[-1])}


def _sample_text_columns(catalog: SchemaCatalog, table: str) -> dict[str, list[str]]:
    """Return the distinct values of each text column that contains nothing but identifiers."""
    names = [name for name, column_type in catalog.columns(table).items() if isinstance(column_type, sa.String)]
    columns = table_clause(table, dict.fromkeys(names, sa.Text())).c
    query = sa.select(*(sa.func.substr(sa.cast(column, sa.Text()), 1, 101) for column in columns)).limit(SAMPLE_SIZE)
    try:
        with catalog.db.begin_nested():
            rows = catalog.db.execute(query).all() if names else []
    except sa.exc.DBAPIError as exc:
        if is_transient_error(exc):
            raise
        return {}  # the role may not read every column
    samples = {name: sorted({row[number] for row in rows if row[number]}) for number, name in enumerate(names)}
    return {name: values for name, values in samples.items() if all(map(_TYPE_VALUE.fullmatch, values))}
