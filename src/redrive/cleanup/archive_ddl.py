"""The statements that create, upgrade and drop the tables of the archive and the outbox."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator
from contextlib import suppress
from typing import Final

import sqlalchemy as sa
from sqlalchemy import Connection, Table

from redrive.cleanup.archive_format import FORMAT_MARKER, Layout
from redrive.cleanup.archive_keys import cell_text, index_name, quote_text, stored_key
from redrive.cleanup.archive_tables import ARCHIVE, ARCHIVE_PART, ARCHIVE_ROW, OPTIONAL, OUTBOX, OUTBOX_PAYLOAD
from redrive.cleanup.ddl import Ddl
from redrive.cleanup.graph import Graph
from redrive.cleanup.references import SchemaCatalog
from redrive.cleanup.tables import RECEIPT, compose, dialect_of, statement

_CONVERSION_FUNCTION: Final = "redrive_convert_archive"
_VIEWS: Final = {ARCHIVE_ROW: ARCHIVE_PART, OUTBOX_PAYLOAD: OUTBOX}
"""The views on PostgreSQL, each with the table whose grants it receives."""
OBJECT_NAMES: Final = (*OPTIONAL.tables, *(f"{view.name}_data" for view in _VIEWS), _CONVERSION_FUNCTION)


class ArchiveDdl:
    """Generates the statements for one database, and executes none."""

    def __init__(self, db: Connection, ddl: Ddl) -> None:
        self._db, self._ddl, self._dialect = db, ddl, dialect_of(db)
        self._views = _VIEWS if self._dialect == "postgres" else {}
        self._tables = [table for table in OPTIONAL.sorted_tables if table not in self._views]

    def create_tables(self) -> Iterator[str]:
        """Yield the statements that create the missing tables and columns, with their protection and triggers."""
        ddl = self._ddl
        yield from ddl.create_tables(self._tables)
        if ddl.exists(ARCHIVE_ROW):
            return
        names = {"archive": ddl.name(ARCHIVE), "parts": ddl.name(ARCHIVE_PART), "marker": FORMAT_MARKER}
        if not ddl.exists(ARCHIVE):  # only 0.6.0 uses this column
            yield compose("add_column", table=ddl.name(ARCHIVE), column="due_at BIGINT")
        for view, model in self._views.items():
            table = self._storage(view)
            yield ddl.render_template(f"create_{view.name.removeprefix('redrive_')}", outbox=ddl.name(OUTBOX))
            yield from ddl.render_script("protect_table", table=table, test=self._can_read_source())
            yield self._create_view(view)
            yield self._with_literals("copy_grants", model=ddl.name(model), view=ddl.name(view), table=table)
        if self._views:
            yield self._with_literals(
                "grant_reference_search", receipts=ddl.name(RECEIPT), rows=ddl.name(ARCHIVE_ROW), **names
            )
            yield ddl.render_template("create_conversion_function", **names)
        yield from ddl.render_script("create_conversion_triggers", **names)
        yield ddl.render_template("create_layout_index", **names)

    def backup_roles(self) -> list[str]:
        """Return the quoted roles for which ``pg_dump`` would start to fail after :meth:`create_tables`."""
        if not self._views or self._ddl.exists(ARCHIVE_ROW):
            return []
        return list(self._db.scalars(statement("backup_roles")))

    def create_indexes(self, graphs: Collection[Graph]) -> Iterator[str]:
        """Yield the statements that create the missing indexes, including those on keys and references."""
        ddl, dialect = self._ddl, self._dialect
        yield from ddl.create_indexes(self._tables)
        keys = {index.name: index.expression for index in self._db.execute(statement("key_indexes", dialect))}
        required = {index_name(columns): sorted(columns) for columns in self._searched_columns(graphs) if columns}
        missing = sorted(name for name in required if not keys.get(name))
        for name in missing:
            keys[name] = key = ddl.render(stored_key(dialect, required[name]))
            value = cell_text(dialect, required[name][0]) if self._views else key
            table = self._storage(ARCHIVE_ROW)
            yield ddl.render_template("create_key_index", name=name, table=table, key=key, value=value)
        if missing and self._views:
            yield self._create_view(ARCHIVE_ROW, (f"{key} AS {name}" for name, key in keys.items()))

    def drop(self) -> Iterator[str]:
        """Yield the statements that drop everything that is installed."""
        ddl = self._ddl
        for table in filter(ddl.exists, (*_VIEWS, OUTBOX, ARCHIVE_PART, ARCHIVE)):
            if table in self._views:
                yield compose("drop_view", view=ddl.name(table))
            yield compose("drop_table", table=self._storage(table))
        if function := ddl.installed_function(_CONVERSION_FUNCTION):
            yield compose("drop_function", function=function.name)

    def _searched_columns(self, graphs: Collection[Graph]) -> Iterator[Collection[str]]:
        """Yield the keys of the tables that are or were archived, and their columns in links to other tables."""
        catalog = SchemaCatalog(self._db)
        archiving = [graph for graph in graphs if graph.policy.archive_us is not None]
        tables = {node.table for graph in archiving for node in graph.nodes}
        yield from (graph.key for graph in archiving)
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

    def _storage(self, table: Table) -> str:
        return self._ddl.name(table) + ("_data" if table in self._views else "")

    def _create_view(self, view: Table, keys: Iterable[str] = ()) -> str:
        return self._ddl.render_template(
            "create_protected_view",
            view=self._ddl.name(view),
            columns=", ".join([*view.c.keys(), *keys]),
            table=self._storage(view),
            test=self._can_read_source(),
        )

    def _can_read_source(self) -> str:
        return self._with_literals("can_read_source", archive=self._ddl.name(ARCHIVE))

    def _with_literals(self, template: str, **texts: str) -> str:
        literals = {name: quote_text(self._dialect, text) for name, text in texts.items()}
        return self._ddl.render_template(template, **literals)
