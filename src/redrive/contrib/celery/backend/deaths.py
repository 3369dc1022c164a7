"""The exception that Celery's code and callers see for a task that has died outside that code."""

from typing import Final

from celery.exceptions import TimeLimitExceeded, WorkerLostError

from redrive.domain.outcome import Category
from redrive.errors import JobFailed

_LOST: Final = (Category.WORKER_LOST, Category.SHUTDOWN, Category.HANDLER_ERROR)


def death_error(delivery_id: str, category: str | None) -> Exception:
    """Return the exception for a dead letter's category."""
    text = f"job {delivery_id} was dead-lettered ({category}); for details, run: redrive why {delivery_id}"
    error_class: type[Exception] = JobFailed
    if category == Category.HANDLER_TIMEOUT:
        error_class = TimeLimitExceeded
    elif category in _LOST:
        error_class = WorkerLostError
    return error_class(text)
