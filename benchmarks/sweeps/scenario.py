"""A cleanup sweep against the best delete loop that one writes by hand, on one table in the same run.

    .venv/bin/python benchmarks/sweep.py [--rows 300000] [--runs 5] [--archive]

The loop is one statement a batch: a keyset cursor, the legal holds, 5,000 rows, and no record of anything. Ours keeps
its receipts. Exit status 1: less than 0.8 of the loop's rate, or it slows down as dead rows gather. With
``--archive`` ours also keeps a copy of every row, and must reach 0.5 of the loop's rate.

    .venv/bin/python benchmarks/sweep.py --partitions 1000000 [--limit 480] [--divide] [--work]

This admits a sweep of so many tenants with one old row each, and samples the memory of the process that does. With
``--divide`` a function of the application yields the partitions. With ``--work`` a worker then works through them. Exit
status 1: memory grew, or the time was up.
"""

from __future__ import annotations

import argparse
import os
import sys
import tempfile
import threading
import time
from datetime import UTC, datetime, timedelta
from pathlib import Path
from statistics import median

import psycopg

from benchmarks.support.measure import rss_thirds, sampled_memory
from benchmarks.support.postgres_server import benchmark_server
from redrive import Redrive

BAR = 0.8
ARCHIVE_BAR = 0.5
FLAT = 1.3
"""Most that the last third of the batches may take for each row, compared with the first."""
GROWS = 1.1
"""Most memory in the last third of an admission, compared with the first."""
POLICY = {
    "table": "note",
    "tenant": "tenant_id",
    "age": "created_at",
    "keep": "180d",
    "holds": {"table": "legal_hold", "object": "note_id", "tenant": "tenant_id", "released": "released_at"},
    "partition": 10_000_000,
}
HOLDS = """
CREATE TABLE legal_hold (id bigserial PRIMARY KEY, tenant_id text, note_id bigint, released_at timestamptz);
CREATE INDEX ON legal_hold (note_id);
INSERT INTO legal_hold (tenant_id, note_id) SELECT 'acme', n * 1000 FROM generate_series(1, 100) n
"""
NOTES = """
DROP TABLE IF EXISTS note;
CREATE TABLE note (id bigint PRIMARY KEY, tenant_id text NOT NULL, created_at timestamptz NOT NULL, body text);
INSERT INTO note
SELECT n, 'acme', now() - interval '900 days' + n * interval '10 seconds', repeat('x', 100)
FROM generate_series(1, {rows}) n;
CREATE INDEX note_age ON note (tenant_id, created_at, id)
"""
TENANTS = """
CREATE TABLE note (id bigint PRIMARY KEY, tenant_id text NOT NULL, created_at timestamptz NOT NULL);
INSERT INTO note SELECT n, 'tenant-' || n, now() - interval '900 days' FROM generate_series(1, {rows}) n;
CREATE INDEX note_age ON note (tenant_id, created_at, id)
"""
LOOP = """
WITH chosen AS MATERIALIZED (
    SELECT id, created_at FROM note n
    WHERE tenant_id = 'acme' AND created_at < %s AND (created_at, id) > (%s, %s) AND NOT EXISTS (
        SELECT FROM legal_hold h WHERE h.note_id = n.id AND h.tenant_id = n.tenant_id AND h.released_at IS NULL)
    ORDER BY created_at, id LIMIT 5000),
gone AS (DELETE FROM note n USING chosen c WHERE n.id = c.id RETURNING n.created_at, n.id)
SELECT count(*), max(created_at), max(id) FROM gone
"""


def fill(conn: psycopg.Connection, rows: int) -> None:
    conn.execute(NOTES.format(rows=rows))
    conn.execute("VACUUM ANALYZE note")
    conn.execute("CHECKPOINT")


def manual_delete_rate(conn: psycopg.Connection) -> float:
    """Rows a second."""
    cutoff, cursor, total = datetime.now(UTC) - timedelta(days=180), (datetime(1970, 1, 1, tzinfo=UTC), 0), 0
    started_at = time.perf_counter()
    while True:
        count, *last = conn.execute(LOOP, (cutoff, *cursor)).fetchone()
        total += count
        if count < 5000:
            return total / (time.perf_counter() - started_at)
        cursor = tuple(last)


