"""Procrastinate on uvloop, with a pool of 20 connections instead of the default 4.

A worker fetches one job at a time, so its manual advises several workers for throughput. They share this process.
An optional argument sets the polling interval in seconds.
"""

import asyncio
import sys

import uvloop
from procrastinate import App, PsycopgConnector

from benchmarks.saas.workers import load_options

options, _, async_job = load_options()


async def main() -> None:
    app = App(connector=PsycopgConnector(conninfo=options.url, min_size=20))
    for number in range(options.handlers):
        app.task(name=f"job_{number}")(async_job)
    polling = {"fetch_job_polling_interval": float(sys.argv[1])} if sys.argv[1:] else {}
    slots = 1 if options.duration_factor else options.concurrency  # for short jobs, faster than 2, 4 or 8 slots each
    async with app.open_async(), asyncio.TaskGroup() as workers:
        for _ in range(options.concurrency // slots):
            workers.create_task(app.run_worker_async(concurrency=slots, **polling))


uvloop.run(main())
