"""Check that a schema supports a policy's ``archive`` and ``after_delete``."""

import json
from collections.abc import Iterable, Iterator
from typing import Final

import sqlalchemy as sa
from sqlalchemy import Connection

from redrive.errors import ConfigError
from redrive.sweeps.archive_storage.archive_store import check_tables
from redrive.sweeps.archives.archive import resolve_jobs, reuse_lookups, row_key_of
from redrive.sweeps.archives.archive_access import find_access_problems
from redrive.sweeps.archives.archive_graphs import check_any_tenant_holds
from redrive.sweeps.archives.reuse_lookups import CONTAINER_TYPES
from redrive.sweeps.catalog.graph import Graph
from redrive.sweeps.catalog.references import SchemaCatalog
from redrive.sweeps.catalog.schema import read_schema
from redrive.sweeps.catalog.triggers import CHOICE_HINT
from redrive.sweeps.checks.check import PolicyFinding, run_if_permitted
from redrive.sweeps.checks.hold_check import Problem
from redrive.sweeps.checks.privileges import RequiredPrivilege, find_missing_privileges
from redrive.sweeps.database.archive_tables import ARCHIVE, tables_for
from redrive.sweeps.database.columns import TEXT
from redrive.sweeps.database.tables import missing_columns
from redrive.sweeps.policies.naming import STORAGE, matching_names
from redrive.sweeps.policies.policy import AfterDelete, RetentionPolicy
from redrive.sweeps.policies.scope import PERMANENT_TENANTS_HINT
from redrive.sweeps.restores.restore_rehearsal import restore_privileges, restore_triggers
from redrive.sweeps.selection.rows import Rows

_SMALL_TABLE_ROWS: Final = 10_000
_MAX_REPEATED_SHARE: Final = 0.01
_DESCRIPTIVE_TYPES: Final = (sa.Boolean, sa.Enum, sa.Date, sa.DateTime, sa.Time)
_DESCRIPTIVE_NAMES: Final = (
    r"(account|org|organi[sz]ation|owner|project|team|tenant|user|workspace)_id",
    STORAGE,
    r"(.*_)?((mime)?type|mime|kind|status|extension|size|bytes|width|height)",
)


def check_archive(db: Connection, policy: RetentionPolicy) -> list[PolicyFinding]:
    """Return the problems of a policy's ``archive`` or ``after_delete``, once it has passed the other checks."""
    if not tables_for(policy):
        return []
    graph, catalog = read_schema(db, policy), SchemaCatalog(db)
    try:
        check_tables(db)
        jobs = resolve_jobs(catalog, graph)
        for link in graph.nullified if policy.archive_us is not None else ():
            row_key_of(catalog, link)
    except ConfigError as exc:
        return [PolicyFinding(policy.name, True, exc.message, exc.hint)]
    problems = find_missing_privileges(db, _required_privileges(graph, jobs))
    problems += find_access_problems(db, graph)
    rows = Rows(policy, graph)
    if policy.archive_us is not None:
        problems += run_if_permitted(_restore_warnings, catalog, rows)
        problems += _tenant_warnings(rows)
        problems += run_if_permitted(_lost_parent_warnings, catalog, rows)
    problems += run_if_permitted(_undeclared_reuse, catalog, rows)
    problems += run_if_permitted(_reuse_warnings, catalog, rows)
    problems += run_if_permitted(_missing_job_warnings, catalog, rows)
    return [PolicyFinding(policy.name, *problem) for problem in problems]


def _tenant_warnings(rows: Rows) -> Iterator[Problem]:
    """Ask whether the tenant keys of a policy with legal holds are permanent."""
    policy = rows.policy
    if policy.tenant is None or policy.permanent_tenants:
        return
    try:
        check_any_tenant_holds(policy, rows.graph.nodes)
    except ConfigError as exc:
        yield False, exc.message, exc.hint
        return
    if policy.permanent_tenants is None and rows.conditions.by_source:
        message = "every tenant's holds and pauses keep all archived rows, because the rows may have changed tenant"
        yield False, message, f"{PERMANENT_TENANTS_HINT}; otherwise set it to false"


def _lost_parent_warnings(catalog: SchemaCatalog, rows: Rows) -> Iterator[Problem]:
    """Report the records of a policy without tenants that any hold keeps, which may never end."""
    kept = sa.select(sa.func.sum(ARCHIVE.c.held_by_other_tenants))
    kept = kept.where(ARCHIVE.c.policy == rows.policy.name, ARCHIVE.c.held > 0)
    if rows.policy.tenant is None and not missing_columns(catalog.db, [ARCHIVE]) and (count := catalog.db.scalar(kept)):
        message = f"archived records whose parent was deleted, which any hold on the parent's table keeps: {count:,}"
        yield False, message, "the parent may have been merged into a held one; if it is the tenant, name it in tenant"


