"""Detect a name that can identify two kinds of tenant, such as organisation 7 and project 7."""

from __future__ import annotations

from collections.abc import Iterable
from contextlib import suppress
from itertools import permutations

import sqlalchemy as sa
from sqlalchemy import Connection

from redrive.cleanup.catalog.links import column_origins, declared_path, lineages, tenant_path
from redrive.cleanup.catalog.references import SchemaCatalog
from redrive.cleanup.database.columns import table_clause
from redrive.cleanup.database.tables import PARTITION, SWEEP
from redrive.cleanup.policies.policy import RetentionPolicy, Via
from redrive.errors import ConfigError


def is_ambiguous(db: Connection, configured: Iterable[RetentionPolicy], name: str) -> bool:
    """Return whether the schema shows that two policies have different kinds of tenant, and ``name`` fits both."""
    catalog = SchemaCatalog(db)
    known = [*configured, *(record.policy for records in catalog.policy_records.values() for record in records)]
    names = {policy.tenant.column if isinstance(policy.tenant, Via) else policy.tenant for policy in known} - {None}
    if len(names) < 2 and "id" not in names:
        return False
    policies: dict[tuple[str, str], set[str]] = {}  # by the table and name of their tenant column
    children = []
    for policy in known:
        with suppress(ConfigError):  # its tables were dropped, or are in another database
            if path := tenant_path(catalog, policy):
                table = path.links[-1].parent if path.links else catalog.canonical_name(policy.table)
                policies.setdefault((table, path.column), set()).add(policy.name)
            children += [declared_path(catalog, policy, lineage)[-1] for lineage in lineages(policy.children)]
    origins = {column: column_origins(catalog, children, *column) for column in policies}

    def differ(outer: tuple[str, str], inner: tuple[str, str]) -> bool:
        """Return whether both columns refer to different keys, or ``inner`` identifies rows that have ``outer``."""
        if not origins[outer].isdisjoint(origins[inner]):
            return False
        if outer[1] != inner[1] and len(origins[outer]) > 1 and len(origins[inner]) > 1:
            return True
        if outer[1] == inner[1] != "id":
            return False
        owners = [table for table, key in origins[inner] if table != inner[0] or catalog.primary_key(table) == (key,)]
        for owner in owners:  # grows while it is read
            required = catalog.not_null_columns(owner)
            parents = {key.to for key in catalog.of(owner) if key.action == "CASCADE" or set(key.columns) <= required}
            parents |= {link.parent for link in children if link.table == owner}
            owners += parents.difference(owners)
        return any(owner == outer[0] or (outer[1] != "id" and outer[1] in catalog.columns(owner)) for owner in owners)

    pairs = [set(pair) for pair in permutations(policies, 2) if differ(*pair)]
    fitting = {column for column in set().union(*pairs) if _fits(catalog, name, policies[column], *column)}
    return any(pair <= fitting for pair in pairs)


def _fits(catalog: SchemaCatalog, name: str, policies: set[str], table: str, column: str) -> bool:
    """Return whether ``name`` may be a value of the tenant column that ``policies`` share."""
    column_type = catalog.columns(table)[column]
    if isinstance(column_type, sa.Integer):  # the application may have deleted every trace of the tenant
        return name.removeprefix("-").isdecimal()
    sweeps = sa.select(SWEEP.c.sweep).where(SWEEP.c.policy.in_(policies))
    is_known: sa.ColumnElement[bool] = sa.exists().where(PARTITION.c.sweep.in_(sweeps), PARTITION.c.tenant == name)
    if isinstance(column_type, sa.String) and not isinstance(column_type, sa.Enum):
        is_known |= sa.exists().where(table_clause(table, {column: column_type}).c[column] == name)
    return bool(catalog.db.scalar(sa.select(is_known)))
