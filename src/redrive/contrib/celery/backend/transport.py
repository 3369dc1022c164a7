"""The kombu transport through which Celery sends. It receives each message after routing, signals and serialization."""

import json
import time
from datetime import date
from typing import Any, Final
from uuid import UUID

from kombu import compression
from kombu.transport import virtual

from redrive.contrib.celery.backend.attempt import RUNNING_ATTEMPT
from redrive.contrib.celery.backend.bridge import CeleryBridge
from redrive.contrib.celery.backend.outages import as_broker_outage
from redrive.contrib.celery.backend.sending import check_body_size, send_task
from redrive.domain.celery_message import JSON
from redrive.errors import ConfigError

_PROPERTY: Final = str | int | float | list | dict | date | UUID | None


class LedgerChannel(virtual.Channel):  # type: ignore[misc]
    """Turns a message into a job's payload, in the sender's thread."""

    @as_broker_outage()
    def basic_publish(self, message: dict[str, Any], exchange: str, routing_key: str, **_: Any) -> None:
        """Enqueue a task, or keep it until the attempt ends if it is the running task's retry."""
        bridge: CeleryBridge = self.connection.client.transport_options["bridge"]
        conf, headers = bridge.celery.conf, dict(message["headers"])
        if exchange == conf.event_exchange or (exchange or "").endswith(".pidbox"):
            return  # events and remote control have no receiver
        if "task" not in headers or message["content-type"] != JSON:
            raise ConfigError(
                "the ledger accepts only Celery tasks with the json serializer and task_protocol 2",
                hint="remove the serializer option, or open your own broker connection for other messages",
            )
        body = message["body"]
        if method := headers.pop("compression", None):
            body = compression.decompress(body, method)
        attempt = RUNNING_ATTEMPT.get()
        is_retry = attempt is not None and (headers["id"], headers["retries"]) == (attempt.task_id, attempt.retries + 1)
        if not is_retry:
            check_body_size(bridge, headers["task"], body)
        args, kwargs, workflow = json.loads(body)
        delivery_info = {"exchange": exchange, "routing_key": routing_key}
        # Unknown options of apply_async arrive here. RabbitMQ drops them, so they can be any object.
        properties = {name: value for name, value in message["properties"].items() if isinstance(value, _PROPERTY)}
        payload = {
            "args": args,
            "kwargs": kwargs,
            "workflow": {name: value for name, value in (workflow or {}).items() if value},
            "headers": headers,
            "properties": {**properties, "delivery_info": delivery_info},
            "sent_at": time.time_ns() // 1000,  # tells a reused task ID from a write that the ledger has retried
        }
        if attempt is not None and is_retry:
            attempt.retry_messages.append(payload)
        else:
            send_task(bridge, payload)


class LedgerTransport(virtual.Transport):  # type: ignore[misc]
    """A transport that only sends. Its ``bridge`` option is the :class:`CeleryBridge`."""

    Channel = LedgerChannel
    driver_type = driver_name = "redrive"
