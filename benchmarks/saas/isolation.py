"""``*_isolation``: a healthy tenant's pickup latency while another tenant's destination fails ``--count`` deliveries.

One ``redrive worker`` runs at default settings. The failures are permanent, so the circuit breaker stays closed and
each delivery is attempted, logged and dead-lettered. Another process enqueues a healthy job every 40 ms until the last
failure. Latency counts from the scheduled time of the enqueue, so a blocked enqueue cannot hide a stall. The baseline
is the same worker with a count of 0.
"""

from __future__ import annotations

import argparse
import os
import time
from functools import partial
from pathlib import Path

from benchmarks.support.common import Figures, child, percentile
from benchmarks.support.worker_command import TIMEOUT_S, check_ledger, new_ledger, running, start_times, wait_until
from redrive import Context, Permanent, Redrive
from redrive.app import JobSpec

INTERVAL_S = 0.04
BASELINE_SAMPLES = 125
MAX_SAMPLES = int(2 * TIMEOUT_S / INTERVAL_S)


def application(url: str, folder: Path) -> Redrive:
    app, started = Redrive(url), start_times(folder)

    @app.handler("call")
    async def call(context: Context, payload: dict[str, int]) -> None:
        started[payload["n"]] = time.monotonic()
        if context.tenant == "failing":
            raise Permanent("rejected")

    return app


def job(tenant: str, n: int) -> JobSpec:
    return JobSpec("call", {"n": n}, key=n, tenant=tenant, destination=f"{tenant}-api")


def measure(database: str, arguments: argparse.Namespace) -> Figures:
    from benchmarks.support.measure import family_cpu_s

    folder, count = arguments.file.parent, arguments.count
    started = start_times(folder, count + 1 + MAX_SAMPLES)
    failing, healthy = started[:count], started[count + 1 :]
    with new_ledger(database, arguments) as url, application(url, folder) as app:
        app.init()
        app.enqueue_many([job("healthy", count)])  # signals that the worker is running
        for first in range(0, count, 1000):
            app.enqueue_many([job("failing", n) for n in range(first, min(first + 1000, count))])
        with running("redrive worker --app benchmarks.saas.isolation:app", folder, url) as worker:
            wait_until(lambda: started[count], worker)
            cpu, started_at, samples = family_cpu_s(worker.pid), time.monotonic(), 0
            end = None if count else started_at + BASELINE_SAMPLES * INTERVAL_S
            while end is None or started_at + samples * INTERVAL_S < end:
                if samples == MAX_SAMPLES or worker.poll() is not None:
                    raise SystemExit("the worker did not attempt every failing delivery")
                time.sleep(max(0, started_at + samples * INTERVAL_S - time.monotonic()))
                app.enqueue_many([job("healthy", count + 1 + samples)])
                samples += 1
                if end is None and all(reversed(failing)):
                    end = max(failing)
            wait_until(lambda: all(healthy[:samples]), worker)
            cpu = family_cpu_s(worker.pid) - cpu
        check_ledger(app, delivered=samples + 1, dead=count, verify=arguments.check)
    latencies = [(healthy[n] - started_at - n * INTERVAL_S) * 1000 for n in range(samples)]
    return {
        "value": percentile(latencies, 0.99),
        "p50": percentile(latencies, 0.5),
        "samples": samples,
        "cpu_us": cpu / (count + samples) * 1e6,
    }


if __name__ == "__main__":
    child({database: partial(measure, database) for database in ("sqlite", "postgres")})
else:
    app = application(os.environ["BENCH_URL"], Path.cwd())
