"""Print the rates of the redrive on ``PYTHONPATH`` as JSON, once for each line of input.

The arguments are an empty database's URL, and the number of jobs per round.
"""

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


def single_rate(app: Redrive, numbers: range) -> float:
    started_at = time.perf_counter()
    for number in numbers:
        app.enqueue("noop", {"n": number}, key=f"single-{number}")
    return len(numbers) / (time.perf_counter() - started_at)


def transaction_rate(app: Redrive, url: str, numbers: range) -> float:
    """Return the rate of application transactions that each enqueue one job."""
    is_sqlite = url.startswith("sqlite")
    with closing(sqlite3.connect(url.removeprefix("sqlite:///")) if is_sqlite else psycopg.connect(url)) as conn:
        started_at = time.perf_counter()
        for number in numbers:
            conn.execute("BEGIN IMMEDIATE" if is_sqlite else "SELECT 1")
            app.enqueue("noop", {"n": number}, key=f"transaction-{number}", connection=conn)
            conn.commit()
        return len(numbers) / (time.perf_counter() - started_at)


def measure_round(app: Redrive, url: str, numbers: range) -> Figures:
    count = len(numbers)
    singles, failures = numbers[: count // 20], numbers[: count // 2]
    rates = {"enqueue": single_rate(app, singles), "transaction": transaction_rate(app, url, singles)}
    rates["batch"] = enqueue_rate(app, (JobSpec("noop", {"n": n}, key=n) for n in numbers))
    rates["drain"] = drain_rate(app, count + 2 * len(singles))
    enqueue_rate(app, (JobSpec("fail", {"n": n}, key=n) for n in failures))
    rates["failures"] = drain_rate(app, len(failures), succeeds=False)
    return rates


def main(url: str, count: int) -> None:
    with application(url) as app:

        @app.handler("fail", policy=Policy(max_attempts=2, base="1h", cap="1h", jitter="equal"))
        async def fail(context: object, payload: object) -> None:
            raise ConnectionError("the service is down")

        app.init()
        for index, _ in enumerate(sys.stdin):
            rates = measure_round(app, url, range(index * count, (index + 1) * count))
            print(json.dumps({"module": redrive.__file__, **rates}), flush=True)


if __name__ == "__main__":
    logging.disable()
    main(sys.argv[1], int(sys.argv[2]))
