"""The application's side of each way in: how it submits work, and how that work meets a fault.

A driver gets the :class:`World`, and has ``submit(jobs)``, ``names(flow)`` for the names that a notice may use, and
``type_scope(flow)`` for the arguments that pause one type.
"""

import asyncio
import base64
import contextlib
import json
import os
import time
import tomllib
from dataclasses import replace

from tests.outcomes.scenario import BYSTANDER, TENANTS, TYPES

from redrive import DestinationSettings, Event, Permanent, Retry
from redrive.webhooks.observation import Fault, Phase, Response, TransportFailure
from redrive.webhooks.service_options import parse_services
from redrive.webhooks.services import DeclaredServices


class Driver:
    def __init__(self, world):
        self.world, self.app = world, world.app
        self.set_up()

    @staticmethod
    def app_options():
        return {}

    def type_scope(self, flow):
        return {"handler": self.names(flow)[0]}

    def recover(self, flow):
        self.app.recover(tenant=flow.tenant, include_retryable=True, allow_in_doubt=True, reason="fixed")


class Tasks(Driver):
    def set_up(self):
        def sync_task(job: int) -> None:
            with self.attempt(job) as seconds:
                time.sleep(seconds)

        async def async_task(job: int) -> None:
            with self.attempt(job) as seconds:
                await asyncio.sleep(seconds)

        function = async_task if self.world.scenario.seed % 2 else sync_task
        self.tasks = {name: self.app.task(name=name)(function) for name in TYPES}
        self.tasks[BYSTANDER.type] = self.app.task(name=BYSTANDER.type)(sync_task)

    @contextlib.contextmanager
    def attempt(self, job_id):
        fault, seconds = self.world.start_attempt(job_id)
        yield seconds
        if fault is None or fault.kind == "hanging":
            self.world.record(job_id, "ok")
            return
        self.world.record(job_id, fault.kind)
        errors = {"errors": RuntimeError(), "rejection": Permanent("invalid"), "dropped": ConnectionResetError()}
        raise errors.get(fault.kind) or Retry(after=fault.retry_after_s)

    def submit(self, jobs):
        for job in jobs:
            self.tasks[job.flow.type].using(tenant=job.flow.tenant).enqueue(job.id)

    def names(self, flow):
        return [flow.type]


class DjangoTasks(Tasks):
    def set_up(self):
        self.tasks = {name: self._declare(name) for name in TYPES}
        self._tenant = None

        @self.app.hooks.around_enqueue
        def set_tenant(specs):
            specs[:] = [replace(spec, tenant=self._tenant or spec.tenant) for spec in specs]
            yield

    def _declare(self, name):
        from django.tasks import task

        def function(job):
            with self.attempt(job) as seconds:
                time.sleep(seconds)

        function.__name__ = function.__qualname__ = name  # Django accepts only module-level functions
        return task(function)

    def submit(self, jobs):
        for job in jobs:
            self._tenant = job.flow.tenant
            self.tasks[job.flow.type].enqueue(job.id)
        self._tenant = None

    def names(self, flow):
        return [self.tasks[flow.type].module_path, "django.default"]


class HttpJobs(Driver):
    prefix = "jobs"

    def set_up(self):
        settings = DestinationSettings(self.world.serve("/jobs", self.respond), ["jobs.**"])
        self.destination = self.app.destinations.add("jobs", settings, internal=True).destination_id

    async def respond(self, body, timeout_s):
        message = json.loads(body)
        job_id = message.get("data", message)["job"]
        fault, seconds = self.world.start_attempt(job_id)
        await asyncio.sleep(min(seconds, timeout_s))
        result = "ok" if fault is None or (fault.kind == "hanging" and seconds < timeout_s) else fault.kind
        self.world.record(job_id, result)
        if failure := {"hanging": Fault.TIMEOUT, "dropped": Fault.LOST}.get(result):
            return TransportFailure(Phase.SEND, failure, sent=True)
        return self.response(job_id, result, fault)

    def response(self, job_id, result, fault):
        headers = ((b"retry-after", b"%d" % fault.retry_after_s),) if fault and fault.retry_after_s else ()
        return Response({"ok": 204, "errors": 500, "rejection": 422, "throttling": 429}[result], headers)

    def submit(self, jobs):
        self.app.publish_many(
            [Event(f"{self.prefix}.{job.flow.type}", {"job": job.id}, job.id, tenant=job.flow.tenant) for job in jobs]
        )

    def names(self, flow):
        return [f"http/{self.prefix}.{flow.type}", self.destination]


class ServiceJobs(HttpJobs):
    prefix = "app"
    declaration = """
        [app]
        url = "env:APP_URL"
        secret = "env:APP_SECRET"
        job_types = ["app.**"]
        types."app.sync" = { timeout = "20s", max_attempts = 30 }
        types."app.mail" = { concurrency = 4 }
        types."app.long.*" = { timeout = "5m" }
    """

    def set_up(self):
        secret = "whsec_" + base64.b64encode(os.urandom(32)).decode()
        os.environ.update(APP_URL=self.world.serve("/app", self.respond), APP_SECRET=secret)
        services = parse_services(tomllib.loads(self.declaration))
        DeclaredServices(self.app.ledger, services, self.app.address_policy).apply()
        self.destination = self.app.destinations.get("app").destination_id

    def response(self, job_id, result, fault):
        error = {"name": "TypeError", "message": "no order", "stack": "    at run (/app/jobs.js:7:3)"}
        match result:
            case "errors":
                status, body = 500, json.dumps({"outcome": "error", "error": error})
            case "rejection":
                status, body = 422, json.dumps({"outcome": "permanent", "error": error})
            case "delay":  # as for a running duplicate
                status, body = 409, json.dumps({"outcome": "delay", "seconds": 30})
            case "throttling" if job_id % 3 == 2:  # the others meet a proxy's rate limit
                status, body = 429, json.dumps({"outcome": "delay", "seconds": fault.retry_after_s or 5})
            case "proxy":
                status, body = 404 if job_id % 2 else 502, "<h1>No upstream</h1>"
            case _:
                return super().response(job_id, result, fault)
        return Response(status, (), body.encode())


class Webhooks(HttpJobs):
    prefix = "events"

    def set_up(self):
        url = self.world.serve("/hooks", self.respond)
        self.endpoints = [self.app.endpoints(tenant).create(url).id for tenant in TENANTS]

    def names(self, flow):
        return ["webhook", *self.endpoints]  # customers share their alerts
