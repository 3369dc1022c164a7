"""Observes the queues to which replays have returned messages, so that silence counts only while they are consumed."""

from collections import defaultdict
from collections.abc import Mapping, Sequence
from functools import partial

from redrive.brokers.broker import Broker, JobBroker, ObservableBroker, RoutingBroker
from redrive.brokers.dead_letters.job_results import JobResults
from redrive.brokers.dead_letters.source import DeadLetterSource
from redrive.brokers.settings import QueueSettings
from redrive.domain.watch import QueueActivity, StallReason, WatchClock
from redrive.ledger.base import Ledger
from redrive.ledger.statements import sql
from redrive.ledger.tables import foreign_letters, watches
from redrive.ledger.tables.watches import QueueStall, WatchedMessage
from redrive.ledger.tx import Tx


class ReplayWatch:
    """Watches the replayed messages of one configured queue. The ledger has its progress, so any worker can go on."""

    def __init__(self, ledger: Ledger, source: DeadLetterSource, queue: QueueSettings, broker: Broker) -> None:
        self._ledger, self._queue, self._broker = ledger, queue, broker
        self.jobs = JobResults(ledger, source, queue.name, broker) if isinstance(broker, JobBroker) else None
        self._routes: dict[int, str] = {}
        """The broker's queue of each watched message, by seq, so that each payload is read once."""
        self._may_have_stalls = True

    async def review(self, drained_at: int) -> list[int]:
        """Record an observation, and return the seqs of the messages that stayed silent for their watch period.

        ``drained_at`` is the start of a read that found no new failure.
        """
        name = self._queue.name
        messages = await self._ledger.read(partial(watches.list_messages, queue=name))
        if not messages and not self._may_have_stalls:
            return []
        if self.jobs is not None or not messages:
            await self._save(messages, await self.jobs.review(messages) if self.jobs else {}, {}, None)
            return []

        def read_state(tx: Tx) -> tuple[dict[int, str], int, dict[str, WatchClock]]:
            routes = self._find_routes(tx, messages)
            return routes, foreign_letters.queues(tx)[name].watch_us, watches.load_clocks(tx, name)

        self._routes, watch_us, previous = await self._ledger.read(read_state)
        is_captured = self._queue.kind == foreign_letters.CAPTURED
        # A read of an SQS queue can be falsely empty, and misses the messages that another reader has in flight.
        common_reason = None
        if self._queue.kind == "sqs" and (await self._broker.depth()).dead:
            drained_at, common_reason = 0, StallReason.HIDDEN_DEAD_LETTERS
        clocks = {}
        for route in set(self._routes.values()):
            activity = QueueActivity(ready=0, consumers=0)
            if route and isinstance(self._broker, ObservableBroker):
                activity = await self._broker.activity(route)
            clock = previous.get(route, WatchClock())
            clocks[route] = clock.advance(self._ledger.estimate(), activity, watch_us, drained_at)
        clock_of = {seq: clocks[route] for seq, route in self._routes.items()}
        reasons = {
            message.seq: clock_of[message.seq].stall_of(message.published_at) or common_reason for message in messages
        }
        settled_at = min(clock.watched_until for clock in clocks.values()) + watch_us
        await self._save(messages, reasons, clocks, None if is_captured else settled_at)
        return [message.seq for message in messages if message.published_at <= clock_of[message.seq].watched_until]

    def _find_routes(self, tx: Tx, messages: Sequence[WatchedMessage]) -> dict[int, str]:
        """Return the broker's queue of each message, by seq, or '' if it is unknown. Only new messages are read."""
        new_seqs = [message.seq for message in messages if message.seq not in self._routes]
        known_routes = self._routes | self._read_routes(tx, new_seqs)
        return {message.seq: known_routes.get(message.seq, "") for message in messages}

    def _read_routes(self, tx: Tx, seqs: Sequence[int]) -> dict[int, str]:
        if isinstance(self._broker, RoutingBroker):
            return {seq: self._broker.queue_of(content) for seq, content in foreign_letters.read_messages(tx, seqs)}
        return {seq: letter.origin or self._queue.queue for seq, letter in foreign_letters.find(tx, seqs).items()}

    async def _save(
        self,
        messages: Sequence[WatchedMessage],
        reasons: Mapping[int, StallReason | None],
        clocks: Mapping[str, WatchClock],
        settled_at: int | None,
    ) -> None:
        """Store the observation. Silent messages published a watch period before ``settled_at`` count as delivered."""
        name = self._queue.name
        publish_times = defaultdict[tuple[str, str, int, str], list[int]](list)
        for message in messages:
            if reason := reasons.get(message.seq):
                route = self._routes.get(message.seq, self._queue.queue)
                publish_times[route, reason, message.replay, message.tenant].append(message.published_at)
        stalls = [QueueStall(name, *key, size=len(times), since_at=min(times)) for key, times in publish_times.items()]

        def operation(tx: Tx, now: int) -> None:
            watches.save(tx, now, name, clocks, stalls)
            if settled_at is not None:
                tx.run(sql("foreign_queue_drained"), (name, settled_at))

        await self._ledger.transact(operation, "maintenance")
        self._may_have_stalls = bool(stalls)
