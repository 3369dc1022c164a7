"""The event loop on which blocking test helpers run jobs.

It lasts as long as the process, as a worker's loop does, because connection pools such as asyncpg's work only on the
loop that opened them.
"""

import asyncio
import atexit
import contextvars
import os
from collections.abc import Coroutine
from concurrent.futures import ThreadPoolExecutor
from typing import Any, Final

from redrive.process.event_loops import isolate_event_loops, loop_factory

_runners: Final[dict[int, asyncio.Runner]] = {}
"""The idle runner of each process ID. A forked child must neither use nor close its parent's."""


def run_in_shared_loop[T](main: Coroutine[Any, Any, T]) -> T:
    """Run a coroutine in this thread on the shared loop, or on a new loop if another thread is using that one."""
    isolate_event_loops()
    runner = _runners.pop(os.getpid(), None) or asyncio.Runner(loop_factory=_new_loop)
    is_reusable = True
    try:
        with ThreadPoolExecutor(thread_name_prefix="asyncio") as executor:
            runner.get_loop().set_default_executor(executor)  # so that no thread outlives the call
            return runner.run(main, context=contextvars.copy_context())
    except BaseException as exc:
        is_reusable = isinstance(exc, Exception)  # an interrupt can leave a worker's tasks on the loop
        raise
    finally:
        if not is_reusable or _runners.setdefault(os.getpid(), runner) is not runner:
            runner.close()


def _new_loop() -> asyncio.AbstractEventLoop:
    return (loop_factory() or asyncio.new_event_loop)()


@atexit.register
def _close() -> None:
    if (runner := _runners.pop(os.getpid(), None)) is not None:
        runner.get_loop().close()  # Runner.close() starts a thread, which is not allowed at exit
