"""Queries that decide what may happen to the records of one archived batch.

Holds are evaluated by the same :class:`Conditions` as in a sweep.
"""

import shlex
from collections import defaultdict
from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace
from functools import cached_property
from itertools import product
from typing import Any, Final, NamedTuple
from uuid import UUID

import sqlalchemy as sa
from sqlalchemy import ColumnElement, Connection, FromClause
from sqlalchemy.sql.elements import quoted_name

from redrive.errors import ConfigError
from redrive.sweeps.archive_storage.archive_format import ROW_NUMBER, Part, RecordKey
from redrive.sweeps.archive_storage.archive_index import ArchiveIndex, RowLocation, text_key
from redrive.sweeps.archive_storage.archive_relation import PART_ID, layout_types, part_relation
from redrive.sweeps.archive_storage.archive_store import StoredBatch, StoredPart, read_entries
from redrive.sweeps.archive_storage.outbox import ReuseLookup
from redrive.sweeps.archives.archive_graphs import (
    ArchiveGraph,
    check_any_tenant_holds,
    mentions_column,
    reference_columns,
    tenant_column_name,
)
from redrive.sweeps.archives.tenant_kinds import TenantSchema, fits_type
from redrive.sweeps.catalog.archived_references import has_archived_referrer, read_archive
from redrive.sweeps.catalog.graph import Node, Owner, Protection, TableLink
from redrive.sweeps.catalog.joins import Test, join_condition
from redrive.sweeps.catalog.references import SchemaCatalog
from redrive.sweeps.database.archive_tables import ARCHIVE, ARCHIVE_PART
from redrive.sweeps.database.columns import TEXT, any_row, evaluate_on_row, is_blank, read, split_name, without_length
from redrive.sweeps.database.guard import NarrowedGuard, hold_version, share_guard, widen_guard, widened
from redrive.sweeps.database.identifiers import referred_keys
from redrive.sweeps.database.tables import ROWS_PER_FETCH
from redrive.sweeps.policies.policy import AfterDelete, Holds, RowHold
from redrive.sweeps.policies.scope import NO_TENANT, Scope
from redrive.sweeps.selection.locks import acquire_locks
from redrive.sweeps.selection.rows import Rows

_CONVERSION_ERRORS: Final = ("22", "23", "42704")
"""The SQLSTATE prefixes of a value that a type or a domain rejects, and of a dropped type."""


class _Relation(NamedTuple):
    """A part's rows, with the name, columns and types of a node's table."""

    part: StoredPart
    node: Node
    rows: FromClause
    archived_names: dict[str, str]
    """The archived name of each of the table's columns, where it is known."""
    unreadable: set[str]
    """The columns that are NULL in ``rows``, because their present type rejects some of the archived values."""


