"""An application with one delivery under test, the subject. It uses only the public API and real workers."""

import asyncio
import json
from contextlib import ExitStack
from dataclasses import replace
from typing import Any, NamedTuple

from tests.support.message_copy_rig import QUEUES, Queues
from tests.support.policies import full_policy
from tests.support.reads_support import OK, REFUSED, opened

from redrive import (
    UNIQUE,
    AddressPolicy,
    DestinationSettings,
    JobSpec,
    NotFound,
    Permanent,
    Redrive,
    Retry,
    WorkerSettings,
)
from redrive.domain.units import SECOND
from redrive.testing.inbox import SandboxReceiver

TENANT = "acme"
POLICY = full_policy(base="2h", jitter="none", max_age="1d")
SUBJECT = "subject"


class Run(NamedTuple):
    """An attempt, and the context that its handler saw."""

    name: str
    delivery: str
    pool: str | None = None
    metadata: Any = None
    batch: str | None = None


class JobScenario:
    """A scenario whose deliveries are jobs. Only the subject has the handler ``subject``."""

    handler = SUBJECT

    def __init__(self, url, clock, **settings):
        self.clock = clock
        self.app = Redrive(url, environment="test", clock=clock, worker=WorkerSettings(solo_children=0), **settings)
        self.app.init()
        for name in (SUBJECT, "other"):
            self.app.handler(name, policy=POLICY, store_result=True)(self._handle)
        self.app.handler("cleanup")(lambda ctx, payload: None)
        self.spec = JobSpec(SUBJECT, {"name": SUBJECT}, key="k", tenant=TENANT)
        self.subject = None
        self.outcome = "success"
        """The outcome of the subject's next attempts."""
        self.runs = []

    async def _handle(self, ctx, payload):
        try:
            batch = (await self.app.current_batch_async()).id
        except NotFound:
            batch = None
        self.runs.append(Run(payload["name"], ctx.delivery_id, ctx.pool, ctx.metadata, batch))
        if payload["name"] == SUBJECT and self.outcome == "slow":
            await asyncio.sleep(5)  # a shorter timeout cancels this
        elif payload["name"] == SUBJECT and self.outcome != "success":
            raise {"retry": Retry(), "dead": Permanent("rejected"), "exception": KeyError()}[self.outcome]
        return payload["name"]

    def close(self):
        self.app.close()

    def submit(self, spec):
        """Enqueue a job, and return its ID."""
        return self.app.enqueue_many([spec])[0].delivery_id

    def configure(self, **options):
        self.spec = replace(self.spec, **options)

    def other(self, name, **options):
        """Describe another job of the subject's tenant and destination."""
        defaults = {"key": UNIQUE, "tenant": TENANT, "destination": self.spec.destination}
        return JobSpec("other", {"name": name}, **defaults | options)

    def pass_time(self, seconds):
        self.clock.advance(seconds)

    def work(self, seconds=60):
        """Advance the clock, and run a worker at each time that work is due."""
        ends_at = self.clock() + seconds * SECOND
        for _ in range(100):
            due_at = self.app.run(burst=True).next_due_at
            self.clock.advance_to(min(due_at or ends_at, ends_at))
            if self.clock() == ends_at:
                return
        raise AssertionError("the workers never become idle")

    @property
    def names(self):
        return [run.name for run in self.runs]

    @property
    def run(self):
        """The first attempt of the subject or its successor since the operation, if any."""
        return next((run for run in self.runs if run.name == SUBJECT), None)

    @property
    def view(self):
        return self.app.operations.show(self.run.delivery)


class EventScenario(JobScenario):
    """A scenario whose deliveries are events for a customer's endpoint, which listens to one channel."""

    handler = "webhook"

    def __init__(self, url, clock):
        self.receiver = SandboxReceiver()
        self.receiver._record_request = self._respond
        addresses = AddressPolicy.build(["127.0.0.0/8"], [self.receiver.port], allow_http=True)
        super().__init__(url, clock, address_policy=addresses, secret_keys=["env:REDRIVE_SECRET_KEY"])
        self.app.endpoint_address_policy = addresses
        self.app.configure_webhooks(endpoint_template={"policy": POLICY, "overrides": {"422": "permanent"}})
        self.customer = self.app.endpoints(TENANT)
        self.endpoint = self.customer.create(self.receiver.url, channels=["project"]).id

    def _respond(self, headers, body):
        name = json.loads(body)["name"]
        self.runs.append(Run(name, headers["webhook-id"]))
        return {"success": 204, "retry": 503, "dead": 422}[self.outcome] if name == SUBJECT else 204, {}, b""

    def close(self):
        super().close()
        self.receiver.close()

    def submit(self, spec):
        options = {name: getattr(spec, name) for name in ("tenant", "scope", "sequence", "on_dead", "delay", "at")}
        event = self.app.publish("order.paid", spec.payload, event_id=spec.key, channels=["project"], **options)
        return event.deliveries[0] if event.created else self.subject


class HttpJobScenario(EventScenario):
    """A scenario whose deliveries are jobs for an internal destination. The endpoint must get none of them."""

    handler = "http/order.paid"

    def __init__(self, url, clock):
        super().__init__(url, clock)
        settings = DestinationSettings(self.receiver.url, ("order.paid",), policy=POLICY, allow_http=True)
        self.app.destinations.add("jobs", settings, internal=True)

    def _respond(self, headers, body):
        return super()._respond(headers, json.dumps(json.loads(body)["data"]))

    def close(self):
        try:
            assert not self.customer.deliveries(self.endpoint).items
        finally:
            super().close()


class MessageScenario(JobScenario):
    """A scenario whose subject is a dead letter imported from a broker. The test plays the worker and the broker."""

    def __init__(self, location):
        self._resources = ExitStack()
        self._harness = self._resources.enter_context(opened(location))
        app = Redrive(self._harness.url, environment="test", clock=self._harness.clock, queues=QUEUES)
        self.app = self._resources.enter_context(app)
        self._queues = Queues(self._harness, self.app)
        self.spec = JobSpec(SUBJECT, {"name": SUBJECT})
        self.outcome, self.runs = "success", []

    def close(self):
        self._resources.close()

    def submit(self, spec):
        return self._queues.fail(json.dumps(spec.payload).encode())

    def pass_time(self, seconds):
        self._harness.pass_time(seconds * SECOND)

    def work(self, seconds=60):
        self.pass_time(seconds)
        self._harness.change("UPDATE @worker SET seen_at = ?", self._harness.clock())
        self._harness.reap()
        for replay in self.app.releases.list_running():
            self.app.releases._step(replay.id)
        published = self._queues.publish(outcome=OK if self.outcome == "success" else REFUSED)
        self.runs += [Run(json.loads(message.body)["name"], delivery) for delivery, message in published.items()]

    def reject(self):
        """Publish the subject, and import it again after its consumer has rejected it."""
        self.work()
        self._queues.fail(json.dumps(self.spec.payload).encode(), **{"redrive-id": self.run.delivery})
        self.work()
