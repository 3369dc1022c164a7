"""Compare the rows that a restore has written with the archive."""

import json
import re
from collections import Counter, defaultdict
from collections.abc import Callable, Collection, Hashable, Iterator, Sequence
from decimal import Decimal
from typing import Any, Final

from redrive.sweeps.archive_storage.archive_format import Part, RecordKey
from redrive.sweeps.database.archive_values import Row
from redrive.sweeps.restores.restore_conflicts import SKIP_HINT, ConflictCause, ConflictKind
from redrive.sweeps.restores.restore_options import NOT_ARCHIVED
from redrive.sweeps.restores.restore_schema import LiveSchema
from redrive.sweeps.restores.restore_statements import RestoreStatements

_Values = tuple[Hashable, ...]
_TIME_TYPES: Final = ("date", "timestamp without time zone", "timestamp with time zone")


class RowComparison:
    """Checks one attempt to restore some records. Create it before the rows are written.

    Rows are compared as multisets, so a table needs no key.
    """

    def __init__(
        self, statements: RestoreStatements, schema: LiveSchema, parts: Sequence[Part], *, fires_triggers: bool
    ) -> None:
        self._statements, self._schema, self._fires_triggers = statements, schema, fires_triggers
        self._deleted_parts = [part for part in parts if part.layout.deleted]
        # Without a foreign key, live rows can already have a deleted parent's key, as in a polymorphic table.
        self._counts_before = [
            (part, self._count_live_children(part))
            for part in self._deleted_parts
            if fires_triggers and part.layout.link
        ]

    def differences(
        self, relinked: Sequence[Part], cleared_tables: Collection[str]
    ) -> Iterator[tuple[RecordKey, ConflictCause]]:
        """Yield each record whose live rows differ from the archive.

        ``relinked`` has the references that were set back. ``cleared_tables`` had references to lost parents cleared.
        """
        expected_parts = [_with_references(part, relinked) for part in self._deleted_parts]
        # A generated column may depend on a reference that differs from the one in the row's archived copy.
        recomputed_tables = {*cleared_tables, *(part.layout.table for part in relinked)}
        for part in reversed([*relinked, *expected_parts]):
            yield from self._changed_values(part, is_recomputed=part.layout.table in recomputed_tables)
        for part, counts_before in self._counts_before:
            table, link = part.layout.table, self._schema.lookup_columns(part.layout)
            added = self._count_live_children(part) - counts_before
            for sibling in expected_parts:
                if sibling.layout.table == table:
                    added -= Counter(self._comparable(sibling, link, sibling.values(link)))
            cause = ConflictCause(
                table, ConflictKind.ROW_ADDED, "a trigger or rule adds a row beside the archived ones"
            )
            parents = self._comparable(part, link, part.values(link))
            yield from ((record, cause) for record, parent in zip(part.records, parents, strict=True) if added[parent])

    def _count_live_children(self, part: Part) -> Counter[_Values]:
        link = self._schema.lookup_columns(part.layout)
        return Counter(self._comparable(part, link, self._statements.live_rows(part, link)))

    def _changed_values(self, part: Part, *, is_recomputed: bool) -> Iterator[tuple[RecordKey, ConflictCause]]:
        layout, live_columns = part.layout, self._schema.columns[part.layout.table]
        ignores_generated = is_recomputed or self._schema.options.discard_dropped_columns
        key = self._schema.lookup_columns(layout)
        columns = [*key] + [
            name
            for name, archived_type in zip(layout.columns, layout.types, strict=True)
            if name in live_columns and name not in key and archived_type != NOT_ARCHIVED
            if not (ignores_generated and live_columns[name].generated)
        ]
        archived_rows = self._comparable(part, columns, part.values(columns))
        live_rows = Counter(self._comparable(part, columns, self._statements.live_rows(part, columns)))
        # A reference is archived twice if two paths lead to its parent.
        expected_rows = Counter(archived_rows if layout.deleted else set(archived_rows))
        missing_rows = expected_rows - live_rows
        candidates = defaultdict[_Values, list[_Values]](list)
        for row in live_rows - expected_rows:
            candidates[row[: len(key)]].append(row)
        examples = {record: row for record, row in zip(part.records, archived_rows, strict=True) if missing_rows[row]}
        for record, row in examples.items():
            changes = (
                [name for name, archived, live in zip(columns, row, candidate, strict=True) if archived != live]
                for candidate in candidates[row[: len(key)]]
            )
            yield record, self._describe(layout.table, key, min(changes, key=len, default=[]))

    def _describe(self, table: str, key: Sequence[str], changed: Sequence[str]) -> ConflictCause:
        detail, hint = f"{', '.join(changed)} would differ from the archive", None
        if not changed:
            detail = f"the row would be deleted again, or its {', '.join(key)} would differ from the archive"
        if changed and all(self._schema.columns[table][name].generated for name in changed):
            hint = "the column is now computed differently; pass --discard-dropped-columns to lose its archived values"
        elif self._fires_triggers:
            hint = SKIP_HINT
        return ConflictCause(table, ConflictKind.VALUE_CHANGED, detail, hint)

    def _comparable(self, part: Part, columns: Sequence[str], rows: Sequence[Row]) -> list[_Values]:
        archived_types = dict(zip(part.layout.columns, part.layout.types, strict=True))
        live_columns = self._schema.columns[part.layout.table]
        converters = [_converter(archived_types[name], live_columns[name].type) for name in columns]
        return [
            tuple(None if value is None else convert(value) for convert, value in zip(converters, row, strict=True))
            for row in rows
        ]


def _with_references(part: Part, relinked: Sequence[Part]) -> Part:
    """Apply the references that were set back in rows which the same batch went on to delete."""
    for resets in relinked:
        if resets.layout.table == part.layout.table:
            row_key, link = resets.layout.row_key or (), resets.layout.link
            references = dict(zip(resets.values(row_key), resets.values(link), strict=True))
            keys = enumerate(part.values(row_key))
            part = part.with_values(link, {index: references[key] for index, key in keys if key in references})
    return part


def _converter(archived_type: str, live_type: str) -> Callable[[Any], Hashable]:
    """Return a function that removes differences in notation, so that a lossless change of type is accepted."""
    if not live_type:
        return _sqlite_value
    if live_type == "numeric":  # its scale may have changed
        return _number
    if archived_type == live_type:
        return str
    if live_type in _TIME_TYPES:  # transactions use UTC
        return lambda text: text.removesuffix("+00").removesuffix(" 00:00:00")
    converters: dict[str, Callable[[str], Hashable]] = {
        "double precision": _number,
        "jsonb": lambda text: _json_value(json.loads(text, parse_float=Decimal, parse_int=Decimal)),
        "uuid": lambda text: re.sub("[-{}]", "", text.lower()),
    }
    return converters.get(live_type, str)


def _sqlite_value(value: Any) -> Hashable:
    """Treat 1, 1.0 and '1' as equal, because a column's affinity converts between them without loss."""
    if isinstance(value, float) and value.is_integer():
        return str(int(value))
    return value if isinstance(value, bytes) else str(value)


def _number(text: str) -> Hashable:
    return Decimal(text) if re.fullmatch(r"-?[\d.]+(e[-+]?\d+)?", text) else text


def _json_value(value: Any) -> Any:
    if isinstance(value, dict):
        return frozenset((name, _json_value(item)) for name, item in value.items())
    return tuple(map(_json_value, value)) if isinstance(value, list) else (type(value), value)
