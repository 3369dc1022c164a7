"""A tenant surges when its jobs of one handler all fail, while most other tenants' jobs succeed."""

import json
from bisect import bisect_left, bisect_right
from collections.abc import Sequence
from typing import Final

from redrive.alerts.surges.history import MAX_SAMPLE, CountedFailure, FailureHistory, group, sample_size
from redrive.alerts.surges.shares import MIN_STREAK
from redrive.domain.actor import DEFAULT_TENANT
from redrive.domain.units import MINUTE
from redrive.ledger.statements import sql

_CLUSTER_US: Final = 4 * MINUTE
_MAX_CLUSTER: Final = 100
_MIN_SAMPLE: Final = 100

Streaks = dict[tuple[str, str], list[CountedFailure]]
"""The failures since the last success, by handler and tenant."""


def find_streaks(history: FailureHistory, jobs: Sequence[CountedFailure]) -> Streaks:
    """Return the failures of each handler and tenant whose jobs succeeded before, and now all fail."""
    candidates = history.candidates(jobs, lambda job: (job.handler, job.tenant), MIN_STREAK)
    anchors = [[*subject, max(failure.seq for failure in own)] for subject, own in candidates.items()]
    params = (json.dumps(anchors), max(sample_size(len(anchors), MAX_SAMPLE), _MIN_SAMPLE))
    streaks, steady = {}, set()
    for handler, tenant, seq in history.tx.rows(sql("surge_tenant_successes"), params) if anchors else []:
        if seq is None:
            steady.add((handler, tenant))
            continue
        streak = [job for job in candidates[handler, tenant] if job.seq > seq]
        is_long = len(streak) >= MIN_STREAK and (tenant == DEFAULT_TENANT or largest_cluster(streak) < len(streak))
        if is_long and history.is_current(streak):
            streaks[handler, tenant] = streak
    return _without_shared(history, streaks, [job for job in jobs if (job.handler, job.tenant) not in steady])


def _without_shared(history: FailureHistory, streaks: Streaks, jobs: Sequence[CountedFailure]) -> Streaks:
    """Leave out the streaks during which most other jobs failed too, as in an outage that has just ended."""
    periods, failures = history.read_periods(handler for handler, _ in streaks), group(jobs, lambda job: job.handler)
    remaining = {}
    for (handler, tenant), streak in streaks.items():
        others = bisect_right(failures[handler], streak[-1]) - bisect_left(failures[handler], streak[0]) - len(streak)
        succeeded = sum(row[2] for row in periods.get(handler, ()) if streak[0].at <= row[1] < streak[-1].at - MINUTE)
        if others < max(MIN_STREAK, succeeded):
            remaining[handler, tenant] = streak
    return remaining


def largest_cluster(failures: Sequence[CountedFailure]) -> int:
    """Return the most of one tenant's sorted failures that count as one, as for an import with bad addresses."""
    times = [failure.at for failure in failures]
    return min(_MAX_CLUSTER, max(bisect_right(times, at + _CLUSTER_US) - index for index, at in enumerate(times)))
