"""Convert the traces that earlier releases left of legal holds into links, which the upgrade records.

0.7.0 kept hold sources in ``redrive_hold_source``. Older releases left only the description that each sweep stores,
and the guard triggers on hold tables. Only ``sweep install`` reads them, and nothing is deleted until it has.
"""

import re
from collections.abc import Collection, Iterator, Sequence
from contextlib import suppress
from dataclasses import replace
from typing import Final, NamedTuple

import sqlalchemy as sa
from sqlalchemy import Connection

from redrive.errors import ConfigError
from redrive.sweeps.catalog.policy_records import HoldLink, PolicyRecord, are_holds_recorded, blank_policy
from redrive.sweeps.catalog.references import SchemaCatalog
from redrive.sweeps.catalog.schema import hold_declarations, protecting_tables
from redrive.sweeps.database.columns import split_name
from redrive.sweeps.database.tables import GUARD, HOLD_SOURCE, SWEEP, dialect_of, statement
from redrive.sweeps.legal_holds.hold_links import guarded_names, holders, references, with_tables
from redrive.sweeps.policies.naming import singular_stem, to_snake_case
from redrive.sweeps.policies.policy import REFLECTED, RetentionPolicy, format_terms, last_name

HOLDS: Final = "holds"
CHILD: Final = "child"
GUARDED: Final = "guard"
ANY_SCHEMA: Final = "*."
"""Prefix of a table of which only the lower-case name is known."""
UNCONFIRMED: Final = "?"
"""The ``detail`` of a child that an earlier release may have had. Those releases did not record children."""
_OPTIONS: Final = "(?:table|column|where)="
_NEXT_SOURCE: Final = re.compile(rf" (holds|also \S+) (?={_OPTIONS})")
_END_OF_SOURCES: Final = re.compile(
    r"$| (?:where|delete_unexpired|set_null|periods|function|anonymise|soft_delete|archive|after_delete)(?: |$)"
)
_RELATED_SOURCE: Final = re.compile(
    rf"(?P<table>[^ (]+)(?:\((?P<columns>.*?)\) owned by (?P<owner>\S+)| \S+)?? (?P<definition>{_OPTIONS}.*)", re.DOTALL
)


class SourceRecord(NamedTuple):
    """A row of ``redrive_hold_source``, or an older trace in that form.

    - ``holds``: the options in ``definition`` protect ``table_name``, matched by the columns in ``detail``.
    - ``child``: rows of ``table_name`` that match the condition in ``detail`` inherit the holds of ``parent``, through
      the columns in ``definition``.
    - ``guard``: an earlier release guarded the hold table ``table_name``, which seems to refer to the tables in
      ``detail``. If the policy is unknown, ``policy`` is the hold table's name.

    ``detail`` is empty if it is unknown.
    """

    policy: str
    kind: str
    table_name: str
    definition: str = ""
    detail: str = ""
    parent: str = ""


def with_earlier_links(catalog: SchemaCatalog, policies: Sequence[RetentionPolicy]) -> list[PolicyRecord]:
    """Return the stored records. Until the upgrade, add the links that earlier releases left traces of."""
    if are_holds_recorded(catalog.db):
        return catalog.stored_records
    links = {link for trace in _active_traces(catalog, policies) for link in _as_links(catalog, trace)}
    records = {record.key: record for record in catalog.stored_records}
    for key, record in records.items():
        if record.hold_links is None:
            records[key] = replace(record, hold_links=sorted(_node_links(record, links)))
    for link in sorted(links):
        record = records.get((link.declared_by, ""), PolicyRecord(blank_policy(link.declared_by)))
        records[record.key] = replace(record, hold_links=sorted({*(record.hold_links or ()), link}))
    return list(records.values())


def _declared(policy: RetentionPolicy) -> list[SourceRecord]:
    sources = hold_declarations(policy)
    return [SourceRecord(policy.name, HOLDS, source.table, format_terms(source.holds)) for source in sources]


def _stored_traces(db: Connection) -> dict[SourceRecord, int | None]:
    return {SourceRecord(*trace): retired_through for *trace, retired_through in db.execute(sa.select(HOLD_SOURCE))}


