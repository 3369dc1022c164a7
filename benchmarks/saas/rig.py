"""The resources and traffic patterns that the workloads share."""

import base64
import json
import os
import random
import time
from collections.abc import Iterator
from functools import cached_property
from unittest.mock import patch
from urllib.parse import urlsplit

from benchmarks.peers.setup import Node, prepare
from benchmarks.saas.conditions import BATCH, BODY_BYTES, ENDPOINTS, ROUND_TRIP_S, TENANTS
from benchmarks.saas.receiver import Receiver
from benchmarks.saas.workers import ENCRYPTION_KEY_VARIABLE
from benchmarks.scenario import Context
from benchmarks.support.delay_proxy import delayed


def tenant_name(number: int) -> str:
    return f"tenant-{number}"


def body(number: int) -> str:
    """Return a webhook's JSON. Its content is random, so that compression cannot flatter the disk figures."""
    padding = BODY_BYTES - len(json.dumps({"id": number, "data": ""}))
    return json.dumps({"id": number, "data": random.Random(number).randbytes(BODY_BYTES).hex()[:padding]})


def batches(numbers: range, size: int = BATCH) -> list[range]:
    return [numbers[first : first + size] for first in range(0, len(numbers), size)]


def sleep_until(due_at: float) -> None:
    time.sleep(max(0.0, due_at - time.monotonic()))


def arrivals(numbers: range, rate: float) -> Iterator[int]:
    """Yield the numbers at random (Poisson) times, ``rate`` per second. A slow consumer does not shift the times."""
    generator, due_at = random.Random(1), time.monotonic()
    for number in numbers:
        due_at += generator.expovariate(rate)
        sleep_until(due_at)
        yield number


class Rig:
    """The runner's context, with the receiver and the delay proxies."""

    def __init__(self, context: Context, *, needs_node: bool = True) -> None:
        self.context = context
        self.tenants, self.endpoints = context.scaled(TENANTS), context.scaled(ENDPOINTS)
        if needs_node:
            self.node: Node = prepare()
        self.encryption_key = os.urandom(32)
        variables = {ENCRYPTION_KEY_VARIABLE: base64.b64encode(self.encryption_key).decode()}
        context.stack.enter_context(patch.dict(os.environ, variables))
        self._proxy_ports: dict[int, int] = {}

    def scattered_tenant(self, number: int) -> str:
        """Return the tenant of job ``number``. Consecutive jobs are far apart in every index."""
        return tenant_name(number * 7919 % self.tenants)

    @cached_property
    def receiver(self) -> Receiver:
        receiver = Receiver(self.node.program, self.context.folder)
        self.context.stack.enter_context(receiver.process)
        return receiver

    def distant_port(self, port: int) -> int:
        """Return a port that reaches ``port`` with the network's delay."""
        if port not in self._proxy_ports:
            self._proxy_ports[port] = self.context.stack.enter_context(delayed(port, ROUND_TRIP_S))
        return self._proxy_ports[port]

    def distant(self, url: str) -> str:
        """Return a URL that reaches the same server with the network's delay."""
        port = urlsplit(url).port
        assert port is not None
        return url.replace(f":{port}/", f":{self.distant_port(port)}/", 1)
