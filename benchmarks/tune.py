"""Time and peak memory of ``redrive tune`` on a million attempts: ``make bench-tuning``.

A worker writes one delivery per number of attempts, and SQL copies those deliveries across 30 days. The command then
runs in its own process. Exits with 1 if it misses a target.

    python benchmarks/tune.py [--attempts 1000000] [--failing 10] [--ledger sqlite|postgres]
"""

from __future__ import annotations

import argparse
import contextlib
import json
import logging
import os
import sqlite3
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from typing import Any

sys.path.insert(0, str(Path(__file__).resolve().parent.parent))

import growth_fill
import psycopg
from postgres_server import benchmark_server

from redrive import Policy, Redrive, Retry, WorkerSettings
from redrive.domain.units import DAY

TARGET_S = 10
TARGET_MB = 300
TAIL = 4
"""Failing deliveries succeed at attempt 2, 3 or 4."""


def write_templates(url: str) -> None:
    """Create a ledger in which delivery n succeeds at attempt n."""
    with Redrive(url, worker=WorkerSettings(solo_children=0)) as app:
        app.init()

        @app.handler("export", policy=Policy(base="10ms"))
        async def export(ctx: Any, job: dict[str, Any]) -> None:
            if ctx.attempt < job["needs"]:
                raise Retry

        for needs in range(1, TAIL + 1):
            app.enqueue("export", {"needs": needs, "padding": "x" * 200}, key=needs)
        app.run(until_idle=True)


def copy_templates(connection: Any, count: int, failing: int) -> None:
    """Copy the rows that ``tune`` reads. ``failing`` percent of the copies need a retry."""
    numbers = f"WITH RECURSIVE g (n) AS (SELECT CAST(1 AS bigint) UNION ALL SELECT n + 1 FROM g WHERE n < {count})"
    template = f"CASE WHEN n * 37 % 100 < {failing} THEN 2 + n % {TAIL - 1} ELSE 1 END"
    shift = f"({count} - n) * {30 * DAY // count}"
    for table in ("delivery", "delivery_state", "attempt"):
        connection.execute(f"CREATE TEMPORARY TABLE original AS SELECT * FROM {table}")
        names = [column[0] for column in connection.execute("SELECT * FROM original LIMIT 0").description]
        values = [
            f"n + {TAIL}" if name == "seq" else f"{name} - {shift}" if name.endswith("_at") else name for name in names
        ]
        connection.execute(
            f"{numbers} INSERT INTO {table} SELECT {', '.join(values)} "
            f"FROM g CROSS JOIN original WHERE seq = {template}"
        )
        connection.execute("DROP TABLE original")
    connection.commit()


def fill(url: str, count: int, failing: int) -> None:
    """Fill a new ledger, without the triggers that only let deliveries start as waiting."""
    write_templates(url)
    if url.startswith("sqlite"):
        with contextlib.closing(sqlite3.connect(url.removeprefix("sqlite:///"))) as connection:
            triggers = connection.execute("SELECT name, sql FROM sqlite_master WHERE type = 'trigger'").fetchall()
            connection.executescript("".join(f"DROP TRIGGER {name};" for name, _ in triggers))
            copy_templates(connection, count, failing)
            connection.executescript(";".join(definition for _, definition in triggers))
        return
    with psycopg.connect(url, options="-c search_path=redrive -c session_replication_role=replica") as connection:
        copy_templates(connection, count, failing)
    growth_fill.settle(url)


def measure(name: str, url: str, folder: Path) -> bool:
    """Run the command, print its cost and return whether it met the targets."""
    command = [sys.executable, "-m", "redrive", "tune", "--ledger", url, "-o", "json"]
    started = time.monotonic()
    with subprocess.Popen(command, cwd=folder, stdout=subprocess.PIPE) as process:
        (finding,) = json.load(process.stdout)["items"]
        usage = os.wait4(process.pid, 0)[2]
    seconds, megabytes = time.monotonic() - started, usage.ru_maxrss * (1 if sys.platform == "darwin" else 1024) / 1e6
    assert finding["recommendation"]["attempts_interval"] == [TAIL, TAIL], finding["summary"]
    print(
        f"{name}: {finding['totals']['attempts']:,} attempts of {finding['totals']['deliveries']:,} deliveries in "
        f"{seconds:.1f} s ({usage.ru_utime + usage.ru_stime:.1f} s of client CPU) and {megabytes:.0f} MB "
        f"(targets: {TARGET_S} s, {TARGET_MB} MB)",
        flush=True,
    )
    return seconds <= TARGET_S and megabytes <= TARGET_MB


def main() -> int:
    """Run the benchmark on each ledger."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--attempts", type=int, default=1_000_000)
    parser.add_argument("--failing", type=int, default=10, help="percentage of deliveries that need a retry")
    parser.add_argument("--ledger", choices=("sqlite", "postgres"), action="append")
    args = parser.parse_args()
    logging.disable(logging.WARNING)
    met = []
    for name in args.ledger or ("sqlite", "postgres"):
        with contextlib.ExitStack() as stack:
            folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
            url = f"sqlite:///{folder}/redrive.db"
            if name == "postgres":
                server = stack.enter_context(benchmark_server(folder))
                url = server.url(server.create_database())
            fill(url, round(args.attempts / (1 + args.failing / 100 * TAIL / 2)), args.failing)
            met.append(measure(name, url, folder))
    return 0 if all(met) else 1


if __name__ == "__main__":
    sys.exit(main())
