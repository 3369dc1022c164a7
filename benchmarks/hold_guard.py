"""The rate of concurrent writers of a hold table with the guard installed, against their rate without it.

    .venv/bin/python benchmarks/hold_guard.py [--writers 8] [--runs 7] [--seconds 2] [--bare]

Each transaction favourites a status: it inserts a row into the hold table and increments the status's counter. With
``--bare`` it is only the insert, in autocommit mode, which is the worst case for the guard. No sweep is running. Runs
with and without the guard alternate. Exit status 1: the writers keep less than 0.9 of their rate.
"""

from __future__ import annotations

import argparse
import random
import sys
import tempfile
import time
from concurrent.futures import Executor, ProcessPoolExecutor
from multiprocessing import get_context
from pathlib import Path
from statistics import median

import psycopg
from postgres_server import benchmark_server

from redrive import Redrive

BAR = 0.9
STATUSES = 100_000
POLICY = {
    "table": "statuses",
    "tenant": False,
    "age": "created_at",
    "keep": "180d",
    "holds": {"table": "favourites", "object": "status_id"},
}
SCHEMA = f"""
CREATE TABLE statuses (id bigint PRIMARY KEY, created_at timestamptz NOT NULL, favourites_count int NOT NULL);
INSERT INTO statuses SELECT n, now(), 0 FROM generate_series(1, {STATUSES}) n;
CREATE INDEX ON statuses (created_at, id);
CREATE TABLE favourites (
    id bigserial PRIMARY KEY,
    account_id bigint NOT NULL,
    status_id bigint NOT NULL REFERENCES statuses ON DELETE CASCADE
);
CREATE INDEX ON favourites (status_id)
"""
INSERT = "INSERT INTO favourites (account_id, status_id) VALUES (%s, %s)"
INCREMENT = "UPDATE statuses SET favourites_count = favourites_count + 1 WHERE id = %s"


def write(url: str, account: int, start: float, seconds: float, bare: bool) -> int:
    """Write until ``seconds`` after ``start``, and return the number of commits since ``start``."""
    commits = 0
    with psycopg.connect(url, autocommit=bare) as conn:
        while (now := time.monotonic()) < start + seconds:
            status = random.randint(1, STATUSES)
            conn.execute(INSERT, (account, status))
            if not bare:
                conn.execute(INCREMENT, (status,))
                conn.commit()
            commits += now >= start
    return commits


def rate(pool: Executor, url: str, options: argparse.Namespace) -> float:
    """Return the writers' transactions per second on an empty hold table, after a short warm-up."""
    with psycopg.connect(url, autocommit=True) as conn:
        conn.execute("TRUNCATE favourites")
        conn.execute("VACUUM ANALYZE statuses")
    start = time.monotonic() + 0.4
    writers = [pool.submit(write, url, n, start, options.seconds, options.bare) for n in range(options.writers)]
    return sum(writer.result() for writer in writers) / options.seconds


def main() -> int:
    parser = argparse.ArgumentParser(description="writers of a hold table, with and without the guard")
    parser.add_argument("--writers", type=int, default=8)
    parser.add_argument("--runs", type=int, default=7)
    parser.add_argument("--seconds", type=float, default=2, help="duration of each run")
    parser.add_argument("--bare", action="store_true", help="write nothing but the hold, in autocommit mode")
    options = parser.parse_args()
    rates: dict[bool, list[float]] = {False: [], True: []}
    with (
        tempfile.TemporaryDirectory(prefix="redrive-bench-") as folder,
        benchmark_server(Path(folder)) as server,
        ProcessPoolExecutor(options.writers, get_context("spawn")) as pool,
    ):
        url = server.url(server.create_database())
        with psycopg.connect(url) as conn:
            conn.execute(SCHEMA)
        with Redrive(f"sqlite:///{folder}/ledger.db", cleanup={"statuses": {**POLICY, "database": url}}) as app:
            app.init()
            rate(pool, url, options)  # starts the writer processes
            for run in range(options.runs):
                for guarded in (False, True) if run % 2 else (True, False):
                    (app.sweeps.install if guarded else app.sweeps.uninstall)()
                    rates[guarded].append(rate(pool, url, options))
    ratio = median(guarded / plain for guarded, plain in zip(rates[True], rates[False], strict=True))
    print(
        f"{options.writers} writers: {median(rates[False]):,.0f} transactions/s without the guard,"
        f" {median(rates[True]):,.0f} with it, ratio {ratio:.2f} (bar {BAR})"
    )
    return int(ratio < BAR)


if __name__ == "__main__":
    sys.exit(main())
