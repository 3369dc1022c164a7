"""Customers' endpoints surge when most of the healthy ones fail together, for all event types or for one."""

from bisect import bisect_left
from collections import Counter
from collections.abc import Mapping, Sequence
from typing import Final, NamedTuple

from redrive.alerts.conditions import Surge
from redrive.alerts.surges.history import (
    LASTING_US,
    MAX_SAMPLE,
    RETRY_US,
    DeliveryResult,
    FailureHistory,
    group,
    sample_size,
)
from redrive.alerts.surges.shares import MIN_FAILURES
from redrive.alerts.surges.wording import describe_endpoints
from redrive.domain.units import DAY, MINUTE
from redrive.ledger.statements import sql

_MAX_DELIVERIES: Final = 100
_FIRST_SAMPLE: Final = 20
_MAX_START_TIMES: Final = 100


class _Endpoint(NamedTuple):
    """An endpoint's failed requests since its last success, of all event types or of one."""

    id: str
    tenant: str
    name: str
    newest_seq: int
    failing_since: int | None
    failed_attempts: int
    succeeded_at: int = 0


def find_endpoint_surges(history: FailureHistory) -> list[Surge]:
    """Return a summary and the affected endpoints, if they surge.

    An endpoint without failures can only disprove a surge. So this reads those with failures, and then ever more of the
    others while the surge remains.
    """
    rows = [_Endpoint(*row) for row in history.tx.rows(sql("surge_endpoints"), (history.now - LASTING_US - DAY,))]
    if not rows:
        return []
    endpoints = {row.id: row for row in rows}
    failures = [failure for failure in history.read_endpoint_failures() if failure.destination in endpoints]
    suspects = {failure.destination for failure in failures} | {row.id for row in rows if row.failing_since}
    rows.sort(key=lambda row: (row.id not in suspects, -row.newest_seq))
    size, results = sample_size(2 * len(rows), _MAX_DELIVERIES), list[DeliveryResult]()
    start, end = 0, sum(row.id in suspects for row in rows) + _FIRST_SAMPLE
    while True:
        results += history.read_results({row.id: row.newest_seq for row in rows[start:end]}, size)
        results.sort(key=lambda result: result.at)
        surges = _judge(history, endpoints, results, failures)
        if not surges or end >= len(rows):
            return surges
        start, end = end, 4 * end


def _judge(
    history: FailureHistory,
    endpoints: Mapping[str, _Endpoint],
    results: Sequence[DeliveryResult],
    failures: Sequence[DeliveryResult],
) -> list[Surge]:
    """Apply the rule to the sorted newest ``results`` of all event types together, and to those of each type.

    A rare type's ``failures`` can be older than these. If they suggest a surge, all the type's successes are read too.
    """
    succeeded_at = {result.destination: result.at for result in results if not result.failed_attempts}
    states = [row._replace(succeeded_at=succeeded_at.get(row.id, 0)) for row in endpoints.values()]
    for_all_types, by_type = _fail_together(history.now, states, 1), {}
    minimum = min(2, sum(row.failing_since is None for row in states))  # a type's only subscriber is one of many

    def judge_type(own: Sequence[DeliveryResult]) -> list[_Endpoint]:
        own = sorted(result for result in own if result.destination in endpoints)
        failed = [result for result in own if result.failed_attempts]
        if not failed or (history.is_quiet(failed) and not for_all_types):
            return []
        by_endpoint = group(own, lambda result: result.destination).items()
        return _fail_together(history.now, [_state_after(endpoints[key], sent) for key, sent in by_endpoint], minimum)

    sampled = group(results, lambda result: result.event_type)
    earlier = group((Counter(failures) - Counter(results)).elements(), lambda result: result.event_type)
    for event_type in sorted(filter(None, {*sampled, *earlier})):
        together, known = judge_type(sampled[event_type]), sampled[event_type] + earlier[event_type]
        if earlier[event_type] and not (together or for_all_types) and (suspected := judge_type(known)):
            since_at = min(row.failing_since or 0 for row in suspected)
            together = judge_type(known + history.read_successes(event_type, since_at - DAY))
        if together:
            by_type[event_type] = together
    if for_all_types and len(by_type) > 1:
        by_type = {}
    failed = list({row.id: row for rows in (*by_type.values(), for_all_types) for row in rows}.values())
    if not failed:
        return []
    since_at = min(row.failing_since or 0 for row in failed)
    return list(describe_endpoints([row[:3] for row in failed[:MAX_SAMPLE]], sorted(by_type), since_at))


def _fail_together(now: int, endpoints: Sequence[_Endpoint], minimum: int) -> list[_Endpoint]:
    """Return the endpoints that have begun to fail since some time, if they are most of those tried since."""
    successes = sorted(row.succeeded_at for row in endpoints)
    starts = [
        (row.failing_since, row)
        for row in endpoints
        if row.failing_since and now - LASTING_US < row.failing_since <= now - MINUTE
    ]
    for since_at in sorted({at - at % MINUTE for at, _ in starts})[-_MAX_START_TIMES:]:
        succeeding = len(successes) - bisect_left(successes, since_at + MINUTE)
        if since_at > now - RETRY_US - MINUTE or succeeding >= len(starts):
            continue
        failed = [row for at, row in starts if at >= since_at and row.succeeded_at < since_at + MINUTE]
        working = [row.succeeded_at for row in endpoints if row.failing_since is None]
        succeeding += sum(since_at <= at < since_at + MINUTE for at in working)
        in_use = len(failed) + sum(at > since_at - DAY for at in working)
        is_most = len(failed) >= max(minimum, succeeding + 1, min(MIN_FAILURES, in_use // 2 + 1))
        if is_most and sum(row.failed_attempts for row in failed) >= MIN_FAILURES:
            return failed
    return []


def _state_after(endpoint: _Endpoint, results: Sequence[DeliveryResult]) -> _Endpoint:
    """Return an endpoint's state for one event type, given the sorted results of that type."""
    succeeded_at = max((result.at for result in results if not result.failed_attempts), default=0)
    failures = [result for result in results if result.at > succeeded_at]
    since_at = min(failures[0].at, endpoint.failing_since or failures[0].at) if failures else None
    attempts = sum(failure.failed_attempts for failure in failures)
    return endpoint._replace(failing_since=since_at, failed_attempts=attempts, succeeded_at=succeeded_at)
