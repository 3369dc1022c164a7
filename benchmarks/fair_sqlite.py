"""Fair claims and plain first-in-first-out ones, drained by one worker process from a copy of the same SQLite file.

For FIFO the worker's process has the claim of the release before fair ones put in the fair one's place
(``fifo_sqlite.sql``): one statement for each route and priority.
"""

from __future__ import annotations

import argparse
import json
import sqlite3
import time
from collections.abc import Sequence
from contextlib import closing
from pathlib import Path
from typing import Any

from common import (
    Figures,
    assert_all_delivered,
    assert_full,
    assert_verified,
    cpu_seconds,
    ledger_url,
    settle,
)
from fair_loads import fairness_figures, loads

from redrive import Redrive
from redrive.domain.ports import ClaimResult, LaneDemand
from redrive.ledger.sqlite import reserve as reserving
from redrive.ledger.sqlite.fair import SqliteRotation
from redrive.ledger.sqlite.statements import parse_numbered_sql, sql
from redrive.ledger.sqlite.tx import RawTx
from redrive.worker.settings import WorkerSettings

FIFO = parse_numbered_sql((Path(__file__).resolve().parent / "fifo_sqlite.sql").read_text())
ORDER = "SELECT d.tenant FROM attempt a JOIN delivery d ON d.seq = a.seq ORDER BY a.started_at, a.worker, a.seq"
CLAIMS = "SELECT count(*) FROM (SELECT DISTINCT started_at, worker FROM attempt)"


def first_in_first_out(
    tx: RawTx,
    now: int,
    worker: int,
    routes: Sequence[int],
    wants: LaneDemand,
    lease_us: int,
    turns: SqliteRotation,
    *,
    solo: bool,
    without: Sequence[tuple[str, str]] = (),
) -> ClaimResult:
    """In the place of ``redrive.ledger.sqlite.reserve.reserve``."""
    limit = 0 if solo else sum(wants)
    seqs: list[int] = []
    for route, priority in ((route, priority) for route in routes for priority in range(4)):
        if len(seqs) < limit:
            seqs += [seq for (seq,) in tx.rows(FIFO, (route, priority, now, limit - len(seqs)))]
    if not seqs:
        return ClaimResult([], [])
    leases, wait_times = reserving._read_leases(tx, seqs, now, now + lease_us)
    if tx.run(sql("reserve_update"), (json.dumps(seqs), now, worker, now + lease_us)) != len(seqs):
        raise SystemExit("fifo_sqlite.sql selected what cannot be reserved")
    return ClaimResult(leases, wait_times)


def application(arguments: argparse.Namespace) -> Redrive:
    app = Redrive(ledger_url(arguments.file), worker=WorkerSettings(slots=arguments.slots))

    @app.handler("noop")
    async def noop(context: object, payload: object) -> None:
        pass

    return app


def fill(arguments: argparse.Namespace) -> Figures | None:
    with application(arguments) as app:
        loads(arguments.scale)[arguments.load].fill(app)
    settle(arguments.file)
    return None


def drain(arguments: argparse.Namespace) -> Figures:
    load = loads(arguments.scale)[arguments.load]
    claim_calls = 0
    reserve = first_in_first_out if arguments.role == "fifo" else reserving.reserve

    def counted(*args: Any, **options: Any) -> ClaimResult:
        nonlocal claim_calls
        claim_calls += 1
        return reserve(*args, **options)

    reserving.reserve = counted
    app = application(arguments)
    cpu, started_at = cpu_seconds(), time.perf_counter()
    app.run(until_idle=True)
    elapsed_s, cpu = time.perf_counter() - started_at, cpu_seconds() - cpu
    app.close()
    assert_all_delivered(arguments.file, load.count)
    assert_full(arguments.file)
    if arguments.check:
        assert_verified(arguments.file)
    with closing(sqlite3.connect(arguments.file)) as conn:
        order = [tenant for (tenant,) in conn.execute(ORDER)]
        (claims,) = conn.execute(CLAIMS).fetchone()
    return {
        "value": load.count / elapsed_s,
        "cpu_us": cpu / load.count * 1e6,
        **fairness_figures(load, order, arguments.scale),
        "slots": arguments.slots,
        "claims": claims,
        "empty": claim_calls - claims,
    }


def main() -> None:
    parser = argparse.ArgumentParser()
    parser.add_argument("role", choices=("fill", "fair", "fifo"))
    parser.add_argument("--file", type=Path, required=True)
    parser.add_argument("--load", required=True)
    parser.add_argument("--scale", type=float, default=1.0)
    parser.add_argument("--slots", type=int, default=500)
    parser.add_argument("--check", action="store_true")
    arguments = parser.parse_args()
    figures = fill(arguments) if arguments.role == "fill" else drain(arguments)
    if figures is not None:
        print(json.dumps(figures), flush=True)


if __name__ == "__main__":
    main()
