"""Resolve the ``children`` and ``tenant`` options into links between tables."""

from __future__ import annotations

import json
from collections.abc import Iterator, Sequence
from dataclasses import replace

import sqlalchemy as sa

from redrive.cleanup.graph import TableLink, TenantPath
from redrive.cleanup.policy import Child, RetentionPolicy, Via, as_tuple
from redrive.cleanup.references import ForeignKey, SchemaCatalog
from redrive.cleanup.validation import check_columns, check_condition, check_tenant
from redrive.errors import ConfigError


def lineages(children: Sequence[Child]) -> Iterator[tuple[Child, ...]]:
    """Yield each declared child at any depth, preceded by the children above it."""
    for child in children:
        yield (child,)
        yield from ((child, *lineage) for lineage in lineages(child.children))


def declared_path(catalog: SchemaCatalog, policy: RetentionPolicy, lineage: Sequence[Child]) -> tuple[TableLink, ...]:
    """Return the links from a policy's table down through nested children."""
    path: list[TableLink] = []
    parent, key, siblings = catalog.known_as(policy.table), policy.key_columns, policy.children
    for child in lineage:
        if len(key) > len(as_tuple(child.column)):  # partitioning by time forces the age column into the key
            key = tuple(name for name in key if name != policy.age)
        path.append(_child_link(catalog, parent, key, child, siblings))
        parent, key, siblings = path[-1].table, catalog.primary_key(child.table), child.children
    return tuple(path)


def _child_link(
    catalog: SchemaCatalog, parent: str, key: tuple[str, ...], child: Child, siblings: Sequence[Child]
) -> TableLink:
    """Link a child to its parent. Raises :class:`ConfigError` if the link could match children of other rows."""
    table, columns = catalog.known_as(child.table), as_tuple(child.column)
    check_columns(catalog, child.table, *columns)
    check_condition(catalog, child.table, child.where)
    catalog.columns(table)
    catalog.columns(parent)
    outgoing = catalog.of(table)
    to_parent = [one for one in outgoing if catalog.overlap(one.to, parent)]

    def enforced(one: ForeignKey) -> bool:
        return table in catalog.parts(one.table) and parent in catalog.parts(one.to)

    for one in to_parent:
        if set(columns) == set(one.columns):
            return TableLink(table, one.columns, parent, one.referred, child.where, enforced(one))

    link = TableLink(table, columns, parent, key, child.where, enforced=False)
    if len(columns) != len(key):
        raise _mismatch(link, to_parent)
    for whole in catalog.partition_of(parent):
        if not catalog.is_unique(whole, key):
            what = f"{parent}.{', '.join(key)} is not unique across {whole}: children of other rows would be deleted"
            raise ConfigError(what, param="children", hint=f'use table = "{whole}"')
    for one in to_parent:
        if set(link.pairs) <= one.pairs:  # a NULL in any of its other columns disables the foreign key
            return replace(link, enforced=enforced(one) and set(one.columns) <= {*columns, *catalog.required(table)})

    # A child may also get the parent's key through a foreign key to one of its siblings.
    declared = {(catalog.known_as(one.table), name) for one in siblings for name in as_tuple(one.column)}
    elsewhere = [one for one in outgoing if set(columns) <= set(one.columns)]
    if elsewhere and not any((one.to, to) in declared for one in elsewhere for own, to in one.pairs if own in columns):
        raise _mismatch(link, to_parent)
    if not elsewhere:
        _check_polymorphic(catalog, link)
    if child.where is None and any(set(key) <= set(one.referred) for one in to_parent):
        raise _mismatch(link, to_parent, f', or add where = "true" if both columns refer to {parent}')
    as_text = (
        own
        for own, referred in link.pairs
        if isinstance(catalog.columns(table)[own], sa.String)
        and isinstance(catalog.columns(parent)[referred], sa.Integer)
    )
    return replace(link, as_text=tuple(as_text))


def _check_polymorphic(catalog: SchemaCatalog, link: TableLink) -> None:
    """Require a polymorphic child's condition to test its type column, unless it is an explicit ``true``."""
    where = (link.where or "").lower()
    for column in () if where == "true" else link.columns:
        if (kind := catalog.type_column(link.table, column)) and kind.lower() not in where:
            what = f"{link.table}.{column} looks polymorphic: rows with any {kind} would be deleted"
            hint = (
                f"""add where = "{kind} = '...'" to the child, or where = "true" if all rows refer to {link.parent}"""
            )
            raise ConfigError(what, param="children", hint=hint)


def _mismatch(link: TableLink, candidates: Sequence[ForeignKey], alternative: str = "") -> ConfigError:
    hint = f"list the columns that contain the primary key of {link.parent}, in the same order"
    for key in candidates[:1]:
        columns = [own for own, referred in key.pairs if (referred,) == link.referred] or key.columns
        hint = f"column = {json.dumps(columns[0] if len(columns) == 1 else columns)}"
    what = f"{link.table}.{', '.join(link.columns)} does not refer to the key of {link.parent}"
    return ConfigError(f"{what}: unrelated rows would be deleted", param="children", hint=hint + alternative)


def tenant_path(catalog: SchemaCatalog, policy: RetentionPolicy, path: Sequence[TableLink] = ()) -> TenantPath | None:
    """Return the foreign keys that lead from a policy's table to its tenant column, or None if it has no tenants.

    If ``path`` is given, start from the child table at its end.
    """
    if policy.tenant is None:
        return None
    via = policy.tenant if isinstance(policy.tenant, Via) else Via((), policy.tenant)
    table, links = catalog.known_as(policy.table), list(reversed(path))
    for column in via.via:
        check_columns(catalog, table, column)
        keys = [one for one in catalog.of(table) if column in one.columns]
        keys = [one for one in keys if len(one.columns) == 1] or keys
        found = {TableLink(table, one.columns, one.to, one.referred) for one in keys}
        if len(found) != 1:
            what = f"tenant.via needs exactly one foreign key on {table}.{column}, but there are {len(found)}"
            raise ConfigError(what, param="tenant", hint="name a foreign-key column, or set tenant = false")
        links.append(found.pop())
        table = links[-1].parent
    check_tenant(catalog, table, via.column)
    return TenantPath(tuple(links), via.column)
