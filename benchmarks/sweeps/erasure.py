"""The time to restore and to erase one tenant among 10,000, against one among 1,000.

Each tenant has jobs, an event, a sweep partition and an archived batch of 20 rows, in the ledger's database. The
measured tenants and a fifth of the others have an endpoint. The others' archives are copies, made in SQL.
"""

import time
from contextlib import ExitStack
from statistics import median

import sqlalchemy as sa

from benchmarks.scenario import Context, Figures
from redrive import AddressPolicy, JobSpec, Redrive
from redrive.domain.policy import JOBS
from redrive.sweeps.database.archive_tables import ARCHIVE, ARCHIVE_PART, ARCHIVE_ROW
from redrive.sweeps.database.tables import PARTITION
from redrive.webhooks.publish import Event

SIZES = (1_000, 10_000)
SAMPLES = 5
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


def fill(app: Redrive, tenant_count: int) -> tuple[str, list[str]]:
    """Create every tenant's data. Return the sweep, and the tenants to measure."""
    tenants = [f"tenant-{number:05}" for number in range(tenant_count)]
    measured = tenants[:: tenant_count // (2 * SAMPLES)][: 2 * SAMPLES]
    app.init()
    target = app.cleanup_policies._target("notes")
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
    for start in range(0, tenant_count, 100):
        page = tenants[start : start + 100]
        app.publish_many(Event("order.paid", {}, 1, tenant) for tenant in page)
        jobs = (JobSpec("mail", {}, key, tenant, policy=JOBS) for tenant in page for key in range(5))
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


def measure(database: str, context: Context) -> Figures:
    """Return the median milliseconds of each operation at each size. The sizes alternate."""
    settings = {
        "secret_keys": ["k" * 32],
        "endpoint_address_policy": AddressPolicy.build(["127.0.0.0/8"], [443], False),
    }
    times: dict[str, list[float]] = {}
    with ExitStack() as stack:
        ledgers = {}
        for size in SIZES:
            url = stack.enter_context(context.ledger_url(database))
            app = stack.enter_context(Redrive(url, cleanup={"notes": POLICY}, **settings))
            ledgers[size] = (app, *fill(app, context.scaled(size)))
        for number, operation in enumerate([restore, erase] * SAMPLES):
            for size, (app, sweep, tenants) in ledgers.items():
                started_at = time.perf_counter()
                operation(app, sweep, tenants[number])
                times.setdefault(f"{operation.__name__}_{size}", []).append(time.perf_counter() - started_at)
    return {name: median(samples) * 1000 for name, samples in times.items()}
