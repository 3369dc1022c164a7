"""Keep a policy's table names bound to the tables that they meant when the policy was installed.

PostgreSQL skips the missing schemas and tables of a search path, so a name can come to mean another tenant's table.
"""

from collections.abc import Callable, Mapping
from dataclasses import replace
from itertools import takewhile

import sqlalchemy as sa

from redrive.errors import ConfigError
from redrive.sweeps.catalog.policy_records import PolicyRecord, named_tables
from redrive.sweeps.catalog.references import SchemaCatalog
from redrive.sweeps.database.columns import split_name
from redrive.sweeps.database.tables import SWEEP
from redrive.sweeps.policies.policy import Child, Holds, RetentionPolicy, RowHold


def record_of(catalog: SchemaCatalog, policy: RetentionPolicy) -> PolicyRecord | None:
    """Return the record of a policy's installation for its current table."""
    records = catalog.policy_records.get(policy.name, ())
    return next((record for record in records if record.policy.table == policy.table), None)


def former_names(catalog: SchemaCatalog, table: str) -> set[str]:
    """Return the vanished tables of the policies that have since been installed for ``table``."""
    return {
        record.policy.table
        for records in catalog.policy_records.values()
        if any(catalog.canonical_name(record.policy.table) == table for record in records)
        for record in records
        if not catalog.has_table(record.policy.table)
    }


def check_resolved_tables(catalog: SchemaCatalog, policy: RetentionPolicy) -> None:
    """Raise :class:`ConfigError` if one of the policy's names now means a table in another schema."""
    for name, intended in displaced_tables(catalog, policy).items():
        actual = catalog.qualified_names[name]
        raise ConfigError(
            f"in policy {policy.name}, {name} stands for {intended}, but the search path now leads to {actual}",
            param="table",
            hint=f'if {intended} was dropped, remove the policy; to use the other table, name it "{actual}"',
        )


def check_search_path(catalog: SchemaCatalog, record: PolicyRecord) -> None:
    """Raise :class:`ConfigError` if a policy was installed with another search path, and so for other tables."""
    for name in named_tables(record.policy):
        table = record.tables.get(name, name)
        if table != name and all(schema.name != split_name(table)[0] for schema in catalog.search_path):
            message = f"policy {record.policy.name} was installed for {table}, which is not on this search path"
            raise ConfigError(message, param="database", hint="use that policy's database setting")


def displaced_tables(catalog: SchemaCatalog, policy: RetentionPolicy) -> dict[str, str]:
    """Return the intended table of each name that resolves to another one, unless the search path was edited."""
    names = [*named_tables(policy), *([policy.periods.table] if policy.periods else [])]
    actual = {name: table for name in names if (table := catalog.qualified_names.get(name, name)) != name}
    if not actual:
        return {}
    if (record := record_of(catalog, policy)) is None or not record.tables:
        schema = _skipped_schema(catalog, policy)
        return {} if schema is None else {name: f"{schema}.{name}" for name in actual}
    return {
        name: intended
        for name, table in actual.items()
        if table not in (intended := record.tables.get(name, table), record.current_names.get(name))
        and any(schema.name == split_name(intended)[0] for schema in catalog.search_path)
    }


def _skipped_schema(catalog: SchemaCatalog, policy: RetentionPolicy) -> str | None:
    """Return a missing schema that may have had the table of an unrecorded policy, and perhaps the record too."""
    table = catalog.qualified_names.get(policy.table, policy.table)
    earlier = takewhile(lambda schema: schema.name != split_name(table)[0], catalog.search_path)
    has_swept = sa.select(sa.exists().where(SWEEP.c.policy == policy.name))
    for schema in earlier if table != policy.table else ():
        if schema.is_missing and (
            schema.has_installation or not (catalog.has_table(SWEEP.name) and catalog.db.scalar(has_swept))
        ):
            return str(schema.name)
    return None


def resolve_peer(catalog: SchemaCatalog, policy: RetentionPolicy, peer: RetentionPolicy) -> RetentionPolicy:
    """Return another policy with the names that its tables have on this connection, whose search path may differ."""
    if not catalog.is_postgres or peer.database == policy.database:
        return peer
    records = [record for record in catalog.all_policy_records.get(peer.name, ()) if record.policy.table == peer.table]
    if not records or any(record.tables != records[0].tables for record in records):
        return peer
    names = {
        name: table
        for name, table in records[0].tables.items()
        if catalog.qualified_names.get(name, "") not in (table, records[0].current_names[name])
    }
    return replace(with_table_names(peer, names), database=policy.database) if names else peer


def follow_tables(catalog: SchemaCatalog, policy: RetentionPolicy) -> RetentionPolicy:
    """Return a policy with the current names of the tables that it deleted from, and without dropped children."""
    names, record = displaced_tables(catalog, policy), record_of(catalog, policy)
    for name, current in record.current_names.items() if record else ():
        is_hold_table = any(isinstance(holds, Holds) and holds.table == name for holds in policy.all_holds)
        if current and not is_hold_table and (name in names or not catalog.has_table(name)):
            names[name] = current

    def existing(children: tuple[Child, ...]) -> tuple[Child, ...]:
        return tuple(
            replace(child, children=existing(child.children), set_null=existing(child.set_null))
            for child in children
            if catalog.has_table(child.table)
        )

    policy = with_table_names(policy, names)
    return replace(policy, children=existing(policy.children), set_null=existing(policy.set_null))


def with_table_names(policy: RetentionPolicy, names: Mapping[str, str]) -> RetentionPolicy:
    """Return a policy whose table, children and hold tables have other names."""

    def rename(children: tuple[Child, ...]) -> tuple[Child, ...]:
        return tuple(
            replace(
                child,
                table=names.get(child.table, child.table),
                children=rename(child.children),
                set_null=rename(child.set_null),
            )
            for child in children
        )

    return map_holds(
        replace(
            policy,
            table=names.get(policy.table, policy.table),
            children=rename(policy.children),
            set_null=rename(policy.set_null),
        ),
        lambda holds: replace(holds, table=names.get(holds.table, holds.table)) if isinstance(holds, Holds) else holds,
    )


def map_holds(policy: RetentionPolicy, convert: Callable[[Holds | RowHold], Holds | RowHold | None]) -> RetentionPolicy:
    """Return a policy with each of its hold sources converted, or removed if ``convert`` returns None."""

    def convert_child(child: Child) -> Child:
        holds = tuple(filter(None, map(convert, child.holds)))
        return replace(child, holds=holds, children=tuple(map(convert_child, child.children)))

    holds = tuple(filter(None, map(convert, policy.all_holds)))
    return replace(policy, holds=None, extra_holds=holds, children=tuple(map(convert_child, policy.children)))
