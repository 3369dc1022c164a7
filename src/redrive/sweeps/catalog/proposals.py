"""Propose the references that a schema lacks, from the names and types of its columns."""

import re
from collections import defaultdict
from collections.abc import Iterable, Iterator
from typing import Final, NamedTuple

import sqlalchemy as sa

from redrive.sweeps.catalog.graph import TableLink
from redrive.sweeps.catalog.references import SchemaCatalog
from redrive.sweeps.database.columns import quote_table, split_name
from redrive.sweeps.database.tables import dialect_of, statement
from redrive.sweeps.policies.naming import TENANTS, matching_names, table_spellings, to_snake_case
from redrive.sweeps.policies.policy import RetentionPolicy
lazy from redrive.ledger.sqlite import migrate

_REFERENCE_NAME: Final = re.compile(
    r"(?!(?:\w*_)?(?:(?:in)?val|row|rig|sol|rap|lip)id$)(\w+?)(?:(?:_ptr)?_|(?<=[a-z]{3}))(?:id|uuid)"
)
"""Django's inheritance adds ``_ptr``. Without an underscore, a noun needs three letters, and ``valid`` is a word."""
_DECLARABLE_NAME: Final = re.compile(r"[A-Za-z_]\w{0,62}(\.[A-Za-z_]\w{0,62}){1,2}", re.ASCII)


class _Neighbourhood(NamedTuple):
    """The tables of one schema or search path."""

    families: dict[tuple[str, str], str | None]
    """The kind of type of each table and column. None if a SQLite column has no type."""
    referrers: dict[str, list[tuple[str, str]]]
    """The tables and columns that are named after each table."""
    parents: dict[str, list[tuple[str, str]]]
    """Each table's columns that are named after a table, with that table."""
    unmatched: dict[str, list[str]]
    """Each table's columns that are named like a reference, but after no table: ``author_id`` or ``created_by``."""


class ReferenceProposals:
    """Finds columns that are named after a table as Rails, Django and Prisma name them, and have its key's type."""

    def __init__(self, catalog: SchemaCatalog) -> None:
        self._catalog = catalog
        self._by_schema: dict[str | None, _Neighbourhood] = {}

    def to(self, table: str) -> list[TableLink]:
        """Return the likely references to a table, except known references and polymorphic ones."""
        whole = self._catalog.whole_table(table)
        columns = self._neighbourhood(whole).referrers.get(whole, ())
        return [link for referrer, column in columns if (link := self.link(referrer, column, whole))]

    def of(self, table: str) -> list[TableLink]:
        """Return the likely references from a table, with the same exceptions as :meth:`to`."""
        whole = self._catalog.whole_table(table)
        columns = self._neighbourhood(whole).parents.get(whole, ())
        return [link for column, parent in columns if (link := self.link(whole, column, parent))]

    def unmatched(self, table: str, parent: str) -> list[TableLink]:
        """Return the references to ``parent`` that a table's columns could be, although their names do not show it."""
        whole = self._catalog.whole_table(table)
        columns = self._neighbourhood(whole).unmatched.get(whole, ())
        return [link for column in columns if (link := self.link(whole, column, self._catalog.whole_table(parent)))]

    def link(self, table: str, column: str, parent: str) -> TableLink | None:
        """Return a reference to ``parent``, unless the column has another type, or is known or polymorphic."""
        catalog, families = self._catalog, self._neighbourhood(parent).families
        if (table, column) not in families or len(key := catalog.primary_key(parent)) != 1:
            return None
        is_possible = (
            len({families[table, column], families[parent, key[0]]} - {None}) < 2
            and (table, column) != (parent, key[0])
            and not any(column in known.columns for known in catalog.of(table))
            and catalog.type_column(table, column) is None
        )
        return TableLink(table, (column,), parent, key, enforced=False) if is_possible else None

    def unanswered(self, policy: RetentionPolicy, table: str, declared: Iterable[TableLink]) -> list[TableLink]:
        """Return the likely references to a table that are not among ``declared``, nor dismissed by the policy."""
        return self.without_answered(self.to(table), policy, declared)

    def without_answered(
        self, links: Iterable[TableLink], policy: RetentionPolicy, declared: Iterable[TableLink]
    ) -> list[TableLink]:
        """Return the links whose column is not in one of ``declared``, nor dismissed by the policy."""
        answered = [(link.table, column) for link in declared for column in link.columns]
        answered += [(name.rpartition(".")[0], name.rpartition(".")[2]) for name in policy.not_references]
        return [
            link
            for link in links
            if not any(
                link.columns == (column,) and self._catalog.overlap(name, link.table) for name, column in answered
            )
        ]

    def _neighbourhood(self, table: str) -> _Neighbourhood:
        schema = split_name(table)[0]
        if schema not in self._by_schema:
            self._by_schema[schema] = _read_neighbourhood(self._catalog, table)
        return self._by_schema[schema]


