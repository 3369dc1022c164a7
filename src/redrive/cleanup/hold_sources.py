"""Keep legal holds in force when the policy that declared them is removed or edited.

Sweeps evaluate only declared hold sources. So a policy is refused while a source that was once declared for its rows is
missing, until ``sweep install --forget`` retires that source. Archives also obey the sources of removed policies.
"""

from __future__ import annotations

import shlex
from collections.abc import Collection, Iterator, Sequence
from dataclasses import replace

import sqlalchemy as sa
from sqlalchemy import Connection

from redrive.cleanup.columns import split_name
from redrive.cleanup.ddl import Ddl
from redrive.cleanup.hold_history import (
    ANY_SCHEMA,
    CHILD,
    GUARDED,
    HOLDS,
    UNCONFIRMED,
    HoldHistory,
    SourceRecord,
    possible_links,
)
from redrive.cleanup.links import lineages
from redrive.cleanup.policy import Holds, RetentionPolicy, as_tuple, format_terms, last_name
from redrive.cleanup.references import SchemaCatalog
from redrive.cleanup.schema import default_hold_columns, hold_declarations, protecting_tables
from redrive.cleanup.table_resolution import follow_tables, map_holds
from redrive.cleanup.tables import HOLD_SOURCE
from redrive.errors import ConfigError


def check_hold_sources(db: Connection, policy: RetentionPolicy) -> None:
    """Raise :class:`ConfigError` if a hold source of the policy's rows is neither declared any more nor retired."""
    sources = _sources_of(db, policy)
    if not (missing := sources.missing_for(policy)):
        return
    # Retiring a record also retires the others for the same source, so name only the first.
    missing = _distinct(missing)
    flags = " ".join(dict.fromkeys(f"--forget {shlex.quote(record.policy)}" for record in missing))
    hint = (
        "to keep the holds, restore the declaration in one of this application's policies, which may have"
        f" enabled = false; to end or replace them, run: redrive sweep install {flags}"
    )
    if any(record.kind == GUARDED for record in missing):
        hint = f"if another application declares them, upgrade it and install its policies; {hint}"
    if absent := sorted({record.table_name for record in missing if sources.is_absent(record.table_name)}):
        names = ", ".join(dict.fromkeys(table.removeprefix(ANY_SCHEMA) for table in absent))
        hint = (
            f"the database no longer has a table {names}; after a rename, declare the same holds and children for the"
            f" new name; then, or if the table was dropped, run: redrive sweep install {flags}"
        )
    raise ConfigError(
        f"{policy.name} could remove rows under legal holds that no policy of this application declares:"
        f" {'; '.join(describe_sources(missing))}",
        param="holds",
        hint=hint,
    )


def has_undeclared_holds(db: Connection, policy: RetentionPolicy) -> bool:
    """Return whether :func:`check_hold_sources` refuses the policy."""
    return bool(_sources_of(db, policy).missing_for(policy))


def with_recorded_holds(catalog: SchemaCatalog, policy: RetentionPolicy) -> RetentionPolicy:
    """Return a policy whose peers include the removed policies that still have legal holds on its rows."""
    sources = _Sources(catalog, (policy, *policy.peers))
    peers = [
        replace(follow_tables(catalog, without_retired_holds(catalog.db, installed.policy)), database=policy.database)
        for name in sorted({record.policy for record in sources.missing_for(policy)})
        for installed in catalog.policy_records.get(name, ())
        if installed.nodes and name != policy.name
    ]
    return replace(policy, peers=(*policy.peers, *(peer for peer in peers if catalog.has_table(peer.table))))


def without_retired_holds(db: Connection, policy: RetentionPolicy) -> RetentionPolicy:
    """Return a recorded policy without the hold sources that have been retired since its installation."""
    definitions = active_definitions(db, policy.name)
    return map_holds(policy, lambda holds: holds if format_terms(holds) in definitions else None)


def active_definitions(db: Connection, policy: str | None = None) -> set[str]:
    """Return the definitions of the installed sources that are not retired, of one policy or of all."""
    query = sa.select(HOLD_SOURCE.c.definition).where(HOLD_SOURCE.c.retired_through.is_(None))
    return set(db.scalars(query if policy is None else query.where(HOLD_SOURCE.c.policy == policy)))


def _sources_of(db: Connection, policy: RetentionPolicy) -> _Sources:
    sources = _Sources(SchemaCatalog(db), (policy, *policy.peers))
    sources.add_unconfirmed_children(policy)
    return sources


