"""Amazon SQS standard and FIFO queues. boto3 runs in threads and finds credentials through its standard chain."""

import asyncio
import hashlib
import json
import math
import re
import threading
from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import Any, Final, NamedTuple
from urllib.parse import urlsplit

import boto3
from botocore import exceptions
from botocore.config import Config

from redrive.brokers.adapters.failures import INVALID, BrokerErrorFactory
from redrive.brokers.broker import (
    BATCH_BYTES,
    Broker,
    BrokerError,
    OutgoingMessage,
    QueueDepth,
    QueueMissing,
    ReceivedMessage,
)
from redrive.brokers.limits import SQS_ATTRIBUTES, SQS_BYTES, max_bytes, sqs_attribute, sqs_size
from redrive.brokers.settings import SQS_REGION, QueueSettings
from redrive.domain.message import CHECK_HEADER, ORIGIN_HEADER, QueueMessage, TypedHeader, encode, id_headers
from redrive.domain.outcome import DELIVERED, Category, Outcome
from redrive.domain.watch import QueueActivity
from redrive.process.dry_run import current_dry_run
from redrive.process.threads import DaemonExecutor

_MAX_BATCH_SIZE: Final = 10
_THREADS: Final = 10
_MAX_WAIT_S: Final = 20
_MAX_RECEIVES: Final = 5
_DEAD_RETENTION_S: Final = 14 * 86_400
_TRACE_HEADER: Final = "AWSTraceHeader"
_INVALID_CODES: Final = re.compile("InvalidMessageContents|InvalidParameterValue|MissingParameter|BatchRequestTooLong")
_AUTH_ERROR_CODES: Final = re.compile("AccessDenied|Token|Signature|Credential|InvalidSecurity|UnrecognizedClient|SSO")


class _BatchEntry(NamedTuple):
    fields: dict[str, Any]
    size: int


