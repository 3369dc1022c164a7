"""Redis and Valkey streams, read through a consumer group."""

import asyncio
import contextlib
import json
import logging
import re
import secrets
import shlex
import time
from collections.abc import Mapping, Sequence
from typing import Any, Final

from redis.exceptions import NoPermissionError, RedisError, ResponseError

from redrive.brokers.adapters.failures import BrokerErrorFactory
from redrive.brokers.adapters.redis_connection import create_client, persistence_hazards, translate, translate_errors
from redrive.brokers.adapters.redis_scripts import COUNT_TRIMMED, DELETE_CONSUMERS
from redrive.brokers.broker import (
    Broker,
    BrokerError,
    ClaimRefused,
    Hazard,
    OutgoingMessage,
    QueueDepth,
    ReceivedMessage,
    StartUndecided,
)
from redrive.brokers.limits import STREAM_BODY
from redrive.brokers.settings import QueueSettings
from redrive.domain.message import ORIGIN_HEADER, QueueMessage, id_headers
from redrive.domain.outcome import DELIVERED, Outcome
from redrive.process.dry_run import current_dry_run

_PRUNE_INTERVAL_S: Final = 60.0
"""Seconds between deletions of the consumers that crashed workers left in the group."""
_LEAVE_TIMEOUT_S: Final = 1.0
_TRIM_ADVICE: Final = "raise MAXLEN, or trim with MINID only up to the oldest entry that a group still needs"
_log = logging.getLogger("redrive.bridge")


