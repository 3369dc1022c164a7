"""Follows a scope's context variables between threads and tasks."""

from __future__ import annotations

import time
import traceback
from contextvars import Context, Token
from typing import Any, Final

_UNSET: Final = object()
_POLL_S: Final = 0.02


def adopt(variables: Context) -> list[Token[Any]]:
    """Set the values of ``variables`` in the current context, and return the tokens that undo the changes."""
    return [variable.set(value) for variable, value in variables.items() if variable.get(_UNSET) is not value]


def abandoned_copies(error: BaseException | None, marker: object) -> list[Context]:
    """Return the contexts of the calls that ``error`` has interrupted, if one of their variables holds ``marker``.

    Cancelling ``asyncio.to_thread`` or an equivalent leaves its thread running. The executor may be the application's,
    so the only trace of that thread is the context in the cancelled frame.
    """
    errors: dict[int, BaseException] = {}
    while error is not None and id(error) not in errors:
        errors[id(error)] = error
        error = error.__context__
    return [
        local
        for chained in errors.values()
        for frame, _ in traceback.walk_tb(chained.__traceback__)
        for local in list(frame.f_locals.values())
        if type(local) is Context and any(value is marker for value in local.values())
    ]


def wait_until_unused(variables: Context) -> None:
    """Block while another thread runs in ``variables``."""
    while True:
        try:
            variables.run(bool)
            return
        except RuntimeError:  # a context cannot be entered twice
            time.sleep(_POLL_S)