def record_hold_sources(
    catalog: SchemaCatalog,
    ddl: Ddl,
    policies: Sequence[RetentionPolicy],
    valid: Collection[str],
    forget: Collection[str],
) -> tuple[list[str], list[SourceRecord]]:
    """Return the statements that record the hold sources of the ``valid`` policies, and the records that they retire.

    The sources that a policy in ``forget`` once had, and that no policy declares now, are retired.
    """
    sources = _Sources(catalog, [*policies, *(peer for policy in policies[:1] for peer in policy.peers)])
    for policy in policies:
        if policy.name in valid:
            sources.add_unconfirmed_children(policy)
    history, undeclared = sources.history, sources.undeclared
    forgotten = [record for record in undeclared if record.policy in forget]
    required = {
        record: retired_through
        for record, retired_through in history.stored.items()
        if not sources.is_declared(record) or (retired_through is None and record.policy not in forget)
    }
    for record in undeclared:
        is_retired = any(_is_same_source(record, other) for other in forgotten)
        required[record] = history.last_swept_at.get(record, 0) if is_retired else None
    required |= dict.fromkeys(record for policy in policies if policy.name in valid for record in _records(policy))

    table = ddl.qualified(HOLD_SOURCE)
    statements = [
        ddl.render(sa.delete(table).filter_by(**record._asdict()))
        for record, retired_through in history.stored.items()
        if (record, retired_through) not in required.items()
    ]
    if new_rows := [
        (*record, state) for record, state in required.items() if (record, state) not in history.stored.items()
    ]:
        statements.append(ddl.render(sa.insert(table).values(new_rows)))
    return statements, forgotten


def _records(policy: RetentionPolicy) -> Iterator[SourceRecord]:
    """Yield a record for each hold source and each child that a policy declares."""
    for _, lineage, table, holds in hold_declarations(policy):
        matched_by = ""
        if isinstance(holds, Holds):
            names = as_tuple(holds.names) or default_hold_columns(holds, () if lineage else policy.key_columns, policy)
            tenant = (policy.tenant,) if holds.tenant and policy.tenant else ()
            matched_by = ", ".join(map(str, (*names, *tenant)))
        yield SourceRecord(policy.name, HOLDS, table, format_terms(holds), matched_by)
    for *upper, child in lineages(policy.children):
        columns, parent = ",".join(as_tuple(child.column)).lower(), upper[-1] if upper else policy
        yield SourceRecord(policy.name, CHILD, child.table, columns, child.where or "true", parent.table)


