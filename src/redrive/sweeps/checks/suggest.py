"""Draft a commented policy from a live schema.

Columns are recognised by type and name. Where a guess could be wrong, the draft chooses the option that deletes less.
"""

import json
import re
import textwrap
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import asdict, replace
from itertools import chain
from typing import Any, Final

import sqlalchemy as sa
from sqlalchemy import Connection

from redrive.domain.handlers import OWN_RETENTION
from redrive.domain.spelling import did_you_mean
from redrive.domain.units import DAY
from redrive.errors import ConfigError, InvalidInput, NotFound
from redrive.sweeps.catalog.links import nullable_columns
from redrive.sweeps.catalog.proposals import ReferenceProposals, declaration, tenant_tables
from redrive.sweeps.catalog.references import ForeignKey, SchemaCatalog
from redrive.sweeps.checks.django_models import ModelRelations
from redrive.sweeps.checks.hold_advice import (
    ancestors,
    declared_sources,
    possible_owners,
    undeclared_columns,
    unlinked_holds,
    unreached_holds,
)
from redrive.sweeps.checks.indexes import missing_indexes
from redrive.sweeps.checks.polymorphic import polymorphic_references
from redrive.sweeps.database.columns import NUMBERS, split_name, table_clause
from redrive.sweeps.policies.naming import HOLD, TENANTS, matching_names, to_snake_case
from redrive.sweeps.policies.options import build
from redrive.sweeps.policies.policy import UNITS, Holds, RetentionPolicy, last_name
from redrive.sweeps.selection.rows import Rows

# Patterns match names in snake case. Earlier patterns are preferred.
_EXPIRY_PATTERN: Final = r"expir(e|es|y|ation)(_?(at|on|date|time))?|valid_until"
_DELETION_PATTERN: Final = r"(retain|keep)_until|(delete|purge)_after|purge_(at|on)"
_DISPOSABLE_PATTERN: Final = r"(.*_)?(session|token|cache|lock|lease|nonce|otp|challenge|verification|reset)s?"
"""The name of a table whose rows are useless once they have expired, unlike a poll, a subscription or a contract."""
_AGE_PATTERNS: Final = (
    r"(closed|resolved)_(at|on)",
    r"(date_)?(creat|insert).*",
    r"(?!.*(updat|modif|edit|delet|birth)).*",
    r".*",
)
"""A closing time comes first, because it is NULL while a ticket or case is open, and NULL never expires."""
_TIME_PATTERN: Final = (
    r"(.*_)?(at|on|date|time|timestamp|ts|unix|created|updated|expires|until|after)"
    r"|(create|update|delete|expire)[ds]?at"
)
_RELEASED_PATTERN: Final = r"(is_)?(released|lifted)(_at|_on)?"
_MAX_DEPTH: Final = 4
"""The number of foreign keys that are followed to find a tenant or nested children."""
_SAMPLE_SIZE: Final = 1000


def suggest(db: Connection, table: str, database: str | None = None, policies: Sequence[RetentionPolicy] = ()) -> str:
    """Return a policy for a table as TOML.

    ``database`` is the URL or ``env:NAME`` by which ``db`` was opened, and ``policies`` are the existing policies.
    """
    schema, name = split_name(table)
    tables = [
        f"{schema}.{table_name}" if schema else table_name for table_name in sa.inspect(db).get_table_names(schema)
    ]
    if table not in tables:
        hint = did_you_mean(table, tables, "use SCHEMA.TABLE, or --database if it is in another database")
        raise NotFound(f"there is no table {table}", param="table", hint=hint)
    draft = _Draft(
        SchemaCatalog(db),
        table,
        [table_name for table_name in tables if not last_name(table_name).startswith("redrive_")],
        policies,
    )
    policy_name = re.sub(r"[^a-z0-9]+", "_", to_snake_case(name)).strip("_")
    return draft.write(f"{policy_name}_rows" if policy_name == OWN_RETENTION else policy_name or "rows", database)


