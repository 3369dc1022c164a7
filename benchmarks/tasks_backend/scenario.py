"""Pickup time and server CPU of Django's tasks, against the last commit at which a queue's tasks shared a handler."""

from __future__ import annotations

import json
import os
import subprocess
import sys
import tempfile
from functools import partial
from pathlib import Path
from statistics import median
from unittest.mock import patch

from psycopg.conninfo import conninfo_to_dict

from benchmarks.scenario import Context, Figures, Row, Scenario
from benchmarks.support.delay_proxy import delayed
from benchmarks.support.measure import Meter
from benchmarks.support.versions import prepare_sources
from benchmarks.support.worker_command import environment, running, start_times, wait_until

BASELINE = "13a99361"
ROUND_TRIP_S = 0.002
WARM_UP, STEADY, BURST = 20, 200, 1_000
_PROJECT = "benchmarks.tasks_backend.project"


class Sources:
    """The two versions of redrive."""

    def __init__(self, context: Context) -> None:
        self._context = context
        self._sources = prepare_sources(BASELINE, context.folder)

    def measure(self, version: str) -> Figures:
        with (
            self._context.database() as url,
            delayed(port := int(str(conninfo_to_dict(url)["port"])), ROUND_TRIP_S) as delayed_port,
            tempfile.TemporaryDirectory(dir=self._context.folder) as folder,
            patch.dict(os.environ, PYTHONPATH=self._sources[version].python_path),
            Meter(url) as meter,
        ):
            return self._run(Path(folder), url.replace(f":{port}/", f":{delayed_port}/"), meter)

    def _run(self, folder: Path, url: str, meter: Meter) -> Figures:
        steady_end = WARM_UP + self._context.scaled(STEADY)
        burst_end = steady_end + self._context.scaled(BURST)
        started_at = start_times(folder, burst_end)
        command, pipe = [sys.executable, "-m", _PROJECT, "producer"], subprocess.PIPE
        with subprocess.Popen(command, cwd=folder, env=environment(BENCH_URL=url), stdin=pipe, stdout=pipe) as producer:

            def enqueue(manner: str, first: int, last: int) -> list[float]:
                assert producer.stdin is not None
                assert producer.stdout is not None
                producer.stdin.write(f"{manner} {first} {last}\n".encode())
                producer.stdin.flush()
                times: list[float] = json.loads(producer.stdout.readline())
                return times

            def run_jobs(manner: str, first: int, last: int) -> tuple[list[float], float]:
                """Return each job's seconds until it started, and the server's CPU microseconds per job."""
                meter.start()
                times = enqueue(manner, first, last)
                wait_until(lambda: all(started_at[first:last]), worker)
                waits = [start - call for start, call in zip(started_at[first:last], times, strict=True)]
                return waits, meter.stop().per_item(last - first)["server_cpu_us"]

            enqueue("steady", 0, 1)  # the ledger now exists
            with running(f"{_PROJECT} worker", folder, url) as worker:
                wait_until(lambda: started_at[0], worker)
                run_jobs("steady", 1, WARM_UP)
                waits, steady_cpu_us = run_jobs("steady", WARM_UP, steady_end)
                burst_waits, burst_cpu_us = run_jobs("burst", steady_end, burst_end)
        return {
            "pickup_ms": median(waits) * 1e3,
            "steady_cpu_us": steady_cpu_us,
            "burst_cpu_us": burst_cpu_us,
            "burst_rate": len(burst_waits) / max(burst_waits),
        }


_row = partial(Row, workload="current", baseline="baseline", baseline_title=BASELINE)
SCENARIO = Scenario(
    rows=[
        _row("pickup", "Median time from enqueue to start", figure="pickup_ms", format="{:.1f} ms", at_most=1.2),
        _row(
            "steady_cpu", "Server CPU per job, one at a time", figure="steady_cpu_us", format="{:,.0f} µs", at_most=1.2
        ),
        _row("burst_cpu", "Server CPU per job in a burst", figure="burst_cpu_us", format="{:,.0f} µs", at_most=1.2),
        _row("burst_rate", "Jobs per second in a burst", figure="burst_rate"),
    ],
    workloads={version: partial(Sources.measure, version=version) for version in ("current", "baseline")},
    setup=Sources,
)
