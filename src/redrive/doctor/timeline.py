"""Formats a delivery's history: each retry budget, its cause and its attempts."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from redrive.doctor.entry import LogEntry, LogStep
from redrive.doctor.history import AttemptSeries, LoggedDelivery, SeriesReason

_FIRST: Final = 3
_LAST: Final = 1
"""Long lists of budgets or attempts show only the first ``_FIRST`` and the last ``_LAST`` items."""

Line = tuple[int | None, str]


def timeline(delivery: LoggedDelivery) -> Iterator[Line]:
    """Yield (time in microseconds, text) lines. A line without a time marks omitted items."""
    budgets = delivery.budgets
    left_out = len(budgets) - _FIRST - _LAST
    for number, budget in enumerate(budgets):
        if left_out > 1 and _FIRST <= number < len(budgets) - _LAST:
            if number == _FIRST:
                attempts = sum(one.attempts for one in budgets[_FIRST:-_LAST])
                yield None, f"... {left_out:,} more budgets with {attempts:,} attempts"
            continue
        yield budget.at, f"budget {number + 1}: {_opening(budget, budgets[number - 1] if number else None)}"
        yield from _attempts(budget)


def _opening(budget: AttemptSeries, before: AttemptSeries | None) -> str:
    producer, release = budget.first("producer"), budget.first("release")
    by = f", enqueued by {producer}" if producer else ""
    if before is None:
        return budget.job + by
    if budget.opened is SeriesReason.COUNTED_ANEW:
        was = before.first("release")
        deploy = f", release changed from {was} to {release}" if was and release and was != release else ""
        return f"same ID, attempt count reset{deploy}"
    if budget.opened is SeriesReason.REPLAYED:
        return f"a replay{by}" if budget.job == before.job else f"a replay, {budget.job}{by}"
    failed = before.failed_at is not None and before.delivered_at is None and before.failed_at <= budget.at
    after = (
        " after the last one had failed"
        if failed
        else " after the last one had succeeded"
        if _was(before, budget)
        else ""
    )
    return f"a new ID{after}, {budget.job}{by}"


def _was(before: AttemptSeries, budget: AttemptSeries) -> bool:
    return before.delivered_at is not None and before.delivered_at <= budget.at


def _attempts(budget: AttemptSeries) -> Iterator[Line]:
    ends = [entry for entry in budget.entries if entry.step in (LogStep.FAILED, LogStep.DELIVERED)]
    shown = ends or [entry for entry in budget.entries if entry.step is LogStep.STARTED]
    left_out = len(shown) - _FIRST - _LAST
    for number, entry in enumerate(shown):
        if left_out > 1 and _FIRST <= number < len(shown) - _LAST:
            if number == _FIRST:
                yield None, f"  ... {left_out:,} more attempts"
            continue
        yield entry.at, f"  {_attempt(entry)}"


def _attempt(entry: LogEntry) -> str:
    number = f" {entry.attempt}" if entry.attempt else ""
    error = f": {entry.error}" if entry.error and entry.step is LogStep.FAILED else ""
    return f"attempt{number} {entry.step.value}{error}"
