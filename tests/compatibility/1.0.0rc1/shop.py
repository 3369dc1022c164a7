"""An application with alerts, a schedule, a batch member that saves checkpoints, and a sweep under legal holds."""

import os

import sqlalchemy as sa
from pydantic import BaseModel

from redrive import Context, Permanent, Policy, Redrive, WorkerSettings

LEDGER = os.environ["REDRIVE_LEDGER"]
MESSAGE = b'{"order": 7}'
NOTES = {
    "table": "note",
    "tenant": "tenant_id",
    "age": "created_at",
    "timezone": "UTC",
    "keep": "1d",
    "holds": {"table": "legal_hold", "object": "note_id", "tenant": "tenant_id"},
    "references": ["note.root -> note"],
    "children": [{"table": "note", "column": "root", "action": "set_null"}],
}
database = sa.create_engine(LEDGER.replace("postgresql://", "postgresql+psycopg://"), poolclass=sa.NullPool)
calls, notices = [], []


class Patch(BaseModel):
    name: str = "unnamed"
    note: str | None = None


def build(after_page=lambda ctx: None, index_is_up=False, **options):
    app = Redrive(alerts="page", cleanup={"notes": NOTES}, worker=WorkerSettings(slots=1, solo_children=0), **options)
    app.bind(database)
    app.handler("page")(lambda ctx, notice: notices.append(notice))
    app.schedule("close-books", cron="0 0 29 2 *", catch_up="latest")(lambda ctx, job: None)

    @app.task(name="reindex", policy=Policy(base="10min", cap="10min", jitter="none"))
    def reindex(product: int) -> None:
        if not index_is_up:
            raise ConnectionError("the search index is down")
        calls.append(["reindex", product])

    @app.task(name="update")
    def update(patch: Patch) -> None:
        calls.append(["update", patch.model_dump(exclude_unset=True)])

    @app.task(name="mail")
    def mail(address: str) -> None:
        if "@" not in address:
            raise Permanent("invalid address")
        calls.append(["mail", address])

    @app.task(name="export", max_attempts=1)
    def export(ctx: Context, pages: int) -> None:
        for page in range(ctx.saved or 0, pages):
            app.current_batch().add([mail.spec(f"page-{page}@example.com")])
            after_page(ctx)
            ctx.checkpoint(page + 1)

    return app, reindex, update, mail, export


app = build()[0]
app.handler("report")(lambda ctx, payload: None)  # the workers of calls.py lack it, and leave its runs pending
