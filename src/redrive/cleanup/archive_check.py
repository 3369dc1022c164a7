"""Check that a schema supports a policy's ``archive`` and ``after_delete``."""

from __future__ import annotations

from collections.abc import Iterator

from sqlalchemy import Connection

from redrive.cleanup.archive import row_key_of
from redrive.cleanup.archive_tables import tables_for
from redrive.cleanup.check import Finding
from redrive.cleanup.graph import Graph
from redrive.cleanup.policy import RetentionPolicy
from redrive.cleanup.privileges import Need, missing
from redrive.cleanup.references import Catalog
from redrive.cleanup.schema import read_schema
from redrive.errors import ConfigError


def findings(db: Connection, policy: RetentionPolicy) -> list[Finding]:
    """Return the problems that stop a policy's ``archive`` or ``after_delete``, once it has passed the other checks."""
    if not tables_for(policy):
        return []
    graph = read_schema(db, policy)
    try:
        _validate(db, graph)
    except ConfigError as exc:
        return [Finding(policy.name, True, exc.message, exc.hint)]
    return [Finding(policy.name, *problem) for problem in missing(db, _needs(graph))]


def _validate(db: Connection, graph: Graph) -> None:
    """Raise :class:`ConfigError` if the schema does not support the policy's ``archive`` or ``after_delete``."""
    policy = graph.policy
    if policy.archive_us is not None:
        catalog = Catalog(db)
        for link in graph.nullified:
            row_key_of(catalog, link)
    for name in policy.after_delete.columns if policy.after_delete else ():
        if name not in graph.types[graph.root.table]:
            what = f"after_delete names the column {name}, which {policy.table} does not have"
            raise ConfigError(what, param="after_delete", hint="correct after_delete.columns")


def _needs(graph: Graph) -> Iterator[Need]:
    """Yield the privileges on the application's tables that ``archive`` and ``after_delete`` add to a sweep's."""
    policy = graph.policy
    if policy.archive_us is not None:
        for node in graph.nodes:
            yield Need(node.table, "SELECT", "archive rows", tuple(graph.types[node.table]))
        for link in graph.nullified:
            yield Need(link.table, "SELECT", "archive references", link.columns)
            yield Need(link.parent, "UPDATE", "lock rows")
    elif policy.after_delete is not None:
        yield Need(policy.table, "SELECT", "build after_delete jobs", policy.after_delete.columns)
