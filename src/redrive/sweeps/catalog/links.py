"""Resolve the ``children`` and ``tenant`` options into links between tables."""

import json
from collections.abc import Iterator, Sequence
from dataclasses import replace

from redrive.errors import ConfigError
from redrive.sweeps.catalog.graph import TableLink, TenantPath
from redrive.sweeps.catalog.references import ForeignKey, SchemaCatalog
from redrive.sweeps.catalog.validation import check_columns, check_condition, check_tenant
from redrive.sweeps.policies.policy import Child, RetentionPolicy, Via, as_tuple


def lineages(children: Sequence[Child]) -> Iterator[tuple[Child, ...]]:
    """Yield each declared child at any depth, preceded by the children above it."""
    for child in children:
        yield (child,)
        yield from ((child, *lineage) for lineage in lineages(child.children))


def set_null_lineages(policy: RetentionPolicy) -> Iterator[tuple[Child, ...]]:
    """Yield each ``set_null`` child at any depth, preceded by the children above it."""
    for lineage in ((), *lineages(policy.children)):
        yield from ((*lineage, child) for child in (lineage[-1] if lineage else policy).set_null)


def declared_path(catalog: SchemaCatalog, policy: RetentionPolicy, lineage: Sequence[Child]) -> tuple[TableLink, ...]:
    """Return the links from a policy's table down through nested children."""
    path: list[TableLink] = []
    parent, key, siblings = catalog.canonical_name(policy.table), policy.key_columns, policy.children
    for child in lineage:
        if len(key) > len(as_tuple(child.column)):  # partitioning by time forces the age column into the key
            key = tuple(name for name in key if name != policy.age)
        path.append(_child_link(catalog, parent, key, child, siblings))
        parent, key, siblings = path[-1].table, catalog.primary_key(child.table), child.children
    return tuple(path)


def set_null_link(catalog: SchemaCatalog, policy: RetentionPolicy, lineage: Sequence[Child]) -> TableLink:
    """Return the link of the ``set_null`` child that ends ``lineage``. Raises :class:`ConfigError` if it is NOT NULL.

    A composite reference keeps its required columns and its tenant.
    """
    link = declared_path(catalog, policy, lineage)[-1]
    columns = [column for column, referred in link.pairs if policy.tenant not in (column, referred)] or link.columns
    if cleared := nullable_columns(catalog, link.table, columns):
        return replace(link, cleared=cleared)
    message = f'{link.table}.{", ".join(link.columns)} cannot be NULL, but its action is "set_null"'
    raise ConfigError(message, param="children", hint="make the column nullable, or remove action to delete its rows")


def nullable_columns(catalog: SchemaCatalog, table: str, columns: Sequence[str]) -> tuple[str, ...]:
    """Return the ``columns`` that may be set to NULL."""
    required = {*catalog.not_null_columns(table), *catalog.primary_key(table)}
    return tuple(column for column in columns if column not in required)


def set_null_links(catalog: SchemaCatalog, policy: RetentionPolicy) -> Iterator[TableLink]:
    """Yield the links of a policy's ``set_null`` children, at any depth."""
    return (set_null_link(catalog, policy, lineage) for lineage in set_null_lineages(policy))


def _child_link(
    catalog: SchemaCatalog, parent: str, key: tuple[str, ...], child: Child, siblings: Sequence[Child]
) -> TableLink:
    """Link a child to its parent. Raises :class:`ConfigError` if the link could match children of other rows."""
    table, columns = catalog.canonical_name(child.table), as_tuple(child.column)
    check_columns(catalog, child.table, *columns)
    check_condition(catalog, child.table, child.where)
    catalog.columns(table)
    catalog.columns(parent)
    outgoing = catalog.of(table)
    to_parent = [fk for fk in outgoing if catalog.overlap(fk.to, parent)]

    def is_enforced(fk: ForeignKey) -> bool:
        return fk.enforced and table in catalog.parts(fk.table) and parent in catalog.parts(fk.to)

    for fk in to_parent:
        if set(columns) == set(fk.columns):
            link = TableLink(table, fk.columns, parent, fk.referred, child.where, is_enforced(fk))
            if not fk.enforced:
                _check_polymorphic(catalog, link)
            return replace(link, has_partial_key=fk.enforced and not link.enforced)

    link = TableLink(table, columns, parent, key, child.where, enforced=False)
    if len(columns) != len(key):
        raise _mismatch_error(link, to_parent)
    for partitioned_table in catalog.partition_of(parent):
        if not catalog.is_unique(partitioned_table, key):
            message = (
                f"{parent}.{', '.join(key)} is not unique across {partitioned_table}: "
                "children of other rows would be deleted"
            )
            raise ConfigError(message, param="children", hint=f'use table = "{partitioned_table}"')
    for fk in to_parent:
        if set(link.pairs) <= fk.pairs:  # a NULL in any of its other columns disables the foreign key
            enforced = is_enforced(fk) and set(fk.columns) <= {*columns, *catalog.not_null_columns(table)}
            return replace(link, enforced=enforced, has_partial_key=fk.enforced and not enforced)

    # A child may also get the parent's key through a foreign key to one of its siblings.
    sibling_columns = {
        (catalog.canonical_name(sibling.table), name) for sibling in siblings for name in as_tuple(sibling.column)
    }
    other_keys = [fk for fk in outgoing if set(columns) <= set(fk.columns)]
    if other_keys and not any(
        (fk.to, referred_column) in sibling_columns
        for fk in other_keys
        for column, referred_column in fk.pairs
        if column in columns
    ):
        raise _mismatch_error(link, to_parent)
    if not other_keys:
        _check_polymorphic(catalog, link)
    if child.where is None and any(set(key) <= set(fk.referred) for fk in to_parent):
        raise _mismatch_error(link, to_parent, f', or add where = "true" if both columns refer to {parent}')
    return link


