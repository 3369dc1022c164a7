"""The drain of a stopping worker."""

import asyncio
import contextlib
import logging
from collections.abc import Awaitable, Callable
from typing import Final

from redrive.domain.delivery import Lease
from redrive.domain.ports import ClaimResult
from redrive.domain.text import plural
from redrive.worker.closer import OutcomeWriter
from redrive.worker.heartbeat import lease_clock
from redrive.worker.slots import Slots

FINAL_FLUSH_TIMEOUT_S: Final = 1.0
"""Seconds allowed after the drain timeout for recording outcomes."""
_QUIET_WAIT_S: Final = 5.0
"""Seconds after which a drain logs the attempts that it waits for."""
_log = logging.getLogger("redrive.worker")


async def drain(
    slots: Slots,
    closer: OutcomeWriter,
    closer_task: asyncio.Task[None],
    *,
    claim: asyncio.Task[ClaimResult] | None,
    leftover: Callable[[], Awaitable[list[Lease]]],
    drain_s: float,
    drain_deadline: float,
) -> None:
    """Wait for running attempts until the deadline. Requeue unstarted deliveries and let other leases expire.

    ``claim`` is the claim in flight, if any. ``leftover`` returns its leases if it was cancelled.
    """
    loop = asyncio.get_running_loop()
    final_deadline = drain_deadline + FINAL_FLUSH_TIMEOUT_S
    closer.shorten_retries()
    slots.withdraw()
    for attempt in slots.running.values():
        attempt.announce_stop()
    if claim is not None:
        await asyncio.wait({claim}, timeout=final_deadline - loop.time())
        if claim.cancelled():  # all tasks were cancelled, but the ledger may still have granted leases
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout_at(final_deadline):
                    slots.requeue(await leftover())
        elif claim.done() and claim.exception() is None:
            slots.requeue(claim.result().leases)
    notice = loop.call_later(_QUIET_WAIT_S, lambda: _log_wait(slots, drain_deadline - loop.time()))
    # Stop waiting once no attempt is running, other than those that timed out at least drain_s ago.
    while not slots.all_stuck_since(lease_clock() - drain_s) and loop.time() < drain_deadline:
        await slots.wait_for_slot(drain_deadline - loop.time())
    notice.cancel()
    if slots.running:
        _log.warning(
            "%d attempts exceeded the drain timeout; their leases will expire. To let them finish, raise --drain",
            len(slots.running),
        )
    flush_task = asyncio.create_task(closer.wait_until_empty())
    try:
        await asyncio.wait(
            {flush_task, closer_task}, timeout=final_deadline - loop.time(), return_when=asyncio.FIRST_COMPLETED
        )
    finally:
        flush_task.cancel()
    if closer.backlog:
        _log.error("%d outcomes could not be stored before shutdown; those deliveries may run again", closer.backlog)


def _log_wait(slots: Slots, remaining_s: float) -> None:
    if slots.running and remaining_s > 0:
        _log.warning(
            "stopping: waiting up to %.0f s for %s", remaining_s, plural(len(slots.running), "running attempt")
        )