class RedisStreamAdapter(Broker):
    """Implements :class:`~redrive.brokers.broker.StreamBroker`. Never deletes entries, which other groups may need."""

    def __init__(self, settings: QueueSettings) -> None:
        self._settings = settings
        self.ledger_id: str | None = None
        self._failures = BrokerErrorFactory(settings.name)
        self._client = create_client(settings)
        self._consumer = f"redrive-{secrets.token_hex(8)}"
        self._reclaim_from: dict[str, bytes] = {}
        """For each stream, the cursor of the scan for entries that a consumer left unacknowledged."""
        self._last_read: dict[str, bytes] = {}
        """For each stream, the ID of the newest entry read. A lost consumer group is recreated at this position."""
        self._prune_at: dict[str, float] = {}
        """For each stream whose group this consumer has joined, the monotonic time at which to delete idle ones."""

    async def publish(self, batch: Sequence[OutgoingMessage]) -> list[Outcome]:
        stream = self._settings.queue
        entries = [
            {**message.headers, STREAM_BODY: message.body, **id_headers(stream, delivery_id, sender, message)}
            for message, delivery_id, _, sender in batch
        ]
        return await self._add_entries(stream, entries)

    async def _add_entries(self, stream: str, entries: Sequence[Mapping[Any, Any]]) -> list[Outcome]:
        written = False
        try:
            with translate_errors(self._failures):
                await self._client.ping()  # a dead connection fails here, where the outcome is still certain
                pipeline = self._client.pipeline(transaction=False)
                for entry in entries:
                    fields = {name: value if isinstance(value, bytes) else str(value) for name, value in entry.items()}
                    pipeline.xadd(stream, fields)
                written = True
                replies = await pipeline.execute(raise_on_error=False)
        except BrokerError as error:
            return [self._failures.outcome(error, written=written)] * len(entries)
        return [
            self._failures.outcome(translate(self._failures, reply)) if isinstance(reply, Exception) else DELIVERED
            for reply in replies
        ]

    async def receive(self, limit: int, wait_s: float, *, dead: bool = False) -> list[ReceivedMessage]:
        stream = self._settings.dead_queue if dead else self._settings.queue
        with translate_errors(self._failures):
            try:
                return await self._read_entries(stream, limit, wait_s)
            except ResponseError as error:
                if "NOGROUP" not in str(error) and "no such key" not in str(error):
                    raise
            self._prune_at.pop(stream, None)  # claim the new group at once
            await self._create_group(stream)
            return await self._read_entries(stream, limit, wait_s)

    async def _read_entries(self, stream: str, limit: int, wait_s: float) -> list[ReceivedMessage]:
        """Take over entries that a consumer left unacknowledged, or else read new ones."""
        settings, start = self._settings, self._reclaim_from.get(stream, b"0-0")
        if settings.consume and time.monotonic() >= self._prune_at.get(stream, 0.0):
            await self._claim_group(stream)
        self._reclaim_from[stream], abandoned_entries, *deleted = await self._client.xautoclaim(
            stream, settings.group, self._consumer, int(settings.reclaim * 1000), start, limit
        )
        if deleted and deleted[0]:  # reported from Redis 7
            _log.error(
                "queue %s: %d entries were deleted from stream %s before a worker acknowledged them, and may be lost;"
                " %s",
                *(settings.name, len(deleted[0]), stream, _TRIM_ADVICE),
            )
        if time.monotonic() >= self._prune_at.get(stream, 0.0):
            self._prune_at[stream] = time.monotonic() + _PRUNE_INTERVAL_S
            await self._delete_consumers(stream, "")
        if batch := [_to_received(stream, entry_id, fields, True) for entry_id, fields in abandoned_entries if fields]:
            return batch
        block_ms = int(min(wait_s, settings.timeout / 2) * 1000) or None  # 0 would block forever
        if trimmed := await self._count_trimmed(stream, reset=True):
            _log.error("queue %s: %s; %s", settings.name, _describe_trimmed(stream, trimmed), _TRIM_ADVICE)
        reply = await self._client.xreadgroup(settings.group, self._consumer, {stream: ">"}, limit, block_ms)
        self._last_read.update((stream, entries[-1][0]) for _, entries in reply if entries)
        return [_to_received(stream, entry_id, fields, False) for _, entries in reply for entry_id, fields in entries]

    async def claim(self) -> None:
        with translate_errors(self._failures):
            await self._claim_group(self._settings.queue)

    async def _claim_group(self, stream: str) -> None:
        name, group = self._settings.name, self._settings.group
        try:
            await self._check_owners(stream, claim=True)
        except NoPermissionError as error:
            if not re.search("'(xinfo|xgroup)", str(error)):  # the user lacks access to the stream itself
                raise
            if not self._settings.exclusive_group:
                raise ClaimRefused(
                    f"queue {name}: the Redis user may not check whether group {group} of stream {stream} has another"
                    " reader, which would get some of the entries",
                    hint="permit XINFO and XGROUP; or, if no other handler, application or environment uses this group,"
                    f" set exclusive_group = true in [queues.{name}]",
                ) from None

    async def _check_owners(self, stream: str, *, claim: bool) -> None:
        """Refuse the group of another handler or ledger, in which each entry would reach only one of the two.

        A claim is a consumer that never reads, so it lasts exactly as long as the group.
        """
        name, group = self._settings.name, self._settings.group
        for kind, owner in (("handler", self._settings.consume), ("ledger", self.ledger_id)):
            if owner is None:
                continue
            prefix = f"redrive-{kind}:"
            owners = await self._list_claims(stream, prefix)
            if claim and not owners:
                await self._client.xgroup_createconsumer(stream, group, prefix + owner)
                if (owners := await self._list_claims(stream, prefix)) != {owner}:  # two claimed it at once
                    await self._client.xgroup_delconsumer(stream, group, prefix + owner)
            for other in owners - {owner}:
                raise ClaimRefused(
                    f"queue {name}: group {group} of stream {stream} belongs to the {kind} {other}, not {owner}",
                    hint=f"set another group in [queues.{name}]; if {owner} replaces {other}, stop the old workers and "
                    f"run in Redis: XGROUP DELCONSUMER {shlex.join([stream, group, prefix + other])}",
                )

    async def _list_claims(self, stream: str, prefix: str) -> set[str]:
        consumers = await self._client.xinfo_consumers(stream, self._settings.group)
        names = (consumer["name"].decode(errors="replace") for consumer in consumers)
        return {name.removeprefix(prefix) for name in names if name.startswith(prefix)}

    async def _count_trimmed(self, stream: str, *, reset: bool) -> int:
        """Count the entries that were deleted before the group read them. ``reset`` restarts the count."""
        return int(await self._run_script(COUNT_TRIMMED, stream, int(reset)) or 0)

    async def _delete_consumers(self, stream: str, name: str) -> None:
        """Delete the consumer ``name`` and redrive's idle consumers, except those with unacknowledged entries."""
        await self._run_script(DELETE_CONSUMERS, stream, name, int(self._settings.reclaim * 1000))

    async def _run_script(self, script: str, stream: str, *arguments: object) -> Any:
        """Run a script on redrive's group. Return None if it is refused, because consuming works without scripts."""
        try:
            return await self._client.eval(script, 1, stream, self._settings.group, *arguments)
        except ResponseError:
            return None

    async def ack(self, batch: Sequence[ReceivedMessage]) -> None:
        """Acknowledge messages, logging any failure. Each message's ``receipt`` is its (stream, entry fields)."""
        try:
            with translate_errors(self._failures):
                for stream in {item.receipt[0] for item in batch}:
                    ids = [item.id for item in batch if item.receipt[0] == stream]
                    await self._client.xack(stream, self._settings.group, *ids)
        except BrokerError as error:
            self._failures.log(error)

    async def reject(self, batch: Sequence[ReceivedMessage]) -> None:
        """Copy messages to the dead-letter stream, and acknowledge those that were copied.

        Each message's ``receipt`` is its (stream, entry fields).
        """
        if batch:
            origin = {ORIGIN_HEADER.encode(): self._settings.queue}
            outcomes = await self._add_entries(self._settings.dead_queue, [item.receipt[1] | origin for item in batch])
            await self.ack([item for item, outcome in zip(batch, outcomes, strict=True) if outcome == DELIVERED])

    async def depth(self) -> QueueDepth:
        """Count the entries unread by our group, or by the slowest one. Without a known lag, count all entries."""
        settings = self._settings
        with translate_errors(self._failures):
            length = await self._client.xlen(settings.queue)
            groups = await self._list_groups(settings.queue)
            dead_count = await self._client.xlen(settings.dead) if settings.dead else None
            if settings.consume and settings.group in groups:
                await self._check_owners(settings.queue, claim=False)
            elif settings.consume:
                await self._start_id(settings.queue, groups)  # raises if the group cannot be created
        counted_groups = [group for name, group in groups.items() if name == settings.group or not settings.consume]
        lags = [length if group.get("lag") is None else group["lag"] for group in counted_groups]
        return QueueDepth(min(max(lags, default=length), length), dead_count)

    async def hazards(self) -> list[Hazard]:
        hazards, stream = await persistence_hazards(self._client, self._failures), self._settings.queue
        with translate_errors(self._failures):
            if self._settings.consume and (trimmed := await self._count_trimmed(stream, reset=False)):
                hazards.append(Hazard(_describe_trimmed(stream, trimmed), _TRIM_ADVICE))
        return hazards

    async def setup(self, *, skip_entries: bool = False) -> list[str]:
        settings = self._settings
        with translate_errors(self._failures):
            await self._client.ping()
            if settings.consume:
                if await self._create_group(settings.queue, skip_entries=skip_entries):
                    return [f"consumer group {settings.group} on stream {settings.queue}"]
                await self._check_owners(settings.queue, claim=False)
        return []

    async def _create_group(self, stream: str, *, skip_entries: bool = False) -> bool:
        groups = await self._list_groups(stream)
        if self._settings.group in groups:
            return False
        start_id = b"$" if skip_entries else await self._start_id(stream, groups)
        if current_dry_run() is not None:
            return True
        try:
            await self._client.xgroup_create(stream, self._settings.group, start_id, mkstream=True)
        except ResponseError as error:
            if "BUSYGROUP" not in str(error):
                raise
            return False
        if stream not in self._last_read:  # entries that were trimmed before a new group's start are not lost to it
            await self._count_trimmed(stream, reset=True)
        return True

    async def _list_groups(self, stream: str) -> dict[str, Any]:
        groups = await self._client.xinfo_groups(stream) if await self._client.exists(stream) else []
        return {group["name"].decode(errors="replace"): group for group in groups}

    async def _start_id(self, stream: str, groups: Mapping[str, Any]) -> bytes:
        """Return the entry ID after which a new group reads. Raises :class:`StartUndecided` instead of guessing."""
        name, start = self._settings.name, self._settings.start
        readers = sorted(reader for reader, group in groups.items() if group["last-delivered-id"] != b"0-0")
        if start == "beginning" or (start is None and not readers):
            return b"0"
        if stream in self._last_read:  # the group was lost, and applying start again would skip the newest entries
            return self._last_read[stream]
        if start == "end":
            if not (length := await self._client.xlen(stream)):
                return b"0"
            command = shlex.join(["XGROUP", "CREATE", stream, self._settings.group, "$"])
            raise StartUndecided(  # the stream may have been deleted with its group, so these entries may be new
                f"queue {name}: the group is missing, and start would skip the entries of stream {stream} ({length:,})",
                f'to run them, use start = "beginning" or "group:NAME"; to skip them for a new handler, run: '
                f"redrive queue setup {name}; to skip them although it has had a group, run in Redis: {command}",
            )
        if start is None:
            raise StartUndecided(
                f"queue {name}: stream {stream} has already been read by group {', '.join(readers)},"
                f" so [queues.{name}] must set start",
                f'use start = "group:{readers[0]}" to continue from that group\'s position, "end" to run only new'
                ' entries, or "beginning" to run every entry again',
            )
        source_group = start.removeprefix("group:")
        if source_group not in groups:
            problem = f"queue {name}: start names the group {source_group}, which stream {stream} does not have"
            raise StartUndecided(problem, f"correct start; the stream's groups are: {', '.join(groups) or 'none'}")
        if pending := groups[source_group]["pending"]:
            raise StartUndecided(
                f"queue {name}: start would skip the unacknowledged entries of group {source_group} ({pending:,})",
                "let that group's consumers finish and stop, or resolve the entries with XPENDING and XACK",
            )
        return bytes(groups[source_group]["last-delivered-id"])

    async def close(self) -> None:
        joined_streams, self._prune_at = self._prune_at, {}
        with contextlib.suppress(RedisError, OSError):
            async with asyncio.timeout(_LEAVE_TIMEOUT_S):
                for stream in joined_streams:
                    await self._delete_consumers(stream, self._consumer)
        with contextlib.suppress(RedisError, OSError):
            await self._client.aclose()


def _describe_trimmed(stream: str, count: int) -> str:
    return f"{count:,} entries were trimmed or deleted from stream {stream} before redrive read them"


def _to_received(stream: str, entry_id: bytes, fields: dict[bytes, bytes], redelivered: bool) -> ReceivedMessage:
    """Convert an entry. Without a ``body`` field, the body is all fields as JSON, or empty if any is binary."""
    body = fields.get(STREAM_BODY.encode())
    headers = {
        _decode_if_text(name): _decode_if_text(value) for name, value in fields.items() if name != STREAM_BODY.encode()
    }
    if body is None:
        try:
            body = json.dumps(headers, ensure_ascii=False).encode()
        except TypeError:
            body = b""
    return ReceivedMessage(QueueMessage(body, headers), entry_id.decode(), redelivered, (stream, fields))


def _decode_if_text(value: bytes) -> Any:
    try:
        return value.decode()
    except UnicodeDecodeError:
        return value
