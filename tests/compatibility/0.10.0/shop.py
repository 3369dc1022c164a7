"""An application with a job that saves checkpoints, and sweeps of tables that have no foreign keys."""

import os

import sqlalchemy as sa

from redrive import AddressPolicy, Context, Permanent, Redrive, WorkerSettings

LEDGER = os.environ["REDRIVE_LEDGER"]
PORT = int(os.environ["PORT"])
URL = f"http://127.0.0.1:{PORT}"
SWEEP = "notes:2026-01-01T00:00Z"
POLICY = {"tenant": "tenant_id", "age": "created_at", "timezone": "UTC", "keep": "1d", "holds": False}
POLICIES = {
    "notes": {
        **POLICY,
        "table": "note",
        "archive": "1mo",
        "references": ["note.contact_id -> contact"],
        "without_tenant": "sweep",
    },
    "contacts": {**POLICY, "table": "contact", "not_references": ["upload.contact_id"]},
    "uploads": {
        **POLICY,
        "table": "upload",
        "without_tenant": "ignore",
        "after_delete": {"handler": "remove-file", "columns": ["path"], "skip_if_in_use": True},
    },
}
os.environ |= {"JOBS_URL": f"{URL}/jobs", "PAGES_URL": f"{URL}/pages", "JOBS_SECRET": "whsec_" + "c2hvcCEh" * 4}
database = sa.create_engine(LEDGER.replace("postgresql://", "postgresql+psycopg://"), poolclass=sa.NullPool)
exported_pages, sent_mail, removed_files = [], [], []


def build(after_page=lambda ctx: None, **options):
    app = Redrive(
        address_policy=AddressPolicy.build(["127.0.0.0/8"], [PORT], allow_http=True),
        endpoint_address_policy=AddressPolicy(),
        alert_error_message=True,
        public_url="https://redrive.example.com",
        log_url="https://logs.example.com/?q={delivery_id}&from={start_ms}",
        cleanup=POLICIES,
        worker=WorkerSettings(slots=1, solo_children=0),
        **options,
    )
    app.bind(database)
    app.handler("remove-file")(lambda ctx, row: removed_files.append(row["path"]))
    app.handler("report")(lambda ctx, payload: None)

    @app.task(name="mail")
    def mail(ctx: Context, address: str) -> None:
        if "@" not in address:
            raise Permanent("invalid address")
        sent_mail.append([ctx.tenant, address])

    @app.task(name="export", max_attempts=1)
    def export(ctx: Context, pages: int) -> None:
        for page in range(ctx.saved or 0, pages):
            exported_pages.append({"page": page, "saved": ctx.saved})
            after_page(ctx)
            ctx.checkpoint(page + 1)
        mail.using(key=ctx.delivery_id).enqueue("exports@example.com")

    return app, mail, export


app, mail, export = build()