class _Draft:
    def __init__(
        self, catalog: SchemaCatalog, table: str, tables: list[str], policies: Sequence[RetentionPolicy]
    ) -> None:
        self._catalog = catalog
        self._table = table
        self._other_tables = [name for name in tables if name != table and not catalog.partition_of(name)]
        self._policies = policies
        self._columns = catalog.columns(table)
        required = catalog.not_null_columns(table) | set(catalog.primary_key(table))
        self._key = next((key for key in catalog.unique_keys(table) if required.issuperset(key)), ())
        self._hold_tables = [name for name in tables if name != table and matching_names([split_name(name)[1]], HOLD)]
        self._proposals = ReferenceProposals(catalog)
        self._models = ModelRelations()
        self._has_guessed_set_null = False
        self._proposed_keys: dict[str, dict[ForeignKey, str]] = {}
        """For each table that the draft can delete from, the proposed references to it and their declarations."""
        self._ambiguous_references: dict[str, None] = {}
        """The declarations of columns that fit several tables. A wrong one would make archives fail to restore."""
        self._optional_tenants: dict[str, None] = {}
        """Nullable tenant columns. Clearing one could share a row with every tenant, so the draft leaves the choice."""
        self._options: dict[str, Any] = {}
        self._lines: list[str] = []

    def write(self, name: str, database: str | None) -> str:
        self._add_comment("Review each option, add this policy to redrive.toml, and run:")
        self._lines += [f"#   redrive sweep install && redrive sweep check {name}", f"[cleanup.{name}]"]
        self._set_option("table", self._table)
        if database is not None and re.search(r"://[^/]*:.*@|password=", database):
            self._set_option("database", "env:DATABASE_URL", "Set this variable to the URL, which contains a password.")
        elif database is not None:
            self._set_option("database", database)
        if self._key:
            self._set_option("key", _one_or_list(self._key))
        else:
            self._add_comment(
                "REVIEW: the table has no unique key on NOT NULL columns. Add one, and set key to its columns."
            )
        self._suggest_tenant()
        self._suggest_age()
        self._set_option("max_share", "20%", "A sweep that would delete more of any table waits for confirmation.")
        if children := [*self._children(self._table), *self._polymorphic_children()]:
            self._add_comment(
                "These tables refer to this one. Uncomment a line to delete its rows too or, with set_null, to keep "
                "them and clear the reference. Until then, a foreign key or declared reference "
                "keeps the row that it refers to, and a polymorphic reference (with where) is left dangling."
            )
            if self._has_guessed_set_null:
                self._add_comment(
                    "REVIEW: set_null is drafted for nullable columns, so those rows are KEPT. "
                    "To delete them instead, remove action from their entry."
                )
            self._lines += ["children = [", *(f"  # {_to_toml(child)}," for child in children), "]"]
        if self._optional_tenants:
            self._add_comment(
                f"REVIEW: these nullable columns look like tenants: {', '.join(self._optional_tenants)}. Their rows "
                "block the deletion until you add them to children. Use set_null only if a row without a tenant is "
                "not shared with every tenant."
            )
        if self._options.get("tenant"):
            self._add_comment(
                "REVIEW: with an archive, every tenant's holds and pauses keep all archived rows. If rows never change "
                "tenant, or you record each rename and merger with redrive sweep move-tenant OLD NEW, set "
                "permanent_tenants to true. Otherwise set it to false."
            )
        self._suggest_references()
        if rows := self._suggest_holds(name):
            self._list_consequences(rows)
        return "\n".join([*self._lines, ""])

    def _suggest_tenant(self) -> None:
        """Choose the nearest column that is named like a tenant or refers to one, preferably a NOT NULL column."""
        catalog, paths = self._catalog, [(self._table, tuple[str, ...]())]
        tenants, options = tenant_tables(catalog, self._policies), list[tuple[bool, tuple[str, ...], list[str]]]()
        known = [str(policy.tenant) for policy in self._policies if policy.key_columns != (policy.tenant,)]
        for table, via in paths:
            columns, keys = sorted(catalog.columns(table)), [key for key in catalog.of(table) if not key.columns[1:]]
            names = [*filter(columns.__contains__, known), *matching_names(columns, *TENANTS)]
            names += [key.columns[0] for key in keys if key.to in tenants and table not in tenants]
            nullable = nullable_columns(catalog, table, columns)
            required = [name for name in names if name not in nullable]
            options += [(not required, via, list(dict.fromkeys(required or names)))] if names else []
            for key in keys if len(via) < _MAX_DEPTH and not required else ():
                if key.columns[0] not in nullable and key.to not in dict(paths):
                    paths.append((key.to, (*via, *key.columns)))
        if not options:
            self._set_option("tenant", False, "No column looks like a tenant.")
            return
        is_nullable, via, names = min(options, key=lambda option: option[0])
        note = _other_candidates_note(names) + " Rows without a tenant stay until you set without_tenant." * is_nullable
        tenant = {"via": _one_or_list(via), "column": names[0]} if via else names[0]
        self._set_option("tenant", tenant, f"Each tenant is swept and reported separately.{note}")

    def _suggest_age(self) -> None:
        """Choose by name the time column that decides when a row is deleted.

        A column that stores a deletion deadline becomes ``expires``. Otherwise, write ``age`` and ``keep``.
        """
        units = dict(self._time_columns())
        times = [name for name in units if not matching_names([name], HOLD)]
        deadlines = matching_names(
            times,
            _DELETION_PATTERN,
            *([_EXPIRY_PATTERN] if matching_names([split_name(self._table)[1]], _DISPOSABLE_PATTERN) else []),
        )
        candidates = list(dict.fromkeys([*deadlines, *matching_names(times, *_AGE_PATTERNS)]))
        if not candidates:
            self._add_comment(
                'REVIEW: no time column was found. Set age and keep, and unit = "s" if the time is a number.'
            )
            return
        if deadlines:
            self._set_option(
                "expires",
                candidates[0],
                f"A row is deleted once this time has passed.{_other_candidates_note(candidates)}",
            )
        else:
            self._set_option(
                "age", candidates[0], f"The retention period starts at this time.{_other_candidates_note(candidates)}"
            )
            self._set_option("keep", "10y", 'Replace this with your retention period, such as "90d", "18mo" or "7y".')
            for name in matching_names(times, _EXPIRY_PATTERN)[:1]:
                self._add_comment(f'If rows are useless after {name}, replace age and keep with expires = "{name}".')
        if unit := units[candidates[0]]:
            self._set_option("unit", unit, f"Inferred from the values of {candidates[0]}.")

    def _time_columns(self) -> Iterator[tuple[str, str | None]]:
        """Yield each column that stores a time, with its unit if it is numeric."""
        is_postgres = self._catalog.is_postgres
        for name, column_type in self._columns.items():
            is_time_type = isinstance(column_type, sa.DateTime | sa.Date)
            if is_time_type and is_postgres:
                yield name, None
            elif is_time_type or (
                matching_names([name], _TIME_PATTERN) and (isinstance(column_type, NUMBERS) or not is_postgres)
            ):
                column = table_clause(self._table, {name: sa.types.NullType()}).c[name]
                sample = sa.select(column).where(column.is_not(None)).limit(_SAMPLE_SIZE).subquery()
                value = self._catalog.db.scalar(sa.select(sa.func.max(sample.c[0])))
                if isinstance(value, int | float):
                    # Guess the unit: it must place the largest sampled value 1 to 200 years after the Unix epoch.
                    yield from ((name, unit) for unit, us in UNITS.items() if 1 < value * us / (365 * DAY) < 200)
                elif not isinstance(column_type, NUMBERS):
                    yield name, None

    def _suggest_holds(self, policy_name: str) -> Rows | None:
        """Write ``holds`` from the columns and tables whose names suggest legal holds, and return the resolved draft.

        If a possible hold is unclear, or a known one does not reach the rows, leave the option commented out.
        """
        sources = [self._hold_column(name) for name in matching_names(self._columns, HOLD)]
        tables = {table: self._hold_table(table) for table in self._hold_tables}
        sources += filter(None, tables.values())
        for source in filter(None, tables.values()):
            self._review_narrower_holds(source)
        unclear_sources = [table for table, source in tables.items() if source is None]
        installed = [record.policy for record in self._catalog.stored_records if record.hold_links]
        known = list(declared_sources(policies := [*self._policies, *installed]))
        if any(isinstance(holds, Holds) and self._catalog.overlap(holds.table, self._table) for _, holds in known):
            self._add_comment("REVIEW: deleting a row of this table ENDS its hold. Select released holds with where.")
            unclear_sources.append(self._table)
        rows = self._resolve(policy_name, sources or False)
        owners = rows.graph.root.owners if rows else ()
        for text in sorted({f"{owner.table}: {source.holds}" for owner in owners for source in owner.protections}):
            self._add_comment(f"Rows inherit the holds on {text}.")
        for table, holds in dict.fromkeys(unreached_holds(self._catalog, rows.graph, policies) if rows else known):
            unclear_sources.append(f"{table} ({holds})")
            advice = f"To inherit them, declare a child of {table}, or a key or reference without SET NULL."
            if self._options["tenant"] and isinstance(holds, Holds) and holds.tenant:
                entry = {name: text for name, text in asdict(replace(holds, object=None, names=None)).items() if text}
                sources += [] if entry in sources else [entry]
                advice = "With their entry below, any open hold keeps all rows of its tenant."
            self._add_comment(f"REVIEW: a sweep may DELETE rows despite the holds on {table} ({holds}). {advice}")
        value = _one_or_list(sources) if sources else False
        unclear_sources += self._review_owners(rows)
        if unclear_sources:
            self._add_comment(
                f"REVIEW: check whether {', '.join(unclear_sources)} can hold these rows, then complete this option."
            )
            self._lines.append(f"# holds = {_to_toml(value)}")
        elif sources:
            self._set_option("holds", value, "Recognised by name. Add any other source of legal holds.")
        else:
            self._set_option("holds", False, 'No holds were recognised here. For a flag, use { column = "held" }.')
        return rows

    def _review_owners(self, rows: Rows | None) -> list[str]:
        """Point out the owners' holds that would not reach the rows, and return the columns that no policy declares."""
        catalog, sources = self._catalog, list[str]()
        links = dict(possible_owners(catalog, rows.graph, [self._table])) if rows else {}
        for _, message, hint in unlinked_holds(catalog, rows.graph, links) if rows else ():
            self._add_comment(f"REVIEW: this policy cannot run yet: {message} ({hint})")
        for owner in list(dict.fromkeys(chain(ancestors(catalog, [self._table]), *links.values())))[1:]:
            if columns := undeclared_columns(catalog, owner, self._policies):
                self._add_comment(f"Holds on {owner} protect these rows only if a policy for {owner} declares them.")
                sources += [f"{owner}.{name}" for name in columns]
        return sources

    def _review_narrower_holds(self, source: dict[str, Any]) -> None:
        """Point out a hold table's other nullable references, which may limit a hold to a part of the swept row."""
        catalog, table, columns = self._catalog, source["table"], source["object"]
        used = {
            *([columns] if isinstance(columns, str) else columns),
            source.get("tenant"),
            *catalog.primary_key(table),
        }
        keys = {name for key in catalog.of(table) for name in key.columns}
        optional = [name for name in catalog.columns(table) if name not in used | catalog.not_null_columns(table)]
        references = [name for name in optional if name in keys or matching_names([name], ".+_(id|uuid)")]
        others = matching_names(references, r"(.*_)?by(_.*)?", *TENANTS)
        if objects := [name for name in references if name not in others]:
            where = " AND ".join(f"{self._quote(name)} IS NULL" for name in objects)
            self._add_comment(
                f"REVIEW: a hold in {table} with {' or '.join(objects)} set also holds the whole row of {self._table}. "
                "If such a hold covers only that object, and another policy declares it, add to this hold source:"
            )
            self._lines.append(f"#   where = {_to_toml(where)}")

    def _hold_column(self, name: str) -> dict[str, Any]:
        """Describe a hold on the row. A time is read as the start of the hold, unless it is named like an end."""
        column_type = self._columns[name]
        if isinstance(column_type, sa.Boolean) or matching_names([name], ".*until"):
            return {"column": name}
        if isinstance(column_type, NUMBERS) and not matching_names(
            [name], _TIME_PATTERN, ".*_id"
        ):  # a flag, or a numeric time
            return {"where": f"coalesce({self._quote(name)}, 0) <> 0"}
        return {"where": f"{self._quote(name)} IS NOT NULL"}

    def _hold_table(self, table: str) -> dict[str, Any] | None:
        """Build the ``holds`` entry for a legal hold table, or return None if its link to the swept table is unclear.

        ``object`` is the hold's column that identifies the protected row, and ``names`` is the column that it refers to
        if that is not the key.
        """
        columns, source = self._catalog.columns(table), dict[str, Any](table=table)
        keys = [key for key in self._catalog.to(self._table) if self._catalog.overlap(key.table, table)]
        stem = re.escape(to_snake_case(split_name(self._table)[1]).removesuffix("s"))
        if len(keys) == 1:
            source["object"] = _one_or_list(keys[0].columns)
            if keys[0].referred != self._key:
                source["names"] = _one_or_list(keys[0].referred)
        elif not keys and (linked := matching_names(columns, rf"{stem}s?(_?id)?")):
            source["object"] = linked[0]
        else:
            return None
        tenant = self._options["tenant"]
        if (column := tenant["column"] if isinstance(tenant, dict) else tenant) in columns:
            source["tenant"] = column
        if released := matching_names(columns, _RELEASED_PATTERN):
            source["released"] = released[0]
        elif active := matching_names(columns, "(is_)?active"):
            source["active"] = active[0]
        return source

    def _children(self, *path: str) -> Iterator[dict[str, Any]]:
        """Yield a ``children`` entry for each table whose foreign keys would block deleting rows from ``path[-1]``."""
        catalog, seen_keys = self._catalog, set()
        keys = self._keys_to(path[-1])
        for key in keys if len(path) <= _MAX_DEPTH else ():
            table = catalog.whole_table(key.table)
            excluded = self._is_hold_table(table) or (not key.enforced and self._is_listed_above(table, path))
            if excluded or key.action.startswith("SET") or (table, key.columns) in seen_keys:
                continue
            seen_keys.add((table, key.columns))
            child = {"table": table, "column": _one_or_list(key.columns)}
            action = "delete" if key.action == "CASCADE" else self._choose_action(table, key)
            if action == "set_null":
                yield child | {"action": action}
            if action != "delete":
                continue
            if any(catalog.overlap(table, ancestor) for ancestor in path):
                continue
            nested = list(self._children(*path, table))
            if nested or key.action != "CASCADE":
                yield child | ({"children": nested} if nested else {})

    def _choose_action(self, table: str, key: ForeignKey) -> str:
        """Return ``delete``, ``set_null`` or ``keep`` for a reference: as its Django model does, or by its columns."""
        if action := self._models.action(table, key.columns, key.to):
            return action
        if not (nullable := nullable_columns(self._catalog, table, key.columns)):
            return "delete"
        if matching_names(nullable, *TENANTS) == list(nullable):
            self._optional_tenants[f"{table}.{nullable[0]}"] = None
            return "keep"
        self._has_guessed_set_null = True
        return "set_null"

    def _keys_to(self, table: str) -> list[ForeignKey]:
        """Return the known and the proposed references to a table, and note the proposed ones for the draft."""
        if table not in self._proposed_keys:
            self._proposed_keys[table] = {}
            for link in (link for link in self._proposals.to(table) if not self._is_hold_table(link.table)):
                candidates = [other for other in self._proposals.of(link.table) if other.columns == link.columns]
                if candidates[1:]:
                    self._ambiguous_references |= dict.fromkeys(map(declaration, candidates))
                else:
                    key = ForeignKey(link.table, link.columns, table, link.referred, "NO ACTION", enforced=False)
                    self._proposed_keys[table][key] = declaration(link)
        return [*self._catalog.to(table), *self._proposed_keys[table]]

    def _is_listed_above(self, table: str, path: Sequence[str]) -> bool:
        """Return whether a table is already a child higher up in ``path``, as most are of the tenants' table."""
        return any(
            key.table == table
            and key.action in ("NO ACTION", "RESTRICT", "CASCADE")
            and not nullable_columns(self._catalog, table, key.columns)
            for ancestor in path[:-1]
            for key in self._keys_to(ancestor)
        )

    def _is_hold_table(self, table: str) -> bool:
        return any(self._catalog.overlap(table, hold_table) for hold_table in self._hold_tables)

    def _suggest_references(self) -> None:
        """Declare the proposed references to the table and to its possible children, so that none is left dangling."""
        if lines := [line for keys in self._proposed_keys.values() for line in keys.values()]:
            self._add_comment(
                "These columns have no foreign key, but their names and types suggest a reference. If one is wrong, "
                'delete its line and its children entry, and add it to not_references as "table.column".'
            )
            self._options["references"] = lines
            self._lines += ["references = [", *(f"  {_to_toml(line)}," for line in lines), "]"]
        if self._ambiguous_references:
            self._add_comment(
                "REVIEW: these columns fit several tables. Add the right line of each to references, or a sweep may "
                "leave orphans:"
            )
            self._lines += [f"#   {_to_toml(line)}" for line in self._ambiguous_references]

    def _polymorphic_children(self) -> Iterator[dict[str, Any]]:
        """Yield a ``children`` entry for each polymorphic reference whose rows name the swept table."""
        for table in self._other_tables if len(self._key) == 1 else ():
            references = () if table in self._hold_tables else polymorphic_references(self._catalog, table, self._table)
            for column, type_column in references:
                if not matching_names([column], *TENANTS):
                    child = {"table": table, "column": column}
                    where = f"{self._quote(type_column.name)} = '{type_column.value}'"
                    nested = list(self._children(self._table, table))
                    yield child | {"where": where} | ({"children": nested} if nested else {})

    def _resolve(self, name: str, holds: object) -> Rows | None:
        """Resolve the draft as a sweep would, among the policies that it does not replace, or explain why it cannot."""
        peers = tuple(policy for policy in self._policies if policy.name != name)
        try:
            return Rows.reflect(self._catalog.db, replace(build(name, **self._options, holds=holds), peers=peers))
        except (ConfigError, InvalidInput) as exc:
            self._add_comment(
                f"REVIEW: this policy cannot run yet: {exc.message}" + (f" ({exc.hint})" if exc.hint else "")
            )
            return None

    def _list_consequences(self, rows: Rows) -> None:
        """List the draft's assumed time zones, cascades and missing indexes."""
        if rows.graph.age_lacks_zone(rows.policy, rows.graph.root.table):
            self._add_comment(f"{rows.policy.age} has no time zone, and is read as UTC-12 until you set one.")
            self._lines.append('# timezone = "Area/City"')
        if cascades := dict.fromkeys(node.table for node in rows.graph.nodes[1:]):
            self._add_comment(f"ON DELETE CASCADE also deletes rows of: {', '.join(cascades)}.")
        if indexes := dict.fromkeys(missing.fix for missing in missing_indexes(self._catalog, rows)):
            self._add_comment("Create these indexes before the first sweep:")
            self._lines += [f"#   {line}" for index in indexes for line in f"{index};".splitlines()]

    def _quote(self, name: str) -> str:
        return self._catalog.db.dialect.identifier_preparer.quote(name)

    def _set_option(self, option: str, value: object, comment: str = "") -> None:
        self._options[option] = value
        self._add_comment(comment)
        self._lines.append(f"{option} = {_to_toml(value)}")

    def _add_comment(self, text: str) -> None:
        self._lines += [f"# {line}" for line in textwrap.wrap(text, 100)]


def _other_candidates_note(candidates: list[str]) -> str:
    return f" Other candidates: {', '.join(candidates[1:])}." if candidates[1:] else ""


def _one_or_list(values: Iterable[object]) -> object:
    first, *remaining = values
    return [first, *remaining] if remaining else first


def _to_toml(value: object) -> str:
    """Format a value as inline TOML."""
    if isinstance(value, dict):
        return "{ " + ", ".join(f"{name} = {_to_toml(item)}" for name, item in value.items()) + " }"
    return f"[{', '.join(map(_to_toml, value))}]" if isinstance(value, list) else json.dumps(value, ensure_ascii=False)
