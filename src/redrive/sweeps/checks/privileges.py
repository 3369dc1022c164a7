"""The PostgreSQL privileges that a policy needs, and the GRANT statements for those that are missing."""

import json
from collections.abc import Iterable, Iterator
from dataclasses import replace
from typing import NamedTuple

from sqlalchemy import Connection

from redrive.sweeps.catalog.graph import Graph
from redrive.sweeps.checks.hold_check import Problem, consequence
from redrive.sweeps.database import archive_tables
from redrive.sweeps.database.columns import split_name
from redrive.sweeps.database.tables import HOLD_CHANGE, PARTITION, RECEIPT, SWEEP, statement
from redrive.sweeps.policies.policy import Child, Holds, RetentionPolicy, as_tuple


class RequiredPrivilege(NamedTuple):
    """A privilege on a table. If ``columns`` is empty, a grant on any column is enough."""

    table: str
    privilege: str
    purpose: str
    columns: tuple[str, ...] = ()


def find_missing_privileges(db: Connection, needs: Iterable[RequiredPrivilege]) -> list[Problem]:
    """Return one problem for each missing privilege, with its GRANT statement as the hint."""
    if db.dialect.name != "postgresql":
        return []
    records = []
    for number, need in enumerate(dict.fromkeys(needs)):
        schema, table = split_name(need.table)
        records.append({**need._asdict(), "number": number, "schema_name": schema, "table_name": table})
    problems: dict[str, Problem] = {}
    for privilege, role, purpose in db.execute(statement("missing_grants"), {"needs": json.dumps(records)}):
        message = f"role {role} needs {privilege} to {purpose}"
        problems.setdefault(privilege, (True, message, f"GRANT {privilege} TO {role}"))
    return list(problems.values())


def inspection_privileges(owner: RetentionPolicy | Child) -> Iterator[RequiredPrivilege]:
    """Yield the SELECT privileges needed to inspect a policy's table, its legal hold tables and its child tables."""
    yield RequiredPrivilege(owner.table, "SELECT", "find expired rows")
    for holds in owner.holds if isinstance(owner, Child) else owner.all_holds:
        if isinstance(holds, Holds):
            yield RequiredPrivilege(holds.table, "SELECT", "read legal holds")
    for child in (*owner.children, *owner.set_null):
        yield from inspection_privileges(child)


def count_privileges(graph: Graph) -> Iterator[RequiredPrivilege]:
    """Yield the privileges needed to count a policy's rows."""
    policy = graph.policy
    for node in graph.affected_nodes:
        columns = node.path[-1].columns if node.path else (*graph.key, *policy.age_columns)
        yield RequiredPrivilege(node.table, "SELECT", "find expired rows", columns)
        yield from (
            RequiredPrivilege(reference.link.table, "SELECT", "find references", reference.link.columns)
            for reference in node.references
        )
        for path in graph.tenant_paths(node):
            yield from (
                RequiredPrivilege(link.parent, "SELECT", "look up tenants", link.referred) for link in path.links
            )
    yield from (
        RequiredPrivilege(link.parent, "SELECT", "find inherited holds", link.referred) for link in graph.owner_links
    )
    if policy.tenants is not None:
        yield RequiredPrivilege(policy.tenants.table, "SELECT", "look up tenants", (policy.tenants.column,))
    yield from (RequiredPrivilege(guard.table, "SELECT", "find protected rows") for guard in graph.guards)


def sweep_privileges(graph: Graph) -> Iterator[RequiredPrivilege]:
    """Yield the privileges needed to run a sweep. Those that a custom function needs are unknown."""
    policy = graph.policy
    yield from count_privileges(graph)
    if not policy.deletes:
        columns = (*dict(policy.anonymise), *as_tuple(policy.soft_delete))
        yield RequiredPrivilege(policy.table, "UPDATE", "change expired rows", columns)
    elif policy.function is None:
        yield RequiredPrivilege(policy.table, "DELETE", "delete expired rows")
    if policy.function is None:
        yield from (RequiredPrivilege(node.table, "DELETE", "delete child rows") for node in graph.deletion_order)
    for link in graph.nullified:
        if link.cleared:
            yield RequiredPrivilege(link.table, "SELECT", "clear references", link.columns)
            yield RequiredPrivilege(link.table, "UPDATE", "clear references", link.cleared)
    yield from _lock_privileges(graph)
    yield from _record_privileges(graph)


def recommended_grants(db: Connection, graph: Graph) -> Iterator[Problem]:
    """Recommend the grants with which a batch locks its rows before it repeats subqueries. Sweeps run without them."""
    if graph.lacks_lock_privileges:
        missing = find_missing_privileges(db, _lock_privileges(replace(graph, lacks_lock_privileges=False)))
        effect = (
            "each batch uses a second connection to test where again"
            if graph.policy.function is None
            else "where is not tested again if the policy's function waits for a referring row"
        )
        yield consequence(
            f"this role cannot lock every row that a batch changes, so {effect}",
            "; ".join(str(grant) for _, _, grant in missing) or "sweep as a role that bypasses row-level security",
        )


def _lock_privileges(graph: Graph) -> Iterator[RequiredPrivilege]:
    yield from (RequiredPrivilege(table, "UPDATE", "lock rows") for table in graph.locked_tables())
    for link in (node.path[-1] for node in graph.awaited_nodes):
        yield RequiredPrivilege(link.table, "SELECT", "lock rows", link.columns)
        yield RequiredPrivilege(link.parent, "SELECT", "lock rows", link.referred)


def _record_privileges(graph: Graph) -> Iterator[RequiredPrivilege]:
    """Yield the privileges that a sweep needs on redrive's own tables."""
    policy = graph.policy
    for table in (SWEEP, PARTITION):
        yield from (
            RequiredPrivilege(table.name, privilege, "record progress") for privilege in ("SELECT", "INSERT", "UPDATE")
        )
    yield from (
        RequiredPrivilege(RECEIPT.name, privilege, "write and verify receipts") for privilege in ("SELECT", "INSERT")
    )
    if policy.history_us is not None:
        yield from (RequiredPrivilege(table.name, "DELETE", "delete history") for table in (SWEEP, PARTITION, RECEIPT))
    if graph.guards:
        yield RequiredPrivilege(HOLD_CHANGE.name, "SELECT", "read hold versions")
    for table in archive_tables.tables_for(policy):
        for privilege in ("SELECT", "INSERT", "UPDATE", "DELETE"):
            yield RequiredPrivilege(table.name, privilege, "store archived rows and pending jobs")
