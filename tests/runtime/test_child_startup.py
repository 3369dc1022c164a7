"""The time that the child processes of isolated jobs get to load the application."""

import asyncio
import math
from unittest.mock import Mock

from tests.support.virtual_time import VirtualLoop, run

from redrive import WorkerSettings
from redrive.runtime.isolated_jobs import _Pool
from redrive.runtime.isolation import START_TIMEOUT_S


def start_on_one_core(cpu_seconds):
    """Start children that need these CPU times to load. Return whether each one loaded, and when that was decided."""
    needs, loading = iter(cpu_seconds), 0

    async def load():
        nonlocal loading
        remaining_s = next(needs)
        loading += 1
        try:
            while remaining_s > 0:
                await asyncio.sleep(1)
                remaining_s -= 1 / loading
        finally:
            loading -= 1

    loop = VirtualLoop(0)
    pool = _Pool(lambda _: Mock(channel=Mock(receive=load)), WorkerSettings())
    pool.stop = Mock()

    async def start():
        try:
            await pool.start(None)
        except ChildProcessError:
            return False, round(loop.time())
        return True, round(loop.time())

    async def start_all():
        return await asyncio.gather(*(start() for _ in cpu_seconds))

    return run(loop, start_all())


def test_burst_of_children_loads_although_together_they_exceed_the_timeout():
    assert sum(has_loaded for has_loaded, _ in start_on_one_core([5] * 16)) >= 15


def test_hung_children_time_out_without_delaying_a_later_one():
    results = start_on_one_core([math.inf, math.inf, 0])
    assert results == [(False, START_TIMEOUT_S), (False, 2 * START_TIMEOUT_S), (True, 0)]
