"""Find the ``after_delete`` jobs whose values belong to a live or restorable row again.

Each lookup reads its table and its archive once for all the jobs, and locks no rows.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable, Iterator, Sequence
from contextlib import contextmanager
from typing import Any, Final

import sqlalchemy as sa
from sqlalchemy import Connection

from redrive.cleanup.archive_storage.archive_format import Layout, Part, live_columns, lossless_text, use_exact_text
from redrive.cleanup.archive_storage.archive_index import archived_keys
from redrive.cleanup.archive_storage.outbox import OutboxEntry, ReuseLookup
from redrive.cleanup.catalog.archived_references import read_archive
from redrive.cleanup.catalog.references import SchemaCatalog
from redrive.cleanup.database.archive_values import Row, export_value
from redrive.cleanup.database.columns import TEXT, table_clause
from redrive.cleanup.policies.policy import RetentionPolicy
from redrive.cleanup.selection.target import SweptDatabase

_ARCHIVE_TIMEOUT: Final = "10min"
"""Allows a scan of an archive that ``sweep install`` has not indexed for these jobs yet."""
_SAMPLE_ROWS: Final = 1000
_MAX_CATEGORIES: Final = 20
_MIN_ROWS_PER_CATEGORY: Final = 10
_DESCRIPTIVE_TYPES: Final = (sa.Boolean, sa.Enum, sa.Date, sa.DateTime, sa.Time)
_NOT_COMPARABLE: Final = ("22", "23", "42883")
"""The SQLSTATE prefixes of a value that a changed type or domain rejects, and of a type without equality."""
_EXPORTED_BLOB: Final = re.compile(r"\\x((?:[0-9a-f]{2})+)")


def find_withheld(target: SweptDatabase, policy: RetentionPolicy, entries: Sequence[OutboxEntry]) -> dict[str, str]:
    """Return the reason to withhold each job that has one, by idempotency key. The entries must be of one ``kind``."""
    setting, lookups = _setting(policy, entries[0]), entries[0].lookups
    if not isinstance(setting, bool):
        lookups = tuple(lookup for lookup in lookups if set(lookup.fields) & set(setting))
    if not (setting and lookups):
        return {}
    # With one snapshot, a row that is being archived or restored is seen in one place or the other.
    with target.read_transaction(statement_ms=policy.statement_timeout, snapshot=True) as db, lossless_text(db):
        use_exact_text(db)
        return _ReuseCheck(db, entries).run(lookups, is_explicit=setting is not True)


def _setting(policy: RetentionPolicy, entry: OutboxEntry) -> bool | tuple[str, ...]:
    """Return the present ``check_reuse`` of an entry's job, or the default if the policy has no single answer."""
    settings = {
        job.check_reuse
        for job in policy.after_delete
        if job.handler == entry.handler and set(job.columns or policy.key_columns) == entry.fields
    }
    return settings.pop() if len(settings) == 1 else True


