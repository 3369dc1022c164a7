"""A worker that keeps running while a test makes blocking calls."""

import asyncio
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

from tests.support.engine_support import running_worker


@contextmanager
def running(app):
    """Run a worker in another thread."""
    stopping = threading.Event()

    async def work():
        async with running_worker(app):
            await asyncio.to_thread(stopping.wait)

    with ThreadPoolExecutor(1) as pool:
        worker = pool.submit(asyncio.run, work())
        try:
            yield
        finally:
            stopping.set()
            worker.result()
