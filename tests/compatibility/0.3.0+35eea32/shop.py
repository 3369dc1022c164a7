"""An application with replays, schedules and sweeps. Marker files in the working directory trigger its faults."""

import os
from pathlib import Path

import sqlalchemy as sa

from redrive import Permanent, Redrive, Retry, WorkerSettings

LEDGER = os.environ["REDRIVE_LEDGER"]
database = sa.create_engine(LEDGER.replace("postgresql://", "postgresql+psycopg://"), poolclass=sa.NullPool)


def archive(db, keys):
    if Path("crash").exists() and db.scalar(sa.text("SELECT count(*) FROM archived")):
        os._exit(9)
    for key in keys:
        db.execute(sa.text("INSERT INTO archived VALUES (:id)"), {"id": int(key)})
        db.execute(sa.text("DELETE FROM upload WHERE id = :id"), {"id": int(key)})


def bill(ctx, payload):
    if Path("outage").exists():
        raise Permanent("rejected")
    if Path("slow").exists():
        if Path("billed").exists():
            raise Retry("10m")
        Path("billed").touch()


def build(**options):
    policy = {"tenant": "tenant_id", "age": "created_at", "keep": "180d", "batch": 2}
    holds = {"table": "legal_hold", "object": "note_id", "tenant": "tenant_id", "released": "released_at"}
    cleanup = {
        "notes": {**policy, "table": "note", "holds": holds},
        "uploads": {**policy, "table": "upload", "holds": False, "function": archive},
    }
    app = Redrive(LEDGER, cleanup=cleanup, **options)
    app.handler("bill")(bill)
    app.schedule("report", cron="0 2 1 1 *", timezone="Europe/Berlin")(lambda ctx, job: None)
    if Path("hourly").exists():
        app.schedule("hourly", every="1h")(lambda ctx, job: None)
    return app


app = build(worker=WorkerSettings(slots=1, solo_children=0))
