"""The audit trail as operators use it: who changed what, from what to what, why, and from where."""

from __future__ import annotations

import csv
import io
import re
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import fields
from typing import Final

from redrive.domain.actor import tenants_of
from redrive.ledger.base import Ledger
from redrive.ledger.integrity.audit_chain import ChainReport, Checkpoint, checkpoint, examine, read_checkpoints
from redrive.ledger.limits import gate_names as names
from redrive.ledger.limits.pauses import ENGINE
from redrive.ledger.queries import search
from redrive.ledger.queries.filters import AuditFilter
from redrive.ledger.queries.search import Page
from redrive.ledger.records import Count, Record
from redrive.ledger.statements import sql
from redrive.ledger.tables.audit import AuditEntry, append_audit
from redrive.ledger.tx import Tx
from redrive.operations.audit_descriptions import REFUSED, Change

__all__ = ["Audit", "AuditFilter", "ChainReport", "Change", "Checkpoint", "csv_lines"]

_PAGE: Final = 500
_LOOKED: Final = 10_000
AUDITED: Final = tuple(each.name for each in fields(AuditEntry))
_FORMULAS: Final = tuple("=+-@\uff1d\uff0b\uff0d\uff20")
"""What a spreadsheet takes for the beginning of a formula, in full width too."""
_INNER: Final = re.compile(rf"[;|\t\r\n][\s\"']*(?=[{re.escape(''.join(_FORMULAS))}])")
"""Where a formula would begin in a spreadsheet that separates cells by semicolons or tabs."""


class Audit:
    """Methods block; from a coroutine use ``to_thread``."""

    def __init__(self, ledger: Ledger) -> None:
        self._ledger = ledger

    def list(
        self,
        filters: AuditFilter | None = None,
        *,
        after: str | None = None,
        limit: int = 50,
        actor: str = "library",
    ) -> Page[Change]:
        """What was changed, newest first; ``Page.next`` is the cursor of the page after. Entries are everybody's: for
        an ``actor`` with tenants ask only of a target that is theirs.
        """

        def query(tx: Tx) -> Page[Change]:
            page = search.search_audit(tx, filters or AuditFilter(), after, limit)
            called = names.labels(tx, tenants_of(actor))
            return Page([Change.of(entry, called) for entry in page.items], page.next)

        return self._ledger.read_sync(query)

    def lately(self, since: int) -> tuple[Count, int]:
        """How much was changed since a time in microseconds UTC, and by how many people."""
        changes, people, looked, oldest = self._ledger.read_sync(
            lambda tx: tx.rows(sql("audit_lately"), (since, REFUSED, ENGINE, _LOOKED))
        )[0]
        return Count(changes, more=looked == _LOOKED and oldest >= since), people

    def export(self, filters: AuditFilter | None = None) -> Iterator[AuditEntry]:
        """Entries as they are stored, oldest first, read as they are taken. :func:`csv_lines` makes CSV of them."""
        chosen, last = filters or AuditFilter(), 0

        def page(tx: Tx) -> Sequence[AuditEntry]:
            return search.next_audit(tx, chosen, last, _PAGE)

        while found := self._ledger.read_sync(page):
            yield from found
            last = found[-1].entry

    def refuse(self, actor: str, doing: str, why: str) -> int:
        """Put on record that an actor was not allowed something; returns the entry's number."""

        def operation(tx: Tx, now: int) -> int:
            append_audit(tx, now, actor, REFUSED, doing, None, None, why)
            number: int = tx.rows(sql("audit_last"))[0][1]
            return number

        return self._ledger.transact_sync(operation, "operator")

    def checkpoint(self) -> Checkpoint:
        """Where the chain ends now. ``str()`` of it is one line, to be kept where no writer of the ledger can write."""
        return checkpoint(self._ledger)

    def verify(
        self, checkpoints: str | Iterable[Checkpoint] = (), progress: Callable[[int, int], None] | None = None
    ) -> ChainReport:
        """Walk the whole chain: say the first entry that is wrong, and how. Safe while workers run.

        ``checkpoints``, also as text with one on each line, show in addition whether its end was cut off or all of it
        written anew. Raises :class:`~redrive.errors.InvalidInput` for text that is none, and
        :class:`~redrive.errors.EnvironmentMismatch` for one of another environment.
        """
        kept = read_checkpoints(checkpoints) if isinstance(checkpoints, str) else checkpoints
        return examine(self._ledger, kept, progress)


def csv_lines(records: Iterable[Record], names: Sequence[str] = AUDITED) -> Iterator[str]:
    """Records as CSV, the head with the ``names`` of their fields first; audit entries, if nothing else is said.

    It is for spreadsheets. Those take text for UTF-8 where it begins with a byte-order mark, and what they would take
    for a formula gets a ``'`` before it.
    """
    buffer = io.StringIO()
    write = csv.writer(buffer).writerow

    def line() -> str:
        text = buffer.getvalue()
        buffer.seek(0)
        buffer.truncate()
        return text

    write(names)
    yield "\ufeff" + line()
    for record in records:
        write([_cell(value) for value in record.as_dict().values()])
        yield line()


def _cell(value: object) -> object:
    if not isinstance(value, str):
        return value
    text = _INNER.sub(r"\g<0>'", value)
    return f"'{text}" if value[:1] in ("\t", "\r", "\n") or value.lstrip().startswith(_FORMULAS) else text
