"""Fill a ledger with many tenants, then print one round's figures as JSON for each line of input.

The arguments are an empty database's URL, the number of tenants, and a mode: ``idle``, ``busy``, ``alerting``, or
the number of throttled tenants beside which to measure ``status``.
"""

import json
import logging
import os
import signal
import subprocess
import sys
import threading
import time
import timeit
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime, timedelta
from functools import partial
from http.server import BaseHTTPRequestHandler, HTTPServer
from statistics import median

import psycopg

import redrive
from benchmarks.scenario import Figures, RunFailed
from benchmarks.support.noop_jobs import application, drain_rate, enqueue_rate
from redrive import UNIQUE, JobSpec, Permanent, Redrive
from redrive.domain.limits import Gate, GateKind
from redrive.health.status_report import read_status

THROTTLED = 300
SETTLE_S, IDLE_S = 20, 60
JOBS_PER_S, REJECTED_ONE_IN = 200, 51
_WORKER = """
import sys
from benchmarks.support.noop_jobs import application
app = application(sys.argv[1])
app.handler("ready")(lambda context, payload: print(flush=True))
app.run()
"""


class AlertReceiver(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        self.rfile.read(int(self.headers["Content-Length"]))
        self.send_response_only(204)
        self.end_headers()


def enqueue(app: Redrive, handler: str, tenants: list[str]) -> None:
    enqueue_rate(app, (JobSpec(handler, {}, key=UNIQUE, tenant=tenant) for tenant in tenants))


def fill(app: Redrive, tenants: list[str]) -> None:
    """Give each tenant a finished job, and one in 100 a dead letter."""

    @app.handler("rejected")
    async def rejected(context: object, payload: object) -> None:
        raise Permanent("the order does not exist")

    app.init()
    enqueue(app, "noop", tenants)
    enqueue(app, "rejected", tenants[::100])
    app.run(burst=True)
    if not app.url.startswith("sqlite"):
        with psycopg.connect(app.url, autocommit=True) as connection:
            connection.execute("VACUUM (ANALYZE)")


def throttle(app: Redrive, count: int) -> list[str]:
    throttled = [f"throttled-{number}" for number in range(count)]
    for tenant in throttled:
        app.limits.set(Gate(GateKind.TENANT, tenant), rate="1/h", burst=1)
    enqueue(app, "noop", throttled * 3)
    app.run(burst=True)
    return throttled


def status_ms(app: Redrive) -> float:
    return median(timeit.repeat(lambda: read_status(app.ledger, 20), number=1, repeat=5)) * 1000


def status_beside_worker(app: Redrive, tenants: list[str], throttled: list[str]) -> Figures:
    """Measure ``status`` while tenants are overloaded, which it reports only if a worker is running."""
    command = [sys.executable, "-c", _WORKER, app.url]
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL) as worker:
        try:
            enqueue(app, "ready", ["default"])
            worker.stdout.readline()
            enqueue(app, "noop", throttled * 3)  # an overload lasts for a minute after its last jobs
            figures = {"status": status_ms(app)}
            if not any(total.code == "overload" for total in app.insight.health().totals):
                raise RunFailed("no tenant is overloaded")
            enqueue(app, "unserved", tenants)
            figures["backlog_status"] = status_ms(app)
        finally:
            worker.terminate()
    app.cancel(handler="unserved", reason="measured")
    return figures


def busy(app: Redrive, tenants: list[str]) -> Figures:
    """Measure the drain rate beside throttled tenants."""
    enqueue(app, "noop", tenants)
    figures = {"drain": drain_rate(app, len(tenants))}
    app.limits.set(Gate(GateKind.HANDLER, "noop"), concurrency=20)
    enqueue(app, "noop", tenants[::10])
    figures["limited_drain"] = drain_rate(app, len(tenants[::10]))
    app.limits.set(Gate(GateKind.HANDLER, "noop"), concurrency=None)
    return figures


def worker_cpu(url: str, tenants: list[str], jobs_per_s: int) -> Figures:
    """Measure a worker that has alerts configured, over a minute so that every periodic search is included."""

    async def mail(context: object, number: int) -> None:
        if number % REJECTED_ONE_IN == 0:
            raise Permanent("the address does not exist")

    def measure_cpu_ms() -> float:
        time.sleep(SETTLE_S)
        before_s = time.process_time()
        time.sleep(IDLE_S)
        used_s = time.process_time() - before_s
        os.kill(os.getpid(), signal.SIGTERM)
        return used_s * 1000

    receiver = HTTPServer(("127.0.0.1", 0), AlertReceiver)
    threading.Thread(target=receiver.serve_forever, args=(None,), daemon=True).start()
    with application(url, alerts=f"http://127.0.0.1:{receiver.server_port}") as app, ThreadPoolExecutor() as pool:
        app.handler("mail")(mail)
        start = datetime.now(UTC)
        jobs = (
            JobSpec(
                "mail", n, key=UNIQUE, tenant=tenants[n % len(tenants)], at=start + timedelta(seconds=n / jobs_per_s)
            )
            for n in range(jobs_per_s * (SETTLE_S + IDLE_S + 10))
        )
        enqueue_rate(app, jobs)
        cpu_ms = pool.submit(measure_cpu_ms)
        app.run()
        return {"cpu_ms": cpu_ms.result()}


def main(url: str, count: int, mode: str) -> None:
    tenants = [f"tenant-{number}" for number in range(count)]
    with application(url) as app:
        fill(app, tenants)
        if mode.isdigit():
            for handler in ("ready", "unserved"):
                app.handler(handler)(lambda context, payload: None)
            measure = partial(status_beside_worker, app, tenants, throttle(app, int(mode)))
        elif mode == "busy":
            throttle(app, THROTTLED)
            measure = partial(busy, app, tenants)
        else:
            measure = partial(worker_cpu, url, tenants, JOBS_PER_S if mode == "alerting" else 0)
        for _ in sys.stdin:
            print(json.dumps({"module": redrive.__file__, **measure()}), flush=True)


if __name__ == "__main__":
    logging.disable()
    main(sys.argv[1], int(sys.argv[2]), sys.argv[3])
