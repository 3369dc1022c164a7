"""Queues on the test brokers, a synchronous view of their adapters, and a Node BullMQ worker."""

import asyncio
import contextlib
import fcntl
import json
import os
import shutil
import subprocess
import uuid
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

import pytest
from tests.support.services.needs import required

from redrive.brokers.adapters import open_broker
from redrive.brokers.broker import OutgoingMessage, ReceivedMessage
from redrive.brokers.settings import parse_queues
from redrive.domain.message import QueueMessage
from redrive.runtime.runner import loop_factory

NODE = Path(__file__).parent / "node"
FIXTURES = {"rabbitmq": "rabbitmq_url", "sqs": "sqs_url", "redis-stream": "redis_url", "bullmq": "redis_url"}


def new_queue(request: pytest.FixtureRequest, kind: str, **options: Any) -> dict[str, Any]:
    """Return the table of a queue with a unique name. The kind ``sqs.fifo`` is an SQS FIFO queue."""
    kind, dot, suffix = kind.partition(".")
    name = f"q{uuid.uuid4().hex}"
    dead = {} if kind == "bullmq" else {"dead": f"{name}-dead{dot}{suffix}"}
    url = options.get("url") or request.getfixturevalue(FIXTURES[kind])
    return {"kind": kind, "url": url, "queue": name + dot + suffix, "timeout": 60, **dead, **options}


class Client:
    """An adapter whose methods block."""

    def __init__(self, table: dict[str, Any], runner: asyncio.Runner) -> None:
        self._broker, self._runner = open_broker(parse_queues({"orders": table})["orders"]), runner

    def __getattr__(self, name: str) -> Callable[..., Any]:
        return lambda *arguments, **options: self._runner.run(getattr(self._broker, name)(*arguments, **options))

    def send(self, *messages: QueueMessage) -> list[str]:
        """Publish messages, and return each outcome as ``kind/category``."""
        outcomes = self.publish([OutgoingMessage(message, f"dlv_{uuid.uuid4().hex}") for message in messages])
        return [f"{outcome.kind}/{outcome.category}" for outcome in outcomes]

    def take(self, count: int, *, dead: bool = False) -> list[ReceivedMessage]:
        """Receive exactly ``count`` messages without acknowledging them."""
        batch: list[ReceivedMessage] = []
        for _ in range(100 + count):
            batch += self.receive(count - len(batch), 0.3, dead=dead)
            if len(batch) == count:
                return batch
        raise AssertionError(f"received {len(batch)} of {count} messages")


@contextlib.contextmanager
def connect(table: dict[str, Any]) -> Iterator[Client]:
    with asyncio.Runner(loop_factory=loop_factory()) as runner, contextlib.closing(Client(table, runner)) as client:
        yield client


def _node_environment() -> dict[str, str]:
    """Install both versions of BullMQ, and return the environment in which Node finds them."""
    folder = NODE.parents[2] / "build" / "bullmq"
    folder.mkdir(parents=True, exist_ok=True)
    with (folder / "installed").open("a+") as stamp:
        fcntl.flock(stamp, fcntl.LOCK_EX)
        if Path(stamp.name).read_text() != (manifest := (NODE / "package.json").read_text()):
            shutil.copy(NODE / "package.json", folder)
            install = [required("npm"), "install", "--no-audit", "--no-fund", "--ignore-scripts", "--no-package-lock"]
            subprocess.run(install, cwd=folder, check=True, capture_output=True, timeout=300)
            Path(stamp.name).write_text(manifest)
    return os.environ | {"NODE_PATH": str(folder / "node_modules")}


@contextlib.contextmanager
def node_queue(table: dict[str, Any], version: int = 6) -> Iterator[Any]:
    """Yield a function that calls a method of Node's ``Queue``, or runs the waiting jobs with ``work``."""
    arguments = [f"bullmq{version}", str(urlsplit(table["url"]).port), table["queue"]]
    command, pipe = [required("Node.js"), NODE / "queue.js", *arguments], subprocess.PIPE
    with subprocess.Popen(command, env=_node_environment(), stdin=pipe, stdout=pipe, text=True) as process:

        def call(*words: Any) -> Any:
            assert process.stdout is not None
            print(json.dumps(words), file=process.stdin, flush=True)
            return json.loads(process.stdout.readline())

        yield call


def node_worker(table: dict[str, Any], count: int, mode: str = "succeed", version: int = 6) -> list[dict[str, Any]]:
    """Run ``count`` jobs in a Node worker that will ``succeed`` or ``fail``, and return the jobs."""
    arguments = [f"bullmq{version}", str(urlsplit(table["url"]).port), table["queue"], str(count), mode]
    environment = _node_environment()
    command = [required("Node.js"), NODE / "worker.js", *arguments]
    return [json.loads(line) for line in subprocess.check_output(command, env=environment, timeout=120).splitlines()]
