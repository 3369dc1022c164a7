"""Imported messages on a ledger for which the test plays the worker and the broker."""

import json
from dataclasses import replace
from typing import Any

from tests.support.plans import AnySelection, start_replay_or_resend
from tests.support.reads_support import OK, LedgerHarness

from redrive import Redrive
from redrive.brokers.broker import ReceivedMessage
from redrive.brokers.dead_letters import formats
from redrive.brokers.dead_letters.source import DeadLetterSource
from redrive.brokers.dead_letters.store import store
from redrive.domain.identity import to_text
from redrive.domain.limits import Rate
from redrive.domain.message import QueueMessage, decode
from redrive.domain.message_copy import COPY_VERSION
from redrive.domain.outcome import Outcome
from redrive.domain.units import MINUTE, SECOND
from redrive.ledger.queries.criteria import DeadLetterFilter
from redrive.ledger.statements import sql
from redrive.operations.replays.pacing import Pacing
from redrive.operations.replays.preview import Selection

RABBIT = {"kind": "rabbitmq", "url": "amqp://127.0.0.1", "idempotent": True}
QUEUES = {
    "orders": {**RABBIT, "dead": "dlq"},
    "spare": {**RABBIT, "dead": "spare.dlq"},
    "small": {**RABBIT, "dead": "small.dlq", "max_message": 3},
    "unwatched": RABBIT,
    "cloud": {"kind": "sqs", "dead": "cloud-dlq"},
}
ROUTES = [(f"queue.{name}", version) for name in QUEUES for version in (1, COPY_VERSION)]
ORDERS = Selection(DeadLetterFilter(destination="orders"))
TO_SPARE = replace(ORDERS, to="spare")


class Queues:
    def __init__(self, harness: LedgerHarness, app: Redrive) -> None:
        self.harness, self.app = harness, app
        harness.change("UPDATE @worker SET routes = ?, version = ?", json.dumps(ROUTES), "9.0.0")
        row = ("orders", DeadLetterSource.of(app.queues, "orders").key, "orders", 1, MINUTE, 0)
        harness.ledger.transact_sync(lambda tx, now: tx.run(sql("foreign_queue_save"), (*row, now)))

    def fail(self, *bodies: bytes, queue: str = "orders", origin: str = "", **headers: Any) -> str:
        """Import messages from the dead-letter queue of ``queue``, and return the newest one's ID."""
        ledger, source = self.harness.ledger, DeadLetterSource.of(self.app.queues, queue)
        death = {"queue": origin or queue, "reason": "rejected", "routing-keys": ["order.paid"]}
        messages = [QueueMessage(body, {**headers, "x-death": [death]}, origin={}) for body in bodies]
        letters = [formats.read("rabbitmq", ReceivedMessage(item, None), source.topology()) for item in messages]
        ledger.transact_sync(lambda tx, now: store(tx, now, ledger, source, letters, "ops"))
        return self.app.operations.dead_letters().items[0].delivery

    def start(self, selection: AnySelection) -> str:
        pacing = Pacing(Rate.parse("1000/s"), 2)
        return start_replay_or_resend(self.app, selection, pacing, reason="fixed", attended=True).id

    def publish(self, replay: str | None = None, outcome: Outcome = OK) -> dict[str, QueueMessage]:
        """Advance a replay, and publish the waiting deliveries. Return their messages by delivery ID."""
        if replay:
            self.harness.pass_time(SECOND)
            self.app.releases._step(replay)
        leases = self.harness.reserve(100, routes=tuple(ROUTES))
        for lease in leases:
            self.harness.end(lease, outcome)
        return {to_text("dlv", lease.delivery_id): decode(lease.payload) for lease in leases}

    def outlast_watch(self, queue: str) -> None:
        self.harness.pass_time(MINUTE + SECOND)
        self.harness.ledger.transact_sync(lambda tx, now: tx.run(sql("foreign_queue_drained"), (queue, now)))
        self.harness.change("UPDATE @worker SET seen_at = ?", self.harness.clock())

    def open_dead_letters(self) -> dict[str, int]:
        return {group.destination: group.count for group in self.app.operations.dead_letter_counts()}
