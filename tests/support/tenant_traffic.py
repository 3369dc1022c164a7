"""Tenants' jobs for one service, with a worker's claims and reports at default settings on a stepped clock."""

import asyncio
import contextlib
import itertools
import random
import threading
from typing import NamedTuple

from redrive import DestinationSettings, Event, JobSpec, Redrive
from redrive.domain.delivery import AttemptCompletion
from redrive.domain.outcome import DELIVERED, Category, Outcome, OutcomeKind
from redrive.domain.policy import JOBS
from redrive.domain.units import HOUR, SECOND
from redrive.ledger.maintenance.breaker_probes import review_breakers
from redrive.runtime.periodic import BREAKERS_INTERVAL_S
from redrive.testing import Clock
from redrive.webhooks.guard import AddressPolicy
from redrive.worker.lanes import Lanes
from redrive.worker.tally import WorkerStatistics

FAULTS = {
    "error": (Outcome(OutcomeKind.RETRYABLE, Category.HTTP_5XX, 500), 0),
    "hang": (Outcome(OutcomeKind.UNKNOWN, Category.TIMEOUT_SENT), 15),
    "429": (Outcome(OutcomeKind.RETRYABLE, Category.HTTP_429, 429), 0),
    "retry-after": (Outcome(OutcomeKind.RETRYABLE, Category.HTTP_429, 429, HOUR), 0),
}
"""Each fault's outcome, and its duration in seconds."""
_ALL_FAULTS = {**FAULTS, "refused": (Outcome(OutcomeKind.RETRYABLE, Category.CONNECT), 0)}
SLOTS = 16
CLAIMS_PER_STEP = 3


class Request(NamedTuple):
    at_s: int
    tenant: str
    job: int
    succeeded: bool


class TenantTraffic:
    """``way`` is ``http`` for an internal destination, ``task`` for jobs that name a destination, or ``handler``.

    ``fault`` is the name of a fault, or an outcome.
    """

    def __init__(self, app, clock, runner):
        self.app, self.clock, self._await = app, clock, runner.run
        self.way, self.fault, self.is_broken = "http", "error", lambda tenant, job_type: False
        self.requests, self.jobs, self.now_s = [], [], 0
        self.recovers = set()
        """The jobs whose retries succeed, although their tenant is broken."""
        self._routes, self._running, self._random, self._review_at_s = set(), [], random.Random(1), 0
        self._statistics, self._lanes = WorkerStatistics(), Lanes(app.worker_settings.retry_share)
        self._worker = self._await(app.ledger.register_worker("w", [("webhook", 1), ("jobs.a", 1)]))

    def add(self, tenants, job_type="a", count=1, **options):
        """Enqueue ``count`` jobs for each tenant, and return their numbers."""
        jobs = dict(zip(itertools.count(len(self.jobs)), tenants * count))
        self.jobs += [self.now_s] * len(jobs)
        name = f"jobs.{job_type}"
        if self.way == "http":
            self.app.publish_many([Event(name, {"n": n}, n, tenant=tenant, **options) for n, tenant in jobs.items()])
        else:
            options = {"policy": JOBS, "destination": "crm" if self.way == "task" else "", **options}
            specs = [JobSpec(name, {"n": n}, n, tenant, **options) for n, tenant in jobs.items()]
            self.app.enqueue_many(specs, allow_unknown=True)
        self._routes.add((f"http/{name}" if self.way == "http" else name, 1))
        return list(jobs)

    def run(self, seconds, step_s=1):
        ledger, rules = self.app.ledger, self.app.worker_settings.breaker
        for _ in range(seconds // step_s):
            self._finish()
            for _ in range(CLAIMS_PER_STEP):
                self._start()
                if not self._finish():
                    break
            if report := self._statistics.drain_report():
                self._await(ledger.report(self._worker, report, rules))
            if self.now_s >= self._review_at_s:
                self._review_at_s = self.now_s + BREAKERS_INTERVAL_S
                review_breakers(ledger, rules, threading.Event())
            self.clock.advance(step_s)
            self.now_s += step_s

    def start_sequences(self):
        """Give each new sequence's first job its turn, as a worker's duty does."""
        self._await(self.app.ledger.advance_turns())

    def fix(self):
        self.is_broken = lambda tenant, job_type: False

    def longest_wait_s(self, jobs):
        """Return the longest time from enqueue to success, which is infinite if a job has not succeeded."""
        succeeded_s = {request.job: request.at_s for request in self.requests if request.succeeded}
        return max(succeeded_s.get(job, float("inf")) - self.jobs[job] for job in jobs)

    def failures(self, since_s=0):
        return [request for request in self.requests if request.at_s >= since_s and not request.succeeded]

    def _start(self):
        if free := SLOTS - len(self._running):
            claim = self.app.ledger.claim(self._worker, sorted(self._routes), self._lanes.wants(free), 60 * SECOND)
            for lease in self._await(claim).leases:
                is_broken = self.is_broken(lease.tenant, lease.handler.rpartition(".")[2])
                job = int(bytes(lease.payload).partition(b'"n":')[2].partition(b"}")[0])
                is_broken = is_broken and not (job in self.recovers and lease.attempt > 1)
                outcome, duration_s = _ALL_FAULTS.get(self.fault, (self.fault, 0)) if is_broken else (DELIVERED, 0)
                self.requests.append(Request(self.now_s, lease.tenant, job, not is_broken))
                completion = AttemptCompletion.of(lease, outcome, self._random.random(), 1000 + duration_s * SECOND)
                self._running.append((self.now_s + duration_s, completion))

    def _finish(self):
        if ended := [completion for ends_s, completion in self._running if ends_s <= self.now_s]:
            self._running = [entry for entry in self._running if entry[0] > self.now_s]
            self._await(self.app.ledger.close_attempts(self._worker, ended))
            for completion in ended:
                self._statistics.record_attempt(completion.lease, completion.outcome, completion.duration_us)
        return ended


@contextlib.contextmanager
def tenant_traffic(url):
    clock, loopback = Clock(), AddressPolicy.build(["127.0.0.0/8"], {443})
    with Redrive(url, clock=clock, address_policy=loopback) as app, asyncio.Runner() as runner:
        app.init()
        app.destinations.add("jobs", DestinationSettings("https://127.0.0.1/jobs", ("jobs.**",)), internal=True)
        yield TenantTraffic(app, clock, runner)
