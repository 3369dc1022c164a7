"""The number of webhook slots and connections that the process's open-file limit allows."""

import contextlib
import sys
from typing import Final

from redrive.domain.handlers import WEBHOOK
from redrive.process.unix import IS_UNIX, require_unix
from redrive.worker.settings import WorkerSettings

if IS_UNIX:
    import resource

_RESERVED_FILES: Final = 256
"""Descriptors set aside for the ledger, logs and isolated processes."""
_FILES_PER_SLOT: Final = 2
"""Each slot needs one connection. The second descriptor is for the application, DNS and connecting."""
_SHARED_SLOT_CONNECTIONS: Final = 1000
"""Maximum number of connections if webhooks use the regular slots."""


def soft_limit() -> int:
    """Return the process's current open-file limit."""
    limit = resource.getrlimit(resource.RLIMIT_NOFILE)[0]
    return sys.maxsize if limit == resource.RLIM_INFINITY else limit


def max_connections(settings: WorkerSettings, separate_slots: int) -> int:
    """Return the limit on a worker's active and idle connections, given the result of :func:`webhook_slots`.

    Each slot has one connection. Descriptors that the slots do not need allow more, which stay open between requests.
    """
    slots = separate_slots or settings.slots
    spare_files = max(0, soft_limit() - _RESERVED_FILES - _FILES_PER_SLOT * slots)
    return min(slots + spare_files // _FILES_PER_SLOT, 2 * separate_slots or _SHARED_SLOT_CONNECTIONS)


def webhook_slots(settings: WorkerSettings, *, raised: bool = False) -> int:
    """Return a worker's number of webhook slots, or 0 if webhooks use its regular slots.

    With ``raised``, return the number that it will have after :func:`raise_limit`.
    """
    wanted_slots = _wanted_slots(settings)
    require_unix("running a worker")
    limit = resource.getrlimit(resource.RLIMIT_NOFILE)[1 if raised else 0]
    if limit == resource.RLIM_INFINITY:
        return wanted_slots
    # A very low limit still allows as many webhooks as the regular slots would.
    return min(wanted_slots, max(settings.slots, (limit - _RESERVED_FILES) // _FILES_PER_SLOT))


def describe_slots(settings: WorkerSettings) -> str:
    """Return the startup banner's clause about webhook slots, with advice if the open-file limit is too low."""
    count, needed = webhook_slots(settings, raised=True), _needed_files(settings)
    if count:
        remark = f" (raise `ulimit -n` to {needed} for more)" if count < _wanted_slots(settings) else ""
        return f", {count:,} more for webhooks{remark}"
    limit = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    is_too_low = limit != resource.RLIM_INFINITY and limit < needed
    return f" (raise `ulimit -n` to {needed}, or webhooks may run out of file descriptors)" if is_too_low else ""


def raise_limit(settings: WorkerSettings) -> None:
    """Raise the soft open-file limit as far as webhooks need and the hard limit allows.

    It is raised no further because child processes inherit it, and some programs close every possible descriptor.
    """
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    needed = _needed_files(settings) + _FILES_PER_SLOT * _wanted_slots(settings)  # with a second connection per slot
    if soft != resource.RLIM_INFINITY and soft < needed:
        with contextlib.suppress(OSError, ValueError):  # a sandbox may forbid it
            new_soft = needed if hard == resource.RLIM_INFINITY else min(needed, hard)
            resource.setrlimit(resource.RLIMIT_NOFILE, (new_soft, hard))


def _needed_files(settings: WorkerSettings) -> int:
    """Return the open-file limit that webhooks need, in their own slots or in the regular ones."""
    if not settings._runs(WEBHOOK):
        return 0
    return _RESERVED_FILES + _FILES_PER_SLOT * (settings._webhook_limit or settings.slots)


def _wanted_slots(settings: WorkerSettings) -> int:
    return settings._webhook_limit if settings._runs(WEBHOOK) else 0