def tenant_tables(catalog: SchemaCatalog, policies: Iterable[RetentionPolicy]) -> list[str]:
    """Return the tables that seem to have one row for each tenant, by their names or by the policies' options."""
    names = catalog.qualified_names or sa.inspect(catalog.db).get_table_names()
    tables = matching_names(names, *(rf"(.*\.)?({pattern}s?|companies)" for pattern in TENANTS))
    for policy in policies:
        tables += [key.to for key in catalog.of(policy.table) if key.columns == (policy.tenant,)]
        tables += [policy.table] if policy.key_columns == (policy.tenant,) else []
        tables += [policy.tenants.table] if policy.tenants else []
    return list(map(catalog.canonical_name, tables))


def column_name(link: TableLink) -> str:
    """Return the entry of ``not_references`` that dismisses a proposed reference."""
    return f"{link.table}.{link.columns[0]}"


def declaration(link: TableLink) -> str:
    """Return the entry of ``references`` that declares a proposed reference."""
    return f"{column_name(link)} -> {link.parent}"


def _read_neighbourhood(catalog: SchemaCatalog, table: str) -> _Neighbourhood:
    rows = catalog.db.execute(statement("neighbouring_columns", dialect_of(catalog.db)), {"name": quote_table(table)})
    families = {(row.table_name.replace('"', ""), row.name): row.family for row in rows}
    tables = {name for name, _ in families if not split_name(name)[1].startswith("redrive_")}
    if not catalog.is_postgres and {"ledger", "delivery_state"} <= tables:  # a ledger shares the file
        tables -= migrate.names(migrate.migrations()[-1].version)
    names, neighbourhood = _TableNames(sorted(tables)), _Neighbourhood(families, {}, {}, {})
    for referrer, column in families:
        match = _REFERENCE_NAME.fullmatch(to_snake_case(column))
        is_reference = match or to_snake_case(column).endswith("_by")
        if not (is_reference and referrer in tables and _DECLARABLE_NAME.fullmatch(f"{referrer}.{column}")):
            continue
        parents = names.referred_by(referrer, match[1]) if match else None
        if parents is None:
            neighbourhood.unmatched.setdefault(referrer, []).append(column)
        for parent in parents or ():
            neighbourhood.referrers.setdefault(parent, []).append((referrer, column))
            neighbourhood.parents.setdefault(referrer, []).append((column, parent))
    return neighbourhood


class _TableNames:
    """Matches column names to table names. Underscores are ignored, because Django omits them from a model's name."""

    def __init__(self, tables: Iterable[str]) -> None:
        self._by_name, self._by_ending = defaultdict[str, list[str]](list), defaultdict[str, list[str]](list)
        for table in tables:
            name, *endings = _endings(_words(table))
            self._by_name[name].append(table)
            for ending in endings:
                self._by_ending[ending].append(table)

    def referred_by(self, table: str, stem: str) -> list[str] | None:
        """Return the tables that best match a column's name without its ``_id``, or None if no table has that name.

        ``last_message_id`` means ``last_messages``, or else ``messages``. Each may have a prefix, as ``chat_message``
        has, if no table lacks one. Of several prefixes, the one that ``table`` has too is preferred.
        """
        for position, noun in enumerate(_endings(stem.split("_"))):
            spellings = sorted(table_spellings(noun))
            tables = [name for spelling in spellings for name in self._by_name.get(spelling, ())]
            if not tables and noun == "parent":
                return [table]
            if not tables:
                tables = [name for spelling in spellings for name in self._by_ending.get(spelling, ())]
                tables = [name for name in tables if _words(name)[0] == _words(table)[0]] or tables
            if tables:  # in its own table, event_id is another identifier, whereas parent_event_id is a reference
                return [name for name in tables if position or name != table]
        return None


def _words(table: str) -> list[str]:
    return to_snake_case(split_name(table)[1]).split("_")


def _endings(words: list[str]) -> Iterator[str]:
    """Yield the joined words, and then the same without one more leading word at a time."""
    return ("".join(words[start:]) for start in range(len(words)))
