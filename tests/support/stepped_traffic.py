"""A worker's claims, outcomes, reports and probe searches at default settings, on a stepped clock and without HTTP."""

import asyncio
import contextlib
import itertools
import random
import threading
from typing import NamedTuple

from tests.support.reads_support import BUSY, OK

from redrive import DestinationSettings, Event, JobSpec, Redrive, __version__
from redrive.domain.delivery import AttemptCompletion
from redrive.domain.policy import JOBS
from redrive.domain.units import SECOND
from redrive.ledger.maintenance.breaker_probes import review_breakers
from redrive.ledger.statements import sql
from redrive.runtime.periodic import BREAKERS_INTERVAL_S
from redrive.testing import Clock
from redrive.worker.lanes import Lanes
from redrive.worker.tally import WorkerStatistics


class Request(NamedTuple):
    at_s: int
    work_type: str
    seq: int
    succeeded: bool


class SteppedTraffic:
    """Work for the destination ``crm``, which fails the types in ``broken`` and serves up to ``capacity`` per step."""

    def __init__(self, app, clock, runner):
        self.app, self.clock, self._await = app, clock, runner.run
        self.broken, self.capacity, self.routes = set(), 100, {("webhook", 1)}
        self.failure_s = 0
        """How long a failing request occupies one of the ``capacity`` slots."""
        self.requests, self.now_s, self._in_flight = [], 0, []
        self._due_s, self._keys, self._random, self._search_at_s = {}, itertools.count(), random.Random(1), 0
        self._statistics, self._lanes = WorkerStatistics(), Lanes(app.worker_settings.retry_share)
        self._worker = app.ledger.transact_sync(
            lambda tx, now: tx.rows(sql("worker_insert"), ("w", "h", 1, __version__, '[["webhook",1]]', now, 100, None))
        )[0][0]

    def publish(self, event_type, count=1, **options):
        self.app.publish_many([Event(event_type, {}, next(self._keys), **options) for _ in range(count)])
        self._due_s.setdefault(event_type, []).extend([self.now_s + options.get("delay", 0)] * count)

    def enqueue(self, handler, count=1):
        """Enqueue jobs that share the destination, for five tenants."""
        keys = itertools.islice(self._keys, count)
        jobs = [JobSpec(handler, {}, key, f"t{key % 5}", destination="crm", policy=JOBS) for key in keys]
        self.app.enqueue_many(jobs, allow_unknown=True)
        self.routes.add((handler, 1))
        self._due_s.setdefault(handler, []).extend([self.now_s] * count)

    def run(self, seconds, step_s=5):
        ledger, rules = self.app.ledger, self.app.worker_settings.breaker
        for _ in range(seconds // step_s):
            if free := self.capacity - len(self._in_flight):
                claim = ledger.claim(self._worker, sorted(self.routes), self._lanes.wants(free), 60 * SECOND)
                self._in_flight += [
                    (self.now_s + self._duration_s(lease), lease) for lease in self._await(claim).leases
                ]
            if leases := [lease for ends_s, lease in self._in_flight if ends_s <= self.now_s]:
                self._in_flight = [(ends_s, lease) for ends_s, lease in self._in_flight if ends_s > self.now_s]
                self._await(ledger.close_attempts(self._worker, list(map(self._attempt, leases))))
            if report := self._statistics.drain_report():
                self._await(ledger.report(self._worker, report, rules))
            if self.now_s >= self._search_at_s:
                self._search_at_s = self.now_s + BREAKERS_INTERVAL_S
                review_breakers(ledger, rules, threading.Event())
            self.clock.advance(step_s)
            self.now_s += step_s

    def _duration_s(self, lease):
        return self.failure_s if (lease.event_type or lease.handler) in self.broken else 0

    def _attempt(self, lease):
        work_type = lease.event_type or lease.handler
        outcome = BUSY if work_type in self.broken else OK
        self.requests.append(Request(self.now_s, work_type, lease.seq, outcome is OK))
        self._statistics.record_attempt(lease, outcome, 1000 + self._duration_s(lease) * SECOND)
        held = (lease.seq, lease.fence, lease.generation, lease.attempt, lease.started_at, lease.deferrals)
        return AttemptCompletion(*held, outcome, self._random.random(), 1000)

    def delivered(self, work_type):
        return [request for request in self.requests if request.succeeded and request.work_type == work_type]

    def longest_wait_s(self, work_type):
        """Return the longest time from due to delivered. Every delivery of the type must have arrived once."""
        arrivals = sorted(self.delivered(work_type), key=lambda request: request.seq)
        assert len(arrivals) == len(self._due_s[work_type])
        return max(request.at_s - due_s for request, due_s in zip(arrivals, self._due_s[work_type], strict=True))


@contextlib.contextmanager
def stepped_traffic(url, **options):
    clock = Clock()
    with Redrive(url, clock=clock, **options) as app, asyncio.Runner() as runner:
        app.init()
        app.destinations.add("crm", DestinationSettings("https://crm.example/hook"))
        yield SteppedTraffic(app, clock, runner)
