"""Streams deliveries with their attempts, newest first, in short read transactions."""

import json
from bisect import bisect_left
from collections.abc import Iterator
from dataclasses import dataclass
from functools import cache, partial
from itertools import accumulate, groupby
from operator import attrgetter
from typing import Final, NamedTuple

from redrive.ledger.base import Ledger
from redrive.ledger.queries import schema
from redrive.ledger.queries.filters import MAX_SEQ, keys_between
from redrive.ledger.statements import prefer_index_scans, sql
from redrive.ledger.tables.retention import FINAL_STATES, parse_stored_rules
from redrive.ledger.tx import Tx, int_array

PAGE_DELIVERIES: Final = 2_000
PAGE_ATTEMPTS: Final = 10_000
"""A page ends with the delivery that brings it to this many attempts, not counting immediate successes."""
_MAX_PURGES: Final = 2_500
"""Number of purges to inspect, which covers 100 days of hourly runs."""


@dataclass(frozen=True, slots=True)
class HistoryFilter:
    """The deliveries to read. None matches everything, and ``since`` is the earliest enqueue time."""

    destination: str | None = None
    handler: str | None = None
    tenant: str | None = None
    since: int = 0


class HistoryDelivery(NamedTuple):
    """A delivery's origin and current state."""

    seq: int
    handler: str
    destination: str
    policy_version: int
    due_at: int
    leases: int
    disposition: int
    paused_us: int
    """Time that did not count towards ``max_age``."""
    cause: str | None
    """Why the delivery was first dead-lettered, even if it has since been replayed."""


class HistoryAttempt(NamedTuple):
    """An attempt made under a delivery's original retry budget."""

    seq: int
    number: int
    started_at: int
    duration_us: int
    outcome: str
    category: str
    flags: int
    next_at: int | None


class Successes(NamedTuple):
    """Deliveries that succeeded on their first lease, as parallel lists. ``seq`` is the newest with this policy."""

    seq: int
    handler: str
    destination: str
    policy_version: int
    due_at: list[int]
    started_at: list[int]
    duration_us: list[int]


class HistoryPage(NamedTuple):
    """Consecutive deliveries: immediate successes in bulk, and the others with their attempts."""

    successes: list[Successes]
    others: list[tuple[HistoryDelivery, list[HistoryAttempt]]]


def pages(ledger: Ledger, selection: HistoryFilter) -> Iterator[HistoryPage]:
    """Yield the selected deliveries. Each page scans a bounded number of rows, so it can be empty."""
    columns = schema.delivery.c
    lowest, _ = ledger.read_sync(
        lambda tx: keys_between(tx, columns.seq, columns.first_queued_at, selection.since or None, None)
    )
    below: int | None = MAX_SEQ
    while below is not None:
        page, below = ledger.read_sync(partial(_read_page, selection=selection, lowest=lowest or 0, below=below))
        yield page


def _read_page(tx: Tx, selection: HistoryFilter, lowest: int, below: int) -> tuple[HistoryPage, int | None]:
    """Read the newest deliveries before the seq ``below``. Also return the next ``below``, or None at the end."""
    prefer_index_scans(tx, sort=False)
    successes, deliveries, next_below = _read_deliveries(tx, selection, lowest, below)
    # Each lease is an attempt. If the deliveries have too many for one page, read a shorter range again.
    fit_count = bisect_left(list(accumulate(delivery.leases for delivery in deliveries)), PAGE_ATTEMPTS) + 1
    if fit_count < len(deliveries):
        next_below = deliveries[fit_count - 1].seq
        successes, deliveries, _ = _read_deliveries(tx, selection, next_below, below)
    rows = tx.rows(sql("tuning_attempts"), (int_array(tx, [delivery.seq for delivery in deliveries]),))
    attempts = {seq: list(group) for seq, group in groupby(map(HistoryAttempt._make, rows), attrgetter("seq"))}
    return HistoryPage(successes, [(delivery, attempts.get(delivery.seq, [])) for delivery in deliveries]), next_below


def _read_deliveries(
    tx: Tx, selection: HistoryFilter, lowest: int, below: int
) -> tuple[list[Successes], list[HistoryDelivery], int | None]:
    """Read the newest page of deliveries with ``lowest <= seq < below``.

    Return those that succeeded at once (in groups), the others (one by one), and the lowest seq scanned if more may
    follow.
    """
    bounds = (lowest, below, PAGE_DELIVERIES)
    filters = (selection.since, selection.handler, selection.tenant)
    if selection.destination is None:
        count, lowest_scanned, highest = tx.rows(sql("tuning_page"), bounds)[0]
        groups = tx.rows(sql("tuning_range_groups"), (lowest_scanned, *filters, highest))
    else:
        count, lowest_scanned, seqs = tx.rows(sql("tuning_destination_page"), (*bounds, selection.destination))[0]
        groups = tx.rows(sql("tuning_groups"), (seqs, *filters))
    successes, remaining = [], []
    for handler, destination, version, newest, *arrays in groups:
        due_at, started_at, duration_us, other_seqs = (json.loads(text or "[]") for text in arrays)
        remaining += other_seqs
        if due_at:
            successes.append(Successes(newest, handler, destination, version, due_at, started_at, duration_us))
    rows = sorted(tx.rows(sql("tuning_deliveries"), (int_array(tx, remaining),)), reverse=True)
    return successes, list(map(HistoryDelivery._make, rows)), lowest_scanned if count == PAGE_DELIVERIES else None


def complete_since(tx: Tx) -> int:
    """Return the enqueue time from which ledger retention has deleted nothing, or 0 if it has never deleted anything.

    Retention deletes successes but keeps open dead letters, so older history overstates failures.
    """
    parse, since = cache(parse_stored_rules), 0
    for at, details in tx.rows(sql("tuning_purges"), (_MAX_PURGES,)):
        purge = json.loads(details)
        rules = parse(purge.get("rules", ""))
        for state in FINAL_STATES:
            if purge.get(state.label):
                since = max(since, at - (rules.of(state) or 0) + 1)
    return since
