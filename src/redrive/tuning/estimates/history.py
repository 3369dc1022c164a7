"""Reduces the attempt history to totals and one compact record per failed delivery."""

import enum
from array import array
from collections import defaultdict
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, replace
from functools import partial
from itertools import islice
from operator import sub
from typing import Final, NamedTuple

from redrive.domain.delivery import AFTER_SUCCESS, DeadLetterCause, Disposition
from redrive.domain.handlers import has_registered_destinations
from redrive.domain.outcome import Flag, OutcomeKind
from redrive.domain.policy import ResolvedPolicy
from redrive.ledger.base import Ledger
from redrive.ledger.records import Record
from redrive.ledger.stats.attempt_history import (
    HistoryAttempt,
    HistoryDelivery,
    HistoryFilter,
    Successes,
    complete_since,
    pages,
)
from redrive.ledger.tables.policies import load_policy

# Plain values, because enum operations are slow in a loop over every attempt.
_UNCOUNTED: Final = Flag.TOLD_TO_WAIT.value
_UNKNOWN: Final = OutcomeKind.UNKNOWN.value
_IMPORTED: Final = DeadLetterCause.IMPORTED.value


class RetryResult(enum.IntEnum):
    """The result of retrying a delivery. After any but the first two, it is unknown whether it would have recovered."""

    RECOVERED = 0
    REJECTED = 1
    OUT_OF_ATTEMPTS = 2
    EXPIRED = 3
    PENDING = 4
    STOPPED = 5
    """Cancelled, held for review, or completed by a late result."""


class FailedDelivery(NamedTuple):
    """A delivery whose first counted attempt failed with a retryable or unknown outcome."""

    first_at: int
    last_failed_at: int
    attempts: int
    age_us: int
    """Age at the start of the last attempt, as ``max_age`` measures it."""
    fate: int
    replayed: int
    """1 if a replay later delivered it."""
    category: int
    """The first failure's category, as a value of :attr:`RetryHistory.categories`."""
    unknown: int
    """1 if the first failure may have taken effect."""
    policy_version: int


class Timeline:
    """The events at one destination, packed in arrays so that millions fit in memory."""

    def __init__(self) -> None:
        self.first_attempts = array("q")
        """The start time of each delivery's first counted attempt."""
        self.successes = array("q")
        """The start time of each successful attempt."""
        self._failures = array("q")
        """The fields of each :class:`FailedDelivery`, one record after another."""

    def add(self, failure: FailedDelivery) -> None:
        """Store a failed delivery."""
        self._failures.extend(failure)

    def failures(self) -> Iterator[FailedDelivery]:
        """Iterate over the failed deliveries, by cutting the flat array of their fields into records."""
        return map(FailedDelivery._make, zip(*[iter(self._failures)] * len(FailedDelivery._fields), strict=True))


@dataclass(slots=True)
class Totals(Record):
    """Unweighted counts and durations. The attempts of replays are excluded."""

    deliveries: int = 0
    succeeded_first: int = 0
    rejected_first: int = 0
    failed_first: int = 0
    expired_waiting: int = 0
    """Deliveries that reached ``max_age`` without a counted attempt."""
    attempts: int = 0
    unknown_attempts: int = 0
    throttled_attempts: int = 0
    executing_us: int = 0
    queued_us: int = 0
    """Time from being due to the first attempt."""
    backoff_us: int = 0
    blocked_us: int = 0
    """Time that due retries waited for a worker, limit, pause or circuit breaker."""
    longest_wait_us: int = 0
    """Greatest age at a first counted attempt."""
    longest_attempt_us: int = 0