class SqsAdapter(Broker):
    """Implements :class:`~redrive.brokers.broker.Broker`."""

    def __init__(self, settings: QueueSettings) -> None:
        self._settings = settings
        self._failures = BrokerErrorFactory(settings.name)
        self._address = urlsplit(settings.resolve_url())
        self._threads = DaemonExecutor(_THREADS, "redrive-sqs")
        self._client_lock = threading.Lock()
        self._session: Any = None
        self._clients: dict[bool, Any] = {}
        """boto3 clients, by whether they are for long polling, which needs a longer read timeout."""
        self._urls: dict[str, str] = {}

    async def publish(self, batch: Sequence[OutgoingMessage]) -> list[Outcome]:
        queue = self._settings.queue
        entries = [
            self._build_entry(
                self._with_labels(message, id_headers(queue, id_text, sender, message)),
                f"{id_text}-{generation}",
                sender,
            )
            for message, id_text, generation, sender in batch
        ]
        return await self._send(queue, entries)

    def _with_labels(self, message: QueueMessage, labels: dict[str, str]) -> QueueMessage:
        """Return a copy of the message with these attributes set, as far as SQS's count and size limits leave room.

        An existing origin attribute, which names the queue that the message once failed in, is dropped.
        """
        headers = {key: header for key, header in message.headers.items() if key != ORIGIN_HEADER} | labels
        for name in (CHECK_HEADER, *labels):  # the least important first
            if len(headers) > SQS_ATTRIBUTES or sqs_size(message.body, headers) > max_bytes(self._settings):
                headers.pop(name, None)
        return QueueMessage(message.body, headers, message.group, origin=message.origin)

    def _build_entry(self, message: QueueMessage, deduplication_id: str, sender: str = "") -> _BatchEntry:
        attributes = {}
        for name, header in message.headers.items():
            kind, value = sqs_attribute(header)
            attributes[name] = {"DataType": kind, "BinaryValue" if isinstance(value, bytes) else "StringValue": value}
        fields: dict[str, Any] = {"MessageBody": message.body.decode(), "MessageAttributes": attributes}
        if self._settings.is_fifo:
            # Another ledger derives the same delivery ID from the same key, for what may be a different message.
            # The checksum is left out, so that a retry of a message first sent without one has the same value.
            headers = {name: value for name, value in message.headers.items() if name != CHECK_HEADER}
            content = encode(replace(message, headers=headers))
            fields["MessageDeduplicationId"] = hashlib.sha256(
                (sender + deduplication_id).encode() + content
            ).hexdigest()
            fields["MessageGroupId"] = deduplication_id
        if message.group is not None:
            fields["MessageGroupId"] = message.group
        if trace := (message.origin or {}).get("trace_header"):
            fields["MessageSystemAttributes"] = {_TRACE_HEADER: {"DataType": "String", "StringValue": trace}}
        return _BatchEntry(fields, sqs_size(message.body, message.headers))

    async def _send(self, queue: str, entries: Sequence[_BatchEntry]) -> list[Outcome]:
        try:
            url = await self._url(queue)
        except BrokerError as error:
            return [self._failures.outcome(error)] * len(entries)
        results = await asyncio.gather(*(self._send_batch(url, batch) for batch in _split_batches(entries)))
        return [outcome for outcomes in results for outcome in outcomes]

    async def _send_batch(self, url: str, batch: Sequence[_BatchEntry]) -> list[Outcome]:
        entries = [{"Id": str(index), **entry.fields} for index, entry in enumerate(batch)]
        try:
            response = await self._call("send_message_batch", QueueUrl=url, Entries=entries)
        except BrokerError as error:
            if error.category is Category.PAYLOAD_INVALID and len(batch) > 1:
                # SQS refused the whole request, so send the messages separately to find the invalid one.
                return [(await self._send_batch(url, [entry]))[0] for entry in batch]
            return [self._error_outcome(error)] * len(batch)
        outcomes = {item["Id"]: DELIVERED for item in response.get("Successful", ())}
        for item in response.get("Failed", ()):
            outcomes[item["Id"]] = self._error_outcome(
                self._to_broker_error(item["Code"], 400 if item["SenderFault"] else 500, url)
            )
        return [
            outcomes.get(entry["Id"]) or self._error_outcome(self._to_broker_error("NoResult", 500, url))
            for entry in entries
        ]

    def _error_outcome(self, error: BrokerError) -> Outcome:
        """Log a failed send and return its outcome. The request may have reached SQS (``written``)."""
        outcome = self._failures.outcome(error, written=True)
        return INVALID if error.category is Category.PAYLOAD_INVALID else outcome

    async def receive(self, limit: int, wait_s: float, *, dead: bool = False) -> list[ReceivedMessage]:
        url = await self._url(self._settings.dead_queue if dead else self._settings.queue)
        batch: dict[str, ReceivedMessage] = {}
        # Only a long poll asks every SQS server.
        long_poll_s = min(max(math.ceil(wait_s), 1), _MAX_WAIT_S)
        while len(batch) < limit and sum(len(item.message.body) for item in batch.values()) < BATCH_BYTES:
            previous_count = len(batch)
            try:
                response = await self._call(
                    "receive_message",
                    QueueUrl=url,
                    MaxNumberOfMessages=min(_MAX_BATCH_SIZE, limit - previous_count),
                    WaitTimeSeconds=0 if batch else long_poll_s,
                    MessageAttributeNames=["All"],
                    MessageSystemAttributeNames=["All"],
                )
            except BrokerError:
                if batch:
                    break
                raise
            batch.update(
                (raw_message["MessageId"], self._received(raw_message, url, dead))
                for raw_message in response.get("Messages", ())
            )
            if len(batch) < previous_count + _MAX_BATCH_SIZE:
                break
        return list(batch.values())

    def _received(self, raw_message: dict[str, Any], url: str, dead: bool) -> ReceivedMessage:
        system_attributes, headers = raw_message.get("Attributes", {}), {}
        for name, attribute in raw_message.get("MessageAttributes", {}).items():
            kind = attribute["DataType"]
            value = attribute["BinaryValue" if kind.startswith("Binary") else "StringValue"]
            headers[name] = value if kind in ("String", "Binary") else TypedHeader(kind, value)
        origin = {"queue": system_attributes.get("DeadLetterQueueSourceArn", "").rpartition(":")[2]}
        if trace := system_attributes.get(_TRACE_HEADER):
            origin["trace_header"] = trace
        message = QueueMessage(
            raw_message["Body"].encode(),
            headers,
            system_attributes.get("MessageGroupId"),
            origin=origin if dead else None,
        )
        redelivered = int(system_attributes.get("ApproximateReceiveCount", 1)) > 1
        return ReceivedMessage(
            message, raw_message["MessageId"], redelivered, (url, raw_message["ReceiptHandle"]), system_attributes
        )

    async def ack(self, batch: Sequence[ReceivedMessage]) -> None:
        for url in {item.receipt[0] for item in batch}:
            handles = [_BatchEntry({"ReceiptHandle": item.receipt[1]}, 0) for item in batch if item.receipt[0] == url]
            await asyncio.gather(*(self._delete(url, part) for part in _split_batches(handles)))

    async def _delete(self, url: str, batch: Sequence[_BatchEntry]) -> None:
        entries = [{"Id": str(index), **entry.fields} for index, entry in enumerate(batch)]
        try:
            response = await self._call("delete_message_batch", QueueUrl=url, Entries=entries)
        except BrokerError as error:
            self._failures.log(error)
        else:
            for item in response.get("Failed", ()):
                self._failures.log(self._to_broker_error(item["Code"], 400, url))

    async def reject(self, batch: Sequence[ReceivedMessage]) -> None:
        if batch:
            queue = self._settings.queue
            copies = []
            for item in batch:
                message = replace(item.message, origin={"trace_header": item.attributes.get(_TRACE_HEADER)})
                copies.append(self._build_entry(self._with_labels(message, {ORIGIN_HEADER: queue}), str(item.id)))
            outcomes = await self._send(self._settings.dead_queue, copies)
            await self.ack([item for item, outcome in zip(batch, outcomes, strict=True) if outcome == DELIVERED])

    async def depth(self) -> QueueDepth:
        """Count the visible messages, and all dead letters, including those in flight or delayed."""
        ready = (await self.activity(self._settings.queue)).ready
        return QueueDepth(ready, sum(await self.activity(self._settings.dead)) if self._settings.dead else None)

    async def activity(self, queue: str) -> QueueActivity:
        attributes = await self._get_attributes(queue)
        return QueueActivity(
            ready=int(attributes["ApproximateNumberOfMessages"]),
            consumers=int(attributes.get("ApproximateNumberOfMessagesNotVisible", 0)),
            delayed=int(attributes.get("ApproximateNumberOfMessagesDelayed", 0)),
        )

    async def retry_window_s(self) -> float | None:
        """Return the seconds that SQS takes to dead-letter a failing message, or None if it never does."""
        attributes = await self._get_attributes(self._settings.queue)
        if not (policy := attributes.get("RedrivePolicy")):
            return None
        return float(attributes["VisibilityTimeout"]) * (int(json.loads(policy)["maxReceiveCount"]) + 1)

    async def dead_letter_sources(self) -> list[str]:
        url = await self._url(self._settings.dead_queue)
        try:
            response = await self._call("list_dead_letter_source_queues", QueueUrl=url)
        except BrokerError as error:
            if error.category in (Category.CREDENTIAL_REFUSED, Category.REJECTED):  # the permission is optional
                return []
            raise
        return [source.rpartition("/")[2] for source in response.get("queueUrls", ())]

    async def setup(self) -> list[str]:
        queue, dead = self._settings.queue, self._settings.dead
        if dead is None:
            return await self._create_if_missing(queue)
        created = await self._create_if_missing(dead, MessageRetentionPeriod=str(_DEAD_RETENTION_S))
        if current_dry_run() is not None:  # the dead-letter queue may have no ARN yet
            return created + await self._create_if_missing(queue)
        policy = {
            "deadLetterTargetArn": (await self._get_attributes(dead))["QueueArn"],
            "maxReceiveCount": _MAX_RECEIVES,
        }
        return created + await self._create_if_missing(queue, RedrivePolicy=json.dumps(policy))

    async def _create_if_missing(self, queue: str, **attributes: str) -> list[str]:
        try:
            await self._get_attributes(queue)
        except QueueMissing:
            if current_dry_run() is None:
                fifo = {"FifoQueue": "true"} if self._settings.is_fifo else {}
                response = await self._call("create_queue", QueueName=queue, Attributes=attributes | fifo)
                self._urls[queue] = response["QueueUrl"]
            return [f"queue {queue}"]
        return []

    async def close(self) -> None:
        self._threads.shutdown(wait=False)
        self._threads = DaemonExecutor(_THREADS, "redrive-sqs")
        while self._clients:
            self._clients.popitem()[1].close()

    async def _get_attributes(self, queue: str) -> Any:
        response = await self._call("get_queue_attributes", QueueUrl=await self._url(queue), AttributeNames=["All"])
        return response["Attributes"]

    async def _url(self, queue: str) -> str:
        if queue not in self._urls:
            address = next(map(urlsplit, self._settings.sqs_addresses), self._address)
            account = address.path.strip("/").partition("/")[0]
            owner = {"QueueOwnerAWSAccountId": account} if account else {}
            self._urls[queue] = (await self._call("get_queue_url", QueueName=queue, **owner))["QueueUrl"]
        return self._urls[queue]

    async def _call(self, operation: str, **arguments: Any) -> Any:
        def call() -> Any:
            return getattr(self._get_client(polling=operation == "receive_message"), operation)(**arguments)

        try:
            return await asyncio.get_running_loop().run_in_executor(self._threads, call)
        except BrokerError:
            raise
        except exceptions.ClientError as error:
            code, status = error.response["Error"].get("Code"), error.response["ResponseMetadata"]["HTTPStatusCode"]
            raise self._to_broker_error(
                str(code), status, arguments.get("QueueName") or arguments["QueueUrl"]
            ) from None
        except Exception as error:  # credential providers and response parsers have no common base class
            raise self._failures.error(_classify_error(error), type(error).__name__) from None

    def _get_client(self, *, polling: bool) -> Any:
        settings, address = self._settings, self._address
        with self._client_lock:
            if polling not in self._clients:
                region_match = SQS_REGION.search(address.netloc)
                session = self._session or boto3.Session(
                    region_name=settings.region or (region_match and region_match[1])
                )
                if not session.region_name:
                    hint = "set region in the queue's table, or AWS_DEFAULT_REGION"
                    raise BrokerError(f"queue {settings.name}: no AWS region is configured", hint=hint)
                if session.get_credentials() is None:  # a client created now would never look for them again
                    raise exceptions.NoCredentialsError
                config = Config(
                    retries={"total_max_attempts": 1},  # hidden retries would hide duplicates
                    connect_timeout=settings.timeout,
                    read_timeout=settings.timeout + (_MAX_WAIT_S if polling else 0),
                    max_pool_connections=_THREADS,
                )
                url = f"{address.scheme}://{address.netloc}" if address.netloc else None
                self._clients[polling] = session.client("sqs", endpoint_url=url, verify=settings.ca_file, config=config)
                self._session = session
            return self._clients[polling]

    def _to_broker_error(self, code: str, status: int, queue: str) -> BrokerError:
        name = self._settings.name
        if code.endswith(("NonExistentQueue", "QueueDoesNotExist")):
            return QueueMissing(f"queue {name}: {queue.rpartition('/')[2]} does not exist on SQS", name)
        if _INVALID_CODES.search(code):
            return BrokerError(f"queue {name}: SQS refused an invalid request ({code})", Category.PAYLOAD_INVALID)
        if "Throttl" in code or status == 429:
            return self._failures.error(Category.HTTP_429, code)
        if _AUTH_ERROR_CODES.search(code) or status in (401, 403):
            return self._failures.error(Category.CREDENTIAL_REFUSED, code)
        return self._failures.error(Category.HTTP_5XX if status >= 500 else Category.REJECTED, code)


def _classify_error(error: Exception) -> Category:
    if isinstance(error, exceptions.SSLError):  # also raised while reading a response
        handshake = re.search("CERTIFICATE|WRONG_VERSION|HANDSHAKE|hostname", str(error))
        return Category.TLS if handshake else Category.CONNECTION_LOST
    if isinstance(error, exceptions.ConnectionError):
        return Category.CONNECT
    if isinstance(error, exceptions.ProfileNotFound) or _AUTH_ERROR_CODES.search(type(error).__name__):
        return Category.CREDENTIAL_REFUSED
    return Category.TIMEOUT_SENT if isinstance(error, exceptions.ReadTimeoutError) else Category.CONNECTION_LOST


def _split_batches(entries: Sequence[_BatchEntry]) -> Iterator[list[_BatchEntry]]:
    """Split entries into requests within SQS's limits on count and total size."""
    batch: list[_BatchEntry] = []
    for entry in entries:
        if batch and (len(batch) == _MAX_BATCH_SIZE or sum(item.size for item in batch) + entry.size > SQS_BYTES):
            yield batch
            batch = []
        batch.append(entry)
    if batch:
        yield batch
