"""The one way for a test to wait: until a condition holds.

The deadline only ends a test that is already failing, so it is generous, and it is not a measure of speed. To show that
something happens *before* a timeout or a periodic poll, set that interval to :data:`NEVER_S`.
"""

import asyncio
import inspect
from collections.abc import Callable
from time import monotonic, sleep  # bound here, so that a test that replaces them still waits in real time
from typing import Any, Final

DEADLINE_S: Final = 60.0
"""Seconds to wait for a condition, an event, a future or a process."""
NEVER_S: Final = 3 * DEADLINE_S
"""An interval so long that a test fails instead of waiting for its end."""
POLL_S: Final = 0.01


class WaitTimedOut(AssertionError):
    """A condition did not hold before its deadline."""

    def __init__(self, timeout_s: float, description: str) -> None:
        super().__init__(f"timed out after {timeout_s:g} s waiting until {description or 'the condition holds'}")


def until(
    condition: Callable[[], Any], timeout_s: float = DEADLINE_S, *, description: str = "", every_s: float = POLL_S
) -> Any:
    """Call ``condition`` until its result is true, and return that result.

    Args:
        condition: Function without arguments.
        timeout_s: Seconds until `WaitTimedOut` is raised. Raise it for work that takes many seconds on an idle machine.
        description: The expected event, for the error message.
        every_s: Seconds between calls. Raise it if a call is expensive.
    """
    deadline = monotonic() + timeout_s
    while not (result := condition()):
        if monotonic() > deadline:
            raise WaitTimedOut(timeout_s, description)
        sleep(every_s)
    return result


async def until_async(
    condition: Callable[[], Any], timeout_s: float = DEADLINE_S, *, description: str = "", every_s: float = POLL_S
) -> Any:
    """Like :func:`until`, but on the running event loop and its clock. ``condition`` may be a coroutine function."""
    loop = asyncio.get_running_loop()
    deadline = loop.time() + timeout_s
    while not (result := await value if inspect.iscoroutine(value := condition()) else value):
        if loop.time() > deadline:
            raise WaitTimedOut(timeout_s, description)
        await asyncio.sleep(every_s)
    return result
