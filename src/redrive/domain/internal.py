"""Internal destinations: the application's own services, which receive every tenant's jobs as HTTP requests.

An internal destination has no tenant, so every lookup within a tenant's scope misses it. Its deliveries have the
tenant of their event.
"""

import shlex
from typing import Final

from redrive.domain.handlers import HTTP_JOB_PREFIX, WEBHOOK
from redrive.errors import InvalidInput

NO_OWNER: Final = ""
"""The stored tenant of an internal destination. No tenant can have this name."""
DEFAULT_CONCURRENCY: Final = 10
"""An internal destination's concurrency limit, unless one is configured. Matches a typical database pool."""
OWN_EVENT_PREFIX: Final = "redrive."
"""Type prefix of redrive's own events. They are not jobs, even if an internal destination subscribes to them."""
JOB_TYPE_ADVICE: Final = "publish again with a new event ID, either to an internal destination or with another type"
"""The remedy for an event of a job type that names a tenant's destination, which no backfill can send."""


def delivery_handler(owner: str, event_type: str) -> str:
    """Return the handler of an event's delivery to a destination whose stored tenant is ``owner``."""
    return HTTP_JOB_PREFIX + event_type if owner == NO_OWNER else WEBHOOK


def destination_arguments(name: str, owner: str) -> str:
    """Return the command-line arguments that identify a destination, such as ``orders --tenant acme``."""
    return shlex.quote(name) + ("" if owner == NO_OWNER else f" --tenant {shlex.quote(owner)}")


def release_command(event_type: str) -> str:
    """Return the command that lets tenants get a private event type."""
    return f"redrive destination release-type {event_type} --reason TEXT"


def listed_type_error(event_type: str) -> InvalidInput:
    """Build the error for a job that would make a type of the event catalog private."""
    return InvalidInput(
        f"{event_type} is in the event catalog, and a job of this type would keep it from all customers",
        param="destination",
        hint="omit `destination` to send it to customers, or give the job another type; "
        f"to allow both, run: {release_command(event_type)}",
    )
