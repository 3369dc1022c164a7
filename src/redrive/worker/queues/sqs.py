"""Tickets in an SQS standard queue."""

import contextlib
import re
from typing import Any, Final
from urllib.parse import urlsplit

import boto3
from botocore.config import Config
from botocore.exceptions import BotoCoreError, ClientError

from redrive.domain.ports import TICKET, NotATicket
from redrive.errors import ConfigError
from redrive.process.threads import to_daemon_thread

_BATCH_SIZE: Final = 10
_DEPTH_ATTRIBUTE: Final = "ApproximateNumberOfMessages"
_VISIBILITY_S: Final = 1
"""Short, because the long poll of a worker that has exited can still receive a ticket."""


class SqsTickets:
    """Implements ``domain.ports.TicketQueue``. The URL names the queue, so ``queue`` is unused."""

    depth_lags = True

    def __init__(self, url: str, queue: str) -> None:
        parts = urlsplit(url)
        region = re.search(r"\bsqs(?:-fips)?\.([a-z]+(?:-[a-z]+)+-\d+)\.", parts.netloc)
        self._url = url
        try:
            self._client: Any = boto3.Session().client(
                "sqs",
                endpoint_url=f"{parts.scheme}://{parts.netloc}",
                region_name=region[1] if region else None,
                config=Config(connect_timeout=5, read_timeout=25, retries={"total_max_attempts": 1}),
            )
        except BotoCoreError as exc:
            hint = "check AWS_DEFAULT_REGION, AWS_PROFILE and the AWS credentials"
            raise ConfigError(f"mechanism {url}: {exc}", param="mechanism", hint=hint) from None

    async def send(self, count: int) -> None:
        """Send ``count`` wake-up messages (tickets) for idle workers, in batches."""
        entries = [{"Id": str(number), "MessageBody": TICKET} for number in range(count)]
        for start in range(0, count, _BATCH_SIZE):
            response = await self._call("send_message_batch", Entries=entries[start : start + _BATCH_SIZE])
            if failed := response.get("Failed"):
                raise ConnectionError(f"SQS rejected a ticket with {failed[0]['Code']}")

    async def take(self, timeout_s: int) -> bool:
        """Receive and delete one wake-up message (ticket), and return whether there was one."""
        # A poll without a wait samples only some servers, and would miss a ticket that an abandoned poll has hidden.
        wait_s = timeout_s or _VISIBILITY_S + 1
        response = await self._call("receive_message", WaitTimeSeconds=wait_s, VisibilityTimeout=_VISIBILITY_S)
        if not response.get("Messages"):
            return False
        if response["Messages"][0]["Body"] != TICKET:
            raise NotATicket
        with contextlib.suppress(ClientError):  # after a stale receipt, the ticket only causes one more claim
            await self._call("delete_message", ReceiptHandle=response["Messages"][0]["ReceiptHandle"])
        return True

    async def depth(self) -> int:
        response = await self._call("get_queue_attributes", AttributeNames=[_DEPTH_ATTRIBUTE])
        return int(response["Attributes"][_DEPTH_ATTRIBUTE])

    async def close(self) -> None:
        self._client.close()

    async def _call(self, operation: str, **arguments: Any) -> Any:
        return await to_daemon_thread(getattr(self._client, operation), QueueUrl=self._url, **arguments)
