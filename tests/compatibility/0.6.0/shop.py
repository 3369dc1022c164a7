"""An application with ordered jobs, batches, pools, endpoints and sweeps. The marker file ``outage`` fails its jobs."""

import os
from pathlib import Path

import sqlalchemy as sa

from redrive import AddressPolicy, Context, Permanent, Policy, Redrive, SignatureFormat, WorkerSettings

LEDGER = os.environ["REDRIVE_LEDGER"]
PORT = int(os.environ["PORT"])
KEYS = ["the newer key that encrypts the secrets of this shop", "the older key that encrypts the secrets of this shop"]
SECRET = "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw"
NEXT_SECRET = "whsec_c2Vjb25kIHNlY3JldCBvZiB0aGUgc2hvcA=="
TEMPLATE = {
    "event_types": {"order.paid": {"description": "An order was paid.", "example": {"order": 1}}},
    "policy": {"max_attempts": 12, "max_age": "3d", "base": "1h", "cap": "1h", "jitter": "none"},
    "max_endpoints": 2,
    "notify": "endpoint-health",
}
EXPIRY = {"tenant": "tenant_id", "age": "created_at", "keep": "180d", "holds": False}
CLEANUP = {
    "notes": {**EXPIRY, "table": "note", "archive": "3650d", "max_attempts": 5},
    "uploads": {**EXPIRY, "table": "upload", "after_delete": {"handler": "remove-file", "columns": ["path"]}},
}
database = sa.create_engine(LEDGER.replace("postgresql://", "postgresql+psycopg://"), poolclass=sa.NullPool)


def trace(text):
    with open("trace", "a") as file:
        print(text, file=file)


def build(secret_keys=KEYS, **options):
    app = Redrive(
        LEDGER,
        task_defaults={"timeout": "5m", "policy": Policy(base="1h", cap="1h", jitter="none")},
        secret_keys=secret_keys,
        endpoint_template=TEMPLATE,
        signature_formats={"netbox": SignatureFormat("X-Hook-Signature", algorithm="sha512")},
        address_policy=AddressPolicy.build(["127.0.0.0/8"], [PORT], allow_http=True),
        endpoint_address_policy=AddressPolicy.build(["127.0.0.0/8"], [PORT], allow_http=True),
        cleanup=CLEANUP,
        worker=WorkerSettings(slots=1, solo_children=0),
        **options,
    )
    app.signer("bearer")(lambda webhook: {"Authorization": f"Bearer {webhook.tenant}"})
    app.handler("remove-file")(lambda ctx, row: trace(f"remove {row['path']}"))
    app.handler("endpoint-health")(lambda ctx, notice: trace(f"notice {notice['tenant']} {notice['status']}"))

    @app.task(name="step")
    def step(name: str) -> None:
        if name == "charge" and Path("outage").exists():
            raise Permanent("declined")
        trace(f"step {name}")

    @app.task(name="mail", retry_on=[ConnectionError], idempotent=True)
    def mail(address: str) -> None:
        if Path("outage").exists():
            raise ConnectionError if "@" in address else KeyError

    @app.task(name="render", pool="reports", priority=1)
    def render(ctx: Context, value) -> str:
        return f"{value!r} {dict(ctx.metadata)}"

    @app.task(name="parse")
    def parse(path: str) -> int:
        return len(path)

    @app.task(name="report")
    def report(label: str) -> None:
        trace(f"{label} {list(app.current_batch().results(parse, only_successful=True))}")

    @app.task(name="digest")
    def digest(recipient: str) -> None:
        trace(f"digest {recipient}")

    return app, (step, mail, render, parse, report)


app, (step, mail, render, parse, report) = build()
