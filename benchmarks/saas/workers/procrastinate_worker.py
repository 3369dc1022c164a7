"""A Procrastinate worker on uvloop, with a pool that can grow from the default 4 connections to 20."""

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
    async with app.open_async():
        await app.run_worker_async(concurrency=options.concurrency)


uvloop.run(main())
