"""The ordinary days of a shop with hundreds of tenants, in which something is always failing and nothing is wrong.

This module only describes the work, and imports nothing from redrive. ``busy_world.py`` runs it. Times are seconds from
the start.
"""

import itertools
import math
import random
from dataclasses import dataclass
from typing import NamedTuple

from tests.outcomes.scenario import DAY, HOUR

MINUTE = 60
MIDNIGHT = 120
"""The first midnight in UTC."""
TASKS = ("mail", "invoice", "sync", "upload")
DESTINATION, WEBHOOKS = "crm", "webhook"
"""The subjects that are not tasks: the team's own service, and all customers' endpoints."""
SCHEDULE, TENANT_SCHEDULE, SCHEDULE_INTERVAL_S = "billing", "statement", 15 * MINUTE
LOWEST_RATE = 10 / DAY
_VOLUME_SHARES = (0.4, 0.25, 0.15, 0.1)
_QUIET_RATES = (1.2 / MINUTE, 0.2 / MINUTE, 0.1 / MINUTE, 0.1 / MINUTE)
"""The highest rates of the tasks outside the peak, from the busiest to the least busy."""
_CLUSTER_SIZES = range(2, 9)


class Job(NamedTuple):
    """A task's job, an HTTP job for the team's service, or an event for one customer's endpoint."""

    at: float
    subject: str
    tenant: str
    is_rejected: bool = False


class Traffic(NamedTuple):
    """One subject's work. Rates are jobs per second."""

    peak_rate: float
    quiet_rate: float
    rejected_share: float = 0
    """The share of jobs that die at their first attempt, always of the same cause."""
    flaky_share: float = 0
    """The share of attempts that fail and are retried."""
    is_clustered: bool = False


@dataclass
class Background:
    seed: int
    volume: float
    """Jobs per second during the peak. No subject has fewer than ten a day."""
    peak: tuple[float, float]
    """The period with the full volume. Outside it, a large volume is reduced to about two jobs a minute."""
    tenants: list[str]
    """From the busiest to the least busy."""
    traffic: dict[str, Traffic]
    """The busiest task comes first."""
    endpoints: dict[str, float]
    """The share of requests that fail, by the endpoint's tenant. A dead endpoint has 1."""

    def deploy_times(self, end):
        """Return the times of the daily deploys, each of which restarts the worker and moves every line of code."""
        return list(range(MIDNIGHT + 15 * HOUR, int(end), DAY))

    def jobs(self, end):
        """Return the jobs that arrive before ``end``, in order. A later ``end`` only adds jobs."""
        jobs = [job for subject in self.traffic for job in self._steady_jobs(subject, end)]
        return sorted(jobs + list(self._nightly_bursts(end)))

    def _steady_jobs(self, subject, end):
        rng, traffic = random.Random(f"{self.seed} {subject}"), self.traffic[subject]
        outcomes = self._endpoint_events(rng) if subject == WEBHOOKS else self._outcomes(rng, traffic)
        if traffic.rejected_share:  # the first day meets every cause, however rare
            yield Job(rng.uniform(HOUR, 12 * HOUR), subject, self.tenants[0], is_rejected=True)
        periods = itertools.pairwise((0, *self.peak, math.inf))
        for (at, until), rate in zip(periods, (traffic.quiet_rate, traffic.peak_rate, traffic.quiet_rate), strict=True):
            while (at := at + rng.expovariate(rate)) < min(until, end):
                yield Job(at, subject, *next(outcomes))

    def _outcomes(self, rng, traffic):
        """Yield each job's tenant, and whether it is rejected.

        A cluster is one tenant's list of jobs, of which every third is rejected.
        """
        weights = list(itertools.accumulate(1 / rank for rank in range(1, len(self.tenants) + 1)))
        mean_size, share = sum(_CLUSTER_SIZES) / len(_CLUSTER_SIZES), traffic.rejected_share
        cluster_chance = share / (mean_size - share * (3 * mean_size - 1))  # which keeps the overall share
        while True:
            (tenant,) = rng.choices(self.tenants, cum_weights=weights)
            if traffic.is_clustered and rng.random() < cluster_chance:
                yield from ((tenant, position % 3 == 1) for position in range(3 * rng.choice(_CLUSTER_SIZES)))
            else:
                yield tenant, not traffic.is_clustered and rng.random() < share

    def _endpoint_events(self, rng):
        tenants = list(self.endpoints)
        weights = list(itertools.accumulate(rank**-0.5 for rank in range(1, len(tenants) + 1)))
        while True:
            yield rng.choices(tenants, cum_weights=weights)[0], False

    def _nightly_bursts(self, end):
        """Yield the invoices of 02:00, which are half as many as in the rest of the day, or one for each tenant."""
        rng, traffic = random.Random(f"{self.seed} bursts"), self.traffic["invoice"]
        for at in range(MIDNIGHT + 2 * HOUR, int(end), DAY):
            for tenant in self.tenants[: round(traffic.quiet_rate * DAY / 2)]:
                yield Job(at, "invoice", tenant, rng.random() < traffic.rejected_share)


def ordinary_days(seed, *, volume, endpoint_count, peak=(0, math.inf)):
    """Return a background with ``volume`` jobs a second during ``peak``, which by default never ends."""
    rng = random.Random(f"background {seed}")
    tenants = [f"tenant-{number:03}" for number in range(max(300, endpoint_count))]

    def traffic(share, quiet_rate, lowest_rate=LOWEST_RATE, **failures):
        peak_rate = max(lowest_rate, volume * share)
        return Traffic(peak_rate, max(lowest_rate, min(peak_rate, quiet_rate)), **failures)

    def rejected_share():
        return rng.choice([0.001, 0.002, 0.005, 0.01, 0.02, 0.05])

    subjects = {
        task: traffic(
            share,
            quiet_rate,
            rejected_share=rejected_share(),
            flaky_share=rng.choice([0.01, 0.03, 0.1]) if task == "sync" else 0,
            is_clustered=task == "upload" or (task == "mail" and rng.random() < 0.5),
        )
        for task, share, quiet_rate in zip(rng.sample(TASKS, len(TASKS)), _VOLUME_SHARES, _QUIET_RATES, strict=True)
    }
    subjects[DESTINATION] = traffic(0.05, 0.05 / MINUTE, rejected_share=rejected_share(), flaky_share=0.02)
    subjects[WEBHOOKS] = traffic(0.05, 0.1 / MINUTE, max(3 * LOWEST_RATE, endpoint_count / DAY))
    dead_count, flaky_count = max(1, endpoint_count // 20), (endpoint_count + 8) // 12
    shares = [1] * dead_count + [rng.choice([0.1, 0.3, 0.5]) for _ in range(flaky_count)]
    shares += [0] * (endpoint_count - len(shares))
    rng.shuffle(shares)
    return Background(seed, volume, peak, tenants, subjects, dict(zip(tenants, shares, strict=False)))
