"""Find a tenant's archived records that contain a row with a given key, or a row that refers to it."""

import json
from collections import defaultdict
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import suppress
from functools import cached_property
from typing import Any, Final, NamedTuple
from uuid import UUID

import sqlalchemy as sa
from sqlalchemy import Connection

from redrive.errors import ConfigError, InvalidInput
from redrive.sweeps.archive_storage.archive_format import ROW_NUMBER, Layout, Part, RecordKey, live_columns
from redrive.sweeps.archive_storage.archive_store import StoredPart, read_entries, read_parts
from redrive.sweeps.archives.tenant_kinds import TenantSchema
from redrive.sweeps.catalog.graph import TableLink
from redrive.sweeps.catalog.links import declared_path, lineages, set_null_links
from redrive.sweeps.catalog.references import SchemaCatalog
from redrive.sweeps.database.archive_tables import ARCHIVE, ARCHIVE_PART
from redrive.sweeps.database.columns import TEXT, table_clause, without_length

_Values = tuple[str | None, ...]
_NOT_COMPARABLE: Final = ("22", "42804", "42883")
"""The SQLSTATE prefixes of a value that a type rejects, of an unknown type, and of a type without an order."""


class _RowLookup(NamedTuple):
    """A search for the rows of ``table`` that have one of ``keys`` in ``columns``."""

    table: str
    columns: tuple[str, ...]
    keys: set[_Values]
    is_owned: bool
    """Whether the rows depend on the requested row. Only then are the rows that refer to them included too."""
    is_partial: bool = False
    """Whether the keys were read from archived parents, so that those of live parents are missing."""