class ExpiringBatch:
    """One archived batch within one transaction. ``header`` is its row in ``ARCHIVE``."""

    def __init__(self, db: Connection, header: sa.Row[Any], stored: StoredBatch, resolved: ArchiveGraph) -> None:
        self._db, self.header, self.stored, self._resolved = db, header, stored, resolved
        self._graph, self._conditions = resolved.rows.graph, resolved.rows.conditions
        self._parameters = self._parameters_for(header.tenant)
        self._linked_tenants: list[str] = header.linked_tenants or []
        is_tenant_certain = resolved.declared.permanent_tenants and header.linked_tenants is not None
        self._has_any_tenant = self._graph.tenant is not None and not is_tenant_certain
        """Whether the rows may belong to any tenant by now, so that every tenant's holds apply."""
        self._relations = [
            self._relation(part, node, renames)
            for part, nodes in zip(stored.parts, resolved.nodes, strict=True)
            for node in nodes
            for renames in self._possible_renames(part, node)
        ]

    def _parameters_for(self, tenant: str) -> dict[str, Any]:
        """Return the parameters that evaluate one tenant's holds, or every tenant's if its key is unusable."""
        parameters, value = self._resolved.rows.parameters(Scope(tenant, 0)), self._conditions.tenant
        is_usable = tenant != NO_TENANT and (isinstance(value.type, sa.String) or self._converts(value, parameters))
        return parameters if is_usable else parameters | {"1tenant": None}

    def _possible_renames(self, part: StoredPart, node: Node) -> Iterator[dict[str, str]]:
        """Yield each way in which the relevant columns may have been renamed. A record stays if any protects it."""
        columns, archive = reference_columns(self._graph, node), self._resolved.archives.get(node.table)
        for names in part.layout.possible_names(columns, archive.columns if archive else {}):
            yield {column: name for column, name in zip(columns, names, strict=True) if column != name}

    def _relation(self, part: StoredPart, node: Node, renames: dict[str, str]) -> _Relation:
        layout, table, key = part.layout, self._graph.table(node.table), self._resolved.keys.get(node.table, ())
        names = {name: name for name in layout.columns if name in table.c} | renames
        if not layout.link and len(key) == len(layout.record):  # the swept table's key may have been renamed
            for name, position in zip(key, layout.record, strict=True):
                if name not in names and layout.columns[position] not in table.c:
                    names[name] = layout.columns[position]
        part = replace(part, current_table=node.table)
        unreadable = {
            name
            for name in self._retyped_columns(part, node, names)
            if not self._converts(part_relation(self._db, part, self._graph.table(node.table, [name]), names).c[name])
        }
        rows = part_relation(self._db, part, table, names, unreadable)
        return _Relation(part, node, rows.alias(_alias_name(node)), names, unreadable)

    def _retyped_columns(self, part: StoredPart, node: Node, names: dict[str, str]) -> Iterator[str]:
        """Yield the columns whose type may reject archived values. An enum may have lost labels, or been dropped."""
        archive, archived_types = self._resolved.archives.get(node.table), layout_types(part.layout)
        live = archive.columns if archive else {}
        relevant = reference_columns(self._graph, node) if live else names
        for name, archived_name in names.items():
            is_enum = name in relevant and isinstance(self._graph.types[node.table][name], sa.Enum)
            if is_enum or (name in live and live[name].type != archived_types[archived_name]):
                yield name

    def _converts(self, value: ColumnElement[Any], parameters: dict[str, Any] | None = None) -> bool:
        """Return whether the casts in an expression succeed for all its rows. SQLite accepts every value."""
        if not self._graph.is_postgres:
            return True
        try:
            with self._db.begin_nested():
                self._db.execute(sa.select(sa.func.count(value)), parameters or self._parameters)
        except sa.exc.DBAPIError as exc:
            if not (getattr(exc.orig, "sqlstate", None) or "").startswith(_CONVERSION_ERRORS):
                raise
            return False
        return True

    def _records(self, relation: _Relation, test: Test, parameters: dict[str, Any]) -> set[RecordKey]:
        """Return the records of the rows that satisfy ``test``."""
        query = sa.select(relation.rows.c[ROW_NUMBER]).where(test).execution_options(yield_per=ROWS_PER_FETCH)
        return {self.stored.record_of(relation.part, number) for number in self._db.scalars(query, parameters)}

    def _values(self, relation: _Relation, columns: Sequence[str]) -> Iterator[tuple[RecordKey, tuple[Any, ...]]]:
        """Yield each row's record with each spelling of its values in some columns, unless one of them is NULL."""
        if set(columns) <= set(relation.archived_names):
            names, types = [relation.archived_names[name] for name in columns], self._graph.types[relation.node.table]
            for number, entry in read_entries(self._db, relation.part, names).items():
                for key in () if None in entry.key else referred_keys(types, columns, entry.key):
                    yield self.stored.record_of(relation.part, number), key

    # Legal holds

    @property
    def _guards(self) -> list[Holds]:
        """The required guards. None stays narrowed, because an owner's tenant may no longer be known."""
        guards = self._resolved.guards
        return list(dict.fromkeys(map(widened, guards))) if self._graph.is_postgres else guards

    def records_by_tenant(self) -> dict[str, set[RecordKey]]:
        """Return the records under each key of their tenant, and under each tenant that their ``via`` leads to."""
        by_tenant = defaultdict(
            set, {key: set(self.stored.records) for key in (self.header.tenant, *self._linked_tenants)}
        )
        path = self._graph.tenant
        for relation in self._relations if path and path.links else ():
            if relation.node is self._graph.root:
                query = sa.select(relation.rows.c[ROW_NUMBER], read(self._conditions.tenant_of(relation.rows, path)))
                for number, tenant in self._db.execute(query, self._parameters):
                    if tenant is not None:
                        by_tenant[str(tenant)].add(self.stored.record_of(relation.part, number))
        return by_tenant

    def lock_holds(self) -> None:
        """Wait for uncommitted holds on the batch's rows and on their live owners, and block new ones until commit."""
        keys = [self.header.tenant, *self._linked_tenants]
        for tenant in keys:
            share_guard(self._db, self.header.sweep, tenant)
        if self._graph.is_postgres:
            if any(self._has_any_tenant or isinstance(guard, NarrowedGuard) for guard in self._guards):
                widen_guard(self._db)
            for relation in self._relations:
                self._lock_owners(relation, self._parameters)
                for tenant in keys if self._linked_tenants else ():
                    self._lock_owners(self._with_tenant_parameter(relation), self._parameters_for(tenant))
        for tenant in sorted(self.records_by_tenant().keys() - keys):
            share_guard(self._db, self.header.sweep, tenant)

    def _lock_owners(self, relation: _Relation, parameters: dict[str, Any]) -> None:
        if relation.node.can_be_held:
            for lock in self._resolved.rows.row_locks.for_ancestors(relation.node, relation.rows, sa.true()):
                acquire_locks(self._db, lock, parameters)

    def held_records(self) -> set[RecordKey]:
        """Return the records with a row that its own tenant's holds protect, directly or through a live owner."""
        for guard in self._guards:
            hold_version(self._db, guard, self.header.tenant)  # raises an error if the guard is not installed
        held, by_tenant = set[RecordKey](), self.records_by_tenant()
        for relation in self._relations:
            self._check_conditions(relation)
            held.update(*(self._records(relation, test, self._parameters) for test in self._hold_tests(relation)))
            moved = self._with_tenant_parameter(relation) if self._linked_tenants else relation
            for tenant, records in by_tenant.items() if len(by_tenant) > 1 else ():
                parameters = self._parameters_for(tenant)
                rows = moved if tenant == self.header.tenant else _with_owners_of_any_tenant(moved)
                tests = [*self._hold_tests(rows), *self._tenant_row_tests(moved)]
                held.update(*(records & self._records(moved, test, parameters) for test in tests))
        return held

    def held_by_any_tenant(self) -> set[RecordKey]:
        """Return the records that would be held if they had moved to another tenant, unless the policy excludes it."""
        held, parameters = set[RecordKey](), self._parameters | {"1tenant": None}
        for relation in self._relations if self._has_any_tenant else ():
            check_any_tenant_holds(self._resolved.declared, [relation.node])
            held.update(*(self._records(relation, test, parameters) for test in self._any_tenant_tests(relation)))
        for relation in self._relations if self._graph.tenant is None else ():
            held.update(*(self._records(relation, test, parameters) for test in self._merged_owner_tests(relation)))
        return held

    def _tenant_row_tests(self, relation: _Relation) -> Iterator[Test]:
        """Yield the tests for holds on the tenant's own row, which an archived ``via`` misses after a merger."""
        if self._linked_tenants and self._graph.tenant and self._graph.tenant.links:
            for owner in filter(self._graph.is_whole_tenant, relation.node.owners):
                yield from (self._conditions.any_owner_held(owner, source) for source in owner.protections)

    def _any_tenant_tests(self, relation: _Relation) -> Iterator[Test]:
        """Yield the hold tests for rows of an unknown tenant. The tenant parameter must be NULL."""
        node, column = relation.node, tenant_column_name(self._resolved.declared, relation.node)
        protections = [replace(protection, tenant=None) for protection in node.protections]
        unknown = relation.unreadable | ({column} if column else set())
        relation = relation._replace(node=replace(node, protections=protections), unreadable=unknown)
        yield from self._hold_tests(_with_owners_of_any_tenant(relation))
        for owner in filter(self._graph.is_whole_tenant, node.owners):
            rows = self._graph.table(owner.table).alias()
            flags = (protection for protection in owner.protections if isinstance(protection.holds, RowHold))
            yield from (any_row(rows, self._conditions.is_held(owner, flag, rows)) for flag in flags)

    def _hold_tests(self, relation: _Relation) -> Iterator[Test]:
        columns, archived = set(relation.rows.c.keys()), set(relation.part.layout.columns)
        maybe_renamed = columns - archived if archived - columns else set()
        yield from self._conditions.archived_row_tests(
            relation.node, relation.rows, maybe_renamed | relation.unreadable
        )
        yield from self._unknown_owner_tests(relation)
        yield from self._lost_owner_tests(relation)

    def _with_tenant_parameter(self, relation: _Relation) -> _Relation:
        """Return the rows as if their tenant column had been updated, which flags and ``where`` holds may read."""
        name = tenant_column_name(self._resolved.declared, relation.node)
        columns = dict[str, Any](relation.rows.c.items())
        if name is not None and name in columns:
            value, column_type = self._conditions.tenant, self._graph.types[relation.node.table][name]
            if self._graph.is_postgres:
                value = sa.cast(sa.cast(value, TEXT), without_length(column_type))
            elif isinstance(column_type, sa.Integer):  # the parameter is text, which equals no number
                value = sa.cast(value, sa.Integer)
            columns[name] = value.label(name)
        return relation._replace(rows=sa.select(*columns.values()).subquery(_alias_name(relation.node)))

    def _check_conditions(self, relation: _Relation) -> None:
        """Raise :class:`ConfigError` if the ``where`` of a hold source or of an owner reads an unreadable column."""
        node = relation.node
        conditions = [
            protection.holds.where for protection in node.protections if isinstance(protection.holds, RowHold)
        ]
        conditions += [link.where for owner in node.owners for link in owner.path[0].links]
        for name in sorted(relation.unreadable):
            if mentions_column(conditions, name):
                raise ConfigError(
                    f"the archived values of {node.table}.{name} do not fit its present type, so the conditions of"
                    " the legal holds that read it cannot be evaluated",
                    param="holds",
                    hint="restore the records with a type that accepts them; to end those holds, edit the condition"
                    f" and run: redrive sweep install --forget {shlex.quote(self.header.policy)}",
                )

    def _unknown_owner_tests(self, relation: _Relation) -> Iterator[Test]:
        """Yield a test for any hold on an owner's table, if an unreadable reference could lead to any of its rows."""
        for owner in relation.node.owners:
            if any(relation.unreadable.intersection(link.columns) for link in owner.path[0].links):
                yield from self._any_hold_tests(owner)

    def _any_hold_tests(self, owner: Owner) -> Iterator[Test]:
        """Yield a test for each source of an owner's table: whether it has an open hold, whichever row that names."""
        for protection in owner.protections:
            rows, source = self._graph.table(owner.table).alias(), protection.holds
            if isinstance(source, RowHold):
                yield any_row(rows, self._conditions.is_held(owner, protection, rows))
                continue
            may_be_other_tenant = protection.tenant and not protection.same_tenant
            source = replace(source, object=None, tenant=None if may_be_other_tenant else source.tenant)
            yield self._conditions.is_held(owner, Protection(source, (), protection.unit, None), rows)

    def _lost_owner_tests(self, relation: _Relation) -> Iterator[Test]:
        """Yield tests for the holds that may have reached a row through a parent which was deleted."""
        for owner in relation.node.owners if relation.part.layout.deleted else ():
            for link in owner.path[0].links:
                # A deleted parent's flag ends with it, and holds on its key are matched by the reference itself.
                is_parent = len(owner.path) == 1 and not owner.path[0].recursive
                for source in owner.protections:
                    if not is_parent or (isinstance(source.holds, Holds) and not source.is_matched_by(link)):
                        yield self._if_parent_is_lost(relation, link, self._conditions.any_owner_held(owner, source))

    def _merged_owner_tests(self, relation: _Relation) -> Iterator[Test]:
        """Yield tests for any hold on a deleted parent's table. It may be a tenant that was merged into another."""
        for owner in relation.node.owners if relation.part.layout.deleted else ():
            for link, hold in product(owner.path[0].links, self._any_hold_tests(owner)):
                yield self._if_parent_is_lost(relation, link, hold)

    def _if_parent_is_lost(self, relation: _Relation, link: TableLink, hold: Test) -> Test:
        """Test whether ``hold`` is true, and the row to which ``link`` refers is neither live nor archived."""
        graph, row = self._graph, relation.rows
        parent, key = graph.table(link.parent).alias(), {name: row.c[own] for own, name in link.pairs}
        is_lost = sa.and_(
            evaluate_on_row(graph.link_where(link, "OR"), row),
            *(~is_blank(value) for value in key.values()),
            ~any_row(parent, join_condition(link, row, parent)),
        )
        archive = self._resolved.archives[link.parent]
        is_archived = archive.any_row(graph.table(link.parent, key), key, may_be_renamed=False)
        return sa.case((sa.and_(hold, is_lost), ~is_archived), else_=sa.false())

    def archived_owners(self) -> list[tuple[RecordKey, RowLocation]]:
        """Pair each record with the rows that pass holds on to it, and that were archived with it or after it."""
        index, owners = ArchiveIndex(self._resolved.archives), []
        for relation in self._relations:
            for link in {link for owner in relation.node.owners for link in owner.path[0].links}:
                references, records = list(self._values(relation, link.columns)), defaultdict(set)
                for record, values in references:
                    records[text_key(values)].add(record)
                keys = [*{key for _, key in references}]
                names = self._resolved.archives[link.parent].possible_names(list(link.referred))
                for owner in (row for columns in names for row in index.locate(self._db, link.parent, columns, keys)):
                    for record in records[owner.key] if owner.batch.number >= self.header.number else ():
                        owners.append((record, owner))
        return owners

    # References

    def needed_by_earlier_batches(self, *conditions: Test) -> set[RecordKey]:
        """Return the records that a row of an earlier batch refers to. A later row can only refer to a reused key."""
        needed: set[RecordKey] = set()
        is_earlier = _is_in_batch(sa.and_(ARCHIVE.c.number < self.header.number, *conditions))
        for relation in self._relations:
            for link in relation.node.incoming:
                archive = self._resolved.archives[link.table]
                needed |= self._records(
                    relation,
                    has_archived_referrer(self._graph, archive, link, relation.rows, is_earlier),
                    self._parameters,
                )
        return needed

    def internal_references(self) -> dict[RecordKey, set[RecordKey]]:
        """Return for each record the records of this batch that it refers to."""
        targets = defaultdict(set)
        for relation in self._relations:
            for link in relation.node.incoming:
                for referrer in self._relations:
                    if referrer.node.table == link.table and referrer.part.layout.deleted:
                        by_key = {text_key(key): record for record, key in self._values(relation, link.referred)}
                        for record, key in self._values(referrer, link.columns):
                            if text_key(key) in by_key:
                                targets[record].add(by_key[text_key(key)])
        return targets

    # Jobs

    def reuse_lookups(self, part: StoredPart, job: AfterDelete) -> list[ReuseLookup]:
        """Return the lookups for a part's jobs, on each path by which its rows may have been deleted."""
        lookups: list[ReuseLookup] = []
        for relation in self._relations:
            if relation.part.id == part.id and (planner := self._resolved.planners.get(relation.node.table)):
                lookups += planner.plan_archived(job, part.layout.link, relation.archived_names)
        return list(dict.fromkeys(lookups))

    def has_former_tenant(self, part: StoredPart, rows: Part, job: AfterDelete) -> bool:
        """Return whether a job would receive, from some of a part's ``rows``, a key that their tenant no longer has."""
        table = part.current_table or part.layout.table
        return any(
            str(value) in self._linked_tenants
            for name in (job.columns if self._linked_tenants else ())
            if self._tenant_schema.has_tenants_of(self.header.policy, (table, name))
            for (value,) in rows.values([name])
        )

    @cached_property
    def _tenant_schema(self) -> TenantSchema:
        return TenantSchema.read(self._db, [self._resolved.declared])


