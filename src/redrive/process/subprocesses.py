"""Tells a program that it was started by a worker that runs tenants' jobs, and so may be working for any of them.

All of a worker's jobs share its environment, so the variable that passes this on cannot name the tenant.
"""

import contextlib
import os
from collections.abc import Iterator
from typing import Final

_VARIABLE: Final = "_REDRIVE_TENANT_WORKER"
"""The process ID of the worker that has run a tenant's job. It is empty until then."""
UNMARKED: Final = {_VARIABLE: ""}
"""The environment for a worker's own child processes, which know the tenant of each job that they run."""
_workers: Final[list[None]] = []
"""One entry for each worker that is running in this process."""


@contextlib.contextmanager
def marking_subprocesses() -> Iterator[None]:
    """Let :func:`mark_subprocesses` take effect while a worker runs, and undo it when the last worker stops."""
    _workers.append(None)
    # Add the variable before jobs run. Adding one is unsafe while other threads read the environment from C.
    os.environ.setdefault(_VARIABLE, "")
    try:
        yield
    finally:
        if len(_workers) == 1 and os.environ.get(_VARIABLE) in ("", str(os.getpid())):
            os.environ.pop(_VARIABLE, None)
        _workers.pop()


def mark_subprocesses() -> None:
    """Mark the programs that this process starts from now on, and their descendants."""
    if _workers and not os.environ.get(_VARIABLE):
        os.environ[_VARIABLE] = str(os.getpid())


def is_marked_subprocess() -> bool:
    """Return whether this program is marked. A worker's own process is not, because it may also serve web requests."""
    return not _workers and bool(os.environ.get(_VARIABLE))
