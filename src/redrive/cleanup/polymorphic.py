"""Recognise references that can point to several tables, from a table's columns and a sample of its rows."""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Final, NamedTuple

import sqlalchemy as sa

from redrive.cleanup.columns import split_name, table_of
from redrive.cleanup.hold_check import Problem
from redrive.cleanup.naming import named, singular, snake
from redrive.cleanup.references import SchemaCatalog
from redrive.cleanup.rows import Rows
from redrive.cleanup.target import in_the_way

SAMPLE: Final = 1000
"""The number of rows whose values are compared with table names."""
_TYPE_NAME: Final = (
    r"(.*_)?(model|table)(_?(name|id))?"
    r"|(.*_)?(entity|object|resource|record|target|owner|parent|ref)_?(type|kind|class)"
)
_TYPE_VALUE: Final = re.compile(r"[A-Za-z_][\w.:\\]{0,99}")
_ID: Final = r"_?(id|uuid|pk|key)$"


class TypeColumn(NamedTuple):
    """The column that records which table a polymorphic reference points to."""

    name: str
    value: str | None
    """The sampled value that names the parent table, if there is one."""


def polymorphic_problems(catalog: SchemaCatalog, rows: Rows) -> Iterator[Problem]:
    """Report children without a foreign key that also contain rows of other parents, which would be deleted too."""
    for link in dict.fromkeys(node.path[-1] for node in rows.graph.nodes[1:]):
        where = (link.where or "").lower()
        if link.enforced or where == "true":
            continue
        # A column such as tenant_id, which both tables have, only qualifies a composite reference.
        identifying = [own for own, referred in link.pairs if own != referred]
        for column in _unconstrained(catalog, link.table, link.parent):
            candidates = type_columns(catalog, link.table, link.parent) if column in identifying else []
            if candidates and not any(kind.name.lower() in where or kind.name in link.columns for kind in candidates):
                name, value = candidates[0]
                what = f"{link.table}.{column} looks polymorphic: rows with any {name} would be deleted"
                hint = f"""add where = "{name} = '{value or "..."}'" to the child"""
                yield True, what, f'{hint}, or where = "true" if all rows refer to {link.parent}'


def polymorphic_references(catalog: SchemaCatalog, table: str, parent: str) -> Iterator[tuple[str, TypeColumn]]:
    """Yield each ID column of a table that may refer to ``parent``, with the type column that names ``parent``."""
    ids = named(_unconstrained(catalog, table, parent), rf".+{_ID}")
    for kind in type_columns(catalog, table, parent) if ids else ():
        if kind.value is not None:
            paired = [name for name in ids if catalog.type_column(table, name) == kind.name]
            yield from ((name, kind) for name in paired or ids)


def type_columns(catalog: SchemaCatalog, table: str, parent: str) -> list[TypeColumn]:
    """Return the columns whose values name tables, followed by those that are only named like a type column."""
    tables = {singular(name) for name in sa.inspect(catalog.db).get_table_names(split_name(parent)[0])}
    own, columns = singular(split_name(parent)[1]), {}
    for name, values in _sample(catalog, table).items():
        value = next((value for value in values if own in _stems(value)), None)
        naming_tables = sum(not tables.isdisjoint(_stems(value)) for value in values)
        if (value or naming_tables > 1) and 2 * naming_tables >= len(values):
            columns[name] = TypeColumn(name, value)
    for name in named(catalog.columns(table), _TYPE_NAME):
        columns.setdefault(name, TypeColumn(name, None))
    return list(columns.values())


def _unconstrained(catalog: SchemaCatalog, table: str, parent: str) -> list[str]:
    """Return the columns that have no foreign key, and that are not named after ``parent`` as ``note_id`` is."""
    constrained = {name for key in catalog.of(table) for name in key.columns}
    own = singular(split_name(parent)[1])
    stems = {name: singular(re.sub(_ID, "", snake(name))) for name in catalog.columns(table)}
    return [
        name
        for name, stem in stems.items()
        if name not in constrained and not (stem and (own.endswith(stem) or stem.endswith(own)))
    ]


def _stems(value: str) -> set[str]:
    """Return the tables that a value such as ``Post``, ``res.partner`` or ``App\\Models\\Post`` could name."""
    return {singular(value), singular(re.split(r"[.:\\]", value)[-1])}


def _sample(catalog: SchemaCatalog, table: str) -> dict[str, list[str]]:
    """Return the distinct values of each text column that contains nothing but identifiers."""
    names = [name for name, kind in catalog.columns(table).items() if isinstance(kind, sa.String)]
    columns = table_of(table, dict.fromkeys(names, sa.Text())).c
    query = sa.select(*(sa.func.substr(sa.cast(column, sa.Text()), 1, 101) for column in columns)).limit(SAMPLE)
    try:
        with catalog.db.begin_nested():
            rows = catalog.db.execute(query).all() if names else []
    except sa.exc.DBAPIError as exc:
        if in_the_way(exc):
            raise
        return {}  # the role may not read every column
    samples = {name: sorted({row[number] for row in rows if row[number]}) for number, name in enumerate(names)}
    return {name: values for name, values in samples.items() if all(map(_TYPE_VALUE.fullmatch, values))}
