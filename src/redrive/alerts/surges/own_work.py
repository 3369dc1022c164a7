"""A handler or one of the team's destinations surges when its share of failures rises, as ``shares.py`` defines."""

import json
from bisect import bisect_left
from collections.abc import Iterable, Iterator, Sequence
from functools import partial
from heapq import nlargest
from itertools import pairwise
from typing import Final

from redrive.alerts.conditions import Surge
from redrive.alerts.surges.history import LASTING_US, MAX_SAMPLE, CountedFailure, FailureHistory, group, sample_size
from redrive.alerts.surges.shares import MIN_FAILURES, MIN_STREAK, Period, Rise, find_whole_rise, has_doubled
from redrive.alerts.surges.tenants import Streaks, find_streaks, largest_cluster
from redrive.alerts.surges.wording import describe_surge
from redrive.domain.actor import DEFAULT_TENANT
from redrive.domain.handlers import WEBHOOK
from redrive.domain.units import DAY, MINUTE
from redrive.ledger.statements import sql
from redrive.ledger.stats.failures import destination_names

_OUTAGE_TENANTS: Final = 3
_MAX_CLUSTERS: Final = 5
"""Number of tenants whose clusters of failures can be a coincidence."""
_MAX_TENANT_SURGES: Final = 100
_MAX_IMPORT_DELAY_US: Final = 30 * MINUTE
_SAME_TIME_OF_DAY_US: Final = 15 * MINUTE

_Rises = Iterator[tuple[Rise, list[CountedFailure]]]
"""Each subject's rise, and all its failures."""


def find_own_surges(history: FailureHistory) -> list[Surge]:
    """Return the surges of handlers, single tenants' jobs and the team's destinations.

    An outage has one surge: for its handler unless one tenant explains it, else for tenants, else for a destination.
    """
    known = history.read_failures()
    failures = [failure for failure in known if not (failure.is_replayed or failure.imported_at)]
    jobs = [failure for failure in failures if failure.handler != WEBHOOK]
    streaks, surges, reported = find_streaks(history, jobs), [], set[CountedFailure]()
    for rise, own in [*_find_handler_rises(history, jobs, known, streaks), *_find_imported_rises(history, known)]:
        handler, category, first_at = own[0].handler, own[0].category, _first_at(history, rise, own)
        own = _since(rise.since_at, own)
        surges.append(describe_surge(history.tx, "handler", handler, handler, None, own, rise, category, first_at))
        reported.update(own)
        if rise.recent.is_outage:
            streaks = {key: streak for key, streak in streaks.items() if key[0] != handler}
    for (handler, tenant), streak in sorted(streaks.items(), key=lambda item: item[1][0])[-_MAX_TENANT_SURGES:]:
        surges.append(describe_surge(history.tx, "handler", handler, handler, tenant, streak))
        reported.update(streak)
    for rise, own in _find_destination_rises(history, failures, reported):
        destination, first_at = own[0].destination, _first_at(history, rise, own)
        owner, name = destination_names(history.tx, [destination]).get(destination, (None, destination))
        own, owner = _since(rise.since_at, own), owner or None
        surges.append(describe_surge(history.tx, "destination", destination, name, owner, own, rise, "", first_at))
    return surges


def _is_confirmed(history: FailureHistory, failures: Sequence[CountedFailure], rise: Rise) -> bool:
    """Return whether a rise remains without its clusters, and without the failed attempts that retries cured."""
    failures = _since(rise.recent.start_at, failures)
    by_tenant, count = group(failures, lambda failure: failure.tenant), len(failures)
    is_widespread = len(by_tenant) >= _OUTAGE_TENANTS or DEFAULT_TENANT in by_tenant
    succeeded = 1 if failures and failures[0].imported_at else rise.recent.succeeded
    if not (is_widespread and count >= succeeded * MIN_STREAK):
        count -= sum(size - 1 for size in nlargest(_MAX_CLUSTERS, map(largest_cluster, by_tenant.values())))
    return rise.recent._replace(failed=count).surges_above(rise.usual, rise.factor) and history.is_current(failures)


