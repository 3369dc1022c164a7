"""Keep legal holds in force when a migration breaks a link through which rows inherited them.

A policy is refused while a recorded link to its rows is broken, until ``sweep install --forget`` retires that link.
"""

from __future__ import annotations

import shlex
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import replace
from typing import Final, NamedTuple

from redrive.cleanup.ddl import Ddl
from redrive.cleanup.graph import Graph
from redrive.cleanup.hold_links import LiveLinks, recorded_links
from redrive.cleanup.hold_sources import has_undeclared_holds
from redrive.cleanup.policy import RetentionPolicy
from redrive.cleanup.policy_records import (
    HoldLink,
    PolicyRecord,
    blank_policy,
    build_record,
    upgrade_records_table,
    write_record,
)
from redrive.cleanup.references import SchemaCatalog
from redrive.cleanup.table_resolution import record_of
from redrive.errors import ConfigError

RECORD_LINKS_HINT: Final = "to record them, run: redrive sweep install"
"""Identifies the finding for unrecorded links."""


def check_hold_links(catalog: SchemaCatalog, graph: Graph) -> None:
    """Raise :class:`ConfigError` if a recorded link no longer passes on holds to the policy's rows."""
    if lost := _lost_links(catalog, graph):
        raise lost_holds_error(graph.policy.name, lost)


def lost_holds_error(policy: str, lost: Mapping[HoldLink, str]) -> ConfigError:
    """Return the error for broken links, each of which maps to a policy that recorded it."""
    flags = " ".join(f"--forget {shlex.quote(name)}" for name in sorted(set(lost.values())))
    remedies = {
        "declare them for the current tables and columns"
        if link.holds
        else "restore the foreign key or declare the reference in the children of its parent's policy"
        for link in lost
    }
    return ConfigError(
        f"{policy} could remove rows under legal holds, because the schema no longer has these links:"
        f" {'; '.join(describe_links(lost))}",
        param="holds",
        hint=f"to keep the holds, {', and '.join(sorted(remedies))}; to end them, or if a foreign key's column was only"
        f" renamed and so still passes them on, run: redrive sweep install {flags}",
    )


def describe_links(links: Iterable[HoldLink]) -> list[str]:
    """Describe each link once."""
    return sorted(set(map(str, links)))


def _lost_links(catalog: SchemaCatalog, graph: Graph) -> dict[HoldLink, str]:
    """Return the broken links to a policy's rows, each with a policy that recorded it, preferably this one."""
    records = [record for record in _all_records(catalog) if recorded_links(record)]
    if not records:
        return {}
    live = LiveLinks(catalog, graph.policy)
    current, lost = live.of_graph(graph), {}
    for record in sorted(records, key=lambda record: record.policy.name == graph.policy.name):
        links = live.of_record(record)
        for link in live.protecting(graph, links - current) if links - current else ():
            if live.follow(link) is None:
                lost[link] = record.policy.name
    return lost


def _all_records(catalog: SchemaCatalog) -> list[PolicyRecord]:
    return [record for _, records in sorted(catalog.policy_records.items()) for record in records]


def unrecorded_links(catalog: SchemaCatalog, graph: Graph) -> set[HoldLink]:
    """Return the links through which a policy's rows inherit holds, and that its record lacks."""
    record = record_of(catalog, graph.policy)
    links = LiveLinks(catalog, graph.policy).of_graph(graph) - (recorded_links(record) if record else set())
    return {link for link in links if not link.holds or link.table != link.parent}


class _LinkStates(NamedTuple):
    """The links of one record."""

    intact: set[HoldLink]
    broken: set[HoldLink]


def _link_states(live: LiveLinks, record: PolicyRecord | None) -> _LinkStates:
    links = live.of_record(record) if record else set()
    successors = {link: live.follow(link) for link in links}
    return _LinkStates(set(filter(None, successors.values())), {link for link in links if successors[link] is None})


def write_links(ddl: Ddl, record: PolicyRecord, links: Iterable[HoldLink]) -> list[str]:
    """Return the statement that replaces only the links of a stored record, unless they are unchanged."""
    return write_record(ddl, replace(record, hold_links=sorted(links)), record)


def record_new_links(catalog: SchemaCatalog, ddl: Ddl, graph: Graph) -> list[str]:
    """Return the statements that add a policy's current links to its record, if it has one."""
    record, live = record_of(catalog, graph.policy), LiveLinks(catalog, graph.policy)
    return write_links(ddl, record, live.of_graph(graph).union(*_link_states(live, record))) if record else []


def record_policies(
    catalog: SchemaCatalog,
    ddl: Ddl,
    policies: Sequence[RetentionPolicy],
    graphs: Sequence[Graph],
    forget: Collection[str],
) -> tuple[list[str], dict[str, set[HoldLink]]]:
    """Return the statements that record the ``graphs``, and the links that each policy in ``forget`` retires.

    A broken link stays recorded until it is retired, which removes it from the records of all policies.
    """
    by_name = {policy.name: policy for policy in policies}
    default_policy = policies[0] if policies else blank_policy("")
    surveyed = [
        (record, _link_states(LiveLinks(catalog, by_name.get(record.policy.name, default_policy)), record))
        for record in (_all_records(catalog) if forget else ())
    ]
    retired = {name: links for name in forget if (links := _retired_by(catalog, name, surveyed))}
    ended = set[HoldLink]().union(*retired.values())

    statements = upgrade_records_table(catalog.db, ddl)
    statements += [statement for graph in graphs for statement in _record_graph(catalog, ddl, graph, ended, forget)]
    installed = {(graph.policy.name, graph.policy.table) for graph in graphs}
    for record in _all_records(catalog):
        if (record.policy.name, record.policy.table) not in installed:
            statements += write_record(ddl, record, record)
    for record, (intact, broken) in surveyed:
        name = record.policy.name
        if name in forget and name not in by_name and record.policy.archive_us is None:
            statements += write_links(ddl, record, ())
        elif (intact | broken) & ended and (name, record.policy.table) not in installed:
            statements += write_links(ddl, record, (intact | broken) - ended)
    return statements, retired


def _retired_by(
    catalog: SchemaCatalog, name: str, surveyed: Sequence[tuple[PolicyRecord, _LinkStates]]
) -> set[HoldLink]:
    """Return the broken links that a policy recorded, and all those to its table if that was dropped."""
    tables = (record.swept_table for record in catalog.policy_records.get(name, ()))
    dropped = {table for table in tables if not catalog.has_table(table)}
    return {
        link
        for record, states in surveyed
        for link in states.broken
        if record.policy.name == name or link.parent in dropped
    }


def _record_graph(
    catalog: SchemaCatalog, ddl: Ddl, graph: Graph, ended: set[HoldLink], forget: Collection[str]
) -> Iterable[str]:
    """Return the statements that record a policy. A refused policy keeps the links that it cannot reach for now."""
    record, live = record_of(catalog, graph.policy), LiveLinks(catalog, graph.policy)
    intact, broken = _link_states(live, record)
    broken -= ended
    links = live.of_graph(graph) | broken
    if record and broken and any(live.protecting(graph, broken)):
        return write_links(ddl, record, links | intact)  # the recorded nodes still describe the archives' holds
    if intact - links and not forget and has_undeclared_holds(catalog.db, graph.policy):
        links |= intact
    return write_record(ddl, replace(build_record(graph), hold_links=sorted(links)), record)
