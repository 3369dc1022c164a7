"""An application that is bound to its engine, with a task, async middleware and an archiving sweep."""

import os
from contextvars import ContextVar

import sqlalchemy as sa

from redrive import AddressPolicy, Permanent, Redrive, WorkerSettings

LEDGER = os.environ["REDRIVE_LEDGER"]
PORT = int(os.environ["PORT"])
URL = f"http://127.0.0.1:{PORT}"
SWEEP = "notes:2026-01-01T00:00Z"
NOTES = {
    "table": "note",
    "tenant": "tenant_id",
    "age": "created_at",
    "timezone": "America/Los_Angeles",
    "keep": "1 day",
    "tenants": {"table": "org", "column": "id", "keep": "retention_days", "unit": "d", "forever": 0},
    "holds": False,
    "archive": "1mo",
    "after_delete": {"handler": "remove-file", "columns": ["path"], "check_reuse": ["path"]},
}
os.environ |= {"JOBS_URL": f"{URL}/jobs", "JOBS_SECRET": "whsec_" + "c2hvcCEh" * 4}
database = sa.create_engine(LEDGER.replace("postgresql://", "postgresql+psycopg://"), poolclass=sa.NullPool)
current_tenant = ContextVar("current_tenant")
charges, removed_files = [], []


def build(**options):
    app = Redrive(
        secret_keys=["the key that encrypts the secrets of this shop"],
        address_policy=AddressPolicy.build(["127.0.0.0/8"], [PORT], allow_http=True),
        endpoint_address_policy=AddressPolicy(),
        task_defaults={"max_attempts": 2},
        cleanup={"notes": NOTES},
        worker=WorkerSettings(slots=1, solo_children=0),
        **options,
    )
    app.bind(database)
    app.handler("remove-file")(lambda ctx, row: removed_files.append(row["path"]))
    app.handler("page")(lambda ctx, notice: None)

    @app.hooks.around_job
    async def set_tenant(ctx, payload):
        current_tenant.set(ctx.tenant)
        yield

    @app.task(name="charge")
    def charge(amount: int) -> None:
        if amount < 0:
            raise Permanent("declined")
        charges.append([current_tenant.get(), amount])

    return app, charge


app, charge = build()
