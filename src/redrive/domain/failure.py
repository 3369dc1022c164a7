"""The failure that an ``on_failure`` callback receives."""

from dataclasses import dataclass, field
from typing import Any


@dataclass(frozen=True, slots=True, kw_only=True)
class Failure:
    """The failure that an ``on_failure`` callback handles.

    Attributes:
        delivery_id: ID of the job that became a dead letter.
        task: Name of that job's task or handler.
        cause: Why the job was dead-lettered, such as ``attempts_exhausted``, ``permanent`` or ``worker_lost``.
        category: The kind of its last failure, such as ``handler_timeout``.
        attempts: Number of attempts since the job was enqueued or last replayed.
        error: Class name of the last attempt's exception, if any.
        location: Source location of that exception, such as ``shop/billing.py:42 in charge``.
        message: The exception's message, if the job's task has ``store_error_message``.
        arguments: The job's payload: a task's arguments as JSON values, by name. None if it cannot be decoded.
    """

    delivery_id: str
    task: str
    cause: str
    category: str
    attempts: int
    error: str | None = None
    location: str | None = None
    message: str | None = None
    arguments: Any = field(default=None, repr=False)
