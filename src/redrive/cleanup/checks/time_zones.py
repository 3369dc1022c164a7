"""Report the times whose zone a policy has to assume."""

from __future__ import annotations

import logging
from collections.abc import Iterator

import sqlalchemy as sa

from redrive.cleanup.catalog.graph import Graph
from redrive.cleanup.catalog.server_zones import UNKNOWN_ZONE
from redrive.cleanup.checks.hold_check import Problem, note
from redrive.cleanup.database.zones import HOST_ZONE, UTC_ONLY
from redrive.cleanup.legal_holds.hold_links import holders
from redrive.cleanup.policies.policy import Holds

_log = logging.getLogger("redrive.cleanup")


def zone_problems(graph: Graph) -> Iterator[Problem]:
    """Report each time without a declared zone: as a warning, or as a note if the server uses only UTC."""
    zones = [zone for zone in graph.server_zones if zone not in ("UTC", UNKNOWN_ZONE)]
    cause, reading = f"the database uses {', '.join(zones)}", f"in {' or '.join(graph.server_zones)}"
    if UNKNOWN_ZONE in graph.server_zones:
        cause, reading = "PGTZ or a connection or role setting hides the server's", "as up to 12 hours behind UTC"
    elif HOST_ZONE in graph.server_zones:
        cause = "this host is not in UTC"
    elif not graph.is_postgres:
        return
    for name in dict.fromkeys(_undeclared_times(graph)):
        if graph.server_zones == UTC_ONLY:
            yield note(f"{name} has no time zone: it is read as UTC")
            continue
        yield (
            False,
            f"{name} has no time zone, and {cause}: it is read {reading}, whichever deletes less",
            'in each policy that reads it, set timezone to "UTC" or the IANA zone in which your application writes it',
        )


def zone_warnings(graph: Graph) -> list[Problem]:
    """Return :func:`zone_problems`, unless they are only notes."""
    return [] if graph.server_zones == UTC_ONLY else list(zone_problems(graph))


def log_zone_warnings(graph: Graph) -> None:
    """Log the times whose zone a policy should declare."""
    for _, message, hint in zone_warnings(graph):
        _log.warning("%s: %s; %s", graph.policy.name, message, hint)


def _undeclared_times(graph: Graph) -> Iterator[str]:
    """Name the ages, hold columns and conditions that depend on a zone which their policy does not declare."""
    policies = [(node.table, retention.policy) for node in graph.nodes for retention in node.retentions]
    for table, policy in [(graph.root.table, graph.policy), *policies]:
        if policy.timezone is None and graph.age_lacks_zone(policy, table):
            yield f"{policy.table}.{policy.age}"
    for holder in holders(graph.affected_nodes):
        for holds in (protection.holds for protection in holder.protections):
            table, column = (holds.table, holds.released) if isinstance(holds, Holds) else (holder.table, holds.column)
            kind = graph.types[table][column] if column else None
            # A date ends a hold only when it is over in every zone.
            if None in graph.declared_hold_zones(holds) and isinstance(kind, sa.DateTime) and not kind.timezone:
                yield f"{table}.{column}"
    ages = {graph.policy.age, *(policy.age for _, policy in policies)}
    for table, sql, declared in graph.user_sql():
        if (
            None in declared
            and sql not in ages
            and graph.in_zones(sql, graph.table(table), graph.server_zones, "AND") != sql
        ):
            yield f"a time that the condition ({sql}) on {table} may read"