class _Sources:
    """Compares a database's records with an application's policies."""

    def __init__(self, catalog: SchemaCatalog, policies: Sequence[RetentionPolicy]) -> None:
        self._catalog = catalog
        self._policies = policies
        self._declared = [record for policy in policies for record in _records(policy)]
        self.history = HoldHistory(self._catalog, self._declared)
        sources = [declaration.holds for policy in policies for declaration in hold_declarations(policy)]
        tables = [holds.table for holds in sources if isinstance(holds, Holds)]
        tables += [policy.periods.table for policy in policies if policy.periods]
        self._explained_guards = set(map(last_name, [*tables, *self.history.described_tables]))
        self.undeclared = [record for record in self.history.active() if not self.is_declared(record)]

    def add_unconfirmed_children(self, policy: RetentionPolicy) -> None:
        """Add to ``undeclared`` the links through which a policy's rows may have inherited holds before an upgrade.

        Earlier releases left a trace of a child only in the sweeps of the child's own table. Without one, assume that
        each possible link to a held table was declared, unless that table's policy is unchanged since its last sweep.
        """
        history = self.history
        if not history.is_unrecorded or last_name(policy.table) in history.swept_tables:
            return
        unchanged = {peer.name for peer in self._policies if history.swept_versions.get(peer.name) == peer.version}
        records = [*(record for record in self._declared if record.policy not in unchanged), *self.undeclared]
        parents = [(record.policy, last_name(record.table_name)) for record in records if record.kind == HOLDS]
        parents += [
            (record.policy, name) for record in records if record.kind == GUARDED for name in record.detail.split(",")
        ]
        children = [
            SourceRecord(name, CHILD, table, column, UNCONFIRMED, parent)
            for table in (protecting_tables(self._catalog, policy) if parents else ())
            for name, parent in parents
            if parent not in ("", last_name(table))
            for column in possible_links(self._catalog, table, parent)
        ]
        self.undeclared += [
            child for child in dict.fromkeys(children) if child not in self.undeclared and not self.is_declared(child)
        ]

    def is_declared(self, record: SourceRecord) -> bool:
        """Return whether the policies, or a foreign key, still provide the protection in a record."""
        if record.kind == GUARDED:
            return last_name(record.table_name) in self._explained_guards
        if record.detail == UNCONFIRMED:
            return any(
                current.kind == CHILD
                and record.definition in current.definition.split(",")
                and self._names(record.table_name, current.table_name)
                and last_name(current.parent) == record.parent
                for current in self._declared
            )
        is_reflected_link = record.kind == CHILD and record.table_name.startswith(ANY_SCHEMA)
        if is_reflected_link and self._has_foreign_key(record, record.table_name.removeprefix(ANY_SCHEMA)):
            return True
        return any(
            (current.kind, current.definition) == (record.kind, record.definition)
            and (self._names(record.table_name, current.table_name) or self._is_renamed(record, current))
            and self._matches_same_rows(record, current)
            and (not is_reflected_link or self._leads_to_parent(record, current.parent))
            for current in self._declared
        )

    def _is_renamed(self, record: SourceRecord, current: SourceRecord) -> bool:
        """Return whether a policy has followed its own table to a new name."""
        installations = self._catalog.policy_records.get(current.policy, ())
        tables = [installed.policy.table for installed in installations]
        return (
            record.kind == HOLDS
            and any(record.table_name in (table, ANY_SCHEMA + last_name(table)) for table in tables)
            and any((policy.name, policy.table) == (current.policy, current.table_name) for policy in self._policies)
            and self.is_absent(record.table_name)
            and self._catalog.has_table(current.table_name)
        )

    def _is_in_other_schema(self, record: SourceRecord, tables: Collection[str]) -> bool:
        """Return whether a source's table is, or was last, in a schema that has none of ``tables``."""
        catalog = self._catalog
        related = {name for table in tables for name in (*catalog.parts(table), *catalog.partition_of(table))}
        schemas = {split_name(catalog.qualified_names.get(table, table))[0] for table in related}
        locations = [
            split_name(installed.current_names[name] or table)[0]
            for installed in catalog.policy_records.get(record.policy, ())
            for name, table in installed.tables.items()
            if record.table_name in (name, ANY_SCHEMA + last_name(name))
        ]
        return bool(locations) and schemas.isdisjoint(locations)

    def _matches_same_rows(self, record: SourceRecord, current: SourceRecord) -> bool:
        """Return whether a current declaration with the same definition covers the rows that a record did."""
        if record.detail in ("", current.detail):
            return True
        if record.kind == CHILD:
            return current.detail == "true"
        # If a key or tenant column is gone, the policy has followed its renaming.
        columns = {name.partition(".")[0] for name in record.detail.split(", ")}
        return not self._catalog.has_columns(current.table_name, columns)

    def missing_for(self, policy: RetentionPolicy) -> list[SourceRecord]:
        """Return the undeclared records that protected rows which the policy removes or changes."""
        if not self.undeclared:
            return []
        tables = protecting_tables(self._catalog, policy)
        missing = [record for record in self.undeclared if self._protects(record, policy, tables)]
        return sorted(missing, key=lambda record: (record.policy == policy.name, record.kind != HOLDS))

    def _protects(self, record: SourceRecord, policy: RetentionPolicy, tables: Collection[str]) -> bool:
        if record.kind == GUARDED:
            referred = set(record.detail.split(","))
            if record.policy == policy.name or any(self.is_absent(ANY_SCHEMA + name) for name in referred):
                return True
            return not referred.isdisjoint(map(last_name, tables))
        if record.policy != policy.name and self._is_in_other_schema(record, tables):
            return False
        # A table that no longer exists may have been renamed to any of these.
        is_absent = self.is_absent(record.table_name)
        matching = [table for table in tables if is_absent or self._names(record.table_name, table)]
        if record.kind == CHILD:
            may_be_renamed = is_absent and record.table_name.startswith(ANY_SCHEMA)
            if may_be_renamed and any(self._has_foreign_key(record, table) for table in matching):
                return False
            return any(self._is_lost_link(record, policy, table) for table in matching)
        return bool(matching)

    def _is_lost_link(self, record: SourceRecord, policy: RetentionPolicy, table: str) -> bool:
        """Return whether rows of ``table`` would inherit holds if a former child were still declared."""
        catalog, columns = self._catalog, set(record.definition.split(","))
        excluded = (name.rpartition(".") for name in policy.not_owned_by)
        if (
            any(name.lower() in columns and self._names(owner or policy.table, table) for owner, _, name in excluded)
            or self._has_foreign_key(record, table)
            or not catalog.has_columns(table, columns)
        ):
            return False
        if record.detail == UNCONFIRMED:
            return True
        records = [*self._declared, *self.undeclared]
        owners = self._with_owners(record.parent, records)
        holds = [other for other in records if other.kind == HOLDS]
        return any(_is_namesake(other, owner) or self.is_absent(owner) for other in holds for owner in owners)

    def _with_owners(self, table: str, records: Sequence[SourceRecord]) -> list[str]:
        """Return a table and its owners at any depth, by foreign keys and by the children in ``records``."""
        catalog, owners = self._catalog, [table]
        for owner in owners:
            name = owner.removeprefix(ANY_SCHEMA)
            related = {last_name(part) for part in (*catalog.parts(name), *catalog.partition_of(name))}
            parents = [
                other.parent for other in records if other.kind == CHILD and last_name(other.table_name) in related
            ]
            parents += [key.to for key in catalog.of(name) if not catalog.resets(key)]
            owners += set(parents).difference(owners)
        return owners

    def _leads_to_parent(self, record: SourceRecord, table: str) -> bool:
        """Return whether ``table`` is the parent in a child record, or inherits that parent's holds."""
        owners = self._with_owners(table, self._declared)
        return self.is_absent(record.parent) or any(self._names(record.parent, owner) for owner in owners)

    def is_absent(self, recorded: str) -> bool:
        """Return whether no table has a recorded name."""
        catalog = self._catalog
        if catalog.is_postgres and recorded.startswith(ANY_SCHEMA):
            return not any(
                last_name(name) == last_name(recorded) for name in filter(catalog.has_table, catalog.qualified_names)
            )
        return not catalog.has_table(recorded.removeprefix(ANY_SCHEMA))

    def _has_foreign_key(self, record: SourceRecord, table: str) -> bool:
        """Return whether a foreign key on the columns of a child record passes its parent's holds on to ``table``."""
        catalog, columns = self._catalog, set(record.definition.split(","))
        return any(
            columns <= set(map(str.lower, key.columns))
            and not catalog.resets(key)
            and self._leads_to_parent(record, key.to)
            for key in catalog.of(table)
        )

    def _names(self, recorded: str, table: str) -> bool:
        """Return whether a recorded name refers to ``table``, or to a table that shares rows with it."""
        if recorded == table:
            return True
        related = (*self._catalog.parts(table), *self._catalog.partition_of(table))
        if last_name(recorded) not in map(last_name, related):
            return False
        return recorded.startswith(ANY_SCHEMA) or self._catalog.overlap(recorded, table)


