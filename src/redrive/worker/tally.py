"""Worker statistics accumulated between reports."""

import asyncio
from typing import Final

from redrive.domain.delivery import Lease
from redrive.domain.outcome import UNCHARGED, Outcome
from redrive.domain.ports import ClaimResult
from redrive.domain.worker_report import DestinationTally, TenantTally, WorkerReport
from redrive.worker.counts import AttemptCounters

INTERVAL_S: Final = 1.0
FOLLOW_UP_REPORTS: Final = 5
"""Number of further reports that include a destination after a failure.

Its circuit breaker is evaluated only after all workers have had time to report, and an unresponsive destination may
produce no new outcome until the next timeout.
"""
MAX_TENANTS: Final = 1000
"""Maximum number of tenants named in a report. The rest are aggregated under an empty name."""


class WorkerStatistics:
    """Claim and attempt statistics. Use them only in the event loop's thread."""

    def __init__(self) -> None:
        self._probes: set[int] = set()
        """The row keys of claimed deliveries that test whether an open circuit breaker can close."""
        self._recently_failing: dict[str, tuple[int, int]] = {}
        """For each recently failing destination: the reports remaining and the count of rejected credentials."""
        self.urgent = asyncio.Event()
        """Set when a circuit breaker probe finishes, to trigger an immediate report."""
        self.counts = AttemptCounters()
        self._clear()

    def _clear(self) -> None:
        self._tenants: dict[str, list[int]] = {}
        """For each tenant: [deliveries claimed, total queue wait, longest queue wait], in microseconds."""
        self._queue_waits_us: list[int] = []
        self._claims = self._empty_claims = self._lock_wait_us = 0

    @property
    def has_activity(self) -> bool:
        """Whether :meth:`drain_report` has anything to report or reset. Other threads may read this."""
        return bool(self._claims or self.counts or self._recently_failing)

    def record_claim(self, claimed: ClaimResult) -> None:
        """Count a claim, with each tenant's leases and queue wait time."""
        self._claims += 1
        self._empty_claims += not claimed.leases
        self._lock_wait_us += claimed.lock_wait_us
        self._probes |= claimed.probes
        self._queue_waits_us += claimed.dwells
        tenants = self._tenants
        for lease, queue_wait_us in zip(claimed.leases, claimed.dwells, strict=True):
            name = lease.tenant if lease.tenant in tenants or len(tenants) < MAX_TENANTS else ""
            tenant_counts = tenants.get(name)
            if tenant_counts is None:
                tenants[name] = [1, queue_wait_us, queue_wait_us]
            else:
                tenant_counts[0] += 1
                tenant_counts[1] += queue_wait_us
                if queue_wait_us > tenant_counts[2]:
                    tenant_counts[2] = queue_wait_us

    def record_attempt(self, lease: Lease, outcome: Outcome, duration_us: int) -> None:
        """Count a finished attempt."""
        if outcome.kind in UNCHARGED:
            self._probes.discard(lease.seq)  # the probe never ran; another starts when its lease would have expired
            return
        self.counts.record_attempt(lease, outcome, duration_us)
        if self._probes and lease.seq in self._probes:
            self._probes.discard(lease.seq)
            self.urgent.set()

    def drain_report(self) -> WorkerReport | None:
        """Return a report and reset the counters, or return None if there is nothing to report.

        A destination that failed stays in the next few reports even without new attempts, so that its circuit breaker
        is evaluated again. ``refused`` counts its failures due to rejected credentials.
        """
        destinations = self.counts.destinations()
        reported_names = {tally.destination for tally in destinations}
        destinations += [
            DestinationTally(name, refused=refused)
            for name, (_, refused) in self._recently_failing.items()
            if name not in reported_names
        ]
        still_failing = {
            name: (reports_left - 1, refused)
            for name, (reports_left, refused) in self._recently_failing.items()
            if reports_left > 1
        }
        self._recently_failing = still_failing | {
            tally.destination: (FOLLOW_UP_REPORTS, tally.refused) for tally in destinations if tally.failed
        }
        if not (self.counts or self._tenants or destinations or self._claims > self._empty_claims):
            self._claims = self._empty_claims = 0
            return None
        tenants = [TenantTally(name, *counts) for name, counts in self._tenants.items()]
        handlers, jobs = self.counts.handlers(), self.counts.jobs()
        outcome_tallies, succeeded = self.counts.drain()
        report = WorkerReport(
            tenants,
            destinations,
            self._claims,
            self._empty_claims,
            self._lock_wait_us,
            sum(
                outcome_tally.attempts for outcome_tally in outcome_tallies if outcome_tally.by_duration
            ),  # excludes attempts reaped from dead workers
            sum(outcome_tally.duration_us for outcome_tally in outcome_tallies),
            outcome_tallies,
            succeeded,
            handlers=handlers,
            jobs=jobs,
            queue_waits_us=self._queue_waits_us,
        )
        self._clear()
        return report
