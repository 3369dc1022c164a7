"""Finds the origin of a broker's dead letter: the queue whose consumer failed it.

The result depends only on the message and the :class:`Topology`. Plans and workers therefore derive it again from the
stored message, and never rely on the conclusion that an importer reached.
"""

import json
import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, Final, NamedTuple

from redrive.domain.message import ORIGIN_HEADER, QueueMessage

RETURN_EXCHANGE: Final = "redrive.return."
"""Prefix of the RabbitMQ exchange through which a replay reaches one queue."""
_QUEUE_HEADERS: Final = (ORIGIN_HEADER, "NServiceBus.FailedQ", "x-original-queue")
_CONSUMER_FAILURES: Final = ("rejected", "delivery_limit")
_RETRY_WORD: Final = re.compile(
    r"(?:retry|retries|wait|delay|delayed|backoff|ttl|dlq|dlx|dead|deadletter|errors?|failed|parking|parkinglot)\d*"
)
_QUALIFIER: Final = re.compile(r"\d+(?:ms|s|sec|m|min|h)?|queue|letters?|lot|level|tier|fifo")


@dataclass(frozen=True, slots=True)
class Topology:
    """The known facts about a dead-letter queue. All names are the broker's.

    Attributes:
        queues: The configured queues that dead-letter to it.
        dead: Its own name, if known.
        shared: Whether it has ever been known to serve more than one queue, configured or not.
        default: The queue with ``default_origin = true``, if any.
        bindings: Routing key patterns by queue and exchange, for the queues that declare their bindings.
    """

    queues: Sequence[str]
    dead: str = ""
    shared: bool = False
    default: str | None = None
    bindings: Mapping[str, Mapping[str, Sequence[str]]] = field(default_factory=dict)

    def subscribers(self, exchange: str, routing_key: str) -> list[str]:
        """Return the queues that a message with this exchange and routing key may reach.

        A queue without declared bindings is never ruled out.
        """
        return [
            queue
            for queue in self.queues
            if queue not in self.bindings
            or any(_topic_matches(pattern, routing_key) for pattern in self.bindings[queue].get(exchange, ()))
        ]


class Origin(NamedTuple):
    """The queue in which a message failed, and the routing key with which the message arrived there."""

    queue: str
    """Empty if the origin is unknown."""
    routing_key: str
    doubt: str | None = None
    """Why the queue is unknown or only assumed. None if the message records it."""


class _Death(NamedTuple):
    queue: str
    reason: str | None
    routing_key: str | None = None


class _Route(NamedTuple):
    exchange: str | None
    routing_key: str


def locate_origin(message: QueueMessage, topology: Topology) -> Origin:
    """Infer from its headers the queue in which a dead-lettered message failed, and its routing key there.

    This serves RabbitMQ messages, and SQS messages for which SQS reported no source queue. ``deaths`` is RabbitMQ's
    dead-lettering history, and ``doubt`` explains an uncertain result.
    """
    deaths, route = _parse_x_death(message.headers), _spring_route(message.headers)
    named_queues = {*_republished_from(message, route), *_dead_lettered_from(deaths, topology)}
    queue, doubt = _choose_origin(named_queues, deaths, route, topology)
    keys = [death.routing_key for death in deaths if death.queue == queue] + ([route.routing_key] if route else [])
    return Origin(queue, next((key for key in keys if key is not None), queue), doubt)


def _choose_origin(
    named_queues: set[str], deaths: Sequence[_Death], route: _Route | None, topology: Topology
) -> tuple[str, str | None]:
    """Return the queue that a dead letter came from ("" if unknown), and why that is uncertain, if it is.

    ``named_queues`` are the queues that the message's headers name.
    """
    possible_queues = list(topology.queues)
    bound_queues: set[str] = set()
    if route and route.exchange and not route.exchange.startswith(RETURN_EXCHANGE):
        possible_queues = topology.subscribers(route.exchange, route.routing_key)
        bound_queues = {*possible_queues} & topology.bindings.keys() if len(possible_queues) == 1 else set()
    if len(candidates := named_queues | bound_queues) == 1:
        return (
            candidates.pop(),
            None if named_queues else "only its bindings match the message's exchange and routing key",
        )
    if candidates:
        if topology.default in candidates:
            return str(topology.default), "it has default_origin"
        return "", f"the headers point to different queues: {', '.join(sorted(candidates))}"

    # Any deaths are expiries or overflows in queues that are not configured, usually the delay before a retry.
    expired_in_queues = [death.queue for death in deaths if not _is_retry_queue(death.queue)]
    if (
        expired_in_queues
        and len(source_queues := [queue for queue in possible_queues if _is_retry_queue(expired_in_queues[0], queue)])
        == 1
    ):
        return source_queues[0], f"the message waited in its retry queue {expired_in_queues[0]}"
    if topology.default in possible_queues:
        return str(topology.default), "it has default_origin"
    if expired_in_queues:
        return "", f"the message expired or overflowed in {expired_in_queues[0]}, which is not configured"
    # A route or a common retry queue suggests other consumers, unless the dead-letter queue is named after this one.
    is_dedicated = len(topology.queues) == len(possible_queues) == 1 and not topology.shared
    if is_dedicated and (not (route or deaths) or _is_retry_queue(topology.dead, possible_queues[0])):
        return possible_queues[0], "no other queue is known to use the dead-letter queue"
    if route:
        return "", "the headers give only an exchange and routing key; set bindings or default_origin"
    return "", "the headers name no queue, and other queues may use the dead-letter queue; see default_origin"


