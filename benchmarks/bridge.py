"""Outbox throughput relative to no-op jobs, and SQS requests per published message.

One worker with default settings drains a prefilled SQLite ledger. The brokers run on the same machine.
"""

from __future__ import annotations

import argparse
import asyncio
import contextlib
import json
import os
import sys
import tempfile
import time
import uuid
from pathlib import Path
from typing import Any
from unittest import mock

sys.path.append(str(Path(__file__).resolve().parent.parent))

from botocore.httpsession import URLLib3Session
from tests.support.services.brokers import AWS_ENVIRONMENT, MotoServer, RabbitServer, RedisServer

from redrive import JobSpec, Redrive
from redrive.bridge.adapters import open_broker
from redrive.bridge.settings import QueueSettings

MIN_RATIO = 0.6
MAX_REQUESTS = 0.25


async def _ready(settings: QueueSettings) -> int | None:
    """Create the queue if necessary, and count its messages."""
    broker = open_broker(settings)
    try:
        await broker.setup()
        return (await broker.depth()).ready
    finally:
        await broker.close()


def drain(count: int, kind: str | None = None, url: str = "") -> float:
    """Return deliveries per second to a new queue or, without ``kind``, to a no-op handler."""
    queues = {"bench": {"kind": kind, "url": url, "queue": uuid.uuid4().hex, "timeout": 120}} if kind else {}
    with tempfile.TemporaryDirectory() as folder, Redrive(f"sqlite:///{folder}/ledger.db", queues=queues) as app:

        @app.handler("noop")
        async def noop(context: object, payload: object) -> None:
            pass

        app.init()
        app.enqueue_many(JobSpec("queue.bench" if kind else "noop", {"order": n}, key=n) for n in range(count))
        assert not kind or asyncio.run(_ready(app.queues["bench"])) == 0
        started = time.perf_counter()
        app.run(until_idle=True)
        elapsed = time.perf_counter() - started
        assert not app.operations.dead_letters().items
        assert not kind or asyncio.run(_ready(app.queues["bench"])) == count
    return count / elapsed


def rows(redis: str, rabbitmq: str, sqs: str, count: int = 10_000, sqs_count: int = 300) -> list[dict[str, Any]]:
    """Measure against the brokers at these URLs. The SQS count includes creating and checking the queue."""
    drain(100)  # imports the worker
    results = []
    for name, kind, url in (("Redis", "redis-stream", redis), ("RabbitMQ", "rabbitmq", rabbitmq)):
        noop, rate = drain(count), drain(count, kind, url)
        row = {"work": f"outbox to {name}", "value": rate / noop, "target": MIN_RATIO, "met": rate / noop >= MIN_RATIO}
        results.append({**row, "per_second": round(rate), "noop_per_second": round(noop)})
    environment = {name: value for name, value in os.environ.items() if not name.startswith("AWS_")} | AWS_ENVIRONMENT
    send_patch = mock.patch.object(URLLib3Session, "send", autospec=True, side_effect=URLLib3Session.send)
    with mock.patch.dict(os.environ, environment, clear=True), send_patch as send:
        drain(sqs_count, "sqs", sqs)
    requests_per_message = len(send.call_args_list) / sqs_count
    row = {
        "work": "SQS requests per message",
        "value": requests_per_message,
        "target": MAX_REQUESTS,
        "met": requests_per_message <= MAX_REQUESTS,
    }
    return [*results, row]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--count", type=int, default=10_000, help="messages for each of Redis and RabbitMQ")
    parser.add_argument("--sqs-count", type=int, default=300, help="messages for the SQS emulator")
    arguments = parser.parse_args()
    with contextlib.ExitStack() as stack:
        urls = [stack.enter_context(server()).url for server in (RedisServer, RabbitServer, MotoServer)]
        for row in rows(*urls, arguments.count, arguments.sqs_count):
            print(json.dumps(row))


if __name__ == "__main__":
    main()
