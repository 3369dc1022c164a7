"""Lets an attempt end without losing Django's ``on_commit`` callbacks."""

import sys
from collections.abc import Callable
from types import FrameType


def run_after_commit_hooks(callback: Callable[[], None]) -> bool:
    """If this thread is running ``on_commit`` callbacks, append ``callback`` once. Return whether this call did so.

    When a callback raises, Django drops the rest, although their transaction has committed. It keeps them only in a
    local variable, so they are found through the stack.
    """
    pending = None
    frame: FrameType | None = sys._getframe()
    while frame is not None:  # to the outermost, because a callback can commit a transaction of its own
        if frame.f_code.co_name == "run_and_clear_commit_hooks":
            pending = frame.f_locals.get("current_run_on_commit", pending)
        frame = frame.f_back
    hook = ((), callback, False)  # savepoints, function, robust
    if pending is None or hook in pending:
        return False
    pending.append(hook)
    return True