def _check_polymorphic(catalog: SchemaCatalog, link: TableLink) -> None:
    """Require a polymorphic child's condition to test its type column, unless it is an explicit ``true``."""
    where = (link.where or "").lower()
    for column in () if where == "true" else link.columns:
        if (type_column := catalog.type_column(link.table, column)) and type_column.lower() not in where:
            message = f"{link.table}.{column} looks polymorphic: rows with any {type_column} would be deleted"
            hint = (
                f"""add where = "{type_column} = '...'" to the child, """
                f"""or where = "true" if all rows refer to {link.parent}"""
            )
            raise ConfigError(message, param="children", hint=hint)


def _mismatch_error(link: TableLink, candidates: Sequence[ForeignKey], alternative: str = "") -> ConfigError:
    hint = f"list the columns that contain the primary key of {link.parent}, in the same order"
    for key in candidates[:1]:
        columns = [column for column, referred in key.pairs if (referred,) == link.referred] or key.columns
        hint = f"column = {json.dumps(columns[0] if len(columns) == 1 else columns)}"
    message = f"{link.table}.{', '.join(link.columns)} does not refer to the key of {link.parent}"
    return ConfigError(f"{message}: unrelated rows would be deleted", param="children", hint=hint + alternative)


def tenant_path(catalog: SchemaCatalog, policy: RetentionPolicy, path: Sequence[TableLink] = ()) -> TenantPath | None:
    """Return the foreign keys that lead from a policy's table to its tenant column, or None if it has no tenants.

    If ``path`` is given, start from the child table at its end.
    """
    if policy.tenant is None:
        return None
    via = policy.tenant if isinstance(policy.tenant, Via) else Via((), policy.tenant)
    table, links = catalog.canonical_name(policy.table), list(reversed(path))
    for column in via.via:
        check_columns(catalog, table, column)
        keys = [key for key in catalog.of(table) if column in key.columns]
        keys = [key for key in keys if len(key.columns) == 1] or keys
        candidates = {TableLink(table, key.columns, key.to, key.referred) for key in keys}
        if len(candidates) != 1:
            message = f"tenant.via needs exactly one foreign key on {table}.{column}, but there are {len(candidates)}"
            hint = f'name a foreign-key column, or add "{table}.{column} -> TABLE" to references'
            raise ConfigError(message, param="tenant", hint=hint)
        links.append(candidates.pop())
        table = links[-1].parent
    check_tenant(catalog, table, via.column)
    return TenantPath(tuple(links), via.column)


def column_origins(catalog: SchemaCatalog, path: Sequence[TableLink], table: str, name: str) -> set[tuple[str, str]]:
    """Return a column, and those that it refers to at any depth through foreign keys or the links in ``path``."""
    columns = [(table, name)]
    for child, child_column in columns:
        links = [TableLink(child, key.columns, key.to, key.referred) for key in catalog.of(child)]
        links += [link for link in path if link.table == child]
        referred = {(link.parent, to) for link in links for source, to in link.pairs if source == child_column}
        columns += referred.difference(columns)
    return set(columns)


def is_other_kind_of_tenant(catalog: SchemaCatalog, path: Sequence[TableLink], column: str, tenant: TenantPath) -> bool:
    """Return whether the schema shows that a child's tenant ``column`` identifies other things than ``tenant`` does.

    ``path`` leads to the child from the swept table, whose tenant is ``tenant``.
    """
    if column == tenant.column:
        return False
    own = column_origins(catalog, path, tenant.links[-1].parent if tenant.links else path[0].parent, tenant.column)
    other = column_origins(catalog, path, path[-1].table, column)
    for link in path if len(other) == 1 else ():  # a copy of an ancestor's reference often has no foreign key
        other |= column_origins(catalog, path, link.table, column) if column in link.columns else set()
    names_ancestor = any(table == link.parent != path[-1].table for table, _ in other for link in path)
    return own.isdisjoint(other) and (names_ancestor or (len(own) > 1 and len(other) > 1))