class _ReuseCheck:
    def __init__(self, db: Connection, entries: Sequence[OutboxEntry]) -> None:
        self._db, self._catalog, self._entries = db, SchemaCatalog(db), entries

    def run(self, lookups: Sequence[ReuseLookup], *, is_explicit: bool) -> dict[str, str]:
        for lookup in lookups:
            if not set(lookup.columns) <= set(live_columns(self._db, lookup.table)):
                reason = f"{lookup} was renamed or dropped, so another row may have this job's value"
                return {key: reason for entry in self._entries for key in entry.payloads}
        reasons: dict[str, str] = {}
        for lookup in lookups if is_explicit else self._identifying(lookups):
            values = self._job_values(lookup)
            if candidates := self._candidates(values.values()):
                archived = self._archived_values(lookup, candidates)
                for owner, rows in (("a restorable", archived), ("a live", self._live_values(lookup, candidates))):
                    in_use, reason = set(map(_folded, rows)), f"{owner} row has the same {lookup}"
                    reasons |= {key: reason for key, value in values.items() if _folded(value) in in_use}
        return reasons

    def _identifying(self, lookups: Sequence[ReuseLookup]) -> list[ReuseLookup]:
        """Leave out flags and times. Beside a name such as a path, also leave out sizes and categories."""
        keys = [lookup for lookup in lookups if lookup.is_key]
        others = [lookup for lookup in lookups if not (lookup.is_key or self._has_type(lookup, _DESCRIPTIVE_TYPES))]
        if len(others) > 1 and (names := list(filter(self._is_name, others))):
            others = [
                lookup for lookup in others if lookup in names or self._catalog.is_unique(lookup.table, lookup.columns)
            ]
        return keys + others

    def _has_type(self, lookup: ReuseLookup, types: tuple[type, ...]) -> bool:
        return isinstance(self._catalog.columns(lookup.table)[lookup.columns[0]], types)

    def _is_name(self, lookup: ReuseLookup) -> bool:
        """Return whether a column has neither numbers nor, like a bucket or a media type, a few recurring values."""
        sample = [value for (value,) in self._job_values(lookup).values()]
        is_numeric = self._catalog.is_postgres and self._has_type(lookup, (sa.Numeric, sa.Float))
        if is_numeric or all(isinstance(value, int | float) for value in sample):
            return False
        live = sa.select(sa.cast(self._columns(lookup)[0], TEXT)).limit(_SAMPLE_ROWS)
        with self._savepoint():
            sample += filter(None, self._db.scalars(live))
        return len(set(sample)) > min(_MAX_CATEGORIES, len(sample) // _MIN_ROWS_PER_CATEGORY)

    def _job_values(self, lookup: ReuseLookup) -> dict[str, tuple[Any, ...]]:
        """Return the values to look up, by job. NULL and empty text name nothing."""
        values = {
            key: tuple(entry.tenant if field is None else payload[field] for field in lookup.fields)
            for entry in self._entries
            for key, payload in entry.payloads.items()
        }
        return {key: value for key, value in values.items() if None not in value and value != ("",)}

    def _candidates(self, values: Collection[tuple[Any, ...]]) -> list[Row]:
        """Return the distinct values. In a payload, a SQLite blob looks like text, so both forms are included."""
        blobs = () if self._catalog.is_postgres else (tuple(map(_as_blob, value)) for value in values)
        return [*{*values, *blobs}]

    def _columns(self, lookup: ReuseLookup) -> list[sa.ColumnElement[Any]]:
        return list(table_clause(lookup.table, dict.fromkeys(lookup.columns, sa.types.NullType())).c)

    def _live_values(self, lookup: ReuseLookup, candidates: list[Row]) -> Sequence[Row]:
        """Return the candidates that live rows have. They are compared as text only if their type cannot do it."""
        part = Part(0, Layout(lookup.table, list(lookup.columns), [], [], []), candidates)
        columns = self._columns(lookup)
        texts = [sa.cast(column, TEXT) for column in columns] if self._catalog.is_postgres else columns

        def select(*, as_text: bool) -> Sequence[Row]:
            types = {} if as_text else live_columns(self._db, lookup.table)
            rows = sa.text(part.as_query(self._db, types, lookup.columns))
            wanted = rows.columns(*(sa.column(column.name) for column in columns)).subquery()
            is_wanted = sa.tuple_(*(texts if as_text else columns)).in_(sa.select(wanted))
            return self._db.execute(sa.select(*texts).where(is_wanted).distinct(), part.parameters).all()

        try:
            with self._savepoint():
                return select(as_text=False)
        except sa.exc.DBAPIError as exc:
            if not (getattr(exc.orig, "sqlstate", None) or "").startswith(_NOT_COMPARABLE):
                raise
        with self._savepoint():
            return select(as_text=True)

    def _archived_values(self, lookup: ReuseLookup, candidates: list[Row]) -> Sequence[Row]:
        with self._savepoint():
            if self._catalog.is_postgres:
                self._db.execute(sa.select(sa.func.set_config("statement_timeout", _ARCHIVE_TIMEOUT, True)))
            return archived_keys(self._db, read_archive(self._catalog, lookup.table), lookup.columns, candidates)

    @contextmanager
    def _savepoint(self) -> Iterator[None]:
        """Release a block's table locks at its end, so that migrations do not wait for the rest of the check."""
        with self._db.begin_nested() as savepoint:
            yield
            savepoint.rollback()


def _as_blob(value: Any) -> Any:
    blob = _EXPORTED_BLOB.fullmatch(value) if isinstance(value, str) else None
    return bytes.fromhex(blob[1]) if blob else value


def _folded(values: Iterable[Any]) -> tuple[str, ...]:
    """Return a form in which a job's values equal those that matched them, even in a case-insensitive column."""
    return tuple(str(export_value(value, "")).casefold().rstrip() for value in values)