def has_moved_records(db: Connection, rows: Rows, notations: Sequence[str]) -> bool:
    """Return whether another tenant's archived row has a ``via`` that now leads to the tenant with these names."""
    graph, catalog = rows.graph, SchemaCatalog(db)
    if graph.tenant is None or not catalog.has_table(ARCHIVE.name):
        return False
    link, path = graph.tenant.links[0], replace(graph.tenant, links=graph.tenant.links[1:])
    parent, archive = graph.table(link.parent).alias(), read_archive(catalog, link.table)
    is_other = _is_in_batch(sa.and_(ARCHIVE.c.policy == rows.policy.name, ARCHIVE.c.tenant.not_in(notations)))
    is_own = rows.conditions.tenant_of(parent, path) == rows.conditions.tenant
    query = sa.select(any_row(parent, is_own, has_archived_referrer(graph, archive, link, parent, is_other)))
    names = {name for name in notations if fits_type(name, rows.conditions.tenant.type)}
    if isinstance(rows.conditions.tenant.type, sa.Uuid):  # PostgreSQL rejects some notations
        names = {str(UUID(name)) for name in names}
    return any(db.scalar(query, rows.parameters(Scope(name, 0))) for name in names)


def _alias_name(node: Node) -> quoted_name:
    """Return the name by which the SQL of a policy refers to a node's table."""
    return quoted_name(split_name(node.table)[1], True)


def _is_in_batch(test: Test) -> Callable[[FromClause], Test]:
    """Return a test of whether an archived row's batch satisfies ``test``."""
    batches = sa.exists().where(ARCHIVE.c.id == ARCHIVE_PART.c.archive, test).correlate_except(ARCHIVE, ARCHIVE_PART)
    return lambda row: batches.where(ARCHIVE_PART.c.id == row.c[PART_ID])


def _with_owners_of_any_tenant(relation: _Relation) -> _Relation:
    """Return the rows without the rule that another tenant's owner counts as held.

    The rule applies to the batch's own tenant. Under any other key, it would keep each row that has an owner forever.
    """

    def without_rule(protection: Protection) -> Protection:
        return replace(protection, tenant=None, same_tenant=None) if protection.same_tenant else protection

    owners = [replace(owner, protections=tuple(map(without_rule, owner.protections))) for owner in relation.node.owners]
    return relation._replace(node=replace(relation.node, owners=owners))