def _parse_x_death(headers: Mapping[str, Any]) -> list[_Death]:
    """Read RabbitMQ's history, newest first. See https://www.rabbitmq.com/docs/dlx."""
    entries = headers.get("x-death")
    deaths = []
    for entry in entries if isinstance(entries, list) else ():
        if isinstance(entry, dict) and (queue := _header_text(entry.get("queue"))):
            keys = entry.get("routing-keys")
            key = _header_text(keys[0]) if keys and isinstance(keys, list) else None
            deaths.append(_Death(queue, _header_text(entry.get("reason")), key))
    for position in ("last", "first"):  # these can outlive x-death when a client republishes the message
        queue = _header_text(headers.get(f"x-{position}-death-queue"))
        if queue and all(death.queue != queue for death in deaths):
            deaths.append(_Death(queue, _header_text(headers.get(f"x-{position}-death-reason")) or "rejected"))
    return deaths


def _dead_lettered_from(deaths: Sequence[_Death], topology: Topology) -> Iterator[str]:
    """Yield the queue of the newest consumer failure, and any configured queue in which the message expired later."""
    for index, death in enumerate(deaths):
        is_configured = death.queue in topology.queues
        if death.reason in _CONSUMER_FAILURES:
            # The consumer of a retry or dead-letter queue only passes on another consumer's failure.
            earlier_queues = [older.queue for older in deaths[index + 1 :] if older.reason in _CONSUMER_FAILURES]
            is_relay = earlier_queues and any(_is_retry_queue(death.queue, queue) for queue in ("", *earlier_queues))
            if is_configured or not is_relay:
                yield death.queue
                return
        elif is_configured:
            yield death.queue


def _spring_route(headers: Mapping[str, Any]) -> _Route | None:
    """Read the route that Spring AMQP's ``RepublishMessageRecoverer`` and Spring Cloud Stream record."""
    exchange, key = _header_text(headers.get("x-original-exchange")), _header_text(headers.get("x-original-routingKey"))
    return None if exchange is None and key is None else _Route(exchange, key or "")


def _republished_from(message: QueueMessage, route: _Route | None) -> Iterator[str]:
    """Yield the queues that frameworks recorded when they moved the message to an error queue."""
    headers = message.headers
    names = [_header_text(headers.get(name)) for name in _QUEUE_HEADERS]
    names.append(
        (_header_text(headers.get("rbs2-source-queue")) or "").partition("@")[0]
    )  # Rebus: QUEUE or QUEUE@EXCHANGE
    # MassTransit: rabbitmq://HOST/VHOST/NAME or amazonsqs://REGION/NAME. The option queue overrides the name.
    path, _, options = (_header_text(headers.get("MT-Fault-InputAddress")) or "").partition("?")
    override = re.search("(?:^|&)queue=([^&]+)", options)
    names.append(override[1] if override else path.rpartition("/")[2])
    # NServiceBus on SQS keeps its headers as JSON, in one attribute or in an envelope around the body.
    names.append(_json_field(headers.get("NServiceBus.AmazonSQS.Headers"), "NServiceBus.FailedQ"))
    if b"NServiceBus.FailedQ" in message.body:
        names.append(_json_field(message.body, "Headers", "NServiceBus.FailedQ"))
    if route and route.exchange == "":  # the default exchange routes by queue name
        names.append(route.routing_key)
    elif route and route.exchange and route.exchange.startswith(RETURN_EXCHANGE):
        names.append(route.exchange.removeprefix(RETURN_EXCHANGE))
    return filter(None, names)


def _is_retry_queue(name: str, queue: str = "") -> bool:
    """Return whether ``name`` is ``queue`` plus words for retrying or dead-lettering, as in ``orders.retry.5s``.

    Without ``queue``, return whether it consists of such words alone, as in ``retry.5s``.
    """
    words, queue_words = _split_words(name), _split_words(queue)
    for start in range(len(words) - len(queue_words) + 1 if queue_words else 1):
        if words[start : start + len(queue_words)] == queue_words:
            prefix_words, suffix_words = words[:start], words[start + len(queue_words) :]
            # The first added word must not be a number, or orders.2.retry would belong to orders.
            if (added_words := prefix_words + suffix_words) and _RETRY_WORD.fullmatch(added_words[0]):
                return all(_RETRY_WORD.fullmatch(word) or _QUALIFIER.fullmatch(word) for word in added_words)
    return False


def _split_words(name: str) -> list[str]:
    return re.findall(r"[^\W_]+", name.lower())


def _topic_matches(pattern: str, routing_key: str) -> bool:
    """Match as a topic exchange does: ``*`` is one word, and ``#`` is any number of words."""
    words = routing_key.split(".") if routing_key else []
    positions = {0}
    for part in pattern.split(".") if pattern else ():
        if part == "#":
            positions = set(range(min(positions, default=len(words) + 1), len(words) + 1))
        else:
            positions = {index + 1 for index in positions if index < len(words) and part in ("*", words[index])}
    return len(words) in positions


def _json_field(document: Any, *path: str) -> str | None:
    if not document:
        return None
    try:
        value = json.loads(document)
        for name in path:
            value = value[name]
    except ValueError, TypeError, KeyError, RecursionError:
        return None
    return _header_text(value)


def _header_text(value: Any) -> str | None:
    """Return a header's value as text that can be stored, or None if it has another type."""
    if isinstance(value, bytes):
        return value.decode(errors="replace")
    return value.encode(errors="replace").decode() if isinstance(value, str) else None
