"""Find the ``after_delete`` jobs whose values belong to a live or restorable row again.

Each lookup reads its table and its archive once for all the jobs, and locks no rows.
"""

import json
import re
from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Sequence
from contextlib import contextmanager
from typing import Any, Final, NamedTuple

import sqlalchemy as sa

from redrive.sweeps.archive_storage.archive_format import Layout, Part, live_columns, lossless_text, use_exact_text
from redrive.sweeps.archive_storage.archive_index import archived_keys
from redrive.sweeps.archive_storage.outbox import OutboxEntry, ReuseLookup
from redrive.sweeps.archives.reuse_lookups import CONTAINER_TYPES, select_lookups
from redrive.sweeps.catalog.archived_references import read_archive
from redrive.sweeps.catalog.references import SchemaCatalog
from redrive.sweeps.database.archive_values import Row, export_value
from redrive.sweeps.database.columns import TEXT, table_clause
from redrive.sweeps.policies.naming import STORAGE, matching_names
from redrive.sweeps.policies.policy import AfterDelete, RetentionPolicy
from redrive.sweeps.selection.target import SweptDatabase

_ARCHIVE_TIMEOUT: Final = "10min"
"""Allows a scan of an archive that ``sweep install`` has not indexed for these jobs yet."""
_NOT_COMPARABLE: Final = ("22", "23", "42883")
"""The SQLSTATE prefixes of a value that a changed type or domain rejects, and of a type without equality."""
TENANT_MOVED: Final = (
    "the job has the key that its tenant had before a move; if the job's data has moved too, delete that data"
    " yourself and cancel the job"
)
_EXPORTED_BLOB: Final = re.compile(r"\\x((?:[0-9a-f]{2})+)")


class Reuse(NamedTuple):
    """The reason why a job must not run."""

    reason: str
    is_skipped: bool = False
    """Whether the job is cancelled, because deleting the other row will enqueue it again. Otherwise it is held."""


def find_withheld(target: SweptDatabase, policy: RetentionPolicy, entries: Sequence[OutboxEntry]) -> dict[str, Reuse]:
    """Return the reason to withhold each job that has one, by idempotency key. The entries must be of one ``kind``."""
    withheld = _find_reused(target, policy, entries)
    for key in (key for entry in entries if entry.has_former_tenant for key in entry.payloads):
        withheld[key] = Reuse(f"{withheld[key].reason} and {TENANT_MOVED}" if key in withheld else TENANT_MOVED)
    return withheld


def _find_reused(target: SweptDatabase, policy: RetentionPolicy, entries: Sequence[OutboxEntry]) -> dict[str, Reuse]:
    setting, lookups = reuse_setting(policy, entries[0]), entries[0].lookups
    if not (setting and lookups):
        return {}
    # With one snapshot, a row that is being archived or restored is seen in one place or the other.
    with target.read_transaction(statement_ms=policy.statement_timeout, snapshot=True) as db, lossless_text(db):
        use_exact_text(db)
        catalog = SchemaCatalog(db)
        check, selected = _ReuseCheck(catalog, entries), select_lookups(lookups, setting)
        reasons = check.run(selected, withholds_lists=setting is True)
        skipped = set[str]()
        if {job.skip_if_in_use for job in _configured_jobs(policy, entries[0])} == {True}:
            fields = entries[0].fields
            if isinstance(setting, tuple):  # a match in what may be another bucket is left to an operator
                fields = frozenset([*setting, *matching_names(fields, STORAGE)])
            skipped = check.find_shared(selected, fields, reasons)
        return {key: Reuse(reason, key in skipped) for key, reason in reasons.items()}


def reuse_setting(policy: RetentionPolicy, entry: OutboxEntry) -> bool | tuple[str, ...]:
    """Return the present ``check_reuse`` of an entry's job, or the entry's own if the policy has no single answer."""
    settings = {job.check_reuse for job in _configured_jobs(policy, entry)}
    return settings.pop() if len(settings) == 1 else entry.check_reuse


