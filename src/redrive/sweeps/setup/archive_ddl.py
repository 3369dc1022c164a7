"""The statements that create, upgrade and drop the tables of the archive and the outbox."""

from collections.abc import Collection, Iterable, Iterator, Mapping
from contextlib import suppress
from functools import cached_property
from typing import Final

import sqlalchemy as sa
from sqlalchemy import Connection, Table

from redrive.errors import ConfigError
from redrive.sweeps.archive_storage.archive_format import Layout
from redrive.sweeps.archive_storage.archive_keys import cell_text, index_name, indexed_columns, quote_text, stored_key
from redrive.sweeps.archive_storage.archive_store import stores_tags
from redrive.sweeps.archives.archive import resolve_jobs, reuse_lookups
from redrive.sweeps.archives.archive_access import access_fragments, source_tables
from redrive.sweeps.catalog.graph import Graph
from redrive.sweeps.catalog.references import SchemaCatalog
from redrive.sweeps.database.archive_tables import (
    ARCHIVE,
    ARCHIVE_PART,
    ARCHIVE_ROW,
    ARCHIVE_SOURCE,
    OPTIONAL,
    OUTBOX,
    OUTBOX_PAYLOAD,
)
from redrive.sweeps.database.ddl import Ddl
from redrive.sweeps.database.tables import RECEIPT, compose, dialect_of, statement

_VIEWS: Final = (ARCHIVE_ROW, OUTBOX_PAYLOAD, ARCHIVE_PART)
"""The tables that are views on PostgreSQL, in the order of their removal. Their storage has the suffix ``_data``."""
_FUNCTIONS: Final = (
    "redrive_archive_sources",
    "redrive_column_tags",
    "redrive_dumpable_sources",
    "redrive_protect_archive",
    "redrive_store_archive",
)
"""The functions on PostgreSQL. Each is created by the template of the same name."""
_ALL_FUNCTIONS: Final = (*_FUNCTIONS, "redrive_convert_archive")
"""Includes the function that an installation of an earlier release has."""
OBJECT_NAMES: Final = (
    *OPTIONAL.tables,
    *(f"{view.name}_data" for view in _VIEWS),
    ARCHIVE_SOURCE.name,
    *_ALL_FUNCTIONS,
)


