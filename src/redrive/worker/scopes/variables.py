"""Follows a scope's context variables between threads and tasks."""

import sys
import time
import traceback
from contextvars import Context, Token
from functools import partial
from types import BuiltinMethodType
from typing import Any, Final

_UNSET: Final = sentinel("_UNSET")
_POLL_S: Final = 0.02
_EXECUTOR_FUNCTIONS: Final = {
    ("concurrent.futures.thread", "run"),
    ("redrive.process.ownership", "_call_for"),
    ("redrive.worker.scopes.django", "call"),
    ("anyio._backends._asyncio", "run"),  # before anyio 4.17
    ("anyio._backends._asyncio", "_run_job"),
    ("asgiref.sync", "func"),
    ("asgiref.sync", "thread_handler"),
}


def adopt(variables: Context) -> list[Token[Any]]:
    """Set the values of ``variables`` in the current context, and return the tokens that undo the changes."""
    return [variable.set(value) for variable, value in variables.items() if variable.get(_UNSET) is not value]


def copies_in_threads(marker: object) -> list[Context]:
    """Return the contexts in which executors' threads are running calls, if one of their variables holds ``marker``.

    Cancelling ``asyncio.to_thread`` or an equivalent leaves its thread running. The executor may be the application's,
    so the only trace of that call is on the thread's stack.
    """
    return [
        variables
        for innermost in sys._current_frames().values()
        for frame, _ in traceback.walk_stack(innermost)
        if (frame.f_globals.get("__name__"), frame.f_code.co_name) in _EXECUTOR_FUNCTIONS
        for variables in map(_unwrap, list(frame.f_locals.values()))
        if type(variables) is Context and any(value is marker for value in variables.values())
    ]


def _unwrap(local: Any) -> object:
    """Reduce ``context.run``, a partial of it or the work item of that partial to the context."""
    if type(local).__name__ == "_WorkItem":
        local = local.task[0]
    if type(local) is partial:
        local = local.func
    return local.__self__ if type(local) is BuiltinMethodType else local


def wait_until_unused(variables: Context) -> None:
    """Block while another thread runs in ``variables``."""
    while True:
        try:
            variables.run(bool)
            return
        except RuntimeError:  # a context cannot be entered twice
            time.sleep(_POLL_S)
