"""Find legal holds that a policy would overlook: undeclared sources and references, and times read as expired."""

import json
import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import replace

import sqlalchemy as sa

from redrive.domain.units import DAY
from redrive.sweeps.catalog.graph import Graph, Node, Owner, TableLink
from redrive.sweeps.catalog.links import nullable_columns
from redrive.sweeps.catalog.ownership import Ownership
from redrive.sweeps.catalog.proposals import ReferenceProposals, column_name, declaration, tenant_tables
from redrive.sweeps.catalog.references import SchemaCatalog
from redrive.sweeps.catalog.schema import applicable_holds, applicable_peers, hold_declarations
from redrive.sweeps.checks.hold_check import Problem, consequence
from redrive.sweeps.database.columns import NUMBERS, split_name
from redrive.sweeps.database.tables import own_time
from redrive.sweeps.database.times import has_passed, is_at_or_after
from redrive.sweeps.policies.naming import HOLD, HOLD_DETAIL, HOLD_END, matching_names
from redrive.sweeps.policies.policy import Holds, RetentionPolicy, RowHold
from redrive.sweeps.selection.rows import Rows

_Source = tuple[str, Holds | RowHold]


def ancestors(catalog: SchemaCatalog, tables: Iterable[str]) -> list[str]:
    """Return the tables, followed by those that they refer to directly or indirectly."""
    reached = list(dict.fromkeys(map(catalog.canonical_name, tables)))
    for table in reached:
        reached += dict.fromkeys(key.to for key in catalog.of(table) if key.to not in reached)
    return reached


def possible_owners(
    catalog: SchemaCatalog, graph: Graph, tables: Iterable[str]
) -> Iterator[tuple[TableLink, list[str]]]:
    """Yield each undeclared reference that seems to lead from some tables to an owner, with that owner's own owners.

    Such a column is named after a table, or is the tenant column, or is named like a reference and could refer to a
    table with holds. The policy has not dismissed it.
    """
    policy, proposals = graph.policy, ReferenceProposals(catalog)
    peers = applicable_peers(catalog, policy)
    ownership = Ownership(catalog, policy, peers, has_holds=lambda _: False)
    hold_tables = _hold_tables((policy, *peers))
    held_tables = [name for name in dict(_known_sources(catalog, policy)) if catalog.has_table(name)]
    reached = ownership.with_owners(list(dict.fromkeys(map(catalog.canonical_name, tables))))
    for table in reached:  # grows while it is read
        if any(catalog.overlap(table, name) for name in hold_tables):  # a hold does not belong to the row it names
            continue
        links = proposals.of(table)
        if (column := _tenant_column(graph, table)) and all(link.columns != (column,) for link in links):
            tenants = dict.fromkeys(filter(catalog.has_table, tenant_tables(catalog, (policy, *peers))))
            links += filter(None, (proposals.link(catalog.whole_table(table), column, name) for name in tenants))
        for name in map(catalog.canonical_name, held_tables):
            # Holds are not followed around a cycle, so a table needs no link to the rows that it owns.
            if not any(catalog.overlap(table, owner) for owner in ownership.with_owners([name])):
                links += [link for link in proposals.unmatched(table, name) if link.columns != (column,)]
        for link in proposals.without_answered(links, policy, ownership.declared_references(table, with_set_null=True)):
            if not ownership.is_excluded(link):
                owners = ownership.with_owners([link.parent])
                reached += [name for name in owners if name not in reached]
                yield link, owners


def _tenant_column(graph: Graph, table: str) -> str | None:
    """Return the policy's tenant column if it is in this table, and is not the key of a table of tenants."""
    if (path := graph.tenant) is None:
        return None
    own_table, key = (path.links[-1].parent, path.links[-1].referred) if path.links else (graph.root.table, graph.key)
    return path.column if table == own_table and key != (path.column,) else None


def _hold_tables(policies: Iterable[RetentionPolicy]) -> list[str]:
    return [holds.table for _, holds in declared_sources(policies) if isinstance(holds, Holds)]


def declared_sources(policies: Iterable[RetentionPolicy]) -> Iterator[_Source]:
    """Yield each hold source of some policies and their children, with the table that it protects."""
    return ((source.table, source.holds) for policy in policies for source in hold_declarations(policy))


def _known_sources(catalog: SchemaCatalog, policy: RetentionPolicy) -> Iterator[_Source]:
    """Yield the hold sources of a policy's database, whether they are configured or only recorded."""
    yield from ((source.table, source.holds) for source in applicable_holds(catalog, policy, policy.peers))
    for record in catalog.stored_records:
        yield from ((table, holds) for table, holds in declared_sources([record.policy]) if record.has_source(holds))


