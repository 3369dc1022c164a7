"""An application with tasks, events and an archiving sweep. The marker file ``outage`` fails its jobs."""

import os
from pathlib import Path

import sqlalchemy as sa

from redrive import AddressPolicy, Permanent, Policy, Redrive, WorkerSettings

LEDGER = os.environ["REDRIVE_LEDGER"]
PORT = int(os.environ["PORT"])
SWEEP = "notes:2026-01-01T00:00Z"
NOTES = {
    "table": "note",
    "tenant": "tenant_id",
    "age": "created_at",
    "keep": "180d",
    "archive": "3650d",
    "holds": {"table": "legal_hold", "object": "note_id", "tenant": "tenant_id"},
    "children": [{"table": "bookmark", "column": "note_id", "action": "set_null"}],
}
database = sa.create_engine(LEDGER.replace("postgresql://", "postgresql+psycopg://"), poolclass=sa.NullPool)
charges, notices = [], []


def build(notes=NOTES, **options):
    app = Redrive(
        LEDGER,
        task_defaults={"policy": Policy(base="1h", cap="1h", jitter="none")},
        address_policy=AddressPolicy.build(["127.0.0.0/8"], [PORT], allow_http=True),
        cleanup={"notes": notes},
        worker=WorkerSettings(slots=1, solo_children=0),
        **options,
    )
    app.handler("page")(lambda ctx, notice: notices.append(notice))

    @app.task(name="charge")
    def charge(amount: int) -> None:
        if amount < 0 or Path("outage").exists():
            raise Permanent("declined")
        charges.append(amount)

    @app.task(name="mail", max_attempts=2)
    def mail(address: str) -> None:
        if Path("outage").exists():
            raise ConnectionError

    return app, charge, mail


app, charge, mail = build()
