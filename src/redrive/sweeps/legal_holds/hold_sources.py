"""Keep legal holds in force when the policy that declared them is edited or removed, or a migration cuts them off.

``redrive_policy`` records each link through which holds reach a policy's rows. A policy is refused while a recorded
link to its rows is broken, until ``sweep install --forget`` retires that link.
"""

import shlex
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import replace
from typing import Final

from sqlalchemy import Connection

from redrive.errors import ConfigError
from redrive.sweeps.catalog.graph import Graph
from redrive.sweeps.catalog.links import set_null_lineages
from redrive.sweeps.catalog.policy_records import (
    HoldLink,
    PolicyRecord,
    blank_policy,
    build_record,
    check_holds_recorded,
    upgrade_records_table,
    write_record,
)
from redrive.sweeps.catalog.recorded_references import with_references
from redrive.sweeps.catalog.references import SchemaCatalog
from redrive.sweeps.catalog.schema import build_graph
from redrive.sweeps.catalog.table_resolution import record_of
from redrive.sweeps.database.ddl import Ddl
from redrive.sweeps.legal_holds.hold_history import with_earlier_links
from redrive.sweeps.legal_holds.hold_links import LiveLinks, with_tables
from redrive.sweeps.policies.policy import RetentionPolicy, as_tuple

RECORD_LINKS_HINT: Final = "to record them, run: redrive sweep install"
"""Identifies the finding for unrecorded links."""


def check_hold_sources(db: Connection, policy: RetentionPolicy) -> None:
    """Raise :class:`ConfigError` if a recorded link no longer passes on holds to the policy's rows."""
    catalog = SchemaCatalog(db)
    refuse_lost_links(policy.name, lost_links(catalog, build_graph(catalog, policy)))


def check_migrated_links(catalog: SchemaCatalog, graph: Graph) -> None:
    """Check only the links that a migration can have broken, which is enough to continue a sweep.

    A worker that lacks one of the sweep's declarations leaves the sweep to another worker.
    """
    live, lost = LiveLinks(catalog, graph.policy), lost_links(catalog, graph)
    refuse_lost_links(graph.policy.name, {link: lost[link] for link in lost if not live.is_withdrawn(link)})


def lost_links(catalog: SchemaCatalog, graph: Graph) -> dict[HoldLink, str]:
    """Return the broken links to a policy's rows, each with the policy name that retires it, preferably this one's."""
    check_holds_recorded(catalog.db)
    return lost_links_among(catalog, graph, catalog.stored_records)


def lost_links_among(catalog: SchemaCatalog, graph: Graph, records: Iterable[PolicyRecord]) -> dict[HoldLink, str]:
    """Return the :func:`lost_links` of some ``records``, which need not be stored yet."""
    name, lost = graph.policy.name, dict[HoldLink, str]()
    records = [record for record in records if record.hold_links]
    if not records:
        return {}
    live = LiveLinks(catalog, graph.policy)
    current = live.of_graph(graph)
    for record in sorted(records, key=lambda record: record.policy.name == name):
        broken = [link for link in set(live.of_record(record).values()) - current if live.follow(link) is None]
        lost |= {link: link.declared_by or record.policy.name for link in live.protecting(graph, broken)}
    return lost


def refuse_lost_links(policy: str, lost: Mapping[HoldLink, str]) -> None:
    """Raise :class:`ConfigError` if there are ``lost`` links, each of which maps to the policy name that retires it."""
    if not lost:
        return
    names = {link.identity: name for link, name in sorted(lost.items(), reverse=True)}
    flags = " ".join(f"--forget {shlex.quote(name)}" for name in sorted(set(names.values())))
    remedies = {
        "declare them for the current tables and columns in one of this application's policies, which may have"
        " enabled = false"
        if link.holds
        else "restore the foreign key or the former children entry, or declare the link in references or children"
        for link in lost
    }
    if any(link.kind == "guard" for link in lost):
        remedies.add("upgrade and install any other application that declares them")
    raise ConfigError(
        f"{policy} could remove rows under legal holds, because the policies or the schema no longer have these links:"
        f" {'; '.join(describe_links(lost))}",
        param="holds",
        hint=f"to keep the holds, {', and '.join(sorted(remedies))}, then restart the workers; to end them, or if a"
        f" table or column was only renamed and still passes them on, run: redrive sweep install {flags}",
    )


def describe_links(links: Iterable[HoldLink]) -> list[str]:
    """Describe each link once."""
    return sorted(map(str, {link.identity: link for link in sorted(links)}.values()))


def unrecorded_links(catalog: SchemaCatalog, graph: Graph) -> set[HoldLink]:
    """Return the links to a policy's rows that no record has."""
    live = LiveLinks(catalog, graph.policy)
    if not (links := live.of_graph(graph)):
        return set()
    stored = (link for record in catalog.stored_records for link in live.of_record(record).values())
    recorded = {link._replace(declared_by="") for link in stored}
    recorded |= {link.identity for link in recorded}
    links = {link for link in links if link._replace(declared_by="", where="") not in recorded}
    return {link for link in links if link._replace(declared_by="") not in recorded}


