"""The results that a Celery worker reports to the ledger."""

from __future__ import annotations

import uuid
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from types import CodeType
from typing import Any, NamedTuple


@dataclass(frozen=True, slots=True)
class FailedTask:
    """A Celery task that has failed for good, as the ``tenant`` function of :func:`capture` receives it.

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


class TaskRoute(NamedTuple):
    """The route of a replayed task: ``queue`` if it is known, otherwise the original exchange."""

    queue: str | None
    exchange: str | None
    routing_key: str | None


@dataclass(frozen=True, slots=True, repr=False)
class TaskFailure:
    """A task's final failure, as observed in the worker's main process.

    Attributes:
        name: The task's name.
        id: The task ID.
        headers: The headers of Celery's message protocol 2.
        properties: The message's AMQP properties.
        content_type: The content type with which the message was sent.
        body: The body, if it is JSON in message protocol 2.
        payload: For any other body, the args, kwargs and workflow that Celery decoded. None if it decoded nothing.
        route: The queue from which the task came.
        error: Name of the exception class.
        message: The exception's redacted message.
        traceback: The formatted traceback.
        code: The task's function, if it is known.
        package: The top-level package that defines the task.
        at: Time of the failure, in microseconds UTC.
        size: Approximate size in bytes.
        report_id: Identifies this failure, so that storing it again creates no second dead letter.
    """

    name: str
    id: str
    headers: Mapping[str, Any]
    properties: Mapping[str, Any]
    content_type: str | None
    body: bytes | None
    payload: Any
    route: TaskRoute
    error: str
    message: str | None
    traceback: str
    code: CodeType | None
    package: str
    at: int
    size: int
    report_id: str = field(default_factory=lambda: uuid.uuid4().hex)


class TaskSuccess(NamedTuple):
    """The success of a replayed task. ``delivery_id`` is that of the dead letter that was replayed."""

    name: str
    id: str
    delivery_id: bytes
    size: int = 0


TaskReport = TaskFailure | TaskSuccess
