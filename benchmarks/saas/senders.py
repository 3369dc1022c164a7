"""The queues that send webhooks. Event ``n`` goes to endpoint ``n`` modulo the number of endpoints."""

import base64
import os
from abc import abstractmethod
from collections.abc import Iterator
from contextlib import contextmanager
from functools import cached_property
from typing import Any

import psycopg
from cryptography.hazmat.primitives.ciphers.aead import AESGCM

from benchmarks.saas.application import application
from benchmarks.saas.conditions import WEBHOOK_SLOTS
from benchmarks.saas.processes import Workers
from benchmarks.saas.queues import GraphileQueue, PostgresQueue, RedriveQueue
from benchmarks.saas.receiver import signing_key
from benchmarks.saas.rig import batches, body, tenant_name
from redrive import Event


class WebhookQueue(PostgresQueue):
    """A queue whose tenants each have an HTTPS endpoint with an encrypted secret."""

    concurrency = WEBHOOK_SLOTS
    sends_webhooks = True

    @cached_property
    def connection(self) -> psycopg.Connection[Any]:
        return self.connect()

    def tenant(self, number: int) -> str:
        return tenant_name(number % self.rig.endpoints)

    @abstractmethod
    def insert_events(self, numbers: range) -> None:
        """Add events to the open transaction of ``connection``."""

    def publish(self, numbers: range) -> None:
        """Publish events in one application transaction."""
        with self.connection.transaction():
            for batch in batches(numbers):
                self.insert_events(batch)

    def wait_for_webhooks(self, workers: Workers, count: int) -> None:
        workers.wait_for(f"{count:,} webhooks", lambda: self.rig.receiver.counters().delivered >= count)

    @contextmanager
    def running_worker(self) -> Iterator[Workers]:
        """Yield a worker that has delivered one webhook, and has no connection to the receiver."""
        with self.workers() as workers:
            self.rig.receiver.reset()
            self.publish(range(-1, 0))
            self.wait_for_outcomes(workers)
            self.rig.receiver.reset()
            yield workers


class RedriveSender(WebhookQueue, RedriveQueue):
    template = "redrive_endpoints"

    def install(self, url: str) -> None:
        with application(url, self.receiver_port) as app:
            app.init()
            for number in range(self.rig.endpoints):
                secret = f"whsec_{base64.b64encode(signing_key(number)).decode()}"
                app.endpoints(self.tenant(number)).create(self.rig.receiver.url(number), secret=secret)

    def events(self, numbers: range) -> list[Event]:
        return [Event("order.paid", body(n), n, tenant=self.tenant(n)) for n in numbers]

    def insert_events(self, numbers: range) -> None:
        self.app.publish_many(self.events(numbers), connection=self.connection)


class GraphileSender(WebhookQueue, GraphileQueue):
    template = "graphile_endpoints"

    def install(self, url: str) -> None:
        super().install(url)
        with psycopg.connect(url) as connection:
            connection.execute("CREATE TABLE endpoint (tenant text PRIMARY KEY, url text, nonce bytea, secret bytea)")
            for number in range(self.rig.endpoints):
                nonce = os.urandom(12)
                secret = AESGCM(self.rig.encryption_key).encrypt(nonce, signing_key(number), None)
                endpoint = (self.tenant(number), self.rig.receiver.url(number), nonce, secret)
                connection.execute("INSERT INTO endpoint VALUES (%s, %s, %s, %s)", endpoint)

    def insert_events(self, numbers: range) -> None:
        jobs = [{"identifier": "webhook", "payload": {"tenant": self.tenant(n), "body": body(n)}} for n in numbers]
        self.add_jobs(self.connection, jobs)