def depends_on_unrecorded_links(catalog: SchemaCatalog, graph: Graph) -> bool:
    """Return whether the loss of an unrecorded link could make the policy remove held rows.

    That is not so for a child's link to its parent, without which the policy no longer reaches the child.
    """
    names = catalog.qualified_names
    links = (node.path[-1] for node in graph.nodes if node.path)
    to_parents = {with_tables(HoldLink("owner", link.table, link.columns, link.parent), names) for link in links}
    return any(link.identity not in to_parents for link in unrecorded_links(catalog, graph))


def ignored_links(catalog: SchemaCatalog, graph: Graph) -> Sequence[str] | None:
    """Return the references that passed on no holds while a release up to 0.10.0 ran the policy with ``set_null``."""
    stored = record_of(catalog, graph.policy)
    links = {
        f"{link.table}.{', '.join(link.columns)}"
        for *_, child in (set_null_lineages(stored.policy) if stored else ())
        for link in graph.owner_links
        if child.where in (None, "true") and set(as_tuple(child.column)) <= set(link.columns)
        if catalog.overlap(child.table, link.table)
    }
    if stored and stored.ignored_links is not None:
        links &= set(stored.ignored_links)
    return sorted(links) if links or any(set_null_lineages(graph.policy)) else None


def record_new_links(catalog: SchemaCatalog, ddl: Ddl, graph: Graph) -> list[str]:
    """Return the statements that record a policy which has passed its check, and keep all its recorded links."""
    live, stored = LiveLinks(catalog, graph.policy), record_of(catalog, graph.policy)
    links = live.of_graph(graph).union(live.of_record(stored).values() if stored else ())
    record = with_references(catalog, graph, replace(build_record(graph), hold_links=sorted(links)), stored)
    return write_record(ddl, replace(record, ignored_links=ignored_links(catalog, graph)), stored)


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
    records = {record.key: record for record in with_earlier_links(catalog, policies)}
    retired: dict[str, set[HoldLink]] = {}
    if forget:
        records, retired = _retire(catalog, policies, graphs, records.values(), forget)
    for graph in graphs:
        name = graph.policy.name
        key = name, graph.policy.table
        record = _updated_record(catalog, graph, records.get(key), records.pop((name, ""), None))
        record = replace(record, ignored_links=ignored_links(catalog, graph))
        records[key] = with_references(catalog, graph, record, records.get(key))

    stored = {record.key: record for record in catalog.stored_records}
    statements = upgrade_records_table(catalog.db, ddl)
    for key in sorted({*stored, *records}):
        statements += write_record(ddl, records.get(key), stored.get(key))
    return statements, retired


def _retire(
    catalog: SchemaCatalog,
    policies: Sequence[RetentionPolicy],
    graphs: Sequence[Graph],
    records: Iterable[PolicyRecord],
    forget: Collection[str],
) -> tuple[dict[tuple[str, str], PolicyRecord], dict[str, set[HoldLink]]]:
    """Return the records without the retired links, and the links that each policy in ``forget`` retires.

    These are the broken links that it declared or recorded, and the references to its table if that was dropped.
    """
    configured = {policy.name for policy in policies}
    views = {graph.policy.name: LiveLinks(catalog, graph.policy) for graph in graphs}
    default = next(iter(views.values()), None) or LiveLinks(catalog, policies[0] if policies else blank_policy(""))
    dropped = {
        record.swept_table: name
        for name in forget
        for record in catalog.policy_records.get(name, ())
        if not catalog.has_table(record.swept_table)
    }
    retired: dict[str, set[HoldLink]] = {}
    surveyed = []
    for record in records:
        live = views.get(record.policy.name, default)
        broken = {stored: link for stored, link in live.of_record(record).items() if live.follow(link) is None}
        surveyed.append((record, broken))
        for link in broken.values():
            for name in {link.declared_by or record.policy.name, None if link.holds else dropped.get(link.parent)}:
                if name is not None and name in forget:
                    retired.setdefault(name, set()).add(link)

    ended, remaining = {link.identity for links in retired.values() for link in links}, {}
    for record, broken in surveyed:
        name = record.policy.name
        is_unused = name in forget and name not in configured and record.policy.archive_us is None
        links = broken if is_unused else record.hold_links or ()
        links = [link for link in links if link not in broken or broken[link].identity not in ended]
        if links or record.policy.table:
            references = () if name in forget else record.references
            remaining[record.key] = replace(record, hold_links=sorted(links), references=references)
    return remaining, retired


def _updated_record(
    catalog: SchemaCatalog, graph: Graph, record: PolicyRecord | None, earlier: PolicyRecord | None
) -> PolicyRecord:
    """Return a policy's new record, with the sources and broken links of ``record`` and an ``earlier`` release."""
    live = LiveLinks(catalog, graph.policy)
    successors = {link: live.follow(link) for old in (record, earlier) if old for link in live.of_record(old).values()}
    intact = set(filter(None, successors.values()))
    broken = {link for link, successor in successors.items() if successor is None}
    links = live.of_graph(graph) | broken
    if record and any(live.protecting(graph, broken)):
        # The policy cannot reach some holds for now. The recorded nodes still describe those of its archives.
        return replace(record, hold_links=sorted(links | intact))
    return replace(build_record(graph), hold_links=sorted(links | {link for link in intact if link.kind == "source"}))
