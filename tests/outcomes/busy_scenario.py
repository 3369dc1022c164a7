"""Turns a seed into a busy background, the faults that are planted in it, and the steps of the clock."""

import itertools
import math
import random
from dataclasses import dataclass
from typing import NamedTuple

from tests.outcomes.background import (
    DESTINATION,
    MIDNIGHT,
    MINUTE,
    SCHEDULE,
    SCHEDULE_INTERVAL_S,
    TASKS,
    TENANT_SCHEDULE,
    WEBHOOKS,
    Background,
    Job,
    ordinary_days,
)
from tests.outcomes.scenario import DAY, HOUR

NOTICE_WITHIN_S, NOTICE_WITHIN_FAILURES = 10 * MINUTE, 20
VOLUMES = (10 / DAY, 100 / DAY, 300 / DAY, 1000 / DAY, 2 / MINUTE, 3 / MINUTE, 0.3, 1, 10)
ENDPOINT_COUNTS = (2, 3, 5, 8, 15, 40, 150, 500)
SCHEDULE_FAULTS = {"undeclared": SCHEDULE, "renamed task": TENANT_SCHEDULE, "endless run": SCHEDULE}
_LONG_STEP_S = 3 * HOUR
_LONGEST_RUN_S = 9 * DAY


class Fault(NamedTuple):
    kind: str
    """``new error``, ``outage``, ``tenant outage``, ``surge`` or ``stopped schedule``."""
    subject: str
    symptom: str
    """The result of the victims' attempts, or a key of ``SCHEDULE_FAULTS``."""
    start: float
    end: float = math.inf
    tenant: str | None = None
    job_ids: frozenset[int] | None = None
    """The victims, unless they are all the jobs of the subject and tenant."""
    names: tuple[str, ...] = ()
    """In a crossed scenario, the names of which a notice must mention one."""

    def targets(self, job_id, job):
        is_chosen = self.job_ids is None or job_id in self.job_ids
        return job.subject == self.subject and self.tenant in (None, job.tenant) and is_chosen

    @property
    def missed_run_at(self):
        """The first due time that a stopped schedule misses."""
        return self.start + SCHEDULE_INTERVAL_S - (self.start - MIDNIGHT) % SCHEDULE_INTERVAL_S

    def __str__(self):
        victim = self.subject + (f" for {self.tenant}" if self.tenant else "")
        return f"{self.kind} of {victim} ({self.symptom}) from {clock_time(self.start)} to {clock_time(self.end)}"


@dataclass
class BusyScenario:
    background: Background
    jobs: list[Job]
    """A job's ID is its position."""
    faults: list[Fault]
    deploy_times: list[int]
    steps: list[int]
    """The times at which the clock stops. Each job is enqueued at the first step after its arrival."""

    @property
    def seed(self):
        return self.background.seed

    def fault_of(self, job_id, at):
        job = self.jobs[job_id]
        return next(
            (fault for fault in self.faults if fault.start <= at < fault.end and fault.targets(job_id, job)), None
        )

    def is_spared(self, job_id, at):
        """Return whether a job has no reason to wait: no earlier fault targets it, and its endpoint is healthy."""
        job = self.jobs[job_id]
        if job.subject == WEBHOOKS and self.background.endpoints[job.tenant]:
            return False
        return not any(fault.start <= at and fault.targets(job_id, job) for fault in self.faults)

    def flaky_share(self, job):
        """Return the share of a job's attempts that fail and are retried."""
        if job.subject == WEBHOOKS:
            return self.background.endpoints[job.tenant]
        traffic = self.background.traffic.get(job.subject)
        return traffic.flaky_share if traffic else 0

    def __str__(self):
        background, job_count = self.background, sum(job.at <= self.steps[-1] for job in self.jobs)
        title = (
            f"seed {self.seed}: {background.volume * MINUTE:.3g} jobs a minute, {len(background.endpoints)} endpoints, "
            f"{job_count} jobs in {len(self.steps)} steps until {clock_time(self.steps[-1])}"
        )
        subjects = [
            f"{subject}: {traffic.quiet_rate * DAY:.0f} a day, {traffic.rejected_share:.1%} rejected"
            + (" in clusters" if traffic.is_clustered else "")
            + (f", {traffic.flaky_share:.0%} flaky" if traffic.flaky_share else "")
            for subject, traffic in background.traffic.items()
        ]
        return "\n  ".join(map(str, [title, *subjects, *self.faults]))


