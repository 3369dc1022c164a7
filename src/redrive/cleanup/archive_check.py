"""Check that a schema supports a policy's ``archive`` and ``after_delete``."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from sqlalchemy import Connection

from redrive.cleanup.archive import resolve_jobs, row_key_of
from redrive.cleanup.archive_tables import tables_for
from redrive.cleanup.check import PolicyFinding
from redrive.cleanup.graph import Graph
from redrive.cleanup.policy import AfterDelete, RetentionPolicy
from redrive.cleanup.privileges import RequiredPrivilege, find_missing_privileges
from redrive.cleanup.references import SchemaCatalog
from redrive.cleanup.schema import read_schema
from redrive.errors import ConfigError


def check_archive(db: Connection, policy: RetentionPolicy) -> list[PolicyFinding]:
    """Return the problems that stop a policy's ``archive`` or ``after_delete``, once it has passed the other checks."""
    if not tables_for(policy):
        return []
    graph, catalog = read_schema(db, policy), SchemaCatalog(db)
    try:
        jobs = resolve_jobs(catalog, graph)
        for link in graph.nullified if policy.archive_us is not None else ():
            row_key_of(catalog, link)
    except ConfigError as exc:
        return [PolicyFinding(policy.name, True, exc.message, exc.hint)]
    return [
        PolicyFinding(policy.name, *problem)
        for problem in find_missing_privileges(db, _required_privileges(graph, jobs))
    ]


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