class KeySearch:
    """Searches one database. Rows of other tenants are never read, because they may use the same keys."""

    def __init__(self, db: Connection, tenants: Collection[str]) -> None:
        """Prepare to search a tenant's archives. ``tenants`` has the notations of its name."""
        self._db, self._catalog = db, SchemaCatalog(db)
        in_tenant = ARCHIVE_PART.c.archive.in_(sa.select(ARCHIVE.c.id).where(ARCHIVE.c.tenant.in_(tenants)))
        self._parts = [part for part in read_parts(db, in_tenant) if part.layout.deleted]
        batches = sa.select(ARCHIVE_PART.c.id.label("part"), *ARCHIVE.c["id", "policy", "tenant", "linked_tenants"])
        batches = batches.where(ARCHIVE.c.id == ARCHIVE_PART.c.archive, ARCHIVE.c.tenant.in_(tenants))
        self._batches = {batch.part: batch for batch in db.execute(batches)}
        self._children = list(_declared_links(self._catalog))
        self._searched: set[StoredPart] = set()
        self._incomplete: set[StoredPart] = set()
        self.records = defaultdict[str, set[RecordKey]](set)
        """The matching records, by batch ID."""
        self.problems: set[str] = set()
        """A message for each vanished column that contains the key, and may have been renamed to a searched one."""

    @property
    def unsearched_tables(self) -> set[str]:
        """The archived tables without a known reference to the key, or with rows that a search may have missed."""
        return {_table_of(part) for part in self._parts if part not in self._searched or part in self._incomplete}

    def run(self, table: str, key: Mapping[str, Any]) -> bool:
        """Collect the records, and return whether the database knows the table.

        Raises :class:`InvalidInput` if the table has no such columns.
        """
        columns = set(live_columns(self._db, table))
        table = self._catalog.canonical_name(table) if columns else table
        columns.update(name for part in self._parts_of(table) for name in part.layout.columns)
        if not columns:
            return False
        if any(_split_field(name, columns)[0] not in columns for name in key):
            hint = f"its columns are {', '.join(sorted(columns))}"
            raise InvalidInput(f"the key names a column that {table} does not have", param="key", hint=hint)
        lookups = [_RowLookup(table, tuple(key), {tuple(map(_comparable, key.values()))}, is_owned=True)]
        visited: dict[tuple[str, tuple[str, ...], bool, bool], set[_Values]] = {}
        for lookup in lookups:  # grows while it is read
            kind = lookup.table, lookup.columns, lookup.is_owned, lookup.is_partial
            new_keys = {values for values in lookup.keys - visited.get(kind, set()) if None not in values}
            if lookup.is_partial:  # only a row that was archived with its parent cannot have a live one
                parts = self._parts_of(lookup.table)
                self._incomplete.update(part for part in parts if set(part.layout.link) != set(lookup.columns))
            if new_keys:
                visited.setdefault(kind, set()).update(new_keys)
                lookups += self._search(lookup._replace(keys=new_keys))
        return True

    def _search(self, lookup: _RowLookup) -> Iterator[_RowLookup]:
        """Collect the records of the matching rows, and yield the lookups of the rows that refer to them."""
        matches = {}
        for part in self._parts_of(lookup.table):
            self._searched.add(part)
            self._report_renames(part, lookup)
            stored = self._read(part, lookup.columns)
            current = self._with_current_tenant(part, lookup.columns, stored)
            found = self._matching(lookup, {*stored.values(), *current.values()})
            if numbers := [number for number in stored if stored[number] in found or current[number] in found]:
                matches[part], entries = numbers, read_entries(self._db, part)
                self.records[self._batches[part.id].id].update(entries[number].key for number in numbers)
        for link, is_owned in self._links_to(lookup.table) if lookup.is_owned else ():
            referring = {referred: column for column, referred in link.pairs}
            if set(lookup.columns) <= set(referring):  # the referred row need not be in the archive
                columns = tuple(referring[name] for name in lookup.columns)
                yield lookup._replace(table=link.table, columns=columns, is_owned=is_owned)
                continue
            keys: set[_Values] = set()
            for part, numbers in matches.items():
                rows = self._with_current_tenant(part, link.referred, self._read(part, link.referred))
                keys.update(rows[number] for number in numbers if number in rows)
            yield _RowLookup(link.table, link.columns, keys, is_owned, is_partial=True)

    def _matching(self, lookup: _RowLookup, values: set[_Values]) -> set[_Values]:
        """Return the keys, and the ``values`` that equal one as text or by the live columns' types and collations."""
        if not (values and self._catalog.has_table(lookup.table)):
            return lookup.keys
        candidates = [*lookup.keys, *(values - lookup.keys)]
        try:
            with self._db.begin_nested():
                ranks = _rank(self._catalog, lookup.table, lookup.columns, candidates)
        except sa.exc.DBAPIError as exc:
            if not (getattr(exc.orig, "sqlstate", None) or "").startswith(_NOT_COMPARABLE):
                raise
            return lookup.keys
        wanted = {ranks[key] for key in lookup.keys}
        return {candidate for candidate in candidates if ranks[candidate] in wanted}

    @cached_property
    def _tenant_schema(self) -> TenantSchema:
        return TenantSchema.read(self._db)

    def _with_current_tenant(
        self, part: StoredPart, fields: Sequence[str], rows: dict[int, _Values]
    ) -> dict[int, _Values]:
        """Return the result of :meth:`_read` as a restore would write it, after the moves of the part's tenant."""
        batch = self._batches[part.id]
        if not batch.linked_tenants:
            return rows
        moves = dict.fromkeys(map(_comparable, batch.linked_tenants), _comparable(batch.tenant))
        changes = [
            moves if self._tenant_schema.has_tenants_of(batch.policy, (_table_of(part), name)) else {}
            for name in fields
        ]
        return {
            number: tuple(change.get(value, value) for change, value in zip(changes, values, strict=True))
            for number, values in rows.items()
        }

    def _report_renames(self, part: StoredPart, lookup: _RowLookup) -> None:
        """Report matches under a possible former name. Erasing them could delete unrelated records."""
        if set(lookup.columns) <= set(part.layout.columns):
            return
        for names in part.layout.possible_names(lookup.columns, live_columns(self._db, lookup.table))[1:]:
            if not lookup.keys.isdisjoint(self._read(part, names).values()):
                self.problems.add(
                    f"archived rows of {lookup.table} have the key in {', '.join(names)}; if that was renamed to "
                    f"{', '.join(lookup.columns)}, also erase from {lookup.table} by the former name"
                )

    def _links_to(self, table: str) -> Iterator[tuple[TableLink, bool]]:
        """Yield each reference to a table, and whether its rows cannot exist without the row that they refer to."""
        if not live_columns(self._db, table):
            return
        for key in self._catalog.to(table):
            is_owned = key.action == "CASCADE" or set(key.columns) <= self._catalog.not_null_columns(key.table)
            yield TableLink(key.table, key.columns, key.to, key.referred), is_owned
        for link, is_owned in self._children:
            # With a condition, the column may also contain the keys of other tables.
            if link.where is None and self._catalog.overlap(link.parent, table):
                yield link, is_owned

    def _parts_of(self, table: str) -> list[StoredPart]:
        is_live = bool(live_columns(self._db, table))
        names = [*self._catalog.parts(table), *self._catalog.partition_of(table)] if is_live else [table]
        return [part for part in self._parts if _table_of(part) in names or part.layout.table == table]

    def _read(self, part: StoredPart, fields: Sequence[str]) -> dict[int, _Values]:
        """Return the values of some columns or JSON fields in each row of a part, by the row's number."""
        columns, paths = zip(*(_split_field(name, part.layout.columns) for name in fields), strict=True)
        if not set(columns) <= set(part.layout.columns):
            self._incomplete.add(part)
            return {}
        return {
            number: tuple(_comparable(_json_field(value, path)) for value, path in zip(entry.key, paths, strict=True))
            for number, entry in read_entries(self._db, part, columns).items()
        }