def _active_traces(catalog: SchemaCatalog, policies: Sequence[RetentionPolicy]) -> list[SourceRecord]:
    """Return the traces that have not been retired, or that a sweep has observed since."""
    db, all_policies = catalog.db, [*policies, *(peer for policy in policies[:1] for peer in policy.peers)]
    has_sources, has_sweeps = (sa.inspect(db).has_table(table.name) for table in (HOLD_SOURCE, SWEEP))
    stored, sweeps = _stored_traces(db) if has_sources else {}, _latest_sweeps(db) if has_sweeps else []
    declared = [trace for policy in all_policies for trace in _declared(policy)]
    attributed = {(last_name(trace.table_name), trace.definition) for trace in (*stored, *declared)}
    definitions = {definition for _, definition in attributed}
    traces = [trace for trace, retired_through in stored.items() if retired_through is None]
    for policy_name, subject, began_at, _ in sweeps:
        for trace, is_shared in _parse_subject(policy_name, subject, definitions):
            is_attributed = is_shared and (last_name(trace.table_name), trace.definition) in attributed
            if not is_attributed and began_at > (stored.get(trace) or 0):
                traces.append(trace)
    descriptions = [*(subject for _, subject, *_ in sweeps), *(trace.definition for trace in stored)]
    explained = {last_name(name) for text in descriptions for name in re.findall(r"\btable=([^ ;]+)", text)}
    explained |= guarded_names(all_policies)
    traces += () if has_sources else _guard_records(catalog)
    traces = [trace for trace in traces if trace.kind != GUARDED or last_name(trace.table_name) not in explained]
    if has_sweeps and not has_sources:
        # A child left a trace only in the sweeps of its own table. Without one, assume that each possible link to a
        # held table was declared, unless that table's policy is unchanged since its last sweep.
        versions = {name: version for name, _, _, version in sweeps}
        unchanged = {policy.name for policy in all_policies if versions.get(policy.name) == policy.version}
        parents = [trace for trace in (*traces, *declared) if trace.policy not in unchanged]
        swept_tables = {last_name(subject.partition(" ")[0]) for _, subject, *_ in sweeps}
        for policy in policies:
            with suppress(ConfigError):  # the policy does not fit the schema
                traces += () if last_name(policy.table) in swept_tables else _assumed_children(catalog, policy, parents)
    held_tables = [trace.table_name for trace in (*traces, *declared) if trace.kind == HOLDS]
    return [trace for trace in traces if trace.kind != CHILD or _inherits_holds(catalog, trace, traces, held_tables)]


def _assumed_children(
    catalog: SchemaCatalog, policy: RetentionPolicy, sources: Sequence[SourceRecord]
) -> list[SourceRecord]:
    """Return each possible link without a foreign key from a policy's rows to a table that ``sources`` protect."""
    parents = [(trace.policy, last_name(trace.table_name)) for trace in sources if trace.kind == HOLDS]
    parents += [(trace.policy, name) for trace in sources if trace.kind == GUARDED for name in trace.detail.split(",")]
    return [
        SourceRecord(name, CHILD, table, column, UNCONFIRMED, parent)
        for table in (protecting_tables(catalog, policy) if parents else ())
        for name, parent in parents
        if parent not in ("", last_name(table))
        for column in possible_links(catalog, table, parent)
    ]


def _inherits_holds(
    catalog: SchemaCatalog, child: SourceRecord, traces: Sequence[SourceRecord], held_tables: Collection[str]
) -> bool:
    """Return whether a child's parent, or one of that parent's owners, may have holds."""
    owners = set(_tables_named(catalog, child.policy, child.parent))
    pending = list(owners)
    for owner in pending:
        names = {last_name(table) for table in (*catalog.parts(owner), *catalog.partition_of(owner))}
        if child.detail == UNCONFIRMED or names.intersection(map(last_name, held_tables)):
            return True
        if held_tables and not catalog.has_table(owner):
            return True
        parents = {key.to for key in catalog.of(owner) if not catalog.resets(key)}
        for trace in traces:
            if trace.kind == CHILD and last_name(trace.table_name) in names:
                parents.update(_tables_named(catalog, trace.policy, trace.parent))
        pending += parents - owners
        owners |= parents
    return False


