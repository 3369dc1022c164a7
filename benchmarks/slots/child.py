"""Print the figures of the redrive on ``PYTHONPATH`` as JSON, once for each line of input.

The arguments are an empty PostgreSQL database's URL, the number of jobs per round, and a key of ``MODES``.
"""

import asyncio
import itertools
import json
import logging
import sys
import time
from collections.abc import Iterator
from urllib.parse import urlsplit

import psycopg

import redrive
from benchmarks.saas.conditions import ROUND_TRIP_S, SYNC_SLOTS, TENANTS, job_duration_s
from benchmarks.scenario import Figures
from benchmarks.support.delay_proxy import delayed
from benchmarks.support.noop_jobs import application, drain_rate, enqueue_rate
from redrive import UNIQUE, JobSpec, Redrive, WorkerSettings
from redrive.domain.limits import Gate, GateKind

HISTORY = 2000
"""Finished jobs in each ledger. redrive does not cache query plans while a ledger is nearly empty."""


def drain_noop_jobs(app: Redrive, count: int) -> float:
    enqueue_rate(app, (JobSpec("noop", {"n": n}, key=UNIQUE) for n in range(count)))
    return drain_rate(app, count)


def many_slots(url: str, count: int) -> Iterator[Figures]:
    """Drain one tenant's no-op jobs with 500 slots, on a local server."""
    with application(url, worker=WorkerSettings(slots=500)) as app:
        while True:
            yield {"rate": drain_noop_jobs(app, count)}


def short_jobs(url: str, count: int) -> Iterator[Figures]:
    """Run sync jobs of 5 to 50 ms from a backlog, under the conditions of the ``saas`` scenario."""
    port, warm_up = urlsplit(url).port, count // 5
    assert port is not None
    jobs = (JobSpec("job", n, key=UNIQUE, tenant=f"tenant-{n * 7919 % TENANTS}") for n in itertools.count())
    starts: list[tuple[float, int]] = []
    with delayed(port, ROUND_TRIP_S) as proxy_port, Redrive(url.replace(f":{port}/", f":{proxy_port}/", 1)) as app:

        @app.handler("job")
        def job(context: object, number: int) -> None:
            starts.append((time.monotonic(), number))
            time.sleep(job_duration_s(number))

        async def run_round() -> None:
            stop = asyncio.Event()
            worker = asyncio.create_task(app.work(stop=stop))
            while len(starts) <= count and not worker.done():
                await asyncio.wait({worker}, timeout=0.1)
            stop.set()
            await worker

        app.limits.set(Gate(GateKind.TENANT, "idle"), rate="100/s")
        enqueue_rate(app, itertools.islice(jobs, 10 * count))
        with psycopg.connect(url, autocommit=True) as connection:
            connection.execute("ANALYZE")
        while True:
            starts.clear()
            asyncio.run(run_round())
            enqueue_rate(app, itertools.islice(jobs, len(starts)))
            work_s = sum(job_duration_s(number) for _, number in starts[warm_up:count])
            yield {"occupancy": work_s / (starts[count][0] - starts[warm_up][0]) / SYNC_SLOTS}


MODES = {"many_slots": many_slots, "short_jobs": short_jobs}


def main(url: str, count: int, mode: str) -> None:
    with application(url) as app:
        app.init()
        drain_noop_jobs(app, HISTORY)
    rounds = MODES[mode](url, count)
    for _ in sys.stdin:
        print(json.dumps({"module": redrive.__file__, **next(rounds)}), flush=True)


if __name__ == "__main__":
    logging.disable()
    main(sys.argv[1], int(sys.argv[2]), sys.argv[3])