def _rank(catalog: SchemaCatalog, table: str, fields: Sequence[str], rows: list[_Values]) -> dict[_Values, int]:
    """Number some rows, so that two have the same number if a table's columns would consider them equal."""
    types, names = catalog.columns(table), [f"value{index}" for index in range(len(fields))]
    part, live = Part(Layout(table, names, [], [], []), [*rows]), table_clause(table, types)
    texts = sa.text(part.as_query(catalog.db, {}, names)).columns(*map(sa.column, (ROW_NUMBER, *names))).subquery()
    live_values, values = [], []
    for field, name in zip(fields, names, strict=True):
        value: sa.ColumnElement[Any] = texts.c[name]
        column_type = types.get(field, TEXT)
        if catalog.is_postgres and not isinstance(column_type, sa.types.NullType):
            value = sa.cast(value, without_length(column_type))
        elif isinstance(column_type, sa.Integer | sa.Numeric):  # SQLite converts only text that is a number
            value = sa.case((sa.cast(value, sa.Numeric) == value, sa.cast(value, sa.Numeric)), else_=value)
        live_values.append(live.c.get(field, sa.cast(sa.null(), TEXT)).label(name))
        values.append(value)
    # A union takes its collations from the live columns, although they supply no rows.
    no_rows = sa.select(sa.null().label(ROW_NUMBER), *live_values).select_from(live).where(sa.false())
    typed = sa.union_all(no_rows, sa.select(texts.c[ROW_NUMBER], *values)).subquery()
    query = sa.select(typed.c[ROW_NUMBER], sa.func.dense_rank().over(order_by=[typed.c[name] for name in names]))
    return {rows[index]: rank for index, rank in catalog.db.execute(query, part.parameters)}


def _declared_links(catalog: SchemaCatalog) -> Iterator[tuple[TableLink, bool]]:
    """Yield the links of the policies' children, and whether each child is deleted with its parent."""
    for policy in (record.policy for records in catalog.policy_records.values() for record in records):
        for lineage in lineages(policy.children):
            with suppress(ConfigError):  # the schema has changed since the policy was written
                yield declared_path(catalog, policy, lineage)[-1], True
        with suppress(ConfigError):
            yield from ((link, False) for link in set_null_links(catalog, policy))


def _table_of(part: StoredPart) -> str:
    return part.current_table or part.layout.table


def _split_field(name: str, columns: Collection[str]) -> tuple[str, list[str]]:
    """Split a name such as ``payload.user.id`` into a column and a path within its JSON."""
    column, *path = [name] if name in columns else name.split(".")
    return column, path


def _json_field(value: Any, path: Sequence[str]) -> Any:
    try:
        value = json.loads(value) if path else value
        for name in path:
            value = value[name]
    except ValueError, TypeError, KeyError:
        return None
    return value


def _comparable(value: Any) -> str | None:
    """Return a value as text that does not depend on its column's type, or on the notation of a UUID."""
    if value is None:
        return None
    text = f"\\x{value.hex()}" if isinstance(value, bytes) else str(value)
    try:
        return UUID(text.removeprefix("\\x")).hex
    except ValueError:
        return text
