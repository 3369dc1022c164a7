"""Searching, exporting and verifying the audit log."""

import csv
import io
import re
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import fields
from typing import Final

from redrive.access import lookup
from redrive.access.audit_descriptions import REFUSED, AuditChange, target_destinations
from redrive.access.declaration import BY_EVENT_TYPE, get, operation
from redrive.domain.actor import Role, has_limited_scope, is_unrestricted_actor, tenants_of
from redrive.domain.identity import is_id
from redrive.errors import Forbidden
from redrive.ledger.base import Ledger
from redrive.ledger.integrity.audit_chain import ChainReport, Checkpoint, checkpoint, read_checkpoints, verify_chain
from redrive.ledger.limits import scope_names
from redrive.ledger.limits.pauses import SYSTEM_ACTOR
from redrive.ledger.queries import search
from redrive.ledger.queries.criteria import AuditFilter
from redrive.ledger.queries.own_reasons import readable_entry
from redrive.ledger.queries.search import Page
from redrive.ledger.records import Count, Record
from redrive.ledger.statements import sql
from redrive.ledger.tables.audit import AuditEntry, append_audit
from redrive.ledger.tx import Tx

_PAGE_SIZE: Final = 500
_SCAN_LIMIT: Final = 10_000
AUDIT_FIELDS: Final = tuple(field.name for field in fields(AuditEntry))
_FORMULA_PREFIXES: Final = tuple("=+-@\uff1d\uff0b\uff0d\uff20")
"""Characters that start a spreadsheet formula, including their full-width forms."""
_EMBEDDED_FORMULA: Final = re.compile(rf"[;|\t\r\n][\s\"']*(?=[{re.escape(''.join(_FORMULA_PREFIXES))}])")
"""Matches the start of a formula inside a value, for spreadsheets that split cells on semicolons or tabs."""
_LIST_ROUTE: Final = get("/audit", "list_changes", needs_all_tenants=True)
"""Closed to restricted tokens even for their own objects, because entry numbers reveal other tenants' activity."""


