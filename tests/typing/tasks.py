"""Type checks for tasks, which are never run. mypy --strict fails if an ignored error does not occur."""

from collections.abc import AsyncIterator
from datetime import date
from typing import Any, assert_type
from uuid import UUID

from redrive import Context, JobSpec, Redrive, current_context
from redrive.testing import Sandbox

app = Redrive()


@app.task(timeout="30s")
def send_invoice(invoice_id: UUID, due: date) -> str:
    return f"{invoice_id} {due}"


@app.task
async def charge(ctx: Context, cents: int) -> int:
    return cents


@app.schedule("nightly", cron="@daily")
@app.task(name="report")
def report(ctx: Context | None, *days: int) -> None: ...


@app.task
def untyped(value: Any, count: int) -> None: ...


@app.task
def ping() -> None: ...


async def accepted(invoice_id: UUID, due: date) -> None:
    assert_type(send_invoice(invoice_id, due), str)
    assert_type(send_invoice.using(key=invoice_id, delay="5m").enqueue(invoice_id, due=due).delivery_id, str)
    assert_type(send_invoice.spec(invoice_id=invoice_id, due=due), JobSpec)
    assert_type(await charge(1), int)
    assert_type((await charge.enqueue_async(cents=1)).created, bool)
    assert_type(current_context(), Context | None)
    report.enqueue(1, 2)
    untyped.enqueue("anything", 1)
    ping.enqueue()
    Sandbox(app).assert_enqueued(send_invoice)


async def rejected(invoice_id: UUID, due: date) -> None:
    send_invoice.enqueue(invoice_id)  # type: ignore[call-arg]
    send_invoice.using(key=1).enqueue("id", due)  # type: ignore[arg-type]
    send_invoice.using(countdown=1)  # type: ignore[call-arg]
    send_invoice.delay(invoice_id, due)  # type: ignore[attr-defined]
    await charge.enqueue_async("1")  # type: ignore[arg-type]
    report.enqueue("1")  # type: ignore[arg-type]
    ping.enqueue(1)  # type: ignore[call-arg]
    app.task(bind=True)  # type: ignore[call-overload]


def operated(job_id: str) -> bool:
    app.pause(handler=send_invoice, reason="incident")
    app.recover(handler=charge, reason="fixed")
    disposition: str = app.show(job_id).disposition
    return disposition == "waiting"


@app.hooks.around_job
async def async_middleware(ctx: Context, payload: Any) -> AsyncIterator[None]:
    yield