def _find_handler_rises(
    history: FailureHistory, jobs: Sequence[CountedFailure], known: Sequence[CountedFailure], streaks: Streaks
) -> _Rises:
    """Compare each category of failure separately, so that frequent retries do not hide rare rejections."""

    def is_confirmed(failures: Sequence[CountedFailure], attempts: Sequence[Period], rise: Rise) -> bool:
        if not (own := _since(rise.recent.start_at, failures)):
            return False
        tenants = [tenant for handler, tenant in streaks if handler == own[0].handler]
        is_one_tenant = len(tenants) == 1 and tenants != [DEFAULT_TENANT]
        others = [job for job in own if not (is_one_tenant and job.tenant in tenants)]
        # Earlier jobs that retries cured late have left no failure, so retrying ones alone prove no rise.
        is_proven = not own[-1].delay_us or has_doubled(attempts, history.period_start(own[0].at))
        return is_proven and _is_confirmed(history, others, rise)

    candidates = history.candidates(jobs, lambda job: (job.handler, job.category), MIN_FAILURES)
    rows = history.read_periods(handler for handler, _ in candidates)
    if not rows:
        return
    known_at, by_subject = history.read_known_since(), group(known, lambda job: (job.handler, job.category))
    for (handler, category), failures in candidates.items():
        attempts = history.sum_periods(
            Period(at, json.loads(categories).get(category, 0), succeeded)
            for _, at, succeeded, categories in rows.get(handler, ())
        )
        failed_at = [history.period_start(job.at + job.delay_us) for job in by_subject[handler, category]]
        periods = history.sum_periods(_count_jobs(attempts, failed_at, known_at))
        if rise := find_whole_rise(periods, partial(is_confirmed, failures, attempts), LASTING_US):
            yield rise, failures


def _find_imported_rises(history: FailureHistory, known: Sequence[CountedFailure]) -> _Rises:
    """Compare each task's rate of failure. Its successes are unknown, so the time until the next failure stands in."""
    imported = (failure for failure in known if failure.imported_at)
    candidates = history.candidates(imported, lambda job: (job.handler, job.task, job.category), MIN_FAILURES)
    marks = {tuple(subject): at for *subject, at in history.tx.rows(sql("surge_marks"))} if candidates else {}
    for subject, failures in candidates.items():
        times = [failure.at for failure in failures]
        counts = [Period(at, 1, next_at - at) for at, next_at in pairwise([*times, times[-1] + MINUTE])]
        if subject in marks and (watched_at := max(marks[subject], history.read_known_since())) < times[0]:
            counts.append(Period(watched_at, 0, times[0] - watched_at))
        is_confirmed = partial(_is_confirmed, history, [failure for failure in failures if not failure.is_replayed])
        if rise := find_whole_rise(history.sum_periods(counts), is_confirmed, LASTING_US):
            own = _since(rise.recent.start_at, failures)
            if not (_is_backlog(own) or _recurs_daily(own, times)):
                yield rise, failures


def _is_backlog(failures: Sequence[CountedFailure]) -> bool:
    """Return whether messages were imported late and together. SQS dates them early, but they arrive one by one."""
    first, last = failures[0], failures[-MIN_FAILURES]
    is_late = last.imported_at - last.at > _MAX_IMPORT_DELAY_US
    return is_late and 2 * (last.imported_at - first.imported_at) <= last.at - first.at


def _recurs_daily(failures: Sequence[CountedFailure], times: Sequence[int]) -> bool:
    """Return whether two earlier days had over half as many failures at this time, as a nightly batch does."""
    start, end = failures[0].at - _SAME_TIME_OF_DAY_US, failures[-1].at + _SAME_TIME_OF_DAY_US
    counts = (bisect_left(times, end - days * DAY) - bisect_left(times, start - days * DAY) for days in range(1, 7))
    return 2 * sorted(counts)[-2] > len(failures)


def _find_destination_rises(
    history: FailureHistory, failures: Sequence[CountedFailure], reported: set[CountedFailure]
) -> _Rises:
    addressed = (failure for failure in failures if failure.destination)
    candidates = history.candidates(addressed, lambda failure: failure.destination, MIN_FAILURES)
    anchors = {destination: max(failure.seq for failure in own) for destination, own in candidates.items()}
    sample = history.read_results(anchors, sample_size(2 * len(anchors), MAX_SAMPLE))
    for destination, results in group(sample, lambda row: row.destination).items():
        counts = (Period(row.at, row.failed_attempts > 0, row.failed_attempts == 0) for row in results)
        others = [failure for failure in candidates[destination] if failure not in reported]
        if rise := find_whole_rise(history.sum_periods(counts), partial(_is_confirmed, history, others), LASTING_US):
            yield rise, candidates[destination]


def _first_at(history: FailureHistory, rise: Rise, failures: Iterable[CountedFailure]) -> int:
    """Return the time of a surge's first failure. It may have begun late in the period before its share rose."""
    return _since(history.period_start(rise.since_at - 1), failures)[0].at


def _since(at: int, failures: Iterable[CountedFailure]) -> list[CountedFailure]:
    return [failure for failure in failures if failure.at + failure.delay_us >= at]


def _count_jobs(attempts: Sequence[Period], failed_at: Sequence[int], known_at: int) -> Iterator[Period]:
    """Count failed jobs instead of ``attempts``. Until ``known_at`` some may be missing, so estimate those."""
    known = [Period(at, 1) for at in failed_at if at > known_at]
    known_attempts = sum(period.failed for period in attempts if period.start_at > known_at)
    jobs_per_attempt = len(known) / known_attempts if len(known) < known_attempts else 1
    yield from known
    for period in attempts:
        yield period._replace(failed=0 if period.start_at > known_at else round(period.failed * jobs_per_attempt))
