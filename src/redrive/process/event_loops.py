"""Starting asyncio event loops, also in a process that gevent has patched, and calling into them."""

import asyncio
from collections.abc import Callable, Coroutine
from contextlib import suppress
from importlib import import_module
from typing import Any, Final
from weakref import WeakKeyDictionary, WeakSet

from redrive.process.greenlets import is_patched

_isolating_hubs: Final[WeakSet[Any]] = WeakSet()


def loop_factory() -> Callable[[], asyncio.AbstractEventLoop] | None:
    """Return uvloop's loop factory if it is installed, or None for the standard loop.

    Under gevent, only the standard loop lets other greenlets run while it waits.
    """
    if is_patched():
        return None
    try:
        import uvloop
    except ImportError:
        return None
    return uvloop.new_event_loop


def run_coroutine[T](main: Coroutine[Any, Any, T]) -> T:
    """Run a coroutine as ``asyncio.run`` does, without showing its event loop to other greenlets."""
    isolate_event_loops()
    return asyncio.run(main)


def call_in_loop(loop: asyncio.AbstractEventLoop, callback: Callable[..., object], *args: object) -> None:
    """Schedule a callback from any thread. Do nothing if the loop has closed."""
    with suppress(RuntimeError):
        loop.call_soon_threadsafe(callback, *args)


def isolate_event_loops() -> None:
    """Under gevent, give each greenlet its own running event loop from now on. Call this before starting a loop.

    asyncio records one running loop per system thread. While that loop waits, other greenlets would see it as theirs:
    they could start no loop of their own, and Django would reject their queries as calls from async code.
    """
    if not is_patched() or asyncio._get_running_loop() is not None:  # too late to tell whose loop that is
        return
    hub, greenlet = import_module("gevent").get_hub(), import_module("greenlet")
    if hub in _isolating_hubs:
        return
    _isolating_hubs.add(hub)
    swap_task = vars(asyncio.tasks)["_swap_current_task"]  # the current task is also recorded per thread
    suspended: WeakKeyDictionary[Any, tuple[asyncio.AbstractEventLoop, object]] = WeakKeyDictionary()

    def on_switch(event: str, greenlets: tuple[Any, Any]) -> None:
        # Other switches stay within one task, as those of SQLAlchemy's asyncio layer do.
        origin, target = greenlets
        if target is hub and (loop := asyncio._get_running_loop()) is not None:
            suspended[origin] = loop, swap_task(loop, None)
            asyncio._set_running_loop(None)
        elif origin is hub and target in suspended:
            loop, task = suspended.pop(target)
            asyncio._set_running_loop(loop)
            swap_task(loop, task)
        if previous_tracer is not None:
            previous_tracer(event, greenlets)

    previous_tracer = greenlet.settrace(on_switch)
