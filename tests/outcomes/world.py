"""Plays a scenario against a real worker, and records everything that can be seen without reading the ledger."""

import asyncio
import json
import os
import random
from collections import defaultdict
from functools import partial
from pkgutil import resolve_name
from urllib.parse import urlsplit

from tests.outcomes.scenario import QUICK_S, WAYS
from tests.outcomes.simulated_time import ignore_other_processes

from redrive import AddressPolicy, Redrive
from redrive.operations.replays.preview import Selection
from redrive.webhooks.observation import Response
from redrive.webhooks.sender.sender import Sender


class Receivers:
    """Answers this process's HTTP requests, none of which reaches a socket."""

    def __init__(self, clock):
        self.clock, self.notices, self._receivers = clock, [], {}
        Sender.send = self._send

    def serve(self, path, respond):
        """Register a receiver, and return its URL."""
        self._receivers[path.encode()] = respond
        return f"https://127.0.0.1{path}"

    def serve_alerts(self):
        return self.serve("/alerts", self._receive_notice)

    async def _send(self, request):
        if request.on_send:
            request.on_send()
        head, _, body = request.wire.partition(b"\r\n\r\n")
        return await self._receivers[head.split()[1]](body, request.timeouts.first_byte)

    async def _receive_notice(self, body, timeout_s):
        self.notices.append((self.clock.now(), json.loads(body)))
        return Response(204)


class World(Receivers):
    def __init__(self, scenario, url, clock):
        super().__init__(clock)
        self.scenario, self.url, self._events = scenario, url, []
        loopback = AddressPolicy.build(["127.0.0.1/32"])
        self.app = (_django_app if scenario.way == "django" else plain_app)(
            url,
            clock=clock.unix_us,
            random=random.Random(scenario.seed).random,
            alerts=self.serve_alerts(),
            secret_keys=os.urandom(32).hex(),
            address_policy=loopback,
            **_driver_class(scenario.way).app_options(),
        )
        self.app.endpoint_address_policy = loopback
        ignore_other_processes(self.app.ledger)
        self._drivers = {way: _driver_class(way)(self) for way in sorted({flow.way for flow in scenario.flows})}

    def start_attempt(self, job_id):
        """Record a start. Return the attempt's fault or None, and its duration in seconds."""
        self.record(job_id, "start")
        job, now = self.scenario.jobs[job_id], self.clock.now()
        fault = self.scenario.fault_of(job, now)
        if fault is None:
            return None, job.takes_s
        return fault, fault.end - now if fault.kind == "hanging" else QUICK_S

    def record(self, job_id, result):
        self._events.append((self.clock.now(), job_id, result))

    async def play(self):
        """Return the observations, as the keyword arguments of the judge."""
        worker = asyncio.create_task(self.app.work())
        for at, action in sorted(self._actions(), key=lambda item: item[0]):
            if at <= self.scenario.end:
                await asyncio.wait([worker], timeout=at - self.clock.now())
                assert not worker.done(), worker.result()
                action()
        names = {str(flow): self._drivers[flow.way].names(flow) for flow in self.scenario.flows}
        return {"events": self._events, "notices": self.notices, "names": names}

    def _actions(self):
        batches = defaultdict(list)
        for job in self.scenario.jobs:
            batches[job.due_at, job.flow.way].append(job)
        for (at, way), jobs in batches.items():
            yield at - 1 if WAYS[way].is_sweep else at, partial(self._drivers[way].submit, jobs)
        yield from ((step.at, partial(self._operate, step)) for step in self.scenario.steps)
        yield from ((start, partial(self.clock.skip_to, end)) for start, end in self.scenario.skips)
        yield self.scenario.end, lambda: None

    def _operate(self, step):
        driver = self._drivers[step.flow.way]
        scope = {"tenant": step.flow.tenant} if step.scope == "tenant" else driver.type_scope(step.flow)
        match step.action:
            case "pause":
                self.app.pause(**scope, reason="investigating")
            case "resume":
                self.app.resume(**scope, force=True, reason="investigated")
            case "recover":
                driver.recover(step.flow)
            case "cancel":
                self.app.cancel(tenant=step.flow.tenant, dead=True, reason="not needed")
            case "acknowledge":
                self.app.dead_letters.acknowledge(Selection(), reason="known")


def _driver_class(way):
    return resolve_name(f"tests.outcomes.{WAYS[way].driver}")


def plain_app(url, **options):
    if not url.startswith("sqlite"):
        url += ("&" if "?" in url else "?") + "notify=off"  # the listener is a free-running thread
    return Redrive(url, **options)


def _django_app(url, **options):
    import django
    from django.conf import settings

    url = urlsplit(url)
    is_sqlite = url.scheme == "sqlite"
    database = {
        "NAME": url.path[1:],
        "HOST": url.hostname,
        "PORT": url.port,
        "USER": url.username,
        "PASSWORD": url.password,
    }
    settings.configure(
        INSTALLED_APPS=["redrive.contrib.django"],
        DATABASES={"default": {"ENGINE": f"django.db.backends.{'sqlite3' if is_sqlite else 'postgresql'}", **database}},
        TASKS={"default": {"BACKEND": "redrive.contrib.django.backend.RedriveBackend"}},
        REDRIVE={
            "ENVIRONMENT": "development",
            "OPTIONS": options,
            "LEDGER_PARAMETERS": {} if is_sqlite else {"notify": "off"},
        },
        LOGGING_CONFIG=None,
        TIME_ZONE="UTC",
    )
    django.setup()
    from redrive.contrib.django import app

    return app
