"""A handler or one of the team's destinations surges when its share of failures rises, as ``shares.py`` defines."""

from __future__ import annotations

import json
from collections.abc import Iterable, Iterator, Sequence
from typing import Final

from redrive.alerts.conditions import Surge
from redrive.alerts.surges.history import MAX_SAMPLE, CountedFailure, FailureHistory, group, sample_size
from redrive.alerts.surges.shares import MIN_FAILURES, MIN_STREAK, Period, Rise, find_rise, has_doubled
from redrive.alerts.surges.tenants import find_streaks, largest_cluster
from redrive.alerts.surges.wording import describe_surge
from redrive.domain.actor import DEFAULT_TENANT
from redrive.domain.handlers import WEBHOOK
from redrive.domain.units import MINUTE
from redrive.ledger.stats.failures import destination_names

_OUTAGE_TENANTS: Final = 3
_MAX_TENANT_SURGES: Final = 100


def find_own_surges(history: FailureHistory) -> list[Surge]:
    """Return the surges of handlers, single tenants' jobs and the team's destinations.

    An outage has one surge: for its handler unless one tenant explains it, else for tenants, else for a destination.
    """
    known = history.read_failures()
    failures = [failure for failure in known if not failure.is_replayed]
    jobs = [failure for failure in failures if failure.handler != WEBHOOK]
    streaks, surges, reported = find_streaks(history, jobs), [], set[CountedFailure]()
    for (handler, category), rise, own in _find_handler_rises(history, jobs, known):
        tenants = [tenant for name, tenant in streaks if name == handler]
        is_one_tenant = len(tenants) == 1 and tenants != [DEFAULT_TENANT]
        if _is_confirmed(history, rise, [job for job in own if not (is_one_tenant and job.tenant in tenants)]):
            same_cause = (job for job in jobs if (job.handler, job.category) == (handler, category))
            first_at = _first_at(rise, same_cause)
            surges.append(describe_surge(history.tx, "handler", handler, handler, None, own, rise, category, first_at))
            reported.update(own)
            if rise.recent.is_outage:
                streaks = {key: streak for key, streak in streaks.items() if key[0] != handler}
    for (handler, tenant), streak in sorted(streaks.items(), key=lambda item: item[1][0])[-_MAX_TENANT_SURGES:]:
        surges.append(describe_surge(history.tx, "handler", handler, handler, tenant, streak))
        reported.update(streak)
    for destination, rise, own in _find_destination_rises(history, failures):
        if _is_confirmed(history, rise, [failure for failure in own if failure not in reported]):
            owner, name = destination_names(history.tx, [destination]).get(destination, ("", destination))
            first_at = _first_at(rise, (failure for failure in failures if failure.destination == destination))
            surges.append(
                describe_surge(
                    history.tx, "destination", destination, name, owner or None, own, rise, first_at=first_at
                )
            )
    return surges


def _is_confirmed(history: FailureHistory, rise: Rise, failures: Sequence[CountedFailure]) -> bool:
    """Return whether a rise remains without its clusters, and without the failed attempts that retries cured."""
    by_tenant, count = group(failures, lambda failure: failure.tenant), len(failures)
    is_widespread = len(by_tenant) >= _OUTAGE_TENANTS or DEFAULT_TENANT in by_tenant
    if not (is_widespread and count >= rise.recent.succeeded * MIN_STREAK):
        count -= sum(largest_cluster(own) - 1 for own in by_tenant.values())
    return rise.recent._replace(failed=count).surges_above(rise.usual) and history.is_current(failures)


def _find_handler_rises(
    history: FailureHistory, jobs: Sequence[CountedFailure], known: Sequence[CountedFailure]
) -> Iterator[tuple[tuple[str, str], Rise, list[CountedFailure]]]:
    """Compare each category of failure separately, so that frequent retries do not hide rare rejections."""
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
        if rise := find_rise(history.sum_periods(_count_jobs(attempts, failed_at, known_at))):
            own = _during(rise, failures)
            # Earlier jobs that retries cured late have left no failure, so retrying ones alone prove no rise.
            if own and (not own[-1].delay_us or has_doubled(attempts, history.period_start(own[0].at))):
                yield (handler, category), rise, own


def _find_destination_rises(
    history: FailureHistory, failures: Sequence[CountedFailure]
) -> Iterator[tuple[str, Rise, list[CountedFailure]]]:
    addressed = (failure for failure in failures if failure.destination)
    candidates = history.candidates(addressed, lambda failure: failure.destination, MIN_FAILURES)
    anchors = {destination: max(failure.seq for failure in own) for destination, own in candidates.items()}
    sample = history.read_results(anchors, sample_size(2 * len(anchors), MAX_SAMPLE))
    for destination, results in group(sample, lambda row: row.destination).items():
        counts = (Period(row.at, row.failed_attempts > 0, row.failed_attempts == 0) for row in results)
        if rise := find_rise(history.sum_periods(counts)):
            yield destination, rise, _during(rise, candidates[destination])


def _first_at(rise: Rise, failures: Iterable[CountedFailure]) -> int | None:
    """Return the time of a surge's first failure. It may have begun late in the minute before its share rose."""
    earliest_at = rise.recent.start_at - MINUTE
    return next((failure.at for failure in failures if failure.at + failure.delay_us >= earliest_at), None)


def _during(rise: Rise, failures: Sequence[CountedFailure]) -> list[CountedFailure]:
    return [failure for failure in failures if failure.at + failure.delay_us >= rise.recent.start_at]


def _count_jobs(attempts: Sequence[Period], failed_at: Sequence[int], known_at: int) -> Iterator[Period]:
    """Count failed jobs instead of ``attempts``. Until ``known_at`` some may be missing, so estimate those."""
    known = [Period(at, 1) for at in failed_at if at > known_at]
    known_attempts = sum(period.failed for period in attempts if period.start_at > known_at)
    jobs_per_attempt = len(known) / known_attempts if len(known) < known_attempts else 1
    yield from known
    for period in attempts:
        yield period._replace(failed=0 if period.start_at > known_at else round(period.failed * jobs_per_attempt))