def undeclared_columns(catalog: SchemaCatalog, table: str, policies: Sequence[RetentionPolicy]) -> list[str]:
    """Return the columns of a table that are named like a hold, and that no policy declares or dismisses."""
    columns = catalog.columns(table)
    # A foreign key counts only if the table that it refers to is also named like a hold.
    references = {name for key in catalog.of(table) for name in key.columns if not matching_names([key.to], HOLD)}
    names = [name for name in matching_names(columns, HOLD) if name not in references]
    for protected, holds in declared_sources(policies) if names else ():
        if isinstance(holds, Holds) and catalog.overlap(holds.table, table):
            return []
        if isinstance(holds, RowHold) and catalog.overlap(protected, table):
            declared = re.findall(r"\w+", str(holds).lower())
            names = [name for name in names if name.lower() not in declared and not matching_names([name], HOLD_DETAIL)]
    return [name for name in names if not _is_dismissed(catalog, policies, table, name)]


def _is_dismissed(
    catalog: SchemaCatalog, policies: Sequence[RetentionPolicy], table: str, column: str | None = None
) -> bool:
    """Return whether any policy's ``not_holds`` lists a table, or one of its columns."""
    names = [name for policy in policies for name in policy.not_holds]
    if column is not None:
        names = [name.rpartition(".")[0] for name in names if name.endswith(f".{column}")]
    return any(catalog.has_table(name) and catalog.overlap(name, table) for name in names)


def unreached_holds(catalog: SchemaCatalog, graph: Graph, policies: Sequence[RetentionPolicy]) -> Iterator[_Source]:
    """Yield the sources of ``policies`` that can hold a swept row's tenant or parent without protecting the row."""

    def is_optional(link: TableLink) -> bool:
        """Return whether a row that has a tenant can lack this link, and so miss its tenant's holds."""
        is_below_tenant = graph.tenant and link.columns != (graph.tenant.column,) and link.table not in tenant_owners
        return bool(is_below_tenant and (link.where or nullable_columns(catalog, link.table, link.columns)))

    catalog.declare(graph.policy)
    root, proposals, tenants = graph.root, ReferenceProposals(catalog), tenant_tables(catalog, policies)
    parents, tenant_owners = set(ancestors(catalog, [root.table])), ancestors(catalog, tenants)
    sure_owners = [owner for owner in root.owners if not any(is_optional(step.links[0]) for step in owner.path)]
    for source in applicable_holds(catalog, graph.policy, policies):
        table, key = catalog.canonical_name(source.table), _identity(catalog, source.table, source.holds)
        covers_tenant = (graph.tenant or parents & set(tenants)) and (isinstance(key, Holds) or table in tenant_owners)
        if covers_tenant or parents & {*catalog.parts(table), *(link.table for link in proposals.to(table))}:
            holders: list[Node | Owner] = [root, *(sure_owners if covers_tenant else root.owners)]
            if key not in _identities(catalog, holders):
                yield table, source.holds


def _identity(catalog: SchemaCatalog, table: str, holds: Holds | RowHold) -> object:
    """Return a value that is equal for equivalent sources. It is a :class:`Holds` if the source names tenants."""
    by_tenant = isinstance(holds, Holds) and holds.tenant and replace(holds, object=None, names=None)
    return by_tenant or (catalog.whole_table(table), holds)


def _identities(catalog: SchemaCatalog, holders: Iterable[Node | Owner]) -> list[object]:
    return [_identity(catalog, rows.table, source.holds) for rows in holders for source in rows.protections]


def ignored_holds(catalog: SchemaCatalog, rows: Rows) -> Iterator[Problem]:
    """Name the declared holds that miss a policy's rows, and refuse a policy that would delete open holds."""
    policy = rows.policy
    policies = (policy, *policy.peers)
    for table, holds in dict.fromkeys(unreached_holds(catalog, rows.graph, policies)):
        yield consequence(f"{policy.name} can delete rows despite the holds on {table} ({holds})")
    for holds in dict.fromkeys(holds for _, holds in declared_sources(policies) if isinstance(holds, Holds)):
        if catalog.overlap(holds.table, policy.table) and policy.where is None and policy.age != holds.released:
            message = f"the rows of {holds.table} are legal holds, and {policy.name} does not spare the open ones"
            yield True, message, "select only released holds with where"


def undeclared_holds(catalog: SchemaCatalog, rows: Rows) -> Iterator[Problem]:
    """Refuse apparent hold sources that no policy declares, on the deleted rows or on rows that they refer to."""
    return undeclared_holds_on(catalog, rows, [node.table for node in rows.graph.nodes])


