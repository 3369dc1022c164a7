"""Time-limited lists and counts for interactive pages. Searches scan in chunks and can return a partial page."""

import time
from collections.abc import Mapping
from dataclasses import replace
from functools import partial
from itertools import batched
from typing import Any, Final, Protocol

from redrive.access import lookup
from redrive.domain.actor import is_unrestricted_actor
from redrive.domain.delivery import Disposition, HoldReason
from redrive.ledger.base import Ledger
from redrive.ledger.queries import search, timeline
from redrive.ledger.queries.criteria import DeadLetterFilter, DeliveryFilter
from redrive.ledger.queries.error_groups import error_groups
from redrive.ledger.queries.search import Page
from redrive.ledger.records import Count, DeadLetterView, DeliveryView, ErrorGroup
from redrive.ledger.statements import ledger_now
from redrive.ledger.stats import in_doubt as unknown_outcomes
from redrive.ledger.stats import load
from redrive.ledger.stats.load import WaitCondition
from redrive.ledger.tables import destinations
from redrive.ledger.tx import Tx

_CHUNK_ROWS: Final = 5_000
"""Rows scanned per statement."""
_TIME_LIMIT_S: Final = 0.1
_MAX_COUNT: Final = 10_000
_EFFECT_BATCH: Final = 200
"""Batch size for checking whether deliveries may have taken effect. Batches are checked until the page is full."""
_KINDS_BY_STATE: Final = {
    "due": (WaitCondition.DUE, WaitCondition.SOLO),
    "waiting": (
        WaitCondition.DUE,
        WaitCondition.SOLO,
        WaitCondition.LATER,
        WaitCondition.HELD,
        WaitCondition.DISABLED,
        WaitCondition.BLOCKED,
    ),
    "held": (WaitCondition.HELD, WaitCondition.DISABLED, WaitCondition.BLOCKED),
    "running": (WaitCondition.RUNNING, WaitCondition.LOST),
}
_UNKNOWN_OUTCOME_FILTER: Final = DeliveryFilter(dispositions=(Disposition.WAITING,), ambiguous=True)
"""The filter that is served from the retry queues. Its matches are old and rare, so a newest-first scan is slow."""
_NO_SCOPE_FILTERS: Final[Mapping[str, Any]] = {"tenant": None, "destination": None, "handler": None, "held": None}


class _ChunkQuery[T](Protocol):
    """A query that scans one chunk of rows from the cursor ``at`` and returns at most ``rest`` items."""

    def __call__(self, tx: Tx, *, at: str | None, rest: int) -> Page[T]: ...


def _waiting_with_unknown_outcome(
    tx: Tx, filters: DeliveryFilter, after: str | None, limit: int
) -> Page[DeliveryView] | None:
    """List waiting deliveries that may have taken effect, newest first.

    Reads the retry queues, so the cost does not depend on the backlog of new deliveries. Returns None if that search is
    incomplete and found nothing; the caller then falls back to a scan.
    """
    queue_ranges = unknown_outcomes.find_flow_ranges(
        tx, tenant=filters.tenant, destination=filters.destination, handler=filters.handler
    )
    if queue_ranges is None:
        return None
    attempted_seqs, has_more = unknown_outcomes.retrying_seqs(
        tx, queue_ranges, None if filters.held is None else HoldReason.DESTINATION_DISABLED
    )
    before_seq, matching_seqs = None if after is None else timeline.resolve_seq(tx, after), list[int]()
    attempted_seqs = sorted((seq for seq in attempted_seqs if before_seq is None or seq < before_seq), reverse=True)
    for batch in batched(attempted_seqs, _EFFECT_BATCH):
        matching_seqs += unknown_outcomes.in_doubt(tx, batch)
        if len(matching_seqs) > limit:
            break
    if has_more and not matching_seqs:
        return None
    items = [timeline.load_delivery(tx, seq) for seq in matching_seqs[:limit]]
    return Page(items, items[-1].id if has_more or len(matching_seqs) > limit else None)


