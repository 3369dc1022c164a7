"""Plan the lookups that show whether the values of an ``after_delete`` job belong to another row again.

The deleting transaction only stores the plan. The relay runs it later without locks: see ``reuse_check.py``.
"""

from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass
from itertools import product
from typing import Final, Self

import sqlalchemy as sa

from redrive.sweeps.archive_storage.outbox import ReuseLookup
from redrive.sweeps.catalog.graph import Graph, TableLink
from redrive.sweeps.catalog.references import SchemaCatalog
from redrive.sweeps.database.columns import split_name
from redrive.sweeps.policies.policy import AfterDelete, RetentionPolicy

CONTAINER_TYPES: Final = (sa.ARRAY, sa.JSON)
"""The types whose values can list several files. A lookup compares only whole values."""


def select_lookups(lookups: Sequence[ReuseLookup], check_reuse: bool | tuple[str, ...]) -> list[ReuseLookup]:
    """Return the lookups that a job's ``check_reuse`` selects. By default, any column may identify a file."""
    return [lookup for lookup in lookups if check_reuse is True or set(lookup.fields) & set(check_reuse or ())]


def _jobs_in_schema(catalog: SchemaCatalog, policy: RetentionPolicy, table: str) -> Iterator[tuple[str, AfterDelete]]:
    """Yield every policy's jobs on tables in the schema of ``table``. Another schema may be another tenant's."""
    for source in (policy, *(peer for peer in policy.peers if peer.database == policy.database)):
        for job in source.after_delete:
            name = catalog.canonical_name(job.table or source.table)
            if split_name(name)[0] == split_name(table)[0] and catalog.has_columns(name, job.columns):
                yield name, job


@dataclass(frozen=True)
class ReusePlanner:
    """The roles of the columns of one table from which a policy deletes."""

    table: str
    key: tuple[str, ...]
    tenant: str | None
    text_columns: frozenset[str]
    parents: tuple[TableLink, ...]
    """The links to the rows with which this table's rows are deleted."""
    shared_columns: tuple[tuple[str, str], ...]
    """The tables and columns from which other jobs pass the same field to a handler of this table's jobs."""
    jobs: tuple[AfterDelete, ...]
    """The jobs that the policies have on this table now."""

    @classmethod
    def read(cls, catalog: SchemaCatalog, graph: Graph, table: str) -> Self:
        """Describe one of the graph's tables."""
        parents = tuple(node.path[-1] for node in graph.nodes if node.path and node.table == table)
        key = graph.policy.key_columns if table == graph.root.table else catalog.primary_key(table)
        tenant = graph.tenant.column if graph.tenant and not graph.tenant.links else None
        jobs = list(_jobs_in_schema(catalog, graph.policy, table))
        own_jobs = tuple(job for source, job in jobs if source == table)
        handlers = {job.handler for job in own_jobs}
        sources = ((catalog.whole_table(source), job) for source, job in jobs if job.handler in handlers)
        shared = ((source, name) for source, job in sources for name in job.columns)
        return cls(
            table=table,
            key=key,
            tenant=tenant,
            text_columns=frozenset(name for name, kind in graph.types[table].items() if isinstance(kind, sa.String)),
            parents=parents,
            shared_columns=tuple((source, name) for source, name in dict.fromkeys(shared) if source != table),
            jobs=own_jobs,
        )

    def plan(
        self, payload: Collection[str], link: Sequence[str] = (), archived_names: Mapping[str, str] | None = None
    ) -> list[ReuseLookup]:
        """Return the lookups for jobs with the fields ``payload``.

        ``link`` has the columns that refer to the rows' deleted parent. ``archived_names`` has the name that each of
        the table's present columns had at the deletion.
        """
        names = {name: name for name in payload} if archived_names is None else archived_names
        fields = {column: field for column, field in names.items() if field in payload}
        lookups = list(self._key_lookup(self.table, self.key, self.key, fields))
        covered = {column for lookup in lookups for column in lookup.columns}
        if len(self.key) > 1 and set(fields) != set(self.key):
            covered -= self.text_columns  # a path can name the same file under another tenant or version
        for parent in self.parents:
            if [names.get(column, column) for column in parent.columns] == list(link):
                for lookup in self._key_lookup(parent.parent, parent.referred, parent.columns, fields):
                    lookups.append(lookup)
                    covered.update(parent.columns)
        ignored = {*covered, self.tenant} if len(payload) > 1 else covered
        lookups += (ReuseLookup(self.table, (name,), (fields[name],), False) for name in fields if name not in ignored)
        compared = {field for name, field in fields.items() if name not in ignored}
        lookups += (
            ReuseLookup(table, (name,), (name,), False) for table, name in self.shared_columns if name in compared
        )
        return lookups

    def plan_archived(self, job: AfterDelete, link: Sequence[str], names: Mapping[str, str]) -> list[ReuseLookup]:
        """Return the lookups for a job that was stored with archived rows, whose columns may have changed since.

        Only ``renamed_columns`` declares which column has replaced a stored one. Otherwise the lookup of a vanished
        column keeps its former name, so that the check withholds the job.
        """
        present = [other for other in self.jobs if other.handler == job.handler]
        columns = {name for other in present for name in other.columns}
        added = sorted(columns.difference(job.columns))
        removed = [name for name in job.columns if name not in columns]
        renamed = {old: new for other in present for old, new in other.renamed_columns if old in job.columns}
        vanished = {name: name for name in job.columns if name not in names.values() and name not in renamed}
        lookups = self.plan(job.columns, link, {**vanished, **names})
        # While a column is being replaced, the values may be in either. Another lookup can only withhold a job.
        for old, new in dict.fromkeys([*renamed.items(), *product(removed, added)]):
            lookups += self.plan(job.columns, link, {**names, new: old})
        if not (added or removed):
            return lookups
        # The check finds a job's check_reuse by its columns, so it cannot apply the setting to these jobs.
        compared = {*removed}
        for other in present:
            compared.update(other.columns if other.check_reuse is True else other.check_reuse or ())
        is_checked = any(other.check_reuse for other in present)
        if is_checked and compared.isdisjoint(job.columns):  # the setting names only columns that these jobs lack
            return lookups
        return select_lookups(lookups, tuple(compared))

    def _key_lookup(
        self, table: str, key: tuple[str, ...], own_columns: tuple[str, ...], fields: Mapping[str, str]
    ) -> Iterator[ReuseLookup]:
        """Yield the lookup of a deleted row's key, if the payload and the job's tenant supply all of it."""
        if fields.keys() & own_columns and set(own_columns) <= {*fields, self.tenant}:
            yield ReuseLookup(table, key, tuple(map(fields.get, own_columns)), True)
