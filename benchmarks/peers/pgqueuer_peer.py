"""PgQueuer on asyncpg and uvloop, with batches of 250 and no limit on concurrent tasks."""

import asyncpg
import uvloop
from pgqueuer import PgQueuer
from pgqueuer.db import AsyncpgDriver
from pgqueuer.models import Job
from pgqueuer.queries import Queries

from benchmarks.peers import child


async def main(role: str, url: str, count: int) -> None:
    driver = AsyncpgDriver(await asyncpg.connect(url))
    queries, queuer, count_job = Queries(driver), PgQueuer(driver), child.job_counter(count)

    @queuer.entrypoint("noop")
    async def noop(job: Job) -> None:
        count_job()

    async def enqueue(numbers: range) -> None:
        await queries.enqueue(["noop"] * len(numbers), [b"%d" % n for n in numbers], [0] * len(numbers))

    if role == "enqueue":
        await queries.install()
        await child.time_batches(count, enqueue)
    else:
        await queuer.qm.run(batch_size=250, max_concurrent_tasks=None)


if __name__ == "__main__":
    uvloop.run(main(*child.start()))