class RetryHistory:
    """The history of the owner of a retry policy: a webhook destination or a handler."""

    def __init__(self, handler: str, retained_since: int | None) -> None:
        self.handler = handler
        self.retained_since = retained_since
        """The start of the history, if ledger retention shortened it."""
        self.totals = Totals()
        self.timelines = defaultdict[str, Timeline](Timeline)
        """Attempt times and failures, by destination."""
        self.categories: dict[str, int] = {}
        """A number for each failure category seen, so that failures can be stored in integer arrays."""
        self.policies: dict[int, ResolvedPolicy] = {}
        """Retry policies by version."""
        self.newest = (0, 0)
        """The seq and policy version of the newest delivery."""
        self.arrivals = array("q")
        """The time at which each delivery was first due."""

    def add_successes(self, group: Successes) -> None:
        """Include deliveries that succeeded at once. This is a faster equivalent of :meth:`add`."""
        totals, timeline, count = self.totals, self.timelines[group.destination], len(group.due_at)
        waits = list(map(sub, group.started_at, group.due_at))
        totals.deliveries += count
        totals.attempts += count
        totals.succeeded_first += count
        totals.queued_us += max(0, sum(waits))
        totals.executing_us += sum(group.duration_us)
        totals.longest_wait_us = max(totals.longest_wait_us, *waits)
        totals.longest_attempt_us = max(totals.longest_attempt_us, *group.duration_us)
        self.arrivals.fromlist(group.due_at)
        timeline.first_attempts.fromlist(group.started_at)
        timeline.successes.fromlist(group.started_at)

    def add(self, delivery: HistoryDelivery, attempts: Sequence[HistoryAttempt]) -> None:
        """Add a delivery to the totals and to its destination's timeline, classified by its first counted attempt.

        Throttled attempts do not count. If the first attempt failed and could be retried, also record how the retries
        ended.
        """
        totals = self.totals
        totals.deliveries += 1
        self.arrivals.append(delivery.due_at)
        timeline = self.timelines[delivery.destination]
        counted_attempts = self._add_attempts(delivery, attempts)
        if not counted_attempts:
            totals.expired_waiting += delivery.cause == DeadLetterCause.AGE_EXHAUSTED
            return
        first, last = counted_attempts[0], counted_attempts[-1]
        age_start_at = delivery.due_at + delivery.paused_us
        totals.longest_wait_us = max(totals.longest_wait_us, first.started_at - age_start_at)
        timeline.first_attempts.append(first.started_at)
        succeeded = last.outcome in AFTER_SUCCESS
        if succeeded:
            timeline.successes.append(last.started_at)
        if succeeded and first is last:
            totals.succeeded_first += 1
        elif first.outcome == OutcomeKind.PERMANENT:
            totals.rejected_first += 1
        else:
            totals.failed_first += 1
            failure = FailedDelivery(
                first_at=first.started_at,
                last_failed_at=(counted_attempts[-2] if succeeded else last).started_at,
                attempts=last.number,
                age_us=max(0, last.started_at - age_start_at),
                fate=RetryResult.RECOVERED if succeeded else self._classify_failure(delivery, last),
                replayed=delivery.cause is not None and delivery.disposition in AFTER_SUCCESS.values(),
                category=self.categories.setdefault(first.category, len(self.categories)),
                unknown=first.outcome == _UNKNOWN,
                policy_version=delivery.policy_version,
            )
            timeline.add(failure)

    def _add_attempts(self, delivery: HistoryDelivery, attempts: Sequence[HistoryAttempt]) -> list[HistoryAttempt]:
        """Add attempts to the totals, and return those that counted against the retry budget."""
        totals, counted_attempts = self.totals, []
        totals.attempts += len(attempts)
        previous = None
        for attempt in attempts:
            if previous is None:
                totals.queued_us += max(0, attempt.started_at - delivery.due_at)
            else:
                due_at = min(previous.next_at or attempt.started_at, attempt.started_at)
                totals.backoff_us += max(0, due_at - previous.started_at - previous.duration_us)
                totals.blocked_us += attempt.started_at - due_at
            totals.executing_us += attempt.duration_us
            totals.longest_attempt_us = max(totals.longest_attempt_us, attempt.duration_us)
            totals.unknown_attempts += attempt.outcome == _UNKNOWN
            if attempt.flags & _UNCOUNTED:
                totals.throttled_attempts += 1
            else:
                counted_attempts.append(attempt)
            previous = attempt
        return counted_attempts

    def _classify_failure(self, delivery: HistoryDelivery, last: HistoryAttempt) -> RetryResult:
        """Classify a delivery whose last attempt failed."""
        if last.outcome == OutcomeKind.PERMANENT:
            return RetryResult.REJECTED
        if delivery.cause == DeadLetterCause.AGE_EXHAUSTED:
            return RetryResult.EXPIRED
        if last.number >= self.policies[delivery.policy_version].max_attempts:
            return RetryResult.OUT_OF_ATTEMPTS
        return (
            RetryResult.PENDING
            if delivery.cause is None and delivery.disposition <= Disposition.LEASED
            else RetryResult.STOPPED
        )


def read_histories(
    ledger: Ledger,
    selection: HistoryFilter,
    *,
    max_pages: int | None = None,
    progress: Callable[[int], None] = lambda deliveries: None,
) -> list[RetryHistory]:
    """Read one history per webhook destination and per job handler, those with the most failures first.

    Args:
        ledger: The ledger to read.
        selection: The deliveries to include. Imported dead letters and jobs that are not yet due are left out.
        max_pages: Stop after this many pages of the newest deliveries. Defaults to no limit.
        progress: Called after each page with the number of deliveries read so far.
    """
    complete_from, now = ledger.read_sync(complete_since), ledger.estimate()
    retained_since = complete_from if complete_from > selection.since else None
    histories: dict[tuple[str, str], RetryHistory] = {}

    def history_of(source: HistoryDelivery | Successes) -> RetryHistory:
        owner = source.handler, source.destination if has_registered_destinations(source.handler) else ""
        if owner not in histories:
            histories[owner] = RetryHistory(source.handler, retained_since)
        history, version = histories[owner], source.policy_version
        if version not in history.policies:
            history.policies[version] = ledger.read_sync(partial(load_policy, version=version))
        if source.seq >= history.newest[0]:
            history.newest = source.seq, version
        return history

    read_count = 0
    for page in islice(pages(ledger, replace(selection, since=retained_since or selection.since)), max_pages):
        for group in page.successes:
            history_of(group).add_successes(group)
        for delivery, attempts in page.others:
            if delivery.cause != _IMPORTED and (attempts or delivery.due_at <= now):
                history_of(delivery).add(delivery, attempts)
        read_count += len(page.others) + sum(len(group.due_at) for group in page.successes)
        progress(read_count)
    return sorted(histories.values(), key=lambda history: -history.totals.failed_first)
