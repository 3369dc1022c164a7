"""The applications that the measured workers run. Each records its jobs in files in its working directory."""

import asyncio
import json
import os
import time
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from pathlib import Path

from benchmarks.saas.conditions import job_duration_s
from benchmarks.support.worker_command import start_times

OPTIONS_VARIABLE = "BENCH_WORKER"
READY_FILE = "ready"
"""Gains one byte for each worker process that has loaded its application."""
ENCRYPTION_KEY_VARIABLE = "BENCH_ENCRYPTION_KEY"


@dataclass(frozen=True, slots=True)
class WorkerOptions:
    url: str
    concurrency: int
    """For the peers. redrive uses its defaults."""
    handlers: int
    receiver_port: int
    """0 if the worker sends no webhooks."""
    lookup_s: float
    duration_factor: int
    """Jobs take this multiple of ``job_duration_s``. With 0, they do nothing."""


def load_options() -> tuple[WorkerOptions, Callable[[int], None], Callable[[int], Awaitable[None]]]:
    """Report this process as ready. Return its options, and a sync and an async function that run job ``n``."""
    options, starts = WorkerOptions(**json.loads(os.environ[OPTIONS_VARIABLE])), start_times(Path.cwd())

    def sync_job(n: int) -> None:
        starts[n] = time.monotonic()
        if options.duration_factor:
            time.sleep(options.duration_factor * job_duration_s(n))

    async def async_job(n: int) -> None:
        starts[n] = time.monotonic()
        if options.duration_factor:
            await asyncio.sleep(options.duration_factor * job_duration_s(n))

    with Path(READY_FILE).open("a") as file:
        file.write(".")
    return options, sync_job, async_job
