"""An application with jobs, schedules and a sweep."""

import os
from pathlib import Path

from redrive import AddressPolicy, Context, Permanent, Policy, Redrive, WorkerSettings

POLICY = {"age": "created_at", "keep": "180d", "tenant": "tenant_id", "holds": False}
app = Redrive(
    os.environ["REDRIVE_LEDGER"],
    cleanup={"notes": {**POLICY, "table": "note", "max_share": "50%"}},
    worker=WorkerSettings(slots=1, solo_children=0),
)
app.address_policy = AddressPolicy.build(["127.0.0.0/8"], [int(os.environ["PORT"])], allow_http=True)
app.schedule("report", cron="0 2 1 1 *")(lambda ctx, job: None)
if not Path("token").exists():
    app.schedule("obsolete", cron="@annually")(lambda ctx, job: None)


@app.task(name="total")
def total(ctx: Context, prices: list[int]) -> int:
    ctx.progress(1, len(prices), "adding prices")
    return sum(prices)


@app.handler("bill")
def bill(ctx, payload):
    raise Permanent("rejected")


@app.handler("sync", policy=Policy(base="1h", cap="1h", jitter="none"), idempotent=True)
def sync(ctx, payload):
    raise ConnectionError("the service is down")