def ours(app: Redrive, conn: psycopg.Connection) -> tuple[float, float]:
    """Rows a second, and how much longer a row takes in the last third of the batches than in the first."""
    sweep = app.sweeps.run("notes").id
    app.run(burst=True)
    rate = "SELECT deleted * 1e6 / (ended_at - began_at) FROM redrive_cleanup.redrive_partition WHERE sweep = %s"
    batches = conn.execute(
        "SELECT at, deleted FROM redrive_cleanup.redrive_receipt WHERE sweep = %s ORDER BY number", (sweep,)
    ).fetchall()
    third = len(batches) // 3
    # A receipt has the time at which its batch began.
    first, last = (
        (part[-1][0] - part[0][0]) / sum(deleted for _, deleted in part[:-1])
        for part in (batches[third // 2 : third + third // 2], batches[-third:])
    )
    time.sleep(1.0)  # the next sweep has a name of its own
    return float(conn.execute(rate, (sweep,)).fetchone()[0]), last / first


def measure_admission(app: Redrive, partitions: int, limit_s: float, *, divided: bool, work: bool) -> int:
    """Admit a sweep of so many partitions, and say what that took."""
    at = datetime.now(UTC).replace(microsecond=0)
    name = f"notes:{at:%Y-%m-%dT%H:%M:%SZ}"
    timer = threading.Timer(limit_s, app.sweeps.cancel, [name], {"reason": "the time is up"})
    timer.daemon = True
    timer.start()
    started_at = time.perf_counter()
    with sampled_memory(os.getpid()) as memory:
        admitted_count = app.sweeps.run("notes", at).partitions
    elapsed_s = time.perf_counter() - started_at
    timer.cancel()
    first, second, last = rss_thirds(memory)
    # A function's partitions are all listed first, which takes less memory than putting them on the ledger.
    compared, third_name = (second, "second") if divided else (first, "first")
    print(
        f"{compared:.0f} MiB in the {third_name} third, {last:.0f} in the last, {max(memory):.0f} at most (bar {GROWS})"
    )
    if work:
        started_at = time.perf_counter()
        app.run(burst=True)
        elapsed_s = time.perf_counter() - started_at
        print(f"worked through in {elapsed_s:.0f} s, {elapsed_s / admitted_count * 1e3:.1f} ms each")
    return int(admitted_count < partitions or last > GROWS * compared)


def main() -> int:
    parser = argparse.ArgumentParser(description="a cleanup sweep against a delete loop written by hand")
    parser.add_argument("--rows", type=int, default=300_000)
    parser.add_argument("--runs", type=int, default=5)
    parser.add_argument("--partitions", type=int, metavar="N", help="admit a sweep of so many partitions instead")
    parser.add_argument("--limit", type=float, default=480, metavar="SECONDS", help="end the admission after so long")
    parser.add_argument("--divide", action="store_true", help="have a function yield the partitions")
    parser.add_argument("--work", action="store_true", help="work through the partitions, too")
    parser.add_argument("--archive", action="store_true", help="archive the deleted rows")
    options = parser.parse_args()
    partitions = ({"tenant": f"tenant-{n}", "key": "all"} for n in range(1, (options.partitions or 0) + 1))
    policy = {**POLICY, **({"divide": lambda db, before: partitions} if options.divide else {})}
    policy |= {"archive": "30d"} if options.archive else {}
    bar = ARCHIVE_BAR if options.archive else BAR
    with tempfile.TemporaryDirectory(prefix="redrive-bench-") as folder, benchmark_server(Path(folder)) as server:
        url = server.url(server.create_database())
        with psycopg.connect(url, autocommit=True) as conn, Redrive(url, cleanup={"notes": policy}) as app:
            conn.execute(HOLDS)
            if options.partitions is None:
                fill(conn, 1)
            else:
                conn.execute(TENANTS.format(rows=options.partitions))
                conn.execute("VACUUM ANALYZE note")
            app.init()
            app.sweeps.install()
            if options.partitions is not None:
                return measure_admission(
                    app, options.partitions, options.limit, divided=options.divide, work=options.work
                )
            loops, sweeps, growth = [], [], []
            for _ in range(options.runs):
                fill(conn, options.rows)
                loops.append(manual_delete_rate(conn))
                fill(conn, options.rows)
                rate, grown = ours(app, conn)
                sweeps.append(rate)
                growth.append(grown)
    ratio = median(sweep_rate / loop for sweep_rate, loop in zip(sweeps, loops, strict=True))
    print(f"by hand {median(loops):,.0f} rows/s, ours {median(sweeps):,.0f} rows/s, ratio {ratio:.2f} (bar {bar})")
    print(f"a row at the end takes {median(growth):.2f} of one at the beginning (bar {FLAT})")
    return int(ratio < bar or median(growth) > FLAT)


if __name__ == "__main__":
    sys.exit(main())
