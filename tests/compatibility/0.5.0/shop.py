"""An application with tasks, hooks and a sweep. The marker file ``outage`` makes its jobs fail."""

import os
from decimal import Decimal
from pathlib import Path

from redrive import Context, Policy, Redrive, WorkerSettings

NOTES = {"table": "note", "age": "created_at", "keep": "6mo", "tenant": "tenant_id", "holds": False, "max_share": "50%"}
app = Redrive(os.environ["REDRIVE_LEDGER"], cleanup={"notes": NOTES}, worker=WorkerSettings(slots=1, solo_children=0))


@app.task(name="total")
def total(ctx: Context, prices: list[Decimal]) -> Decimal:
    ctx.progress(1, len(prices), "adding prices")
    return sum(prices, Decimal())


@app.task(name="sync", policy=Policy(base="1h", cap="1h", jitter="none"), idempotent=True)
def sync(customer: int) -> None:
    if Path("outage").exists():
        raise ConnectionError("the service is down")


@app.task(name="export", policy=Policy(max_attempts=1), store_error_message=True)
def export(column: str) -> None:
    raise KeyError(column)


@app.hooks.around_job
def trace(ctx, payload):
    with open("trace", "a") as file:
        file.write(f"{ctx.attempt}\n")
    yield


if Path("outage").exists():
    app.schedule("report", cron="@annually")(lambda ctx, job: None)
