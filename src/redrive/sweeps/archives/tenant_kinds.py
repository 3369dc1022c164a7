"""Detect a name that can identify two kinds of tenant, such as organisation 7 and project 7.

The ledger has one kind of tenant, and nothing shows which. Jobs for such a name are therefore stored under a separate
tenant, out of reach of the name's tokens, cancellations and erasure.

Jobs are separated only if the schema shows that the kinds differ. Erasing archives cannot be undone, so it needs the
opposite proof: see :class:`TenantKinds`.
"""

from collections.abc import Callable, Collection, Iterable
from contextlib import suppress
from functools import cache
from itertools import permutations
from typing import Self
from uuid import UUID

import sqlalchemy as sa
from sqlalchemy import Connection

from redrive.domain.delivery import NewDelivery
from redrive.domain.handlers import SWEPT_TENANT_PREFIX
from redrive.domain.job_options import NO_OPTIONS
from redrive.errors import ConfigError
from redrive.sweeps.catalog.graph import TableLink, TenantPath
from redrive.sweeps.catalog.links import column_origins, declared_path, lineages, tenant_path
from redrive.sweeps.catalog.references import SchemaCatalog
from redrive.sweeps.database.archive_tables import ARCHIVE, are_installed
from redrive.sweeps.database.columns import table_clause
from redrive.sweeps.database.tables import PARTITION, SWEEP
from redrive.sweeps.policies.policy import RetentionPolicy, Via
from redrive.sweeps.policies.scope import ledger_tenant
from redrive.sweeps.selection.target import SweptDatabase

ColumnName = tuple[str, str]
"""A table and one of its columns."""


def separate_tenant(name: str) -> str:
    """Return the ledger's tenant for the jobs of an ambiguous name."""
    return ledger_tenant(SWEPT_TENANT_PREFIX + name)


def job_separator(
    target: SweptDatabase, policy: RetentionPolicy, names: Collection[str]
) -> Callable[[NewDelivery], NewDelivery]:
    """Return a function that moves a job for one of ``names`` to its :func:`separate_tenant`, if that is ambiguous.

    The job keeps its ID, so it is enqueued once even if a name becomes ambiguous between two tries.
    """
    ambiguous = set[str]()
    if names:
        with target.read_transaction() as db:
            ambiguous.update(map(ledger_tenant, ambiguous_names(db, (policy, *policy.peers), names)))

    def separate(job: NewDelivery) -> NewDelivery:
        if job.tenant not in ambiguous:
            return job
        options = (job.options or NO_OPTIONS)._replace(swept_tenant=job.tenant)
        return job._replace(tenant=separate_tenant(job.tenant), options=options)

    return separate


class TenantKinds:
    """Groups the policies of all databases by the kind of tenant that a name could identify in them.

    Tenant columns are of one kind if they refer to the same column through foreign keys, declared references,
    ``children`` or ``tenants``. So are columns of the same name other than ``id``, unless they refer to different keys.
    """

    def __init__(self, configured: Iterable[RetentionPolicy], name: str) -> None:
        self._configured, self._name = list(configured), name
        self._resolved: dict[str, list[set[tuple[str, str]]]] = {}
        """For each policy, the columns that stand for its tenant column, unless the name does not fit its type."""
        self._unresolved = {policy.name: _shared_name(policy) for policy in self._configured if policy.tenant}
        """The tenant columns of the policies that count even if no database has their table."""
        self._has_different_keys = False

    def read(self, db: Connection) -> None:
        """Add the tenant columns of one database."""
        catalog = SchemaCatalog(db)
        recorded = [record.policy for records in catalog.policy_records.values() for record in records]
        has_records = sa.select(ARCHIVE.c.policy).where(ARCHIVE.c.records > 0).distinct()
        archiving = set(db.scalars(has_records) if are_installed(db) else ())
        for policy in recorded:
            if policy.tenant and policy.name in archiving:
                self._unresolved.setdefault(policy.name, _shared_name(policy))
        schema, references = TenantSchema(catalog, [*self._configured, *recorded]), []
        for policy, (table, column) in schema.located:
            kinds = self._resolved.setdefault(policy.name, [])
            if fits_type(self._name, catalog.columns(table)[column]):
                origins = schema.origins((table, column))
                kinds.append(origins | _shared_name(policy))
                if len(origins) > 1:
                    references.append(origins)
        self._has_different_keys |= _count_kinds(references) > 1

    def are_several(self) -> bool:
        """Return whether the name may identify more than one kind of tenant."""
        columns = [origins for policy_columns in self._resolved.values() for origins in policy_columns]
        columns += [
            names or {(policy, "")} for policy, names in self._unresolved.items() if policy not in self._resolved
        ]
        return self._has_different_keys or _count_kinds(columns) > 1


def _count_kinds(columns: Iterable[set[tuple[str, str]]]) -> int:
    """Return the number of groups that remain after merging the sets which have a column in common."""
    kinds: list[set[tuple[str, str]]] = []
    for origins in columns:
        merged = origins.union(*(kind for kind in kinds if kind & origins))
        kinds = [merged, *(kind for kind in kinds if not kind & origins)]
    return len(kinds)


def _shared_name(policy: RetentionPolicy) -> set[tuple[str, str]]:
    """Return the name of a policy's tenant column without a table, unless it is ``id``, which says nothing."""
    column = policy.tenant.column if isinstance(policy.tenant, Via) else policy.tenant
    return set() if column in (None, "id") else {("", str(column))}


