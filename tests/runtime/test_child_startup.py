"""The order and times in which isolated jobs get their child processes."""

import asyncio
import math
from unittest.mock import AsyncMock, Mock

from tests.support.virtual_time import VirtualLoop, run

from redrive import WorkerSettings
from redrive.runtime.isolated_jobs import _Pool
from redrive.runtime.isolation import START_TIMEOUT_S


def run_burst(load_seconds, job_seconds, *, abandoned=(), **settings):
    """Run jobs in children that need these times to load. Return each job's start time, and the number of children.

    A job that gets no child has the negated time of that failure. The ``abandoned`` jobs stop waiting after a second.
    """
    needs, children = iter(load_seconds), []

    def start_child():
        children.append(Mock(job_count=0, load=lambda: asyncio.sleep(next(needs)), channel=Mock(memory_bytes=1)))
        children[-1].wait_for_start = AsyncMock()
        return children[-1]

    loop, pool = VirtualLoop(0), _Pool(start_child, WorkerSettings(**settings))
    pool.stop = Mock()

    async def run_job(number, seconds):
        try:
            async with asyncio.timeout(1 if number in abandoned else None):
                child = await pool.wait()
        except OSError:
            return -round(loop.time())
        started_at = round(loop.time())
        await asyncio.sleep(seconds)
        child.job_count += 1
        pool.release(child)
        return started_at

    async def run_all():
        start_times = await asyncio.gather(*(run_job(*job) for job in enumerate(job_seconds)))
        await pool.close()
        return start_times

    start_times = run(loop, run_all())
    assert {call.args[0] for call in pool.stop.call_args_list} == set(children), "no child is left running"
    return start_times, len(children)


def test_short_jobs_share_the_first_child_while_a_second_loads():
    assert run_burst([30, 30], [1] * 16) == (list(range(30, 46)), 2)


def test_long_jobs_get_a_child_each_although_all_loads_together_exceed_the_timeout():
    assert run_burst([5] * 16, [1000] * 16) == (list(range(5, 85, 5)), 16)


def test_hung_child_defers_only_the_oldest_job():
    assert run_burst([math.inf, 2, 2], [9] * 3) == ([-START_TIMEOUT_S, START_TIMEOUT_S + 2, START_TIMEOUT_S + 4], 3)


def test_recycled_child_is_replaced_for_the_waiting_jobs():
    assert run_burst([5] * 3, [1] * 3, max_jobs=1) == ([5, 10, 15], 3)


def test_job_that_stops_waiting_leaves_its_child_to_the_next():
    assert run_burst([5], [9, 9], abandoned={0}) == ([-1, 5], 1)
