"""The check of the worker mechanism, on a ticket queue that real workers do not use."""

import asyncio
import contextlib
from collections.abc import Iterator

from redrive.errors import RedriveError
from redrive.rehearsal.report import Inconclusive
from redrive.rehearsal.rig import RehearsalHarness
from redrive.worker.queues.broker import TicketBroker
from redrive.worker.queues.url import DATABASE, BrokerUrl, redacted


def private_queue(mechanism: str, environment: str) -> str:
    """Return the URL of a separate wake-up queue for the rehearsal, on the broker at the URL ``mechanism``."""
    url = BrokerUrl.parse(mechanism)
    if url.kind == "sqs":
        return f"{url.address}-rehearsal"
    name = url.queue or f"redrive.tickets.{environment}"
    return f"{url.address}{'&' if '?' in url.address else '?'}queue={name}.rehearsal"


def check(rig: RehearsalHarness) -> Iterator[str]:
    """Check the broker by sending and receiving a wake-up message (ticket) on a separate queue.

    On success, the rehearsal's workers use the same queue.
    """
    mechanism, environment = rig.app.mechanism, rig.app.environment
    if mechanism == DATABASE:
        yield f"database (no broker); other workers on this ledger: {len(rig.app.operations.workers())}"
        return
    private_url = private_queue(mechanism, environment)
    with asyncio.Runner() as runner, contextlib.ExitStack() as stack:

        def connect(url: str) -> TicketBroker:
            broker = TicketBroker(url, environment)
            stack.callback(lambda: runner.run(broker.close()))
            return broker

        yield f"{redacted(mechanism)} is reachable; tickets waiting: {runner.run(connect(mechanism).depth())}"
        queue = connect(private_url)
        try:
            runner.run(queue.send(1))
        except RedriveError as exc:
            if BrokerUrl.parse(mechanism).kind != "sqs":
                raise
            yield exc.message
            raise Inconclusive(
                f"to rehearse with SQS tickets, create {queue.where} and grant access to it; this run polls the ledger"
            ) from None
        rig.wait(f"a ticket from {queue.where}", lambda: runner.run(queue.take(1)))
    rig.mechanism = private_url
    yield f"sent and received a ticket on {queue.where}, which the rehearsal's workers use"
