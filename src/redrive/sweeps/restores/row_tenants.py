"""Find the tenant of a row in any table, so that a restore notices a key that another tenant has reused."""

from collections.abc import Iterable, Mapping
from contextlib import suppress
from typing import Final

import sqlalchemy as sa
from sqlalchemy.dialects import postgresql

from redrive.errors import ConfigError
from redrive.sweeps.archive_storage.archive_format import escape_colons, quote_identifier
from redrive.sweeps.archives.tenant_kinds import TenantSchema, column_at
from redrive.sweeps.catalog.graph import TableLink, TenantPath
from redrive.sweeps.catalog.links import tenant_path
from redrive.sweeps.catalog.references import SchemaCatalog
from redrive.sweeps.database.columns import Respelled, Types, columns_equal, quote_table
from redrive.sweeps.database.tables import compose
from redrive.sweeps.policies.policy import RetentionPolicy

MAX_LINKS: Final = 4
"""Maximum number of foreign keys that are followed to a table with a known tenant."""


class TenantLocator:
    """Locates tenants by the policies' ``tenant`` options, then by the column's name, then through owning rows.

    It ignores the columns of another kind of tenant, whose values cannot be compared with the policy's.
    """

    def __init__(self, catalog: SchemaCatalog, policy: RetentionPolicy) -> None:
        """Collect the ``tenant`` options of ``policy`` and of the other cleanup policies for the same database."""
        sources = (policy, *(peer for peer in policy.peers if peer.database == policy.database))
        self._catalog, self._policy = catalog, policy.name
        self._schema = TenantSchema(catalog, sources)
        self._column: str | None = None
        """The first configured tenant column name, which is also looked for in other tables."""
        self._declared: dict[str, TenantPath] = {}
        """For each table that those options cover, the foreign keys that lead to its tenant column."""
        for source in sources:
            with suppress(ConfigError):  # the schema has changed since the policy was written
                if (path := tenant_path(catalog, source)) and self._is_comparable(source.table, path):
                    self._column = self._column or path.column
                    for depth, table in enumerate((source.table, *(link.parent for link in path.links))):
                        self._declared.setdefault(table, TenantPath(path.links[depth:], path.column))

    def _is_comparable(self, table: str, path: TenantPath) -> bool:
        return not self._schema.has_other_tenants_than(
            self._policy, column_at(self._catalog.canonical_name(table), path)
        )

    def tenant_columns(self, table: str, columns: Iterable[str]) -> set[str]:
        """Return those of a table's columns that are known to contain the policy's kind of tenant."""
        return {name for name in columns if self._schema.has_tenants_of(self._policy, (table, name))}

    @property
    def knows_tenants(self) -> bool:
        """Whether any policy has a ``tenant`` option that fits the current schema."""
        return self._column is not None

    def path(self, table: str) -> TenantPath | None:
        """Return the shortest chain of foreign keys from a table to a tenant column, or None if there seems to be none.

        The search is breadth-first. It skips foreign keys that a deletion resets, since they do not imply ownership.
        """
        catalog, routes = self._catalog, list[tuple[str, tuple[TableLink, ...]]]([(table, ())])
        for name, links in routes:
            for declared, path in self._declared.items():
                if catalog.overlap(declared, name):
                    return TenantPath((*links, *path.links), path.column)
            is_named = self._column in catalog.columns(name) and (self._column,) != catalog.primary_key(name)
            if is_named and self._is_comparable(table, named := TenantPath(links, str(self._column))):
                return named
            for key in catalog.of(name) if len(links) < MAX_LINKS else ():
                if not catalog.resets(key) and all(key.to != visited for visited, _ in routes):
                    routes.append((key.to, (*links, TableLink(name, key.columns, key.to, key.referred))))
        return None


def join_sql(link: TableLink, types: Mapping[str, Types], child: str = "archived", parent: str = "live") -> str:
    """Return the SQL condition that the row with the alias ``child`` refers to ``parent``, in any spelling."""
    tests, dialect = [], postgresql.dialect(paramstyle="named")  # type: ignore[no-untyped-call]
    for column, to in link.pairs:
        key = sa.literal_column(f"{parent}.{quote_identifier(to)}", types.get(link.parent, {}).get(to))
        value = sa.literal_column(f"{child}.{quote_identifier(column)}", types.get(link.table, {}).get(column))
        is_respelled = isinstance(value.type, Respelled) and (link.table, column) != (link.parent, to)
        tests.append(columns_equal(key, value) if is_respelled else key == value)
    return f"({sa.and_(*tests).compile(dialect=dialect, compile_kwargs={'literal_binds': True})})"


def tenant_sql(path: TenantPath, types: Mapping[str, Types]) -> str:
    """Return the SQL expression for the tenant of the row with the alias ``archived``.

    Each foreign key in ``path`` becomes a nested subquery on the live parent table.
    """
    aliases = ["archived", *(f"live{depth}" for depth in range(len(path.links)))]
    value = f"{aliases[-1]}.{quote_identifier(path.column)}"
    for link, child, parent in reversed(list(zip(path.links, aliases, aliases[1:], strict=False))):
        table, test = escape_colons(quote_table(link.parent)), join_sql(link, types, child, parent)
        value = compose("live_value", value=value, table=table, alias=parent, test=test)
    return value
