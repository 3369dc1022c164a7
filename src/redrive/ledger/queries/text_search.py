"""The search of keys and payloads. Neither has an index, so it scans the filtered deliveries, newest first.

Text is matched in this process. Both databases therefore follow the same rules, and a shared server parses no JSON.
"""

import time
from collections.abc import Iterator, Sequence
from itertools import repeat
from typing import Final

from redrive.domain.identity import to_text
from redrive.domain.keyless import display_key
from redrive.domain.search_text import SearchText, payload_matches
from redrive.domain.sensitive import is_encrypted
from redrive.ledger.queries.builder import ScannedDelivery, scan_ranges
from redrive.ledger.queries.criteria import DeliveryFilter
from redrive.ledger.queries.search import parse_delivery_cursor, search_deliveries
from redrive.ledger.records import SearchPage
from redrive.ledger.statements import prefer_index_scans, sql
from redrive.ledger.tables.celery_states import find_jobs
from redrive.ledger.tx import Tx, int_array

_TIME_LIMIT_S: Final = 0.5
_RANGE_ROWS: Final = 2_000
"""Deliveries scanned per statement."""
_SMALL_BYTES: Final = 2_048
"""Size up to which the payloads of a whole range are read at once."""
_MAX_PAYLOAD_BYTES: Final = 1024 * 1024
"""Number of bytes that are searched at the start of each payload."""
_BATCH_BYTES: Final = 4 * 1024 * 1024
"""Total size of the larger payloads that one statement reads."""
_NO_PAYLOAD: Final = ("", b"")


def search_text(
    tx: Tx, text: SearchText, filters: DeliveryFilter, after: str | None, limit: int, *, payloads: bool, confined: bool
) -> SearchPage:
    """Scan until the page is full or the time limit passes. Every call advances by at least one delivery.

    With ``confined``, the cursor names only a delivery of the filters' tenant and event types.
    """
    deadline = time.monotonic() + _TIME_LIMIT_S
    prefer_index_scans(tx)
    # The first page has the job of a Celery ID, however old it is, and the scan skips that job.
    celery_seq = _find_celery_job(tx, text.whole_key, filters)
    seqs = [celery_seq] if celery_seq is not None and after is None else []
    partial_ids: list[str] = []

    def is_done() -> bool:
        return len(seqs) >= limit or time.monotonic() >= deadline

    def page(stop: ScannedDelivery | None) -> SearchPage:
        items = tuple(search_deliveries(tx, DeliveryFilter(), limit=len(seqs), among=seqs).items) if seqs else ()
        if stop is None:
            return SearchPage(items, None, None, payloads, tuple(partial_ids))
        return SearchPage(items, to_text("dlv", bytes(stop.raw_id)), stop.accepted_at, payloads, tuple(partial_ids))

    for rows, end in scan_ranges(tx, filters, parse_delivery_cursor(tx, after), _RANGE_ROWS, confined=confined):
        bodies = _read_payloads(tx, [row.seq for row in rows]) if payloads else repeat(_NO_PAYLOAD)
        for row, (content_type, body) in zip(rows, bodies, strict=False):
            if row.seq != celery_seq and _matches(text, row, content_type, body):
                seqs.append(row.seq)
                if not _matches(text, row, content_type, body, whole_words=True):
                    partial_ids.append(to_text("dlv", bytes(row.raw_id)))
            if is_done() and row is not rows[-1]:
                return page(row)
        if is_done():
            return page(end)
    return page(None)


def _find_celery_job(tx: Tx, task_id: str, filters: DeliveryFilter) -> int | None:
    """Return the seq of a Celery task's latest job in the filters' tenant, if it matches the filters."""
    for seq, _, _ in find_jobs(tx, task_id, None if filters.tenant is None else [filters.tenant])[:1]:
        if search_deliveries(tx, filters, limit=1, among=[seq]).items:
            return seq
    return None


def _matches(
    text: SearchText, row: ScannedDelivery, content_type: str, body: bytes, *, whole_words: bool = False
) -> bool:
    if text.whole_key in (row.key, row.event_key):
        return True
    key = row.event_key or row.key
    words = text.missing_from(key, whole_words=whole_words)
    if len(words) < len(text.words):
        event_id = to_text("evt", bytes(row.raw_event_id)) if row.raw_event_id else None
        if display_key(to_text("dlv", bytes(row.raw_id)), event_id, key) != key:
            words = text.words  # a generated key contains short numbers by chance
    return not words or (bool(body) and payload_matches(words, content_type, body, whole_words=whole_words))


def _read_payloads(tx: Tx, seqs: Sequence[int]) -> Iterator[tuple[str, bytes]]:
    """Yield each delivery's content type and payload, empty if erased or encrypted. Large ones are read on demand."""
    unread_sizes: dict[int, int] = {}
    payloads: dict[int, tuple[str, bytes]] = {}

    def read(batch: Sequence[int], max_bytes: int) -> None:
        params = (int_array(tx, batch), max_bytes, _MAX_PAYLOAD_BYTES)
        for seq, content_type, size, body in tx.rows(sql("searched_payloads"), params):
            payloads[seq] = content_type, b"" if is_encrypted(content_type) else bytes(body or b"")
            if max_bytes < (searched_size := min(size or 0, _MAX_PAYLOAD_BYTES)):
                unread_sizes[seq] = searched_size

    read(seqs, _SMALL_BYTES)
    for seq in seqs:
        if seq in unread_sizes:
            batch, total = [], 0
            for large_seq in sorted(unread_sizes, reverse=True):
                batch.append(large_seq)
                total += unread_sizes.pop(large_seq)
                if total >= _BATCH_BYTES:
                    break
            read(batch, _MAX_PAYLOAD_BYTES)
        yield payloads.pop(seq, _NO_PAYLOAD)
