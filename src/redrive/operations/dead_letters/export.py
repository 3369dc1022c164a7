"""Reading dead letters together with their payloads, one bounded page at a time."""

import contextlib
import json
from dataclasses import asdict, dataclass
from typing import Any, Final

from redrive.access import lookup
from redrive.access.cursors import issue_cursor, read_cursor
from redrive.domain.handlers import QUEUE_PREFIX
from redrive.domain.message import CONTENT_TYPE, QueueMessage, encode
from redrive.domain.sensitive import is_encrypted
from redrive.ledger.queries.criteria import DeadLetterFilter
from redrive.ledger.records import DeadLetterView, Record
from redrive.ledger.statements import sql
from redrive.ledger.tx import Row, Tx, int_array
lazy from redrive.ledger.queries import search

PAGE_SIZE: Final = 500
PAGE_BYTES: Final = 4 * 2**20
"""Total payload size after which a page ends early."""


@dataclass(frozen=True, slots=True)
class ExportPage(Record):
    """A page of exported dead letters."""

    items: tuple[dict[str, Any], ...]
    """Each dead letter's fields, with its `content_type` and `payload`, which is null if encrypted or erased."""
    next: str | None
    """Cursor of the next page, or None on the last page."""


def read_page(tx: Tx, filters: DeadLetterFilter, after: str | None, actor: str) -> ExportPage:
    """Read the matching dead letters that follow the cursor ``after``, newest first."""
    filters, start = lookup.resolve_filters(tx, actor, filters), read_cursor(tx, actor, after)
    page, next_position = search.search_dead_with_seqs(tx, filters, start, PAGE_SIZE)
    items: list[dict[str, Any]] = []
    size = 0
    small_payloads = _read_small_payloads(tx, [seq for seq, _ in page])
    for index, (seq, dead_letter) in enumerate(page):
        if size >= PAGE_BYTES:
            last = page[index - 1][1]
            next_position = f"{last.delivery}.{last.generation}"
            break
        rows = [small_payloads[seq]] if seq in small_payloads else tx.rows(sql("payload"), (seq,))
        for content_type, payload in rows:  # none if retention has just deleted it
            size += len(payload or b"")
            is_erased = not payload and bool(tx.rows(sql("payload_erased_at"), (seq,)))
            is_readable = not (is_erased or is_encrypted(content_type))
            document = _payload_document(dead_letter, content_type, bytes(payload or b"")) if is_readable else None
            fields = {name: value for name, value in dead_letter.as_dict().items() if name != "number"}
            items.append({**fields, "content_type": content_type, "payload": document})
    return ExportPage(tuple(items), issue_cursor(tx, next_position))


def _read_small_payloads(tx: Tx, seqs: list[int]) -> dict[int, Row]:
    """Read the content types and payloads that are small enough for one statement to return a whole page of them."""
    max_bytes = PAGE_BYTES // PAGE_SIZE
    rows = tx.rows(sql("searched_payloads"), (int_array(tx, seqs), max_bytes, max_bytes + 1))
    return {seq: (content_type, payload) for seq, content_type, _, payload in rows if payload is not None}


def audit_facts(filters: DeadLetterFilter, page: ExportPage) -> dict[str, Any]:
    """Describe a page for the audit log: its size, its first and last delivery, and the filters."""
    requested = {name: value for name, value in asdict(filters).items() if value is not None}
    if filters.deliveries:
        requested["deliveries"] = len(filters.deliveries)
    newest, oldest = page.items[0]["delivery"], page.items[-1]["delivery"]
    return {"dead_letters": len(page.items), "newest": newest, "oldest": oldest, "asked": requested}


def _payload_document(dead_letter: DeadLetterView, content_type: str, payload: bytes) -> Any:
    """Return a payload in the JSON form of a broker message. For jobs and webhooks, that has only a body."""
    if content_type == CONTENT_TYPE and dead_letter.handler.startswith(QUEUE_PREFIX):
        with contextlib.suppress(ValueError):  # a damaged document is exported as it is stored
            return json.loads(payload)
    return json.loads(encode(QueueMessage(payload)))