class ArchiveDdl:
    """Generates the statements for one database, and executes none."""

    def __init__(self, db: Connection, ddl: Ddl) -> None:
        self._db, self._ddl, self._dialect = db, ddl, dialect_of(db)
        self._views = _VIEWS if self._dialect == "postgres" else ()
        self._tables = [table for table in OPTIONAL.sorted_tables if table not in self._views]
        self._is_current = stores_tags(db)
        self._has_rows = ddl.exists(ARCHIVE_ROW)
        """False in a new installation, and in one of 0.6.0."""

    def create_tables(self) -> Iterator[str]:
        """Yield the statements that create or upgrade the tables, with their views, functions and triggers."""
        ddl = self._ddl
        yield from ddl.create_tables(self._tables)
        if self._views:
            yield from self._create_functions()
        if self._is_current:
            return
        if self._views:
            yield from self._create_storage()
            yield from self._create_views()
        else:
            yield from self._drop_key_indexes()
            yield self._render("create_untagged_index")
        if self._views or not self._has_rows:
            yield from self._script("create_part_indexes")

    def create_indexes(self, graphs: Collection[Graph]) -> Iterator[str]:
        """Yield the statements that create the missing indexes, and that protect the rows of the policies' tables."""
        ddl, dialect = self._ddl, self._dialect
        yield from ddl.create_indexes(self._tables)
        keys = dict(self._key_indexes)
        required = {index_name(columns): sorted(columns) for columns in self._searched_columns(graphs) if columns}
        if not self._is_current:
            required |= {name: indexed_columns(key) for name, key in keys.items() if key}
            keys = dict.fromkeys(keys)
        missing = sorted(name for name in required if not keys.get(name))
        for name in missing:
            keys[name] = key = ddl.render(stored_key(dialect, required[name], by_tag=True))
            value = cell_text(dialect, required[name][0], by_tag=True) if self._views else key
            yield self._render("create_key_index", name=name, table=self._storage(ARCHIVE_ROW), key=key, value=value)
        if self._views:
            if missing:
                yield self._render("create_row_view", keys=_key_columns(keys))
            yield from self._protect_sources(graphs)

    def drop(self) -> Iterator[str]:
        """Yield the statements that drop everything that is installed."""
        ddl = self._ddl
        tables = list(filter(ddl.exists, (*_VIEWS, OUTBOX, ARCHIVE)))
        views = [view for view in self._views if sa.inspect(self._db).has_table(f"{view.name}_data")]
        yield from (compose("drop_view", view=ddl.name(view)) for view in views if view in tables)
        for table in [*tables, ARCHIVE_SOURCE] if self._views and self._is_current else tables:
            yield compose("drop_table", table=self._storage(table) if table in views else ddl.name(table))
        for function in filter(None, map(ddl.installed_function, _ALL_FUNCTIONS)):
            yield compose("drop_named_function", function=function.name)

    def _create_functions(self) -> Iterator[str]:
        """Yield the statements that create the missing and outdated functions."""
        for name in _FUNCTIONS:
            sql, installed = self._render(name), self._ddl.installed_function(name)
            if installed is None or not self._is_current or installed.body != sql.split("$$")[1]:
                yield sql

    def _create_storage(self) -> Iterator[str]:
        """Yield the statements that create the tables behind the views, or convert those of 0.6.0 or 0.7.0."""
        yield from self._script("create_archive_source")
        yield from self._script("detach_parts" if self._ddl.exists(ARCHIVE_PART) else "create_archive_part")
        if self._has_rows:
            yield from self._script("detach_rows", keys=_key_columns(dict.fromkeys(self._key_indexes)))
            yield from self._drop_key_indexes()
            yield from self._script("upgrade_rows")
        else:
            yield from self._script("create_row_tables")

    def _create_views(self) -> Iterator[str]:
        """Yield the statements that create the views, with the access that workers had to the earlier tables."""
        ddl = self._ddl
        yield from self._script("create_views")
        yield self._render("create_row_view", keys=_key_columns(dict.fromkeys(self._key_indexes)))
        yield from self._script("create_write_paths")
        yield from self._script("create_dump_policies")
        if ddl.exists(ARCHIVE_PART):
            yield self._copy_grants(self._storage(ARCHIVE_PART), ARCHIVE_PART)
            yield self._render("drop_source_column", view=ddl.name(ARCHIVE_PART))
            if self._has_rows:
                yield self._render("drop_source_column", view=ddl.name(OUTBOX_PAYLOAD))
            else:
                yield self._copy_grants(self._storage(ARCHIVE_PART), ARCHIVE_ROW)
                yield self._copy_grants(ddl.name(OUTBOX), OUTBOX_PAYLOAD)
        if not self._has_rows:
            yield self._render("grant_reference_search")
        yield self._render("grant_functions")
        relations = [*map(ddl.name, _VIEWS), *map(self._storage, _VIEWS), f"{ddl.schema}.{ARCHIVE_SOURCE.name}"]
        functions = [f"{ddl.schema}.{name}" for name in _FUNCTIONS]
        yield self._render("copy_owner", relations=self._literals(relations), functions=self._literals(functions))

    def _copy_grants(self, model: str, view: Table) -> str:
        return self._render("copy_grants", model=self._literals([model]), view=self._literals([self._ddl.name(view)]))

    def _drop_key_indexes(self) -> Iterator[str]:
        schema = self._ddl.name(ARCHIVE_ROW).removesuffix(ARCHIVE_ROW.name)
        yield from (compose("drop_index", index=schema + name) for name, key in self._key_indexes.items() if key)

    def _protect_sources(self, graphs: Collection[Graph]) -> Iterator[str]:
        """Yield the statements that record the policies' tables as sources, and make the archive follow them."""
        tables = {table for graph in graphs for table in source_tables(graph)}
        if self._is_current:
            tables -= set(self._db.scalars(statement("registered_sources"), {"tables": sorted(tables)}))
        if tables:
            yield self._render("register_sources", tables=self._literals(sorted(tables)))
        if tables or not self._is_current:
            yield self._render("protect_archive")

    def _searched_columns(self, graphs: Collection[Graph]) -> Iterator[Collection[str]]:
        """Yield the keys of the tables that are or were archived, and their columns in links and in jobs."""
        catalog = SchemaCatalog(self._db)
        archiving = [graph for graph in graphs if graph.policy.archive_us is not None]
        tables = {node.table for graph in archiving for node in graph.nodes}
        yield from (graph.key for graph in archiving)
        for graph in archiving:
            with suppress(ConfigError):  # the policy's check reports it
                for job in resolve_jobs(catalog, graph):
                    yield from (lookup.columns for lookup in reuse_lookups(catalog, graph, job))
        layouts = self._db.scalars(sa.select(ARCHIVE_PART.c.layout).distinct()) if self._ddl.exists(ARCHIVE) else ()
        for layout in map(Layout.loads, layouts):
            if layout.deleted:
                tables.add(layout.table)
                yield layout.link or [layout.columns[position] for position in layout.record]
        for table in tables:
            with suppress(sa.exc.NoSuchTableError):
                yield catalog.primary_key(table)
                yield from (key.columns for key in catalog.of(table))
                yield from (key.referred for key in catalog.to(table))
        for graph in graphs:
            links = [*graph.owner_links, *graph.nullified]
            for node in graph.nodes:
                links += [*node.path, *node.incoming, *(reference.link for reference in node.references)]
            yield from (link.columns for link in links if link.table in tables)
            yield from (link.referred for link in links if link.parent in tables)

    @cached_property
    def _key_indexes(self) -> dict[str, str | None]:
        """The definition of each installed key index. It is None if only the view's column remains."""
        return {index.name: index.expression for index in self._db.execute(statement("key_indexes", self._dialect))}

    @cached_property
    def _placeholders(self) -> dict[str, str]:
        """The names and fragments that every template can use."""
        ddl = self._ddl
        tables = {"archive": ARCHIVE, "parts": ARCHIVE_PART, "rows": ARCHIVE_ROW, "receipts": RECEIPT}
        values = {
            key: ddl.name(table) for key, table in {**tables, "outbox": OUTBOX, "payloads": OUTBOX_PAYLOAD}.items()
        }
        values |= {f"{key}_name": self._literals([name]) for key, name in values.items()}
        # The separate schema is always included, so that the tables can be moved there.
        values["path"] = ", ".join(dict.fromkeys([ddl.schema, ddl.separate_schema, "pg_temp"]))
        return values | access_fragments(ddl) if self._views else values

    def _render(self, template: str, /, **values: str) -> str:
        return self._ddl.render_template(template, **self._placeholders, **values)

    def _script(self, template: str, /, **values: str) -> list[str]:
        return self._ddl.render_script(template, **self._placeholders, **values)

    def _storage(self, table: Table) -> str:
        return self._ddl.name(table) + ("_data" if table in self._views else "")

    def _literals(self, texts: Iterable[str]) -> str:
        return ", ".join(quote_text(self._dialect, text) for text in texts)


def _key_columns(keys: Mapping[str, str | None]) -> str:
    """Return the end of the row view's SELECT list. A view cannot lose a column, so one without a key is NULL."""
    null = 'CAST(NULL AS text) COLLATE "C"'
    return "".join(f", {key or null} AS {name}" for name, key in keys.items())
