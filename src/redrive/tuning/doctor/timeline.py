"""Formats a delivery's history: each retry budget, its cause and its attempts."""

from collections.abc import Iterator
from typing import Final

from redrive.tuning.doctor.entry import LogEntry, LogStep
from redrive.tuning.doctor.history import AttemptSeries, LoggedDelivery, SeriesReason

_HEAD_COUNT: Final = 3
_TAIL_COUNT: Final = 1
"""Long lists of budgets or attempts show only the first ``_HEAD_COUNT`` and the last ``_TAIL_COUNT`` items."""

Line = tuple[int | None, str]


def timeline(delivery: LoggedDelivery) -> Iterator[Line]:
    """Yield a logged delivery's history as (time in microseconds, text) lines.

    A budget is one series of attempts, numbered from 1. A line without a time replaces the middle of a long list.
    """
    budgets = delivery.budgets
    omitted_count = len(budgets) - _HEAD_COUNT - _TAIL_COUNT
    for index, budget in enumerate(budgets):
        if omitted_count > 1 and _HEAD_COUNT <= index < len(budgets) - _TAIL_COUNT:
            if index == _HEAD_COUNT:
                attempts = sum(omitted.attempts for omitted in budgets[_HEAD_COUNT:-_TAIL_COUNT])
                yield None, f"... {omitted_count:,} more budgets with {attempts:,} attempts"
            continue
        yield budget.at, f"budget {index + 1}: {_describe_budget_start(budget, budgets[index - 1] if index else None)}"
        yield from _attempt_lines(budget)


def _describe_budget_start(budget: AttemptSeries, previous: AttemptSeries | None) -> str:
    """Describe why a new series of attempts began: a first enqueue, a counter reset, a replay or a new ID."""
    producer = budget.first("producer")
    producer_text = f", enqueued by {producer}" if producer else ""
    if previous is None:
        return budget.job + producer_text
    if budget.opened is SeriesReason.COUNTED_ANEW:
        deploy = f", {change}" if (change := budget.describe_release_change(previous)) else ""
        return f"same ID, attempt count reset{deploy}"
    if budget.opened is SeriesReason.REPLAYED:
        return f"a replay{producer_text}" if budget.job == previous.job else f"a replay, {budget.job}{producer_text}"
    timing_text = ""
    if previous.delivered_at is not None and previous.delivered_at <= budget.at:
        timing_text = " after the last one had succeeded"
    elif previous.delivered_at is None and previous.failed_at is not None and previous.failed_at <= budget.at:
        timing_text = " after the last one had failed"
    return f"a new ID{timing_text}, {budget.job}{producer_text}"


def _attempt_lines(budget: AttemptSeries) -> Iterator[Line]:
    """Yield a (time, text) line for each attempt in a series, omitting the middle of a long series."""
    outcomes = [entry for entry in budget.entries if entry.step in (LogStep.FAILED, LogStep.DELIVERED)]
    entries = outcomes or [entry for entry in budget.entries if entry.step is LogStep.STARTED]
    omitted_count = len(entries) - _HEAD_COUNT - _TAIL_COUNT
    for index, entry in enumerate(entries):
        if omitted_count > 1 and _HEAD_COUNT <= index < len(entries) - _TAIL_COUNT:
            if index == _HEAD_COUNT:
                yield None, f"  ... {omitted_count:,} more attempts"
            continue
        yield entry.at, f"  {_format_attempt(entry)}"


def _format_attempt(entry: LogEntry) -> str:
    number = f" {entry.attempt}" if entry.attempt else ""
    error = f": {entry.error}" if entry.error and entry.step is LogStep.FAILED else ""
    return f"attempt{number} {entry.step.value}{error}"