def _as_links(catalog: SchemaCatalog, trace: SourceRecord) -> Iterator[HoldLink]:
    policy = trace.policy
    for table in _tables_named(catalog, policy, trace.table_name):
        if trace.kind == HOLDS:
            columns = tuple(filter(None, trace.detail.split(", ")))
            yield HoldLink("source", table, columns, table, declared_by=policy, holds=trace.definition)
        elif trace.kind == GUARDED:
            names = (ANY_SCHEMA + name for name in trace.detail.split(",") if name)
            for referred in (table, *(match for name in names for match in _tables_named(catalog, policy, name))):
                yield HoldLink("guard", referred, (), table, declared_by=policy, holds=f"table={table}")
        elif not catalog.has_table(table) or catalog.has_columns(table, trace.definition.split(",")):
            spellings = {name.lower(): name for name in catalog.columns(table)} if catalog.has_table(table) else {}
            columns = tuple(spellings.get(name, name) for name in trace.definition.split(","))
            is_assumed = trace.detail == UNCONFIRMED
            for parent in _tables_named(catalog, policy, ANY_SCHEMA * is_assumed + trace.parent):
                yield HoldLink(
                    "owner", table, columns, parent, declared_by=policy, where="" if is_assumed else trace.detail
                )


def _tables_named(catalog: SchemaCatalog, policy: str, name: str) -> list[str]:
    """Return the tables that a name in a policy's traces may mean. Without a record, the search path decides."""
    records = catalog.policy_records.get(policy, ())
    recorded = {written: table for record in records for written, table in record.tables.items()}
    if not name.startswith(ANY_SCHEMA):
        return [recorded.get(name, name)]
    name = last_name(name)
    if catalog.is_postgres:
        namesakes = [table for table in catalog.qualified_names if last_name(table) == name]
        swept = sa.select(SWEEP.c.subject).where(SWEEP.c.policy == policy).order_by(SWEEP.c.began_at.desc()).limit(1)
        schema = split_name((catalog.db.scalar(swept) or "").partition(" ")[0])[0] if namesakes else None
        return (
            sorted({table for table in recorded.values() if last_name(table) == name})
            or [table for table in namesakes if split_name(table)[0] == schema]
            or [table for table in namesakes if split_name(table)[0]]
            or [name]
        )
    return [catalog.canonical_name(name)]


def _node_links(record: PolicyRecord, active: Collection[HoldLink]) -> set[HoldLink]:
    """Return the links in the nodes that 0.7.0 recorded, without the sources and children that it has retired."""
    sources = set()
    for holder in holders(record.nodes):
        table = record.tables.get(holder.table, holder.table)
        definitions = {format_terms(protection.holds) for protection in holder.protections}
        namesakes = {link for link in active if link.holds in definitions and link.table == table}
        # A source may also have been declared for a partition's parent, or with another search path.
        others = {link for link in active if link.holds in definitions - {match.holds for match in namesakes}}
        declared = {format_terms(source.holds) for source in hold_declarations(record.policy)}
        sources |= namesakes | {link._replace(table=table, columns=()) for link in others if link.holds not in declared}
    children = {(link.table, link.columns): link.declared_by for link in active if link.kind == "owner"}
    links = (with_tables(link, record.tables) for link in (references(record.nodes) if sources else ()))
    links = (link._replace(declared_by=children.get(link[1:3], "")) if link.where else link for link in links)
    return sources | {link for link in links if link.declared_by or not link.where}


def _latest_sweeps(db: Connection) -> list[tuple[str, str, int, str]]:
    """Return the policy, description, start and policy version of the latest sweep of each policy and table."""
    began_at, columns = sa.func.max(SWEEP.c.began_at), (SWEEP.c.policy, SWEEP.c.subject, SWEEP.c.policy_version)
    query = sa.select(*columns, began_at).group_by(*columns)
    latest = {
        (policy, subject.partition(" ")[0]): (policy, subject, started_at, version)
        for policy, subject, version, started_at in db.execute(query.order_by(began_at))
    }
    return sorted(latest.values(), key=lambda sweep: sweep[2])


