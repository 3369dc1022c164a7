"""Print the rates of the redrive on ``PYTHONPATH`` as JSON. Arguments: an empty database's URL, and a job count."""

from __future__ import annotations

import json
import logging
import sqlite3
import sys
import time
from contextlib import closing

import psycopg

import redrive
from benchmarks.scenario import Figures
from benchmarks.support.noop_jobs import application, drain_rate, enqueue_rate
from redrive import JobSpec, Policy, Redrive


def single_rate(app: Redrive, count: int) -> float:
    started_at = time.perf_counter()
    for number in range(count):
        app.enqueue("noop", {"n": number}, key=f"single-{number}")
    return count / (time.perf_counter() - started_at)


def transaction_rate(app: Redrive, url: str, count: int) -> float:
    """Return the rate of application transactions that each enqueue one job."""
    is_sqlite = url.startswith("sqlite")
    with closing(sqlite3.connect(url.removeprefix("sqlite:///")) if is_sqlite else psycopg.connect(url)) as conn:
        started_at = time.perf_counter()
        for number in range(count):
            conn.execute("BEGIN IMMEDIATE" if is_sqlite else "SELECT 1")
            app.enqueue("noop", {"n": number}, key=f"transaction-{number}", connection=conn)
            conn.commit()
        return count / (time.perf_counter() - started_at)


def measure(url: str, count: int) -> Figures:
    with application(url) as app:

        @app.handler("fail", policy=Policy(max_attempts=2, base="1h", cap="1h", jitter="equal"))
        async def fail(context: object, payload: object) -> None:
            raise ConnectionError("the service is down")

        app.init()
        rates = {"batch": enqueue_rate(app, (JobSpec("noop", {"n": n}, key=n) for n in range(count)))}
        rates["drain"] = drain_rate(app, count)
        enqueue_rate(app, (JobSpec("fail", {"n": n}, key=n) for n in range(count // 2)))
        rates["failures"] = drain_rate(app, count // 2, succeeds=False)
        rates["enqueue"] = single_rate(app, count // 20)
        rates["transaction"] = transaction_rate(app, url, count // 20)
        return rates


if __name__ == "__main__":
    logging.disable()
    print(json.dumps({"module": redrive.__file__, **measure(sys.argv[1], int(sys.argv[2]))}))