def clock_time(at):
    if at == math.inf:
        return "the end"
    day, minutes = divmod(int(at - MIDNIGHT) // MINUTE, DAY // MINUTE)
    return f"day {day + 1} {minutes // 60:02}:{minutes % 60:02}"


def generate(seed):
    """Return a scenario. Any 72 consecutive seeds combine every volume with every number of endpoints."""
    rng = random.Random(seed)
    start = MIDNIGHT + 2 * DAY + rng.randrange(1, 12) * SCHEDULE_INTERVAL_S
    background = ordinary_days(
        seed,
        volume=VOLUMES[seed % len(VOLUMES)],
        endpoint_count=ENDPOINT_COUNTS[seed % len(ENDPOINT_COUNTS)],
        peak=(start - 5 * MINUTE, start + NOTICE_WITHIN_S),
    )
    planter = Planter(background, rng)
    tasks = [subject for subject in background.traffic if subject in TASKS]
    if background.traffic[tasks[0]].quiet_rate > 1 / MINUTE:
        planter.surge(tasks.pop(0), start)
    rng.shuffle(tasks)
    planter.tenant_outage(tasks[0], start)
    planter.new_error(tasks[1], start + rng.randrange(5) * MINUTE)
    subject, symptom = rng.choice([tasks[2], tasks[2], DESTINATION]), rng.choice(["rejection", "rejection", "errors"])
    if background.traffic[subject].quiet_rate > 5 / HOUR and rng.random() < 0.5:  # it must not become usual
        planter.outage(subject, "rejection", start - 18 * HOUR)
    planter.outage(subject, symptom, start)
    planter.outage(WEBHOOKS, rng.choice(["rejection", "errors"]), start)
    planter.stopped_schedule(start)
    return planter.scenario()


class Planter:
    """Plants faults, each of which lasts until its notice is overdue."""

    def __init__(self, background, rng):
        self._background, self._rng = background, rng
        self._jobs, self._faults, self._deploy_times = background.jobs(_LONGEST_RUN_S), [], []
        self._steps = set(range(*map(int, background.peak), MINUTE))

    def surge(self, task, start):
        """Reject twenty times the usual share of a task's jobs, with the usual error.

        The usual share is that of the jobs so far, within 0.1% to 5%. A few clusters can triple the nominal one.
        """
        history = [job.is_rejected for job in self._jobs if job.subject == task and job.at < start]
        surge_share = 20 * min(max(sum(history) / len(history), 0.001), 0.05)
        share = self._background.traffic[task].rejected_share
        job_ids = frozenset(
            job_id
            for job_id, job in enumerate(self._jobs)
            if job.subject == task and (job.is_rejected or self._rng.random() < (surge_share - share) / (1 - share))
        )
        self._plant(Fault("surge", task, "rejection", start, job_ids=job_ids))

    def tenant_outage(self, task, start):
        """Reject all of one tenant's jobs with the usual error. That tenant has a job every 30 s to every hour."""
        tenant, every_s = (
            self._rng.choice(self._background.tenants[1:]),
            self._rng.choice([30, 5 * MINUTE, 20 * MINUTE]),
        )
        every_s = max(every_s, min(HOUR, 1 / self._background.traffic[task].peak_rate))
        self._jobs += [Job(start + number * every_s, task, tenant) for number in range(-10, NOTICE_WITHIN_FAILURES)]
        self._plant(Fault("tenant outage", task, "rejection", start, tenant=tenant))

    def new_error(self, task, start):
        """Let one job die of a cause that differs from the usual one only in its error, or only in its function."""
        self._jobs.append(Job(start, task, self._rng.choice(self._background.tenants)))
        symptom = self._rng.choice(["other error", "other function"])
        self._plant(Fault("new error", task, symptom, start, job_ids=frozenset({len(self._jobs) - 1})))

    def outage(self, subject, symptom, start):
        self._plant(Fault("outage", subject, symptom, start))

    def stopped_schedule(self, missed_run_at):
        symptom = self._rng.choice(list(SCHEDULE_FAULTS))
        start = missed_run_at - (SCHEDULE_INTERVAL_S if symptom == "endless run" else 6 * MINUTE)
        if symptom != "endless run":
            self._deploy_times.append(start)
        self._faults.append(Fault("stopped schedule", SCHEDULE_FAULTS[symptom], symptom, start))
        self._steps |= {start, *range(missed_run_at, missed_run_at + NOTICE_WITHIN_S + MINUTE, MINUTE)}

    def _plant(self, fault):
        """Add a fault, and steps until its notice is overdue."""
        arrivals = sorted(
            math.ceil(job.at / MINUTE) * MINUTE
            for job_id, job in enumerate(self._jobs)
            if job.at >= fault.start
            and fault.targets(job_id, job)
            and not (job.subject == WEBHOOKS and self._background.endpoints[job.tenant] == 1)
        )[:NOTICE_WITHIN_FAILURES]
        end = max(arrivals[0] + NOTICE_WITHIN_S, arrivals[-1]) + 3 * MINUTE
        self._steps |= {fault.start - MINUTE, arrivals[0], arrivals[0] + MINUTE, arrivals[-1], arrivals[-1] + MINUTE}
        if arrivals[-1] < arrivals[0] + NOTICE_WITHIN_S:
            self._steps |= set(range(arrivals[0], arrivals[0] + NOTICE_WITHIN_S, MINUTE))
        for earlier, later in itertools.pairwise(arrivals[::3]):  # or a slow fault would look like a sudden one
            if not any(earlier < at <= later for at in self._steps):
                self._steps.add(later)
        self._faults.append(fault._replace(end=end))

    def scenario(self):
        end, peak_at = max(self._steps) + HOUR, self._background.peak[0]
        deploy_times = sorted(self._background.deploy_times(end) + self._deploy_times)
        last_hours = range(peak_at - 3 * HOUR, peak_at, 45 * MINUTE)
        long_steps = {*range(MIDNIGHT, end, _LONG_STEP_S), *last_hours, *deploy_times, end}
        # An incident must last a while, so only a second step shows whether one that a long step finds gets a notice.
        steps = {*self._steps, *long_steps, *(at + MINUTE for at in long_steps)}
        return BusyScenario(self._background, self._jobs, self._faults, deploy_times, sorted(steps))
