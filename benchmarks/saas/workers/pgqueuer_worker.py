"""A PgQueuer worker on asyncpg and uvloop."""

import asyncpg
import uvloop
from pgqueuer import PgQueuer
from pgqueuer.db import AsyncpgDriver
from pgqueuer.models import Job

from benchmarks.saas.workers import load_options

options, _, async_job = load_options()


async def run_job(job: Job) -> None:
    await async_job(int(job.payload or b""))


async def main() -> None:
    queuer = PgQueuer(AsyncpgDriver(await asyncpg.connect(options.url)))
    for number in range(options.handlers):
        queuer.entrypoint(f"job_{number}")(run_job)
    # A full batch is faster for no-op jobs, and half a batch for jobs that take time.
    batch_size = options.concurrency // 2 if options.duration_factor else options.concurrency
    await queuer.qm.run(batch_size=batch_size, max_concurrent_tasks=options.concurrency)


uvloop.run(main())
