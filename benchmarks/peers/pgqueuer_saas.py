"""A PgQueuer worker at its default settings, with ``BENCH_HANDLERS`` entrypoints that record when each job starts."""

from __future__ import annotations

import logging
import os
import time
from pathlib import Path

import asyncpg
import uvloop
from pgqueuer import PgQueuer
from pgqueuer.db import AsyncpgDriver
from pgqueuer.models import Job

from benchmarks.saas.rig import announce_start
from benchmarks.support.worker_command import start_times


async def main() -> None:
    queuer = PgQueuer(AsyncpgDriver(await asyncpg.connect(os.environ["BENCH_URL"])))
    started = start_times(Path.cwd())

    async def record_start(job: Job) -> None:
        started[int(job.payload or b"")] = time.monotonic()

    for number in range(int(os.environ["BENCH_HANDLERS"])):
        queuer.entrypoint(f"job_{number}")(record_start)
    announce_start()
    await queuer.qm.run()


if __name__ == "__main__":
    logging.disable(logging.CRITICAL)
    uvloop.run(main())
