"""A rehearsal's worker process: the regular engine and webhook handler, restricted to rehearsal deliveries.

The process runs no ledger-wide maintenance, such as schedules, replays, retention or the reaper. It reads its settings
from stdin and stops when stdin closes, so it also stops if the rehearsal is killed.
"""

import asyncio
import contextlib
import json
import logging
import os
import random
import sys
from typing import Final, NamedTuple

from redrive.ledger.opening import open_ledger
from redrive.logs import JsonFormatter
from redrive.process.threads import to_daemon_thread
from redrive.rehearsal.names import ENVELOPE_VERSION, ROUTES
from redrive.rehearsal.receiver import address_policy
from redrive.runtime.runner import run_loop
from redrive.webhooks.catalog import DestinationCache
from redrive.webhooks.handler import WebhookHandler
from redrive.webhooks.sender.sender import Sender
from redrive.worker.engine import Worker
from redrive.worker.maintenance import Maintenance, MaintenanceTask
from redrive.worker.queues.broker import TicketBroker
from redrive.worker.queues.database import DatabaseMechanism
from redrive.worker.queues.relay import Relay
from redrive.worker.queues.tickets import TicketMechanism, subscribe
from redrive.worker.queues.url import DATABASE
from redrive.worker.settings import WorkerSettings
from redrive.worker.tally import INTERVAL_S as REPORT_S

DRAIN_S: Final = 2.0
_STEP_S: Final = 0.005


class WorkerLaunch(NamedTuple):
    """The settings of one worker process."""

    name: str
    ledger: str
    environment: str
    mechanism: str
    receiver_port: int
    lease_s: float


async def work(launch: WorkerLaunch) -> None:
    """Run a worker with one slot until stdin closes."""
    async with contextlib.AsyncExitStack() as stack:
        ledger = open_ledger(launch.ledger, launch.environment, None)
        stack.callback(ledger.close)
        sender = Sender()
        stack.push_async_callback(sender.close)
        jobs = []
        if launch.mechanism == DATABASE:
            mechanism = DatabaseMechanism(ledger, random.random)
            stack.callback(subscribe(ledger, mechanism.hint))
        else:
            broker = TicketBroker(launch.mechanism, launch.environment)
            stack.push_async_callback(broker.close)
            mechanism = tickets = TicketMechanism(ledger, broker, random.random, temporary=False)
            relay = Relay(ledger, broker, ROUTES, 1, tickets.hint)
            stack.callback(subscribe(ledger, relay.hint))
            jobs += [
                MaintenanceTask("taking tickets", _STEP_S, tickets.consume),
                MaintenanceTask("sending tickets", _STEP_S, relay.step),
            ]
        catalog = DestinationCache(ledger, address_policy(launch.receiver_port))
        handler = WebhookHandler(catalog, sender, {}, envelope_version=ENVELOPE_VERSION)
        worker = Worker(
            ledger,
            mechanism,
            {handler.name: handler},
            name=launch.name,
            settings=WorkerSettings(slots=1, lease_s=launch.lease_s, poll_s=0.5, drain_s=DRAIN_S),
            random=random.random,
            sync_extend=ledger.extend_sync,
        )
        jobs.append(MaintenanceTask("reporting statistics", REPORT_S, worker.report))
        stdin_closed = asyncio.create_task(to_daemon_thread(_wait_for_eof))
        stdin_closed.add_done_callback(lambda _: worker.stop())
        await worker.run(Maintenance(jobs, random.random))


def _wait_for_eof() -> None:
    os.read(sys.stdin.fileno(), 1)  # a buffered read would hold a lock that the interpreter needs to exit


def main() -> None:
    """Run the worker with debug logs in both formats, which the rehearsal searches for secrets."""
    json_lines = logging.StreamHandler()
    json_lines.setFormatter(JsonFormatter())
    logging.basicConfig(handlers=[logging.StreamHandler(), json_lines])
    logging.getLogger("redrive").setLevel(logging.DEBUG)
    run_loop(work(WorkerLaunch(*json.loads(sys.stdin.readline()))))


if __name__ == "__main__":
    main()
