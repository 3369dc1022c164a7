"""Plays a busy scenario against a real worker, through public interfaces that 0.9.0 has too. Nobody acknowledges."""

import asyncio
import bisect
import json
import os
import random
from collections import defaultdict
from pathlib import Path

from tests.outcomes.background import (
    DESTINATION,
    MINUTE,
    SCHEDULE,
    SCHEDULE_INTERVAL_S,
    TASKS,
    TENANT_SCHEDULE,
    WEBHOOKS,
)
from tests.outcomes.simulated_time import ignore_other_processes
from tests.outcomes.world import Receivers, plain_app

from redrive import AddressPolicy, DestinationSettings, Event
from redrive.webhooks.observation import Response

_SHOP = Path(__file__).with_name("shop.py")
_CATCH_UP_S = 4
"""Time after a step in which the worker runs the due jobs, and reports its statistics."""
_MAX_EXTRA_STEPS = 5


class BusyWorld(Receivers):
    def __init__(self, scenario, url, clock):
        super().__init__(clock)
        self.scenario, self.background, self.url = scenario, scenario.background, url
        self._rng, self._secret_key = random.Random(f"attempts {scenario.seed}"), os.urandom(32).hex()
        self._enqueued_at, self._attempts, self._schedule_runs, self._unfinished = [], [], [], set()
        self._added_lines = 0

    async def play(self):
        """Return the observations, as the keyword arguments of the judge."""
        self._load_application()
        names = self._register_customers()
        self._start_worker()
        steps, arrivals = self.scenario.steps, defaultdict(list)
        for job_id, job in enumerate(self.scenario.jobs):
            arrivals[bisect.bisect_left(steps, job.at)].append(job_id)
        for position, at in enumerate(steps):
            await self._step(at, arrivals[position])
            for extra_at in range(at + MINUTE, steps[min(position + 1, len(steps) - 1)], MINUTE)[:_MAX_EXTRA_STEPS]:
                if self._unfinished:  # a long step would delay its retry
                    await self._retry_step(extra_at)
        return {
            "enqueued_at": self._enqueued_at,
            "attempts": self._attempts,
            "schedule_runs": self._schedule_runs,
            "notices": self.notices,
            "names": names,
        }

    async def _step(self, at, job_ids):
        await self._catch_up(at, job_ids)
        self.clock.allow_survey()
        await self._run_for(1)

    async def _retry_step(self, at):
        await self._step(at, [])

    async def _catch_up(self, at, job_ids):
        self.clock.skip_to(max(at, self.clock.now()))
        if at in self.scenario.deploy_times:
            await self._deploy()
        self._before_arrivals(at)
        self._enqueue(job_ids)
        await self._run_for(_CATCH_UP_S)
        while self._unfinished and self.clock.now() < at + MINUTE - 4 * _CATCH_UP_S:
            await self._run_for(_CATCH_UP_S)

    def _before_arrivals(self, at):
        """Act as the operator, who does nothing in this world."""

    async def _run_for(self, seconds):
        await asyncio.wait([self._worker], timeout=seconds)
        assert not self._worker.done(), self._worker.result()

    # The application.

    def _create_app(self, **options):
        loopback = AddressPolicy.build(["127.0.0.1/32"])
        return plain_app(
            self.url,
            clock=self.clock.unix_us,
            random=self._rng.random,
            alerts=self.serve_alerts(),
            secret_keys=self._secret_key,
            address_policy=loopback,
            endpoint_address_policy=loopback,
            **options,
        )

    def _load_application(self):
        self.app = app = self._create_app()
        ignore_other_processes(app.ledger)
        self._shop = shop = {"__name__": "shop"}
        exec(compile("\n" * self._added_lines + _SHOP.read_text(), _SHOP, "exec"), shop)
        self._tasks = {name: shop["declare_task"](app, name, self._attempt) for name in TASKS}
        declare = shop["declare_scheduled_task"]
        app.schedule("report", cron="0 3 * * *")(declare(app, "report"))
        if not self._has_schedule_fault("undeclared"):
            app.schedule(SCHEDULE, every=SCHEDULE_INTERVAL_S)(declare(app, SCHEDULE, self._run_schedule))
        name = TENANT_SCHEDULE + (".v2" if self._has_schedule_fault("renamed task") else "")
        declare(app, name, lambda: self._schedule_runs.append((self.clock.now(), TENANT_SCHEDULE)))

    def _register_customers(self):
        """Create the destinations and the tenants' schedules. Return each subject's names in notices."""
        settings = DestinationSettings(self.serve("/crm", self._respond), [f"{DESTINATION}.**"])
        destination = self.app.destinations.add(DESTINATION, settings, internal=True).destination_id
        url = self.serve("/hooks", self._respond)
        endpoints = {
            tenant: self.app.endpoints(tenant).create(url, event_types=[f"{WEBHOOKS}.sent"]).id
            for tenant in self.background.endpoints
        }
        for tenant in self.background.tenants[:3]:
            self.app.tenant_schedules.set(TENANT_SCHEDULE, TENANT_SCHEDULE, tenant=tenant, every=SCHEDULE_INTERVAL_S)
        living = [endpoint for tenant, endpoint in endpoints.items() if self.background.endpoints[tenant] < 1]
        return {DESTINATION: [destination, f"http/{DESTINATION}.sent"], WEBHOOKS: living}

    def _start_worker(self):
        self._stop = asyncio.Event()
        self._worker = asyncio.create_task(self.app.work(stop=self._stop))

    async def _deploy(self):
        await self._run_for(_CATCH_UP_S)
        self._stop.set()
        await self._worker
        self.clock.forget_worker()
        self.app.close()
        self._added_lines += self._rng.randint(1, 9)
        self._load_application()
        self._start_worker()

    def _enqueue(self, job_ids):
        now = self.clock.now()
        self._enqueued_at += [(now, job_id) for job_id in job_ids]
        self._unfinished |= {job_id for job_id in job_ids if self.scenario.is_spared(job_id, now)}
        self._submit(job_ids)

    def _submit(self, job_ids):
        specs, events = [], []
        for job_id in job_ids:
            job = self.scenario.jobs[job_id]
            if job.subject in self._tasks:
                specs.append(self._tasks[job.subject].using(tenant=job.tenant).spec(job_id))
            else:
                events.append(Event(f"{job.subject}.sent", {"job": job_id}, job_id, tenant=job.tenant))
        if specs:
            self.app.enqueue_many(specs)
        if events:
            self.app.publish_many(events)

    # The results of attempts.

    def _attempt(self, job_id):
        """Record an attempt, and return its result."""
        job, now = self.scenario.jobs[job_id], self.clock.now()
        flaky_share = self.scenario.flaky_share(job)
        fault = None if flaky_share == 1 else self.scenario.fault_of(job_id, now)
        if fault:
            result = fault.symptom
        elif self._rng.random() < flaky_share:
            result = "errors"
        else:
            result = "rejection" if job.is_rejected else "ok"
        if fault or result != "errors":
            self._unfinished.discard(job_id)
        self._attempts.append((now, job_id, result, fault and self.scenario.faults.index(fault)))
        return result

    async def _respond(self, body, timeout_s):
        message = json.loads(body)
        return Response(
            {"ok": 204, "errors": 500, "rejection": 400}[self._attempt(message.get("data", message)["job"])]
        )

    def _run_schedule(self):
        """Record a run, unless it never finishes. Return whether it does not."""
        if self._has_schedule_fault("endless run"):
            return True
        self._schedule_runs.append((self.clock.now(), SCHEDULE))
        return False

    def _has_schedule_fault(self, symptom):
        return any(fault.symptom == symptom and fault.start <= self.clock.now() for fault in self.scenario.faults)
