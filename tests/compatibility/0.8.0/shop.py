"""An application with a task, endpoints and a sweep. The marker file ``outage`` fails its jobs."""

import os
from pathlib import Path

import sqlalchemy as sa

from redrive import AddressPolicy, Permanent, Redrive, WorkerSettings

LEDGER = os.environ["REDRIVE_LEDGER"]
PORT = int(os.environ["PORT"])
URL = f"http://127.0.0.1:{PORT}"
NOTES = {"table": "note", "tenant": "tenant_id", "age": "created_at", "keep": "180d", "holds": False, "history": "30d"}
database = sa.create_engine(LEDGER.replace("postgresql://", "postgresql+psycopg://"), poolclass=sa.NullPool)


def build(notes=NOTES, **options):
    app = Redrive(
        LEDGER,
        secret_keys=["the key that encrypts the secrets of this shop"],
        endpoint_template={"notify_destination": "jobs"},
        address_policy=AddressPolicy.build(["127.0.0.0/8"], [PORT], allow_http=True),
        cleanup={"notes": notes},
        worker=WorkerSettings(slots=1, solo_children=0),
        **options,
    )

    @app.task(name="charge")
    def charge(amount: int) -> None:
        if amount < 0 or Path("outage").exists():
            raise Permanent("declined")

    return app, charge


app, charge = build()
production, _ = build(environment="production")
