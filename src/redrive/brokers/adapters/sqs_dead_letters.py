"""Reading an SQS dead-letter queue. Unlike a publisher, the reader retries server errors and reports failed deletes."""

import asyncio
import random
import shlex
from collections.abc import Sequence
from itertools import batched
from typing import Any, Final

from redrive.brokers.adapters.sqs import SqsAdapter
from redrive.brokers.broker import BrokerError, DeadLettersClaimed, ReceivedMessage
from redrive.domain.outcome import Category
from redrive.errors import Conflict

RETRY_DELAYS_S: Final = (0.2, 0.5, 1.0, 2.0, 4.0)
PEEK_VISIBILITY_S: Final = 30
"""Longest time for which a peek hides a message, even if the process is killed."""
_BATCH_SIZE: Final = 10
_OWNER_TAG: Final = "redrive-ledger"
_TRANSIENT: Final = (Category.HTTP_5XX, Category.HTTP_429)


class SqsDeadLetterReader(SqsAdapter):
    """Implements :class:`~redrive.brokers.dead_letters.readers.DestructiveReader`. It must not be used to publish."""

    _is_peeking = False

    async def _call(self, operation: str, **arguments: Any) -> Any:
        """Call SQS, retrying internal errors and throttling. Every request of a reader is safe to repeat."""
        if operation == "receive_message" and self._is_peeking:
            arguments["VisibilityTimeout"] = PEEK_VISIBILITY_S
        for delay_s in RETRY_DELAYS_S:
            try:
                return await super()._call(operation, **arguments)
            except BrokerError as error:
                if error.category not in _TRANSIENT:
                    raise
            await asyncio.sleep(delay_s * random.uniform(0.5, 1.0))  # noqa: S311
        return await super()._call(operation, **arguments)

    async def receive(self, limit: int, wait_s: float, *, dead: bool = False) -> list[ReceivedMessage]:
        """Receive messages. The shortest poll can be falsely empty, so it is repeated once."""
        batch = await super().receive(limit, wait_s, dead=dead)
        return batch if batch or wait_s else await super().receive(limit, wait_s, dead=dead)

    async def ack(self, batch: Sequence[ReceivedMessage]) -> None:
        """Delete imported messages. Raises :class:`BrokerError` if any stays in the dead-letter queue."""
        try:
            await self._apply_to("delete_message_batch", batch)
        except BrokerError as error:
            remedy = "allow sqs:DeleteMessage, then" if error.category is Category.CREDENTIAL_REFUSED else "to finish,"
            raise BrokerError(
                f"{error.message}; the imported messages were not deleted from {self._settings.dead}",
                error.category,
                hint=f"{remedy} run redrive dead import {self._settings.name} again, which stores no duplicates",
            ) from None

    async def check_owner(self, ledger_id: str, *, claim: bool) -> bool:
        """The claim is a tag on the queue."""
        url = await self._url(self._settings.dead_queue)
        try:
            owner = (await self._call("list_queue_tags", QueueUrl=url)).get("Tags", {}).get(_OWNER_TAG)
            if owner is None and claim:
                await self._call("tag_queue", QueueUrl=url, Tags={_OWNER_TAG: ledger_id})
        except BrokerError as error:
            if error.category in (Category.CREDENTIAL_REFUSED, Category.REJECTED):
                return False
            raise
        if owner not in (None, ledger_id):
            release = f"run: aws sqs untag-queue --queue-url {shlex.quote(url)} --tag-keys {_OWNER_TAG}"
            raise DeadLettersClaimed(self._settings.name, self._settings.dead_queue, release)
        return True

    async def check_peek(self) -> None:
        """Refuse a dead-letter queue with a redrive policy, and make later receives hide messages only briefly."""
        name = self._settings.name
        if (await self._get_attributes(self._settings.dead_queue)).get("RedrivePolicy"):
            raise Conflict(
                f"cannot peek at {self._settings.dead}: it has its own redrive policy, and each read counts towards "
                "maxReceiveCount, after which SQS moves the message away",
                param="queue",
                hint=f"import a few messages instead: redrive dead import {name} --limit 10",
            )
        self._is_peeking = True

    async def put_back(self, batch: Sequence[ReceivedMessage]) -> None:
        """Make messages visible at once. If SQS refuses, log that they reappear after :data:`PEEK_VISIBILITY_S`."""
        try:
            await self._apply_to("change_message_visibility_batch", batch, VisibilityTimeout=0)
        except BrokerError as error:
            message = f"{error.message}; the messages stay hidden for up to {PEEK_VISIBILITY_S} seconds"
            self._failures.log(BrokerError(message, error.category, hint="allow sqs:ChangeMessageVisibility"))

    async def _apply_to(self, operation: str, batch: Sequence[ReceivedMessage], **fields: Any) -> None:
        parts = batched(batch, _BATCH_SIZE)
        requests = (self._apply_to_part(operation, part, fields) for part in parts)
        for result in await asyncio.gather(*requests, return_exceptions=True):
            if result is not None:
                raise result

    async def _apply_to_part(self, operation: str, part: Sequence[ReceivedMessage], fields: dict[str, Any]) -> None:
        """Send one batch request, and repeat it for the entries that fail with a server error."""
        url = part[0].receipt[0]
        entries = [{"Id": str(index), "ReceiptHandle": item.receipt[1], **fields} for index, item in enumerate(part)]
        for delay_s in (*RETRY_DELAYS_S, None):
            response = await self._call(operation, QueueUrl=url, Entries=entries)
            errors = {
                entry["Id"]: self._to_broker_error(entry["Code"], 400 if entry["SenderFault"] else 500, url)
                for entry in response.get("Failed", ())
                if entry["Code"] != "ReceiptHandleIsInvalid"  # the message was received again in the meantime
            }
            if not errors:
                return
            for error in errors.values():
                if delay_s is None or error.category not in _TRANSIENT:
                    raise error
            entries = [entry for entry in entries if entry["Id"] in errors]
            await asyncio.sleep(delay_s or 0)