class BoundedQueries:
    """Searches and counts of deliveries and dead letters that limit how much they scan, to respond quickly.

    For an actor with unrestricted access, a method blocks for at most 0.1 s plus one statement.
    """

    def __init__(self, ledger: Ledger, actor: str = "library") -> None:
        self._ledger = ledger
        self._actor = actor
        self._allows_partial_pages = is_unrestricted_actor(actor)
        """Whether to return partial pages. They reveal total volume, so restricted actors always get full pages."""

    def deliveries(self, filters: DeliveryFilter, *, after: str | None, limit: int) -> Page[DeliveryView]:
        """List matching deliveries, newest first. Continue from ``Page.next``, even if the page is short."""
        filters = self._restrict_to_actor(filters)
        # Waiting deliveries that may have taken effect are old and rare, so they have a faster, dedicated query.
        if not filters.held and replace(filters, **_NO_SCOPE_FILTERS) == _UNKNOWN_OUTCOME_FILTER:
            page = self._ledger.read_sync(lambda tx: _waiting_with_unknown_outcome(tx, filters, after, limit))
            if page is not None:
                return page
        if not self._allows_partial_pages:
            return self._ledger.read_sync(lambda tx: search.search_deliveries(tx, filters, after, limit))
        return self._scan_in_chunks(
            lambda tx, at, rest: search.search_deliveries_bounded(tx, filters, at, rest, _CHUNK_ROWS), after, limit
        )

    def dead_letters(self, filters: DeadLetterFilter, *, after: str | None, limit: int) -> Page[DeadLetterView]:
        """List matching open dead letters, newest first. Continue from ``Page.next``, even if the page is short."""
        filters = self._restrict_to_actor(filters)
        if not self._allows_partial_pages:
            return self._ledger.read_sync(lambda tx: search.search_dead(tx, filters, after, limit))
        return self._scan_in_chunks(
            lambda tx, at, rest: search.search_dead_bounded(tx, filters, at, rest, _CHUNK_ROWS), after, limit
        )

    def count(self, filters: DeadLetterFilter) -> Count:
        """Count matching dead letters, up to 10,000."""
        filters = self._restrict_to_actor(filters)
        return self._ledger.read_sync(lambda tx: search.count_bounded(tx, filters, _MAX_COUNT))

    def errors(self, filters: DeadLetterFilter) -> tuple[list[ErrorGroup], bool]:
        """Group the newest matching dead letters by error. Also return whether older matches may exist."""
        filters = self._restrict_to_actor(filters)
        groups = self._ledger.read_sync(lambda tx: error_groups(tx, filters, _MAX_COUNT))
        return groups, sum(group.count for group in groups) == _MAX_COUNT

    def count_duplicates(self, destination: str, since: int) -> int:
        """Count the duplicates that a destination's receiver has reported, as evidence that it deduplicates.

        Returns 0 if the destination's URL changed after ``since``: the new receiver has not seen earlier requests.
        """
        return self._ledger.read_sync(lambda tx: destinations.count_recognized_duplicates(tx, destination, since))

    def oldest_ambiguous_at(self, destination: str) -> int:
        """Return when the oldest waiting delivery that may have taken effect was accepted, or 0 if none exists."""

        def query(tx: Tx) -> int:
            waiting_seqs, _ = unknown_outcomes.retrying_seqs(
                tx, unknown_outcomes.find_flow_ranges(tx, destination=destination) or ()
            )
            unknown_seqs = unknown_outcomes.in_doubt(tx, waiting_seqs)
            return timeline.load_delivery(tx, min(unknown_seqs)).first_queued_at if unknown_seqs else 0

        return self._ledger.read_sync(query)

    def count_unfinished(self, *, tenant: str | None, destination: str | None, handler: str | None) -> dict[str, Count]:
        """Count ``due``, ``waiting``, ``held`` and ``running`` deliveries. Above 10,000, counts are lower bounds."""

        def query(tx: Tx) -> dict[str, Count]:
            now = ledger_now(tx, estimate)
            groups = load.group_unfinished(tx, now, tenant=tenant, destination=destination, handler=handler)
            has_more = any(group.count.more for group in groups.values())
            counts = {
                state: [groups[kind].count.count for kind in kinds if kind in groups]
                for state, kinds in _KINDS_BY_STATE.items()
            }
            return {state: Count(sum(parts), has_more) for state, parts in counts.items()}

        estimate = self._ledger.estimate()
        return self._ledger.read_sync(query)

    def _restrict_to_actor[Filters: (DeadLetterFilter, DeliveryFilter)](self, filters: Filters) -> Filters:
        return self._ledger.read_sync(lambda tx: lookup.search_filters(tx, self._actor, filters))

    def _scan_in_chunks[T](self, chunk_query: _ChunkQuery[T], after: str | None, limit: int) -> Page[T]:
        """Fill a page with several short queries, until it is full, the rows run out or the time limit passes.

        ``chunk_query`` scans from the cursor ``at`` and returns at most ``rest`` items.
        """
        deadline, items = time.monotonic() + _TIME_LIMIT_S, list[T]()
        while True:
            page = self._ledger.read_sync(partial(chunk_query, at=after, rest=limit - len(items)))
            items += page.items
            after = page.next
            if after is None or len(items) == limit or time.monotonic() >= deadline:
                return Page(items, after)
