"""The cause of a failure: a handler or destination, its error, and the function that raised it.

A cause has no line number, so it stays the same when a deployment moves the ``raise``.
"""

import re
from typing import Final, NamedTuple

from redrive.domain.handlers import WEBHOOK, executor_of, is_reported_error

ABSENT: Final = "-"
"""The filter value that selects deliveries without an exception class or location."""
_LINE: Final = re.compile(r":[0-9]+ in ")


def without_line(location: str) -> str:
    """Turn a location such as ``shop/billing.py:42 in charge`` into ``shop/billing.py in charge``."""
    return _LINE.sub(" in ", location, count=1)


def file_length(location: str) -> int:
    """Return the number of characters before a location's line, or its whole length if it has no line."""
    return match.start() if (match := _LINE.search(location)) else len(location)


class FailureCause(NamedTuple):
    """The identity of a cause. Build it with :meth:`of`."""

    handler: str
    destination: str | None
    """The destination's ID, for a webhook."""
    task: str | None
    """The name of the Celery task, Dramatiq actor or BullMQ job, if the failure was imported or captured."""
    category: str
    status: int | None
    error: str | None
    function: str | None
    """The file and function that raised the error, such as ``shop/billing.py in charge``."""

    @classmethod
    def of(
        cls,
        handler: str,
        destination: str | None,
        task: str | None,
        category: str,
        status: int | None,
        error: str | None,
        location: str | None,
    ) -> FailureCause:
        """Return the cause of a delivery's failure, given the status, error and location of its last attempt."""
        if not _has_exceptions(handler, category):
            error = location = None
        function = location and without_line(location)
        return cls(handler, destination if handler == WEBHOOK else None, task, category, status, error, function)

    @property
    def filters(self) -> dict[str, str | int]:
        """The search filters that select the cause's deliveries, at any line."""
        filters: dict[str, str | int | None] = {
            "handler": self.handler,
            "destination": self.destination,
            "scope": self.task,
            "category": self.category,
            "status": self.status,
        }
        if _has_exceptions(self.handler, self.category):
            filters |= {"error": self.error or ABSENT, "location": self.function or ABSENT}
        return {name: value for name, value in filters.items() if value is not None}


def _has_exceptions(handler: str, category: str) -> bool:
    return executor_of(handler) != WEBHOOK or is_reported_error(handler, category)
