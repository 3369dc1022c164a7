"""Keeps an application's own workers, such as one in a lifespan, from crossing into or out of a sandbox."""

import asyncio
import contextlib
from collections.abc import Iterator

from redrive.errors import Conflict
from redrive.process.event_loops import call_in_loop
lazy from redrive.app import Redrive
lazy from redrive.runtime.embedded import EmbeddedWorker


@contextlib.contextmanager
def suspended(app: Redrive) -> Iterator[None]:
    """Shut down the application's running workers, and restart them after the block."""
    with contextlib.ExitStack() as stack:
        for worker in list(app._embedded_workers):
            if _can_wait_for(worker):
                if _suspend(worker):
                    stack.callback(call_in_loop, worker.loop, worker.resume)
            elif app._ledger_pins:
                raise Conflict(
                    "the sandbox cannot wait for the application's worker to stop from inside an event loop",
                    hint="use the redrive_sandbox fixture, or enter the sandbox before the worker starts",
                )
        yield


def retire(app: Redrive) -> None:
    """Shut down the workers that started in a sandbox, so that they never run the ordinary ledger's jobs."""
    for worker in list(app._embedded_workers):
        if _can_wait_for(worker):
            _suspend(worker)
        elif not worker.loop.is_closed():
            asyncio.run_coroutine_threadsafe(worker.suspend(), worker.loop)
    app._ledger_pins.clear()  # the sandbox's ledger is deleted even if a worker is still using it


def _can_wait_for(worker: EmbeddedWorker) -> bool:
    loop, current_loop = worker.loop, asyncio._get_running_loop()
    return loop is not current_loop if loop.is_running() else current_loop is None and not loop.is_closed()


def _suspend(worker: EmbeddedWorker) -> bool:
    if worker.loop.is_running():  # in a TestClient's thread
        return asyncio.run_coroutine_threadsafe(worker.suspend(), worker.loop).result()
    return worker.loop.run_until_complete(worker.suspend())
