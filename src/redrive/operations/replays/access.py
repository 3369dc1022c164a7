"""Checks for starting and resuming a replay."""

import shlex
from collections.abc import Callable, Iterable, Sequence
from typing import Any

from redrive.domain.handlers import WEBHOOK, executor_of
from redrive.errors import Conflict, Forbidden
from redrive.worker.context import HANDLER


def check_person() -> None:
    """Raise :class:`Forbidden` inside a job handler. Jobs may plan a replay, but only a person may start one."""
    if handler := HANDLER.get():
        raise Forbidden(
            f"handler {handler} cannot start or resume a replay; only a person can",
            param="actor",
            hint="create the plan in the handler, then have an operator run: redrive replay start ID",
        )


def can_be_tested(baselines: Iterable[Sequence[Any]]) -> bool:
    """Return whether a replay's ``FailureBaseline`` rows include a webhook destination, which accepts test events."""
    return any(WEBHOOK in map(executor_of, failed_in) for *_, failed_in in baselines)


def verification_command(destinations: Iterable[str]) -> str:
    """Return the command that sends a test event to the first webhook destination among ``destinations``."""
    destination_id = next((name for name in destinations if name.startswith("dst_")), "NAME")
    return f"redrive destination test {shlex.quote(destination_id)}"


def check_fixed(returning: int, unmended: Callable[[], Sequence[str]], *, testable: bool = True) -> None:
    """Raise :class:`Conflict` if deliveries failed in an earlier replay and there is no evidence of a fix.

    This stops a script from replaying the same failures repeatedly. ``returning`` is the number of such deliveries. If
    there are any, ``unmended`` is called to list the unchanged destinations. ``testable`` suggests a test event.
    """
    if returning and (unchanged := unmended()):
        raise Conflict(
            f"{returning:,} of these deliveries failed again in an earlier replay, and there is no evidence that "
            f"{', '.join(unchanged)} has changed since",
            param="attended",
            hint="confirm the replay at a terminal or in the console"
            + (f", or verify the fix first with: {verification_command(unchanged)}" if testable else ""),
        )
