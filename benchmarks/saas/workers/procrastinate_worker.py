"""A Procrastinate worker on uvloop, with a pool that can grow from the default 4 connections to 20.

An optional argument sets the polling interval in seconds.
"""

import sys

import uvloop
from procrastinate import App, PsycopgConnector

from benchmarks.saas.workers import load_options

options, record_start = load_options()


async def job(n: int) -> None:
    record_start(n)


async def main() -> None:
    app = App(connector=PsycopgConnector(conninfo=options.url, max_size=20))
    for number in range(options.handlers):
        app.task(name=f"job_{number}")(job)
    polling = {"fetch_job_polling_interval": float(sys.argv[1])} if sys.argv[1:] else {}
    async with app.open_async():
        await app.run_worker_async(concurrency=options.concurrency, **polling)


uvloop.run(main())