def _configured_jobs(policy: RetentionPolicy, entry: OutboxEntry) -> list[AfterDelete]:
    return [
        job
        for job in policy.after_delete
        if job.handler == entry.handler and set(job.columns or policy.key_columns) == entry.fields
    ]


class _ReuseCheck:
    def __init__(self, catalog: SchemaCatalog, entries: Sequence[OutboxEntry]) -> None:
        self._db, self._catalog, self._entries = catalog.db, catalog, entries

    def run(self, lookups: Sequence[ReuseLookup], *, withholds_lists: bool) -> dict[str, str]:
        """Return every match of each job, so that a harmless one cannot hide another from the operator."""
        for lookup in lookups:
            if not set(lookup.columns) <= set(live_columns(self._db, lookup.table)):
                reason = (
                    f"{lookup} was renamed or dropped, so another row may have this job's value; for the jobs of"
                    " archived rows, put its new name in the policy's after_delete.columns"
                )
                return {key: reason for entry in self._entries for key in entry.payloads}
        matches = defaultdict(list)
        for lookup in lookups:
            values = self._job_values(lookup)
            if withholds_lists and not lookup.is_key:
                has_elements = isinstance(self._catalog.columns(lookup.table)[lookup.columns[0]], CONTAINER_TYPES)
                for key in (key for key, (value,) in values.items() if has_elements or _is_json_container(value)):
                    matches[key].append(f"another row may list an element of {lookup}, which check_reuse does not name")
            if candidates := self._candidates(values.values()):
                owners = dict.fromkeys(map(_folded, self._archived_values(lookup, candidates)), "a restorable row")
                owners |= dict.fromkeys(map(_folded, self._live_values(lookup, candidates)), "a live row")
                for key, value in values.items():
                    if owner := owners.get(_folded(value)):
                        matches[key].append(f"{owner} has the same {lookup}")
        return {key: " and ".join(reasons) for key, reasons in matches.items()}

    def find_shared(self, lookups: Sequence[ReuseLookup], fields: Collection[str], jobs: Collection[str]) -> set[str]:
        """Return the ``jobs`` for which one live or restorable row has exactly the same values in all ``fields``.

        A partial match, such as the same path in another bucket, does not show that the job's own file is in use.
        """
        groups: dict[tuple[str, ...], dict[str, tuple[Any, ...]]] = defaultdict(dict)  # by their non-empty fields
        for entry in self._entries:
            for key, payload in entry.payloads.items():
                if key in jobs and (named := tuple(sorted(name for name in fields if payload[name] not in (None, "")))):
                    groups[named][key] = tuple(payload[name] for name in named)
        shared = set[str]()
        for table in {lookup.table for lookup in lookups}:
            own_lookups = (lookup for lookup in lookups if lookup.table == table)
            columns = dict(pair for own in own_lookups for pair in zip(own.fields, own.columns, strict=True))
            for named, values in groups.items():
                lookup = ReuseLookup(table, tuple(columns.get(name, name) for name in named), named, False)
                if set(lookup.columns) <= set(live_columns(self._db, table)):
                    candidates = self._candidates(values.values())
                    rows = *self._live_values(lookup, candidates), *self._archived_values(lookup, candidates)
                    in_use = set(map(_as_text, rows))
                    shared.update(key for key, value in values.items() if _as_text(value) in in_use)
        return shared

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
        part = Part(Layout(lookup.table, list(lookup.columns), [], [], []), candidates)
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


def _is_json_container(value: Any) -> bool:
    """Return whether a value is a JSON array or object. Many applications store those in text columns."""
    try:
        return isinstance(json.loads(value), list | dict)
    except TypeError, ValueError, RecursionError:
        return False


def _as_blob(value: Any) -> Any:
    blob = _EXPORTED_BLOB.fullmatch(value) if isinstance(value, str) else None
    return bytes.fromhex(blob[1]) if blob else value


def _folded(values: Iterable[Any]) -> tuple[str, ...]:
    """Return a form in which a job's values equal those that matched them, even in a case-insensitive column."""
    return tuple(text.casefold().rstrip() for text in _as_text(values))


def _as_text(values: Iterable[Any]) -> tuple[str, ...]:
    return tuple(str(export_value(value, "")) for value in values)
