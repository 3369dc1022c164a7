"""Named points at which tests can crash the process.

``REDRIVE_FAILPOINT=name:n`` sends SIGKILL the nth time the process reaches ``name``. ``name:n:exit`` calls ``os._exit``
instead, and ``name:n:stop`` sends SIGSTOP. If the variable is unset, a failpoint costs one empty function call.
"""

import os
import signal
from collections.abc import Callable
from typing import Final

NAMES: Final = (
    "enqueue.before_commit",
    "enqueue.after_commit",
    "reserve.before_commit",
    "reserve.after_commit",
    "execute.before",
    "connect.before",
    "send.before",
    "send.after",
    "receive.head",
    "execute.after",
    "close.before_commit",
    "close.after_commit",
    "close_in.before_commit",
    "extend.before_commit",
    "reap.before_commit",
    "reap.after_commit",
)
"""All failpoints, in the order in which a delivery reaches them."""


def _disarmed(name: str) -> None:
    # This is the failpoint function when no test has asked for a crash.
    return None


def _arm(spec: str) -> Callable[[str], None]:
    """Given ``NAME:N``, return a function that kills or stops this process the Nth time it is called with NAME."""
    target, _, options = spec.partition(":")
    count, _, action = options.partition(":")
    if target not in NAMES or action not in ("", "kill", "exit", "stop") or not count.isdecimal():
        raise SystemExit(f"REDRIVE_FAILPOINT={spec!r}: expected NAME:N[:kill|exit|stop], NAME one of {NAMES}")
    hits_left = int(count)

    def armed(name: str) -> None:
        nonlocal hits_left
        if name != target:
            return
        hits_left -= 1
        if hits_left == 0:
            if action == "exit":
                os._exit(97)
            os.kill(os.getpid(), signal.SIGSTOP if action == "stop" else signal.SIGKILL)

    return armed


_SPEC = os.environ.get("REDRIVE_FAILPOINT")
ARMED = bool(_SPEC)
"""Whether any failpoint is armed in this process."""
hit: Callable[[str], None] = _arm(_SPEC) if _SPEC else _disarmed
"""Mark that execution has reached the named failpoint."""
