"""The time to restore and to erase one tenant among 10,000, against one among 1,000.

    .venv/bin/python benchmarks/erasure.py [--tenants 10000] [--runs 9] [--only postgres]

Each tenant has jobs, an event, a sweep partition and an archived batch of 20 rows, in the ledger's database. The
measured tenants and a fifth of the others have an endpoint. The others' archives are copies, made in SQL.
The two sizes alternate. Exit status 1: the larger one takes over twice as long.
"""

from __future__ import annotations

import argparse
import sys
import tempfile
import time
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path
from statistics import median

import sqlalchemy as sa

from benchmarks.support.postgres_server import benchmark_server
from redrive import AddressPolicy, JobSpec, Policy, Redrive
from redrive.cleanup.archive_tables import ARCHIVE, ARCHIVE_PART, ARCHIVE_ROW
from redrive.cleanup.tables import PARTITION
from redrive.webhooks.publish import Event

BAR = 2.0
ROWS = 20
POLICY = {
    "table": "note",
    "tenant": "tenant",
    "age": "at",
    "keep": "180d",
    "archive": "30d",
    "holds": {"table": "hold", "object": "note", "tenant": "tenant"},
}
SCHEMA = (
    "CREATE TABLE note (id INTEGER PRIMARY KEY, tenant TEXT NOT NULL, at TIMESTAMP NOT NULL, body TEXT)",
    "CREATE INDEX note_age ON note (tenant, at, id)",
    "CREATE TABLE hold (id INTEGER PRIMARY KEY, tenant TEXT, note INTEGER)",
    "CREATE INDEX hold_note ON hold (note)",
)


def fill(app: Redrive, tenant_count: int, runs: int) -> tuple[str, list[str]]:
    """Create every tenant's data. Return the sweep, and the tenants to measure."""
    tenants = [f"tenant-{number:05}" for number in range(tenant_count)]
    measured = tenants[:: tenant_count // (2 * runs)][: 2 * runs]
    app.init()
    target = app.cleanup_policies.target("notes")
    with target.write_transaction() as db:
        for statement in SCHEMA:
            db.exec_driver_sql(statement)
        notes = [{"id": number, "tenant": tenant} for number, tenant in enumerate(measured * ROWS)]
        db.execute(sa.text("INSERT INTO note VALUES (:id, :tenant, '2020-01-01', 'text')"), notes)
    app.sweeps.install()
    sweep = app.sweeps.run("notes").id
    app.run(burst=True)
    with target.write_transaction(statement_ms=120_000) as db:
        copy_archive(db, measured[0], sorted(set(tenants) - set(measured)))
    for tenant in sorted({*tenants[::5], *measured}):
        app.endpoints(tenant).create("https://127.0.0.1/hooks")  # no worker runs, so nothing is sent
    policy = Policy()
    for start in range(0, tenant_count, 100):
        page = tenants[start : start + 100]
        app.publish_many(Event("order.paid", {}, 1, tenant) for tenant in page)
        jobs = (JobSpec("mail", {}, key, tenant, policy=policy) for tenant in page for key in range(5))
        app.enqueue_many(jobs, allow_unknown=True)
    with target.write_transaction(statement_ms=120_000) as db:
        if db.dialect.name == "postgresql":
            db.exec_driver_sql("ANALYZE")
    return sweep, measured


def copy_archive(db: sa.Connection, source: str, tenants: list[str]) -> None:
    """Give each tenant a copy of the partition and archived batch of the tenant ``source``, with other row keys."""
    copies = sa.Table("copies", sa.MetaData(), sa.Column("n", sa.Integer), sa.Column("name", sa.Text))
    copies.create(db)
    db.execute(sa.insert(copies), [{"n": number, "name": name} for number, name in enumerate(tenants, 1000)])
    number, name = copies.c

    def copy(table: sa.Table, condition: sa.ColumnElement[bool], **changes: object) -> None:
        values = {**dict(table.c.items()), **changes}
        rows = sa.select(*values.values()).select_from(table.join(copies, condition))
        db.execute(sa.insert(table).from_select(list(values), rows))

    batch = db.scalar(sa.select(ARCHIVE.c.id).where(ARCHIVE.c.tenant == source))
    part = db.scalar(sa.select(ARCHIVE_PART.c.id).where(ARCHIVE_PART.c.archive == batch))
    key = f"n * {ROWS} + number"
    cells = (
        f"json_set(cells, '$[0]', {key}, '$[1]', name)"
        if db.dialect.name == "sqlite"
        else f"ARRAY[CAST({key} AS text), name, cells[3], cells[4]]"
    )
    copy(PARTITION, PARTITION.c.tenant == source, delivery=name, number=number, tenant=name)
    copy(ARCHIVE_ROW, ARCHIVE_ROW.c.part == part, part=number, cells=sa.literal_column(cells))
    copy(ARCHIVE_PART, ARCHIVE_PART.c.id == part, id=number, archive=name)
    copy(ARCHIVE, ARCHIVE.c.id == batch, id=name, number=number, tenant=name)
    copies.drop(db)


def restore(app: Redrive, sweep: str, tenant: str) -> None:
    assert app.sweeps.restore(sweep, tenant=tenant, reason="benchmark").restored == ROWS


def erase(app: Redrive, sweep: str, tenant: str) -> None:
    report = app.erase_tenant(tenant, reason="benchmark", wait=0)
    assert (report.state, report.counts["archived_records"], report.counts["deliveries"]) == ("done", ROWS, 7), report


def compare(database: str, new_url: Callable[[int], str], options: argparse.Namespace) -> bool:
    """Print the median times at both sizes, and return whether they meet the bar."""
    sizes, ratios = (options.tenants // 10, options.tenants), []
    settings = {"secret_keys": ["k" * 32], "address_policy": AddressPolicy.build(["127.0.0.0/8"], [443], False)}
    with ExitStack() as stack:
        apps = {
            size: stack.enter_context(Redrive(new_url(size), cleanup={"notes": POLICY}, **settings)) for size in sizes
        }
        contents = {size: fill(app, size, options.runs) for size, app in apps.items()}
        for offset, operation in enumerate((restore, erase)):
            times: dict[int, list[float]] = {size: [] for size in sizes}
            for run in range(options.runs):
                for size, (sweep, tenants) in contents.items():
                    started = time.perf_counter()
                    operation(apps[size], sweep, tenants[2 * run + offset])
                    times[size].append(time.perf_counter() - started)
            small, large = (median(times[size]) * 1000 for size in sizes)
            ratios.append(large / small)
            print(
                f"{database} {operation.__name__}: {small:.0f} ms among {sizes[0]:,} tenants,"
                f" {large:.0f} ms among {sizes[1]:,}, ratio {large / small:.2f} (bar {BAR})"
            )
    return max(ratios) <= BAR


def main() -> int:
    parser = argparse.ArgumentParser(description="restoring and erasing one tenant among many")
    parser.add_argument("--tenants", type=int, default=10_000, help="the larger size; the smaller is a tenth of it")
    parser.add_argument("--runs", type=int, default=9)
    parser.add_argument("--only", choices=["sqlite", "postgres"])
    options, results = parser.parse_args(), []
    with tempfile.TemporaryDirectory(prefix="redrive-bench-") as folder:
        if options.only != "postgres":
            results.append(compare("sqlite", lambda size: f"sqlite:///{folder}/{size}.db", options))
        if options.only != "sqlite":
            with benchmark_server(Path(folder)) as server:
                results.append(compare("postgres", lambda size: server.url(server.create_database()), options))
    return int(not all(results))


if __name__ == "__main__":
    sys.exit(main())