def undeclared_holds_on(catalog: SchemaCatalog, rows: Rows, tables: Sequence[str]) -> Iterator[Problem]:
    """Refuse the apparent hold sources of some tables and their owners, and the apparent references to held rows."""
    policies, proposals = (rows.policy, *applicable_peers(catalog, rows.policy)), ReferenceProposals(catalog)
    hold_tables = _hold_tables(policies)

    def problems(table: str) -> Iterator[Problem]:
        sources = [f"{table}.{name}" for name in undeclared_columns(catalog, table, policies)]
        referrers = [*(key.table for key in catalog.to(table)), *(link.table for link in proposals.to(table))]
        sources += [
            name
            for name in referrers
            if matching_names([split_name(name)[1]], HOLD)
            and not any(catalog.overlap(name, declared) for declared in hold_tables)
            and not _is_dismissed(catalog, policies, name)
        ]
        for source in dict.fromkeys(sources):
            message = f"{source} looks like a legal hold, but no policy declares it"
            hint = f'add it to holds in {_where_to_declare(rows, table)}; if it is no hold, add "{source}" to not_holds'
            yield True, message, hint

    # Known ancestors come first, because a missing privilege ends the search.
    for table in (known := ancestors(catalog, tables)):
        yield from problems(table)
    links = dict(possible_owners(catalog, rows.graph, tables))
    for table in dict.fromkeys(name for owners in links.values() for name in owners if name not in known):
        yield from problems(table)
    yield from unlinked_holds(catalog, rows.graph, links)


def unlinked_holds(catalog: SchemaCatalog, graph: Graph, links: Mapping[TableLink, list[str]]) -> Iterator[Problem]:
    """Refuse each of the :func:`possible_owners` whose declared holds would reach the rows only through its link."""
    policy, root = graph.policy, graph.root
    sources = list(_known_sources(catalog, policy))
    own, inherited = _identities(catalog, [root]), _identities(catalog, root.owners)

    def is_missed(link: TableLink, source: object) -> bool:
        if isinstance(source, Holds) and source in own:  # the policy matches these holds by tenant
            return False
        is_copy_of_tenant = graph.tenant and link.columns == (graph.tenant.column,) and link.table != root.table
        return not (is_copy_of_tenant and source in inherited)

    for link, owners in links.items():
        held = (
            table
            for table, holds in sources
            if any(catalog.overlap(table, owner) for owner in owners)
            and is_missed(link, _identity(catalog, table, holds))
        )
        if table := next(held, None):
            column = column_name(link)
            message = (
                f"{column} may be a reference to {link.parent}, but is not declared, so {policy.name} could delete"
                f" rows despite the holds on {table}"
            )
            hint = (
                f'if it is, add "{declaration(link)}" to references, or name the table that it refers to instead; if it'
                f' is no reference, add "{column}" to not_references in {policy.name}, or to not_owned_by if those'
                " holds must not keep its rows"
            )
            yield True, message, hint


def _where_to_declare(rows: Rows, table: str) -> str:
    for node in rows.graph.nodes if rows.policy.enabled else ():  # a disabled policy may stand in for a removed one
        if node.table == table and node.declared:
            return f"the children entry for {table}" if node.path else "this policy"
    return f"a policy for {table}, which may have enabled = false"


def past_hold_times(catalog: SchemaCatalog, rows: Rows) -> Iterator[Problem]:
    """Refuse a time column that is read as the end of a hold, unless its name or its values show that it is one."""
    db, graph = catalog.db, rows.graph
    sources = ((node.table, protection.holds, protection.unit) for node, protection, _ in rows.conditions.by_source)
    for name, holds, unit in dict.fromkeys(sources):
        if (
            not isinstance(holds, RowHold)
            or holds.column is None
            or holds.where
            or matching_names([holds.column], HOLD_END)
        ):
            continue
        table, column_type = graph.table(name), graph.types[name][holds.column]
        if isinstance(column_type, sa.Boolean) or (isinstance(column_type, sa.Integer) and unit is None):
            continue
        column, is_time = table.c[holds.column], isinstance(column_type, sa.DateTime | sa.Date)
        if not (is_time or db.scalar(sa.select(sa.exists().where(has_passed(column, unit))))):
            continue
        # A hold that has just begun can seem to lie in the future, in another time zone or as a date.
        later = sa.literal(own_time(db) + 2 * DAY, sa.BigInteger())
        is_end = is_at_or_after(column, unit if isinstance(column_type, NUMBERS) else None, later)
        if not db.scalar(sa.select(sa.exists().where(is_end))):
            condition = f"{db.dialect.identifier_preparer.quote(holds.column)} IS NOT NULL"
            hint = (
                f"if it records when a hold began, replace it with {{ where = {json.dumps(condition)} }}; "
                f'if it records when a hold ends, add where = "true" to the source'
            )
            yield True, f"{name}.{holds.column} may be the start of a hold, but would hold no row once it is past", hint
