"""Counts of attempts since a worker's last report, for metrics and circuit breakers."""

from collections import Counter, defaultdict
from collections.abc import Iterable, Sequence
from operator import itemgetter
from typing import Final, NamedTuple

from redrive.domain.blame import SLOW_FAILURE_US
from redrive.domain.breaker import health_signal
from redrive.domain.delivery import Lease
from redrive.domain.handlers import WEBHOOK, is_http_job, is_reported_error, is_tenant_job
from redrive.domain.histogram import build_histogram
from redrive.domain.limits import blocks_destination
from redrive.domain.metrics import ATTEMPT_BUCKETS_S, count_by_bucket, microseconds
from redrive.domain.outcome import DRAIN_EXCEEDED, SUCCESS, WORKER_LOST, Category, Flag, Outcome
from redrive.domain.worker_report import AgesLeft, AttemptSample, DestinationTally, EndTally, HandlerTally, JobAttempts

_BUCKET_BOUNDS_US: Final = microseconds(ATTEMPT_BUCKETS_S)
_STREAK_FAILURES: Final = (Category.HTTP_429, Category.FORBIDDEN_ADDRESS)
"""Failures that the circuit breaker ignores, but that extend a destination's failure streak."""
_SNOOZED: Final = Flag.SNOOZED.value
_RECEIVER_DUPLICATE: Final = Flag.RECEIVER_DUPLICATE.value
_GroupKey = tuple[str, str, int, str, str, int, bool, str | None]
"""Grouping key: handler, destination, policy version, outcome kind, category, flags, no Retry-After, and event type."""


class _Group(NamedTuple):
    """Attempts with the same grouping key."""

    outcome: Outcome
    """The first attempt's outcome."""
    times: list[AttemptSample]


def _with_type(types: Sequence[str], name: str) -> tuple[str, ...]:
    """Add a name to sorted, distinct names. Most destinations have one, for which a set is much more costly."""
    return tuple(sorted({*types, name})) if types else (name,)


def _health_of(handler: str, outcome: Outcome) -> bool | None:
    """Return an outcome's health signal. An internal destination's refusal is a failure, as it blocks nothing yet."""
    return False if is_http_job(handler) and blocks_destination(outcome) else health_signal(outcome)