def _is_namesake(record: SourceRecord, table: str) -> bool:
    return last_name(record.table_name) == last_name(table)


def _is_same_source(record: SourceRecord, other: SourceRecord) -> bool:
    """Return whether two records, which may be of different policies, describe one declaration."""
    tables = {record.table_name, other.table_name}
    is_same_table = len(tables) == 1 or (
        _is_namesake(record, other.table_name) and any(table.startswith(ANY_SCHEMA) for table in tables)
    )
    return is_same_table and (record.kind, record.definition) == (other.kind, other.definition)


def _distinct(records: Sequence[SourceRecord]) -> list[SourceRecord]:
    """Return the first record of each source."""
    return [
        record
        for position, record in enumerate(records)
        if not any(_is_same_source(record, earlier) for earlier in records[:position])
    ]


def describe_sources(records: Sequence[SourceRecord]) -> list[str]:
    """Describe each source in ``records`` once."""
    return list(map(_describe, _distinct(records)))


def _describe(record: SourceRecord) -> str:
    table = record.table_name.removeprefix(ANY_SCHEMA)
    if record.kind == GUARDED:
        return f"an earlier release guarded {table} as a hold table"
    if record.kind == CHILD:
        parent = record.parent.removeprefix(ANY_SCHEMA)
        verb = "may have been" if record.detail == UNCONFIRMED else "was"
        child = f"{table}.{record.definition} {verb} a child of {parent}"
        return f"under policy {record.policy}, {child} and inherited its holds"
    matched_by = f", matched by {record.detail}" if record.detail else ""
    return f"under policy {record.policy}, {table} had holds ({record.definition}){matched_by}"