class Audit:
    """Search, export and verify the audit log. Available as ``app.audit``.

    Methods block. In a coroutine, call them with ``asyncio.to_thread``.
    """

    def __init__(self, ledger: Ledger) -> None:
        self._ledger = ledger

    @operation(Role.VIEWER, "view the audit log", BY_EVENT_TYPE, _LIST_ROUTE)
    def list(
        self,
        filters: AuditFilter | None = None,
        *,
        after: str | None = None,
        limit: int = 50,
        actor: str = "library",
    ) -> Page[AuditChange]:
        """Return a page of audit entries, newest first.

        Args:
            filters: Conditions to match. None matches all entries.
            after: ``next`` of the previous page.
            limit: Maximum number of entries to return.
            actor: User whose permissions apply. A restricted user must set ``target`` to the ID of one of their
                deliveries, events, destinations or replays, and cannot use the API.
        """

        def query(tx: Tx) -> Page[AuditChange]:
            if has_limited_scope(actor):
                _check_target(tx, actor, (filters and filters.target) or "")
            page = search.search_audit(tx, filters or AuditFilter(), after, limit)
            labels = scope_names.find_labels(tx, tenants_of(actor), target_destinations(page.items))
            entries = page.items
            if not is_unrestricted_actor(actor):
                entries = [readable_entry(tx, entry) for entry in entries]
                if filters and filters.text:  # a match would reveal the words of a withheld reason
                    entries = [entry for entry in entries if entry in page.items]
            return Page([AuditChange.of(entry, labels) for entry in entries], page.next)

        return self._ledger.read_sync(query)

    @operation(Role.VIEWER, "view the audit log")
    def recent_activity(self, since: int, *, actor: str = "library") -> tuple[Count, int]:
        """Return the number of changes and of distinct actors since a Unix time in microseconds."""
        changes, actors, scanned, oldest = self._ledger.read_sync(
            lambda tx: tx.rows(sql("audit_lately"), (since, REFUSED, SYSTEM_ACTOR, _SCAN_LIMIT))
        )[0]
        return Count(changes, more=scanned == _SCAN_LIMIT and oldest >= since), actors

    @operation(Role.VIEWER, "view the audit log")
    def export(self, filters: AuditFilter | None = None, *, actor: str = "library") -> Iterator[AuditEntry]:
        """Stream the raw entries that match ``filters``, oldest first. Use :func:`csv_lines` to format them as CSV."""
        audit_filter, last_entry = filters or AuditFilter(), 0

        def read_page(tx: Tx) -> Sequence[AuditEntry]:
            return search.next_audit(tx, audit_filter, last_entry, _PAGE_SIZE)

        while entries := self._ledger.read_sync(read_page):
            yield from entries
            last_entry = entries[-1].entry

    def _refuse(self, actor: str, doing: str, why: str) -> int:
        """Record a denied request and return the audit entry's number.

        Args:
            actor: User who was denied.
            doing: Action attempted.
            why: Reason for the denial.
        """

        def write(tx: Tx, now: int) -> int:
            append_audit(tx, now, actor, REFUSED, doing, None, None, why)
            number: int = tx.rows(sql("audit_last"))[0][1]
            return number

        return self._ledger.transact_sync(write, "operator")

    @operation(Role.VIEWER, "verify the audit log")
    def checkpoint(self, *, actor: str = "library") -> Checkpoint:
        """Return the current head of the audit log's hash chain.

        ``str(checkpoint)`` is one line. Store it where users with write access to the ledger cannot change it.
        """
        return checkpoint(self._ledger)

    @operation(Role.VIEWER, "verify the audit log")
    def verify(
        self,
        checkpoints: str | Iterable[Checkpoint] = (),
        progress: Callable[[int, int], None] | None = None,
        *,
        actor: str = "library",
    ) -> ChainReport:
        """Verify the audit log's hash chain and report the first invalid entry. Safe while workers run.

        Args:
            checkpoints: Saved checkpoints, as objects or as text with one per line. They also detect a log that was
                truncated or completely rewritten.
            progress: Called with the number of entries checked and the total.

        Raises:
            InvalidInput: The text is not a valid checkpoint.
            EnvironmentMismatch: A checkpoint belongs to another environment.
        """
        saved_checkpoints = read_checkpoints(checkpoints) if isinstance(checkpoints, str) else checkpoints
        return verify_chain(self._ledger, saved_checkpoints, progress)


def _check_target(tx: Tx, actor: str, target: str) -> None:
    """Check that an audit target is the ID of an object in the actor's scope."""
    kind = target[:3] if is_id(target) else None
    if kind == "dlv":
        lookup.resolve_delivery(tx, actor, target)
    elif kind == "evt":
        lookup.resolve_event(tx, actor, target)
    elif kind == "rdr":
        lookup.resolve_replay(tx, actor, target)
    elif kind != "dst" or lookup.resolve_destination(tx, actor, target).destination_id != target:
        raise Forbidden(
            "the audit log requires access to all tenants and event types",
            param="actor",
            hint="filter by the ID of one of your deliveries, events, destinations or replays",
        )


def csv_lines(records: Iterable[Record], names: Sequence[str] = AUDIT_FIELDS) -> Iterator[str]:
    """Yield CSV lines for spreadsheets, starting with a header of ``names`` (by default, the audit entry fields).

    The output starts with a byte-order mark so that spreadsheets read it as UTF-8. Values that look like formulas are
    prefixed with ``'``.
    """
    buffer = io.StringIO()
    write_row = csv.writer(buffer).writerow

    def pop_line() -> str:
        text = buffer.getvalue()
        buffer.seek(0)
        buffer.truncate()
        return text

    write_row(names)
    yield "\ufeff" + pop_line()
    for record in records:
        values = record.as_dict()
        write_row([_escape_cell(values[name]) for name in names])
        yield pop_line()


def _escape_cell(value: object) -> object:
    """Prevent CSV injection by inserting ``'`` wherever a spreadsheet could see the start of a formula."""
    if not isinstance(value, str):
        return value
    text = _EMBEDDED_FORMULA.sub(r"\g<0>'", value)
    return f"'{text}" if value[:1] in ("\t", "\r", "\n") or value.lstrip().startswith(_FORMULA_PREFIXES) else text