def _undeclared_reuse(catalog: SchemaCatalog, rows: Rows) -> Iterator[Problem]:
    """Ask for ``check_reuse`` if a compared column looks like one that unrelated rows share, such as a bucket.

    Comparing it would withhold nearly every job, and ignoring it could remove a file that is in use.
    """
    graph, path = rows.graph, rows.graph.tenant
    tenant_columns = (path.links[0].columns if path.links else [path.column]) if path else ()
    for job in (job for job in resolve_jobs(catalog, graph) if job.check_reuse is True):
        table = job.table or graph.root.table
        compared = [lookup.columns[0] for lookup in reuse_lookups(catalog, graph, job)]
        if any(isinstance(graph.types[table][name], CONTAINER_TYPES) for name in compared):
            continue  # _reuse_warnings asks for check_reuse, and explains when it is safe to name such a column
        common = {name for key in catalog.of(table) for name in key.columns}
        common.update(name for link in graph.owner_links if link.table == table for name in link.columns)
        common.update(name for name in compared if isinstance(graph.types[table][name], _DESCRIPTIVE_TYPES))
        common.update(matching_names(compared, *_DESCRIPTIVE_NAMES), tenant_columns)
        doubtful = [name for name in compared if name in common]
        if doubtful and not (job.skip_if_in_use and doubtful == compared):
            others, names = [name for name in job.columns if name not in doubtful], ", ".join(doubtful)
            message = f"the after_delete job {job.handler} does not declare whether {table}({names}) identifies a file"
            hint = (
                f"if the job removes nothing that is named by {names} alone, add check_reuse = "
                f"{json.dumps(others or False)} to it; otherwise add check_reuse = {json.dumps(job.columns)}"
            )
            yield True, message, hint


def _reuse_warnings(catalog: SchemaCatalog, rows: Rows) -> Iterator[Problem]:
    """Report the columns that the reuse check cannot compare, that would withhold many jobs, or that need a scan."""
    graph = rows.graph
    chosen = {
        name for job in graph.policy.after_delete if job.check_reuse is not True for name in job.check_reuse or ()
    }
    shared = {name for job in graph.policy.after_delete if job.skip_if_in_use for name in job.columns}
    lookups = (lookup for job in resolve_jobs(catalog, graph) for lookup in reuse_lookups(catalog, graph, job))
    for lookup in dict.fromkeys(lookups):
        (column,) = graph.table(lookup.table, lookup.columns).c
        value = sa.func.nullif(sa.cast(column, TEXT), "").label("value")
        sample = sa.select(value).limit(_SMALL_TABLE_ROWS + 1).subquery().c.value
        counts = sa.select(sa.func.count(), sa.func.count(sample) - sa.func.count(sample.distinct()))
        row_count, repeat_count = catalog.db.execute(counts).one()
        if column.name not in chosen and isinstance(graph.types[lookup.table][column.name], CONTAINER_TYPES):
            message = f"{lookup} is an array or JSON, so an after_delete job could remove a file that another row lists"
            hint = (
                "set the job's check_reuse to the columns that identify its files; "
                "include this one only if rows never share an element, because it is compared as a whole"
            )
            yield True, message, hint
        elif column.name not in chosen | shared and repeat_count > row_count * _MAX_REPEATED_SHARE:
            message = (
                f"{lookup} repeats another row's value in {repeat_count:,} of {row_count:,} sampled rows; "
                "an after_delete job is withheld if another row still has its value"
            )
            hint = (
                "if rows share files, add skip_if_in_use = true to the job; "
                "otherwise set its check_reuse to the columns that identify the files that it removes"
            )
            yield False, message, hint
        elif row_count > _SMALL_TABLE_ROWS and not catalog.has_index(lookup.table, lookup.columns):
            message = f"checking after_delete jobs for reused values may scan {lookup}, which has no index"
            yield (
                False,
                message,
                f"create an index on {lookup}, or list only the other columns in the job's check_reuse",
            )


def _missing_job_warnings(catalog: SchemaCatalog, rows: Rows) -> Iterator[Problem]:
    """Report the records that were archived before the policy had one of its jobs."""
    stored_jobs = sa.cast(ARCHIVE.c.after_delete, TEXT)
    query = sa.select(stored_jobs, sa.func.sum(ARCHIVE.c.records), sa.func.min(ARCHIVE.c.sweep)).group_by(stored_jobs)
    query = query.where(ARCHIVE.c.policy == rows.policy.name, ARCHIVE.c.due_at.is_not(None))
    jobs = {(job.handler, job.table) for job in resolve_jobs(catalog, rows.graph)}
    for stored, count, sweep in catalog.db.execute(query).all() if jobs and catalog.has_table(ARCHIVE.name) else ():
        missing = jobs - {(job["handler"], job["table"]) for job in json.loads(stored or "[]")}
        if names := ", ".join(f"{handler} on {table}" for handler, table in sorted(missing)):
            message = f"{count:,} records were archived before after_delete had {names}, and expire without that job"
            hint = f"to run it yourself, export their sweeps before they expire, as in: redrive sweep export {sweep}"
            yield False, message, hint


def _restore_warnings(catalog: SchemaCatalog, rows: Rows) -> Iterator[Problem]:
    """Report the triggers and missing privileges that affect a restore. They do not prevent sweeps."""
    db, graph = catalog.db, rows.graph
    for trigger in restore_triggers(db, graph):
        yield False, f"a restore would fire {trigger}", f"when you restore, {CHOICE_HINT}"
    for _, message, grant in find_missing_privileges(db, restore_privileges(db, graph)):
        yield False, message, grant


def _required_privileges(graph: Graph, jobs: Iterable[AfterDelete]) -> Iterator[RequiredPrivilege]:
    """Yield the privileges on the application's tables that ``archive`` and ``after_delete`` add to a sweep's."""
    policy = graph.policy
    if policy.archive_us is not None:
        for node in graph.nodes:
            yield RequiredPrivilege(node.table, "SELECT", "archive rows", tuple(graph.types[node.table]))
        for link in graph.nullified:
            yield RequiredPrivilege(link.table, "SELECT", "archive references", link.columns)
            yield RequiredPrivilege(link.parent, "UPDATE", "lock rows")
    else:
        yield from (
            RequiredPrivilege(job.table or policy.table, "SELECT", "build after_delete jobs", job.columns)
            for job in jobs
        )
