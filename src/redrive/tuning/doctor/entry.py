"""A queue-independent representation of a log entry."""

import enum
from dataclasses import dataclass
from typing import Final

from redrive.errors import InvalidInput

MAX_ENTRIES: Final = 500_000
"""Maximum number of entries per run. Each takes about half a kilobyte of memory."""
MAX_ENTRY_LENGTH: Final = 4 << 20
"""Maximum number of characters in one entry."""


def check_length(length: int, line: int) -> None:
    """Raise :class:`InvalidInput` if the entry that starts on ``line`` exceeds :data:`MAX_ENTRY_LENGTH`."""
    if length > MAX_ENTRY_LENGTH:
        message = f"line {line}: an entry is larger than {MAX_ENTRY_LENGTH >> 20} MiB"
        raise InvalidInput(message, param="from", hint="remove the entry, or export the log without payloads")


def check_count(entries: int) -> None:
    """Raise :class:`InvalidInput` if a log has more than :data:`MAX_ENTRIES` entries."""
    if entries > MAX_ENTRIES:
        raise InvalidInput(
            f"the log has more than {MAX_ENTRIES:,} entries",
            param="from",
            hint="export a single day or a single queue",
        )


class LogStep(enum.StrEnum):
    """The stage of a job that a log entry records."""

    ENQUEUED = "enqueued"
    STARTED = "started"
    FAILED = "failed"
    """An attempt failed, whether or not another follows."""
    DELIVERED = "delivered"


@dataclass(frozen=True, slots=True)
class LogEntry:
    """One step in a job's history. Times are Unix microseconds; '' and None mean unknown."""

    at: int
    job: str
    """The job ID, under which the queue counts attempts."""
    step: LogStep
    attempt: int | None = None
    """The queue's attempt number, starting at 1."""
    event: str = ""
    """ID of the business event, such as an order ID."""
    destination: str = ""
    """The URL, queue or handler that receives the job."""
    payload: str = ""
    """Hash of the payload, never the payload itself."""
    producer: str = ""
    """The process or scheduler that enqueued the job."""
    release: str = ""
    replay_of: str = ""
    """ID of the job that this one replays, or its own ID if it was restarted."""
    max_attempts: int | None = None
    retry_at: int | None = None
    expires_at: int | None = None
    error: str = ""
