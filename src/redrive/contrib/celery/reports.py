"""The results that a Celery worker reports to the ledger."""

import uuid
from collections.abc import Mapping, Sequence
from dataclasses import KW_ONLY, dataclass, field
from types import CodeType
from typing import Any, NamedTuple

from redrive.brokers.dead_letters.results import TaskCompletion


@dataclass(frozen=True, slots=True)
class TaskCall:
    """A call of a Celery task, as the ``tenant`` function of :func:`run_on` receives it.

    Attributes:
        name: The task's name.
        id: The task ID.
        args: The positional arguments.
        kwargs: The keyword arguments.
        headers: The message's headers, including custom ones.
    """

    name: str
    id: str
    args: Sequence[Any] = field(repr=False)
    kwargs: Mapping[str, Any] = field(repr=False)
    headers: Mapping[str, Any] = field(repr=False)


@dataclass(frozen=True, slots=True)
class FailedTask(TaskCall):
    """A :class:`TaskCall` that has failed for good, as the ``tenant`` function of :func:`capture` receives it."""


class TaskRoute(NamedTuple):
    """The route of a replayed task: ``queue`` if it is known, otherwise the original exchange."""

    queue: str | None
    exchange: str | None
    routing_key: str | None


@dataclass(frozen=True, slots=True, repr=False)
class TaskMessage:
    """A task's message, as it arrived in the worker's main process.

    Attributes:
        name: The task's name.
        id: The task ID.
        headers: The message's headers.
        properties: The message's AMQP properties.
        content_type: The content type with which the message was sent.
        body: The body, still serialized and compressed. None if the task has opted out of capture.
        payload: The args, kwargs and workflow that Celery decoded, if any. They are never stored.
        route: The queue from which the task came.
        content_encoding: The content encoding with which the message was sent.
        body_headers: The headers that message protocol 1 has in its body, such as ``expires``.
        is_redelivered: Whether the broker may have delivered the message before.
        received_at: Time of the message's arrival, in microseconds UTC.
    """

    name: str
    id: str
    headers: Mapping[str, Any]
    properties: Mapping[str, Any]
    content_type: str | None
    body: bytes | None
    payload: Any
    route: TaskRoute
    _: KW_ONLY
    content_encoding: str | None = "utf-8"
    body_headers: Mapping[str, Any] = field(default_factory=dict)
    is_redelivered: bool = False
    received_at: int | None = None


@dataclass(frozen=True, slots=True, repr=False)
class TaskFailure(TaskMessage):
    """A task's message and its final failure.

    Attributes:
        error: Name of the exception class.
        message: The exception's redacted message.
        traceback: The formatted traceback.
        code: The task's function, if it is known.
        package: The top-level package that defines the task.
        at: Time of the failure, in microseconds UTC.
        size: Approximate size in bytes.
        report_id: Identifies this failure, so that storing it again creates no second dead letter.
        redelivery_us: For a task with ``acks_late``, the time that the broker takes to deliver it again.
        stays_in_broker: Whether the broker gets no acknowledgement for such a task.
    """

    error: str
    message: str | None
    traceback: str
    code: CodeType | None
    package: str
    at: int
    size: int
    report_id: str = field(default_factory=lambda: uuid.uuid4().hex)
    redelivery_us: int | None = None
    stays_in_broker: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class TaskSuccess(TaskCompletion):
    """A task's success, as its worker reports it.

    Attributes:
        name: The task's name.
        size: Approximate size in bytes.
        message: The task's message, until ``tenant`` and ``fingerprint`` have been derived from it.
    """

    name: str
    size: int = 0
    message: TaskMessage | None = None


TaskReport = TaskFailure | TaskSuccess
