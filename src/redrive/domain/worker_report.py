"""Statistics that workers report about once a second, for circuit breakers, metrics and fairness."""

from collections import defaultdict
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import NamedTuple

from redrive.domain.limits import blocks_destination
from redrive.domain.outcome import Outcome

AttemptSample = tuple[int, int, int, str, int]
"""An attempt's duration and start time, and its delivery's deadline, tenant and seq."""


class TenantTally(NamedTuple):
    """One tenant's attempt count and queue wait times, in microseconds, since the last report."""

    tenant: str
    served: int
    dwell_us: int
    dwell_max_us: int


@dataclass(slots=True)
class DestinationTally:
    """One destination's health statistics since the last report."""

    destination: str
    succeeded: int = 0
    failed: int = 0
    succeeded_started_at: int | None = None
    """The latest start time of a successful attempt, in ledger microseconds."""
    failed_started_at: int | None = None
    refused: int = 0
    """Number of the failures that were rejected credentials."""
    throttled: int = 0
    """Number of 429 responses without Retry-After. Only an internal destination's are included in ``failed``."""
    longest_us: int = 0
    """Duration of the longest attempt."""
    acknowledged: int = 0
    """Number of webhooks that were delivered. Unlike ``succeeded``, it excludes rejections such as 404."""
    unacknowledged: int = 0
    """Number of webhook attempts that failed because of the destination, including rejections and 429 responses."""
    succeeded_types: Sequence[str] = ()
    """The event types, or the handlers of jobs, that ``succeeded`` counts."""
    failed_types: Sequence[str] = ()


class JobTally(NamedTuple):
    """The results of one tenant's jobs of one handler and destination since the last report."""

    tenant: str
    handler: str
    succeeded: int = 0
    failed: int = 0
    busy_us: int = 0
    """Total duration of the failures."""
    failed_seq: int = 0
    """One of the deliveries that failed."""
    throttled: int = 0
    """Number of the failures in which an internal destination asked us to slow down."""


class JobAttempts(NamedTuple):
    """Attempts of one handler with the same outcome. They are counted by tenant only where some tenant fails."""

    handler: str
    outcome: Outcome
    is_healthy: bool
    attempts: Sequence[AttemptSample]


def tally_by_tenant(groups: Sequence[JobAttempts]) -> list[JobTally]:
    """Count one destination's attempts by tenant and handler."""
    tallies: dict[tuple[str, str], JobTally] = {}
    for handler, outcome, is_healthy, attempts in groups:
        by_tenant = defaultdict(list)
        for duration_us, _, _, tenant, seq in attempts:
            by_tenant[tenant].append((duration_us, seq))
        for tenant, own in by_tenant.items():
            tally = tallies.get((tenant, handler)) or JobTally(tenant, handler)
            if is_healthy:
                tally = tally._replace(succeeded=tally.succeeded + len(own))
            else:
                busy_us = tally.busy_us + sum(duration_us for duration_us, _ in own)
                tally = tally._replace(failed=tally.failed + len(own), busy_us=busy_us, failed_seq=own[-1][1])
                if blocks_destination(outcome):
                    tally = tally._replace(throttled=tally.throttled + len(own))
            tallies[tenant, handler] = tally
    return list(tallies.values())


class EndTally(NamedTuple):
    """Attempts since the last report with the same handler, destination, outcome and category."""

    handler: str
    destination: str
    outcome: str
    category: str
    attempts: int
    by_duration: Sequence[int] = ()
    """Count per bucket of ``metrics.ATTEMPT_BUCKETS_S``. Empty if the durations are unknown."""
    duplicates: int = 0
    """Number of attempts that the receiver reported as duplicates."""
    duration_us: int = 0


class AgesLeft(NamedTuple):
    """How long before their deadlines the deliveries of one handler and retry policy succeeded.

    Covers the period since the worker's last report.
    """

    handler: str
    policy_version: int
    left_us: Sequence[int]
    """Each delivery's remaining time until its deadline. Subtracting it from ``max_age`` gives the age."""


class HandlerTally(NamedTuple):
    """One handler's attempts since the last report. Snoozed attempts are not counted."""

    handler: str
    succeeded: int
    failed: int
    duration_us: int
    histogram: Mapping[int, int]
    """Attempts by bucket of :mod:`redrive.domain.histogram`, without those whose worker was lost."""
    categories: Mapping[str, int]
    """Failed attempts by category."""


class WorkerReport(NamedTuple):
    """A worker's activity since its last report."""

    tenants: Sequence[TenantTally] = ()
    destinations: Sequence[DestinationTally] = ()
    claims: int = 0
    empty: int = 0
    lock_wait_us: int = 0
    attempts: int = 0
    busy_us: int = 0
    ends: Sequence[EndTally] = ()
    succeeded: Sequence[AgesLeft] = ()
    handlers: Sequence[HandlerTally] = ()
    jobs: Mapping[str, Sequence[JobAttempts]] = {}
    """The attempts of tenants' jobs, by destination. Jobs without one are under the empty name."""
    queue_waits_us: Sequence[int] = ()
    """The queue wait time of each claimed delivery."""