def _parse_subject(policy: str, subject: str, definitions: Collection[str]) -> Iterator[tuple[SourceRecord, bool]]:
    """Yield the hold sources in a sweep's description, :attr:`redrive.sweeps.catalog.graph.Graph.subject`.

    Each comes with whether another policy shared it by the table's last name, which may be in another schema.
    """
    own_term, *related_terms = subject.split("; ")
    terms = _NEXT_SOURCE.split(own_term)
    for keyword, text in zip(terms[1::2], terms[2::2], strict=True):
        yield (
            SourceRecord(policy, HOLDS, own_term.partition(" ")[0], _leading_definition(text, definitions)),
            keyword != "holds",
        )
    for term in related_terms:
        if match := _RELATED_SOURCE.fullmatch(term.removeprefix(REFLECTED)):
            table = f"{ANY_SCHEMA}{match['table']}" if term.startswith(REFLECTED) else match["table"]
            owner = f"{ANY_SCHEMA}{match['owner']}" if match["owner"] else ""
            yield SourceRecord(policy, HOLDS, owner or table, match["definition"]), not term.startswith(REFLECTED)
            if owner:
                yield SourceRecord(policy, CHILD, table, match["columns"], parent=owner), False


def _leading_definition(text: str, definitions: Collection[str]) -> str:
    """Remove the policy's other options from the end of a hold source, whose SQL may contain the same words."""
    candidates = [text[: end.start()] for end in _END_OF_SOURCES.finditer(text)]
    current = [candidate for candidate in candidates if candidate in definitions]
    balanced = [candidate for candidate in candidates if candidate.count("(") == candidate.count(")")]
    return (current or balanced or candidates)[0]


def possible_links(catalog: SchemaCatalog, table: str, parent: str) -> Iterator[str]:
    """Yield the columns of ``table`` that have no foreign key, and are polymorphic or named after ``parent``."""
    constrained = {name for key in catalog.of(table) for name in key.columns}
    for name in catalog.columns(table):
        stem = singular_stem(re.sub(r"_(id|uuid|pk|key)$", "", to_snake_case(name)))
        is_named_after_parent = stem in {singular_stem(parent), singular_stem(parent.rpartition("_")[2])}
        if name not in constrained and (is_named_after_parent or catalog.type_column(table, name)):
            yield name.lower()


def _guard_records(catalog: SchemaCatalog) -> Iterator[SourceRecord]:
    """Yield a record for each guarded table, and each policy that is known to need its guard."""
    db = catalog.db
    is_readable = sa.inspect(db).has_table(GUARD.name) and (
        not catalog.is_postgres or db.scalar(sa.select(sa.func.has_table_privilege(GUARD.name, "SELECT")))
    )
    users = db.execute(sa.select(GUARD)).all() if is_readable else []
    triggers: dict[str, list[str]] = {}
    for quoted_table, trigger, *_ in db.execute(statement("installed_triggers", dialect_of(db))):
        triggers.setdefault(quoted_table, []).append(trigger)
    for quoted_table, trigger_names in triggers.items():
        table = catalog.canonical_name(quoted_table.replace('"', ""))
        if not catalog.partition_of(table):
            referred = ",".join(sorted(_referred_tables(catalog, table, trigger_names)))
            for policy in sorted({user.policy for user in users if user.table_name == quoted_table}) or [table]:
                yield SourceRecord(policy, GUARDED, table, detail=referred)


def _referred_tables(catalog: SchemaCatalog, table: str, triggers: Collection[str]) -> set[str]:
    """Guess the tables that a hold table protects, from its foreign keys and its columns' names."""
    # A trigger's name ends with the tenant column, which does not identify the protected table.
    columns = [name for name in catalog.columns(table) if not any(trigger.endswith(f"_{name}") for trigger in triggers)]
    stems = "|".join(re.escape(re.sub("_?id$", "", name.lower()) or name) for name in columns)
    names = [name for name in sa.inspect(catalog.db).get_table_names() if re.fullmatch(f"(?i)(.*_)?({stems})s?", name)]
    names += [key.to for key in catalog.of(table) if not set(key.columns).isdisjoint(columns)]
    return set(map(last_name, names)) - {last_name(table)}