class AttemptCounters:
    """Attempt counters. Use them only in the event loop's thread."""

    def __init__(self) -> None:
        self._clear()

    def _clear(self) -> None:
        self._groups: dict[_GroupKey, _Group] = {}
        """The timings of finished attempts, by handler, destination, retry policy and outcome."""
        self._lost: Counter[tuple[str, str, Outcome]] = Counter()
        """The number of attempts whose worker was lost, by handler and destination."""

    def __bool__(self) -> bool:
        return bool(self._groups or self._lost)

    def record_attempt(self, lease: Lease, outcome: Outcome, duration_us: int) -> None:
        """Count one attempt. This is on the hot path, so aggregation is deferred to the report."""
        group_key = (
            lease.handler,
            lease.destination,
            lease.policy_version,
            # Use raw values, because hashing enum members runs slower Python code.
            outcome.kind._value_,
            outcome.category._value_,
            outcome.flags._value_,
            not outcome.retry_after_us,
            lease.event_type,
        )
        group = self._groups.get(group_key)
        if group is None:
            group = self._groups[group_key] = _Group(outcome, [])
        group.times.append((duration_us, lease.started_at, lease.deadline_at, lease.tenant, lease.seq))

    def record_lost(self, whose: Iterable[tuple[str, str]], interrupted: Iterable[tuple[str, str]] = ()) -> None:
        """Count expired leases by (handler, destination): those of lost workers, and those that a shutdown left."""
        self._lost.update((*target, WORKER_LOST) for target in whose)
        self._lost.update((*target, DRAIN_EXCEEDED) for target in interrupted)

    def destinations(self) -> list[DestinationTally]:
        """Return health statistics for each destination that had relevant outcomes."""
        health_by_destination: dict[str, DestinationTally] = {}
        for (handler, destination, *_, event_type), (outcome, times) in self._groups.items():
            is_healthy = is_reported_error(handler, outcome.category) or _health_of(handler, outcome)
            is_delay = outcome.category is Category.RETRY_REQUESTED and is_http_job(handler)
            throttled = outcome.category is Category.HTTP_429 and not outcome.retry_after_us
            affects_streak = handler == WEBHOOK and (is_healthy is not None or outcome.category in _STREAK_FAILURES)
            if not destination or (is_healthy is None and not (throttled or affects_streak or is_delay)):
                continue
            health = health_by_destination.setdefault(destination, DestinationTally(destination))
            last_started_at = max(map(itemgetter(1), times))
            if is_healthy is True:
                health.succeeded += len(times)
                health.succeeded_types = _with_type(health.succeeded_types, event_type or handler)
                health.succeeded_started_at = max(health.succeeded_started_at or 0, last_started_at)
            elif is_healthy is False:
                health.failed += len(times)
                health.failed_types = _with_type(health.failed_types, event_type or handler)
                health.failed_started_at = max(health.failed_started_at or 0, last_started_at)
            elif is_delay:  # not counted, but a probe without a result would keep all other jobs waiting
                health.succeeded_started_at = max(health.succeeded_started_at or 0, last_started_at)
            if outcome.category is Category.CREDENTIAL_REFUSED:
                health.refused += len(times)
            if throttled:
                health.throttled += len(times)
            if affects_streak and outcome.kind in SUCCESS:
                health.acknowledged += len(times)
            elif affects_streak:
                health.unacknowledged += len(times)
            health.longest_us = max(health.longest_us, max(times)[0])
        return list(health_by_destination.values())

    def jobs(self) -> dict[str, list[JobAttempts]]:
        """Return the attempts of tenants' jobs by destination. Without one, only slow failures can harm other work."""
        jobs: dict[str, list[JobAttempts]] = {}
        for (handler, destination, *_), (outcome, times) in self._groups.items():
            if is_tenant_job(handler, destination) and (is_healthy := _health_of(handler, outcome)) is not None:
                attempts = (
                    times if is_healthy or destination else [timing for timing in times if timing[0] >= SLOW_FAILURE_US]
                )
                if attempts:
                    jobs.setdefault(destination, []).append(JobAttempts(handler, outcome, is_healthy, attempts))
        return jobs

    def handlers(self) -> list[HandlerTally]:
        """Return each handler's attempt counts, durations and failure categories."""
        durations: defaultdict[str, list[int]] = defaultdict(list)
        failures: defaultdict[str, Counter[str]] = defaultdict(Counter)
        for (handler, _, _, _, category, flags, _, _), (outcome, times) in self._groups.items():
            if not flags & _SNOOZED:
                durations[handler] += map(itemgetter(0), times)
                if outcome.kind not in SUCCESS:
                    failures[handler][category] += len(times)
        succeeded = {handler: len(times_us) - failures[handler].total() for handler, times_us in durations.items()}
        for (handler, _, outcome), count in self._lost.items():
            failures[handler][outcome.category] += count
        return [
            HandlerTally(
                handler,
                succeeded.get(handler, 0),
                categories.total(),
                sum(durations[handler]),
                build_histogram(sorted(durations[handler])),
                categories,
            )
            for handler, categories in failures.items()
        ]

    def drain(self) -> tuple[list[EndTally], list[AgesLeft]]:
        """Return the statistics collected since the last call, and reset them.

        The first list has attempt counts and durations by handler, destination and outcome. The second has the time
        that successful deliveries had left before their deadlines, by handler and retry policy.
        """
        tallies = []
        time_to_deadline: defaultdict[tuple[str, int], list[int]] = defaultdict(list)
        for (handler, destination, version, kind, category, flags, _, _), (outcome, times) in self._groups.items():
            durations_us = sorted(map(itemgetter(0), times))
            duplicates = len(durations_us) if flags & _RECEIVER_DUPLICATE else 0
            tallies.append(
                EndTally(
                    handler,
                    destination,
                    kind,
                    category,
                    len(durations_us),
                    count_by_bucket(durations_us, _BUCKET_BOUNDS_US),
                    duplicates,
                    sum(durations_us),
                )
            )
            if outcome.kind in SUCCESS:
                time_to_deadline[handler, version] += [
                    deadline_at - started_at - duration for duration, started_at, deadline_at, _, _ in times
                ]
        tallies += [
            EndTally(handler, destination, outcome.kind, outcome.category, count)
            for (handler, destination, outcome), count in self._lost.items()
        ]
        self._clear()
        return tallies, [AgesLeft(handler, version, ages) for (handler, version), ages in time_to_deadline.items()]