def fits_type(name: str, column_type: object) -> bool:
    """Return whether a column of this type could ever have contained ``name``."""
    if isinstance(column_type, sa.Uuid):
        try:
            UUID(name)
        except ValueError:
            return False
    return not isinstance(column_type, sa.Integer) or name.removeprefix("-").isdecimal()


def column_at(table: str, path: TenantPath) -> ColumnName:
    """Return the column at the end of a path from ``table``."""
    return path.links[-1].parent if path.links else table, path.column


class TenantSchema:
    """The tenant columns of some policies in one database, and the keys that they refer to."""

    def __init__(self, catalog: SchemaCatalog, policies: Collection[RetentionPolicy]) -> None:
        self.catalog, self._policies = catalog, policies
        self.located: list[tuple[RetentionPolicy, ColumnName]] = []
        """The policies whose tenant column exists, each with that column."""
        self._children: list[TableLink] = []
        for policy in policies:
            catalog.declare(policy)
        for policy in policies:
            with suppress(ConfigError):  # its tables were dropped, or are in another database
                if path := tenant_path(catalog, policy):
                    self.located.append((policy, column_at(catalog.canonical_name(policy.table), path)))
                catalog.preload(lineage[-1].table for lineage in lineages(policy.children))
                self._children += [declared_path(catalog, policy, lineage)[-1] for lineage in lineages(policy.children)]
        self.origins = cache(self._find_origins)

    @classmethod
    def read(cls, db: Connection, configured: Iterable[RetentionPolicy] = ()) -> Self:
        """Describe some policies and the installed ones."""
        catalog = SchemaCatalog(db)
        recorded = (record.policy for records in catalog.policy_records.values() for record in records)
        return cls(catalog, [*configured, *recorded])

    def _find_origins(self, column: ColumnName) -> set[ColumnName]:
        """Return a column, those that it refers to, and those that its policies declare in ``tenants``."""
        catalog = self.catalog
        origins = column_origins(catalog, self._children, *column)
        for tenants in (policy.tenants for policy, own in self.located if own == column):
            if tenants and catalog.has_columns(tenants.table, {tenants.column}):
                origins.add((catalog.canonical_name(tenants.table), tenants.column))
        return origins

    def column_of(self, name: str) -> ColumnName | None:
        """Return the tenant column of the named policy, which may have been dropped, or None if it has no tenants."""
        columns = [column for policy, column in self.located if policy.name == name]
        for policy in self._policies:
            if policy.name == name and isinstance(policy.tenant, str):
                columns.append((policy.table, policy.tenant))
        return next(iter(columns), None)

    def has_tenants_of(self, policy: str, column: ColumnName) -> bool:
        """Return whether a column is known to contain a policy's kind of tenant. See :class:`TenantKinds`."""
        if (own := self.column_of(policy)) is None:
            return False
        if not self.origins(own).isdisjoint(self.origins(column)):
            return True
        return own[1] == column[1] != "id" and not self._refer_to_different_keys(own, column)

    def has_other_tenants_than(self, policy: str, column: ColumnName) -> bool:
        """Return whether the schema shows that a column does not contain a policy's kind of tenant."""
        if (own := self.column_of(policy)) is None or not self.catalog.has_table(own[0]):
            return False
        if self.has_tenants_of(policy, column):
            return False
        return self._refer_to_different_keys(own, column) or self.differ(own, column) or self.differ(column, own)

    def referred_keys(self, column: ColumnName) -> set[ColumnName]:
        """Return the unique columns that a column refers to. Their tables list its possible values."""
        return {key for key in self.origins(column) - {column} if self.catalog.is_unique(key[0], [key[1]])}

    def _refer_to_different_keys(self, one: ColumnName, other: ColumnName) -> bool:
        is_unrelated = self.origins(one).isdisjoint(self.origins(other))
        return is_unrelated and bool(self.referred_keys(one) and self.referred_keys(other))

    def differ(self, outer: ColumnName, inner: ColumnName) -> bool:
        """Return whether both columns refer to different keys, or ``inner`` identifies rows that have ``outer``."""
        catalog = self.catalog
        origins = {column: column_origins(catalog, self._children, *column) for column in (outer, inner)}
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
            parents |= {link.parent for link in self._children if link.table == owner}
            owners += parents.difference(owners)
        return any(owner == outer[0] or (outer[1] != "id" and outer[1] in catalog.columns(owner)) for owner in owners)


def ambiguous_names(db: Connection, configured: Iterable[RetentionPolicy], names: Collection[str]) -> set[str]:
    """Return the names that fit two policies which the schema shows to have different kinds of tenant."""
    catalog = SchemaCatalog(db)
    known = [*configured, *(record.policy for records in catalog.policy_records.values() for record in records)]
    columns = {policy.tenant.column if isinstance(policy.tenant, Via) else policy.tenant for policy in known} - {None}
    if len(columns) < 2 and "id" not in columns:
        return set()
    schema, policies = TenantSchema(catalog, known), dict[ColumnName, set[str]]()
    for policy, column in schema.located:
        policies.setdefault(column, set()).add(policy.name)
    pairs = [set(pair) for pair in permutations(policies, 2) if schema.differ(*pair)]
    fits = cache(lambda name, column: _fits(catalog, name, policies[column], *column))
    return {name for name in names for pair in pairs if all(fits(name, column) for column in pair)}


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
